//! Compaction of one log: which part of it is dirty, and one pass over it (Kafka's `LogCleanerManager` and `Cleaner`).
//!
//! A pass first *learns* the last offset of each key in the dirty part, chunk by chunk. It then *rewrites* every chunk
//! from the log start to the last offset it learnt. The pass only reads; the log's owner writes its results, in order.
//!
//! Invariants: a record is removed only if a later record with its key is in the log, or if it is a tombstone past its
//! delete horizon, in which case all older records of its key were removed first. A pass may therefore stop anywhere,
//! even by a crash, and the next one starts at the same dirty offset. A pass holds the key table and one chunk in
//! memory.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::engine::Engine;
use super::key_offsets::OffsetMap;
use super::keys::{self, Family, LogNumber};
use super::log::{validate_stored_batch, visit_aborted};
use super::log_keys::LogCipher;
use super::retention::Chunk;
use ottla_base::ids::{Offset, ProducerId, WallMillis};
use ottla_records::clean::{self, AbortedRanges, Cleaned, Horizon, Transactions};
use ottla_records::{BatchError, BatchHeader};

/// The settings of a topic that decide what is dirty.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanableRules {
    /// `segment.bytes` and `segment.ms`. The newest records within these limits count as Kafka's active segment and are
    /// never cleaned.
    pub segment_bytes: u64,
    pub segment_ms: i64,
    /// `min.compaction.lag.ms`.
    pub lag_ms_min: i64,
}

/// The cleanable range of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanableRange {
    /// The first dirty offset, and the first uncleanable offset.
    pub from: Offset,
    pub up_to: Offset,
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
}

impl CleanableRange {
    /// Share of the dirty bytes in all that could be cleaned; Kafka's cleanable ratio.
    pub fn ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }
}

/// Finds the cleanable range in `chunks` (oldest first, the open one last). Chunks are grouped into the segments that
/// Kafka would have rolled, starting at `cleaned_to`; the last segment is the active one. `stable` is the last stable
/// offset.
pub fn dirt(
    chunks: impl IntoIterator<Item = Chunk>,
    rules: &CleanableRules,
    cleaned_to: Offset,
    stable: Offset,
    now_ms: WallMillis,
) -> CleanableRange {
    let mut dirt = CleanableRange { from: cleaned_to, up_to: cleaned_to, clean_bytes: 0, dirty_bytes: 0 };
    let mut segment: Option<Segment> = None;
    for chunk in chunks {
        if chunk.next_offset <= cleaned_to {
            dirt.clean_bytes += chunk.bytes;
            continue;
        }
        if let Some(full) = segment.as_ref().filter(|segment| segment.is_full_before(&chunk, rules)) {
            let too_young = rules.lag_ms_min > 0 && full.largest_ms > now_ms.saturating_sub(rules.lag_ms_min);
            if too_young || chunk.base_offset > stable {
                break;
            }
            dirt.up_to = chunk.base_offset;
            dirt.dirty_bytes += full.bytes;
            segment = None;
        }
        let segment = segment.get_or_insert(Segment { began_ms: chunk.max_timestamp, largest_ms: -1, bytes: 0 });
        segment.largest_ms = segment.largest_ms.max(chunk.max_timestamp);
        segment.bytes += chunk.bytes;
    }
    dirt
}

/// Consecutive chunks that Kafka would store in one segment file.
struct Segment {
    /// The timestamp of its first record, or a little later: a chunk stores only its largest timestamp.
    began_ms: i64,
    largest_ms: i64,
    bytes: u64,
}

impl Segment {
    fn is_full_before(&self, next: &Chunk, rules: &CleanableRules) -> bool {
        let spans = next.max_timestamp.saturating_sub(self.began_ms) > rules.segment_ms;
        self.bytes > 0 && (self.bytes + next.bytes > rules.segment_bytes || spans)
    }
}

/// The last write of an active producer. Its last batch is retained, if only as a header, because it has the last
/// sequence number. Without a batch its marker is retained, because that has the epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerLastRecord {
    pub data_offset: Option<Offset>,
    pub epoch: i16,
}

