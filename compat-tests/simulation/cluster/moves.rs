//! Checks what the controller moves by itself, on the sequence of images. It knows nothing of the planner.
//!
//! Invariants checked: a move adds at most one replica and removes at most one; it keeps the rack rule; it brings no
//! replica back; it lowers no ISR; it does not start while a broker restarts; a user's reassignment is not touched.
//!
//! One step of the image may hold several decisions. What is forbidden must hold both before and after the step.

use std::collections::{BTreeMap, BTreeSet};

use ottla::ids::{BrokerId, TopicIdPartition};
use ottla::metadata::{ClusterImage, PartitionRegistration, ResourceKind, is_own_move as is_balancer_move};
use ottla_admin::balancing::{BALANCE_ONCE, DRAIN_BROKERS};

use super::balancing::GONE_MS;
use crate::checkers::{TopicPartition, Verdict, ensure};
use crate::run_state::RunState;

/// At rest, no partition has changed for so long. No broker has, nor the controller, for longer than continuous
/// balancing waits.
const PARTITIONS_STILL_MS: u64 = 4_000;
const BROKERS_STILL_MS: u64 = 14_000;
/// No fault holds an order up for longer.
const ORDER_DELAY_MAX_MS: u64 = 15_000;

/// The replicas that a user asks for; `None` cancels.
pub type UserRequest = (TopicPartition, Option<Vec<BrokerId>>);

/// What is known of the moves so far, and of what clients have asked for.
#[derive(Default)]
pub struct MoveChecker {
    /// Without an answer so far: each may take effect at any time.
    user_requests: Vec<UserRequest>,
    /// When the runs were ordered that have no answer.
    runs_unanswered: Vec<u64>,
    /// The partitions that a user has reassigned, and when that was last so.
    pinned: BTreeMap<TopicIdPartition, u64>,
    /// When the last run was asked for that was accepted. What lies before it is forgotten.
    run_asked_ms: u64,
    /// The brokers that partitions have left, as far as the controller must remember.
    departures: BTreeSet<(TopicIdPartition, BrokerId)>,
    /// The brokers that it may remember for a partition, and since when.
    visits: BTreeMap<(TopicIdPartition, BrokerId), u64>,
    restarts: BTreeMap<BrokerId, Restart>,
    partitions_changed_ms: u64,
    brokers_changed_ms: u64,
}

/// A broker that is down, or has not caught up since.
struct Restart {
    since_ms: u64,
    /// The partitions in whose ISR it has not been since.
    behind: BTreeSet<TopicIdPartition>,
}

/// One step of one partition.
struct Change<'a> {
    id: TopicIdPartition,
    topic: &'a str,
    was: &'a PartitionRegistration,
    now: &'a PartitionRegistration,
}

/// One step of the image.
struct Step<'a> {
    before: &'a ClusterImage,
    after: &'a ClusterImage,
    run: &'a RunState,
}

impl MoveChecker {
    /// A user is about to send this request.
    pub fn user_asks(&mut self, request: &UserRequest) {
        self.user_requests.push(request.clone());
    }

    /// The request was answered, and the checker has seen its effect.
    pub fn user_was_answered(&mut self) {
        self.user_requests.pop();
    }

    /// A run is about to be ordered.
    pub fn run_asked(&mut self, now_ms: u64) {
        self.runs_unanswered.push(now_ms);
    }

    /// That order, sent at `requested_ms`, was accepted, and the checker has seen its effect.
    pub fn run_accepted(&mut self, requested_ms: u64) {
        self.runs_unanswered.pop();
        self.run_asked_ms = requested_ms;
        self.departures.clear();
    }

    /// True if balancing may refuse to move this partition to `broker`: a user has placed it, or it has been there.
    pub fn may_refuse(&self, id: TopicIdPartition, broker: BrokerId) -> bool {
        let times = [self.pinned.get(&id), self.visits.get(&(id, broker))];
        times.into_iter().flatten().any(|at_ms| *at_ms >= self.run_asked_ms)
    }

    /// True if nothing has moved for a while, and nothing is under way.
    pub fn is_at_rest(&self, image: &ClusterImage, now_ms: u64) -> bool {
        now_ms >= self.partitions_changed_ms + PARTITIONS_STILL_MS
            && now_ms >= self.brokers_changed_ms + BROKERS_STILL_MS
            && self.restarts.is_empty()
            && setting(image, BALANCE_ONCE).is_none()
            && image.topics.iter().flat_map(|topic| &topic.partitions).all(|partition| !partition.is_reassigning())
    }

