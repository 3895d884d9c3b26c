//! Writes to the registry's topic. All pending requests are decided together in one round, against a state that has
//! caught up. Their records are appended as one batch, but only if the log still ends where that state does. If another
//! node appended first, the round is decided again.
//!
//! Invariants: no outcome of a round is reported before its batch is committed. A batch whose outcome is unknown is
//! resent unchanged, never decided again. Nothing is written while another registry owns the topic.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::call::RegistryDecision;
use crate::errors;
use crate::follower::{PAUSE, Replayed, TopicFollower};
use crate::record::RawRecord;
use crate::state::RegistryState;
use crate::threads::SchemaThreads;
use crate::topic_client::{REQUEST_TIMEOUT, TopicClient};
use crate::worker::SchemaWorker;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, WallMillis, internal_topics};
use ottla_client::{ClientError, IsolationLevel, KafkaClient, TopicPlan};
use ottla_records::restored::{self, RestoredBatch};
use ottla_records::{BatchBuilder, BatchHeader};
use ottla_web::WebError;

const WAITING_MAX: usize = 1024;
const ROUND_WRITES_MAX: usize = 64;
/// A round accepts no further requests once its batch reaches this size.
const ROUND_BYTES: usize = 512 << 10;
/// The maximum number of tombstones that a round writes to replace other registries' empty values.
const OVERDUE_MAX: usize = 1000;
/// The bytes that a single-record batch adds to the record's key and value.
const RECORD_OVERHEAD_BYTES: usize = 80;

/// Decides one request. It is called again if the log has advanced.
pub(crate) trait Decide<T>:
    FnMut(&RegistryState, &mut SchemaWorker) -> Result<RegistryDecision<T>, WebError> + Send + 'static
{
}
impl<T, F: FnMut(&RegistryState, &mut SchemaWorker) -> Result<RegistryDecision<T>, WebError> + Send + 'static> Decide<T>
    for F
{
}

/// A request in a round, with its response type erased.
trait QueuedWrite: Send {
    /// Decides the request and returns its records. The outcome is kept for [`QueuedWrite::finish`].
    fn decide(&mut self, state: &RegistryState, worker: &mut SchemaWorker, bytes_max: usize) -> Vec<RawRecord>;
    fn is_abandoned(&self) -> bool;
    fn finish(self: Box<Self>, committed: Result<(), WebError>);
}

struct WaitingWrite<T, D> {
    decide: D,
    outcome: Option<Result<T, WebError>>,
    caller: oneshot::Sender<Result<T, WebError>>,
}

/// The queue of a node's writes.
pub(crate) struct TopicWriter {
    follower: Arc<TopicFollower>,
    queue: OnceLock<mpsc::Sender<Box<dyn QueuedWrite>>>,
}

/// The task that writes.
struct WriteRounds {
    follower: Arc<TopicFollower>,
    client: TopicClient,
    thread: SchemaThreads,
    worker: Box<dyn Fn() -> SchemaWorker + Send + Sync>,
    timeout: Duration,
}

impl<T: Send, D: Decide<T>> QueuedWrite for WaitingWrite<T, D> {
    fn decide(&mut self, state: &RegistryState, worker: &mut SchemaWorker, bytes_max: usize) -> Vec<RawRecord> {
        let bytes =
            |one: &RawRecord| one.key.len() + one.value.as_ref().map_or(0, |value| value.len()) + RECORD_OVERHEAD_BYTES;
        let decided =
            (self.decide)(state, worker).and_then(|decision| match decision.records.iter().map(bytes).max() {
                Some(bytes) if bytes > bytes_max => Err(errors::too_large(format!(
                    "the record is {bytes} bytes, but the topic's max.message.bytes is {bytes_max}"
                ))),
                _ => Ok(decision),
            });
        let (records, outcome) =
            decided.map_or_else(|why| (Vec::new(), Err(why)), |one| (one.records, Ok(one.response)));
        self.outcome = Some(outcome);
        records
    }

    fn is_abandoned(&self) -> bool {
        self.caller.is_closed()
    }

    fn finish(self: Box<Self>, committed: Result<(), WebError>) {
        let WaitingWrite { outcome, caller, .. } = *self;
        // The caller may have stopped waiting.
        let _ = caller.send(committed.and_then(|()| outcome.expect("a round decides before it commits")));
    }
}

impl TopicWriter {
    pub(crate) fn new(follower: &Arc<TopicFollower>) -> TopicWriter {
        TopicWriter { follower: Arc::clone(follower), queue: OnceLock::new() }
    }

