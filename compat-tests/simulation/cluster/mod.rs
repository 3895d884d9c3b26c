//! A cluster of one or more brokers from one seed in one process: its nodes, their disks, their network, their clients,
//! and what the seed does to them.
//!
//! A run has four parts: load with faults; healing, in which the cluster must find back to full strength by itself
//! within a bound; calm, in which everything is read through the protocol; a restart of all nodes at once, after
//! which it must find back once more, and everything must be as it was.
//!
//! Invariants: the disks are all that outlives a node's process; the world is driven from outside, step by step, and
//! between two steps nothing runs: that is when the state of the nodes is checked.

pub mod balancing;
pub mod checker;
pub mod copies;
pub mod delays;
pub mod divergence;
mod evenness;
pub mod full_disk;
pub mod lost_majority;
mod manifest;
pub mod mirroring;
pub mod moves;
mod node;
pub mod plan;
pub mod schemas;
pub mod sick_disks;
pub mod tiering;

use std::cell::{RefCell, RefMut};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use ottla::ids::{KafkaUuid, TopicIdPartition};
use ottla::partitions::Partition;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;
use turmoil::Sim;

use crate::checkers::{TOPICS, TopicPartition, topic_partitions};
use crate::client::WALL_START_MS;
use crate::report::{BrokenInvariant, Report, panicked, report};
use crate::run_state::RunState;
use crate::store::{SimulatedStore, StoreMood};
use crate::workload;
use crate::workload::auditor::{Description, audit};
use checker::ClusterChecker;
use manifest::TierChecker;
use node::{Node, Process};
use plan::{Fault, HOSTS, Plan, Target};

/// The clients must have come to their end this long after the load.
pub const DRAIN_MS: u64 = 60_000;
/// The cluster must be at full strength this long after the last fault.
const HEAL_MS: u64 = 60_000;
/// All nodes, told to stop at once, must have done so after this long.
const STOP_MS: u64 = 10_000;
/// Until no session of a group's member is left.
const CALM_MS: u64 = 12_000;

/// What the world and the clients of one run share.
pub struct Cluster {
    pub run: Rc<RunState>,
    pub plan: Rc<Plan>,
    pub nodes: Vec<Rc<Node>>,
    pub checker: RefCell<ClusterChecker>,
    tier: Option<RefCell<TierChecker>>,
}

impl Cluster {
    /// True if there is one broker only.
    pub fn is_single(&self) -> bool {
        self.nodes.len() == 1
    }

    /// How many times the only broker was started; `None` if there are several.
    pub fn life(&self) -> Option<u32> {
        self.is_single().then(|| self.nodes[0].life())
    }

    /// True if `node` leads by the newest metadata that there are.
    pub fn leads(&self, node: usize, tp: TopicPartition) -> bool {
        let registration = self.checker.borrow().registration(tp);
        let leader = registration.and_then(|registration| registration.leader);
        leader.is_some_and(|id| usize::try_from(id.0 - 1) == Ok(node))
    }

    /// The epoch in which `node` coordinates `group`, if it does. A deposed coordinator that has not heard of it may
    /// answer what was true before: its answer counts only if the epoch did not change meanwhile. What a single broker
    /// answers always counts.
    pub fn coordinator_epoch(&self, node: usize, group: &str) -> Option<i32> {
        self.epoch_of_key(node, "__consumer_offsets", group)
    }

    /// The same for a transactional id.
    pub fn transaction_coordinator_epoch(&self, node: usize, id: &str) -> Option<i32> {
        self.epoch_of_key(node, "__transaction_state", id)
    }

    fn epoch_of_key(&self, node: usize, topic: &str, key: &str) -> Option<i32> {
        if self.is_single() { Some(0) } else { self.checker.borrow().coordinator_epoch(node, topic, key) }
    }

    /// The replica that a node has of a partition now; dangling if it has none.
    pub fn replica(&self, node: usize, tp: TopicPartition) -> Weak<Partition> {
        let known = self.run.checkers().topics.known(tp.0);
        let id = known.map(|topic| TopicIdPartition { topic: topic.id.into(), partition: tp.1 });
        let services = self.nodes[node].services();
        let hosted = id.zip(services).and_then(|(id, services)| services.partitions.hosted(id).ok());
        hosted.map_or_else(Weak::new, |hosted| Arc::downgrade(&hosted))
    }
}

