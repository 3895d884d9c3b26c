//! What the tasks of the tier work with.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use ottla_base::env::Env;
use ottla_config::Config;
use ottla_metadata::{ClusterImage, Metadata, TierChange};
use ottla_packs::{Packs, Tier, TierError, TierWork};
use ottla_partitions::Partitions;

/// The broker, as the tasks of its tier see it.
#[derive(Clone)]
pub struct TierParts {
    pub env: Env,
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub tier: Tier,
}

impl TierParts {
    pub(crate) fn packs(&self) -> &Packs {
        self.tier.packs()
    }

    /// True if `image` has this life of the broker, and so is no older than its start.
    pub(crate) fn is_registered(&self, image: &ClusterImage) -> bool {
        image.brokers.by_id(self.partitions.node()).is_some_and(|it| it.incarnation == self.metadata.incarnation())
    }

    /// The pause between rounds.
    pub(crate) fn interval(&self) -> Duration {
        millis(self.config.load().broker().remote_log_manager_task_interval_ms)
    }

    pub(crate) fn restore_point_interval(&self) -> Duration {
        millis(self.config.load().broker().ottla_tier_restore_point_interval_ms)
    }

    pub(crate) fn delete_delay(&self) -> Duration {
        millis(self.config.load().broker().ottla_tier_delete_delay_ms)
    }

    /// Changes the manifest; for each part of the change, whether it was taken.
    pub(crate) async fn change(&self, change: TierChange) -> Result<Vec<bool>, TierError> {
        let refused = |why| TierError::Unavailable(format!("the controller did not change the manifest: {why}"));
        self.metadata.change_tier(change).await.map_err(refused)
    }

    /// Notes for health and the log how some work has ended.
    pub(crate) fn note<T>(&self, work: TierWork, outcome: &Result<T, TierError>) {
        self.tier.meters().note(work, self.env.wall_ms(), outcome.as_ref().err().map(TierError::to_string));
    }
}

fn millis(setting: i64) -> Duration {
    Duration::from_millis(setting.max(1) as u64)
}
