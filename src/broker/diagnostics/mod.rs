//! The diagnostics that this broker keeps in order to serve the admin requests of [`ottla_admin`].
//!
//! Invariant: every table is in memory, is bounded in entries and in bytes, and is empty at process startup.

pub mod clients;
pub mod groups;
mod lag;
mod lag_history;
mod rebalances;
pub mod refusals;
pub mod remedies;
pub mod unread;
