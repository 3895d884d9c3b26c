//! Requests to web servers: identity providers, the Kubernetes API, schema registries and Kafka Connect.
//!
//! Invariants: a redirect from `https:` to `http:` is never followed, and a request with credentials is never
//! redirected to another server. Errors never include a request's headers or body.

use std::fmt::{self, Display};
use std::io;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::http::request::Builder;
use hyper::http::uri::Authority;
use hyper::{Request, Response, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use url::Url;

use ottla_base::env::{BoxFuture, Duplex, Env};
use ottla_config::Proxy;
use ottla_security::Secret;
use ottla_security::tls::TlsClient;
use ottla_security::web_access::WebAccess;

pub use hyper::Method;

/// The maximum size of a response body. A Kubernetes Secret can have up to 1 MiB, and is encoded in base64.
const BYTES_MAX: usize = 4 << 20;
/// The maximum response size for [`send_json`], enough for a list of a million subjects.
const JSON_BYTES_MAX: usize = 256 << 20;
const REDIRECTS_MAX: usize = 10;
const FORM_TYPE: &str = "application/x-www-form-urlencoded";
/// How Ottla names itself to web servers.
pub const USER_AGENT: &str = concat!("ottla/", env!("CARGO_PKG_VERSION"));

ottla_base::message_error! {
    /// Why an HTTP request failed, or its response could not be used.
    pub struct HttpError;
}

/// A request to a web server.
#[derive(Default)]
pub struct WebRequest<'a> {
    /// Begins with `http:` or `https:`.
    pub url: &'a str,
    /// The value of the header `Authorization`.
    pub authorization: Option<&'a Secret>,
    /// The body of a POST; `None` for a GET.
    pub form: Option<&'a str>,
}

/// Why an attempt failed.
#[derive(Debug)]
pub struct WebFailure {
    why: String,
    is_retriable: bool,
}

impl Display for WebFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

fn transient_failure(why: impl Display) -> WebFailure {
    WebFailure { why: why.to_string(), is_retriable: true }
}

fn permanent_failure(why: impl Display) -> WebFailure {
    WebFailure { why: why.to_string(), is_retriable: false }
}

/// Sends a request and returns the response body. Transient failures are retried as `access` specifies.
pub async fn send(env: &Env, access: &WebAccess, request: &WebRequest<'_>) -> Result<Bytes, HttpError> {
    let deadline = env.now() + access.backoff_max;
    let mut pause = access.backoff;
    let exchange = Exchange { env, access, request, method: None, form_type: FORM_TYPE, bytes_max: BYTES_MAX };
    loop {
        match Box::pin(exchange.follow()).await.and_then(success_body) {
            Ok(body) => return Ok(body),
            Err(failure) if !failure.is_retriable || env.now() >= deadline => return Err(failure.why.into()),
            Err(_) => env.sleep_until(deadline.min(env.now() + pause)).await,
        }
        pause *= 2;
    }
}

/// Returns the status and body of the response, even for an error status. The `form` of the request is JSON. Only one
/// attempt is made.
pub async fn send_json(env: &Env, access: &WebAccess, request: &WebRequest<'_>) -> Result<(u16, Bytes), HttpError> {
    send_json_as(env, access, None, request).await
}

/// Like [`send_json`], but with a `method` other than GET or POST.
pub async fn send_json_as(
    env: &Env,
    access: &WebAccess,
    method: Option<Method>,
    request: &WebRequest<'_>,
) -> Result<(u16, Bytes), HttpError> {
    let exchange = Exchange { env, access, request, method, form_type: "application/json", bytes_max: JSON_BYTES_MAX };
    let response = Box::pin(exchange.follow()).await.map_err(|failure| failure.why)?;
    Ok((response.status().as_u16(), response.into_body()))
}

/// As [`send_json_as`], but only to the server of the URL: it uses no proxy, and returns a redirect as a response. A
/// body of more than `bytes_max` is a failure.
pub async fn send_direct(
    env: &Env,
    access: &WebAccess,
    method: Method,
    request: &WebRequest<'_>,
    bytes_max: usize,
) -> Result<(u16, Bytes), WebFailure> {
    let exchange = Exchange { env, access, request, method: Some(method), form_type: "application/json", bytes_max };
    let response = Box::pin(exchange.send_with_timeout(&WebTarget::of(request.url)?, None)).await?;
    Ok((response.status().as_u16(), response.into_body()))
}

/// Opens a connection to the server of `url`, on which the caller sends its own requests. Only `https:` goes through
/// the proxy.
pub async fn connect(env: &Env, access: &WebAccess, url: &str) -> Result<Box<dyn Duplex>, HttpError> {
    let request = &WebRequest { url, ..WebRequest::default() };
    let exchange = Exchange { env, access, request, method: None, form_type: FORM_TYPE, bytes_max: BYTES_MAX };
    Ok(exchange.connect().await.map_err(|failure| failure.why)?)
}

