//! Lowering the log start: batches restored from the tier are prepended to the local log.
//!
//! Invariant: batches, chunks, epochs, aborted transactions and log state change in one atomic write, and only if the
//! log still starts where the batches end.

use std::sync::Arc;

use bytes::Bytes;

use super::{CHUNK_BYTES, LogDirContext, PartitionLog};
use crate::aborted::AbortedTransaction;
use crate::append_origin::AppendOrigin;
use crate::engine::{StorageFailure, Write};
use crate::envelope;
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::retention::Chunk;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_records::{BatchHeader, EndMarker};

/// Validated batches of one leader epoch that cover `from..to`.
pub struct EarlierBatches {
    pub from: Offset,
    pub to: Offset,
    pub epoch: LeaderEpoch,
    pub batches: Vec<Bytes>,
    /// The aborted transactions that overlap them.
    pub aborted: Vec<AbortedTransaction>,
    /// The time from which records without a timestamp age.
    pub now_ms: WallMillis,
}

/// The first chunk of a log. It may begin below the log start, and its size may include deleted batches.
pub struct FirstChunk {
    home: Arc<LogDirContext>,
    number: LogNumber,
    chunk: Chunk,
    log_start: Offset,
    /// The part of the chunk's size that lies below the log start.
    excess_bytes: u64,
}

impl FirstChunk {
    /// Splits `aborted` into the transactions whose abort marker is in the log, and the rest. Blocking.
    pub fn split_by_marker(
        &self,
        aborted: Vec<AbortedTransaction>,
    ) -> Result<(Vec<AbortedTransaction>, Vec<AbortedTransaction>), StorageFailure> {
        let mut ended = Vec::new();
        let mut torn = Vec::new();
        for transaction in aborted {
            let [from, to] = [0, 1].map(|more| keys::batch(self.number, transaction.last_offset + more));
            let mut has_marker = false;
            self.home.engine.scan(Family::Batches, (from, to), &mut |_, batch| {
                let is_its = BatchHeader::parse(&batch).is_ok_and(|it| it.producer_id == transaction.producer_id);
                has_marker = is_its && EndMarker::read(&batch).is_ok_and(|it| it.is_some_and(|end| !end.committed));
                false
            })?;
            if has_marker { ended.push(transaction) } else { torn.push(transaction) }
        }
        Ok((ended, torn))
    }

    /// Measures how much of the chunk's size lies below the log start. The whole chunk must be on disk. Blocking.
    pub fn measure(mut self) -> Result<FirstChunk, StorageFailure> {
        if self.chunk.base_offset < self.log_start {
            self.excess_bytes = self.chunk.bytes;
            let range = (keys::batch(self.number, self.log_start), keys::batch(self.number, self.chunk.next_offset));
            self.home.engine.scan(Family::Batches, range, &mut |_, batch| {
                self.excess_bytes = self.excess_bytes.saturating_sub(batch.len() as u64);
                true
            })?;
        }
        Ok(self)
    }
}

impl PartitionLog {
    /// The non-empty chunks that end after `offset`, oldest first.
    pub fn chunks_from(&self, offset: Offset) -> impl Iterator<Item = Chunk> {
        let closed = self.closed.range(self.closed.partition_point(|chunk| chunk.next_offset <= offset)..);
        closed.chain([&self.state.open]).filter(move |chunk| chunk.next_offset > offset && chunk.bytes > 0).copied()
    }

    /// Returns the first chunk, which must be measured before [`PartitionLog::prepend`] is called.
    pub fn plan_prepending(&self) -> FirstChunk {
        let chunk = *self.closed.front().unwrap_or(&self.state.open);
        FirstChunk {
            home: self.home.clone(),
            number: self.number,
            chunk,
            log_start: self.state.log_start,
            excess_bytes: 0,
        }
    }

    /// Lowers the log start to `earlier.from`; `done` is called when that is on disk. `OffsetNotAvailable` if the log
    /// has changed since `first` was planned.
    pub fn prepend(
        &mut self,
        first: FirstChunk,
        earlier: EarlierBatches,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), ErrorCode> {
        let EarlierBatches { from, to, epoch, batches, aborted, now_ms } = earlier;
        let held = self.plan_prepending();
        let is_same = (held.log_start, held.chunk.base_offset) == (first.log_start, first.chunk.base_offset);
        if !is_same || held.log_start != to || from >= to {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        self.home.check_space(AppendOrigin::Replication)?;
        let key = self.encryption_key()?;
        let headers: Vec<_> =
            batches.iter().map(|it| BatchHeader::parse(it).map_err(|it| it.code())).collect::<Result<_, _>>()?;
        let mut write = Write::new();
        self.cut_first_chunk(first.excess_bytes, &mut write);
        let base_offset = headers.first().map_or(from, |header| header.base_offset.min(from));
        let mut chunks = vec![Chunk { base_offset, next_offset: to, bytes: 0, max_timestamp: -1 }];
        // A gap is caused by compaction, not by corruption.
        let mut end = base_offset;
        let mut has_gap = false;
        for (header, batch) in headers.iter().zip(&batches) {
            let stored = envelope::store(key.as_ref().filter(|_| !header.is_control()), self.state.id, batch);
            if let Some(full) =
                chunks.last_mut().filter(|it| it.bytes > 0 && it.bytes + stored.len() as u64 > CHUNK_BYTES)
            {
                full.next_offset = end;
                chunks.push(Chunk { base_offset: end, next_offset: to, bytes: 0, max_timestamp: -1 });
            }
            if let Some(chunk) = chunks.last_mut() {
                chunk.bytes += stored.len() as u64;
                chunk.max_timestamp =
                    chunk.max_timestamp.max(if header.max_timestamp < 0 { now_ms } else { header.max_timestamp });
            }
            (end, has_gap) = (header.next_offset(), has_gap || header.base_offset > end);
            self.home.reserve.note(stored.len() as u64);
            write.put_checked(keys::batch(self.number, header.base_offset), stored);
        }
        if has_gap || end < to {
            self.put_cleaned(&mut write);
        }
        for chunk in chunks.into_iter().rev() {
            self.put_chunk(&chunk, &mut write);
            self.state.bytes += chunk.bytes;
            self.closed.push_front(chunk);
        }
        for row in aborted {
            write.put(Family::State, keys::numbered(RowKind::Aborted, self.number, row.last_offset), row.encode());
            self.aborted.note_stored();
        }
        self.epochs.extend_back(epoch, from);
        self.state.log_start = from;
        self.is_erased = false;
        // The tail cache may still have batches from before the old log start, but not their aborted transactions.
        self.home.tail.forget_below(self.number, to);
        self.put_epochs(&mut write);
        self.put_state(&mut write);
        self.home.engine.submit(write.when_done(done)).map_err(|_| ErrorCode::KafkaStorageError)
    }

    /// Makes the first chunk begin at the log start.
    fn cut_first_chunk(&mut self, excess_bytes: u64, write: &mut Write) {
        let log_start = self.state.log_start;
        let is_closed = !self.closed.is_empty();
        write.delete_range(Family::Batches, (keys::batch(self.number, 0), keys::batch(self.number, log_start)));
        self.state.bytes = self.state.bytes.saturating_sub(excess_bytes);
        let first = self.closed.front_mut().unwrap_or(&mut self.state.open);
        let old_base = std::mem::replace(&mut first.base_offset, log_start);
        first.bytes = first.bytes.saturating_sub(excess_bytes);
        let first = *first;
        if is_closed && old_base != log_start {
            write.delete(Family::State, keys::numbered(RowKind::Chunk, self.number, old_base));
            self.put_chunk(&first, write);
        }
    }
}
