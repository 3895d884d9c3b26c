//! ShareFetch (78): a member of a share group acquires records, and acknowledges earlier ones (KIP-932).
//!
//! * v2: the record limit may be strict (KIP-1206), and locks may be renewed. A renewal request fetches nothing.
//! * A session opens with epoch 0 and closes with epoch -1, which releases the member's records.
//! * Partitions that have neither records nor an error are omitted, unless they have acknowledgements. The first
//!   response of a session lists all partitions that were read.
//! * Not in Kafka: a group's `ottla.share.max.poll.records` is a strict limit in every version and acquire mode.
//! * No records are acquired while a quota is exceeded, because a throttled member could not acknowledge them in time.

use kafka_protocol::messages::ShareFetchRequest;

use crate::context::Context;
use crate::reply::Reply;
use crate::share::{AcknowledgementBatch, AcquiredRecords, ShareFetchReply, acquire, check_partition};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::TopicIdPartition;
use ottla_broker::deadlines::millis;
use ottla_broker::share::{
    EPOCH_FINAL, EPOCH_INITIAL, ShareFetch, ShareMemberId, ShareSessionRequest, ShareTarget, await_free_session,
};
use ottla_wire::bridge;
use ottla_wire::reply::Body;

/// The acquire mode in which `max_records` is a strict limit.
const RECORD_LIMIT: i8 = 1;

pub async fn handle(ctx: &Context, request: ShareFetchRequest) -> Reply<Body> {
    let is_renewal = bridge::carried_bool(&request.unknown_tagged_fields, bridge::IS_RENEW_ACK).unwrap_or(false);
    let requested = ctx.share_member(request.group_id.as_ref().map(|id| id.as_str()), request.member_id.as_deref());
    let requested =
        requested.and_then(|member| begin(ctx, &member, &request, is_renewal).map(|partitions| (member, partitions)));
    let (member, partitions) = match requested {
        Ok(requested) => requested,
        Err(refused) => return reject(ctx, refused, request.max_wait_ms),
    };
    let settings = ctx.services.share_groups.settings(&member.group);
    let fetch = ShareFetch {
        member: member.id.clone(),
        settings,
        records_max: i64::from(request.max_records),
        is_strict: bridge::carried_i8(&request.unknown_tagged_fields, bridge::SHARE_ACQUIRE_MODE) == Some(RECORD_LIMIT),
        range_records: i64::from(request.batch_size).max(1),
        bytes_min: request.min_bytes.max(0) as usize,
        bytes_max: (ctx.services.config.load().broker().fetch_max_bytes.min(request.max_bytes).max(0) as usize)
            .min(ctx.fetch_bytes_max()),
        wait_max: millis(request.max_wait_ms),
    };
    let is_first = request.share_session_epoch == EPOCH_INITIAL;
    let is_final = request.share_session_epoch == EPOCH_FINAL;
    let acknowledged = ctx.acknowledge_records(&member, acknowledgements(request), is_renewal);
    let wait_ms = if is_renewal || partitions.is_empty() { 0 } else { ctx.throttle_fetch(0) };
    let has_fetch = !is_renewal && wait_ms == 0;
    let image = ctx.services.metadata.image();
    let permissions = ctx.rights();
    let targets: Vec<ShareTarget> = partitions
        .into_iter()
        .filter(|_| has_fetch)
        .map(|id| {
            (
                id,
                check_partition(&image, &permissions, id)
                    .and_then(|()| ctx.services.share_groups.share_partition(&member.group, id, &settings)),
            )
        })
        .collect();
    if let Some(client) = ctx.registered() {
        client.reads(targets.iter().filter(|(_, partition)| partition.is_ok()).map(|(id, _)| id.topic));
    }
    let named = targets.iter().filter(|_| is_first).map(|(id, _)| *id).collect();
    ctx.connection.response_pool.get_or_init(|| ctx.services.env.memory().consumers.clone());
    let ctx = ctx.clone();
    Reply::Later(Box::pin(async move {
        let (acknowledged, acquired) = tokio::join!(acknowledged, acquire(&ctx, &fetch, &targets));
        let bytes = acquired.bytes();
        let AcquiredRecords { shared, deferred, memory } = acquired;
        if is_final {
            ctx.services.share_groups.end_session(&member);
        }
        let throttle_ms = if wait_ms > 0 { wait_ms } else { ctx.charge_fetch(bytes) };
        ShareFetchReply::new(&ctx, named, acknowledged, shared, (throttle_ms, settings.lock_ms))
            .encode_streamed(deferred)
            .holding(memory)
    }))
}

/// Returns an error response. If the session limit was reached, the response waits for a free session, because the
/// member would otherwise retry immediately.
fn reject(ctx: &Context, refused: ApiError, max_wait_ms: i32) -> Reply<Body> {
    ctx.count_error(refused.code);
    let ctx = ctx.clone();
    Reply::Later(Box::pin(async move {
        if refused.code == ErrorCode::ShareSessionLimitReached {
            let free = await_free_session(&ctx.services.share_groups, sessions_max(&ctx));
            ctx.services.env.timeout(millis(max_wait_ms), free).await;
        }
        ShareFetchReply::refused(refused).encode()
    }))
}

/// Opens or continues the session, and returns the partitions to fetch.
fn begin(
    ctx: &Context,
    member: &ShareMemberId,
    request: &ShareFetchRequest,
    is_renewal: bool,
) -> Result<Vec<TopicIdPartition>, ApiError> {
    let ShareFetchRequest { max_wait_ms, min_bytes, max_bytes, max_records, .. } = *request;
    if is_renewal && [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4] {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let named =
        request.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    let is_new = request.share_session_epoch == EPOCH_INITIAL;
    if is_new && named.clone().any(|(_, partition)| !partition.acknowledgement_batches.is_empty()) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let id = |topic: uuid::Uuid, partition| TopicIdPartition { topic: topic.into(), partition };
    let forgotten = request.forgotten_topics_data.iter();
    let session = ShareSessionRequest {
        epoch: request.share_session_epoch,
        connection: ctx.connection.id,
        added: named.map(|(topic, partition)| id(topic.topic_id, partition.partition_index)).collect(),
        forgotten: forgotten
            .flat_map(|topic| topic.partitions.iter().map(|partition| id(topic.topic_id, *partition)))
            .collect(),
    };
    let groups = &ctx.services.share_groups;
    ctx.connection.watch_share_sessions(groups);
    let partitions = groups.sessions.lock().fetch(member, session, sessions_max(ctx))?;
    Ok(partitions)
}

fn sessions_max(ctx: &Context) -> usize {
    usize::try_from(ctx.services.config.load().broker().group_share_max_share_sessions).unwrap_or(0)
}

fn acknowledgements(request: ShareFetchRequest) -> Vec<(TopicIdPartition, Vec<AcknowledgementBatch>)> {
    let partitions = request.topics.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |partition| {
            let id = TopicIdPartition { topic: topic.topic_id.into(), partition: partition.partition_index };
            let batches = partition.acknowledgement_batches.into_iter().map(|batch| AcknowledgementBatch {
                first: batch.first_offset,
                last: batch.last_offset,
                types: batch.acknowledge_types,
            });
            (id, batches.collect::<Vec<_>>())
        })
    });
    partitions.filter(|(_, batches)| !batches.is_empty()).collect()
}
