//! The HTTP client for object stores: hyper over the sockets of `Env`, with a pool of keep-alive connections.
//!
//! Invariants: a connection serves one request at a time, and is closed if that request is dropped. Redirects are not
//! followed. Only the code and message of an error response are passed on, because its body may contain a session
//! token.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue, USER_AGENT};
use hyper::{Method, Uri};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use ottla_base::env::Env;
use ottla_peer::web;
use ottla_security::web_access::WebAccess;

const POOLED_MAX: usize = 32;
/// S3 closes a connection after 20 idle seconds, and some proxies after 5.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// The maximum size of a response that is not an object, such as a listing page, credentials or an error.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
const REASON_CHARACTERS_MAX: usize = 300;

/// Marks a request whose caller streams the response body and enforces its own size limit.
#[derive(Clone, Copy)]
pub(crate) struct ObjectBody;

/// The connections of one bucket. Cheap to clone.
#[derive(Clone)]
pub(crate) struct StoreConnections {
    env: Env,
    access: Arc<WebAccess>,
    /// The idle connections, each with the time of its last use, oldest first.
    kept: Arc<Mutex<Vec<(StoreConnection, Instant)>>>,
}

struct StoreConnection {
    /// Scheme, host and port.
    origin: String,
    sender: http1::SendRequest<HttpRequestBody>,
    task: AbortHandle,
}

/// A response body that returns its connection to the pool once it has been fully read.
struct PooledResponseBody {
    body: Incoming,
    connection: Option<StoreConnection>,
    home: StoreConnections,
}

impl StoreConnections {
    pub fn new(env: &Env, access: WebAccess) -> StoreConnections {
        StoreConnections { env: env.clone(), access: Arc::new(access), kept: Arc::default() }
    }

    async fn exchange(&self, mut request: HttpRequest) -> Result<HttpResponse, String> {
        let (scheme, host) = request.uri().scheme().zip(request.uri().authority()).ok_or("the URL has no host")?;
        let origin = format!("{scheme}://{host}");
        let host = HeaderValue::from_str(host.as_str()).map_err(words)?;
        let path = request.uri().path_and_query().cloned();
        *request.uri_mut() = path.map_or_else(Uri::default, Uri::from);
        request.headers_mut().entry(HOST).or_insert(host);
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(web::USER_AGENT));
        if [Method::PUT, Method::POST].contains(request.method()) {
            let length = request.body().content_length();
            request.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
        }
        let is_object = request.extensions().get::<ObjectBody>().is_some();
        let mut connection = self.connection_to(&origin).await.map_err(|why| format!("{origin}: {why}"))?;
        let (head, body) = connection.sender.send_request(request).await.map_err(words)?.into_parts();
        let body = PooledResponseBody { body, connection: Some(connection), home: self.clone() };
        if is_object && head.status.is_success() {
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)));
        }
        let document = Limited::new(body, DOCUMENT_BYTES_MAX).collect().await;
        let document = document.map_err(|error| error.to_string())?.to_bytes();
        let body = if head.status.is_success() { document.into() } else { reason(&document).into() };
        Ok(HttpResponse::from_parts(head, body))
    }

    async fn connection_to(&self, origin: &str) -> Result<StoreConnection, String> {
        while let Some(mut connection) = self.take(origin) {
            if connection.sender.ready().await.is_ok() {
                return Ok(connection);
            }
        }
        let stream = Box::pin(web::connect(&self.env, &self.access, origin)).await?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(words)?;
        // A connection error is reported through the request's result.
        let task = self.env.spawn(async move { drop(connection.await) }).abort_handle();
        Ok(StoreConnection { origin: origin.to_owned(), sender, task })
    }

    fn take(&self, origin: &str) -> Option<StoreConnection> {
        let now = self.env.now();
        let mut kept = self.kept.lock();
        kept.retain(|(_, used)| now < *used + IDLE_MAX);
        let newest = kept.iter().rposition(|(connection, _)| connection.origin == origin)?;
        Some(kept.remove(newest).0)
    }

    fn keep(&self, connection: StoreConnection) {
        let mut kept = self.kept.lock();
        if kept.len() == POOLED_MAX {
            kept.remove(0);
        }
        kept.push((connection, self.env.now()));
    }
}

impl HttpConnector for StoreConnections {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for StoreConnections {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.exchange(request).await.map_err(http_error)
    }
}

impl fmt::Debug for StoreConnections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoreConnections")
    }
}

impl Drop for StoreConnection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Body for PooledResponseBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(connection) = self.connection.take_if(|_| frame.is_none()) {
            self.home.keep(connection);
        }
        Poll::Ready(frame.map(|frame| frame.map_err(|error| http_error(words(error)))))
    }
}

pub(crate) fn http_error(why: impl fmt::Display) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Unknown, why.to_string().into())
}

fn words(error: impl std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

/// Extracts the code and message from an error response, in the stores' XML format or OAuth's JSON format.
fn reason(document: &[u8]) -> String {
    let text = String::from_utf8_lossy(document);
    let json: serde_json::Value = serde_json::from_slice(document).unwrap_or_default();
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let parts = [element("Code"), element("Message"), json["error"].as_str(), json["error_description"].as_str()];
    let said = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
    said.chars().map(|one| if one.is_control() { ' ' } else { one }).take(REASON_CHARACTERS_MAX).collect()
}
