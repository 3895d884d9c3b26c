//! One node of the cluster: its disks, which outlive its process, and the process that runs at the moment.
//!
//! Invariant: what the checkers look at is the running process's own state, and they only read it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use ottla::api::Services;
use ottla::config::{Config, Sources};
use ottla::env::Env;
use ottla::ids::{BrokerId, KafkaUuid};
use ottla::server::{Server, SimulatedDisks, Start};
use ottla_base::env::shift_wall_clock;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;
use tokio::sync::Notify;

use super::mirroring::MirrorSide;
use super::plan::{Plan, SCHEMAS};
use crate::client::WALL_START_MS;
use crate::net::SimulatedNet;
use crate::run_state::RunState;
use crate::store::SimulatedStore;
use crate::workload::assigned::SESSION_TIMEOUT_MS;
use crate::workload::sharer::LOCK_MS;

/// What runs between a start and a crash.
#[derive(Clone)]
pub struct Process {
    pub env: Env,
    /// `None` until there is anything to look at.
    pub services: Option<Arc<Services>>,
    /// The node has become part of its cluster.
    is_ready: bool,
    stop: Rc<Notify>,
}

/// One node of the cluster: its disks, and the process that runs on them at the moment.
pub struct Node {
    /// Where it stands in its cluster; its id is one more.
    pub index: usize,
    name: &'static str,
    cluster_id: KafkaUuid,
    snapshot_log_bytes: u64,
    disks: RefCell<Rc<SimulatedDisks>>,
    store: Option<SimulatedStore>,
    life: Cell<u32>,
    /// How far its wall clock is ahead of the world's.
    pub skew_ms: Cell<i64>,
    has_stopped: Cell<bool>,
    /// Words of the error with which it may end by itself.
    allowed_end: Cell<Option<&'static str>>,
    has_ended: Cell<bool>,
    process: RefCell<Option<Process>>,
}

impl Node {
    /// A node with empty disks; their ids come from `lot`.
    pub fn new(index: usize, plan: &Plan, cluster_id: KafkaUuid, lot: u64, store: Option<SimulatedStore>) -> Node {
        let node = Node {
            index,
            name: plan.names()[index],
            cluster_id,
            snapshot_log_bytes: plan.snapshot_log_bytes,
            disks: RefCell::new(Rc::new(SimulatedDisks::new(cluster_id, KafkaUuid::ZERO))),
            store,
            life: Cell::new(0),
            skew_ms: Cell::new(0),
            has_stopped: Cell::new(false),
            allowed_end: Cell::new(None),
            has_ended: Cell::new(false),
            process: RefCell::new(None),
        };
        node.wipe(lot);
        node.disks().set_delay_max(plan.disk_delay);
        node
    }

    /// Its disks are replaced by empty ones.
    pub fn wipe(&self, lot: u64) {
        let id = (u128::from(lot) << 32) | ((self.index as u128 + 1) << 16) | (u128::from(self.life()) + 1_000);
        let mut disks = SimulatedDisks::new(self.cluster_id, KafkaUuid(id));
        disks.snapshot_log_bytes = self.snapshot_log_bytes;
        // Small files and short delays: every run seals and reclaims many times.
        disks.value_file_bytes_max = 64 << 10;
        disks.store = self.store.clone().map(|store| Arc::new(store) as _);
        *self.disks.borrow_mut() = Rc::new(disks);
    }

    pub fn disks(&self) -> Rc<SimulatedDisks> {
        self.disks.borrow().clone()
    }

    pub fn id(&self) -> i32 {
        self.index as i32 + 1
    }

