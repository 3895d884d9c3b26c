//! The messages that consumers of the classic protocol send to each other through the coordinator
//! (`ConsumerProtocolSubscription`, `ConsumerProtocolAssignment`).
//!
//! Invariant: client input is not trusted. For future versions, only the known fields are read.

use std::sync::Arc;

use bytes::Bytes;

use super::partitions::{AssignedPartitions, PartitionSet, by_topic};
use crate::message::{RecordValue, structure};
use ottla_base::ids::{PartitionIndex, TopicIdPartition, TopicName};
use ottla_image::ClusterImage;

/// The protocol type of Kafka consumers, the only type whose metadata the coordinator understands.
pub const CONSUMER_PROTOCOL: &str = "consumer";

structure! {
    /// Partitions of one topic, which is identified by name.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct NamedPartitions {
        pub topic: TopicName;
        pub partitions: Vec<PartitionIndex>;
    }
}

structure! {
    /// The subscription that a consumer sends when it joins.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ConsumerSubscription {
        pub topics: Vec<TopicName>;
        pub user_data: Option<Bytes>;
        pub owned: Vec<NamedPartitions> = Vec::new(), in 1..;
        pub generation: i32 = -1, in 2..;
        pub rack_id: Option<Arc<str>> = None, in 3..;
    }
}

structure! {
    /// The assignment that a consumer receives.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ConsumerAssignment {
        pub partitions: Vec<NamedPartitions>;
        pub user_data: Option<Bytes>;
    }
}

macro_rules! never_flexible {
    ($($message:ty)*) => {$(
        impl RecordValue for $message {
            const VERSION_MAX: i16 = 3;
            const VERSION_FLEXIBLE: i16 = i16::MAX;

            fn version(&self) -> i16 {
                3
            }
        }
    )*};
}

never_flexible! { ConsumerSubscription ConsumerAssignment }

/// Converts topic names to topic ids. Partitions of topics that do not exist are omitted.
pub fn with_ids(image: &ClusterImage, partitions: &[NamedPartitions]) -> PartitionSet {
    let mut found = PartitionSet::new();
    for NamedPartitions { topic, partitions } in partitions {
        if let Some(topic) = image.topics.by_name(topic) {
            found
                .extend(partitions.iter().map(|partition| TopicIdPartition { topic: topic.id, partition: *partition }));
        }
    }
    found
}

/// Encodes an assignment for a client whose subscription used this version.
pub fn assignment(image: &ClusterImage, partitions: &AssignedPartitions, version: i16) -> Bytes {
    let named = |(topic, partitions)| {
        image.topics.by_id(topic).map(|topic| NamedPartitions { topic: topic.name.clone(), partitions })
    };
    let partitions = by_topic(partitions.keys()).into_iter().filter_map(named).collect();
    ConsumerAssignment { partitions, user_data: None }.encode_as(version.clamp(0, ConsumerAssignment::VERSION_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_of_any_version_are_read() {
        let old = b"\0\0\0\0\0\x02\0\x01b\0\x02aa\xff\xff\xff\xff";
        let (version, subscription) = ConsumerSubscription::decode_from_client(old).unwrap();
        assert_eq!((version, subscription.topics, subscription.owned.len()), (0, vec!["b".into(), "aa".into()], 0));
        let new = b"\0\x07\0\0\0\x01\0\x01b\xff\xff\xff\xff\0\0\0\x01\0\x01b\0\0\0\x01\0\0\0\x05\0\0\0\x09\0\x01rmore";
        let (version, subscription) = ConsumerSubscription::decode_from_client(new).unwrap();
        assert_eq!((version, subscription.generation, subscription.rack_id.as_deref()), (7, 9, Some("r")));
        assert_eq!(subscription.owned, [NamedPartitions { topic: "b".into(), partitions: vec![5] }]);
        for cut in 0..old.len() {
            assert!(ConsumerSubscription::decode_from_client(&old[..cut]).is_err(), "cut at {cut}");
        }
        assert!(ConsumerSubscription::decode_from_client(b"\xff\xff\0\0\0\0\xff\xff\xff\xff").is_err());
    }
}