/// Plays one seed of a single broker to its end. With `prints_trace` the trace is printed.
pub fn run_broker(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    run("single_broker_seeds", seed, prints_trace, ChaCha12Rng::seed_from_u64(seed), Plan::draw_broker)
}

/// Plays one seed of a cluster to its end. With `prints_trace` the trace is printed.
pub fn run_cluster(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let rng = ChaCha12Rng::seed_from_u64(seed ^ 0x00c1_057e_0000);
    run("cluster_seeds", seed, prints_trace, rng, Plan::draw_cluster)
}

fn run(
    test: &'static str,
    seed: u64,
    prints_trace: bool,
    mut rng: ChaCha12Rng,
    draw: fn(&mut ChaCha12Rng) -> Plan,
) -> Result<Report, BrokenInvariant> {
    let plan = draw(&mut rng);
    let run = Rc::new(RunState::new(plan.load_ends_ms, prints_trace));
    run.checkers().logs.values_mut().for_each(|log| log.forgets_deleted = plan.roles.len() > 1);
    report(test, seed, &run, || World::new(seed, plan, run.clone(), rng).play())
}

struct World {
    sim: Rc<RefCell<Sim<'static>>>,
    /// Another cluster in the same network and time, which is stepped and checked with this one.
    beside: Option<Box<World>>,
    seed: u64,
    cluster: Rc<Cluster>,
    faults: VecDeque<(u64, Fault)>,
    logs_checked_ms: u64,
    /// Nodes that are down, the first for longest.
    down: VecDeque<usize>,
    /// Nodes that have left; no fault strikes them.
    away: Vec<usize>,
    /// Processes that are paused, the first for longest.
    paused: VecDeque<Process>,
    /// Nodes that reach no other.
    isolated: Vec<usize>,
}

impl World {
    fn new(seed: u64, plan: Plan, run: Rc<RunState>, rng: ChaCha12Rng) -> World {
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .epoch(SystemTime::UNIX_EPOCH + Duration::from_millis(WALL_START_MS.unsigned_abs()))
            .tick_duration(plan.tick)
            .simulation_duration(Duration::from_secs(24 * 3600))
            .max_message_latency(plan.latency_max)
            .tcp_capacity(4096)
            .build();
        World::within(Rc::new(RefCell::new(sim)), seed, plan, run, rng)
    }

    fn within(sim: Rc<RefCell<Sim<'static>>>, seed: u64, plan: Plan, run: Rc<RunState>, mut rng: ChaCha12Rng) -> World {
        let cluster_id = KafkaUuid(rng.random());
        let plan = Rc::new(plan);
        let store = plan.tier.map(|_| SimulatedStore::new(seed));
        let node = |index| Rc::new(Node::new(index, &plan, cluster_id, rng.random(), store.clone()));
        let nodes: Vec<Rc<Node>> = (0..plan.roles.len()).map(node).collect();
        for node in &nodes {
            let run = run.clone();
            let node = node.clone();
            let plan = plan.clone();
            sim.borrow_mut().host(node.name(), move || node::live(run.clone(), node.clone(), plan.clone(), seed));
        }
        let faults = plan.faults.iter().cloned().collect();
        let checker = RefCell::new(ClusterChecker::new(&plan));
        let tier = store.map(|store| RefCell::new(TierChecker::new(store, cluster_id.to_string())));
        let cluster = Rc::new(Cluster { run, plan, nodes, checker, tier });
        World {
            sim,
            beside: None,
            seed,
            cluster,
            faults,
            logs_checked_ms: 0,
            down: VecDeque::new(),
            away: Vec::new(),
            paused: VecDeque::new(),
            isolated: Vec::new(),
        }
    }

    fn sim(&self) -> RefMut<'_, Sim<'static>> {
        self.sim.borrow_mut()
    }

