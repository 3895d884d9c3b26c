//! Read planning: locates the batches of a range by merging the rows of unsealed batches with the blocks that no range
//! tombstone hides. Pure, except for the rows that it reads.

use std::ops::Range;

use super::batch_rows::{BatchId, BatchRow, key_of};
use super::block_rows::{last_block, visit_blocks};
use super::blocks::SealedBlock;
use super::range_tombstones::{stored_tombstones, uncovered_ranges};
use super::rows::{RowView, visit_decoded};
use super::value_format::ValueLocation;
use super::write::StorageFailure;
use crate::keys::Family;
use ottla_base::ids::WallMillis;

/// The maximum number of blocks in one plan.
const BLOCKS_MAX: usize = 1024;
/// The rows that a pass over the unsealed batches reads in one step.
const STEP_ROWS: usize = 8192;

type BatchRows = Vec<(BatchId, BatchRow)>;

/// One batch with its own row, or the live part of a block.
#[derive(Clone, Debug)]
pub(super) enum BatchSource {
    Batch(BatchId, BatchRow),
    Block(SealedBlock),
}

impl BatchSource {
    pub(super) fn ids(&self) -> Range<BatchId> {
        match self {
            BatchSource::Batch(id, _) => *id..id + 1,
            BatchSource::Block(block) => block.ids.clone(),
        }
    }

    pub(super) fn place(&self) -> Option<ValueLocation> {
        match self {
            BatchSource::Batch(_, row) => row.place(),
            BatchSource::Block(block) => Some(block.place),
        }
    }

    /// The bytes that have to be read.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            BatchSource::Batch(_, row) => row.bytes(),
            BatchSource::Block(block) => block.place.length.into(),
        }
    }
}

/// Limits on how much a plan covers.
#[derive(Clone, Copy)]
pub(super) struct PlanLimits {
    /// The byte limits for batches with their own rows, and for blocks. The last item of each kind may exceed its
    /// limit.
    pub row_bytes: u64,
    pub block_bytes: u64,
    /// The plan ends before a batch that has its own row and is smaller than this.
    pub row_bytes_min: u64,
    /// Bytes of additional blocks that serve only as a read-ahead hint: batches between them may be missing.
    pub read_ahead_bytes: u64,
    /// Batches and blocks whose timestamps are known to be all below this are omitted.
    pub since: WallMillis,
}

impl PlanLimits {
    /// Limits for about `bytes` of batches of any kind.
    pub(super) const fn of(bytes: u64) -> PlanLimits {
        PlanLimits {
            row_bytes: bytes,
            block_bytes: bytes,
            row_bytes_min: 0,
            read_ahead_bytes: 0,
            since: WallMillis::MIN,
        }
    }
}

/// The locations of the first batches of a range, in order.
pub(super) struct ReadPlan {
    pub located: Vec<BatchSource>,
    /// Where the next plan begins.
    pub end: BatchId,
}

pub(super) fn plan(view: &dyn RowView, ids: Range<BatchId>, limits: PlanLimits) -> Result<ReadPlan, StorageFailure> {
    let mut blocks = Vec::new();
    let mut bytes = 0;
    let mut end = ids.end;
    visit_blocks(view, &ids, |block| {
        if bytes >= limits.block_bytes.saturating_add(limits.read_ahead_bytes) || blocks.len() == BLOCKS_MAX {
            end = block.ids.start;
            return false;
        }
        if block.max_timestamp >= limits.since {
            bytes += u64::from(block.place.length).max(1);
            blocks.push(block);
        }
        true
    })?;
    let range_tombstones = if blocks.is_empty() { Vec::new() } else { stored_tombstones(view, &(ids.start..end))? };
    // The rows of sealed batches may still have to be skipped one by one, so batch rows are not scanned just for
    // read-ahead.
    let ahead = if range_tombstones.is_empty() { first_beyond(&blocks, limits.block_bytes) } else { None };
    let mut located = Vec::new();
    let mut bytes = 0;
    visit_decoded(
        view,
        Family::Batches,
        (key_of(ids.start), key_of(ahead.unwrap_or(end))),
        BatchRow::decode,
        |(id, row)| {
            if bytes >= limits.row_bytes || row.bytes() < limits.row_bytes_min {
                end = id;
                return false;
            }
            if row.frame().is_none_or(|frame| frame.max_timestamp >= limits.since) {
                bytes += row.bytes().max(1);
                located.push(BatchSource::Batch(id, row));
            }
            true
        },
    )?;
    if !blocks.is_empty() {
        for block in blocks {
            let parts = uncovered_ranges(block.ids.start.max(ids.start)..block.ids.end.min(end), &range_tombstones);
            located.extend(parts.into_iter().map(|ids| BatchSource::Block(SealedBlock { ids, ..block.clone() })));
        }
        located.sort_by_key(|located| located.ids().start);
    }
    Ok(ReadPlan { located, end })
}