/// The input of a pass.
pub struct CleanerPassInput {
    pub dirt: CleanableRange,
    pub log_start: Offset,
    /// The chunks below `dirt.up_to`.
    pub chunks: VecDeque<Chunk>,
    pub producers: BTreeMap<ProducerId, ProducerLastRecord>,
}

/// The result of compacting one chunk. Its batches are as they are stored: in envelopes, if they are encrypted.
#[derive(Debug)]
pub struct Rewrite {
    pub chunk: Chunk,
    /// Its bytes and its largest timestamp after the changes.
    pub bytes: u64,
    pub max_timestamp: i64,
    /// By ascending base offset: the rewritten batch, or `None` if the batch is removed.
    pub changes: Vec<(Offset, Option<Bytes>)>,
    /// The other batches, by base offset. They are written again if there is any change.
    pub unchanged: Vec<(Offset, Bytes)>,
    /// Offsets of the markers whose transactions have no records left. Their aborted-transaction rows can be deleted.
    pub spent_markers: Vec<Offset>,
}

impl Rewrite {
    /// Bytes of the batches that are written.
    pub fn bytes_written(&self) -> u64 {
        if self.changes.is_empty() { 0 } else { self.bytes }
    }
}

/// One pass over one log.
pub struct CleanerPass {
    engine: Engine,
    number: LogNumber,
    start: CleanerPassInput,
    horizon: Horizon,
    keys: OffsetMap,
    /// The first offset whose key has not been added to the key table.
    mapped_to: Offset,
    full: bool,
    /// Loaded at the first transactional batch.
    aborted: Option<AbortedRanges>,
    transactions: Transactions,
    /// The log's cipher. Without it, only unencrypted batches can be read.
    cipher: Option<LogCipher>,
}

impl CleanerPass {
    pub fn new(
        engine: Engine,
        number: LogNumber,
        start: CleanerPassInput,
        horizon: Horizon,
        keys: OffsetMap,
    ) -> CleanerPass {
        let mapped_to = start.dirt.from;
        let aborted = None;
        let transactions = Transactions::default();
        CleanerPass {
            engine,
            number,
            start,
            horizon,
            keys,
            mapped_to,
            full: false,
            aborted,
            transactions,
            cipher: None,
        }
    }

    /// Uses `cipher` to decrypt the batches, and to encrypt those that change.
    pub fn with_cipher(self, cipher: LogCipher) -> CleanerPass {
        CleanerPass { cipher: Some(cipher), ..self }
    }

    /// The dirty chunks from which the key table is built, in order.
    pub fn dirty_chunks(&self) -> Vec<Chunk> {
        self.start.chunks.iter().filter(|chunk| chunk.next_offset > self.start.dirt.from).copied().collect()
    }

    /// Adds the keys of one chunk to the key table. False once the table is full: the pass ends in this chunk.
    /// Blocking.
    pub fn learn(&mut self, chunk: &Chunk) -> Result<bool, String> {
        for (header, batch) in self.batches(chunk)? {
            if header.next_offset() <= self.start.dirt.from {
                continue;
            }
            if header.is_transactional() && self.aborted.is_none() {
                self.aborted = Some(self.aborted_since(header.base_offset)?);
            }
            let aborted = self.aborted.as_ref().is_some_and(|aborted| aborted.has(&header));
            if !header.is_control() && !aborted {
                let (header, batch) = self.opened(&header, &batch)?;
                let keys = &mut self.keys;
                let full = &mut self.full;
                let from = self.start.dirt.from;
                let read = clean::visit_keys(&batch, &mut |key, offset| {
                    *full |= offset >= from && !*full && !keys.put(key, offset);
                });
                read.map_err(|error| self.unreadable(&header, &error))?;
            }
            if self.full {
                return Ok(false);
            }
            self.mapped_to = header.next_offset();
        }
        self.mapped_to = self.mapped_to.max(chunk.next_offset.min(self.start.dirt.up_to));
        Ok(true)
    }

    /// The first offset whose key this pass adds to the key table.
    pub fn begin(&self) -> Offset {
        self.start.dirt.from
    }

    /// The first offset that this pass leaves dirty. Valid once the key table is complete.
    pub fn end(&self) -> Offset {
        self.mapped_to
    }

