//! The Kafka listeners, their connections and their limits.
//!
//! ```text
//! Listeners::bind ──► serve ──► accept loop per listener ──► connection task per client
//!                                 slots · pace                 frame ─ budget ─ dispatch ─ queue ─ write
//! ```
//!
//! Binding and serving are separate steps, because the broker needs its ports to register, and requests can be served
//! only once the broker exists.
//!
//! Main modules:
//! * `connection` reads frames and writes responses in request order.
//! * `opening` performs the TLS handshake.
//! * `limits`, `slots` and `budget` limit the number of connections and the memory of in-flight requests.
//!
//! Invariants:
//! * This crate reads only the API key of a request, and passes each frame to the given [`Dispatch`].
//! * After [`Network::stop`], no connection is open and no port is bound.
//!
//! Test suites in `compat-tests`: `sick-disks`, `java`, `python-confluent`, `security`, `hostile`.

mod budget;
mod bursts;
mod connection;
mod limits;
mod opening;
mod rare_event;
mod replies;
mod slots;
mod stats;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use budget::Budget;
use ottla_api::authentication::SaslSession;
use ottla_api::context::{Connection, Services};
use ottla_api::dispatch::{self, DispatchOutcome};
use ottla_base::env::{BoxFuture, Duplex, Env, Listener, spawn_vital};
use ottla_base::pacing::{Pacer, time_at_rate};
use ottla_broker::audit_limit::AuditLimit;
use ottla_broker::facts::refusals::Refusals;
use ottla_broker::quotas::Quotas;
use ottla_config::{ListenerSetting, SecurityProtocol};
use ottla_security::listeners::ListenerSecurity;
use slots::{ConnectionSlot, Slots};

pub use limits::NetworkLimits;
pub use stats::{ListenerStats, Stats};

/// Pause after an accept that failed, for example because the process has no file descriptor left.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// The approximate CPU time of accepting a connection and starting its task.
const ACCEPT_WORK: Duration = Duration::from_micros(15);

/// Maximum number of rate-limited connections that wait for a delayed close. Further ones are closed at once.
const DELAYED_CLOSES_MAX: usize = 1000;

/// Handles a frame. The future completes when the part of the request that must run in connection order is done.
pub type Dispatch = Arc<dyn Fn(Arc<Connection>, Bytes) -> BoxFuture<'static, DispatchOutcome> + Send + Sync>;

/// A [`Dispatch`] that passes frames to the Kafka API.
pub fn dispatch_to(services: Arc<Services>) -> Dispatch {
    Arc::new(move |connection, frame| Box::pin(dispatch::dispatch(Arc::clone(&services), connection, frame)))
}

/// Listeners that are bound and do not accept yet.
pub struct Listeners {
    env: Env,
    bound: Vec<BoundListener>,
    refusals: Arc<Refusals>,
}

struct BoundListener {
    name: Arc<str>,
    controller: bool,
    protocol: SecurityProtocol,
    security: Option<Arc<ListenerSecurity>>,
    address: SocketAddr,
    listener: Box<dyn Listener>,
}

impl Listeners {
    /// Binds every listener, or none.
    pub async fn bind(env: &Env, settings: &[ListenerSetting]) -> io::Result<Listeners> {
        let mut bound = Vec::with_capacity(settings.len());
        for setting in settings {
            let listener = env.net().bind(&setting.host, setting.port).await.map_err(|error| {
                let ListenerSetting { name, host, port, .. } = setting;
                io::Error::new(error.kind(), format!("listener {name} cannot bind {host}:{port}: {error}"))
            })?;
            let address = listener.local_addr()?;
            bound.push(BoundListener {
                name: Arc::from(&*setting.name),
                controller: setting.controller,
                protocol: setting.protocol,
                security: None,
                address,
                listener,
            });
        }
        Ok(Listeners { env: env.clone(), bound, refusals: Arc::new(Refusals::new(env)) })
    }

    /// Name and address of every listener, with the port the system chose if port 0 was asked for.
    pub fn addresses(&self) -> impl Iterator<Item = (&str, SocketAddr)> {
        self.bound.iter().map(|bound| (&*bound.name, bound.address))
    }

    /// Sets the TLS and SASL settings of the listeners, by name.
    pub fn secured(mut self, security: &BTreeMap<String, Arc<ListenerSecurity>>) -> Listeners {
        for bound in &mut self.bound {
            bound.security = security.get(&*bound.name).cloned();
        }
        self
    }

    /// Has the connections that are refused kept in the table of a broker.
    pub fn reporting_to(self, refusals: &Arc<Refusals>) -> Listeners {
        Listeners { refusals: Arc::clone(refusals), ..self }
    }

