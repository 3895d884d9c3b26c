//! EndTxn (26): a producer commits or aborts its transaction.
//!
//! v2: PRODUCER_FENCED replaces INVALID_PRODUCER_EPOCH. v3: flexible. v4: TRANSACTION_ABORTABLE. v5: the epoch is
//! bumped with every transaction, and the response contains the producer's next ID and epoch (KIP-890).
//!
//! A successful response means that the outcome is final. The markers are written to the partitions afterwards.

use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId as WireProducerId};

use crate::context::Context;
use crate::delay_topics::check_transactional_id;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::ProducerIdentity;
use ottla_coordinator::transaction::{EPOCH_PER_TRANSACTION, EndTransaction};

const KNOWS_FENCED: i16 = 2;
const EPOCH_BUMP_SINCE: i16 = 5;

pub async fn handle(ctx: &Context, request: EndTxnRequest) -> Reply<EndTxnResponse> {
    if let Err(code) = check_transactional_id(ctx, &request.transactional_id) {
        return Reply::Now(EndTxnResponse::default().with_error_code(code.code()));
    }
    let version = ctx.request.version;
    let services = ctx.services.clone();
    Reply::Later(Box::pin(async move {
        let end = |new_producer_id| EndTransaction {
            id: request.transactional_id.as_str().into(),
            producer: ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch },
            committed: request.committed,
            client_version: if version >= EPOCH_BUMP_SINCE { EPOCH_PER_TRANSACTION } else { 0 },
            new_producer_id,
        };
        let response = EndTxnResponse::default();
        match services.transactions.decide(&request.transactional_id, end).await {
            Ok(next) if version >= EPOCH_BUMP_SINCE => {
                response.with_producer_id(WireProducerId(next.id)).with_producer_epoch(next.epoch)
            }
            Ok(_) => response,
            Err(ErrorCode::ProducerFenced) if version < KNOWS_FENCED => {
                response.with_error_code(ErrorCode::InvalidProducerEpoch.code())
            }
            Err(code) => response.with_error_code(code.code()),
        }
    }))
}
