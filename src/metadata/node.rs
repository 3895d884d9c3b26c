//! One node's metadata subsystem: its role in the quorum, its controller if it has one, and the newest image.
//!
//! Invariants: reads never wait, because an image is an immutable value. Every change goes through Raft, even with a
//! single voter. An acknowledged change survives a crash, because the quorum syncs before it responds.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::controller::balancing;
use crate::controller::queue::not_controller;
use crate::controller::registrations::Registration;
use crate::controller::round_loop::Controller;
use crate::controller::rules::ControllerRules;
use crate::controller::sessions::Sessions;
use crate::controller::tasks::ControllerTasks;
use crate::controller::voter_levels;
use crate::controller_connections::{ControllerConnections, MESSAGE_TAG};
use crate::policies::ActivePolicies;
use crate::quorum::observer::Observer;
use crate::quorum::published::Published;
use crate::quorum::raft_node::RaftNode;
use crate::quorum::settings::{QuorumSettings, StartError};
use crate::quorum::start::QuorumOptions;
use crate::quorum::stored::{read_bootstrap, read_initial_voters};
use crate::quorum::types::VoterId;
use ottla_base::env::{BoxFuture, Env, spawn_critical};
use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, ClusterId, KafkaUuid};
use ottla_base::meta_store::MetaStore;
use ottla_config::Config;
use ottla_image::brokers::Endpoint;
use ottla_image::features::KRAFT_VERSION;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::{ResourceKind, SettingMap};
use ottla_image::{ActiveController, ClusterImage};
use ottla_peer::{Address, Connector};
use ottla_security::listeners::OutgoingSecurity;

/// The information that a broker provides when it registers, without its id.
#[derive(Clone, Debug, Default)]
pub struct BrokerProfile {
    pub rack: Option<String>,
    pub endpoints: Vec<Endpoint>,
    /// Supported levels by feature name, both ends inclusive.
    pub features: BTreeMap<String, (i16, i16)>,
    /// The ids of its log directories.
    pub log_dirs: Vec<KafkaUuid>,
    /// The epoch of the broker's previous incarnation if every directory still has all the data that it had then,
    /// otherwise -1.
    pub previous_epoch: i64,
    /// The incarnation id of this process. If `None`, a random one is generated.
    pub incarnation: Option<KafkaUuid>,
}

/// The options for starting a node's metadata subsystem.
pub struct MetadataOptions {
    /// The store of the metadata directory.
    pub store: Arc<dyn MetaStore>,
    pub node: BrokerId,
    /// The id of the metadata directory.
    pub directory: KafkaUuid,
    /// The cluster that this node must belong to. If it is not set, a new cluster generates a random id.
    pub cluster_id: Option<ClusterId>,
    pub broker: BrokerProfile,
    pub quorum: QuorumSettings,
    /// The feature levels that a new cluster finalizes.
    pub bootstrap_features: Vec<(String, i16)>,
    /// The cluster-wide broker settings that a new cluster stores.
    pub bootstrap_settings: SettingMap,
    pub rules: ControllerRules,
    /// How this node connects to controllers.
    pub security: OutgoingSecurity,
    /// The log is replaced by a snapshot when it is larger than both this value and the last snapshot. It is
    /// [`SNAPSHOT_LOG_BYTES`], except in tests that want snapshots.
    pub snapshot_log_bytes: u64,
}

/// The default log size that triggers a snapshot. It keeps replay at startup below a few milliseconds.
pub const SNAPSHOT_LOG_BYTES: u64 = 1 << 20;

/// The metadata of the cluster, as this node knows it. Cheap to clone.
#[derive(Clone)]
pub struct Metadata {
    pub(super) env: Env,
    /// Opens the connections to other nodes.
    pub(super) connector: Connector,
    pub(super) published: Arc<Published>,
    pub(super) role: NodeRole,
    ended: watch::Receiver<Option<String>>,
    /// The information that this broker provides when it registers.
    pub(super) registration: Arc<Registration>,
    /// The cluster that this node was configured to belong to.
    cluster_id: ClusterId,
    pub(super) connections: Arc<ControllerConnections>,
    /// When the last heartbeat that got a response was sent, and whether the response said that this broker is fenced.
    pub(super) last_heartbeat: Arc<Mutex<Option<(Instant, bool)>>>,
}

