//! Runs one shard as an actor with a mailbox, a journal, timers, and responses that wait for their records to be
//! committed.
//!
//! Invariants: the actor is the only owner of its state machine. A decision's records are replayed after the journal
//! has accepted them and before the next decision. A response is sent when
//! `committed ≥ the end of the journal when it was decided`, and `parked` is ordered by those offsets. A request whose
//! `oneshot` is dropped fails with `NotCoordinator`, so whatever ends the actor (lost leadership, a stop, a panic) also
//! completes every pending request.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::FutureExt;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::load::{LoadFailure, load};
use super::memory::ShardMemoryUsage;
use super::shard::{
    Decision, DecisionContext, Journal, OpenTransaction, RequestId, Shard, TimerChange, TransactionMarker,
};
use super::timers::Timers;
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, TopicPartition, WallMillis};
use ottla_base::sabotage;
use ottla_base::verified::TxnVerificationState;
use ottla_config::Config;
use ottla_image::ClusterImage;
use ottla_records::BatchBuilder;

/// The maximum number of requests queued for one shard. Further requests are rejected with `CoordinatorNotAvailable`,
/// which clients retry.
pub const MAILBOX_REQUESTS_MAX: usize = 1024;
/// Pause before a shard that failed is loaded again.
const RELOAD_BACKOFF: Duration = Duration::from_secs(1);
/// Pause before a timer fires again after the journal rejected its decision.
const TIMER_RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The maximum delay of a timer: ten years, which keeps `Instant` arithmetic from overflowing.
const TIMER_DELAY_MS_MAX: i64 = 10 * 365 * 24 * 3600 * 1000;

/// Returns the current image.
pub type ImageSupplier = Arc<dyn Fn() -> Arc<ClusterImage> + Send + Sync>;

/// The options shared by all shards of one coordinator.
pub struct CoordinatorOptions {
    pub env: Env,
    /// The internal topic that the shards live in.
    pub topic: &'static str,
    pub images: ImageSupplier,
    pub config: Arc<ArcSwap<Config>>,
    /// The maximum time that a response waits for its records to be committed.
    pub commit_timeout: Duration,
}

/// A shard that runs on this broker. Dropping it lets the shard end once it has read its mailbox; [`HostedShard::stop`]
/// ends it at once.
pub struct HostedShard<S: Shard> {
    mailbox: mpsc::Sender<ShardMessage<S>>,
    task: AbortHandle,
}

/// The channel for the response to a request. If the client has disconnected, the response is dropped.
type ReplySender<A> = oneshot::Sender<Result<A, ErrorCode>>;

/// A message to a shard, with the channel for its response.
enum ShardMessage<S: Shard> {
    Request(S::Request, ReplySender<S::Answer>),
    WriteMarker(TransactionMarker, ReplySender<()>),
}

impl<S: Shard> ShardMessage<S> {
    fn refuse(self, code: ErrorCode) {
        match self {
            ShardMessage::Request(_, reply) => drop(reply.send(Err(S::client_code(code)))),
            ShardMessage::WriteMarker(_, reply) => drop(reply.send(Err(code))),
        }
    }
}

impl<S: Shard> HostedShard<S> {
    /// Starts the actor: it loads the shard called `name` from `journal`, then serves.
    pub fn start(options: Arc<CoordinatorOptions>, name: TopicPartition, journal: Arc<dyn Journal>) -> HostedShard<S> {
        let (mailbox, messages) = mpsc::channel(MAILBOX_REQUESTS_MAX);
        let env = options.env.clone();
        let context = ShardContext { options, name, journal };
        HostedShard { mailbox, task: env.spawn(run(context, messages)).abort_handle() }
    }

