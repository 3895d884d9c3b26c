//! Operations on whole record batches: splitting a buffer into batches, checking the CRC, stamping the fields that the
//! leader assigns, and building small batches.
//!
//! Invariants: [`stamp`] leaves the records untouched. Every batch built here is sealed with a valid CRC.

use bytes::{Bytes, BytesMut};

pub use super::batch_error::BatchError;
pub use super::batch_header::BatchHeader;

use super::batch_header::{put, write_crc};
use super::checksum;
use super::compression::{Codec, Encoder};
use super::constants::{HEADER_BYTES, MAGIC, NO_SEQUENCE, NO_TIMESTAMP, attributes, layout};
use super::record::{self, Fields, Header};
use super::stream::{self, RecordDeltas};
use ottla_base::ids::{LeaderEpoch, Offset, ProducerId, WallMillis};

/// Splits `bytes` into batches. Each item shares the memory of `bytes`. Trailing bytes that do not form a whole batch
/// yield a final `Err`; the iterator ends after any `Err`.
pub fn batches(bytes: Bytes) -> BatchIter {
    BatchIter { rest: bytes }
}

/// An iterator over the batches in a buffer.
pub struct BatchIter {
    rest: Bytes,
}

impl Iterator for BatchIter {
    type Item = Result<(BatchHeader, Bytes), BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let item = match BatchHeader::parse(&self.rest) {
            Ok(header) if header.size_bytes() <= self.rest.len() => {
                let batch = self.rest.split_to(header.size_bytes());
                Ok((header, batch))
            }
            Ok(_) => Err(BatchError::Truncated),
            Err(error) => Err(error),
        };
        if item.is_err() {
            self.rest.clear();
        }
        Some(item)
    }
}

/// True if `batch`, which must be exactly one batch, has a valid CRC.
pub fn crc_matches(batch: &[u8]) -> bool {
    let stored = batch.get(layout::CRC..).and_then(|bytes| bytes.first_chunk::<4>());
    match (stored, batch.get(layout::ATTRIBUTES..)) {
        (Some(stored), Some(covered)) => u32::from_be_bytes(*stored) == checksum::of(covered),
        _ => false,
    }
}

/// What [`stamp`] does to a batch's timestamps. Both kinds of rewrite change bytes that the CRC covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timestamps {
    /// The timestamps are correct as received.
    Keep,
    /// CreateTime: the producer's `max_timestamp` or timestamp type was wrong; `max` is the largest record timestamp.
    Created { max: i64 },
    /// LogAppendTime: the broker's time is used as the timestamp of every record.
    Appended(WallMillis),
}

/// Prepares a validated batch for the log by setting its base offset, its leader epoch and, if requested, its
/// timestamps. Works in place if the memory of `batch` is not shared, otherwise on one copy. Recomputes the CRC only if
/// bytes that the CRC covers were changed.
pub fn stamp(batch: impl Into<BytesMut>, base_offset: Offset, epoch: LeaderEpoch, timestamps: Timestamps) -> Bytes {
    let mut bytes = batch.into();
    assert!(bytes.len() >= HEADER_BYTES, "a batch is checked before it is stamped");
    put(&mut bytes, layout::BASE_OFFSET, base_offset.to_be_bytes());
    put(&mut bytes, layout::LEADER_EPOCH, epoch.to_be_bytes());
    let rewrite = match timestamps {
        Timestamps::Keep => None,
        Timestamps::Created { max } => Some((0, max)),
        Timestamps::Appended(now_ms) => Some((attributes::LOG_APPEND_TIME, now_ms)),
    };
    if let Some((timestamp_type, max)) = rewrite {
        let old = i16::from_be_bytes([bytes[layout::ATTRIBUTES], bytes[layout::ATTRIBUTES + 1]]);
        let new = (old & !attributes::LOG_APPEND_TIME) | timestamp_type;
        put(&mut bytes, layout::ATTRIBUTES, new.to_be_bytes());
        put(&mut bytes, layout::MAX_TIMESTAMP, max.to_be_bytes());
        write_crc(&mut bytes);
    }
    bytes.freeze()
}

/// Re-encodes the records of a batch with another codec, and with offset deltas 0, 1, 2… Everything else is preserved.
pub fn rebuild(batch: &Bytes, codec: Codec, level: Option<i32>) -> Result<Bytes, BatchError> {
    rebuild_with(batch, codec, Encoder::new(codec, level, usize::MAX))
}

