//! OffsetFetch (9): returns the committed offsets of groups.
//!
//! v0 (old): offsets in ZooKeeper; returns UNSUPPORTED_VERSION, like Kafka 3.9 with KRaft.
//!
//! v1: an error is repeated for every partition. v2: a top-level error code; a null topic list means all topics. v5:
//! leader epochs. v6: flexible. v7: `RequireStable`: an offset that an open transaction may change gets
//! UNSTABLE_OFFSET_COMMIT (KIP-447). v8: multiple groups, each with its own error (KIP-709). v9: member ID and epoch,
//! which only a consumer group checks (KIP-848). v10: topics by ID (KIP-848); an unknown ID is UNKNOWN_TOPIC_ID, and a
//! request for all topics omits deleted ones.
//!
//! An unknown group or partition is not an error: its offset is -1. An empty group ID is allowed.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId as WireGroupId, OffsetFetchRequest, OffsetFetchResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{text, topic_name};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicId, TopicName};
use ottla_coordinator::group::{FetchOffsets, FetchedOffset, FetchedTopic, MemberId};
use ottla_metadata::ClusterImage;
use ottla_wire::bridge;

/// The first version with a top-level error code.
const TOP_LEVEL_ERROR_SINCE: i16 = 2;
/// The first version in which a request can contain multiple groups.
const BATCHED_GROUPS_SINCE: i16 = 8;
/// From this version on topics are named by id.
const TOPIC_IDS: i16 = 10;

/// The partitions of one group to fetch; `None` means all.
type OffsetFetchTopics = Option<Vec<(TopicName, Vec<PartitionIndex>)>>;

/// One group of a request.
struct QueriedGroup {
    group: WireGroupId,
    /// The requesting member and its epoch.
    member: Option<(MemberId, i32)>,
    topics: OffsetFetchTopics,
    /// The requested partitions whose topic ID is unknown.
    unknown: Vec<(TopicId, Vec<PartitionIndex>)>,
}

type FetchedOffsets = Result<Vec<FetchedTopic>, ErrorCode>;

/// Fetches the offsets of every group in the request. A group may have many offsets, so its full set is fetched only
/// once; a repeated request for it gets `InvalidRequest`.
pub async fn handle(ctx: &Context, request: OffsetFetchRequest) -> Reply<OffsetFetchResponse> {
    let version = ctx.request.version;
    let image = ctx.services.metadata.image();
    let require_stable = request.require_stable;
    let wanted = wanted(version, &image, request);
    let mut seen = BTreeSet::new();
    let fetch = |QueriedGroup { group, member, topics, .. }: &QueriedGroup| {
        let group: Arc<str> = Arc::from(group.as_str());
        let reply = if version == 0 {
            Err(ErrorCode::UnsupportedVersion)
        } else if topics.is_none() && !seen.insert(Arc::clone(&group)) {
            Err(ErrorCode::InvalidRequest)
        } else {
            let topics = topics.clone();
            let member = member.clone();
            let fetch = FetchOffsets { group: Arc::clone(&group), topics, require_stable, member };
            Ok(ctx.services.groups.send(&group, fetch))
        };
        async move { reply?.await }
    };
    let responses: Vec<_> = wanted.iter().map(fetch).collect();
    Reply::Later(Box::pin(async move {
        let groups: Vec<_> = wanted.into_iter().zip(join_all(responses).await).collect();
        response(version, &image, groups)
    }))
}

/// The groups of a request, with the partitions to fetch.
fn wanted(version: i16, image: &ClusterImage, request: OffsetFetchRequest) -> Vec<QueriedGroup> {
    let name = |name: &str| TopicName::from(name);
    if version < BATCHED_GROUPS_SINCE {
        let topics = request.topics.map(|topics| {
            topics.into_iter().map(|topic| (name(topic.name.as_str()), topic.partition_indexes)).collect()
        });
        return vec![QueriedGroup { group: request.group_id, member: None, topics, unknown: Vec::new() }];
    }
    let group = |group: OffsetFetchRequestGroup| {
        let mut unknown = Vec::new();
        let named = |topic: OffsetFetchRequestTopics| {
            if version < TOPIC_IDS {
                return Some((name(topic.name.as_str()), topic.partition_indexes));
            }
            let id = bridge::carried_id(&topic.unknown_tagged_fields, bridge::TOPIC_ID).unwrap_or(TopicId::ZERO);
            match image.topics.by_id(id) {
                Some(known) => Some((known.name.clone(), topic.partition_indexes)),
                None => {
                    unknown.push((id, topic.partition_indexes));
                    None
                }
            }
        };
        let topics = group.topics.map(|topics| topics.into_iter().filter_map(named).collect());
        let member = group.member_id.as_deref().filter(|_| group.member_epoch >= 0);
        let member = member.map(|member_id| (MemberId::from(member_id), group.member_epoch));
        QueriedGroup { group: group.group_id, member, topics, unknown }
    };
    request.groups.into_iter().map(group).collect()
}

