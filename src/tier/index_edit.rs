//! Builds the next version of one index, and the resulting changes to the image. Pure.
//!
//! Invariants: a deleted run is removed from an index only if that is the first index of its span, or the span no
//! longer exists. The runs of a span therefore have no gaps, and each is subtracted from the span's totals exactly
//! once.

use std::collections::{BTreeMap, BTreeSet};

use crate::rewrite_plan::{RunGroup, is_plaintext};
use ottla_base::ids::{Offset, TopicIdPartition, WallMillis};
use ottla_metadata::tier::{
    FirstRun, IndexSummary, IndexedSpan, PackId, RemoteKind, Run, TierManifest, indexes_of, topic_bit,
};
use ottla_metadata::{IndexCommit, SpanChange};
use ottla_tier_format::{IndexContents, IndexedLog, IndexedPack, truncate_runs};

/// Packs to move from the image into an index, with all their live runs. These are the oldest runs of their logs in the
/// image.
#[derive(Default)]
pub struct IndexAddition {
    pub packs: BTreeSet<PackId>,
    pub runs: BTreeMap<TopicIdPartition, Vec<Run>>,
}

/// An index that is being changed.
pub struct IndexEdit<'a> {
    manifest: &'a TierManifest,
    pub contents: IndexContents,
    commit: IndexCommit,
    changes: BTreeMap<TopicIdPartition, SpanChange>,
    /// True if the contents differ from the stored version in more than the job ids of their packs.
    is_changed: bool,
    /// True if a search has raised the job id of a pack.
    has_searched: bool,
}

/// A finished edit.
pub struct EditedIndex {
    /// The change to commit. Its summary still has the location of the previous version.
    pub commit: IndexCommit,
    /// The new contents. `None` if the stored version can be kept, or if the index is now empty.
    pub contents: Option<IndexContents>,
    /// The logs whose spans now begin in a later index, with the offset at which they do.
    pub exhausted: Vec<(TopicIdPartition, Offset)>,
}

