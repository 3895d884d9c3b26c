//! ShareGroupDescribe (77): the members of share groups, and the partitions that they read (KIP-932).
//!
//! A group with a topic that the client may not describe is refused without its members.

use futures_util::future::join_all;
use kafka_protocol::messages::share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_protocol::messages::{GroupId as WireGroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, sort_as_kafka, text, topic_name};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_coordinator::group::{DescribeShareGroup, GroupId, PartitionsByTopic, ShareGroupDescription};
use ottla_metadata::ClusterImage;

/// The only assignor of share groups.
const ASSIGNOR: &str = "simple";

/// Describes every group in the order of the request.
pub async fn handle(ctx: &Context, request: ShareGroupDescribeRequest) -> Reply<ShareGroupDescribeResponse> {
    let (image, rights) = (ctx.services.metadata.image(), ctx.rights());
    let has_groups = image.features.share_version() > 0;
    let with_operations = |group: WireGroupId| {
        let allowed = rights.group_operations(request.include_authorized_operations, group.as_str());
        (group, allowed)
    };
    let groups: Vec<(WireGroupId, i32)> = request.group_ids.into_iter().map(with_operations).collect();
    let answers = groups.iter().map(|(group, _)| {
        let id = GroupId::from(group.as_str());
        ctx.services.groups.send(&id, DescribeShareGroup(id.clone()))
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

/// Partitions by the names of their topics; those of topics that are gone are left out.
fn assignment(image: &ClusterImage, partitions: PartitionsByTopic) -> Assignment {
    let topic = |(id, partitions)| {
        let topic = image.topics.by_id(id)?;
        let named = TopicPartitions::default().with_topic_id(id.into()).with_topic_name(topic_name(&topic.name));
        Some(named.with_partitions(partitions))
    };
    Assignment::default().with_topic_partitions(partitions.into_iter().filter_map(topic).collect())
}
