//! Merges the records of several partitions into one list, ordered by timestamp. Pure.
//!
//! Invariants: the records of one partition stay in offset order, regardless of their timestamps. Every offset has
//! either been returned or is in [`MergedWindows::left`], so a list that resumes from there neither skips nor repeats a
//! record.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::window::{ScanOrder, ScanWindow};
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};

/// The maximum number of partitions fetched at once.
const CONCURRENT_FETCHES_MAX: usize = 32;

/// An offset range for each partition.
pub(super) type OffsetRanges = BTreeMap<PartitionIndex, Range<Offset>>;

/// The row built from a record, with the record's offset and timestamp.
pub(super) struct MergedRow<T> {
    pub offset: Offset,
    pub timestamp_ms: WallMillis,
    pub row: T,
}

pub(super) struct MergedWindows<T> {
    order: ScanOrder,
    queues: BTreeMap<PartitionIndex, WindowQueue<T>>,
}

struct WindowQueue<T> {
    window: ScanWindow,
    rows: VecDeque<MergedRow<T>>,
    has_failed: bool,
}

/// The total number of offsets in `ranges`.
pub(super) fn offset_count(ranges: &OffsetRanges) -> u64 {
    ranges.values().fold(0, |sum, range| sum.saturating_add(range.end.abs_diff(range.start)))
}

impl<T> MergedWindows<T> {
    /// Creates a merge that is expected to return about `rows` rows.
    pub(super) fn new(ranges: &OffsetRanges, order: ScanOrder, rows: usize) -> MergedWindows<T> {
        let keep = (rows.saturating_mul(2) / ranges.len().max(1)).max(2).min(rows);
        let queues = ranges.iter().map(|(partition, range)| {
            let window = ScanWindow::new(*partition, range.clone(), order, keep);
            (*partition, WindowQueue { window, rows: VecDeque::new(), has_failed: false })
        });
        MergedWindows { order, queues: queues.collect() }
    }

    /// Returns the next row, unless a partition that has yet to be read may have a row that precedes it.
    pub(super) fn pop(&mut self) -> Option<T> {
        self.pop_of(self.first(|queue| !queue.rows.is_empty() || queue.is_open())?)
    }

    /// Returns the first of the rows read so far.
    pub(super) fn pop_any(&mut self) -> Option<T> {
        self.pop_of(self.first(|queue| !queue.rows.is_empty())?)
    }

    /// The windows that must be advanced before [`MergedWindows::pop`] can return a row. Empty at the end.
    pub(super) fn wanted(&self) -> Vec<ScanWindow> {
        let is_hungry = |queue: &WindowQueue<T>| queue.rows.is_empty() && queue.is_open();
        let unknown = self.queues.values().filter(|queue| is_hungry(queue) && queue.window.reached_ms.is_none());
        let mut wanted: Vec<_> = unknown.take(CONCURRENT_FETCHES_MAX).map(|queue| queue.window.clone()).collect();
        if wanted.is_empty() {
            wanted.extend(self.first(is_hungry).map(|partition| self.queues[&partition].window.clone()));
        }
        wanted
    }

    /// Stores an advanced window together with the rows that it read.
    pub(super) fn put(&mut self, window: ScanWindow, rows: Vec<MergedRow<T>>) {
        self.queues.insert(window.partition, WindowQueue { window, rows: rows.into(), has_failed: false });
    }

    /// Stops reading a partition. Its offsets stay among the remaining offsets.
    pub(super) fn give_up(&mut self, partition: PartitionIndex) {
        self.queues.entry(partition).and_modify(|queue| queue.has_failed = true);
    }

    /// True if no more rows can be returned.
    pub(super) fn is_spent(&self) -> bool {
        self.queues.values().all(|queue| queue.rows.is_empty() && !queue.is_open())
    }

