//! The callback through which admin requests obtain this node's status. Health monitoring runs in a layer above this
//! crate, so the server injects it.

use ottla_admin::nodes::{NodeReport, NodeStatusRequest};
use ottla_base::env::BoxFuture;

/// Builds the full report, regardless of the client's permissions. Returns `None` once the node has stopped.
pub type NodeReporter = Box<dyn Fn(NodeStatusRequest) -> Option<BoxFuture<'static, NodeReport>> + Send + Sync>;
