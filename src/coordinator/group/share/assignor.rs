//! The `simple` assignor of share groups, in which several members may read the same partition (pure).
//!
//! Invariants: every partition of a subscribed topic is assigned to a member, and every member that can have a
//! partition gets one. The same input gives the same output, and members keep their previous partitions where possible.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::partitions::PartitionSet;
use ottla_base::ids::{TopicId, TopicIdPartition};

/// The assignor's input for one member.
pub struct ShareAssignorMember {
    pub topics: Arc<BTreeSet<TopicId>>,
    /// The member's previous target assignment.
    pub before: Arc<PartitionSet>,
}

/// Returns the target assignments, in the order of `members`. `partitions` are the partitions that can be read.
pub fn simple(members: &[ShareAssignorMember], partitions: &PartitionSet) -> Vec<PartitionSet> {
    let Some((first, others)) = members.split_first() else { return Vec::new() };
    let everyone: Vec<usize> = (0..members.len()).collect();
    let mut targets = vec![PartitionSet::new(); members.len()];
    if others.iter().all(|member| member.topics == first.topics) {
        let wanted = partitions.iter().copied().filter(|at| first.topics.contains(&at.topic)).collect();
        distribute(members, &everyone, &wanted, &mut targets);
        return targets;
    }
    let mut by_topic: BTreeMap<TopicId, Vec<TopicIdPartition>> = BTreeMap::new();
    partitions.iter().for_each(|partition| by_topic.entry(partition.topic).or_default().push(*partition));
    for (topic, partitions) in by_topic {
        let subscribers: Vec<usize> =
            everyone.iter().copied().filter(|index| members[*index].topics.contains(&topic)).collect();
        distribute(members, &subscribers, &partitions.into_iter().collect(), &mut targets);
    }
    targets
}

/// Distributes `partitions` among the members at the indexes in `subscribers`.
fn distribute(
    members: &[ShareAssignorMember],
    subscribers: &[usize],
    partitions: &PartitionSet,
    targets: &mut [PartitionSet],
) {
    if subscribers.is_empty() || partitions.is_empty() {
        return;
    }
    // Compute the number of members per partition, and of partitions per member.
    let sharing = subscribers.len().div_ceil(partitions.len());
    let until = |place: usize| (place * sharing * partitions.len()).div_ceil(subscribers.len());
    let mut rooms: Vec<usize> = (0..subscribers.len()).map(|place| until(place + 1) - until(place)).collect();
    let mut missing: BTreeMap<TopicIdPartition, usize> = partitions.iter().map(|at| (*at, sharing)).collect();
    for (place, index) in subscribers.iter().enumerate() {
        for partition in members[*index].before.iter() {
            let Some(open) = missing.get_mut(partition).filter(|open| **open > 0) else { continue };
            if rooms[place] == 0 {
                break;
            }
            (*open, rooms[place]) = (*open - 1, rooms[place] - 1);
            targets[*index].insert(*partition);
        }
    }
    let mut next = 0;
    for (partition, open) in missing {
        for _ in 0..open {
            let places = (0..subscribers.len()).map(|step| (next + step) % subscribers.len());
            let has_place = |place: &usize| rooms[*place] > 0 && !targets[subscribers[*place]].contains(&partition);
            let Some(place) = places.into_iter().find(has_place) else { break };
            rooms[place] -= 1;
            targets[subscribers[place]].insert(partition);
            next = place + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn partitions(topics: &[(u128, i32)]) -> PartitionSet {
        let of_topic = |(topic, size): &(u128, i32)| {
            let topic = KafkaUuid(*topic);
            (0..*size).map(move |partition| TopicIdPartition { topic, partition }).collect::<Vec<_>>()
        };
        topics.iter().flat_map(of_topic).collect()
    }

    fn members(subscriptions: &[Vec<u128>], before: &[PartitionSet]) -> Vec<ShareAssignorMember> {
        let member = |(index, topics): (usize, &Vec<u128>)| ShareAssignorMember {
            topics: Arc::new(topics.iter().copied().map(KafkaUuid).collect()),
            before: Arc::new(before.get(index).cloned().unwrap_or_default()),
        };
        subscriptions.iter().enumerate().map(member).collect()
    }

    #[test]
    fn members_share_partitions_once_there_are_more_of_them() {
        let counts = |members_count: usize, size: i32| {
            let targets = simple(&members(&vec![vec![1]; members_count], &[]), &partitions(&[(1, size)]));
            targets.iter().map(PartitionSet::len).collect::<Vec<_>>()
        };
        assert_eq!(counts(2, 5), [3, 2]);
        assert_eq!(counts(4, 2), [1, 1, 1, 1]);
        assert_eq!(counts(3, 2), [2, 1, 1], "each partition has two members");
        assert_eq!(counts(3, 0), [0, 0, 0]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

        #[test]
        fn nothing_is_left_out(
            sizes in proptest::collection::vec(1i32..7, 1..4),
            rounds in proptest::collection::vec(proptest::collection::vec(any::<bool>(), 1..9), 1..4),
        ) {
            let topics: Vec<(u128, i32)> = (1..).zip(sizes).collect();
            let all = partitions(&topics);
            let everything: Vec<u128> = topics.iter().map(|(topic, _)| *topic).collect();
            let mut before = Vec::new();
            for subscriptions in &rounds {
                let wants = |wants_all: &bool| if *wants_all { everything.clone() } else { vec![1] };
                let group = members(&subscriptions.iter().map(wants).collect::<Vec<_>>(), &before);
                let targets = simple(&group, &all);
                for (member, target) in group.iter().zip(&targets) {
                    prop_assert!(target.iter().all(|at| member.topics.contains(&at.topic) && all.contains(at)));
                    prop_assert!(!target.is_empty(), "a member is idle");
                }
                let read: PartitionSet = targets.iter().flatten().copied().collect();
                let is_wanted = |at: &TopicIdPartition| group.iter().any(|member| member.topics.contains(&at.topic));
                let wanted: PartitionSet = all.iter().copied().filter(is_wanted).collect();
                prop_assert_eq!(&read, &wanted);
                let again = members(&subscriptions.iter().map(wants).collect::<Vec<_>>(), &targets);
                prop_assert_eq!(&simple(&again, &all), &targets, "a target stays while nothing changes");
                before = targets;
            }
        }
    }
}
