//! Assembles a node from the other crates, starts its components in order and shuts them down in reverse order.
//!
//! Startup locks and opens the data directories, and binds the listeners, so that clients wait in the kernel's accept
//! queue. It then starts the quorum, the partitions and the coordinators, and finally serves requests.
//!
//! Main modules:
//! * `disks` and `intact` open the data directories and check that no data is missing.
//! * `lifecycle` handles broker registration, heartbeats and controlled shutdown.
//! * `follow` applies each new metadata image to the components.
//! * `admin` and `backup` implement the admin socket and online backups.
//! * `web_services`, `tier` and `mirrors` start the HTTP services, tiered storage and mirroring.
//!
//! Invariant: when [`Server::start`] returns, all previously acknowledged data is readable and every listener serves
//! requests.
//!
//! Test suites in `compat-tests`: `cluster`, `operations-fuzzer`, `sick-disks`, `restarts`, `smoke`.

mod admin;
mod announce;
#[cfg(test)]
mod authorizer_tests;
mod backup;
mod balancing;
mod console_port;
mod delays;
mod descriptors;
mod disks;
mod first_users;
mod follow;
mod hanging_transactions;
mod intact;
mod lifecycle;
mod memory;
mod mirrors;
mod quorum;
mod restored;
mod security;
mod stopping;
mod tier;
mod token_keys;
mod unsynced;
mod web_services;
mod without_tier;

use std::collections::BTreeMap;
use std::future::pending;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::watch;

pub use admin::{AdminCommand, AdminResponse, RetractBackup, SOCKET};
pub use disks::SimulatedDisks;
pub use memory::workers_max;
pub use stopping::AfterStop;

use ottla_api::{ServiceParts, Services, supported_features};
use ottla_base::env::{BoxFuture, Env, critical_failure, spawn_critical};
use ottla_base::ids::{BrokerId, ClusterId, KafkaUuid, internal_topics};
use ottla_broker::principal::Principal;
use ottla_client::KafkaClient;
use ottla_config::{BrokerSettings, Config, LoadedConfig};
use ottla_coordinator::{CoordinatorOptions, GroupCoordinator, ShareCoordinator, TransactionCoordinator};
use ottla_encryption::fingerprints;
use ottla_erasure::Eraser;
use ottla_metadata::gate::capabilities::{Capability, declarations, root_key_declaration};
use ottla_metadata::{
    BrokerProfile, ControllerRules, ControllerSettings, Endpoint, FeatureRanges, MetaStore, Metadata, MetadataOptions,
    QuorumRequest, ResourceKind, SettingMap, TokenLifetimes, TopicDefaults, read_bootstrap,
};
use ottla_monitoring::{Collector, Health, broker_state};
use ottla_network::{Listeners, Network, NetworkLimits, dispatch_to};
use ottla_partitions::{
    Cleaner, DirectoryReports, DiskMaintenance, DiskMonitor, IsrChanges, LogDirMover, Partitions, Reconciler,
    ReplicationContext, RetentionSweep, StorageMaintenanceTask, shrink_isrs,
};
use ottla_security::listeners::OutgoingSecurity;
use ottla_storage::dirs::{LastRegistration, NotTaken};
pub use security::check_security;

use disks::{Disks, NewNode};
use follow::ImageFollower;
use lifecycle::{Lifecycle, LifecycleHandle, LifecycleState};
use unsynced::UnsyncedStore;
use web_services::WebServices;

/// How long a shutdown waits for requests in flight.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// How long startup waits for the locks of the data directories, and the polling interval.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The setting that a new cluster inherits from the configuration file of its first node.
const MIN_ISR: &str = "min.insync.replicas";

ottla_base::message_error! {
    /// Why a node failed startup.
    pub struct ServerStartError;
}

/// What a broker is started with.
pub struct Start {
    pub loaded: LoadedConfig,
    /// `CLUSTER_ID` of the official image: the id of a new cluster.
    pub cluster_id: Option<String>,
    /// Whether to log the listener addresses and the durability of acknowledgements.
    pub announce: bool,
}

