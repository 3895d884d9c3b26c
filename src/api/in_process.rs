//! The transport for a client that runs inside the broker and acts as a given principal, such as a user of an HTTP
//! service.
//!
//! Requests for this broker go through [`dispatch`], and requests for another broker are sent in an envelope
//! (`broker_envelope`). Either way, they are subject to the ACLs and quotas of a client on the inter-broker listener.
//!
//! Invariants: a throttled client is not served by that broker until its throttle time has passed (KIP-219), even if
//! its callers stop waiting. Requests for one broker are handled in order. Envelopes are sent only to addresses in the
//! metadata image. A client keeps no resources of a stopped broker open.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use kafka_protocol::protocol::{Decodable, Request};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::{Connection, Services};
use crate::dispatch::dispatch;
use crate::{admin, broker_envelope, forward};
use ottla_admin::framing::ADMIN_API;
use ottla_base::env::low_priority::spawn_at_same_priority;
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_broker::image_routes::{ImageRoutes, address_of};
use ottla_broker::principal::Principal;
use ottla_client::{
    Address, BrokerAddress, ClientError, Destination, EncodedRequest, KafkaClient, PeerRequestError, Refusal, Routes,
    Transport,
};
use ottla_wire::header::{self, WireRequestHeader};
use ottla_wire::reply::{Response, ResponseContext};

/// The bit that is set in the connection IDs of in-process clients. Listeners number their connections from zero.
const IN_PROCESS_ID: u64 = 1 << 63;
/// The minimum time to wait for the response to an envelope, which is needed for its throttle time.
const ENVELOPE_TIMEOUT_MIN: Duration = Duration::from_secs(30);

/// Creates a client of this cluster with the permissions and quotas of `principal` at `address`. The caller must have
/// authenticated the principal.
///
/// The client is throttled like a single connection to each broker, so keep it for as long as its user is active. It
/// has no persistent connection to other brokers, so share sessions and client telemetry do not work there. `acks=0` is
/// rejected.
pub fn in_process_client(
    services: &Arc<Services>,
    principal: Principal,
    address: SocketAddr,
    client_id: &str,
) -> KafkaClient {
    let env = &services.env;
    let node = services.node;
    let listener = services.config.load().inter_broker_listener();
    let mut connection = Connection::new(env.random_u64() | IN_PROCESS_ID, listener.as_str().into(), false, address);
    connection.is_in_process = true;
    connection.authenticated(principal);
    // The broker ID alone determines that a request is handled in-process, so the address can be a placeholder.
    let unregistered = BrokerAddress { id: Some(node), address: Address { host: "localhost".into(), port: 0 } };
    let here = address_of(&services.metadata.image(), &listener, node).unwrap_or(unregistered);
    let routes = WeakRoutes(Arc::downgrade(services));
    let transport = DispatchTransport {
        env: env.clone(),
        node,
        services: Arc::downgrade(services),
        connection: Arc::new(connection),
        client_id: client_id.into(),
        turn: Arc::default(),
        envelopes: KafkaClient::routed_by(routes, services.connector.clone(), broker_envelope::CLIENT_ID),
        remote_locks: Mutex::default(),
    };
    // The client learns its routes from Metadata requests rather than from the image, so that it sees only what its
    // principal is authorized to see.
    KafkaClient::over(transport, vec![here])
}

struct DispatchTransport {
    env: Env,
    node: BrokerId,
    services: Weak<Services>,
    /// The client's connection as seen by the handlers on this broker.
    connection: Arc<Connection>,
    client_id: Arc<str>,
    /// Held while a request is dispatched locally. Waiters acquire it in FIFO order.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Connections dedicated to this client, so that its waiting fetches do not delay other clients.
    envelopes: KafkaClient,
    remote_locks: Mutex<BTreeMap<BrokerId, RemoteSendLock>>,
}

/// Held while an envelope to one broker is in flight. It stores when the throttle time last reported by that broker
/// ends.
type RemoteSendLock = Arc<tokio::sync::Mutex<Option<Instant>>>;

/// Resolves routes through a weak reference to the broker, so it works only while the broker runs. A strong reference
/// to the metadata would keep its directory locked.
struct WeakRoutes(Weak<Services>);

const STOPPED: &str = "the broker has stopped";

impl Routes for WeakRoutes {
    fn find<'a>(&'a self, to: Destination<'a>, timeout: Duration) -> BoxFuture<'a, Result<BrokerAddress, ClientError>> {
        Box::pin(async move {
            let stopped = || ClientError::Unavailable { code: ErrorCode::BrokerNotAvailable, why: STOPPED.into() };
            let services = self.0.upgrade().ok_or_else(stopped)?;
            let listener = services.config.load().inter_broker_listener();
            ImageRoutes { node: services.node, metadata: services.metadata.clone(), listener }.find(to, timeout).await
        })
    }
}

impl Transport for DispatchTransport {
    fn env(&self) -> &Env {
        &self.env
    }

