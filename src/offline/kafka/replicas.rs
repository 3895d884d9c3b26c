//! Which replica of a partition is copied.
//!
//! Invariant: only a replica that the controller could elect cleanly is chosen, so no committed record is missing.
//! Replicas are compared by epochs and offsets, never by bytes: each rolls and compacts by itself. Pure.

use ottla_base::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_metadata::PartitionRegistration;

/// Most partitions that an error names.
const NAMED_MAX: usize = 5;

/// The log of one replica.
pub(super) trait ReplicaLog {
    fn node(&self) -> BrokerId;
    /// True if its broker stopped in good order, and so has lost nothing.
    fn is_whole(&self) -> bool;
    /// Its last leader epoch and its end; `None` if it is damaged. It may have to be read for that.
    fn epoch_and_end(&self) -> Option<(LeaderEpoch, Offset)>;
}

/// The brokers that have every committed record of a partition.
pub(super) fn electable(partition: &PartitionRegistration) -> Vec<BrokerId> {
    let in_sync = [&partition.isr[..], &partition.elr[..]].concat();
    if in_sync.is_empty() { partition.last_known_elr.clone() } else { in_sync }
}

pub(super) fn last_leader(partition: &PartitionRegistration) -> Option<BrokerId> {
    partition.leader.or(partition.last_known_elr.first().copied())
}

/// Takes the best out of electable `logs`: that of the last leader, unless a power cut may have shortened it; then the
/// one with the highest epoch, and of those the longest.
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

/// Refuses partitions, each with its name, of which no electable replica is at hand.
pub(super) fn refuse_missing(missing: &[(String, &PartitionRegistration)]) -> Result<(), String> {
    if missing.is_empty() {
        return Ok(());
    }
    let named = missing.iter().take(NAMED_MAX).map(|(name, partition)| {
        let brokers: Vec<String> = electable(partition).iter().map(ToString::to_string).collect();
        format!("{name} on broker {}", brokers.join(" or "))
    });
    let more = if missing.len() > NAMED_MAX { ", ..." } else { "" };
    Err(format!(
        "the directories hold no in-sync replica of {} partitions ({}{more}). Name all log directories of those \
         brokers. If a broker stopped before it had created a new partition, start the cluster once more",
        missing.len(),
        named.collect::<Vec<_>>().join(", ")
    ))
}
