//! The interface between the runtime and a replicated state machine: `Shard` decides, `Journal` is its log.
//!
//! Invariants: `decide` and `expire` change nothing, and use neither clock nor randomness: the time is an argument,
//! random ids come with the request. Hard state changes only in `replay` and `end_transaction`, soft state only in
//! `begin` and `adopt`, and only after the journal accepted the decision's records. Replaying the journal into a new
//! shard gives the hard state of the live one.

use std::fmt::Debug;

use bytes::Bytes;

use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId, ProducerIdentity, WallMillis};
use ottla_base::verified::Verified;
use ottla_config::Config;
use ottla_image::ClusterImage;
use ottla_records::Codec;
pub use ottla_records::TransactionMarker;

/// Names a request within one shard until it is answered. A state machine may keep the id (of a parked JoinGroup) and
/// answer in a later decision. Ids are not used again before the next load.
pub type RequestId = u64;

/// A replicated state machine: the groups or the transactions of one partition of an internal topic. The
/// default is the state of an empty journal.
pub trait Shard: Default + Send + 'static {
    /// What clients want. It brings along whatever randomness the decision may need (new member ids).
    type Request: Send + 'static;
    type Answer: Send + 'static;
    /// One fact of the journal.
    type Record: Clone + Send + 'static;
    /// The next value of the one soft object a decision touches (members joining, parked ids, deadlines).
    type Soft: Send + 'static;
    /// Names a timer. Setting the same name again moves its deadline.
    type Timer: Ord + Clone + Send + Debug + 'static;

    /// Decides one request. Either the decision answers `id`, or `next` remembers it for a later decision.
    fn decide(&self, context: &DecisionContext<'_>, request: Self::Request, id: RequestId) -> Decision<Self>;

    /// Decides what follows from a timer that fired; by then the timer is no longer set. If the journal refuses the
    /// decision, the same timer fires again a little later.
    fn expire(&self, context: &DecisionContext<'_>, timer: &Self::Timer) -> Decision<Self>;

    /// Applies one record, at `offset` of the journal: with [`Shard::end_transaction`] the only writer of hard state,
    /// live and at load. A record with a `transaction` is part of the open transaction of this producer, and takes
    /// effect when that is committed.
    fn replay(&mut self, offset: Offset, record: Self::Record, transaction: Option<ProducerId>);

    /// Ends the transaction of `producer`, whose marker stands at `offset`: its records take effect now, or never. The
    /// default is for state machines without transactional records.
    fn end_transaction(&mut self, _offset: Offset, _producer: ProducerId, _committed: bool) {}

    /// Takes over the soft state of a decision, after its records were appended and replayed.
    fn adopt(&mut self, next: Self::Soft);

    /// The journal has been replayed, and soft state counts from `now`.
    fn begin(&mut self, _now: WallMillis) {}

    /// The timers to set once the journal has been replayed and before the first request is decided.
    fn loaded(&self, context: &DecisionContext<'_>) -> Vec<TimerChange<Self::Timer>>;

    /// Translates the error of a request that was not decided, or whose decision was dropped, into one that clients of
    /// this coordinator know. The runtime refuses with `CoordinatorLoadInProgress`, `CoordinatorNotAvailable` (too many
    /// requests wait) and `NotCoordinator` (another broker leads the partition); after a refused append with
    /// `MessageTooLarge` (the records do not fit a batch) or the journal's own code. The default is what most of
    /// Kafka's coordinators answer (`TransactionStateManager.appendTransactionToLog`).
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

    /// Key and value of a record in the journal; no value is a tombstone.
    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);

    /// The record behind a key and value. `None`: a record of a type that this version does not know, skipped at load.
    /// The error says what is wrong with the bytes, for the operator.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, String>;
}

/// The codec that a setting names by its number.
pub(super) fn codec_of(number: i32) -> Codec {
    i16::try_from(number).ok().and_then(Codec::from_id).expect("the table of settings allows no other number")
}

/// What a shard wants done. All of it happens, or, if the journal refuses the records, none of it.
pub struct Decision<S: Shard> {
    /// Facts to append, as one batch, in this order. What does not fit one batch of the journal is refused whole
    /// (`MessageTooLarge`), so a state machine with much to delete does it in several decisions.
    pub records: Vec<S::Record>,
    /// The transaction that the records are part of; `None` if they take effect at once.
    pub transaction: Option<OpenTransaction>,
    /// Soft state to adopt.
    pub next: Option<S::Soft>,
    /// Answers to release once everything appended so far is committed.
    pub answers: Vec<(RequestId, Result<S::Answer, ErrorCode>)>,
    /// Timers to set and cancel, in this order.
    pub timers: Vec<TimerChange<S::Timer>>,
}

impl<S: Shard> Decision<S> {
    /// Nothing to do.
    pub fn nothing() -> Decision<S> {
        Decision { records: Vec::new(), transaction: None, next: None, answers: Vec::new(), timers: Vec::new() }
    }

    /// One answer, and nothing changes.
    pub fn answer(id: RequestId, response: S::Answer) -> Decision<S> {
        Decision { answers: vec![(id, Ok(response))], ..Decision::nothing() }
    }

    /// One refusal, and nothing changes.
    pub fn refuse(id: RequestId, code: ErrorCode) -> Decision<S> {
        Decision { answers: vec![(id, Err(code))], ..Decision::nothing() }
    }
}

/// One kind of request to the state machine `S`, with its own type of answer.
pub trait TypedRequest<S: Shard>: Send + 'static {
    type Answer: Send + 'static;

    fn into_request(self) -> S::Request;

    /// The answer to a request of this kind.
    fn answer(answer: S::Answer) -> Self::Answer;
}

