//! All that many groups have committed, with leader epochs and metadata: for copying and comparing it.
//!
//! Invariant: asking makes no group. Each group has an outcome of its own.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};

use super::group_offsets::coordinator;
use super::groups::{GroupFamily, GroupListing};
use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::PartitionName;
use crate::retry::is_retriable;
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;

const GROUPS_AT_ONCE: usize = 64;

/// What a group has committed for a partition. Of a share group it is the start offset alone.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StoredCommit {
    pub offset: Offset,
    pub leader_epoch: Option<i32>,
    pub metadata: String,
}

/// What a group has committed, for the topics that the client may describe.
pub type StoredCommits = BTreeMap<PartitionName, StoredCommit>;

impl KafkaClient {
    /// The commits of groups of any type, in the order of `groups`. A group that has offsets for one of the `stable`
    /// topics in an open transaction fails with `UnstableOffsetCommit`; such offsets for other topics are left out.
    /// That needs Kafka 2.5.
    pub async fn commits_of_groups(
        &self,
        groups: &[GroupListing],
        stable: &BTreeSet<String>,
    ) -> Vec<Result<StoredCommits, ClientError>> {
        let mut found = Vec::with_capacity(groups.len());
        for groups in groups.chunks(GROUPS_AT_ONCE) {
            let asked: Vec<_> = groups.iter().map(|group| self.commits_of(group, stable)).collect();
            found.extend(join_all(asked).await);
        }
        found
    }

    async fn commits_of(&self, group: &GroupListing, stable: &BTreeSet<String>) -> Result<StoredCommits, ClientError> {
        if group.family == GroupFamily::Share {
            let starts = self.offsets_of_group(group).await?.into_iter();
            let commit = |offset| StoredCommit { offset, ..StoredCommit::default() };
            return Ok(starts.map(|(name, kept)| (name, commit(kept.offset))).collect());
        }
        let request = OffsetFetchRequest::default().with_group_id(text(&group.id).into()).with_topics(None);
        let request = request.with_require_stable(!stable.is_empty());
        // From version 8 on, groups come in a list.
        let versions = if stable.is_empty() { 2..=7 } else { 7..=7 };
        let read = |mut response: OffsetFetchResponse| {
            for topic in response.topics.iter_mut().filter(|topic| !stable.contains(topic.name.as_str())) {
                topic.partitions.retain(|found| found.error_code != ErrorCode::UnstableOffsetCommit.code());
            }
            stored_commits(&group.id, &response)
        };
        // The listing names the coordinator, which saves a FindCoordinator for each group.
        match self.attempt(Destination::Node(group.coordinator), versions.clone(), &request, read).await {
            Err(error) if is_retriable(error.code()) => {
                self.call(coordinator(&group.id), versions, &request, read).await
            }
            outcome => outcome,
        }
    }
}

/// The offsets in the response about one group.
pub(super) fn stored_commits(group: &str, response: &OffsetFetchResponse) -> Result<StoredCommits, Refusal> {
    Refusal::check(response.error_code, format_args!("group {group}"))?;
    let mut commits = BTreeMap::new();
    for topic in &response.topics {
        for found in &topic.partitions {
            let partition = PartitionName::new(&topic.name, found.partition_index);
            Refusal::check(found.error_code, format_args!("group {group}: {partition}"))?;
            let (offset, epoch) = (found.committed_offset, found.committed_leader_epoch);
            if offset >= 0 {
                let metadata = found.metadata.as_deref().unwrap_or_default().to_owned();
                commits
                    .insert(partition, StoredCommit { offset, leader_epoch: (epoch >= 0).then_some(epoch), metadata });
            }
        }
    }
    Ok(commits)
}
