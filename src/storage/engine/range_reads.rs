//! A fetch that returns file ranges instead of bytes. Each range is verified during the fetch, unless it was verified
//! recently and is still in the page cache. Blocks that [`super::direct_reads`] has read are returned as bytes.
//!
//! Invariant: this read never reports an error. It stops before any data that is damaged, small, encrypted or without
//! records, and leaves that to [`super::batch_reads`].

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::batch_reads::{READ_AHEAD_BYTES, STEP_READS_MAX, is_sorted};
use super::batch_rows::{BatchFrame, BatchRow, id_in};
use super::blocks::{BLOCK_BYTES_MAX, SealedBlock};
use super::cached_file::CachedFile;
use super::direct::HUGE_PAGE_BYTES;
use super::plan::{self, BatchSource, PlanLimits, ReadPlan};
use super::reads;
use super::store::Store;
use super::value_format::ValueLocation;
use super::verifications::{BlockVerification, VALID_MAX, verbatim_summary};
use super::watched_file::ReadWatch;
use crate::keys::LogNumber;
use ottla_base::deferred_records::{FileTransfer, VerifiedRange};
use ottla_base::env::SenderThreads;
use ottla_base::ids::Offset;
use ottla_records::{BatchHeader, BatchSummary, checksum, gaps, layout};

/// If blocks are smaller than this on average, a response would need too much memory to list them.
const BLOCK_BYTES_MIN: u64 = 8 << 10;
/// Smaller blocks, and all blocks of a read with a smaller average, are copied when they are sent. That costs little
/// more than sending each from its file, and the file can still become a spare.
const ZERO_COPY_BYTES_MIN: u64 = 32 << 10;
/// A range that has waited longer than this is read again if its verification may have been invalidated in the
/// meantime.
const REVERIFY_AFTER: Duration = Duration::from_secs(1);

