//! Runs each broker's share of pack rewriting. It searches packs for erased records, and moves the live runs out of
//! packs that must be deleted, so that the tier maintainer can delete them. On the tier maintainer, it also merges
//! small runs and fills the indexes.
//!
//! Invariants: the packs that the oldest job is waiting for come first, and every step is recorded when it completes,
//! so neither new jobs nor failures can starve a job. Two brokers may do the same work; the controller accepts only one
//! result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::indexer::Indexer;
use crate::key_audit::restore_lost_keys;
use crate::ownership::BucketIdentityCheck;
use crate::pack_keys::is_encrypted;
use crate::rewrite_plan::{RunGroup, packs_with_garbage, plaintext_packs, run_limits, runs_of, small_runs};
use crate::rewriter::{Rewriter, RewrittenPack};
use crate::search::PackSearch;
use crate::tally::TierJobCounts;
use crate::tier_parts::{TierContext, has_indexes};
use ottla_base::ids::WallMillis;
use ottla_base::phrases::format_duration;
use ottla_metadata::tier::{Pack, PackId, PackState, TierNote, indexes_of};
use ottla_metadata::{ClusterImage, ManifestChange};
use ottla_tier_format::{TierError, TierOperation};

/// The number of delete delays that pass before a half-dead pack is rewritten.
const HALF_DEAD_DELAYS: u32 = 6;
/// A round starts no further search after this time, or once it has `MATCHES_MAX` packs to rewrite.
pub const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);
pub const MATCHES_MAX: usize = 8;
/// The minimum age at which deleted records are reported as overdue. A restart can exceed a shorter
/// `ottla.reclaim.delay.max.ms`, which should not raise an alert.
const OVERDUE_MIN: Duration = Duration::from_secs(3600);

/// A broker's reclamation state between rounds. A restarted broker can start without it.
#[derive(Default)]
pub struct Reclaimer {
    place: BucketIdentityCheck,
    rewriter: Rewriter,
    indexer: Indexer,
    /// Since when each pack in the image has had dead bytes; `None` before the first round.
    garbage: Option<BTreeMap<PackId, WallMillis>>,
    /// Packs that are rewritten for another reason: they hold plaintext runs of an encrypted topic, or prevent runs
    /// from moving into an index.
    packs_to_rewrite: BTreeSet<PackId>,
    /// When small runs and lost keys were last looked for.
    last_scan: Option<Instant>,
    /// The last round rewrote packs, and may have left more to merge.
    has_rewritten: bool,
    lost_key: Option<TierError>,
}

impl Reclaimer {
    /// Runs one reclamation round. Returns the pause before the next one.
    pub async fn round(&mut self, parts: &TierContext) -> Duration {
        let image = parts.metadata.image();
        if !parts.is_registered(&image) || image.tier.owner.other.is_some() {
            *self = Reclaimer::default();
            parts.note(TierOperation::Rewrite, &Ok(()));
            return parts.pause(&image);
        }
        let outcome = self.reclaim(parts, &image).await;
        let has_more = outcome == Ok(true);
        let lasting = self.lost_key.as_ref().or(self.rewriter.unreadable.values().next()).cloned();
        let lasting = lasting.or_else(|| self.overdue(parts, &image));
        parts.note(TierOperation::Rewrite, &outcome.and(self.rewriter.skipped.take().or(lasting).map_or(Ok(()), Err)));
        if has_more { Duration::ZERO } else { parts.pause(&image) }
    }

    /// Returns true if it made progress, in which case more work may be due immediately.
    async fn reclaim(&mut self, parts: &TierContext, image: &ClusterImage) -> Result<bool, TierError> {
        self.watch(parts, image);
        if image.tier.owner.generation == 0 || !self.place.allows_writes(parts).await? {
            return Ok(false);
        }
        self.rewriter.keys.follow(parts, image).await?;
        let is_survey = self.last_scan.is_none_or(|then| parts.env.now() >= then + parts.restore_point_interval());
        if is_survey {
            self.rewriter.unreadable.clear();
            self.lost_key = restore_lost_keys(parts).await?;
            self.last_scan = Some(parts.env.now());
        }
        let search = PackSearch::of(image);
        let searched = self.search(parts, image, search.as_ref()).await;
        let groups = self.plan(parts, image, is_survey);
        let rewritten = self.rewrite(parts, image, groups).await;
        self.has_rewritten = rewritten == Ok(true);
        let visited = self.indexer.visit_next(parts, &mut self.rewriter).await;
        let garbage = self.garbage.get_or_insert_default();
        let (has_filled, blockers) = self.indexer.fill(parts, garbage).await?;
        self.packs_to_rewrite.extend(blockers);
        Ok(searched? | rewritten? | visited? | has_filled)
    }

