//! Whether the processors of the machine have time to spare, by the first line of `/proc/stat`.
//!
//! Invariants: the file is read only on demand, at most once in [`PERIOD`]. If it cannot be read, there is time to
//! spare. The quota of a container does not count.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use tokio::time::Instant;

/// Twenty of the kernel's ticks for each processor.
const PERIOD: Duration = Duration::from_millis(200);
/// Processors that are idle for less of their time are saturated.
const IDLE_PERCENT_MIN: u64 = 15;

/// The load of the machine.
pub(super) enum CpuLoad {
    Measured(Option<LoadSample>),
    Simulated { is_saturated: bool },
}

pub(super) struct LoadSample {
    at: Instant,
    ticks: Option<CpuTicks>,
    is_saturated: bool,
}

/// Time of all processors since the machine started.
#[derive(Clone, Copy)]
struct CpuTicks {
    all: u64,
    /// With waits for the disk, and work of low priority.
    idle: u64,
}

impl CpuLoad {
    pub(super) fn new(is_simulated: bool) -> CpuLoad {
        if is_simulated { CpuLoad::Simulated { is_saturated: false } } else { CpuLoad::Measured(None) }
    }

    /// True if the processors were hardly idle between the last two samples.
    pub(super) fn is_saturated(&mut self, now: Instant) -> bool {
        self.is_saturated_by(now, || BufReader::new(File::open("/proc/stat").ok()?).lines().next()?.ok())
    }

    fn is_saturated_by(&mut self, now: Instant, read_line: impl FnOnce() -> Option<String>) -> bool {
        match self {
            CpuLoad::Simulated { is_saturated } => *is_saturated,
            CpuLoad::Measured(Some(last)) if now - last.at < PERIOD => last.is_saturated,
            CpuLoad::Measured(last) => {
                let ticks = read_line().as_deref().and_then(CpuTicks::parse);
                let before = last.as_ref().and_then(|last| last.ticks);
                let is_saturated = ticks.zip(before).is_some_and(|(ticks, before)| ticks.is_saturated_since(before));
                last.insert(LoadSample { at: now, ticks, is_saturated }).is_saturated
            }
        }
    }
}

impl CpuTicks {
    fn parse(line: &str) -> Option<CpuTicks> {
        let fields = line.strip_prefix("cpu ")?.split_whitespace().map(|field| field.parse().ok());
        // The fields behind these repeat parts of the first two.
        let fields: Vec<u64> = fields.take(8).collect::<Option<_>>()?;
        let [_user, nice, _system, idle, iowait, ..] = fields[..] else { return None };
        Some(CpuTicks { all: fields.into_iter().try_fold(0, u64::checked_add)?, idle: nice + idle + iowait })
    }

    fn is_saturated_since(self, before: CpuTicks) -> bool {
        let (all, idle) = (self.all.saturating_sub(before.all), self.idle.saturating_sub(before.idle));
        idle.saturating_mul(100) < all.saturating_mul(IDLE_PERCENT_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_between_two_samples_counts() {
        let (mut load, mut now) = (CpuLoad::Measured(None), Instant::now());
        for (line, expected, why) in [
            ("cpu  900 0 0 0 0 0 0 0 0 0", false, "the first sample"),
            ("cpu  980 0 10 10 0 0 0 0 0 0", true, "a tenth was idle"),
            ("cpu  1050 0 10 10 30 0 0 0 500 0", false, "a wait for the disk is idle time"),
            ("cpu  1050 0 10 10 30 0 0 0 500 0", false, "a sandbox that counts nothing"),
            ("cpu  1150 0 10 10 29 0 0 0 500 0", true, "iowait may run backwards"),
            ("cpu  1200 50 10 10 29 0 0 0 500 0", false, "work of low priority makes way"),
            ("cpu  1250 0 10", false, "too few fields"),
            ("cpu  18446744073709551615 1 1 1 1", false, "nonsense"),
            ("", false, "no line"),
        ] {
            now += PERIOD;
            assert_eq!(load.is_saturated_by(now, || Some(line.into())), expected, "{why}");
            assert_eq!(load.is_saturated_by(now + PERIOD / 2, || panic!("read again")), expected);
        }
    }
}
