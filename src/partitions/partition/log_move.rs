//! The state of a partition while its log moves to another data directory. Few partitions are moving at any time, so
//! the logs of a move are boxed.

use ottla_base::ids::KafkaUuid;
use ottla_storage::log::PartitionLog;

/// The state of a move between directories.
#[derive(Default)]
pub(super) struct LogMove {
    /// The copy in the other directory, which is to replace the log.
    pub(super) future: Option<Box<PartitionLog>>,
    /// The log that its copy has replaced, until it is deleted.
    pub(super) replaced: Option<Box<PartitionLog>>,
    /// The replacement is on disk.
    pub(super) is_replacement_durable: bool,
    /// The deletion of the replaced log is not on disk yet, or has failed.
    pub(super) is_deletion_pending: bool,
    /// The log version at which the copy was on disk with the log's producer state, and that disk had no other log of
    /// the partition.
    pub(super) prepared: Option<u16>,
    /// A task is executing the move.
    pub(super) has_mover: bool,
    /// [`LogMove::assigned`] in two fields, which take eight bytes less than an `Option`.
    pub(super) assigned: KafkaUuid,
    pub(super) is_assigned: bool,
}

impl LogMove {
    /// The directory in which the controller believes this replica to be.
    pub(super) fn assigned(&self) -> Option<KafkaUuid> {
        self.is_assigned.then_some(self.assigned)
    }

    pub(super) fn assign(&mut self, directory: KafkaUuid) {
        self.assigned = directory;
        self.is_assigned = true;
    }

    /// True if no move is under way, and the log is complete in its directory.
    pub(super) fn is_over(&self) -> bool {
        self.future.is_none() && !self.is_replacing()
    }

    /// True while the new directory may lack the last batches, and with them the aborts of transactions that it has.
    pub(super) fn is_replacing(&self) -> bool {
        self.replaced.is_some() && !self.is_replacement_durable
    }

    /// Every log besides the partition's own.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = PartitionLog> {
        self.future.take().into_iter().chain(self.replaced.take()).map(|log| *log)
    }

    /// True if a log in `directory` may record on its disk that it is leaving. One move must end before the next one
    /// records this, so that startup can determine which log is the latest.
    pub(super) fn may_leave(&self, directory: KafkaUuid) -> bool {
        self.replaced.is_none() && !self.is_deletion_pending && self.assigned() == Some(directory)
    }
}
