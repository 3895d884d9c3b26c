//! Where appended batches come from: it decides which checks hold, and how much of the disk they may fill.

use ottla_base::error::ErrorCode;

/// Where a batch comes from (Kafka's `AppendOrigin`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendOrigin {
    /// A producer: its sequence numbers are checked.
    Client,
    /// A coordinator, for itself or on behalf of a producer: the producer's epoch is checked, sequence numbers are not.
    /// Little is written, and groups and transactions stop without it, so it may use half of the disk's reserve.
    Coordinator,
    /// The leader of the partition, or its log in another directory, where everything was checked.
    Replication,
}

impl AppendOrigin {
    /// The error if the disk has no room. Producers try again after `KafkaStorageError`; to a coordinator it would mean
    /// that its log is gone.
    pub fn no_room(self) -> ErrorCode {
        match self {
            AppendOrigin::Coordinator => ErrorCode::NotEnoughReplicas,
            AppendOrigin::Client | AppendOrigin::Replication => ErrorCode::KafkaStorageError,
        }
    }
}
