//! CreateAcls (30): creates ACLs that allow or deny operations on resources.
//!
//! v1: the oldest version that Kafka 4 supports, with pattern types. v2: flexible. v3: users as resources. Without an
//! authorizer, every version rejects each creation with SECURITY_DISABLED. Creating an ACL that already exists is not
//! an error.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::acl_views::{self, AclWireCodes, NO_AUTHORIZER};
use crate::context::Context;
use crate::gated_requests;
use crate::new_state::admit_acls;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::admin_log::{AdminChange, made};
use ottla_security::acl::Acl;

/// Responds once the valid ACLs are in the image.
pub async fn handle(ctx: &Context, request: CreateAclsRequest) -> Reply<CreateAclsResponse> {
    let wanted: Vec<Result<Acl, ApiError>> = request.creations.iter().map(|creation| acl(ctx, creation)).collect();
    let valid: Vec<Acl> = wanted.iter().flatten().cloned().collect();
    let count = valid.len();
    let timeout_ms = ctx.services.config.load().broker().request_timeout_ms;
    let outcomes = match gated_requests::check_acls(ctx, &request).and_then(|()| admit_acls(ctx, &valid)) {
        _ if count == 0 => Vec::new(),
        Err(rejected) => vec![Err(rejected); count],
        Ok(()) => match ctx.within(timeout_ms, create(ctx, valid)).await {
            Ok(outcomes) => outcomes,
            Err(refused) => vec![Err(refused); count],
        },
    };
    let mut outcomes = outcomes.into_iter();
    let result = |wanted: Result<Acl, ApiError>| {
        let outcome = wanted.and_then(|_| outcomes.next().unwrap_or(Err(ErrorCode::UnknownServerError.into())));
        let result = AclCreationResult::default().with_error_message(None);
        match outcome {
            Ok(()) => result,
            Err(refused) => result.with_error_code(refused.code.code()).with_error_message(message(&refused)),
        }
    };
    Reply::Now(CreateAclsResponse::default().with_results(wanted.into_iter().map(result).collect()))
}

fn create(ctx: &Context, acls: Vec<Acl>) -> AdminChange<Result<Vec<Result<(), ApiError>>, ApiError>> {
    ctx.administer(|services, log| async move {
        let outcomes = services.metadata.create_acls(acls.clone()).await?;
        made(acls, &outcomes).for_each(|acl| log.note(format_args!("ACL created: {acl}")));
        Ok(outcomes)
    })
}

fn acl(ctx: &Context, creation: &AclCreation) -> Result<Acl, ApiError> {
    if ctx.services.authorizer.get().is_none() {
        return Err(ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER));
    }
    let numbers = AclWireCodes {
        resource_type: creation.resource_type,
        pattern_type: creation.resource_pattern_type,
        operation: creation.operation,
        permission: creation.permission_type,
    };
    acl_views::acl(&numbers, &creation.resource_name, &creation.principal, &creation.host)
}
