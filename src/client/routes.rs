//! Request destinations, and the trait that resolves a destination to a broker.

use std::time::Duration;

use crate::error::{BrokerAddress, ClientError};
use ottla_base::env::BoxFuture;
use ottla_base::ids::{BrokerId, PartitionIndex};

/// The broker that a request is for.
#[derive(Clone, Copy, Debug)]
pub enum Destination<'a> {
    /// Any broker that responds.
    Any,
    /// The broker with this id.
    Node(BrokerId),
    /// The leader of a partition of a topic.
    Leader(&'a str, PartitionIndex),
    /// The coordinator of a group id, a transactional id or a share partition.
    Coordinator(CoordinatorType, &'a str),
}

/// The key type of FindCoordinator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CoordinatorType {
    Group = 0,
    Transaction = 1,
    Share = 2,
}

/// Knows the leaders, coordinators and addresses of a cluster.
pub trait Routes: Send + Sync {
    /// Resolves a destination to a broker. Any request needed for the lookup may take up to `timeout`.
    fn find<'a>(&'a self, to: Destination<'a>, timeout: Duration) -> BoxFuture<'a, Result<BrokerAddress, ClientError>>;

    /// A request to `to` has failed with a retriable error, so a cached route may be stale.
    fn invalidate(&self, _to: Destination<'_>, _error: &ClientError) {}
}

/// Resolves every destination to this one broker, regardless of what the cluster advertises.
impl Routes for BrokerAddress {
    fn find<'a>(&'a self, _: Destination<'a>, _: Duration) -> BoxFuture<'a, Result<BrokerAddress, ClientError>> {
        Box::pin(std::future::ready(Ok(self.clone())))
    }
}
