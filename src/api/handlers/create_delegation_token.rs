//! CreateDelegationToken (38): creates a token that lets other clients authenticate as its owner (KIP-48).
//!
//! v1: the oldest version that Kafka 4 supports. v2: flexible. v3: tokens for another owner, and the requester
//! principal (KIP-373). An error response also includes the owner.
//!
//! A token has its owner's roles, but no groups.

use kafka_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};

use crate::authorizer::{Operation, ResourceType};
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::principal::Principal;
use ottla_metadata::DelegationToken;
use ottla_security::acl::Permission;
use ottla_security::roles::is_shared_principal;

/// The first version that includes the requester principal.
const TOKEN_REQUESTER_SINCE: i16 = 3;

/// Responds once the token is in the image.
pub async fn handle(ctx: &Context, request: CreateDelegationTokenRequest) -> Reply<CreateDelegationTokenResponse> {
    let owner = owner(ctx, &request);
    let response = CreateDelegationTokenResponse::default()
        .with_principal_type(text(&owner.principal_type))
        .with_principal_name(text(&owner.name));
    let response = match ctx.request.version >= TOKEN_REQUESTER_SINCE {
        true => response
            .with_token_requester_principal_type(text(&ctx.principal.principal_type))
            .with_token_requester_principal_name(text(&ctx.principal.name)),
        false => response,
    };
    if let Err(code) = check(ctx, &request, &owner) {
        let response = response.with_issue_timestamp_ms(-1).with_expiry_timestamp_ms(-1).with_max_timestamp_ms(-1);
        return Reply::Now(response.with_error_code(code.code()));
    }
    Reply::Now(match create(ctx, &request, &owner).await {
        Ok((id, token)) => response
            .with_issue_timestamp_ms(token.issued_ms)
            .with_expiry_timestamp_ms(token.expires_ms)
            .with_max_timestamp_ms(token.max_ms)
            .with_hmac(ctx.services.logins.token_passwords.hmac(&id).unwrap_or_default().into())
            .with_token_id(text(&id)),
        Err(refused) => response.with_error_code(refused.code.code()),
    })
}

/// Returns the token's owner, which is the client unless the request names another principal.
fn owner(ctx: &Context, request: &CreateDelegationTokenRequest) -> Principal {
    let name = request.owner_principal_name.as_ref().filter(|name| !name.is_empty());
    match (name, &request.owner_principal_type) {
        (Some(name), Some(principal_type)) => Principal::new(principal_type, name),
        _ => (*ctx.principal).clone(),
    }
}

fn check(ctx: &Context, request: &CreateDelegationTokenRequest, owner: &Principal) -> Result<(), ErrorCode> {
    ctx.authorize_token_request()?;
    let owner = owner.to_string();
    let is_allowed = match ctx.principal.is(&owner) {
        true => !is_denied_through_groups(ctx),
        false => ctx.rights().may(Operation::CreateTokens.on(ResourceType::User), &owner),
    };
    if !is_allowed {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    let are_users = request.renewers.iter().all(|renewer| renewer.principal_type.as_str() == "User");
    (are_users && !is_shared_principal(&owner)).then_some(()).ok_or(ErrorCode::InvalidPrincipalType)
}

/// True if a token, which has no groups, would let the client bypass a Deny ACL.
fn is_denied_through_groups(ctx: &Context) -> bool {
    let image = ctx.services.metadata.image();
    let mut denials = image.acls.iter().filter(|(_, rule)| rule.permission == Permission::Deny);
    !ctx.principal.groups().is_empty()
        && denials.any(|(_, rule)| ctx.principal.is_named_through_groups(&rule.principal, &image.acls))
}

async fn create(
    ctx: &Context,
    request: &CreateDelegationTokenRequest,
    owner: &Principal,
) -> Result<(String, DelegationToken), ApiError> {
    ctx.check_tokens_enabled()?;
    let renewers = request.renewers.iter().map(|one| format!("{}:{}", &*one.principal_type, &*one.principal_name));
    let owner = owner.to_string();
    let requester = ctx.principal.to_string();
    let renewers = renewers.collect();
    let lifetime_ms = request.max_lifetime_ms;
    let created = ctx.administer(|services, log| async move {
        let (id, token) = services.metadata.create_delegation_token(owner, requester, renewers, lifetime_ms).await?;
        log.note(format_args!("delegation token {id} created for {:?}", token.owner));
        Ok((id, token))
    });
    ctx.within(ctx.services.config.load().broker().request_timeout_ms, created).await
}
