//! The lifecycle of this broker in its cluster: registration, heartbeats and controlled shutdown (KIP-631).
//!
//! ```text
//! registering ──registered──> recovering ──registration applied, unfenced──> running ──> shutting down ──> shut down
//! ```
//!
//! Invariants: a broker is not unfenced before it has applied the metadata up to its own registration. It keeps serving
//! during a controlled shutdown until the controller has moved its leaderships. If no controller responds, a shutdown
//! takes at most [`NO_CONTROLLER_TIMEOUT`]; acknowledged records are on disk.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use ottla_api::Services;
use ottla_base::env::{Env, spawn_critical};
use ottla_base::error::ErrorCode;
use ottla_base::ids::KafkaUuid;
use ottla_config::Config;
use ottla_metadata::{
    Heartbeat, Metadata, Registration, directory, incarnation_for_lock, lock_of, removed_incarnation,
};
use ottla_partitions::{DiskMaintenance, Partitions};
use ottla_peer::Connector;
use ottla_storage::dirs::LastRegistration;

/// Pause before a failed request is retried; it doubles up to the interval of heartbeats.
const RETRY: Duration = Duration::from_millis(20);

/// The maximum back-off between registration attempts while there is no controller. `REFUSAL_BACKOFF_MAX` applies after
/// a rejection.
const ELECTION_BACKOFF_MAX: Duration = Duration::from_millis(100);
const REFUSAL_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Interval of heartbeats during a controlled shutdown.
const SHUTDOWN_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout of a controlled shutdown while no controller responds.
const NO_CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(300);

/// The state of a broker in its cluster (`BrokerState`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum LifecycleState {
    Registering,
    Recovering,
    Running,
    /// Fenced by the controller after it had been running.
    Fenced,
    /// Drained and unregistered: this process does not register again.
    Removed,
    ShuttingDown,
    /// The controlled shutdown is complete, or no controller responds.
    ShutDown,
    /// The broker cannot be part of this cluster; a sentence for the operator.
    Failed(String),
}

/// Registers this broker and sends its heartbeats.
pub(super) struct Lifecycle {
    env: Env,
    connector: Connector,
    metadata: Metadata,
    partitions: Partitions,
    registration: Registration,
    /// A change wakes the task, because heartbeats report which directories are cordoned.
    settings: watch::Receiver<Arc<Config>>,
}

/// A handle on the task that runs the lifecycle. Cheap to clone.
#[derive(Clone)]
pub(super) struct LifecycleHandle {
    state: watch::Receiver<LifecycleState>,
    shut_down: watch::Sender<bool>,
}

impl LifecycleHandle {
    /// Waits until the broker runs; the error is a sentence for the operator.
    pub(super) async fn running(&self) -> Result<(), String> {
        let mut state = self.state.clone();
        let is_decided = |state: &LifecycleState| {
            use LifecycleState::{Failed, Removed, Running, ShutDown};
            matches!(state, Running | Removed | Failed(_) | ShutDown)
        };
        match state.wait_for(is_decided).await.as_deref() {
            Ok(LifecycleState::Running) => Ok(()),
            Ok(LifecycleState::Failed(why)) => Err(why.clone()),
            Ok(LifecycleState::Removed) => Err("the broker was drained and removed during startup".into()),
            Ok(_) | Err(_) => Err("the broker was stopped before it joined the cluster".into()),
        }
    }

    /// The changes of the state.
    pub(super) fn states(&self) -> watch::Receiver<LifecycleState> {
        self.state.clone()
    }

    /// Waits until the broker cannot be part of its cluster any more; returns the reason.
    pub(super) async fn failed(&self) -> String {
        let mut state = self.state.clone();
        match state.wait_for(|state| matches!(state, LifecycleState::Failed(_))).await.as_deref() {
            Ok(LifecycleState::Failed(why)) => why.clone(),
            Ok(_) | Err(_) => std::future::pending().await,
        }
    }

