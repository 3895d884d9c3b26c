//! An LRU cache of 2 MiB blocks of the value log. Each block is read from disk once for all readers, and the following
//! blocks are read ahead while a response is on its way to the client.
//!
//! Invariants: written bytes never change, so a cached block is never stale. It may be short: it ends where the file
//! ended when it was read. The cache is bounded in bytes; an evicted block stays allocated while a reader holds it.
//! Each block that must be read again after its eviction raises the bound, as far as the machine has idle memory.
//! Read-ahead takes at most a quarter of the cache per reader. A failed read-ahead is ignored: the reader that needs
//! the block reads it itself and gets the error.
//!
//! Reading a whole block for a small part of it assumes that consumers of other partitions will want the rest. Whole
//! blocks are read less often while their other batches go unused, to limit read amplification for a lone consumer.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::checked::{CheckedValues, HeldBuffer};
use super::direct::{self, Pool};
use super::value_format::FileNumber;
use ottla_base::env::Env;

/// The size of a cache block in bytes.
pub(super) const CACHE_BLOCK: usize = 2 << 20;
/// A block is never read whole if a read wants less than one part in this many of it.
pub(super) const WANTED_SHARE: usize = 64;
/// A block counts as useful if readers used one part in this many of it.
const USED_SHARE: usize = 8;
/// Once wasted blocks outnumber useful ones by `WASTED_MAX`, only one speculative read in `TRIED_SHARE` is made.
const WASTED_MAX: u32 = 16;
const TRIED_SHARE: u32 = 64;
/// Maximum number of blocks read ahead of one reader.
const AHEAD_MAX: usize = 4;
/// Read-ahead for one reader takes at most one part in this many of the cache.
const AHEAD_SHARE: usize = 4;
/// The bound of the read-ahead queue, in blocks for all readers. Further requests are dropped.
const AHEAD_QUEUE_MAX: usize = 64;
/// How many keys of evicted blocks are remembered: 8 GiB of the log.
const DROPPED_MAX: usize = 4096;
/// The cache is emptied after this many calls of [`BlockCache::fit`] without a read.
const UNREAD_MAX: u32 = 60;

/// A value file as readers see it.
pub(super) struct ValueFile {
    pub number: FileNumber,
    pub file: File,
    /// Bytes of the log before this file; `None` for an arranged file, whose batches may be of any age.
    before: Option<u64>,
    /// Bytes of the file that belong to completed commits.
    written: AtomicU64,
}

impl ValueFile {
    pub(super) fn new(number: FileNumber, file: File, written: u64) -> ValueFile {
        ValueFile { number, file, before: Some(0), written: AtomicU64::new(written) }
    }

    /// Sets how many bytes of the log precede this file; `None` marks it as arranged.
    pub(super) fn behind(self, before: Option<u64>) -> ValueFile {
        ValueFile { before, ..self }
    }

    /// True if the file holds copies of batches, sorted by partition.
    pub(super) fn is_arranged(&self) -> bool {
        self.before.is_none()
    }

    /// Bytes of the log before byte `at` of this file. An arranged file counts as the start of the log.
    pub(super) fn in_log(&self, at: u64) -> u64 {
        self.before.map_or(0, |before| before + at)
    }

    pub(super) fn set_written(&self, bytes: u64) {
        self.written.store(bytes, Ordering::Release);
    }

    pub(super) fn written(&self) -> u64 {
        self.written.load(Ordering::Acquire)
    }
}

/// A file number and the index of a block in that file.
pub(super) type BlockKey = (FileNumber, u64);

/// A block that is queued for read-ahead.
type Ahead = (Arc<ValueFile>, u64);

struct CachedBlock {
    /// Declared before `bytes`, so that it is dropped first.
    _checked: HeldBuffer,
    /// The LRU clock at its last use.
    age: u64,
    bytes: Bytes,
    /// Bytes of the block that were returned to readers.
    used: usize,
    /// The block was read ahead and has not been used yet.
    is_ahead: bool,
}

