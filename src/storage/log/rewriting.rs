//! The rewrite pass over a log, which removes erased records and re-encrypts batches that have the wrong key (decision
//! 31).
//!
//! Invariants: a step replaces consecutive batches within one chunk, closed or open, with the same number of batches at
//! the same offsets, so it never conflicts with an append. Batches, chunk and progress change in one atomic write. A
//! pass ends at the log end as of its start, or at the truncation point: later batches are already filtered, and use
//! the newest key.

use std::sync::Arc;

use bytes::Bytes;

use super::{CHUNK_BYTES, LogDirContext, PartitionLog, validate_stored_batch};
use crate::append_origin::AppendOrigin;
use crate::engine::{StorageFailure, Write};
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::log_keys::LogCipher;
use crate::retention::Chunk;
use crate::rewrite_progress::{RewritePass, RewriteProgress, RewriteTarget};
use ottla_base::ids::Offset;
use ottla_records::{Erasures, RemovedRecords};

/// A pass that changes nothing stores its progress every this many steps.
const UNSTORED_STEPS_MAX: u32 = 64;

/// The disk read of one step, to be run outside the partition's lock.
pub struct RewriteRead {
    home: Arc<LogDirContext>,
    number: LogNumber,
    cipher: LogCipher,
    from: Offset,
    up_to: Offset,
}

/// The rewritten batches in `from..to`, in their stored form.
pub struct RewrittenRun {
    from: Offset,
    to: Offset,
    pub(super) batches: Vec<(Offset, Bytes)>,
    bytes_before: u64,
    pub(super) is_changed: bool,
    removed: RemovedRecords,
}

impl RewrittenRun {
    /// The bytes that were read plus the bytes that will be written.
    pub fn bytes_moved(&self) -> u64 {
        self.bytes_before * (1 + u64::from(self.is_changed))
    }
}

impl PartitionLog {
    /// The progress of the rewrite passes so far.
    pub fn rewritten(&self) -> &RewriteProgress {
        static NOTHING: RewriteProgress = RewriteProgress::NOTHING;
        self.rewritten.as_deref().unwrap_or(&NOTHING)
    }

    /// The generation of the key that encrypts new batches; `None` if they are stored unencrypted.
    pub fn writing_generation(&self) -> Option<u32> {
        self.home.engine.log_keys().generation(self.state.id.topic)
    }

    /// Begins a pass, unless one is in progress. The removed-record counts of jobs below `oldest_open` are discarded.
    pub fn begin_rewrite(&mut self, goal: RewriteTarget, oldest_open: u32) -> RewritePass {
        let progress = self.rewritten.get_or_insert_default();
        let up_to = self.state.log_end;
        progress.removed.retain(|order, _| *order >= oldest_open);
        let pass = progress.pass.get_or_insert(RewritePass { goal, next: 0, up_to });
        // After a truncation, later offsets belong to new appends, which a step could replace before they are on disk.
        pass.up_to = pass.up_to.min(up_to);
        *pass
    }

    /// The next step of the pass; `None` at its end. What it reads must be on disk.
    pub fn plan_rewrite(&self) -> Option<RewriteRead> {
        let pass = self.rewritten().pass?;
        let after = self.closed.partition_point(|chunk| chunk.next_offset <= pass.next);
        let chunk = self.closed.get(after).unwrap_or(&self.state.open);
        let from = pass.next.max(chunk.base_offset);
        let up_to = pass.up_to.min(chunk.next_offset);
        (from < up_to).then(|| RewriteRead {
            home: self.home.clone(),
            number: self.number,
            cipher: self.cipher(),
            from,
            up_to,
        })
    }

