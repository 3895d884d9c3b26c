//! Reads a range of batches. Their rows are looked up first, so that batches that are adjacent on disk are read
//! together.
//!
//! Invariants: batches are visited in order, and a batch that exists for the whole duration of the read is never
//! skipped. A block with a damaged batch header is returned as a single empty value, which no caller can mistake for a
//! batch.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::batch_rows::{BatchId, BatchRow, key_of};
use super::blocks::SealedBlock;
use super::plan::{self, BatchSource, PlanLimits, ReadPlan};
use super::reads::{self, GAP_MAX, is_near};
use super::store::Store;
use super::value_format::{SEALED, ValueLocation};
use super::write::{StorageFailure, io_failure};
use ottla_base::ids::WallMillis;

/// The bytes of batches that a scan reads in its first step, and the maximum that any read takes in one step.
const STEP_BYTES_MIN: u64 = 64 << 10;
const STEP_BYTES_MAX: u64 = 4 << 20;
/// The bytes of blocks past the end of a fetch that are looked up for read-ahead.
pub(super) const READ_AHEAD_BYTES: u64 = 2 << 20;
/// The maximum number of separate reads in one step. A fetch ends after a step that reaches this limit, or after
/// `FETCH_TIME_MAX`.
pub(super) const STEP_READS_MAX: usize = 128;
const FETCH_TIME_MAX: Duration = Duration::from_millis(100);
/// In a value file, a block smaller than this is read like an unsealed batch.
const SORTED_BYTES_MIN: u32 = 64 << 10;

/// A visitor that receives a batch's key and bytes, and returns whether to continue.
pub(super) type BatchVisitor<'a> = dyn FnMut(&[u8], Bytes) -> bool + 'a;

/// Visits the batches in `ids`. Batches whose timestamps are all below `since` may be skipped.
pub(super) fn scan(
    store: &Store,
    ids: Range<BatchId>,
    since: WallMillis,
    visit: &mut BatchVisitor<'_>,
) -> Result<(), StorageFailure> {
    BatchRead { store, ids, since, fetch: None, visit, held: None, bytes: 0, begin: None }.run().map(drop)
}

/// See [`super::Engine::batches_from_floor`].
pub(super) fn fetch(
    store: &Store,
    ids: Range<BatchId>,
    at: BatchId,
    bytes: u64,
    visit: &mut BatchVisitor<'_>,
) -> Result<Option<u64>, StorageFailure> {
    let fetch = Some(FetchLimits { at, bytes: bytes.max(1), is_past_floor: false });
    let read = BatchRead { store, ids, since: WallMillis::MIN, fetch, visit, held: None, bytes: 0, begin: None };
    Ok(read.run()?.map(|first| store.values.written_since(first).unwrap_or(u64::MAX)))
}

#[derive(Clone, Copy)]
struct FetchLimits {
    at: BatchId,
    bytes: u64,
    /// A batch at or after `at` was visited, so the fetch may end early.
    is_past_floor: bool,
}

struct BatchRead<'a, 'b> {
    store: &'a Store,
    /// The range that remains to be read.
    ids: Range<BatchId>,
    since: WallMillis,
    fetch: Option<FetchLimits>,
    visit: &'a mut BatchVisitor<'b>,
    /// The last batch seen so far that starts before the fetch offset.
    held: Option<(BatchId, Bytes)>,
    /// The number of bytes visited, and the location of the first batch.
    bytes: u64,
    begin: Option<ValueLocation>,
}

impl BatchRead<'_, '_> {
    /// Performs the read and returns the location of the first batch.
    fn run(mut self) -> Result<Option<ValueLocation>, StorageFailure> {
        let mut is_first = true;
        let mut missing = None;
        let env = self.store.files.env();
        let deadline = env.now() + FETCH_TIME_MAX;
        if self.store.files.reading().is_stalled() {
            // Each further read would block one more thread.
            return Err(StorageFailure("disk reads are stalled".into()));
        }
        while !self.ids.is_empty() {
            let left = self.fetch.and_then(|fetch| fetch.bytes.checked_sub(self.bytes));
            let step = left.map_or(self.bytes.max(STEP_BYTES_MIN), |left| left.saturating_add(1)).min(STEP_BYTES_MAX);
            let ReadPlan { located, end } = self.plan(step, std::mem::take(&mut is_first))?;
            let (count, reads) = self.count_to_read(&located, step);
            let (now, later) = located.split_at(count);
            self.ids.start = later.first().map_or(end, |next| next.ids().start);
            let mut read = self.read(now, later)?.into_iter();
            for located in now {
                let bytes = match located {
                    BatchSource::Batch(_, BatchRow::Inline(batch)) => Some(batch.clone()),
                    _ => read.next().flatten(),
                };
                let Some(bytes) = bytes else {
                    // The file was deleted after the row was read, so the row must have changed. If it has not, the
                    // file is lost.
                    let earlier = std::mem::replace(&mut missing, located.place());
                    if let Some(place) = earlier.filter(|place| missing == Some(*place)) {
                        self.store.files.damage().report(place.file, &"the file is missing");
                        let path = self.store.files.path(place.file);
                        return Err(StorageFailure(format!("{} is missing", path.display())));
                    }
                    self.ids.start = located.ids().start;
                    break;
                };
                if !self.visit_batches(located, bytes) {
                    return Ok(self.begin);
                }
            }
            let is_at_end = later.first().is_some_and(|next| self.may_end(self.bytes, next));
            if self.fetch.is_some_and(|fetch| fetch.is_past_floor)
                && (is_at_end || reads == STEP_READS_MAX || env.now() >= deadline)
            {
                break;
            }
        }
        self.release_held();
        Ok(self.begin)
    }

