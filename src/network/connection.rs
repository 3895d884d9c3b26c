//! A client connection: reads request frames and writes the responses in request order.
//!
//! One task runs two loops. The reader takes a frame, charges the budget, awaits the ordered part of its request and
//! queues the reply. The writer sends the responses ([`super::response_writer`]).
//!
//! Invariants: responses are sent in request order. Backpressure: if a client does not read its responses, its requests
//! are not read either ([`ReplyQueue::wait_for_capacity`]). When the client closes its side or sends something
//! malformed, its earlier requests still get responses. A panic ends this connection and no other.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::budget::{Budget, HOLDING_TIMEOUT, MemoryCharge};
use super::limits::NetworkLimits;
use super::opening::LOGIN_TIMEOUT;
use super::rare_event::poll_on_wake;
use super::replies::{PendingReply, PendingResponse, ReplyQueue};
use super::response_writer::ResponseWriter;
use super::slots::ConnectionActivity;
use super::state::{NetworkPhase, NetworkState};
use super::stats::ListenerStats;
use super::stream::SharedStream;
use ottla_api::context::{Connection, take_retained_bytes};
use ottla_api::dispatch::DispatchOutcome;
use ottla_base::env::{ReusedTimer, deferring};
use ottla_wire::frame::{FrameBuffer, InvalidFrameSize, SMALL_FRAME_BYTES, WINDOW_BYTES_MAX};

