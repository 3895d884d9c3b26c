//! The origin of an append, which decides the checks that apply and how much of the disk it may fill.

use ottla_base::error::ErrorCode;

/// Where a batch comes from (Kafka's `AppendOrigin`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendOrigin {
    /// A producer: its sequence numbers are checked.
    Client,
    /// A coordinator, for itself or on behalf of a producer: the producer's epoch is checked, sequence numbers are not.
    /// It may use half of the disk's reserve, because it writes little and groups and transactions depend on it.
    Coordinator,
    /// The partition's leader, or the source log of a replica move. The batch was already validated there.
    Replication,
}

impl AppendOrigin {
    /// The error code for a full disk. Producers retry after `KafkaStorageError`; a coordinator would take it to mean
    /// that its log is offline.
    pub fn no_room(self) -> ErrorCode {
        match self {
            AppendOrigin::Coordinator => ErrorCode::NotEnoughReplicas,
            AppendOrigin::Client | AppendOrigin::Replication => ErrorCode::KafkaStorageError,
        }
    }
}
