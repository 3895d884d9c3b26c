//! An example state machine and an in-memory journal, for the tests of the runtime.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::runtime::CoordinatorOptions;
use super::shard::{
    Decision, DecisionContext, Journal, OpenTransaction, RequestId, Shard, TimerChange, TransactionMarker, TypedRequest,
};
use ottla_base::env::{BoxFuture, Duplex, Env, Listener, Net};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId, ProducerIdentity, WallMillis};
use ottla_base::verified::TxnVerificationState;
use ottla_config::{Config, Sources};
use ottla_image::ClusterImage;
use ottla_records::{BatchBuilder, BatchHeader, EndMarker, Timestamps, stamp};

/// The wall-clock time at which every test starts.
pub const START_MS: WallMillis = 1_700_000_000_000;
/// The largest batch that a [`MemoryJournal`] accepts.
pub const BATCH_BYTES_MAX: usize = 4096;

/// A dictionary that maps words to meanings. A meaning of `until <ms>` is a lease: the word is deleted at that time.
#[derive(Default)]
pub struct Toy {
    words: BTreeMap<String, (Offset, String)>,
    /// Words of open transactions, with their offsets.
    pending: BTreeMap<(ProducerId, String), (Offset, String)>,
    /// Soft state: requests that wait for a word to get another meaning.
    waiting: BTreeMap<String, Vec<RequestId>>,
}

