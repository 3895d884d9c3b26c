//! The active controller: the rules by which it changes the cluster, and its tasks.
//!
//! Each kind of change has one file, which holds its requests and their rules. A request waits in the `queue`, and the
//! `round_loop` decides it as part of a `round`.

pub mod acls;
pub mod balancing;
pub mod client_quotas;
pub mod credentials;
mod delay_checks;
pub mod directories;
pub mod elections;
pub mod features;
pub mod heartbeats;
pub mod isr;
pub mod job_archive;
pub mod jobs;
mod leader_epochs;
pub mod manifest;
pub(crate) mod mirror_edits;
pub mod mirrored;
pub mod mirrors;
pub mod partition_change;
pub mod partitions;
pub mod placement;
mod policy_checks;
pub mod probes;
pub mod producer_ids;
pub mod queue;
pub mod reassignments;
pub mod registrations;
pub mod resignations;
pub mod round;
pub mod round_loop;
pub mod rules;
pub mod sessions;
pub mod settings;
pub mod tasks;
pub mod tier;
mod tiered_settings;
pub mod tokens;
mod topic_encryption;
pub mod topics;
pub mod voter_levels;

#[cfg(test)]
mod gate_tests;
#[cfg(test)]
mod policy_tests;
