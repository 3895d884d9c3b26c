//! A consistency check that compares the engine's stored counters with a full scan of its rows.

use std::collections::BTreeMap;
use std::ops::Range;

use super::batch_rows::{BatchId, ID_END, log_of_id};
use super::block_rows::visit_block_rows;
use super::catalog::{self, Sealing};
use super::plan::{PlanLimits, plan};
use super::rows::RowView;
use super::value_format::{FileNumber, SEALED};
use super::write::StorageFailure;

/// Returns every inconsistency, each with the affected file. `length_of` returns the size of a file if it exists.
pub(super) fn audit(
    view: &dyn RowView,
    length_of: &dyn Fn(FileNumber) -> Option<u64>,
) -> Result<Vec<(FileNumber, String)>, StorageFailure> {
    let mut wrong = Vec::new();
    // By file: the live bytes, the end of the last block, and the range of batches in each log.
    let mut counted: BTreeMap<FileNumber, (u64, u64, Vec<Range<BatchId>>)> = BTreeMap::new();
    let mut end = 0;
    visit_block_rows(view, &(0..ID_END), &mut |row| {
        let ids = row.ids();
        if ids.start < std::mem::replace(&mut end, ids.end) {
            wrong.push((row.file(), format!("the index has overlapping entries at {}", shown(ids.start))));
        }
        let (live, length, ranges) = counted.entry(row.file()).or_default();
        *live += row.live_bytes();
        *length = row.blocks().iter().map(|block| block.place.end()).fold(*length, u64::max);
        match ranges.last_mut().filter(|last| log_of_id(last.start) == log_of_id(ids.start)) {
            Some(last) => last.end = ids.end,
            None => ranges.push(ids),
        }
        true
    })?;
    let mut rows = Vec::new();
    catalog::visit_files(view, |file, row| rows.push((file, row)))?;
    let next_file = Sealing::read(view)?.next_file;
    for (file, row) in rows {
        let (live, length, ranges) = counted.remove(&file).unwrap_or_default();
        let mut report = |what: String| wrong.push((file, what));
        if live != row.live || (live < row.stored && !row.has_garbage()) {
            report(format!(
                "the file holds {live} bytes of live data, but the RocksDB index disagrees (entry: {row:?})"
            ));
        }
        if live > 0 && length_of(file).is_none_or(|found| found < length) {
            report(format!("the file is missing, or is shorter than the expected {length} bytes"));
        }
        let mut known = catalog::ranges_of(view, file)?;
        known.sort_by_key(|range| range.start);
        let is_known = |range: &&Range<BatchId>| {
            let before = known[..known.partition_point(|known| known.start <= range.start)].last();
            before.is_some_and(|known| range.end <= known.end)
        };
        ranges.iter().filter(|range| !is_known(range)).for_each(|range| {
            report(format!("the RocksDB index does not list {} among this file's contents", shown(range.start)));
        });
        if file & SEALED != 0 && file >= next_file {
            report("this file could be overwritten, because the RocksDB index considers its file number unused".into());
        }
    }
    let unlisted = "the RocksDB index is inconsistent: this file holds indexed batches, but is missing from the list \
                    of data files";
    wrong.extend(counted.into_keys().map(|file| (file, unlisted.to_owned())));
    audit_unsealed(view, &mut wrong)?;
    Ok(wrong)
}

/// Reports unsealed batches whose rows lie inside the range of a block.
fn audit_unsealed(view: &dyn RowView, wrong: &mut Vec<(FileNumber, String)>) -> Result<(), StorageFailure> {
    let limits = PlanLimits { block_bytes: u64::MAX, ..PlanLimits::of(4 << 20) };
    let mut from = 0;
    let mut end = 0;
    while from < ID_END {
        let next = plan(view, from..ID_END, limits)?;
        for located in &next.located {
            let ids = located.ids();
            if ids.start < end {
                let file = located.place().map_or(0, |place| place.file);
                wrong.push((file, format!("{} is stored twice", shown(ids.start))));
            }
            end = end.max(ids.end);
        }
        from = next.end;
    }
    Ok(())
}

fn shown(id: BatchId) -> String {
    format!("offset {} of log {}", id as u64, log_of_id(id))
}
