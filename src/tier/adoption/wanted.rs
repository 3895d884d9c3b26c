//! Computes the manifest that a cluster should have after an adoption, and the metadata records that produce it. Pure.
//!
//! Invariants: a pack that an index lists is not in the image. A pack that only another history of the cluster needs is
//! removed from the manifest, so that it is never deleted. Records that a local log has but no object holds are
//! uploaded again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::AdoptionScope;
use super::chain::{FoundRuns, KnownRuns, missing_run};
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, TopicIdPartition, WallMillis};
use ottla_metadata::gate::capabilities::is_tiered;
use ottla_metadata::tier::{
    IndexRecord, IndexSummary, IndexedSpan, MISSING_PACK, Pack, PackId, PackState, RemoteId, RemoteKind, Run,
    SPANS_TRUNCATED, TierKey, TierRecord, indexes_of,
};
use ottla_metadata::{ClusterImage, ClusterRecord, JobKind, MetadataRecord};
use ottla_tier_format::truncate_runs;

/// The maximum number of runs in one metadata record.
const RUNS_PER_BATCH: usize = 20_000;

/// The inputs of an adoption.
pub struct AdoptionSources<'a> {
    pub own: &'a ClusterImage,
    pub newer: Option<&'a ClusterImage>,
    pub scope: AdoptionScope,
    /// The packs listed by the indexes of `newer` or, if there is no newer image, of this cluster.
    pub indexed: &'a BTreeSet<PackId>,
    /// True if the bucket has the pack.
    pub exists: &'a (dyn Fn(PackId) -> bool + Sync),
    pub maintainer: BrokerId,
    /// Returns the offset range of a partition that this broker has locally.
    pub local: &'a (dyn Fn(TopicIdPartition) -> Option<Range<Offset>> + Sync),
}

/// The desired state of one log. Its span and its runs together cover `start..end`.
#[derive(Clone, Default, PartialEq)]
struct DesiredLog {
    start: Offset,
    end: Offset,
    opened_ms: WallMillis,
    span: Option<Arc<IndexedSpan>>,
    runs: Vec<Run>,
}

pub struct DesiredManifest {
    logs: BTreeMap<RemoteId, DesiredLog>,
    indexes: BTreeMap<u32, IndexSummary>,
}

impl DesiredLog {
    fn of(image: &ClusterImage, id: RemoteId) -> Option<DesiredLog> {
        let log = image.tier.log(id)?;
        let span = indexes_of(&image.tier).span(id.1).filter(|_| id.0 == RemoteKind::Tiered).cloned();
        Some(DesiredLog { start: log.start, end: log.end, opened_ms: log.opened_ms, span, runs: log.runs.to_vec() })
    }

    fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let run = self.runs.iter().rfind(|run| (run.from..run.to).contains(&offset));
        run.map(|run| run.epoch).or_else(|| self.span.as_ref()?.epoch_of(offset))
    }

    /// Where its runs in the image begin.
    fn runs_start(&self) -> Offset {
        self.runs.first().map_or(self.end, |run| run.from)
    }

    fn raise_start(mut self, start: Offset) -> DesiredLog {
        self.start = self.start.max(start);
        self.end = self.end.max(start);
        self.runs.retain(|run| run.to > start);
        self.span.take_if(|span| span.to <= start);
        self
    }

    /// Truncates the log to the part below `end`, which must be after its start.
    fn cut(mut self, end: Offset) -> DesiredLog {
        self.end = end;
        self.runs = truncate_runs(&self.runs, end);
        if let Some(span) = self.span.as_mut().filter(|span| span.to > end).map(Arc::make_mut) {
            span.to = end;
            span.epochs.retain(|(_, from)| *from < end);
        }
        self
    }

    /// Prepends the offsets that `own` has before this log's start, because a restore undoes any deletion made after
    /// the backup.
    fn undo_deletions(mut self, own: DesiredLog) -> DesiredLog {
        if self.span.is_some() || own.start >= self.start {
            return self.raise_start(own.start);
        }
        let mut earlier = truncate_runs(&own.runs, self.runs_start());
        let gap = earlier.last().map_or(own.start, |run| run.to)..self.runs_start();
        earlier.extend((!gap.is_empty()).then(|| missing_run(gap, earlier.last())));
        self.start = own.start;
        self.runs = [earlier, self.runs].concat();
        self
    }

    /// Handles the runs whose packs do not exist. If this broker can upload them again, the log is truncated to end
    /// before them.
    fn resolve_lost_runs(&mut self, sources: &AdoptionSources<'_>, id: TopicIdPartition) {
        let newer = sources.newer.filter(|_| sources.scope.extends()).and_then(|newer| newer.tier.tiered(id));
        let local = (sources.local)(id);
        let exists = sources.exists;
        let deleted_to = newer.map_or(0, |it| it.start);
        let local_start = local.as_ref().map_or(0, |it| it.start).max(self.start);
        let is_only_local = |run: &Run| !exists(run.pack) && run.to > local_start;
        let has_all = local.is_some_and(|it| self.end <= it.end);
        if let Some(first) = self.runs.iter().position(is_only_local).filter(|_| has_all) {
            let partition = sources.own.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
            let end = self.runs[first].from.max(local_start);
            let leader = partition.and_then(|it| it.leader);
            // Another leader may lack the records of a run that exists.
            let undoes_deletion = end < deleted_to && leader == Some(sources.maintainer);
            if undoes_deletion || self.runs[first..].iter().all(is_only_local) {
                self.end = end;
                self.runs = truncate_runs(&self.runs, end);
                self.runs.retain(|run| run.to > self.start);
            }
        }
        // The leader keeps the records of runs that are marked as missing on its disk.
        self.runs
            .iter_mut()
            .filter(|run| is_only_local(run))
            .for_each(|run| *run = missing_run(run.from..run.to, Some(run)));
        if let Some(last) = self.runs.iter().rfind(|run| !exists(run.pack) && run.from < deleted_to) {
            let start = last.to.min(deleted_to);
            *self = std::mem::take(self).raise_start(start);
        }
    }

    /// The same offsets without indexes. Offsets that only the indexes cover are marked as missing, and so are runs in
    /// a pack that the indexes list.
    fn without_indexes(mut self, indexed: &BTreeSet<PackId>) -> DesiredLog {
        let listed = self.runs.iter_mut().filter(|run| indexed.contains(&run.pack));
        listed.for_each(|run| *run = missing_run(run.from..run.to, Some(run)));
        if let Some(span) = self.span.take() {
            let run = missing_run(self.start..span.to, None);
            self.runs.insert(0, Run { max_timestamp: span.max_timestamp, ..run });
        }
        self
    }
}

impl DesiredManifest {
    /// Builds the manifest from the metadata images alone, before the tables of packs are read.
    pub fn of(sources: &AdoptionSources<'_>) -> DesiredManifest {
        let AdoptionSources { own, newer, scope, .. } = *sources;
        let indexes = indexes_of(&newer.unwrap_or(own).tier).summaries().filter(|_| !scope.is_rebuild());
        let mut ids: BTreeSet<RemoteId> = own.tier.logs().map(|(id, _)| id).collect();
        if scope != AdoptionScope::OwnOffsets {
            let exists =
                |id: &RemoteId| own.topics.by_id(id.1.topic).is_some_and(|it| it.partition(id.1.partition).is_some());
            ids.extend(newer.iter().flat_map(|newer| newer.tier.logs()).map(|(id, _)| id).filter(exists));
        }
        let log = |id: RemoteId| match id.0 {
            RemoteKind::Tiered => Some((id, tiered_log(sources, id)?)),
            RemoteKind::Copy => Some((id, copied_log(sources, id)?)),
            RemoteKind::Draft => None,
        };
        DesiredManifest {
            logs: ids.into_iter().filter_map(log).collect(),
            indexes: indexes.map(|(at, it)| (at, *it)).collect(),
        }
    }

    /// True if a run names a pack that the bucket lacks.
    pub fn has_missing_packs(&self, sources: &AdoptionSources<'_>) -> bool {
        self.logs.values().flat_map(|log| &log.runs).any(|run| !(sources.exists)(run.pack))
    }

