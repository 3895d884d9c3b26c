//! Partition logs on disk: one storage engine per data directory, and one [`log::PartitionLog`] per hosted partition.
//! `docs/internals/formats.md` specifies the on-disk format.
//!
//! Main modules:
//! * `engine`: the value log, sealed files, the RocksDB index and background maintenance.
//! * `dirs` and `keys`: a data directory's identity, lock and key space.
//! * `log`, `producers`, `epochs` and `aborted`: one partition's log and its state.
//! * `retention` and `compaction`: the cleanup policies.
//! * `tail`: the cache of recently appended batches.
//!
//! The write path:
//! 1. The batch is validated outside any lock.
//! 2. Under the partition lock, its sequence number is checked, its offset is assigned, its rows are queued and it is
//!    added to the tail cache.
//! 3. The directory's write queue appends all queued writes to the value log as one commit with one fsync, and passes
//!    the rows to RocksDB.
//! 4. The `done` callback advances the high watermark and wakes delayed requests.
//!
//! Invariants:
//! * Batches are stored unchanged, except for the base offset, the leader epoch and, where the protocol requires it,
//!   timestamps. Batches of an encrypted topic are stored in an [`envelope`], and decrypt to their original bytes.
//! * An append is one atomic write of the batch, the log state, the producer row and the epoch row. Startup therefore
//!   scans no batches.
//! * Each directory has one write queue, which writes in order, with one fsync for all queued writes (group commit).
//! * Nothing is rolled back. An append is rejected before an offset is assigned, or it succeeds, or its directory has
//!   failed.
//! * `log_start ≤ high_watermark ≤ log_end`, and every offset in that range is readable or was compacted.
//!
//! Main test suites: `kill`, `compaction`, `retention`, `disk-full`, `sick-disks`, `operations-fuzzer`.
//! `compat-tests/run.py --list --for src/storage` lists all of them.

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
