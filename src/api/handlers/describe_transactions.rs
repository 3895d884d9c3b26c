//! DescribeTransactions (65): the state of transactional ids (KIP-664). One version.

use futures_util::future::join_all;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState as WireState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId as WireProducerId,
    TransactionalId as WireTransactionalId,
};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{text, topic_name};
use ottla_base::error::ErrorCode;
use ottla_coordinator::transaction::{DescribeTransaction, TransactionDescription};

pub async fn handle(ctx: &Context, request: DescribeTransactionsRequest) -> Reply<DescribeTransactionsResponse> {
    let coordinator = ctx.services.transactions.coordinator.clone();
    Reply::Later(Box::pin(async move {
        let described = request.transactional_ids.into_iter().map(|id| {
            let response = coordinator.send(&id, DescribeTransaction(id.as_str().into()));
            let unknown = if id.is_empty() { ErrorCode::InvalidRequest } else { ErrorCode::TransactionalIdNotFound };
            async move { state(id, response.await.and_then(|known| known.ok_or(unknown))) }
        });
        DescribeTransactionsResponse::default().with_transaction_states(join_all(described).await)
    }))
}

fn state(id: WireTransactionalId, described: Result<TransactionDescription, ErrorCode>) -> WireState {
    let response = WireState::default().with_transactional_id(id);
    let known = match described {
        Ok(known) => known,
        Err(code) => return response.with_error_code(code.code()),
    };
    let topics = known
        .topics
        .into_iter()
        .map(|topic| TopicData::default().with_topic(topic_name(&topic.topic)).with_partitions(topic.partitions));
    response
        .with_transaction_state(text(known.state.name()))
        .with_transaction_timeout_ms(known.timeout_ms)
        .with_transaction_start_time_ms(known.start_ms)
        .with_producer_id(WireProducerId(known.producer.id))
        .with_producer_epoch(known.producer.epoch)
        .with_topics(topics.collect())
}
