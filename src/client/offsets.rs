//! Reads and sets a group's committed offsets, from a client that is not a member.

use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::{CoordinatorType, Destination};
use crate::text::text;
use ottla_base::ids::{Offset, PartitionIndex};

/// The position of a group in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommittedOffset {
    pub partition: PartitionIndex,
    /// -1 if the group has committed none.
    pub offset: Offset,
    pub metadata: String,
}

impl KafkaClient {
    /// Returns a group's committed offset for a partition.
    pub async fn committed(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<CommittedOffset, ClientError> {
        fetch_offset(self, group, topic, partition, false).await
    }

    /// Commits offsets, without leader epochs, for a group that has no members. They are kept for `retention`, or else
    /// for the broker's `offsets.retention.minutes`.
    pub async fn commit(
        &self,
        group: &str,
        topic: &str,
        offsets: &[CommittedOffset],
        retention: Option<Duration>,
    ) -> Result<(), ClientError> {
        let partitions = offsets.iter().map(|committed| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(committed.partition)
                .with_committed_offset(committed.offset)
                .with_committed_metadata(Some(text(&committed.metadata)))
        });
        let requested = OffsetCommitRequestTopic::default().with_name(text(topic).into());
        let request = OffsetCommitRequest::default()
            .with_group_id(text(group).into())
            .with_generation_id_or_member_epoch(-1)
            .with_retention_time_ms(retention.and_then(|kept| i64::try_from(kept.as_millis()).ok()).unwrap_or(-1))
            .with_topics(vec![requested.with_partitions(partitions.collect())]);
        // Version 4 is the last that can specify a retention time.
        let versions = if retention.is_some() { 2..=4 } else { 2..=8 };
        let to = Destination::Coordinator(CoordinatorType::Group, group);
        let committed = self.call(to, versions, &request, |response| {
            let results: Vec<_> = response.topics.iter().flat_map(|topic| &topic.partitions).collect();
            if results.len() < offsets.len() {
                return Err(Refusal::missing(format_args!("group {group}: {topic}")));
            }
            results.iter().try_for_each(|result| {
                Refusal::check(result.error_code, format_args!("group {group}: {topic}-{}", result.partition_index))
            })
        });
        committed.await
    }
}

/// With `is_stable`, the coordinator returns `UnstableOffsetCommit` while a transaction may change the offset.
pub(crate) async fn fetch_offset(
    client: &KafkaClient,
    group: &str,
    topic: &str,
    partition: PartitionIndex,
    is_stable: bool,
) -> Result<CommittedOffset, ClientError> {
    let requested = OffsetFetchRequestTopic::default().with_name(text(topic).into());
    let requested = requested.with_partition_indexes(vec![partition]);
    let request = OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(Some(vec![requested]));
    let request = request.with_require_stable(is_stable);
    // Since version 8, the request takes a list of groups.
    let committed = client.call(Destination::Coordinator(CoordinatorType::Group, group), 2..=7, &request, |response| {
        Refusal::check(response.error_code, format_args!("group {group}"))?;
        let subject = format_args!("group {group}: {topic}-{partition}");
        let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        let found = found.ok_or_else(|| Refusal::missing(subject))?;
        Refusal::check(found.error_code, subject)?;
        let metadata = found.metadata.as_deref().unwrap_or_default().to_owned();
        Ok(CommittedOffset { partition, offset: found.committed_offset, metadata })
    });
    committed.await
}
