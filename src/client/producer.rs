//! Produces batches, either unchanged or with the sequence numbers of an idempotent producer.
//!
//! Invariants: every batch is acknowledged by all in-sync replicas. Records are never decoded or recompressed. Within
//! one epoch, a [`ProducerSequencer`] never uses the same sequence number for two batches that may both be stored.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::{ByPartition, LeaderOutcome, PartitionName};
use crate::metadata::{METADATA_VERSIONS, metadata_request};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, ProducerIdentity, WallMillis, check_topic_name};
use ottla_records::{BatchHeader, Header, checksum, layout};

/// From the first version with record batches to the last that identifies topics by name.
const VERSIONS: RangeInclusive<i16> = 3..=12;
/// The maximum number of partitions whose sequence numbers are tracked. Beyond that, the next batch starts a new epoch.
const SEQUENCES_MAX: usize = 10_000;

/// A producer whose batches are stored once, however often they are sent. One batch is in flight at a time.
pub struct IdempotentProducer {
    client: KafkaClient,
    numbering: ProducerSequencer,
}

/// The state that an idempotent producer keeps between batches. It holds no connection, so it can be used with any
/// client.
#[derive(Default)]
pub struct ProducerSequencer {
    /// `None` before the first batch.
    session: Option<ProducerSession>,
}

/// A record for a producer.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct OutgoingRecord {
    /// With `None`, the partition is chosen by key, or arbitrarily if there is no key.
    pub partition: Option<PartitionIndex>,
    /// `None` means the current time.
    pub timestamp_ms: Option<WallMillis>,
    pub key: Option<Bytes>,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

/// Where a batch is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcknowledgedBatch {
    /// The offset of the first record, or -1 if the batch is a duplicate whose offset the leader no longer knows.
    pub offset: Offset,
    /// The timestamp of all its records, if the topic has `LogAppendTime`.
    pub append_time_ms: Option<WallMillis>,
}

/// A producer id, and the next sequence number of each partition.
struct ProducerSession {
    identity: ProducerIdentity,
    sequences: BTreeMap<PartitionName, i32>,
    /// The leader may expect different sequence numbers, so the next batch needs a new epoch.
    is_in_doubt: bool,
}

impl KafkaClient {
    /// Stores batches byte for byte, and returns the offset of the first. A retry may store them twice, unless they
    /// have a producer id or the leader checks their offsets.
    pub async fn produce(&self, topic: &str, partition: PartitionIndex, batches: Bytes) -> Result<Offset, ClientError> {
        let request = produce_request(topic, partition, batches, self.broker_timeout());
        let read = |response| produced_offset(&response, topic, partition);
        self.call(Destination::Leader(topic, partition), VERSIONS, &request, read).await
    }
}

impl OutgoingRecord {
    /// An upper bound on the record's size in a batch.
    pub fn encoded_bytes_max(&self) -> usize {
        let of = |field: &Option<Bytes>| 5 + field.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|header| 5 + header.key.len() + of(&header.value)).sum();
        26 + of(&self.key) + of(&self.value) + headers
    }
}

impl IdempotentProducer {
    /// Creates a producer that requests its ID when it sends its first batch.
    pub fn new(client: KafkaClient) -> IdempotentProducer {
        IdempotentProducer { client, numbering: ProducerSequencer::default() }
    }

    /// Stores one batch and returns its offset, or -1 if it is a duplicate whose offset the leader no longer knows.
    /// After an error, the batch may or may not be stored, and the producer remains usable.
    pub async fn send(&mut self, topic: &str, partition: PartitionIndex, batch: &[u8]) -> Result<Offset, ClientError> {
        let batches = BTreeMap::from([(partition, Bytes::copy_from_slice(batch))]);
        let stored = self.numbering.send(&self.client, topic, &batches).await?.remove(&partition);
        stored.expect("every batch has an outcome").map(|stored| stored.offset)
    }
}

impl ProducerSequencer {
    /// Stores one batch in each of the given partitions, with one request per leader. Every batch gets its own result.
    /// After an error, the batch may or may not be stored, and the producer remains usable. An outer error means that
    /// no batch was stored.
    pub async fn send(
        &mut self,
        client: &KafkaClient,
        topic: &str,
        batches: &BTreeMap<PartitionIndex, Bytes>,
    ) -> Result<BTreeMap<PartitionIndex, Result<AcknowledgedBatch, ClientError>>, ClientError> {
        let mut outcomes = BTreeMap::new();
        let mut unknown = BTreeMap::new();
        for (name, outcome) in self.send_once(client, topic, batches).await? {
            if !outcome.is_repeated && outcome.result.as_ref().is_err_and(|error| is_sequence_error(error.code())) {
                unknown.insert(name.partition, batches[&name.partition].clone());
            }
            outcomes.insert(name.partition, outcome.result);
        }
        if !unknown.is_empty() {
            match self.send_once(client, topic, &unknown).await {
                Ok(again) => outcomes.extend(again.into_iter().map(|(name, outcome)| (name.partition, outcome.result))),
                Err(error) => outcomes.extend(unknown.into_keys().map(|partition| (partition, Err(error.clone())))),
            }
        }
        Ok(outcomes)
    }

