//! The state that all partitions of this broker share: the state of the other brokers, quotas, counters, and the
//! partition queues of the tasks that talk to the controller or to the disks.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::time::Instant;

use super::archived_jobs::ArchivedJobs;
use super::disk_health::DiskHealth;
use super::move_throttle::MoveThrottle;
use super::partition_queue::PartitionQueue;
use super::replicas::ActiveBrokers;
use super::replication_quota::ReplicationQuota;
use super::tier_access::TierAccess;
use super::traffic::RecentTraffic;
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_config::Config;
use ottla_metadata::Metadata;
use ottla_tier_format::Tier;

/// Replication counters since startup. Each field corresponds to the metric of the same name.
#[derive(Default)]
pub struct ReplicationFigures {
    pub isr_shrinks: AtomicU64,
    pub isr_expands: AtomicU64,
    pub failed_isr_updates: AtomicU64,
    /// Partitions whose fetches from their leader fail.
    pub failed_partitions: AtomicU64,
    /// Bytes of records fetched from leaders, and sent to followers.
    pub bytes_in: AtomicU64,
    pub bytes_out: AtomicU64,
}

/// The quotas that throttle copying between replicas (Kafka's `QuotaManagers`).
#[derive(Default)]
pub struct ReplicationQuotas {
    /// `leader.replication.throttled.rate`: what followers fetch from this broker.
    pub leader: ReplicationQuota,
    /// `follower.replication.throttled.rate`: what this broker fetches from leaders.
    pub follower: ReplicationQuota,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`: what moves between directories of this broker.
    pub alter_log_dirs: ReplicationQuota,
}

/// Queues of partitions that are waiting for a background task.
#[derive(Default)]
pub struct PartitionQueues {
    /// Partitions with an ISR change to propose to the controller.
    pub isr_changes: PartitionQueue,
    /// Partitions that are in a different directory than the controller believes.
    pub misplaced: PartitionQueue,
    /// Partitions to move to another directory.
    pub moving: PartitionQueue,
    /// Partitions with records to erase or to encrypt.
    pub rewriting: PartitionQueue,
}

/// The state that all partitions of this broker share.
pub struct ReplicationContext {
    /// The origin of the timestamps that leaders keep for their replicas.
    pub began: Instant,
    /// The id of this broker.
    pub node: BrokerId,
    /// `replica.lag.time.max.ms`.
    pub lag_ms_max: u64,
    pub figures: ReplicationFigures,
    pub quotas: ReplicationQuotas,
    pub queues: PartitionQueues,
    pub(super) move_throttle: MoveThrottle,
    pub(super) traffic: RecentTraffic,
    pub(super) health: DiskHealth,
    active: ArcSwap<ActiveBrokers>,
    tier: OnceLock<TierAccess>,
    pub(super) archive: ArchivedJobs,
}

impl ReplicationContext {
    /// The context of broker `node`, which knows no active broker yet.
    pub fn new(env: &Env, node: BrokerId, lag_max: Duration) -> Arc<ReplicationContext> {
        Arc::new(ReplicationContext {
            began: env.now(),
            node,
            lag_ms_max: lag_max.as_millis() as u64,
            figures: ReplicationFigures::default(),
            quotas: ReplicationQuotas::default(),
            queues: PartitionQueues::default(),
            move_throttle: MoveThrottle::default(),
            traffic: RecentTraffic::default(),
            health: DiskHealth::default(),
            active: ArcSwap::default(),
            tier: OnceLock::new(),
            archive: ArchivedJobs::default(),
        })
    }

    /// Sets the tier for the partitions. Must be called before any partition is hosted.
    pub fn use_tier(&self, tier: Tier, metadata: Metadata, config: Arc<ArcSwap<Config>>) {
        self.tier.get_or_init(|| TierAccess { tier, metadata, config, fetch_quota: ReplicationQuota::default() });
    }

    /// `None` without `ottla.tier.url`.
    pub fn tier(&self) -> Option<&Tier> {
        self.tier_access().map(|access| &access.tier)
    }

    pub(super) fn tier_access(&self) -> Option<&TierAccess> {
        self.tier.get()
    }

    /// Converts `time` to the millisecond timestamps that leaders keep for their replicas.
    pub fn ms_at(&self, time: Instant) -> u64 {
        time.duration_since(self.began).as_millis() as u64
    }

    /// The brokers that may be in an ISR.
    pub fn active(&self) -> arc_swap::Guard<Arc<ActiveBrokers>> {
        self.active.load()
    }

    /// Replaces the brokers that may be in an ISR.
    pub fn set_active(&self, active: ActiveBrokers) {
        if **self.active.load() != active {
            self.active.store(Arc::new(active));
        }
    }
}
