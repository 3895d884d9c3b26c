//! Chooses the records that a key sample reads, and counts their keys. Pure.
//!
//! The sampled offsets are split into ranges. The first records of a range represent the whole range, so a partition's
//! weight is its number of offsets, regardless of how many of its records are read.
//!
//! Invariant: a sample has at most [`SAMPLE_RANGES_MAX`] ranges, and from each it decodes at most [`RECORDS_MAX`]
//! records and [`DECODED_BYTES_TARGET`] plus [`BATCH_BYTES_MAX`] bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use ottla_base::ids::{Offset, PartitionIndex};
use ottla_records::{
    BatchHeader, BatchRecordSelection, Codec, HEADER_BYTES, batches, checksum, decompress, visit_bounded,
};

const SAMPLE_RANGES_MAX: usize = 64;
const RECORDS_MAX: i64 = 1000;
const DECODED_BYTES_TARGET: usize = 1 << 20;
/// Reading a range stops at a batch that decompresses to more than this.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// A record with more headers is skipped. An empty header takes two bytes in a batch, and 64 in memory.
const HEADERS_MAX: usize = 10_000;
/// Only this prefix of a longer key is kept. Its length and checksum distinguish it from other keys.
const KEY_PREFIX_BYTES: usize = 128;

/// An offset range in one partition, whose first records are read.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct SampledRange {
    pub partition: PartitionIndex,
    pub offsets: Range<Offset>,
    /// The number of offsets in the topic that this range represents.
    pub weight: f64,
}

/// A key as it is counted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct CountedKey {
    pub beginning: Vec<u8>,
    pub length: usize,
    checksum: u32,
}

/// The statistics of one key.
#[derive(Default, Debug)]
pub(super) struct SampledKeyStats {
    /// Records that were read.
    pub seen: u64,
    /// The estimated number of records that they represent.
    pub estimated: f64,
    pub partitions: BTreeSet<PartitionIndex>,
}

/// The keys in the ranges that were read. `None` stands for records without a key.
#[derive(Default)]
pub(super) struct KeyCounts(pub BTreeMap<Option<CountedKey>, SampledKeyStats>);

/// Splits the given offsets of each partition into the ranges to sample.
pub(super) fn sample_ranges(offsets: &BTreeMap<PartitionIndex, Range<Offset>>) -> Vec<SampledRange> {
    let all = offsets.values().fold(0u64, |all, range| all.saturating_add(range.end.abs_diff(range.start)));
    let length = all.div_ceil(SAMPLE_RANGES_MAX as u64 / 2).max(RECORDS_MAX.unsigned_abs());
    let mut cut = Vec::new();
    for (&partition, range) in offsets {
        for start in range.clone().step_by(usize::try_from(length).unwrap_or(usize::MAX)) {
            let end = range.end.min(start.saturating_add_unsigned(length));
            cut.push(SampledRange { partition, offsets: start..end, weight: end.abs_diff(start) as f64 });
        }
    }
    if cut.len() > SAMPLE_RANGES_MAX {
        // Select ranges at evenly spaced points, so that a range is selected in proportion to its length.
        let distance = all as f64 / SAMPLE_RANGES_MAX as f64;
        let mut before = 0.0;
        cut.retain_mut(|stretch| {
            let points = ((before + stretch.weight) / distance).round() - (before / distance).round();
            before += std::mem::replace(&mut stretch.weight, points * distance);
            points > 0.0
        });
    }
    cut
}

impl KeyCounts {
    /// Counts the keys in the batches fetched from the start of a range. Returns false if none of them can be read.
    pub(super) fn add(&mut self, stretch: &SampledRange, fetched: Bytes) -> bool {
        let Range { start, end } = stretch.offsets;
        let mut keys = BTreeMap::<_, u64>::new();
        let mut next = start;
        let mut decoded_bytes = 0;
        let end = end.min(start.saturating_add(RECORDS_MAX));
        for (header, batch) in batches(fetched).map_while(Result::ok) {
            if next >= end || decoded_bytes >= DECODED_BYTES_TARGET {
                break;
            }
            let Some(bytes) = decoded_size(&header, &batch) else { break };
            let choice = BatchRecordSelection { offsets: start..=end - 1, record_bytes_max: BATCH_BYTES_MAX };
            let count = |record: Result<ottla_records::Record, Offset>| {
                if let Ok(record) = record {
                    *keys.entry(record.key.as_deref().map(CountedKey::of)).or_default() += 1;
                }
                ControlFlow::<()>::Continue(())
            };
            if !header.is_control() && visit_bounded(&batch, &choice, HEADERS_MAX, count).is_err() {
                break;
            }
            next = header.next_offset().clamp(next, end);
            decoded_bytes += bytes;
        }
        for (key, seen) in keys.into_iter().filter(|_| next > start) {
            let tally = self.0.entry(key).or_default();
            tally.seen += seen;
            tally.estimated += seen as f64 * stretch.weight / (next - start) as f64;
            tally.partitions.insert(stretch.partition);
        }
        next > start
    }
}

