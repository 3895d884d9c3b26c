//! The administrator: creates the topics, then alters settings, deletes records, creates and deletes topics on the
//! side. In a cluster it also moves replicas and elects leaders; a single broker it asks for metadata and producer ids
//! instead. It speaks to any broker, which forwards to the controller.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, MetadataResponse,
};
use rand::Rng;
use rand::seq::SliceRandom;

use super::producer::init_producer_id;
use crate::checkers::topics::Created;
use crate::checkers::transactions::LEDGER;
use crate::checkers::{TOPICS, TopicPartition};
use crate::client::{Client, NOT_LEADING};
use crate::requests::{self, code, text, topic_name, version};
use crate::run_state::note;

/// Errors of a controller that is busy, new, cannot be reached, or has not enough brokers at the moment.
pub const AGAIN: [i16; 4] =
    [code::REQUEST_TIMED_OUT, code::INVALID_REPLICATION_FACTOR, code::INVALID_REPLICA_ASSIGNMENT, code::UNKNOWN_TOPIC];
/// Topics that live beside those with records.
const SIDE_TOPICS_MAX: usize = 4;
/// The type of a topic in requests about settings.
pub const TOPIC_RESOURCE: i8 = 2;

/// Runs until the load is over.
pub async fn run(mut client: Client) {
    allow_internal_topics(&client);
    for (name, partitions) in TOPICS.into_iter().chain([LEDGER]) {
        while client.run.is_loading() && !create(&mut client, name, partitions).await {
            client.rest(50).await;
        }
    }
    // Names are used again once their topics are gone for certain.
    let mut made = 0;
    let mut side = Vec::new();
    let mut free = Vec::new();
    let is_single = client.cluster.is_single();
    while client.run.is_loading() {
        match client.rng.random_range(0..100) {
            0..60 if client.has_fallen_silent() => delete_records(&mut client).await,
            0..26 if is_single => _ = fetch_metadata(&mut client, true).await,
            26..42 if is_single => _ = init_producer_id(&mut client).await,
            0..26 => reassign(&mut client).await,
            26..42 => elect(&mut client).await,
            42..54 => alter(&mut client).await,
            54..74 => delete_records(&mut client).await,
            74..90 if side.len() < SIDE_TOPICS_MAX => {
                let name = free.pop().unwrap_or_else(|| {
                    made += 1;
                    format!("side-{made}")
                });
                let partitions = client.rng.random_range(1..3);
                if create(&mut client, &name, partitions).await {
                    side.push(name);
                }
            }
            _ if !side.is_empty() => {
                let name = side.swap_remove(client.rng.random_range(0..side.len()));
                if delete(&mut client, &name).await {
                    free.push(name);
                }
            }
            _ => {}
        }
        client.rest(1_500).await;
    }
}

/// The brokers create these topics unasked.
pub fn allow_internal_topics(client: &Client) {
    for name in ["__consumer_offsets", "__transaction_state", "__share_group_state"] {
        client.run.checkers().topics.create(name);
    }
}

/// Creates a topic wherever the controller likes; true if it exists for certain.
pub async fn create(client: &mut Client, name: &str, partitions: i32) -> bool {
    let takes_append_time = name == "events" && client.cluster.plan.append_time;
    let config = CreatableTopicConfig::default().with_name(text("message.timestamp.type"));
    let config = config.with_value(Some(text("LogAppendTime")));
    let topic = CreatableTopic::default()
        .with_num_partitions(partitions)
        .with_replication_factor(client.cluster.plan.brokers().count().min(3) as i16)
        .with_configs(takes_append_time.then_some(config).into_iter().collect());
    create_as(client, name, partitions, topic).await
}

/// Creates a topic as `topic` says; true if it exists for certain.
pub async fn create_as(client: &mut Client, name: &str, partitions: i32, topic: CreatableTopic) -> bool {
    client.run.checkers().topics.create(name);
    let topic = topic.with_name(topic_name(name));
    let request = CreateTopicsRequest::default().with_timeout_ms(2_000).with_topics(vec![topic]);
    let node = client.any_broker();
    let Some(response) = client.ask(node, version::CREATE_TOPICS, request).await else { return false };
    let Some(result) = response.topics.into_iter().next() else { return false };
    match result.error_code {
        code::NONE => {
            note!(client, "created {name} as {}", result.topic_id);
            learn(client, name, Created { id: result.topic_id, partitions });
            true
        }
        // An earlier attempt was not answered and had its effect.
        code::TOPIC_EXISTS => adopt(client, name).await,
        code => {
            client.expect("CreateTopics", code, &AGAIN);
            false
        }
    }
}

