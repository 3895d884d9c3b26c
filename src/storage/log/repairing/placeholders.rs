//! Placeholder batches that replace an extent whose records are permanently lost.
//!
//! A replica that copies the log later derives its transactions from the batches. The markers that were in the extent
//! are therefore recreated: otherwise a later marker would decide a transaction that had ended the other way.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{DamagedExtent, LogSnapshot, SpliceError};
use crate::engine::StoredBatch;
use crate::log::visit_aborted;
use ottla_base::ids::{Offset, ProducerId, WallMillis};
use ottla_records::{BatchHeader, EndMarker, Timestamps};

/// How many bytes before and after an extent are searched for the transactions that end in it, unless a chunk is
/// larger.
const SEARCH_BYTES: u64 = 64 << 20;

impl LogSnapshot {
    /// The markers of the transactions that end in `extent`, and an empty batch that moves readers past it. Blocking.
    pub fn placeholders(&self, extent: &DamagedExtent, now_ms: WallMillis) -> Result<Vec<Bytes>, SpliceError> {
        let live = self.live_part(extent);
        let mut batches = BTreeMap::new();
        let marker = |committed, id, epoch| EndMarker { committed, coordinator_epoch: 0 }.batch(id, epoch, now_ms);
        let mut epochs = BTreeMap::new();
        let mut committed = BTreeMap::new();
        self.visit_transactional(self.search_start(live.start), live.start, u64::MAX, &mut |header, _| {
            epochs.insert(header.producer_id, header.producer_epoch);
            match header.is_control() {
                true => committed.remove(&header.producer_id),
                false => committed.insert(header.producer_id, header.producer_epoch),
            };
        })?;
        // A transaction that was open before the extent is treated as committed, unless it is still open or was
        // aborted.
        committed.retain(|id, _| self.open_transactions.get(id).is_none_or(|first| *first >= live.start));
        let visited = visit_aborted(&self.home.engine, self.number, live.start..self.offsets.end, &mut |aborted| {
            if aborted.first_offset < live.start {
                committed.remove(&aborted.producer_id);
            }
            if aborted.last_offset < live.end {
                let epoch = epochs.get(&aborted.producer_id).copied().unwrap_or(0);
                batches.insert(aborted.last_offset, marker(false, aborted.producer_id, epoch));
            }
            true
        });
        visited.map_err(|failure| failure.to_string())?;
        // A transaction needs no marker here if its producer's next marker is a commit, which may be this transaction's
        // own.
        let mut next_markers = BTreeMap::<ProducerId, bool>::new();
        if !committed.is_empty() {
            self.visit_transactional(live.end, self.offsets.end, SEARCH_BYTES, &mut |header, batch| {
                if let Some(found) = header.is_control().then(|| EndMarker::read(batch).ok().flatten()).flatten() {
                    next_markers.entry(header.producer_id).or_insert(found.committed);
                }
            })?;
        }
        let has_abort =
            |id: &ProducerId| batches.values().any(|it| BatchHeader::parse(it).is_ok_and(|it| it.producer_id == *id));
        committed.retain(|id, _| next_markers.get(id) != Some(&true) || has_abort(id));
        let free: Vec<_> = live.clone().filter(|offset| !batches.contains_key(offset)).take(committed.len()).collect();
        batches.extend(free.into_iter().zip(committed.into_iter().map(|(id, epoch)| marker(true, id, epoch))));
        if !live.is_empty() {
            batches.entry(live.end - 1).or_insert_with(ottla_records::batch::without_records);
        }
        let epoch_of = |offset| self.epochs.epoch_of(offset).unwrap_or(0);
        Ok(batches
            .into_iter()
            .map(|(at, batch)| ottla_records::stamp(batch, at, epoch_of(at), Timestamps::Keep))
            .collect())
    }

    /// The first offset of a chunk that is about [`SEARCH_BYTES`] before `offset`.
    fn search_start(&self, offset: Offset) -> Offset {
        let mut start = offset;
        let mut bytes = 0;
        for (count, chunk) in self.chunks.iter().rev().filter(|chunk| chunk.base_offset < offset).enumerate() {
            // The first chunk may begin just before the offset.
            start = chunk.base_offset;
            bytes += if count == 0 { 0 } else { chunk.bytes };
            if bytes >= SEARCH_BYTES {
                break;
            }
        }
        start
    }

    /// Visits the intact transactional batches in `from..to`, until `bytes_max` bytes have been read.
    fn visit_transactional(
        &self,
        from: Offset,
        to: Offset,
        mut bytes_max: u64,
        visit: &mut dyn FnMut(&BatchHeader, &Bytes),
    ) -> Result<(), String> {
        let visited = self.home.engine.inspect(self.number, from..to, &mut |base, stored| {
            let StoredBatch::Sound(batch) = stored else { return true };
            if let Some(header) = BatchHeader::parse(&batch).ok().filter(|it| base >= from && it.is_transactional()) {
                visit(&header, &batch);
            }
            bytes_max = bytes_max.saturating_sub(batch.len() as u64);
            bytes_max > 0
        });
        visited.map_err(|failure| failure.0)
    }
}
