//! The administrator of tiered topics: creates them, deletes records, moves replicas, deletes a topic and makes it
//! again, and switches tiering off and on. Beside it, a plain producer writes to the topics that no other client has.

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{BrokerId, DeleteRecordsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest};
use ottla::records::BatchBuilder;
use rand::Rng;
use rand::seq::IndexedRandom;

use super::admin::{AGAIN, TOPIC_RESOURCE, allow_internal_topics, create_as, elect, reassign};
use super::tier_reader;
use crate::checkers::transactions::LEDGER;
use crate::checkers::{TOPICS, TopicPartition, ensure};
use crate::client::{Client, NOT_LEADING};
use crate::cluster::mirroring::FRAGILE;
use crate::cluster::tiering::{COMPACTED, REMADE, TierPlan, TierSwitch, TieredPartition, tiered_partitions};
use crate::requests::{self, Named, code, text, topic_name, version};
use crate::run_state::note;

const INVALID_CONFIG: i16 = 40;
/// So long may it take to switch tiering off after the load.
const SWITCH_MS: u64 = 40_000;

/// Runs until the load is over.
pub async fn run(mut client: Client, plan: TierPlan) {
    allow_internal_topics(&client);
    for (name, partitions) in TOPICS.into_iter().chain([LEDGER, (FRAGILE, 1), (COMPACTED, 1), (REMADE, 1)]) {
        while !create(&mut client, &plan, name, partitions).await {
            client.rest(20).await;
        }
    }
    while client.run.is_loading() {
        client.rest(600).await;
        match client.rng.random_range(0..10) {
            0..4 => delete_records(&mut client).await,
            4 | 5 => reassign(&mut client).await,
            6 | 7 => elect(&mut client).await,
            _ => make_again(&mut client, &plan).await,
        }
    }
}

/// Switches the tiering of one topic off as the plan says, and perhaps on and off again.
pub async fn switch(mut client: Client, plan: TierPlan) {
    let Some((topic, how, at_ms)) = plan.switch else { return };
    while client.run.now_ms() < at_ms || client.run.checkers().topics.known(topic).is_none() {
        client.rest(50).await;
    }
    let off = ("remote.storage.enable", "false");
    let on = ("remote.storage.enable", "true");
    let steps: &[&[(&str, &str)]] = match how {
        TierSwitch::FetchBack => {
            &[&[("ottla.tier.fetch.back", "true")], &[off], &[("ottla.tier.fetch.back", "false"), on]]
        }
        TierSwitch::Delete => &[&[("remote.log.delete.on.disable", "true"), off], &[on]],
        TierSwitch::StopCopying => &[
            &[("remote.log.copy.disable", "true"), ("local.retention.ms", "-2"), ("local.retention.bytes", "-2")],
            &[("remote.log.copy.disable", "false"), ("local.retention.ms", "1000")],
        ],
    };
    let limit_ms = client.cluster.plan.load_ends_ms + SWITCH_MS;
    for (number, step) in steps.iter().cycle().enumerate() {
        // A fetch back that has begun is brought to its end.
        if !client.run.is_loading() && (how != TierSwitch::FetchBack || number % steps.len() != 1) {
            return;
        }
        while !alter(&mut client, topic, step).await {
            let is_in_time = client.run.now_ms() < limit_ms
                || (0..2).any(|index| client.cluster.checker.borrow().is_lost((topic, index)));
            client.judge(ensure(is_in_time, || format!("the faults are over, and {topic} does not get {step:?}")));
            if client.run.now_ms() >= limit_ms {
                return;
            }
            client.rest(150).await;
        }
        client.rest(if step.len() == 1 && step[0].0 == "ottla.tier.fetch.back" { 0 } else { 2_000 }).await;
    }
}

/// Writes to the topics that no other client has, until the load is over.
pub async fn write(mut client: Client) {
    while client.run.is_loading() {
        client.rest(60).await;
        let topic = *[FRAGILE, FRAGILE, COMPACTED, REMADE].choose(&mut client.rng).expect("a topic");
        if let Some(partition) = TieredPartition::at_leader(&client.cluster, (topic, 0)) {
            produce(&mut client, &partition).await;
        }
    }
}

/// While the bucket is away, every partition takes records and serves them.
pub async fn probe(mut client: Client) -> turmoil::Result {
    for tp in tiered_partitions() {
        let mut failures = Vec::new();
        while let Err(why) = probe_once(&mut client, tp).await {
            // A preferred leader may be elected meanwhile.
            failures.push(why);
            ensure(failures.len() < 3, || failures.join("; "))?;
            client.rest(200).await;
        }
    }
    Ok(())
}

async fn probe_once(client: &mut Client, tp: TopicPartition) -> Result<(), String> {
    let Some(partition) = TieredPartition::at_leader(&client.cluster, tp) else { return Ok(()) };
    let code = produce(client, &partition).await;
    ensure(code == Some(code::NONE), || format!("{tp:?}: without the bucket, a producer gets {code:?}"))?;
    let partition = partition.at(&client.cluster, partition.node);
    tier_reader::probe(client, &partition).await
}

