//! Tests the planner and its steps on synthetic clusters: fixed examples, and random clusters that are replanned every
//! few moves, as if the active controller kept changing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::planner::{MoveBlocker, MovePlan, PlannedMove, plan};
use super::presence::LivenessTracker;
use super::requests::{BalanceGoals, BalancePolicy, run_factor};
use super::steps::{EndRun, ReconcileMoves, StartMoves};
use super::task::has_move_ended;
use super::usage::{BrokerUsage, ClusterUsage};
use crate::controller::placement::place_in;
use crate::controller::reassignments::{ReassignPartitions, Reassignment};
use crate::controller::round::{ControllerRequest, Round};
use crate::controller::rules::ControllerRules;
use crate::controller::settings::{AlterConfigs, Alteration, SettingAlteration, SettingChange};
use ottla_admin::balancing::{BALANCE_ONCE, BALANCE_ONCE_FACTOR, DRAIN_BROKERS};
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, KafkaUuid, TopicId};
use ottla_image::balancing::{BalancerNote, balancer_moves};
use ottla_image::brokers::{Broker, BrokerChange};
use ottla_image::partitions::PartitionChange;
use ottla_image::{ClusterImage, MetadataRecord, PartitionRegistration, ResourceKind};

const POLICY: BalancePolicy = BalancePolicy {
    is_continuous: false,
    moves_max: 10,
    throttle_bytes_per_second: 1,
    disk_percent_max: 85,
    gone_after: Duration::from_secs(60),
};

#[derive(Default)]
struct MadeUpCluster {
    image: ClusterImage,
    usage: ClusterUsage,
}

impl MadeUpCluster {
    /// One broker for each letter, which is its rack; `-` is none. Ids begin at 1.
    fn with(racks: &str) -> MadeUpCluster {
        let mut cluster = MadeUpCluster::default();
        cluster.add_brokers(racks);
        cluster
    }

    fn add_brokers(&mut self, racks: &str) {
        for rack in racks.chars() {
            let id = self.image.brokers.len() as i32 + 1;
            let rack = (rack != '-').then(|| rack.to_string());
            self.image.absorb(&[MetadataRecord::RegisterBroker(Broker { rack, ..Broker::plain(id) })]);
        }
    }

    /// A topic as the controller places it.
    fn create(&mut self, partitions: i32, factor: i16, seed: u64) {
        self.assign(place_in(&self.image, &Default::default(), 0..partitions, factor, seed).unwrap());
    }

    /// A topic with a word for each partition, and a digit for each replica.
    fn topic(mut self, partitions: &str) -> MadeUpCluster {
        self.assign(partitions.split(' ').map(ids).collect());
        self
    }

    fn assign(&mut self, partitions: Vec<Vec<BrokerId>>) {
        let number = self.image.topics.len();
        let topic = KafkaUuid(1000 + number as u128);
        self.image.absorb(&[MetadataRecord::Topic { id: topic, name: format!("t{number}") }]);
        for (index, replicas) in (0..).zip(partitions) {
            let isr = replicas.clone();
            let leader = Some(replicas[0]);
            let registration = PartitionRegistration { replicas, isr, leader, ..PartitionRegistration::default() };
            self.image.absorb(&[MetadataRecord::Partition { topic, index, registration }]);
        }
    }

