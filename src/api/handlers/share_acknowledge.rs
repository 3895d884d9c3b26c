//! ShareAcknowledge (79): a member of a share group acknowledges its records (KIP-932).
//!
//! v2: locks may be renewed, and the response includes the lock timeout. The request uses the session that ShareFetch
//! opened. Epoch -1 closes the session and releases the member's records.

use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use kafka_protocol::messages::{BrokerId as WireBrokerId, ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use crate::context::Context;
use crate::redirects::Redirects;
use crate::reply::Reply;
use crate::share::{AcknowledgedPartitions, AcknowledgementBatch};
use crate::translate::{message, text};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::TopicIdPartition;
use ottla_broker::share::{EPOCH_FINAL, EPOCH_INITIAL};
use ottla_wire::bridge;

pub async fn handle(ctx: &Context, request: ShareAcknowledgeRequest) -> Reply<ShareAcknowledgeResponse> {
    let is_renewal = bridge::carried_bool(&request.unknown_tagged_fields, bridge::IS_RENEW_ACK).unwrap_or(false);
    let epoch = request.share_session_epoch;
    let member = ctx
        .share_member(request.group_id.as_ref().map(|id| id.as_str()), request.member_id.as_deref())
        .and_then(|member| {
            if epoch == EPOCH_INITIAL {
                return Err(ErrorCode::InvalidShareSessionEpoch.into());
            }
            ctx.connection.watch_share_sessions(&ctx.services.share_groups);
            ctx.services.share_groups.sessions.lock().go_on(&member, epoch, ctx.connection.id)?;
            Ok(member)
        });
    let member = match member {
        Ok(member) => member,
        Err(refused) => return Reply::Now(response(ctx, 0, &refused)),
    };
    let lock_ms = ctx.services.share_groups.settings(&member.group).lock_ms;
    let acknowledged = ctx.acknowledge_records(&member, acknowledgements(request), is_renewal);
    let ctx = ctx.clone();
    Reply::Later(Box::pin(async move {
        let acknowledged = acknowledged.await;
        if epoch == EPOCH_FINAL {
            ctx.services.share_groups.end_session(&member);
        }
        with_partitions(&ctx, response(&ctx, lock_ms, &ErrorCode::None.into()), acknowledged)
    }))
}

fn acknowledgements(request: ShareAcknowledgeRequest) -> Vec<(TopicIdPartition, Vec<AcknowledgementBatch>)> {
    let partitions = request.topics.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |partition| {
            let id = TopicIdPartition { topic: topic.topic_id.into(), partition: partition.partition_index };
            let batches = partition.acknowledgement_batches.into_iter().map(|batch| AcknowledgementBatch {
                first: batch.first_offset,
                last: batch.last_offset,
                types: batch.acknowledge_types,
            });
            (id, batches.collect())
        })
    });
    partitions.collect()
}

fn response(ctx: &Context, lock_ms: i32, error: &ApiError) -> ShareAcknowledgeResponse {
    let response = ShareAcknowledgeResponse::default().with_error_code(error.code.code());
    let mut response = response.with_error_message(message(error));
    if ctx.request.version >= 2 {
        bridge::carry_i32(&mut response.unknown_tagged_fields, bridge::ACQUISITION_LOCK_TIMEOUT, lock_ms);
    }
    response
}

fn with_partitions(
    ctx: &Context,
    response: ShareAcknowledgeResponse,
    acknowledged: AcknowledgedPartitions,
) -> ShareAcknowledgeResponse {
    let image = ctx.services.metadata.image();
    let mut redirects = Redirects::new(&image, &ctx.connection.listener);
    let mut topics: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for (id, outcome) in acknowledged {
        let mut partition = PartitionData::default().with_partition_index(id.partition).with_error_message(None);
        if let Err(code) = outcome {
            partition.error_code = code.code();
            if code == ErrorCode::NotLeaderOrFollower {
                let leader = redirects.leader(id.topic, id.partition);
                let (leader, epoch) = leader.map_or((-1, -1), |(leader, epoch)| (leader.0, epoch));
                partition.current_leader = LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch);
            }
        }
        let topic = uuid::Uuid::from(id.topic);
        match topics.last_mut().filter(|last| last.topic_id == topic) {
            Some(last) => last.partitions.push(partition),
            None => {
                let first = ShareAcknowledgeTopicResponse::default().with_topic_id(topic);
                topics.push(first.with_partitions(vec![partition]));
            }
        }
    }
    let nodes = redirects.nodes().into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(WireBrokerId(node.id.0))
            .with_host(text(&node.host))
            .with_port(i32::from(node.port))
            .with_rack(node.rack.as_deref().map(text))
    });
    response.with_responses(topics).with_node_endpoints(nodes.collect())
}
