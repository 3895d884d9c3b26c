//! Consumer reads of a partition in which erasure, compaction or a restore left empty batches.
//!
//! Invariants: the result is either only batches with records, as they are stored, or one empty batch that spans the
//! gap from the fetch offset. No record is skipped. A read without empty batches costs one comparison per batch.

use bytes::Bytes;

use crate::partition::Partition;
use crate::partition::reading::{Read, ReadRequest};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_records::{BatchHeader, gaps};

/// The maximum number of reads of one partition in one round. The consumer crosses the rest of a longer gap with its
/// next fetch.
const READS_MAX: usize = 8;

/// Which batches of a partition a reader gets.
#[derive(Clone, Copy)]
pub(super) enum BatchSelection {
    Stored,
    WithRecords,
}

impl BatchSelection {
    pub(super) fn includes(self, batch: &[u8]) -> bool {
        matches!(self, BatchSelection::Stored) || !gaps::is_empty(batch)
    }

    pub(super) fn read_now(self, partition: &Partition, ask: &ReadRequest) -> Option<Result<Read, ErrorCode>> {
        match self {
            BatchSelection::Stored => partition.read_now(ask),
            BatchSelection::WithRecords => read_now(partition, ask),
        }
    }

    pub(super) fn read_blocking(self, partition: &Partition, ask: &ReadRequest) -> Result<Read, ErrorCode> {
        match self {
            BatchSelection::Stored => partition.read_blocking(ask),
            BatchSelection::WithRecords => read_blocking(partition, ask),
        }
    }
}

/// Like [`Partition::read_now`], but also returns `None` if the read may have found no record.
fn read_now(partition: &Partition, ask: &ReadRequest) -> Option<Result<Read, ErrorCode>> {
    let mut read = match partition.read_now(ask)? {
        Ok(read) if !read.batches.is_empty() => read,
        other => return Some(other),
    };
    drop_empty_batches(&mut read);
    let has_records = !read.batches.is_empty() && sparse_remainder(&read.batches, ask.from).is_none();
    has_records.then_some(Ok(read))
}

/// Like [`Partition::read_blocking`], but continues past reads that find no record.
fn read_blocking(partition: &Partition, ask: &ReadRequest) -> Result<Read, ErrorCode> {
    read_past_gap(ask, |ask| partition.read_blocking(ask))
}

fn read_past_gap(
    ask: &ReadRequest,
    read_stored: impl Fn(&ReadRequest) -> Result<Read, ErrorCode>,
) -> Result<Read, ErrorCode> {
    let mut read = read_stored(ask)?;
    let mut reads = 1;
    while let Some(last) = read.batches.last().and_then(|batch| BatchHeader::parse(batch).ok()) {
        drop_empty_batches(&mut read);
        if has_records_from(&read.batches, ask.from) {
            break;
        }
        let goes_on = reads < READS_MAX && last.next_offset() < read.offsets.bound(ask.isolation);
        let behind = goes_on.then(|| read_stored(&ReadRequest { from: last.next_offset(), ..*ask }));
        match behind {
            Some(Ok(behind)) if !behind.batches.is_empty() => read = behind,
            // The next fetch starts after the gap, and will get the error or wait for the tier.
            _ => {
                let aborted = read.aborted.map(|_| Vec::new());
                return Ok(Read { batches: vec![gaps::gap_batch(ask.from, &last)], aborted, ..read });
            }
        }
        reads += 1;
    }
    Ok(read)
}

fn drop_empty_batches(read: &mut Read) {
    if read.batches.iter().any(|batch| gaps::is_empty(batch)) {
        read.batches.retain(|batch| !gaps::is_empty(batch));
        read.aborted = read.aborted.take().map(|aborted| gaps::aborted_with_records(aborted, &read.batches));
    }
}

/// True if `batches`, none of which is empty, contain a record at or after `from`.
fn has_records_from(batches: &[Bytes], from: Offset) -> bool {
    let Some(header) = sparse_remainder(batches, from) else { return !batches.is_empty() };
    // A batch that cannot be decoded is sent, and the consumer reports it.
    gaps::record_ranges(&header, &batches[0]).map_or(true, |ranges| ranges.iter().any(|range| range.end > from))
}

