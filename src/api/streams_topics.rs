//! Creates the internal topics of a streams group: the repartition topics between its subtopologies, and its state
//! changelogs.
//!
//! Invariant: only one creation of a topic runs at a time, no matter how many members find it missing.

use crate::context::Context;
use ottla_config::queues::DELAY_TARGET;
use ottla_coordinator::group::streams_records::InternalTopicValue;
use ottla_metadata::{MutationQuota, NewTopic};

/// The maximum number of failures that a response lists.
const LISTED_MAX: usize = 3;

impl Context {
    /// Creates the missing topics if the client may create them. Returns the text to append to the status that explains
    /// why the application is not running yet.
    pub async fn create_streams_topics(&self, missing: &[InternalTopicValue]) -> String {
        let permissions = self.rights();
        let denied: Vec<&str> =
            missing.iter().map(|topic| &*topic.name).filter(|name| !permissions.may_create_topic(name)).collect();
        if !denied.is_empty() {
            return format!("; Unauthorized to CREATE on topics {}.", denied.join(", "));
        }
        // The member that creates a topic need not be the one that declared its settings.
        if let Some(topic) = missing.iter().find(|it| it.configs.iter().any(|config| &*config.key == DELAY_TARGET)) {
            return format!("; Creation failed: {} (an internal topic cannot have {DELAY_TARGET}).", topic.name);
        }
        let services = &self.services;
        let claimed = missing.iter().filter_map(|topic| Some((services.topics.in_creation.claim(&topic.name)?, topic)));
        let (claims, topics): (Vec<_>, Vec<_>) = claimed.map(|(claim, topic)| (claim, new_topic(topic))).unzip();
        if topics.is_empty() {
            return String::new();
        }
        let timeout_ms = services.config.load().broker().request_timeout_ms;
        let requested = self.administer(|services, log| async move {
            let outcomes = services.metadata.create_own_topics(topics, MutationQuota::default()).await?;
            log.note_created("created for a streams group", &outcomes);
            Ok(outcomes)
        });
        let results = match services.within(timeout_ms, requested).await {
            Ok(results) => results,
            Err(refused) => vec![Err(refused); claims.len()],
        };
        let failed: Vec<String> = claims
            .iter()
            .zip(results)
            .filter_map(|(claim, result)| Some(format!("{} ({})", claim.name(), result.err()?.message)))
            .collect();
        match failed.len() {
            0 => String::new(),
            count if count > LISTED_MAX => {
                format!("; Creation failed: {}, … and {} more.", failed[..LISTED_MAX].join(", "), count - LISTED_MAX)
            }
            _ => format!("; Creation failed: {}.", failed.join(", ")),
        }
    }
}

fn new_topic(topic: &InternalTopicValue) -> NewTopic {
    let configs = topic.configs.iter().map(|config| (config.key.to_string(), Some(config.value.to_string())));
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        assignments: Vec::new(),
        configs: configs.collect(),
    }
}