fn learn(client: &Client, name: &str, created: Created) {
    let verdict = client.run.checkers().topics.created(name, created);
    client.judge(verdict);
}

/// Takes note of a topic that exists. A broker of a cluster may not have heard of it yet.
async fn adopt(client: &mut Client, name: &str) -> bool {
    let is_single = client.cluster.is_single();
    let Some(response) = fetch_metadata(client, is_single).await else { return false };
    let created = listed(&response).get(name).copied();
    let created = created.filter(|created| !client.run.checkers().topics.is_deleted(created.id));
    if let Some(created) = created {
        learn(client, name, created);
    } else if is_single {
        client.judge(Err(format!("topic {name} exists and is not in the metadata")));
    }
    created.is_some()
}

/// Asks any broker for all metadata. Checks it if `is_settled`: every broker must have heard of what is certain.
pub async fn fetch_metadata(client: &mut Client, is_settled: bool) -> Option<MetadataResponse> {
    let certain = client.run.checkers().topics.certain();
    let floors = client.run.checkers().floors();
    let node = client.any_broker();
    let response = client.ask(node, version::METADATA, requests::all_metadata()).await?;
    if is_settled {
        let listed = listed(&response);
        note!(client, "sees {} topics", listed.len());
        let mut verdict = client.run.checkers().topics.listed(&certain, &listed);
        for (tp, partition) in requests::partitions(&response) {
            let epoch = partition.leader_epoch;
            verdict = verdict.and(client.run.checkers().log(tp).at_leader_epoch(floors[&tp], epoch));
        }
        client.judge(verdict);
    }
    Some(response)
}

/// Every topic in an answer about metadata.
pub fn listed(response: &MetadataResponse) -> BTreeMap<String, Created> {
    let topic = |topic: &kafka_protocol::messages::metadata_response::MetadataResponseTopic| {
        let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
        (name, Created { id: topic.topic_id, partitions: topic.partitions.len() as i32 })
    };
    response.topics.iter().map(topic).collect()
}

/// Deletes a topic; true if it is gone for certain.
async fn delete(client: &mut Client, name: &str) -> bool {
    let Some(known) = client.run.checkers().topics.known(name) else { return false };
    client.run.checkers().topics.delete(name);
    let state = match client.cluster.is_single() {
        true => DeleteTopicState::default().with_name(Some(topic_name(name))),
        false => DeleteTopicState::default().with_topic_id(known.id),
    };
    let request = DeleteTopicsRequest::default().with_timeout_ms(2_000).with_topics(vec![state]);
    let node = client.any_broker();
    let Some(response) = client.ask(node, version::DELETE_TOPICS, request).await else { return false };
    match response.responses.first().map_or(-1, |result| result.error_code) {
        code::NONE => {
            note!(client, "deleted {name}");
            client.run.checkers().topics.deleted(known.id);
            true
        }
        code => {
            client.expect("DeleteTopics", code, &[&AGAIN[..], &[code::UNKNOWN_TOPIC_ID]].concat());
            false
        }
    }
}

/// Asks for other replicas of one partition, two or three of them in any order, or calls a move off.
pub async fn reassign(client: &mut Client) {
    let tp = client.any_partition();
    let mut brokers: Vec<BrokerId> = client.cluster.plan.brokers().map(|index| BrokerId(index as i32 + 1)).collect();
    brokers.shuffle(&mut client.rng);
    brokers.truncate(if client.rng.random_bool(0.3) { 2 } else { 3 });
    let replicas = (!client.rng.random_bool(0.15)).then_some(brokers);
    reassign_to(client, tp, replicas).await;
}

