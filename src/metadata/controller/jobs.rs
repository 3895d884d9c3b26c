//! Erasure and key management jobs: accepting a job, and the reports that complete it (decision 31).
//!
//! Invariants: every request is idempotent. A job is complete when it has been reported by every registered broker, and
//! by tiered storage if that is in use. Only a node's first report counts. Pure.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::controller::job_archive::archived_up_to;
use crate::controller::round::{ControllerRequest, Round};
use crate::gate::capabilities::Capability;
use crate::mirror_notes::MirroredTopic;
use ottla_admin::jobs::{JobAction, JobWork};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, Offset, WallMillis};
use ottla_image::ClusterImage;
use ottla_image::history::History;
use ottla_image::jobs::{Job, JobChange, JobKind, JobReport, JobState};
use ottla_image::record::MetadataRecord;
use ottla_image::tier_notes::{TierNote, TierOwnershipState};
use ottla_image::topics::Topic;

/// The maximum number of record keys in open jobs, which is 32 MB of hashes in every node's image.
const OPEN_KEYS_MAX: usize = 2_000_000;

/// A job that has not been assigned an id yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NewJob {
    pub action: JobAction,
    pub salt: u128,
    /// The id of the topic; 0 for a job that has none.
    pub topic: u128,
    pub hashes: Vec<u128>,
    /// For an erasure, the log end and the leader epoch of every partition.
    pub ends: Vec<(Offset, LeaderEpoch)>,
}

/// A job-related request from a broker to the controller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum JobRequest {
    Give(NewJob),
    /// A completion report. If `node` is `None`, it is the report for tiered storage.
    Report {
        id: u32,
        node: Option<BrokerId>,
        work: JobWork,
    },
}

/// A [`JobRequest`] with the current time. The response is the job id.
pub struct ChangeJobs {
    pub request: JobRequest,
    pub now_ms: WallMillis,
}

impl ControllerRequest for ChangeJobs {
    type Answer = Result<u32, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        match self.request {
            JobRequest::Give(job) => start_job(round, job, self.now_ms),
            JobRequest::Report { id, node, work } => {
                let JobWork { records_removed, places, keys_destroyed, is_given_up, root, .. } = work;
                report(
                    round,
                    id,
                    node,
                    JobReport { at_ms: self.now_ms, records_removed, places, keys_destroyed, is_given_up, root },
                )
            }
        }
    }
}

/// The registered brokers that a job waits for, and whether it waits for the tier.
pub fn awaited_by(state: &JobState, image: &ClusterImage) -> (Vec<BrokerId>, bool) {
    if state.completed_ms.is_some() {
        return (Vec::new(), false);
    }
    let brokers = image.brokers.iter().map(|broker| broker.id).filter(|id| !state.nodes.contains_key(id));
    (brokers.collect(), state.tier.is_none() && has_bucket(image))
}

/// True if the cluster has used a bucket, or has found one under its cluster id that another cluster owns, as happens
/// after an import.
pub fn has_bucket(image: &ClusterImage) -> bool {
    image.tier.is_used() || image.tier.owner.other.is_some_and(|generation| generation > 0)
}

/// Fails while a recovered cluster may still adopt jobs and records from its bucket. A new job would have a higher ID
/// than those jobs, so they could not be adopted, and its end offsets would exclude those records.
pub(super) fn check_adoption_ended(image: &ClusterImage) -> Result<(), ApiError> {
    if TierOwnershipState::of(image).awaits_adoption() && Capability::Tier.is_declared_by_any(image) {
        let why = "this restored cluster has not loaded the newer records and jobs from tiered storage yet. Run `ottla \
            status` to see why";
        return Err(ApiError::new(ErrorCode::LeaderNotAvailable, why));
    }
    Ok(())
}

