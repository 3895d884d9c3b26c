//! Reads the erasure jobs that a restore point no longer lists, from its copy of the job archive topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::tier_parts::TierContext;
use ottla_base::ids::{JOB_ARCHIVE_TOPIC, TopicIdPartition};
use ottla_metadata::tier::RemoteKind;
use ottla_metadata::{ClusterImage, Job, archived_up_to, erasure_in_record};
use ottla_records::records;
use ottla_tier_format::{TierError, read_with_retries};

/// The archived erasures of `newer` with an ID above `after`, in ascending order.
pub async fn erasures_after(parts: &TierContext, newer: &ClusterImage, after: u32) -> Result<Vec<Arc<Job>>, TierError> {
    let topic = newer.topics.by_name(JOB_ARCHIVE_TOPIC).filter(|_| archived_up_to(newer) > after);
    let Some(id) = topic.map(|topic| TopicIdPartition { topic: topic.id, partition: 0 }) else { return Ok(Vec::new()) };
    let copies = [RemoteKind::Copy, RemoteKind::Draft].into_iter().filter_map(|kind| newer.tier.log((kind, id)));
    // The timestamp of a record is the ID of its job.
    let runs: Vec<_> = copies.flat_map(|log| log.runs.iter()).filter(|run| run.max_timestamp > after.into()).collect();
    let mut jobs = BTreeMap::new();
    for run in runs {
        let batches = match read_with_retries(|| parts.packs().whole(id, run)).await {
            Ok((_, blocks)) => blocks.concat(),
            Err(failure @ TierError::Unavailable(_)) => return Err(failure),
            Err(failure) => {
                tracing::error!(%failure, "cannot read the erasure job history from the bucket. Repeat every erasure \
                    that was requested after the backup was taken");
                continue;
            }
        };
        let values = batches.iter().flat_map(|batch| records(batch).into_iter().flatten()).filter_map(|it| it.value);
        let later = values.filter_map(|value| erasure_in_record(&value)).filter(|job| job.id > after);
        jobs.extend(later.map(|job| (job.id, Arc::new(job))));
    }
    Ok(jobs.into_values().collect())
}
