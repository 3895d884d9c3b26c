//! The aborted transactions of one log, which `read_committed` consumers are told to skip (Kafka's `TransactionIndex`).
//! Pure.
//!
//! Invariants: a transaction that was aborted after it wrote to the log has one row. The row is written with the marker
//! that ends the transaction, and deleted with the marker at the latest, but not before the transaction's records. Rows
//! are ordered by the offset of the marker. The newest are also in memory: all whose marker is in the tail cache.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use ottla_base::ids::{Offset, ProducerId};

const ROW_VERSION: u8 = 0;
const ROW_BYTES: usize = 25;

/// A transaction that was aborted after it wrote to this log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the marker that ended it.
    pub last_offset: Offset,
    /// The first offset of the oldest transaction that was open when this one ended, or the offset after the marker. No
    /// transaction that ended later has records before it.
    pub last_stable_offset: Offset,
}

impl AbortedTransaction {
    /// The value of its row; the key holds the offset of the marker.
    pub fn encode(&self) -> Bytes {
        let mut row = BytesMut::with_capacity(ROW_BYTES);
        row.put_u8(ROW_VERSION);
        row.put_i64(self.producer_id);
        row.put_i64(self.first_offset);
        row.put_i64(self.last_stable_offset);
        row.freeze()
    }

    /// Reads the row of the transaction whose marker is at `last_offset`; `None` if it is malformed.
    pub fn decode(last_offset: Offset, row: &[u8]) -> Option<AbortedTransaction> {
        let (&version, mut rest) = row.split_first()?;
        if version != ROW_VERSION || row.len() != ROW_BYTES {
            return None;
        }
        let producer_id = rest.get_i64();
        let first_offset = rest.get_i64();
        let last_stable_offset = rest.get_i64();
        let is_sound = 0 <= first_offset && first_offset < last_offset && last_stable_offset <= last_offset + 1;
        is_sound.then_some(AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset })
    }
}

/// Collects the aborted transactions that overlap a fetch of `from..to`, out of all that end at `from` or later.
#[derive(Debug)]
pub struct AbortedSearch {
    to: Offset,
    pub found: Vec<AbortedTransaction>,
}

impl AbortedSearch {
    pub fn new(to: Offset) -> AbortedSearch {
        AbortedSearch { to, found: Vec::new() }
    }

    /// Takes the next transaction, in marker order. Returns false once no later one can overlap the fetch.
    pub fn visit(&mut self, transaction: AbortedTransaction) -> bool {
        if transaction.first_offset < self.to {
            self.found.push(transaction);
        }
        transaction.last_stable_offset < self.to
    }
}

/// The in-memory part of a log's index of aborted transactions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AbortedTransactions {
    /// The log may have rows.
    stored: bool,
    newest: VecDeque<AbortedTransaction>,
}

impl AbortedTransactions {
    /// Creates the index of a log that was just opened. `stored` is true if the log has rows on disk.
    pub fn stored(stored: bool) -> AbortedTransactions {
        AbortedTransactions { stored, newest: VecDeque::new() }
    }

    /// False if the log has no rows.
    pub fn may_be_stored(&self) -> bool {
        self.stored
    }

    /// Records that a row was written for a transaction older than all those in memory.
    pub fn note_stored(&mut self) {
        self.stored = true;
    }

    /// Adds a transaction that was just aborted, then evicts as [`AbortedTransactions::forget_before`] does.
    pub fn add(&mut self, transaction: AbortedTransaction, kept_from: Option<Offset>) {
        self.stored = true;
        self.newest.push_back(transaction);
        self.forget_before(kept_from);
    }

    /// Evicts the transactions that end before `kept_from`, or all if it is `None`. Their rows stay on disk.
    pub fn forget_before(&mut self, kept_from: Option<Offset>) {
        while self.newest.pop_front_if(|oldest| kept_from.is_none_or(|from| oldest.last_offset < from)).is_some() {}
    }

    /// Removes the transactions that end at or after `to`, after the log was truncated to that offset.
    pub fn truncate(&mut self, to: Offset) {
        while self.newest.pop_back_if(|newest| newest.last_offset >= to).is_some() {}
    }

    /// The transactions that ended at `from` or later. Complete only if the tail cache has the batch that holds `from`.
    pub fn ended_since(&self, from: Offset) -> Vec<AbortedTransaction> {
        self.newest.iter().filter(|transaction| transaction.last_offset >= from).copied().collect()
    }

    /// The transactions that overlap a fetch of `from..to`. Complete only if the tail cache has the batch that holds
    /// `from`.
    pub fn search(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        let mut search = AbortedSearch::new(to);
        let start = self.newest.partition_point(|transaction| transaction.last_offset < from);
        let _ = self.newest.range(start..).all(|&transaction| search.visit(transaction));
        search.found
    }
}
