//! The server-side assignors of consumer groups, which choose the partitions of each member (pure).
//!
//! `uniform` balances the number of partitions and moves as few as possible. `range` assigns consecutive partitions,
//! and gives a member the same partition numbers in topics of the same size.
//!
//! Invariants: every partition of a subscribed topic goes to exactly one member that subscribes to it. The same input
//! gives the same output: ties are broken by the order of member ids and topic ids.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use crate::group::partitions::PartitionSet;
use crate::group::requests::InstanceId;
use ottla_base::ids::{PartitionIndex, TopicId, TopicIdPartition};

/// The maximum number of balancing rounds for members with different subscriptions.
const BALANCE_ROUNDS: usize = 16;

/// An assignor's input for one member.
#[derive(Clone, Debug)]
pub struct AssignorMember {
    pub instance_id: Option<InstanceId>,
    /// The existing topics that the member subscribes to.
    pub topics: Arc<BTreeSet<TopicId>>,
    /// The member's previous target assignment.
    pub before: Arc<PartitionSet>,
}

/// The number of partitions of each subscribed topic.
pub type TopicSizes = BTreeMap<TopicId, PartitionIndex>;

/// An assignor function. It takes the members sorted by id, and returns their target assignments in the same order.
pub type ConsumerAssignor = fn(&[AssignorMember], &TopicSizes) -> Vec<PartitionSet>;

pub fn assignor(name: &str) -> Option<ConsumerAssignor> {
    // Kafka also accepts the class names of its assignors.
    match name.rsplit('.').next() {
        Some("uniform" | "UniformAssignor") => Some(uniform),
        Some("range" | "RangeAssignor") => Some(range),
        _ => None,
    }
}

fn at(topic: TopicId, partition: PartitionIndex) -> TopicIdPartition {
    TopicIdPartition { topic, partition }
}

fn range(members: &[AssignorMember], topics: &TopicSizes) -> Vec<PartitionSet> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|index| (members[*index].instance_id.is_none(), &members[*index].instance_id));
    let mut targets = vec![PartitionSet::new(); members.len()];
    for (topic, size) in topics {
        let subscribers: Vec<usize> =
            order.iter().copied().filter(|index| members[*index].topics.contains(topic)).collect();
        let count = PartitionIndex::try_from(subscribers.len()).unwrap_or(PartitionIndex::MAX).max(1);
        let each = size / count;
        let more = size % count;
        let mut next = 0;
        for (place, index) in (0..).zip(subscribers) {
            let end = next + each + PartitionIndex::from(place < more);
            targets[index].extend((next..end).map(|partition| at(*topic, partition)));
            next = end;
        }
    }
    targets
}

pub fn uniform(members: &[AssignorMember], topics: &TopicSizes) -> Vec<PartitionSet> {
    match members.split_first() {
        None => Vec::new(),
        Some((first, others)) if others.iter().all(|member| member.topics == first.topics) => {
            uniform_homogeneous(members, topics)
        }
        Some(_) => Balance::new(members, topics).targets,
    }
}

/// Uniform assignment for the case in which all members subscribe to the same topics.
fn uniform_homogeneous(members: &[AssignorMember], topics: &TopicSizes) -> Vec<PartitionSet> {
    let mut free: PartitionSet =
        topics.iter().flat_map(|(topic, size)| (0..*size).map(|partition| at(*topic, partition))).collect();
    let each = free.len() / members.len();
    let mut more = free.len() % members.len();
    let mut targets = Vec::with_capacity(members.len());
    let mut rooms = Vec::new();
    for (index, member) in members.iter().enumerate() {
        let takes_more = more > 0;
        let most = each + usize::from(takes_more);
        let kept: PartitionSet =
            member.before.iter().filter(|partition| free.contains(partition)).take(most).copied().collect();
        kept.iter().for_each(|partition| _ = free.remove(partition));
        let mut room = most - kept.len();
        // An extra partition goes to a member that already has it, unless every remaining member has to take one.
        let gives_back = takes_more && room > 0 && members.len() - index > more;
        room -= usize::from(gives_back);
        more -= usize::from(takes_more && !gives_back);
        if room > 0 {
            rooms.push((index, room));
        }
        targets.push(kept);
    }
    let mut free = free.into_iter();
    for (index, room) in rooms {
        targets[index].extend(free.by_ref().take(room));
    }
    targets
}

