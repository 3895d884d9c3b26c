//! Storage maintenance of a data directory: it seals value files, applies range tombstones to blocks, reclaims dead
//! bytes, and sorts and merges blocks when the disk has spare capacity.
//!
//! Invariants: only one maintenance run is active at a time, and nothing else changes blocks and their files. Each step
//! is one commit, made after the bytes that it references are on stable storage, so a crash at any point loses nothing.
//! The work is proportional to the bytes written and deleted, not to the bytes stored.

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
