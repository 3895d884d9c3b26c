//! Dispatches a request to the handler for its API version.

use std::sync::Arc;

use crate::format::PLAIN;
use crate::proxy::RestProxy;
use crate::{v2, v3};
use ottla_base::env::BoxFuture;
use ottla_web::{ServedRequest, WebError, WebResponse, WebService};

impl WebService for RestProxy {
    fn respond(self: Arc<Self>, request: ServedRequest) -> BoxFuture<'static, Result<WebResponse, WebError>> {
        match request.path.first().is_some_and(|first| first == "v3") {
            true => Box::pin(v3::respond(self, request)),
            false => Box::pin(v2::respond(self, request)),
        }
    }

    fn error_type(&self, path: &str) -> &'static str {
        if path.split('/').find(|segment| !segment.is_empty()) == Some("v3") { "application/json" } else { PLAIN }
    }
}
