//! Connections to other nodes. A connection is opened on demand, pipelines requests, and is reopened after a failure.
//!
//! One task owns each connection, and receives requests through a bounded queue. Responses arrive in request order, as
//! the Kafka protocol guarantees. As in Kafka's clients, a request that times out closes the connection, so that later
//! requests do not wait behind it. Slow requests, such as fetches, and latency-sensitive ones, such as heartbeats,
//! therefore need a separate [`Peer`] each.
//!
//! Other modules:
//! * `login`, `tokens` and `kerberos`: SASL authentication, OAUTHBEARER tokens and Kerberos tickets.
//! * `web` and `kubernetes`: HTTP requests to identity providers, schema registries, Kafka Connect and Kubernetes.
//!
//! Invariants:
//! * Every call returns by its deadline.
//! * At most `IN_FLIGHT_MAX` requests are in flight, and at most as many are queued.
//! * The lengths in a response are validated before it is decoded.
//! * Memory for a response is allocated only as its bytes arrive.
//!
//! Test suites in `compat-tests`: `cluster`, `restarts`, `chaos`, `upgrade`.

pub mod kerberos;
pub mod kubernetes;
mod login;
pub mod tokens;
pub mod web;

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt, WriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use ottla_base::env::{BoxFuture, Duplex, Env};
use ottla_security::aws_iam::IamLoginError;
use ottla_security::listeners::{OutgoingLogin, OutgoingSecurity, outgoing_login};
use ottla_wire::frame::{FrameBuffer, InvalidFrameSize, SIZE_BYTES};
use ottla_wire::header::{self, WireRequestHeader};
use ottla_wire::{bridge, guard, schema};

/// The maximum number of requests in flight on one connection. The queue holds as many again, and further callers wait
/// for space in it.
const IN_FLIGHT_MAX: usize = 64;

/// The largest response: a snapshot or a fetch of the largest batches.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// Outgoing requests are buffered up to this size while the socket is not writable.
const OUTGOING_BYTES: usize = 1 << 20;

ottla_base::message_error! {
    /// Why a message could not be encoded or decoded.
    pub struct PeerCodecError;
}

/// Where a node listens.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Marks the failure of a connection to a web server. [`PeerRequestError`] is exported, and holds only text.
pub const HTTP_PORT: &str = "this port serves HTTP, not the Kafka protocol";

/// Why a request has no response, in a sentence for the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerRequestError {
    /// The request was not sent, so it had no effect.
    NotSent(String),
    /// The request was sent and may take effect.
    Unanswered(String),
}

impl fmt::Display for PeerRequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (PeerRequestError::NotSent(why) | PeerRequestError::Unanswered(why)) = self;
        f.write_str(why)
    }
}

impl std::error::Error for PeerRequestError {}

/// Opens and authenticates all connections to other nodes of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Connector {
    env: Env,
    security: Arc<OutgoingSecurity>,
    signer: Option<Arc<dyn SaslMessageSigner>>,
}

/// Creates the single message of a SASL authentication, once for each connection.
pub trait SaslMessageSigner: Send + Sync {
    fn mechanism(&self) -> &'static str;
    fn message<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<u8>, IamLoginError>>;
}

/// Returns a connector that authenticates with `signer`.
pub fn with_signer(connector: Connector, signer: Arc<dyn SaslMessageSigner>) -> Connector {
    Connector { signer: Some(signer), ..connector }
}

/// A connection, and the lifetime of its SASL session if that is limited.
type OpenedConnection = (Box<dyn Duplex>, Option<Duration>);

impl Connector {
    /// Creates a connector for listeners with these security settings.
    pub fn new(env: &Env, security: &OutgoingSecurity) -> Connector {
        Connector { env: env.clone(), security: Arc::new(security.clone()), signer: None }
    }

    /// Connects without encryption and authentication, as to listeners of the protocol PLAINTEXT.
    pub fn plaintext(env: &Env) -> Connector {
        Connector::new(env, &OutgoingSecurity::default())
    }

