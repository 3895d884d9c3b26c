//! A cluster with tiered topics among the usual faults, on a store that has its own.
//!
//! `manifest` checks the tier between the steps. Invariants checked here: without the bucket, all nodes start, elect
//! leaders, take records and serve local ones; once it is back, the tier catches up, its garbage goes, and everything
//! is read from the start.

use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use ottla::ids::TopicIdPartition;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::checker::local_offsets;
use super::manifest::TierChecker;
use super::mirroring::FRAGILE;
use super::plan::{BOTH, BROKER, Fault, HOSTS, Plan, pick};
use super::{Cluster, DRAIN_MS, World};
use crate::checkers::transactions::{LEDGER, ledger_partitions};
use crate::checkers::{TOPICS, TopicPartition, Verdict, topic_partitions};
use crate::client::Client;
use crate::report::{BrokenInvariant, Report, report};
use crate::run_state::RunState;
use crate::store::StoreMood;
use crate::workload::{self, tier_admin, tier_reader};

/// A tiered topic that is deleted and made again.
pub const REMADE: &str = "remade";
/// A compacted topic, of which the bucket has a copy.
pub const COMPACTED: &str = "table";
/// The most that the low `ottla.reclaim.delay.max.ms` of the nodes allows.
pub const DELETE_DELAY_MS: u64 = 500;
const LOAD_MS: u64 = 16_000;
/// The tier must have caught up this long after the bucket is back.
const CATCH_UP_MS: u64 = 90_000;

/// What a seed draws for the tier.
#[derive(Clone, Copy, Debug)]
pub struct TierPlan {
    interval_ms: u64,
    /// Local retention is by time, else by size.
    pub is_local_by_time: bool,
    /// The same for the total retention of `events`.
    is_total_by_time: bool,
    /// The topic whose tiering is switched off, how, and from when on.
    pub switch: Option<(&'static str, TierSwitch, u64)>,
    /// The replicas of the topic that allows unclean elections.
    pub fragile_nodes: [usize; 2],
    /// How the bucket is away at the end.
    outage: StoreMood,
    /// The run goes on until every dead pack is deleted, which takes long.
    pub waits_for_garbage: bool,
}

/// A way to switch tiering off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TierSwitch {
    FetchBack,
    Delete,
    StopCopying,
}

/// One replica of a tiered partition, and what was true of it when a client chose it.
#[derive(Clone, Copy, Debug)]
pub struct TieredPartition {
    pub tp: TopicPartition,
    pub id: TopicIdPartition,
    pub node: usize,
    leader_epoch: i32,
    /// 0 if the node has no replica.
    pub local_start: i64,
    pub high_watermark: i64,
    pub tier_end: i64,
    /// What DeleteRecords has deleted for good.
    pub deleted: i64,
}

/// Every partition of a tiered topic.
pub fn tiered_partitions() -> impl Iterator<Item = TopicPartition> {
    topic_partitions().chain(ledger_partitions()).chain([(FRAGILE, 0), (REMADE, 0)])
}

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_tiering(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0x71e4_0000);
    let plan = Plan::draw_tiering(&mut rng);
    let run = Rc::new(RunState::new(plan.load_ends_ms, prints_trace));
    run.checkers().logs.values_mut().for_each(|log| log.forgets_deleted = true);
    run.note("world", format_args!("{} nodes, {:?}", plan.roles.len(), plan.tier));
    report("tiering_seeds", seed, &run, || World::new(seed, plan, run.clone(), rng).tier())
}

impl TierPlan {
    fn draw(rng: &mut ChaCha12Rng, nodes: usize) -> TierPlan {
        let how =
            pick(rng, &[TierSwitch::FetchBack, TierSwitch::FetchBack, TierSwitch::Delete, TierSwitch::StopCopying]);
        let switch = (pick(rng, &[TOPICS[0].0, LEDGER.0]), how, rng.random_range(4_000..LOAD_MS - 3_000));
        let first = rng.random_range(0..nodes);
        TierPlan {
            interval_ms: pick(rng, &[200, 350, 500]),
            is_local_by_time: rng.random(),
            is_total_by_time: rng.random(),
            switch: rng.random_bool(0.5).then_some(switch),
            fragile_nodes: [first, (first + rng.random_range(1..nodes)) % nodes],
            outage: pick(rng, &[StoreMood::Refusing, StoreMood::Silent]),
            waits_for_garbage: rng.random_bool(0.3),
        }
    }