    /// Starts accepting connections, within the limits and the per-IP quotas: on controller listeners at once, on
    /// client listeners after [`Network::open`].
    pub fn serve(self, limits: NetworkLimits, quotas: Arc<Quotas>, dispatch: Dispatch) -> Network {
        let by_listener = |bound: &BoundListener| {
            Arc::new(ListenerStats { listener: Arc::clone(&bound.name), ..ListenerStats::default() })
        };
        let (budget, fetch_budget) =
            (Budget::new(limits.in_flight_bytes_max), Budget::new(limits.in_flight_bytes_max / 3));
        let budgets = vec![budget.clone(), fetch_budget.clone()];
        let stats = Arc::new(Stats { listeners: self.bound.iter().map(by_listener).collect(), budgets });
        let shared = Arc::new(NetworkState {
            budget,
            fetch_budget,
            limits: ArcSwap::from_pointee(limits),
            dispatch,
            quotas,
            refusals: self.refusals,
            slots: Slots::default(),
            rate: ConnectionRate::default(),
            delayed_closes: Arc::new(AtomicUsize::new(0)),
            handshakes: opening::HandshakeTurns::new(),
            failed_handshakes: AuditLimit::new(opening::FAILURES_LOGGED_MAX),
            next_id: AtomicU64::new(0),
            began: self.env.now(),
            phase: watch::Sender::new(NetworkPhase::Starting),
            env: self.env,
        });
        for (bound, stats) in self.bound.into_iter().zip(&stats.listeners) {
            tracing::info!(listener = &*bound.name, address = %bound.address, "listening");
            let rate = ConnectionRate::default();
            let accepting = Acceptor { shared: Arc::clone(&shared), bound, stats: Arc::clone(stats), rate };
            spawn_vital(&shared.env, "listener", accepting.run());
        }
        Network { shared, stats }
    }
}

/// The state of the network. It only moves forward.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum NetworkPhase {
    /// Only controller listeners accept. Connections to client listeners wait in the kernel's backlog.
    Starting,
    Serving,
    /// No connection is accepted and no request is read any more; requests in flight are answered.
    Draining,
    /// Every connection is closed.
    Closed,
}

/// The state that all listeners and connections share.
struct NetworkState {
    env: Env,
    limits: ArcSwap<NetworkLimits>,
    dispatch: Dispatch,
    quotas: Arc<Quotas>,
    refusals: Arc<Refusals>,
    slots: Slots,
    /// Connections above the creation rate of their address that are not closed yet.
    delayed_closes: Arc<AtomicUsize>,
    handshakes: opening::HandshakeTurns,
    failed_handshakes: AuditLimit,
    budget: Budget,
    /// For large fetches and requests to controllers. Produce requests may hold all of `budget` until those are served.
    fetch_budget: Budget,
    rate: ConnectionRate,
    next_id: AtomicU64,
    /// When serving began: the zero of [`slots::LastUse`].
    began: Instant,
    phase: watch::Sender<NetworkPhase>,
}

/// A limit of connections per second.
#[derive(Default)]
struct ConnectionRate(Mutex<Pacer>);

impl ConnectionRate {
    /// The time at which the next connection may be accepted.
    fn next(&self, now: Instant, per_second_max: u32) -> Instant {
        self.0.lock().reserve(now, time_at_rate(1, per_second_max.into())).start
    }
}

/// Listeners that accept, and their connections. Cheap to clone.
#[derive(Clone)]
pub struct Network {
    shared: Arc<NetworkState>,
    stats: Arc<Stats>,
}

impl Network {
    /// The counters.
    pub fn stats(&self) -> Arc<Stats> {
        Arc::clone(&self.stats)
    }

    /// Accepts connections on the listeners of brokers, too.
    pub fn open(&self) {
        self.shared.phase.send_if_modified(|phase| {
            let starting = *phase == NetworkPhase::Starting;
            *phase = (*phase).max(NetworkPhase::Serving);
            starting
        });
    }

    /// Bytes of requests that are in flight.
    #[cfg(test)]
    pub fn in_flight_bytes(&self) -> usize {
        self.shared.budget.used()
    }

    /// Replaces the limits for future connections and frames. The budget for requests in flight keeps its initial size.
    pub fn limit(&self, limits: NetworkLimits) {
        self.shared.slots.shrink_to(limits.connections_max, limits.protected.as_deref());
        self.shared.limits.store(Arc::new(limits));
        self.shared.slots.reconsider();
    }

    /// Stops accepting and reading at once, gives requests in flight up to `grace` to be answered, then closes
    /// everything.
    pub async fn stop(&self, grace: Duration) {
        self.shared.phase.send_replace(NetworkPhase::Draining);
        if self.shared.env.timeout(grace, self.shared.phase.closed()).await.is_none() {
            tracing::info!("shutdown timed out: dropping in-flight requests");
        }
        self.shared.phase.send_replace(NetworkPhase::Closed);
        self.shared.phase.closed().await;
    }
}

