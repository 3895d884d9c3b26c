//! ReadShareGroupStateSummary (87): a group coordinator asks how far the delivery to share groups has come (KIP-932).
//!
//! v1: how many records behind the start are done with (KIP-1226). The leader epoch in the request is not checked.

use std::sync::Arc;

use kafka_protocol::messages::read_share_group_state_summary_response::{PartitionResult, ReadStateSummaryResult};
use kafka_protocol::messages::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;
use ottla_coordinator::share::{SharePartitionKey, ShareStateSummary, SummarizeShareState};
use ottla_wire::bridge;

pub async fn handle(
    ctx: &Context,
    request: ReadShareGroupStateSummaryRequest,
) -> Reply<ReadShareGroupStateSummaryResponse> {
    let (group, version): (Arc<str>, _) = (Arc::from(request.group_id.as_str()), ctx.request.version);
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let id = TopicIdPartition { topic: topic.topic_id.into(), partition: asked.partition };
            (asked.partition, Ok(SummarizeShareState { key: SharePartitionKey::new(&group, id) }))
        });
        (topic.topic_id, partitions.collect())
    });
    let answers = ctx.services.share_state.coordinate(topics.collect());
    Reply::Later(Box::pin(async move {
        let results = answers.await.into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().map(|(partition, answer)| result(version, partition, answer));
            ReadStateSummaryResult::default().with_topic_id(topic).with_partitions(partitions.collect())
        });
        ReadShareGroupStateSummaryResponse::default().with_results(results.collect())
    }))
}

fn result(version: i16, partition: i32, answer: Result<ShareStateSummary, ErrorCode>) -> PartitionResult {
    let mut result = PartitionResult::default().with_partition(partition).with_error_message(None);
    let summary = match answer {
        Ok(summary) => summary,
        Err(code) => return result.with_error_code(code.code()),
    };
    if version >= 1 {
        let aside = &mut result.unknown_tagged_fields;
        bridge::carry_i32(aside, bridge::DELIVERY_COMPLETE_COUNT, summary.complete_count);
    }
    let result = result.with_state_epoch(summary.state_epoch).with_leader_epoch(summary.leader_epoch);
    result.with_start_offset(summary.start)
}