    /// Checks the step from one image to the next.
    pub fn check_step(&mut self, run: &RunState, before: &ClusterImage, after: &ClusterImage) -> Verdict {
        let step = Step { before, after, run };
        if after.index.controller_epoch != before.index.controller_epoch {
            self.brokers_changed_ms = run.now_ms();
        }
        self.forget_departures(&step);
        self.end_restarts(after);
        for (id, topic, now) in partitions(after) {
            let is_requested = |(tp, replicas): &UserRequest| *tp == (topic, id.partition) && replicas.is_some();
            if self.user_requests.iter().any(is_requested) || is_users(after, id, now) {
                self.pinned.insert(id, run.now_ms());
            }
            let was = before.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
            let Some(was) = was.filter(|was| *was != now) else { continue };
            self.partitions_changed_ms = run.now_ms();
            let verdict = self.check_change(&step, &Change { id, topic, was, now });
            verdict.map_err(|message| format!("{topic}-{}: {message}: {was:?} became {now:?}", id.partition))?;
        }
        self.begin_restarts(&step);
        Ok(())
    }

    /// A replica may return once other brokers take replicas, or a new run is ordered.
    fn forget_departures(&mut self, step: &Step<'_>) {
        let has_changed = takers(step.before) != takers(step.after);
        let may_be_gone = self.restarts.values().any(|restart| restart.may_be_gone(step.run));
        let may_run =
            self.runs_unanswered.iter().any(|requested_ms| step.run.now_ms() < requested_ms + ORDER_DELAY_MAX_MS);
        if has_changed || may_be_gone || may_run {
            self.departures.clear();
        }
        if has_changed && !may_be_gone {
            self.visits.clear();
        }
    }

    fn end_restarts(&mut self, image: &ClusterImage) {
        self.restarts.retain(|broker, restart| {
            if !image.brokers.is_active(*broker) {
                return true;
            }
            restart.behind.retain(|id| {
                let partition = image.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
                partition
                    .is_some_and(|now| now.leader.is_some() && held(now).contains(broker) && !now.isr.contains(broker))
            });
            !restart.behind.is_empty()
        });
    }

    fn begin_restarts(&mut self, Step { before, after, run }: &Step<'_>) {
        for id in after.brokers.iter().map(|broker| broker.id) {
            let is_active = after.brokers.is_active(id);
            if is_active != before.brokers.is_active(id) {
                run.note("checker", format_args!("broker {} is {}", id.0, if is_active { "up" } else { "down" }));
                self.brokers_changed_ms = run.now_ms();
            }
            if !is_active {
                let fresh = || Restart { since_ms: run.now_ms(), behind: BTreeSet::new() };
                let hosted = partitions(after).filter(|(.., partition)| held(partition).contains(&id));
                self.restarts.entry(id).or_insert_with(fresh).behind = hosted.map(|(id, ..)| id).collect();
            }
        }
    }

    fn check_change(&mut self, step: &Step<'_>, change: &Change<'_>) -> Verdict {
        let Change { id, topic, was, now } = *change;
        let was_users = is_users(step.before, id, was);
        let is_own = now.is_reassigning() && !is_users(step.after, id, now);
        let requested = self.user_requests.iter().filter(|(tp, _)| *tp == (topic, id.partition));
        let requested: Vec<_> = requested.map(|(_, replicas)| replicas.clone()).collect();
        let from = if now.is_reassigning() { held(now) } else { target(was) };
        let to = target(now);
        let is_cancelled = was.is_reassigning() && !now.is_reassigning() && sorted(&to) == sorted(&held(was));
        if (!is_own && requested.contains(&Some(to.clone()))) || (is_cancelled && requested.contains(&None)) {
            self.departures.retain(|(of, _)| *of != id);
            return Ok(());
        }
        // A user's request and a move of the controller may follow each other within one step.
        let is_one_change = now.partition_epoch == was.partition_epoch + 1;
        let has_ended = !is_one_change && (!requested.is_empty() || sorted(&from) == sorted(&target(was)));
        let is_untouched = to == target(was) && !is_own;
        ensure(!was_users || is_untouched || has_ended, || "the controller has touched a user's reassignment".into())?;
        if !was_users && (is_one_change || requested.is_empty()) {
            check_in_sync(was, now, is_one_change)?;
        }
        if to == target(was) || is_cancelled {
            return Ok(());
        }
        step.run.note("controller", format_args!("{topic}-{} moves from {from:?} to {to:?}", id.partition));
        step.run.count_move();
        self.check_move(step, id, &from, &to)
    }

