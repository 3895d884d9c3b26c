//! The only interface to Raft, which maintains the metadata log.
//!
//! Voters are either *static* (every node is configured with the same list and starts from it) or *dynamic* (stored in
//! the log and changed by requests; KIP-853). Invariant: nothing outside this directory refers to openraft.

pub mod describe;
pub mod figures;
mod format;
mod founding;
mod history_guard;
mod incoming_snapshot;
mod log_store;
mod messages;
mod network;
pub mod observer;
mod observers;
mod outgoing_snapshot;
mod provenance;
pub mod published;
mod pull;
pub mod raft_node;
pub mod rewrite;
mod roster;
mod serve;
pub mod settings;
pub mod standing;
pub mod start;
mod state_machine;
mod static_voters;
pub mod stored;
mod succession;
pub mod types;
mod voter_updater;
mod voters;
mod watchdog;
mod writer;
