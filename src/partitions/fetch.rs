//! A fetch of several partitions by a consumer or a follower. Produces the data for a Fetch response.
//!
//! * All partitions are read in one round. If that yields too few bytes, the fetch waits on its partitions and reads
//!   them again, until it times out. An error, a diverging epoch or a preferred replica ends the wait.
//! * The first partition with records returns its first batch in full, even if it exceeds the limits (KIP-74).
//! * A follower's fetch offsets acknowledge everything before them, but only once, in the first round. A follower that
//!   fetches while it is still syncing acknowledges its durable end offsets instead.
//! * A follower also does not wait if it has yet to learn of a new high watermark (KIP-1166) or log start offset.
//! * A *streamed* fetch, whose connection reads records as it sends them, never waits for memory. It gives a consumer
//!   file ranges where it can, and defers the batches that it cannot hold in memory ([`deferred`]).
//! * Any other round reads no more than the memory that it could reserve, and waits if none is available. A fetch that
//!   is waiting for records holds no memory.
//! * A round that has records stops reading from disk after one second.
//! * A consumer receives no empty batches, unless it requests the batches as stored: see [`gaps`].
//! * A fetch session does its own waiting. For each round it creates a new [`Fetch`] of its changed partitions.
//!
//! Invariants: batches are returned as they are stored, without a copy, and nothing is allocated per record. Partitions
//! in memory are read immediately; the first one that needs the disk and all after it are read on one blocking thread.

mod deferred;
mod gaps;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::deferred::DeferredBatches;
use self::gaps::BatchSelection;
use super::partition::Partition;
use super::partition::leading::FollowerThrottle;
use super::partition::reading::{Isolation, Read, ReadRequest};
use super::partition::withdrawing::unless_abandoned;
use super::replicas::FollowerFetch;
use super::waiters::FetchWait;
use ottla_base::env::{Env, delayable_blocking};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_base::memory::{RecordMemory, Reservation};
use ottla_config::Config;
use ottla_metadata::ClusterImage;
use ottla_records::BatchHeader;
use ottla_records::gaps::STORED_BATCHES;
use ottla_storage::engine::IoClass;

/// The class name of the rack-aware replica selector, without its package.
const RACK_AWARE: &str = "RackAwareReplicaSelector";
/// After this much time on disk reads, a round that already has records reads its remaining partitions only from
/// memory.
const DISK_TIME_MAX: Duration = Duration::from_secs(1);
/// How much of a partition a streamed fetch may always read into memory, however little is available. It holds that
/// memory only briefly.
const BUFFERED_BYTES_MIN: usize = 1 << 20;

/// The parameters that apply to all partitions of a fetch (Kafka's `FetchParams`).
#[derive(Clone, Debug)]
pub struct FetchParams {
    /// Id and broker epoch of the follower that fetches; `None` for a consumer.
    pub follower: Option<(BrokerId, i64)>,
    pub isolation: Isolation,
    /// Only leaders may serve the fetch (KIP-392).
    pub leader_only: bool,
    /// Brokers in the consumer's rack. The consumer is redirected to one of them that has the records.
    pub rack_brokers: Vec<BrokerId>,
    pub bytes_min: usize,
    pub bytes_max: usize,
    /// How long the fetch may wait for `bytes_min`.
    pub wait_max: Duration,
}

/// What is fetched from one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionFetch {
    pub offset: Offset,
    pub bytes_max: i32,
    /// The leader epoch that the client knows, or -1.
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the last record that the client has, or -1.
    pub last_fetched_epoch: LeaderEpoch,
    /// Where the follower's log starts, or -1; [`STORED_BATCHES`] from a consumer that wants empty batches too.
    pub log_start: Offset,
    /// The high watermark that the follower knows; the maximum value if it does not send one (KIP-1166).
    pub high_watermark: Offset,
    /// The end of what the follower has on disk, if it reports that. Otherwise, everything before `offset` is on its
    /// disk.
    pub durable_end: Option<Offset>,
}

