//! Version 3 of the API.

use std::sync::Arc;

use crate::proxy::RestProxy;
use ottla_web::{WebError, WebRequest, WebResponse};

pub(crate) async fn answer(_: Arc<RestProxy>, _: WebRequest) -> Result<WebResponse, WebError> {
    Err(WebError::new(404, "HTTP 404 Not Found"))
}
