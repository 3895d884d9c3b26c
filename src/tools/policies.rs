//! Reads, changes and audits topic policies for the CLI and the console.
//!
//! Invariant: the policies are stored in the broker setting `ottla.topic.policies`, so every request is a
//! DescribeConfigs or IncrementalAlterConfigs request, which the broker authorizes.

use std::collections::BTreeMap;

use crate::access::await_propagation;
use crate::error::ToolError;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_client::{
    ClientError, ConfigChange, ConfigDescription, ConfigResource, ConfigSource, KafkaClient, RetryPolicy,
    TopicDescription,
};
use ottla_config::topic_policies::{TOPIC_POLICIES, TopicPolicies, TopicPolicy, TopicPolicyInput, TopicViolation};
use ottla_config::{SettingRow, TOPIC_ROWS, broker_row};

const REGISTRY_TOPIC: &str = "ottla.registry.topic";

/// The policies that are in effect on one broker.
pub struct ClusterPolicies {
    pub policies: TopicPolicies,
    /// Whether the broker's static configuration has a value, which applies if the dynamic one is deleted.
    pub has_static_value: bool,
    /// The effective settings of that broker.
    broker: BTreeMap<String, String>,
}

/// The outcome of comparing the existing topics with the policies.
#[derive(Default)]
pub struct PolicyAudit {
    /// How many topics were compared with at least one policy.
    pub checked: usize,
    /// The violations, each with the name of its topic.
    pub violations: Vec<(String, TopicViolation)>,
    /// The topics whose settings could not be read, each with the error.
    pub unchecked: Vec<(String, ErrorCode)>,
}

impl ClusterPolicies {
    /// Reads the policies from the live broker with the lowest ID.
    pub async fn read(client: &KafkaClient) -> Result<ClusterPolicies, ToolError> {
        let cluster = client.describe_cluster().await?;
        let broker = cluster.brokers.first().ok_or("the cluster has no live broker")?.id;
        ClusterPolicies::read_from(client, broker).await
    }

    /// Reads the policies from one broker. Requires DescribeConfigs on the cluster. A broker that does not know the
    /// setting has no policies.
    pub async fn read_from(client: &KafkaClient, broker: BrokerId) -> Result<ClusterPolicies, ToolError> {
        let settings = broker_settings(client, broker).await?;
        let setting = settings.iter().find(|it| it.effective.name == TOPIC_POLICIES);
        let has_static_value = setting.is_some_and(|it| it.synonyms.iter().any(|it| it.source == ConfigSource::Static));
        let broker = effective_values(settings);
        let policies = TopicPolicies::parse(broker.get(TOPIC_POLICIES).map_or("", String::as_str))
            .map_err(|why| format!("{why}. Replace the value with `ottla configs set --cluster`"))?;
        Ok(ClusterPolicies { policies, has_static_value, broker })
    }

    /// The policy with this name.
    pub fn named(&self, name: &str) -> Result<&TopicPolicy, ToolError> {
        let found = self.policies.all().iter().find(|policy| policy.name == name);
        Ok(found.ok_or_else(|| format!("policy {name} does not exist; see `ottla policies list`"))?)
    }

    /// The policies that apply to a topic. The schema registry's topic is subject only to deletion protection.
    pub fn applying_to(&self, topic: &str) -> Vec<&TopicPolicy> {
        let mut matching = self.policies.matching(topic);
        matching.retain(|policy| policy.has_deletion_protection || !self.is_registry(topic));
        matching
    }

    /// A topic that is created with the broker's defaults.
    pub(crate) fn default_topic(&self) -> TopicPolicyInput {
        let count = |key: &str| self.broker.get(key).and_then(|value| value.parse().ok()).unwrap_or(1);
        let inherited = |row: &SettingRow| {
            let of_broker = row.synonyms.iter().find_map(|(key, unit_ms)| {
                let value = self.broker.get(*key)?;
                let scaled = value.parse::<i64>().ok().filter(|number| *number > 0);
                Some(scaled.map_or_else(|| value.clone(), |number| number.saturating_mul(*unit_ms).to_string()))
            });
            Some((row.name.to_owned(), of_broker.or(row.default.map(str::to_owned))?))
        };
        TopicPolicyInput {
            partitions: count("num.partitions"),
            replication_factor: count("default.replication.factor"),
            settings: TOPIC_ROWS.iter().filter_map(inherited).collect(),
        }
    }

    /// True for the schema registry's topic, whatever its name.
    pub(crate) fn is_registry(&self, topic: &str) -> bool {
        let default = broker_row(REGISTRY_TOPIC).and_then(|row| row.default);
        self.broker.get(REGISTRY_TOPIC).map(String::as_str).or(default) == Some(topic)
    }

