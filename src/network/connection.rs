//! One connection: frames in, responses out in the order of their requests.
//!
//! One task runs two loops. The reader takes a frame, charges the budget, awaits the ordered part of its request and
//! queues the reply. The writer awaits the reply at the head of the queue, adds those behind it that are ready, and
//! writes them in one vectored write. Only the head is waited for, so a connection holds at most one large response.
//!
//! Invariants: responses are sent in the order of requests. Backpressure: if a client does not read its responses, its
//! requests are not read either ([`ReplyQueue::wait_for_capacity`]). When the client closes its side or sends something
//! malformed, its earlier requests are still answered. A client that does not read is disconnected when fetches wait
//! for the pool that its own fetches use. A panic ends this connection and no other.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::sync::watch;
use tokio::time::Instant;

use super::budget::Charge;
use super::limits::NetworkLimits;
use super::opening::LOGIN_TIMEOUT;
use super::rare_event::rare;
use super::replies::{PendingReply, PendingResponse, ReplyQueue};
use super::slots::LastUse;
use super::state::{NetworkPhase, NetworkState};
use super::stats::ListenerStats;
use super::stream::SharedStream;
use ottla_api::context::{Connection, take_retained_bytes};
use ottla_api::dispatch::DispatchOutcome;
use ottla_base::env::{Duplex, ReusedTimer, deferring};
use ottla_wire::frame::{FrameBuffer, SMALL_FRAME_BYTES, WINDOW_BYTES_MAX};
use ottla_wire::reply::Outgoing;

/// Responses are written as soon as they total this many bytes, or this many buffers.
const WRITE_BYTES: usize = 256 * 1024;
const WRITE_PARTS: usize = 64;
/// The timeout for receiving the one frame that may exceed the budget.
const OVERDRAWN_FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the runtime may take to report bytes that are in the socket already.
const UNREAD_BYTES_TIMEOUT: Duration = Duration::from_millis(100);
/// While fetches wait for memory, a client has to take `WRITE_BYTES` of its responses within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The API key of Fetch.
const FETCH: i16 = 1;

/// Why the reader of a connection has stopped.
enum ReadEnd {
    /// The client closed its side, the broker shuts down, or a request closes the connection.
    Done,
    /// Nothing was sent or received for `connections.max.idle.ms`.
    Idle,
    /// The socket failed: responses cannot be sent any more.
    Broken,
}

/// Serves a connection until it ends.
pub(super) async fn serve(
    shared: Arc<NetworkState>,
    stream: Box<dyn Duplex>,
    connection: Arc<Connection>,
    stats: Arc<ListenerStats>,
    used: Arc<LastUse>,
) {
    let stream = SharedStream::new(stream);
    let backlog = ReplyQueue::default();
    let reader = RequestReader {
        shared: &shared,
        connection: &connection,
        stats: &stats,
        backlog: &backlog,
        used: &used,
        accepted: shared.env.now(),
        is_open: false,
        stream: &stream,
        buffer: FrameBuffer::new(),
        timer: ReusedTimer::default(),
    };
    let timer = ReusedTimer::default();
    let writer = ResponseWriter {
        shared: &shared,
        connection: &connection,
        stats: &stats,
        backlog: &backlog,
        stream: &stream,
        timer,
    };
    let mut phase = shared.phase.subscribe();
    let mut writing = pin!(writer.run());
    let serving = pin!(async {
        match backlog.run(reader.run(), writing.as_mut()).await {
            Some(ReadEnd::Done) => writing.await,
            Some(ReadEnd::Idle) => stats.idle_closed.add(1),
            Some(ReadEnd::Broken) | None => {}
        }
    });
    tokio::select! {
        biased;
        () = rare(reached(&mut phase, NetworkPhase::Closed)) => {}
        () = rare(used.must_close()) => {
            let Connection { id, peer, .. } = &*connection;
            tracing::info!(connection = id, %peer, "connection closed: max.connections exceeded");
        }
        () = deferring(serving) => {}
    }
}

