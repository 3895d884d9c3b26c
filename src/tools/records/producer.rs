//! A producer for one topic. It partitions records as Kafka's producer does, and sends them in rounds of one batch per
//! partition. The next round is filled while the previous one is in flight.
//!
//! Invariants: every record is stored once, and order is preserved within a partition. When a record fails, all records
//! pushed before it are stored, and no further round is sent.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::partitioner::Partitioner;
use crate::error::ToolError;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::phrases::{counted, grouped};
use ottla_client::{
    ClientError, ConfigResource, KafkaClient, OutgoingRecord, ProducerSequencer, RetryPolicy, StickyPartition,
    auto_create_topic, is_record_error, is_retriable, leader_availability,
};
use ottla_records::batch::rebuild;
use ottla_records::{BatchBuilder, BatchError, BatchHeader, BatchRecordSelection, Codec, visit_records};
use ottla_security::acl::Operation;

/// A batch is smaller than this and than the topic's limit, unless it has only one record.
const BATCH_BYTES_MAX: usize = 1 << 20;
const ROUND_BYTES_MAX: usize = 8 << 20;
/// How long the topic's partition metadata is cached.
const PARTITIONS_AGE_MAX: Duration = Duration::from_secs(60);
/// A broker that is still creating a topic may return the same response as one that will never create it.
const CREATION: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(3), ..RetryPolicy::DEFAULT };

/// An idempotent producer with `acks=all`. Records are not guaranteed to be stored until [`TopicProducer::flush`].
pub struct TopicProducer {
    client: KafkaClient,
    topic: String,
    codec: Codec,
    /// Whether each partition has a leader, and when that was last queried.
    partitions: (Vec<bool>, Instant),
    sticky: StickyPartition,
    is_round_robin: bool,
    partitioner: Partitioner,
    may_read: bool,
    batch_bytes_max: usize,
    /// The next round: for each partition the batch, and the line of each record.
    open: BTreeMap<PartitionIndex, (BatchBuilder, Vec<u64>)>,
    open_bytes: usize,
    numbering: ProducerSequencer,
    in_flight: Option<JoinHandle<ProducerRound>>,
    stored: u64,
    last_stored: Option<(PartitionIndex, Offset)>,
    failure: Option<ProduceFailure>,
    on_refusal: Option<RefusalCallback>,
}

/// A callback that receives the line number of a record that the broker rejected, and the reason.
pub type RefusalCallback = fn(u64, &str);

/// The first record that was not acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProduceFailure {
    /// The line number that the record was pushed with.
    pub line: u64,
    pub why: String,
    /// The number of records that were pushed after it and are stored in other partitions.
    pub stored_later: u64,
    /// The number of records that may or may not be stored, because no response arrived.
    pub in_doubt: u64,
}

/// A batch that is ready to be sent.
struct LinesBatch {
    bytes: Bytes,
    lines: Vec<u64>,
}

/// One round of batches, and its outcome.
#[derive(Default)]
struct ProducerRound {
    numbering: ProducerSequencer,
    stored_lines: Vec<u64>,
    last_stored: Option<(PartitionIndex, Offset)>,
    /// The size of the smallest batch of several records that was too large.
    rejected_bytes: Option<usize>,
    /// The first line that failed, and why.
    failed: Option<(u64, String)>,
    in_doubt: u64,
    on_refusal: Option<RefusalCallback>,
}

impl TopicProducer {
    /// Creates a producer. Looking up the topic auto-creates it if the broker allows that. Fails with the topic's name
    /// if it does not exist.
    pub async fn open(client: &KafkaClient, topic: &str, codec: Codec) -> Result<TopicProducer, ToolError> {
        let found = fetch_or_create_topic(client, topic).await?.ok_or_else(|| {
            format!("topic {topic} does not exist and was not auto-created; create it with `ottla topics create`")
        })?;
        let limit_bytes = batch_limit(client, topic, &found).await.unwrap_or(BATCH_BYTES_MAX).min(BATCH_BYTES_MAX);
        let partitions = leader_availability(&found);
        let partition = client.env().random_below(partitions.len() as u64) as PartitionIndex;
        Ok(TopicProducer {
            client: client.clone(),
            topic: topic.to_owned(),
            codec,
            sticky: StickyPartition { partition, bytes_left: 0 },
            partitions: (partitions, client.env().now()),
            is_round_robin: false,
            partitioner: Partitioner::default(),
            may_read: found.topic_authorized_operations & (1 << Operation::Read as i32) != 0,
            // Compression makes some batches a little larger.
            batch_bytes_max: limit_bytes - limit_bytes / 16,
            open: BTreeMap::new(),
            open_bytes: 0,
            numbering: ProducerSequencer::default(),
            in_flight: None,
            stored: 0,
            last_stored: None,
            failure: None,
            on_refusal: None,
        })
    }

