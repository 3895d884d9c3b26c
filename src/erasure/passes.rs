//! Schedules the logs that need a rewrite pass. They take turns, so that a large log does not block the jobs of other
//! topics.
//!
//! Invariant: only one step runs at a time, throttled by `log.cleaner.io.max.bytes.per.second`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::FutureExt;
use tokio::time::Instant;

use crate::FAILURE_BACKOFF;
use ottla_base::env::{Env, SupervisedProgress};
use ottla_base::ids::{PartitionIndex, TopicId, TopicIdPartition};
use ottla_base::pacing::time_at_rate;
use ottla_config::Config;
use ottla_metadata::Jobs;
use ottla_partitions::{DiskMaintenance, Partitions, RewriteOutcome};

/// The number of steps in one turn. Each step covers about a megabyte.
const TURN_STEPS: u32 = 128;
const PAUSE_MAX: Duration = Duration::from_secs(3600);

pub(crate) struct ErasurePasses {
    env: Env,
    config: Arc<ArcSwap<Config>>,
    partitions: Partitions,
    /// The logs that need a pass, each with the earliest time of its next turn.
    pending: BTreeMap<TopicIdPartition, Instant>,
    /// The topics that have not been purged since one of their logs finished its pass.
    unpurged: BTreeSet<TopicId>,
    /// The logs whose last turn has failed.
    failing: BTreeMap<TopicIdPartition, SupervisedProgress>,
}

impl ErasurePasses {
    pub(crate) fn new(env: &Env, config: &Arc<ArcSwap<Config>>, partitions: &Partitions) -> ErasurePasses {
        let (pending, unpurged, failing) = Default::default();
        ErasurePasses {
            env: env.clone(),
            config: config.clone(),
            partitions: partitions.clone(),
            pending,
            unpurged,
            failing,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.unpurged.is_empty()
    }

    /// Waits until a log is queued.
    pub(crate) async fn more(&mut self) {
        for id in self.partitions.replication().queues.rewriting.take(usize::MAX).await {
            self.pending.entry(id).or_insert(self.env.now());
        }
    }

    /// Gives every log a turn. Returns true if any log can continue immediately.
    pub(crate) async fn run_turns(&mut self, jobs: &Jobs) -> bool {
        self.more().now_or_never();
        let now = self.env.now();
        let mut has_more = false;
        let due: Vec<_> = self.pending.iter().filter(|(_, from)| **from <= now).map(|(id, _)| *id).collect();
        for id in due {
            match self.run_turn(id, jobs).await {
                Some(RewriteOutcome::Done) => {
                    self.pending.remove(&id);
                    self.unpurged.insert(id.topic);
                }
                Some(turn) => has_more |= turn == RewriteOutcome::More,
                None => _ = self.pending.insert(id, self.env.now() + FAILURE_BACKOFF),
            }
            self.env.make_way().await;
        }
        has_more
    }

    /// Gives one log a turn. Returns `None` after a failure.
    async fn run_turn(&mut self, id: TopicIdPartition, jobs: &Jobs) -> Option<RewriteOutcome> {
        let failing = self.failing.remove(&id);
        let Ok(partition) = self.partitions.hosted(id) else { return Some(RewriteOutcome::Done) };
        let env = &self.env;
        let rate = self.config.load().broker().log_cleaner_io_max_bytes_per_second;
        let mut resumed = env.now();
        let pause = |bytes| {
            let worked = env.now().saturating_duration_since(resumed);
            resumed = env.now() + throttle_delay(worked, bytes, rate);
            env.sleep_until(resumed)
        };
        let turn = partition.rewrite(jobs, TURN_STEPS, pause).await;
        let report = |why: &String| {
            let name = format!("the erasure or encryption of {partition:?}");
            self.failing.entry(id).or_insert(failing.unwrap_or_else(|| SupervisedProgress::new(env, name))).fail(why);
            if !DiskMaintenance(&self.partitions).is_closed() {
                tracing::error!(?partition, why, "cannot rewrite the log to erase or encrypt records, retrying");
            }
        };
        turn.inspect_err(report).ok()
    }

    /// The topics that need a purge and whose logs have all finished their pass.
    pub(crate) fn finished(&self) -> BTreeSet<TopicId> {
        let logs = |topic| {
            TopicIdPartition { topic, partition: 0 }..=TopicIdPartition { topic, partition: PartitionIndex::MAX }
        };
        self.unpurged.iter().copied().filter(|topic| self.pending.range(logs(*topic)).next().is_none()).collect()
    }

    pub(crate) fn note_purged(&mut self, topics: &BTreeSet<TopicId>) {
        self.unpurged.retain(|topic| !topics.contains(topic));
    }
}

/// How long to wait after a step to stay within the rate. A rate of 0 or less means unlimited.
fn throttle_delay(worked: Duration, bytes: u64, bytes_per_second: f64) -> Duration {
    time_at_rate(bytes, bytes_per_second).saturating_sub(worked).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_keeps_to_the_rate() {
        let pause_ms = |rate| throttle_delay(Duration::from_millis(10), 1000, rate).as_millis();
        assert_eq!([f64::MAX, 0.0, -1.0, 1000.0].map(pause_ms), [0, 0, 0, 990]);
    }
}
