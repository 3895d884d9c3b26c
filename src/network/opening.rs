//! The TLS handshake of a new connection, if its listener has TLS.
//!
//! A handshake is the only step that costs the broker more than the client. Invariant: at most half of the CPUs compute
//! handshakes at a time, however many have begun, so that a flood leaves the other half to authenticated clients. A
//! client that sends nothing delays no other.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::thread::available_parallelism;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::NetworkState;
use super::bursts::Burst;
use super::stats::ListenerStats;
use ottla_api::context::Connection;
use ottla_base::env::{Duplex, Env};
use ottla_broker::principal::Principal;
use ottla_security::listeners::ListenerSecurity;

/// The timeout for the TLS handshake, and then for SASL authentication. Kafka uses `connections.max.idle.ms`.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of failed handshakes logged per second.
pub(super) const FAILURES_LOGGED_MAX: i32 = 100;

/// A shorter step of a handshake did no key computation, and is not counted as work.
const COMPUTING_MIN: Duration = Duration::from_micros(50);

/// Limits how many handshakes compute at a time.
pub(super) struct HandshakeTurns {
    turns: Semaphore,
    burst: Mutex<Burst>,
}

impl HandshakeTurns {
    pub(super) fn new() -> HandshakeTurns {
        let turns = Semaphore::new(available_parallelism().map_or(1, |processors| processors.get().div_ceil(2)));
        HandshakeTurns { turns, burst: Mutex::default() }
    }

    /// Runs `work`, holding a permit only while it computes, not while it waits for the client.
    async fn run<T>(&self, env: &Env, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let turn = self.turns.acquire().await;
            if self.burst.lock().must_make_way(env.now()) {
                env.make_way().await;
            }
            let began = env.now();
            let step = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
            let ended = env.now();
            if ended - began >= COMPUTING_MIN {
                self.burst.lock().note(ended - began, ended);
            }
            drop(turn);
            if let Poll::Ready(done) = step {
                return done;
            }
            // `work` has registered this task's waker.
            let mut was_woken = false;
            poll_fn(|_| if std::mem::replace(&mut was_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        }
    }
}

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
    if let Some(left_out) = shared.failed_handshakes.admit(shared.env.now()) {
        tracing::info!(connection = id, %peer, left_out, "connection closed: {why}");
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::Notify;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_that_waits_holds_no_turn() {
        let (env, handshakes) = (Env::real(), HandshakeTurns { turns: Semaphore::new(1), burst: Mutex::default() });
        let (turns, first, second) = (&handshakes.turns, Notify::new(), Notify::new());
        let mut waiting = Box::pin(handshakes.run(&env, first.notified()));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert_eq!(turns.available_permits(), 1);
        let held = turns.try_acquire().unwrap();
        first.notify_one();
        second.notify_one();
        let mut other = Box::pin(handshakes.run(&env, second.notified()));
        assert!(waiting.as_mut().now_or_never().is_none() && other.as_mut().now_or_never().is_none());
        drop(held);
        assert!(waiting.now_or_never().is_some(), "it was first");
        assert!(other.now_or_never().is_some());
    }
}
