//! A follower's operations on a log: appending the leader's batches verbatim, truncating what the leader does not have,
//! and truncating fully to start at the leader's log start.
//!
//! Invariants: batches keep the leader's offsets and epochs, neither of which ever decreases; batches that violate this
//! are rejected before anything changes. A truncation is one atomic write: batches, chunks, epochs, producers and log
//! state. It is prepared outside the lock, because that reads from disk, and is applied only if the log has not changed
//! since.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{ChunkTiming, LogDirContext, PartitionLog};
use crate::aborted::AbortedTransactions;
use crate::append_origin::AppendOrigin;
use crate::engine::{StorageFailure, Write};
use crate::envelope;
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::producers::Producers;
use crate::{retention::Chunk, state};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, ProducerId, WallMillis};
use ottla_base::sabotage;
use ottla_records::{BatchError, BatchHeader, EndMarker, Erasures, MAGIC};

/// How much of the log is replayed to rebuild the state of producers whose batches are truncated. A producer without a
/// batch in that range keeps what remains of its cached batches, or counts as new.
const REPLAYED_BYTES_MAX: u64 = 64 << 20;

/// Why batches of a leader were not appended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowerAppendError {
    /// The batches are corrupt or invalid, for the given reason. Fetching them again may help.
    Unsound(String),
    /// The batches begin before the end of this log.
    Overlap { base: Offset, log_end: Offset },
    /// The directory is full or offline.
    Storage(ErrorCode),
}

/// Complete batches from a leader, validated but not yet compared with the log.
pub struct FollowerBatches {
    all: Vec<(BatchHeader, Bytes, Option<EndMarker>)>,
    is_internal: bool,
}

impl FollowerBatches {
    /// Splits and validates fetched bytes. Batches with a leader epoch after `epoch`, that of the fetch, are dropped
    /// (KAFKA-18723), and so is an incomplete last batch.
    pub fn check(fetched: Bytes, epoch: LeaderEpoch) -> Result<FollowerBatches, FollowerAppendError> {
        let mut sound: Vec<(BatchHeader, Bytes, Option<EndMarker>)> = Vec::new();
        let mut end = 0;
        let mut newest = 0;
        for batch in ottla_records::batches(fetched) {
            let (header, batch) = match batch {
                Ok(whole) => whole,
                Err(BatchError::Truncated) if !sound.is_empty() => break,
                Err(error) => return Err(FollowerAppendError::Unsound(error.to_string())),
            };
            if header.leader_epoch > epoch {
                break;
            }
            let wrong =
                |what: &str| FollowerAppendError::Unsound(format!("batch at offset {}: {what}", header.base_offset));
            if header.magic != MAGIC || header.base_offset < end || header.last_offset_delta < 0 {
                return Err(wrong("invalid offsets or unsupported magic byte in the batch header"));
            }
            if envelope::is_envelope(&batch) {
                return Err(wrong("unknown compression type 7"));
            }
            if header.leader_epoch < newest {
                return Err(wrong("its leader epoch is lower than that of the previous batch"));
            }
            if !ottla_records::crc_matches(&batch) {
                return Err(wrong("CRC mismatch"));
            }
            let marker = EndMarker::read(&batch).map_err(|error| wrong(&error.to_string()))?;
            end = header.next_offset();
            newest = header.leader_epoch;
            sound.push((header, batch, marker));
        }
        Ok(FollowerBatches { all: sound, is_internal: false })
    }