#[derive(Default)]
struct CachedBlocks {
    held: HashMap<BlockKey, CachedBlock>,
    ages: BTreeMap<u64, BlockKey>,
    clock: u64,
    /// The blocks that are being read from disk.
    reading: HashSet<BlockKey>,
    /// The current capacity in blocks, and the limit to which it may grow.
    bound: usize,
    bound_max: usize,
    /// The keys of recently evicted blocks: oldest first, and as a set.
    dropped: VecDeque<BlockKey>,
    is_dropped: HashSet<BlockKey>,
    /// The LRU clock at the last call of [`BlockCache::fit`], and the number of calls since it last advanced.
    clock_then: u64,
    unread: u32,
    /// Blocks evicted without having been useful, minus useful blocks; at most [`WASTED_MAX`].
    wasted: u32,
}

/// The part of the cache that the read-ahead thread shares.
struct SharedBlocks {
    cached: Mutex<CachedBlocks>,
    /// Signalled when the read of a block ends.
    finished: Condvar,
    blocks_max: usize,
    pool: Arc<Pool>,
    checked: Arc<CheckedValues>,
}

/// The block cache of one data directory, with its read-ahead thread.
pub(super) struct BlockCache {
    env: Env,
    blocks: Arc<SharedBlocks>,
    /// The thread starts with the first sequential reader and ends with the cache.
    ahead: OnceLock<SyncSender<Ahead>>,
    /// Speculative reads that were considered while too many blocks were wasted.
    untried: AtomicU32,
}

impl BlockCache {
    /// Keeps at most `bytes_max` bytes.
    pub(super) fn new(env: &Env, bytes_max: usize, checked: &Arc<CheckedValues>) -> BlockCache {
        let blocks_max = bytes_max / CACHE_BLOCK;
        let pool = Pool::new(CACHE_BLOCK, blocks_max);
        let cached = CachedBlocks { bound: blocks_max, bound_max: blocks_max, ..CachedBlocks::default() };
        let checked = checked.clone();
        let blocks = SharedBlocks { cached: Mutex::new(cached), finished: Condvar::new(), blocks_max, pool, checked };
        BlockCache { env: env.clone(), blocks: Arc::new(blocks), ahead: OnceLock::new(), untried: AtomicU32::new(0) }
    }

    /// True if the cache is disabled.
    pub(super) fn is_off(&self) -> bool {
        self.blocks.blocks_max == 0
    }

    /// True if it is worth reading a whole chunk of which a reader wants `bytes` bytes.
    pub(super) fn is_worthwhile(&self, bytes: usize) -> bool {
        if bytes * WANTED_SHARE < CACHE_BLOCK || self.is_off() {
            return false;
        }
        let is_speculative = bytes * USED_SHARE < CACHE_BLOCK;
        !is_speculative
            || self.blocks.cached.lock().wasted < WASTED_MAX
            || self.untried.fetch_add(1, Ordering::Relaxed) % TRIED_SHARE == TRIED_SHARE - 1
    }

    /// Records how many bytes of each cached block were returned to readers.
    pub(super) fn note_used(&self, blocks: impl Iterator<Item = (BlockKey, usize)>) {
        let mut cached = self.blocks.cached.lock();
        blocks.for_each(|(key, bytes)| cached.note_used(key, bytes));
    }

    /// Adapts the bound to idle memory and frees memory that readers do not need. Call it every second. `allowed` maps
    /// a cache's current size in bytes to the size that it may have.
    pub(super) fn fit(&self, allowed: &dyn Fn(usize) -> usize) {
        let (held, least) = (self.blocks.cached.lock().held.len(), self.blocks.blocks_max);
        let bound_max = bound_by_memory((held, least), CACHE_BLOCK, allowed);
        let mut cached = self.blocks.cached.lock();
        cached.bound_max = bound_max;
        cached.bound = cached.bound.min(bound_max);
        cached.unread = if cached.clock == cached.clock_then { cached.unread.saturating_add(1) } else { 0 };
        cached.clock_then = cached.clock;
        if cached.unread < UNREAD_MAX {
            let bound = cached.bound;
            return cached.trim(bound);
        }
        cached.bound = least;
        cached.trim(0);
        drop(cached);
        self.blocks.pool.clear();
    }

