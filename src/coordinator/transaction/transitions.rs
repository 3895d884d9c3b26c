//! The state transitions of a transactional id (Kafka's `TransactionMetadata`). Pure.
//!
//! Invariants: the epoch of a producer id only increases. If the coordinator or another producer ends a transaction,
//! the epoch is bumped, and the producer that began it cannot continue with its old epoch. A producer id whose epochs
//! are exhausted is replaced by a new one.

use super::record::{NO_PRODUCER_ID, TransactionState, TransactionTopic, TransactionValue};
use super::requests::{AddPartitions, EndTransaction};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{ProducerId, ProducerIdentity, WallMillis};
use ottla_base::sabotage;

/// The last epoch that a producer may use. The next one is reserved for the marker that ends its transaction.
pub const EPOCH_MAX: i16 = i16::MAX - 1;

/// The first `transaction.version` in which the epoch is bumped with every transaction (KIP-890).
pub const EPOCH_PER_TRANSACTION: i16 = 2;

/// Whether a request to end a transaction is new or a retry, as indicated by its epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EndAttempt {
    /// The producer knows the outcome of everything it did.
    Current,
    /// The producer is retrying a request whose response it may not have received.
    Repeats,
}

impl TransactionValue {
    /// A transactional id that is used for the first time.
    pub fn first(producer_id: ProducerId, timeout_ms: i32, now: WallMillis, version: i16) -> TransactionValue {
        TransactionValue {
            producer_id,
            // As Kafka writes it.
            previous_producer_id: producer_id,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: 0,
            timeout_ms,
            state: TransactionState::Empty,
            topics: None,
            update_ms: now,
            start_ms: -1,
            client_version: 0,
            written_as: version.clamp(0, 1),
        }
    }

    /// The current producer id and epoch.
    pub fn producer(&self) -> ProducerIdentity {
        ProducerIdentity { id: self.producer_id, epoch: self.producer_epoch }
    }

    /// True if the epochs are exhausted, so that the next bump requires a new producer id.
    pub fn is_used_up(&self) -> bool {
        self.producer_epoch >= EPOCH_MAX
    }

    /// True if `held` has the current producer id, or the previous one with its epochs exhausted.
    pub fn knows(&self, held: ProducerIdentity) -> bool {
        held.id == self.producer_id || (held.id == self.previous_producer_id && held.epoch >= EPOCH_MAX)
    }

    fn next(&self, state: TransactionState, now: WallMillis, version: i16) -> TransactionValue {
        TransactionValue {
            state,
            update_ms: now,
            previous_producer_id: self.producer_id,
            next_producer_id: NO_PRODUCER_ID,
            written_as: version.clamp(0, 1),
            ..self.clone()
        }
    }

    /// Returns the state after a producer is initialized with this identity.
    pub fn initialized(
        &self,
        producer: ProducerIdentity,
        timeout_ms: i32,
        now: WallMillis,
        version: i16,
    ) -> TransactionValue {
        TransactionValue {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            timeout_ms,
            topics: None,
            start_ms: -1,
            ..self.next(TransactionState::Empty, now, version)
        }
    }

