//! The client side of draining and balancing: starts jobs and follows their progress. The active controller plans and
//! moves the replicas.
//!
//! A request is stored as a cluster setting, so it outlives the client that made it. Invariant: every request can be
//! retried after a lost response, and every command after an interruption.

mod drain;
mod error;
mod following;
mod rate;
mod removal;
mod requests;
pub mod words;

pub use drain::{DepartingNodes, DrainStatus};
pub use error::BalancingError;
pub use following::{follow, report};
pub use rate::{least_time_ms, parse_rate};
pub use removal::remove_nodes;
pub use requests::{BalancingRequests, cancel_drain, cancel_run, plan_run, set_throttle, start_drain, start_run};
