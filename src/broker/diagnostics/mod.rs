//! What this broker remembers in order to answer the questions of [`ottla_admin`].
//!
//! Invariant: every table is in memory, is bounded in entries and in bytes, and starts empty with the process.

pub mod clients;
pub mod groups;
mod lag;
mod lag_history;
mod rebalances;
pub mod refusals;
pub mod remedies;
pub mod unread;
