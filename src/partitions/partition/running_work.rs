//! Beginning and ending work on the log of a partition, by the rules of [`LogWork`].

use std::sync::Arc;

use super::disk_write::DiskWrite;
use super::log_work::LogWork;
use super::{Core, Partition};
use ottla_storage::engine::StorageFailure;

/// Work that is running. It ends when this is dropped, also if its task is cancelled.
pub(super) struct WorkGuard {
    partition: Arc<Partition>,
    work: LogWork,
}

impl Core {
    /// True if nothing is running that `work` waits for.
    pub(super) fn may_run(&self, work: LogWork) -> bool {
        // An erasure also waits until the log that a move has replaced is deleted.
        let is_moving = !self.moving.is_over() || (work == LogWork::Erasure && self.moving.replaced.is_some());
        let noted = [LogWork::Erasure, LogWork::Repair, LogWork::Replacement].map(|kind| (kind, self.work.has(kind)));
        let mut kinds = noted.into_iter().chain([(LogWork::Move, is_moving)]);
        !kinds.any(|(kind, is_running)| is_running && work.waits_for(kind))
    }

    /// Invalidates what other work has read from the log.
    pub(super) fn interrupt_work(&mut self) {
        self.log_version = self.log_version.wrapping_add(1);
    }

    /// Marks the write of [`Partition::replacement_write`] as queued.
    pub(super) fn record_replacement(&mut self) {
        self.work.set(LogWork::Replacement, true);
    }
}

impl Partition {
    /// Begins an erasure or a repair, and interrupts other work. The guard must be dropped without the lock.
    pub(super) fn begin_work(self: &Arc<Self>, core: &mut Core, work: LogWork) -> WorkGuard {
        core.interrupt_work();
        core.work.set(work, true);
        WorkGuard { partition: self.clone(), work }
    }

    /// Like [`DiskWrite::new`], for a write that replaces batches.
    pub(super) fn replacement_write(
        self: &Arc<Self>,
    ) -> (impl FnOnce(Result<(), StorageFailure>) + Send + use<>, DiskWrite) {
        let partition = self.clone();
        DiskWrite::after(move |_| partition.core.lock().work.set(LogWork::Replacement, false))
    }
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        self.partition.core.lock().work.set(self.work, false);
    }
}
