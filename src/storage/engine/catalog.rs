//! The catalog: the rows of the `Blocks` family that describe the files that hold blocks.
//!
//! | key | value |
//! |---|---|
//! | 3, file u32 | [`FileRow`] |
//! | 4, file u32 | the ranges of batches that the file was created with: log u32, first and last base offset i64 |
//! | 5 | [`Sealing`] |
//! | 7, file u32 | empty: the value file was sealed in place for lack of bandwidth, and is waiting to be sorted |
//!
//! Invariants: the row of a sealed file is written before the file is created, and remains until the file is deleted.
//! The counters only determine when a file is examined: it is deleted only after a check of its ranges finds no block
//! that points to it.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::batch_rows::{BatchId, id_in, log_of_id};
use super::blocks::SealedBlock;
use super::rows::{RowView, visit_decoded};
use super::value_format::{FileNumber, SEALED};
use super::write::{CORRUPT, Op, StorageFailure};
use crate::keys::{Family, Key};
use ottla_base::ids::WallMillis;

const FILE_ROW: u8 = 3;
const RANGES_ROW: u8 = 4;
const SEALING_ROW: u8 = 5;
const UNSORTED_ROW: u8 = 7;
const VERSION: u8 = 1;
const RANGE_BYTES: usize = 4 + 8 + 8;

/// The counters of a file that holds blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FileRow {
    /// The total size of its batches, both live and dead.
    pub stored: u64,
    /// The sum of [`SealedBlock::live_bytes`] over the rows that point to it.
    pub live: u64,
    /// The time when a batch in the file was first deleted, or -1; and the time of the most recent deletion.
    pub dead_since_ms: WallMillis,
    pub changed_ms: WallMillis,
    /// The time by which retention is expected to have deleted all of the file's batches.
    pub expires_ms: WallMillis,
}

impl FileRow {
    /// The row of a file without blocks.
    pub(super) const EMPTY: FileRow =
        FileRow { stored: 0, live: 0, dead_since_ms: -1, changed_ms: -1, expires_ms: WallMillis::MAX };

    pub(super) fn has_garbage(&self) -> bool {
        self.live == 0 || self.dead_since_ms >= 0
    }

    pub(super) fn dead(&self) -> u64 {
        self.stored.saturating_sub(self.live)
    }

    pub(super) fn record_deletion(&mut self, now_ms: WallMillis) {
        self.changed_ms = now_ms;
        if self.dead_since_ms < 0 {
            self.dead_since_ms = now_ms.max(0);
        }
    }

    pub(super) fn put(&self, file: FileNumber) -> Op {
        let mut row = vec![VERSION];
        [self.stored, self.live].into_iter().for_each(|bytes| row.put_u64(bytes));
        [self.dead_since_ms, self.changed_ms, self.expires_ms].into_iter().for_each(|time| row.put_i64(time));
        Op::Put(Family::Blocks, key(FILE_ROW, file), Bytes::from(row))
    }

    fn decode(row: &[u8]) -> Option<FileRow> {
        let mut rest = row.strip_prefix(&[VERSION]).filter(|rest| rest.len() == 40)?;
        let stored = rest.get_u64();
        let live = rest.get_u64();
        let [dead_since_ms, changed_ms, expires_ms] = [(); 3].map(|()| rest.get_i64());
        Some(FileRow { stored, live, dead_since_ms, changed_ms, expires_ms })
    }

    pub(super) fn read(view: &dyn RowView, file: FileNumber) -> Result<FileRow, StorageFailure> {
        FileRow::find(view, file)?.ok_or_else(|| malformed("row", file))
    }

    /// Looks up the row of `file`; `None` if it has none.
    pub(super) fn find(view: &dyn RowView, file: FileNumber) -> Result<Option<FileRow>, StorageFailure> {
        let row = view.value(Family::Blocks, &key(FILE_ROW, file))?;
        row.map(|row| FileRow::decode(&row).ok_or_else(|| malformed("row", file))).transpose()
    }
}

/// The progress of sealing in a data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sealing {
    pub next_file: FileNumber,
    /// True if no batch remains inline in a row or in a value file of storage format 1.
    pub is_converted: bool,
}

impl Default for Sealing {
    /// The progress in a directory of storage format 1.
    fn default() -> Sealing {
        Sealing::first(false)
    }
}

impl Sealing {
    pub(super) fn first(is_converted: bool) -> Sealing {
        Sealing { next_file: SEALED + 1, is_converted }
    }

    pub(super) fn put(&self) -> Op {
        let row = [&[VERSION, self.is_converted.into()][..], &self.next_file.to_be_bytes()].concat();
        Op::Put(Family::Blocks, Key::of(&[&[SEALING_ROW]]), Bytes::from(row))
    }

