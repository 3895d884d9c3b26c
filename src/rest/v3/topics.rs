//! The handlers that describe, create and delete topics, and add partitions.
//!
//! The controller makes a change, and this node learns of it shortly afterwards. The response waits for that, so that
//! the caller's next request to this node sees the change.

use std::collections::BTreeMap;
use std::time::Duration;

use super::call::{CallOutcome, ClusterCall, refused};
use super::fields::{ObjectFields, parse_integer};
use super::resources::{ResourceJson, ResourceList};
use ottla_base::ids::check_topic_name;
use ottla_client::{NewPartitions, RetryPolicy, TopicDescription, TopicPlan, TopicSize};
use ottla_schemas::json::Json;
use ottla_web::{ClusterList, WebError, WebResponse};

const TOPIC: &str = "KafkaTopic";
const PLAN_FIELDS: &[&str] =
    &["topic_name", "partitions_count", "replication_factor", "replicas_assignments", "configs", "validate_only"];
/// How often and for how long this node is polled until it knows of a change.
const CATCHING_UP: RetryPolicy = RetryPolicy {
    backoff_min: Duration::from_millis(5),
    backoff_max: Duration::from_millis(100),
    timeout: Duration::from_secs(2),
    ..RetryPolicy::DEFAULT
};

/// Internal topics are left out, though each can be described.
pub(super) async fn list(call: ClusterCall) -> CallOutcome {
    let memory = call.request.caller.reserve_list(ClusterList::Topics).await?;
    let topics = call.client.describe_topics(None, requests_operations(&call)).await.map_err(refused)?;
    let list = ResourceList::new(TOPIC, &call.cluster.below("topics"));
    let topics = topics.into_iter().filter(|topic| !topic.is_internal);
    Ok(list.stream(topics.map(move |topic| described(&call, &topic)), memory))
}

pub(super) async fn describe(call: ClusterCall) -> CallOutcome {
    Ok(described(&call, &call.topic(requests_operations(&call)).await?).into_response())
}

pub(super) async fn create(mut call: ClusterCall) -> CallOutcome {
    let mut fields = call.fields(PLAN_FIELDS).await?;
    let plan = plan(&mut fields)?;
    let validate_only = fields.flag("validate_only")?.unwrap_or(false);
    let told = call.client.propose_topic(&plan, validate_only).await.map_err(refused)?;
    let size = told.unwrap_or_else(|| planned_size(&plan));
    if !validate_only {
        await_change(&call, &plan.name, |partitions| partitions > 0).await;
    }
    let location = call.cluster.one("topic", &plan.name).url;
    let created = TopicDescription { name: plan.name, is_internal: false, partitions: vec![], operations: vec![] };
    let status = if validate_only { 200 } else { 201 };
    Ok(topic(&call, &created, size).into_response().with_status(status).with_header("location", &location))
}

pub(super) async fn grow(mut call: ClusterCall) -> CallOutcome {
    let total: i32 = call.fields(&["partitions_count"]).await?.required("partitions_count", ObjectFields::number)?;
    let more = NewPartitions { topic: call.name("topic").to_owned(), total, assignment: None };
    call.client.create_partitions(&[more]).await.map_err(refused)?;
    await_change(&call, call.name("topic"), |partitions| partitions >= total).await;
    let grown = call.topic(false).await?;
    Ok(topic(&call, &grown, TopicSize { partitions: total, ..topic_size(&grown) }).into_response())
}

pub(super) async fn delete(call: ClusterCall) -> CallOutcome {
    call.client.delete_topics(&[call.name("topic").to_owned()]).await.map_err(refused)?;
    await_change(&call, call.name("topic"), |partitions| partitions == 0).await;
    Ok(WebResponse::empty(204))
}

/// Confluent's list spells the parameter in one way, and its single topic in the other.
fn requests_operations(call: &ClusterCall) -> bool {
    ["include_authorized_operations", "includeAuthorizedOperations"].iter().any(|name| call.request.query.flag(name))
}

