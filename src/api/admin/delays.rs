//! The records that wait in a delay topic, and the retries of a share group.

use crate::context::Context;
use crate::delay_topics::delayed_partitions;
use ottla_admin::delays::{DelayedPartition, DelaysInquiry, ShareRetries, ShareRetriesInquiry};
use ottla_base::error::ApiError;
use ottla_broker::share::retries_of;
use ottla_security::acl::{Operation, ResourceType};

pub(super) async fn of_topic(ctx: &Context, asked: DelaysInquiry) -> Result<Vec<DelayedPartition>, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Topic, &asked.topic)?;
    Ok(delayed_partitions(&ctx.services).into_iter().filter(|delayed| delayed.topic == asked.topic).collect())
}

pub(super) async fn of_group(ctx: &Context, asked: ShareRetriesInquiry) -> Result<ShareRetries, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Group, &asked.group)?;
    let all = retries_of(&ctx.services.share_groups, Some(&asked.group)).into_iter();
    let shown = all.filter(|partition| ctx.may(Operation::Describe, ResourceType::Topic, &partition.topic));
    Ok(shown.fold(ShareRetries::default(), |sum, partition| sum.plus(partition.retries)))
}