impl<'a> IndexEdit<'a> {
    /// Starts editing the `contents` of index `number`, dropping the runs that were deleted since it was written.
    pub fn new(manifest: &'a TierManifest, number: u32, mut contents: IndexContents) -> IndexEdit<'a> {
        let indexes = indexes_of(manifest);
        let logs = std::mem::take(&mut contents.logs);
        let before = indexes.summary(number).copied();
        contents.packs.values_mut().for_each(|pack| pack.job = pack.job.max(before.map_or(0, |it| it.order)));
        let commit = IndexCommit { number, before, ..IndexCommit::default() };
        let mut edit =
            IndexEdit { manifest, contents, commit, changes: BTreeMap::new(), is_changed: false, has_searched: false };
        for (id, log) in logs {
            let Some(span) = indexes.span(id).filter(|span| span.first.index <= number) else {
                edit.is_changed |= !log.runs.is_empty();
                continue;
            };
            let start = manifest.tiered(id).filter(|_| span.first.index == number).map_or(0, |log| log.start);
            let kept = truncate_runs(&log.runs[log.runs.partition_point(|run| run.to <= start)..], span.to);
            if kept != log.runs || log.end > span.to {
                edit.note_replacement(id, &log.runs, &kept);
            }
            edit.contents.logs.insert(id, IndexedLog { end: log.end.min(span.to), runs: kept, ..log });
        }
        edit
    }

    /// Moves runs and their packs from the image into the index. `garbage` holds the time since which each pack has had
    /// dead bytes.
    pub fn add(&mut self, addition: IndexAddition, garbage: &BTreeMap<PackId, WallMillis>) {
        for (id, span) in indexes_of(self.manifest).spans() {
            let log = self.contents.logs.entry(id).or_default();
            log.end = span.to;
            log.max_timestamp = span.max_timestamp;
        }
        for (id, runs) in addition.runs {
            let mut added = IndexedSpan::before(self.commit.number, &runs[0]);
            runs.iter().for_each(|run| added.push(run));
            let log = self.contents.logs.entry(id).or_default();
            log.end = added.to;
            log.max_timestamp = log.max_timestamp.max(added.max_timestamp);
            log.runs.extend(runs);
            self.change_of(id).added = Some(added);
        }
        for (id, pack) in addition.packs.into_iter().filter_map(|id| Some((id, self.manifest.pack(id)?))) {
            let job = pack.order;
            let topics = pack.topics;
            let bytes = pack.bytes;
            let garbage_since_ms = garbage.get(&id).copied();
            self.contents.packs.insert(id, IndexedPack { job, topics, bytes, garbage_since_ms });
            self.commit.taken.push(id);
        }
        self.is_changed = true;
    }

    /// Records since when each pack has had dead bytes. Returns the live bytes of each pack that has live bytes.
    pub fn note_garbage(&mut self, now_ms: WallMillis) -> BTreeMap<PackId, u32> {
        let mut live = BTreeMap::<PackId, u32>::new();
        let mut trimmed = BTreeSet::new();
        for (id, log) in &self.contents.logs {
            let start = self.manifest.tiered(*id).map_or(0, |log| log.start);
            trimmed.extend(log.runs.iter().take_while(|run| run.from < start).map(|run| run.pack));
            log.runs.iter().for_each(|run| *live.entry(run.pack).or_default() += run.length);
        }
        for (id, pack) in &mut self.contents.packs {
            let has_garbage = trimmed.contains(id) || live.get(id).is_none_or(|bytes| *bytes < pack.bytes);
            if has_garbage && pack.garbage_since_ms.is_none_or(|since_ms| since_ms > now_ms) {
                pack.garbage_since_ms = Some(now_ms);
                self.is_changed = true;
            }
        }
        live
    }

    /// Records that a pack holds nothing that any job up to and including `job` removes.
    pub fn record_searched(&mut self, id: PackId, job: u32) {
        self.contents.packs.entry(id).and_modify(|pack| pack.job = job);
        self.has_searched = true;
    }

    /// The live runs of these packs, grouped by pack in the given order.
    pub fn runs_of(&self, packs: &[PackId]) -> Vec<RunGroup> {
        let ranks: BTreeMap<PackId, usize> = packs.iter().enumerate().rev().map(|(rank, id)| (*id, rank)).collect();
        let all = self.contents.logs.iter().flat_map(|(id, log)| log.runs.iter().map(|run| (*id, *run)));
        let is_live = |(id, run): &(_, Run)| self.manifest.tiered(*id).is_some_and(|log| log.start < run.to);
        let mut runs: Vec<_> = all.filter(|(_, run)| ranks.contains_key(&run.pack)).filter(is_live).collect();
        runs.sort_by_key(|(_, run)| (ranks[&run.pack], run.position));
        runs.into_iter().map(|(id, run)| ((RemoteKind::Tiered, id), vec![run])).collect()
    }

    /// Replaces runs with those of a new pack, matching them by end offset.
    pub fn replace(&mut self, runs: &[(TopicIdPartition, Run)]) {
        let Some((_, first)) = runs.first() else { return };
        let mut pack = IndexedPack { job: first.order, topics: 0, bytes: 0, garbage_since_ms: None };
        for (id, run) in runs {
            (pack.topics, pack.bytes) = (pack.topics | topic_bit(id.topic), pack.bytes + run.length);
            let Some(log) = self.contents.logs.get_mut(id) else { continue };
            let Ok(at) = log.runs.binary_search_by_key(&run.to, |old| old.to) else { continue };
            // Only the first run of a span may begin later than before.
            let is_first =
                at == 0 && indexes_of(self.manifest).span(*id).is_some_and(|it| it.first.index == self.commit.number);
            if is_first || log.runs[at].from == run.from {
                let old = std::mem::replace(&mut log.runs[at], *run);
                self.note_replacement(*id, &[old], &[*run]);
            }
        }
        self.contents.packs.insert(first.pack, pack);
        self.commit.written.push(first.pack);
        self.is_changed = true;
    }

    pub fn finish(mut self, now_ms: WallMillis) -> EditedIndex {
        let live = self.note_garbage(now_ms);
        let number = self.commit.number;
        let mut exhausted = Vec::new();
        let dead = self.contents.packs.extract_if(.., |id, _| !live.contains_key(id));
        self.commit.dead = dead.map(|(id, pack)| (id, pack.job, pack.topics, pack.bytes)).collect();
        for (id, span) in indexes_of(self.manifest).spans().filter(|(_, span)| span.first.index == number) {
            let log = self.contents.logs.get(&id);
            match log.and_then(|log| log.runs.first()).map(|run| FirstRun::of(number, run)) {
                Some(first) if first == span.first => {}
                Some(first) => self.change_of(id).first = Some(first),
                None => exhausted.push((id, log.map_or(span.first.from, |log| log.end))),
            }
        }
        exhausted.iter().for_each(|(id, _)| _ = self.change_of(*id));
        let after = self.summary(&live);
        let jobs = self.contents.packs.values().map(|pack| pack.job);
        // The summary stores only the lowest job id.
        let has_new_jobs = self.has_searched && jobs.clone().min() != jobs.max();
        let is_changed = self.is_changed || !self.commit.dead.is_empty() || has_new_jobs;
        let commit = IndexCommit { after, spans: self.changes.into_values().collect(), ..self.commit };
        EditedIndex { commit, contents: (is_changed && after.is_some()).then_some(self.contents), exhausted }
    }

    /// The summary of the edited index; `None` if no pack is left.
    fn summary(&self, live: &BTreeMap<PackId, u32>) -> Option<IndexSummary> {
        let IndexContents { logs, packs } = &self.contents;
        let plain = logs.iter().filter(|(_, log)| log.runs.iter().any(is_plaintext));
        Some(IndexSummary {
            place: self.commit.before.unwrap_or_default().place,
            runs: logs.values().map(|log| log.runs.len() as u32).sum(),
            packs: packs.len() as u32,
            stored_bytes: packs.values().map(|pack| u64::from(pack.bytes)).sum(),
            live_bytes: live.values().copied().map(u64::from).sum(),
            topics: packs.values().fold(0, |bits, pack| bits | pack.topics),
            plain_topics: plain.fold(0, |bits, (id, _)| bits | topic_bit(id.topic)),
            order: packs.values().map(|pack| pack.job).min()?,
            garbage_since_ms: packs.values().filter_map(|pack| pack.garbage_since_ms).min(),
            removals: 0,
        })
    }

    fn note_replacement(&mut self, id: TopicIdPartition, old: &[Run], new: &[Run]) {
        let bytes = |runs: &[Run]| runs.iter().map(|run| i64::from(run.bytes)).sum::<i64>();
        let change = self.change_of(id);
        change.bytes += bytes(new) - bytes(old);
        change.runs += new.len() as i64 - old.len() as i64;
        self.is_changed = true;
    }

    fn change_of(&mut self, id: TopicIdPartition) -> &mut SpanChange {
        let had_span = indexes_of(self.manifest).span(id).is_some();
        self.changes.entry(id).or_insert(SpanChange { id, had_span, bytes: 0, runs: 0, first: None, added: None })
    }
}

impl IndexAddition {
    /// Chooses at least `count` of the oldest runs, if there are that many, preferring the logs with the most runs. The
    /// error holds the packs that block the move because they also contain runs of copies.
    pub fn choose(manifest: &TierManifest, count: usize) -> Result<IndexAddition, BTreeSet<PackId>> {
        let mut tiered = Vec::new();
        let mut of_copies = BTreeSet::new();
        for ((kind, id), log) in manifest.logs().filter(|(_, log)| !log.runs.is_empty()) {
            match kind {
                RemoteKind::Tiered => tiered.push((id, &log.runs[..])),
                RemoteKind::Copy | RemoteKind::Draft => of_copies.extend(log.runs.iter().map(|run| run.pack)),
            }
        }
        tiered.sort_by_key(|(_, runs)| std::cmp::Reverse(runs.len()));
        // For each pack and each of its logs, the number of that log's runs up to and including the last one in the
        // pack.
        let mut prefixes: BTreeMap<PackId, Vec<(usize, usize)>> = BTreeMap::new();
        for (log, (_, runs)) in tiered.iter().enumerate() {
            let ends = (1..=runs.len()).filter(|end| runs.get(*end).is_none_or(|next| next.pack != runs[end - 1].pack));
            ends.for_each(|end| prefixes.entry(runs[end - 1].pack).or_default().push((log, end)));
        }
        let mut taken = vec![0; tiered.len()];
        let mut total = 0;
        let mut packs = BTreeSet::new();
        let longest = tiered.first().map_or(0, |(_, runs)| runs.len());
        let seeds = (0..longest).rev().flat_map(|left| {
            let logs = tiered.iter().enumerate().take_while(move |(_, (_, runs))| runs.len() > left);
            logs.map(move |(log, (_, runs))| (log, runs.len() - left))
        });
        for seed in seeds {
            if total >= count {
                break;
            }
            let mut wanted = vec![seed];
            while let Some((log, end)) = wanted.pop() {
                for run in tiered[log].1.get(taken[log]..end).unwrap_or_default() {
                    wanted.extend(prefixes.remove(&run.pack).into_iter().flatten());
                    packs.insert(run.pack);
                    (taken[log], total) = (taken[log] + 1, total + 1);
                }
            }
        }
        of_copies.retain(|pack| packs.contains(pack));
        let runs =
            tiered.iter().zip(taken).filter(|(_, end)| *end > 0).map(|((id, runs), end)| (*id, runs[..end].to_vec()));
        if of_copies.is_empty() { Ok(IndexAddition { packs, runs: runs.collect() }) } else { Err(of_copies) }
    }
}