    /// Every broker has so much space, and the partitions of the first topic have these sizes.
    fn measure(&mut self, spaces: &[u64], sizes: &[u64]) {
        let topic = self.image.topics.by_name("t0").unwrap();
        for (id, space) in (1..).map(BrokerId).zip(spaces) {
            let held = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.replicas.contains(&id));
            let held: Vec<_> = held.map(|(index, _)| (topic.id, index, sizes[index as usize])).collect();
            let free = space - held.iter().map(|(_, _, bytes)| bytes).sum::<u64>();
            self.usage.note(id, BrokerUsage::new(held, Some(free)));
        }
    }

    fn decide<R: ControllerRequest>(&mut self, request: R) -> R::Answer {
        let mut round = Round::new(self.image.clone(), ControllerRules::plain());
        let response = request.decide(&mut round);
        self.image = round.image().clone();
        response
    }

    fn set_config(&mut self, key: &str, value: &str) {
        let alteration = Alteration::Change(vec![(key.to_owned(), SettingChange::Set(value.to_owned()))]);
        let alterations = vec![SettingAlteration { kind: ResourceKind::Broker, name: String::new(), alteration }];
        assert_eq!(self.decide(AlterConfigs { alterations, validate: false }), [Ok(())]);
        self.keep_notes();
    }

    fn reassign(&mut self, index: i32, target: Option<&str>) {
        let reassignments = vec![Reassignment { topic: "t0".into(), index, target: target.map(ids) }];
        assert_eq!(self.decide(ReassignPartitions { reassignments, factor_may_change: true }), [Ok(())]);
    }

    fn fence(&mut self, id: i32, fenced: bool) {
        let change = BrokerChange { fenced: Some(fenced), ..BrokerChange::of(BrokerId(id), 0) };
        self.image.absorb(&[MetadataRecord::BrokerChange(change)]);
    }

    fn change(&mut self, index: i32, change: PartitionChange) {
        self.image.absorb(&[MetadataRecord::PartitionChange { topic: KafkaUuid(1000), index, change }]);
    }

    fn goals(&self) -> BalanceGoals {
        BalanceGoals::of(&self.image, &POLICY, BTreeSet::new())
    }

    fn keep_notes(&mut self) {
        assert!(self.decide(ReconcileMoves {
            goals: self.goals(),
            policy: POLICY,
            overfull: vec![],
            absent: self.image.brokers.iter().filter(|it| it.fenced).map(|it| it.id).collect(),
            is_pause_over: false,
            clears_history: false
        }));
    }

    fn plan(&self) -> MovePlan {
        plan(&self.image, &self.goals(), &self.usage)
    }

    /// Starts the first moves of a new plan; `None` if the controller refuses.
    fn start(&mut self, most: usize) -> Option<Vec<PlannedMove>> {
        let MovePlan { mut moves, open, .. } = self.plan();
        moves.truncate(most);
        self.decide(StartMoves { goals: self.goals(), policy: POLICY, open, moves })
    }

    /// The replicas that are being added catch up.
    fn catch_up(&mut self) {
        self.catch_up_where(|_| true);
        self.keep_notes();
    }

    /// The same for the partitions with these indexes, before the balancer has noticed it.
    fn catch_up_where(&mut self, is_meant: impl Fn(i32) -> bool) {
        let mut round = Round::new(self.image.clone(), ControllerRules::plain());
        let moving = self.partitions().into_iter().filter(|((_, index), it)| it.is_reassigning() && is_meant(*index));
        for ((topic, index), _) in moving {
            let mut plan = round.plan(topic, index).unwrap();
            plan.isr.clone_from(&plan.replicas);
            round.accept(Vec::from_iter(plan.decide(&self.image.brokers)));
        }
        self.image = round.image().clone();
    }

    fn partitions(&self) -> BTreeMap<(TopicId, i32), PartitionRegistration> {
        let topics = self.image.topics.iter();
        topics.flat_map(|it| (0..).zip(&it.partitions).map(|(index, one)| ((it.id, index), one.clone()))).collect()
    }

    /// The replicas that share a rack, as pairs.
    fn crowding(&self, replicas: &[BrokerId]) -> usize {
        let rack = |id: &BrokerId| &self.image.brokers.by_id(*id).unwrap().rack;
        replicas
            .iter()
            .map(|one| replicas.iter().filter(|other| *other < one && rack(other) == rack(one)).count())
            .sum()
    }

    /// Moves `at_once` partitions and plans again, until nothing is left. Checks every step, and counts the copies.
    fn run(&mut self, at_once: usize) -> usize {
        let mut left = BTreeSet::new();
        let mut copies = 0;
        for _ in 0..2000 {
            let before = self.partitions();
            if self.start(at_once).unwrap().is_empty() {
                assert_eq!(self.plan().moves, []);
                return copies;
            }
            self.catch_up();
            for (id, now) in self.partitions() {
                let was = &before[&id];
                assert!(now.isr.len() >= was.isr.len() && now.leader == Some(now.replicas[0]), "{was:?} {now:?}");
                let is_raised = now.replicas.len() > was.replicas.len();
                assert!(is_raised || self.crowding(&now.replicas) <= self.crowding(&was.replicas), "{was:?} {now:?}");
                assert!(now.replicas.iter().all(|broker| !left.contains(&(id, *broker))), "{was:?} back to {now:?}");
                left.extend(was.replicas.iter().filter(|it| !now.replicas.contains(it)).map(|broker| (id, *broker)));
                copies += now.replicas.iter().filter(|it| !was.replicas.contains(it)).count();
            }
        }
        panic!("it does not come to rest");
    }

    /// The widest gap between the replicas of a topic on two of these brokers.
    fn gap(&self, brokers: &[BrokerId]) -> usize {
        let of_topic = |partitions: &[PartitionRegistration]| {
            let counts = brokers.iter().map(|id| partitions.iter().filter(|it| it.replicas.contains(id)).count());
            counts.clone().max().unwrap() - counts.min().unwrap()
        };
        self.image.topics.iter().map(|topic| of_topic(&topic.partitions)).max().unwrap()
    }

    fn replicas(&self) -> String {
        let word = |it: &PartitionRegistration| it.replicas.iter().map(BrokerId::to_string).collect::<String>();
        self.partitions().values().map(word).collect::<Vec<_>>().join(" ")
    }

    fn hindrances(&self) -> Vec<MoveBlocker> {
        self.plan().blocked_moves.keys().map(|(why, _)| *why).collect()
    }
}

