//! WriteShareGroupState (85): the leader of partitions writes what share groups have been delivered (KIP-932).
//!
//! v1: how many records behind the start are done with (KIP-1226).

use std::sync::Arc;

use kafka_protocol::messages::write_share_group_state_request::PartitionData;
use kafka_protocol::messages::write_share_group_state_response::{PartitionResult, WriteStateResult};
use kafka_protocol::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;
use ottla_coordinator::share::{SharePartitionKey, WriteShareState};
use ottla_partitions::share::DeliveryBatch;
use ottla_wire::bridge;

pub async fn handle(ctx: &Context, request: WriteShareGroupStateRequest) -> Reply<WriteShareGroupStateResponse> {
    let group: Arc<str> = Arc::from(request.group_id.as_str());
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let id = TopicIdPartition { topic: topic.topic_id.into(), partition: asked.partition };
            (asked.partition, write(SharePartitionKey::new(&group, id), &asked))
        });
        (topic.topic_id, partitions.collect())
    });
    let answers = ctx.services.share_state.coordinate(topics.collect());
    Reply::Later(Box::pin(async move {
        let results = answers.await.into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().map(|(partition, answer)| {
                let result = PartitionResult::default().with_partition(partition).with_error_message(None);
                result.with_error_code(answer.err().map_or(0, |code| code.code()))
            });
            WriteStateResult::default().with_topic_id(topic).with_partitions(partitions.collect())
        });
        WriteShareGroupStateResponse::default().with_results(results.collect())
    }))
}

fn write(key: SharePartitionKey, asked: &PartitionData) -> Result<WriteShareState, ErrorCode> {
    let batches = asked.state_batches.iter().map(|batch| {
        DeliveryBatch::checked(batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count)
    });
    Ok(WriteShareState {
        key,
        state_epoch: asked.state_epoch,
        leader_epoch: asked.leader_epoch,
        start: asked.start_offset,
        complete_count: bridge::carried_i32(&asked.unknown_tagged_fields, bridge::DELIVERY_COMPLETE_COUNT)
            .unwrap_or(-1),
        batches: batches.collect::<Option<_>>().ok_or(ErrorCode::InvalidRequest)?,
    })
}