impl PartitionFetch {
    /// The fetch state that this request reports for the follower with this id and broker epoch.
    fn of_follower(&self, (id, broker_epoch): (BrokerId, i64)) -> FollowerFetch {
        let offset = self.durable_end.map_or(self.offset, |end| end.min(self.offset));
        FollowerFetch { id, broker_epoch, offset, log_end: self.offset, log_start: self.log_start }
    }
}

/// A partition (or the error that prevents reading it) and what to fetch from it.
pub type FetchTarget = (Result<Arc<Partition>, ErrorCode>, PartitionFetch);

/// A fetch in progress.
pub struct Fetch {
    env: Env,
    params: FetchParams,
    partitions: Vec<FetchTarget>,
    /// How long a streamed fetch trusts an earlier verification; `None` if the fetch is not streamed.
    streamed: Option<Duration>,
    /// The deferred reads of the last round.
    deferred: Mutex<DeferredReads>,
}

/// The batches that were left out of the [`Reads`], keyed by the index of the read.
pub type DeferredReads = BTreeMap<usize, DeferredBatches>;

/// Like [`Fetch::new`]. If `streamed` is set (to `ottla.read.verification.ms`), the caller must call [`take_deferred`].
pub fn new_fetch(
    env: &Env,
    params: FetchParams,
    partitions: Vec<FetchTarget>,
    streamed: Option<Duration>,
) -> Arc<Fetch> {
    let params = FetchParams { bytes_min: params.bytes_min.min(params.bytes_max), ..params };
    Arc::new(Fetch { env: env.clone(), params, partitions, streamed, deferred: Mutex::default() })
}

/// Takes the batches that the last round of a streamed fetch deferred.
pub fn take_deferred(fetch: &Fetch) -> DeferredReads {
    std::mem::take(&mut fetch.deferred.lock())
}

/// Like [`Fetch::count_sent`], for a streamed fetch.
pub fn count_streamed(fetch: &Fetch, reads: &Reads, deferred: &DeferredReads) {
    for (at, ((partition, _), read)) in fetch.partitions.iter().zip(reads).enumerate() {
        let (Ok(partition), Ok(read)) = (partition, read) else { continue };
        let deferred = deferred.get(&at);
        let bytes = deferred.map_or_else(|| read.bytes(), DeferredBatches::bytes) as u64;
        partition.count_sent(bytes, fetch.params.follower.is_some());
        match fetch.params.follower {
            _ if bytes == 0 => {}
            Some((follower, _)) => partition.count_moved(follower, bytes),
            None => partition.count_consumed(&read.batches, deferred.map_or(0, |deferred| deferred.records)),
        }
    }
}

/// What was read, in the order of the fetch's partitions.
pub type Reads = Vec<Result<Read, ErrorCode>>;

/// What was read, and the memory that is reserved for it until its response is written.
pub type ReservedReads = (Reads, Reservation);

/// The brokers that can serve a consumer in `rack` better than this broker: those in that rack that clients of
/// `listener` can reach. Empty if this broker is in the rack itself, or if `replica.selector.class` does not enable
/// rack awareness (KIP-392; Kafka's `RackAwareReplicaSelector`).
pub fn brokers_in_rack(config: &Config, image: &ClusterImage, rack: &str, listener: &str) -> Vec<BrokerId> {
    let settings = config.broker();
    let by_rack = settings.replica_selector_class.as_deref().is_some_and(|class| class.ends_with(RACK_AWARE));
    if !by_rack || rack.is_empty() || settings.broker_rack.as_deref() == Some(rack) {
        return Vec::new();
    }
    let in_rack = image.brokers.iter().filter(|broker| broker.rack.as_deref() == Some(rack) && !broker.fenced);
    let reachable = in_rack.filter(|broker| broker.endpoints.iter().any(|endpoint| endpoint.listener == listener));
    reachable.map(|broker| broker.id).collect()
}

impl Fetch {
    /// Prepares a fetch. Partitions are served in this order.
    pub fn new(env: &Env, params: FetchParams, partitions: Vec<FetchTarget>) -> Arc<Fetch> {
        new_fetch(env, params, partitions, None)
    }

    /// Reads the partitions. Until there is enough data, waits for them to change and reads again.
    pub async fn run(self: &Arc<Self>) -> Reads {
        self.run_reserved().await.0
    }

