//! Moves the oldest runs from the image into indexes. Indexed runs get the same maintenance as those in the image:
//! retention, space reclamation, encryption and erasure (decision 29).
//!
//! Invariants: an index is read only if the image shows that work is due in it. Each visit to an index results in one
//! commit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::index_edit::{EditedIndex, IndexAddition, IndexEdit};
use crate::pack_keys::{PackKeys, is_encrypted};
use crate::reclaimer::{MATCHES_MAX, SEARCH_TIME_MAX};
use crate::rewrite_plan::is_plaintext;
use crate::rewriter::{Rewriter, RewrittenPack};
use crate::search::PackSearch;
use crate::shipping::InFlightPack;
use crate::tally::TierJobCounts;
use crate::tier_parts::{TierContext, has_indexes};
use ottla_base::ids::{Offset, TopicId, TopicIdPartition, WallMillis};
use ottla_config::{TopicSettings, later_settings};
use ottla_metadata::tier::{FirstRun, IndexSummary, MISSING_PACK, PackId, RemoteKind, indexes_of, topic_bit};
use ottla_metadata::tier_retention::{RetentionLimit, TieredRetention};
use ottla_metadata::{ClusterImage, LogChange, ManifestChange, ResourceKind, TierChange};
use ottla_tier_format::{IndexContents, PACK_BYTES, PackWriter, RunQuery, TierError};

/// Runs are moved once the image exceeds its target run count by 1/`EXCESS_DIVISOR`.
const EXCESS_DIVISOR: usize = 4;
/// An index is full at this multiple of the runs that the image keeps, or at four runs per log if that is more.
const INDEX_FACTOR: usize = 8;
/// With more runs than this in the image, finalizing the upgrade that enables indexes is overdue.
const UNINDEXED_RUNS_MAX: usize = 1_000_000;
/// With more dead packs than this in the image, indexes release no further packs until the tier maintainer has deleted
/// some.
const DEAD_PACKS_MAX: usize = 500_000;
/// Each visit rewrites the whole index, so the search limits are scaled up by one step per this many runs in it.
const RUNS_PER_SEARCH: usize = 16_384;
const CONCURRENT_SEARCHES: usize = 4;

/// A broker's in-memory state about the indexes.
#[derive(Default)]
pub struct Indexer {
    /// When each index was last visited, and whether that visit failed.
    visited: BTreeMap<u32, (Instant, bool)>,
    /// For each index, a digest of the encrypted topics for which it was found to have no plaintext runs.
    encrypted: BTreeMap<u32, u64>,
    /// Why an index cannot be read.
    unreadable: BTreeMap<u32, TierError>,
    /// Since when visits have been waiting for dead packs to be deleted.
    pub paused_since_ms: Option<WallMillis>,
}

impl Indexer {
    /// On the tier maintainer, moves runs into the newest index if the image has too many. Returns whether any were
    /// moved, and the packs that must be rewritten first.
    pub async fn fill(
        &mut self,
        parts: &TierContext,
        garbage: &BTreeMap<PackId, WallMillis>,
    ) -> Result<(bool, BTreeSet<PackId>), TierError> {
        let image = parts.metadata.image();
        let tiered = image.tier.logs().take_while(|((kind, _), _)| *kind == RemoteKind::Tiered);
        let (logs, runs) = tiered.fold((0, 0), |(logs, runs), (_, log)| (logs + 1, runs + log.runs.len()));
        let setting = later_settings(&parts.config.load()).ottla_tier_metadata_runs as usize;
        let kept = setting.max(2 * logs);
        let indexes = indexes_of(&image.tier);
        if runs > UNINDEXED_RUNS_MAX && !has_indexes(&image) {
            return Err(TierError::Unavailable(format!(
                "the cluster metadata tracks too many tiered offset ranges ({runs}). Run `ottla upgrade finalize` to \
                 enable the feature that stores the index of these ranges in the bucket instead of in the metadata"
            )));
        }
        if runs <= kept + kept / EXCESS_DIVISOR
            || !parts.is_maintainer(&image)
            || !has_indexes(&image)
            || indexes.has_truncated_spans()
            || has_records_only_on_disks(parts, &image)
        {
            return Ok((false, BTreeSet::new()));
        }
        let full = (INDEX_FACTOR * setting).max(4 * logs);
        let manifest = image.tier.clone();
        let count = (runs - kept).min(full);
        let addition = match parts.env.blocking(move || IndexAddition::choose(&manifest, count)).await {
            Ok(addition) => addition,
            Err(blockers) => return Ok((false, blockers)),
        };
        let (number, contents) = match indexes.summaries().next_back() {
            Some((number, newest))
                if newest.runs as usize + count <= full && !self.unreadable.contains_key(&number) =>
            {
                (number, self.read(parts, number, newest).await?)
            }
            newest => (newest.map_or(0, |(number, _)| number + 1), IndexContents::default()),
        };
        let mut edit = IndexEdit::new(&image.tier, number, contents);
        edit.add(addition, garbage);
        self.encrypted.remove(&number);
        commit(parts, &image, edit.finish(parts.env.wall_ms())).await.map(|()| (true, BTreeSet::new()))
    }

