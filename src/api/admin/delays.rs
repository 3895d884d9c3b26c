//! Admin requests for the pending records of a delay topic and the retries of a share group.

use std::collections::BTreeMap;

use crate::context::Context;
use crate::delay_topics::delayed_partitions;
use ottla_admin::delays::{
    DelaySourcesRequest, DelayedPartition, DelaysRequest, ShareProblem, ShareProblemsRequest, ShareRetries,
    ShareRetriesRequest, sources_among,
};
use ottla_base::error::ApiError;
use ottla_broker::share::retries_of;
use ottla_config::queues::delay_target;
use ottla_metadata::ResourceKind;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub(super) async fn of_topic(ctx: &Context, requested: DelaysRequest) -> Result<Vec<DelayedPartition>, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Topic, &requested.topic)?;
    Ok(delayed_partitions(&ctx.services).into_iter().filter(|delayed| delayed.topic == requested.topic).collect())
}

/// Lists the delay topics that deliver to a target. A client that may list ACLs needs all of them to determine who can
/// write to the target.
pub(super) async fn sources(ctx: &Context, requested: DelaySourcesRequest) -> Result<Vec<String>, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)?;
    let settings = &ctx.services.metadata.image().settings;
    let route = |name: &str| Some((name.to_owned(), delay_target(&settings.of(ResourceKind::Topic, name))?.to_owned()));
    Ok(sources_among(settings.names(ResourceKind::Topic).filter_map(route).collect(), &requested.target))
}

pub(super) async fn of_group(ctx: &Context, requested: ShareRetriesRequest) -> Result<ShareRetries, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Group, &requested.group)?;
    let all = retries_of(&ctx.services.share_groups, Some(&requested.group)).into_iter();
    let shown = all.filter(|partition| ctx.may(Operation::Describe, ResourceType::Topic, &partition.topic));
    let mut sum = ShareRetries { is_complete: true, ..ShareRetries::default() };
    shown.for_each(|partition| sum.add(partition.retries));
    Ok(sum)
}

/// Lists the retry problems of share groups. As in a group listing, Describe permission on the cluster is enough to see
/// a group.
pub(super) async fn problems(
    ctx: &Context,
    request: ShareProblemsRequest,
) -> Result<BTreeMap<String, ShareProblem>, ApiError> {
    let access = ctx.access();
    let may = |resource, name: &str| access.as_ref().is_none_or(|it| it.may(Operation::Describe, resource, name));
    let may_list = may(ResourceType::Cluster, CLUSTER_NAME);
    let now_ms = ctx.services.env.wall_ms();
    let mut problems = BTreeMap::new();
    for partition in retries_of(&ctx.services.share_groups, None) {
        if let Some(problem) = partition.retries.problem(now_ms)
            && request.topic.as_deref().is_none_or(|topic| *topic == *partition.topic)
            && (may_list || may(ResourceType::Group, &partition.group))
            && may(ResourceType::Topic, &partition.topic)
        {
            let worst = problems.entry(partition.group.to_string()).or_insert(problem);
            *worst = problem.max(*worst);
        }
    }
    Ok(problems)
}
