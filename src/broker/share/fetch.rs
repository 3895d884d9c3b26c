//! A fetch of records for a member of a share group.
//!
//! Partitions are read one after the other until there are enough records; the session rotates which one is read first.
//! If there are no records, the fetch waits on its partitions. Records are acquired when they are about to be sent, not
//! while a fetch waits.
//!
//! Invariants: batches are returned as they are stored, without a copy. A batch is returned only if some of its records
//! were acquired. The batches of a partition are in ascending order and do not overlap. An offset without a record is
//! never acquired: it is archived, so it does not count as a delivery or become a dead-letter record.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::groups::{ShareGroups, ShareSettings};
use super::hosted::HostedSharePartition;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, TopicIdPartition};
use ottla_base::memory::{RecordMemory, Reservation};
use ottla_partitions::share::{AcquireRequest, AcquiredRange, LogBatch, NextRead, count_share_fetch};
use ottla_partitions::{FetchWait, Read, ReadRequest};
use ottla_records::{BatchHeader, CommittedBatches, gaps};

/// The bytes that are read from a log at a time. The number of records in them is known only after the read.
const READ_BYTES: usize = 1 << 20;

/// A read from a log: where it began, what it returned, and its [`log_batches`].
struct CompletedShareRead<'a> {
    next: NextRead,
    read: Read,
    log: &'a [LogBatch],
}

/// The parameters of one member's fetch.
#[derive(Clone, Debug)]
pub struct ShareFetch {
    pub member: Arc<str>,
    pub settings: ShareSettings,
    pub records_max: i64,
    /// If true, `records_max` is a strict limit; else the last batch is delivered whole.
    pub is_strict: bool,
    /// The number of records that the client wants to receive and acknowledge at a time. Its polls return whole ranges.
    pub range_records: i64,
    pub bytes_min: usize,
    pub bytes_max: usize,
    /// How long the fetch may wait for `bytes_min`.
    pub wait_max: Duration,
}

/// Records of one partition for a member.
#[derive(Default, Debug)]
pub struct SharedRecords {
    pub batches: Vec<Bytes>,
    pub acquired: Vec<AcquiredRange>,
}

impl SharedRecords {
    fn count(&self) -> i64 {
        self.acquired.iter().map(|range| range.last - range.first + 1).sum()
    }

    /// Bytes of the batches.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

/// A partition, or the error that prevents fetching from it.
pub type ShareTarget = (TopicIdPartition, Result<Arc<HostedSharePartition>, ErrorCode>);

/// Partitions with records or an error.
pub type SharedReads = Vec<(TopicIdPartition, Result<SharedRecords, ErrorCode>)>;

/// As [`ShareFetch::run`], without waiting for memory. The caller must account for the batches, or defer them.
pub async fn run_streamed(fetch: &ShareFetch, groups: &Arc<ShareGroups>, targets: Vec<ShareTarget>) -> SharedReads {
    fetch.run_for(groups, targets, true).await.0
}

impl ShareFetch {
    /// Acquires records, and waits until there are some.
    pub async fn run(&self, groups: &Arc<ShareGroups>, targets: Vec<ShareTarget>) -> SharedReads {
        self.run_reserved(groups, targets).await.0
    }

    /// As [`ShareFetch::run`], with the memory that is reserved for the records.
    pub async fn run_reserved(
        &self,
        groups: &Arc<ShareGroups>,
        targets: Vec<ShareTarget>,
    ) -> (SharedReads, Reservation) {
        self.run_for(groups, targets, false).await
    }

    async fn run_for(
        &self,
        groups: &Arc<ShareGroups>,
        targets: Vec<ShareTarget>,
        is_streamed: bool,
    ) -> (SharedReads, Reservation) {
        let deadline = groups.env.now() + self.wait_max;
        loop {
            // Use a new wait each time, so that unchanged partitions can drop the earlier ones from their lists.
            let wait = FetchWait::new();
            targets.iter().flat_map(|(_, hosted)| hosted).for_each(|hosted| hosted.watch(&wait));
            let left = deadline.saturating_duration_since(groups.env.now());
            let readable = self.readable_bytes(&targets);
            if left.is_zero() || readable >= self.bytes_min.clamp(1, self.bytes_max.max(1)) {
                let (bytes_max, mut memory) = self.reserve(groups, readable, is_streamed).await;
                let shared = self.limited(bytes_max).acquire(groups, &targets).await;
                if left.is_zero() || !shared.is_empty() {
                    let bytes = shared.iter().flat_map(|(_, records)| records).map(SharedRecords::bytes).sum();
                    memory.settle(if is_streamed { 0 } else { bytes });
                    return (shared, memory);
                }
            }
            groups.env.timeout(left, wait.news()).await;
        }
    }

