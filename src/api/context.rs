//! The context of a request: its header, its connection, and the broker's services.
//!
//! Invariant: a [`Context`] is cheap to clone, so that a deferred reply can capture what it needs.

#[path = "../legacy/api.rs"]
mod legacy;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::faults::{FaultTarget, RequestFaults};
use crate::mirror_desk::MirrorControl;
use crate::node_reporter::NodeReporter;
use crate::sasl_session::SaslSession;
use crate::schema_check::SchemaCheck;
use crate::sequence_gaps::SequenceGaps;
use crate::stats::ApiStats;
use crate::throttling::{RequestTime, ThrottledUntil};
use crate::translate::address;
use ottla_admin::delays::DelayedPartition;
use ottla_base::env::{Env, ReusedTimer};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, TopicIdPartition};
use ottla_base::memory::ResponsePool;
use ottla_broker::acl_authorizer::AclAuthorizer;
use ottla_broker::admin_log::{AdminChange, AdminChanges, AdminLog};
use ottla_broker::audit_limit::AuditLimit;
use ottla_broker::authorizer::{AuthorizationAction, Authorizer, Requester};
use ottla_broker::diagnostics::clients::{ClientRegistry, RegisteredClient};
use ottla_broker::diagnostics::groups::GroupLags;
use ottla_broker::diagnostics::refusals::Refusals;
use ottla_broker::fetch_session::FetchSessions;
use ottla_broker::internal_topics::TopicCreator;
use ottla_broker::leader_offsets::LeaderOffsets;
use ottla_broker::loggers::Loggers;
use ottla_broker::logins::LoginState;
use ottla_broker::principal::Principal;
use ottla_broker::quotas::Quotas;
use ottla_broker::share::{ShareConnection, ShareGroups, ShareOffsets, SharePersister};
use ottla_broker::telemetry::{Client, ClientInstanceGuard, Telemetry};
use ottla_broker::transactions::TransactionManager;
use ottla_broker::{BrokerHandles, Forwarding, deadlines};
use ottla_config::Config;
use ottla_connect::ConnectClusters;
use ottla_coordinator::{GroupCoordinator, ShareCoordinator, TransactionCoordinator};
use ottla_metadata::tier::TierOwnershipState;
use ottla_metadata::{ClusterImage, HeartbeatConnection, Metadata, ResourceKind};
use ottla_partitions::{Partition, Partitions};
use ottla_peer::Connector;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_security::listeners::SecuritySettings;
use ottla_wire::header::WireRequestHeader;

/// The number of refusals per second and connection that are recorded with an explanation. Further ones are only
/// counted.
const EXPLANATIONS_PER_SECOND: i32 = 100;

/// The parts of the broker that handlers use: the shared handles, then the engines of [`ottla_broker`].
pub struct Services {
    pub env: Env,
    pub node: BrokerId,
    /// The effective configuration. It is swapped when a dynamic setting changes.
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub groups: GroupCoordinator,
    /// Opens connections to other brokers.
    pub connector: Connector,

    pub logins: LoginState,
    /// Set once, when the broker starts. Without an authorizer, everything is allowed.
    pub authorizer: OnceLock<Arc<dyn Authorizer>>,
    /// Set once, when the broker starts.
    pub schema_check: OnceLock<SchemaCheck>,
    /// Set once, when the broker starts.
    pub node_reporter: OnceLock<NodeReporter>,
    /// Set once, when the broker starts.
    pub mirrors: OnceLock<MirrorControl>,
    /// Set once, when the broker starts.
    pub(crate) delays: OnceLock<Box<dyn Fn() -> Vec<DelayedPartition> + Send + Sync>>,
    /// Set by `ottla dev` only.
    pub faults: OnceLock<Arc<RequestFaults>>,
    pub quotas: Arc<Quotas>,
    pub refusals: Arc<Refusals>,
    pub clients: Arc<ClientRegistry>,
    pub topics: Arc<TopicCreator>,
    pub fetch_sessions: FetchSessions,
    pub transactions: Arc<TransactionManager>,
    pub share_groups: Arc<ShareGroups>,
    pub share_offsets: Arc<ShareOffsets>,
    pub share_state: Arc<SharePersister>,
    pub leader_offsets: Arc<LeaderOffsets>,
    pub group_lags: GroupLags,
    pub forwarding: Forwarding,
    pub(crate) connect: ConnectClusters,
    admin_changes: AdminChanges,
    pub telemetry: Arc<Telemetry>,
    pub loggers: Loggers,
    pub api_stats: ApiStats,
    legacy: legacy::ServicesSlot,
}

