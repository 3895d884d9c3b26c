//! A data file that is open for reading, whose reads are scheduled and timed, and whose I/O errors are reported.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::damaged_files::DamagedFiles;
use super::disk::DiskFile;
use super::full::is_full;
use super::io_budget::IoClass;
use super::io_watch::IoWatchdog;
use super::scheduler::IoScheduler;
use super::value_format::FileNumber;
use super::verifications::BlockVerifications;
use ottla_base::env::SenderThreads;
use ottla_base::system;

/// The shared state that monitors and schedules the reads of a data directory.
pub(super) struct ReadWatch {
    pub pending: IoWatchdog,
    pub damage: DamagedFiles,
    pub scheduler: Arc<IoScheduler>,
    pub verifications: Mutex<BlockVerifications>,
    pub senders: Arc<SenderThreads>,
}

pub(super) struct WatchedFile {
    pub number: FileNumber,
    pub file: Arc<dyn DiskFile>,
    pub watch: Arc<ReadWatch>,
}

impl ReadWatch {
    /// Runs one read operation on a file.
    pub(super) fn run<T>(&self, file: FileNumber, read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _pending = self.pending.begin();
        read().inspect_err(|error| {
            if is_disk_error(error) {
                self.damage.report_unreadable(file, error);
            }
        })
    }
}

/// True for an error of the device or of the file system, as opposed to a missing file or a lack of resources.
pub(super) fn is_disk_error(error: &io::Error) -> bool {
    let is_harmless = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::OutOfMemory) || is_full(error);
    error.raw_os_error().is_some() && !is_harmless
}

impl WatchedFile {
    /// Reads `length` bytes into the page cache.
    pub(super) fn load(&self, at: u64, length: usize) -> io::Result<usize> {
        let Some(file) = self.file.kernel_file() else { return Ok(length) };
        self.watch.scheduler.transfer(IoClass::of_thread(), length, &mut |part| {
            self.watch.run(self.number, || system::load_into_cache(file, at + part.start as u64, part.len()))
        })
    }
}

impl DiskFile for WatchedFile {
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.watch.scheduler.transfer(IoClass::of_thread(), buffer.len(), &mut |part| {
            self.watch.run(self.number, || self.file.read(&mut buffer[part.clone()], at + part.start as u64))
        })
    }

    fn length(&self) -> io::Result<u64> {
        self.watch.run(self.number, || self.file.length())
    }

    fn forget_cached(&self) -> io::Result<()> {
        self.file.forget_cached()
    }
}
