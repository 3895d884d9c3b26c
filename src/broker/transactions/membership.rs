//! Verifies with its coordinator that a partition is part of a transaction (Kafka's `AddPartitionsToTxnManager`).
//!
//! Invariants: a write begins a transaction in a partition only after the coordinator has confirmed the partition; see
//! `partitions::verifications`. If a transaction is about to end, its producer has already begun the next one, so the
//! broker waits for it for up to `add.partitions.to.txn.retry.backoff.max.ms`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ProducerId as WireProducerId,
    TransactionalId as WireTransactionalId,
};

use super::{TransactionManager, partitions_of, push_partition};
use crate::deadlines::millis;
use crate::image_routes::coordinator_of;
use crate::translate::{text, topic_name};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, ProducerIdentity};
use ottla_client::{ClientError, CoordinatorType, Destination, RetryPolicy};
use ottla_coordinator::transaction::{
    AddPartitions, EPOCH_PER_TRANSACTION, TransactionTopic, TransactionalId, VerifyPartitions,
};
use ottla_partitions::{Partition, TxnVerificationState};

/// The API version used between brokers. Its errors can indicate that the transaction is abortable.
const VERSION: i16 = 5;
/// The initial backoff before a request to a busy coordinator is retried.
const BACKOFF_MIN: Duration = Duration::from_millis(1);

/// A request to verify or add partitions of one transaction.
#[derive(Clone, Debug)]
pub struct TxnPartitionsQuery {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    pub topics: Vec<TransactionTopic>,
    /// True to add missing partitions to the transaction; false only verifies them.
    pub adds: bool,
}

/// A client that writes in a transaction, and the protocol features that it supports (Kafka's
/// `TransactionSupportedOperation`).
#[derive(Clone, Debug)]
pub struct TransactionClient {
    pub id: TransactionalId,
    pub producer: ProducerIdentity,
    /// True if the client's epoch increases with every transaction, and the client relies on the broker to add
    /// partitions.
    pub adds: bool,
    /// True if the client understands `TransactionAbortable`.
    pub knows_abortable: bool,
    /// The error that makes the client retry the same request.
    pub retriable: ErrorCode,
}

impl TransactionClient {
    fn translate(&self, code: ErrorCode) -> ErrorCode {
        match code {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if !self.knows_abortable => ErrorCode::InvalidTxnState,
            ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
            ErrorCode::ConcurrentTransactions if self.adds && self.retriable == ErrorCode::NotEnoughReplicas => code,
            ErrorCode::ConcurrentTransactions
            | ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator => self.retriable,
            code => code,
        }
    }
}

impl TransactionManager {
    /// Verifies writes that a client is about to make in its transaction. Each write is a partition and the sequence
    /// number of the first batch.
    pub async fn verify(
        &self,
        client: &TransactionClient,
        writes: &[(Arc<Partition>, i32)],
    ) -> Vec<Result<TxnVerificationState, ErrorCode>> {
        if !client.adds && !self.config.load().broker().transaction_partition_verification_enable {
            return vec![Ok(TxnVerificationState::Unchecked); writes.len()];
        }
        let begin = |(partition, sequence): &(Arc<Partition>, i32)| {
            partition.begin_verification(client.producer, *sequence, client.adds)
        };
        let mut verified: Vec<_> = writes.iter().map(begin).collect();
        let mut topics = Vec::new();
        let requested =
            verified.iter().zip(writes).filter(|(begun, _)| matches!(begun, Ok(TxnVerificationState::By(_))));
        requested.for_each(|(_, (partition, _))| push_partition(&mut topics, partition.topic(), partition.index()));
        if topics.is_empty() {
            return verified;
        }
        let request =
            TxnPartitionsQuery { id: client.id.clone(), producer: client.producer, topics, adds: client.adds };
        let mut codes = self.query_coordinator(request).await.into_iter();
        for begun in verified.iter_mut().filter(|begun| matches!(begun, Ok(TxnVerificationState::By(_)))) {
            match codes.next() {
                Some(ErrorCode::None) => {}
                code => {
                    self.failed_verifications.fetch_add(1, Ordering::Relaxed);
                    *begun = Err(client.translate(code.unwrap_or(ErrorCode::UnknownServerError)));
                }
            }
        }
        verified
    }

