//! The writing side of log compaction; [`crate::compaction`] is the reading side.
//!
//! Invariants: only closed chunks are rewritten, so an append never conflicts with a rewrite. Batches, chunk rows and
//! log state change in one atomic write, in write queue order. A rewrite is discarded if its chunk has changed in the
//! meantime.

use std::collections::BTreeMap;

use super::{CHUNK_BYTES, PartitionLog};
use crate::compaction::{
    self, CleanableRange, CleanableRules, CleanerPass, CleanerPassInput, ProducerLastRecord, Rewrite,
};
use crate::engine::{StorageFailure, Write};
use crate::key_offsets::OffsetMap;
use crate::keys::{self, Family, RowKind};
use crate::{retention::Chunk, state};
use ottla_base::ids::{Offset, WallMillis};
use ottla_records::clean::Horizon;

impl PartitionLog {
    /// The range that is cleanable now; `stable` is the last stable offset.
    pub fn dirt(&self, rules: &CleanableRules, stable: Offset, now_ms: WallMillis) -> CleanableRange {
        let from = if self.cleaned_to > self.state.log_end { 0 } else { self.cleaned_to };
        let live = self.closed.iter().chain([&self.state.open]).filter(|chunk| chunk.bytes > 0);
        compaction::dirt(live.copied(), rules, from.max(self.state.log_start), stable, now_ms)
    }

    /// An upper bound for compaction: no pass has seen any key at or after this offset.
    pub fn compaction_reach(&self) -> Offset {
        self.state.open.base_offset
    }

    /// Begins a pass over `dirt`, which [`PartitionLog::dirt`] has just found.
    pub fn pass(&self, dirt: CleanableRange, horizon: Horizon, keys: OffsetMap) -> CleanerPass {
        let chunks = self.closed.iter().filter(|chunk| chunk.next_offset <= dirt.up_to).copied().collect();
        let producers: BTreeMap<_, _> = self
            .producers
            .iter()
            .map(|(id, producer)| {
                (id, ProducerLastRecord { data_offset: producer.last_offset(), epoch: producer.epoch })
            })
            .collect();
        let start = CleanerPassInput { dirt, log_start: self.state.log_start, chunks, producers };
        CleanerPass::new(self.home.engine.clone(), self.number, start, horizon, keys).with_cipher(self.cipher())
    }

    /// Writes a compacted chunk; `done` is called when it is on disk. A small chunk is merged into the previous one if
    /// their timestamps span at most `span_ms_max`. Returns false, without calling `done`, if there is nothing to
    /// write.
    pub fn replace(
        &mut self,
        rewrite: Rewrite,
        span_ms_max: i64,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<bool, StorageFailure> {
        let base = rewrite.chunk.base_offset;
        let Ok(at) = self.closed.binary_search_by_key(&base, |chunk| chunk.base_offset) else { return Ok(false) };
        let old = self.closed[at];
        if old.next_offset != rewrite.chunk.next_offset {
            return Ok(false);
        }
        let new = Chunk { bytes: rewrite.bytes, max_timestamp: rewrite.max_timestamp, ..old };
        let joined = at.checked_sub(1).and_then(|before| joined(&self.closed[before], &new, span_ms_max));
        if rewrite.changes.is_empty() && joined.is_none() {
            return Ok(false);
        }
        let mut write = Write::new();
        // The log is marked as compacted with its first gap, in case this pass never finishes.
        self.put_cleaned(&mut write);
        if !rewrite.changes.is_empty() {
            // The whole chunk is rewritten, so that it becomes one block again and all of its old block becomes
            // garbage.
            let range = (keys::batch(self.number, base), keys::batch(self.number, old.next_offset));
            write.delete_range(Family::Batches, range);
            self.is_erased = false;
            let changed = rewrite.changes.into_iter().filter_map(|(base, batch)| Some((base, batch?)));
            for (base, batch) in changed.chain(rewrite.unchanged) {
                write.put_checked(keys::batch(self.number, base), batch);
            }
        }
        for marker in rewrite.spent_markers {
            write.delete(Family::State, keys::numbered(RowKind::Aborted, self.number, marker));
        }
        match joined {
            Some(joined) => {
                self.closed.remove(at);
                self.closed[at - 1] = joined;
                write.delete(Family::State, keys::numbered(RowKind::Chunk, self.number, base));
                self.put_chunk(&joined, &mut write);
            }
            None => {
                self.closed[at] = new;
                self.put_chunk(&new, &mut write);
            }
        }
        // Evicted before the write, so that no reader gets the old batches after another has got the new ones.
        self.home.tail.forget_below(self.number, old.next_offset);
        self.state.bytes = (self.state.bytes + new.bytes).saturating_sub(old.bytes);
        self.put_state(&mut write);
        self.home.engine.submit(write.when_done(done))?;
        Ok(true)
    }

    pub(super) fn put_chunk(&self, chunk: &Chunk, write: &mut Write) {
        let key = keys::numbered(RowKind::Chunk, self.number, chunk.base_offset);
        write.put(Family::State, key, state::encode_chunk(chunk));
    }

    /// Records that a pass ended at `cleaned_to`, where the next one will start.
    pub fn finish_pass(
        &mut self,
        cleaned_to: Offset,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        self.cleaned_to = cleaned_to;
        let mut write = Write::new();
        self.put_cleaned(&mut write);
        self.home.engine.submit(write.when_done(done))
    }

    pub(super) fn put_cleaned(&mut self, write: &mut Write) {
        self.compacted = true;
        write.put(Family::State, keys::of_log(RowKind::Cleaned, self.number), state::encode_cleaned(self.cleaned_to));
    }

    /// True if the disk of this log failed.
    pub fn is_offline(&self) -> bool {
        self.home.engine.failure().is_some()
    }
}

/// The two chunks merged, if the result is within the limits of size and time span. An empty chunk always merges.
fn joined(before: &Chunk, chunk: &Chunk, span_ms_max: i64) -> Option<Chunk> {
    let bytes = before.bytes + chunk.bytes;
    let apart_ms = chunk.max_timestamp.saturating_sub(before.max_timestamp).saturating_abs();
    let times_known = before.max_timestamp >= 0 && chunk.max_timestamp >= 0;
    let fits = bytes <= CHUNK_BYTES && times_known && apart_ms <= span_ms_max;
    if before.next_offset != chunk.base_offset || !(fits || chunk.bytes == 0) {
        return None;
    }
    let max_timestamp =
        if chunk.bytes == 0 { before.max_timestamp } else { before.max_timestamp.max(chunk.max_timestamp) };
    Some(Chunk { next_offset: chunk.next_offset, bytes, max_timestamp, ..*before })
}

#[cfg(test)]
mod tests;
