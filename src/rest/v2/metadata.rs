//! Metadata about the brokers, topics and partitions that the caller may see.

use std::collections::BTreeMap;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use serde::Serialize;
use serde_json::json;

use super::call::{V2Call, V2Response};
use crate::errors::{kafka_error, partition_not_found};
use ottla_base::ids::check_topic_name;
use ottla_client::{IsolationLevel, PartitionName};
use ottla_web::{ClusterList, WebError};

#[derive(Serialize)]
struct V2Partition {
    partition: i32,
    /// -1 without a leader.
    leader: i32,
    replicas: Vec<V2Replica>,
}

#[derive(Serialize)]
struct V2Replica {
    broker: i32,
    leader: bool,
    in_sync: bool,
}

pub(super) async fn root(call: V2Call) -> V2Response {
    call.json(&json!({}))
}

pub(super) async fn brokers(call: V2Call) -> V2Response {
    let found = call.request.caller.client().metadata(Some(&[])).await.map_err(kafka_error)?;
    call.json(&json!({ "brokers": found.brokers.iter().map(|broker| broker.node_id.0).collect::<Vec<_>>() }))
}

pub(super) async fn topics(call: V2Call) -> V2Response {
    let _memory = call.request.caller.reserve_list(ClusterList::Topics).await?;
    let found = call.request.caller.client().metadata(None).await.map_err(kafka_error)?;
    let shown = found.topics.iter().filter(|topic| !topic.is_internal);
    let mut names: Vec<&str> = shown.filter_map(|topic| Some(topic.name.as_ref()?.as_str())).collect();
    names.sort_unstable();
    call.json(&names)
}

pub(super) async fn topic(call: V2Call) -> V2Response {
    let partitions = partitions_of(&call).await?;
    let name = &call.parameters[0];
    let settings =
        call.request.caller.client().topic_settings(std::slice::from_ref(name)).await.map_err(kafka_error)?;
    let configs: BTreeMap<_, _> = settings.into_values().flatten().map(|it| (it.name, it.value)).collect();
    call.json(&json!({ "name": name, "configs": configs, "partitions": partitions }))
}

pub(super) async fn partitions(call: V2Call) -> V2Response {
    let partitions = partitions_of(&call).await?;
    call.json(&partitions)
}

pub(super) async fn partition(call: V2Call) -> V2Response {
    let partition = partition_in_path(&call).await?;
    call.json(&partition)
}

pub(super) async fn offsets(call: V2Call) -> V2Response {
    let name = PartitionName::new(&call.parameters[0], partition_in_path(&call).await?.partition);
    let client = call.request.caller.client();
    let mut ends = BTreeMap::new();
    for (field, time) in [("beginning_offset", -2), ("end_offset", -1)] {
        for found in
            client.offsets_at(&BTreeMap::from([(name.clone(), time)]), IsolationLevel::Everything).await.into_values()
        {
            ends.insert(field, found.map_err(kafka_error)?);
        }
    }
    call.json(&ends)
}

async fn partition_in_path(call: &V2Call) -> Result<V2Partition, WebError> {
    let wanted = call.partition()?.unwrap_or_default();
    let found = partitions_of(call).await?.into_iter().find(|one| one.partition == wanted);
    found.ok_or_else(|| partition_not_found(&call.parameters[0], wanted))
}

/// The partitions of the topic in the path. For an unknown topic, Confluent's proxy passes on Kafka's error as 40403
/// instead of using its own 40401.
async fn partitions_of(call: &V2Call) -> Result<Vec<V2Partition>, WebError> {
    let name = &call.parameters[0];
    check_topic_name(name).map_err(|why| WebError::new(40002, format!("Topic name is invalid: {why}")))?;
    let found = call.request.caller.client().topic(name).await.map_err(kafka_error)?;
    let found = found.ok_or_else(|| WebError::new(40403, format!("Topic {name} not found.")))?;
    let mut partitions: Vec<_> = found.partitions.iter().map(shown).collect();
    partitions.sort_by_key(|one| one.partition);
    Ok(partitions)
}

fn shown(partition: &MetadataResponsePartition) -> V2Partition {
    let replicas = partition.replica_nodes.iter().map(|broker| V2Replica {
        broker: broker.0,
        leader: *broker == partition.leader_id,
        in_sync: partition.isr_nodes.contains(broker),
    });
    V2Partition { partition: partition.partition_index, leader: partition.leader_id.0, replicas: replicas.collect() }
}
