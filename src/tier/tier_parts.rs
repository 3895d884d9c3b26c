//! The dependencies and shared state of the tiered storage tasks, and their intervals and delays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;

use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, TopicId, WallMillis};
use ottla_base::version::LEVEL_TIER_INDEXES;
use ottla_config::{Config, TopicSettings, later_settings};
use ottla_metadata::gate::capabilities::Capability;
use ottla_metadata::gate::levels::finalized_level;
use ottla_metadata::maintenance_broker;
use ottla_metadata::tier::{Pack, PackId};
use ottla_metadata::tier_retention::TieredRetention;
use ottla_metadata::{ClusterImage, ManifestChange, Metadata, ResourceKind, TierChange, change_manifest};
use ottla_partitions::Partitions;
use ottla_tier_format::{Packs, Tier, TierError, TierOperation};

const DEFAULT_DELETE_DELAY: Duration = Duration::from_secs(600);
/// If the delete delay is below the default, restore points are kept for this many delete delays by default.
const DELAYS_PER_RETENTION: u32 = 6;
/// The pause between rounds while a job is open.
pub const JOB_PAUSE: Duration = Duration::from_secs(1);

/// Imports into the schema registry the schemas that it lacks, from these batches of its topic. Returns how many were
/// imported.
pub type SchemaImport = Arc<dyn Fn(Vec<Bytes>) -> BoxFuture<'static, Result<usize, String>> + Send + Sync>;

/// The broker components that the tiered storage tasks depend on.
#[derive(Clone)]
pub struct TierContext {
    pub env: Env,
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub tier: Tier,
    pub import_schemas: SchemaImport,
    /// The state shared between the tasks. Initialize it with the default value.
    pub findings: Arc<Mutex<TierSharedState>>,
}

/// The state that the tiered storage tasks of one broker share. It is not persisted, and is rebuilt after a restart.
#[derive(Default)]
pub struct TierSharedState {
    /// The generation of the ownership claim, while this broker is the tier maintainer and has confirmed the claim.
    pub(crate) generation: Option<i64>,
    /// For each pack, the job up to which it is known to be clean, if the image does not record that.
    pub(crate) searched: BTreeMap<PackId, u32>,
    /// Packs that hold something which an open job removes.
    pub(crate) packs_to_purge: BTreeSet<PackId>,
    /// By job, the removed records and the rewritten packs that the controller has not counted.
    pub(crate) unreported_counts: BTreeMap<u32, (u64, u64)>,
    /// The open jobs for which no matching data remains in the manifest, each with the keys that it has destroyed.
    pub(crate) cleared_jobs: BTreeMap<u32, Vec<u64>>,
    /// Since when the oldest dead bytes in the image's packs have been dead.
    pub(crate) garbage_since_ms: Option<WallMillis>,
}

impl TierSharedState {
    /// The newest job for which the pack is known to be clean.
    pub(crate) fn job_of(&self, id: PackId, pack: &Pack) -> u32 {
        self.searched.get(&id).map_or(pack.order, |job| pack.order.max(*job))
    }
}

impl TierContext {
    pub(crate) fn packs(&self) -> &Packs {
        self.tier.packs()
    }

    /// Like `packs`, but with longer retries, so that one failed request does not discard a long scan.
    pub(crate) fn packs_for_scan(&self) -> Packs {
        self.packs().patient()
    }

    /// True if `image` has this incarnation of the broker, and is therefore no older than the broker's startup.
    pub(crate) fn is_registered(&self, image: &ClusterImage) -> bool {
        image.brokers.by_id(self.partitions.node()).is_some_and(|it| it.incarnation == self.metadata.incarnation())
    }

    /// True if this broker is the tier maintainer: the active broker with the lowest id.
    pub(crate) fn is_maintainer(&self, image: &ClusterImage) -> bool {
        maintenance_broker(&image.brokers) == Some(self.partitions.node()) && self.is_registered(image)
    }

    /// Returns a predicate for whether the pack or index with a given number is assigned to this broker. Before tier
    /// format 2, all are assigned to the tier maintainer.
    pub(crate) fn share(&self, image: &ClusterImage) -> impl Fn(u128) -> bool + use<> {
        let has_tier =
            |id: &BrokerId| image.brokers.by_id(*id).is_some_and(|it| Capability::Tier.is_declared(image, it));
        let workers: Vec<BrokerId> = match has_indexes(image) {
            true => active_brokers(image).filter(has_tier).collect(),
            false => active_brokers(image).take(1).collect(),
        };
        let node = self.partitions.node();
        move |number| !workers.is_empty() && workers[(number % workers.len() as u128) as usize] == node
    }

