//! What a broker knows beyond Kafka's APIs: the questions, and the answers of one node. Pure.
//!
//! A question travels as JSON in a private API, which passes dispatch and the authorizer as any other does. The
//! commands and the console ask every node through `ottla_client`, and join the answers.
//!
//! Invariants: nodes of different releases understand each other, so a field is never renamed, and one that is added
//! has a default. A question changes nothing, but for the orders of `damage`, `mirrors` and `orders`.
//! Every answer is bounded.

pub mod balancing;
pub mod clients;
pub mod damage;
pub mod framing;
pub mod group_pages;
pub mod groups;
pub mod loads;
pub mod mirror_findings;
pub mod mirror_settings;
pub mod mirrors;
pub mod nodes;
pub mod orders;
pub mod refusals;
pub mod roles;
pub mod standby;
pub mod tier;
pub mod transactions;
pub mod upgrade;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A question to one node.
pub trait Inquiry: Serialize + DeserializeOwned + Send + Sync {
    /// Its name on the wire.
    const NAME: &'static str;
    type Answer: Serialize + DeserializeOwned + Send;
}

/// The answers of all brokers to one question.
#[derive(Clone, Debug)]
pub struct Gathered<T> {
    /// By the id of the broker, ascending.
    pub answers: Vec<(i32, T)>,
    pub silent: Vec<SilentNode>,
}

/// A node whose facts are missing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SilentNode {
    pub node: i32,
    pub why: String,
}
