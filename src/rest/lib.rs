//! The REST proxy.

use std::sync::Arc;
use std::time::Duration;

use ottla_base::env::{BoxFuture, Env};
use ottla_registry::SchemaRegistry;
use ottla_web::{WebError, WebRequest, WebResponse, WebService};

pub struct RestProxy;
pub struct RestSettings {
    pub instance_timeout: Duration,
    pub request_timeout: Duration,
    pub instances_max: usize,
    pub response_bytes_max: usize,
}
#[derive(Default)]
pub struct RestFigures {
    pub instances: u64,
    pub produced_records: u64,
    pub failed_records: u64,
    pub consumed_records: u64,
}

impl RestProxy {
    pub fn new(_: &Env, _: String, _: SchemaRegistry, _: RestSettings) -> Arc<RestProxy> {
        Arc::new(RestProxy)
    }
    pub fn figures(&self) -> RestFigures {
        RestFigures::default()
    }
    pub async fn stop(&self) {}
}

impl WebService for RestProxy {
    fn answer(self: Arc<Self>, _: WebRequest) -> BoxFuture<'static, Result<WebResponse, WebError>> {
        Box::pin(async { Err(WebError::new(404, "HTTP 404 Not Found")) })
    }
    fn error_type(&self, _: &str) -> &'static str {
        "application/json"
    }
}
