//! The object formats of tiered storage: their names, their encoding and how they are read (decision 29).
//!
//! A *pack* is one object in the bucket. It holds *runs*, which are consecutive batches of one partition. [`RunWriter`]
//! and [`PackWriter`] build a pack. [`Packs`] reads and verifies one cluster's objects. [`Tier`] does the same for a
//! running broker, and adds a read-ahead cache for consumers.
//!
//! Other modules:
//! * `index` and `index_reader`: the index objects that list old runs.
//! * `restore_point`: snapshots of the cluster metadata in the bucket.
//! * `keys` and `owner`: wrapped encryption keys, and the cluster's claim to its prefix.
//!
//! Invariants:
//! * Data from the bucket is verified against the manifest before it is used.
//! * Packs are immutable.
//! * This crate never decides which data is live.
//!
//! Test suites in `compat-tests`: `tiering`, `restoring`.

mod cache;
mod foreign;
mod index;
mod index_reader;
mod keys;
mod meters;
mod owner;
mod pack;
mod packs;
mod rereading;
mod restore_point;
mod run;
#[cfg(test)]
mod tests;
mod tier;
mod tier_error;

pub use cache::{TierBatches, TierRead, TierReadRequest, Wake};
pub use index::{IndexContents, IndexedLog, IndexedPack};
pub use index_reader::{IndexReader, LocatedRuns, RunQuery, truncate_runs};
pub use keys::TierKeys;
pub use meters::{RootKeyUsage, TierCounts, TierFailure, TierMetrics, TierOperation};
pub use pack::{PACK_BYTES, PackWriter};
pub use packs::Packs;
pub use rereading::read_with_retries;
pub use restore_point::{RestorePoint, RestorePointHeader, RestorePointName};
pub use run::{AbortedRange, BLOCK_BYTES, RunBlock, RunHeader, RunLimits, RunPlan, RunWriter, WrittenRun};
pub use tier::Tier;
pub use tier_error::TierError;
