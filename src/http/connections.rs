//! The connections of the metrics listener. Clients that hang, idle or read nothing never keep others out.
//!
//! Invariants: at most [`CONNECTIONS_MAX`] connections; a further one takes the place of the one whose last request is
//! the oldest. A connection ends when [`IDLE_MAX`] has passed since its last request, whatever it does meanwhile.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use ottla_base::env::{Duplex, Env, Listener};

const CONNECTIONS_MAX: usize = 128;

/// Longer than a minute, because that is how often Prometheus asks by default.
const IDLE_MAX: Duration = Duration::from_secs(90);

/// Pause after an accept that failed: the process may have no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An open connection.
struct HttpConnection {
    /// When its last request came; when it was accepted, before the first.
    last_request: Mutex<Instant>,
    /// Signalled when a new connection takes its place.
    replaced: Notify,
}

/// Serves `router` on `listener`; never returns.
pub async fn serve(env: Env, listener: Box<dyn Listener>, router: Router) {
    let open: Arc<Mutex<Vec<Arc<HttpConnection>>>> = Arc::default();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(failure) => {
                tracing::warn!(%failure, "error while accepting connection on the metrics listener");
                env.sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let connection = Arc::new(HttpConnection { last_request: Mutex::new(env.now()), replaced: Notify::new() });
        admit(&mut open.lock(), connection.clone());
        let (of_task, router, open) = (env.clone(), router.clone(), open.clone());
        env.spawn(async move {
            connection.run(&of_task, stream, router).await;
            open.lock().retain(|other| !Arc::ptr_eq(other, &connection));
        });
    }
}

/// Adds a connection, if need be in place of another.
fn admit(open: &mut Vec<Arc<HttpConnection>>, connection: Arc<HttpConnection>) {
    let oldest = open.iter().enumerate().min_by_key(|(_, other)| *other.last_request.lock());
    if let Some((index, _)) = oldest.filter(|_| open.len() >= CONNECTIONS_MAX) {
        open.swap_remove(index).replaced.notify_one();
    }
    open.push(connection);
}

impl HttpConnection {
    async fn run(self: &Arc<Self>, env: &Env, stream: Box<dyn Duplex>, router: Router) {
        let (of_service, clock, router) = (self.clone(), env.clone(), TowerToHyperService::new(router));
        let service = service_fn(move |request: Request<Incoming>| {
            *of_service.last_request.lock() = clock.now();
            router.call(request)
        });
        let served = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        let mut served = pin!(served);
        loop {
            let idle_at = *self.last_request.lock() + IDLE_MAX;
            tokio::select! {
                served = &mut served => {
                    if let Err(failure) = served {
                        tracing::debug!(%failure, "metrics connection ended");
                    }
                    return;
                }
                () = self.replaced.notified() => {
                    return tracing::debug!("metrics connection closed: too many connections");
                }
                () = env.sleep_until(idle_at) => {
                    if *self.last_request.lock() + IDLE_MAX <= env.now() {
                        return tracing::debug!("metrics connection closed: idle for too long");
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use ottla_base::env::memory::MemoryNetwork;

    const PORT: u16 = 9404;

    async fn start(router: Router) -> Env {
        let env = Env::simulated(1, 0, MemoryNetwork::new().host("node"));
        let listener = env.net().bind("", PORT).await.unwrap();
        env.spawn(serve(env.clone(), listener, router));
        env
    }

    fn page(text: &'static str) -> Router {
        Router::new().fallback(move || async move { text })
    }

    async fn connect(env: &Env) -> Box<dyn Duplex> {
        env.net().connect("node", PORT).await.unwrap()
    }

    /// Asks on a connection that stays open.
    async fn ask(connection: &mut Box<dyn Duplex>) -> String {
        connection.write_all(b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"live") {
            answer.push(connection.read_u8().await.expect("an answer"));
        }
        String::from_utf8(answer).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_make_room_for_new_ones() {
        let env = start(page("live")).await;
        let mut in_use = connect(&env).await;
        let mut idle = Vec::new();
        for count in 0..4 * CONNECTIONS_MAX {
            tokio::time::advance(Duration::from_millis(1)).await;
            idle.push(connect(&env).await);
            if count % (CONNECTIONS_MAX / 2) == 0 {
                assert!(ask(&mut in_use).await.starts_with("HTTP/1.1 200 OK"), "a connection in use stays");
            }
        }
        assert!(ask(&mut connect(&env).await).await.ends_with("live"));
        assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0, "the oldest had to go");
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_are_closed() {
        let env = start(page("live")).await;
        let (mut silent, mut halting, mut asking) = (connect(&env).await, connect(&env).await, connect(&env).await);
        halting.write_all(b"GET / HTT").await.unwrap();
        let began = env.now();
        env.sleep(IDLE_MAX / 2).await;
        ask(&mut asking).await;
        assert_eq!(silent.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(halting.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(env.now() - began, IDLE_MAX);
        ask(&mut asking).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_nothing_is_disconnected() {
        let env = start(page(Box::leak("x".repeat(4 << 20).into_boxed_str()))).await;
        let mut stuck = connect(&env).await;
        stuck.write_all(b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await.unwrap();
        env.sleep(2 * IDLE_MAX).await;
        let mut read = Vec::new();
        // What was on the way arrives; the rest does not.
        let _ = stuck.read_to_end(&mut read).await;
        assert!(read.len() < 4 << 20, "{}", read.len());
    }
}
