//! Range tombstones: ranges of batches that were deleted or overwritten, and within which blocks are no longer live.
//!
//! The write queue never reads a row. It deletes the rows of unsealed batches with a RocksDB range deletion, and stores
//! a range tombstone for the sealed ones. Storage maintenance later removes the blocks that the tombstone covers, and
//! then the tombstone itself. A tombstone's row has the key 2, log u32, end offset i64, and its start as the value.
//!
//! Invariants: range tombstones do not overlap. The row of an unsealed batch is either outside every block, or covered
//! by a range tombstone. A tombstone is kept while batches are being sealed, so it also applies to the blocks that were
//! built from older rows in the meantime.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::batch_rows::{BatchId, ID_END, end_of_log, id_of, key_of, keys_after, tagged_key};
use super::rows::{RowView, visit_decoded};
use super::write::{Op, StorageFailure};
use crate::keys::{Family, Key};
use ottla_base::sabotage;

pub(super) const TOMBSTONE_ROW: u8 = 2;
/// A range tombstone that spans several logs has its own tag, so that a search for single-log tombstones can stop at
/// the end of the log.
const WIDE_TOMBSTONE_ROW: u8 = 6;

/// The range tombstones as they will be once the write queue has committed all writes that it has dequeued. Maps the
/// end of each tombstone to its start.
#[derive(Default)]
pub(super) struct RangeTombstones(BTreeMap<BatchId, BatchId>);

impl RangeTombstones {
    pub(super) fn load(view: &dyn RowView) -> Result<RangeTombstones, StorageFailure> {
        Ok(RangeTombstones(
            stored_tombstones(view, &(0..ID_END))?
                .into_iter()
                .map(|tombstone| (tombstone.end, tombstone.start))
                .collect(),
        ))
    }

    pub(super) fn all(&self) -> Vec<Range<BatchId>> {
        self.0.iter().map(|(end, start)| *start..*end).collect()
    }

    /// The rows of all range tombstones.
    pub(super) fn rows(&self) -> Vec<Op> {
        let mut ops = Vec::new();
        self.all().into_iter().for_each(|tombstone| RangeTombstones::default().put(tombstone, &mut ops));
        ops
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Expands the operations of a write into plain row changes, including those for the range tombstones that they
    /// create and remove.
    pub(super) fn expand(&mut self, ops: Vec<Op>) -> Vec<Op> {
        let mut plain = Vec::with_capacity(ops.len() + 2);
        let ids = |from: &Key, to: &Key| id_of(from.as_slice())..id_of(to.as_slice());
        for op in ops {
            match &op {
                Op::Put(Family::Batches, key, _) | Op::Delete(Family::Batches, key) => {
                    let id = id_of(key.as_slice());
                    self.add(id..id + 1, &mut plain);
                }
                Op::DeleteRange(Family::Batches, from, to) => self.add(ids(from, to), &mut plain),
                Op::Uncut(from, to) => self.remove(&ids(from, to), &mut plain),
                Op::Sealed(from, to) => self.delete_rows(ids(from, to), &mut plain),
                _ => {}
            }
            if !matches!(op, Op::Uncut(..) | Op::Sealed(..)) {
                plain.push(op);
            }
        }
        plain
    }

    fn overlapping(&self, ids: &Range<BatchId>) -> Vec<Range<BatchId>> {
        let later = self.0.range(ids.start + 1..).map(|(end, start)| *start..*end);
        later.take_while(|tombstone| tombstone.start < ids.end).collect()
    }

    fn add(&mut self, mut ids: Range<BatchId>, ops: &mut Vec<Op>) {
        if ids.is_empty() {
            return;
        }
        // Adjacent range tombstones are merged, unless they meet at a log boundary.
        let step = |id: BatchId| BatchId::from(id as u64 != 0);
        for tombstone in self.overlapping(&(ids.start - step(ids.start)..ids.end + step(ids.end))) {
            ids = ids.start.min(tombstone.start)..ids.end.max(tombstone.end);
            self.delete(&tombstone, ops);
        }
        self.put(ids, ops);
    }

    fn remove(&mut self, ids: &Range<BatchId>, ops: &mut Vec<Op>) {
        for tombstone in self.overlapping(ids) {
            self.delete(&tombstone, ops);
            uncovered_ranges(tombstone, std::slice::from_ref(ids)).into_iter().for_each(|rest| self.put(rest, ops));
        }
    }

    /// Deletes the rows in `ids`, except where a range tombstone covers them: those rows are newer than the blocks that
    /// replace the other rows.
    fn delete_rows(&self, ids: Range<BatchId>, ops: &mut Vec<Op>) {
        let range_tombstones = if sabotage::on(sabotage::SealedOverCut) { Vec::new() } else { self.overlapping(&ids) };
        ops.extend(uncovered_ranges(ids, &range_tombstones).into_iter().map(|ids| match ids.end - ids.start {
            1 => Op::Delete(Family::Batches, key_of(ids.start)),
            _ => Op::DeleteRange(Family::Batches, key_of(ids.start), key_of(ids.end)),
        }));
    }

    fn put(&mut self, tombstone: Range<BatchId>, ops: &mut Vec<Op>) {
        self.0.insert(tombstone.end, tombstone.start);
        if !sabotage::on(sabotage::CutNotStored) {
            let start = Bytes::copy_from_slice(key_of(tombstone.start).as_slice());
            ops.push(Op::Put(Family::Blocks, tombstone_key(&tombstone), start));
        }
    }

    fn delete(&mut self, tombstone: &Range<BatchId>, ops: &mut Vec<Op>) {
        self.0.remove(&tombstone.end);
        ops.push(Op::Delete(Family::Blocks, tombstone_key(tombstone)));
    }
}

fn tombstone_key(tombstone: &Range<BatchId>) -> Key {
    tagged_key(
        if tombstone.end > end_of_log(tombstone.start) { WIDE_TOMBSTONE_ROW } else { TOMBSTONE_ROW },
        tombstone.end,
    )
}

/// The stored range tombstones that overlap `ids`, in order.
pub(super) fn stored_tombstones(
    view: &dyn RowView,
    ids: &Range<BatchId>,
) -> Result<Vec<Range<BatchId>>, StorageFailure> {
    let decode = |key: &[u8], row: &[u8]| (key.len() == 13 && row.len() == 12).then(|| id_of(row)..id_of(&key[1..]));
    let mut range_tombstones = Vec::new();
    for (tag, end) in [(TOMBSTONE_ROW, end_of_log(ids.end.saturating_sub(1))), (WIDE_TOMBSTONE_ROW, ID_END)] {
        visit_decoded(view, Family::Blocks, keys_after(tag, &(ids.start..end)), decode, |tombstone| {
            let overlaps = tombstone.start < ids.end;
            range_tombstones.extend(overlaps.then_some(tombstone));
            overlaps
        })?;
    }
    range_tombstones.sort_by_key(|tombstone| tombstone.start);
    Ok(range_tombstones)
}

/// The parts of `ids` that none of the ordered `range_tombstones` covers.
pub(super) fn uncovered_ranges(mut ids: Range<BatchId>, range_tombstones: &[Range<BatchId>]) -> Vec<Range<BatchId>> {
    let mut parts = Vec::new();
    let first = range_tombstones.partition_point(|tombstone| tombstone.end <= ids.start);
    let end = ids.end;
    for tombstone in range_tombstones[first..].iter().take_while(|tombstone| tombstone.start < end) {
        parts.push(ids.start..tombstone.start);
        ids.start = tombstone.end;
    }
    parts.push(ids);
    parts.retain(|part| !part.is_empty());
    parts
}
