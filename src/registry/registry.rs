//! One node's schema registry: determines how fresh the state must be for each kind of request, and which thread serves
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::errors;
use crate::follower::{RegistryDependencies, TopicFollower};
use crate::reads::is_id_final;
use crate::record_names::RecordNames;
use crate::state::RegistryState;
use crate::threads::SchemaThreads;
use crate::worker::{ParsedSchemas, SchemaWorker};
use crate::writer::{Decide, TopicWriter};
use ottla_web::{Caller, WebError};

/// How long a request waits for the leader before it is served from this node's state, if that state is sufficient.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// A schema up to this size is parsed regardless of the topic's message size limit.
const SMALL_BYTES: usize = 256 << 10;

/// One node's schema registry, and the principal on whose behalf it works. Cheap to clone. It stays idle until it
/// receives a request or is started.
#[derive(Clone)]
pub struct SchemaRegistry(pub(crate) Arc<RegistryCore>, Arc<str>);

pub(crate) struct RegistryCore {
    pub follower: Arc<TopicFollower>,
    writer: TopicWriter,
    threads: SchemaThreads,
    /// Held by the currently running job of [`SchemaRegistry::work_exclusive`].
    pub long_work: Arc<tokio::sync::Mutex<()>>,
    cache: Arc<Mutex<ParsedSchemas>>,
    steps_max: u64,
    timeout: Duration,
    pub rejected_records: AtomicU64,
    pub validation: RecordNames,
}

/// Statistics about the contents and activity of a node's registry.
#[derive(Default)]
pub struct SchemaRegistryMetrics {
    pub subjects: usize,
    pub versions: usize,
    pub bytes: usize,
    /// Records of its topic that could not be read.
    pub skipped_records: u64,
    /// Produced records that failed validation.
    pub rejected_records: u64,
}

/// How fresh a state must be to serve a request. Errors are returned only from a state that has caught up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Freshness {
    /// Any state that has the result, because the result never changes.
    Any,
    /// A state that has caught up or, if there is no leader, any state that has the result.
    Preferred,
    /// Only a state that has caught up.
    Needed,
}

impl SchemaRegistry {
    pub fn new(parts: RegistryDependencies) -> SchemaRegistry {
        let config = parts.config.load_full();
        let env = parts.env.clone();
        let follower = TopicFollower::new(parts);
        let core = RegistryCore {
            writer: TopicWriter::new(&follower),
            follower,
            threads: SchemaThreads::new(&env, (env.memory().shares().blocking_threads / 8).clamp(2, 8)),
            long_work: Arc::default(),
            cache: Arc::default(),
            steps_max: config.broker().ottla_registry_work_steps_max.unsigned_abs(),
            timeout: Duration::from_millis(config.broker().ottla_registry_timeout_ms.unsigned_abs().into()),
            rejected_records: AtomicU64::new(0),
            validation: RecordNames::new(&env),
        };
        SchemaRegistry(Arc::new(core), Arc::default())
    }

    /// Returns a handle to the same registry whose jobs use the caller's share of the threads.
    pub fn on_behalf_of(&self, caller: &Caller) -> SchemaRegistry {
        SchemaRegistry(Arc::clone(&self.0), Arc::clone(caller.owner()))
    }

    /// Loads the topic in the background, so that the first request need not wait.
    pub fn start(&self) {
        let registry = self.clone();
        self.0.follower.parts.env.spawn(async move { while registry.caught_up().await.is_err() {} });
    }

    /// `None` until the topic is loaded.
    pub fn figures(&self) -> Option<SchemaRegistryMetrics> {
        self.0.follower.loaded().map(|state| SchemaRegistryMetrics {
            subjects: state.subject_count,
            versions: state.version_count(),
            bytes: state.bytes,
            skipped_records: self.0.follower.skipped.load(Ordering::Relaxed),
            rejected_records: self.0.rejected_records.load(Ordering::Relaxed),
        })
    }

