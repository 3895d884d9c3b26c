//! AlterPartitionReassignments (45): moves the replicas of partitions, or cancels a reassignment (KIP-455).
//!
//! v0: flexible from the start. v1: whether the replication factor may change (KIP-860). A null replica list cancels
//! the ongoing reassignment. Each partition has its own error code.

use kafka_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{from_wire_broker_ids, message};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::admin_log::{listed, made};
use ottla_metadata::Reassignment;

/// Submits the reassignments to the quorum, and responds once they are in the image.
pub async fn handle(
    ctx: &Context,
    request: AlterPartitionReassignmentsRequest,
) -> Reply<AlterPartitionReassignmentsResponse> {
    let wanted: Vec<Reassignment> = request.topics.iter().flat_map(reassignments).collect();
    let factor_may_change = request.allow_replication_factor_change;
    let requested = ctx.administer(|services, log| async move {
        let outcomes = services.metadata.reassign(wanted.clone(), factor_may_change).await?;
        for Reassignment { topic, index, target } in made(wanted, &outcomes) {
            match target {
                Some(target) => log.note(format_args!("{topic}-{index} reassigned to brokers {}", listed(target))),
                None => log.note(format_args!("reassignment of {topic}-{index} cancelled")),
            }
        }
        Ok(outcomes)
    });
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_message(None);
    Reply::Now(match ctx.within(request.timeout_ms, requested).await {
        Ok(outcomes) => response.with_responses(responses(&request.topics, outcomes)),
        Err(why) => response.with_error_code(why.code.code()).with_error_message(message(&why)),
    })
}

fn reassignments(topic: &ReassignableTopic) -> Vec<Reassignment> {
    let reassignments = topic.partitions.iter().map(|partition| Reassignment {
        topic: topic.name.to_string(),
        index: partition.partition_index,
        target: partition.replicas.as_deref().map(from_wire_broker_ids),
    });
    reassignments.collect()
}

/// Groups the outcomes, which are in request order, by topic.
fn responses(topics: &[ReassignableTopic], outcomes: Vec<Result<(), ApiError>>) -> Vec<ReassignableTopicResponse> {
    let mut outcomes = outcomes.into_iter();
    let mut next = || outcomes.next().unwrap_or(Err(ErrorCode::UnknownServerError.into()));
    let mut responses = Vec::with_capacity(topics.len());
    for topic in topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let partition = ReassignablePartitionResponse::default()
                .with_partition_index(requested.partition_index)
                .with_error_message(None);
            partitions.push(match next() {
                Ok(()) => partition,
                Err(why) => partition.with_error_code(why.code.code()).with_error_message(message(&why)),
            });
        }
        responses.push(ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions));
    }
    responses
}
