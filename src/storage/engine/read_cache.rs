//! The read cache: ranges of files, of up to one huge page each, that were read once for all readers, or ahead of one.
//!
//! Invariants: written bytes never change, so a cached range is never stale. The bound counts every page that exists,
//! also those that were evicted while a response still holds them; at the bound, readers read for themselves. Each
//! range that must be read again after its eviction raises the bound, as far as the machine has idle memory. A failed
//! read-ahead is ignored: the reader that needs the range reads it itself and gets the error.
//!
//! Reading more than a reader wants assumes that someone will want the rest. It is done less often while pages are
//! evicted unused.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::checked::{CheckedValues, HeldBuffer};
use super::direct::{LARGE_PAGE, Pool};
use super::disk::DiskFile;
use super::io_budget::IoClass;
use super::value_format::FileNumber;
use super::volume::BLOCK;
use ottla_base::env::Env;

/// A page was worth reading if readers used one part in this many of it, or this share if it needs full use.
const USED_SHARE: usize = 8;
pub(super) const FULL_USE: f32 = 0.75;
/// Once wasted pages outnumber useful ones by `WASTED_MAX`, only one speculative read in `TRIED_SHARE` is made.
const WASTED_MAX: u32 = 16;
const TRIED_SHARE: u32 = 64;
/// The bound of the read-ahead queue, in pages for all readers. Further requests are dropped.
const AHEAD_QUEUE_MAX: usize = 16;
/// How many evicted pages are remembered: 8 GiB of them.
const EVICTED_MAX: usize = 4096;
/// The cache is emptied after this many calls of [`ReadCache::fit`] without a read.
const UNREAD_MAX: u32 = 60;

/// A file number and a byte in that file.
type PageKey = (FileNumber, u64);

/// A range of a file that is read into one page. It begins at a multiple of [`BLOCK`].
#[derive(Clone)]
pub(super) struct PageRead {
    pub number: FileNumber,
    pub file: Arc<dyn DiskFile>,
    pub range: Range<u64>,
    /// What it holds can also be read directly with little waste, so it pays only if most of it is used.
    pub needs_full_use: bool,
}

struct CachedPage {
    /// Declared before `bytes`, so that it is dropped first.
    _checked: HeldBuffer,
    bytes: Bytes,
    /// The LRU clock at its last use.
    age: u64,
    /// Bytes that readers have yet to use for the page to have been worth reading.
    unused: usize,
    /// It was passed over by an eviction once.
    is_spared: bool,
}

#[derive(Default)]
struct CachedPages {
    held: BTreeMap<PageKey, CachedPage>,
    ages: BTreeMap<u64, PageKey>,
    clock: u64,
    /// The ends of the ranges that are being read.
    reading: BTreeMap<PageKey, u64>,
    /// The current capacity in pages, and the limit to which it may grow.
    bound: usize,
    bound_max: usize,
    /// A read has found the cache at its bound since the last call of [`ReadCache::fit`].
    was_full: bool,
    /// The file and the page number of recently evicted ranges: oldest first, and as a set.
    evicted: VecDeque<PageKey>,
    is_evicted: BTreeSet<PageKey>,
    /// The LRU clock at the last call of [`ReadCache::fit`], and the number of calls since it last advanced.
    clock_then: u64,
    unread: u32,
    /// Pages evicted without having been useful, minus useful ones; at most [`WASTED_MAX`].
    wasted: u32,
    /// Speculative reads that were considered while too many pages were wasted.
    untried: u32,
}

/// The part of the cache that the read-ahead thread shares.
struct SharedPages {
    cached: Mutex<CachedPages>,
    /// Signalled when the read of a page ends.
    finished: Condvar,
    pool: Arc<Pool>,
    checked: Arc<CheckedValues>,
}

/// The read cache of one data directory, with its read-ahead thread.
pub(super) struct ReadCache {
    /// `None` where no thread may be started.
    env: Option<Env>,
    pages: Arc<SharedPages>,
    pages_min: usize,
    /// The thread starts with the first sequential reader and ends with the cache.
    ahead: OnceLock<SyncSender<(PageRead, IoClass)>>,
}

