//! Deletes the records of `__share_group_state` that newer ones supersede.
//!
//! Invariant: only records before the oldest snapshot that is still needed are deleted, and only once that snapshot is
//! committed.

use std::sync::Arc;
use std::time::Duration;

use super::persister::SharePersister;
use ottla_base::ids::internal_topics::SHARE_GROUP_STATE;
use ottla_coordinator::share::FirstNeededOffset;

impl SharePersister {
    /// Prunes every partition that this broker leads, every `share.coordinator.state.topic.prune.interval.ms`. Never
    /// returns.
    pub async fn prune(self: Arc<Self>) {
        loop {
            let interval_ms = self.config.load().broker().share_coordinator_state_topic_prune_interval_ms;
            self.env.sleep(Duration::from_millis(u64::try_from(interval_ms).unwrap_or(1))).await;
            let Some(topic) = self.metadata.image().topics.by_name(SHARE_GROUP_STATE).map(|topic| topic.id) else {
                continue;
            };
            for partition in self.partitions.of_topic(topic) {
                if partition.leader_epoch().is_none() {
                    continue;
                }
                // A shard that is loading is pruned the next time.
                let requested = self.coordinator.send_to_partition(partition.index(), FirstNeededOffset);
                let Ok(first) = requested.await else { continue };
                let is_new = partition.offsets().is_ok_and(|offsets| offsets.log_start < first);
                if is_new && let Err(code) = partition.delete_records(first).await {
                    tracing::warn!(partition = ?partition, first, %code, "cannot prune share group state");
                }
            }
        }
    }
}