    /// Forgets the chunks of a deleted file.
    pub(super) fn forget(&self, file: FileNumber) {
        let mut cached = self.blocks.cached.lock();
        cached.held.retain(|(number, _), _| *number != file);
        cached.ages.retain(|_, (number, _)| *number != file);
    }

    /// Returns block `index` of `file`, with at least `needed` bytes. On a miss it is read if `load` is set; otherwise
    /// the result is `None`. If access looks sequential, the following blocks are read ahead, continuing in
    /// `next_file`.
    pub(super) fn block(
        &self,
        file: &Arc<ValueFile>,
        index: u64,
        needed: usize,
        load: bool,
        next_file: impl Fn() -> Option<Arc<ValueFile>>,
    ) -> io::Result<Option<Bytes>> {
        let key = (file.number, index);
        let (held, is_sequential) = self.blocks.wait_for(key, needed, load);
        if is_sequential && load {
            self.read_ahead(file, index, next_file);
        }
        match held {
            Wanted::Held(bytes) => Ok(Some(bytes)),
            Wanted::Missing => Ok(None),
            Wanted::ToRead(reading) => match reading.read(file, false)? {
                block if block.len() < needed => Err(io::ErrorKind::UnexpectedEof.into()),
                block => Ok(Some(block)),
            },
        }
    }

    /// Queues the blocks after `index` that are not cached for read-ahead.
    fn read_ahead(&self, file: &Arc<ValueFile>, index: u64, next_file: impl Fn() -> Option<Arc<ValueFile>>) {
        let count = AHEAD_MAX.min(self.blocks.blocks_max / AHEAD_SHARE);
        let mut wanted = blocks_after(file, index, count, next_file);
        self.blocks.retain_missing(&mut wanted);
        if wanted.is_empty() {
            return;
        }
        let queue = self.ahead.get_or_init(|| {
            let blocks = self.blocks.clone();
            read_on_a_thread(&self.env, AHEAD_QUEUE_MAX, move |ahead| blocks.read_asked(ahead))
        });
        // A full queue means that the disk is busy enough.
        wanted.into_iter().take_while(|ahead| queue.try_send(ahead.clone()).is_ok()).for_each(drop);
    }
}

/// The bound, in buffers, of a cache that holds `held` buffers and may always hold `least`. The bound exceeds `least`
/// only once the cache is full, and only as far as `allowed` permits.
pub(super) fn bound_by_memory(
    (held, least): (usize, usize),
    buffer_bytes: usize,
    allowed: &dyn Fn(usize) -> usize,
) -> usize {
    if held < least { least } else { least.max(allowed(held * buffer_bytes) / buffer_bytes) }
}

/// Starts a read-ahead thread that calls `read` for each queued item. It ends when the sender is dropped.
pub(super) fn read_on_a_thread<T: Send + 'static>(
    env: &Env,
    queue_max: usize,
    read: impl Fn(T) + Send + 'static,
) -> SyncSender<T> {
    let (queue, asked) = sync_channel(queue_max);
    if let Err(error) = env.thread("ottla-ahead", move || asked.into_iter().for_each(read)) {
        tracing::warn!(%error, "cannot start the read-ahead thread, continuing without read-ahead");
    }
    queue
}

/// Up to `count` blocks after `index` that can no longer grow, from this file and the next.
fn blocks_after(
    file: &Arc<ValueFile>,
    index: u64,
    count: usize,
    next_file: impl Fn() -> Option<Arc<ValueFile>>,
) -> Vec<Ahead> {
    let whole = |file: &ValueFile| file.written() / CACHE_BLOCK as u64;
    let rest = |from: u64, end: u64, file: &Arc<ValueFile>| (from..end).map(|index| (file.clone(), index)).collect();
    if index + count as u64 <= whole(file) {
        return rest(index + 1, index + 1 + count as u64, file);
    }
    // Only the last file grows.
    let Some(next) = next_file() else { return rest(index + 1, whole(file), file) };
    let mut blocks: Vec<Ahead> = rest(index + 1, file.written().div_ceil(CACHE_BLOCK as u64), file);
    blocks.truncate(count);
    let left = (count - blocks.len()) as u64;
    blocks.extend((0..whole(&next).min(left)).map(|index| (next.clone(), index)));
    blocks
}