    /// Queries the coordinator of a transaction, on this broker or on another. Returns one code for each partition, in
    /// order.
    async fn query_coordinator(&self, request: TxnPartitionsQuery) -> Vec<ErrorCode> {
        let retries = {
            let config = self.config.load();
            RetryPolicy {
                is_retriable: |code| code == ErrorCode::ConcurrentTransactions,
                backoff_min: BACKOFF_MIN,
                backoff_max: millis(config.broker().add_partitions_to_txn_retry_backoff_ms),
                timeout: millis(config.broker().add_partitions_to_txn_retry_backoff_max_ms),
                ..RetryPolicy::DEFAULT
            }
        };
        let mut backoff = retries.begin(&self.env);
        loop {
            let coordinator = coordinator_of(&self.metadata.image(), CoordinatorType::Transaction, &request.id);
            let codes = match coordinator {
                Some(broker) if broker == self.node => return self.answer(request).await,
                Some(broker) => self.query_broker(broker, &request).await,
                None => Err(ErrorCode::CoordinatorNotAvailable),
            };
            let codes = codes.unwrap_or_else(|code| vec![code; partitions_of(&request.topics).count()]);
            if !codes.first().is_some_and(|code| (retries.is_retriable)(*code)) || !backoff.wait().await {
                return codes;
            }
        }
    }

    /// Handles a membership request for a transaction that this broker coordinates.
    pub async fn answer(&self, request: TxnPartitionsQuery) -> Vec<ErrorCode> {
        let TxnPartitionsQuery { id, producer, topics, adds } = request;
        let count = partitions_of(&topics).count();
        if adds {
            let add = AddPartitions { id: id.clone(), producer, topics, client_version: EPOCH_PER_TRANSACTION };
            return vec![self.coordinator.send(&id, add).await.err().unwrap_or(ErrorCode::None); count];
        }
        let verify = VerifyPartitions { id: id.clone(), producer, topics };
        let code = |is_member| if is_member { ErrorCode::None } else { ErrorCode::TransactionAbortable };
        match self.coordinator.send(&id, verify).await {
            Ok(members) => members.into_iter().map(code).collect(),
            Err(code) => vec![code; count],
        }
    }

    async fn query_broker(&self, broker: BrokerId, query: &TxnPartitionsQuery) -> Result<Vec<ErrorCode>, ErrorCode> {
        let topic = |topic: &TransactionTopic| {
            let name = topic_name(&topic.topic);
            AddPartitionsToTxnTopic::default().with_name(name).with_partitions(topic.partitions.clone())
        };
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(WireTransactionalId(text(&query.id)))
            .with_producer_id(WireProducerId(query.producer.id))
            .with_producer_epoch(query.producer.epoch)
            .with_verify_only(!query.adds)
            .with_topics(query.topics.iter().map(topic).collect());
        let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
        let response = self.coordinators.send(Destination::Node(broker), VERSION, &request).await;
        let response = response.map_err(|why| {
            tracing::debug!(%why, "request to the transaction coordinator failed");
            match why {
                ClientError::Unavailable { .. } => ErrorCode::CoordinatorNotAvailable,
                _ => ErrorCode::NetworkException,
            }
        })?;
        codes(response, partitions_of(&query.topics).count())
    }
}

/// The error codes in a response, which must have one for each partition.
fn codes(response: AddPartitionsToTxnResponse, count: usize) -> Result<Vec<ErrorCode>, ErrorCode> {
    if response.error_code != 0 {
        return Err(ErrorCode::from_code(response.error_code));
    }
    let topics = response.results_by_transaction.into_iter().flat_map(|transaction| transaction.topic_results);
    let partitions = topics.flat_map(|topic| topic.results_by_partition);
    let codes: Vec<_> = partitions.map(|result| ErrorCode::from_code(result.partition_error_code)).collect();
    if codes.len() == count { Ok(codes) } else { Err(ErrorCode::UnknownServerError) }
}
