//! The controller requests with which the balancer executes a plan and maintains its notes.
//!
//! Invariants: each reassignment by the balancer adds one replica, and removes at most one after the new one is in
//! sync. So neither completing nor cancelling it shrinks an ISR. A move starts only if the user requests, the brokers
//! and its partition are unchanged since it was planned. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::planner::PlannedMove;
use super::requests::{BalanceGoals, BalancePolicy, end_drains, end_run, pin};
use crate::controller::partition_change::{Election, Plan, without};
use crate::controller::reassignments::{cancel, move_to};
use crate::controller::round::{ControllerRequest, Round};
use crate::gate::capabilities::ReplicaRequirements;
use ottla_base::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_base::sabotage;
use ottla_image::ClusterImage;
use ottla_image::balancing::{
    BalancerNote, MoveReason, PartitionNote, balancer_move_record, balancer_moves, is_balancer_move, join_brokers,
    parse_brokers,
};

/// The maximum number of partition notes that one request deletes.
const NOTE_DELETIONS_MAX: usize = 5000;

/// Ends the moves that are complete or no longer wanted, and updates the balancer's notes.
pub struct ReconcileMoves {
    pub goals: BalanceGoals,
    pub policy: BalancePolicy,
    /// The brokers to which nothing more may be copied.
    pub overfull: Vec<BrokerId>,
    /// The brokers that have been down for longer than a restart takes.
    pub absent: BTreeSet<BrokerId>,
    pub is_pause_over: bool,
    /// True if nothing has moved for so long that a replica may return to a broker that it has left.
    pub clears_history: bool,
}

impl ControllerRequest for ReconcileMoves {
    /// False if the user requests have changed or more notes remain to be deleted. The caller should then retry.
    type Answer = bool;

    fn decide(self, round: &mut Round) -> bool {
        let goals = &self.goals;
        if *goals != BalanceGoals::of(round.image(), &self.policy, goals.gone.clone()) {
            return false;
        }
        for (topic, index, reason) in balancer_moves(round.image()) {
            end_move(round, &self, topic, index, reason);
        }
        let image = round.image();
        let gone = (!goals.is_empty() && !goals.gone.is_empty()).then(|| join_brokers(&goals.gone));
        let mut records = Vec::from_iter(BalancerNote::Gone.change(image, gone));
        records.extend(BalancerNote::Paused.change(image, None).filter(|_| self.is_pause_over));
        records.extend(end_drains(image));
        round.accept(records);
        reconcile_pins(round, goals.balance) && reconcile_members(round, goals, self.clears_history)
    }
}

/// Starts the next reassignment of each of these moves.
pub struct StartMoves {
    pub goals: BalanceGoals,
    pub policy: BalancePolicy,
    /// The brokers that the plan relies on.
    pub open: Vec<BrokerId>,
    pub moves: Vec<PlannedMove>,
}

impl ControllerRequest for StartMoves {
    /// The remainder of each move that was started, or `None` if the plan is out of date.
    type Answer = Option<Vec<PlannedMove>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let image = round.image();
        let are_up = self.open.iter().all(|id| image.brokers.is_active(*id));
        let may_start = self.goals.fits(image, &self.policy)
            && BalancerNote::Paused.of(image).is_none()
            && (are_up || sabotage::on(sabotage::MovedDuringRestart));
        may_start.then(|| self.moves.into_iter().filter_map(|planned| start(round, &self.goals, planned)).collect())
    }
}

/// Ends the balancing run, which has nothing left to move.
pub struct EndRun {
    pub goals: BalanceGoals,
    pub policy: BalancePolicy,
}

impl ControllerRequest for EndRun {
    /// False if another run was requested meanwhile.
    type Answer = bool;

    fn decide(self, round: &mut Round) -> bool {
        let is_same = self.goals.fits(round.image(), &self.policy);
        round.accept(if is_same { end_run(round.image()) } else { Vec::new() });
        is_same
    }
}

