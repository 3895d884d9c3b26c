//! Salvages a damaged index: the readable rows are copied into a new index, and the unreadable key ranges are listed as
//! gaps.
//!
//! Invariant: every row is copied, or its key lies in a listed gap. A gap may also hold keys that never existed.

use std::path::Path;

use super::disk::{Disk, KernelDisk, OpenMode};
use super::rocks::{FAMILIES, RocksRows};
use super::row_changes::RowChange;
use super::rows::{RowStore, RowView};
use super::value_format::{self, Position, VALUES, VALUES_DIR, path_in};
use super::write::{CORRUPT, Op, StorageFailure, io_failure};
use crate::index_loss::{KEY_END, KeyGap, key_at, key_position};
use crate::keys::{self, Family};

/// The number of rows that are written in one step.
const STEP_ROWS: usize = 4096;
/// An upper bound on the bytes of commits that a running broker leaves unflushed.
const UNFLUSHED_BYTES_MAX: u64 = 1 << 30;

/// Copies the rows of the directory `records` into a new index at `to`, and adds the `known` ones. Returns the gaps.
/// `is_flushed` means that the view contains every commit of the value log.
pub(super) fn copy_rows(
    view: &dyn RowView,
    records: &Path,
    to: &Path,
    known: &[Op],
    is_flushed: bool,
) -> Result<Vec<KeyGap>, StorageFailure> {
    let rows = RocksRows::open(to)?;
    let mut gaps = Vec::new();
    for family in FAMILIES {
        gaps.extend(copy_family(view, family, &rows)?);
    }
    let is_position_lost = gaps.iter().any(|gap| gap.overlaps(Family::State, (keys::position(), keys::position())));
    let position = match is_position_lost {
        true => Some(replay_start(records, if is_flushed { 0 } else { UNFLUSHED_BYTES_MAX })?.encode()),
        false => None,
    };
    rows.apply(&mut |add| {
        for op in known {
            if let Op::Put(family, key, row) = op {
                add(RowChange::Put(*family, key.as_slice(), row));
            }
        }
        position.iter().for_each(|row| add(RowChange::Put(Family::State, keys::position().as_slice(), row)));
    })?;
    rows.flush(true)?;
    rows.stop();
    Ok(gaps)
}

fn copy_family(view: &dyn RowView, family: Family, rows: &dyn RowStore) -> Result<Vec<KeyGap>, StorageFailure> {
    let mut gaps = Vec::new();
    let mut next = 0;
    while next < KEY_END {
        let mut read = Vec::new();
        let outcome = view.visit(family, (key_at(next), key_at(KEY_END)), &mut |key, row| {
            read.push((key.to_vec(), row.to_vec()));
            read.len() < STEP_ROWS
        });
        rows.apply(&mut |add| read.iter().for_each(|(key, row)| add(RowChange::Put(family, key, row))))?;
        next = read.last().map_or(next, |(key, _)| key_position(key) + 1);
        match outcome {
            Ok(()) if read.len() < STEP_ROWS => break,
            Ok(()) => {}
            Err(failure) if !is_damage(&failure) => return Err(failure),
            // The error may belong to a later row, so it is a gap only if it occurs at the very start of a scan.
            Err(_) if !read.is_empty() => {}
            Err(_) => {
                let from = next;
                next = first_readable(view, family, from);
                gaps.push(KeyGap::new(family, from..=next));
            }
        }
    }
    Ok(gaps)
}

/// Finds a key position after `failing` from which rows can be read again. It is the first such position if the damage
/// is contiguous.
fn first_readable(view: &dyn RowView, family: Family, mut failing: u128) -> u128 {
    let mut readable = KEY_END;
    while failing + 1 < readable {
        let middle = failing.midpoint(readable);
        match view.visit(family, (key_at(middle), key_at(KEY_END)), &mut |_, _| false) {
            Ok(()) => readable = middle,
            Err(_) => failing = middle,
        }
    }
    readable
}

/// A position at least `bytes` before the end of the value log, or as far back as possible without a missing file.
/// Replaying commits that the rows already contain changes nothing.
fn replay_start(records: &Path, bytes: u64) -> Result<Position, StorageFailure> {
    let folder = records.join(VALUES_DIR);
    let failed = io_failure("value log");
    let mut numbers = value_format::list(&KernelDisk, &folder, VALUES).map_err(&failed)?;
    let mut file = numbers.pop().unwrap_or(0);
    let mut behind = 0;
    // The last file may be empty, so the count begins before it.
    while behind < bytes
        && let Some(earlier) = numbers.pop_if(|earlier| *earlier + 1 == file)
    {
        let opened = KernelDisk.open(&path_in(&folder, earlier, VALUES), OpenMode::Cached);
        (file, behind) = (earlier, behind + opened.and_then(|it| it.length()).map_err(&failed)?);
    }
    Ok(Position { file, at: 0 })
}

/// True if an engine error means that stored bytes are corrupt or missing, rather than that the disk denies access.
pub(crate) fn is_damage(failure: &StorageFailure) -> bool {
    // The last two strings come from RocksDB and the operating system.
    [CORRUPT, "Corruption:", "No such file or directory"].iter().any(|sign| failure.0.contains(sign))
}
