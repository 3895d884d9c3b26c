//! Two of three voters lose their disks, are formatted and start again, while the third runs, restarts, hangs or stays
//! away.
//!
//! Invariants checked: if the survivor can be reached in time, no node ever has metadata of another history, and the
//! cluster returns with its topic. If it comes back after the others have begun anew, they end and say why.

use std::rc::Rc;
use std::time::Duration;

use ottla::metadata::{History, MutationQuota, NewTopic};
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::World;
use super::plan::{Fault, NODES, Plan, Target};
use crate::checkers::{Verdict, ensure};
use crate::report::{BrokenInvariant, Report, panicked, report};
use crate::run_state::RunState;

const TOPIC: &str = "kept";
/// The longest that any phase may take.
const PHASE_MS: u64 = 60_000;

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_lost_majority(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0x1057_0000);
    let plan = Plan::draw_three(&mut rng);
    let run = Rc::new(RunState::new(0, prints_trace));
    let of_world = ChaCha12Rng::seed_from_u64(rng.random());
    report("lost_majority_seeds", seed, &run, || World::new(seed, plan, run.clone(), of_world).lose_majority(&mut rng))
}

impl World {
    fn lose_majority(&mut self, rng: &mut ChaCha12Rng) -> Result<u64, String> {
        let history = self.found_with_topic()?;
        let mut order = [0, 1, 2];
        order.shuffle(rng);
        let survivor = order[0];
        let lost = &order[1..];
        for node in lost.iter().map(|index| self.cluster.nodes[*index].clone()).collect::<Vec<_>>() {
            self.crash(&node, 0, 0)?;
            node.wipe(self.seed);
            node.disks().format().map_err(|failure| failure.to_string())?;
            self.cluster.checker.borrow_mut().wiped(node.index);
        }
        let now_ms = self.cluster.run.now_ms();
        let starts_ms = now_ms + rng.random_range(10..3_000);
        let mut faults = vec![(starts_ms, Fault::Restart), (starts_ms + rng.random_range(0..500), Fault::Restart)];
        let target = Target::Node(survivor);
        let back_ms = starts_ms + rng.random_range(500..6_000);
        let crash = Fault::Crash { target, records_kept: 0, metadata_kept: rng.random() };
        // Every fourth seed has the survivor stay away.
        let stays_away = self.seed.is_multiple_of(4);
        match rng.random_range(0..4) {
            _ if stays_away => faults.push((now_ms, crash)),
            0 => faults.extend([(now_ms, crash), (back_ms, Fault::Restart)]),
            1 => faults.extend([(now_ms, Fault::Pause(target)), (back_ms, Fault::Resume)]),
            2 => faults.extend(lost.iter().map(|other| {
                (now_ms, Fault::Slow(NODES[survivor], NODES[*other], Duration::from_millis(rng.random_range(20..80))))
            })),
            _ => {}
        }
        faults.sort_by_key(|(at, _)| *at);
        self.faults = faults.into();
        if stays_away { self.meet_later(survivor, lost) } else { self.return_with(&history) }?;
        Ok(self.cluster.run.now_ms())
    }

    /// Starts the cluster, and creates a topic. Returns the history once every node has both.
    fn found_with_topic(&mut self) -> Result<History, String> {
        self.watch("the cluster does not start", |world| Ok(world.cluster.nodes.iter().all(|node| node.is_ready())))?;
        let services = self.node(Target::Controller).and_then(|node| node.services()).ok_or("no active controller")?;
        let topic = NewTopic { name: TOPIC.into(), partitions: 1, replication_factor: 3, ..NewTopic::default() };
        let metadata = services.metadata.clone();
        self.sim().client("operator", async move {
            let created = metadata.create_topics(vec![topic], false, MutationQuota::default()).await;
            Ok(created.and_then(|mut created| created.remove(0)).map(drop).map_err(|refused| refused.to_string())?)
        });
        self.watch("the topic does not reach every node", |world| Ok(world.all_serve_the_topic()))?;
        // The controller applies what the other two have synced, possibly before its own sync completes.
        let synced_ms = self.cluster.run.now_ms() + 10 * self.cluster.plan.disk_delay.as_millis() as u64;
        self.watch("time does not pass", |world| Ok(world.cluster.run.now_ms() >= synced_ms))?;
        History::of(&services.metadata.image()).ok_or_else(|| "the cluster has no history".into())
    }

    fn all_serve_the_topic(&self) -> bool {
        self.cluster.nodes.iter().all(|node| {
            let image = node.services().map(|services| services.metadata.image());
            node.is_ready() && image.is_some_and(|image| image.topics.by_name(TOPIC).is_some())
        })
    }

    fn return_with(&mut self, history: &History) -> Verdict {
        self.watch("the cluster does not return with its topic", |world| {
            for node in &world.cluster.nodes {
                let found = node.services().and_then(|services| History::of(&services.metadata.image()));
                ensure(found.is_none_or(|found| found == *history), || {
                    format!("{} has helped to elect an empty log, though the survivor was there", node.name())
                })?;
            }
            Ok(world.faults.is_empty() && world.all_serve_the_topic())
        })
    }

    fn meet_later(&mut self, survivor: usize, lost: &[usize]) -> Verdict {
        let nodes = self.cluster.nodes.clone();
        self.watch("two empty voters do not begin anew", |_| Ok(lost.iter().all(|index| nodes[*index].is_ready())))?;
        nodes.iter().for_each(|node| node.may_end_with("a different metadata history"));
        self.sim().bounce(NODES[survivor]);
        self.watch("two histories have met, and the newer one still serves", |_| {
            // The survivor ends, too, unless the others end before their answers have left.
            ensure(!nodes[survivor].is_ready(), || "the survivor serves beside another history".into())?;
            Ok(lost.iter().all(|index| nodes[*index].has_ended()))
        })
    }

    /// Steps until `is_over`. The checker of a cluster is left out: it knows only one history.
    pub(super) fn watch(&mut self, otherwise: &str, is_over: impl Fn(&World) -> Result<bool, String>) -> Verdict {
        let limit_ms = self.cluster.run.now_ms() + PHASE_MS;
        while !is_over(self)? {
            let now_ms = self.sim().elapsed().as_millis() as u64;
            ensure(now_ms < limit_ms, || otherwise.to_owned())?;
            self.cluster.run.set_now_ms(now_ms);
            self.apply_due(now_ms)?;
            self.remove_stopped();
            self.sim().step().map_err(|failure| failure.to_string())?;
            panicked().map_or(Ok(()), |panic| Err(format!("panic: {panic}")))?;
        }
        Ok(())
    }
}
