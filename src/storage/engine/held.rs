//! Copies of the newest batches in memory, by their place in the value log, so that sealing need not read them back.
//!
//! Invariant: the copies are only a cache. What is beyond the limit, or was not asked for, is read from the file.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::direct::{Aligned, LARGE_PAGE, Pool};
use super::value_format::{FileNumber, Position, ValuePlace};
use super::values::NewValue;
use crate::keys::LogNumber;

/// A directory that writes little needs no pages: holding starts once one part in this many of a file is written.
const FIRST_HELD_SHARE: u64 = 128;

/// How much is held.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct HoldLimits {
    /// A value file is closed once this much of it is held.
    pub window_bytes: u64,
    /// For all files together. With 0, nothing is held.
    pub bytes_max: u64,
}

/// The copies of one data directory.
pub(super) struct HeldValues {
    page_bytes: usize,
    first_held_at: u64,
    pool: Arc<Pool>,
    state: Mutex<HeldFiles>,
}

#[derive(Default)]
struct HeldFiles {
    limits: HoldLimits,
    /// The logs that are expected to stay in place.
    skipped: BTreeSet<LogNumber>,
    files: BTreeMap<FileNumber, HeldFile>,
    is_started: bool,
}

/// The copies of one value file.
#[derive(Default)]
pub(super) struct HeldFile {
    /// All but the last have the same size.
    pages: Vec<Bytes>,
    /// The page that is being filled.
    open: Option<Aligned>,
    bytes: usize,
    /// The position of each stretch in the file, and in the pages. It ends where the next one begins in the pages.
    extents: Vec<(u64, usize)>,
    logs: BTreeMap<LogNumber, u64>,
}

impl HeldValues {
    pub(super) fn new(file_bytes: u64, limits: HoldLimits) -> HeldValues {
        let page_bytes = (file_bytes as usize / 16).clamp(1, LARGE_PAGE);
        let state = Mutex::new(HeldFiles { limits, ..HeldFiles::default() });
        let first_held_at = file_bytes / FIRST_HELD_SHARE;
        HeldValues { page_bytes, first_held_at, pool: Pool::new(page_bytes), state }
    }

    /// Copies the values of the commit at `position`. Returns true if its file should be closed.
    pub(super) fn hold(&self, position: Position, values: &[NewValue]) -> bool {
        let HeldFiles { limits, skipped, files, is_started } = &mut *self.state.lock();
        *is_started |= position.at >= self.first_held_at;
        if limits.bytes_max == 0 || values.is_empty() || !*is_started {
            return false;
        }
        let (file, mut at) = (files.entry(position.file).or_default(), position.first_value());
        for value in values {
            let fits = ((self.pool.shared() + 1) * self.page_bytes + value.bytes.len()) as u64 <= limits.bytes_max;
            if fits && !skipped.contains(&value.log) {
                self.copy(file, at, value);
            }
            at += value.bytes.len() as u64;
        }
        file.bytes as u64 >= limits.window_bytes
    }

    fn copy(&self, file: &mut HeldFile, at: u64, value: &NewValue) {
        if file.extents.last().is_none_or(|(start, offset)| start + (file.bytes - offset) as u64 != at) {
            file.extents.push((at, file.bytes));
        }
        *file.logs.entry(value.log).or_default() += value.bytes.len() as u64;
        let mut rest = &value.bytes[..];
        while !rest.is_empty() {
            let page = file.open.get_or_insert_with(|| self.pool.take());
            let free = &mut page.as_mut_slice()[file.bytes % self.page_bytes..];
            let (part, later) = rest.split_at(free.len().min(rest.len()));
            free[..part.len()].copy_from_slice(part);
            (file.bytes, rest) = (file.bytes + part.len(), later);
            if file.bytes.is_multiple_of(self.page_bytes) {
                file.pages.extend(file.open.take().map(|page| self.pool.share(page)));
            }
        }
    }

    /// Hands over the copies of a closed file. They count against the limit until they are dropped.
    pub(super) fn take(&self, number: FileNumber) -> HeldFile {
        let mut file = self.state.lock().files.remove(&number).unwrap_or_default();
        file.pages.extend(file.open.take().map(|page| self.pool.share(page)));
        file
    }

