//! The partitions that this broker hosts, by id.
//!
//! Invariant: only the reconciler adds and removes partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::Instant;

use super::log_dirs::{LogDirs, OfflineLogDir};
use super::partition::Partition;
use super::replication::ReplicationContext;
use super::traffic::{TrafficCounts, TrafficPeriod};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, Offset, PartitionIndex, TopicId, TopicIdPartition};
use ottla_metadata::Topic;
use ottla_storage::dirs::DataDir;

struct Registry {
    replication: Arc<ReplicationContext>,
    log_dirs: Arc<LogDirs>,
    hosted: RwLock<BTreeMap<TopicIdPartition, Arc<Partition>>>,
    /// The metadata log offset up to which images have been applied here.
    reconciled: watch::Sender<Offset>,
}

/// The partitions of this broker. Cheap to clone.
#[derive(Clone)]
pub struct Partitions(Arc<Registry>);

impl Partitions {
    /// Creates an empty registry, which the reconciler fills.
    pub fn new(replication: Arc<ReplicationContext>, open: Vec<Arc<DataDir>>, lost: Vec<OfflineLogDir>) -> Partitions {
        let log_dirs = Arc::new(LogDirs::new(open, lost));
        let hosted = RwLock::default();
        Partitions(Arc::new(Registry { replication, log_dirs, hosted, reconciled: watch::Sender::new(-1) }))
    }

    /// The id of this broker.
    pub fn node(&self) -> BrokerId {
        self.0.replication.node
    }

    /// The state that all partitions share.
    pub fn replication(&self) -> &Arc<ReplicationContext> {
        &self.0.replication
    }

    /// The directories that hold the partitions' logs.
    pub fn log_dirs(&self) -> &Arc<LogDirs> {
        &self.0.log_dirs
    }

    /// This node's key ring, which gives access to its root keys; `None` without `ottla.encryption.root.key`.
    pub fn key_ring(&self) -> Option<&ottla_encryption::KeyRing> {
        self.0.log_dirs.open.first()?.log_keys().ring()
    }

    /// The partition, if it is hosted here.
    pub fn hosted(&self, id: TopicIdPartition) -> Result<Arc<Partition>, ErrorCode> {
        self.0.hosted.read().get(&id).cloned().ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// The partition `index` of `topic`, if it is hosted here.
    pub fn of(&self, topic: &Topic, index: PartitionIndex) -> Result<Arc<Partition>, ErrorCode> {
        topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.hosted(TopicIdPartition { topic: topic.id, partition: index })
    }

    /// Waits until producers may queue more bytes in the data directory of `partition`.
    pub async fn room_for(&self, partition: &Partition) {
        let directory = match &self.log_dirs().open[..] {
            [only] => Some(only),
            open => partition.directory().and_then(|id| open.iter().find(|directory| directory.id == id)),
        };
        if let Some(directory) = directory {
            directory.engine().wait_for_capacity().await;
        }
    }

    /// Every hosted partition, sorted by id.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.0.hosted.read().values().cloned().collect()
    }

    /// Every hosted partition of a topic, in order.
    pub fn of_topic(&self, topic: TopicId) -> Vec<Arc<Partition>> {
        let id = |partition| TopicIdPartition { topic, partition };
        let hosted = self.0.hosted.read();
        hosted.range(id(0)..=id(PartitionIndex::MAX)).map(|(_, partition)| partition.clone()).collect()
    }

    /// The traffic of a topic's partitions, or of all, since the end of the period before the last.
    pub fn recent_traffic(&self, topic: Option<TopicId>) -> TrafficPeriod {
        let is_wanted = |id: TopicIdPartition| topic.is_none_or(|topic| id.topic == topic);
        self.replication().traffic.read(is_wanted, |id| Some(self.hosted(id).ok()?.meters.counts()))
    }

    /// Ends the current period, and returns the traffic of all partitions since the previous call.
    pub fn end_traffic_period(&self, now: Instant) -> TrafficCounts {
        let ended = |id| Some(self.hosted(id).ok()?.meters.end_period());
        self.replication().traffic.end_period(self.replication().ms_at(now), ended)
    }

    pub(super) fn add(&self, partition: Arc<Partition>) {
        self.0.hosted.write().insert(partition.id(), partition);
    }

    pub(super) fn remove(&self, id: TopicIdPartition) {
        self.0.hosted.write().remove(&id);
    }

    /// The metadata log offset below which every image has been applied here.
    pub fn reconciled(&self) -> Offset {
        *self.0.reconciled.borrow()
    }

    /// Waits until every metadata record below `offset` has been applied here.
    pub async fn reconciled_to(&self, offset: Offset) {
        let mut reconciled = self.0.reconciled.subscribe();
        // The sender lives in `self`: waiting cannot fail.
        let _ = reconciled.wait_for(|&reached| reached >= offset).await;
    }

    pub(super) fn set_reconciled(&self, offset: Offset) {
        self.0.reconciled.send_replace(offset);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::test_cluster::{ID, TestCluster, data_dir};
    use ottla_base::ids::KafkaUuid;
    use ottla_storage::engine::{MemoryDisk, Write};
    use ottla_storage::keys::{self, Family};

    #[tokio::test]
    async fn a_producer_waits_for_room_in_the_directory_of_its_partition_only() {
        let cluster = TestCluster::new(1);
        let env = &cluster.env;
        let replication = &cluster.replicas[0].replication;
        let open = [1, 2].map(|id| Arc::new(data_dir(env, &MemoryDisk::new(), KafkaUuid(id))));
        let partitions = Partitions::new(replication.clone(), open.to_vec(), Vec::new());
        // The writer is a task, and does not run before this one awaits.
        let mut write = Write::new();
        let row = bytes::Bytes::from(vec![0; 1 << 20]);
        (0..1024).for_each(|offset| write.put(Family::Batches, keys::batch(99, offset), row.clone()));
        open[0].engine().submit(write).unwrap();
        let has_room = open.each_ref().map(|directory| {
            let log = directory.create_log(ID, |_| {}).ok();
            let settings = cluster.partition(1).settings();
            let partition = Partition::host(env, replication, (ID, "t".into()), log, settings);
            partitions.room_for(&partition).now_or_never().is_some()
        });
        assert_eq!(has_room, [false, true]);
    }
}
