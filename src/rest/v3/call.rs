//! The context that a handler receives for one v3 request: its path parameters, its body, and a client with the
//! caller's permissions.

use std::sync::Arc;
use std::time::Duration;

use super::fields::{ObjectFields, TEXT_BYTES_MAX};
use super::resources::{JSON, ResourceJson, ResourceLink};
use crate::errors::kafka_error;
use crate::proxy::{RestProxy, compute};
use ottla_base::error::ErrorCode;
use ottla_client::{ClientError, KafkaClient, RetryPolicy, TopicDescription, is_retriable};
use ottla_schemas::json::Json;
use ottla_web::{ServedRequest, WebError, WebResponse, json_cost};

/// The maximum size of a request body that has no records.
const BODY_BYTES_MAX: usize = 4 << 20;

/// An unknown topic is a final result here, so it is not retried.
const RETRIES: RetryPolicy = RetryPolicy {
    is_retriable: |code| code != ErrorCode::UnknownTopicOrPartition && is_retriable(code),
    timeout: Duration::from_secs(30),
    ..RetryPolicy::DEFAULT
};

pub(super) type CallOutcome = Result<WebResponse, WebError>;

/// A request for this cluster.
pub(super) struct ClusterCall {
    pub proxy: Arc<RestProxy>,
    pub request: ServedRequest,
    pub client: KafkaClient,
    pub cluster: ResourceLink,
    /// The path parameters, by their names in the route.
    parameters: Vec<(&'static str, String)>,
}

impl ClusterCall {
    /// Rejects a request that is for another cluster or does not accept JSON. `values` are the parameters of `path`.
    pub fn new(
        proxy: Arc<RestProxy>,
        request: ServedRequest,
        path: &'static str,
        values: Vec<String>,
    ) -> Result<ClusterCall, WebError> {
        request.accepted(&[JSON])?;
        if values.iter().any(|value| value.len() > TEXT_BYTES_MAX) {
            return Err(not_found());
        }
        let names = path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
        let call = ClusterCall {
            client: request.caller.client().with_retries(RETRIES),
            cluster: ResourceLink::of_cluster(&proxy.base_url(&request), &proxy.cluster_id),
            parameters: names.zip(values).collect(),
            proxy,
            request,
        };
        match call.parameter("cluster").filter(|id| *id != call.proxy.cluster_id) {
            Some(other) => Err(WebError::new(404, format!("Cluster {other} cannot be found."))),
            None => Ok(call),
        }
    }

    /// A path parameter, if the route has it.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(other, _)| *other == name).map(|(_, value)| value.as_str())
    }

    /// A path parameter that the route is known to have.
    pub fn name(&self, name: &str) -> &str {
        self.parameter(name).unwrap_or_default()
    }

    /// A path parameter that is a broker ID or a partition index. Non-numeric text results in a 404.
    pub fn number(&self, name: &str) -> Result<i32, WebError> {
        self.name(name).parse().map_err(|_| not_found())
    }

    /// Describes the topic in the path.
    pub async fn topic(&self, with_operations: bool) -> Result<TopicDescription, WebError> {
        let names = [self.name("topic")];
        self.client
            .describe_topics(Some(&names), with_operations)
            .await
            .map_err(refused)?
            .pop()
            .ok_or_else(unknown_topic)
    }

    /// Rejects a body whose declared content type is not JSON.
    pub fn check_content_type(&self) -> Result<(), WebError> {
        match self.request.content_type() {
            Some(other) if other != JSON => Err(WebError::new(415, "HTTP 415 Unsupported Media Type")),
            _ => Ok(()),
        }
    }

    /// Reads the body of an admin request: an object that may have only the `known` fields.
    pub async fn fields(&mut self, known: &[&str]) -> Result<ObjectFields, WebError> {
        self.request.body.limit(BODY_BYTES_MAX);
        let body = self.json().await?.ok_or_else(empty_body)?;
        ObjectFields::new(String::new(), body, known)
    }

    /// The whole body; `None` if it is empty or null.
    pub async fn json(&mut self) -> Result<Option<Json>, WebError> {
        self.check_content_type()?;
        let body = self.request.body.whole(json_cost).await?;
        if body.trim_ascii().is_empty() {
            return Ok(None);
        }
        let json = compute(&self.request.caller, body.len(), move || parse(&body)).await?;
        Ok(Some(json).filter(|json| *json != Json::Null))
    }

    /// Starts a response object with the fields that all resources have.
    pub fn resource(&self, kind: &str, link: &ResourceLink) -> ResourceJson {
        ResourceJson::new(kind, link, &self.proxy.cluster_id)
    }
}

/// The JSON value in a body, or in one record of a stream.
pub(super) fn parse(text: &[u8]) -> Result<Json, WebError> {
    let text = std::str::from_utf8(text).map_err(|why| bad_request(format!("the JSON is not valid UTF-8: {why}")))?;
    Json::parse(text).map_err(bad_request)
}

/// The HTTP error for a failed Kafka call, with the broker's own error message if it sent one.
pub(super) fn refused(error: ClientError) -> WebError {
    match &error {
        ClientError::Refused { refusal, .. } if !refusal.message.is_empty() => {
            WebError { message: refusal.message.clone(), ..kafka_error(error) }
        }
        _ => kafka_error(error),
    }
}

pub(super) fn bad_request(why: impl std::fmt::Display) -> WebError {
    WebError::new(400, format!("Bad Request: {why}"))
}

pub(super) fn empty_body() -> WebError {
    WebError::new(42206, "Payload error. Request body is empty. Data is required.")
}

pub(super) fn not_found() -> WebError {
    WebError::new(404, "HTTP 404 Not Found")
}

pub(super) fn unknown_topic() -> WebError {
    WebError::new(40403, "This server does not host this topic-partition.")
}