    /// Performs a controlled shutdown: waits until the controller has moved the leaderships, or cannot be reached.
    pub(super) async fn shut_down(&self) {
        self.shut_down.send_replace(true);
        let mut state = self.state.clone();
        // If the task has already ended, there is nothing to wait for.
        let _ = state.wait_for(|state| matches!(state, LifecycleState::ShutDown | LifecycleState::Failed(_))).await;
    }
}

impl Lifecycle {
    /// The lifecycle of the broker with these services.
    pub(super) fn of(services: &Services, settings: watch::Receiver<Arc<Config>>) -> Lifecycle {
        Lifecycle {
            env: services.env.clone(),
            connector: services.connector.clone(),
            metadata: services.metadata.clone(),
            partitions: services.partitions.clone(),
            registration: services.metadata.registration().clone(),
            settings,
        }
    }

    fn config(&self) -> Arc<Config> {
        self.settings.borrow().clone()
    }

    /// True if this broker is being drained, or was until it was removed.
    fn is_draining(&self) -> bool {
        let id = self.registration.id;
        self.config().broker().ottla_drain_brokers.contains(&id.to_string())
            || removed_incarnation(&self.metadata.image(), id).is_some()
    }

    /// Starts the task.
    pub(super) fn start(self) -> LifecycleHandle {
        let (shut_down, shutting_down) = watch::channel(false);
        let (state, states) = watch::channel(LifecycleState::Registering);
        let env = self.env.clone();
        spawn_critical(&env, "broker lifecycle", LifecycleTask { of: self, shutting_down, state }.run());
        LifecycleHandle { state: states, shut_down }
    }
}

struct LifecycleTask {
    of: Lifecycle,
    shutting_down: watch::Receiver<bool>,
    state: watch::Sender<LifecycleState>,
}

/// Why the broker stops sending heartbeats with its epoch.
enum EpochEndReason {
    /// The controller does not know this epoch: the broker has to register again.
    StaleEpoch,
    Removed,
    ShutDown,
    Failed(String),
}

impl LifecycleTask {
    async fn run(mut self) {
        loop {
            let end = match self.register().await {
                Ok(epoch) => self.send_heartbeats(epoch).await,
                Err(end) => end,
            };
            match end {
                EpochEndReason::StaleEpoch => {
                    if !self.of.is_draining() {
                        tracing::warn!("stale broker epoch, registering again with the controller");
                    }
                    self.state.send_replace(LifecycleState::Registering);
                }
                EpochEndReason::Removed => {
                    tracing::info!("this broker was drained and removed from the cluster; it can be stopped");
                    self.state.send_replace(LifecycleState::Removed);
                    // If the sender was dropped, the node is shutting down too.
                    let _ = self.shutting_down.wait_for(|is_stopping| *is_stopping).await;
                    self.state.send_replace(LifecycleState::ShutDown);
                    return;
                }
                EpochEndReason::ShutDown => {
                    self.state.send_replace(LifecycleState::ShutDown);
                    return;
                }
                EpochEndReason::Failed(why) => {
                    self.state.send_replace(LifecycleState::Failed(why));
                    return;
                }
            }
        }
    }

    fn interval(&self) -> Duration {
        let interval = self.of.config().broker().broker_heartbeat_interval_ms;
        Duration::from_millis(u64::try_from(interval).unwrap_or(0).max(1))
    }

