//! TxnOffsetCommit (28): a producer commits a group's offsets as part of its transaction.
//!
//! v2: leader epochs. v3: flexible, and identifies the group member (KIP-447). v4: TRANSACTION_ABORTABLE replaces
//! INVALID_TXN_STATE. v5: implicitly adds the group to the transaction (KIP-890). v6: topics by ID.
//!
//! The offsets take effect once the transaction is committed. Before version 2, a coordinator that is loading responds
//! with COORDINATOR_NOT_AVAILABLE.

use std::sync::Arc;

use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use crate::context::Context;
use crate::new_state::admit_offsets;
use crate::offset_commits::{CheckedOffsets, RequestedOffsets, offset_messages};
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{ProducerIdentity, internal_topics};
use ottla_broker::transactions::TransactionClient;
use ottla_coordinator::OpenTransaction;
use ottla_coordinator::group::{CommitOffsets, CommitPartition, TopicOutcome};
use ottla_wire::bridge;

const LOADING_ERROR_SINCE: i16 = 2;
const ABORTABLE_SINCE: i16 = 4;
const IMPLICIT_ADD_SINCE: i16 = 5;
const TOPIC_IDS: i16 = 6;
/// The sequence number of every batch that a coordinator writes.
const SEQUENCE: i32 = 0;

offset_messages! {
    TxnOffsetCommitRequestTopic => TxnOffsetCommitResponse, TxnOffsetCommitResponseTopic,
        TxnOffsetCommitResponsePartition
}

pub async fn handle(ctx: &Context, request: TxnOffsetCommitRequest) -> Reply<TxnOffsetCommitResponse> {
    let version = ctx.request.version;
    let requested = requested(&request.topics, version >= TOPIC_IDS);
    let checked = CheckedOffsets::new(&ctx.services.metadata.image(), requested);
    let CheckedOffsets { known, refused } = admit_offsets(ctx, &request.group_id, checked).await;
    if request.group_id.is_empty() {
        return Reply::Now(response(request.topics, refused.codes(Err(ErrorCode::InvalidGroupId))));
    }
    if known.is_empty() {
        return Reply::Now(response(request.topics, refused.codes(Ok(Vec::new()))));
    }
    let client = TransactionClient {
        id: request.transactional_id.as_str().into(),
        producer: ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch },
        adds: version >= IMPLICIT_ADD_SINCE,
        knows_abortable: version >= ABORTABLE_SINCE,
        retriable: ErrorCode::CoordinatorLoadInProgress,
    };
    let commit = CommitOffsets {
        group: request.group_id.as_str().into(),
        generation: request.generation_id,
        member_id: request.member_id.as_str().into(),
        instance_id: request.group_instance_id.as_deref().map(Arc::from),
        retention_ms: None,
        knows_group_id_not_found: version >= TOPIC_IDS,
        transaction: None,
        topics: known,
    };
    let ctx = ctx.clone();
    Reply::Later(Box::pin(async move {
        let outcome = commit_in_transaction(&ctx, &client, commit).await.map_err(|code| match code {
            ErrorCode::CoordinatorLoadInProgress if version < LOADING_ERROR_SINCE => ErrorCode::CoordinatorNotAvailable,
            code => code,
        });
        response(request.topics, refused.codes(outcome))
    }))
}

/// Makes the group part of the transaction, then commits the offsets in it.
async fn commit_in_transaction(
    ctx: &Context,
    client: &TransactionClient,
    mut commit: CommitOffsets,
) -> Result<Vec<TopicOutcome>, ErrorCode> {
    let services = &ctx.services;
    let group = commit.group.clone();
    let index = services.groups.partition_of(&group).ok_or(ErrorCode::NotCoordinator)?;
    let partition = services.hosted_by_name(&services.metadata.image(), internal_topics::CONSUMER_OFFSETS, index);
    let partition = partition.map_err(|_| ErrorCode::NotCoordinator)?;
    let verified = services.transactions.verify(client, &[(partition, SEQUENCE)]).await;
    let verified = verified.into_iter().next().ok_or(ErrorCode::UnknownServerError)?;
    let verified = verified.map_err(|code| match code {
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        code => code,
    })?;
    commit.transaction = Some(OpenTransaction { producer: client.producer, verified });
    services.groups.send(&group, commit).await
}
