//! The writer of a connection. It awaits the reply at the head of the queue, adds those behind it that are ready, and
//! writes them in one vectored write. Only the head is awaited, so a connection holds at most one large response.
//!
//! Invariant: a client is disconnected if it stops reading while its requests hold memory that other requests are
//! waiting for.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;

use super::budget::{HOLDING_TIMEOUT, MemoryCharge};
use super::replies::{PendingReply, PendingResponse, ReplyQueue};
use super::state::NetworkState;
use super::stream::{SharedStream, yield_before_copy};
use super::streamed_response::StreamedResponse;
use ottla_api::context::{Connection, is_follower};
use ottla_base::env::ReusedTimer;
use ottla_wire::frame::WINDOW_BYTES_MAX;
use ottla_wire::reply::{Outgoing, Response, streamed_parts};

/// Responses are written as soon as they total this many bytes, or this many buffers.
const WRITE_BYTES: usize = 256 * 1024;
const WRITE_PARTS: usize = 64;
/// While other requests wait for memory, a client must read `WRITE_BYTES` of its responses within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the progress of a blocked write is examined.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct ResponseWriter<'a> {
    pub shared: &'a NetworkState,
    pub connection: &'a Connection,
    pub backlog: &'a ReplyQueue,
    pub stream: &'a Arc<SharedStream>,
    pub timer: ReusedTimer,
}

/// Responses that are written together.
#[derive(Default)]
struct ReadyResponses {
    outgoing: Outgoing,
    /// A response with deferred records. It is written last.
    streamed: Option<StreamedResponse>,
    charges: Vec<MemoryCharge>,
    finished_bytes: usize,
}

impl ResponseWriter<'_> {
    /// Writes replies until the queue has ended, the socket is broken or a reply closes the connection.
    pub(super) async fn run(mut self) {
        let mut head = None;
        let mut ready = ReadyResponses::default();
        let mut closing = false;
        while !closing {
            let Some(PendingReply { response: reply, charge }) = (match head.take() {
                Some(pending) => Some(pending),
                None => self.backlog.next().await,
            }) else {
                break;
            };
            ready.finished_bytes = reply.finished_bytes();
            let Some(response) = self.response(reply, &charge).await else { break };
            ready.push(response, charge);
            while !ready.is_full() {
                let Some(PendingReply { response: reply, charge }) = self.backlog.take() else { break };
                let bytes = reply.finished_bytes();
                match reply.ready() {
                    Ok(Some(response)) => ready.push(response, charge),
                    Ok(None) => {
                        closing = true;
                        break;
                    }
                    Err(reply) => {
                        head = Some(PendingReply { response: reply, charge });
                        break;
                    }
                }
                ready.finished_bytes += bytes;
            }
            if self.write(&mut ready).await.is_err() {
                return;
            }
            self.stream.stats.responses.add(ready.charges.len() as u64);
            self.backlog.record_written(ready.charges.len(), ready.finished_bytes);
            ready.charges.clear();
        }
        // A graceful shutdown of the socket; its failure does not matter.
        let idle_max = self.shared.limits.load().idle_max;
        let _ = self.timer.timeout(idle_max, self.stream.shutdown()).await;
    }

    /// Waits for a response. The client controls how long that takes, so a very large request is not allowed to block
    /// others.
    async fn response(&mut self, reply: PendingResponse, charge: &MemoryCharge) -> Option<Response> {
        let mut response = match reply {
            PendingResponse::Now(response) => return Some(response),
            PendingResponse::Later(response) if charge.bytes() <= WINDOW_BYTES_MAX && !charge.is_overdrawn() => {
                return response.await;
            }
            PendingResponse::Later(response) => response,
        };
        loop {
            match self.timer.timeout(Some(HOLDING_TIMEOUT), &mut response).await {
                Some(response) => return response,
                None if charge.delays_others() => break,
                None => {}
            }
        }
        self.log_closing("a large request waits for its response while other requests wait for memory");
        None
    }

    async fn write(&mut self, ready: &mut ReadyResponses) -> io::Result<()> {
        let ReadyResponses { outgoing, streamed, charges, .. } = ready;
        let shared = self.shared;
        let connection = self.connection;
        let stream = self.stream;
        let write = async {
            while outgoing.has_remaining() {
                if outgoing.remaining() >= WRITE_BYTES {
                    yield_before_copy().await;
                }
                let count = match outgoing.parts() {
                    1 => stream.write(outgoing.chunk()).await?,
                    _ => stream.write_vectored(&outgoing.next_slices()).await?,
                };
                outgoing.advance(count);
            }
            if let Some(response) = streamed.take() {
                Box::pin(response.send(&shared.env, stream, is_follower(connection))).await?;
            }
            // TLS buffers the last records while the socket is full.
            stream.flush().await
        };
        self.supervise(pin!(write), charges).await
    }

    /// Runs `write`, but aborts it if the client is idle, or is slow while other requests wait for the memory that it
    /// holds.
    async fn supervise(
        &mut self,
        mut write: Pin<&mut impl Future<Output = io::Result<()>>>,
        charges: &[MemoryCharge],
    ) -> io::Result<()> {
        let env = &self.shared.env;
        let idle_max = self.shared.limits.load().idle_max;
        // When the client last read anything, and when it last finished reading `WRITE_BYTES`, each with the bytes
        // written by then.
        let mut moved = (env.now(), self.stream.written_bytes());
        let mut kept_up = moved;
        loop {
            let interval = idle_max.map_or(CHECK_INTERVAL, |idle_max| CHECK_INTERVAL.min(idle_max / 4));
            if let Some(written) = self.timer.timeout(Some(interval), write.as_mut()).await {
                return written;
            }
            let now = env.now();
            let written = self.stream.written_bytes();
            if written > moved.1 {
                moved = (now, written);
            } else if idle_max.is_some_and(|idle_max| now - moved.0 >= idle_max) {
                self.stream.stats.idle_closed.add(1);
                return Err(io::ErrorKind::TimedOut.into());
            }
            if written - kept_up.1 >= WRITE_BYTES as u64 {
                kept_up = (now, written);
            } else if now - kept_up.0 >= STALL_TIMEOUT && charges.iter().any(MemoryCharge::delays_others) {
                self.log_closing("the client is not reading its responses while other requests wait for memory");
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }

    fn log_closing(&self, why: &str) {
        let Connection { id, peer, .. } = self.connection;
        tracing::info!(connection = id, %peer, "connection closed: {why}");
    }
}

impl ReadyResponses {
    fn push(&mut self, response: Response, charge: MemoryCharge) {
        match streamed_parts(response) {
            Ok(parts) => self.streamed = Some(StreamedResponse::new(parts)),
            Err(response) => self.outgoing.push(response),
        }
        self.charges.push(charge);
    }

    fn is_full(&self) -> bool {
        self.outgoing.remaining() >= WRITE_BYTES || self.outgoing.parts() >= WRITE_PARTS || self.streamed.is_some()
    }
}
