//! The topics that a broker creates automatically: internal topics, and those whose metadata a client requested.
//!
//! Invariants: only one creation of a given topic runs at a time ([`crate::topics_in_creation`]). A failed creation is
//! logged and forgotten: the client that needs the topic retries its request, which starts the next attempt
//! (`DefaultAutoTopicCreationManager`).

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::oneshot;

use crate::admin_log::AdminLog;
use crate::deadlines::within;
use crate::endpoints::live_brokers;
use crate::handles::BrokerHandles;
use crate::topics_in_creation::{CreationGuard, InflightTopicCreations};
use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use ottla_config::Config;
use ottla_metadata::{CreatedTopic, Metadata, MutationQuota, NewTopic};
use ottla_partitions::Partitions;

/// The outcome for each topic, or one error for all of them.
type CreatedTopics = Result<Vec<Result<CreatedTopic, ApiError>>, ApiError>;

/// The controller's error for each topic that it has rejected, by name.
pub type FailedCreations = BTreeMap<String, ApiError>;

/// Creates the topics that a broker needs itself, and the ones that clients cause to be created automatically.
pub struct TopicCreator {
    env: Env,
    config: Arc<ArcSwap<Config>>,
    metadata: Metadata,
    partitions: Partitions,
    /// Every creation by this broker claims its name here first.
    pub in_creation: InflightTopicCreations,
}

impl TopicCreator {
    /// Returns a topic creator with no creation in progress.
    pub fn new(handles: &BrokerHandles) -> TopicCreator {
        TopicCreator {
            env: handles.env.clone(),
            config: handles.config.clone(),
            metadata: handles.metadata.clone(),
            partitions: handles.partitions.clone(),
            in_creation: InflightTopicCreations::default(),
        }
    }

    /// Ensures that the internal topic `name` exists, creating it if necessary, and returns once its partitions are
    /// hosted. Fails with `CoordinatorNotAvailable`, which clients retry, if the topic does not exist after
    /// `request.timeout.ms`.
    pub async fn ensure_internal_topic(&self, name: &str) -> Result<(), ErrorCode> {
        let exists = || self.metadata.image().topics.by_name(name).is_some();
        if exists() {
            return Ok(());
        }
        let Some(claim) = self.in_creation.claim(name) else {
            // Another request is creating the topic, and is bound by the same timeout.
            self.in_creation.released(name).await;
            return if exists() { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) };
        };
        // Boxed, because it is large, rarely runs, and would be part of every future that may need the topic.
        let creation = Box::pin(self.create(vec![self.topic_to_create(name)], MutationQuota::default()));
        log_failures(&[claim], creation.await);
        if exists() { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) }
    }

    /// Starts creating those of `names` that are not already being created, as far as `quota` allows, and returns
    /// immediately. The names must be valid.
    pub fn auto_create(self: &Arc<Self>, names: &[&str], quota: MutationQuota, log: AdminLog) {
        start_auto_creation(self, names, quota, log);
    }

    /// Requests that the controller create topics that the caller has claimed, and waits at most `request.timeout.ms`.
    pub(crate) async fn create(&self, topics: Vec<NewTopic>, quota: MutationQuota) -> CreatedTopics {
        let timeout_ms = self.config.load().broker().request_timeout_ms;
        let requested = self.metadata.create_own_topics(topics, quota);
        within(&self.env, &self.metadata, &self.partitions, timeout_ms, requested).await
    }

    /// The definition with which the broker creates the topic `name`.
    fn topic_to_create(&self, name: &str) -> NewTopic {
        let config = self.config.load();
        let live = live_brokers(&self.metadata.image());
        match name {
            CONSUMER_OFFSETS => consumer_offsets(&config, live),
            TRANSACTION_STATE => transaction_state(&config, live),
            SHARE_GROUP_STATE => share_group_state(&config, live),
            _ => auto_created_topic(&config, name),
        }
    }
}

/// Like [`TopicCreator::auto_create`], but returns a receiver for the failures. `None` if no creation was started.
pub fn start_auto_creation(
    creator: &Arc<TopicCreator>,
    names: &[&str],
    quota: MutationQuota,
    log: AdminLog,
) -> Option<oneshot::Receiver<FailedCreations>> {
    let claimed = |name: &&str| Some((creator.in_creation.claim(name)?, creator.topic_to_create(name)));
    let (claims, topics): (Vec<CreationGuard>, Vec<NewTopic>) = names.iter().filter_map(claimed).unzip();
    if topics.is_empty() {
        return None;
    }
    let (sender, receiver) = oneshot::channel();
    let of_task = Arc::clone(creator);
    creator.env.spawn(async move {
        let outcomes = of_task.create(topics, quota).await;
        log.note_created("created automatically", outcomes.as_deref().unwrap_or_default());
        let failed = failed_creations(&claims, &outcomes);
        log_failures(&claims, outcomes);
        // The client's next request must be able to start another attempt.
        drop(claims);
        // Usually nobody waits for the outcome.
        let _ = sender.send(failed);
    });
    Some(receiver)
}

fn failed_creations(claims: &[CreationGuard], outcome: &CreatedTopics) -> FailedCreations {
    let results = claims.iter().zip(outcome.as_deref().unwrap_or_default());
    results.filter_map(|(claim, result)| Some((claim.name().to_owned(), result.as_ref().err()?.clone()))).collect()
}

