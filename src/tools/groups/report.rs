//! The full report on a group: its members from the Admin API, combined with its coordinator's diagnostics. If the
//! coordinator provides none, the offset lag comes from the Admin API too.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use super::choice::{find_topic_by_name, partition_list};
use super::reset::LOG_END;
use ottla_admin::delays::ShareRetries;
use ottla_admin::groups::{GroupDetails, GroupLag, GroupOverview, GroupPartitionLag, LagTrend, Rebalance};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, Offset, PartitionIndex, WallMillis};
use ottla_base::phrases::counted;
use ottla_client::diagnostics::{FrequentKey, share_retries};
use ottla_client::{
    ClientError, GroupMembership, GroupPartitionOffset, IsolationLevel, KafkaClient, MemberDescription, PartitionName,
};

/// The number of groups that are queried concurrently.
const GROUPS_AT_ONCE: usize = 16;
/// The maximum number of topics in an overview, the same as in a coordinator's overview.
const TOPICS_NAMED: usize = 20;

type RetainedOffsets = BTreeMap<PartitionName, GroupPartitionOffset>;

/// The full report on one group.
#[derive(Debug, Serialize)]
pub struct GroupReport {
    #[serde(flatten)]
    pub overview: GroupOverview,
    pub coordinator: BrokerId,
    /// Empty if the coordinator does not report it.
    pub assignor: String,
    /// Sorted by id.
    pub assignments: Vec<ReportedMember>,
    /// The partitions that have committed offsets or are assigned, sorted.
    pub partitions: Vec<ReportedPartition>,
    /// The number of partitions that did not fit into the coordinator's response.
    pub partitions_left_out: usize,
    /// Newest first.
    pub rebalances: Vec<Rebalance>,
    /// The start of the rebalance history; `None` if the coordinator provides no diagnostics.
    pub counted_since_ms: Option<WallMillis>,
    /// Set only for a share group, and only if the brokers report retries.
    pub retries: Option<ShareRetries>,
    /// Set it from [`GroupReport::sample_keys`] to have the findings name a hot key.
    #[serde(skip)]
    pub backlog_keys: BacklogKeys,
}

/// The result of sampling the unread records of the partition with the most lag.
#[derive(Default, Debug)]
pub enum BacklogKeys {
    /// No sample was needed, or no key stands out.
    #[default]
    NoHotKey,
    Hot(FrequentKey),
    Denied,
    Failed(String),
}

/// A group member and its assignment.
#[derive(Debug, Serialize)]
pub struct ReportedMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// The assigned partitions, such as `orders:0,1 payments:3`.
    pub assignment: String,
    pub partition_count: usize,
}

/// A partition and the group's progress in it.
#[derive(Debug, Serialize)]
pub struct ReportedPartition {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The committed offset, or the start offset for a share group.
    pub committed: Option<Offset>,
    pub end: Option<Offset>,
    pub lag: GroupLag,
    /// The members that consume the partition, as indexes into [`GroupReport::assignments`]. Only a share group has
    /// several.
    pub readers: Vec<usize>,
}

impl GroupReport {
    /// `None` if there is no such group.
    pub async fn of(client: &KafkaClient, id: &str) -> Result<Option<GroupReport>, ClientError> {
        let Some(mut report) = GroupReport::from_commits(client, id).await? else { return Ok(None) };
        if report.overview.group_type == "share" && report.counted_since_ms.is_some() {
            report.retries = share_retries(client, id).await.ok();
        }
        let name = |partition: &ReportedPartition| PartitionName::new(&partition.topic, partition.partition);
        let uncommitted: Vec<_> =
            report.partitions.iter_mut().filter(|partition| partition.committed.is_none()).collect();
        let names: Vec<_> = uncommitted.iter().map(|partition| name(partition)).collect();
        let ends = log_ends(client, names.iter()).await.unwrap_or_default();
        uncommitted.into_iter().for_each(|partition| partition.end = ends.get(&name(partition)).copied());
        Ok(Some(report))
    }

    /// The number of assigned partitions that may have records, but have no committed offset to compute the lag from.
    pub fn unknown_lags(&self) -> usize {
        self.partitions.iter().filter(|partition| partition.committed.is_none() && partition.end != Some(0)).count()
    }

    async fn from_commits(client: &KafkaClient, id: &str) -> Result<Option<GroupReport>, ClientError> {
        let Some(group) = client.describe_any_group(id).await? else { return Ok(None) };
        match client.group_facts(id).await {
            Err(error) if error.lacks_facts() => {}
            details => return Ok(details?.map(|details| GroupReport::joined(group, details))),
        }
        let offsets = client.offsets_of_group(&group.listing).await?;
        let details = fallback_details(&group, &offsets, &log_ends(client, offsets.keys()).await?);
        Ok(Some(GroupReport { counted_since_ms: None, ..GroupReport::joined(group, details) }))
    }

