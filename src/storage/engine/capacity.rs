//! Estimates whether a disk has the capacity to sort what producers write to it, and how much data to hold in memory
//! for sorting. Pure.
//!
//! The capacity is determined empirically: a copy that falls behind the producers is abandoned, and the disk is then
//! considered saturated for a period that doubles with each failure, or until the load has halved.

use std::time::Duration;

use tokio::time::Instant;

use super::held::HoldLimits;
use super::io_budget::DiskLoad;

const SATURATED_MIN: Duration = Duration::from_secs(10);
const DOUBLINGS_MAX: u32 = 5;
/// The target length of one log's run in a sorting window, and the minimum length for which sorting from memory is
/// chosen. Both are divisors of the file size, giving 256 and 224 KiB by default.
const TARGET_RUN_DIVISOR: u64 = 512;
const MIN_RUN_DIVISOR: u64 = 585;

/// The capacity estimate for one disk.
pub(super) struct SortCapacity {
    file_bytes: u64,
    memory_bytes: u64,
    /// Bytes per second of the last copy that completed.
    speed: Option<f64>,
    /// The number of logs that receive most of the written bytes.
    pub busy_logs: u64,
    /// The time until which the disk is considered saturated, and the write rate at which it became saturated.
    saturated: Option<(Instant, f64)>,
    failures: u32,
}

impl SortCapacity {
    /// Creates an estimate that allows at most `memory_bytes` to be held in memory.
    pub(super) fn new(file_bytes: u64, memory_bytes: u64) -> SortCapacity {
        let memory_bytes = memory_bytes.min(file_bytes / 2 * 3);
        SortCapacity { file_bytes, memory_bytes, speed: None, busy_logs: 0, saturated: None, failures: 0 }
    }

    /// True if copying data to speed up reads would take bandwidth away from producers.
    pub(super) fn is_saturated(&self, now: Instant, load: DiskLoad) -> bool {
        let has_failed = self.saturated.is_some_and(|(until, rate)| now < until && load.write_rate >= rate / 2.0);
        has_failed || load.backlog_share > 0.5
    }

    pub(super) fn record_completed(&mut self, bytes: u64, taken: Duration) {
        if bytes >= self.file_bytes / 8 {
            self.speed = Some(bytes as f64 / taken.as_secs_f64().max(0.001));
            self.failures = self.failures.saturating_sub(1);
        }
    }

    pub(super) fn record_lagging(&mut self, now: Instant, load: DiskLoad) {
        self.saturated = Some((now + SATURATED_MIN * (1 << self.failures), load.write_rate));
        self.speed = None;
        self.failures = DOUBLINGS_MAX.min(self.failures + 1);
    }

    /// False if there is too little memory for the number of busy logs. Their batches are then read back from disk, in
    /// larger windows.
    pub(super) fn sorts_from_memory(&self) -> bool {
        self.window_max() >= (self.busy_logs * self.file_bytes / MIN_RUN_DIVISOR).max(self.file_bytes / 8)
    }

    /// The window stays small until the measured disk speed shows that the data that arrives while a window is being
    /// sorted also fits in memory.
    pub(super) fn hold_limits(&self, write_rate: f64) -> HoldLimits {
        let spare_bytes = self.memory_bytes - self.window_max();
        let wanted = (self.busy_logs * self.file_bytes / TARGET_RUN_DIVISOR).max(self.file_bytes / 2);
        let possible = self.speed.map_or(0.0, |speed| spare_bytes as f64 * 0.75 * speed / write_rate.max(1.0));
        let window_bytes = wanted.min(possible as u64).max(self.file_bytes / 4).min(self.window_max());
        HoldLimits { window_bytes, bytes_max: window_bytes + spare_bytes }
    }

    /// The number of bytes that can be read and rewritten before the batches that arrive in the meantime exceed the
    /// memory limit.
    pub(super) fn job_bytes_max(&self, write_rate: f64) -> u64 {
        let speed = self.speed.unwrap_or(self.file_bytes as f64 / 2.0);
        (self.hold_limits(write_rate).bytes_max as f64 / 4.0 * speed / write_rate.max(1.0)) as u64
    }

    fn window_max(&self) -> u64 {
        self.memory_bytes / 3 * 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;

    const MIB: u64 = 1 << 20;

    fn writing(mb: f64) -> DiskLoad {
        DiskLoad { write_rate: mb * 1e6, ..DiskLoad::default() }
    }

    #[test]
    fn the_window_grows_only_on_a_disk_that_has_kept_up() {
        let mut capacity = SortCapacity::new(128 * MIB, 1 << 40);
        let limits = |capacity: &SortCapacity, mb| {
            let limits = capacity.hold_limits(writing(mb).write_rate);
            (limits.window_bytes / MIB, limits.bytes_max / MIB)
        };
        assert_eq!(limits(&capacity, 20.0), (32, 96));
        capacity.record_completed(32 * MIB, Duration::from_millis(500));
        assert_eq!([20.0, 110.0].map(|mb| limits(&capacity, mb)), [(64, 128), (32, 96)]);
        capacity.busy_logs = 500;
        assert_eq!((limits(&capacity, 20.0), capacity.sorts_from_memory()), ((125, 189), true));
        capacity.busy_logs = 1000;
        assert!(!capacity.sorts_from_memory() && !SortCapacity::new(128 * MIB, 20 * MIB).sorts_from_memory());
    }

    #[test]
    fn saturation_lasts_longer_each_time_and_ends_with_the_load() {
        let mut capacity = SortCapacity::new(128 * MIB, 1 << 40);
        let now = Env::real().now();
        let mut lasts = || {
            capacity.record_lagging(now, writing(100.0));
            assert!(!capacity.is_saturated(now, writing(49.0)));
            (0..).take_while(|s| capacity.is_saturated(now + Duration::from_secs(*s), writing(90.0))).count()
        };
        assert_eq!([(); 7].map(|()| lasts()), [10, 20, 40, 80, 160, 320, 320]);
    }
}
