//! The records of streams groups in `__consumer_offsets`, byte for byte as Kafka 4.4 writes them. Requests carry a
//! topology in the same structures.

use std::sync::Arc;

use crate::message::{NullableStruct, of_one_version, structure};
use ottla_base::ids::{PartitionIndex, TopicName};

structure! {
    /// A name with a value: a client tag, or a setting.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub struct KeyValue {
        pub key: Arc<str>;
        pub value: Arc<str>;
    }
}

structure! {
    /// The epoch of a group (`StreamsGroupMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsGroupValue {
        pub epoch: i32;
        /// A hash of the topics that the topology names.
        pub metadata_hash: i64;
        /// The epoch of the topology that was validated against the topics; -1 if there is none.
        pub validated_topology_epoch: i32 = -1, in 0.., tag 0;
        /// The settings that the last targets were computed with.
        pub assignment_configs: Vec<KeyValue> = Vec::<KeyValue>::new(), in 0.., tag 1;
    }
}

structure! {
    /// The endpoint at which a member serves the application's interactive queries.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct EndpointValue {
        pub host: Arc<str>;
        pub port: u16;
    }
}

structure! {
    /// The metadata that a member reports about itself (`StreamsGroupMemberMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsMemberValue {
        pub instance_id: Option<Arc<str>>;
        pub rack_id: Option<Arc<str>>;
        pub client_id: Arc<str>;
        pub client_host: Arc<str>;
        pub rebalance_timeout_ms: i32;
        pub topology_epoch: i32;
        /// Members of one process share a state directory.
        pub process_id: Arc<str>;
        pub endpoint: NullableStruct<EndpointValue>;
        pub client_tags: Vec<KeyValue>;
    }
}

structure! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SubtopologyTasks {
        pub subtopology: Arc<str>;
        pub partitions: Vec<PartitionIndex>;
        /// The epoch in which each task was assigned to the member. Set only for active tasks in a current assignment.
        pub assignment_epochs: Vec<i32> = Vec::<i32>::new(), in 0.., tag 0;
    }
}

structure! {
    /// The target assignment of one member (`StreamsGroupTargetAssignmentMemberValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsTargetValue {
        pub active: Vec<SubtopologyTasks>;
        pub standby: Vec<SubtopologyTasks>;
        pub warmup: Vec<SubtopologyTasks>;
    }
}

structure! {
    /// The current assignment of one member (`StreamsGroupCurrentMemberAssignmentValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StreamsAssignmentValue {
        pub epoch: i32;
        pub previous_epoch: i32;
        pub state: i8;
        pub active: Vec<SubtopologyTasks>;
        pub standby: Vec<SubtopologyTasks>;
        pub warmup: Vec<SubtopologyTasks>;
        pub revoking_active: Vec<SubtopologyTasks>;
        pub revoking_standby: Vec<SubtopologyTasks>;
        pub revoking_warmup: Vec<SubtopologyTasks>;
    }
}

structure! {
    /// An internal topic of the application.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct InternalTopicValue {
        pub name: TopicName;
        /// 0 if the coordinator must compute the partition count.
        pub partitions: PartitionIndex;
        /// 0 for the default of the cluster.
        pub replication_factor: i16;
        pub configs: Vec<KeyValue>;
    }
}

structure! {
    /// Topics that must have the same number of partitions, given as indexes into the subtopology's lists.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct CopartitionValue {
        pub sources: Vec<i16>;
        pub source_regexes: Vec<i16>;
        pub repartition_sources: Vec<i16>;
    }
}

structure! {
    /// A part of a topology whose tasks all run the same processing logic.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct SubtopologyValue {
        pub id: Arc<str>;
        pub sources: Vec<TopicName>;
        pub source_regexes: Vec<Arc<str>>;
        pub changelogs: Vec<InternalTopicValue>;
        pub repartition_sinks: Vec<TopicName>;
        pub repartition_sources: Vec<InternalTopicValue>;
        pub copartitioned: Vec<CopartitionValue>;
    }
}

structure! {
    /// The processing topology of an application (`StreamsGroupTopologyValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TopologyValue {
        pub epoch: i32;
        pub subtopologies: Vec<SubtopologyValue>;
    }
}

of_one_version! {
    StreamsGroupValue StreamsMemberValue StreamsTargetValue StreamsAssignmentValue TopologyValue
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::RecordValue;

    #[test]
    fn members_have_the_bytes_of_kafka() {
        let member = StreamsMemberValue {
            instance_id: None,
            rack_id: None,
            client_id: "c".into(),
            client_host: "/h".into(),
            rebalance_timeout_ms: 1,
            topology_epoch: 2,
            process_id: "p".into(),
            endpoint: NullableStruct(Some(EndpointValue { host: "h".into(), port: 9 })),
            client_tags: vec![KeyValue { key: "k".into(), value: "v".into() }],
        };
        let value = b"\0\0\0\0\x02c\x03/h\0\0\0\x01\0\0\0\x02\x02p\x01\x02h\0\x09\0\x02\x02k\x02v\0\0";
        assert_eq!(&member.encode()[..], value);
        assert_eq!(StreamsMemberValue::decode(value), Ok(member.clone()));
        let plain = StreamsMemberValue { endpoint: NullableStruct(None), client_tags: Vec::new(), ..member };
        assert_eq!(&plain.encode()[..], b"\0\0\0\0\x02c\x03/h\0\0\0\x01\0\0\0\x02\x02p\xff\x01\0");
    }
}