    /// The topics that the group consumes or has offsets for, sorted.
    pub fn topics(&self) -> Vec<&str> {
        let read = self.partitions.iter().map(|partition| &partition.topic).chain(&self.overview.topics);
        Vec::from_iter(read.map(String::as_str).collect::<BTreeSet<_>>())
    }

    /// The name of the member that reads a partition, or how many do; `None` if none does.
    pub fn consumers_of(&self, partition: &ReportedPartition) -> Option<String> {
        match partition.readers[..] {
            [] => None,
            [place] => Some(self.assignments.get(place)?.name().to_owned()),
            _ => Some(counted(partition.readers.len(), "member")),
        }
    }

    fn joined(group: GroupMembership, details: GroupDetails) -> GroupReport {
        let mut partitions = BTreeMap::new();
        for GroupPartitionLag { topic, partition, committed, end, lag } in details.partitions {
            let name = PartitionName::new(&topic, partition);
            let committed = Some(committed);
            partitions.insert(name, ReportedPartition { topic, partition, committed, end, lag, readers: Vec::new() });
        }
        for (place, member) in group.members.iter().enumerate() {
            for name in &member.assignment {
                // A partition that was omitted from the response would appear to have no committed offset.
                if details.partitions_left_out == 0 || partitions.contains_key(name) {
                    partitions.entry(name.clone()).or_insert_with(|| uncommitted(name)).readers.push(place);
                }
            }
        }
        GroupReport {
            overview: GroupOverview { state: group.state, members: group.members.len(), ..details.overview },
            coordinator: group.listing.coordinator,
            assignor: group.assignor,
            assignments: group.members.into_iter().map(reported).collect(),
            partitions: partitions.into_values().collect(),
            partitions_left_out: details.partitions_left_out,
            rebalances: details.rebalances,
            counted_since_ms: Some(details.counted_since_ms),
            retries: None,
            backlog_keys: BacklogKeys::default(),
        }
    }
}

impl ReportedPartition {
    /// The partition's name, such as `orders-3`.
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

impl ReportedMember {
    /// The member's display name: its `group.instance.id`, or else its `client.id`, or else its member ID.
    pub fn name(&self) -> &str {
        self.instance_id.iter().chain([&self.client_id]).find(|name| !name.is_empty()).unwrap_or(&self.member_id)
    }
}

/// The fallback for [`KafkaClient::group_overviews`] on a cluster without Ottla's diagnostics, with the fields that the
/// Admin API provides. Queries every group.
pub async fn overviews_by_admin_api(
    client: &KafkaClient,
    topic: Option<&str>,
) -> Result<Vec<GroupOverview>, ClientError> {
    let requested = stream::iter(client.list_groups().await?).map(|listed| async move {
        let mut group = match client.describe_any_group(&listed.id).await {
            Ok(Some(group)) => group,
            Err(error) if !is_denial(error.code()) => return Err(error),
            _ => return Ok(None),
        };
        let mut offsets = client.offsets_of_group(&group.listing).await?;
        if let Some(topic) = topic {
            offsets.retain(|name, _| name.topic == topic);
            group.members.iter_mut().for_each(|member| member.assignment.retain(|name| name.topic == topic));
        }
        Ok(Some((group, offsets)))
    });
    let groups: Vec<_> = requested.buffered(GROUPS_AT_ONCE).try_collect().await?;
    let ends = log_ends(client, groups.iter().flatten().flat_map(|(_, offsets)| offsets.keys())).await?;
    let overviews = groups.iter().flatten().map(|(group, offsets)| fallback_details(group, offsets, &ends).overview);
    Ok(overviews.filter(|overview| topic.is_none() || overview.topic_count > 0).collect())
}

/// The high watermarks of the given partitions, omitting those without a leader.
pub async fn log_ends(
    client: &KafkaClient,
    names: impl IntoIterator<Item = &PartitionName>,
) -> Result<BTreeMap<PartitionName, Offset>, ClientError> {
    let mut times: BTreeMap<_, _> = names.into_iter().map(|name| (name.clone(), LOG_END)).collect();
    let mut topics: Vec<_> = times.keys().map(|name| name.topic.as_str()).collect();
    topics.dedup();
    let topics = client.describe_topics(Some(&topics), false).await?;
    let leader = |name: &PartitionName| find_topic_by_name(&topics, &name.topic)?.partition(name.partition)?.leader;
    times.retain(|name, _| leader(name).is_some());
    client
        .offsets_at(&times, IsolationLevel::Everything)
        .await
        .into_iter()
        .map(|(name, end)| Ok((name, end?)))
        .collect()
}

fn fallback_details(
    group: &GroupMembership,
    offsets: &RetainedOffsets,
    ends: &BTreeMap<PartitionName, Offset>,
) -> GroupDetails {
    let partitions = offsets.iter().map(|(name, kept)| {
        let committed = kept.offset;
        let end = ends.get(name).copied();
        let lag = fallback_lag(kept.share_lag.or(end.map(|end| end.saturating_sub(committed).max(0))));
        GroupPartitionLag { topic: name.topic.clone(), partition: name.partition, committed, end, lag }
    });
    let partitions: Vec<_> = partitions.collect();
    let sum = partitions.iter().try_fold(0_i64, |sum, partition| Some(sum.saturating_add(partition.lag.offsets?)));
    let read = offsets.keys().chain(group.members.iter().flat_map(|member| &member.assignment));
    let topics: BTreeSet<_> = read.map(|name| &name.topic).collect();
    let overview = GroupOverview {
        group: group.listing.id.clone(),
        group_type: group.listing.family.name().to_owned(),
        protocol_type: group.listing.protocol_type.clone(),
        state: group.state.clone(),
        members: group.members.len(),
        topic_count: topics.len(),
        topics: topics.into_iter().take(TOPICS_NAMED).cloned().collect(),
        lag: fallback_lag(sum.filter(|_| !partitions.is_empty())),
        recent_rebalances: 0,
        last_rebalance_ms: None,
    };
    GroupDetails { overview, partitions, partitions_left_out: 0, rebalances: Vec::new(), counted_since_ms: 0 }
}

fn fallback_lag(offsets: Option<i64>) -> GroupLag {
    let trend = if offsets == Some(0) { LagTrend::CaughtUp } else { LagTrend::Unknown };
    GroupLag { offsets, trend, ..GroupLag::default() }
}

fn is_denial(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::GroupAuthorizationFailed | ErrorCode::TopicAuthorizationFailed)
}

