//! Finds the damaged batches of a log, and replaces them with another replica's batches, or with a gap.
//!
//! Invariants: a replacement covers whole batches and has the leader epochs of this log, so it holds the same records
//! or fewer. A compacted log accepts only batches that are at least as compacted as its own: a record must not outlive
//! the tombstone that deleted it. Batches and chunk sizes change in one atomic write.

mod placeholders;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::rewriting::RewrittenRun;
use super::{LogDirContext, PartitionLog, visit_aborted};
use crate::append_origin::AppendOrigin;
use crate::engine::{StorageFailure, StoredBatch, Write};
use crate::envelope::{self, ENVELOPE_BYTES};
use crate::epochs::Epochs;
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::log_keys::LogCipher;
use crate::retention::Chunk;
use ottla_base::ids::{Offset, ProducerId};
use ottla_base::sabotage::{self, RepairSabotage};
use ottla_encryption::KeyError;
use ottla_records::{BatchHeader, HEADER_BYTES};

/// Adjacent damaged batches form one extent of about this size at most.
const EXTENT_BYTES_MAX: u64 = 4 << 20;
/// The size assumed for a damaged block whose size is unknown.
const UNKNOWN_BYTES: u64 = 1 << 20;
/// An inspection reads this far past a suspect range, because a reader that failed knows only where it began.
const LOOKAHEAD_BYTES: u64 = 2 << 20;

ottla_base::message_error! {
    /// Why damaged batches could not be replaced.
    pub struct SpliceError;
}

/// Adjacent batches that cannot be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedExtent {
    /// From the base offset of the first damaged batch to that of the batch after the extent, or to the log end.
    pub offsets: Range<Offset>,
    /// Their stored size, if it is known.
    bytes: Option<u64>,
}

impl DamagedExtent {
    /// Splits the extent at `offset`, which must be the start of a batch.
    pub fn split_at(&self, offset: Offset) -> (DamagedExtent, DamagedExtent) {
        let part = |offsets| DamagedExtent { offsets, bytes: None };
        (part(self.offsets.start..offset), part(offset..self.offsets.end))
    }
}

/// What a repair needs to know of a log, outside the partition's lock. The log must be on disk up to its end.
pub struct LogSnapshot {
    home: Arc<LogDirContext>,
    number: LogNumber,
    cipher: LogCipher,
    epochs: Epochs,
    chunks: Vec<Chunk>,
    offsets: Range<Offset>,
    /// The first offset that compaction has not seen; `None` if the log has no gaps.
    cleaned_to: Option<Offset>,
    /// The first offset of each open transaction.
    open_transactions: BTreeMap<ProducerId, Offset>,
}

/// The replacement of one extent.
pub struct Splice {
    offsets: Range<Offset>,
    /// The batches in their stored form, encrypted with the key `key_id`.
    batches: Vec<(BatchHeader, Bytes)>,
    key_id: Option<u64>,
    /// The size change of each affected chunk, identified by an offset in it.
    growth: Vec<(Offset, i64)>,
    /// The marker offsets of aborted transactions whose markers no longer exist.
    spent_markers: Vec<Offset>,
}

impl LogSnapshot {
    pub fn of(log: &PartitionLog) -> LogSnapshot {
        LogSnapshot {
            home: log.home.clone(),
            number: log.number,
            cipher: log.cipher(),
            epochs: log.epochs.clone(),
            chunks: log.closed.iter().chain([&log.state.open]).copied().collect(),
            offsets: log.state.log_start..log.state.log_end,
            cleaned_to: log.compacted.then_some(log.cleaned_to),
            open_transactions: log.producers.iter().filter_map(|(id, it)| Some((id, it.txn_first_offset?))).collect(),
        }
    }

    /// Reads the `suspects`, which are ranges of base offsets, from the disk. Returns what is damaged, in order.
    /// Blocking.
    pub fn inspect(&self, mut suspects: Vec<Range<Offset>>) -> Result<Vec<DamagedExtent>, StorageFailure> {
        suspects.sort_by_key(|suspect| suspect.start);
        let mut found = Vec::new();
        let mut reached = -1;
        for suspect in suspects {
            if suspect.end > reached {
                reached = self.inspect_range(suspect.start.max(reached).max(0)..suspect.end, &mut found)?;
            }
        }
        self.home.engine.clear_verifications();
        Ok(found)
    }

