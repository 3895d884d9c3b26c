//! Compaction of a single batch: selects the records to retain and builds the batch that holds them (Kafka's `Cleaner`
//! and `MemoryRecords.filterTo`). Pure.
//!
//! Invariants: a retained record keeps its offset, timestamp, key, value and headers. A batch keeps its base offset,
//! last offset, leader epoch, codec and producer, so that gaps never move a record and a producer's last sequence
//! number survives. A batch that loses no record is unchanged, unless this pass sets the delete horizon of its
//! tombstones or its marker.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::batch::{BatchError, BatchHeader, EndMarker};
use super::compression::{DECODED_BYTES_MAX, Encoder};
use super::stream::{self, KeyedRecord, RecordDeltas, RecordKey};
use super::{NO_TIMESTAMP, attributes};
use ottla_base::ids::{Offset, ProducerId, WallMillis};

/// The time parameters of one compaction pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Horizon {
    pub now_ms: WallMillis,
    /// `delete.retention.ms`: how long tombstones and markers are retained after the first pass that sees them.
    pub delete_retention_ms: i64,
}

/// The classification of a batch with respect to transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchKind {
    /// Non-transactional data, or data of a committed transaction.
    Data,
    /// Data of an aborted transaction, all of which is removed.
    AbortedData,
    /// A marker that must be retained because data of its transaction still exists, or another kind of control batch.
    Marker,
    /// A marker whose transaction has no data left. It is removed once its delete horizon has passed.
    SpentMarker,
}

/// The result of cleaning a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cleaned {
    Unchanged,
    Rewritten(Bytes),
    Removed,
}

/// Cleans one batch. `is_last` takes a key and an offset, and returns true if no later record in the pass has that key.
/// If `keep_empty` is set, a batch with no records left is retained as a header only.
pub fn clean(
    batch: &Bytes,
    kind: BatchKind,
    keep_empty: bool,
    horizon: Horizon,
    is_last: &mut dyn FnMut(&[u8], Offset) -> bool,
) -> Result<Cleaned, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let expired = header.delete_horizon_ms().is_some_and(|horizon_ms| horizon_ms <= horizon.now_ms);
    let mut outlives = |record: &KeyedRecord<'_>| match record.key {
        _ if header.is_control() => true,
        RecordKey::Held(key) => !(record.value_is_null && expired) && is_last(key, record.offset),
        // A record without a key cannot be produced to a compacted topic, so it dates from before compaction was
        // enabled.
        RecordKey::Null => false,
        // Such a key is never compared, so all its records are retained, and the last one has the current value.
        RecordKey::TooLong => true,
    };
    let kept = match kind {
        BatchKind::AbortedData => None,
        BatchKind::SpentMarker if expired => None,
        _ => Some(retained_records(&header, batch, &mut outlives)?),
    };
    let Some(kept) = kept.filter(|kept| kept.count > 0) else {
        return Ok(match (keep_empty, header.records_count) {
            (false, _) => Cleaned::Removed,
            (true, 0) => Cleaned::Unchanged,
            (true, _) => Cleaned::Rewritten(empty_batch(&header)),
        });
    };
    let stamps = header.delete_horizon_ms().is_none() && (kept.tombstones || kind == BatchKind::SpentMarker);
    if kept.count == header.records_count && !stamps {
        return Ok(Cleaned::Unchanged);
    }
    let delete_horizon_ms = match header.delete_horizon_ms() {
        None if stamps => Some(horizon.now_ms.saturating_add(horizon.delete_retention_ms)),
        held => held,
    };
    rewritten(&header, batch, &kept, delete_horizon_ms).map(Cleaned::Rewritten)
}

/// Returns the batch without the records that `is_erased` matches by key and offset, or `None` if it matches none.
pub(super) fn without(
    header: &BatchHeader,
    batch: &Bytes,
    is_erased: &mut dyn FnMut(&[u8], Offset) -> bool,
) -> Result<Option<Bytes>, BatchError> {
    let kept = retained_records(header, batch, &mut |record| match record.key {
        RecordKey::Held(key) => !is_erased(key, record.offset),
        RecordKey::Null | RecordKey::TooLong => true,
    })?;
    match kept.count {
        count if count == header.records_count => Ok(None),
        0 => Ok(Some(empty_batch(header))),
        _ => rewritten(header, batch, &kept, header.delete_horizon_ms()).map(Some),
    }
}

/// Calls `visit` with the key and offset of every record that has a key.
pub fn visit_keys(batch: &Bytes, visit: &mut dyn FnMut(&[u8], Offset)) -> Result<(), BatchError> {
    stream::visit_keyed(batch, &mut |record| {
        if let RecordKey::Held(key) = record.key {
            visit(key, record.offset);
        }
    })
}

