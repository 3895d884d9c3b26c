//! Share groups (KIP-932): their members, and their start offsets, which have APIs of their own.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::share_group_describe_response::Member;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId,
    ShareGroupDescribeRequest,
};

use super::group_offsets::{GroupPartitionOffset, PartitionCodes, coordinator, partition_codes};
use super::groups::{GroupListing, GroupMembership, ListedGroupType, MemberDescription, partitions_of, sorted};
use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::{PartitionName, by_topic};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::ids::{BrokerId, Offset};
use ottla_wire::bridge;

impl KafkaClient {
    /// Returns the offsets of a group of any type, for the topics that this client may describe.
    pub async fn offsets_of_group(
        &self,
        group: &GroupListing,
    ) -> Result<BTreeMap<PartitionName, GroupPartitionOffset>, ClientError> {
        match group.family {
            ListedGroupType::Share => self.share_offsets(&group.id).await,
            _ => self.committed_offsets(&group.id).await,
        }
    }

    /// The start offsets of a share group, for the topics that this client may describe. A partition that the group
    /// has not begun to read is left out.
    async fn share_offsets(&self, group: &str) -> Result<BTreeMap<PartitionName, GroupPartitionOffset>, ClientError> {
        let requested = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(group).into());
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![requested.with_topics(None)]);
        let described = self.call(coordinator(group), 0..=1, &request, |response| {
            let subject = format_args!("group {group}");
            let found = response.groups.first().ok_or_else(|| Refusal::missing(subject))?;
            Refusal::check_with(found.error_code, subject, found.error_message.as_ref())?;
            let mut offsets = BTreeMap::new();
            for topic in &found.topics {
                for found in &topic.partitions {
                    let partition = PartitionName::new(&topic.topic_name, found.partition_index);
                    Refusal::check(found.error_code, format_args!("group {group}: {partition}"))?;
                    let share_lag = bridge::carried_i64(&found.unknown_tagged_fields, bridge::LAG);
                    let offset = found.start_offset;
                    let share_lag = share_lag.filter(|lag| *lag >= 0);
                    if offset >= 0 {
                        offsets.insert(partition, GroupPartitionOffset { offset, leader_epoch: None, share_lag });
                    }
                }
            }
            Ok(offsets)
        });
        described.await
    }

    /// Sets the start offsets of a share group that has no members. The group forgets which records it has delivered.
    pub async fn alter_share_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<PartitionName, Offset>,
    ) -> Result<PartitionCodes, ClientError> {
        let names: Vec<_> = offsets.keys().cloned().collect();
        let partition = |name: &PartitionName| {
            let requested = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(name.partition);
            requested.with_start_offset(offsets[name])
        };
        let topics = by_topic(&names).map(|(topic, names)| {
            let requested = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(text(topic).into());
            requested.with_partitions(names.iter().map(partition).collect())
        });
        let request = AlterShareGroupOffsetsRequest::default().with_group_id(text(group).into());
        let request = request.with_topics(topics.collect());
        let altered = self.call(coordinator(group), 0..=0, &request, |response| {
            Refusal::check_with(response.error_code, format_args!("group {group}"), response.error_message.as_ref())?;
            let codes = response.responses.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (topic.topic_name.as_str(), it.partition_index, it.error_code))
            });
            partition_codes(group, &names, codes)
        });
        altered.await
    }

    /// Deletes the start offsets of a share group without members, in all partitions of the topics of `names`.
    pub async fn delete_share_offsets(
        &self,
        group: &str,
        names: &[PartitionName],
    ) -> Result<PartitionCodes, ClientError> {
        let topic = |(topic, _)| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(text(topic).into());
        let request = DeleteShareGroupOffsetsRequest::default().with_group_id(text(group).into());
        let request = request.with_topics(by_topic(names).map(topic).collect());
        let deleted = self.call(coordinator(group), 0..=0, &request, |response| {
            Refusal::check_with(response.error_code, format_args!("group {group}"), response.error_message.as_ref())?;
            let topics = response.responses.iter().map(|topic| (topic.topic_name.as_str(), topic.error_code));
            let topics: BTreeMap<_, _> = topics.collect();
            let codes = names.iter().filter_map(|it| Some((&*it.topic, it.partition, *topics.get(&*it.topic)?)));
            partition_codes(group, names, codes)
        });
        deleted.await
    }

    /// Describes a share group by querying one coordinator, without retries.
    pub(super) async fn describe_share_group(&self, at: BrokerId, id: &str) -> Result<GroupMembership, ClientError> {
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(id))]);
        let described = self.attempt(Destination::Node(at), 1..=1, &request, |response| {
            let subject = format_args!("group {id}");
            let group = response.groups.first().ok_or_else(|| Refusal::missing(subject))?;
            Refusal::check_with(group.error_code, subject, group.error_message.as_ref())?;
            Ok(GroupMembership {
                listing: GroupListing::of(ListedGroupType::Share, id, at),
                is_classic: false,
                state: group.group_state.to_string(),
                assignor: group.assignor_name.to_string(),
                epochs: Some((group.group_epoch, group.assignment_epoch)),
                members: sorted(group.members.iter().map(member).collect()),
            })
        });
        described.await
    }
}

fn member(member: &Member) -> MemberDescription {
    let topics = member.assignment.topic_partitions.iter();
    MemberDescription {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        epoch: Some(member.member_epoch),
        assignment: topics.flat_map(|topic| partitions_of(&topic.topic_name, &topic.partitions)).collect(),
        ..MemberDescription::default()
    }
}