/// Cancels a move whose reason no longer applies, whose new broker cannot take the replica, or that has no replica left
/// to copy from. When a move ends, the preferred replica is elected leader.
fn end_move(round: &mut Round, requested: &ReconcileMoves, topic: TopicId, index: PartitionIndex, reason: MoveReason) {
    let image = round.image();
    let goals = &requested.goals;
    let mut change = None;
    if let Ok(mut plan) = round.plan(topic, index) {
        let partition = plan.before;
        let is_wanted = match reason {
            MoveReason::Evacuation => partition.removing.iter().any(|id| goals.is_leaving(image, *id)),
            MoveReason::Drain => !goals.draining.is_empty(),
            MoveReason::Balancing => goals.balance,
        };
        let cannot_take =
            |id: &BrokerId| goals.draining.contains(id) || goals.is_gone(image, *id) || requested.overfull.contains(id);
        let has_failed =
            |id: &BrokerId| image.brokers.by_id(*id).is_some_and(|it| !it.has_online(partition.directory(*id)));
        let may_return = |id: &BrokerId| !requested.absent.contains(id) && !goals.is_gone(image, *id);
        let has_source = partition.leader.is_some() || partition.isr.iter().chain(&partition.elr).any(may_return);
        let goes_on = is_wanted
            && has_source
            && are_capable(image, &plan)
            && !partition.adding.iter().any(|id| cannot_take(id) || has_failed(id));
        if partition.is_reassigning() && (goes_on || cancel(&mut plan).is_err()) {
            return;
        }
        if partition.leader.is_some() {
            plan.election = Election::Preferred;
        }
        change = plan.decide(&image.brokers);
    }
    round.accept(change.into_iter().chain([balancer_move_record(topic, index, None)]).collect());
}

/// Keeps pins only while balancing is enabled. When balancing starts, the partitions that users are reassigning are
/// pinned.
fn reconcile_pins(round: &mut Round, is_on: bool) -> bool {
    if is_on && BalancerNote::On.of(round.image()).is_some() {
        return true;
    }
    round.accept(Vec::from_iter(BalancerNote::On.change(round.image(), None)));
    if !forget(round, PartitionNote::Pinned, |_| true) {
        return false;
    }
    if is_on {
        let image = round.image();
        let mut records = Vec::new();
        for topic in image.topics.iter() {
            let moving = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.is_reassigning());
            let of_users = moving.filter(|(index, _)| !is_balancer_move(image, topic.id, *index));
            records.extend(of_users.filter_map(|(index, _)| pin(image, topic.id, index)));
        }
        records.extend(BalancerNote::On.change(image, Some(String::new())));
        round.accept(records);
    }
    true
}

/// Keeps the history of replica locations only as long as the same set of brokers accepts replicas.
fn reconcile_members(round: &mut Round, goals: &BalanceGoals, clears_history: bool) -> bool {
    let members = (!goals.is_empty()).then(|| join_brokers(&goals.members(round.image())));
    if !clears_history && (members.is_none() || members == BalancerNote::Members.of(round.image())) {
        return true;
    }
    let topics = round.image().topics.clone();
    let is_done = forget(round, PartitionNote::Had, |_| true)
        && forget(round, PartitionNote::Pinned, |topic| topics.by_id(topic).is_none());
    round.accept(Vec::from_iter(BalancerNote::Members.change(round.image(), members.filter(|_| is_done))));
    is_done
}

/// Deletes `note` from the partitions of the topics that `is_meant` selects. Returns false if more remain.
fn forget(round: &mut Round, note: PartitionNote, is_meant: impl Fn(TopicId) -> bool) -> bool {
    let meant = note.all(round.image()).filter(|(topic, _, _)| is_meant(*topic)).take(NOTE_DELETIONS_MAX);
    let records: Vec<_> = meant.map(|(topic, index, _)| note.record(topic, index, None)).collect();
    let is_done = records.len() < NOTE_DELETIONS_MAX;
    round.accept(records);
    is_done
}

