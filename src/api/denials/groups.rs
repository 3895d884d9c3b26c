//! Authorization for groups with coordinator-side assignment, whose heartbeats and descriptions contain topic names.

use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, consumer_group_describe_response,
    share_group_describe_response,
};
use kafka_protocol::protocol::StrBytes;

use super::{AccessResult, Authorized, take, take_denied};
use crate::authorizer::{Access, ResourceType};
use crate::streams_messages::{
    DescribedStreamsGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
};
use ottla_base::error::ErrorCode;

/// The error message returned instead of a group's members if the client may not describe one of its topics.
const HIDDEN_TOPICS: &str = "The group has described topic(s) that the client is not authorized to describe.";

/// `$shown` are the fields of a described member that hold assignments.
macro_rules! modern_groups {
    ($($heartbeat:ident => $alive:ident, $describe:ident => $described:ident, $module:ident $($shown:ident)+;)*) => {$(
        authorized!($heartbeat => $alive, |request, access| {
            let mut topics = request.subscribed_topic_names.iter().flatten();
            let mut topics = || topics.try_for_each(|topic| access.topic(topic));
            match access.group(&request.group_id).and_then(|()| topics()) {
                Ok(()) => AccessResult::Allowed,
                Err(code) => AccessResult::Denied($alive::default().with_error_code(code.code())),
            }
        });

        authorized!($describe => $described, |request, access| {
            let denied = take(&mut request.group_ids, |id| access.group(id));
            let access = access.clone();
            AccessResult::Partly(Box::new(move |answer: &mut $described| {
                for group in &mut answer.groups {
                    let may_see_all = group.members.iter().all(|member| {
                        let assigned = [$(&member.$shown.topic_partitions),+].into_iter().flatten();
                        let mut topics = member.subscribed_topic_names.iter().chain(assigned.map(|it| &it.topic_name));
                        topics.all(|topic| access.may_see(ResourceType::Topic, topic))
                    });
                    if !may_see_all {
                        group.error_code = ErrorCode::TopicAuthorizationFailed.code();
                        group.error_message = Some(StrBytes::from_static_str(HIDDEN_TOPICS));
                        group.members = Vec::new();
                    }
                }
                answer.groups.extend(denied.into_iter().map(|(id, code)| {
                    $module::DescribedGroup::default().with_group_id(id).with_error_code(code)
                }));
            }))
        });
    )*};
}

modern_groups! {
    ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse,
        ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse,
        consumer_group_describe_response assignment target_assignment;
    ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse,
        ShareGroupDescribeRequest => ShareGroupDescribeResponse,
        share_group_describe_response assignment;
}

authorized!(StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse, |request, access| {
    let parts = request.topology.0.iter().flat_map(|topology| &topology.subtopologies);
    let mut topics = parts.flat_map(|part| {
        let internal = part.repartition_sources.iter().chain(&part.changelogs).map(|topic| &topic.name);
        part.sources.iter().chain(&part.repartition_sinks).chain(internal)
    });
    match access.group(&request.group_id).and_then(|()| topics.try_for_each(|topic| access.topic(topic))) {
        Ok(()) => AccessResult::Allowed,
        Err(code) => AccessResult::Denied(StreamsGroupHeartbeatResponse::refused(code, None)),
    }
});

authorized!(
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse,
    |request, access| match access.group(&request.group_id) {
        Ok(()) => AccessResult::Allowed,
        Err(code) => {
            AccessResult::Denied(StreamsGroupTopologyDescriptionUpdateResponse::refused(code,
                "Group authorization failed."))
        }
    }
);

authorized!(StreamsGroupDescribeRequest => StreamsGroupDescribeResponse, |request, access| {
    let denied = take(&mut request.group_ids, |id| access.group(id));
    let access = access.clone();
    AccessResult::Partly(Box::new(move |answer: &mut StreamsGroupDescribeResponse| {
        for group in &mut answer.groups {
            if !group.topics().all(|topic| access.may_see(ResourceType::Topic, topic)) {
                group.hide();
            }
        }
        answer.groups.extend(denied.into_iter().map(|(id, code)| DescribedStreamsGroup::refused(id, code, None)));
    }))
});

authorized!(DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, |request, access| {
    let denied = take(&mut request.groups, |group| access.group(&group.group_id));
    let all: Vec<bool> = request.groups.iter().map(|group| group.topics.is_none()).collect();
    let access = access.clone();
    AccessResult::Partly(Box::new(move |answer: &mut DescribeShareGroupOffsetsResponse| {
        for (group, all) in answer.groups.iter_mut().zip(all) {
            let access = if all { &access.filtering() } else { &access };
            group.topics.retain_mut(|topic| match access.topic(&topic.topic_name) {
                Ok(()) => true,
                Err(code) => {
                    topic.topic_id = Default::default();
                    for partition in &mut topic.partitions {
                        (partition.start_offset, partition.leader_epoch) = (-1, 0);
                        (partition.unknown_tagged_fields, partition.error_code) = (Default::default(), code.code());
                    }
                    !all
                }
            });
        }
        answer.groups.extend(denied.into_iter().map(|(group, code)| {
            let refused = DescribeShareGroupOffsetsResponseGroup::default().with_group_id(group.group_id);
            refused.with_error_code(code).with_error_message(None)
        }));
    }))
});

authorized!(AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse, |request, access| {
    if let Err(code) = access.group(&request.group_id) {
        let answer = AlterShareGroupOffsetsResponse::default().with_error_code(code.code());
        return AccessResult::Denied(answer.with_error_message(None));
    }
    take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.topic_name),
        |answer: &mut AlterShareGroupOffsetsResponse, topic, code| {
            let partitions = topic.partitions.iter().map(|partition| {
                let result = AlterShareGroupOffsetsResponsePartition::default().with_error_code(code);
                result.with_partition_index(partition.partition_index).with_error_message(None)
            });
            let result = AlterShareGroupOffsetsResponseTopic::default().with_partitions(partitions.collect());
            answer.responses.push(result.with_topic_name(topic.topic_name));
        },
    )
});

authorized!(DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse, |request, access| {
    if let Err(code) = access.group(&request.group_id) {
        let answer = DeleteShareGroupOffsetsResponse::default().with_error_code(code.code());
        return AccessResult::Denied(answer.with_error_message(None));
    }
    take_denied(
        &mut request.topics,
        |topic| access.topic(&topic.topic_name),
        |answer: &mut DeleteShareGroupOffsetsResponse, topic, code| {
            // A group-level error applies to all topics.
            if answer.error_code != 0 {
                return;
            }
            let result = DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name);
            answer.responses.push(result.with_error_code(code).with_error_message(None));
        },
    )
});
