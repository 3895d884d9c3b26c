//! The transaction coordinator: the state machine of one partition of `__transaction_state`, with its transactional
//! ids.
//!
//! ```text
//!  requests     requests and responses
//!  transitions  how the state of one transactional id changes
//!  sweeps       aborts timed-out transactions, and expires unused ids
//!  record       the records of the journal
//! ```
//!
//! A transaction ends in two steps. First, its outcome is written in a record, together with the partitions that it
//! wrote to. Once that record is committed, the producer receives its response, and the task that sent [`NextPrepared`]
//! writes a marker to each partition. That task then reports the transaction as complete. Until then, the transactional
//! id accepts no other request, although requests that add partitions wait briefly.
//!
//! Invariants: hard state is the last record of each id. Soft state (the waiting requests, and which transactions were
//! handed out for marker writing) is lost with leadership. The next leader hands out every prepared transaction again,
//! so markers may be repeated. While a [`NextPrepared`] is waiting, nothing is left to hand out.

pub mod record;
mod requests;
#[cfg(test)]
mod script;
mod sweeps;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use self::record::TransactionValue;
pub use self::record::{TransactionRecord, TransactionState, TransactionTopic, TransactionalId};
pub use self::requests::*;
pub use self::transitions::EPOCH_PER_TRANSACTION;
use self::transitions::{EPOCH_MAX, contains_each};
use super::message::STRING_BYTES_MAX;
use super::shard::{Decision, DecisionContext, RequestId, Shard, TimerChange};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId, ProducerIdentity};
use ottla_image::restored_producers::is_restored_producer;

/// The maximum number of requests that wait for one transaction to complete. Further requests are rejected at once.
const WAITING_MAX: usize = 100;
/// The maximum number of partitions in a waiting request. They are added in the batch that completes the previous
/// transaction.
const WAITING_PARTITIONS_MAX: usize = 1000;

/// The transactional ids that belong to one partition of `__transaction_state`.
#[derive(Default)]
pub struct TransactionShard {
    ids: BTreeMap<TransactionalId, TransactionalIdEntry>,
    /// Prepared transactions that were not handed out yet.
    unsent: BTreeSet<TransactionalId>,
    /// The [`NextPrepared`] request that is waiting.
    waiting_request: Option<RequestId>,
    /// The sum of the lengths of the keys of `ids`.
    name_bytes: usize,
}

/// The memory used by a transactional id, including its map entry and its timer but excluding its name.
pub const TRANSACTIONAL_ID_BYTES: usize = 2 * size_of::<TransactionalIdEntry>() + 128;

/// A transactional id of the shard.
struct TransactionalIdEntry {
    value: TransactionValue,
    /// The epoch before the bump by the latest request or abort. Its producer may not have received the new epoch.
    pre_bump_epoch: Option<i16>,
    /// Requests that wait until the transaction is complete.
    waiting: Vec<(RequestId, AddPartitions)>,
}

/// One change of soft state.
pub enum SoftTransactionChange {
    Asking(Option<RequestId>),
    HandedOut(Vec<TransactionalId>),
    RaisedEpoch(TransactionalId, Option<i16>),
    Waits(RequestId, AddPartitions),
    NobodyWaits(TransactionalId),
}

impl TransactionShard {
    /// The memory used by the shard.
    pub(crate) fn bytes(&self) -> usize {
        self.ids.len() * TRANSACTIONAL_ID_BYTES + self.name_bytes
    }

