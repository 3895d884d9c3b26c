//! Fetching from leaders: `num.replica.fetchers` tasks per leader, each with one request under way for all its
//! partitions (Kafka's `ReplicaFetcherManager`, `AbstractFetcherThread`).
//!
//! Invariants: a partition is with at most one fetcher. The next request leaves when everything that the last one
//! brought is on disk, because it acknowledges that. A partition whose fetch failed pauses alone; one whose epoch is
//! over waits for the next image. The partitions of a fetcher are replaced as a whole.

mod messages;
mod pauses;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::join_all;
use kafka_protocol::messages::FetchResponse;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::messages::{LeaderAnswer, Positions};
use self::pauses::Pauses;
use self::session::FetchSessionHandler;
use super::partition::Partition;
use super::partition::following::{FetchPosition, FollowerError};
use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, TopicIdPartition};
use ottla_config::Config;
use ottla_metadata::ClusterImage;
use ottla_peer::{Address, Connector, Peer, PeerFailed};

/// When partitions are added, the request under way is abandoned if it takes longer than this.
const ABANDON_AFTER: Duration = Duration::from_millis(20);
/// How long the next request waits for partitions whose last appends as leader are not on disk yet.
const SYNC_TIMEOUT: Duration = Duration::from_millis(50);

/// What one fetcher fetches.
#[derive(Clone, Default)]
struct Assignment {
    address: Option<Address>,
    /// The epoch of this broker's registration.
    broker_epoch: i64,
    partitions: BTreeMap<TopicIdPartition, (Arc<Partition>, LeaderEpoch)>,
}

impl Assignment {
    fn is_like(&self, other: &Assignment) -> bool {
        let ids = |one: &Assignment| one.partitions.iter().map(|(id, (_, epoch))| (*id, *epoch)).collect::<Vec<_>>();
        (&self.address, self.broker_epoch) == (&other.address, other.broker_epoch) && ids(self) == ids(other)
    }

    /// True if something here is not in `other`.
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

/// A leader, and the number of one of its fetchers.
type FetcherId = (BrokerId, u64);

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
                // A fetcher that has panicked is replaced.
                Some(running) if !running.task.is_finished() => {
                    running.assigned.send_if_modified(|held| {
                        let changes = !held.is_like(&assignment);
                        if changes {
                            *held = Arc::new(assignment);
                        }
                        changes
                    });
                }
                _ => drop(self.running.insert(id, self.start(id.0, assignment))),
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
            let assignment = wanted.entry((leader, number)).or_insert_with(|| Assignment {
                address: address(image, leader, &listener),
                broker_epoch,
                partitions: BTreeMap::new(),
            });
            assignment.partitions.insert(id, (partition, epoch));
        }
        wanted.retain(|_, assignment| assignment.address.is_some());
        wanted
    }

    fn start(&self, leader: BrokerId, assignment: Assignment) -> RunningFetcher {
        let (assigned, assignments) = watch::channel(Arc::new(assignment));
        let fetcher = Fetcher {
            env: self.connector.env().clone(),
            connector: self.connector.clone(),
            node: self.partitions.node(),
            leader,
            config: self.config.clone(),
            partitions: self.partitions.clone(),
            assignments,
            pauses: Pauses::default(),
            served_last: None,
            session: FetchSessionHandler::default(),
            peer: None,
        };
        let task = self.connector.env().spawn(fetcher.run());
        RunningFetcher { assigned, task }
    }
}

fn address(image: &ClusterImage, id: BrokerId, listener: &str) -> Option<Address> {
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
    pauses: Pauses,
    /// The last partition that got records: the next request begins after it, so that no partition starves.
    served_last: Option<TopicIdPartition>,
    session: FetchSessionHandler,
    peer: Option<Peer>,
}

impl Fetcher {
    async fn run(mut self) {
        let mut failures = 0;
        loop {
            let assignment = self.assignments.borrow_and_update().clone();
            self.pauses.keep(&assignment.partitions);
            let asked = self.positions(&assignment).await;
            if asked.is_empty() {
                if !self.idle().await {
                    return;
                }
                continue;
            }
            match self.fetch(&assignment, &asked).await {
                None => {}
                Some(Ok(answer)) => {
                    failures = 0;
                    let positions = asked.iter().map(|(id, (_, at))| (id, at));
                    self.session.answered(ErrorCode::from_code(answer.error_code), answer.session_id, positions);
                    match messages::fetched(answer) {
                        Ok(fetched) => self.apply_response(&assignment, asked, fetched).await,
                        // The next request begins another session.
                        Err(code) => {
                            tracing::debug!(
                                leader = %self.leader, %code,
                                "replica fetch session ended, starting a new one"
                            )
                        }
                    }
                }
                Some(Err(failed)) => {
                    // Logged once: a leader that has died is fenced soon, and then this fetcher ends.
                    if failures == 0 {
                        tracing::warn!(leader = %self.leader, %failed, "replica fetch from leader failed, retrying");
                    }
                    failures += 1;
                    self.peer = None;
                    self.session.end();
                    let pause = pauses::length(failures, self.backoff());
                    if !self.sleep(pause).await {
                        return;
                    }
                }
            }
        }
    }

