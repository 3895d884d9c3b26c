//! This node's metrics for the last hour, at ten-second resolution. Pure.
//!
//! Invariants: the points are in ascending time order, even if the clock is set back. The ring buffer allocates memory
//! as it fills.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_admin::nodes::{HISTORY_POINTS_MAX, HISTORY_STEP_MS, HistoryPoint};
use ottla_base::ids::WallMillis;
use ottla_metrics::HistogramSnapshot;
use ottla_partitions::TrafficCounts;

/// A node's counters since startup.
#[derive(Clone, Copy, Default)]
pub(crate) struct NodeCounters {
    pub uptime: Duration,
    pub requests: u64,
    pub errors: u64,
    pub produce_times: HistogramSnapshot,
    pub sync_times: HistogramSnapshot,
}

#[derive(Default)]
pub(crate) struct NodeHistory {
    points: VecDeque<HistoryPoint>,
    last: NodeCounters,
}

impl NodeHistory {
    /// Adds a point at the time step nearest to `now_ms`. `traffic` is the traffic in and out since the last call.
    pub(crate) fn note(&mut self, now_ms: WallMillis, now: NodeCounters, traffic: TrafficCounts) {
        let last = std::mem::replace(&mut self.last, now);
        let seconds = now.uptime.saturating_sub(last.uptime).as_secs_f32().max(1.0);
        let rate = |count: u64| count as f32 / seconds;
        let at_ms = (now_ms + HISTORY_STEP_MS / 2) / HISTORY_STEP_MS * HISTORY_STEP_MS;
        let oldest_ms = at_ms - HISTORY_STEP_MS * (HISTORY_POINTS_MAX as i64 - 1);
        self.points.retain(|point| (oldest_ms..at_ms).contains(&point.at_ms));
        self.points.push_back(HistoryPoint {
            at_ms,
            bytes_in: rate(traffic.bytes_in),
            bytes_out: rate(traffic.bytes_out),
            records_in: rate(traffic.records_in),
            records_out: rate(traffic.records_out),
            requests: rate(now.requests.saturating_sub(last.requests)),
            errors: rate(now.errors.saturating_sub(last.errors)),
            produce_p50_ms: quantile_ms(&last.produce_times, &now.produce_times, 0.5),
            produce_p99_ms: quantile_ms(&last.produce_times, &now.produce_times, 0.99),
            sync_p99_ms: quantile_ms(&last.sync_times, &now.sync_times, 0.99),
        });
    }

    /// The newest points, oldest first.
    pub(crate) fn newest(&self, count: usize) -> Vec<HistoryPoint> {
        self.points.iter().skip(self.points.len().saturating_sub(count)).copied().collect()
    }
}

/// A quantile of the durations recorded between two snapshots. As in Prometheus, durations are assumed to be evenly
/// distributed within a bucket.
fn quantile_ms(before: &HistogramSnapshot, now: &HistogramSnapshot, quantile: f64) -> f32 {
    let rank = now.count().saturating_sub(before.count()) as f64 * quantile;
    let mut lower_s = 0.0;
    let mut below = 0.0;
    for ((upper_s, count), (_, earlier)) in now.buckets().zip(before.buckets()) {
        let count = count.saturating_sub(earlier) as f64;
        if count >= rank && count > below {
            let width_s = if upper_s.is_finite() { upper_s - lower_s } else { 0.0 };
            return ((lower_s + width_s * (rank - below) / (count - below)) * 1000.0) as f32;
        }
        lower_s = upper_s;
        below = count;
    }
    0.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metrics::TimeHistogram;

    fn note(history: &mut NodeHistory, step: u64, now_ms: i64) {
        let now = NodeCounters { uptime: Duration::from_secs(10 * step), requests: 50 * step, ..Default::default() };
        history.note(now_ms, now, TrafficCounts { bytes_in: 1000, ..TrafficCounts::default() });
    }

    #[test]
    fn the_ring_has_the_last_hour_also_after_the_clock_was_set_back() {
        let mut history = NodeHistory::default();
        (1..=400).for_each(|step| note(&mut history, step, step as i64 * 10_000 + 3));
        let points = history.newest(usize::MAX);
        assert_eq!((points.len(), points[0].at_ms), (HISTORY_POINTS_MAX, 410_000));
        let newest = HistoryPoint { at_ms: 4_000_000, bytes_in: 100.0, requests: 5.0, ..HistoryPoint::default() };
        assert_eq!(history.newest(1), [newest]);
        note(&mut history, 401, 419_990);
        assert!(history.newest(usize::MAX).iter().map(|point| point.at_ms).eq([410_000, 420_000]));
    }

    #[test]
    fn a_quantile_is_of_the_times_since_the_last_reading() {
        let times = TimeHistogram::default();
        times.note(Duration::from_secs(60));
        let before = times.read();
        (0..10).for_each(|_| times.note(Duration::from_millis(7)));
        assert_eq!(quantile_ms(&before, &times.read(), 0.5), 7.5);
        assert_eq!(quantile_ms(&before, &before, 0.99), 0.0);
        assert_eq!(quantile_ms(&HistogramSnapshot::default(), &before, 0.99), 10_000.0);
    }
}
