//! The HTTP/1.1 server behind every port: the services, the metrics listener, and the fault injection API of
//! `ottla dev`.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::body::{Body, Incoming};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinHandle;

use crate::connection::{ActivityTrackedStream, WebConnection, WebConnections};
use crate::memory::{HttpMemory, UNCOUNTED_BYTES};
use crate::request::{RequestBody, ServedRequest};
use crate::response::{WebError, WebResponse};
use ottla_base::env::{BoxFuture, Duplex, Env, Listener};

/// A connection's buffer size in each direction. The request line and headers must fit in it.
pub(crate) const BUFFER_BYTES_MAX: usize = 128 << 10;
/// The connection limit of a port without authentication.
const PLAIN_CONNECTIONS_MAX: usize = 128;
/// The delay after a failed accept; the process may have run out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a client may keep sending after the last response. Closing immediately would reset the connection, and the
/// client could not read why its request was rejected.
const LINGER: Duration = Duration::from_secs(2);
/// Limits for reading a body that its service has left unread.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
const DISCARDED_BYTES_MAX: usize = 1 << 20;

/// A request to a port without authentication.
pub type PlainRequest = ServedRequest<()>;

type ConnectionServer<'a> =
    dyn Fn(Box<dyn Duplex>, SocketAddr, Arc<WebConnection>) -> BoxFuture<'static, Result<(), String>> + Sync + 'a;

type TaskSpawner = fn(&Env, BoxFuture<'static, ()>) -> JoinHandle<()>;

/// Where the task of each connection runs, and the function that starts it.
#[derive(Clone, Copy)]
pub(crate) struct ConnectionSpawner<'a> {
    pub env: &'a Env,
    pub spawn: TaskSpawner,
}

/// An incoming request body. Shared by the request and the connection, which drains whatever the service left unread.
#[derive(Clone)]
pub(crate) struct IncomingBody(Arc<Mutex<Incoming>>);

/// Serves a port without TLS or authentication; never returns.
pub fn serve_plain(
    env: Env,
    socket: Box<dyn Listener>,
    respond: Arc<dyn Fn(PlainRequest) -> BoxFuture<'static, WebResponse> + Send + Sync>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let serve = |stream, _, connection: Arc<WebConnection>| {
            let env = env.clone();
            let respond = Arc::clone(&respond);
            Box::pin(async move {
                let stream =
                    Box::new(ActivityTrackedStream { first: None, stream, connection: Arc::clone(&connection) });
                let response = |head, body| {
                    let body = RequestBody::new(body, &HttpMemory::for_anonymous(&env), UNCOUNTED_BYTES);
                    match ServedRequest::new(head, body, (), false) {
                        Ok(request) => respond(request),
                        Err(error) => Box::pin(async move { WebResponse::new(400, "text/plain", error.message) }),
                    }
                };
                serve_http(&env, stream, &connection, &response).await
            }) as _
        };
        // At normal priority: liveness probes must get a response on a saturated node.
        let connections = WebConnections::new(PLAIN_CONNECTIONS_MAX);
        let spawner = ConnectionSpawner { env: &env, spawn: |env, task| env.spawn(task) };
        accept(spawner, &*socket, &connections, &|_| usize::MAX, &serve).await;
    })
}

