//! An HTTP request as a service sees it: path, query, headers, and a body with a size limit.
//!
//! Invariant: a body is read in full only after the memory for handling it has been reserved.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Version};
use percent_encoding::percent_decode_str;

use crate::caller::Caller;
use crate::memory::{HttpMemory, UNCOUNTED_BYTES, WAIT_MAX, with_permit};
use crate::response::WebError;
use crate::server::IncomingBody;
use ottla_base::memory::FairPermit;
use ottla_security::acl::{Operation, ResourceType};

/// The timeout for reading a whole body, including the wait for memory.
const BODY_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// After stalling for this long, an upload keeps only the memory for the bytes that it has sent.
const STALL_TIMEOUT: Duration = Duration::from_millis(250);
/// The copies of a body in memory: the body itself, its parsed form, its decoded form, and the batch built from it.
const COPIES: usize = 4;
/// The maximum number of path segments and query parameters in a URL. Each uses memory that is not reserved.
const URL_PARTS_MAX: usize = 1000;

/// A request from an authenticated caller or, for a site, from a visitor who may not be logged in.
pub struct ServedRequest<C = Caller> {
    pub method: Method,
    /// The path segments, each decoded after splitting. A trailing slash adds no segment.
    pub path: Vec<String>,
    pub query: WebQuery,
    pub caller: C,
    pub body: RequestBody,
    /// Whether chunked encoding is available. False for HTTP/1.0, where a failed stream looks like a complete one.
    pub has_chunks: bool,
    headers: HeaderMap,
    is_encrypted: bool,
}

/// The decoded query parameters.
#[derive(Clone, Default, Debug)]
pub struct WebQuery(Vec<(String, String)>);

/// The body of a request. Nothing is read until a service requests it.
pub struct RequestBody {
    incoming: IncomingBody,
    memory: HttpMemory,
    bytes_max: usize,
    /// The error for a body above `bytes_max`.
    too_large: Box<dyn Fn() -> WebError + Send + Sync>,
    /// The reservation for the part of a stream that is being read.
    held: FairPermit,
    /// The reservation for a whole body. The bytes share it, because work on them may outlive an abandoned request.
    whole: Option<Arc<FairPermit>>,
}

impl<C> ServedRequest<C> {
    pub(crate) fn new(head: Parts, body: RequestBody, caller: C, is_encrypted: bool) -> Result<Self, WebError> {
        check_url(&head)?;
        Ok(ServedRequest {
            method: head.method,
            path: segments(head.uri.path())?,
            query: WebQuery::parse(head.uri.query().unwrap_or_default()),
            caller,
            body,
            has_chunks: head.version >= Version::HTTP_11,
            headers: head.headers,
            is_encrypted,
        })
    }

    /// True if the request has a header with this name.
    pub fn has_header(&self, name: &str) -> bool {
        self.headers.contains_key(name)
    }

    /// The first header with this name, if its value is ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The value of a cookie.
    pub fn cookie(&self, name: &str) -> Option<&str> {
        cookie(&self.headers, name)
    }

    /// The body's content type, in lower case and without parameters.
    pub fn content_type(&self) -> Option<String> {
        Some(self.header("content-type")?.split(';').next()?.trim().to_ascii_lowercase())
    }

    /// The offered type that `Accept` prefers. In a tie, the first one wins.
    pub fn accepted<'a>(&self, offered: &[&'a str]) -> Result<&'a str, WebError> {
        let headers = self.headers.get_all("accept").into_iter().filter_map(|value| value.to_str().ok());
        let chosen = preferred(headers.flat_map(|value| value.split(',')), offered);
        chosen.ok_or_else(|| WebError::new(406, "HTTP 406 Not Acceptable"))
    }

    /// Scheme, host and port, as the client reached this node.
    pub fn base_url(&self) -> String {
        format!("{}://{}", scheme(&self.headers, self.is_encrypted), self.header("host").unwrap_or("localhost"))
    }
}

impl WebQuery {
    /// Parses a query string.
    pub fn parse(query: &str) -> WebQuery {
        let decoded = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        WebQuery(pairs.map(|(name, value)| (decoded(name), decoded(value))).collect())
    }

