//! The idempotent and transactional producers of one partition (KIP-98; Kafka's `ProducerStateManager`). Pure.
//!
//! Invariants: `check` changes nothing and `note` rejects nothing, so the log may append between the two. The last
//! [`BATCHES_RETAINED`] batches of each producer are cached. `ongoing` holds exactly the producers with an open
//! transaction, keyed by its first offset. Recording every batch of the log in order rebuilds the whole state. So does
//! loading the producers' rows, so the last stable offset is correct after a restart.

mod adoption;
mod expiry;
mod rewind;

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf, BufMut, Bytes, TryGetError};

pub use adoption::SnapshotProducer;

use super::aborted::AbortedTransaction;
use super::append_origin::AppendOrigin;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId, WallMillis};
pub use ottla_records::TransactionMarker;
use ottla_records::{BatchHeader, EndMarker, NO_SEQUENCE, NO_TIMESTAMP};

/// Batches remembered per producer (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`): a client has at most as many in
/// flight.
pub const BATCHES_RETAINED: usize = 5;

/// The memory that one producer takes in one partition, with its map entry and its cached batches.
pub const PRODUCER_BYTES: usize = 300;

/// The result of checking a produced batch's sequence number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SequenceCheck {
    /// The batch has the next sequence number, or is not from an idempotent producer, and should be appended.
    New,
    /// A duplicate: the producer gets the original offsets again, and nothing is written.
    Duplicate {
        base_offset: Offset,
        last_offset: Offset,
        /// The append time noted with the batch; -1 if it kept the producer's timestamps.
        append_time_ms: WallMillis,
    },
}

/// A transaction that a marker has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct EndedTransaction {
    first_offset: Offset,
    marker_offset: Offset,
}

/// The state of one producer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Producer {
    pub epoch: i16,
    /// The coordinator epoch of the last marker; -1 before the first.
    pub coordinator_epoch: i32,
    /// When the last batch or marker was noted: a producer idle since then expires.
    pub last_seen_ms: WallMillis,
    /// The largest timestamp of the last batch or marker, which is the same on every replica. -1 if there is none, or
    /// it was truncated.
    pub last_timestamp: i64,
    /// Where the open transaction began.
    pub txn_first_offset: Option<Offset>,
    /// The last transaction that wrote here and has ended.
    ended: Option<EndedTransaction>,
    /// The cached batches, oldest first. All belong to the current epoch.
    batches: VecDeque<ProducerBatchMetadata>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ProducerBatchMetadata {
    last_sequence: i32,
    last_offset: Offset,
    offset_delta: i32,
    append_time_ms: WallMillis,
}

impl ProducerBatchMetadata {
    fn base_offset(&self) -> Offset {
        self.last_offset.saturating_sub(i64::from(self.offset_delta))
    }

    fn is_duplicate_of(&self, header: &BatchHeader) -> bool {
        header.last_sequence() == self.last_sequence && header.last_offset_delta == self.offset_delta
    }
}

impl Producer {
    fn new(epoch: i16) -> Producer {
        Producer {
            epoch,
            coordinator_epoch: -1,
            last_seen_ms: -1,
            last_timestamp: NO_TIMESTAMP,
            txn_first_offset: None,
            ended: None,
            batches: VecDeque::new(),
        }
    }

    /// The sequence of the last record; -1 if none of this epoch is known.
    pub fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// The offset of the last record; `None` if none of this epoch is known.
    pub fn last_offset(&self) -> Option<Offset> {
        self.batches.back().map(|batch| batch.last_offset)
    }

    fn next_sequence(&self) -> i32 {
        self.last_sequence().checked_add(1).unwrap_or(0)
    }

    /// Checks the sequence of a batch that is not of an older epoch.
    fn check_sequence(&self, header: &BatchHeader) -> Result<SequenceCheck, ErrorCode> {
        let is_new_epoch = header.producer_epoch != self.epoch;
        if !is_new_epoch && let Some(past) = self.batches.iter().find(|past| past.is_duplicate_of(header)) {
            return Ok(SequenceCheck::Duplicate {
                base_offset: past.base_offset(),
                last_offset: past.last_offset,
                append_time_ms: past.append_time_ms,
            });
        }
        let expected = if is_new_epoch { 0 } else { self.next_sequence() };
        if header.base_sequence != expected {
            let producer = header.producer_id;
            let sequence = header.base_sequence;
            tracing::debug!(producer, sequence, expected, "out of order sequence number");
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        Ok(SequenceCheck::New)
    }

    /// Switches to `epoch`. Sequence numbers restart in every epoch.
    fn enter(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }
}

/// The producers of one log, and the transactions that hold back its last stable offset.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Producers {
    /// Boxed, because most partitions have one or two producers and a map node has space for eleven.
    producers: BTreeMap<ProducerId, Box<Producer>>,
    /// Open transactions: first offset to producer.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// Ended transactions whose marker may still be above the high watermark: first offset to marker.
    unreplicated: BTreeMap<Offset, Offset>,
}