    /// Stores the result of step number `step`; `done` is called when that is on disk. Returns false, without calling
    /// `done`, if there is nothing to write. The log must not have been truncated or compacted since the read.
    pub fn store_rewritten(
        &mut self,
        run: RewrittenRun,
        step: u32,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<bool, String> {
        let RewrittenRun { from, to, batches, bytes_before, is_changed, removed } = run;
        let at = self.closed.partition_point(|chunk| chunk.next_offset <= from);
        let chunk = *self.closed.get(at).unwrap_or(&self.state.open);
        let mut write = Write::new();
        // Retention may have deleted the chunk.
        if is_changed && chunk.base_offset <= from {
            self.home.check_space(AppendOrigin::Coordinator).map_err(|_| "the disk is full")?;
            let bytes: u64 = batches.iter().map(|(_, batch)| batch.len() as u64).sum();
            write.delete_range(Family::Batches, (keys::batch(self.number, from), keys::batch(self.number, to)));
            batches.into_iter().for_each(|(base, batch)| write.put_checked(keys::batch(self.number, base), batch));
            self.resize_chunk(
                at,
                Chunk { bytes: (chunk.bytes + bytes).saturating_sub(bytes_before), ..chunk },
                &mut write,
            );
            self.home.reserve.note(bytes);
            self.home.tail.forget_below(self.number, to);
            self.is_erased = false;
        }
        let progress = self.rewritten.get_or_insert_default();
        progress.pass.iter_mut().for_each(|pass| pass.next = to);
        removed.into_iter().for_each(|(order, count)| *progress.removed.entry(order).or_default() += count);
        if write.ops.is_empty() && !(step + 1).is_multiple_of(UNSTORED_STEPS_MAX) {
            return Ok(false);
        }
        self.put_rewritten(&mut write);
        self.home.engine.submit(write.when_done(done)).map(|()| true).map_err(|failure| failure.0)
    }

    /// Ends the pass, all steps of which are on disk.
    pub fn finish_rewrite(&mut self) -> Result<(), StorageFailure> {
        self.change_rewritten(|progress| progress.reached = progress.pass.take().map_or(progress.reached, |it| it.goal))
    }

    /// Records that a purge has run since the last pass, so the files no longer contain plaintext of an encrypted log.
    pub fn note_purged(&mut self) -> Result<(), StorageFailure> {
        self.change_rewritten(|progress| progress.is_wholly_encrypted = progress.reached.is_encrypted)
    }

    /// Records the log's target state; call it before the log appends a batch under that state. A log that has never
    /// had a batch reaches the goal immediately. A log that stores plaintext batches from now on no longer counts as
    /// encrypted.
    pub fn aim_at(&mut self, goal: RewriteTarget) -> Result<(), StorageFailure> {
        let is_new = self.state.log_end == 0 && self.rewritten.is_none();
        self.change_rewritten(|progress| {
            if is_new {
                progress.reached = goal;
                progress.is_wholly_encrypted = goal.is_encrypted;
            } else if !goal.is_encrypted {
                progress.mark_plaintext();
            }
        })
    }

    /// Calls `done` when every write that was queued before is on disk.
    pub fn when_written(
        &self,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), StorageFailure> {
        self.home.engine.submit(Write::new().when_done(done))
    }

    /// Records that `write` stores an unencrypted batch, which may happen before [`PartitionLog::aim_at`] is called.
    pub(super) fn record_plaintext(&mut self, write: &mut Write) {
        if self.rewritten.as_mut().is_some_and(|progress| progress.mark_plaintext()) {
            self.put_rewritten(write);
        }
    }

    /// Gives a copy the progress of its source, which no pass has changed since the copy began.
    pub(super) fn adopt_rewritten(&mut self, source: &PartitionLog, write: &mut Write) {
        self.rewritten.clone_from(&source.rewritten);
        if self.rewritten.is_some() {
            self.put_rewritten(write);
        }
    }

    fn change_rewritten(&mut self, change: impl FnOnce(&mut RewriteProgress)) -> Result<(), StorageFailure> {
        let mut progress = self.rewritten().clone();
        let mut write = Write::new();
        change(&mut progress);
        if progress == *self.rewritten() {
            return Ok(());
        }
        self.rewritten = Some(Box::new(progress));
        self.put_rewritten(&mut write);
        self.home.engine.submit(write)
    }

    fn put_rewritten(&self, write: &mut Write) {
        write.put(Family::State, keys::of_log(RowKind::Rewritten, self.number), self.rewritten().encode());
    }

    /// Replaces the closed chunk at this index, or the open one.
    pub(super) fn resize_chunk(&mut self, at: usize, chunk: Chunk, write: &mut Write) {
        if at < self.closed.len() {
            self.put_chunk(&chunk, write);
        }
        let old = std::mem::replace(self.closed.get_mut(at).unwrap_or(&mut self.state.open), chunk);
        self.state.bytes = (self.state.bytes + chunk.bytes).saturating_sub(old.bytes);
        self.put_state(write);
    }
}

impl RewriteRead {
    /// Reads about a megabyte and removes the records that `erasures` match. Encrypts the batches that are plaintext
    /// although the log is encrypted, and re-encrypts those whose key generation is below `retired_below`. Blocking.
    pub fn run(self, erasures: &Erasures, retired_below: u32) -> Result<RewrittenRun, String> {
        let from = self.from;
        let to = self.up_to;
        let (batches, removed) = Default::default();
        let mut run = RewrittenRun { from, to, batches, bytes_before: 0, is_changed: false, removed };
        let mut broken = None;
        let range = (keys::batch(self.number, from), keys::batch(self.number, to));
        let visited = self.home.engine.scan(Family::Batches, range, &mut |key, stored| {
            let taken = validate_stored_batch(self.number, key, &stored).and_then(|header| {
                if run.bytes_before >= CHUNK_BYTES {
                    run.to = header.base_offset;
                    return Ok(false);
                }
                let rewritten = self.rewritten(&stored, erasures, retired_below, &mut run.removed);
                let rewritten = rewritten.map_err(|why| format!("batch at offset {}: {why}", header.base_offset))?;
                run.bytes_before += stored.len() as u64;
                run.is_changed |= rewritten.is_some();
                run.batches.push((header.base_offset, rewritten.unwrap_or(stored)));
                Ok(true)
            });
            taken.map_err(|why| broken = Some(why)) == Ok(true)
        });
        visited.map_err(|failure| failure.0)?;
        broken.map_or(Ok(run), Err)
    }

    /// The new stored form of the batch; `None` if it is unchanged.
    fn rewritten(
        &self,
        stored: &Bytes,
        erasures: &Erasures,
        retired_below: u32,
        removed: &mut RemovedRecords,
    ) -> Result<Option<Bytes>, String> {
        let is_retired = self.cipher.generation_of(stored).is_some_and(|generation| generation < retired_below);
        let has_wrong_key = is_retired || self.cipher.lacks_encryption(stored);
        if !has_wrong_key && !erasures.may_change(stored) {
            return Ok(None);
        }
        let plain = self.cipher.open(stored.clone()).map_err(|error| error.to_string())?;
        let rewritten = erasures.filter(&plain, removed).map_err(|error| error.to_string())?;
        let rewritten = rewritten.or(has_wrong_key.then_some(plain));
        rewritten.map(|batch| self.cipher.store(&batch)).transpose().map_err(|error| error.to_string())
    }
}
