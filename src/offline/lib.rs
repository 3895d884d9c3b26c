//! Commands that work on the data directories of a stopped node.
//!
//! Main modules:
//! * `verify`, `dump` and `proof` check and print data directories, and prove that records were erased.
//! * `format` prepares new directories, and `recover` replaces a lost quorum.
//! * `restore` and `cluster_restore` restore directories from a backup or from tiered storage.
//! * `kafka` imports and exports Apache Kafka's data directories.
//!
//! Invariants:
//! * A directory stays locked while a command uses it.
//! * `verify` and `dump` write nothing to the directory.
//! * Output is human-readable text or JSON lines, and goes to the writer that the caller provides.
//!
//! Test suites in `compat-tests`: `operations-fuzzer`, `backups`, `restoring`, `import`.

mod cluster_restore;
mod credentials;
mod directory;
mod dump;
mod error;
pub mod features;
mod format;
mod kafka;
mod logs;
mod proof;
mod recover;
mod restore;
mod topic_backup;
mod verify;

pub use cluster_restore::{
    ClusterRestore, ClusterRestoreOptions, ListedPoint, RestoreSummary, examine_restore_point, list_restore_points,
};
pub use directory::{is_encrypted, key_settings};
pub use dump::{DumpRequest, dump, dump_with_keys};
pub use error::OfflineError;
pub use format::{FormatRequest, Quorum, format, format_with_keys, info};
pub use kafka::{Transfer, TransferProgress, TransferReport, export, export_with_keys, import};
pub use ottla_storage::retention::{Chunk, RetentionSettings, forecast};
pub use proof::{ErasureClaim, Proof, prove_tier, tier_keeps_versions, verify_directories};
pub use recover::{NodeRecoveryKind, PreparedRecovery, RecoverRequest};
pub use restore::{check_restore, is_backup, own_bytes, restore, restore_unverified, stored_bytes, verify_backup};
pub use topic_backup::{LogCopy, TopicBackup, apply_job};
pub use verify::{Report, verify, verify_with_keys, verify_with_progress};