    /// Enqueues the request in the mailbox before returning. The future resolves to the response.
    pub fn send(&self, request: S::Request) -> BoxFuture<'static, Result<S::Answer, ErrorCode>> {
        self.enqueue(|reply| ShardMessage::Request(request, reply))
    }

    /// Ends a transaction after all earlier requests. The future resolves when the marker is committed.
    pub fn write_marker(&self, marker: TransactionMarker) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.enqueue(|reply| ShardMessage::WriteMarker(marker, reply))
    }

    fn enqueue<A: Send + 'static>(
        &self,
        message: impl FnOnce(ReplySender<A>) -> ShardMessage<S>,
    ) -> BoxFuture<'static, Result<A, ErrorCode>> {
        let (reply, response) = oneshot::channel();
        // The error code if the request is dropped, either because the mailbox is full or because the actor ends before
        // responding.
        let dropped = match self.mailbox.try_send(message(reply)) {
            Err(TrySendError::Full(_)) => ErrorCode::CoordinatorNotAvailable,
            Ok(()) | Err(TrySendError::Closed(_)) => ErrorCode::NotCoordinator,
        };
        Box::pin(async move { response.await.unwrap_or(Err(dropped)) })
    }

    /// Stops the shard. It makes no further decisions, and pending requests fail with `NotCoordinator`.
    pub fn stop(&self) {
        self.task.abort();
    }
}

/// The environment of a shard, independent of the state that is loaded into it.
struct ShardContext {
    options: Arc<CoordinatorOptions>,
    name: TopicPartition,
    journal: Arc<dyn Journal>,
}

impl ShardContext {
    fn env(&self) -> &Env {
        &self.options.env
    }

    /// Calls `decide` with the current time, image and settings.
    fn in_context<T>(&self, decide: impl FnOnce(&DecisionContext<'_>) -> T) -> T {
        let image = (self.options.images)();
        let config = self.options.config.load();
        decide(&DecisionContext { now: self.env().wall_ms(), image: &image, config: &config })
    }
}

/// Why a shard stopped serving.
enum ShardStopReason {
    /// Every [`HostedShard`] was dropped.
    Unreachable,
    /// The journal has another leader, or its disk failed.
    JournalLost(ErrorCode),
    /// A failure that reloading may fix.
    Failed(String),
}

/// Loads the shard and serves requests, reloading after failures, until the shard is stopped or loses its journal.
async fn run<S: Shard>(context: ShardContext, mut mailbox: mpsc::Receiver<ShardMessage<S>>) {
    loop {
        let outcome = AssertUnwindSafe(load_and_serve(&context, &mut mailbox)).catch_unwind().await;
        let reason = match outcome {
            Ok(ShardStopReason::Unreachable) => return,
            Ok(ShardStopReason::JournalLost(code)) => {
                tracing::info!(shard = %context.name, %code, "coordinator partition unloaded");
                return;
            }
            Ok(ShardStopReason::Failed(reason)) => reason,
            Err(panic) => panic_message(&*panic),
        };
        tracing::error!(shard = %context.name, %reason, "the coordinator failed, reloading this partition");
        if reject_during(&mut mailbox, context.env().sleep(RELOAD_BACKOFF)).await.is_none() {
            return;
        }
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "panic".to_owned())
}

async fn load_and_serve<S: Shard>(
    context: &ShardContext,
    mailbox: &mut mpsc::Receiver<ShardMessage<S>>,
) -> ShardStopReason {
    let started = context.env().now();
    let shard = match reject_during(mailbox, load_committed(context)).await {
        Some(Ok(shard)) => shard,
        Some(Err(LoadFailure::Journal(code))) if is_journal_lost(code) => return ShardStopReason::JournalLost(code),
        Some(Err(failure)) => return ShardStopReason::Failed(failure.to_string()),
        None => return ShardStopReason::Unreachable,
    };
    let took_ms = context.env().now().duration_since(started).as_millis() as u64;
    match context.journal.log_end() {
        // A new broker has fifty empty shards, which do not justify fifty log lines at info level.
        0 => tracing::debug!(shard = %context.name, "the coordinator has no state to load from this partition"),
        end => tracing::info!(shard = %context.name, end, took_ms, "coordinator partition loaded"),
    }
    ServingShard::new(context, shard).serve(mailbox).await
}

/// Waits until the whole journal is committed, and replays it. An uncommitted record may be unknown to the next leader,
/// and may not yet be on the local disk, from which the load reads.
async fn load_committed<S: Shard>(context: &ShardContext) -> Result<S, LoadFailure> {
    context.journal.committed(context.journal.log_end()).await.map_err(LoadFailure::Journal)?;
    load(&*context.journal, S::default()).await
}

/// Runs `work` and returns its output, rejecting requests in the meantime because the shard is loading. Returns `None`
/// if the mailbox is closed.
async fn reject_during<S: Shard, T>(
    mailbox: &mut mpsc::Receiver<ShardMessage<S>>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            biased;
            output = &mut work => return Some(output),
            message = mailbox.recv() => match message {
                Some(message) => message.refuse(ErrorCode::CoordinatorLoadInProgress),
                None => return None,
            },
        }
    }
}

