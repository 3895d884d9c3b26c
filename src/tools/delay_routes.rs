//! Which delay topics deliver to which topics, and pausing them.

use crate::access::becomes_visible;
use ottla_admin::delays::{DelaySourcesInquiry, sources_among};
use ottla_base::error::ErrorCode;
use ottla_client::facts::delay_overview;
use ottla_client::{ClientError, ConfigChange, ConfigResource, Destination, KafkaClient};
use ottla_config::queues::{DELAY_PAUSED, DELAY_TARGET};

const TOPICS_PER_REQUEST: usize = 500;

/// Pauses or resumes the delivery from `topic`. Returns false if a leader does not confirm it within a few seconds.
pub async fn set_paused(client: &KafkaClient, topic: &str, is_paused: bool) -> Result<bool, ClientError> {
    let change = ConfigChange { name: DELAY_PAUSED.to_owned(), value: is_paused.then(|| "true".to_owned()) };
    client.alter_configs(&ConfigResource::Topic(topic.to_owned()), &[change], false).await?;
    let is_confirmed = || async {
        let overview = delay_overview(client, topic, 0).await?;
        Ok(overview.iter().flat_map(|it| &it.partitions).all(|partition| partition.paused == is_paused))
    };
    Ok(becomes_visible(client, is_confirmed).await)
}

/// The delay topics among `topics` whose settings the client may describe, each with its target.
pub(crate) async fn delay_routes(
    client: &KafkaClient,
    topics: &[String],
) -> Result<Vec<(String, String)>, ClientError> {
    let mut routes = Vec::new();
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        routes.extend(client.describe_topic_configs(topics).await?.into_iter().filter_map(|(topic, settings)| {
            let target = settings.into_iter().find(|it| it.effective.name == DELAY_TARGET)?.effective.value?;
            Some((topic, target.trim().to_owned())).filter(|(_, target)| !target.is_empty())
        }));
    }
    Ok(routes)
}

/// The delay topics whose records reach `target`, directly or through other delay topics. The direct ones come first.
/// Without Describe on the cluster, or from an older broker, only those whose settings the client may describe.
pub(crate) async fn delay_sources(client: &KafkaClient, target: &str) -> Result<Vec<String>, ClientError> {
    match client.ask(Destination::Any, &DelaySourcesInquiry { target: target.to_owned() }).await {
        Err(error) if error.lacks_facts() || error.code() == ErrorCode::ClusterAuthorizationFailed => {}
        sources => return sources,
    }
    let topics = client.metadata(None).await?.topics;
    let names = Vec::from_iter(topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())));
    Ok(sources_among(delay_routes(client, &names).await?, target))
}