/// Like [`rebuild`], but uses the given `codec` encoder, which has a size limit.
pub(super) fn rebuild_with(batch: &[u8], codec: Codec, encoder: Encoder) -> Result<Bytes, BatchError> {
    let header = record::header_v2(batch)?;
    let mut offsets = 0..;
    let renumbered = |deltas| Some(RecordDeltas { offset: offsets.next()?, ..deltas });
    let body = stream::copy_records(&header, batch, encoder, renumbered)?;
    let attributes = (header.attributes & !attributes::CODEC) | codec.id();
    let last_offset_delta = header.records_count.saturating_sub(1);
    Ok(BatchHeader { attributes, last_offset_delta, ..header }.seal(&body))
}

/// Builds a batch that occupies one offset and has no records, like those that compaction leaves behind.
pub fn without_records() -> Bytes {
    BatchHeader { last_offset_delta: 0, ..BatchBuilder::new(NO_TIMESTAMP).header }.seal(&[])
}

/// Builds small batches, such as those that coordinators write.
pub struct BatchBuilder {
    header: BatchHeader,
    body: BytesMut,
}

impl BatchBuilder {
    /// An empty batch. The timestamps of the records are stored relative to `base_timestamp`.
    pub fn new(base_timestamp: i64) -> BatchBuilder {
        let header = BatchHeader {
            base_offset: 0,
            batch_length: 0,
            leader_epoch: -1,
            magic: MAGIC,
            crc: 0,
            attributes: Codec::None.id(),
            last_offset_delta: -1,
            base_timestamp,
            max_timestamp: NO_TIMESTAMP,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: NO_SEQUENCE,
            records_count: 0,
        };
        BatchBuilder { header, body: BytesMut::new() }
    }

    /// Sets the producer. `base_sequence` is [`NO_SEQUENCE`] for batches that a coordinator writes on a producer's
    /// behalf.
    pub fn producer(mut self, id: ProducerId, epoch: i16, base_sequence: i32) -> BatchBuilder {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Makes the batch part of the producer's open transaction.
    pub fn transactional(mut self) -> BatchBuilder {
        self.header.attributes |= attributes::TRANSACTIONAL;
        self
    }

    /// Adds a record; `timestamp` in milliseconds since the epoch.
    pub fn push(&mut self, timestamp: i64, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) {
        let timestamp_delta = timestamp.wrapping_sub(self.header.base_timestamp);
        let offset_delta = self.header.records_count;
        Fields { offset_delta, timestamp_delta, key, value, headers }.put(&mut self.body);
        self.header.last_offset_delta = offset_delta;
        self.header.records_count = offset_delta + 1;
        self.header.max_timestamp = self.header.max_timestamp.max(timestamp);
    }

    /// The number of records added so far.
    pub fn count(&self) -> i32 {
        self.header.records_count
    }

    pub fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// The size of the batch if it were built now.
    pub fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    /// The batch, as a producer would send it: base offset 0, no leader epoch.
    pub fn build(self) -> Bytes {
        assert!(!self.is_empty(), "a batch has at least one record");
        self.header.seal(&self.body)
    }

    /// As [`BatchBuilder::build`], with the records compressed.
    pub fn build_compressed(self, codec: Codec) -> Result<Bytes, BatchError> {
        let plain = self.build();
        if codec == Codec::None { Ok(plain) } else { rebuild(&plain, codec, None) }
    }
}

/// The content of the single record in an end-of-transaction marker (`EndTransactionMarker`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndMarker {
    pub committed: bool,
    /// The epoch of the transaction coordinator that decided the outcome.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// The control batch that ends the transaction of a producer.
    pub fn batch(self, producer_id: ProducerId, producer_epoch: i16, now_ms: WallMillis) -> Bytes {
        let kind = i16::from(self.committed).to_be_bytes();
        let epoch = self.coordinator_epoch.to_be_bytes();
        let key = [0, 0, kind[0], kind[1]];
        let value = [0, 0, epoch[0], epoch[1], epoch[2], epoch[3]];
        let mut builder = BatchBuilder::new(now_ms).producer(producer_id, producer_epoch, NO_SEQUENCE).transactional();
        builder.header.attributes |= attributes::CONTROL;
        builder.push(now_ms, Some(&key), Some(&value), &[]);
        builder.build()
    }

