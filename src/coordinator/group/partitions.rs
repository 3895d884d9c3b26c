//! Sets of partitions keyed by topic id, and their representation in records and responses (pure).

use std::collections::{BTreeMap, BTreeSet};

use super::consumer::record::TopicPartitionsValue;
use ottla_base::ids::{PartitionIndex, TopicId, TopicIdPartition};

/// A set of partitions, such as a member's target assignment.
pub type PartitionSet = BTreeSet<TopicIdPartition>;

/// The partitions that a member owns, with the epoch in which each was assigned.
pub type AssignedPartitions = BTreeMap<TopicIdPartition, i32>;

/// Partitions grouped by topic, as responses list them.
pub type PartitionsByTopic = Vec<(TopicId, Vec<PartitionIndex>)>;

/// Groups sorted partitions by topic.
pub fn by_topic<'a>(partitions: impl IntoIterator<Item = &'a TopicIdPartition>) -> PartitionsByTopic {
    let mut topics: PartitionsByTopic = Vec::new();
    for TopicIdPartition { topic, partition } in partitions {
        match topics.last_mut() {
            Some((last, indexes)) if last == topic => indexes.push(*partition),
            _ => topics.push((*topic, vec![*partition])),
        }
    }
    topics
}

/// The partitions that a record lists.
pub fn partition_set(topics: &[TopicPartitionsValue]) -> PartitionSet {
    let mut found = PartitionSet::new();
    for TopicPartitionsValue { topic_id, partitions, .. } in topics {
        found.extend(partitions.iter().map(|partition| TopicIdPartition { topic: *topic_id, partition: *partition }));
    }
    found
}

/// Converts a target assignment to its record representation.
pub fn target_value(partitions: &PartitionSet) -> Vec<TopicPartitionsValue> {
    let of_topic =
        |(topic_id, partitions)| TopicPartitionsValue { topic_id, partitions, assignment_epochs: Vec::new() };
    by_topic(partitions).into_iter().map(of_topic).collect()
}

/// Converts a member's current assignment to its record representation.
pub fn assigned_value(partitions: &AssignedPartitions) -> Vec<TopicPartitionsValue> {
    let mut topics = target_value(&partitions.keys().copied().collect());
    let mut epochs = partitions.values();
    for topic in &mut topics {
        topic.assignment_epochs = epochs.by_ref().take(topic.partitions.len()).copied().collect();
    }
    topics
}

/// Reads the partitions from the record of a member with this epoch. Kafka before 4.3 did not write assignment epochs.
pub fn assigned_partitions(topics: &[TopicPartitionsValue], member_epoch: i32) -> AssignedPartitions {
    let mut assigned = AssignedPartitions::new();
    for topic in topics {
        let has_epochs = topic.assignment_epochs.len() == topic.partitions.len();
        for (at, partition) in topic.partitions.iter().enumerate() {
            let epoch = if has_epochs { topic.assignment_epochs[at] } else { member_epoch.max(0) };
            assigned.insert(TopicIdPartition { topic: topic.topic_id, partition: *partition }, epoch);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    #[test]
    fn partitions_survive_the_way_into_a_record_and_back() {
        let at = |topic, partition| TopicIdPartition { topic: KafkaUuid(topic), partition };
        let assigned = AssignedPartitions::from([(at(1, 0), 3), (at(1, 2), 5), (at(2, 0), 4)]);
        let value = assigned_value(&assigned);
        assert_eq!(value.len(), 2);
        assert_eq!(assigned_partitions(&value, 9), assigned);
        let targets: PartitionSet = assigned.keys().copied().collect();
        assert_eq!(partition_set(&target_value(&targets)), targets);
        let old = assigned_partitions(&target_value(&targets), 9);
        assert!(old.values().all(|epoch| *epoch == 9), "a record of Kafka 4.2");
    }
}
