//! An HTTP port: accepts connections, uses HTTP or HTTPS to match the Kafka listeners, and passes requests to its
//! service.
//!
//! This crate returns boxed futures. Otherwise their code would be compiled into the server's, and its memory pages
//! would be resident in a broker that opens no HTTP port.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use hyper::http::request::Parts;
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;

use crate::browsers::{AllowedHosts, is_cross_site, without_port};
use crate::caller::{Caller, CallerRegistry};
use crate::connection::{ActivityTrackedStream, WebConnection, WebConnections};
use crate::logins::{Channel, WebAuthenticator};
use crate::memory::HttpMemory;
use crate::request::{RequestBody, ServedRequest, check_url};
use crate::response::{WebError, WebResponse};
use crate::server::{self, IncomingBody};
use crate::visitor::{SiteAuthState, SiteRequest, SiteSettings};
use ottla_api::Services;
use ottla_base::env::low_priority::spawn_low_priority;
use ottla_base::env::{BoxFuture, Duplex, Env, Listener};
use ottla_base::memory::{FairPermit, FairPool};
use ottla_config::HttpAddress;
use ottla_network::NetworkLimits;
use ottla_security::tls::HANDSHAKE;

/// A single principal can use 1,024 of these connections for its requests.
const CONNECTIONS_MAX: usize = 1280;

ottla_base::message_error! {
    /// Why an HTTP listener could not be bound or secured.
    pub struct WebListenerError;
}

/// Handles the requests of a port.
pub trait WebService: Send + Sync + 'static {
    fn respond(self: Arc<Self>, request: ServedRequest) -> BoxFuture<'static, Result<WebResponse, WebError>>;

    /// The content type of errors.
    fn error_type(&self, path: &str) -> &'static str;
}

/// Serves pages to browsers. Unlike a service, it also sees visitors who have not logged in, and renders its own
/// errors.
pub trait WebSite: Send + Sync + 'static {
    fn respond(self: Arc<Self>, request: SiteRequest) -> BoxFuture<'static, WebResponse>;

    /// The response to a request that the listener rejects.
    fn refusal(&self, error: &WebError) -> WebResponse;
}

#[derive(Clone)]
enum Responder {
    Service(Arc<dyn WebService>),
    Site(Arc<dyn WebSite>, Arc<SiteAuthState>),
}

/// A bound port.
pub struct WebListener {
    env: Env,
    socket: Box<dyn Listener>,
    address: SocketAddr,
    allows_plaintext: bool,
    names: AllowedHosts,
    logins: Arc<WebAuthenticator>,
    callers: Arc<CallerRegistry>,
    request_bytes_max: usize,
    connections: Arc<WebConnections>,
    per_ip_max: Box<dyn Fn(IpAddr) -> usize + Send + Sync>,
    /// One permit for each request in progress.
    slots: FairPool,
    responses: Mutex<BTreeMap<u16, u64>>,
}

/// The statistics of a port.
pub struct WebListenerStats {
    pub connections: usize,
    /// The number of responses by HTTP status.
    pub answers: BTreeMap<u16, u64>,
}

/// The state of one connection, shared by its requests.
struct WebClient {
    listener: Arc<WebListener>,
    responder: Responder,
    connection: Arc<WebConnection>,
    peer: SocketAddr,
    channel: Channel,
}

