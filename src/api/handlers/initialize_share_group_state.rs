//! InitializeShareGroupState (83): a group coordinator sets the delivery state of share partitions anew (KIP-932).

use std::sync::Arc;

use kafka_protocol::messages::initialize_share_group_state_response::{InitializeStateResult, PartitionResult};
use kafka_protocol::messages::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::ids::TopicIdPartition;
use ottla_coordinator::share::{InitializeShareState, SharePartitionKey};

pub async fn handle(
    ctx: &Context,
    request: InitializeShareGroupStateRequest,
) -> Reply<InitializeShareGroupStateResponse> {
    let group: Arc<str> = Arc::from(request.group_id.as_str());
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|asked| {
            let id = TopicIdPartition { topic: topic.topic_id.into(), partition: asked.partition };
            let (state_epoch, start) = (asked.state_epoch, asked.start_offset);
            let key = SharePartitionKey::new(&group, id);
            (asked.partition, Ok(InitializeShareState { key, state_epoch, start }))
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
            InitializeStateResult::default().with_topic_id(topic).with_partitions(partitions.collect())
        });
        InitializeShareGroupStateResponse::default().with_results(results.collect())
    }))
}
