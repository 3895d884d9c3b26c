//! Checks before and after a migration between two clusters, each of which may be Kafka or Ottla.
//!
//! * [`check`]: what will be migrated from a cluster, what will not, and how long it takes;
//! * [`compare`]: whether both hold the same records and group offsets;
//! * `inventory`: the topics of a cluster, and where their logs begin and end.
//!
//! Invariant: everything here is read-only. No request auto-creates a topic, and no group is joined.

pub mod check;
pub mod compare;
mod inventory;

pub(crate) use inventory::extents;
pub use inventory::{MigrationTopicFilter, WholeNamePattern};
