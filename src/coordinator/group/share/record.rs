//! The records of share groups in `__consumer_offsets`, byte for byte as Kafka 4.4 writes them.

use std::sync::Arc;

use crate::group::consumer::record::TopicPartitionsValue;
use crate::message::{of_one_version, structure};
use ottla_base::ids::{PartitionIndex, TopicId, TopicName};

structure! {
    /// The metadata that a member reports about itself (`ShareGroupMemberMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ShareMemberValue {
        pub rack_id: Option<Arc<str>>;
        pub client_id: Arc<str>;
        pub client_host: Arc<str>;
        pub topics: Vec<TopicName>;
    }
}

structure! {
    /// The epoch of a group (`ShareGroupMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ShareGroupValue {
        pub epoch: i32;
        /// A hash of the topics that the members subscribe to.
        pub metadata_hash: i64;
    }
}

structure! {
    /// The current assignment of one member (`ShareGroupCurrentMemberAssignmentValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ShareAssignmentValue {
        pub epoch: i32;
        pub previous_epoch: i32;
        /// Always 0.
        pub state: i8;
        pub assigned: Vec<TopicPartitionsValue>;
    }
}

structure! {
    /// Partitions of a topic whose delivery state is kept for the group.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SharedTopicValue {
        pub topic_id: TopicId;
        pub topic: TopicName;
        pub partitions: Vec<PartitionIndex>;
    }
}

structure! {
    /// A topic whose delivery state is being deleted.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct DeletingTopicValue {
        pub topic_id: TopicId;
        pub topic: TopicName;
    }
}

structure! {
    /// The partitions for which the share coordinator keeps the group's state
    /// (`ShareGroupStatePartitionMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SharedPartitionsValue {
        /// The partitions that the share coordinator was asked to initialize.
        pub initializing: Vec<SharedTopicValue>;
        pub initialized: Vec<SharedTopicValue>;
        pub deleting: Vec<DeletingTopicValue>;
    }
}

of_one_version! { ShareMemberValue ShareGroupValue ShareAssignmentValue SharedPartitionsValue }
