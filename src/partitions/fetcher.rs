//! Replica fetchers: `num.replica.fetchers` tasks per leader, each with one request in flight for all of its partitions
//! (Kafka's `ReplicaFetcherManager`, `AbstractFetcherThread`). Out-of-sync replicas have separate fetchers, so that no
//! acknowledgement waits for the disk reads of a replica that is catching up.
//!
//! Invariants: a partition is assigned to at most one fetcher. A request acknowledges only what is on disk; a sync that
//! completes while the request is in flight is reported immediately. A failed fetch pauses only the affected partition;
//! a partition whose leader epoch has ended waits for the next image. A fetcher's set of partitions is replaced as a
//! whole.

mod messages;
mod pauses;
mod positions;
mod session;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::FutureExt;
use kafka_protocol::messages::FetchResponse;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::messages::{LeaderResponse, ReplicaFetchLimits, ReplicaIdentity};
use self::positions::{FetchPositions, FetcherPartitions};
use self::writes::{FollowerWrite, FollowerWrites, WriteKind, WriteOutcome};
use super::partition::Partition;
use super::partition::following::{FetchPosition, FetchedRecords, FollowerError};
use super::partition::reading::Divergence;
use super::private_fields;
use super::registry::Partitions;
use ottla_base::env::{Env, ReusedTimer, spawn_critical};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, TopicIdPartition};
use ottla_config::Config;
use ottla_metadata::ClusterImage;
use ottla_peer::{Address, Connector, Peer, PeerRequestError};
use ottla_storage::producers::Producers;
use ottla_tier_format::TierOperation;

/// When partitions are added, the in-flight request is abandoned if it takes longer than this, plus the per-partition
/// time below: the next request has to list all partitions again.
const ABANDON_AFTER: Duration = Duration::from_millis(20);
const ABANDON_PER_PARTITION: Duration = Duration::from_micros(20);
/// How long a request may wait at the leader while some partitions are left out of it until their writes complete.
const HELD_WAIT_MAX: Duration = Duration::from_millis(10);

/// What one fetcher fetches.
#[derive(Clone, Default)]
struct Assignment {
    address: Option<Address>,
    /// The epoch of this broker's registration.
    broker_epoch: i64,
    /// This fetcher's share of the memory budget: half for the next response, half for writes that are not yet on disk.
    memory_bytes: usize,
    partitions: FetcherPartitions,
}

impl Assignment {
    fn is_equivalent(&self, other: &Assignment) -> bool {
        let ids = |one: &Assignment| one.partitions.iter().map(|(id, (_, epoch))| (*id, *epoch)).collect::<Vec<_>>();
        (&self.address, self.broker_epoch, self.memory_bytes)
            == (&other.address, other.broker_epoch, other.memory_bytes)
            && ids(self) == ids(other)
    }

    /// True if this assignment contains something that `other` does not.
    fn exceeds(&self, other: &Assignment) -> bool {
        let known =
            |id: &TopicIdPartition, epoch: LeaderEpoch| other.partitions.get(id).is_some_and(|one| one.1 == epoch);
        self.address != other.address || self.partitions.iter().any(|(id, (_, epoch))| !known(id, *epoch))
    }
}

struct RunningFetcher {
    assigned: watch::Sender<Arc<Assignment>>,
    task: JoinHandle<()>,
}

/// A leader, the index of one of its fetchers, and whether that fetcher is for replicas that are catching up.
type FetcherId = (BrokerId, u64, bool);

/// The fetchers of this broker.
pub struct Fetchers {
    connector: Connector,
    partitions: Partitions,
    config: Arc<ArcSwap<Config>>,
    running: BTreeMap<FetcherId, RunningFetcher>,
}

impl Fetchers {
    pub fn new(connector: &Connector, partitions: &Partitions, config: Arc<ArcSwap<Config>>) -> Fetchers {
        Fetchers { connector: connector.clone(), partitions: partitions.clone(), config, running: BTreeMap::new() }
    }

