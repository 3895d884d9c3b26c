//! Rows that are committed to the value log but not yet inserted into RocksDB's memtables.
//!
//! Nearly every append overwrites its log's state row, and the batch rows of one log arrive in key order. Buffering
//! them briefly has two gains: a state row is inserted once for many commits, and batch rows are inserted sorted, which
//! is the fast case of RocksDB's skip list.
//!
//! Invariants: the buffer holds all rows of all commits since it was last applied, and the position of the newest
//! commit. It is applied atomically, so RocksDB always holds the rows of all commits up to one position. Only puts are
//! buffered: the buffer is applied before a commit that deletes or reads a row. A crash loses nothing, because buffered
//! rows are in the value log.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use foldhash::fast::RandomState;

use super::row_changes::{RowChange, RowChanges};
use super::value_format::{Position, ValuePlace};
use super::values::NewValue;
use super::write::{Op, StorageFailure, Write};
use crate::keys::{self, Family, Key};

/// Batches shorter than this stay in their row.
const VALUE_BYTES_MIN: usize = 512;
/// Tag of a row that holds its batch.
pub(super) const INLINE: u8 = 0;
/// Tag of a row that holds the place of its batch in the value log.
const PLACED: u8 = 1;
/// The buffer is applied at this many batch rows, or bytes of all rows. That bounds the stall for the lane or reader
/// that applies it.
const WAITING_BATCHES_MAX: usize = 1024;
const WAITING_BYTES_MAX: usize = 1 << 20;

/// The buffer of rows that are not yet in the memtables.
#[derive(Default)]
pub(super) struct PendingRows {
    state: HashMap<Key, Bytes, RandomState>,
    batches: Vec<(Key, StoredBatch)>,
    bytes: usize,
    /// The position of the newest commit; `None` if the buffer is empty.
    position: Option<Position>,
}

impl PendingRows {
    /// Moves the rows of `group`, a commit of puts that was written at `position`, into the buffer.
    pub(super) fn add(&mut self, group: &mut [Write], position: Position) {
        let mut places = Places::from(position);
        for op in group.iter_mut().flat_map(|write| &mut write.ops) {
            match op {
                Op::Put(Family::State, key, value) => {
                    self.bytes += value.len();
                    self.state.insert(*key, std::mem::take(value));
                }
                Op::Put(Family::Batches, key, value) | Op::PutChecked(key, value) => {
                    let row = match places.next(value.len()) {
                        Some(place) => StoredBatch::At(place),
                        None => StoredBatch::Inline(value.clone()),
                    };
                    self.bytes += if matches!(row, StoredBatch::At(_)) { ValuePlace::BYTES } else { value.len() };
                    self.batches.push((*key, row));
                }
                Op::Delete(..) | Op::DeleteRange(..) | Op::Move(..) | Op::Repoint(..) => {
                    unreachable!("not of a group of puts")
                }
            }
        }
        self.position = Some(position);
    }

    /// True if the buffer must be applied.
    pub(super) fn is_full(&self) -> bool {
        self.batches.len() >= WAITING_BATCHES_MAX || self.bytes >= WAITING_BYTES_MAX
    }

