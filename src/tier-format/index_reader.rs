//! Looks up the runs of a span in the indexes, and caches the index heads and blocks that it reads.
//!
//! Invariants: a lookup is a binary search over the indexes, and reads one head and one block of each index that it
//! probes. It is an error if a span covers an offset that no index lists. Objects never change, so the cache is never
//! stale.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cache::{TierRead, Wake};
use crate::index::{self, IndexContents, IndexHeader, IndexPart, IndexPiece, IndexedPack, PieceKey};
use crate::meters::{TierMetrics, TierOperation};
use crate::packs::Packs;
use crate::rereading::read_with_retries;
use crate::tier_error::TierError;
use ottla_base::env::Env;
use ottla_base::ids::{Offset, TopicIdPartition, WallMillis};
use ottla_image::tier::{PackId, Run, TierIndexes};

const CACHE_BYTES: usize = 16 << 20;
/// The maximum number of parts being loaded for fetch requests, and of partitions waiting for one part.
const LOADING_MAX: usize = 64;
const WAITING_MAX: usize = 1024;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A search fails after this many reads, which can only happen if the cache is far too small.
const READS_MAX: usize = 256;

/// What to find: the first runs of a log that end after `offset` and may have a timestamp of at least `since_ms`.
#[derive(Clone, Copy)]
pub struct RunQuery {
    pub id: TopicIdPartition,
    pub offset: Offset,
    pub since_ms: WallMillis,
}

/// Consecutive runs, of which the last matches a query, and the number of their index.
pub type LocatedRuns = (u32, Arc<Vec<Run>>);

/// The indexes of one cluster.
pub struct IndexReader {
    env: Env,
    packs: Packs,
    cache: Mutex<IndexCache>,
}

/// The pack of an index, and the position of its head or of a block.
type IndexPartId = (PackId, u32);

#[derive(Clone)]
enum CachedIndexPart {
    Head(Arc<IndexHeader>),
    Block(Arc<[IndexPiece]>),
}

/// The head of the index at this place, or one of its blocks.
type IndexPartRequest = (Run, Option<IndexPart>);

#[derive(Default)]
struct IndexCache {
    /// The cached parts, each with its size and the value of `clock` at its last use.
    parts: BTreeMap<IndexPartId, (CachedIndexPart, usize, u64)>,
    bytes: usize,
    clock: u64,
    loading: BTreeMap<IndexPartId, BTreeMap<TopicIdPartition, Wake>>,
    /// When the last attempt failed, and whether the unreadable part still has to be reported to a reader.
    failed: BTreeMap<IndexPartId, (Instant, bool)>,
}

impl RunQuery {
    pub fn at(id: TopicIdPartition, offset: Offset) -> RunQuery {
        RunQuery { id, offset, since_ms: WallMillis::MIN }
    }

    fn is_after(&self, (id, end, max_timestamp): &PieceKey) -> bool {
        *id < self.id || (*id == self.id && (*end <= self.offset || *max_timestamp < self.since_ms))
    }
}

impl IndexReader {
    pub fn new(env: &Env, packs: Packs) -> IndexReader {
        IndexReader { env: env.clone(), packs, cache: Mutex::default() }
    }

    /// Reads the complete contents of the index at `place`.
    pub async fn contents(&self, place: Run) -> Result<IndexContents, TierError> {
        let stored = self.read(&place, &(0..place.length)).await?;
        self.env.blocking(move || IndexContents::decode(&place, &stored)).await
    }

    /// Reads only the pack list of the index at `place`.
    pub async fn packs_of(&self, place: Run) -> Result<BTreeMap<PackId, IndexedPack>, TierError> {
        let read = || async move {
            let head = IndexHeader::decode(&place, &self.read(&place, &(0..place.head_length)).await?)?;
            let stored = self.read(&place, &head.packs.0).await?;
            self.env.blocking(move || index::decode_packs(&place, &head.packs, &stored)).await
        };
        read_with_retries(read).await
    }