/// A node's role in the metadata quorum (`process.roles`).
#[expect(clippy::large_enum_variant, reason = "there are a few handles of one node, mostly of the large kind")]
#[derive(Clone)]
pub(super) enum NodeRole {
    Controller {
        quorum: RaftNode,
        tasks: ControllerTasks,
        /// The name of the listener on which every controller is reached.
        listener: Option<String>,
    },
    /// A broker that only follows the metadata.
    Observer { observer: Observer, end: Arc<watch::Sender<Option<String>>> },
}

impl Metadata {
    /// Starts this node's metadata subsystem. A controller that is the only voter is active when this returns.
    /// Otherwise this returns before any metadata is known, and the controllers find each other once their listeners
    /// serve [`Metadata::peer_message`]. The caller registers the broker ([`Metadata::register_broker`]) and keeps its
    /// session alive ([`Metadata::heartbeat`]).
    pub async fn start(env: &Env, options: MetadataOptions) -> Result<Metadata, StartError> {
        let BrokerProfile { rack, endpoints, features, log_dirs, previous_epoch, incarnation } = options.broker.clone();
        let incarnation = incarnation.unwrap_or_else(|| env.random_uuid());
        let id = options.node;
        let registration = Registration { id, incarnation, rack, endpoints, features, log_dirs, previous_epoch };
        let registration = Arc::new(registration);
        if options.quorum.controller {
            return Metadata::start_controller(env, options, registration).await;
        }
        let cluster_id = options.cluster_id.unwrap_or_default();
        let connector = Connector::new(env, &options.security);
        let me = VoterId::new(options.node, options.directory);
        let observer = Observer::start(&connector, me, options.store, cluster_id.uuid(), &options.quorum).await?;
        let published = observer.published().clone();
        let (end, ended) = watch::channel(None);
        let end = Arc::new(end);
        let of_task = observer.clone();
        let tell = end.clone();
        env.spawn(async move { tell.send_replace(Some(of_task.ended().await)) });
        let role = NodeRole::Observer { observer, end };
        let env = env.clone();
        let connections = Arc::default();
        let last_heartbeat = Arc::default();
        Ok(Metadata { env, connector, published, role, ended, registration, cluster_id, connections, last_heartbeat })
    }

