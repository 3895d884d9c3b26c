//! A purge physically removes, without delay, the bytes of all batches that were deleted or replaced before it began.
//!
//! It has three stages: the spare files are deleted and the active value file is closed; all closed value files are
//! sealed; the files that then hold dead bytes are rewritten. It skips sealed files that hold only logs of other
//! topics, so its work is proportional to the requested topics.
//!
//! Invariant: a purge keeps no state on disk. After a restart, the task that runs the jobs requests the purge again.

use std::collections::BTreeSet;

use super::work::{CatalogCache, CatalogEdits, MaintenanceContext};
use crate::engine::batch_rows::log_of_id;
use crate::engine::catalog;
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::StorageFailure;
use ottla_base::ids::TopicId;

/// A purge that is in progress.
pub(in crate::engine) struct Purge {
    topics: BTreeSet<TopicId>,
    stage: PurgeStage,
    /// Changes whenever the purge makes progress: the oldest unsealed file, and the number of files left to rewrite.
    pub progress: (Option<FileNumber>, usize),
}

enum PurgeStage {
    Requested,
    /// The value files up to this one are being closed and sealed.
    Sealing(FileNumber),
    /// These files are being rewritten.
    Rewriting(BTreeSet<FileNumber>),
}

impl Purge {
    pub(in crate::engine) fn of(topics: BTreeSet<TopicId>) -> Purge {
        Purge { topics, stage: PurgeStage::Requested, progress: (None, 0) }
    }

    pub(super) fn needs_sealing(&self) -> bool {
        matches!(self.stage, PurgeStage::Sealing(_))
    }

    pub(super) fn needs_rewrite(&self, file: FileNumber) -> bool {
        matches!(&self.stage, PurgeStage::Rewriting(files) if files.contains(&file))
    }

    /// Advances the purge as far as possible; true if it is complete. There must be no spare file, and no range
    /// tombstone from before the purge was requested.
    pub(super) async fn advance(
        &mut self,
        work: &MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
    ) -> Result<bool, StorageFailure> {
        let values = &work.store.values;
        if matches!(self.stage, PurgeStage::Requested) {
            // After a commit, the last file is the active one, even if it has just been created from a spare.
            work.commit(ledger, CatalogEdits::default()).await?;
            self.stage = PurgeStage::Sealing(values.end().file);
        }
        if let PurgeStage::Sealing(last) = self.stage {
            if values.end().file == last {
                values.request_roll();
                work.commit(ledger, CatalogEdits::default()).await?;
            }
            self.progress.0 = values.backlog().0.map(|oldest| oldest.number);
            if !ledger.sealing.is_converted || self.progress.0.is_some_and(|oldest| oldest <= last) {
                return Ok(false);
            }
            self.stage = PurgeStage::Rewriting(self.files_with_dead_bytes(work, ledger)?);
        }
        self.progress.1 = ledger.garbage.keys().filter(|file| self.needs_rewrite(**file)).count();
        Ok(self.progress.1 == 0)
    }

    fn files_with_dead_bytes(
        &self,
        work: &MaintenanceContext<'_>,
        ledger: &CatalogCache,
    ) -> Result<BTreeSet<FileNumber>, StorageFailure> {
        let lifetimes = (work.rules.lifetimes)();
        let view = work.store.view()?;
        let mut files = BTreeSet::new();
        // An unknown log was deleted, and may have been a replica of any topic.
        let is_foreign = |log| lifetimes.get(&log).is_some_and(|lifetime| !self.topics.contains(&lifetime.topic));
        for (file, row) in &ledger.garbage {
            // The ranges of a value file lack the batches that were dead when it was sealed.
            let is_spared = file & SEALED != 0
                && row.live > 0
                && catalog::ranges_of(&*view, *file)?.iter().all(|ids| is_foreign(log_of_id(ids.start)));
            files.extend((!is_spared).then_some(*file));
        }
        Ok(files)
    }
}
