//! Consumer groups of both protocols, their members, and each member's assignment.
//!
//! Groups of other kinds, such as that of Kafka Connect's workers, are treated as nonexistent. So are groups that the
//! caller may not describe, as in Confluent's proxy.

use super::call::{CallOutcome, ClusterCall, not_found, refused};
use super::resources::{ResourceJson, ResourceLink, ResourceList};
use ottla_base::error::ErrorCode;
use ottla_client::{GroupListing, GroupMembership, MemberDescription, PartitionName};
use ottla_web::{ClusterList, WebError};

const GROUP: &str = "KafkaConsumerGroup";
const CONSUMER: &str = "KafkaConsumer";
const ASSIGNMENT: &str = "KafkaConsumerAssignment";

pub(super) async fn list(call: ClusterCall) -> CallOutcome {
    let memory = call.request.caller.reserve_list(ClusterList::Groups).await?;
    let mut listed = call.client.list_groups().await.map_err(refused)?;
    listed.retain(GroupListing::is_of_consumers);
    let groups = call.client.describe_groups(&listed).await.map_err(refused)?;
    let list = ResourceList::new(GROUP, &call.cluster.below("consumer-groups"));
    Ok(list.stream(groups.into_iter().map(move |it| group(&call, &it)), memory))
}

pub(super) async fn describe(call: ClusterCall) -> CallOutcome {
    Ok(group(&call, &group_in_path(&call).await?).into_response())
}

pub(super) async fn list_consumers(call: ClusterCall) -> CallOutcome {
    let members = group_in_path(&call).await?.members;
    let list = ResourceList::new(CONSUMER, &group_link(&call).below("consumers"));
    Ok(list.into_response(members.iter().map(|member| consumer(&call, member))))
}

pub(super) async fn describe_consumer(call: ClusterCall) -> CallOutcome {
    Ok(consumer(&call, &member_in_path(&call).await?).into_response())
}

pub(super) async fn list_assignments(call: ClusterCall) -> CallOutcome {
    let member = member_in_path(&call).await?;
    let list = ResourceList::new(ASSIGNMENT, &group_link(&call).one("consumer", &member.id).below("assignments"));
    Ok(list.into_response(member.assignment.iter().map(|partition| assignment(&call, &member, partition))))
}

pub(super) async fn describe_assignment(call: ClusterCall) -> CallOutcome {
    let partition = PartitionName::new(call.name("topic"), call.number("partition")?);
    let member = member_in_path(&call).await?;
    if !member.assignment.contains(&partition) {
        return Err(not_found());
    }
    Ok(assignment(&call, &member, &partition).into_response())
}

/// Describes the group in the path.
pub(super) async fn group_in_path(call: &ClusterCall) -> Result<GroupMembership, WebError> {
    let id = call.name("group");
    let found = match call.client.describe_group(id).await {
        Err(error) if error.code() == ErrorCode::GroupAuthorizationFailed => None,
        found => found.map_err(refused)?,
    };
    let found = found.filter(|group| group.listing.is_of_consumers());
    found.ok_or_else(|| WebError::new(404, format!("Consumer Group {id} could not be found.")))
}

/// The link to the group in the path.
pub(super) fn group_link(call: &ClusterCall) -> ResourceLink {
    call.cluster.one("consumer-group", call.name("group"))
}

/// The link to one partition's lag for the group in the path.
pub(super) fn lag_link(call: &ClusterCall, of: &PartitionName) -> ResourceLink {
    group_link(call).one("lag", &of.topic).one("partition", of.partition)
}

async fn member_in_path(call: &ClusterCall) -> Result<MemberDescription, WebError> {
    let id = call.name("consumer");
    let found = group_in_path(call).await?.members.into_iter().find(|member| member.id == id);
    found.ok_or_else(|| WebError::new(404, format!("Consumer {id} does not exist.")))
}

fn group(call: &ClusterCall, group: &GroupMembership) -> ResourceJson {
    let link = call.cluster.one("consumer-group", &group.listing.id);
    call.resource(GROUP, &link)
        .with("consumer_group_id", &group.listing.id)
        .with("is_simple", group.listing.protocol_type.is_empty())
        .with("partition_assignor", &group.assignor)
        .with("state", state_name(&group.state))
        .with("type", if group.is_classic { "CLASSIC" } else { "CONSUMER" })
        .with("is_mixed_consumer_group", !group.is_classic && group.members.iter().any(|member| member.is_classic))
        .link("coordinator", call.cluster.broker(group.listing.coordinator).url)
        .link("consumers", link.below("consumers"))
        .link("lag_summary", link.below("lag-summary"))
}

fn state_name(state: &str) -> &'static str {
    match state {
        "PreparingRebalance" => "PREPARING_REBALANCE",
        "CompletingRebalance" => "COMPLETING_REBALANCE",
        "Assigning" => "ASSIGNING",
        "Reconciling" => "RECONCILING",
        "Stable" => "STABLE",
        "Dead" => "DEAD",
        "Empty" => "EMPTY",
        _ => "UNKNOWN",
    }
}

fn consumer(call: &ClusterCall, member: &MemberDescription) -> ResourceJson {
    let link = group_link(call).one("consumer", &member.id);
    call.resource(CONSUMER, &link)
        .with("consumer_group_id", call.name("group"))
        .with("consumer_id", &member.id)
        .with("instance_id", &member.instance_id)
        .with("client_id", &member.client_id)
        .link("assignments", link.below("assignments"))
}

fn assignment(call: &ClusterCall, member: &MemberDescription, of: &PartitionName) -> ResourceJson {
    let link = group_link(call).one("consumer", &member.id).one("assignment", &of.topic).one("partition", of.partition);
    call.resource(ASSIGNMENT, &link)
        .with("consumer_group_id", call.name("group"))
        .with("consumer_id", &member.id)
        .with("topic_name", &of.topic)
        .with("partition_id", of.partition)
        .link("partition", call.cluster.partition(&of.topic, of.partition).url)
        .link("lag", lag_link(call, of).url)
}
