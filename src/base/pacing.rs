//! Limits work to a rate by spacing it in time. Pure.
//!
//! Client quotas and replication throttles do not use this: they follow Kafka's sample windows.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

/// Keeps the sum of an `Instant` and a cost from overflowing.
const COST_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Assigns consecutive time slots to units of work. Idle time does not accumulate as credit.
#[derive(Clone, Copy, Default, Debug)]
pub struct Pacer {
    busy_until: Option<Instant>,
}

impl Pacer {
    /// Returns the next free slot of this length that starts no earlier than `now`.
    pub fn reserve(&mut self, now: Instant, length: Duration) -> Range<Instant> {
        let start = self.busy_until.map_or(now, |until| until.max(now));
        start..*self.busy_until.insert(start + length)
    }
}

/// How long `units` take at a rate. A rate of 0 or below is no limit.
pub fn time_at_rate(units: u64, per_second: f64) -> Duration {
    if per_second > 0.0 {
        Duration::try_from_secs_f64(units as f64 / per_second).unwrap_or(COST_MAX).min(COST_MAX)
    } else {
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slots_follow_each_other_and_idle_time_is_lost() {
        let mut pacer = Pacer::default();
        let now = crate::env::Env::real().now();
        let second = Duration::from_secs(1);
        assert_eq!(pacer.reserve(now, time_at_rate(200, 100.0)), now..now + 2 * second);
        assert_eq!(pacer.reserve(now + second, second), now + 2 * second..now + 3 * second);
        assert_eq!(pacer.reserve(now + 9 * second, second), now + 9 * second..now + 10 * second);
        assert_eq!([0.0, -1.0, f64::NAN].map(|rate| time_at_rate(1, rate)), [Duration::ZERO; 3]);
        assert_eq!(time_at_rate(u64::MAX, f64::MIN_POSITIVE), COST_MAX);
    }
}
