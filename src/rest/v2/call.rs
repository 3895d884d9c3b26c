//! The context that a handler receives for one v2 request.

use std::sync::Arc;

use serde::Serialize;

use crate::format::{EmbeddedFormat, PLAIN};
use crate::proxy::{RestProxy, compute};
use ottla_schemas::json::Json;
use ottla_web::{ServedRequest, WebError, WebResponse, json_tree_cost};

/// The maximum size of a request body that has no records.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The maximum size of such a body after parsing: enough for 25,000 offsets.
const PARSED_BYTES_MAX: usize = 24 << 20;
const JSON: &str = "application/json";

pub(super) type V2Response = Result<WebResponse, WebError>;

pub(super) struct V2Call {
    pub proxy: Arc<RestProxy>,
    pub request: ServedRequest,
    /// The route's path parameters: topic and partition, or group and instance.
    pub parameters: Vec<String>,
    response_type: &'static str,
}

impl V2Call {
    /// Rejects the request before doing any work if the client accepts none of the response's possible media types.
    pub fn new(proxy: Arc<RestProxy>, request: ServedRequest, parameters: Vec<String>) -> Result<V2Call, WebError> {
        let response_type = request.accepted(&media_types())?;
        Ok(V2Call { proxy, request, parameters, response_type })
    }

    /// A 200 response with a JSON value that contains no records.
    pub fn json(&self, value: &impl Serialize) -> V2Response {
        Ok(WebResponse::json(self.response_type, value))
    }

    /// Reads and parses a body that has no records. Returns null if there is no body.
    pub async fn body(&mut self) -> Result<Json, WebError> {
        self.request.body.limit(BODY_BYTES_MAX);
        let body = self.request.body.whole(json_tree_cost).await?;
        if !body.is_empty() && self.request.content_type().is_some_and(|sent| !media_types().contains(&&*sent)) {
            return Err(WebError::new(415, format!("HTTP 415 Unsupported Media Type: Content-Type must be {PLAIN}")));
        }
        if json_tree_cost(&body) > PARSED_BYTES_MAX {
            return Err(WebError::new(413, "The request body contains too many JSON values"));
        }
        compute(&self.request.caller, body.len(), move || parse(&body)).await
    }

    /// The partition in the path, if the route has one.
    pub fn partition(&self) -> Result<Option<i32>, WebError> {
        let refused = |text| WebError::new(40402, format!("Invalid partition {text}: expected a number."));
        self.parameters.get(1).map(|text| text.parse().map_err(|_| refused(text))).transpose()
    }
}

/// The JSON of a body; null if it is blank.
pub(super) fn parse(body: &[u8]) -> Result<Json, WebError> {
    let text = str::from_utf8(body).map_err(|why| WebError::new(400, format!("The body is not valid UTF-8: {why}")))?;
    if text.trim_ascii_start().is_empty() {
        return Ok(Json::Null);
    }
    Json::parse(text).map_err(|why| WebError::new(400, format!("Cannot parse the request body: {why}")))
}

fn media_types() -> Vec<&'static str> {
    [PLAIN, JSON].into_iter().chain(EmbeddedFormat::ALL.map(EmbeddedFormat::media_type)).collect()
}
