//! The schema registry. It implements Confluent's HTTP API, and stores Confluent's record format in the topic
//! `_schemas`.
//!
//! ```text
//!  routes                         the route table, with each route's handler
//!  finding  validation            schema lookups for the REST proxy; broker-side validation
//!  snapshot                       read-only access for the console
//!  reads  registering  changes    pure: compute a response or a decision from one state
//!  writer                         decides pending writes together; appends only if the log end is unchanged
//!  follower                       replays the topic into `state`, and tracks whether it has caught up
//!  worker                         parses and compares schemas, on `threads` with a large stack
//! ```
//!
//! The registry has no leader: every node consumes the topic, and any node may write to it
//! (docs/decisions/0023-registry-without-a-leader.md).
//!
//! Invariants:
//! * Only replay changes the state, and replay never parses a schema.
//! * No schema ID is assigned twice.
//! * "Not found" is returned only from a state that includes every write acknowledged before the request arrived.
//!
//! Test suites in `compat-tests`: `registry`, `http-limits`, `public-api`.

mod adoption;
mod annotations;
mod call;
mod changes;
mod content;
mod entry;
mod errors;
mod finding;
mod follower;
mod inline_tags;
mod reads;
mod record;
mod record_names;
mod registering;
mod registry;
mod routes;
mod schema_warnings;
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

pub use finding::{FoundSchema, SchemaSelector};
pub use follower::RegistryDependencies;
pub use ottla_schemas::{Framed, SchemaRef};
pub use registry::{SchemaRegistry, SchemaRegistryMetrics};
pub use routes::RegistryRequest;
pub use snapshot::RegistrySnapshot;
pub use worker::SchemaWorker;
