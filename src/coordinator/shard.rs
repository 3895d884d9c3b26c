//! The interface between the runtime and a replicated state machine: `Shard` makes the decisions, and `Journal` is its
//! log.
//!
//! Invariants: `decide` and `expire` change nothing, and use neither clock nor randomness: the time is an argument, and
//! random ids come with the request. Hard (persisted) state changes only in `replay` and `end_transaction`. Soft
//! (in-memory) state changes only in `begin` and `adopt`, and only after the journal has accepted the decision's
//! records. Replaying the journal into a new shard reproduces the hard state of the live one.

use std::fmt::Debug;

use bytes::Bytes;

use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId, ProducerIdentity, WallMillis};
use ottla_base::verified::TxnVerificationState;
use ottla_config::Config;
use ottla_image::ClusterImage;
use ottla_records::Codec;
pub use ottla_records::TransactionMarker;

/// Identifies a request within one shard until it has a response. A state machine may keep the id (of a parked
/// JoinGroup, for example) and respond in a later decision. Ids are not reused before the next load.
pub type RequestId = u64;

/// A replicated state machine: the groups or the transactions of one partition of an internal topic. The
/// default is the state of an empty journal.
pub trait Shard: Default + Send + 'static {
    /// A client request. It carries any random values that the decision may need (new member ids).
    type Request: Send + 'static;
    type Answer: Send + 'static;
    /// One record of the journal.
    type Record: Clone + Send + 'static;
    /// The next value of the one soft object a decision touches (members joining, parked ids, deadlines).
    type Soft: Send + 'static;
    /// Identifies a timer. Setting the same timer again moves its deadline.
    type Timer: Ord + Clone + Send + Debug + 'static;

    /// Decides one request. Either the decision responds to `id`, or `next` keeps the id for a later decision.
    fn decide(&self, context: &DecisionContext<'_>, request: Self::Request, id: RequestId) -> Decision<Self>;

    /// Decides what to do when a timer fires; by then the timer is no longer set. If the journal rejects the decision,
    /// the same timer fires again shortly afterwards.
    fn expire(&self, context: &DecisionContext<'_>, timer: &Self::Timer) -> Decision<Self>;

    /// Applies the record at `offset` of the journal. This and [`Shard::end_transaction`] are the only writers of hard
    /// state, both while serving and while loading. A record with a `transaction` is part of that producer's open
    /// transaction, and takes effect when the transaction commits.
    fn replay(&mut self, offset: Offset, record: Self::Record, transaction: Option<ProducerId>);

    /// Ends the transaction of `producer`, whose marker is at `offset`: its records take effect now, or are discarded.
    /// The default implementation is for state machines without transactional records.
    fn end_transaction(&mut self, _offset: Offset, _producer: ProducerId, _committed: bool) {}

    /// Takes over the soft state of a decision, after its records were appended and replayed.
    fn adopt(&mut self, next: Self::Soft);

    /// Called after the journal has been replayed. Soft state is tracked from `now` on.
    fn begin(&mut self, _now: WallMillis) {}

    /// The timers to set once the journal has been replayed and before the first request is decided.
    fn loaded(&self, context: &DecisionContext<'_>) -> Vec<TimerChange<Self::Timer>>;

    /// Maps the error of a request that was not decided, or whose decision was dropped, to one that this coordinator's
    /// clients understand. The runtime rejects requests with `CoordinatorLoadInProgress`, `CoordinatorNotAvailable`
    /// (too many requests are queued) and `NotCoordinator` (another broker leads the partition). After a rejected
    /// append, it uses `MessageTooLarge` (the records do not fit in a batch) or the journal's own code. The default
    /// mapping is that of most Kafka coordinators (`TransactionStateManager.appendTransactionToLog`).
    fn client_code(code: ErrorCode) -> ErrorCode {
        match code {
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
            ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => ErrorCode::UnknownServerError,
            code => code,
        }
    }

    /// How the batches of the journal are compressed.
    fn codec(_config: &Config) -> Codec {
        Codec::None
    }

    /// Encodes a record as its key and value in the journal. A record without a value is a tombstone.
    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);

    /// Decodes a record from its key and value. Returns `None` for a record type that this version does not know, which
    /// is skipped during loading. The error tells the operator what is wrong with the bytes.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, String>;
}

/// Returns the codec for the numeric id in a setting.
pub(super) fn codec_of(number: i32) -> Codec {
    i16::try_from(number).ok().and_then(Codec::from_id).expect("the table of settings allows no other number")
}

/// The effects that a shard requests. Either all of them happen, or, if the journal rejects the records, none does.
pub struct Decision<S: Shard> {
    /// Records to append as one batch, in this order. If they do not fit in one batch of the journal, all are rejected
    /// (`MessageTooLarge`), so a state machine must split large deletions over several decisions.
    pub records: Vec<S::Record>,
    /// The transaction that the records are part of; `None` if they take effect at once.
    pub transaction: Option<OpenTransaction>,
    /// Soft state to adopt.
    pub next: Option<S::Soft>,
    /// Responses to release once everything appended so far is committed.
    pub answers: Vec<(RequestId, Result<S::Answer, ErrorCode>)>,
    /// Timers to set and cancel, in this order.
    pub timers: Vec<TimerChange<S::Timer>>,
}

impl<S: Shard> Decision<S> {
    /// Nothing to do.
    pub fn nothing() -> Decision<S> {
        Decision { records: Vec::new(), transaction: None, next: None, answers: Vec::new(), timers: Vec::new() }
    }

    /// A decision with one response and no changes.
    pub fn answer(id: RequestId, response: S::Answer) -> Decision<S> {
        Decision { answers: vec![(id, Ok(response))], ..Decision::nothing() }
    }

    /// A decision that rejects one request and changes nothing.
    pub fn refuse(id: RequestId, code: ErrorCode) -> Decision<S> {
        Decision { answers: vec![(id, Err(code))], ..Decision::nothing() }
    }
}

/// One kind of request to the state machine `S`, with its own response type.
pub trait TypedRequest<S: Shard>: Send + 'static {
    type Answer: Send + 'static;

    fn into_request(self) -> S::Request;

    /// Extracts the typed response to a request of this kind.
    fn answer(answer: S::Answer) -> Self::Answer;
}

