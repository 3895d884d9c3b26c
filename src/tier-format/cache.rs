//! The read cache of tiered storage. It holds the *parts* (run heads and blocks) that consumers are reading or will
//! read next.
//!
//! Invariants: a read never waits. A missing part is fetched by a task that outlives the read and then wakes the
//! partition. Readers of the same block share one request. Cached and in-flight bytes together stay within the limit. A
//! block that a reader is still using is not evicted for another reader's block, so many readers take turns instead of
//! starving each other. A read never skips a missing part.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::meters::{TierMetrics, TierOperation};
use crate::packs::Packs;
use crate::run::{AbortedRange, BLOCK_BYTES, RunHeader};
use crate::tier_error::TierError;
use ottla_base::env::Env;
use ottla_base::ids::{Offset, TopicIdPartition};
use ottla_image::tier::{PackId, RemoteLog, Run};
use ottla_records::BatchHeader;

/// Read-ahead for a sequential reader grows through 1, 2, 4, 8 and then 16 parts.
const STREAK_MAX: u8 = 4;
const CONCURRENT_REQUESTS: usize = 64;
/// The minimum size charged for a part, which bounds the number of parts.
const PART_BYTES_MIN: usize = 64 << 10;
/// The delay before a failed fetch of a part is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A part that has not been used for `EVICTABLE_AFTER` may be evicted for another part, unless its reader returns
/// within `CONTENTION_PERIOD` after the space was first needed. A slow consumer requests all of its partitions in one
/// fetch.
const EVICTABLE_AFTER: Duration = Duration::from_secs(5);
const CONTENTION_PERIOD: Duration = Duration::from_secs(1);
const IDLE_AFTER: Duration = Duration::from_secs(30);

/// Notifies a partition that a request made for it has finished.
pub type Wake = Arc<dyn Fn() + Send + Sync>;

/// A read request: whole batches, from the one that contains `from` up to but excluding `up_to`. `from` must be in
/// `log`.
pub struct TierReadRequest<'a> {
    pub id: TopicIdPartition,
    pub log: &'a RemoteLog,
    pub from: Offset,
    pub up_to: Offset,
    pub bytes_max: usize,
    pub at_least_one: bool,
    pub wake: Wake,
}

/// Batches from the tier.
#[derive(Default, Debug)]
pub struct TierBatches {
    pub batches: Vec<Bytes>,
    /// The aborted transactions among them.
    pub aborted: Vec<AbortedRange>,
    /// All jobs up to and including this one have been applied to every batch.
    pub job: u32,
}

/// The outcome of a read.
#[derive(Debug)]
pub enum TierRead {
    /// As many batches as fit, which may be none.
    Ready(TierBatches),
    /// The first batch is still being fetched, or the bucket is unavailable.
    Pending,
    /// The first batch is damaged or missing in the bucket.
    Unreadable,
}

/// Identifies a part: the pack and position of its run, and a block index, or `None` for the head.
type PartId = (PackId, u32, Option<usize>);

/// The head of a run, and the index and the batches of one of its blocks.
type CachedBlock = (Arc<RunHeader>, usize, Arc<[Bytes]>);

#[derive(Clone)]
enum PartState {
    Loading,
    Head(Arc<RunHeader>),
    Block(Arc<[Bytes]>),
    Failed { is_unreadable: bool },
}

struct CachedPart {
    state: PartState,
    bytes: usize,
    used: Instant,
    /// True once a reader has read the part to its end.
    is_spent: bool,
    /// How many consecutive parts its reader had read before this one.
    streak: u8,
}

#[derive(Default)]
struct CachedParts {
    by_id: BTreeMap<PartId, CachedPart>,
    bytes: usize,
    /// Of the parts that are not spent.
    wanted_bytes: usize,
    /// The start and end of the period in which readers have continuously needed free space.
    contention: Option<(Instant, Instant)>,
}

