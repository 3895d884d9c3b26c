//! Tracks the age of a data directory's oldest pending I/O. A hung disk returns no error, so this is the only way to
//! detect it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use ottla_base::env::Env;

/// The reads, or the writes, that are in progress.
pub(super) struct IoWatchdog {
    env: Env,
    /// The start time of each operation, oldest first. There is at most one entry per thread.
    begun: Mutex<Vec<Instant>>,
    is_stalled: AtomicBool,
}

/// One pending operation, which ends when this guard is dropped.
pub(super) struct PendingIo<'a> {
    watch: &'a IoWatchdog,
    begun: Instant,
}

impl IoWatchdog {
    pub(super) fn new(env: &Env) -> IoWatchdog {
        IoWatchdog { env: env.clone(), begun: Mutex::default(), is_stalled: AtomicBool::new(false) }
    }

    pub(super) fn begin(&self) -> PendingIo<'_> {
        let begun = self.env.now();
        self.begun.lock().push(begun);
        PendingIo { watch: self, begun }
    }

    /// The age of the oldest operation; zero if there is none.
    pub(super) fn oldest(&self) -> Duration {
        self.begun.lock().first().map_or(Duration::ZERO, |begun| self.env.now().saturating_duration_since(*begun))
    }

    /// True if the watchdog has declared these operations stalled.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    pub(super) fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
    }
}

impl Drop for PendingIo<'_> {
    fn drop(&mut self) {
        let mut all = self.watch.begun.lock();
        if let Some(index) = all.iter().position(|begun| *begun == self.begun) {
            all.remove(index);
        }
    }
}