#[derive(Clone)]
pub enum ToyRequest {
    Put(String, String),
    /// Gives a word a meaning as part of a transaction.
    PutIn(OpenTransaction, String, String),
    Look(&'static str),
    /// Responds the next time that the word changes.
    Await(&'static str),
    /// Returns all entries, with their offsets.
    Print,
    Break,
}

/// The toy state machine's response, or an error.
pub type ToyResponse = Result<Option<String>, ErrorCode>;

impl Toy {
    /// Formats all words as `word@offset=meaning`, followed by those of open transactions, each prefixed with its
    /// producer.
    pub fn print(&self) -> String {
        let words = self.words.iter().map(|(word, (at, meaning))| format!("{word}@{at}={meaning}"));
        let pending = self.pending.iter();
        let pending = pending.map(|((producer, word), (at, meaning))| format!("{producer}:{word}@{at}={meaning}"));
        words.chain(pending).collect::<Vec<_>>().join(" ")
    }

    fn change(&self, word: &str, meaning: Option<String>) -> Decision<Toy> {
        let mut waiting = self.waiting.clone();
        let told = waiting.remove(word).unwrap_or_default();
        let responses = told.into_iter().map(|id| (id, Ok(meaning.clone()))).collect();
        let timers = match meaning.as_deref().and_then(lease_ms) {
            Some(until_ms) => vec![TimerChange::Set(word.to_owned(), until_ms)],
            None => vec![TimerChange::Cancel(word.to_owned())],
        };
        let records = vec![(word.to_owned(), meaning)];
        Decision { records, transaction: None, next: Some(waiting), answers: responses, timers }
    }
}

fn lease_ms(meaning: &str) -> Option<WallMillis> {
    meaning.strip_prefix("until ")?.parse().ok()
}

impl Shard for Toy {
    type Request = ToyRequest;
    type Answer = Option<String>;
    type Record = (String, Option<String>);
    type Soft = BTreeMap<String, Vec<RequestId>>;
    type Timer = String;

    fn decide(&self, _context: &DecisionContext<'_>, request: ToyRequest, id: RequestId) -> Decision<Toy> {
        match request {
            ToyRequest::Put(word, meaning) => {
                let mut decision = self.change(&word, Some(meaning));
                decision.answers.push((id, Ok(None)));
                decision
            }
            ToyRequest::PutIn(transaction, word, meaning) => Decision {
                records: vec![(word, Some(meaning))],
                transaction: Some(transaction),
                ..Decision::answer(id, None)
            },
            ToyRequest::Look(word) => Decision::answer(id, self.words.get(word).map(|(_, meaning)| meaning.clone())),
            ToyRequest::Await(word) => {
                let mut waiting = self.waiting.clone();
                waiting.entry(word.to_owned()).or_default().push(id);
                Decision { next: Some(waiting), ..Decision::nothing() }
            }
            ToyRequest::Print => Decision::answer(id, Some(self.print())),
            ToyRequest::Break => panic!("broken on purpose"),
        }
    }

    fn expire(&self, _context: &DecisionContext<'_>, timer: &String) -> Decision<Toy> {
        self.change(timer, None)
    }

    fn replay(&mut self, offset: Offset, (word, meaning): Self::Record, transaction: Option<ProducerId>) {
        match (meaning, transaction) {
            (Some(meaning), None) => drop(self.words.insert(word, (offset, meaning))),
            (Some(meaning), Some(producer)) => drop(self.pending.insert((producer, word), (offset, meaning))),
            (None, _) => {
                self.pending.retain(|(_, pending), _| *pending != word);
                self.words.remove(&word);
            }
        }
    }

    fn end_transaction(&mut self, _offset: Offset, producer: ProducerId, committed: bool) {
        let ended = self.pending.extract_if(.., |(writer, _), _| *writer == producer);
        for ((_, word), (offset, meaning)) in ended.filter(|_| committed) {
            if self.words.get(&word).is_none_or(|(at, _)| *at < offset) {
                self.words.insert(word, (offset, meaning));
            }
        }
    }

    fn adopt(&mut self, next: Self::Soft) {
        self.waiting = next;
    }

    fn loaded(&self, _context: &DecisionContext<'_>) -> Vec<TimerChange<String>> {
        let lease = |(word, (_, meaning)): (&String, &(Offset, String))| {
            lease_ms(meaning).map(|until_ms| TimerChange::Set(word.clone(), until_ms))
        };
        self.words.iter().filter_map(lease).collect()
    }

    /// Codes are not translated, so that tests see what the runtime returns.
    fn client_code(code: ErrorCode) -> ErrorCode {
        code
    }

    fn encode((word, meaning): &Self::Record) -> (Bytes, Option<Bytes>) {
        (Bytes::from(word.clone()), meaning.clone().map(Bytes::from))
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, String> {
        let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).map_err(|error| error.to_string());
        let word = text(key)?;
        match word.as_str() {
            "?" => Ok(None),
            "!" => Err("a broken word".to_owned()),
            _ => Ok(Some((word, value.map(text).transpose()?))),
        }
    }
}

impl TypedRequest<Toy> for ToyRequest {
    type Answer = Option<String>;

    fn into_request(self) -> ToyRequest {
        self
    }

    fn answer(response: Option<String>) -> Option<String> {
        response
    }
}

/// An in-memory journal whose commit point the test controls.
pub struct MemoryJournal {
    batches: Mutex<Vec<Bytes>>,
    refusal: Mutex<Option<ErrorCode>>,
    commit_point: watch::Sender<Result<Offset, ErrorCode>>,
    readable: watch::Sender<bool>,
}

impl MemoryJournal {
    pub fn new() -> Arc<MemoryJournal> {
        Arc::new(MemoryJournal {
            batches: Mutex::default(),
            refusal: Mutex::default(),
            commit_point: watch::Sender::new(Ok(0)),
            readable: watch::Sender::new(true),
        })
    }

    /// A journal that immediately commits everything that is appended.
    pub fn committing() -> Arc<MemoryJournal> {
        let journal = MemoryJournal::new();
        journal.commit(Offset::MAX);
        journal
    }

    /// Moves the commit point.
    pub fn commit(&self, end: Offset) {
        self.commit_point.send_modify(|point| *point = Ok(end));
    }

    /// Fails every wait for the commit point.
    pub fn fail_commits(&self, code: ErrorCode) {
        self.commit_point.send_modify(|point| *point = Err(code));
    }

    /// Rejects appends from now on.
    pub fn refuse(&self, code: ErrorCode) {
        *self.refusal.lock() = Some(code);
    }

    /// Accepts appends again.
    pub fn accept(&self) {
        *self.refusal.lock() = None;
    }

    /// Allows reads, or makes them wait.
    pub fn set_readable(&self, readable: bool) {
        self.readable.send_replace(readable);
    }

    /// The headers of all batches.
    pub fn headers(&self) -> Vec<BatchHeader> {
        self.batches.lock().iter().map(|batch| BatchHeader::parse(batch).unwrap()).collect()
    }

    /// Appends a batch directly, bypassing the shard, and returns the offset after it.
    pub fn write(&self, batch: Bytes) -> Offset {
        let mut batches = self.batches.lock();
        let batch = stamp(batch, end_of(&batches), 0, Timestamps::Keep);
        batches.push(batch);
        end_of(&batches)
    }
}

fn end_of(batches: &[Bytes]) -> Offset {
    batches.last().map_or(0, |batch| BatchHeader::parse(batch).unwrap().next_offset())
}

impl Journal for MemoryJournal {
    fn append(&self, batch: Bytes, _verified: TxnVerificationState) -> Result<Offset, ErrorCode> {
        match *self.refusal.lock() {
            Some(code) => Err(code),
            None => Ok(self.write(batch)),
        }
    }

    fn append_marker(&self, marker: &TransactionMarker) -> Result<Option<Offset>, ErrorCode> {
        self.append(marker.batch(START_MS), TxnVerificationState::Unchecked).map(|end| Some(end - 1))
    }

    fn committed(&self, end: Offset) -> BoxFuture<'static, Result<(), ErrorCode>> {
        let mut commit_point = self.commit_point.subscribe();
        Box::pin(async move {
            let passed = commit_point.wait_for(|point| !matches!(point, Ok(at) if *at < end)).await;
            passed.map_or(Err(ErrorCode::NotLeaderOrFollower), |point| (*point).map(|_| ()))
        })
    }

    fn log_start(&self) -> Offset {
        0
    }

    fn log_end(&self) -> Offset {
        end_of(&self.batches.lock())
    }

    /// Returns one batch at a time, so that a load takes several reads. Never returns an uncommitted batch, which might
    /// not be on disk yet.
    fn read(&self, from: Offset, _max_bytes: usize) -> BoxFuture<'static, Result<Bytes, ErrorCode>> {
        let batches = self.batches.lock().clone();
        let committed = *self.commit_point.borrow();
        let mut readable = self.readable.subscribe();
        Box::pin(async move {
            let _ = readable.wait_for(|readable| *readable).await;
            let end = |batch: &Bytes| BatchHeader::parse(batch).unwrap().next_offset();
            let is_on_disk = |batch: &Bytes| committed.is_ok_and(|committed| end(batch) <= committed);
            Ok(batches.into_iter().find(|batch| end(batch) > from).filter(is_on_disk).unwrap_or_default())
        })
    }