    /// All parameters with their values, in order.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The first value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// Every value of a parameter.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// True if the parameter is `true`, ignoring case, as in Java.
    pub fn flag(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Parses a parameter as an integer; `None` if it is absent or empty.
    pub fn number(&self, name: &str) -> Result<Option<i64>, WebError> {
        let refused = |text| WebError::new(400, format!("The query parameter {name} must be a number, not '{text}'"));
        self.get(name).filter(|text| !text.is_empty()).map(|text| text.parse().map_err(|_| refused(text))).transpose()
    }

    /// Replaces all values of a parameter with `value`.
    pub fn set(&mut self, name: &str, value: String) {
        self.0.retain(|(other, _)| other != name);
        self.0.push((name.to_owned(), value));
    }
}

impl RequestBody {
    pub(crate) fn new(incoming: IncomingBody, memory: &HttpMemory, bytes_max: usize) -> RequestBody {
        let too_large = too_large(bytes_max, " (ottla.http.request.bytes.max)");
        RequestBody { incoming, memory: memory.clone(), bytes_max, too_large, held: memory.empty_permit(), whole: None }
    }

    /// Reads the whole body. `cost` estimates the memory for handling it, in addition to its copies. The memory stays
    /// reserved until both the request and the bytes are dropped.
    pub async fn whole(&mut self, cost: fn(&[u8]) -> usize) -> Result<Bytes, WebError> {
        let env = self.memory.env().clone();
        let mut permit = self.memory.empty_permit();
        let late = || WebError::new(408, format!("The request body was not received within {BODY_READ_TIMEOUT:?}"));
        let body = env.timeout(BODY_READ_TIMEOUT, self.collect(&mut permit)).await.ok_or_else(late)??;
        let (cost, body) = match body.len() > UNCOUNTED_BYTES {
            true => self.memory.compute(move || (cost(&body), body)).await,
            false => (cost(&body), body),
        };
        let needed = COPIES * body.len() + cost;
        if needed > UNCOUNTED_BYTES && !permit.try_resize(needed) {
            // Uploads that kept their whole reservation while waiting would block each other.
            permit.force(permit.amount().min(body.len()));
            self.memory.resize(&mut permit, needed, WAIT_MAX).await?;
        }
        Ok(with_permit(body, Arc::clone(self.whole.insert(Arc::new(permit)))))
    }

    /// The next chunk of a body of any length; `None` at the end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, WebError> {
        self.incoming.chunk().await
    }

    /// The maximum size of a body that is read in full.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Lowers [`RequestBody::bytes_max`].
    pub fn limit(&mut self, bytes_max: usize) {
        if bytes_max < self.bytes_max {
            self.bytes_max = bytes_max;
            self.too_large = too_large(bytes_max, "");
        }
    }

    /// Rejects a large body without reading it if the caller may not write to `topic`. A small body is still read,
    /// because the protocol reports the denial for each record.
    pub fn require_write(&mut self, caller: &Caller, topic: &str) {
        if self.bytes_max > UNCOUNTED_BYTES && !caller.may_see(Operation::Write, ResourceType::Topic, topic) {
            let caller = caller.clone();
            let topic = topic.to_owned();
            let denied = move || {
                // For the audit log.
                caller.may(Operation::Write, ResourceType::Topic, &topic);
                WebError::new(40301, format!("Not authorized to access topics: [{topic}]"))
            };
            self.bytes_max = UNCOUNTED_BYTES;
            self.too_large = Box::new(denied);
        }
    }

    /// Reserves memory for `bytes` of a stream, replacing the previous reservation. Safe to cancel.
    pub async fn hold(&mut self, bytes: usize) -> Result<(), WebError> {
        self.check_size(bytes)?;
        self.memory.resize(&mut self.held, bytes, WAIT_MAX).await
    }

    /// Reads the whole body. It waits for memory while holding none, so that concurrent uploads do not starve each
    /// other.
    async fn collect(&mut self, permit: &mut FairPermit) -> Result<Vec<u8>, WebError> {
        let announced = self.incoming.declared_bytes();
        self.check_size(announced)?;
        self.memory.resize(permit, COPIES * announced, WAIT_MAX).await?;
        let mut whole = Vec::with_capacity(announced);
        loop {
            let Some(chunk) = self.memory.env().timeout(STALL_TIMEOUT, self.incoming.chunk()).await else {
                permit.force(permit.amount().min(whole.len()));
                continue;
            };
            let Some(chunk) = chunk? else { return Ok(whole) };
            let bytes = whole.len() + chunk.len();
            self.check_size(bytes)?;
            if bytes > permit.amount() {
                self.memory.resize(permit, bytes, WAIT_MAX).await?;
            }
            whole.extend_from_slice(&chunk);
        }
    }

    fn check_size(&self, bytes: usize) -> Result<(), WebError> {
        if bytes > self.bytes_max { Err((self.too_large)()) } else { Ok(()) }
    }
}