    /// Visits the most urgent of this broker's indexes that have work due. Returns true if there was one.
    pub async fn visit_next(&mut self, parts: &TierContext, rewriter: &mut Rewriter) -> Result<bool, TierError> {
        let image = parts.metadata.image();
        let indexes = indexes_of(&image.tier);
        let search = PackSearch::of(&image);
        self.visited.retain(|number, _| indexes.summary(*number).is_some());
        self.encrypted.retain(|number, _| indexes.summary(*number).is_some());
        self.unreadable.retain(|number, _| indexes.summary(*number).is_some());
        let is_paused = search.is_none() && image.tier.packs().filter(|(_, it)| it.is_dead()).count() > DEAD_PACKS_MAX;
        self.paused_since_ms = is_paused.then(|| self.paused_since_ms.unwrap_or(parts.env.wall_ms()));
        if is_paused {
            return Ok(false);
        }
        let Some((number, summary, needs_reading)) = self.next_due(parts, &image, search.as_ref()) else {
            return self.unreadable.values().next().cloned().map_or(Ok(false), Err);
        };
        if !needs_reading {
            let after = Some(IndexSummary { order: image.orders.latest(), ..summary });
            let commit = ottla_metadata::IndexCommit { number, before: Some(summary), after, ..Default::default() };
            return parts.change_manifest(ManifestChange::Index(Box::new(commit))).await.map(|()| true);
        }
        let outcome = self.visit(parts, rewriter, number, summary).await;
        self.visited.insert(number, (parts.env.now(), outcome != Ok(true)));
        outcome
    }

    /// The next index to visit, and whether it must be read or only marked as clean for the open jobs.
    fn next_due(
        &self,
        parts: &TierContext,
        image: &ClusterImage,
        search: Option<&PackSearch>,
    ) -> Option<(u32, IndexSummary, bool)> {
        let indexes = indexes_of(&image.tier);
        let is_mine = parts.share(image);
        let now = parts.env.now();
        indexes.summaries().next()?;
        let mut retention = SpanRetention::new(parts, image);
        let encrypted = encrypted_topics(parts, image);
        let mut deleted = BTreeSet::new();
        let mut expired = BTreeSet::new();
        for (id, span) in indexes.spans().filter(|(_, span)| is_mine(span.first.index.into())) {
            let FirstRun { index, from, to, .. } = span.first;
            let start = image.tier.tiered(id)?.start;
            let is_noted = indexes.summary(index).is_some_and(|it| it.garbage_since_ms.is_some());
            deleted.extend((start >= to || (start > from && !is_noted)).then_some(index));
            expired.extend(retention.new_start(id, [span.first]).map(|_| index));
        }
        let oldest_garbage_ms = parts.env.wall_ms() - parts.garbage_age_max().as_millis() as i64;
        let due = indexes.summaries().filter(|(number, _)| is_mine((*number).into())).filter_map(|(number, it)| {
            let since = |time| self.visited.get(&number).is_none_or(|(then, _)| now >= *then + time);
            let has_failed =
                self.visited.get(&number).is_some_and(|(_, has_failed)| *has_failed) && !since(parts.pause(image));
            let is_stale = it.removals > 0
                || deleted.contains(&number)
                || it.garbage_since_ms.is_some_and(|since_ms| since_ms <= oldest_garbage_ms)
                || (expired.contains(&number) && since(parts.restore_point_interval()));
            let is_awaited = search.is_some_and(|search| search.waits_for(it.order));
            let needs_reading = is_stale
                || search.is_some_and(|search| search.needs_search(it.order, it.topics, it.garbage_since_ms.is_some()))
                || digest(&encrypted, it).is_some_and(|digest| self.encrypted.get(&number) != Some(&digest));
            let visited = self.visited.get(&number).map(|(then, _)| *then);
            // Under a continuous stream of jobs, indexes that no job is waiting for must still get their turn.
            let rank = (needs_reading, is_awaited && !is_stale, if is_awaited { it.order } else { 0 }, visited);
            ((needs_reading || is_awaited) && !has_failed).then_some((rank, (number, *it, needs_reading)))
        });
        due.min_by_key(|(rank, _)| *rank).map(|(_, found)| found)
    }

