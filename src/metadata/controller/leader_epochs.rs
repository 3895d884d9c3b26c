//! Records that increment a leader epoch without changing the leader. Pure.

use ottla_base::ids::PartitionIndex;
use ottla_image::partitions::PartitionChange;
use ottla_image::record::MetadataRecord;
use ottla_image::topics::Topic;

/// Increments the leader epoch of one partition.
pub(super) fn next_epoch(topic: &Topic, index: PartitionIndex) -> MetadataRecord {
    let leader = topic.partition(index).map(|partition| partition.leader);
    MetadataRecord::PartitionChange { topic: topic.id, index, change: PartitionChange { leader, ..Default::default() } }
}

/// Increments the leader epochs of all partitions, which fences their uploads to tiered storage.
pub(super) fn next_epochs(topic: &Topic) -> impl Iterator<Item = MetadataRecord> {
    (0..).zip(&topic.partitions).map(|(index, _)| next_epoch(topic, index))
}
