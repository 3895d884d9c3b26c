//! Reads message formats v0 and v1 and converts them to v2. Kafka wrote them before 0.11, and on demand until 2.8.
//!
//! A log is a sequence of entries: offset i64, length i32, message. A message consists of a CRC-32 (not CRC-32C) of the
//! rest, magic, attributes i8, timestamp i64 (v1 only), and a key and a value with i32 lengths (-1 for null). The value
//! of a compressed message is itself a sequence of entries, and its offset is that of the last inner entry. Inner
//! offsets are absolute in v0, and relative in v1.
//!
//! Invariants: one entry becomes one batch, with the same codec, offsets, timestamps, keys and values, and without a
//! producer. The batch's bytes depend only on the entry and the leader epoch. No entry is decoded to more than
//! [`DECODED_BYTES_MAX`].

use bytes::{Bytes, BytesMut};

use super::batch::{BatchError, BatchHeader, crc_matches};
use super::compression::{self, Codec, DECODED_BYTES_MAX, Encoder};
use super::constants::{LENGTH_OVERHEAD, MAGIC, NO_SEQUENCE, NO_TIMESTAMP, attributes, layout};
use super::record::Fields;
use ottla_base::ids::{LeaderEpoch, Offset};

/// Converts the complete entries of `log`, which may have any format, to v2 batches. A truncated last entry is dropped.
///
/// Batches that are already v2 are unchanged, and the caller must check their CRC; if all are v2, nothing is copied. A
/// converted entry gets the leader epoch of the preceding batch. If there is none, it gets `epoch_before`, or 0 if that
/// is negative. The same applies to a v2 batch without a leader epoch.
pub fn upgrade(log: Bytes, epoch_before: LeaderEpoch) -> Result<Bytes, BatchError> {
    // The smallest entry nearly triples in size. In addition, its writer may have used a higher compression level than
    // the codec's default.
    let bytes_max = log.len().saturating_mul(3).saturating_add(DECODED_BYTES_MAX);
    let mut epoch = epoch_before.max(0);
    let mut out = BytesMut::new();
    // `log[..copied]` is in `out`; `log[copied..read]` is v2.
    let mut copied = 0;
    let mut read = 0;
    while let Some(entry) = first_entry(&log[read..])? {
        if entry[layout::MAGIC] as i8 == MAGIC {
            let header = BatchHeader::parse(entry)?;
            if header.leader_epoch < 0 {
                // The CRC does not cover the leader epoch.
                let before = read + layout::LEADER_EPOCH;
                let after = read + layout::MAGIC;
                out.extend_from_slice(&log[copied..before]);
                out.extend_from_slice(&epoch.to_be_bytes());
                copied = after;
            } else {
                epoch = header.leader_epoch;
            }
        } else {
            out.extend_from_slice(&log[copied..read]);
            out.extend_from_slice(&convert(entry, epoch)?);
            copied = read + entry.len();
        }
        read += entry.len();
        if out.len() > bytes_max {
            return Err(BatchError::TooLarge);
        }
    }
    if copied == 0 {
        return Ok(log.slice(..read));
    }
    out.extend_from_slice(&log[copied..read]);
    Ok(out.freeze())
}

/// True if `entry` is exactly one entry of any format, and its CRC is valid.
pub fn check_entry(entry: &[u8]) -> bool {
    if !first_entry(entry).is_ok_and(|first| first.is_some_and(|first| first.len() == entry.len())) {
        return false;
    }
    match entry[layout::MAGIC] as i8 {
        0 | 1 => legacy_crc_matches(entry),
        MAGIC => BatchHeader::parse(entry).is_ok() && crc_matches(entry),
        _ => false,
    }
}

/// The size of a v0 message without key and value: CRC, magic, attributes and two lengths.
const MESSAGE_BYTES_MIN: usize = 14;
const TRUNCATED: BatchError = BatchError::Record("legacy message is truncated");
const BAD_OFFSETS: BatchError = BatchError::Record("legacy message has invalid offsets");

/// The message of one entry.
struct LegacyMessage<'a> {
    offset: Offset,
    magic: i8,
    codec: Codec,
    log_append_time: bool,
    timestamp: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> LegacyMessage<'a> {
    /// Parses an entry returned by [`first_entry`], and checks its CRC.
    fn read(entry: &'a [u8]) -> Result<LegacyMessage<'a>, BatchError> {
        let mut rest = entry;
        let offset = i64::from_be_bytes(take(&mut rest)?);
        let _length_and_crc: [u8; 8] = take(&mut rest)?;
        let [magic, bits] = take(&mut rest)?;
        let magic = magic as i8;
        let bits = i16::from(bits);
        if !matches!(magic, 0 | 1) {
            return Err(BatchError::Magic(magic));
        }
        if !legacy_crc_matches(entry) {
            return Err(BatchError::Record("legacy message has an invalid CRC"));
        }
        let id = bits & attributes::CODEC;
        let codec = Codec::from_id(id).filter(|codec| *codec != Codec::Zstd).ok_or(BatchError::Codec(id))?;
        let timestamp = if magic == 0 { NO_TIMESTAMP } else { i64::from_be_bytes(take(&mut rest)?) };
        let key = field(&mut rest)?;
        let value = field(&mut rest)?;
        if !rest.is_empty() {
            return Err(BatchError::Record("legacy message has trailing bytes"));
        }
        let log_append_time = magic == 1 && bits & attributes::LOG_APPEND_TIME != 0;
        Ok(LegacyMessage { offset, magic, codec, log_append_time, timestamp, key, value })
    }

    /// The entries in the value of a compressed message.
    fn decompress(&self) -> Result<Bytes, BatchError> {
        let value = self.value.ok_or(BatchError::Record("compressed message has no value"))?;
        if (self.magic, self.codec) == (0, Codec::Lz4) {
            return compression::decompress(self.codec, &compression::with_lz4_header_fixed(value), DECODED_BYTES_MAX);
        }
        compression::decompress(self.codec, value, DECODED_BYTES_MAX)
    }
}

