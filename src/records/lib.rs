//! Views over Kafka record batches, which pass unchanged from the producer to disk and on to the consumer.
//!
//! A batch in format v2 (KIP-98, `DefaultRecordBatch`) is big-endian. [`layout`] defines the field positions:
//!
//! | position | field | bytes | notes |
//! |---|---|---|---|
//! | 0 | base offset | 8 | 0 from a producer; set by the leader |
//! | 8 | batch length | 4 | bytes after this field |
//! | 12 | partition leader epoch | 4 | set by the leader; not covered by the CRC |
//! | 16 | magic | 1 | 2 |
//! | 17 | CRC-32C | 4 | covers everything from attributes to the end |
//! | 21 | attributes | 2 | codec (bits 0-2), LogAppendTime (3), transactional (4), control (5), delete horizon (6) |
//! | 23 | last offset delta | 4 | refers to the last record, even if compaction removed it |
//! | 27 | base timestamp | 8 | the base for the records' timestamp deltas |
//! | 35 | max timestamp | 8 | the largest record timestamp, or the append time |
//! | 43 | producer ID | 8 | -1 if none |
//! | 51 | producer epoch | 2 | -1 if none |
//! | 53 | base sequence | 4 | -1 if none |
//! | 57 | records count | 4 | may be 0 after compaction |
//! | 61 | records | | one compressed block if the codec is not 0 |
//!
//! A record consists of: length varint, attributes i8, timestamp delta varlong, offset delta varint, key length varint
//! (-1 for null), key, value length varint (-1 for null), value, header count varint, and headers (key and value, with
//! varint lengths). Varints are zigzag-encoded.
//!
//! Main modules:
//! * `batch`, `record` and `stream` read batches and their records.
//! * `validate` checks produced batches, and `compression` implements the codecs.
//! * [`clean`] and `erasures` remove records for compaction and erasure.
//! * `old_formats` converts message formats v0 and v1.
//!
//! Invariants:
//! * Every module is pure.
//! * The broker modifies a produced batch only in [`stamp`]. It always sets the base offset and leader epoch, and sets
//!   the attributes and max timestamp only if the topic's timestamp settings require it. Compaction builds new batches.
//! * Input is never trusted: no function panics on malformed bytes.
//!
//! Test suites in `compat-tests`: `compaction`, `java`, `python-confluent`, `old-clients`, `gaps`.

pub mod batch;
mod batch_error;
mod batch_header;
pub mod checksum;
pub mod clean;
mod committed;
pub mod compression;
mod constants;
pub mod due;
mod erasures;
pub mod gaps;
mod long_snappy;
pub mod old_formats;
pub mod record;
pub mod restored;
mod stream;
mod summary;
pub mod validate;

pub use batch::{
    BatchBuilder, BatchError, BatchHeader, BatchIter, EndMarker, Timestamps, TransactionMarker, batches, crc_matches,
    stamp,
};
pub use committed::CommittedBatches;
pub use compression::{Codec, decompress};
pub use constants::{HEADER_BYTES, MAGIC, NO_SEQUENCE, NO_TIMESTAMP, attributes, layout};
pub use erasures::{Erasure, Erasures, RemovedRecords, key_hash};
pub use record::{Header, Record, find_out_of_order, find_timestamp, max_timestamp_record, records};
pub use stream::{BatchRecordSelection, visit_bounded, visit_records};
pub use summary::BatchSummary;
pub use validate::{Checked, Compression, ProduceRejected, ProduceRules, check_produced, normalize_batch};