/// The result of a cache lookup.
enum Wanted<'a> {
    Held(Bytes),
    Missing,
    ToRead(BlockRead<'a>),
}

impl SharedBlocks {
    /// Looks a block up, waiting if another thread is reading it. Also returns whether access looks sequential.
    fn wait_for(&self, key: BlockKey, needed: usize, load: bool) -> (Wanted<'_>, bool) {
        let mut cached = self.cached.lock();
        loop {
            let is_sequential = cached.is_sequential(key);
            match cached.take_up(key) {
                Some(held) if held.len() >= needed => return (Wanted::Held(held), is_sequential),
                _ if !load => return (Wanted::Missing, false),
                _ => {}
            }
            if cached.reading.insert(key) {
                cached.note_missed(key);
                return (Wanted::ToRead(BlockRead { blocks: self, key }), is_sequential);
            }
            self.finished.wait(&mut cached);
        }
    }

    fn retain_missing(&self, wanted: &mut Vec<Ahead>) {
        let cached = self.cached.lock();
        wanted.retain(|(file, index)| {
            let key = (file.number, *index);
            !cached.held.contains_key(&key) && !cached.reading.contains(&key)
        });
    }

    /// Reads a block ahead, unless it is already cached or being read.
    fn read_asked(&self, (file, index): Ahead) {
        let key = (file.number, index);
        let is_missing = {
            let mut cached = self.cached.lock();
            !cached.held.contains_key(&key) && cached.reading.insert(key)
        };
        if is_missing && let Err(error) = (BlockRead { blocks: self, key }).read(&file, true) {
            tracing::debug!(%error, file = key.0, "read-ahead failed");
        }
    }
}

/// The exclusive right to read a block from disk. Dropping it wakes the readers that wait for the block.
struct BlockRead<'a> {
    blocks: &'a SharedBlocks,
    key: BlockKey,
}

impl BlockRead<'_> {
    fn read(self, file: &ValueFile, is_ahead: bool) -> io::Result<Bytes> {
        let (pool, from) = (&self.blocks.pool, self.key.1 * CACHE_BLOCK as u64);
        // A concurrent commit may be half written, so only bytes committed before the read are kept.
        let end = file.written().saturating_sub(from).min(CACHE_BLOCK as u64) as usize;
        let mut buffer = pool.take();
        let read = direct::read_blocks(&file.file, buffer.as_mut_slice(), from)?;
        let block = pool.share(buffer).slice(..read.min(end));
        let checked = self.blocks.checked.hold(&block);
        self.blocks.cached.lock().keep(self.key, (checked, block.clone()), is_ahead);
        Ok(block)
    }
}

impl Drop for BlockRead<'_> {
    fn drop(&mut self) {
        self.blocks.cached.lock().reading.remove(&self.key);
        self.blocks.finished.notify_all();
    }
}

impl CachedBlock {
    fn is_useful(&self) -> bool {
        self.used * USED_SHARE >= CACHE_BLOCK
    }
}

impl CachedBlocks {
    /// True if access looks sequential: the previous block is cached, or this one was read ahead.
    fn is_sequential(&self, (file, index): BlockKey) -> bool {
        let has_before = index > 0 && self.held.contains_key(&(file, index - 1));
        has_before || self.held.get(&(file, index)).is_some_and(|block| block.is_ahead)
    }

    fn take_up(&mut self, key: BlockKey) -> Option<Bytes> {
        let block = self.held.get_mut(&key)?;
        self.clock += 1;
        self.ages.remove(&block.age);
        self.ages.insert(self.clock, key);
        block.age = self.clock;
        block.is_ahead = false;
        Some(block.bytes.clone())
    }

