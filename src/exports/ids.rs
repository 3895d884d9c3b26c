//! The frozen list of the paths below `ottla::ids`.

pub use ottla_base::ids::{
    BrokerId, ClusterId, KafkaUuid, LeaderEpoch, Offset, PartitionIndex, ProducerId, ProducerIdentity,
    TOPIC_NAME_LENGTH_MAX, TopicId, TopicIdPartition, TopicName, TopicPartition, WallMillis, check_topic_name,
    coordinator_partition, java_string_hash,
};

pub mod internal_topics {
    pub use ottla_base::ids::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal};
}
