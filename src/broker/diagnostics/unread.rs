//! Describes the records from a group's offset onwards, in the logs that this broker leads: the age of the first
//! record, the produce rate, and the time until retention may delete the record.
//!
//! Invariants: logs are read only for a query, and within its `UnreadReadBudget`. Results are cached, so the next query
//! continues where this one stopped. Values that are not known yet are omitted from the response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use ottla_admin::groups::UnreadRecords;
use ottla_base::env::Env;
use ottla_base::ids::{Offset, TopicIdPartition, WallMillis};
use ottla_coordinator::group::OffsetRate;
use ottla_partitions::{Isolation, LogOffsets, OffsetReader, Partition, Partitions, ReadRequest};
use ottla_records::{BatchHeader, Codec};

/// The maximum number of entries in each of the two tables. An entry takes about 100 bytes.
const ENTRIES_MAX: usize = 100_000;
/// How long a result is cached. It must expire because compaction may remove the record.
const CACHE_TTL_MS: i64 = 5 * 60_000;
/// A query makes this many reads however slow the disk is, and then continues until its time is up.
const READS_MIN: usize = 64;
const READS_MAX: usize = 20_000;
const READ_TIME: Duration = Duration::from_millis(50);
const READ_TIMEOUT: Duration = Duration::from_millis(700);
const READ_BYTES_MAX: usize = 64 << 20;
/// The size of one read, which returns a run of markers or one batch of any size.
const READ_BYTES: usize = 4096;
/// The first estimate of the produce rate is based on the record timestamps in a window of this length.
const INITIAL_RATE_WINDOW_MS: i64 = 15_000;
/// How long an estimate waits for a bucket.
const TIER_WAIT: Duration = Duration::from_millis(200);

/// Inspects the logs that this broker leads.
pub struct UnreadLookups {
    env: Env,
    partitions: Partitions,
    known: Mutex<UnreadLookupCache>,
}

#[derive(Default)]
struct UnreadLookupCache {
    /// The first unread records and the time of each search, keyed by the offset at which the search began.
    first_unread: BTreeMap<(TopicIdPartition, Offset), (FirstUnread, WallMillis)>,
    /// The high watermarks of partitions with unread offsets, as sampled by queries.
    ends: BTreeMap<TopicIdPartition, OffsetRate>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FirstUnread {
    /// A record with this timestamp, which is negative if it has none.
    Record(WallMillis),
    /// There is no record below this offset.
    NotBefore(Offset),
}

/// A log that this broker leads, and a group's first unread offset in it.
struct UnreadLog {
    partition: Arc<Partition>,
    offsets: LogOffsets,
    from: Offset,
}

/// The read budget of one query, and how much of it is used.
struct UnreadReadBudget {
    until: Instant,
    reads: usize,
    bytes: usize,
}

impl UnreadLookups {
    pub fn new(env: &Env, partitions: &Partitions) -> UnreadLookups {
        UnreadLookups { env: env.clone(), partitions: partitions.clone(), known: Mutex::default() }
    }

    /// Describes the unread records at each position; `None` for a partition that this broker does not lead.
    pub async fn find(&self, positions: &[(TopicIdPartition, Offset)]) -> Vec<Option<UnreadRecords>> {
        let led = |(id, offset): &(TopicIdPartition, Offset)| {
            let partition = self.partitions.hosted(*id).ok()?;
            let offsets = partition.offsets().ok()?;
            Some(UnreadLog { partition, offsets, from: offsets.log_start.max(*offset) })
        };
        let logs: Vec<Option<UnreadLog>> = positions.iter().map(led).collect();
        let mut behind: Vec<&UnreadLog> = logs.iter().flatten().filter(|log| log.from < log.end()).collect();
        // Groups that are advancing need a read for every query, so start at a random log to avoid always starving the
        // same others.
        let first = self.env.random_below(behind.len().max(1) as u64);
        behind.rotate_left(first as usize);
        // A single unread offset may be a marker, so its group's offset lag is also unknown until it is read.
        behind.sort_by_key(|log| log.end() - log.from > 1);
        self.known.lock().begin(&behind, self.env.wall_ms());
        self.env.timeout(READ_TIMEOUT, self.learn(&behind)).await;
        let known = self.known.lock();
        let now = self.env.wall_ms();
        logs.iter().map(|log| log.as_ref().map(|log| known.unread(log, now))).collect()
    }

