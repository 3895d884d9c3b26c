//! The client side of mirroring other clusters: sends commands and follows their progress. The brokers copy the data
//! and perform the cutover.
//!
//! Invariant: every command can be retried after a lost response or an interruption.

mod choice;
mod commands;
mod failback;
mod following;
pub mod words;

pub use choice::MirrorTopicFilter;
pub use commands::{delete, fetch_status, find, recover, send_action};
pub use failback::{DivergedOffsets, await_diverged, await_truncated, save_diverged};
pub use following::{MirrorCutover, await_start};
