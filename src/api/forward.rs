//! Forwards controller requests from the broker that received them to the active controller, in an Envelope (KIP-590).
//!
//! The envelope holds the request with its header, the client's principal and its address. The active controller runs
//! the same handler, and its response is returned unchanged. A broker whose node is the active controller runs the
//! handler itself.
//!
//! Invariants: a request is resent only if the controller responds with `NOT_CONTROLLER` or has not received it; a
//! request that may have taken effect is never repeated. A controller that loses leadership while handling a request
//! reports this in the envelope, as in Kafka (`RequestChannel.buildResponseSend`). If no controller accepts the request
//! in time, the handler runs locally and returns `NOT_CONTROLLER` in the response format of its API.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::Request;
use tokio::time::Instant;

use crate::context::{Connection, Context};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::principal::Principal;
use ottla_peer::PeerRequestError;
use ottla_wire::header::{self, WireRequestHeader};
use ottla_wire::reply::{Response, ResponseContext};

/// Timeout for finding a controller that accepts a request, and for its response (`request.timeout.ms`).
const TIMEOUT: Duration = Duration::from_secs(30);

/// Pause before another attempt.
const RETRY: Duration = Duration::from_millis(50);

/// The outcome of forwarding a request.
pub enum ForwardOutcome {
    /// The controller's response.
    Answered(Response),
    /// No controller accepted the request. Its handler runs locally, and rejects it unless this node has become the
    /// controller.
    NotTaken,
    /// The request may have taken effect, but there is no response: the client's connection closes.
    Lost,
}

/// The deadline for forwarding a request to a controller.
fn deadline(ctx: &Context) -> Instant {
    ctx.received + TIMEOUT
}

/// Returns true, after a pause, if this node stopped being the active controller while handling the request and there
/// is time left to retry with the new controller.
pub async fn may_retry(ctx: &Context) -> bool {
    let env = &ctx.services.env;
    let may = ctx.take_not_controller() && env.now() < deadline(ctx);
    if may {
        env.sleep(RETRY).await;
    }
    may
}

/// Sends the request in `frame` to the active controller, retrying until a controller accepts it or the deadline has
/// passed.
pub async fn forward(ctx: &Context, frame: Bytes) -> ForwardOutcome {
    let services = &ctx.services;
    let deadline = deadline(ctx);
    let request = envelope(frame, &ctx.principal, ctx.connection.peer.ip());
    loop {
        let left = deadline.saturating_duration_since(services.env.now());
        if left.is_zero() || services.metadata.is_active() {
            return ForwardOutcome::NotTaken;
        }
        if let Some((node, address)) = services.metadata.active_controller() {
            let peer = services.forwarding.peer(services.metadata.connector(), address);
            match peer.call(0, &request, left).await {
                Ok(reply) => match open(ctx, reply) {
                    EnvelopeContent::Response(response) => return ForwardOutcome::Answered(response),
                    EnvelopeContent::NotController => {}
                    EnvelopeContent::Refused(code) => {
                        tracing::warn!(%node, code, "the controller rejected a forwarded request");
                        return ForwardOutcome::Lost;
                    }
                },
                Err(PeerRequestError::NotSent(why)) => {
                    tracing::debug!(%node, why, "no connection to the controller yet")
                }
                Err(PeerRequestError::Unanswered(why)) => {
                    tracing::warn!(%node, why, "no response from the controller to a forwarded request");
                    return ForwardOutcome::Lost;
                }
            }
        }
        services.env.sleep(RETRY).await;
    }
}

/// Sends `request`, which is a part of the request of `ctx`, to the active controller. `None` as for
/// [`ForwardOutcome::NotTaken`]; `RequestTimedOut` if it may have taken effect.
pub async fn forward_part<Q: Request>(
    ctx: &Context,
    version: i16,
    request: &Q,
) -> Result<Option<Q::Response>, ApiError> {
    let failed = |why: String| ApiError::new(ErrorCode::UnknownServerError, why);
    let head = WireRequestHeader { api_key: Q::KEY, version, ..ctx.request.clone() };
    let mut frame = BytesMut::new();
    header::put_request(&mut frame, &head);
    frame.extend_from_slice(&ottla_peer::encode(version, request).map_err(|error| failed(error.into()))?);
    let part = Context { request: head, ..ctx.clone() };
    match forward(&part, frame.freeze()).await {
        ForwardOutcome::Answered(response) => {
            let reply = response.without_size();
            let parsed = header::parse_response(&reply, Q::KEY, version);
            let (_, body) = parsed.map_err(|malformed| failed(malformed.to_string()))?;
            ottla_peer::decode::<Q>(version, body).map(Some).map_err(|error| failed(error.into()))
        }
        ForwardOutcome::NotTaken => Ok(None),
        ForwardOutcome::Lost => Err(ErrorCode::RequestTimedOut.into()),
    }
}