    /// Registers; returns the broker epoch.
    async fn register(&mut self) -> Result<i64, EpochEndReason> {
        let Lifecycle { env, metadata, partitions, .. } = &self.of;
        let timeout = self.of.config().broker().initial_broker_registration_timeout_ms;
        let deadline = env.now() + Duration::from_millis(u64::try_from(timeout).unwrap_or(0));
        let mut pause = RETRY;
        let mut logged = false;
        let mut warned = false;
        loop {
            let refused = match metadata.register_broker(self.of.registration.clone()).await {
                Ok(epoch) => {
                    // Without syncs a crash may lose records that were acknowledged under this epoch.
                    // The controller knows of `ottla.ack.from.memory` unless it comes from this broker's file.
                    let of_file = self.of.config().with_dynamic(&Default::default(), &Default::default());
                    let synced = of_file.broker().ottla_sync_before_ack && !of_file.broker().ottla_ack_from_memory;
                    partitions.log_dirs().note_broker_epoch(env, if synced { epoch } else { -1 }).await;
                    return Ok(epoch);
                }
                Err(refused) => refused,
            };
            if refused.code == ErrorCode::BrokerIdNotRegistered {
                return Err(EpochEndReason::Removed);
            }
            if is_final(refused.code) {
                return Err(EpochEndReason::Failed(format!(
                    "the controller rejected this broker's registration: {refused}"
                )));
            }
            if env.now() >= deadline {
                let why = format!(
                    "unable to register with a controller within initial.broker.registration.timeout.ms={timeout}: \
                     {refused}"
                );
                return Err(EpochEndReason::Failed(why));
            }
            if refused.code == ErrorCode::DuplicateBrokerRegistration && !std::mem::replace(&mut warned, true) {
                tracing::warn!(
                    why = %refused,
                    "duplicate broker registration: an earlier session with this node.id is still active; retrying \
                     until it expires (broker.session.timeout.ms)"
                );
            } else if !std::mem::replace(&mut logged, true) && !warned {
                tracing::info!(why = %refused, "unable to register with the controller yet, retrying");
            }
            if *self.shutting_down.borrow() {
                return Err(EpochEndReason::ShutDown);
            }
            tokio::select! {
                biased;
                // Until the broker is registered, only this task notices that the metadata quorum has failed.
                why = metadata.ended() => return Err(EpochEndReason::Failed(why)),
                () = env.sleep(pause) => {}
            }
            let is_refused = refused.code != ErrorCode::NotController;
            pause = (pause * 2).min(if is_refused { REFUSAL_BACKOFF_MAX } else { ELECTION_BACKOFF_MAX });
        }
    }

    /// Sends heartbeats until the epoch ends.
    async fn send_heartbeats(&mut self, epoch: i64) -> EpochEndReason {
        self.state.send_replace(LifecycleState::Recovering);
        self.of.partitions.reconciled_to(epoch + 1).await;
        self.complete_logs().await;
        let mut pause = RETRY;
        let mut shutdown_since: Option<Instant> = None;
        let mut responded_at = self.of.env.now();
        loop {
            let want_shut_down = *self.shutting_down.borrow_and_update();
            if want_shut_down && shutdown_since.is_none() {
                shutdown_since = Some(self.of.env.now());
                responded_at = self.of.env.now();
                self.state.send_replace(LifecycleState::ShuttingDown);
            }
            let heartbeat = self.heartbeat(epoch, want_shut_down);
            let want_fence = heartbeat.want_fence;
            let next = match self.of.metadata.heartbeat(heartbeat).await {
                Ok(response) if response.shut_down && want_shut_down => return EpochEndReason::ShutDown,
                Ok(response) => {
                    responded_at = self.of.env.now();
                    pause = RETRY;
                    let fenced = response.fenced || self.is_hidden_from_clients();
                    if !want_shut_down {
                        self.note(fenced);
                    }
                    match (want_shut_down, fenced) {
                        (false, true) if want_fence => self.interval(),
                        (true, _) => SHUTDOWN_INTERVAL,
                        // The controller unfences the broker as soon as it has caught up.
                        (false, true) => RETRY,
                        (false, false) => self.interval(),
                    }
                }
                Err(refused) => match refused.code {
                    ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered if want_shut_down => {
                        return EpochEndReason::ShutDown;
                    }
                    ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered => {
                        return EpochEndReason::StaleEpoch;
                    }
                    _ => {
                        tracing::debug!(why = %refused, "unable to send a heartbeat");
                        let wait = pause;
                        pause = (pause * 2).min(self.interval());
                        wait
                    }
                },
            };
            if let Some(since) = shutdown_since {
                let now = self.of.env.now();
                if now - responded_at > NO_CONTROLLER_TIMEOUT || now - since > SHUTDOWN_TIMEOUT {
                    tracing::warn!("no controller responded, skipping controlled shutdown");
                    return EpochEndReason::ShutDown;
                }
            }
            self.wait(next, want_shut_down).await;
        }
    }

