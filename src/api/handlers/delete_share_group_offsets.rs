//! DeleteShareGroupOffsets (92): deletes the offsets for some topics from a share group that has no members (KIP-932).

use std::collections::BTreeSet;

use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicId;
use ottla_broker::admin_log::listed;
use ottla_coordinator::group::GroupId;

/// Kafka's error message for a topic that the group has not consumed.
const NOTHING_TO_DELETE: &str = "There is no offset information to delete.";

/// Deletes the group's offsets for each topic.
pub async fn handle(ctx: &Context, request: DeleteShareGroupOffsetsRequest) -> Reply<DeleteShareGroupOffsetsResponse> {
    Reply::Later(Box::pin(ctx.administer(|services, log| async move {
        let image = services.metadata.image();
        let id = |name: &str| image.topics.by_name(name).map(|topic| topic.id);
        let known: BTreeSet<TopicId> = request.topics.iter().filter_map(|topic| id(&topic.topic_name)).collect();
        let outcomes = match services.share_offsets.delete(&GroupId::from(request.group_id.as_str()), Some(known)).await
        {
            Ok(outcomes) => outcomes,
            Err(refused) => {
                let response = DeleteShareGroupOffsetsResponse::default().with_error_code(refused.code.code());
                return response.with_error_message(message(&refused));
            }
        };
        let deleted = outcomes.iter().filter(|(_, code)| !code.is_error());
        let deleted = listed(deleted.filter_map(|(id, _)| Some(&image.topics.by_id(*id)?.name)));
        let group = request.group_id.as_str();
        log.unless(deleted.is_empty()).note(format_args!("share group {group:?} offsets deleted: {deleted}"));
        let topics = request.topics.into_iter().map(|topic| {
            let id = id(&topic.topic_name);
            let outcome = id.and_then(|id| outcomes.get(&id).copied());
            let missing = if id.is_some() { Some(text(NOTHING_TO_DELETE)) } else { None };
            DeleteShareGroupOffsetsResponseTopic::default()
                .with_topic_name(topic.topic_name)
                .with_topic_id(id.unwrap_or(TopicId::ZERO).into())
                .with_error_code(outcome.unwrap_or(ErrorCode::UnknownTopicOrPartition).code())
                .with_error_message(if outcome.is_some() { None } else { missing })
        });
        DeleteShareGroupOffsetsResponse::default().with_error_message(None).with_responses(topics.collect())
    })))
}
