//! Reclaiming: cuts are applied to the blocks, files without blocks are deleted, and the live blocks of files with
//! deleted batches are copied so that those can be deleted too.

use std::collections::BTreeMap;
use std::ops::Range;

use super::output::{CopySources, SealedOutput, in_order};
use super::work::{Edits, Ledger, Work};
use crate::engine::batch_rows::{BatchId, key_of, log_of_id};
use crate::engine::blocks::{SealedBlock, keys_ending_in, visit_blocks};
use crate::engine::catalog;
use crate::engine::cuts::outside;
use crate::engine::inspection::{checked_batches, is_sound_batch};
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::{Op, StorageFailure, io_failed};
use crate::keys::{Family, LogNumber};
use ottla_base::sabotage;

/// Blocks and cuts that one commit deals with.
const STEP_ROWS: usize = 2048;
/// Files whose rows one commit deletes.
const STEP_FILES: usize = 64;

/// Removes the blocks under the cuts that there are now, and those cuts. Returns false if there were none.
pub(super) async fn apply_cuts(work: &mut Work<'_>, ledger: &mut Ledger) -> Result<bool, StorageFailure> {
    let mut cuts = work.store.cuts.lock().all();
    let any = !cuts.is_empty();
    cuts.reverse();
    while !cuts.is_empty() {
        let (mut edits, mut rows) = (Edits::default(), 0);
        // Two cuts may meet one block, and the second has to see what the first has left of it.
        let mut left: Option<SealedBlock> = None;
        while rows < STEP_ROWS
            && let Some(cut) = cuts.pop()
        {
            let (count, end) = apply_cut(work, &cut, &mut left, &mut edits)?;
            rows += 1 + count;
            cuts.extend((end < cut.end).then_some(end..cut.end));
        }
        work.note_rows(rows);
        work.commit(ledger, edits).await?;
        work.pause().await?;
    }
    Ok(any)
}

/// Removes the first blocks under `cut`. Returns their number, and where the rest of the cut begins. `left` is the part
/// of a block that is left behind the previous cut of this commit.
fn apply_cut(
    work: &Work<'_>,
    cut: &Range<BatchId>,
    left: &mut Option<SealedBlock>,
    edits: &mut Edits,
) -> Result<(usize, BatchId), StorageFailure> {
    let mut blocks = Vec::new();
    visit_blocks(&*work.store.view()?, cut, |block| {
        blocks.push(left.take_if(|left| left.ids.end == block.ids.end).unwrap_or(block));
        blocks.len() < STEP_ROWS
    })?;
    let (count, end) = (blocks.len(), blocks.get(STEP_ROWS - 1).map_or(cut.end, |last| last.ids.end.min(cut.end)));
    if let (Some(first), Some(last)) = (blocks.first(), blocks.last()) {
        let (from, to) = keys_ending_in(&(first.ids.start..last.ids.end));
        edits.ops.push(Op::DeleteRange(Family::Blocks, from, to));
    }
    for block in blocks {
        let parts = outside(block.ids.clone(), std::slice::from_ref(cut));
        let parts: Vec<_> = parts.into_iter().map(|ids| SealedBlock { ids, ..block.clone() }).collect();
        edits.ops.extend(parts.iter().map(SealedBlock::put));
        let kept =
            if sabotage::on(sabotage::LiveMiscounted) { 0 } else { parts.iter().map(SealedBlock::live_bytes).sum() };
        let file = edits.file(work, block.place.file)?;
        file.live = (file.live + kept).saturating_sub(block.live_bytes());
        file.note_deletion(work.env.wall_ms());
        *left = parts.into_iter().find(|part| part.ids.start >= cut.end);
    }
    edits.ops.push(Op::Uncut(key_of(cut.start), key_of(end)));
    Ok((count, end))
}