impl Producers {
    pub fn new() -> Producers {
        Producers::default()
    }

    /// The producers in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.producers.iter().map(|(&id, producer)| (id, &**producer))
    }

    /// The number of known producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    pub fn by_id(&self, id: ProducerId) -> Option<&Producer> {
        self.producers.get(&id).map(|producer| &**producer)
    }

    /// Checks a data batch before it is appended. Errors: `InvalidRecord` without a sequence, `InvalidProducerEpoch`
    /// for a fenced epoch, `OutOfOrderSequenceNumber`, and `InvalidTxnState` for a non-transactional batch inside the
    /// producer's open transaction. An unknown producer may start with any sequence, because its state may have been
    /// lost to retention; see [`Producers::check_first`].
    ///
    /// Sequences are checked for clients only: a coordinator uses the same sequence for all batches of a producer.
    pub fn check(&self, header: &BatchHeader, origin: AppendOrigin) -> Result<SequenceCheck, ErrorCode> {
        if !header.has_producer() {
            return Ok(SequenceCheck::New);
        }
        let is_client = origin == AppendOrigin::Client;
        if is_client && header.base_sequence < 0 {
            return Err(ErrorCode::InvalidRecord);
        }
        let Some(producer) = self.producers.get(&header.producer_id) else {
            return Ok(SequenceCheck::New);
        };
        if header.producer_epoch < producer.epoch {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if is_client && let duplicate @ SequenceCheck::Duplicate { .. } = producer.check_sequence(header)? {
            return Ok(duplicate);
        }
        if producer.txn_first_offset.is_some() && !header.is_transactional() {
            return Err(ErrorCode::InvalidTxnState);
        }
        Ok(SequenceCheck::New)
    }

    /// For producers whose epoch is bumped with every transaction (KIP-890, Produce v12): an unknown one must start
    /// with sequence 0, else `OutOfOrderSequenceNumber`.
    pub fn check_first(&self, header: &BatchHeader) -> Result<(), ErrorCode> {
        let known = self.producers.contains_key(&header.producer_id);
        if known || !header.is_transactional() || header.base_sequence == 0 {
            Ok(())
        } else {
            Err(ErrorCode::OutOfOrderSequenceNumber)
        }
    }

    /// True if this producer has written to the partition in a transaction that is still open.
    pub fn has_open_txn(&self, id: ProducerId, epoch: i16) -> bool {
        self.by_id(id).is_some_and(|producer| producer.epoch == epoch && producer.txn_first_offset.is_some())
    }

    /// Records a data batch appended at `base_offset`, with `append_time_ms` instead of the producer's timestamps if
    /// the topic asks for it. The largest timestamp in `header` is that of the stored batch. Batches without a producer
    /// id are ignored.
    pub fn note(
        &mut self,
        header: &BatchHeader,
        base_offset: Offset,
        append_time_ms: Option<WallMillis>,
        now_ms: WallMillis,
    ) {
        if !header.has_producer() {
            return;
        }
        let producer = self.enter(header);
        producer.last_seen_ms = now_ms;
        producer.last_timestamp = header.max_timestamp;
        // A coordinator writes on a producer's behalf without a sequence.
        if header.base_sequence >= 0 {
            if producer.batches.len() == BATCHES_RETAINED {
                producer.batches.pop_front();
            }
            producer.batches.push_back(ProducerBatchMetadata {
                last_sequence: header.last_sequence(),
                last_offset: base_offset.saturating_add(i64::from(header.last_offset_delta)),
                offset_delta: header.last_offset_delta,
                append_time_ms: append_time_ms.unwrap_or(NO_TIMESTAMP),
            });
        }
        if header.is_transactional() && producer.txn_first_offset.is_none() {
            producer.txn_first_offset = Some(base_offset);
            self.ongoing.insert(base_offset, header.producer_id);
        }
    }

    /// Checks a marker before it is appended. Errors: `InvalidProducerEpoch` for a fenced producer epoch,
    /// `TransactionCoordinatorFenced` for an old coordinator epoch. Returns false for a duplicate, which is not
    /// written.
    pub fn check_marker(&self, marker: &TransactionMarker) -> Result<bool, ErrorCode> {
        let Some(producer) = self.producers.get(&marker.producer_id) else { return Ok(true) };
        let is_open = producer.txn_first_offset.is_some();
        let repeats_epoch = marker.transaction_version >= 2 && marker.producer_epoch == producer.epoch;
        // The marker of an earlier transaction must not end this one. When the epoch is exhausted, a transaction and
        // its own marker both have the maximum epoch.
        let is_late = repeats_epoch && is_open && marker.producer_epoch < i16::MAX;
        if marker.producer_epoch < producer.epoch || is_late {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if marker.end.coordinator_epoch < producer.coordinator_epoch {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }
        Ok(is_open || !repeats_epoch)
    }

    /// Records a stored batch, with its `marker` if it is one. Returns the transaction that the marker aborted.
    pub fn note_stored(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        now_ms: WallMillis,
    ) -> Option<AbortedTransaction> {
        if let Some(marker) = marker {
            return self.note_marker(header, marker, header.base_offset, now_ms);
        }
        if !header.is_control() {
            let append_time_ms = header.timestamp_type_is_append().then_some(header.max_timestamp);
            self.note(header, header.base_offset, append_time_ms, now_ms);
        }
        None
    }

    /// Records a marker appended at `offset`. Returns the transaction that it aborted, if one was open here. Until
    /// [`Producers::release_completed`] passes the marker, the transaction holds back the last stable offset.
    pub fn note_marker(
        &mut self,
        header: &BatchHeader,
        marker: EndMarker,
        offset: Offset,
        now_ms: WallMillis,
    ) -> Option<AbortedTransaction> {
        let producer = self.enter(header);
        producer.coordinator_epoch = marker.coordinator_epoch;
        producer.last_seen_ms = now_ms;
        producer.last_timestamp = header.max_timestamp;
        let first_offset = producer.txn_first_offset.take()?;
        producer.ended = Some(EndedTransaction { first_offset, marker_offset: offset });
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, offset);
        let oldest_open = self.ongoing.keys().next().copied();
        (!marker.committed).then_some(AbortedTransaction {
            producer_id: header.producer_id,
            first_offset,
            last_offset: offset,
            last_stable_offset: oldest_open.unwrap_or(offset.saturating_add(1)),
        })
    }

    /// The smallest offset that is not stable: the start of an open transaction, or of one whose marker is not yet
    /// below the high watermark. `last_stable = min(first_unstable, high_watermark)`.
    pub fn first_unstable(&self) -> Option<Offset> {
        let open = self.ongoing.keys().next();
        let ended = self.unreplicated.keys().next();
        open.into_iter().chain(ended).min().copied()
    }

    /// Marks the transactions that ended below the new `high_watermark` as stable.
    pub fn release_completed(&mut self, high_watermark: Offset) {
        self.unreplicated.retain(|_, marker| *marker >= high_watermark);
    }

    /// Forgets the batches that the chosen producers wrote below `offset`, and removes those producers that have no
    /// other state. Returns the IDs of the producers that changed.
    pub fn forget_before(&mut self, offset: Offset, is_chosen: impl Fn(ProducerId) -> bool) -> Vec<ProducerId> {
        let mut changed = Vec::new();
        self.producers.retain(|&id, producer| {
            let known = producer.batches.len();
            if !is_chosen(id) {
                return true;
            }
            producer.batches.retain(|batch| batch.last_offset >= offset);
            let has_ended_later = producer.ended.is_some_and(|ended| ended.first_offset >= offset);
            let keep = !producer.batches.is_empty() || producer.txn_first_offset.is_some() || has_ended_later;
            if keep && !has_ended_later {
                // The last marker came from another cluster's coordinator.
                producer.coordinator_epoch = -1;
            }
            changed.extend((!keep || producer.batches.len() < known).then_some(id));
            keep
        });
        changed
    }

    /// The row of one producer for the store; `None` if it is not known.
    pub fn encode_one(&self, id: ProducerId) -> Option<Bytes> {
        let producer = self.by_id(id)?;
        let ended_bytes = producer.ended.map_or(0, |_| ROW_ENDED_BYTES);
        let bytes = ROW_HEAD_BYTES + producer.batches.len() * ROW_BATCH_BYTES + ended_bytes;
        let mut row = Vec::with_capacity(bytes);
        row.put_u8(if producer.ended.is_some() { ROW_VERSION_ENDED } else { ROW_VERSION });
        row.put_i64(id);
        row.put_i16(producer.epoch);
        row.put_i32(producer.coordinator_epoch);
        row.put_i64(producer.last_seen_ms);
        row.put_i64(producer.last_timestamp);
        row.put_i64(producer.txn_first_offset.unwrap_or(NO_OFFSET));
        row.put_u8(producer.batches.len() as u8);
        for batch in &producer.batches {
            row.put_i32(batch.last_sequence);
            row.put_i64(batch.last_offset);
            row.put_i32(batch.offset_delta);
            row.put_i64(batch.append_time_ms);
        }
        if let Some(ended) = producer.ended {
            row.put_i64(ended.first_offset);
            row.put_i64(ended.marker_offset);
        }
        Some(row.into())
    }

    /// Loads a producer from its row, replacing its previous state. An error describes a malformed row. After the last
    /// row, call [`Producers::release_completed`] to mark the ended transactions that are stable.
    pub fn decode_one(&mut self, row: &[u8]) -> Result<ProducerId, String> {
        let (id, producer) = decode(row)?;
        let first_offset = producer.txn_first_offset;
        let ended = producer.ended;
        let replaced = self.producers.insert(id, Box::new(producer));
        if let Some(stale) = replaced.and_then(|old| old.txn_first_offset) {
            self.ongoing.remove(&stale);
        }
        if let Some(first_offset) = first_offset {
            self.ongoing.insert(first_offset, id);
        }
        if let Some(ended) = ended {
            self.unreplicated.insert(ended.first_offset, ended.marker_offset);
        }
        Ok(id)
    }

    fn enter(&mut self, header: &BatchHeader) -> &mut Producer {
        let epoch = header.producer_epoch;
        let producer = self.producers.entry(header.producer_id).or_insert_with(|| Box::new(Producer::new(epoch)));
        producer.enter(epoch);
        producer
    }
}

