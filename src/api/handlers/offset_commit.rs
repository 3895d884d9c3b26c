//! OffsetCommit (8): commits a group's consumed offsets.
//!
//! v0 (old): offsets in ZooKeeper; returns UNSUPPORTED_VERSION, like Kafka 3.9 with KRaft. v1 (old): a commit timestamp
//! for each partition, which is ignored: an offset expires based on its arrival time.
//!
//! v2-4: an offset retention time. v5: the retention time is removed. v6: leader epochs. v7: static members (KIP-345).
//! v8: flexible. v9: members of the new consumer protocol, and GROUP_ID_NOT_FOUND instead of ILLEGAL_GENERATION for a
//! group that does not exist (KIP-848). v10: topics by ID (KIP-848); an unknown ID is UNKNOWN_TOPIC_ID.
//!
//! An empty group ID is allowed, for clients that only store offsets. A partition that does not exist gets
//! UNKNOWN_TOPIC_OR_PARTITION and does not prevent the others from being committed.

use std::sync::Arc;

use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use crate::context::Context;
use crate::new_state::admit_offsets;
use crate::offset_commits::{CheckedOffsets, RequestedOffsets, offset_messages};
use crate::reply::Reply;
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_broker::admin_log::listed;
use ottla_coordinator::group::TopicOutcome;
use ottla_coordinator::group::{CommitOffsets, CommitPartition};
use ottla_wire::bridge;

/// From this version on clients know `GroupIdNotFound`.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 9;
/// From this version on topics are named by id.
const TOPIC_IDS: i16 = 10;
/// The retention time value that means the request does not specify one.
const NO_RETENTION_TIME: i64 = -1;

offset_messages! {
    OffsetCommitRequestTopic => OffsetCommitResponse, OffsetCommitResponseTopic, OffsetCommitResponsePartition
}

/// Commits the offsets of the partitions that exist.
pub async fn handle(ctx: &Context, request: OffsetCommitRequest) -> Reply<OffsetCommitResponse> {
    if ctx.request.version == 0 {
        return Reply::Now(response(request.topics, std::iter::repeat(ErrorCode::UnsupportedVersion)));
    }
    let requested = requested(&request.topics, ctx.request.version >= TOPIC_IDS);
    let checked = CheckedOffsets::new(&ctx.services.metadata.image(), requested);
    let CheckedOffsets { known, refused } = admit_offsets(ctx, &request.group_id, checked).await;
    if known.is_empty() {
        return Reply::Now(response(request.topics, refused.codes(Ok(Vec::new()))));
    }
    let commit = CommitOffsets {
        group: Arc::from(request.group_id.as_str()),
        generation: request.generation_id_or_member_epoch,
        member_id: Arc::from(request.member_id.as_str()),
        instance_id: request.group_instance_id.as_deref().map(Arc::from),
        retention_ms: Some(request.retention_time_ms).filter(|time_ms| *time_ms != NO_RETENTION_TIME),
        knows_group_id_not_found: ctx.request.version >= GROUP_ID_NOT_FOUND_SINCE,
        transaction: None,
        topics: known,
    };
    let group = commit.group.clone();
    let reply = if is_reset(ctx, &commit) { reset(ctx, commit) } else { ctx.services.groups.send(&group, commit) };
    Reply::Later(Box::pin(async move { response(request.topics, refused.codes(reply.await)) }))
}

/// True if a commit is an administrative offset reset. A tool's commit looks the same as that of a consumer with
/// manually assigned partitions, which commits constantly. A commit without a member is therefore treated as a reset
/// only if it is the first on its connection, the first after the connection has described groups, or comes from Java's
/// admin client.
fn is_reset(ctx: &Context, commit: &CommitOffsets) -> bool {
    let is_first = || ctx.connection.offset_reset_group.lock().as_ref() != Some(&commit.group);
    commit.generation < 0
        && commit.member_id.is_empty()
        && (ctx.request.client_id.starts_with("adminclient") || is_first())
}

/// Commits, and logs the offsets that were set.
fn reset(ctx: &Context, commit: CommitOffsets) -> BoxFuture<'static, Result<Vec<TopicOutcome>, ErrorCode>> {
    let offsets = commit.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| format!("{}-{}={}", topic.name, partition.index, partition.offset))
    });
    let offsets: Vec<String> = offsets.collect();
    let group = commit.group.clone();
    let connection = ctx.connection.clone();
    let response = ctx.services.groups.send(&group, commit);
    Box::pin(ctx.administer(|_, log| async move {
        let outcomes = response.await?;
        let codes = outcomes.iter().flat_map(|topic| &topic.partitions);
        let set = listed(offsets.iter().zip(codes).filter(|(_, (_, code))| !code.is_error()).map(|(offset, _)| offset));
        if !set.is_empty() {
            log.note(format_args!("group {group:?} offsets set by a non-member: {set}"));
            *connection.offset_reset_group.lock() = Some(group);
        }
        Ok(outcomes)
    }))
}
