//! The tier manifest: which packs exist in the bucket, and which runs of which partitions they hold.
//!
//! Invariants: the runs of a log, after those of its span ([`IndexedSpan`]), cover `start..end` exactly once, and the
//! first may begin below `start`. `start` never decreases. Every run is in a committed pack. A committed pack gets no
//! further runs, so one without runs stays dead. Runs are removed only by a metadata record. Pure.

mod entries;
mod index;
mod record;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

pub use entries::{
    MISSING_PACK, Pack, PackId, PackState, RemoteId, RemoteKind, RemoteLog, Run, TierKey, TierOwner, topic_bit,
};
pub use index::{FirstRun, IndexRecord, IndexSummary, IndexedSpan, SPANS_TRUNCATED, TierIndexes};
use ottla_base::ids::{Offset, PartitionIndex, TopicId, TopicIdPartition};
use ottla_base::sabotage;
pub use record::{RUN_BYTES, TierRecord};

/// The cluster's complete metadata about its bucket. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct TierManifest {
    pub owner: TierOwner,
    logs: OrdMap<RemoteId, RemoteLog>,
    packs: OrdMap<PackId, Pack>,
    keys: OrdMap<u64, TierKey>,
    indexes: TierIndexes,
    /// The sums of [`Pack::bytes`] and [`Pack::live_bytes`], including the packs that indexes list.
    stored_bytes: u64,
    live_bytes: u64,
}

impl TierManifest {
    /// True once the cluster has claimed a bucket, or written to one.
    pub fn is_used(&self) -> bool {
        self.owner.generation > 0 || !self.packs.is_empty()
    }

    pub fn log(&self, id: RemoteId) -> Option<&RemoteLog> {
        self.logs.get(&id)
    }

    /// The part of a partition that consumers read from the tier.
    pub fn tiered(&self, id: TopicIdPartition) -> Option<&RemoteLog> {
        self.log((RemoteKind::Tiered, id))
    }

    /// Every log, by kind and partition.
    pub fn logs(&self) -> impl Iterator<Item = (RemoteId, &RemoteLog)> {
        self.logs.iter().map(|(id, log)| (*id, log))
    }

    /// The logs of one kind of a topic.
    pub fn of_topic(&self, kind: RemoteKind, topic: TopicId) -> impl Iterator<Item = (RemoteId, &RemoteLog)> {
        let id = |partition| (kind, TopicIdPartition { topic, partition });
        self.logs.range(id(0)..=id(PartitionIndex::MAX)).map(|(id, log)| (*id, log))
    }

    /// True if consumers of the topic may need the tier.
    pub fn has_runs(&self, topic: TopicId) -> bool {
        self.of_topic(RemoteKind::Tiered, topic).any(|(_, log)| log.start < log.end)
    }

    /// The tiered partitions that differ from `before`. The cost is proportional to the changes.
    pub fn changed_since(&self, before: &TierManifest) -> Vec<TopicIdPartition> {
        let changed = before.logs.diff(&self.logs).map(|item| match item {
            DiffItem::Add(id, _) | DiffItem::Remove(id, _) | DiffItem::Update { new: (id, _), .. } => *id,
        });
        let spans = before.indexes.spans.diff(&self.indexes.spans).map(|item| match item {
            DiffItem::Add(id, _) | DiffItem::Remove(id, _) | DiffItem::Update { new: (id, _), .. } => *id,
        });
        changed.filter(|(kind, _)| *kind == RemoteKind::Tiered).map(|(_, id)| id).chain(spans).collect()
    }

    pub fn pack(&self, id: PackId) -> Option<&Pack> {
        self.packs.get(&id)
    }

    pub fn packs(&self) -> impl Iterator<Item = (PackId, &Pack)> {
        self.packs.iter().map(|(id, pack)| (*id, pack))
    }

    pub fn key(&self, id: u64) -> Option<TierKey> {
        self.keys.get(&id).copied()
    }