/// Writes one record. Returns the error code, if there is an answer.
async fn produce(client: &mut Client, partition: &TieredPartition) -> Option<i16> {
    let tp = partition.tp;
    let now_ms = client.wall_ms();
    let key = [client.rng.random_range(b'a'..b'i')];
    let padding = "x".repeat(client.rng.random_range(0..600));
    let mut batch = BatchBuilder::new(now_ms);
    batch.push(now_ms, Some(&key), Some(format!("{now_ms}.{padding}").as_bytes()), &[]);
    let topic = Named { name: tp.0, id: partition.id.topic.into(), by_id: true };
    let request = requests::produce(topic, tp.1, -1, batch.build());
    let response = client.ask(partition.node, topic.produce_version(), request).await?;
    let response = response.responses.into_iter().next()?.partition_responses.into_iter().next()?;
    let base = response.base_offset;
    let code = response.error_code;
    note!(client, "{tp:?} at {} has a record at {base}: error {code}", client.host(partition.node));
    let own = [code::NONE, code::REQUEST_TIMED_OUT, code::NOT_ENOUGH_REPLICAS, code::NOT_ENOUGH_AFTER_APPEND];
    client.expect("a plain batch", code, &[&NOT_LEADING[..], &own].concat());
    let is_new = code != code::NONE || base >= partition.tier_end || !partition.still_leads(&client.cluster);
    client.judge_partition(tp, ensure(is_new, || format!("{base} is in the tier, and is given to another record")));
    Some(code)
}

async fn create(client: &mut Client, plan: &TierPlan, name: &str, partitions: i32) -> bool {
    let config =
        |(key, value): (_, String)| CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(&value)));
    let topic = CreatableTopic::default().with_configs(plan.topic_settings(name).into_iter().map(config).collect());
    let topic = if name == FRAGILE {
        let replicas = plan.fragile_nodes.map(|node| BrokerId(node as i32 + 1));
        let placed = CreatableReplicaAssignment::default().with_broker_ids(replicas.into());
        topic.with_num_partitions(-1).with_replication_factor(-1).with_assignments(vec![placed])
    } else {
        topic.with_num_partitions(partitions).with_replication_factor(3)
    };
    create_as(client, name, partitions, topic).await
}

async fn make_again(client: &mut Client, plan: &TierPlan) {
    let topic = client.cluster.checker.borrow().newest().topics.by_name(REMADE).map(|topic| topic.id);
    if let Some(id) = topic {
        client.run.checkers().topics.delete(REMADE);
        let state = DeleteTopicState::default().with_topic_id(id.into());
        let request = DeleteTopicsRequest::default().with_timeout_ms(2_000).with_topics(vec![state]);
        let node = client.any_broker();
        let response = client.ask(node, version::DELETE_TOPICS, request).await;
        let code = response.and_then(|response| Some(response.responses.first()?.error_code));
        note!(client, "deletes {REMADE}: {code:?}");
        if code != Some(code::NONE) {
            return;
        }
        client.run.checkers().topics.deleted(id.into());
    }
    client.run.checkers().topics.delete(REMADE);
    create(client, plan, REMADE, 1).await;
}

/// Mostly a few records, so that much is left to read; now and then all, also beyond the end of the tier.
async fn delete_records(client: &mut Client) {
    let tp = *[(TOPICS[0].0, 0), (TOPICS[1].0, 0), (LEDGER.0, 0)].choose(&mut client.rng).expect("a partition");
    let Some(partition) = TieredPartition::at_leader(&client.cluster, tp) else { return };
    let cluster = client.cluster.clone();
    let end = partition.high_watermark;
    let before = if client.rng.random_bool(0.2) { end } else { client.rng.random_range(0..=end / 2) };
    client.judge(cluster.checker.borrow_mut().check_nodes(&cluster, true));
    client.judge(cluster.tier_checker().check(&cluster, true));
    cluster.tier_checker().log(partition.id).into_iter().for_each(|log| log.deletable = log.deletable.max(before));
    client.judge(cluster.tier_checker().check(&cluster, true));
    let requested = DeleteRecordsPartition::default().with_partition_index(tp.1).with_offset(before);
    let topic = DeleteRecordsTopic::default().with_name(topic_name(tp.0)).with_partitions(vec![requested]);
    let request = DeleteRecordsRequest::default().with_timeout_ms(2_000).with_topics(vec![topic]);
    let Some(response) = client.ask(partition.node, version::DELETE_RECORDS, request).await else { return };
    let Some(result) = response.topics.first().and_then(|topic| topic.partitions.first()) else { return };
    let start = result.low_watermark;
    note!(client, "{tp:?} deleted below {before}: error {}, starts at {start}", result.error_code);
    if result.error_code != code::NONE {
        let own = [code::REQUEST_TIMED_OUT, code::OFFSET_OUT_OF_RANGE];
        return client.expect("DeleteRecords", result.error_code, &[&NOT_LEADING[..], &own].concat());
    }
    let mut checker = cluster.tier_checker();
    client.judge(checker.check(&cluster, true));
    let Some(log) = checker.log(partition.id) else { return };
    client.judge_partition(tp, log.starts_at(start, before));
    // Without the tier, a replica that was away may bring deleted records back, as in Kafka.
    if cluster.plan.tier.as_ref().and_then(|plan| plan.switch).is_none_or(|(topic, ..)| topic != tp.0) {
        log.deleted = log.deleted.max(start);
    }
}

/// True if the topic has these settings for certain.
async fn alter(client: &mut Client, topic: &str, settings: &[(&str, &str)]) -> bool {
    let config =
        |(key, value): &(&str, &str)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configs(settings.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let node = client.any_broker();
    let Some(response) = client.ask(node, version::INCREMENTAL_ALTER_CONFIGS, request).await else { return false };
    let code = response.responses.first().map_or(-1, |result| result.error_code);
    note!(client, "{topic} is to have {settings:?}: {code}");
    client.expect("IncrementalAlterConfigs", code, &[&AGAIN[..], &[code::NONE, INVALID_CONFIG]].concat());
    code == code::NONE
}
