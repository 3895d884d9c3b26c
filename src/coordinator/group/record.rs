//! The records of `__consumer_offsets`, byte for byte as Kafka 4.4 writes them.
//!
//! Invariants: every version that Kafka has ever written stays readable. Offset values are written as version 4, or as
//! version 1 if they carry their own expiry time. Group values are written as version 3, because Kafka 4.4 still writes
//! that (version 4 has the same fields). Records of a type that is not in the table are skipped. For a known type, an
//! unknown version, a length past the end of the input, or trailing bytes are an error.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer::record::{
    AssignmentValue, ConsumerGroupValue, ConsumerMemberValue, MemberKey, RegexKey, RegexValue, TargetEpochValue,
    TargetValue,
};
use super::requests::GroupType;
use super::share::record::{ShareAssignmentValue, ShareGroupValue, ShareMemberValue, SharedPartitionsValue};
use super::streams::record::{
    StreamsAssignmentValue, StreamsGroupValue, StreamsMemberValue, StreamsTargetValue, TopologyValue,
};
use crate::message::{MessageField, RecordValue, decode_key, encode_key, record_types, structure};
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, WallMillis};

record_types! {
    /// One record about a group. A record without a value is a tombstone.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub enum GroupRecord {
        /// The committed offset of one partition for one group (`OffsetCommitKey`, `OffsetCommitValue`). Kafka before
        /// 0.9 wrote type 0.
        1 | 0 => Offset(OffsetKey, OffsetValue);
        /// A classic group as of its last completed rebalance (`GroupMetadataKey`, `GroupMetadataValue`).
        2 => ClassicGroup(Arc<str>, ClassicGroupValue);
        /// The epoch of a consumer group (KIP-848), and what it was computed from.
        3 => ConsumerGroup(Arc<str>, ConsumerGroupValue);
        /// The metadata that a consumer group member reports about itself.
        5 => ConsumerMember(MemberKey, ConsumerMemberValue);
        /// The group epoch that the target assignment was computed for.
        6 => ConsumerTargetEpoch(Arc<str>, TargetEpochValue);
        /// The target assignment of a member.
        7 => ConsumerTarget(MemberKey, TargetValue);
        /// The current assignment of a member.
        8 => ConsumerAssignment(MemberKey, AssignmentValue);
        /// The metadata that a share group member (KIP-932) reports about itself.
        10 => ShareMember(MemberKey, ShareMemberValue);
        /// The epoch of a share group.
        11 => ShareGroup(Arc<str>, ShareGroupValue);
        /// The group epoch that the target assignment was computed for.
        12 => ShareTargetEpoch(Arc<str>, TargetEpochValue);
        /// The target assignment of a share group member.
        13 => ShareTarget(MemberKey, TargetValue);
        /// The current assignment of a share group member.
        14 => ShareAssignment(MemberKey, ShareAssignmentValue);
        /// The partitions whose delivery state is kept for the group.
        15 => SharedPartitions(Arc<str>, SharedPartitionsValue);
        /// The epoch of a streams group (KIP-1071).
        17 => StreamsGroup(Arc<str>, StreamsGroupValue);
        /// The metadata that a streams group member reports about itself.
        19 => StreamsMember(MemberKey, StreamsMemberValue);
        /// The group epoch that the target assignment was computed for.
        20 => StreamsTargetEpoch(Arc<str>, TargetEpochValue);
        /// The target task assignment of a member.
        21 => StreamsTarget(MemberKey, StreamsTargetValue);
        /// The current task assignment of a member.
        22 => StreamsAssignment(MemberKey, StreamsAssignmentValue);
        /// The topology of the streams application.
        23 => StreamsTopology(Arc<str>, TopologyValue);
        /// The topics that match a regular expression of the group.
        16 => ConsumerRegex(RegexKey, RegexValue);
    }
}

structure! {
    /// The group and the partition that an offset belongs to.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub struct OffsetKey {
        pub group: Arc<str>;
        pub topic: TopicName;
        pub partition: PartitionIndex;
    }
}

