//! What a seed makes of a cluster: its nodes, how fast everything is, what goes wrong and when.
//!
//! Faults of a cluster come in episodes, each with its own end; episodes overlap as they will. A single broker is
//! crashed again and again, and beside that has slow disks and cut connections. Invariant: when the load ends
//! everything is healed, whatever the faults left behind.

use std::time::Duration;

use rand::Rng;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;

use super::balancing::BalancingPlan;
use super::mirroring::MirrorSide;
use super::tiering::TierPlan;
use crate::store::StoreMood;

/// Every node that there may be; its id is its place, from 1.
pub const NODES: [&str; 6] = ["node-1", "node-2", "node-3", "node-4", "node-5", "node-6"];
/// Those of a second cluster, which mirrors the first.
pub const COPY_NODES: [&str; 3] = ["copy-1", "copy-2", "copy-3"];
/// The hosts that clients run on.
pub const HOSTS: [&str; 3] = ["north", "east", "south"];
/// The topic of the schema registry.
pub const SCHEMAS: &str = "_schemas";

/// What a node is (`process.roles`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Roles {
    pub controller: bool,
    pub broker: bool,
}

pub const BOTH: Roles = Roles { controller: true, broker: true };
const CONTROLLER: Roles = Roles { controller: true, broker: false };
pub const BROKER: Roles = Roles { controller: false, broker: true };

impl Roles {
    pub fn text(self) -> &'static str {
        match (self.controller, self.broker) {
            (true, true) => "broker,controller",
            (true, false) => "controller",
            _ => "broker",
        }
    }

    pub fn listeners(self) -> &'static str {
        match (self.controller, self.broker) {
            (true, true) => "PLAINTEXT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093",
            (true, false) => "CONTROLLER://0.0.0.0:9093",
            _ => "PLAINTEXT://0.0.0.0:9092",
        }
    }
}

/// The node that a fault strikes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Node(usize),
    /// The active controller, if there is one.
    Controller,
    /// The leader of the quorum, whether or not it has become the active controller.
    Quorum,
    /// The leader of the first partition.
    Leader,
}

/// Something that happens to the world.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Power cut: of the unsynced writes, this share of 256 survives on each disk.
    Crash { target: Target, records_kept: u8, metadata_kept: u8 },
    /// Its disks are replaced by empty ones: only for a node that does not vote.
    Wipe(usize),
    /// It is told to stop, and takes its time.
    Stop(Target),
    /// The node that has been down for longest starts again.
    Restart,
    /// It loses power, or is not started at all, and no other fault starts it.
    Leave(usize),
    /// A node that has left starts.
    Return(usize),
    /// It does nothing any more, as after SIGSTOP.
    Pause(Target),
    /// The node that has been paused for longest goes on.
    Resume,
    /// Every write and every sync takes up to this long from now on.
    DiskDelay(Target, Duration),
    /// Its wall clock jumps by so many milliseconds, until its next start.
    ClockJump(Target, i64),
    /// All disks are as fast as usual.
    DisksAsUsual,
    /// Bytes between two hosts are lost, and with them connections.
    Cut(&'static str, &'static str),
    /// Only those that go from the first to the second.
    CutOneWay(&'static str, &'static str),
    /// Bytes between two hosts wait.
    Hold(&'static str, &'static str),
    /// Bytes between two hosts take up to this long.
    Slow(&'static str, &'static str, Duration),
    /// The leader of a partition reaches no other node, and clients reach it.
    Isolate(usize),
    /// The isolated nodes reach the others again.
    Rejoin,
    /// Everything is well between two hosts.
    Mend(&'static str, &'static str),
    /// The object store is in this mood from now on.
    Store(StoreMood),
    /// Everything is well everywhere.
    Heal,
}

/// The world of one seed.
#[derive(Clone, Debug)]
pub struct Plan {
    pub roles: Vec<Roles>,
    pub load_ends_ms: u64,
    pub tick: Duration,
    /// The longest that a byte is under way.
    pub latency_max: Duration,
    pub disk_delay: Duration,
    pub tail_cache_bytes: u64,
    pub rebalance_delay_ms: u64,
    /// The topic `events` takes the time of the append.
    pub append_time: bool,
    pub fetch_timeout_ms: u64,
    pub snapshot_log_bytes: u64,
    pub min_isr: usize,
    /// From then on no client writes to one of the partitions: unfinished work there stays visible.
    pub silence: Option<(usize, u64)>,
    /// There are no faults, so no replica may leave an ISR.
    pub is_quiet: bool,
    /// At the end all nodes are told to stop at once, instead of a power cut.
    pub stops_at_once: bool,
    /// The topic that takes the place of the usual ones. With [`SCHEMAS`], the brokers serve the schema registry.
    pub own_topic: Option<&'static str>,
    /// Stalls are detected, disks are scrubbed and logs are compacted within seconds.
    pub has_sick_disks: bool,
    /// Clients rest so many times as long as usual.
    pub leisure: u64,
    /// How often the logs are checked.
    pub check_logs_ms: u64,
    /// The cluster drains and balances.
    pub balancing: Option<BalancingPlan>,
    /// It is one of two clusters.
    pub mirror: Option<MirrorSide>,
    /// It has a tier.
    pub tier: Option<TierPlan>,
    /// What happens at which millisecond, in order.
    pub faults: Vec<(u64, Fault)>,
}

