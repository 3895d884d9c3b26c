//! The tier maintainer: the one broker that holds the ownership claim to the bucket, writes restore points and deletes
//! objects. It is the active broker with the lowest id.
//!
//! Invariants: an object is deleted only if a committed record has made it unreachable, this tier maintainer saw that
//! at least one delete delay ago, no restore point of this history needs it, and this tier maintainer owns the prefix.
//! If a job needs an object deleted, the restore points are deleted first. The delay is measured by this process alone,
//! so no other clock can shorten it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::ownership::Ownership;
use crate::restore_points::{RequiredDeletions, RestorePoints};
use crate::search::removes_records;
use crate::tier_parts::{JOB_PAUSE, TierContext};
use ottla_base::ids::KafkaUuid;
use ottla_base::sabotage;
use ottla_metadata::tier::{Pack, PackId, PackState, TierKey, TierOwnershipState, indexes_of};
use ottla_metadata::{ClusterImage, Job, JobKind, TierChange, previous_ids};
use ottla_tier_format::{TierError, TierOperation};

/// An uncommitted pack is abandoned after two delete delays, but no earlier than `UNCOMMITTED_AGE_MIN` or
/// `UNCOMMITTED_ROUNDS` rounds, whichever is shorter.
const UNCOMMITTED_AGE_MIN: Duration = Duration::from_secs(20);
const UNCOMMITTED_ROUNDS: u32 = 30;
/// How long a job waits for an uncommitted pack. This is longer than the deadline of any PUT.
const PUT_WAIT_MAX: Duration = Duration::from_secs(180);
/// The number of delete delays that pass before an abandoned pack is deleted.
const ABANDONED_DELAYS: u32 = 6;
const DELETIONS_PER_ROUND: usize = 2000;
const CONCURRENT_DELETIONS: usize = 16;

/// The work that is due in one round.
#[derive(Default)]
struct MaintainerPlan {
    /// The begun packs to abandon.
    overdue: Vec<PackId>,
    /// The packs to delete: those that no restore point needs, and those that a job needs deleted.
    expired: Vec<PackId>,
    packs_to_purge: Vec<PackId>,
    /// The keys of deleted topics that no restore point needs, or that were retired.
    obsolete_keys: Vec<u64>,
    /// The open jobs for which no matching pack remains, each with the keys that it destroys.
    cleared_jobs: Vec<(u32, Vec<u64>)>,
}

/// The tier maintainer's state between rounds. A new tier maintainer can start without it.
#[derive(Default)]
pub struct TierMaintainer {
    ownership: Ownership,
    points: RestorePoints,
    /// Since when each pack has been in the begun state, or dead.
    state_since: BTreeMap<PackId, (PackState, Instant)>,
}

impl TierMaintainer {
    /// Runs one maintenance round. Returns the pause before the next one.
    pub async fn round(&mut self, parts: &TierContext) -> Duration {
        let image = parts.metadata.image();
        let meters = parts.tier.meters();
        if !parts.is_maintainer(&image) {
            *self = TierMaintainer::default();
            parts.findings.lock().generation = None;
            meters.set_restore_point_ms(None);
            parts.note(TierOperation::Keep, &Ok(()));
            return parts.interval().min(JOB_PAUSE);
        }
        meters.set_restore_point_ms(meters.restore_point_ms().or(Some(parts.env.wall_ms())));
        let outcome = self.keep(parts, &image).await;
        parts.note(TierOperation::Keep, &outcome);
        match TierOwnershipState::of(&parts.metadata.image()) {
            standing if standing.awaits_manifest() => parts.interval().min(JOB_PAUSE),
            _ if outcome == Ok(true) => Duration::ZERO,
            _ => parts.pause(&image),
        }
    }

