//! A data file that readers share, and read through the page cache.

use std::io;
use std::ops::Range;

use super::disk::DiskFile;
use super::io_budget::IoClass;
use super::options::VALUE_FILE_BYTES_MAX;
use super::watched_file::WatchedFile;
use ottla_base::deferred_records::Transfer;
use ottla_base::system::{self, CachedPages};

/// The bytes of one request to the device. The kernel may ignore the rest of a larger one.
const PREFETCH_BYTES: usize = 256 << 10;

pub(super) struct CachedFile {
    watched: WatchedFile,
    /// `None` if it is not known what is cached.
    pages: Option<CachedPages>,
}

impl CachedFile {
    pub(super) fn new(watched: WatchedFile) -> io::Result<CachedFile> {
        // A value file may still grow.
        let bytes_max = watched.length()? + VALUE_FILE_BYTES_MAX;
        let file = watched.file.kernel_file();
        let pages =
            file.and_then(|file| system::cached_pages(file, bytes_max).inspect(|_| system::advise_random(file)));
        Ok(CachedFile { watched, pages })
    }

    /// True if ranges of it can be sent without reading them again.
    pub(super) fn can_send(&self) -> bool {
        self.pages.is_some()
    }

    pub(super) fn is_cached(&self, range: Range<u64>) -> bool {
        self.pages.as_ref().is_some_and(|pages| pages.contain(range))
    }

    /// Starts loading `range` unless it is cached. This is where a read waits for the I/O scheduler.
    pub(super) fn prefetch(&self, range: Range<u64>) {
        let Some(file) = self.watched.file.kernel_file().filter(|_| self.can_send()) else { return };
        let watch = &self.watched.watch;
        for at in range.clone().step_by(PREFETCH_BYTES) {
            let part = at..range.end.min(at + PREFETCH_BYTES as u64);
            if !self.is_cached(part.clone()) {
                watch.scheduler.wait_for_turn(IoClass::of_thread(), (part.end - at) as usize);
                let _pending = watch.pending.begin();
                system::prefetch(file, part);
            }
        }
    }

    /// Reads a range that was prefetched.
    pub(super) fn read_exact(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        let class = if self.can_send() { IoClass::Immediate } else { IoClass::of_thread() };
        class.run(|| self.watched.read_exact(buffer, at))
    }

    /// Runs `transfer` under the watchdog, if `range` is cached. Its errors may be those of a socket.
    pub(super) fn transfer(&self, range: Range<u64>, transfer: &mut Transfer<'_>) -> Option<io::Result<usize>> {
        let file = self.watched.file.kernel_file().filter(|_| self.is_cached(range.clone()))?;
        let _pending = self.watched.watch.pending.begin();
        Some(transfer(file, range.start))
    }
}