    /// Reads the marker in a batch. Returns `None` for a data batch, for other kinds of control batch, and for a marker
    /// batch that compaction has emptied.
    pub fn read(batch: &Bytes) -> Result<Option<EndMarker>, BatchError> {
        let header = BatchHeader::parse(batch)?;
        if !header.is_control() || header.records_count == 0 {
            return Ok(None);
        }
        let records = record::records(batch)?;
        let marker = records.first().ok_or(BatchError::Record("control batch has no records"))?;
        // Key: version, kind. Later versions may append fields, so only the start is read.
        let key = marker.key.as_deref().and_then(|key| key.first_chunk::<4>());
        let &[_, _, kind @ ..] = key.ok_or(BatchError::Record("control record has no type"))?;
        let committed = match i16::from_be_bytes(kind) {
            0 => false,
            1 => true,
            _ => return Ok(None),
        };
        let value = marker.value.as_deref().and_then(|value| value.first_chunk::<6>());
        let &[_, _, epoch @ ..] = value.ok_or(BatchError::Record("transaction marker has no coordinator epoch"))?;
        Ok(Some(EndMarker { committed, coordinator_epoch: i32::from_be_bytes(epoch) }))
    }
}

/// A transaction marker that the transaction coordinator asks a partition to write (WriteTxnMarkers).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionMarker {
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub end: EndMarker,
    /// `transaction.version` of the transaction. From version 2 on a marker carries the producer's next epoch
    /// (KIP-890).
    pub transaction_version: i16,
}