structure! {
    /// A committed offset as the client sent it.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct OffsetValue {
        /// The next offset to consume.
        pub offset: Offset;
        /// Leader epoch of the last record consumed (KIP-320); -1 if the client did not provide one.
        pub leader_epoch: LeaderEpoch = -1, in 3..;
        /// Free-form metadata from the client; often empty.
        pub metadata: Arc<str>;
        /// When the broker accepted the commit.
        pub commit_ms: WallMillis;
        /// When the offset expires, if the request specified a retention time (OffsetCommit v2 to v4). Such a value is
        /// written in a version that has no fields for the leader epoch or the topic id.
        pub expire_ms: Option<WallMillis> = None, in 1..=1;
        /// The topic the offset belongs to; zero if it was not known.
        pub topic_id: TopicId = KafkaUuid::ZERO, in 4.., tag 0;
    }
}

impl RecordValue for OffsetValue {
    const VERSION_MAX: i16 = 4;
    const VERSION_FLEXIBLE: i16 = 4;

    fn version(&self) -> i16 {
        if self.expire_ms.is_some() { 1 } else { 4 }
    }
}

structure! {
    /// A classic group: its generation and its members.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ClassicGroupValue {
        /// `consumer`, `connect`, …; empty for a group that only stores offsets.
        pub protocol_type: Arc<str>;
        pub generation: i32;
        /// The protocol chosen; none while the group is empty.
        pub protocol: Option<Arc<str>>;
        /// Member id of the leader; none while the group is empty.
        pub leader: Option<Arc<str>>;
        /// When the group entered its current state; none in records of Kafka before 2.1.
        pub state_since_ms: Option<WallMillis> = None, in 2..;
        pub members: Vec<ClassicMemberValue>;
    }
}

impl RecordValue for ClassicGroupValue {
    const VERSION_MAX: i16 = 4;
    const VERSION_FLEXIBLE: i16 = 4;

    fn version(&self) -> i16 {
        3
    }

    fn complete(&mut self) {
        for member in self.members.iter_mut().filter(|member| member.rebalance_timeout_ms == -1) {
            member.rebalance_timeout_ms = member.session_timeout_ms;
        }
    }
}

structure! {
    /// A member of a classic group.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ClassicMemberValue {
        pub member_id: Arc<str>;
        /// `group.instance.id` of a static member (KIP-345).
        pub instance_id: Option<Arc<str>> = None, in 3..;
        pub client_id: Arc<str>;
        /// The address it connected from, as Kafka prints it: `/10.0.0.1`.
        pub client_host: Arc<str>;
        /// Defaults to the session timeout in record versions that lack this field.
        pub rebalance_timeout_ms: i32 = -1, in 1..;
        pub session_timeout_ms: i32;
        /// The member's metadata for the chosen protocol.
        pub subscription: Bytes;
        /// What the leader assigned to the member.
        pub assignment: Bytes;
    }
}

/// The key of a record of a group.
pub trait GroupKey {
    fn group(&self) -> &Arc<str>;
}

impl GroupKey for Arc<str> {
    fn group(&self) -> &Arc<str> {
        self
    }
}

macro_rules! named_groups {
    ($($key:ty)*) => {$(
        impl GroupKey for $key {
            fn group(&self) -> &Arc<str> {
                &self.group
            }
        }
    )*};
}

named_groups! { OffsetKey MemberKey RegexKey }

/// Evaluates the same expression for every record type, regardless of its key and value types.
macro_rules! each_record {
    ($record:expr, |$key:ident, $value:ident| $body:expr) => {
        match $record {
            GroupRecord::Offset($key, $value) => $body,
            GroupRecord::ClassicGroup($key, $value) => $body,
            GroupRecord::ConsumerGroup($key, $value) => $body,
            GroupRecord::ConsumerMember($key, $value) => $body,
            GroupRecord::ConsumerTargetEpoch($key, $value) => $body,
            GroupRecord::ConsumerTarget($key, $value) => $body,
            GroupRecord::ConsumerAssignment($key, $value) => $body,
            GroupRecord::ConsumerRegex($key, $value) => $body,
            GroupRecord::ShareMember($key, $value) => $body,
            GroupRecord::ShareGroup($key, $value) => $body,
            GroupRecord::ShareTargetEpoch($key, $value) => $body,
            GroupRecord::ShareTarget($key, $value) => $body,
            GroupRecord::ShareAssignment($key, $value) => $body,
            GroupRecord::SharedPartitions($key, $value) => $body,
            GroupRecord::StreamsGroup($key, $value) => $body,
            GroupRecord::StreamsMember($key, $value) => $body,
            GroupRecord::StreamsTargetEpoch($key, $value) => $body,
            GroupRecord::StreamsTarget($key, $value) => $body,
            GroupRecord::StreamsAssignment($key, $value) => $body,
            GroupRecord::StreamsTopology($key, $value) => $body,
        }
    };
}

