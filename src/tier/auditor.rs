//! The audit task of the tier maintainer. It compares the bucket with the manifest, checks the encryption keys, and
//! reports completed jobs.
//!
//! Invariants: nothing is deleted based on a listing, and no deletion waits for one. A pack that is not in the manifest
//! may be all that remains of the records of another history of the cluster, so an erasure is not reported while such a
//! pack holds a match.

use std::time::Duration;

use tokio::time::Instant;

use crate::key_audit::audit_keys;
use crate::search::PackSearch;
use crate::tier_parts::{JOB_PAUSE, TierContext};
use ottla_base::phrases::counted;
use ottla_encryption::RootKeys;
use ottla_metadata::tier::{MISSING_PACK, PackId, TierNote, indexes_of};
use ottla_metadata::{ClusterImage, JobKind, JobState, JobWork, awaited_by};
use ottla_tier_format::{TierError, TierOperation};

/// The bucket is audited after each new ownership claim, and then once per this many restore point intervals.
const POINTS_PER_AUDIT: u32 = 288;
/// A listing that takes less than this is repeated for each erasure.
const QUICK_LISTING: Duration = Duration::from_secs(5);
/// The maximum number of unknown packs that are tracked, and of those named in an error message.
const UNKNOWN_MAX: usize = 1_000_000;
const NAMES_MAX: usize = 20;
const MISSING_OFFSETS: &str = "the objects for some offsets are missing from the bucket. To find the affected offsets, \
    check the broker log from the last recovery or `ottla tier rebuild`. Restore the objects and run `ottla tier \
    rebuild`, or delete the affected records";

/// What the last listing found.
struct BucketListing {
    generation: i64,
    began: Instant,
    taken: Duration,
    /// The unknown packs, each with its size and the newest job for which it was searched.
    unknown: Vec<(PackId, u64, u32)>,
    missing: Option<TierError>,
}

#[derive(Default)]
pub struct Auditor {
    listing: Option<BucketListing>,
    /// When the keys were last audited, and the result.
    keys: Option<(Instant, Result<(), TierError>)>,
}

impl Auditor {
    /// Runs one audit round. Returns the pause before the next one.
    pub async fn round(&mut self, parts: &TierContext) -> Duration {
        let generation = parts.findings.lock().generation;
        let Some(generation) = generation else {
            *self = Auditor::default();
            parts.tier.meters().set_root_keys(None);
            parts.note(TierOperation::Audit, &Ok(()));
            return parts.interval().min(JOB_PAUSE);
        };
        let outcome = self.audit(parts, generation).await;
        parts.note(TierOperation::Audit, &outcome);
        let image = parts.metadata.image();
        let is_awaited = outcome.is_ok() && image.orders.open_in_tier().next().is_some();
        if is_awaited { parts.pause(&image) / 4 } else { parts.pause(&image) }
    }

    async fn audit(&mut self, parts: &TierContext, generation: i64) -> Result<(), TierError> {
        let now = parts.env.now();
        let interval = parts.restore_point_interval();
        let wait = |has_failed: bool| if has_failed { interval } else { POINTS_PER_AUDIT * interval };
        if self
            .keys
            .as_ref()
            .is_none_or(|(then, outcome)| now >= *then + wait(outcome.is_err() || has_old_root_key(parts)))
        {
            self.keys = Some((now, audit_keys(parts, false).await));
        }
        let image = parts.metadata.image();
        let cleared_jobs = parts.findings.lock().cleared_jobs.clone();
        let ready: Vec<_> =
            image.orders.open_in_tier().filter_map(|it| Some((it, cleared_jobs.get(&it.order.id)?))).collect();
        let search = PackSearch::for_jobs(&image, ready.iter().map(|(state, _)| &state.order));
        let is_fresh = |it: &BucketListing| {
            let is_wanted = search.is_some() && it.taken < QUICK_LISTING && now >= it.began + JOB_PAUSE;
            it.generation == generation && !is_wanted && now < it.began + wait(it.missing.is_some()).max(20 * it.taken)
        };
        let listing = match self.listing.take().filter(is_fresh) {
            Some(listing) => self.listing.insert(listing),
            None => self.listing.insert(BucketListing::make(parts, generation).await?),
        };
        let mut outcome = Ok(());
        for (state, keys) in ready {
            let reported = async {
                listing.check_coverage(parts, &image, state).await?;
                report(parts, state, keys.clone()).await
            };
            outcome = outcome.and(reported.await);
        }
        let of_keys = self.keys.as_ref().map_or(Ok(()), |(_, outcome)| outcome.clone());
        outcome.and(of_keys).and(listing.missing.clone().map_or(Ok(()), Err))
    }
}