/// The broker components that are created before the API layer.
pub struct ServiceParts {
    pub env: Env,
    pub security: SecuritySettings,
    pub config: Arc<ArcSwap<Config>>,
    pub node: BrokerId,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub groups: GroupCoordinator,
    pub transactions: TransactionCoordinator,
    pub share_coordinator: ShareCoordinator,
}

impl Services {
    /// Creates the services of one broker from `parts`, including the engines that are built on them.
    pub fn new(parts: ServiceParts) -> Services {
        let ServiceParts { env, security, config, node, metadata, partitions, groups, .. } = parts;
        let settings = config.load_full();
        let authorizer = OnceLock::new();
        if let Some(settings) = security.authorizer.clone() {
            let by_acls = AclAuthorizer::new(&env, metadata.clone(), settings);
            authorizer.get_or_init(|| Arc::new(by_acls) as Arc<dyn Authorizer>);
        }
        let connector = Connector::new(&env, &security.to_brokers);
        let handles = BrokerHandles { env, node, config, metadata, partitions, groups, connector };
        let topics = Arc::new(TopicCreator::new(&handles));
        let share_state = Arc::new(SharePersister::new(&handles, &topics, parts.share_coordinator));
        let leader_offsets = Arc::default();
        let share_offsets = Arc::new(ShareOffsets::new(&handles, &share_state, &leader_offsets));
        let sessions_max = settings.broker().max_incremental_fetch_session_cache_slots;
        Services {
            logins: LoginState::new(&handles.env, security, settings.broker()),
            authorizer,
            schema_check: OnceLock::new(),
            node_reporter: OnceLock::new(),
            mirrors: OnceLock::new(),
            delays: OnceLock::new(),
            faults: OnceLock::new(),
            quotas: Quotas::new(&handles.env, settings.broker()),
            refusals: Arc::new(Refusals::new(&handles.env)),
            clients: Arc::default(),
            fetch_sessions: FetchSessions::new(usize::try_from(sessions_max).unwrap_or(0)),
            transactions: Arc::new(TransactionManager::new(&handles, parts.transactions)),
            share_groups: Arc::new(ShareGroups::new(&handles, &topics, &share_state)),
            group_lags: GroupLags::new(&handles, &share_offsets),
            share_offsets,
            share_state,
            topics,
            leader_offsets,
            forwarding: Forwarding::default(),
            connect: ConnectClusters::new(&handles.env, &settings),
            admin_changes: AdminChanges::new(&handles.env),
            telemetry: Arc::default(),
            loggers: Loggers::default(),
            api_stats: ApiStats::default(),
            env: handles.env,
            node,
            config: handles.config,
            metadata: handles.metadata,
            partitions: handles.partitions,
            groups: handles.groups,
            connector: handles.connector,
            legacy: OnceLock::new(),
        }
    }

    /// Waits for the result of a metadata change and for this broker to apply it. Returns `RequestTimedOut` after
    /// `timeout_ms`.
    pub async fn within<T>(
        &self,
        timeout_ms: i32,
        change: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        deadlines::within(&self.env, &self.metadata, &self.partitions, timeout_ms, change).await
    }

    /// Waits until the partitions of this broker have the roles that the current metadata gives them.
    pub async fn reconciled(&self) {
        deadlines::reconciled(&self.metadata, &self.partitions).await;
    }

