//! The planned changes, grouped by resource, and the cluster state that has been loaded so far to check them.
//!
//! Invariant: a topic or broker that cannot be read is absent from these maps. Absence means unknown, not nonexistent.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use super::warning::PlannedChange;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_client::{ConfigChange, ConfigDescription, ConfigResource, ConfigSource, ConfigValue, KafkaClient};
use ottla_config::queues::DELAY_TARGET;
use ottla_security::acl::Operation;

pub(super) const DEAD_LETTERS_ENABLE: &str = "errors.deadletterqueue.group.enable";
pub(super) const REMOTE_STORAGE: &str = "remote.storage.enable";
pub(super) const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
pub(super) const RETENTION_KEYS: [&str; 5] =
    ["retention.ms", "retention.bytes", "cleanup.policy", "min.compaction.lag.ms", "delete.retention.ms"];

const TOPICS_PER_REQUEST: usize = 500;

/// New values by setting name. `None` removes the value.
pub(super) type AlteredSettings = BTreeMap<String, Option<String>>;

/// All planned changes to one topic.
#[derive(Default)]
pub(super) struct PlannedTopic {
    pub is_created: bool,
    pub is_deleted: bool,
    pub partitions: Option<usize>,
    pub settings: AlteredSettings,
}

/// All planned changes.
#[derive(Default)]
pub(super) struct ChangeSet {
    pub topics: BTreeMap<String, PlannedTopic>,
    pub groups: BTreeMap<String, AlteredSettings>,
    /// `None` stands for the defaults of all brokers.
    pub brokers: BTreeMap<Option<BrokerId>, AlteredSettings>,
}

/// The values of one broker's settings, from all sources.
pub(super) struct BrokerValues {
    pub id: Option<BrokerId>,
    pub values: Vec<ConfigValue>,
}

pub(super) struct ClusterState {
    pub client: KafkaClient,
    pub plan: ChangeSet,
    /// The current partition counts; 0 for a topic that does not exist.
    pub partitions: BTreeMap<String, usize>,
    /// Only the settings that warnings depend on.
    pub settings: BTreeMap<String, Vec<ConfigDescription>>,
    pub brokers: Vec<BrokerValues>,
}

impl ClusterState {
    pub(super) async fn new(client: KafkaClient, changes: &[PlannedChange]) -> ClusterState {
        let mut cluster = ClusterState {
            client,
            plan: ChangeSet::default(),
            partitions: BTreeMap::new(),
            settings: BTreeMap::new(),
            brokers: Vec::new(),
        };
        let created = BTreeSet::from_iter(changes.iter().filter_map(|change| match change {
            PlannedChange::CreateTopic(topic) => Some(topic.name.clone()),
            _ => None,
        }));
        cluster.load_partitions(&created).await;
        for change in changes {
            let exists = |name: &String| cluster.partitions.get(name).is_some_and(|count| *count > 0);
            if !matches!(change, PlannedChange::CreateTopic(topic) if exists(&topic.name)) {
                cluster.plan.add(change);
            }
        }
        cluster
    }

    pub(super) async fn load_partitions(&mut self, topics: &BTreeSet<String>) {
        let unknown = Vec::from_iter(topics.iter().map(String::as_str).filter(|it| !self.partitions.contains_key(*it)));
        for names in unknown.chunks(TOPICS_PER_REQUEST) {
            let Ok(response) = self.client.metadata(Some(names)).await else { return };
            for topic in response.topics {
                let code = ErrorCode::from_code(topic.error_code);
                let is_missing = matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException);
                if let Some(name) = topic.name.filter(|_| is_missing || !topic.partitions.is_empty()) {
                    self.partitions.insert(name.to_string(), topic.partitions.len());
                }
            }
        }
    }

    pub(super) async fn load_settings(&mut self, topics: &BTreeSet<String>) {
        let is_needed = |config: &ConfigDescription| {
            let name = config.effective.name.as_str();
            RETENTION_KEYS.contains(&name)
                || [DEAD_LETTERS_ENABLE, DELAY_TARGET, REMOTE_STORAGE, DELETE_ON_DISABLE].contains(&name)
        };
        let unknown = Vec::from_iter(topics.iter().filter(|name| !self.settings.contains_key(*name)).cloned());
        for names in unknown.chunks(TOPICS_PER_REQUEST) {
            let Ok(described) = self.client.describe_topic_configs(names).await else { return };
            for (topic, mut configs) in described {
                configs.retain(is_needed);
                self.settings.insert(topic, configs);
            }
        }
    }

    pub(super) async fn load_brokers(&mut self) {
        if self.brokers.is_empty() {
            self.brokers = BrokerValues::load_all(&self.client).await;
        }
    }

    /// The current value of a topic's setting.
    pub(super) fn current(&self, topic: &str, key: &str) -> Option<&str> {
        self.settings.get(topic)?.iter().find(|config| config.effective.name == key)?.effective.value.as_deref()
    }

    /// The value after the changes, for a topic setting that is not inherited from the brokers.
    pub(super) fn planned(&self, topic: &str, key: &str) -> Option<&str> {
        match self.plan.topics.get(topic).and_then(|changes| changes.settings.get(key)) {
            Some(value) => value.as_deref(),
            None => self.current(topic, key),
        }
    }

    /// The value of a broker setting after the changes. `None` if no broker could be read.
    pub(super) fn planned_for_brokers(&self, key: &str) -> Option<&str> {
        self.brokers.first()?.value(key, &self.plan)
    }
}

