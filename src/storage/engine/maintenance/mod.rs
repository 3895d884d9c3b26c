//! The upkeep of a data directory: it seals value files, applies cuts to blocks, gives dead bytes back, and sorts
//! and merges blocks when the disk has room.
//!
//! Invariants: one upkeep runs at a time, and only it changes blocks and their files. Each step is one commit, made
//! after the bytes that it names are on stable storage, so a crash at any point loses nothing. Its work follows the
//! bytes that were written and deleted, not those that are stored.

mod garbage;
mod in_place;
mod merging;
mod output;
mod placement;
pub(super) mod purging;
mod reclaiming;
mod replacing;
mod rewriting;
pub(super) mod rules;
pub(super) mod schedule;
mod sealing;
mod sealing_schedule;
mod sources;
mod survey;
pub(super) mod work;

#[cfg(test)]
mod tests;