/// The callbacks that follow a broker's startup, and the future that aborts it.
struct StartHooks<'a> {
    /// Called before any request is served.
    seen: &'a (dyn Fn(&Arc<Services>) + Sync),
    /// Called just before the broker accepts clients.
    opens: &'a (dyn Fn() + Sync),
    given_up: BoxFuture<'a, ()>,
}

/// A running broker.
pub struct Server {
    env: Env,
    network: Network,
    /// `None` on a node that is not a broker.
    lifecycle: Option<LifecycleHandle>,
    services: Arc<Services>,
    collector: Arc<Collector>,
    addresses: Vec<(String, SocketAddr)>,
    metrics_address: Option<SocketAddr>,
    web: Arc<WebServices>,
}

impl Server {
    /// Starts a broker on the disks its settings name. The error is a sentence for the operator.
    pub async fn start(env: Env, start: Start) -> Result<Server, String> {
        Ok(start_with_callback(env, start, &|| {}).await?)
    }

    /// Starts a broker with disposable data, whose metadata is never synced. `seen` is called before any request is
    /// served. Startup may wait indefinitely for other nodes, so it fails as soon as `given_up` is ready.
    pub async fn start_throwaway(
        env: Env,
        start: Start,
        seen: &(dyn Fn(&Arc<Services>) + Sync),
        given_up: BoxFuture<'_, ()>,
    ) -> Result<Server, String> {
        let hooks = StartHooks { seen, opens: &|| {}, given_up };
        Server::start_on_disks(env, start, |store| Arc::new(UnsyncedStore(store)), hooks).await.map_err(String::from)
    }