    /// Does the work that is due. Returns true if more work is due immediately.
    async fn keep(&mut self, parts: &TierContext, image: &ClusterImage) -> Result<bool, TierError> {
        if TierOwnershipState::of(image) != TierOwnershipState::Owner {
            // The state gathered so far may refer to a manifest that an adoption replaces.
            (self.points, self.state_since) = Default::default();
            parts.findings.lock().generation = None;
            return self.ownership.confirm(parts).await.map(|_| true);
        }
        let mut plan = self.plan(parts, image);
        if !plan.overdue.is_empty() {
            parts.change(TierChange::Abandon(plan.overdue.clone())).await?;
        }
        let is_due = self.points.is_due(parts, image);
        let has_deletions =
            !plan.expired.is_empty() || !plan.packs_to_purge.is_empty() || !plan.obsolete_keys.is_empty();
        if !is_due && !has_deletions && plan.cleared_jobs.is_empty() {
            return self.points.failure().map_or(Ok(false), Err);
        }
        let generation = self.ownership.confirm(parts).await?;
        parts.findings.lock().generation = Some(generation);
        if parts.metadata.image().tier.owner.generation != image.tier.owner.generation {
            // The plan predates the current claim.
            return Ok(true);
        }
        let needs = RequiredDeletions {
            packs: plan.packs_to_purge.iter().copied().filter(|id| !self.points.has_released(*id)).collect(),
            jobs: plan.cleared_jobs.iter().filter(|(_, keys)| !keys.is_empty()).map(|(id, _)| *id).collect(),
        };
        if !needs.packs.is_empty() || !needs.jobs.is_empty() {
            if !self.points.replace(parts, generation, needs).await? {
                plan.packs_to_purge.retain(|id| self.points.has_released(*id));
                plan.cleared_jobs.retain(|(_, keys)| keys.is_empty());
            }
        } else if is_due {
            self.points.write(parts, generation).await?;
        }
        let retired = plan.cleared_jobs.iter().flat_map(|(_, keys)| keys);
        let keys: BTreeSet<u64> = retired.chain(&plan.obsolete_keys).copied().collect();
        let packs: Vec<PackId> = plan.packs_to_purge.iter().chain(&plan.expired).copied().collect();
        let outcome = delete(parts, &packs[..packs.len().min(DELETIONS_PER_ROUND)], keys).await;
        let cleared_jobs = &mut parts.findings.lock().cleared_jobs;
        cleared_jobs.retain(|id, _| image.orders.by_id(*id).is_some_and(|state| state.tier.is_none()));
        for (id, keys) in plan.cleared_jobs.into_iter().filter(|(id, _)| outcome.is_ok() && self.points.has_job(*id)) {
            cleared_jobs.entry(id).or_default().extend(keys);
        }
        let has_more = packs.len() > DELETIONS_PER_ROUND || !plan.packs_to_purge.is_empty();
        outcome?.or(self.points.failure()).map_or(Ok(has_more), Err)
    }

