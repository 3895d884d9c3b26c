//! The memory pool for HTTP requests, shared by all services of a node.
//!
//! Invariants: a request reserves memory before it allocates, and a response is counted until it is written to the
//! socket. A request that can never fit gets status 413, and one that does not fit after a short wait gets 429. Small
//! amounts are not counted, because the connection limit bounds them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body;

use crate::response::{IrrevocableResponse, WebError, WebResponse};
use ottla_base::env::{Env, fair_blocking};
use ottla_base::memory::{FairPermit, FairPool};
use ottla_base::phrases::byte_size;

pub(crate) const UNCOUNTED_BYTES: usize = 64 << 10;
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(3);
/// The memory of one parsed JSON value, including its key and the spare capacity of its list.
const VALUE_BYTES: usize = 128;
/// The parser rejects a text with more values.
const VALUES_MAX: usize = 4_000_000;
/// The additional memory of an object that is a record: its result, and its part of the response.
const RECORD_BYTES: usize = 384;
const RECORDS_MAX: usize = 100_000;

/// One principal's access to the pool. Cheap to clone.
#[derive(Clone)]
pub struct HttpMemory {
    env: Env,
    owner: Arc<str>,
}

/// Bytes that hold on to their memory reservation.
struct ReservedBytes<B, P> {
    bytes: B,
    _permit: P,
}

impl HttpMemory {
    pub(crate) fn new(env: &Env, owner: &Arc<str>) -> HttpMemory {
        HttpMemory { env: env.clone(), owner: Arc::clone(owner) }
    }

    /// The share that all unauthenticated clients use together.
    pub(crate) fn for_anonymous(env: &Env) -> HttpMemory {
        HttpMemory::new(env, &"guests".into())
    }

    /// Reserves `bytes`, after a short wait if necessary.
    pub async fn reserve(&self, bytes: usize) -> Result<FairPermit, WebError> {
        self.reserve_within(bytes, WAIT_MAX).await
    }

    /// Like [`HttpMemory::reserve`], for a stream that has already started and should slow down rather than fail.
    pub async fn reserve_within(&self, bytes: usize, wait: Duration) -> Result<FairPermit, WebError> {
        let mut permit = self.empty_permit();
        self.resize(&mut permit, bytes, wait).await.map(|()| permit)
    }

    /// Runs `work` off the async threads, within this principal's share of the blocking threads for HTTP.
    pub async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        fair_blocking(&self.env, &self.owner, work).await
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    pub(crate) fn empty_permit(&self) -> FairPermit {
        self.pool().empty_permit(&self.owner)
    }

    pub(crate) async fn resize(&self, permit: &mut FairPermit, bytes: usize, wait: Duration) -> Result<(), WebError> {
        if permit.try_resize(if bytes > UNCOUNTED_BYTES { bytes } else { 0 }) {
            return Ok(());
        }
        let bytes_max = self.pool().amount_max(&self.owner);
        if bytes > bytes_max {
            let [needed, most] = [bytes, bytes_max].map(|bytes| byte_size(bytes as u64));
            let why = format!("The request needs about {needed} of memory, but this node allows {most} per request");
            return Err(WebError::new(413, format!("{why}. Send a smaller request or increase ottla.memory.bytes")));
        }
        self.env.timeout(wait, permit.resize(bytes)).await.ok_or_else(|| self.exhausted())
    }

    /// Counts a response against the pool until it is sent. The response to a request without side effects is dropped
    /// if it does not fit, unless the principal holds no other memory.
    pub(crate) fn charge(&self, response: WebResponse, is_safe: bool) -> Result<WebResponse, WebError> {
        let mut permit = self.empty_permit();
        if let Some(bytes) = response.0.body().size_hint().exact().map(|bytes| bytes as usize) {
            if bytes <= UNCOUNTED_BYTES {
                return Ok(response);
            }
            let is_revocable = is_safe && response.0.extensions().get::<IrrevocableResponse>().is_none();
            if !permit.try_resize(bytes) && is_revocable && self.pool().held_by(&self.owner) > 0 {
                return Err(self.exhausted());
            }
        }
        let memory = self.clone();
        let mut first = Some(permit);
        let mut counted = move |chunk: Bytes| {
            let mut permit = first.take().unwrap_or_else(|| memory.empty_permit());
            permit.force(chunk.len());
            with_permit(chunk, permit)
        };
        // Mapping a body drops its length.
        let length = response.0.body().size_hint().exact();
        let (head, body) = response.0.into_parts();
        let body = match length {
            Some(_) => WebResponse::new(200, "", counted(whole(body))).0.into_body(),
            None => body.map_frame(move |frame| frame.map_data(&mut counted)).boxed_unsync(),
        };
        Ok(WebResponse(hyper::Response::from_parts(head, body)))
    }

    fn pool(&self) -> &FairPool {
        &self.env.memory().http
    }

    fn exhausted(&self) -> WebError {
        let size = byte_size(self.pool().size() as u64);
        let why = format!(
            "Not enough memory is available for your request. All HTTP clients of this node share a limit of {size}"
        );
        WebError::new(42901, format!("{why}. Try again later or increase ottla.memory.bytes"))
    }
}

/// Estimates the memory needed to parse a JSON text and produce its records, excluding its strings.
pub fn json_cost(json: &[u8]) -> usize {
    let (values, objects) = count_json(json);
    VALUE_BYTES * values + RECORD_BYTES * RECORDS_MAX.min(objects)
}

/// Estimates the memory needed only to parse a JSON text, excluding its strings.
pub fn json_tree_cost(json: &[u8]) -> usize {
    VALUE_BYTES * count_json(json).0
}

/// Counts the JSON values, and how many of them are objects.
fn count_json(json: &[u8]) -> (usize, usize) {
    let mut values = 0;
    let mut objects = 0;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b'{' if !is_quoted => objects += 1,
            b',' | b'[' if !is_quoted => values += 1,
            _ => {}
        }
    }
    (VALUES_MAX.min(values + objects), objects)
}

pub(crate) fn with_permit(bytes: impl AsRef<[u8]> + Send + 'static, permit: impl Send + 'static) -> Bytes {
    Bytes::from_owner(ReservedBytes { bytes, _permit: permit })
}

/// The bytes of a body that is in memory.
fn whole(body: crate::response::ResponseBody) -> Bytes {
    let collected = futures_util::FutureExt::now_or_never(body.collect()).and_then(Result::ok);
    collected.expect("a body with a length is in memory").to_bytes()
}

impl<B: AsRef<[u8]>, P> AsRef<[u8]> for ReservedBytes<B, P> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_in_strings_costs_nothing() {
        assert_eq!(json_cost(br#"{"a":"{,[\",","b":[1,2]}"#), 4 * VALUE_BYTES + RECORD_BYTES);
    }
}
