//! Envelope (58): a request that a broker forwards on behalf of a client (KIP-590). Served on controllers' listeners.
//!
//! The inner request is dispatched like any other, for the client that sent it to the broker. An API that controllers
//! do not decide is refused, and so is an envelope in an envelope. A node that is not the active controller answers
//! `NOT_CONTROLLER` at once, and the broker looks for the new one.

use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse};

use crate::dispatch;
use crate::{Context, Reply, forward};
use ottla_base::error::ErrorCode;

/// Runs the inner request.
pub async fn handle(ctx: &Context, request: EnvelopeRequest) -> Reply<EnvelopeResponse> {
    if !ctx.services.metadata.is_active() {
        return Reply::Now(refused(ErrorCode::NotController));
    }
    let Some(client) = forward::client_connection(ctx.connection.id, &ctx.connection, &request) else {
        return Reply::Now(refused(ErrorCode::PrincipalDeserializationFailure));
    };
    let ctx = ctx.clone();
    match dispatch::dispatch_forwarded(&ctx, client, request.request_data).await {
        Ok(answer) => Reply::Later(Box::pin(async move {
            match answer.await {
                // The node lost the controller's role meanwhile.
                Some(_) if ctx.take_not_taken() => refused(ErrorCode::NotController),
                Some(response) => EnvelopeResponse::default().with_response_data(Some(response.without_size())),
                None => refused(ErrorCode::UnknownServerError),
            }
        })),
        Err(why) => {
            tracing::info!(connection = ctx.connection.id, peer = %ctx.connection.peer, "forwarded request refused: {why}");
            Reply::Now(refused(ErrorCode::InvalidRequest))
        }
    }
}

fn refused(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse::default().with_error_code(code.code())
}
