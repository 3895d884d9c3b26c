//! Consumes the registry's topic, and tracks whether the replayed state has caught up with the partition leader.
//!
//! Invariants: nothing runs until the first caller waits for a caught-up state. The state holds only committed records.
//! It is reset when the topic is replaced or truncated. No request is served from a state that has never caught up.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::errors;
use crate::record::RawRecord;
use crate::scope::RegistrySettings;
use crate::state::{IdGap, RegistryState};
use crate::topic_client::{REQUEST_TIMEOUT, TopicClient, TopicClientFactory};
use ottla_base::env::{Env, spawn_critical};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, TopicId};
use ottla_base::sabotage;
use ottla_client::{ClientError, IsolationLevel, KafkaClient};
use ottla_config::{Config, TopicSettings};
use ottla_image::{ClusterImage, ResourceKind};
use ottla_metadata::tier::TierOwnershipState;
use ottla_metadata::{EPOCH_STRIDE, Failback, MirroredTopic, recovered_ms};
use ottla_records::{BatchHeader, records};
use ottla_web::WebError;

/// The pause before a failed request is sent again.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);
/// Each new state copies the changed parts of its maps, so a long log is loaded in steps of many mebibytes.
const FETCHES_PER_STEP: usize = 8;
/// Batches totaling more than this many bytes are replayed on a blocking thread.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// The maximum number of warnings logged for skipped records.
const WARNINGS_MAX: u64 = 100;

/// The registry's dependencies on the broker.
pub struct RegistryDependencies {
    pub env: Env,
    pub config: Arc<ArcSwap<Config>>,
    pub images: watch::Receiver<Arc<ClusterImage>>,
    pub cluster_id: String,
    /// Creates a client with the given client ID and full permissions. Returns `None` once the broker has stopped.
    pub client: TopicClientFactory,
}

/// The state that has been replayed so far.
#[derive(Clone)]
pub(crate) struct Replayed {
    /// `None` while there is no topic.
    pub topic: Option<TopicId>,
    pub state: Arc<RegistryState>,
    /// True once this node has caught up with this topic.
    is_loaded: bool,
}

type DataBatches = Vec<(BatchHeader, Bytes)>;
/// The topic's ID and end offset, as reported by its leader.
type LeaderEnd = (Option<TopicId>, Offset);

pub(crate) struct TopicFollower {
    pub parts: RegistryDependencies,
    pub topic: String,
    pub skipped: AtomicU64,
    replayed: watch::Sender<Replayed>,
    started: Once,
    /// The number of end offset queries to the leader that have been started.
    queries: AtomicU64,
    /// Held while a query to the leader is in flight.
    last_query: tokio::sync::Mutex<LeaderRequest>,
    query_client: TopicClient,
    last_failure: Mutex<String>,
}

/// The last end offset query that the leader responded to.
#[derive(Default)]
struct LeaderRequest {
    number: u64,
    end: LeaderEnd,
}

impl RegistryDependencies {
    pub(crate) fn client(&self, id: &'static str) -> TopicClient {
        let make = Arc::clone(&self.client);
        let topic = self.config.load().broker().ottla_registry_topic.clone();
        TopicClient { make, id, topic, images: self.images.clone(), current: Mutex::default() }
    }
}

impl TopicFollower {
    pub(crate) fn new(parts: RegistryDependencies) -> Arc<TopicFollower> {
        let config = parts.config.load_full();
        let state = Arc::new(RegistryState::new(Arc::new(RegistrySettings::of(
            config.broker(),
            parts.env.memory().shares().limit_bytes,
        ))));
        Arc::new(TopicFollower {
            query_client: parts.client("ottla-registry"),
            parts,
            topic: config.broker().ottla_registry_topic.clone(),
            skipped: AtomicU64::new(0),
            replayed: watch::Sender::new(Replayed { topic: None, state, is_loaded: false }),
            started: Once::new(),
            queries: AtomicU64::new(0),
            last_query: Default::default(),
            last_failure: Mutex::default(),
        })
    }

    /// The current state, which may be stale; `None` if it has never caught up.
    pub(crate) fn loaded(&self) -> Option<Arc<RegistryState>> {
        let replayed = self.replayed.borrow();
        replayed.is_loaded.then(|| Arc::clone(&replayed.state))
    }

    /// Waits for a state that includes every write acknowledged before this call.
    pub(crate) async fn caught_up(self: &Arc<Self>, deadline: Instant) -> Result<Replayed, WebError> {
        self.started.call_once(|| drop(spawn_critical(&self.parts.env, "schema registry", Arc::clone(self).follow())));
        let env = &self.parts.env;
        let caught_up = env.timeout(deadline.saturating_duration_since(env.now()), Box::pin(self.catch_up())).await;
        caught_up.ok_or_else(|| errors::no_leader(&self.topic, &*self.last_failure.lock()))
    }