/// One attempt, with its redirects.
struct Exchange<'a> {
    env: &'a Env,
    access: &'a WebAccess,
    request: &'a WebRequest<'a>,
    /// `None`: POST for a request with a body, and otherwise GET.
    method: Option<Method>,
    form_type: &'static str,
    bytes_max: usize,
}

impl Exchange<'_> {
    fn follow(&self) -> BoxFuture<'_, Result<Response<Bytes>, WebFailure>> {
        Box::pin(async move {
            let mut target = WebTarget::of(self.request.url)?;
            for _ in 0..=REDIRECTS_MAX {
                let response = self.send_with_fallback(&target).await?;
                let location = response.headers().get(header::LOCATION).and_then(|location| location.to_str().ok());
                let Some(location) = location.filter(|_| response.status().is_redirection()) else {
                    return Ok(response);
                };
                let next = WebTarget::of(&target.joined(location))?;
                let is_private =
                    self.request.authorization.is_some() || self.request.form.is_some() || self.method.is_some();
                if (target.is_encrypted && !next.is_encrypted) || (is_private && next.host != target.host) {
                    return Err(permanent_failure(format!("insecure redirect to {} was not followed", next.uri)));
                }
                target = next;
            }
            Err(permanent_failure("too many redirects"))
        })
    }

    async fn send_with_fallback(&self, target: &WebTarget) -> Result<Response<Bytes>, WebFailure> {
        let Some(proxy) = self.access.java.proxy_for(target.scheme(), &target.host) else {
            return self.send_with_timeout(target, None).await;
        };
        let response = self.send_with_timeout(target, Some(&proxy)).await;
        let is_good = |response: &Response<Bytes>| response.status().is_success() || response.status().is_redirection();
        if proxy.is_optional
            && !response.as_ref().is_ok_and(is_good)
            && let Ok(direct) = self.send_with_timeout(target, None).await
        {
            return Ok(direct);
        }
        response.map_err(|failure| WebFailure { why: format!("proxy error: {}", failure.why), ..failure })
    }

    async fn send_with_timeout(
        &self,
        target: &WebTarget,
        proxy: Option<&Proxy>,
    ) -> Result<Response<Bytes>, WebFailure> {
        let response = self.env.timeout(self.access.timeout, self.once(target, proxy)).await;
        response.unwrap_or_else(|| Err(transient_failure("request timed out")))
    }

    async fn once(&self, target: &WebTarget, proxy: Option<&Proxy>) -> Result<Response<Bytes>, WebFailure> {
        let path = target.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = Request::builder().uri(path);
        let mut stream = match proxy {
            None => self.env.net().connect(&target.host, target.port).await.map_err(transient_failure)?,
            Some(proxy) => {
                let (stream, connect_to_proxy) = self.connect_to_proxy(proxy).await?;
                if target.is_encrypted {
                    self.tunnel(stream, connect_to_proxy, target).await?
                } else {
                    request = connect_to_proxy.uri(format!("http://{}{path}", target.authority));
                    stream
                }
            }
        };
        stream = self.secured(target, stream).await?;
        request = request.header(header::HOST, &target.authority).header(header::ACCEPT, "application/json");
        if let Some(authorization) = self.request.authorization {
            request = request.header(header::AUTHORIZATION, &authorization.0[..]);
        }
        if self.request.form.is_some() {
            request = request.method(Method::POST).header(header::CONTENT_TYPE, self.form_type);
        }
        if let Some(method) = &self.method {
            request = request.method(method);
        }
        let (head, body) =
            self.send_request(stream, request, self.request.form.unwrap_or_default()).await?.into_parts();
        let body =
            Limited::new(body, self.bytes_max).collect().await.map_err(|why| match why.is::<LengthLimitError>() {
                true => transient_failure(format!("the response exceeds the limit of {} bytes", self.bytes_max)),
                false => transient_failure(why),
            })?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    async fn connect(&self) -> Result<Box<dyn Duplex>, WebFailure> {
        let target = WebTarget::of(self.request.url)?;
        if let Some(proxy) = self.access.java.proxy_for("https", &target.host).filter(|_| target.is_encrypted) {
            let tunnel = async {
                let (stream, connect_to_proxy) = self.connect_to_proxy(&proxy).await?;
                self.tunnel(stream, connect_to_proxy, &target).await
            };
            match tunnel.await {
                Ok(stream) => return self.secured(&target, stream).await,
                Err(_) if proxy.is_optional => {}
                Err(failure) => return Err(transient_failure(format!("proxy error: {}", failure.why))),
            }
        }
        self.secured(&target, self.env.net().connect(&target.host, target.port).await.map_err(transient_failure)?).await
    }

    /// Wraps the stream in TLS if the URL requires it.
    async fn secured(&self, target: &WebTarget, stream: Box<dyn Duplex>) -> Result<Box<dyn Duplex>, WebFailure> {
        if !target.is_encrypted {
            return Ok(stream);
        }
        let of_system = || TlsClient::of_the_system().map(Arc::new).map_err(permanent_failure);
        let tls = self.access.tls.clone().map_or_else(of_system, Ok)?;
        let failed = |why: io::Error| {
            if why.kind() == io::ErrorKind::InvalidData { permanent_failure(why) } else { transient_failure(why) }
        };
        tls.connect(&target.host, stream).await.map_err(failed)
    }

    /// A connection to the proxy, and the beginning of a request to it.
    async fn connect_to_proxy(&self, proxy: &Proxy) -> Result<(Box<dyn Duplex>, Builder), WebFailure> {
        let (user, address) =
            proxy.address.rsplit_once('@').map_or((None, &*proxy.address), |(user, rest)| (Some(user), rest));
        let address: Authority =
            address.parse().map_err(|_| permanent_failure("invalid address: expected [http://]host:port"))?;
        let stream = self.env.net().connect(address.host().trim_matches(['[', ']']), address.port_u16().unwrap_or(80));
        let mut request = Request::builder();
        if let Some(user) = user {
            request = request.header(
                header::PROXY_AUTHORIZATION,
                format!("Basic {}", BASE64.encode(Vec::from_iter(percent_decode_str(user)))),
            );
        }
        Ok((stream.await.map_err(transient_failure)?, request))
    }

    async fn tunnel(
        &self,
        stream: Box<dyn Duplex>,
        request: Builder,
        target: &WebTarget,
    ) -> Result<Box<dyn Duplex>, WebFailure> {
        let address = format!("{}:{}", target.uri.host().unwrap_or_default(), target.port);
        let response = self
            .send_request(stream, request.method(Method::CONNECT).uri(&address).header(header::HOST, &address), "")
            .await?;
        if !response.status().is_success() {
            return Err(refusal(response.status(), ""));
        }
        let tunnel = hyper::upgrade::on(response).await.map_err(transient_failure)?;
        let parts =
            tunnel.downcast::<TokioIo<Box<dyn Duplex>>>().map_err(|_| permanent_failure("cannot open a tunnel"))?;
        Ok(parts.io.into_inner())
    }

    async fn send_request(
        &self,
        stream: Box<dyn Duplex>,
        request: Builder,
        body: &str,
    ) -> Result<Response<Incoming>, WebFailure> {
        let request = request.header(header::USER_AGENT, USER_AGENT).body(Full::new(Bytes::from(body.to_owned())));
        let request = request.map_err(permanent_failure)?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(transient_failure)?;
        self.env.spawn(async move {
            // Any error is reported through the response.
            let _ = connection.with_upgrades().await;
        });
        sender.send_request(request).await.map_err(transient_failure)
    }
}