    /// True if the buffer is worth applying while the lane is idle.
    pub(super) fn is_worth_applying(&self) -> bool {
        self.batches.len() >= WAITING_BATCHES_MAX / 4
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
        let mut inline = [INLINE; VALUE_BYTES_MIN];
        for (key, row) in &self.batches {
            match row {
                StoredBatch::At(place) => put(Family::Batches, key, &placed_row(*place)),
                StoredBatch::Inline(batch) => {
                    inline[1..=batch.len()].copy_from_slice(batch);
                    put(Family::Batches, key, &inline[..=batch.len()]);
                }
            }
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

/// True if no operation of the commit deletes or reads a row.
pub(super) fn is_puts(group: &[Write]) -> bool {
    let mut ops = group.iter().flat_map(|write| &write.ops);
    ops.all(|op| matches!(op, Op::Put(..) | Op::PutChecked(..)))
}

/// Assigns consecutive places in the value log to the values of a commit.
struct Places {
    position: Position,
    at: u64,
}

impl Places {
    fn from(position: Position) -> Places {
        Places { position, at: position.first_value() }
    }

    /// The place of a batch of `bytes` bytes, if it does not stay in its row.
    fn next(&mut self, bytes: usize) -> Option<ValuePlace> {
        if bytes < VALUE_BYTES_MIN {
            return None;
        }
        let place = ValuePlace { file: self.position.file, at: self.at, length: bytes as u32 };
        self.at += bytes as u64;
        Some(place)
    }
}

/// The lookup that a commit needs in order to move batches.
pub(super) trait LiveBatches {
    /// True if the row of `key` points to `place`.
    fn points_to(&self, key: &Key, place: ValuePlace) -> Result<bool, StorageFailure>;
}

/// The values and the encoded row changes of a commit that will be written at `position`.
pub(super) fn compose<'a>(
    position: Position,
    group: &'a [Write],
    there: &dyn LiveBatches,
) -> Result<(Vec<NewValue<'a>>, Vec<u8>), StorageFailure> {
    let mut places = Places::from(position);
    let mut values = Vec::with_capacity(group.len());
    let mut rows = RowChanges::with_capacity(group.len() * 256);
    let mut put_batch = |rows: &mut RowChanges, key: &Key, value: NewValue<'a>| match places.next(value.bytes.len()) {
        Some(place) => {
            rows.put(Family::Batches, key.as_slice(), &[&placed_row(place)]);
            values.push(value);
        }
        None => rows.put(Family::Batches, key.as_slice(), &[&[INLINE], &value.bytes]),
    };
    let mut touched = Touched::in_group(group);
    for (op, superseded) in latest(group) {
        match op {
            _ if superseded => {}
            Op::Put(Family::Batches, key, value) => put_batch(&mut rows, key, NewValue::unchecked(value)),
            Op::PutChecked(key, batch) => put_batch(&mut rows, key, NewValue::checked(batch)),
            Op::Put(family, key, value) => rows.put(*family, key.as_slice(), &[value]),
            Op::Delete(family, key) => rows.delete(*family, key.as_slice()),
            Op::DeleteRange(family, from, to) => rows.delete_range(*family, from.as_slice(), to.as_slice()),
            // The commit has already changed this row, and a lookup would return its old version.
            Op::Move(key, ..) | Op::Repoint(key, ..) if touched.has(key) => {}
            Op::Move(key, from, _) | Op::Repoint(key, from, _) if !there.points_to(key, *from)? => {}
            Op::Move(key, _, batch) => put_batch(&mut rows, key, NewValue::unchecked(batch)),
            Op::Repoint(key, _, to) => rows.put(Family::Batches, key.as_slice(), &[&placed_row(*to)]),
        }
        touched.note(op);
    }
    rows.put(Family::State, keys::position().as_slice(), &[&position.encode()]);
    Ok((values, rows.finish()))
}

/// The batches that a commit has put, deleted or moved so far; tracked only if it contains moves. A later move of such
/// a batch in the same commit is stale and must be skipped.
#[derive(Default)]
struct Touched<'a> {
    wanted: bool,
    keys: HashSet<&'a Key>,
    ranges: Vec<(&'a Key, &'a Key)>,
}

impl<'a> Touched<'a> {
    fn in_group(group: &[Write]) -> Touched<'a> {
        let wanted = group.iter().flat_map(|write| &write.ops).any(|op| matches!(op, Op::Move(..) | Op::Repoint(..)));
        Touched { wanted, ..Touched::default() }
    }

    fn note(&mut self, op: &'a Op) {
        match op {
            _ if !self.wanted => {}
            Op::Put(Family::Batches, key, _)
            | Op::PutChecked(key, _)
            | Op::Delete(Family::Batches, key)
            | Op::Move(key, ..)
            | Op::Repoint(key, ..) => {
                self.keys.insert(key);
            }
            Op::DeleteRange(Family::Batches, from, to) => self.ranges.push((from, to)),
            Op::Put(..) | Op::Delete(..) | Op::DeleteRange(..) => {}
        }
    }

    fn has(&self, key: &Key) -> bool {
        self.keys.contains(key) || self.ranges.iter().any(|(from, to)| (*from..*to).contains(&key))
    }
}

/// The operations of `group`, each with whether a later one overwrites the same state row. A partition that appends
/// several times in one commit thus writes its state once.
fn latest(group: &[Write]) -> impl Iterator<Item = (&Op, bool)> {
    let ops = || group.iter().flat_map(|write| &write.ops);
    let mut last: HashMap<&Key, usize, RandomState> = HashMap::default();
    // Commits with deletions are rare and are not deduplicated, to keep the order of puts and deletions.
    if group.len() > 1 && is_puts(group) {
        last.reserve(2 * group.len());
        last.extend(ops().enumerate().filter_map(|(index, op)| match op {
            Op::Put(Family::State, key, _) => Some((key, index)),
            _ => None,
        }));
    }
    ops().enumerate().map(move |(index, op)| match op {
        Op::Put(Family::State, key, _) => (op, last.get(key).is_some_and(|&last| last != index)),
        _ => (op, false),
    })
}