    /// A handle on a connection to `address`, which is opened by the first call.
    pub fn peer(&self, address: Address, client_id: &str) -> Peer {
        let (calls, queue) = mpsc::channel(IN_FLIGHT_MAX);
        let address = Arc::new(address);
        let was_rejected = Arc::new(AtomicBool::new(false));
        let link = PeerConnection {
            connector: self.clone(),
            address: address.clone(),
            client_id: client_id.into(),
            queue,
            next_id: 0,
            was_rejected: was_rejected.clone(),
        };
        self.env.spawn(link.run());
        Peer { env: self.env.clone(), address, calls, was_rejected }
    }

    /// The clock, randomness and task spawner of the connecting process.
    pub fn env(&self) -> &Env {
        &self.env
    }

    /// Opens a connection on which requests can be sent.
    pub async fn open(&self, address: &Address) -> io::Result<Box<dyn Duplex>> {
        Ok(self.open_for(address).await?.0)
    }

    /// Opens a connection, and returns it with the lifetime of its SASL session.
    fn open_for<'a>(&'a self, address: &'a Address) -> BoxFuture<'a, io::Result<OpenedConnection>> {
        Box::pin(async move {
            let mut stream = self.env.net().connect(&address.host, address.port).await?;
            if let Some(tls) = &self.security.tls {
                stream = tls.connect(&address.host, stream).await?;
            }
            let session = match (&self.signer, outgoing_login(&self.security)) {
                (Some(signer), _) => login::authenticate_signed(&mut *stream, &**signer, &address.host).await?,
                (None, Some(OutgoingLogin::Base(base))) => login::log_in(&self.env, &mut *stream, &base).await?,
                (None, Some(OutgoingLogin::Kerberos(client))) => {
                    login::authenticate_kerberos(&self.env, &mut *stream, &client, &address.host).await?
                }
                (None, None) => None,
            };
            Ok((stream, session))
        })
    }
}

/// A connection to one address. Cheap to clone; dropping the last handle closes the connection.
#[derive(Clone)]
pub struct Peer {
    env: Env,
    address: Arc<Address>,
    calls: mpsc::Sender<QueuedRequest>,
    was_rejected: Arc<AtomicBool>,
}

/// True if the last connection failed because one side did not accept the other's certificate or credentials.
pub fn was_rejected(peer: &Peer) -> bool {
    peer.was_rejected.load(Ordering::Relaxed)
}

/// A request in the queue of a connection.
struct QueuedRequest {
    api_key: i16,
    version: i16,
    body: Bytes,
    deadline: Instant,
    response: oneshot::Sender<Result<Bytes, PeerRequestError>>,
    /// The request is sent even though nothing waits for its response.
    is_one_way: bool,
}

impl Peer {
    /// The address that it connects to.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Sends a request and waits at most `deadline` for its response.
    pub async fn call<Q: Request>(
        &self,
        version: i16,
        request: &Q,
        deadline: Duration,
    ) -> Result<Q::Response, PeerRequestError> {
        let body = encode(version, request).map_err(|error| PeerRequestError::NotSent(error.into()))?;
        let response = self.call_raw(Q::KEY, version, body, deadline).await?;
        decode::<Q>(version, response).map_err(|why| {
            PeerRequestError::Unanswered(format!(
                "{}: cannot decode the response for API {}: {why}",
                self.address,
                Q::KEY
            ))
        })
    }

    /// Queues a request after earlier ones, and ignores its response. The request is dropped if the queue is full.
    pub fn post<Q: Request>(&self, version: i16, request: &Q, deadline: Duration) {
        let Ok(body) = encode(version, request) else { return };
        let deadline = self.env.now() + deadline;
        let response = oneshot::channel().0;
        let _ =
            self.calls.try_send(QueuedRequest { api_key: Q::KEY, version, body, deadline, response, is_one_way: true });
    }

