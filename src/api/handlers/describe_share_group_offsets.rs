//! DescribeShareGroupOffsets (90): the start offsets of share groups (KIP-932).
//!
//! v1: the lag (KIP-1226).
//!
//! As in Kafka, an unknown group has no partitions, and the requested partitions need not belong to the group.

use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};

use crate::context::{Context, Services};
use crate::reply::Reply;
use crate::translate::topic_name;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicId, TopicIdPartition, TopicName};
use ottla_broker::share::SharePartitionProgress;
use ottla_coordinator::group::{GroupId, ListSharedPartitions};
use ottla_wire::bridge;

/// A topic in the response, with the requested partitions. Its ID is zero if it does not exist.
type ShareOffsetsTopic = (TopicName, TopicId, Vec<PartitionIndex>);

/// Describes every group in the order of the request.
pub async fn handle(
    ctx: &Context,
    request: DescribeShareGroupOffsetsRequest,
) -> Reply<DescribeShareGroupOffsetsResponse> {
    let services = ctx.services.clone();
    let version = ctx.request.version;
    Reply::Later(Box::pin(async move {
        let groups = join_all(request.groups.into_iter().map(|group| described(&services, version, group))).await;
        DescribeShareGroupOffsetsResponse::default().with_groups(groups)
    }))
}

async fn described(
    services: &Arc<Services>,
    version: i16,
    requested: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let id = GroupId::from(requested.group_id.as_str());
    let response =
        DescribeShareGroupOffsetsResponseGroup::default().with_group_id(requested.group_id).with_error_message(None);
    let image = services.metadata.image();
    let topics: Vec<ShareOffsetsTopic> = match requested.topics {
        Some(topics) => topics
            .into_iter()
            .map(|topic| {
                let known = image.topics.by_name(&topic.topic_name).map_or(TopicId::ZERO, |topic| topic.id);
                (TopicName::from(topic.topic_name.as_str()), known, topic.partitions)
            })
            .collect(),
        None => match services.groups.send(&id, ListSharedPartitions(id.clone())).await {
            Ok(shared) => {
                let mut topics: Vec<ShareOffsetsTopic> = Vec::new();
                for partition in shared {
                    match topics.last_mut() {
                        Some((_, last, indexes)) if *last == partition.id.topic => indexes.push(partition.id.partition),
                        _ => topics.push((partition.topic, partition.id.topic, vec![partition.id.partition])),
                    }
                }
                topics
            }
            Err(code) => return response.with_error_code(code.code()),
        },
    };
    let known = topics.iter().filter(|(_, topic, _)| !topic.is_zero());
    let ids: Vec<TopicIdPartition> = known
        .flat_map(|(_, topic, indexes)| {
            indexes.iter().map(|index| TopicIdPartition { topic: *topic, partition: *index })
        })
        .collect();
    let mut progress = services.share_offsets.progress(&id, &ids).await.into_iter();
    let shown = topics.into_iter().map(|(name, topic, indexes)| {
        let partitions = indexes.into_iter().map(|index| {
            let unknown = SharePartitionProgress { start: -1, leader_epoch: 0, lag: -1 };
            let found = if topic.is_zero() { None } else { progress.next() };
            partition(version, index, found.unwrap_or(unknown))
        });
        DescribeShareGroupOffsetsResponseTopic::default()
            .with_topic_name(topic_name(&name))
            .with_topic_id(topic.into())
            .with_partitions(partitions.collect())
    });
    response.with_topics(shown.collect())
}

fn partition(
    version: i16,
    index: PartitionIndex,
    progress: SharePartitionProgress,
) -> DescribeShareGroupOffsetsResponsePartition {
    let mut response = DescribeShareGroupOffsetsResponsePartition::default()
        .with_partition_index(index)
        .with_start_offset(progress.start)
        .with_leader_epoch(progress.leader_epoch)
        .with_error_code(ErrorCode::None.code())
        .with_error_message(None);
    if version >= 1 {
        bridge::carry_i64(&mut response.unknown_tagged_fields, bridge::LAG, progress.lag);
    }
    response
}
