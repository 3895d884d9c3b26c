//! `ottla dev`: a temporary cluster in one process, with an HTTP API through which tests inject faults.
//!
//! Main modules:
//! * `plan` derives each node's ports and settings from the command-line options.
//! * `cluster` and `node` start and stop the nodes.
//! * `routes` and `orders` implement the fault injection API.
//! * `directory` manages the temporary data directory, and `parent` detects that the parent process has exited.
//!
//! Invariants:
//! * Everything listens on 127.0.0.1.
//! * The nodes are ordinary brokers. No broker outside `ottla dev` has the fault injection API.
//! * The data directory is removed after the last node has stopped, even if startup or the run fails.
//!
//! Test suites in `compat-tests`: `dev`, `public-api`, `fixtures`.

mod cluster;
mod directory;
mod faults;
mod node;
mod parent;
mod plan;
mod routes;

use std::path::PathBuf;
use std::sync::Arc;

use serde::Serialize;

pub use parent::WatchedProcess;
pub use plan::{DevOptions, FAULTS_PORT, NODES_MAX, TopicWish};

use cluster::DevCluster;
use directory::ThrowawayDir;
use ottla_base::env::Env;
use plan::{DevPlan, HOST};

/// Where a throw-away cluster is reached. The services are those of node 1.
#[derive(Clone, Debug, Serialize)]
pub struct DevAddresses {
    pub bootstrap_servers: String,
    pub registry_url: String,
    pub rest_url: String,
    pub console_url: String,
    pub metrics_url: String,
    pub faults_url: String,
    pub data_dir: PathBuf,
    pub pid: u32,
    pub nodes: Vec<NodeAddress>,
}

/// Where clients reach one node.
#[derive(Clone, Debug, Serialize)]
pub struct NodeAddress {
    pub id: i32,
    pub address: String,
}

/// Why a throw-away cluster has not run until it was told to end; a sentence for the user.
#[derive(Debug)]
pub enum DevFailure {
    /// An argument or a setting is wrong.
    Usage(String),
    Failed(String),
}

/// Runs a cluster until `end` is ready, and removes it. `ready` is called when everything answers; its error ends
/// the cluster, too.
pub async fn run(
    env: &Env,
    options: DevOptions,
    ready: impl FnOnce(&DevAddresses) -> Result<(), String>,
    end: impl Future<Output = ()>,
) -> Result<(), DevFailure> {
    let directory = ThrowawayDir::create(env, &std::env::temp_dir()).map_err(DevFailure::Failed)?;
    let plan = DevPlan::of(env, options, directory.path())?;
    let advice =
        if is_any_in_use(env, &plan.default_ports).await { ". Use --free-ports to pick unused ports" } else { "" };
    let cluster = Arc::new(DevCluster::new(env, &plan));
    let outcome = tokio::select! {
        biased;
        () = end => Ok(()),
        why = cluster.failed() => Err(why),
        Err(why) = start(env, &plan, &cluster, ready) => Err(why + advice),
    };
    // A fault that is being injected holds the nodes.
    env.abort_all();
    cluster.end().await;
    outcome.and(directory.remove()).map_err(DevFailure::Failed)
}

async fn is_any_in_use(env: &Env, ports: &[u16]) -> bool {
    for port in ports {
        if env.net().bind(HOST, *port).await.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse) {
            return true;
        }
    }
    false
}

async fn start(
    env: &Env,
    plan: &DevPlan,
    cluster: &Arc<DevCluster>,
    ready: impl FnOnce(&DevAddresses) -> Result<(), String>,
) -> Result<(), String> {
    let listener = env.net().bind(HOST, plan.faults_port).await;
    let listener = listener.map_err(|failure| format!("fault injection listener: cannot bind {failure}"))?;
    cluster.found(&plan.topics).await?;
    env.spawn(routes::serve(env, listener, cluster));
    ready(&plan.addresses)?;
    env.blocking(|| directory::sweep(&std::env::temp_dir())).await;
    Ok(())
}