fn start_job(round: &mut Round, job: NewJob, given_ms: WallMillis) -> Result<u32, ApiError> {
    let NewJob { action, salt, topic, mut hashes, ends } = job;
    let image = round.image();
    let topic = KafkaUuid(topic);
    let kind = match action {
        JobAction::Erase => JobKind::Erase,
        JobAction::EraseAndRetire => JobKind::EraseAndRetire,
        JobAction::Rotate => JobKind::Rotate,
        JobAction::Retire => JobKind::Retire,
        JobAction::RotateRoot => JobKind::RotateRoot,
        JobAction::RetireDeleted => JobKind::RetireDeleted,
    };
    if kind == JobKind::RetireDeleted {
        // A broker may run the job weeks later, and must not touch topics that were deleted since.
        hashes = image.topics.deletions().map(|id| id.0).collect();
    }
    hashes.sort_unstable();
    hashes.dedup();
    let is_same = |it: &Job| it.salt == salt && it.kind == kind && (!kind.erases() || *it.hashes == *hashes);
    if let Some(known) = image.orders.of_topic(topic).rfind(|state| is_same(&state.order)) {
        return Ok(known.order.id);
    }
    check_adoption_ended(image)?;
    let open_keys: usize = image.orders.open().map(|state| state.order.hashes.len()).sum();
    if kind.erases() && open_keys + hashes.len() > OPEN_KEYS_MAX {
        let why = format!(
            "too many record keys are waiting to be erased: {open_keys} are pending, and the limit is {OPEN_KEYS_MAX}. \
             Wait for the unfinished jobs to complete (see `ottla erase --list`)"
        );
        return Err(ApiError::new(ErrorCode::PolicyViolation, why));
    }
    let (topic_name, fits) = match kind {
        JobKind::RotateRoot | JobKind::RetireDeleted if topic.is_zero() => (String::new(), ends.is_empty()),
        _ => {
            let topic = image.topics.by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
            (topic.name.to_string(), if kind.erases() { are_current(&ends, topic, image) } else { ends.is_empty() })
        }
    };
    if !fits {
        return Err(ApiError::new(
            ErrorCode::LeaderNotAvailable,
            "the topic's partition leaders changed during the request; try again",
        ));
    }
    let id = next_id(image);
    let brokers = image.brokers.iter().map(|broker| broker.id).collect();
    let job = Job { id, kind, given_ms, salt, topic, topic_name, hashes: hashes.into(), ends, brokers };
    round.accept(vec![MetadataRecord::Order(JobChange::Given(Arc::new(job)))]);
    Ok(id)
}

/// Returns the next job id. A recovery may have lost jobs whose ids logs and key rings still remember, so they would
/// treat a new job with such an id as done. After a recovery, ids therefore continue from the controller epoch, which
/// the recovery raises above all earlier values.
fn next_id(image: &ClusterImage) -> u32 {
    let is_recovered = History::of(image).is_some_and(|history| !history.recoveries.is_empty());
    let least = if is_recovered { image.index.controller_epoch.unsigned_abs() } else { 0 };
    let adopted = TierNote::AdoptedOrder.get(image).and_then(|id| u32::try_from(id).ok()).unwrap_or(0);
    least.max(image.orders.latest().max(adopted) + 1)
}

/// True if each partition's log end comes from its current leader. A former leader does not know all records.
fn are_current(ends: &[(Offset, LeaderEpoch)], topic: &Topic, image: &ClusterImage) -> bool {
    // A mirrored topic uses the leader epochs of its source.
    let is_mirror = MirroredTopic::of(image, topic).is_some_and(|mirrored| mirrored.is_closed());
    let mut pairs = topic.partitions.iter().zip(ends);
    ends.len() == topic.partitions.len() && (is_mirror || pairs.all(|(it, (_, epoch))| it.leader_epoch == *epoch))
}

fn report(round: &mut Round, id: u32, node: Option<BrokerId>, mut report: JobReport) -> Result<u32, ApiError> {
    let at_ms = report.at_ms;
    let unknown = || ApiError::new(ErrorCode::ResourceNotFound, format!("job {id} does not exist"));
    if round.image().orders.by_id(id).is_none() && id <= archived_up_to(round.image()) {
        return Ok(id);
    }
    let state = round.image().orders.by_id(id).ok_or_else(unknown)?;
    if !node.map_or(state.tier.is_some(), |node| state.nodes.contains_key(&node)) {
        let mut records = Vec::new();
        let counts = [
            (TierNote::RecordsRemoved(id), &mut report.records_removed),
            (TierNote::PacksRewritten(id), &mut report.places),
        ];
        for (note, count) in counts.into_iter().filter(|_| node.is_none()) {
            if let Some(tallied) = note.get(round.image()) {
                *count += tallied.unsigned_abs();
                records.push(note.record(None));
            }
        }
        records.push(MetadataRecord::Order(JobChange::Reported { id, node, report }));
        round.accept(records);
    }
    let state = round.image().orders.by_id(id).ok_or_else(unknown)?;
    if state.completed_ms.is_none() && awaited_by(state, round.image()) == (Vec::new(), false) {
        round.accept(vec![MetadataRecord::Order(JobChange::Completed { id, at_ms })]);
    }
    Ok(id)
}

#[cfg(test)]
mod tests;
