//! A cache of the blocks whose checksums were verified recently. Pure: time is an argument.
//!
//! Invariant: a location always refers to the same bytes, because file numbers are never reused.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use super::value_format::{FileNumber, ValueLocation};
use crate::envelope;
use ottla_records::{BatchHeader, BatchSummary, gaps};

/// The maximum time for which a verification is valid, and for which a deleted file stays open for the responses that
/// use it.
pub(super) const VALID_MAX: Duration = Duration::from_secs(60);
/// Each of the two generations holds one block per this many bytes of the memory for sorting, within these limits. A
/// block takes about 150 bytes, and the maximum covers 1 GB of unsorted batches of 16 KB.
const SORTING_BYTES_PER_BLOCK: usize = 3 << 10;
const BLOCKS_MIN: usize = 16 << 10;
const BLOCKS_MAX: usize = 64 << 10;

/// The result of verifying a block, and the time of the verification.
#[derive(Clone, Copy)]
pub(super) struct BlockVerification {
    pub summary: BatchSummary,
    pub at: Instant,
}

#[derive(Default)]
pub(super) struct BlockVerifications {
    generation_blocks: usize,
    /// The newer generation comes first.
    generations: [BTreeMap<(FileNumber, u64), BlockVerification>; 2],
    /// The time of the first and of the newest verification in the newer generation.
    times: Option<(Instant, Instant)>,
}

impl BlockVerifications {
    pub(super) fn new(sorting_bytes: usize) -> BlockVerifications {
        let generation_blocks = (sorting_bytes / SORTING_BYTES_PER_BLOCK).clamp(BLOCKS_MIN, BLOCKS_MAX);
        BlockVerifications { generation_blocks, ..BlockVerifications::default() }
    }

    pub(super) fn clear(&mut self) {
        (self.generations, self.times) = Default::default();
    }

    pub(super) fn add(&mut self, place: ValueLocation, verification: BlockVerification) {
        let at = verification.at;
        let (mut first, newest) = self.times.unwrap_or((at, at));
        if self.generations[0].len() >= self.generation_blocks || at >= first + VALID_MAX {
            self.generations[1] = std::mem::take(&mut self.generations[0]);
            first = at;
        }
        self.generations[0].insert((place.file, place.at), verification);
        self.times = Some((first, newest.max(at)));
    }

    pub(super) fn find(&self, place: ValueLocation) -> Option<BlockVerification> {
        let found = self.generations.iter().find_map(|generation| generation.get(&(place.file, place.at)));
        found.copied().filter(|found| found.summary.bytes == place.length)
    }

    /// Forgets each block of `file` that overlaps `range`.
    pub(super) fn forget(&mut self, file: FileNumber, range: Range<u64>) {
        let is_forgotten =
            |(_, start): &(_, u64), it: &mut BlockVerification| start + u64::from(it.summary.bytes) > range.start;
        for generation in &mut self.generations {
            let before = generation.range((file, 0)..(file, range.start)).next_back();
            let first = before.map_or((file, range.start), |(key, _)| *key);
            generation.extract_if(first..(file, range.end), is_forgotten).for_each(drop);
        }
    }

    /// Frees the memory once all verifications have expired. Returns whether the cache is empty.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        if self.times.is_some_and(|(_, newest)| now >= newest + VALID_MAX) {
            self.clear();
        }
        self.times.is_none()
    }
}

/// Extends the summary `before` with the batch that begins with `head`. Returns `None` if the batch cannot be sent as
/// it is stored, or starts a different leader epoch.
pub(super) fn verbatim_summary(before: Option<BatchSummary>, head: &[u8]) -> Option<BatchSummary> {
    let header = BatchHeader::parse(head).ok().filter(|_| !envelope::is_envelope(head) && !gaps::is_empty(head))?;
    let has_same_epoch = before.is_none_or(|before| before.leader_epoch == header.leader_epoch);
    has_same_epoch.then(|| BatchSummary::with(before, &header))
}