    /// The offsets that have not been returned yet.
    pub(super) fn left(&self) -> OffsetRanges {
        let left = self.queues.iter().map(|(partition, WindowQueue { window, rows, .. })| {
            let range = match (rows.front(), self.order) {
                (None, _) => window.left.clone(),
                (Some(next), ScanOrder::NewestFirst) => window.left.start..next.offset + 1,
                (Some(next), ScanOrder::OldestFirst) => next.offset..window.left.end,
            };
            (*partition, range)
        });
        left.collect()
    }

    /// The total size of the scanned records, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.queues.values().map(|queue| queue.window.bytes as u64).sum()
    }

    fn pop_of(&mut self, partition: PartitionIndex) -> Option<T> {
        Some(self.queues.get_mut(&partition)?.rows.pop_front()?.row)
    }

    /// The partition whose next record comes first. A partition with no known timestamp sorts before all others.
    fn first(&self, among: impl Fn(&WindowQueue<T>) -> bool) -> Option<PartitionIndex> {
        let rank = |(partition, queue): &(&PartitionIndex, &WindowQueue<T>)| {
            let next_ms = queue.rows.front().map(|next| next.timestamp_ms).or(queue.window.reached_ms);
            next_ms.map(|ms| if self.order == ScanOrder::OldestFirst { (ms, **partition) } else { (!ms, !**partition) })
        };
        self.queues.iter().filter(|(_, queue)| among(queue)).min_by_key(rank).map(|(partition, _)| *partition)
    }
}