    /// Inspects one suspect range. Returns the base offset of the first batch that was not inspected.
    fn inspect_range(&self, suspect: Range<Offset>, found: &mut Vec<DamagedExtent>) -> Result<Offset, StorageFailure> {
        let end = self.offsets.end;
        let mut reached = end;
        let mut bytes_past = 0;
        let mut extent_bytes = 0;
        self.home.engine.inspect(self.number, suspect.start.min(end)..end, &mut |base, stored| {
            let (is_sound, bytes) = self.judge(stored);
            let mut open = found.last_mut().filter(|extent| extent.offsets.end == end);
            if let Some(extent) = open.take_if(|_| is_sound || extent_bytes >= EXTENT_BYTES_MAX) {
                extent.offsets.end = base;
            }
            match open {
                _ if is_sound && bytes_past >= LOOKAHEAD_BYTES => reached = base,
                _ if is_sound => bytes_past += bytes.filter(|_| base >= suspect.end).unwrap_or(0),
                Some(extent) => {
                    extent.bytes = extent.bytes.zip(bytes).map(|(held, more)| held + more);
                    extent_bytes += bytes.unwrap_or(UNKNOWN_BYTES);
                }
                None => {
                    found.push(DamagedExtent { offsets: base..end, bytes });
                    extent_bytes = bytes.unwrap_or(UNKNOWN_BYTES);
                }
            }
            reached == end
        })?;
        Ok(if reached == end { Offset::MAX } else { reached })
    }

    /// Returns whether a batch is intact, and its size. Each node has its own keys, so a batch whose key is lost counts
    /// as damaged. A batch whose key was deliberately destroyed does not.
    fn judge(&self, stored: StoredBatch) -> (bool, Option<u64>) {
        match stored {
            StoredBatch::Damaged(bytes) => (false, bytes.filter(|bytes| *bytes >= HEADER_BYTES as u64)),
            StoredBatch::Sound(batch) => {
                let bytes = batch.len() as u64;
                let fits = BatchHeader::parse(&batch).is_ok_and(|it| self.has_epoch_of(&it));
                (fits && matches!(self.cipher.open(batch), Ok(_) | Err(KeyError::Retired(_))), Some(bytes))
            }
        }
    }

    fn has_epoch_of(&self, header: &BatchHeader) -> bool {
        self.epochs.epoch_of(header.last_offset()).is_none_or(|epoch| epoch == header.leader_epoch)
    }

    /// The offsets of an extent that are not deleted.
    pub fn live_part(&self, extent: &DamagedExtent) -> Range<Offset> {
        extent.offsets.start.max(self.offsets.start).min(extent.offsets.end)..extent.offsets.end
    }

    /// True if `batches`, which are all that another replica has in the live part of `extent`, can replace the extent.
    /// `is_compacted` is true if the cleanup policy includes compaction.
    pub fn accepts(&self, extent: &DamagedExtent, batches: &[Bytes], is_compacted: bool) -> bool {
        let live = self.live_part(extent);
        if live.is_empty() || sabotage::on_in_repair(RepairSabotage::ReplacementUnchecked) {
            return true;
        }
        let mut next = extent.offsets.start;
        let mut bytes = 0;
        let mut envelope_bytes = 0;
        let mut is_contiguous = true;
        let mut is_whole = true;
        for batch in batches {
            let Ok(header) = BatchHeader::parse(batch) else { return false };
            let is_sound = header.magic == ottla_records::MAGIC && ottla_records::crc_matches(batch);
            let is_in_place =
                header.base_offset >= next && (header.base_offset + 1..=live.end).contains(&header.next_offset());
            if !(is_sound && is_in_place && self.has_epoch_of(&header)) || envelope::is_envelope(batch) {
                return false;
            }
            is_contiguous &= header.base_offset <= next.max(live.start);
            is_whole &= i64::from(header.records_count) == header.next_offset() - header.base_offset;
            next = header.next_offset();
            bytes += batch.len() as u64;
            envelope_bytes += if header.is_control() { 0 } else { ENVELOPE_BYTES as u64 };
        }
        let Some(cleaned_to) = self.cleaned_to else {
            return is_contiguous && next == live.end && (is_whole || !is_compacted);
        };
        let is_same = |own: u64| own == bytes || own == bytes + envelope_bytes;
        // The other replica may have dropped a tombstone, so the records that it deleted must already have been removed
        // here.
        let stored = bytes + if self.cipher.wanted_key_id() == Ok(None) { 0 } else { envelope_bytes };
        let is_cleaner = |own: u64| is_compacted && cleaned_to >= live.end && stored < own;
        extent.bytes.is_some_and(|own| is_same(own) || is_cleaner(own))
    }