pub(crate) fn check_url(head: &Parts) -> Result<(), WebError> {
    let address = head.uri.path_and_query().map_or("", |address| address.as_str());
    match address.matches(['/', '&']).count() {
        ..=URL_PARTS_MAX => Ok(()),
        _ => Err(WebError::new(
            414,
            format!("The URL has more than {URL_PARTS_MAX} path segments and query parameters in total"),
        )),
    }
}

fn too_large(bytes_max: usize, setting: &'static str) -> Box<dyn Fn() -> WebError + Send + Sync> {
    Box::new(move || WebError::new(413, format!("The request body is larger than {bytes_max} bytes{setting}")))
}

/// The scheme that the client has used. A proxy that terminates TLS names it in a header, which needs no trust: it
/// only changes links and cookies in the response to the same request.
pub(crate) fn scheme(headers: &HeaderMap, is_encrypted: bool) -> &'static str {
    let first = |name| headers.get(name)?.to_str().ok()?.split(',').next().map(str::to_ascii_lowercase);
    let is_forwarded = first("x-forwarded-proto").is_some_and(|scheme| scheme.trim() == "https")
        || first("forwarded").is_some_and(|hop| hop.replace('"', "").split(';').any(|it| it.trim() == "proto=https"));
    if is_encrypted || is_forwarded { "https" } else { "http" }
}

/// The value of a cookie.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Other applications on this host share its cookies, and their cookies may not be ASCII.
    let pairs = headers.get_all("cookie").into_iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(|pair| std::str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('=')).next()
}

/// The segments of a path.
fn segments(path: &str) -> Result<Vec<String>, WebError> {
    let decoded = |segment| match percent_decode_str(segment).decode_utf8() {
        Ok(text) => Ok(text.into_owned()),
        Err(_) => Err(WebError::new(400, "The URL path is not valid UTF-8")),
    };
    // Clients whose base URL ends in a slash send two leading slashes.
    path.trim_start_matches('/').split_terminator('/').map(decoded).collect()
}

/// The offered type with the highest quality in these media ranges; the first if there is no range.
fn preferred<'a, 'r>(ranges: impl Iterator<Item = &'r str>, offered: &[&'a str]) -> Option<&'a str> {
    let mut ranges = ranges.filter(|range| !range.trim().is_empty()).peekable();
    if ranges.peek().is_none() {
        return offered.first().copied();
    }
    let mut best: Option<((f32, bool), &str)> = None;
    for range in ranges {
        let mut parts = range.split(';').map(str::trim);
        let wanted = parts.next().unwrap_or_default();
        let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0);
        let fits = |one: &&&str| match wanted.strip_suffix('*') {
            Some(front) => matches!(front, "" | "*/") || one.starts_with(front),
            None => one.eq_ignore_ascii_case(wanted),
        };
        let rank = (quality, !wanted.ends_with('*'));
        if let Some(found) = offered.iter().find(fits).filter(|_| quality > 0.0)
            && best.is_none_or(|(other, _)| rank > other)
        {
            best = Some((rank, found));
        }
    }
    best.map(|(_, found)| found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_split_before_it_is_decoded() {
        assert_eq!(segments("//subjects/a%2Fb+c/versions/").unwrap(), ["subjects", "a/b+c", "versions"]);
        assert_eq!(segments("/").unwrap(), [""; 0]);
        assert_eq!(segments("/a//b").unwrap(), ["a", "", "b"]);
        assert_eq!(segments("/%ff").unwrap_err().status, 400);
    }

    #[test]
    fn accept_chooses_by_quality() {
        let choose = |header: &str| preferred(header.split(','), &["application/v1+json", "application/json"]);
        assert_eq!(choose(""), Some("application/v1+json"));
        assert_eq!(choose("text/html, image/gif, *; q=.2, */*; q=.2"), Some("application/v1+json"));
        assert_eq!(choose("*/*, Application/JSON"), Some("application/json"));
        assert_eq!(choose("application/v1+json;q=0.5, application/json"), Some("application/json"));
        assert_eq!(choose("text/*, application/json;q=0"), None);
    }

    #[test]
    fn a_query_is_read_as_java_does() {
        let query = WebQuery::parse("deleted=True&key=a+b&key=%C3%A4&limit=&offset=x&bare");
        assert!(query.flag("deleted") && !query.flag("bare"));
        assert_eq!(query.all("key").collect::<Vec<_>>(), ["a b", "ä"]);
        assert_eq!(query.number("limit"), Ok(None));
        assert!(query.number("offset").unwrap_err().message.contains("offset"));
    }
}
