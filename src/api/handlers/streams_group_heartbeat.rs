//! StreamsGroupHeartbeat (88): a member of a Kafka Streams application joins its group, stays in it or leaves it
//! (KIP-1071).
//!
//! v1: whether the member must send a topology description. This is never the case, because it requires a JVM plugin.
//!
//! Missing internal topics are created before responding, so that the response can report a failure.

use std::sync::Arc;

use crate::context::Context;
use crate::departures::MemberDisconnectWatch;
use crate::new_state::admit_member;
use crate::reply::Reply;
use crate::streams_messages::{
    EndpointPartitionsValue, QueryablePartitions, StatusValue, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, TaskOffsetValue,
};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{PartitionIndex, TopicName};
use ottla_coordinator::group::{
    EndpointPartitions, StreamsGroupHeartbeat, StreamsHeartbeatReply, StreamsStatus, TaskId, Tasks, task_lists,
    tasks_of,
};

/// The timeout value that means the request does not specify one.
const NO_TIMEOUT: i32 = -1;

/// Sends the heartbeat to the group's coordinator.
pub async fn handle(ctx: &Context, request: StreamsGroupHeartbeatRequest) -> Reply<StreamsGroupHeartbeatResponse> {
    if !ctx.services.has_streams_groups() {
        return Reply::Now(refused(ErrorCode::UnsupportedVersion.into()));
    }
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    if lists.iter().any(|list| list.is_some()) && lists.iter().any(|list| list.is_none()) {
        let message = "If one task-type is non-null, all must be non-null.";
        return Reply::Now(refused(ApiError::new(ErrorCode::InvalidRequest, message)));
    }
    let heartbeat = heartbeat(ctx, request);
    let group = heartbeat.group.clone();
    if heartbeat.epoch == 0
        && let Err(rejected) = admit_member(ctx, &group, true, 0).await
    {
        return Reply::Now(refused(rejected));
    }
    let watch = (heartbeat.epoch < 0).then(|| MemberDisconnectWatch::new(ctx, &group, &heartbeat.member_id));
    let response = ctx.services.groups.send(&group, heartbeat);
    let ctx = ctx.clone();
    Reply::Later(Box::pin(async move {
        match response.await {
            Ok(Ok(alive)) => {
                watch.into_iter().for_each(MemberDisconnectWatch::begin);
                let more = match alive.missing_topics.is_empty() {
                    true => String::new(),
                    false => ctx.create_streams_topics(&alive.missing_topics).await,
                };
                heartbeat_response(alive, &more)
            }
            Ok(Err(error)) => refused(error),
            Err(code) => refused(code.into()),
        }
    }))
}

fn heartbeat(ctx: &Context, request: StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeat {
    let owned = request.active_tasks.zip(request.standby_tasks).zip(request.warmup_tasks);
    let offset = |at: TaskOffsetValue| (TaskId { subtopology: at.subtopology, partition: at.partition }, at.offset);
    StreamsGroupHeartbeat {
        group: request.group_id,
        member_id: request.member_id,
        epoch: request.member_epoch,
        endpoint_epoch: request.endpoint_information_epoch,
        instance_id: request.instance_id,
        rack_id: request.rack_id,
        client_id: ctx.request.client_id.clone(),
        client_host: ctx.connection.client_host(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout_ms| *timeout_ms != NO_TIMEOUT),
        topology: request.topology.0,
        owned: owned.map(|((active, standby), warmup)| Tasks {
            active: tasks_of(&active),
            standby: tasks_of(&standby),
            warmup: tasks_of(&warmup),
        }),
        process_id: request.process_id,
        endpoint: request.user_endpoint.0,
        client_tags: request.client_tags,
        offsets: request.task_offsets.map(|offsets| offsets.into_iter().map(offset).collect()),
        shuts_down: request.shutdown_application,
    }
}

fn heartbeat_response(alive: StreamsHeartbeatReply, more: &str) -> StreamsGroupHeartbeatResponse {
    let status = |(status, detail): (StreamsStatus, String)| {
        let more = if status == StreamsStatus::MissingInternalTopics { more } else { "" };
        StatusValue { code: status as i8, detail: format!("{detail}{more}").into() }
    };
    let tasks = alive.tasks.as_ref();
    StreamsGroupHeartbeatResponse {
        member_id: alive.member_id,
        member_epoch: alive.epoch,
        heartbeat_interval_ms: alive.heartbeat_interval_ms,
        task_offset_interval_ms: alive.task_offset_interval_ms,
        acceptable_recovery_lag: alive.acceptable_recovery_lag,
        status: Some(alive.statuses.into_iter().map(status).collect()),
        active_tasks: tasks.map(|tasks| task_lists(&tasks.active)),
        standby_tasks: tasks.map(|tasks| task_lists(&tasks.standby)),
        warmup_tasks: tasks.map(|tasks| task_lists(&tasks.warmup)),
        endpoint_information_epoch: alive.endpoint_epoch,
        partitions_by_user_endpoint: alive.endpoints.map(|known| known.into_iter().map(endpoint).collect()),
        ..StreamsGroupHeartbeatResponse::refused(ErrorCode::None, None)
    }
}

fn endpoint(known: EndpointPartitions) -> EndpointPartitionsValue {
    let topics = |topics: Vec<(TopicName, Vec<PartitionIndex>)>| {
        topics.into_iter().map(|(topic, partitions)| QueryablePartitions { topic, partitions }).collect()
    };
    EndpointPartitionsValue { endpoint: known.endpoint, active: topics(known.active), standby: topics(known.standby) }
}

fn refused(error: ApiError) -> StreamsGroupHeartbeatResponse {
    let message = (!error.message.is_empty()).then(|| Arc::from(error.message));
    StreamsGroupHeartbeatResponse::refused(error.code, message)
}
