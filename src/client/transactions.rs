//! Transactions that write to one partition and commit one offset, as needed for copying records.
//!
//! Invariant: a request is retried only after a response which shows that it had no effect. A late duplicate therefore
//! cannot end a later transaction of the same epoch.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    OffsetForLeaderEpochRequest, TransactionalId, TxnOffsetCommitRequest,
};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::fetcher::CONSUMER;
use crate::leaders::PartitionName;
use crate::offsets::{CommittedOffset, fetch_offset};
use crate::producer::{acknowledged, produce_request, with_producer};
use crate::retry::{RetryPolicy, is_retriable};
use crate::routes::{CoordinatorType, Destination};
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, ProducerIdentity};
use ottla_records::BatchHeader;

/// Retries while the markers of the previous transaction are being written.
const COMPLETION_RETRIES: RetryPolicy = RetryPolicy {
    is_retriable: |code| code == ErrorCode::ConcurrentTransactions,
    backoff_min: Duration::from_millis(1),
    backoff_max: Duration::from_millis(16),
    attempts_max: u64::MAX,
    timeout: Duration::from_secs(5),
};
/// The retry policy for requests that are safe to repeat.
const IDEMPOTENT_RETRIES: RetryPolicy = RetryPolicy {
    is_retriable: |code| {
        is_retriable(code) || matches!(code, ErrorCode::ConcurrentTransactions | ErrorCode::UnstableOffsetCommit)
    },
    backoff_min: Duration::from_millis(10),
    backoff_max: Duration::from_millis(250),
    ..COMPLETION_RETRIES
};

/// One epoch of a transactional ID. After an error it must be replaced, which also ends its open transaction.
pub struct TransactionalProducer {
    client: KafkaClient,
    id: String,
    identity: ProducerIdentity,
    /// The partition that was written last, and its next sequence number. Another partition needs a new epoch.
    sequence: Option<(PartitionName, i32)>,
}