pub fn pick<T: Copy>(rng: &mut ChaCha12Rng, from: &[T]) -> T {
    from[rng.random_range(0..from.len())]
}

/// Nothing, everything, or something of what was not synced.
fn kept(rng: &mut ChaCha12Rng) -> u8 {
    let something = rng.random();
    pick(rng, &[0, 0, 255, something])
}

impl Plan {
    /// A single broker with a short load and a crash every few seconds.
    pub fn draw_broker(rng: &mut ChaCha12Rng) -> Plan {
        let mut plan = Plan {
            load_ends_ms: rng.random_range(12_000..26_000),
            tick: Duration::from_millis(1),
            disk_delay: Duration::from_millis(pick(rng, &[2, 8, 8, 25, 60])),
            rebalance_delay_ms: pick(rng, &[0, 50, 300]),
            append_time: rng.random(),
            min_isr: 1,
            silence: None,
            is_quiet: false,
            // By default a process has both roles, and a listener for clients only.
            ..Plan::draw_world(rng, vec![BROKER])
        };
        let broker = NODES[0];
        let calm_from = plan.calm_from();
        let mut at = rng.random_range(200..4_000);
        while at + 1_000 < calm_from {
            let down_ms = rng.random_range(1..900);
            plan.crash(rng, at, Target::Node(0), down_ms);
            // Now and then a broker does not live long enough to finish its start.
            at += down_ms + if rng.random_bool(0.2) { rng.random_range(1..60) } else { rng.random_range(400..5_000) };
        }
        let mut at = rng.random_range(1_000..6_000);
        while at + 3_000 < calm_from {
            plan.slow_disk(rng, at, Target::Node(0));
            at += rng.random_range(200..3_000);
            plan.faults.push((at, Fault::DisksAsUsual));
            at += rng.random_range(1_000..8_000);
        }
        for host in HOSTS {
            let mut at = rng.random_range(500..8_000);
            while at + 2_500 < calm_from {
                let fault = match rng.random_range(0..8) {
                    0 | 1 => Fault::Cut(broker, host),
                    2 => Fault::CutOneWay(broker, host),
                    3 => Fault::CutOneWay(host, broker),
                    _ => Fault::Hold(broker, host),
                };
                plan.faults.push((at, fault));
                at += rng.random_range(20..2_000);
                plan.faults.push((at, Fault::Mend(broker, host)));
                at += rng.random_range(500..7_000);
            }
        }
        plan.heal()
    }

    /// Three brokers or more that replicate.
    pub fn draw_cluster(rng: &mut ChaCha12Rng) -> Plan {
        let roles = match rng.random_range(0..10) {
            0..6 => vec![BOTH; 3],
            6..9 => vec![BOTH, BOTH, BOTH, BROKER],
            _ => vec![CONTROLLER, CONTROLLER, CONTROLLER, BROKER, BROKER, BROKER],
        };
        let mut plan = Plan::draw_world(rng, roles);
        let mut at = rng.random_range(4_000..8_000);
        let pause_max = pick(rng, &[1_500, 4_000, 10_000]);
        while at + 1_000 < plan.calm_from() && !plan.is_quiet {
            plan.draw_episode(rng, at);
            at += rng.random_range(100..pause_max);
        }
        if let Some((partition, from_ms)) = plan.silence.filter(|_| !plan.is_quiet) {
            // What its isolated leader appends has to be truncated once another broker leads.
            plan.faults.push((from_ms.saturating_sub(rng.random_range(100..1_000)), Fault::Isolate(partition)));
            plan.faults.push((from_ms + rng.random_range(4_000..8_000), Fault::Rejoin));
        }
        plan.heal()
    }

