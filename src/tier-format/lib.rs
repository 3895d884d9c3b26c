//! The objects of the tier: their names, their bytes, and how they are read (decision 29).
//!
//! [`RunWriter`] and [`PackWriter`] make a pack. [`Packs`] reads and checks what one cluster has in its bucket.
//! [`Tier`] is that for a running broker, with a cache that reads ahead for consumers.
//!
//! Invariants: nothing from the bucket is used before it was checked against the manifest; a pack never changes;
//! nothing here decides what is alive.

mod cache;
mod foreign;
mod index;
mod index_reader;
mod keys;
mod meters;
mod owner;
mod pack;
mod packs;
mod restore_point;
mod run;
#[cfg(test)]
mod tests;
mod tier;
mod tier_error;

pub use cache::{TierBatches, TierRead, TierReading, Wake};
pub use index::{IndexContents, IndexedLog, IndexedPack};
pub use index_reader::{IndexReader, LocatedRuns, RunQuery, cut_runs};
pub use keys::TierKeys;
pub use meters::{RootKeyUse, TierCounts, TierFailure, TierMeters, TierWork};
pub use pack::{PACK_BYTES, PackWriter};
pub use packs::Packs;
pub use restore_point::{RestorePoint, RestorePointHead, RestorePointName};
pub use run::{AbortedRange, BLOCK_BYTES, RunBlock, RunHead, RunLimits, RunPlan, RunWriter, WrittenRun};
pub use tier::Tier;
pub use tier_error::TierError;
