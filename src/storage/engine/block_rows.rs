//! The index rows of blocks. A plain row describes one block. A *packed* row lists consecutive blocks of one log in one
//! value file, using about 13 bytes per block, so that batches can stay where they were written
//! (`docs/internals/formats.md`).
//!
//! Invariant: a row's range extends from its first block to its last, and does not overlap the range of any other row.
//! A range tombstone between two blocks therefore splits a packed row, just as one inside a block does.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::batch_rows::{BatchId, end_of_log, id_in, id_of, keys_after, log_of_id, tagged_key};
use super::blocks::{BLOCK_ROW, SealedBlock};
use super::range_tombstones::uncovered_ranges;
use super::rows::{RowView, visit_decoded};
use super::value_format::ValueLocation;
use super::write::{Op, StorageFailure};
use crate::keys::{Family, Key};
use ottla_base::varint::{put_varint, take_varint};

const PACKED: u8 = 2;
/// Limits the size of a packed row: the whole row is decoded to access any of its blocks, and its blocks are read
/// together when they are copied.
const PACKED_BLOCKS_MAX: usize = 128;
const PACKED_BYTES_MAX: u64 = 4 << 20;

/// The blocks of one row, in order. There is at least one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct BlockRow(Vec<SealedBlock>);

/// The previous block's values, relative to which the next block of a packed row is delta-encoded.
#[derive(Default)]
struct BlockDeltaBase {
    end: u64,
    place_end: u64,
    max_timestamp: i64,
}

impl BlockRow {
    /// Builds the rows for consecutive `blocks` of one file that have no other block or batch between them.
    pub(super) fn of_run(blocks: &[SealedBlock], may_pack: bool) -> impl Iterator<Item = BlockRow> {
        let mut count = 0;
        let mut bytes = 0;
        let is_joined = move |before: &SealedBlock, _: &SealedBlock| {
            count += 1;
            bytes += u64::from(before.place.length);
            let is_joined = may_pack && count < PACKED_BLOCKS_MAX && bytes < PACKED_BYTES_MAX;
            (count, bytes) = if is_joined { (count, bytes) } else { (0, 0) };
            is_joined
        };
        blocks.chunk_by(is_joined).map(|blocks| BlockRow(blocks.to_vec()))
    }

    pub(super) fn blocks(&self) -> &[SealedBlock] {
        &self.0
    }

    pub(super) fn ids(&self) -> Range<BatchId> {
        self.0[0].ids.start..self.0[self.0.len() - 1].ids.end
    }

    pub(super) fn file(&self) -> u32 {
        self.0[0].place.file
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.0.iter().map(SealedBlock::live_bytes).sum()
    }

    pub(super) fn key(&self) -> Key {
        tagged_key(BLOCK_ROW, self.ids().end)
    }

    /// The parts of the row that remain before and after a range tombstone.
    pub(super) fn around(&self, tombstone: &Range<BatchId>) -> [Option<BlockRow>; 2] {
        let mut sides = [Vec::new(), Vec::new()];
        for block in &self.0 {
            for ids in uncovered_ranges(block.ids.clone(), std::slice::from_ref(tombstone)) {
                sides[usize::from(ids.start >= tombstone.end)].push(SealedBlock { ids, ..block.clone() });
            }
        }
        sides.map(|blocks| (!blocks.is_empty()).then_some(BlockRow(blocks)))
    }

    pub(super) fn put(&self) -> Op {
        if let [block] = &self.0[..] {
            return block.put();
        }
        let mut row = vec![PACKED];
        let mut previous = BlockDeltaBase::default();
        row.put_u32(self.file());
        self.0.iter().for_each(|block| previous.encode(block, &mut row));
        Op::Put(Family::Blocks, self.key(), Bytes::from(row))
    }