    /// From now on, a record that is rejected for its size or content is reported and skipped instead of causing a
    /// failure.
    pub fn skip_rejected(&mut self, report: RefusalCallback) {
        self.on_refusal = Some(report);
    }

    /// From now on, records go to the partitions in turn, whatever their keys, as with Kafka's `RoundRobinPartitioner`.
    pub fn use_round_robin(&mut self) {
        self.is_round_robin = true;
        self.sticky = StickyPartition { partition: self.partitions() - 1, bytes_left: 0 };
    }

    pub fn set_partitioner(&mut self, partitioner: Partitioner) {
        self.partitioner = partitioner;
    }

    pub(super) fn partitioner(&self) -> Partitioner {
        self.partitioner
    }

    /// The client and the topic, if the client may read it. The broker would log a denied attempt.
    pub(super) fn readable_topic(&self) -> Option<(&KafkaClient, &str)> {
        self.may_read.then_some((&self.client, &self.topic))
    }

    /// The number of partitions of the topic.
    pub fn partitions(&self) -> PartitionIndex {
        self.partitions.0.len() as PartitionIndex
    }

    /// The number of records that were acknowledged.
    pub fn stored(&self) -> u64 {
        self.stored
    }

    /// The partition and offset of the last record in the last acknowledged batch. The offset is -1 if the leader does
    /// not report it.
    pub fn last_stored(&self) -> Option<(PartitionIndex, Offset)> {
        self.last_stored
    }

    /// Adds a record, and waits only if a round is full. `line` must increase with each record, and identifies it in a
    /// failure. The failure may belong to an earlier record, and it is fatal for the producer.
    pub async fn push(&mut self, line: u64, record: &OutgoingRecord) -> Result<(), ProduceFailure> {
        self.failure.clone().map_or(Ok(()), Err)?;
        if self.open.is_empty() {
            self.refresh_partitions().await;
        }
        let bytes = record.encoded_bytes_max();
        let partition = self.place(record, bytes);
        if !(0..self.partitions()).contains(&partition) {
            self.flush().await?;
            let has = counted(self.partitions(), "partition");
            let why = format!("partition {partition} does not exist: topic {} has {has}", self.topic);
            return Err(self.failure.insert(ProduceFailure { line, why, stored_later: 0, in_doubt: 0 }).clone());
        }
        let held_bytes = self.open.get(&partition).map_or(0, |(batch, _)| batch.size_bytes());
        if held_bytes + bytes > self.batch_bytes_max || self.open_bytes + bytes > ROUND_BYTES_MAX {
            self.dispatch().await?;
        }
        let timestamp_ms = record.timestamp_ms.unwrap_or_else(|| self.client.env().wall_ms());
        // With a base timestamp of -1, the delta to the largest timestamp would overflow.
        let begun = || (BatchBuilder::new(timestamp_ms.max(0)), Vec::new());
        let (batch, lines) = self.open.entry(partition).or_insert_with(begun);
        batch.push(timestamp_ms, record.key.as_deref(), record.value.as_deref(), &record.headers);
        lines.push(line);
        self.open_bytes += bytes;
        // The broker decides whether a large record is acceptable. Send it alone, so that no later record is stored if
        // it is rejected.
        if bytes > self.batch_bytes_max { self.dispatch().await } else { Ok(()) }
    }

    /// Sends what was pushed, and waits until all of it is acknowledged.
    pub async fn flush(&mut self) -> Result<(), ProduceFailure> {
        self.dispatch().await?;
        self.settle().await
    }

    async fn refresh_partitions(&mut self) {
        let now = self.client.env().now();
        if now - self.partitions.1 > PARTITIONS_AGE_MAX {
            self.partitions.1 = now;
            if let Ok(Some(found)) = self.client.with_retries(RetryPolicy::NEVER).topic(&self.topic).await
                && !found.partitions.is_empty()
            {
                self.partitions.0 = leader_availability(&found);
                self.sticky.bytes_left = 0;
            }
        }
    }

