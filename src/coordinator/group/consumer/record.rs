//! The records of consumer groups in `__consumer_offsets`, byte for byte as Kafka 4.4 writes them.
//!
//! Invariants: the same as for all group records. A partition without its own assignment epoch uses the epoch of its
//! member.

use std::sync::Arc;

use bytes::Bytes;

use crate::message::{NullableStruct, of_one_version, structure};
use ottla_base::ids::{PartitionIndex, TopicId, TopicName, WallMillis};

structure! {
    /// The key of a record about one group member.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct MemberKey {
        pub group: Arc<str>;
        pub member_id: Arc<str>;
    }
}

structure! {
    /// The key of a record about a regular expression that members of a group subscribe with.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct RegexKey {
        pub group: Arc<str>;
        pub regex: Arc<str>;
    }
}

structure! {
    /// The epoch of a group (`ConsumerGroupMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ConsumerGroupValue {
        pub epoch: i32;
        /// A hash of the topics that the members subscribe to.
        pub metadata_hash: i64 = 0, in 0.., tag 0;
    }
}

structure! {
    /// The metadata that a member reports about itself (`ConsumerGroupMemberMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ConsumerMemberValue {
        pub instance_id: Option<Arc<str>>;
        pub rack_id: Option<Arc<str>>;
        pub client_id: Arc<str>;
        /// The address it connected from, as Kafka prints it: `/10.0.0.1`.
        pub client_host: Arc<str>;
        /// The topics that it subscribes to by name.
        pub topics: Vec<TopicName>;
        /// The regular expression that it subscribes by.
        pub regex: Option<Arc<str>>;
        pub rebalance_timeout_ms: i32;
        /// The assignor that it prefers.
        pub assignor: Option<Arc<str>>;
        /// Present only for members that use the classic protocol.
        pub classic: NullableStruct<ClassicMemberMetadata> = NullableStruct(None), in 0.., tag 0;
    }
}

structure! {
    /// The metadata that a member of the classic protocol sent when it joined.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ClassicMemberMetadata {
        pub session_timeout_ms: i32;
        pub protocols: Vec<ClassicProtocolValue>;
    }
}

structure! {
    /// An assignment strategy of a classic member, with its subscription.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ClassicProtocolValue {
        pub name: Arc<str>;
        pub metadata: Bytes;
    }
}

structure! {
    /// When the target assignment was computed (`ConsumerGroupTargetAssignmentMetadataValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TargetEpochValue {
        /// The group epoch that it was computed for.
        pub epoch: i32;
        /// The time of the computation; 0 if the next assignment does not have to wait.
        pub assigned_ms: WallMillis = 0, in 0.., tag 0;
    }
}

structure! {
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TopicPartitionsValue {
        pub topic_id: TopicId;
        pub partitions: Vec<PartitionIndex>;
        /// The epoch in which each partition was assigned to the member; empty in a target assignment.
        pub assignment_epochs: Vec<i32> = Vec::<i32>::new(), in 0.., tag 0;
    }
}

structure! {
    /// The target assignment of one member (`ConsumerGroupTargetAssignmentMemberValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TargetValue {
        pub partitions: Vec<TopicPartitionsValue>;
    }
}

structure! {
    /// The current assignment of one member (`ConsumerGroupCurrentMemberAssignmentValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct AssignmentValue {
        pub epoch: i32;
        pub previous_epoch: i32;
        /// The numeric code of a [`super::member::MemberState`].
        pub state: i8;
        pub assigned: Vec<TopicPartitionsValue>;
        pub revoking: Vec<TopicPartitionsValue>;
    }
}

structure! {
    /// The topics that match a regular expression (`ConsumerGroupRegularExpressionValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct RegexValue {
        pub topics: Vec<TopicName>;
        /// The metadata log offset at which the topics were resolved.
        pub version: i64;
        pub resolved_ms: WallMillis;
    }
}