/// Like [`plan`], but starts from the last batch in `ids` at or before `at`, or from `at` if there is none.
pub(super) fn plan_from_floor(
    view: &dyn RowView,
    ids: Range<BatchId>,
    at: BatchId,
    limits: PlanLimits,
) -> Result<ReadPlan, StorageFailure> {
    // A consumer usually continues at the start of a batch, and then needs no search backwards.
    let ahead = plan(view, at.max(ids.start)..ids.end, limits)?;
    let is_at_batch = ahead.located.first().map_or(ahead.end == at && at < ids.end, |first| match first {
        BatchSource::Batch(id, _) => *id == at,
        BatchSource::Block(block) => block.first == at && block.ids.start == at,
    });
    if is_at_batch {
        return Ok(ahead);
    }
    match floor(view, ids.start..(at + 1).min(ids.end))? {
        Some(floor) => plan(view, floor..ids.end, limits),
        None => Ok(ahead),
    }
}

/// The start of the first block that has at least `bytes` of `blocks` before it.
fn first_beyond(blocks: &[SealedBlock], bytes: u64) -> Option<BatchId> {
    let mut before = 0;
    for block in blocks {
        if before >= bytes.max(1) {
            return Some(block.ids.start);
        }
        before += u64::from(block.place.length);
    }
    None
}

/// Locates all batches of a range, using as many plans as necessary.
pub(super) fn locate_all(view: &dyn RowView, mut ids: Range<BatchId>) -> Result<Vec<BatchSource>, StorageFailure> {
    let limits = PlanLimits::of(u64::MAX);
    let mut all = Vec::new();
    while !ids.is_empty() {
        let ReadPlan { located, end } = plan(view, ids.clone(), limits)?;
        all.extend(located);
        ids.start = end;
    }
    Ok(all)
}

/// Returns the first rows of unsealed batches in `ids`, and advances `ids.start` past them.
pub(super) fn next_batch_rows(view: &dyn RowView, ids: &mut Range<BatchId>) -> Result<BatchRows, StorageFailure> {
    let mut rows = Vec::new();
    visit_decoded(view, Family::Batches, (key_of(ids.start), key_of(ids.end)), BatchRow::decode, |row| {
        rows.push(row);
        rows.len() < STEP_ROWS
    })?;
    ids.start = rows.get(STEP_ROWS - 1).map_or(ids.end, |(id, _)| id + 1);
    Ok(rows)
}

/// A start position from which a plan reaches the last batch in `ids` after only a few others; `None` if the range
/// cannot contain a batch.
pub(super) fn floor(view: &dyn RowView, mut ids: Range<BatchId>) -> Result<Option<BatchId>, StorageFailure> {
    let last_row = |from, to| {
        let last = view.last(Family::Batches, (key_of(from), key_of(to)));
        last.map(|last| last.and_then(|(key, row)| BatchRow::decode(&key, &row)).map(|(id, _)| id))
    };
    let mut found = None;
    while !ids.is_empty() {
        let block = last_block(view, &ids)?;
        let from = block.as_ref().map_or(ids.start, |block| block.ids.start.max(ids.start));
        let row = last_row(from, ids.end)?;
        let Some(block) = block.filter(|_| row.is_none()) else { return Ok(row.or(found)) };
        let searched = from..block.ids.end.min(ids.end);
        let range_tombstones = stored_tombstones(view, &(from..ids.end))?;
        let parts = uncovered_ranges(searched, &range_tombstones);
        // A part may hold no batch, unless it contains the first or the last batch of its block.
        if parts.iter().any(|part| part.contains(&block.first) || part.contains(&block.last)) {
            return Ok(Some(from));
        }
        found = parts.first().map(|part| part.start).or(found);
        // A range tombstone may hide very many blocks, but only a batch with its own row can be live under it.
        let hidden = range_tombstones.first().map_or(from, |tombstone| tombstone.start.clamp(ids.start, from));
        if let Some(row) = last_row(hidden, from)? {
            return Ok(Some(row));
        }
        ids.end = hidden;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::batch_rows::{BatchFrame, id_in};
    use crate::engine::memory_rows::MemoryRows;
    use crate::engine::rows::RowStore;
    use crate::engine::write::Op;

    #[test]
    fn more_blocks_than_fit_into_a_plan_are_all_located() {
        let ids = id_in(1, 0)..id_in(1, 2 * BLOCKS_MAX as u64 + 1);
        let row = |id| match SealedBlock::of(id, ValueLocation { file: 1, at: 0, length: 1 }, BatchFrame::UNKNOWN).put()
        {
            Op::Put(family, key, row) => ((family, key), row),
            _ => panic!("a put"),
        };
        let rows = MemoryRows::new(ids.clone().map(row).collect(), Box::new(|_| Ok(())));
        assert!(locate_all(&*rows.view(), ids.clone()).unwrap().iter().map(|found| found.ids().start).eq(ids));
    }
}
