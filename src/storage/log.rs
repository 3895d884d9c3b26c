//! One partition's log: its batches, start and end offsets, producers, leader epochs and chunks.
//!
//! Invariants: `log_start ≤ log_end`; batches are contiguous from `log_start`'s batch to `log_end`. An append is either
//! rejected before an offset is assigned, or puts its batch, log state, producer row and epoch row into one atomic
//! write. An abort marker adds the row of the aborted transaction to that write. Nothing here awaits or takes a lock of
//! its own: the owner's mutex orders appends, and the engine's write queue preserves that order.

mod adoption;
pub mod chunking;
mod cleaning;
mod following;
mod home;
mod moving;
pub mod prepending;
mod reading;
pub(crate) mod reconciling;
pub mod repairing;
mod rewriting;
mod stored;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

pub use following::{
    FollowerAppendError, FollowerBatches, PreparedTruncation, TruncationPlan, is_compacted_beyond, mark_internal,
};
pub use home::LogDirContext;
pub use moving::{Copied, CopyRead, CopyStep, Extent, next_step};
pub use reading::{
    Batches, ColdRead, FoundRecord, ReadFailure, TimestampLookup, VerifiedRead, has_retired_key, read_verified,
};
pub(super) use reading::{validate_stored_batch, visit_aborted};

use bytes::{Bytes, BytesMut};

use super::aborted::{AbortedTransaction, AbortedTransactions};
use super::append_origin::AppendOrigin;
use super::engine::{EngineLayout, StorageFailure, Write};
use super::envelope;
use super::epochs::Epochs;
use super::keys::{self, Family, LogNumber, RowKind};
use super::log_keys::LogCipher;
use super::producers::{Producers, SequenceCheck, TransactionMarker};
use super::retention::{self, Chunk};
use super::rewrite_progress::RewriteProgress;
use super::state::{self, LogRole, LogState};
use super::tail::TailLookup;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, ProducerId, TopicIdPartition, WallMillis};
use ottla_base::sabotage;
use ottla_encryption::DataKey;
use ottla_records::{BatchHeader, Checked, EndMarker, Timestamps};

/// The size at which a chunk of the time index is closed.
const CHUNK_BYTES: u64 = 1 << 20;
/// A negative time span requests one chunk per batch. Once a log has this many chunks, it gets one chunk per minute
/// instead.
const SINGLE_CHUNKS_MAX: usize = 4096;

/// A validated batch that the leader is about to append. Its CRC was verified, and the checksum on disk is derived from
/// that CRC.
pub struct Incoming {
    pub batch: Bytes,
    pub checked: Checked,
    pub now_ms: WallMillis,
    pub epoch: LeaderEpoch,
    /// `segment.ms`: a chunk is closed when its timestamps span this long.
    pub chunk_ms_max: i64,
    pub origin: AppendOrigin,
}

/// The times that determine which chunk an appended batch joins.
#[derive(Clone, Copy)]
struct ChunkTiming {
    now_ms: WallMillis,
    /// See [`Incoming::chunk_ms_max`].
    chunk_ms_max: i64,
}

/// The result of an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    pub base_offset: Offset,
    pub end_offset: Offset,
    /// The append time that replaced the records' own timestamps, or -1.
    pub append_time_ms: WallMillis,
    /// True if the batch was in the log already: nothing was written (idempotent producer).
    pub duplicate: bool,
    /// The leader epoch of the append.
    pub epoch: LeaderEpoch,
}

/// One partition's log.
pub struct PartitionLog {
    home: Arc<LogDirContext>,
    number: LogNumber,
    state: LogState,
    epochs: Epochs,
    producers: Producers,
    aborted: AbortedTransactions,
    closed: VecDeque<Chunk>,
    /// The timestamp of the open chunk's first batch, for `chunk_ms_max`. It is -1 while the chunk is empty, and the
    /// chunk's largest timestamp after a restart.
    open_since: WallMillis,
    /// The first offset that compaction has not seen.
    cleaned_to: Offset,
    /// True if compaction may have left gaps, which is the case if there is a `Cleaned` row.
    compacted: bool,
    /// The first chunk is known to hold no batch below the log start.
    is_erased: bool,
    role: LogRole,
    /// The progress of rewrite passes; `None` if the topic has no erasure or key rotation jobs and is not encrypted.
    rewritten: Option<Box<RewriteProgress>>,
}

