//! The port of faults: JSON over HTTP below `/faults`.
//!
//! Invariants: a request of a web page is refused, also under a name that was pointed at this machine. An order goes on
//! when its caller stops waiting.

use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use crate::cluster::{DevCluster, DevNodes, OrderRefusal};
use crate::node::NodeEnding;
use crate::orders::{LeaderOrder, NodeOrder, RequestOrder, ShownFault, StopOrder, parse};
use ottla_api::faults::REQUEST_FAULTS_MAX;
use ottla_base::env::Env;

const BODY_BYTES_MAX: usize = 4096;

const ROUTES: &str = "GET /faults, DELETE /faults, and POST /faults/ followed by error, delay, drop, move-leader, \
                      stop-node, start-node, fill-disk, free-disk or clear";

pub(crate) fn router(env: &Env, cluster: &Arc<DevCluster>) -> Router {
    let (env, cluster) = (env.clone(), Arc::clone(cluster));
    Router::new().fallback(move |request: Request| async move {
        env.spawn(answer(cluster, request)).await.unwrap_or_else(|_| refusal(StatusCode::SERVICE_UNAVAILABLE, "ending"))
    })
}

async fn answer(cluster: Arc<DevCluster>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    if !is_of_local_program(&head.headers) {
        return refusal(StatusCode::FORBIDDEN, "faults are ordered at 127.0.0.1 or localhost, and not by a web page");
    }
    let Ok(body) = to_bytes(body, BODY_BYTES_MAX).await else {
        return refusal(StatusCode::BAD_REQUEST, &format!("the body is cut off, or above {BODY_BYTES_MAX} bytes"));
    };
    let order = match (head.method.as_str(), head.uri.path().trim_end_matches('/')) {
        ("GET", "" | "/faults") => return respond(StatusCode::OK, &state(&cluster, &*cluster.nodes().await)),
        ("DELETE", "/faults") => "clear",
        ("POST", path) => path.strip_prefix("/faults/").unwrap_or_default(),
        _ => "",
    };
    match carry_out(&cluster, order, &body).await {
        Ok(Some(answer)) => respond(StatusCode::OK, &answer),
        Ok(None) => refusal(StatusCode::NOT_FOUND, &format!("there is no such route; there are {ROUTES}")),
        Err(OrderRefusal::Invalid(why)) => refusal(StatusCode::BAD_REQUEST, &why),
        Err(OrderRefusal::Failed(why)) => refusal(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

/// `None` if there is no such order.
async fn carry_out(cluster: &DevCluster, order: &str, body: &[u8]) -> Result<Option<Value>, OrderRefusal> {
    if matches!(order, "error" | "delay" | "drop") {
        let added = cluster.faults().add(parse::<RequestOrder>(body)?.fault(order, cluster)?);
        let full = || OrderRefusal::Invalid(format!("{REQUEST_FAULTS_MAX} faults wait for requests: clear them"));
        return Ok(Some(json!(ShownFault::from(added.ok_or_else(full)?))));
    }
    let node = |id: Option<i32>| id.map(|id| cluster.node(id)).transpose();
    let mut nodes = cluster.nodes().await;
    match order {
        "move-leader" => {
            let order: LeaderOrder = parse(body)?;
            let leader = nodes.move_leader(&order.topic, order.partition.unwrap_or(0), node(order.node)?).await?;
            return Ok(Some(json!({ "leader": leader.0 })));
        }
        "stop-node" => {
            let order: StopOrder = parse(body)?;
            let ending = if order.abrupt == Some(true) { NodeEnding::Abrupt } else { NodeEnding::Controlled };
            nodes.stop(cluster.node(order.node)?, ending).await?;
        }
        "start-node" => nodes.start(node(parse::<NodeOrder>(body)?.node)?).await?,
        "fill-disk" => nodes.fill_disks(node(parse::<NodeOrder>(body)?.node)?, true),
        "free-disk" => nodes.fill_disks(node(parse::<NodeOrder>(body)?.node)?, false),
        "clear" => {
            cluster.faults().clear();
            nodes.fill_disks(None, false);
            nodes.start(None).await?;
        }
        _ => return Ok(None),
    }
    Ok(Some(state(cluster, &nodes)))
}

fn state(cluster: &DevCluster, nodes: &DevNodes) -> Value {
    let faults: Vec<ShownFault> = cluster.faults().list().into_iter().map(ShownFault::from).collect();
    json!({ "faults": faults, "nodes": nodes.states() })
}

/// A browser names the page's origin in every request that can change something.
fn is_of_local_program(headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).and_then(|host| host.split(':').next());
    !headers.contains_key(ORIGIN) && matches!(host, Some("127.0.0.1" | "localhost"))
}

fn refusal(status: StatusCode, message: &str) -> Response {
    respond(status, &json!({ "message": message }))
}

fn respond(status: StatusCode, body: &Value) -> Response {
    (status, [(CONTENT_TYPE, "application/json")], format!("{body}\n")).into_response()
}