    /// Boxed, so that the whole broker is compiled in this crate rather than in each crate that starts one.
    fn start_on_disks<'a>(
        env: Env,
        start: Start,
        wrap: fn(Arc<dyn MetaStore>) -> Arc<dyn MetaStore>,
        hooks: StartHooks<'a>,
    ) -> BoxFuture<'a, Result<Server, ServerStartError>> {
        let StartHooks { seen, opens, given_up } = hooks;
        Box::pin(async move {
            descriptors::raise_limit();
            let config = &start.loaded.config;
            memory::divide(&env, config, ottla_storage::idle_memory::limit());
            let new = NewNode { cluster_id: start.cluster_id.clone(), has_peers: quorum::is_multi_node(config) };
            let disks = Box::pin(open_disks(&env, config.broker().clone(), new)).await?;
            let directories = disks.directories.clone();
            let disks = Disks { metadata: wrap(disks.metadata), ..disks };
            let started = tokio::select! {
                biased;
                started = Box::pin(Server::start_on(env, start, disks, seen, opens)) => started,
                () = given_up => Err("startup was aborted".into()),
            };
            started.inspect_err(|_| disks::close(&directories)).map_err(ServerStartError)
        })
    }

    /// Starts a broker on simulated disks. `seen` receives the broker's internals as soon as they exist, because the
    /// broker may be in an ISR, or be the active controller, long before it is ready.
    pub async fn start_simulated(
        env: Env,
        start: Start,
        disks: &SimulatedDisks,
        seen: impl FnOnce(&Arc<Services>),
    ) -> Result<Server, String> {
        memory::divide(&env, &start.loaded.config, None);
        let disks = disks.open(&env, start.loaded.config.broker())?;
        Server::start_on(env, start, disks, seen, || {}).await
    }

    async fn start_on(
        env: Env,
        start: Start,
        disks: Disks,
        seen: impl FnOnce(&Arc<Services>),
        opens: impl FnOnce(),
    ) -> Result<Server, String> {
        let began = env.now();
        let config = start.loaded.config.clone();
        let security = security::open(&env, &config).await?;
        let listeners = Listeners::bind(&env, config.listeners()).await.map_err(|why| format!("listeners: {why}"))?;
        let addresses: Vec<_> = listeners.addresses().map(|(name, address)| (name.to_owned(), address)).collect();
        let data_paths = disks.paths();
        let cluster_id = disks.cluster_id.to_string();
        let source = backup::BackupSource::of(&disks, &config);
        let bucket = disks.bucket(&env, &config)?;
        let quorum_disk = QuorumDisk::of(&disks);
        let node = BrokerId(config.broker().node_id);
        let shared_config = Arc::new(ArcSwap::from_pointee(config));
        let lag_max = Duration::from_millis(shared_config.load().broker().replica_lag_time_max_ms.max(0) as u64);
        let partitions = Partitions::new(ReplicationContext::new(&env, node, lag_max), disks.directories, disks.lost);
        let parts = MetadataParts { partitions: &partitions, disk: quorum_disk, security: &security.to_controllers };
        let metadata = start_metadata(&env, &shared_config, parts, &addresses).await?;
        let is_broker = shared_config.load().has_role("broker");
        let incarnation = is_broker.then(|| metadata.incarnation());
        let reconciler = start_reconciler(&env, &partitions, &shared_config, incarnation).await?;
        let coordinated = |topic| coordinator_options(&env, &metadata, &shared_config, topic);
        let services = Arc::new(Services::new(ServiceParts {
            env: env.clone(),
            security,
            config: shared_config.clone(),
            node,
            metadata: metadata.clone(),
            partitions,
            groups: GroupCoordinator::new(coordinated(internal_topics::CONSUMER_OFFSETS)),
            transactions: TransactionCoordinator::new(coordinated(internal_topics::TRANSACTION_STATE)),
            share_coordinator: ShareCoordinator::new(coordinated(internal_topics::SHARE_GROUP_STATE)),
        }));
        seen(&services);
        let registry = web_services::registry(&services, &cluster_id);
        tier::start(&services, bucket, &cluster_id, &registry);
        let mut follower = ImageFollower::new(&services, reconciler);
        follower.follow(&metadata.image()).await;
        let settings = follower.settings();
        spawn_critical(&env, "metadata follower", follower.run(metadata.watch()));
        start_partition_tasks(&services);
        let health = health(&services, disks.metadata, &addresses).await?;
        let web = Box::pin(WebServices::bind(&services, registry, &cluster_id, start.announce)).await?;
        let network = serve(&services, listeners, settings.clone());
        let (collector, metrics_address) = observe(&services, &network, &web, health, start.announce).await?;
        let lifecycle = is_broker.then(|| Lifecycle::of(&services, settings).start());
        if let Some(lifecycle) = &lifecycle {
            spawn_critical(&env, "broker state", report_state(lifecycle.states(), collector.clone()));
            wait_until_serving(lifecycle, &services).await?;
        } else {
            collector.state.store(broker_state::RUNNING, Ordering::Relaxed);
        }
        // No client may authenticate through a static setting that a dynamic setting overrides.
        security::renew(&services).await;
        opens();
        network.open();
        web.open(&services);
        collector.has_started.store(true, Ordering::Relaxed);
        admin::serve(&env, source, &services.partitions);
        let server = Server { env, network, lifecycle, services, collector, addresses, metrics_address, web };
        if start.announce {
            announce::announce(&server, &start.loaded.warnings, &data_paths, &cluster_id, server.env.now() - began);
        }
        Ok(server)
    }

    /// Name and address of every listener, with the ports that were bound.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Where metrics are served.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// An in-process client with the permissions and quotas of `principal` at `address`, on every broker of the
    /// cluster. The caller must have authenticated the principal. `None` on a node that is not a broker.
    pub fn client(&self, principal: Principal, address: SocketAddr, client_id: &str) -> Option<KafkaClient> {
        self.lifecycle.is_some().then(|| ottla_api::in_process_client(&self.services, principal, address, client_id))
    }

    /// The services that request handlers use, for tests that inspect the broker's internals.
    pub fn services(&self) -> &Arc<Services> {
        &self.services
    }

    /// Waits until the broker has failed; returns the reason.
    pub async fn failed(&self) -> String {
        tokio::select! {
            biased;
            why = critical_failure(&self.env) => why,
            why = self.services.metadata.ended() => why,
            why = stopping::wait_for_disk_failure(&self.services) => why,
            why = async {
                match &self.lifecycle {
                    Some(lifecycle) => lifecycle.failed().await,
                    None => pending().await,
                }
            } => why,
        }
    }

    /// True if a shutdown first moves the leaderships to other brokers.
    fn is_shutdown_controlled(&self) -> bool {
        let enabled = self.services.config.load().broker().controlled_shutdown_enable;
        enabled && self.services.metadata.image().brokers.len() > 1
    }

    /// Moves leaderships to other brokers, completes requests in flight, flushes queued writes and closes the disks.
    pub async fn stop(self) {
        self.collector.state.store(broker_state::SHUTTING_DOWN, Ordering::Relaxed);
        self.web.stop().await;
        if let Some(lifecycle) = self.lifecycle.as_ref().filter(|_| self.is_shutdown_controlled()) {
            lifecycle.shut_down().await;
        }
        self.network.stop(SHUTDOWN_GRACE).await;
        Box::pin(stopping::close_disks(&self.services)).await;
        self.env.abort_all();
    }

    /// Stops as if the process were killed: no leadership moves, and no request gets a response.
    pub fn crash(self) {
        self.env.abort_all();
        self.services.partitions.log_dirs().close(false);
    }
}

