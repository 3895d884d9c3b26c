//! ConsumerGroupDescribe (69): the members of consumer groups, with their current and target assignments (KIP-848).
//!
//! v1: whether a member uses the classic protocol.
//!
//! A group with a topic that the client may not describe is returned with an authorization error and without its
//! members.

use kafka_protocol::messages::consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId as WireGroupId};

use crate::context::Context;
use crate::group_descriptions::describe_groups;
use crate::reply::Reply;
use crate::translate::{message, sort_as_kafka, text, topic_name};
use ottla_base::error::ApiError;
use ottla_coordinator::group::{
    ConsumerGroupDescription, ConsumerMemberDescription, DescribeConsumerGroup, GroupId, PartitionsByTopic,
};
use ottla_metadata::ClusterImage;

/// The member type codes for the classic protocol and the new consumer protocol.
const MEMBER_TYPES: [i8; 2] = [0, 1];

/// Describes every group in the order of the request.
pub async fn handle(ctx: &Context, request: ConsumerGroupDescribeRequest) -> Reply<ConsumerGroupDescribeResponse> {
    // Tools describe a group before they reset its offsets.
    ctx.connection.offset_reset_group.lock().take();
    let image = ctx.services.metadata.image();
    let ids = request.group_ids.iter().map(|id| GroupId::from(id.as_str()));
    let is_served = ctx.services.has_consumer_groups();
    let outcomes = describe_groups(ctx, ids, DescribeConsumerGroup, is_served, request.include_authorized_operations);
    Reply::Later(Box::pin(async move {
        let described = outcomes.await.into_iter().map(|(id, operations, outcome)| {
            described(&image, outcome).with_group_id(WireGroupId(text(&id))).with_authorized_operations(operations)
        });
        ConsumerGroupDescribeResponse::default().with_groups(described.collect())
    }))
}

fn described(image: &ClusterImage, outcome: Result<ConsumerGroupDescription, ApiError>) -> DescribedGroup {
    match outcome {
        Err(error) => DescribedGroup::default().with_error_code(error.code.code()).with_error_message(message(&error)),
        Ok(mut group) => {
            sort_as_kafka(&mut group.members, |member| &member.member_id);
            DescribedGroup::default()
                .with_error_message(None)
                .with_group_state(text(group.state.name()))
                .with_group_epoch(group.epoch)
                .with_assignment_epoch(group.assignment_epoch)
                .with_assignor_name(text(&group.assignor))
                .with_members(group.members.into_iter().map(|described| member(image, described)).collect())
        }
    }
}

fn member(image: &ClusterImage, member: ConsumerMemberDescription) -> Member {
    let facts = &member.facts;
    let is_modern = facts.classic.0.is_none();
    Member::default()
        .with_member_id(text(&member.member_id))
        .with_instance_id(facts.instance_id.as_deref().map(text))
        .with_rack_id(facts.rack_id.as_deref().map(text))
        .with_member_epoch(member.epoch)
        .with_client_id(text(&facts.client_id))
        .with_client_host(text(&facts.client_host))
        .with_subscribed_topic_names(facts.topics.iter().map(|topic| topic_name(topic)).collect())
        .with_subscribed_topic_regex(Some(text(facts.regex.as_deref().unwrap_or_default())))
        .with_assignment(assignment(image, member.assigned))
        .with_target_assignment(assignment(image, member.target))
        .with_member_type(MEMBER_TYPES[usize::from(is_modern)])
}

/// Converts an assignment, adding the topic names. Deleted topics are omitted.
fn assignment(image: &ClusterImage, partitions: PartitionsByTopic) -> Assignment {
    let topic = |(id, partitions)| {
        let topic = image.topics.by_id(id)?;
        let named = TopicPartitions::default().with_topic_id(id.into()).with_topic_name(topic_name(&topic.name));
        Some(named.with_partitions(partitions))
    };
    Assignment::default().with_topic_partitions(partitions.into_iter().filter_map(topic).collect())
}