/// The retained records of a batch, as one bit per record, in order.
struct RetainedRecordSet {
    stays: Vec<u64>,
    count: i32,
    tombstones: bool,
    /// The first and the largest timestamp of the retained records.
    first_ms: i64,
    max_timestamp_ms: i64,
}

fn retained_records(
    header: &BatchHeader,
    batch: &Bytes,
    chosen: &mut dyn FnMut(&KeyedRecord<'_>) -> bool,
) -> Result<RetainedRecordSet, BatchError> {
    let mut kept = RetainedRecordSet {
        stays: Vec::new(),
        count: 0,
        tombstones: false,
        first_ms: -1,
        max_timestamp_ms: NO_TIMESTAMP,
    };
    let mut index = 0;
    stream::visit_keyed(batch, &mut |record| {
        let stays = chosen(&record);
        kept.stays.resize(index / 64 + 1, 0);
        kept.stays[index / 64] |= u64::from(stays) << (index % 64);
        index += 1;
        if stays {
            let timestamp_ms = record.timestamp_ms;
            if kept.count == 0 {
                kept.first_ms = timestamp_ms;
            }
            kept.count += 1;
            kept.max_timestamp_ms = kept.max_timestamp_ms.max(timestamp_ms);
            kept.tombstones |= record.value_is_null && !header.is_control();
        }
    })?;
    Ok(kept)
}

fn rewritten(
    header: &BatchHeader,
    batch: &Bytes,
    kept: &RetainedRecordSet,
    delete_horizon_ms: Option<WallMillis>,
) -> Result<Bytes, BatchError> {
    let base_timestamp = delete_horizon_ms.unwrap_or(kept.first_ms);
    let mut stays = kept.stays.iter().flat_map(|bits| (0..64).map(move |bit| bits >> bit & 1 == 1));
    let place = |deltas: RecordDeltas| {
        let timestamp = header.record_timestamp(deltas.timestamp).wrapping_sub(base_timestamp);
        stays.next()?.then_some(RecordDeltas { timestamp, ..deltas })
    };
    // The producer may have used a higher compression level than the codec's default.
    let encoder = Encoder::new(header.codec()?, None, DECODED_BYTES_MAX.max(4 * batch.len()));
    let body = stream::copy_records(header, batch, encoder, place)?;
    let bit = if delete_horizon_ms.is_some() { attributes::DELETE_HORIZON } else { 0 };
    let header = BatchHeader {
        attributes: (header.attributes & !attributes::DELETE_HORIZON) | bit,
        base_timestamp,
        max_timestamp: kept.max_timestamp_ms,
        records_count: kept.count,
        ..*header
    };
    Ok(header.seal(&body))
}

/// Builds the header-only batch that remains when all records are removed (`DefaultRecordBatch.writeEmptyHeader`).
fn empty_batch(header: &BatchHeader) -> Bytes {
    let kept = attributes::LOG_APPEND_TIME | attributes::TRANSACTIONAL | attributes::CONTROL;
    let attributes = header.attributes & kept;
    BatchHeader { attributes, base_timestamp: NO_TIMESTAMP, records_count: 0, ..*header }.seal(&[])
}

/// The aborted transactions that may have records in a sequence of batches.
#[derive(Clone, Debug, Default)]
pub struct AbortedRanges {
    /// The first offset of each transaction, keyed by producer and marker offset.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
}

impl AbortedRanges {
    /// Adds the transaction of `producer` that began at `first` and was ended by the marker at `last`.
    pub fn add(&mut self, producer: ProducerId, first: Offset, last: Offset) {
        self.aborted.insert((producer, last), first);
    }

    /// True if the batch belongs to one of the aborted transactions.
    pub fn has(&self, header: &BatchHeader) -> bool {
        let after = (header.producer_id, header.base_offset)..=(header.producer_id, Offset::MAX);
        let next = self.aborted.range(after).next();
        header.is_transactional() && !header.is_control() && next.is_some_and(|(_, first)| *first <= header.base_offset)
    }
}

/// Tracks transactions during a pass from the start of a log, to determine each batch's [`BatchKind`].
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// The producers whose current transaction has had data in this pass.
    seen: BTreeSet<ProducerId>,
}

impl Transactions {
    /// The kind of the next batch. Data that this very pass removes still counts as seen, so a marker outlives it
    /// by one pass.
    pub fn kind(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        aborted: &AbortedRanges,
    ) -> Result<BatchKind, BatchError> {
        if header.is_control() {
            let is_marker = header.records_count == 0 || EndMarker::read(batch)?.is_some();
            let has_data = is_marker && self.seen.remove(&header.producer_id);
            return Ok(if is_marker && !has_data { BatchKind::SpentMarker } else { BatchKind::Marker });
        }
        if header.is_transactional() {
            self.seen.insert(header.producer_id);
        }
        Ok(if aborted.has(header) { BatchKind::AbortedData } else { BatchKind::Data })
    }
}

#[cfg(test)]
mod tests;
