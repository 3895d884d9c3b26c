//! Partitions that need the attention of a background task.
//!
//! Invariant: a partition is in a queue at most once, so a queue is bounded by the partitions that are hosted.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

use ottla_base::ids::TopicIdPartition;

/// A queue of partitions.
#[derive(Default)]
pub struct PartitionQueue {
    ids: Mutex<BTreeSet<TopicIdPartition>>,
    added: Notify,
}

impl PartitionQueue {
    pub fn add(&self, id: TopicIdPartition) {
        self.ids.lock().insert(id);
        self.added.notify_one();
    }

    /// Waits for partitions and takes at most `count_max` of them.
    pub async fn take(&self, count_max: usize) -> Vec<TopicIdPartition> {
        loop {
            {
                let mut ids = self.ids.lock();
                let taken: Vec<_> = std::iter::from_fn(|| ids.pop_first()).take(count_max).collect();
                if !taken.is_empty() {
                    return taken;
                }
            }
            self.added.notified().await;
        }
    }
}