    pub fn keys(&self) -> impl Iterator<Item = (u64, TierKey)> {
        self.keys.iter().map(|(id, key)| (*id, *key))
    }

    /// The total bytes of runs in the bucket, both live and dead.
    pub fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// Bytes of runs in the bucket that no log has any more.
    pub fn dead_bytes(&self) -> u64 {
        self.stored_bytes.saturating_sub(self.live_bytes)
    }

    pub(crate) fn apply(&mut self, record: &TierRecord) -> Result<(), String> {
        match record {
            TierRecord::Owner(owner) => self.owner = *owner,
            TierRecord::Key { id, key: Some(key) } => drop(self.keys.insert(*id, *key)),
            TierRecord::Key { id, key: None } => drop(self.keys.remove(id)),
            &TierRecord::Pack { id, state, order: job, topics, bytes } => {
                self.remove_pack(id)?;
                self.stored_bytes += u64::from(bytes);
                self.packs.insert(id, Pack { state, order: job, topics, bytes, live_bytes: 0 });
            }
            TierRecord::RemovePack { id } => self.remove_pack(*id)?,
            TierRecord::Open { id, start, opened_ms } => {
                self.remove(*id);
                let start = *start;
                let opened_ms = *opened_ms;
                self.logs.insert(*id, RemoteLog { start, end: start, bytes: 0, opened_ms, runs: Arc::default() });
            }
            TierRecord::Append { id, runs } => self.append(*id, runs)?,
            TierRecord::Start { id, offset } => self.raise_start(*id, *offset)?,
            TierRecord::Replace { id, run } => self.replace(*id, run)?,
            TierRecord::Adopt { id } => {
                let draft = self
                    .logs
                    .remove(&(RemoteKind::Draft, *id))
                    .ok_or("cannot activate a partition's new copy in tiered storage: the copy does not exist")?;
                self.remove((RemoteKind::Copy, *id));
                self.logs.insert((RemoteKind::Copy, *id), draft);
            }
            TierRecord::Remove { id } => self.remove(*id),
        }
        Ok(())
    }

    /// Replays the deletion of a topic.
    pub(crate) fn remove_topic(&mut self, topic: TopicId) {
        if sabotage::on(sabotage::RunsDieWithoutRecord) {
            self.logs.clone().keys().for_each(|id| self.remove(*id));
        }
        let tiered: Vec<RemoteId> = self.of_topic(RemoteKind::Tiered, topic).map(|(id, _)| id).collect();
        let spans = tiered.into_iter().filter_map(|(_, id)| self.take_span(id));
        if let Some(numbers) = spans.reduce(|all, it| *all.start().min(it.start())..=*all.end().max(it.end())) {
            self.indexes.record_removal(numbers, topic_bit(topic));
        }
        for kind in [RemoteKind::Tiered, RemoteKind::Copy, RemoteKind::Draft] {
            let ids: Vec<RemoteId> = self.of_topic(kind, topic).map(|(id, _)| id).collect();
            ids.into_iter().for_each(|id| self.remove(id));
        }
    }

    /// The records that rebuild the manifest from scratch, without its indexes.
    pub(crate) fn records(&self) -> impl Iterator<Item = TierRecord> {
        let owner = (self.owner != TierOwner::default()).then_some(TierRecord::Owner(self.owner));
        let keys = self.keys().map(|(id, key)| TierRecord::Key { id, key: Some(key) });
        let packs = self.packs().map(|(id, pack)| pack.record(id));
        let logs = self.logs().flat_map(|(id, log)| {
            let start = log.runs.first().map_or(log.end, |run| run.from);
            [
                TierRecord::Open { id, start, opened_ms: log.opened_ms },
                TierRecord::Append { id, runs: log.runs.to_vec() },
                TierRecord::Start { id, offset: log.start },
            ]
        });
        owner.into_iter().chain(keys).chain(packs).chain(logs)
    }

