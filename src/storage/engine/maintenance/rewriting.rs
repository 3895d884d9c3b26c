//! Rewriting: the live blocks of some files are copied into new files, sorted by log, and adjacent blocks are merged.
//! This reclaims dead bytes, sorts files that were sealed in place, and merges small blocks.
//!
//! Invariants: a row is replaced as a whole, or not at all. Two blocks are merged only if no block and no unsealed
//! batch lies between them. A rewrite may stop after any row.

use std::collections::BTreeMap;
use std::ops::Range;

use super::output::{FileGroup, SealedOutput, in_order};
use super::reclaiming::visit_rows_of;
use super::rules::Lifetime;
use super::sources::CopySources;
use super::work::{CatalogCache, CatalogEdits, CopyJob, MaintenanceContext};
use crate::engine::batch_rows::{BatchId, key_of, log_of_id};
use crate::engine::block_rows::{BlockRow, visit_block_rows};
use crate::engine::blocks::SealedBlock;
use crate::engine::catalog::FileRow;
use crate::engine::inspection::is_intact_block;
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::{StorageFailure, io_failure};
use crate::keys::{Family, LogNumber};
use ottla_base::ids::WallMillis;
use ottla_base::sabotage::{self, RepairSabotage};

/// The number of blocks that are looked up at once.
const STEP_BLOCKS: usize = 2048;

/// The ranges in which the files hold blocks of one log, and the live bytes of those blocks.
#[derive(Default)]
struct LogRanges {
    ranges: Vec<Range<BatchId>>,
    bytes: u64,
}

struct FileRewrite<'a> {
    files: &'a [FileNumber],
    job: CopyJob,
    /// One of the files is a value file.
    is_sorting: bool,
    sources: CopySources,
    output: SealedOutput,
    /// The latest expiry time of the source files. No block expires after it.
    expires_ms: WallMillis,
    /// The end of the last row that was copied.
    end: Option<BatchId>,
}

/// Copies the live blocks of `files` into new files. A row with an unreadable block is left in place until it is
/// repaired. Optional work yields to other work.
pub(super) async fn rewrite(
    work: &mut MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
    files: &[FileNumber],
) -> Result<(), StorageFailure> {
    let (logs, counted) = count(work, files)?;
    let rows: Vec<_> = counted.files.iter().filter_map(|(file, row)| Some((*file, (*row)?))).collect();
    if rows.iter().any(|(file, row)| ledger.garbage.get(file) != Some(row).filter(|row| row.has_garbage())) {
        work.commit(ledger, counted).await?;
    }
    let job = CopyJob::begin(work, logs.values().map(|log| log.bytes).sum());
    let expires_ms = rows.iter().map(|(_, row)| row.expires_ms).max().unwrap_or(WallMillis::MAX);
    let (sources, output) = Default::default();
    let is_sorting = files.iter().any(|file| file & SEALED == 0);
    let mut rewrite = FileRewrite { files, job, is_sorting, sources, output, expires_ms, end: None };
    for (file, _) in rows.iter().filter(|(file, row)| is_read_whole(ledger, *file, row)) {
        if !rewrite.sources.prefetch(work, *file, &|work| job.must_yield(work, is_sorting)).await? {
            return Ok(());
        }
    }
    let mut is_complete = true;
    for (group, log, lifetime) in
        in_order(work, &(work.rules.lifetimes)(), logs.iter().map(|(log, it)| (*log, it.bytes)))
    {
        rewrite.end = None;
        for ids in joined(logs[&log].ranges.clone()) {
            is_complete = is_complete && rewrite.copy_range(work, ledger, ids, group, &lifetime).await?;
        }
    }
    rewrite.output.finish(work, ledger).await
}

/// True if a file has so many small live blocks that it is read sequentially in full.
pub(super) fn is_read_whole(ledger: &CatalogCache, file: FileNumber, row: &FileRow) -> bool {
    (file & SEALED == 0 || ledger.fragments.contains_key(&file)) && row.live >= row.stored / 4
}

