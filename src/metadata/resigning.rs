//! The metadata operations that a broker with a faulty disk needs. They are free functions rather than methods, because
//! [`Metadata`] is exported.

use std::time::Duration;

pub use crate::controller::resignations::Resignation;

use crate::controller::resignations::Resign;
use crate::node::{Metadata, NodeRole};
use ottla_base::env::BoxFuture;
use ottla_base::error::ApiError;
use ottla_base::ids::{Offset, TopicIdPartition};

/// The most partitions in one request.
pub const RESIGNATIONS_MAX: usize = 1000;

/// Asks the controller to take this broker's replicas out of their ISRs. Returns for each whether it is out, and the
/// end of the metadata log after the change. This broker's image may not have the change yet.
pub fn resign(
    metadata: &Metadata,
    partitions: Vec<TopicIdPartition>,
    how: Resignation,
) -> BoxFuture<'_, Result<(Vec<bool>, Offset), ApiError>> {
    Box::pin(metadata.resign(Resign {
        broker: metadata.registration.id,
        epoch: metadata.broker_epoch(),
        partitions,
        how,
    }))
}

/// The age of this node's unfinished metadata write, and whether the quorum has other voters.
pub fn pending_write(metadata: &Metadata) -> (Duration, bool) {
    let NodeRole::Controller { quorum, .. } = &metadata.role else { return (Duration::ZERO, true) };
    let age = quorum.write_age();
    (age, !age.is_zero() && !quorum.is_only_voter())
}