    /// Visits one index. Returns true if the visit changed the index, or found that no change is needed.
    async fn visit(
        &mut self,
        parts: &TierContext,
        rewriter: &mut Rewriter,
        number: u32,
        summary: IndexSummary,
    ) -> Result<bool, TierError> {
        let contents = self.read(parts, number, &summary).await?;
        apply_retention(parts, number, &contents).await?;
        let image = parts.metadata.image();
        if indexes_of(&image.tier).summary(number).map(|it| it.place) != Some(summary.place) {
            return Ok(true);
        }
        rewriter.keys.follow(parts, &image).await?;
        let mut edit = IndexEdit::new(&image.tier, number, contents);
        let mut tally = TierJobCounts::default();
        let live = edit.note_garbage(parts.env.wall_ms());
        let (mut moved, searched) = search_packs(parts, &image, &mut edit, &mut tally).await;
        let oldest_garbage_ms = parts.env.wall_ms() - parts.garbage_age_max().as_millis() as i64;
        let old =
            edit.contents.packs.iter().filter(|(_, it)| it.garbage_since_ms.is_some_and(|ms| ms <= oldest_garbage_ms));
        moved.extend(old.map(|(id, _)| *id).filter(|id| live.contains_key(id)));
        let encrypted = encrypted_topics(parts, &image);
        let of_encrypted = edit.contents.logs.iter().filter(|(id, _)| encrypted.contains(&id.topic));
        let plain: BTreeSet<PackId> =
            of_encrypted.flat_map(|(_, log)| &log.runs).filter(|it| is_plaintext(it)).map(|it| it.pack).collect();
        if plain.is_empty() {
            self.encrypted.extend(digest(&encrypted, &summary).map(|digest| (number, digest)));
        }
        moved.extend(plain);
        let rewritten =
            rewrite(parts, &image, rewriter, &moved, VisitChanges { edit: &mut edit, tally: &mut tally }).await;
        let edited = edit.finish(parts.env.wall_ms());
        let is_changed =
            edited.commit.after != edited.commit.before || edited.contents.is_some() || !edited.commit.spans.is_empty();
        if is_changed {
            commit(parts, &image, edited).await?;
            tally.submit(parts).await;
        }
        searched.and(rewritten).map(|()| is_changed)
    }

    async fn read(
        &mut self,
        parts: &TierContext,
        number: u32,
        summary: &IndexSummary,
    ) -> Result<IndexContents, TierError> {
        let outcome = parts.tier.indexes().contents(summary.place).await;
        match &outcome {
            Ok(_) => drop(self.unreadable.remove(&number)),
            Err(TierError::Unavailable(_)) => {}
            Err(failure) => drop(self.unreadable.insert(number, failure.clone())),
        }
        outcome
    }
}

/// Applies retention to the runs of spans. Records that are not uploaded yet do not count towards `retention.bytes`
/// here.
struct SpanRetention<'a> {
    parts: &'a TierContext,
    image: &'a ClusterImage,
    settings: Option<(TopicId, TopicSettings)>,
    /// False while the recorded size of a span may be too high.
    is_size_exact: bool,
}

