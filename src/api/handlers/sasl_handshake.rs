//! SaslHandshake (17): chooses a mechanism (KIP-43).
//!
//! v0: the tokens follow without headers. v1: they follow in SaslAuthenticate requests (KIP-152). `api::authentication`
//! answers it where a login is due; this answers it everywhere else.

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;

/// Refuses: there is nothing to log in to, or the client has logged in.
pub async fn handle(_: &Context, _: SaslHandshakeRequest) -> Reply<SaslHandshakeResponse> {
    Reply::Now(SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code()))
}