    /// Boxed, so that openraft and the controller are compiled only in this crate.
    fn start_controller(
        env: &Env,
        options: MetadataOptions,
        registration: Arc<Registration>,
    ) -> BoxFuture<'_, Result<Metadata, StartError>> {
        Box::pin(Metadata::join_quorum(env, options, registration))
    }

    async fn join_quorum(
        env: &Env,
        options: MetadataOptions,
        registration: Arc<Registration>,
    ) -> Result<Metadata, StartError> {
        let MetadataOptions { node, directory, snapshot_log_bytes, .. } = options;
        let store = options.store.clone();
        let read = move || Ok::<_, std::io::Error>((read_bootstrap(&*store)?, read_initial_voters(&*store)?));
        let (formatted, first_voters) = env.blocking(read).await?;
        let quorum_options = QuorumOptions {
            store: options.store,
            node,
            directory,
            cluster_id: options.cluster_id.as_ref().map(ClusterId::uuid).unwrap_or_default(),
            initial_voters: options.quorum.initial_voters(node, formatted.is_some(), first_voters)?,
            member: options.quorum.member(),
            auto_join: options.quorum.auto_join,
            seeds: options.quorum.seeds(),
            timing: options.quorum.timing,
            snapshot_log_bytes,
        };
        let listener = options.quorum.endpoints.first().map(|endpoint| endpoint.listener.clone());
        let is_dynamic = options.quorum.has_dynamic_voters();
        let connector = Connector::new(env, &options.security);
        let quorum = RaftNode::start(&connector, quorum_options).await?;
        let known = quorum.image().cluster_id.clone();
        let wanted = options.cluster_id.unwrap_or_else(|| known.clone());
        if !known.is_none() && wanted != known {
            quorum.shutdown().await;
            return Err(StartError::Identity(format!(
                "it belongs to cluster {known}, but this node is configured for cluster {wanted}"
            )));
        }
        let cluster_id = if wanted.is_none() { env.random_uuid().into() } else { wanted };
        // Do not use the broker's incarnation id, which the next process may reuse.
        let identity = ActiveController { node, directory, incarnation: env.random_uuid() };
        let mut features = options.bootstrap_features;
        // A quorum with statically configured voters is at `kraft.version` 0.
        features.retain(|(name, _)| is_dynamic || name != KRAFT_VERSION);
        let bootstrap = bootstrap(cluster_id.clone(), formatted, features, options.bootstrap_settings);
        let settings = Arc::new(options.rules.controller.clone());
        let (controller, requests) = Controller::new(env, quorum.clone(), options.rules, identity, bootstrap);
        let ended = supervise(env, controller);
        let published = quorum.published().clone();
        let sessions = Sessions::default();
        let tasks = ControllerTasks {
            connector: connector.clone(),
            requests,
            published: published.clone(),
            sessions,
            settings,
            balancer: Arc::default(),
        };
        if quorum.is_only_voter()
            && let Err(why) = active(&tasks, ended.clone()).await
        {
            quorum.shutdown().await;
            return Err(StartError::Quorum(why));
        }
        spawn_critical(env, "controller timers", tasks.clone().run_periodic_tasks());
        spawn_critical(env, "balancer", balancing::task::run(tasks.clone()));
        spawn_critical(env, "broker probes", tasks.clone().probe_suspect_brokers());
        spawn_critical(env, "voter levels", voter_levels::poll(tasks.clone(), quorum.clone()));
        let role = NodeRole::Controller { quorum, tasks, listener };
        let env = env.clone();
        let connections = Arc::default();
        let last_heartbeat = Arc::default();
        Ok(Metadata { env, connector, published, role, ended, registration, cluster_id, connections, last_heartbeat })
    }

    /// Returns the information that this broker provides when it registers.
    pub fn registration(&self) -> &Registration {
        &self.registration
    }

    /// Opens connections to controllers.
    pub fn connector(&self) -> &Connector {
        &self.connector
    }

    /// The newest image; an empty one before this node has any.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.published.image()
    }

    /// Returns a receiver that is notified of every newer image. Intermediate images may be skipped.
    pub fn watch(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.published.watch()
    }

    /// Returns the number of broker heartbeats that timed out on this controller since startup.
    pub fn timed_out_heartbeats(&self) -> u64 {
        self.sessions().timed_out()
    }

    /// Returns the broker sessions, which are empty if this node is not a controller.
    pub(super) fn sessions(&self) -> Sessions {
        match &self.role {
            NodeRole::Controller { tasks, .. } => tasks.sessions.clone(),
            NodeRole::Observer { .. } => Sessions::default(),
        }
    }

    /// True if this node is the active controller: its claim has been applied, and it still leads as far as it knows.
    pub fn is_active(&self) -> bool {
        matches!(&self.role, NodeRole::Controller { tasks, .. } if tasks.requests.is_active())
    }

    /// Returns a receiver that holds the controller epoch while this node is the active controller, and is notified
    /// when that changes. `None` if this node is not a controller.
    pub fn watch_active(&self) -> Option<watch::Receiver<Option<i32>>> {
        match &self.role {
            NodeRole::Controller { tasks, .. } => Some(tasks.requests.active.clone()),
            NodeRole::Observer { .. } => None,
        }
    }

    /// The newest leader of the quorum that this node knows, and where it listens.
    pub fn active_controller(&self) -> Option<(BrokerId, Address)> {
        let (id, address) = match &self.role {
            NodeRole::Controller { quorum, .. } => quorum.leader()?,
            NodeRole::Observer { observer, .. } => observer.leader()?,
        };
        Some((id, address?))
    }

    /// Handles a message of the private API ([`ottla_wire::PRIVATE_API`]). Returns `NOT_CONTROLLER` if this node is not
    /// a controller.
    pub async fn peer_message(&self, body: Bytes) -> Result<Bytes, ApiError> {
        match &self.role {
            _ if body.first() == Some(&MESSAGE_TAG) => Ok(self.handle_private_request(&body).await),
            NodeRole::Controller { quorum, .. } => Ok(quorum.respond(body).await),
            NodeRole::Observer { .. } => Err(not_controller()),
        }
    }

    /// The epoch under which this broker is registered; -1 if it is not.
    pub fn broker_epoch(&self) -> i64 {
        self.image().brokers.by_id(self.registration.id).map_or(-1, |broker| broker.epoch)
    }

    /// The incarnation id under which this process registers its broker.
    pub fn incarnation(&self) -> KafkaUuid {
        self.registration.incarnation
    }

    /// The cluster that this node belongs to.
    pub(super) fn cluster_id(&self) -> ClusterId {
        let known = self.image().cluster_id.clone();
        if known.is_none() { self.cluster_id.clone() } else { known }
    }

    /// Waits until this node can no longer take part in the quorum, and returns the reason. The process must then exit.
    pub async fn ended(&self) -> String {
        let mut ended = self.ended.clone();
        match ended.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the metadata controller stopped unexpectedly".into(),
        }
    }

    /// Shuts down gracefully, which makes [`Metadata::ended`] return.
    pub async fn shutdown(&self) {
        match &self.role {
            NodeRole::Controller { quorum, .. } => {
                quorum.hand_over().await;
                quorum.shutdown().await;
            }
            NodeRole::Observer { end, .. } => _ = end.send_replace(Some("this node has been stopped".into())),
        }
    }
}