impl<'a> SpanRetention<'a> {
    fn new(parts: &'a TierContext, image: &'a ClusterImage) -> SpanRetention<'a> {
        SpanRetention { parts, image, settings: None, is_size_exact: !indexes_of(&image.tier).has_truncated_spans() }
    }

    /// The new start offset of a log whose span begins with `runs`, if retention advances it.
    fn new_start(&mut self, id: TopicIdPartition, runs: impl IntoIterator<Item = FirstRun>) -> Option<Offset> {
        let log = self.image.tier.tiered(id)?;
        let now_ms = self.parts.env.wall_ms();
        self.settings.take_if(|(topic, _)| *topic != id.topic);
        let (_, settings) = self.settings.get_or_insert_with(|| {
            let mut settings = self.parts.settings_of(self.image, id.topic);
            // The log start offset of a mirrored topic follows that of its source.
            let note =
                self.image.topics.by_id(id.topic).and_then(|it| ottla_metadata::MirroredTopic::of(self.image, it));
            settings.cleanup_policy.delete &= !note.is_some_and(|note| note.is_closed());
            // While the cluster-wide default is unknown, only a broker that has a replica applies its own default.
            let own = self.image.topics.by_id(id.topic).map(|it| self.image.settings.of(ResourceKind::Topic, &it.name));
            let known = TieredRetention::of(self.image).apply(own.unwrap_or_default());
            if self.parts.partitions.of_topic(id.topic).is_empty() {
                let is_known = |limit: RetentionLimit| known.contains_key(limit.topic_key());
                settings.retention_ms = if is_known(RetentionLimit::Time) { settings.retention_ms } else { -1 };
                settings.retention_bytes = if is_known(RetentionLimit::Size) { settings.retention_bytes } else { -1 };
            }
            (id.topic, settings)
        });
        let bytes_kept = u64::try_from(settings.retention_bytes).ok().filter(|_| self.is_size_exact);
        let mut bytes = log.bytes;
        let mut start = log.start;
        for run in runs {
            bytes = bytes.saturating_sub(run.bytes.into());
            let is_too_old =
                settings.retention_ms >= 0 && now_ms.saturating_sub(run.max_timestamp) > settings.retention_ms;
            if run.to > start && !is_too_old && bytes_kept.is_none_or(|kept| bytes < kept) {
                break;
            }
            start = start.max(run.to);
        }
        (start > log.start && settings.cleanup_policy.delete).then_some(start)
    }
}

/// True if a disk may have records that no object holds. Leaders keep them only while their runs are in the image.
fn has_records_only_on_disks(parts: &TierContext, image: &ClusterImage) -> bool {
    let mut logs = image.tier.logs().filter(|_| image.tier.pack(MISSING_PACK).is_some());
    logs.any(|((_, id), log)| {
        let local_start = || Some(parts.partitions.hosted(id).ok()?.tier_figures()?.local_start);
        log.runs.iter().rfind(|run| run.pack == MISSING_PACK).is_some_and(|run| Some(run.to) > local_start())
    })
}

/// Applies retention by advancing the start offsets of the logs whose spans begin in this index.
async fn apply_retention(parts: &TierContext, number: u32, contents: &IndexContents) -> Result<(), TierError> {
    let image = parts.metadata.image();
    let mut retention = SpanRetention::new(parts, &image);
    let mut changes = Vec::new();
    for (id, log) in &contents.logs {
        let span = indexes_of(&image.tier).span(*id).filter(|span| span.first.index == number);
        let runs =
            log.runs.iter().filter(|run| span.is_some_and(|span| (span.first.from..span.to).contains(&run.from)));
        let start = retention.new_start(*id, runs.map(|run| FirstRun::of(number, run)));
        let epoch =
            image.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition)).map(|it| it.leader_epoch);
        changes
            .extend(start.zip(epoch).map(|(start, epoch)| ((RemoteKind::Tiered, *id), epoch, LogChange::Start(start))));
    }
    if !changes.is_empty() {
        tracing::info!(partitions = changes.len(), "deleting tiered records due to retention");
        parts.change(TierChange::Logs(changes)).await?;
    }
    Ok(())
}

/// Searches the packs that a job is waiting for, for a limited time. Returns the packs with a match.
async fn search_packs(
    parts: &TierContext,
    image: &ClusterImage,
    edit: &mut IndexEdit<'_>,
    tally: &mut TierJobCounts,
) -> (Vec<PackId>, Result<(), TierError>) {
    let mut matches = Vec::new();
    let mut outcome = Ok(());
    let Some(search) = PackSearch::of(image) else { return (matches, outcome) };
    let scale = 1 + edit.contents.logs.values().map(|log| log.runs.len()).sum::<usize>() / RUNS_PER_SEARCH;
    let deadline = parts.env.now() + SEARCH_TIME_MAX * scale as u32;
    let live = edit.note_garbage(parts.env.wall_ms());
    let waiting = edit.contents.packs.iter().filter(|(id, pack)| search.waits_for(pack.job) && live.contains_key(id));
    let (mut suspects, clean): (Vec<_>, Vec<_>) = waiting
        .map(|(id, pack)| (*id, *pack))
        .partition(|(_, pack)| search.needs_search(pack.job, pack.topics, pack.garbage_since_ms.is_some()));
    clean.iter().for_each(|(id, _)| edit.record_searched(*id, search.latest));
    suspects.sort_by_key(|(_, pack)| pack.job);
    // A match that this visit does not rewrite would be searched, and counted, again.
    let mut matched_bytes = 0;
    let bytes_max = MATCHES_MAX * PACK_BYTES;
    for some in suspects.chunks(CONCURRENT_SEARCHES) {
        let is_full = |matches: usize, bytes: usize| matches >= MATCHES_MAX * scale || bytes >= bytes_max;
        if outcome.is_err() || is_full(matches.len(), matched_bytes) || parts.env.now() >= deadline {
            break;
        }
        let searches: Vec<_> = some.iter().map(|(id, it)| search.has_match(parts, *id, it.job, it.bytes)).collect();
        for ((id, pack), found) in some.iter().zip(join_all(searches).await) {
            match found {
                Ok(false) => edit.record_searched(*id, search.latest),
                Ok(true) if is_full(matches.len(), matched_bytes) => {}
                Ok(true) => {
                    matches.push(*id);
                    matched_bytes += pack.bytes as usize;
                    tally.add_pack(&search, pack.job, pack.topics);
                }
                Err(why) => outcome = Err(why),
            }
        }
    }
    (matches, outcome)
}

