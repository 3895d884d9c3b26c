//! Direct reads for consumers: the first read of an uncached block bypasses the page cache, with one fetch of
//! read-ahead.
//!
//! Adding pages to the cache, copying them to verify them, and sending them takes much more CPU time than a direct read
//! into one huge page. Blocks that are read a second time go through the page cache, and stay there.
//!
//! Invariant: no read waits for a buffer. While no buffer is free, reads go through the page cache.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::blocking::{LazyJob, start_job};
use super::direct::{BufferPool, HUGE_PAGE_BYTES, block_start};
use super::disk::BLOCK;
use super::files::DataFiles;
use super::io_budget::IoClass;
use super::reads::{GAP_MAX, runs};
use super::value_format::{FileNumber, ValueLocation};
use ottla_base::env::Env;
use ottla_base::memory::sorting_bytes;

/// The maximum number of blocks that are remembered as having been read once: 4 GB of batches.
const READ_ONCE_MAX: usize = 16 << 10;
/// The maximum number of runs in a direct read, which reads them sequentially. With more runs the page cache is faster,
/// because it reads in parallel.
const RUNS_MAX: usize = 8;
/// How long blocks that were read ahead keep their buffer.
const READ_AHEAD_TTL: Duration = Duration::from_secs(5);

type LazyRead = LazyJob<Option<Vec<Bytes>>>;

/// The direct read state of one data directory.
pub(super) struct DirectReads {
    buffers: Arc<BufferPool>,
    buffers_max: usize,
    read_once: Mutex<BTreeSet<(FileNumber, u64)>>,
    ahead: Mutex<Vec<(Vec<ValueLocation>, LazyRead, Instant)>>,
}

impl DirectReads {
    pub(super) fn new(env: &Env) -> DirectReads {
        let buffers_max = 2 + sorting_bytes(&env.memory().shares()) / 3 / HUGE_PAGE_BYTES;
        DirectReads { buffers: Arc::default(), buffers_max, read_once: Mutex::default(), ahead: Mutex::default() }
    }

    /// Returns the unverified bytes of the `wanted` blocks, or `None` if they should be read through the page cache.
    /// Also starts the read-ahead of `next`. Blocking.
    pub(super) fn read(
        &self,
        files: &DataFiles,
        wanted: &[ValueLocation],
        next: &[ValueLocation],
    ) -> Option<Vec<Bytes>> {
        let started = self.ahead.lock().extract_if(.., |(places, ..)| places[0] == wanted[0]).next();
        let started = started.filter(|(places, ..)| places.starts_with(wanted)).map(|(_, read, _)| read);
        // Consecutive fetches of one consumer may share a block.
        let repeated: usize =
            wanted.iter().map(|it| usize::from(self.read_once.lock().remove(&(it.file, it.at)))).sum();
        let read = started.or_else(|| (2 * repeated <= wanted.len()).then(|| self.prepare(files, wanted))?)?;
        if let Some(read) = self.prepare(files, next) {
            self.ahead.lock().push((next.to_vec(), read.clone(), files.env().now()));
            start_job(files.env(), read);
        }
        let bytes = read.as_deref()?[..wanted.len()].to_vec();
        let mut read_once = self.read_once.lock();
        if read_once.len() >= READ_ONCE_MAX {
            read_once.clear();
        }
        read_once.extend(wanted.iter().map(|place| (place.file, place.at)));
        Some(bytes)
    }

    /// Frees the buffers that are unused, or were filled for a consumer that has not returned.
    pub(super) fn free_unused(&self, now: Instant) {
        self.ahead.lock().retain(|(.., started)| now < *started + READ_AHEAD_TTL);
        self.buffers.clear();
    }

    /// Prepares a direct read. Returns `None` unless `places` form a few uncached runs and a buffer is free.
    fn prepare(&self, files: &DataFiles, places: &[ValueLocation]) -> Option<LazyRead> {
        (files.is_direct() && runs(places, GAP_MAX, u64::MAX).count() <= RUNS_MAX).then_some(())?;
        let mut parts = Vec::new();
        let mut filled = 0;
        for (run, range) in runs(places, GAP_MAX, u64::MAX) {
            let file = files.get(run[0].file).ok()??;
            if run.iter().any(|place| file.is_middle_cached(*place)) {
                return None;
            }
            let start = block_start(range.start);
            let offset = |at| filled + (at - start) as usize;
            let slices: Vec<_> = run.iter().map(|place| offset(place.at)..offset(place.end())).collect();
            let used = filled..offset(range.end);
            filled = used.end.next_multiple_of(BLOCK);
            // While the read holds the file, the file is neither truncated nor overwritten.
            parts.push((file, files.open_direct(run[0].file).ok()?, start, used, slices));
        }
        let mut buffer = (1..=HUGE_PAGE_BYTES).contains(&filled).then(|| self.buffers.try_take(self.buffers_max))??;
        let class = IoClass::of_thread();
        Some(Arc::new(LazyLock::new(Box::new(move || {
            for (_, file, start, used, _) in &parts {
                let part = &mut buffer.as_mut_slice()[used.start..used.end.next_multiple_of(BLOCK)];
                class.run(|| file.read(part, *start)).ok().filter(|count| *count >= used.len())?;
            }
            let bytes = Bytes::from_owner(buffer);
            Some(parts.into_iter().flat_map(|(.., slices)| slices).map(|slice| bytes.slice(slice)).collect())
        }))))
    }
}