impl ReadCache {
    /// Keeps at most `bytes_max` bytes, or more while memory is idle.
    pub(super) fn new(env: Option<Env>, bytes_max: usize) -> ReadCache {
        let pages_min = bytes_max / LARGE_PAGE;
        let cached = Mutex::new(CachedPages { bound: pages_min, bound_max: pages_min, ..CachedPages::default() });
        let (pool, checked) = (Pool::new(LARGE_PAGE, pages_min), Arc::default());
        let pages = Arc::new(SharedPages { cached, finished: Condvar::new(), pool, checked });
        ReadCache { env, pages, pages_min, ahead: OnceLock::new() }
    }

    /// Bytes of the pages that are cached or in responses.
    pub(super) fn bytes(&self) -> usize {
        self.pages.pool.shared() * LARGE_PAGE
    }

    /// See [`CheckedValues::check`].
    pub(super) fn check(&self, value: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        self.pages.checked.check(value, is_whole)
    }

    /// The cached bytes from the start of `range` on, if they reach its end. Waits if they are being read.
    pub(super) fn find(&self, number: FileNumber, range: Range<u64>) -> Option<Bytes> {
        let mut cached = self.pages.cached.lock();
        loop {
            if let Some(key) = cached.holder(number, &range) {
                return cached.take_up(key).map(|page| page.slice((range.start - key.1) as usize..));
            }
            if !cached.is_reading(number, &range) {
                return None;
            }
            self.pages.finished.wait(&mut cached);
        }
    }

    /// True if `range` is cached or being read.
    pub(super) fn has(&self, number: FileNumber, range: Range<u64>) -> bool {
        let cached = self.pages.cached.lock();
        cached.holder(number, &range).is_some() || cached.is_reading(number, &range)
    }

    /// Records that readers were given `bytes` bytes from the page with the byte `at`.
    pub(super) fn note_used(&self, number: FileNumber, at: u64, bytes: usize) {
        let cached = &mut *self.pages.cached.lock();
        let page = cached.holder(number, &(at..at + 1)).and_then(|key| cached.held.get_mut(&key));
        if let Some(page) = page.filter(|page| page.unused > 0) {
            page.unused = page.unused.saturating_sub(bytes);
            cached.wasted = cached.wasted.saturating_sub(u32::from(page.unused == 0));
        }
    }

    /// True if a page should be read although its reader wants only a part of it.
    pub(super) fn may_speculate(&self) -> bool {
        let mut cached = self.pages.cached.lock();
        cached.untried = cached.untried.wrapping_add(1);
        self.pages_min > 0 && (cached.wasted < WASTED_MAX || cached.untried.is_multiple_of(TRIED_SHARE))
    }

    /// Reads a page into the cache, if there is room. Returns whether [`ReadCache::find`] is worth asking again.
    pub(super) fn load(&self, read: &PageRead) -> io::Result<bool> {
        self.pages.load(read)
    }

    /// Has a page read in the background, unless the disk is busy enough or pages are evicted unused.
    pub(super) fn read_ahead(&self, read: PageRead) {
        let is_useful = self.pages.cached.lock().wasted < WASTED_MAX / 2;
        let Some(env) = self.env.as_ref().filter(|_| is_useful && self.pages_min >= 4) else { return };
        let queue = self.ahead.get_or_init(|| {
            let ((queue, asked), pages) = (sync_channel::<(_, IoClass)>(AHEAD_QUEUE_MAX), self.pages.clone());
            let read = move || asked.into_iter().for_each(|(read, class)| _ = class.run(|| pages.load(&read)));
            if let Err(error) = env.thread("ottla-ahead", read) {
                tracing::warn!(%error, "cannot start the read-ahead thread, continuing without read-ahead");
            }
            queue
        });
        let _ = queue.try_send((read, IoClass::of_thread()));
    }

    /// Drops all pages.
    pub(super) fn empty(&self) {
        let mut cached = self.pages.cached.lock();
        while cached.evict() {}
        cached.wasted = 0;
        self.pages.pool.clear();
    }