    /// Decides a request, repeatedly if necessary, until its records are committed. The first call's `worker` is used
    /// for all later writes too.
    pub(crate) async fn write<T: Send + 'static>(
        &self,
        worker: impl Fn() -> SchemaWorker + Send + Sync + 'static,
        timeout: Duration,
        decide: impl Decide<T>,
    ) -> Result<T, WebError> {
        let env = &self.follower.parts.env;
        let queue = self.queue.get_or_init(|| {
            let (queue, waiting) = mpsc::channel(WAITING_MAX);
            let follower = Arc::clone(&self.follower);
            let thread = SchemaThreads::new(env, 1);
            let worker = Box::new(worker);
            env.spawn(async move {
                let client = follower.parts.client(restored::CLIENT_ID);
                Arc::new(WriteRounds { follower, client, thread, worker, timeout }).run(waiting).await;
            });
            queue
        });
        let (caller, outcome) = oneshot::channel();
        let queued = queue.try_send(Box::new(WaitingWrite { decide, outcome: None, caller }));
        queued.map_err(|_| WebError::new(42901, "Too many pending writes; try again later"))?;
        let outcome = env.timeout(timeout + REQUEST_TIMEOUT, outcome).await;
        let outcome = outcome.ok_or_else(|| {
            errors::timed_out("the write did not complete in time, because earlier writes were still pending")
        })?;
        outcome.unwrap_or_else(|_| Err(WebError::new(50001, "The write failed; see the broker log")))
    }
}

impl WriteRounds {
    async fn run(self: Arc<Self>, mut waiting: mpsc::Receiver<Box<dyn QueuedWrite>>) {
        let env = self.follower.parts.env.clone();
        let mut writes = Vec::new();
        loop {
            if writes.is_empty() {
                let Some(first) = waiting.recv().await else { return };
                writes.push(first);
            }
            let room = ROUND_WRITES_MAX - writes.len();
            writes.extend(std::iter::from_fn(|| waiting.try_recv().ok()).take(room));
            let began = env.now();
            // Run the round in its own task, so that a panic aborts only that round.
            writes = env.spawn(Arc::clone(&self).round(writes)).await.unwrap_or_default();
            if self.follower.image().brokers.len() > 1 {
                // Back off for a random time, or the node nearest to the leader would win every race.
                env.sleep((env.now() - began).min(PAUSE).mul_f64(env.random_below(200) as f64 / 100.0)).await;
            }
        }
    }

    /// Completes as many of `writes` as fit into one round, in order, and returns the rest.
    async fn round(self: Arc<Self>, mut writes: Vec<Box<dyn QueuedWrite>>) -> Vec<Box<dyn QueuedWrite>> {
        let deadline = self.follower.parts.env.now() + self.timeout;
        let (count, committed) = loop {
            writes.retain(|write| !write.is_abandoned());
            let replayed = match self.follower.caught_up(deadline).await {
                Ok(replayed) => replayed,
                Err(why) => break (writes.len(), Err(why)),
            };
            let rounds = Arc::clone(&self);
            let state = Arc::clone(&replayed.state);
            let (count, batch);
            (count, batch, writes) = self
                .thread
                .run(move || {
                    let (count, batch) = rounds.decide(&state, &mut writes);
                    (count, batch, writes)
                })
                .await;
            let Some(batch) = batch else { break (count, Ok(())) };
            match self.commit(&replayed, &batch, deadline).await {
                Ok(false) => {}
                committed => break (count, committed.map(drop)),
            }
        };
        writes.drain(..count).for_each(|write| write.finish(committed.clone()));
        writes
    }

    /// Decides `writes` in order, each against the state that the previous ones leave. Returns how many were decided,
    /// and their batch.
    fn decide(&self, state: &RegistryState, writes: &mut [Box<dyn QueuedWrite>]) -> (usize, Option<RestoredBatch>) {
        let now_ms: WallMillis = self.follower.parts.env.wall_ms();
        let bytes_max = self.follower.topic_settings().max_message_bytes;
        let mut working = state.clone();
        let mut batch = BatchBuilder::new(now_ms);
        let mut count = 0;
        working.epoch = i32::MAX;
        working.id_gap = self.follower.id_gap();
        while count < writes.len() && batch.size_bytes() < ROUND_BYTES {
            for record in writes[count].decide(&working, &mut (self.worker)(), usize::try_from(bytes_max).unwrap_or(0))
            {
                working.replay(&record, working.end, now_ms).expect("a record that was decided can be replayed");
                batch.push(now_ms, Some(&record.key), record.value.as_deref(), &[]);
            }
            count += 1;
        }
        let overdue =
            if batch.is_empty() { Vec::new() } else { working.overdue_tombstones().take(OVERDUE_MAX).collect() };
        overdue.iter().for_each(|record| batch.push(now_ms, Some(&record.key), None, &[]));
        let placed = |batch: bytes::Bytes| {
            let header = BatchHeader::parse(&batch).expect("a batch that was built has a header");
            RestoredBatch::of(&BatchHeader { base_offset: state.end, ..header }, &batch, state.end)
        };
        (count, (!batch.is_empty()).then(|| placed(batch.build())))
    }

