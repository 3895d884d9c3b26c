//! Describes and incrementally alters the settings of topics, brokers and groups, including the source of each value.

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_base::phrases::{byte_size, format_duration};

/// Resources per request, because brokers limit the response size.
const RESOURCES_PER_REQUEST: usize = 500;

/// A resource that has settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigResource {
    Topic(String),
    Broker(BrokerId),
    /// The cluster-wide broker defaults. Only those that are set are described.
    BrokerDefaults,
    /// The levels of a broker's loggers.
    BrokerLoggers(BrokerId),
    /// A group has settings whether or not it exists.
    Group(String),
    /// A client metrics subscription (KIP-714).
    ClientMetrics(String),
}

/// One setting of a [`ConfigResource`].
#[derive(Clone, Debug)]
pub struct ConfigDescription {
    /// The setting's own name and its effective value.
    pub effective: ConfigValue,
    pub is_read_only: bool,
    /// A sensitive value is never returned.
    pub is_sensitive: bool,
    /// All values that could apply, highest precedence first.
    pub synonyms: Vec<ConfigValue>,
}

/// A value of a setting, and where it is set.
#[derive(Clone, Debug)]
pub struct ConfigValue {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// Where a value is set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigSource {
    Topic,
    Broker,
    BrokerDefaults,
    /// The broker's configuration file.
    Static,
    Default,
    Unknown,
    BrokerLogger,
    Group,
    ClientMetrics,
}

/// A change to one setting.
#[derive(Clone, Debug)]
pub struct ConfigChange {
    pub name: String,
    /// `None` deletes the value, so that the next synonym takes effect.
    pub value: Option<String>,
}

/// A change to a list-valued setting. Both operations are idempotent.
#[derive(Clone, Copy, Debug)]
pub enum ListChange {
    Append = 2,
    Subtract = 3,
}

impl KafkaClient {
    /// The settings of a resource, sorted by name; `None` for a topic that does not exist.
    pub async fn describe_configs(&self, of: &ConfigResource) -> Result<Option<Vec<ConfigDescription>>, ClientError> {
        let request = describe_request([of]);
        let described = self.call(of.destination(), 1..=4, &request, |response| {
            let result = response.results.into_iter().next().ok_or_else(|| Refusal::missing(of))?;
            if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                return Ok(None);
            }
            configs(result).map(Some)
        });
        described.await
    }

    /// Describes the settings of many topics in one request, sorted by topic. A topic is omitted if it does not exist,
    /// or if this client may not describe its settings. Brokers limit the response size, so pass at most a thousand
    /// topics.
    pub async fn describe_topic_configs(
        &self,
        topics: &[String],
    ) -> Result<Vec<(String, Vec<ConfigDescription>)>, ClientError> {
        let topics: Vec<_> = topics.iter().cloned().map(ConfigResource::Topic).collect();
        let request = describe_request(&topics);
        let described = self.call(Destination::Any, 1..=4, &request, |response| {
            let hidden = [ErrorCode::UnknownTopicOrPartition.code(), ErrorCode::TopicAuthorizationFailed.code()];
            let mut found = Vec::new();
            for result in response.results.into_iter().filter(|result| !hidden.contains(&result.error_code)) {
                found.push((result.resource_name.to_string(), configs(result)?));
            }
            found.sort_by(|a, b| a.0.cmp(&b.0));
            Ok(found)
        });
        described.await
    }

    /// Describes the settings of many topics or groups, in the order of `resources`. Each has its own result, so that a
    /// denied or deleted resource can be distinguished from one without settings.
    pub async fn describe_many_configs(
        &self,
        resources: &[ConfigResource],
    ) -> Result<Vec<Result<Vec<ConfigDescription>, Refusal>>, ClientError> {
        let mut found = Vec::with_capacity(resources.len());
        for resources in resources.chunks(RESOURCES_PER_REQUEST) {
            let response = self.call(Destination::Any, 1..=4, &describe_request(resources), Ok).await?;
            let results = response.results.into_iter().map(|it| ((it.resource_type, it.resource_name.to_string()), it));
            let mut results: BTreeMap<_, _> = results.collect();
            for of in resources {
                found.push(
                    results.remove(&(of.code(), of.name())).ok_or_else(|| Refusal::missing(of)).and_then(configs),
                );
            }
        }
        Ok(found)
    }

    /// Lists the names of the resources of the same type as `like`. Groups are listed only if they have settings.
    /// Requires Kafka 4.1.
    pub async fn list_config_resources(&self, like: &ConfigResource) -> Result<Vec<String>, ClientError> {
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![like.code()]);
        let listed = self.call(Destination::Any, 1..=1, &request, |response| {
            Refusal::check(response.error_code, "configuration resources")?;
            Ok(response.config_resources.iter().map(|found| found.resource_name.to_string()).collect())
        });
        listed.await
    }

    /// Applies the changes atomically, and leaves the other settings unchanged.
    pub async fn alter_configs(
        &self,
        of: &ConfigResource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let changes = changes.iter().map(|change| {
            AlterableConfig::default()
                .with_name(text(&change.name))
                .with_config_operation(if change.value.is_some() { SET } else { DELETE })
                .with_value(change.value.as_deref().map(text))
        });
        self.alter(of, changes.collect(), validate_only).await
    }

    /// Adds the comma-separated `items` to the list setting `name`, or removes them from it. Other items are kept.
    pub async fn alter_list(
        &self,
        of: &ConfigResource,
        name: &str,
        change: ListChange,
        items: &str,
    ) -> Result<(), ClientError> {
        let change = AlterableConfig::default().with_name(text(name)).with_config_operation(change as i8);
        self.alter(of, vec![change.with_value(Some(text(items)))], false).await
    }

    async fn alter(
        &self,
        of: &ConfigResource,
        changes: Vec<AlterableConfig>,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let resource = AlterConfigsResource::default()
            .with_resource_type(of.code())
            .with_resource_name(text(&of.name()))
            .with_configs(changes);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let request = request.with_validate_only(validate_only);
        let altered = self.call(of.destination(), 0..=1, &request, |response| {
            let result = response.responses.first().ok_or_else(|| Refusal::missing(of))?;
            Refusal::check_with(result.error_code, of, result.error_message.as_ref())
        });
        altered.await
    }
}