    /// Replaces all policies with `next`. Returns false if they are not visible on every broker within a few seconds.
    pub async fn replace(&self, client: &KafkaClient, next: &TopicPolicies) -> Result<bool, ToolError> {
        check_support(client).await?;
        let definitions: Vec<_> = next.all().iter().map(|policy| &policy.definition).collect();
        let text = serde_json::to_string(&definitions).map_err(|why| why.to_string())?;
        let value = (!definitions.is_empty() || self.has_static_value).then_some(text);
        store(client, value.clone(), false).await?;
        // A broker that has just failed must not delay the command.
        let hasty = client.with_retries(RetryPolicy::NEVER);
        let Ok(cluster) = client.describe_cluster().await else { return Ok(false) };
        for broker in &cluster.brokers {
            if !await_propagation(client, || broker_has_value(&hasty, broker.id, value.as_deref())).await {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks the topics that the client may describe against all policies, or against `only` the named one.
    pub async fn audit(&self, client: &KafkaClient, only: Option<&str>) -> Result<PolicyAudit, ToolError> {
        let is_selected = |policy: &str| only.is_none_or(|name| name == policy);
        let mut topics = client.describe_topics(None, false).await?;
        topics.retain(|topic| !self.is_registry(&topic.name));
        topics.retain(|topic| self.applying_to(&topic.name).iter().any(|policy| is_selected(&policy.name)));
        let resources: Vec<_> = topics.iter().map(|topic| ConfigResource::Topic(topic.name.clone())).collect();
        let described = client.describe_many_configs(&resources).await?;
        let mut audit = PolicyAudit::default();
        for (topic, settings) in topics.iter().zip(described) {
            match settings {
                Ok(settings) => {
                    let found = self.policies.violations(&topic.name, None, &self.outline(topic, settings));
                    let found = found.into_iter().filter(|violation| is_selected(&violation.policy));
                    audit.violations.extend(found.map(|violation| (topic.name.clone(), violation)));
                    audit.checked += 1;
                }
                // The topic was deleted in the meantime.
                Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => {}
                Err(refusal) => audit.unchecked.push((topic.name.clone(), refusal.code)),
            }
        }
        Ok(audit)
    }

    fn outline(&self, topic: &TopicDescription, described: Vec<ConfigDescription>) -> TopicPolicyInput {
        let mut settings = effective_values(described);
        // A setting that Kafka lacks is described only if the topic sets it.
        for row in TOPIC_ROWS.iter().filter(|row| row.is_hidden) {
            let of_broker = row.synonyms.iter().find_map(|(key, _)| self.broker.get(*key));
            if let Some(inherited) = of_broker.map(String::as_str).or(row.default) {
                settings.entry(row.name.to_owned()).or_insert_with(|| inherited.to_owned());
            }
        }
        TopicPolicyInput {
            partitions: topic.partitions.len(),
            replication_factor: topic.replication_factor(),
            settings,
        }
    }
}

/// Checks that the cluster supports topic policies by validating an invalid value. Kafka and earlier versions of Ottla
/// accept it, because they store and ignore any unknown setting.
pub(crate) async fn check_support(client: &KafkaClient) -> Result<(), ClientError> {
    const UNSUPPORTED: &str = "the cluster does not support topic policies: it is not Ottla, or runs an older version";
    match store(client, Some("invalid".to_owned()), true).await {
        Ok(()) => Err(ClientError::Invalid(UNSUPPORTED.into())),
        Err(error) if error.code() == ErrorCode::InvalidConfig => Ok(()),
        Err(error) => Err(error),
    }
}

async fn store(client: &KafkaClient, value: Option<String>, validate_only: bool) -> Result<(), ClientError> {
    let changes = [ConfigChange { name: TOPIC_POLICIES.to_owned(), value }];
    let stored = client.alter_configs(&ConfigResource::BrokerDefaults, &changes, validate_only).await;
    stored.map_err(|error| error.about("cannot change the topic policies"))
}

/// True if the broker has this value of the setting.
async fn broker_has_value(client: &KafkaClient, broker: BrokerId, value: Option<&str>) -> Result<bool, ClientError> {
    let settings = effective_values(broker_settings(client, broker).await?);
    Ok(settings.get(TOPIC_POLICIES).map(String::as_str) == value)
}

async fn broker_settings(client: &KafkaClient, broker: BrokerId) -> Result<Vec<ConfigDescription>, ClientError> {
    let described = client.describe_configs(&ConfigResource::Broker(broker)).await;
    Ok(described.map_err(|error| error.about("cannot read the topic policies"))?.unwrap_or_default())
}

fn effective_values(settings: Vec<ConfigDescription>) -> BTreeMap<String, String> {
    settings.into_iter().filter_map(|setting| Some((setting.effective.name, setting.effective.value?))).collect()
}