    /// The simulated time it took, in milliseconds, or the first broken invariant.
    fn play(&mut self) -> Result<u64, String> {
        for (index, host) in HOSTS.into_iter().enumerate() {
            self.sim().client(host, workload::play(self.cluster.clone(), self.seed, index));
        }
        let load_ends_ms = self.cluster.plan.load_ends_ms;
        self.until(load_ends_ms + DRAIN_MS, "the clients do not come to an end", |_, done| Ok(done))?;
        self.heal()?;
        self.pass(CALM_MS)?;
        let before = self.describe("auditor-1")?;
        self.cluster.checker.borrow_mut().expect_faults();
        if self.cluster.plan.stops_at_once {
            self.stop_all()?
        } else {
            self.power_cut()?
        }
        self.heal()?;
        let after = self.describe("auditor-2")?;
        before.compare(&after)?;
        Ok(self.cluster.run.now_ms())
    }

    /// Steps until every node is back and has everything.
    fn heal(&mut self) -> Result<(), String> {
        let mut why = String::new();
        let limit_ms = self.cluster.run.now_ms() + HEAL_MS;
        let healed = self.until(limit_ms, "", |world, _| {
            let settled = world.cluster.checker.borrow().settled(&world.cluster);
            Ok(settled.map_err(|reason| why = reason).is_ok())
        });
        healed.map_err(|message| match message.is_empty() {
            true => format!("the faults are over, and after {HEAL_MS} ms still: {why}"),
            false => message,
        })?;
        self.cluster.checker.borrow_mut().compare_replicas(&self.cluster)?;
        self.cluster.run.note("world", format_args!("the cluster is at full strength"));
        Ok(())
    }

    /// Tells all nodes to stop at once, so that none is left to hand over to.
    fn stop_all(&mut self) -> Result<(), String> {
        self.cluster.run.note("world", format_args!("all are told to stop"));
        for node in &self.cluster.nodes {
            node.stop();
            self.down.push_back(node.index);
        }
        let limit_ms = self.cluster.run.now_ms() + STOP_MS;
        let all_gone = |world: &World, _| Ok(world.cluster.nodes.iter().all(|node| node.process().is_none()));
        self.until(limit_ms, "all were told to stop, and some are still there", all_gone)?;
        self.heal_all()
    }

    fn power_cut(&mut self) -> Result<(), String> {
        for node in self.cluster.nodes.clone() {
            self.crash(&node, 0, 0)?;
        }
        self.cluster.run.note("world", format_args!("power cut"));
        self.pass(100)?;
        self.heal_all()
    }

    /// Lets time pass.
    fn pass(&mut self, duration_ms: u64) -> Result<(), String> {
        let end_ms = self.cluster.run.now_ms() + duration_ms;
        self.until(end_ms + 10, "time stands still", |world, _| Ok(world.cluster.run.now_ms() >= end_ms))
    }

    fn describe(&mut self, auditor: &'static str) -> Result<Description, String> {
        let out = Rc::new(RefCell::new(None));
        self.sim().client(auditor, audit(self.cluster.clone(), auditor, out.clone()));
        let limit_ms = self.cluster.run.now_ms() + DRAIN_MS;
        self.until(limit_ms, "the auditor does not come to an end", |_, done| Ok(done))?;
        out.take().ok_or_else(|| format!("{auditor} wrote nothing down"))
    }

    /// Steps until `is_over`, which gets whether every client has come to its end. Later than `limit_ms`, that is
    /// an error.
    fn until(
        &mut self,
        limit_ms: u64,
        otherwise: &str,
        mut is_over: impl FnMut(&World, bool) -> Result<bool, String>,
    ) -> Result<(), String> {
        loop {
            let now_ms = self.sim().elapsed().as_millis() as u64;
            let run = self.cluster.run.clone();
            run.set_now_ms(now_ms);
            self.apply_due(now_ms)?;
            self.remove_stopped();
            if let Some(beside) = &mut self.beside {
                beside.apply_due(now_ms)?;
                beside.remove_stopped();
            }
            let is_done = self.sim().step().map_err(|failure| failure.to_string())?;
            if let Some(panic) = panicked() {
                return Err(format!("panic: {panic}"));
            }
            self.check(now_ms)?;
            if let Some(message) = run.broken() {
                return Err(message);
            }
            if is_over(self, is_done)? {
                return Ok(());
            }
            if now_ms > limit_ms {
                return Err(otherwise.to_owned());
            }
        }
    }

