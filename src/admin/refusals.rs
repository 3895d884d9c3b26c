//! The requests that a node has rejected, with their reasons.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// Requests a node's refusals: all of them with Describe on the cluster, otherwise those of the caller's own principal.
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
    /// False if only the caller's own refusals are shown.
    pub is_everybodys: bool,
    /// The number of refusals that did not fit in the table or were evicted from it.
    pub left_out: u64,
    pub refusals: Vec<RejectedRequest>,
}

/// The refusals that have principal, client id, API, resource and error in common.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RejectedRequest {
    /// Such as `User:alice`; empty for a client that has not authenticated.
    pub principal: String,
    pub client_id: String,
    /// Kafka's name of the API, the name of an HTTP service, or `Connection`.
    pub api: String,
    /// The resource type as in ACLs, such as `TOPIC`; empty without a resource. A failed authentication has the `USER`
    /// that it named.
    pub resource_type: String,
    pub resource: String,
    /// Kafka's name of the error, or a name of that form where the client gets no error code.
    pub error: String,
    pub count: u64,
    pub first_ms: i64,
    pub last_ms: i64,
    pub hosts: Vec<String>,
    pub nodes: Vec<i32>,
    /// Why the last request was rejected, without a final full stop.
    pub reason: String,
    /// Alternative remedies. Each is sufficient by itself.
    pub remedies: Vec<RefusalRemedy>,
    /// True if ACLs denied the request but now allow it. There are no remedies in that case.
    pub is_allowed_now: bool,
}

/// Commands that together resolve a refusal.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusalRemedy {
    /// Such as `To let it produce`.
    pub purpose: String,
    /// Shell command lines, in which client-supplied values are quoted.
    pub commands: Vec<String>,
}
