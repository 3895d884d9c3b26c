//! The index rows of unsealed batches, and the numeric ID by which the engine orders batches. Pure.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::value_format::ValueLocation;
use crate::keys::{Key, LogNumber};
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_records::BatchHeader;

/// The key of a batch as a number: its log number, followed by the 64 bits of its base offset.
pub(super) type BatchId = u128;

/// The exclusive upper bound of all batch IDs.
pub(super) const ID_END: BatchId = (1 << 96) - 1;

/// Tag of a row of storage format 1 that stores its batch inline.
const INLINE: u8 = 0;
/// Tag of a row that stores the location of its batch.
const PLACED: u8 = 1;
/// Tag of a row that stores the location and the [`BatchFrame`] of its batch.
const FRAMED: u8 = 2;

pub(super) fn id_in(log: LogNumber, offset: u64) -> BatchId {
    BatchId::from(log) << 64 | BatchId::from(offset)
}

pub(super) fn log_of_id(id: BatchId) -> LogNumber {
    (id >> 64) as LogNumber
}

/// The first ID past the end of the log that `id` belongs to.
pub(super) fn end_of_log(id: BatchId) -> BatchId {
    ((id | BatchId::from(u64::MAX)) + 1).min(ID_END)
}

/// The id of the first batch whose key is not below `key`.
pub(super) fn id_of(key: &[u8]) -> BatchId {
    let mut bytes = [0; 16];
    let length = key.len().min(12);
    bytes[4..4 + length].copy_from_slice(&key[..length]);
    (BatchId::from_be_bytes(bytes) + BatchId::from(key.len() > 12)).min(ID_END)
}

pub(super) fn key_of(id: BatchId) -> Key {
    Key::of(&[&id.to_be_bytes()[4..]])
}

/// Builds a key of the `Blocks` family that sorts in batch order.
pub(super) fn tagged_key(tag: u8, id: BatchId) -> Key {
    Key::of(&[&[tag], &id.to_be_bytes()[4..]])
}

/// The range of keys with `tag` whose IDs satisfy `ids.start < id ≤ ids.end`.
pub(super) fn keys_after(tag: u8, ids: &Range<BatchId>) -> (Key, Key) {
    let after = |id: BatchId| Key::of(&[tagged_key(tag, id).as_slice(), &[0]]);
    (after(ids.start), after(ids.end))
}

/// The header fields that the engine keeps for a batch whose header matches its own offset and length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BatchFrame {
    pub max_timestamp: WallMillis,
    /// This field is not covered by the batch's CRC.
    pub leader_epoch: LeaderEpoch,
}

impl BatchFrame {
    /// A placeholder for a value that is not known to be a batch.
    pub(super) const UNKNOWN: BatchFrame = BatchFrame { max_timestamp: WallMillis::MAX, leader_epoch: -1 };

    pub(super) fn of(id: BatchId, batch: &[u8]) -> Option<BatchFrame> {
        let header = BatchHeader::parse(batch).ok().filter(|header| header.magic == ottla_records::MAGIC)?;
        let is_framed = header.base_offset == id as Offset && header.size_bytes() == batch.len();
        is_framed.then_some(BatchFrame { max_timestamp: header.max_timestamp, leader_epoch: header.leader_epoch })
    }
}

/// The contents of a batch's index row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum BatchRow {
    Inline(Bytes),
    /// The batch's location in the value log.
    At(ValueLocation, Option<BatchFrame>),
}

impl BatchRow {
    /// Decodes a row and its key; `None` if either is malformed.
    pub(super) fn decode(key: &[u8], row: &[u8]) -> Option<(BatchId, BatchRow)> {
        (key.len() == 12).then_some((id_of(key), BatchRow::of(row)?))
    }

    pub(super) fn of(row: &[u8]) -> Option<BatchRow> {
        match row.split_first()? {
            (&INLINE, batch) => Some(BatchRow::Inline(Bytes::copy_from_slice(batch))),
            (&PLACED, place) => Some(BatchRow::At(ValueLocation::read(place)?, None)),
            (&FRAMED, rest) => {
                let (place, mut rest) = rest.split_at_checked(rest.len().checked_sub(12)?)?;
                let frame = BatchFrame { max_timestamp: rest.get_i64(), leader_epoch: rest.get_i32() };
                Some(BatchRow::At(ValueLocation::read(place)?, Some(frame)))
            }
            _ => None,
        }
    }

    /// Replaces the contents of `out` with the encoded row.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.clear();
        match self {
            BatchRow::Inline(batch) => {
                out.put_u8(INLINE);
                out.put_slice(batch);
            }
            BatchRow::At(place, frame) => {
                out.put_u8(if frame.is_some() { FRAMED } else { PLACED });
                place.put(out);
                if let Some(frame) = frame {
                    out.put_i64(frame.max_timestamp);
                    out.put_i32(frame.leader_epoch);
                }
            }
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            BatchRow::Inline(batch) => batch.len() as u64,
            BatchRow::At(place, _) => place.length.into(),
        }
    }

    pub(super) fn frame(&self) -> Option<BatchFrame> {
        if let BatchRow::At(_, frame) = self { *frame } else { None }
    }

    pub(super) fn place(&self) -> Option<ValueLocation> {
        match self {
            BatchRow::Inline(_) => None,
            BatchRow::At(place, _) => Some(*place),
        }
    }
}