    /// Reads a row; `None` if it is malformed.
    pub(super) fn decode(key: &[u8], row: &[u8]) -> Option<BlockRow> {
        let Some(mut rest) = row.strip_prefix(&[PACKED]) else {
            return Some(BlockRow(vec![SealedBlock::decode(key, row)?]));
        };
        let end = id_of(key.get(1..).filter(|id| id.len() == 12)?);
        let file = rest.try_get_u32().ok()?;
        let mut blocks = Vec::with_capacity(rest.len() / 12);
        let mut previous = BlockDeltaBase::default();
        while !rest.is_empty() {
            blocks.push(previous.decode(log_of_id(end), file, &mut rest)?);
        }
        (blocks.last()?.ids.end == end).then_some(BlockRow(blocks))
    }
}

impl BlockDeltaBase {
    fn encode(&mut self, block: &SealedBlock, row: &mut Vec<u8>) {
        let [start, end, first, last] = [block.ids.start, block.ids.end, block.first, block.last].map(|id| id as u64);
        let has_several = first != last;
        put_varint(row, start - self.end);
        put_varint(row, u64::from(block.place.length) << 1 | u64::from(has_several));
        if has_several {
            [start - first, end - start, last - first].into_iter().for_each(|offsets| put_varint(row, offsets));
        }
        put_varint(row, zigzag(block.place.at.wrapping_sub(self.place_end) as i64));
        put_varint(row, zigzag(block.max_timestamp.wrapping_sub(self.max_timestamp)));
        row.put_u32(block.frames);
        *self = BlockDeltaBase { end, place_end: block.place.end(), max_timestamp: block.max_timestamp };
    }

    fn decode(&mut self, log: u32, file: u32, rest: &mut &[u8]) -> Option<SealedBlock> {
        let start = self.end.checked_add(varint(rest)?)?;
        let flagged_length = varint(rest)?;
        let (hidden, counted, held) = match flagged_length & 1 {
            0 => (0, 1, 0),
            _ => (varint(rest)?, varint(rest)?, varint(rest)?),
        };
        let first = start.checked_sub(hidden)?;
        let end = start.checked_add(counted)?;
        let last = first.checked_add(held).filter(|last| counted > 0 && end - 1 <= *last)?;
        let at = self.place_end.wrapping_add(unzigzag(varint(rest)?) as u64);
        let length = u32::try_from(flagged_length >> 1).ok()?;
        let max_timestamp = self.max_timestamp.wrapping_add(unzigzag(varint(rest)?));
        *self = BlockDeltaBase { end, place_end: at.checked_add(length.into())?, max_timestamp };
        let [start, end, first, last] = [start, end, first, last].map(|offset| id_in(log, offset));
        let place = ValueLocation { file, at, length };
        let frames = rest.try_get_u32().ok()?;
        Some(SealedBlock { ids: start..end, first, last, place, frames, max_timestamp })
    }
}

/// The key range of the rows whose end satisfies `ids.start < end ≤ ids.end`.
pub(super) fn keys_ending_in(ids: &Range<BatchId>) -> (Key, Key) {
    keys_after(BLOCK_ROW, ids)
}

/// Visits the rows whose ranges overlap `ids`, in order, until `visit` returns false.
pub(super) fn visit_block_rows(
    view: &dyn RowView,
    ids: &Range<BatchId>,
    visit: &mut dyn FnMut(BlockRow) -> bool,
) -> Result<(), StorageFailure> {
    let keys = keys_ending_in(&(ids.start..end_of_log(ids.end.saturating_sub(1))));
    visit_decoded(view, Family::Blocks, keys, BlockRow::decode, |row| row.ids().start < ids.end && visit(row))
}

/// Visits the blocks that overlap `ids`, in order, until `visit` returns false.
pub(super) fn visit_blocks(
    view: &dyn RowView,
    ids: &Range<BatchId>,
    mut visit: impl FnMut(SealedBlock) -> bool,
) -> Result<(), StorageFailure> {
    visit_block_rows(view, ids, &mut |row| {
        let mut blocks = row.0.into_iter().skip_while(|block| block.ids.end <= ids.start);
        blocks.all(|block| block.ids.start < ids.end && visit(block))
    })
}