impl TransactionMarker {
    /// The control batch that is written.
    pub fn batch(&self, now_ms: WallMillis) -> Bytes {
        self.end.batch(self.producer_id, self.producer_epoch, now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Two records, (k, v1) and (null, v2 with headers h=x and n=null), at 1700000000000 and 5 ms later.
    const GOLDEN: [u8; 87] = [
        0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x4b, 0xff, 0xff, 0xff, 0xff, 2, 0x42, 0x7c, 0xfa, 0x44, 0, 0, 0, 0, 0, 1, 0,
        0, 1, 0x8b, 0xcf, 0xe5, 0x68, 0, 0, 0, 1, 0x8b, 0xcf, 0xe5, 0x68, 5, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 2, 0x12, 0, 0, 0, 2, b'k', 4, b'v', b'1', 0, 0x1e, 0, 0x0a,
        2, 1, 4, b'v', b'2', 4, 2, b'h', 2, b'x', 2, b'n', 1,
    ];

    /// A commit by coordinator epoch 7 for producer 4000, epoch 3, at 1000 ms.
    const GOLDEN_MARKER: [u8; 78] = [
        0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x42, 0xff, 0xff, 0xff, 0xff, 2, 0xdc, 0x6a, 0xe1, 0x17, 0, 0x30, 0, 0, 0, 0,
        0, 0, 0, 0, 0, 0, 3, 0xe8, 0, 0, 0, 0, 0, 0, 3, 0xe8, 0, 0, 0, 0, 0, 0, 0x0f, 0xa0, 0, 3, 0xff, 0xff, 0xff,
        0xff, 0, 0, 0, 1, 0x20, 0, 0, 0, 8, 0, 0, 0, 1, 0x0c, 0, 0, 0, 0, 0, 7, 0,
    ];

    fn golden_batch() -> Bytes {
        let mut builder = BatchBuilder::new(1_700_000_000_000);
        builder.push(1_700_000_000_000, Some(b"k"), Some(b"v1"), &[]);
        let headers = [
            Header { key: Bytes::from_static(b"h"), value: Some(Bytes::from_static(b"x")) },
            Header { key: Bytes::from_static(b"n"), value: None },
        ];
        builder.push(1_700_000_000_005, None, Some(b"v2"), &headers);
        assert_eq!(builder.size_bytes(), GOLDEN.len());
        builder.build()
    }

    #[test]
    fn builds_kafkas_bytes() {
        assert_eq!(golden_batch()[..], GOLDEN);
        let marker = EndMarker { committed: true, coordinator_epoch: 7 };
        assert_eq!(marker.batch(4000, 3, 1000)[..], GOLDEN_MARKER);
    }

    #[test]
    fn reads_kafkas_bytes() {
        assert!(crc_matches(&GOLDEN));
        let header = BatchHeader::parse(&GOLDEN).unwrap();
        assert_eq!(header.size_bytes(), GOLDEN.len());
        assert_eq!((header.magic, header.crc, header.leader_epoch), (2, 0x427c_fa44, -1));
        assert_eq!((header.last_offset(), header.next_offset(), header.records_count), (1, 2, 2));
        assert_eq!((header.base_timestamp, header.max_timestamp), (1_700_000_000_000, 1_700_000_000_005));
        assert_eq!(header.codec(), Ok(Codec::None));
        assert!(!header.has_producer() && !header.is_control() && !header.is_transactional());
        assert_eq!(header.last_sequence(), NO_SEQUENCE);

        let marker = Bytes::from_static(&GOLDEN_MARKER);
        let header = BatchHeader::parse(&marker).unwrap();
        assert!(crc_matches(&marker) && header.is_control() && header.is_transactional());
        assert_eq!((header.producer_id, header.producer_epoch), (4000, 3));
        assert_eq!(EndMarker::read(&marker), Ok(Some(EndMarker { committed: true, coordinator_epoch: 7 })));
        assert_eq!(EndMarker::read(&Bytes::from_static(&GOLDEN)), Ok(None));
    }

    #[test]
    fn a_flipped_bit_breaks_the_crc() {
        for at in layout::CRC..GOLDEN.len() {
            let mut bytes = GOLDEN;
            bytes[at] ^= 0x10;
            assert!(!crc_matches(&bytes), "byte {at}");
        }
    }

    #[test]
    fn stamping_offset_and_epoch_keeps_the_crc() {
        let batch = golden_batch();
        let place = batch.as_ptr();
        let stamped = stamp(batch, 1234, 9, Timestamps::Keep);
        assert_eq!(stamped.as_ptr(), place, "a batch that is not shared is stamped in place");
        let header = BatchHeader::parse(&stamped).unwrap();
        assert_eq!((header.base_offset, header.leader_epoch, header.crc), (1234, 9, 0x427c_fa44));
        assert!(crc_matches(&stamped));
    }

    #[test]
    fn stamping_spares_other_holders() {
        let batch = golden_batch();
        let kept = batch.clone();
        let stamped = stamp(batch, 1234, 9, Timestamps::Keep);
        assert_eq!(kept[..], GOLDEN);
        assert_eq!(BatchHeader::parse(&stamped).unwrap().base_offset, 1234);
    }

    #[test]
    fn stamping_timestamps_recomputes_the_crc() {
        let appended = stamp(golden_batch(), 0, 0, Timestamps::Appended(77));
        let header = BatchHeader::parse(&appended).unwrap();
        assert!(header.timestamp_type_is_append() && crc_matches(&appended));
        assert_eq!((header.max_timestamp, header.record_timestamp(5)), (77, 77));

        let created = stamp(appended, 0, 0, Timestamps::Created { max: 88 });
        let header = BatchHeader::parse(&created).unwrap();
        assert!(!header.timestamp_type_is_append() && crc_matches(&created));
        assert_eq!((header.max_timestamp, header.record_timestamp(5)), (88, 1_700_000_000_005));
    }

    #[test]
    fn splits_a_run_of_batches() {
        let run = Bytes::from([GOLDEN.to_vec(), GOLDEN_MARKER.to_vec(), vec![0; 20]].concat());
        let items: Vec<_> = batches(run).collect();
        assert_eq!(items.len(), 3);
        assert_eq!(items[0].as_ref().unwrap().1[..], GOLDEN);
        assert_eq!(items[1].as_ref().unwrap().1[..], GOLDEN_MARKER);
        assert_eq!(items[2], Err(BatchError::Truncated));
        assert_eq!(batches(Bytes::new()).count(), 0);
    }

    #[test]
    fn sequences_wrap() {
        let header = BatchHeader::parse(&GOLDEN).unwrap();
        let last = |base_sequence| BatchHeader { base_sequence, last_offset_delta: 4, ..header }.last_sequence();
        assert_eq!(last(10), 14);
        assert_eq!(last(i32::MAX - 4), i32::MAX);
        assert_eq!(last(i32::MAX - 3), 0);
        assert_eq!(last(i32::MAX), 3);
    }

    #[test]
    fn rebuilding_changes_the_codec_only() {
        let batch = golden_batch();
        for codec in Codec::ALL {
            let rebuilt = rebuild(&batch, codec, None).unwrap();
            let header = BatchHeader::parse(&rebuilt).unwrap();
            assert_eq!(header.codec(), Ok(codec));
            assert!(crc_matches(&rebuilt));
            assert_eq!(record::records(&rebuilt), record::records(&batch));
            assert_eq!(rebuild(&rebuilt, Codec::None, None).unwrap(), batch);
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let whole = Bytes::from(bytes);
            let _ = crc_matches(&whole);
            let _ = EndMarker::read(&whole);
            for (header, batch) in batches(whole).flatten() {
                prop_assert_eq!(header.size_bytes(), batch.len());
                prop_assert!(header.next_offset() >= header.last_offset());
                prop_assert!(header.last_sequence() >= NO_SEQUENCE);
            }
        }
    }
}
