//! Checks the tier from outside: the manifest in each new image, the replicas' logs, and every change in the store.
//!
//! Invariants checked, with the numbers that docs/internals/simulation.md gives them: (1) runs cover the start to the
//! end of the tier once, below the last stable offset; (2) a replica lacks only what the committed manifest has; (3) an
//! object is deleted only after it has been dead for the delay, and no restore point names it; (4) an abandoned pack
//! stays so, and an unknown object stays; (5) runs die only by retention, by an order or with their topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla::ids::{BrokerId, TopicIdPartition};
use ottla::metadata::tier::{Pack, PackState, RemoteKind, RemoteLog};
use ottla::metadata::{ClusterImage, ResourceKind};

use super::Cluster;
use super::checker::{local_offsets, read};
use super::mirroring::FRAGILE;
use super::tiering::{COMPACTED, DELETE_DELAY_MS, TieredPartition, tiered_partitions};
use crate::checkers::committed::CommittedLog;
use crate::checkers::{TopicPartition, Verdict, ensure};
use crate::client::WALL_START_MS;
use crate::store::{SimulatedStore, StoreChange};

/// An object among the packs that no broker has written.
const FOREIGN_PACK: &str = "0000000000000000000000000000002a";
/// The most that a node's wall clock is ahead.
const SKEW_MS: i64 = 2_000;
/// A node may see an image a step before the checker does.
const STEP_MS: u64 = 20;

/// Checks the tier of one cluster.
pub struct TierChecker {
    pub store: SimulatedStore,
    /// The cluster's folder in the store.
    pub folder: String,
    image: Arc<ClusterImage>,
    logs: BTreeMap<TopicIdPartition, CommittedLog>,
    /// By the name of its object.
    packs: BTreeMap<String, PackHistory>,
    /// Packs that arrived when they could have been deleted already: the manifest may have forgotten them.
    strays: BTreeSet<String>,
}

struct PackHistory {
    pack: Pack,
    /// The first and the last metadata offset at which it was seen with runs.
    alive: Option<(i64, i64)>,
    died_ms: Option<u64>,
}

impl TierChecker {
    pub fn new(store: SimulatedStore, folder: String) -> TierChecker {
        store.plant(&format!("{folder}/packs/{FOREIGN_PACK}"), "of nobody".into());
        let (image, logs, packs, strays) = Default::default();
        TierChecker { store, folder, image, logs, packs, strays }
    }

    /// What is committed in a partition; `None` if its topic is gone.
    pub fn log(&mut self, id: TopicIdPartition) -> Option<&mut CommittedLog> {
        self.logs.get_mut(&id).filter(|_| self.image.topics.by_id(id.topic).is_some())
    }

    /// Looks at the newest image; with `logs`, or if its manifest is another, also at the replicas.
    pub fn check(&mut self, cluster: &Cluster, logs: bool) -> Verdict {
        cluster.checker.borrow_mut().check_nodes(cluster, false)?;
        let before = std::mem::replace(&mut self.image, cluster.checker.borrow().newest());
        let is_new = !Arc::ptr_eq(&before, &self.image);
        if is_new {
            self.check_packs(cluster)?;
        }
        // Retention may take an old batch within a few steps of its commit.
        let expires = |tp: &TopicPartition| cluster.plan.tier.is_some_and(|plan| plan.retention_of(tp.0).is_some());
        for tp in tiered_partitions().filter(|tp| logs || is_new || expires(tp)) {
            self.check_partition(cluster, &before, tp).map_err(|why| format!("{tp:?}: {why}"))?;
        }
        Ok(())
    }

    /// Lets the store carry out what is due, and checks each change.
    pub fn check_store(&mut self, cluster: &Cluster) -> Verdict {
        let now_ms = cluster.run.now_ms();
        while let Some(change) = self.store.advance(now_ms) {
            cluster.run.note("store", format_args!("{change:?}"));
            let (StoreChange::Written(name) | StoreChange::Overwritten(name) | StoreChange::Deleted(name)) = &change;
            let Some(pack) = name.strip_prefix(&format!("{}/packs/", self.folder)) else { continue };
            let history = self.packs.get(pack).ok_or_else(|| format!("{change:?}, which no manifest has had"))?;
            let is_due = history.died_ms.is_some_and(|died_ms| died_ms + DELETE_DELAY_MS <= now_ms + STEP_MS);
            match change {
                StoreChange::Written(_) if is_due => _ = self.strays.insert(pack.to_owned()),
                StoreChange::Written(_) => {}
                StoreChange::Overwritten(_) => return Err(format!("pack {pack} is overwritten")),
                StoreChange::Deleted(_) => {
                    // No reader can be under way to a pack that has never had a run. If it gets one, it is missed.
                    let is_due = is_due || history.alive.is_none();
                    ensure(is_due, || format!("pack {pack} is deleted, and is dead since {:?}", history.died_ms))?;
                    let point = self.restore_point();
                    let names = history.alive.zip(point).is_some_and(|((from, to), at)| from < at && at < to);
                    ensure(!names, || format!("pack {pack} is deleted, and the restore point {point:?} names it"))?;
                }
            }
        }
        Ok(())
    }