fn ids(digits: &str) -> Vec<BrokerId> {
    digits.chars().map(|digit| BrokerId(digit.to_digit(10).unwrap() as i32)).collect()
}

#[test]
fn a_drain_moves_only_the_replicas_of_its_broker() {
    let mut cluster = MadeUpCluster::with("-----").topic("12 12 12 31");
    cluster.set_config(DRAIN_BROKERS, "3");
    assert_eq!((cluster.run(1), cluster.replicas().as_str()), (1, "12 12 12 41"));
    assert!(
        place_in(&cluster.image, &Default::default(), 0..1, 5, 0)
            .unwrap_err()
            .ends_with("(ottla.drain.brokers) get no new replicas: 3.")
    );
}

#[test]
fn a_replica_leaves_the_only_other_rack_to_the_one_that_needs_it() {
    let mut cluster = MadeUpCluster::with("abcaa").topic("314");
    cluster.set_config(DRAIN_BROKERS, "1,3");
    assert_eq!((cluster.run(1), cluster.replicas().as_str()), (2, "254"));
}

#[test]
fn a_drain_that_is_stuck_says_why_and_moves_the_leaders() {
    let mut few = MadeUpCluster::with("---").topic("312");
    few.set_config(DRAIN_BROKERS, "3");
    assert_eq!((few.run(1), few.replicas().as_str(), few.hindrances()), (0, "132", vec![MoveBlocker::Brokers]));
    few.add_brokers("-");
    few.keep_notes();
    assert_eq!((few.run(1), few.replicas().as_str(), few.hindrances()), (1, "142", vec![]));
    let mut racks = MadeUpCluster::with("abca").topic("123");
    racks.set_config(DRAIN_BROKERS, "3");
    assert_eq!(racks.hindrances(), [MoveBlocker::Racks]);
    let mut room = MadeUpCluster::with("--").topic("1 2 2");
    room.measure(&[100, 100], &[50, 30, 30]);
    room.set_config(DRAIN_BROKERS, "2");
    assert_eq!((room.plan().moves.len(), room.hindrances()), (1, vec![MoveBlocker::Room]), "one of the two fits");
}

#[test]
fn a_run_raises_the_factor_and_ends() {
    let mut cluster = MadeUpCluster::with("---").topic("1 1 1");
    cluster.set_config(BALANCE_ONCE_FACTOR, "3");
    cluster.set_config(BALANCE_ONCE, "true");
    assert_eq!(cluster.run(2), 6);
    assert_eq!(cluster.plan().outcome.into_values().collect::<Vec<_>>(), [(3, 1); 3]);
    assert!(cluster.decide(EndRun { goals: cluster.goals(), policy: POLICY }));
    assert_eq!(run_factor(&cluster.image), None);
}