/// Accepts connections, and runs `serve` for each until it closes, becomes idle or is evicted. Never returns.
pub(crate) async fn accept(
    ConnectionSpawner { env, spawn }: ConnectionSpawner<'_>,
    socket: &dyn Listener,
    connections: &Arc<WebConnections>,
    per_ip_max: &(dyn Fn(IpAddr) -> usize + Send + Sync),
    serve: &ConnectionServer<'_>,
) {
    for number in 0.. {
        let (stream, peer) = match socket.accept().await {
            Ok(accepted) => accepted,
            Err(failure) => {
                tracing::warn!(%failure, address = ?socket.local_addr().ok(), "error while accepting connection");
                env.sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let host = peer.ip().to_canonical();
        let Some(connection) = connections.admit(number, host, per_ip_max(host), env.now()) else {
            tracing::debug!(%peer, "HTTP connection closed: max.connections.per.ip reached");
            continue;
        };
        let served = serve(stream, peer, Arc::clone(&connection));
        let clock = env.clone();
        let connections = Arc::clone(connections);
        let task = async move {
            let why = tokio::select! {
                biased;
                served = served => served.err(),
                why = connection.expired(&clock) => Some(why.to_owned()),
            };
            why.inspect(|why| tracing::debug!(%peer, "HTTP connection closed: {why}"));
            connections.forget(number);
        };
        spawn(env, Box::pin(task));
    }
}

/// Responds to the requests of one connection.
pub(crate) async fn serve_http(
    env: &Env,
    mut stream: Box<dyn Duplex>,
    connection: &WebConnection,
    reply: &(dyn Fn(Parts, IncomingBody) -> BoxFuture<'static, WebResponse> + Sync),
) -> Result<(), String> {
    let service = service_fn(|request: Request<Incoming>| {
        let in_progress = connection.begin_request(env.now());
        let (head, body) = request.into_parts();
        let body = IncomingBody(Arc::new(Mutex::new(body)));
        let answering = reply(head, body.clone());
        let env = env.clone();
        async move {
            let mut response = answering.await;
            if response.is_whole() && !body.discard(&env).await {
                // Otherwise the client would send its next request on a connection that is closing.
                response.0.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response.with_guard(in_progress).0)
        }
    });
    let served =
        http1::Builder::new().max_buf_size(BUFFER_BYTES_MAX).serve_connection(TokioIo::new(&mut stream), service);
    let served = served.await.map_err(|why| why.to_string());
    let linger = async { stream.shutdown().await.and(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await) };
    env.timeout(LINGER, linger).await;
    served
}

impl IncomingBody {
    /// The next chunk; `None` at the end. Safe to cancel.
    pub(crate) async fn chunk(&self) -> Result<Option<Bytes>, WebError> {
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut *self.0.lock()).poll_frame(cx)).await {
            let frame = frame.map_err(|why| WebError::new(400, format!("Could not read the request body: {why}")))?;
            if let Ok(data) = frame.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// The remaining bytes according to `Content-Length`; 0 without that header.
    pub(crate) fn declared_bytes(&self) -> usize {
        usize::try_from(self.0.lock().size_hint().lower()).unwrap_or(usize::MAX)
    }

    /// Reads and discards the rest of the body, so that the connection can serve another request. Returns false if the
    /// rest is too large or too slow.
    async fn discard(&self, env: &Env) -> bool {
        if self.0.lock().is_end_stream() {
            return true;
        }
        let discarded = async {
            let mut left = DISCARDED_BYTES_MAX;
            while let Some(chunk) = self.chunk().await.ok()? {
                left = left.checked_sub(chunk.len())?;
            }
            Some(())
        };
        let is_short = self.declared_bytes() <= DISCARDED_BYTES_MAX;
        is_short && env.timeout(DISCARD_TIMEOUT, discarded).await.flatten().is_some()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::connection::IDLE_MAX;
    use ottla_base::env::memory::MemoryNetwork;

    const PORT: u16 = 9404;

    async fn start(text: &'static str) -> Env {
        let env = Env::simulated(1, 0, MemoryNetwork::new().host("node"));
        let listener = env.net().bind("", PORT).await.unwrap();
        let page = move |_| Box::pin(async move { WebResponse::new(200, "text/plain", text) }) as _;
        env.spawn(serve_plain(env.clone(), listener, Arc::new(page)));
        env
    }

    async fn connect(env: &Env) -> Box<dyn Duplex> {
        env.net().connect("node", PORT).await.unwrap()
    }

    /// Sends a request on a connection that stays open.
    async fn send_request(connection: &mut Box<dyn Duplex>) -> String {
        connection.write_all(b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"live") {
            response.push(connection.read_u8().await.expect("an answer"));
        }
        String::from_utf8(response).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_make_room_for_new_ones() {
        let env = start("live").await;
        let mut in_use = connect(&env).await;
        let mut idle = Vec::new();
        for count in 0..4 * PLAIN_CONNECTIONS_MAX {
            tokio::time::advance(Duration::from_millis(1)).await;
            idle.push(connect(&env).await);
            if count % (PLAIN_CONNECTIONS_MAX / 2) == 0 {
                assert!(send_request(&mut in_use).await.starts_with("HTTP/1.1 200 OK"), "a connection in use stays");
            }
        }
        assert!(send_request(&mut connect(&env).await).await.ends_with("live"));
        assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0, "the oldest had to go");
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_are_closed() {
        let env = start("live").await;
        let mut silent = connect(&env).await;
        let mut halting = connect(&env).await;
        let mut active = connect(&env).await;
        halting.write_all(b"GET / HTT").await.unwrap();
        let began = env.now();
        env.sleep(IDLE_MAX / 2).await;
        send_request(&mut active).await;
        assert_eq!(silent.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(env.now() - began, IDLE_MAX);
        send_request(&mut active).await;
        assert_eq!(halting.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(env.now() - began, 2 * IDLE_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_nothing_is_disconnected() {
        let env = start(Box::leak("x".repeat(4 << 20).into_boxed_str())).await;
        let mut stuck = connect(&env).await;
        stuck.write_all(b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
        env.sleep(3 * IDLE_MAX).await;
        let mut read = Vec::new();
        // What was on the way arrives; the rest does not.
        let _ = stuck.read_to_end(&mut read).await;
        assert!(read.len() < 4 << 20, "{}", read.len());
    }
}
