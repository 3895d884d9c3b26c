//! ShareGroupHeartbeat (76): a share consumer joins its group, stays in it or leaves it (KIP-932).
//!
//! A partition is assigned once the share coordinator holds its delivery state. The group coordinator records which
//! partitions lack that state, and the broker requests their initialization in the background as it sends the response.

use std::sync::Arc;

use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use crate::context::Context;
use crate::departures::MemberDisconnectWatch;
use crate::new_state::admit_member;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{PartitionIndex, TopicId, TopicName};
use ottla_coordinator::group::{PartitionsByTopic, ShareGroupHeartbeat, ShareHeartbeatReply};

/// Sends the heartbeat to the group's coordinator.
pub async fn handle(ctx: &Context, request: ShareGroupHeartbeatRequest) -> Reply<ShareGroupHeartbeatResponse> {
    if ctx.services.metadata.image().features.share_version() == 0 {
        return Reply::Now(refused(&ErrorCode::UnsupportedVersion.into()));
    }
    let topics = request.subscribed_topic_names.as_ref();
    let heartbeat = ShareGroupHeartbeat {
        group: request.group_id.as_str().into(),
        member_id: request.member_id.as_str().into(),
        epoch: request.member_epoch,
        rack_id: request.rack_id.as_deref().map(Arc::from),
        client_id: ctx.request.client_id.clone(),
        client_host: ctx.connection.client_host(),
        topics: topics.map(|topics| topics.iter().map(|topic| TopicName::from(topic.as_str())).collect()),
    };
    let group = heartbeat.group.clone();
    if heartbeat.epoch == 0
        && let Err(rejected) = admit_member(ctx, &group, true, 0).await
    {
        return Reply::Now(refused(&rejected));
    }
    let watch = (heartbeat.epoch < 0).then(|| MemberDisconnectWatch::new(ctx, &group, &heartbeat.member_id));
    let response = ctx.services.groups.send(&group, heartbeat);
    let services = ctx.services.clone();
    Reply::Later(Box::pin(async move {
        match response.await {
            Ok(Ok(mut alive)) => {
                watch.into_iter().for_each(MemberDisconnectWatch::begin);
                if let Some(initialization) = alive.initialization.take() {
                    services.share_offsets.begin_initialization(initialization);
                }
                heartbeat_response(alive)
            }
            Ok(Err(error)) => refused(&error),
            Err(code) => refused(&code.into()),
        }
    }))
}

fn heartbeat_response(alive: ShareHeartbeatReply) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(text(&alive.member_id)))
        .with_member_epoch(alive.epoch)
        .with_heartbeat_interval_ms(alive.heartbeat_interval_ms)
        .with_assignment(alive.assignment.map(assignment))
}

fn assignment(partitions: PartitionsByTopic) -> Assignment {
    let topic = |(topic, partitions): (TopicId, Vec<PartitionIndex>)| {
        TopicPartitions::default().with_topic_id(topic.into()).with_partitions(partitions)
    };
    Assignment::default().with_topic_partitions(partitions.into_iter().map(topic).collect())
}

fn refused(error: &ApiError) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse::default()
        .with_error_code(error.code.code())
        .with_error_message(message(error))
        .with_member_id(None)
        .with_assignment(None)
}
