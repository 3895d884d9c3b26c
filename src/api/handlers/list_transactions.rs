//! ListTransactions (66): the transactional IDs that this broker coordinates (KIP-664).
//!
//! v1: a filter for transactions that have run longer than a duration. v2: a filter for IDs that match a pattern.
//!
//! Unknown state filters are returned in a list. While any of the IDs are still loading, the response is
//! COORDINATOR_LOAD_IN_PROGRESS.

use kafka_protocol::messages::list_transactions_response::TransactionState as WireState;
use kafka_protocol::messages::{
    ListTransactionsRequest, ListTransactionsResponse, ProducerId as WireProducerId,
    TransactionalId as WireTransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_coordinator::pattern::{Alphabet, NamePattern};
use ottla_coordinator::transaction::{ListTransactions, ListedTransaction, TransactionState};

/// States that Kafka has in memory only.
const NEVER_LISTED: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub async fn handle(ctx: &Context, request: ListTransactionsRequest) -> Reply<ListTransactionsResponse> {
    let response = ListTransactionsResponse::default();
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let pattern = match pattern.map(|pattern| NamePattern::parse(pattern, Alphabet::Unicode)).transpose() {
        Ok(pattern) => pattern,
        Err(_) => return Reply::Now(response.with_error_code(ErrorCode::InvalidRegularExpression.code())),
    };
    let has_filter = !request.state_filters.is_empty();
    let state = |name: &str| TransactionState::ALL.into_iter().find(|state| state.name() == name);
    let states: Vec<_> = request.state_filters.iter().filter_map(|name| state(name)).collect();
    let is_unknown = |name: &StrBytes| state(name).is_none() && !NEVER_LISTED.contains(&name.as_str());
    let unknown = request.state_filters.into_iter().filter(is_unknown).collect();
    let response = response.with_unknown_state_filters(unknown);
    if has_filter && states.is_empty() {
        return Reply::Now(response);
    }
    let list = ListTransactions {
        states,
        producer_ids: request.producer_id_filters.iter().map(|id| id.0).collect(),
        duration_ms: Some(request.duration_filter).filter(|duration_ms| *duration_ms >= 0),
    };
    let listed = ctx.services.transactions.coordinator.send_to_all(&list);
    Reply::Later(Box::pin(async move {
        let mut states = Vec::new();
        for listed in listed.await {
            match listed {
                Ok(listed) => states.extend(listed),
                Err(ErrorCode::CoordinatorLoadInProgress) => {
                    return response.with_error_code(ErrorCode::CoordinatorLoadInProgress.code());
                }
                // The shard has moved to another broker, which lists its transactions.
                Err(_) => {}
            }
        }
        let is_wanted = |listed: &ListedTransaction| pattern.as_ref().is_none_or(|pattern| pattern.matches(&listed.id));
        response.with_transaction_states(states.into_iter().filter(is_wanted).map(wire).collect())
    }))
}

fn wire(listed: ListedTransaction) -> WireState {
    WireState::default()
        .with_transactional_id(WireTransactionalId(text(&listed.id)))
        .with_producer_id(WireProducerId(listed.producer_id))
        .with_transaction_state(text(listed.state.name()))
}
