//! Streams the records of a batch of any size, for readers that need their content: compaction, recompression, loading,
//! and tools.
//!
//! Invariant: besides one window of decoded bytes, only the key or record being passed to the caller is held. Memory is
//! allocated only for bytes that are actually present, never based on a declared length.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::{Bytes, BytesMut};

use super::batch_error::BatchError;
use super::batch_header::BatchHeader;
use super::compression::{DECODED_BYTES_MAX, Encoder};
use super::record::{self, Record, Source, Stream};
use ottla_base::ids::Offset;

/// Which records of a batch are read.
#[derive(Clone, Debug)]
pub struct BatchRecordSelection {
    pub offsets: RangeInclusive<Offset>,
    /// Larger records are skipped.
    pub record_bytes_max: usize,
}

impl BatchRecordSelection {
    /// Every record at or after an offset.
    pub fn since(offset: Offset) -> BatchRecordSelection {
        BatchRecordSelection { offsets: offset..=Offset::MAX, record_bytes_max: usize::MAX }
    }
}

/// Calls `visit` for each selected record until it breaks, and returns the break value.
pub fn visit_records<T>(
    batch: &[u8],
    choice: &BatchRecordSelection,
    mut visit: impl FnMut(Record) -> ControlFlow<T>,
) -> Result<Option<T>, BatchError> {
    visit_bounded(batch, choice, usize::MAX, |record| record.map_or(ControlFlow::Continue(()), &mut visit))
}

/// Like [`visit_records`], for a reader that must not miss any record. If a record is too large, or has more than
/// `headers_max` headers, `visit` receives its offset as an error.
pub fn visit_bounded<T>(
    batch: &[u8],
    choice: &BatchRecordSelection,
    headers_max: usize,
    mut visit: impl FnMut(Result<Record, Offset>) -> ControlFlow<T>,
) -> Result<Option<T>, BatchError> {
    let header = record::header_v2(batch)?;
    record::streamed(&header, batch, usize::MAX, |mut source| {
        for _ in 0..header.records_count {
            let prefix = record::prefix(&mut source)?;
            let offset = header.base_offset.saturating_add(i64::from(prefix.offset_delta));
            let rest_bytes = prefix.rest_bytes(&source)?;
            if !choice.offsets.contains(&offset) {
                source.skip(rest_bytes)?;
                continue;
            }
            let shown = if prefix.record_bytes > choice.record_bytes_max {
                source.skip(rest_bytes)?;
                Err(offset)
            } else {
                let mut rest = Vec::new();
                hold(&mut source, rest_bytes, &mut rest)?;
                if record::headers_in(&rest)? > headers_max { Err(offset) } else { Ok(prefix.with_rest(&rest.into())?) }
            };
            if let ControlFlow::Break(outcome) = visit(shown) {
                return Ok(Some(outcome));
            }
        }
        source.end().map(|()| None)
    })
}

/// The key of a record.
#[derive(Clone, Copy)]
pub(super) enum RecordKey<'a> {
    Null,
    Held(&'a [u8]),
    /// Longer than [`DECODED_BYTES_MAX`].
    TooLong,
}

/// A record without its value and headers.
pub(super) struct KeyedRecord<'a> {
    pub offset: Offset,
    pub timestamp_ms: i64,
    pub key: RecordKey<'a>,
    pub value_is_null: bool,
}

/// Calls `visit` for every record of a batch.
pub(super) fn visit_keyed(batch: &[u8], visit: &mut dyn FnMut(KeyedRecord<'_>)) -> Result<(), BatchError> {
    let header = record::header_v2(batch)?;
    record::streamed(&header, batch, usize::MAX, |mut source| {
        let mut held = Vec::new();
        for _ in 0..header.records_count {
            let prefix = record::prefix(&mut source)?;
            let key = match record::nullable_length(&mut source)? {
                None => RecordKey::Null,
                Some(bytes) if bytes > DECODED_BYTES_MAX => source.skip(bytes).map(|()| RecordKey::TooLong)?,
                Some(bytes) => {
                    hold(&mut source, bytes, &mut held)?;
                    RecordKey::Held(&held)
                }
            };
            let value_is_null = record::skip_field(&mut source)?;
            record::skip_headers(&mut source)?;
            prefix.close(&source)?;
            let offset = header.base_offset.saturating_add(i64::from(prefix.offset_delta));
            let timestamp_ms = header.record_timestamp(prefix.timestamp_delta);
            visit(KeyedRecord { offset, timestamp_ms, key, value_is_null });
        }
        source.end()
    })
}

/// A record's offset and timestamp, relative to its batch.
#[derive(Clone, Copy)]
pub(super) struct RecordDeltas {
    pub offset: i32,
    pub timestamp: i64,
}

/// Encodes a block of the records for which `place` returns new deltas. Each record is copied unchanged from its key
/// onwards.
pub(super) fn copy_records(
    header: &BatchHeader,
    batch: &[u8],
    mut out: Encoder,
    mut place: impl FnMut(RecordDeltas) -> Option<RecordDeltas>,
) -> Result<Bytes, BatchError> {
    record::streamed(header, batch, usize::MAX, |mut source| {
        let mut new_front = BytesMut::new();
        for _ in 0..header.records_count {
            let prefix = record::prefix(&mut source)?;
            let rest_bytes = prefix.rest_bytes(&source)?;
            let Some(deltas) = place(RecordDeltas { offset: prefix.offset_delta, timestamp: prefix.timestamp_delta })
            else {
                source.skip(rest_bytes)?;
                continue;
            };
            new_front.clear();
            record::put_record_prefix(&mut new_front, deltas.timestamp, i64::from(deltas.offset), rest_bytes);
            out.write(&new_front)?;
            source.pass(rest_bytes, |bytes| out.write(bytes))?;
        }
        source.end()
    })?;
    out.finish()
}

fn hold(source: &mut Stream<'_>, count: usize, held: &mut Vec<u8>) -> Result<(), BatchError> {
    held.clear();
    source.pass(count, |bytes| {
        held.extend_from_slice(bytes);
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::rebuild;
    use crate::{BatchBuilder, Codec, records};

    #[test]
    fn only_the_chosen_records_are_read() {
        let mut builder = BatchBuilder::new(0);
        for value_bytes in [1, 2, 3_000_000, 4, 5] {
            builder.push(0, Some(b"key"), Some(&vec![7; value_bytes]), &[]);
        }
        let plain = builder.build();
        let all = records(&plain).unwrap();
        for codec in Codec::ALL {
            let batch = rebuild(&plain, codec, None).unwrap();
            let read = |choice: BatchRecordSelection| {
                let mut found = Vec::new();
                let visit = |record| {
                    found.push(record);
                    ControlFlow::<()>::Continue(())
                };
                assert_eq!(visit_records(&batch, &choice, visit), Ok(None));
                found
            };
            assert!(read(BatchRecordSelection::since(0)) == all, "{codec:?}");
            assert_eq!(
                read(BatchRecordSelection { offsets: 1..=3, record_bytes_max: 100 }),
                [all[1].clone(), all[3].clone()]
            );
            let first = visit_records(&batch, &BatchRecordSelection::since(3), |record| {
                ControlFlow::Break(record.offset_delta)
            });
            assert_eq!(first, Ok(Some(3)));
        }
    }
}
