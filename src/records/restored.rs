//! Batches restored from a backup. Each carries its own base offset, and is stored unchanged. Pure.
//!
//! As after compaction, a batch may span more offsets than it has records, or have no records. A log that has gaps, or
//! starts above 0, can therefore be written so that every offset is covered by a batch.
//!
//! Invariants: a restored batch has no producer, belongs to no transaction and is not a marker. It is sent with the
//! bitwise complement of its base offset, which is negative, so a broker that does not support restored batches rejects
//! it.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::batch::{BatchError, BatchHeader, batches, crc_matches};
use super::{HEADER_BYTES, MAGIC, NO_SEQUENCE, NO_TIMESTAMP, attributes, record};
use ottla_base::ids::Offset;

/// The client ID with which Produce accepts restored batches.
pub const CLIENT_ID: &str = "__ottla_restore";

/// The maximum number of offsets that one batch spans.
const SPAN_MAX: Offset = 1 << 30;

/// The largest base offset, which leaves enough offsets for all future appends.
const BASE_OFFSET_MAX: Offset = Offset::MAX / 2;

const RETAINED_ATTRIBUTES: i16 = attributes::CODEC | attributes::LOG_APPEND_TIME | attributes::DELETE_HORIZON;

/// One batch, as it is sent.
#[derive(Clone, Debug)]
pub struct RestoredBatch {
    /// The header in `bytes`, with the true base offset.
    pub header: BatchHeader,
    pub bytes: Bytes,
}

impl RestoredBatch {
    /// Converts a whole stored batch, and extends its offset range towards `until`.
    pub fn of(stored: &BatchHeader, batch: &[u8], until: Offset) -> RestoredBatch {
        let span = until.saturating_sub(stored.base_offset).min(SPAN_MAX) as i32;
        let header = BatchHeader {
            base_offset: !stored.base_offset,
            leader_epoch: -1,
            attributes: stored.attributes & RETAINED_ATTRIBUTES,
            last_offset_delta: stored.last_offset_delta.max(span - 1),
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: NO_SEQUENCE,
            ..*stored
        };
        let bytes = header.seal(batch.get(HEADER_BYTES..).unwrap_or_default());
        let header = BatchHeader::parse(&bytes).expect("a sealed batch has a header");
        RestoredBatch { header: BatchHeader { base_offset: stored.base_offset, ..header }, bytes }
    }

    /// Builds a batch without records, whose offset range extends from `base_offset` towards `until`.
    pub fn empty(base_offset: Offset, until: Offset) -> RestoredBatch {
        let header = BatchHeader {
            base_offset,
            batch_length: 0,
            leader_epoch: -1,
            magic: MAGIC,
            crc: 0,
            attributes: 0,
            last_offset_delta: 0,
            base_timestamp: NO_TIMESTAMP,
            // Without a timestamp, the batch would age from its arrival time and keep the records after it from
            // expiring.
            max_timestamp: 0,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: NO_SEQUENCE,
            records_count: 0,
        };
        RestoredBatch::of(&header, &[], until)
    }

    /// Splits and checks what was sent for one partition. No batch decodes to more than `decoded_bytes_max`.
    pub fn check(sent: Bytes, decoded_bytes_max: usize) -> Result<Vec<RestoredBatch>, BatchError> {
        let check = |batch: Result<(BatchHeader, Bytes), BatchError>| {
            let (header, bytes) = batch?;
            let header = BatchHeader { base_offset: !header.base_offset, ..header };
            check_header(&header, &bytes)?;
            check_records(&header, &bytes, decoded_bytes_max)?;
            Ok(RestoredBatch { header, bytes })
        };
        batches(sent).map(check).collect()
    }
}

fn check_header(header: &BatchHeader, bytes: &[u8]) -> Result<(), BatchError> {
    if header.magic != MAGIC {
        return Err(BatchError::Magic(header.magic));
    }
    if !crc_matches(bytes) {
        return Err(BatchError::Record("batch checksum mismatch"));
    }
    if !(0..=BASE_OFFSET_MAX).contains(&header.base_offset) || header.last_offset_delta < 0 || header.records_count < 0
    {
        return Err(BatchError::Record("restored batch has invalid offsets"));
    }
    if header.attributes & !RETAINED_ATTRIBUTES != 0 || header.has_producer() {
        return Err(BatchError::Record("a restored batch must not have a producer ID or be transactional"));
    }
    Ok(())
}

/// Checks that every record parses, and that the offsets increase and lie within the batch's range.
fn check_records(header: &BatchHeader, bytes: &[u8], decoded_bytes_max: usize) -> Result<(), BatchError> {
    let mut before = -1;
    let mut in_order = true;
    record::scan(header, bytes, decoded_bytes_max, |glance| {
        in_order &= before < glance.offset_delta && glance.offset_delta <= header.last_offset_delta;
        before = glance.offset_delta;
        ControlFlow::Continue(())
    })?;
    if in_order { Ok(()) } else { Err(BatchError::Record("restored batch has out-of-order offsets")) }
}
