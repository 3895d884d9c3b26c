//! The routes of the metrics listener, and the text of their answers.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::{FutureExt, StreamExt, stream};

use crate::collect::Collector;

/// The status of a health check that fails.
const NO: StatusCode = StatusCode::SERVICE_UNAVAILABLE;
const PLAIN_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(crate) fn router(collector: Arc<Collector>) -> Router {
    let paths = "try /metrics, /health/live, /health/ready, /health/caught-up or /health/may-stop\n";
    Router::new()
        .route("/metrics", get(metrics))
        .route("/health/live", get(|| async { text(StatusCode::OK, "live\n") }))
        .route("/health/ready", get(ready))
        .route("/health/caught-up", get(caught_up))
        .route("/health/may-stop", get(may_stop))
        .method_not_allowed_fallback(|| async { text(StatusCode::METHOD_NOT_ALLOWED, "only GET is served here\n") })
        .fallback(move || async move { text(StatusCode::NOT_FOUND, paths) })
        .with_state(collector)
}

async fn metrics(State(collector): State<Arc<Collector>>) -> Response {
    let env = collector.services.env.clone();
    let (bytes, parts) = env.aside(async move { collector.render().await }).await;
    // Other tasks of this worker get their turn between two parts.
    let parts = stream::iter(parts).then(|part| tokio::task::yield_now().map(|()| Ok::<_, Infallible>(part)));
    ([(header::CONTENT_TYPE, PLAIN_TEXT)], [(header::CONTENT_LENGTH, bytes)], Body::from_stream(parts)).into_response()
}

async fn ready(State(collector): State<Arc<Collector>>) -> Response {
    match collector.not_ready() {
        None => text(StatusCode::OK, format!("ready\n{}{}", collector.disk_problems(), collector.health.problems())),
        Some(reason) => text(NO, format!("not ready: {reason}\n{}", collector.health.conditions())),
    }
}

async fn caught_up(State(collector): State<Arc<Collector>>) -> Response {
    match collector.not_caught_up() {
        None => text(StatusCode::OK, "caught up\n"),
        Some(reason) => text(NO, format!("not caught up: {reason}\n{}", collector.health.conditions())),
    }
}

async fn may_stop(State(collector): State<Arc<Collector>>) -> Response {
    match collector.health.may_stop().await {
        Ok(costs) => text(StatusCode::OK, lines("may stop", &costs)),
        Err(reasons) => text(NO, lines("must not stop", &reasons)),
    }
}

/// A verdict, and below it one line for each reason.
fn lines(verdict: &str, reasons: &[String]) -> String {
    reasons.iter().fold(format!("{verdict}\n"), |page, reason| page + reason + "\n")
}

fn text(status: StatusCode, body: impl Into<String>) -> Response {
    (status, [(header::CONTENT_TYPE, PLAIN_TEXT)], body.into()).into_response()
}
