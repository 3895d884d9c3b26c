//! Recently appended batches in memory, shared by every log of a directory and by every consumer at the tail.
//!
//! The cache size follows consumer lag (`reach`). A consumer at the log end needs little, and an oversized cache costs
//! time: cycling through 64 MiB defeats the CPU caches, and made a produce a tenth more expensive.
//!
//! Invariants: the cached batches of one log are contiguous and end at its log end. Eviction brings the total down to
//! its bound, oldest append of the whole directory first. A batch may be cached before it is on disk; consumers read
//! only up to the high watermark, which never passes the data on disk.

mod reach;
mod slabs;

use std::collections::{HashMap, VecDeque};

use bytes::{Bytes, BytesMut};
use foldhash::fast::RandomState;
use parking_lot::Mutex;

use super::keys::LogNumber;
use ottla_base::ids::Offset;
use reach::TailCacheSizer;
use slabs::{SHARED_BYTES, Slabs};

/// The memory overhead of a cached batch, and the total overhead that is not counted against the bound.
const ENTRY_BYTES: usize = 128;
const SPARE_BYTES: usize = 1 << 20;
/// Batches evicted per acquisition of the lock, unless an append needs more. It keeps the lock short.
const EVICTIONS_PER_LOCK: usize = 64;
/// `order` is compacted when its stale entries outnumber the cached batches by this many.
const STALE_MAX: usize = 1024;

struct Cached {
    /// Bytes appended to the directory before this batch.
    at: u64,
    base: Offset,
    next: Offset,
    batch: Bytes,
}

struct CachedLogs {
    logs: HashMap<LogNumber, VecDeque<Cached>, RandomState>,
    /// The log and `Cached::at` of every append, in order. Some of these batches may already be evicted.
    order: VecDeque<(LogNumber, u64)>,
    count: usize,
    bytes: usize,
    /// Bytes that were ever appended.
    appended: u64,
    reach: TailCacheSizer,
    slabs: Slabs,
}

/// The tail cache of one data directory.
pub struct TailCache {
    state: Mutex<CachedLogs>,
    bytes_max: usize,
}

/// The result of a cache lookup.
pub enum TailLookup {
    /// Batches that begin with the one that holds the requested offset.
    Hit(Vec<Bytes>),
    /// The offset is older than the cached batches.
    Miss,
}

impl TailCache {
    /// A cache of at most `bytes_max` bytes of batches.
    pub fn new(bytes_max: usize) -> TailCache {
        let logs = HashMap::default();
        let order = VecDeque::new();
        let reach = TailCacheSizer::new(bytes_max);
        let state = CachedLogs { logs, order, count: 0, bytes: 0, appended: 0, reach, slabs: Slabs::default() };
        TailCache { state: Mutex::new(state), bytes_max }
    }

    /// Returns the batch in a buffer that may be modified and cached. It is copied if it shares its buffer with a
    /// request.
    pub fn unshared(&self, batch: Bytes) -> BytesMut {
        if !SHARED_BYTES.contains(&batch.len()) {
            return batch.into();
        }
        let mut copy = {
            let state = &mut *self.state.lock();
            state.slabs.take(batch.len(), state.bytes)
        };
        copy.extend_from_slice(&batch);
        copy
    }

    /// Adds the batch `base..next`, the newest of `log`.
    pub fn push(&self, log: LogNumber, base: Offset, next: Offset, batch: Bytes) {
        if batch.len() > self.bytes_max {
            return self.forget(log);
        }
        let mut state = self.state.lock();
        let at = state.appended;
        let length = batch.len();
        state.appended += length as u64;
        state.bytes += length;
        state.count += 1;
        state.order.push_back((log, at));
        state.logs.entry(log).or_default().push_back(Cached { at, base, next, batch });
        let appended = state.appended;
        state.reach.appended(appended);
        state.trim(length);
    }

    /// Frees memory that readers do not need. Call it every second. The argument has no effect.
    pub fn fit(&self, _allowed: impl FnOnce(usize) -> usize) {
        self.state.lock().reach.fit();
        while self.state.lock().trim(0) {}
        let state = &mut *self.state.lock();
        state.slabs.shrink_to(state.bytes);
        state.slabs.free_unused();
    }