/// Waits until the network has reached the phase `wanted`.
pub(super) async fn reached(phase: &mut watch::Receiver<NetworkPhase>, wanted: NetworkPhase) {
    // The sender is in the state that every task here holds, so it cannot have been dropped.
    let _ = phase.wait_for(|phase| *phase >= wanted).await;
}

struct RequestReader<'a> {
    shared: &'a NetworkState,
    connection: &'a Arc<Connection>,
    stats: &'a ListenerStats,
    backlog: &'a ReplyQueue,
    used: &'a LastUse,
    accepted: Instant,
    /// True from the first authentication on, or always without SASL. Re-authentication gets no shorter timeout.
    is_open: bool,
    stream: &'a SharedStream,
    buffer: FrameBuffer,
    timer: ReusedTimer,
}

impl RequestReader<'_> {
    async fn run(mut self) -> ReadEnd {
        let mut phase = self.shared.phase.subscribe();
        let mut draining = pin!(rare(reached(&mut phase, NetworkPhase::Draining)));
        loop {
            if self.is_throttled() && !self.throttle_ended(&mut draining).await {
                return ReadEnd::Done;
            }
            // One read may bring thousands of small requests, so the task yields to other connections in between.
            tokio::task::consume_budget().await;
            // Waiting for queue capacity first ensures that every request that is read can be answered.
            self.backlog.wait_for_capacity().await;
            let next = tokio::select! {
                biased;
                () = &mut draining => return ReadEnd::Done,
                next = self.next_frame() => next,
            };
            let (frame, mut charge) = match next {
                Ok(next) => next,
                Err(end) => return end,
            };
            // An earlier request may have exceeded a quota while this one arrived.
            if self.is_throttled() && !self.throttle_ended(&mut draining).await {
                return ReadEnd::Done;
            }
            self.stats.requests.add(1);
            self.used.touch((self.shared.env.now() - self.shared.began).as_millis() as u64);
            let answer = match (self.shared.dispatch)(Arc::clone(self.connection), frame).await {
                DispatchOutcome::Now(response) => PendingResponse::Now(response),
                DispatchOutcome::Later(response) => PendingResponse::Later(response),
                DispatchOutcome::Last(response) => {
                    self.backlog.push(PendingReply { answer: PendingResponse::Later(response), charge });
                    return ReadEnd::Done;
                }
                DispatchOutcome::Silent => continue,
                DispatchOutcome::Close => return ReadEnd::Done,
            };
            take_retained_bytes(self.connection).into_iter().for_each(|bytes| charge.lower_to(bytes));
            self.backlog.push(PendingReply { answer, charge });
        }
    }

    fn is_throttled(&self) -> bool {
        self.connection.throttled_until.get(|| self.shared.env.now()).is_some()
    }

    /// Waits until the client is not throttled any more (KIP-219). False if the network stops before.
    async fn throttle_ended(&mut self, mut draining: impl Future<Output = ()> + Unpin) -> bool {
        while let Some(until) = self.connection.throttled_until.get(|| self.shared.env.now()) {
            tokio::select! {
                biased;
                () = &mut draining => return false,
                () = self.shared.env.sleep_until(until) => {}
            }
        }
        true
    }

    /// Reads until a frame is complete.
    async fn next_frame(&mut self) -> Result<(Bytes, Charge), ReadEnd> {
        let NetworkLimits { frame_bytes_max, login_bytes_max, idle_max, .. } = **self.shared.limits.load();
        let mut charge = None;
        // Windows are not charged, so they stay small if those of all connections would exceed the budget.
        if self.stats.open.value() as usize * WINDOW_BYTES_MAX > self.shared.budget.limit() {
            self.buffer.shrink();
        }
        self.is_open = self.is_open || self.connection.is_open();
        let mut deadline = (!self.is_open).then(|| self.accepted + LOGIN_TIMEOUT);
        // A connection that re-authenticates has the smaller limit again.
        let frame_bytes_max = if self.connection.is_open() { frame_bytes_max } else { login_bytes_max };
        loop {
            match self.buffer.take(frame_bytes_max) {
                Ok(Some(frame)) => {
                    let mut charge = charge.unwrap_or_else(|| self.shared.budget.charge());
                    charge.raise_to(frame.len());
                    return Ok((frame, charge));
                }
                Ok(None) => {}
                Err(refused) => {
                    let Connection { id, peer, .. } = &**self.connection;
                    let why = ottla_config::unexpected_proxy_header(&refused.size.to_be_bytes());
                    let why = why.unwrap_or_else(|| refused.to_string());
                    if let Some(left_out) = self.shared.rejection_lines.admit(self.shared.env.now()) {
                        tracing::info!(connection = id, %peer, left_out, "connection closed: {why}");
                    }
                    let (refusals, api_key) = (&self.shared.refusals, self.buffer.api_key());
                    self.connection.note_refused_frame(refusals, refused.size, frame_bytes_max, api_key);
                    return Err(ReadEnd::Done);
                }
            }
            // The budget that a large frame is charged to depends on its API key, so little is read without that.
            let is_unknown = self.buffer.is_big() && self.buffer.api_key().is_none();
            let growth = if is_unknown { SMALL_FRAME_BYTES } else { self.buffer.growth() };
            if self.buffer.is_big()
                && let Some(api_key) = self.buffer.api_key()
            {
                let is_awaited = api_key == FETCH || self.connection.controller;
                let budget = if is_awaited { &self.shared.fetch_budget } else { &self.shared.budget };
                let charge = charge.get_or_insert_with(|| budget.charge());
                charge.grow_to(self.buffer.len() + growth).await;
                if charge.is_overdrawn() {
                    let _ = deadline.get_or_insert_with(|| self.shared.env.now() + OVERDRAWN_FRAME_TIMEOUT);
                }
            }
            match self.read(growth, idle_max, deadline).await.ok_or(ReadEnd::Idle)? {
                Ok(0) => return Err(ReadEnd::Done),
                Ok(count) => {
                    self.buffer.arrived(count, growth);
                    self.stats.bytes_in.add(count as u64);
                }
                Err(_) => return Err(ReadEnd::Broken),
            }
        }
    }

    /// Reads the available bytes, up to `growth`. `None` if the client is idle.
    async fn read(
        &mut self,
        growth: usize,
        idle_max: Option<Duration>,
        deadline: Option<Instant>,
    ) -> Option<io::Result<usize>> {
        loop {
            let env = &self.shared.env;
            let left = deadline.map(|deadline| deadline.saturating_duration_since(env.now()));
            let timeout = idle_max.into_iter().chain(left).min();
            let was_busy = self.backlog.is_busy();
            // A low-water mark makes the kernel grow the receive buffer, so none is set before authentication.
            let missing = if self.is_open { self.buffer.missing() } else { 0 };
            let mut room = self.buffer.room(growth);
            let mut read = self.timer.timeout(timeout, self.stream.read(&mut room, missing)).await;
            if read.is_none() && timeout != left && self.stream.may_have_unread_bytes() {
                // A client that sends slowly is not idle.
                read = self.timer.timeout(Some(UNREAD_BYTES_TIMEOUT), self.stream.read(&mut room, 0)).await;
            }
            // A client that waits for a response, or has just received one, is not idle.
            if read.is_some() || !(self.buffer.is_empty() && was_busy) {
                return read;
            }
        }
    }
}