    /// True if the batch is committed and replayed; false if it never will be.
    async fn commit(&self, on: &Replayed, batch: &RestoredBatch, deadline: Instant) -> Result<bool, WebError> {
        let env = &self.follower.parts.env;
        let topic = &self.follower.topic;
        let at = batch.header.base_offset;
        let produce = |client: KafkaClient| async move { client.produce(topic, 0, batch.bytes.clone()).await };
        let mut is_in_doubt = false;
        loop {
            let failure = match self.prepare(on).await {
                Ok(Some(refused)) if !is_in_doubt => return Err(refused),
                Ok(Some(refused)) => refused.message,
                Ok(None) if on.topic.is_none() => return Ok(false),
                Ok(None) => match self.client.call(produce).await {
                    Ok(_) => {
                        // Wait for the replay, so that this node's next response includes the write even if the leader
                        // has become unavailable.
                        self.follower.reached((on.topic, at + 1), REQUEST_TIMEOUT).await;
                        return Ok(true);
                    }
                    Err(why) => {
                        is_in_doubt |= why.code() != ErrorCode::OffsetOutOfRange;
                        why.to_string()
                    }
                },
                Err(why) => why.to_string(),
            };
            if self.follower.reached((on.topic, at + 1), PAUSE).await.is_some() {
                match if is_in_doubt { self.is_stored(batch, at).await } else { Some(false) } {
                    Some(is_stored) => return Ok(is_stored),
                    None => env.sleep(PAUSE).await,
                }
            }
            if env.now() >= deadline {
                return Err(errors::timed_out(failure));
            }
        }
    }

    /// True if the log has this batch at offset `at`; `None` if the leader does not report it either way.
    async fn is_stored(&self, batch: &RestoredBatch, at: Offset) -> Option<bool> {
        let fetch = |client: KafkaClient| async move {
            client.fetch(&self.follower.topic, 0, at, IsolationLevel::Everything).await
        };
        let fetched = self.client.call(fetch).await.ok()??;
        let first = BatchHeader::parse(&fetched.records).ok()?;
        Some(first.base_offset == at && first.crc == batch.header.crc)
    }

    /// Creates the topic if it does not exist. If writes are not allowed, returns the reason.
    async fn prepare(&self, on: &Replayed) -> Result<Option<WebError>, ClientError> {
        let topic = &self.follower.topic;
        let config = self.follower.parts.config.load_full();
        if self.follower.is_mirror() {
            let why =
                format!("{topic} is a mirror topic and is read-only until you run `ottla cluster-mirrors --stop`");
            return Ok(Some(errors::not_permitted(why)));
        }
        let group = &config.broker().ottla_registry_group_id;
        // Looking up a coordinator would create the consumer offsets topic.
        let has_groups = self.follower.image().topics.by_name(internal_topics::CONSUMER_OFFSETS).is_some();
        if has_groups && self.client.has_members(group).await? {
            let why = format!(
                "Another schema registry owns {topic} (group {group} has active members). Send writes to that \
                 registry, or shut it down"
            );
            return Ok(Some(errors::not_permitted(why)));
        }
        if on.topic.is_none() {
            let brokers = self.follower.image().brokers.len();
            let replicas = config.broker().ottla_registry_topic_replication_factor.min(brokers.clamp(1, 1000) as i16);
            if replicas < config.broker().ottla_registry_topic_replication_factor {
                tracing::info!(
                    topic,
                    replicas,
                    "reduced the replication factor of the registry's topic to the number of brokers"
                );
            }
            let settings = [("cleanup.policy", "compact"), ("unclean.leader.election.enable", "false")];
            let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            let plan = TopicPlan {
                name: topic.clone(),
                partitions: Some(1),
                replicas: Some(replicas),
                settings,
                ..TopicPlan::default()
            };
            return match self.client.call(|client| async move { client.create_topic(&plan).await }).await {
                Err(why) if why.code() != ErrorCode::TopicAlreadyExists => Err(why),
                _ => Ok(None),
            };
        }
        let why = format!(
            "Topic {topic} has cleanup.policy=delete, so retention would delete the schemas. Run: kafka-configs \
             --alter --topic {topic} --add-config cleanup.policy=compact"
        );
        Ok(self.follower.topic_settings().cleanup_policy.delete.then(|| errors::not_permitted(why)))
    }
}
