//! Putting old batches in the order of their partitions.
//!
//! The lane writes the batches of all partitions as they come. A consumer that reads one of many partitions from the
//! disk has to pick them out one by one. So closed value files are written anew, several together, one partition after
//! the other: once in the life of a batch, while little is written, and only if it pays.
//!
//! Invariants: rows name a copy only once it is on stable storage, and only if they still named the original, which the
//! lane decides. An original goes when no row names it and no start will read its group. So whatever ends this half-way
//! loses nothing, and leaves a draft or a file of dead copies behind at most.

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

/// Bytes of a file that are looked at to find out whether it pays.
const SAMPLE_BYTES: u64 = 8 << 20;
/// Batches that are arranged together at most: what is known of them is in memory.
const BATCHES_MAX: usize = 1 << 20;
/// Rows that change with one write, which producers may have to wait behind.
const ROWS_MAX: usize = 256;
/// Bytes of batches that are copied for each byte of rows that is merged, at least.
const COPIED_PER_MERGED: u64 = 16;
/// While others use the disk, it is left to them for so many times as long as it was used.
const LEFT_TO_OTHERS: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// When it pays to arrange files.
#[derive(Clone, Copy, Debug)]
pub struct Arrangement {
    /// Full files that are arranged together, and how many will do.
    pub files: u64,
    pub files_min: u64,
    /// Partitions whose batches lie among each other. Consumers make good use of all they read if there are few.
    pub partitions_min: usize,
    /// Bytes of one partition side by side that are enough for a read.
    pub run_bytes: u64,
    /// How many times as many it has to be afterwards.
    pub gain_min: u64,
}

impl Default for Arrangement {
    fn default() -> Arrangement {
        Arrangement { files: 8, files_min: 8, partitions_min: 16, run_bytes: 256 << 10, gain_min: 4 }
    }
}

impl Arrangement {
    /// For those that would have to wait for others for long.
    pub fn of_few_files() -> Arrangement {
        Arrangement { files_min: 1, gain_min: 16, ..Arrangement::default() }
    }

    /// True if files of `bytes` are worth arranging that hold `sample`, batches as they lie there.
    fn pays(&self, sample: &[PlacedBatch], bytes: u64) -> bool {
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

/// What so many files hold, together.
pub(super) fn bytes_of(files: &[(FileNumber, u64)]) -> u64 {
    files.iter().map(|(_, bytes)| bytes).sum()
}

/// Lets others use the disk.
struct Pace<'a> {
    env: &'a Env,
    lane: &'a Lane,
    store: &'a Store,
    since: Instant,
    /// What others had done on the disk then.
    seen: u64,
}

impl Pace<'_> {
    fn of_others(&self) -> u64 {
        self.lane.groups() + self.store.reads()
    }

    fn give_way(&mut self) -> Result<(), StorageFailure> {
        let worked = self.env.now() - self.since;
        let pause = if self.of_others() == self.seen { Duration::ZERO } else { worked * LEFT_TO_OTHERS };
        if !self.lane.rest(pause.min(PAUSE_MAX)) {
            return Err(StorageFailure("closed".into()));
        }
        (self.since, self.seen) = (self.env.now(), self.of_others());
        Ok(())
    }
}

/// The work on one data directory.
pub(super) struct Arranging<'a> {
    pub env: &'a Env,
    pub lane: &'a Lane,
    pub store: &'a Store,
    /// Bytes that were copied since the start.
    pub copied: &'a AtomicU64,
}

impl Arranging<'_> {
    /// Arranges these files if it pays, or the first of them if they hold too many batches. Returns the last file
    /// that was arranged. Blocking, for minutes if others use the disk.
    pub(super) fn arrange(
        &self,
        rules: &Arrangement,
        files: &[(FileNumber, u64)],
    ) -> Result<Option<FileNumber>, StorageFailure> {
        let numbers: Vec<FileNumber> = files.iter().map(|(number, _)| *number).collect();
        let sources = self.store.sources(&numbers)?;
        let mut pace = self.pace();
        let mut batches_in = |number, end| sources.batches(number, end, &mut || pace.give_way());
        // The small ones hold little but rows.
        let Some((largest, _)) = files.iter().max_by_key(|(_, bytes)| *bytes) else { return Ok(None) };
        if !rules.pays(&batches_in(*largest, SAMPLE_BYTES)?, bytes_of(files)) {
            return Ok(None);
        }
        // What the groups of these files changed is in the rows then.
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

    /// Merges the tables of rows, in which each arranged batch now has two. `merged_at` bytes had been copied the last
    /// time; returns that number anew. All rows are written again, so the more there are, the less often it happens.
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

    /// Copies batches that live to new files, in this order, and has their rows name the copies.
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

    /// Has the lane leave out numbers of files; returns the first of them.
    fn spare_numbers(&self, count: u32) -> Result<FileNumber, StorageFailure> {
        self.store.want_numbers(count);
        loop {
            // The lane leaves them out when it writes, once there is something in its file.
            self.lane.write_alone(Vec::new())?;
            if let Some(first) = self.store.spare_numbers() {
                return Ok(first);
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