#[test]
fn a_full_disk_is_relieved_and_not_filled_again() {
    let mut cluster = MadeUpCluster::with("--").topic("1 1 2 2");
    let sizes = [60, 30, 20, 20];
    cluster.set_config(BALANCE_ONCE, "true");
    for expected in ["2 1 2 2", "2 1 1 2", "2 1 1 2"] {
        cluster.measure(&[100, 1000], &sizes);
        cluster.start(1);
        cluster.catch_up();
        assert_eq!(cluster.replicas(), expected);
    }
}

#[test]
fn users_keep_their_reassignments_and_may_cancel_the_others() {
    let mut cluster = MadeUpCluster::with("---").topic("1 2 2 2");
    cluster.reassign(0, Some("2"));
    cluster.set_config(BALANCE_ONCE, "true");
    cluster.reassign(1, Some("2"));
    cluster.catch_up();
    assert_eq!(cluster.plan().moves.iter().map(|it| it.index).collect::<Vec<_>>(), [2, 3]);
    cluster.start(2);
    cluster.reassign(2, None);
    cluster.keep_notes();
    assert_eq!((cluster.replicas().as_str(), run_factor(&cluster.image)), ("2 2 2 2", None), "the run has ended");
    assert!(BalancerNote::Paused.of(&cluster.image).is_some() && balancer_moves(&cluster.image).is_empty());
    cluster.set_config(BALANCE_ONCE, "true");
    assert_eq!(cluster.plan().moves[0].index, 0, "a new run has no pins");
}

#[test]
fn moves_wait_for_a_broker_until_it_is_gone() {
    let mut cluster = MadeUpCluster::with("----").topic("12 12");
    let mut presences = LivenessTracker::default();
    let start = Env::real().now();
    assert!(presences.observe(&cluster.image, start) && !presences.observe(&cluster.image, start));
    cluster.set_config(BALANCE_ONCE, "true");
    cluster.fence(2, true);
    assert!(!presences.observe(&cluster.image, start));
    assert!(presences.restart(&cluster.image, &cluster.goals(), &[]).unwrap().starts_with("broker 2 is down"));
    assert_eq!(cluster.start(1), None);
    let gone = |after| presences.gone(&cluster.image, POLICY.gone_after, start + Duration::from_secs(after));
    assert_eq!((gone(59), gone(60)), ([].into(), [BrokerId(2)].into()));
    let goals = BalanceGoals::of(&cluster.image, &POLICY, gone(60));
    assert_eq!(plan(&cluster.image, &goals, &cluster.usage).outcome[&BrokerId(2)], (0, 0));
    cluster.fence(2, false);
    assert!(presences.observe(&cluster.image, start), "its leaderships return");
}

#[test]
fn the_end_of_a_move_is_noticed_while_another_is_in_progress() {
    let mut cluster = MadeUpCluster::with("--").topic("2 2");
    cluster.set_config(DRAIN_BROKERS, "2");
    assert_eq!(cluster.start(2).map(|started| started.len()), Some(2));
    let started = cluster.image.clone();
    assert!(!has_move_ended(&started, &cluster.image));

    cluster.catch_up_where(|index| index == 0);
    assert!(has_move_ended(&started, &cluster.image), "before its note is deleted");
    cluster.keep_notes();
    assert!(has_move_ended(&started, &cluster.image), "after its note is deleted");
    assert_eq!(balancer_moves(&cluster.image).len(), 1);
    assert!(!has_move_ended(&cluster.image, &cluster.image), "an end counts once");
}

#[test]
fn a_move_without_a_source_gives_up_its_place() {
    let mut cluster = MadeUpCluster::with("---").topic("3");
    cluster.set_config(DRAIN_BROKERS, "3");
    assert_eq!(cluster.start(1).map(|started| started.len()), Some(1));
    cluster.fence(3, true);
    cluster.change(0, PartitionChange { leader: Some(None), ..PartitionChange::default() });
    cluster.keep_notes();
    assert!(balancer_moves(&cluster.image).is_empty());
    assert_eq!(cluster.partitions().into_values().next().unwrap().replicas, ids("3"));
}