    fn check_move(&mut self, step: &Step<'_>, id: TopicIdPartition, from: &[BrokerId], to: &[BrokerId]) -> Verdict {
        let added = without(to, from);
        let removed = without(from, to);
        ensure(added.len() <= 1 && removed.len() <= added.len(), || "a move does not add one replica".into())?;
        let Some(&added) = added.first() else { return Ok(()) };
        let is_draining = |broker| [step.before, step.after].map(|image| draining(image).contains(&broker));
        ensure(is_draining(added) != [true; 2], || "a draining broker takes a replica".into())?;
        ensure(!self.departures.contains(&(id, added)), || format!("a replica returns to broker {}", added.0))?;
        for (broker, restart) in &self.restarts {
            let is_excused = restart.behind.is_empty() || restart.may_be_gone(step.run);
            ensure(is_excused || is_draining(*broker) != [false; 2], || {
                format!("a move starts while broker {} restarts, since {}", broker.0, restart.since_ms)
            })?;
        }
        self.visits.insert((id, added), step.run.now_ms());
        let Some(&removed) = removed.first() else { return Ok(()) };
        let crowd = |broker| others_in_rack(step.after, from, removed, broker);
        ensure(crowd(added) <= crowd(removed), || "a move breaks the rack rule".into())?;
        self.departures.insert((id, removed));
        // A broker that is gone or draining takes replicas again only after the controller has forgotten.
        if step.before.brokers.is_active(removed) && is_draining(removed) != [true; 2] {
            self.visits.insert((id, removed), step.run.now_ms());
        }
        Ok(())
    }
}

impl Restart {
    fn may_be_gone(&self, run: &RunState) -> bool {
        run.now_ms() >= self.since_ms + GONE_MS
    }
}

/// The replicas that the controller takes from a partition are replaced by as many, which are in sync by then.
fn check_in_sync(was: &PartitionRegistration, now: &PartitionRegistration, is_one_change: bool) -> Verdict {
    if was.replicas == now.replicas {
        return Ok(());
    }
    ensure(held(now).len() >= held(was).len(), || "a move lowers the number of replicas".into())?;
    // Among several changes one may be that of a broker that was fenced.
    let in_sync = without(&was.isr, &was.adding).len();
    ensure(!is_one_change || now.isr.len() >= in_sync, || "a move lowers the ISR".into())
}

fn is_users(image: &ClusterImage, id: TopicIdPartition, partition: &PartitionRegistration) -> bool {
    partition.is_reassigning() && !is_balancer_move(image, id.topic, id.partition)
}

/// How many of the `replicas`, but for `moving`, are in the rack of `broker`.
pub fn others_in_rack(image: &ClusterImage, replicas: &[BrokerId], moving: BrokerId, broker: BrokerId) -> usize {
    let rack = |id: BrokerId| image.brokers.by_id(id).and_then(|broker| broker.rack.as_deref());
    replicas.iter().filter(|id| **id != moving && rack(**id).is_some() && rack(**id) == rack(broker)).count()
}

pub fn draining(image: &ClusterImage) -> Vec<BrokerId> {
    let list = setting(image, DRAIN_BROKERS).unwrap_or_default();
    list.split(',').filter_map(|id| id.trim().parse().ok()).map(BrokerId).collect()
}

/// The brokers that take replicas, unless they are gone.
pub fn takers(image: &ClusterImage) -> Vec<BrokerId> {
    without(&Vec::from_iter(image.brokers.iter().map(|broker| broker.id)), &draining(image))
}

fn setting(image: &ClusterImage, key: &str) -> Option<String> {
    image.settings.of(ResourceKind::Broker, "").get(key).cloned()
}

/// Every partition, with the name of its topic.
pub fn partitions(image: &ClusterImage) -> impl Iterator<Item = (TopicIdPartition, &str, &PartitionRegistration)> {
    image.topics.iter().flat_map(|topic| {
        let id = |partition| TopicIdPartition { topic: topic.id, partition };
        (0..).zip(&topic.partitions).map(move |(index, partition)| (id(index), &*topic.name, partition))
    })
}

/// The replicas before the reassignment that is under way.
pub fn held(partition: &PartitionRegistration) -> Vec<BrokerId> {
    without(&partition.replicas, &partition.adding)
}

/// The replicas after it.
fn target(partition: &PartitionRegistration) -> Vec<BrokerId> {
    without(&partition.replicas, &partition.removing)
}

fn without(all: &[BrokerId], some: &[BrokerId]) -> Vec<BrokerId> {
    all.iter().filter(|id| !some.contains(id)).copied().collect()
}

fn sorted(brokers: &[BrokerId]) -> BTreeSet<BrokerId> {
    brokers.iter().copied().collect()
}
