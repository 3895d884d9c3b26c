//! Arranging: rewriting old value files so that the batches of each partition are contiguous.
//!
//! The lane writes the batches of all partitions interleaved, in arrival order. A consumer that reads one of many
//! partitions from disk therefore needs one small read per batch. To avoid that, several closed value files are
//! rewritten together, sorted by partition. A batch is rewritten at most once, while the write load is low, and only if
//! the gain justifies the write amplification.
//!
//! Invariants: a row points to a copy only once the copy is on stable storage, and only if the row still pointed to the
//! original; the lane checks that. An original file is deleted when no row points to it and recovery will not replay
//! it. An interruption therefore loses nothing, and at worst leaves a draft or a file of dead copies behind.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::copy_sources::{CopySources, PlacedBatch};
use super::lane::Lane;
use super::rocks::Store;
use super::value_format::FileNumber;
use super::write::{Op, StorageFailure};
use crate::keys;
use ottla_base::env::Env;

/// Bytes of a file that are sampled to estimate the gain.
const SAMPLE_BYTES: u64 = 8 << 20;
/// Maximum number of batches arranged together: their keys and places are held in memory.
const BATCHES_MAX: usize = 1 << 20;
/// Maximum number of rows repointed by one write, since producers may queue behind it.
const ROWS_MAX: usize = 256;
/// Rows are compacted only after this many bytes of batches were copied per byte of SST files.
const COPIED_PER_MERGED: u64 = 16;
/// While the disk is busy, each step is followed by a pause of this many times the step's duration.
const LEFT_TO_OTHERS: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The thresholds that decide whether files are arranged.
#[derive(Clone, Copy, Debug)]
pub struct Arrangement {
    /// How many full files are arranged together, and the minimum number.
    pub files: u64,
    pub files_min: u64,
    /// Minimum number of interleaved partitions. With fewer, consumers use most of what they read anyway.
    pub partitions_min: usize,
    /// Files whose contiguous runs of one partition already have this many bytes are left alone.
    pub run_bytes: u64,
    /// Minimum factor by which arranging must lengthen those runs.
    pub gain_min: u64,
}

impl Default for Arrangement {
    fn default() -> Arrangement {
        Arrangement { files: 8, files_min: 8, partitions_min: 16, run_bytes: 256 << 10, gain_min: 4 }
    }
}

impl Arrangement {
    /// Rules for an idle broker: arrange even a single file.
    pub fn of_few_files() -> Arrangement {
        Arrangement { files_min: 1, gain_min: 16, ..Arrangement::default() }
    }

    /// True if files of `bytes` bytes in total are worth arranging. `sample` lists some of their batches in file order.
    fn is_worthwhile(&self, sample: &[PlacedBatch], bytes: u64) -> bool {
        let partition_of = |(key, _): &PlacedBatch| key.as_slice().first_chunk::<4>().copied();
        let partitions = sample.iter().map(partition_of).collect::<HashSet<_>>().len();
        let runs = sample.chunk_by(|one, next| partition_of(one) == partition_of(next)).count();
        if partitions < self.partitions_min.max(1) {
            return false;
        }
        let sampled: u64 = sample.iter().map(|(_, place)| u64::from(place.length)).sum();
        let (run, run_then) = (sampled / runs as u64, bytes / partitions as u64);
        run < self.run_bytes && run_then >= run * self.gain_min
    }
}

/// The total size of `files`.
pub(super) fn bytes_of(files: &[(FileNumber, u64)]) -> u64 {
    files.iter().map(|(_, bytes)| bytes).sum()
}

/// Throttles arranging while producers or consumers use the disk.
struct Pace<'a> {
    env: &'a Env,
    lane: &'a Lane,
    store: &'a Store,
    since: Instant,
    /// The count of foreground commits and reads at `since`.
    seen: u64,
}

impl Pace<'_> {
    fn of_others(&self) -> u64 {
        self.lane.commits() + self.store.reads()
    }

    fn give_way(&mut self) -> Result<(), StorageFailure> {
        let worked = self.env.now() - self.since;
        let pause = if self.of_others() == self.seen { Duration::ZERO } else { worked * LEFT_TO_OTHERS };
        if !self.lane.sleep_unless_closed(pause.min(PAUSE_MAX)) {
            return Err(StorageFailure("closed".into()));
        }
        (self.since, self.seen) = (self.env.now(), self.of_others());
        Ok(())
    }
}