    /// Like [`Fetch::run`], but also returns the memory that is reserved for the records.
    pub async fn run_reserved(self: &Arc<Self>) -> ReservedReads {
        let (reads, is_enough) = self.read(true).await;
        if is_enough || self.params.wait_max.is_zero() || self.partitions.is_empty() {
            return reads;
        }
        drop(reads);
        let deadline = self.env.now() + self.params.wait_max;
        let wait = FetchWait::new();
        loop {
            self.watch(&wait);
            // An update between the last read and the registration would be missed, so check before waiting.
            if self.has_changes()
                && let (reads, true) = self.read(false).await
            {
                return reads;
            }
            let remaining = deadline.saturating_duration_since(self.env.now());
            if self.env.timeout(remaining, wait.news()).await.is_none() {
                return self.read(false).await.0;
            }
            if (self.has_changes() || self.has_lost_partition())
                && let (reads, true) = self.read(false).await
            {
                return reads;
            }
        }
    }

    /// Counts what is sent to the client, for metrics.
    pub fn count_sent(&self, reads: &Reads) {
        count_streamed(self, reads, &DeferredReads::new());
    }

    /// Records the fetch offsets as what a follower has just synced, without reading anything.
    pub fn note_synced(&self) {
        let Some(follower) = self.params.follower else { return };
        for (partition, wanted) in self.hosted() {
            partition.record_follower_sync(
                &self.read_request(wanted, 0, self.params.bytes_max).without_records(),
                &wanted.of_follower(follower),
            );
        }
    }

    /// For each of `reads`: true if reading its partition again would return nothing and have no effect until the
    /// partition changes. False, for example, after an error, or if a byte limit or a quota has held records back.
    pub fn idle(&self, reads: &Reads) -> Vec<bool> {
        let is_idle = |((partition, wanted), read): (&FetchTarget, &Result<Read, ErrorCode>)| {
            let (Ok(partition), Ok(read)) = (partition, read) else { return false };
            let is_level = |(id, _)| !self.is_behind(partition, wanted) && partition.is_follower_at_end(id);
            wanted.offset >= read.offsets.bound(self.params.isolation)
                && !read.is_special()
                && self.params.follower.is_none_or(is_level)
        };
        self.partitions.iter().zip(reads).map(is_idle).collect()
    }

    /// False if reading now would not end the wait. Cheaper than a read of many bytes.
    pub fn may_be_enough(&self) -> bool {
        self.params.bytes_min <= 1
            || self.partitions.iter().any(|(partition, _)| partition.is_err())
            || self.has_changes()
            || self.has_lost_partition()
    }

    /// The partitions that are hosted here. A waiting fetch has no others, because any other is an error that ends it.
    fn hosted(&self) -> impl Iterator<Item = (&Arc<Partition>, &PartitionFetch)> {
        self.partitions.iter().filter_map(|(partition, wanted)| Some((partition.as_ref().ok()?, wanted)))
    }

    fn watch(&self, wait: &Arc<FetchWait>) {
        for (partition, _) in self.hosted() {
            partition.watch(wait);
            if self.params.isolation == Isolation::LogEnd {
                partition.watch_end(wait);
            }
        }
    }

    fn has_lost_partition(&self) -> bool {
        self.hosted().any(|(partition, _)| !partition.serves(self.params.leader_only))
    }

    /// True if there is now enough to send a response.
    fn has_changes(&self) -> bool {
        self.readable_bytes() >= self.params.bytes_min.max(1)
            || self.hosted().any(|(partition, wanted)| self.is_behind(partition, wanted))
    }

    fn readable_bytes(&self) -> usize {
        let readable = self.hosted().map(|(partition, wanted)| {
            partition.readable_bytes(wanted.offset, wanted.bytes_max.max(0) as usize, self.params.isolation)
        });
        readable.sum()
    }

    /// True if a follower has yet to learn of this partition's high watermark or log start.
    fn is_behind(&self, partition: &Partition, wanted: &PartitionFetch) -> bool {
        let log_start = if wanted.log_start < 0 { Offset::MAX } else { wanted.log_start };
        self.params.follower.is_some() && partition.has_news_for(wanted.offset, wanted.high_watermark, log_start)
    }

