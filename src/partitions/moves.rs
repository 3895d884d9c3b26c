//! Moves replicas between the data directories of this broker: the request, and the tasks that execute it (KIP-113;
//! Kafka's `ReplicaManager.alterReplicaLogDirs` and `ReplicaAlterLogDirsManager`).
//!
//! Invariant: at most one task moves a partition. It keeps the partition until the move completes or is cancelled, or a
//! disk fails.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::log_dirs::{LogDirs, is_cordoned};
use super::partition::Partition;
use super::partition::moving::MoveProgress;
use super::registry::Partitions;
use ottla_base::env::{Env, SupervisedProgress, spawn_critical};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicIdPartition, TopicName};
use ottla_config::Config;

/// How long a move sleeps while it waits for an imminent event, or for the rate limit.
const PAUSE: Duration = Duration::from_millis(50);
/// The pause after a failure.
const RETRY: Duration = Duration::from_secs(1);

impl LogDirs {
    /// Moves a replica to the directory at `path`, or arranges for it to be created there if it is not hosted here yet.
    /// Errors: `LogDirNotFound` if there is no such directory; `KafkaStorageError` if it is offline, or if any other
    /// directory that may have a copy of the replica is; `InvalidReplicaAssignment` if it is cordoned (KIP-1066); the
    /// error in `hosted` if the replica is not hosted here.
    pub fn move_replica(
        &self,
        (topic, index): (&TopicName, PartitionIndex),
        hosted: Result<Arc<Partition>, ErrorCode>,
        path: &str,
        config: &Config,
    ) -> Result<(), ErrorCode> {
        let target = self.at(path)?;
        if is_cordoned(config, Path::new(path)) {
            return Err(ErrorCode::InvalidReplicaAssignment);
        }
        let partition = hosted.inspect_err(|_| self.preferred.lock().add(topic.clone(), index, target.id))?;
        let may_begin = if self.offline().0 > 0 { Err(ErrorCode::KafkaStorageError) } else { Ok(()) };
        partition.move_to(target, may_begin)
    }
}

/// The tasks that move replicas between data directories.
#[derive(Clone)]
pub struct LogDirMover {
    pub env: Env,
    pub partitions: Partitions,
    pub config: Arc<ArcSwap<Config>>,
}

impl LogDirMover {
    /// Starts the tasks, which run forever and move one replica each at a time. Their number is
    /// `num.replica.alter.log.dirs.threads`, or else the number of directories.
    pub async fn run(self) {
        let threads = self.config.load().broker().num_replica_alter_log_dirs_threads;
        let threads = threads.and_then(|threads| usize::try_from(threads).ok()).filter(|threads| *threads > 0);
        for _ in 0..threads.unwrap_or(self.partitions.log_dirs().open.len()) {
            spawn_critical(&self.env, "replica moves", self.clone().run_moves());
        }
    }

    async fn run_moves(self) {
        loop {
            for id in self.partitions.replication().queues.moving.take(1).await {
                self.carry_out(id).await;
            }
        }
    }

    async fn carry_out(&self, id: TopicIdPartition) {
        let Some(partition) = self.partitions.hosted(id).ok().filter(|partition| partition.claim_move()) else {
            return;
        };
        let progress =
            SupervisedProgress::new(&self.env, format!("the move of {partition:?} to another log directory"));
        let mut failing = false;
        loop {
            self.wait_for_rate().await;
            progress.begin();
            let outcome = partition.continue_move(&self.partitions.log_dirs().replacing).await;
            let bytes = match outcome {
                Ok(MoveProgress::Ended) => return,
                Ok(MoveProgress::Copied(bytes) | MoveProgress::Finished(bytes)) => bytes,
                Ok(MoveProgress::Waiting) => {
                    self.env.sleep(PAUSE).await;
                    0
                }
                Err(why) => {
                    if !std::mem::replace(&mut failing, true) && !self.partitions.log_dirs().is_closed() {
                        tracing::error!(?partition, why, "replica move between log directories failed, retrying");
                    }
                    progress.fail(why);
                    self.env.sleep(RETRY).await;
                    continue;
                }
            };
            failing = false;
            progress.finish();
            self.partitions.replication().quotas.alter_log_dirs.record(bytes, self.env.wall_ms() as u64);
            if matches!(outcome, Ok(MoveProgress::Finished(_))) {
                return;
            }
        }
    }

    /// Waits while the copy rate exceeds `replica.alter.log.dirs.io.max.bytes.per.second`.
    async fn wait_for_rate(&self) {
        let quota = &self.partitions.replication().quotas.alter_log_dirs;
        loop {
            quota.set_rate(self.config.load().broker().replica_alter_log_dirs_io_max_bytes_per_second);
            if !quota.is_exceeded(self.env.wall_ms() as u64) {
                return;
            }
            self.env.sleep(PAUSE).await;
        }
    }
}