/// The header of the only batch, if it begins before `from` and may have lost all its records from there on.
fn sparse_remainder(batches: &[Bytes], from: Offset) -> Option<BatchHeader> {
    let [batch] = batches else { return None };
    BatchHeader::parse(batch).ok().filter(|header| header.base_offset < from && gaps::is_sparse(header))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::partition::reading::{Isolation, LogOffsets};
    use crate::test_cluster::read_request;
    use ottla_records::clean::{BatchKind, Cleaned, Horizon, clean};
    use ottla_records::{BatchBuilder, Timestamps, stamp};

    /// A batch for each word and a record for each letter, from which every `x` was removed.
    fn log(words: &str) -> Vec<(BatchHeader, Bytes)> {
        let mut log: Vec<(BatchHeader, Bytes)> = Vec::new();
        for word in words.split_whitespace() {
            let mut builder = BatchBuilder::new(1);
            word.bytes().for_each(|key| builder.push(1, Some(&[key]), Some(b"value"), &[]));
            let offset = log.last().map_or(0, |(header, _)| header.next_offset());
            let batch = stamp(builder.build(), offset, 0, Timestamps::Keep);
            let horizon = Horizon { now_ms: 0, delete_retention_ms: 0 };
            let batch = match clean(&batch, BatchKind::Data, true, horizon, &mut |key, _| key != b"x").unwrap() {
                Cleaned::Rewritten(cleaned) => cleaned,
                _ => batch,
            };
            log.push((BatchHeader::parse(&batch).unwrap(), batch));
        }
        log
    }

    /// Offsets and record count of each batch that a consumer gets. A read has two batches, and fails at `damaged`.
    fn served(words: &str, from: Offset, damaged: Offset) -> Result<Vec<(Range<Offset>, i32)>, ErrorCode> {
        let log = log(words);
        let end = log.last().unwrap().0.next_offset();
        let offsets = LogOffsets { log_start: 0, last_stable: end, high_watermark: end, log_end: end };
        let read = read_past_gap(&read_request(from, Isolation::ReadUncommitted), |ask| {
            let found = log.iter().filter(|(header, _)| header.next_offset() > ask.from).take(2);
            let batches = found.map(|(_, batch)| batch.clone()).collect();
            if ask.from == damaged {
                Err(ErrorCode::CorruptMessage)
            } else {
                Ok(Read { batches, ..Read::empty(offsets) })
            }
        })?;
        let headers = read.batches.iter().map(|batch| BatchHeader::parse(batch).unwrap());
        Ok(headers.map(|header| (header.base_offset..header.next_offset(), header.records_count)).collect())
    }

    fn check(words: &str, from: Offset, expected: &[(Range<Offset>, i32)]) {
        assert_eq!(served(words, from, -1).unwrap(), expected, "{words} from {from}");
    }

    #[test]
    fn empty_batches_are_left_out() {
        check("a b c", 0, &[(0..1, 1), (1..2, 1)]);
        check("a x x b", 0, &[(0..1, 1)]);
        check("a x x b c", 1, &[(3..4, 1), (4..5, 1)]);
        check("a x x x x x b", 1, &[(6..7, 1)]);
        check("a x", 2, &[]);
    }

    #[test]
    fn a_gap_at_the_end_of_the_log_is_one_batch() {
        check("a x xx x", 1, &[(1..5, 0)]);
        check("a x xx x", 3, &[(3..5, 0)]);
    }

    #[test]
    fn the_erased_end_of_a_batch_is_a_gap() {
        check("axx", 0, &[(0..3, 1)]);
        check("axx", 1, &[(1..3, 0)]);
        check("axb", 1, &[(0..3, 2)]);
        check("axx x x b", 1, &[(5..6, 1)]);
    }

    #[test]
    fn the_work_for_a_long_gap_is_bounded() {
        let words = format!("{} a", "x ".repeat(20));
        check(&words, 0, &[(0..16, 0)]);
        check(&words, 16, &[(20..21, 1)]);
    }

    #[test]
    fn an_error_behind_a_gap_is_left_to_the_next_fetch() {
        assert_eq!(served("x x a", 0, 2), Ok(vec![(0..2, 0)]));
        assert_eq!(served("x x a", 2, 2), Err(ErrorCode::CorruptMessage));
    }
}