    /// Copies the data that only other replicas have, before this broker can be elected. Stops early if a shutdown
    /// begins.
    async fn complete_logs(&self) {
        let Lifecycle { connector, metadata, partitions, .. } = &self.of;
        let config = self.of.config();
        let mut shutting_down = self.shutting_down.clone();
        let is_stopping = async move { shutting_down.wait_for(|is_stopping| *is_stopping).await.is_ok() };
        tokio::select! {
            biased;
            () = DiskMaintenance(partitions).complete_logs(connector, metadata, &config) => {}
            true = is_stopping => {}
        }
    }

    /// True while the controller has unfenced a starting broker, but that record has not yet reached the broker's own
    /// metadata. Its first client would see no brokers at all, and librdkafka retries only at its next metadata
    /// refresh, which is after 5 minutes.
    fn is_hidden_from_clients(&self) -> bool {
        let image = self.of.metadata.image();
        *self.state.borrow() == LifecycleState::Recovering
            && image.brokers.by_id(self.of.registration.id).is_none_or(|broker| broker.fenced)
    }

    /// Waits until the next heartbeat is due. The start of a shutdown or a settings change ends the wait early.
    async fn wait(&mut self, pause: Duration, is_shutting_down: bool) {
        let LifecycleTask { of, shutting_down, .. } = self;
        if is_shutting_down {
            return of.env.sleep(pause).await;
        }
        tokio::select! {
            biased;
            changed = shutting_down.changed() => if changed.is_err() { of.env.sleep(pause).await },
            Ok(()) = of.settings.changed() => {}
            () = of.env.sleep(pause) => {}
        }
    }

    fn heartbeat(&self, epoch: i64, want_shut_down: bool) -> Heartbeat {
        let Lifecycle { metadata, partitions, registration, .. } = &self.of;
        Heartbeat {
            id: registration.id,
            epoch,
            metadata_offset: partitions.reconciled() - 1,
            // With frozen metadata, it would not serve the partitions that it is elected for.
            want_fence: DiskMaintenance(partitions).is_metadata_stalled(),
            want_shut_down,
            offline_dirs: partitions.log_dirs().failed(),
            cordoned_dirs: Some(match metadata.image().features.has_cordoned_dirs() {
                true => {
                    let mut cordoned = partitions.log_dirs().cordoned(&self.of.config());
                    cordoned.extend(DiskMaintenance(partitions).is_full().then_some(directory::ALL_FULL));
                    cordoned
                }
                false => Vec::new(),
            }),
        }
    }

    fn note(&self, fenced: bool) {
        self.state.send_if_modified(|state| {
            let next = match (&state, fenced) {
                (LifecycleState::Recovering, true) => return false,
                (_, true) => LifecycleState::Fenced,
                (_, false) => LifecycleState::Running,
            };
            let changed = *state != next;
            if changed && *state != LifecycleState::Recovering {
                match fenced {
                    true => tracing::warn!("the controller has fenced this broker"),
                    false => tracing::info!("the controller has unfenced this broker"),
                }
            }
            *state = next;
            changed
        });
    }
}

/// The incarnation ID under which this process registers. It identifies the `lock` that the process holds, which lets
/// the controller know that the previous process has ended.
pub(super) fn incarnation(env: &Env, remembered: Option<LastRegistration>, lock: Option<u64>) -> KafkaUuid {
    match remembered {
        // A run that never learned of its registration has written nothing, so its incarnation is reused. With a new
        // incarnation, the stored epoch would look stale to the controller, as after an unclean shutdown. Without a
        // stored epoch, a new incarnation loses nothing, and the incarnation must not identify another process's lock,
        // because no epoch would reveal that to the controller.
        Some(LastRegistration { begun: Some(begun), epoch })
            if epoch >= 0 || lock.is_none_or(|it| it == lock_of(begun)) =>
        {
            begun
        }
        _ => lock.map_or_else(|| env.random_uuid(), |lock| incarnation_for_lock(lock, env.random_uuid())),
    }
}

/// True if a retry cannot succeed.
fn is_final(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::InconsistentClusterId | ErrorCode::InvalidRegistration | ErrorCode::UnsupportedVersion)
}