    /// Reads all partitions once. Returns true if the response must be sent without waiting. The `first` round treats a
    /// follower's fetch offsets as acknowledgements.
    pub async fn read(self: &Arc<Self>, first: bool) -> (ReservedReads, bool) {
        // An acknowledgement does not wait for memory.
        let admitted = self.admit_follower(first);
        let FetchParams { bytes_min, bytes_max, follower, .. } = self.params;
        let pool = self.env.memory().pool(follower.is_some());
        let read = |bytes_max| self.read_round(self.new_round(admitted.clone(), bytes_max));
        if first && follower.is_none() {
            self.wait_for_tier().await;
        }
        let (round, memory) = if self.streamed.is_some() {
            let (mut round, _) = read(bytes_max).await;
            let memory = round.memory.take().unwrap_or_else(|| RecordMemory::new(pool));
            (round, memory.into_reservation())
        } else {
            pool.read((bytes_min, bytes_max), || self.readable_bytes(), read).await
        };
        // Waiting does not help if the records are available and only the space for them is lacking.
        let is_cut_short = || round.bytes > 0 && self.has_remaining_records(&round) && self.has_changes();
        let is_enough = round.is_urgent || round.bytes >= bytes_min || is_cut_short();
        *self.deferred.lock() = round.deferred;
        ((round.reads, memory), is_enough)
    }

    fn new_round(&self, admitted: Vec<Result<FollowerThrottle, ErrorCode>>, bytes_max: usize) -> FetchRound {
        let pool = self.env.memory().pool(self.params.follower.is_some());
        FetchRound { admitted, bytes_max, memory: self.streamed.map(|_| RecordMemory::new(pool)), ..Default::default() }
    }

    /// Waits up to `remote.fetch.max.wait.ms` for the first partition that needs the bucket, if the fetch would wait
    /// less.
    async fn wait_for_tier(&self) {
        let waits_anyway = if self.params.bytes_min == 0 { Duration::ZERO } else { self.params.wait_max };
        if let Some((partition, wanted)) = self.hosted().find(|(it, wanted)| it.is_only_in_tier(wanted.offset)) {
            partition.wait_for_tier(wanted.offset, waits_anyway).await;
        }
    }

    /// True if any read of the round stopped before the end of the records that its partition had for this fetch.
    fn has_remaining_records(&self, round: &FetchRound) -> bool {
        (0..round.reads.len()).any(|at| self.ends_early(round, at))
    }

    fn ends_early(&self, round: &FetchRound, at: usize) -> bool {
        let Ok(read) = &round.reads[at] else { return false };
        let last = read.batches.last().and_then(|batch| BatchHeader::parse(batch).ok());
        let end = round.deferred.get(&at).map(|deferred| deferred.next_offset).or(last.map(|last| last.next_offset()));
        end.unwrap_or(self.partitions[at].1.offset) < read.offsets.bound(self.params.isolation)
    }

    /// Runs a new round over all partitions. Returns the round and the number of bytes read.
    async fn read_round(self: &Arc<Self>, mut round: FetchRound) -> (FetchRound, usize) {
        if !self.continue_reading(&mut round, BatchSelection::read_now) {
            round = Box::pin(self.read_remaining(round)).await;
        }
        let bytes = round.bytes;
        (round, bytes)
    }

    /// Finishes a round on a blocking thread. If the disk hangs, the round is repeated with what is in memory.
    async fn read_remaining(self: &Arc<Self>, mut round: FetchRound) -> FetchRound {
        let mut again = self.new_round(round.admitted.clone(), round.bytes_max);
        let fetch = self.clone();
        let read = move || {
            round.deadline = Some(fetch.env.now() + DISK_TIME_MAX);
            fetch.continue_reading(&mut round, |selection, partition, request| {
                Some(selection.read_blocking(partition, request))
            });
            round
        };
        let read = async {
            match self.params.follower {
                Some(_) => self.env.blocking(read).await,
                None => delayable_blocking(&self.env, read).await,
            }
        };
        let is_abandoned = || self.hosted().any(|(partition, _)| partition.is_suspended_by_disk());
        unless_abandoned(&self.env, read, is_abandoned).await.unwrap_or_else(|code| {
            self.continue_reading(&mut again, |selection, partition, request| {
                selection.read_now(partition, request).or(Some(Err(code)))
            });
            again
        })
    }