    /// True if a file before `active` was written while holding was on.
    pub(super) fn has_closed_file(&self, active: FileNumber) -> bool {
        self.state.lock().files.range(..active).next().is_some()
    }

    /// With a limit of 0, all copies are dropped.
    pub(super) fn set_limits(&self, limits: HoldLimits) {
        let mut state = self.state.lock();
        state.limits = limits;
        if limits.bytes_max == 0 {
            let files = std::mem::take(&mut state.files);
            state.is_started = false;
            drop(state);
            drop(files);
            self.free_unused();
        }
    }

    pub(super) fn set_skipped(&self, logs: BTreeSet<LogNumber>) {
        self.state.lock().skipped = logs;
    }

    /// Returns the pages that hold nothing to the system.
    pub(super) fn free_unused(&self) {
        self.pool.clear();
    }

    /// Bytes of the full pages that are in use.
    pub(super) fn bytes(&self) -> u64 {
        (self.pool.shared() * self.page_bytes) as u64
    }
}

impl HeldFile {
    /// The bytes that were copied of a log, including those of batches that were deleted since.
    pub(super) fn bytes_of(&self, log: LogNumber) -> u64 {
        self.logs.get(&log).copied().unwrap_or(0)
    }

    /// The bytes at `place`, if all of them are held.
    pub(super) fn read(&self, place: ValuePlace) -> Option<Cow<'_, [u8]>> {
        let index = self.extents.partition_point(|(start, _)| *start <= place.at).checked_sub(1)?;
        let ((start, offset), next) = (self.extents[index], self.extents.get(index + 1));
        let from = offset + usize::try_from(place.at - start).ok()?;
        let to = Some(from + place.length as usize).filter(|to| *to <= next.map_or(self.bytes, |next| next.1))?;
        let page_bytes = self.pages.first().filter(|_| from < to)?.len();
        let mut parts = (from / page_bytes..to.div_ceil(page_bytes)).map(|page| {
            let begin = page * page_bytes;
            &self.pages[page][from.max(begin) - begin..to.min(begin + page_bytes) - begin]
        });
        if parts.len() == 1 { parts.next().map(Cow::Borrowed) } else { Some(parts.collect::<Vec<_>>().concat().into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(logs: &[LogNumber]) -> Vec<NewValue> {
        logs.iter().map(|log| NewValue { log: *log, bytes: vec![*log as u8; 100].into(), is_checked: false }).collect()
    }

    /// The first byte of each of the commit's values that is held whole.
    fn held(file: &HeldFile, commit: Position, count: u64) -> Vec<Option<u8>> {
        let place = |index| ValuePlace { file: 1, at: commit.first_value() + 100 * index, length: 100 };
        let read = |index| file.read(place(index)).inspect(|bytes| assert_eq!(bytes[..], [bytes[0]; 100]));
        (0..count).map(|index| read(index).map(|bytes| bytes[0])).collect()
    }

    #[test]
    fn values_are_read_across_pages_unless_they_were_skipped_or_did_not_fit() {
        let values_held = HeldValues::new(1024, HoldLimits { window_bytes: 350, bytes_max: 450 });
        let commits = [16, 1000].map(|at| Position { file: 1, at });
        values_held.set_skipped([2].into());
        assert!(!values_held.hold(commits[0], &values(&[1, 2, 3])));
        assert!(values_held.hold(commits[1], &values(&[4, 5, 6])), "the window is full");
        assert_eq!([1, 2].map(|active| values_held.has_closed_file(active)), [false, true]);
        let file = values_held.take(1);
        assert_eq!(held(&file, commits[0], 4), [Some(1), None, Some(3), None]);
        assert_eq!(held(&file, commits[1], 3), [Some(4), Some(5), None]);
        assert_eq!((file.bytes_of(3), file.bytes_of(6), values_held.bytes()), (100, 0, 448));
        drop(file);
        assert_eq!(values_held.bytes(), 0);
    }
}
