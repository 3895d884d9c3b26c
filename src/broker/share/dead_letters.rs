//! Copies the records that a share group rejects, or that were delivered too often, to its dead-letter topic
//! (KIP-1191).
//!
//! The headers of each dead-letter record say where it came from and why. Its key and value are those of the original
//! if the group has enabled copies and they fit.
//!
//! Invariants: a topic must opt in to being a dead-letter topic (`errors.deadletterqueue.group.enable`). The records
//! are archived afterwards even if no copy could be made, as in Kafka; each such record is counted, and its offset is
//! logged. If the leader fails before that, the next leader copies them again, so a record may have two copies. Keys
//! and values from an encrypted topic are never written to a plaintext topic.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;

use super::hosted::{DeadLetterCounts, HostedSharePartition};
use crate::diagnostics::remedies::clipped;
use crate::handles::BrokerHandles;
use crate::internal_topics::TopicCreator;
use ottla_admin::delays::{DeadLetterCause, DeadLetterFailure, RecordRange, ShareRetries};
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, TopicId};
use ottla_client::{ClientError, Destination, KafkaClient, RetryPolicy, produce_request, produced_offset};
use ottla_config::{Config, GroupSettings};
use ottla_metadata::{ClusterImage, Metadata, MutationQuota, NewTopic, ResourceKind};
use ottla_partitions::share::{DeadLetterRange, ShareDiscardReason};
use ottla_partitions::{Isolation, ReadRequest};
use ottla_records::{BatchBuilder, BatchHeader, BatchRecordSelection, Header};

/// The last Produce version that identifies topics by name.
const PRODUCE_VERSION: i16 = 12;
const RETRIES: RetryPolicy = RetryPolicy {
    is_retriable,
    backoff_min: Duration::from_secs(1),
    backoff_max: Duration::from_secs(30),
    attempts_max: 5,
    timeout: Duration::MAX,
};
const TIMEOUT: Duration = Duration::from_secs(30);
/// Dead-letter records are batched up to about this size.
const BATCH_BYTES: usize = 512 << 10;
const READ_BYTES: usize = 1 << 20;
/// Decoded records are kept up to about this size.
const CACHED_BYTES_MAX: usize = 32 << 20;
/// The topic name and the error message that are kept for a failure are truncated to this size.
const MESSAGE_BYTES_MAX: usize = 400;
const NAME: &str = "errors.deadletterqueue.topic.name";
const ENCRYPT: &str = "ottla.encrypt";

/// Key and value of a record.
type Content = (Option<Bytes>, Option<Bytes>);

/// Copies records to the dead-letter topics of share groups.
pub(super) struct DeadLetterWriter {
    env: Env,
    config: Arc<ArcSwap<Config>>,
    metadata: Metadata,
    topics: Arc<TopicCreator>,
    /// Sends to the leaders of dead-letter topics, even if the leader is this broker.
    client: KafkaClient,
}

/// A topic that accepts dead-letter records.
struct DeadLetterTopic {
    name: String,
    partitions: usize,
    message_bytes_max: usize,
    is_encrypted: bool,
}

/// Why dead-letter records were not written.
struct WriteError {
    cause: DeadLetterCause,
    message: String,
    /// The records before this offset were written.
    from: Offset,
}

/// The originals of dead-letter records, read batch by batch.
struct Originals<'a> {
    hosted: &'a HostedSharePartition,
    known: BTreeMap<Offset, Content>,
    /// The half-open range of offsets that has been read.
    read: (Offset, Offset),
    /// No larger record fits the dead-letter topic.
    record_bytes_max: usize,
}

impl DeadLetterWriter {
    pub(super) fn new(handles: &BrokerHandles, topics: &Arc<TopicCreator>) -> DeadLetterWriter {
        DeadLetterWriter {
            env: handles.env.clone(),
            config: handles.config.clone(),
            metadata: handles.metadata.clone(),
            topics: Arc::clone(topics),
            client: handles.client("ottla-dead-letters").with_retries(RETRIES).with_request_timeout(TIMEOUT),
        }
    }

    /// Copies records to the dead-letter topic of their group, if it has one. Returns the outcome as counts.
    pub(super) async fn copy(&self, hosted: &HostedSharePartition, letters: &[DeadLetterRange]) -> ShareRetries {
        let settings = self.group_settings(hosted);
        let name = settings.errors_deadletterqueue_topic_name;
        if name.is_empty() {
            return ShareRetries::default();
        }
        let copied = match self.dead_letter_topic(&name, hosted.key.topic).await {
            Ok(topic) => {
                let has_copies = settings.errors_deadletterqueue_copy_record_enable && self.may_copy(hosted, &topic);
                self.send_dead_letters(hosted, letters, &topic, has_copies).await
            }
            Err(error) => Err(error),
        };
        match copied {
            Ok(()) => ShareRetries { last_dead_letter_ms: Some(self.env.wall_ms()), ..ShareRetries::default() },
            Err(error) => {
                let ranges = unwritten(letters, error.from);
                let records = ranges.iter().map(|range| range.end() - range.start() + 1).sum();
                self.failed(hosted, &name, records, &ranges, error)
            }
        }
    }

