//! The storage maintenance tasks, which make each data directory's engine seal its value files and reclaim disk space.
//!
//! Invariant: every directory has its own task, so a slow directory does not delay the others.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::join_all;

use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_config::Config;
use ottla_storage::dirs::DataDir;
use ottla_storage::engine::{EngineLayout, MaintenanceRules};

/// The pause when nothing is due, and the longest one after failures.
const PAUSE: Duration = Duration::from_secs(1);
const FAILURE_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Sorting the data that is read back uses the page cache, up to the broker's memory divided by this number.
const SORT_SHARE: u64 = 4;

/// Storage maintenance for all data directories.
pub struct StorageMaintenanceTask {
    pub env: Env,
    pub partitions: Partitions,
    pub config: Arc<ArcSwap<Config>>,
}

impl StorageMaintenanceTask {
    /// Runs forever.
    pub async fn run(self) {
        join_all(self.partitions.log_dirs().open.iter().map(|directory| self.keep_up(directory))).await;
    }

    async fn keep_up(&self, directory: &Arc<DataDir>) {
        let mut pause = PAUSE;
        loop {
            match pause {
                PAUSE => _ = self.env.timeout(pause, EngineLayout(directory.engine()).sealing_due()).await,
                _ => self.env.sleep(pause).await,
            }
            pause = match directory.keep_up(&self.env, self.rules(directory)).await {
                Ok(true) => Duration::ZERO,
                Err(failure) if !directory.engine().is_closed() => {
                    let directory = directory.path.display();
                    let reason = failure.0;
                    tracing::warn!(%directory, reason, "storage maintenance failed, retrying");
                    (2 * pause).clamp(PAUSE, FAILURE_BACKOFF_MAX)
                }
                _ => PAUSE,
            };
        }
    }

    fn rules(&self, directory: &DataDir) -> MaintenanceRules {
        let config = self.config.load();
        let partitions = self.partitions.clone();
        let id = directory.id;
        let settings = config.broker();
        let time = |ms: i64| Duration::from_millis(ms.unsigned_abs());
        let directories = self.partitions.log_dirs().open.len() as u64;
        MaintenanceRules {
            seal_delay: time(settings.ottla_seal_delay_ms),
            reclaim_delay_max: time(settings.ottla_reclaim_delay_max_ms),
            may_arrange: settings.ottla_arrange_batches,
            sort_bytes: self.env.memory().shares().limit_bytes as u64 / SORT_SHARE / directories,
            lifetimes: Arc::new(move || partitions.all().iter().filter_map(|one| one.lifetime_in(id)).collect()),
            ..MaintenanceRules::default()
        }
    }
}
