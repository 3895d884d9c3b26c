//! Lists the refusals recorded on this node. A caller with Describe permission on the cluster sees all of them; other
//! callers see only those of their own principal.

use crate::context::Context;
use ottla_admin::refusals::{NodeRefusals, RefusalsRequest, RejectedRequest};
use ottla_base::error::ApiError;
use ottla_broker::authorizer::{AuthorizationAction, Requester};
use ottla_broker::diagnostics::refusals::RefusalEntry;
use ottla_security::acl::{AclRequirement, CLUSTER_NAME, Operation, ResourceType};

pub(super) async fn respond(ctx: &Context, _: RefusalsRequest) -> Result<NodeRefusals, ApiError> {
    let table = &ctx.services.refusals;
    let is_everybodys = ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    // A client must not learn the name of a topic by sending its id.
    let is_shown = |row: &RefusalEntry| {
        is_everybodys || !row.is_by_id || ctx.may(Operation::Describe, ResourceType::Topic, &row.refused.resource)
    };
    let shown = |row: RefusalEntry| {
        let is_allowed_now = row.denied.is_some_and(|(who, required, name)| is_allowed(ctx, &who, required, &name));
        let remedies = if is_allowed_now { Vec::new() } else { row.refused.remedies };
        RejectedRequest { nodes: vec![ctx.services.node.0], remedies, is_allowed_now, ..row.refused }
    };
    let rows = table.rows((!is_everybodys).then_some(&*ctx.principal));
    Ok(NodeRefusals {
        since_ms: table.since_ms(),
        is_everybodys,
        left_out: if is_everybodys { table.left_out() } else { 0 },
        refusals: rows.into_iter().filter(is_shown).map(shown).collect(),
    })
}

fn is_allowed(ctx: &Context, requester: &Requester, required: AclRequirement, name: &str) -> bool {
    let allows = |operation, resource_type, name| {
        ctx.services
            .authorize_caller(requester, AuthorizationAction { operation, resource_type, name, is_explicit: false })
    };
    allows(required.operation, required.resource_type, name)
        || required.or_on_cluster.is_some_and(|operation| allows(operation, ResourceType::Cluster, CLUSTER_NAME))
}