/// Like [`Server::start`]. `opens` is called just before the broker accepts clients and reports that it is ready.
pub async fn start_with_callback(
    env: Env,
    start: Start,
    opens: &(dyn Fn() + Sync),
) -> Result<Server, ServerStartError> {
    let hooks = StartHooks { seen: &|_| {}, opens, given_up: Box::pin(pending()) };
    Server::start_on_disks(env, start, |store| store, hooks).await
}

/// As [`Server::start_throwaway`], for a broker whose data is kept: its metadata is synced.
pub fn start_durable<'a>(
    env: Env,
    start: Start,
    seen: &'a (dyn Fn(&Arc<Services>) + Sync),
    given_up: BoxFuture<'a, ()>,
) -> BoxFuture<'a, Result<Server, ServerStartError>> {
    Server::start_on_disks(env, start, |store| store, StartHooks { seen, opens: &|| {}, given_up })
}

/// Waits until the broker is unfenced and its partitions have their roles. Before that, a consumer would see the high
/// watermarks that were last stored, and miss the last records from before a crash.
async fn wait_until_serving(lifecycle: &LifecycleHandle, services: &Services) -> Result<(), String> {
    lifecycle.running().await?;
    services.reconciled().await;
    // An unclean start accepts an outdated key ring.
    if services.config.load().broker().ottla_unclean_start_enable && services.partitions.key_ring().is_some() {
        DiskMaintenance(&services.partitions).inspect_all_logs();
    }
    Ok(())
}

async fn start_reconciler(
    env: &Env,
    partitions: &Partitions,
    config: &Arc<ArcSwap<Config>>,
    incarnation: Option<KafkaUuid>,
) -> Result<Reconciler, String> {
    let of_task = env.clone();
    let partitions = partitions.clone();
    let config = config.clone();
    env.blocking(move || Reconciler::new(&of_task, &partitions, config, incarnation)).await
}

/// Serves requests, and applies the connection settings as they change.
fn serve(services: &Arc<Services>, listeners: Listeners, settings: watch::Receiver<Arc<Config>>) -> Network {
    let limits = network_limits(&services.config.load());
    let quotas = services.quotas.clone();
    let limits = NetworkLimits { in_flight_bytes_max: services.env.memory().shares().request_bytes, ..limits };
    let listeners = listeners.secured(&services.logins.settings.listeners).reporting_to(&services.refusals);
    let listeners = listeners.with_proxy_protocol(&services.config.load());
    let network = listeners.serve(limits, quotas, dispatch_to(services.clone()));
    security::follow(services, settings.clone());
    spawn_critical(&services.env, "connection limits", limit(network.clone(), settings));
    network
}

