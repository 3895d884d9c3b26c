//! Admin requests for record erasure and key rotation jobs, their progress, and the encryption status of this broker's
//! topics.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use crate::context::{Context, Services};
use crate::job_archive::{api_error, own_client, visit_archive};
use crate::job_details::details_of;
use ottla_admin::framing::RESPONSE_BYTES_MAX;
use ottla_admin::jobs::{
    EncryptionStatusRequest, JOB_KEYS_MAX, JobAction, JobDetails, JobEndOffset, JobList, JobPage, JobPageRequest,
    JobsRequest, LeaderEndOffsetsRequest, NodeEncryptionStatus, StartJob, TierRootKey, TopicEncryption, from_hex,
};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{JOB_ARCHIVE_TOPIC, KafkaUuid, LeaderEpoch, Offset, internal_topics};
use ottla_encryption::{fingerprint, fingerprints};
use ottla_metadata::gate::features::ERASURE;
use ottla_metadata::local_gate::check_features;
use ottla_metadata::{ClusterImage, NewJob, ResourceKind, Topic, archived_up_to};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// The approximate amount of job data that is scanned for one page.
const PAGE_BYTES: usize = 8 << 20;

pub(super) async fn start(ctx: &Context, job: StartJob) -> Result<u32, ApiError> {
    let StartJob { salt, action, topic: name, hashes } = job;
    let erases = matches!(action, JobAction::Erase | JobAction::EraseAndRetire);
    if erases {
        ctx.require(Operation::Delete, ResourceType::Topic, &name)?;
    }
    if action != JobAction::Erase {
        ctx.require(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)?;
    }
    let hashes: Option<Vec<u128>> = hashes.iter().map(|hash| from_hex(hash)).collect();
    let (salt, hashes) = from_hex(&salt)
        .zip(hashes)
        .ok_or_else(|| invalid("malformed job request: the record key hashes and their salt must be hexadecimal"))?;
    if hashes.is_empty() == erases || hashes.len() > JOB_KEYS_MAX {
        return Err(invalid(format!(
            "an erasure job requires 1 to {JOB_KEYS_MAX} record keys; other job types do not accept record keys"
        )));
    }
    // A leader on an older version would not report its log end offset, and the request would never reach the
    // controller.
    check_features(&ctx.services.metadata, [&ERASURE])?;
    let topic = topic_of(&ctx.services, action, &name)?;
    let change = ctx.administer(move |services, log| async move {
        let ends = match topic.as_ref().filter(|_| erases) {
            Some(topic) => query_end_offsets(&services, topic).await?,
            None => Vec::new(),
        };
        let keys = hashes.len();
        let topic = topic.map_or(0, |topic| topic.id.0);
        let id = services.metadata.give_order(NewJob { action, salt, topic, hashes, ends }).await?;
        log.note(format_args!("job {id} started: type {action:?}, topic {name:?}, {keys} record keys"));
        Ok(id)
    });
    change.await
}

/// Validates a job and returns its topic, if it has one.
fn topic_of(services: &Services, action: JobAction, name: &str) -> Result<Option<Arc<Topic>>, ApiError> {
    if action != JobAction::Erase && root_key_fingerprint(services).is_none() {
        return Err(invalid("encryption is not configured: ottla.encryption.root.key is not set on this broker"));
    }
    if matches!(action, JobAction::RotateRoot | JobAction::RetireDeleted) {
        return Ok(None);
    }
    let image = services.metadata.image();
    let unknown = || ApiError::new(ErrorCode::ResourceNotFound, format!("topic {name:?} does not exist"));
    let topic = image.topics.by_name(name).ok_or_else(unknown)?;
    if matches!(action, JobAction::Erase | JobAction::EraseAndRetire) && internal_topics::is_internal(name) {
        return Err(invalid(format!(
            "cannot erase records from {name}: it is an internal topic that stores coordinator state. Delete the group \
             or its offsets instead"
        )));
    }
    if matches!(action, JobAction::Erase | JobAction::EraseAndRetire) && name == JOB_ARCHIVE_TOPIC {
        return Err(invalid(format!(
            "cannot erase records from {name}: it is the internal topic that stores completed erasure and encryption \
             jobs, which are needed to restore a backup"
        )));
    }
    if action != JobAction::Erase && !is_encrypted(services, &image, name) {
        return Err(invalid(format!("topic {name} is not encrypted: set ottla.encrypt=true on it first")));
    }
    Ok(Some(topic.clone()))
}