/// One arranging run on one data directory.
pub(super) struct Arranging<'a> {
    pub env: &'a Env,
    pub lane: &'a Lane,
    pub store: &'a Store,
    /// Bytes copied since the engine was opened.
    pub copied: &'a AtomicU64,
}

impl Arranging<'_> {
    /// Arranges `files` if that is worthwhile, or only the first few if they hold too many batches. Returns the last
    /// file that was arranged. Blocking, for minutes if the disk is busy.
    pub(super) fn arrange(
        &self,
        rules: &Arrangement,
        files: &[(FileNumber, u64)],
    ) -> Result<Option<FileNumber>, StorageFailure> {
        let numbers: Vec<FileNumber> = files.iter().map(|(number, _)| *number).collect();
        let sources = self.store.sources(&numbers)?;
        let mut pace = self.pace();
        let mut batches_in = |number, end| sources.batches(number, end, &mut || pace.give_way());
        // The largest file is sampled: small files hold mostly row changes.
        let Some((largest, _)) = files.iter().max_by_key(|(_, bytes)| *bytes) else { return Ok(None) };
        if !rules.is_worthwhile(&batches_in(*largest, SAMPLE_BYTES)?, bytes_of(files)) {
            return Ok(None);
        }
        // After this flush RocksDB holds every row change of these files.
        self.store.flush(true)?;
        let (mut batches, mut copied) = (Vec::new(), Vec::new());
        for number in numbers {
            batches.append(&mut batches_in(number, u64::MAX)?);
            copied.push(number);
            if batches.len() >= BATCHES_MAX {
                break;
            }
        }
        batches.sort_unstable_by_key(|(key, place)| (*key, place.file, place.at));
        self.copy(&batches, &sources)?;
        self.store.drop_copied(&copied, &batches)?;
        Ok(copied.pop())
    }

    /// Compacts the SST files, in which each arranged batch now has two versions of its row. `merged_at` is the number
    /// of bytes copied at the last such compaction; the new number is returned. This rewrites all rows, so it runs less
    /// often the more rows there are.
    pub(super) fn merge_rows(&self, merged_at: u64) -> Result<u64, StorageFailure> {
        let copied = self.copied.load(Ordering::Relaxed);
        if copied - merged_at <= self.store.table_bytes()? * COPIED_PER_MERGED {
            return Ok(merged_at);
        }
        self.store.compact(&[keys::all_batches()]).map(|()| copied)
    }

    fn pace(&self) -> Pace<'_> {
        let mut pace = Pace { env: self.env, lane: self.lane, store: self.store, since: self.env.now(), seen: 0 };
        pace.seen = pace.of_others();
        pace
    }

    /// Copies the live batches to new files, in the given order, and points their rows to the copies.
    fn copy(&self, batches: &[PlacedBatch], sources: &CopySources) -> Result<(), StorageFailure> {
        let bytes: u64 = batches.iter().map(|(_, place)| u64::from(place.length)).sum();
        let mut number = self.spare_numbers(self.store.files_for(bytes))?;
        let mut left = batches;
        while !left.is_empty() {
            let mut pace = self.pace();
            let (done, copied) = self.store.copy(left, number, sources, &mut || pace.give_way())?;
            self.copied.fetch_add(copied.iter().map(|(_, _, to)| u64::from(to.length)).sum(), Ordering::Relaxed);
            for copied in copied.chunks(ROWS_MAX) {
                self.lane.write_alone(copied.iter().map(|&(key, from, to)| Op::Repoint(key, from, to)).collect())?;
            }
            left = &left[done..];
            number += 1;
        }
        Ok(())
    }

    /// Makes the lane skip `count` file numbers, which the copies then use. Returns the first of them.
    fn spare_numbers(&self, count: u32) -> Result<FileNumber, StorageFailure> {
        self.store.want_numbers(count);
        loop {
            // The lane skips them during a commit, and only if its active file is not empty.
            self.lane.write_alone(Vec::new())?;
            if let Some(first) = self.store.spare_numbers() {
                return Ok(first);
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
