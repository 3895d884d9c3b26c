//! Handling of a full disk: a write that finds no space changes nothing, and is retried until there is space.
//!
//! Writes are never rejected here, because they cannot be undone: their offsets are already assigned, and later writes
//! depend on them. Meanwhile [`crate::reserve`] rejects new produce requests.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::write::StorageFailure;

/// The pause between retries of a write on a full disk.
pub(super) const FULL_DISK_BACKOFF: Duration = Duration::from_millis(500);

/// Why a commit failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The disk is full. Nothing was changed.
    DiskFull(String, ExhaustedResource),
    /// The directory has failed permanently.
    Final(StorageFailure),
}

/// The resource that is exhausted when a disk is reported as full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ExhaustedResource {
    Space,
    /// A disk quota or the file descriptors are used up.
    Quota,
}

impl From<StorageFailure> for Failure {
    fn from(failure: StorageFailure) -> Failure {
        Failure::Final(failure)
    }
}

impl From<Failure> for StorageFailure {
    fn from(failure: Failure) -> StorageFailure {
        match failure {
            Failure::DiskFull(why, _) => StorageFailure(why),
            Failure::Final(failure) => failure,
        }
    }
}

/// True for errors that do not mean a broken disk: it is full, or a quota or the file descriptors are used up.
pub(super) fn is_full(error: &io::Error) -> bool {
    let lacks_descriptors = matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE));
    lacks_descriptors || matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Ignores a full disk, for optional steps: a copy-on-write file system needs space even to truncate a file.
pub(super) fn ignore_disk_full(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if is_full(&error) { Ok(()) } else { Err(error) })
}

/// Tracks whether a writer is blocked on a full disk.
#[derive(Default)]
pub(super) struct DiskFullState(AtomicBool);

impl DiskFullState {
    /// True while a write is blocked.
    pub(super) fn is_full(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Marks the disk as full, and logs that once.
    pub(super) fn begin(&self, why: &str) {
        if !self.0.swap(true, Ordering::AcqRel) {
            tracing::error!(reason = why, "disk is full, writes are blocked until space is freed");
        }
    }

    /// Records that a write succeeded.
    pub(super) fn passed(&self) {
        // The load avoids an atomic write on every commit.
        if self.is_full() && self.0.swap(false, Ordering::AcqRel) {
            tracing::info!("disk has free space again, writes resumed");
        }
    }
}

/// Calls `attempt` until it succeeds or fails permanently. While the disk is full, `wait` is called between attempts,
/// and gives up by returning false.
pub(super) fn retry_while_full<T>(
    wait: &dyn Fn(&str) -> bool,
    mut attempt: impl FnMut() -> Result<T, Failure>,
) -> Result<T, StorageFailure> {
    loop {
        match attempt() {
            Ok(done) => return Ok(done),
            Err(Failure::DiskFull(why, _)) if wait(&why) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
}
