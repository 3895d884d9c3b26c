//! Fewer and larger commits under a heavy, steady load. Pure: time is an argument.
//!
//! Each commit costs a sync, two wake-ups and a partly filled disk block. If producers send at their own rate, spacing
//! the commits saves most of that for under a millisecond of latency. Producers that wait for each response would lose
//! throughput instead, so the rate with spacing is compared with the rate without, and spacing ends if it is lower.

use std::time::Duration;

use tokio::time::Instant;

const SPACING: Duration = Duration::from_micros(1500);
/// Rates are measured over this time.
const PERIOD: Duration = Duration::from_millis(100);
/// Spacing is tried from these rates on.
const BYTES_PER_SECOND_MIN: f64 = 12e6;
const COMMITS_PER_SECOND_MIN: f64 = 900.0;
/// It ends if less than this share of the earlier rate is left.
const RATE_SHARE_MIN: f64 = 0.95;
/// After so many periods with spacing, the rate without is measured again.
const SPACED_PERIODS_MAX: u32 = 30;
/// The most periods between two attempts. The wait doubles with each one that fails at once.
const BACKOFF_MAX: u32 = 128;

#[derive(Default)]
pub(super) struct CommitPace {
    /// When the current period began, with its bytes and commits.
    period: Option<(Instant, u64, u32)>,
    /// While commits are spaced: the rate before, and the periods since.
    spaced: Option<(f64, u32)>,
    backoff: u32,
    periods_to_wait: u32,
    /// Bytes per second in the last period.
    byte_rate: f64,
}

impl CommitPace {
    /// The least time from the start of one commit to that of the next.
    pub(super) fn spacing(&self) -> Option<Duration> {
        self.spaced.map(|_| SPACING)
    }

    /// True if the last period had a heavy load.
    pub(super) fn is_heavy(&self) -> bool {
        self.byte_rate >= BYTES_PER_SECOND_MIN
    }

    /// Records that a commit of `bytes` starts.
    pub(super) fn note_commit(&mut self, now: Instant, bytes: u64) {
        let (begun, before, commits) = self.period.unwrap_or((now, 0, 0));
        if now < begun + PERIOD {
            self.period = Some((begun, before + bytes, commits + 1));
            return;
        }
        self.period = Some((now, 0, 0));
        let seconds = (now - begun).as_secs_f64();
        self.end_period((before + bytes) as f64 / seconds, f64::from(commits + 1) / seconds);
    }

    fn end_period(&mut self, byte_rate: f64, commit_rate: f64) {
        self.byte_rate = byte_rate;
        let Some((unspaced_rate, periods)) = self.spaced.take() else {
            let is_worthwhile = self.is_heavy() && commit_rate >= COMMITS_PER_SECOND_MIN;
            self.spaced = (is_worthwhile && self.periods_to_wait == 0).then_some((byte_rate, 0));
            self.periods_to_wait = self.periods_to_wait.saturating_sub(1);
            return;
        };
        if byte_rate < unspaced_rate * RATE_SHARE_MIN {
            self.backoff = (2 * self.backoff).clamp(1, BACKOFF_MAX);
            self.periods_to_wait = self.backoff - 1;
        } else {
            self.backoff /= 4;
            self.spaced = (periods < SPACED_PERIODS_MAX).then_some((unspaced_rate, periods + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;

    /// The share of a minute in which commits are spaced. A commit takes 0.3 ms, and has the `bytes` for its gap.
    fn spaced_share(bytes: impl Fn(Duration) -> u64) -> f64 {
        let (mut pace, began) = (CommitPace::default(), Env::real().now());
        let (mut now, mut spaced) = (began, Duration::ZERO);
        while now < began + Duration::from_secs(60) {
            let gap = pace.spacing().inspect(|gap| spaced += *gap).unwrap_or(Duration::from_micros(300));
            now += gap;
            pace.note_commit(now, bytes(gap));
        }
        spaced.as_secs_f64() / 60.0
    }

    #[test]
    fn only_a_heavy_load_that_keeps_its_rate_is_spaced() {
        assert!(spaced_share(|gap| 40 * gap.as_micros() as u64) > 0.95, "40 MB/s");
        assert_eq!(spaced_share(|gap| 5 * gap.as_micros() as u64), 0.0, "5 MB/s");
        assert!(spaced_share(|_| 80_000) < 0.025, "five requests in flight");
    }
}