    /// Reads whole batches from the one that holds `from`, up to the batch that starts at `up_to`. Stops before
    /// `bytes_max` is passed, but returns the first batch in any case if `at_least_one`.
    pub fn read(
        &self,
        log: LogNumber,
        from: Offset,
        up_to: Offset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> TailLookup {
        let mut state = self.state.lock();
        let state = &mut *state;
        let batches = match state.logs.get(&log) {
            Some(batches) if batches.front().is_some_and(|first| first.base <= from) => batches,
            _ => {
                // The reader may catch up.
                state.reach.read(usize::MAX);
                return TailLookup::Miss;
            }
        };
        let start = index_of(batches, from);
        let mut end = start;
        let mut bytes = 0;
        for cached in batches.range(start..) {
            bytes += cached.batch.len();
            if cached.base >= up_to || (bytes > bytes_max && !(end == start && at_least_one)) {
                break;
            }
            end += 1;
        }
        let found = batches.range(start..end).map(|cached| cached.batch.clone()).collect();
        if let Some(first) = batches.get(start) {
            state.reach.read((state.appended - first.at) as usize);
        }
        TailLookup::Hit(found)
    }

    /// Records that a reader went to disk for a batch appended `back` bytes ago.
    pub fn missed(&self, back: u64) {
        self.state.lock().reach.read(usize::try_from(back).unwrap_or(usize::MAX));
    }

    /// Bytes that a read of `from..up_to` would return, at most `bytes_max`; `None` if `from` is not cached.
    pub fn readable_bytes(&self, log: LogNumber, from: Offset, up_to: Offset, bytes_max: usize) -> Option<usize> {
        let state = self.state.lock();
        let batches = state.logs.get(&log)?;
        if batches.front()?.base > from {
            return None;
        }
        let mut bytes = 0;
        for cached in batches.range(index_of(batches, from)..).take_while(|cached| cached.base < up_to) {
            bytes += cached.batch.len();
            if bytes >= bytes_max {
                return Some(bytes_max);
            }
        }
        Some(bytes)
    }

    /// The first cached offset of `log`.
    pub fn first_offset(&self, log: LogNumber) -> Option<Offset> {
        self.state.lock().logs.get(&log)?.front().map(|oldest| oldest.base)
    }

    /// Evicts all batches of `log`, after it was deleted or truncated.
    pub fn forget(&self, log: LogNumber) {
        let mut state = self.state.lock();
        if let Some(batches) = state.logs.remove(&log) {
            state.gone(&batches);
        }
    }

    /// Evicts the batches of `log` below `offset`, after compaction has changed them on disk.
    pub fn forget_below(&self, log: LogNumber, offset: Offset) {
        let mut state = self.state.lock();
        let Some(batches) = state.logs.get_mut(&log) else { return };
        let kept = batches.split_off(batches.partition_point(|cached| cached.base < offset));
        let dropped = std::mem::replace(batches, kept);
        if batches.is_empty() {
            state.logs.remove(&log);
        }
        state.gone(&dropped);
    }

    /// Bytes held now.
    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }
}

/// The index of the first batch that ends after `offset`. Each step of a binary search misses the CPU cache, so the
/// index is first guessed by assuming that all batches have equal length.
fn index_of(batches: &VecDeque<Cached>, offset: Offset) -> usize {
    let guess = batches.front().zip(batches.back()).and_then(|(first, last)| {
        let scaled = offset.checked_sub(first.base)?.checked_mul(batches.len() as Offset)?;
        usize::try_from(scaled.checked_div(last.next - first.base)?).ok()
    });
    let holds = |index: &usize| batches.get(*index).is_some_and(|cached| (cached.base..cached.next).contains(&offset));
    guess.filter(holds).unwrap_or_else(|| batches.partition_point(|cached| cached.next <= offset))
}

impl CachedLogs {
    fn exceeds_size_limit(&self) -> bool {
        self.bytes > self.reach.retained_bytes || self.bytes + self.count * ENTRY_BYTES > self.reach.bound + SPARE_BYTES
    }

    /// Evicts the oldest batches until the cache is at its target size. Stops early, returning true, once `least` bytes
    /// and [`EVICTIONS_PER_LOCK`] batches are evicted.
    fn trim(&mut self, least: usize) -> bool {
        let mut count = 0;
        let end = self.bytes.saturating_sub(least);
        while self.exceeds_size_limit() {
            if count >= EVICTIONS_PER_LOCK && self.bytes <= end {
                return true;
            }
            let Some((log, at)) = self.order.pop_front() else { return false };
            self.evict_oldest(log, at);
            count += 1;
        }
        false
    }

    /// Drops the batch that was appended to `log` at `at`, if it is still here.
    fn evict_oldest(&mut self, log: LogNumber, at: u64) {
        let Some(batches) = self.logs.get_mut(&log) else { return };
        if let Some(cached) = batches.pop_front_if(|oldest| oldest.at == at) {
            self.bytes -= cached.batch.len();
            self.count -= 1;
        }
        if batches.is_empty() {
            self.logs.remove(&log);
        }
    }