    fn remove_pack(&mut self, id: PackId) -> Result<(), String> {
        match self.packs.remove(&id) {
            Some(pack) if pack.live_bytes > 0 => {
                return Err(format!("cannot remove tiered storage object {id}: it still holds live records"));
            }
            Some(pack) => self.stored_bytes -= u64::from(pack.bytes),
            None => {}
        }
        Ok(())
    }

    fn append(&mut self, id: RemoteId, runs: &[Run]) -> Result<(), String> {
        runs.iter().try_for_each(|run| self.count_live(run))?;
        let log =
            self.logs.get_mut(&id).ok_or("cannot commit an upload: the partition has no tiered storage metadata")?;
        for run in runs {
            if (run.from != log.end || run.to <= run.from) && !sabotage::on(sabotage::TierRunOverlaps) {
                return Err(format!(
                    "offset range {}..{} is empty or does not start at the expected offset {}",
                    run.from, run.to, log.end
                ));
            }
            log.end = run.to;
            log.bytes += u64::from(run.bytes);
        }
        log.runs = Arc::new([&log.runs[..], runs].concat());
        Ok(())
    }

    fn raise_start(&mut self, id: RemoteId, offset: Offset) -> Result<(), String> {
        let log = self
            .logs
            .get_mut(&id)
            .ok_or("cannot set the start offset: the partition has no tiered storage metadata")?;
        log.start = log.start.max(offset);
        log.end = log.end.max(offset);
        let below = 0..log.index_of(log.start);
        self.splice(id, below, None);
        if id.0 == RemoteKind::Tiered && self.indexes.span(id.1).is_some_and(|span| span.to <= offset) {
            self.drop_span(id.1);
        }
        Ok(())
    }

    fn replace(&mut self, id: RemoteId, run: &Run) -> Result<(), String> {
        let log = self
            .logs
            .get(&id)
            .ok_or("cannot commit rewritten records: the partition has no tiered storage metadata")?;
        let old = log.runs.get(log.index_of(run.from)..log.index_of(run.to)).unwrap_or_default();
        if !replaces_exactly(old, run, log.start) {
            return Err(format!(
                "cannot commit rewritten records: offsets {}..{} do not match the boundaries of the ranges in tiered \
                 storage",
                run.from, run.to
            ));
        }
        let replaced = log.index_of(run.from)..log.index_of(run.to);
        self.count_live(run)?;
        self.splice(id, replaced, Some(*run));
        Ok(())
    }

    fn remove(&mut self, id: RemoteId) {
        if id.0 == RemoteKind::Tiered {
            self.drop_span(id.1);
        }
        let count = self.logs.get(&id).map_or(0, |log| log.runs.len());
        self.splice(id, 0..count, None);
        self.logs.remove(&id);
    }

    /// Removes runs from a log and puts `new` in their place. `new` must already be counted in its pack.
    fn splice(&mut self, id: RemoteId, range: std::ops::Range<usize>, new: Option<Run>) {
        let Some(log) = self.logs.get_mut(&id).filter(|_| !range.is_empty()) else { return };
        log.bytes += new.map_or(0, |run| u64::from(run.bytes));
        let runs = Arc::make_mut(&mut log.runs);
        let removed: Vec<Run> = runs.splice(range, new).collect();
        runs.shrink_to_fit();
        log.bytes -= removed.iter().map(|run| u64::from(run.bytes)).sum::<u64>();
        removed.iter().for_each(|run| self.count_dead(run));
    }

    fn count_dead(&mut self, run: &Run) {
        self.live_bytes -= u64::from(run.length);
        if let Some(pack) = self.packs.get_mut(&run.pack) {
            pack.live_bytes -= run.length;
        }
    }

    fn count_live(&mut self, run: &Run) -> Result<(), String> {
        let pack = self.packs.get_mut(&run.pack).filter(|pack| pack.state == PackState::Committed);
        let pack = pack.ok_or_else(|| {
            format!("the metadata refers to tiered storage object {}, which has not been fully uploaded", run.pack)
        })?;
        let live_bytes = pack.live_bytes.checked_add(run.length).filter(|_| run.length > 0);
        pack.live_bytes = live_bytes.ok_or("a tiered offset range has an invalid size in bytes")?;
        self.live_bytes += u64::from(run.length);
        Ok(())
    }
}

