//! The log cleaner: compacts the dirty logs of compacted topics, the dirtiest first (Kafka's `LogCleaner`).
//!
//! Invariants: at most one compaction of a partition runs at a time, and at most `log.cleaner.threads` in all. They
//! share the memory for keys and the I/O limit. A partition whose compaction fails is retried after a pause, and is
//! *uncleanable* until that succeeds. A data directory that hangs or lacks space does not hold up the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::time::Instant;

use super::partition::Partition;
use super::partition::cleaning::{CleanerThrottle, CleaningError, Dirty};
use super::registry::Partitions;
use ottla_base::env::{Env, SupervisedProgress};
use ottla_base::ids::TopicIdPartition;
use ottla_config::{BrokerSettings, Config};
use ottla_storage::key_offsets::OffsetMap;

/// How often `log.cleaner.threads` is checked while it is 0.
const IDLE: Duration = Duration::from_secs(15);
/// The pause after a failed compaction, which doubles with each further failure.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(600);

/// A partition whose last compaction has failed.
struct FailedCompaction {
    progress: SupervisedProgress,
    pause: Duration,
    retry_at: Instant,
}

type FailedCompactions = BTreeMap<TopicIdPartition, FailedCompaction>;

/// The cleaning task.
pub struct Cleaner {
    pub env: Env,
    pub partitions: Partitions,
    pub config: Arc<ArcSwap<Config>>,
}

impl Cleaner {
    /// Runs compactions forever, sleeping for `log.cleaner.backoff.ms` when none is due.
    pub async fn run(self) {
        let mut failed = FailedCompactions::new();
        loop {
            let config = self.config.load_full();
            let broker = config.broker();
            if broker.log_cleaner_threads <= 0 {
                failed.clear();
                self.env.sleep(IDLE).await;
                continue;
            }
            let due = self.due(&mut failed).await;
            self.partitions.log_dirs().cleaner.last_run_ms.store(self.env.wall_ms(), Ordering::Relaxed);
            if due.is_empty() {
                self.env.sleep(Duration::from_millis(broker.log_cleaner_backoff_ms.max(1) as u64)).await;
                continue;
            }
            self.clean_all(due, broker, &mut failed).await;
        }
    }

    /// The partitions to compact: overdue ones first, then the dirtiest.
    async fn due(&self, failed: &mut FailedCompactions) -> Vec<Arc<Partition>> {
        let figures = &self.partitions.log_dirs().cleaner;
        let mut failed_before = std::mem::take(failed);
        let uncleanable = figures.uncleanable();
        let mut due: Vec<(Dirty, Arc<Partition>)> = Vec::new();
        let mut dirtiest = 0.0f64;
        let mut latest_ms = 0;
        for partition in self.partitions.all() {
            let health = &self.partitions.replication().health;
            let Some(Some(dirty)) = health.unless_blocked(partition.directory(), partition.dirty()).await else {
                // A repair pauses the compaction of its partition.
                let is_compacted = partition.settings().cleanup_policy.compact;
                let is_paused = is_compacted && health.replicas.lock().contains_key(&partition.id());
                failed.extend(failed_before.remove_entry(&partition.id()).filter(|_| is_paused));
                continue;
            };
            if let Some(failure) = failed_before.remove(&partition.id()).filter(|_| dirty.due) {
                let must_wait = uncleanable.contains(&partition.id()) && self.env.now() < failure.retry_at;
                failed.insert(partition.id(), failure);
                if must_wait {
                    continue;
                }
            }
            dirtiest = dirtiest.max(dirty.dirt.ratio());
            latest_ms = latest_ms.max(dirty.overdue_ms);
            if dirty.due {
                due.push((dirty, partition));
            }
        }
        figures.uncleanable.lock().retain(|id| failed.contains_key(id));
        figures.max_dirty_percent.store((dirtiest * 100.0) as u64, Ordering::Relaxed);
        figures.max_compaction_delay_secs.store(latest_ms as u64 / 1000, Ordering::Relaxed);
        due.sort_by(|(one, _), (other, _)| {
            let by_ratio = other.dirt.ratio().total_cmp(&one.dirt.ratio());
            (other.overdue_ms > 0).cmp(&(one.overdue_ms > 0)).then(by_ratio)
        });
        due.into_iter().map(|(_, partition)| partition).collect()
    }

