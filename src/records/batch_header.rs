//! The parsed header of a record batch.
//!
//! Invariants: a [`BatchHeader`] from [`BatchHeader::parse`] has a length of at least [`HEADER_BYTES`]; no arithmetic
//! on its other fields can overflow, whatever their values.

use bytes::{BufMut, Bytes, BytesMut};

use super::batch_error::BatchError;
use super::checksum;
use super::compression::Codec;
use super::constants::{HEADER_BYTES, LENGTH_OVERHEAD, NO_SEQUENCE, attributes, layout};
use ottla_base::ids::{LeaderEpoch, Offset, ProducerId, WallMillis};

/// The header of a batch; fields as in [`layout`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchHeader {
    pub base_offset: Offset,
    /// Bytes after the length field; see [`BatchHeader::size_bytes`].
    pub batch_length: i32,
    pub leader_epoch: LeaderEpoch,
    pub magic: i8,
    pub crc: u32,
    pub attributes: i16,
    pub last_offset_delta: i32,
    pub base_timestamp: i64,
    pub max_timestamp: i64,
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub records_count: i32,
}

impl BatchHeader {
    /// Reads a header from the start of `bytes`. Checks only the lengths: the caller must check the magic byte, and the
    /// records need not be present yet.
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let head: &[u8; HEADER_BYTES] = bytes.first_chunk().ok_or(BatchError::Truncated)?;
        let header = BatchHeader {
            base_offset: i64::from_be_bytes(part(head, layout::BASE_OFFSET)),
            batch_length: i32::from_be_bytes(part(head, layout::BATCH_LENGTH)),
            leader_epoch: i32::from_be_bytes(part(head, layout::LEADER_EPOCH)),
            magic: i8::from_be_bytes(part(head, layout::MAGIC)),
            crc: u32::from_be_bytes(part(head, layout::CRC)),
            attributes: i16::from_be_bytes(part(head, layout::ATTRIBUTES)),
            last_offset_delta: i32::from_be_bytes(part(head, layout::LAST_OFFSET_DELTA)),
            base_timestamp: i64::from_be_bytes(part(head, layout::BASE_TIMESTAMP)),
            max_timestamp: i64::from_be_bytes(part(head, layout::MAX_TIMESTAMP)),
            producer_id: i64::from_be_bytes(part(head, layout::PRODUCER_ID)),
            producer_epoch: i16::from_be_bytes(part(head, layout::PRODUCER_EPOCH)),
            base_sequence: i32::from_be_bytes(part(head, layout::BASE_SEQUENCE)),
            records_count: i32::from_be_bytes(part(head, layout::RECORDS_COUNT)),
        };
        if header.size_bytes() < HEADER_BYTES {
            return Err(BatchError::Length(header.batch_length));
        }
        Ok(header)
    }

    /// The size of the whole batch, including the header.
    pub fn size_bytes(&self) -> usize {
        LENGTH_OVERHEAD + self.batch_length.max(0) as usize
    }

    /// How the records are compressed.
    pub fn codec(&self) -> Result<Codec, BatchError> {
        let id = self.attributes & attributes::CODEC;
        Codec::from_id(id).ok_or(BatchError::Codec(id))
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & attributes::TRANSACTIONAL != 0
    }

    /// True for end-of-transaction markers and other control batches, which contain no user data.
    pub fn is_control(&self) -> bool {
        self.attributes & attributes::CONTROL != 0
    }

    /// True if the broker's append time is used as the timestamp of every record (`LogAppendTime`).
    pub fn timestamp_type_is_append(&self) -> bool {
        self.attributes & attributes::LOG_APPEND_TIME != 0
    }

    /// The time from which compaction may remove the tombstones or the marker in this batch. It is stored in the
    /// batch's base timestamp (`DefaultRecordBatch.deleteHorizonMs`).
    pub fn delete_horizon_ms(&self) -> Option<WallMillis> {
        (self.attributes & attributes::DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }

    /// True for a batch of an idempotent or transactional producer.
    pub fn has_producer(&self) -> bool {
        self.producer_id >= 0
    }

    pub fn last_offset(&self) -> Offset {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// The first offset after this batch.
    pub fn next_offset(&self) -> Offset {
        self.last_offset().saturating_add(1)
    }

    /// The sequence number of the last record, which wraps from `i32::MAX` to 0. [`NO_SEQUENCE`] if the batch has none.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return NO_SEQUENCE;
        }
        let last = i64::from(self.base_sequence) + i64::from(self.last_offset_delta);
        (last & i64::from(i32::MAX)) as i32
    }

    /// The timestamp of a record with this delta.
    pub fn record_timestamp(&self, timestamp_delta: i64) -> i64 {
        if self.timestamp_type_is_append() {
            self.max_timestamp
        } else {
            self.base_timestamp.wrapping_add(timestamp_delta)
        }
    }

    /// Builds a whole batch from this header and `body`, computing the length and the CRC.
    pub(super) fn seal(&self, body: &[u8]) -> Bytes {
        let length = HEADER_BYTES - LENGTH_OVERHEAD + body.len();
        let length = i32::try_from(length).expect("a batch is far smaller than 2 GiB");
        let mut out = BytesMut::with_capacity(HEADER_BYTES + body.len());
        out.put_i64(self.base_offset);
        out.put_i32(length);
        out.put_i32(self.leader_epoch);
        out.put_i8(self.magic);
        out.put_u32(0);
        out.put_i16(self.attributes);
        out.put_i32(self.last_offset_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.producer_id);
        out.put_i16(self.producer_epoch);
        out.put_i32(self.base_sequence);
        out.put_i32(self.records_count);
        out.put_slice(body);
        write_crc(&mut out);
        out.freeze()
    }
}

fn part<const N: usize>(head: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&head[at..at + N]);
    field
}

pub(super) fn put<const N: usize>(bytes: &mut [u8], at: usize, field: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&field);
}

pub(super) fn write_crc(batch: &mut [u8]) {
    let crc = checksum::of(&batch[layout::ATTRIBUTES..]);
    put(batch, layout::CRC, crc.to_be_bytes());
}
