//! CreateTopics (19): creates topics, with partitions placed by the controller or by the caller.
//!
//! v2-3: identical. v4: -1 partitions and -1 replicas mean the broker's defaults (KIP-464); older versions are treated
//! the same way. v5: flexible; the response includes partitions, replicas and configs (KIP-525). v6: quota errors. v7:
//! topic IDs.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

use crate::config_views::created;
use crate::context::Context;
use crate::delay_topics::authorize_target;
use crate::gated_requests;
use crate::reply::Reply;
use crate::translate::{from_wire_broker_ids, message, topic_name};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_config::Config;
use ottla_config::queues::DELAY_TARGET;
use ottla_metadata::{CreatedTopic, MutationQuota, NewTopic};

/// Kafka's topic for the cluster metadata, which clients cannot create (`Topic.CLUSTER_METADATA_TOPIC_NAME`).
const CLUSTER_METADATA: &str = "__cluster_metadata";

/// The first version in which a topic that exceeds the quota is rejected (KIP-599).
const STRICT_SINCE: i16 = 6;

/// Submits the new topics to the quorum, and responds once they are in the image.
pub async fn handle(ctx: &Context, request: CreateTopicsRequest) -> Reply<CreateTopicsResponse> {
    let duplicates = duplicates(&request.topics);
    let mut refused = Vec::new();
    let mut wanted = Vec::new();
    for topic in &request.topics {
        match prohibited(&topic.name).or_else(|| unauthorized_target(ctx, topic)) {
            _ if duplicates.contains(topic.name.as_str()) => {}
            Some(why) => refused.push(failure(&topic.name, &why)),
            None => wanted.push(new_topic(topic)),
        }
    }
    let why = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    refused.extend(duplicates.iter().map(|name| failure(name, &why)));
    let mutations = ctx.mutations(STRICT_SINCE);
    let mut results = create(ctx, wanted, &request, mutations.quota()).await;
    results.append(&mut refused);
    let wait_ms = mutations.throttle(ctx);
    Reply::Now(CreateTopicsResponse::default().with_topics(results).with_throttle_time_ms(wait_ms))
}

async fn create(
    ctx: &Context,
    wanted: Vec<NewTopic>,
    request: &CreateTopicsRequest,
    quota: MutationQuota,
) -> Vec<CreatableTopicResult> {
    if wanted.is_empty() {
        return Vec::new();
    }
    if let Err(why) = gated_requests::check_topics(ctx, request) {
        return wanted.iter().map(|topic| failure(&topic.name, &why)).collect();
    }
    let services = &ctx.services;
    let topics = wanted.clone();
    let validate_only = request.validate_only;
    let is_logged_elsewhere = is_from_broker(ctx);
    let requested = ctx.administer(|services, log| async move {
        let outcomes = services.metadata.create_topics(topics, validate_only, quota).await?;
        log.unless(validate_only || is_logged_elsewhere).note_created("created", &outcomes);
        Ok(outcomes)
    });
    let config = services.config.load_full();
    let result = |(topic, outcome): (&NewTopic, Result<CreatedTopic, ApiError>)| match outcome {
        Ok(created) => success(ctx.request.version, &config, topic, &created),
        Err(why) => failure(&topic.name, &why),
    };
    match ctx.within(request.timeout_ms, requested).await {
        Ok(outcomes) => wanted.iter().zip(outcomes).map(result).collect(),
        Err(why) => wanted.iter().map(|topic| failure(&topic.name, &why)).collect(),
    }
}

/// True if a broker sent the request to create topics automatically. That broker logs the creation, because it knows
/// which client requested the missing topics.
fn is_from_broker(ctx: &Context) -> bool {
    let connection = &ctx.connection;
    let client_id = &ctx.request.client_id;
    let is_named_so = client_id.starts_with("broker-") && client_id.ends_with("-to-controller");
    is_named_so && connection.controller && !connection.forwarded && ctx.services.may_act_as_node(connection)
}

/// The names that occur more than once: none of them is created.
fn duplicates(topics: &[CreatableTopic]) -> BTreeSet<&str> {
    let mut seen = BTreeSet::new();
    topics.iter().map(|topic| topic.name.as_str()).filter(|name| !seen.insert(*name)).collect()
}

fn prohibited(name: &str) -> Option<ApiError> {
    let message = format!("Creation of internal topic {CLUSTER_METADATA} is prohibited.");
    (name == CLUSTER_METADATA).then(|| ApiError::new(ErrorCode::InvalidRequest, message))
}

/// Returns an error if the client may not set the topic's delay target. A setting may be given twice, so every target
/// is checked.
fn unauthorized_target(ctx: &Context, topic: &CreatableTopic) -> Option<ApiError> {
    let targets = topic.configs.iter().filter(|config| config.name.as_str() == DELAY_TARGET);
    let mut targets = targets.filter_map(|config| Some(config.value.as_deref()?.trim())).filter(|it| !it.is_empty());
    targets.find_map(|target| authorize_target(ctx, &topic.name, target).err())
}

fn new_topic(topic: &CreatableTopic) -> NewTopic {
    let assignment =
        |given: &CreatableReplicaAssignment| (given.partition_index, from_wire_broker_ids(&given.broker_ids));
    let configs = topic.configs.iter();
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic.assignments.iter().map(assignment).collect(),
        configs: configs.map(|config| (config.name.to_string(), config.value.as_deref().map(str::to_owned))).collect(),
    }
}

fn success(version: i16, config: &Config, topic: &NewTopic, made: &CreatedTopic) -> CreatableTopicResult {
    let result = CreatableTopicResult::default()
        .with_name(topic_name(&topic.name))
        .with_topic_id(made.id.into())
        .with_error_message(None);
    if version < 5 {
        return result;
    }
    let overrides: BTreeMap<String, String> =
        topic.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    let mut settings: Vec<_> = config.describe_topic(&overrides).iter().map(created).collect();
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    result
        .with_num_partitions(made.partitions)
        .with_replication_factor(made.replication_factor)
        .with_configs(Some(settings))
}

fn failure(name: &str, why: &ApiError) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(topic_name(name))
        .with_error_code(why.code.code())
        .with_error_message(message(why))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId as WireBrokerId;
    use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use ottla_base::ids::BrokerId;

    fn named(name: &str) -> CreatableTopic {
        CreatableTopic::default().with_name(topic_name(name))
    }

    #[test]
    fn rejects_duplicate_topic_names() {
        let topics = [named("a"), named("b"), named("a"), named("a")];
        assert_eq!(duplicates(&topics), BTreeSet::from(["a"]));
    }

    #[test]
    fn rejects_the_metadata_topic() {
        let why = prohibited("__cluster_metadata").expect("prohibited");
        assert_eq!(why.message, "Creation of internal topic __cluster_metadata is prohibited.");
        assert!(prohibited("__consumer_offsets").is_none());
    }

    #[test]
    fn null_values_and_assignments_are_kept() {
        let assignment = CreatableReplicaAssignment::default()
            .with_partition_index(0)
            .with_broker_ids(vec![WireBrokerId(2), WireBrokerId(1)]);
        let name = StrBytes::from_static_str("retention.ms");
        let null = CreatableTopicConfig::default().with_name(name).with_value(None);
        let requested = named("t")
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![assignment])
            .with_configs(vec![null]);
        let topic = new_topic(&requested);
        assert_eq!((topic.partitions, topic.replication_factor), (-1, -1));
        assert_eq!(topic.assignments, [(0, vec![BrokerId(2), BrokerId(1)])]);
        assert_eq!(topic.configs, [("retention.ms".to_owned(), None::<String>)]);
    }
}