/// The timeout for receiving the one frame that may exceed the budget.
const OVERDRAWN_FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for receiving a frame whose memory is lent. Under TLS, its last bytes may still be in transit.
const LENT_FRAME_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest loan for a Produce request, which repays it immediately. Linux lets a socket buffer this much by
/// default.
const PRODUCE_LOAN_BYTES_MAX: usize = 3 << 20;
/// The longest interval between two checks of the socket while a frame waits for memory.
const ARRIVAL_PAUSE_MAX: Duration = Duration::from_millis(100);
/// How long the runtime may take to report bytes that are in the socket already.
const UNREAD_BYTES_TIMEOUT: Duration = Duration::from_millis(100);
/// The API keys of Produce and Fetch.
const PRODUCE: i16 = 0;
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
    stream: SharedStream,
    connection: Arc<Connection>,
    used: Arc<ConnectionActivity>,
) {
    let stream = Arc::new(stream);
    let stats = &stream.stats;
    let backlog = ReplyQueue::default();
    let reader = RequestReader {
        shared: &shared,
        connection: &connection,
        stats,
        backlog: &backlog,
        used: &used,
        accepted: shared.env.now(),
        is_open: false,
        stream: &stream,
        buffer: FrameBuffer::new(),
        loan_token: Arc::default(),
        timer: ReusedTimer::default(),
    };
    let timer = ReusedTimer::default();
    let writer = ResponseWriter { shared: &shared, connection: &connection, backlog: &backlog, stream: &stream, timer };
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
        () = poll_on_wake(reached(&mut phase, NetworkPhase::Closed)) => {}
        () = poll_on_wake(used.await_eviction()) => {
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
    used: &'a ConnectionActivity,
    accepted: Instant,
    /// True after the first authentication, and always without SASL. Re-authentication is not subject to the shorter
    /// authentication timeout.
    is_open: bool,
    stream: &'a SharedStream,
    buffer: FrameBuffer,
    /// See [`MemoryCharge::loan`].
    loan_token: Arc<()>,
    timer: ReusedTimer,
}

impl RequestReader<'_> {
    async fn run(mut self) -> ReadEnd {
        let mut phase = self.shared.phase.subscribe();
        let mut draining = pin!(poll_on_wake(reached(&mut phase, NetworkPhase::Draining)));
        loop {
            if self.is_throttled() && !self.throttle_ended(&mut draining).await {
                return ReadEnd::Done;
            }
            // One read may bring thousands of small requests, so the task yields to other connections in between.
            tokio::task::consume_budget().await;
            // Waiting for queue capacity first ensures that every request that is read can get a response.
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
            let _loan = charge.handle_loan();
            let reply = match (self.shared.dispatch)(Arc::clone(self.connection), frame).await {
                DispatchOutcome::Now(response) => PendingResponse::Now(response),
                DispatchOutcome::Later(response) => PendingResponse::Later(response),
                DispatchOutcome::Last(response) => {
                    self.backlog.push(PendingReply { response: PendingResponse::Later(response), charge });
                    return ReadEnd::Done;
                }
                DispatchOutcome::Silent => continue,
                DispatchOutcome::Close => return ReadEnd::Done,
            };
            take_retained_bytes(self.connection).into_iter().for_each(|bytes| charge.lower_to(bytes));
            self.backlog.push(PendingReply { response: reply, charge });
        }
    }

    fn is_throttled(&self) -> bool {
        self.connection.throttled_until.get(|| self.shared.env.now()).is_some()
    }

    /// Waits until the client is no longer throttled (KIP-219). Returns false if the network stops first.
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
    async fn next_frame(&mut self) -> Result<(Bytes, MemoryCharge), ReadEnd> {
        let NetworkLimits { frame_bytes_max, login_bytes_max, idle_max, .. } = **self.shared.limits.load();
        let mut charge: Option<MemoryCharge> = None;
        // Read windows are not charged to the budget, so they are kept small if all connections' windows together would
        // exceed it.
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
                    self.report_refusal(refused, frame_bytes_max);
                    return Err(ReadEnd::Done);
                }
            }
            // The API key determines which budget a large frame is charged to, so only a little is read until the key
            // is known.
            let is_unknown = self.buffer.is_big() && self.buffer.api_key().is_none();
            let growth = if is_unknown { SMALL_FRAME_BYTES } else { self.buffer.growth() };
            if self.buffer.is_big()
                && let Some(api_key) = self.buffer.api_key()
                && let Some(timeout) = self.charge_chunk(api_key, growth, &mut charge).await
            {
                deadline.get_or_insert_with(|| self.shared.env.now() + timeout);
            }
            let read = match &charge {
                Some(charge) if deadline.is_none() => self.read_with_charge(growth, idle_max, charge).await,
                _ => self.read(growth, idle_max, deadline).await,
            };
            match read.ok_or(ReadEnd::Idle)? {
                Ok(0) => return Err(ReadEnd::Done),
                Ok(count) => {
                    self.buffer.arrived(count, growth);
                    self.stats.bytes_in.add(count as u64);
                }
                Err(_) => return Err(ReadEnd::Broken),
            }
        }
    }

    fn report_refusal(&self, refused: InvalidFrameSize, frame_bytes_max: usize) {
        let Connection { id, peer, .. } = &**self.connection;
        let why = ottla_config::unexpected_proxy_header(&refused.size.to_be_bytes());
        let why = why.unwrap_or_else(|| refused.to_string());
        if let Some(left_out) = self.shared.rejection_log_limit.admit(self.shared.env.now()) {
            tracing::info!(connection = id, %peer, left_out, "connection closed: {why}");
        }
        self.connection.note_refused_frame(&self.shared.refusals, refused.size, frame_bytes_max, self.buffer.api_key());
    }

    /// Waits for the memory to read `growth` more bytes of a large frame. Returns the time in which the frame has to
    /// arrive, if it exceeds the budget.
    async fn charge_chunk(&self, api_key: i16, growth: usize, charge: &mut Option<MemoryCharge>) -> Option<Duration> {
        let is_awaited = api_key == FETCH || self.connection.controller;
        let budget = if is_awaited { &self.shared.fetch_budget } else { &self.shared.budget };
        let charge = charge.get_or_insert_with(|| budget.charge());
        if charge.loan.is_none() {
            tokio::select! {
                biased;
                () = charge.grow_to(self.buffer.len() + growth) => {
                    return charge.is_overdrawn().then_some(OVERDRAWN_FRAME_TIMEOUT);
                }
                () = self.qualifies_for_loan(api_key, budget) => charge.loan = Some(self.loan_token.clone()),
            }
        }
        charge.raise_to(self.buffer.len() + growth);
        Some(LENT_FRAME_TIMEOUT)
    }

    /// Waits until the rest of the frame is in the socket buffer and its memory can be lent.
    async fn qualifies_for_loan(&self, api_key: i16, budget: &Budget) {
        // Requests other than Produce hold their memory for as long as the client makes them wait.
        let bytes_max = if api_key == PRODUCE { PRODUCE_LOAN_BYTES_MAX } else { WINDOW_BYTES_MAX };
        if self.buffer.missing() > bytes_max {
            return std::future::pending().await;
        }
        let mut pause = Duration::from_millis(1);
        loop {
            // While a slow disk delays the repayment of loans, no socket buffer is enlarged.
            budget.may_lend().await;
            if Arc::strong_count(&self.loan_token) == 1 && self.stream.has_received(self.buffer.missing()) {
                return;
            }
            self.shared.env.sleep(pause).await;
            pause = (2 * pause).min(ARRIVAL_PAUSE_MAX);
        }
    }

    /// As [`RequestReader::read`], for a frame with a charge. A client that stalls while others wait counts as idle.
    async fn read_with_charge(
        &mut self,
        growth: usize,
        mut idle_left: Option<Duration>,
        charge: &MemoryCharge,
    ) -> Option<io::Result<usize>> {
        loop {
            let timeout = idle_left.map_or(HOLDING_TIMEOUT, |left| left.min(HOLDING_TIMEOUT));
            let read = self.read(growth, Some(timeout), None).await;
            if read.is_some() || idle_left == Some(timeout) || charge.delays_others() {
                return read;
            }
            idle_left = idle_left.map(|left| left - timeout);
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
