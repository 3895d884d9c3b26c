//! Compaction of one batch: which records stay, and the batch that holds them (Kafka's `Cleaner` and
//! `MemoryRecords.filterTo`). Pure.
//!
//! Invariants: what stays keeps offset, timestamp, key, value and headers; a batch keeps its base offset, last offset,
//! leader epoch, codec and producer, so that gaps never move a record and the last sequence of a producer survives. A
//! batch that nothing is taken from stays as it is, unless its tombstones or its marker get their delete horizon now.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::batch::{BatchError, BatchHeader, EndMarker};
use super::compression::{DECODED_BYTES_MAX, Encoder};
use super::stream::{self, KeyedRecord, RecordDeltas, RecordKey};
use super::{NO_TIMESTAMP, attributes};
use ottla_base::ids::{Offset, ProducerId, WallMillis};

/// The clock of one pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Horizon {
    pub now_ms: WallMillis,
    /// `delete.retention.ms`: how long after their first pass tombstones and markers stay.
    pub delete_retention_ms: i64,
}

/// What a batch is, seen from the transactions around it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchKind {
    /// Data outside of transactions, or of a committed one.
    Data,
    /// Data of an aborted transaction: all of it goes.
    AbortedData,
    /// A marker that must stay, because data of its transaction is still there; or another control batch.
    Marker,
    /// A marker of a transaction of which no data is left: it goes when its delete horizon has passed.
    SpentMarker,
}

/// What became of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cleaned {
    Unchanged,
    Rewritten(Bytes),
    Removed,
}

/// Cleans one batch. `is_last` says of a key and an offset whether no later record of the pass has the key; a batch of
/// which nothing is left stays as a header if `keep_empty`.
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
        // Cannot be produced to a compacted topic; left over from before it was one.
        RecordKey::Null => false,
        // It is compared with no other, so all its records stay, and the last one says what holds.
        RecordKey::TooLong => true,
    };
    let kept = match kind {
        BatchKind::AbortedData => None,
        BatchKind::SpentMarker if expired => None,
        _ => Some(survivors(&header, batch, &mut outlives)?),
    };
    let Some(kept) = kept.filter(|kept| kept.count > 0) else {
        return Ok(match (keep_empty, header.records_count) {
            (false, _) => Cleaned::Removed,
            (true, 0) => Cleaned::Unchanged,
            (true, _) => Cleaned::Rewritten(emptied(&header)),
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

/// The batch without the records that `is_erased` names by key and offset; `None` if it names none.
pub(super) fn without(
    header: &BatchHeader,
    batch: &Bytes,
    is_erased: &mut dyn FnMut(&[u8], Offset) -> bool,
) -> Result<Option<Bytes>, BatchError> {
    let kept = survivors(header, batch, &mut |record| match record.key {
        RecordKey::Held(key) => !is_erased(key, record.offset),
        RecordKey::Null | RecordKey::TooLong => true,
    })?;
    match kept.count {
        count if count == header.records_count => Ok(None),
        0 => Ok(Some(emptied(header))),
        _ => rewritten(header, batch, &kept, header.delete_horizon_ms()).map(Some),
    }
}

/// Shows the key and offset of every record that has a key.
pub fn visit_keys(batch: &Bytes, visit: &mut dyn FnMut(&[u8], Offset)) -> Result<(), BatchError> {
    stream::visit_keyed(batch, &mut |record| {
        if let RecordKey::Held(key) = record.key {
            visit(key, record.offset);
        }
    })
}

/// Which records of a batch stay: one bit each, in order.
struct Survivors {
    stays: Vec<u64>,
    count: i32,
    tombstones: bool,
    /// Timestamps of the first of them and the largest of them.
    first_ms: i64,
    largest_ms: i64,
}

fn survivors(
    header: &BatchHeader,
    batch: &Bytes,
    chosen: &mut dyn FnMut(&KeyedRecord<'_>) -> bool,
) -> Result<Survivors, BatchError> {
    let mut kept = Survivors { stays: Vec::new(), count: 0, tombstones: false, first_ms: -1, largest_ms: NO_TIMESTAMP };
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
            kept.largest_ms = kept.largest_ms.max(timestamp_ms);
            kept.tombstones |= record.value_is_null && !header.is_control();
        }
    })?;
    Ok(kept)
}

fn rewritten(
    header: &BatchHeader,
    batch: &Bytes,
    kept: &Survivors,
    delete_horizon_ms: Option<WallMillis>,
) -> Result<Bytes, BatchError> {
    let base_timestamp = delete_horizon_ms.unwrap_or(kept.first_ms);
    let mut stays = kept.stays.iter().flat_map(|bits| (0..64).map(move |bit| bits >> bit & 1 == 1));
    let place = |deltas: RecordDeltas| {
        let timestamp = header.record_timestamp(deltas.timestamp).wrapping_sub(base_timestamp);
        stays.next()?.then_some(RecordDeltas { timestamp, ..deltas })
    };
    // The producer may have compressed harder than the codec's default does.
    let encoder = Encoder::new(header.codec()?, None, DECODED_BYTES_MAX.max(4 * batch.len()));
    let body = stream::copy_records(header, batch, encoder, place)?;
    let bit = if delete_horizon_ms.is_some() { attributes::DELETE_HORIZON } else { 0 };
    let header = BatchHeader {
        attributes: (header.attributes & !attributes::DELETE_HORIZON) | bit,
        base_timestamp,
        max_timestamp: kept.largest_ms,
        records_count: kept.count,
        ..*header
    };
    Ok(header.seal(&body))
}

/// What stays of a batch without records (`DefaultRecordBatch.writeEmptyHeader`).
fn emptied(header: &BatchHeader) -> Bytes {
    let kept = attributes::LOG_APPEND_TIME | attributes::TRANSACTIONAL | attributes::CONTROL;
    let attributes = header.attributes & kept;
    BatchHeader { attributes, base_timestamp: NO_TIMESTAMP, records_count: 0, ..*header }.seal(&[])
}

/// The aborted transactions that may have records in a run of batches.
#[derive(Clone, Debug, Default)]
pub struct AbortedRanges {
    /// By producer and offset of the marker: where the transaction began.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
}

impl AbortedRanges {
    /// Adds the transaction of `producer` that began at `first` and was ended by the marker at `last`.
    pub fn add(&mut self, producer: ProducerId, first: Offset, last: Offset) {
        self.aborted.insert((producer, last), first);
    }

    /// True if this batch belongs to one of them.
    pub fn has(&self, header: &BatchHeader) -> bool {
        let after = (header.producer_id, header.base_offset)..=(header.producer_id, Offset::MAX);
        let next = self.aborted.range(after).next();
        header.is_transactional() && !header.is_control() && next.is_some_and(|(_, first)| *first <= header.base_offset)
    }
}

/// The transactions of a pass over a log, from its start: tells each batch its [`BatchKind`].
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// Producers of whose current transaction data was seen in this pass.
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
