//! Topic settings, broker settings, and cluster-wide broker defaults. The request path determines which are meant.

use std::collections::BTreeSet;
use std::vec::IntoIter;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use serde::Serialize;

use super::call::{CallOutcome, ClusterCall, not_found, refused, unknown_topic};
use super::clusters::live_broker;
use super::fields::ObjectFields;
use super::resources::{JSON, ResourceJson, ResourceLink, ResourceList};
use ottla_client::{ConfigChange, ConfigDescription, ConfigResource, ConfigSource};
use ottla_web::{ClusterList, WebError, WebResponse};

const TOPIC_CONFIG: &str = "KafkaTopicConfig";
const BROKER_CONFIG: &str = "KafkaBrokerConfig";
/// The settings of this many topics are about 2 MB of JSON.
const TOPICS_PER_CHUNK: usize = 100;

/// The streamed response with the settings of all topics. At 20 kB per topic, it is too large to hold in memory.
struct TopicConfigChunks {
    call: ClusterCall,
    /// `None` after the last piece.
    list: Option<ResourceList>,
    topics: IntoIter<String>,
}

#[derive(Serialize)]
struct SynonymJson<'a> {
    name: &'a str,
    value: Option<&'a str>,
    source: &'static str,
}

pub(super) async fn list(call: ClusterCall) -> CallOutcome {
    let of = owner(&call).await?;
    let (kind, link, noun) = naming(&call, &of);
    let configs = configs(&call, &of).await?;
    Ok(ResourceList::new(kind, &link.below(&format!("{noun}s")))
        .into_response(configs.iter().map(|it| config(&call, &of, it))))
}

pub(super) async fn describe(call: ClusterCall) -> CallOutcome {
    let of = owner(&call).await?;
    let configs = configs(&call, &of).await?;
    let found = configs.iter().find(|config| config.effective.name == call.name("name")).ok_or_else(not_found)?;
    Ok(config(&call, &of, found).into_response())
}

pub(super) async fn list_broker_configs(call: ClusterCall) -> CallOutcome {
    let mut list = ResourceList::new(BROKER_CONFIG, &call.cluster.below("brokers/-/configs"));
    for broker in call.client.describe_cluster().await.map_err(refused)?.brokers {
        let of = ConfigResource::Broker(broker.id);
        list.extend(configs(&call, &of).await?.iter().map(|it| config(&call, &of, it)));
    }
    Ok(list.into_response([]))
}

/// Lists the settings of all topics, omitting topics whose settings the caller may not see. An error after the first
/// chunk ends the response with its JSON list unterminated, so no client mistakes it for complete.
pub(super) async fn list_all_topic_configs(call: ClusterCall) -> CallOutcome {
    let _memory = call.request.caller.reserve_list(ClusterList::Topics).await?;
    let topics = call.client.describe_topics(None, false).await.map_err(refused)?;
    let topics: Vec<_> = topics.into_iter().filter(|topic| !topic.is_internal).map(|topic| topic.name).collect();
    let list = Some(ResourceList::new(TOPIC_CONFIG, &call.cluster.below("topics/-/configs")));
    let mut pieces = TopicConfigChunks { call, list, topics: topics.into_iter() };
    let first = pieces.next_chunk().await?;
    let rest = stream::unfold(pieces, |mut pieces| async move { Some((pieces.next_chunk().await.ok()??, pieces)) });
    Ok(WebResponse::stream(JSON, stream::iter(first).chain(rest)))
}

pub(super) async fn set(mut call: ClusterCall) -> CallOutcome {
    let value = call.fields(&["value"]).await?.text("value")?;
    let set = setting(call.name("name").to_owned(), value)?;
    change(&call, &[set], false).await
}

pub(super) async fn reset(call: ClusterCall) -> CallOutcome {
    let of = owner(&call).await?;
    let reset = [ConfigChange { name: call.name("name").to_owned(), value: None }];
    check_names(&call, &of, &reset).await?;
    call.client.alter_configs(&of, &reset, false).await.map_err(refused)?;
    Ok(WebResponse::empty(204))
}

