//! Problems of the cluster as `/health/ready` and the metrics show them: fenced brokers, replicas that are not in sync,
//! partitions without a leader. Pure.

use std::collections::BTreeMap;

use crate::health::finding::counted;
use ottla_base::ids::BrokerId;
use ottla_metadata::{ClusterImage, PartitionRegistration};

/// The maximum number of leaderless partitions that `/health/ready` lists by name. The rest are only counted.
const NAMED_MAX: usize = 10;

/// A partition without a leader.
pub struct OfflinePartition<'a> {
    pub topic: &'a str,
    pub index: usize,
    pub partition: &'a PartitionRegistration,
}

/// Every partition without a leader.
pub fn offline_partitions(image: &ClusterImage) -> impl Iterator<Item = OfflinePartition<'_>> {
    image.topics.iter().flat_map(move |topic| {
        let partitions = topic.partitions.iter().enumerate().filter(|(_, partition)| partition.leader.is_none());
        partitions.map(move |(index, partition)| OfflinePartition { topic: &topic.name, index, partition })
    })
}

/// The number of out-of-sync replicas per broker, in the partitions that `node` leads.
pub fn out_of_sync(image: &ClusterImage, node: BrokerId) -> BTreeMap<BrokerId, usize> {
    let mut missing = BTreeMap::new();
    let partitions = image.topics.iter().flat_map(|topic| &topic.partitions);
    for partition in partitions.filter(|partition| partition.leader == Some(node)) {
        for replica in partition.replicas.iter().filter(|replica| !partition.isr.contains(replica)) {
            *missing.entry(*replica).or_default() += 1;
        }
    }
    missing
}

/// Problems of the cluster, one per line; empty if it is healthy.
pub fn describe(image: &ClusterImage, node: BrokerId) -> String {
    let mut lines = String::new();
    for broker in image.brokers.iter().filter(|broker| broker.fenced) {
        lines += &format!("broker {} is fenced\n", broker.id);
    }
    for (broker, count) in out_of_sync(image, node) {
        lines += &format!(
            "{} not in sync on broker {broker}, in partitions led by this broker\n",
            counted(count, "replica")
        );
    }
    let mut offline = offline_partitions(image);
    for OfflinePartition { topic, index, partition } in offline.by_ref().take(NAMED_MAX) {
        lines += &format!("{topic}-{index} has no leader: {}\n", offline_reason(image, partition));
    }
    if let more @ 1.. = offline.count() {
        lines += &format!("{} without a leader\n", counted(more, "more partition"));
    }
    lines
}

/// Why a partition has no leader, such as "broker 3 is fenced". Only replicas in the ISR or the ELR may lead: they have
/// every committed record.
pub fn offline_reason(image: &ClusterImage, partition: &PartitionRegistration) -> String {
    let eligible: Vec<BrokerId> = partition.isr.iter().chain(&partition.elr).copied().collect();
    if eligible.is_empty() {
        let last = match partition.last_known_elr.first() {
            Some(last) => format!("; last leader: broker {last}"),
            None => String::new(),
        };
        return format!("no replica is known to have every committed record{last}");
    }
    let states: Vec<String> =
        eligible.iter().map(|id| format!("broker {id} {}", state(image, partition, *id))).collect();
    states.join(", ")
}

fn state(image: &ClusterImage, partition: &PartitionRegistration, id: BrokerId) -> &'static str {
    match image.brokers.by_id(id) {
        None => "is not registered",
        Some(broker) if broker.fenced => "is fenced",
        Some(broker) if broker.shutting_down.is_some() => "is shutting down",
        Some(broker) if !broker.has_online(partition.directory(id)) => "has an offline data directory",
        Some(_) => "is about to become the leader",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;
    use ottla_metadata::{Broker, MetadataRecord};

    fn broker(id: i32, fenced: bool) -> MetadataRecord {
        MetadataRecord::RegisterBroker(Broker { fenced, ..Broker::plain(id) })
    }

    fn partition(index: i32, replicas: &[i32], isr: &[i32], elr: &[i32], leader: Option<i32>) -> MetadataRecord {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let registration = PartitionRegistration {
            replicas: ids(replicas),
            isr: ids(isr),
            elr: ids(elr),
            last_known_elr: if leader.is_none() { ids(&replicas[..1]) } else { Vec::new() },
            leader: leader.map(BrokerId),
            ..PartitionRegistration::default()
        };
        MetadataRecord::Partition { topic: KafkaUuid(7), index, registration }
    }

    fn cluster(partitions: Vec<MetadataRecord>) -> ClusterImage {
        let mut records = vec![broker(1, false), broker(2, false), broker(3, true)];
        records.push(MetadataRecord::Topic { id: KafkaUuid(7), name: "orders".into() });
        records.extend(partitions);
        ClusterImage::default().replay(&records)
    }

    #[test]
    fn a_fenced_broker_is_named_with_its_partitions() {
        let image = cluster(vec![
            partition(0, &[1, 2, 3], &[1, 2], &[], Some(1)),
            partition(1, &[2, 3, 1], &[2, 1], &[], Some(2)),
            partition(2, &[3], &[3], &[], None),
            partition(3, &[3, 4], &[], &[3, 4], None),
            partition(4, &[3, 1], &[], &[], None),
        ]);
        let expected = "broker 3 is fenced\n\
                        1 replica not in sync on broker 3, in partitions led by this broker\n\
                        orders-2 has no leader: broker 3 is fenced\n\
                        orders-3 has no leader: broker 3 is fenced, broker 4 is not registered\n\
                        orders-4 has no leader: no replica is known to have every committed record; \
                        last leader: broker 3\n";
        assert_eq!(describe(&image, BrokerId(1)), expected);
    }

    #[test]
    fn at_most_ten_partitions_are_named() {
        let image = cluster((0..14).map(|index| partition(index, &[3], &[3], &[], None)).collect());
        let lines = describe(&image, BrokerId(1));
        assert_eq!(lines.lines().count(), 1 + NAMED_MAX + 1, "{lines}");
        assert!(lines.ends_with("4 more partitions without a leader\n"), "{lines}");
    }

    #[test]
    fn a_healthy_cluster_has_no_problems() {
        let image = ClusterImage::default().replay(&[broker(1, false)]);
        assert_eq!(describe(&image, BrokerId(1)), "");
    }
}