/// Provides the node's static settings: its topic policies, and the defaults that topics inherit. Call it before the
/// node serves requests.
pub fn configure_policies(metadata: &Metadata, config: Arc<Config>) {
    metadata.published.policies.configure(config);
}

/// The topic policies in this node's newest image; `None` if the setting is empty.
pub fn active_policies(metadata: &Metadata) -> Option<Arc<ActivePolicies>> {
    metadata.published.policies.active(&metadata.image())
}

/// Returns the first records of a new cluster. If the directory was formatted with records, they replace `features`.
fn bootstrap(
    cluster_id: ClusterId,
    formatted: Option<Vec<MetadataRecord>>,
    features: Vec<(String, i16)>,
    settings: SettingMap,
) -> Vec<MetadataRecord> {
    let level = |(name, level)| MetadataRecord::FeatureLevel { name, level };
    let levels = formatted.unwrap_or_else(|| features.into_iter().map(level).collect());
    let settings = settings.into_iter().map(|(key, value)| MetadataRecord::Config {
        kind: ResourceKind::Broker,
        name: String::new(),
        key,
        value: Some(value),
    });
    std::iter::once(MetadataRecord::ClusterId { id: cluster_id }).chain(levels).chain(settings).collect()
}

/// Waits until the only controller of a quorum is active.
async fn active(tasks: &ControllerTasks, ended: watch::Receiver<Option<String>>) -> Result<(), String> {
    let mut active = tasks.requests.active.clone();
    if active.wait_for(Option::is_some).await.is_err() {
        return Err(ended.borrow().clone().unwrap_or_else(|| "the metadata controller has stopped".into()));
    }
    Ok(())
}

/// Runs the controller. The returned receiver gets the exit reason when the controller stops, even if it panicked.
fn supervise(env: &Env, controller: Controller) -> watch::Receiver<Option<String>> {
    let (tell, ended) = watch::channel(None);
    let run = env.spawn(controller.run());
    env.spawn(async move {
        let reason = run.await.unwrap_or_else(|failure| format!("the metadata controller failed: {failure}"));
        tell.send_replace(Some(reason));
    });
    ended
}
