//! A cluster that starts unevenly, and drains and balances among the usual faults while brokers join, leave and return.
//!
//! `moves` checks each step of the metadata. Invariant checked here: after the last fault and the last order the
//! cluster comes to rest, in a state that `evenness` accepts.

use std::rc::Rc;

use ottla::ids::BrokerId;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::plan::{BOTH, BROKER, Fault, HOSTS, Plan, Target, pick};
use super::{DRAIN_MS, World, evenness};
use crate::checkers::transactions::LEDGER;
use crate::checkers::{TOPICS, Verdict, ensure};
use crate::report::{BrokenInvariant, Report, report};
use crate::run_state::RunState;
use crate::workload;

/// After so long a broker that is down is gone.
pub const GONE_MS: u64 = 7_000;
/// The cluster must be at rest this long after its clients have ended.
const REST_MS: u64 = 90_000;
/// Topics without records.
const IDLE_TOPICS: [&str; 3] = ["idle-a", "idle-b", "idle-c"];
/// The rack of each node: none, even ones, uneven ones.
const RACKS: [&str; 7] = ["", "", "abcabc", "ababab", "abcaab", "aabbca", "aaabab"];

/// What a seed draws for balancing.
#[derive(Clone, Debug)]
pub struct BalancingPlan {
    /// One letter for each node; empty if there are no racks.
    racks: &'static str,
    moves_max: usize,
    throttle_bytes_per_second: u64,
    pub balances: Balances,
    /// A user reassigns partitions and cancels moves.
    pub has_user: bool,
    /// The topics, with the first replicas of each partition.
    pub topics: Vec<(&'static str, Vec<Vec<BrokerId>>)>,
}

/// What the operator orders beside drains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Balances {
    Never,
    InRuns,
    Continuously,
}

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_balancing(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0xba1a_0000);
    let plan = Plan::draw_balancing(&mut rng);
    let run = Rc::new(RunState::new(plan.load_ends_ms, prints_trace));
    run.note("world", format_args!("{} nodes, {:?}", plan.roles.len(), plan.balancing));
    report("balancing_seeds", seed, &run, || World::new(seed, plan, run.clone(), rng).balance())
}

impl BalancingPlan {
    /// The replicas are on the `first` brokers, whatever their racks, and mostly on those with low ids.
    fn draw(rng: &mut ChaCha12Rng, first: usize) -> BalancingPlan {
        let brokers: Vec<BrokerId> = (1..=first as i32).map(BrokerId).collect();
        let mut sizes: Vec<_> = TOPICS.into_iter().chain([LEDGER]).map(|(name, count)| (name, count, 3)).collect();
        sizes.extend((1..).zip(IDLE_TOPICS).map(|(factor, name)| (name, rng.random_range(1..=8), factor)));
        let mut place = |factor: usize| {
            let among = rng.random_range(factor..=first);
            let mut replicas: Vec<BrokerId> = brokers[..among].choose_multiple(rng, factor).copied().collect();
            replicas.shuffle(rng);
            replicas
        };
        let topic = |(name, count, factor)| (name, (0..count).map(|_| place(factor)).collect());
        BalancingPlan {
            topics: sizes.into_iter().map(topic).collect(),
            racks: pick(rng, &RACKS),
            moves_max: pick(rng, &[1, 3, 10]),
            throttle_bytes_per_second: pick(rng, &[20_000, 100_000, 50 << 20]),
            balances: match rng.random_range(0..5) {
                0 => Balances::Never,
                1 | 2 => Balances::InRuns,
                _ => Balances::Continuously,
            },
            has_user: rng.random(),
        }
    }

    /// What a node has in its settings.
    pub fn settings(&self, node: usize) -> Vec<(&'static str, String)> {
        let mut settings = vec![
            ("ottla.balance.enable", (self.balances == Balances::Continuously).to_string()),
            ("ottla.balance.moves.max", self.moves_max.to_string()),
            ("ottla.balance.throttle.bytes.per.second", self.throttle_bytes_per_second.to_string()),
            ("ottla.balance.broker.gone.ms", GONE_MS.to_string()),
        ];
        settings.extend(self.racks.get(node..=node).map(|rack| ("broker.rack", rack.to_owned())));
        settings
    }
}

impl Plan {
    /// Five or six brokers, of which up to two join late and one may be gone for a while.
    fn draw_balancing(rng: &mut ChaCha12Rng) -> Plan {
        let count = rng.random_range(5..=6);
        let first = count - rng.random_range(0..=2);
        let roles = (0..count).map(|node| if node < 3 { BOTH } else { BROKER }).collect();
        let balancing = Some(BalancingPlan::draw(rng, first));
        let mut plan = Plan { balancing, ..Plan::draw_large(rng, roles, 36_000) };
        plan.draw_episodes(rng, 4_000);
        // With a replication factor of 1, an emptied disk loses a partition for good.
        plan.faults.retain(|(_, fault)| !matches!(fault, Fault::Wipe(_)));
        let at = rng.random_range(6_000..30_000);
        let down_ms = pick(rng, &[20, 1_500, 4_000]);
        plan.crash(rng, at, Target::Controller, down_ms);
        for late in first..count {
            plan.faults.extend([(0, Fault::Leave(late)), (rng.random_range(5_000..22_000), Fault::Return(late))]);
        }
        if rng.random() {
            let node = rng.random_range(0..first);
            let at = rng.random_range(6_000..16_000);
            let back = at + rng.random_range(GONE_MS..18_000);
            plan.faults.extend([(at, Fault::Leave(node)), (back, Fault::Return(node))]);
        }
        plan.heal()
    }
}

impl World {
    fn balance(&mut self) -> Result<u64, String> {
        for (index, host) in HOSTS.into_iter().enumerate() {
            self.sim().client(host, workload::play(self.cluster.clone(), self.seed, index));
        }
        self.until(self.cluster.plan.load_ends_ms + DRAIN_MS, "the clients do not come to an end", |_, done| Ok(done))?;
        self.come_to_rest()?;
        self.heal()?;
        self.describe("auditor-1")?;
        self.check_evenness()?;
        Ok(self.cluster.run.now_ms())
    }

    /// A controller that waits for a lost report of a broker only seems to be at rest, so the state counts, too.
    fn come_to_rest(&mut self) -> Verdict {
        let limit_ms = self.cluster.run.now_ms() + REST_MS;
        let mut why = String::new();
        let rested = self.until(limit_ms, "", |world, _| {
            let checker = world.cluster.checker.borrow();
            let is_still = checker.moves.is_at_rest(&checker.newest(), world.cluster.run.now_ms());
            let verdict = ensure(is_still, || "the faults are over, and the cluster does not come to rest".into());
            Ok(verdict.and_then(|()| world.check_evenness()).map_err(|reason| why = reason).is_ok())
        });
        rested.map_err(|message| if message.is_empty() { why } else { message })
    }

    fn check_evenness(&self) -> Verdict {
        let checker = self.cluster.checker.borrow();
        evenness::check(&checker.newest(), &checker.moves, self.cluster.plan.balancing.as_ref().ok_or("no plan")?)
    }
}
