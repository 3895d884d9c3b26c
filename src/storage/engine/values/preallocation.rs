//! Preallocation: zeros are written after the last group, so that the next commits overwrite instead of appending.
//!
//! The fsync of a write that extends a file also writes its inode and extents, or commits the file system's journal.
//! For a small commit, that takes longer than writing the data itself. Zeros cost disk traffic, so they are written
//! only for small commits, and only while no commit is waiting.
//!
//! Invariants: no byte of a group is overwritten. At most a megabyte is written at a time. The space is released when
//! the disk cannot hold all of it, when the file is closed, and at a clean shutdown.

use std::io;
use std::ops::Range;
use std::sync::LazyLock;

use crate::engine::direct::{AlignedBuffer, HUGE_PAGE_BYTES};
use crate::engine::disk::{BLOCK, DiskFile};
use crate::engine::full::{ignore_disk_full, is_full};

/// Zeros are written only while the average group is at most this large, and once the file has reached this size.
const SMALL_GROUP_BYTES: u64 = 64 << 10;
/// Zeros are written for this many groups at a time. The number is small, because the next commit may wait for them.
const ZEROED_GROUPS: u64 = 16;
const ZEROED_BYTES_MIN: u64 = 128 << 10;

/// Never written to, so the kernel backs it with its shared zero page.
static ZEROS: LazyLock<AlignedBuffer> = LazyLock::new(|| AlignedBuffer::large(HUGE_PAGE_BYTES));

/// The preallocation state of the active file.
#[derive(Default)]
pub(super) struct Preallocation {
    /// The moving average of the group size.
    group_bytes: u64,
    zeros_end: u64,
}

impl Preallocation {
    /// The state of a file whose first `length` bytes are allocated already.
    pub(super) fn over(length: u64) -> Preallocation {
        Preallocation { zeros_end: length, ..Preallocation::default() }
    }

    pub(super) fn record_group(&mut self, bytes: u64) {
        self.group_bytes = if self.group_bytes == 0 { bytes } else { (7 * self.group_bytes + bytes) / 8 };
    }

    /// Writes and syncs zeros after `end`, if the next group needs them, and returns how many. A full disk is not an
    /// error; the next attempt is made once the groups have passed the range that failed.
    pub(super) fn extend(&mut self, file: &dyn DiskFile, end: u64, file_bytes_max: u64) -> io::Result<u64> {
        let Some(zeros) = self.next_zeros(end, file_bytes_max) else { return Ok(0) };
        match file.write(&ZEROS.as_ref()[..(zeros.end - zeros.start) as usize], zeros.start) {
            Err(error) if is_full(&error) => ignore_disk_full(file.set_length(zeros.start)).map(|()| 0),
            written => written.and_then(|()| file.sync()).map(|()| zeros.end - zeros.start),
        }
    }

    fn next_zeros(&mut self, end: u64, file_bytes_max: u64) -> Option<Range<u64>> {
        let is_needed = self.group_bytes <= SMALL_GROUP_BYTES && end + 2 * self.group_bytes > self.zeros_end;
        if !is_needed || end < SMALL_GROUP_BYTES {
            return None;
        }
        let start = end.next_multiple_of(BLOCK as u64).max(self.zeros_end);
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
        let mut prepared = Preallocation::default();
        let mut at = 16;
        let mut length = 0;
        let mut enlarging = 0;
        let mut zeroed = 0;
        for size in sizes {
            at += size;
            enlarging += usize::from(at > length);
            length = length.max(at.next_multiple_of(BLOCK as u64));
            prepared.record_group(size);
            if let Some(zeros) = prepared.next_zeros(at, file_bytes_max) {
                assert_eq!(zeros.start, length, "right behind all that was written");
                assert!(zeros.end % BLOCK as u64 == 0 && zeros.end < file_bytes_max + BLOCK as u64);
                assert!(zeros.end - zeros.start <= 1 << 20);
                length = zeros.end;
                zeroed = zeroed + zeros.end - zeros.start;
            }
        }
        (enlarging, zeroed)
    }

    #[test]
    fn only_the_first_small_groups_enlarge_their_file() {
        assert_eq!(check([1300; 10_000], 1 << 30).0, 17);
        assert_eq!(check([40_000; 1000], 1 << 30).0, 2);
    }

    #[test]
    fn large_groups_and_short_files_are_written_once() {
        assert_eq!(check([100_000; 1000], 1 << 30).1, 0);
        assert_eq!(check([300_000, 200, 200].repeat(300), 1 << 30).1, 0, "with commits of offsets between them");
        assert_eq!(check([200; 300], 1 << 30).1, 0);
    }

    proptest! {
        #[test]
        fn zeros_never_cover_a_group(
            sizes in prop::collection::vec(prop_oneof![9 => 30..5000u64, 1 => 30..500_000u64], 1..300),
            file_bytes_max in 1..4u64 << 20,
        ) {
            let written: u64 = sizes.iter().sum();
            prop_assert!(check(sizes, file_bytes_max).1 <= written + (1 << 20) + 3 * SMALL_GROUP_BYTES);
        }
    }
}
