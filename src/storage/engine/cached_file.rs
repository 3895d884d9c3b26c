//! A data file that is shared by readers and read through the page cache.
//!
//! Invariant: when a reader finds that a page is not cached, the recorded verifications for the range that it looked up
//! are invalidated. If the reader leaves the loading to the kernel's read-ahead, all verifications up to the end of the
//! file are invalidated. Pages that are reloaded without such a lookup, by sealing or by read-ahead from a cached page,
//! are treated as verified until the verification expires.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::disk::DiskFile;
use super::io_budget::IoClass;
use super::options::VALUE_FILE_BYTES_MAX;
use super::value_format::ValueLocation;
use super::watched_file::WatchedFile;
use ottla_base::deferred_records::FileTransfer;
use ottla_base::system::{self, CachedPages};

/// The size of one prefetch request to the device. The kernel may ignore the remainder of a larger request.
const PREFETCH_BYTES: usize = 256 << 10;

pub(super) struct CachedFile {
    watched: WatchedFile,
    /// `None` if page cache residency cannot be determined.
    pages: Option<CachedPages>,
    /// The number of times that verifications may have been invalidated.
    pub misses: AtomicU64,
    /// Set if the file was deleted and no response may keep its bytes any longer.
    pub is_revoked: Arc<AtomicBool>,
}

impl CachedFile {
    pub(super) fn new(watched: WatchedFile) -> io::Result<CachedFile> {
        // A value file may still grow.
        let bytes_max = watched.length()? + VALUE_FILE_BYTES_MAX;
        let file = watched.file.kernel_file().inspect(|file| system::advise_sequential(file));
        let pages = file.and_then(|file| system::cached_pages(file, bytes_max));
        Ok(CachedFile { watched, pages, misses: AtomicU64::new(0), is_revoked: Arc::default() })
    }

    /// True if ranges of the file can be sent without reading them again.
    pub(super) fn can_send(&self) -> bool {
        self.pages.is_some()
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        let Some(pages) = &self.pages else { return false };
        let is_cached = pages.contain(range.clone());
        if !is_cached {
            // If the first or the last page is missing, it is also reloaded for the neighbours that share it.
            let whole = CachedPages::whole_pages(range.clone());
            let start = if pages.contain(range.start..range.start + 1) { range.start } else { whole.start };
            let end = if pages.contain(range.end - 1..range.end) { range.end } else { whole.end };
            self.invalidate_range(start..end);
        }
        is_cached
    }

    /// Checks the middle page of a block to detect whether it was evicted. Its first and last page may be shared with
    /// neighbouring blocks.
    pub(super) fn is_middle_cached(&self, place: ValueLocation) -> bool {
        let middle = place.at.midpoint(place.end());
        self.is_cached(middle..middle + 1)
    }

    /// Forces the blocks in `range` to be verified again before they are sent.
    pub(super) fn invalidate_range(&self, range: Range<u64>) {
        self.misses.fetch_add(1, Ordering::Relaxed);
        self.watched.watch.verifications.lock().forget(self.watched.number, range);
    }

    /// Prefetches `range`, waiting for the I/O scheduler unless it is cached. If `is_sequential` is set, the loading is
    /// left to the kernel's read-ahead, whose large folios take a third of the CPU time.
    pub(super) fn prefetch(&self, range: Range<u64>, is_sequential: bool) {
        let Some(file) = self.watched.file.kernel_file().filter(|_| self.can_send()) else { return };
        let watch = &self.watched.watch;
        for at in range.clone().step_by(PREFETCH_BYTES) {
            let part = at..range.end.min(at + PREFETCH_BYTES as u64);
            if !self.is_cached(part.clone()) {
                watch.scheduler.wait_for_turn(IoClass::of_thread(), (part.end - at) as usize);
                if is_sequential {
                    self.invalidate_range(at..u64::MAX);
                } else {
                    let _pending = watch.pending.begin();
                    system::prefetch(file, part);
                }
            }
        }
    }

    /// Reads a range that was prefetched.
    pub(super) fn read_exact(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        let class = if self.can_send() { IoClass::Immediate } else { IoClass::of_thread() };
        class.run(|| self.watched.read_exact(buffer, at))
    }

    /// Runs `transfer` under the I/O watchdog if `range` is cached. The errors that it returns may be socket errors.
    pub(super) fn transfer(&self, range: Range<u64>, transfer: &mut FileTransfer<'_>) -> Option<io::Result<usize>> {
        let file = self.watched.file.kernel_file().filter(|_| self.is_cached(range.clone()))?;
        let _pending = self.watched.watch.pending.begin();
        Some(transfer(file, range.start, (range.end - range.start) as usize))
    }
}
