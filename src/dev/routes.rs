//! The fault injection API: JSON over HTTP under `/faults`.
//!
//! Invariants: requests from web pages are rejected, even under a host name that was pointed at this machine (DNS
//! rebinding). A fault injection continues even if its caller stops waiting.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::cluster::{DevCluster, DevNodes, FaultRejection};
use crate::faults::{FaultView, LeaderFaultSpec, NodeFaultSpec, RequestFaultSpec, StopFaultSpec, parse};
use crate::node::NodeStopMode;
use ottla_api::faults::REQUEST_FAULTS_MAX;
use ottla_base::env::{BoxFuture, Env, Listener};
use ottla_web::{PlainRequest, WebResponse};

const BODY_BYTES_MAX: usize = 4096;

const ROUTES: &str = "GET /faults, DELETE /faults, and POST /faults/ACTION, where ACTION is error, delay, drop, \
                      move-leader, stop-node, start-node, fill-disk, free-disk or clear";

/// Serves the fault injection API. The future never completes.
pub(crate) fn serve(env: &Env, listener: Box<dyn Listener>, cluster: &Arc<DevCluster>) -> BoxFuture<'static, ()> {
    let tasks = env.clone();
    let cluster = Arc::clone(cluster);
    let respond = move |request| {
        let responding = tasks.spawn(handle_request(Arc::clone(&cluster), request));
        Box::pin(async move { responding.await.unwrap_or_else(|_| refusal(503, "shutting down")) }) as _
    };
    ottla_web::serve_plain(env.clone(), listener, Arc::new(respond))
}

async fn handle_request(cluster: Arc<DevCluster>, mut request: PlainRequest) -> WebResponse {
    if !is_from_local_client(&request) {
        return refusal(
            403,
            "the fault injection API requires a Host header of 127.0.0.1 or localhost, and rejects \
             requests from web pages",
        );
    }
    request.body.limit(BODY_BYTES_MAX);
    let Ok(body) = request.body.whole(|_| 0).await else {
        return refusal(400, &format!("the request body is truncated or larger than {BODY_BYTES_MAX} bytes"));
    };
    let action = match (request.method.as_str(), &Vec::from_iter(request.path.iter().map(String::as_str))[..]) {
        ("GET", [] | ["faults"]) => return respond(200, &state(&cluster, &*cluster.nodes().await)),
        ("DELETE", ["faults"]) => "clear",
        ("POST", ["faults", action]) => action,
        _ => "",
    };
    match carry_out(&cluster, action, &body).await {
        Ok(Some(response)) => respond(200, &response),
        Ok(None) => refusal(404, &format!("unknown route; the routes are {ROUTES}")),
        Err(FaultRejection::Invalid(why)) => refusal(400, &why),
        Err(FaultRejection::Failed(why)) => refusal(503, &why),
    }
}

/// Performs a fault action. Returns `None` if the action is unknown.
async fn carry_out(cluster: &DevCluster, action: &str, body: &[u8]) -> Result<Option<Value>, FaultRejection> {
    if matches!(action, "error" | "delay" | "drop") {
        let added = cluster.faults().add(parse::<RequestFaultSpec>(body)?.fault(action, cluster)?);
        let full = || {
            FaultRejection::Invalid(format!(
                "cannot inject more than {REQUEST_FAULTS_MAX} faults: clear the existing faults first"
            ))
        };
        return Ok(Some(json!(FaultView::from(added.ok_or_else(full)?))));
    }
    let node = |id: Option<i32>| id.map(|id| cluster.node(id)).transpose();
    let mut nodes = cluster.nodes().await;
    match action {
        "move-leader" => {
            let spec: LeaderFaultSpec = parse(body)?;
            let leader = nodes.move_leader(&spec.topic, spec.partition.unwrap_or(0), node(spec.node)?).await?;
            return Ok(Some(json!({ "leader": leader.0 })));
        }
        "stop-node" => {
            let spec: StopFaultSpec = parse(body)?;
            let ending = if spec.abrupt == Some(true) { NodeStopMode::Abrupt } else { NodeStopMode::Controlled };
            nodes.stop(cluster.node(spec.node)?, ending).await?;
        }
        "start-node" => nodes.start(node(parse::<NodeFaultSpec>(body)?.node)?).await?,
        "fill-disk" => nodes.fill_disks(node(parse::<NodeFaultSpec>(body)?.node)?, true),
        "free-disk" => nodes.fill_disks(node(parse::<NodeFaultSpec>(body)?.node)?, false),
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
    let faults: Vec<FaultView> = cluster.faults().list().into_iter().map(FaultView::from).collect();
    json!({ "faults": faults, "nodes": nodes.states() })
}

/// True if the request comes from a local client and not a web page. Browsers send the page's origin with every request
/// that can change state.
fn is_from_local_client(request: &PlainRequest) -> bool {
    let host = request.header("host").and_then(|host| host.split(':').next());
    !request.has_header("origin") && matches!(host, Some("127.0.0.1" | "localhost"))
}

fn refusal(status: u16, message: &str) -> WebResponse {
    respond(status, &json!({ "message": message }))
}

fn respond(status: u16, body: &Value) -> WebResponse {
    WebResponse::new(status, "application/json", format!("{body}\n"))
}
