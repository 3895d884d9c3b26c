//! The feature gate: which features the nodes of a cluster support, and which topics each broker can host. Pure.
//!
//! Invariant: nodes declare their level and capabilities in records that every version can replay, so a declaration
//! never prevents a rollback.

pub mod capabilities;
pub mod features;
pub mod levels;
