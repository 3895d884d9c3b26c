//! Garbage collection of the value log: files without live batches are deleted, and the live batches of files with too
//! much garbage are rewritten.

use std::collections::{BTreeMap, BTreeSet};

use super::{Store, io_failed};
use crate::engine::copy_sources::PlacedBatch;
use crate::engine::pending::place_of;
use crate::engine::value_format::FileNumber;
use crate::engine::write::{Op, StorageFailure};
use crate::keys::{self, Family, Key};

/// The percentage of dead bytes above which live batches are rewritten so that their files can be deleted.
const GARBAGE_PERCENT_MAX: u64 = 10;
/// Bytes that a reclaim moves per write. Producers may queue behind that much.
const MOVE_BYTES_MAX: usize = 1 << 20;
/// The size at which RocksDB starts a new SST file (`target_file_size_base`).
const TABLE_BYTES: u64 = 64 << 20;

impl Store {
    /// Deletes value files without live batches. If too much garbage remains, returns the live batches of the files
    /// with the most garbage, to be moved. They total at most `bytes_max` bytes; the flag is true if more should
    /// follow.
    pub(in crate::engine) fn reclaim(&self, bytes_max: u64) -> Result<(Vec<Vec<PlacedBatch>>, bool), StorageFailure> {
        let closed = self.flushed_files()?;
        let live = self.live()?;
        let (mut all, mut dead, mut mixed) = (0, 0, Vec::new());
        for (number, size) in closed {
            match live.get(&number) {
                None => self.0.values.delete(number).map_err(io_failed("delete a value file"))?,
                Some(&bytes) => {
                    all += size;
                    dead += size.saturating_sub(bytes);
                    let garbage = size.saturating_sub(bytes);
                    mixed.push((garbage * 100 / size.max(1), number, size, garbage));
                }
            }
        }
        mixed.sort_unstable();
        let (mut victims, mut moved) = (BTreeSet::new(), 0);
        while dead * 100 > all * GARBAGE_PERCENT_MAX
            && let Some((_, number, size, garbage)) = mixed.pop()
        {
            moved += size - garbage;
            if moved > bytes_max {
                let more = !victims.is_empty();
                return Ok((self.moves(&victims)?, more));
            }
            (all, dead) = (all - size, dead - garbage);
            victims.insert(number);
        }
        Ok((self.moves(&victims)?, false))
    }

    /// Reads the batches to be moved. The lane only writes them: if it read them too, producers would wait for that.
    pub(in crate::engine) fn read_to_move(&self, batches: &[PlacedBatch]) -> Result<Vec<Op>, StorageFailure> {
        let places: Vec<_> = batches.iter().map(|(_, place)| *place).collect();
        let read = self.0.values.read_uncached(&places).map_err(io_failed("read a batch"))?;
        let moves = batches.iter().zip(read).map(|(&(key, place), batch)| Some(Op::Move(key, place, batch?)));
        moves.collect::<Option<_>>().ok_or_else(|| StorageFailure("a living value is gone".into()))
    }

    /// The number and size of each value file that recovery will not replay. Flushes first, so that RocksDB holds all
    /// their row changes.
    fn flushed_files(&self) -> Result<Vec<(FileNumber, u64)>, StorageFailure> {
        let active = self.0.values.active();
        self.flush(true)?;
        self.0.values.files_before(active).map_err(io_failed("value log"))
    }

    /// Deletes every flushed file without live batches.
    pub(in crate::engine) fn drop_dead_files(&self) -> Result<(), StorageFailure> {
        let closed = self.flushed_files()?;
        let live = self.live()?;
        for (number, _) in closed.into_iter().filter(|(number, _)| !live.contains_key(number)) {
            self.0.values.delete(number).map_err(io_failed("delete a value file"))?;
        }
        Ok(())
    }

    /// Bytes of live batches by value file. These batches are synced on return, so older versions may be deleted.
    fn live(&self) -> Result<BTreeMap<FileNumber, u64>, StorageFailure> {
        let mut live = BTreeMap::new();
        self.visit_rows(Family::Batches, keys::all_batches(), None, &mut |_, row| {
            if let Some(place) = place_of(row) {
                *live.entry(place.file).or_default() += u64::from(place.length);
            }
            true
        })?;
        if !self.0.sync {
            self.0.values.sync().map_err(io_failed("value log"))?;
        }
        Ok(live)
    }

    fn moves(&self, victims: &BTreeSet<FileNumber>) -> Result<Vec<Vec<PlacedBatch>>, StorageFailure> {
        let mut moves: Vec<Vec<PlacedBatch>> = Vec::new();
        let mut bytes = MOVE_BYTES_MAX;
        if victims.is_empty() {
            return Ok(moves);
        }
        self.visit_rows(Family::Batches, keys::all_batches(), None, &mut |key, row| {
            if let (Some(key), Some(place)) = (Key::from_slice(key), place_of(row))
                && victims.contains(&place.file)
            {
                if bytes >= MOVE_BYTES_MAX {
                    moves.push(Vec::new());
                    bytes = 0;
                }
                bytes += place.length as usize;
                if let Some(write) = moves.last_mut() {
                    write.push((key, place));
                }
            }
            true
        })?;
        Ok(moves)
    }
}

/// Merges ranges that may share an SST file. Such a file holds the rows of many logs, and one compaction per log would
/// rewrite it each time. `ranges` must be sorted by start.
pub(super) fn join_near(ranges: &[(Key, Key)], bytes_between: impl Fn(&Key, &Key) -> u64) -> Vec<(Key, Key)> {
    let mut joined: Vec<(Key, Key)> = Vec::new();
    for &(from, to) in ranges {
        match joined.last_mut() {
            Some((_, end)) if from <= *end || bytes_between(end, &from) < TABLE_BYTES => *end = to.max(*end),
            _ => joined.push((from, to)),
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_that_share_a_table_are_compacted_together() {
        let logs = |first, last| (keys::batch(first, 0), keys::batch(last, 10));
        let large_log = keys::batch(5000, 0);
        let bytes_between = |from: &Key, to: &Key| if (from..to).contains(&&large_log) { TABLE_BYTES } else { 100 };
        let many: Vec<_> = (1..=9000).filter(|log| *log != 5000).map(|log| logs(log, log)).collect();
        assert_eq!(join_near(&many, bytes_between), [logs(1, 4999), logs(5001, 9000)]);
        assert_eq!(join_near(&[logs(1, 9000), logs(2, 2)], bytes_between), [logs(1, 9000)]);
        assert_eq!(join_near(&[], bytes_between), []);
    }
}