    /// Sends each batch under one sequence number, with retries.
    async fn send_once(
        &mut self,
        client: &KafkaClient,
        topic: &str,
        batches: &BTreeMap<PartitionIndex, Bytes>,
    ) -> Result<BTreeMap<PartitionName, LeaderOutcome<AcknowledgedBatch>>, ClientError> {
        let mut counts = BTreeMap::new();
        for (partition, batch) in batches {
            let name = PartitionName::new(topic, *partition);
            let header = BatchHeader::parse(batch).ok().filter(|header| header.size_bytes() == batch.len());
            let header = header.ok_or_else(|| ClientError::Invalid(format!("{name}: expected one batch")))?;
            counts.insert(name, header.records_count);
        }
        let session = match self.session.take().and_then(ProducerSession::continued) {
            Some(session) => session,
            None => ProducerSession::begin(client).await?,
        };
        // The session stays in doubt until the outcome is known, so a caller may safely drop this future.
        let session = self.session.insert(ProducerSession { is_in_doubt: true, ..session });
        let request = |names: &[PartitionName]| {
            let numbered = names.iter().map(|name| {
                let sequence = session.sequences.get(name).copied().unwrap_or(0);
                (name.partition, with_producer(&batches[&name.partition], session.identity, sequence))
            });
            request_of(topic, numbered, client.broker_timeout())
        };
        let names = counts.keys().cloned().collect();
        let outcomes = client.query_leaders(names, VERSIONS, request, |response| acknowledged(response, topic)).await;
        session.is_in_doubt = session.sequences.len() > SEQUENCES_MAX;
        for (name, outcome) in &outcomes {
            match &outcome.result {
                Ok(_) => {
                    let sequence = session.sequences.entry(name.clone()).or_default();
                    // Sequence numbers wrap from `i32::MAX` to 0.
                    *sequence = sequence.wrapping_add(counts[name]) & i32::MAX;
                }
                Err(error) => session.is_in_doubt |= outcome.is_repeated || !preserves_sequence(error),
            }
        }
        Ok(outcomes)
    }
}

impl ProducerSession {
    async fn begin(client: &KafkaClient) -> Result<ProducerSession, ClientError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let begun = client.call(Destination::Any, 0..=4, &request, |response| {
            Refusal::check(response.error_code, "producer ID request")?;
            Ok(ProducerSession::new(ProducerIdentity { id: response.producer_id.0, epoch: response.producer_epoch }))
        });
        begun.await
    }

    fn new(identity: ProducerIdentity) -> ProducerSession {
        ProducerSession { identity, sequences: BTreeMap::new(), is_in_doubt: false }
    }

    /// Returns the session for the next batch. A new epoch fences a batch that is still in flight (KIP-360). Returns
    /// `None` if the epochs of this producer ID are exhausted.
    fn continued(self) -> Option<ProducerSession> {
        if !self.is_in_doubt {
            return Some(self);
        }
        let epoch = self.identity.epoch.checked_add(1)?;
        Some(ProducerSession::new(ProducerIdentity { epoch, ..self.identity }))
    }
}

/// Fetches a topic's metadata, which auto-creates the topic if the broker allows that. The result has at least one
/// partition. With `include_operations`, it also has the operations that the client is authorized to perform.
pub async fn auto_create_topic(
    client: &KafkaClient,
    topic: &str,
    include_operations: bool,
) -> Result<MetadataResponseTopic, ClientError> {
    let request = metadata_request(Some(&[topic])).with_allow_auto_topic_creation(true);
    let request = request.with_include_topic_authorized_operations(include_operations);
    let versions = if include_operations { 8..=*METADATA_VERSIONS.end() } else { METADATA_VERSIONS };
    let found = client.call(Destination::Any, versions, &request, |response| {
        let found = response.topics.into_iter().next().ok_or_else(|| Refusal::missing(topic))?;
        check_auto_created(found.error_code, topic)?;
        if found.partitions.is_empty() { Err(Refusal::missing(topic)) } else { Ok(found) }
    });
    found.await
}

