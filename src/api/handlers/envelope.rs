//! Envelope (58): a request that a broker forwards on behalf of a client (KIP-590). Served on controller listeners.
//!
//! The inner request is dispatched like any other, as the client that sent it to the broker. APIs that the controller
//! does not handle are rejected, and so are nested envelopes. A node that is not the active controller immediately
//! responds with `NOT_CONTROLLER`, and the broker looks for the new controller.
//!
//! Envelopes from one broker to another are handled by `broker_envelope`, not here.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse};

use crate::context::{Connection, Context};
use crate::forward;
use crate::reply::Reply;
use crate::table::{Admitted, Route, Scope, admit_old};
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_wire::reply::Response;

/// Runs the inner request.
pub async fn handle(ctx: &Context, request: EnvelopeRequest) -> Reply<EnvelopeResponse> {
    if !ctx.services.metadata.is_active() {
        return Reply::Now(refused(ErrorCode::NotController));
    }
    let Some(client) = forward::client_connection(ctx.connection.id, &ctx.connection, &request) else {
        return Reply::Now(refused(ErrorCode::PrincipalDeserializationFailure));
    };
    let ctx = ctx.clone();
    match dispatch_forwarded(&ctx, client, request.request_data).await {
        Ok(reply) => Reply::Later(Box::pin(async move {
            match reply.await {
                // The node stopped being the active controller in the meantime.
                Some(_) if ctx.take_not_controller() => refused(ErrorCode::NotController),
                Some(response) => EnvelopeResponse::default().with_response_data(Some(response.without_size())),
                None => refused(ErrorCode::UnknownServerError),
            }
        })),
        Err(why) => {
            let connection = ctx.connection.id;
            let peer = ctx.connection.peer;
            tracing::info!(connection, %peer, "forwarded request rejected: {why}");
            Reply::Now(refused(ErrorCode::InvalidRequest))
        }
    }
}

/// Runs a request from an envelope on behalf of `client`. The error is a message for the log.
async fn dispatch_forwarded(
    ctx: &Context,
    client: Arc<Connection>,
    frame: Bytes,
) -> Result<BoxFuture<'static, Option<Response>>, String> {
    // The forwarding broker has already checked that the request version is supported.
    let Admitted::Call { api, request, body } = admit_old(&frame, true, || true)? else {
        return Err("ApiVersions cannot be forwarded".into());
    };
    if api.route == Route::Here || api.scope != Scope::Both {
        return Err(format!("{} cannot be forwarded", api.name));
    }
    ctx.services.api_stats.requested(api.key);
    let request_bytes = frame.len();
    let principal = client.principal();
    let inner = Context { request, principal, connection: client, request_bytes, spent: None, ..ctx.clone() };
    Ok(Box::pin((api.run)(inner, body).await.response()))
}

fn refused(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse::default().with_error_code(code.code())
}
