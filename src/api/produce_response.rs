//! The second half of a Produce request: waiting for its batches to be acknowledged, and building the response.
//!
//! Invariant: the response lists topics and partitions in request order.

use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::context::Services;
use crate::redirects::Redirects;
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicId};
use ottla_broker::deadlines::millis;
use ottla_partitions::{AppendRejected, ProducedBatch};

/// The result for one partition: an appended batch that awaits acknowledgement, or the reason why it was rejected.
pub(super) type PendingAppendResult = Result<ProducedBatch, AppendRejected>;

/// The results for one topic of the request.
pub(super) struct TopicAppends {
    /// The topic's response, still without partitions.
    pub response: TopicProduceResponse,
    /// `None` if there is no such topic.
    pub id: Option<TopicId>,
    pub partitions: Vec<(PartitionIndex, PendingAppendResult)>,
}

/// Replaces a sequence error with `NotLeaderOrFollower` if another leader may have the missing batches, because
/// producers treat a sequence error as fatal.
pub(super) fn defer_to_new_leader(services: &Services, refused: &mut AppendRejected) {
    let session = millis(services.config.load().broker().broker_session_timeout_ms);
    if refused.code == ErrorCode::OutOfOrderSequenceNumber && services.metadata.may_be_replaced(session) {
        *refused = ErrorCode::NotLeaderOrFollower.into();
    }
}

/// Waits until every appended batch can be acknowledged.
pub(super) async fn wait_for_acks(topics: &mut [TopicAppends]) {
    for topic in topics {
        for (_, appending) in &mut topic.partitions {
            if let Ok(produced) = appending {
                produced.wait().await;
            }
        }
    }
}

/// Builds the response from the current state. Batches that are not acknowledged yet are reported as timed out.
pub(super) fn respond(services: &Services, listener: &str, mut topics: Vec<TopicAppends>) -> ProduceResponse {
    let mut response = ProduceResponse::default();
    response.responses = topics.iter_mut().map(take_response).collect();
    if response.responses.iter().flat_map(|topic| &topic.partition_responses).any(|part| part.error_code != 0) {
        redirect(services, listener, &topics, &mut response);
    }
    response
}

fn take_response(topic: &mut TopicAppends) -> TopicProduceResponse {
    let partitions = topic.partitions.drain(..).map(|(index, appending)| settle(index, appending));
    std::mem::take(&mut topic.response).with_partition_responses(partitions.collect())
}

/// Adds the current leaders, and their endpoints, for partitions that this broker does not lead.
fn redirect(services: &Services, listener: &str, topics: &[TopicAppends], response: &mut ProduceResponse) {
    let image = services.metadata.image();
    let mut redirects = Redirects::new(&image, listener);
    let is_elsewhere = |part: &&mut PartitionProduceResponse| part.error_code == ErrorCode::NotLeaderOrFollower.code();
    for (TopicAppends { id, .. }, topic) in topics.iter().zip(&mut response.responses) {
        for partition in topic.partition_responses.iter_mut().filter(is_elsewhere) {
            if let Some((leader, epoch)) = id.and_then(|id| redirects.leader(id, partition.index)) {
                partition.current_leader.leader_id = leader.0.into();
                partition.current_leader.leader_epoch = epoch;
            }
        }
    }
    let nodes = redirects.nodes().into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(node.id.0.into())
            .with_host(text(&node.host))
            .with_port(i32::from(node.port))
            .with_rack(node.rack.as_deref().map(text))
    });
    response.node_endpoints = nodes.collect();
}

fn settle(index: PartitionIndex, appending: PendingAppendResult) -> PartitionProduceResponse {
    let mut response = PartitionProduceResponse::default();
    response.index = index;
    match appending.and_then(|produced| Ok(produced.outcome()?)) {
        Ok((appended, log_start)) => {
            response.base_offset = appended.base_offset;
            response.log_append_time_ms = appended.append_time_ms;
            response.log_start_offset = log_start;
        }
        Err(AppendRejected { code, message, records }) => {
            let error = |(index, message): (i32, Option<String>)| {
                let message = message.map(StrBytes::from_string);
                BatchIndexAndErrorMessage::default().with_batch_index(index).with_batch_index_error_message(message)
            };
            response.base_offset = -1;
            response.error_code = code.code();
            let is_explained = !records.is_empty() || code == ErrorCode::PolicyViolation;
            response.error_message = is_explained.then(|| StrBytes::from_string(message));
            response.record_errors = records.into_iter().map(error).collect();
        }
    }
    response
}