    /// Uses the `found` runs to replace missing runs and extend the logs. Returns the ranges that are still missing.
    pub fn complete(
        &mut self,
        sources: &AdoptionSources<'_>,
        found: &FoundRuns,
    ) -> Vec<(TopicIdPartition, Range<Offset>)> {
        let own = sources.own;
        let extends = sources.scope.extends();
        let mut missing = Vec::new();
        for topic in own.topics.iter().filter(|topic| extends && is_tiered(own, topic)) {
            for id in
                (0..topic.partitions.len() as i32).map(|partition| TopicIdPartition { topic: topic.id, partition })
            {
                if let Some(start) = found.start_of(id) {
                    self.logs.entry((RemoteKind::Tiered, id)).or_insert(DesiredLog {
                        start,
                        end: start,
                        ..DesiredLog::default()
                    });
                }
            }
        }
        for ((_, id), log) in self.logs.iter_mut().filter(|((kind, _), _)| *kind == RemoteKind::Tiered) {
            let known = KnownRuns {
                id: *id,
                runs: &log.runs,
                covered: log.runs_start()..log.end,
                first_from_max: log.span.is_none().then_some(log.start),
                epoch_before: log.span.as_ref().and_then(|span| span.epoch_of(span.to - 1)).unwrap_or(-1),
                end_max: match sources.scope {
                    _ if extends => Offset::MAX,
                    AdoptionScope::Rebuild { .. } => (sources.local)(*id).map_or(0, |it| it.start).max(log.end),
                    _ => log.end,
                },
                accepts_any_epoch: sources.scope != AdoptionScope::OwnOffsets,
            };
            let own_runs = own.tier.tiered(*id).map_or(&[][..], |log| &log.runs[..]).iter();
            let spare: Vec<Run> =
                own_runs.filter(|run| run.to > log.end && !sources.indexed.contains(&run.pack)).copied().collect();
            log.runs = found.chain(&known, &spare, sources.exists);
            log.runs.retain(|run| run.to > log.start);
            log.end = log.runs.last().map_or(log.end, |last| last.to);
            log.resolve_lost_runs(sources, *id);
            let lost = log.runs.chunk_by(|one, next| (sources.exists)(one.pack) == (sources.exists)(next.pack));
            missing.extend(
                lost.filter(|runs| !(sources.exists)(runs[0].pack))
                    .map(|runs| (*id, runs[0].from..runs[runs.len() - 1].to)),
            );
        }
        missing
    }

    /// Where the tiered log of a partition starts.
    pub fn start_of(&self, id: TopicIdPartition) -> Option<Offset> {
        self.logs.get(&(RemoteKind::Tiered, id)).map(|log| log.start)
    }

    /// The metadata records that make this the cluster's manifest, in groups that each leave the manifest consistent.
    pub fn records(&self, sources: &AdoptionSources<'_>, found: &FoundRuns) -> Vec<Vec<ClusterRecord>> {
        let own = &sources.own.tier;
        let packs = self.packs(sources, found);
        let is_new = |(id, _): &(&PackId, &Pack)| own.pack(**id).is_none_or(|pack| pack.state != PackState::Committed);
        let added = packs.iter().filter(is_new).map(|(id, pack)| pack.record(*id));
        let keys = self.keys(sources).into_iter().map(|(id, key)| TierRecord::Key { id, key: Some(key) });
        let removed = own.logs().filter(|(id, _)| !self.logs.contains_key(id)).map(|(id, _)| TierRecord::Remove { id });
        let mut groups: Vec<_> =
            added.chain(keys).chain(removed).map(|record| vec![from_tier_record(record)]).collect();
        let changed = self.logs.iter().filter(|(id, log)| DesiredLog::of(sources.own, **id).as_ref() != Some(log));
        groups.extend(changed.flat_map(|(id, log)| log_records(*id, log)));
        let old = indexes_of(own);
        let is_same =
            old.summaries().map(|(at, it)| (at, it.place)).eq(self.indexes.iter().map(|(at, it)| (*at, it.place)));
        if !is_same {
            let gone = old.summaries().filter(|(at, _)| !self.indexes.contains_key(at)).map(|(at, _)| (at, None));
            // Spans may have been truncated or omitted.
            let new =
                self.indexes.iter().map(|(at, it)| (*at, Some(IndexSummary { removals: SPANS_TRUNCATED, ..*it })));
            let record = |(number, summary)| ClusterRecord::TierIndex(IndexRecord::Index { number, summary });
            groups.push(gone.chain(new).map(record).collect());
        }
        // A pack that was begun in this cluster's image may have been committed in the newer one.
        let is_committed = |id: &PackId| {
            let mut known = sources.newer.into_iter().map(|it| &it.tier).chain([own]).filter_map(|it| it.pack(*id));
            sources.indexed.contains(id) || known.any(|pack| pack.state == PackState::Committed)
        };
        let forgotten = own.packs().filter(|(id, _)| is_committed(id) && !packs.contains_key(id));
        groups.extend(forgotten.map(|(id, _)| vec![from_tier_record(TierRecord::RemovePack { id })]));
        let used: BTreeSet<u64> = self.logs.values().flat_map(|log| &log.runs).map(|run| run.key).collect();
        let is_retired = |id: u64| !used.contains(&id) && sources.newer.is_some_and(|it| it.tier.key(id).is_none());
        let retired = own.keys().filter(|(id, _)| is_retired(*id));
        groups.extend(retired.map(|(id, _)| vec![from_tier_record(TierRecord::Key { id, key: None })]));
        groups
    }

