//! Two clusters, each with the usual faults, of which one mirrors the other until a stop. Then the clients move.
//!
//! Both share the checkers of what clients are answered, so the copy must keep what the source has promised. `copies`
//! checks the mirror itself. Invariant checked here: records that reach the source after the stop are reported.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use ottla::metadata::MirroredTopic;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::copies::{CopyChecker, checked_partitions};
use super::plan::{BOTH, COPY_NODES, Fault, HOSTS, NODES, Plan, Target, pick};
use super::{Cluster, DRAIN_MS, World};
use crate::checkers::transactions::LEDGER;
use crate::checkers::{TOPICS, Verdict};
use crate::report::{BrokenInvariant, Report, report};
use crate::run_state::RunState;
use crate::workload::migrator;

pub const MIRROR: &str = "old";
/// A topic of one partition whose source may lose records, so the checkers of a cluster leave it out.
pub const FRAGILE: &str = "fragile";
/// When the load at the source ends, when its faults do, and when those of the copy do.
const SOURCE_LOAD_ENDS_MS: u64 = 26_000;
const SOURCE_CALM_MS: u64 = 35_000;
const COPY_CALM_MS: u64 = 43_000;
/// The mirror must have stopped this long after the last fault, and reported late records this long after the load.
const PATIENCE_MS: u64 = 120_000;
/// The nodes of each cluster.
const SIZE: usize = 3;

/// Which of the two clusters a plan is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MirrorSide {
    Source,
    Copy { refresh_ms: u64, bytes_per_second: i64 },
}

/// When the stop is ordered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CutoverCommand {
    /// As the runbook says: once the source has no clients.
    AfterClients,
    /// At this time, while the source still has clients.
    Early(u64),
    Forced(u64),
}

/// How the source loses records of [`FRAGILE`] while the clusters are apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SourceLoss {
    None,
    UncleanElection,
    Deletion,
}

/// What a seed draws for the mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorPlan {
    /// How long after the topics the mirror is created.
    pub starts_ms: u64,
    pub stop: CutoverCommand,
    pub loss: SourceLoss,
    /// The source has many elections in a row.
    pub elects_often: bool,
    /// The copy has given out a producer id before, which a producer of the source has too.
    pub has_native: bool,
}

/// What the world and the clients of both clusters share.
pub struct Migration {
    pub seed: u64,
    pub plan: MirrorPlan,
    pub source: Rc<Cluster>,
    pub copy: Rc<Cluster>,
    pub checker: RefCell<CopyChecker>,
    /// The hosts whose first clients have not ended.
    pub hosts_busy: Cell<usize>,
    /// Clients write to the copy.
    pub has_moved: Cell<bool>,
}

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_mirroring(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0x3144_0000);
    let plan = MirrorPlan::draw(&mut rng);
    let of_source = plan.draw_source(&mut rng);
    let of_copy = plan.draw_copy(&mut rng);
    let run = Rc::new(RunState::new(SOURCE_LOAD_ENDS_MS, prints_trace));
    run.note("world", format_args!("{plan:?}, {:?}", of_copy.mirror));
    report("mirroring_seeds", seed, &run, || {
        let source = World::new(seed, of_source, run.clone(), ChaCha12Rng::seed_from_u64(rng.random()));
        let mut world = World::within(source.sim.clone(), rng.random(), of_copy, run.clone(), rng);
        let migration = Migration {
            seed,
            plan,
            source: source.cluster.clone(),
            copy: world.cluster.clone(),
            checker: RefCell::default(),
            hosts_busy: Cell::new(HOSTS.len()),
            has_moved: Cell::new(false),
        };
        world.beside = Some(Box::new(source));
        world.mirror(&Rc::new(migration))
    })
}

impl MirrorPlan {
    fn draw(rng: &mut ChaCha12Rng) -> MirrorPlan {
        let at = rng.random_range(23_000..SOURCE_LOAD_ENDS_MS);
        MirrorPlan {
            starts_ms: rng.random_range(0..3_000),
            stop: pick(rng, &[CutoverCommand::AfterClients, CutoverCommand::Early(at), CutoverCommand::Forced(at)]),
            loss: pick(rng, &[SourceLoss::None, SourceLoss::UncleanElection, SourceLoss::Deletion]),
            elects_often: rng.random(),
            has_native: rng.random(),
        }
    }

    fn draw_source(&self, rng: &mut ChaCha12Rng) -> Plan {
        let mut plan = Plan::draw_side(rng, MirrorSide::Source, SOURCE_CALM_MS);
        if self.loss == SourceLoss::UncleanElection {
            // The first replica goes on alone, and then the second does.
            plan.faults.extend([(6_000, Fault::Leave(1)), (12_000, Fault::Leave(0)), (12_000, Fault::Return(1))]);
            plan.faults.push((19_000, Fault::Return(0)));
        }
        // That needs the third node for a majority.
        plan.draw_episodes(rng, if self.loss == SourceLoss::UncleanElection { 17_000 } else { 4_000 });
        plan.heal()
    }