    /// A cluster whose only topic is the registry's. Beside the usual faults, its leader is killed or cut off often.
    pub fn draw_registry(rng: &mut ChaCha12Rng) -> Plan {
        let own_topic = Some(SCHEMAS);
        let mut plan = Plan { own_topic, load_ends_ms: 36_000, is_quiet: false, ..Plan::draw_cluster(rng) };
        plan.faults.retain(|(_, fault)| !matches!(fault, Fault::Wipe(_)));
        for at in [9_000, 25_000] {
            let down_ms = pick(rng, &[20, 300, 1_500, 5_000]);
            plan.crash(rng, at, Target::Leader, down_ms);
        }
        plan.faults.extend([(16_000, Fault::Isolate(0)), (rng.random_range(17_000..24_000), Fault::Rejoin)]);
        plan.heal()
    }

    /// Three nodes with both roles, and no faults yet.
    pub fn draw_three(rng: &mut ChaCha12Rng) -> Plan {
        Plan { is_quiet: false, ..Plan::draw_world(rng, vec![BOTH; 3]) }
    }

    /// A world without faults.
    fn draw_world(rng: &mut ChaCha12Rng, roles: Vec<Roles>) -> Plan {
        Plan {
            roles,
            load_ends_ms: rng.random_range(48_000..58_000),
            tick: Duration::from_millis(pick(rng, &[1, 2, 3])),
            latency_max: Duration::from_millis(pick(rng, &[3, 10, 10, 40])),
            disk_delay: Duration::from_millis(pick(rng, &[2, 8, 8, 25])),
            tail_cache_bytes: pick(rng, &[0, 3_000, 40_000, 64 << 20]),
            rebalance_delay_ms: 50,
            append_time: false,
            fetch_timeout_ms: pick(rng, &[1_000, 2_000]),
            snapshot_log_bytes: pick(rng, &[3_000, 20_000, 1 << 20]),
            min_isr: 2,
            silence: rng.random_bool(0.5).then(|| (rng.random_range(0..3), rng.random_range(12_000..44_000))),
            is_quiet: rng.random_bool(0.05),
            stops_at_once: rng.random(),
            own_topic: None,
            has_sick_disks: false,
            leisure: 1,
            check_logs_ms: 20,
            balancing: None,
            mirror: None,
            tier: None,
            faults: Vec::new(),
        }
    }

    /// A world without faults that saves time for its many nodes: by longer steps, less load and fewer checks of logs.
    pub fn draw_large(rng: &mut ChaCha12Rng, roles: Vec<Roles>, load_ends_ms: u64) -> Plan {
        let tick = Duration::from_millis(5);
        let world = Plan::draw_world(rng, roles);
        Plan { load_ends_ms, tick, silence: None, is_quiet: false, leisure: 4, check_logs_ms: 200, ..world }
    }

    /// The usual faults from `from_ms` until the load ends, with longer pauses between them than a cluster seed has.
    pub fn draw_episodes(&mut self, rng: &mut ChaCha12Rng, from_ms: u64) {
        let mut at = from_ms + rng.random_range(0..4_000);
        let pause_max = pick(rng, &[4_000, 10_000, 25_000]);
        while at < self.calm_from() {
            self.draw_episode(rng, at);
            at += rng.random_range(100..pause_max);
        }
    }

    /// Everything is well before the load ends.
    pub fn heal(mut self) -> Plan {
        let calm_from = self.calm_from();
        self.faults.retain(|(at, _)| *at < calm_from);
        self.faults.push((calm_from, Fault::Heal));
        self.faults.sort_by_key(|(at, _)| *at);
        self
    }

    /// True for the cluster that mirrors another.
    pub fn is_copy(&self) -> bool {
        matches!(self.mirror, Some(MirrorSide::Copy { .. }))
    }

