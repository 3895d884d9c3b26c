//! Replica placement for new partitions.
//!
//! The brokers are arranged in a ring in which neighbours are in different racks where possible. Leaders are assigned
//! round-robin along the ring. Followers are the next brokers on the ring, preferring the racks in which the partition
//! has the fewest replicas. Each time every broker has become a leader once, the followers start one position further
//! on, so that the partitions of one leader have different followers, and brokers in racks of equal size get the same
//! number of replicas. Brokers that are shutting down, are draining, accept no partitions or lack a capability are
//! skipped. Fenced and full brokers are chosen last.
//!
//! Invariants: the same arguments give the same result; no broker appears twice in a partition; no leader is fenced.
//! Pure.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::controller::balancing::requests::draining;
use crate::gate::capabilities::ReplicaRequirements;
use ottla_admin::balancing::DRAIN_BROKERS;
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_image::ClusterImage;
use ottla_image::balancing::join_brokers;
use ottla_image::brokers::Broker;
use ottla_image::partitions::directory;

/// Chooses `factor` replicas for each of `partitions`, preferred leader first. The error message matches Kafka's
/// (`StripedReplicaPlacer`).
pub fn place_in(
    image: &ClusterImage,
    required: &ReplicaRequirements,
    partitions: Range<PartitionIndex>,
    factor: i16,
    seed: u64,
) -> Result<Vec<Vec<BrokerId>>, String> {
    let draining = draining(image);
    let staying = || image.brokers.iter().filter(|broker| !draining.contains(&broker.id));
    let capable: Vec<_> =
        staying().filter(|broker| required.unmet_capability(image, broker.id).is_none()).cloned().collect();
    place(&capable, partitions, factor, seed).map_err(|why| {
        let drained = format!(
            "Brokers that are being drained ({DRAIN_BROKERS}) get no new replicas: {}.",
            join_brokers(&draining)
        );
        let incapable = required.check(image, staying().map(|broker| broker.id)).err();
        [Some(why), (!draining.is_empty()).then_some(drained), incapable]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(" ")
    })
}

fn place(
    brokers: &[Arc<Broker>],
    partitions: Range<PartitionIndex>,
    factor: i16,
    seed: u64,
) -> Result<Vec<Vec<BrokerId>>, String> {
    let usable = brokers.iter().filter(|broker| broker.takes_partitions() && is_staying(broker));
    let has_space = |broker: &Broker| !broker.cordoned_dirs.contains(&directory::ALL_FULL);
    let are_all_full = !usable.clone().any(|broker| !broker.fenced && has_space(broker));
    let (unfenced, fenced): (Vec<&Broker>, Vec<&Broker>) =
        usable.map(|broker| &**broker).partition(|broker| !broker.fenced && (are_all_full || has_space(broker)));
    let wanted = usize::try_from(factor).unwrap_or(0);
    if wanted == 0 {
        return Err(format!("Invalid replication factor {factor}: the replication factor must be positive."));
    }
    if unfenced.is_empty() {
        return Err("All brokers are currently fenced, or have all their log directories cordoned.".into());
    }
    let registered = unfenced.len() + fenced.len();
    if wanted > registered {
        return Err(format!(
            "The target replication factor of {factor} cannot be reached because only {registered} broker(s) are \
             registered or some brokers have all their log directories cordoned."
        ));
    }
    let leaders = ring(&unfenced);
    let spare = ring(&fenced);
    let start = (seed % leaders.len() as u64) as usize;
    Ok(partitions.map(|index| one(&leaders, &spare, start, index as usize, wanted)).collect())
}

/// False for a broker in controlled shutdown. Once it is fenced it may have restarted.
fn is_staying(broker: &Broker) -> bool {
    broker.fenced || broker.shutting_down.is_none()
}

/// Orders the brokers by taking one from each rack in turn.
fn ring<'a>(brokers: &[&'a Broker]) -> Vec<&'a Broker> {
    let mut racks: BTreeMap<Option<&str>, Vec<&Broker>> = BTreeMap::new();
    for broker in brokers {
        racks.entry(broker.rack.as_deref()).or_default().push(broker);
    }
    let deepest = racks.values().map(Vec::len).max().unwrap_or(0);
    (0..deepest).flat_map(|row| racks.values().filter_map(move |rack| rack.get(row).copied())).collect()
}

/// Chooses the replicas of partition `index` of a topic whose first partition is led by the broker at position `start`
/// on the ring.
fn one(leaders: &[&Broker], spare: &[&Broker], start: usize, index: usize, wanted: usize) -> Vec<BrokerId> {
    let leader_at = (start + index) % leaders.len();
    let others = leaders.len() - 1;
    let round = index / leaders.len();
    let followers = (0..others).map(|step| {
        let shifted = (step + round) % others;
        leaders[(leader_at + 1 + shifted) % leaders.len()]
    });
    let mut chosen = vec![leaders[leader_at]];
    pick_across_racks(&mut chosen, followers.collect(), wanted);
    pick_across_racks(&mut chosen, spare.to_vec(), wanted);
    chosen.iter().map(|broker| broker.id).collect()
}