    fn plan(&mut self, step: u64, is_first: bool) -> Result<ReadPlan, StorageFailure> {
        let _pending = self.store.files.reading().begin();
        let view = self.store.view_for_readers()?;
        // A lookup of a single batch is not a sequential consumer, so it needs no read-ahead.
        let ahead = if self.fetch.is_some_and(|fetch| fetch.bytes >= STEP_BYTES_MIN) { READ_AHEAD_BYTES } else { 0 };
        let limits = PlanLimits { read_ahead_bytes: ahead, since: self.since, ..PlanLimits::of(step) };
        match self.fetch.filter(|_| is_first) {
            Some(FetchLimits { at, .. }) => plan::plan_from_floor(&*view, self.ids.clone(), at, limits),
            None => plan::plan(&*view, self.ids.clone(), limits),
        }
    }

    /// Returns how many entries of `located` are read in a step of about `step` bytes, and how many separate reads that
    /// takes.
    fn count_to_read(&self, located: &[BatchSource], step: u64) -> (usize, usize) {
        let mut bytes = 0;
        let mut reads = 0;
        let mut last = None::<ValueLocation>;
        for (index, next) in located.iter().enumerate() {
            let is_apart = |place| !last.is_some_and(|last| is_near(&last, &place, GAP_MAX));
            let needed = usize::from(next.place().is_some_and(is_apart));
            let is_full = bytes >= step || reads + needed > STEP_READS_MAX;
            if bytes > 0 && (is_full || self.may_end(self.bytes + bytes, next)) {
                return (index, reads);
            }
            bytes += next.bytes();
            reads += needed;
            last = next.place();
        }
        (located.len(), reads)
    }

    /// True if a fetch that already has `bytes` bytes should end before `next`, which the next fetch would otherwise
    /// read again. A short response pays off if the block fits into that next fetch.
    fn may_end(&self, bytes: u64, next: &BatchSource) -> bool {
        self.fetch.filter(|_| is_sorted(next)).is_some_and(|fetch| {
            bytes + next.bytes() > fetch.bytes && (2 * bytes >= fetch.bytes || next.bytes() <= fetch.bytes)
        })
    }

    fn read(&self, now: &[BatchSource], later: &[BatchSource]) -> Result<Vec<Option<Bytes>>, StorageFailure> {
        let mut places: Vec<_> = now.iter().filter_map(BatchSource::place).collect();
        let count = places.len();
        places.extend(later.iter().take_while(|next| is_sorted(next)).filter_map(BatchSource::place));
        let files = &self.store.files;
        let read = reads::prefetch(files, &places, count).and_then(|()| reads::read(files, &places[..count]));
        read.map_err(io_failure("read a batch"))
    }

    /// Visits the batches in the `bytes` that were read. Returns whether to continue.
    fn visit_batches(&mut self, located: &BatchSource, bytes: Bytes) -> bool {
        self.begin = self.begin.or(located.place());
        match located {
            BatchSource::Batch(id, _) => self.offer(*id, bytes),
            BatchSource::Block(block) => self.visit_block(block, &bytes),
        }
    }

    fn visit_block(&mut self, block: &SealedBlock, bytes: &Bytes) -> bool {
        let Some(batches) = block.batches(bytes) else { return self.offer(block.ids.start, Bytes::new()) };
        // A small response must not keep a whole block in memory.
        let is_copied = batches.len() > 1 && self.fetch.is_some_and(|fetch| fetch.bytes < bytes.len() as u64 / 2);
        let floor =
            self.fetch.map_or(0, |fetch| batches.partition_point(|(id, _)| *id <= fetch.at.min(block.ids.end - 1)));
        batches.into_iter().skip(floor.saturating_sub(1)).filter(|(id, _)| block.ids.contains(id)).all(|(id, range)| {
            self.offer(id, if is_copied { Bytes::copy_from_slice(&bytes[range]) } else { bytes.slice(range) })
        })
    }

    fn offer(&mut self, id: BatchId, batch: Bytes) -> bool {
        if let Some(fetch) = &mut self.fetch {
            if id < fetch.at {
                self.held = Some((id, batch));
                return true;
            }
            fetch.is_past_floor = true;
            if id == fetch.at {
                self.held = None;
            }
        }
        self.bytes += batch.len() as u64;
        self.release_held() && (self.visit)(key_of(id).as_slice(), batch)
    }

    fn release_held(&mut self) -> bool {
        self.held.take().is_none_or(|(id, batch)| (self.visit)(key_of(id).as_slice(), batch))
    }
}

/// True for a block that is likely to be followed on disk by more data of the same log.
pub(super) fn is_sorted(located: &BatchSource) -> bool {
    matches!(located, BatchSource::Block(it) if it.place.file & SEALED != 0 || it.place.length >= SORTED_BYTES_MIN)
}
