//! A log's disk reads, which run outside the partition's lock: batches for a fetch, and lookups by timestamp.
//!
//! Invariants: a batch is returned only if it is, byte for byte, the one that was appended under its key. Its CRC
//! covers what the producer wrote; its base offset is compared with the key, its length with the row, and its leader
//! epoch with the epoch history. A batch that fails a check is reported as corrupt on every read, and is never
//! returned. The same applies to an envelope that cannot be decrypted, because it was modified or its key is missing.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::home::LogDirContext;
use crate::aborted::{AbortedSearch, AbortedTransaction};
use crate::engine::{Engine, RangeRead, StorageFailure, SummarizedRange};
use crate::envelope;
use crate::epochs::Epochs;
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::retention::Chunk;
use crate::state::LogState;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, TopicIdPartition, WallMillis};
use ottla_records::BatchHeader;

/// Part of the error message for an envelope that cannot be decrypted.
const UNDECRYPTABLE: &str = "cannot be read:";

/// The complete batches of one read.
pub type Batches = Vec<Bytes>;

/// Why a read failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadFailure {
    /// The disk returned an error.
    Offline(StorageFailure),
    /// The data is corrupt; the text says where.
    Corrupt(String),
}

impl ReadFailure {
    /// The error code for the client. Kafka's consumer throws on `CorruptMessage` (`FetchCollector`), as it does for a
    /// wrong CRC that it finds itself, and retries on `KafkaStorageError`.
    pub fn code(&self) -> ErrorCode {
        match self {
            ReadFailure::Corrupt(_) => ErrorCode::CorruptMessage,
            ReadFailure::Offline(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl std::fmt::Display for ReadFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ReadFailure::Offline(failure) => failure.fmt(f),
            ReadFailure::Corrupt(what) => f.write_str(what),
        }
    }
}

impl From<StorageFailure> for ReadFailure {
    fn from(failure: StorageFailure) -> ReadFailure {
        ReadFailure::Offline(failure)
    }
}

/// A read that has to go to disk. Run it outside the partition's lock and off the async workers.
pub struct ColdRead {
    pub(super) home: Arc<LogDirContext>,
    pub(super) number: LogNumber,
    pub(super) id: TopicIdPartition,
    pub(super) epochs: Epochs,
    pub(super) may_have_aborted: bool,
    pub(super) from: Offset,
    pub(super) up_to: Offset,
    pub(super) bytes_max: usize,
    pub(super) at_least_one: bool,
}

/// A record found by its timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundRecord {
    pub offset: Offset,
    pub timestamp: WallMillis,
    pub epoch: LeaderEpoch,
}

/// A lookup by timestamp, to be run outside the partition's lock.
pub struct TimestampLookup {
    pub(super) home: Arc<LogDirContext>,
    pub(super) number: LogNumber,
    pub(super) id: TopicIdPartition,
    pub(super) chunks: Vec<Chunk>,
    pub(super) log_start: Offset,
    pub(super) up_to: Offset,
}

/// What [`read_verified`] found.
pub struct VerifiedRead {
    pub ranges: Vec<SummarizedRange>,
    /// The aborted transactions; empty unless they were requested.
    pub aborted: Vec<AbortedTransaction>,
}

/// Finds the first batches of `read` as ranges of files. `None` if they have to be read with [`ColdRead::run`], which
/// also reports any failure. Blocking.
pub fn read_verified(
    read: &ColdRead,
    valid_for: Duration,
    lists_aborted: bool,
    is_memory_low: bool,
) -> Option<VerifiedRead> {
    let engine = &read.home.engine;
    if valid_for.is_zero() || engine.log_keys().generation(read.id.topic).is_some() {
        return None;
    }
    let mut ranges = engine.verified_ranges(&RangeRead {
        log: read.number,
        offsets: read.from..read.up_to,
        bytes_max: read.bytes_max as u64,
        at_least_one: read.at_least_one,
        valid_for,
        is_memory_low,
    })?;
    let has_right_epoch = |(summary, _): &&SummarizedRange| {
        read.epochs.epoch_of(summary.next_offset - 1).is_none_or(|epoch| epoch == summary.leader_epoch)
    };
    ranges.truncate(ranges.iter().take_while(has_right_epoch).count());
    let end = ranges.last()?.0.next_offset;
    let aborted = if lists_aborted { read.aborted_before(end).ok()?? } else { Vec::new() };
    Some(VerifiedRead { ranges, aborted })
}

