//! A purge: the bytes of all batches that were deleted or replaced before it began leave the files now.
//!
//! It has three stages. The spares are deleted and the open value file is closed; all closed value files are sealed;
//! the files that then hold dead bytes are rewritten. Of the sealed files it spares those that hold only logs of other
//! topics, so its work follows the topics that it is asked for.
//!
//! Invariant: it keeps nothing on disk. After a restart, the task of orders asks for the purge again.

use std::collections::BTreeSet;

use super::work::{Edits, Ledger, Work};
use crate::engine::batch_rows::log_of_id;
use crate::engine::catalog;
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::StorageFailure;
use ottla_base::ids::TopicId;

/// A purge that is under way.
pub(in crate::engine) struct Purge {
    topics: BTreeSet<TopicId>,
    stage: PurgeStage,
    /// Changes whenever it gets on: the oldest file that is not sealed, and how many are left to rewrite.
    pub progress: (Option<FileNumber>, usize),
}

enum PurgeStage {
    Asked,
    /// The value files up to this one are closed and sealed.
    Sealing(FileNumber),
    /// These files are rewritten.
    Rewriting(BTreeSet<FileNumber>),
}

impl Purge {
    pub(in crate::engine) fn of(topics: BTreeSet<TopicId>) -> Purge {
        Purge { topics, stage: PurgeStage::Asked, progress: (None, 0) }
    }

    pub(super) fn needs_sealing(&self) -> bool {
        matches!(self.stage, PurgeStage::Sealing(_))
    }

    pub(super) fn needs_rewritten(&self, file: FileNumber) -> bool {
        matches!(&self.stage, PurgeStage::Rewriting(files) if files.contains(&file))
    }

    /// Goes as far as it can; true if it is over. There must be no spare, and no cut from before it was asked for.
    pub(super) async fn advance(&mut self, work: &Work<'_>, ledger: &mut Ledger) -> Result<bool, StorageFailure> {
        let values = &work.store.values;
        if matches!(self.stage, PurgeStage::Asked) {
            // After a commit the last file is the open one, also if it has just been made of a spare.
            work.commit(ledger, Edits::default()).await?;
            self.stage = PurgeStage::Sealing(values.end().file);
        }
        if let PurgeStage::Sealing(last) = self.stage {
            if values.end().file == last {
                values.want_roll();
                work.commit(ledger, Edits::default()).await?;
            }
            self.progress.0 = values.backlog().0.map(|oldest| oldest.number);
            if !ledger.sealing.is_converted || self.progress.0.is_some_and(|oldest| oldest <= last) {
                return Ok(false);
            }
            self.stage = PurgeStage::Rewriting(self.files_with_dead_bytes(work, ledger)?);
        }
        self.progress.1 = ledger.garbage.keys().filter(|file| self.needs_rewritten(**file)).count();
        Ok(self.progress.1 == 0)
    }

    fn files_with_dead_bytes(&self, work: &Work<'_>, ledger: &Ledger) -> Result<BTreeSet<FileNumber>, StorageFailure> {
        let lifetimes = (work.rules.lifetimes)();
        let view = work.store.view()?;
        let mut files = BTreeSet::new();
        // A log that is not known was deleted, and may have been a replica of any topic.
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