fn response(version: i16, image: &ClusterImage, groups: Vec<(QueriedGroup, FetchedOffsets)>) -> OffsetFetchResponse {
    if version >= BATCHED_GROUPS_SINCE {
        let by_id = (version >= TOPIC_IDS).then_some(image);
        let groups = groups.into_iter().map(|(wanted, fetched)| group_response(wanted, fetched, by_id)).collect();
        return OffsetFetchResponse::default().with_groups(groups);
    }
    let Some((QueriedGroup { topics, .. }, fetched)) = groups.into_iter().next() else { return Default::default() };
    match fetched {
        Ok(fetched) => OffsetFetchResponse::default().with_topics(fetched.iter().map(topic_response).collect()),
        Err(code) if version >= TOP_LEVEL_ERROR_SINCE => OffsetFetchResponse::default().with_error_code(code.code()),
        Err(code) => {
            let topics = topics.unwrap_or_default().into_iter().map(|(topic, indexes)| refused(topic, indexes, code));
            OffsetFetchResponse::default().with_topics(topics.map(|topic| topic_response(&topic)).collect())
        }
    }
}

/// A topic with the same error for every partition.
fn refused(topic: TopicName, indexes: Vec<PartitionIndex>, code: ErrorCode) -> FetchedTopic {
    FetchedTopic { topic, partitions: indexes.into_iter().map(|index| FetchedOffset::none(index, code)).collect() }
}

/// Converts a topic to the response format of versions below 8.
fn topic_response(topic: &FetchedTopic) -> OffsetFetchResponseTopic {
    let partition = |at: &FetchedOffset| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(at.index)
            .with_committed_offset(at.offset)
            .with_committed_leader_epoch(at.leader_epoch)
            .with_metadata(Some(text(&at.metadata)))
            .with_error_code(at.code.code())
    };
    let partitions = topic.partitions.iter().map(partition).collect();
    OffsetFetchResponseTopic::default().with_name(topic_name(&topic.topic)).with_partitions(partitions)
}

/// Converts a group to the response format of versions 8 and later. If the version uses topic IDs, `by_id` is the image
/// in which they are looked up.
fn group_response(
    wanted: QueriedGroup,
    fetched: FetchedOffsets,
    by_id: Option<&ClusterImage>,
) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(wanted.group);
    let fetched = match fetched {
        Ok(topics) => topics,
        Err(code) => return response.with_error_code(code.code()),
    };
    let mut topics = Vec::with_capacity(fetched.len() + wanted.unknown.len());
    for topic in &fetched {
        let reply = OffsetFetchResponseTopics::default().with_name(topic_name(&topic.topic));
        let mut reply = reply.with_partitions(topic.partitions.iter().map(partition_response).collect());
        if let Some(image) = by_id {
            let Some(known) = image.topics.by_name(&topic.topic) else { continue };
            bridge::carry_id(&mut reply.unknown_tagged_fields, bridge::TOPIC_ID, known.id);
        }
        topics.push(reply);
    }
    for (id, indexes) in wanted.unknown {
        let refused = refused(TopicName::from(""), indexes, ErrorCode::UnknownTopicId);
        let partitions = refused.partitions.iter().map(partition_response).collect();
        let mut reply = OffsetFetchResponseTopics::default().with_partitions(partitions);
        bridge::carry_id(&mut reply.unknown_tagged_fields, bridge::TOPIC_ID, id);
        topics.push(reply);
    }
    response.with_topics(topics)
}

fn partition_response(at: &FetchedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions::default()
        .with_partition_index(at.index)
        .with_committed_offset(at.offset)
        .with_committed_leader_epoch(at.leader_epoch)
        .with_metadata(Some(text(&at.metadata)))
        .with_error_code(at.code.code())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response_for(version: i16, fetched: FetchedOffsets) -> OffsetFetchResponse {
        let topics = Some(vec![(TopicName::from("t"), vec![3])]);
        let wanted = QueriedGroup { group: WireGroupId(text("g")), member: None, topics, unknown: Vec::new() };
        response(version, &ClusterImage::default(), vec![(wanted, fetched)])
    }

    #[test]
    fn an_error_stands_where_the_version_looks_for_it() {
        let refused = || Err(ErrorCode::NotCoordinator);
        let first = response_for(1, refused());
        let partition = &first.topics[0].partitions[0];
        assert_eq!((first.error_code, partition.error_code, partition.committed_offset), (0, 16, -1));
        let second = response_for(2, refused());
        assert_eq!((second.error_code, second.topics.len()), (16, 0));
        let eighth = response_for(8, refused());
        assert_eq!((eighth.error_code, eighth.groups[0].error_code), (0, 16));
    }

    #[test]
    fn offsets_stand_below_their_group() {
        let at =
            FetchedOffset { index: 3, offset: 42, leader_epoch: 5, metadata: "note".into(), code: ErrorCode::None };
        let fetched = || Ok(vec![FetchedTopic { topic: "t".into(), partitions: vec![at.clone()] }]);
        let old = response_for(7, fetched());
        let old = &old.topics[0].partitions[0];
        assert_eq!((old.partition_index, old.committed_offset, old.committed_leader_epoch), (3, 42, 5));
        let new = response_for(8, fetched());
        assert_eq!(&**new.groups[0].group_id, "g");
        assert_eq!(new.groups[0].topics[0].partitions[0].metadata.as_deref(), Some("note"));
    }
}