of_one_version! {
    ConsumerGroupValue ConsumerMemberValue TargetEpochValue TargetValue AssignmentValue RegexValue
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::record::GroupRecord;
    use ottla_base::ids::KafkaUuid;

    fn key() -> MemberKey {
        MemberKey { group: "g".into(), member_id: "m".into() }
    }

    #[track_caller]
    fn check(record: GroupRecord, record_type: u8, value: &[u8]) {
        let (key, encoded) = record.encode();
        assert_eq!(key[..2], [0, record_type]);
        assert_eq!(encoded.as_deref(), Some(value), "{record:?}");
        assert_eq!(GroupRecord::decode(&key, Some(value)), Ok(Some(record)));
    }

    /// A partition list of Kafka's `Uuid(1, 2)`.
    fn partitions(partitions: &[i32], epochs: &[i32]) -> Vec<TopicPartitionsValue> {
        let topic_id = KafkaUuid(1 << 64 | 2);
        vec![TopicPartitionsValue { topic_id, partitions: partitions.to_vec(), assignment_epochs: epochs.to_vec() }]
    }

    #[test]
    fn members_have_the_bytes_of_kafka() {
        let member = ConsumerMemberValue {
            instance_id: Some("i".into()),
            rack_id: None,
            client_id: "c".into(),
            client_host: "/h".into(),
            topics: vec!["t".into(), "u".into()],
            regex: Some("r.*".into()),
            rebalance_timeout_ms: 16,
            assignor: Some("uniform".into()),
            classic: NullableStruct(None),
        };
        let value = b"\0\0\x02i\0\x02c\x03/h\x03\x02t\x02u\x04r.*\0\0\0\x10\x08uniform\x01\0\x01\0";
        check(GroupRecord::ConsumerMember(key(), Some(member.clone())), 5, value);
        let protocols = vec![ClassicProtocolValue { name: "range".into(), metadata: Bytes::from_static(&[1, 2]) }];
        let classic = ConsumerMemberValue {
            instance_id: None,
            rack_id: Some("k".into()),
            topics: vec!["t".into()],
            regex: None,
            assignor: None,
            classic: NullableStruct(Some(ClassicMemberMetadata { session_timeout_ms: 17, protocols })),
            ..member
        };
        let value =
            b"\0\0\0\x02k\x02c\x03/h\x02\x02t\0\0\0\0\x10\0\x01\0\x11\x01\0\0\0\x11\x02\x06range\x03\x01\x02\0\0";
        check(GroupRecord::ConsumerMember(key(), Some(classic)), 5, value);
    }

    #[test]
    fn assignments_have_the_bytes_of_kafka() {
        const TOPIC: &[u8] = b"\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02";
        let target = TargetValue { partitions: partitions(&[0, 3], &[]) };
        let value = [b"\0\0\x02", TOPIC, b"\x03\0\0\0\0\0\0\0\x03\0\0"].concat();
        check(GroupRecord::ConsumerTarget(key(), Some(target)), 7, &value);
        let current = AssignmentValue {
            epoch: 7,
            previous_epoch: 6,
            state: 1,
            assigned: partitions(&[0, 3], &[7, 5]),
            revoking: partitions(&[1], &[]),
        };
        let assigned = [b"\x02", TOPIC, b"\x03\0\0\0\0\0\0\0\x03\x01\0\x09\x03\0\0\0\x07\0\0\0\x05"].concat();
        let revoking = [b"\x02", TOPIC, b"\x02\0\0\0\x01\0\0"].concat();
        let value = [&b"\0\0\0\0\0\x07\0\0\0\x06\x01"[..], &assigned, &revoking].concat();
        check(GroupRecord::ConsumerAssignment(key(), Some(current)), 8, &value);
    }

    #[test]
    fn epochs_and_expressions_have_the_bytes_of_kafka() {
        let group = ConsumerGroupValue { epoch: 5, metadata_hash: 258 };
        check(GroupRecord::ConsumerGroup("g".into(), Some(group)), 3, b"\0\0\0\0\0\x05\x01\0\x08\0\0\0\0\0\0\x01\x02");
        let target = TargetEpochValue { epoch: 7, assigned_ms: 9 };
        check(
            GroupRecord::ConsumerTargetEpoch("g".into(), Some(target)),
            6,
            b"\0\0\0\0\0\x07\x01\0\x08\0\0\0\0\0\0\0\x09",
        );
        let regex = RegexValue { topics: vec!["t".into()], version: 3, resolved_ms: 4 };
        let key = RegexKey { group: "g".into(), regex: "r".into() };
        check(GroupRecord::ConsumerRegex(key, Some(regex)), 16, b"\0\0\x02\x02t\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\0");
    }
}