    /// Whether the tier has caught up and, in some seeds, its garbage is gone, or why not.
    pub fn settled(&self, cluster: &Cluster, leaders: &[TieredPartition]) -> Verdict {
        let manifest = &self.image.tier;
        for leader in leaders {
            let tp = leader.tp;
            let is = |key| self.setting(tp.0, key);
            let kind = match tp.0 {
                COMPACTED => RemoteKind::Copy,
                _ if is("remote.log.copy.disable") || is("ottla.tier.fetch.back") => continue,
                _ if is("remote.storage.enable") => RemoteKind::Tiered,
                _ => continue,
            };
            let end = manifest.log((kind, leader.id)).map_or(leader.local_start, |log| log.end);
            ensure(end == leader.high_watermark, || {
                let services = cluster.nodes[leader.node].services();
                let open = services.and_then(|it| it.partitions.hosted(leader.id).ok()?.open_transactions());
                format!("{tp:?} is in the bucket up to {end}: {leader:?}, with the open transactions {open:?}")
            })?;
            let must_go = kind == RemoteKind::Tiered && cluster.plan.tier.is_some_and(|plan| plan.is_local_by_time);
            ensure(!must_go || leader.local_start == end, || format!("{tp:?} keeps local records: {leader:?}"))?;
        }
        if cluster.plan.tier.is_some_and(|plan| plan.waits_for_garbage) { self.is_tidy() } else { Ok(()) }
    }

    fn is_tidy(&self) -> Verdict {
        let waiting = self.image.tier.packs().find(|(_, pack)| pack.live_bytes == 0);
        ensure(waiting.is_none(), || format!("a pack without runs stays: {waiting:?}"))?;
        ensure(!self.store.is_written_to(), || "a PUT is under way".into())?;
        for name in self.store.names(&format!("{}/packs", self.folder)) {
            let is_alive = self.packs.get(&name).is_none_or(|history| history.died_ms.is_none());
            ensure(is_alive || self.strays.contains(&name), || format!("the dead pack {name} stays in the bucket"))?;
        }
        ensure(self.restore_point().is_some(), || "there is no restore point".into())
    }

    fn setting(&self, topic: &str, key: &str) -> bool {
        self.image.settings.of(ResourceKind::Topic, topic).get(key).is_some_and(|value| value == "true")
    }

    /// The metadata offset of the newest restore point.
    fn restore_point(&self) -> Option<i64> {
        let names = self.store.names(&format!("{}/restore", self.folder));
        names.last()?.rsplit_once('-')?.1.parse().ok()
    }

    fn check_packs(&mut self, cluster: &Cluster) -> Verdict {
        let manifest = &self.image.tier;
        let offset = self.image.index.next_offset;
        let now_ms = cluster.run.now_ms();
        let used: BTreeSet<_> = manifest.logs().flat_map(|(_, log)| log.runs.iter().map(|run| run.pack)).collect();
        for (id, pack) in manifest.packs() {
            let name = format!("{:032x}", { id.0 });
            let fresh = PackHistory { pack: *pack, alive: None, died_ms: None };
            let history = self.packs.entry(name.clone()).or_insert(fresh);
            let was = std::mem::replace(&mut history.pack, *pack).state;
            ensure(was != PackState::Abandoned || pack.state != PackState::Committed, || {
                format!("pack {id} was abandoned, and is committed")
            })?;
            if used.contains(&id) {
                ensure(history.died_ms.is_none(), || format!("pack {id} was dead, and has runs"))?;
                let is_new = history.alive.is_none();
                history.alive = Some((history.alive.map_or(offset, |(from, _)| from), offset));
                let is_there = !is_new || self.store.object(&format!("{}/packs/{name}", self.folder)).is_some();
                ensure(is_there, || format!("pack {id} has runs, and is not in the bucket"))?;
            } else if pack.state != PackState::Begun && history.died_ms.is_none() {
                cluster.run.note("manifest", format_args!("pack {id} is dead: {:?}", pack.state));
                history.died_ms = Some(now_ms);
            }
        }
        let unknown = used.iter().find(|id| manifest.pack(**id).is_none_or(|pack| pack.state != PackState::Committed));
        ensure(unknown.is_none(), || format!("a run lies in {unknown:?}, which is not committed"))?;
        manifest.logs().try_for_each(|(id, log)| check_cover(log).map_err(|why| format!("{id:?}: {why}")))
    }