    fn init(&self, context: &DecisionContext<'_>, request: InitTransactionalId, id: RequestId) -> Decision<Self> {
        let now = context.now;
        let version = context.image.features.transaction_version();
        let allowed = 1..=context.config.broker().transaction_max_timeout_ms;
        if request.timeout_ms.is_some_and(|timeout_ms| !allowed.contains(&timeout_ms)) {
            return Decision::refuse(id, ErrorCode::InvalidTransactionTimeout);
        }
        let timeout_ms = request.timeout_ms.unwrap_or(i32::MAX);
        // The name would not fit in a record. Kafka does not even parse such a request.
        if request.id.len() > STRING_BYTES_MAX {
            return Decision::refuse(id, ErrorCode::InvalidRequest);
        }
        let response = |value: TransactionValue, raised| {
            let response = TransactionResponse::InitTransactionalId(Some(value.producer()));
            let soft = SoftTransactionChange::RaisedEpoch(request.id.clone(), raised);
            let records = vec![TransactionRecord::State(request.id.clone(), Some(value))];
            Decision { records, next: Some(vec![soft]), ..Decision::answer(id, response) }
        };
        let needs_id = || Decision::answer(id, TransactionResponse::InitTransactionalId(None));
        let Some(entry @ TransactionalIdEntry { value, .. }) = self.ids.get(&request.id) else {
            let Some(new) = request.new_producer_id else { return needs_id() };
            return response(TransactionValue::first(new, timeout_ms, now, version), None);
        };
        if value.state.is_prepared() {
            return Decision::refuse(id, ErrorCode::ConcurrentTransactions);
        }
        if request.held.is_some_and(|held| !value.knows(held)) {
            return Decision::refuse(id, ErrorCode::ProducerFenced);
        }
        if value.state == TransactionState::Ongoing {
            // The producer will retry, and then find the transaction aborted.
            let mut aborted = self.end(&request.id, value.fenced(now, version), context);
            aborted.next.get_or_insert_default().push(bumped_by_abort(&request.id, value, version));
            return with_response(aborted, id, Err(ErrorCode::ConcurrentTransactions));
        }
        let held_epoch = request.held.map(|held| held.epoch);
        let is_behind = held_epoch.is_some_and(|epoch| entry.has_bumped(epoch));
        // Partitions may have seen higher epochs of a restored producer than its coordinator has.
        let is_restored = is_restored_producer(context.image, value.producer_id);
        // An abort may have bumped the last usable epoch to one that no producer can use.
        let is_current = held_epoch.is_none_or(|epoch| epoch == value.producer_epoch)
            || (is_behind && (value.producer_epoch > EPOCH_MAX || is_restored));
        let next = match request.new_producer_id {
            _ if !is_current && is_behind => {
                let again = value.initialized(value.producer(), timeout_ms, now, version);
                let previous_producer_id = value.previous_producer_id;
                return response(TransactionValue { previous_producer_id, ..again }, held_epoch);
            }
            _ if !is_current => return Decision::refuse(id, ErrorCode::ProducerFenced),
            _ if !value.is_used_up() && !is_restored => {
                ProducerIdentity { id: value.producer_id, epoch: value.producer_epoch.saturating_add(1) }
            }
            Some(new) => ProducerIdentity { id: new, epoch: 0 },
            None => return needs_id(),
        };
        response(value.initialized(next, timeout_ms, now, version), held_epoch)
    }

    fn add_partitions(&self, context: &DecisionContext<'_>, request: AddPartitions, id: RequestId) -> Decision<Self> {
        let now = context.now;
        let version = context.image.features.transaction_version();
        let entry = match self.entry(&request.id) {
            Ok(entry) => entry,
            Err(code) => return Decision::refuse(id, code),
        };
        match entry.value.with_partitions(&request, now, version) {
            Ok(None) => Decision::answer(id, TransactionResponse::AddPartitions(())),
            Ok(Some(next)) => {
                let records = vec![TransactionRecord::State(request.id, Some(next))];
                Decision { records, ..Decision::answer(id, TransactionResponse::AddPartitions(())) }
            }
            Err(ErrorCode::ConcurrentTransactions) if entry.may_wait(&request) => {
                let timeout_ms = context.config.broker().add_partitions_to_txn_retry_backoff_max_ms;
                let timer = TransactionTimer::Waiting(request.id.clone());
                let timers = match entry.waiting.is_empty() {
                    true => vec![TimerChange::Set(timer, now.saturating_add(i64::from(timeout_ms)))],
                    false => Vec::new(),
                };
                let next = Some(vec![SoftTransactionChange::Waits(id, request)]);
                Decision { next, timers, ..Decision::nothing() }
            }
            Err(code) => Decision::refuse(id, code),
        }
    }

    /// Looks up the entry of a transactional id. An empty id is invalid.
    fn entry(&self, id: &TransactionalId) -> Result<&TransactionalIdEntry, ErrorCode> {
        let unknown = if id.is_empty() { ErrorCode::InvalidRequest } else { ErrorCode::InvalidProducerIdMapping };
        self.ids.get(id).ok_or(unknown)
    }

    fn verify_partitions(&self, request: &VerifyPartitions) -> Result<Vec<bool>, ErrorCode> {
        let value = &self.entry(&request.id)?.value;
        value.check_producer(request.producer)?;
        if value.state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        Ok(contains_each(value.topics.as_deref().unwrap_or_default(), &request.topics))
    }