    /// What a node has in its settings.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        vec![
            // The simulated disks bring the store that stands for it.
            ("ottla.tier.url", "file:///simulated".to_owned()),
            ("remote.log.manager.task.interval.ms", self.interval_ms.to_string()),
            ("remote.list.offsets.request.timeout.ms", "1000".to_owned()),
            ("ottla.tier.restore.point.interval.ms", "2000".to_owned()),
            ("ottla.tier.delete.delay.ms", DELETE_DELAY_MS.to_string()),
            ("log.retention.check.interval.ms", "500".to_owned()),
            ("log.cleaner.backoff.ms", "2000".to_owned()),
        ]
    }

    /// What a topic is created with.
    pub fn topic_settings(&self, topic: &str) -> Vec<(&'static str, String)> {
        let mut settings = vec![("segment.ms", "500".to_owned())];
        let mut set = |key, value: &str| settings.push((key, value.to_owned()));
        if topic == COMPACTED {
            set("cleanup.policy", "compact");
            return settings;
        }
        set("remote.storage.enable", "true");
        if self.is_local_by_time {
            set("local.retention.ms", "500")
        } else {
            set("local.retention.bytes", "1500")
        }
        if topic == FRAGILE {
            set("unclean.leader.election.enable", "true");
            set("min.insync.replicas", "1");
        }
        let (ms, bytes) = self.retention_of(topic).unwrap_or_default();
        settings.extend(ms.map(|ms| ("retention.ms", ms.to_string())));
        settings.extend(bytes.map(|bytes| ("retention.bytes", bytes.to_string())));
        settings
    }

    /// `retention.ms` and `retention.bytes`, of a topic that has one of them.
    pub fn retention_of(&self, topic: &str) -> Option<(Option<i64>, Option<usize>)> {
        (topic == TOPICS[1].0).then_some(if self.is_total_by_time { (Some(7_000), None) } else { (None, Some(24_000)) })
    }
}

impl Plan {
    /// Three nodes, or four of which one may lose its disk.
    fn draw_tiering(rng: &mut ChaCha12Rng) -> Plan {
        let roles = if rng.random_bool(0.6) { vec![BOTH; 3] } else { vec![BOTH, BOTH, BOTH, BROKER] };
        let tier = TierPlan::draw(rng, roles.len());
        let tick = Duration::from_millis(10);
        let snapshot_log_bytes = pick(rng, &[20_000, 1 << 20]);
        let large = Plan::draw_large(rng, roles, LOAD_MS);
        let mut plan = Plan { tier: Some(tier), tick, snapshot_log_bytes, leisure: 2, ..large };
        plan.draw_episodes(rng, 2_000);
        if plan.roles.len() > 3 {
            let at = rng.random_range(5_000..LOAD_MS - 3_000);
            plan.crash(rng, at, super::plan::Target::Node(3), 500);
            plan.faults.push((at + 1, Fault::Wipe(3)));
        }
        if rng.random_bool(0.3) {
            plan.draw_unclean_elections(rng, tier.fragile_nodes);
        }
        let mut at = rng.random_range(0..5_000);
        while at < LOAD_MS {
            use StoreMood::{Congested, Flaky, Garbling, Refusing, Silent, Slow, Stalling};
            plan.faults.push((
                at,
                Fault::Store(pick(rng, &[Slow, Flaky, Garbling, Garbling, Stalling, Congested, Refusing, Silent])),
            ));
            at += rng.random_range(200..4_000);
            plan.faults.push((at, Fault::Store(StoreMood::Sound)));
            at += rng.random_range(0..5_000);
        }
        // With short rounds the keeper gives a pack up before its uploader does.
        if tier.interval_ms == 200 && tier.waits_for_garbage {
            plan.faults.extend([(1_500, Fault::Store(StoreMood::Congested)), (2_500, Fault::Store(StoreMood::Sound))]);
        }
        plan.heal()
    }

    /// The two replicas of a partition take turns in being away, so each misses what the other writes.
    fn draw_unclean_elections(&mut self, rng: &mut ChaCha12Rng, [mut away, mut there]: [usize; 2]) {
        let mut at = rng.random_range(1_500..4_000);
        while at + 1_000 < self.calm_from() {
            self.faults.push((at, Fault::Leave(away)));
            at = (at + rng.random_range(3_500..6_000)).min(self.calm_from() - 1);
            self.faults.push((at, Fault::Return(away)));
            (away, there) = (there, away);
        }
    }
}