/// Takes from `candidates` until `wanted` brokers are chosen, always picking the first candidate in the least used
/// racks.
fn pick_across_racks<'a>(chosen: &mut Vec<&'a Broker>, mut candidates: Vec<&'a Broker>, wanted: usize) {
    while chosen.len() < wanted && !candidates.is_empty() {
        let in_rack = |candidate: &Broker| chosen.iter().filter(|broker| broker.rack == candidate.rack).count();
        let least = (0..candidates.len()).min_by_key(|at| in_rack(candidates[*at])).unwrap_or(0);
        chosen.push(candidates.remove(least));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn registered(brokers: impl IntoIterator<Item = Broker>) -> Vec<Arc<Broker>> {
        brokers.into_iter().map(Arc::new).collect()
    }

    fn cluster(rows: &[(i32, &str, bool)]) -> Vec<Arc<Broker>> {
        registered(rows.iter().map(|(id, rack, fenced)| {
            let rack = (!rack.is_empty()).then(|| (*rack).to_owned());
            Broker { rack, fenced: *fenced, ..Broker::plain(*id) }
        }))
    }

    fn ids(rows: &[&[i32]]) -> Vec<Vec<BrokerId>> {
        rows.iter().map(|row| row.iter().map(|id| BrokerId(*id)).collect()).collect()
    }

    #[test]
    fn leaders_take_turns_and_followers_move_on() {
        let brokers = cluster(&[(1, "", false), (2, "", false), (3, "", false)]);
        let placed = place(&brokers, 0..6, 2, 0).unwrap();
        assert_eq!(placed, ids(&[&[1, 2], &[2, 3], &[3, 1], &[1, 3], &[2, 1], &[3, 2]]));
        assert_eq!(place(&brokers, 0..1, 2, 1).unwrap(), ids(&[&[2, 3]]), "the seed chooses who is first");
        assert_eq!(place(&brokers, 4..6, 2, 0).unwrap(), placed[4..], "growing goes on where creating stopped");
    }

    #[test]
    fn replicas_spread_over_racks() {
        let brokers = cluster(&[
            (1, "a", false),
            (2, "a", false),
            (3, "b", false),
            (4, "b", false),
            (5, "c", false),
            (6, "c", false),
        ]);
        let rack_of = |id: &BrokerId| brokers.iter().find(|broker| broker.id == *id).unwrap().rack.clone();
        for replicas in place(&brokers, 0..60, 3, 17).unwrap() {
            assert_eq!(replicas.iter().map(rack_of).collect::<BTreeSet<_>>().len(), 3, "{replicas:?}");
        }
        let led =
            place(&brokers, 0..60, 3, 5).unwrap().into_iter().filter(|replicas| replicas[0] == BrokerId(4)).count();
        assert_eq!(led, 10);
    }

    #[test]
    fn racks_of_one_size_share_evenly_for_every_seed() {
        let brokers = cluster(&[(0, "a", false), (1, "a", false), (2, "b", false), (3, "b", false)]);
        for seed in 0..8 {
            let placed = place(&brokers, 0..8, 2, seed).unwrap();
            for id in (0..4).map(BrokerId) {
                assert_eq!(placed.iter().flatten().filter(|replica| **replica == id).count(), 4, "{seed}: {placed:?}");
            }
        }
    }

    #[test]
    fn fenced_brokers_follow_only_if_needed() {
        let brokers = cluster(&[(1, "", false), (2, "", true), (3, "", false)]);
        for replicas in place(&brokers, 0..10, 2, 3).unwrap() {
            assert!(!replicas.contains(&BrokerId(2)));
        }
        for replicas in place(&brokers, 0..10, 3, 3).unwrap() {
            assert_eq!(replicas[2], BrokerId(2));
        }
    }

    #[test]
    fn full_brokers_lead_only_if_all_are_full() {
        let full = |id| Broker { cordoned_dirs: vec![directory::ALL_FULL], ..Broker::plain(id) };
        let brokers = registered([full(1), Broker::plain(2)]);
        assert_eq!(place(&brokers, 0..2, 2, 0).unwrap(), ids(&[&[2, 1], &[2, 1]]));
        assert_eq!(place(&registered([full(1), full(2)]), 0..2, 1, 0).unwrap(), ids(&[&[1], &[2]]));
    }

    #[test]
    fn more_replicas_than_racks_are_spread_evenly() {
        let rows = [(1, "a"), (2, "a"), (3, "a"), (4, "b"), (5, "b"), (6, "b")];
        let brokers = cluster(&rows.map(|(id, rack)| (id, rack, false)));
        for replicas in place(&brokers, 0..60, 4, 3).unwrap() {
            let in_a = replicas.iter().filter(|id| id.0 <= 3).count();
            assert_eq!((in_a, replicas.iter().collect::<BTreeSet<_>>().len()), (2, 4), "{replicas:?}");
        }
    }

    #[test]
    fn brokers_that_shut_down_or_are_cordoned_are_passed_over() {
        let dir = || vec![ottla_base::ids::KafkaUuid(1000)];
        let brokers = registered([
            Broker::plain(1),
            Broker { shutting_down: Some(7), ..Broker::plain(2) },
            Broker { log_dirs: dir(), cordoned_dirs: dir(), ..Broker::plain(3) },
        ]);
        assert_eq!(place(&brokers, 0..2, 1, 1).unwrap(), ids(&[&[1], &[1]]));
        assert!(place(&brokers, 0..1, 2, 1).is_err());
    }

    #[test]
    fn refusals_are_kafkas() {
        let one = cluster(&[(1, "", false)]);
        let too_many = "The target replication factor of 3 cannot be reached because only 1 broker(s) are registered \
                        or some brokers have all their log directories cordoned.";
        assert_eq!(place(&one, 0..1, 3, 0), Err(too_many.into()));
        let fenced = cluster(&[(1, "", true)]);
        let none = "All brokers are currently fenced, or have all their log directories cordoned.";
        assert_eq!(place(&fenced, 0..1, 1, 0), Err(none.into()));
        assert!(place(&one, 0..1, 0, 0).is_err());
    }
}