impl WebListener {
    /// Binds a port. `service` is the client id of its callers. The error is a message for the operator.
    pub fn bind<'a>(
        services: &'a Arc<Services>,
        at: &'a HttpAddress,
        service: &'static str,
    ) -> BoxFuture<'a, Result<WebListener, WebListenerError>> {
        Box::pin(WebListener::bound(services, at, service))
    }

    /// Serves connections; never returns.
    pub fn serve(self: Arc<Self>, service: Arc<dyn WebService>) -> BoxFuture<'static, ()> {
        Box::pin(self.accept(Responder::Service(service)))
    }

    /// Serves connections from browsers; never returns.
    pub fn serve_site(self: Arc<Self>, site: Arc<dyn WebSite>, gate: Arc<SiteAuthState>) -> BoxFuture<'static, ()> {
        Box::pin(self.accept(Responder::Site(site, gate)))
    }

    /// Creates the gate that logs in this port's visitors. The error is a message for the operator.
    pub fn gate(&mut self, services: &Services, settings: SiteSettings) -> Result<SiteAuthState, WebListenerError> {
        if let Some(url) = &settings.url {
            self.names.hosts.extend(url.origin.split_once("://").map(|(_, host)| without_port(host).to_owned()));
            self.names.origin = Some(url.origin.clone());
        }
        Ok(SiteAuthState::new(&services.env, &self.logins, &self.callers, settings, self.address.port())?)
    }

    /// The bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// True if authentication is required. Otherwise every caller without a certificate is `User:ANONYMOUS`.
    pub fn needs_login(&self) -> bool {
        self.logins.needs_login()
    }

    async fn bound(
        services: &Arc<Services>,
        at: &HttpAddress,
        service: &'static str,
    ) -> Result<WebListener, WebListenerError> {
        let env = &services.env;
        let config = services.config.load_full();
        let logins = WebAuthenticator::new(services)?;
        match at.is_encrypted {
            Some(true) if logins.tls().is_none() => {
                return Err("https requires a Kafka listener with TLS enabled, because the HTTP server reuses that \
                    listener's TLS settings (see ottla.http.login.listeners)"
                    .into());
            }
            Some(false) if !logins.allows_plaintext() => {
                return Err("the address must use https: logins go through the Kafka listeners in \
                    ottla.http.login.listeners, which require TLS"
                    .into());
            }
            _ => {}
        }
        let socket = env.net().bind(&at.host, at.port).await.map_err(|failure| format!("cannot bind: {failure}"))?;
        let advertised = config.listeners().iter().filter_map(|listener| Some(&listener.advertised.as_ref()?.0));
        let names = advertised.chain([&at.host]).chain(&config.broker().ottla_http_allowed_hosts);
        let hosts = names.filter(|name| !name.is_empty()).map(|name| name.to_lowercase()).collect();
        let connections_max = (env.memory().http.size() / server::BUFFER_BYTES_MAX).min(CONNECTIONS_MAX);
        Ok(WebListener {
            env: env.clone(),
            address: socket.local_addr().map_err(|failure| failure.to_string())?,
            socket,
            allows_plaintext: logins.allows_plaintext() && at.is_encrypted != Some(true),
            names: AllowedHosts { hosts, origin: None },
            logins: Arc::new(logins),
            callers: CallerRegistry::new(services, service),
            request_bytes_max: config.broker().ottla_http_request_bytes_max.unsigned_abs() as usize,
            connections: WebConnections::new(connections_max),
            per_ip_max: per_ip_max(services),
            slots: FairPool::new(connections_max),
            responses: Mutex::default(),
        })
    }

    /// The URL and whether it requires authentication, for the log.
    pub fn describe(&self) -> String {
        let scheme = if self.allows_plaintext { "http" } else { "https" };
        let also = if self.allows_plaintext && self.logins.tls().is_some() { ", https also accepted" } else { "" };
        let login = if self.logins.needs_login() { "authentication required" } else { "no authentication" };
        format!("{scheme}://{} ({login}{also})", self.address)
    }

    pub fn figures(&self) -> WebListenerStats {
        WebListenerStats { connections: self.connections.count(), answers: self.responses.lock().clone() }
    }

    async fn accept(self: Arc<Self>, responder: Responder) {
        let serve = |stream, peer, connection| {
            let listener = Arc::clone(&self);
            let responder = responder.clone();
            let channel = Channel::default();
            Box::pin(WebClient { listener, responder, connection, peer, channel }.serve(stream)) as _
        };
        let spawner = server::ConnectionSpawner { env: &self.env, spawn: spawn_low_priority };
        server::accept(spawner, &*self.socket, &self.connections, &*self.per_ip_max, &serve).await;
    }
}

/// The current `max.connections.per.ip` of an address.
fn per_ip_max(services: &Services) -> Box<dyn Fn(IpAddr) -> usize + Send + Sync> {
    let config = Arc::clone(&services.config);
    let known = Mutex::new(None);
    Box::new(move |host| {
        let current = config.load_full();
        let mut known = known.lock();
        known.take_if(|(from, _)| !Arc::ptr_eq(from, &current));
        known.get_or_insert_with(|| (Arc::clone(&current), NetworkLimits::of(&current))).1.per_ip(host)
    })
}

impl WebClient {
    async fn serve(mut self, mut stream: Box<dyn Duplex>) -> Result<(), String> {
        let first = stream.read_u8().await.map_err(|why| why.to_string())?;
        let connection = Arc::clone(&self.connection);
        let mut stream: Box<dyn Duplex> = Box::new(ActivityTrackedStream { first: Some(first), stream, connection });
        if first == HANDSHAKE {
            let tls = self.listener.logins.tls().ok_or(
                "the client uses HTTPS, but HTTPS is disabled. To enable it, configure TLS on a Kafka listener (see \
                 ottla.http.login.listeners)",
            )?;
            let refused = |why: &String| tracing::info!(peer = %self.peer, "HTTP connection closed: {why}");
            (stream, self.channel.certified) = tls.accept_any_client(stream).await.inspect_err(refused)?;
            self.channel.is_encrypted = true;
        }
        let client = Arc::new(self);
        let response = |head, body| Box::pin(Arc::clone(&client).respond(head, body)) as _;
        server::serve_http(&client.listener.env, stream, &client.connection, &response).await
    }

