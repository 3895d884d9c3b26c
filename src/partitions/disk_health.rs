//! The health state of this broker's disks: faulty directories and damaged replicas.
//!
//! Readers and the scrubber report suspect offset ranges, [`crate::repairs`] processes them, and [`crate::stall_watch`]
//! sets the faults. Invariant: nothing here is persisted, and no lock in this file is held while another is acquired.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;

use super::full_directories::FullDirectories;
use ottla_base::ids::{BrokerId, KafkaUuid, Offset, TopicIdPartition};

/// The maximum number of suspect ranges that readers may queue for inspection on one replica.
const READER_SUSPECTS_MAX: usize = 64;

/// Why the replicas of a data directory stay out of the ISR.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DirectoryFault {
    WritesHang,
    ReadsHang,
    ReadsFail,
    /// The node cannot store metadata, so it no longer learns of leader changes.
    MetadataHangs,
    /// The fault has ended, but only a short time ago.
    Probation,
}

/// Why damage could not be repaired.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RepairFailure {
    pub reason: String,
    /// A replica that did not respond, or could not be used, may still have the records.
    pub may_have_copy: bool,
}

/// The offsets that were skipped, or why none were.
pub(crate) type SkipOutcome = Result<Vec<Range<Offset>>, String>;

/// An operator's request to skip the records that cannot be repaired.
pub(crate) struct SkipRequest {
    pub is_forced: bool,
    pub outcome: oneshot::Sender<SkipOutcome>,
}

/// The state of a replica that is damaged, or suspected to be.
#[derive(Default)]
pub(crate) struct ReplicaDamage {
    /// Ranges of base offsets that have yet to be inspected.
    pub suspects: Vec<Range<Offset>>,
    /// The offsets that the last inspection could not read.
    pub unreadable: Vec<Range<Offset>>,
    /// The outcome of the last attempt, and the time of the next.
    pub failure: Option<RepairFailure>,
    pub retry_at: Option<Instant>,
    pub skip: Option<SkipRequest>,
    /// A read has failed, which unloads a coordinator.
    pub has_failed_read: bool,
    /// The last round left its repair attempt unfinished.
    pub is_continued: bool,
    /// The offset up to which each broker has shown that it can read its log.
    pub readable_to: BTreeMap<BrokerId, Offset>,
}

/// Counters since startup.
#[derive(Default)]
pub(crate) struct HealthCounters {
    pub stalls: AtomicU64,
    pub repaired_ranges: AtomicU64,
    pub rebuilt_replicas: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
}

/// The health of all data directories.
#[derive(Default)]
pub(crate) struct DiskHealth {
    pub faults: Mutex<BTreeMap<KafkaUuid, DirectoryFault>>,
    pub full_directories: FullDirectories,
    /// The directories on which I/O does not complete, because they hang or are full.
    blocked: watch::Sender<BTreeSet<KafkaUuid>>,
    /// Whether a metadata write is slow, and (next field) whether it is overdue.
    pub is_metadata_blocked: AtomicBool,
    pub is_metadata_stalled: AtomicBool,
    pub replicas: Mutex<BTreeMap<TopicIdPartition, ReplicaDamage>>,
    /// Wakes the repair tasks.
    pub work_added: watch::Sender<()>,
    /// The replicas whose logs were set aside and that are waiting for another leader; `None` before the first image.
    pub missing_logs: Mutex<Option<BTreeSet<TopicIdPartition>>>,
    /// True if, at any time since startup, a replica had no log because its log may have been set aside. If not, empty
    /// logs were created by an unclean start or an older version.
    pub has_missed_logs: AtomicBool,
    /// When another broker last read from this one for a repair.
    pub last_repair_read: Mutex<Option<Instant>>,
    pub scrub_passes: Mutex<BTreeMap<KafkaUuid, u64>>,
    pub counters: HealthCounters,
    resumed: Mutex<BTreeSet<TopicIdPartition>>,
    withdrawals_changed: Notify,
}

impl DiskHealth {
    /// Reports that a read of these offsets has failed. Returns false if the replica is known to be beyond repair.
    pub(crate) fn mark_suspect(&self, id: TopicIdPartition, offsets: Range<Offset>) -> bool {
        let is_repairable = {
            let mut replicas = self.replicas.lock();
            let damage = replicas.entry(id).or_default();
            damage.has_failed_read = true;
            if damage.suspects.len() < READER_SUSPECTS_MAX && !damage.suspects.contains(&offsets) {
                damage.suspects.push(offsets);
            }
            damage.failure.is_none()
        };
        if is_repairable {
            self.work_added.send_replace(());
        }
        is_repairable
    }

    pub(crate) fn set_blocked(&self, directory: KafkaUuid, is_blocked: bool) {
        self.blocked.send_if_modified(|all| if is_blocked { all.insert(directory) } else { all.remove(&directory) });
    }

    pub(crate) fn is_blocked(&self, directory: Option<KafkaUuid>) -> bool {
        directory.is_some_and(|directory| self.blocked.borrow().contains(&directory))
    }

    /// Runs `work` on `directory`, and cancels it if the directory hangs or is full, so that others are not held up.
    pub(crate) async fn unless_blocked<T>(
        &self,
        directory: Option<KafkaUuid>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut blocked = self.blocked.subscribe();
        let is_blocked = async {
            // The sender lives in `self`, so waiting cannot fail.
            let _ = blocked.wait_for(|all| directory.is_some_and(|directory| all.contains(&directory))).await;
        };
        tokio::select! {
            biased;
            () = is_blocked => None,
            done = work => Some(done),
        }
    }

    /// Triggers a reassignment of the fetchers, and a reload of the coordinator of `resumed` if this broker leads it.
    pub(crate) fn record_withdrawal_change(&self, resumed: Option<TopicIdPartition>) {
        self.resumed.lock().extend(resumed);
        self.withdrawals_changed.notify_one();
    }

    /// Waits for [`DiskHealth::record_withdrawal_change`], and returns the partitions that have resumed.
    pub(crate) async fn withdrawal_changes(&self) -> BTreeSet<TopicIdPartition> {
        self.withdrawals_changed.notified().await;
        std::mem::take(&mut self.resumed.lock())
    }
}
