//! The task that proposes ISR changes to the controller, and the task that detects lagging followers (Kafka's
//! `AlterPartitionManager` and `ReplicaManager.maybeShrinkIsr`).
//!
//! Invariant: only one request is in flight at a time, so a proposal gets its response before the partition makes
//! another.

use std::sync::Arc;
use std::time::Duration;

use super::partition::Partition;
use super::registry::Partitions;
use super::replicas::IsrProposal;
use ottla_base::env::Env;
use ottla_base::ids::TopicIdPartition;
use ottla_metadata::{AlterPartition, Metadata};

/// The maximum number of changes in one request: the controller accepts this many records at once.
const PROPOSALS_MAX: usize = 1000;
/// The minimum and maximum backoff before proposals without a response are retried.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// The task that sends the ISR changes of all partitions to the controller.
pub struct IsrChanges {
    pub env: Env,
    pub partitions: Partitions,
    pub metadata: Metadata,
}

impl IsrChanges {
    /// Sends proposals forever.
    pub async fn run(self) {
        let mut retry = RETRY_MIN;
        loop {
            let proposing = self.partitions.replication().queues.isr_changes.take(PROPOSALS_MAX).await;
            retry = match self.propose(proposing).await {
                true => {
                    self.env.sleep(retry).await;
                    (retry * 2).min(RETRY_MAX)
                }
                false => RETRY_MIN,
            };
        }
    }

    /// Sends the partitions' proposals. Returns true if some must be retried later.
    async fn propose(&self, proposing: Vec<TopicIdPartition>) -> bool {
        // A partition that is no longer hosted or led here has nothing to propose.
        let hosted = proposing.into_iter().filter_map(|id| self.partitions.hosted(id).ok());
        let proposals = hosted.filter_map(|partition| Some((partition.isr_proposal()?, partition)));
        let (proposals, partitions): (Vec<IsrProposal>, Vec<Arc<Partition>>) = proposals.unzip();
        if proposals.is_empty() {
            return false;
        }
        let changes = partitions.iter().zip(&proposals).map(|(partition, proposal)| change(partition.id(), proposal));
        let responses = self.metadata.alter_partitions(changes.collect()).await.unwrap_or_else(|refused| {
            tracing::debug!(%refused, count = proposals.len(), "AlterPartition request failed");
            vec![Err(refused.code); proposals.len()]
        });
        let mut again = false;
        for ((partition, proposal), response) in partitions.iter().zip(&proposals).zip(&responses) {
            if partition.isr_answered(proposal, response) {
                again = true;
                self.partitions.replication().queues.isr_changes.add(partition.id());
            }
        }
        again
    }
}

fn change(id: TopicIdPartition, proposal: &IsrProposal) -> AlterPartition {
    AlterPartition {
        topic: id.topic,
        index: id.partition,
        leader_epoch: proposal.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: proposal.isr.clone(),
        // An uncleanly elected leader counts as recovered as soon as it becomes leader.
        recovering: false,
    }
}

/// Checks for lagging followers twice per `replica.lag.time.max.ms`, for as long as the broker runs.
pub async fn shrink_isrs(env: Env, partitions: Partitions) {
    let lag = Duration::from_millis(partitions.replication().lag_ms_max);
    loop {
        env.sleep((lag / 2).max(Duration::from_millis(1))).await;
        for partition in partitions.all() {
            partition.shrink_isr();
        }
    }
}
