//! Checks where the replicas are once the cluster is at rest, by a search of its own for moves that would help.
//!
//! Invariants checked: a draining broker has only replicas that the rack rule lets no other broker take. After
//! balancing, no replica could go to an emptier rack, and no chain of moves could make a topic more even.

use std::collections::BTreeMap;

use ottla::ids::{BrokerId, TopicIdPartition};
use ottla::metadata::{ClusterImage, Topic};

use super::balancing::{Balances, BalancingPlan};
use super::moves::{MoveChecker, draining, others_in_rack, takers};
use crate::checkers::{Verdict, ensure};

/// A move that the rack rule allows.
struct AllowedMove {
    id: TopicIdPartition,
    from: BrokerId,
    to: BrokerId,
    /// The replica would share its rack with fewer others.
    spreads: bool,
}

pub fn check(image: &ClusterImage, moves: &MoveChecker, plan: &BalancingPlan) -> Verdict {
    for topic in image.topics.iter() {
        let mut allowed = allowed_moves(image, topic);
        let mut verdict = check_drained(image, &allowed);
        if plan.balances != Balances::Never {
            allowed.retain(|allowed| !moves.may_refuse(allowed.id, allowed.to));
            verdict = verdict.and_then(|()| check_spread(&allowed)).and_then(|()| check_even(image, topic, &allowed));
        }
        let replicas = |topic: &Topic| Vec::from_iter(topic.partitions.iter().map(|one| one.replicas.clone()));
        verdict.map_err(|message| format!("at rest, {} is on {:?}: {message}", topic.name, replicas(topic)))?;
    }
    Ok(())
}

fn allowed_moves(image: &ClusterImage, topic: &Topic) -> Vec<AllowedMove> {
    let takers = takers(image);
    let mut allowed = Vec::new();
    for (partition, registration) in (0..).zip(&topic.partitions) {
        let id = TopicIdPartition { topic: topic.id, partition };
        let replicas = &registration.replicas;
        for &from in replicas {
            let crowd = |broker| others_in_rack(image, replicas, from, broker);
            let free = takers.iter().filter(|to| !replicas.contains(to) && crowd(**to) <= crowd(from));
            allowed.extend(free.map(|&to| AllowedMove { id, from, to, spreads: crowd(to) < crowd(from) }));
        }
    }
    allowed
}

fn check_drained(image: &ClusterImage, allowed: &[AllowedMove]) -> Verdict {
    let draining = draining(image);
    let Some(left) = allowed.iter().find(|allowed| draining.contains(&allowed.from)) else { return Ok(()) };
    Err(format!("partition {} could leave the draining broker {} for {}", left.id.partition, left.from.0, left.to.0))
}

fn check_spread(allowed: &[AllowedMove]) -> Verdict {
    let Some(left) = allowed.iter().find(|allowed| allowed.spreads) else { return Ok(()) };
    Err(format!("partition {} could go from {} to {}, in an emptier rack", left.id.partition, left.from.0, left.to.0))
}

/// No broker can pass a replica on, through any others, to one that has two fewer.
fn check_even(image: &ClusterImage, topic: &Topic, allowed: &[AllowedMove]) -> Verdict {
    let count = |id: BrokerId| topic.partitions.iter().filter(|partition| partition.replicas.contains(&id)).count();
    let counts: BTreeMap<BrokerId, usize> = takers(image).into_iter().map(|id| (id, count(id))).collect();
    for (&full, &most) in &counts {
        let mut reached = vec![full];
        while let Some(next) = allowed.iter().find(|one| reached.contains(&one.from) && !reached.contains(&one.to)) {
            ensure(counts[&next.to] + 1 >= most, || {
                format!("broker {} could pass a replica on to {}; they have {counts:?}", full.0, next.to.0)
            })?;
            reached.push(next.to);
        }
    }
    Ok(())
}