#[test]
fn moves_do_not_wait_for_a_broker_that_is_full_or_never_catches_up() {
    let mut cluster = MadeUpCluster::with("---").topic("123");
    cluster.fence(2, true);
    cluster.change(0, PartitionChange { isr: Some(ids("1")), ..PartitionChange::default() });
    let mut presences = LivenessTracker::default();
    let start = Env::real().now();
    presences.observe(&cluster.image, start);
    let soon = start + Duration::from_secs(1);
    let late = start + POLICY.gone_after;
    assert_eq!(presences.stalled(|_| Some(start), POLICY.gone_after, soon), [], "that report is from before");
    assert_eq!(presences.stalled(|_| Some(soon), POLICY.gone_after, soon), ids("23"));
    assert_eq!(presences.stalled(|_| None, POLICY.gone_after, late), ids("3"));
    assert_eq!(presences.restart(&cluster.image, &cluster.goals(), &ids("23")), None);
}

#[test]
fn leaderships_return_to_a_broker_that_started_before_the_last_leader() {
    let mut cluster = MadeUpCluster::with("--").topic("12");
    let mut presences = LivenessTracker::default();
    let now = Env::real().now();
    let steps = [(None, "2", true), (Some(BrokerId(2)), "2", false), (Some(BrokerId(2)), "12", true)];
    for (leader, isr, has_returned) in steps {
        cluster.change(0, PartitionChange { leader: Some(leader), isr: Some(ids(isr)), ..PartitionChange::default() });
        assert_eq!(presences.observe(&cluster.image, now), has_returned, "{leader:?} {isr}");
    }
}

/// Topics of `partitions` each on `old` brokers in `racks` racks, which are joined by `new` ones.
fn grown((old, new, racks): (usize, usize, usize), topics: u64, partitions: i32) -> MadeUpCluster {
    let letters = |from: usize, count| (from..from + count).map(|at| b"abcde"[at % racks] as char).collect::<String>();
    let mut cluster = MadeUpCluster::with(&letters(0, old));
    (0..topics).for_each(|seed| cluster.create(partitions, 3, seed.wrapping_mul(0x9e37_79b9) >> 8));
    cluster.add_brokers(&letters(old, new));
    cluster.set_config(BALANCE_ONCE, "true");
    cluster
}

/// The copies of a plan, and the fewest that reach its counts: what the brokers gain in all, or else what they have of
/// each topic beyond an even share.
fn copies_and_fewest(cluster: &MadeUpCluster, plan: &MovePlan) -> (usize, usize) {
    let mut totals: BTreeMap<BrokerId, usize> = BTreeMap::new();
    cluster.partitions().values().flat_map(|it| &it.replicas).for_each(|id| *totals.entry(*id).or_default() += 1);
    let gains = plan.outcome.iter().map(|(id, (after, _))| after.saturating_sub(totals.get(id).copied().unwrap_or(0)));
    let surplus = cluster.image.topics.iter().map(|topic| {
        let mut counts: BTreeMap<BrokerId, usize> = BTreeMap::new();
        topic.partitions.iter().flat_map(|it| &it.replicas).for_each(|id| *counts.entry(*id).or_default() += 1);
        let share = counts.values().sum::<usize>().div_ceil(plan.open.len());
        counts.values().map(|count| count.saturating_sub(share)).sum::<usize>()
    });
    (plan.moves.iter().map(PlannedMove::copies).sum(), gains.sum::<usize>().max(surplus.sum()))
}

#[test]
fn growing_copies_hardly_more_than_the_new_brokers_get() {
    for (brokers, topics, partitions) in [((3, 2, 1), 20, 12), ((9, 3, 3), 30, 10), ((10, 5, 5), 3, 100)] {
        let cluster = grown(brokers, topics, partitions);
        let (copies, fewest) = copies_and_fewest(&cluster, &cluster.plan());
        assert!(fewest > 0 && copies * 10 <= fewest * 11, "{brokers:?}: {copies} copies where {fewest} would do");
    }
}

