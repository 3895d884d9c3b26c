//! The metrics that describe the cluster as a whole.
//!
//! Invariant: only the active controller exports them, so that a sum over all nodes is correct.

use super::health::cluster::{self, OfflinePartition};
use super::series::{flag, set};
use ottla_metadata::{ClusterImage, Topic};
use ottla_metrics as table;

/// The maximum number of leaderless partitions that get their own series. The total includes all of them.
const OFFLINE_PARTITIONS_MAX: i32 = 100;

/// Sets all cluster-wide series. Called on the active controller.
pub fn collect(image: &ClusterImage) {
    let mut offline = 0;
    for OfflinePartition { topic, index, partition } in cluster::offline_partitions(image) {
        if offline < OFFLINE_PARTITIONS_MAX {
            let why = cluster::offline_reason(image, partition);
            set(&table::OFFLINE_PARTITION, &[topic, &index.to_string(), &why], 1.0);
        }
        offline += 1;
    }
    set(&table::OFFLINE_PARTITIONS, &[], f64::from(offline));
    set(&table::GLOBAL_TOPICS, &[], image.topics.len() as f64);
    set(&table::GLOBAL_PARTITIONS, &[], image.topics.partition_count() as f64);
    let active: Vec<_> = image.brokers.iter().filter(|broker| !broker.fenced).collect();
    set(&table::BROKERS, &[], active.len() as f64);
    set(&table::ACTIVE_BROKERS, &[], active.len() as f64);
    set(&table::FENCED_BROKERS, &[], (image.brokers.len() - active.len()) as f64);
    for broker in image.brokers.iter().filter(|broker| broker.fenced) {
        set(&table::BROKER_FENCED, &[&broker.id.to_string()], 1.0);
    }
    for broker in active {
        let address = broker.endpoints.first().map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
        set(&table::BROKER_ADDRESS, &[&broker.id.to_string(), &address.unwrap_or_default()], 1.0);
    }
    image.topics.iter().for_each(|topic| partitions(topic));
}

fn partitions(topic: &Topic) {
    set(&table::TOPIC_PARTITIONS, &[&topic.name], topic.partitions.len() as f64);
    for (index, partition) in topic.partitions.iter().enumerate() {
        let labels: &[&str] = &[&topic.name, &index.to_string()];
        let isr = partition.isr.len();
        let replicas = partition.replicas.len();
        set(&table::TOPIC_LEADER, labels, f64::from(partition.leader.map_or(-1, |leader| leader.0)));
        set(&table::TOPIC_REPLICAS, labels, replicas as f64);
        set(&table::TOPIC_ISR, labels, isr as f64);
        flag(&table::TOPIC_PREFERRED, labels, partition.leader == partition.replicas.first().copied());
        flag(&table::TOPIC_UNDER_REPLICATED, labels, isr < replicas);
    }
}
