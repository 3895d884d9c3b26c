//! Groups, seen from outside: which exist, their members and assignments, and their committed offsets.
//!
//! A coordinator is asked with ConsumerGroupDescribe (KIP-848) first. What it does not describe so, because the group
//! is classic or the broker is older than Kafka 4, is asked for with DescribeGroups.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest,
    OffsetFetchRequest, consumer_group_describe_response as modern, describe_groups_response as classic,
};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::PartitionName;
use crate::retry::is_retriable;
use crate::routes::{CoordinatorType, Destination};
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, Offset, TOPIC_NAME_LENGTH_MAX};
use ottla_wire::primitives::Cursor;

const GROUPS_A_REQUEST: usize = 500;
/// The protocol type of consumers.
const CONSUMER: &str = "consumer";
/// What a client is told about a group that it may not see.
const DENIALS: &[ErrorCode] = &[ErrorCode::GroupAuthorizationFailed, ErrorCode::TopicAuthorizationFailed];

/// A group of any type, and the broker that coordinates it.
#[derive(Clone, Debug)]
pub struct GroupListing {
    pub id: String,
    pub coordinator: BrokerId,
    /// Such as `consumer`, `connect` or `share`; empty for a group that has only committed offsets.
    pub protocol_type: String,
}

/// A classic group, or a consumer group of KIP-848, with its members.
#[derive(Clone, Debug)]
pub struct GroupMembership {
    pub listing: GroupListing,
    pub is_classic: bool,
    /// Kafka's name, such as `PreparingRebalance`.
    pub state: String,
    pub assignor: String,
    /// Sorted by id.
    pub members: Vec<MemberDescription>,
}

/// A member of a group.
#[derive(Clone, Debug)]
pub struct MemberDescription {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// True unless the member is known to speak the protocol of KIP-848.
    pub is_classic: bool,
    /// Sorted; empty for a member that is no consumer.
    pub assignment: Vec<PartitionName>,
}