/// Members ordered by their number of partitions.
type Load = BTreeSet<(usize, usize)>;

/// Computes target assignments for members with different subscriptions.
struct Balance {
    targets: Vec<PartitionSet>,
}

impl Balance {
    fn new(members: &[AssignorMember], topics: &TopicSizes) -> Balance {
        let exists =
            |partition: &TopicIdPartition| topics.get(&partition.topic).is_some_and(|size| partition.partition < *size);
        let keep = |member: &AssignorMember| {
            let kept = member.before.iter().filter(|at| member.topics.contains(&at.topic) && exists(at));
            kept.copied().collect()
        };
        let mut balance = Balance { targets: members.iter().map(keep).collect() };
        let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            member.topics.iter().for_each(|topic| subscribers.entry(*topic).or_default().push(index));
        }
        let mut order: Vec<(&TopicId, &PartitionIndex)> =
            topics.iter().filter(|(topic, _)| subscribers.contains_key(topic)).collect();
        // Topics with the most partitions per subscriber come first, because they leave the least choice.
        order.sort_by_key(|(topic, size)| {
            let count = subscribers[topic].len();
            (Reverse(usize::try_from(**size).unwrap_or(0) / count), count, **topic)
        });
        balance.assign_unassigned(&order, &subscribers);
        for _ in 0..BALANCE_ROUNDS {
            let moved = order.iter().filter(|(topic, _)| balance.level(**topic, &subscribers[topic])).count();
            if moved == 0 {
                break;
            }
        }
        balance
    }

    /// Assigns each unassigned partition to the subscriber with the fewest partitions.
    fn assign_unassigned(
        &mut self,
        order: &[(&TopicId, &PartitionIndex)],
        subscribers: &BTreeMap<TopicId, Vec<usize>>,
    ) {
        let kept: PartitionSet = self.targets.iter().flatten().copied().collect();
        for (topic, size) in order {
            let load = |index: &usize| Reverse((self.targets[*index].len(), *index));
            let mut least: BinaryHeap<_> = subscribers[topic].iter().map(load).collect();
            for partition in (0..**size).map(|partition| at(**topic, partition)).filter(|at| !kept.contains(at)) {
                let Some(Reverse((count, index))) = least.pop() else { break };
                self.targets[index].insert(partition);
                least.push(Reverse((count + 1, index)));
            }
        }
    }

    /// Moves partitions of a topic from the subscribers with the most partitions to those with the fewest. False if
    /// there was nothing to move.
    fn level(&mut self, topic: TopicId, subscribers: &[usize]) -> bool {
        let has_one =
            |target: &PartitionSet| target.range(at(topic, 0)..=at(topic, PartitionIndex::MAX)).next().is_some();
        let mut all: Load = subscribers.iter().map(|index| (self.targets[*index].len(), *index)).collect();
        let mut owners: Load = all.iter().copied().filter(|(_, index)| has_one(&self.targets[*index])).collect();
        let mut has_moved = false;
        while let (Some(most), Some(least)) = (owners.last().copied(), all.first().copied()) {
            if most.0 < least.0 + 2 {
                break;
            }
            let last = self.targets[most.1].range(at(topic, 0)..=at(topic, PartitionIndex::MAX)).next_back().copied();
            let Some(partition) = last else { break };
            self.targets[most.1].remove(&partition);
            self.targets[least.1].insert(partition);
            for (count, index) in [most, least] {
                all.remove(&(count, index));
                owners.remove(&(count, index));
                let target = &self.targets[index];
                all.insert((target.len(), index));
                if has_one(target) {
                    owners.insert((target.len(), index));
                }
            }
            has_moved = true;
        }
        has_moved
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn members(subscriptions: &[&[u128]], before: &[PartitionSet]) -> Vec<AssignorMember> {
        let member = |(index, topics): (usize, &&[u128])| AssignorMember {
            instance_id: None,
            topics: Arc::new(topics.iter().copied().map(KafkaUuid).collect()),
            before: Arc::new(before.get(index).cloned().unwrap_or_default()),
        };
        subscriptions.iter().enumerate().map(member).collect()
    }

    fn sizes(topics: &[(u128, PartitionIndex)]) -> TopicSizes {
        topics.iter().map(|(topic, size)| (KafkaUuid(*topic), *size)).collect()
    }

    fn counts(targets: &[PartitionSet]) -> Vec<usize> {
        targets.iter().map(BTreeSet::len).collect()
    }

    fn moved(before: &[PartitionSet], after: &[PartitionSet]) -> usize {
        before.iter().zip(after).map(|(before, after)| before.difference(after).count()).sum()
    }

    #[test]
    fn ranges_are_consecutive() {
        let mut three = members(&[&[1, 2], &[1, 2], &[1]], &[]);
        three[2].instance_id = Some("i".into());
        let targets = range(&three, &sizes(&[(1, 4), (2, 3)]));
        let of = |topic, partitions: &[i32]| partitions.iter().map(move |at| (topic, *at)).collect::<Vec<_>>();
        let shown: Vec<Vec<(u128, i32)>> =
            targets.iter().map(|target| target.iter().map(|at| (at.topic.0, at.partition)).collect()).collect();
        let expected = [[of(1, &[2]), of(2, &[0, 1])].concat(), [of(1, &[3]), of(2, &[2])].concat(), of(1, &[0, 1])];
        assert_eq!(shown, expected, "a static member comes first");
    }

    #[test]
    fn uniform_moves_no_more_than_it_must() {
        let topics = sizes(&[(1, 5), (2, 5)]);
        let all: &[u128] = &[1, 2];
        let three = uniform(&members(&[all; 3], &[]), &topics);
        assert_eq!(counts(&three), [3, 3, 4]);
        assert_eq!(uniform(&members(&[all; 3], &three), &topics), three, "a balanced target stays");
        let four = uniform(&members(&[all; 4], &three), &topics);
        assert_eq!((counts(&four).iter().sum::<usize>(), moved(&three, &four[..3])), (10, 2));
        let two = uniform(&members(&[all; 2], &three[..2]), &topics);
        assert_eq!((counts(&two), moved(&three[..2], &two)), (vec![5, 5], 0));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

        #[test]
        fn every_partition_has_one_owner_that_subscribes(
            topics in proptest::collection::btree_map(1u128..6, 0i32..8, 1..5),
            rounds in proptest::collection::vec(
                proptest::collection::vec(proptest::collection::vec(1u128..6, 0..5), 1..7), 1..4),
        ) {
            let topics: TopicSizes = topics.into_iter().map(|(topic, size)| (KafkaUuid(topic), size)).collect();
            for (assign, is_balanced) in [(uniform as ConsumerAssignor, true), (range, false)] {
                let mut before = Vec::new();
                for subscriptions in &rounds {
                    let subscriptions: Vec<Vec<u128>> = subscriptions.iter().map(|subscribed| {
                        subscribed.iter().copied().filter(|topic| topics.contains_key(&KafkaUuid(*topic))).collect()
                    }).collect();
                    let subscriptions: Vec<&[u128]> = subscriptions.iter().map(Vec::as_slice).collect();
                    let group = members(&subscriptions, &before);
                    let used: TopicSizes = topics.iter().filter(|(topic, _)| {
                        group.iter().any(|member| member.topics.contains(topic))
                    }).map(|(topic, size)| (*topic, *size)).collect();
                    let targets = assign(&group, &used);
                    let mut seen = PartitionSet::new();
                    for (member, target) in group.iter().zip(&targets) {
                        for partition in target {
                            prop_assert!(member.topics.contains(&partition.topic));
                            prop_assert!(seen.insert(*partition), "two owners of {partition:?}");
                        }
                    }
                    prop_assert_eq!(seen.len(), used.values().sum::<i32>() as usize);
                    if is_balanced && group.iter().all(|member| member.topics == group[0].topics) {
                        let counts = counts(&targets);
                        prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{counts:?}");
                    }
                    before = targets;
                }
            }
        }
    }
}
