//! The recent traffic of this broker's partitions: bytes and records, in and out.
//!
//! A partition records its counters here before their first change in each period, and its traffic is the difference.
//! So the cost of a period is proportional to the number of active partitions, however many are hosted.
//!
//! Invariant: a partition is recorded at most once per period. A batch that is counted while a period ends may be
//! counted in both periods.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use parking_lot::Mutex;

use ottla_base::ids::TopicIdPartition;

/// Counters of one partition since startup, for metrics.
#[derive(Default)]
pub struct PartitionMeters {
    pub messages_in: AtomicU64,
    pub bytes_in: AtomicU64,
    pub bytes_out: AtomicU64,
    pub produce_requests: AtomicU64,
    pub fetch_requests: AtomicU64,
    pub failed_produce: AtomicU64,
    pub failed_fetch: AtomicU64,
    /// Shares a word with the flag below, so that a partition stays in its allocator size class.
    pub corrupt_reads: AtomicU32,
    is_recorded: AtomicBool,
}

/// Bytes and records from producers and to consumers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct TrafficCounts {
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub records_in: u64,
    /// Counted only for the broker as a whole.
    pub records_out: u64,
}

/// The traffic of each partition that had any, since a point in time on the replication context's clock.
#[derive(Default)]
pub struct TrafficPeriod {
    pub since_ms: u64,
    pub counts: BTreeMap<TopicIdPartition, TrafficCounts>,
}

/// The current period, and the one before it.
#[derive(Default)]
pub struct RecentTraffic {
    /// When the period began, and the counters of its partitions before their first change.
    running: Mutex<(u64, Vec<(TopicIdPartition, TrafficCounts)>)>,
    last: Mutex<Arc<TrafficPeriod>>,
    /// Records that consumers received in the current period.
    pub(super) records_out: AtomicU64,
}

impl RecentTraffic {
    /// Must be called before the bytes or records of a partition are counted.
    pub(super) fn note(&self, id: TopicIdPartition, meters: &PartitionMeters) {
        if !meters.is_recorded.load(Ordering::Relaxed) && !meters.is_recorded.swap(true, Ordering::Relaxed) {
            self.running.lock().1.push((id, meters.counts()));
        }
    }

    /// Ends the period, and returns its sums. `ended` is [`PartitionMeters::end_period`] of a hosted partition.
    pub(super) fn end_period(
        &self,
        now_ms: u64,
        ended: impl Fn(TopicIdPartition) -> Option<TrafficCounts>,
    ) -> TrafficCounts {
        let (since_ms, noted) = std::mem::replace(&mut *self.running.lock(), (now_ms, Vec::new()));
        let mut counts = BTreeMap::new();
        let mut sums = TrafficCounts::default();
        for (id, before) in noted {
            let Some(traffic) = ended(id).map(|now| now.since(before)) else { continue };
            // A partition that was removed and hosted again is in the list twice.
            if counts.insert(id, traffic).is_none() {
                sums += traffic;
            }
        }
        *self.last.lock() = Arc::new(TrafficPeriod { since_ms, counts });
        TrafficCounts { records_out: self.records_out.swap(0, Ordering::Relaxed), ..sums }
    }

    /// The traffic of the last period plus the current one, for the selected partitions. `counted` is
    /// [`PartitionMeters::counts`] of a hosted partition.
    pub(super) fn read(
        &self,
        is_wanted: impl Fn(TopicIdPartition) -> bool,
        counted: impl Fn(TopicIdPartition) -> Option<TrafficCounts>,
    ) -> TrafficPeriod {
        let last = self.last.lock().clone();
        let noted = self.running.lock().1.clone();
        let earlier = last.counts.iter().filter(|(id, _)| is_wanted(**id));
        let mut counts: BTreeMap<_, _> = earlier.map(|(id, traffic)| (*id, *traffic)).collect();
        for (id, before) in noted.into_iter().filter(|(id, _)| is_wanted(*id)) {
            if let Some(now) = counted(id) {
                *counts.entry(id).or_default() += now.since(before);
            }
        }
        TrafficPeriod { since_ms: last.since_ms, counts }
    }
}

impl PartitionMeters {
    /// The counters at the end of a period. Their next change is recorded again.
    pub(super) fn end_period(&self) -> TrafficCounts {
        self.is_recorded.store(false, Ordering::Relaxed);
        self.counts()
    }

    pub(super) fn counts(&self) -> TrafficCounts {
        let counters = [&self.bytes_in, &self.bytes_out, &self.messages_in];
        let [bytes_in, bytes_out, records_in] = counters.map(|counter| counter.load(Ordering::Relaxed));
        TrafficCounts { bytes_in, bytes_out, records_in, records_out: 0 }
    }
}

impl TrafficCounts {
    fn since(self, before: TrafficCounts) -> TrafficCounts {
        TrafficCounts {
            bytes_in: self.bytes_in.saturating_sub(before.bytes_in),
            bytes_out: self.bytes_out.saturating_sub(before.bytes_out),
            records_in: self.records_in.saturating_sub(before.records_in),
            records_out: self.records_out.saturating_sub(before.records_out),
        }
    }
}

impl AddAssign for TrafficCounts {
    fn add_assign(&mut self, other: TrafficCounts) {
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.records_in += other.records_in;
        self.records_out += other.records_out;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    #[test]
    fn a_period_has_what_changed_in_it_and_visits_nothing_else() {
        let traffic = RecentTraffic::default();
        let meters = [PartitionMeters::default(), PartitionMeters::default()];
        let of = |id: TopicIdPartition| &meters[id.partition as usize];
        let produce = |partition, bytes| {
            let id = TopicIdPartition { topic: KafkaUuid(1), partition };
            traffic.note(id, of(id));
            of(id).bytes_in.fetch_add(bytes, Ordering::Relaxed);
        };
        let end = |now_ms| traffic.end_period(now_ms, |id| Some(of(id).end_period())).bytes_in;
        let recent = || {
            let read = traffic.read(|_| true, |id| Some(of(id).counts()));
            (read.since_ms, read.counts.values().map(|counts| counts.bytes_in).collect::<Vec<_>>())
        };
        [(0, 1), (0, 2), (1, 10)].into_iter().for_each(|(partition, bytes)| produce(partition, bytes));
        assert_eq!((recent(), end(10)), ((0, vec![3, 10]), 13));
        produce(0, 100);
        assert_eq!((recent(), end(20)), ((0, vec![103, 10]), 100));
        assert_eq!(recent(), (10, vec![100]));
        assert_eq!(traffic.end_period(30, |id| unreachable!("{id:?} is idle")), TrafficCounts::default());
    }
}