/// What the controller's envelope holds.
enum EnvelopeContent {
    Response(Response),
    NotController,
    Refused(i16),
}

fn open(ctx: &Context, reply: EnvelopeResponse) -> EnvelopeContent {
    match (reply.error_code, reply.response_data) {
        (0, Some(data)) => {
            let api_key = ctx.request.api_key;
            let version = ctx.request.version;
            let correlation_id = ctx.request.correlation_id;
            let response = Response::forwarded(data);
            let wait_ms = response.throttle_time(ResponseContext { api_key, version, correlation_id });
            if wait_ms > 0 {
                let wait = Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0));
                ctx.connection.throttled_until.extend(ctx.services.env.now() + wait);
            }
            EnvelopeContent::Response(response)
        }
        (code, _) if code == ErrorCode::NotController.code() => EnvelopeContent::NotController,
        (code, _) => EnvelopeContent::Refused(code),
    }
}

/// Returns a connection that represents the client of an envelope received `through` a broker's connection, or `None`
/// if the client's principal or address is malformed.
pub fn client_connection(id: u64, through: &Connection, request: &EnvelopeRequest) -> Option<Arc<Connection>> {
    let mut connection = enveloped_client(through, request)?;
    connection.id = id;
    connection.controller = true;
    connection.forwarded = true;
    Some(Arc::new(connection))
}

/// The client that an envelope names, as if it were connected to the listener of `through`.
pub(crate) fn enveloped_client(through: &Connection, request: &EnvelopeRequest) -> Option<Connection> {
    let address = match request.client_host_address.len() {
        4 => IpAddr::from(<[u8; 4]>::try_from(&request.client_host_address[..]).ok()?),
        16 => IpAddr::from(<[u8; 16]>::try_from(&request.client_host_address[..]).ok()?),
        _ => return None,
    };
    let peer = SocketAddr::new(address, through.peer.port());
    let connection = Connection::new(through.id, Arc::clone(&through.listener), false, peer);
    if let Some(principal) = &request.request_principal {
        connection.authenticated(Principal::decode(principal)?);
    }
    Some(connection)
}

/// The envelope of a client's request; `frame` is its header and body.
pub(crate) fn envelope(frame: Bytes, principal: &Principal, address: IpAddr) -> EnvelopeRequest {
    EnvelopeRequest::default()
        .with_request_data(frame)
        .with_request_principal(Some(principal.encode()))
        .with_client_host_address(host_address(address))
}

fn host_address(address: IpAddr) -> Bytes {
    match address.to_canonical() {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn through() -> Connection {
        Connection::new(1, "CONTROLLER".into(), true, "10.0.0.9:1000".parse().unwrap())
    }

    fn envelope(user: &str, address: &[u8]) -> EnvelopeRequest {
        EnvelopeRequest::default()
            .with_request_principal(Some(Principal::user(user).encode()))
            .with_client_host_address(Bytes::copy_from_slice(address))
    }

    #[test]
    fn the_controller_sees_the_principal_and_address_of_the_client() {
        let client = client_connection(7, &through(), &envelope("żółw", &[127, 0, 0, 1])).unwrap();
        assert_eq!(
            (&*client.principal(), client.peer.ip().to_string()),
            (&Principal::user("żółw"), "127.0.0.1".to_owned())
        );
        assert!(client.controller && client.forwarded && !through().forwarded);
    }

    #[test]
    fn malformed_principals_and_addresses_are_refused() {
        assert!(client_connection(7, &through(), &envelope("a", &[127, 0, 0])).is_none());
        let no_principal = envelope("a", &[127, 0, 0, 1]).with_request_principal(Some(Bytes::from_static(b"a")));
        assert!(client_connection(7, &through(), &no_principal).is_none());
    }
}