    fn plan(&mut self, parts: &TierContext, image: &ClusterImage) -> MaintainerPlan {
        let now = parts.env.now();
        let delay = parts.delete_delay();
        let findings = parts.findings.lock();
        let state_since = image.tier.packs().filter(|(_, pack)| pack.live_bytes == 0).map(|(id, pack)| {
            let known = self.state_since.get(&id).filter(|(state, _)| *state == pack.state);
            (id, known.copied().unwrap_or((pack.state, now)))
        });
        self.state_since = state_since.collect();
        let open: Vec<&Job> = image.orders.open_in_tier().map(|state| &*state.order).collect();
        let newest_removal = open.iter().rfind(|job| removes_records(job)).map_or(0, |job| job.id);
        let mut plan = MaintainerPlan::default();
        for (id, (state, since)) in &self.state_since {
            let age = now - *since;
            let is_awaited = image.tier.pack(*id).is_some_and(|it| it.order < newest_removal);
            let limit = |time: Duration| if is_awaited { time.min(PUT_WAIT_MAX) } else { time };
            let is_early = sabotage::on(sabotage::PackDeletedEarly);
            let due = match state {
                PackState::Begun => (age
                    >= limit(UNCOMMITTED_AGE_MIN.min(UNCOMMITTED_ROUNDS * parts.interval()).max(2 * delay)))
                .then_some(&mut plan.overdue),
                // Its PUT may still be in flight, or an earlier history of the cluster may have committed it later.
                PackState::Abandoned => (age >= limit(ABANDONED_DELAYS * delay)
                    && (is_awaited || self.points.has_no_foreign_points()))
                .then_some(&mut plan.expired),
                _ if findings.packs_to_purge.contains(id) => {
                    (age >= delay.min(JOB_PAUSE)).then_some(&mut plan.packs_to_purge)
                }
                _ => (is_early || (age >= delay.min(parts.step_wait_max()) && self.points.may_delete(*id)))
                    .then_some(&mut plan.expired),
            };
            due.into_iter().for_each(|list| list.push(*id));
        }
        let job_of = |(id, pack): (PackId, &Pack)| findings.job_of(id, pack);
        let of_indexes = indexes_of(&image.tier).summaries().map(|(_, summary)| summary.order);
        let searched_to = image.tier.packs().map(job_of).chain(of_indexes).min().unwrap_or(u32::MAX);
        let cleared_jobs = open.iter().filter(|job| !removes_records(job) || job.id <= searched_to);
        let unreported = cleared_jobs.filter(|job| !findings.cleared_jobs.contains_key(&job.id));
        plan.cleared_jobs = unreported.map(|job| (job.id, keys_retired_by(image, job))).collect();
        let oldest_open = open.first().map_or(u32::MAX, |job| job.id);
        let is_spent = |(id, key): &(u64, TierKey)| {
            let retired_below = image.orders.retired_below(key.topic);
            // A broker may have created a key just before it learned that the key's generation is retired.
            (key.generation < retired_below && retired_below < oldest_open && !is_given_up(image, retired_below))
                || self.points.may_destroy(*id)
        };
        plan.obsolete_keys = image.tier.keys().filter(is_spent).map(|(id, _)| id).collect();
        plan
    }
}

/// True if this job was never applied to the tier.
fn is_given_up(image: &ClusterImage, job: u32) -> bool {
    image.orders.by_id(job).and_then(|state| state.tier.as_ref()).is_none_or(|report| report.is_given_up)
}

/// The keys that a job destroys once no matching pack remains.
fn keys_retired_by(image: &ClusterImage, job: &Job) -> Vec<u64> {
    let earlier = if job.kind.retires() { previous_ids(&image.topics, &job.topic_name, job.topic) } else { Vec::new() };
    let is_retired = |key: &TierKey| {
        let KafkaUuid(topic) = key.topic;
        match job.kind {
            JobKind::RetireDeleted => job.hashes.binary_search(&topic).is_ok(),
            kind => {
                earlier.contains(&key.topic) || (kind.retires() && key.topic == job.topic && key.generation < job.id)
            }
        }
    };
    image.tier.keys().filter(|(_, key)| is_retired(key)).map(|(id, _)| id).collect()
}

/// Deletes packs and keys. A failure to delete a pack blocks nothing else, and is returned as `Ok(Some(_))`.
async fn delete(parts: &TierContext, packs: &[PackId], keys: BTreeSet<u64>) -> Result<Option<TierError>, TierError> {
    let mut deleted = Vec::new();
    let mut failure = None;
    for some in packs.chunks(CONCURRENT_DELETIONS) {
        let outcomes = join_all(some.iter().map(|id| parts.packs().delete(*id))).await;
        deleted.extend(some.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()).map(|(id, _)| *id));
        let is_unavailable = outcomes.iter().all(Result::is_err);
        failure = outcomes.into_iter().find_map(Result::err).or(failure);
        if is_unavailable {
            break;
        }
    }
    for id in &keys {
        parts.packs().keys().delete(*id).await?;
    }
    if !deleted.is_empty() || !keys.is_empty() {
        parts.change(TierChange::Deleted { packs: deleted, keys: keys.into_iter().collect() }).await?;
    }
    Ok(failure)
}
