//! ListOffsets (2): looks up the offset for a timestamp, or the start or end offset of partitions.
//!
//! v0 (old): a list of offsets from which to read all records since a time. Kafka lists segment base offsets; here the
//! list has one offset, that of the first such record or else the end offset.
//!
//! v1: one offset per partition. v2: isolation level. v4: leader epochs in the request and the response. v5+: an end
//! offset that is not known yet is OFFSET_NOT_AVAILABLE instead of LEADER_NOT_AVAILABLE. v6: flexible. v7: largest
//! timestamp. v8: earliest local offset. v9: latest tiered offset. v10: a timeout for remote storage. v11: earliest
//! offset that is not tiered yet.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_broker::offset_lookups::{Lookup, TimestampLookupResult, is_known, locate, special};
use ottla_metadata::ClusterImage;
use ottla_partitions::private_fields::PRODUCERS_TAG;
use ottla_partitions::{Isolation, OffsetReader};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

const CONSUMER: i32 = -1;
/// The replica ID of a tool that compares replicas (`ListOffsetsRequest.DEBUGGING_REPLICA_ID`). Followers serve it too.
const DEBUGGING_REPLICA_ID: i32 = -2;
const READ_COMMITTED: i8 = 1;

/// Looks up all partitions concurrently.
pub async fn handle(ctx: &Context, request: ListOffsetsRequest) -> Reply<ListOffsetsResponse> {
    let image = ctx.services.metadata.image();
    let timeout_ms = ctx.services.partitions.replication().tier().and(u64::try_from(request.timeout_ms).ok());
    let requested = OffsetLookups {
        ctx,
        image: &image,
        isolation: isolation(*request.replica_id, request.isolation_level),
        leader_only: *request.replica_id != DEBUGGING_REPLICA_ID,
        timeout: timeout_ms.filter(|ms| *ms > 0).map(Duration::from_millis),
        duplicates: duplicates(&request.topics),
    };
    let topics = join_all(request.topics.iter().map(|topic| requested.topic(topic))).await;
    Reply::Now(ListOffsetsResponse::default().with_topics(topics))
}

fn isolation(replica_id: i32, level: i8) -> Isolation {
    match (replica_id, level) {
        (CONSUMER, READ_COMMITTED) => Isolation::ReadCommitted,
        (CONSUMER, _) => Isolation::ReadUncommitted,
        _ => Isolation::LogEnd,
    }
}

/// Returns the partitions that occur more than once in the request.
fn duplicates(topics: &[ListOffsetsTopic]) -> BTreeSet<(&str, PartitionIndex)> {
    let mut seen = BTreeSet::new();
    let partitions = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |partition| (topic.name.as_str(), partition.partition_index))
    });
    partitions.filter(|partition| !seen.insert(*partition)).collect()
}

/// The state shared by all partitions of a request.
struct OffsetLookups<'a> {
    ctx: &'a Context,
    image: &'a ClusterImage,
    isolation: Isolation,
    leader_only: bool,
    /// The timeout for lookups that may read from tiered storage, if this broker has it configured.
    timeout: Option<Duration>,
    duplicates: BTreeSet<(&'a str, PartitionIndex)>,
}

impl OffsetLookups<'_> {
    async fn topic(&self, topic: &ListOffsetsTopic) -> ListOffsetsTopicResponse {
        let partitions =
            join_all(topic.partitions.iter().map(|requested| self.partition(&topic.name, requested))).await;
        ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions)
    }

    async fn partition(&self, topic: &str, requested: &ListOffsetsPartition) -> ListOffsetsPartitionResponse {
        let version = self.ctx.request.version;
        let response = ListOffsetsPartitionResponse::default().with_partition_index(requested.partition_index);
        let located = match self.timeout {
            Some(timeout) if requested.timestamp >= 0 || requested.timestamp == special::MAX_TIMESTAMP => {
                let in_time = self.ctx.services.env.timeout(timeout, self.locate(topic, requested)).await;
                in_time.unwrap_or(Err(ErrorCode::RequestTimedOut))
            }
            _ => self.locate(topic, requested).await,
        };
        match located {
            Ok(None) => response,
            Ok(Some(found)) => self
                .with_producers(response, topic, requested, found.offset)
                .with_offset(found.offset)
                .with_timestamp(found.timestamp)
                .with_leader_epoch(if version >= 4 { found.epoch } else { -1 }),
            Err(ErrorCode::OffsetNotAvailable) if version < 5 => {
                response.with_error_code(ErrorCode::LeaderNotAvailable.code())
            }
            Err(code) => response.with_error_code(code.code()),
        }
    }

    /// Adds the producer state that a follower needs to start at `offset`, after the records in tiered storage.
    fn with_producers(
        &self,
        response: ListOffsetsPartitionResponse,
        topic: &str,
        requested: &ListOffsetsPartition,
        offset: Offset,
    ) -> ListOffsetsPartitionResponse {
        let is_start = matches!(requested.timestamp, special::EARLIEST_LOCAL | special::EARLIEST_PENDING_UPLOAD);
        let is_follower = self.isolation == Isolation::LogEnd && self.leader_only;
        if !(is_start && is_follower && self.ctx.may(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)) {
            return response;
        }
        let partition = self.ctx.services.hosted_by_name(self.image, topic, requested.partition_index).ok();
        match partition.filter(|it| it.tier_figures().is_some()).and_then(|it| it.producers_before(offset)) {
            Some(producers) => response.with_unknown_tagged_field(PRODUCERS_TAG as i32, producers),
            None => response,
        }
    }

    async fn locate(
        &self,
        topic: &str,
        requested: &ListOffsetsPartition,
    ) -> Result<Option<TimestampLookupResult>, ErrorCode> {
        if self.duplicates.contains(&(topic, requested.partition_index)) {
            return Err(ErrorCode::InvalidRequest);
        }
        if !is_known(requested.timestamp, self.ctx.request.version.max(1)) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let partition = self.ctx.services.hosted_by_name(self.image, topic, requested.partition_index)?;
        let isolation = self.isolation;
        let leader_only = self.leader_only;
        let reader = OffsetReader { isolation, leader_epoch: requested.current_leader_epoch, leader_only };
        match locate(&partition, Lookup { timestamp: requested.timestamp, reader }).await? {
            None if self.ctx.request.version == 0 => {
                locate(&partition, Lookup { timestamp: special::LATEST, reader }).await
            }
            found => Ok(found),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::translate::topic_name;

    fn topic(name: &str, partitions: &[i32]) -> ListOffsetsTopic {
        let partition = |index: &i32| ListOffsetsPartition::default().with_partition_index(*index);
        let partitions = partitions.iter().map(partition).collect();
        ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions)
    }

    #[test]
    fn duplicates_are_found_across_topics_of_one_name() {
        let topics = [topic("a", &[0, 1, 1]), topic("b", &[0]), topic("a", &[0, 2])];
        assert_eq!(duplicates(&topics), BTreeSet::from([("a", 0), ("a", 1)]));
    }

    #[test]
    fn isolation_is_for_consumers_only() {
        assert_eq!(isolation(-1, 0), Isolation::ReadUncommitted);
        assert_eq!(isolation(-1, 1), Isolation::ReadCommitted);
        assert_eq!(isolation(3, 1), Isolation::LogEnd);
        assert_eq!(isolation(-2, 0), Isolation::LogEnd);
    }
}
