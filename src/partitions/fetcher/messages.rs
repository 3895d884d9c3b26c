//! The requests that a follower sends to its leader: Fetch and ListOffsets.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId as WireBrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::positions::FetcherPartitions;
use super::session::SessionReference;
use crate::partition::Partition;
use crate::partition::following::{FetchPosition, FetchedRecords};
use crate::partition::reading::Divergence;
use crate::private_fields;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};
use ottla_config::BrokerSettings;

/// A Fetch version that has topic ids, the broker epoch and directory ids. It also carries the follower's high
/// watermark, so that the leader can send a newer one without waiting for records (KIP-1166).
pub(super) const VERSION: i16 = 18;

/// Special timestamps of ListOffsets.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const EARLIEST_LOCAL: i64 = -4;
pub(super) const PENDING_UPLOAD: i64 = -6;

/// The ListOffsets version that a follower uses to query `timestamp`.
pub(super) fn list_offsets_version(timestamp: i64) -> i16 {
    match timestamp {
        PENDING_UPLOAD => 11,
        EARLIEST_LOCAL => 8,
        _ => 7,
    }
}

/// A leader's response for one partition.
pub(super) enum LeaderResponse {
    Records(FetchedRecords),
    Diverging(Divergence),
    Refused(ErrorCode),
}

impl LeaderResponse {
    pub(super) fn has_records(&self) -> bool {
        matches!(self, LeaderResponse::Records(sent) if !sent.batches.is_empty())
    }
}

/// The broker that fetches, and its broker epoch.
#[derive(Clone, Copy)]
pub(super) struct ReplicaIdentity {
    pub(super) node: BrokerId,
    pub(super) broker_epoch: i64,
}

/// The settings that limit a fetch request, and a further limit on its wait.
#[derive(Clone, Copy)]
pub(super) struct ReplicaFetchLimits<'a> {
    pub(super) settings: &'a BrokerSettings,
    pub(super) wait_max: Duration,
}

/// Builds a fetch request within a session, which waits for at most `wait_max`. Its partition list starts after
/// `after`.
pub(super) fn fetch(
    ReplicaFetchLimits { settings, wait_max }: ReplicaFetchLimits<'_>,
    replica: ReplicaIdentity,
    assigned: &FetcherPartitions,
    after: Option<TopicIdPartition>,
    mut session: SessionReference,
) -> FetchRequest {
    let served = session.named.partition_point(|(id, _)| after.is_some_and(|after| *id <= after));
    session.named.rotate_left(served);
    let wanted = session.named.iter().map(|(id, at)| {
        let directory = assigned.get(id).and_then(|(partition, _)| partition.directory());
        let wanted = fetch_partition(*id, at).with_partition_max_bytes(settings.replica_fetch_max_bytes);
        (*id, wanted.with_replica_directory_id(directory.unwrap_or_default().into()))
    });
    let wait_ms_max = i32::try_from(wait_max.as_micros().div_ceil(1000)).unwrap_or(i32::MAX);
    let mut request = of_replica(replica, wanted)
        .with_max_wait_ms(settings.replica_fetch_wait_max_ms.min(wait_ms_max))
        .with_min_bytes(settings.replica_fetch_min_bytes)
        .with_max_bytes(settings.replica_fetch_response_max_bytes)
        .with_session_id(session.id)
        .with_session_epoch(session.epoch)
        .with_forgotten_topics_data(forgotten(&session.forgotten));
    if session.named.iter().any(|(_, at)| at.is_ahead()) {
        assert!(!session.is_first(), "a leader that may not know durable ends would take the fetch offset for one");
        private_fields::put_durable_ends(&mut request, session.named.iter().map(|(_, at)| at.durable_end));
    } else if session.is_first() {
        // An empty field probes whether the leader supports durable end offsets.
        private_fields::put_durable_ends(&mut request, std::iter::empty());
    }
    request
}

