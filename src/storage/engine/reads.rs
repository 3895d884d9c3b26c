//! Reading many places at once: few large reads, shared by all readers of a region.
//!
//! In the value log the batches of one partition are interleaved with all others. A reader that wants a good part of a
//! page there reads all of it, for the readers of the other partitions, who usually follow. The blocks of one partition
//! lie side by side, and are read a page at a time, ahead of the reader. Everything else is read directly: neighbours
//! in one read, and several reads in parallel ([`super::scattered`]).

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::direct::{LARGE_PAGE, block_start};
use super::disk::DiskFile;
use super::files::DataFiles;
use super::read_cache::{FULL_USE, PageRead, ReadCache};
use super::scattered::{Piece, ReadHelpers};
use super::value_format::{FileNumber, Position, ValuePlace};
use super::volume::BLOCK;
use ottla_base::env::Env;

const PAGE: u64 = LARGE_PAGE as u64;
/// Places separated by at most this many bytes are fetched with one read.
pub(super) const GAP_MAX: u64 = 32 << 10;
/// A page of interleaved batches is never read whole if a read wants less than one part in this many of it.
pub(super) const PAGE_SHARE: u64 = 64;
/// A read that wants one part in this many of such a page does not speculate on other readers.
const SURE_SHARE: u64 = 8;
/// Fewer bytes of blocks are not worth a page of the cache.
const BLOCKS_BYTES_MIN: u64 = 512 << 10;
/// The next page of blocks is read when less than this is cached ahead of a reader. Earlier, too few of the following
/// blocks are known to fill it.
const AHEAD_BYTES_MIN: u64 = PAGE / 8 * 5;
/// Pages of interleaved batches that are read ahead of a reader.
const AHEAD_PAGES: u64 = 4;

/// A place that a reader wants.
#[derive(Clone, Copy)]
pub(super) struct WantedPlace {
    pub place: ValuePlace,
    pub layout: Layout,
}

/// What lies around a place.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// More of the same log.
    Sorted,
    /// Other logs, whose readers are probably near: the batch is new, or too small to be read alone.
    Interleaved,
    /// Other logs, whose readers may be anywhere.
    InterleavedOld,
}

/// Reads the batches and blocks of one data directory.
pub(super) struct PlaceReader {
    cache: ReadCache,
    helpers: ReadHelpers,
    reads: AtomicU64,
    /// `reads` at the last call of [`PlaceReader::fit_cache`].
    reads_at_fit: AtomicU64,
}

/// The part of one read that is in one file.
struct FileRead<'a> {
    cache: &'a ReadCache,
    number: FileNumber,
    file: Arc<dyn DiskFile>,
    /// The bytes of the file that no longer change, or a larger number if it is closed.
    readable: u64,
    /// The cached bytes that were used last, from their position on, and how many of them were.
    recent: Option<(u64, Bytes, usize)>,
    /// See [`PageRead::needs_full_use`]; of the pages of interleaved batches.
    needs_full_use: bool,
}

impl PlaceReader {
    /// Caches `cache_bytes` bytes, or more while memory is idle.
    pub(super) fn new(env: &Env, cache_bytes: usize, has_threads: bool) -> PlaceReader {
        let cache = ReadCache::new(has_threads.then(|| env.clone()), cache_bytes);
        let (reads, reads_at_fit) = Default::default();
        PlaceReader { cache, helpers: ReadHelpers::new(env, has_threads), reads, reads_at_fit }
    }

    /// Calls of [`PlaceReader::read`] so far.
    pub(super) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    pub(super) fn cache_bytes(&self) -> usize {
        self.cache.bytes()
    }

    pub(super) fn empty_cache(&self) {
        self.cache.empty();
    }

    /// See [`ReadCache::check`].
    pub(super) fn check(&self, value: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        self.cache.check(value, is_whole)
    }

    /// See [`ReadCache::fit`]. Also frees the buffers and closes the files of a directory that is not read.
    pub(super) fn fit_cache(&self, files: &DataFiles, allowed: &dyn Fn(usize) -> usize) {
        self.cache.fit(allowed);
        if self.reads_at_fit.swap(self.reads(), Ordering::Relaxed) == self.reads() {
            self.helpers.clear();
            files.close_unused();
        }
    }