    /// Sends an already encoded body and returns the response body, which has not been validated.
    pub async fn call_raw(
        &self,
        api_key: i16,
        version: i16,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, PeerRequestError> {
        let ended = || PeerRequestError::NotSent(format!("{}: this node is shutting down", self.address));
        let (response, receiver) = oneshot::channel();
        let deadline = self.env.now() + deadline;
        let call = QueuedRequest { api_key, version, body, deadline, response, is_one_way: false };
        let sent = tokio::select! {
            biased;
            sent = self.calls.send(call) => sent,
            () = self.env.sleep_until(deadline) => return Err(timed_out(&self.address, PeerRequestError::NotSent)),
        };
        sent.map_err(|_| ended())?;
        tokio::select! {
            biased;
            response = receiver => response.map_err(|_| ended())?,
            () = self.env.sleep_until(deadline) => Err(timed_out(&self.address, PeerRequestError::Unanswered)),
        }
    }
}

fn timed_out(address: &Address, failed: fn(String) -> PeerRequestError) -> PeerRequestError {
    failed(format!("{address}: request timed out"))
}

/// The body of a request of `version`. The error is a sentence for the log.
pub fn encode<Q: Request>(version: i16, request: &Q) -> Result<Bytes, PeerCodecError> {
    let known = bridge::via(Q::KEY, version);
    let mut body = BytesMut::new();
    request.encode(&mut body, known).map_err(|error| format!("API {} version {known}: {error}", Q::KEY))?;
    match (schema::request(Q::KEY, known), schema::request(Q::KEY, version)) {
        (Some(from), Some(to)) if known != version => {
            Ok(bridge::convert_body(from, to, &body).map_err(|malformed| malformed.to_string())?)
        }
        _ => Ok(body.freeze()),
    }
}

/// Validates and decodes the response body for a `Q` of `version`. The error is a sentence for the log.
pub fn decode<Q: Request>(version: i16, body: Bytes) -> Result<Q::Response, PeerCodecError> {
    let shape = schema::response(Q::KEY, version).ok_or("unknown API version")?;
    guard::walk_response(shape, &body).map_err(|malformed| malformed.to_string())?;
    let known = bridge::via(Q::KEY, version);
    let mut body = match schema::response(Q::KEY, known) {
        Some(older) if known != version => {
            bridge::convert_body(shape, older, &body).map_err(|malformed| malformed.to_string())?
        }
        _ => body,
    };
    Ok(Q::Response::decode(&mut body, known).map_err(|error| error.to_string())?)
}

/// The fraction of a SASL session's lifetime after which its connection is replaced by a new one.
const SESSION_RENEW_FRACTION: f64 = 0.85;

/// The task that owns a connection.
struct PeerConnection {
    connector: Connector,
    address: Arc<Address>,
    client_id: Arc<str>,
    queue: mpsc::Receiver<QueuedRequest>,
    next_id: i32,
    was_rejected: Arc<AtomicBool>,
}

/// A request that was sent and has no response yet.
struct InFlight {
    correlation_id: i32,
    api_key: i16,
    version: i16,
    deadline: Instant,
    response: oneshot::Sender<Result<Bytes, PeerRequestError>>,
}

impl PeerConnection {
    /// Runs until the last handle is dropped.
    async fn run(mut self) {
        while let Some(first) = self.queue.recv().await {
            match self.connect(first.deadline).await {
                Ok((stream, session)) => {
                    let mut in_flight = VecDeque::new();
                    let retires = session.and_then(|session| {
                        self.connector.env.now().checked_add(session.mul_f64(SESSION_RENEW_FRACTION))
                    });
                    let ended = self.serve(stream, retires, first, &mut in_flight).await;
                    let Some(why) = ended else { return };
                    tracing::debug!(peer = %self.address, why, "node disconnected");
                    for call in in_flight {
                        // The caller may have given up.
                        let why = format!("{}: {why}", self.address);
                        let _ = call.response.send(Err(PeerRequestError::Unanswered(why)));
                    }
                }
                Err(why) => self.fail_all(first, &why),
            }
        }
    }

    async fn connect(&self, deadline: Instant) -> Result<OpenedConnection, String> {
        self.was_rejected.store(false, Ordering::Relaxed);
        let timeout = deadline.saturating_duration_since(self.connector.env.now());
        match self.connector.env.timeout(timeout, self.connector.open_for(&self.address)).await {
            None => Err("connection setup timed out".into()),
            Some(connected) => connected.map_err(|failure| self.note(&failure)),
        }
    }

