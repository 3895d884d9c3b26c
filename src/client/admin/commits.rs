//! All that many groups have committed, with leader epochs and metadata: for copying and comparing it.
//!
//! Invariant: asking makes no group. Each group has an outcome of its own.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kafka_protocol::messages::{ApiKey, OffsetFetchRequest, OffsetFetchResponse};

use super::group_offsets::coordinator;
use super::groups::{GroupFamily, GroupListing};
use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::fetcher::{LATEST, Visible};
use crate::leaders::PartitionName;
use crate::retry::is_retriable;
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;

const GROUPS_AT_ONCE: usize = 64;

/// What a group has committed for a partition. Of a share group it is where the group continues.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StoredCommit {
    pub offset: Offset,
    pub leader_epoch: Option<i32>,
    pub metadata: String,
}

/// What a group has committed, for the topics that the client may describe.
pub type StoredCommits = BTreeMap<PartitionName, StoredCommit>;

/// Where a share group continues in a partition of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SharePosition {
    pub start: Offset,
    /// Completed records after `start`, which are delivered again. If the source reports no lag, the most it can be.
    pub repeats: i64,
}

/// The positions of a share group. Kafka's start offset can lie far before the last acknowledgement, so a group without
/// lag continues at the end.
pub async fn share_positions(
    client: &KafkaClient,
    group: &GroupListing,
) -> Result<BTreeMap<PartitionName, SharePosition>, ClientError> {
    debug_assert!(group.family == GroupFamily::Share);
    let times = client.offsets_of_group(group).await?.into_keys().map(|name| (name, LATEST)).collect();
    // The ends are read first: a lag of 0 then covers everything below them.
    let mut ends = client.offsets_at(&times, Visible::Everything).await;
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
    /// The commits of groups of any type, in the order of `groups`. A group that has offsets for one of the `stable`
    /// topics in an open transaction fails with `UnstableOffsetCommit`; such offsets for other topics are left out.
    /// A broker before Kafka 2.5 cannot tell, and its committed offsets count.
    pub async fn commits_of_groups(
        &self,
        groups: &[GroupListing],
        stable: &BTreeSet<String>,
    ) -> Vec<Result<StoredCommits, ClientError>> {
        let mut found = Vec::with_capacity(groups.len());
        for groups in groups.chunks(GROUPS_AT_ONCE) {
            let requested: Vec<_> = groups.iter().map(|group| self.commits_of(group, stable)).collect();
            found.extend(join_all(requested).await);
        }
        found
    }

    async fn commits_of(&self, group: &GroupListing, stable: &BTreeSet<String>) -> Result<StoredCommits, ClientError> {
        if group.family == GroupFamily::Share {
            let positions = Box::pin(share_positions(self, group)).await?.into_iter();
            let commit = |offset| StoredCommit { offset, ..StoredCommit::default() };
            return Ok(positions.map(|(name, position)| (name, commit(position.start))).collect());
        }
        let request = OffsetFetchRequest::default().with_group_id(text(&group.id).into()).with_topics(None);
        // From version 8 on, groups come in a list.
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

/// The offsets in the response about one group.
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