    /// The committed packs that the image should have: those that are used, and the dead ones that it may delete.
    fn packs(&self, sources: &AdoptionSources<'_>, found: &FoundRuns) -> BTreeMap<PackId, Pack> {
        let AdoptionSources { own, newer, scope, indexed, exists, .. } = *sources;
        let committed =
            |image: &ClusterImage, id| image.tier.pack(id).filter(|it| it.state == PackState::Committed).copied();
        let describe = |id: PackId| {
            let known =
                newer.and_then(|newer| committed(newer, id)).or(committed(own, id)).or(found.packs.get(&id).copied());
            (
                id,
                known.unwrap_or(Pack {
                    state: PackState::Committed,
                    order: 0,
                    topics: u64::MAX,
                    bytes: 1,
                    live_bytes: 0,
                }),
            )
        };
        let used = self.logs.values().flat_map(|log| &log.runs).chain(self.indexes.values().map(|it| &it.place));
        let is_needed_there = |id: &PackId| newer.and_then(|it| it.tier.pack(*id)).is_some_and(|it| it.live_bytes > 0);
        let inherited = newer.filter(|_| scope != AdoptionScope::OwnOffsets).into_iter().chain([own]);
        let known =
            inherited.flat_map(|image| image.tier.packs()).filter(|(_, pack)| pack.state == PackState::Committed);
        let known = known.map(|(id, _)| id).filter(|id| !is_needed_there(id) && !indexed.contains(id));
        // While offsets are missing, a pack that seems unused may be the one that holds them.
        let is_whole = self.logs.values().flat_map(|log| &log.runs).all(|run| run.pack != MISSING_PACK);
        let unlisted = indexed.iter().copied().filter(|_| scope.is_rebuild() && is_whole);
        let dead = known.chain(unlisted).filter(|id| exists(*id));
        used.map(|run| run.pack).chain(dead).map(describe).collect()
    }

    /// The keys that the cluster lacks for its topics.
    fn keys(&self, sources: &AdoptionSources<'_>) -> BTreeMap<u64, TierKey> {
        let own = sources.own;
        let generation = |topic, job| {
            let rotations =
                own.orders.of_topic(topic).filter(|it| it.order.kind.retires() || it.order.kind == JobKind::Rotate);
            rotations.map(|it| it.order.id).rfind(|id| *id <= job).unwrap_or(0)
        };
        let runs = self.logs.iter().flat_map(|((_, id), log)| log.runs.iter().map(|run| (id.topic, run)));
        let used = runs.filter(|(_, run)| run.key != 0 && run.pack != MISSING_PACK && own.tier.key(run.key).is_none());
        let mut keys: BTreeMap<_, _> =
            used.map(|(topic, run)| (run.key, TierKey { topic, generation: generation(topic, run.order) })).collect();
        let of_newer = sources.newer.into_iter().flat_map(|newer| newer.tier.keys());
        keys.extend(of_newer.filter(|(id, key)| own.topics.by_id(key.topic).is_some() && own.tier.key(*id).is_none()));
        keys
    }
}

