//! The schema registry: Confluent's HTTP API over Confluent's records in the topic `_schemas`.
//!
//! ```text
//!  routes     the table of routes, and how each is answered      finding, validation   the proxy and the broker ask
//!  snapshot   the routes that read, and the schemas of records, for the console
//!  reads  registering  changes     pure: an answer, or a decision, from one state
//!  writer     decides in rounds, and appends only if the log still ends where it decided
//!  follower   replays the topic into `state`, and knows when that has caught up
//!  worker     parses and compares schemas, on `threads` with a large stack
//! ```
//!
//! The registry has no leader: every node follows the topic, and any may write
//! (docs/decisions/0023-registry-without-a-leader.md).
//!
//! Invariants: only replay changes the state, and it never parses a schema. No id is given twice. "Not found" is said
//! only from a state that has everything which was acknowledged before the request came.

mod annotations;
mod call;
mod changes;
mod content;
mod entry;
mod errors;
mod finding;
mod follower;
mod framing;
mod inline_tags;
mod reads;
mod record;
mod record_names;
mod registering;
mod registry;
mod routes;
mod scope;
mod snapshot;
mod state;
mod subject;
#[cfg(test)]
mod tests;
mod threads;
mod topic_client;
mod validation;
mod worker;
mod writer;

pub use finding::{FoundSchema, WantedSchema};
pub use follower::RegistryParts;
pub use framing::{Framed, SchemaRef};
pub use registry::{RegistryFigures, SchemaRegistry};
pub use snapshot::RegistrySnapshot;
pub use worker::SchemaWorker;