    fn backoff(&self) -> Duration {
        Duration::from_millis(self.config.load().broker().replica_fetch_backoff_ms.max(1) as u64)
    }

    /// Waits for another assignment, or until a pause is over. False if this fetcher is no longer needed.
    async fn idle(&mut self) -> bool {
        match self.pauses.next() {
            None => self.assignments.changed().await.is_ok(),
            Some(until) => self.sleep(until.saturating_duration_since(self.env.now())).await,
        }
    }

    async fn sleep(&mut self, pause: Duration) -> bool {
        let env = self.env.clone();
        match env.timeout(pause, self.assignments.changed()).await {
            Some(changed) => changed.is_ok(),
            None => true,
        }
    }

    /// The fetch positions of all partitions that do not pause.
    async fn positions(&mut self, assignment: &Assignment) -> Positions {
        let now = self.env.now();
        let due = assignment.partitions.iter().filter(|(id, _)| !self.pauses.is_pausing(**id, now));
        let due: Vec<_> = due.map(|(id, (partition, epoch))| (*id, partition.clone(), *epoch)).collect();
        let unsynced: Vec<_> = due.iter().filter(|(_, partition, _)| partition.fetch_position().is_none()).collect();
        if !unsynced.is_empty() {
            let synced = join_all(unsynced.iter().map(|(_, partition, _)| partition.all_synced()));
            self.env.timeout(SYNC_TIMEOUT, synced).await;
        }
        let mut asked = Positions::new();
        for (id, partition, epoch) in due {
            match partition.fetch_position() {
                Some(_) if partition.must_wait_for_quota() => self.pauses.briefly(id, epoch, now),
                Some(at) if at.epoch == epoch && at.leader == self.leader => drop(asked.insert(id, (partition, at))),
                // The partition's role is changing, or its disk is slow.
                _ => self.pauses.briefly(id, epoch, now),
            }
        }
        asked
    }

    fn peer(&mut self, assignment: &Assignment) -> Option<Peer> {
        let address = assignment.address.clone()?;
        if self.peer.as_ref().is_none_or(|peer| *peer.address() != address) {
            self.peer = Some(self.connector.peer(address, &format!("broker-{}-fetcher", self.node)));
            self.session.end();
        }
        self.peer.clone()
    }

    /// Sends one Fetch request. `None` if it was abandoned for partitions that were added meanwhile.
    async fn fetch(&mut self, assignment: &Assignment, asked: &Positions) -> Option<Result<FetchResponse, PeerFailed>> {
        let peer = self.peer(assignment)?;
        let config = self.config.load_full();
        let replica = (self.node, assignment.broker_epoch);
        let request = messages::fetch(config.broker(), replica, asked, self.served_last, &self.session);
        let timeout = Duration::from_millis(config.broker().replica_socket_timeout_ms.max(1) as u64);
        let mut call = std::pin::pin!(peer.call(messages::VERSION, &request, timeout));
        loop {
            tokio::select! {
                biased;
                answer = &mut call => return Some(answer),
                changed = self.assignments.changed() => {
                    changed.ok()?;
                    if !self.assignments.borrow().exceeds(assignment) {
                        continue;
                    }
                    let answer = self.env.timeout(ABANDON_AFTER, &mut call).await;
                    // Without the connection the leader does not answer the abandoned request.
                    if answer.is_none() {
                        self.peer = None;
                        self.session.end();
                    }
                    return answer;
                }
            }
        }
    }