    fn keep(&mut self, key: BlockKey, (_checked, bytes): (HeldBuffer, Bytes), is_ahead: bool) {
        self.clock += 1;
        let block = CachedBlock { _checked, age: self.clock, bytes, used: 0, is_ahead };
        if let Some(before) = self.held.insert(key, block) {
            self.ages.remove(&before.age);
        }
        self.ages.insert(self.clock, key);
        let bound = self.bound;
        self.trim(bound);
    }

    fn note_used(&mut self, key: BlockKey, bytes: usize) {
        let Some(block) = self.held.get_mut(&key) else { return };
        let was_useful = block.is_useful();
        block.used += bytes;
        if !was_useful && block.is_useful() {
            self.wasted = self.wasted.saturating_sub(1);
        }
    }

    /// Records a miss. If the block was evicted recently, the cache is too small and its bound grows.
    fn note_missed(&mut self, key: BlockKey) {
        if self.is_dropped.remove(&key) {
            self.bound = (self.bound + 1).min(self.bound_max);
        }
    }

    /// Evicts the least recently used blocks until `count` are left.
    fn trim(&mut self, count: usize) {
        while self.held.len() > count
            && let Some((_, oldest)) = self.ages.pop_first()
        {
            if self.held.remove(&oldest).is_some_and(|block| !block.is_useful()) {
                self.wasted = (self.wasted + 1).min(WASTED_MAX);
            }
            if self.is_dropped.insert(oldest) {
                self.dropped.push_back(oldest);
            }
        }
        while self.dropped.len() > DROPPED_MAX
            && let Some(oldest) = self.dropped.pop_front()
        {
            self.is_dropped.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    /// A file of whole and half blocks; every byte of a block is its number.
    fn file(number: FileNumber, half_blocks: u64) -> Arc<ValueFile> {
        let file = tempfile::tempfile().unwrap();
        for half in 0..half_blocks {
            file.write_all_at(&vec![(half / 2) as u8; CACHE_BLOCK / 2], half * CACHE_BLOCK as u64 / 2).unwrap();
        }
        Arc::new(ValueFile::new(number, file, half_blocks * CACHE_BLOCK as u64 / 2))
    }

    fn cache(blocks: usize) -> BlockCache {
        BlockCache::new(&Env::real(), blocks * CACHE_BLOCK, &Arc::default())
    }

    fn read(cache: &BlockCache, file: &Arc<ValueFile>, index: u64) -> Bytes {
        let block = cache.block(file, index, 1, true, || None).unwrap().unwrap();
        assert_eq!((block[0], block[block.len() - 1]), (index as u8, index as u8));
        block
    }

    #[test]
    fn readers_of_one_chunk_share_one_read() {
        let (cache, file) = (cache(4), file(1, 2));
        let (Wanted::ToRead(reading), _) = cache.blocks.wait_for((1, 0), 1, true) else { panic!("it is not here") };
        std::thread::scope(|scope| {
            let others: Vec<_> = (0..3).map(|_| scope.spawn(|| read(&cache, &file, 0))).collect();
            let block = reading.read(&file, false).unwrap();
            for other in others {
                assert_eq!(other.join().unwrap().as_ptr(), block.as_ptr());
            }
        });
    }

    #[test]
    fn after_a_failed_read_the_next_reader_tries_itself() {
        let (cache, file) = (cache(4), file(1, 1));
        assert!(cache.block(&file, 0, CACHE_BLOCK, true, || None).is_err(), "the file ends before");
        file.file.write_all_at(&vec![0; CACHE_BLOCK], 0).unwrap();
        file.set_written(CACHE_BLOCK as u64);
        assert_eq!(cache.block(&file, 0, CACHE_BLOCK, true, || None).unwrap().unwrap().len(), CACHE_BLOCK);
    }

    #[test]
    fn a_reader_that_goes_on_finds_the_next_chunks() {
        let (cache, file) = (cache(16), file(1, 12));
        read(&cache, &file, 0);
        assert!(cache.ahead.get().is_none(), "one chunk says nothing");
        read(&cache, &file, 1);
        let mut cached = cache.blocks.cached.lock();
        while !(2..6).all(|index| cached.held.contains_key(&(1, index))) {
            cache.blocks.finished.wait(&mut cached);
        }
        drop(cached);
        let held = cache.block(&file, 5, CACHE_BLOCK, false, || None).unwrap().unwrap();
        assert_eq!(held[0], 5);
    }

    #[test]
    fn what_is_read_ahead_is_complete() {
        let (first, second) = (file(1, 7), file(2, 3));
        let behind = |file: &Arc<ValueFile>, index, next: Option<&Arc<ValueFile>>| {
            let blocks = blocks_after(file, index, 4, || next.cloned());
            blocks.iter().map(|(file, index)| (file.number, *index)).collect::<Vec<BlockKey>>()
        };
        assert_eq!(behind(&first, 0, None), [(1, 1), (1, 2)], "the last one grows");
        assert_eq!(behind(&first, 0, Some(&second)), [(1, 1), (1, 2), (1, 3), (2, 0)]);
        assert_eq!(behind(&first, 3, Some(&second)), [(2, 0)]);
        assert!(behind(&second, 1, None).is_empty());
        assert_eq!(behind(&file(3, 12), 0, None), [(3, 1), (3, 2), (3, 3), (3, 4)]);
    }

    #[test]
    fn the_cache_has_a_bound_and_the_oldest_go_first() {
        let (cache, file) = (cache(2), file(1, 8));
        for index in [0, 2, 0, 3] {
            read(&cache, &file, index);
        }
        let is_held = |index| cache.block(&file, index, 1, false, || None).unwrap().is_some();
        assert_eq!([0, 1, 2, 3].map(is_held), [true, false, false, true]);
        cache.forget(1);
        assert!(!is_held(0));
    }

    #[test]
    fn a_lone_reader_of_little_does_not_have_all_read() {
        let (cache, file) = (cache(2), file(1, 6));
        let little = CACHE_BLOCK / 16;
        let read_some = |turn: u64, readers: usize| {
            let index = turn % 3;
            let is_worthwhile = cache.is_worthwhile(little);
            if is_worthwhile {
                read(&cache, &file, index);
                (0..readers).for_each(|_| cache.note_used([((1, index), little)].into_iter()));
            }
            is_worthwhile
        };
        let alone: Vec<bool> = (0..40).map(|turn| read_some(turn, 1)).collect();
        assert_eq!(
            alone.iter().filter(|is_worthwhile| **is_worthwhile).count(),
            WASTED_MAX as usize + 2,
            "two are still here"
        );
        assert!(cache.is_worthwhile(CACHE_BLOCK / 2), "that is no bet");
        assert!(!cache.is_worthwhile(CACHE_BLOCK / 100));
        let tried = (0..u64::from(TRIED_SHARE)).find(|turn| read_some(*turn, 16));
        assert!(tried.is_some(), "now and then one is tried");
        assert!((0..20).all(|turn| read_some(turn, 16)), "it was used, and so are the others");
    }

    #[test]
    fn what_is_read_again_makes_room_for_itself() {
        let (cache, file) = (cache(2), file(1, 12));
        let read_all = || {
            for index in [0, 2, 4] {
                read(&cache, &file, index);
            }
            cache.blocks.cached.lock().held.len()
        };
        assert_eq!(read_all(), 2);
        cache.fit(&|held| held + CACHE_BLOCK);
        assert_eq!(read_all(), 3, "memory is idle, and a chunk was read again");
        cache.fit(&|_| 0);
        let held = || cache.blocks.cached.lock().held.len();
        assert_eq!(held(), 2, "memory is short");
        (0..UNREAD_MAX).for_each(|_| cache.fit(&|_| 0));
        assert_eq!(held(), 0, "no reader came");
        assert_eq!(read_all(), 2);
    }
}