thread_local! {
    /// The bytes that are being verified.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Verified batches, and where they can be sent from.
pub type SummarizedRange = (BatchSummary, VerifiedBatches);

/// The location of verified batches.
pub enum VerifiedBatches {
    InFile(Arc<dyn VerifiedRange>),
    /// In one of the data directory's few pooled buffers, so the batches need no other memory.
    InBuffer(Bytes),
}

/// A request to read a range of a log.
pub(crate) struct RangeRead {
    pub log: LogNumber,
    pub offsets: Range<Offset>,
    pub bytes_max: u64,
    pub at_least_one: bool,
    /// How long a verification is valid (`ottla.read.verification.ms`).
    pub valid_for: Duration,
    /// The response cannot hold the batches. If it can, small ones are cheaper to read into it than to read twice.
    pub is_memory_low: bool,
}

/// Verified batches in one file. The weak reference keeps the file open, even after its deletion, until
/// [`super::files`] revokes it.
struct FileRange {
    file: Weak<CachedFile>,
    /// Small blocks share a range, so that their response needs little memory.
    blocks: Vec<RangeBlock>,
    is_zero_copy: bool,
    valid_until: Instant,
    /// The time when the read found this range, and the file's miss count at that time.
    found: (Instant, u64),
    is_revoked: Arc<AtomicBool>,
    watch: Arc<ReadWatch>,
}

/// A block whose batches, from its byte `skipped` on, are at byte `start` of a range.
struct RangeBlock {
    place: ValueLocation,
    skipped: u32,
    start: u32,
}

impl RangeRead {
    /// The first batches of the read; `None` if too few of them qualify. Blocking.
    pub(super) fn run(&self, store: &Store) -> Option<Vec<SummarizedRange>> {
        if self.bytes_max < 4 * ZERO_COPY_BYTES_MIN || store.files.reading().is_stalled() {
            return None;
        }
        let (blocks, count, is_large) = self.locate(store)?;
        let places: Vec<_> = blocks.iter().map(|block| block.place).collect();
        let is_zero_copy = |place: &ValueLocation| is_large && !is_small(place);
        let open = |place: &ValueLocation| store.files.open_for_sending(place.file, is_zero_copy(place));
        let files: Vec<_> = places[..count].iter().map_while(open).collect();
        let next = &places[count..count + self.count_fitting(&blocks[count..])];
        if is_large
            && files.len() == count
            && let Some(read) = store.direct_reads.read(&store.files, &places[..count], next)
        {
            let verify = |(block, bytes): (_, Bytes)| {
                let (start, summary) = self.verify_block(block, &bytes)?;
                Some((summary, VerifiedBatches::InBuffer(bytes.slice(start..start + summary.bytes as usize))))
            };
            let ranges: Vec<_> = blocks.iter().zip(read).map_while(verify).collect();
            return (2 * ranges.len() > count).then_some(ranges);
        }
        let find_earlier = || blocks.iter().zip(&files).map(|(block, file)| self.earlier(store, block, file)).collect();
        let mut earlier: Vec<_> = find_earlier();
        if earlier.iter().any(Option::is_none) {
            reads::prefetch(&store.files, &places, count).ok()?;
            // The prefetch may have reloaded pages of verified blocks.
            earlier = find_earlier();
        }
        let mut ranges = Vec::<(BatchSummary, FileRange)>::new();
        for ((block, file), earlier) in blocks.iter().zip(&files).zip(earlier) {
            let found = earlier.map(|it| (0, it)).or_else(|| self.verify(store, block, file));
            let Some((skipped, BlockVerification { summary, at: verified })) = found else { break };
            let part = RangeBlock { place: block.place, skipped: skipped as u32, start: 0 };
            let valid_until = verified + self.valid_for.min(VALID_MAX);
            let is_zero_copy = is_zero_copy(&block.place);
            if let Some((before, range)) = ranges.last_mut().filter(|(_, range)| !range.is_zero_copy && !is_zero_copy)
                && (range.blocks[0].place.file, before.leader_epoch) == (block.place.file, summary.leader_epoch)
                && u64::from(before.bytes) + u64::from(summary.bytes) <= BLOCK_BYTES_MAX
            {
                range.blocks.push(RangeBlock { start: before.bytes, ..part });
                *before = before.joined(summary);
                range.valid_until = range.valid_until.min(valid_until);
                continue;
            }
            let range = FileRange {
                file: Arc::downgrade(file),
                blocks: vec![part],
                is_zero_copy,
                valid_until,
                found: (store.files.env().now(), file.misses.load(Ordering::Relaxed)),
                is_revoked: file.is_revoked.clone(),
                watch: store.files.watch().clone(),
            };
            ranges.push((summary, range));
        }
        let is_enough = 2 * ranges.iter().map(|(_, range)| range.blocks.len()).sum::<usize>() > count;
        let ranges = ranges.into_iter().map(|(summary, range)| (summary, VerifiedBatches::InFile(Arc::new(range))));
        is_enough.then(|| ranges.collect())
    }

    /// Returns the blocks starting at the first offset, how many of them belong to this read, and whether those are
    /// large on average. The others are read ahead.
    fn locate(&self, store: &Store) -> Option<(Vec<SealedBlock>, usize, bool)> {
        let ReadPlan { located, end } = self.plan(store)?;
        let as_block = |source: &BatchSource| match *source {
            BatchSource::Block(ref block) => Some(block.clone()),
            // The next commit evicts the last pages of the value log, which would invalidate a whole response.
            BatchSource::Batch(_, BatchRow::At(place, _)) if is_small(&place) && is_being_written(store, place) => None,
            BatchSource::Batch(id, BatchRow::At(place, Some(frame))) => Some(SealedBlock::of(id, place, frame)),
            BatchSource::Batch(..) => None,
        };
        let mut blocks: Vec<_> = located.iter().map_while(as_block).collect();
        let is_complete = blocks.len() == located.len() && end == id_in(self.log, self.offsets.end as u64);
        let count = self.count_fitting(&blocks).max(1);
        let bytes: u64 = blocks.get(..count)?.iter().map(|block| u64::from(block.place.length)).sum();
        // A response that ends before a small batch must still be worth its round trip.
        let is_short = count == blocks.len() && !is_complete && bytes < (self.bytes_max / 2).min(READ_AHEAD_BYTES);
        (bytes >= count as u64 * self.block_bytes_min() && !is_short).then_some(())?;
        let is_large = bytes >= count as u64 * ZERO_COPY_BYTES_MIN;
        // Each small block may take a disk operation of its own.
        let count = if is_large { count } else { count.min(STEP_READS_MAX) };
        let ahead = located[count..].iter().take_while(|next| is_large || is_sorted(next)).count();
        blocks.truncate(count + ahead.min(count.max((READ_AHEAD_BYTES / BLOCK_BYTES_MAX) as usize)));
        Some((blocks, count, is_large))
    }

    fn block_bytes_min(&self) -> u64 {
        if self.is_memory_low { BLOCK_BYTES_MIN } else { ZERO_COPY_BYTES_MIN }
    }

    fn count_fitting(&self, blocks: &[SealedBlock]) -> usize {
        let take =
            |left: &mut u64, block: &SealedBlock| left.checked_sub(block.place.length.into()).map(|it| *left = it);
        blocks.iter().scan(self.bytes_max, take).count()
    }

    fn plan(&self, store: &Store) -> Option<ReadPlan> {
        let at = id_in(self.log, self.offsets.start as u64);
        let end = id_in(self.log, self.offsets.end as u64);
        let known = store.known_blocks.lock();
        if let Some(plan) = known.plan(at..end, self.bytes_max + READ_AHEAD_BYTES) {
            return Some(plan);
        }
        let generation = known.generation;
        drop(known);
        let limits = PlanLimits {
            row_bytes_min: self.block_bytes_min(),
            block_bytes: self.bytes_max + 5 * READ_AHEAD_BYTES,
            ..PlanLimits::of(self.bytes_max)
        };
        let _pending = store.files.reading().begin();
        let plan = plan::plan_from_floor(&*store.view_for_readers().ok()?, id_in(self.log, 0)..end, at, limits).ok()?;
        store.known_blocks.lock().add(generation, &plan);
        Some(plan)
    }

    /// The earlier verification of a block that is requested in full, if it is still valid.
    fn earlier(&self, store: &Store, block: &SealedBlock, file: &CachedFile) -> Option<BlockVerification> {
        let found = store.files.watch().verifications.lock().find(block.place)?;
        // The verification must stay valid until the response has been sent.
        let is_valid = store.files.env().now() < found.at + self.valid_for.min(VALID_MAX) / 8 * 7;
        let is_wanted = block.is_whole()
            && found.summary.base_offset >= self.offsets.start
            && u64::from(block.place.length) <= self.bytes_max;
        // One page is enough here: all of the block's pages are checked when it is sent.
        (is_valid && is_wanted && file.is_middle_cached(block.place)).then_some(found)
    }

    /// Verifies the requested batches of a block. Returns the position where they begin in it.
    fn verify(&self, store: &Store, block: &SealedBlock, file: &CachedFile) -> Option<(usize, BlockVerification)> {
        let at = store.files.env().now();
        let found = SCRATCH.with_borrow_mut(|scratch| {
            scratch.resize(BLOCK_BYTES_MAX as usize, 0);
            if block.first == block.last {
                return Some((0, self.verify_batch(block, file, scratch)?));
            }
            let bytes = scratch.get_mut(..block.place.length as usize)?;
            file.read_exact(bytes, block.place.at).ok()?;
            self.verify_block(block, bytes)
        });
        if found.is_none() && store.files.watch().verifications.lock().find(block.place).is_some() {
            file.invalidate_range(block.place.at..u64::MAX);
        }
        let (skipped, summary) = found?;
        if summary.bytes == block.place.length {
            store.files.watch().verifications.lock().add(block.place, BlockVerification { summary, at });
        }
        Some((skipped, BlockVerification { summary, at }))
    }

    fn verify_block(&self, block: &SealedBlock, bytes: &[u8]) -> Option<(usize, BatchSummary)> {
        let mut found: Option<(usize, BatchSummary)> = None;
        for (_, range) in block.framed_batches(bytes)?.into_iter().filter(|(id, _)| block.ids.contains(id)) {
            let batch = &bytes[range.clone()];
            let header = BatchHeader::parse(batch).ok().filter(|header| header.magic == ottla_records::MAGIC)?;
            let start = found.map_or(range.start, |(start, _)| start);
            // Only a block that fits is followed by another.
            if found.is_some() && (range.end - start) as u64 > self.bytes_max {
                break;
            }
            ottla_records::crc_matches(batch).then_some(())?;
            if header.next_offset() > self.offsets.start {
                let summary = verbatim_summary(found.map(|(_, summary)| summary), batch)?;
                found = Some((start, (found.is_some() || self.may_begin_with(&header)).then_some(summary)?));
            }
        }
        found
    }

    /// Verifies a block of one batch in pieces, since it may be large.
    fn verify_batch(&self, block: &SealedBlock, file: &CachedFile, scratch: &mut [u8]) -> Option<BatchSummary> {
        let length = block.place.length as usize;
        let head = &mut scratch[..length.min(BLOCK_BYTES_MAX as usize)];
        file.read_exact(head, block.place.at).ok()?;
        let header = BatchHeader::parse(head).ok().filter(|header| self.may_begin_with(header))?;
        let frame = BatchFrame { max_timestamp: header.max_timestamp, leader_epoch: header.leader_epoch };
        let is_framed = header.magic == ottla_records::MAGIC
            && (header.base_offset as u64, header.size_bytes()) == (block.first as u64, length)
            && SealedBlock::of(block.first, block.place, frame).frames == block.frames;
        let summary = verbatim_summary(None, head).filter(|_| is_framed)?;
        let mut crc = checksum::of(&head[layout::ATTRIBUTES..]);
        for at in (head.len()..length).step_by(BLOCK_BYTES_MAX as usize) {
            let piece = &mut scratch[..(length - at).min(BLOCK_BYTES_MAX as usize)];
            file.read_exact(piece, block.place.at + at as u64).ok()?;
            crc = checksum::joined(crc, checksum::of(piece), piece.len());
        }
        (crc == header.crc).then_some(summary)
    }

    /// False for a batch that does not fit, or that may have no record at or after the first offset.
    fn may_begin_with(&self, header: &BatchHeader) -> bool {
        let has_records = header.base_offset >= self.offsets.start
            || (header.next_offset() > self.offsets.start && !gaps::is_sparse(header));
        has_records && (self.at_least_one || header.size_bytes() as u64 <= self.bytes_max)
    }
}

fn is_small(place: &ValueLocation) -> bool {
    u64::from(place.length) < ZERO_COPY_BYTES_MIN
}

/// True if `place` may share a folio of the page cache with the next commit of an active producer.
fn is_being_written(store: &Store, place: ValueLocation) -> bool {
    let end = store.values.end();
    place.file == end.file && place.end() + HUGE_PAGE_BYTES as u64 > end.at && store.files.scheduler().has_producers()
}

impl VerifiedRange for FileRange {
    fn threads(&self) -> &Arc<SenderThreads> {
        &self.watch.senders
    }

    fn is_zero_copy(&self) -> bool {
        self.is_zero_copy
    }

    fn transfer(&self, part: Range<usize>, transfer: &mut FileTransfer<'_>) -> Option<io::Result<usize>> {
        let now = self.watch.scheduler.env.now();
        let file = self.file.upgrade()?;
        let index = self.blocks.partition_point(|block| block.start as usize <= part.start).checked_sub(1)?;
        let RangeBlock { place, start, skipped } = self.blocks[index];
        let end = self.blocks.get(index + 1).map_or(part.end, |next| part.end.min(next.start as usize));
        let in_file = |position: usize| place.at + u64::from(skipped) + position as u64 - u64::from(start);
        let may_be_reloaded =
            now >= self.found.0 + REVERIFY_AFTER && file.misses.load(Ordering::Relaxed) != self.found.1;
        if now >= self.valid_until || (may_be_reloaded && self.watch.verifications.lock().find(place).is_none()) {
            return None;
        }
        file.transfer(in_file(part.start)..in_file(end), transfer)
    }

    fn is_revoked(&self) -> bool {
        self.watch.pending.is_stalled() || self.is_revoked.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests;
