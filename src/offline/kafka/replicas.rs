//! Chooses which copy of the metadata to use, and which replica of each partition to copy.
//!
//! Invariant: only a replica that the controller could elect cleanly is chosen, so no committed record is missing.
//! Replicas are compared by epochs and offsets, never by bytes, because each rolls and compacts independently. Pure.

use std::collections::BTreeMap;

use super::transfer::listed;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};
use ottla_base::phrases::counted;
use ottla_metadata::{ClusterImage, PartitionRegistration};

/// The available electable replicas of each partition.
pub(super) type FoundLogs<L> = BTreeMap<TopicIdPartition, Vec<L>>;

/// One node's copy of the metadata.
pub(super) struct MetadataCopy {
    pub node: BrokerId,
    pub image: ClusterImage,
    pub voters: Vec<BrokerId>,
}

/// The log of one replica.
pub(super) trait ReplicaLog {
    fn node(&self) -> BrokerId;
    /// True if the replica's broker shut down cleanly, and so has lost nothing.
    fn is_whole(&self) -> bool;
    /// The log's last leader epoch and end offset, or `None` if it is damaged. This may require reading the log.
    fn epoch_and_end(&self) -> Option<(LeaderEpoch, Offset)>;
}

/// Returns the copy that would win an election: the longest of those with the highest epoch.
pub(super) fn newest_metadata(copies: &[MetadataCopy], notes: &mut Vec<String>) -> Option<ClusterImage> {
    let newest = copies.iter().max_by_key(|copy| copy.image.index)?;
    let absent: Vec<_> = newest.voters.iter().filter(|id| copies.iter().all(|copy| copy.node != **id)).collect();
    if 2 * absent.len() > newest.voters.len() {
        notes.push(format!(
            "the copied metadata may be out of date, because the log directories were not specified for most of the \
             controllers (missing node IDs: {}). The metadata comes from controller {}, so the copy lacks any \
             topics, settings and records added after that controller stopped",
            listed(&absent),
            newest.node
        ));
    }
    Some(newest.image.clone())
}

/// The brokers that have every committed record of a partition.
pub(super) fn electable(partition: &PartitionRegistration) -> Vec<BrokerId> {
    let in_sync = [&partition.isr[..], &partition.elr[..]].concat();
    if in_sync.is_empty() { partition.last_known_elr.clone() } else { in_sync }
}

fn last_leader(partition: &PartitionRegistration) -> Option<BrokerId> {
    partition.leader.or(partition.last_known_elr.first().copied())
}

/// Removes and returns the best of the electable `logs`. That is the last leader's log, unless a power failure may have
/// truncated it. Otherwise, it is the longest of those with the highest epoch.
pub(super) fn take_best<L: ReplicaLog>(partition: &PartitionRegistration, logs: &mut Vec<L>) -> Option<L> {
    let leads = |at: &usize| Some(logs[*at].node()) == last_leader(partition);
    let of_leader: Vec<usize> = (0..logs.len()).filter(|at| leads(at) && logs[*at].is_whole()).collect();
    let rivals = if of_leader.is_empty() { (0..logs.len()).collect() } else { of_leader };
    let best = match rivals[..] {
        [only] => only,
        _ => rivals.into_iter().max_by_key(|at| (logs[*at].epoch_and_end(), leads(at)))?,
    };
    Some(logs.swap_remove(best))
}

/// Fails for partitions with no electable replica in `found`, and adds a note for those whose leader's replica is
/// missing. The messages name the `operation` and the `server` that wrote the logs.
pub(super) fn check_found<L: ReplicaLog>(
    source: &ClusterImage,
    found: &FoundLogs<L>,
    operation: &str,
    server: &str,
    notes: &mut Vec<String>,
) -> Result<(), String> {
    let mut missing = Vec::new();
    let mut without_leader = Vec::new();
    for topic in source.topics.iter() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let is_of_leader = |log: &L| last_leader(partition).is_none_or(|id| id == log.node());
            match found.get(&TopicIdPartition { topic: topic.id, partition: index }) {
                Some(logs) if logs.iter().any(is_of_leader) => {}
                Some(_) => without_leader.push(format!("{}-{index}", topic.name)),
                None => {
                    let brokers: Vec<String> = electable(partition).iter().map(ToString::to_string).collect();
                    missing.push(format!("{}-{index} on broker {}", topic.name, brokers.join(" or ")));
                }
            }
        }
    }
    if !without_leader.is_empty() {
        notes.push(format!(
            "some partitions were {operation}ed from a follower, because the leader's log directory was not specified. \
             These partitions may be missing the latest records produced with acks=1. Affected partitions: {}",
            listed(&without_leader)
        ));
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "found no in-sync replica of {} ({}). Specify all log directories of the brokers that host these partitions. \
         If a partition was created just before {server} stopped, its log may not exist yet. In that case, start \
         and stop {server} once, then retry the {operation}",
        counted(missing.len(), "partition"),
        listed(&missing)
    ))
}
