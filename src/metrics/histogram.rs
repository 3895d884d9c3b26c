//! A histogram of durations.
//!
//! Invariant: recording a duration takes no lock and allocates nothing. Readers do not block writers, so a snapshot's
//! sum may differ from its counts by one observation.

use std::ops::Add;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The upper bounds of the buckets. An additional bucket counts all larger values.
const BOUNDS_MICROS: [u64; 15] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    10_000_000,
];
const BUCKETS: usize = BOUNDS_MICROS.len() + 1;

/// A histogram of durations that any thread may update.
#[derive(Default, Debug)]
pub struct TimeHistogram {
    micros: AtomicU64,
    counts: [AtomicU64; BUCKETS],
}

/// A snapshot of a histogram.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct HistogramSnapshot {
    /// The sum of all recorded durations.
    pub micros: u64,
    counts: [u64; BUCKETS],
}

impl TimeHistogram {
    /// Records one duration.
    pub fn note(&self, taken: Duration) {
        let micros = taken.as_micros() as u64;
        self.micros.fetch_add(micros, Ordering::Relaxed);
        self.counts[BOUNDS_MICROS.partition_point(|bound| *bound < micros)].fetch_add(1, Ordering::Relaxed);
    }

    pub fn read(&self) -> HistogramSnapshot {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        HistogramSnapshot { micros: read(&self.micros), counts: self.counts.each_ref().map(read) }
    }
}

impl HistogramSnapshot {
    /// The number of recorded durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Each bucket's upper bound in seconds, with its cumulative count. The last bound is infinite.
    pub fn buckets(&self) -> impl Iterator<Item = (f64, u64)> {
        let bounds = BOUNDS_MICROS.into_iter().map(|micros| micros as f64 / 1e6).chain([f64::INFINITY]);
        bounds.zip(self.counts).scan(0, |below, (bound, count)| {
            *below += count;
            Some((bound, *below))
        })
    }
}

impl Add for HistogramSnapshot {
    type Output = HistogramSnapshot;

    fn add(self, other: HistogramSnapshot) -> HistogramSnapshot {
        let counts = std::array::from_fn(|bucket| self.counts[bucket] + other.counts[bucket]);
        HistogramSnapshot { micros: self.micros + other.micros, counts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_counts_what_is_not_above_its_bound() {
        let histogram = TimeHistogram::default();
        for micros in [0, 100, 101, 60_000_000] {
            histogram.note(Duration::from_micros(micros));
        }
        let twice = histogram.read() + histogram.read();
        let buckets: Vec<_> = twice.buckets().collect();
        assert_eq!(buckets[..2], [(0.0001, 4), (0.00025, 6)]);
        assert_eq!(buckets[BUCKETS - 2..], [(10.0, 6), (f64::INFINITY, 8)]);
        assert_eq!((twice.count(), twice.micros), (8, 120_000_402));
    }
}
