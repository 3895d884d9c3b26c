//! The two kinds of batches that only Kafka's files need: empty ones, and those of KRaft's control records. Pure.

use bytes::Bytes;

use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_records::{BatchBuilder, HEADER_BYTES, NO_TIMESTAMP, Timestamps, attributes, checksum, layout, stamp};

/// The bytes of a log entry that its length field excludes: the offset, and the length itself.
pub(super) const LOG_OVERHEAD_BYTES: usize = 12;

/// Builds the empty batch that compaction leaves at `offset` after removing all its records.
pub(super) fn empty_batch(offset: Offset, epoch: LeaderEpoch) -> Bytes {
    let mut builder = BatchBuilder::new(NO_TIMESTAMP);
    builder.push(NO_TIMESTAMP, None, None, &[]);
    let mut batch = builder.build()[..HEADER_BYTES].to_vec();
    put(&mut batch, layout::BATCH_LENGTH, &((HEADER_BYTES - LOG_OVERHEAD_BYTES) as i32).to_be_bytes());
    put(&mut batch, layout::RECORDS_COUNT, &0_i32.to_be_bytes());
    stamp(sealed(batch), offset, epoch, Timestamps::Keep)
}

/// A batch of control records, each of them a type and a value.
pub(super) fn control_batch(records: &[(i16, Bytes)], now_ms: WallMillis) -> Bytes {
    let mut builder = BatchBuilder::new(now_ms);
    for (kind, value) in records {
        let [high, low] = kind.to_be_bytes();
        builder.push(now_ms, Some(&[0, 0, high, low]), Some(value), &[]);
    }
    let mut batch = builder.build().to_vec();
    put(&mut batch, layout::ATTRIBUTES, &attributes::CONTROL.to_be_bytes());
    sealed(batch)
}

pub(super) fn put(batch: &mut [u8], at: usize, field: &[u8]) {
    batch[at..at + field.len()].copy_from_slice(field);
}

fn sealed(mut batch: Vec<u8>) -> Bytes {
    let crc = checksum::of(&batch[layout::ATTRIBUTES..]);
    put(&mut batch, layout::CRC, &crc.to_be_bytes());
    batch.into()
}