    /// Reads what is not yet known about these logs: the first unread records, and then the produce rates.
    async fn learn(&self, logs: &[&UnreadLog]) -> Option<()> {
        let mut allowance = UnreadReadBudget { until: self.env.now() + READ_TIME, reads: 0, bytes: 0 };
        for log in logs {
            let mut first = self.known.lock().first(log);
            while let FirstUnread::NotBefore(from) = first
                && from < log.end()
            {
                allowance.take(self.env.now())?;
                let Some(next) = self.read_first(log, from, &mut allowance).await else { break };
                first = next;
                let first_unread = &mut self.known.lock().first_unread;
                if first_unread.len() >= ENTRIES_MAX {
                    first_unread.clear();
                }
                first_unread.insert((log.partition.id(), log.from), (first, self.env.wall_ms()));
            }
        }
        for log in logs {
            if self.known.lock().lacks_rate(log) {
                allowance.take(self.env.now())?;
                self.estimate_rate(log).await;
            }
        }
        Some(())
    }

    /// One step of the search for the first record; `None` if the log cannot be read now.
    async fn read_first(&self, log: &UnreadLog, from: Offset, allowance: &mut UnreadReadBudget) -> Option<FirstUnread> {
        let request = ReadRequest {
            from,
            bytes_max: READ_BYTES,
            at_least_one: true,
            isolation: Isolation::ReadUncommitted,
            leader_epoch: -1,
            last_fetched_epoch: -1,
            leader_only: true,
        };
        let read = log.partition.read(request).await.ok()?;
        allowance.bytes += read.bytes();
        if read.batches.is_empty() {
            // Compaction has removed everything, unless the batches are still being written to disk or fetched from the
            // tier.
            let is_all_there = log.partition.durable_end() >= log.end() && !log.partition.is_only_in_tier(from);
            return is_all_there.then_some(FirstUnread::NotBefore(log.end()));
        }
        let is_plain = |batch: &Bytes| BatchHeader::parse(batch).is_ok_and(|it| it.codec() == Ok(Codec::None));
        let first = match read.batches.iter().all(is_plain) {
            true => first_in(&read.batches, from),
            false => self.env.blocking(move || first_in(&read.batches, from)).await,
        };
        first.filter(|first| *first != FirstUnread::NotBefore(from))
    }

    /// Estimates the produce rate by treating record timestamps as write times, until queries have sampled the log's
    /// end.
    async fn estimate_rate(&self, log: &UnreadLog) {
        let now = self.env.wall_ms();
        let isolation = Isolation::ReadUncommitted;
        let reader = OffsetReader { isolation, leader_epoch: -1, leader_only: true };
        let lookup = log.partition.offset_for_timestamp(now - INITIAL_RATE_WINDOW_MS, reader);
        let is_tiered = log.partition.is_only_in_tier(log.offsets.log_start);
        let found = if is_tiered { self.env.timeout(TIER_WAIT, lookup).await } else { Some(lookup.await) };
        let Some(Ok(found)) = found else { return };
        let end_then = found.map_or(log.end(), |record| record.offset.min(log.end()));
        let mut pace = OffsetRate::new(now - INITIAL_RATE_WINDOW_MS, end_then);
        pace.note(now, log.end());
        self.known.lock().ends.insert(log.partition.id(), pace);
    }
}

impl UnreadLookupCache {
    /// Forgets what is too old, and samples the ends of the logs.
    fn begin(&mut self, logs: &[&UnreadLog], now: WallMillis) {
        self.first_unread.retain(|_, (_, at)| (0..CACHE_TTL_MS).contains(&(now - *at)));
        self.ends.retain(|_, pace| (0..OffsetRate::WINDOW_MS).contains(&(now - pace.sampled_ms())));
        for log in logs {
            if let Some(pace) = self.ends.get_mut(&log.partition.id()) {
                pace.note(now, log.end());
            }
        }
    }

    fn first(&self, log: &UnreadLog) -> FirstUnread {
        self.first_unread
            .get(&(log.partition.id(), log.from))
            .map_or(FirstUnread::NotBefore(log.from), |(first, _)| *first)
    }

    fn lacks_rate(&self, log: &UnreadLog) -> bool {
        let has_record = matches!(self.first(log), FirstUnread::Record(_));
        has_record && self.ends.len() < ENTRIES_MAX && !self.ends.contains_key(&log.partition.id())
    }