impl TieredPartition {
    /// The leader by the newest metadata, if the partition exists and has one.
    pub fn at_leader(cluster: &Cluster, tp: TopicPartition) -> Option<TieredPartition> {
        let image = cluster.checker.borrow().newest();
        let topic = image.topics.by_name(tp.0)?;
        let registration = topic.partition(tp.1)?;
        let id = TopicIdPartition { topic: topic.id, partition: tp.1 };
        let node = usize::try_from(registration.leader?.0 - 1).ok()?;
        let leader_epoch = registration.leader_epoch;
        let tier_end = image.tier.tiered(id).map_or(0, |log| log.end);
        let deleted = cluster.tier_checker().log(id).map_or(0, |log| log.deleted);
        let leader =
            TieredPartition { tp, id, node, leader_epoch, local_start: 0, high_watermark: 0, tier_end, deleted };
        Some(leader.at(cluster, node))
    }

    /// The same partition at another node, or later.
    pub fn at(self, cluster: &Cluster, node: usize) -> TieredPartition {
        let hosted = cluster.nodes[node].services().and_then(|services| services.partitions.hosted(self.id).ok());
        let offsets = hosted.as_deref().and_then(local_offsets);
        let (local_start, high_watermark) = offsets.map_or((0, 0), |it| (it.log_start, it.high_watermark));
        let leads = hosted.is_some_and(|hosted| hosted.leader_epoch() == Some(self.leader_epoch));
        let leader_epoch = if leads { self.leader_epoch } else { -1 };
        TieredPartition { node, leader_epoch, local_start, high_watermark, ..self }
    }

    /// True if this replica led when it was chosen.
    pub fn leads(&self) -> bool {
        self.leader_epoch >= 0
    }

    /// True if this replica has led, by the newest metadata and its own, ever since it was chosen.
    pub fn still_leads(&self, cluster: &Cluster) -> bool {
        let image = cluster.checker.borrow().newest();
        let registration = image.topics.by_id(self.id.topic).and_then(|topic| topic.partition(self.id.partition));
        registration.is_some_and(|registration| registration.leader_epoch == self.leader_epoch)
    }
}

impl Cluster {
    /// The checker of a cluster that has a tier.
    pub fn tier_checker(&self) -> RefMut<'_, TierChecker> {
        self.tier.as_ref().expect("the cluster has a tier").borrow_mut()
    }
}

impl World {
    fn tier(&mut self) -> Result<u64, String> {
        for (index, host) in HOSTS.into_iter().enumerate() {
            self.sim().client(host, workload::play(self.cluster.clone(), self.seed, index));
        }
        self.finish_clients()?;
        self.heal()?;
        self.apply(Fault::Store(self.cluster.plan.tier.ok_or("no plan")?.outage))?;
        self.power_cut()?;
        self.heal().map_err(|why| format!("without the bucket: {why}"))?;
        self.sim().client("prober", tier_admin::probe(Client::new(&self.cluster, self.seed, "prober")));
        self.finish_clients()?;
        self.apply(Fault::Store(StoreMood::Sound))?;
        self.catch_up()?;
        self.sim().client("auditor", tier_reader::audit(Client::new(&self.cluster, self.seed, "auditor")));
        self.finish_clients()?;
        Ok(self.cluster.run.now_ms())
    }

    fn finish_clients(&mut self) -> Verdict {
        let limit_ms = self.cluster.run.now_ms() + LOAD_MS + DRAIN_MS;
        self.until(limit_ms, "the clients do not come to an end", |_, done| Ok(done))
    }

    fn catch_up(&mut self) -> Verdict {
        let limit_ms = self.cluster.run.now_ms() + CATCH_UP_MS;
        loop {
            let all = tiered_partitions().chain([(COMPACTED, 0)]);
            let leaders: Vec<_> = all.filter_map(|tp| TieredPartition::at_leader(&self.cluster, tp)).collect();
            let settled = self.cluster.tier_checker().settled(&self.cluster, &leaders);
            if settled.is_ok() || self.cluster.run.now_ms() > limit_ms {
                return settled.map_err(|why| format!("the bucket is back, and after {CATCH_UP_MS} ms still: {why}"));
            }
            self.pass(200)?;
        }
    }
}