impl KafkaClient {
    /// The groups of all live brokers that this client may see, sorted by id.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, ClientError> {
        // Each attempt asks for the brokers again, because one of them may be gone.
        self.retry(|| self.list_groups_once()).await
    }

    /// A classic group or a consumer group; `None` if there is no such group.
    pub async fn describe_group(&self, id: &str) -> Result<Option<GroupMembership>, ClientError> {
        self.retry(|| self.describe_group_once(id, &[])).await
    }

    /// Many groups in few requests, sorted by id. A group is left out if it is gone, or if this client may not see it.
    pub async fn describe_groups(&self, groups: &[GroupListing]) -> Result<Vec<GroupMembership>, ClientError> {
        let mut by_coordinator: BTreeMap<BrokerId, Vec<&str>> = BTreeMap::new();
        for group in groups {
            by_coordinator.entry(group.coordinator).or_default().push(&group.id);
        }
        let mut described = Vec::with_capacity(groups.len());
        for (coordinator, ids) in &by_coordinator {
            for ids in ids.chunks(GROUPS_A_REQUEST) {
                match self.describe_at(*coordinator, ids, DENIALS).await {
                    Ok(found) => described.extend(found),
                    // Some of them have moved since they were listed.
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

    /// All that a group has committed, for the topics that this client may describe.
    pub async fn group_offsets(&self, group: &str) -> Result<BTreeMap<PartitionName, Offset>, ClientError> {
        let request = OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(None);
        // From version 8 on, groups come in a list.
        let fetched = self.call(Destination::Coordinator(CoordinatorType::Group, group), 2..=7, &request, |response| {
            Refusal::check(response.error_code, format_args!("group {group}"))?;
            let mut offsets = BTreeMap::new();
            for topic in &response.topics {
                for found in &topic.partitions {
                    let partition = PartitionName::new(&topic.name, found.partition_index);
                    Refusal::check(found.error_code, format_args!("group {group}: {partition}"))?;
                    if found.committed_offset >= 0 {
                        offsets.insert(partition, found.committed_offset);
                    }
                }
            }
            Ok(offsets)
        });
        fetched.await
    }

    async fn list_groups_once(&self) -> Result<Vec<GroupListing>, ClientError> {
        let (request, mut groups) = (ListGroupsRequest::default(), BTreeMap::new());
        for broker in self.describe_cluster().await?.brokers {
            let listed = self.attempt(Destination::Node(broker.id), 0..=5, &request, |response| {
                Refusal::check(response.error_code, "groups").map(|()| response.groups)
            });
            for group in listed.await? {
                let (id, protocol_type) = (group.group_id.to_string(), group.protocol_type.to_string());
                groups.insert(id.clone(), GroupListing { id, coordinator: broker.id, protocol_type });
            }
        }
        Ok(groups.into_values().collect())
    }

    async fn describe_group_once(
        &self,
        id: &str,
        hidden: &[ErrorCode],
    ) -> Result<Option<GroupMembership>, ClientError> {
        let request = FindCoordinatorRequest::default().with_key(text(id));
        let coordinator = self.attempt(Destination::Any, 1..=3, &request, |response| {
            Ok(is_told(response.error_code, id, hidden)?.then_some(BrokerId(response.node_id.0)))
        });
        let Some(coordinator) = coordinator.await? else { return Ok(None) };
        Ok(self.describe_at(coordinator, &[id], hidden).await?.pop())
    }

    /// Asks one coordinator, once. The groups that it refuses with one of the `hidden` codes are left out.
    async fn describe_at(
        &self,
        coordinator: BrokerId,
        ids: &[&str],
        hidden: &[ErrorCode],
    ) -> Result<Vec<GroupMembership>, ClientError> {
        let to = Destination::Node(coordinator);
        let ids = ids.iter().map(|id| GroupId(text(id))).collect();
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
        let asked = self.attempt(to, 0..=1, &request, |response| {
            let (mut described, mut others) = (Vec::new(), Vec::new());
            for group in response.groups {
                match ErrorCode::from_code(group.error_code) {
                    ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => others.push(group.group_id),
                    _ if is_told(group.error_code, &group.group_id, hidden)? => {
                        described.push(modern_group(&group, coordinator));
                    }
                    _ => {}
                }
            }
            Ok((described, others))
        });
        let (mut described, others) = match asked.await {
            Err(ClientError::NoCommonVersion { .. }) => (Vec::new(), request.group_ids.clone()),
            asked => asked?,
        };
        if others.is_empty() {
            return Ok(described);
        }
        // Up to version 5, a group that does not exist has no error and the state `Dead`.
        let request = DescribeGroupsRequest::default().with_groups(others);
        let asked = self.attempt(to, 0..=5, &request, |response| {
            for group in response.groups {
                if is_told(group.error_code, &group.group_id, hidden)? && group.group_state.as_str() != "Dead" {
                    described.push(classic_group(&group, coordinator));
                }
            }
            Ok(described)
        });
        asked.await
    }
}

impl GroupListing {
    /// True for a group of consumers, and for one that has only committed offsets.
    pub fn is_of_consumers(&self) -> bool {
        self.protocol_type.is_empty() || self.protocol_type == CONSUMER
    }
}

/// False for one of the `hidden` codes; every other error is refused.
fn is_told(code: i16, group: &str, hidden: &[ErrorCode]) -> Result<bool, Refusal> {
    if hidden.contains(&ErrorCode::from_code(code)) {
        return Ok(false);
    }
    Refusal::check(code, format_args!("group {group}")).map(|()| true)
}

fn modern_group(group: &modern::DescribedGroup, coordinator: BrokerId) -> GroupMembership {
    const MODERN_MEMBER: i8 = 1;
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let assignment = topics.flat_map(|topic| {
            topic.partitions.iter().map(move |partition| PartitionName::new(&topic.topic_name, *partition))
        });
        MemberDescription {
            id: member.member_id.to_string(),
            instance_id: member.instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            client_host: member.client_host.to_string(),
            is_classic: member.member_type != MODERN_MEMBER,
            assignment: assignment.collect(),
        }
    });
    GroupMembership {
        listing: GroupListing { id: group.group_id.to_string(), coordinator, protocol_type: CONSUMER.to_owned() },
        is_classic: false,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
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
    });
    GroupMembership {
        members: sorted(members.collect()),
        listing: GroupListing { id: group.group_id.to_string(), coordinator, protocol_type },
        is_classic: true,
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
    }
}

fn sorted(mut members: Vec<MemberDescription>) -> Vec<MemberDescription> {
    members.sort_by(|a, b| a.id.cmp(&b.id));
    members.iter_mut().for_each(|member| member.assignment.sort());
    members
}

/// The partitions in a `ConsumerProtocolAssignment` of any version. A client wrote it, so it may be malformed.
fn assigned_partitions(assignment: &[u8]) -> Option<Vec<PartitionName>> {
    let (mut cursor, mut partitions) = (Cursor::new(assignment), Vec::new());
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
