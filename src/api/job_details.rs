//! Converts a job in the cluster metadata into the job details that receipts and the archive contain. Pure.

use ottla_admin::jobs::{JobAction, JobDetails, JobEndOffset, JobWork, to_hex};
use ottla_metadata::{ClusterImage, JobKind, JobReport, JobState, awaited_by};

/// Returns all details of a job, including its salt and hashes.
pub(crate) fn details_of(image: &ClusterImage, state: &JobState) -> JobDetails {
    let job = &state.order;
    let (awaited, awaits_tier) = awaited_by(state, image);
    let shows_hashes = job.kind.erases();
    let departed = job.brokers.iter().filter(|id| !state.nodes.contains_key(id) && !awaited.contains(id));
    JobDetails {
        id: job.id,
        action: match job.kind {
            JobKind::Erase => JobAction::Erase,
            JobKind::EraseAndRetire => JobAction::EraseAndRetire,
            JobKind::Rotate => JobAction::Rotate,
            JobKind::Retire => JobAction::Retire,
            JobKind::RotateRoot => JobAction::RotateRoot,
            JobKind::RetireDeleted => JobAction::RetireDeleted,
        },
        given_ms: job.given_ms,
        topic: job.topic_name.clone(),
        topic_id: if job.topic.is_zero() { String::new() } else { job.topic.to_string() },
        keys: if job.kind.erases() { job.hashes.len() } else { 0 },
        salt: if shows_hashes { to_hex(job.salt) } else { String::new() },
        hashes: job.hashes.iter().filter(|_| shows_hashes).copied().map(to_hex).collect(),
        ends: (0..).zip(&job.ends).map(|(partition, &(end, epoch))| JobEndOffset { partition, end, epoch }).collect(),
        nodes: state.nodes.iter().map(|(node, report)| (node.0, work_of(report))).collect(),
        departed: departed.map(|id| id.0).collect(),
        awaited: awaited.iter().map(|id| (id.0, image.brokers.by_id(*id).is_none_or(|it| it.fenced))).collect(),
        tier: state.tier.as_ref().map(work_of),
        awaits_tier,
        completed_ms: state.completed_ms,
    }
}

fn work_of(report: &JobReport) -> JobWork {
    let JobReport { at_ms, records_removed, places, keys_destroyed, is_given_up, root } = report.clone();
    JobWork { at_ms, records_removed, places, keys_destroyed, is_given_up, root }
}