/// Asks for these replicas, or with `None` calls a move off. Returns the error code, if there is an answer.
pub async fn reassign_to(client: &mut Client, tp: TopicPartition, replicas: Option<Vec<BrokerId>>) -> Option<i16> {
    note!(client, "{tp:?} is to be on {replicas:?}");
    let partition = ReassignablePartition::default().with_partition_index(tp.1).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(topic_name(tp.0)).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(2_000).with_topics(vec![topic]);
    let node = client.any_broker();
    let response = client.ask(node, version::ALTER_PARTITION_REASSIGNMENTS, request).await?;
    let partition = response.responses.first().and_then(|topic| topic.partitions.first());
    let code = partition.map_or(response.error_code, |partition| partition.error_code);
    note!(client, "{tp:?}: {code}");
    client.expect("AlterPartitionReassignments", code, &[&AGAIN[..], &[code::NONE, code::NO_REASSIGNMENT]].concat());
    Some(code)
}

/// Has the preferred leaders elected, everywhere.
pub async fn elect(client: &mut Client) {
    let request =
        ElectLeadersRequest::default().with_election_type(0).with_timeout_ms(2_000).with_topic_partitions(None);
    let node = client.any_broker();
    let Some(response) = client.ask(node, version::ELECT_LEADERS, request).await else { return };
    let partitions = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
    let codes: Vec<i16> = partitions.map(|partition| partition.error_code).chain([response.error_code]).collect();
    note!(client, "elections: {codes:?}");
    let own = [code::NONE, code::PREFERRED_NOT_AVAILABLE, code::ELECTION_NOT_NEEDED];
    codes.iter().for_each(|code| client.expect("ElectLeaders", *code, &[&AGAIN[..], &own].concat()));
}

/// Gives a topic a setting that no other request has given it.
async fn alter(client: &mut Client) {
    let topic = client.any_partition().0;
    let value = client.run.checkers().settings.ask(topic);
    let config = AlterableConfig::default()
        .with_name(text("flush.messages"))
        .with_config_operation(0)
        .with_value(Some(text(&value.to_string())));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let node = client.any_broker();
    let Some(response) = client.ask(node, version::INCREMENTAL_ALTER_CONFIGS, request).await else { return };
    let code = response.responses.first().map_or(-1, |result| result.error_code);
    note!(client, "{topic} is to have {value}: {code}");
    match code {
        code::NONE => client.run.checkers().settings.answered(topic, value),
        code => client.expect("IncrementalAlterConfigs", code, &AGAIN),
    }
}

async fn delete_records(client: &mut Client) {
    let tp = client.partition_to_trim();
    let Some(leader) = client.leader(tp).await else { return };
    let floor = client.floor(tp);
    let known = client.run.checkers().log(tp).floor();
    let part = if client.rng.random_bool(0.3) { 1 } else { 2 };
    let most = known.log_start + (known.high_watermark - known.log_start) / part;
    let before = client.rng.random_range(known.log_start..=most);
    let in_sync = client.cluster.checker.borrow().in_sync(tp);
    client.run.checkers().log(tp).delete(before);
    let partition = DeleteRecordsPartition::default().with_partition_index(tp.1).with_offset(before);
    let topic = DeleteRecordsTopic::default().with_name(topic_name(tp.0)).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_timeout_ms(2_000).with_topics(vec![topic]);
    let Some(response) = client.ask(leader, version::DELETE_RECORDS, request).await else { return };
    let Some(result) = response.topics.first().and_then(|topic| topic.partitions.first()) else { return };
    if result.error_code != code::NONE {
        // A new leader does not know yet how much is committed.
        let own = [code::REQUEST_TIMED_OUT, code::OFFSET_OUT_OF_RANGE];
        return client.expect("DeleteRecords", result.error_code, &[&NOT_LEADING[..], &own].concat());
    }
    note!(client, "{tp:?} deleted below {before}, starts at {}", result.low_watermark);
    let verdict = client.run.checkers().log(tp).deleted(before, floor, result.low_watermark);
    let cluster = &client.cluster;
    let verdict = verdict.and_then(|()| {
        let mut checker = cluster.checker.borrow_mut();
        // The leader does not wait for a broker that was fenced a moment ago.
        checker.check_nodes(cluster, false)?;
        checker.deleted(cluster, (tp, leader), &in_sync, result.low_watermark)
    });
    client.judge_partition(tp, verdict);
}