/// True if `new` covers the same offsets as `old`, apart from those below the log's `start`.
pub fn replaces_exactly(old: &[Run], new: &Run, start: Offset) -> bool {
    let begins = old.first().is_some_and(|first| (first.from..=first.from.max(start)).contains(&new.from));
    begins && old.last().is_some_and(|last| last.to == new.to)
}

/// The indexes and spans of `manifest`.
pub fn indexes_of(manifest: &TierManifest) -> &TierIndexes {
    &manifest.indexes
}

/// The indexes.
impl TierManifest {
    pub(crate) fn apply_index(&mut self, record: &IndexRecord) -> Result<(), String> {
        match record {
            IndexRecord::Index { number, summary } => {
                if let Some(summary) = summary {
                    self.count_live(&summary.place)?;
                    self.stored_bytes += summary.stored_bytes;
                    self.live_bytes += summary.live_bytes;
                }
                let old = match summary {
                    Some(summary) => self.indexes.summaries.insert(*number, *summary),
                    None => self.indexes.summaries.remove(number),
                };
                if let Some(old) = old {
                    self.count_dead(&old.place);
                    self.stored_bytes -= old.stored_bytes;
                    self.live_bytes -= old.live_bytes;
                }
            }
            IndexRecord::Span { id, start, span } => self.set_span(*id, *start, span.clone())?,
            IndexRecord::PackSearched { id, job } => {
                self.packs.get_mut(id).ok_or_else(|| format!("data object {id} does not exist"))?.order = *job;
            }
        }
        Ok(())
    }

    /// The records that add the indexes to what [`TierManifest::records`] builds.
    pub(crate) fn index_records(&self) -> impl Iterator<Item = IndexRecord> {
        let summaries = self.indexes.summaries().map(|(number, it)| IndexRecord::Index { number, summary: Some(*it) });
        let spans = self.indexes.spans().filter_map(|(id, span)| {
            Some(IndexRecord::Span { id, start: self.tiered(id)?.start, span: Some(span.clone()) })
        });
        summaries.chain(spans)
    }

    /// Removes the span of a log. Returns the numbers of its indexes.
    fn take_span(&mut self, id: TopicIdPartition) -> Option<RangeInclusive<u32>> {
        let span = self.indexes.spans.remove(&id)?;
        if let Some(log) = self.logs.get_mut(&(RemoteKind::Tiered, id)) {
            log.bytes -= span.bytes;
        }
        Some(span.first.index..=span.last_index.max(span.first.index))
    }

    /// Removes a span whose runs are still listed in indexes, and marks those indexes.
    fn drop_span(&mut self, id: TopicIdPartition) {
        if let Some(numbers) = self.take_span(id) {
            self.indexes.record_removal(numbers, topic_bit(id.topic));
        }
    }

    fn set_span(&mut self, id: TopicIdPartition, start: Offset, span: Option<Arc<IndexedSpan>>) -> Result<(), String> {
        let remote = (RemoteKind::Tiered, id);
        self.take_span(id);
        let log = self
            .logs
            .get_mut(&remote)
            .ok_or("cannot update the tiered storage index: the partition has no tiered storage metadata")?;
        let covered = span.as_ref().map_or(0, |span| log.index_of(span.to));
        let next = log.runs.get(covered).map_or(log.end, |run| run.from);
        if span.as_ref().map_or(start < next, |span| span.to != next || !(span.first.from..span.to).contains(&start)) {
            return Err(format!("the tiered storage index does not cover the expected offsets, {start} to {next}"));
        }
        (log.start, log.bytes) = (start, log.bytes + span.as_ref().map_or(0, |span| span.bytes));
        self.splice(remote, 0..covered, None);
        self.indexes.spans.extend(span.map(|span| (id, span)));
        Ok(())
    }
}
