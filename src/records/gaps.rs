//! Offset gaps left by erasure, compaction and restores, and how they are presented to consumers. Pure.
//!
//! A log keeps the header of a batch whose records were all removed. Several clients crash or stall on such empty
//! batches, so a consumer gets only the batches with records. If there are none, it gets batches that only move its
//! position past the gap, in the [`GapFormat`] that it understands.
//!
//! Invariant: a batch with records is never changed.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::batch::{BatchError, BatchHeader, EndMarker};
use super::committed::CommittedBatches;
use super::compression::DECODED_BYTES_MAX;
use super::constants::{HEADER_BYTES, NO_SEQUENCE, NO_TIMESTAMP};
use super::record;
use ottla_base::ids::{Offset, ProducerId};

/// The log start offset that a consumer sets in a Fetch request to get the batches as stored, including empty ones.
/// Kafka reads that field only in follower requests.
pub const STORED_BATCHES: Offset = -2;

/// The maximum number of offsets that one response skips, so that the last offset delta fits into 32 bits.
const GAP_OFFSETS_MAX: Offset = 1 << 30;

/// The maximum number of markers in one response with [`GapFormat::MarkersBeforeStart`].
const MARKERS_MAX: i32 = 256;

/// How a response without records moves a consumer past a gap. No format suits every client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GapFormat {
    /// An empty batch at the last offset of the gap, as Kafka's compaction leaves it.
    EmptyBatch,
    /// A commit marker without a producer, at the last offset of the gap. KafkaJS advances only by the offsets of
    /// records.
    MarkerAtEnd,
    /// Batches that span the gap, each with such a marker at the offset before it. After a response without a record,
    /// kafka-go rewinds to offset 1 and kafka-python 2.0 raises an exception; both deliver markers to the application
    /// unless these lie below the fetch offset. Sarama advances by one offset for each batch, so there are several.
    MarkersBeforeStart,
}

impl GapFormat {
    /// Converts the batches of a consumer's response if they are the result of [`gap_batch`].
    pub fn convert(self, batches: &mut Vec<Bytes>) {
        let [batch] = &batches[..] else { return };
        let Some(gap) = BatchHeader::parse(batch).ok().filter(|_| is_empty(batch)) else { return };
        let offsets = gap.last_offset_delta.saturating_add(1);
        *batches = match self {
            GapFormat::EmptyBatch => {
                vec![BatchHeader { base_offset: gap.last_offset(), last_offset_delta: 0, ..gap }.seal(&[])]
            }
            GapFormat::MarkerAtEnd => vec![marker(&gap, gap.last_offset(), 0)],
            GapFormat::MarkersBeforeStart => {
                vec![marker(&gap, gap.base_offset - 1, offsets); offsets.clamp(1, MARKERS_MAX) as usize]
            }
        };
    }
}

/// True for a batch that is only a header. Does not read its bytes.
pub fn is_empty(batch: &[u8]) -> bool {
    batch.len() == HEADER_BYTES
}

/// True if a batch spans more offsets than it has records.
pub fn is_sparse(header: &BatchHeader) -> bool {
    header.records_count <= header.last_offset_delta
}

/// The ranges of consecutive offsets at which a batch has records. Decompresses the batch.
pub fn record_ranges(header: &BatchHeader, batch: &[u8]) -> Result<Vec<Range<Offset>>, BatchError> {
    let mut ranges: Vec<Range<Offset>> = Vec::new();
    record::scan(header, batch, DECODED_BYTES_MAX, |glance| {
        let offset = header.base_offset.saturating_add(glance.offset_delta.into());
        let next = offset.saturating_add(1);
        match ranges.last_mut() {
            Some(last) if last.end == offset => last.end = next,
            _ => ranges.push(offset..next),
        }
        ControlFlow::Continue(())
    })?;
    Ok(ranges)
}

/// Builds an empty batch without a producer that spans from offset `from` to the end of the batch `last`.
pub fn gap_batch(from: Offset, last: &BatchHeader) -> Bytes {
    let header = BatchHeader {
        base_offset: from,
        attributes: 0,
        last_offset_delta: last.last_offset().saturating_sub(from).clamp(0, GAP_OFFSETS_MAX) as i32,
        base_timestamp: NO_TIMESTAMP,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: NO_SEQUENCE,
        records_count: 0,
        ..*last
    };
    header.seal(&[])
}

/// Returns the `aborted` transactions that have records in `batches`, each with the offset of its first such batch.
/// KafkaJS takes one entry from this list per record, so an entry without records would make it deliver aborted
/// records.
pub fn aborted_with_records(aborted: Vec<(ProducerId, Offset)>, batches: &[Bytes]) -> Vec<(ProducerId, Offset)> {
    let mut committed = CommittedBatches::new(aborted);
    let mut open = BTreeSet::new();
    let mut listed = Vec::new();
    for batch in batches.iter().filter(|batch| !is_empty(batch)) {
        let Ok(header) = BatchHeader::parse(batch) else { continue };
        let is_data = committed.is_data(&header, batch).unwrap_or(false);
        if header.is_control() {
            open.remove(&header.producer_id);
        } else if !is_data && open.insert(header.producer_id) {
            listed.push((header.producer_id, header.base_offset));
        }
    }
    listed
}