impl GroupRecord {
    /// The group that the record is about.
    pub fn group(&self) -> &Arc<str> {
        each_record!(self, |key, _value| key.group())
    }

    /// The group type that this record belongs to; `None` for offsets, which any group may have.
    pub fn group_type(&self) -> Option<GroupType> {
        match self {
            GroupRecord::Offset(..) => None,
            GroupRecord::ClassicGroup(..) => Some(GroupType::Classic),
            GroupRecord::ConsumerGroup(..)
            | GroupRecord::ConsumerMember(..)
            | GroupRecord::ConsumerTargetEpoch(..)
            | GroupRecord::ConsumerTarget(..)
            | GroupRecord::ConsumerAssignment(..)
            | GroupRecord::ConsumerRegex(..) => Some(GroupType::Consumer),
            GroupRecord::ShareMember(..)
            | GroupRecord::ShareGroup(..)
            | GroupRecord::ShareTargetEpoch(..)
            | GroupRecord::ShareTarget(..)
            | GroupRecord::ShareAssignment(..)
            | GroupRecord::SharedPartitions(..) => Some(GroupType::Share),
            GroupRecord::StreamsGroup(..)
            | GroupRecord::StreamsMember(..)
            | GroupRecord::StreamsTargetEpoch(..)
            | GroupRecord::StreamsTarget(..)
            | GroupRecord::StreamsAssignment(..)
            | GroupRecord::StreamsTopology(..) => Some(GroupType::Streams),
        }
    }

    /// True if the record deletes the earlier records with its key.
    pub fn is_tombstone(&self) -> bool {
        each_record!(self, |_key, value| value.is_none())
    }