impl CountedKey {
    fn of(key: &[u8]) -> CountedKey {
        let (beginning, rest) = key.split_at(key.len().min(KEY_PREFIX_BYTES));
        CountedKey { beginning: beginning.to_vec(), length: key.len(), checksum: checksum::of(rest) }
    }
}

/// Returns the decoded size of a batch's records, or `None` if they are too large or cannot be decompressed.
fn decoded_size(header: &BatchHeader, batch: &[u8]) -> Option<usize> {
    match header.codec().ok()? {
        Codec::None => Some(batch.len()),
        codec => Some(decompress(codec, batch.get(HEADER_BYTES..)?, BATCH_BYTES_MAX).ok()?.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::BatchBuilder;

    fn batch(keys: &[&str], value: &[u8], codec: Codec) -> Bytes {
        let mut builder = BatchBuilder::new(0);
        keys.iter().for_each(|key| builder.push(0, Some(key.as_bytes()), Some(value), &[]));
        builder.build_compressed(codec).unwrap()
    }

    fn estimated(counts: &KeyCounts, key: &str) -> f64 {
        counts.0[&Some(CountedKey::of(key.as_bytes()))].estimated
    }

    #[test]
    fn stretches_are_few_and_weigh_what_their_partitions_have() {
        let few = sample_ranges(&BTreeMap::from([(0, 5..2505), (1, 7..7), (2, 0..10)]));
        let cut: Vec<_> = few.iter().map(|one| (one.partition, one.offsets.clone())).collect();
        assert_eq!(cut, [(0, 5..1005), (0, 1005..2005), (0, 2005..2505), (2, 0..10)]);
        let many =
            sample_ranges(&(0..10_000).map(|index| (index, 0..if index == 77 { 1_000_000 } else { 100 })).collect());
        let weight = |of: &dyn Fn(i32) -> bool| many.iter().filter(|it| of(it.partition)).map(|it| it.weight).sum();
        let hot: f64 = weight(&|index| index == 77);
        let all: f64 = weight(&|_| true);
        assert!(many.len() <= SAMPLE_RANGES_MAX && (all - 1_999_900.0).abs() < 1.0, "{} of {all}", many.len());
        assert!((hot / all - 0.5).abs() < 0.02, "{hot} of {all}");
    }

    #[test]
    fn a_record_stands_for_the_unread_rest_of_its_stretch() {
        let mut counts = KeyCounts::default();
        let long = SampledRange { partition: 0, offsets: 1..301, weight: 300.0 };
        assert!(counts.add(&long, batch(&["before", "hot", "hot", "other"], b"", Codec::Zstd)));
        let short = SampledRange { partition: 1, offsets: 0..2, weight: 2.0 };
        assert!(counts.add(&short, batch(&["rare", "rare", "after"], b"", Codec::None)));
        assert_eq!(["hot", "other", "rare"].map(|key| estimated(&counts, key)), [200.0, 100.0, 2.0]);
        assert_eq!(counts.0.len(), 3);
    }

    #[test]
    fn a_record_with_too_many_headers_is_left_out() {
        let mut builder = BatchBuilder::new(0);
        let header = ottla_records::Header { key: Bytes::new(), value: None };
        builder.push(0, Some(b"many"), None, &vec![header; HEADERS_MAX + 1]);
        builder.push(0, Some(b"none"), None, &[]);
        let mut counts = KeyCounts::default();
        let stretch = SampledRange { partition: 0, offsets: 0..2, weight: 2.0 };
        assert!(counts.add(&stretch, builder.build()));
        assert!(counts.0.keys().eq([&Some(CountedKey::of(b"none"))]));
    }

    #[test]
    fn long_keys_stay_apart_and_a_batch_that_swells_is_not_read() {
        let mut counts = KeyCounts::default();
        let stretch = SampledRange { partition: 0, offsets: 0..2, weight: 2.0 };
        let [one, other] = ["a", "b"].map(|end| "k".repeat(500) + end);
        assert!(counts.add(&stretch, batch(&[&one, &other], b"", Codec::None)));
        assert!(!counts.add(&stretch, batch(&["large"], &vec![0; BATCH_BYTES_MAX], Codec::Zstd)));
        assert!(counts.0.keys().flatten().map(|key| key.beginning.len()).eq([KEY_PREFIX_BYTES; 2]));
    }
}
