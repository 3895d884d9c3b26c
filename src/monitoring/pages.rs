//! The routes of the metrics listener, and their response bodies.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};

use crate::collect::Collector;
use ottla_web::{PlainRequest, WebResponse, WebRoute, route_of};

/// The HTTP status of a failed health check.
const UNHEALTHY_STATUS: u16 = 503;
const PLAIN_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

enum HealthPage {
    Metrics,
    Live,
    Ready,
    CaughtUp,
    MayStop,
}

const ROUTES: &[WebRoute<HealthPage>] = &[
    WebRoute { method: "GET", path: "/metrics", handler: HealthPage::Metrics },
    WebRoute { method: "GET", path: "/health/live", handler: HealthPage::Live },
    WebRoute { method: "GET", path: "/health/ready", handler: HealthPage::Ready },
    WebRoute { method: "GET", path: "/health/caught-up", handler: HealthPage::CaughtUp },
    WebRoute { method: "GET", path: "/health/may-stop", handler: HealthPage::MayStop },
];

pub(crate) async fn respond(collector: Arc<Collector>, request: PlainRequest) -> WebResponse {
    match route_of(ROUTES, request.method.as_str(), &request.path).map(|(route, _)| &route.handler) {
        Ok(HealthPage::Metrics) => metrics(collector).await,
        Ok(HealthPage::Live) => text(200, "live\n"),
        Ok(HealthPage::Ready) => ready(&collector),
        Ok(HealthPage::CaughtUp) => caught_up(&collector),
        Ok(HealthPage::MayStop) => may_stop(&collector).await,
        Err(error) if error.status == 405 => text(405, "only GET is supported\n").with_header("allow", "GET,HEAD"),
        Err(_) => text(404, "try /metrics, /health/live, /health/ready, /health/caught-up or /health/may-stop\n"),
    }
}

async fn metrics(collector: Arc<Collector>) -> WebResponse {
    let env = collector.services.env.clone();
    let (bytes, parts) = env.aside(async move { collector.render().await }).await;
    // Yield between chunks so that other tasks on this worker can run.
    let parts = stream::iter(parts).then(|part| tokio::task::yield_now().map(|()| Bytes::from(part)));
    WebResponse::stream(PLAIN_TEXT, parts).with_header("content-length", &bytes.to_string())
}

fn ready(collector: &Collector) -> WebResponse {
    match collector.not_ready() {
        None => text(200, format!("ready\n{}{}", collector.disk_problems(), collector.health.problems())),
        Some(reason) => text(UNHEALTHY_STATUS, format!("not ready: {reason}\n{}", collector.health.conditions())),
    }
}

fn caught_up(collector: &Collector) -> WebResponse {
    match collector.not_caught_up() {
        None => text(200, "caught up\n"),
        Some(reason) => text(UNHEALTHY_STATUS, format!("not caught up: {reason}\n{}", collector.health.conditions())),
    }
}

async fn may_stop(collector: &Collector) -> WebResponse {
    match collector.health.may_stop().await {
        Ok(costs) => text(200, lines("may stop", &costs)),
        Err(reasons) => text(UNHEALTHY_STATUS, lines("must not stop", &reasons)),
    }
}

/// A verdict, and below it one line for each reason.
fn lines(verdict: &str, reasons: &[String]) -> String {
    reasons.iter().fold(format!("{verdict}\n"), |page, reason| page + reason + "\n")
}

fn text(status: u16, body: impl Into<Bytes>) -> WebResponse {
    WebResponse::new(status, PLAIN_TEXT, body)
}
