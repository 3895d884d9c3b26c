//! The settings of topics and brokers: their values, where each comes from, and changes of single settings.

use std::fmt;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;

/// Something that has settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigResource {
    Topic(String),
    Broker(BrokerId),
    /// The defaults of all brokers. Only those that are set are described.
    BrokerDefaults,
}

/// One setting of a [`ConfigResource`].
#[derive(Clone, Debug)]
pub struct ConfigDescription {
    /// The setting's own name, and the value that holds.
    pub effective: ConfigValue,
    pub is_read_only: bool,
    /// A sensitive value is never told.
    pub is_sensitive: bool,
    /// All values that could hold, the strongest first.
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
    /// The broker's file of settings.
    Static,
    Default,
    Unknown,
}

/// A change of one setting.
#[derive(Clone, Debug)]
pub struct ConfigChange {
    pub name: String,
    /// `None` deletes the value, so that the next synonym holds.
    pub value: Option<String>,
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

    /// The settings of many topics in one request, sorted by topic. A topic is left out if it does not exist, or if
    /// this client may not see its settings. A broker limits its response, so name a thousand topics at most.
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

    /// Makes all the changes or none, and leaves the other settings as they are.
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
        let resource = AlterConfigsResource::default()
            .with_resource_type(of.code())
            .with_resource_name(text(&of.name()))
            .with_configs(changes.collect());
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
    /// The name in requests: empty for the defaults of brokers.
    pub fn name(&self) -> String {
        match self {
            ConfigResource::Topic(name) => name.clone(),
            ConfigResource::Broker(id) => id.to_string(),
            ConfigResource::BrokerDefaults => String::new(),
        }
    }

    fn code(&self) -> i8 {
        match self {
            ConfigResource::Topic(_) => 2,
            ConfigResource::Broker(_) | ConfigResource::BrokerDefaults => 4,
        }
    }

    /// Only a broker itself knows its file of settings.
    fn destination(&self) -> Destination<'static> {
        match self {
            ConfigResource::Broker(id) => Destination::Node(*id),
            ConfigResource::Topic(_) | ConfigResource::BrokerDefaults => Destination::Any,
        }
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigResource::Topic(name) => write!(f, "topic {name}"),
            ConfigResource::Broker(id) => write!(f, "broker {id}"),
            ConfigResource::BrokerDefaults => f.write_str("the defaults of brokers"),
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
        }
    }

    fn from_code(code: i8) -> ConfigSource {
        match code {
            1 => ConfigSource::Topic,
            2 => ConfigSource::Broker,
            3 => ConfigSource::BrokerDefaults,
            4 => ConfigSource::Static,
            5 => ConfigSource::Default,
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