    /// Updates the totals after `batches` were removed.
    fn gone(&mut self, batches: &VecDeque<Cached>) {
        self.count -= batches.len();
        self.bytes -= batches.iter().map(|cached| cached.batch.len()).sum::<usize>();
        if self.order.len() > 2 * self.count + STALE_MAX {
            let logs = &self.logs;
            // A log's cached batches are its newest, so older entries are stale.
            let oldest = |log: LogNumber| logs.get(&log).and_then(VecDeque::front).map_or(u64::MAX, |cached| cached.at);
            self.order.retain(|(log, at)| *at >= oldest(*log));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::reach::RETAINED_BYTES_MIN;
    use super::*;

    fn hit(
        cache: &TailCache,
        log: LogNumber,
        from: Offset,
        up_to: Offset,
        max: usize,
        one: bool,
    ) -> Option<Vec<usize>> {
        match cache.read(log, from, up_to, max, one) {
            TailLookup::Hit(batches) => Some(batches.iter().map(Bytes::len).collect()),
            TailLookup::Miss => None,
        }
    }

    #[test]
    fn reads_whole_batches_within_bounds() {
        let cache = TailCache::new(1000);
        for (base, length) in [(0, 10), (5, 20), (8, 30)] {
            cache.push(1, base, base + 3, Bytes::from(vec![0; length]));
        }
        assert_eq!(hit(&cache, 1, 6, 11, 1000, true), Some(vec![20, 30]));
        assert_eq!(hit(&cache, 1, 0, 8, 1000, true), Some(vec![10, 20]));
        assert_eq!(hit(&cache, 1, 0, 11, 5, true), Some(vec![10]));
        assert_eq!(hit(&cache, 1, 0, 11, 5, false), Some(vec![]));
        assert_eq!(hit(&cache, 2, 0, 11, 5, true), None);
        assert_eq!(cache.readable_bytes(1, 5, 11, 1000), Some(50));
        assert_eq!(cache.readable_bytes(1, 5, 11, 25), Some(25));
    }

    #[test]
    fn the_oldest_append_goes_first() {
        let cache = TailCache::new(100);
        cache.push(1, 0, 1, Bytes::from(vec![0; 60]));
        cache.push(2, 0, 1, Bytes::from(vec![0; 30]));
        cache.push(2, 1, 2, Bytes::from(vec![0; 30]));
        assert_eq!(hit(&cache, 1, 0, 1, 100, true), None);
        assert_eq!(hit(&cache, 2, 0, 2, 100, true), Some(vec![30, 30]));
        assert_eq!(cache.bytes(), 60);
        cache.push(2, 2, 3, Bytes::from(vec![0; 200]));
        assert_eq!(hit(&cache, 2, 0, 3, 100, true), None, "too large to keep: later reads go to disk");
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn what_is_kept_follows_the_readers() {
        const MIB: usize = 1 << 20;
        let cache = TailCache::new(32 * MIB);
        let mut next = 0;
        let mut append = |count: usize| {
            for _ in 0..count {
                cache.push(1, next, next + 1, Bytes::from(vec![0; MIB]));
                next += 1;
            }
            next
        };
        append(100);
        assert_eq!(cache.bytes(), RETAINED_BYTES_MIN, "no readers");
        assert_eq!(hit(&cache, 1, 0, 100, MIB, true), None);
        let end = append(31);
        assert_eq!(cache.bytes(), 32 * MIB, "a reader may catch up");
        assert_eq!(hit(&cache, 1, end - 6, end, MIB, true), Some(vec![MIB]));
        let end = append(32);
        assert_eq!(cache.bytes(), 12 * MIB, "twice as far back as the slowest was");
        assert_eq!(hit(&cache, 1, end - 3, end, MIB, true), Some(vec![MIB]));
        append(64);
        assert_eq!(cache.bytes(), RETAINED_BYTES_MIN);
    }

    #[test]
    fn small_batches_count_with_all_that_they_take() {
        const MIB: usize = 1 << 20;
        let cache = TailCache::new(2 * MIB);
        assert_eq!(hit(&cache, 1, 0, 1, 100, true), None);
        let batch = Bytes::from(vec![0; 10]);
        (0..100_000).for_each(|base| cache.push(1, base, base + 1, batch.clone()));
        let taken = cache.bytes() / batch.len() * (batch.len() + ENTRY_BYTES);
        assert!((2 * MIB..=3 * MIB).contains(&taken), "{taken}");
    }

    #[test]
    fn forgotten_logs_leave_nothing_behind() {
        let cache = TailCache::new(1000);
        for log in 0..10_000 {
            cache.push(log, 0, 1, Bytes::from(vec![0; 10]));
            cache.forget(log);
        }
        let state = cache.state.lock();
        assert_eq!((state.bytes, state.count, state.logs.len()), (0, 0, 0));
        assert!(state.order.len() <= STALE_MAX);
    }

    #[test]
    fn what_was_rewritten_is_forgotten() {
        let cache = TailCache::new(100);
        for base in 0..3 {
            cache.push(1, base, base + 1, Bytes::from(vec![0; 10]));
            cache.push(2, base, base + 1, Bytes::from(vec![0; 20]));
        }
        cache.forget_below(1, 2);
        assert_eq!(hit(&cache, 1, 1, 3, 100, true), None);
        assert_eq!(hit(&cache, 1, 2, 3, 100, true), Some(vec![10]));
        assert_eq!(cache.bytes(), 70);
        cache.push(3, 0, 1, Bytes::from(vec![0; 50]));
        assert_eq!(hit(&cache, 1, 2, 3, 100, true), Some(vec![10]), "the other log's oldest went, as it is older");
        assert_eq!(hit(&cache, 2, 0, 3, 100, true), None);
        cache.forget_below(1, 9);
        cache.forget_below(9, 9);
        assert_eq!(hit(&cache, 1, 2, 3, 100, true), None);
    }
}
