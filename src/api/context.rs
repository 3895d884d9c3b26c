//! The context of a request: its header, its connection, and the services of the broker.
//!
//! Invariant: a [`Context`] is cheap to clone, so that a later reply can take along what it needs.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::acl_authorizer::AclAuthorizer;
use crate::audit_limit::AuditLimit;
use crate::authentication::{self, SaslSession};
use crate::authorizer::Authorizer;
use crate::broker_peers::BrokerPeers;
use crate::fetch_session::FetchSessions;
use crate::forward::Forwarding;
use crate::leader_offsets::LeaderOffsets;
use crate::loggers::Loggers;
use crate::principal::Principal;
use crate::producer_ids::ProducerIds;
use crate::quotas::Quotas;
use crate::share::{ShareConnection, ShareGroups};
use crate::stats::{ApiStats, FailedLogins};
use crate::telemetry::{Client, Presence, Telemetry};
use crate::throttling::{RequestTime, ThrottledUntil};
use crate::topics_in_creation::TopicsInCreation;
use crate::transactions::{TransactionConnections, TransactionManager};
use crate::translate::address;
use ottla_base::env::{Env, ReusedTimer};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_config::Config;
use ottla_coordinator::{GroupCoordinator, ShareCoordinator, TransactionCoordinator};
use ottla_metadata::{HeartbeatConnection, Metadata};
use ottla_partitions::Partitions;
use ottla_peer::Connector;
use ottla_security::Secret;
use ottla_security::delegation::TokenPasswords;
use ottla_security::listeners::SecuritySettings;
use ottla_wire::header::RequestHead;

/// Administrative changes that are followed to their end although no client waits for them any more.
const ABANDONED_CHANGES_MAX: usize = 1024;

/// The parts of the broker that handlers use.
pub struct Services {
    pub env: Env,
    /// Set once, when the broker starts; without one everything is allowed.
    pub authorizer: OnceLock<Arc<dyn Authorizer>>,
    /// What the settings say about security.
    pub security: SecuritySettings,
    /// See [`authentication::disguise`].
    pub disguise: Secret,
    pub token_passwords: TokenPasswords,
    /// Opens connections to other brokers.
    pub connector: Connector,
    /// The settings in force; swapped when a dynamic one changes.
    pub config: Arc<ArcSwap<Config>>,
    pub node: BrokerId,
    pub metadata: Metadata,
    pub partitions: Partitions,
    pub groups: GroupCoordinator,
    pub transactions: Arc<TransactionManager>,
    pub share_coordinator: ShareCoordinator,
    pub share_groups: ShareGroups,
    /// Connections to the share coordinators of other brokers.
    pub share_coordinators: BrokerPeers,
    /// Connections to the leaders of dead-letter topics.
    pub dead_letter_leaders: BrokerPeers,
    pub fetch_sessions: FetchSessions,
    pub producer_ids: ProducerIds,
    pub topics_in_creation: TopicsInCreation,
    pub forwarding: Forwarding,
    pub quotas: Arc<Quotas>,
    pub api_stats: ApiStats,
    pub failed_logins: FailedLogins,
    /// Of warnings about nodes that are not authorized.
    pub(super) refused_nodes: AuditLimit,
    /// A place for each change that goes on without its client.
    pub(super) abandoned_changes: Arc<Semaphore>,
    pub loggers: Loggers,
    pub telemetry: Arc<Telemetry>,
    pub leader_offsets: LeaderOffsets,
}

/// The parts that exist before the API.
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
    /// The services of one broker: these parts, and the state of the API.
    pub fn new(parts: ServiceParts) -> Services {
        let ServiceParts { env, security, config, node, metadata, partitions, .. } = parts;
        let ServiceParts { groups, transactions, share_coordinator, .. } = parts;
        let sessions_max = config.load().broker().max_incremental_fetch_session_cache_slots;
        let connector = Connector::new(&env, &security.to_brokers);
        let authorizer = OnceLock::new();
        if let Some(settings) = security.authorizer.clone() {
            let by_acls = AclAuthorizer::new(&env, metadata.clone(), settings);
            authorizer.get_or_init(|| Arc::new(by_acls) as Arc<dyn Authorizer>);
        }
        let transactions = TransactionManager {
            env: env.clone(),
            node,
            config: config.clone(),
            metadata: metadata.clone(),
            partitions: partitions.clone(),
            groups: groups.clone(),
            coordinator: transactions,
            connector: connector.clone(),
            connections: TransactionConnections::default(),
            failed_verifications: AtomicU64::new(0),
            completing: Mutex::default(),
        };
        let share_groups = ShareGroups::new(&env);
        let disguise = authentication::disguise(&env);
        let token_key = config.load().broker().delegation_token_secret_key.clone();
        let token_key = token_key.as_ref().map(|key| key.reveal());
        Services {
            token_passwords: TokenPasswords::new(token_key, disguise.clone()),
            quotas: Quotas::new(&env, config.load().broker()),
            failed_logins: FailedLogins::new(security.listeners.keys()),
            refused_nodes: AuditLimit::one_in(Duration::from_secs(60)),
            connector,
            authorizer,
            disguise,
            security,
            env,
            config,
            node,
            metadata,
            partitions,
            groups,
            transactions: Arc::new(transactions),
            share_coordinator,
            share_groups,
            share_coordinators: BrokerPeers::new("ottla-share"),
            dead_letter_leaders: BrokerPeers::new("ottla-dead-letters"),
            fetch_sessions: FetchSessions::new(usize::try_from(sessions_max).unwrap_or(0)),
            producer_ids: ProducerIds::default(),
            topics_in_creation: TopicsInCreation::default(),
            forwarding: Forwarding::default(),
            api_stats: ApiStats::default(),
            abandoned_changes: Arc::new(Semaphore::new(ABANDONED_CHANGES_MAX)),
            loggers: Loggers::default(),
            telemetry: Arc::default(),
            leader_offsets: LeaderOffsets::default(),
        }
    }
}

