//! Tracks a fetcher's writes that are not yet on disk, per data directory, and how long the next request waits for
//! them.
//!
//! On a fast disk, the next request waits for the sync and acknowledges it, as in Kafka; this needs the fewest
//! requests. On a slow disk, the request is sent immediately.
//!
//! Invariant: nothing is appended to a directory while its unsynced bytes exceed the limit, so they are at most the
//! limit plus one response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::Instant;

use crate::partition::Partition;
use crate::partition::following::{FetchPosition, FollowerError};
use ottla_base::env::BoxFuture;
use ottla_base::ids::{KafkaUuid, TopicIdPartition};

/// A directory with more unsynced bytes than this is *full* until they drop to half of it. The memory budget may lower
/// the limit.
const UNSYNCED_BYTES_MAX: usize = 32 << 20;
/// The writes of one response count as at least this many bytes, which bounds their number.
const RESPONSE_BYTES_MIN: usize = 64 << 10;
/// Syncs that take this long on average are worth acknowledging in a separate request.
const SLOW_SYNC: Duration = Duration::from_micros(750);
/// How long a request waits for a disk that has been fast.
const FAST_SYNC_TIMEOUT: Duration = Duration::from_millis(5);
/// How long a request waits for any disk if it must not fetch beyond the durable end offsets.
const SYNC_TIMEOUT: Duration = Duration::from_millis(50);

/// What a write means for the next fetch of its partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WriteKind {
    /// Records that are acknowledged once they are synced.
    Append,
    /// Records that are acknowledged already: no request waits for them.
    FromMemory,
    /// A truncation or a deletion: the partition is not fetched meanwhile.
    Exclusive,
}

/// A write that results from the leader's response to the fetch `at`.
pub(super) struct FollowerWrite {
    pub partition: Arc<Partition>,
    pub at: FetchPosition,
    pub kind: WriteKind,
    pub bytes: usize,
    pub done: BoxFuture<'static, Result<(), FollowerError>>,
}

/// The outcome of a completed write.
pub(super) type WriteOutcome = (Arc<Partition>, FetchPosition, Result<(), FollowerError>);

/// The writes of one response to one directory.
struct ResponseWrites {
    directory: KafkaUuid,
    number: u64,
    bytes: usize,
    outcomes: Vec<WriteOutcome>,
}

#[derive(Default)]
struct DirectoryWrites {
    bytes: usize,
    /// The start time of each response's writes, keyed by response number. Only for writes that a request may wait for.
    begun: BTreeMap<u64, Instant>,
    /// A moving average of how long those writes took.
    sync_time: Duration,
}

/// The writes of one fetcher.
#[derive(Default)]
pub(super) struct FollowerWrites {
    running: FuturesUnordered<BoxFuture<'static, ResponseWrites>>,
    responses: u64,
    /// The number of pending writes of each partition, and the kind of the newest.
    partitions: BTreeMap<TopicIdPartition, (usize, WriteKind)>,
    directories: BTreeMap<KafkaUuid, DirectoryWrites>,
    full: BTreeSet<KafkaUuid>,
    memory_bytes: Option<usize>,
}

impl FollowerWrites {
    /// Sets the memory that the writes to each directory may take.
    pub(super) fn limit(&mut self, memory_bytes: usize) {
        self.memory_bytes = Some(memory_bytes);
    }

    fn unsynced_bytes_max(&self) -> usize {
        self.memory_bytes.unwrap_or(usize::MAX).clamp(2 * RESPONSE_BYTES_MIN, UNSYNCED_BYTES_MAX)
    }

    /// Adds the writes of one response.
    pub(super) fn add(&mut self, writes: Vec<FollowerWrite>, now: Instant) {
        self.responses += 1;
        let bytes_max = self.unsynced_bytes_max();
        let mut by_directory: BTreeMap<KafkaUuid, Vec<FollowerWrite>> = BTreeMap::new();
        for write in writes {
            let (count, kind) = self.partitions.entry(write.partition.id()).or_insert((0, write.kind));
            *count += 1;
            *kind = write.kind;
            by_directory.entry(write.partition.directory().unwrap_or_default()).or_default().push(write);
        }
        for (directory, writes) in by_directory {
            let number = self.responses;
            let bytes = writes.iter().map(|write| write.bytes).sum::<usize>().max(RESPONSE_BYTES_MIN);
            let pending = self.directories.entry(directory).or_default();
            pending.bytes += bytes;
            if writes.iter().any(|write| write.kind != WriteKind::FromMemory) {
                pending.begun.insert(number, now);
            }
            if pending.bytes > bytes_max {
                self.full.insert(directory);
            }
            let end = |FollowerWrite { partition, at, done, .. }| done.map(move |outcome| (partition, at, outcome));
            let all = join_all(writes.into_iter().map(end));
            self.running.push(Box::pin(all.map(move |outcomes| ResponseWrites { directory, number, bytes, outcomes })));
        }
    }

    /// Waits until at least one write has completed (forever if none is pending), and returns all completed writes.
    /// Cancel safe.
    pub(super) async fn ended(&mut self, now: impl Fn() -> Instant) -> Vec<WriteOutcome> {
        let Some(first) = self.running.next().await else { return std::future::pending().await };
        let now = now();
        let mut outcomes = self.remove(first, now);
        while let Some(Some(next)) = self.running.next().now_or_never() {
            outcomes.extend(self.remove(next, now));
        }
        outcomes
    }

    fn remove(&mut self, ended: ResponseWrites, now: Instant) -> Vec<WriteOutcome> {
        let bytes_max = self.unsynced_bytes_max();
        let pending = self.directories.entry(ended.directory).or_default();
        pending.bytes -= ended.bytes;
        if let Some(begun) = pending.begun.remove(&ended.number) {
            // One stall must not make a fast disk count as slow for long.
            pending.sync_time = (pending.sync_time * 7 + (now - begun).min(4 * SLOW_SYNC)) / 8;
        }
        if pending.bytes <= bytes_max / 2 {
            self.full.remove(&ended.directory);
        }
        for id in ended.outcomes.iter().map(|(partition, ..)| partition.id()) {
            match self.partitions.get_mut(&id) {
                Some((count, _)) if *count > 1 => *count -= 1,
                _ => drop(self.partitions.remove(&id)),
            }
        }
        ended.outcomes
    }

    /// The deadline until which the next request waits for writes; `None` if it does not wait. A directory that is late
    /// is not waited for again until it has caught up.
    pub(super) fn wait_deadline(&self, may_fetch_ahead: bool) -> Option<Instant> {
        let timeout = if may_fetch_ahead { FAST_SYNC_TIMEOUT } else { SYNC_TIMEOUT };
        let awaited = self.directories.values().filter(|pending| !may_fetch_ahead || pending.sync_time < SLOW_SYNC);
        awaited.filter_map(|pending| Some(*pending.begun.first_key_value()?.1 + timeout)).max()
    }

    /// The kind of a partition's newest pending write, if any.
    pub(super) fn of(&self, id: TopicIdPartition) -> Option<WriteKind> {
        self.partitions.get(&id).map(|(_, kind)| *kind)
    }

    /// The partitions that have pending writes.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.partitions.keys().copied()
    }

    /// True if the directory of `partition` is full.
    pub(super) fn is_full_for(&self, partition: &Partition) -> bool {
        !self.full.is_empty() && partition.directory().is_some_and(|id| self.full.contains(&id))
    }

    /// The directories that accept no more records.
    pub(super) fn full(&self) -> &BTreeSet<KafkaUuid> {
        &self.full
    }
}