    /// Reads the stored row. If there is none, the directory uses storage format 1.
    pub(super) fn read(view: &dyn RowView) -> Result<Sealing, StorageFailure> {
        match view.value(Family::Blocks, &Key::of(&[&[SEALING_ROW]]))?.as_deref() {
            None => Ok(Sealing::default()),
            Some(&[VERSION, converted, a, b, c, d]) => {
                Ok(Sealing { next_file: u32::from_be_bytes([a, b, c, d]), is_converted: converted == 1 })
            }
            Some(_) => {
                Err(StorageFailure("the RocksDB index is damaged: the storage maintenance state is malformed".into()))
            }
        }
    }
}

fn key(tag: u8, file: FileNumber) -> Key {
    Key::of(&[&[tag], &file.to_be_bytes()])
}

fn malformed(what: &str, file: FileNumber) -> StorageFailure {
    StorageFailure(format!("{CORRUPT} the {what} of file {} is missing or malformed", file & !SEALED))
}

/// Visits the row of every file, in order.
pub(super) fn visit_files(
    view: &dyn RowView,
    mut visit: impl FnMut(FileNumber, FileRow),
) -> Result<(), StorageFailure> {
    let keys = (Key::of(&[&[FILE_ROW]]), Key::of(&[&[FILE_ROW + 1]]));
    let decode = |key: &[u8], row: &[u8]| Some((u32::from_be_bytes(key[1..].try_into().ok()?), FileRow::decode(row)?));
    visit_decoded(view, Family::Blocks, keys, decode, |(file, row)| {
        visit(file, row);
        true
    })
}

/// Builds the row that records which log ranges the `blocks` of a new file cover. The blocks of each log must be
/// adjacent and in order.
pub(super) fn put_ranges(file: FileNumber, blocks: &[SealedBlock]) -> Op {
    let mut row = vec![VERSION];
    for of_log in blocks.chunk_by(|one, next| log_of_id(one.first) == log_of_id(next.first)) {
        row.put_u32(log_of_id(of_log[0].first));
        row.put_u64(of_log[0].first as u64);
        row.put_u64(of_log[of_log.len() - 1].last as u64);
    }
    Op::Put(Family::Blocks, key(RANGES_ROW, file), Bytes::from(row))
}

/// The ranges in which blocks may point to `file`.
pub(super) fn ranges_of(view: &dyn RowView, file: FileNumber) -> Result<Vec<Range<BatchId>>, StorageFailure> {
    let Some(row) = view.value(Family::Blocks, &key(RANGES_ROW, file))? else { return Ok(Vec::new()) };
    let ranges = row.strip_prefix(&[VERSION]).filter(|rest| rest.len() % RANGE_BYTES == 0);
    let decode = |mut range: &[u8]| {
        let log = range.get_u32();
        id_in(log, range.get_u64())..id_in(log, range.get_u64()) + 1
    };
    Ok(ranges.ok_or_else(|| malformed("range list", file))?.chunks(RANGE_BYTES).map(decode).collect())
}

/// Visits each sealed file in order, with the number of logs that it was created with.
pub(super) fn visit_log_counts(
    view: &dyn RowView,
    visit: &mut dyn FnMut(FileNumber, u64),
) -> Result<(), StorageFailure> {
    visit_numbered(view, RANGES_ROW, SEALED, &mut |file, row| visit(file, (row.len() / RANGE_BYTES) as u64))
}

/// Marks a value file as unsorted. This row belongs to storage format 4.
pub(super) fn put_unsorted(file: FileNumber) -> Op {
    Op::Put(Family::Blocks, key(UNSORTED_ROW, file), Bytes::new())
}

pub(super) fn visit_unsorted(view: &dyn RowView, visit: &mut dyn FnMut(FileNumber)) -> Result<(), StorageFailure> {
    visit_numbered(view, UNSORTED_ROW, 0, &mut |file, _| visit(file))
}

fn visit_numbered(
    view: &dyn RowView,
    tag: u8,
    first: FileNumber,
    visit: &mut dyn FnMut(FileNumber, &[u8]),
) -> Result<(), StorageFailure> {
    view.visit(Family::Blocks, (key(tag, first), Key::of(&[&[tag + 1]])), &mut |key, row| {
        key[1..].try_into().into_iter().for_each(|file| visit(u32::from_be_bytes(file), row));
        true
    })
}

/// Deletes the rows of a file.
pub(super) fn delete_file(file: FileNumber) -> impl Iterator<Item = Op> {
    let tags = [FILE_ROW, RANGES_ROW].into_iter().chain((file & SEALED == 0).then_some(UNSORTED_ROW));
    tags.map(move |tag| Op::Delete(Family::Blocks, key(tag, file)))
}
