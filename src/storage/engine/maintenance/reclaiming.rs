//! Space reclamation: applies range tombstones to the blocks, and deletes files that have no blocks left.

use std::ops::Range;
use std::sync::atomic::Ordering;

use super::work::{CatalogCache, CatalogEdits, MaintenanceContext};
use crate::engine::batch_rows::{BatchId, key_of};
use crate::engine::block_rows::{BlockRow, keys_ending_in, visit_block_rows};
use crate::engine::catalog;
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::{Op, StorageFailure};
use crate::keys::Family;
use ottla_base::sabotage;

/// The number of rows and range tombstones that one commit processes, and the number of blocks that are read at once.
const STEP_ROWS: usize = 2048;
const STEP_BLOCKS: usize = 16 * STEP_ROWS;
/// The number of files whose rows one commit deletes.
const STEP_FILES: usize = 64;

/// Removes the blocks that the current range tombstones cover, and then those tombstones. Returns false if there were
/// none.
pub(super) async fn apply_tombstones(
    work: &mut MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
) -> Result<bool, StorageFailure> {
    let mut range_tombstones = work.store.range_tombstones.lock().all();
    let any = !range_tombstones.is_empty();
    work.store.is_reclaiming.fetch_or(any, Ordering::Relaxed);
    range_tombstones.reverse();
    while !range_tombstones.is_empty() {
        let mut edits = CatalogEdits::default();
        let mut rows = 0;
        // Two range tombstones may overlap the same row, and the second must see what the first has left of it.
        let mut left = None;
        while rows < STEP_ROWS
            && let Some(tombstone) = range_tombstones.pop()
        {
            let (count, end) = apply_tombstone(work, &tombstone, &mut left, &mut edits)?;
            rows += 1 + count;
            range_tombstones.extend((end < tombstone.end).then_some(end..tombstone.end));
        }
        work.record_rows(rows);
        work.commit(ledger, edits).await?;
        work.end_step().await?;
    }
    ledger.has_applied_tombstones |= any;
    Ok(any)
}

/// Removes the first rows that `tombstone` covers. Returns their number, and the start of the rest of the range
/// tombstone. `left` is the part of a row that remains after the previous tombstone of this commit.
fn apply_tombstone(
    work: &MaintenanceContext<'_>,
    tombstone: &Range<BatchId>,
    left: &mut Option<BlockRow>,
    edits: &mut CatalogEdits,
) -> Result<(usize, BatchId), StorageFailure> {
    let mut rows = Vec::new();
    let mut blocks = 0;
    let mut end = tombstone.end;
    visit_block_rows(&*work.store.view()?, tombstone, &mut |row| {
        let row = left.take_if(|left| left.ids().end == row.ids().end).unwrap_or(row);
        blocks += row.blocks().len();
        let is_last = rows.len() + 1 == STEP_ROWS || blocks >= STEP_BLOCKS;
        end = if is_last { row.ids().end.min(tombstone.end) } else { tombstone.end };
        rows.push(row);
        !is_last
    })?;
    if let (Some(first), Some(last)) = (rows.first(), rows.last()) {
        let (from, to) = keys_ending_in(&(first.ids().start..last.ids().end));
        edits.ops.push(Op::DeleteRange(Family::Blocks, from, to));
    }
    for row in &rows {
        let parts = row.around(tombstone);
        edits.ops.extend(parts.iter().flatten().map(BlockRow::put));
        let kept = parts.iter().flatten().filter(|_| !sabotage::on(sabotage::LiveMiscounted));
        let file = edits.file(work, row.file())?;
        file.live = (file.live + kept.map(BlockRow::live_bytes).sum::<u64>()).saturating_sub(row.live_bytes());
        file.record_deletion(work.env.wall_ms());
        [_, *left] = parts;
    }
    edits.ops.push(Op::Uncut(key_of(tombstone.start), key_of(end)));
    Ok((rows.len(), end))
}

/// Visits the rows that point to `file`, each with the range from the file's range list that contains it.
pub(super) fn visit_rows_of(
    work: &MaintenanceContext<'_>,
    file: FileNumber,
    visit: &mut dyn FnMut(&Range<BatchId>, BlockRow),
) -> Result<(), StorageFailure> {
    let view = work.store.view()?;
    let mut rows = 0;
    for ids in catalog::ranges_of(&*view, file)? {
        visit_block_rows(&*view, &ids, &mut |row| {
            rows += 1;
            if row.file() == file {
                visit(&ids, row);
            }
            true
        })?;
    }
    work.record_rows(rows + 1);
    Ok(())
}

/// Deletes the files whose counters show no live block, after verifying that they have none.
pub(super) async fn delete_dead_files(
    work: &mut MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
) -> Result<(), StorageFailure> {
    let dead: Vec<_> =
        ledger.garbage.iter().filter(|(_, row)| row.live == 0).map(|(file, row)| (*file, *row)).collect();
    let mut is_flushed = sabotage::on(sabotage::DeletedUnflushed);
    // Sealed files are deleted first, since they need no flush, and the rows last: both a flush and a commit fail on a
    // full disk.
    for dead in dead.rchunks(STEP_FILES) {
        let mut edits = CatalogEdits::default();
        for &(file, mut row) in dead.iter().rev() {
            visit_rows_of(work, file, &mut |_, blocks| row.live += blocks.live_bytes())?;
            edits.files.insert(file, Some(row).filter(|row| row.live > 0));
            if row.live > 0 {
                let path = work.store.files.path(file);
                tracing::error!(
                    file = %path.display(),
                    "a file's live byte count was incorrect, keeping the file because it still contains records. No \
                     data was lost. Please report this bug"
                );
                continue;
            }
            if file & SEALED == 0 && !std::mem::replace(&mut is_flushed, true) {
                work.store.flush()?;
            }
            work.remove_file(ledger, file, row.stored)?;
            work.end_step().await?;
        }
        let deleted = edits.files.values().filter(|row| row.is_none()).count();
        work.commit(ledger, edits).await?;
        work.figures.lock().files -= deleted as u64;
    }
    Ok(())
}
