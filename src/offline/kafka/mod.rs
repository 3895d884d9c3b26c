//! Apache Kafka's data directories: `ottla import` reads them, and `ottla export` writes them.
//!
//! Both directions follow the same steps: they read the newest metadata (`metadata_log`, `zookeeper_metadata`), choose
//! one replica of each partition (`replicas`), copy its batches unchanged, and write the metadata of a single-node
//! cluster (`carried`).
//!
//! Invariants: a source is never modified. A target is marked as unfinished from its first write to its last
//! (`target`), and no broker starts on it in the meantime. Only one partition is in memory at a time, with a bounded
//! portion of its batches.

mod batches;
mod carried;
mod expiry;
mod export;
mod import;
mod import_log;
mod log_dir;
mod metadata_log;
mod metadata_records;
mod metadata_snapshot;
mod replicas;
mod segment_writer;
mod segments;
mod target;
#[cfg(test)]
mod tests;
mod transfer;
mod zookeeper_files;
mod zookeeper_metadata;

pub use export::{export, export_with_keys};
pub use import::import;
pub(crate) use target::{TargetDirs, UnfinishedMarker};
pub(crate) use transfer::at;
pub use transfer::{Transfer, TransferProgress, TransferReport};