/// Starts the next reassignment of a move, and returns the rest. `None` if its partition has changed.
fn start(round: &mut Round, goals: &BalanceGoals, planned: PlannedMove) -> Option<PlannedMove> {
    let image = round.image();
    let PlannedMove { topic, index, .. } = &planned;
    let mut plan = round.plan(*topic, *index).ok()?;
    let is_urgent = planned.from.iter().any(|id| goals.is_leaving(image, *id)) || planned.from.len() < planned.to.len();
    let is_pinned = !is_urgent && PartitionNote::Pinned.of(image, *topic, *index).is_some();
    let is_as_planned = plan.before.replicas == planned.from && !plan.before.is_reassigning() && !is_pinned;
    if plan.before.leader.is_none() || !(is_as_planned || sabotage::on(sabotage::UserMoveOverridden)) {
        return None;
    }
    let target = next_replicas(image, &planned);
    move_to(&mut plan, &target);
    if !are_capable(image, &plan) {
        return None;
    }
    let mut records = Vec::new();
    if plan.adding.is_empty() {
        plan.election = Election::Preferred;
    } else {
        let had = PartitionNote::Had.of(image, *topic, *index);
        let mut had = had.map_or_else(|| planned.from.clone(), |text| parse_brokers(&text).collect());
        had.extend(without(&[&planned.from[..], &plan.adding].concat(), &had));
        records.push(PartitionNote::Had.record(*topic, *index, Some(join_brokers(&had))));
        records.push(balancer_move_record(*topic, *index, Some(reason(image, goals, &plan))));
    }
    if sabotage::on(sabotage::RemovedBeforeAdded) && plan.isr.len() > 1 {
        plan.isr = without(&plan.isr, &plan.removing);
    }
    records.extend(plan.decide(&image.brokers));
    round.accept(records);
    Some(PlannedMove { from: target, ..planned })
}

/// False if a broker that gets a replica lacks a capability: it or the topic may have changed since the plan was made.
fn are_capable(image: &ClusterImage, plan: &Plan<'_>) -> bool {
    let required = ReplicaRequirements::of_moves(image, plan.topic, &plan.before.replicas);
    plan.adding.iter().all(|id| required.unmet_capability(image, *id).is_none())
}

fn reason(image: &ClusterImage, goals: &BalanceGoals, plan: &Plan<'_>) -> MoveReason {
    match plan.removing.iter().any(|id| goals.is_leaving(image, *id)) {
        true => MoveReason::Evacuation,
        false if goals.balance => MoveReason::Balancing,
        false => MoveReason::Drain,
    }
}

/// Returns the replicas after the next reassignment. If several swaps satisfy the rack rule, the one that gains least
/// comes first, because a better one could take the only rack to which another replica may move.
fn next_replicas(image: &ClusterImage, PlannedMove { from, to, .. }: &PlannedMove) -> Vec<BrokerId> {
    let arriving = without(to, from);
    let departing = without(from, to);
    if arriving.len() <= 1 {
        return to.clone();
    }
    let rack = |id: &BrokerId| image.brokers.by_id(*id).map(|broker| &broker.rack);
    let in_rack = |id: &BrokerId, apart: Option<&BrokerId>| {
        from.iter().filter(|other| Some(*other) != apart && rack(other) == rack(id)).count() as i64
    };
    let departures = departing.iter().map(Some).chain((arriving.len() > departing.len()).then_some(None));
    let exchanges = departures.flat_map(|old| arriving.iter().map(move |new| (old, new)));
    let crowding = |(old, new): &(Option<&BrokerId>, &BrokerId)| {
        let worse = old.map_or(0, |old| in_rack(new, Some(old)) - in_rack(old, Some(old)));
        let leaves_rack = old.is_none_or(|old| rack(old) != rack(new));
        (worse.max(0), old.is_none(), leaves_rack, Reverse(worse), in_rack(new, *old))
    };
    let Some((old, new)) = exchanges.min_by_key(crowding) else { return to.clone() };
    let mut next = from.clone();
    match next.iter_mut().find(|id| Some(&**id) == old) {
        Some(place) => *place = *new,
        None => next.push(*new),
    }
    next
}
