//! A full disk: a write that finds no room changes nothing, and waits until there is some.
//!
//! Nothing is refused here, because nothing can be undone: offsets are given by then, and writes behind this one rely
//! on it. That producers are refused meanwhile is the business of [`crate::reserve`].

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::write::StorageFailure;

/// How long a write without room waits before it tries again.
pub(super) const ROOM_PAUSE: Duration = Duration::from_millis(500);

/// Why a group is not on the disk.
#[derive(Debug)]
pub(super) enum Failure {
    /// The disk is full. Everything is as before.
    NoRoom(String),
    /// The directory is lost.
    Final(StorageFailure),
}

impl From<StorageFailure> for Failure {
    fn from(failure: StorageFailure) -> Failure {
        Failure::Final(failure)
    }
}

impl From<Failure> for StorageFailure {
    fn from(failure: Failure) -> StorageFailure {
        match failure {
            Failure::NoRoom(why) => StorageFailure(why),
            Failure::Final(failure) => failure,
        }
    }
}

/// True if nothing is wrong with the disk: it is full, or a quota or the file descriptors are used up.
pub(super) fn is_full(error: &io::Error) -> bool {
    let lacks_descriptors = matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE));
    lacks_descriptors || matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// For steps that may be left undone: a copy-on-write file system needs room even to shorten a file.
pub(super) fn unless_full(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if is_full(&error) { Ok(()) } else { Err(error) })
}

/// Whether a writer waits for room.
#[derive(Default)]
pub(super) struct Fullness {
    full: AtomicBool,
    ended: Mutex<bool>,
    end_signal: Condvar,
}

impl Fullness {
    /// True while a write waits.
    pub(super) fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    /// Says, once, that writes wait.
    pub(super) fn begin(&self, why: &str) {
        if !self.full.swap(true, Ordering::AcqRel) {
            tracing::error!(reason = why, "disk is full, writes are blocked until space is freed");
        }
    }

    /// Waits a moment. False if nothing is waited for any more. Blocking.
    pub(super) fn wait(&self, why: &str) -> bool {
        self.begin(why);
        let mut ended = self.ended.lock();
        if !*ended {
            self.end_signal.wait_for(&mut ended, ROOM_PAUSE);
        }
        !*ended
    }

    /// A write succeeded.
    pub(super) fn passed(&self) {
        // The load first: this is called for every group.
        if self.is_full() && self.full.swap(false, Ordering::AcqRel) {
            tracing::info!("disk has free space again, writes resumed");
        }
    }

    /// Writes that find no room from now on fail.
    pub(super) fn end(&self) {
        *self.ended.lock() = true;
        self.end_signal.notify_all();
    }

    pub(super) fn has_ended(&self) -> bool {
        *self.ended.lock()
    }
}

/// Tries until it succeeds, fails for good, or `wait`, which is called while there is no room, says to give up.
pub(super) fn retry_while_full<T>(
    wait: &dyn Fn(&str) -> bool,
    mut attempt: impl FnMut() -> Result<T, Failure>,
) -> Result<T, StorageFailure> {
    loop {
        match attempt() {
            Ok(done) => return Ok(done),
            Err(Failure::NoRoom(why)) if wait(&why) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
}
