//! Which delay topics deliver to which topics, as far as a client may see their settings.

use ottla_client::{ClientError, KafkaClient};
use ottla_config::queues::DELAY_TARGET;

const TOPICS_PER_REQUEST: usize = 500;

/// The delay topics among `topics`, each with its target.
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
pub(crate) async fn delay_sources(client: &KafkaClient, target: &str) -> Result<Vec<String>, ClientError> {
    let topics = client.metadata(None).await?.topics;
    let names = Vec::from_iter(topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())));
    let (mut routes, mut reached, mut next) = (delay_routes(client, &names).await?, vec![target.to_owned()], 0);
    while let Some(topic) = reached.get(next).cloned() {
        reached.extend(routes.extract_if(.., |(_, to)| *to == topic).map(|(from, _)| from));
        next += 1;
    }
    Ok(reached.split_off(1))
}