    /// Each partition's admission result for the fetching follower, in order; empty for a consumer.
    fn admit_follower(&self, first: bool) -> Vec<Result<FollowerThrottle, ErrorCode>> {
        let Some(follower) = self.params.follower else { return Vec::new() };
        let admit = |(partition, wanted): &FetchTarget| {
            let fetch = wanted.of_follower(follower);
            partition.as_ref().map_err(|code| *code)?.admit_follower(
                &self.read_request(wanted, 0, self.params.bytes_max),
                &fetch,
                first,
            )
        };
        self.partitions.iter().map(admit).collect()
    }

    /// Continues a round while `read` returns something; true if it reached the last partition.
    fn continue_reading(
        &self,
        round: &mut FetchRound,
        read: impl Fn(BatchSelection, &Partition, &ReadRequest) -> Option<Result<Read, ErrorCode>>,
    ) -> bool {
        for at in round.reads.len()..self.partitions.len() {
            let (partition, wanted) = &self.partitions[at];
            let admitted = round.admitted.get(at).copied().unwrap_or(Ok(FollowerThrottle::Unlimited));
            let (partition, throttle) = match (partition.as_ref().map_err(|code| *code), admitted) {
                (Ok(partition), Ok(throttle)) => (partition, throttle),
                (Err(code), _) | (Ok(_), Err(code)) => {
                    round.push(Err(code), false);
                    continue;
                }
            };
            let preferred_replica = partition.best_follower(&self.params.rack_brokers, wanted.offset);
            let request = throttle.limit(self.read_request(wanted, round.bytes, round.bytes_max));
            // A consumer that is redirected to another replica gets no records from this one.
            let request = if preferred_replica.is_some() { request.without_records() } else { request };
            // A disk read costs a whole block, even if nothing in it fits into what is left of the response.
            let is_late = round.bytes > 0 && round.deadline.is_some_and(|deadline| self.env.now() >= deadline);
            let is_replication = round.deadline.and(self.params.follower).is_some_and(|it| partition.is_in_isr(it.0));
            let selection = self.selection(wanted);
            let class = if is_replication { IoClass::Immediate } else { IoClass::Consumer };
            let read = if round.is_full || is_late {
                selection
                    .read_now(partition, &request)
                    .or_else(|| read(selection, partition, &request.without_records()))
            } else {
                class.run(|| {
                    let as_ranges = self.read_ranges(round, partition, &request).map(Ok);
                    as_ranges
                        .or_else(|| round.read_within_memory(request, |request| read(selection, partition, request)))
                })
            };
            let Some(read) = read else { return false };
            let read = read.map(|read| Read { preferred_replica, ..round.hold_or_defer(partition, selection, read) });
            if self.params.follower.is_none() {
                partition.meters.fetch_requests.fetch_add(1, Ordering::Relaxed);
                partition.meters.failed_fetch.fetch_add(u64::from(read.is_err()), Ordering::Relaxed);
            }
            let bytes = round.push(read, self.is_behind(partition, wanted));
            round.is_full |=
                (1..wanted.bytes_max.max(0) as usize).contains(&request.bytes_max) && self.ends_early(round, at);
            if self.params.follower.is_some() && throttle.is_counted() {
                partition.count_copied(bytes as u64);
            }
        }
        true
    }

    /// Reads the round's next partition as ranges of files, if the fetch is streamed and on a blocking thread.
    fn read_ranges(&self, round: &mut FetchRound, partition: &Arc<Partition>, request: &ReadRequest) -> Option<Read> {
        // A replica stores whatever it receives, so it gets exactly the bytes that were verified.
        let valid_for = round.deadline.and(self.streamed).filter(|_| self.params.isolation != Isolation::LogEnd)?;
        let is_memory_low = round.memory.as_ref()?.available_bytes() < request.bytes_max.min(BUFFERED_BYTES_MIN);
        let (read, ranges) = partition.read_ranges(request, valid_for, is_memory_low)?;
        round.deferred.insert(round.reads.len(), DeferredBatches::of_ranges(partition, ranges));
        Some(read)
    }