    /// Counts rejected or discarded records as failures if their group names a dead-letter topic, but the cluster's
    /// `share.version` does not support dead-letter topics.
    pub(super) fn without_feature(&self, hosted: &HostedSharePartition, records: i64) -> Option<ShareRetries> {
        if records == 0 || self.metadata.image().features.share_version() >= 2 {
            return None;
        }
        let name = self.group_settings(hosted).errors_deadletterqueue_topic_name;
        let error = WriteError::new(DeadLetterCause::FeatureDisabled, "dead-letter topics require share.version 2");
        (!name.is_empty()).then(|| self.failed(hosted, &name, records, &[], error))
    }

    fn group_settings(&self, hosted: &HostedSharePartition) -> GroupSettings {
        self.config.load().group(&self.metadata.image().settings.of(ResourceKind::Group, &hosted.key.group))
    }

    /// Logs a failed write to the dead-letter topic `name`, and returns it as counts.
    fn failed(
        &self,
        hosted: &HostedSharePartition,
        name: &str,
        records: i64,
        ranges: &[RangeInclusive<Offset>],
        error: WriteError,
    ) -> ShareRetries {
        let source = hosted.partition.topic();
        tracing::warn!(
            share_partition = %hosted.key, topic = name, records, %source, offsets = ?ranges, why = error.message,
            "dead-letter write failed"
        );
        let at_ms = self.env.wall_ms();
        let named = |range: &RangeInclusive<Offset>| RecordRange {
            topic: source.to_string(),
            partition: hosted.key.partition,
            first: *range.start(),
            last: *range.end(),
            at_ms,
        };
        let failure = DeadLetterFailure {
            at_ms,
            topic: clipped(name, MESSAGE_BYTES_MAX),
            cause: error.cause,
            message: clipped(&error.message, MESSAGE_BYTES_MAX),
        };
        ShareRetries {
            failed_dead_letters: records,
            last_dead_letter_failure: Some(failure),
            failed_ranges: ranges.iter().map(named).collect(),
            ..ShareRetries::default()
        }
    }

    /// False, with a warning, if copies would store the records of an encrypted topic as plaintext.
    fn may_copy(&self, hosted: &HostedSharePartition, to: &DeadLetterTopic) -> bool {
        let image = self.metadata.image();
        let config = self.config.load();
        let is_plain = |name: &str| !config.encrypts(name, &image.settings.of(ResourceKind::Topic, name));
        if to.is_encrypted || image.topics.by_id(hosted.key.topic).is_some_and(|source| is_plain(&source.name)) {
            return true;
        }
        tracing::warn!(
            share_partition = %hosted.key,
            topic = to.name,
            "dead-letter records omit the key and value: the source topic is encrypted, but the dead-letter topic is \
             not. To include the key and value, set ottla.encrypt=true on the dead-letter topic"
        );
        false
    }

    /// The topic, if it accepts dead-letter records. A missing topic is created if that is allowed, and is then
    /// encrypted if `source` is.
    async fn dead_letter_topic(&self, name: &str, source: TopicId) -> Result<DeadLetterTopic, WriteError> {
        let config = self.config.load();
        let prefix = &config.broker().errors_deadletterqueue_topic_name_prefix;
        if name.starts_with("__") || !name.starts_with(&**prefix) {
            let why = format!("{NAME} must start with {prefix:?} (errors.deadletterqueue.topic.name.prefix)");
            return Err(WriteError::new(DeadLetterCause::WrongPrefix, &why));
        }
        if self.metadata.image().topics.by_name(name).is_none() {
            if !config.broker().errors_deadletterqueue_auto_create_topics_enable {
                let why = "the topic does not exist, and errors.deadletterqueue.auto.create.topics.enable is false";
                return Err(WriteError::new(DeadLetterCause::MissingTopic, why));
            }
            self.create_dead_letter_topic(name, source).await;
        }
        let image = self.metadata.image();
        let not_created = || WriteError::new(DeadLetterCause::MissingTopic, "the topic could not be created");
        let topic = image.topics.by_name(name).ok_or_else(not_created)?;
        let settings = config.topic(&image.settings.of(ResourceKind::Topic, name));
        if !settings.errors_deadletterqueue_group_enable {
            let why = "errors.deadletterqueue.group.enable is false for the topic";
            return Err(WriteError::new(DeadLetterCause::NotEnabled, why));
        }
        let message_bytes_max = usize::try_from(settings.max_message_bytes).unwrap_or(0);
        let is_encrypted = stores_encryption(&image, name);
        Ok(DeadLetterTopic {
            name: name.to_owned(),
            partitions: topic.partitions.len(),
            message_bytes_max,
            is_encrypted,
        })
    }