    fn end_by_producer(&self, context: &DecisionContext<'_>, request: EndTransaction, id: RequestId) -> Decision<Self> {
        let value = match self.entry(&request.id) {
            Ok(entry) => &entry.value,
            Err(code) => return Decision::refuse(id, code),
        };
        let response = |producer| Ok(TransactionResponse::EndTransaction(producer));
        let raises_epoch = request.client_version >= EPOCH_PER_TRANSACTION;
        match value.ended_by(&request, context.now, context.image.features.transaction_version()) {
            Err(code) => Decision::refuse(id, code),
            Ok(None) => with_response(Decision::nothing(), id, response(Some(value.producer()))),
            Ok(Some(_)) if raises_epoch && value.is_used_up() && request.new_producer_id.is_none() => {
                with_response(Decision::nothing(), id, response(None))
            }
            Ok(Some(prepared)) => {
                let producer = prepared.producer_after();
                let mut decision = self.end(&request.id, prepared, context);
                if raises_epoch {
                    let raised = SoftTransactionChange::RaisedEpoch(request.id, Some(value.producer_epoch));
                    decision.next.get_or_insert_default().push(raised);
                }
                with_response(decision, id, response(Some(producer)))
            }
        }
    }

    /// Writes the outcome of a transaction, and hands it out for marker writing. A transaction without partitions
    /// completes at once.
    fn end(
        &self,
        id: &TransactionalId,
        prepared: TransactionValue,
        context: &DecisionContext<'_>,
    ) -> Decision<TransactionShard> {
        let record = |value| TransactionRecord::State(id.clone(), Some(value));
        if prepared.topics.as_ref().is_none_or(Vec::is_empty) {
            let complete = prepared.completed(context.now, context.image.features.transaction_version());
            return Decision { records: vec![record(prepared), record(complete)], ..Decision::nothing() };
        }
        let mut decision = Decision::nothing();
        self.dispatch_prepared(&mut decision, vec![PreparedTransaction::new(id, &prepared)]);
        decision.records.push(record(prepared));
        decision
    }

    /// Responds to the request that is waiting for prepared transactions, if there is one.
    fn dispatch_prepared(&self, decision: &mut Decision<TransactionShard>, prepared: Vec<PreparedTransaction>) {
        let Some(waiting) = self.waiting_request.filter(|_| !prepared.is_empty()) else { return };
        let ids = prepared.iter().map(|transaction| transaction.id.clone()).collect();
        let soft = [SoftTransactionChange::Asking(None), SoftTransactionChange::HandedOut(ids)];
        decision.next.get_or_insert_default().extend(soft);
        decision.answers.push((waiting, Ok(TransactionResponse::NextPrepared(prepared))));
    }

    fn next_prepared(&self, request: &NextPrepared, id: RequestId) -> Decision<TransactionShard> {
        let is_wanted = |(id, entry): &(&TransactionalId, &TransactionalIdEntry)| {
            entry.value.state.is_prepared() && (request.again || self.unsent.contains(*id))
        };
        let wanted = self.ids.iter().filter(is_wanted);
        let prepared: Vec<_> = match self.unsent.is_empty() && !request.again {
            true => Vec::new(),
            false => wanted.map(|(id, entry)| PreparedTransaction::new(id, &entry.value)).collect(),
        };
        // An earlier waiting request is replaced, and gets an empty response.
        let replaced = self.waiting_request.map(|earlier| (earlier, Ok(TransactionResponse::NextPrepared(Vec::new()))));
        let mut decision = Decision { answers: replaced.into_iter().collect(), ..Decision::nothing() };
        if prepared.is_empty() {
            decision.next = Some(vec![SoftTransactionChange::Asking(Some(id))]);
        } else {
            let ids = prepared.iter().map(|transaction| transaction.id.clone()).collect();
            decision.next = Some(vec![SoftTransactionChange::Asking(None), SoftTransactionChange::HandedOut(ids)]);
            decision.answers.push((id, Ok(TransactionResponse::NextPrepared(prepared))));
        }
        decision
    }

