//! The topic that stores completed jobs after they have been removed from the cluster metadata (decision 31).
//!
//! Each batch has one record, which holds one job's details as JSON. The record's timestamp is the job ID, and its key
//! is unique, so compaction removes nothing. A job may be stored twice; the first copies are in ascending ID order.
//!
//! Invariant: a job is removed from the metadata only after the topic's in-sync replicas have stored it.

use std::net::Ipv4Addr;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use crate::context::Services;
use crate::in_process::in_process_client;
use crate::job_details::details_of;
use ottla_admin::jobs::JobDetails;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{JOB_ARCHIVE_TOPIC as TOPIC, TopicId};
use ottla_broker::principal::Principal;
use ottla_client::{ClientError, IsolationLevel, KafkaClient, TopicPlan};
use ottla_metadata::gate::features::TIER_INDEXES;
use ottla_metadata::local_gate::check_features;
use ottla_metadata::maintenance_broker;
use ottla_metadata::{ClusterImage, JobState, archive_jobs, archived_up_to, erasure_of};
use ottla_partitions::ArchivedJobs;
use ottla_records::{BatchBuilder, records};

const CLIENT_ID: &str = "ottla-orders";
/// Completed jobs stay in the metadata until their number, or their total number of hashes and end offsets, exceeds
/// these limits.
const RETAINED_JOBS_MAX: usize = 100;
const RETAINED_ENTRIES_MAX: usize = 1 << 15;
const JOBS_PER_ROUND: usize = 256;
const RETRY_BACKOFF: Duration = Duration::from_secs(2);
const SETTINGS: [(&str, &str); 6] = [
    ("cleanup.policy", "compact"),
    ("remote.storage.enable", "false"),
    ("unclean.leader.election.enable", "false"),
    ("max.message.bytes", "67108864"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
];

/// Creates a client with which this broker acts on its own behalf.
pub(crate) fn own_client(services: &Arc<Services>) -> KafkaClient {
    in_process_client(services, Principal::of_service(CLIENT_ID), (Ipv4Addr::LOCALHOST, 0).into(), CLIENT_ID)
}

/// Archives jobs while this is the active broker with the lowest ID, and loads the archived jobs that its logs have not
/// applied yet.
pub async fn run_job_archiver(services: Arc<Services>) {
    let mut images = services.metadata.watch();
    let needs = ArchivedJobs::of(&services.partitions);
    loop {
        let image = images.borrow_and_update().clone();
        let outcome = Box::pin(round(&services, &image)).await;
        if let Err(error) = &outcome {
            tracing::warn!(
                topic = TOPIC,
                error = error.message,
                "cannot access the internal topic that stores completed erasure and encryption jobs, retrying"
            );
        }
        if outcome.is_err() || !ArchivedJobs::free_unneeded(&services.partitions) {
            services.env.sleep(RETRY_BACKOFF).await;
            continue;
        }
        tokio::select! {
            biased;
            changed = images.changed() => if changed.is_err() { return },
            () = needs.asked() => {}
        }
    }
}

async fn round(services: &Arc<Services>, image: &ClusterImage) -> Result<(), ApiError> {
    let mut loaded = Ok(());
    for (topic, after) in ArchivedJobs::of(&services.partitions).wanted() {
        loaded = loaded.and(load(services, topic, after).await);
    }
    let archiver = || maintenance_broker(&image.brokers);
    let due = due_jobs(image);
    match due.last() {
        Some(last)
            if archiver() == Some(services.node) && check_features(&services.metadata, [&TIER_INDEXES]).is_ok() =>
        {
            store(services, image, &due).await.map_err(api_error)?;
            archive_jobs(&services.metadata, last.order.id).await.and(loaded)
        }
        _ => loaded,
    }
}

/// The completed jobs to archive now.
fn due_jobs(image: &ClusterImage) -> Vec<&JobState> {
    let ids = archived_up_to(image).saturating_add(1)..=image.orders.latest();
    if ids.is_empty() {
        return Vec::new();
    }
    let later = image.orders.iter().filter(|state| ids.contains(&state.order.id));
    let complete: Vec<_> = later.take_while(|state| state.completed_ms.is_some()).take(JOBS_PER_ROUND).collect();
    let entries: usize = complete.iter().map(|state| state.order.hashes.len() + state.order.ends.len()).sum();
    if complete.len() > RETAINED_JOBS_MAX || entries > RETAINED_ENTRIES_MAX { complete } else { Vec::new() }
}

async fn store(services: &Arc<Services>, image: &ClusterImage, jobs: &[&JobState]) -> Result<(), ClientError> {
    let client = own_client(services);
    if image.topics.by_name(TOPIC).is_none() {
        let brokers = i16::try_from(image.brokers.len()).unwrap_or(i16::MAX);
        let replicas = Some(services.config.load().broker().offsets_topic_replication_factor.min(brokers));
        let settings = SETTINGS.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let plan = TopicPlan { name: TOPIC.into(), partitions: Some(1), replicas, assignment: Vec::new(), settings };
        match client.create_topic(&plan).await {
            Err(error) if error.code() != ErrorCode::TopicAlreadyExists => return Err(error),
            _ => {}
        }
    }
    for state in jobs {
        let id = state.order.id;
        let details = details_of(image, state);
        let json = serde_json::to_vec(&details).map_err(|error| ClientError::Invalid(error.to_string()))?;
        let key = format!("{id}-{:x}", services.env.random_u64());
        let mut batch = BatchBuilder::new(id.into());
        batch.push(id.into(), Some(key.as_bytes()), Some(&json), &[]);
        client.produce(TOPIC, 0, batch.build()).await?;
    }
    Ok(())
}

async fn load(services: &Arc<Services>, topic: TopicId, after: u32) -> Result<(), ApiError> {
    let image = services.metadata.image();
    let topic_id = topic.to_string();
    let mut jobs = Vec::new();
    let ids = after.saturating_add(1)..=archived_up_to(&image);
    let mut visit = |details: JobDetails| {
        jobs.extend(Some(details).filter(|it| it.topic_id == topic_id).and_then(|it| erasure_of(&it)).map(Arc::new));
        ControlFlow::Continue(())
    };
    visit_archive(services, ids, &mut visit).await?;
    let newest = ottla_metadata::jobs::newest_archived(&image.orders, topic);
    if newest > after && !jobs.iter().any(|job| job.id == newest) {
        let why = format!(
            "erasure or encryption job {newest} is missing from the internal topic that stores completed jobs. \
             Replicas that have not applied this job cannot serve records until the job can be read"
        );
        return Err(ApiError::new(ErrorCode::KafkaStorageError, why));
    }
    ArchivedJobs::provide(&services.partitions, (topic, after), jobs);
    Ok(())
}

/// Calls `visit` once for each archived job in `ids`, in ascending order.
pub(crate) async fn visit_archive(
    services: &Arc<Services>,
    ids: RangeInclusive<u32>,
    visit: &mut (dyn FnMut(JobDetails) -> ControlFlow<()> + Send),
) -> Result<(), ApiError> {
    if ids.is_empty() || services.metadata.image().topics.by_name(TOPIC).is_none() {
        return Ok(());
    }
    let client = own_client(services);
    let mut next_id = i64::from(*ids.start());
    let damaged = |why: String| ApiError::new(ErrorCode::CorruptMessage, format!("{TOPIC}: {why}"));
    let Some((mut offset, _)) = client.offset_at(TOPIC, 0, next_id).await.map_err(api_error)? else { return Ok(()) };
    let (_, end) = client.ends(TOPIC, 0).await.map_err(api_error)?;
    while offset < end && next_id <= i64::from(*ids.end()) {
        let fetched = client.fetch(TOPIC, 0, offset, IsolationLevel::Everything).await.map_err(api_error)?;
        let batches;
        (batches, offset) =
            fetched.ok_or_else(|| damaged("records were deleted".into()))?.data(offset).map_err(damaged)?;
        for (header, batch) in batches {
            if !(next_id..=i64::from(*ids.end())).contains(&header.max_timestamp) {
                continue;
            }
            next_id = header.max_timestamp + 1;
            for record in records(&batch).map_err(|error| damaged(error.to_string()))? {
                let details = serde_json::from_slice(record.value.as_deref().unwrap_or_default());
                if visit(details.map_err(|error| damaged(error.to_string()))?).is_break() {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

pub(crate) fn api_error(error: ClientError) -> ApiError {
    ApiError::new(error.code(), String::from(error))
}