impl ConfigResource {
    /// The resource name used in requests. Empty for the broker defaults.
    pub fn name(&self) -> String {
        match self {
            ConfigResource::Topic(name) | ConfigResource::Group(name) | ConfigResource::ClientMetrics(name) => {
                name.clone()
            }
            ConfigResource::Broker(id) | ConfigResource::BrokerLoggers(id) => id.to_string(),
            ConfigResource::BrokerDefaults => String::new(),
        }
    }

    /// The source of the values that are set for this resource itself.
    pub fn own_source(&self) -> ConfigSource {
        match self {
            ConfigResource::Topic(_) => ConfigSource::Topic,
            ConfigResource::Broker(_) => ConfigSource::Broker,
            ConfigResource::BrokerDefaults => ConfigSource::BrokerDefaults,
            ConfigResource::BrokerLoggers(_) => ConfigSource::BrokerLogger,
            ConfigResource::Group(_) => ConfigSource::Group,
            ConfigResource::ClientMetrics(_) => ConfigSource::ClientMetrics,
        }
    }

    fn code(&self) -> i8 {
        match self {
            ConfigResource::Topic(_) => 2,
            ConfigResource::Broker(_) | ConfigResource::BrokerDefaults => 4,
            ConfigResource::BrokerLoggers(_) => 8,
            ConfigResource::ClientMetrics(_) => 16,
            ConfigResource::Group(_) => 32,
        }
    }

    /// A broker's own settings are requested from that broker, because only it knows its configuration file.
    fn destination(&self) -> Destination<'static> {
        match self {
            ConfigResource::Broker(id) | ConfigResource::BrokerLoggers(id) => Destination::Node(*id),
            _ => Destination::Any,
        }
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigResource::Topic(name) => write!(f, "topic {name}"),
            ConfigResource::Broker(id) => write!(f, "broker {id}"),
            ConfigResource::BrokerDefaults => f.write_str("the broker defaults"),
            ConfigResource::BrokerLoggers(id) => write!(f, "the loggers of broker {id}"),
            ConfigResource::Group(name) => write!(f, "group {name}"),
            ConfigResource::ClientMetrics(name) => write!(f, "client metrics {name}"),
        }
    }
}

