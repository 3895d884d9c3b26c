//! Preallocation: zeros are written after the last group, so that the next commits overwrite instead of appending.
//!
//! The fsync of a write that extends a file also writes its inode and extents, or commits the file system's journal.
//! For a small commit that takes longer than the data itself. For large commits the write amplification is not worth
//! it.
//!
//! Invariants: no byte of a group is overwritten. At most a megabyte is written at a time. The space is released when
//! the disk cannot hold all of it, when the file is closed, and at a clean shutdown.

use std::io;
use std::ops::Range;
use std::sync::LazyLock;

use crate::engine::direct::{Aligned, LARGE_PAGE};
use crate::engine::disk::DiskFile;
use crate::engine::full::{is_full, unless_full};
use crate::engine::volume::BLOCK;
use crate::keys::LogNumber;

/// Zeros are written only while the average group is at most this large, and once the file has reached this size.
const SMALL_GROUP_BYTES: u64 = 64 << 10;
/// The same if the groups go to changing logs. Sealing writes those batches again, and zeros would be a third time.
const SMALL_MIXED_GROUP_BYTES: u64 = 8 << 10;
/// Zeros are written for this many groups at a time. The number is small, because one commit waits for them.
const ZEROED_GROUPS: u64 = 16;
const ZEROED_BYTES_MIN: u64 = 128 << 10;

/// Never written to, so the kernel backs it with its shared zero page.
static ZEROS: LazyLock<Aligned> = LazyLock::new(|| Aligned::large(LARGE_PAGE));

/// The preallocation state of the active file.
#[derive(Default)]
pub(super) struct Preallocation {
    /// The moving average of the group size.
    group_bytes: u64,
    zeros_end: u64,
    /// The log of the last group, and how many of the recent ones went to another than the one before, out of 256.
    log: Option<LogNumber>,
    changes: u32,
}

impl Preallocation {
    /// The state of a file whose first `length` bytes are allocated already.
    pub(super) fn over(length: u64) -> Preallocation {
        Preallocation { zeros_end: length, ..Preallocation::default() }
    }

    /// Records the log of the next group's first batch.
    pub(super) fn note_log(&mut self, log: LogNumber) {
        let has_changed = self.log.replace(log).is_some_and(|before| before != log);
        self.changes = self.changes * 7 / 8 + 32 * u32::from(has_changed);
    }

    /// Writes zeros after `group`, if the next one needs them, and returns how many. Call it before the fsync. A full
    /// disk is not an error; the next attempt is made once the groups have passed the range that failed.
    pub(super) fn extend(&mut self, file: &dyn DiskFile, group: Range<u64>, file_bytes_max: u64) -> io::Result<u64> {
        let Some(zeros) = self.next_zeros(group, file_bytes_max) else { return Ok(0) };
        match file.write(&ZEROS.as_ref()[..(zeros.end - zeros.start) as usize], zeros.start) {
            Err(error) if is_full(&error) => unless_full(file.set_length(zeros.start)).map(|()| 0),
            written => written.map(|()| zeros.end - zeros.start),
        }
    }

    fn next_zeros(&mut self, group: Range<u64>, file_bytes_max: u64) -> Option<Range<u64>> {
        let bytes = group.end - group.start;
        self.group_bytes = if self.group_bytes == 0 { bytes } else { (7 * self.group_bytes + bytes) / 8 };
        let bytes_max = if self.changes < 128 { SMALL_GROUP_BYTES } else { SMALL_MIXED_GROUP_BYTES };
        let is_needed = self.group_bytes <= bytes_max && group.end + self.group_bytes > self.zeros_end;
        if !is_needed || group.end < SMALL_GROUP_BYTES {
            return None;
        }
        let start = group.end.next_multiple_of(BLOCK as u64).max(self.zeros_end);
        let end = start + (ZEROED_GROUPS * self.group_bytes).max(ZEROED_BYTES_MIN);
        self.zeros_end = end.min(file_bytes_max).next_multiple_of(BLOCK as u64).max(self.zeros_end);
        Some(start..self.zeros_end).filter(|zeros| !zeros.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// How many groups of these sizes extend their file, and how many bytes of zeros are written.
    fn check(sizes: impl IntoIterator<Item = u64>, file_bytes_max: u64) -> (usize, u64) {
        let (mut prepared, mut at, mut length, mut enlarging, mut zeroed) = (Preallocation::default(), 16, 0, 0, 0);
        for size in sizes {
            let (group, before) = (at..at + size, length);
            at = group.end;
            length = length.max(at.next_multiple_of(BLOCK as u64));
            if let Some(zeros) = prepared.next_zeros(group, file_bytes_max) {
                assert_eq!(zeros.start, length, "right behind all that was written");
                assert!(zeros.end % BLOCK as u64 == 0 && zeros.end < file_bytes_max + BLOCK as u64);
                assert!(zeros.end - zeros.start <= 1 << 20);
                (length, zeroed) = (zeros.end, zeroed + zeros.end - zeros.start);
            }
            enlarging += usize::from(length > before);
        }
        (enlarging, zeroed)
    }

    #[test]
    fn few_small_groups_enlarge_their_file() {
        assert!(check([1300; 10_000], 1 << 30).0 < 120);
        assert!(check([40_000; 1000], 1 << 30).0 < 70);
    }

    #[test]
    fn large_groups_and_short_files_are_written_once() {
        assert_eq!(check([100_000; 1000], 1 << 30).1, 0);
        assert_eq!(check([300_000, 200, 200].repeat(300), 1 << 30).1, 0, "with commits of offsets between them");
        assert_eq!(check([200; 300], 1 << 30).1, 0);
    }

    #[test]
    fn groups_of_changing_logs_get_zeros_only_if_they_are_very_small() {
        for (size, logs, gets_zeros) in [(16_000, 1, true), (16_000, 500, false), (1300, 500, true)] {
            let mut prepared = Preallocation::default();
            let mut zeros = (0..1000).map(|number| {
                prepared.note_log(number % logs);
                prepared.next_zeros(u64::from(number) * size..u64::from(number + 1) * size, 1 << 30)
            });
            assert_eq!(zeros.by_ref().skip(100).any(|zeros| zeros.is_some()), gets_zeros, "{size} {logs}");
        }
    }

    proptest! {
        #[test]
        fn zeros_never_cover_a_group(
            sizes in prop::collection::vec(prop_oneof![9 => 30..5000u64, 1 => 30..500_000u64], 1..300),
            file_bytes_max in 1..4u64 << 20,
        ) {
            let written: u64 = sizes.iter().sum();
            prop_assert!(check(sizes, file_bytes_max).1 <= written + (1 << 20) + SMALL_GROUP_BYTES);
        }
    }
}
