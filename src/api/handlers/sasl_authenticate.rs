//! SaslAuthenticate (36): carries the tokens of a SASL exchange (KIP-152).
//!
//! v1: the response includes the session lifetime (KIP-368). v2: flexible. `api::authentication` handles this request
//! during authentication; this handler covers all other cases.

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;

/// Rejects the request, because no authentication is in progress.
pub async fn handle(_: &Context, _: SaslAuthenticateRequest) -> Reply<SaslAuthenticateResponse> {
    let why = "SaslAuthenticate request received after successful authentication";
    let response = SaslAuthenticateResponse::default().with_error_code(ErrorCode::IllegalSaslState.code());
    Reply::Now(response.with_error_message(Some(text(why))))
}
