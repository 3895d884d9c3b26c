//! The records of `__transaction_state`, byte for byte as Kafka 4.4 writes them.
//!
//! Invariants: both versions of the value always stay readable. The older one is written while `transaction.version` is
//! 0; it has no fields for the previous and next producer ids, or for the client's protocol version.

use std::sync::Arc;

use bytes::Bytes;

use crate::message::{
    MessageField, MessageReader, MessageWriter, RecordValue, decode_key, encode_key, record_types, structure,
};
use ottla_base::ids::{PartitionIndex, ProducerId, TopicName, WallMillis};

/// `transactional.id`.
pub type TransactionalId = Arc<str>;

pub const NO_PRODUCER_ID: ProducerId = -1;

record_types! {
    /// One record about a transactional id. A record without a value is a tombstone.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub enum TransactionRecord {
        /// The state of its latest transaction (`TransactionLogKey`, `TransactionLogValue`).
        0 => State(TransactionalId, TransactionValue);
    }
}

structure! {
    /// A transactional id with its latest transaction.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TransactionValue {
        pub producer_id: ProducerId;
        /// The producer id before this record.
        pub previous_producer_id: ProducerId = NO_PRODUCER_ID, in 1.., tag 0;
        /// The producer id to use once the transaction is complete, because the epochs of the current id are exhausted.
        pub next_producer_id: ProducerId = NO_PRODUCER_ID, in 1.., tag 1;
        pub producer_epoch: i16;
        pub timeout_ms: i32;
        pub state: TransactionState;
        /// The partitions that get a marker when the transaction ends.
        pub topics: Option<Vec<TransactionTopic>>;
        pub update_ms: WallMillis;
        /// When the first partition was added; -1 before the first transaction.
        pub start_ms: WallMillis;
        /// The `transaction.version` that the client uses: 2 if its epoch is bumped with every transaction.
        pub client_version: i16 = 0, in 1.., tag 2;
        /// The version in which to write this value. This field is not serialized.
        pub written_as: i16 = 1, in 2..;
    }
}

structure! {
    /// Partitions of one topic, in ascending order.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct TransactionTopic {
        pub topic: TopicName;
        pub partitions: Vec<PartitionIndex>;
    }
}

impl RecordValue for TransactionValue {
    const VERSION_MAX: i16 = 1;
    const VERSION_FLEXIBLE: i16 = 1;

    fn version(&self) -> i16 {
        self.written_as
    }
}

/// The states of a transactional id that are stored, by Kafka's names and numbers (`TransactionState`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionState {
    /// The producer has not begun a transaction since its last InitProducerId.
    Empty,
    Ongoing,
    /// Committed; the markers are being written.
    PrepareCommit,
    /// Aborted; the markers are being written.
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

impl TransactionState {
    /// Every state, indexed by its number.
    pub const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// The name that tools print and filter by.
    pub const fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
        }
    }

    /// True while markers are being written: the outcome is final, and no other transition is allowed.
    pub const fn is_prepared(self) -> bool {
        matches!(self, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
    }
}

impl MessageField for TransactionState {
    fn write(&self, out: &mut MessageWriter) {
        (*self as i8).write(out);
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<TransactionState, String> {
        let number = i8::read(message, name)?;
        let state = usize::try_from(number).ok().and_then(|number| TransactionState::ALL.get(number));
        state.copied().ok_or_else(|| format!("{name} has unknown value {number}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value() -> TransactionValue {
        TransactionValue {
            producer_id: 4000,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: 3,
            timeout_ms: 60_000,
            state: TransactionState::Ongoing,
            topics: Some(vec![TransactionTopic { topic: "t".into(), partitions: vec![0, 7] }]),
            update_ms: 1001,
            start_ms: 1000,
            client_version: 0,
            written_as: 1,
        }
    }

    fn check(value: &TransactionValue, bytes: &[u8]) {
        let record = TransactionRecord::State("id".into(), Some(value.clone()));
        let (key, encoded) = record.encode();
        assert_eq!((&key[..], encoded.as_deref()), (&b"\0\0\0\x02id"[..], Some(bytes)));
        let read = TransactionRecord::decode(&key, Some(bytes)).unwrap().unwrap();
        let TransactionRecord::State(id, Some(read)) = read else { panic!("{read:?}") };
        assert_eq!((&*id, TransactionValue { written_as: value.written_as, ..read }), ("id", value.clone()));
    }

    #[test]
    fn states_are_written_as_kafka_does() {
        let head = b"\0\0\0\0\0\0\x0f\xa0\0\x03\0\0\xea\x60\x01";
        let times = b"\0\0\0\0\0\0\x03\xe9\0\0\0\0\0\0\x03\xe8";
        let topics = b"\x02\x02t\x03\0\0\0\0\0\0\0\x07\0";
        check(&value(), &[&b"\0\x01"[..], head, topics, times, b"\0"].concat());
        let old = TransactionValue { written_as: 0, ..value() };
        let topics = b"\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x07";
        check(&old, &[&b"\0\0"[..], head, topics, times].concat());

        let next = TransactionValue { previous_producer_id: 1, next_producer_id: 2, client_version: 2, ..value() };
        let next = TransactionValue { topics: None, ..next };
        let tags = b"\x03\0\x08\0\0\0\0\0\0\0\x01\x01\x08\0\0\0\0\0\0\0\x02\x02\x02\0\x02";
        check(&next, &[&b"\0\x01"[..], head, b"\0", times, tags].concat());
    }

    #[test]
    fn states_have_their_numbers() {
        for (number, state) in TransactionState::ALL.into_iter().enumerate() {
            assert_eq!(state as usize, number);
        }
        let (key, bytes) = TransactionRecord::State("id".into(), Some(value())).encode();
        let mut bytes = bytes.unwrap().to_vec();
        bytes[16] = 6;
        assert_eq!(TransactionRecord::decode(&key, Some(&bytes)), Err("state has unknown value 6".to_owned()));
    }
}
