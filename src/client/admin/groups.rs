//! Group administration: lists groups, describes their members and assignments, and deletes them.
//!
//! The coordinator is queried with ConsumerGroupDescribe (KIP-848) first. Groups that this does not describe, because
//! they are classic or the broker is older than Kafka 4, are then queried with DescribeGroups.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId,
    ListGroupsRequest, consumer_group_describe_response as modern, describe_groups_response as classic,
};
use serde::Serialize;

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::PartitionName;
use crate::retry::is_retriable;
use crate::routes::{CoordinatorType, Destination};
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, TOPIC_NAME_LENGTH_MAX};
use ottla_wire::primitives::Cursor;

const GROUPS_PER_REQUEST: usize = 500;
/// The protocol type of consumers.
const CONSUMER: &str = "consumer";
/// The errors that a client gets for a group that it may not describe.
const DENIALS: &[ErrorCode] = &[ErrorCode::GroupAuthorizationFailed, ErrorCode::TopicAuthorizationFailed];

/// The group type, which is the protocol by which members get their assignments.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ListedGroupType {
    /// JoinGroup and SyncGroup: consumers, the workers of Kafka Connect, and others.
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

/// A group of any type, and the broker that coordinates it.
#[derive(Clone, Debug)]
pub struct GroupListing {
    pub id: String,
    pub coordinator: BrokerId,
    /// Such as `consumer`, `connect` or `share`; empty for a group that has only committed offsets.
    pub protocol_type: String,
    pub family: ListedGroupType,
}

/// A group with its members.
#[derive(Clone, Debug)]
pub struct GroupMembership {
    pub listing: GroupListing,
    pub is_classic: bool,
    /// The state as Kafka names it, such as `PreparingRebalance`.
    pub state: String,
    pub assignor: String,
    /// The group epoch and the target assignment epoch. `None` for a classic group.
    pub epochs: Option<(i32, i32)>,
    /// Sorted by id.
    pub members: Vec<MemberDescription>,
}

/// A member of a group.
#[derive(Clone, Default, Debug)]
pub struct MemberDescription {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// True unless the member is known to use the KIP-848 protocol.
    pub is_classic: bool,
    /// The member epoch. `None` in a classic group.
    pub epoch: Option<i32>,
    /// The assigned partitions, sorted. Empty for a member that is not a consumer. In a streams group, these are the
    /// partitions that the member's active tasks read.
    pub assignment: Vec<PartitionName>,
    /// The target assignment of a consumer group member, sorted.
    pub target: Vec<PartitionName>,
}