struct ResponseWriter<'a> {
    shared: &'a NetworkState,
    connection: &'a Connection,
    stats: &'a ListenerStats,
    backlog: &'a ReplyQueue,
    stream: &'a SharedStream,
    timer: ReusedTimer,
}

impl ResponseWriter<'_> {
    /// Writes replies until the queue has ended, the socket is broken or a reply closes the connection.
    async fn run(mut self) {
        let mut head = None;
        let mut outgoing = Outgoing::default();
        let mut charges = Vec::new();
        let mut closing = false;
        while !closing {
            let Some(PendingReply { answer, charge }) = (match head.take() {
                Some(pending) => Some(pending),
                None => self.backlog.next().await,
            }) else {
                break;
            };
            let mut finished_bytes = answer.finished_bytes();
            let response = match answer {
                PendingResponse::Now(response) => Some(response),
                PendingResponse::Later(response) => response.await,
            };
            let Some(response) = response else { break };
            outgoing.push(response);
            charges.push(charge);
            while outgoing.remaining() < WRITE_BYTES && outgoing.parts() < WRITE_PARTS {
                let Some(PendingReply { answer, charge }) = self.backlog.take() else { break };
                let bytes = answer.finished_bytes();
                match answer.ready() {
                    Ok(Some(response)) => outgoing.push(response),
                    Ok(None) => {
                        closing = true;
                        break;
                    }
                    Err(answer) => {
                        head = Some(PendingReply { answer, charge });
                        break;
                    }
                }
                finished_bytes += bytes;
                charges.push(charge);
            }
            if self.write(&mut outgoing).await.is_err() {
                return;
            }
            self.stats.responses.add(charges.len() as u64);
            self.backlog.note_written(charges.len(), finished_bytes);
            charges.clear();
        }
        // A graceful shutdown of the socket; its failure does not matter.
        let idle_max = self.shared.limits.load().idle_max;
        let _ = self.timer.timeout(idle_max, self.stream.shutdown()).await;
    }

    async fn write(&mut self, outgoing: &mut Outgoing) -> io::Result<()> {
        let idle_max = self.shared.limits.load().idle_max;
        let timed_out = || {
            self.stats.idle_closed.add(1);
            io::Error::from(io::ErrorKind::TimedOut)
        };
        let env = &self.shared.env;
        // When the client last took anything, and when it last had taken `WRITE_BYTES`, with the bytes left then.
        let mut written_at = env.now();
        let mut kept_up = (written_at, outgoing.remaining());
        while outgoing.has_remaining() {
            if outgoing.remaining() >= WRITE_BYTES {
                share_the_runtime().await;
            }
            let idle_left = idle_max.map(|idle_max| idle_max.saturating_sub(env.now() - written_at));
            let timeout = idle_left.map_or(STALL_TIMEOUT, |left| left.min(STALL_TIMEOUT));
            match self.timer.timeout(Some(timeout), self.stream.write(outgoing)).await.transpose()? {
                Some(0) => return Err(io::ErrorKind::WriteZero.into()),
                Some(count) => {
                    outgoing.advance(count);
                    self.stats.bytes_out.add(count as u64);
                    written_at = env.now();
                }
                None if idle_left == Some(timeout) => return Err(timed_out()),
                None => {}
            }
            if kept_up.1 - outgoing.remaining() >= WRITE_BYTES || !outgoing.has_remaining() {
                kept_up = (written_at, outgoing.remaining());
            } else if env.now() - kept_up.0 >= STALL_TIMEOUT
                && self.connection.response_pool.get().is_some_and(|pool| pool.waiting() > 0)
            {
                let Connection { id, peer, .. } = self.connection;
                let why = "the client is not reading its responses while other fetches wait for memory";
                tracing::info!(connection = id, %peer, "connection closed: {why}");
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        // TLS buffers the last records while the socket is full.
        self.timer.timeout(idle_max, self.stream.flush()).await.ok_or_else(timed_out)?
    }
}

/// Yields once; await it before a long copy. When a task wakes itself, the runtime runs other tasks first and wakes a
/// second worker. Without that worker, no socket would be polled while this one is busy.
async fn share_the_runtime() {
    let mut has_yielded = false;
    let once = poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    once.await;
}
