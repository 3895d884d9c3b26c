//! Admin requests for group lag and rebalances.
//!
//! A group requires Describe permission. For listings, Describe on the cluster is also sufficient, as in ListGroups.
//! Topics require Describe permission.

use std::sync::Arc;

use crate::context::Context;
use ottla_admin::group_pages::{GroupPage, GroupPageRequest};
use ottla_admin::groups::{
    CoordinatedGroups, FindUnread, GroupDetails, InspectGroup, LagHistoryRequest, ListGroupOverviews, UnreadRecords,
};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{KafkaUuid, Offset, PartitionIndex, TopicIdPartition};
use ottla_broker::diagnostics::groups::{lag_history, run_lag_sampler};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// Lists all groups in one response, for clients that predate pagination.
pub(super) async fn list(ctx: &Context, query: ListGroupOverviews) -> Result<CoordinatedGroups, ApiError> {
    let request = GroupPageRequest { topic: query.topic, limit: usize::MAX, ..GroupPageRequest::default() };
    Ok(page(ctx, request).await?.into())
}

pub(super) async fn page(ctx: &Context, request: GroupPageRequest) -> Result<GroupPage, ApiError> {
    let access = ctx.access();
    let may = |resource, name: &str| access.as_ref().is_none_or(|it| it.may(Operation::Describe, resource, name));
    let only = request.topic.as_deref();
    if only.is_some_and(|topic| !may(ResourceType::Topic, topic)) {
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, "Describe permission on the topic is required"));
    }
    let may_list = may(ResourceType::Cluster, CLUSTER_NAME);
    let groups = |group: &str| may_list || may(ResourceType::Group, group);
    let topics = |topic: &str| only.map_or_else(|| may(ResourceType::Topic, topic), |only| only == topic);
    Ok(ctx.services.group_lags.page(&request, &groups, &topics).await)
}

pub(super) async fn inspect(ctx: &Context, request: InspectGroup) -> Result<Option<GroupDetails>, ApiError> {
    let access = ctx.access();
    let may = |resource, name: &str| access.as_ref().is_none_or(|it| it.may(Operation::Describe, resource, name));
    ctx.require(Operation::Describe, ResourceType::Group, &request.group)?;
    let topics = |topic: &str| may(ResourceType::Topic, topic);
    Ok(ctx.services.group_lags.inspect(&request.group, &topics).await?)
}

/// Returns a group's lag history. A coordinator that does not run a console starts sampling at the first request.
pub(super) async fn history(ctx: &Context, request: LagHistoryRequest) -> Result<Vec<(i64, i64)>, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Group, &request.group)?;
    let services = Arc::clone(&ctx.services);
    ctx.services.env.spawn(async move { run_lag_sampler(&services.group_lags).await });
    let access = ctx.access();
    let topics = |topic: &str| access.as_ref().is_none_or(|it| it.may(Operation::Describe, ResourceType::Topic, topic));
    Ok(lag_history(&ctx.services.group_lags, &request.group, &topics))
}

/// Finds the unread records at the given positions. Only brokers send this request.
pub(super) async fn unread(ctx: &Context, request: FindUnread) -> Result<Vec<Option<UnreadRecords>>, ApiError> {
    ctx.require(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)?;
    let image = ctx.services.metadata.image();
    let by_id = |(topic, partition, offset): &(String, PartitionIndex, Offset)| {
        let topic = image.topics.by_name(topic).map_or(KafkaUuid::ZERO, |topic| topic.id);
        (TopicIdPartition { topic, partition: *partition }, *offset)
    };
    let positions: Vec<_> = request.positions.iter().map(by_id).collect();
    Ok(ctx.services.group_lags.unread.find(&positions).await)
}