    /// Rejects a request from any other producer. Kafka has separate errors for a wrong id and a wrong epoch.
    pub fn check_producer(&self, producer: ProducerIdentity) -> Result<(), ErrorCode> {
        if producer.id != self.producer_id {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else if producer.epoch != self.producer_epoch && !sabotage::on(sabotage::FencedServed) {
            Err(ErrorCode::ProducerFenced)
        } else {
            Ok(())
        }
    }

    /// Adds partitions; `None` if all of them were already there. A transaction that is being ended is checked first,
    /// because the producer may already be using its next id.
    pub fn with_partitions(
        &self,
        request: &AddPartitions,
        now: WallMillis,
        version: i16,
    ) -> Result<Option<TransactionValue>, ErrorCode> {
        if self.state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        self.check_producer(request.producer)?;
        let is_ongoing = self.state == TransactionState::Ongoing;
        let mut topics = self.topics.clone().filter(|_| is_ongoing).unwrap_or_default();
        if !merge_partitions(&mut topics, &request.topics) && is_ongoing {
            return Ok(None);
        }
        Ok(Some(TransactionValue {
            topics: Some(topics),
            start_ms: if is_ongoing { self.start_ms } else { now },
            client_version: request.client_version,
            ..self.next(TransactionState::Ongoing, now, version)
        }))
    }

    /// Ends the transaction at its producer's request. Returns `None` if the request repeats an earlier one whose
    /// response the producer did not receive.
    pub fn ended_by(
        &self,
        request: &EndTransaction,
        now: WallMillis,
        version: i16,
    ) -> Result<Option<TransactionValue>, ErrorCode> {
        use TransactionState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
        let raises_epoch = request.client_version >= EPOCH_PER_TRANSACTION;
        if raises_epoch && self.state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let attempt =
            if raises_epoch { self.attempt(request.producer)? } else { self.attempt_without_bump(request.producer)? };
        match (self.state, request.committed, attempt) {
            (PrepareCommit | PrepareAbort, ..) => Err(ErrorCode::ConcurrentTransactions),
            (CompleteCommit, true, EndAttempt::Repeats) | (CompleteAbort, false, EndAttempt::Repeats) => Ok(None),
            (CompleteCommit, true, _) | (CompleteAbort, false, _) if !raises_epoch => Ok(None),
            (Ongoing | Empty, _, EndAttempt::Repeats) => Err(ErrorCode::ProducerFenced),
            (Ongoing, ..) => Ok(Some(self.ended(request, now, version))),
            // An abort without an open transaction bumps the epoch.
            (Empty | CompleteCommit | CompleteAbort, false, EndAttempt::Current) if raises_epoch => {
                let begun = TransactionValue { topics: Some(Vec::new()), start_ms: now, ..self.clone() };
                Ok(Some(begun.ended(request, now, version)))
            }
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// The epoch of an old client stays the same, so a retry cannot be distinguished from a new request.
    fn attempt_without_bump(&self, producer: ProducerIdentity) -> Result<EndAttempt, ErrorCode> {
        self.check_producer(producer).map(|()| EndAttempt::Current)
    }

    /// Classifies a request by its epoch. Unless the end of the last transaction bumped the epoch, a lower epoch
    /// belongs to an earlier producer.
    fn attempt(&self, producer: ProducerIdentity) -> Result<EndAttempt, ErrorCode> {
        let is_raised = self.client_version >= EPOCH_PER_TRANSACTION;
        let before_new_id = self.producer_epoch == 0 && producer.epoch == EPOCH_MAX;
        if is_raised && before_new_id && producer.id == self.previous_producer_id {
            return Ok(EndAttempt::Repeats);
        }
        match self.check_producer(producer) {
            Ok(()) => Ok(EndAttempt::Current),
            Err(ErrorCode::ProducerFenced)
                if is_raised && producer.epoch.checked_add(1) == Some(self.producer_epoch) =>
            {
                Ok(EndAttempt::Repeats)
            }
            Err(code) => Err(code),
        }
    }

    fn ended(&self, request: &EndTransaction, now: WallMillis, version: i16) -> TransactionValue {
        let state = if request.committed { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort };
        let next = TransactionValue { client_version: request.client_version, ..self.next(state, now, version) };
        if request.client_version < EPOCH_PER_TRANSACTION {
            return next;
        }
        let next_producer_id = request.new_producer_id.filter(|_| self.is_used_up()).unwrap_or(NO_PRODUCER_ID);
        TransactionValue { producer_epoch: self.producer_epoch.saturating_add(1), next_producer_id, ..next }
    }

    /// Aborts a transaction and fences its producer, because the transaction timed out or because another producer has
    /// started with the same transactional id.
    pub fn fenced(&self, now: WallMillis, version: i16) -> TransactionValue {
        TransactionValue {
            producer_epoch: self.producer_epoch.saturating_add(1),
            client_version: version,
            ..self.next(TransactionState::PrepareAbort, now, version)
        }
    }

    /// Returns the state after all markers have been written.
    pub fn completed(&self, now: WallMillis, version: i16) -> TransactionValue {
        let state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            _ => TransactionState::CompleteAbort,
        };
        let complete = TransactionValue { topics: Some(Vec::new()), ..self.next(state, now, version) };
        match self.next_producer_id {
            NO_PRODUCER_ID => complete,
            next => TransactionValue { producer_id: next, producer_epoch: 0, ..complete },
        }
    }

    /// The producer id and epoch that the producer continues with after its transaction.
    pub fn producer_after(&self) -> ProducerIdentity {
        match self.next_producer_id {
            NO_PRODUCER_ID => self.producer(),
            next => ProducerIdentity { id: next, epoch: 0 },
        }
    }

    /// True if the transaction has been open for longer than its timeout. The maximum timeout value means no timeout
    /// (two-phase commit).
    pub fn is_timed_out(&self, now: WallMillis) -> bool {
        let open_ms = now.saturating_sub(self.start_ms);
        self.state == TransactionState::Ongoing && self.timeout_ms < i32::MAX && open_ms > i64::from(self.timeout_ms)
    }

    /// True if no producer has used the transactional id for `expiration_ms`.
    pub fn is_expired(&self, now: WallMillis, expiration_ms: i64) -> bool {
        let is_idle = self.state != TransactionState::Ongoing && !self.state.is_prepared();
        is_idle && now.saturating_sub(self.update_ms) >= expiration_ms
    }
}

/// Adds the missing partitions, keeping topics and partitions in ascending order. Returns true if any were added.
fn merge_partitions(topics: &mut Vec<TransactionTopic>, added: &[TransactionTopic]) -> bool {
    let mut has_grown = false;
    for TransactionTopic { topic, partitions } in added {
        let at = match topics.binary_search_by(|known| known.topic.cmp(topic)) {
            Ok(at) => at,
            Err(at) => {
                topics.insert(at, TransactionTopic { topic: topic.clone(), partitions: Vec::new() });
                at
            }
        };
        let known = &mut topics[at].partitions;
        let before = known.len();
        known.extend(partitions);
        known.sort_unstable();
        known.dedup();
        has_grown |= known.len() > before;
    }
    has_grown
}

/// For each partition, in order, whether `topics` has it.
pub fn contains_each(topics: &[TransactionTopic], requested: &[TransactionTopic]) -> Vec<bool> {
    let contains = |topic: &TransactionTopic| {
        let known = topics.binary_search_by(|known| known.topic.cmp(&topic.topic)).map(|at| &topics[at].partitions);
        let has = |index| known.is_ok_and(|known| known.binary_search(index).is_ok());
        topic.partitions.iter().map(has).collect::<Vec<_>>()
    };
    requested.iter().flat_map(contains).collect()
}