impl ChangeSet {
    pub(super) fn add(&mut self, change: &PlannedChange) {
        let pair = |change: &ConfigChange| (change.name.clone(), change.value.as_ref().map(|it| it.trim().to_owned()));
        match change {
            PlannedChange::CreateTopic(new) => {
                let topic = self.topics.entry(new.name.clone()).or_default();
                let assigned = Some(new.assignment.len()).filter(|count| *count > 0);
                topic.is_created = true;
                topic.partitions = new.partitions.and_then(|count| count.try_into().ok()).or(assigned);
                topic.settings.extend(new.settings.iter().map(|(key, value)| (key.clone(), Some(value.trim().into()))));
            }
            PlannedChange::AddPartitions { topic, total } => {
                self.topics.entry(topic.clone()).or_default().partitions = usize::try_from(*total).ok();
            }
            PlannedChange::DeleteTopic(topic) => self.topics.entry(topic.clone()).or_default().is_deleted = true,
            PlannedChange::AlterConfigs(resource, changes) => {
                let settings = match resource {
                    ConfigResource::Topic(topic) => &mut self.topics.entry(topic.clone()).or_default().settings,
                    ConfigResource::Group(group) => self.groups.entry(group.clone()).or_default(),
                    ConfigResource::Broker(id) => self.brokers.entry(Some(*id)).or_default(),
                    ConfigResource::BrokerDefaults => self.brokers.entry(None).or_default(),
                    ConfigResource::BrokerLoggers(_) | ConfigResource::ClientMetrics(_) => return,
                };
                settings.extend(changes.iter().map(pair));
            }
        }
    }

    pub(super) fn changes_broker_setting(&self, key: &str) -> bool {
        self.brokers.values().any(|changes| changes.contains_key(key))
    }
}

impl BrokerValues {
    /// The broker values that a topic's settings reveal.
    pub(super) fn of_topic(configs: &[ConfigDescription]) -> BrokerValues {
        BrokerValues { id: None, values: configs.iter().flat_map(|config| config.synonyms.clone()).collect() }
    }

    /// Reads the values of all brokers. Returns none without the DescribeConfigs permission on the cluster.
    pub(super) async fn load_all(client: &KafkaClient) -> Vec<BrokerValues> {
        // A denied request would be logged as a security event.
        if client.may_on_cluster(Operation::DescribeConfigs).await != Ok(true) {
            return Vec::new();
        }
        let Ok(cluster) = client.describe_cluster().await else { return Vec::new() };
        let mut requests = Vec::new();
        for broker in cluster.brokers {
            requests.push(BrokerValues::of(client, broker.id));
        }
        join_all(requests).await.into_iter().flatten().collect()
    }

    async fn of(client: &KafkaClient, id: BrokerId) -> Option<BrokerValues> {
        let configs = client.describe_configs(&ConfigResource::Broker(id)).await.ok()??;
        let values = configs.into_iter().flat_map(|config| config.synonyms.into_iter().chain([config.effective]));
        let is_needed = |it: &ConfigValue| ["log.", "errors.", "num."].iter().any(|start| it.name.starts_with(start));
        Some(BrokerValues { id: Some(id), values: values.filter(is_needed).collect() })
    }

    /// The value of `key` from its highest-precedence source, once `plan` is applied.
    pub(super) fn value<'a>(&'a self, key: &str, plan: &'a ChangeSet) -> Option<&'a str> {
        let sources = [ConfigSource::Broker, ConfigSource::BrokerDefaults, ConfigSource::Static, ConfigSource::Default];
        sources.into_iter().find_map(|source| {
            let changes = match source {
                ConfigSource::Broker if self.id.is_some() => plan.brokers.get(&self.id),
                ConfigSource::Broker => plan.brokers.iter().find(|(id, _)| id.is_some()).map(|(_, changes)| changes),
                ConfigSource::BrokerDefaults => plan.brokers.get(&None),
                _ => None,
            };
            match changes.and_then(|changes| changes.get(key)) {
                Some(value) => value.as_deref(),
                None => self.values.iter().find(|it| it.name == key && it.source == source)?.value.as_deref(),
            }
        })
    }
}

pub(super) fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}