/// Returns the blocks of the files by log, and the files' rows with corrected counters. A counter that is too high
/// would never reach zero.
fn count(
    work: &MaintenanceContext<'_>,
    files: &[FileNumber],
) -> Result<(BTreeMap<LogNumber, LogRanges>, CatalogEdits), StorageFailure> {
    let mut logs = BTreeMap::<LogNumber, LogRanges>::new();
    let mut counted = CatalogEdits::default();
    for file in files {
        let mut live = 0;
        visit_rows_of(work, *file, &mut |listed, row| {
            let log = logs.entry(log_of_id(listed.start)).or_default();
            let bytes = row.live_bytes();
            log.ranges.extend((log.ranges.last() != Some(listed)).then(|| listed.clone()));
            log.bytes += bytes;
            live += bytes;
        })?;
        counted.file(work, *file)?.live = live;
    }
    Ok((logs, counted))
}

/// Merges `ranges` into ascending, non-overlapping ranges.
fn joined(mut ranges: Vec<Range<BatchId>>) -> Vec<Range<BatchId>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, before| {
        let overlaps = next.start < before.end;
        before.end = if overlaps { before.end.max(next.end) } else { before.end };
        overlaps
    });
    ranges
}

impl FileRewrite<'_> {
    /// Copies the rows in `ids`. Returns false if it yielded to other work.
    async fn copy_range(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        mut ids: Range<BatchId>,
        group: FileGroup,
        lifetime: &Lifetime,
    ) -> Result<bool, StorageFailure> {
        while !ids.is_empty() {
            for row in next_rows(work, &mut ids)?.into_iter().filter(|row| self.files.contains(&row.file())) {
                if self.job.must_yield(work, self.is_sorting) {
                    return Ok(false);
                }
                let Some(read) = read(work, &mut self.sources, &row) else { continue };
                self.output.prepare(work, ledger, group).await?;
                let gap = self.end.replace(row.ids().end).map(|end| end..row.ids().start);
                let gap = gap.filter(|_| self.output.block_has_capacity(work, &row.blocks()[0]));
                let follows = gap.map_or(Ok(false), |gap| is_empty(work, gap))?;
                self.output.push_blocks(work, row, &read, follows).map_err(io_failure("write a data file"))?;
                self.output.record_lifetime(work, lifetime);
                self.output.limit_expiry(self.expires_ms);
                work.end_step().await?;
            }
        }
        Ok(true)
    }
}

/// Returns the first rows in `ids`, and advances `ids.start` past them.
fn next_rows(work: &MaintenanceContext<'_>, ids: &mut Range<BatchId>) -> Result<Vec<BlockRow>, StorageFailure> {
    let mut rows = Vec::new();
    let mut blocks = 0;
    visit_block_rows(&*work.store.view()?, ids, &mut |row| {
        blocks += row.blocks().len();
        rows.push(row);
        blocks < STEP_BLOCKS
    })?;
    ids.start = rows.last().filter(|_| blocks >= STEP_BLOCKS).map_or(ids.end, |last| last.ids().end);
    work.record_rows(rows.len());
    Ok(rows)
}

/// The bytes of each block, and whether they are intact; `None` if a block cannot be read.
fn read(work: &MaintenanceContext<'_>, sources: &mut CopySources, row: &BlockRow) -> Option<Vec<(Vec<u8>, bool)>> {
    let read = |block: &SealedBlock| {
        let is_intact = |bytes: &[u8]| is_intact_block(block, bytes);
        let read = sources.read(work, block.place, &is_intact).map(|(bytes, is_intact)| (bytes.to_vec(), is_intact));
        read.inspect_err(|failure| work.store.files.damage().report(block.place.file, &failure.0)).ok()
    };
    row.blocks().iter().map(read).collect()
}

/// True if no block and no unsealed batch lies in `gap`.
fn is_empty(work: &MaintenanceContext<'_>, gap: Range<BatchId>) -> Result<bool, StorageFailure> {
    if gap.is_empty() || sabotage::on_in_repair(RepairSabotage::MergedOverGap) {
        return Ok(true);
    }
    let view = work.store.view()?;
    let mut is_empty = true;
    let mut found = || {
        is_empty = false;
        false
    };
    visit_block_rows(&*view, &gap, &mut |_| found())?;
    view.visit(Family::Batches, (key_of(gap.start), key_of(gap.end)), &mut |_, _| found())?;
    Ok(is_empty)
}
