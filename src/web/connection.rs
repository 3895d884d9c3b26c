//! The connections of one port. Clients that hang, are idle or do not read never lock others out.
//!
//! Invariants: the number of connections is bounded. At the limit, a new connection evicts one that has no request in
//! progress, or else an unauthenticated one. Among the candidates, the one whose last request is the oldest is evicted.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::Instant;

use ottla_base::env::{Duplex, Env};

/// A connection that has transferred no bytes is closed after this time, or after at most twice this time.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(120);

/// The open connections, by their number.
pub(crate) struct WebConnections {
    count_max: usize,
    open: Mutex<BTreeMap<u64, Arc<WebConnection>>>,
}

pub(crate) struct WebConnection {
    host: IpAddr,
    last_request: Mutex<Instant>,
    /// Has an additional owner while a request is in progress.
    in_progress: Arc<()>,
    /// True if the last request was unauthenticated. Such a connection is evicted before one that is serving an
    /// authenticated request.
    is_anonymous: AtomicBool,
    has_activity: AtomicBool,
    replaced: Notify,
}

/// A stream that records activity, and replays the first byte, which was read to distinguish TLS from HTTP.
pub(crate) struct ActivityTrackedStream {
    pub first: Option<u8>,
    pub stream: Box<dyn Duplex>,
    pub connection: Arc<WebConnection>,
}

impl WebConnections {
    pub(crate) fn new(count_max: usize) -> Arc<WebConnections> {
        Arc::new(WebConnections { count_max, open: Mutex::default() })
    }

    /// `None` if `host` already has `per_host_max` connections.
    pub(crate) fn admit(
        &self,
        number: u64,
        host: IpAddr,
        per_host_max: usize,
        now: Instant,
    ) -> Option<Arc<WebConnection>> {
        let mut open = self.open.lock();
        if open.len() >= per_host_max && open.values().filter(|one| one.host == host).count() >= per_host_max {
            return None;
        }
        if open.len() >= self.count_max {
            let rank = |one: &WebConnection| {
                let is_busy = Arc::strong_count(&one.in_progress) > 1;
                (is_busy && !one.is_anonymous.load(Ordering::Relaxed), is_busy, *one.last_request.lock())
            };
            let least = open.iter().min_by_key(|(_, one)| rank(one)).map(|(number, _)| *number);
            least.and_then(|number| open.remove(&number)).inspect(|least| least.replaced.notify_one());
        }
        let (in_progress, is_anonymous, has_activity, replaced) = Default::default();
        let last_request = Mutex::new(now);
        let connection =
            Arc::new(WebConnection { host, last_request, in_progress, is_anonymous, has_activity, replaced });
        open.insert(number, Arc::clone(&connection));
        Some(connection)
    }

    pub(crate) fn forget(&self, number: u64) {
        self.open.lock().remove(&number);
    }

    pub(crate) fn count(&self) -> usize {
        self.open.lock().len()
    }
}

impl WebConnection {
    /// Marks a request as in progress for as long as the returned guard is held.
    pub(crate) fn begin_request(&self, now: Instant) -> Arc<()> {
        *self.last_request.lock() = now;
        Arc::clone(&self.in_progress)
    }

    pub(crate) fn set_anonymous(&self, is_anonymous: bool) {
        self.is_anonymous.store(is_anonymous, Ordering::Relaxed);
    }

    /// Waits until the connection must be closed, and returns the reason.
    pub(crate) async fn expired(&self, env: &Env) -> &'static str {
        loop {
            if env.timeout(IDLE_MAX, self.replaced.notified()).await.is_some() {
                return "too many connections";
            }
            if !self.has_activity.swap(false, Ordering::Relaxed) {
                return "idle for too long";
            }
        }
    }
}

impl ActivityTrackedStream {
    fn record_activity<T>(&self, outcome: T) -> Poll<T> {
        self.connection.has_activity.store(true, Ordering::Relaxed);
        Poll::Ready(outcome)
    }
}

impl Duplex for ActivityTrackedStream {}

impl AsyncRead for ActivityTrackedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(first) = self.first.take_if(|_| into.remaining() > 0) {
            into.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, into));
        self.record_activity(read)
    }
}

impl AsyncWrite for ActivityTrackedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices));
        self.record_activity(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use ottla_base::env::memory::MemoryNetwork;

    #[tokio::test(start_paused = true)]
    async fn idle_connections_make_room_and_end() {
        let env = Env::simulated(1, 0, MemoryNetwork::new().host("node"));
        let open = WebConnections::new(16);
        let began = env.now();
        let host = IpAddr::from([10, 0, 0, 1]);
        let admit = |number| open.admit(number, host, 17, began + Duration::from_millis(number)).unwrap();
        let busy = admit(0);
        let idle = admit(1);
        let _request = busy.begin_request(began);
        (2..=16).for_each(|number| drop(admit(number)));
        assert!(open.count() == 16 && open.admit(17, host, 16, began).is_none());
        assert_eq!(idle.expired(&env).now_or_never(), Some("too many connections"));
        busy.has_activity.store(true, Ordering::Relaxed);
        assert_eq!(busy.expired(&env).await, "idle for too long");
        assert_eq!(env.now() - began, 2 * IDLE_MAX);
    }
}
