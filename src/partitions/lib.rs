//! The partitions that this broker hosts, kept consistent with the metadata image.
//!
//! [`Partitions`] looks up a partition by ID, and [`Partition`] appends, reads and replicates. [`Fetch`] reads several
//! partitions for one client request. Background tasks do the rest:
//! * [`Reconciler`] creates and deletes partitions, and assigns their leader or follower roles.
//! * [`Fetchers`] replicate from leaders.
//! * [`RetentionSweep`] and [`Cleaner`] apply retention and compaction.
//! * [`LogDirMover`] moves logs between data directories.
//! * [`DiskMaintenance`] monitors, scrubs and repairs data directories.
//!
//! Invariants:
//! * Only the reconciler creates or deletes partitions and changes their roles.
//! * Higher layers are notified through [`PartitionEvent`]s, which are ordered per partition.
//! * The files have no import cycles, so each imports a type from the file that defines it, never from the crate root.
//!
//! Main test suites: `cluster`, `kill`, `transactions`, `sick-disks`, `operations-fuzzer`.
//! `compat-tests/run.py --list --for src/partitions` lists all of them.

mod active_producer;
mod archive_loading;
mod archived_jobs;
mod changes;
mod cleaner;
mod cleaner_figures;
mod directory_reports;
mod disk_care;
mod disk_health;
mod disk_watch;
mod fetch;
mod fetcher;
mod full_directories;
mod isr_changes;
#[path = "../legacy/partitions.rs"]
mod legacy;
mod log_dir_contents;
mod log_dirs;
mod maintenance;
mod memory_use;
mod move_throttle;
mod moves;
mod partition;
mod partition_queue;
pub mod private_fields;
mod reconciler;
mod registration;
mod registry;
mod repairs;
mod replicas;
mod replication;
mod replication_quota;
mod retention_sweep;
pub mod share;
mod stall_watch;
mod stored_logs;
#[cfg(test)]
mod test_cluster;
mod tier_access;
mod topic_keys;
mod traffic;
mod unclaimed;
mod verifications;
mod waiters;

pub use active_producer::ActiveProducer;
pub use archived_jobs::ArchivedJobs;
pub use changes::{ChangeWatch, ChangedPartitions};
pub use cleaner::Cleaner;
pub use directory_reports::DirectoryReports;
pub use disk_care::{DamagedReplica, DirectorySpace, DiskCounters, DiskMaintenance, DiskReport, SkipError};
pub use disk_health::{DirectoryFault, RepairFailure};
pub use disk_watch::DiskMonitor;
pub use fetch::{
    DeferredBatches, DeferredReads, Fetch, FetchParams, FetchTarget, PartitionFetch, Reads, ReservedReads,
    brokers_in_rack, count_streamed, new_fetch, take_deferred,
};
pub use fetcher::Fetchers;
pub use isr_changes::{IsrChanges, shrink_isrs};
pub use log_dir_contents::{HostedLog, LogDir};
pub use log_dirs::{LogDirs, OfflineLogDir, is_cordoned};
pub use maintenance::StorageMaintenanceTask;
pub use memory_use::DirectoryMemory;
pub use moves::LogDirMover;
pub use ottla_base::verified::TxnVerificationState;
pub use partition::Partition;
pub use partition::appending::{Acks, AppendRejected, Origin, ProducedBatch};
pub use partition::delay_hold::{delay_of, release_delivered};
pub use partition::erasing::RewriteOutcome;
pub use partition::fetching_back::next_offset_to_fetch_back;
pub use partition::following::{FetchPosition, FollowerError};
pub use partition::mirroring::{replicas_not_at_end, retention_forecast};
pub use partition::producer_state::{is_untouched, leader_knows_producer, new_producer_bytes};
pub use partition::reading::{Divergence, Isolation, LogOffsets, OffsetReader, Read, ReadRequest};
pub use partition::tiered::{PartitionTierStats, missing_offsets};
pub use partition::uploading::UploadRange;
pub use reconciler::{PartitionEvent, Reconciler};
pub use registration::DirRegistration;
pub use registry::Partitions;
pub use repairs::describe_offsets;
pub use replicas::IsrProposal;
pub use replication::ReplicationContext;
pub use retention_sweep::RetentionSweep;
pub use topic_keys::TopicKeys;
pub use traffic::{TrafficCounts, TrafficPeriod};
pub use waiters::{FetchWait, FetchWaits};