/// Queries the partition leaders for their end offsets.
async fn query_end_offsets(services: &Arc<Services>, topic: &Topic) -> Result<Vec<(Offset, LeaderEpoch)>, ApiError> {
    let client = own_client(services);
    let requested = client.ask_all(&LeaderEndOffsetsRequest { topic_id: topic.id.to_string() }).await;
    let responses = requested.map_err(api_error)?.answers;
    let mut ends: Vec<JobEndOffset> = responses.into_iter().flat_map(|(_, ends)| ends).collect();
    // If two brokers both claim to be the leader, the one with the higher epoch wins.
    ends.sort_by_key(|end| end.epoch);
    let ends: BTreeMap<_, _> = ends.into_iter().map(|it| (it.partition, (it.end, it.epoch))).collect();
    let end_of = |index| {
        let why = || format!("{}-{index} has no leader, so its end offset is unknown", topic.name);
        ends.get(&index).copied().ok_or_else(|| ApiError::new(ErrorCode::LeaderNotAvailable, why()))
    };
    (0..topic.partitions.len() as i32).map(end_of).collect()
}

pub(super) async fn leader_end_offsets(
    ctx: &Context,
    requested: LeaderEndOffsetsRequest,
) -> Result<Vec<JobEndOffset>, ApiError> {
    let image = ctx.services.metadata.image();
    let Some(topic) = KafkaUuid::parse(&requested.topic_id).and_then(|id| image.topics.by_id(id)) else {
        return Ok(Vec::new());
    };
    if ctx.access().is_some_and(|access| !access.allows_resolved(Operation::Describe, &topic.name)) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    let hosted = ctx.services.partitions.of_topic(topic.id).into_iter();
    let led = hosted.filter_map(|partition| Some((partition.index(), partition.end_for_order()?)));
    Ok(led.map(|(partition, (end, epoch))| JobEndOffset { partition, end, epoch }).collect())
}

pub(super) async fn list(ctx: &Context, requested: JobsRequest) -> Result<JobList, ApiError> {
    let image = ctx.services.metadata.image();
    ctx.services.reconciled().await;
    let is_in_effect = ctx.services.partitions.reconciled() >= image.index.next_offset;
    let ids = requested.id.map_or(1..=u32::MAX, |id| id..=id);
    let all = JobPageRequest { with_hashes: true, ..JobPageRequest::default() };
    let JobPage { cluster_id, orders: jobs, next } = page_of(ctx, &image, ids, &all, RESPONSE_BYTES_MAX).await?;
    if next.is_some() && requested.id.is_none() {
        let why = "the list of erasure and encryption jobs is too large for one response, and this `ottla` CLI does \
            not support pagination. Use a CLI of the same version as the broker";
        return Err(ApiError::new(ErrorCode::MessageTooLarge, why));
    }
    Ok(JobList { cluster_id, in_effect: if is_in_effect { image.orders.latest() } else { 0 }, orders: jobs })
}

pub(super) async fn page(ctx: &Context, requested: JobPageRequest) -> Result<JobPage, ApiError> {
    // `restore-topic` requests the list once, so it would miss the erasures that are only in the bucket. The broker
    // rejects the request, rather than marking the response, because an older CLI would ignore such a mark.
    let is_for_restore = requested.with_hashes && !requested.topics.is_empty() && !requested.is_for_mirror;
    if is_for_restore && ctx.awaits_adoption() {
        let why = "cannot list the erasures of a topic: this restored cluster has not loaded the newer jobs from \
            tiered storage yet. Run `ottla status` to see why";
        return Err(ApiError::new(ErrorCode::LeaderNotAvailable, why));
    }
    page_of(ctx, &ctx.services.metadata.image(), requested.after.saturating_add(1)..=u32::MAX, &requested, PAGE_BYTES)
        .await
}