    fn place(&mut self, record: &OutgoingRecord, bytes: usize) -> PartitionIndex {
        let count = self.partitions();
        let key = record.key.as_ref().filter(|_| !self.is_round_robin);
        if let Some(partition) = record.partition.or_else(|| Some(self.partitioner.partition(key?, count))) {
            return partition;
        }
        if self.is_round_robin {
            self.sticky.bytes_left = 0;
        }
        let has_leader = &self.partitions.0;
        self.sticky.place(bytes, |old| {
            (1..=count).map(|step| (old + step) % count).find(|index| has_leader[*index as usize]).unwrap_or(0)
        })
    }

    /// Sends the open batches as soon as the round before them is acknowledged.
    async fn dispatch(&mut self) -> Result<(), ProduceFailure> {
        if self.open.is_empty() {
            return Ok(());
        }
        let open = std::mem::take(&mut self.open);
        let codec = self.codec;
        let env = self.client.env().clone();
        self.open_bytes = 0;
        let seal = |(partition, (batch, lines))| (partition, VecDeque::from([LinesBatch::new(batch, lines)]));
        let batches = env.blocking(move || {
            let mut batches: BTreeMap<_, _> = open.into_iter().map(seal).collect();
            batches.values_mut().flatten().for_each(|batch| batch.compress(codec));
            batches
        });
        let batches = batches.await;
        self.settle().await?;
        let numbering = std::mem::take(&mut self.numbering);
        let on_refusal = self.on_refusal;
        let round = ProducerRound { numbering, on_refusal, ..ProducerRound::default() };
        self.in_flight = Some(env.spawn(round.run(self.client.clone(), self.topic.clone(), batches)));
        Ok(())
    }

