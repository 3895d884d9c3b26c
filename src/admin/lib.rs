//! Request and response types of Ottla's admin API, which provides diagnostics and commands that Kafka's APIs lack.
//! Pure.
//!
//! Requests are sent as JSON in a private API, and pass through dispatch and the authorizer like any other request.
//! Each response describes one node. The CLI and the console query every node through `ottla_client` and merge the
//! responses.
//!
//! Main modules:
//! * `framing`: the wire format of the private API.
//! * `nodes`, `clients`, `groups`, `transactions`, `loads`, `refusals`: diagnostics.
//! * `balancing`, `delays`, `tier`, `upgrade`, `roles`: the status of those features.
//! * `damage`, `mirrors`, `jobs`: commands to skip corrupt records, control mirrors, and start erasure and key jobs.
//! * `connect`: the connectors of Kafka Connect, and commands to pause, resume and restart them.
//!
//! Invariants:
//! * Nodes of different versions interoperate: a field is never renamed, and every new field has a default.
//! * Requests are read-only, except for the commands in `connect`, `damage`, `mirrors` and `jobs`.
//! * The size of every response is bounded.
//!
//! Test suites in `compat-tests`: `operations-fuzzer`, `commands`, `console`, `public-api`.

pub mod balancing;
pub mod clients;
pub mod connect;
pub mod damage;
pub mod delays;
pub mod framing;
pub mod group_pages;
pub mod groups;
pub mod jobs;
pub mod loads;
pub mod mirror_findings;
pub mod mirror_settings;
pub mod mirrors;
pub mod nodes;
pub mod refusals;
pub mod roles;
pub mod standby;
pub mod tier;
pub mod transactions;
pub mod upgrade;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// An admin request to one node.
pub trait AdminRequest: Serialize + DeserializeOwned + Send + Sync {
    /// Its name on the wire.
    const NAME: &'static str;
    type Answer: Serialize + DeserializeOwned + Send;
}

/// The responses of all brokers to one request.
#[derive(Clone, Debug)]
pub struct BrokerResponses<T> {
    /// Sorted by ascending broker ID.
    pub answers: Vec<(i32, T)>,
    pub silent: Vec<UnresponsiveNode>,
}

/// A node whose response is missing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnresponsiveNode {
    pub node: i32,
    pub why: String,
}
