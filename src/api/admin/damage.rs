//! Handles the admin request to skip the damaged records of a partition that this broker leads.

use crate::context::Context;
use ottla_admin::damage::SkipDamaged;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::Offset;
use ottla_partitions::{DiskMaintenance, describe_offsets};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub(super) async fn skip(ctx: &Context, request: SkipDamaged) -> Result<Vec<(Offset, Offset)>, ApiError> {
    let SkipDamaged { topic: name, partition: index, is_forced } = request;
    ctx.require(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)?;
    ctx.require(Operation::Delete, ResourceType::Topic, &name)?;
    let image = ctx.services.metadata.image();
    let refused = |code| ApiError::new(code, format!("{name}-{index}"));
    let topic = image.topics.by_name(&name).ok_or_else(|| refused(ErrorCode::UnknownTopicOrPartition))?;
    let partition = ctx.services.partitions.of(topic, index).map_err(refused)?;
    partition.leader_epoch().ok_or_else(|| refused(ErrorCode::NotLeaderOrFollower))?;
    let skipping = ctx.administer(move |services, log| async move {
        let skipped = DiskMaintenance(&services.partitions).skip(partition.id(), is_forced).await;
        let skipped = skipped.map_err(|why| ApiError::new(ErrorCode::InvalidRequest, why))?;
        if !skipped.is_empty() {
            log.note(format_args!("damaged records skipped in {partition:?}: offsets {}", describe_offsets(&skipped)));
        }
        Ok(skipped.into_iter().map(|offsets| (offsets.start, offsets.end - 1)).collect())
    });
    skipping.await
}