    fn max_batch_bytes(&self) -> usize {
        BATCH_BYTES_MAX
    }
}

struct ToyNet;

impl Net for ToyNet {
    fn bind<'a>(&'a self, _host: &'a str, _port: u16) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn connect<'a>(&'a self, _host: &'a str, _port: u16) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

/// A simulated environment whose wall clock starts at [`START_MS`] and advances with tokio's clock.
pub fn env() -> Env {
    Env::simulated(1, START_MS, Arc::new(ToyNet))
}

/// How long a response waits for its records to be committed.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The options for a coordinator in an empty cluster.
pub fn options(env: &Env, topic: &'static str) -> CoordinatorOptions {
    let image = Arc::new(ClusterImage::default());
    let config = Config::load(Sources::default()).expect("the defaults are valid").config;
    CoordinatorOptions {
        env: env.clone(),
        topic,
        images: Arc::new(move || image.clone()),
        config: Arc::new(ArcSwap::from_pointee(config)),
        commit_timeout: COMMIT_TIMEOUT,
    }
}

/// The request that gives `word` a meaning.
pub fn put(word: &str, meaning: impl Into<String>) -> ToyRequest {
    ToyRequest::Put(word.to_owned(), meaning.into())
}

/// The request that gives `word` a meaning in the open transaction of `producer`.
pub fn put_in(producer_id: ProducerId, word: &str, meaning: &str) -> ToyRequest {
    let producer = ProducerIdentity { id: producer_id, epoch: 0 };
    ToyRequest::PutIn(
        OpenTransaction { producer, verified: TxnVerificationState::Unchecked },
        word.to_owned(),
        meaning.to_owned(),
    )
}

/// The marker that ends the transaction of `producer_id`.
pub fn marker(producer_id: ProducerId, committed: bool) -> TransactionMarker {
    let end = EndMarker { committed, coordinator_epoch: 0 };
    TransactionMarker { producer_id, producer_epoch: 0, end, transaction_version: 0 }
}

/// A batch of words, in the open transaction of `producer` if there is one.
pub fn batch(producer: Option<ProducerId>, records: &[(&str, Option<&str>)]) -> Bytes {
    let mut batch = BatchBuilder::new(START_MS);
    if let Some(producer) = producer {
        batch = batch.producer(producer, 0, 0).transactional();
    }
    for (word, meaning) in records {
        batch.push(START_MS, Some(word.as_bytes()), meaning.map(str::as_bytes), &[]);
    }
    batch.build()
}
