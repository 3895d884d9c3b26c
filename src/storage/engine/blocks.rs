//! Blocks: consecutive batches of one log that are stored contiguously and unmodified in a file, and share one index
//! row.
//!
//! The key of a block's row is: 1, log u32, end offset i64. The row records which base offsets of the block are still
//! live, so a deletion inside a block changes only its row. Several blocks may share a row ([`super::block_rows`]).
//!
//! Invariants: the ranges of two rows never overlap. A block of several batches is split using the batches' own
//! headers. The row holds a checksum of the offsets, lengths and leader epochs in those headers, and the batches' CRCs
//! cover the rest. A block of one batch may hold arbitrary bytes.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::batch_rows::{BatchFrame, BatchId, id_in, id_of, log_of_id, tagged_key};
use super::value_format::ValueLocation;
use super::write::Op;
use crate::keys::{Family, Key};
use ottla_base::ids::WallMillis;

pub(super) const BLOCK_ROW: u8 = 1;
const VERSION: u8 = 1;
const ROW_BYTES: usize = 1 + 3 * 8 + ValueLocation::BYTES + 4 + 8;
/// A batch begins with its base offset, its length (counted from the end of the length field), and its leader epoch.
const FRAME_BYTES: usize = 16;
const LENGTH_END: usize = 12;

/// The maximum size of a block of several batches. Four such blocks fit into the 1 MiB that consumers request per
/// partition, and a fetch that ends in the middle of one wastes little I/O.
pub(super) const BLOCK_BYTES_MAX: u64 = 255 << 10;

/// A block, as its row describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SealedBlock {
    /// The range of live batches.
    pub ids: Range<BatchId>,
    /// The first and the last batch that are physically stored in the block.
    pub first: BatchId,
    pub last: BatchId,
    pub place: ValueLocation,
    /// The CRC-32C of the first 16 bytes of every batch.
    pub frames: u32,
    pub max_timestamp: WallMillis,
}

impl SealedBlock {
    /// A block of one batch.
    pub(super) fn of(id: BatchId, place: ValueLocation, known_frame: BatchFrame) -> SealedBlock {
        let empty = ValueLocation { length: 0, ..place };
        let mut block = SealedBlock { ids: id..id, first: id, last: id, place: empty, frames: 0, max_timestamp: -1 };
        block.push(id, place.length, known_frame);
        block
    }

    /// Appends the batch of `length` bytes that directly follows the block in the file.
    pub(super) fn push(&mut self, id: BatchId, length: u32, known_frame: BatchFrame) {
        let mut frame = [0; FRAME_BYTES];
        frame[..8].copy_from_slice(&(id as u64).to_be_bytes());
        frame[8..LENGTH_END].copy_from_slice(&length.wrapping_sub(LENGTH_END as u32).to_be_bytes());
        frame[LENGTH_END..].copy_from_slice(&known_frame.leader_epoch.to_be_bytes());
        self.frames = crc32c::crc32c_append(self.frames, &frame);
        self.last = id;
        self.ids.end = id + 1;
        self.place.length += length;
        self.max_timestamp = self.max_timestamp.max(known_frame.max_timestamp);
    }

    pub(super) fn key(&self) -> Key {
        tagged_key(BLOCK_ROW, self.ids.end)
    }

    /// True if all of the block's batches are live.
    pub(super) fn is_whole(&self) -> bool {
        self.ids == (self.first..self.last + 1)
    }

    /// The number of live bytes. For a partly deleted block, it is estimated from the live share of the offsets.
    pub(super) fn live_bytes(&self) -> u64 {
        let share = u128::from(self.place.length) * (self.ids.end - self.ids.start) / (self.last + 1 - self.first);
        (share as u64).max(1)
    }

    /// The ID and byte range of each batch in the block's `bytes`; `None` if a batch header is damaged.
    pub(super) fn batches(&self, bytes: &[u8]) -> Option<Vec<(BatchId, Range<usize>)>> {
        if self.first == self.last {
            return Some(vec![(self.first, 0..bytes.len())]);
        }
        self.framed_batches(bytes)
    }