/// Starts the tasks that maintain the partitions of this broker.
fn start_partition_tasks(services: &Arc<Services>) {
    let env = &services.env;
    let partitions = &services.partitions;
    let config = &services.config;
    let sweep = RetentionSweep { env: env.clone(), partitions: partitions.clone(), config: config.clone() };
    spawn_critical(env, "producer expiration", sweep.clone().forget_producers());
    spawn_critical(env, "retention", sweep.run());
    spawn_critical(env, "disk space", DiskMonitor { env: env.clone(), partitions: partitions.clone() }.run());
    spawn_critical(
        env,
        "storage maintenance",
        StorageMaintenanceTask { env: env.clone(), partitions: partitions.clone(), config: config.clone() }.run(),
    );
    spawn_critical(
        env,
        "replica moves",
        LogDirMover { env: env.clone(), partitions: partitions.clone(), config: config.clone() }.run(),
    );
    let metadata = services.metadata.clone();
    spawn_critical(
        env,
        "erasure",
        Eraser { env: env.clone(), config: config.clone(), metadata, partitions: partitions.clone() }.run(),
    );
    spawn_critical(env, "ISR expiration", shrink_isrs(env.clone(), partitions.clone()));
    spawn_critical(env, "share state", services.share_state.clone().prune());
    spawn_critical(env, "share connections", services.share_groups.clone().follow_connections());
    spawn_critical(
        env,
        "controller reports",
        report_to_controller(env.clone(), partitions.clone(), services.metadata.clone()),
    );
    DiskMaintenance(partitions).start(&services.connector, &services.metadata, config);
    balancing::start(services);
    if config.load().has_role("broker") {
        mirrors::start(services);
        delays::start(services);
        spawn_critical(env, "job archive", ottla_api::run_job_archiver(services.clone()));
    }
    if config.load().broker().log_cleaner_enable {
        spawn_critical(
            env,
            "log cleaner",
            Cleaner { env: env.clone(), partitions: partitions.clone(), config: config.clone() }.run(),
        );
    }
}

