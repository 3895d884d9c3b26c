//! Envelopes between brokers, which carry an in-process client's request to another broker.
//!
//! The format is Kafka's Envelope (KIP-590): a request with its header, a principal and a client address. The receiving
//! broker dispatches the request as if that client were connected to it, so its ACLs and quotas apply.
//!
//! Invariants: Envelope is served and advertised only on the inter-broker listener, and only to [`CLIENT_ID`]; to every
//! other client it remains an unknown API. That client ID grants no permissions: the sender needs CLUSTER_ACTION.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::Request;

use crate::context::{Connection, Context, Services};
use crate::forward;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_wire::header;
use ottla_wire::reply::Response;

/// The client id of a broker that sends envelopes to another broker.
pub(crate) const CLIENT_ID: &str = "ottla-envelope";

/// APIs that are not allowed in an envelope. They change or delegate an identity, and every broker handles them
/// locally.
const REFUSED: [ApiKey; 7] = [
    ApiKey::Envelope,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
];

/// True if this broker accepts envelopes from this client ID on this connection.
pub(crate) fn is_served(services: &Services, connection: &Connection, client_id: &str) -> bool {
    client_id == CLIENT_ID
        && !connection.controller
        && *connection.listener == *services.config.load().inter_broker_listener()
}

/// True if `frame` is an envelope from another broker.
pub(crate) fn is_envelope(services: &Services, connection: &Connection, frame: &Bytes) -> bool {
    header::api_key(frame) == Some(EnvelopeRequest::KEY)
        && header::parse(frame).is_ok_and(|(head, _)| is_served(services, connection, &head.client_id))
}

/// Validates the envelope of `ctx` and returns a connection that represents the original client.
pub(crate) fn open(ctx: &Context, envelope: &EnvelopeRequest) -> Result<Arc<Connection>, ApiError> {
    let denied = |code| ApiError::new(code, "the sender is not in super.users and lacks CLUSTER_ACTION permission");
    ctx.access().map_or(Ok(()), |access| access.cluster()).map_err(denied)?;
    let api_key = header::api_key(&envelope.request_data);
    if let Some(api) = REFUSED.iter().find(|api| api_key == Some(**api as i16)) {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!("{api:?} requests cannot be forwarded between brokers"),
        ));
    }
    let malformed = || {
        ApiError::new(
            ErrorCode::PrincipalDeserializationFailure,
            "the forwarded request has a malformed principal or address",
        )
    };
    let client = envelope.request_principal.as_ref().and(forward::enveloped_client(&ctx.connection, envelope));
    let mut client = client.ok_or_else(malformed)?;
    client.is_in_process = true;
    client.registered = Arc::clone(ctx.connection.enveloped.get_or_init(Arc::default));
    Ok(Arc::new(client))
}

/// Wraps a response in an envelope. `None` means that the client's connection would have been closed.
pub(crate) fn seal(response: Option<Response>) -> EnvelopeResponse {
    match response {
        Some(response) => EnvelopeResponse::default().with_response_data(Some(response.without_size())),
        None => EnvelopeResponse::default().with_error_code(ErrorCode::NetworkException.code()),
    }
}

/// Logs why the envelope of `ctx` was rejected, at most once a minute, and returns the error response.
pub(crate) fn refuse(ctx: &Context, error: &ApiError) -> EnvelopeResponse {
    if let Some(left_out) = ctx.services.logins.refused_nodes.admit(ctx.services.env.now()) {
        let principal = ctx.principal.to_string();
        let peer = ctx.connection.peer;
        tracing::warn!(?principal, %peer, left_out, "rejected a request forwarded by another broker: \
            {}", error.message);
    }
    EnvelopeResponse::default().with_error_code(error.code.code())
}