    async fn respond(self: Arc<Self>, head: Parts, body: IncomingBody) -> WebResponse {
        let has_credentials = head.headers.contains_key("authorization");
        let response = match &self.responder {
            Responder::Service(service) => {
                let error_type = service.error_type(head.uri.path());
                self.call_service(service, head, body).await.unwrap_or_else(|error| refusal(error_type, &error))
            }
            Responder::Site(site, gate) => {
                self.call_site(site, gate, head, body).await.unwrap_or_else(|error| site.refusal(&error))
            }
        };
        let status = response.0.status().as_u16();
        *self.listener.responses.lock().entry(status).or_default() += 1;
        // As on a Kafka listener, each password guess costs a connection.
        if status == 401 && has_credentials { response.with_header("connection", "close") } else { response }
    }

    async fn call_service(
        &self,
        service: &Arc<dyn WebService>,
        head: Parts,
        body: IncomingBody,
    ) -> Result<WebResponse, WebError> {
        let listener = &self.listener;
        self.check_encryption()?;
        listener.names.check(&head.headers, self.peer.ip(), listener.needs_login())?;
        let authorization = head.headers.get("authorization").map(|value| value.as_bytes());
        let caller = listener.callers.authenticate(&listener.logins, &self.channel, self.peer, authorization).await?;
        let memory = caller.memory();
        let is_safe = head.method.is_safe();
        let slot = self.slot(Some(&caller))?;
        let request = self.served(head, body, &memory, caller)?;
        Ok(memory.charge(Arc::clone(service).respond(request).await?, is_safe)?.with_guard(slot))
    }

    async fn call_site(
        &self,
        site: &Arc<dyn WebSite>,
        gate: &Arc<SiteAuthState>,
        head: Parts,
        body: IncomingBody,
    ) -> Result<WebResponse, WebError> {
        self.check_encryption()?;
        self.listener.names.check_host(&head.headers)?;
        if !is_cross_site(&head.method, &head.headers) {
            self.listener.names.check_origin(&head.headers)?;
        }
        check_url(&head)?;
        let visitor = gate.admit(&head, &self.channel, self.peer).await?;
        self.connection.set_anonymous(visitor.caller.is_none());
        let skipped = gate.prefix_segments(head.uri.path());
        let is_safe = head.method.is_safe();
        let memory =
            visitor.caller.as_ref().map_or_else(|| HttpMemory::for_anonymous(&self.listener.env), Caller::memory);
        let slot = self.slot(visitor.caller.as_ref())?;
        let mut request = self.served(head, body, &memory, visitor)?;
        request.path.drain(..skipped);
        Ok(memory.charge(Arc::clone(site).respond(request).await, is_safe)?.with_guard(slot))
    }

    /// Prevents a principal from occupying every connection with long-running requests.
    fn slot(&self, caller: Option<&Caller>) -> Result<Option<FairPermit>, WebError> {
        let take = |caller: &Caller| {
            let busy = || format!("Too many concurrent requests from {} on this port. Try again later", caller.name());
            self.listener.slots.try_take(caller.owner(), 1).ok_or_else(|| WebError::new(42901, busy()))
        };
        caller.filter(|caller| !caller.owner().is_empty()).map(take).transpose()
    }

    fn check_encryption(&self) -> Result<(), WebError> {
        let is_allowed = self.channel.is_encrypted || self.listener.allows_plaintext;
        is_allowed.then_some(()).ok_or_else(|| WebError::new(400, "This port requires TLS: use https"))
    }

    fn served<C>(
        &self,
        head: Parts,
        body: IncomingBody,
        memory: &HttpMemory,
        caller: C,
    ) -> Result<ServedRequest<C>, WebError> {
        let body = RequestBody::new(body, memory, self.listener.request_bytes_max);
        ServedRequest::new(head, body, caller, self.channel.is_encrypted)
    }
}

fn refusal(error_type: &'static str, error: &WebError) -> WebResponse {
    let response = WebResponse::json(error_type, error).with_status(error.status);
    match error.status {
        401 => response.with_header("www-authenticate", "Basic realm=\"Ottla\", charset=\"UTF-8\""),
        429 => response.with_header("retry-after", "1"),
        _ => response,
    }
}
