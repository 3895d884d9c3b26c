//! The topics, schemas and group settings of the demo shop.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use super::error::DemoError;
use super::names::{DEAD_LETTERS, EMAILS, LATER_EMAILS, ORDERS, PAYMENTS, QUEUE_GROUP, STOCK};
use crate::records::{KeyOrValue, LoadedSchema, SchemaLoadFailure, SchemaLoader, id_in};
use crate::remote_registry::{RemoteRegistry, SchemaDraft};
use ottla_base::ids::PartitionIndex;
use ottla_client::{
    ClientError, ConfigChange, ConfigResource, ConfigSource, IsolationLevel, KafkaClient, LATEST, PartitionName,
    TopicPlan,
};
use ottla_config::queues::DELAY_TARGET;

type DemoSettings = &'static [(&'static str, &'static str)];

/// One hour, and 16 MiB for each partition.
const RETENTION: DemoSettings = &[("retention.ms", "3600000"), ("retention.bytes", "16777216")];

/// Each topic with its partition count and its other settings. A delay topic is listed after its target.
const TOPICS: [(&str, PartitionIndex, DemoSettings); 6] = [
    (ORDERS, 3, &[]),
    (PAYMENTS, 3, &[]),
    (STOCK, 1, &[("cleanup.policy", "compact,delete")]),
    (EMAILS, 1, &[]),
    (LATER_EMAILS, 1, &[(DELAY_TARGET, EMAILS), ("ottla.delay.ms", "60000")]),
    (DEAD_LETTERS, 1, &[("errors.deadletterqueue.group.enable", "true")]),
];

const QUEUE_SETTINGS: DemoSettings = &[
    ("share.auto.offset.reset", "earliest"),
    ("share.isolation.level", "read_committed"),
    ("ottla.share.backoff.ms", "2000"),
    ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
    ("errors.deadletterqueue.copy.record.enable", "true"),
];

const ORDER_SCHEMA: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
  {"name": "id", "type": "long"},
  {"name": "customer", "type": "string"},
  {"name": "product", "type": "string"},
  {"name": "quantity", "type": "int"},
  {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}},
  {"name": "placed_at", "type": {"type": "long", "logicalType": "timestamp-millis"}}
]}"#;

const PAYMENT_SCHEMA: &str = r#"syntax = "proto3";
package shop;

message Payment {
  int64 order = 1;
  int32 cents = 2;
  string method = 3;
}
"#;

const STOCK_SCHEMA: &str = r#"{"title": "Stock", "type": "object", "required": ["product", "available"],
  "properties": {"product": {"type": "string"}, "available": {"type": "integer", "minimum": 0}}}"#;

const SCHEMAS: [(&str, &str, &str); 3] =
    [(ORDERS, "AVRO", ORDER_SCHEMA), (PAYMENTS, "PROTOBUF", PAYMENT_SCHEMA), (STOCK, "JSON", STOCK_SCHEMA)];

/// Creates the shop's topics and returns the partition count of each. Changes nothing if a user's topic has one of the
/// names.
pub(super) async fn create_topics(client: &KafkaClient) -> Result<BTreeMap<&'static str, PartitionIndex>, DemoError> {
    let mut counts = BTreeMap::new();
    let mut empty = Vec::new();
    for (name, ..) in TOPICS {
        let Some(topic) = client.topic(name).await? else { continue };
        let partitions = Vec::from_iter(topic.partitions.iter().map(|it| PartitionName::new(name, it.partition_index)));
        if is_never_written(client, &partitions).await? {
            empty.push(name);
        } else if !has_demo_retention(client, name).await? {
            return Err(DemoError::ForeignTopic(name));
        }
        counts.insert(name, partitions.len().try_into().unwrap_or(1));
    }
    for (name, partitions, settings) in TOPICS {
        let settings = [RETENTION, settings].concat();
        if empty.contains(&name) {
            add_missing_settings(client, &ConfigResource::Topic(name.to_owned()), &settings).await?;
        } else if let Entry::Vacant(count) = counts.entry(name) {
            let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            let plan = TopicPlan { name: name.into(), partitions: Some(partitions), settings, ..TopicPlan::default() };
            client.create_topic(&plan).await?;
            count.insert(partitions);
        }
    }
    Ok(counts)
}

pub(super) async fn configure_queue(client: &KafkaClient) -> Result<(), ClientError> {
    add_missing_settings(client, &ConfigResource::Group(QUEUE_GROUP.to_owned()), QUEUE_SETTINGS).await
}

/// Returns the value schema of each topic that has one.
pub(super) async fn register_schemas(
    registry: Arc<RemoteRegistry>,
) -> Result<BTreeMap<&'static str, Arc<LoadedSchema>>, DemoError> {
    let loader = SchemaLoader(Ok(registry));
    let mut schemas = BTreeMap::new();
    for (topic, schema_type, text) in SCHEMAS {
        let subject = KeyOrValue::Value.subject(topic);
        let draft = SchemaDraft { schema_type, text: text.to_owned(), references: Vec::new(), normalize: false };
        match register(&loader, &subject, &draft).await {
            Ok(schema) => schemas.insert(topic, schema),
            Err(failure) => return Err(DemoError::Schema { subject, failure }),
        };
    }
    Ok(schemas)
}

async fn register(
    loader: &SchemaLoader,
    subject: &str,
    draft: &SchemaDraft,
) -> Result<Arc<LoadedSchema>, SchemaLoadFailure> {
    let registered = loader.registry()?.register(subject, draft).await?;
    loader.named(id_in(&registered)?, subject).await
}

async fn is_never_written(client: &KafkaClient, partitions: &[PartitionName]) -> Result<bool, ClientError> {
    let times = BTreeMap::from_iter(partitions.iter().map(|name| (name.clone(), LATEST)));
    let ends =
        client.offsets_at(&times, IsolationLevel::Everything).await.into_values().collect::<Result<Vec<_>, _>>()?;
    Ok(ends.iter().all(|end| *end == 0))
}

/// Recognizes a topic of an earlier run, even if the user has since changed one of its two limits.
async fn has_demo_retention(client: &KafkaClient, topic: &str) -> Result<bool, ClientError> {
    let configs = client.describe_configs(&ConfigResource::Topic(topic.to_owned())).await?.unwrap_or_default();
    let mut values = configs.iter().map(|config| &config.effective).filter(|it| it.source == ConfigSource::Topic);
    Ok(values.any(|it| RETENTION.iter().any(|(key, value)| it.name == *key && it.value.as_deref() == Some(*value))))
}

/// Adds the settings that are not set yet, preserving values that the user has changed since an earlier run.
async fn add_missing_settings(
    client: &KafkaClient,
    resource: &ConfigResource,
    settings: &[(&str, &str)],
) -> Result<(), ClientError> {
    let current = client.describe_configs(resource).await?.unwrap_or_default();
    let is_set =
        |key: &str| current.iter().any(|it| it.effective.name == key && it.effective.source == resource.own_source());
    let missing = settings.iter().filter(|(key, _)| !is_set(key));
    let changes =
        missing.map(|(key, value)| ConfigChange { name: (*key).to_owned(), value: Some((*value).to_owned()) });
    let changes = Vec::from_iter(changes);
    if changes.is_empty() { Ok(()) } else { client.alter_configs(resource, &changes, false).await }
}