    /// Looks up the locally hosted partition `topic`-`index` in `image`. Returns `UnknownTopicOrPartition` if the image
    /// has no such partition, and `NotLeaderOrFollower` if it is not hosted here. Clients discard what they know about
    /// an unknown topic, but only refresh their metadata after the latter error (`ReplicaManager.getPartitionOrError`).
    pub fn hosted_by_name(
        &self,
        image: &ClusterImage,
        topic: &str,
        index: PartitionIndex,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let topic = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.partitions.hosted(TopicIdPartition { topic: topic.id, partition: index })
    }

    /// Returns this broker's configuration according to `image`. The shared configuration lags slightly behind the
    /// image, and a caller that has just changed a setting expects to see the change.
    pub fn config_in(&self, image: &ClusterImage) -> Config {
        let cluster = image.settings.of(ResourceKind::Broker, "");
        let broker = image.settings.of(ResourceKind::Broker, &self.node.to_string());
        self.config.load().with_dynamic(&cluster, &broker)
    }

    /// True if the client of a connection may act as a node of the cluster.
    pub fn may_act_as_node(&self, connection: &Connection) -> bool {
        let principal = connection.principal();
        let host = connection.peer.ip().to_canonical();
        let requester = Requester { principal, host, request: "Quorum" };
        let operation = Operation::ClusterAction;
        let resource_type = ResourceType::Cluster;
        let request = AuthorizationAction { operation, resource_type, name: CLUSTER_NAME, is_explicit: true };
        self.authorizer.get().is_none_or(|authorizer| authorizer.authorize(&requester, request))
    }

    /// True if this broker's coordinators serve consumer groups (KIP-848).
    pub fn has_consumer_groups(&self) -> bool {
        self.metadata.image().features.has_consumer_groups() && self.has_protocol("consumer")
    }

    /// True if this broker's coordinators serve streams groups (KIP-1071).
    pub fn has_streams_groups(&self) -> bool {
        self.metadata.image().features.has_streams_groups() && self.has_protocol("streams")
    }

    fn has_protocol(&self, name: &str) -> bool {
        let config = self.config.load();
        let served = &config.broker().group_coordinator_rebalance_protocols;
        served.iter().any(|served| served.eq_ignore_ascii_case(name))
    }
}

/// The state of one request while the broker processes it.
#[derive(Clone)]
pub struct Context {
    pub services: Arc<Services>,
    pub request: WireRequestHeader,
    pub connection: Arc<Connection>,
    /// The client's principal when the request arrived.
    pub principal: Arc<Principal>,
    /// When the last byte of the request arrived.
    pub received: Instant,
    /// The size of the request frame in bytes.
    pub request_bytes: usize,
    /// The processing time of the request. It is tracked only if a request quota applies.
    pub spent: Option<Arc<RequestTime>>,
    /// True once a change has been rejected with `NOT_CONTROLLER`. `None` for requests that the controller does not
    /// handle.
    pub(super) not_controller: Option<Arc<AtomicBool>>,
    /// Set if an injected fault targets this request.
    pub(super) fault: Option<Arc<FaultTarget>>,
}

impl Context {
    /// Creates the context of a request that arrived at `received`.
    pub fn new(
        services: Arc<Services>,
        connection: Arc<Connection>,
        request: WireRequestHeader,
        request_bytes: usize,
        received: Instant,
    ) -> Context {
        let principal = connection.principal();
        let spent = None;
        let not_controller = None;
        let fault = None;
        Context { services, request, connection, principal, received, request_bytes, spent, not_controller, fault }
    }

    /// Returns the result of a metadata change, or `RequestTimedOut`. Records whether the change was rejected with
    /// `NOT_CONTROLLER`.
    pub async fn within<T>(
        &self,
        timeout_ms: i32,
        requested: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let response = self.services.within(timeout_ms, requested).await;
        if let (Err(refused), Some(not_controller)) = (&response, &self.not_controller) {
            not_controller.fetch_or(refused.code == ErrorCode::NotController, Ordering::Relaxed);
        }
        response
    }