/// Waits until the partition count known to this node satisfies `is_seen`, or cannot be determined.
async fn await_change(call: &ClusterCall, topic: &str, is_seen: impl Fn(i32) -> bool) {
    let names = [topic];
    let mut backoff = CATCHING_UP.begin(&call.proxy.env);
    while let Ok(found) = call.client.describe_topics(Some(&names), false).await {
        if is_seen(found.first().map_or(0, |topic| topic_size(topic).partitions)) || !backoff.wait().await {
            return;
        }
    }
}

fn plan(fields: &mut ObjectFields) -> Result<TopicPlan, WebError> {
    let name = fields.required("topic_name", ObjectFields::text)?;
    let invalid = |why| WebError::new(42206, format!("Payload error. Invalid topic name. topic_name: {why}"));
    check_topic_name(&name).map_err(invalid)?;
    let partitions = fields.number("partitions_count")?;
    let replicas = fields.number("replication_factor")?;
    let rule = "must map consecutive partition numbers, starting at 0, to arrays of broker IDs";
    let assignment = fields.read("replicas_assignments", rule, assignment)?.unwrap_or_default();
    let mut settings = Vec::new();
    for mut config in fields.objects("configs", &["name", "value"])?.unwrap_or_default() {
        let name = config.required("name", ObjectFields::text)?;
        let null = || WebError::new(40002, format!("Null value not supported for topic configs: {name}"));
        let value = config.text("value")?.ok_or_else(null)?;
        settings.push((name, value));
    }
    // An assignment implies both counts, and the controller rejects a request that also specifies them.
    let (partitions, replicas) = if assignment.is_empty() { (partitions, replicas) } else { (None, None) };
    Ok(TopicPlan { name, partitions, replicas, assignment, settings })
}

/// The brokers of each partition, from an object such as `{"0": [1, 2], "1": [2, 3]}`.
fn assignment(value: Json) -> Option<Vec<Vec<i32>>> {
    let mut partitions: BTreeMap<usize, Vec<i32>> = BTreeMap::new();
    for (partition, brokers) in value.as_object()? {
        let brokers = brokers.as_array()?.iter().map(parse_integer).collect::<Option<_>>()?;
        partitions.insert(partition.parse().ok()?, brokers);
    }
    partitions.keys().copied().eq(0..partitions.len()).then(|| partitions.into_values().collect())
}

/// The topic size to report to a caller who may create a topic but not see its settings. 0 stands for the cluster
/// default.
fn planned_size(plan: &TopicPlan) -> TopicSize {
    match plan.assignment.first() {
        Some(brokers) => TopicSize { partitions: plan.assignment.len() as i32, replicas: brokers.len() as i16 },
        None => TopicSize { partitions: plan.partitions.unwrap_or(0), replicas: plan.replicas.unwrap_or(0) },
    }
}

fn topic_size(topic: &TopicDescription) -> TopicSize {
    let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    TopicSize { partitions: topic.partitions.len() as i32, replicas: replicas as i16 }
}

fn described(call: &ClusterCall, found: &TopicDescription) -> ResourceJson {
    topic(call, found, topic_size(found))
}

fn topic(call: &ClusterCall, topic: &TopicDescription, size: TopicSize) -> ResourceJson {
    let link = call.cluster.one("topic", &topic.name);
    call.resource(TOPIC, &link)
        .with("topic_name", &topic.name)
        .with("is_internal", topic.is_internal)
        .with("replication_factor", size.replicas)
        .with("partitions_count", size.partitions)
        .link("partitions", link.below("partitions"))
        .link("configs", link.below("configs"))
        .link("partition_reassignments", link.below("partitions/-/reassignment"))
        .with("authorized_operations", topic.operations.iter().map(|it| it.name()).collect::<Vec<_>>())
}