    /// Removes erased records from the batches.
    pub fn without(mut self, erasures: &Erasures) -> Result<FollowerBatches, FollowerAppendError> {
        let unsound = |error: BatchError| FollowerAppendError::Unsound(error.to_string());
        for (header, batch, _) in self.all.iter_mut().filter(|(_, batch, _)| erasures.may_change(batch)) {
            if let Some(filtered) = erasures.filter(batch, &mut Default::default()).map_err(unsound)? {
                (*header, *batch) = (BatchHeader::parse(&filtered).map_err(unsound)?, filtered);
            }
        }
        Ok(self)
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The offset after the last batch.
    pub fn end(&self) -> Option<Offset> {
        self.all.last().map(|(header, ..)| header.next_offset())
    }

    /// The total size of the batches.
    pub fn bytes(&self) -> u64 {
        self.all.iter().map(|(_, batch, _)| batch.len() as u64).sum()
    }
}

/// Where a log is to be truncated, and what has to be read first.
pub struct TruncationPlan {
    home: Arc<LogDirContext>,
    number: LogNumber,
    to: Offset,
    log_end: Offset,
    /// The last chunks that begin below `to`, closed or open: the newest, and the one before it.
    last: [Option<Chunk>; 2],
    /// The offset from which producer state is replayed.
    replay_from: Offset,
}

/// A truncation whose disk reads are done.
pub struct PreparedTruncation {
    /// The log end before the truncation.
    log_end: Offset,
    /// The new end: `to`, or the start of the batch that holds it.
    to: Offset,
    found: Option<Chunk>,
    /// The part of that chunk that remains.
    rest: Option<Chunk>,
    touched: BTreeSet<ProducerId>,
    replayed: Producers,
}

impl PartitionLog {
    /// Appends the leader's batches and returns the new log end. `high_watermark` is stored with them. `done` is called
    /// when they are on stable storage, and is not called if there is nothing to append.
    pub fn append_follower(
        &mut self,
        batches: FollowerBatches,
        (high_watermark, now_ms, chunk_ms_max): (Offset, WallMillis, i64),
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<Offset, FollowerAppendError> {
        let Some((first, ..)) = batches.all.first() else { return Ok(self.state.log_end) };
        if self.home.engine.failure().is_some() {
            return Err(FollowerAppendError::Storage(ErrorCode::KafkaStorageError));
        }
        self.check_fit(first)?;
        // Batches that may use the disk reserve on the leader may also use it on followers.
        let is_from_coordinator = batches.is_internal || batches.all.iter().all(|(.., marker)| marker.is_some());
        let origin = if is_from_coordinator { AppendOrigin::Coordinator } else { AppendOrigin::Replication };
        self.home.check_space(origin).map_err(|_| FollowerAppendError::Storage(ErrorCode::KafkaStorageError))?;
        let key = self.encryption_key().map_err(FollowerAppendError::Storage)?;
        let mut write = Write::new();
        let mut producers = BTreeSet::new();
        let mut epochs_changed = false;
        for (header, batch, marker) in &batches.all {
            // A slice would keep the whole response in memory, with the batches of other directories.
            let batch = self.unshared(batch.clone(), key.as_ref()).freeze();
            if header.base_offset > self.state.log_end && !self.compacted {
                // The gap was caused by compaction on another replica, not by corruption.
                self.put_cleaned(&mut write);
            }
            epochs_changed |= self.epochs.assign(header.leader_epoch, header.base_offset.max(self.state.log_start));
            self.put_batch(header, batch, key.as_ref(), ChunkTiming { now_ms, chunk_ms_max }, &mut write);
            if !sabotage::on(sabotage::ProducersNotFollowed) {
                self.update_producer(header, *marker, now_ms, &mut write);
            }
            if header.has_producer() {
                producers.insert(header.producer_id);
            }
        }
        for producer in producers {
            self.put_producer(producer, &mut write);
        }
        if epochs_changed {
            self.put_epochs(&mut write);
        }
        self.state.high_watermark = high_watermark.min(self.state.log_end);
        self.put_state(&mut write);
        let submitted = self.home.engine.submit(write.when_done(done));
        submitted.map_err(|_| FollowerAppendError::Storage(ErrorCode::KafkaStorageError))?;
        Ok(self.state.log_end)
    }

    fn check_fit(&mut self, first: &BatchHeader) -> Result<(), FollowerAppendError> {
        let log_end = self.state.log_end;
        if let Some(latest) = self.epochs.latest().filter(|latest| first.leader_epoch < *latest) {
            let why = format!("leader epoch {} is lower than the latest epoch {latest}", first.leader_epoch);
            return Err(FollowerAppendError::Unsound(why));
        }
        // An empty log may begin inside a batch: DeleteRecords moves the leader's start there.
        let begins_inside = self.state.log_start == log_end && first.next_offset() > log_end;
        if first.base_offset < log_end && !begins_inside {
            return Err(FollowerAppendError::Overlap { base: first.base_offset, log_end });
        }
        if begins_inside {
            self.state.open.base_offset = self.state.open.base_offset.min(first.base_offset);
        }
        Ok(())
    }

    /// Records that everything below `high_watermark` is committed: transactions that ended there are stable.
    pub fn note_high_watermark(&mut self, high_watermark: Offset) {
        self.producers.release_completed(high_watermark);
    }

    /// Stores the log end as the high watermark, on the one replica that survives in a recovery.
    pub fn commit_all(&mut self) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        self.state.high_watermark = self.state.log_end;
        self.put_state(&mut write);
        self.home.engine.submit(write)
    }