    /// True if a metadata change was rejected with `NOT_CONTROLLER` since the last call. The change had no effect and
    /// must be sent to the new controller.
    pub fn take_not_controller(&self) -> bool {
        self.not_controller.as_ref().is_some_and(|not_controller| not_controller.swap(false, Ordering::Relaxed))
    }

    /// Returns the admin log for the changes that this request makes.
    pub fn admin_log(&self) -> AdminLog {
        AdminLog::new(self.principal.clone(), self.connection.peer.ip())
    }

    /// Runs an administrative change that writes its own log entry and continues even if the caller stops waiting.
    pub fn administer<F>(&self, change: impl FnOnce(Arc<Services>, AdminLog) -> F) -> AdminChange<F::Output>
    where
        F: Future + Send + 'static,
    {
        self.services.admin_changes.follow(change(self.services.clone(), self.admin_log()))
    }

    /// Counts an error in the response to this request.
    pub fn count_error(&self, code: ErrorCode) {
        self.services.api_stats.failed(self.request.api_key, code);
    }

    /// Returns the client attributes that client metrics subscriptions use.
    pub fn telemetry_client(&self, instance: KafkaUuid) -> Client {
        let software = self.connection.client_software.get();
        Client {
            instance,
            client_id: Arc::clone(&self.request.client_id),
            software: software.map(|software| (software.name.clone(), software.version.clone())),
            peer: self.connection.peer,
            connection: self.connection.id,
        }
    }

    /// True while a recovered cluster has not adopted the newer topics and erasure jobs in its bucket.
    pub(crate) fn awaits_adoption(&self) -> bool {
        TierOwnershipState::of(&self.services.metadata.image()).awaits_adoption()
            && self.services.config.load().has_tier()
    }
}

/// One client connection.
pub struct Connection {
    /// Unique within this process.
    pub id: u64,
    /// The client's SASL session. `None` on a listener without SASL.
    pub sasl: Option<SaslSession>,
    /// Name of the listener that accepted it.
    pub listener: Arc<str>,
    /// True if a controller listener accepted the connection.
    pub controller: bool,
    /// True if a broker forwarded the client's request, after validating the parts that concern that broker.
    pub forwarded: bool,
    /// True for a client that runs inside a broker process, such as a user of an HTTP service.
    pub(super) is_in_process: bool,
    pub peer: SocketAddr,
    /// The client's entry in the client registry, set on its first request. `None` for a broker.
    pub(super) registered: RegistrySlot,
    /// The registry entry of the single client whose requests arrive in envelopes on this connection.
    pub(super) enveloped: OnceLock<RegistrySlot>,
    pub(super) explanations: AuditLimit,
    /// The software that the client named in ApiVersions (KIP-511); old clients name none.
    pub client_software: OnceLock<ClientSoftware>,
    /// The client instance that pushes its metrics here (KIP-714).
    client: Mutex<Option<ClientInstanceGuard>>,
    /// Set for the connection of a member of a share group.
    share_sessions: OnceLock<ShareConnection>,
    /// Set for the connection of a broker that sends heartbeats.
    heartbeats: OnceLock<HeartbeatConnection>,
    /// Anonymous until the client has authenticated itself; a new authentication replaces it.
    principal: ArcSwap<Principal>,
    /// The group whose offsets this client last set without being a member, unless it has described groups since.
    pub(super) offset_reset_group: Mutex<Option<Arc<str>>>,
    /// Requests are not read before this time.
    pub throttled_until: ThrottledUntil,
    /// The memory pool for this connection's fetch responses. Set on the first fetch.
    pub response_pool: OnceLock<ResponsePool>,
    /// The timer of the last request that waited, kept for reuse.
    timer: Mutex<ReusedTimer>,
    /// See [`take_retained_bytes`]; 0 if the last request has not set it.
    pub(super) retained_bytes: AtomicUsize,
    pub(super) sequence_gaps: SequenceGaps,
    /// See [`allow_deferred_records`].
    pub(super) sends_deferred_records: bool,
    pub(super) has_follower_fetches: AtomicBool,
}

