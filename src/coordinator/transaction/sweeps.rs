//! The coordinator's periodic sweeps: it aborts transactions that have timed out, and deletes transactional ids that no
//! producer uses any more (pure).
//!
//! Invariant: one decision writes at most about [`SWEEP_BYTES`], or a single record. The remaining work follows
//! immediately.

use super::record::{TransactionRecord, TransactionState, TransactionTopic, TransactionValue};
use super::{PreparedTransaction, TransactionShard, TransactionTimer, bumped_by_abort};
use crate::shard::{Decision, DecisionContext, TimerChange};
use ottla_image::restored_producers::is_restored_producer;

/// Well below the maximum batch size of `__transaction_state` (1 MiB).
const SWEEP_BYTES: usize = 256 * 1024;
/// The size of a record in a batch, excluding names and partitions.
const RECORD_BYTES: usize = 128;

/// Tracks the size of one sweep's records. Those that do not fit are left for the next sweep.
#[derive(Default)]
struct SweepBatch {
    bytes: usize,
    is_full: bool,
}

impl SweepBatch {
    /// Reserves space for a record of this size. Returns false if it does not fit.
    fn take(&mut self, bytes: usize) -> bool {
        self.is_full = self.is_full || (self.bytes > 0 && self.bytes + bytes > SWEEP_BYTES);
        self.bytes += if self.is_full { 0 } else { bytes };
        !self.is_full
    }
}

fn bytes_of(value: &TransactionValue) -> usize {
    let of_topic = |topic: &TransactionTopic| topic.topic.len() + 8 + 4 * topic.partitions.len();
    value.topics.iter().flatten().map(of_topic).sum()
}

fn after(context: &DecisionContext<'_>, timer: TransactionTimer, pause_ms: i32) -> TimerChange<TransactionTimer> {
    TimerChange::Set(timer, context.now.saturating_add(i64::from(pause_ms)))
}

impl TransactionShard {
    pub(super) fn next_timeout_sweep(&self, context: &DecisionContext<'_>) -> TimerChange<TransactionTimer> {
        let pause_ms = context.config.broker().transaction_abort_timed_out_transaction_cleanup_interval_ms;
        after(context, TransactionTimer::Timeouts, pause_ms)
    }

    pub(super) fn next_expiry(&self, context: &DecisionContext<'_>) -> TimerChange<TransactionTimer> {
        let pause_ms = context.config.broker().transaction_remove_expired_transaction_cleanup_interval_ms;
        after(context, TransactionTimer::Expiry, pause_ms)
    }

    /// Aborts transactions that have been open for longer than their timeout, or since before a restore.
    pub(super) fn abort_timed_out(&self, context: &DecisionContext<'_>) -> Decision<TransactionShard> {
        let version = context.image.features.transaction_version();
        let mut decision: Decision<TransactionShard> = Decision::nothing();
        let mut batch = SweepBatch::default();
        let mut prepared = Vec::new();
        let is_abandoned = |value: &TransactionValue| {
            value.state == TransactionState::Ongoing && is_restored_producer(context.image, value.producer_id)
        };
        let late =
            self.ids.iter().filter(|(_, entry)| entry.value.is_timed_out(context.now) || is_abandoned(&entry.value));
        for (id, entry) in late {
            if !batch.take(RECORD_BYTES + id.len() + bytes_of(&entry.value)) {
                break;
            }
            let producer = entry.value.producer_id;
            let timeout_ms = entry.value.timeout_ms;
            tracing::info!(transactional_id = &**id, producer, timeout_ms, "transaction timed out, aborting it");
            let aborted = entry.value.fenced(context.now, version);
            prepared.push(PreparedTransaction::new(id, &aborted));
            decision.records.push(TransactionRecord::State(id.clone(), Some(aborted)));
            decision.next.get_or_insert_default().push(bumped_by_abort(id, &entry.value, version));
        }
        self.dispatch_prepared(&mut decision, prepared);
        let next = match batch.is_full {
            true => after(context, TransactionTimer::Timeouts, 0),
            false => self.next_timeout_sweep(context),
        };
        decision.timers.push(next);
        decision
    }

    /// Deletes the transactional ids that have not been used for `transactional.id.expiration.ms`.
    pub(super) fn remove_unused(&self, context: &DecisionContext<'_>) -> Decision<TransactionShard> {
        let expiration_ms = i64::from(context.config.broker().transactional_id_expiration_ms);
        let mut decision = Decision::nothing();
        let mut batch = SweepBatch::default();
        let unused = self.ids.iter().filter(|(_, entry)| entry.value.is_expired(context.now, expiration_ms));
        for (id, _) in unused {
            if !batch.take(RECORD_BYTES + id.len()) {
                break;
            }
            decision.records.push(TransactionRecord::State(id.clone(), None));
        }
        let next = match batch.is_full {
            true => after(context, TransactionTimer::Expiry, 0),
            false => self.next_expiry(context),
        };
        decision.timers.push(next);
        decision
    }
}