    /// Reads `wanted` in its order; `None` for a file that does not exist. `later` are the blocks that the reader will
    /// want next, and `end` is that of the value log.
    pub(super) fn read(
        &self,
        (files, end): (&DataFiles, Position),
        wanted: &[WantedPlace],
        later: &[ValuePlace],
    ) -> io::Result<Vec<Option<Bytes>>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let open = |number: FileNumber| -> io::Result<Option<FileRead<'_>>> {
            let readable = if number == end.file { end.at } else { u64::MAX };
            let (cache, recent, needs_full_use) = (&self.cache, None, false);
            Ok(files.get(number)?.map(|file| FileRead { cache, number, file, readable, recent, needs_full_use }))
        };
        let (mut found, mut uncached) = (Vec::with_capacity(wanted.len()), Vec::new());
        for in_file in wanted.chunk_by(|one, next| one.place.file == next.place.file) {
            let (first, is_last) = (found.len(), found.len() + in_file.len() == wanted.len());
            found.resize(first + in_file.len(), None);
            let Some(mut read) = open(in_file[0].place.file)? else { continue };
            read.read_cached(in_file, if is_last { later } else { &[] }, &mut found[first..])?;
            uncached
                .extend((first..found.len()).filter(|index| found[*index].is_none()).map(|i| (i, read.file.clone())));
        }
        self.read_directly(wanted, &uncached, &mut found)?;
        if let Some(next) = later.iter().position(|place| !self.cache.has(place.file, place.at..place.end()))
            && later[..next].iter().map(|place| u64::from(place.length)).sum::<u64>() < AHEAD_BYTES_MIN
            && let Some(read) = open(later[next].file)?
            && let Some(page) = read.page_of_blocks(later[next..].iter().copied())
        {
            self.cache.read_ahead(page);
        }
        Ok(found)
    }

    /// Reads the places with the indexes in `uncached`, merging neighbours into one piece.
    fn read_directly(
        &self,
        wanted: &[WantedPlace],
        mut uncached: &[(usize, Arc<dyn DiskFile>)],
        found: &mut [Option<Bytes>],
    ) -> io::Result<()> {
        let (mut runs, mut pieces) = (Vec::new(), Vec::new());
        while let Some((count, range)) = neighbours(uncached.iter().map(|(index, _)| wanted[*index].place)) {
            let (run, rest) = uncached.split_at(count);
            pieces.push(Piece { file: run[0].1.clone(), at: range.start, length: (range.end - range.start) as usize });
            runs.push((run, range.start));
            uncached = rest;
        }
        for ((run, start), bytes) in runs.into_iter().zip(self.helpers.read(pieces)?) {
            // A response must not keep much more memory than it has bytes.
            let used: usize = run.iter().map(|(index, _)| wanted[*index].place.length as usize).sum();
            let is_copied = 2 * used < bytes.len() + 2 * BLOCK;
            for (index, _) in run {
                let place = wanted[*index].place;
                let value = bytes.slice((place.at - start) as usize..(place.end() - start) as usize);
                found[*index] = Some(if is_copied { Bytes::copy_from_slice(&value) } else { value });
            }
        }
        Ok(())
    }
}

/// How many of the first `places` one read of at most a page gets, and the range of that read. It is at least one.
fn neighbours(mut places: impl Iterator<Item = ValuePlace>) -> Option<(usize, Range<u64>)> {
    let first = places.next()?;
    let mut range = first.at..first.end();
    let is_near = |next: &ValuePlace| {
        let is_near = next.file == first.file && (range.end..=range.end + GAP_MAX).contains(&next.at);
        let fits = is_near && next.end() - first.at <= PAGE - 2 * BLOCK as u64;
        range.end = if fits { next.end() } else { range.end };
        fits
    };
    Some((1 + places.take_while(is_near).count(), range))
}