impl BucketListing {
    async fn make(parts: &TierContext, generation: i64) -> Result<BucketListing, TierError> {
        let began = parts.env.now();
        let before = parts.metadata.image();
        let live = live_packs(parts, &before).await?;
        let mut is_seen = vec![false; live.len()];
        let mut unknown = Vec::new();
        let mut note = |id: PackId, bytes| match live.binary_search(&short(id)) {
            Ok(at) => is_seen[at] = true,
            Err(_) => unknown
                .extend((before.tier.pack(id).is_none() && unknown.len() < UNKNOWN_MAX).then_some((id, bytes, 0))),
        };
        parts.packs_for_scan().visit(&mut note).await?;
        let mut missing: Vec<u64> =
            live.into_iter().zip(is_seen).filter(|(_, is_seen)| !is_seen).map(|it| it.0).collect();
        if unknown.len() == UNKNOWN_MAX {
            return Err(TierError::Unreadable(format!(
                "cannot audit the bucket: it contains too many objects from another cluster (at least {UNKNOWN_MAX})"
            )));
        }
        if !missing.is_empty() || !unknown.is_empty() {
            let after = parts.synced_image().await?;
            let live = live_packs(parts, &after).await?;
            missing.retain(|id| live.binary_search(id).is_ok());
            unknown.retain(|(id, ..)| after.tier.pack(*id).is_none() && live.binary_search(&short(*id)).is_err());
        }
        // While offsets are missing, an unknown pack may be one that was restored to the bucket.
        if let Some(history) =
            TierNote::FirstGeneration.get(&before).filter(|_| !missing.contains(&short(MISSING_PACK)))
        {
            parts.packs().put_foreign(history, unknown.iter().map(|(id, ..)| *id)).await?;
        }
        if let Some((id, ..)) = unknown.first() {
            let objects = unknown.len();
            let example = format!("{:032x}", { id.0 });
            tracing::warn!(
                objects,
                example,
                "ignoring objects in the bucket that are not listed in this cluster's metadata"
            );
        }
        let missing = missing.first().map(|example| {
            tracing::error!(
                objects = missing.len(),
                "objects are missing from the bucket although their records have not expired or been deleted"
            );
            if *example == short(MISSING_PACK) {
                return TierError::Unreadable(MISSING_OFFSETS.into());
            }
            TierError::Unreadable(format!(
                "the bucket is missing {} whose records have not expired (for example, packs/*{example:016x}). Restore \
                 the objects and check the bucket's lifecycle rules. If you cannot restore them, run `ottla tier \
                 rebuild` or delete the affected records",
                counted(missing.len(), "data object")
            ))
        });
        Ok(BucketListing { generation, began, taken: parts.env.now() - began, unknown, missing })
    }

    /// Fails while an unknown pack may hold records that the job removes, because the job's receipt would then be
    /// false.
    async fn check_coverage(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        state: &JobState,
    ) -> Result<(), TierError> {
        let Some(search) = PackSearch::for_jobs(image, [&state.order].into_iter()) else { return Ok(()) };
        let job = state.order.id;
        let mut holding = Vec::new();
        for (id, bytes, searched) in self.unknown.iter_mut().filter(|(.., searched)| *searched != job) {
            let found = async { search.search(parts, parts.packs().table(*id, *bytes).await?, 0).await };
            match found.await {
                Ok(false) | Err(TierError::Missing(_)) => *searched = job,
                Err(failure @ TierError::Unavailable(_)) => return Err(failure),
                Ok(true) | Err(TierError::Unreadable(_)) => holding.push(format!("packs/{:032x}", { id.0 })),
            }
            if holding.len() == NAMES_MAX {
                break;
            }
        }
        if holding.is_empty() {
            return Ok(());
        }
        Err(TierError::Unavailable(format!(
            "erasure or encryption job {job} is blocked by objects that this cluster does not track, possibly left \
             over from a restore. These objects may contain the topic's records. Delete the following objects from the \
             bucket: {}",
            holding.join(", ")
        )))
    }
}

/// True if the last audit found objects that are still wrapped by a root key other than the current one.
fn has_old_root_key(parts: &TierContext) -> bool {
    let current = parts.packs().keys().root().map(RootKeys::fingerprint);
    parts.tier.meters().root_keys().unwrap_or_default().keys().any(|id| Some(format!("{id:016x}")) != current)
}

async fn report(parts: &TierContext, state: &JobState, keys_destroyed: Vec<u64>) -> Result<(), TierError> {
    let job = state.order.id;
    let keys = parts.packs().keys();
    if state.order.kind == JobKind::RotateRoot && keys.root().is_some() {
        // A broker that lacks the new root key could not read keys that it wraps.
        if !awaited_by(state, &parts.metadata.image()).0.is_empty() {
            return Ok(());
        }
        keys.reload_root().await?;
        let root = keys.root().map(RootKeys::fingerprint).unwrap_or_default();
        audit_keys(parts, state.nodes.values().all(|report| report.root == root)).await?;
    }
    let (records_removed, places) = parts.findings.lock().unreported_counts.get(&job).copied().unwrap_or_default();
    let root = keys.root().map(RootKeys::fingerprint).unwrap_or_default();
    let work = JobWork { records_removed, places, keys_destroyed, root, ..JobWork::default() };
    let reported = parts.metadata.report_order_of_tier(job, work).await;
    reported.map_err(|why| TierError::Unavailable(format!("cannot report job progress to the controller: {why}")))
}

/// The packs with live runs, in the image and in its indexes, ascending.
async fn live_packs(parts: &TierContext, image: &ClusterImage) -> Result<Vec<u64>, TierError> {
    let mut live: Vec<u64> =
        image.tier.packs().filter(|(_, pack)| pack.live_bytes > 0).map(|(id, _)| short(id)).collect();
    for (_, summary) in indexes_of(&image.tier).summaries() {
        live.extend(parts.tier.indexes().packs_of(summary.place).await?.into_keys().map(short));
    }
    live.sort_unstable();
    Ok(live)
}

/// Half of a pack's random id, which is enough to distinguish it from other packs.
fn short(id: PackId) -> u64 {
    id.0 as u64
}