    /// Removes the epochs that began at the log end, since nothing was written in them.
    pub fn drop_unused_epochs(
        &mut self,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        if self.epochs.truncate_from_end(self.state.log_end) {
            self.put_epochs(&mut write);
        }
        self.home.engine.submit(write.when_done(done))
    }

    /// Prepares to truncate the log so that it ends at `to`, which is above its start. Everything appended must be on
    /// disk.
    pub fn plan_truncation(&self, to: Offset) -> TruncationPlan {
        let mut replay_from = to;
        let mut bytes = 0;
        for chunk in self.last_chunks(to) {
            if bytes >= REPLAYED_BYTES_MAX {
                break;
            }
            bytes += chunk.bytes;
            replay_from = chunk.base_offset;
        }
        let last = [self.last_chunks(to).next(), self.last_chunks(to).nth(1)];
        let home = self.home.clone();
        let number = self.number;
        let log_end = self.state.log_end;
        TruncationPlan { home, number, to, log_end, last, replay_from }
    }

    /// The chunks that begin below `to`, closed or open, newest first.
    fn last_chunks(&self, to: Offset) -> impl Iterator<Item = Chunk> {
        self.closed.iter().chain([&self.state.open]).rev().filter(move |chunk| chunk.base_offset < to).copied()
    }

    /// Truncates the log and returns the new end; `done` is called when that is on disk. Returns `None`, without
    /// calling `done`, if the log has changed since the truncation was planned.
    pub fn truncate(
        &mut self,
        truncation: PreparedTruncation,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<Option<Offset>, StorageFailure> {
        let PreparedTruncation { log_end, to, found, rest, touched, replayed } = truncation;
        let last = self.last_chunks(to).next();
        if self.state.log_end != log_end || last != found || to <= self.state.log_start {
            return Ok(None);
        }
        let mut write = Write::new();
        while let Some(chunk) = self.closed.pop_back_if(|chunk| chunk.base_offset >= to) {
            write.delete(Family::State, keys::numbered(RowKind::Chunk, self.number, chunk.base_offset));
        }
        let whole = found.filter(|found| found.next_offset <= to);
        let stays_closed = whole.is_some() && self.closed.back().copied() == whole;
        self.state.open = match rest {
            Some(rest) if !stays_closed => {
                if self.closed.pop_back_if(|chunk| chunk.base_offset == rest.base_offset).is_some() {
                    write.delete(Family::State, keys::numbered(RowKind::Chunk, self.number, rest.base_offset));
                }
                rest
            }
            _ => Chunk { base_offset: to, next_offset: to, bytes: 0, max_timestamp: -1 },
        };
        self.open_since = if self.state.open.bytes > 0 { self.state.open.max_timestamp } else { -1 };
        self.state.bytes = self.closed.iter().map(|chunk| chunk.bytes).sum::<u64>() + self.state.open.bytes;
        self.state.log_end = to;
        self.state.high_watermark = self.state.high_watermark.min(to);
        self.epochs.truncate_from_end(to);
        self.producers.rewind(to, &touched, replayed);
        for producer in touched {
            match self.producers.encode_one(producer) {
                Some(row) => write.put(Family::State, keys::producer(self.number, producer), row),
                None => write.delete(Family::State, keys::producer(self.number, producer)),
            }
        }
        self.truncate_cleaned(to, &mut write);
        self.home.tail.forget(self.number);
        write.delete_range(Family::Batches, (keys::batch(self.number, to), keys::batches_end(self.number)));
        self.aborted.truncate(to);
        self.delete_aborted(to..Offset::MAX, &mut write);
        self.put_epochs(&mut write);
        self.put_state(&mut write);
        self.home.engine.submit(write.when_done(done))?;
        Ok(Some(to))
    }

    /// Empties the log and makes it start at `offset` (Kafka's `truncateFullyAndStartAt`).
    pub fn restart_at(
        &mut self,
        offset: Offset,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        self.restart_with(offset, Producers::new(), done)
    }

    /// Empties a log whose earlier records are in the tier, and makes it start at `offset`. `producers` is the state of
    /// the producers that wrote those records.
    pub fn restart_with(
        &mut self,
        offset: Offset,
        producers: Producers,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        for kind in [RowKind::Chunk, RowKind::Producer, RowKind::Aborted] {
            write.delete_range(Family::State, keys::log_range(kind, self.number));
        }
        write.delete_range(Family::Batches, (keys::batch(self.number, 0), keys::batches_end(self.number)));
        let id = self.state.id;
        self.state = state::LogState::new(id);
        self.state.log_start = offset;
        self.state.log_end = offset;
        self.state.high_watermark = offset;
        self.state.open.base_offset = offset;
        self.state.open.next_offset = offset;
        self.closed.clear();
        self.is_erased = false;
        self.open_since = -1;
        self.producers = producers;
        self.producers.iter().for_each(|(id, _)| self.put_producer(id, &mut write));
        self.aborted = AbortedTransactions::default();
        self.epochs = super::Epochs::default();
        self.truncate_cleaned(0, &mut write);
        self.home.tail.forget(self.number);
        self.put_epochs(&mut write);
        self.put_state(&mut write);
        self.home.engine.submit(write.when_done(done))
    }

    /// Lowers the first dirty offset to `to` after a truncation.
    fn truncate_cleaned(&mut self, to: Offset, write: &mut Write) {
        if self.cleaned_to > to {
            self.cleaned_to = to;
            write.put(Family::State, keys::of_log(RowKind::Cleaned, self.number), state::encode_cleaned(to));
        }
    }
}

/// Marks batches as those of an internal topic, which may use half of the disk reserve.
pub fn mark_internal(batches: FollowerBatches) -> FollowerBatches {
    FollowerBatches { is_internal: true, ..batches }
}

/// True if compaction may have removed records because records at or after `offset` superseded them.
pub fn is_compacted_beyond(log: &PartitionLog, offset: Offset) -> bool {
    log.cleaned_to > offset
}

impl PreparedTruncation {
    /// Where the log will end.
    pub fn to(&self) -> Offset {
        self.to
    }
}

impl TruncationPlan {
    /// The data directory of the log that this plan is for.
    pub fn directory(&self) -> KafkaUuid {
        self.home.directory
    }