    async fn create_dead_letter_topic(&self, name: &str, source: TopicId) {
        let Some(_claim) = self.topics.in_creation.claim(name) else {
            return self.topics.in_creation.released(name).await;
        };
        let mut settings =
            vec![("errors.deadletterqueue.group.enable", "true"), ("message.timestamp.type", "CreateTime")];
        let image = self.metadata.image();
        if image.topics.by_id(source).is_some_and(|source| stores_encryption(&image, &source.name)) {
            settings.push((ENCRYPT, "true"));
        }
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: self.config.load().broker().num_partitions,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: settings.into_iter().map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).collect(),
        };
        match self.topics.create(vec![topic], MutationQuota::default()).await.and_then(|mut results| results.remove(0))
        {
            Ok(_) => tracing::info!(topic = name, "dead-letter topic created"),
            Err(refused) => tracing::warn!(topic = name, %refused, "cannot create a dead-letter topic"),
        }
    }

    async fn send_dead_letters(
        &self,
        hosted: &HostedSharePartition,
        letters: &[DeadLetterRange],
        topic: &DeadLetterTopic,
        has_copies: bool,
    ) -> Result<(), WriteError> {
        let partitions = PartitionIndex::try_from(topic.partitions).unwrap_or(PartitionIndex::MAX).max(1);
        let partition = hosted.key.partition % partitions;
        let from = self.metadata.image().topics.by_id(hosted.key.topic).map(|topic| topic.name.to_string());
        let from = from.unwrap_or_else(|| hosted.key.topic.to_string());
        let bytes_max = topic.message_bytes_max.min(BATCH_BYTES);
        let now_ms = self.env.wall_ms();
        let record_bytes_max = topic.message_bytes_max;
        let mut originals = Originals { hosted, known: BTreeMap::new(), read: (0, 0), record_bytes_max };
        let mut batch = BatchBuilder::new(now_ms);
        let mut unwritten_from = Offset::MIN;
        for (letters, offset) in
            letters.iter().flat_map(|letters| (letters.first..=letters.last).map(move |at| (letters, at)))
        {
            let headers = headers(&from, hosted, letters, offset);
            let original = if has_copies { originals.find(offset).await } else { None };
            let size = |(key, value): &Content| {
                let mut alone = BatchBuilder::new(now_ms);
                alone.push(now_ms, key.as_deref(), value.as_deref(), &headers);
                alone.size_bytes()
            };
            let content = original.filter(|content| size(content) <= topic.message_bytes_max).unwrap_or_default();
            if !batch.is_empty() && batch.size_bytes() + size(&content) > bytes_max {
                let full = std::mem::replace(&mut batch, BatchBuilder::new(now_ms));
                let stored = self.store_dead_letters(&topic.name, partition, full, &hosted.letters).await;
                stored.map_err(|error| WriteError::from_produce_error(error, unwritten_from))?;
                unwritten_from = offset;
            }
            batch.push(now_ms, content.0.as_deref(), content.1.as_deref(), &headers);
        }
        if batch.is_empty() {
            return Ok(());
        }
        let stored = self.store_dead_letters(&topic.name, partition, batch, &hosted.letters).await;
        stored.map_err(|error| WriteError::from_produce_error(error, unwritten_from))
    }

    /// Produces a batch to the leader, and waits until all in-sync replicas have stored it.
    async fn store_dead_letters(
        &self,
        topic: &str,
        partition: PartitionIndex,
        batch: BatchBuilder,
        counts: &DeadLetterCounts,
    ) -> Result<(), ClientError> {
        let records = batch.count() as u64;
        let request = produce_request(topic, partition, batch.build(), TIMEOUT);
        let attempt = || async {
            let read = |response| produced_offset(&response, topic, partition);
            let stored =
                self.client.attempt(Destination::Leader(topic, partition), PRODUCE_VERSION, &request, read).await;
            // Without a leader, no request was sent.
            if !matches!(stored, Err(ClientError::Unavailable { .. })) {
                counts.requests.fetch_add(1, Ordering::Relaxed);
                counts.failed_requests.fetch_add(u64::from(stored.is_err()), Ordering::Relaxed);
            }
            stored
        };
        self.client.retry(attempt).await?;
        counts.records.fetch_add(records, Ordering::Relaxed);
        Ok(())
    }
}