impl KafkaClient {
    /// The groups of all live brokers that this client may see, sorted by id.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, ClientError> {
        Ok(self.list_group_states().await?.into_iter().map(|(group, _)| group).collect())
    }

    /// Like [`KafkaClient::list_groups`], with each group's state as Kafka names it. The state is `Unknown` before
    /// Kafka 2.6.
    pub async fn list_group_states(&self) -> Result<Vec<(GroupListing, String)>, ClientError> {
        // Each attempt fetches the broker list again, because a broker may have left the cluster.
        self.retry(|| self.list_groups_once()).await
    }

    /// A classic group or a consumer group; `None` if there is no such group.
    pub async fn describe_group(&self, id: &str) -> Result<Option<GroupMembership>, ClientError> {
        self.retry(|| self.describe_group_once(id, &[])).await
    }

    /// A group of any of the four types; `None` if there is no such group.
    pub async fn describe_any_group(&self, id: &str) -> Result<Option<GroupMembership>, ClientError> {
        let described = self.retry(|| async {
            let Some(coordinator) = self.coordinator_of(id, &[]).await? else { return Ok(None) };
            if let Some(group) = self.describe_at(coordinator, &[id], &[]).await?.pop() {
                return Ok(Some(group));
            }
            match unless_unsupported(self.describe_share_group(coordinator, id).await)? {
                Some(group) => Ok(Some(group)),
                None => unless_unsupported(self.describe_streams_group(coordinator, id).await),
            }
        });
        described.await
    }

    /// Describes many groups in few requests, sorted by ID. A group is omitted if it was deleted, or if this client may
    /// not describe it.
    pub async fn describe_groups(&self, groups: &[GroupListing]) -> Result<Vec<GroupMembership>, ClientError> {
        let mut by_coordinator: BTreeMap<BrokerId, Vec<&str>> = BTreeMap::new();
        for group in groups {
            by_coordinator.entry(group.coordinator).or_default().push(&group.id);
        }
        let mut described = Vec::with_capacity(groups.len());
        for (coordinator, ids) in &by_coordinator {
            for ids in ids.chunks(GROUPS_PER_REQUEST) {
                match self.describe_at(*coordinator, ids, DENIALS).await {
                    Ok(found) => described.extend(found),
                    // Some of the groups have moved to another coordinator since they were listed.
                    Err(error) if is_retriable(error.code()) => {
                        for id in ids {
                            described.extend(self.retry(|| self.describe_group_once(id, DENIALS)).await?);
                        }
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        described.sort_by(|a, b| a.listing.id.cmp(&b.listing.id));
        Ok(described)
    }

    /// Deletes a group of any type that has no members, with its offsets.
    pub async fn delete_group(&self, id: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(id))]);
        let deleted = self.call(Destination::Coordinator(CoordinatorType::Group, id), 0..=2, &request, |response| {
            let subject = format_args!("group {id}");
            Refusal::check(response.results.first().ok_or_else(|| Refusal::missing(subject))?.error_code, subject)
        });
        deleted.await
    }

    async fn list_groups_once(&self) -> Result<Vec<(GroupListing, String)>, ClientError> {
        let request = ListGroupsRequest::default();
        let mut groups = BTreeMap::new();
        for broker in self.describe_cluster().await?.brokers {
            let listed = self.attempt(Destination::Node(broker.id), 0..=5, &request, |response| {
                Refusal::check(response.error_code, "groups").map(|()| response.groups)
            });
            for group in listed.await? {
                let id = group.group_id.to_string();
                let protocol_type = group.protocol_type.to_string();
                let family = ListedGroupType::named(&group.group_type).unwrap_or(ListedGroupType::Classic);
                let state = if group.group_state.is_empty() { "Unknown" } else { &group.group_state }.to_owned();
                groups.insert(id.clone(), (GroupListing { id, coordinator: broker.id, protocol_type, family }, state));
            }
        }
        Ok(groups.into_values().collect())
    }

    async fn describe_group_once(
        &self,
        id: &str,
        hidden: &[ErrorCode],
    ) -> Result<Option<GroupMembership>, ClientError> {
        let Some(coordinator) = self.coordinator_of(id, hidden).await? else { return Ok(None) };
        Ok(self.describe_at(coordinator, &[id], hidden).await?.pop())
    }

    /// Finds a group's coordinator. Returns `None` if the request is rejected with one of the `hidden` codes.
    async fn coordinator_of(&self, id: &str, hidden: &[ErrorCode]) -> Result<Option<BrokerId>, ClientError> {
        let request = FindCoordinatorRequest::default().with_key(text(id));
        let coordinator = self.attempt(Destination::Any, 1..=3, &request, |response| {
            Ok(is_visible(response.error_code, id, hidden)?.then_some(BrokerId(response.node_id.0)))
        });
        coordinator.await
    }

    /// Queries one coordinator, without retries. Groups that it rejects with one of the `hidden` codes are omitted.
    async fn describe_at(
        &self,
        coordinator: BrokerId,
        ids: &[&str],
        hidden: &[ErrorCode],
    ) -> Result<Vec<GroupMembership>, ClientError> {
        let to = Destination::Node(coordinator);
        let ids = ids.iter().map(|id| GroupId(text(id))).collect();
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
        let requested = self.attempt(to, 0..=1, &request, |response| {
            let mut described = Vec::new();
            let mut others = Vec::new();
            for group in response.groups {
                match ErrorCode::from_code(group.error_code) {
                    ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => others.push(group.group_id),
                    _ if is_visible(group.error_code, &group.group_id, hidden)? => {
                        described.push(consumer_protocol_group(&group, coordinator));
                    }
                    _ => {}
                }
            }
            Ok((described, others))
        });
        let (mut described, others) = match requested.await {
            Err(ClientError::NoCommonVersion { .. }) => (Vec::new(), request.group_ids.clone()),
            requested => requested?,
        };
        if others.is_empty() {
            return Ok(described);
        }
        // Up to version 5, a group that does not exist has no error and the state `Dead`.
        let request = DescribeGroupsRequest::default().with_groups(others);
        let requested = self.attempt(to, 0..=5, &request, |response| {
            for group in response.groups {
                if is_visible(group.error_code, &group.group_id, hidden)? && group.group_state.as_str() != "Dead" {
                    described.push(classic_group(&group, coordinator));
                }
            }
            Ok(described)
        });
        requested.await
    }
}

impl ListedGroupType {
    pub const ALL: [ListedGroupType; 4] = [Self::Classic, Self::Consumer, Self::Share, Self::Streams];

    /// Kafka's name for the group type, in lowercase.
    pub fn name(self) -> &'static str {
        ["classic", "consumer", "share", "streams"][self as usize]
    }

    /// Parses the name of a group type, ignoring case.
    pub fn named(name: &str) -> Option<ListedGroupType> {
        ListedGroupType::ALL.into_iter().find(|family| family.name().eq_ignore_ascii_case(name))
    }
}

