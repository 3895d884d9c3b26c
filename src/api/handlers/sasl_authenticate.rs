//! SaslAuthenticate (36): carries the tokens of a login (KIP-152).
//!
//! v1: the answer says when the session expires (KIP-368). v2: flexible. `api::authentication` answers it during a
//! login; this answers it everywhere else.

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::error::ErrorCode;

/// Refuses: no login has begun.
pub async fn handle(_: &Context, _: SaslAuthenticateRequest) -> Reply<SaslAuthenticateResponse> {
    let why = "SaslAuthenticate request received after successful authentication";
    let response = SaslAuthenticateResponse::default().with_error_code(ErrorCode::IllegalSaslState.code());
    Reply::Now(response.with_error_message(Some(text(why))))
}