    /// Runs `job` outside the async threads, on a thread with a large stack. Only a few jobs run at once.
    pub async fn work<T: Send + 'static>(&self, job: impl FnOnce(&mut SchemaWorker) -> T + Send + 'static) -> T {
        let mut worker = self.worker();
        self.0.threads.run_for(&self.1, move || job(&mut worker)).await
    }

    /// Rejects a schema text that no record could hold, before its parse tree takes fifty times its size in memory.
    /// Printing drops whitespace and comments, so the limit allows for them.
    pub(crate) fn check_size(&self, text: &[u8]) -> Result<(), WebError> {
        let bytes = text.iter().filter(|byte| !byte.is_ascii_whitespace()).count();
        let record_bytes_max = || self.0.follower.topic_settings().max_message_bytes.unsigned_abs() as usize;
        match bytes > SMALL_BYTES && bytes / 2 > record_bytes_max() {
            true => Err(errors::too_large(format!(
                "its size ({bytes} bytes) exceeds the max.message.bytes of the registry's topic"
            ))),
            false => Ok(()),
        }
    }

    /// Creates a worker for the current thread, whose stack is too small to parse a schema.
    pub(crate) fn worker(&self) -> SchemaWorker {
        let mut worker = SchemaWorker::new(&self.0.cache, self.0.steps_max);
        let limit_bytes = self.0.follower.parts.env.memory().shares().limit_bytes;
        worker.text_bytes_max = 6 * ottla_base::memory::http_record_bytes(limit_bytes);
        worker
    }

    pub(crate) async fn caught_up(&self) -> Result<Arc<RegistryState>, WebError> {
        self.caught_up_within(self.0.timeout).await
    }

    /// How fresh a state must be to look up an ID for a subject, which may resolve the ID in another context.
    pub(crate) fn freshness_of_id(&self, subject: &str, id: i32) -> Freshness {
        let is_settled = self.0.follower.loaded().is_some_and(|state| is_id_final(&state, subject, id));
        if is_settled { Freshness::Any } else { Freshness::Preferred }
    }

    /// Serves a read-only request.
    pub(crate) async fn read<T, F>(
        &self,
        freshness: Freshness,
        response: impl Fn(Arc<RegistryState>) -> F,
    ) -> Result<T, WebError>
    where
        F: Future<Output = Result<T, WebError>>,
    {
        if freshness == Freshness::Preferred
            && let Some(state) = self.try_catch_up().await
        {
            return response(state).await;
        }
        if let Some(state) = self.0.follower.loaded().filter(|_| freshness != Freshness::Needed)
            && let Ok(known) = response(state).await
        {
            return Ok(known);
        }
        response(self.caught_up().await?).await
    }

    /// Serves a write request, responding once its records are committed.
    pub(crate) async fn write<T: Send + 'static>(&self, decide: impl Decide<T>) -> Result<T, WebError> {
        self.0.follower.adopted(self.0.timeout).await?;
        self.write_adopted(decide).await
    }

    /// Like [`SchemaRegistry::write`], but does not wait for an adoption to complete.
    pub(crate) async fn write_adopted<T: Send + 'static>(&self, decide: impl Decide<T>) -> Result<T, WebError> {
        let cache = Arc::clone(&self.0.cache);
        let steps_max = self.0.steps_max;
        self.0.writer.write(move || SchemaWorker::new(&cache, steps_max), self.0.timeout, decide).await
    }

    /// Like [`SchemaRegistry::write`], for a request that is slow to decide and usually changes nothing. It is first
    /// decided outside the writer, so that it delays no write round and needs no leader if the schema is already
    /// registered.
    pub(crate) async fn write_if_new<T: Send + 'static>(&self, mut decide: impl Decide<T>) -> Result<T, WebError> {
        let fresh = self.try_catch_up().await;
        let is_fresh = fresh.is_some();
        let state = match fresh.or_else(|| self.0.follower.loaded()) {
            Some(state) => state,
            None => self.caught_up().await?,
        };
        match self.work(move |worker| (decide(&state, worker), decide)).await {
            (Ok(decision), _) if decision.records.is_empty() => Ok(decision.response),
            (Err(refused), _) if is_fresh => Err(refused),
            (_, decide) => self.write(decide).await,
        }
    }

    /// Returns a caught-up state, or `None` if the leader does not respond within [`LEADER_TIMEOUT`].
    async fn try_catch_up(&self) -> Option<Arc<RegistryState>> {
        self.caught_up_within(LEADER_TIMEOUT.min(self.0.timeout)).await.ok()
    }

    async fn caught_up_within(&self, timeout: Duration) -> Result<Arc<RegistryState>, WebError> {
        let follower = &self.0.follower;
        Ok(follower.caught_up(follower.parts.env.now() + timeout).await?.state)
    }
}
