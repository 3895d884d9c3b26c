//! Moving a log to another data directory of the same broker (KIP-113): a future log copies it, then replaces it.
//!
//! Invariants: the future log is a prefix of its source, or its epochs show where it diverges. It holds the source's
//! batches verbatim, in chunks of its own. State that batches do not carry (producers, epochs without records, the
//! first dirty offset) is copied at the swap. The swap is one atomic write, queued after all batches: until it is on
//! disk the source is current, afterwards the future log. Batches are read outside the lock, and are appended only if
//! the source still has them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::reading::{ReadFailure, visit_aborted};
use super::{Batches, CHUNK_BYTES, ColdRead, LogDirContext, PartitionLog};
use crate::aborted::AbortedTransaction;
use crate::append_origin::AppendOrigin;
use crate::engine::{StorageFailure, Write};
use crate::envelope;
use crate::epochs::Epochs;
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::state::LogRole;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, Offset, ProducerId, TopicIdPartition, WallMillis};
use ottla_records::{BatchHeader, NO_TIMESTAMP};

/// Bytes that are copied in one step.
const STEP_BYTES: usize = 1 << 20;
/// Bytes that may be copied under the partition's lock, to catch up with a log that is written continuously.
const CATCH_UP_BYTES_MAX: usize = 1 << 20;

/// The next step of a future log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyStep {
    /// Truncate fully and start at this offset: the copy shares nothing with the source.
    Restart(Offset),
    /// Raise the log start to this offset, as the source did.
    Raise(Offset),
    /// Truncate to this offset: the source no longer has the later records.
    Truncate(Offset),
    /// Copy the batches from this offset on.
    Copy(Offset),
    /// Nothing to do: the copy has caught up.
    Level,
}

/// The offset range and leader epochs of a log.
#[derive(Clone, Copy, Debug)]
pub struct Extent<'a> {
    pub start: Offset,
    pub end: Offset,
    pub epochs: &'a Epochs,
}

/// Decides the next step that brings `copy` closer to `log`. Pure.
pub fn next_step(log: Extent<'_>, copy: Extent<'_>) -> CopyStep {
    let is_empty_there = copy.start == copy.end && copy.end == log.start;
    if log.start < copy.start || (copy.end <= log.start && !is_empty_there) {
        return CopyStep::Restart(log.start);
    }
    let common = log.epochs.agree_up_to(copy.epochs, log.start, log.end.min(copy.end));
    if common < copy.end {
        return if common <= log.start { CopyStep::Restart(log.start) } else { CopyStep::Truncate(common) };
    }
    if copy.start < log.start {
        return CopyStep::Raise(log.start);
    }
    if copy.end < log.end { CopyStep::Copy(copy.end) } else { CopyStep::Level }
}

/// Batches that were read from a log to be copied.
pub struct Copied {
    /// The first offset. The source must still have it, and the copy must end there.
    from: Offset,
    /// The copy's end after the append: the end of the last batch, or of a gap left by compaction.
    to: Offset,
    batches: Vec<(BatchHeader, Bytes)>,
    /// The aborted transactions that end in them.
    aborted: Vec<AbortedTransaction>,
}

impl Copied {
    fn of(from: Offset, to: Offset, batches: Batches, aborted: Vec<AbortedTransaction>) -> Result<Copied, ReadFailure> {
        let parsed = |batch: Bytes| BatchHeader::parse(&batch).map(|header| (header, batch));
        let batches: Result<Vec<_>, _> = batches.into_iter().map(parsed).collect();
        let batches = batches.map_err(|error| {
            ReadFailure::Corrupt(format!("cannot parse a batch while reading from offset {from}: {error}"))
        })?;
        Ok(Copied { from, to, batches, aborted })
    }

    /// The total size of the batches.
    pub fn bytes(&self) -> u64 {
        self.batches.iter().map(|(_, batch)| batch.len() as u64).sum()
    }
}

/// The disk read of one copy step, to be run outside the partition's lock.
pub struct CopyRead {
    home: Arc<LogDirContext>,
    number: LogNumber,
    id: TopicIdPartition,
    epochs: Epochs,
    from: Offset,
    up_to: Offset,
}