fn placed_row(place: ValuePlace) -> [u8; 1 + ValuePlace::BYTES] {
    let mut row = [PLACED; 1 + ValuePlace::BYTES];
    place.put(&mut &mut row[1..]);
    row
}

/// What a row of a batch holds.
#[derive(Clone)]
pub(super) enum StoredBatch {
    Inline(Bytes),
    At(ValuePlace),
}

impl StoredBatch {
    pub(super) fn of(row: &[u8]) -> Result<StoredBatch, StorageFailure> {
        match row.split_first() {
            Some((&INLINE, batch)) => Ok(StoredBatch::Inline(Bytes::copy_from_slice(batch))),
            Some((&PLACED, place)) => ValuePlace::read(place)
                .map(StoredBatch::At)
                .ok_or_else(|| StorageFailure("malformed place of a batch".into())),
            _ => Err(StorageFailure("malformed row of a batch".into())),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            StoredBatch::Inline(batch) => batch.len(),
            StoredBatch::At(place) => place.length as usize,
        }
    }
}

/// The place that a row points to, if any.
pub(super) fn place_of(row: &[u8]) -> Option<ValuePlace> {
    row.strip_prefix(&[PLACED]).and_then(ValuePlace::read)
}

#[cfg(test)]
mod tests {
    use super::super::row_changes::{self, RowChange};
    use super::*;

    const MOVED: Bytes = Bytes::from_static(&[9; VALUE_BYTES_MIN]);

    /// A stub in which every row points to the expected place.
    struct Living;

    impl LiveBatches for Living {
        fn points_to(&self, _: &Key, _: ValuePlace) -> Result<bool, StorageFailure> {
            Ok(true)
        }
    }

    /// The last effect of a commit on the row of `key`: `Some(true)` for a put. Moves always find their row unchanged.
    fn last_of(ops: Vec<Op>, key: &Key) -> Option<bool> {
        let group = [Write { ops, ..Write::default() }];
        let (_, rows) = compose(Position { file: 2, at: 16 }, &group, &Living).unwrap();
        let of_key = |change: &RowChange<'_>| match change {
            RowChange::Put(Family::Batches, put, _) if *put == key.as_slice() => Some(true),
            RowChange::Delete(Family::Batches, deleted) if *deleted == key.as_slice() => Some(false),
            RowChange::DeleteRange(Family::Batches, from, to) if (*from..*to).contains(&key.as_slice()) => Some(false),
            _ => None,
        };
        row_changes::read(&rows).unwrap().iter().filter_map(of_key).next_back()
    }

    #[test]
    fn what_its_group_has_deleted_or_written_anew_is_not_moved() {
        let key = keys::batch(1, 5);
        let from = ValuePlace { file: 1, at: 16, length: VALUE_BYTES_MIN as u32 };
        let delete = Op::Delete(Family::Batches, key);
        let delete_range = Op::DeleteRange(Family::Batches, keys::batch(1, 0), keys::batch(1, 9));
        let to = ValuePlace { file: 3, ..from };
        for moved in [Op::Move(key, from, MOVED), Op::Repoint(key, from, to)] {
            assert_eq!(last_of(vec![moved.clone()], &key), Some(true));
            assert_eq!(last_of(vec![delete.clone(), moved.clone()], &key), Some(false));
            assert_eq!(last_of(vec![delete_range.clone(), moved.clone()], &key), Some(false));
            assert_eq!(last_of(vec![moved, delete_range.clone()], &key), Some(false));
        }
        let elsewhere = keys::batch(1, 9);
        assert_eq!(last_of(vec![delete_range, Op::Move(elsewhere, from, MOVED)], &elsewhere), Some(true));
    }

    #[test]
    fn a_batch_that_its_group_has_put_stays_as_it_was_put() {
        let (key, anew) = (keys::batch(1, 5), Bytes::from(vec![1; VALUE_BYTES_MIN]));
        let from = ValuePlace { file: 1, at: 16, length: VALUE_BYTES_MIN as u32 };
        let group =
            [Write { ops: vec![Op::Put(Family::Batches, key, anew), Op::Move(key, from, MOVED)], ..Write::default() }];
        let (values, _) = compose(Position { file: 2, at: 16 }, &group, &Living).unwrap();
        assert_eq!(values.len(), 1);
        assert_eq!(values[0].bytes[0], 1);
    }
}
