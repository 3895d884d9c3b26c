//! Decodes a request body for its handler, and encodes the handler's response.
//!
//! Invariant: a response that cannot be encoded in the request's version is a bug. It is logged as an error and closes
//! the connection.

use std::any::Any;

use bytes::Bytes;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataResponse, ProduceResponse};
use kafka_protocol::protocol::Decodable;

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_wire::reply::{IntoResponse, NotEncodable, Response, ResponseContext};
use ottla_wire::{bridge, schema, text};

/// The result of dispatching a request, once all work that must follow the connection's request order is complete.
pub enum DispatchOutcome {
    /// The response is ready.
    Now(Response),
    /// The response comes later; `None` closes the connection instead.
    Later(BoxFuture<'static, Option<Response>>),
    /// The response comes later, and then the connection closes.
    Last(BoxFuture<'static, Option<Response>>),
    /// There is no response.
    Silent,
    /// The connection is to be closed, after the responses to earlier requests.
    Close,
}

impl DispatchOutcome {
    /// Waits for the response; `None` if there is none.
    pub(crate) async fn response(self) -> Option<Response> {
        match self {
            DispatchOutcome::Now(response) => Some(response),
            DispatchOutcome::Later(response) | DispatchOutcome::Last(response) => response.await,
            DispatchOutcome::Silent | DispatchOutcome::Close => None,
        }
    }
}

/// Decodes a body that the guard has validated. `None` closes the connection.
pub(crate) fn decode<Q: Decodable>(ctx: &Context, body: Bytes) -> Option<Q> {
    let api_key = ctx.request.api_key;
    let version = ctx.request.version;
    match decode_in::<Q>(api_key, version, body) {
        Ok((request, _behind)) => Some(request),
        Err(error) => {
            let connection = ctx.connection.id;
            tracing::info!(connection, api_key, version, "connection closed: cannot decode the request: {error}");
            None
        }
    }
}

/// Decodes a body of `version`, through the bridge if the protocol crate lacks that version, and also returns the
/// trailing bytes. Strings need not be valid UTF-8.
pub(crate) fn decode_in<Q: Decodable>(api_key: i16, version: i16, body: Bytes) -> Result<(Q, Bytes), String> {
    decode_utf8(api_key, version, body.clone()).or_else(|refusal| {
        let rewritten = schema::request(api_key, version).and_then(|shape| text::sanitize_utf8(shape, &body).ok()?);
        rewritten.map_or(Err(refusal), |body| decode_utf8(api_key, version, body))
    })
}

fn decode_utf8<Q: Decodable>(api_key: i16, version: i16, body: Bytes) -> Result<(Q, Bytes), String> {
    let mut body = bridge::request(api_key, version, body).map_err(|malformed| malformed.to_string())?;
    let request = Q::decode(&mut body, bridge::via(api_key, version)).map_err(|error| error.to_string())?;
    Ok((request, body))
}

/// Encodes a handler's response, either now or as soon as it is ready.
pub(crate) fn finish<A: IntoResponse>(ctx: Context, reply: Reply<A>) -> DispatchOutcome {
    match reply {
        Reply::Now(response) => respond(&ctx, response).map_or(DispatchOutcome::Close, DispatchOutcome::Now),
        Reply::Later(response) => DispatchOutcome::Later(Box::pin(async move { respond(&ctx, response.await) })),
        Reply::Silent => DispatchOutcome::Silent,
        Reply::Close => DispatchOutcome::Close,
    }
}

fn respond<A: IntoResponse>(ctx: &Context, reply: A) -> Option<Response> {
    let to = ResponseContext::from(&ctx.request);
    let ResponseContext { api_key, correlation_id, .. } = to;
    // Scanning the encoded response for errors would add two percent to the cost of a small Produce request.
    let produced = (&reply as &dyn Any).downcast_ref::<ProduceResponse>();
    let is_clean = (&reply as &dyn Any).downcast_ref().is_some_and(has_no_errors);
    let is_walked = A::IS_MESSAGE && produced.is_none() && !is_clean;
    for topic in produced.map_or(&[][..], |produced| &produced.responses) {
        for partition in &topic.partition_responses {
            if partition.error_code != 0 {
                ctx.count_error(ErrorCode::from_code(partition.error_code));
            }
            if partition.error_code == ErrorCode::NotEnoughReplicasAfterAppend.code() {
                ctx.record_under_replicated(topic, partition.index);
            }
        }
    }
    let mut response = encode(to, reply)?;
    let wait_ms = ctx.throttle_request();
    if wait_ms > 0 {
        response.raise_throttle_time(to, wait_ms);
    }
    let taken = ctx.services.env.now() - ctx.received;
    ctx.services.api_stats.answered(api_key, taken);
    if is_walked {
        let mut last = 0;
        response.errors(to, &mut |code| {
            ctx.count_error(ErrorCode::from_code(code));
            if std::mem::replace(&mut last, code) != code {
                ctx.record_error(ErrorCode::from_code(code));
            }
        });
    }
    let connection = ctx.connection.id;
    let bytes = response.len();
    tracing::debug!(connection, api_key, correlation_id, ?taken, bytes, "response");
    Some(response)
}

/// True if a Metadata response contains no errors. Scanning the encoded form of a large response would take as long as
/// encoding it.
fn has_no_errors(response: &MetadataResponse) -> bool {
    let is_clean = |topic: &MetadataResponseTopic| {
        topic.error_code == 0 && topic.partitions.iter().all(|partition| partition.error_code == 0)
    };
    response.error_code == 0 && response.topics.iter().all(is_clean)
}

pub(crate) fn encode<A: IntoResponse>(to: ResponseContext, reply: A) -> Option<Response> {
    match reply.into_response(to) {
        Ok(response) => Some(response),
        Err(NotEncodable(reason)) => {
            let ResponseContext { api_key, version, .. } = to;
            tracing::error!(api_key, version, "connection closed: cannot encode the response: {reason}");
            None
        }
    }
}
