//! Views over record batch bytes: the format that goes verbatim from producer to disk to consumer.
//!
//! A batch of format v2 (KIP-98, `DefaultRecordBatch`), big endian; positions in [`layout`]:
//!
//! | at | field | bytes | |
//! |---|---|---|---|
//! | 0 | base offset | 8 | 0 from a producer; the leader writes it |
//! | 8 | batch length | 4 | bytes after this field |
//! | 12 | partition leader epoch | 4 | the leader writes it; not covered by the CRC |
//! | 16 | magic | 1 | 2 |
//! | 17 | CRC-32C | 4 | over everything from attributes to the end |
//! | 21 | attributes | 2 | codec (bits 0-2), LogAppendTime (3), transactional (4), control (5), delete horizon (6) |
//! | 23 | last offset delta | 4 | of the newest record, even if compaction removed it |
//! | 27 | base timestamp | 8 | what the timestamp deltas of the records are added to |
//! | 35 | max timestamp | 8 | the largest of the records, or the append time |
//! | 43 | producer id | 8 | -1 none |
//! | 51 | producer epoch | 2 | -1 none |
//! | 53 | base sequence | 4 | -1 none |
//! | 57 | records count | 4 | may be 0 after compaction |
//! | 61 | records | | one compressed block if the codec is not 0 |
//!
//! A record: length varint, attributes i8, timestamp delta varlong, offset delta varint, key length varint (-1 null),
//! key, value length varint (-1 null), value, header count varint, headers (key, value with varint lengths). Varints
//! are zigzag.
//!
//! Invariants: every file here is pure. The broker writes into a produced batch in one place, [`stamp`]: base offset
//! and leader epoch always, attributes and max timestamp only where the topic's timestamp rules ask for it. Compaction
//! writes batches anew, in [`clean`]. Bytes are never trusted: no function panics on what it reads.

pub mod batch;
mod batch_error;
mod batch_header;
pub mod checksum;
pub mod clean;
mod committed;
pub mod compression;
mod constants;
mod erasures;
pub mod gaps;
mod long_snappy;
pub mod old_formats;
pub mod record;
pub mod restored;
mod stream;
pub mod validate;

pub use batch::{
    BatchBuilder, BatchError, BatchHeader, BatchIter, EndMarker, Timestamps, TransactionMarker, batches, crc_matches,
    stamp,
};
pub use committed::CommittedBatches;
pub use compression::{Codec, decompress};
pub use constants::{HEADER_BYTES, MAGIC, NO_SEQUENCE, NO_TIMESTAMP, attributes, layout};
pub use erasures::{Erasure, Erasures, RemovedRecords, key_hash};
pub use record::{Header, Record, find_disorder, find_timestamp, max_timestamp_record, records};
pub use stream::{RecordChoice, visit_bounded, visit_records};
pub use validate::{Checked, Compression, ProduceRefused, ProduceRules, check_produced, conform};
