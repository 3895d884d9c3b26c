//! Replaces damaged files. The affected live batches are located, so that they can be repaired from their replicas.
//! Once no row points to any of them, the remaining data is copied and the file is deleted.
//!
//! Invariant: the value log is rolled and the rows are flushed first, so that recovery never needs a damaged file.

use std::ops::Range;

use super::reclaiming::visit_rows_of;
use super::survey::SealableRows;
use super::work::{CatalogCache, CatalogEdits, MaintenanceContext};
use crate::engine::batch_rows::{BatchId, ID_END};
use crate::engine::catalog::FileRow;
use crate::engine::inspection::Inspector;
use crate::engine::plan::{BatchSource, locate_all};
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::StorageFailure;

/// The maximum number of files that one run reads.
const LOCATED_FILES_MAX: usize = 16;

/// The damaged files that no longer hold a damaged live batch.
#[derive(Default)]
pub(super) struct ReplaceableFiles {
    /// The newest such file that is not sealed yet.
    pub unsealed: Option<FileNumber>,
    /// The files that hold blocks and have just become due for a rewrite.
    pub due: Vec<FileNumber>,
}

/// Advances the replacement of every damaged file.
pub(super) async fn replace_damaged(
    work: &mut MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
) -> Result<ReplaceableFiles, StorageFailure> {
    let damage = work.store.files.damage();
    let mut replaceable = ReplaceableFiles::default();
    let mut located = 0;
    for (file, known) in damage.all() {
        let batches = match known {
            None if located == LOCATED_FILES_MAX => continue,
            None => {
                located += 1;
                locate(work, ledger, file).await?
            }
            Some(batches) if ledger.has_applied_tombstones => still_damaged_ranges(work, file, batches)?,
            Some(batches) => batches,
        };
        let is_free = batches.is_empty();
        damage.set_batches(file, batches);
        if !is_free {
            continue;
        }
        if work.store.values.unsealed().iter().any(|unsealed| unsealed.number == file) {
            replaceable.unsealed = Some(file);
            continue;
        }
        let row = FileRow::find(&*work.store.view()?, file)?;
        match row {
            None => damage.forget(file),
            // A `dead_since_ms` of 0 makes the file overdue, so it is rewritten immediately, even after a restart.
            Some(row) if row.dead_since_ms != 0 => {
                let files = [(file, Some(FileRow { dead_since_ms: 0, ..row }))].into();
                work.commit(ledger, CatalogEdits { ops: Vec::new(), files }).await?;
                replaceable.due.push(file);
            }
            Some(_) => {}
        }
    }
    ledger.has_applied_tombstones = false;
    Ok(replaceable)
}

/// Reads every live batch of a file, and returns the damaged ones.
async fn locate(
    work: &mut MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
    file: FileNumber,
) -> Result<Vec<Range<BatchId>>, StorageFailure> {
    let mut sources = Vec::new();
    visit_rows_of(work, file, &mut |_, row| sources.extend(row.blocks().iter().cloned().map(BatchSource::Block)))?;
    if file & SEALED == 0 {
        if file >= work.store.values.end().file {
            work.store.values.request_roll();
            work.commit(ledger, CatalogEdits::default()).await?;
        }
        work.store.flush()?;
        let mut rows = SealableRows::new(0..ID_END);
        while let Some(batches) = rows.next(work, &|number| number == file)? {
            sources.extend(batches.into_iter().map(|batch| BatchSource::Batch(batch.id, batch.row)));
        }
    }
    let mut inspector = Inspector::new(work.store);
    let mut damaged = Vec::new();
    for source in sources {
        damaged.extend(inspector.is_suspect(&source)?.then(|| source.ids()));
        work.end_step().await?;
    }
    Ok(damaged)
}

/// The parts of `ranges` in which `file` still holds a damaged batch.
fn still_damaged_ranges(
    work: &MaintenanceContext<'_>,
    file: FileNumber,
    ranges: Vec<Range<BatchId>>,
) -> Result<Vec<Range<BatchId>>, StorageFailure> {
    let mut inspector = Inspector::new(work.store);
    let mut left = Vec::new();
    for ids in ranges {
        let sources = locate_all(&*work.store.view()?, ids.clone())?;
        for source in sources.iter().filter(|source| source.place().is_some_and(|place| place.file == file)) {
            // The remainder of a block may be intact.
            let is_damaged = source.ids() == ids || inspector.is_suspect(source)?;
            left.extend(is_damaged.then(|| source.ids()));
        }
    }
    Ok(left)
}