impl<T> WindowQueue<T> {
    fn is_open(&self) -> bool {
        !self.has_failed && !self.window.left.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use ottla_client::FetchedBatches;
    use ottla_records::{BatchBuilder, Codec, EndMarker, Timestamps, stamp};

    type RecordPlace = (PartitionIndex, Offset);

    /// A partition with gaps, markers, aborted transactions, large batches, and timestamps that go back at times.
    #[derive(Default)]
    struct NoisyLog {
        /// Each with the offset behind it.
        batches: Vec<(Offset, Bytes)>,
        /// Producer, first offset, and the offset of the marker.
        aborted: Vec<(i64, Offset, Offset)>,
        visible: Vec<(Offset, WallMillis)>,
        end: Offset,
    }

    impl NoisyLog {
        fn new(mut seed: u64, jitter_ms: u64) -> NoisyLog {
            let mut below = |bound: u64| {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                ((seed >> 33) % bound) as i64
            };
            let mut log = NoisyLog::default();
            let mut now_ms = 1000;
            for producer in 0..below(40) {
                log.end += [0, 0, 0, 0, 3, 1_000_000_000][below(6) as usize];
                let first = log.end;
                let kind = below(4);
                let is_large = below(12) == 0;
                let mut batch = BatchBuilder::new(0);
                if kind < 2 {
                    batch = batch.producer(producer, 0, 0).transactional();
                }
                for delta in 0..=below(if is_large { 3 } else { 20 }) {
                    now_ms += below(3);
                    let timestamp_ms = now_ms - below(jitter_ms + 1);
                    batch.push(timestamp_ms, None, Some(&vec![0; if is_large { 400_000 } else { 9 }]), &[]);
                    log.visible.extend((kind > 0).then_some((first + delta, timestamp_ms)));
                }
                let count = batch.count();
                log.push(batch.build_compressed(if kind == 2 { Codec::Lz4 } else { Codec::None }).unwrap(), count);
                log.aborted.extend((kind == 0).then_some((producer, first, log.end)));
                if kind < 2 {
                    log.push(EndMarker { committed: kind == 1, coordinator_epoch: 0 }.batch(producer, 0, now_ms), 1);
                }
            }
            log
        }

        fn push(&mut self, batch: Bytes, count: i32) {
            let batch = stamp(batch, self.end, 0, Timestamps::Keep);
            self.end += i64::from(count);
            self.batches.push((self.end, batch));
        }

        /// As a broker answers: only the first partition of a request gets a batch that is too large.
        fn fetch(&self, (from, bytes_max): (Offset, i32), is_first: bool) -> FetchedBatches {
            let mut records = Vec::new();
            for (_, batch) in self.batches.iter().filter(|(next, _)| *next > from) {
                if records.len() + batch.len() > bytes_max as usize && !(is_first && records.is_empty()) {
                    break;
                }
                records.extend_from_slice(batch);
            }
            let aborted =
                self.aborted.iter().filter(|(.., marker)| *marker >= from).map(|(id, first, _)| (*id, *first));
            FetchedBatches { records: records.into(), aborted: aborted.collect(), unstable: self.end..self.end }
        }
    }

    /// All pages of 7 rows, each from a list of its own that begins with what the one before has left.
    fn pages(logs: &[NoisyLog], order: ScanOrder, every: Offset, rounds_max: usize) -> Vec<RecordPlace> {
        let mut left: OffsetRanges = (0..).zip(logs).map(|(partition, log)| (partition, 0..log.end)).collect();
        let mut all = Vec::new();
        while offset_count(&left) > 0 {
            let mut merged = MergedWindows::new(&left, order, 7);
            let mut page = Vec::new();
            let mut rounds = 0;
            loop {
                page.extend(std::iter::from_fn(|| merged.pop()).take(7 - page.len()));
                if page.len() == 7 || merged.is_spent() || rounds >= rounds_max && !page.is_empty() {
                    break;
                }
                rounds += 1;
                for (place, mut window) in merged.wanted().into_iter().enumerate() {
                    let fetched = logs[window.partition as usize].fetch(window.next_fetch(), place == 0);
                    let picked = window.take(fetched, &mut |record| Ok(record.offset % every == 0)).unwrap();
                    let rows = picked.iter().map(|record| {
                        let offset = record.offset;
                        let timestamp_ms = record.timestamp_ms;
                        MergedRow { offset, timestamp_ms, row: (record.partition, offset) }
                    });
                    merged.put(window, rows.collect());
                }
            }
            page.extend(std::iter::from_fn(|| merged.pop_any()).take(7 - page.len()));
            all.extend(page);
            left = merged.left();
        }
        all
    }

    #[test]
    fn pages_are_in_the_order_of_time_in_both_directions() {
        for seed in 0..6 {
            let logs: Vec<_> = (0..=seed % 4).map(|partition| NoisyLog::new(seed * 10 + partition, 0)).collect();
            let timed = (0..).zip(&logs).flat_map(|(of, log)| log.visible.iter().map(move |(at, ms)| (*ms, of, *at)));
            let mut expected: Vec<_> = timed.collect();
            expected.sort_unstable();
            let mut expected: Vec<RecordPlace> = expected.into_iter().map(|(_, of, at)| (of, at)).collect();
            assert_eq!(pages(&logs, ScanOrder::OldestFirst, 1, usize::MAX), expected, "seed {seed}");
            expected.reverse();
            assert_eq!(pages(&logs, ScanOrder::NewestFirst, 1, usize::MAX), expected, "seed {seed}");
        }
    }

    #[test]
    fn pages_that_end_early_skip_and_repeat_nothing() {
        for (seed, every, rounds_max) in [(1, 1, 1), (2, 1, 3), (3, 5, 1), (4, 50, 2), (5, 3, usize::MAX)] {
            let logs: Vec<_> = (0..4).map(|partition| NoisyLog::new(seed * 10 + partition, 200)).collect();
            for order in [ScanOrder::OldestFirst, ScanOrder::NewestFirst] {
                let mut found = pages(&logs, order, every, rounds_max);
                if order == ScanOrder::NewestFirst {
                    found.reverse();
                }
                found.sort_by_key(|(partition, _)| *partition);
                let all = (0..).zip(&logs).flat_map(|(of, log)| log.visible.iter().map(move |(at, _)| (of, *at)));
                let expected: Vec<RecordPlace> = all.filter(|(_, offset)| offset % every == 0).collect();
                assert!(!expected.is_empty());
                assert_eq!(found, expected, "seed {seed}, {order:?}");
            }
        }
    }
}