    /// Adapts the bound to idle memory and frees memory that readers do not need. Call it every second. `allowed` maps
    /// a cache's current size in bytes to the size that it may have.
    pub(super) fn fit(&self, allowed: &dyn Fn(usize) -> usize) {
        let (held, least) = (self.pages.pool.shared(), self.pages_min);
        // A cache that is too small is rarely full at a given instant: it has evicted pages for the reads under way.
        let is_full = std::mem::take(&mut self.pages.cached.lock().was_full) || held >= least;
        let bound_max = if is_full && least > 0 { least.max(allowed(held * LARGE_PAGE) / LARGE_PAGE) } else { least };
        let mut cached = self.pages.cached.lock();
        cached.unread = if cached.clock == cached.clock_then { cached.unread.saturating_add(1) } else { 0 };
        let is_unread = cached.unread >= UNREAD_MAX;
        cached.bound_max = bound_max;
        cached.bound = cached.bound.min(if is_unread { least } else { bound_max });
        while cached.held.len() > if is_unread { 0 } else { cached.bound } {
            cached.evict();
        }
        cached.clock_then = cached.clock;
        if is_unread {
            cached.wasted = 0;
            self.pages.pool.clear();
        }
    }
}

impl SharedPages {
    fn load(&self, read: &PageRead) -> io::Result<bool> {
        let key = (read.number, read.range.start);
        {
            let mut cached = self.cached.lock();
            if cached.holder(read.number, &read.range).is_some() || cached.reading.contains_key(&key) {
                return Ok(true);
            }
            if cached.is_evicted.remove(&page_number(key)) && cached.bound < cached.bound_max {
                (cached.bound, cached.wasted) = (cached.bound + 1, 0);
            }
            while self.pool.shared() + cached.reading.len() >= cached.bound {
                cached.was_full = true;
                if !cached.evict() {
                    return Ok(false);
                }
            }
            cached.reading.insert(key, read.range.end);
        }
        let (mut buffer, length) = (self.pool.take(), (read.range.end - read.range.start) as usize);
        let filled = read.file.read(&mut buffer.as_mut_slice()[..length.next_multiple_of(BLOCK)], read.range.start);
        let mut cached = self.cached.lock();
        cached.reading.remove(&key);
        self.finished.notify_all();
        let bytes = self.pool.share(buffer).slice(..filled?.min(length));
        let unused = match read.needs_full_use {
            true => (bytes.len() as f32 * FULL_USE) as usize,
            false => bytes.len() / USED_SHARE,
        };
        cached.clock += 1;
        let age = cached.clock;
        cached.ages.insert(age, key);
        let page = CachedPage { _checked: self.checked.hold(&bytes), bytes, age, unused, is_spared: false };
        if let Some(shorter) = cached.held.insert(key, page) {
            cached.ages.remove(&shorter.age);
        }
        Ok(true)
    }
}

fn page_number((number, at): PageKey) -> PageKey {
    (number, at / LARGE_PAGE as u64)
}

/// The keys of the pages that may hold `range`.
fn keys_before(number: FileNumber, range: &Range<u64>) -> std::ops::RangeInclusive<PageKey> {
    (number, range.start.saturating_sub(LARGE_PAGE as u64))..=(number, range.start)
}

impl CachedPages {
    fn holder(&self, number: FileNumber, range: &Range<u64>) -> Option<PageKey> {
        let mut pages = self.held.range(keys_before(number, range));
        pages.rfind(|((_, at), page)| at + page.bytes.len() as u64 >= range.end).map(|(key, _)| *key)
    }

    fn is_reading(&self, number: FileNumber, range: &Range<u64>) -> bool {
        self.reading.range(keys_before(number, range)).any(|(_, end)| *end >= range.end)
    }

    /// Marks a page as the one that was used last.
    fn take_up(&mut self, key: PageKey) -> Option<&Bytes> {
        let page = self.held.get_mut(&key)?;
        self.clock += 1;
        self.ages.remove(&std::mem::replace(&mut page.age, self.clock));
        self.ages.insert(self.clock, key);
        Some(&page.bytes)
    }