impl FileRead<'_> {
    /// Takes from the cache what it holds or what is worth loading into it.
    fn read_cached(
        &mut self,
        wanted: &[WantedPlace],
        later: &[ValuePlace],
        found: &mut [Option<Bytes>],
    ) -> io::Result<()> {
        let mut considered = 0..0;
        for (index, WantedPlace { place, layout }) in wanted.iter().enumerate() {
            found[index] = self.find(place.at..place.end());
            if found[index].is_some() || u64::from(place.length) > PAGE / 2 {
                continue;
            }
            let rest = wanted[index..].iter().map(|wanted| wanted.place);
            if *layout != Layout::Sorted {
                self.needs_full_use = *layout == Layout::InterleavedOld;
                found[index] = self.out_of_pages(place.at..place.end(), rest, &mut considered)?;
            } else if !considered.contains(&place.at) {
                let page = self.page_of_blocks(rest.chain(later.iter().copied()));
                considered = page.as_ref().map_or(0..0, |page| page.range.clone());
                let page = page.filter(|_| self.cache.may_speculate());
                if page.map_or(Ok(false), |page| self.cache.load(&page))? {
                    found[index] = self.find(place.at..place.end());
                }
            }
        }
        if let Some(last) = wanted.last().filter(|last| last.layout != Layout::Sorted && self.recent.is_some()) {
            self.needs_full_use = last.layout == Layout::InterleavedOld;
            self.read_pages_ahead(last.place.at / PAGE);
        }
        self.leave_recent();
        Ok(())
    }

    fn find(&mut self, range: Range<u64>) -> Option<Bytes> {
        let holds = |(at, bytes, _): &(u64, Bytes, usize)| *at <= range.start && range.end <= at + bytes.len() as u64;
        if !self.recent.as_ref().is_some_and(holds) {
            self.leave_recent();
            self.recent = Some((range.start, self.cache.find(self.number, range.clone())?, 0));
        }
        let (at, bytes, used) = self.recent.as_mut()?;
        *used += (range.end - range.start) as usize;
        Some(bytes.slice((range.start - *at) as usize..(range.end - *at) as usize))
    }

    fn leave_recent(&mut self) {
        if let Some((at, _, used)) = self.recent.take() {
            self.cache.note_used(self.number, at, used);
        }
    }

    /// Takes an interleaved batch from the one or two pages that hold it, if the reader wants enough of them. `rest`
    /// are its places from this one on, and `considered` is the page that was last found not to be worth reading.
    fn out_of_pages(
        &mut self,
        range: Range<u64>,
        rest: impl Iterator<Item = ValuePlace> + Clone,
        considered: &mut Range<u64>,
    ) -> io::Result<Option<Bytes>> {
        let boundary = (range.start / PAGE + 1) * PAGE;
        let mut parts = Vec::with_capacity(2);
        for part in [range.start..range.end.min(boundary), boundary..range.end].into_iter().filter(|p| !p.is_empty()) {
            let mut bytes = self.find(part.clone());
            if bytes.is_none() && !considered.contains(&part.start) {
                let page = self.page(part.start / PAGE);
                let in_page =
                    rest.clone().take_while(|place| place.at < page.range.end && place.end() > page.range.start);
                let share: u64 = in_page.map(|place| u64::from(place.length)).sum();
                let sure = if self.needs_full_use { (PAGE as f32 * FULL_USE) as u64 } else { PAGE / SURE_SHARE };
                let is_worthwhile = share >= sure || (share * PAGE_SHARE >= PAGE && self.cache.may_speculate());
                match is_worthwhile && self.cache.load(&page)? {
                    true => bytes = self.find(part),
                    false => *considered = page.range,
                }
            }
            let Some(bytes) = bytes else { return Ok(None) };
            parts.push(bytes);
        }
        Ok(if parts.len() == 2 { Some(parts.concat().into()) } else { parts.pop() })
    }

    /// Has the pages after `index` read, if the reader seems to go through the file.
    fn read_pages_ahead(&self, index: u64) {
        let has = |index: u64| self.cache.has(self.number, index * PAGE..index * PAGE + 1);
        if index > 0 && !has(index - 1) {
            return;
        }
        let end = if self.readable == u64::MAX { self.file.length().unwrap_or(0) } else { self.readable / PAGE * PAGE };
        let ahead = (index + 1..=index + AHEAD_PAGES).filter(|index| index * PAGE < end && !has(*index));
        ahead.for_each(|index| self.cache.read_ahead(self.page(index)));
    }

    fn page(&self, index: u64) -> PageRead {
        let range = index * PAGE..self.readable.min((index + 1) * PAGE);
        PageRead { number: self.number, file: self.file.clone(), range, needs_full_use: self.needs_full_use }
    }

    /// The page that begins with the first of `blocks`, if enough of the others follow it.
    fn page_of_blocks(&self, blocks: impl Iterator<Item = ValuePlace>) -> Option<PageRead> {
        let (_, range) = neighbours(blocks)?;
        let range = block_start(range.start)..range.end;
        let is_worthwhile = (BLOCKS_BYTES_MIN..=PAGE).contains(&(range.end - range.start));
        is_worthwhile.then(|| PageRead { number: self.number, file: self.file.clone(), range, needs_full_use: true })
    }
}
