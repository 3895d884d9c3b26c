//! One run of a node, from startup to shutdown.
//!
//! Each run has its own runtime, as if it were a process: shutting the runtime down ends all its tasks and closes its
//! sockets.
//!
//! Invariant: the phase is [`RunPhase::Ended`] only after the node has released its directory.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use ottla_api::Services;
use ottla_api::faults::RequestFaults;
use ottla_base::env::Env;
use ottla_server::{Server, Start, start_durable};

/// How long shutdown waits for pending disk work.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Tests run many clusters at once, and none of them needs all cores of a large machine.
const WORKERS_MAX: usize = 4;

/// How to stop a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NodeStopMode {
    Controlled,
    Abrupt,
}

#[derive(Clone)]
enum RunPhase {
    Starting,
    Ready(Weak<Services>),
    /// Holds the reason, unless the node was asked to stop.
    Ended(Option<String>),
}

/// A handle on a run.
pub(crate) struct NodeRun {
    phase: watch::Receiver<RunPhase>,
    stop_mode: watch::Sender<Option<NodeStopMode>>,
}

/// State that survives restarts of a node.
#[derive(Clone)]
pub(crate) struct DevNodeHandles {
    /// The data outlives the process, so the metadata is synced.
    pub is_persistent: bool,
    pub faults: Arc<RequestFaults>,
    pub disk: Arc<Mutex<FakeDiskState>>,
    /// Set to the reason when any node of the cluster stops unexpectedly after it was ready.
    pub failure: watch::Sender<Option<String>>,
}

/// The simulated disk-full state of a node, and the run that it applies to.
#[derive(Default)]
pub(crate) struct FakeDiskState {
    is_full: bool,
    of: Weak<Services>,
}

impl FakeDiskState {
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(crate) fn fill(&mut self, is_full: bool) {
        self.is_full = is_full;
        self.of.upgrade().inspect(|services| services.partitions.log_dirs().pretend_full(is_full));
    }

    fn attach(&mut self, services: &Arc<Services>) {
        self.of = Arc::downgrade(services);
        self.fill(self.is_full);
    }
}

impl NodeRun {
    /// Starts a node without waiting for it to become ready.
    pub(crate) fn begin(env: &Env, start: Start, links: DevNodeHandles) -> Result<NodeRun, String> {
        let (show, phase) = watch::channel(RunPhase::Starting);
        let (stop_mode, told) = watch::channel(None);
        let body = move || {
            let ended = run(start, &links, &show, told);
            show.send_replace(RunPhase::Ended(ended.err()));
        };
        env.thread("ottla-node", body).map_err(|failure| format!("cannot start a thread: {failure}"))?;
        Ok(NodeRun { phase, stop_mode })
    }

    /// The node's services; `None` unless it is ready. The node cannot be restarted while they are held.
    pub(crate) fn services(&self) -> Option<Arc<Services>> {
        match &*self.phase.borrow() {
            RunPhase::Ready(services) => services.upgrade(),
            RunPhase::Starting | RunPhase::Ended(_) => None,
        }
    }

    /// Why the node stopped unexpectedly, if it did.
    pub(crate) fn failure(&self) -> Option<String> {
        match &*self.phase.borrow() {
            RunPhase::Ended(why) => why.clone(),
            _ => self.phase.has_changed().is_err().then(|| "the node panicked".to_owned()),
        }
    }

    /// True from the beginning of startup until the run has ended.
    pub(crate) fn is_alive(&self) -> bool {
        !matches!(*self.phase.borrow(), RunPhase::Ended(_))
    }

    /// Signals the node to stop.
    pub(crate) fn end(&self, stop_mode: NodeStopMode) {
        self.stop_mode.send_replace(Some(stop_mode));
    }

    pub(crate) async fn ended(&self) {
        // An error means that the thread has exited.
        let _ = self.phase.clone().wait_for(|phase| matches!(phase, RunPhase::Ended(_))).await;
    }
}

/// The body of a node's thread.
fn run(
    start: Start,
    links: &DevNodeHandles,
    show: &watch::Sender<RunPhase>,
    told: watch::Receiver<Option<NodeStopMode>>,
) -> Result<(), String> {
    let workers = std::thread::available_parallelism().map_or(1, usize::from).min(WORKERS_MAX);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build();
    let runtime = runtime.map_err(|failure| format!("cannot start the runtime: {failure}"))?;
    let env = Env::real();
    let ended = runtime.block_on(Box::pin(serve(&env, start, links, show, told)));
    env.abort_all();
    runtime.shutdown_timeout(CLOSE_TIMEOUT);
    env.join_threads(CLOSE_TIMEOUT);
    ended
}

async fn serve(
    env: &Env,
    start: Start,
    links: &DevNodeHandles,
    show: &watch::Sender<RunPhase>,
    told: watch::Receiver<Option<NodeStopMode>>,
) -> Result<(), String> {
    let stop_mode = async || told.clone().wait_for(Option::is_some).await.ok().and_then(|stop_mode| *stop_mode);
    let given_up = Box::pin(async { _ = stop_mode().await });
    let link = |services: &Arc<Services>| {
        services.faults.get_or_init(|| Arc::clone(&links.faults));
        links.disk.lock().attach(services);
    };
    let started = match links.is_persistent {
        true => start_durable(env.clone(), start, &link, given_up).await.map_err(String::from),
        false => Server::start_throwaway(env.clone(), start, &link, given_up).await,
    };
    let server = match started {
        Ok(server) => server,
        Err(why) => return if told.borrow().is_some() { Ok(()) } else { Err(why) },
    };
    show.send_replace(RunPhase::Ready(Arc::downgrade(server.services())));
    let outcome = tokio::select! {
        biased;
        stop_mode = stop_mode() => Ok(stop_mode),
        why = server.failed() => Err(why),
    };
    if let Err(why) = &outcome {
        links.failure.send_replace(Some(format!("node {}: {why}", server.services().node)));
    }
    match outcome {
        Ok(Some(NodeStopMode::Controlled)) => server.stop().await,
        _ => server.crash(),
    }
    outcome.map(drop)
}