/// Returns the jobs in `ids` that the client requested and is authorized to see. The page ends after about `bytes_max`
/// bytes have been scanned.
async fn page_of(
    ctx: &Context,
    image: &ClusterImage,
    ids: RangeInclusive<u32>,
    requested: &JobPageRequest,
    bytes_max: usize,
) -> Result<JobPage, ApiError> {
    let archived = archived_up_to(image);
    let mut bytes = 0;
    let mut is_full = false;
    let mut jobs = BTreeMap::new();
    let mut last_id = 0;
    let mut visit = |details: JobDetails| {
        is_full = bytes > bytes_max;
        if is_full {
            return ControlFlow::Break(());
        }
        last_id = details.id;
        bytes += 500 + 35 * details.hashes.len() + 50 * details.ends.len() + 200 * details.nodes.len();
        jobs.extend(visible_details(ctx, details, requested).map(|details| (last_id, details)));
        ControlFlow::Continue(())
    };
    visit_archive(&ctx.services, *ids.start()..=archived.min(*ids.end()), &mut visit).await?;
    let mut later = image.orders.iter().filter(|state| ids.contains(&state.order.id) && state.order.id > archived);
    let _ = later.try_for_each(|state| visit(details_of(image, state)));
    let next = is_full.then_some(last_id);
    // If an archived job is missing from the archive, fall back to what the metadata still holds of it.
    let last = next.unwrap_or(*ids.end()).min(archived);
    for state in image.orders.iter().filter(|state| (*ids.start()..=last).contains(&state.order.id)) {
        if let Entry::Vacant(entry) = jobs.entry(state.order.id)
            && let Some(details) = visible_details(ctx, details_of(image, state), requested)
        {
            entry.insert(details);
        }
    }
    Ok(JobPage { cluster_id: image.cluster_id.to_string(), orders: jobs.into_values().collect(), next })
}

/// Removes the parts of `details` that the client did not request or is not authorized to see.
fn visible_details(ctx: &Context, mut details: JobDetails, requested: &JobPageRequest) -> Option<JobDetails> {
    let may_know = match details.topic_id.is_empty() {
        true => ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME),
        false => ctx.may(Operation::Describe, ResourceType::Topic, &details.topic),
    };
    let is_requested = requested.topics.is_empty()
        || requested.topics.iter().any(|it| [&details.topic, &details.topic_id].contains(&it));
    let is_broker =
        || requested.is_for_mirror && ctx.may(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME);
    if !requested.with_hashes || !(ctx.may(Operation::Delete, ResourceType::Topic, &details.topic) || is_broker()) {
        (details.salt, details.hashes) = Default::default();
    }
    if !requested.with_hashes {
        details.ends = Vec::new();
    }
    (may_know && is_requested).then_some(details)
}

pub(super) async fn keys(ctx: &Context, _: EncryptionStatusRequest) -> Result<NodeEncryptionStatus, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)?;
    ctx.services.reconciled().await;
    let image = ctx.services.metadata.image();
    let mut topics = Vec::new();
    for topic in image.topics.iter().filter(|topic| is_encrypted(&ctx.services, &image, &topic.name)) {
        let hosted = ctx.services.partitions.of_topic(topic.id);
        if hosted.is_empty() || !ctx.may(Operation::Describe, ResourceType::Topic, &topic.name) {
            continue;
        }
        let whole = hosted.iter().filter_map(|it| it.rewritten()).filter(|it| it.is_wholly_encrypted).count();
        let name = topic.name.to_string();
        let generation = image.orders.key_generation(topic.id);
        topics.push(TopicEncryption { name, generation, logs: hosted.len(), logs_pending: hosted.len() - whole });
    }
    let loaded_roots = ctx.services.partitions.key_ring().map(|ring| fingerprints(ring.root())).unwrap_or_default();
    let needed = ctx.services.partitions.replication().tier().and_then(|tier| tier.meters().root_keys());
    let tier_roots = needed.map(|needed| {
        let counts = needed.into_iter().map(|(id, it)| (fingerprint(id), it.keys, it.restore_points));
        counts
            .map(|(fingerprint, data_keys, restore_points)| TierRootKey { fingerprint, data_keys, restore_points })
            .collect()
    });
    Ok(NodeEncryptionStatus {
        root: root_key_fingerprint(&ctx.services).unwrap_or_default(),
        topics,
        loaded_roots,
        tier_roots,
    })
}

/// The fingerprint of the root key that wraps this node's key ring.
fn root_key_fingerprint(services: &Services) -> Option<String> {
    services.partitions.key_ring().map(|ring| ring.note().root)
}

fn is_encrypted(services: &Services, image: &ClusterImage, topic: &str) -> bool {
    services.config.load().encrypts(topic, &image.settings.of(ResourceKind::Topic, topic))
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why.into())
}
