//! Share partitions (KIP-932): the state that the leader of a partition keeps about the delivery of its records to a
//! share group.
//!
//! ```text
//!  share_partition   the state machine
//!  requests          what it is asked, and the limits of the group
//!  backoff           how long a record waits for its next delivery
//!  traffic           counts fetched bytes and records
//! ```

mod backoff;
mod requests;
mod share_partition;
mod traffic;

pub use backoff::{BackoffWaits, ShareBackoff};
pub use ottla_base::delivery::{DeliveryBatch, DeliveryState};
pub use ottla_base::spans::Spans;
pub use requests::{
    AcknowledgeType, Acknowledgement, AcquireRequest, Acquired, AcquiredRange, DeadLetterRange, DeliveryLimits,
    LogBatch, NextRead, ShareDiscardReason,
};
pub use share_partition::{ChangeId, DeliveryChanges, DeliveryEvents, SharePartition, SharePartitionMetrics};
pub use traffic::count_share_fetch;
