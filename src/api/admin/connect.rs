//! Kafka Connect. States require Describe on the cluster, and changes require Alter. Configurations and traces also
//! require DescribeConfigs. Topics and groups that the client may not describe are omitted.

use crate::context::Context;
use ottla_admin::connect::{
    ChangeConnector, ConnectorChange, ConnectorDetails, ConnectorList, ConnectorStatus, DescribeConnector,
    ListConnectClusters, ListConnectors,
};
use ottla_base::error::ApiError;
use ottla_broker::principal::owner_of;
use ottla_connect::ConnectCaller;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub(super) async fn clusters(ctx: &Context, _: ListConnectClusters) -> Result<Vec<String>, ApiError> {
    authorize(ctx, Operation::Describe)?;
    Ok(ctx.services.connect.names())
}

pub(super) async fn list(ctx: &Context, request: ListConnectors) -> Result<ConnectorList, ApiError> {
    let caller = authorize(ctx, Operation::Describe)?;
    let mut list = ctx.services.connect.list(&caller, &request).await?;
    list.connectors.iter_mut().for_each(|connector| hide_group(ctx, connector));
    Ok(list)
}

pub(super) async fn describe(ctx: &Context, request: DescribeConnector) -> Result<ConnectorDetails, ApiError> {
    let caller = authorize(ctx, Operation::Describe)?;
    let mut details = ctx.services.connect.describe(&caller, &request).await?;
    let had_group = details.status.group.is_some();
    hide_group(ctx, &mut details.status);
    if had_group && details.status.group.is_none() {
        details.notes.push("The lag requires Describe permission on the connector's consumer group".into());
    }
    details.topics.retain(|topic| ctx.may(Operation::Describe, ResourceType::Topic, &topic.name));
    Ok(details)
}

pub(super) async fn change(ctx: &Context, request: ChangeConnector) -> Result<ConnectorChange, ApiError> {
    let caller = authorize(ctx, Operation::Alter)?;
    let change = ctx.administer(|services, log| async move {
        services.connect.change(&caller, &request, &|line: &str| log.note(line)).await
    });
    change.await
}

fn authorize(ctx: &Context, needed: Operation) -> Result<ConnectCaller, ApiError> {
    ctx.require(needed, ResourceType::Cluster, CLUSTER_NAME)?;
    Ok(ConnectCaller {
        owner: owner_of(&ctx.principal).into(),
        kafka_cluster_id: ctx.services.metadata.image().cluster_id.to_string(),
        may_see_config: ctx.may(Operation::DescribeConfigs, ResourceType::Cluster, CLUSTER_NAME),
    })
}

fn hide_group(ctx: &Context, connector: &mut ConnectorStatus) {
    connector.group.take_if(|group| !ctx.may(Operation::Describe, ResourceType::Group, group));
}