    /// Returns an error once deleted records have stayed in the bucket for longer than the configured limit.
    fn overdue(&self, parts: &TierContext, image: &ClusterImage) -> Option<TierError> {
        let in_indexes = indexes_of(&image.tier).summaries().filter_map(|(_, summary)| summary.garbage_since_ms);
        let in_image = self.garbage.iter().flatten().map(|(_, since_ms)| *since_ms);
        let age_ms = parts.env.wall_ms() - in_indexes.chain(in_image).chain(self.indexer.paused_since_ms).min()?;
        (age_ms > parts.reclaim_delay().max(OVERDUE_MIN).as_millis() as i64).then(|| {
            TierError::Unavailable(format!(
                "deleted records have remained in the bucket for {}, which exceeds ottla.reclaim.delay.max.ms. Removal \
                 of these records is still in progress",
                format_duration(age_ms)
            ))
        })
    }

    /// Records which packs have dead bytes, and since when.
    fn watch(&mut self, parts: &TierContext, image: &ClusterImage) {
        let now_ms = parts.env.wall_ms();
        let noted_ms = TierNote::GarbageSinceMs.get(image).map_or(now_ms, |since_ms| since_ms.min(now_ms));
        let since =
            |id| self.garbage.as_ref().map_or(noted_ms, |known| known.get(&id).map_or(now_ms, |ms| now_ms.min(*ms)));
        let garbage: BTreeMap<_, _> = packs_with_garbage(image).into_iter().map(|id| (id, since(id))).collect();
        self.packs_to_rewrite.retain(|id| image.tier.pack(*id).is_some_and(|pack| pack.live_bytes > 0));
        let findings = &mut *parts.findings.lock();
        findings.garbage_since_ms = Some(garbage.values().copied().min().unwrap_or(now_ms));
        findings.searched.retain(|id, _| image.tier.pack(*id).is_some());
        findings.packs_to_purge.retain(|id| image.tier.pack(*id).is_some());
        findings.unreported_counts.retain(|id, _| image.orders.by_id(*id).is_some_and(|state| state.tier.is_none()));
        self.garbage = Some(garbage);
    }

    /// Searches this broker's share of the packs that a job is waiting for. Dead packs are searched by the tier
    /// maintainer.
    async fn search(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        search: Option<&PackSearch>,
    ) -> Result<bool, TierError> {
        let Some(search) = search else { return Ok(false) };
        let is_maintainer = parts.is_maintainer(image);
        let is_mine = parts.share(image);
        let deadline = parts.env.now() + SEARCH_TIME_MAX;
        let mut waiting: Vec<(u32, PackId, Pack)> = {
            let findings = parts.findings.lock();
            let committed = image.tier.packs().filter(|(id, pack)| {
                let is_mine = if pack.is_dead() { is_maintainer } else { is_mine(id.0) };
                pack.state == PackState::Committed && is_mine && !findings.packs_to_purge.contains(id)
            });
            committed
                .map(|(id, pack)| (findings.job_of(id, pack), id, *pack))
                .filter(|it| search.waits_for(it.0))
                .collect()
        };
        waiting.sort_unstable_by_key(|(job, id, _)| (*job, *id));
        let mut clean = Vec::new();
        let mut matches = 0;
        let mut tally = TierJobCounts::default();
        let mut failure = None;
        for (job, id, pack) in waiting {
            if !search.needs_search(job, pack.topics, pack.topics != 0 && pack.live_bytes < pack.bytes) {
                clean.push((id, search.latest));
            } else if failure.is_none() && matches < MATCHES_MAX && parts.env.now() < deadline {
                match search.has_match(parts, id, job, pack.bytes).await {
                    Ok(false) => clean.push((id, search.latest)),
                    Ok(true) => {
                        parts.findings.lock().packs_to_purge.insert(id);
                        matches += usize::from(!pack.is_dead());
                        tally.add_pack(search, job, if pack.is_dead() { 0 } else { pack.topics });
                    }
                    Err(why) => failure = Some(why),
                }
            }
        }
        tally.submit(parts).await;
        let has_progress = matches > 0 || !clean.is_empty();
        match has_indexes(image) && !clean.is_empty() {
            true => parts.change_manifest(ManifestChange::Searched(clean)).await?,
            false => parts.findings.lock().searched.extend(clean),
        }
        failure.map_or(Ok(has_progress), Err)
    }

