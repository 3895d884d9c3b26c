//! Sealing in place: the batches of a value file become blocks without being read or copied.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::Ordering;

use super::output::{add_file, expiry};
use super::rules::{Lifetime, Lifetimes};
use super::survey::{LogShare, SealableBatch, SealableRows};
use super::work::{CatalogCache, CatalogEdits, MaintenanceContext};
use crate::engine::batch_rows::{BatchFrame, BatchId, BatchRow};
use crate::engine::block_rows::BlockRow;
use crate::engine::blocks::{BLOCK_BYTES_MAX, SealedBlock};
use crate::engine::catalog;
use crate::engine::value_format::FileNumber;
use crate::engine::values::UnsealedFile;
use crate::engine::write::StorageFailure;
use ottla_base::sabotage::{self, RepairSabotage};

/// Several files share one commit, up to this many row changes, because each commit takes a long time on a busy write
/// queue.
const COMMIT_OPS: usize = 8192;
/// A file with fewer blocks than this does not justify a format upgrade of its directory, unless it is to be marked as
/// unsorted.
const PACKED_BLOCKS_MIN: usize = 1024;

/// A value file to be sealed in place.
pub(super) struct InPlaceCandidate<'a> {
    pub file: &'a UnsealedFile,
    pub shares: &'a [LogShare],
    /// Whether the file is to be sorted later, when the disk has spare capacity.
    pub is_unsorted: bool,
}

/// The files whose rows are not committed yet.
#[derive(Default)]
pub(super) struct InPlaceFiles {
    edits: CatalogEdits,
    unsorted: BTreeSet<FileNumber>,
}

impl InPlaceFiles {
    /// Seals the batches that remain in a file.
    pub(super) async fn add(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        staying: InPlaceCandidate<'_>,
        lifetimes: &Lifetimes,
    ) -> Result<(), StorageFailure> {
        let InPlaceCandidate { file, shares, is_unsorted } = staying;
        let now_ms = work.env.wall_ms();
        let may_pack = work.store.may_pack.load(Ordering::Relaxed);
        let mut blocks = Vec::new();
        let mut ranges = Vec::new();
        let mut expires_ms = 0;
        for share in shares {
            let lifetime = lifetimes.get(&share.log()).unwrap_or(&Lifetime::UNKNOWN);
            let lifetime = lifetime.at_rate(work.write_rate_of(share.bytes, file.bytes));
            for run in runs_of_blocks(work, file.number, share.ids.clone())? {
                expires_ms = run.iter().map(|block| expiry(block, &lifetime, now_ms)).fold(expires_ms, i64::max);
                self.edits.ops.extend(BlockRow::of_run(&run, may_pack).map(|row| row.put()));
                ranges.push(run[0].ids.start..run[run.len() - 1].ids.end);
                blocks.extend(run);
            }
        }
        work.store.is_packing_wanted.fetch_or(is_unsorted || blocks.len() >= PACKED_BLOCKS_MIN, Ordering::Relaxed);
        if is_unsorted {
            self.unsorted.insert(file.number);
            self.edits.ops.extend(may_pack.then(|| catalog::put_unsorted(file.number)));
        }
        let row = add_file(&mut self.edits, file.number, &blocks, &ranges, expires_ms);
        if file.values_bytes != Some(row.live) && !sabotage::on_in_repair(RepairSabotage::CopiesForgotten) {
            // A batch that was copied out is treated as deleted in this file, because its copy may be deleted at any
            // time.
            row.stored = row.live.max(file.values_bytes.unwrap_or(file.bytes));
            row.record_deletion(now_ms - (work.env.now() - file.begun).as_millis() as i64);
        }
        if self.edits.ops.len() >= COMMIT_OPS { self.commit(work, ledger).await } else { Ok(()) }
    }

    pub(super) async fn commit(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
    ) -> Result<(), StorageFailure> {
        let InPlaceFiles { edits, unsorted } = std::mem::take(self);
        let rows: Vec<_> = edits.files.iter().filter_map(|(file, row)| Some((*file, (*row)?))).collect();
        if rows.is_empty() {
            return Ok(());
        }
        work.commit(ledger, edits).await?;
        for (file, row) in rows {
            ledger.stored_bytes += row.stored;
            ledger.unsorted.extend((unsorted.contains(&file) && row.live > 0).then_some((file, row)));
            work.figures.lock().files += 1;
            work.store.values.forget(file);
        }
        work.end_step().await
    }
}

/// The blocks of the batches in `ids` that lie in `file`. Nothing else lies between the blocks of one run.
fn runs_of_blocks(
    work: &MaintenanceContext<'_>,
    file: FileNumber,
    ids: Range<BatchId>,
) -> Result<Vec<Vec<SealedBlock>>, StorageFailure> {
    let mut runs = Vec::<Vec<SealedBlock>>::new();
    let mut rows = SealableRows::new(ids);
    let mut is_open = false;
    while let Some(batches) = rows.next(work, &|number| number == file)? {
        for SealableBatch { id, row, follows } in batches {
            let BatchRow::At(place, frame) = row else { continue };
            let is_next = |block: &&mut SealedBlock| {
                let fits = u64::from(block.place.length) + u64::from(place.length) <= BLOCK_BYTES_MAX;
                is_open && fits && block.place.end() == place.at
            };
            let alone = || SealedBlock::of(id, place, frame.unwrap_or(BatchFrame::UNKNOWN));
            match runs.last_mut().filter(|_| follows) {
                Some(run) => match (run.last_mut().filter(is_next), frame) {
                    (Some(block), Some(frame)) => block.push(id, place.length, frame),
                    _ => run.push(alone()),
                },
                None => runs.push(vec![alone()]),
            }
            is_open = frame.is_some();
        }
    }
    Ok(runs)
}
