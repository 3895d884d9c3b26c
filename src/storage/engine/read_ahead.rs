//! Read-ahead for rows: the places of the batches that a consumer will probably fetch next. They are looked up with the
//! current fetch, so that a sequential consumer needs one RocksDB seek for several fetches.
//!
//! Invariants: a run holds every row from its first to its last. It is valid only until a commit deletes or moves a
//! row. Commits of puts leave it valid: they append rows, or replace a batch by one with the same offsets. Memory is
//! bounded by a number of rows.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::value_format::ValuePlace;
use crate::keys::Key;

/// Maximum number of runs, one per reader. The oldest is evicted first.
const RUNS_MAX: usize = 128;
pub(super) const RUN_ROWS_MAX: usize = 256;
/// A shorter run is not worth keeping.
const RUN_ROWS_MIN: usize = 8;

/// Rows in order, without a gap.
pub(super) type RowRun = VecDeque<(Key, ValuePlace)>;

#[derive(Default)]
pub(super) struct ReadAhead {
    /// The number of commits that have deleted or moved rows.
    generation: AtomicU64,
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    /// By the first key: the generation, and the rows.
    runs: HashMap<Key, (u64, RowRun)>,
    order: VecDeque<Key>,
}

impl ReadAhead {
    /// The current generation. Read it before looking up rows for a run.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Invalidates all runs, after rows were deleted or moved.
    pub(super) fn invalidate(&self) {
        self.generation.fetch_add(1, Ordering::AcqRel);
    }

    /// The rows from `first` on, if they are known.
    pub(super) fn take(&self, first: &Key) -> Option<RowRun> {
        let mut kept = self.kept.lock();
        let (generation, run) = kept.runs.remove(first)?;
        kept.order.retain(|key| key != first);
        (generation == self.generation()).then_some(run)
    }

    /// Keeps rows that were looked up in `generation`.
    pub(super) fn keep(&self, generation: u64, run: RowRun) {
        let Some(&(first, _)) = run.front().filter(|_| run.len() >= RUN_ROWS_MIN) else { return };
        let mut kept = self.kept.lock();
        if kept.runs.insert(first, (generation, run)).is_none() {
            kept.order.push_back(first);
        }
        while kept.order.len() > RUNS_MAX
            && let Some(oldest) = kept.order.pop_front()
        {
            kept.runs.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys;

    fn run(log: u32, from: i64) -> RowRun {
        let place = |offset: i64| ValuePlace { file: 1, at: offset as u64, length: 1 };
        (from..from + RUN_ROWS_MIN as i64).map(|offset| (keys::batch(log, offset), place(offset))).collect()
    }

    #[test]
    fn a_run_is_found_by_its_first_row_until_a_row_is_deleted() {
        let runs = ReadAhead::default();
        runs.keep(runs.generation(), run(1, 5));
        assert_eq!(runs.take(&keys::batch(1, 6)), None);
        assert_eq!(runs.take(&keys::batch(1, 5)), Some(run(1, 5)));
        assert_eq!(runs.take(&keys::batch(1, 5)), None, "it was taken");
        runs.keep(runs.generation(), run(1, 5));
        runs.invalidate();
        assert_eq!(runs.take(&keys::batch(1, 5)), None);
        let before = runs.generation();
        runs.invalidate();
        runs.keep(before, run(1, 5));
        assert_eq!(runs.take(&keys::batch(1, 5)), None, "looked up before the deletion, kept after it");
    }

    #[test]
    fn the_oldest_go_first() {
        let runs = ReadAhead::default();
        for log in 0..RUNS_MAX as u32 + 1 {
            runs.keep(runs.generation(), run(log, 0));
        }
        assert_eq!(runs.take(&keys::batch(0, 0)), None);
        assert_eq!(runs.take(&keys::batch(1, 0)), Some(run(1, 0)));
        let kept = runs.kept.lock();
        assert_eq!(kept.runs.len(), kept.order.len());
    }
}
