//! The state of this node, as its inquiry sees it. Health is watched above this crate, so the server hands it in.

use ottla_admin::nodes::{NodeReport, NodeStatusRequest};
use ottla_base::env::BoxFuture;

/// Makes the answer, whatever the client may see; `None` once the node has stopped.
pub type NodeReporter = Box<dyn Fn(NodeStatusRequest) -> Option<BoxFuture<'static, NodeReport>> + Send + Sync>;
