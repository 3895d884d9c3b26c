//! Producing: batches as the caller has them, or with the sequence numbers of an idempotent producer.
//!
//! Invariants: every batch is acknowledged by all in-sync replicas. Records are never decoded or compressed again.
//! An [`IdempotentProducer`] never uses a sequence number of one epoch for two batches that may both be stored.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, ProducerIdentity};
use ottla_records::{BatchHeader, checksum, layout};

/// From the first version with record batches to the last that names topics.
const VERSIONS: RangeInclusive<i16> = 3..=12;

/// A producer whose batches are stored once, however often they are sent. One batch is in flight at a time.
pub struct IdempotentProducer {
    client: KafkaClient,
    /// `None` before the first batch.
    session: Option<ProducerSession>,
}

/// A producer id, and the next sequence number of each partition.
struct ProducerSession {
    identity: ProducerIdentity,
    sequences: BTreeMap<(String, PartitionIndex), i32>,
    /// The leader may count other sequence numbers, so the next batch needs a new epoch.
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

impl IdempotentProducer {
    /// A producer that asks for its id when it sends its first batch.
    pub fn new(client: KafkaClient) -> IdempotentProducer {
        IdempotentProducer { client, session: None }
    }

    /// Stores one batch, and returns its offset; -1 if it was stored before and the leader no longer knows where. After
    /// an error the batch may be stored or not, and the producer can go on.
    pub async fn send(&mut self, topic: &str, partition: PartitionIndex, batch: &[u8]) -> Result<Offset, ClientError> {
        let header = BatchHeader::parse(batch).ok().filter(|header| header.size_bytes() == batch.len());
        let header = header.ok_or_else(|| ClientError::Invalid(format!("{topic}-{partition}: expected one batch")))?;
        let (stored, is_refused) = self.send_once(topic, partition, batch, header.records_count).await;
        match stored {
            Err(error) if is_refused && is_fault_of_sequence(error.code()) => {
                self.send_once(topic, partition, batch, header.records_count).await.0
            }
            stored => stored,
        }
    }

    /// Sends a batch under one sequence number, with retries. The flag is true if it is certainly not stored.
    async fn send_once(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        batch: &[u8],
        records: i32,
    ) -> (Result<Offset, ClientError>, bool) {
        let session = match self.session.take().and_then(ProducerSession::continued) {
            Some(session) => session,
            None => match self.begin_session().await {
                Ok(session) => session,
                Err(error) => return (Err(error), true),
            },
        };
        // The doubt ends only with a known outcome, so a caller may drop this future.
        let session = self.session.insert(ProducerSession { is_in_doubt: true, ..session });
        let key = (topic.to_owned(), partition);
        let sequence = session.sequences.get(&key).copied().unwrap_or(0);
        let (client, to) = (&self.client, Destination::Leader(topic, partition));
        let batch = with_producer(batch, session.identity, sequence);
        let request = produce_request(topic, partition, batch, client.broker_timeout());
        let mut attempts = 0;
        let stored = client.retry(|| {
            attempts += 1;
            client.attempt(to, VERSIONS, &request, |response| produced_offset(&response, topic, partition))
        });
        let stored = stored.await;
        let Err(error) = &stored else {
            // After `i32::MAX` comes 0.
            session.sequences.insert(key, sequence.wrapping_add(records) & i32::MAX);
            session.is_in_doubt = false;
            return (stored, false);
        };
        let code = error.code();
        let is_final = matches!(error, ClientError::NoSuchPartition { .. })
            || code == ErrorCode::TopicAuthorizationFailed
            || is_fault_of_records(code)
            || is_fault_of_sequence(code);
        let is_refused = attempts == 1 && is_final;
        session.is_in_doubt = !is_refused || is_fault_of_sequence(code);
        (stored, is_refused)
    }

    async fn begin_session(&self) -> Result<ProducerSession, ClientError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let begun = self.client.call(Destination::Any, 0..=4, &request, |response| {
            Refusal::check(response.error_code, "a producer id")?;
            Ok(ProducerSession::new(ProducerIdentity { id: response.producer_id.0, epoch: response.producer_epoch }))
        });
        begun.await
    }
}

impl ProducerSession {
    fn new(identity: ProducerIdentity) -> ProducerSession {
        ProducerSession { identity, sequences: BTreeMap::new(), is_in_doubt: false }
    }

    /// The session of the next batch. A new epoch fences a batch that is still on its way (KIP-360). `None` if the
    /// epochs of this id are used up.
    fn continued(self) -> Option<ProducerSession> {
        if !self.is_in_doubt {
            return Some(self);
        }
        let epoch = self.identity.epoch.checked_add(1)?;
        Some(ProducerSession::new(ProducerIdentity { epoch, ..self.identity }))
    }
}

/// True if the leader does not know the producer's last batch, for example because retention has deleted it.
fn is_fault_of_sequence(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownProducerId | ErrorCode::OutOfOrderSequenceNumber)
}

/// True if the leader refused these very records, and may take others.
pub fn is_fault_of_records(code: ErrorCode) -> bool {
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
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batches));
    let data = TopicProduceData::default().with_name(text(topic).into()).with_partition_data(vec![data]);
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

/// A copy of a whole batch with another producer and base sequence, and with the CRC that follows from them.
fn with_producer(batch: &[u8], producer: ProducerIdentity, sequence: i32) -> Bytes {
    let mut batch = BytesMut::from(batch);
    batch[layout::PRODUCER_ID..layout::PRODUCER_EPOCH].copy_from_slice(&producer.id.to_be_bytes());
    batch[layout::PRODUCER_EPOCH..layout::BASE_SEQUENCE].copy_from_slice(&producer.epoch.to_be_bytes());
    batch[layout::BASE_SEQUENCE..layout::RECORDS_COUNT].copy_from_slice(&sequence.to_be_bytes());
    let crc = checksum::of(&batch[layout::ATTRIBUTES..]);
    batch[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
    batch.freeze()
}