    /// Reads what the truncation needs. Blocking.
    pub fn prepare(self) -> Result<PreparedTruncation, StorageFailure> {
        let to = self.home.batch_start(self.number, self.to)?;
        // A batch lies within one chunk, so `to` has moved back at most to the start of that chunk.
        let found = self.last.iter().flatten().find(|chunk| chunk.base_offset < to).copied();
        let rest = found.map(|chunk| self.rest_of(chunk, to)).transpose()?;
        let mut touched = BTreeSet::new();
        self.each(to, self.log_end, &mut |header, _| {
            if header.has_producer() {
                touched.insert(header.producer_id);
            }
        })?;
        let mut replayed = Producers::new();
        if !touched.is_empty() {
            let mut broken = None;
            self.each(self.replay_from, to, &mut |header, batch| match EndMarker::read(batch) {
                Ok(marker) => drop(replayed.note_stored(header, marker, header.max_timestamp)),
                Err(error) => broken = Some(StorageFailure(format!("log {}: {error}", self.number))),
            })?;
            broken.map_or(Ok(()), Err)?;
        }
        Ok(PreparedTruncation { log_end: self.log_end, to, found, rest, touched, replayed })
    }

    fn rest_of(&self, chunk: Chunk, to: Offset) -> Result<Chunk, StorageFailure> {
        let mut rest = Chunk { next_offset: to, bytes: 0, max_timestamp: -1, ..chunk };
        self.each(chunk.base_offset, to, &mut |header, batch| {
            rest.bytes += batch.len() as u64;
            rest.max_timestamp = rest.max_timestamp.max(header.max_timestamp);
        })?;
        if rest.bytes > 0 && rest.max_timestamp < 0 {
            // Records without a timestamp: the old chunk's timestamp is an upper bound for their arrival.
            rest.max_timestamp = chunk.max_timestamp;
        }
        Ok(rest)
    }

    fn each(
        &self,
        from: Offset,
        to: Offset,
        visit: &mut dyn FnMut(&BatchHeader, &Bytes),
    ) -> Result<(), StorageFailure> {
        let range = (keys::batch(self.number, from), keys::batch(self.number, to));
        let mut broken = None;
        self.home.engine.scan(Family::Batches, range, &mut |_, batch| {
            match BatchHeader::parse(&batch) {
                Ok(header) => visit(&header, &batch),
                Err(error) => broken = Some(StorageFailure(format!("log {}: {error}", self.number))),
            }
            broken.is_none()
        })?;
        broken.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests;
