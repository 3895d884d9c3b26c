//! Stored logs that belong to no partition of this broker: which of them are obsolete, and which are kept.
//!
//! Invariant: a log is obsolete only if the metadata proves it: its topic was deleted, or its partition has moved to
//! other brokers in a later leader epoch than the log has. A topic that the metadata does not know proves nothing: the
//! metadata may be older than the log, or another cluster's.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::log_dirs::LogDirs;
use ottla_base::ids::TopicIdPartition;
use ottla_metadata::ClusterImage;
use ottla_storage::log::PartitionLog;

/// Logs by partition; several if a partition was moving between directories.
pub(super) type Logs = BTreeMap<TopicIdPartition, Vec<PartitionLog>>;

/// The maximum number of partitions that one log message lists.
const NAMED_MAX: usize = 10;

/// Splits logs into those that are obsolete and those that are kept.
pub(super) fn split_obsolete(logs: Logs, image: &ClusterImage) -> (Logs, Logs) {
    logs.into_iter().partition(|(id, logs)| is_obsolete(*id, logs, image))
}

fn is_obsolete(id: TopicIdPartition, logs: &[PartitionLog], image: &ClusterImage) -> bool {
    let Some(topic) = image.topics.by_id(id.topic) else { return image.topics.was_deleted(id.topic) };
    let latest = logs.iter().filter_map(|log| log.epochs().latest()).max();
    topic.partition(id.partition).is_some_and(|partition| latest.is_none_or(|latest| latest < partition.leader_epoch))
}

/// Reports the logs that are kept without being served.
pub(super) fn report(kept: &Logs, log_dirs: &LogDirs) {
    *log_dirs.unclaimed_topics.lock() = kept.keys().map(|id| id.topic).collect();
    let before = log_dirs.unclaimed.swap(kept.len(), Ordering::Relaxed);
    if kept.is_empty() {
        if before > 0 {
            tracing::info!("no stray partition logs remain");
        }
        return;
    }
    let named: Vec<String> = kept.keys().take(NAMED_MAX).map(|id| format!("{}-{}", id.topic, id.partition)).collect();
    let bytes: u64 = kept.values().flatten().map(PartitionLog::bytes).sum();
    tracing::error!(
        partitions = kept.len(),
        bytes,
        first = named.join(", "),
        "found stray logs of partitions that are not in the cluster metadata. The logs are kept in case their topics \
         reappear. Check whether a data directory was replaced or restored from an old copy"
    );
}
