//! OffsetDelete (47): deletes a group's committed offsets for some partitions (KIP-496).
//!
//! v0: the only version, not flexible. Topics that a member subscribes to are rejected with GROUP_SUBSCRIBED_TO_TOPIC,
//! a group with non-consumer members with NON_EMPTY_GROUP, an unknown group with GROUP_ID_NOT_FOUND, and an empty group
//! ID with INVALID_GROUP_ID. A partition that does not exist gets UNKNOWN_TOPIC_OR_PARTITION and does not affect the
//! others.

use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use crate::context::Context;
use crate::delay_topics::check_group;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicName};
use ottla_broker::admin_log::listed;
use ottla_coordinator::group::{DeleteOffsets, GroupId, TopicOutcome};
use ottla_metadata::ClusterImage;

/// Deletes the offsets of the partitions that exist.
pub async fn handle(ctx: &Context, request: OffsetDeleteRequest) -> Reply<OffsetDeleteResponse> {
    // Kafka accepts an empty group ID only where old clients need it: to commit, fetch and describe.
    if request.group_id.is_empty() {
        return Reply::Now(OffsetDeleteResponse::default().with_error_code(ErrorCode::InvalidGroupId.code()));
    }
    if let Err(rejected) = check_group(ctx, &request.group_id) {
        return Reply::Now(OffsetDeleteResponse::default().with_error_code(rejected.code.code()));
    }
    let image = ctx.services.metadata.image();
    let group = GroupId::from(request.group_id.as_str());
    let topics = request.topics.iter().filter_map(|topic| existing(&image, topic)).collect();
    let reply = ctx.services.groups.send(&group, DeleteOffsets { group: group.clone(), topics });
    let reply = ctx.administer(|_, log| async move {
        let outcomes = reply.await?;
        let deleted = outcomes.iter().flat_map(|TopicOutcome { topic, partitions }| {
            partitions.iter().filter(|(_, code)| !code.is_error()).map(move |(index, _)| format!("{topic}-{index}"))
        });
        let deleted = listed(deleted);
        log.unless(deleted.is_empty()).note(format_args!("group {group:?} offsets deleted: {deleted}"));
        Ok::<_, ErrorCode>(outcomes)
    });
    Reply::Later(Box::pin(async move {
        match reply.await {
            Ok(outcomes) => response(&image, &request.topics, outcomes),
            Err(code) => OffsetDeleteResponse::default().with_error_code(code.code()),
        }
    }))
}

/// Returns the requested partitions of a topic that exist, or `None` if there are none.
fn existing(image: &ClusterImage, requested: &OffsetDeleteRequestTopic) -> Option<(TopicName, Vec<PartitionIndex>)> {
    let topic = image.topics.by_name(requested.name.as_str())?;
    let indexes = requested.partitions.iter().map(|partition| partition.partition_index);
    let indexes: Vec<PartitionIndex> = indexes.filter(|index| topic.partition(*index).is_some()).collect();
    (!indexes.is_empty()).then(|| (topic.name.clone(), indexes))
}

/// Builds the response in request order. `outcomes` covers only the partitions that exist.
fn response(
    image: &ClusterImage,
    topics: &[OffsetDeleteRequestTopic],
    outcomes: Vec<TopicOutcome>,
) -> OffsetDeleteResponse {
    let mut codes = outcomes.into_iter().flat_map(|topic| topic.partitions).map(|(_, code)| code);
    let mut answered = Vec::with_capacity(topics.len());
    for requested in topics {
        let topic = image.topics.by_name(requested.name.as_str());
        let mut partitions = Vec::with_capacity(requested.partitions.len());
        for partition in &requested.partitions {
            let index = partition.partition_index;
            let code = match topic.and_then(|topic| topic.partition(index)) {
                Some(_) => codes.next().unwrap_or(ErrorCode::UnknownServerError),
                None => ErrorCode::UnknownTopicOrPartition,
            };
            let outcome = OffsetDeleteResponsePartition::default().with_partition_index(index);
            partitions.push(outcome.with_error_code(code.code()));
        }
        answered
            .push(OffsetDeleteResponseTopic::default().with_name(requested.name.clone()).with_partitions(partitions));
    }
    OffsetDeleteResponse::default().with_topics(answered)
}