/// One listener's accept loop.
struct Acceptor {
    shared: Arc<NetworkState>,
    bound: BoundListener,
    stats: Arc<ListenerStats>,
    rate: ConnectionRate,
}

impl Acceptor {
    async fn run(self) {
        let mut phase = self.shared.phase.subscribe();
        if !self.bound.controller {
            connection::reached(&mut phase, NetworkPhase::Serving).await;
        }
        let (env, mut burst) = (&self.shared.env, bursts::Burst::default());
        loop {
            let accepted = tokio::select! {
                biased;
                () = connection::reached(&mut phase, NetworkPhase::Draining) => return,
                accepted = self.accept() => accepted,
            };
            match accepted {
                Ok((stream, peer)) => self.admit(stream, peer),
                Err(error) => {
                    tracing::warn!(listener = &*self.bound.name, %error, "error while accepting connection");
                    env.sleep(ACCEPT_RETRY).await;
                }
            }
            if burst.must_make_way(env.now()) {
                env.make_way().await;
            }
            burst.note(ACCEPT_WORK, env.now());
        }
    }

    /// The next connection, as soon as the limits allow it.
    async fn accept(&self) -> io::Result<(Box<dyn Duplex>, SocketAddr)> {
        let shared = &self.shared;
        let name = &*self.bound.name;
        let current_limits = || {
            let limits = shared.limits.load();
            (limits.connections_max, limits.of_listener(name).connections_max)
        };
        shared.slots.below(name, current_limits).await;
        let accepted = self.bound.listener.accept().await?;
        let limits = shared.limits.load_full();
        let now = shared.env.now();
        let allowed = shared.rate.next(now, limits.connections_per_second_max);
        let allowed = allowed.max(self.rate.next(now, limits.of_listener(name).connections_per_second_max));
        if allowed > now {
            shared.env.sleep_until(allowed).await;
        }
        Ok(accepted)
    }

    /// Closes a connection above the creation rate of its address after `wait`, so that its client does not connect
    /// again at once.
    fn close_later(&self, stream: Box<dyn Duplex>, wait: Duration) {
        self.stats.refused.add(1);
        let delayed_closes = Arc::clone(&self.shared.delayed_closes);
        if delayed_closes.fetch_add(1, Ordering::Relaxed) >= DELAYED_CLOSES_MAX {
            delayed_closes.fetch_sub(1, Ordering::Relaxed);
            return;
        }
        let env = self.shared.env.clone();
        self.shared.env.spawn(async move {
            env.sleep(wait).await;
            drop(stream);
            delayed_closes.fetch_sub(1, Ordering::Relaxed);
        });
    }

    fn admit(&self, stream: Box<dyn Duplex>, peer: SocketAddr) {
        let address = peer.ip().to_canonical();
        if let Some(wait) = self.shared.quotas.connected(address) {
            let reason = || format!("Address {address} exceeded its connection_creation_rate quota");
            self.shared.refusals.note_connection(address, "THROTTLED", reason);
            return self.close_later(stream, wait);
        }
        let limit = self.shared.limits.load().per_ip(address);
        let Some(slot) = self.shared.slots.take(&self.bound.name, address, limit) else {
            self.stats.refused.add(1);
            let listener = &*self.bound.name;
            tracing::info!(
                listener, %peer, limit,
                "connection rejected: address already has the configured maximum number of connections"
            );
            let reason = || format!("Address {address} reached the max.connections.per.ip limit of {limit}");
            self.shared.refusals.note_connection(address, "TOO_MANY_CONNECTIONS", reason);
            return;
        };
        let id = self.shared.next_id.fetch_add(1, Ordering::Relaxed);
        let mut connection = Connection::new(id, Arc::clone(&self.bound.name), self.bound.controller, peer);
        connection.sasl = self.bound.protocol.has_sasl().then(SaslSession::default);
        let connection = Arc::new(connection);
        self.stats.accepted.add(1);
        self.stats.open.add(1);
        let used = slot.used();
        let open = OpenConnection { _slot: slot, stats: Arc::clone(&self.stats) };
        let (shared, security) = (Arc::clone(&self.shared), self.bound.security.clone());
        let of_connection = Arc::clone(&self.stats);
        let serving = async move {
            if let Some(stream) = opening::open(&shared, stream, &connection, security.as_deref(), &of_connection).await
            {
                connection::serve(shared, stream, connection, of_connection, used).await;
            }
        };
        let stats = Arc::clone(&self.stats);
        self.shared.env.spawn(async move {
            let _open = open;
            if AssertUnwindSafe(serving).catch_unwind().await.is_err() {
                stats.panicked.add(1);
                tracing::error!(connection = id, %peer, "connection closed: unexpected error handling request");
            }
        });
    }
}

/// Counts an open connection until it is dropped.
struct OpenConnection {
    _slot: ConnectionSlot,
    stats: Arc<ListenerStats>,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.stats.open.subtract(1);
        self.stats.closed.add(1);
    }
}