    fn unread(&self, log: &UnreadLog, now: WallMillis) -> UnreadRecords {
        let bounds = UnreadRecords { start: log.offsets.log_start, end: log.end(), ..UnreadRecords::default() };
        let timestamp = match self.first(log) {
            FirstUnread::NotBefore(offset) => return UnreadRecords { is_empty: offset >= log.end(), ..bounds },
            FirstUnread::Record(timestamp) => Some(timestamp).filter(|timestamp| *timestamp >= 0),
        };
        let written_per_second = self.ends.get(&log.partition.id()).and_then(|pace| pace.per_second(now));
        let settings = log.partition.settings();
        let limit = |limit: i64| Some(limit).filter(|limit| *limit >= 0 && settings.cleanup_policy.delete);
        let too_old =
            |(at, retention_ms): (WallMillis, i64)| at.saturating_add(retention_ms).saturating_sub(now).max(0);
        let too_much = |retention_bytes| {
            let offsets =
                LogOffsetCounts { unread: log.end() - log.from, all: log.offsets.log_end - log.offsets.log_start };
            let tiered = log.partition.tier_figures().map(|tier| tier.tier_bytes + tier.lag_bytes);
            too_much_in_ms(
                tiered.unwrap_or(0).max(log.partition.size().0),
                offsets,
                retention_bytes,
                written_per_second,
            )
        };
        UnreadRecords {
            has_record: true,
            age_ms: timestamp.map(|at| now.saturating_sub(at).max(0)),
            written_per_second,
            too_old_in_ms: timestamp.zip(limit(settings.retention_ms)).map(too_old),
            too_much_in_ms: limit(settings.retention_bytes).and_then(too_much),
            ..bounds
        }
    }
}

impl UnreadLog {
    fn end(&self) -> Offset {
        self.offsets.high_watermark
    }
}

impl UnreadReadBudget {
    /// Counts a read; `None` if the query's budget is exhausted.
    fn take(&mut self, now: Instant) -> Option<()> {
        self.reads += 1;
        let has_time = self.reads <= READS_MIN || now < self.until;
        (has_time && self.reads <= READS_MAX && self.bytes < READ_BYTES_MAX).then_some(())
    }
}

/// The first record at or after `from` that is not a marker; `None` if a batch cannot be read.
fn first_in(batches: &[Bytes], from: Offset) -> Option<FirstUnread> {
    let mut next = from;
    for batch in batches {
        let header = BatchHeader::parse(batch).ok()?;
        if !header.is_control()
            && let Some((_, timestamp)) = ottla_records::find_timestamp(batch, WallMillis::MIN, from).ok()?
        {
            return Some(FirstUnread::Record(timestamp));
        }
        next = next.max(header.next_offset());
    }
    Some(FirstUnread::NotBefore(next))
}

/// The number of unread offsets in a log, and the number of all its offsets.
struct LogOffsetCounts {
    unread: i64,
    all: i64,
}

/// The time until `retention_bytes` of data follow the first unread record, assuming that all offsets have the same
/// size.
fn too_much_in_ms(bytes: u64, offsets: LogOffsetCounts, retention_bytes: i64, per_second: Option<f64>) -> Option<i64> {
    let LogOffsetCounts { unread, all } = offsets;
    let offset_bytes = bytes as f64 / all.max(1) as f64;
    let room_bytes = retention_bytes as f64 - unread as f64 * offset_bytes;
    if room_bytes <= 0.0 {
        return Some(0);
    }
    let bytes_per_second = per_second? * offset_bytes;
    (bytes_per_second > 0.0).then(|| (room_bytes * 1000.0 / bytes_per_second) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::batch::{Timestamps, stamp};
    use ottla_records::{BatchBuilder, EndMarker};

    fn at(base_offset: Offset, batch: Bytes) -> Bytes {
        stamp(batch, base_offset, 0, Timestamps::Keep)
    }

    #[test]
    fn the_first_record_is_found_within_a_batch_and_behind_markers() {
        let mut builder = BatchBuilder::new(100);
        [100, 200, 300].into_iter().for_each(|timestamp| builder.push(timestamp, None, Some(b"v"), &[]));
        let records = at(1, builder.build_compressed(Codec::Gzip).unwrap());
        let marker = |offset| at(offset, EndMarker { committed: true, coordinator_epoch: 0 }.batch(7, 0, 999));
        let log = [marker(0), records, marker(4)];
        let first_unread = [0, 2, 3, 4].map(|from| first_in(&log, from).unwrap());
        let [a, b, c] = [100, 200, 300].map(FirstUnread::Record);
        assert_eq!(first_unread, [a, b, c, FirstUnread::NotBefore(5)]);
        assert_eq!(first_in(&[Bytes::from_static(b"no batch")], 0), None);
    }

    #[test]
    fn the_size_limit_is_reached_at_the_pace_of_the_producers() {
        assert_eq!(too_much_in_ms(10_000, LogOffsetCounts { unread: 20, all: 100 }, 5_000, Some(3.0)), Some(10_000));
        assert_eq!(too_much_in_ms(10_000, LogOffsetCounts { unread: 50, all: 100 }, 5_000, None), Some(0));
        assert_eq!(too_much_in_ms(10_000, LogOffsetCounts { unread: 20, all: 100 }, 5_000, Some(0.0)), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_question_reads_within_its_allowance() {
        let now = ottla_base::env::Env::real().now();
        let reads = |until, bytes| {
            let mut allowance = UnreadReadBudget { until, reads: 0, bytes };
            std::iter::from_fn(|| allowance.take(now)).count()
        };
        assert_eq!([reads(now, 0), reads(now + READ_TIME, 0), reads(now, READ_BYTES_MAX)], [READS_MIN, READS_MAX, 0]);
    }
}