/// One request on its way through the broker.
#[derive(Clone)]
pub struct Context {
    pub services: Arc<Services>,
    pub request: RequestHead,
    pub connection: Arc<Connection>,
    /// The client's principal when the request arrived.
    pub principal: Arc<Principal>,
    /// When the last byte of the request had arrived.
    pub received: Instant,
    /// Bytes of its frame.
    pub request_bytes: usize,
    /// The time that it takes, if there is a quota for that.
    pub spent: Option<Arc<RequestTime>>,
    /// See [`Context::take_not_taken`]; only of requests that a controller may have to decide.
    pub(super) not_taken: Option<Arc<AtomicBool>>,
}

impl Context {
    /// The context of a request that has arrived at `received`.
    pub fn new(
        services: Arc<Services>,
        connection: Arc<Connection>,
        request: RequestHead,
        request_bytes: usize,
        received: Instant,
    ) -> Context {
        let principal = connection.principal();
        Context { services, request, connection, principal, received, request_bytes, spent: None, not_taken: None }
    }

    /// See [`Services::within`]; remembers whether this node was the active controller.
    pub async fn within<T>(
        &self,
        timeout_ms: i32,
        asked: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let answer = self.services.within(timeout_ms, asked).await;
        if let (Err(refused), Some(not_taken)) = (&answer, &self.not_taken) {
            not_taken.fetch_or(refused.code == ErrorCode::NotController, Ordering::Relaxed);
        }
        answer
    }

    /// True if a change of the metadata was refused with `NOT_CONTROLLER` since the last call: it had no effect, and
    /// the new controller has to be asked.
    pub fn take_not_taken(&self) -> bool {
        self.not_taken.as_ref().is_some_and(|not_taken| not_taken.swap(false, Ordering::Relaxed))
    }

    /// Counts an error in the answer to this request.
    pub fn count_error(&self, code: ErrorCode) {
        self.services.api_stats.failed(self.request.api_key, code);
    }

    /// The client as subscriptions to client metrics see it.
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
}

/// One client connection.
pub struct Connection {
    /// Unique within this process.
    pub id: u64,
    /// The login of the client; `None` on a listener without SASL.
    pub sasl: Option<SaslSession>,
    /// Name of the listener that accepted it.
    pub listener: Arc<str>,
    /// True for a listener of controllers.
    pub controller: bool,
    /// True for a client whose request a broker has forwarded, after checking what belongs to that broker.
    pub forwarded: bool,
    pub peer: SocketAddr,
    /// The software that the client named in ApiVersions (KIP-511); old clients name none.
    pub client_software: OnceLock<ClientSoftware>,
    /// The client instance that pushes its metrics here (KIP-714).
    client: Mutex<Option<Presence>>,
    /// Set for the connection of a member of a share group.
    share_sessions: OnceLock<ShareConnection>,
    /// Set for the connection of a broker that sends heartbeats.
    heartbeats: OnceLock<HeartbeatConnection>,
    /// Anonymous until the client has authenticated itself; a new authentication replaces it.
    principal: ArcSwap<Principal>,
    /// The group whose offsets this client last set without being a member, unless it has described groups since.
    pub(super) sets_offsets_of: Mutex<Option<Arc<str>>>,
    /// Requests are not read before this time.
    pub throttled_until: ThrottledUntil,
    /// The timer of the last request that has waited.
    timer: Mutex<ReusedTimer>,
}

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
            peer,
            client_software: OnceLock::new(),
            client: Mutex::new(None),
            share_sessions: OnceLock::new(),
            heartbeats: OnceLock::new(),
            principal: ArcSwap::from_pointee(Principal::anonymous()),
            sets_offsets_of: Mutex::new(None),
            throttled_until: ThrottledUntil::default(),
            timer: Mutex::default(),
        }
    }

    /// As [`Env::timeout`], but cheaper for requests that wait one after the other: each takes over the last timer.
    pub async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        let mut timer = std::mem::take(&mut *self.timer.lock());
        let output = timer.timeout(Some(limit), future).await;
        *self.timer.lock() = timer;
        output
    }

    /// True once the client is known as well as the listener demands.
    pub fn is_open(&self) -> bool {
        self.sasl.as_ref().is_none_or(SaslSession::is_open)
    }

    /// The principal of the latest authentication.
    pub fn principal(&self) -> Arc<Principal> {
        self.principal.load_full()
    }

    /// Takes the principal of a new authentication. Requests that were received before keep the one they came with.
    pub fn authenticated(&self, principal: Principal) {
        self.principal.store(Arc::new(principal));
    }

    /// Tells the controller when this connection ends, because a broker sends its heartbeats here.
    pub fn watch_heartbeats(&self, metadata: &Metadata) {
        self.heartbeats.get_or_init(|| metadata.heartbeat_connection(self.id));
    }

    /// The address of the client, as coordinators keep it and Kafka's tools show it.
    pub fn client_host(&self) -> Arc<str> {
        format!("/{}", address(self.peer.ip())).into()
    }

    /// Has the share sessions of this connection end with it.
    pub fn watch_share_sessions(&self, groups: &ShareGroups) {
        self.share_sessions.get_or_init(|| groups.connection(self.id));
    }

    /// Keeps a client instance known until this connection ends, in place of the one it had.
    pub fn keep_client(&self, telemetry: &Arc<Telemetry>, client: &Client) {
        let mut kept = self.client.lock();
        if kept.as_ref().is_none_or(|kept| kept.instance != client.instance) {
            *kept = Some(Presence::new(telemetry, client));
        }
    }
}
