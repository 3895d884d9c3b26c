//! Mirrors of other clusters, as a client orders and follows them. The brokers copy, and carry out a stop.
//!
//! Invariant: every order can be repeated after a lost response, and every command after an interruption.

mod choice;
mod failback;
mod following;
mod orders;
pub mod words;

pub use choice::MirrorTopicChoice;
pub use failback::{DivergedOffsets, await_diverged, await_truncated, save_diverged};
pub use following::{MirrorStop, await_start};
pub use orders::{delete, find, give, look, recover};
