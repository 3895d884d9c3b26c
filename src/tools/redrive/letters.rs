//! Decodes the records of a dead-letter topic from fetched batches.
//!
//! Invariant: records of aborted transactions are omitted, as for a read-committed consumer.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_client::{ClientError, FetchedBatches, IsolationLevel, KafkaClient};
use ottla_records::compression::{Codec, DECODED_BYTES_MAX};
use ottla_records::{BatchError, BatchRecordSelection, Header, Record, visit_bounded};

/// Records are decoded up to about this size at a time.
const HELD_BYTES_MAX: usize = 16 << 20;
/// The maximum number of headers in one record. An empty header takes two bytes in a batch, but 64 in memory.
const HEADERS_MAX: usize = 100_000;

/// A dead-letter record, or the original record that it refers to.
#[derive(Clone, Debug)]
pub struct Letter {
    pub offset: Offset,
    pub timestamp_ms: WallMillis,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
    /// How its batch was compressed.
    pub codec: Codec,
    pub is_transactional: bool,
}

/// Reads the first dead-letter records in an offset range, and returns them with the offset for the next read.
pub async fn read_dead_letters(
    client: &KafkaClient,
    topic: &str,
    partition: PartitionIndex,
    Range { start, end }: Range<Offset>,
) -> Result<(Vec<Letter>, Offset), ClientError> {
    let Some(fetched) = client.fetch(topic, partition, start, IsolationLevel::Committed).await? else {
        // Retention has already deleted this offset.
        return Ok((Vec::new(), client.ends(topic, partition).await?.0.max(start + 1).min(end)));
    };
    let unreadable =
        |why| ClientError::Unavailable { code: ErrorCode::CorruptMessage, why: format!("{topic}-{partition}: {why}") };
    let (mut letters, next) =
        ottla_client::client_blocking(client.env(), move || letters(fetched, start)).await.map_err(unreadable)?;
    letters.retain(|letter| letter.offset < end);
    Ok((letters, next.min(end)))
}

/// Decodes the fetched records starting at `from`, and returns them with the offset for the next fetch. Stops before a
/// record that is too large to hold in memory, and fails if that is the first record.
pub fn letters(fetched: FetchedBatches, from: Offset) -> Result<(Vec<Letter>, Offset), String> {
    let (batches, next) = fetched.data(from)?;
    let mut letters = Vec::new();
    let mut held_bytes = 0;
    let choice = BatchRecordSelection { record_bytes_max: DECODED_BYTES_MAX, ..BatchRecordSelection::since(from) };
    for (header, batch) in batches {
        let failed = |error: BatchError| format!("offset {}: {error}", header.base_offset);
        let codec = header.codec().map_err(failed)?;
        let full_at = visit_bounded(&batch, &choice, HEADERS_MAX, |record| {
            let record = match record {
                Ok(record) => record,
                Err(offset) => return ControlFlow::Break(offset),
            };
            held_bytes += record.held_bytes();
            let offset = record.offset(&header);
            let timestamp_ms = record.timestamp(&header);
            let Record { key, value, headers, .. } = record;
            let is_transactional = header.is_transactional();
            letters.push(Letter { offset, timestamp_ms, key, value, headers, codec, is_transactional });
            if held_bytes < HELD_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(offset + 1) }
        });
        match full_at.map_err(failed)? {
            Some(offset) if letters.is_empty() => {
                let most = DECODED_BYTES_MAX >> 20;
                return Err(format!(
                    "offset {offset}: the record exceeds either the size limit ({most} MiB) or the header limit \
                     ({HEADERS_MAX} headers)"
                ));
            }
            Some(next) => return Ok((letters, next)),
            None => {}
        }
    }
    Ok((letters, next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BatchBuilder, EndMarker, Timestamps, stamp};

    #[test]
    fn a_record_with_too_many_headers_is_named_and_not_read() {
        let mut batch = BatchBuilder::new(0);
        let header = Header { key: Bytes::new(), value: None };
        batch.push(0, None, None, &[]);
        batch.push(0, None, None, &vec![header; HEADERS_MAX + 1]);
        let records = batch.build_compressed(Codec::Zstd).unwrap();
        let fetched = || FetchedBatches { records: records.clone(), ..FetchedBatches::default() };
        let read = |from| letters(fetched(), from).map(|(letters, next)| (letters.len(), next));
        assert_eq!(read(0), Ok((1, 1)));
        assert!(read(1).unwrap_err().starts_with("offset 1: the record exceeds"));
    }

    #[test]
    fn aborted_records_are_left_out() {
        let batch = |producer: i64, value: &str| {
            let mut batch = BatchBuilder::new(0).producer(producer, 0, 0).transactional();
            batch.push(0, None, Some(value.as_bytes()), &[]);
            batch.build()
        };
        let marker = |producer, committed| EndMarker { committed, coordinator_epoch: 0 }.batch(producer, 0, 0);
        let parts = [batch(1, "a"), batch(2, "b"), marker(1, false), marker(2, true), batch(1, "c"), marker(1, true)];
        let stamped = parts.into_iter().zip(0..).map(|(batch, at)| stamp(batch, at, 0, Timestamps::Keep));
        let mut records: Vec<u8> = stamped.flat_map(|batch| batch.to_vec()).collect();
        records.extend_from_slice(&[0; 30]);
        let fetched = FetchedBatches { records: records.into(), aborted: vec![(1, 0)], unstable: 6..6 };
        let (letters, next) = letters(fetched, 0).unwrap();
        let found: Vec<_> = letters.iter().map(|letter| (letter.offset, letter.value.as_deref())).collect();
        assert_eq!((found, next), (vec![(1, Some(&b"b"[..])), (4, Some(&b"c"[..]))], 6));
    }
}
