//! AlterShareGroupOffsets (91): sets the start offsets of a share group that has no members (KIP-932).

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use crate::context::Context;
use crate::new_state::admit_group;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, TopicId, TopicIdPartition};
use ottla_broker::admin_log::listed;
use ottla_coordinator::group::GroupId;
use ottla_metadata::ClusterImage;

/// Sets the offsets of partitions that exist; the others get an error.
pub async fn handle(ctx: &Context, request: AlterShareGroupOffsetsRequest) -> Reply<AlterShareGroupOffsetsResponse> {
    if let Err(rejected) = admit_group(ctx, &request.group_id).await {
        let response = AlterShareGroupOffsetsResponse::default().with_error_code(rejected.code.code());
        return Reply::Now(response.with_error_message(message(&rejected)));
    }
    Reply::Later(Box::pin(ctx.administer(|services, log| async move {
        let image = services.metadata.image();
        let group = GroupId::from(request.group_id.as_str());
        let offsets = known_offsets(&image, &request);
        let outcomes = match offsets.is_empty() {
            true => Ok(BTreeMap::new()),
            false => services.share_offsets.set(&group, offsets.clone()).await,
        };
        let outcomes = match outcomes {
            Ok(outcomes) => outcomes,
            Err(refused) => {
                let response = AlterShareGroupOffsetsResponse::default().with_error_code(refused.code.code());
                return response.with_error_message(message(&refused));
            }
        };
        let set = offsets.iter().filter(|(id, _)| outcomes.get(id) == Some(&ErrorCode::None));
        let set = listed(set.filter_map(|(id, offset)| {
            Some(format!("{}-{}={offset}", image.topics.by_id(id.topic)?.name, id.partition))
        }));
        log.unless(set.is_empty()).note(format_args!("share group {group:?} offsets set to {set}"));
        let topics = request.topics.into_iter().map(|topic| {
            let id = image.topics.by_name(&topic.topic_name).map_or(TopicId::ZERO, |known| known.id);
            let partitions = topic.partitions.iter().map(|partition| {
                let at = TopicIdPartition { topic: id, partition: partition.partition_index };
                let code = outcomes.get(&at).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition);
                AlterShareGroupOffsetsResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code.code())
                    .with_error_message(None)
            });
            let partitions = partitions.collect();
            let response = AlterShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name);
            response.with_topic_id(id.into()).with_partitions(partitions)
        });
        AlterShareGroupOffsetsResponse::default().with_error_message(None).with_responses(topics.collect())
    })))
}

fn known_offsets(image: &ClusterImage, request: &AlterShareGroupOffsetsRequest) -> BTreeMap<TopicIdPartition, Offset> {
    let mut offsets = BTreeMap::new();
    for topic in &request.topics {
        let Some(known) = image.topics.by_name(&topic.topic_name) else { continue };
        let exists = topic.partitions.iter().filter(|partition| known.partition(partition.partition_index).is_some());
        offsets.extend(exists.map(|partition| {
            let id = TopicIdPartition { topic: known.id, partition: partition.partition_index };
            (id, partition.start_offset)
        }));
    }
    offsets
}
