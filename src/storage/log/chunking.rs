//! Merges and splits a log's chunks. Old chunks are merged, so that their number does not grow with the size of the
//! log; they are split again for compaction, which holds a chunk in memory. Also deletes a chunk's batches below the
//! log start.
//!
//! Invariant: only closed chunks below the high watermark change, and each change is one atomic write.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{CHUNK_BYTES, LogDirContext, PartitionLog};
use crate::engine::{StorageFailure, Write};
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::retention::Chunk;
use ottla_base::ids::Offset;
use ottla_records::BatchHeader;

/// A merged chunk holds at most `1 / MERGED_DIVISOR` of its log, which bounds the error of size-based retention.
const MERGED_DIVISOR: u64 = 32;
const MERGED_BYTES_MAX: u64 = 256 << 20;
/// Larger chunks are split before they are compacted.
const COMPACTED_BYTES_MAX: u64 = 8 << 20;

/// The disk read for a change of one chunk, to be run outside the partition's lock.
pub struct ChunkRead {
    home: Arc<LogDirContext>,
    number: LogNumber,
    chunk: Chunk,
}

/// A chunk, and the smaller chunks that can replace it.
pub struct ChunkSplit {
    whole: Chunk,
    parts: Vec<Chunk>,
}

impl PartitionLog {
    /// Merges adjacent chunks below `high_watermark`, up to `bytes_max` bytes and within periods of `span_ms`.
    pub fn join_chunks(
        &mut self,
        (bytes_max, span_ms): (u64, i64),
        high_watermark: Offset,
    ) -> Result<(), StorageFailure> {
        let bytes_max = bytes_max.min(MERGED_BYTES_MAX).min(self.state.bytes / MERGED_DIVISOR);
        if bytes_max < 2 * CHUNK_BYTES {
            return Ok(());
        }
        let period = |chunk: &Chunk| chunk.max_timestamp.div_euclid(span_ms.max(1));
        let mut kept = VecDeque::<Chunk>::new();
        let mut changed = Vec::new();
        let mut write = Write::new();
        for chunk in std::mem::take(&mut self.closed) {
            let joins = |before: &&mut Chunk| {
                let is_next = before.next_offset == chunk.base_offset && chunk.next_offset <= high_watermark;
                is_next && before.bytes + chunk.bytes <= bytes_max && period(before) == period(&chunk)
            };
            let Some(before) = kept.back_mut().filter(joins) else {
                kept.push_back(chunk);
                continue;
            };
            before.next_offset = chunk.next_offset;
            before.bytes += chunk.bytes;
            before.max_timestamp = before.max_timestamp.max(chunk.max_timestamp);
            write.delete(Family::State, keys::numbered(RowKind::Chunk, self.number, chunk.base_offset));
            changed.push(kept.len() - 1);
        }
        self.closed = kept;
        changed.dedup();
        changed.into_iter().for_each(|index| self.put_chunk(&self.closed[index], &mut write));
        if write.ops.is_empty() { Ok(()) } else { self.home.engine.submit(write) }
    }

    /// The chunks below `up_to` that are too large to be compacted.
    pub fn large_chunks(&self, up_to: Offset) -> Vec<ChunkRead> {
        let large = self.closed.iter().filter(|chunk| chunk.bytes > COMPACTED_BYTES_MAX && chunk.next_offset <= up_to);
        large.map(|chunk| self.chunk_read(*chunk)).collect()
    }

    fn chunk_read(&self, chunk: Chunk) -> ChunkRead {
        ChunkRead { home: self.home.clone(), number: self.number, chunk }
    }

    /// Replaces a chunk with its parts, unless the chunk has changed since it was read.
    pub fn split_chunk(&mut self, ChunkSplit { whole, parts }: ChunkSplit) -> Result<(), StorageFailure> {
        let Some(at) = self.closed.iter().position(|chunk| *chunk == whole) else { return Ok(()) };
        let mut write = Write::new();
        parts.iter().for_each(|part| self.put_chunk(part, &mut write));
        self.state.bytes =
            (self.state.bytes + parts.iter().map(|part| part.bytes).sum::<u64>()).saturating_sub(whole.bytes);
        self.put_state(&mut write);
        let later = self.closed.split_off(at);
        self.closed.extend(parts.into_iter().chain(later.into_iter().skip(1)));
        self.home.engine.submit(write)
    }

    /// The part of the first chunk that is below the log start, if it may still have batches.
    pub fn deleted_part(&self) -> Option<ChunkRead> {
        let base_offset = self.closed.front().unwrap_or(&self.state.open).base_offset;
        let part = Chunk { base_offset, next_offset: self.state.log_start, bytes: 0, max_timestamp: -1 };
        (base_offset < part.next_offset && !self.is_erased).then(|| self.chunk_read(part))
    }

    /// Deletes the batches before `end`, which [`ChunkRead::first_kept`] has found for the log start `log_start`.
    pub fn erase_before(&mut self, (end, log_start): (Offset, Offset)) -> Result<(), StorageFailure> {
        if log_start != self.state.log_start {
            return Ok(());
        }
        self.is_erased = true;
        let first = self.closed.front().unwrap_or(&self.state.open).base_offset;
        let mut write = Write::new();
        write.delete_range(Family::Batches, (keys::batch(self.number, first.min(end)), keys::batch(self.number, end)));
        self.home.engine.submit(write)
    }
}

impl ChunkRead {
    /// Reads the chunk, and divides it as appends would have. Blocking.
    pub fn split(self) -> Result<ChunkSplit, StorageFailure> {
        let whole = self.chunk;
        let range = (keys::batch(self.number, whole.base_offset), keys::batch(self.number, whole.next_offset));
        let mut parts = Vec::new();
        let mut part = Chunk { bytes: 0, max_timestamp: -1, ..whole };
        self.home.engine.scan(Family::Batches, range, &mut |key, batch| {
            let base_offset = keys::base_of_batch(self.number, key).unwrap_or(part.base_offset);
            if part.bytes > 0 && part.bytes + batch.len() as u64 > CHUNK_BYTES {
                parts.push(Chunk { next_offset: base_offset, ..part });
                part = Chunk { base_offset, bytes: 0, max_timestamp: -1, ..whole };
            }
            // Records without a timestamp use the chunk's timestamp, which is an upper bound for their arrival time.
            let timestamp =
                BatchHeader::parse(&batch).ok().map(|header| header.max_timestamp).filter(|time| *time >= 0);
            part.max_timestamp = part.max_timestamp.max(timestamp.unwrap_or(whole.max_timestamp));
            part.bytes += batch.len() as u64;
            true
        })?;
        parts.push(part);
        Ok(ChunkSplit { whole, parts })
    }

    /// The start of the first batch with a record that is not deleted, and the log start. Blocking.
    pub fn first_kept(self) -> Result<(Offset, Offset), StorageFailure> {
        Ok((self.home.batch_start(self.number, self.chunk.next_offset)?, self.chunk.next_offset))
    }
}

#[cfg(test)]
mod tests;
