//! The state that listeners and connections share.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::budget::Budget;
use super::handshake_turns::HandshakeLimiter;
use super::limits::NetworkLimits;
use super::slots::ConnectionSlots;
use ottla_api::context::Connection;
use ottla_api::dispatch::DispatchOutcome;
use ottla_base::env::{BoxFuture, Env};
use ottla_base::pacing::{Pacer, time_at_rate};
use ottla_broker::audit_limit::AuditLimit;
use ottla_broker::diagnostics::refusals::Refusals;
use ottla_broker::quotas::Quotas;
use ottla_config::{ProxyNetworks, SecurityProtocol};
use ottla_security::listeners::ListenerSecurity;

/// Handles a frame. The future completes when the part of the request that must run in connection order is done.
pub type Dispatch = Arc<dyn Fn(Arc<Connection>, Bytes) -> BoxFuture<'static, DispatchOutcome> + Send + Sync>;

pub(super) struct BoundListener {
    pub name: Arc<str>,
    pub controller: bool,
    pub protocol: SecurityProtocol,
    pub security: Option<Arc<ListenerSecurity>>,
    pub proxies: ProxyNetworks,
    pub address: SocketAddr,
}

/// The lifecycle phase of the network layer. It only moves forward.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum NetworkPhase {
    /// Only controller listeners accept. Connections to client listeners wait in the kernel's backlog.
    Starting,
    Serving,
    /// No more connections are accepted and no more requests are read; in-flight requests still get responses.
    Draining,
    /// Every connection is closed.
    Closed,
}

/// The state that all listeners and connections share.
pub(super) struct NetworkState {
    pub env: Env,
    pub limits: ArcSwap<NetworkLimits>,
    pub dispatch: Dispatch,
    pub quotas: Arc<Quotas>,
    pub refusals: Arc<Refusals>,
    pub slots: ConnectionSlots,
    /// The number of connections that exceeded their address's creation rate and are waiting for a delayed close.
    pub delayed_closes: Arc<AtomicUsize>,
    pub handshakes: HandshakeLimiter,
    pub rejection_log_limit: AuditLimit,
    pub budget: Budget,
    /// A separate budget for large Fetch requests and requests to controllers, because Produce requests may hold all of
    /// `budget` until those are served.
    pub fetch_budget: Budget,
    pub rate: ConnectionRate,
    pub next_id: AtomicU64,
    /// When serving began. Times in [`super::slots::ConnectionActivity`] are relative to this instant.
    pub began: Instant,
    pub phase: watch::Sender<NetworkPhase>,
}

/// A limit of connections per second.
#[derive(Default)]
pub(super) struct ConnectionRate(Mutex<Pacer>);

impl ConnectionRate {
    /// The time at which the next connection may be accepted.
    pub fn next(&self, now: Instant, per_second_max: u32) -> Instant {
        self.0.lock().reserve(now, time_at_rate(1, per_second_max.into())).start
    }
}
