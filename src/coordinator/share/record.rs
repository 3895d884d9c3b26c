//! The records of `__share_group_state`, byte for byte as Kafka 4.4 writes them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::message::{
    MessageField, MessageReader, MessageWriter, RecordValue, decode_key, encode_key, of_one_version, record_types,
    structure,
};
use ottla_base::delivery::DeliveryBatch;
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, PartitionIndex, TopicIdPartition, WallMillis};

record_types! {
    /// One record about a share partition. A snapshot without a value is a tombstone.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub enum ShareStateRecord {
        /// The full state (`ShareSnapshotKey`, `ShareSnapshotValue`).
        0 => Snapshot(SharePartitionKey, ShareSnapshot);
        /// What has changed since the snapshot (`ShareUpdateKey`, `ShareUpdateValue`).
        1 => Update(SharePartitionKey, ShareUpdate);
    }
}

structure! {
    /// Identifies a share partition: a topic partition as consumed by one share group.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
    pub struct SharePartitionKey {
        pub group: Arc<str>;
        pub topic: KafkaUuid;
        pub partition: PartitionIndex;
    }
}

structure! {
    /// The whole state of a share partition.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ShareSnapshot {
        /// Incremented with each snapshot.
        pub snapshot_epoch: i32;
        /// Increases when the group coordinator reinitializes the state.
        pub state_epoch: i32;
        /// The epoch of the leader that last read the state.
        pub leader_epoch: LeaderEpoch;
        /// The first record whose delivery is not complete; -1 until the leader knows where the group begins.
        pub start: Offset;
        pub created_ms: WallMillis;
        pub written_ms: WallMillis;
        pub batches: Vec<DeliveryBatch>;
        /// The number of records from the start offset on whose delivery is complete; -1 if unknown.
        pub complete_count: i32 = -1, in 0.., tag 0;
    }
}

structure! {
    /// A change of a share partition's state.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct ShareUpdate {
        /// The epoch of the preceding snapshot.
        pub snapshot_epoch: i32;
        pub leader_epoch: LeaderEpoch;
        /// The new start offset; -1 if it is unchanged.
        pub start: Offset;
        /// Only the batches that have changed.
        pub batches: Vec<DeliveryBatch>;
        pub complete_count: i32 = -1, in 0.., tag 0;
    }
}

of_one_version! { ShareSnapshot ShareUpdate }

impl MessageField for DeliveryBatch {
    fn write(&self, out: &mut MessageWriter) {
        self.first.write(out);
        self.last.write(out);
        (self.state as i8).write(out);
        self.count.write(out);
        out.tagged_fields(&[]);
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<DeliveryBatch, String> {
        let first = Offset::read(message, name)?;
        let last = Offset::read(message, name)?;
        let state = i8::read(message, name)?;
        let count = i16::read(message, name)?;
        message.tagged_fields(|_, _| Ok(false))?;
        let impossible =
            || format!("{name} is invalid: offsets {first} to {last}, delivery state {state}, delivery count {count}");
        DeliveryBatch::checked(first, last, state, count).ok_or_else(impossible)
    }
}

impl SharePartitionKey {
    pub fn new(group: &Arc<str>, id: TopicIdPartition) -> SharePartitionKey {
        SharePartitionKey { group: Arc::clone(group), topic: id.topic, partition: id.partition }
    }

    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition { topic: self.topic, partition: self.partition }
    }

    /// Parses the key with which clients look up the coordinator. The group id may contain colons.
    pub fn parse(text: &str) -> Option<SharePartitionKey> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?.parse::<PartitionIndex>().ok().filter(|partition| *partition >= 0)?;
        let topic = KafkaUuid::parse(parts.next()?)?;
        let group = parts.next()?;
        (!group.is_empty()).then(|| SharePartitionKey { group: group.into(), topic, partition })
    }
}

/// Formats the string that determines which partition of `__share_group_state` owns the key.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::delivery::DeliveryState;

    fn key() -> SharePartitionKey {
        SharePartitionKey { group: "g".into(), topic: KafkaUuid(1), partition: 2 }
    }

    fn check(record: &ShareStateRecord, key: &[u8], value: &[u8]) {
        let encoded = record.encode();
        assert_eq!((&encoded.0[..], encoded.1.as_deref()), (key, Some(value)));
        assert_eq!(ShareStateRecord::decode(key, Some(value)).as_ref(), Ok(&Some(record.clone())));
    }

    #[test]
    fn records_are_written_as_kafka_does() {
        let batch = DeliveryBatch { first: 5, last: 6, state: DeliveryState::Archived, count: 3 };
        let id = [&b"\0\x01g"[..], &[0; 15], b"\x01\0\0\0\x02"].concat();
        let one = b"\x02\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x06\x04\0\x03\0";
        let snapshot = ShareSnapshot {
            snapshot_epoch: 1,
            state_epoch: 2,
            leader_epoch: 3,
            start: 4,
            created_ms: 1000,
            written_ms: 1001,
            batches: vec![batch],
            complete_count: 2,
        };
        let head = b"\0\0\0\0\0\x01\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\x03\xe8\0\0\0\0\0\0\x03\xe9";
        let value = [&head[..], one, b"\x01\0\x04\0\0\0\x02"].concat();
        check(&ShareStateRecord::Snapshot(key(), Some(snapshot)), &[&b"\0\0"[..], &id].concat(), &value);

        let update =
            ShareUpdate { snapshot_epoch: 1, leader_epoch: 3, start: -1, batches: Vec::new(), complete_count: -1 };
        let value = b"\0\0\0\0\0\x01\0\0\0\x03\xff\xff\xff\xff\xff\xff\xff\xff\x01\0";
        check(&ShareStateRecord::Update(key(), Some(update)), &[&b"\0\x01"[..], &id].concat(), value);
    }

    #[test]
    fn keys_are_read_from_the_right() {
        let text = "a:b:AAAAAAAAAAAAAAAAAAAAAQ:2";
        let read = SharePartitionKey::parse(text).unwrap();
        assert_eq!((&*read.group, read.topic, read.partition), ("a:b", KafkaUuid(1), 2));
        assert_eq!(read.to_string(), text);
        for bad in
            ["", "g", "g:AAAAAAAAAAAAAAAAAAAAAQ", "g:AAAAAAAAAAAAAAAAAAAAAQ:-1", "g:x:1", ":AAAAAAAAAAAAAAAAAAAAAQ:1"]
        {
            assert_eq!(SharePartitionKey::parse(bad), None, "{bad}");
        }
    }
}
