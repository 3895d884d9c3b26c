//! Returns the active controller's balancing plan, omitting the names of topics that the client may not describe.

use crate::context::Context;
use ottla_admin::balancing::{BalancingReport, BalancingRequest};
use ottla_base::error::ApiError;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub(super) async fn respond(ctx: &Context, requested: BalancingRequest) -> Result<BalancingReport, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)?;
    let mut report = ctx.services.metadata.balancing(requested).await?;
    let may_know = |topic: &str| ctx.may(Operation::Describe, ResourceType::Topic, topic);
    report.under_way.retain(|named| may_know(&named.topic));
    report.planned.retain(|named| may_know(&named.topic));
    report.pinned_topics.retain(|topic| may_know(topic));
    for obstacle in &mut report.obstacles {
        obstacle.example.take_if(|(topic, _)| !may_know(topic));
    }
    Ok(report)
}
