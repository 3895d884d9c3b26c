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
//! * `connection` reads frames, `response_writer` writes responses in request order, and `streamed_response` sends
//!   the records that a response does not hold.
//! * `acceptor` accepts connections, and `proxy_header` reads the PROXY protocol.
//! * `opening` performs the TLS handshake, within the limit of `handshake_turns`.
//! * `limits`, `slots` and `budget` limit the number of connections and the memory of in-flight requests.
//!
//! Invariants:
//! * This crate reads only the API key of a request, and passes each frame to the given [`Dispatch`].
//! * After [`Network::stop`], no connection is open and no port is bound.
//!
//! Test suites in `compat-tests`: `sick-disks`, `java`, `python-confluent`, `security`, `hostile`, `proxy-protocol`.

mod acceptor;
mod budget;
mod bursts;
mod connection;
mod handshake_turns;
mod limits;
mod opening;
mod proxy_header;
mod rare_event;
mod replies;
mod response_writer;
mod slots;
mod state;
mod stats;
mod stream;
mod streamed_response;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use acceptor::Acceptor;
use budget::Budget;
use handshake_turns::HandshakeLimiter;
use ottla_api::context::Services;
use ottla_api::dispatch;
use ottla_base::env::client_socket::ClientListener;
use ottla_base::env::{Env, spawn_critical};
use ottla_broker::audit_limit::AuditLimit;
use ottla_broker::diagnostics::refusals::Refusals;
use ottla_broker::quotas::Quotas;
use ottla_config::{Config, ListenerSetting, ProxyNetworks};
use ottla_security::listeners::ListenerSecurity;
use slots::ConnectionSlots;
use state::{BoundListener, ConnectionRate, NetworkPhase, NetworkState};

pub use limits::NetworkLimits;
pub use state::Dispatch;
pub use stats::{ListenerStats, Stats};

/// A [`Dispatch`] that passes frames to the Kafka API.
pub fn dispatch_to(services: Arc<Services>) -> Dispatch {
    Arc::new(move |connection, frame| Box::pin(dispatch::dispatch(Arc::clone(&services), connection, frame)))
}

/// Listeners that are bound but do not accept connections yet.
pub struct Listeners {
    env: Env,
    bound: Vec<(BoundListener, ClientListener)>,
    refusals: Arc<Refusals>,
}

impl Listeners {
    /// Binds every listener, or none.
    pub async fn bind(env: &Env, settings: &[ListenerSetting]) -> io::Result<Listeners> {
        let mut bound = Vec::with_capacity(settings.len());
        for setting in settings {
            let listener = ClientListener::bind(env, &setting.host, setting.port).await.map_err(|error| {
                let ListenerSetting { name, host, port, .. } = setting;
                io::Error::new(error.kind(), format!("listener {name} cannot bind {host}:{port}: {error}"))
            })?;
            let address = listener.local_addr()?;
            let described = BoundListener {
                name: Arc::from(&*setting.name),
                controller: setting.controller,
                protocol: setting.protocol,
                security: None,
                proxies: ProxyNetworks::default(),
                address,
            };
            bound.push((described, listener));
        }
        Ok(Listeners { env: env.clone(), bound, refusals: Arc::new(Refusals::new(env)) })
    }

    /// The name and address of every listener, with the port that the system chose if port 0 was requested.
    pub fn addresses(&self) -> impl Iterator<Item = (&str, SocketAddr)> {
        self.bound.iter().map(|(bound, _)| (&*bound.name, bound.address))
    }

    /// Sets the TLS and SASL settings of the listeners, by name.
    pub fn secured(mut self, security: &BTreeMap<String, Arc<ListenerSecurity>>) -> Listeners {
        for (bound, _) in &mut self.bound {
            bound.security = security.get(&*bound.name).cloned();
        }
        self
    }

    /// Enables the PROXY protocol on the listeners that have `ottla.proxy.protocol.networks`.
    pub fn with_proxy_protocol(mut self, config: &Config) -> Listeners {
        for (bound, _) in &mut self.bound {
            bound.proxies = ProxyNetworks::of(config, &bound.name);
        }
        self
    }

    /// Records rejected connections in the broker's `refusals` table.
    pub fn reporting_to(self, refusals: &Arc<Refusals>) -> Listeners {
        Listeners { refusals: Arc::clone(refusals), ..self }
    }

    /// Starts accepting connections, within the limits and the per-IP quotas: on controller listeners at once, on
    /// client listeners after [`Network::open`].
    pub fn serve(self, limits: NetworkLimits, quotas: Arc<Quotas>, dispatch: Dispatch) -> Network {
        let by_listener = |(bound, _): &(BoundListener, _)| {
            Arc::new(ListenerStats { listener: Arc::clone(&bound.name), ..ListenerStats::default() })
        };
        let budget = Budget::new(limits.in_flight_bytes_max);
        let fetch_budget = Budget::new(limits.in_flight_bytes_max / 3);
        let budgets = vec![budget.clone(), fetch_budget.clone()];
        let stats = Arc::new(Stats { listeners: self.bound.iter().map(by_listener).collect(), budgets });
        let shared = Arc::new(NetworkState {
            budget,
            fetch_budget,
            limits: ArcSwap::from_pointee(limits),
            dispatch,
            quotas,
            refusals: self.refusals,
            slots: ConnectionSlots::default(),
            rate: ConnectionRate::default(),
            delayed_closes: Arc::new(AtomicUsize::new(0)),
            handshakes: HandshakeLimiter::new(),
            rejection_log_limit: AuditLimit::new(opening::FAILURES_LOGGED_MAX),
            next_id: AtomicU64::new(0),
            began: self.env.now(),
            phase: watch::Sender::new(NetworkPhase::Starting),
            env: self.env,
        });
        for ((bound, listener), stats) in self.bound.into_iter().zip(&stats.listeners) {
            tracing::info!(listener = &*bound.name, address = %bound.address, "listening");
            let rate = ConnectionRate::default();
            let accepting = Acceptor { shared: Arc::clone(&shared), bound, stats: Arc::clone(stats), rate };
            spawn_critical(&shared.env, "listener", Arc::new(accepting).run(listener));
        }
        Network { shared, stats }
    }
}

/// The running listeners and their connections. Cheap to clone.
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

    /// Starts accepting connections on the broker listeners as well as on the controller listeners.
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
        self.shared.slots.recheck_limits();
    }

    /// Stops accepting and reading immediately, gives in-flight requests up to `grace` to complete, then closes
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
