//! Counters of connections and requests.
//!
//! Invariant: counters only grow, except `open`, which falls when a connection ends for whatever reason, panics
//! included.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::budget::Budget;

/// A counter that any task may update.
#[derive(Default, Debug)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Subtracts `count` from the counter.
    pub fn subtract(&self, count: u64) {
        self.0.fetch_sub(count, Ordering::Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counters of one listener.
#[derive(Default, Debug)]
pub struct ListenerStats {
    pub listener: Arc<str>,
    /// Connections that are open now.
    pub open: Counter,
    /// Connections that were accepted, excluding rejected ones.
    pub accepted: Counter,
    /// Connections that were rejected, because their address has too many or opens them too fast.
    pub refused: Counter,
    /// Connections that ended, in any way.
    pub closed: Counter,
    /// Connections that were closed after `connections.max.idle.ms` without traffic.
    pub idle_closed: Counter,
    /// Connections that ended because the code that served them panicked.
    pub panicked: Counter,
    /// Connections whose TLS handshake failed.
    pub failed_handshakes: Counter,
    /// Frames that were received completely.
    pub requests: Counter,
    /// Responses that were handed to the socket.
    pub responses: Counter,
    pub bytes_in: Counter,
    pub bytes_out: Counter,
}

/// Counters of every listener.
#[derive(Default, Debug)]
pub struct Stats {
    pub listeners: Vec<Arc<ListenerStats>>,
    pub(super) budgets: Vec<Budget>,
}

impl Stats {
    /// Bytes of the requests in flight.
    pub fn request_bytes(&self) -> usize {
        self.budgets.iter().map(Budget::used).sum()
    }

    /// The connections that are open now, by the name of their listener.
    #[cfg(test)]
    pub fn connections(&self) -> impl Iterator<Item = (&str, u64)> {
        self.listeners.iter().map(|listener| (&*listener.listener, listener.open.value()))
    }
}