/// True if a replica fetches on `connection`.
pub fn is_follower(connection: &Connection) -> bool {
    connection.has_follower_fetches.load(Ordering::Relaxed)
}

/// Allows responses on `connection` to contain deferred records. The connection's owner must send them as described in
/// `ottla_wire::reply`.
pub fn allow_deferred_records(connection: &mut Connection) {
    connection.sends_deferred_records = true;
}

/// Returns the memory that the request just dispatched on `connection` retains until its response is written, if the
/// request has handed off the rest of its frame.
pub fn take_retained_bytes(connection: &Connection) -> Option<usize> {
    let bytes = connection.retained_bytes.load(Ordering::Relaxed);
    (bytes > 0).then(|| connection.retained_bytes.swap(0, Ordering::Relaxed))
}

type RegistrySlot = Arc<OnceLock<Option<RegisteredClient>>>;

/// Name and version of a client library.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientSoftware {
    pub name: String,
    pub version: String,
}

impl Connection {
    /// A connection that was just accepted.
    pub fn new(id: u64, listener: Arc<str>, controller: bool, peer: SocketAddr) -> Connection {
        Connection {
            id,
            sasl: None,
            listener,
            controller,
            forwarded: false,
            is_in_process: false,
            peer,
            registered: Arc::default(),
            enveloped: OnceLock::new(),
            explanations: AuditLimit::new(EXPLANATIONS_PER_SECOND),
            client_software: OnceLock::new(),
            response_pool: OnceLock::new(),
            client: Mutex::new(None),
            share_sessions: OnceLock::new(),
            heartbeats: OnceLock::new(),
            principal: ArcSwap::from_pointee(Principal::anonymous()),
            offset_reset_group: Mutex::new(None),
            throttled_until: ThrottledUntil::default(),
            timer: Mutex::default(),
            retained_bytes: AtomicUsize::new(0),
            sequence_gaps: SequenceGaps::default(),
            sends_deferred_records: false,
            has_follower_fetches: AtomicBool::new(false),
        }
    }

    /// Like [`Env::timeout`], but cheaper for consecutive waits, because each request reuses the previous request's
    /// timer.
    pub async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        let mut timer = std::mem::take(&mut *self.timer.lock());
        let output = timer.timeout(Some(limit), future).await;
        *self.timer.lock() = timer;
        output
    }

    /// True once the client has authenticated as the listener requires.
    pub fn is_open(&self) -> bool {
        self.sasl.as_ref().is_none_or(SaslSession::is_open)
    }

    /// The principal of the latest authentication.
    pub fn principal(&self) -> Arc<Principal> {
        self.principal.load_full()
    }

    /// Sets the principal after a successful authentication. Requests that were received earlier keep their original
    /// principal.
    pub fn authenticated(&self, principal: Principal) {
        self.principal.store(Arc::new(principal));
    }

    /// Arranges for the controller to be notified when this connection closes, because a broker sends its heartbeats on
    /// it.
    pub fn watch_heartbeats(&self, metadata: &Metadata) {
        self.heartbeats.get_or_init(|| metadata.heartbeat_connection(self.id));
    }

    /// The client's address in the format that coordinators store and Kafka's tools display.
    pub fn client_host(&self) -> Arc<str> {
        format!("/{}", address(self.peer.ip())).into()
    }

    /// Arranges for this connection's share sessions to end when it closes.
    pub fn watch_share_sessions(&self, groups: &ShareGroups) {
        self.share_sessions.get_or_init(|| groups.connection(self.id));
    }

    /// Keeps a client instance registered until this connection closes, replacing the previous instance.
    pub fn keep_client(&self, telemetry: &Arc<Telemetry>, client: &Client) {
        let mut kept = self.client.lock();
        if kept.as_ref().is_none_or(|kept| kept.instance != client.instance) {
            *kept = Some(ClientInstanceGuard::new(telemetry, client));
        }
    }
}