impl WriteError {
    fn new(cause: DeadLetterCause, message: &str) -> WriteError {
        WriteError { cause, message: message.to_owned(), from: Offset::MIN }
    }

    fn from_produce_error(error: ClientError, from: Offset) -> WriteError {
        let cause = match error.code() {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => DeadLetterCause::Denied,
            code if is_retriable(code) || ottla_client::is_retriable(code) => DeadLetterCause::Unavailable,
            _ => DeadLetterCause::Rejected,
        };
        WriteError { cause, message: error.into(), from }
    }
}

/// The offsets of `letters` from `from` on, with adjacent ranges joined.
fn unwritten(letters: &[DeadLetterRange], from: Offset) -> Vec<RangeInclusive<Offset>> {
    let mut ranges: Vec<RangeInclusive<Offset>> = Vec::new();
    for letters in letters.iter().filter(|letters| letters.last >= from) {
        match ranges.last_mut() {
            Some(before) if before.end() + 1 == letters.first => *before = *before.start()..=letters.last,
            _ => ranges.push(letters.first.max(from)..=letters.last),
        }
    }
    ranges
}

/// True if every broker encrypts the topic. This broker's default says nothing about the others.
fn stores_encryption(image: &ClusterImage, topic: &str) -> bool {
    image.settings.of(ResourceKind::Topic, topic).get(ENCRYPT).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// True if a retry of the same batch may succeed.
fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NetworkException
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
    )
}

fn headers(topic: &str, hosted: &HostedSharePartition, letters: &DeadLetterRange, offset: Offset) -> Vec<Header> {
    let reason = letters.reason.map(|reason| match reason {
        ShareDiscardReason::Rejected => "Offset rejected by client.",
        ShareDiscardReason::DeliveredTooOften => "Offset delivery count exceeded the threshold.",
    });
    let headers = [
        ("__dlq.errors.topic", Some(topic.to_owned())),
        ("__dlq.errors.partition", Some(hosted.key.partition.to_string())),
        ("__dlq.errors.offset", Some(offset.to_string())),
        ("__dlq.errors.group", Some(hosted.key.group.to_string())),
        ("__dlq.errors.delivery.count", Some(letters.count.to_string())),
        ("__dlq.errors.message", reason.map(str::to_owned)),
    ];
    let known = headers.into_iter().filter_map(|(key, value)| Some((key, value?)));
    known.map(|(key, value)| Header { key: Bytes::from_static(key.as_bytes()), value: Some(value.into()) }).collect()
}

impl Originals<'_> {
    /// The key and value of a record; `None` if it was deleted or cannot be read.
    async fn find(&mut self, offset: Offset) -> Option<Content> {
        if !(self.read.0..self.read.1).contains(&offset) {
            let requested = ReadRequest {
                from: offset,
                bytes_max: READ_BYTES,
                at_least_one: true,
                isolation: Isolation::ReadUncommitted,
                leader_epoch: -1,
                last_fetched_epoch: -1,
                leader_only: false,
            };
            let read = self.hosted.partition.read_from_either_tier(requested).await.ok()?;
            self.known = BTreeMap::new();
            self.read = (offset, offset + 1);
            let choice =
                BatchRecordSelection { offsets: offset..=Offset::MAX, record_bytes_max: self.record_bytes_max };
            let mut held_bytes = 0;
            for batch in &read.batches {
                let header = BatchHeader::parse(batch).ok()?;
                let full_at = ottla_records::visit_records(batch, &choice, |record| {
                    let at = record.offset(&header);
                    held_bytes += record.held_bytes();
                    self.known.insert(at, (record.key, record.value));
                    if held_bytes < CACHED_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(at + 1) }
                });
                self.read.1 = full_at.ok()?.unwrap_or(header.next_offset());
                if held_bytes >= CACHED_BYTES_MAX {
                    break;
                }
            }
        }
        self.known.get(&offset).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_were_written_before_a_failure_are_not_counted() {
        let ranges = [(0, 1), (3, 5), (6, 6), (9, 9)];
        let letters = ranges.map(|(first, last)| DeadLetterRange { first, last, count: 1, reason: None });
        assert_eq!(unwritten(&letters, Offset::MIN), [0..=1, 3..=6, 9..=9]);
        assert_eq!(unwritten(&letters, 4), [4..=6, 9..=9]);
    }
}
