//! The records of a compacted partition that only one side has: whether compaction explains each of them. Pure.
//!
//! Compaction removes a record that a later one of its key has replaced, a tombstone, an aborted record, a record
//! without a key, and the marker of a transaction that has no records left. The last record of a key is none of these.
//!
//! Invariant: at most [`KEYS_MAX`] keys are remembered, by their hashes. A record beyond that is counted as unchecked.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::report::ComparedSide;
use ottla_base::ids::{Offset, ProducerId};
use ottla_records::{BatchHeader, Record};

const KEYS_MAX: usize = 100_000;
/// The key of an abort marker.
const ABORT: &[u8] = &[0, 0, 0, 0];

/// The one-sided records of a partition, which are shown to it in the order of their offsets.
#[derive(Default)]
pub(super) struct CompactionLedger {
    /// The records that are the last of their key so far.
    last_of_key: BTreeMap<u64, LoneRecord>,
    transactions: BTreeMap<ProducerId, UnendedWrites>,
    /// One-sided records, whether explained or not.
    pub seen: u64,
    pub unchecked: u64,
}

/// A record that only its `holder` has.
#[derive(Clone, Copy)]
pub(super) struct LoneRecord {
    pub offset: Offset,
    pub holder: ComparedSide,
    pub is_tombstone: bool,
    producer: ProducerId,
}

/// The records of a transaction whose marker has not come yet.
#[derive(Default)]
struct UnendedWrites {
    first_lone: Option<Offset>,
    has_shared: bool,
}

impl CompactionLedger {
    /// False if the records of a batch that both sides have would change nothing here.
    pub(super) fn needs(&self, batch: &BatchHeader) -> bool {
        batch.is_transactional() || !self.last_of_key.is_empty()
    }

    /// Takes a record that only `holder` has, or else both. False if compaction cannot have removed it.
    pub(super) fn see(&mut self, batch: &BatchHeader, record: &Record, holder: Option<ComparedSide>) -> bool {
        let offset = record.offset(batch);
        let producer = batch.producer_id;
        if batch.is_control() {
            let ended = self.transactions.remove(&producer).unwrap_or_default();
            if let Some(first) = ended.first_lone.filter(|_| record.key.as_deref() == Some(ABORT)) {
                self.last_of_key.retain(|_, lone| lone.producer != producer || lone.offset < first);
            }
            let is_explained = holder.is_none() || !ended.has_shared;
            self.seen += u64::from(holder.is_some() && is_explained);
            return is_explained;
        }
        if batch.is_transactional() {
            let writes = self.transactions.entry(producer).or_default();
            writes.has_shared |= holder.is_none();
            writes.first_lone = writes.first_lone.or(holder.map(|_| offset));
        }
        self.seen += u64::from(holder.is_some());
        let Some(key) = record.key.as_deref().map(hash) else { return true };
        self.last_of_key.remove(&key);
        match holder {
            Some(_) if self.last_of_key.len() >= KEYS_MAX => self.unchecked += 1,
            Some(holder) => {
                let is_tombstone = record.value.is_none();
                self.last_of_key.insert(key, LoneRecord { offset, holder, is_tombstone, producer });
            }
            None => {}
        }
        true
    }

    /// The one-sided records that nothing has replaced, by offset.
    pub(super) fn unreplaced(&self) -> Vec<LoneRecord> {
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