/// A shard that is loaded and serving requests.
struct ServingShard<'a, S: Shard> {
    context: &'a ShardContext,
    shard: S,
    timers: Timers<S::Timer>,
    /// The response channels of requests that no decision has responded to yet.
    replies: BTreeMap<RequestId, ReplySender<S::Answer>>,
    last_id: RequestId,
    /// The offset after the last record appended.
    appended: Offset,
    /// The offset below which everything is known to be committed.
    committed: Offset,
    /// Responses that are waiting for the commit point.
    parked: VecDeque<Parked>,
    /// The pending wait for the offset of the first parked response to be committed.
    wait: Option<CommitWait>,
    /// The memory charged to the budget for this shard.
    counted: ShardMemoryUsage,
}

impl<S: Shard> Drop for ServingShard<'_, S> {
    fn drop(&mut self) {
        self.counted.update(&(), self.context.env().memory());
    }
}

struct Parked {
    /// The response is sent once everything below this offset is committed.
    at: Offset,
    deadline: Instant,
    /// Sends the response, or an error.
    reply: Box<dyn FnOnce(Result<(), ErrorCode>) + Send>,
}

struct CommitWait {
    end: Offset,
    passed: BoxFuture<'static, Result<(), ErrorCode>>,
}

impl<'a, S: Shard> ServingShard<'a, S> {
    fn new(context: &'a ShardContext, shard: S) -> ServingShard<'a, S> {
        let appended = context.journal.log_end();
        let committed = context.journal.log_start();
        let timers = Timers::default();
        let replies = BTreeMap::new();
        let parked = VecDeque::new();
        ServingShard {
            context,
            shard,
            timers,
            replies,
            last_id: 0,
            appended,
            committed,
            parked,
            wait: None,
            counted: ShardMemoryUsage::default(),
        }
    }

    async fn serve(mut self, mailbox: &mut mpsc::Receiver<ShardMessage<S>>) -> ShardStopReason {
        self.shard.begin(self.context.env().wall_ms());
        let timers = self.context.in_context(|context| self.shard.loaded(context));
        self.change_timers(timers);
        loop {
            self.counted.update(&self.shard, self.context.env().memory());
            let timer_deadline = self.timers.first_deadline();
            let commit_deadline = self.parked.front().map(|first| first.deadline);
            // This fixed order ensures that responses are sent before new requests are read.
            let outcome = tokio::select! {
                biased;
                end = await_commit(&mut self.wait) => self.release(end),
                () = sleep_until(self.context.env(), commit_deadline) => self.expire_parked(),
                () = sleep_until(self.context.env(), timer_deadline) => self.fire_timer(),
                message = mailbox.recv() => match message {
                    Some(ShardMessage::Request(request, reply)) => self.decide(request, reply),
                    Some(ShardMessage::WriteMarker(marker, reply)) => self.write_marker(marker, reply),
                    None => return ShardStopReason::Unreachable,
                },
            };
            if let Err(code) = outcome {
                return ShardStopReason::JournalLost(code);
            }
        }
    }

    /// Decides a request. Here and in the following methods, an error means that the journal is lost.
    fn decide(&mut self, request: S::Request, reply: ReplySender<S::Answer>) -> Result<(), ErrorCode> {
        self.last_id += 1;
        let id = self.last_id;
        self.replies.insert(id, reply);
        let decision = self.context.in_context(|context| self.shard.decide(context, request, id));
        let Err(code) = self.carry_out(decision) else { return Ok(()) };
        if is_journal_lost(code) {
            return Err(code);
        }
        tracing::debug!(shard = %self.context.name, %code, "coordinator write rejected");
        // Nothing was appended, so the error response does not have to wait for a commit.
        if let Some(reply) = self.replies.remove(&id) {
            drop(reply.send(Err(S::client_code(code))));
        }
        Ok(())
    }

    /// Appends a marker after all earlier decisions, and replays it.
    fn write_marker(&mut self, marker: TransactionMarker, reply: ReplySender<()>) -> Result<(), ErrorCode> {
        match self.context.journal.append_marker(&marker) {
            Ok(appended) => {
                if let Some(offset) = appended {
                    self.shard.end_transaction(offset, marker.producer_id, marker.end.committed);
                    self.appended = offset + 1;
                }
                self.reply_when_committed(move |outcome| _ = reply.send(outcome));
            }
            Err(code) if is_journal_lost(code) => return Err(code),
            Err(code) => drop(reply.send(Err(code))),
        }
        Ok(())
    }

    /// Fires the first timer that is due, and applies its decision.
    fn fire_timer(&mut self) -> Result<(), ErrorCode> {
        let now = self.context.env().now();
        let Some(timer) = self.timers.pop_due(now) else { return Ok(()) };
        let decision = self.context.in_context(|context| self.shard.expire(context, &timer));
        match self.carry_out(decision) {
            Err(code) if !is_journal_lost(code) => {
                tracing::warn!(
                    shard = %self.context.name, ?timer, %code,
                    "the coordinator could not write a state change triggered by a timeout; retrying"
                );
                self.timers.set(timer, now + TIMER_RETRY_BACKOFF);
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Appends and replays the records, adopts the soft state, updates the timers and parks the responses. If the
    /// journal rejects the records, does nothing and returns the journal's error.
    fn carry_out(&mut self, decision: Decision<S>) -> Result<(), ErrorCode> {
        let Decision { records, transaction, next, answers: responses, timers } = decision;
        if !records.is_empty() {
            let end = self.append(&records, transaction)?;
            let base = end - records.len() as Offset;
            assert!(base >= self.appended, "offset {base} was assigned after {}", self.appended);
            let part_of = transaction.map(|open| open.producer.id).filter(|_| !sabotage::on(sabotage::OffsetsApart));
            for (offset, record) in (base..).zip(records) {
                self.shard.replay(offset, record, part_of);
            }
            self.appended = end;
        }
        if let Some(next) = next {
            self.shard.adopt(next);
        }
        self.change_timers(timers);
        for (id, response) in responses {
            // Only the first response to a request is sent.
            let Some(reply) = self.replies.remove(&id) else { continue };
            self.reply_when_committed(move |outcome| drop(reply.send(outcome.map_err(S::client_code).and(response))));
        }
        Ok(())
    }

    fn append(&self, records: &[S::Record], transaction: Option<OpenTransaction>) -> Result<Offset, ErrorCode> {
        let now = self.context.env().wall_ms();
        let mut batch = BatchBuilder::new(now);
        if let Some(OpenTransaction { producer, .. }) = transaction {
            // Every batch of a coordinator has sequence 0, as in Kafka.
            batch = batch.producer(producer.id, producer.epoch, 0).transactional();
        }
        for record in records {
            let (key, value) = S::encode(record);
            batch.push(now, Some(&key), value.as_deref(), &[]);
        }
        let codec = S::codec(&self.context.options.config.load());
        let batch = batch.build_compressed(codec).map_err(|error| error.code())?;
        if batch.len() > self.context.journal.max_batch_bytes() {
            return Err(ErrorCode::MessageTooLarge);
        }
        let verified = transaction.map_or(TxnVerificationState::Unchecked, |open| open.verified);
        self.context.journal.append(batch, verified)
    }

    /// Calls `reply` once everything appended so far is committed, or with the error that ended the wait.
    fn reply_when_committed(&mut self, reply: impl FnOnce(Result<(), ErrorCode>) + Send + 'static) {
        if self.committed >= self.appended {
            return reply(Ok(()));
        }
        let deadline = self.context.env().now() + self.context.options.commit_timeout;
        self.parked.push_back(Parked { at: self.appended, deadline, reply: Box::new(reply) });
        self.watch_commit();
    }

    fn watch_commit(&mut self) {
        if self.wait.is_some() {
            return;
        }
        if let Some(first) = self.parked.front() {
            let end = first.at;
            self.wait = Some(CommitWait { end, passed: self.context.journal.committed(end) });
        }
    }

    /// Sends the parked responses whose offsets the commit point has now reached.
    fn release(&mut self, end: Result<Offset, ErrorCode>) -> Result<(), ErrorCode> {
        self.wait = None;
        self.committed = self.committed.max(end?);
        while self.parked.front().is_some_and(|first| first.at <= self.committed) {
            let Some(first) = self.parked.pop_front() else { break };
            (first.reply)(Ok(()));
        }
        self.watch_commit();
        Ok(())
    }

    /// Fails requests whose records the in-sync replicas did not acknowledge in time. The records may still be
    /// committed.
    fn expire_parked(&mut self) -> Result<(), ErrorCode> {
        let now = self.context.env().now();
        while self.parked.front().is_some_and(|first| first.deadline <= now) {
            let Some(first) = self.parked.pop_front() else { break };
            (first.reply)(Err(ErrorCode::CoordinatorNotAvailable));
        }
        Ok(())
    }

    fn change_timers(&mut self, changes: Vec<TimerChange<S::Timer>>) {
        let wall_ms = self.context.env().wall_ms();
        let now = self.context.env().now();
        for change in changes {
            match change {
                TimerChange::Set(timer, deadline_ms) => self.timers.set(timer, instant_at(deadline_ms, wall_ms, now)),
                TimerChange::Cancel(timer) => self.timers.cancel(&timer),
            }
        }
    }
}

/// Resolves with the awaited offset once it is committed. Never resolves if `wait` is `None`.
async fn await_commit(wait: &mut Option<CommitWait>) -> Result<Offset, ErrorCode> {
    match wait {
        Some(wait) => (&mut wait.passed).await.map(|()| wait.end),
        None => pending().await,
    }
}

/// Resolves at `deadline`. Never resolves if it is `None`.
async fn sleep_until(env: &Env, deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => env.sleep_until(deadline).await,
        None => pending().await,
    }
}

/// The instant at which the wall clock will show `deadline_ms`, if it is not adjusted. Timers run on the monotonic
/// clock, so that a jump of the wall clock does not expire sessions.
fn instant_at(deadline_ms: WallMillis, wall_ms: WallMillis, now: Instant) -> Instant {
    let delay_ms = deadline_ms.saturating_sub(wall_ms).clamp(0, TIMER_DELAY_MS_MAX);
    now + Duration::from_millis(delay_ms.unsigned_abs())
}

/// True for error codes that mean that this broker can no longer write to the journal.
fn is_journal_lost(code: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        code,
        NotLeaderOrFollower | FencedLeaderEpoch | KafkaStorageError | UnknownTopicOrPartition | UnknownTopicId
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::toy::{
        BATCH_BYTES_MAX, COMMIT_TIMEOUT, MemoryJournal, START_MS, Toy, ToyRequest, ToyResponse, batch, env, marker,
        options, put, put_in,
    };
    use ottla_records::BatchHeader;

    fn start(env: &Env, journal: &Arc<MemoryJournal>) -> HostedShard<Toy> {
        let name = TopicPartition::new("__toys", 0);
        HostedShard::start(Arc::new(options(env, "__toys")), name, journal.clone())
    }

    fn is_waiting(response: &mut BoxFuture<'static, ToyResponse>) -> bool {
        response.now_or_never().is_none()
    }

    /// Lets every task run until it waits; no time passes.
    async fn settle() {
        for _ in 0..50 {
            tokio::task::yield_now().await;
        }
    }

    fn says(meaning: &str) -> ToyResponse {
        Ok(Some(meaning.to_owned()))
    }

    #[tokio::test(start_paused = true)]
    async fn answers_wait_for_the_commit_point_and_decisions_do_not() {
        let journal = MemoryJournal::new();
        let shard = start(&env(), &journal);
        let mut first = shard.send(put("a", "1"));
        let mut read = shard.send(ToyRequest::Look("a"));
        let mut second = shard.send(put("b", "2"));
        settle().await;
        assert_eq!(journal.log_end(), 2, "both were decided and appended");
        assert!(is_waiting(&mut first) && is_waiting(&mut read) && is_waiting(&mut second));

        journal.commit(1);
        assert_eq!(first.await, Ok(None));
        assert_eq!(read.await, says("1"), "a read is released with what it has seen");
        settle().await;
        assert!(is_waiting(&mut second));

        journal.commit(2);
        assert_eq!(second.await, Ok(None));
        assert_eq!(shard.send(ToyRequest::Look("b")).await, says("2"), "nothing is uncommitted any more");
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_that_takes_too_long_is_refused() {
        let env = env();
        let journal = MemoryJournal::new();
        let shard = start(&env, &journal);
        let first = shard.send(put("a", "1"));
        settle().await;
        env.sleep(COMMIT_TIMEOUT / 2).await;
        let mut second = shard.send(put("a", "2"));
        assert_eq!(first.await, Err(ErrorCode::CoordinatorNotAvailable));
        assert!(is_waiting(&mut second), "it came later");
        journal.commit(2);
        assert_eq!(second.await, Ok(None));
        assert_eq!(shard.send(ToyRequest::Look("a")).await, says("2"), "both came true");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_append_changes_nothing() {
        let journal = MemoryJournal::committing();
        let shard = start(&env(), &journal);
        let mut waiting = shard.send(ToyRequest::Await("a"));

        journal.refuse(ErrorCode::NotEnoughReplicas);
        assert_eq!(shard.send(put("a", "1")).await, Err(ErrorCode::NotEnoughReplicas));
        journal.accept();
        assert_eq!(shard.send(put("a", "x".repeat(BATCH_BYTES_MAX))).await, Err(ErrorCode::MessageTooLarge));
        assert_eq!(shard.send(ToyRequest::Print).await, says(""));
        assert!(is_waiting(&mut waiting), "the answer in a dropped decision is dropped with it");
        assert_eq!(journal.log_end(), 0);

        assert_eq!(shard.send(put("a", "1")).await, Ok(None));
        assert_eq!(waiting.await, says("1"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_reloaded_shard_has_the_state_of_the_live_one() {
        let env = env();
        let journal = MemoryJournal::committing();
        let live = start(&env, &journal);
        for (word, meaning) in [("a", "1"), ("b", "2"), ("a", "3"), ("c", "until 1700000000500")] {
            assert_eq!(live.send(put(word, meaning)).await, Ok(None));
        }
        assert_eq!(live.send(ToyRequest::Await("c")).await, Ok(None), "the lease ended");
        let known = live.send(ToyRequest::Print).await;
        assert_eq!(known, says("a@2=3 b@1=2"));
        live.stop();

        let reloaded = start(&env, &journal);
        settle().await;
        assert_eq!(reloaded.send(ToyRequest::Print).await, known);
        assert_eq!(live.send(ToyRequest::Print).await, Err(ErrorCode::NotCoordinator));
    }

    #[tokio::test(start_paused = true)]
    async fn requests_are_refused_while_the_shard_loads() {
        let journal = MemoryJournal::committing();
        journal.write(batch(None, &[("a", Some("1"))]));
        journal.set_readable(false);
        let shard = start(&env(), &journal);
        assert_eq!(shard.send(ToyRequest::Look("a")).await, Err(ErrorCode::CoordinatorLoadInProgress));
        journal.set_readable(true);
        settle().await;
        assert_eq!(shard.send(ToyRequest::Look("a")).await, says("1"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_waits_for_uncommitted_records() {
        let journal = MemoryJournal::new();
        journal.write(batch(None, &[("a", Some("1"))]));
        journal.commit(1);
        journal.write(batch(None, &[("a", Some("2"))]));
        let shard = start(&env(), &journal);
        settle().await;
        assert_eq!(shard.send(ToyRequest::Look("a")).await, Err(ErrorCode::CoordinatorLoadInProgress));
        journal.commit(2);
        settle().await;
        assert_eq!(shard.send(ToyRequest::Look("a")).await, says("2"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_journal_refuses_every_request() {
        let losses: [fn(&MemoryJournal); 2] = [
            |journal| journal.fail_commits(ErrorCode::NotLeaderOrFollower),
            |journal| journal.refuse(ErrorCode::NotLeaderOrFollower),
        ];
        for lose in losses {
            let journal = MemoryJournal::new();
            let shard = start(&env(), &journal);
            let waiting = shard.send(ToyRequest::Await("b"));
            let parked = shard.send(put("a", "1"));
            settle().await;
            lose(&journal);
            assert_eq!(shard.send(put("a", "2")).await, Err(ErrorCode::NotCoordinator));
            assert_eq!(waiting.await, Err(ErrorCode::NotCoordinator));
            assert_eq!(parked.await, Err(ErrorCode::NotCoordinator));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopped_shard_refuses_every_request_and_appends_nothing() {
        let journal = MemoryJournal::new();
        let shard = start(&env(), &journal);
        let parked = shard.send(put("a", "1"));
        settle().await;
        let unread = shard.send(put("b", "2"));
        shard.stop();
        assert_eq!(parked.await, Err(ErrorCode::NotCoordinator));
        assert_eq!(unread.await, Err(ErrorCode::NotCoordinator));
        assert_eq!(journal.log_end(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn timers_fire_once_they_are_due() {
        let env = env();
        let journal = MemoryJournal::committing();
        let shard = start(&env, &journal);
        assert_eq!(shard.send(put("kept", "until 1700000000100")).await, Ok(None));
        assert_eq!(shard.send(put("kept", "for good")).await, Ok(None));
        assert_eq!(shard.send(put("leased", "until 1700000001000")).await, Ok(None));
        assert_eq!(shard.send(ToyRequest::Await("leased")).await, Ok(None));
        assert_eq!(env.wall_ms(), START_MS + 1000);
        assert_eq!(shard.send(ToyRequest::Print).await, says("kept@1=for good"), "its first timer was cancelled");

        // A timer whose decision is refused fires again.
        assert_eq!(shard.send(put("leased", "until 1700000002000")).await, Ok(None));
        let mut ended = shard.send(ToyRequest::Await("leased"));
        journal.refuse(ErrorCode::NotEnoughReplicas);
        env.sleep(Duration::from_millis(1200)).await;
        assert!(is_waiting(&mut ended));
        journal.accept();
        assert_eq!(ended.await, Ok(None));
        assert_eq!(env.wall_ms(), START_MS + 2500);
    }

    #[tokio::test(start_paused = true)]
    async fn timers_are_set_again_after_a_load() {
        let env = env();
        let journal = MemoryJournal::committing();
        journal.write(batch(None, &[("a", Some("until 1700000000700"))]));
        let shard = start(&env, &journal);
        settle().await;
        assert_eq!(shard.send(ToyRequest::Await("a")).await, Ok(None));
        assert_eq!(env.wall_ms(), START_MS + 700);
    }

    #[tokio::test(start_paused = true)]
    async fn markers_are_written_in_the_order_of_the_mailbox() {
        let env = env();
        let journal = MemoryJournal::new();
        let shard = start(&env, &journal);
        let first = shard.send(put_in(7, "a", "1"));
        let second = shard.send(put_in(8, "b", "2"));
        let mut committed = shard.write_marker(marker(7, true));
        let mut read = shard.send(ToyRequest::Print);
        let aborted = shard.write_marker(marker(8, false));
        settle().await;
        assert_eq!(journal.log_end(), 4, "two records and two markers");
        journal.commit(2);
        assert_eq!((first.await, second.await), (Ok(None), Ok(None)));
        settle().await;
        assert!((&mut committed).now_or_never().is_none(), "the marker is not committed yet");
        assert!(is_waiting(&mut read), "the read saw the marker");

        journal.commit(4);
        assert_eq!((committed.await, aborted.await), (Ok(()), Ok(())));
        assert_eq!(read.await, says("a@0=1 8:b@1=2"), "one transaction was committed, the other still open");
        let live = shard.send(ToyRequest::Print).await;
        assert_eq!(live, says("a@0=1"));
        shard.stop();

        let reloaded = start(&env, &journal);
        settle().await;
        assert_eq!(reloaded.send(ToyRequest::Print).await, live);
    }

    #[tokio::test(start_paused = true)]
    async fn an_open_transaction_is_loaded_as_it_was_live() {
        let env = env();
        let journal = MemoryJournal::committing();
        let shard = start(&env, &journal);
        assert_eq!(shard.send(put("a", "1")).await, Ok(None));
        assert_eq!(shard.send(put_in(7, "a", "2")).await, Ok(None));
        assert_eq!(shard.send(put_in(7, "b", "3")).await, Ok(None));
        let live = shard.send(ToyRequest::Print).await;
        assert_eq!(live, says("a@0=1 7:a@1=2 7:b@2=3"));
        let headers: Vec<BatchHeader> = journal.headers();
        let writers =
            headers.iter().map(|header| (header.producer_id, header.producer_epoch, header.is_transactional()));
        assert_eq!(writers.collect::<Vec<_>>(), [(-1, -1, false), (7, 0, true), (7, 0, true)]);
        shard.stop();

        let reloaded = start(&env, &journal);
        settle().await;
        assert_eq!(reloaded.send(ToyRequest::Print).await, live);
        assert_eq!(reloaded.write_marker(marker(7, true)).await, Ok(()));
        assert_eq!(reloaded.send(ToyRequest::Print).await, says("a@1=2 b@2=3"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_marker_ends_nothing() {
        let journal = MemoryJournal::committing();
        journal.write(batch(Some(7), &[("a", Some("1"))]));
        journal.set_readable(false);
        let shard = start(&env(), &journal);
        assert_eq!(shard.write_marker(marker(7, true)).await, Err(ErrorCode::CoordinatorLoadInProgress));
        journal.set_readable(true);
        settle().await;
        journal.refuse(ErrorCode::InvalidProducerEpoch);
        assert_eq!(shard.write_marker(marker(7, true)).await, Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(shard.send(ToyRequest::Print).await, says("7:a@0=1"));
        journal.refuse(ErrorCode::NotLeaderOrFollower);
        assert_eq!(shard.write_marker(marker(7, true)).await, Err(ErrorCode::NotCoordinator));
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_panics_is_loaded_again() {
        let env = env();
        let journal = MemoryJournal::committing();
        let shard = start(&env, &journal);
        assert_eq!(shard.send(put("a", "1")).await, Ok(None));
        assert_eq!(shard.send(ToyRequest::Break).await, Err(ErrorCode::NotCoordinator));
        assert_eq!(shard.send(ToyRequest::Look("a")).await, Err(ErrorCode::CoordinatorLoadInProgress));
        env.sleep(RELOAD_BACKOFF * 2).await;
        assert_eq!(shard.send(ToyRequest::Look("a")).await, says("1"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_mailbox_refuses() {
        let shard = start(&env(), &MemoryJournal::committing());
        let responses: Vec<_> = (0..MAILBOX_REQUESTS_MAX).map(|_| shard.send(ToyRequest::Print)).collect();
        assert_eq!(shard.send(ToyRequest::Print).await, Err(ErrorCode::CoordinatorNotAvailable));
        for response in responses {
            assert_eq!(response.await, says(""));
        }
    }
}