    /// How much of the key table is in use, from 0 to 1.
    pub fn utilization(&self) -> f64 {
        self.keys.utilization()
    }

    /// The chunks to rewrite, in order.
    pub fn chunks(&self) -> Vec<Chunk> {
        self.start.chunks.iter().filter(|chunk| chunk.base_offset < self.mapped_to).copied().collect()
    }

    /// Compacts the next chunk, without writing the result. Blocking.
    pub fn rewrite(&mut self, chunk: &Chunk) -> Result<Rewrite, String> {
        let (changes, unchanged, spent_markers) = Default::default();
        let mut rewrite = Rewrite { chunk: *chunk, bytes: 0, max_timestamp: -1, changes, unchanged, spent_markers };
        // A batch without a timestamp ages by the chunk's, which is the time of its arrival.
        let mut times_known = true;
        for (header, batch) in self.batches(chunk)? {
            let cleaned = self.clean_stored(&header, &batch)?;
            let left = match &cleaned {
                Cleaned::Unchanged => Some(&batch),
                Cleaned::Rewritten(rewritten) => Some(rewritten),
                Cleaned::Removed => None,
            };
            if let Some(left) = left {
                rewrite.bytes += left.len() as u64;
                let header = BatchHeader::parse(left).map_err(|error| self.unreadable(&header, &error))?;
                if header.records_count > 0 {
                    times_known &= header.max_timestamp >= 0;
                    rewrite.max_timestamp = rewrite.max_timestamp.max(header.max_timestamp);
                }
            }
            if header.is_control() && cleaned != Cleaned::Unchanged {
                rewrite.spent_markers.push(header.base_offset);
            }
            match cleaned {
                Cleaned::Unchanged => rewrite.unchanged.push((header.base_offset, batch)),
                Cleaned::Rewritten(rewritten) => rewrite.changes.push((header.base_offset, Some(rewritten))),
                Cleaned::Removed => rewrite.changes.push((header.base_offset, None)),
            }
        }
        if !times_known || rewrite.max_timestamp < 0 {
            rewrite.max_timestamp = chunk.max_timestamp;
        }
        Ok(rewrite)
    }

    /// Cleans a batch in its stored form. A rewritten batch is also returned in its stored form.
    fn clean_stored(&mut self, header: &BatchHeader, stored: &Bytes) -> Result<Cleaned, String> {
        if header.next_offset() <= self.start.log_start {
            return Ok(Cleaned::Removed);
        }
        let (header, batch) = self.opened(header, stored)?;
        match (self.clean(&header, &batch).map_err(|error| self.unreadable(&header, &error))?, &self.cipher) {
            (Cleaned::Rewritten(rewritten), Some(cipher)) => {
                cipher.store(&rewritten).map(Cleaned::Rewritten).map_err(|error| self.unreadable(&header, &error))
            }
            (cleaned, _) => Ok(cleaned),
        }
    }

    /// Decrypts a stored batch if necessary, and returns its header and its plaintext.
    fn opened(&self, header: &BatchHeader, stored: &Bytes) -> Result<(BatchHeader, Bytes), String> {
        let Some(cipher) = &self.cipher else { return Ok((*header, stored.clone())) };
        let batch = cipher.open(stored.clone()).map_err(|error| self.unreadable(header, &error))?;
        Ok((BatchHeader::parse(&batch).map_err(|error| self.unreadable(header, &error))?, batch))
    }