/// Records that a consumer has read `bytes` of `log` from memory.
pub fn record_tail_read(log: &PartitionLog, bytes: usize) {
    EngineLayout(&log.home.engine).record_tail_read(log.number, bytes as u64);
}

impl PartitionLog {
    /// Creates an empty log under a number never used before; its row is in `write`.
    pub fn create(
        home: Arc<LogDirContext>,
        number: LogNumber,
        id: TopicIdPartition,
        write: &mut Write,
    ) -> PartitionLog {
        let log = PartitionLog {
            home,
            number,
            state: LogState::new(id),
            epochs: Epochs::default(),
            producers: Producers::default(),
            aborted: AbortedTransactions::default(),
            closed: VecDeque::new(),
            open_since: -1,
            cleaned_to: 0,
            compacted: false,
            is_erased: false,
            role: LogRole::Settled,
            rewritten: None,
        };
        log.put_state(write);
        log
    }

    pub fn id(&self) -> TopicIdPartition {
        self.state.id
    }

    /// The log's number in its data directory.
    pub fn number(&self) -> LogNumber {
        self.number
    }

    /// The id of the log's data directory.
    pub fn directory(&self) -> KafkaUuid {
        self.home.directory
    }

    /// First readable offset.
    pub fn log_start(&self) -> Offset {
        self.state.log_start
    }

    /// Offset that the next record gets.
    pub fn log_end(&self) -> Offset {
        self.state.log_end
    }

    /// The high watermark that the last write stored: a lower bound of the real one.
    pub fn stored_high_watermark(&self) -> Offset {
        self.state.high_watermark
    }

    /// Bytes of the log's batches.
    pub fn bytes(&self) -> u64 {
        self.state.bytes
    }

    /// The number of time-index chunks, closed and open. Kafka's tools see them as segments.
    pub fn chunks(&self) -> usize {
        self.closed.len() + 1
    }

    pub fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// The cipher that converts this log's batches to and from their stored form.
    pub fn cipher(&self) -> LogCipher {
        LogCipher::new(self.home.engine.log_keys(), self.state.id)
    }

    /// The key for new batches; `None` if they are stored unencrypted. Fails if the topic is encrypted and its key is
    /// unavailable.
    fn encryption_key(&self) -> Result<Option<DataKey>, ErrorCode> {
        self.home.engine.log_keys().wanted(self.state.id.topic).map_err(|_| ErrorCode::KafkaStorageError)
    }

    /// The first readable offset of the oldest transaction that is open, or whose marker is not committed yet.
    pub fn first_unstable(&self) -> Option<Offset> {
        self.producers.first_unstable().map(|first| first.max(self.state.log_start))
    }

    /// The aborted transactions that overlap a fetch of `from..to`, if [`PartitionLog::read`] found the batches in
    /// memory. For a read from disk, [`ColdRead::run_committed`] returns them with the batches.
    pub fn aborted(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        self.aborted.search(from, to)
    }

    /// Adds `epoch` to the epoch history at the log end. A new leader calls this before its first append (KAFKA-7415).
    /// `done` is called when the entry is on disk.
    pub fn begin_epoch(
        &mut self,
        epoch: LeaderEpoch,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        if self.epochs.assign(epoch, self.state.log_end) && !sabotage::on(sabotage::LostEpoch) {
            self.put_epochs(&mut write);
        }
        self.home.engine.submit(write.when_done(done))
    }