/// As [`Refusal::check`], for a topic in the response to a Metadata request that allows automatic creation. Such a
/// response has no message, so this explains the error with which Ottla reports a policy violation.
fn check_auto_created(code: i16, topic: &str) -> Result<(), Refusal> {
    const VIOLATION: &str = "a topic policy does not allow creating this topic with the default settings; create it \
                             explicitly, or run `ottla refusals` to see which rule was violated";
    let is_violation = code == ErrorCode::InvalidTopicException.code() && check_topic_name(topic).is_ok();
    Refusal::check_with(code, topic, is_violation.then(|| text(VIOLATION)).as_ref())
}

/// True if a batch with this error was not stored, and the leader still expects its sequence number.
fn preserves_sequence(error: &ClientError) -> bool {
    matches!(error, ClientError::NoSuchPartition { .. })
        || error.code() == ErrorCode::TopicAuthorizationFailed
        || is_record_error(error.code())
}

/// True if the leader does not know the producer's last batch, for example because retention has deleted it.
fn is_sequence_error(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownProducerId | ErrorCode::OutOfOrderSequenceNumber)
}

/// True if the leader rejected these particular records, and may accept others.
pub fn is_record_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidTimestamp
    )
}

/// The request that stores batches in one partition, with `acks=all`.
pub fn produce_request(topic: &str, partition: PartitionIndex, batches: Bytes, timeout: Duration) -> ProduceRequest {
    request_of(topic, [(partition, batches)].into_iter(), timeout)
}

fn request_of(
    topic: &str,
    batches: impl Iterator<Item = (PartitionIndex, Bytes)>,
    timeout: Duration,
) -> ProduceRequest {
    let data =
        batches.map(|(index, batches)| PartitionProduceData::default().with_index(index).with_records(Some(batches)));
    let data = TopicProduceData::default().with_name(text(topic).into()).with_partition_data(data.collect());
    ProduceRequest::default()
        .with_transactional_id(None)
        .with_acks(-1)
        .with_timeout_ms(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX))
        .with_topic_data(vec![data])
}

/// The base offset in the response to a [`produce_request`].
pub fn produced_offset(response: &ProduceResponse, topic: &str, partition: PartitionIndex) -> Result<Offset, Refusal> {
    let found = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
    let found = found.ok_or_else(|| Refusal::missing(format_args!("{topic}-{partition}")))?;
    if found.error_code == ErrorCode::DuplicateSequenceNumber.code() {
        return Ok(-1);
    }
    Refusal::check(found.error_code, format_args!("{topic}-{partition}")).map(|()| found.base_offset)
}

/// Extracts the result for each partition of `topic`. The error message is kept only for a rejected record or a policy
/// violation; other errors need only their code.
pub(crate) fn acknowledged(response: ProduceResponse, topic: &str) -> ByPartition<AcknowledgedBatch> {
    let found = response.responses.into_iter().flat_map(|topic| topic.partition_responses).map(|found| {
        let name = PartitionName::new(topic, found.index);
        let append_time_ms = Some(found.log_append_time_ms).filter(|at_ms| *at_ms >= 0);
        let of_record = found.record_errors.first().and_then(|record| record.batch_index_error_message.as_ref());
        let checked = match ErrorCode::from_code(found.error_code) {
            ErrorCode::DuplicateSequenceNumber => Ok(-1),
            ErrorCode::InvalidRecord | ErrorCode::PolicyViolation => {
                let message = of_record.or(found.error_message.as_ref());
                Refusal::check_with(found.error_code, &name, message).map(|()| found.base_offset)
            }
            _ => Refusal::check(found.error_code, &name).map(|()| found.base_offset),
        };
        (name, checked.map(|offset| AcknowledgedBatch { offset, append_time_ms }))
    });
    found.collect()
}

/// Copies a whole batch with a different producer and base sequence, and recomputes its CRC.
pub(crate) fn with_producer(batch: &[u8], producer: ProducerIdentity, sequence: i32) -> Bytes {
    let mut batch = BytesMut::from(batch);
    batch[layout::PRODUCER_ID..layout::PRODUCER_EPOCH].copy_from_slice(&producer.id.to_be_bytes());
    batch[layout::PRODUCER_EPOCH..layout::BASE_SEQUENCE].copy_from_slice(&producer.epoch.to_be_bytes());
    batch[layout::BASE_SEQUENCE..layout::RECORDS_COUNT].copy_from_slice(&sequence.to_be_bytes());
    let crc = checksum::of(&batch[layout::ATTRIBUTES..]);
    batch[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
    batch.freeze()
}