    fn clean(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<Cleaned, BatchError> {
        let none = AbortedRanges::default();
        let aborted = self.aborted.as_ref().unwrap_or(&none);
        let kind = self.transactions.kind(header, batch, aborted)?;
        if header.base_offset >= self.mapped_to {
            return Ok(Cleaned::Unchanged);
        }
        let keys = &self.keys;
        let mut is_last = |key: &[u8], offset: Offset| keys.offset_of(key).is_none_or(|last| last <= offset);
        clean::clean(batch, kind, self.retains_empty(header), self.horizon, &mut is_last)
    }

    /// True if the header must be retained even without records: it holds the last sequence or epoch of a producer, or
    /// the last offset of the pass.
    fn retains_empty(&self, header: &BatchHeader) -> bool {
        let of_producer = || {
            let last = self.start.producers.get(&header.producer_id)?;
            Some(match last.data_offset {
                Some(offset) => offset == header.last_offset(),
                None => header.is_control() && header.producer_epoch == last.epoch,
            })
        };
        header.next_offset() == self.start.dirt.up_to || (header.has_producer() && of_producer().unwrap_or(false))
    }

    /// The aborted transactions that end at `from` or later.
    fn aborted_since(&self, from: Offset) -> Result<AbortedRanges, String> {
        let mut aborted = AbortedRanges::default();
        let read = visit_aborted(&self.engine, self.number, from..Offset::MAX, &mut |transaction| {
            aborted.add(transaction.producer_id, transaction.first_offset, transaction.last_offset);
            true
        });
        read.map(|()| aborted).map_err(|failure| failure.to_string())
    }

    fn batches(&self, chunk: &Chunk) -> Result<Vec<(BatchHeader, Bytes)>, String> {
        let range = (keys::batch(self.number, chunk.base_offset), keys::batch(self.number, chunk.next_offset));
        let mut found = Vec::new();
        let mut broken = None;
        let visited = self.engine.scan(Family::Batches, range, &mut |key, value| {
            match validate_stored_batch(self.number, key, &value) {
                Ok(header) => found.push((header, value)),
                Err(reason) => broken = Some(reason),
            }
            broken.is_none()
        });
        visited.map_err(|failure| failure.0)?;
        broken.map_or(Ok(found), Err)
    }

    fn unreadable(&self, header: &BatchHeader, error: &dyn std::fmt::Display) -> String {
        format!(
            "partition storage ID {}: cannot compact the batch at offset {}: {error}",
            self.number, header.base_offset
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: CleanableRules = CleanableRules { segment_bytes: 250, segment_ms: 1000, lag_ms_min: 0 };

    /// Chunks of ten offsets and 100 bytes each, with these largest timestamps.
    fn chunks(times_ms: &[i64]) -> Vec<Chunk> {
        let chunk = |(index, &max_timestamp): (usize, &i64)| {
            let base_offset = index as Offset * 10;
            Chunk { base_offset, next_offset: base_offset + 10, bytes: 100, max_timestamp }
        };
        times_ms.iter().enumerate().map(chunk).collect()
    }

    fn up_to(times_ms: &[i64], rules: CleanableRules, stable: Offset) -> Offset {
        dirt(chunks(times_ms), &rules, 0, stable, 10_000).up_to
    }

    #[test]
    fn segments_roll_by_size_and_time_and_the_last_is_active() {
        assert_eq!(up_to(&[], RULES, 100), 0);
        assert_eq!(up_to(&[0, 0], RULES, 100), 0, "all of it is active");
        assert_eq!(up_to(&[0, 0, 0], RULES, 100), 20);
        assert_eq!(up_to(&[0, 0, 0, 0, 0], RULES, 100), 40);
        assert_eq!(up_to(&[0, 1000], RULES, 100), 0, "not longer than segment.ms");
        assert_eq!(up_to(&[0, 1001], RULES, 100), 10);
        assert_eq!(up_to(&[0, 1001, 2002, 2100], RULES, 100), 20);
    }

    #[test]
    fn what_is_unstable_or_young_is_not_dirty_yet() {
        assert_eq!(up_to(&[0; 5], RULES, 39), 20);
        assert_eq!(up_to(&[0; 5], RULES, 40), 40);
        let lag = CleanableRules { lag_ms_min: 1000, ..RULES };
        assert_eq!(up_to(&[8000, 9000, 9000, 9001, 9001], lag, 100), 20);
    }

    #[test]
    fn the_clean_part_counts_apart() {
        let found = dirt(chunks(&[0; 6]), &RULES, 20, 100, 10_000);
        assert_eq!(found, CleanableRange { from: 20, up_to: 40, clean_bytes: 200, dirty_bytes: 200 });
        assert_eq!(found.ratio(), 0.5);
        let nothing = dirt(chunks(&[0]), &RULES, 0, 100, 10_000);
        assert_eq!((nothing.dirty_bytes, nothing.ratio()), (0, 0.0));
    }
}