impl GroupListing {
    /// Creates the listing of a non-classic group, whose protocol type is the name of its group type.
    pub(super) fn of(family: ListedGroupType, id: &str, coordinator: BrokerId) -> GroupListing {
        GroupListing { id: id.to_owned(), coordinator, protocol_type: family.name().to_owned(), family }
    }

    /// True for a group of consumers, and for one that has only committed offsets.
    pub fn is_of_consumers(&self) -> bool {
        self.protocol_type.is_empty() || self.protocol_type == CONSUMER
    }
}

/// Maps two errors to `None`: a broker has no groups of a type that it does not support, and it reports "not found" for
/// a group of another type.
fn unless_unsupported(described: Result<GroupMembership, ClientError>) -> Result<Option<GroupMembership>, ClientError> {
    match described {
        Err(error) if matches!(error.code(), ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) => Ok(None),
        described => described.map(Some),
    }
}

/// Returns false for one of the `hidden` codes, and fails for any other error.
fn is_visible(code: i16, group: &str, hidden: &[ErrorCode]) -> Result<bool, Refusal> {
    if hidden.contains(&ErrorCode::from_code(code)) {
        return Ok(false);
    }
    Refusal::check(code, format_args!("group {group}")).map(|()| true)
}

fn consumer_protocol_group(group: &modern::DescribedGroup, coordinator: BrokerId) -> GroupMembership {
    const CONSUMER_MEMBER_TYPE: i8 = 1;
    let partitions = |assignment: &modern::Assignment| {
        let topics = assignment.topic_partitions.iter();
        topics.flat_map(|topic| partitions_of(&topic.topic_name, &topic.partitions)).collect()
    };
    let members = group.members.iter().map(|member| MemberDescription {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().map(str::to_owned),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        is_classic: member.member_type != CONSUMER_MEMBER_TYPE,
        epoch: Some(member.member_epoch),
        assignment: partitions(&member.assignment),
        target: partitions(&member.target_assignment),
    });
    GroupMembership {
        listing: GroupListing::of(ListedGroupType::Consumer, &group.group_id, coordinator),
        is_classic: false,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        members: sorted(members.collect()),
    }
}

fn classic_group(group: &classic::DescribedGroup, coordinator: BrokerId) -> GroupMembership {
    let protocol_type = group.protocol_type.to_string();
    let members = group.members.iter().map(|member| MemberDescription {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.as_deref().map(str::to_owned),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        is_classic: true,
        assignment: match protocol_type.as_str() {
            CONSUMER => assigned_partitions(&member.member_assignment).unwrap_or_default(),
            _ => Vec::new(),
        },
        ..MemberDescription::default()
    });
    GroupMembership {
        members: sorted(members.collect()),
        listing: GroupListing {
            id: group.group_id.to_string(),
            coordinator,
            protocol_type,
            family: ListedGroupType::Classic,
        },
        is_classic: true,
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        epochs: None,
    }
}

pub(super) fn partitions_of<'a>(topic: &'a str, partitions: &'a [i32]) -> impl Iterator<Item = PartitionName> + 'a {
    partitions.iter().map(move |partition| PartitionName::new(topic, *partition))
}

pub(super) fn sorted(mut members: Vec<MemberDescription>) -> Vec<MemberDescription> {
    members.sort_by(|a, b| a.id.cmp(&b.id));
    for member in &mut members {
        member.assignment.sort();
        member.target.sort();
    }
    members
}

/// The partitions in a `ConsumerProtocolAssignment` of any version. A client wrote it, so it may be malformed.
fn assigned_partitions(assignment: &[u8]) -> Option<Vec<PartitionName>> {
    let mut cursor = Cursor::new(assignment);
    let mut partitions = Vec::new();
    let _version = cursor.i16().ok()?;
    for _ in 0..cursor.i32().ok()? {
        let length = usize::try_from(cursor.i16().ok()?).ok().filter(|length| *length <= TOPIC_NAME_LENGTH_MAX)?;
        let topic = std::str::from_utf8(cursor.take(length).ok()?).ok()?;
        for _ in 0..cursor.i32().ok()? {
            partitions.push(PartitionName::new(topic, cursor.i32().ok()?));
        }
    }
    Some(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_is_read_only_if_it_is_whole() {
        let assignment = [0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 5, 0, 0, 0, 7];
        let expected = vec![PartitionName::new("t", 5), PartitionName::new("t", 7)];
        assert_eq!(assigned_partitions(&assignment), Some(expected));
        assert!((0..assignment.len()).all(|end| assigned_partitions(&assignment[..end]).is_none()));
        assert_eq!(assigned_partitions(&[0, 0, 0x7f, 0xff, 0xff, 0xff]), None);
    }
}
