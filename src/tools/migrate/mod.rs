//! Before and after a move between two clusters, each of which may be Kafka or Ottla.
//!
//! * [`check`]: what will move from a cluster, what will not, and how long it takes;
//! * [`compare`]: whether both hold the same records and group offsets;
//! * `inventory`: the topics of a cluster, and where their logs begin and end.
//!
//! Invariant: everything here only reads. No topic is created by asking for it, and no group is joined.

pub mod check;
pub mod compare;
mod inventory;

pub(crate) use inventory::extents;
pub use inventory::{MovedTopics, WholeNamePattern};