/// What a decision depends on besides the state and the request.
#[derive(Clone, Copy)]
pub struct DecisionContext<'a> {
    pub now: WallMillis,
    pub image: &'a ClusterImage,
    pub config: &'a Config,
}

/// A producer's open transaction, as identified in the batches that belong to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    pub producer: ProducerIdentity,
    /// The result of the earlier verification by the transaction coordinator.
    pub verified: TxnVerificationState,
}

/// What happens to a timer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TimerChange<T> {
    /// Fire at this wall-clock time (at once if it has passed); replaces an earlier deadline of the same timer.
    Set(T, WallMillis),
    /// Cancel the timer. Has no effect if it is not set.
    Cancel(T),
}

/// The log of a shard during one leadership term of its partition. When the term ends, `append` and `committed` fail
/// permanently, so that a shard that has not noticed cannot write into its successor's log.
pub trait Journal: Send + Sync + 'static {
    /// Appends one batch atomically and returns the offset after it, or rejects it before an offset is assigned.
    /// `verified` applies to a batch that is part of a transaction.
    fn append(&self, batch: Bytes, verified: TxnVerificationState) -> Result<Offset, ErrorCode>;

    /// Appends a marker and returns its offset; `None` if it is there already.
    fn append_marker(&self, marker: &TransactionMarker) -> Result<Option<Offset>, ErrorCode>;

    /// Resolves when everything below `end` is committed (high watermark ≥ `end`); an error means that leadership or
    /// the disk is lost.
    fn committed(&self, end: Offset) -> BoxFuture<'static, Result<(), ErrorCode>>;

    /// The first offset that may be read.
    fn log_start(&self) -> Offset;

    /// The offset after the last record appended.
    fn log_end(&self) -> Offset;

    /// Reads whole batches, starting with the one that contains `from`: about `max_bytes`, and at least one batch.
    /// Batches above the commit point are included. The result is empty if nothing is left.
    fn read(&self, from: Offset, max_bytes: usize) -> BoxFuture<'static, Result<Bytes, ErrorCode>>;

    /// The largest batch that `append` accepts, in bytes (the topic's `max.message.bytes`).
    fn max_batch_bytes(&self) -> usize;
}
