//! ExpireDelegationToken (40): expires a delegation token, immediately or after a period (KIP-48).
//!
//! v1: the oldest version that Kafka 4 supports. v2: flexible. The owner and the renewers may expire a token. A
//! negative period removes the token.

use kafka_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_metadata::TokenChange;

/// Responds once the change is in the image.
pub async fn handle(ctx: &Context, request: ExpireDelegationTokenRequest) -> Reply<ExpireDelegationTokenResponse> {
    let response = ExpireDelegationTokenResponse::default();
    Reply::Now(match ctx.change_token(&request.hmac, TokenChange::Expire(request.expiry_time_period_ms)).await {
        Ok(expires_ms) => response.with_expiry_timestamp_ms(expires_ms),
        // Kafka's brokers send a timestamp with this error.
        Err(ApiError { code: code @ ErrorCode::DelegationTokenRequestNotAllowed, .. }) => {
            response.with_error_code(code.code()).with_expiry_timestamp_ms(-1)
        }
        Err(refused) => response.with_error_code(refused.code.code()),
    })
}
