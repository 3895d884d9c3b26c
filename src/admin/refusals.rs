//! The requests that a node has refused, with their reasons.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// Asks for the refusals of a node: all with Describe on the cluster, else those of the asker's own principal.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct RefusalsRequest {}

impl AdminRequest for RefusalsRequest {
    const NAME: &'static str = "refusals";
    type Answer = NodeRefusals;
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeRefusals {
    /// When the node began to count.
    pub since_ms: i64,
    /// False if only the asker's own are shown.
    pub is_everybodys: bool,
    /// Refusals that had no place in the table, or have lost it.
    pub left_out: u64,
    pub refusals: Vec<RefusedRequest>,
}

/// The refusals that have principal, client id, API, resource and error in common.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusedRequest {
    /// Such as `User:alice`; empty for a client that has not logged in.
    pub principal: String,
    pub client_id: String,
    /// Kafka's name of the API, the name of an HTTP service, or `Connection`.
    pub api: String,
    /// As in ACLs, such as `TOPIC`; empty without a resource. A failed login has the `USER` that it named.
    pub resource_type: String,
    pub resource: String,
    /// Kafka's name of the error, or a name of that form where the client gets no error code.
    pub error: String,
    pub count: u64,
    pub first_ms: i64,
    pub last_ms: i64,
    pub hosts: Vec<String>,
    pub nodes: Vec<i32>,
    /// Why the last one was refused, without a final full stop.
    pub reason: String,
    /// Each is enough by itself.
    pub remedies: Vec<RefusalRemedy>,
    /// True if ACLs were the reason, and they allow it by now. There are no remedies then.
    pub is_allowed_now: bool,
}

/// Commands that together end a refusal.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusalRemedy {
    /// Such as `To let it produce`.
    pub purpose: String,
    /// Lines for a shell, in which the words of clients are quoted.
    pub commands: Vec<String>,
}
