//! Builds the user-facing report of the balancing plan and the moves in progress. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::planner::{MoveBlocker, MovePlan, PlannedMove, plan};
use super::requests::{BalanceGoals, BalancePolicy, draining, run_factor};
use super::usage::ClusterUsage;
use crate::controller::partition_change::without;
use crate::gate::capabilities::explain_missing;
use ottla_admin::balancing::{BalancingReport, BrokerBalance, PartitionMove, ReassignmentBlocker};
use ottla_base::ids::{BrokerId, TopicId, TopicIdPartition};
use ottla_image::ClusterImage;
use ottla_image::balancing::{PartitionNote, balancer_moves};

/// The cluster state and the settings that a report is computed from.
#[derive(Clone, Copy)]
pub struct ReportInputs<'a> {
    pub image: &'a ClusterImage,
    pub goals: &'a BalanceGoals,
    pub policy: &'a BalancePolicy,
    pub usage: &'a ClusterUsage,
    /// The brokers that have been down for longer than a restart takes.
    pub absent: &'a BTreeSet<BrokerId>,
}

/// Computes a plan and returns a report that lists its first `moves_named` moves. The report does not say whether the
/// balancer is waiting.
pub fn report(inputs: ReportInputs<'_>, moves_named: usize) -> BalancingReport {
    let ReportInputs { image, goals, policy, usage, absent } = inputs;
    let plan = plan(image, goals, usage);
    let under_way = under_way(image, usage);
    let all = || plan.moves.iter().chain(under_way.iter().map(|(begun, _)| begun));
    let bytes = all().fold(0_u64, |sum, it| sum.saturating_add(it.bytes.saturating_mul(it.copies() as u64)));
    let pinned = PartitionNote::Pinned.all(image).filter(|_| goals.remembers).map(|(topic, _, _)| topic);
    let pinned = pinned.collect::<BTreeSet<_>>().into_iter().filter_map(|topic| image.topics.by_id(topic));
    BalancingReport {
        is_continuous: policy.is_continuous,
        is_running_once: run_factor(image).is_some(),
        throttle_bytes_per_second: policy.throttle_bytes_per_second,
        resting: None,
        is_gated: false,
        brokers: brokers(image, goals, usage, &plan),
        under_way: under_way.iter().map(|(begun, copied)| partition_move(image, begun, *copied)).collect(),
        planned: plan.moves.iter().take(moves_named).map(|planned| partition_move(image, planned, 0)).collect(),
        partitions_left: all().map(|it| (it.topic, it.index)).collect::<BTreeSet<_>>().len(),
        replicas_left: all().map(PlannedMove::copies).sum(),
        bytes_left: under_way.iter().fold(bytes, |left, (_, copied)| left.saturating_sub(*copied)),
        obstacles: plan
            .blocked_moves
            .iter()
            .map(|(key, partitions)| obstacle(image, goals, absent, *key, partitions))
            .collect(),
        pinned_topics: pinned.map(|topic| topic.name.to_string()).collect(),
    }
}

/// Returns the reassignments started by the controller, each with the bytes copied so far.
fn under_way(image: &ClusterImage, usage: &ClusterUsage) -> Vec<(PlannedMove, u64)> {
    let begun = |(topic, index, _)| {
        let partition = image.topics.by_id(topic)?.partition(index)?;
        let [from, to] = [&partition.adding, &partition.removing].map(|apart| without(&partition.replicas, apart));
        let bytes = usage.partition_bytes(topic, index, partition);
        let copied = partition.adding.first().map_or(bytes, |id| usage.copied_bytes(topic, index, *id).min(bytes));
        // A completed reassignment is still counted until its leader is elected.
        Some((PlannedMove { topic, index, from, to, bytes }, if partition.is_reassigning() { copied } else { 0 }))
    };
    balancer_moves(image).into_iter().filter_map(begun).collect()
}

fn partition_move(image: &ClusterImage, planned: &PlannedMove, copied_bytes: u64) -> PartitionMove {
    let [from, to] = [&planned.from, &planned.to].map(|ids| ids.iter().map(|id| id.0).collect());
    let topic = topic_name(image, planned.topic);
    let partition = planned.index;
    let bytes = planned.bytes;
    PartitionMove { topic, partition, from, to, bytes, copied_bytes }
}

fn topic_name(image: &ClusterImage, topic: TopicId) -> String {
    image.topics.by_id(topic).map(|topic| topic.name.to_string()).unwrap_or_default()
}