pub(crate) struct RunCache {
    env: Env,
    packs: Packs,
    meters: Arc<TierMetrics>,
    bytes_max: usize,
    requests: Semaphore,
    parts: Mutex<CachedParts>,
}

/// The state of one read while it holds the cache lock.
struct LockedCacheRead<'a> {
    cache: &'a Arc<RunCache>,
    parts: &'a mut CachedParts,
    reading: &'a TierReadRequest<'a>,
    now: Instant,
}

impl RunCache {
    pub fn new(env: &Env, packs: Packs, meters: Arc<TierMetrics>, bytes_max: usize) -> RunCache {
        let requests = Semaphore::new(CONCURRENT_REQUESTS);
        RunCache { env: env.clone(), packs, meters, bytes_max, requests, parts: Mutex::default() }
    }

    pub fn read(self: &Arc<Self>, reading: &TierReadRequest<'_>) -> TierRead {
        let mut visit = LockedCacheRead { cache: self, parts: &mut self.parts.lock(), reading, now: self.env.now() };
        let mut found = TierBatches { job: u32::MAX, ..TierBatches::default() };
        let mut next = reading.from;
        let mut bytes = 0;
        let mut streak = 0;
        let mut is_full = false;
        while let Some(run) = reading.log.runs.get(reading.log.index_of(next)).filter(|_| !is_full) {
            let (head, index, batches) = match visit.block_at(run, next, &mut streak) {
                Ok(block) => block,
                Err(outcome) if found.batches.is_empty() => return outcome,
                Err(_) => break,
            };
            let from = next;
            for (header, batch) in batches.iter().filter_map(|it| Some((BatchHeader::parse(it).ok()?, it))) {
                if header.next_offset() <= next {
                    continue;
                }
                let fits = bytes + batch.len() <= reading.bytes_max || (bytes == 0 && reading.at_least_one);
                is_full = !fits || header.base_offset >= reading.up_to;
                if is_full {
                    break;
                }
                next = header.next_offset();
                bytes += batch.len();
                found.batches.push(batch.clone());
            }
            let overlaps = |it: &&AbortedRange| from < next && it.first_offset < next && it.last_offset >= from;
            found.aborted.extend(head.aborted.iter().filter(overlaps));
            found.job = found.job.min(run.order);
            if !is_full {
                next = head.blocks[index].to;
                visit.parts.spend((run.pack, run.position, Some(index)));
                // The abort marker may have been lost with the tail of the log. A consumer would then also treat the
                // producer's later records in the same response as aborted.
                is_full = next == run.to && bytes > 0 && head.aborted.iter().any(|it| it.last_offset >= run.to);
            }
        }
        visit.read_ahead(next, streak);
        // Two leaders may have recorded different first offsets for the same transaction.
        found.aborted.sort_unstable_by_key(|it| (it.last_offset, it.first_offset));
        found.aborted.dedup_by_key(|it| it.last_offset);
        TierRead::Ready(found)
    }

    pub fn free_idle(&self) {
        let parts = &mut *self.parts.lock();
        let now = self.env.now();
        let idle = parts.by_id.iter().filter(|(_, part)| part.is_untouched(now, IDLE_AFTER)).map(|(id, _)| *id);
        idle.collect::<Vec<_>>().into_iter().for_each(|id| parts.remove(id));
    }

