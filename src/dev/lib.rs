//! `ottla dev`: a development cluster in one process, with an HTTP API through which tests inject faults.
//!
//! Main modules:
//! * `plan` derives each node's ports and settings from the command-line options.
//! * `cluster` and `node` start and stop the nodes.
//! * `routes` and `faults` implement the fault injection API.
//! * `directory` manages the temporary data directory, and `kept` the one that `--data-dir` names.
//! * `parent` detects that the parent process has exited.
//!
//! Invariants:
//! * Everything listens on 127.0.0.1, except for the Kafka, registry and proxy ports that `--advertise` opens.
//! * The nodes are ordinary brokers. No broker outside `ottla dev` has the fault injection API.
//! * A temporary data directory is removed after the last node has stopped, even if startup or the run fails.
//!
//! Test suites in `compat-tests`: `dev`, `public-api`, `fixtures`.

mod cluster;
mod directory;
mod faults;
mod kept;
mod node;
mod parent;
mod plan;
mod routes;

use std::path::PathBuf;
use std::sync::Arc;

use serde::Serialize;

pub use kept::IDENTITY_FILE;
pub use parent::WatchedProcess;
pub use plan::{ContainerAccess, DevOptions, FAULTS_PORT, NODES_MAX, TopicSpec};

use cluster::DevCluster;
use directory::DevTempDir;
use kept::PersistentDir;
use ottla_base::env::Env;
use ottla_client::KafkaClient;
use plan::{DevPlan, HOST};

/// The addresses of a development cluster. The HTTP services are those of node 1.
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
    /// Only present with `--advertise`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertised: Option<AdvertisedAddresses>,
}

/// Where containers and other machines reach the cluster.
#[derive(Clone, Debug, Serialize)]
pub struct AdvertisedAddresses {
    pub bootstrap_servers: String,
    pub registry_url: String,
    pub rest_url: String,
}

/// Where clients reach one node.
#[derive(Clone, Debug, Serialize)]
pub struct NodeAddress {
    pub id: i32,
    pub address: String,
}

/// Why a development cluster failed before it was asked to stop, as a message for the user.
#[derive(Debug)]
pub enum DevFailure {
    /// An argument or a setting is invalid.
    Usage(String),
    Failed(String),
}

/// Runs once all services respond, and before other clients can create or write a topic.
pub trait PrepareStep: AsyncFnOnce(KafkaClient, &DevAddresses) -> Result<(), String> {}
impl<F: AsyncFnOnce(KafkaClient, &DevAddresses) -> Result<(), String>> PrepareStep for F {}

/// Runs once the cluster is serving clients.
pub trait ReadyStep: FnOnce(&DevAddresses) -> Result<(), String> {}
impl<F: FnOnce(&DevAddresses) -> Result<(), String>> ReadyStep for F {}

/// Runs a cluster until `end` completes, then removes its data unless it is in a persistent directory. An error in
/// either step also stops the cluster.
pub async fn run(
    env: &Env,
    options: DevOptions,
    steps: (Option<impl PrepareStep>, impl ReadyStep),
    end: impl Future<Output = ()>,
) -> Result<(), DevFailure> {
    if let Some(path) = &options.data_dir {
        let directory = PersistentDir::open(path).map_err(DevFailure::Usage)?;
        let plan = DevPlan::of(env, options, &directory.path, directory.identity.clone())?;
        directory.initialize(&plan.identity).map_err(DevFailure::Failed)?;
        return run_planned(env, &plan, steps, end).await.map_err(DevFailure::Failed);
    }
    let directory = DevTempDir::create(env, &std::env::temp_dir()).map_err(DevFailure::Failed)?;
    let plan = DevPlan::of(env, options, directory.path(), None)?;
    run_planned(env, &plan, steps, end).await.and(directory.remove()).map_err(DevFailure::Failed)
}

async fn run_planned(
    env: &Env,
    plan: &DevPlan,
    steps: (Option<impl PrepareStep>, impl ReadyStep),
    end: impl Future<Output = ()>,
) -> Result<(), String> {
    let advice =
        if is_any_in_use(env, &plan.default_ports).await { ". Use --free-ports to pick unused ports" } else { "" };
    let cluster = Arc::new(DevCluster::new(env, plan));
    let outcome = tokio::select! {
        biased;
        () = end => Ok(()),
        why = cluster.failed() => Err(why),
        Err(why) = start(env, plan, &cluster, steps) => Err(why + advice),
    };
    // A fault injection in progress holds the lock on the nodes.
    env.abort_all();
    cluster.end().await;
    outcome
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
    (prepare, ready): (Option<impl PrepareStep>, impl ReadyStep),
) -> Result<(), String> {
    let listener = env.net().bind(HOST, plan.faults_port).await;
    let listener = listener.map_err(|failure| format!("fault injection listener: cannot bind {failure}"))?;
    if prepare.is_some() {
        cluster.block_client_writes();
    }
    cluster.found(&plan.topics).await?;
    if let Some(prepare) = prepare {
        prepare(cluster.client().await?, &plan.addresses).await?;
        cluster.faults().clear();
    }
    env.spawn(routes::serve(env, listener, cluster));
    ready(&plan.addresses)?;
    env.blocking(|| directory::sweep(&std::env::temp_dir())).await;
    Ok(())
}
