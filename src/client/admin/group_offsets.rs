//! Reads and changes the offsets of a classic, consumer or streams group, from a client that is not a member.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};

use super::commits::{StoredCommit, StoredCommits, stored_commits};
use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::{PartitionName, by_topic};
use crate::retry::is_retriable;
use crate::routes::{CoordinatorType, Destination};
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;

/// A group's position in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupPartitionOffset {
    /// The committed offset, or the start offset of a share group.
    pub offset: Offset,
    pub leader_epoch: Option<i32>,
    /// The number of records that a share group has yet to complete. Reported since Kafka 4.2.
    pub share_lag: Option<i64>,
}

/// The per-partition result of a change. A coordinator may accept some partitions and reject others.
pub type PartitionCodes = BTreeMap<PartitionName, ErrorCode>;

impl KafkaClient {
    /// Returns all of a group's committed offsets, for the topics that this client may describe.
    pub async fn group_offsets(&self, group: &str) -> Result<BTreeMap<PartitionName, Offset>, ClientError> {
        Ok(self.committed_offsets(group).await?.into_iter().map(|(name, kept)| (name, kept.offset)).collect())
    }

    /// As [`KafkaClient::group_offsets`], with the leader epochs.
    pub async fn committed_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<PartitionName, GroupPartitionOffset>, ClientError> {
        let request = OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(None);
        // Since version 8, the request takes a list of groups.
        let commits = self.call(coordinator(group), 2..=7, &request, |response| stored_commits(group, &response));
        let kept = |it: StoredCommit| GroupPartitionOffset {
            offset: it.offset,
            leader_epoch: it.leader_epoch,
            share_lag: None,
        };
        Ok(commits.await?.into_iter().map(|(name, commit)| (name, kept(commit))).collect())
    }

    /// Commits offsets in one request, for a group without members. A group that does not exist is created.
    pub async fn alter_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<PartitionName, Offset>,
    ) -> Result<PartitionCodes, ClientError> {
        let commit = |(name, offset): (&PartitionName, &Offset)| {
            (name.clone(), StoredCommit { offset: *offset, ..StoredCommit::default() })
        };
        self.alter_commits(group, &offsets.iter().map(commit).collect()).await
    }

    /// As [`KafkaClient::alter_offsets`], with leader epochs and metadata.
    pub async fn alter_commits(&self, group: &str, commits: &StoredCommits) -> Result<PartitionCodes, ClientError> {
        let names: Vec<_> = commits.keys().cloned().collect();
        let partition = |name: &PartitionName| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(name.partition)
                .with_committed_offset(commits[name].offset)
                .with_committed_leader_epoch(commits[name].leader_epoch.unwrap_or(-1))
                .with_committed_metadata(Some(text(&commits[name].metadata)))
        };
        let topics = by_topic(&names).map(|(topic, names)| {
            let requested = OffsetCommitRequestTopic::default().with_name(text(topic).into());
            requested.with_partitions(names.iter().map(partition).collect())
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(text(group).into())
            .with_generation_id_or_member_epoch(-1)
            .with_topics(topics.collect());
        let altered = self.call(coordinator(group), 2..=8, &request, |response| {
            let codes = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (topic.name.as_str(), it.partition_index, it.error_code))
            });
            partition_codes(group, &names, codes)
        });
        altered.await
    }

    /// Deletes committed offsets. Partitions of a topic that a member is consuming fail with `GroupSubscribedToTopic`.
    pub async fn delete_offsets(&self, group: &str, names: &[PartitionName]) -> Result<PartitionCodes, ClientError> {
        let partition =
            |name: &PartitionName| OffsetDeleteRequestPartition::default().with_partition_index(name.partition);
        let topics = by_topic(names).map(|(topic, names)| {
            let requested = OffsetDeleteRequestTopic::default().with_name(text(topic).into());
            requested.with_partitions(names.iter().map(partition).collect())
        });
        let request = OffsetDeleteRequest::default().with_group_id(text(group).into()).with_topics(topics.collect());
        let deleted = self.call(coordinator(group), 0..=0, &request, |response| {
            Refusal::check(response.error_code, format_args!("group {group}"))?;
            let codes = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (topic.name.as_str(), it.partition_index, it.error_code))
            });
            partition_codes(group, names, codes)
        });
        deleted.await
    }
}

pub(super) fn coordinator(group: &str) -> Destination<'_> {
    Destination::Coordinator(CoordinatorType::Group, group)
}

/// Returns the error code of each partition in `requested`. A retriable error fails the whole response.
pub(super) fn partition_codes<'a>(
    group: &str,
    requested: &[PartitionName],
    answered: impl Iterator<Item = (&'a str, i32, i16)>,
) -> Result<PartitionCodes, Refusal> {
    let answered = answered.map(|(topic, index, code)| (PartitionName::new(topic, index), ErrorCode::from_code(code)));
    let answered: PartitionCodes = answered.collect();
    let outcome = |name: &PartitionName| {
        let subject = format_args!("group {group}: {name}");
        let code = *answered.get(name).ok_or_else(|| Refusal::missing(subject))?;
        if is_retriable(code) && code != ErrorCode::UnknownTopicOrPartition {
            Refusal::check(code.code(), subject)?;
        }
        Ok((name.clone(), code))
    };
    requested.iter().map(outcome).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(answered: &[(i32, ErrorCode)]) -> Result<Vec<ErrorCode>, ErrorCode> {
        let requested = [PartitionName::new("t", 0), PartitionName::new("t", 1)];
        let codes = partition_codes("g", &requested, answered.iter().map(|(index, code)| ("t", *index, code.code())));
        codes.map(|codes| codes.into_values().collect()).map_err(|refusal| refusal.code)
    }

    #[test]
    fn a_partition_keeps_its_own_error_unless_a_retry_may_mend_it() {
        let done = ErrorCode::None;
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let moved = ErrorCode::NotCoordinator;
        assert_eq!(check(&[(1, unknown), (0, done)]), Ok(vec![done, unknown]));
        assert_eq!(check(&[(0, done), (1, moved)]), Err(moved));
        assert_eq!(check(&[(0, done)]), Err(unknown));
    }
}
