//! The committed offsets of a consumer's group.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};

use super::state::{ConsumerCore, PartitionCursor};
use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::{PartitionName, by_topic};
use crate::routes::{CoordinatorType, Destination};
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;

/// The next offset that a group is to read in a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupPosition {
    pub offset: Offset,
    pub metadata: String,
}

impl ConsumerCore {
    pub fn coordinator(&self) -> Destination<'_> {
        Destination::Coordinator(CoordinatorType::Group, &self.settings.group)
    }

    /// Commits the offsets that `due` selects, if auto-commit is enabled. Offsets that fail to commit remain pending.
    pub async fn auto_commit(&self, client: &KafkaClient, due: fn(&PartitionCursor) -> Option<Offset>) {
        if self.settings.commits_itself {
            let _turn = self.turn.lock().await;
            _ = self.commit(client, &positions(self, due)).await;
        }
    }

    /// Commits offsets as the current group member, or as a non-member if the consumer has not joined. The caller must
    /// hold the `turn` lock.
    pub async fn commit(
        &self,
        client: &KafkaClient,
        offsets: &BTreeMap<PartitionName, GroupPosition>,
    ) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let group = &self.settings.group;
        let names = offsets.keys().cloned().collect::<Vec<_>>();
        let partition = |name: &PartitionName| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(name.partition)
                .with_committed_offset(offsets[name].offset)
                .with_committed_metadata(Some(text(&offsets[name].metadata)))
        };
        let topics = by_topic(&names).map(|(topic, names)| {
            let requested = OffsetCommitRequestTopic::default().with_name(text(topic).into());
            requested.with_partitions(names.iter().map(partition).collect())
        });
        let mut request =
            OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(topics.collect());
        {
            let state = self.state.lock();
            request.generation_id_or_member_epoch = state.generation.unwrap_or(-1);
            request.member_id = text(if state.generation.is_some() { &state.member_id } else { "" });
        }
        let committed = client.call(self.coordinator(), 2..=8, &request, |response| {
            // Do not retry for an unknown partition: a deleted topic would delay every rebalance.
            let mut unknown = Ok(());
            for topic in &response.topics {
                for result in &topic.partitions {
                    let name = PartitionName::new(&topic.name, result.partition_index);
                    match Refusal::check(result.error_code, format_args!("group {group}: {name}")) {
                        Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => unknown = Err(name),
                        checked => checked?,
                    }
                }
            }
            Ok(unknown)
        });
        let unknown = committed.await?;
        unknown.map_err(|PartitionName { topic, partition }| ClientError::NoSuchPartition { topic, partition })?;
        self.change(|state| {
            for (name, position) in offsets {
                state
                    .cursors
                    .entry(name.clone())
                    .and_modify(|it| (it.committed, it.processed_offset) = (Some(position.offset), None));
            }
        });
        Ok(())
    }

    /// Returns the group's committed offsets. Partitions without an offset are omitted.
    pub async fn committed(
        &self,
        partitions: &[PartitionName],
    ) -> Result<BTreeMap<PartitionName, GroupPosition>, ClientError> {
        let group = &self.settings.group;
        let topics = by_topic(partitions).map(|(topic, names)| {
            let requested = OffsetFetchRequestTopic::default().with_name(text(topic).into());
            requested.with_partition_indexes(names.iter().map(|name| name.partition).collect())
        });
        let request =
            OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(Some(topics.collect()));
        let committed = self.fetch_client.call(self.coordinator(), 2..=7, &request, |response| {
            Refusal::check(response.error_code, format_args!("group {group}"))?;
            let mut found = BTreeMap::new();
            for topic in &response.topics {
                for one in &topic.partitions {
                    let name = PartitionName::new(&topic.name, one.partition_index);
                    Refusal::check(one.error_code, format_args!("group {group}: {name}"))?;
                    if one.committed_offset >= 0 {
                        let metadata = one.metadata.as_deref().unwrap_or_default().to_owned();
                        found.insert(name, GroupPosition { offset: one.committed_offset, metadata });
                    }
                }
            }
            Ok(found)
        });
        committed.await
    }
}

/// Returns the offset that `chosen` selects for each partition.
pub(super) fn positions(
    core: &ConsumerCore,
    chosen: fn(&PartitionCursor) -> Option<Offset>,
) -> BTreeMap<PartitionName, GroupPosition> {
    let state = core.state.lock();
    let known = state.cursors.iter().filter_map(|(name, cursor)| Some((name.clone(), chosen(cursor)?)));
    known.map(|(name, offset)| (name, GroupPosition { offset, metadata: String::new() })).collect()
}