    /// Assigns every follower partition to a fetcher of its leader. The partitions must have been reconciled with
    /// `image`.
    pub fn follow(&mut self, image: &ClusterImage) {
        let replication = self.partitions.replication();
        replication.quotas.leader.set_rate(self.config.load().broker().leader_replication_throttled_rate);
        replication.quotas.follower.set_rate(self.config.load().broker().follower_replication_throttled_rate);
        let move_rate = self.config.load().broker().ottla_balance_throttle_bytes_per_second.unsigned_abs();
        replication.move_throttle.follow(image, replication.node, move_rate);
        let mut wanted = self.assignments(image);
        self.running.retain(|id, running| {
            let stays = wanted.contains_key(id);
            if !stays {
                running.task.abort();
            }
            stays
        });
        for (id, assignment) in std::mem::take(&mut wanted) {
            match self.running.get(&id) {
                Some(running) => {
                    running.assigned.send_if_modified(|held| {
                        let changes = !held.is_equivalent(&assignment);
                        if changes {
                            *held = Arc::new(assignment);
                        }
                        changes
                    });
                }
                None => drop(self.running.insert(id, self.start(id.0, assignment))),
            }
        }
    }

    fn assignments(&self, image: &ClusterImage) -> BTreeMap<FetcherId, Assignment> {
        let config = self.config.load();
        let listener = config.inter_broker_listener();
        let fetchers = u64::try_from(config.broker().num_replica_fetchers).unwrap_or(1).max(1);
        let broker_epoch = image.brokers.by_id(self.partitions.node()).map_or(-1, |broker| broker.epoch);
        let mut wanted: BTreeMap<FetcherId, Assignment> = BTreeMap::new();
        for partition in self.partitions.all() {
            let Some((leader, epoch)) = partition.following() else { continue };
            let id = partition.id();
            let number = (id.topic.0 as u64).wrapping_mul(31).wrapping_add(id.partition as u64) % fetchers;
            let registration = image.topics.by_id(id.topic).and_then(|topic| topic.partition(id.partition));
            let catches_up = registration.is_some_and(|it| !it.isr.contains(&self.partitions.node()));
            let assignment = wanted.entry((leader, number, catches_up)).or_insert_with(|| Assignment {
                address: address(image, leader, &listener),
                broker_epoch,
                ..Assignment::default()
            });
            assignment.partitions.insert(id, (partition, epoch));
        }
        wanted.retain(|_, assignment| assignment.address.is_some());
        let memory_bytes = self.connector.env().memory().shares().replica_fetcher_bytes / wanted.len().max(1);
        wanted.values_mut().for_each(|assignment| assignment.memory_bytes = memory_bytes);
        wanted
    }

    fn start(&self, leader: BrokerId, assignment: Assignment) -> RunningFetcher {
        let (assigned, assignments) = watch::channel(Arc::new(assignment));
        let fetcher = Fetcher::new(&self.connector, &self.partitions, self.config.clone(), leader, assignments);
        let task = spawn_critical(self.connector.env(), "replica fetcher", fetcher.run());
        RunningFetcher { assigned, task }
    }
}

pub(super) fn address(image: &ClusterImage, id: BrokerId, listener: &str) -> Option<Address> {
    let endpoints = &image.brokers.by_id(id)?.endpoints;
    let endpoint = endpoints.iter().find(|endpoint| endpoint.listener == listener)?;
    Some(Address { host: endpoint.host.clone(), port: endpoint.port })
}

/// The task of one fetcher.
struct Fetcher {
    env: Env,
    connector: Connector,
    node: BrokerId,
    leader: BrokerId,
    config: Arc<ArcSwap<Config>>,
    partitions: Partitions,
    assignments: watch::Receiver<Arc<Assignment>>,
    /// The assignment that the positions belong to.
    assignment: Arc<Assignment>,
    positions: FetchPositions,
    writes: FollowerWrites,
    /// The last partition that received records. The next request starts after it, so that no partition starves.
    last_served: Option<TopicIdPartition>,
    peer: Option<Peer>,
    sync_timer: ReusedTimer,
}

impl Fetcher {
    fn new(
        connector: &Connector,
        partitions: &Partitions,
        config: Arc<ArcSwap<Config>>,
        leader: BrokerId,
        assignments: watch::Receiver<Arc<Assignment>>,
    ) -> Fetcher {
        Fetcher {
            env: connector.env().clone(),
            connector: connector.clone(),
            node: partitions.node(),
            leader,
            config,
            partitions: partitions.clone(),
            assignments,
            assignment: Arc::default(),
            positions: FetchPositions::new(leader),
            writes: FollowerWrites::default(),
            last_served: None,
            peer: None,
            sync_timer: ReusedTimer::default(),
        }
    }

