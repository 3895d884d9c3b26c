//! The metrics listener: `/metrics` for Prometheus, and the pages below `/health`. Plain HTTP/1.1, read-only.
//!
//! Invariants: nothing here changes state; a scrape holds no lock while it renders its page.

mod cluster_series;
mod collect;
mod connections;
mod group_series;
mod health;
mod quorum_series;
mod series;
mod share_groups;

use std::sync::Arc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode, header};

pub use collect::{Collector, broker_state};
pub use health::Health;

use ottla_base::env::{BoxFuture, Env, Listener};

/// The status of a page of health that says no.
const NO: StatusCode = StatusCode::SERVICE_UNAVAILABLE;

/// Serves the pages of `collector` on `listener`; never returns.
pub async fn serve(env: Env, listener: Box<dyn Listener>, collector: Arc<Collector>) {
    let answer = move |request: Request<Incoming>| -> BoxFuture<'static, Response<Full<Bytes>>> {
        let collector = collector.clone();
        Box::pin(async move { answer(&request, &collector).await })
    };
    connections::serve(env, listener, Arc::new(answer)).await;
}

async fn answer(request: &Request<Incoming>, collector: &Collector) -> Response<Full<Bytes>> {
    if request.method() != Method::GET {
        return text(StatusCode::METHOD_NOT_ALLOWED, "only GET is served here\n".into());
    }
    let health = &collector.health;
    match request.uri().path() {
        "/metrics" => text(StatusCode::OK, collector.render().await),
        "/health/live" => text(StatusCode::OK, "live\n".into()),
        "/health/ready" => match collector.not_ready() {
            None => text(StatusCode::OK, format!("ready\n{}{}", collector.disk_problems(), health.problems())),
            Some(reason) => text(NO, format!("not ready: {reason}\n{}", health.conditions())),
        },
        "/health/caught-up" => match collector.not_caught_up() {
            None => text(StatusCode::OK, "caught up\n".into()),
            Some(reason) => text(NO, format!("not caught up: {reason}\n{}", health.conditions())),
        },
        "/health/may-stop" => match health.may_stop().await {
            Ok(costs) => text(StatusCode::OK, lines("may stop", &costs)),
            Err(reasons) => text(NO, lines("must not stop", &reasons)),
        },
        _ => {
            let paths = "/metrics, /health/live, /health/ready, /health/caught-up or /health/may-stop";
            text(StatusCode::NOT_FOUND, format!("try {paths}\n"))
        }
    }
}

/// A verdict, and below it one line for each reason.
fn lines(verdict: &str, reasons: &[String]) -> String {
    reasons.iter().fold(format!("{verdict}\n"), |page, reason| page + reason + "\n")
}

fn text(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
