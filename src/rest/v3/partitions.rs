//! Partitions: their replicas, their offsets and their reassignments.

use std::collections::BTreeMap;

use kafka_protocol::messages::BrokerId as WireBrokerId;
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

use super::call::{CallOutcome, ClusterCall, bad_request, not_found, refused, unknown_topic};
use super::clusters::live_broker;
use super::resources::{ResourceJson, ResourceLink, ResourceList};
use crate::errors::partition_not_found;
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_client::{IsolationLevel, PartitionDescription, PartitionName};
use ottla_web::{ClusterList, WebError};

const PARTITION: &str = "KafkaPartition";
const REPLICA: &str = "KafkaReplica";
const REASSIGNMENT: &str = "KafkaReassignment";
/// The special timestamps that request the start and the end of a partition.
const LOG_START: i64 = -2;
pub(super) const LOG_END: i64 = -1;
/// The only `offset_type`.
const BOTH_ENDS: &str = "earliest_and_latest";

pub(super) async fn list(call: ClusterCall) -> CallOutcome {
    let topic = call.topic(false).await?;
    let list = ResourceList::new(PARTITION, &call.cluster.one("topic", &topic.name).below("partitions"));
    Ok(list.into_response(topic.partitions.iter().map(|it| partition(&call, &topic.name, it))))
}

pub(super) async fn describe(call: ClusterCall) -> CallOutcome {
    Ok(partition(&call, call.name("topic"), &partition_from_path(&call).await?).into_response())
}

pub(super) async fn describe_offsets(call: ClusterCall) -> CallOutcome {
    let topic = call.name("topic");
    let index = call.number("partition")?;
    if let Some(other) = call.request.query.get("offset_type").filter(|given| *given != BOTH_ENDS) {
        return Err(bad_request(format_args!("offset_type:{other} is invalid")));
    }
    call.topic(false).await?.partition(index).ok_or_else(|| partition_not_found(topic, index))?;
    let link = call.cluster.partition(topic, index);
    let link = ResourceLink { url: link.below("offset"), crn: format!("{}/offset_type={BOTH_ENDS}", link.crn) };
    let mut response = of_partition(&call, "KafkaPartitionWithOffsets", &link, topic, index);
    for (name, end) in [("earliest_offset", LOG_START), ("latest_offset", LOG_END)] {
        let requested = BTreeMap::from([(PartitionName::new(topic, index), end)]);
        let found = call.client.offsets_at(&requested, IsolationLevel::Everything).await.into_values().next();
        response = response.with(name, found.ok_or_else(unknown_topic)?.map_err(refused)?);
    }
    Ok(response.into_response())
}

pub(super) async fn list_replicas(call: ClusterCall) -> CallOutcome {
    let topic = call.name("topic");
    let found = partition_from_path(&call).await?;
    let list = ResourceList::new(REPLICA, &call.cluster.partition(topic, found.index).below("replicas"));
    Ok(list.into_response(found.replicas.iter().map(|broker| replica(&call, topic, &found, *broker))))
}

pub(super) async fn describe_replica(call: ClusterCall) -> CallOutcome {
    let broker = BrokerId(call.number("broker")?);
    let found = partition_from_path(&call).await?;
    if !found.replicas.contains(&broker) {
        return Err(not_found());
    }
    Ok(replica(&call, call.name("topic"), &found, broker).into_response())
}

/// Lists a broker's replicas, limited to the topics that the caller may describe.
pub(super) async fn list_replicas_of_broker(call: ClusterCall) -> CallOutcome {
    let broker = live_broker(&call).await?.id;
    let memory = call.request.caller.reserve_list(ClusterList::Topics).await?;
    let list = ResourceList::new(REPLICA, &call.cluster.broker(broker).below("partition-replicas"));
    let topics = call.client.describe_topics(None, false).await.map_err(refused)?;
    let partitions = topics.into_iter().flat_map(|topic| std::iter::repeat(topic.name).zip(topic.partitions));
    let hosted = partitions.filter(move |(_, partition)| partition.replicas.contains(&broker));
    Ok(list.stream(hosted.map(move |(topic, partition)| replica(&call, &topic, &partition, broker)), memory))
}

/// Lists the reassignments of one topic or of all topics. Confluent's lists use `reassignments` in their links,
/// although no route has that plural.
pub(super) async fn list_reassignments(call: ClusterCall) -> CallOutcome {
    let wanted = call.parameter("topic");
    let url = call.cluster.one("topic", wanted.unwrap_or("-")).below("partitions/-/reassignments");
    let mut list = ResourceList::new(REASSIGNMENT, &url);
    for (topic, mut ongoing) in call.client.reassignments().await.map_err(refused)? {
        if wanted.is_none_or(|wanted| wanted == topic) {
            ongoing.sort_by_key(|it| it.partition_index);
            list.extend(ongoing.iter().map(|it| reassignment(&call, &topic, it, "reassignments")));
        }
    }
    Ok(list.into_response([]))
}

pub(super) async fn describe_reassignment(call: ClusterCall) -> CallOutcome {
    let topic = call.name("topic");
    let index = call.number("partition")?;
    let ongoing = call.client.reassignments().await.map_err(refused)?.remove(topic).unwrap_or_default();
    let found = ongoing.iter().find(|it| it.partition_index == index).ok_or_else(not_found)?;
    Ok(reassignment(&call, topic, found, "reassignment").into_response())
}

/// Describes the partition in the path.
async fn partition_from_path(call: &ClusterCall) -> Result<PartitionDescription, WebError> {
    let topic = call.name("topic");
    let index = call.number("partition")?;
    let missing = || WebError::new(404, format!("Partition {index} of topic {topic} could not be found."));
    call.topic(false).await?.partition(index).cloned().ok_or_else(missing)
}

fn partition(call: &ClusterCall, topic: &str, partition: &PartitionDescription) -> ResourceJson {
    let link = call.cluster.partition(topic, partition.index);
    of_partition(call, PARTITION, &link, topic, partition.index)
        .link("leader", partition.leader.map(|leader| link.one("replica", leader).url))
        .link("replicas", link.below("replicas"))
        .link("reassignment", link.below("reassignment"))
}

fn replica(call: &ClusterCall, topic: &str, partition: &PartitionDescription, broker: BrokerId) -> ResourceJson {
    let link = call.cluster.partition(topic, partition.index).one("replica", broker);
    of_partition(call, REPLICA, &link, topic, partition.index)
        .with("broker_id", broker.0)
        .with("is_leader", partition.leader == Some(broker))
        .with("is_in_sync", partition.isr.contains(&broker))
        .link("broker", call.cluster.broker(broker).url)
}

fn reassignment(call: &ClusterCall, topic: &str, ongoing: &OngoingPartitionReassignment, name: &str) -> ResourceJson {
    let link = call.cluster.partition(topic, ongoing.partition_index);
    let ids = |brokers: &[WireBrokerId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
    of_partition(call, REASSIGNMENT, &link.part(name), topic, ongoing.partition_index)
        .with("adding_replicas", ids(&ongoing.adding_replicas))
        .with("removing_replicas", ids(&ongoing.removing_replicas))
        .link("replicas", link.below("replicas"))
}

fn of_partition(
    call: &ClusterCall,
    kind: &str,
    link: &ResourceLink,
    topic: &str,
    index: PartitionIndex,
) -> ResourceJson {
    call.resource(kind, link).with("topic_name", topic).with("partition_id", index)
}