    async fn apply_response(
        &mut self,
        assignment: &Assignment,
        mut asked: Positions,
        fetched: Vec<(TopicIdPartition, LeaderAnswer)>,
    ) {
        self.served_last =
            fetched.iter().rev().find(|(_, part)| part.has_records()).map(|(id, _)| *id).or(self.served_last);
        let mut outcomes = Vec::with_capacity(fetched.len());
        let mut out_of_range = Vec::new();
        for (id, part) in fetched {
            // A partition that was not requested is ignored.
            let Some((partition, at)) = asked.remove(&id) else { continue };
            match part {
                LeaderAnswer::Refused(ErrorCode::OffsetOutOfRange) => out_of_range.push((partition, at)),
                part => outcomes.push(async move {
                    let outcome = match part {
                        LeaderAnswer::Refused(code) => Err(FetchFailure::Refused(code)),
                        LeaderAnswer::Diverging(diverging) => {
                            partition.truncate_to_divergence(&at, diverging).await.map_err(FetchFailure::from)
                        }
                        LeaderAnswer::Records(sent) => {
                            partition.append_from_leader(&at, sent).await.map_err(FetchFailure::from)
                        }
                    };
                    (partition, at, outcome)
                }),
            }
        }
        for (partition, at, outcome) in join_all(outcomes).await {
            self.note_outcome(&partition, &at, outcome);
        }
        // Partitions that the response leaves out have no news.
        asked.keys().for_each(|id| self.pauses.end(*id));
        for (partition, at) in out_of_range {
            let outcome = self.handle_out_of_range(assignment, &partition, &at).await;
            self.note_outcome(&partition, &at, outcome);
        }
        let failed = &self.partitions.replication().figures.failed_partitions;
        failed.store(self.pauses.failed(), Ordering::Relaxed);
    }

    fn note_outcome(&mut self, partition: &Partition, at: &FetchPosition, outcome: Result<(), FetchFailure>) {
        let (id, now, backoff) = (partition.id(), self.env.now(), self.backoff());
        match outcome {
            Ok(()) => self.pauses.end(id),
            Err(FetchFailure::Failed(FollowerError::Outdated)) => {}
            // The broker stops.
            Err(FetchFailure::Failed(FollowerError::Storage(_))) if self.partitions.log_dirs().is_closed() => {
                self.pauses.until_next_epoch(id, at.epoch);
            }
            // An image with the next epoch will follow.
            Err(FetchFailure::Refused(ErrorCode::FencedLeaderEpoch)) => self.pauses.until_next_epoch(id, at.epoch),
            Err(outcome) => {
                let first = self.pauses.fail(id, at.epoch, now, backoff);
                let leader = self.leader;
                match outcome {
                    FetchFailure::Failed(failure) if first => {
                        tracing::warn!(
                            partition = ?partition, %leader, ?failure,
                            "follower cannot append fetched records, retrying"
                        );
                    }
                    // Often the leader does not know yet that it leads.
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

    /// The leader does not have the next offset. If its log ends before this one, the leader was elected uncleanly, and
    /// the rest of this log is truncated. If its log starts after the end of this one, this log restarts there
    /// (`AbstractFetcherThread.fetchOffsetAndTruncate`).
    async fn handle_out_of_range(
        &mut self,
        assignment: &Assignment,
        partition: &Arc<Partition>,
        at: &FetchPosition,
    ) -> Result<(), FetchFailure> {
        let end = self.offset(assignment, partition, at, messages::LATEST).await?;
        if end < at.from {
            tracing::warn!(
                partition = ?partition, at.from, end,
                "follower is ahead of the leader, truncating to the leader's log end offset"
            );
            return Ok(partition.truncate_to(at, end).await?);
        }
        let start = self.offset(assignment, partition, at, messages::EARLIEST).await?;
        match start > at.from {
            true => Ok(partition.restart_at(at, start).await?),
            // The leader's log has changed since its answer.
            false => Ok(()),
        }
    }

    async fn offset(
        &mut self,
        assignment: &Assignment,
        partition: &Partition,
        at: &FetchPosition,
        timestamp: i64,
    ) -> Result<i64, FetchFailure> {
        let peer = self.peer(assignment).ok_or(FetchFailure::Refused(ErrorCode::BrokerNotAvailable))?;
        let request = messages::list_offsets(self.node, partition, at.epoch, timestamp);
        let timeout = Duration::from_millis(self.config.load().broker().replica_socket_timeout_ms.max(1) as u64);
        let answer = peer.call(messages::LIST_OFFSETS_VERSION, &request, timeout).await;
        let answer = answer.map_err(|failed| {
            tracing::debug!(leader = %self.leader, %failed, "ListOffsets request to leader failed");
            FetchFailure::Refused(ErrorCode::NetworkException)
        })?;
        messages::offset(answer).map_err(FetchFailure::Refused)
    }
}

/// Why a fetch of a partition failed.
#[derive(Debug)]
enum FetchFailure {
    /// The leader refused it.
    Refused(ErrorCode),
    /// This replica could not apply the answer.
    Failed(FollowerError),
}

impl From<FollowerError> for FetchFailure {
    fn from(failure: FollowerError) -> FetchFailure {
        FetchFailure::Failed(failure)
    }
}

#[cfg(test)]
mod tests;
