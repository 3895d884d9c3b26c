//! A survey finds the live data in the unsealed value files, with one pass over the rows of unsealed batches.

use std::collections::BTreeMap;
use std::ops::Range;

use super::work::MaintenanceContext;
use crate::engine::batch_rows::{BatchId, BatchRow, ID_END, log_of_id};
use crate::engine::block_rows::visit_blocks;
use crate::engine::plan::next_batch_rows;
use crate::engine::value_format::{FileNumber, Position};
use crate::engine::write::StorageFailure;
use crate::keys::LogNumber;

/// A pseudo file number for batches that are stored inline in their rows, as small batches are in storage format 1.
pub(super) const IN_ROWS: FileNumber = 0;
/// A survey keeps at most one share per this many bytes that may be sorted at once. Later files wait for the next
/// survey.
const BYTES_PER_SHARE: u64 = 1024;

/// The batches of one log in one file.
#[derive(Clone, Debug)]
pub(super) struct LogShare {
    /// No batch of the share is outside this range.
    pub ids: Range<BatchId>,
    pub bytes: u64,
    /// The number of contiguous runs that the batches form, and the end of the last run.
    pub runs: u64,
    end: u64,
    /// True if the frame of every batch is known, so that blocks can be built without reading the batches.
    pub is_framed: bool,
}

impl LogShare {
    pub(super) fn log(&self) -> LogNumber {
        log_of_id(self.ids.start)
    }
}

/// The result of a survey.
#[derive(Default)]
pub(super) struct UnsealedSurvey {
    /// The live bytes of each file that has any.
    pub live: BTreeMap<FileNumber, u64>,
    /// The shares of each file before `shares_end`, by log.
    pub shares: BTreeMap<FileNumber, Vec<LogShare>>,
    pub shares_end: FileNumber,
}

/// A batch that is to be sealed.
pub(super) struct SealableBatch {
    pub id: BatchId,
    pub row: BatchRow,
    /// True if no other row and no block lies between the previous batch and this one.
    pub follows: bool,
}

pub(super) fn file_of(row: &BatchRow) -> FileNumber {
    row.place().map_or(IN_ROWS, |place| place.file)
}

/// Surveys the batches that were written before `end`. Shares are listed for closed files only.
pub(super) async fn survey(work: &mut MaintenanceContext<'_>, end: Position) -> Result<UnsealedSurvey, StorageFailure> {
    let mut found = UnsealedSurvey { shares_end: end.file, ..UnsealedSurvey::default() };
    let mut ids = 0..ID_END;
    let mut count = 0;
    while !ids.is_empty() {
        let rows = next_batch_rows(&*work.store.view()?, &mut ids)?;
        work.record_rows(rows.len());
        for (id, row) in rows {
            let file = file_of(&row);
            let at = row.place().map_or(0, |place| place.at);
            if (Position { file, at }) < end {
                *found.live.entry(file).or_default() += row.bytes().max(1);
            }
            if file >= found.shares_end {
                continue;
            }
            let shares = found.shares.entry(file).or_default();
            if shares.last().is_none_or(|last| log_of_id(last.ids.start) != log_of_id(id)) {
                shares.push(LogShare { ids: id..id, bytes: 0, runs: 0, end: 0, is_framed: true });
                count += 1;
            }
            if let Some(share) = shares.last_mut() {
                share.runs += u64::from(share.end != at);
                share.bytes += row.bytes();
                share.ids.end = id + 1;
                share.end = at + row.bytes();
                share.is_framed &= row.frame().is_some();
            }
        }
        while count as u64 > work.rules.sort_bytes.min(1 << 30) / BYTES_PER_SHARE
            && found.shares.len() > 2
            && let Some((file, shares)) = found.shares.pop_last()
        {
            found.shares_end = file;
            count -= shares.len();
        }
        work.end_step().await?;
    }
    Ok(found)
}

/// Iterates in steps over the batches of one log that lie in a given set of files.
pub(super) struct SealableRows {
    /// The range that remains to be visited.
    pub ids: Range<BatchId>,
    /// The previous batch, if nothing has been skipped since.
    previous: Option<BatchId>,
}

impl SealableRows {
    pub(super) fn new(ids: Range<BatchId>) -> SealableRows {
        SealableRows { ids, previous: None }
    }

    /// The next batches in the files that `wanted` accepts; the list may be empty. Returns `None` at the end of the
    /// range.
    pub(super) fn next(
        &mut self,
        work: &MaintenanceContext<'_>,
        wanted: &dyn Fn(FileNumber) -> bool,
    ) -> Result<Option<Vec<SealableBatch>>, StorageFailure> {
        if self.ids.is_empty() {
            return Ok(None);
        }
        let view = work.store.view()?;
        let rows = next_batch_rows(&*view, &mut self.ids)?;
        work.record_rows(rows.len());
        // `next_block` caches the start of the first block after the previous batch.
        let mut found = Vec::with_capacity(rows.len());
        let mut next_block = None;
        for (id, row) in rows {
            let Some(previous) = std::mem::replace(&mut self.previous, wanted(file_of(&row)).then_some(id)) else {
                found.extend(self.previous.map(|_| SealableBatch { id, row, follows: false }));
                continue;
            };
            if next_block.is_none_or(|start| start <= previous) {
                next_block = Some(ID_END);
                visit_blocks(&*view, &(previous + 1..self.ids.end), |block| {
                    next_block.replace(block.ids.start).is_none()
                })?;
            }
            found.extend(self.previous.map(|_| SealableBatch { id, row, follows: next_block > Some(id) }));
        }
        Ok(Some(found))
    }
}
