//! Logs on disk: one engine per data directory, one [`log::PartitionLog`] per hosted partition.
//!
//! Invariants:
//! * Batches stay verbatim: only base offset, leader epoch and, where the protocol says so, timestamps are stamped.
//!   Those of an encrypted topic are on disk in an [`envelope`], and come out of it as they went in.
//! * One append is one atomic write: batch, log state, producer row, epoch row. Startup therefore scans no batch.
//! * One lane per directory writes in order, with one fsync for all queued writes (group commit).
//! * Nothing is undone: an append refuses before an offset exists, or succeeds, or its directory has failed.
//! * `log_start ≤ high_watermark ≤ log_end`, and every offset in between is readable or was compacted.
//!
//! The path of a write: (1) the batch is validated outside any lock; (2) under the partition's lock its sequence is
//! checked, its offset is assigned and stamped, its rows are queued and it enters the tail cache; (3) the lane appends
//! all queued writes to the value log as one commit with one fsync, and hands the rows to RocksDB; (4) `done` advances
//! the high watermark and wakes waiting requests.

pub mod aborted;
pub mod append_origin;
pub mod backups;
pub mod compaction;
pub mod dirs;
mod durable;
pub mod engine;
pub mod envelope;
pub mod epochs;
pub mod findings;
mod index_loss;
pub mod key_offsets;
pub mod keys;
#[path = "../legacy/storage.rs"]
pub mod legacy;
pub mod log;
pub mod log_keys;
pub mod meta_store;
pub mod producers;
pub mod reserve;
pub mod retention;
pub mod rewrite_progress;
pub mod state;
pub mod survey;
pub mod tail;

/// The memory limit of this process.
pub mod idle_memory {
    pub use ottla_base::system::{MemoryLimit, memory_limit as limit};
}
