//! StreamsGroupDescribe (89): the members of streams groups, their tasks and the topology (KIP-1071).
//!
//! v1: the assignor, and a topology description, which only a JVM plugin could store.

use std::sync::Arc;

use crate::context::Context;
use crate::group_descriptions::describe_groups;
use crate::reply::Reply;
use crate::streams_messages::{
    DescribedStreamsGroup, DescribedStreamsMember, DescribedSubtopology, DescribedTasks, DescribedTopology,
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use crate::translate::sort_as_kafka;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_coordinator::group::streams_records::{InternalTopicValue, SubtopologyValue};
use ottla_coordinator::group::{
    DescribeStreamsGroup, StreamsGroupDescription, StreamsMemberDescription, Tasks, task_lists,
};
use ottla_coordinator::message::NullableStruct;

/// The status that means no topology description is stored, because there is no plugin to store one.
const NOT_STORED: i8 = 1;

/// The only assignor of streams groups.
const ASSIGNOR: &str = "sticky";

/// Describes every group in the order of the request.
pub async fn handle(ctx: &Context, request: StreamsGroupDescribeRequest) -> Reply<StreamsGroupDescribeResponse> {
    let ids = request.group_ids.into_iter();
    let is_served = ctx.services.has_streams_groups();
    let outcomes = describe_groups(ctx, ids, DescribeStreamsGroup, is_served, request.include_authorized_operations);
    Reply::Later(Box::pin(async move {
        let described = outcomes.await.into_iter().map(|(group, allowed, outcome)| {
            let is_requested = request.include_topology_description && outcome.is_ok();
            DescribedStreamsGroup {
                authorized_operations: allowed,
                topology_description_status: if is_requested { NOT_STORED } else { 0 },
                ..described(group, outcome)
            }
        });
        StreamsGroupDescribeResponse { throttle_time_ms: 0, groups: described.collect() }
    }))
}

fn described(id: Arc<str>, outcome: Result<StreamsGroupDescription, ApiError>) -> DescribedStreamsGroup {
    let mut group = match outcome {
        Ok(group) => group,
        Err(error) => {
            let message = (!error.message.is_empty()).then(|| Arc::from(error.message));
            return DescribedStreamsGroup::refused(id, error.code.code(), message);
        }
    };
    sort_as_kafka(&mut group.members, |member| &member.member_id);
    let sized = |topics: &[InternalTopicValue]| {
        let one = |topic: &InternalTopicValue| {
            let partitions = group.sizes.get(&topic.name).copied().unwrap_or(topic.partitions);
            InternalTopicValue { partitions, ..topic.clone() }
        };
        topics.iter().map(one).collect()
    };
    let part = |part: &SubtopologyValue| DescribedSubtopology {
        id: part.id.clone(),
        sources: part.sources.clone(),
        repartition_sinks: part.repartition_sinks.clone(),
        changelogs: sized(&part.changelogs),
        repartition_sources: sized(&part.repartition_sources),
    };
    let topology = group.topology.as_ref().map(|topology| DescribedTopology {
        epoch: topology.epoch,
        subtopologies: Some(topology.subtopologies.iter().map(part).collect()),
    });
    DescribedStreamsGroup {
        group_state: group.state.name().into(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        topology: NullableStruct(topology),
        members: group.members.into_iter().map(member).collect(),
        assignor_name: Some(ASSIGNOR.into()),
        ..DescribedStreamsGroup::refused(id, ErrorCode::None.code(), None)
    }
}

fn member(member: StreamsMemberDescription) -> DescribedStreamsMember {
    let tasks = |tasks: &Tasks| DescribedTasks {
        active: task_lists(&tasks.active),
        standby: task_lists(&tasks.standby),
        warmup: task_lists(&tasks.warmup),
    };
    let facts = &member.facts;
    DescribedStreamsMember {
        member_id: member.member_id,
        member_epoch: member.epoch,
        instance_id: facts.instance_id.clone(),
        rack_id: facts.rack_id.clone(),
        client_id: facts.client_id.clone(),
        client_host: facts.client_host.clone(),
        topology_epoch: facts.topology_epoch,
        process_id: facts.process_id.clone(),
        user_endpoint: facts.endpoint.clone(),
        client_tags: facts.client_tags.clone(),
        task_offsets: Vec::new(),
        task_end_offsets: Vec::new(),
        assignment: tasks(&member.assigned),
        target_assignment: tasks(&member.target),
        is_classic: false,
    }
}