    /// This fetch with the group's limit of records, which is always strict, and at most `bytes_max`.
    fn limited(&self, bytes_max: usize) -> ShareFetch {
        let limit = self.settings.records_max;
        let records_max = limit.map_or(self.records_max, |limit| limit.min(self.records_max));
        ShareFetch { bytes_max, records_max, is_strict: self.is_strict || limit.is_some(), ..self.clone() }
    }

    /// The most bytes to acquire, and the memory for them.
    async fn reserve(&self, groups: &ShareGroups, readable: usize, is_streamed: bool) -> (usize, Reservation) {
        let pool = &groups.env.memory().consumers;
        // A fetch with nothing to read does not wait for memory.
        let bytes_max = if readable == 0 { 0 } else { self.bytes_max };
        if is_streamed {
            let memory = RecordMemory::new(pool);
            return (bytes_max.min(READ_BYTES.max(memory.available_bytes() / 4)), memory.into_reservation());
        }
        // Acquired records cannot be dropped and read again, so reserve enough memory for a batch of typical size.
        let memory = pool.reserve(READ_BYTES.min(bytes_max), self.bytes_min, bytes_max).await;
        (memory.bytes(), memory)
    }

    /// The bytes that can be read now, or the maximum value if a partition has an error.
    fn readable_bytes(&self, targets: &[ShareTarget]) -> usize {
        let mut bytes = 0;
        for (_, hosted) in targets {
            let next = hosted.as_ref().map_err(|code| *code).and_then(|hosted| {
                let next = hosted.next_read(&self.settings.limits)?;
                Ok(next.map(|next| hosted.partition.readable_bytes(next.from, self.bytes_max, self.settings.isolation)))
            });
            match next {
                Ok(readable) => bytes += readable.unwrap_or(0),
                Err(_) => return usize::MAX,
            }
        }
        bytes
    }

    async fn acquire(&self, groups: &Arc<ShareGroups>, targets: &[ShareTarget]) -> SharedReads {
        let mut shared = SharedReads::new();
        let mut records = 0;
        let mut bytes = 0;
        for (id, hosted) in targets {
            let read = match hosted {
                Ok(_) if records >= self.records_max || (bytes > 0 && bytes >= self.bytes_max) => continue,
                Ok(hosted) => self.acquire_from(groups, hosted, records, bytes).await,
                Err(code) => Err(*code),
            };
            if let (Ok(hosted), Ok(read)) = (hosted, &read) {
                count_share_fetch(&hosted.partition, read.bytes() as u64, read.count().unsigned_abs());
                records += read.count();
                bytes += read.bytes();
            }
            if read.as_ref().map_or(true, |read| !read.acquired.is_empty()) {
                shared.push((*id, read));
            }
        }
        shared
    }

    /// Acquires records from one partition, given the `records` and `bytes` already acquired from others.
    async fn acquire_from(
        &self,
        groups: &Arc<ShareGroups>,
        hosted: &Arc<HostedSharePartition>,
        records: i64,
        bytes: usize,
    ) -> Result<SharedRecords, ErrorCode> {
        let mut shared = SharedRecords::default();
        // The next read begins at this offset at the earliest.
        let mut read_to = Offset::MIN;
        loop {
            let records_max = self.records_max - records - shared.count();
            let bytes_left = self.bytes_max.saturating_sub(bytes + shared.bytes());
            let is_first = bytes == 0 && shared.batches.is_empty();
            let next = hosted.next_read(&self.settings.limits)?.filter(|next| next.from >= read_to);
            let Some(next) = next.filter(|_| records_max > 0 && (is_first || bytes_left > 0)) else {
                return Ok(shared);
            };
            let requested = ReadRequest {
                from: next.from,
                bytes_max: bytes_left.min(READ_BYTES),
                at_least_one: is_first,
                isolation: self.settings.isolation,
                leader_epoch: hosted.leader_epoch,
                last_fetched_epoch: -1,
                leader_only: true,
            };
            let read = match hosted.partition.read(requested).await {
                Ok(read) if !read.batches.is_empty() => read,
                // The log start offset may have advanced in the meantime. The next read takes that into account.
                Ok(_) | Err(ErrorCode::OffsetOutOfRange) => return Ok(shared),
                Err(_) if !shared.acquired.is_empty() => return Ok(shared),
                Err(code) => return Err(code),
            };
            let wanted_records = records_max.min(self.settings.limits.locks_max);
            let (read, log) = with_log_batches(&groups.env, read, wanted_records).await;
            let completed = CompletedShareRead { next, read, log: &log[..] };
            let goes_on = self.take(groups, hosted, completed, records_max, &mut shared);
            // Records after a long gap can be acquired only once the start offset has passed the gap, so they are read
            // again.
            let last_sent = shared.batches.last().and_then(|batch| BatchHeader::parse(batch).ok());
            read_to = last_sent.map_or(next.from, |last| last.last_offset().max(next.from)) + 1;
            if !goes_on {
                return Ok(shared);
            }
        }
    }

