//! The row changes of a commit, and the buffer of rows that are in the value log but not yet in RocksDB's memtables.
//!
//! Nearly every append overwrites its log's state row, and the batch rows of one log arrive in key order. Buffering
//! them briefly has two gains: a state row is inserted once for many commits, and batch rows are inserted sorted, which
//! is the fast case of RocksDB's skip list.
//!
//! Invariants: the buffer holds all rows of all commits since it was last applied, and the position of the newest
//! commit. It is applied atomically, so RocksDB always holds the rows of all commits up to one position. Only appends
//! are buffered: the buffer is applied before any other commit. A crash loses nothing, because buffered rows are in the
//! value log.

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::RandomState;

use super::batch_rows::{BatchFrame, BatchRow, id_of, log_of_id};
use super::row_changes::{RowChange, RowChanges};
use super::value_format::{Position, ValueLocation};
use super::values::NewValue;
use super::write::{Op, Write};
use crate::keys::{self, Family, Key};

/// The buffer is applied once it holds this many batch rows, or this many bytes of state rows. That bounds the stall
/// for the writer or reader that applies it.
const PENDING_BATCHES_MAX: usize = 1024;
const PENDING_BYTES_MAX: usize = 1 << 20;

/// The rows of the batches of a commit, in the order of its operations.
pub(super) type NewBatchRows = Vec<(Key, BatchRow)>;

/// The buffer of rows that are not yet in the memtables.
#[derive(Default)]
pub(super) struct PendingRows {
    state: HashMap<Key, Bytes, RandomState>,
    batches: NewBatchRows,
    bytes: usize,
    /// The position of the newest commit; `None` if the buffer is empty.
    position: Option<Position>,
}

impl PendingRows {
    /// Moves the rows of `writes`, a commit of appends that was written at `position`, into the buffer.
    pub(super) fn add(&mut self, writes: &mut [Write], batches: &mut NewBatchRows, position: Position) {
        for op in writes.iter_mut().flat_map(|write| &mut write.ops) {
            if let Op::Put(Family::State, key, value) = op {
                self.bytes += value.len();
                self.state.insert(*key, std::mem::take(value));
            }
        }
        self.batches.append(batches);
        self.position = Some(position);
    }

    /// True if the buffer must be applied.
    pub(super) fn is_full(&self) -> bool {
        self.batches.len() >= PENDING_BATCHES_MAX || self.bytes >= PENDING_BYTES_MAX
    }

    /// True if the buffer is worth applying while the write queue is idle.
    pub(super) fn is_worth_applying(&self) -> bool {
        self.batches.len() >= PENDING_BATCHES_MAX / 4
    }

    /// True if the buffer is empty.
    pub(super) fn is_empty(&self) -> bool {
        self.position.is_none()
    }

    /// Visits every buffered row. The rows stay buffered until [`PendingRows::clear`].
    pub(super) fn visit(&mut self, visit: &mut dyn FnMut(RowChange<'_>)) {
        let Some(position) = self.position else { return };
        let mut put = |family, key: &Key, value: &[u8]| visit(RowChange::Put(family, key.as_slice(), value));
        // The sort is stable, so the newer of two rows with one key is applied last.
        self.batches.sort_by_key(|(key, _)| *key);
        let mut encoded = Vec::new();
        for (key, row) in &self.batches {
            row.encode(&mut encoded);
            put(Family::Batches, key, &encoded);
        }
        let mut states: Vec<(&Key, &Bytes)> = self.state.iter().collect();
        states.sort_unstable_by_key(|(key, _)| **key);
        states.into_iter().for_each(|(key, value)| put(Family::State, key, value));
        put(Family::State, &keys::position(), &position.encode());
    }

    /// Empties the buffer once its rows are in the memtables.
    pub(super) fn clear(&mut self) {
        self.state.clear();
        self.batches.clear();
        self.bytes = 0;
        self.position = None;
    }
}

/// True if a write only appends batches and puts state rows.
pub(super) fn is_append(write: &Write) -> bool {
    write.ops.iter().all(|op| matches!(op, Op::Put(Family::State, ..) | Op::PutChecked(..)))
}

/// The values, the encoded row changes and the batch rows of a commit that will be written at `position`. The values
/// are sorted by log, so that a reader of one log needs fewer reads.
pub(super) fn compose(position: Position, writes: &[Write]) -> (Vec<NewValue>, Vec<u8>, NewBatchRows) {
    let batch_of = |op: &Op| match op {
        Op::Put(Family::Batches, key, bytes) | Op::PutChecked(key, bytes) => {
            let log = log_of_id(id_of(key.as_slice()));
            let is_checked = matches!(op, Op::PutChecked(..));
            Some((*key, NewValue { log, bytes: bytes.clone(), is_checked }))
        }
        _ => None,
    };
    let mut sorted: Vec<_> = writes.iter().flat_map(|write| &write.ops).filter_map(batch_of).enumerate().collect();
    sorted.sort_by_key(|(_, (key, _))| *key);
    let mut batches = vec![(keys::position(), BatchRow::Inline(Bytes::new())); sorted.len()];
    let mut values = Vec::with_capacity(sorted.len());
    let mut at = position.first_value();
    for (index, (key, value)) in sorted {
        let place = ValueLocation { file: position.file, at, length: value.bytes.len() as u32 };
        batches[index] = (key, BatchRow::At(place, BatchFrame::of(id_of(key.as_slice()), &value.bytes)));
        at = place.end();
        values.push(value);
    }
    let mut rows = RowChanges::with_capacity(writes.len() * 256);
    let mut placed = batches.iter();
    let mut encoded = Vec::new();
    for op in latest(writes) {
        match op {
            Op::Put(Family::Batches, ..) | Op::PutChecked(..) => {
                let (key, row) = placed.next().expect("every batch was placed");
                row.encode(&mut encoded);
                rows.put(Family::Batches, key.as_slice(), &[&encoded]);
            }
            Op::Put(family, key, value) => rows.put(*family, key.as_slice(), &[value]),
            Op::Delete(family, key) => rows.delete(*family, key.as_slice()),
            Op::DeleteRange(family, from, to) => rows.delete_range(*family, from.as_slice(), to.as_slice()),
            Op::Sealed(..) | Op::Uncut(..) => unreachable!("the cuts have expanded it"),
        }
    }
    rows.put(Family::State, keys::position().as_slice(), &[&position.encode()]);
    (values, rows.finish(), batches)
}

/// The operations of a commit, omitting state row puts that a later put overwrites. A partition that appends several
/// times in one commit thus writes its state only once.
fn latest(writes: &[Write]) -> impl Iterator<Item = &Op> {
    let ops = || writes.iter().flat_map(|write| &write.ops).enumerate();
    let mut last: HashMap<&Key, usize, RandomState> = HashMap::default();
    if writes.len() > 1 {
        last.reserve(2 * writes.len());
        last.extend(ops().filter_map(|(index, op)| match op {
            Op::Put(Family::State, key, _) => Some((key, index)),
            _ => None,
        }));
    }
    ops().filter_map(move |(index, op)| match op {
        Op::Put(Family::State, key, _) if last.get(key).is_some_and(|&last| last != index) => None,
        _ => Some(op),
    })
}