    /// Finds the runs that match `query`. Returns `None` if no run of the span matches.
    pub async fn locate(&self, indexes: &TierIndexes, query: RunQuery) -> Result<Option<LocatedRuns>, TierError> {
        for _ in 0..READS_MAX {
            let outcome = self.cache.lock().search(indexes, query);
            match outcome {
                Ok(found) => return checked(indexes, query, found),
                Err(wanted) => self.load(wanted).await?,
            }
        }
        Err(TierError::Unavailable("too many concurrent reads of the tiered storage index".into()))
    }

    /// Returns the runs starting with the one that contains the offset of `query`, if that needs no request to the
    /// bucket. Otherwise, `wake` is called when the caller should try again. A failure is reported once per attempt,
    /// and only if `takes_errors` is set.
    pub fn try_locate(
        self: &Arc<Self>,
        indexes: &TierIndexes,
        meters: &Arc<TierMetrics>,
        query: RunQuery,
        wake: &Wake,
        takes_errors: bool,
    ) -> Result<Arc<Vec<Run>>, TierRead> {
        let cache = &mut *self.cache.lock();
        let now = self.env.now();
        let wanted = match cache.search(indexes, query).map(|found| checked(indexes, query, found)) {
            Ok(Ok(Some((_, runs)))) => return Ok(runs),
            Ok(failed) => {
                meters.note(TierOperation::Fetch, self.env.wall_ms(), failed.err().map(|why| why.to_string()));
                return Err(TierRead::Unreadable);
            }
            Err(wanted) => wanted,
        };
        let id = id_of(&wanted);
        cache.failed.retain(|_, (at, is_untold)| now < *at + if *is_untold { 20 * RETRY_DELAY } else { RETRY_DELAY });
        if let Some((_, is_untold)) = cache.failed.get_mut(&id) {
            let is_told_now = std::mem::replace(is_untold, *is_untold && !takes_errors);
            return Err(if is_told_now { TierRead::Unreadable } else { TierRead::Pending });
        }
        if !cache.loading.contains_key(&id) && cache.loading.len() < LOADING_MAX {
            cache.loading.insert(id, BTreeMap::new());
            self.env.spawn(self.clone().load_for_fetches(wanted, meters.clone()));
        }
        if let Some(waiting) = cache.loading.get_mut(&id).filter(|waiting| waiting.len() < WAITING_MAX) {
            waiting.insert(query.id, wake.clone());
        }
        Err(TierRead::Pending)
    }

    async fn load_for_fetches(self: Arc<Self>, wanted: IndexPartRequest, meters: Arc<TierMetrics>) {
        let id = id_of(&wanted);
        let failure = self.load(wanted).await.err();
        meters.note(TierOperation::Fetch, self.env.wall_ms(), failure.as_ref().map(TierError::to_string));
        let waiting = {
            let mut cache = self.cache.lock();
            let failed = failure.map(|why| (id, (self.env.now(), !matches!(why, TierError::Unavailable(_)))));
            cache.failed.extend(failed);
            cache.loading.remove(&id).unwrap_or_default()
        };
        waiting.values().for_each(|wake| wake());
    }

    async fn load(&self, wanted: IndexPartRequest) -> Result<(), TierError> {
        let place = &wanted.0;
        let range = wanted.1.as_ref().map_or(0..wanted.0.head_length, |(range, _)| range.clone());
        let stored = self.read(place, &range).await?;
        let part = match &wanted.1 {
            Some(block) => CachedIndexPart::Block(index::decode_block(place, block, &stored)?.into()),
            None => CachedIndexPart::Head(Arc::new(IndexHeader::decode(place, &stored)?)),
        };
        self.cache.lock().insert(id_of(&wanted), part, 2 * stored.len() + 1024);
        Ok(())
    }

    async fn read(&self, place: &Run, range: &std::ops::Range<u32>) -> Result<Bytes, TierError> {
        let at = |offset: u32| u64::from(place.position) + u64::from(offset);
        self.packs.get(place.pack, at(range.start)..at(range.end)).await
    }
}

