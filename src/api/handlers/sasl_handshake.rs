//! SaslHandshake (17): selects a SASL mechanism (KIP-43).
//!
//! v0: the tokens follow without request headers. v1: they follow in SaslAuthenticate requests (KIP-152).
//! `api::authentication` handles this request when authentication is expected; this handler covers all other cases.

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;

/// Rejects the request, because the listener does not use SASL or the client has already authenticated.
pub async fn handle(_: &Context, _: SaslHandshakeRequest) -> Reply<SaslHandshakeResponse> {
    Reply::Now(SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code()))
}