    /// Waits until the state has reached `end`, for `timeout` at most.
    pub(crate) async fn reached(&self, (topic, end): LeaderEnd, timeout: Duration) -> Option<Replayed> {
        let mut replayed = self.replayed.subscribe();
        let reached =
            async { Some(replayed.wait_for(|now| now.topic == topic && now.state.end >= end).await.ok()?.clone()) };
        self.parts.env.timeout(timeout, reached).await.flatten()
    }

    /// Waits until a pending adoption completes, so that no version number is assigned that already exists in the
    /// bucket.
    pub(crate) async fn adopted(&self, timeout: Duration) -> Result<(), WebError> {
        let mut images = self.parts.images.clone();
        let ended = async { while self.awaits_adoption() && images.changed().await.is_ok() {} };
        let pending = || errors::timed_out("the cluster was restored, and has not yet read the schemas in its bucket");
        self.parts.env.timeout(timeout, ended).await.ok_or_else(pending)
    }

    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.parts.images.borrow())
    }

    pub(crate) fn topic_settings(&self) -> TopicSettings {
        self.parts.config.load().topic(&self.image().settings.of(ResourceKind::Topic, &self.topic))
    }

    pub(crate) fn topic_id(&self) -> Option<TopicId> {
        self.image().topics.by_name(&self.topic).map(|topic| topic.id)
    }

    /// True while the topic is mirrored from another cluster and no cutover is in progress.
    pub(crate) fn is_mirror(&self) -> bool {
        let image = self.image();
        let note = image.topics.by_name(&self.topic).and_then(|topic| MirroredTopic::of(&image, topic));
        note.is_some_and(|note| note.is_closed() && !note.is_stopping())
    }

    /// The IDs to skip after a failover or a recovery.
    pub(crate) fn id_gap(&self) -> Option<IdGap> {
        let before_epoch = self.failover_epoch().max(self.recovery_epoch())?;
        // The other cluster, a rehearsal or an earlier restore may also have skipped ahead from the same ID.
        Some(IdGap { before_epoch, extra: self.parts.env.wall_ms().rem_euclid(1_000_000) as i32 })
    }

    /// A leader epoch that separates the last recovery from everything before it. A recovery raises the epoch by more
    /// than elections ever do.
    fn recovery_epoch(&self) -> Option<LeaderEpoch> {
        let image = self.image();
        let partition = image.topics.by_name(&self.topic).and_then(|topic| topic.partition(0));
        let epoch = partition.map_or(0, |partition| (partition.leader_epoch - EPOCH_STRIDE / 2).max(0));
        recovered_ms(&image).map(|_| epoch)
    }

    /// True while the cluster's bucket may hold schemas that the topic lacks.
    fn awaits_adoption(&self) -> bool {
        TierOwnershipState::of(&self.image()).awaits_adoption() && self.parts.config.load().has_tier()
    }

    /// The first epoch after the cutover of the topic's mirror, if records may have been left behind on another
    /// cluster.
    fn failover_epoch(&self) -> Option<LeaderEpoch> {
        let image = self.image();
        let topic = image.topics.by_name(&self.topic)?;
        let note =
            MirroredTopic::of(&image, topic).filter(|it| it.is_forced || Failback::last(&image, topic).is_some());
        Some(note?.stops.first()?.epoch)
    }

    /// Identifies the last failback that truncated the topic. The topic may have grown again before the next fetch.
    fn last_failback(&self) -> Option<LeaderEpoch> {
        let image = self.image();
        let failback = Failback::last(&image, image.topics.by_name(&self.topic)?);
        failback.filter(|it| it.cuts.is_empty()).map(|it| it.epoch)
    }

    async fn catch_up(&self) -> Replayed {
        if sabotage::on(sabotage::SchemasReadBehind) && self.loaded().is_some() && self.topic_id().is_some() {
            return self.replayed.borrow().clone();
        }
        loop {
            let end = self.leader_end().await;
            if let Some(reached) = self.reached(end, REQUEST_TIMEOUT).await {
                self.replayed.send_if_modified(|now| {
                    now.is_loaded |= now.topic == end.0 && now.state.end >= end.1;
                    false
                });
                return reached;
            }
            *self.last_failure.lock() =
                format!("still loading, at offset {} of {}", self.replayed.borrow().state.end, end.1);
        }
    }

    /// Returns the end offset from a query that started after this call. Concurrent callers share one query.
    async fn leader_end(&self) -> LeaderEnd {
        let started_before = self.queries.load(Ordering::SeqCst);
        let mut last = self.last_query.lock().await;
        while last.number <= started_before {
            let number = self.queries.fetch_add(1, Ordering::SeqCst) + 1;
            match self.query_leader_end().await {
                Ok(end) => (last.number, last.end) = (number, end),
                Err(why) => {
                    *self.last_failure.lock() = why.to_string();
                    self.parts.env.sleep(PAUSE).await;
                }
            }
        }
        last.end
    }

    async fn query_leader_end(&self) -> Result<LeaderEnd, ClientError> {
        let image = self.image();
        match image.topics.by_name(&self.topic).and_then(|topic| Some((topic.id, topic.partition(0)?))) {
            Some((id, partition)) => Ok((Some(id), self.query_client.acknowledged_end(partition).await?)),
            // This node's metadata may not include the topic yet, so check with the controller.
            None => self.query_client.check_absent().await.map(|()| (None, 0)),
        }
    }

    /// Never returns while the broker runs.
    async fn follow(self: Arc<Self>) {
        let client = self.parts.client("ottla-registry-follower");
        let mut images = self.parts.images.clone();
        let mut failback = self.last_failback();
        loop {
            images.mark_unchanged();
            let topic = self.topic_id();
            let now = self.replayed.borrow().clone();
            let newest = self.last_failback().or(failback);
            if std::mem::replace(&mut failback, newest) != newest || topic != now.topic {
                self.reset_state(topic);
            } else if topic.is_none() {
                if images.changed().await.is_err() {
                    return;
                }
            } else {
                match client.call(|client| self.fetch(client, now.state.end)).await {
                    _ if self.topic_id() != topic => {}
                    Ok(Some((batches, next))) => self.take(&now.state, batches, next).await,
                    Ok(None) => self.reset_state(topic),
                    Err(why) => {
                        tracing::debug!(topic = self.topic, "the schema registry cannot read its topic: {why}");
                        self.parts.env.sleep(PAUSE).await;
                    }
                }
            }
        }
    }

    fn reset_state(&self, topic: Option<TopicId>) {
        self.replayed.send_modify(|now| {
            if now.state.end > 0 {
                tracing::warn!(
                    topic = self.topic,
                    "the schema registry's topic was deleted or truncated, reloading all schemas"
                );
            }
            *now =
                Replayed { topic, state: Arc::new(RegistryState::new(now.state.settings.clone())), is_loaded: false };
        });
    }

    /// Fetches the batches starting at `from`, and returns them with the next offset; `None` if the log ends before
    /// `from`.
    async fn fetch(&self, client: KafkaClient, from: Offset) -> Result<Option<(DataBatches, Offset)>, ClientError> {
        let corrupt = |why| ClientError::Unavailable { code: ErrorCode::CorruptMessage, why };
        let mut all = Vec::new();
        let mut next = from;
        for _ in 0..FETCHES_PER_STEP {
            let Some(fetched) = client.fetch(&self.topic, 0, next, IsolationLevel::Committed).await? else {
                let (start, end) = client.ends(&self.topic, 0).await?;
                return Ok((next <= end).then(|| (all, next.max(start))));
            };
            let (end, batches);
            (end, (batches, next)) = (fetched.unstable.start, fetched.data(next).map_err(corrupt)?);
            all.extend(batches);
            if next >= end {
                break;
            }
        }
        Ok(Some((all, next)))
    }

    async fn take(self: &Arc<Self>, state: &RegistryState, batches: DataBatches, next: Offset) {
        if next == state.end {
            return;
        }
        let is_small = batches.iter().map(|(_, batch)| batch.len()).sum::<usize>() <= INLINE_BYTES_MAX;
        let follower = Arc::clone(self);
        let mut state = state.clone();
        let replay = move || {
            batches.iter().for_each(|(header, batch)| follower.replay(&mut state, header, batch));
            state.end = next;
            follower.replayed.send_modify(|now| now.state = Arc::new(state));
        };
        if is_small { replay() } else { self.parts.env.blocking(replay).await }
    }

    pub(crate) fn replay(&self, state: &mut RegistryState, header: &BatchHeader, batch: &Bytes) {
        state.epoch = header.leader_epoch;
        let all = records(batch).inspect_err(|why| self.skip(header.base_offset, &why.to_string()));
        for record in all.unwrap_or_default() {
            let offset = record.offset(header);
            let at_ms = record.timestamp(header);
            let raw = RawRecord { key: record.key.unwrap_or_default(), value: record.value };
            if offset >= state.end {
                state.replay(&raw, offset, at_ms).unwrap_or_else(|why| self.skip(offset, &why));
            }
        }
    }

    fn skip(&self, offset: Offset, why: &str) {
        if self.skipped.fetch_add(1, Ordering::Relaxed) < WARNINGS_MAX {
            tracing::warn!(topic = self.topic, offset, "the schema registry skipped a record: {}", why.escape_debug());
        }
    }
}