    fn check(&mut self, now_ms: u64) -> Result<(), String> {
        let checks_logs = now_ms >= self.logs_checked_ms + self.cluster.plan.check_logs_ms;
        if checks_logs {
            self.logs_checked_ms = now_ms;
        }
        self.cluster.checker.borrow_mut().check_nodes(&self.cluster, checks_logs)?;
        if let Some(mut tier) = self.cluster.tier.as_ref().map(RefCell::borrow_mut) {
            tier.check(&self.cluster, checks_logs)?;
            tier.check_store(&self.cluster)?;
        }
        self.beside.as_mut().map_or(Ok(()), |beside| beside.check(now_ms))
    }

    fn apply_due(&mut self, now_ms: u64) -> Result<(), String> {
        while self.faults.front().is_some_and(|(at, _)| *at <= now_ms)
            && let Some((_, fault)) = self.faults.pop_front()
        {
            self.apply(fault)?;
        }
        Ok(())
    }

    /// The node that a fault strikes now.
    fn node(&self, target: Target) -> Option<Rc<Node>> {
        let leads = |node: &&Rc<Node>| {
            let services = node.services();
            let partition = services.and_then(|services| {
                let topic =
                    services.metadata.image().topics.by_name(self.cluster.plan.own_topic.unwrap_or(TOPICS[0].0))?.id;
                services.partitions.of_topic(topic).first().cloned()
            });
            partition.is_some_and(|partition| partition.leader_epoch().is_some())
        };
        let is_active = |node: &&Rc<Node>| node.services().is_some_and(|services| services.metadata.is_active());
        let leads_quorum =
            |node: &&Rc<Node>| node.services().is_some_and(|services| services.metadata.quorum_state().is_some());
        let mut nodes = self.cluster.nodes.iter();
        match target {
            Target::Node(index) => nodes.nth(index).filter(|_| !self.away.contains(&index)).cloned(),
            Target::Controller => nodes.find(is_active).cloned(),
            Target::Quorum => nodes.find(leads_quorum).cloned(),
            Target::Leader => nodes.find(leads).cloned(),
        }
    }

    fn apply(&mut self, fault: Fault) -> Result<(), String> {
        self.cluster
            .run
            .note(if self.beside.is_some() { "world of the copy" } else { "world" }, format_args!("{fault:?}"));
        match fault {
            Fault::Crash { target, records_kept, metadata_kept } => {
                if let Some(node) = self.node(target).filter(|node| !self.down.contains(&node.index)) {
                    self.crash(&node, records_kept, metadata_kept)?;
                }
            }
            Fault::Wipe(node) => {
                // A node that was told to stop may still be stopping.
                if self.down.contains(&node) && self.cluster.nodes[node].process().is_none() {
                    self.cluster.nodes[node].wipe(self.seed);
                    self.cluster.checker.borrow_mut().wiped(node);
                }
            }
            Fault::Stop(target) => {
                if let Some(node) = self.node(target).filter(|node| !self.down.contains(&node.index)) {
                    self.down.push_back(node.index);
                    node.stop();
                }
            }
            Fault::Restart => {
                if let Some(node) = self.down.pop_front() {
                    self.restart(node)?;
                }
            }
            Fault::Leave(node) => self.leave(node)?,
            Fault::Return(node) => self.come_back(node)?,
            Fault::Pause(target) => {
                if let Some(process) = self.node(target).and_then(|node| node.process()) {
                    process.env.pause();
                    self.paused.push_back(process);
                }
            }
            Fault::Resume => self.paused.pop_front().into_iter().for_each(|process| process.env.resume()),
            Fault::DiskDelay(target, most) => {
                if let Some(node) = self.node(target) {
                    node.disks().set_delay_max(most);
                }
            }
            Fault::ClockJump(target, by_ms) => self.node(target).iter().for_each(|node| node.shift_wall_clock(by_ms)),
            Fault::DisksAsUsual => self.mend_disks(),
            Fault::Cut(a, b) => self.sim().partition(a, b),
            Fault::CutOneWay(from, to) => self.sim().partition_oneway(from, to),
            Fault::Hold(a, b) => self.sim().hold(a, b),
            Fault::Slow(a, b, most) => self.sim().set_link_max_message_latency(a, b, most),
            Fault::Isolate(index) => self.isolate(index),
            Fault::Rejoin => self.rejoin(),
            Fault::Mend(a, b) => self.mend(a, b),
            Fault::Store(mood) => self.set_mood(mood),
            Fault::Heal => {
                self.set_mood(StoreMood::Sound);
                self.heal_all()?;
            }
        }
        Ok(())
    }