fn tiered_log(sources: &AdoptionSources<'_>, id: RemoteId) -> Option<DesiredLog> {
    let own = DesiredLog::of(sources.own, id);
    let newer = sources.newer.and_then(|newer| DesiredLog::of(newer, id));
    let has_other_indexes = sources.newer.is_some() || sources.scope.is_rebuild();
    let unusable = if sources.scope.is_rebuild() { &BTreeSet::new() } else { sources.indexed };
    let as_it_is = |own: DesiredLog| if has_other_indexes { own.without_indexes(unusable) } else { own };
    let (own, newer) = match (own, newer) {
        (own, None) => return own.map(as_it_is),
        (own, Some(newer)) if sources.scope != AdoptionScope::OwnOffsets => {
            return Some(own.map(as_it_is).into_iter().fold(newer, DesiredLog::undo_deletions));
        }
        (own, Some(newer)) => (own?, newer),
    };
    let deleted_to = newer.start.min((sources.local)(id.1).map_or(Offset::MAX, |it| it.start));
    let common = own.end.min(newer.end);
    let epochs = own.epoch_of(common - 1).zip(newer.epoch_of(common - 1));
    let mut log = as_it_is(own);
    // Beyond the restore point, this cluster's own runs are kept.
    let across = log.runs.iter().find(|run| run.from < common && common < run.to && (sources.exists)(run.pack));
    let end = across.map_or(common, |run| run.from);
    let agrees = log.start < end && newer.start < end && epochs.is_none_or(|(one, other)| one == other);
    if agrees && log.runs.iter().any(|run| !(sources.exists)(run.pack)) {
        let mut taken = newer.cut(end);
        if taken.span.is_none() && log.start < taken.start {
            // Records that the owner has since deleted are served for as long as their packs or the local log have
            // them.
            let earlier = truncate_runs(&log.runs, taken.runs_start());
            taken.start = log.start;
            taken.runs = [earlier, taken.runs].concat();
        }
        let later = log.runs.iter().filter(|run| run.to > end);
        taken.runs.extend(later.map(|run| if run.from < end { missing_run(end..run.to, Some(run)) } else { *run }));
        log = DesiredLog { end: log.end, ..taken }.raise_start(log.start);
    }
    let gone = log.runs.iter().take_while(|run| !(sources.exists)(run.pack)).last().filter(|_| log.span.is_none());
    let start = gone.map_or(0, |last| last.to.min(deleted_to));
    Some(log.raise_start(start))
}

/// Chooses the bucket's copy of a compacted or internal log. A copy is usable only if all its packs exist. The leader
/// replaces it if it differs from the log.
fn copied_log(sources: &AdoptionSources<'_>, id: RemoteId) -> Option<DesiredLog> {
    let newer = sources.newer.filter(|_| sources.scope != AdoptionScope::OwnOffsets);
    let is_whole = |log: &DesiredLog| {
        log.runs.iter().all(|run| (sources.exists)(run.pack) && !sources.indexed.contains(&run.pack))
    };
    newer.into_iter().chain([sources.own]).filter_map(|image| DesiredLog::of(image, id)).find(is_whole)
}

fn log_records(id: RemoteId, log: &DesiredLog) -> Vec<Vec<ClusterRecord>> {
    let append = |runs: &[Run]| from_tier_record(TierRecord::Append { id, runs: runs.to_vec() });
    let mut chunks = log.runs.chunks(RUNS_PER_BATCH);
    let mut first = vec![from_tier_record(TierRecord::Open { id, start: log.runs_start(), opened_ms: log.opened_ms })];
    first.extend(chunks.next().map(append));
    first.push(match &log.span {
        Some(span) => {
            ClusterRecord::TierIndex(IndexRecord::Span { id: id.1, start: log.start, span: Some(span.clone()) })
        }
        None => from_tier_record(TierRecord::Start { id, offset: log.start }),
    });
    [first].into_iter().chain(chunks.map(|runs| vec![append(runs)])).collect()
}

fn from_tier_record(record: TierRecord) -> ClusterRecord {
    MetadataRecord::Tier(record).into()
}