    fn check_partition(&mut self, cluster: &Cluster, before: &ClusterImage, tp: TopicPartition) -> Verdict {
        let Some(topic) = self.image.topics.by_name(tp.0).cloned() else { return Ok(()) };
        let id = TopicIdPartition { topic: topic.id, partition: tp.1 };
        let may_lose = self.setting(tp.0, "remote.log.delete.on.disable");
        let image = &self.image;
        let log = self.logs.entry(id).or_default();
        let was = before.tier.tiered(id);
        let now = image.tier.tiered(id);
        let replicas = topic.partition(tp.1).map_or(&[][..], |registration| &registration.replicas);
        let mut starts = Vec::new();
        for node in cluster.nodes.iter().filter(|node| replicas.contains(&BrokerId(node.id()))) {
            let hosted = node.services().and_then(|services| services.partitions.hosted(id).ok());
            let Some((offsets, hosted)) = hosted.and_then(|it| Some((local_offsets(&it)?, it))) else { continue };
            starts.push((node.name(), offsets.log_start));
            if tp.0 != FRAGILE && (offsets.log_start..offsets.high_watermark).contains(&log.end().max(log.deletable)) {
                let from = log.end().max(offsets.log_start);
                let to = offsets.high_watermark;
                read(&hosted, from, to).into_iter().flatten().try_for_each(|batch| log.push(batch))?;
            }
        }
        if let Some((ms, bytes)) = cluster.plan.tier.and_then(|plan| plan.retention_of(tp.0)) {
            // The leader also counts what is not committed yet.
            let oldest_ms = ms.map(|ms| WALL_START_MS + cluster.run.now_ms() as i64 + SKEW_MS - ms);
            log.expire(oldest_ms, bytes.map(|bytes| bytes / 2));
        }
        if may_lose {
            log.deletable = [was, now].into_iter().flatten().fold(log.deletable, |most, tier| most.max(tier.end));
        }
        cluster.run.checkers().logs.get_mut(&tp).into_iter().for_each(|responses| responses.delete(log.deletable));
        let span = |tier: Option<&RemoteLog>| tier.map(|tier| (tier.start, tier.end));
        if span(was) != span(now) {
            cluster.run.note("manifest", format_args!("{tp:?} has {:?}, local from {starts:?}", span(now)));
        }
        let (start, end) = span(now).unwrap_or_default();
        log.starts_at(start, now.and(was).map_or(0, |was| was.start))?;
        let is_switched = cluster.plan.tier.and_then(|plan| plan.switch).is_some_and(|(topic, ..)| topic == tp.0);
        ensure(is_switched || was.is_none_or(|was| now.is_some() && was.end <= end), || {
            format!("the tier had {:?}, and has {:?} without an order", span(was), span(now))
        })?;
        let uploaded = now.and_then(|now| now.runs.last()).map_or(0, |run| run.to);
        let stable = log.last_stable();
        ensure(tp.0 == FRAGILE || uploaded <= stable, || format!("{uploaded} is in the tier, and {stable} is stable"))?;
        starts.iter().try_for_each(|(node, local)| {
            ensure(*local <= end.max(log.deletable), || format!("{node} starts at {local}, the tier ends at {end}"))
        })
    }
}

/// The runs follow each other from the start to the end.
fn check_cover(log: &RemoteLog) -> Verdict {
    let mut next = log.runs.first().map_or(log.start, |first| first.from.min(log.start));
    for run in log.runs.iter() {
        ensure(run.from == next && run.to > next.max(log.start), || format!("{run:?} follows offset {next}"))?;
        next = run.to;
    }
    ensure(next == log.end, || format!("the runs end at {next}, the tier at {}", log.end))
}
