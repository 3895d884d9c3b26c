//! Estimates the rate at which an offset advances, from three samples (pure).
//!
//! Invariant: `older ≤ newer ≤ latest`, both in time and in offsets. If the offset or the clock moves backwards, the
//! measurement restarts.

use ottla_base::ids::{Offset, WallMillis};

/// The rate is measured over one to two intervals of this length.
const STEP_MS: i64 = 30_000;
const SPAN_MS_MIN: i64 = 2_000;
/// An offset is considered idle after this time without a sample, or after twice the usual time between samples if that
/// is longer.
const IDLE_TIMEOUT_MS_MIN: i64 = 15_000;

/// The progress of an offset over about the last minute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OffsetRate {
    older: (WallMillis, Offset),
    newer: (WallMillis, Offset),
    latest: (WallMillis, Offset),
    /// The time between the last two samples.
    gap_ms: i64,
    /// When the offset last changed.
    pub(super) advanced_ms: WallMillis,
}

impl OffsetRate {
    /// The longest measured gap between two samples. Longer gaps are clamped to this value.
    pub const WINDOW_MS: i64 = 2 * STEP_MS;

    pub fn new(at_ms: WallMillis, offset: Offset) -> OffsetRate {
        let sample = (at_ms, offset);
        OffsetRate { older: sample, newer: sample, latest: sample, gap_ms: 0, advanced_ms: at_ms }
    }

    /// The time of the last sample.
    pub fn sampled_ms(&self) -> WallMillis {
        self.latest.0
    }

    /// Adds a sample. The offset is assumed to have stayed unchanged since the previous sample.
    pub fn note(&mut self, at_ms: WallMillis, offset: Offset) {
        let (before_ms, before) = self.latest;
        if offset < before || at_ms < before_ms {
            *self = OffsetRate::new(at_ms, offset);
            return;
        }
        self.gap_ms = at_ms.saturating_sub(before_ms).min(Self::WINDOW_MS);
        if self.gap_ms == Self::WINDOW_MS {
            self.newer = (at_ms.saturating_sub(Self::WINDOW_MS), before);
        }
        self.latest = (at_ms, offset);
        if at_ms.saturating_sub(self.newer.0) >= STEP_MS {
            self.older = self.newer;
            self.newer = self.latest;
        }
        if offset != before {
            self.advanced_ms = at_ms;
        }
    }

    /// The rate in offsets per second; `None` while the samples are too close together.
    pub fn per_second(&self, now: WallMillis) -> Option<f64> {
        if now.saturating_sub(self.latest.0) > IDLE_TIMEOUT_MS_MIN.max(2 * self.gap_ms) {
            return Some(0.0);
        }
        let span_ms = self.latest.0.saturating_sub(self.older.0);
        (span_ms >= SPAN_MS_MIN).then(|| self.latest.1.saturating_sub(self.older.1) as f64 * 1000.0 / span_ms as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pace at a second, after samples of (second, offset).
    fn pace(samples: &[(i64, Offset)], now: i64) -> Option<f64> {
        let mut pace = OffsetRate::new(samples[0].0 * 1000, samples[0].1);
        samples[1..].iter().for_each(|(at, offset)| pace.note(at * 1000, *offset));
        pace.per_second(now * 1000)
    }

    #[test]
    fn the_pace_is_that_of_the_last_minute() {
        assert_eq!(pace(&[(0, 0)], 1), None);
        assert_eq!(pace(&[(0, 0), (5, 50)], 9), Some(10.0));
        assert_eq!(pace(&[(0, 0), (30, 3000), (60, 3030), (70, 3040)], 70), Some(1.0), "the fast start is over");
        assert_eq!(pace(&[(0, 0), (3600, 120)], 3600), Some(2.0), "an idle hour does not count");
        assert_eq!(pace(&[(0, 0), (5, 50), (10, 7)], 10), None, "after a reset");
        assert_eq!(pace(&[(0, i64::MIN), (5, i64::MAX)], 5).map(f64::is_finite), Some(true));
    }

    #[test]
    fn silence_is_a_stop_unless_it_is_usual() {
        assert_eq!(pace(&[(0, 0), (5, 50)], 21), Some(0.0));
        assert_eq!(pace(&[(0, 0), (30, 300)], 59), Some(10.0));
        assert_eq!(pace(&[(0, 0), (30, 300)], 91), Some(0.0));
    }
}