const ROW_VERSION: u8 = 1;
/// The row version from before `last_timestamp` was added.
const ROW_VERSION_OLDEST: u8 = 0;
/// The row version that includes the last ended transaction.
const ROW_VERSION_ENDED: u8 = 2;
const ROW_HEAD_BYTES: usize = 40;
const ROW_BATCH_BYTES: usize = 24;
const ROW_ENDED_BYTES: usize = 16;
/// Stands for "no open transaction" in a row.
const NO_OFFSET: Offset = -1;

fn decode(mut row: &[u8]) -> Result<(ProducerId, Producer), String> {
    let cut = |_: TryGetError| "the entry is truncated".to_owned();
    let version = row.try_get_u8().map_err(cut)?;
    if !(ROW_VERSION_OLDEST..=ROW_VERSION_ENDED).contains(&version) {
        return Err(format!("unknown entry version {version}"));
    }
    let id = row.try_get_i64().map_err(cut)?;
    let mut producer = Producer::new(row.try_get_i16().map_err(cut)?);
    producer.coordinator_epoch = row.try_get_i32().map_err(cut)?;
    producer.last_seen_ms = row.try_get_i64().map_err(cut)?;
    // Old rows lack the timestamp; the time last seen is the closest value.
    producer.last_timestamp =
        if version == ROW_VERSION_OLDEST { producer.last_seen_ms } else { row.try_get_i64().map_err(cut)? };
    let first_offset = row.try_get_i64().map_err(cut)?;
    producer.txn_first_offset = (first_offset >= 0).then_some(first_offset);
    let count = row.try_get_u8().map_err(cut)?;
    if usize::from(count) > BATCHES_RETAINED {
        return Err(format!("the producer state entry lists {count} batches, but the maximum is 5"));
    }
    for _ in 0..count {
        producer.batches.push_back(ProducerBatchMetadata {
            last_sequence: row.try_get_i32().map_err(cut)?,
            last_offset: row.try_get_i64().map_err(cut)?,
            offset_delta: row.try_get_i32().map_err(cut)?,
            append_time_ms: row.try_get_i64().map_err(cut)?,
        });
    }
    if version == ROW_VERSION_ENDED {
        let first_offset = row.try_get_i64().map_err(cut)?;
        let marker_offset = row.try_get_i64().map_err(cut)?;
        producer.ended = Some(EndedTransaction { first_offset, marker_offset });
    }
    if row.has_remaining() { Err("the entry has trailing bytes".into()) } else { Ok((id, producer)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::BatchBuilder;
    use proptest::prelude::*;

    const ID: ProducerId = 4000;
    const ABORT: EndMarker = EndMarker { committed: false, coordinator_epoch: 1 };
    const COMMIT: EndMarker = EndMarker { committed: true, coordinator_epoch: 1 };

    fn batch_of(id: ProducerId, epoch: i16, sequence: i32, count: i32) -> BatchHeader {
        let mut builder = BatchBuilder::new(0).producer(id, epoch, sequence);
        for _ in 0..count {
            builder.push(0, None, Some(b"v"), &[]);
        }
        BatchHeader::parse(&builder.build()).unwrap()
    }

    fn batch(epoch: i16, sequence: i32, count: i32) -> BatchHeader {
        batch_of(ID, epoch, sequence, count)
    }

    fn transactional(header: BatchHeader) -> BatchHeader {
        BatchHeader { attributes: header.attributes | ottla_records::attributes::TRANSACTIONAL, ..header }
    }

    fn marker(id: ProducerId, epoch: i16) -> BatchHeader {
        BatchHeader::parse(&COMMIT.batch(id, epoch, 0)).unwrap()
    }

    /// Two-record batches of epoch 3 with sequences 0, 2, 4… at offsets 100, 102, 104…
    fn after(batches: i32) -> Producers {
        let mut producers = Producers::new();
        for index in 0..batches {
            let header = batch(3, index * 2, 2);
            assert_eq!(producers.check(&header, AppendOrigin::Client), Ok(SequenceCheck::New));
            producers.note(&header, 100 + i64::from(index) * 2, Some(500 + i64::from(index)), 1000);
        }
        producers
    }

    #[test]
    fn batches_without_a_producer_pass() {
        let mut producers = Producers::new();
        let plain = batch(-1, -1, 1);
        let plain = BatchHeader { producer_id: -1, ..plain };
        assert_eq!(producers.check(&plain, AppendOrigin::Client), Ok(SequenceCheck::New));
        producers.note(&plain, 0, None, 0);
        assert_eq!(producers, Producers::new());
    }

    #[test]
    fn a_producer_needs_a_sequence() {
        assert_eq!(Producers::new().check(&batch(0, -1, 1), AppendOrigin::Client), Err(ErrorCode::InvalidRecord));
    }

    #[test]
    fn each_of_the_last_five_is_recognised() {
        let producers = after(7);
        for index in 2..7 {
            let expected = SequenceCheck::Duplicate {
                base_offset: 100 + index * 2,
                last_offset: 101 + index * 2,
                append_time_ms: 500 + index,
            };
            assert_eq!(producers.check(&batch(3, index as i32 * 2, 2), AppendOrigin::Client), Ok(expected));
        }
        let forgotten = producers.check(&batch(3, 2, 2), AppendOrigin::Client);
        assert_eq!(forgotten, Err(ErrorCode::OutOfOrderSequenceNumber));
    }

    #[test]
    fn a_duplicate_has_both_ends_alike() {
        let producers = after(2);
        for (sequence, count) in [(2, 1), (3, 1), (1, 3), (0, 4)] {
            let overlap = producers.check(&batch(3, sequence, count), AppendOrigin::Client);
            assert_eq!(overlap, Err(ErrorCode::OutOfOrderSequenceNumber), "{sequence}+{count}");
        }
    }

    #[test]
    fn a_gap_is_refused_and_the_next_is_not() {
        let producers = after(1);
        assert_eq!(producers.check(&batch(3, 3, 1), AppendOrigin::Client), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(producers.check(&batch(3, 2, 1), AppendOrigin::Client), Ok(SequenceCheck::New));
    }

    #[test]
    fn sequences_wrap_to_zero() {
        let mut producers = Producers::new();
        producers.note(&batch(0, i32::MAX - 1, 2), 0, None, 0);
        assert_eq!(producers.check(&batch(0, 1, 1), AppendOrigin::Client), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(producers.check(&batch(0, 0, 1), AppendOrigin::Client), Ok(SequenceCheck::New));

        let mut producers = Producers::new();
        let across = batch(0, i32::MAX, 3);
        producers.note(&across, 10, None, 5);
        assert_eq!(producers.by_id(ID).unwrap().last_sequence(), 1);
        let duplicate = SequenceCheck::Duplicate { base_offset: 10, last_offset: 12, append_time_ms: -1 };
        assert_eq!(producers.check(&across, AppendOrigin::Client), Ok(duplicate));
        assert_eq!(producers.check(&batch(0, 2, 1), AppendOrigin::Client), Ok(SequenceCheck::New));
    }

    #[test]
    fn epochs_only_rise_and_start_at_zero() {
        let mut producers = after(1);
        assert_eq!(producers.check(&batch(2, 2, 1), AppendOrigin::Client), Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(
            producers.check(&batch(2, 0, 2), AppendOrigin::Client),
            Err(ErrorCode::InvalidProducerEpoch),
            "not even a repetition"
        );
        assert_eq!(producers.check(&batch(4, 2, 1), AppendOrigin::Client), Err(ErrorCode::OutOfOrderSequenceNumber));
        let first = batch(4, 0, 2);
        assert_eq!(producers.check(&first, AppendOrigin::Client), Ok(SequenceCheck::New));
        producers.note(&first, 102, None, 0);
        assert_eq!(producers.check(&batch(4, 2, 1), AppendOrigin::Client), Ok(SequenceCheck::New));
        assert_eq!(producers.check(&batch(3, 2, 1), AppendOrigin::Client), Err(ErrorCode::InvalidProducerEpoch));
    }

    #[test]
    fn an_unknown_producer_may_start_anywhere_unless_its_epochs_are_bumped() {
        let producers = Producers::new();
        assert_eq!(producers.check(&batch(0, 77, 1), AppendOrigin::Client), Ok(SequenceCheck::New));
        assert_eq!(producers.check_first(&batch(0, 77, 1)), Ok(()));
        let in_txn = transactional(batch(0, 77, 1));
        assert_eq!(producers.check_first(&in_txn), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(producers.check_first(&transactional(batch(0, 0, 1))), Ok(()));
        assert_eq!(after(1).check_first(&transactional(batch(3, 2, 1))), Ok(()));
    }

    #[test]
    fn a_plain_batch_inside_the_own_transaction_is_refused() {
        let mut producers = Producers::new();
        producers.note(&transactional(batch(0, 0, 1)), 5, None, 0);
        assert!(producers.has_open_txn(ID, 0) && !producers.has_open_txn(ID, 1) && !producers.has_open_txn(1, 0));
        assert_eq!(producers.check(&batch(0, 1, 1), AppendOrigin::Client), Err(ErrorCode::InvalidTxnState));
        assert_eq!(producers.check(&transactional(batch(0, 1, 1)), AppendOrigin::Client), Ok(SequenceCheck::New));
        producers.note_marker(&marker(ID, 0), COMMIT, 6, 0);
        assert_eq!(producers.check(&batch(0, 1, 1), AppendOrigin::Client), Ok(SequenceCheck::New));
    }

    #[test]
    fn open_and_unreplicated_transactions_hold_back_the_stable_offset() {
        let mut producers = Producers::new();
        assert_eq!(producers.first_unstable(), None);
        producers.note(&transactional(batch_of(1, 0, 0, 1)), 10, None, 0);
        producers.note(&transactional(batch_of(2, 0, 0, 1)), 11, None, 0);
        producers.note(&transactional(batch_of(1, 0, 1, 1)), 12, None, 0);
        assert_eq!(producers.first_unstable(), Some(10));

        let aborted = producers.note_marker(&marker(1, 0), ABORT, 13, 0);
        let expected = AbortedTransaction { producer_id: 1, first_offset: 10, last_offset: 13, last_stable_offset: 11 };
        assert_eq!(aborted, Some(expected));
        assert_eq!(producers.first_unstable(), Some(10), "the marker is not replicated yet");
        producers.release_completed(13);
        assert_eq!(producers.first_unstable(), Some(10), "the high watermark is the marker, not past it");
        producers.release_completed(14);
        assert_eq!(producers.first_unstable(), Some(11));

        assert_eq!(producers.note_marker(&marker(2, 0), COMMIT, 14, 0), None, "not aborted");
        assert_eq!(producers.first_unstable(), Some(11));
        producers.release_completed(15);
        assert_eq!(producers.first_unstable(), None);
        assert_eq!(producers.note_marker(&marker(2, 0), ABORT, 15, 0), None, "nothing was open");
    }

    #[test]
    fn markers_are_fenced_by_epoch_and_coordinator() {
        let check = |producers: &Producers, producer_epoch, transaction_version, end| {
            producers.check_marker(&TransactionMarker { producer_id: ID, producer_epoch, end, transaction_version })
        };
        let mut producers = Producers::new();
        assert_eq!(check(&producers, 0, 2, COMMIT), Ok(true), "nothing known");
        producers.note(&transactional(batch(3, 0, 1)), 10, None, 0);
        assert_eq!(check(&producers, 2, 1, COMMIT), Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(check(&producers, 3, 1, COMMIT), Ok(true));
        assert_eq!(check(&producers, 3, 2, COMMIT), Err(ErrorCode::InvalidProducerEpoch), "of an earlier transaction");
        assert_eq!(check(&producers, 4, 2, COMMIT), Ok(true));

        producers.note_marker(&marker(ID, 4), COMMIT, 11, 0);
        assert_eq!(check(&producers, 4, 2, COMMIT), Ok(false), "a repetition");
        assert_eq!(check(&producers, 4, 1, COMMIT), Ok(true), "nothing tells that it is one");
        let replaced = EndMarker { coordinator_epoch: 0, ..COMMIT };
        assert_eq!(check(&producers, 4, 2, replaced), Err(ErrorCode::TransactionCoordinatorFenced));
        let next = transactional(batch(4, 0, 1));
        assert_eq!(producers.check(&next, AppendOrigin::Client), Ok(SequenceCheck::New), "sequences restart");

        producers.note(&transactional(batch(i16::MAX, 0, 1)), 12, None, 0);
        assert_eq!(check(&producers, i16::MAX, 2, ABORT), Ok(true), "there is no higher epoch");
    }

    #[test]
    fn sequences_of_a_coordinators_batches_do_not_matter() {
        let check = |producers: &Producers, header| producers.check(&header, AppendOrigin::Coordinator);
        for sequence in [0, NO_SEQUENCE] {
            let mut producers = Producers::new();
            for offset in 10..13 {
                let header = transactional(batch(1, sequence, 1));
                assert_eq!(check(&producers, header), Ok(SequenceCheck::New));
                producers.note(&header, offset, None, 0);
            }
            assert_eq!(producers.by_id(ID).unwrap().last_sequence(), sequence);
            assert_eq!(producers.first_unstable(), Some(10));
            assert_eq!(check(&producers, transactional(batch(0, 0, 1))), Err(ErrorCode::InvalidProducerEpoch));
            assert_eq!(check(&producers, batch(1, 0, 1)), Err(ErrorCode::InvalidTxnState));
        }
    }

    #[test]
    fn idle_producers_expire_unless_a_transaction_is_open() {
        let mut producers = after(1);
        producers.note(&transactional(batch_of(9, 0, 0, 1)), 200, None, 1000);
        assert_eq!(producers.len(), 2);
        assert!(producers.expire(1499, 500).is_empty());
        assert_eq!(producers.expire(1500, 500), [ID]);
        assert_eq!(producers.iter().map(|(id, _)| id).collect::<Vec<_>>(), [9]);
    }

    #[test]
    fn golden_rows_are_read() {
        let row = |version: u8, last_timestamp: &[u8]| {
            let seen = 1000i64.to_be_bytes();
            let head = [&[version][..], &ID.to_be_bytes(), &[0, 3, 0xff, 0xff, 0xff, 0xff], &seen, last_timestamp];
            let batch = [&101i64.to_be_bytes()[..], &[0, 0, 0, 1], &(-1i64).to_be_bytes()];
            [head.concat(), 100i64.to_be_bytes().to_vec(), vec![1, 0, 0, 0, 1], batch.concat()].concat()
        };
        for (row, last_timestamp) in [(row(1, &900i64.to_be_bytes()), 900), (row(0, &[]), 1000)] {
            let mut written = Producers::new();
            let header = BatchHeader { max_timestamp: last_timestamp, ..transactional(batch(3, 0, 2)) };
            written.note(&header, 100, None, 1000);
            assert!(row[0] < ROW_VERSION || written.encode_one(ID).unwrap() == row);
            let mut read = Producers::new();
            assert_eq!(read.decode_one(&row), Ok(ID));
            assert_eq!(read, written);
            for cut in 0..row.len() {
                assert!(Producers::new().decode_one(&row[..cut]).is_err(), "{cut} bytes");
            }
            assert!(Producers::new().decode_one(&[&row[..], &[0][..]].concat()).is_err());
        }
    }

    #[test]
    fn a_golden_row_with_an_ended_transaction_is_read() {
        let mut written = Producers::new();
        written.note(&transactional(batch(3, NO_SEQUENCE, 1)), 100, None, 1000);
        written.note_marker(&marker(ID, 3), COMMIT, 258, 1000);
        let row = written.encode_one(ID).unwrap();
        let golden = [
            &[2, 0, 0, 0, 0, 0, 0, 0x0f, 0xa0, 0, 3, 0, 0, 0, 1][..],
            &[0, 0, 0, 0, 0, 0, 3, 0xe8, 0, 0, 0, 0, 0, 0, 0, 0],
            &[0xff; 8],
            &[0],
            &[0, 0, 0, 0, 0, 0, 0, 100, 0, 0, 0, 0, 0, 0, 1, 2],
        ];
        assert_eq!(row[..], golden.concat());
        let mut read = Producers::new();
        read.decode_one(&row).unwrap();
        assert_eq!(read, written);
        assert_eq!(read.first_unstable(), Some(100), "its marker may not be committed");
        for cut in 0..row.len() {
            assert!(Producers::new().decode_one(&row[..cut]).is_err(), "{cut} bytes");
        }
    }

    #[test]
    fn a_later_row_replaces_an_earlier_one() {
        let mut open = Producers::new();
        open.note(&transactional(batch(0, 0, 1)), 10, None, 0);
        let mut ended = open.clone();
        ended.note_marker(&marker(ID, 0), COMMIT, 11, 0);
        ended.release_completed(12);
        let mut read = Producers::new();
        read.decode_one(&open.encode_one(ID).unwrap()).unwrap();
        assert_eq!(read.first_unstable(), Some(10));
        read.decode_one(&open.encode_one(ID).unwrap()).unwrap();
        assert_eq!(read.first_unstable(), Some(10));
        read.decode_one(&ended.encode_one(ID).unwrap()).unwrap();
        read.release_completed(12);
        assert_eq!(read, ended);
        assert_eq!(read.encode_one(1), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Rows say the same as the live state, and the window never lets a batch in twice.
        #[test]
        fn rows_round_trip(steps in prop::collection::vec((0i64..4, 0i16..3, 1i32..4, any::<bool>(), 0u8..5), 0..60)) {
            let mut producers = Producers::new();
            let mut end = 0;
            for (id, epoch, count, in_txn, kind) in steps {
                if kind == 0 {
                    let header = marker(id, epoch);
                    if producers.by_id(id).is_none_or(|producer| producer.epoch <= epoch) {
                        producers.note_marker(&header, COMMIT, end, end);
                        end += 1;
                    }
                    continue;
                }
                let sequence = match producers.by_id(id) {
                    Some(producer) if producer.epoch == epoch => producer.next_sequence(),
                    _ => 0,
                };
                let header = batch_of(id, epoch, sequence, count);
                let header = if in_txn { transactional(header) } else { header };
                if producers.check(&header, AppendOrigin::Client) == Ok(SequenceCheck::New) {
                    producers.note(&header, end, Some(end), end);
                    let again = SequenceCheck::Duplicate {
                        base_offset: end,
                        last_offset: end + i64::from(count) - 1,
                        append_time_ms: end,
                    };
                    prop_assert_eq!(producers.check(&header, AppendOrigin::Client), Ok(again));
                    end += i64::from(count);
                }
            }
            producers.release_completed(end);
            let mut read = Producers::new();
            for (id, _) in producers.iter() {
                read.decode_one(&producers.encode_one(id).unwrap()).unwrap();
            }
            read.release_completed(end);
            prop_assert_eq!(read, producers);
        }

        #[test]
        fn decoding_never_panics(row in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = Producers::new().decode_one(&row);
        }
    }
}
