//! A single consumer reads scattered blocks past the page cache.
//!
//! The kernel caches a short run in pages of 4 KiB. Adding, verifying and sending those takes three times the CPU time
//! of a direct read into one huge page.
//!
//! Invariant: nothing waits for a buffer. While none is free, reads go through the page cache.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::blocks::SealedBlock;
use super::cached_file::CachedFile;
use super::direct::{LARGE_PAGE, block_start};
use super::files::DataFiles;
use super::reads::{GAP_MAX, SEQUENTIAL_BYTES_MIN, runs};
use super::volume::BLOCK;

/// The buffers of a data directory. The next fetch of a consumer may begin before its last response is dropped.
const BUFFERS: usize = 2;
/// The runs are read one after the other. More of them are faster through the page cache, which reads in parallel.
const RUNS_MAX: usize = 8;

/// The unverified bytes of the first of `blocks`, if they are a few short runs that are not cached. `opened` has the
/// file of each one that is wanted, which keeps it from being overwritten. Blocking.
pub(super) fn read(files: &DataFiles, blocks: &[SealedBlock], opened: &[Arc<CachedFile>]) -> Option<Vec<Bytes>> {
    let places: Vec<_> = blocks.iter().map(|block| block.place).collect();
    let (_, first_run) = runs(&places, GAP_MAX, u64::MAX).next()?;
    let wanted: Vec<_> = runs(&places[..opened.len()], GAP_MAX, u64::MAX).collect();
    let is_scattered = first_run.end - first_run.start < SEQUENTIAL_BYTES_MIN && wanted.len() <= RUNS_MAX;
    let fits = wanted.iter().map(|(_, range)| aligned_length(range)).sum::<usize>() <= LARGE_PAGE;
    let is_cached = || places.iter().zip(opened).any(|(place, file)| file.has_middle_of(*place));
    if !files.is_direct() || !is_scattered || !fits || is_cached() {
        return None;
    }
    let pool = &files.watch().buffers;
    let mut buffer = pool.try_take(BUFFERS)?;
    let mut slices = Vec::with_capacity(opened.len());
    let mut filled = 0;
    for (run, range) in wanted {
        let start = block_start(range.start);
        let part = &mut buffer.as_mut_slice()[filled..filled + aligned_length(&range)];
        let direct = &opened[slices.len()].direct;
        if direct.get().is_none() {
            let _ = direct.set(files.open_directly(run[0].file).ok()?);
        }
        let count = direct.get()?.read(part, start).ok()?;
        (start + count as u64 >= range.end).then_some(())?;
        slices.extend(run.iter().map(|it| filled + (it.at - start) as usize..filled + (it.end() - start) as usize));
        filled += part.len();
    }
    let bytes = Bytes::from_owner(buffer);
    Some(slices.into_iter().map(|slice| bytes.slice(slice)).collect())
}

fn aligned_length(range: &Range<u64>) -> usize {
    ((range.end - block_start(range.start)) as usize).next_multiple_of(BLOCK)
}