    /// Prepares to replace `extent` with the plaintext `batches`. Blocking.
    pub fn splice(&self, extent: &DamagedExtent, batches: &[Bytes]) -> Result<Splice, SpliceError> {
        let key_id = self.cipher.wanted_key_id().map_err(|error| error.to_string())?;
        let store = |batch: &Bytes| {
            let stored = self.cipher.store(batch).map_err(|error| error.to_string())?;
            Ok((BatchHeader::parse(&stored).map_err(|error| error.to_string())?, stored))
        };
        let batches: Vec<(BatchHeader, Bytes)> = batches.iter().map(store).collect::<Result<_, String>>()?;
        let offsets = extent.offsets.clone();
        let mut spent_markers = Vec::new();
        let visited = visit_aborted(&self.home.engine, self.number, offsets.start..offsets.end, &mut |aborted| {
            let has_marker =
                batches.iter().any(|(it, _)| it.base_offset == aborted.last_offset && it.records_count > 0);
            spent_markers.extend((!has_marker).then_some(aborted.last_offset));
            true
        });
        visited.map_err(|failure| failure.to_string())?;
        let growth = self.growth(extent, &batches).map_err(|failure| failure.0)?;
        Ok(Splice { offsets, batches, key_id, growth, spent_markers })
    }

    fn growth(
        &self,
        extent: &DamagedExtent,
        batches: &[(BatchHeader, Bytes)],
    ) -> Result<Vec<(Offset, i64)>, StorageFailure> {
        let bytes_in = |offsets: Range<Offset>| -> u64 {
            batches.iter().filter(|(it, _)| offsets.contains(&it.base_offset)).map(|(_, it)| it.len() as u64).sum()
        };
        let mut growth = Vec::new();
        let Range { start, end } = extent.offsets.clone();
        if extent.bytes == Some(bytes_in(start..end)) {
            return Ok(growth);
        }
        for chunk in self.chunks.iter().filter(|chunk| chunk.base_offset < end && chunk.next_offset > start) {
            let mut bytes = bytes_in(chunk.base_offset..chunk.next_offset);
            self.home.engine.inspect(self.number, chunk.base_offset..chunk.next_offset, &mut |base, stored| {
                if base >= chunk.base_offset && !extent.offsets.contains(&base) {
                    bytes += self.judge(stored).1.unwrap_or(0);
                }
                true
            })?;
            growth.push((chunk.base_offset, bytes as i64 - chunk.bytes as i64));
        }
        Ok(growth)
    }
}

impl Splice {
    /// Writes the replacement; `done` is called when it is on disk. The log must not have been truncated, compacted or
    /// rewritten since its snapshot.
    pub fn apply(
        self,
        log: &mut PartitionLog,
        done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
    ) -> Result<(), SpliceError> {
        let Splice { offsets, batches, key_id, growth, spent_markers } = self;
        log.home.check_space(AppendOrigin::Coordinator).map_err(|_| "the disk is full")?;
        if log.cipher().wanted_key_id().ok() != Some(key_id) {
            return Err("the topic's encryption key has changed".into());
        }
        let mut write = Write::new();
        let log_start = log.state.log_start;
        write.delete_range(
            Family::Batches,
            (keys::batch(log.number, offsets.start), keys::batch(log.number, offsets.end)),
        );
        let mut next = offsets.start.max(log_start);
        let mut has_gap = false;
        for (header, batch) in batches.into_iter().filter(|(header, _)| header.next_offset() > log_start) {
            (next, has_gap) = (header.next_offset(), has_gap || header.base_offset > next);
            log.home.reserve.note(batch.len() as u64);
            write.put_checked(keys::batch(log.number, header.base_offset), batch);
        }
        if has_gap || next < offsets.end {
            log.put_cleaned(&mut write);
        }
        if key_id.is_none() {
            log.record_plaintext(&mut write);
        }
        for marker in spent_markers {
            write.delete(Family::State, keys::numbered(RowKind::Aborted, log.number, marker));
        }
        for (offset, growth) in growth {
            let at = log.closed.partition_point(|chunk| chunk.next_offset <= offset);
            let chunk = *log.closed.get(at).unwrap_or(&log.state.open);
            // Retention may have deleted the chunk.
            if chunk.base_offset <= offset {
                log.resize_chunk(at, Chunk { bytes: chunk.bytes.saturating_add_signed(growth), ..chunk }, &mut write);
            }
        }
        log.home.tail.forget_below(log.number, offsets.end);
        Ok(log.home.engine.submit(write.when_done(done)).map_err(|failure| failure.0)?)
    }
}

/// Reserves `bytes` on the disk of `log` for a background writer. If this fails, dead bytes are reclaimed first, and a
/// later call may succeed.
pub fn claim_space(log: &PartitionLog, bytes: u64) -> bool {
    let LogDirContext { engine, reserve, .. } = &*log.home;
    bytes == 0 || (!engine.is_full() && reserve.claim(bytes, engine.file_bytes()))
}

/// The bytes that storing `run` writes.
pub fn bytes_to_store(run: &RewrittenRun) -> u64 {
    run.batches.iter().filter(|_| run.is_changed).map(|(_, batch)| batch.len() as u64).sum()
}

#[cfg(test)]
mod tests;