    /// The faults of the copy, and those between the clusters.
    fn draw_copy(&self, rng: &mut ChaCha12Rng) -> Plan {
        // At the lower rate the copy is behind when the stop is ordered.
        let refresh_ms = pick(rng, &[500, 5_000, 10_000]);
        let bytes_per_second = pick(rng, &[4_000, i64::MAX]);
        let side = MirrorSide::Copy { refresh_ms, bytes_per_second };
        let mut plan = Plan::draw_side(rng, side, COPY_CALM_MS);
        plan.draw_episodes(rng, 4_000);
        // Its first broker carries out the stop.
        let target = pick(rng, &[Target::Node(0), Target::Controller, Target::Leader]);
        let down_ms = 1_500;
        let at = rng.random_range(23_000..33_000);
        plan.crash(rng, at, target, down_ms);
        for _ in 0..rng.random_range(0..6) {
            let one = pick(rng, &NODES[..SIZE]);
            let other = pick(rng, &COPY_NODES);
            let faults = [Fault::Cut(one, other), Fault::CutOneWay(one, other), Fault::Hold(one, other)];
            let at = rng.random_range(2_000..SOURCE_CALM_MS - 8_000);
            plan.faults.push((at, faults[rng.random_range(0..faults.len())].clone()));
            plan.faults.push((at + pick(rng, &[200, 1_500, 4_000, 8_000]), Fault::Mend(one, other)));
        }
        if self.loss != SourceLoss::None {
            plan.keep_apart(12_000, 22_000);
        }
        if let CutoverCommand::Forced(at) = self.stop {
            plan.keep_apart(at - rng.random_range(0..1_000), SOURCE_CALM_MS);
        }
        plan.heal()
    }
}

impl Plan {
    fn draw_side(rng: &mut ChaCha12Rng, side: MirrorSide, calm_ms: u64) -> Plan {
        Plan { mirror: Some(side), leisure: 2, ..Plan::draw_large(rng, vec![BOTH; SIZE], calm_ms + 1_000) }
    }

    /// No node reaches one of the other cluster.
    fn keep_apart(&mut self, from_ms: u64, until_ms: u64) {
        for (one, other) in NODES[..SIZE].iter().flat_map(|one| COPY_NODES.map(|other| (*one, other))) {
            self.faults.extend([(from_ms, Fault::Cut(one, other)), (until_ms, Fault::Mend(one, other))]);
        }
    }
}

impl Migration {
    /// What the newest metadata of the copy says of a topic.
    pub fn note(&self, topic: &str) -> Option<MirroredTopic> {
        MirroredTopic::named(&self.copy.checker.borrow().newest(), topic)
    }

    /// The same of every topic; `None` until the copy has all.
    pub fn notes(&self) -> Option<Vec<MirroredTopic>> {
        TOPICS.into_iter().map(|(topic, _)| topic).chain([LEDGER.0, FRAGILE]).map(|topic| self.note(topic)).collect()
    }

    /// True if the metadata names every partition that is longer at the source than at the stop, and no other.
    fn reports_late_records(&self) -> bool {
        checked_partitions().all(|tp| {
            let end = self.source.checker.borrow().committed_end(tp);
            self.note(tp.0).is_some_and(|note| {
                let is_late = note.stops.get(tp.1 as usize).is_some_and(|stop| end > stop.offset.max(0));
                note.late.get(&tp.1) == is_late.then_some(&end)
            })
        })
    }

    /// What the brokers of the copy say is wrong with the mirror.
    fn troubles(&self) -> Vec<String> {
        let all = self.copy.nodes.iter().filter_map(|node| Some((node.services()?.mirrors.get()?.report)().mirrors));
        let mut troubles = Vec::new();
        for mirror in all.flatten() {
            troubles.extend(mirror.findings().iter().map(ToString::to_string));
            troubles.extend(mirror.sync.and_then(|sync| sync.stop_waits_for).map(|notice| format!("{notice:?}")));
        }
        troubles
    }
}

impl World {
    fn mirror(&mut self, migration: &Rc<Migration>) -> Result<u64, String> {
        for (index, host) in HOSTS.into_iter().enumerate() {
            self.sim().client(host, migrator::play_host(migration.clone(), index));
        }
        self.sim().client("operator", migrator::run(migration.clone()));
        self.follow(migration, COPY_CALM_MS + PATIENCE_MS, "the mirror does not stop", |_| migration.has_moved.get())?;
        let run = self.cluster.run.clone();
        self.follow(migration, run.now_ms() + DRAIN_MS, "the clients do not come to an end", |done| done)?;
        self.pass(COPY_CALM_MS.saturating_sub(run.now_ms()))?;
        let is_reported = |_| migration.reports_late_records();
        self.follow(migration, run.now_ms() + PATIENCE_MS, "late records are not reported as they are", is_reported)?;
        self.power_cut()?;
        self.heal()?;
        migration.checker.borrow().check_copies(migration)?;
        self.describe("auditor-1")?;
        Ok(run.now_ms())
    }

    /// Steps with the checker of the mirror until `is_over`, which gets whether every client has come to its end.
    fn follow(&mut self, of: &Migration, limit_ms: u64, otherwise: &str, is_over: impl Fn(bool) -> bool) -> Verdict {
        let outcome = self.until(limit_ms, otherwise, |_, done| {
            of.checker.borrow_mut().check_step(of)?;
            Ok(is_over(done))
        });
        outcome
            .map_err(|message| if message == otherwise { format!("{message}: {:?}", of.troubles()) } else { message })
    }
}