    /// The names of the nodes.
    pub fn names(&self) -> &'static [&'static str] {
        if self.is_copy() { &COPY_NODES } else { &NODES[..self.roles.len()] }
    }

    /// The nodes that vote.
    pub fn controllers(&self) -> impl Iterator<Item = usize> {
        self.roles.iter().enumerate().filter(|(_, roles)| roles.controller).map(|(index, _)| index)
    }

    /// The nodes that clients speak to.
    pub fn brokers(&self) -> impl Iterator<Item = usize> {
        self.roles.iter().enumerate().filter(|(_, roles)| roles.broker).map(|(index, _)| index)
    }

    /// When the last fault must be over.
    pub fn calm_from(&self) -> u64 {
        self.load_ends_ms - 1_000
    }

    fn target(&self, rng: &mut ChaCha12Rng) -> Target {
        match rng.random_range(0..5) {
            0 => Target::Controller,
            1 => Target::Leader,
            2 => Target::Quorum,
            _ => Target::Node(rng.random_range(0..self.roles.len())),
        }
    }

    /// All other hosts that `host` speaks to.
    fn others(&self, host: &str, with_clients: bool) -> Vec<&'static str> {
        let nodes = self.names().iter().filter(|name| **name != host);
        nodes.chain(HOSTS.iter().filter(|_| with_clients)).copied().collect()
    }

    pub fn crash(&mut self, rng: &mut ChaCha12Rng, at: u64, target: Target, down_ms: u64) {
        let records_kept = kept(rng);
        let metadata_kept = kept(rng);
        self.faults.push((at, Fault::Crash { target, records_kept, metadata_kept }));
        self.faults.push((at + down_ms, Fault::Restart));
    }

    fn slow_disk(&mut self, rng: &mut ChaCha12Rng, at: u64, target: Target) {
        let slow = Duration::from_millis(rng.random_range(100..1_500));
        self.faults.push((at, Fault::DiskDelay(target, slow)));
    }

    /// Some fault that begins `at`, and its end.
    fn draw_episode(&mut self, rng: &mut ChaCha12Rng, at: u64) {
        let node = rng.random_range(0..self.roles.len());
        let target = self.target(rng);
        match rng.random_range(0..100) {
            0..18 => {
                let down_ms = pick(rng, &[20, 300, 1_500, 5_000, 9_000]);
                self.crash(rng, at, target, down_ms);
            }
            // Several nodes at once, or all; back in any order.
            18..24 => {
                let mut all: Vec<usize> = (0..self.roles.len()).collect();
                all.shuffle(rng);
                all.truncate(rng.random_range(2..=all.len()));
                for node in all {
                    let down_ms = rng.random_range(50..4_000);
                    self.crash(rng, at, Target::Node(node), down_ms);
                }
            }
            24..30 => {
                self.faults.push((at, Fault::Stop(target)));
                self.faults.push((at + rng.random_range(500..6_000), Fault::Restart));
            }
            30..33 => {
                if let Some(node) = (0..self.roles.len()).find(|node| !self.roles[*node].controller) {
                    self.crash(rng, at, Target::Node(node), 2_000);
                    self.faults.push((at + 1, Fault::Wipe(node)));
                }
            }
            33..44 => {
                self.faults.push((at, Fault::Pause(target)));
                self.faults.push((at + pick(rng, &[100, 1_000, 4_000, 8_000]), Fault::Resume));
            }
            44..50 => {
                self.slow_disk(rng, at, target);
                self.faults.push((at + rng.random_range(500..6_000), Fault::DisksAsUsual));
            }
            // A disk gets slow, and then its node loses its power: much of what others have is not on it.
            50..54 => {
                self.slow_disk(rng, at, target);
                let until = at + rng.random_range(100..1_500);
                let down_ms = pick(rng, &[20, 100, 300, 1_500]);
                self.crash(rng, until, target, down_ms);
                self.faults.push((until, Fault::DisksAsUsual));
            }
            // The leaders of the quorum fall one after the other, before much of what they write is on any disk.
            54..57 => {
                (0..self.roles.len()).for_each(|node| self.slow_disk(rng, at, Target::Node(node)));
                let mut until = at;
                for _ in 0..rng.random_range(2..5) {
                    until += rng.random_range(200..1_500);
                    let down_ms = rng.random_range(20..2_000);
                    self.crash(rng, until, Target::Quorum, down_ms);
                }
                self.faults.push((until, Fault::DisksAsUsual));
            }
            _ => self.draw_network(rng, at, node),
        }
    }

    /// Something between one node and another, all others, or a client.
    fn draw_network(&mut self, rng: &mut ChaCha12Rng, at: u64, node: usize) {
        let name = self.names()[node];
        let until = at + pick(rng, &[200, 1_500, 4_000, 8_000]);
        let mut others = match rng.random_range(0..8) {
            0 => self.others(name, true),
            1 | 2 => self.others(name, false),
            3 | 4 => HOSTS.to_vec(),
            _ => self.others(name, false),
        };
        if rng.random_range(0..8) >= 4 {
            others.shuffle(rng);
            others.truncate(1);
        }
        let kind = rng.random_range(0..10);
        let outwards = rng.random();
        let slow = Duration::from_millis(rng.random_range(50..600));
        for other in others {
            let fault = match kind {
                0..4 => Fault::Cut(name, other),
                4..7 if outwards => Fault::CutOneWay(name, other),
                4..7 => Fault::CutOneWay(other, name),
                7 | 8 => Fault::Hold(name, other),
                _ => Fault::Slow(name, other, slow),
            };
            self.faults.push((at, fault));
            self.faults.push((until, Fault::Mend(name, other)));
        }
    }
}
