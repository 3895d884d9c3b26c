//! Uses the data files to restore the batch and block rows that a damaged index has lost, and then restores the
//! catalog.
//!
//! A sealed file contains a table of its blocks, and a value file contains the rows of its commits. Neither records
//! which batches were deleted or replaced later.
//!
//! Invariant: a restored row never overlaps a surviving or a newer one. It may still be obsolete, so every log with
//! restored rows must be compared with its chunks before it is read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use super::batch_rows::{BatchFrame, BatchId, BatchRow, ID_END, key_of};
use super::block_rows::{visit_block_rows, visit_blocks};
use super::blocks::SealedBlock;
use super::catalog::{self, FileRow, Sealing};
use super::disk::OpenMode;
use super::groups::StoredFile;
use super::range_tombstones::uncovered_ranges;
use super::row_changes::{self, RowChange};
use super::rows::{RowView, visit_decoded};
use super::sealed_file::read_table;
use super::store::Store;
use super::value_format::{FileNumber, SEALED, directory_of};
use super::write::{StorageFailure, Write, io_failure};
use crate::keys::Family;

/// Non-overlapping ranges of batches, as a map from start to end.
#[derive(Default)]
struct Coverage(BTreeMap<BatchId, BatchId>);

/// The usage of each file according to the rows.
#[derive(Default)]
struct FileUsage {
    /// The live bytes of the blocks that have survived.
    live: BTreeMap<FileNumber, u64>,
    restored: BTreeMap<FileNumber, Vec<SealedBlock>>,
    /// The files that rows of unsealed batches point to.
    unsealed: BTreeSet<FileNumber>,
    rows: BTreeMap<FileNumber, FileRow>,
    /// The ranges that rows cover, tracked only within the gaps.
    covered: Coverage,
}

impl Coverage {
    /// Adds the parts of `ids` that are not covered yet, and returns them.
    fn add(&mut self, ids: Range<BatchId>) -> Vec<Range<BatchId>> {
        let earlier = self.0.range(..ids.end).rev().take_while(|(_, end)| **end > ids.start);
        let mut overlapping: Vec<_> = earlier.map(|(start, end)| *start..*end).collect();
        overlapping.reverse();
        let parts = uncovered_ranges(ids, &overlapping);
        parts.iter().for_each(|part| _ = self.0.insert(part.start, part.end));
        parts
    }
}

impl FileUsage {
    fn read(view: &dyn RowView, gaps: &[Range<BatchId>]) -> Result<FileUsage, StorageFailure> {
        let mut found = FileUsage::default();
        visit_block_rows(view, &(0..ID_END), &mut |row| {
            within(&row.ids(), gaps).into_iter().for_each(|ids| _ = found.covered.add(ids));
            *found.live.entry(row.file()).or_default() += row.live_bytes();
            true
        })?;
        visit_decoded(view, Family::Batches, (key_of(0), key_of(ID_END)), BatchRow::decode, |(id, row)| {
            within(&(id..id + 1), gaps).into_iter().for_each(|ids| _ = found.covered.add(ids));
            found.unsealed.extend(row.place().map(|place| place.file));
            true
        })?;
        catalog::visit_files(view, |file, row| _ = found.rows.insert(file, row))?;
        Ok(found)
    }

    fn live_bytes(&self, file: FileNumber) -> u64 {
        let restored = self.restored.get(&file).into_iter().flatten().map(SealedBlock::live_bytes);
        restored.chain(self.live.get(&file).copied()).sum()
    }
}

/// Builds the write that restores the rows of the blocks and unsealed batches in these ranges, and then the catalog.
/// Also returns the progress of sealing.
pub(super) fn restore_rows(
    store: &Store,
    of_blocks: &[Range<BatchId>],
    of_batches: &[Range<BatchId>],
) -> Result<(Write, Sealing), StorageFailure> {
    let mut found = FileUsage::read(&*store.view()?, &[of_blocks, of_batches].concat())?;
    let mut write = Write::new();
    let listed = store.files.list().map_err(io_failure("list the data files"))?;
    let last = store.values.end().file;
    let holds_blocks = |found: &FileUsage, file| found.rows.contains_key(&file) || found.live.contains_key(&file);
    // Newest first: unsealed batches, then the files with blocks.
    for &file in listed.iter().rev().filter(|file| !of_batches.is_empty() && *file & SEALED == 0) {
        if holds_blocks(&found, file) {
            continue;
        }
        for block in stored_blocks(store, file).into_iter().filter(|it| !within(&it.ids, of_batches).is_empty()) {
            let opened = store.files.open_direct(file);
            let read =
                opened.and_then(|it| super::direct::read_exact(&*it, block.place.at, block.place.length as usize));
            if let Some(batch) = read.ok().filter(|_| !found.covered.add(block.ids.clone()).is_empty()) {
                write.put(Family::Batches, key_of(block.first), batch.to_vec().into());
            }
        }
    }
    for file in newest_first(store, &listed).into_iter().filter(|_| !of_blocks.is_empty()) {
        let is_complete = found.rows.get(&file).is_some_and(|row| row.live == found.live_bytes(file));
        if is_complete || (file & SEALED == 0 && (file >= last || found.unsealed.contains(&file))) {
            continue;
        }
        for block in stored_blocks(store, file) {
            for ids in within(&block.ids, of_blocks).into_iter().flat_map(|ids| found.covered.add(ids)) {
                let restored = SealedBlock { ids, ..block.clone() };
                write.ops.push(restored.put());
                found.restored.entry(file).or_default().push(restored);
            }
        }
    }
    let sealing = restore_catalog(store, found, &listed, &mut write)?;
    Ok((write, sealing))
}