    /// Fetches a part. A run of at most about one block is fetched whole, together with its head.
    async fn load(&self, id: TopicIdPartition, run: Run, block: Option<(Arc<RunHeader>, usize)>) {
        let _turn = self.requests.acquire().await;
        let part = (run.pack, run.position, block.as_ref().map(|(_, index)| *index));
        let head_state = |head| PartState::Head(Arc::new(head));
        let loaded = match &block {
            Some((head, index)) => {
                self.packs.block(id, &run, head, *index).await.map(|it| (PartState::Block(it.into()), Vec::new()))
            }
            None if is_small(&run) => self.packs.whole(id, &run).await.map(|(head, all)| (head_state(head), all)),
            None => self.packs.head(id, &run).await.map(|head| (head_state(head), Vec::new())),
        };
        let bytes = loaded.is_ok().then(|| length_of(&run, block.as_ref()) as u64);
        self.meters.count(TierOperation::Fetch, id.topic, bytes);
        self.meters.note(TierOperation::Fetch, self.env.wall_ms(), loaded.as_ref().err().map(TierError::to_string));
        let (state, blocks) = loaded.unwrap_or_else(|error| {
            (PartState::Failed { is_unreadable: !matches!(error, TierError::Unavailable(_)) }, Vec::new())
        });
        let parts = &mut *self.parts.lock();
        let used = self.env.now();
        let Some((held, streak)) = parts.by_id.get(&part).map(|part| (part.bytes, part.streak)) else { return };
        let head_bytes = if blocks.is_empty() { held } else { run.head_length as usize };
        parts.insert(part, CachedPart { state, bytes: head_bytes, used, is_spent: false, streak });
        let bytes = held / blocks.len().max(1);
        for (index, batches) in blocks.into_iter().enumerate() {
            let block = CachedPart { state: PartState::Block(batches.into()), bytes, used, is_spent: false, streak };
            parts.insert((run.pack, run.position, Some(index)), block);
        }
    }
}

impl LockedCacheRead<'_> {
    /// Returns the block of `run` that contains `offset`, or else the outcome to report to the reader.
    fn block_at(&mut self, run: &Run, offset: Offset, streak: &mut u8) -> Result<CachedBlock, TierRead> {
        let PartState::Head(head) = self.touch(run, None, streak)? else { return Err(TierRead::Pending) };
        self.parts.spend((run.pack, run.position, None));
        let index = head.blocks.partition_point(|block| block.to <= offset);
        let PartState::Block(batches) = self.touch(run, Some((head.clone(), index)), streak)? else {
            return Err(TierRead::Pending);
        };
        Ok((head, index, batches))
    }

    /// Returns the state of a part that the reader needs now, and requests the part if it is not cached.
    fn touch(
        &mut self,
        run: &Run,
        block: Option<(Arc<RunHeader>, usize)>,
        streak: &mut u8,
    ) -> Result<PartState, TierRead> {
        let id = (run.pack, run.position, block.as_ref().map(|(_, index)| *index));
        match self.parts.by_id.get_mut(&id) {
            Some(CachedPart { state: PartState::Failed { is_unreadable }, used, .. }) => {
                // An error ends a fetch immediately, so it is reported only once per attempt, and only to a reader that
                // wants batches.
                if *is_unreadable {
                    *is_unreadable = self.reading.bytes_max == 0;
                    return Err(TierRead::Unreadable);
                }
                if self.now < *used + RETRY_DELAY {
                    return Err(TierRead::Pending);
                }
            }
            Some(part) => {
                part.used = self.now;
                *streak = part.streak.max(*streak);
                return Ok(part.state.clone());
            }
            None => {}
        }
        self.parts.remove(id);
        self.request(run, block, *streak, true);
        Err(TierRead::Pending)
    }

    /// Requests the parts after the one that contains `offset`, as many as a reader with this streak will soon need.
    fn read_ahead(&mut self, offset: Offset, streak: u8) {
        let log = self.reading.log;
        let next_streak = (streak + 1).min(STREAK_MAX);
        let mut left = 1 + (1usize << streak);
        for run in &log.runs[log.index_of(offset)..] {
            match self.parts.by_id.get(&(run.pack, run.position, None)).map(|part| part.state.clone()) {
                Some(PartState::Head(head)) => {
                    let first = head.blocks.partition_point(|block| block.to <= offset);
                    for index in (first..head.blocks.len()).take(left) {
                        self.request(run, Some((head.clone(), index)), next_streak, false);
                        left -= 1;
                    }
                }
                _ => {
                    self.request(run, None, next_streak, false);
                    left = left.saturating_sub((run.length as usize).div_ceil(BLOCK_BYTES));
                }
            }
            if left == 0 {
                return;
            }
        }
    }

    /// Starts fetching a part, unless it is already cached or there is no free space. Read-ahead may use half of the
    /// cache.
    fn request(&mut self, run: &Run, block: Option<(Arc<RunHeader>, usize)>, streak: u8, is_needed: bool) {
        let id = (run.pack, run.position, block.as_ref().map(|(_, index)| *index));
        let bytes = length_of(run, block.as_ref()).max(PART_BYTES_MIN);
        let bytes_max = self.cache.bytes_max;
        let may_ask = !self.parts.by_id.contains_key(&id) && (is_needed || self.parts.wanted_bytes < bytes_max / 2);
        // A batch that is larger than the limit is read alone.
        let is_alone = bytes > bytes_max / 2 && self.parts.wanted_bytes == 0;
        if !may_ask || !(self.parts.shrink_to(bytes_max.saturating_sub(bytes), id, self.now) || is_alone) {
            return;
        }
        self.parts.insert(id, CachedPart { state: PartState::Loading, bytes, used: self.now, is_spent: false, streak });
        let cache = self.cache.clone();
        let partition = self.reading.id;
        let run = *run;
        let wake = self.reading.wake.clone();
        self.cache.env.spawn(async move {
            cache.load(partition, run, block).await;
            wake();
        });
    }
}

