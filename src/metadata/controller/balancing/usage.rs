//! The disk usage and partition sizes that the brokers last reported. None of this is stored in the metadata log. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use ottla_base::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_image::partitions::PartitionRegistration;

/// How many of a broker's largest replicas are reported individually. Only the mean size of the others is reported.
const REPLICAS_NAMED_MAX: usize = 500;

/// One broker's disk usage report.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerUsage {
    log_bytes: u64,
    /// The bytes that the broker can still write, or `None` if its disks do not report free space.
    free_bytes: Option<u64>,
    /// Topic id, partition and bytes, in this order.
    largest: Vec<(u128, PartitionIndex, u64)>,
    mean_of_others: u64,
}

/// The newest report of each broker. Cheap to clone.
#[derive(Clone, Default, Debug)]
pub struct ClusterUsage(BTreeMap<BrokerId, Arc<BrokerUsage>>);

impl BrokerUsage {
    /// Builds the report for a broker with replicas of these sizes.
    pub fn new(mut replicas: Vec<(TopicId, PartitionIndex, u64)>, free_bytes: Option<u64>) -> BrokerUsage {
        let log_bytes = replicas.iter().map(|(_, _, bytes)| bytes).sum();
        replicas.sort_unstable_by_key(|(topic, index, bytes)| (std::cmp::Reverse(*bytes), *topic, *index));
        let named = replicas.iter().take(REPLICAS_NAMED_MAX).take_while(|(_, _, bytes)| *bytes > 0);
        let mut largest: Vec<_> = named.map(|(topic, index, bytes)| (topic.0, *index, *bytes)).collect();
        largest.sort_unstable();
        let others: u64 = replicas[largest.len()..].iter().map(|(_, _, bytes)| bytes).sum();
        let mean_of_others = others.checked_div((replicas.len() - largest.len()) as u64).unwrap_or(0);
        BrokerUsage { log_bytes, free_bytes, largest, mean_of_others }
    }

    pub fn log_bytes(&self) -> u64 {
        self.log_bytes
    }

    /// Returns the space that replicas could occupy in total. Other files on the same disk are excluded, because the
    /// broker cannot move them.
    pub fn capacity(&self) -> Option<u64> {
        Some(self.free_bytes?.saturating_add(self.log_bytes))
    }

    fn named(&self, topic: TopicId, index: PartitionIndex) -> Option<u64> {
        let at = self.largest.binary_search_by_key(&(topic.0, index), |(topic, index, _)| (*topic, *index));
        Some(self.largest[at.ok()?].2)
    }
}

impl ClusterUsage {
    pub fn note(&mut self, broker: BrokerId, usage: BrokerUsage) {
        self.0.insert(broker, Arc::new(usage));
    }

    pub fn of(&self, broker: BrokerId) -> Option<&BrokerUsage> {
        self.0.get(&broker).map(|usage| &**usage)
    }

    /// Returns the brokers whose disk usage is closer to 100% than to the limit. A partition may grow while it is being
    /// copied.
    pub fn overfull(&self, percent_max: u8) -> Vec<BrokerId> {
        let is_overfull = |usage: &BrokerUsage| {
            let limit = |capacity| u128::from(capacity) * (100 + u128::from(percent_max));
            usage.capacity().is_some_and(|capacity| u128::from(usage.log_bytes) * 200 >= limit(capacity))
        };
        self.0.iter().filter(|(_, usage)| is_overfull(usage)).map(|(id, _)| *id).collect()
    }

    /// The estimated size of one replica of a partition.
    pub fn partition_bytes(&self, topic: TopicId, index: PartitionIndex, partition: &PartitionRegistration) -> u64 {
        let named = partition.isr.iter().filter_map(|id| self.of(*id)?.named(topic, index)).max();
        named.or_else(|| Some(self.of(partition.leader?)?.mean_of_others)).unwrap_or(0)
    }

    /// Returns the bytes known to have been copied to a replica that is being added.
    pub fn copied_bytes(&self, topic: TopicId, index: PartitionIndex, broker: BrokerId) -> u64 {
        self.of(broker).and_then(|usage| usage.named(topic, index)).unwrap_or(0)
    }
}