    /// Evicts the page that was used least recently; false if there is none. A page that was read ahead is older than
    /// those that its reader has used since, so one that is still unused gets a second chance.
    fn evict(&mut self) -> bool {
        while let Some((_, &key)) = self.ages.first_key_value()
            && let Some(page) = self.held.get_mut(&key).filter(|page| page.unused > 0 && !page.is_spared)
        {
            page.is_spared = true;
            self.take_up(key);
        }
        let Some((_, key)) = self.ages.pop_first() else { return false };
        if self.held.remove(&key).is_some_and(|page| page.unused > 0) {
            self.wasted = WASTED_MAX.min(self.wasted + 1);
        }
        if self.is_evicted.insert(page_number(key)) {
            self.evicted.push_back(page_number(key));
        }
        if self.evicted.len() > EVICTED_MAX {
            self.evicted.pop_front().inspect(|oldest| _ = self.is_evicted.remove(oldest));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: u64 = LARGE_PAGE as u64;

    fn page(file: &Arc<dyn DiskFile>, index: u64) -> PageRead {
        PageRead { number: 1, file: file.clone(), range: index * PAGE..(index + 1) * PAGE, needs_full_use: false }
    }

    fn file_of(pages: u64) -> Arc<dyn DiskFile> {
        let file = tempfile::tempfile().unwrap();
        (0..pages).for_each(|index| file.write(&[index as u8], (index + 1) * PAGE - 1).unwrap());
        Arc::new(file)
    }

    #[test]
    fn pages_that_responses_hold_count_against_the_bound() {
        let (file, cache) = (file_of(4), ReadCache::new(None, 2 * LARGE_PAGE));
        let read = |index: u64| {
            let last = (index + 1) * PAGE - 1;
            cache.load(&page(&file, index)).unwrap().then(|| cache.find(1, last..last + 1).unwrap())
        };
        let responses = [read(0).unwrap(), read(1).unwrap()];
        assert_eq!((read(2), &responses[1][..]), (None, &[1][..]));
        drop(responses);
        assert_eq!(read(2).unwrap(), [2][..]);
    }

    #[test]
    fn it_grows_into_idle_memory_for_pages_that_are_read_again() {
        let (file, cache) = (file_of(4), ReadCache::new(None, 2 * LARGE_PAGE));
        let read_all = || (0..4).for_each(|index| assert!(cache.load(&page(&file, index)).unwrap()));
        let held = || (0..4).filter(|index| cache.has(1, index * PAGE..index * PAGE + 1)).count();
        read_all();
        cache.fit(&|_| 8 * LARGE_PAGE);
        assert_eq!(held(), 2);
        read_all();
        assert_eq!(held(), 4);
        cache.fit(&|_| 0);
        assert_eq!(held(), 2);
        (0..UNREAD_MAX).for_each(|_| cache.fit(&|_| 0));
        assert_eq!(held(), 0);
    }

    #[test]
    fn it_grows_if_it_was_full_at_any_time_since_the_last_fit() {
        let (file, cache) = (file_of(4), ReadCache::new(None, 2 * LARGE_PAGE));
        let load = |index| cache.load(&page(&file, index)).unwrap();
        let responses = [0, 1].map(|index| load(index).then(|| cache.find(1, index * PAGE..index * PAGE + 1)));
        assert!(!load(2));
        drop(responses);
        assert_eq!(cache.bytes(), 0);
        cache.fit(&|_| 8 * LARGE_PAGE);
        assert!((0..4).all(load));
        assert_eq!(cache.bytes(), 4 * LARGE_PAGE);
        cache.empty();
        cache.fit(&|_| panic!("the cache has not been full again"));
    }

    #[test]
    fn an_unused_page_outlives_a_used_one_once() {
        let (file, cache) = (file_of(4), ReadCache::new(None, 2 * LARGE_PAGE));
        let held_after = |index: u64, used: usize| {
            assert!(cache.load(&page(&file, index)).unwrap());
            cache.note_used(1, index * PAGE, used);
            (0..4).filter(|index| cache.has(1, index * PAGE..index * PAGE + 1)).collect::<Vec<_>>()
        };
        let held = [(0, 0), (1, LARGE_PAGE), (2, LARGE_PAGE), (3, 0)].map(|(index, used)| held_after(index, used));
        assert_eq!(held[2..], [[0, 2], [2, 3]]);
    }

    #[test]
    fn it_speculates_less_while_pages_go_unused() {
        let (file, cache) = (file_of(3), ReadCache::new(None, LARGE_PAGE));
        let speculated = || (0..TRIED_SHARE).filter(|_| cache.may_speculate()).count();
        assert_eq!(speculated(), TRIED_SHARE as usize);
        (0..=u64::from(WASTED_MAX)).for_each(|index| assert!(cache.load(&page(&file, index % 2)).unwrap()));
        assert_eq!(speculated(), 1);
        cache.note_used(1, 0, LARGE_PAGE / USED_SHARE);
        assert_eq!(speculated(), TRIED_SHARE as usize);
    }
}