/// What a visit has changed so far: the index, and the counts of the jobs.
struct VisitChanges<'a, 'm> {
    edit: &'a mut IndexEdit<'m>,
    tally: &'a mut TierJobCounts,
}

/// Moves the live runs of the first `packs` into new ones. After a failure, `edit` has those that were moved.
async fn rewrite(
    parts: &TierContext,
    image: &ClusterImage,
    rewriter: &mut Rewriter,
    packs: &[PackId],
    VisitChanges { edit, tally }: VisitChanges<'_, '_>,
) -> Result<(), TierError> {
    // A pack that stays uncommitted for too long is abandoned.
    let deadline = parts.env.now() + SEARCH_TIME_MAX.max(parts.delete_delay() / 4);
    for groups in rewriter.divide(parts, image, edit.runs_of(packs)) {
        if parts.env.now() >= deadline {
            break;
        }
        if let Some(RewrittenPack { in_flight, rewrites }) = rewriter.write_pack(parts, image, &groups).await? {
            in_flight.await_upload(parts).await?;
            rewrites.iter().for_each(|(_, removed)| tally.add_records(removed));
            edit.replace(&rewrites.iter().map(|(rewrite, _)| (rewrite.id.1, rewrite.run)).collect::<Vec<_>>());
        }
    }
    Ok(())
}

/// Stores the new version of an index, and has the controller replace the old one. If that fails, the tier maintainer
/// abandons the packs that were begun for it.
async fn commit(parts: &TierContext, image: &ClusterImage, edited: EditedIndex) -> Result<(), TierError> {
    let EditedIndex { mut commit, contents, exhausted } = edited;
    for (id, offset) in exhausted {
        let found = parts.tier.indexes().locate(indexes_of(&image.tier), RunQuery::at(id, offset)).await?;
        let first = found.and_then(|(index, runs)| Some(FirstRun::of(index, runs.first()?)));
        if let Ok(at) = commit.spans.binary_search_by_key(&id, |change| change.id) {
            commit.spans[at].first = first;
        }
    }
    if let Some((contents, summary)) = contents.zip(commit.after.as_mut()) {
        let id = parts.env.random_uuid();
        let mut pack = PackWriter::new(id);
        let run = parts.env.blocking(move || contents.encode(id)).await;
        summary.place = pack.add(vec![run])[0];
        // An index holds no records, so no job applies to it.
        InFlightPack::begin(parts, &parts.metadata.image(), pack, &PackKeys::default())
            .await?
            .await_upload(parts)
            .await?;
    }
    parts.change_manifest(ManifestChange::Index(Box::new(commit))).await
}

/// The topics with spans whose new runs are encrypted.
fn encrypted_topics(parts: &TierContext, image: &ClusterImage) -> BTreeSet<TopicId> {
    let spans = indexes_of(&image.tier).spans().filter(|_| parts.packs().keys().root().is_some());
    let topics: BTreeSet<TopicId> = spans.map(|(id, _)| id.topic).collect();
    topics.into_iter().filter(|topic| is_encrypted(parts, image, *topic)).collect()
}

/// A hash of those `encrypted` topics for which an index may have plaintext runs; `None` if there are none.
fn digest(encrypted: &BTreeSet<TopicId>, summary: &IndexSummary) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    let mut suspects = encrypted.iter().filter(|it| summary.plain_topics & topic_bit(**it) != 0).peekable();
    suspects.peek()?;
    suspects.for_each(|topic| topic.hash(&mut hasher));
    Some(hasher.finish())
}