impl TransactionalProducer {
    /// Fences the earlier producers of `id`, and aborts their open transaction.
    pub async fn begin(client: &KafkaClient, id: String, timeout: Duration) -> Result<Self, ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(&id).into()))
            .with_transaction_timeout_ms(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX));
        let patient = client.with_retries(IDEMPOTENT_RETRIES);
        let to = Destination::Coordinator(CoordinatorType::Transaction, &id);
        let begun = patient.call(to, 2..=4, &request, |response| {
            Refusal::check(response.error_code, format_args!("transactional ID {id}"))?;
            Ok(ProducerIdentity { id: response.producer_id.0, epoch: response.producer_epoch })
        });
        let identity = begun.await?;
        Ok(TransactionalProducer { client: client.with_retries(COMPLETION_RETRIES), id, identity, sequence: None })
    }

    /// Writes `batches`, which are marked as transactional, and commits a group's offset of a topic, atomically.
    pub async fn commit(
        &mut self,
        target: &PartitionName,
        batches: Vec<Bytes>,
        (group, topic, offset): (&str, &str, CommittedOffset),
    ) -> Result<(), ClientError> {
        let (last, sequence) = self.sequence.get_or_insert_with(|| (target.clone(), 0)).clone();
        if last != *target {
            return Err(ClientError::Invalid(format!("the target has changed from {last} to {target}")));
        }
        if !batches.is_empty() {
            self.add_partition(target).await?;
        }
        let writes = try_join(self.produce(target, batches, sequence), self.commit_offset(group, topic, offset));
        self.sequence = Some((last, Box::pin(writes).await?.0));
        let request = EndTxnRequest::default()
            .with_transactional_id(self.wire_id())
            .with_producer_id(self.identity.id.into())
            .with_producer_epoch(self.identity.epoch)
            .with_committed(true);
        self.client.call(self.coordinator(), 2..=3, &request, |response| self.check(response.error_code)).await
    }

    async fn add_partition(&self, target: &PartitionName) -> Result<(), ClientError> {
        let topic = AddPartitionsToTxnTopic::default().with_name(text(&target.topic).into());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.wire_id())
            .with_v3_and_below_producer_id(self.identity.id.into())
            .with_v3_and_below_producer_epoch(self.identity.epoch)
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![target.partition])]);
        let added = self.client.call(self.coordinator(), 2..=3, &request, |response| {
            let found = response.results_by_topic_v3_and_below.iter().flat_map(|it| &it.results_by_partition).next();
            Refusal::check(found.ok_or_else(|| Refusal::missing(target))?.partition_error_code, target)
        });
        added.await
    }

    /// Returns the next sequence number.
    async fn produce(
        &self,
        target: &PartitionName,
        batches: Vec<Bytes>,
        mut sequence: i32,
    ) -> Result<i32, ClientError> {
        let PartitionName { topic, partition } = target;
        for batch in batches {
            let count = BatchHeader::parse(&batch).map_err(|why| ClientError::Invalid(why.to_string()))?.records_count;
            let batch = with_producer(&batch, self.identity, sequence);
            let request = produce_request(topic, *partition, batch, self.client.broker_timeout());
            let request = request.with_transactional_id(Some(self.wire_id()));
            let read = |response| acknowledged(response, topic).remove(target).unwrap_or(Err(Refusal::missing(target)));
            // Since version 12, a producer must end its transactions as specified in KIP-890.
            self.client.call(Destination::Leader(topic, *partition), 8..=11, &request, read).await?;
            sequence = sequence.wrapping_add(count) & i32::MAX;
        }
        Ok(sequence)
    }

    async fn commit_offset(&self, group: &str, topic: &str, offset: CommittedOffset) -> Result<(), ClientError> {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.wire_id())
            .with_producer_id(self.identity.id.into())
            .with_producer_epoch(self.identity.epoch)
            .with_group_id(text(group).into());
        self.client.call(self.coordinator(), 2..=3, &request, |response| self.check(response.error_code)).await?;
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(offset.partition)
            .with_committed_offset(offset.offset)
            .with_committed_metadata(Some(text(&offset.metadata)));
        let topic = TxnOffsetCommitRequestTopic::default().with_name(text(topic).into());
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.wire_id())
            .with_group_id(text(group).into())
            .with_producer_id(self.identity.id.into())
            .with_producer_epoch(self.identity.epoch)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let to = Destination::Coordinator(CoordinatorType::Group, group);
        let committed = self.client.call(to, 2..=3, &request, |response| {
            let subject = format!("group {group}");
            let found = response.topics.iter().flat_map(|it| &it.partitions).next();
            Refusal::check(found.ok_or_else(|| Refusal::missing(&subject))?.error_code, subject)
        });
        committed.await
    }

    fn coordinator(&self) -> Destination<'_> {
        Destination::Coordinator(CoordinatorType::Transaction, &self.id)
    }

    fn wire_id(&self) -> TransactionalId {
        text(&self.id).into()
    }

    fn check(&self, code: i16) -> Result<(), Refusal> {
        Refusal::check(code, format_args!("transactional ID {}", self.id))
    }
}

/// Returns a group's committed offset for a partition, once no transaction can change it.
pub async fn stable_offset(
    client: &KafkaClient,
    group: &str,
    name: &PartitionName,
) -> Result<CommittedOffset, ClientError> {
    fetch_offset(&client.with_retries(IDEMPOTENT_RETRIES), group, &name.topic, name.partition, true).await
}

/// Returns the offset at which `epoch` and earlier epochs end in the leader's log, or `None` if the leader does not
/// know.
pub async fn end_of_epoch(
    client: &KafkaClient,
    name: &PartitionName,
    epoch: LeaderEpoch,
) -> Result<Option<Offset>, ClientError> {
    let partition = OffsetForLeaderPartition::default().with_partition(name.partition).with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default().with_topic(text(&name.topic).into()).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);
    let client = client.with_retries(IDEMPOTENT_RETRIES);
    let to = Destination::Leader(&name.topic, name.partition);
    let found = client.call(to, 3..=4, &request, |response| {
        let found =
            response.topics.iter().flat_map(|it| &it.partitions).next().ok_or_else(|| Refusal::missing(name))?;
        Refusal::check(found.error_code, name).map(|()| Some(found.end_offset).filter(|end| *end >= 0))
    });
    found.await
}