    /// Records whether TLS or SASL caused `failure`, and returns its text.
    fn note(&self, failure: &io::Error) -> String {
        let is_rejection = matches!(failure.kind(), io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied);
        self.was_rejected.store(is_rejection && failure.raw_os_error().is_none(), Ordering::Relaxed);
        failure.to_string()
    }

    /// Fails `first` and all requests that wait for the same connection.
    fn fail_all(&mut self, first: QueuedRequest, why: &str) {
        tracing::debug!(peer = %self.address, why, "connection to node could not be established");
        let mut next = Some(first);
        while let Some(call) = next {
            let why = format!("{}: {why}", self.address);
            // The caller may have given up.
            let _ = call.response.send(Err(PeerRequestError::NotSent(why)));
            next = self.queue.try_recv().ok();
        }
    }

    /// Sends requests and receives responses until the connection fails, and returns the reason; `None` after the last
    /// handle was dropped. Nothing more is sent after `retires`, because the other side would react by closing the
    /// connection.
    async fn serve(
        &mut self,
        stream: Box<dyn Duplex>,
        retires: Option<Instant>,
        first: QueuedRequest,
        in_flight: &mut VecDeque<InFlight>,
    ) -> Option<String> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut incoming = FrameBuffer::new();
        let mut outgoing = BytesMut::new();
        let env = self.connector.env.clone();
        self.send(first, &mut outgoing, in_flight);
        let mut flushed = true;
        loop {
            let growth = incoming.growth();
            let deadline = in_flight.iter().map(|call| call.deadline).min();
            let is_retired = retires.is_some_and(|retires| env.now() >= retires);
            if is_retired && in_flight.is_empty() {
                return Some("the SASL session is about to expire".into());
            }
            let has_room = !is_retired && in_flight.len() < IN_FLIGHT_MAX && outgoing.len() < OUTGOING_BYTES;
            let mut room = incoming.room(growth);
            tokio::select! {
                biased;
                read = reader.read_buf(&mut room) => match read {
                    Ok(0) => return Some("connection closed by peer".into()),
                    Ok(count) => {
                        incoming.arrived(count, growth);
                        if let Err(why) = receive(&mut incoming, in_flight) {
                            return Some(why);
                        }
                    }
                    Err(failure) => return Some(self.note(&failure)),
                },
                written = write(&mut writer, &mut outgoing), if !flushed || outgoing.has_remaining() => match written {
                    Ok(done) => flushed = done,
                    Err(failure) => return Some(self.note(&failure)),
                },
                () = env.sleep_until(deadline.unwrap_or_else(|| env.now())), if deadline.is_some() => {
                    return Some("request timed out".into());
                }
                () = env.sleep_until(retires.unwrap_or_else(|| env.now())), if retires.is_some() && !is_retired => {}
                call = self.queue.recv(), if has_room => self.send(call?, &mut outgoing, in_flight),
            }
        }
    }

