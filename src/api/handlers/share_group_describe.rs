//! ShareGroupDescribe (77): the members of share groups and their assigned partitions (KIP-932).
//!
//! A group with a topic that the client may not describe is returned with an authorization error and without its
//! members.

use kafka_protocol::messages::share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_protocol::messages::{GroupId as WireGroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::context::Context;
use crate::group_descriptions::describe_groups;
use crate::reply::Reply;
use crate::translate::{message, sort_as_kafka, text, topic_name};
use ottla_base::error::ApiError;
use ottla_coordinator::group::{DescribeShareGroup, GroupId, PartitionsByTopic, ShareGroupDescription};
use ottla_metadata::ClusterImage;

/// The only assignor of share groups.
const ASSIGNOR: &str = "simple";

/// Describes every group in the order of the request.
pub async fn handle(ctx: &Context, request: ShareGroupDescribeRequest) -> Reply<ShareGroupDescribeResponse> {
    let image = ctx.services.metadata.image();
    let ids = request.group_ids.iter().map(|id| GroupId::from(id.as_str()));
    let is_served = image.features.share_version() > 0;
    let outcomes = describe_groups(ctx, ids, DescribeShareGroup, is_served, request.include_authorized_operations);
    Reply::Later(Box::pin(async move {
        let described = outcomes.await.into_iter().map(|(id, operations, outcome)| {
            described(&image, outcome).with_group_id(WireGroupId(text(&id))).with_authorized_operations(operations)
        });
        ShareGroupDescribeResponse::default().with_groups(described.collect())
    }))
}

fn described(image: &ClusterImage, outcome: Result<ShareGroupDescription, ApiError>) -> DescribedGroup {
    let mut group = match outcome {
        Ok(group) => group,
        Err(error) => {
            return DescribedGroup::default().with_error_code(error.code.code()).with_error_message(message(&error));
        }
    };
    sort_as_kafka(&mut group.members, |member| &member.member_id);
    let members = group.members.into_iter().map(|member| {
        Member::default()
            .with_member_id(text(&member.member_id))
            .with_rack_id(member.facts.rack_id.as_deref().map(text))
            .with_member_epoch(member.epoch)
            .with_client_id(text(&member.facts.client_id))
            .with_client_host(text(&member.facts.client_host))
            .with_subscribed_topic_names(member.facts.topics.iter().map(|topic| topic_name(topic)).collect())
            .with_assignment(assignment(image, member.assigned))
    });
    DescribedGroup::default()
        .with_error_message(None)
        .with_group_state(text(group.state.name()))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(text(ASSIGNOR))
        .with_members(members.collect())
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
