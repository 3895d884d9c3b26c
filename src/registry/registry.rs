//! The registry of one node: how fresh a state each kind of request needs, and on which thread it is answered.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::errors;
use crate::follower::{RegistryParts, TopicFollower};
use crate::reads::is_id_settled;
use crate::record_names::RecordNames;
use crate::state::RegistryState;
use crate::threads::SchemaThreads;
use crate::worker::{ParsedSchemas, SchemaWorker};
use crate::writer::{Decide, TopicWriter};
use ottla_web::{Caller, WebError};

/// How long a request waits for the leader before it is answered with what this node knows, if that is enough.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// A text that is parsed whatever the topic takes.
const SMALL_BYTES: usize = 256 << 10;

/// The schema registry of one node, and the principal for which it works. Cheap to clone. It does nothing until it
/// is asked or started.
#[derive(Clone)]
pub struct SchemaRegistry(pub(crate) Arc<RegistryCore>, Arc<str>);

pub(crate) struct RegistryCore {
    pub follower: Arc<TopicFollower>,
    writer: TopicWriter,
    threads: SchemaThreads,
    /// Held by the job of [`SchemaRegistry::work_in_turn`] that runs.
    pub long_work: Arc<tokio::sync::Mutex<()>>,
    cache: Arc<Mutex<ParsedSchemas>>,
    steps_max: u64,
    timeout: Duration,
    pub refused_records: AtomicU64,
    pub validation: RecordNames,
}

/// What a node's registry holds, and has done.
#[derive(Default)]
pub struct RegistryFigures {
    pub subjects: usize,
    pub versions: usize,
    pub bytes: usize,
    /// Records of its topic that could not be read.
    pub skipped_records: u64,
    /// Produced records that validation has named as faulty.
    pub refused_records: u64,
}

/// Which state may answer a request. An error always comes from one that has caught up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Freshness {
    /// Any that has the answer, because it never changes.
    Any,
    /// One that has caught up; without a leader, any that has the answer.
    Preferred,
    /// Only one that has caught up.
    Needed,
}

impl SchemaRegistry {
    pub fn new(parts: RegistryParts) -> SchemaRegistry {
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
            refused_records: AtomicU64::new(0),
            validation: RecordNames::new(&env),
        };
        SchemaRegistry(Arc::new(core), Arc::default())
    }

    /// The same registry, whose jobs use the caller's share of the threads.
    pub fn on_behalf_of(&self, caller: &Caller) -> SchemaRegistry {
        SchemaRegistry(Arc::clone(&self.0), Arc::clone(caller.owner()))
    }

    /// Loads the topic in the background, so that the first request need not wait.
    pub fn start(&self) {
        let registry = self.clone();
        self.0.follower.parts.env.spawn(async move { while registry.caught_up().await.is_err() {} });
    }

    /// `None` until the topic is loaded.
    pub fn figures(&self) -> Option<RegistryFigures> {
        self.0.follower.loaded().map(|state| RegistryFigures {
            subjects: state.subject_count,
            versions: state.version_count(),
            bytes: state.bytes,
            skipped_records: self.0.follower.skipped.load(Ordering::Relaxed),
            refused_records: self.0.refused_records.load(Ordering::Relaxed),
        })
    }

    /// Runs `job` off the async threads, on a large stack, a few at once.
    pub async fn work<T: Send + 'static>(&self, job: impl FnOnce(&mut SchemaWorker) -> T + Send + 'static) -> T {
        let mut worker = self.worker();
        self.0.threads.run_for(&self.1, move || job(&mut worker)).await
    }

    /// Refuses a text that no record could hold, before its tree takes fifty times its size. Printing drops white
    /// space and comments, so there is room for those.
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

    /// A worker for this thread, whose stack is too small to parse a schema.
    pub(crate) fn worker(&self) -> SchemaWorker {
        let mut worker = SchemaWorker::new(&self.0.cache, self.0.steps_max);
        let limit_bytes = self.0.follower.parts.env.memory().shares().limit_bytes;
        worker.text_bytes_max = 6 * ottla_base::memory::http_record_bytes(limit_bytes);
        worker
    }

    pub(crate) async fn caught_up(&self) -> Result<Arc<RegistryState>, WebError> {
        self.caught_up_within(self.0.timeout).await
    }

    /// How fresh a state has to be to find an id for a subject, which may name it in another context.
    pub(crate) fn freshness_of_id(&self, subject: &str, id: i32) -> Freshness {
        let is_settled = self.0.follower.loaded().is_some_and(|state| is_id_settled(&state, subject, id));
        if is_settled { Freshness::Any } else { Freshness::Preferred }
    }

    /// Answers a request that changes nothing.
    pub(crate) async fn read<T, F>(
        &self,
        freshness: Freshness,
        response: impl Fn(Arc<RegistryState>) -> F,
    ) -> Result<T, WebError>
    where
        F: Future<Output = Result<T, WebError>>,
    {
        if freshness == Freshness::Preferred
            && let Some(state) = self.caught_up_soon().await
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

    /// Answers a request once its records are committed.
    pub(crate) async fn write<T: Send + 'static>(&self, decide: impl Decide<T>) -> Result<T, WebError> {
        self.0.follower.adopted(self.0.timeout).await?;
        self.write_adopted(decide).await
    }

    /// As [`SchemaRegistry::write`], without waiting for the end of an adoption.
    pub(crate) async fn write_adopted<T: Send + 'static>(&self, decide: impl Decide<T>) -> Result<T, WebError> {
        let cache = Arc::clone(&self.0.cache);
        let steps_max = self.0.steps_max;
        self.0.writer.write(move || SchemaWorker::new(&cache, steps_max), self.0.timeout, decide).await
    }

    /// As [`SchemaRegistry::write`], for a request that takes long to decide and mostly changes nothing. It is decided
    /// beside the others first, so that it holds up no round and needs no leader if it is known.
    pub(crate) async fn write_if_new<T: Send + 'static>(&self, mut decide: impl Decide<T>) -> Result<T, WebError> {
        let fresh = self.caught_up_soon().await;
        let is_fresh = fresh.is_some();
        let state = match fresh.or_else(|| self.0.follower.loaded()) {
            Some(state) => state,
            None => self.caught_up().await?,
        };
        match self.work(move |worker| (decide(&state, worker), decide)).await {
            (Ok(decision), _) if decision.records.is_empty() => Ok(decision.answer),
            (Err(refused), _) if is_fresh => Err(refused),
            (_, decide) => self.write(decide).await,
        }
    }

    /// `None` if the leader does not answer within [`LEADER_TIMEOUT`].
    async fn caught_up_soon(&self) -> Option<Arc<RegistryState>> {
        self.caught_up_within(LEADER_TIMEOUT.min(self.0.timeout)).await.ok()
    }

    async fn caught_up_within(&self, timeout: Duration) -> Result<Arc<RegistryState>, WebError> {
        let follower = &self.0.follower;
        Ok(follower.caught_up(follower.parts.env.now() + timeout).await?.state)
    }
}