    fn selection(&self, wanted: &PartitionFetch) -> BatchSelection {
        let is_consumer = self.params.follower.is_none() && self.params.isolation != Isolation::LogEnd;
        if is_consumer && wanted.log_start != STORED_BATCHES {
            BatchSelection::WithRecords
        } else {
            BatchSelection::Stored
        }
    }

    /// What to read from a partition, given that `bytes` out of `bytes_max` were already read from other partitions.
    fn read_request(&self, wanted: &PartitionFetch, bytes: usize, bytes_max: usize) -> ReadRequest {
        let left = bytes_max.saturating_sub(bytes);
        ReadRequest {
            from: wanted.offset,
            bytes_max: left.min(wanted.bytes_max.max(0) as usize),
            at_least_one: bytes == 0,
            isolation: self.params.isolation,
            leader_epoch: wanted.leader_epoch,
            last_fetched_epoch: wanted.last_fetched_epoch,
            leader_only: self.params.leader_only,
        }
    }
}

/// The progress of one round over the partitions.
#[derive(Default)]
struct FetchRound {
    reads: Reads,
    deferred: DeferredReads,
    /// The memory for the batches in `reads`, if the fetch is streamed.
    memory: Option<RecordMemory>,
    bytes: usize,
    /// The byte limit of the fetch, or the memory that it could reserve if that is less.
    bytes_max: usize,
    /// The byte limit has cut a read short, so later partitions are read only from memory.
    is_full: bool,
    /// Set once the round reads from the disk.
    deadline: Option<Instant>,
    /// The response must be sent without waiting, however few bytes it has.
    is_urgent: bool,
    /// Each partition's admission result for the follower.
    admitted: Vec<Result<FollowerThrottle, ErrorCode>>,
}

impl FetchRound {
    /// Adds a read to the round, and returns its size in bytes.
    fn push(&mut self, read: Result<Read, ErrorCode>, is_urgent: bool) -> usize {
        let deferred = self.deferred.get(&self.reads.len()).map_or(0, DeferredBatches::bytes);
        let bytes = read.as_ref().map_or(0, Read::bytes) + deferred;
        self.bytes += bytes;
        self.is_urgent |= is_urgent || read.as_ref().map_or(true, Read::is_special);
        self.reads.push(read);
        bytes
    }

    /// Limits what a streamed fetch copies from the disk. The limit doubles until the first batch fits.
    fn read_within_memory(
        &self,
        request: ReadRequest,
        read: impl Fn(&ReadRequest) -> Option<Result<Read, ErrorCode>>,
    ) -> Option<Result<Read, ErrorCode>> {
        let limited =
            self.memory.as_ref().filter(|_| self.deadline.is_some() && request.bytes_max > BUFFERED_BYTES_MIN);
        let mut limit = limited.map_or(usize::MAX, |memory| (memory.available_bytes() / 4).max(BUFFERED_BYTES_MIN));
        let has_left_all =
            |read: &Read| read.batches.is_empty() && request.from < read.offsets.bound(request.isolation);
        loop {
            match read(&ReadRequest { bytes_max: request.bytes_max.min(limit), ..request })? {
                Ok(read) if limit < request.bytes_max && has_left_all(&read) => limit *= 2,
                outcome => return Some(outcome),
            }
        }
    }

    /// Takes the batches out of the round's next read if a streamed fetch has no memory for them.
    fn hold_or_defer(&mut self, partition: &Arc<Partition>, selection: BatchSelection, mut read: Read) -> Read {
        if let Some(memory) = self.memory.as_mut().filter(|_| !read.batches.is_empty())
            && !memory.try_add(read.bytes())
            && let Some(deferred) = DeferredBatches::of_read(partition, selection, &read.batches)
        {
            self.deferred.insert(self.reads.len(), deferred);
            read.batches = Vec::new();
        }
        read
    }
}

#[cfg(test)]
mod tests;
