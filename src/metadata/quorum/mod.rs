//! The only door to raft, which keeps the metadata log.
//!
//! Voters are *static* (every node has the same list of them in its settings, and begins with it) or *dynamic* (they
//! are in the log, and change by requests; KIP-853). Invariant: nothing outside this folder names openraft.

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