/// What a decision depends on besides the state and the request.
#[derive(Clone, Copy)]
pub struct DecisionContext<'a> {
    pub now: WallMillis,
    pub image: &'a ClusterImage,
    pub config: &'a Config,
}

/// The open transaction of a producer, as the batches that are part of it name it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    pub producer: ProducerIdentity,
    /// What the transaction's own coordinator said before.
    pub verified: Verified,
}

/// What happens to a timer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TimerChange<T> {
    /// Fire at this wall-clock time (at once if it has passed); replaces an earlier deadline of the same timer.
    Set(T, WallMillis),
    /// Do not fire; no harm if it was not set.
    Cancel(T),
}

/// The log of a shard, during one leadership of its partition. When that ends, `append` and `committed` fail for good,
/// so that a shard that has not noticed cannot write into its successor's log.
pub trait Journal: Send + Sync + 'static {
    /// Appends one batch atomically and returns the offset after it, or refuses before an offset is assigned.
    /// `verified` is for a batch that is part of a transaction.
    fn append(&self, batch: Bytes, verified: Verified) -> Result<Offset, ErrorCode>;

    /// Appends a marker and returns its offset; `None` if it is there already.
    fn append_marker(&self, marker: &TransactionMarker) -> Result<Option<Offset>, ErrorCode>;

    /// Resolves when everything below `end` is committed (high watermark ≥ `end`); an error means that leadership or
    /// the disk is lost.
    fn committed(&self, end: Offset) -> BoxFuture<'static, Result<(), ErrorCode>>;

    /// The first offset that may be read.
    fn log_start(&self) -> Offset;

    /// The offset after the last record appended.
    fn log_end(&self) -> Offset;

    /// Whole batches that start with the one containing `from`: about `max_bytes`, at least one; also above the commit
    /// point. Empty if nothing is left.
    fn read(&self, from: Offset, max_bytes: usize) -> BoxFuture<'static, Result<Bytes, ErrorCode>>;

    /// The largest batch `append` takes, in bytes (`max.message.bytes` of the topic).
    fn max_batch_bytes(&self) -> usize;
}