    fn send<'a>(
        &'a self,
        broker: &'a BrokerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, ClientError>> {
        Box::pin(async move {
            let EncodedRequest { api_key, version, body } = request;
            let is_unanswered = |produce: ProduceRequest| produce.acks == 0;
            if api_key == ProduceRequest::KEY && Decodable::decode(&mut body.clone(), version).is_ok_and(is_unanswered)
            {
                return Err(ClientError::Invalid(
                    "acks=0 is not supported for the broker's built-in producer: use acks=1 or acks=all".into(),
                ));
            }
            let head =
                WireRequestHeader { api_key, version, correlation_id: 0, client_id: Arc::clone(&self.client_id) };
            let mut frame = BytesMut::new();
            header::put_request(&mut frame, &head);
            frame.extend_from_slice(&body);
            let failed = |failure| ClientError::NoResponse { broker: broker.clone(), api: api_key, failure };
            let unanswered = |why: &str| failed(PeerRequestError::Unanswered(format!("{}: {why}", broker.address)));
            let exchange = async {
                match broker.id.filter(|id| *id != self.node) {
                    _ if self.env.has_ended() => Err(failed(PeerRequestError::NotSent(STOPPED.into()))),
                    Some(other) => {
                        let sent = self.send_envelope(other, head.clone(), frame.freeze(), timeout).await;
                        sent.unwrap_or_else(|| Err(unanswered(STOPPED)))
                    }
                    None => self.dispatch_locally(api_key, frame.freeze()).await.map_err(failed),
                }
            };
            let response =
                self.env.timeout(timeout, exchange).await.ok_or_else(|| unanswered("request timed out"))??;
            let parsed = header::parse_response(&response, api_key, version);
            parsed.map(|(_, body)| body).map_err(|malformed| unanswered(&malformed.to_string()))
        })
    }
}

impl DispatchTransport {
    /// Dispatches a request on this broker. Returns the header and body of its response.
    async fn dispatch_locally(&self, api_key: i16, frame: Bytes) -> Result<Bytes, PeerRequestError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        while let Some(until) = self.connection.throttled_until.get(|| self.env.now()) {
            self.env.sleep_until(until).await;
        }
        let services = self.services.upgrade().filter(|_| !self.env.has_ended());
        let services = services.ok_or_else(|| PeerRequestError::NotSent(STOPPED.into()))?;
        let bytes_max = services.config.load().broker().socket_request_max_bytes;
        if frame.len() > usize::try_from(bytes_max).unwrap_or(0) {
            let why = format!("a request of {} bytes exceeds socket.request.max.bytes", frame.len());
            return Err(PeerRequestError::NotSent(why));
        }
        let connection = Arc::clone(&self.connection);
        let task = Box::pin(async move {
            let _turn = turn;
            dispatch(services, connection, frame).await
        });
        // Metadata costs CPU for every partition and holds no lock, so it need not compete with Kafka clients.
        let is_metadata = api_key == MetadataRequest::KEY;
        let outcome = if is_metadata { spawn_at_same_priority(&self.env, task) } else { self.env.spawn(task) };
        let response = match outcome.await {
            Ok(outcome) => outcome.response().await,
            Err(_) => None,
        };
        let closed = || PeerRequestError::Unanswered("the broker sent no response; see the broker log".into());
        response.map(|response| response.without_size()).ok_or_else(closed)
    }

    /// Sends a request to another broker in an envelope. Returns the header and body of its response, or `None` if this
    /// broker stops.
    async fn send_envelope(
        &self,
        broker: BrokerId,
        head: WireRequestHeader,
        frame: Bytes,
        timeout: Duration,
    ) -> Option<Result<Bytes, ClientError>> {
        let turn = Arc::clone(self.remote_locks.lock().entry(broker).or_default());
        let mut throttled_until = turn.lock_owned().await;
        if let Some(until) = *throttled_until {
            self.env.sleep_until(until).await;
        }
        let principal = self.connection.principal();
        let envelope = forward::envelope(frame, &principal, self.connection.peer.ip());
        let envelopes = self.envelopes.with_request_timeout(timeout.max(ENVELOPE_TIMEOUT_MIN));
        // A separate task reads the throttle time, because the caller may stop waiting.
        let exchange = self.env.spawn(async move {
            // The version is negotiated, so that the error is explicit if a broker does not support envelopes.
            let response = envelopes.attempt(Destination::Node(broker), 0..=0, &envelope, |response| {
                Refusal::check(response.error_code, format_args!("request from {principal}"))?;
                Ok(response.response_data.unwrap_or_default())
            });
            let response = response.await?;
            let wait_ms = match head.api_key {
                ADMIN_API => admin::throttle_time(&response),
                _ => Response::forwarded(response.clone()).throttle_time(ResponseContext::from(&head)),
            };
            let wait = u64::try_from(wait_ms).ok().filter(|wait_ms| *wait_ms > 0).map(Duration::from_millis);
            *throttled_until = wait.map(|wait| envelopes.env().now() + wait);
            Ok(response)
        });
        exchange.await.ok()
    }
}