    pub fn name(&self) -> &'static str {
        self.name
    }

    /// How many times it was started.
    pub fn life(&self) -> u32 {
        self.life.get()
    }

    /// Whether it is part of its cluster.
    pub fn is_ready(&self) -> bool {
        self.process.borrow().as_ref().is_some_and(|process| process.is_ready)
    }

    /// The state of its process, be it part of its cluster yet or not.
    pub fn services(&self) -> Option<Arc<Services>> {
        self.process.borrow().as_ref().and_then(|process| process.services.clone())
    }

    /// Whether its clients learn from its metadata that it is there.
    fn shows_itself(&self) -> bool {
        let image = self.services().map(|services| services.metadata.image());
        image.is_some_and(|image| image.brokers.by_id(BrokerId(self.id())).is_some_and(|broker| !broker.fenced))
    }

    /// The running process, if there is one.
    pub fn process(&self) -> Option<Process> {
        self.process.borrow().clone()
    }

    pub fn shift_wall_clock(&self, by_ms: i64) {
        self.skew_ms.set(self.skew_ms.get() + by_ms);
        self.process().iter().for_each(|process| shift_wall_clock(&process.env, by_ms));
    }

    /// Tells its process to stop in good order.
    pub fn stop(&self) {
        if let Some(process) = self.process() {
            process.stop.notify_one();
        }
    }

    /// True once the process has done what it does before it exits.
    pub fn has_stopped(&self) -> bool {
        self.has_stopped.get()
    }

    /// From now on it may end by itself, with an error that has these words.
    pub fn may_end_with(&self, words: &'static str) {
        self.allowed_end.set(Some(words));
    }

    /// True once a process has ended by itself, as it was allowed to.
    pub fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    async fn end(&self, run: &RunState, why: String) -> turmoil::Result {
        if !self.allowed_end.get().is_some_and(|words| why.contains(words)) {
            return Err(format!("{} ended by itself: {why}", self.name()).into());
        }
        run.note(self.name(), format_args!("ends: {why}"));
        self.has_ended.set(true);
        self.exit().await
    }

    /// Its process is no more.
    pub fn forget_process(&self) {
        self.process.borrow_mut().take();
        self.has_stopped.set(false);
    }

    /// The world ends the process, and its connections with it.
    async fn exit(&self) -> turmoil::Result {
        self.has_stopped.set(true);
        std::future::pending().await
    }

    fn settings(&self, plan: &Plan) -> Vec<(String, String)> {
        let name = self.name();
        let roles = plan.roles[self.index];
        let mut settings = vec![
            ("listeners", roles.listeners().to_owned()),
            ("min.insync.replicas", plan.min_isr.to_string()),
            ("auto.create.topics.enable", "false".to_owned()),
            ("offsets.topic.num.partitions", "2".to_owned()),
            ("transaction.state.log.num.partitions", "2".to_owned()),
            ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000".to_owned()),
            ("group.initial.rebalance.delay.ms", plan.rebalance_delay_ms.to_string()),
            ("group.min.session.timeout.ms", "1000".to_owned()),
            ("group.consumer.min.session.timeout.ms", SESSION_TIMEOUT_MS.to_string()),
            ("group.consumer.session.timeout.ms", SESSION_TIMEOUT_MS.to_string()),
            ("group.consumer.min.heartbeat.interval.ms", "500".to_owned()),
            ("group.consumer.heartbeat.interval.ms", "500".to_owned()),
            ("group.streams.min.session.timeout.ms", SESSION_TIMEOUT_MS.to_string()),
            ("group.streams.session.timeout.ms", SESSION_TIMEOUT_MS.to_string()),
            ("group.streams.min.heartbeat.interval.ms", "500".to_owned()),
            ("group.streams.heartbeat.interval.ms", "500".to_owned()),
            ("group.share.min.record.lock.duration.ms", "1000".to_owned()),
            ("group.share.record.lock.duration.ms", LOCK_MS.to_string()),
            ("share.coordinator.state.topic.num.partitions", "2".to_owned()),
            ("ottla.seal.delay.ms", "1500".to_owned()),
            ("ottla.reclaim.delay.max.ms", "5000".to_owned()),
            ("log.retention.check.interval.ms", "3000".to_owned()),
            ("ottla.metrics.listener", String::new()),
            ("ottla.tail.cache.bytes", plan.tail_cache_bytes.to_string()),
        ];
        if plan.roles.len() > 1 {
            let voters = plan.controllers().map(|index| format!("{}@{}:9093", index + 1, plan.names()[index]));
            settings.extend([
                ("node.id", self.id().to_string()),
                ("process.roles", roles.text().to_owned()),
                ("controller.quorum.voters", voters.collect::<Vec<_>>().join(",")),
                ("controller.listener.names", "CONTROLLER".to_owned()),
                ("initial.broker.registration.timeout.ms", "600000".to_owned()),
                ("broker.heartbeat.interval.ms", "500".to_owned()),
                ("broker.session.timeout.ms", "3000".to_owned()),
                ("controller.quorum.fetch.timeout.ms", plan.fetch_timeout_ms.to_string()),
                ("replica.lag.time.max.ms", "3000".to_owned()),
                ("replica.socket.timeout.ms", "3000".to_owned()),
                ("leader.imbalance.check.interval.seconds", "20".to_owned()),
                ("default.replication.factor", "3".to_owned()),
                ("offsets.topic.replication.factor", "3".to_owned()),
                ("transaction.state.log.replication.factor", "3".to_owned()),
                ("share.coordinator.state.topic.replication.factor", "3".to_owned()),
            ]);
        }
        if plan.own_topic == Some(SCHEMAS) {
            settings.push(("ottla.registry.listener", format!("0.0.0.0:{}", super::schemas::PORT)));
            settings.push(("ottla.registry.timeout.ms", "3000".to_owned()));
        }
        if plan.has_sick_disks {
            settings.extend(super::sick_disks::settings());
        }
        if let Some(balancing) = &plan.balancing {
            settings.extend(balancing.settings(self.index));
        }
        settings.extend(plan.tier.iter().flat_map(|tier| tier.settings()));
        if let Some(MirrorSide::Copy { refresh_ms, bytes_per_second }) = plan.mirror {
            settings.push(("mirror.metadata.refresh.interval.ms", refresh_ms.to_string()));
            settings.push(("mirror.replication.throttled.rate", bytes_per_second.to_string()));
        }
        if roles.broker {
            settings.push(("advertised.listeners", format!("PLAINTEXT://{name}:9092")));
        }
        settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

/// One life of a node: from its start until it is crashed, or has stopped because it was told to.
pub async fn live(run: Rc<RunState>, node: Rc<Node>, plan: Rc<Plan>, seed: u64) -> turmoil::Result {
    node.life.set(node.life.get() + 1);
    run.count_start();
    let life = node.life.get();
    let name = node.name();
    // A crash may come with a wall clock that is set anew.
    let lot = seed ^ (u64::from(life) << 8) ^ (node.index as u64 + 1);
    let skew_ms = ChaCha12Rng::seed_from_u64(lot).random_range(-500..2_000);
    node.skew_ms.set(skew_ms);
    let wall_ms = WALL_START_MS + run.now_ms() as i64 + skew_ms;
    let number = seed.wrapping_mul(1_000).wrapping_add(u64::from(life)).wrapping_mul(8) + node.index as u64;
    let env = Env::simulated(number, wall_ms, Arc::new(SimulatedNet));
    let stop = Rc::new(Notify::new());
    *node.process.borrow_mut() =
        Some(Process { env: env.clone(), services: None, is_ready: false, stop: stop.clone() });
    let of_process = |change: &dyn Fn(&mut Process)| node.process.borrow_mut().iter_mut().for_each(change);
    let sources = Sources { overrides: node.settings(&plan), ..Sources::default() };
    let loaded = Config::load(sources)?;
    let start = Start { loaded, cluster_id: None, announce: false };
    let disks = node.disks();
    let server = tokio::select! {
        biased;
        server = Server::start_simulated(env, start, &disks, |services| {
            of_process(&|process| process.services = Some(services.clone()));
        }) => match server {
            Ok(server) => server,
            Err(why) => return node.end(&run, why).await,
        },
        () = stop.notified() => {
            run.note(name, format_args!("is stopped before it was ready, life {life}"));
            return node.exit().await;
        }
    };
    if plan.roles[node.index].broker && !node.shows_itself() {
        return Err(format!("{name} serves clients, and its metadata does not show it yet").into());
    }
    of_process(&|process| process.is_ready = true);
    run.note(name, format_args!("is ready, life {life}"));
    tokio::select! {
        biased;
        why = server.failed() => return node.end(&run, why).await,
        () = stop.notified() => {}
    }
    server.stop().await;
    run.note(name, format_args!("has stopped, life {life}"));
    node.exit().await
}