/// The last block that overlaps `ids`.
pub(super) fn last_block(view: &dyn RowView, ids: &Range<BatchId>) -> Result<Option<SealedBlock>, StorageFailure> {
    let mut found = None;
    visit_block_rows(view, &(ids.end - 1..ids.end), &mut |row| found.replace(row).is_some())?;
    if found.is_none() {
        found = view.last(Family::Blocks, keys_ending_in(ids))?.and_then(|(key, row)| BlockRow::decode(&key, &row));
    }
    let last = found.and_then(|row| row.0.into_iter().rfind(|block| block.ids.start < ids.end));
    Ok(last.filter(|block| block.ids.end > ids.start))
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    take_varint(rest, 64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::engine::batch_rows::BatchFrame;

    /// Batches of 16 offsets and 16 kB, each 200 kB behind the one before.
    fn batches(count: u64) -> Vec<SealedBlock> {
        let block = |index: u64| {
            let frame = BatchFrame { max_timestamp: 1_000_000 + 5 * index as i64, leader_epoch: 7 };
            SealedBlock::of(
                id_in(3, 16 * index),
                ValueLocation { file: 9, at: 45 + 200_000 * index, length: 16_000 },
                frame,
            )
        };
        (0..count).map(block).collect()
    }

    fn stored(row: &BlockRow) -> (Key, Bytes) {
        let Op::Put(_, key, bytes) = row.put() else { panic!("a put") };
        (key, bytes)
    }

    #[test]
    fn a_golden_packed_row_reads_for_ever() {
        let mut blocks = batches(2);
        blocks[1].push(id_in(3, 20), 100, BatchFrame { max_timestamp: 0, leader_epoch: 7 });
        blocks.iter_mut().for_each(|block| block.frames = 0xaabb_ccdd);
        let (key, bytes) = stored(&BlockRow(blocks.clone()));
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(key.as_slice()), "01000000030000000000000015");
        let fields = "02 00000009  00 80fa01 5a 80897a aabbccdd  0f c9fb01 00 05 04 80bb16 0a aabbccdd";
        assert_eq!(hex(&bytes), fields.replace(' ', ""));
        assert_eq!(BlockRow::decode(key.as_slice(), &bytes), Some(BlockRow(blocks)));
        assert!((0..bytes.len()).all(|length| BlockRow::decode(key.as_slice(), &bytes[..length]).is_none()));
    }

    #[test]
    fn a_packed_batch_takes_under_14_bytes_and_needs_the_feature() {
        let sizes = |may_pack| BlockRow::of_run(&batches(300), may_pack).map(|row| row.0.len()).collect::<Vec<_>>();
        assert_eq!((sizes(true), sizes(false)), (vec![128, 128, 44], vec![1; 300]));
        assert!(stored(&BlockRow(batches(128))).1.len() < 128 * 14);
    }

    #[test]
    fn a_cut_between_two_blocks_splits_the_row() {
        let sides = BlockRow(batches(4)).around(&(id_in(3, 20)..id_in(3, 21)));
        assert_eq!(sides.map(|side| side.unwrap().ids()), [id_in(3, 0)..id_in(3, 17), id_in(3, 32)..id_in(3, 49)]);
    }

    proptest! {
        #[test]
        fn parts_of_rows_are_read_as_they_were_written(count in 1..20u64, from in 0..400u64, length in 1..100u64) {
            let mut blocks = batches(count);
            blocks.iter_mut().step_by(2).for_each(|block| block.push(block.first + 9, 100, BatchFrame::UNKNOWN));
            for side in BlockRow(blocks).around(&(id_in(3, from)..id_in(3, from + length))).into_iter().flatten() {
                let (key, bytes) = stored(&side);
                prop_assert_eq!(BlockRow::decode(key.as_slice(), &bytes), Some(side));
            }
        }

        #[test]
        fn decoding_never_panics(bytes in prop::collection::vec(prop_oneof![Just(0xff), any::<u8>()], 0..60)) {
            let _ = BlockRow::decode(tagged_key(BLOCK_ROW, 9).as_slice(), &[&[PACKED], &bytes[..]].concat());
        }
    }
}
