//! Tells whether a range of a file is in the kernel's page cache, without reading it (`mincore`).
//!
//! Invariant: the mapping is never dereferenced, so it takes no memory and a truncated file cannot raise SIGBUS.

use std::fs::File;
use std::ops::Range;

use memmap2::{MmapOptions, MmapRaw};
use rustix::param::page_size;

/// The pages that one call examines.
const STEP_PAGES: usize = 512;

/// The page cache of one file.
pub struct CachedPages(MmapRaw);

impl CachedPages {
    /// Covers the first `bytes` of `file`, where `bytes` must be at least the file's length. `None` if the kernel's
    /// reports are unreliable: it reports every page as cached in a sandbox, or for a file that the process has no
    /// permission to write.
    pub fn of(file: &File, bytes: u64) -> Option<CachedPages> {
        let beyond = bytes.checked_next_multiple_of(page_size() as u64)?;
        let length = usize::try_from(beyond).ok()?.checked_add(page_size())?;
        let pages = CachedPages(MmapOptions::new().len(length).map_raw_read_only(file).ok()?);
        (pages.examine(beyond..beyond + 1) == Some(false)).then_some(pages)
    }

    /// True if reading `range` now would not reach the device.
    pub fn contain(&self, range: Range<u64>) -> bool {
        self.examine(range) == Some(true)
    }

    /// `range`, extended to the boundaries of its pages.
    pub fn whole_pages(range: Range<u64>) -> Range<u64> {
        let page = page_size() as u64;
        range.start / page * page..range.end.next_multiple_of(page)
    }

    fn examine(&self, range: Range<u64>) -> Option<bool> {
        let end = usize::try_from(range.end).ok().filter(|end| *end <= self.0.len())?;
        let start = usize::try_from(range.start).ok()? / page_size() * page_size();
        let mut states = [0u8; STEP_PAGES];
        for at in (start..end).step_by(STEP_PAGES * page_size()) {
            let bytes = (end - at).min(STEP_PAGES * page_size());
            let address = self.0.as_mut_ptr().wrapping_add(at);
            // SAFETY: the kernel only looks the addresses up. It writes one byte for each page, and `bytes` spans at
            // most `STEP_PAGES` of them.
            #[allow(unsafe_code)]
            let outcome = unsafe { libc::mincore(address.cast(), bytes, states.as_mut_ptr().cast()) };
            if outcome != 0 {
                return None;
            }
            if states[..bytes.div_ceil(page_size())].iter().any(|state| state & 1 == 0) {
                return Some(false);
            }
        }
        Some(true)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn one_missing_page_is_noticed_wherever_it_lies() {
        const MIB: u64 = 1 << 20;
        if std::env::consts::OS != "linux" {
            return;
        }
        let file = tempfile::tempfile().unwrap();
        // A hole that was never read is not cached, on any file system.
        file.write_all_at(&vec![1; 4 << 20], 0).unwrap();
        file.write_all_at(&vec![1; 2 << 20], 6 * MIB).unwrap();
        let pages = CachedPages::of(&file, 16 * MIB).unwrap();
        assert!(pages.contain(1..4 * MIB) && pages.contain(6 * MIB..8 * MIB));
        for range in [1..4 * MIB + 1, 6 * MIB - 1..7 * MIB, 0..8 * MIB, 8 * MIB..8 * MIB + 1, 0..u64::MAX] {
            assert!(!pages.contain(range.clone()), "{range:?}");
        }
    }
}
