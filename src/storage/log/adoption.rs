//! Aligns the producer state of a log imported from Kafka's files with the state that Kafka had.

use super::PartitionLog;
use crate::engine::{StorageFailure, Write};
use crate::keys::{self, Family};
use crate::producers::SnapshotProducer;
use ottla_base::ids::{ProducerId, WallMillis};

impl PartitionLog {
    /// Stores the snapshot's state for producers whose batches were deleted. Call it after the last append.
    pub fn add_snapshot_producers(
        &mut self,
        snapshot: &[SnapshotProducer],
        now_ms: WallMillis,
    ) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        for known in snapshot {
            self.producers.adopt(known, now_ms);
            self.put_producer(known.id, &mut write);
        }
        self.home.engine.submit(write)
    }

    /// Removes the producers that have no open transaction and for which `is_kept` returns false.
    pub fn keep_only_producers(&mut self, is_kept: impl Fn(ProducerId) -> bool) -> Result<(), StorageFailure> {
        let mut write = Write::new();
        for producer in self.producers.retain_only(is_kept) {
            write.delete(Family::State, keys::producer(self.number, producer));
        }
        self.home.engine.submit(write)
    }
}