pub(super) async fn alter(mut call: ClusterCall) -> CallOutcome {
    let mut fields = call.fields(&["data", "validate_only"]).await?;
    let mut changes = Vec::new();
    for mut entry in fields.required("data", |fields, name| fields.objects(name, &["name", "value", "operation"]))? {
        let name = entry.required("name", ObjectFields::text)?;
        let value = entry.text("value")?;
        changes.push(match entry.choice("operation", &["SET", "DELETE"], |name| name)? {
            Some("DELETE") => ConfigChange { name, value: None },
            _ => setting(name, value)?,
        });
    }
    change(&call, &changes, fields.flag("validate_only")?.unwrap_or(false)).await
}

impl TopicConfigChunks {
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, WebError> {
        let Some(mut list) = self.list.take() else { return Ok(None) };
        let topics: Vec<_> = self.topics.by_ref().take(TOPICS_PER_CHUNK).collect();
        for (topic, configs) in self.call.client.describe_topic_configs(&topics).await.map_err(refused)? {
            let of = ConfigResource::Topic(topic);
            list.extend(configs.iter().map(|it| config(&self.call, &of, it)));
        }
        Ok(Some(if self.topics.as_slice().is_empty() { list.close() } else { self.list.insert(list).take() }))
    }
}

async fn owner(call: &ClusterCall) -> Result<ConfigResource, WebError> {
    Ok(match (call.parameter("topic"), call.parameter("broker")) {
        (Some(topic), _) => ConfigResource::Topic(topic.to_owned()),
        (None, Some(_)) => ConfigResource::Broker(live_broker(call).await?.id),
        (None, None) => ConfigResource::BrokerDefaults,
    })
}

async fn configs(call: &ClusterCall, of: &ConfigResource) -> Result<Vec<ConfigDescription>, WebError> {
    call.client.describe_configs(of).await.map_err(refused)?.ok_or_else(unknown_topic)
}

async fn change(call: &ClusterCall, changes: &[ConfigChange], validate_only: bool) -> CallOutcome {
    let of = owner(call).await?;
    // A cluster-wide broker default is described only once it has been set.
    if of != ConfigResource::BrokerDefaults {
        check_names(call, &of, changes).await?;
    }
    call.client.alter_configs(&of, changes, validate_only).await.map_err(refused)?;
    Ok(WebResponse::empty(204))
}

/// Rejects a change to a setting that the broker does not describe.
async fn check_names(call: &ClusterCall, of: &ConfigResource, changes: &[ConfigChange]) -> Result<(), WebError> {
    let known: BTreeSet<_> = configs(call, of).await?.into_iter().map(|config| config.effective.name).collect();
    match changes.iter().find(|change| !known.contains(&change.name)) {
        Some(change) => Err(WebError::new(404, format!("Config {} cannot be found for {of}.", change.name))),
        None => Ok(()),
    }
}

fn setting(name: String, value: Option<String>) -> Result<ConfigChange, WebError> {
    match value {
        Some(_) => Ok(ConfigChange { name, value }),
        None => Err(WebError::new(40002, format!("Null value not supported for : {name}"))),
    }
}

/// Returns the `kind` of a resource's settings, the link of the object that owns them, and their noun in links.
fn naming(call: &ClusterCall, of: &ConfigResource) -> (&'static str, ResourceLink, &'static str) {
    match of {
        ConfigResource::Topic(name) => (TOPIC_CONFIG, call.cluster.one("topic", name), "config"),
        ConfigResource::Broker(id) => (BROKER_CONFIG, call.cluster.broker(*id), "config"),
        _ => ("KafkaClusterConfig", call.cluster.clone(), "broker-config"),
    }
}

fn config(call: &ClusterCall, of: &ConfigResource, config: &ConfigDescription) -> ResourceJson {
    let (kind, link, noun) = naming(call, of);
    let effective = &config.effective;
    let synonyms = config.synonyms.iter();
    let synonyms =
        synonyms.map(|it| SynonymJson { name: &it.name, value: it.value.as_deref(), source: it.source.name() });
    let json = call
        .resource(kind, &link.one(noun, &effective.name))
        .with("name", &effective.name)
        .with("value", &effective.value)
        .with("is_default", effective.source == ConfigSource::Default)
        .with("is_read_only", config.is_read_only)
        .with("is_sensitive", config.is_sensitive)
        .with("source", effective.source.name())
        .with("synonyms", synonyms.collect::<Vec<_>>());
    match of {
        ConfigResource::Topic(name) => json.with("topic_name", name),
        ConfigResource::Broker(id) => json.with("broker_id", id.0),
        _ => json.with("config_type", "BROKER"),
    }
}
