//! What an operator does with data directories while no broker runs on them: examine, print, prepare, put back,
//! and copy from and to Apache Kafka's.
//!
//! Invariants: a directory's lock is held as long as it is looked at; `verify` and `dump` write nothing into it; output
//! is text for people or JSON lines for programs, and goes to the writer that the caller gave.

mod cluster_restore;
mod credentials;
mod directory;
mod dump;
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
    ClusterRestore, ListedPoint, RestoreChoices, RestoreStatement, examine_restore_point, list_restore_points,
};
pub use directory::{is_encrypted, key_settings};
pub use dump::{DumpRequest, dump, dump_with_keys};
pub use format::{FormatRequest, Quorum, format, format_with_keys, info};
pub use kafka::{Transfer, TransferProgress, TransferReport, export, export_with_keys, import};
pub use ottla_storage::retention::{Chunk, RetentionSettings, forecast};
pub use proof::{ErasureClaim, Proof, prove_directories, prove_tier, tier_keeps_versions};
pub use recover::{RecoverRequest, Rescue, RescueKind};
pub use restore::{is_backup, own_bytes, restore, stored_bytes};
pub use topic_backup::{LogCopy, TopicBackup, leave_out_order};
pub use verify::{Report, verify, verify_counting, verify_with_keys};
