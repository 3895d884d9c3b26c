//! Warnings about input that is probably a mistake. Each is issued once, and none prevents a record from being
//! produced.

use std::collections::BTreeSet;
use std::time::Duration;

use super::key_sample::KeySample;
use super::partitioner::Partitioner;
use super::producer::TopicProducer;
use super::record::OutgoingRecord;
use ottla_base::ids::{PartitionIndex, WallMillis};
use ottla_base::timestamps::timestamp_text;
use ottla_schemas::Framed;

/// Read as seconds, these are the years 2001 to 2286. Read as milliseconds, they are in early 1970.
const SECONDS: std::ops::Range<WallMillis> = 1_000_000_000..10_000_000_000;
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Tracks which input checks have yet to run.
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
            let is_serialized = record.key.as_ref().is_some_and(|key| Framed::parse(key, None).is_ok());
            self.check_keys(producer, is_serialized).await;
        }
    }

    async fn check_keys(&self, producer: &TopicProducer, is_serialized: bool) {
        let Some((client, topic)) = producer.readable_topic() else { return };
        let sample = Box::pin(KeySample::newest(client, topic, producer.partitions()));
        let Some(Ok(sample)) = client.env().timeout(SAMPLE_TIMEOUT, sample).await else { return };
        if !is_serialized && sample.is_serialized() {
            (self.warn)(
                "the keys in this topic are serialized with a schema, but you are producing keys without one. They \
                 will not match the existing keys. Use --encode, or --key-subject",
            );
        } else if let Some(warning) = partitioner_warning(producer.partitioner(), producer.partitions(), &sample.0) {
            (self.warn)(&warning);
        }
    }
}

fn partitioner_warning(
    chosen: Partitioner,
    count: PartitionIndex,
    sample: &BTreeSet<(Vec<u8>, PartitionIndex)>,
) -> Option<String> {
    let all = sample.len();
    let missed = all - chosen.hits(sample, count);
    if missed * 3 < all || missed < 3 {
        return None;
    }
    let remedy = match Partitioner::detect(sample, count) {
        Some(other) => format!("The topic's producers seem to use {0}: add --partitioner {0}", other.name()),
        None => "Partitions may have been added, or the topic's producers use a custom partitioner".to_owned(),
    };
    Some(format!(
        "{missed} of {all} sampled keys are not in the partition that the {} partitioner selects. New records and \
         tombstones may go to a different partition than existing records with the same key. {remedy}",
        chosen.name()
    ))
}
