//! The metadata of one node: its part in the quorum, its controller if it has one, and the newest image.
//!
//! Invariants: reading never waits: an image is an immutable value. Every change goes through raft, with one voter as
//! with many. What has been answered survives a crash, because the quorum syncs before it answers.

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
use crate::controller::rules::Rules;
use crate::controller::sessions::Sessions;
use crate::controller::tasks::ControllerTasks;
use crate::controller::voter_levels;
use crate::controller_connections::{ControllerConnections, MESSAGE_MARK};
use crate::policies::ActivePolicies;
use crate::quorum::observer::Observer;
use crate::quorum::published::Published;
use crate::quorum::raft_node::RaftNode;
use crate::quorum::settings::{QuorumSettings, StartError};
use crate::quorum::start::QuorumOptions;
use crate::quorum::stored::{read_bootstrap, read_first_voters};
use crate::quorum::types::VoterId;
use ottla_base::env::{BoxFuture, Env, spawn_vital};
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

/// What a broker says of itself when it registers, without its id.
#[derive(Clone, Debug, Default)]
pub struct BrokerProfile {
    pub rack: Option<String>,
    pub endpoints: Vec<Endpoint>,
    /// Supported levels by feature name, both ends inclusive.
    pub features: BTreeMap<String, (i16, i16)>,
    /// The ids of its log directories.
    pub log_dirs: Vec<KafkaUuid>,
    /// The epoch of its earlier incarnation, if every directory still has what it had then; else -1.
    pub previous_epoch: i64,
    /// The id of this process; `None`: one is drawn.
    pub incarnation: Option<KafkaUuid>,
}

/// What the metadata of a node is started with.
pub struct MetadataOptions {
    /// The store of the metadata directory.
    pub store: Arc<dyn MetaStore>,
    pub node: BrokerId,
    /// The id of the metadata directory.
    pub directory: KafkaUuid,
    /// The cluster this node must belong to; a new cluster without one draws its own.
    pub cluster_id: Option<ClusterId>,
    pub broker: BrokerProfile,
    pub quorum: QuorumSettings,
    /// Levels a new cluster finalizes.
    pub bootstrap_features: Vec<(String, i16)>,
    /// Cluster-wide broker settings that a new cluster writes down.
    pub bootstrap_settings: SettingMap,
    pub rules: Rules,
    /// How this node connects to controllers.
    pub security: OutgoingSecurity,
    /// The log is replaced by a snapshot when it is heavier than this, and than the last snapshot:
    /// [`SNAPSHOT_LOG_BYTES`] unless a test wants snapshots.
    pub snapshot_log_bytes: u64,
}

/// Keeps the replay at a start below a few milliseconds.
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
    /// What this broker says of itself when it registers.
    pub(super) registration: Arc<Registration>,
    /// The cluster that this node was told to belong to.
    cluster_id: ClusterId,
    pub(super) connections: Arc<ControllerConnections>,
    /// When the last heartbeat that was answered was sent, and whether the answer was that this broker is fenced.
    pub(super) last_heartbeat: Arc<Mutex<Option<(Instant, bool)>>>,
}

/// What a node is for the metadata quorum (`process.roles`).
#[expect(clippy::large_enum_variant, reason = "there are a few handles of one node, mostly of the large kind")]
#[derive(Clone)]
pub(super) enum NodeRole {
    Controller {
        quorum: RaftNode,
        tasks: ControllerTasks,
        /// The listener at which every controller is found.
        listener: Option<String>,
    },
    /// A broker that only follows the metadata.
    Observer { observer: Observer, end: Arc<watch::Sender<Option<String>>> },
}

impl Metadata {
    /// Starts this node's part in the metadata. A controller that is all of the quorum is active when this returns.
    /// Otherwise this returns before anything is known: controllers find each other while their listeners serve
    /// [`Metadata::peer_message`]. The caller registers the broker ([`Metadata::register_broker`]) and keeps it alive
    /// ([`Metadata::heartbeat`]).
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
        let read = move || Ok::<_, std::io::Error>((read_bootstrap(&*store)?, read_first_voters(&*store)?));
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
        // Not that of the broker, which the next process may use again.
        let identity = ActiveController { node, directory, incarnation: env.random_uuid() };
        let mut features = options.bootstrap_features;
        // Voters that are a setting are those of version 0.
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
        spawn_vital(env, "controller timers", tasks.clone().run_periodic_tasks());
        spawn_vital(env, "balancer", balancing::task::run(tasks.clone()));
        spawn_vital(env, "broker probes", tasks.clone().probe_suspect_brokers());
        spawn_vital(env, "voter levels", voter_levels::poll(tasks.clone(), quorum.clone()));
        let role = NodeRole::Controller { quorum, tasks, listener };
        let env = env.clone();
        let connections = Arc::default();
        let last_heartbeat = Arc::default();
        Ok(Metadata { env, connector, published, role, ended, registration, cluster_id, connections, last_heartbeat })
    }

    /// What this broker says of itself when it registers.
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

    /// Changes with every newer image; images in between may be skipped.
    pub fn watch(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.published.watch()
    }

    /// Heartbeats of brokers that this controller did not answer in time, since its start.
    pub fn timed_out_heartbeats(&self) -> u64 {
        self.sessions().timed_out()
    }

    /// The sessions of brokers; none if this node is no controller.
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

    /// Changes when this node becomes the active controller, with its controller epoch, and when it no longer is.
    /// `None` if this node is no controller.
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

    /// Answers a message of the private API ([`ottla_wire::PRIVATE_API`]). `NOT_CONTROLLER` if this node is no
    /// controller.
    pub async fn peer_message(&self, body: Bytes) -> Result<Bytes, ApiError> {
        match &self.role {
            _ if body.first() == Some(&MESSAGE_MARK) => Ok(self.handle_private_request(&body).await),
            NodeRole::Controller { quorum, .. } => Ok(quorum.answer(body).await),
            NodeRole::Observer { .. } => Err(not_controller()),
        }
    }

    /// The epoch under which this broker is registered; -1 if it is not.
    pub fn broker_epoch(&self) -> i64 {
        self.image().brokers.by_id(self.registration.id).map_or(-1, |broker| broker.epoch)
    }

    /// The id that this process registers its broker under.
    pub fn incarnation(&self) -> KafkaUuid {
        self.registration.incarnation
    }

    /// The cluster that this node belongs to.
    pub(super) fn cluster_id(&self) -> ClusterId {
        let known = self.image().cluster_id.clone();
        if known.is_none() { self.cluster_id.clone() } else { known }
    }

    /// Waits until this node can no longer take part in the quorum, and says why. The process must end then.
    pub async fn ended(&self) -> String {
        let mut ended = self.ended.clone();
        match ended.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the metadata controller stopped unexpectedly".into(),
        }
    }

    /// Ends in good order; [`Metadata::ended`] returns.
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

/// The first records of a new cluster. Those that the directory was formatted with take the place of `features`.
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

/// Runs the controller. What is returned has a value when it has ended, even if it panicked.
fn supervise(env: &Env, controller: Controller) -> watch::Receiver<Option<String>> {
    let (tell, ended) = watch::channel(None);
    let run = env.spawn(controller.run());
    env.spawn(async move {
        let reason = run.await.unwrap_or_else(|failure| format!("the metadata controller failed: {failure}"));
        tell.send_replace(Some(reason));
    });
    ended
}
