//! ConsumerGroupHeartbeat (68): a consumer of the new protocol joins its group, stays in it or leaves it (KIP-848).
//!
//! v0: a member may join without an id, and is given one. v1: clients choose their ids, and may subscribe by a regular
//! expression.

use std::sync::Arc;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedTopic;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use crate::authorizer::ResourceType;
use crate::context::Context;
use crate::departures::MemberDisconnectWatch;
use crate::new_state::admit_member;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{TopicIdPartition, TopicName};
use ottla_coordinator::group::{
    ConsumerGroupHeartbeat, ConsumerHeartbeatReply, PartitionSet, PartitionsByTopic, TopicAccess,
};

/// From this version on a member needs an id to join.
const CLIENT_MEMBER_ID_SINCE: i16 = 1;
/// The timeout value that means the request does not specify one.
const NO_TIMEOUT: i32 = -1;

/// Sends the heartbeat to the group's coordinator.
pub async fn handle(ctx: &Context, request: ConsumerGroupHeartbeatRequest) -> Reply<ConsumerGroupHeartbeatResponse> {
    if !ctx.services.has_consumer_groups() {
        return Reply::Now(refused(&ErrorCode::UnsupportedVersion.into()));
    }
    let heartbeat = heartbeat(ctx, &request);
    let group = heartbeat.group.clone();
    if heartbeat.epoch == 0
        && let Err(rejected) = admit_member(ctx, &group, true, 0).await
    {
        return Reply::Now(refused(&rejected));
    }
    let watch = (heartbeat.epoch < 0).then(|| MemberDisconnectWatch::new(ctx, &group, &heartbeat.member_id));
    let response = ctx.services.groups.send(&group, heartbeat);
    Reply::Later(Box::pin(async move {
        match response.await {
            Ok(Ok(alive)) => {
                watch.into_iter().for_each(MemberDisconnectWatch::begin);
                heartbeat_response(alive)
            }
            Ok(Err(error)) => refused(&error),
            Err(code) => refused(&code.into()),
        }
    }))
}

fn heartbeat(ctx: &Context, request: &ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeat {
    let shared = |text: &Option<StrBytes>| text.as_deref().map(Arc::from);
    let is_given_id =
        ctx.request.version < CLIENT_MEMBER_ID_SINCE && request.member_epoch == 0 && request.member_id.is_empty();
    let member_id = match is_given_id {
        true => ctx.services.env.random_uuid().to_string(),
        false => request.member_id.to_string(),
    };
    let topics = request.subscribed_topic_names.as_ref();
    let access = ctx.access().map(|access| {
        Arc::new(move |topic: &str| access.may_see(ResourceType::Topic, topic))
            as Arc<dyn Fn(&str) -> bool + Send + Sync>
    });
    ConsumerGroupHeartbeat {
        group: request.group_id.as_str().into(),
        member_id: member_id.into(),
        epoch: request.member_epoch,
        instance_id: shared(&request.instance_id),
        rack_id: shared(&request.rack_id),
        client_id: ctx.request.client_id.clone(),
        client_host: ctx.connection.client_host(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout_ms| *timeout_ms != NO_TIMEOUT),
        topics: topics.map(|topics| topics.iter().map(|topic| TopicName::from(topic.as_str())).collect()),
        regex: shared(&request.subscribed_topic_regex),
        assignor: shared(&request.server_assignor),
        owned: request.topic_partitions.as_deref().map(owned),
        access: TopicAccess(access),
    }
}

fn owned(topics: &[OwnedTopic]) -> PartitionSet {
    let mut owned = PartitionSet::new();
    for topic in topics {
        let id = topic.topic_id.into();
        owned.extend(topic.partitions.iter().map(|partition| TopicIdPartition { topic: id, partition: *partition }));
    }
    owned
}

fn heartbeat_response(alive: ConsumerHeartbeatReply) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(text(&alive.member_id)))
        .with_member_epoch(alive.epoch)
        .with_heartbeat_interval_ms(alive.heartbeat_interval_ms)
        .with_assignment(alive.assignment.map(assignment))
}

fn assignment(partitions: PartitionsByTopic) -> Assignment {
    let topic = |(topic, partitions): (ottla_base::ids::TopicId, Vec<i32>)| {
        TopicPartitions::default().with_topic_id(topic.into()).with_partitions(partitions)
    };
    Assignment::default().with_topic_partitions(partitions.into_iter().map(topic).collect())
}

fn refused(error: &ApiError) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(error.code.code())
        .with_error_message(message(error))
        .with_member_id(None)
        .with_assignment(None)
}
