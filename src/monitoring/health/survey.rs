//! Summarizes all brokers and partitions of a metadata image for the overview, in one scan of all partitions. Pure.

use crate::health::cluster::offline_reason;
use crate::health::replicas::min_isr_of;
use ottla_admin::nodes::{BrokerSummary, ClusterSummary};
use ottla_base::ids::{BrokerId, internal_topics};
use ottla_metadata::{ClusterImage, PartitionRegistration};

/// Summarizes the cluster. Broker addresses are taken from `listener`.
pub fn survey_cluster(image: &ClusterImage, listener: &str, default_min_isr: i32) -> ClusterSummary {
    let mut survey = ClusterSummary { metadata_offset: image.index.next_offset, ..ClusterSummary::default() };
    for broker in image.brokers.iter() {
        let endpoint = broker.endpoints.iter().find(|endpoint| endpoint.listener == listener);
        let surveyed = BrokerSummary {
            address: endpoint.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port)),
            rack: broker.rack.clone(),
            is_fenced: broker.fenced,
            is_stopping: broker.shutting_down.is_some(),
            ..BrokerSummary::default()
        };
        survey.brokers.insert(broker.id.0, surveyed);
    }
    // User topics are listed before internal topics.
    let topics = |internal| image.topics.iter().filter(move |it| internal_topics::is_internal(&it.name) == internal);
    for topic in topics(false).chain(topics(true)) {
        if !internal_topics::is_internal(&topic.name) {
            survey.topics += 1;
            survey.partitions += topic.partitions.len();
        }
        let min_isr = min_isr_of(image, &topic.name, default_min_isr);
        for (index, partition) in (0..).zip(&topic.partitions) {
            for replica in &partition.replicas {
                let unregistered = || BrokerSummary { is_fenced: true, ..BrokerSummary::default() };
                let broker = survey.brokers.entry(replica.0).or_insert_with(unregistered);
                broker.hosted += 1;
                broker.led += usize::from(partition.leader == Some(*replica));
            }
            let name = (&*topic.name, index);
            let in_sync = partition.isr.len();
            let replicas = partition.replicas.len();
            if partition.leader.is_none() {
                let eligible = partition.isr.iter().chain(&partition.elr).map(|broker| broker.0);
                survey.offline.note(name, eligible, || offline_reason(image, partition));
            } else if in_sync < min_isr.min(replicas) && out_of_sync_brokers(partition).next().is_some() {
                let why = || format!("{in_sync} of {replicas} replicas in sync, but min.insync.replicas is {min_isr}");
                survey.under_min_isr.note(name, out_of_sync_brokers(partition), why);
            } else if out_of_sync_brokers(partition).next().is_some() {
                let why = || format!("{in_sync} of {replicas} replicas in sync");
                survey.under_replicated.note(name, out_of_sync_brokers(partition), why);
            }
        }
    }
    survey
}

/// The brokers whose replicas are out of sync, excluding replicas that a reassignment is still adding.
fn out_of_sync_brokers(partition: &PartitionRegistration) -> impl Iterator<Item = i32> {
    let is_missed = |replica: &&BrokerId| !partition.isr.contains(replica) && !partition.adding.contains(replica);
    partition.replicas.iter().filter(is_missed).map(|replica| replica.0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use ottla_base::ids::KafkaUuid;
    use ottla_metadata::{Broker, MetadataRecord};

    #[test]
    fn a_partition_has_its_gravest_trouble_and_a_reassignment_is_none() {
        let broker = |id| MetadataRecord::RegisterBroker(Broker { fenced: id == 3, ..Broker::plain(id) });
        let mut records = Vec::from([1, 2, 3].map(broker));
        records.push(MetadataRecord::Topic { id: KafkaUuid(7), name: "orders".into() });
        let partitions: [(&[i32], &[i32], &[i32]); 4] =
            [(&[1, 2, 3], &[1, 2], &[]), (&[2, 3], &[2], &[]), (&[3], &[3], &[]), (&[1, 2], &[1], &[2])];
        for (index, (replicas, isr, adding)) in (0..).zip(partitions) {
            let [replicas, isr, adding] =
                [replicas, isr, adding].map(|ids| ids.iter().copied().map(BrokerId).collect());
            let mut registration = PartitionRegistration { replicas, isr, adding, ..PartitionRegistration::default() };
            registration.leader = registration.isr.first().copied().filter(|first| first.0 != 3);
            records.push(MetadataRecord::Partition { topic: KafkaUuid(7), index, registration });
        }
        let survey = survey_cluster(&ClusterImage::default().replay(&records), "PLAINTEXT", 2);
        for (troubled, index) in [(&survey.under_replicated, 0), (&survey.under_min_isr, 1), (&survey.offline, 2)] {
            assert_eq!((troubled.count, troubled.named[0].partition), (1, index));
            assert_eq!(troubled.missing, BTreeMap::from([(3, 1)]));
        }
        assert_eq!(survey.offline.named[0].why, "broker 3 is fenced");
        assert!(survey.brokers.values().map(|broker| (broker.led, broker.hosted)).eq([(2, 2), (1, 3), (0, 3)]));
    }
}
