//! The TLS handshake of a new connection, if its listener has TLS.
//!
//! A handshake is the only step that costs the broker more than the client. Invariant: at most half of the CPUs compute
//! handshakes at a time, however many have begun, so that a flood leaves the other half to authenticated clients. A
//! client that sends nothing delays no other.

use std::sync::Arc;
use std::time::Duration;

use super::state::NetworkState;
use super::stats::ListenerStats;
use ottla_api::context::Connection;
use ottla_base::env::Duplex;
use ottla_broker::principal::Principal;
use ottla_security::listeners::ListenerSecurity;

/// The timeout for the TLS handshake, and then for SASL authentication. Kafka uses `connections.max.idle.ms`.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of rejected connections logged per second.
pub(super) const FAILURES_LOGGED_MAX: i32 = 100;

/// The stream that carries requests; `None` if the client was only probing the port.
pub(super) async fn open(
    shared: &NetworkState,
    stream: Box<dyn Duplex>,
    connection: &Arc<Connection>,
    security: Option<&ListenerSecurity>,
) -> Result<Option<Box<dyn Duplex>>, String> {
    let Some(tls) = security.and_then(|security| security.tls.as_ref()) else { return Ok(Some(stream)) };
    let opened =
        shared.env.timeout(LOGIN_TIMEOUT, shared.handshakes.run(&shared.env, tls.accept_unless_probe(stream))).await;
    let Some((stream, name)) = opened.ok_or("TLS handshake timed out")?? else { return Ok(None) };
    // On a SASL listener the principal comes from SASL, not from the certificate.
    if let Some(name) = name.filter(|_| connection.sasl.is_none()) {
        connection.authenticated(Principal::user(&name));
    }
    Ok(Some(stream))
}

pub(super) fn report_failure(shared: &NetworkState, connection: &Connection, stats: &ListenerStats, why: &str) {
    let Connection { id, peer, listener, .. } = connection;
    stats.failed_handshakes.add(1);
    let reason = || format!("Listener {listener} closed a connection: {why}");
    shared.refusals.note_connection(peer.ip(), "SSL_HANDSHAKE_FAILED", reason);
    if let Some(left_out) = shared.rejection_log_limit.admit(shared.env.now()) {
        tracing::info!(connection = id, %peer, left_out, "connection closed: {why}");
    }
}
