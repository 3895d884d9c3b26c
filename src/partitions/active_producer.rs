//! The producers of a partition, for DescribeProducers (KIP-664).

use ottla_base::ids::{Offset, ProducerId, WallMillis};
use ottla_storage::producers::Producer;

/// The state that a log keeps for one of its producers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ActiveProducer {
    pub id: ProducerId,
    pub epoch: i16,
    /// -1 if no batch of the epoch is known.
    pub last_sequence: i32,
    /// The largest timestamp of its last batch or marker; -1 if it has none.
    pub last_timestamp: i64,
    /// When this replica received that batch or marker, by its own clock.
    pub last_seen_ms: WallMillis,
    /// The coordinator epoch of its last marker; -1 before the first.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub txn_first_offset: Option<Offset>,
}

impl ActiveProducer {
    pub(super) fn new(id: ProducerId, producer: &Producer) -> ActiveProducer {
        ActiveProducer {
            id,
            epoch: producer.epoch,
            last_sequence: producer.last_sequence(),
            last_timestamp: producer.last_timestamp,
            last_seen_ms: producer.last_seen_ms,
            coordinator_epoch: producer.coordinator_epoch,
            txn_first_offset: producer.txn_first_offset,
        }
    }
}