    /// Appends one batch as leader. `high_watermark` is stored with it. `done` is called when the batch is on stable
    /// storage, and is not called for a duplicate or a rejected batch.
    pub fn append_leader(
        &mut self,
        incoming: Incoming,
        high_watermark: Offset,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<Appended, ErrorCode> {
        if self.home.engine.failure().is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let sequence = self.check_sequence(&incoming.checked.header, incoming.origin);
        if let Ok(SequenceCheck::Duplicate { base_offset, last_offset, append_time_ms }) = sequence {
            let end_offset = last_offset + 1;
            let epoch = incoming.epoch;
            return Ok(Appended { base_offset, end_offset, append_time_ms, duplicate: true, epoch });
        }
        // The space check comes after the duplicate check, since a duplicate needs no space. It comes before the
        // sequence error, so that a batch that follows one rejected for lack of space is not reported as out of order.
        self.home.check_space(incoming.origin)?;
        let key = self.encryption_key()?;
        sequence?;
        if envelope::is_envelope(&incoming.batch) {
            return Err(ErrorCode::CorruptMessage);
        }
        // A coordinator ends transactions in its own log by appending the marker as an ordinary batch.
        let marker = match incoming.checked.header.is_control() {
            true => EndMarker::read(&incoming.batch).map_err(|error| error.code())?,
            false => None,
        };
        self.write(incoming, marker, key, high_watermark, done)
    }

    /// Appends the marker that ends a producer's transaction, as leader. `high_watermark` is stored with it. `done` is
    /// called when the marker is on stable storage, and is not called if it is rejected or already in the log.
    pub fn append_marker(
        &mut self,
        marker: &TransactionMarker,
        (epoch, now_ms, chunk_ms_max): (LeaderEpoch, WallMillis, i64),
        high_watermark: Offset,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<Appended, ErrorCode> {
        if self.home.engine.failure().is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        if !self.producers.check_marker(marker)? {
            // The marker's own offset is not needed: it is committed once the current log end is.
            let end_offset = self.state.log_end;
            let append_time_ms = ottla_records::NO_TIMESTAMP;
            return Ok(Appended { base_offset: end_offset, end_offset, append_time_ms, duplicate: true, epoch });
        }
        let origin = AppendOrigin::Coordinator;
        self.home.check_space(origin)?;
        let batch = marker.batch(now_ms);
        let checked = Checked::as_is(BatchHeader::parse(&batch).expect("a marker is a batch"));
        let incoming = Incoming { batch, checked, now_ms, epoch, chunk_ms_max, origin };
        self.write(incoming, Some(marker.end), None, high_watermark, done)
    }

    /// Assigns the next offset to a batch that passed all checks, and queues the write.
    fn write(
        &mut self,
        incoming: Incoming,
        marker: Option<EndMarker>,
        key: Option<DataKey>,
        high_watermark: Offset,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<Appended, ErrorCode> {
        let Incoming { batch, checked, now_ms, epoch, chunk_ms_max, .. } = incoming;
        let base_offset = match self.state.log_end {
            end if sabotage::on(sabotage::OffsetReused) && end % 7 == 3 => end - 1,
            end => end,
        };
        let stamped = ottla_records::stamp(self.unshared(batch, key.as_ref()), base_offset, epoch, checked.timestamps);
        let header = BatchHeader::parse(&stamped).expect("a checked batch has a header");
        let mut write = Write::new();
        if self.epochs.assign(epoch, base_offset) {
            self.put_epochs(&mut write);
        }
        self.put_batch(&header, stamped, key.as_ref(), ChunkTiming { now_ms, chunk_ms_max }, &mut write);
        self.update_producer(&header, marker, now_ms, &mut write);
        self.put_producer(header.producer_id, &mut write);
        self.state.high_watermark = high_watermark;
        self.put_state(&mut write);
        self.home.engine.submit(write.when_done(done)).map_err(|_| ErrorCode::KafkaStorageError)?;
        let append_time_ms = match checked.timestamps {
            Timestamps::Appended(now_ms) => now_ms,
            Timestamps::Keep | Timestamps::Created { .. } => ottla_records::NO_TIMESTAMP,
        };
        Ok(Appended { base_offset, end_offset: header.next_offset(), append_time_ms, duplicate: false, epoch })
    }

    /// Returns the single copy of a batch that is committed, cached and sealed. With a `key`, only its envelope is
    /// sealed, so the batch must not use a shared buffer that other batches keep alive until they are sealed.
    fn unshared(&self, batch: Bytes, key: Option<&DataKey>) -> BytesMut {
        if key.is_some() { batch.into() } else { self.home.tail.unshared(batch) }
    }

    /// Updates the producer state, and the index of aborted transactions, for a batch.
    fn update_producer(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        now_ms: WallMillis,
        write: &mut Write,
    ) {
        if let Some(aborted) = self.producers.note_stored(header, marker, now_ms) {
            self.put_aborted(aborted, write);
        }
    }

    fn put_aborted(&mut self, aborted: AbortedTransaction, write: &mut Write) {
        let key = keys::numbered(RowKind::Aborted, self.number, aborted.last_offset);
        write.put(Family::State, key, aborted.encode());
        self.aborted.add(aborted, self.home.tail.first_offset(self.number));
    }

    /// Adds a whole batch, whose CRC is known to be valid, at the end of the log. The tail cache gets it unencrypted.
    fn put_batch(
        &mut self,
        header: &BatchHeader,
        batch: Bytes,
        key: Option<&DataKey>,
        timing: ChunkTiming,
        write: &mut Write,
    ) {
        let ChunkTiming { now_ms, chunk_ms_max } = timing;
        // Records without a timestamp age from their arrival, else they would never expire.
        let timestamp = if header.max_timestamp < 0 { now_ms } else { header.max_timestamp };
        // Chunks stay contiguous even if the leader's compaction left a gap before this batch.
        let offsets = header.base_offset.min(self.state.log_end)..header.next_offset();
        let stored = envelope::store(key, self.state.id, &batch);
        if key.is_none() && !envelope::is_never_encrypted(&batch) {
            self.record_plaintext(write);
        }
        self.extend_chunk(offsets, stored.len() as u64, timestamp, chunk_ms_max, write);
        self.state.log_end = header.next_offset();
        self.home.reserve.note(stored.len() as u64);
        self.home.tail.push(self.number, header.base_offset, header.next_offset(), batch);
        write.put_checked(keys::batch(self.number, header.base_offset), stored);
    }

    fn check_sequence(&self, header: &BatchHeader, origin: AppendOrigin) -> Result<SequenceCheck, ErrorCode> {
        match self.producers.check(header, origin) {
            Ok(SequenceCheck::Duplicate { .. }) if sabotage::on(sabotage::DuplicateAccepted) => Ok(SequenceCheck::New),
            Err(_) if sabotage::on(sabotage::GapAccepted) => Ok(SequenceCheck::New),
            verdict => verdict,
        }
    }

    fn put_producer(&self, producer: ProducerId, write: &mut Write) {
        if sabotage::on(sabotage::ProducerStateLost) {
            return;
        }
        if let Some(row) = self.producers.encode_one(producer) {
            write.put(Family::State, keys::producer(self.number, producer), row);
        }
    }

    fn extend_chunk(
        &mut self,
        offsets: Range<Offset>,
        bytes: u64,
        timestamp: WallMillis,
        span_max: i64,
        write: &mut Write,
    ) {
        let Range { start: base, end: next } = offsets;
        let span_max = if span_max < 0 && self.closed.len() >= SINGLE_CHUNKS_MAX { 60_000 } else { span_max };
        let open = &mut self.state.open;
        let spans = self.open_since >= 0 && timestamp.saturating_sub(self.open_since) > span_max;
        if open.bytes > 0 && (open.bytes + bytes > CHUNK_BYTES || spans) {
            let closed =
                std::mem::replace(open, Chunk { base_offset: base, next_offset: base, bytes: 0, max_timestamp: -1 });
            let key = keys::numbered(RowKind::Chunk, self.number, closed.base_offset);
            write.put(Family::State, key, state::encode_chunk(&closed));
            self.closed.push_back(closed);
            self.open_since = -1;
        }
        if self.open_since < 0 {
            self.open_since = timestamp;
        }
        open.next_offset = next;
        open.bytes += bytes;
        open.max_timestamp = open.max_timestamp.max(timestamp);
        self.state.bytes += bytes;
    }

    fn put_state(&self, write: &mut Write) {
        write.put(Family::State, keys::of_log(RowKind::Log, self.number), self.state.encode());
    }

    fn put_epochs(&self, write: &mut Write) {
        write.put(Family::State, keys::of_log(RowKind::Epochs, self.number), self.epochs.encode());
    }

    /// Reads whole batches, from the one that holds `from` to below `up_to`. If they are not in the tail cache, returns
    /// a [`ColdRead`] for the caller to run.
    pub fn read(&self, from: Offset, up_to: Offset, bytes_max: usize, at_least_one: bool) -> Result<Batches, ColdRead> {
        if from >= up_to {
            return Ok(Vec::new());
        }
        match self.home.tail.read(self.number, from, up_to, bytes_max, at_least_one) {
            TailLookup::Hit(mut batches) => {
                if sabotage::on(sabotage::TruncatedFetch) && batches.len() > 2 {
                    batches.remove(1);
                }
                Ok(batches)
            }
            TailLookup::Miss => Err(ColdRead { at_least_one, ..self.read_aside(from, up_to, bytes_max) }),
        }
    }

    /// Prepares a disk read of at least one batch, which does not make the tail cache grow. `from` must be below
    /// `up_to`.
    pub fn read_aside(&self, from: Offset, up_to: Offset, bytes_max: usize) -> ColdRead {
        let home = self.home.clone();
        let number = self.number;
        let epochs = self.epochs.clone();
        let id = self.state.id;
        let may_have_aborted = self.aborted.may_be_stored();
        ColdRead { home, number, id, epochs, may_have_aborted, from, up_to, bytes_max, at_least_one: true }
    }

    /// Bytes that a read of `from..up_to` would return, at most `bytes_max`. A range that is only on disk counts as
    /// `bytes_max`.
    pub fn readable_bytes(&self, from: Offset, up_to: Offset, bytes_max: usize) -> usize {
        if from >= up_to {
            return 0;
        }
        self.home.tail.readable_bytes(self.number, from, up_to, bytes_max).unwrap_or(bytes_max)
    }

    /// Prepares a lookup by timestamp among the records below `up_to`.
    pub fn timestamps(&self, up_to: Offset) -> TimestampLookup {
        let open = std::iter::once(&self.state.open);
        let chunks = self.closed.iter().chain(open).filter(|chunk| chunk.next_offset > self.state.log_start).copied();
        TimestampLookup {
            home: self.home.clone(),
            number: self.number,
            id: self.state.id,
            chunks: chunks.collect(),
            log_start: self.state.log_start,
            up_to,
        }
    }

    /// The new log start according to the retention settings; `None` if it does not change.
    pub fn retention_plan(
        &self,
        rules: &retention::RetentionSettings,
        now_ms: WallMillis,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let mut chunks: Vec<Chunk> = self.closed.iter().copied().collect();
        if self.state.open.bytes > 0 {
            chunks.push(self.state.open);
        }
        retention::plan(&chunks, rules, now_ms, high_watermark, self.state.log_start)
    }

    /// Raises the log start to `offset`, at most to the log end, and deletes the chunks that are entirely below it.
    pub fn delete_before(
        &mut self,
        offset: Offset,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        if offset > self.state.log_start {
            self.state.log_start = offset.min(self.state.log_end);
            self.is_erased = false;
            self.drop_chunks(&mut write);
            self.epochs.truncate_from_start(self.state.log_start);
            self.put_epochs(&mut write);
            self.put_state(&mut write);
        }
        self.home.engine.submit(write.when_done(done))
    }

    fn drop_chunks(&mut self, write: &mut Write) {
        let log_start = self.state.log_start;
        let first = self.closed.front().unwrap_or(&self.state.open).base_offset;
        let mut kept_from = None;
        while let Some(chunk) = self.closed.front().copied() {
            if chunk.next_offset > log_start {
                kept_from = Some(chunk.base_offset);
                break;
            }
            write.delete(Family::State, keys::numbered(RowKind::Chunk, self.number, chunk.base_offset));
            self.state.bytes = self.state.bytes.saturating_sub(chunk.bytes);
            self.closed.pop_front();
        }
        let open = &mut self.state.open;
        if kept_from.is_none() && open.next_offset <= log_start {
            self.state.bytes = self.state.bytes.saturating_sub(open.bytes);
            let end = self.state.log_end;
            *open = Chunk { base_offset: end, next_offset: end, bytes: 0, max_timestamp: -1 };
            self.open_since = -1;
        }
        let end = kept_from.unwrap_or(self.state.open.base_offset);
        // Range tombstones must not nest: RocksDB needs n²/2 entries for n that do.
        if end > first {
            write.delete_range(Family::Batches, (keys::batch(self.number, first), keys::batch(self.number, end)));
            self.delete_aborted(first..end, write);
        }
    }

    /// Deletes the rows of the aborted transactions whose markers are in `offsets`, when those batches are deleted.
    fn delete_aborted(&self, offsets: Range<Offset>, write: &mut Write) {
        if self.aborted.may_be_stored() {
            let row = |offset| keys::numbered(RowKind::Aborted, self.number, offset);
            write.delete_range(Family::State, (row(offsets.start), row(offsets.end)));
        }
    }

    /// Forgets producers that were idle too long (`producer.id.expiration.ms`).
    pub fn expire_producers(&mut self, now_ms: WallMillis, idle_ms_max: i64) -> Result<(), StorageFailure> {
        expire_some_producers(self, now_ms, idle_ms_max, (ProducerId::MIN, usize::MAX)).map(drop)
    }

    /// See [`Producers::forget_before`].
    pub fn forget_producers_before(
        &mut self,
        offset: Offset,
        is_chosen: impl Fn(ProducerId) -> bool,
    ) -> Result<(), StorageFailure> {
        let changed = self.producers.forget_before(offset, is_chosen);
        let mut write = Write::new();
        for producer in &changed {
            match self.producers.encode_one(*producer) {
                Some(row) => write.put(Family::State, keys::producer(self.number, *producer), row),
                None => write.delete(Family::State, keys::producer(self.number, *producer)),
            }
        }
        if changed.is_empty() { Ok(()) } else { self.home.engine.submit(write) }
    }

    /// Deletes the log. Its number is never used again.
    pub fn destroy(self) -> Result<(), StorageFailure> {
        self.destroy_and_tell(|_| {})
    }

    /// As [`PartitionLog::destroy`]; `done` is called when the deletion is on disk.
    pub fn destroy_and_tell(
        self,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        self.home.tail.forget(self.number);
        self.home.engine.submit(deletion(self.number).when_done(done))
    }
}

/// Deletes every row of log `number`.
fn deletion(number: LogNumber) -> Write {
    let mut write = Write::new();
    for kind in [RowKind::Log, RowKind::Epochs, RowKind::Cleaned, RowKind::Role, RowKind::Rewritten] {
        write.delete(Family::State, keys::of_log(kind, number));
    }
    for kind in [RowKind::Chunk, RowKind::Producer, RowKind::Aborted] {
        write.delete_range(Family::State, keys::log_range(kind, number));
    }
    write.delete_range(Family::Batches, (keys::batch(number, 0), keys::batches_end(number)));
    write
}

/// Expires idle producers among a limited number of them; `part` is the first ID and the count. Returns the ID with
/// which to continue, if any is left.
pub fn expire_some_producers(
    log: &mut PartitionLog,
    now_ms: WallMillis,
    idle_ms_max: i64,
    part: (ProducerId, usize),
) -> Result<Option<ProducerId>, StorageFailure> {
    log.aborted.forget_before(log.home.tail.first_offset(log.number));
    let (expired, next) = log.producers.expire_some(now_ms, idle_ms_max, part);
    if expired.is_empty() {
        return Ok(next);
    }
    let mut write = Write::new();
    for producer in expired {
        write.delete(Family::State, keys::producer(log.number, producer));
    }
    log.home.engine.submit(write).map(|()| next)
}

#[cfg(test)]
mod tests;