impl IndexCache {
    /// Returns the first matching piece, or the part that must be loaded to continue the search.
    fn search(&mut self, indexes: &TierIndexes, query: RunQuery) -> Result<Option<LocatedRuns>, IndexPartRequest> {
        let Some(span) = indexes.span(query.id) else { return Ok(None) };
        let newest = indexes.summaries().next_back().map_or(0, |(number, _)| number);
        let mut numbers = span.first.index..newest.saturating_add(1);
        let mut found = None;
        while !numbers.is_empty() {
            let middle = numbers.start + (numbers.end - numbers.start - 1) / 2;
            let Some((number, summary)) = indexes.summaries_from(middle).next().filter(|it| it.0 < numbers.end) else {
                numbers.end = middle;
                continue;
            };
            match self.probe(summary.place, query)? {
                Some(runs) => {
                    let has_offset = runs.first().is_some_and(|first| first.from <= query.offset);
                    numbers.end = if has_offset { 0 } else { middle };
                    found = Some((number, runs));
                }
                None => numbers.start = number + 1,
            }
        }
        Ok(found)
    }

    fn probe(&mut self, place: Run, query: RunQuery) -> Result<Option<Arc<Vec<Run>>>, IndexPartRequest> {
        let Some(CachedIndexPart::Head(head)) = self.touch((place.pack, 0)) else { return Err((place, None)) };
        let first = head.blocks.partition_point(|(key, _)| query.is_after(key));
        let Some((_, block)) = head.blocks.get(first) else { return Ok(None) };
        let Some(CachedIndexPart::Block(pieces)) = self.touch((place.pack, block.0.start)) else {
            return Err((place, Some(block.clone())));
        };
        let piece = pieces.iter().find(|(key, _)| !query.is_after(key));
        Ok(piece.filter(|((id, ..), _)| *id == query.id).map(|(_, runs)| runs.clone()))
    }

    fn touch(&mut self, id: IndexPartId) -> Option<CachedIndexPart> {
        let (part, _, used) = self.parts.get_mut(&id)?;
        self.clock += 1;
        *used = self.clock;
        Some(part.clone())
    }

    fn insert(&mut self, id: IndexPartId, part: CachedIndexPart, bytes: usize) {
        while self.bytes + bytes > CACHE_BYTES
            && let Some(oldest) = self.parts.iter().min_by_key(|(_, (.., used))| *used).map(|(id, _)| *id)
        {
            self.bytes -= self.parts.remove(&oldest).map_or(0, |(_, bytes, _)| bytes);
        }
        self.clock += 1;
        self.bytes += bytes;
        self.bytes -= self.parts.insert(id, (part, bytes, self.clock)).map_or(0, |(_, bytes, _)| bytes);
    }
}

fn id_of((place, block): &IndexPartRequest) -> IndexPartId {
    (place.pack, block.as_ref().map_or(0, |(range, _)| range.start))
}

/// Trims `found` to the span, and fails if an offset of the span is not among the runs.
fn checked(
    indexes: &TierIndexes,
    query: RunQuery,
    found: Option<LocatedRuns>,
) -> Result<Option<LocatedRuns>, TierError> {
    let Some(span) = indexes.span(query.id).filter(|span| query.offset < span.to) else { return Ok(None) };
    let found = found.map(|(number, runs)| match runs.last().is_some_and(|last| last.to > span.to) {
        true => (number, Arc::new(truncate_runs(&runs, span.to))),
        false => (number, runs),
    });
    let found = found.filter(|(_, runs)| runs.last().is_some_and(|last| last.to > query.offset));
    let has_offset = found.as_ref().is_some_and(|(_, runs)| runs[0].from <= query.offset);
    if query.since_ms == WallMillis::MIN && !has_offset {
        let why = format!(
            "offset {} is missing from the tiered storage index. Run `ottla tier rebuild` to rebuild the index from \
             the objects in the bucket",
            query.offset
        );
        return Err(TierError::Unreadable(why));
    }
    Ok(found)
}

/// The part of `runs` below `end`, which is the end of a batch.
pub fn truncate_runs(runs: &[Run], end: Offset) -> Vec<Run> {
    runs.iter().take_while(|run| run.from < end).map(|run| Run { to: run.to.min(end), ..*run }).collect()
}
