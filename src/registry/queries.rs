//! The registry's requests to Kafka that no other client sends.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, DescribeGroupsRequest, ListOffsetsRequest};

use ottla_base::ids::Offset;
use ottla_client::{ClientError, CoordinatorType, Destination, KafkaClient, Refusal, Visible, text};

/// The last stable offset of the first partition.
pub(crate) async fn stable_end(client: &KafkaClient, topic: &str) -> Result<Offset, ClientError> {
    let latest = ListOffsetsPartition::default().with_timestamp(-1);
    let asked = ListOffsetsTopic::default().with_name(text(topic).into()).with_partitions(vec![latest]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked]);
    let request = request.with_isolation_level(Visible::Committed as i8);
    let listed = client.call(Destination::Leader(topic, 0), 5..=9, &request, |response| {
        let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        let found = found.ok_or_else(|| Refusal::missing(topic))?;
        Refusal::check(found.error_code, topic).map(|()| found.offset)
    });
    listed.await
}

/// Succeeds if the controller has no such topic.
pub(crate) async fn check_absent(client: &KafkaClient, topic: &str) -> Result<(), ClientError> {
    let asked = CreatableTopic::default().with_name(text(topic).into()).with_num_partitions(1);
    let request = CreateTopicsRequest::default().with_topics(vec![asked.with_replication_factor(1)]);
    let request = request.with_validate_only(true).with_timeout_ms(2000);
    let checked = client.call(Destination::Any, 4..=5, &request, |response| {
        let found = response.topics.first().ok_or_else(|| Refusal::missing(topic))?;
        Refusal::check_with(found.error_code, topic, found.error_message.as_ref())
    });
    checked.await
}

/// True if a classic group has members.
pub(crate) async fn has_members(client: &KafkaClient, group: &str) -> Result<bool, ClientError> {
    let request = DescribeGroupsRequest::default().with_groups(vec![text(group).into()]);
    // From version 6 on, a group that does not exist is an error.
    let described = client.call(Destination::Coordinator(CoordinatorType::Group, group), 0..=5, &request, |response| {
        let found = response.groups.first().ok_or_else(|| Refusal::missing(group))?;
        Refusal::check(found.error_code, format_args!("group {group}")).map(|()| !found.members.is_empty())
    });
    described.await
}