/// Shows the state of the broker in its metrics; never returns while the broker runs.
async fn report_state(mut states: watch::Receiver<LifecycleState>, collector: Arc<Collector>) {
    loop {
        let state = match &*states.borrow_and_update() {
            LifecycleState::Registering => broker_state::STARTING,
            LifecycleState::Recovering => broker_state::RECOVERY,
            // Kafka has no state for a broker that is fenced or removed; `/health/ready` shows it.
            LifecycleState::Running | LifecycleState::Fenced | LifecycleState::Removed => broker_state::RUNNING,
            LifecycleState::ShuttingDown => broker_state::PENDING_CONTROLLED_SHUTDOWN,
            LifecycleState::ShutDown | LifecycleState::Failed(_) => broker_state::SHUTTING_DOWN,
        };
        collector.state.store(state, Ordering::Relaxed);
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Reports changed ISRs and directories of replicas to the controller; never returns.
async fn report_to_controller(env: Env, partitions: Partitions, metadata: Metadata) {
    let isrs = IsrChanges { env: env.clone(), partitions: partitions.clone(), metadata: metadata.clone() };
    let reports_of_directories = DirectoryReports { env, partitions, metadata };
    tokio::join!(isrs.run(), reports_of_directories.run());
}

/// The configured network limits, with connections capped so that enough file descriptors remain for data files.
fn network_limits(config: &Config) -> NetworkLimits {
    let limits = NetworkLimits::of(config);
    NetworkLimits { connections_max: limits.connections_max.min(descriptors::connections_max()), ..limits }
}

/// Applies changed limits to the network; never returns while the broker runs.
async fn limit(network: Network, mut settings: watch::Receiver<Arc<Config>>) {
    loop {
        let config = settings.borrow_and_update().clone();
        network.limit(network_limits(&config));
        if settings.changed().await.is_err() {
            return;
        }
    }
}

/// Opens the disks. Waits briefly for their locks, which a process that was just killed may still hold.
async fn open_disks(env: &Env, settings: BrokerSettings, new: NewNode) -> Result<Disks, String> {
    let deadline = env.now() + LOCK_TIMEOUT;
    loop {
        let of_disks = env.clone();
        let settings = settings.clone();
        let new = new.clone();
        match env.blocking(move || Disks::open(&of_disks, &settings, &new)).await {
            Err(NotTaken::InUse(_)) if env.now() < deadline => env.sleep(LOCK_POLL_INTERVAL).await,
            Err(not_taken) => return Err(not_taken.why()),
            Ok(disks) => return Ok(disks),
        }
    }
}

/// What the quorum needs of the disks.
struct QuorumDisk {
    store: Arc<dyn MetaStore>,
    /// The id of the directory that the store is in.
    id: KafkaUuid,
    cluster: ClusterId,
    snapshot_log_bytes: u64,
}

impl QuorumDisk {
    fn of(disks: &Disks) -> QuorumDisk {
        QuorumDisk {
            store: disks.metadata.clone(),
            id: disks.directory_id,
            cluster: disks.cluster_id.clone(),
            snapshot_log_bytes: disks.snapshot_log_bytes,
        }
    }
}

/// Validates against the startup configuration, unless the setting for old clients has changed, because that setting
/// allows additional keys.
fn settings_check(live: &Arc<ArcSwap<Config>>) -> ottla_metadata::SettingsCheck {
    let first = live.load_full();
    let live = live.clone();
    Arc::new(move |kind: ResourceKind, name: &str, settings: &SettingMap| {
        let now = live.load_full();
        let is_same =
            now.broker().ottla_old_request_versions_enable == first.broker().ottla_old_request_versions_enable;
        ottla_api::check_settings(if is_same { &first } else { &now }, kind, name, settings)
    })
}

/// The components that the metadata quorum is started with.
struct MetadataParts<'a> {
    partitions: &'a Partitions,
    disk: QuorumDisk,
    security: &'a OutgoingSecurity,
}

async fn start_metadata(
    env: &Env,
    live: &Arc<ArcSwap<Config>>,
    parts: MetadataParts<'_>,
    addresses: &[(String, SocketAddr)],
) -> Result<Metadata, String> {
    let MetadataParts { partitions, disk, security } = parts;
    let config = &live.load_full();
    let broker = config.broker();
    let ports: BTreeMap<&str, u16> = addresses.iter().map(|(name, address)| (name.as_str(), address.port())).collect();
    let mut endpoints = Vec::new();
    for listener in config.listeners().iter().filter(|listener| !listener.controller) {
        let Some((host, port)) = listener.advertised.clone() else { continue };
        let bound = ports.get(listener.name.as_str()).copied().unwrap_or(port);
        let port = if port == 0 { bound } else { port };
        let protocol = listener.protocol.name().to_owned();
        endpoints.push(Endpoint { listener: listener.name.clone(), host, port, protocol });
    }
    let supported = supported_features();
    let bootstrap_features = supported.iter().filter(|feature| feature.initial > 0);
    let bootstrap_features: Vec<_> =
        bootstrap_features.map(|feature| (feature.name.to_owned(), feature.initial)).collect();
    let quorum = quorum::settings_for_directory(config, addresses, disk.id);
    restored::recover(env, partitions, &disk.store, &quorum, config.has_role("broker")).await?;
    first_users::add(env, config, &disk.store, &bootstrap_features).await?;
    let topic_defaults = TopicDefaults {
        partitions: broker.num_partitions,
        replication_factor: i16::try_from(broker.default_replication_factor).unwrap_or(i16::MAX),
    };
    let settings_check = settings_check(live);
    // Without syncs, a crash may have lost acknowledged records, regardless of what the directories have recorded.
    let remembering = broker.ottla_sync_before_ack.then(|| partitions.log_dirs().clone());
    let remembered = env.blocking(move || remembering?.last_registration()).await;
    let previous_epoch = remembered.map_or(-1, |registration| registration.epoch);
    let begun = remembered.and_then(|registration| registration.begun);
    let incarnation = lifecycle::incarnation(env, remembered, partitions.log_dirs().lock_id());
    let options = MetadataOptions {
        store: disk.store,
        node: BrokerId(broker.node_id),
        directory: disk.id,
        cluster_id: Some(disk.cluster),
        broker: BrokerProfile {
            rack: broker.broker_rack.clone(),
            endpoints,
            features: feature_ranges().into_iter().chain(capabilities(config, partitions)).collect(),
            log_dirs: partitions.log_dirs().paths().map(|(id, _)| id).collect(),
            previous_epoch,
            incarnation: Some(incarnation),
        },
        quorum,
        bootstrap_features,
        // The minimum ISR is a cluster-wide setting, not a per-broker one (KIP-966). Kafka also stores it in the
        // metadata.
        bootstrap_settings: SettingMap::from([(MIN_ISR.to_owned(), broker.min_insync_replicas.to_string())]),
        rules: ControllerRules { topic_defaults, settings_check, controller: controller_settings(config) },
        security: security.clone(),
        snapshot_log_bytes: disk.snapshot_log_bytes,
    };
    let metadata = Metadata::start(env, options).await.map_err(|failure| failure.to_string())?;
    ottla_metadata::configure_policies(&metadata, Arc::clone(config));
    if let Err(why) = check_data(env, config, partitions, &metadata, addresses).await {
        metadata.shutdown().await;
        return Err(why);
    }
    if begun != Some(incarnation) && broker.ottla_sync_before_ack {
        let pending = LastRegistration { epoch: previous_epoch, begun: Some(incarnation) };
        partitions.log_dirs().put_pending_registration(pending).await;
    }
    Ok(metadata)
}

/// Fails startup if the directories are incomplete, or are a copy of another node's.
async fn check_data(
    env: &Env,
    config: &Config,
    partitions: &Partitions,
    metadata: &Metadata,
    addresses: &[(String, SocketAddr)],
) -> Result<(), String> {
    if config.has_role("broker") {
        restored::check(partitions, metadata, &quorum::settings(config, addresses))?;
        without_tier::check(config, &metadata.image())?;
    }
    let partitions = partitions.clone();
    let image = metadata.image();
    if config.broker().ottla_unclean_start_enable || quorum::is_multi_node(config) || image.brokers.len() > 1 {
        return Ok(());
    }
    env.blocking(move || intact::check(&partitions, &image)).await
}

fn feature_ranges() -> FeatureRanges {
    supported_features().iter().map(|feature| (feature.name.to_owned(), (feature.min, feature.max))).collect()
}

/// The capabilities that this broker's own configuration provides. The controller applies the dynamic settings.
fn capabilities(config: &Config, partitions: &Partitions) -> Vec<(String, (i16, i16))> {
    let provided = Capability::ALL.into_iter().filter(|capability| match capability {
        Capability::RootKey => config.broker().root_key_source().is_some(),
        Capability::Tier => config.has_tier(),
        Capability::EncryptByDefault => config.broker().ottla_encrypt,
    });
    let mut declared = declarations(&provided.collect::<Vec<_>>(), &config.broker().ottla_registry_topic);
    let root_keys = partitions.key_ring().filter(|_| config.has_tier()).map(|ring| fingerprints(ring.root()));
    declared.extend(root_keys.iter().flatten().map(|fingerprint| root_key_declaration(fingerprint)));
    declared.extend(ottla_metadata::tier_retention::declarations(config));
    declared
}

fn controller_settings(config: &Config) -> ControllerSettings {
    let broker = config.broker();
    let millis = |value: i32| Duration::from_millis(u64::try_from(value).unwrap_or(0).max(1));
    let interval = u64::try_from(broker.leader_imbalance_check_interval_seconds).unwrap_or(0).max(1);
    ControllerSettings {
        session_timeout: millis(broker.broker_session_timeout_ms),
        heartbeat_interval: millis(broker.broker_heartbeat_interval_ms),
        broker_listener: config.inter_broker_listener(),
        min_insync_replicas: broker.min_insync_replicas,
        unclean_leader_election: broker.unclean_leader_election_enable,
        rebalance_interval: broker.auto_leader_rebalance_enable.then(|| Duration::from_secs(interval)),
        tokens: TokenLifetimes {
            max_ms: broker.delegation_token_max_lifetime_ms,
            expiry_ms: broker.delegation_token_expiry_time_ms,
            sweep_interval: Duration::from_millis(broker.delegation_token_expiry_check_interval_ms.max(1) as u64),
        },
        features: feature_ranges(),
    }
}

fn coordinator_options(
    env: &Env,
    metadata: &Metadata,
    config: &Arc<ArcSwap<Config>>,
    topic: &'static str,
) -> CoordinatorOptions {
    let images = metadata.clone();
    let commit_timeout_ms = match topic {
        internal_topics::SHARE_GROUP_STATE => config.load().broker().share_coordinator_write_timeout_ms,
        _ => config.load().broker().offsets_commit_timeout_ms,
    };
    CoordinatorOptions {
        env: env.clone(),
        topic,
        images: Arc::new(move || images.image()),
        config: config.clone(),
        commit_timeout: Duration::from_millis(u64::try_from(commit_timeout_ms).unwrap_or(0).max(1)),
    }
}

/// The health of a node that has not heard from the others yet.
async fn health(
    services: &Arc<Services>,
    store: Arc<dyn MetaStore>,
    addresses: &[(String, SocketAddr)],
) -> Result<Health, String> {
    let formatted = services.env.blocking(move || read_bootstrap(&*store)).await;
    let formatted =
        formatted.map_err(|failure| format!("cannot read the metadata store: {failure}"))?.unwrap_or_default();
    let seeds = quorum::settings(&services.config.load(), addresses).seeds();
    Ok(Health::new(services.clone(), QuorumRequest::new(services.metadata.clone(), seeds), formatted))
}

/// Serves metrics and health checks, and responds to the admin request for this node's status. That response contains
/// the node's health, so the checks may be omitted only by a simulated node that has no metrics listener and does not
/// write a log (`announces`).
async fn observe(
    services: &Arc<Services>,
    network: &Network,
    web: &Arc<WebServices>,
    health: Health,
    announces: bool,
) -> Result<(Arc<Collector>, Option<SocketAddr>), String> {
    let env = &services.env;
    let config = services.config.load_full();
    let collector = Arc::new(Collector::new(services.clone(), network.stats(), health));
    let web = Arc::clone(web);
    collector.further.get_or_init(|| Box::new(move || web.readings()));
    let address = serve_metrics(env, &config, &collector).await?;
    if !env.is_simulated() || announces || address.is_some() {
        spawn_critical(env, "health", collector.clone().watch());
    }
    collector.serve_admin_requests();
    hanging_transactions::start(services, &collector);
    // A simulation runs for hours of simulated time, and does not need the history.
    if !env.is_simulated() {
        spawn_critical(env, "history", collector.clone().record_history());
    }
    Ok((collector, address))
}

async fn serve_metrics(env: &Env, config: &Config, collector: &Arc<Collector>) -> Result<Option<SocketAddr>, String> {
    const KEY: &str = "ottla.metrics.listener";
    let wanted = config.broker().ottla_metrics_listener.trim().to_owned();
    if wanted.is_empty() {
        return Ok(None);
    }
    let parsed = wanted.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    let (host, port) =
        parsed.ok_or_else(|| format!("{KEY}={wanted}: expected host:port, or an empty value to disable metrics"))?;
    match env.net().bind(host.trim_matches(['[', ']']), port).await {
        Ok(listener) => {
            let address = listener.local_addr().map_err(|failure| format!("{KEY}={wanted}: {failure}"))?;
            spawn_critical(env, "metrics listener", ottla_monitoring::serve(env.clone(), listener, collector.clone()));
            Ok(Some(address))
        }
        // A second broker on one machine must not fail because of the default port.
        Err(failure) if !config.is_set(KEY) => {
            tracing::warn!(%failure, "{KEY}: cannot bind {wanted}, metrics are disabled");
            Ok(None)
        }
        Err(failure) => Err(format!("{KEY}={wanted}: cannot bind: {failure}")),
    }
}

/// The absolute path, as text.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string()
}