/// Builds a request outside the session that acknowledges the durable end offsets of `synced` and fetches nothing.
pub(super) fn sync_report(replica: ReplicaIdentity, synced: &[(TopicIdPartition, FetchPosition)]) -> FetchRequest {
    let wanted = synced.iter().map(|(id, at)| (*id, fetch_partition(*id, at).with_fetch_offset(at.durable_end)));
    let mut request = of_replica(replica, wanted).with_max_bytes(0).with_session_epoch(-1);
    private_fields::mark_as_sync_report(&mut request);
    request
}

fn fetch_partition(id: TopicIdPartition, at: &FetchPosition) -> FetchPartition {
    FetchPartition::default()
        .with_partition(id.partition)
        .with_current_leader_epoch(at.epoch)
        .with_fetch_offset(at.from)
        .with_last_fetched_epoch(at.last_epoch)
        .with_log_start_offset(at.log_start)
        .with_high_watermark(at.high_watermark)
}

fn of_replica(
    ReplicaIdentity { node, broker_epoch }: ReplicaIdentity,
    partitions: impl Iterator<Item = (TopicIdPartition, FetchPartition)>,
) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (id, wanted) in partitions {
        let topic_id = id.topic.into();
        match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(wanted),
            None => topics.push(FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![wanted])),
        }
    }
    let replica = ReplicaState::default().with_replica_id(WireBrokerId(node.0)).with_replica_epoch(broker_epoch);
    FetchRequest::default().with_replica_state(replica).with_topics(topics)
}

fn forgotten(ids: &[TopicIdPartition]) -> Vec<ForgottenTopic> {
    let mut topics: Vec<ForgottenTopic> = Vec::new();
    for id in ids {
        let topic_id = id.topic.into();
        match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(id.partition),
            None => topics.push(ForgottenTopic::default().with_topic_id(topic_id).with_partitions(vec![id.partition])),
        }
    }
    topics
}

/// Splits a response into partitions. Partitions that it omits are unchanged. An error applies to the whole session.
pub(super) fn split_response(response: FetchResponse) -> Result<Vec<(TopicIdPartition, LeaderResponse)>, ErrorCode> {
    let code = ErrorCode::from_code(response.error_code);
    if code.is_error() {
        return Err(code);
    }
    let mut parts = Vec::new();
    for topic in response.responses {
        let id = |partition| TopicIdPartition { topic: topic.topic_id.into(), partition };
        parts.extend(topic.partitions.into_iter().map(|data| (id(data.partition_index), fetched_partition(data))));
    }
    Ok(parts)
}

fn fetched_partition(data: PartitionData) -> LeaderResponse {
    let code = ErrorCode::from_code(data.error_code);
    let epoch = data.diverging_epoch.epoch;
    let end_offset = data.diverging_epoch.end_offset;
    if code.is_error() {
        LeaderResponse::Refused(code)
    } else if epoch >= 0 && end_offset >= 0 {
        LeaderResponse::Diverging(Divergence { epoch, end_offset })
    } else {
        let batches = data.records.unwrap_or_default();
        LeaderResponse::Records(FetchedRecords {
            batches,
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
        })
    }
}

/// A request for the start or the end of the leader's log.
pub(super) fn list_offsets(
    node: BrokerId,
    partition: &Partition,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> ListOffsetsRequest {
    let wanted = ListOffsetsPartition::default()
        .with_partition_index(partition.index())
        .with_current_leader_epoch(epoch)
        .with_timestamp(timestamp);
    let name = TopicName(StrBytes::from_string(partition.topic().to_string()));
    let topic = ListOffsetsTopic::default().with_name(name).with_partitions(vec![wanted]);
    ListOffsetsRequest::default().with_replica_id(WireBrokerId(node.0)).with_topics(vec![topic])
}

/// The offset in the response to [`list_offsets`], and the field that holds the producer state before that offset.
pub(super) fn offset(response: ListOffsetsResponse) -> Result<(Offset, Bytes), ErrorCode> {
    let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let partition = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
    let code = ErrorCode::from_code(partition.error_code);
    match code.is_error() || partition.offset < 0 {
        true if code.is_error() => Err(code),
        true => Err(ErrorCode::UnknownServerError),
        false => Ok((partition.offset, private_fields::producers(&partition))),
    }
}