impl ColdRead {
    /// Reads from disk for a `read_committed` consumer: the batches and their aborted transactions. Blocking.
    pub fn run_committed(&self) -> Result<(Batches, Vec<AbortedTransaction>), ReadFailure> {
        let batches = self.run()?;
        let Some(last) = batches.last() else { return Ok((batches, Vec::new())) };
        let last = BatchHeader::parse(last).map_err(|error| ReadFailure::Corrupt(error.to_string()))?;
        Ok(self.aborted_before(last.next_offset())?.map(|aborted| (batches, aborted)).unwrap_or_default())
    }

    /// The aborted transactions among the batches below `end`. `None` if the batches were deleted since they were
    /// read, and so were their aborted transactions.
    fn aborted_before(&self, end: Offset) -> Result<Option<Vec<AbortedTransaction>>, ReadFailure> {
        if !self.may_have_aborted {
            return Ok(Some(Vec::new()));
        }
        let mut search = AbortedSearch::new(end);
        visit_aborted(&self.home.engine, self.number, self.from..Offset::MAX, &mut |aborted| search.visit(aborted))?;
        let state = self.home.engine.value(Family::State, &keys::of_log(RowKind::Log, self.number))?;
        let is_there = |state: LogState| state.log_start <= self.from && state.log_end >= end;
        Ok(state.as_deref().and_then(LogState::decode).is_some_and(is_there).then_some(search.found))
    }

    /// Reads from disk. Blocking.
    pub fn run(&self) -> Result<Batches, ReadFailure> {
        let range = (keys::batch(self.number, 0), keys::batch(self.number, self.up_to));
        let mut found: Batches = Vec::new();
        let mut bytes = 0;
        let mut broken = None;
        let at = keys::batch(self.number, self.from);
        self.home.engine.batches_from_floor(range, at, self.bytes_max, &mut |key, value| {
            // The check is cheapest here, since the bytes are copied to the socket next.
            let header = match self.check(key, &value) {
                Ok(header) => header,
                Err(reason) => {
                    broken = Some(reason);
                    return false;
                }
            };
            if header.next_offset() <= self.from {
                return true;
            }
            bytes += envelope::plain_bytes(&value);
            if bytes > self.bytes_max && !(found.is_empty() && self.at_least_one) {
                return false;
            }
            match opened(&self.home, self.id, &header, value) {
                Ok(batch) => found.push(batch),
                Err(reason) => broken = Some(reason),
            }
            broken.is_none()
        })?;
        match broken {
            Some(reason) if found.is_empty() => Err(ReadFailure::Corrupt(reason)),
            _ => Ok(found),
        }
    }

    fn check(&self, key: &[u8], value: &[u8]) -> Result<BatchHeader, String> {
        let header = validate_stored_batch(self.number, key, value)?;
        // The last offset is used because the history starts at the log start, which may be inside the first batch.
        match self.epochs.epoch_of(header.last_offset()) {
            Some(epoch) if epoch != header.leader_epoch => {
                let base = header.base_offset;
                let found = header.leader_epoch;
                Err(format!(
                    "partition storage ID {}: the batch at offset {base} has leader epoch {found}, expected {epoch}",
                    self.number
                ))
            }
            _ => Ok(header),
        }
    }
}

/// True if a read failed because the key of an intact batch was destroyed. No other replica may repair that.
pub fn has_retired_key(failure: &ReadFailure) -> bool {
    matches!(failure, ReadFailure::Corrupt(why)
        if why.contains(UNDECRYPTABLE) && why.ends_with(ottla_encryption::RETIRED))
}

/// Decrypts a stored batch if it is encrypted. `header` is its stored header.
fn opened(home: &LogDirContext, id: TopicIdPartition, header: &BatchHeader, stored: Bytes) -> Result<Bytes, String> {
    envelope::open(home.engine.log_keys().ring(), id, stored)
        .map_err(|error| format!("the batch at offset {} {UNDECRYPTABLE} {error}", header.base_offset))
}

/// Visits the aborted transactions of a log whose markers lie in `offsets`, in order, until `visit` returns false.
pub(crate) fn visit_aborted(
    engine: &Engine,
    number: LogNumber,
    offsets: Range<Offset>,
    visit: &mut dyn FnMut(AbortedTransaction) -> bool,
) -> Result<(), ReadFailure> {
    let row = |offset| keys::numbered(RowKind::Aborted, number, offset);
    let mut is_malformed = false;
    engine.scan(Family::State, (row(offsets.start), row(offsets.end)), &mut |key, value| {
        let aborted = keys::number_of(key).and_then(|marker| AbortedTransaction::decode(marker, &value));
        is_malformed = aborted.is_none();
        aborted.is_some_and(&mut *visit)
    })?;
    match is_malformed {
        true => {
            Err(ReadFailure::Corrupt(format!("malformed aborted transaction entry (partition storage ID {number})")))
        }
        false => Ok(()),
    }
}

