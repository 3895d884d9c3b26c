//! The I/O scheduler of a data directory. Background reads and writes wait here for their turn ([`super::io_budget`]).
//!
//! Invariant: on a simulated disk nothing waits, because no thread may block there.

use std::cell::Cell;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::io_budget::{DiskLoad, IoBudget, IoClass, PerClass, SLICE_BYTES};
use ottla_base::env::Env;

thread_local! {
    static CLASS: Cell<IoClass> = const { Cell::new(IoClass::Immediate) };
}

pub(super) struct IoScheduler {
    pub env: Env,
    pub may_block: bool,
    /// The disk is nearly full, so work that frees space does not wait.
    pub is_short_of_space: AtomicBool,
    /// The I/O budget, and the total time that each class has waited.
    state: Mutex<(IoBudget, PerClass<Duration>)>,
}

/// Restores a thread's previous I/O class, even after a panic.
struct IoClassGuard(IoClass);

impl IoClass {
    /// Runs blocking `work`, and assigns this class to the batch reads that it makes from disk.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let _outer = IoClassGuard(CLASS.replace(self));
        work()
    }

    pub(super) fn of_thread() -> IoClass {
        CLASS.get()
    }
}

impl Drop for IoClassGuard {
    fn drop(&mut self) {
        CLASS.set(self.0);
    }
}

impl IoScheduler {
    pub(super) fn new(env: &Env, may_block: bool) -> IoScheduler {
        let state = Mutex::new((IoBudget::new(env.now()), Default::default()));
        IoScheduler { env: env.clone(), may_block, is_short_of_space: AtomicBool::new(false), state }
    }

    /// Records a commit that appended `bytes` of batches.
    pub(super) fn note_commit(&self, bytes: u64, taken: Duration) {
        self.state.lock().0.note_commit(self.env.now(), bytes, taken);
    }

    /// See [`IoBudget::reclaim_slack_bytes`].
    pub(super) fn set_reclaim_slack_bytes(&self, bytes: Option<u64>) {
        self.state.lock().0.reclaim_slack_bytes = bytes;
    }

    pub(super) fn load(&self) -> DiskLoad {
        self.state.lock().0.load(self.env.now())
    }

    pub(super) fn has_producers(&self) -> bool {
        self.state.lock().0.has_producers(self.env.now())
    }

    pub(super) fn waited(&self) -> PerClass<Duration> {
        self.state.lock().1
    }

    /// Transfers `length` bytes in one or more parts. `transfer` returns the number of bytes that it transferred for
    /// its part, which is smaller at the end of the file. Blocking.
    pub(super) fn transfer(
        &self,
        class: IoClass,
        length: usize,
        transfer: &mut dyn FnMut(Range<usize>) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let mut done = 0;
        while done < length {
            let end = done + self.wait_for_turn(class, length - done);
            done += transfer(done..end)?;
            if done < end {
                break;
            }
        }
        Ok(done)
    }

    /// Returns how many of the `wanted` bytes may be transferred now.
    pub(super) fn wait_for_turn(&self, class: IoClass, wanted: usize) -> usize {
        if !self.is_limited(class) {
            return wanted;
        }
        let mut state = self.state.lock();
        let now = self.env.now();
        let is_split = class != IoClass::Consumer && wanted > SLICE_BYTES * 3 / 2 && state.0.has_producers(now);
        let bytes = if is_split { SLICE_BYTES } else { wanted };
        let wait = state.0.reserve(now, class, bytes as u64);
        state.1[class as usize] += wait;
        drop(state);
        if !wait.is_zero() {
            self.env.sleep_blocking(wait);
        }
        bytes
    }

    pub(super) fn is_limited(&self, class: IoClass) -> bool {
        let is_urgent = class == IoClass::Reclaim && self.is_short_of_space.load(Ordering::Relaxed);
        class != IoClass::Immediate && !is_urgent && self.may_block
    }
}

#[cfg(test)]
impl IoScheduler {
    /// Counts a consumer's read, which a simulated disk does not.
    pub(super) fn note_consumer_read(&self, bytes: u64) {
        self.state.lock().0.reserve(self.env.now(), IoClass::Consumer, bytes);
    }
}
