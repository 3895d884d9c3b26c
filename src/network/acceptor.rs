//! The accept loop of one listener, which enforces the connection limits and spawns a task for each connection.
//!
//! Invariant: behind a trusted proxy, every per-address limit and the connection itself see only the client's address.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;

use super::proxy_header::read_proxy_header;
use super::slots::ConnectionSlot;
use super::state::{BoundListener, ConnectionRate, NetworkPhase, NetworkState};
use super::stats::ListenerStats;
use super::stream::SharedStream;
use super::{bursts, connection, opening};
use ottla_api::authentication::SaslSession;
use ottla_api::context::{Connection, allow_deferred_records};
use ottla_base::env::client_socket::{ClientListener, ClientStream};

/// Pause after an accept that failed, for example because the process has no file descriptor left.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// The approximate CPU time of accepting a connection and starting its task.
const ACCEPT_WORK: Duration = Duration::from_micros(15);

/// Maximum number of rate-limited connections that wait for a delayed close. Further ones are closed at once.
const DELAYED_CLOSES_MAX: usize = 1000;
/// The timeout for receiving the PROXY protocol header. Until it arrives, a connection counts towards no per-address
/// limit.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// One listener's accept loop.
pub(super) struct Acceptor {
    pub shared: Arc<NetworkState>,
    pub bound: BoundListener,
    pub stats: Arc<ListenerStats>,
    pub rate: ConnectionRate,
}

impl Acceptor {
    pub(super) async fn run(self: Arc<Self>, listener: ClientListener) {
        let mut phase = self.shared.phase.subscribe();
        if !self.bound.controller {
            connection::reached(&mut phase, NetworkPhase::Serving).await;
        }
        let env = &self.shared.env;
        let mut burst = bursts::Burst::default();
        loop {
            let accepted = tokio::select! {
                biased;
                () = connection::reached(&mut phase, NetworkPhase::Draining) => return,
                accepted = self.accept(&listener) => accepted,
            };
            match accepted {
                Ok((stream, peer)) if self.bound.proxies.contains(peer.ip()) => self.admit_proxied(stream, peer),
                Ok((stream, peer)) => self.admit(stream, peer),
                Err(error) => {
                    tracing::warn!(listener = &*self.bound.name, %error, "error while accepting connection");
                    env.sleep(ACCEPT_RETRY).await;
                }
            }
            if burst.should_yield(env.now()) {
                env.make_way().await;
            }
            burst.note(ACCEPT_WORK, env.now());
        }
    }

    /// Accepts the next connection as soon as the limits allow it.
    async fn accept(&self, listener: &ClientListener) -> io::Result<(ClientStream, SocketAddr)> {
        let shared = &self.shared;
        let name = &*self.bound.name;
        let current_limits = || {
            let limits = shared.limits.load();
            (limits.connections_max, limits.of_listener(name).connections_max)
        };
        shared.slots.below(name, current_limits).await;
        let accepted = listener.accept().await?;
        let limits = shared.limits.load_full();
        let now = shared.env.now();
        let allowed = shared.rate.next(now, limits.connections_per_second_max);
        let allowed = allowed.max(self.rate.next(now, limits.of_listener(name).connections_per_second_max));
        if allowed > now {
            shared.env.sleep_until(allowed).await;
        }
        Ok(accepted)
    }

    /// Closes a connection that exceeded its address's connection creation rate. The close is delayed by `wait`, so
    /// that the client does not reconnect immediately.
    fn close_later(&self, stream: ClientStream, wait: Duration) {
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

    /// Reads the PROXY protocol header in a separate task. Until it arrives, the connection counts towards
    /// `max.connections` only.
    fn admit_proxied(self: &Arc<Self>, mut stream: ClientStream, proxy: SocketAddr) {
        let Some(slot) = self.shared.slots.take(&self.bound.name, proxy.ip().to_canonical(), usize::MAX) else {
            return;
        };
        let used = slot.used();
        let acceptor = Arc::clone(self);
        let mut phase = self.shared.phase.subscribe();
        self.shared.env.spawn(async move {
            let header = tokio::select! {
                biased;
                () = connection::reached(&mut phase, NetworkPhase::Draining) => return,
                () = used.await_eviction() => return,
                header = acceptor.shared.env.timeout(HEADER_TIMEOUT, read_proxy_header(&mut stream.stream)) => header,
            };
            drop(slot);
            match header {
                Some(Ok(client)) => acceptor.admit(stream, client.unwrap_or(proxy)),
                Some(Err(why)) if why.kind() == io::ErrorKind::InvalidData => acceptor.reject_proxied(proxy, &why),
                // A health check may close the connection without a header.
                Some(Err(_)) => {}
                None => acceptor.reject_proxied(proxy, &"timed out"),
            }
        });
    }

    fn reject_proxied(&self, proxy: SocketAddr, why: &dyn Display) {
        self.stats.refused.add(1);
        let reason = format!(
            "Listener {} expects a PROXY protocol header from {}, because that address is in \
             ottla.proxy.protocol.networks: {why}",
            self.bound.name,
            proxy.ip().to_canonical()
        );
        if let Some(left_out) = self.shared.rejection_log_limit.admit(self.shared.env.now()) {
            tracing::info!(peer = %proxy, left_out, "connection closed: {reason}");
        }
        self.shared.refusals.note_connection(proxy.ip().to_canonical(), "WRONG_PROTOCOL", || reason);
    }

    fn admit(&self, stream: ClientStream, peer: SocketAddr) {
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
            if let Some(left_out) = self.shared.rejection_log_limit.admit(self.shared.env.now()) {
                tracing::info!(
                    listener, %peer, limit, left_out,
                    "connection rejected: address already has the configured maximum number of connections"
                );
            }
            let reason = || format!("Address {address} reached the max.connections.per.ip limit of {limit}");
            self.shared.refusals.note_connection(address, "TOO_MANY_CONNECTIONS", reason);
            return;
        };
        let id = self.shared.next_id.fetch_add(1, Ordering::Relaxed);
        let mut connection = Connection::new(id, Arc::clone(&self.bound.name), self.bound.controller, peer);
        connection.sasl = self.bound.protocol.has_sasl().then(SaslSession::default);
        allow_deferred_records(&mut connection);
        let connection = Arc::new(connection);
        self.stats.accepted.add(1);
        self.stats.open.add(1);
        let used = slot.used();
        let open = OpenConnection { _slot: slot, stats: Arc::clone(&self.stats) };
        let shared = Arc::clone(&self.shared);
        let security = self.bound.security.clone();
        let of_connection = Arc::clone(&self.stats);
        // A load balancer's health check may reset the connection during the handshake.
        let is_health_check = self.bound.proxies.contains(address);
        let serving = async move {
            let ClientStream { stream, socket } = stream;
            let is_encrypted = security.as_ref().is_some_and(|security| security.tls.is_some());
            match opening::open(&shared, stream, &connection, security.as_deref()).await {
                Ok(Some(stream)) => {
                    let stream = SharedStream::new(ClientStream { stream, socket }, is_encrypted, peer, of_connection);
                    connection::serve(shared, stream, connection, used).await;
                }
                Err(why) if !is_health_check => opening::report_failure(&shared, &connection, &of_connection, &why),
                Ok(None) | Err(_) => {}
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