    /// Completes a transaction, and adds the partitions of the waiting requests to the next transaction.
    fn complete(&self, context: &DecisionContext<'_>, request: &CompleteTransaction, id: RequestId) -> Decision<Self> {
        let now = context.now;
        let version = context.image.features.transaction_version();
        let done = TransactionResponse::CompleteTransaction(());
        let is_it = |entry: &&TransactionalIdEntry| {
            entry.value.state.is_prepared() && entry.value.producer() == request.producer
        };
        let Some(entry) = self.ids.get(&request.id).filter(is_it) else { return Decision::answer(id, done) };
        let mut decision = Decision::answer(id, done);
        let mut value = entry.value.completed(now, version);
        let record = |value: &TransactionValue| TransactionRecord::State(request.id.clone(), Some(value.clone()));
        decision.records.push(record(&value));
        if entry.waiting.is_empty() {
            return decision;
        }
        for (waiting, add) in &entry.waiting {
            let outcome = value.with_partitions(add, now, version).map(|next| {
                if let Some(next) = next {
                    value = next;
                    decision.records.push(record(&value));
                }
                TransactionResponse::AddPartitions(())
            });
            decision.answers.push((*waiting, outcome));
        }
        decision.next = Some(vec![SoftTransactionChange::NobodyWaits(request.id.clone())]);
        decision.timers = vec![TimerChange::Cancel(TransactionTimer::Waiting(request.id.clone()))];
        decision
    }

    /// Rejects the waiting requests when their timeout expires.
    fn expire_waiting(&self, id: &TransactionalId) -> Decision<TransactionShard> {
        let waiting = self.ids.get(id).into_iter().flat_map(|entry| &entry.waiting);
        let responses = waiting.map(|(waiting, _)| (*waiting, Err(ErrorCode::ConcurrentTransactions))).collect();
        let next = Some(vec![SoftTransactionChange::NobodyWaits(id.clone())]);
        Decision { answers: responses, next, ..Decision::nothing() }
    }

    fn describe(&self, id: &TransactionalId) -> Option<TransactionDescription> {
        let value = &self.ids.get(id)?.value;
        Some(TransactionDescription {
            state: value.state,
            producer: value.producer(),
            timeout_ms: value.timeout_ms,
            start_ms: value.start_ms,
            topics: value.topics.clone().unwrap_or_default(),
        })
    }

    fn list(&self, context: &DecisionContext<'_>, request: &ListTransactions) -> Vec<ListedTransaction> {
        let is_wanted = |value: &TransactionValue| {
            let open_ms = context.now.saturating_sub(value.start_ms);
            (request.states.is_empty() || request.states.contains(&value.state))
                && (request.producer_ids.is_empty() || request.producer_ids.contains(&value.producer_id))
                && request.duration_ms.is_none_or(|duration_ms| open_ms > duration_ms)
        };
        let wanted = self.ids.iter().filter(|(_, entry)| is_wanted(&entry.value));
        let listed = wanted.map(|(id, entry)| ListedTransaction {
            id: id.clone(),
            producer_id: entry.value.producer_id,
            state: entry.value.state,
        });
        listed.collect()
    }
}

impl TransactionalIdEntry {
    /// True if the current epoch is the result of bumping `epoch` for the producer that held it.
    fn has_bumped(&self, epoch: i16) -> bool {
        let now = self.value.producer_epoch;
        self.pre_bump_epoch == Some(epoch) && (now == epoch.saturating_add(1) || (now == 0 && epoch >= EPOCH_MAX))
    }

    fn may_wait(&self, request: &AddPartitions) -> bool {
        let partitions: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        self.waiting.len() < WAITING_MAX && partitions <= WAITING_PARTITIONS_MAX
    }
}

impl PreparedTransaction {
    fn new(id: &TransactionalId, value: &TransactionValue) -> PreparedTransaction {
        PreparedTransaction {
            id: id.clone(),
            producer: value.producer(),
            committed: value.state == TransactionState::PrepareCommit,
            version: value.client_version,
            topics: value.topics.clone().unwrap_or_default(),
        }
    }
}

/// The soft state to record when the coordinator aborts the transaction `open`. From `transaction.version` 2 on, its
/// producer may request the next epoch with the epoch that it holds, until another producer has started.
fn bumped_by_abort(id: &TransactionalId, open: &TransactionValue, version: i16) -> SoftTransactionChange {
    let raised = (version >= EPOCH_PER_TRANSACTION).then_some(open.producer_epoch);
    SoftTransactionChange::RaisedEpoch(id.clone(), raised)
}

fn with_response(
    mut decision: Decision<TransactionShard>,
    id: RequestId,
    response: Result<TransactionResponse, ErrorCode>,
) -> Decision<TransactionShard> {
    decision.answers.push((id, response));
    decision
}

