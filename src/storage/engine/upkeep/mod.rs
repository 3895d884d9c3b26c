//! The upkeep of a data directory: it seals value files, applies cuts to blocks, and gives dead bytes back.
//!
//! Invariants: one upkeep runs at a time, and only it changes blocks and their files. Each step is one commit, made
//! after the bytes that it names are on stable storage, so a crash at any point loses nothing. Its work follows the
//! bytes that were written and deleted, not those that are stored.

mod output;
pub(super) mod purging;
mod reclaiming;
mod replacing;
pub(super) mod rules;
pub(super) mod schedule;
mod sealing;
mod survey;
pub(super) mod work;

#[cfg(test)]
mod tests;