    /// Acquires the available records of one read. True if more may follow.
    fn take(
        &self,
        groups: &Arc<ShareGroups>,
        hosted: &Arc<HostedSharePartition>,
        completed: CompletedShareRead<'_>,
        records_max: i64,
        shared: &mut SharedRecords,
    ) -> bool {
        let CompletedShareRead { next, read, log } = completed;
        let requested =
            AcquireRequest { member: &self.member, read: next, batches: log, records_max, is_strict: self.is_strict };
        let acquired = hosted.acquire(groups, &requested);
        let is_wanted = |header: BatchHeader| {
            let first_behind = acquired.ranges.partition_point(|range| range.last < header.base_offset);
            acquired.ranges.get(first_behind).is_some_and(|range| range.first <= header.last_offset())
        };
        shared.batches.extend(read.batches.into_iter().filter(|batch| BatchHeader::parse(batch).is_ok_and(is_wanted)));
        // A strict limit applies to the whole range.
        let records_min = if self.is_strict { i64::MAX } else { self.range_records };
        shared.acquired.extend(acquired.ranges.iter().flat_map(|range| split(range, log, records_min)));
        acquired.has_more
    }
}

/// Splits a range before the first batch that begins after `records_min` records, and so on.
fn split(range: &AcquiredRange, log: &[LogBatch], records_min: i64) -> Vec<AcquiredRange> {
    let mut parts = Vec::new();
    let mut rest = *range;
    for batch in log.iter().filter(|batch| range.first < batch.first && batch.first <= range.last) {
        if batch.first - rest.first >= records_min {
            parts.push(AcquiredRange { last: batch.first - 1, ..rest });
            rest.first = batch.first;
        }
    }
    parts.push(rest);
    parts
}

/// Pairs a read with its [`log_batches`], which are computed on a blocking thread if that requires decoding a batch.
async fn with_log_batches(env: &Env, read: Read, wanted_records: i64) -> (Read, Vec<LogBatch>) {
    let mut with_records = read.batches.iter().filter(|batch| !gaps::is_empty(batch));
    let decodes = with_records.any(|batch| BatchHeader::parse(batch).is_ok_and(|header| gaps::is_sparse(&header)));
    let find = move || {
        let log = log_batches(&read, wanted_records);
        (read, log)
    };
    if decodes { env.blocking(find).await } else { find() }
}

/// The offsets of a read, and which of them are deliverable to the group. A batch from which records were removed is
/// split into its ranges of records; the list ends once `wanted_records` have been decoded for that.
fn log_batches(read: &Read, wanted_records: i64) -> Vec<LogBatch> {
    let mut aborted = CommittedBatches::new(read.aborted.clone().unwrap_or_default());
    let mut log = Vec::new();
    let mut decoded = 0;
    for bytes in &read.batches {
        // A log holds whole batches only.
        let Ok(header) = BatchHeader::parse(bytes) else { continue };
        let whole = header.base_offset..header.next_offset();
        // Markers are not delivered: librdkafka never acknowledges a response that has nothing else.
        let is_data = aborted.is_data(&header, bytes).unwrap_or(false);
        let deliverable =
            |range: Range<Offset>| LogBatch { first: range.start, last: range.end - 1, is_deliverable: true };
        if is_data && header.records_count > 0 {
            let ranges = gaps::is_sparse(&header).then(|| gaps::record_ranges(&header, bytes));
            if let Some(Ok(ranges)) = ranges {
                log.extend(ranges.into_iter().map(deliverable));
                decoded += i64::from(header.records_count);
            } else {
                log.push(deliverable(whole));
            }
        }
        skip_to(&mut log, &header);
        if decoded >= wanted_records {
            break;
        }
    }
    log
}

/// Adds the rest of a batch to `log` as not deliverable. Adjacent gaps are joined, so they are archived at once.
fn skip_to(log: &mut Vec<LogBatch>, header: &BatchHeader) {
    let last = header.last_offset();
    match log.last_mut() {
        Some(before) if before.last >= last => {}
        Some(before) if !before.is_deliverable => before.last = last,
        before => {
            let first = before.map_or(header.base_offset, |before| before.last + 1);
            log.push(LogBatch { first, last, is_deliverable: false });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::ProducerId;
    use ottla_partitions::LogOffsets;
    use ottla_records::clean::{BatchKind, Cleaned, Horizon, clean};
    use ottla_records::{BatchBuilder, EndMarker, Timestamps, stamp};

    #[test]
    fn ranges_are_split_where_batches_begin() {
        let log: Vec<LogBatch> =
            (0..10).map(|at| LogBatch { first: at * 3, last: at * 3 + 2, is_deliverable: true }).collect();
        let parts = |first, last, records_min| -> Vec<(Offset, Offset)> {
            let parts = split(&AcquiredRange { first, last, count: 1 }, &log, records_min);
            parts.iter().map(|part| (part.first, part.last)).collect()
        };
        assert_eq!(parts(0, 8, 1), [(0, 2), (3, 5), (6, 8)]);
        assert_eq!(parts(0, 11, 4), [(0, 5), (6, 11)]);
        assert_eq!(parts(4, 13, 3), [(4, 8), (9, 11), (12, 13)]);
        assert_eq!(parts(0, 29, 500), [(0, 29)]);
    }

    /// The log batches of a batch for each word and a record for each letter, from which every `x` was removed.
    fn erased(words: &str, wanted_records: i64) -> Vec<(Offset, Offset, bool)> {
        let mut end = 0;
        let mut batches = Vec::new();
        for word in words.split(' ') {
            let mut builder = BatchBuilder::new(1);
            word.bytes().for_each(|key| builder.push(1, Some(&[key]), Some(b"value"), &[]));
            let batch = stamp(builder.build(), end, 0, Timestamps::Keep);
            let horizon = Horizon { now_ms: 0, delete_retention_ms: 0 };
            batches.push(match clean(&batch, BatchKind::Data, true, horizon, &mut |key, _| key != b"x").unwrap() {
                Cleaned::Rewritten(cleaned) => cleaned,
                _ => batch,
            });
            end += word.len() as Offset;
        }
        let offsets = LogOffsets { log_start: 0, last_stable: end, high_watermark: end, log_end: end };
        let log = log_batches(&Read { batches, ..Read::empty(offsets) }, wanted_records);
        log.iter().map(|batch| (batch.first, batch.last, batch.is_deliverable)).collect()
    }

    #[test]
    fn offsets_without_records_are_not_delivered() {
        assert_eq!(erased("a x xx x bc", 500), [(0, 0, true), (1, 4, false), (5, 6, true)]);
        assert_eq!(erased("x x", 500), [(0, 1, false)]);
        assert_eq!(erased("xabxcx x", 500), [(1, 2, true), (4, 4, true), (5, 6, false)]);
    }

    #[test]
    fn no_more_batches_are_decoded_than_the_fetch_needs() {
        assert_eq!(erased("ax ax ax", 2), [(0, 0, true), (1, 1, false), (2, 2, true), (3, 3, false)]);
    }

    #[test]
    fn markers_and_aborted_records_are_not_delivered() {
        let written = |producer: Option<ProducerId>| {
            let mut batch = BatchBuilder::new(0);
            if let Some(producer) = producer {
                batch = batch.producer(producer, 0, 0).transactional();
            }
            batch.push(0, None, Some(b"x"), &[]);
            batch.build()
        };
        let marker = |producer, committed| EndMarker { committed, coordinator_epoch: 0 }.batch(producer, 0, 0);
        let log = [
            written(Some(7)),
            written(None),
            written(Some(8)),
            marker(7, false),
            written(Some(7)),
            marker(8, true),
            marker(7, true),
        ];
        let offsets = LogOffsets { log_start: 0, last_stable: 7, high_watermark: 7, log_end: 7 };
        let batches = (0..).zip(log).map(|(offset, batch)| stamp(batch, offset, 0, Timestamps::Keep)).collect();
        let read = Read { batches, aborted: Some(vec![(7, 0)]), ..Read::empty(offsets) };
        let deliverable: Vec<_> =
            log_batches(&read, 500).iter().filter(|batch| batch.is_deliverable).map(|batch| batch.first).collect();
        assert_eq!(deliverable, [1, 2, 4]);
    }
}
