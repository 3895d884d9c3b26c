//! The metrics listener: `/metrics` for Prometheus, `/health/live`, `/health/ready`. Plain HTTP/1.1, read-only.
//!
//! Invariants: nothing here changes state; a scrape holds no lock while it renders its page.

mod cluster_health;
mod collect;
mod connections;
mod share_groups;

use std::sync::Arc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode, header};

pub use collect::{Collector, broker_state};

use crate::env::{BoxFuture, Env, Listener};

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
    match request.uri().path() {
        "/metrics" => text(StatusCode::OK, collector.render().await),
        "/health/live" => text(StatusCode::OK, "live\n".into()),
        "/health/ready" => match collector.not_ready() {
            None => {
                let (disks, cluster) = (collector.disk_problems(), collector.cluster_problems());
                text(StatusCode::OK, format!("ready\n{disks}{cluster}"))
            }
            Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")),
        },
        _ => text(StatusCode::NOT_FOUND, "try /metrics, /health/live or /health/ready\n".into()),
    }
}

fn text(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