/// Checks that a stored value is the batch that its key names, and that its CRC matches. The CRC does not cover the
/// leader epoch: see [`Epochs`].
pub(crate) fn validate_stored_batch(number: LogNumber, key: &[u8], value: &[u8]) -> Result<BatchHeader, String> {
    let base = keys::base_of_batch(number, key)
        .ok_or_else(|| format!("a batch has a malformed RocksDB index entry (partition storage ID {number})"))?;
    let header = BatchHeader::parse(value)
        .map_err(|_| format!("malformed batch at offset {base} (partition storage ID {number})"))?;
    if header.base_offset != base || header.size_bytes() != value.len() || header.magic != ottla_records::MAGIC {
        return Err(format!(
            "the batch at offset {base} does not match its index entry (partition storage ID {number})"
        ));
    }
    if !ottla_records::crc_matches(value) {
        return Err(format!("CRC mismatch in the batch at offset {base} (partition storage ID {number})"));
    }
    Ok(header)
}

impl TimestampLookup {
    /// The first record at or after the log start whose timestamp is at least `target`. Blocking.
    pub fn at_or_after(&self, target: WallMillis) -> Result<Option<FoundRecord>, ReadFailure> {
        for chunk in self.chunks.iter().filter(|chunk| chunk.max_timestamp >= target) {
            let mut found = None;
            self.scan_chunk(chunk, target, &mut |header, batch| {
                if header.max_timestamp >= target
                    && let Ok(Some((offset, timestamp))) = ottla_records::find_timestamp(batch, target, self.log_start)
                {
                    found = Some(FoundRecord { offset, timestamp, epoch: header.leader_epoch });
                }
                found.is_none()
            })?;
            if found.is_some() {
                return Ok(found.filter(|record| record.offset < self.up_to));
            }
        }
        Ok(None)
    }

    /// The first record with the largest timestamp (KIP-734). Blocking.
    ///
    /// A chunk's largest timestamp is only an upper bound: its record may be below the log start, or compacted away.
    pub fn largest(&self) -> Result<Option<FoundRecord>, ReadFailure> {
        let mut chunks: Vec<&Chunk> = self.chunks.iter().filter(|chunk| chunk.max_timestamp >= 0).collect();
        chunks.sort_by_key(|chunk| (std::cmp::Reverse(chunk.max_timestamp), chunk.base_offset));
        let mut largest: Option<FoundRecord> = None;
        // First look for the record with the chunk's own largest timestamp, since that search skips most of its
        // batches.
        for (chunk, least) in chunks.into_iter().flat_map(|chunk| [(chunk, chunk.max_timestamp), (chunk, 0)]) {
            match largest {
                Some(held) if held.timestamp > chunk.max_timestamp => break,
                Some(held) if held.timestamp == chunk.max_timestamp && held.offset < chunk.next_offset => continue,
                _ => {}
            }
            self.scan_chunk(chunk, largest.map_or(least, |held| held.timestamp.max(least)), &mut |header, batch| {
                if header.max_timestamp < largest.map_or(0, |held| held.timestamp) {
                    return true;
                }
                if let Ok(Some((offset, timestamp))) = ottla_records::max_timestamp_record(batch, self.log_start) {
                    let beats = |held: FoundRecord| (timestamp, held.offset) > (held.timestamp, offset);
                    if offset < self.up_to && largest.is_none_or(beats) {
                        largest = Some(FoundRecord { offset, timestamp, epoch: header.leader_epoch });
                    }
                }
                let is_it =
                    |held: FoundRecord| held.timestamp == chunk.max_timestamp && held.offset >= chunk.base_offset;
                !largest.is_some_and(is_it)
            })?;
        }
        Ok(largest)
    }

    fn scan_chunk(
        &self,
        chunk: &Chunk,
        since: WallMillis,
        visit: &mut dyn FnMut(&BatchHeader, &Bytes) -> bool,
    ) -> Result<(), ReadFailure> {
        let range = (keys::batch(self.number, chunk.base_offset), keys::batch(self.number, chunk.next_offset));
        let mut broken = None;
        self.home.engine.batches_since(range, since, &mut |key, value| {
            let goes_on = validate_stored_batch(self.number, key, &value).and_then(|header| {
                let is_deleted = header.next_offset() <= self.log_start;
                Ok(is_deleted || visit(&header, &opened(&self.home, self.id, &header, value)?))
            });
            goes_on.unwrap_or_else(|reason| {
                broken = Some(reason);
                false
            })
        })?;
        broken.map_or(Ok(()), |reason| Err(ReadFailure::Corrupt(reason)))
    }
}

#[cfg(test)]
mod tests;
