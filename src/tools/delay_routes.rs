//! Finds which delay topics deliver to which targets, and pauses or resumes delivery.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;

use crate::access::await_propagation;
use ottla_admin::delays::{DelaySourcesRequest, sources_among};
use ottla_base::error::ErrorCode;
use ottla_client::diagnostics::delay_overview;
use ottla_client::{ClientError, ConfigChange, ConfigResource, Destination, KafkaClient, Refusal, text};
use ottla_config::queues::{DELAY_PAUSED, DELAY_TARGET};
use ottla_security::acl::Operation;

const TOPICS_PER_REQUEST: usize = 500;
/// Above this many targets, reading the settings of all topics takes fewer requests.
const SOURCE_REQUESTS_MAX: usize = 16;
/// The resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;

/// Pauses or resumes the delivery from `topic`. Returns false if a leader does not confirm it within a few seconds.
pub async fn set_paused(client: &KafkaClient, topic: &str, is_paused: bool) -> Result<bool, ClientError> {
    let change = ConfigChange { name: DELAY_PAUSED.to_owned(), value: is_paused.then(|| "true".to_owned()) };
    client.alter_configs(&ConfigResource::Topic(topic.to_owned()), &[change], false).await?;
    let is_confirmed = || async {
        let overview = delay_overview(client, topic, 0).await?;
        Ok(overview.iter().flat_map(|it| &it.partitions).all(|partition| partition.paused == is_paused))
    };
    Ok(await_propagation(client, is_confirmed).await)
}

/// The delay topics among `topics` whose settings the client may describe, each with its target.
pub(crate) async fn delay_routes(
    client: &KafkaClient,
    topics: &[String],
) -> Result<Vec<(String, String)>, ClientError> {
    let mut routes = Vec::new();
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        let resources = topics.iter().map(|topic| {
            let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
            resource.with_resource_name(text(topic)).with_configuration_keys(Some(vec![text(DELAY_TARGET)]))
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        let hidden = [ErrorCode::UnknownTopicOrPartition.code(), ErrorCode::TopicAuthorizationFailed.code()];
        let described = client.call(Destination::Any, 1..=4, &request, |response| {
            for result in response.results.iter().filter(|result| !hidden.contains(&result.error_code)) {
                Refusal::check_with(result.error_code, &result.resource_name, result.error_message.as_ref())?;
            }
            Ok(response.results)
        });
        for result in described.await? {
            let setting = result.configs.iter().find(|config| config.name.as_str() == DELAY_TARGET);
            let target = setting.and_then(|it| it.value.as_deref()).map(str::trim).filter(|it| !it.is_empty());
            routes.extend(target.map(|target| (result.resource_name.to_string(), target.to_owned())));
        }
    }
    routes.sort();
    Ok(routes)
}

/// The delay topics that are among `topics` or deliver to one of them, with their targets. Limited to topics whose
/// settings the client may describe. For a few topics that `are_new`, reading the settings of all other topics is not
/// worth the cost.
pub(crate) async fn routes_involving(
    client: &KafkaClient,
    topics: &BTreeSet<String>,
    are_new: bool,
) -> Result<BTreeMap<String, String>, ClientError> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut candidates = Vec::new();
    if topics.len() <= SOURCE_REQUESTS_MAX && client.may_on_cluster(Operation::Describe).await? {
        for topic in topics {
            candidates.extend(client.ask(Destination::Any, &DelaySourcesRequest { target: topic.clone() }).await?);
        }
        candidates.extend(topics.iter().cloned());
    } else if !are_new || topics.len() > SOURCE_REQUESTS_MAX {
        // A request for the other topics would be logged as denied.
        let mut all = client.describe_topics(None, true).await?;
        all.retain(|topic| topic.operations.contains(&Operation::DescribeConfigs));
        candidates.extend(all.into_iter().map(|topic| topic.name));
    }
    let routes = delay_routes(client, &candidates).await?.into_iter();
    Ok(routes.filter(|(source, target)| topics.contains(source) || topics.contains(target)).collect())
}

/// The delay topics whose records reach `target`, directly or through other delay topics. The direct ones come first.
/// Without Describe on the cluster, or from an older broker, only those whose settings the client may describe.
pub(crate) async fn delay_sources(client: &KafkaClient, target: &str) -> Result<Vec<String>, ClientError> {
    match client.ask(Destination::Any, &DelaySourcesRequest { target: target.to_owned() }).await {
        Err(error) if error.lacks_facts() || error.code() == ErrorCode::ClusterAuthorizationFailed => {}
        sources => return sources,
    }
    let topics = client.metadata(None).await?.topics;
    let names = Vec::from_iter(topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())));
    Ok(sources_among(delay_routes(client, &names).await?, target))
}
