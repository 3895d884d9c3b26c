//! The transport of a client that lives in the broker and acts as a given principal, such as a user of an HTTP service.
//!
//! Requests for this broker go through [`dispatch`], and those for another broker in an envelope (`broker_envelope`).
//! Either way they meet the ACLs and quotas of a client on the inter-broker listener.
//!
//! Invariants: a throttled client is not served by that broker until its throttle time has passed (KIP-219). Requests
//! for this broker are dispatched in their order, and a handler is not cancelled with its caller. Envelopes go only to
//! addresses in the metadata image.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::{Connection, Services};
use crate::dispatch::dispatch;
use crate::{broker_envelope, forward};
use ottla_base::env::{BoxFuture, Env};
use ottla_base::ids::BrokerId;
use ottla_broker::image_routes::{ImageRoutes, address_of};
use ottla_broker::principal::Principal;
use ottla_client::{
    Address, BrokerAddress, ClientError, Destination, EncodedRequest, KafkaClient, PeerFailed, Refusal, Transport,
};
use ottla_wire::header::{self, RequestHead};
use ottla_wire::reply::{Response, ResponseTo};

/// Set in the connection ids of in-process clients; the listeners count theirs from zero.
const IN_PROCESS_ID: u64 = 1 << 63;

/// A client of this cluster with the rights and quotas of `principal` at `address`. The caller has authenticated it.
///
/// The client is throttled as one connection to each broker is, so keep it for as long as its user is active. It has no
/// lasting connection to other brokers: share sessions and client telemetry do not work there, nor `acks=0` anywhere.
pub fn in_process_client(
    services: &Arc<Services>,
    principal: Principal,
    address: SocketAddr,
    client_id: &str,
) -> KafkaClient {
    let (env, node, listener) = (&services.env, services.node, services.config.load().inter_broker_listener());
    let connection = Connection::new(env.random_u64() | IN_PROCESS_ID, listener.as_str().into(), false, address);
    connection.authenticated(principal);
    // Only the id decides that a request stays in the process.
    let unregistered = BrokerAddress { id: Some(node), address: Address { host: "localhost".into(), port: 0 } };
    let here = address_of(&services.metadata.image(), &listener, node).unwrap_or(unregistered);
    let routes = ImageRoutes { node, metadata: services.metadata.clone(), listener };
    let transport = DispatchTransport {
        env: env.clone(),
        node,
        services: Arc::downgrade(services),
        connection: Arc::new(connection),
        client_id: client_id.into(),
        turn: Arc::default(),
        envelopes: KafkaClient::routed_by(routes, services.connector.clone(), broker_envelope::CLIENT_ID),
        throttled_until: Mutex::default(),
    };
    // It learns its routes from Metadata requests, not from the image, so that it sees only what its principal may.
    KafkaClient::over(transport, vec![here])
}

struct DispatchTransport {
    env: Env,
    node: BrokerId,
    services: Weak<Services>,
    /// What handlers on this broker see of the client.
    connection: Arc<Connection>,
    client_id: Arc<str>,
    /// Held while a request is dispatched here; waiters get it in their order.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Connections of this client alone, so that its waiting fetches delay no other client.
    envelopes: KafkaClient,
    /// The end of the throttle time that each other broker has named.
    throttled_until: Mutex<BTreeMap<BrokerId, Instant>>,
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
            let head = RequestHead { api_key, version, correlation_id: 0, client_id: Arc::clone(&self.client_id) };
            let mut frame = BytesMut::new();
            header::put_request(&mut frame, &head);
            frame.extend_from_slice(&body);
            let failed = |failure| ClientError::NoResponse { broker: broker.clone(), api: api_key, failure };
            let unanswered = |why: &str| failed(PeerFailed::Unanswered(format!("{}: {why}", broker.address)));
            let exchange = async {
                match broker.id.filter(|id| *id != self.node) {
                    Some(other) => self.send_envelope(other, &head, frame.freeze(), timeout).await,
                    None => self.dispatch_here(frame.freeze()).await.map_err(failed),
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
    /// Has this broker handle a request. Returns the header and body of its response.
    async fn dispatch_here(&self, frame: Bytes) -> Result<Bytes, PeerFailed> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        while let Some(until) = self.connection.throttled_until.get(|| self.env.now()) {
            self.env.sleep_until(until).await;
        }
        let services = self.services.upgrade().filter(|_| !self.env.has_ended());
        let services = services.ok_or_else(|| PeerFailed::NotSent("the broker has stopped".into()))?;
        let bytes_max = services.config.load().broker().socket_request_max_bytes;
        if frame.len() > usize::try_from(bytes_max).unwrap_or(0) {
            let why = format!("a request of {} bytes exceeds socket.request.max.bytes", frame.len());
            return Err(PeerFailed::NotSent(why));
        }
        let connection = Arc::clone(&self.connection);
        let outcome = self.env.spawn(async move {
            let _turn = turn;
            dispatch(services, connection, frame).await
        });
        let response = match outcome.await {
            Ok(outcome) => outcome.response().await,
            Err(_) => None,
        };
        let closed = || PeerFailed::Unanswered("the broker sent no response; its log says why".into());
        response.map(|response| response.without_size()).ok_or_else(closed)
    }

    /// Has another broker handle a request. Returns the header and body of its response.
    async fn send_envelope(
        &self,
        broker: BrokerId,
        head: &RequestHead,
        frame: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let throttled_until = self.throttled_until.lock().get(&broker).copied();
        if let Some(until) = throttled_until.filter(|until| *until > self.env.now()) {
            self.env.sleep_until(until).await;
        }
        let principal = self.connection.principal();
        let envelope = forward::envelope(frame, &principal, self.connection.peer.ip());
        // The version is negotiated, so that a broker which takes no envelopes is named as such.
        let envelopes = self.envelopes.with_request_timeout(timeout);
        let response = envelopes.attempt(Destination::Node(broker), 0..=0, &envelope, |response| {
            Refusal::check(response.error_code, format_args!("the request of {principal}"))?;
            Ok(response.response_data.unwrap_or_default())
        });
        let response = response.await?;
        if let Ok(wait_ms @ 1..) =
            u64::try_from(Response::forwarded(response.clone()).throttle_time(ResponseTo::from(head)))
        {
            let until = self.env.now() + Duration::from_millis(wait_ms);
            let mut throttled = self.throttled_until.lock();
            throttled.entry(broker).and_modify(|known| *known = until.max(*known)).or_insert(until);
        }
        Ok(response)
    }
}
