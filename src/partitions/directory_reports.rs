//! The task that reports the data directory of each replica to the controller (KIP-858; Kafka's `AssignmentsManager`),
//! so that the controller knows which replicas go offline with a directory.
//!
//! Invariant: only one request is in flight at a time. The directory is looked up when the request is built, so a
//! retried report is never out of date.

use std::time::Duration;

use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::ids::TopicIdPartition;
use ottla_metadata::{DirectoryAssignment, Metadata};

/// The maximum number of replicas in one request (`AssignReplicasToDirsRequest.MAX_ASSIGNMENTS_PER_REQUEST`).
const ASSIGNMENTS_MAX: usize = 2250;
/// The backoff before a failed report is retried.
const RETRY: Duration = Duration::from_millis(500);

/// The reporting task.
pub struct DirectoryReports {
    pub env: Env,
    pub partitions: Partitions,
    pub metadata: Metadata,
}

impl DirectoryReports {
    /// Runs the reporting loop forever.
    pub async fn run(self) {
        loop {
            let misplaced = self.partitions.replication().queues.misplaced.take(ASSIGNMENTS_MAX).await;
            let again = self.report(misplaced).await;
            if !again.is_empty() {
                self.env.sleep(RETRY).await;
                again.into_iter().for_each(|id| self.partitions.replication().queues.misplaced.add(id));
            }
        }
    }

    /// Returns the partitions that must be reported again.
    async fn report(&self, misplaced: Vec<TopicIdPartition>) -> Vec<TopicIdPartition> {
        let image = self.metadata.image();
        let assignment = |id: &TopicIdPartition| {
            let here = self.partitions.hosted(*id).ok()?.confirmed_directory()?;
            let known = image.topics.by_id(id.topic)?.partition(id.partition)?.directory(self.partitions.node());
            (known != here).then_some(DirectoryAssignment { topic: id.topic, index: id.partition, directory: here })
        };
        let assignments: Vec<DirectoryAssignment> = misplaced.iter().filter_map(assignment).collect();
        if assignments.is_empty() {
            return Vec::new();
        }
        let id = |sent: &DirectoryAssignment| TopicIdPartition { topic: sent.topic, partition: sent.index };
        match self.metadata.assign_directories(assignments.clone()).await {
            Err(refused) => {
                tracing::debug!(%refused, count = assignments.len(), "AssignReplicasToDirs request failed, retrying");
                assignments.iter().map(id).collect()
            }
            Ok(responses) => {
                for (assignment, refused) in
                    assignments.iter().zip(&responses).filter(|(_, response)| response.is_err())
                {
                    tracing::debug!(?assignment, ?refused, "the controller rejected a replica's directory assignment");
                }
                // If the next image still has the wrong directory, the reconciler reports the partition again.
                Vec::new()
            }
        }
    }
}