    /// The record that deletes a committed offset.
    pub fn offset_tombstone(group: &Arc<str>, topic: &TopicName, partition: PartitionIndex) -> GroupRecord {
        GroupRecord::Offset(OffsetKey { group: group.clone(), topic: topic.clone(), partition }, None)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(record: &GroupRecord, key: &[u8], value: Option<&[u8]>) {
        let (encoded_key, encoded_value) = record.encode();
        assert_eq!(&encoded_key[..], key, "key of {record:?}");
        assert_eq!(encoded_value.as_deref(), value, "value of {record:?}");
        assert_eq!(GroupRecord::decode(key, value).as_ref(), Ok(&Some(record.clone())));
    }

    fn offset_key() -> OffsetKey {
        OffsetKey { group: "g1".into(), topic: "t".into(), partition: 7 }
    }

    const OFFSET_KEY: &[u8] = b"\0\x01\0\x02g1\0\x01t\0\0\0\x07";

    fn offset_value() -> OffsetValue {
        OffsetValue {
            offset: 258,
            leader_epoch: 3,
            metadata: "note".into(),
            commit_ms: 1000,
            expire_ms: None,
            topic_id: KafkaUuid::ZERO,
        }
    }

    fn group_value() -> ClassicGroupValue {
        ClassicGroupValue {
            protocol_type: "consumer".into(),
            generation: 5,
            protocol: Some("range".into()),
            leader: Some("m".into()),
            state_since_ms: Some(2),
            members: vec![ClassicMemberValue {
                member_id: "m".into(),
                instance_id: Some("i".into()),
                client_id: "c".into(),
                client_host: "/h".into(),
                rebalance_timeout_ms: 16,
                session_timeout_ms: 17,
                subscription: Bytes::from_static(b"ss"),
                assignment: Bytes::from_static(b"a"),
            }],
        }
    }

    #[test]
    fn offsets_are_written_as_version_4() {
        let value = b"\0\x04\0\0\0\0\0\0\x01\x02\0\0\0\x03\x05note\0\0\0\0\0\0\x03\xe8\0";
        check(&GroupRecord::Offset(offset_key(), Some(offset_value())), OFFSET_KEY, Some(value));

        let with_topic = OffsetValue { topic_id: KafkaUuid(0x0102_0304), ..offset_value() };
        let mut value = value[..value.len() - 1].to_vec();
        value.extend_from_slice(b"\x01\0\x10\0\0\0\0\0\0\0\0\0\0\0\0\x01\x02\x03\x04");
        check(&GroupRecord::Offset(offset_key(), Some(with_topic)), OFFSET_KEY, Some(&value));

        check(&GroupRecord::Offset(offset_key(), None), OFFSET_KEY, None);
    }

    #[test]
    fn offsets_with_their_own_expiry_are_written_as_version_1() {
        let value = OffsetValue { leader_epoch: -1, expire_ms: Some(2000), ..offset_value() };
        let bytes = b"\0\x01\0\0\0\0\0\0\x01\x02\0\x04note\0\0\0\0\0\0\x03\xe8\0\0\0\0\0\0\x07\xd0";
        check(&GroupRecord::Offset(offset_key(), Some(value)), OFFSET_KEY, Some(bytes));
    }

    #[test]
    fn groups_are_written_as_version_3() {
        let value = b"\0\x03\0\x08consumer\0\0\0\x05\0\x05range\0\x01m\0\0\0\0\0\0\0\x02\0\0\0\x01\
            \0\x01m\0\x01i\0\x01c\0\x02/h\0\0\0\x10\0\0\0\x11\0\0\0\x02ss\0\0\0\x01a";
        check(&GroupRecord::ClassicGroup("g1".into(), Some(group_value())), b"\0\x02\0\x02g1", Some(value));

        let empty = ClassicGroupValue {
            protocol_type: "".into(),
            protocol: None,
            leader: None,
            state_since_ms: None,
            members: Vec::new(),
            ..group_value()
        };
        let value = b"\0\x03\0\0\0\0\0\x05\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0";
        check(&GroupRecord::ClassicGroup("g1".into(), Some(empty)), b"\0\x02\0\x02g1", Some(value));
        check(&GroupRecord::ClassicGroup("g1".into(), None), b"\0\x02\0\x02g1", None);
    }

    #[test]
    fn older_offset_values_are_read() {
        let cases: [(&[u8], OffsetValue); 4] = [
            (
                b"\0\0\0\0\0\0\0\0\x01\x02\0\x04note\0\0\0\0\0\0\x03\xe8",
                OffsetValue { leader_epoch: -1, ..offset_value() },
            ),
            (
                b"\0\x01\0\0\0\0\0\0\x01\x02\0\x04note\0\0\0\0\0\0\x03\xe8\xff\xff\xff\xff\xff\xff\xff\xff",
                OffsetValue { leader_epoch: -1, ..offset_value() },
            ),
            (
                b"\0\x02\0\0\0\0\0\0\x01\x02\0\x04note\0\0\0\0\0\0\x03\xe8",
                OffsetValue { leader_epoch: -1, ..offset_value() },
            ),
            (b"\0\x03\0\0\0\0\0\0\x01\x02\0\0\0\x03\0\x04note\0\0\0\0\0\0\x03\xe8", offset_value()),
        ];
        for (bytes, expected) in cases {
            // A key of type 0 has the same fields as type 1.
            for first_byte in [0, 1] {
                let mut key = OFFSET_KEY.to_vec();
                key[1] = first_byte;
                let expected = GroupRecord::Offset(offset_key(), Some(expected.clone()));
                assert_eq!(GroupRecord::decode(&key, Some(bytes)), Ok(Some(expected)), "{bytes:?}");
            }
        }
    }

    #[test]
    fn other_group_values_are_read() {
        let old_member = |mut value: ClassicGroupValue, rebalance_timeout_ms| {
            value.members[0].instance_id = None;
            value.members[0].rebalance_timeout_ms = rebalance_timeout_ms;
            value
        };
        let untimed = ClassicGroupValue { state_since_ms: None, ..group_value() };
        let cases: [(&[u8], ClassicGroupValue); 4] = [
            (
                b"\0\0\0\x08consumer\0\0\0\x05\0\x05range\0\x01m\0\0\0\x01\
                    \0\x01m\0\x01c\0\x02/h\0\0\0\x11\0\0\0\x02ss\0\0\0\x01a",
                old_member(untimed.clone(), 17),
            ),
            (
                b"\0\x01\0\x08consumer\0\0\0\x05\0\x05range\0\x01m\0\0\0\x01\
                    \0\x01m\0\x01c\0\x02/h\0\0\0\x10\0\0\0\x11\0\0\0\x02ss\0\0\0\x01a",
                old_member(untimed, 16),
            ),
            (
                b"\0\x02\0\x08consumer\0\0\0\x05\0\x05range\0\x01m\0\0\0\0\0\0\0\x02\0\0\0\x01\
                    \0\x01m\0\x01c\0\x02/h\0\0\0\x10\0\0\0\x11\0\0\0\x02ss\0\0\0\x01a",
                old_member(group_value(), 16),
            ),
            (
                b"\0\x04\x09consumer\0\0\0\x05\x06range\x02m\0\0\0\0\0\0\0\x02\x02\
                    \x02m\x02i\x02c\x03/h\0\0\0\x10\0\0\0\x11\x03ss\x02a\0\x01\x05\x02xy",
                group_value(),
            ),
        ];
        for (bytes, expected) in cases {
            let expected = GroupRecord::ClassicGroup("g1".into(), Some(expected));
            assert_eq!(GroupRecord::decode(b"\0\x02\0\x02g1", Some(bytes)), Ok(Some(expected)), "{bytes:?}");
        }
    }

    #[test]
    fn unknown_types_are_skipped_and_broken_bytes_refused() {
        assert_eq!(GroupRecord::decode(b"\0\x04\0\x02g1", Some(b"anything")), Ok(None));
        assert_eq!(GroupRecord::decode(b"\x7f\xff", None), Ok(None));

        let (key, value) = GroupRecord::ClassicGroup("g1".into(), Some(group_value())).encode();
        let value = value.expect("not a tombstone");
        for cut in 0..value.len() {
            assert!(GroupRecord::decode(&key, Some(&value[..cut])).is_err(), "cut at {cut}");
        }
        for cut in 0..key.len() {
            assert!(GroupRecord::decode(&key[..cut], None).is_err(), "key cut at {cut}");
        }
        let too_long = [&value[..], &b"\0"[..]].concat();
        assert!(GroupRecord::decode(&key, Some(&too_long)).is_err());
        assert!(GroupRecord::decode(&key, Some(b"\0\x05")).is_err());
        assert!(GroupRecord::decode(&key, Some(b"\xff\xff")).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_decoder_panic(kind in 0i16..25, version in -1i16..6, tail in any::<Vec<u8>>()) {
            let key = [&kind.to_be_bytes()[..], &tail].concat();
            let value = [&version.to_be_bytes()[..], &tail].concat();
            let _ = GroupRecord::decode(&key, None);
            let _ = GroupRecord::decode(OFFSET_KEY, Some(&value));
            let _ = GroupRecord::decode(b"\0\x02\0\x02g1", Some(&value));
        }

        #[test]
        fn offsets_survive_a_round_trip(
            offset in any::<i64>(),
            leader_epoch in -1i32..,
            metadata in ".{0,200}",
            commit_ms in any::<i64>(),
            id in any::<u128>(),
        ) {
            let metadata = metadata.as_str().into();
            let topic_id = KafkaUuid(id);
            let value = OffsetValue { offset, leader_epoch, metadata, commit_ms, expire_ms: None, topic_id };
            let record = GroupRecord::Offset(offset_key(), Some(value));
            let (key, value) = record.encode();
            prop_assert_eq!(GroupRecord::decode(&key, value.as_deref()), Ok(Some(record)));
        }
    }
}
