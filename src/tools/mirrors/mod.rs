//! Mirrors of other clusters, as a client commands and follows them. The brokers copy, and carry out a stop.
//!
//! Invariant: every command can be repeated after a lost response, and every command after an interruption.

mod choice;
mod commands;
mod failback;
mod following;
pub mod words;

pub use choice::MirrorTopicChoice;
pub use commands::{delete, find, give, look, recover};
pub use failback::{DivergedOffsets, await_diverged, await_truncated, save_diverged};
pub use following::{MirrorStop, await_start};
