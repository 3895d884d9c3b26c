//! Checks whether compaction explains each record of a compacted partition that exists on only one side. Pure.
//!
//! Compaction removes records superseded by a later record with the same key, tombstones, aborted records, records
//! without a key, and the markers of transactions that have no records left. The latest record of a key is none of
//! these.
//!
//! Invariant: at most [`KEYS_MAX`] keys are tracked, by their hashes. Records beyond that limit are counted as
//! unchecked.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::report::ComparedSide;
use ottla_base::ids::{Offset, ProducerId};
use ottla_records::{BatchHeader, Record};

const KEYS_MAX: usize = 100_000;
/// The key of an abort marker.
const ABORT: &[u8] = &[0, 0, 0, 0];

/// Tracks the records of a partition that exist on only one side. Records must be passed in offset order.
#[derive(Default)]
pub(super) struct CompactionDiffTracker {
    /// The one-sided records that are the latest for their key so far.
    last_of_key: BTreeMap<u64, OneSidedRecord>,
    transactions: BTreeMap<ProducerId, OpenTransactionWrites>,
    /// The number of one-sided records, whether or not compaction explains them.
    pub seen: u64,
    pub unchecked: u64,
}

/// A record that only its `holder` has.
#[derive(Clone, Copy)]
pub(super) struct OneSidedRecord {
    pub offset: Offset,
    pub holder: ComparedSide,
    pub is_tombstone: bool,
    producer: ProducerId,
}

/// The records of a transaction whose marker has not been seen yet.
#[derive(Default)]
struct OpenTransactionWrites {
    first_one_sided: Option<Offset>,
    has_shared: bool,
}

impl CompactionDiffTracker {
    /// False if the records of a batch that both sides have cannot affect the ledger.
    pub(super) fn needs(&self, batch: &BatchHeader) -> bool {
        batch.is_transactional() || !self.last_of_key.is_empty()
    }

    /// Processes a record that only `holder` has, or that both sides have if there is no holder. Returns false if
    /// compaction cannot have removed it.
    pub(super) fn observe_record(
        &mut self,
        batch: &BatchHeader,
        record: &Record,
        holder: Option<ComparedSide>,
    ) -> bool {
        let offset = record.offset(batch);
        let producer = batch.producer_id;
        if batch.is_control() {
            let ended = self.transactions.remove(&producer).unwrap_or_default();
            if let Some(first) = ended.first_one_sided.filter(|_| record.key.as_deref() == Some(ABORT)) {
                self.last_of_key.retain(|_, lone| lone.producer != producer || lone.offset < first);
            }
            let is_explained = holder.is_none() || !ended.has_shared;
            self.seen += u64::from(holder.is_some() && is_explained);
            return is_explained;
        }
        if batch.is_transactional() {
            let writes = self.transactions.entry(producer).or_default();
            writes.has_shared |= holder.is_none();
            writes.first_one_sided = writes.first_one_sided.or(holder.map(|_| offset));
        }
        self.seen += u64::from(holder.is_some());
        let Some(key) = record.key.as_deref().map(hash) else { return true };
        self.last_of_key.remove(&key);
        match holder {
            Some(_) if self.last_of_key.len() >= KEYS_MAX => self.unchecked += 1,
            Some(holder) => {
                let is_tombstone = record.value.is_none();
                self.last_of_key.insert(key, OneSidedRecord { offset, holder, is_tombstone, producer });
            }
            None => {}
        }
        true
    }

    /// The one-sided records that no later record has superseded, sorted by offset.
    pub(super) fn unsuperseded(&self) -> Vec<OneSidedRecord> {
        let mut left: Vec<_> = self.last_of_key.values().copied().collect();
        left.sort_by_key(|lone| lone.offset);
        left
    }
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}
