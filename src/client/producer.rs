//! Producing: batches as the caller has them, or with the sequence numbers of an idempotent producer.
//!
//! Invariants: every batch is acknowledged by all in-sync replicas. Records are never decoded or compressed again.
//! An [`IdempotentProducer`] never uses a sequence number for two different batches.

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
    /// `None` before the first batch, and after one whose outcome is unknown.
    session: Option<ProducerSession>,
}

/// A producer id, and the next sequence number of each partition.
struct ProducerSession {
    identity: ProducerIdentity,
    sequences: BTreeMap<(String, PartitionIndex), i32>,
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
        // The session is put back only if the outcome is known, so a caller may drop this future.
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.begin_session().await?,
        };
        let sequence = session.sequences.entry((topic.to_owned(), partition)).or_default();
        let batch = with_producer(batch, session.identity, *sequence);
        let (client, to) = (&self.client, Destination::Leader(topic, partition));
        let request = produce_request(topic, partition, batch, client.broker_timeout());
        let mut attempts = 0;
        let stored = client.retry(|| {
            attempts += 1;
            client.attempt(to, VERSIONS, &request, |response| produced_offset(&response, topic, partition))
        });
        let stored = stored.await;
        match &stored {
            // After `i32::MAX` comes 0.
            Ok(_) => *sequence = sequence.wrapping_add(header.records_count) & i32::MAX,
            Err(error) if attempts == 1 && is_fault_of_records(error.code()) => {}
            Err(_) => return stored,
        }
        self.session = Some(session);
        stored
    }

    async fn begin_session(&self) -> Result<ProducerSession, ClientError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let begun = self.client.call(Destination::Any, 0..=4, &request, |response| {
            Refusal::check(response.error_code, "a producer id")?;
            let identity = ProducerIdentity { id: response.producer_id.0, epoch: response.producer_epoch };
            Ok(ProducerSession { identity, sequences: BTreeMap::new() })
        });
        begun.await
    }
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