/// Returns the body of a successful response, or otherwise an error.
fn success_body(response: Response<Bytes>) -> Result<Bytes, WebFailure> {
    if response.status().is_success() {
        return Ok(response.into_body());
    }
    // OAuth and Kubernetes give their reasons in these fields.
    let json: serde_json::Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let reason = ["error", "message"].iter().find_map(|field| json[field].as_str());
    let reason = reason.map(|reason| format!(": {:?}", reason.chars().take(300).collect::<String>()));
    Err(refusal(response.status(), &reason.unwrap_or_default()))
}

fn refusal(status: StatusCode, reason: &str) -> WebFailure {
    let is_retriable =
        status.is_server_error() || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
    WebFailure { why: format!("HTTP {status}{reason}"), is_retriable }
}

/// A parsed URL.
struct WebTarget {
    uri: Uri,
    is_encrypted: bool,
    /// Host and port as they are written.
    authority: String,
    host: String,
    port: u16,
}

impl WebTarget {
    fn of(url: &str) -> Result<WebTarget, WebFailure> {
        let uri: Uri = url.parse().map_err(permanent_failure)?;
        let is_encrypted = match uri.scheme_str().map(str::to_lowercase).as_deref() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(permanent_failure("the URL must start with https:// or http://")),
        };
        let written = uri.host().ok_or_else(|| permanent_failure("the URL has no host"))?;
        let authority = uri.port_u16().map_or_else(|| written.to_owned(), |port| format!("{written}:{port}"));
        let host = written.trim_matches(['[', ']']).to_owned();
        let port = uri.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 });
        Ok(WebTarget { uri, is_encrypted, authority, host, port })
    }

    fn scheme(&self) -> &'static str {
        if self.is_encrypted { "https" } else { "http" }
    }

    /// Resolves the `location` of a redirect relative to this URL.
    fn joined(&self, location: &str) -> String {
        let base = Url::parse(&format!("{}://{}{}", self.scheme(), self.authority, self.uri.path()));
        base.and_then(|base| base.join(location)).map_or_else(|_| location.to_owned(), String::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_may_be_relative() {
        let from = WebTarget::of("https://u@a:1/b/c?d").ok().unwrap();
        let joined = ["http://x/y", "//x/y", "/y?z=a://", "y", "?y"].map(|location| from.joined(location));
        assert_eq!(
            joined,
            ["http://x/y", "https://x/y", "https://a:1/y?z=a://", "https://a:1/b/y", "https://a:1/b/c?y"]
        );
        assert!(WebTarget::of("file://a/b").is_err());
    }
}