impl CopyRead {
    /// Reads whole batches. Blocking.
    pub fn run(self) -> Result<Copied, ReadFailure> {
        let CopyRead { home, number, id, epochs, from, up_to } = self;
        let mut batches = Batches::new();
        let mut bytes = 0;
        let mut to = from;
        while to < up_to && bytes < STEP_BYTES {
            let home = home.clone();
            let epochs = epochs.clone();
            let bytes_max = STEP_BYTES - bytes;
            let may_have_aborted = false;
            let at_least_one = true;
            let from = to;
            let read = ColdRead { home, number, id, epochs, may_have_aborted, from, up_to, bytes_max, at_least_one };
            let found = read.run()?;
            let Some(last) = found.last() else {
                // Compaction left nothing here.
                to = up_to;
                break;
            };
            let last = BatchHeader::parse(last).map_err(|error| ReadFailure::Corrupt(error.to_string()))?;
            to = last.next_offset();
            bytes += found.iter().map(Bytes::len).sum::<usize>();
            batches.extend(found);
        }
        let mut aborted = Vec::new();
        visit_aborted(&home.engine, number, from..to, &mut |transaction| {
            aborted.push(transaction);
            true
        })?;
        Copied::of(from, to, batches, aborted)
    }
}

impl PartitionLog {
    /// Creates an empty future log under a new log number, to copy the log in the directory `from`.
    pub fn create_future(
        home: Arc<LogDirContext>,
        number: LogNumber,
        id: TopicIdPartition,
        from: KafkaUuid,
        write: &mut Write,
    ) -> PartitionLog {
        let mut log = PartitionLog::create(home, number, id, write);
        log.role = LogRole::Future { from };
        log.put_role(write);
        log
    }

    /// The log's role in a replica move.
    pub fn role(&self) -> LogRole {
        self.role
    }