    /// The runs to rewrite, the most urgent first.
    fn plan(&mut self, parts: &TierContext, image: &ClusterImage, is_survey: bool) -> Vec<RunGroup> {
        let is_maintainer = parts.is_maintainer(image);
        let is_mine = parts.share(image);
        let now_ms = parts.env.wall_ms();
        if is_maintainer && parts.packs().keys().root().is_some() {
            self.packs_to_rewrite.extend(plaintext_packs(&image.tier, |topic| is_encrypted(parts, image, topic)));
        }
        let age_max = parts.garbage_age_max();
        let half_dead_age = HALF_DEAD_DELAYS * parts.delete_delay();
        let is_due = |(id, since_ms): &(&PackId, &WallMillis)| {
            let is_half_dead = image.tier.pack(**id).is_some_and(|pack| pack.live_bytes < pack.bytes / 2);
            let age = Duration::from_millis((now_ms - **since_ms).max(0) as u64);
            is_mine(id.0) && (age >= age_max || (is_half_dead && age >= half_dead_age))
        };
        let packs_to_purge = parts.findings.lock().packs_to_purge.clone();
        let due = self.garbage.iter().flatten().filter(is_due).map(|(id, _)| id);
        let moved: BTreeSet<PackId> = due.chain(&packs_to_purge).chain(&self.packs_to_rewrite).copied().collect();
        let mut groups = runs_of(&image.tier, &moved);
        groups.sort_by_cached_key(|(_, runs)| {
            let id = runs[0].pack;
            let job = image.tier.pack(runs[0].pack).map_or(0, |pack| pack.order);
            (!packs_to_purge.contains(&id), job, id, runs[0].position)
        });
        if is_maintainer && (is_survey || self.has_rewritten) {
            let is_free = |(_, runs): &RunGroup| runs.iter().all(|run| !moved.contains(&run.pack));
            let mut known = BTreeMap::new();
            let limits = |topic| *known.entry(topic).or_insert_with(|| run_limits(&parts.settings_of(image, topic)));
            groups.extend(small_runs(&image.tier, limits).into_iter().filter(is_free));
        }
        groups
    }

    /// Rewrites as many of the first `groups` as fit into a few packs. Returns true if a run was replaced.
    async fn rewrite(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        groups: Vec<RunGroup>,
    ) -> Result<bool, TierError> {
        let mut has_progress = false;
        for groups in self.rewriter.divide(parts, image, groups) {
            let Some(RewrittenPack { in_flight, rewrites }) = self.rewriter.write_pack(parts, image, &groups).await?
            else {
                continue;
            };
            let (rewrites, removals): (Vec<_>, Vec<_>) = rewrites.into_iter().unzip();
            let taken = in_flight.commit(parts, Vec::new(), rewrites).await?;
            let mut tally = TierJobCounts::default();
            removals.iter().zip(&taken).filter(|(_, is_taken)| **is_taken).for_each(|(it, _)| tally.add_records(it));
            tally.submit(parts).await;
            has_progress |= taken.contains(&true);
            if taken.contains(&true) && groups.iter().any(|(_, runs)| runs.len() > 1) {
                tracing::debug!("merged small ranges of tiered data");
            }
        }
        Ok(has_progress)
    }
}