/// Returns the first entry of `log`, which is long enough to have a magic byte, or `None` if it is incomplete.
fn first_entry(log: &[u8]) -> Result<Option<&[u8]>, BatchError> {
    let Some(&[.., a, b, c, d]) = log.first_chunk::<LENGTH_OVERHEAD>() else { return Ok(None) };
    let length = i32::from_be_bytes([a, b, c, d]);
    match usize::try_from(length) {
        Ok(bytes) if bytes >= MESSAGE_BYTES_MIN => Ok(log.get(..LENGTH_OVERHEAD + bytes)),
        _ => Err(BatchError::Length(length)),
    }
}

fn legacy_crc_matches(entry: &[u8]) -> bool {
    let computed = crc_fast::crc32_iso_hdlc(&entry[layout::MAGIC..]);
    entry[LENGTH_OVERHEAD..layout::MAGIC] == computed.to_be_bytes()
}

fn convert(entry: &[u8], leader_epoch: LeaderEpoch) -> Result<Bytes, BatchError> {
    let outer = LegacyMessage::read(entry)?;
    let decoded = if outer.codec == Codec::None { None } else { Some(outer.decompress()?) };
    let mut rest = decoded.as_deref().unwrap_or(entry);
    let mut body = Encoder::new(outer.codec, None, usize::MAX);
    let mut record = BytesMut::new();
    // The offset and timestamp of the first message, as stored in it.
    let mut first = None;
    let mut last_delta = -1;
    let mut max_timestamp = NO_TIMESTAMP;
    let mut records_count = 0;
    while !rest.is_empty() {
        let inner = first_entry(rest)?.ok_or(TRUNCATED)?;
        rest = &rest[inner.len()..];
        let LegacyMessage { offset, magic, codec, timestamp, key, value, .. } = LegacyMessage::read(inner)?;
        if magic != outer.magic || codec != Codec::None {
            return Err(BatchError::Record("inner message is compressed or has a different magic than its wrapper"));
        }
        let timestamp = if outer.log_append_time { outer.timestamp } else { timestamp };
        let (first_offset, first_timestamp) = *first.get_or_insert((offset, timestamp));
        let offset_delta = delta(first_offset, offset).filter(|delta| *delta > last_delta).ok_or(BAD_OFFSETS)?;
        record.clear();
        Fields { offset_delta, timestamp_delta: timestamp.wrapping_sub(first_timestamp), key, value, headers: &[] }
            .put(&mut record);
        body.write(&record)?;
        last_delta = offset_delta;
        max_timestamp = max_timestamp.max(timestamp);
        records_count += 1;
    }
    let (first_offset, base_timestamp) = first.ok_or(BatchError::Record("compressed message has no inner messages"))?;
    let base_offset = if outer.magic == 0 { first_offset } else { outer.offset.saturating_sub(i64::from(last_delta)) };
    let last_offset_delta = delta(base_offset, outer.offset).filter(|delta| base_offset >= 0 && *delta >= last_delta);
    let header = BatchHeader {
        base_offset,
        batch_length: 0,
        leader_epoch,
        magic: MAGIC,
        crc: 0,
        attributes: outer.codec.id() | if outer.log_append_time { attributes::LOG_APPEND_TIME } else { 0 },
        last_offset_delta: last_offset_delta.ok_or(BAD_OFFSETS)?,
        base_timestamp,
        max_timestamp,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: NO_SEQUENCE,
        records_count,
    };
    Ok(header.seal(&body.finish()?))
}

/// The delta from `base` to `offset`, if it fits into a batch's 32-bit offset delta.
fn delta(base: Offset, offset: Offset) -> Option<i32> {
    i32::try_from(offset.checked_sub(base)?).ok()
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], BatchError> {
    let (head, tail) = rest.split_first_chunk::<N>().ok_or(TRUNCATED)?;
    *rest = tail;
    Ok(*head)
}

/// Reads a key or a value. As in Kafka, every negative length means null.
fn field<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, BatchError> {
    let Ok(length) = usize::try_from(i32::from_be_bytes(take(rest)?)) else { return Ok(None) };
    let (head, tail) = rest.split_at_checked(length).ok_or(TRUNCATED)?;
    *rest = tail;
    Ok(Some(head))
}

#[cfg(test)]
mod tests;