    pub fn extent(&self) -> Extent<'_> {
        Extent { start: self.state.log_start, end: self.state.log_end, epochs: &self.epochs }
    }

    /// Marks the log as leaving: a current log in the directory `to` supersedes it as soon as one exists.
    pub fn leave(
        &mut self,
        to: KafkaUuid,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        self.switch_role(LogRole::Leaving { to }, done)
    }

    /// Marks the log as the partition's current log, regardless of copies elsewhere.
    pub fn settle(
        &mut self,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        self.switch_role(LogRole::Settled, done)
    }

    fn switch_role(
        &mut self,
        role: LogRole,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        self.role = role;
        let mut write = Write::new();
        self.put_role(&mut write);
        self.home.engine.submit(write.when_done(done))
    }

    fn put_role(&self, write: &mut Write) {
        let key = keys::of_log(RowKind::Role, self.number);
        match self.role.encode() {
            Some(row) => write.put(Family::State, key, row),
            None => write.delete(Family::State, key),
        }
    }

    /// Prepares a disk read of `from..up_to` for a copy. The range must be on disk.
    pub fn plan_copy(&self, from: Offset, up_to: Offset) -> CopyRead {
        CopyRead {
            home: self.home.clone(),
            number: self.number,
            id: self.state.id,
            epochs: self.epochs.clone(),
            from,
            up_to,
        }
    }

    /// The batches from `from` to the log end, if they are few and in the tail cache.
    pub fn rest(&self, from: Offset) -> Option<Copied> {
        let to = self.state.log_end;
        let mut bytes = 0;
        // A miss would grow the tail cache, which is not worthwhile for a copy that is far behind.
        for chunk in self.closed.iter().chain([&self.state.open]).rev().take_while(|chunk| chunk.next_offset > from) {
            bytes += chunk.bytes;
            if bytes > CATCH_UP_BYTES_MAX as u64 + 2 * CHUNK_BYTES {
                return None;
            }
        }
        let batches = self.read(from, to, CATCH_UP_BYTES_MAX, true).ok()?;
        let rest = Copied::of(from, to, batches, self.aborted.ended_since(from)).ok()?;
        let reached = rest.batches.last().map_or(from, |(header, _)| header.next_offset());
        (reached == to).then_some(rest)
    }

    /// Appends batches read from `log` to this copy; `done` is called when they are on disk. Returns false, without
    /// calling `done`, if either log has changed since the read. With `hot`, the batches also enter the tail cache, so
    /// that consumers can read them at once.
    pub fn append_copied(
        &mut self,
        log: &PartitionLog,
        copied: Copied,
        (chunk_ms_max, hot): (i64, bool),
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<bool, ErrorCode> {
        let Copied { from, to, batches, aborted } = copied;
        if self.state.log_end != from || log.state.log_start > from || log.state.log_end < to {
            return Ok(false);
        }
        self.home.check_space(AppendOrigin::Replication)?;
        let key = self.encryption_key()?;
        let mut write = Write::new();
        if log.compacted && !self.compacted {
            self.put_cleaned(&mut write);
        }
        if hot {
            self.home.tail.forget(self.number);
        }
        if let Some((first, _)) = batches.first().filter(|_| self.state.log_start == from) {
            // The log may begin inside a batch.
            self.state.open.base_offset = self.state.open.base_offset.min(first.base_offset);
        }
        for (header, batch) in batches {
            let base = header.base_offset;
            let next = header.next_offset();
            let known = (header.max_timestamp != NO_TIMESTAMP).then_some(header.max_timestamp);
            let timestamp = known.unwrap_or_else(|| log.arrival_time(base));
            let offsets = base.min(self.state.log_end)..next;
            let stored = envelope::store(key.as_ref(), self.state.id, &batch);
            self.extend_chunk(offsets, stored.len() as u64, timestamp, chunk_ms_max, &mut write);
            self.state.log_end = next;
            self.home.reserve.note(stored.len() as u64);
            if hot {
                self.home.tail.push(self.number, base, next, batch);
            }
            // Its CRC was verified when it was read, or when it arrived.
            write.put_checked(keys::batch(self.number, base), stored);
        }
        for transaction in aborted {
            self.put_aborted(transaction, &mut write);
        }
        self.state.log_end = self.state.log_end.max(to);
        self.state.open.next_offset = self.state.open.next_offset.max(self.state.log_end);
        self.state.high_watermark = log.state.high_watermark.min(self.state.log_end);
        self.epochs = log.epochs.clone();
        self.epochs.truncate_from_end(self.state.log_end);
        self.put_epochs(&mut write);
        self.put_state(&mut write);
        let submitted = self.home.engine.submit(write.when_done(done));
        submitted.map(|()| true).map_err(|_| ErrorCode::KafkaStorageError)
    }

    /// The arrival time of a batch whose records have no timestamp.
    fn arrival_time(&self, base: Offset) -> WallMillis {
        let after = self.closed.partition_point(|chunk| chunk.next_offset <= base);
        self.closed.get(after).map_or(self.state.open.max_timestamp, |chunk| chunk.max_timestamp)
    }

    /// Copies the producer state of `log`. Doing so ahead of the swap keeps the swap's write small.
    pub fn adopt_producers(
        &mut self,
        log: &PartitionLog,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        self.put_producers_of(log, &mut write);
        self.home.engine.submit(write.when_done(done))
    }

    fn put_producers_of(&mut self, log: &PartitionLog, write: &mut Write) {
        let is_known = |id: ProducerId| self.producers.by_id(id) == log.producers.by_id(id);
        let ids = self.producers.iter().chain(log.producers.iter()).map(|(id, _)| id);
        let differing: BTreeSet<ProducerId> = ids.filter(|id| !is_known(*id)).collect();
        self.producers = log.producers.clone();
        for id in differing {
            match self.producers.encode_one(id) {
                Some(row) => write.put(Family::State, keys::producer(self.number, id), row),
                None => write.delete(Family::State, keys::producer(self.number, id)),
            }
        }
    }

    /// Makes this complete copy of `log` the current log; `done` is called when that is on disk.
    pub fn take_place_of(
        &mut self,
        log: &PartitionLog,
        high_watermark: Offset,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        assert_eq!(self.state.log_end, log.state.log_end, "only a whole copy may take the place of a log");
        let mut write = Write::new();
        if log.state.log_start > self.state.log_start {
            self.state.log_start = log.state.log_start;
            self.drop_chunks(&mut write);
        }
        self.state.high_watermark = high_watermark;
        self.epochs = log.epochs.clone();
        self.put_epochs(&mut write);
        self.put_producers_of(log, &mut write);
        if log.compacted {
            self.cleaned_to = log.cleaned_to;
            self.put_cleaned(&mut write);
        }
        self.adopt_rewritten(log, &mut write);
        self.role = LogRole::Settled;
        self.put_role(&mut write);
        self.put_state(&mut write);
        self.home.engine.submit(write.when_done(done))
    }
}

#[cfg(test)]
mod tests;