#[test]
#[ignore = "a benchmark"]
#[expect(clippy::print_stdout, reason = "the figures are its result")]
fn plans_for_100_000_partitions() {
    let mut worst = 0;
    for brokers in [(40, 10, 1), (40, 10, 5), (39, 12, 3)] {
        for (topics, partitions) in [(1, 100_000), (1000, 100), (10_000, 10), (100_000, 1)] {
            let cluster = grown(brokers, topics, partitions);
            let env = Env::real();
            let began = env.now();
            let plan = cluster.plan();
            let took = env.now() - began;
            let (copies, fewest) = copies_and_fewest(&cluster, &plan);
            println!("{brokers:?}, {topics} topics: {took:.0?}, {copies} copies, at least {fewest}");
            worst = worst.max(copies * 100 / fewest);
        }
    }
    assert!(worst <= 110, "{worst} % of the fewest copies");
}

/// Partitions and replication factor of topics, and a seed for where their replicas are.
fn topics() -> impl Strategy<Value = Vec<(i32, i16, u64)>> {
    prop::collection::vec((1..14, 1..4_i16, any::<u64>()), 1..5)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 150, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn growing_and_shrinking_end_even(topics in topics(), at_once in 1..6_usize, first in 1..6, step in 1..5) {
        let mut cluster = MadeUpCluster::with("---");
        topics.into_iter().for_each(|(partitions, factor, seed)| cluster.create(partitions, factor, seed));
        cluster.add_brokers("--");
        cluster.set_config(BALANCE_ONCE, "true");
        cluster.run(at_once);
        let totals = cluster.plan().outcome.into_values().map(|(replicas, _)| replicas).collect::<BTreeSet<_>>();
        prop_assert!(cluster.gap(&ids("12345")) <= 1, "{}", cluster.replicas());
        prop_assert!(totals.last().unwrap() - totals.first().unwrap() <= 1, "{}", cluster.replicas());
        let ended = cluster.decide(EndRun { goals: cluster.goals(), policy: POLICY });
        let drained = [first, (first + step - 1) % 5 + 1];
        cluster.set_config(DRAIN_BROKERS, &format!("{},{}", drained[0], drained[1]));
        cluster.run(at_once);
        let staying: Vec<BrokerId> = (1..6).filter(|id| !drained.contains(id)).map(BrokerId).collect();
        prop_assert!(ended && cluster.gap(&staying) <= 1, "{}", cluster.replicas());
        prop_assert!(cluster.partitions().values().flat_map(|it| &it.replicas).all(|id| staying.contains(id)));
    }

    #[test]
    fn any_start_ends_spread_over_racks_and_even_within_each(
        racks in "[abc]{4,8}", topics in topics(), at_once in 1..6_usize, factor in 1..5_usize, is_draining: bool,
    ) {
        let mut cluster = MadeUpCluster::with(&racks);
        for (partitions, factor, seed) in topics {
            let replicas = |index: i32| {
                let mut all: Vec<BrokerId> = (1..=racks.len() as i32).map(BrokerId).collect();
                all.sort_by_key(|id| (seed ^ (index * 31 + id.0) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 62);
                all[..factor as usize].to_vec()
            };
            cluster.assign((0..partitions).map(replicas).collect());
        }
        cluster.set_config(DRAIN_BROKERS, if is_draining { "1" } else { "" });
        cluster.set_config(BALANCE_ONCE_FACTOR, &factor.to_string());
        cluster.set_config(BALANCE_ONCE, "true");
        cluster.run(at_once);
        let mut by_rack: BTreeMap<char, Vec<BrokerId>> = BTreeMap::new();
        for (id, rack) in (1..).zip(racks.chars()).skip(usize::from(is_draining)) {
            by_rack.entry(rack).or_default().push(BrokerId(id));
        }
        prop_assert!(by_rack.values().all(|rack| cluster.gap(rack) <= 1), "{}", cluster.replicas());
        for partition in cluster.partitions().values() {
            let used = by_rack.values().filter(|rack| rack.iter().any(|id| partition.replicas.contains(id))).count();
            let staying = partition.replicas.iter().filter(|id| !is_draining || id.0 != 1).count();
            prop_assert!(used >= staying.min(by_rack.len()), "{partition:?}");
        }
    }
}
