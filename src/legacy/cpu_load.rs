//! The machine's CPU load, from the first line of `/proc/stat`. Without that file, the CPUs are never saturated.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const SAMPLE_PERIOD: Duration = Duration::from_millis(200);
const IDLE_PERCENT_MIN: u128 = 15;

#[derive(Clone, Copy)]
struct CpuSample {
    at: Instant,
    total_ticks: u128,
    /// Includes I/O waits and low-priority work.
    idle_ticks: u128,
    is_saturated: bool,
}

pub(super) fn is_saturated(now: Instant) -> bool {
    static LAST: Mutex<Option<CpuSample>> = Mutex::new(None);
    let mut last = LAST.lock();
    if last.is_none_or(|last| now - last.at >= SAMPLE_PERIOD) {
        *last = std::fs::read_to_string("/proc/stat").ok().and_then(|text| sample(&text, now, *last));
    }
    last.is_some_and(|last| last.is_saturated)
}

fn sample(text: &str, at: Instant, previous: Option<CpuSample>) -> Option<CpuSample> {
    // Later fields repeat parts of the first two.
    let fields = text.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(8);
    let ticks: Vec<u128> = fields.map(|field| field.parse::<u64>().ok().map(u128::from)).collect::<Option<_>>()?;
    let [_user, nice, _system, idle, iowait, ..] = ticks[..] else { return None };
    let total_ticks: u128 = ticks.iter().sum();
    let idle_ticks = nice + idle + iowait;
    let is_saturated = previous.is_some_and(|previous| {
        let elapsed = total_ticks.saturating_sub(previous.total_ticks);
        idle_ticks.saturating_sub(previous.idle_ticks) * 100 < elapsed * IDLE_PERCENT_MIN
    });
    Some(CpuSample { at, total_ticks, idle_ticks, is_saturated })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Env;

    #[tokio::test]
    async fn saturation_is_measured_between_two_samples() {
        let now = Env::real().now();
        let mut last = None;
        for (text, expected) in [
            ("cpu  900 0 0 0 0 0 0 0 0 0", Some(false)),
            ("cpu  980 0 10 10 0 0 0 0 0 0", Some(true)),
            ("cpu  1050 0 10 10 30 0 0 0 500 0", Some(false)),
            ("cpu  1250 0 10", None),
        ] {
            last = sample(text, now, last);
            assert_eq!(last.map(|last| last.is_saturated), expected, "{text}");
        }
    }
}