fn brokers(image: &ClusterImage, goals: &BalanceGoals, usage: &ClusterUsage, plan: &MovePlan) -> Vec<BrokerBalance> {
    let mut held: BTreeMap<BrokerId, (usize, usize)> = BTreeMap::new();
    for partition in image.topics.iter().flat_map(|topic| &topic.partitions) {
        for id in &partition.replicas {
            let (replicas, leaders) = held.entry(*id).or_default();
            *replicas += 1;
            *leaders += usize::from(partition.leader == Some(*id));
        }
    }
    let draining = draining(image);
    let broker = |(id, (planned_replicas, planned_leaders)): (&BrokerId, &(usize, usize))| {
        let registered = image.brokers.by_id(*id);
        let usage = usage.of(*id);
        let (replicas, leaders) = held.get(id).copied().unwrap_or_default();
        let percent = |(used, all): (u64, u64)| (u128::from(used) * 100).checked_div(all.into()).unwrap_or(100) as u8;
        BrokerBalance {
            id: id.0,
            rack: registered.and_then(|broker| broker.rack.clone()),
            is_registered: registered.is_some(),
            is_active: image.brokers.is_active(*id),
            is_draining: draining.contains(id),
            is_gone: goals.is_gone(image, *id),
            is_cordoned: registered.is_some_and(|broker| !broker.takes_partitions()),
            replicas,
            leaders,
            planned_replicas: *planned_replicas,
            planned_leaders: *planned_leaders,
            log_bytes: usage.map(|usage| usage.log_bytes()),
            disk_percent: usage.and_then(|usage| Some((usage.log_bytes(), usage.capacity()?))).map(percent),
        }
    };
    plan.outcome.iter().map(broker).collect()
}

fn obstacle(
    image: &ClusterImage,
    goals: &BalanceGoals,
    absent: &BTreeSet<BrokerId>,
    (why, broker): (MoveBlocker, Option<BrokerId>),
    partitions: &[TopicIdPartition],
) -> ReassignmentBlocker {
    let percent = goals.disk_percent_max;
    let (kind, text) = match why {
        MoveBlocker::Brokers => (
            "brokers",
            "There are too few brokers: every eligible broker already has a replica. Add a broker or lower the \
             replication factor."
                .to_owned(),
        ),
        MoveBlocker::Capability(id, capability) => ("capability", explain_missing(image, id, capability)),
        MoveBlocker::Racks => (
            "racks",
            "Moving the replicas would leave a partition on fewer racks, or spread it unevenly across racks. Add a \
             broker to the rack that the replicas are leaving, or to a new rack. Alternatively, reassign the \
             partitions manually."
                .to_owned(),
        ),
        MoveBlocker::Room => (
            "room",
            format!(
                "No eligible broker can take the replicas and stay below {percent}% disk usage. Add a broker or disk \
                 space, reduce retention, or raise ottla.balance.disk.percent.max."
            ),
        ),
        MoveBlocker::Offline => (
            "offline",
            "The replicas cannot be moved: their partitions have no leader to copy from. Start a broker that hosts an \
             in-sync replica. If you can accept data loss, run an unclean leader election instead."
                .to_owned(),
        ),
        MoveBlocker::Reassigning => {
            ("reassigning", "The partitions cannot be moved until their manual reassignment completes.".to_owned())
        }
    };
    let is_coming = |id: &BrokerId| !image.brokers.is_active(*id) && image.brokers.by_id(*id).is_some();
    let waits_for_restart = |id: &TopicIdPartition| {
        let partition = image.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
        let mut may_lead = partition.into_iter().flat_map(|it| it.isr.iter().chain(&it.elr).chain(&it.last_known_elr));
        may_lead.any(|id| is_coming(id) && !absent.contains(id))
    };
    ReassignmentBlocker {
        kind: kind.to_owned(),
        broker: broker.map(|id| id.0),
        partitions: partitions.len(),
        example: partitions.first().map(|id| (topic_name(image, id.topic), id.partition)),
        text,
        is_passing: match why {
            MoveBlocker::Reassigning => true,
            MoveBlocker::Offline => partitions.iter().all(waits_for_restart),
            MoveBlocker::Brokers | MoveBlocker::Capability(..) | MoveBlocker::Racks | MoveBlocker::Room => false,
        },
    }
}