    /// Compacts each partition of `due`, as many at a time as there are threads.
    async fn clean_all(&self, due: Vec<Arc<Partition>>, broker: &BrokerSettings, failed: &mut FailedCompactions) {
        let threads = broker.log_cleaner_threads.max(1) as usize;
        let figures = &self.partitions.log_dirs().cleaner;
        let throttle = CleanerThrottle::new(&self.env, broker.log_cleaner_io_max_bytes_per_second);
        let mut slowest = Duration::ZERO;
        let mut fullest = 0.0f64;
        let mut without_space = Vec::new();
        for group in due.chunks(threads) {
            let mut passes = Vec::new();
            for partition in group.iter().filter(|partition| !without_space.contains(&partition.directory())) {
                let keys_bytes = usize::try_from(broker.log_cleaner_dedupe_buffer_size).unwrap_or(0);
                let keys_bytes = keys_bytes.min(self.env.memory().shares().compaction_bytes) / threads;
                let seed = [self.env.random_u64(), self.env.random_u64()];
                let keys = OffsetMap::new(keys_bytes, broker.log_cleaner_io_buffer_load_factor, seed);
                let progress = match failed.get(&partition.id()) {
                    Some(failure) => failure.progress.clone(),
                    None => SupervisedProgress::new(&self.env, format!("log compaction of {partition:?}")),
                };
                progress.begin();
                let throttle = throttle.reporting_to(progress.clone());
                let of_pass = progress.clone();
                let partition = partition.clone();
                let began = self.env.now();
                let id = partition.id();
                let directory = partition.directory();
                let context = self.partitions.replication().clone();
                // Run in a separate task, so that a panic does not stop the other compactions.
                let pass = self.env.spawn(async move {
                    let pass = context.health.unless_blocked(directory, partition.clean(keys, &throttle));
                    pass.await.unwrap_or(Err(CleaningError::Aborted)).inspect(|_| of_pass.finish())
                });
                passes.push((id, directory, began, progress, pass));
            }
            for (id, directory, began, progress, pass) in passes {
                let error = match pass.await {
                    Ok(Ok(done)) => {
                        failed.remove(&id);
                        figures.uncleanable.lock().remove(&id);
                        slowest = slowest.max(self.env.now().duration_since(began));
                        fullest = fullest.max(done.utilization);
                        let recopied = done.bytes_written * 100 / done.bytes_read.max(1);
                        figures.recopy_percent.store(recopied, Ordering::Relaxed);
                        tracing::debug!(partition = ?id, ?done, "log compaction completed");
                        continue;
                    }
                    Ok(Err(CleaningError::Aborted)) => continue,
                    Ok(Err(CleaningError::NoSpace)) => {
                        without_space.push(directory);
                        "the disk does not have enough free space".to_owned()
                    }
                    Ok(Err(CleaningError::Uncleanable(reason))) => self.mark_uncleanable(id, reason),
                    Err(panic) => self.mark_uncleanable(id, panic.to_string()),
                };
                progress.fail(error);
                let pause = failed.get(&id).map_or(RETRY_MIN, |before| (2 * before.pause).min(RETRY_MAX));
                failed.insert(id, FailedCompaction { progress, pause, retry_at: self.env.now() + pause });
            }
        }
        figures.max_clean_time_secs.store(slowest.as_secs(), Ordering::Relaxed);
        figures.max_buffer_utilization_percent.store((fullest * 100.0) as u64, Ordering::Relaxed);
    }

    /// Marks the partition as uncleanable, and returns `reason`.
    fn mark_uncleanable(&self, id: TopicIdPartition, reason: String) -> String {
        let log_dirs = self.partitions.log_dirs();
        if !log_dirs.is_closed() && log_dirs.cleaner.uncleanable.lock().insert(id) {
            tracing::error!(partition = ?id, reason, "log compaction failed, partition marked uncleanable, retrying");
        }
        reason
    }
}
