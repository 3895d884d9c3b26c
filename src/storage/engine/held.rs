//! Holds the newest batches in memory, keyed by their location in the value log, so that sealing does not have to read
//! them back. They are the same buffers that were committed, and that the tail cache serves to consumers and followers.
//!
//! Invariant: this is only a cache. Batches that exceed the limit, or that were not selected to be held, are read from
//! the file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use super::value_format::{FileNumber, Position};
use super::values::NewValue;
use crate::keys::LogNumber;

/// Holding starts once `1 / FIRST_HELD_DIVISOR` of a file has been written, so a directory with little write traffic
/// holds nothing.
const FIRST_HELD_DIVISOR: u64 = 128;
/// The memory that a held batch takes in addition to its bytes.
const ENTRY_BYTES: u64 = 128;

/// Limits on the bytes that are held in memory.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct HoldLimits {
    /// A value file is closed once this much of it is held.
    pub window_bytes: u64,
    /// The limit for all files combined. With 0, nothing is held.
    pub bytes_max: u64,
}

/// The held batches of one data directory.
pub(super) struct HeldValues {
    first_held_at: u64,
    total_bytes: Arc<AtomicU64>,
    state: Mutex<HeldFiles>,
}

#[derive(Default)]
struct HeldFiles {
    limits: HoldLimits,
    /// The logs whose batches are not held, because they are expected to be sealed in place.
    skipped: BTreeSet<LogNumber>,
    files: BTreeMap<FileNumber, HeldFile>,
    is_started: bool,
}

/// The held batches of one value file.
#[derive(Default)]
pub(super) struct HeldFile {
    /// The batches with their positions in the file, in ascending order.
    values: Vec<(u64, Bytes)>,
    logs: BTreeMap<LogNumber, u64>,
    bytes: u64,
    total_bytes: Arc<AtomicU64>,
}

impl HeldValues {
    pub(super) fn new(file_bytes: u64, limits: HoldLimits) -> HeldValues {
        let state = Mutex::new(HeldFiles { limits, ..HeldFiles::default() });
        HeldValues { first_held_at: file_bytes / FIRST_HELD_DIVISOR, total_bytes: Arc::default(), state }
    }

    /// Keeps the values of the commit at `position`. Returns true if its file should be closed.
    pub(super) fn hold(&self, position: Position, values: Vec<NewValue>, is_appends: bool) -> bool {
        let HeldFiles { limits, skipped, files, is_started } = &mut *self.state.lock();
        *is_started |= position.at >= self.first_held_at;
        if limits.bytes_max == 0 || values.is_empty() || !*is_started {
            return false;
        }
        // A batch keeps its whole buffer alive, so it is copied if other batches in that buffer might not be held.
        let is_shared = is_appends && skipped.is_empty();
        let file = files.entry(position.file).or_default();
        file.total_bytes = self.total_bytes.clone();
        let mut at = position.first_value();
        for NewValue { log, bytes, .. } in values {
            let length = bytes.len() as u64;
            if self.bytes() + length + ENTRY_BYTES <= limits.bytes_max && !skipped.contains(&log) {
                self.total_bytes.fetch_add(length + ENTRY_BYTES, Ordering::Relaxed);
                file.bytes += length + ENTRY_BYTES;
                *file.logs.entry(log).or_default() += length;
                file.values.push((at, if is_shared { bytes } else { Bytes::copy_from_slice(&bytes) }));
            }
            at += length;
        }
        file.bytes >= limits.window_bytes
    }

    /// Hands over the batches of a closed file. They count against the limit until they are dropped.
    pub(super) fn take(&self, number: FileNumber) -> HeldFile {
        self.state.lock().files.remove(&number).unwrap_or_default()
    }

    /// True if a file before `active` was written while holding was enabled.
    pub(super) fn has_closed_file(&self, active: FileNumber) -> bool {
        self.state.lock().files.range(..active).next().is_some()
    }

    /// Sets the limits. With a limit of 0, all held batches are dropped.
    pub(super) fn set_limits(&self, limits: HoldLimits) {
        let mut state = self.state.lock();
        state.limits = limits;
        state.is_started &= limits.bytes_max > 0;
        let dropped = (limits.bytes_max == 0).then(|| std::mem::take(&mut state.files));
        // Commits must not wait while the memory is freed.
        drop(state);
        drop(dropped);
    }

    pub(super) fn set_skipped(&self, logs: BTreeSet<LogNumber>) {
        self.state.lock().skipped = logs;
    }

    /// True if more than three quarters of the limit are in use.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.bytes() > self.state.lock().limits.bytes_max / 4 * 3
    }

    /// The memory that is in use.
    pub(super) fn bytes(&self) -> u64 {
        self.total_bytes.load(Ordering::Relaxed)
    }
}

impl HeldFile {
    /// The bytes that are held for a log, including batches that have since been deleted.
    pub(super) fn bytes_of(&self, log: LogNumber) -> u64 {
        self.logs.get(&log).copied().unwrap_or(0)
    }

    /// The held batches at or after byte `at` of the file, each with its position.
    pub(super) fn starting_at(&self, at: u64) -> &[(u64, Bytes)] {
        &self.values[self.values.partition_point(|(start, _)| *start < at)..]
    }
}

impl Drop for HeldFile {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COST: u64 = 100 + ENTRY_BYTES;

    fn values(logs: &[LogNumber]) -> Vec<NewValue> {
        logs.iter().map(|log| NewValue { log: *log, bytes: vec![*log as u8; 100].into(), is_checked: false }).collect()
    }

    #[test]
    fn values_are_held_unless_they_were_skipped_or_did_not_fit() {
        let held = HeldValues::new(1024, HoldLimits { window_bytes: 3 * COST, bytes_max: 4 * COST });
        let commits = [16, 1000].map(|at| Position { file: 1, at });
        held.set_skipped([2].into());
        assert!(!held.hold(commits[0], values(&[1, 2, 3]), true));
        assert!(held.hold(commits[1], values(&[4, 5, 6]), true), "the window is full");
        assert_eq!([1, 2].map(|active| held.has_closed_file(active)), [false, true]);
        let file = held.take(1);
        let [first, second] = commits.map(Position::first_value);
        let found: Vec<_> = file.starting_at(first + 100).iter().map(|(at, bytes)| (*at, bytes[0])).collect();
        assert_eq!(found, [(first + 200, 3), (second, 4), (second + 100, 5)]);
        assert_eq!((file.bytes_of(1), file.bytes_of(6), held.bytes()), (100, 0, 4 * COST));
        drop(file);
        assert_eq!(held.bytes(), 0);
    }

    #[test]
    fn a_batch_is_copied_only_if_it_could_keep_much_other_memory_alive() {
        for (is_appends, skipped, is_shared) in [(true, None, true), (true, Some(2), false), (false, None, false)] {
            let held = HeldValues::new(1024, HoldLimits { window_bytes: COST, bytes_max: COST });
            held.set_skipped(skipped.into_iter().collect());
            let values = values(&[1]);
            let committed = values[0].bytes.clone();
            held.hold(Position { file: 1, at: 16 }, values, is_appends);
            assert_eq!(held.take(1).starting_at(0)[0].1.as_ptr() == committed.as_ptr(), is_shared);
        }
    }
}
