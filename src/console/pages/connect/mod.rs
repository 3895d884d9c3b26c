//! Kafka Connect: the list of connectors, one connector, and the forms that pause, resume and restart it.
//!
//! Invariant: requests that wait for a worker go to this node only. The caller's other pages would wait behind a
//! request to another node.

mod connector;
mod list;
mod shared;

use super::PageRoutes;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/connect" => list::show,
        GET "/connect/connector" => connector::show,
        POST "/connect/pause" => connector::pause,
        POST "/connect/resume" => connector::resume,
        POST "/connect/restart" => connector::restart,
    ]
}
