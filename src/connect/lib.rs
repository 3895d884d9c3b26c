//! The broker's client of Kafka Connect's REST API, for the admin API.
//!
//! ```text
//!  clusters    lists, describes and changes connectors
//!  workers     sends requests to the workers of one cluster: TLS, authentication, failover, limits
//!  responses   the JSON that workers send
//!  visibility  which values of a connector's configuration may be shown
//!  redaction   removes the other values from stack traces
//! ```
//!
//! Invariants:
//! * Requests go only to the URLs in the broker's static settings. Redirects are not followed.
//! * No secret leaves this crate: neither a connector's, nor the credentials for the workers. Errors never quote the
//!   body of a response.
//! * There is no background task, and a request that waits for a worker holds no thread.
//!
//! Test suites in `compat-tests`: `connect-admin`, `console`.

mod clusters;
mod redaction;
mod responses;
mod visibility;
mod workers;

pub use clusters::{ConnectCaller, ConnectClusters};
pub use workers::{ConnectStoreError, check_stores};