impl CachedPart {
    fn is_untouched(&self, now: Instant, time: Duration) -> bool {
        !matches!(self.state, PartState::Loading) && now >= self.used + time
    }
}

impl CachedParts {
    fn insert(&mut self, id: PartId, part: CachedPart) {
        self.remove(id);
        self.bytes += part.bytes;
        self.wanted_bytes += part.bytes;
        self.by_id.insert(id, part);
    }

    fn remove(&mut self, id: PartId) {
        self.spend(id);
        self.bytes -= self.by_id.remove(&id).map_or(0, |part| part.bytes);
    }

    fn spend(&mut self, id: PartId) {
        if let Some(part) = self.by_id.get_mut(&id).filter(|part| !part.is_spent) {
            part.is_spent = true;
            self.wanted_bytes -= part.bytes;
        }
    }

    /// Evicts spent and unwanted parts, least recently used first, until at most `bytes` are held. Returns false if
    /// that is not enough. Blocks are located through their head, so a head is kept while its blocks, or the `next`
    /// part, need it.
    fn shrink_to(&mut self, bytes: usize, next: PartId, now: Instant) -> bool {
        if self.bytes > bytes {
            let since = self.contention.filter(|(_, last)| now < *last + EVICTABLE_AFTER / 2).map_or(now, |it| it.0);
            self.contention = Some((since, now));
            let is_unwanted =
                |part: &CachedPart| now >= since + CONTENTION_PERIOD && part.is_untouched(now, EVICTABLE_AFTER);
            let leads_on = |&(pack, position, block): &PartId| {
                let mut blocks = self.by_id.range((pack, position, Some(0))..=(pack, position, Some(usize::MAX)));
                block.is_none() && ((pack, position) == (next.0, next.1) || blocks.any(|(_, it)| !it.is_spent))
            };
            let free = self.by_id.iter().filter(|(id, it)| is_unwanted(it) || (it.is_spent && !leads_on(id)));
            let mut free: Vec<_> = free.map(|(id, part)| (!part.is_spent, part.used, *id)).collect();
            free.sort_unstable_by(|a, b| b.cmp(a));
            while let Some((_, _, id)) = free.pop().filter(|_| self.bytes > bytes) {
                self.remove(id);
            }
        }
        self.bytes <= bytes
    }
}

fn is_small(run: &Run) -> bool {
    run.length as usize <= BLOCK_BYTES
}

/// The size of the request for a block or a head.
fn length_of(run: &Run, block: Option<&(Arc<RunHeader>, usize)>) -> usize {
    match block {
        Some((head, index)) => head.blocks[*index].length as usize,
        None if is_small(run) => run.length as usize,
        None => run.head_length as usize,
    }
}
