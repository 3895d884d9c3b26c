//! DescribeAcls (29): lists the ACLs that match a filter.
//!
//! v1: the oldest version that Kafka 4 supports, with pattern types. v2: flexible. v3: users as resources. Without an
//! authorizer, every version returns SECURITY_DISABLED, which tools interpret as "no ACLs".

use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::acl_views::{self, AclWireCodes};
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_metadata::Acls;
use ottla_security::acl::AclFilter;

/// Responds from the metadata image.
pub async fn handle(ctx: &Context, request: DescribeAclsRequest) -> Reply<DescribeAclsResponse> {
    let filter = match ctx.services.authorizer.get() {
        None => Err(ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker")),
        Some(_) => requested_filter(&request),
    };
    Reply::Now(match filter {
        Ok(filter) => {
            let resources = resources(&ctx.services.metadata.image().acls, &filter);
            DescribeAclsResponse::default().with_error_message(None).with_resources(resources)
        }
        Err(refused) => {
            let response = DescribeAclsResponse::default().with_error_code(refused.code.code());
            response.with_error_message(message(&refused))
        }
    })
}

fn requested_filter(request: &DescribeAclsRequest) -> Result<AclFilter, ApiError> {
    let numbers = AclWireCodes {
        resource_type: request.resource_type_filter,
        pattern_type: request.pattern_type_filter,
        operation: request.operation,
        permission: request.permission_type,
    };
    let name = request.resource_name_filter.as_ref();
    let principal = request.principal_filter.as_ref();
    acl_views::filter(&numbers, name, principal, request.host_filter.as_ref())
}

/// Returns the ACLs that match the filter, grouped by resource.
fn resources(acls: &Acls, filter: &AclFilter) -> Vec<DescribeAclsResource> {
    let mut resources: Vec<DescribeAclsResource> = Vec::new();
    let mut last = None;
    for (pattern, rule) in acls.iter().filter(|(pattern, rule)| filter.matches(pattern, rule)) {
        let described = AclDescription::default()
            .with_principal(text(&rule.principal))
            .with_host(text(&rule.host))
            .with_operation(rule.operation.code())
            .with_permission_type(rule.permission.code());
        match resources.last_mut().filter(|_| last == Some(pattern)) {
            Some(resource) => resource.acls.push(described),
            None => {
                let resource = DescribeAclsResource::default()
                    .with_resource_type(pattern.resource_type.code())
                    .with_resource_name(text(&pattern.name))
                    .with_pattern_type(pattern.pattern_type.code());
                resources.push(resource.with_acls(vec![described]));
                last = Some(pattern);
            }
        }
    }
    resources
}