/// The blocks that point to `file`.
pub(super) fn blocks_of(work: &Work<'_>, file: FileNumber) -> Result<Vec<SealedBlock>, StorageFailure> {
    let (view, mut blocks, mut rows) = (work.store.view()?, Vec::new(), 0);
    for ids in catalog::ranges_of(&*view, file)? {
        visit_blocks(&*view, &ids, |block| {
            rows += 1;
            blocks.extend((block.place.file == file).then_some(block));
            true
        })?;
    }
    work.note_rows(rows + 1);
    Ok(blocks)
}

/// Deletes the files whose counts say that they hold no block, if that is true.
pub(super) async fn delete_dead_files(work: &mut Work<'_>, ledger: &mut Ledger) -> Result<(), StorageFailure> {
    let dead: Vec<_> =
        ledger.garbage.iter().filter(|(_, row)| row.live == 0).map(|(file, row)| (*file, *row)).collect();
    let mut is_flushed = sabotage::on(sabotage::DeletedUnflushed);
    // Sealed files come first, since they need no flush, and the rows come last: both fail on a full disk.
    for dead in dead.rchunks(STEP_FILES) {
        let mut edits = Edits::default();
        for &(file, mut row) in dead.iter().rev() {
            row.live = blocks_of(work, file)?.iter().map(SealedBlock::live_bytes).sum();
            edits.files.insert(file, Some(row).filter(|row| row.live > 0));
            if row.live > 0 {
                let path = work.store.files.path(file);
                tracing::error!(file = %path.display(), "the count of a file's live bytes was wrong, keeping the file");
                continue;
            }
            if file & SEALED == 0 && !std::mem::replace(&mut is_flushed, true) {
                work.store.flush()?;
            }
            work.remove_file(ledger, file, row.stored)?;
            work.pause().await?;
        }
        let deleted = edits.files.values().filter(|row| row.is_none()).count();
        work.commit(ledger, edits).await?;
        work.figures.lock().files -= deleted as u64;
    }
    Ok(())
}

/// Copies the live blocks of `files` into new ones. A block that cannot be read stays, until it is repaired.
pub(super) async fn rewrite(
    work: &mut Work<'_>,
    ledger: &mut Ledger,
    files: &[FileNumber],
) -> Result<(), StorageFailure> {
    let (mut logs, mut counted) = (BTreeMap::<LogNumber, Vec<SealedBlock>>::new(), Edits::default());
    for file in files {
        let blocks = blocks_of(work, *file)?;
        // A count that is too high would never reach zero.
        counted.file(work, *file)?.live = blocks.iter().map(SealedBlock::live_bytes).sum();
        blocks.into_iter().for_each(|block| logs.entry(log_of_id(block.first)).or_default().push(block));
    }
    if counted.files.iter().any(|(file, row)| ledger.garbage.get(file) != row.as_ref()) {
        work.commit(ledger, counted).await?;
    }
    let sizes = logs.iter().map(|(log, blocks)| (*log, blocks.iter().map(SealedBlock::live_bytes).sum()));
    let (mut output, mut sources) = (SealedOutput::default(), CopySources::default());
    for (group, log, lifetime) in in_order(work, &(work.rules.lifetimes)(), sizes) {
        let mut blocks = logs.remove(&log).unwrap_or_default();
        blocks.sort_by_key(|block| block.ids.start);
        for block in blocks {
            let is_sound = |bytes: &[u8]| {
                let is_fine = |(id, range)| !block.ids.contains(&id) || is_sound_batch(id, None, &bytes[range]);
                checked_batches(&block, bytes).is_some_and(|batches| batches.into_iter().all(is_fine))
            };
            let (bytes, is_sound) = match sources.read(work, block.place, is_sound) {
                Ok(read) => read,
                Err(failure) => {
                    work.store.files.damage().report(block.place.file, &failure.0);
                    continue;
                }
            };
            output.prepare(work, ledger, group).await?;
            output.has_damage |= !is_sound;
            output.push_block(work, block, bytes).map_err(io_failed("write a sealed file"))?;
            output.note_lifetime(work, &lifetime);
            work.pause().await?;
        }
    }
    output.finish(work, ledger).await
}
