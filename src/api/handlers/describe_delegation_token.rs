//! DescribeDelegationToken (41): the delegation tokens that the client may see, with their passwords (KIP-48).
//!
//! v1: the oldest version that Kafka 4 supports. v2: flexible. v3: the requester principal of each token (KIP-373). A
//! null owner list selects all tokens, and an empty list selects none. A token's renewers are treated as owners, as in
//! Kafka. Owners can see a token; other principals need an ACL.

use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

use crate::authorizer::{Operation, ResourceType};
use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_metadata::DelegationToken;

/// The first version that includes the requester principal.
const TOKEN_REQUESTER_SINCE: i16 = 3;

/// Responds from the metadata image.
pub async fn handle(ctx: &Context, request: DescribeDelegationTokenRequest) -> Reply<DescribeDelegationTokenResponse> {
    let response = DescribeDelegationTokenResponse::default();
    if let Err(code) = ctx.authorize_token_request().and_then(|()| ctx.check_tokens_enabled()) {
        return Reply::Now(response.with_error_code(code.code()));
    }
    let owners = request.owners.map(|owners| {
        let owners = owners.iter().map(|owner| format!("{}:{}", &*owner.principal_type, &*owner.principal_name));
        owners.collect::<Vec<_>>()
    });
    let permissions = ctx.rights();
    let client = ctx.principal.to_string();
    let may_see = |id: &str, token: &DelegationToken| {
        token.is_known_to(&client)
            || permissions.may(Operation::Describe.on(ResourceType::DelegationToken), id)
            || permissions.may(Operation::DescribeTokens.on(ResourceType::User), &token.owner)
    };
    let image = ctx.services.metadata.image();
    let requested = image.delegation_tokens.iter();
    let is_of = |token: &DelegationToken, owners: &Vec<String>| owners.iter().any(|owner| token.is_known_to(owner));
    let requested = requested.filter(|(_, token)| owners.as_ref().is_none_or(|owners| is_of(token, owners)));
    let seen = requested.filter(|(id, token)| may_see(id, token));
    Reply::Now(response.with_tokens(seen.map(|(id, token)| described(ctx, id, token)).collect()))
}

fn described(ctx: &Context, id: &str, token: &DelegationToken) -> DescribedDelegationToken {
    let parts = |principal: &str| {
        let (principal_type, name) = principal.split_once(':').unwrap_or(("User", principal));
        (text(principal_type), text(name))
    };
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, name) = parts(renewer);
        DescribedDelegationTokenRenewer::default().with_principal_type(principal_type).with_principal_name(name)
    });
    let (owner_type, owner) = parts(&token.owner);
    let (requester_type, requester) = parts(&token.requester);
    let described = DescribedDelegationToken::default()
        .with_principal_type(owner_type)
        .with_principal_name(owner)
        .with_issue_timestamp(token.issued_ms)
        .with_expiry_timestamp(token.expires_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(text(id))
        .with_hmac(ctx.services.logins.token_passwords.hmac(id).unwrap_or_default().into())
        .with_renewers(renewers.collect());
    match ctx.request.version >= TOKEN_REQUESTER_SINCE {
        true => {
            described.with_token_requester_principal_type(requester_type).with_token_requester_principal_name(requester)
        }
        false => described,
    }
}
