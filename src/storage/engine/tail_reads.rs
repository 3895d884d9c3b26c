//! Tracks how many bytes of each log consumers have read at the tail. Sorting those batches would gain nothing.
//!
//! The counts are estimates, so that a fetch can update them without a lock: logs share a counter if their numbers
//! collide.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::keys::LogNumber;

const COUNTERS: usize = 256;

pub(super) struct TailReads([AtomicU64; COUNTERS]);

impl TailReads {
    pub(super) fn new() -> TailReads {
        TailReads([const { AtomicU64::new(0) }; COUNTERS])
    }

    pub(super) fn add(&self, log: LogNumber, bytes: u64) {
        self.0[log as usize % COUNTERS].fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns how many of the `bytes` of `log` that are being sealed have already been read. A surplus is carried over
    /// for the `later_windows` of this size that wait to be sealed, or at least for half of one, because consumers have
    /// reached the next file by now. A larger surplus means that several consumers read the same data.
    pub(super) fn take(&self, log: LogNumber, bytes: u64, later_windows: f64) -> u64 {
        let read = self.0[log as usize % COUNTERS].swap(0, Ordering::Relaxed);
        self.add(log, read.saturating_sub(bytes).min((bytes as f64 * later_windows.max(0.5)) as u64));
        read.min(bytes)
    }
}
