//! AddPartitionsToTxn (24): adds partitions to a transaction, or verifies that they are part of it.
//!
//! v0-3: sent by a producer, for one transaction. v2: PRODUCER_FENCED replaces INVALID_PRODUCER_EPOCH. v3: flexible.
//! v4: sent by a broker on behalf of producers, for many transactions; it may request verification only (KIP-890). v5:
//! TRANSACTION_ABORTABLE.
//!
//! Either all partitions are added or none: if one is UNKNOWN_TOPIC_OR_PARTITION, the others get
//! OPERATION_NOT_ATTEMPTED.

use futures_util::future::join_all;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use crate::context::{Context, Services};
use crate::new_state::admit_transaction;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::ProducerIdentity;
use ottla_broker::transactions::TxnPartitionsQuery;
use ottla_coordinator::transaction::{AddPartitions, TransactionTopic};
use ottla_metadata::ClusterImage;

const KNOWS_FENCED: i16 = 2;
const BROKER_REQUESTS_SINCE: i16 = 4;
/// A client of these versions keeps its epoch from one transaction to the next.
const CLIENT_VERSION: i16 = 0;

pub async fn handle(ctx: &Context, request: AddPartitionsToTxnRequest) -> Reply<AddPartitionsToTxnResponse> {
    let version = ctx.request.version;
    let services = ctx.services.clone();
    let added: Vec<_> = request.v3_and_below_topics.iter().map(topic).collect();
    if let Err(rejected) = admit_transaction(ctx, request.v3_and_below_producer_id.0, &added) {
        let codes = vec![rejected.code; added.iter().map(|topic| topic.partitions.len()).sum()];
        let results = results(request.v3_and_below_topics, codes);
        return Reply::Now(AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results));
    }
    Reply::Later(Box::pin(async move {
        if version < BROKER_REQUESTS_SINCE {
            let results = handle_producer(&services, request, version).await;
            return AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results);
        }
        let responses = request.transactions.into_iter().map(|transaction| handle_broker(&services, transaction));
        AddPartitionsToTxnResponse::default().with_results_by_transaction(join_all(responses).await)
    }))
}

async fn handle_producer(
    services: &Services,
    request: AddPartitionsToTxnRequest,
    version: i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let id = request.v3_and_below_transactional_id;
    let topics = request.v3_and_below_topics;
    if let Some(codes) = missing(&services.metadata.image(), &topics) {
        return results(topics, codes);
    }
    let producer =
        ProducerIdentity { id: request.v3_and_below_producer_id.0, epoch: request.v3_and_below_producer_epoch };
    let added = topics.iter().map(topic).collect();
    let add = AddPartitions { id: id.as_str().into(), producer, topics: added, client_version: CLIENT_VERSION };
    let outcome = services.transactions.coordinator.send(&id, add).await;
    let code = match outcome.err().unwrap_or(ErrorCode::None) {
        ErrorCode::ProducerFenced if version < KNOWS_FENCED => ErrorCode::InvalidProducerEpoch,
        code => code,
    };
    let count = topics.iter().map(|topic| topic.partitions.len()).sum();
    results(topics, vec![code; count])
}

async fn handle_broker(services: &Services, transaction: AddPartitionsToTxnTransaction) -> AddPartitionsToTxnResult {
    let id = transaction.transactional_id;
    let topics = transaction.topics;
    let codes = match missing(&services.metadata.image(), &topics) {
        Some(codes) => codes,
        None => {
            let request = TxnPartitionsQuery {
                id: id.as_str().into(),
                producer: ProducerIdentity { id: transaction.producer_id.0, epoch: transaction.producer_epoch },
                topics: topics.iter().map(topic).collect(),
                adds: !transaction.verify_only,
            };
            services.transactions.answer(request).await
        }
    };
    AddPartitionsToTxnResult::default().with_transactional_id(id).with_topic_results(results(topics, codes))
}

fn topic(topic: &AddPartitionsToTxnTopic) -> TransactionTopic {
    TransactionTopic { topic: topic.name.as_str().into(), partitions: topic.partitions.clone() }
}

/// Returns an error code for every partition if any partition does not exist.
fn missing(image: &ClusterImage, topics: &[AddPartitionsToTxnTopic]) -> Option<Vec<ErrorCode>> {
    let exists = |topic: &AddPartitionsToTxnTopic, index| {
        image.topics.by_name(&topic.name).is_some_and(|topic| topic.partition(index).is_some())
    };
    let code = |exists| if exists { ErrorCode::OperationNotAttempted } else { ErrorCode::UnknownTopicOrPartition };
    let of_topic = |topic: &AddPartitionsToTxnTopic| {
        topic.partitions.iter().map(|index| code(exists(topic, *index))).collect::<Vec<_>>()
    };
    let codes: Vec<_> = topics.iter().flat_map(of_topic).collect();
    codes.contains(&ErrorCode::UnknownTopicOrPartition).then_some(codes)
}

fn results(topics: Vec<AddPartitionsToTxnTopic>, codes: Vec<ErrorCode>) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut codes = codes.into_iter();
    let mut answered = Vec::with_capacity(topics.len());
    for topic in topics {
        let partitions = topic.partitions.iter().map(|index| {
            let code = codes.next().unwrap_or(ErrorCode::UnknownServerError).code();
            AddPartitionsToTxnPartitionResult::default().with_partition_index(*index).with_partition_error_code(code)
        });
        let partitions = partitions.collect();
        let result = AddPartitionsToTxnTopicResult::default().with_name(topic.name);
        answered.push(result.with_results_by_partition(partitions));
    }
    answered
}