impl ConfigValue {
    /// A human-readable form of a large number of milliseconds or bytes, such as `7 d`, `1.0 GiB` or `no limit`.
    pub fn meaning(&self) -> Option<String> {
        let number: i64 = self.value.as_ref()?.trim().parse().ok()?;
        match (self.name.rsplit('.').next()?, number) {
            (_, i64::MAX) => Some("no limit".into()),
            (_, -1) if self.name.contains("retention") => Some("no limit".into()),
            ("ms", 1000..) => Some(format_duration(number)),
            ("bytes", 1024..) => Some(byte_size(number.unsigned_abs())),
            _ => None,
        }
    }
}

impl ConfigSource {
    /// The name that Kafka's tools print.
    pub fn name(self) -> &'static str {
        match self {
            ConfigSource::Topic => "DYNAMIC_TOPIC_CONFIG",
            ConfigSource::Broker => "DYNAMIC_BROKER_CONFIG",
            ConfigSource::BrokerDefaults => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            ConfigSource::Static => "STATIC_BROKER_CONFIG",
            ConfigSource::Default => "DEFAULT_CONFIG",
            ConfigSource::Unknown => "UNKNOWN",
            ConfigSource::BrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
            ConfigSource::Group => "DYNAMIC_GROUP_CONFIG",
            ConfigSource::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
        }
    }

    /// The label shown in Ottla's command output and console pages.
    pub fn word(self) -> &'static str {
        match self {
            ConfigSource::Topic => "topic",
            ConfigSource::Broker | ConfigSource::BrokerLogger => "broker",
            ConfigSource::BrokerDefaults => "cluster",
            ConfigSource::Static => "static",
            ConfigSource::Default => "default",
            ConfigSource::Unknown => "unknown",
            ConfigSource::Group => "group",
            ConfigSource::ClientMetrics => "subscription",
        }
    }

    fn from_code(code: i8) -> ConfigSource {
        match code {
            1 => ConfigSource::Topic,
            2 => ConfigSource::Broker,
            3 => ConfigSource::BrokerDefaults,
            4 => ConfigSource::Static,
            5 => ConfigSource::Default,
            6 => ConfigSource::BrokerLogger,
            7 => ConfigSource::ClientMetrics,
            8 => ConfigSource::Group,
            _ => ConfigSource::Unknown,
        }
    }
}

fn describe_request<'a>(resources: impl IntoIterator<Item = &'a ConfigResource>) -> DescribeConfigsRequest {
    let resources = resources.into_iter().map(|of| {
        let resource = DescribeConfigsResource::default().with_configuration_keys(None);
        resource.with_resource_type(of.code()).with_resource_name(text(&of.name()))
    });
    DescribeConfigsRequest::default().with_resources(resources.collect()).with_include_synonyms(true)
}

fn configs(result: DescribeConfigsResult) -> Result<Vec<ConfigDescription>, Refusal> {
    Refusal::check_with(result.error_code, &result.resource_name, result.error_message.as_ref())?;
    let mut configs: Vec<_> = result.configs.iter().map(config).collect();
    configs.sort_by(|a, b| a.effective.name.cmp(&b.effective.name));
    Ok(configs)
}

fn config(found: &DescribeConfigsResourceResult) -> ConfigDescription {
    let value = |name: &str, value: Option<&str>, source| ConfigValue {
        name: name.to_owned(),
        value: value.map(str::to_owned),
        source: ConfigSource::from_code(source),
    };
    ConfigDescription {
        effective: value(&found.name, found.value.as_deref(), found.config_source),
        is_read_only: found.read_only,
        is_sensitive: found.is_sensitive,
        synonyms: found.synonyms.iter().map(|it| value(&it.name, it.value.as_deref(), it.source)).collect(),
    }
}