/// A control batch that ends no transaction, with the leader epoch and the time of `gap`.
fn marker(gap: &BatchHeader, base_offset: Offset, last_offset_delta: i32) -> Bytes {
    let marker = EndMarker { committed: true, coordinator_epoch: 0 }.batch(-1, -1, gap.max_timestamp.max(0));
    let header = BatchHeader::parse(&marker).expect("a marker has a header");
    BatchHeader { base_offset, last_offset_delta, leader_epoch: gap.leader_epoch, ..header }
        .seal(&marker[HEADER_BYTES..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, Codec, Timestamps, clean, crc_matches, records, stamp};

    /// A batch at `offset` with a record for each letter of `keys`, from which every `x` was erased.
    fn erased(offset: Offset, keys: &str, producer: ProducerId, codec: Codec) -> Bytes {
        let mut builder = BatchBuilder::new(5).producer(producer, 0, 0).transactional();
        keys.bytes().for_each(|key| builder.push(5, Some(&[key]), Some(b"value"), &[]));
        let batch = stamp(builder.build_compressed(codec).unwrap(), offset, 3, Timestamps::Keep);
        let header = BatchHeader::parse(&batch).unwrap();
        clean::without(&header, &batch, &mut |key, _| key == b"x").unwrap().unwrap_or(batch)
    }

    #[test]
    fn every_format_ends_where_the_gap_ends() {
        let last = BatchHeader::parse(&erased(7, "xxx", 1, Codec::None)).unwrap();
        let check = |format: GapFormat, from: Offset, record_offsets: &[Offset]| {
            let mut batches = vec![gap_batch(from, &last)];
            format.convert(&mut batches);
            let header = BatchHeader::parse(&batches[0]).unwrap();
            assert_eq!(batches.len() as Offset, if header.base_offset < from { 10 - from } else { 1 });
            assert!(crc_matches(&batches[0]) && !header.has_producer());
            assert_eq!((header.next_offset(), header.leader_epoch), (10, 3));
            assert_eq!(header.is_control(), !record_offsets.is_empty());
            let offsets: Vec<Offset> = records(&batches[0]).unwrap().iter().map(|it| it.offset(&header)).collect();
            assert_eq!(offsets, record_offsets);
        };
        check(GapFormat::EmptyBatch, 4, &[]);
        check(GapFormat::MarkerAtEnd, 4, &[9]);
        check(GapFormat::MarkersBeforeStart, 4, &[3]);
        check(GapFormat::MarkersBeforeStart, 0, &[-1]);
    }

    #[test]
    fn a_batch_with_records_is_not_converted() {
        let stored = erased(0, "ax", 1, Codec::None);
        let mut batches = vec![stored.clone()];
        GapFormat::MarkerAtEnd.convert(&mut batches);
        assert_eq!(batches, [stored]);
    }

    #[test]
    fn a_gap_too_long_for_one_batch_is_skipped_in_parts() {
        let last = BatchHeader::parse(&erased(1 << 40, "x", 1, Codec::None)).unwrap();
        assert_eq!(BatchHeader::parse(&gap_batch(0, &last)).unwrap().last_offset(), GAP_OFFSETS_MAX);
    }

    #[test]
    fn the_records_of_a_sparse_batch_are_found() {
        for codec in Codec::ALL {
            let batch = erased(10, "xabxxcx", 1, codec);
            let header = BatchHeader::parse(&batch).unwrap();
            assert!(is_sparse(&header) && !is_empty(&batch));
            assert_eq!(record_ranges(&header, &batch), Ok(vec![11..13, 15..16]));
            assert!(is_empty(&erased(10, "xx", 1, codec)));
        }
        assert!(!is_sparse(&BatchHeader::parse(&erased(10, "ab", 1, Codec::None)).unwrap()));
    }

    #[test]
    fn only_aborted_transactions_with_records_are_listed() {
        let data = |offset, keys, producer| erased(offset, keys, producer, Codec::None);
        let marker = |offset, producer, committed| {
            stamp(EndMarker { committed, coordinator_epoch: 0 }.batch(producer, 0, 0), offset, 3, Timestamps::Keep)
        };
        let log = [
            data(0, "x", 1),
            data(1, "x", 2),
            data(2, "a", 2),
            data(3, "a", 2),
            marker(4, 1, false),
            marker(5, 2, false),
            data(6, "a", 1),
            marker(7, 1, true),
            data(8, "a", 2),
        ];
        assert_eq!(aborted_with_records(vec![(1, 0), (2, 1), (2, 8)], &log), [(2, 2), (2, 8)]);
    }
}
