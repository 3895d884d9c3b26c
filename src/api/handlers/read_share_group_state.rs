//! ReadShareGroupState (84): the new leader of partitions reads what share groups have been delivered (KIP-932).

use std::sync::Arc;

use kafka_protocol::messages::read_share_group_state_response::{PartitionResult, ReadStateResult, StateBatch};
use kafka_protocol::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicIdPartition;
use ottla_coordinator::share::{ReadShareState, SharePartitionKey, StoredShareState};

pub async fn handle(ctx: &Context, request: ReadShareGroupStateRequest) -> Reply<ReadShareGroupStateResponse> {
    let group: Arc<str> = Arc::from(request.group_id.as_str());
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let id = TopicIdPartition { topic: topic.topic_id.into(), partition: asked.partition };
            let (key, leader_epoch) = (SharePartitionKey::new(&group, id), asked.leader_epoch);
            (asked.partition, Ok(ReadShareState { key, leader_epoch }))
        });
        (topic.topic_id, partitions.collect())
    });
    let answers = ctx.services.share_state.coordinate(topics.collect());
    Reply::Later(Box::pin(async move {
        let results = answers.await.into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().map(|(partition, answer)| result(partition, answer));
            ReadStateResult::default().with_topic_id(topic).with_partitions(partitions.collect())
        });
        ReadShareGroupStateResponse::default().with_results(results.collect())
    }))
}

fn result(partition: i32, answer: Result<StoredShareState, ErrorCode>) -> PartitionResult {
    let result = PartitionResult::default().with_partition(partition).with_error_message(None);
    let stored = match answer {
        Ok(stored) => stored,
        Err(code) => return result.with_error_code(code.code()),
    };
    let batches = stored.batches.iter().map(|batch| {
        let data = StateBatch::default().with_first_offset(batch.first).with_last_offset(batch.last);
        data.with_delivery_state(batch.state as i8).with_delivery_count(batch.count)
    });
    let result = result.with_state_epoch(stored.state_epoch).with_start_offset(stored.start);
    result.with_state_batches(batches.collect())
}
