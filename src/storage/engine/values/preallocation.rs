//! Zeros behind the last group, written ahead so that the next groups overwrite them.
//!
//! The sync of a write that enlarges a file also writes its inode and extents, or commits the journal. For a small
//! group that takes longer than the group itself. Large groups are not worth writing twice.
//!
//! Invariants: no byte of a group is touched. At most a megabyte is written at a time; its space is given back when
//! the disk has no room for all of it, when the file is closed, and at a clean stop.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use crate::engine::direct::{Aligned, LARGE_PAGE};
use crate::engine::full::{is_full, unless_full};
use crate::engine::volume::BLOCK;

/// The largest usual size of groups that overwrite zeros. A shorter file gets none.
const SMALL_GROUP_BYTES: u64 = 64 << 10;
/// Zeros are written for so many groups at a time. One group waits for them, so they are few.
const ZEROED_GROUPS: u64 = 16;
const ZEROED_BYTES_MIN: u64 = 128 << 10;

/// Never written to, so the kernel maps its own page of zeros.
static ZEROS: LazyLock<Aligned> = LazyLock::new(|| Aligned::large(LARGE_PAGE));

/// The zeros of the file that is being written.
#[derive(Default)]
pub(super) struct Preallocation {
    /// The size of groups, smoothed.
    group_bytes: u64,
    zeros_end: u64,
}

impl Preallocation {
    /// Writes zeros behind the `group` that was just written, if the next one needs them. To be called before its
    /// sync. A disk without room for them is no error, and is not asked again until groups have passed their end.
    pub(super) fn extend(&mut self, file: &File, group: Range<u64>, file_bytes_max: u64) -> io::Result<()> {
        let Some(zeros) = self.next_zeros(group, file_bytes_max) else { return Ok(()) };
        match file.write_all_at(&ZEROS.as_ref()[..(zeros.end - zeros.start) as usize], zeros.start) {
            Err(error) if is_full(&error) => unless_full(file.set_len(zeros.start)),
            written => written,
        }
    }

    fn next_zeros(&mut self, group: Range<u64>, file_bytes_max: u64) -> Option<Range<u64>> {
        let bytes = group.end - group.start;
        self.group_bytes = if self.group_bytes == 0 { bytes } else { (7 * self.group_bytes + bytes) / 8 };
        let is_needed = self.group_bytes <= SMALL_GROUP_BYTES && group.end + self.group_bytes > self.zeros_end;
        if !is_needed || group.end < SMALL_GROUP_BYTES {
            return None;
        }
        let start = group.end.next_multiple_of(BLOCK as u64).max(self.zeros_end);
        let end = start + (ZEROED_GROUPS * self.group_bytes).max(ZEROED_BYTES_MIN);
        self.zeros_end = end.min(file_bytes_max).next_multiple_of(BLOCK as u64);
        Some(start..self.zeros_end).filter(|zeros| !zeros.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// How many groups of these sizes enlarge their file, and the bytes of zeros that are written.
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