/// Sorts `files`, which must be in ascending order, by age, newest first. Value files and sealed files are numbered
/// separately, so only their modification times show how the two sequences interleave. A wrong time cannot change the
/// order within a sequence.
pub(super) fn newest_first(store: &Store, files: &[FileNumber]) -> Vec<FileNumber> {
    let mut aged = Vec::new();
    let mut latest = [Duration::MAX; 2];
    for &file in files.iter().rev() {
        let modified = fs::metadata(store.files.path(file)).and_then(|it| it.modified()).ok();
        let time = &mut latest[usize::from(file & SEALED != 0)];
        *time = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).map_or(*time, |own| own.min(*time));
        aged.push((*time, file));
    }
    aged.sort_unstable();
    aged.into_iter().rev().map(|(_, file)| file).collect()
}

/// The parts of `ids` that lie in `gaps`.
fn within(ids: &Range<BatchId>, gaps: &[Range<BatchId>]) -> Vec<Range<BatchId>> {
    gaps.iter().map(|gap| gap.start.max(ids.start)..gap.end.min(ids.end)).filter(|part| !part.is_empty()).collect()
}

/// All blocks that were ever written to a file, newest first. Each batch of a value file is treated as one block.
fn stored_blocks(store: &Store, number: FileNumber) -> Vec<SealedBlock> {
    let files = &store.files;
    let mut blocks = Vec::new();
    let mut read = || -> io::Result<()> {
        if number & SEALED != 0 {
            let table = read_table(&*files.disk.open(&files.path(number), OpenMode::Cached)?, number, &|_| {})?;
            blocks.extend(table.into_iter().flatten().map(|(block, _)| block));
            return Ok(());
        }
        let file = StoredFile::open(&*files.disk, &directory_of(files.folder(), number), number)?;
        let walked = file.walk(0, true, &mut |_, rows| {
            for change in row_changes::read(rows).unwrap_or_default() {
                if let RowChange::Put(Family::Batches, key, row) = change
                    && let Some((id, BatchRow::At(place, frame))) = BatchRow::decode(key, row)
                {
                    blocks.push(SealedBlock::of(id, place, frame.unwrap_or(BatchFrame::UNKNOWN)));
                }
            }
            Ok(())
        });
        walked.map(drop)
    };
    if let Err(error) = read() {
        tracing::warn!(file = %files.path(number).display(), %error, "cannot restore index entries from a data file");
    }
    blocks.reverse();
    blocks
}

/// Recomputes the counters and ranges of every file that holds blocks, and of every sealed file, from its blocks.
fn restore_catalog(
    store: &Store,
    mut found: FileUsage,
    listed: &[FileNumber],
    write: &mut Write,
) -> Result<Sealing, StorageFailure> {
    let sealed = listed.iter().filter(|file| *file & SEALED != 0);
    let used = found.rows.keys().chain(found.live.keys()).chain(found.restored.keys());
    let files: BTreeSet<FileNumber> = used.chain(sealed).copied().collect();
    let view = store.view()?;
    let mut changed = BTreeMap::new();
    let mut sealing = Sealing::read(&*view)?;
    // Only the blocks of the files that have changed are held in memory.
    for file in files {
        let live = found.live_bytes(file);
        let is_intact = found.rows.get(&file).is_some_and(|row| row.live == live)
            && (live == 0 || !catalog::ranges_of(&*view, file)?.is_empty());
        if !is_intact {
            changed.insert(file, (live, found.restored.remove(&file).unwrap_or_default()));
        }
        sealing.next_file = sealing.next_file.max(file + 1);
    }
    visit_blocks(&*view, &(0..ID_END), |block| {
        if let Some((_, blocks)) = changed.get_mut(&block.place.file) {
            blocks.push(block);
        }
        true
    })?;
    for (file, (live, mut blocks)) in changed {
        let length = || store.files.open_direct(file).and_then(|it| it.length()).unwrap_or(0);
        let old = found.rows.get(&file).copied().unwrap_or_else(|| FileRow { stored: length(), ..FileRow::EMPTY });
        let mut row = FileRow { live, stored: old.stored.max(live), ..old };
        if live < row.stored {
            row.record_deletion(store.files.env().wall_ms());
        }
        blocks.sort_by_key(|block| block.ids.start);
        // The ranges are built from the first and the last batch of each log, and a partial block still lists its
        // deleted batches there.
        blocks.iter_mut().for_each(|block| (block.first, block.last) = (block.ids.start, block.ids.end - 1));
        write.ops.extend([row.put(file), catalog::put_ranges(file, &blocks)]);
    }
    write.ops.push(sealing.put());
    Ok(sealing)
}
