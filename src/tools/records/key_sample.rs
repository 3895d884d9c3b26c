//! A few of a topic's keys, which show how its producers serialize and partition them.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;

use super::filter::KeyOrValue;
use super::ranges::{RangePlan, StoredRanges, read_all};
use super::record::StoredRecordRef;
use super::schema_loader::{LoadedSchema, SchemaLoadFailure, SchemaLoader};
use crate::error::ToolError;
use ottla_base::env::Env;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{IsolationLevel, KafkaClient, TopicReaderEvent};
use ottla_schemas::{Framed, JsonStyle, SchemaRef};
use ottla_security::acl::Operation;

const SAMPLED_PARTITIONS: PartitionIndex = 8;
const SAMPLED_RECORDS: usize = 16;
/// The timeout for reading the sample, and for loading each schema.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Keys with their partitions.
#[derive(Default)]
pub struct KeySample(pub(super) BTreeSet<(Vec<u8>, PartitionIndex)>);

impl KeySample {
    /// Samples the oldest and the newest keys. `None` if the client may not read the topic. `warn` is called if a read
    /// fails.
    pub async fn sample_both_ends(client: &KafkaClient, topic: &str, warn: fn(&str)) -> Option<KeySample> {
        let found = client.describe_topics(Some(&[topic]), true).await.ok()?.pop()?;
        let count = found.operations.contains(&Operation::Read).then_some(found.partitions.len() as PartitionIndex)?;
        let (newest, oldest) = join(
            client.env().timeout(TIMEOUT, Box::pin(KeySample::newest(client, topic, count))),
            client.env().timeout(TIMEOUT, Box::pin(KeySample::oldest(client, topic, count))),
        )
        .await;
        let mut sample = KeySample::default();
        for (end, read) in [("newest", newest), ("oldest", oldest)] {
            match read.unwrap_or_else(|| Err("timed out".into())) {
                Ok(part) => sample.0.extend(part.0),
                Err(why) => warn(&format!(
                    "cannot read the {end} keys of topic {topic}, so keys whose schema is not registered under \
                     subject {topic}-key may be missed: {why}"
                )),
            }
        }
        Some(sample)
    }

    /// Adds the schemas that the keys refer to and `schemas` lacks. They may belong to another subject, as in a copied
    /// topic. Fails if most keys have a schema and one cannot be loaded. If it is unclear whether the keys have a
    /// schema, returns the reason.
    pub async fn add_schemas(
        &self,
        schemas: &mut Vec<Arc<LoadedSchema>>,
        loader: &SchemaLoader,
        env: &Env,
        topic: &str,
    ) -> Result<Option<String>, ToolError> {
        let subject = KeyOrValue::Key.subject(topic);
        let mut ids = BTreeSet::from_iter(self.framed().map(|framed| (!framed.is_unambiguous(), framed.schema)));
        ids.retain(|(_, id)| schemas.iter().all(|schema| schema.id != *id));
        for (is_guess, id) in ids {
            let late = || Err(SchemaLoadFailure::Registry("the schema registry did not respond in time".into()));
            match env.timeout(TIMEOUT, loader.named(id, &subject)).await.unwrap_or_else(late) {
                Ok(schema) if !is_guess || self.all_fit(&schema) => schemas.push(schema),
                Err(why) if !is_guess && self.is_serialized() => {
                    let why = String::from(why);
                    return Err(format!(
                        "the keys in topic {topic} are serialized with schema {id}, which cannot be loaded: {why}"
                    )
                    .into());
                }
                Err(SchemaLoadFailure::Registry(why)) if self.framed().count() * 2 > self.0.len() => {
                    return Ok(Some(format!(
                        "the keys in topic {topic} are either 64-bit numbers or serialized with schema {id}, which \
                         cannot be loaded: {why}"
                    )));
                }
                // Other binary keys can look as if they had a schema ID.
                _ => break,
            }
        }
        Ok(None)
    }

    /// True if every key with this schema's ID decodes to exactly one value of the schema.
    fn all_fit(&self, schema: &LoadedSchema) -> bool {
        self.framed().filter(|framed| framed.schema == schema.id).all(|framed| {
            let mut json = String::new();
            let style = JsonStyle::Readable;
            schema.decode(style, &framed, &mut json).is_ok() && schema.is_whole(style, &framed, &json)
        })
    }

    pub(super) async fn newest(client: &KafkaClient, topic: &str, count: PartitionIndex) -> Result<KeySample, String> {
        let (plan, mut ranges) = sampled_ranges(client, topic, count).await?;
        ranges.values_mut().for_each(|range| range.start = range.start.max(range.end - SAMPLED_RECORDS as Offset));
        let mut sample = KeySample::default();
        read_all(plan.reader_of(client, &ranges), |_| (), |_, record| sample.add(record.key, record.partition)).await?;
        Ok(sample)
    }

    /// True if most keys start with a schema ID.
    pub fn is_serialized(&self) -> bool {
        self.framed().filter(Framed::is_unambiguous).count() * 2 > self.0.len()
    }

    fn framed(&self) -> impl Iterator<Item = Framed<'_>> {
        let framed = self.0.iter().filter_map(|(key, _)| Framed::parse(key, None).ok());
        framed.filter(|framed| matches!(framed.schema, SchemaRef::Id(1..)))
    }

    /// Compaction leaves the first offsets without records, so this takes the first records that each fetch returns.
    async fn oldest(client: &KafkaClient, topic: &str, count: PartitionIndex) -> Result<KeySample, String> {
        let (plan, ranges) = sampled_ranges(client, topic, count).await?;
        let mut sample = KeySample::default();
        for range in ranges {
            let mut reader = plan.reader_of(client, &[range].into());
            let mut taken = 0;
            while taken < SAMPLED_RECORDS
                && let Some(changes) = reader.news().await?
            {
                let TopicReaderEvent::Records(runs) = changes else { continue };
                for run in runs {
                    run.visit(|batch, record| {
                        let record = StoredRecordRef::new(topic, run.source.partition, batch, record);
                        sample.add(record.key, record.partition);
                        taken += 1;
                        if taken < SAMPLED_RECORDS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
                    })?;
                }
            }
        }
        Ok(sample)
    }

    fn add(&mut self, key: Option<&[u8]>, partition: PartitionIndex) {
        self.0.extend(key.map(|key| (key.to_vec(), partition)));
    }
}

async fn sampled_ranges(
    client: &KafkaClient,
    topic: &str,
    count: PartitionIndex,
) -> Result<(RangePlan, StoredRanges), String> {
    let plan = RangePlan::stored(topic, &Vec::from_iter(0..count.min(SAMPLED_PARTITIONS)), IsolationLevel::Everything);
    let ranges = plan.stored_ranges(client).await?;
    Ok((plan, ranges))
}