impl Shard for TransactionShard {
    type Request = TransactionRequest;
    type Answer = TransactionResponse;
    type Record = TransactionRecord;
    type Soft = Vec<SoftTransactionChange>;
    type Timer = TransactionTimer;

    fn decide(&self, context: &DecisionContext<'_>, request: TransactionRequest, id: RequestId) -> Decision<Self> {
        match request {
            TransactionRequest::InitTransactionalId(request) => self.init(context, request, id),
            // A restored producer is fenced, because its next commit would include whatever it left open in the backup
            // of a partition.
            TransactionRequest::AddPartitions(AddPartitions { producer, .. })
            | TransactionRequest::VerifyPartitions(VerifyPartitions { producer, .. })
            | TransactionRequest::EndTransaction(EndTransaction { producer, .. })
                if is_restored_producer(context.image, producer.id) =>
            {
                Decision::refuse(id, ErrorCode::ProducerFenced)
            }
            TransactionRequest::AddPartitions(request) => self.add_partitions(context, request, id),
            TransactionRequest::VerifyPartitions(request) => {
                let verified = self.verify_partitions(&request).map(TransactionResponse::VerifyPartitions);
                with_response(Decision::nothing(), id, verified)
            }
            TransactionRequest::EndTransaction(request) => self.end_by_producer(context, request, id),
            TransactionRequest::NextPrepared(request) => self.next_prepared(&request, id),
            TransactionRequest::CompleteTransaction(request) => self.complete(context, &request, id),
            TransactionRequest::DescribeTransaction(DescribeTransaction(transactional_id)) => {
                Decision::answer(id, TransactionResponse::DescribeTransaction(self.describe(&transactional_id)))
            }
            TransactionRequest::ListTransactions(request) => {
                Decision::answer(id, TransactionResponse::ListTransactions(self.list(context, &request)))
            }
            TransactionRequest::CountTransactions(_) => {
                let mut counts = TransactionCounts::default();
                self.ids.values().for_each(|entry| counts[entry.value.state as usize] += 1);
                Decision::answer(id, TransactionResponse::CountTransactions(counts))
            }
        }
    }

    fn expire(&self, context: &DecisionContext<'_>, timer: &TransactionTimer) -> Decision<TransactionShard> {
        match timer {
            TransactionTimer::Timeouts => self.abort_timed_out(context),
            TransactionTimer::Expiry => self.remove_unused(context),
            TransactionTimer::Waiting(id) => self.expire_waiting(id),
        }
    }

    fn replay(&mut self, _offset: Offset, record: TransactionRecord, _transaction: Option<ProducerId>) {
        let TransactionRecord::State(id, value) = record;
        let Some(value) = value else {
            self.unsent.remove(&id);
            self.name_bytes -= self.ids.remove(&id).map_or(0, |_| id.len());
            return;
        };
        if value.state.is_prepared() {
            self.unsent.insert(id.clone());
        } else {
            self.unsent.remove(&id);
        }
        match self.ids.get_mut(&id) {
            Some(entry) => entry.value = value,
            None => {
                self.name_bytes += id.len();
                self.ids.insert(id, TransactionalIdEntry { value, pre_bump_epoch: None, waiting: Vec::new() });
            }
        }
    }

    fn adopt(&mut self, changes: Vec<SoftTransactionChange>) {
        for change in changes {
            match change {
                SoftTransactionChange::Asking(request) => self.waiting_request = request,
                SoftTransactionChange::HandedOut(ids) => ids.iter().for_each(|id| _ = self.unsent.remove(id)),
                SoftTransactionChange::RaisedEpoch(id, epoch) => {
                    self.ids.entry(id).and_modify(|entry| entry.pre_bump_epoch = epoch);
                }
                SoftTransactionChange::Waits(request, add) => {
                    self.ids.entry(add.id.clone()).and_modify(|entry| entry.waiting.push((request, add)));
                }
                SoftTransactionChange::NobodyWaits(id) => {
                    self.ids.entry(id).and_modify(|entry| entry.waiting.clear());
                }
            }
        }
    }

    fn loaded(&self, context: &DecisionContext<'_>) -> Vec<TimerChange<TransactionTimer>> {
        vec![self.next_timeout_sweep(context), self.next_expiry(context)]
    }

    fn encode(record: &TransactionRecord) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<TransactionRecord>, String> {
        TransactionRecord::decode(&key, value.as_deref())
    }
}