    /// Fetches until this fetcher is no longer needed.
    async fn run(mut self) {
        let mut failures = 0;
        while self.assignments.has_changed().is_ok() {
            self.wait_for_syncs().await;
            let Some(peer) = self.prepare() else {
                let paused = self.positions.pauses.next().filter(|_| !self.are_all_disks_full());
                self.idle(paused.map(|until| until.saturating_duration_since(self.env.now()))).await;
                continue;
            };
            match self.fetch(&peer).await {
                None => self.disconnect(),
                Some(Ok(response)) => {
                    failures = 0;
                    self.apply_response(response).await;
                }
                Some(Err(failed)) => {
                    // Logged once: a leader that has died is fenced soon, and then this fetcher ends.
                    if failures == 0 {
                        tracing::warn!(leader = %self.leader, %failed, "replica fetch from leader failed, retrying");
                    }
                    failures += 1;
                    self.disconnect();
                    self.idle(Some(pauses::length(failures, self.backoff()))).await;
                }
            }
        }
    }

    fn backoff(&self) -> Duration {
        Duration::from_millis(self.config.load().broker().replica_fetch_backoff_ms.max(1) as u64)
    }

    fn socket_timeout(&self) -> Duration {
        Duration::from_millis(self.config.load().broker().replica_socket_timeout_ms.max(1) as u64)
    }

    /// Closes the connection, so that the leader does not respond to any request that was sent on it.
    fn disconnect(&mut self) {
        self.peer = None;
        self.positions.session.end();
    }