    /// The settings of a topic; the defaults if it does not exist.
    pub(crate) fn settings_of(&self, image: &ClusterImage, topic: TopicId) -> TopicSettings {
        let own = image.topics.by_id(topic).map(|topic| image.settings.of(ResourceKind::Topic, &topic.name));
        self.config.load().topic(&TieredRetention::of(image).apply(own.unwrap_or_default()))
    }

    /// The pause between rounds.
    pub(crate) fn interval(&self) -> Duration {
        millis(self.config.load().broker().remote_log_manager_task_interval_ms).min(self.step_wait_max())
    }

    /// The pause between rounds, shortened while the tier has an open job.
    pub(crate) fn pause(&self, image: &ClusterImage) -> Duration {
        if image.orders.open_in_tier().next().is_some() { self.interval().min(JOB_PAUSE) } else { self.interval() }
    }

    pub(crate) fn restore_point_interval(&self) -> Duration {
        millis(self.config.load().broker().ottla_tier_restore_point_interval_ms).min(self.step_wait_max())
    }

    /// The delete delay: how long a dead pack is kept for reads that are in progress.
    pub(crate) fn delete_delay(&self) -> Duration {
        millis(self.config.load().broker().ottla_tier_delete_delay_ms)
    }

    /// How long dead bytes may stay in a pack, and compacted records in a copy. Twice this time, plus the restore point
    /// retention and a few steps, is less than `ottla.reclaim.delay.max.ms`.
    pub(crate) fn garbage_age_max(&self) -> Duration {
        self.reclaim_delay() / 4
    }

    pub(crate) fn restore_point_retention(&self) -> Duration {
        let set_ms = later_settings(&self.config.load()).ottla_tier_restore_point_retention_ms;
        let delay = self.delete_delay();
        let by_default = if delay < DEFAULT_DELETE_DELAY { DELAYS_PER_RETENTION * delay } else { Duration::MAX };
        u64::try_from(set_ms).map_or(by_default, Duration::from_millis).min(self.reclaim_delay() / 3)
    }

    /// The maximum duration of any single wait on the way to a deletion.
    pub(crate) fn step_wait_max(&self) -> Duration {
        (self.reclaim_delay() / 32).max(Duration::from_millis(500))
    }

    pub(crate) fn broker_session_timeout(&self) -> Duration {
        millis(self.config.load().broker().broker_session_timeout_ms.into())
    }

    pub(crate) fn reclaim_delay(&self) -> Duration {
        millis(self.config.load().broker().ottla_reclaim_delay_max_ms)
    }

    /// Changes the manifest. Returns whether each part of the change was accepted.
    pub(crate) async fn change(&self, change: TierChange) -> Result<Vec<bool>, TierError> {
        self.metadata.change_tier(change).await.map_err(refused)
    }

    /// The image with every change that the controller has made so far. Fails on a broker that cannot reach the
    /// controller, whose own image may be arbitrarily old.
    pub(crate) async fn synced_image(&self) -> Result<Arc<ClusterImage>, TierError> {
        self.change(TierChange::Abandon(Vec::new())).await?;
        Ok(self.metadata.image())
    }

    pub(crate) async fn change_manifest(&self, change: ManifestChange) -> Result<(), TierError> {
        change_manifest(&self.metadata, change).await.map_err(refused)
    }

    /// Records the outcome of some work, for health checks and logging.
    pub(crate) fn note<T>(&self, work: TierOperation, outcome: &Result<T, TierError>) {
        self.tier.meters().note(work, self.env.wall_ms(), outcome.as_ref().err().map(TierError::to_string));
    }
}

/// True once the cluster may use tier format 2.
pub fn has_indexes(image: &ClusterImage) -> bool {
    finalized_level(image) >= LEVEL_TIER_INDEXES
}

fn active_brokers(image: &ClusterImage) -> impl Iterator<Item = BrokerId> {
    image.brokers.iter().map(|broker| broker.id).filter(|id| image.brokers.is_active(*id))
}

fn refused(why: ApiError) -> TierError {
    TierError::Unavailable(format!("the controller did not update the tiered storage manifest: {why}"))
}

fn millis(setting: i64) -> Duration {
    Duration::from_millis(setting.max(1) as u64)
}