fn uncommitted(name: &PartitionName) -> ReportedPartition {
    let topic = name.topic.clone();
    let partition = name.partition;
    let lag = GroupLag::default();
    ReportedPartition { topic, partition, committed: None, end: None, lag, readers: Vec::new() }
}

fn reported(member: MemberDescription) -> ReportedMember {
    ReportedMember {
        member_id: member.id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        // Brokers report the host in Java's address format, with a leading slash.
        host: member.client_host.trim_start_matches('/').to_owned(),
        assignment: partition_list(&member.assignment, " "),
        partition_count: member.assignment.len(),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use ottla_client::{GroupListing, ListedGroupType};

    /// A group with one member, which reads partitions 1 and 2. Each of `offsets` is a committed offset and an end.
    pub(in crate::groups) fn report(offsets: &[(Offset, Option<Offset>)]) -> GroupReport {
        let name = |index| PartitionName::new("t", index);
        let id = "g".into();
        let protocol_type = "consumer".into();
        let family = ListedGroupType::Classic;
        let group = GroupMembership {
            listing: GroupListing { id, coordinator: BrokerId(1), protocol_type, family },
            is_classic: true,
            state: "Stable".into(),
            assignor: "range".into(),
            epochs: None,
            members: vec![MemberDescription { assignment: vec![name(1), name(2)], ..MemberDescription::default() }],
        };
        let kept = |offset| GroupPartitionOffset { offset, leader_epoch: None, share_lag: None };
        let ends = (0..).zip(offsets).filter_map(|(index, (_, end))| Some((name(index), (*end)?))).collect();
        let offsets = (0..).zip(offsets).map(|(index, (offset, _))| (name(index), kept(*offset))).collect();
        let details = fallback_details(&group, &offsets, &ends);
        GroupReport::joined(group, details)
    }

    #[test]
    fn a_partition_is_shown_if_it_is_assigned_or_has_an_offset() {
        let report = report(&[(3, Some(10)), (12, Some(10))]);
        let rows: Vec<_> =
            report.partitions.iter().map(|it| (it.committed, it.lag.offsets, it.readers.len())).collect();
        assert_eq!(rows, [(Some(3), Some(7), 0), (Some(12), Some(0), 1), (None, None, 1)]);
        assert_eq!((report.overview.lag.offsets, report.assignments[0].assignment.as_str()), (Some(7), "t:1,2"));
    }

    #[test]
    fn the_lag_of_a_group_is_not_guessed() {
        assert_eq!(report(&[(3, Some(10)), (3, None)]).overview.lag.offsets, None);
        assert_eq!(report(&[]).overview.lag.offsets, None);
    }
}
