//! ConsumerGroupDescribe (69): the members of consumer groups, what they have and what they are to have (KIP-848).
//!
//! v1: whether a member speaks the classic protocol.
//!
//! A group with a topic that the client may not describe is refused without its members.

use futures_util::future::join_all;
use kafka_protocol::messages::consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId as WireGroupId};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, sort_as_kafka, text, topic_name};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_coordinator::group::{
    ConsumerGroupDescription, ConsumerMemberDescription, DescribeConsumerGroup, GroupId, PartitionsByTopic,
};
use ottla_metadata::ClusterImage;

/// The number of a member that speaks the classic protocol, and of one that speaks the new one.
const MEMBER_TYPES: [i8; 2] = [0, 1];

/// Describes every group in the order of the request.
pub async fn handle(ctx: &Context, request: ConsumerGroupDescribeRequest) -> Reply<ConsumerGroupDescribeResponse> {
    // Tools describe a group before they reset its offsets.
    ctx.connection.sets_offsets_of.lock().take();
    let (image, rights) = (ctx.services.metadata.image(), ctx.rights());
    let has_groups = ctx.services.has_consumer_groups();
    let groups: Vec<(WireGroupId, i32)> = request
        .group_ids
        .into_iter()
        .map(|group| {
            let allowed = rights.group_operations(request.include_authorized_operations, group.as_str());
            (group, allowed)
        })
        .collect();
    let answers = groups.iter().map(|(group, _)| {
        let id = GroupId::from(group.as_str());
        ctx.services.groups.send(&id, DescribeConsumerGroup(id.clone()))
    });
    let answers = join_all(answers.collect::<Vec<_>>());
    Reply::Later(Box::pin(async move {
        let described = groups.into_iter().zip(answers.await).map(|((group, allowed), answer)| {
            let outcome = match answer {
                _ if !has_groups => Err(ErrorCode::UnsupportedVersion.into()),
                _ if group.is_empty() => Err(ErrorCode::InvalidGroupId.into()),
                Ok(outcome) => outcome,
                Err(code) => Err(code.into()),
            };
            described(&image, outcome).with_group_id(group).with_authorized_operations(allowed)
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

/// Partitions by the names of their topics; those of topics that are gone are left out.
fn assignment(image: &ClusterImage, partitions: PartitionsByTopic) -> Assignment {
    let topic = |(id, partitions)| {
        let topic = image.topics.by_id(id)?;
        let named = TopicPartitions::default().with_topic_id(id.into()).with_topic_name(topic_name(&topic.name));
        Some(named.with_partitions(partitions))
    };
    Assignment::default().with_topic_partitions(partitions.into_iter().filter_map(topic).collect())
}
