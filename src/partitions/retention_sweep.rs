//! The periodic task that applies retention to every partition.
//!
//! Invariant: every data directory has a loop of its own, so one that hangs or is full holds up no other.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::join_all;

use super::partition::Partition;
use super::registry::Partitions;
use ottla_base::env::{Env, SupervisedProgress};
use ottla_base::ids::ProducerId;
use ottla_config::{Config, later_settings};
use ottla_storage::dirs::DataDir;

/// The default of `log.initial.task.delay.ms`.
const FIRST_SWEEP: Duration = Duration::from_secs(30);
/// Expired producers are deleted in steps, because their rows share the write queue with the batches of all partitions.
const PRODUCERS_PER_STEP: usize = 1000;
const PRODUCERS_PAUSE: Duration = Duration::from_millis(10);
/// The number of partitions whose deletions may share a sync. Producers wait behind no more than this many.
const PARTITIONS_PER_STEP: usize = 64;

/// The periodic retention task.
#[derive(Clone)]
pub struct RetentionSweep {
    pub env: Env,
    pub partitions: Partitions,
    pub config: Arc<ArcSwap<Config>>,
}

impl RetentionSweep {
    /// Applies retention every `log.retention.check.interval.ms`, forever.
    pub async fn run(self) {
        join_all(self.partitions.log_dirs().open.iter().map(|directory| self.run_sweeps(directory))).await;
    }

    async fn run_sweeps(&self, directory: &DataDir) {
        let progress = SupervisedProgress::new(&self.env, format!("retention in {}", directory.path.display()));
        let interval =
            |config: &Config| Duration::from_millis(config.broker().log_retention_check_interval_ms.max(1) as u64);
        let delay = Duration::from_millis(later_settings(&self.config.load()).log_initial_task_delay_ms.unsigned_abs());
        let first = if delay > FIRST_SWEEP { delay } else { delay.min(interval(&self.config.load())) };
        self.env.sleep(first).await;
        loop {
            let mut partitions = self.partitions.all();
            partitions.retain(|partition| partition.directory() == Some(directory.id));
            expire(partitions, &progress).await;
            self.env.sleep(interval(&self.config.load())).await;
        }
    }

    /// Removes idle producers from every partition, every `producer.id.expiration.check.interval.ms`, forever.
    pub async fn forget_producers(self) {
        loop {
            let interval_ms = self.config.load().broker().producer_id_expiration_check_interval_ms.max(1) as u64;
            self.env.sleep(Duration::from_millis(interval_ms)).await;
            let idle_ms_max = i64::from(self.config.load().broker().producer_id_expiration_ms);
            let mut forgotten = 0;
            for partition in self.partitions.all() {
                let mut next = Some(ProducerId::MIN);
                while let Some(from) = next {
                    let count;
                    (count, next) = partition.expire_idle_producers(idle_ms_max, (from, PRODUCERS_PER_STEP));
                    forgotten += count;
                    if forgotten >= PRODUCERS_PER_STEP {
                        forgotten = 0;
                        self.env.sleep(PRODUCERS_PAUSE).await;
                    }
                    tokio::task::coop::consume_budget().await;
                }
            }
        }
    }

    /// One pass over all partitions.
    pub async fn sweep(&self) {
        expire(self.partitions.all(), &SupervisedProgress::new(&self.env, "retention")).await;
    }
}

async fn expire(partitions: Vec<Arc<Partition>>, progress: &SupervisedProgress) {
    for partitions in partitions.chunks(PARTITIONS_PER_STEP) {
        progress.advance();
        join_all(partitions.iter().map(|partition| partition.expire())).await;
    }
    progress.finish();
}