    fn crash(&mut self, node: &Node, records_kept: u8, metadata_kept: u8) -> Result<(), String> {
        self.cluster.tier.iter().try_for_each(|tier| tier.borrow_mut().check(&self.cluster, true))?;
        self.cluster.checker.borrow_mut().before_end(&self.cluster, node.index)?;
        self.sim().crash(node.name());
        node.forget_process();
        let disks = node.disks();
        let share = |count: usize, kept: u8| (count * usize::from(kept)).div_ceil(255);
        let unsynced = disks.unsynced();
        let seed = self.sim().elapsed().as_micros() as u64;
        disks.tear(share(unsynced.0, records_kept), share(unsynced.1, metadata_kept), seed);
        self.down.push_back(node.index);
        Ok(())
    }

    fn leave(&mut self, node: usize) -> Result<(), String> {
        self.crash(&self.cluster.nodes[node].clone(), 0, 0)?;
        self.down.retain(|down| *down != node);
        self.away.push(node);
        Ok(())
    }

    fn come_back(&mut self, node: usize) -> Result<(), String> {
        self.away.retain(|away| *away != node);
        self.restart(node)
    }

    /// Ends the processes that have stopped.
    fn remove_stopped(&mut self) {
        for node in self.cluster.nodes.clone().iter().filter(|node| node.has_stopped()) {
            self.sim().crash(node.name());
            node.forget_process();
            self.cluster.checker.borrow_mut().forget_images(node.index);
        }
    }

    fn restart(&mut self, node: usize) -> Result<(), String> {
        let node = self.cluster.nodes[node].clone();
        // A node that was told to stop and is still stopping is killed.
        self.cluster.checker.borrow_mut().before_end(&self.cluster, node.index)?;
        node.forget_process();
        self.sim().bounce(node.name());
        Ok(())
    }

    /// Repairs a link: held bytes arrive, as far as they were not lost.
    fn mend(&mut self, a: &'static str, b: &'static str) {
        self.sim().release(a, b);
        self.sim().set_link_max_message_latency(a, b, self.cluster.plan.latency_max);
    }

    /// Cuts the leader of a partition off from the other nodes.
    fn isolate(&mut self, index: usize) {
        let Some((topic, partition)) =
            self.cluster.plan.own_topic.map(|topic| (topic, 0)).or(topic_partitions().nth(index))
        else {
            return;
        };
        let leads = |node: &&Rc<Node>| {
            let services = node.services();
            let hosted = services.and_then(|services| {
                let topic = services.metadata.image().topics.by_name(topic)?.id;
                services.partitions.hosted(TopicIdPartition { topic, partition }).ok()
            });
            hosted.is_some_and(|hosted| hosted.leader_epoch().is_some())
        };
        let nodes = &self.cluster.nodes;
        let Some(leader) = nodes.iter().find(leads) else { return };
        for other in nodes.iter().filter(|node| node.index != leader.index) {
            self.sim().partition(leader.name(), other.name());
        }
        self.isolated.push(leader.index);
    }

    fn rejoin(&mut self) {
        let names: Vec<&'static str> = self.cluster.nodes.iter().map(|node| node.name()).collect();
        for node in std::mem::take(&mut self.isolated) {
            names.iter().filter(|name| **name != names[node]).for_each(|other| self.mend(names[node], other));
        }
    }

    fn set_mood(&self, mood: StoreMood) {
        self.cluster.tier.iter().for_each(|tier| tier.borrow().store.set_mood(mood));
    }

    fn mend_disks(&self) {
        let usual = self.cluster.plan.disk_delay;
        self.cluster.nodes.iter().for_each(|node| node.disks().set_delay_max(usual));
    }

    fn heal_all(&mut self) -> Result<(), String> {
        while let Some(node) = self.down.pop_front() {
            self.restart(node)?;
        }
        self.paused.drain(..).for_each(|process| process.env.resume());
        let names: Vec<&'static str> = self.cluster.nodes.iter().map(|node| node.name()).collect();
        self.mend_disks();
        for (index, &name) in names.iter().enumerate() {
            for &other in names[index + 1..].iter().chain(&HOSTS) {
                self.mend(name, other);
            }
        }
        Ok(())
    }
}