    /// Waits for the round that is in flight.
    async fn settle(&mut self) -> Result<(), ProduceFailure> {
        if let Some(in_flight) = self.in_flight.take() {
            let stopped = |error| ProducerRound { failed: Some((0, format!("{error}"))), ..ProducerRound::default() };
            let round = in_flight.await.unwrap_or_else(stopped);
            self.numbering = round.numbering;
            self.stored += round.stored_lines.len() as u64;
            self.last_stored = round.last_stored.or(self.last_stored);
            self.batch_bytes_max = self.batch_bytes_max.min(round.rejected_bytes.map_or(usize::MAX, |bytes| bytes / 2));
            self.failure = round.failed.map(|(line, why)| {
                let stored_later = round.stored_lines.iter().filter(|stored| **stored > line).count() as u64;
                ProduceFailure { line, why, stored_later, in_doubt: round.in_doubt }
            });
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}

impl ProduceFailure {
    /// The error message, with the line, the cause and what was stored. `stored` is [`TopicProducer::stored`].
    pub fn sentence(&self, stored: u64) -> String {
        let were = |count: u64| format!("{} {}", counted(count, "record"), if count == 1 { "was" } else { "were" });
        let before = were(stored.saturating_sub(self.stored_later));
        let mut sentence =
            format!("line {}: {}. {before} written before this line", self.line, self.why.trim_end_matches('.'));
        if self.stored_later > 0 {
            sentence += &format!(
                ". Other partitions also accepted {} of the records after this line",
                grouped(self.stored_later)
            );
        }
        if self.in_doubt > 0 {
            sentence += &format!("; {} more may have been written without an acknowledgement", grouped(self.in_doubt));
        }
        sentence
    }
}

impl ProducerRound {
    /// Sends the batches. A batch whose records are rejected is split in half repeatedly, until it is stored or the
    /// offending record is found.
    async fn run(
        mut self,
        client: KafkaClient,
        topic: String,
        mut queues: BTreeMap<PartitionIndex, VecDeque<LinesBatch>>,
    ) -> ProducerRound {
        while !queues.is_empty() {
            let fronts = queues.iter().map(|(partition, queue)| (*partition, queue[0].bytes.clone())).collect();
            let outcomes = self.numbering.send(&client, &topic, &fronts).await;
            queues.retain(|partition, queue| {
                let Some(batch) = queue.pop_front() else { return false };
                match outcomes.as_ref().and_then(|outcomes| outcomes[partition].as_ref()) {
                    Ok(stored) => {
                        let last = if stored.offset < 0 { -1 } else { stored.offset + batch.lines.len() as i64 - 1 };
                        self.last_stored = Some((*partition, last));
                        self.stored_lines.extend(batch.lines);
                    }
                    Err(error) => self.refused(batch, error, outcomes.is_ok(), queue),
                }
                // What follows a failed line need not be sent.
                let is_wanted = |next: &LinesBatch| self.failed.as_ref().is_none_or(|(line, _)| next.lines[0] < *line);
                queue.front().is_some_and(is_wanted)
            });
        }
        self
    }

    fn refused(&mut self, batch: LinesBatch, error: &ClientError, was_sent: bool, queue: &mut VecDeque<LinesBatch>) {
        let is_too_large = matches!(error.code(), ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge);
        if is_record_error(error.code())
            && batch.lines.len() > 1
            && let Ok([first, second]) = batch.split_in_half()
        {
            if is_too_large {
                self.rejected_bytes = Some(self.rejected_bytes.unwrap_or(usize::MAX).min(batch.bytes.len()));
            }
            queue.push_front(second);
            return queue.push_front(first);
        }
        if was_sent && is_retriable(error.code()) && !matches!(error, ClientError::NoSuchPartition { .. }) {
            self.in_doubt += batch.lines.len() as u64;
        }
        let line = batch.lines[0];
        let mut why = String::from(error.clone());
        if error.code() == ErrorCode::MessageTooLarge {
            let bytes = counted(batch.bytes.len(), "byte");
            why = format!("{why}: the record size ({bytes}) exceeds the topic's max.message.bytes");
        }
        match self.on_refusal {
            Some(report) if is_record_error(error.code()) => report(line, &why),
            _ if self.failed.as_ref().is_some_and(|(first, _)| *first < line) => {}
            _ => self.failed = Some((line, why)),
        }
    }
}

impl LinesBatch {
    fn new(batch: BatchBuilder, lines: Vec<u64>) -> LinesBatch {
        LinesBatch { bytes: batch.build(), lines }
    }

    /// Compresses the batch. If the codec fails, the batch stays unchanged.
    fn compress(&mut self, codec: Codec) {
        if codec != Codec::None
            && let Ok(compressed) = rebuild(&self.bytes, codec, None)
        {
            self.bytes = compressed;
        }
    }

    /// Splits a batch of at least two records in half.
    fn split_in_half(&self) -> Result<[LinesBatch; 2], BatchError> {
        let header = BatchHeader::parse(&self.bytes)?;
        let codec = header.codec()?;
        let middle = self.lines.len() / 2;
        let mut batches = [(); 2].map(|()| BatchBuilder::new(header.base_timestamp));
        visit_records(&self.bytes, &BatchRecordSelection::since(0), |record| {
            let batch = &mut batches[usize::from(record.offset_delta as usize >= middle)];
            batch.push(record.timestamp(&header), record.key.as_deref(), record.value.as_deref(), &record.headers);
            ControlFlow::<()>::Continue(())
        })?;
        let [first, second] = batches;
        let lines = self.lines.split_at(middle);
        let mut split_in_half = [LinesBatch::new(first, lines.0.to_vec()), LinesBatch::new(second, lines.1.to_vec())];
        split_in_half.iter_mut().for_each(|half| half.compress(codec));
        Ok(split_in_half)
    }
}

/// Fetches a topic's metadata, which auto-creates the topic if the broker allows that. `None` if it still does not
/// exist.
pub async fn fetch_or_create_topic(
    client: &KafkaClient,
    topic: &str,
) -> Result<Option<MetadataResponseTopic>, ClientError> {
    let hasty = client.with_retries(CREATION);
    let found = client.retry(|| async {
        match auto_create_topic(&hasty, topic, true).await {
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => Ok(None),
            Err(ClientError::TimedOut { last, .. }) => Err(*last),
            found => found.map(Some),
        }
    });
    found.await
}

/// The topic's `max.message.bytes`, if the client may describe it. Otherwise it is not requested, because the broker
/// would log the denial.
async fn batch_limit(client: &KafkaClient, topic: &str, found: &MetadataResponseTopic) -> Option<usize> {
    if found.topic_authorized_operations & (1 << Operation::DescribeConfigs as i32) == 0 {
        return None;
    }
    let settings = client.describe_configs(&ConfigResource::Topic(topic.to_owned())).await.ok()??;
    settings.into_iter().find(|setting| setting.effective.name == "max.message.bytes")?.effective.value?.parse().ok()
}
