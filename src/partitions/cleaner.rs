//! The log cleaner: compacts the dirty logs of compacted topics, the dirtiest first (Kafka's `LogCleaner`).
//!
//! Invariants: at most one compaction of a partition runs at a time, and at most `log.cleaner.threads` in all. They
//! share the memory for keys and the I/O limit. A partition whose compaction fails is left out until it is repaired
//! or the broker restarts. A data directory that hangs or lacks space is left out, and does not hold up the others.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::partition::Partition;
use super::partition::cleaning::{CleanerThrottle, CleaningError, Dirty};
use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::ids::TopicIdPartition;
use ottla_config::{BrokerSettings, Config};
use ottla_storage::key_offsets::KeyOffsets;

/// How often `log.cleaner.threads` is checked while it is 0.
const IDLE: Duration = Duration::from_secs(15);

/// The cleaning task.
pub struct Cleaner {
    pub env: Env,
    pub partitions: Partitions,
    pub config: Arc<ArcSwap<Config>>,
}

impl Cleaner {
    /// Compacts for ever, with pauses of `log.cleaner.backoff.ms` when nothing is due.
    pub async fn run(self) {
        loop {
            let config = self.config.load_full();
            let broker = config.broker();
            if broker.log_cleaner_threads <= 0 {
                self.env.sleep(IDLE).await;
                continue;
            }
            let due = self.due().await;
            self.partitions.log_dirs().cleaner.last_run_ms.store(self.env.wall_ms(), Ordering::Relaxed);
            if due.is_empty() {
                self.env.sleep(Duration::from_millis(broker.log_cleaner_backoff_ms.max(1) as u64)).await;
                continue;
            }
            self.clean_all(due, broker).await;
        }
    }

    /// The partitions to compact: overdue ones first, then the dirtiest.
    async fn due(&self) -> Vec<Arc<Partition>> {
        let figures = &self.partitions.log_dirs().cleaner;
        figures.uncleanable.lock().retain(|&id| self.partitions.hosted(id).is_ok());
        let uncleanable = figures.uncleanable();
        let mut due: Vec<(Dirty, Arc<Partition>)> = Vec::new();
        let (mut dirtiest, mut latest_ms) = (0.0f64, 0);
        for partition in self.partitions.all() {
            if uncleanable.contains(&partition.id()) {
                continue;
            }
            let health = &self.partitions.replication().health;
            let Some(Some(dirty)) = health.unless_blocked(partition.directory(), partition.dirty()).await else {
                continue;
            };
            dirtiest = dirtiest.max(dirty.dirt.ratio());
            latest_ms = latest_ms.max(dirty.overdue_ms);
            if dirty.due {
                due.push((dirty, partition));
            }
        }
        figures.max_dirty_percent.store((dirtiest * 100.0) as u64, Ordering::Relaxed);
        figures.max_compaction_delay_secs.store(latest_ms as u64 / 1000, Ordering::Relaxed);
        due.sort_by(|(one, _), (other, _)| {
            let by_ratio = other.dirt.ratio().total_cmp(&one.dirt.ratio());
            (other.overdue_ms > 0).cmp(&(one.overdue_ms > 0)).then(by_ratio)
        });
        due.into_iter().map(|(_, partition)| partition).collect()
    }

    /// Compacts each partition of `due`, as many at a time as there are threads.
    async fn clean_all(&self, due: Vec<Arc<Partition>>, broker: &BrokerSettings) {
        let threads = broker.log_cleaner_threads.max(1) as usize;
        let figures = &self.partitions.log_dirs().cleaner;
        let throttle = Arc::new(CleanerThrottle::new(&self.env, broker.log_cleaner_io_max_bytes_per_second));
        let (mut slowest, mut fullest) = (Duration::ZERO, 0.0f64);
        let mut without_space = Vec::new();
        for group in due.chunks(threads) {
            let mut passes = Vec::new();
            for partition in group.iter().filter(|partition| !without_space.contains(&partition.directory())) {
                let keys_bytes = usize::try_from(broker.log_cleaner_dedupe_buffer_size).unwrap_or(0);
                let keys_bytes = keys_bytes.min(self.env.memory().shares().compaction_bytes) / threads;
                let seed = [self.env.random_u64(), self.env.random_u64()];
                let keys = KeyOffsets::new(keys_bytes, broker.log_cleaner_io_buffer_load_factor, seed);
                let (partition, throttle, began) = (partition.clone(), throttle.clone(), self.env.now());
                let (id, directory, context) =
                    (partition.id(), partition.directory(), self.partitions.replication().clone());
                // In a task of its own, so that a panic does not stop the others.
                let pass = self.env.spawn(async move {
                    let pass = context.health.unless_blocked(directory, partition.clean(keys, &throttle));
                    pass.await.unwrap_or(Err(CleaningError::Aborted))
                });
                passes.push((id, directory, began, pass));
            }
            for (id, directory, began, pass) in passes {
                match pass.await {
                    Ok(Ok(done)) => {
                        slowest = slowest.max(self.env.now().duration_since(began));
                        fullest = fullest.max(done.utilization);
                        let recopied = done.bytes_written * 100 / done.bytes_read.max(1);
                        figures.recopy_percent.store(recopied, Ordering::Relaxed);
                        tracing::debug!(partition = ?id, ?done, "log compaction completed");
                    }
                    Ok(Err(CleaningError::Aborted)) => {}
                    Ok(Err(CleaningError::NoSpace)) => without_space.push(directory),
                    Ok(Err(CleaningError::Uncleanable(reason))) => self.set_aside(id, &reason),
                    Err(failure) => self.set_aside(id, &failure.to_string()),
                }
            }
        }
        figures.max_clean_time_secs.store(slowest.as_secs(), Ordering::Relaxed);
        figures.max_buffer_utilization_percent.store((fullest * 100.0) as u64, Ordering::Relaxed);
    }

    fn set_aside(&self, id: TopicIdPartition, reason: &str) {
        if self.partitions.log_dirs().is_closed() {
            return;
        }
        tracing::error!(partition = ?id, reason, "log compaction failed, partition marked uncleanable until restart");
        self.partitions.log_dirs().cleaner.uncleanable.lock().insert(id);
    }
}
