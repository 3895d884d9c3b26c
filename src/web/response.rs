//! A service's response: a body, a stream, or an error in Confluent's format.

use std::fmt;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Body, Frame};
use hyper::header::{CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Response, StatusCode};
use serde::Serialize;

pub(crate) type ResponseBody = UnsyncBoxBody<Bytes, String>;

/// An error response, sent as `{"error_code": code, "message": message}`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct WebError {
    #[serde(skip)]
    pub status: u16,
    #[serde(rename = "error_code")]
    pub code: u32,
    pub message: String,
}

/// The response to a request.
pub struct WebResponse(pub(crate) Response<ResponseBody>);

/// See [`WebResponse::irrevocable`].
#[derive(Clone)]
pub(crate) struct IrrevocableResponse;

impl WebError {
    /// An error whose status is the first three digits of `code`.
    pub fn new(code: u32, message: impl Into<String>) -> WebError {
        let mut status = code;
        while status > 999 {
            status /= 10;
        }
        WebError { status: status as u16, code, message: message.into() }
    }
}

impl fmt::Display for WebError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; error code: {}", self.message, self.code)
    }
}

impl WebResponse {
    pub fn new(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> WebResponse {
        WebResponse::typed(content_type, Full::new(body.into()).map_err(|never| match never {}).boxed_unsync())
            .with_status(status)
    }

    /// A response with status 200 and a JSON body.
    pub fn json(content_type: &'static str, value: &impl Serialize) -> WebResponse {
        WebResponse::new(200, content_type, serde_json::to_vec(value).expect("an answer has only text as keys"))
    }

    pub fn empty(status: u16) -> WebResponse {
        WebResponse(Response::default()).with_status(status)
    }

    /// Sends status 200 immediately, and then `chunks`, which is polled only while the client is reading.
    pub fn stream(content_type: &'static str, chunks: impl Stream<Item = Bytes> + Send + 'static) -> WebResponse {
        WebResponse::fallible_stream(content_type, chunks.map(Ok))
    }

    /// Like [`WebResponse::stream`], but an error aborts the connection, so that the client does not mistake a partial
    /// body for a complete one.
    pub fn fallible_stream(
        content_type: &'static str,
        chunks: impl Stream<Item = Result<Bytes, String>> + Send + 'static,
    ) -> WebResponse {
        WebResponse::typed(content_type, StreamBody::new(chunks.map(|chunk| chunk.map(Frame::data))).boxed_unsync())
    }

    pub fn with_status(mut self, status: u16) -> WebResponse {
        *self.0.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        self
    }

    /// Adds a header, unless `value` has characters that a header cannot hold.
    pub fn with_header(mut self, name: &'static str, value: &str) -> WebResponse {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.0.headers_mut().append(name, value);
        }
        self
    }

    /// Marks the response to a GET that had side effects, so that it is sent even if memory is low.
    pub fn irrevocable(mut self) -> WebResponse {
        self.0.extensions_mut().insert(IrrevocableResponse);
        self
    }

    /// True if the body is in memory rather than a stream.
    pub(crate) fn is_whole(&self) -> bool {
        self.0.body().size_hint().exact().is_some()
    }

    /// Keeps `guard` alive for as long as the body is streaming.
    pub(crate) fn with_guard(self, guard: impl Send + 'static) -> WebResponse {
        if self.is_whole() {
            return self;
        }
        WebResponse(self.0.map(|body| body.map_frame(move |frame| (frame, &guard).0).boxed_unsync()))
    }

    fn typed(content_type: &'static str, body: ResponseBody) -> WebResponse {
        let mut response = Response::new(body);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        // Bodies contain user-supplied text, which a browser must never interpret as a web page.
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        WebResponse(response)
    }
}
