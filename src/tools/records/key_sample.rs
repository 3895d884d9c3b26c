//! A few of a topic's keys, which show how its producers serialize and partition them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::filter::KeyOrValue;
use super::ranges::{RangePlan, read_all};
use super::schema_loader::{LoadedSchema, SchemaLoader};
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{KafkaClient, Visible};
use ottla_schemas::{Framed, SchemaRef};
use ottla_security::acl::Operation;

const SAMPLED_PARTITIONS: PartitionIndex = 8;
const SAMPLED_OFFSETS: Offset = 16;
/// For reading the sample, and for loading each schema.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Keys with their partitions.
#[derive(Default)]
pub(super) struct KeySample(pub BTreeSet<(Vec<u8>, PartitionIndex)>);

/// Adds the schemas that a sample of the stored keys names and `schemas` lacks. They may belong to another subject, as
/// in a copied topic. Fails if most keys have a schema, and one cannot be loaded. Needs Read, or adds nothing.
pub async fn add_stored_key_schemas(
    schemas: &mut Vec<Arc<LoadedSchema>>,
    loader: &SchemaLoader,
    client: &KafkaClient,
    topic: &str,
) -> Result<(), String> {
    let sample = client.env().timeout(TIMEOUT, Box::pin(KeySample::of_both_ends(client, topic))).await;
    let (sample, subject) = (sample.flatten().unwrap_or_default(), KeyOrValue::Key.subject(topic));
    let mut ids: BTreeSet<SchemaRef> = sample.schema_ids().collect();
    ids.retain(|id| schemas.iter().all(|schema| schema.id != *id));
    for id in ids {
        let loaded = client.env().timeout(TIMEOUT, loader.named(id, &subject)).await;
        match loaded.map_or(Err("the schema registry did not respond in time".into()), |it| it.map_err(String::from)) {
            Ok(schema) => schemas.push(schema),
            Err(why) if sample.is_serialized() => {
                return Err(format!(
                    "the keys in topic {topic} are serialized with schema {id}, which cannot be loaded: {why}"
                ));
            }
            // Other binary keys can look as if they had a schema ID.
            Err(_) => break,
        }
    }
    Ok(())
}

impl KeySample {
    pub async fn newest(client: &KafkaClient, topic: &str, count: PartitionIndex) -> Result<KeySample, String> {
        KeySample::read(client, topic, count, |log| log.start.max(log.end - SAMPLED_OFFSETS)..log.end).await
    }

    /// True if most keys start with a schema ID.
    pub fn is_serialized(&self) -> bool {
        self.schema_ids().count() * 2 > self.0.len()
    }

    fn schema_ids(&self) -> impl Iterator<Item = SchemaRef> {
        let framed = self.0.iter().filter_map(|(key, _)| Framed::parse(key, None).ok());
        framed.filter(Framed::is_deliberate).map(|framed| framed.schema)
    }

    async fn of_both_ends(client: &KafkaClient, topic: &str) -> Option<KeySample> {
        let found = client.describe_topics(Some(&[topic]), true).await.ok()?.pop()?;
        let count = found.operations.contains(&Operation::Read).then_some(found.partitions.len() as PartitionIndex)?;
        let mut sample = KeySample::newest(client, topic, count).await.ok()?;
        let oldest = KeySample::read(client, topic, count, |log| log.start..log.end.min(log.start + SAMPLED_OFFSETS));
        sample.0.extend(oldest.await.unwrap_or_default().0);
        Some(sample)
    }

    async fn read(
        client: &KafkaClient,
        topic: &str,
        count: PartitionIndex,
        part_of: fn(&Range<Offset>) -> Range<Offset>,
    ) -> Result<KeySample, String> {
        let plan = RangePlan::stored(topic, &Vec::from_iter(0..count.min(SAMPLED_PARTITIONS)), Visible::Everything);
        let mut ranges = plan.stored_ranges(client).await?;
        ranges.values_mut().for_each(|range| *range = part_of(range));
        let (reader, mut keys) = (plan.reader_of(client, &ranges), BTreeSet::new());
        read_all(reader, |_| (), |_, record| keys.extend(record.key.map(|key| (key.to_vec(), record.partition))))
            .await?;
        Ok(KeySample(keys))
    }
}