    /// Waits for a new assignment, for writes to complete, or for `pause` to elapse.
    async fn idle(&mut self, pause: Option<Duration>) {
        tokio::select! {
            biased;
            _ = self.assignments.changed() => {}
            ended = self.writes.ended(|| self.env.now()) => self.report_written(ended),
            () = self.env.sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }

    /// Waits for the writes that are best acknowledged by the next fetch request itself.
    async fn wait_for_syncs(&mut self) {
        loop {
            let until = self.writes.wait_deadline(self.positions.session.may_fetch_ahead());
            let left = until.map(|until| until.saturating_duration_since(self.env.now()));
            let ended = self.writes.ended(|| self.env.now());
            let ended = match left.filter(|left| !left.is_zero()) {
                Some(left) => self.sync_timer.timeout(Some(left), ended).await,
                None => ended.now_or_never(),
            };
            let Some(ended) = ended else { return };
            // The next request acknowledges nothing for a full directory.
            if self.writes.full().is_empty() { self.note_written(ended) } else { self.report_written(ended) }
        }
    }

    fn are_all_disks_full(&self) -> bool {
        self.writes.full().len() >= self.partitions.log_dirs().open.len().max(1)
    }

    /// Brings assignment, connection and positions up to date. `None` if there is nothing to fetch now.
    fn prepare(&mut self) -> Option<Peer> {
        let assignment = self.assignments.borrow_and_update().clone();
        if !Arc::ptr_eq(&assignment, &self.assignment) {
            self.positions.assign(&assignment.partitions);
            self.assignment = assignment;
        }
        let address = self.assignment.address.as_ref()?;
        if self.peer.as_ref().is_none_or(|peer| peer.address() != address) {
            self.peer = Some(self.connector.peer(address.clone(), &format!("broker-{}-fetcher", self.node)));
            self.positions.session.end();
        }
        if self.are_all_disks_full() {
            return None;
        }
        let is_quota_exceeded = self.partitions.replication().quotas.follower.is_exceeded(self.env.wall_ms() as u64);
        let looked_at = self.positions.update(&self.writes, is_quota_exceeded, self.env.now());
        tracing::trace!(leader = %self.leader, looked_at = looked_at, "fetch positions updated");
        self.peer.clone().filter(|_| !self.positions.session.is_empty())
    }

    /// Sends one Fetch request. `None` if it was abandoned for partitions that were added meanwhile.
    async fn fetch(&mut self, peer: &Peer) -> Option<Result<FetchResponse, PeerRequestError>> {
        // The response must arrive in time for the next request to include the partitions that are left out now.
        let paused = self.positions.pauses.next().map(|until| until.saturating_duration_since(self.env.now()));
        let held = self.positions.waits_for_disk().then_some(HELD_WAIT_MAX);
        let wait_max = paused.into_iter().chain(held).min().unwrap_or(Duration::MAX);
        let mut request = messages::fetch(
            ReplicaFetchLimits { settings: self.config.load().broker(), wait_max },
            ReplicaIdentity { node: self.node, broker_epoch: self.assignment.broker_epoch },
            &self.assignment.partitions,
            self.last_served,
            self.positions.session.reference(),
        );
        request.max_bytes = request.max_bytes.min(i32::try_from(self.assignment.memory_bytes / 2).unwrap_or(i32::MAX));
        let full_directories = self.partitions.replication().health.full_directories.encode(self.node);
        private_fields::put_full_directories(&mut request, full_directories);
        let mut call = std::pin::pin!(peer.call(messages::VERSION, &request, self.socket_timeout()));
        loop {
            tokio::select! {
                biased;
                answer = &mut call => return Some(answer),
                ended = self.writes.ended(|| self.env.now()) => self.report_written(ended),
                changed = self.assignments.changed() => {
                    changed.ok()?;
                    if self.assignments.borrow().exceeds(&self.assignment) {
                        let wait = ABANDON_AFTER + ABANDON_PER_PARTITION * self.assignment.partitions.len() as u32;
                        return self.env.timeout(wait, &mut call).await;
                    }
                }
            }
        }
    }

    /// Records completed writes, and reports the new durable end offsets to the leader.
    fn report_written(&mut self, ended: Vec<WriteOutcome>) {
        let session = &self.positions.session;
        if let Some(peer) = self.peer.as_ref().filter(|_| session.may_fetch_ahead()) {
            let moved = ended.iter().filter_map(|(partition, at, _)| {
                let told = session.position(partition.id()).unwrap_or(*at).durable_end;
                let now = partition.position_ahead().filter(|now| now.epoch == at.epoch && now.durable_end > told)?;
                Some((partition.id(), now))
            });
            let synced: Vec<_> = moved.collect::<BTreeMap<_, _>>().into_iter().collect();
            if !synced.is_empty() {
                let replica = ReplicaIdentity { node: self.node, broker_epoch: self.assignment.broker_epoch };
                let report = messages::sync_report(replica, &synced);
                peer.post(messages::VERSION, &report, self.socket_timeout());
            }
        }
        self.note_written(ended);
    }

    fn note_written(&mut self, ended: Vec<WriteOutcome>) {
        for (partition, at, outcome) in ended {
            self.record_outcome(&partition, &at, outcome.map_err(FetchFailure::from));
        }
    }

    async fn apply_response(&mut self, response: FetchResponse) {
        let error = ErrorCode::from_code(response.error_code);
        let knows = private_fields::supports_durable_ends(&response);
        self.positions.session.apply_response(error, response.session_id, knows);
        let split_response = messages::split_response(response).unwrap_or_else(|code| {
            tracing::debug!(leader = %self.leader, %code, "replica fetch session ended, starting a new one");
            Vec::new()
        });
        self.last_served =
            split_response.iter().rev().find(|(_, part)| part.has_records()).map(|(id, _)| *id).or(self.last_served);
        let assignment = self.assignment.clone();
        let mut writes = Vec::new();
        for (id, part) in split_response {
            // A partition that was not requested is ignored.
            let (Some((partition, _)), Some(at)) =
                (assignment.partitions.get(&id), self.positions.session.position(id))
            else {
                continue;
            };
            self.positions.mark_stale(id);
            let write = match part {
                LeaderResponse::Refused(ErrorCode::OffsetOutOfRange) => self.handle_out_of_range(partition, at).await,
                LeaderResponse::Refused(ErrorCode::OffsetMovedToTieredStorage) => self.skip_tier(partition, at).await,
                LeaderResponse::Refused(code) => Err(FetchFailure::Refused(code)),
                LeaderResponse::Diverging(diverging) => {
                    Ok(Some(truncation(partition, at, move |partition| async move {
                        partition.truncate_to_divergence(&at, diverging).await
                    })))
                }
                // The records are fetched again once the directory is no longer full.
                LeaderResponse::Records(sent) if !sent.batches.is_empty() && self.writes.is_full_for(partition) => {
                    continue;
                }
                LeaderResponse::Records(sent) if partition.has_missed_compacted_records(&at, &sent) => {
                    Ok(Some(truncate_and_refetch(partition, at, sent.log_start)))
                }
                LeaderResponse::Records(sent) => append(partition, at, sent).map_err(FetchFailure::from),
            };
            match write {
                Ok(Some(write)) => writes.push(write),
                outcome => self.record_outcome(partition, &at, outcome.map(drop)),
            }
        }
        self.writes.limit(self.assignment.memory_bytes / 2 / self.partitions.log_dirs().open.len().max(1));
        self.writes.add(writes, self.env.now());
        let failed = &self.partitions.replication().figures.failed_partitions;
        failed.store(self.positions.pauses.failed(), Ordering::Relaxed);
    }

    fn record_outcome(&mut self, partition: &Partition, at: &FetchPosition, outcome: Result<(), FetchFailure>) {
        let id = partition.id();
        let now = self.env.now();
        let backoff = self.backoff();
        self.positions.mark_stale(id);
        match outcome {
            // A pause must not outlast the assignment in which its write began.
            _ if self.assignment.partitions.get(&id).is_none_or(|(_, epoch)| *epoch != at.epoch) => {}
            Ok(()) => self.positions.pauses.end(id),
            Err(FetchFailure::Failed(FollowerError::Outdated)) => {}
            // The broker is shutting down.
            Err(FetchFailure::Failed(FollowerError::Storage(_))) if self.partitions.log_dirs().is_closed() => {
                self.positions.pauses.pause_until_next_epoch(id, at.epoch);
            }
            // An image with the next epoch will follow.
            Err(FetchFailure::Refused(ErrorCode::FencedLeaderEpoch)) => {
                self.positions.pauses.pause_until_next_epoch(id, at.epoch)
            }
            Err(outcome) => {
                let first = self.positions.pauses.fail(id, at.epoch, now, backoff);
                let leader = self.leader;
                match outcome {
                    FetchFailure::Failed(failure) if first => {
                        tracing::warn!(
                            partition = ?partition, %leader, ?failure,
                            "follower cannot append fetched records, retrying"
                        );
                    }
                    // Often the leader has not yet learned that it is the leader.
                    outcome => {
                        tracing::debug!(
                            partition = ?partition, %leader, ?outcome,
                            "replica fetch failed for partition, retrying"
                        )
                    }
                }
            }
        }
    }

    /// Handles a leader that does not have the next offset. If its log ends before this log, the leader was elected
    /// uncleanly, and the rest of this log is truncated. If its log starts after the end of this log, this log restarts
    /// there (`AbstractFetcherThread.fetchOffsetAndTruncate`).
    ///
    /// The leader returns the same error for an epoch above its own. A node has such epochs if it was recovered on its
    /// own and then rejoined. They are truncated first.
    async fn handle_out_of_range(
        &mut self,
        partition: &Arc<Partition>,
        at: FetchPosition,
    ) -> Result<Option<FollowerWrite>, FetchFailure> {
        if at.last_epoch > at.epoch {
            let diverging = Divergence { epoch: at.epoch, end_offset: at.from };
            let truncate = move |it: Arc<Partition>| async move { it.truncate_to_divergence(&at, diverging).await };
            return Ok(Some(truncation(partition, at, truncate)));
        }
        let end = self.offset(partition, &at, messages::LATEST).await?;
        if end < at.from {
            tracing::warn!(
                partition = ?partition, at.from, end,
                "follower is ahead of the leader, truncating to the leader's log end offset"
            );
            let truncate = move |partition: Arc<Partition>| async move { partition.truncate_to(&at, end).await };
            return Ok(Some(truncation(partition, at, truncate)));
        }
        let start = self.offset(partition, &at, messages::EARLIEST).await?;
        let restart = move |partition: Arc<Partition>| async move { partition.restart_at(&at, start).await };
        // Otherwise, the leader's log has changed since its response.
        Ok((start > at.from).then(|| truncation(partition, at, restart)))
    }

    /// Handles a next offset that is only in the tier: this log restarts after it, with the leader's producer state at
    /// that point (Kafka's `TierStateMachine`).
    async fn skip_tier(
        &mut self,
        partition: &Arc<Partition>,
        at: FetchPosition,
    ) -> Result<Option<FollowerWrite>, FetchFailure> {
        let timestamp =
            if partition.starts_at_tier_end() { messages::PENDING_UPLOAD } else { messages::EARLIEST_LOCAL };
        let found = self.look_up(partition, &at, timestamp).await.and_then(|(start, field)| {
            let producers = Producers::decode_all(&field).map_err(FollowerError::Invalid)?;
            Ok((start, producers))
        });
        if let Some(tier) = self.partitions.replication().tier() {
            tier.meters().count(TierOperation::Start, partition.topic_id(), found.is_ok().then_some(0));
        }
        // Otherwise, the leader's new local start offset is not on its disk yet, or it has fetched the records back.
        let (start, producers) = Some(found?).filter(|(start, _)| *start > at.from).ok_or(NOT_READY)?;
        let restart = move |it: Arc<Partition>| async move { it.restart_with(&at, start, Some(producers)).await };
        Ok(Some(truncation(partition, at, restart)))
    }

    async fn offset(&mut self, partition: &Partition, at: &FetchPosition, timestamp: i64) -> Result<i64, FetchFailure> {
        Ok(self.look_up(partition, at, timestamp).await?.0)
    }

    /// Looks up an offset in the leader's log, and the producer state before that offset if the log is tiered.
    async fn look_up(
        &mut self,
        partition: &Partition,
        at: &FetchPosition,
        timestamp: i64,
    ) -> Result<(i64, Bytes), FetchFailure> {
        let peer = self.peer.clone().ok_or(FetchFailure::Refused(ErrorCode::BrokerNotAvailable))?;
        let request = messages::list_offsets(self.node, partition, at.epoch, timestamp);
        let timeout = self.socket_timeout();
        let response = peer.call(messages::list_offsets_version(timestamp), &request, timeout).await;
        let response = response.map_err(|failed| {
            tracing::debug!(leader = %self.leader, %failed, "ListOffsets request to leader failed");
            FetchFailure::Refused(ErrorCode::NetworkException)
        })?;
        messages::offset(response).map_err(FetchFailure::Refused)
    }
}

/// Appends what the leader sent for the fetch `at`. `None` if there is nothing to write.
fn append(
    partition: &Arc<Partition>,
    at: FetchPosition,
    sent: FetchedRecords,
) -> Result<Option<FollowerWrite>, FollowerError> {
    let deletes = sent.log_start > at.log_start;
    let deletion = FetchedRecords { batches: Bytes::new(), ..sent };
    let bytes = sent.batches.len();
    let done = match partition.queue_from_leader(&at, sent) {
        // On a full disk, the deletion is what frees the space for the records.
        Err(FollowerError::Storage(_)) if deletes && bytes > 0 => return append(partition, at, deletion),
        queued => queued?,
    };
    let kind = match partition.acks_from_memory() && partition.fetch_position().is_some() {
        // The leader responds immediately as long as a follower's log starts before its own.
        _ if deletes => WriteKind::Exclusive,
        true => WriteKind::FromMemory,
        false => WriteKind::Append,
    };
    let write = || FollowerWrite { partition: partition.clone(), at, kind, bytes, done: Box::pin(done) };
    Ok((bytes > 0 || deletes).then(write))
}

/// Empties a compacted log that may have missed tombstones, so that it is fetched from the leader's `log_start`.
fn truncate_and_refetch(partition: &Arc<Partition>, at: FetchPosition, log_start: i64) -> FollowerWrite {
    tracing::warn!(
        ?partition,
        at.from,
        "the leader has compacted records that this replica has not fetched, re-replicating the partition in full"
    );
    truncation(partition, at, move |partition| async move { partition.restart_at(&at, log_start).await })
}

/// Returns a write that runs `truncate` once the whole log is on disk.
fn truncation<F: Future<Output = Result<(), FollowerError>> + Send>(
    partition: &Arc<Partition>,
    at: FetchPosition,
    truncate: impl FnOnce(Arc<Partition>) -> F + Send + 'static,
) -> FollowerWrite {
    let truncated = partition.clone();
    let done = Box::pin(async move {
        truncated.all_synced().await.map_err(|_| FollowerError::Outdated)?;
        truncate(truncated).await
    });
    FollowerWrite { partition: partition.clone(), at, kind: WriteKind::Exclusive, bytes: 0, done }
}

const NOT_READY: FetchFailure = FetchFailure::Refused(ErrorCode::OffsetNotAvailable);

/// Why a fetch of a partition failed.
#[derive(Debug)]
enum FetchFailure {
    /// The leader rejected the fetch.
    Refused(ErrorCode),
    /// This replica could not apply the response.
    Failed(FollowerError),
}

impl From<FollowerError> for FetchFailure {
    fn from(failure: FollowerError) -> FetchFailure {
        FetchFailure::Failed(failure)
    }
}

#[cfg(test)]
mod tests;
