//! AddOffsetsToTxn (25): adds a consumer group's offsets to a transaction.
//!
//! v2: PRODUCER_FENCED replaces INVALID_PRODUCER_EPOCH. v3: flexible. v4: TRANSACTION_ABORTABLE. Producers that commit
//! offsets with TxnOffsetCommit v5 do not send this request.

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{ProducerIdentity, internal_topics};
use ottla_coordinator::transaction::{AddPartitions, TransactionTopic};

const KNOWS_FENCED: i16 = 2;
/// A producer that sends this request keeps its epoch from one transaction to the next.
const CLIENT_VERSION: i16 = 0;

/// Adds the partition of `__consumer_offsets` that has the group's offsets.
pub async fn handle(ctx: &Context, request: AddOffsetsToTxnRequest) -> Reply<AddOffsetsToTxnResponse> {
    let version = ctx.request.version;
    let services = ctx.services.clone();
    Reply::Later(Box::pin(async move {
        let outcome = async {
            services.topics.ensure_internal_topic(internal_topics::CONSUMER_OFFSETS).await?;
            let index = services.groups.partition_of(&request.group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
            let add = AddPartitions {
                id: request.transactional_id.as_str().into(),
                producer: ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch },
                topics: vec![TransactionTopic {
                    topic: internal_topics::CONSUMER_OFFSETS.into(),
                    partitions: vec![index],
                }],
                client_version: CLIENT_VERSION,
            };
            services.transactions.coordinator.send(&request.transactional_id, add).await
        };
        let code = match outcome.await.err().unwrap_or(ErrorCode::None) {
            ErrorCode::ProducerFenced if version < KNOWS_FENCED => ErrorCode::InvalidProducerEpoch,
            code => code,
        };
        AddOffsetsToTxnResponse::default().with_error_code(code.code())
    }))
}
