//! Reads all committed offsets of many groups, with leader epochs and metadata, so that they can be copied and
//! compared.
//!
//! Invariant: a query never creates a group. Each group succeeds or fails independently.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kafka_protocol::messages::{ApiKey, OffsetFetchRequest, OffsetFetchResponse};

use super::group_offsets::coordinator;
use super::groups::{GroupListing, ListedGroupType};
use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::fetcher::{IsolationLevel, LATEST};
use crate::leaders::PartitionName;
use crate::retry::is_retriable;
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;

const CONCURRENT_GROUPS_MAX: usize = 64;

/// A group's committed offset for a partition. For a share group, this is the offset at which the group resumes.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StoredCommit {
    pub offset: Offset,
    pub leader_epoch: Option<i32>,
    pub metadata: String,
}

/// A group's committed offsets, for the topics that the client may describe.
pub type StoredCommits = BTreeMap<PartitionName, StoredCommit>;

/// The position at which a share group resumes in a copy of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SharePosition {
    pub start: Offset,
    /// The number of completed records after `start`, which will be redelivered. An upper bound if the source does not
    /// report the lag.
    pub repeats: i64,
}

/// Returns a share group's positions. Kafka's start offset can be far behind the last acknowledgement, so a group with
/// zero lag resumes at the end offset.
pub async fn share_positions(
    client: &KafkaClient,
    group: &GroupListing,
) -> Result<BTreeMap<PartitionName, SharePosition>, ClientError> {
    debug_assert!(group.family == ListedGroupType::Share);
    let times = client.offsets_of_group(group).await?.into_keys().map(|name| (name, LATEST)).collect();
    // Read the end offsets first, so that a lag of 0 covers everything below them.
    let mut ends = client.offsets_at(&times, IsolationLevel::Everything).await;
    let mut positions = BTreeMap::new();
    for (name, kept) in client.offsets_of_group(group).await? {
        let end = ends.remove(&name).transpose()?.map_or(kept.offset, |end| end.max(kept.offset));
        let position = match kept.share_lag {
            Some(0) => SharePosition { start: end, repeats: 0 },
            lag => SharePosition { start: kept.offset, repeats: (end - kept.offset - lag.unwrap_or(0)).max(0) },
        };
        positions.insert(name, position);
    }
    Ok(positions)
}

impl KafkaClient {
    /// Returns the committed offsets of groups of any type, in the order of `groups`. A group that has offsets for one
    /// of the `stable` topics in an open transaction fails with `UnstableOffsetCommit`; such offsets for other topics
    /// are omitted. A broker before Kafka 2.5 cannot report pending offsets, so its committed offsets are used.
    pub async fn commits_of_groups(
        &self,
        groups: &[GroupListing],
        stable: &BTreeSet<String>,
    ) -> Vec<Result<StoredCommits, ClientError>> {
        let mut found = Vec::with_capacity(groups.len());
        for groups in groups.chunks(CONCURRENT_GROUPS_MAX) {
            let requested: Vec<_> = groups.iter().map(|group| self.commits_of(group, stable)).collect();
            found.extend(join_all(requested).await);
        }
        found
    }

    async fn commits_of(&self, group: &GroupListing, stable: &BTreeSet<String>) -> Result<StoredCommits, ClientError> {
        if group.family == ListedGroupType::Share {
            let positions = Box::pin(share_positions(self, group)).await?.into_iter();
            let commit = |offset| StoredCommit { offset, ..StoredCommit::default() };
            return Ok(positions.map(|(name, position)| (name, commit(position.start))).collect());
        }
        let request = OffsetFetchRequest::default().with_group_id(text(&group.id).into()).with_topics(None);
        // Since version 8, the request takes a list of groups.
        let served = if stable.is_empty() { BTreeMap::new() } else { self.versions(Destination::Any).await? };
        let is_strict = served.get(&(ApiKey::OffsetFetch as i16)).is_some_and(|versions| versions.contains(&7));
        let request = request.with_require_stable(is_strict);
        let versions = if is_strict { 7..=7 } else { 2..=7 };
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

/// Extracts the offsets from the response for one group.
pub(super) fn stored_commits(group: &str, response: &OffsetFetchResponse) -> Result<StoredCommits, Refusal> {
    Refusal::check(response.error_code, format_args!("group {group}"))?;
    let mut commits = BTreeMap::new();
    for topic in &response.topics {
        for found in &topic.partitions {
            let partition = PartitionName::new(&topic.name, found.partition_index);
            Refusal::check(found.error_code, format_args!("group {group}: {partition}"))?;
            let offset = found.committed_offset;
            let epoch = found.committed_leader_epoch;
            if offset >= 0 {
                let metadata = found.metadata.as_deref().unwrap_or_default().to_owned();
                commits
                    .insert(partition, StoredCommit { offset, leader_epoch: (epoch >= 0).then_some(epoch), metadata });
            }
        }
    }
    Ok(commits)
}