    fn send(&mut self, call: QueuedRequest, outgoing: &mut BytesMut, in_flight: &mut VecDeque<InFlight>) {
        let QueuedRequest { api_key, version, body, deadline, response, is_one_way } = call;
        if deadline <= self.connector.env.now() || (response.is_closed() && !is_one_way) {
            let _ = response.send(Err(timed_out(&self.address, PeerRequestError::NotSent)));
            return;
        }
        self.next_id = self.next_id.wrapping_add(1);
        let correlation_id = self.next_id;
        let head = WireRequestHeader { api_key, version, correlation_id, client_id: self.client_id.clone() };
        let start = outgoing.len();
        outgoing.put_i32(0);
        header::put_request(outgoing, &head);
        outgoing.extend_from_slice(&body);
        let Ok(size) = i32::try_from(outgoing.len() - start - SIZE_BYTES) else {
            outgoing.truncate(start);
            let why = format!("{}: a request of {} bytes is too large", self.address, body.len());
            let _ = response.send(Err(PeerRequestError::NotSent(why)));
            return;
        };
        outgoing[start..start + SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
        in_flight.push_back(InFlight { correlation_id, api_key, version, deadline, response });
    }
}

/// Writes buffered data, or flushes if there is none. Returns true if it flushed.
async fn write(writer: &mut WriteHalf<Box<dyn Duplex>>, outgoing: &mut BytesMut) -> io::Result<bool> {
    if !outgoing.has_remaining() {
        return writer.flush().await.map(|()| true);
    }
    writer.write_buf(outgoing).await.map(|_| false)
}

fn invalid_response(InvalidFrameSize { size }: InvalidFrameSize) -> String {
    match &size.to_be_bytes() {
        b"HTTP" => HTTP_PORT.to_owned(),
        _ => format!("response size {size} is invalid or too large"),
    }
}

/// Completes the requests whose responses have arrived.
fn receive(incoming: &mut FrameBuffer, in_flight: &mut VecDeque<InFlight>) -> Result<(), String> {
    while let Some(frame) = incoming.take(RESPONSE_BYTES_MAX).map_err(invalid_response)? {
        let call = in_flight.front().ok_or("received a response with no request in flight")?;
        let parsed = header::parse_response(&frame, call.api_key, call.version);
        let (correlation_id, body) = parsed.map_err(|malformed| format!("malformed response header: {malformed}"))?;
        if correlation_id != call.correlation_id {
            return Err(format!(
                "correlation ID of the response ({correlation_id}) does not match the request ({})",
                call.correlation_id
            ));
        }
        if let Some(call) = in_flight.pop_front() {
            // The caller may have given up.
            let _ = call.response.send(Ok(body));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, BrokerHeartbeatRequest};
    use kafka_protocol::protocol::Encodable;

    use super::*;
    use ottla_base::env::memory::MemoryNetwork;
    use ottla_wire::PRIVATE_API;

    const DEADLINE: Duration = Duration::from_secs(1);

    /// A node that responds to each request with what `response` makes of it; `None` keeps silent.
    struct Node {
        network: MemoryNetwork,
        env: Env,
        connections: Arc<AtomicUsize>,
    }

    impl Node {
        async fn start(response: fn(&WireRequestHeader, &Bytes) -> Option<Bytes>) -> Node {
            let network = MemoryNetwork::new();
            let env = Env::simulated(1, 0, network.host("server"));
            let listener = env.net().bind("", 1).await.unwrap();
            let connections = Arc::new(AtomicUsize::new(0));
            let spawner = env.clone();
            let count = connections.clone();
            env.spawn(async move {
                loop {
                    let (stream, _) = listener.accept().await.unwrap();
                    count.fetch_add(1, Ordering::Relaxed);
                    spawner.spawn(serve(stream, response));
                }
            });
            Node { network, env, connections }
        }

        fn peer(&self) -> Peer {
            let env = Env::simulated(2, 0, self.network.host("client"));
            Connector::plaintext(&env).peer(Address { host: "server".into(), port: 1 }, "me")
        }

        fn connections(&self) -> usize {
            self.connections.load(Ordering::Relaxed)
        }
    }

    async fn serve(mut stream: Box<dyn Duplex>, response: fn(&WireRequestHeader, &Bytes) -> Option<Bytes>) {
        let mut incoming = FrameBuffer::new();
        while stream.read_buf(&mut incoming.room(1000)).await.is_ok_and(|count| count > 0) {
            while let Some(frame) = incoming.take(1 << 20).unwrap() {
                let (head, body) = header::parse(&frame).unwrap();
                let Some(body) = response(&head, &body) else { continue };
                let mut out = BytesMut::new();
                header::put_response(&mut out, head.api_key, head.version, head.correlation_id);
                let size = (out.len() + body.len()) as i32;
                let frame = [&size.to_be_bytes()[..], &out, &body].concat();
                stream.write_all(&frame).await.unwrap();
            }
        }
    }

    fn may_take_effect(failed: &PeerRequestError) -> bool {
        matches!(failed, PeerRequestError::Unanswered(_))
    }

    async fn raw(peer: &Peer, body: &'static [u8]) -> Result<Bytes, PeerRequestError> {
        peer.call_raw(PRIVATE_API, 0, Bytes::from_static(body), DEADLINE).await
    }

    #[tokio::test(start_paused = true)]
    async fn requests_share_one_connection_and_get_their_own_responses() {
        let node = Node::start(|_, body| Some(body.clone())).await;
        let peer = node.peer();
        assert_eq!(node.connections(), 0, "nothing was called");
        let calls = (0..200u8).map(|n| peer.call_raw(PRIVATE_API, 0, Bytes::from(vec![n; 1 + n as usize]), DEADLINE));
        for (n, response) in futures_util::future::join_all(calls).await.into_iter().enumerate() {
            assert_eq!(response.unwrap(), vec![n as u8; 1 + n]);
        }
        assert_eq!(node.connections(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_malformed_response_is_refused() {
        let node = Node::start(|head, body| {
            assert_eq!((head.api_key, &*head.client_id), (18, "me"));
            if head.version == 3 {
                assert!(guard::walk(schema::request(18, 3).unwrap(), body).is_ok());
                let mut out = BytesMut::new();
                ApiVersionsResponse::default().with_throttle_time_ms(7).encode(&mut out, 3).unwrap();
                return Some(out.freeze());
            }
            // An array of two thousand million elements in eight bytes.
            Some(Bytes::from_static(&[0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0]))
        })
        .await;
        let peer = node.peer();
        let response = peer.call(3, &ApiVersionsRequest::default(), DEADLINE).await.unwrap();
        assert_eq!(response.throttle_time_ms, 7);
        let failed = peer.call(0, &ApiVersionsRequest::default(), DEADLINE).await.unwrap_err();
        assert!(may_take_effect(&failed) && failed.to_string().contains("array length exceeds"), "{failed}");
        let failed = peer.call(-1, &BrokerHeartbeatRequest::default(), DEADLINE).await.unwrap_err();
        assert!(!may_take_effect(&failed), "{failed}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_closes_the_connection() {
        let node = Node::start(|_, body| (body[0] != b's').then(|| body.clone())).await;
        let peer = node.peer();
        let began = node.env.now();
        let (silent, behind) = tokio::join!(raw(&peer, b"s"), raw(&peer, b"s"));
        assert_eq!(node.env.now() - began, DEADLINE);
        assert!(may_take_effect(&silent.unwrap_err()) && may_take_effect(&behind.unwrap_err()));
        assert_eq!(raw(&peer, b"x").await.unwrap(), &b"x"[..]);
        assert_eq!(node.connections(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_connection_fails_at_once_and_a_cut_network_at_the_deadline() {
        let node = Node::start(|_, body| Some(body.clone())).await;
        let env = Env::simulated(2, 0, node.network.host("client"));
        let refused = Connector::plaintext(&env).peer(Address { host: "server".into(), port: 2 }, "me");
        let began = env.now();
        assert!(!may_take_effect(&raw(&refused, b"x").await.unwrap_err()));
        assert_eq!(env.now(), began);

        let peer = node.peer();
        assert!(raw(&peer, b"x").await.is_ok());
        node.network.cut("client", "server");
        assert!(may_take_effect(&raw(&peer, b"x").await.unwrap_err()));
        assert!(raw(&node.peer(), b"x").await.is_err());
        assert_eq!(env.now() - began, 2 * DEADLINE);
        node.network.heal();
        assert!(raw(&peer, b"x").await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn dropping_the_last_handle_closes_the_connection() {
        let node = Node::start(|_, body| Some(body.clone())).await;
        let peer = node.peer();
        let other = peer.clone();
        drop(peer);
        assert!(raw(&other, b"x").await.is_ok());
        let calls = other.calls.downgrade();
        drop(other);
        Env::real().sleep(DEADLINE).await;
        assert!(calls.upgrade().is_none());
    }

    #[test]
    fn ipv6_addresses_are_shown_in_brackets() {
        let display = |host: &str| Address { host: host.into(), port: 9093 }.to_string();
        assert_eq!(display("kafka-1"), "kafka-1:9093");
        assert_eq!(display("::1"), "[::1]:9093");
    }
}
