//! Reads many file locations at once through the page cache.
//!
//! The kernel's read-ahead handles long runs of one partition. Elsewhere the following bytes belong to another
//! partition, so all locations of a read, and of the next read, are requested together. The device then processes them
//! in parallel.

use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::blocks::BLOCK_BYTES_MAX;
use super::disk::BLOCK;
use super::files::DataFiles;
use super::io_budget::IoClass;
use super::value_format::ValueLocation;

/// Locations separated by at most this many bytes are combined into one request to the device.
pub(super) const GAP_MAX: u64 = 32 << 10;
/// A run of at least this size is left to the kernel's read-ahead, which continues past its end.
const SEQUENTIAL_BYTES_MIN: u64 = 1 << 20;

/// Prefetches for a read of the first `count` of `places`. The others are likely to be read next.
pub(super) fn prefetch(files: &DataFiles, places: &[ValueLocation], mut count: usize) -> io::Result<()> {
    let is_foreground = matches!(IoClass::of_thread(), IoClass::Immediate | IoClass::Consumer);
    let mut is_sequential = false;
    for (run, range) in runs(places, GAP_MAX, u64::MAX) {
        // The run after a long one is probably long too, although only its start is listed.
        is_sequential |= is_foreground && range.end - range.start >= SEQUENTIAL_BYTES_MIN;
        let wanted = if is_sequential { &run[..count.min(run.len())] } else { run };
        count = count.saturating_sub(run.len());
        if let Some(last) = wanted.last() {
            files.get(last.file)?.inspect(|file| file.prefetch(range.start..last.end(), is_sequential));
        }
    }
    Ok(())
}

/// Reads `places` in their order; `None` for a file that does not exist.
pub(super) fn read(files: &DataFiles, places: &[ValueLocation]) -> io::Result<Vec<Option<Bytes>>> {
    let mut found = Vec::with_capacity(places.len());
    for (run, range) in runs(places, BLOCK as u64, BLOCK_BYTES_MAX) {
        let Some(file) = files.get(run[0].file)? else {
            found.resize(found.len() + run.len(), None);
            continue;
        };
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact(&mut bytes, range.start)?;
        // A response must not retain much more memory than its own size.
        let is_copied = 2 * run.iter().map(|place| place.length as usize).sum::<usize>() < bytes.len();
        let bytes = Bytes::from(bytes);
        found.extend(run.iter().map(|place| {
            let value = bytes.slice((place.at - range.start) as usize..(place.end() - range.start) as usize);
            Some(if is_copied { Bytes::copy_from_slice(&value) } else { value })
        }));
    }
    Ok(found)
}

/// True if `next` lies at most `gap` bytes after `last`.
pub(super) fn is_near(last: &ValueLocation, next: &ValueLocation, gap: u64) -> bool {
    last.file == next.file && (last.end()..=last.end() + gap).contains(&next.at)
}

/// Splits `places` into runs of nearby locations. A run spans at most `bytes_max`, unless it consists of a single
/// location.
pub(super) fn runs(
    mut places: &[ValueLocation],
    gap: u64,
    bytes_max: u64,
) -> impl Iterator<Item = (&[ValueLocation], Range<u64>)> {
    std::iter::from_fn(move || {
        let start = places.first()?.at;
        let joins = |pair: &&[ValueLocation]| is_near(&pair[0], &pair[1], gap) && pair[1].end() - start <= bytes_max;
        let (run, rest) = places.split_at(1 + places.windows(2).take_while(joins).count());
        places = rest;
        Some((run, start..run[run.len() - 1].end()))
    })
}