    /// Like [`SealedBlock::batches`], but without the special case for a block of one batch.
    pub(super) fn framed_batches(&self, bytes: &[u8]) -> Option<Vec<(BatchId, Range<usize>)>> {
        let mut batches = Vec::new();
        let mut at = 0;
        let mut frames = Vec::new();
        while at < bytes.len() {
            let mut frame = bytes.get(at..at + FRAME_BYTES)?;
            frames.extend_from_slice(frame);
            let id = id_in(log_of_id(self.first), frame.get_u64());
            let end = at + LENGTH_END + frame.get_u32() as usize;
            batches.push((id, at..end));
            at = end;
        }
        (at == bytes.len() && ottla_records::checksum::of(&frames) == self.frames).then_some(batches)
    }

    pub(super) fn put(&self) -> Op {
        let mut row = Vec::with_capacity(ROW_BYTES);
        row.put_u8(VERSION);
        [self.ids.start, self.first, self.last].into_iter().for_each(|id| row.put_u64(id as u64));
        self.place.put(&mut row);
        row.put_u32(self.frames);
        row.put_i64(self.max_timestamp);
        Op::Put(Family::Blocks, self.key(), Bytes::from(row))
    }

    /// Reads a row; `None` if it is malformed.
    pub(super) fn decode(key: &[u8], row: &[u8]) -> Option<SealedBlock> {
        let mut rest = row.strip_prefix(&[VERSION]).filter(|_| row.len() == ROW_BYTES && key.len() == 13)?;
        let end = id_of(&key[1..]);
        let [start, first, last] = [(); 3].map(|()| id_in(log_of_id(end), rest.get_u64()));
        let (place, mut rest) = rest.split_at(ValueLocation::BYTES);
        let place = ValueLocation::read(place)?;
        let frames = rest.get_u32();
        let max_timestamp = rest.get_i64();
        let is_sound = first <= start && start < end && end <= last + 1;
        is_sound.then_some(SealedBlock { ids: start..end, first, last, place, frames, max_timestamp })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(offset: u64, length: u32) -> Vec<u8> {
        [&offset.to_be_bytes()[..], &(length - 12).to_be_bytes(), &vec![7; length as usize - 12]].concat()
    }

    fn example() -> SealedBlock {
        let known_frame = |max_timestamp| BatchFrame { max_timestamp, leader_epoch: 0x0707_0707 };
        let mut block = SealedBlock::of(id_in(3, 5), ValueLocation { file: 9, at: 16, length: 20 }, known_frame(1000));
        block.push(id_in(3, 8), 30, known_frame(900));
        block
    }

    #[test]
    fn a_golden_row_reads_for_ever() {
        let Op::Put(_, key, row) = example().put() else { panic!("a put") };
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(key.as_slice()), "01000000030000000000000009");
        let frames = crc32c::crc32c(&[&framed(5, 20)[..16], &framed(8, 30)[..16]].concat());
        let offsets = "000000000000000500000000000000050000000000000008";
        assert_eq!(hex(&row), format!("01{offsets}00000009000000000000001000000032{frames:08x}00000000000003e8"));
        assert_eq!(SealedBlock::decode(key.as_slice(), &row), Some(example()));
        assert!((0..row.len()).all(|length| SealedBlock::decode(key.as_slice(), &row[..length]).is_none()));
    }

    #[test]
    fn a_changed_offset_length_or_epoch_is_noticed() {
        let bytes = [framed(5, 20), framed(8, 30)].concat();
        assert_eq!(example().batches(&bytes), Some(vec![(id_in(3, 5), 0..20), (id_in(3, 8), 20..50)]));
        for at in (0..16).chain(20..36) {
            let mut changed = bytes.clone();
            changed[at] ^= 2;
            assert_eq!(example().batches(&changed), None, "byte {at}");
        }
    }
}
