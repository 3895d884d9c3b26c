//! What the tasks of the tier work with, and the times that they keep.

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
use ottla_tier_format::{Packs, Tier, TierError, TierWork};

const DEFAULT_DELETE_DELAY: Duration = Duration::from_secs(600);
/// With a lower delay than that, restore points are kept for so many delays.
const DELAYS_PER_RETENTION: u32 = 6;
/// The pause between rounds while a job is open.
pub const JOB_PAUSE: Duration = Duration::from_secs(1);

/// Gives the schema registry the schemas that it lacks from these batches of its topic. Returns how many there were.
pub type SchemaImport = Arc<dyn Fn(Vec<Bytes>) -> BoxFuture<'static, Result<usize, String>> + Send + Sync>;

/// The broker, as the tasks of its tier see it.
#[derive(Clone)]
pub struct TierParts {
    pub env: Env,
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub tier: Tier,
    pub import_schemas: SchemaImport,
    /// Starts as the default.
    pub findings: Arc<Mutex<TierFindings>>,
}

/// What the tasks of one broker tell each other. After a restart they find it all again.
#[derive(Default)]
pub struct TierFindings {
    /// The generation of the claim, while this broker is the keeper and has confirmed it.
    pub(crate) generation: Option<i64>,
    /// Packs that hold nothing which a job up to this one removes, where the image does not record that.
    pub(crate) searched: BTreeMap<PackId, u32>,
    /// Packs that hold something which an open job removes.
    pub(crate) condemned: BTreeSet<PackId>,
    /// By job, the removed records and the rewritten packs that the controller has not counted.
    pub(crate) untallied: BTreeMap<u32, (u64, u64)>,
    /// The open jobs against which nothing is left that the manifest names, each with the keys it has destroyed.
    pub(crate) cleared: BTreeMap<u32, Vec<u64>>,
    /// Since when the oldest dead bytes in the image's packs have been dead.
    pub(crate) garbage_since_ms: Option<WallMillis>,
}

impl TierFindings {
    /// The newest job against which the pack is known to hold nothing.
    pub(crate) fn order_of(&self, id: PackId, pack: &Pack) -> u32 {
        self.searched.get(&id).map_or(pack.order, |job| pack.order.max(*job))
    }
}

impl TierParts {
    pub(crate) fn packs(&self) -> &Packs {
        self.tier.packs()
    }

    /// The same objects, for a long scan that one failed request must not discard.
    pub(crate) fn scanned_packs(&self) -> Packs {
        self.packs().patient()
    }

    /// True if `image` has this life of the broker, and so is no older than its start.
    pub(crate) fn is_registered(&self, image: &ClusterImage) -> bool {
        image.brokers.by_id(self.partitions.node()).is_some_and(|it| it.incarnation == self.metadata.incarnation())
    }

    /// True if this is the active broker with the lowest id.
    pub(crate) fn is_maintainer(&self, image: &ClusterImage) -> bool {
        maintenance_broker(&image.brokers) == Some(self.partitions.node()) && self.is_registered(image)
    }

    /// Tells whether a pack or an index with a number is this broker's to work on. Before tier format 2, all are the
    /// keeper's.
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
        millis(self.config.load().broker().remote_log_manager_task_interval_ms).min(self.step_max())
    }

    /// The same, but short while the tier has a job to carry out.
    pub(crate) fn pause(&self, image: &ClusterImage) -> Duration {
        if image.orders.open_in_tier().next().is_some() { self.interval().min(JOB_PAUSE) } else { self.interval() }
    }

    pub(crate) fn restore_point_interval(&self) -> Duration {
        millis(self.config.load().broker().ottla_tier_restore_point_interval_ms).min(self.step_max())
    }

    /// How long a dead pack stays for the reads that are under way.
    pub(crate) fn delete_delay(&self) -> Duration {
        millis(self.config.load().broker().ottla_tier_delete_delay_ms)
    }

    /// How long dead bytes stay in a pack, and compacted records in a copy. Twice this, the retention of restore points
    /// and a few steps add up to less than `ottla.reclaim.delay.max.ms`.
    pub(crate) fn garbage_age_max(&self) -> Duration {
        self.reclaim_delay() / 4
    }

    pub(crate) fn restore_point_retention(&self) -> Duration {
        let set_ms = later_settings(&self.config.load()).ottla_tier_restore_point_retention_ms;
        let delay = self.delete_delay();
        let by_default = if delay < DEFAULT_DELETE_DELAY { DELAYS_PER_RETENTION * delay } else { Duration::MAX };
        u64::try_from(set_ms).map_or(by_default, Duration::from_millis).min(self.reclaim_delay() / 3)
    }

    /// The longest that one of the waits on the way to a deletion may take.
    pub(crate) fn step_max(&self) -> Duration {
        (self.reclaim_delay() / 32).max(Duration::from_millis(500))
    }

    pub(crate) fn reclaim_delay(&self) -> Duration {
        millis(self.config.load().broker().ottla_reclaim_delay_max_ms)
    }

    /// Changes the manifest; for each part of the change, whether it was taken.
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

    /// Notes for health and the log how some work has ended.
    pub(crate) fn note<T>(&self, work: TierWork, outcome: &Result<T, TierError>) {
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
