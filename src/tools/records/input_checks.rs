//! Warnings about input that is probably a mistake. Each is given once, and none stops a record.

use std::collections::BTreeSet;
use std::time::Duration;

use super::partitioner::Partitioner;
use super::producer::TopicProducer;
use super::ranges::{RangePlan, read_all};
use super::record::OutgoingRecord;
use ottla_base::ids::{PartitionIndex, WallMillis};
use ottla_base::timestamps::timestamp_text;
use ottla_client::{KafkaClient, Visible};
use ottla_schemas::Framed;
use ottla_security::acl::Operation;

/// Read as seconds, these are the years 2001 to 2286. Read as milliseconds, they are in early 1970.
const SECONDS: std::ops::Range<WallMillis> = 1_000_000_000..10_000_000_000;
const SAMPLED_PARTITIONS: PartitionIndex = 8;
const SAMPLED_OFFSETS: i64 = 16;
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);

/// What is still to be checked.
pub struct InputChecks {
    warn: fn(&str),
    /// The subject of the topic's values, if it exists and the input is not serialized.
    pub subject: Option<String>,
    has_checked_shape: bool,
    has_checked_keys: bool,
    has_warned_of_seconds: bool,
}

impl InputChecks {
    pub fn new(warn: fn(&str)) -> InputChecks {
        InputChecks {
            warn,
            subject: None,
            has_checked_shape: false,
            has_checked_keys: false,
            has_warned_of_seconds: false,
        }
    }

    pub(super) async fn check(&mut self, line: u64, record: &OutgoingRecord, producer: &TopicProducer) {
        if let Some(value) = &record.value
            && !std::mem::replace(&mut self.has_checked_shape, true)
        {
            if matches!(value.trim_ascii(), b"[" | b"{" | b"[{") {
                (self.warn)(&format!(
                    "line {line} looks like the start of pretty-printed JSON, but each line becomes its own record. \
                     Convert the input with `jq -c .`, or with `jq -c '.[]'` for an array"
                ));
            }
            let has_header = record.headers.iter().any(|header| header.key == Framed::HEADERS[1]);
            if let Some(subject) = self.subject.as_ref().filter(|_| !has_header && Framed::parse(value, None).is_err())
            {
                (self.warn)(&format!(
                    "a schema is registered for this topic (subject {subject}), but you are producing plain text. Use \
                     --encode to serialize the values with that schema"
                ));
            }
        }
        if let Some(ms) = record.timestamp_ms.filter(|ms| SECONDS.contains(ms))
            && !std::mem::replace(&mut self.has_warned_of_seconds, true)
        {
            (self.warn)(&format!(
                "line {line}: the timestamp {ms} looks like seconds, but is stored as milliseconds ({}). Retention may \
                 delete the record immediately",
                timestamp_text(ms)
            ));
        }
        if record.key.is_some() && record.partition.is_none() && !std::mem::replace(&mut self.has_checked_keys, true) {
            self.check_partitioner(producer).await;
        }
    }

    async fn check_partitioner(&self, producer: &TopicProducer) {
        let Some((client, topic)) = producer.readable_topic().filter(|_| producer.partitions() > 1) else { return };
        let sample =
            client.env().timeout(SAMPLE_TIMEOUT, Box::pin(sample_keys(client, topic, producer.partitions()))).await;
        let Some(Ok(sample)) = sample else { return };
        if let Some(warning) = partitioner_warning(producer.partitioner(), producer.partitions(), &sample) {
            (self.warn)(&warning);
        }
    }
}

/// True if most of a sample of the topic's keys start with a schema ID. False if the client may not read the topic.
pub async fn has_serialized_keys(client: &KafkaClient, topic: &str) -> bool {
    let sample = async {
        let found = client.describe_topics(Some(&[topic]), true).await.ok()?.pop()?;
        found.operations.contains(&Operation::Read).then_some(())?;
        sample_keys(client, topic, found.partitions.len() as PartitionIndex).await.ok()
    };
    let keys = client.env().timeout(5 * SAMPLE_TIMEOUT, Box::pin(sample)).await.flatten().unwrap_or_default();
    let is_serialized = |key: &[u8]| Framed::parse(key, None).is_ok_and(|framed| framed.is_deliberate());
    keys.iter().filter(|(key, _)| is_serialized(key)).count() * 2 > keys.len()
}

/// Some of the newest keys, with their partitions.
async fn sample_keys(
    client: &KafkaClient,
    topic: &str,
    count: PartitionIndex,
) -> Result<BTreeSet<(Vec<u8>, PartitionIndex)>, String> {
    let plan = RangePlan::stored(topic, &Vec::from_iter(0..count.min(SAMPLED_PARTITIONS)), Visible::Everything);
    let mut ranges = plan.stored_ranges(client).await?;
    ranges.values_mut().for_each(|range| range.start = range.start.max(range.end - SAMPLED_OFFSETS));
    let (reader, mut sample) = (plan.reader_of(client, &ranges), BTreeSet::new());
    read_all(reader, |_| (), |_, record| sample.extend(record.key.map(|key| (key.to_vec(), record.partition)))).await?;
    Ok(sample)
}

fn partitioner_warning(
    chosen: Partitioner,
    count: PartitionIndex,
    sample: &BTreeSet<(Vec<u8>, PartitionIndex)>,
) -> Option<String> {
    let hits =
        |by: Partitioner| sample.iter().filter(|(key, partition)| by.partition(key, count) == *partition).count();
    let (all, missed) = (sample.len(), sample.len() - hits(chosen));
    if missed * 3 < all || missed < 3 {
        return None;
    }
    let remedy = match Partitioner::ALL.into_iter().find(|other| hits(*other) * 10 >= all * 9) {
        Some(other) => format!("The topic's producers seem to use {0}: add --partitioner {0}", other.name()),
        None => "Partitions may have been added, or the topic's producers use a custom partitioner".to_owned(),
    };
    Some(format!(
        "{missed} of {all} sampled keys are not in the partition that the {} partitioner selects. New records and \
         tombstones may go to a different partition than existing records with the same key. {remedy}",
        chosen.name()
    ))
}