/// Logs the failures in a single line, however many topics a client named.
fn log_failures(claims: &[CreationGuard], outcome: CreatedTopics) {
    let results = outcome.unwrap_or_else(|refused| vec![Err(refused); claims.len()]);
    let refused = claims.iter().zip(&results).filter_map(|(claim, result)| Some((claim, result.as_ref().err()?)));
    // Another broker may have created the topic first, which is not a failure.
    let mut failed = refused.filter(|(_, refused)| refused.code != ErrorCode::TopicAlreadyExists);
    if let Some((claim, refused)) = failed.next() {
        let others = failed.count();
        tracing::warn!(topic = claim.name(), %refused, others, "automatic topic creation failed");
    }
}

/// The topic of the group coordinator (`GroupCoordinator.groupMetadataTopicConfigs`); `live` brokers are unfenced.
fn consumer_offsets(config: &Config, live: usize) -> NewTopic {
    let settings = config.broker();
    let is_set = config.is_set("offsets.topic.replication.factor");
    let factor = replication_factor(settings.offsets_topic_replication_factor, is_set, live);
    let configs = [
        ("cleanup.policy", "compact".to_owned()),
        ("compression.type", "producer".to_owned()),
        ("segment.bytes", settings.offsets_topic_segment_bytes.to_string()),
    ];
    new_topic(CONSUMER_OFFSETS, settings.offsets_topic_num_partitions, factor, &configs)
}

/// The topic of the transaction coordinator (`TransactionStateManager.transactionStateTopicConfigs`).
fn transaction_state(config: &Config, live: usize) -> NewTopic {
    let settings = config.broker();
    let is_set = config.is_set("transaction.state.log.replication.factor");
    let factor = replication_factor(settings.transaction_state_log_replication_factor, is_set, live);
    // The default requires two in-sync replicas, so a topic with fewer replicas could accept no records.
    let is_min_set = config.is_set("transaction.state.log.min.isr");
    let min_isr = settings.transaction_state_log_min_isr;
    let min_isr = if is_min_set { min_isr } else { min_isr.min(i32::from(factor)) };
    let configs = [
        ("cleanup.policy", "compact".to_owned()),
        ("compression.type", "uncompressed".to_owned()),
        ("min.insync.replicas", min_isr.to_string()),
        ("segment.bytes", settings.transaction_state_log_segment_bytes.to_string()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ];
    new_topic(TRANSACTION_STATE, settings.transaction_state_log_num_partitions, factor, &configs)
}

/// The topic of the share coordinator (`ShareCoordinatorService.shareGroupStateTopicConfigs`). It is pruned by the
/// coordinator, which knows what is still needed.
fn share_group_state(config: &Config, live: usize) -> NewTopic {
    let settings = config.broker();
    let is_set = config.is_set("share.coordinator.state.topic.replication.factor");
    let factor = replication_factor(settings.share_coordinator_state_topic_replication_factor, is_set, live);
    let is_min_set = config.is_set("share.coordinator.state.topic.min.isr");
    let min_isr = settings.share_coordinator_state_topic_min_isr;
    let min_isr = if is_min_set { min_isr } else { min_isr.min(factor) };
    let configs = [
        ("cleanup.policy", "delete".to_owned()),
        ("compression.type", "producer".to_owned()),
        ("min.insync.replicas", min_isr.to_string()),
        ("retention.ms", "-1".to_owned()),
        ("segment.bytes", settings.share_coordinator_state_topic_segment_bytes.to_string()),
    ];
    new_topic(SHARE_GROUP_STATE, settings.share_coordinator_state_topic_num_partitions, factor, &configs)
}

/// An automatically created topic. It uses the partition count and replication factor configured on this broker. Where
/// they are not set, -1 lets the controller choose (KAFKA-19655).
fn auto_created_topic(config: &Config, name: &str) -> NewTopic {
    let settings = config.broker();
    let partitions = if config.is_set("num.partitions") { settings.num_partitions } else { -1 };
    let is_factor_set = config.is_set("default.replication.factor");
    // No achievable replication factor exceeds an i16.
    let factor = i16::try_from(settings.default_replication_factor).unwrap_or(i16::MAX);
    new_topic(name, partitions, if is_factor_set { factor } else { -1 }, &[])
}

/// The replication factor of an internal topic. The default requires three brokers. If the operator has not set a
/// value, a smaller cluster gets one replica on each broker rather than no topic. An explicit value is used as is.
fn replication_factor(wanted: i16, is_set: bool, live: usize) -> i16 {
    let possible = i16::try_from(live.max(1)).unwrap_or(i16::MAX);
    if is_set { wanted } else { wanted.min(possible) }
}

fn new_topic(name: &str, partitions: i32, replication_factor: i16, configs: &[(&str, String)]) -> NewTopic {
    let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), Some(value.clone()))).collect();
    NewTopic { name: name.to_owned(), partitions, replication_factor, assignments: Vec::new(), configs }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::Sources;

    #[test]
    fn a_default_shrinks_to_the_cluster_and_a_setting_does_not() {
        assert_eq!(replication_factor(3, false, 1), 1);
        assert_eq!(replication_factor(3, false, 5), 3);
        assert_eq!(replication_factor(3, false, 0), 1);
        assert_eq!(replication_factor(3, true, 1), 3);
    }

    #[test]
    fn the_operator_of_the_broker_goes_before_the_controller() {
        let shape = |settings: &[(&str, &str)]| {
            let overrides = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let loaded = Config::load(Sources { overrides, ..Sources::default() }).expect("legal settings");
            let topic = auto_created_topic(&loaded.config, "t");
            (topic.partitions, topic.replication_factor)
        };
        assert_eq!(shape(&[]), (-1, -1));
        assert_eq!(shape(&[("num.partitions", "1")]), (1, -1), "even what is the default");
        assert_eq!(shape(&[("num.partitions", "5"), ("default.replication.factor", "2")]), (5, 2));
    }
}
