//! DeleteAcls (31): removes the ACLs that match a filter.
//!
//! v1: the oldest version that Kafka 4 supports, with pattern types. v2: flexible. v3: users as resources. Without an
//! authorizer, every version rejects each filter with SECURITY_DISABLED.

use std::collections::BTreeSet;

use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};

use crate::acl_views::{self, AclWireCodes, NO_AUTHORIZER};
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::admin_log::AdminChange;
use ottla_security::acl::{Acl, AclFilter};

/// Responds once the ACLs have been removed from the image.
pub async fn handle(ctx: &Context, request: DeleteAclsRequest) -> Reply<DeleteAclsResponse> {
    let wanted: Vec<Result<AclFilter, ApiError>> =
        request.filters.iter().map(|filter| requested_filter(ctx, filter)).collect();
    let valid: Vec<AclFilter> = wanted.iter().flatten().cloned().collect();
    let timeout_ms = ctx.services.config.load().broker().request_timeout_ms;
    let deleted = match valid.is_empty() {
        true => Ok(Vec::new()),
        false => ctx.within(timeout_ms, delete(ctx, valid)).await,
    };
    let mut deleted = deleted.map(Vec::into_iter);
    let result = |wanted: Result<AclFilter, ApiError>| {
        let found = wanted.and_then(|_| match &mut deleted {
            Ok(deleted) => Ok(deleted.next().unwrap_or_default()),
            Err(refused) => Err(refused.clone()),
        });
        let result = DeleteAclsFilterResult::default().with_error_message(None);
        match found {
            Ok(acls) => result.with_matching_acls(acls.iter().map(matching).collect()),
            Err(refused) => result.with_error_code(refused.code.code()).with_error_message(message(&refused)),
        }
    };
    Reply::Now(DeleteAclsResponse::default().with_filter_results(wanted.into_iter().map(result).collect()))
}

fn delete(ctx: &Context, filters: Vec<AclFilter>) -> AdminChange<Result<Vec<Vec<Acl>>, ApiError>> {
    ctx.administer(|services, log| async move {
        let deleted = services.metadata.delete_acls(filters).await?;
        // Two filters may match the same ACL.
        let distinct: BTreeSet<&Acl> = deleted.iter().flatten().collect();
        distinct.into_iter().for_each(|acl| log.note(format_args!("ACL deleted: {acl}")));
        Ok(deleted)
    })
}

fn requested_filter(ctx: &Context, filter: &DeleteAclsFilter) -> Result<AclFilter, ApiError> {
    if ctx.services.authorizer.get().is_none() {
        return Err(ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER));
    }
    let numbers = AclWireCodes {
        resource_type: filter.resource_type_filter,
        pattern_type: filter.pattern_type_filter,
        operation: filter.operation,
        permission: filter.permission_type,
    };
    let name = filter.resource_name_filter.as_ref();
    let principal = filter.principal_filter.as_ref();
    acl_views::filter(&numbers, name, principal, filter.host_filter.as_ref())
}

fn matching(Acl { pattern, rule }: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(pattern.resource_type.code())
        .with_resource_name(text(&pattern.name))
        .with_pattern_type(pattern.pattern_type.code())
        .with_principal(text(&rule.principal))
        .with_host(text(&rule.host))
        .with_operation(rule.operation.code())
        .with_permission_type(rule.permission.code())
}
