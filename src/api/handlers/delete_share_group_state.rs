//! DeleteShareGroupState (86): a group coordinator has the delivery state of share partitions forgotten (KIP-932).

use std::sync::Arc;

use kafka_protocol::messages::delete_share_group_state_response::{DeleteStateResult, PartitionResult};
use kafka_protocol::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::ids::TopicIdPartition;
use ottla_coordinator::share::{DeleteShareState, SharePartitionKey};

pub async fn handle(ctx: &Context, request: DeleteShareGroupStateRequest) -> Reply<DeleteShareGroupStateResponse> {
    let group: Arc<str> = Arc::from(request.group_id.as_str());
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let id = TopicIdPartition { topic: topic.topic_id.into(), partition: asked.partition };
            (asked.partition, Ok(DeleteShareState { key: SharePartitionKey::new(&group, id) }))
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
            DeleteStateResult::default().with_topic_id(topic).with_partitions(partitions.collect())
        });
        DeleteShareGroupStateResponse::default().with_results(results.collect())
    }))
}
