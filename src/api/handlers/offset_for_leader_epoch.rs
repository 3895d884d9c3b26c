//! OffsetForLeaderEpoch (23): returns the end offset of a leader epoch, so that a consumer can detect log truncation
//! (KIP-320).
//!
//! v2: the client's current leader epoch is checked. v3: replica ID, which does not affect the response. v4: flexible.
//! An unknown epoch is not an error: it returns epoch -1 and offset -1.

use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::context::Context;
use crate::reply::Reply;

/// Responds from the epoch history of each partition that this broker leads.
pub async fn handle(ctx: &Context, request: OffsetForLeaderEpochRequest) -> Reply<OffsetForLeaderEpochResponse> {
    let image = ctx.services.metadata.image();
    let end = |topic: &str, requested: &OffsetForLeaderPartition| {
        let response = EpochEndOffset::default().with_partition(requested.partition);
        let partition = ctx.services.hosted_by_name(&image, topic, requested.partition);
        let end = partition
            .and_then(|hosted| hosted.offset_for_epoch(requested.leader_epoch, requested.current_leader_epoch));
        match end {
            Ok((epoch, end_offset)) => response.with_leader_epoch(epoch).with_end_offset(end_offset),
            Err(code) => response.with_error_code(code.code()),
        }
    };
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|requested| end(&topic.topic, requested)).collect();
        topics.push(OffsetForLeaderTopicResult::default().with_partitions(partitions).with_topic(topic.topic));
    }
    Reply::Now(OffsetForLeaderEpochResponse::default().with_topics(topics))
}
