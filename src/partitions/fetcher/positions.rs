//! Tracks which partitions a fetcher requests, and from which offsets.
//!
//! Invariants: only *stale* partitions are examined before a request: those that appeared in a response, whose writes
//! or pauses have ended, or that have changed themselves. A position lies beyond the durable end offset only in a
//! session whose leader has confirmed that it distinguishes the two.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::pauses::PartitionBackoffs;
use super::session::FetchSessionHandler;
use super::writes::{FollowerWrites, WriteKind};
use crate::changes::{ChangeWatch, ChangedPartitions};
use crate::partition::Partition;
use crate::partition::following::FetchPosition;
use crate::partition::reading::Isolation;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, TopicIdPartition};

/// The partitions of a fetcher, each with the leader epoch in which it follows.
pub(super) type FetcherPartitions = BTreeMap<TopicIdPartition, (Arc<Partition>, LeaderEpoch)>;

struct FollowedPartition {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// The partition's number in the change list is its index.
    watch: Option<Arc<ChangeWatch>>,
}

/// The fetch positions of one fetcher.
pub(super) struct FetchPositions {
    leader: BrokerId,
    /// Sorted by id.
    followed: Vec<FollowedPartition>,
    changes: Arc<ChangedPartitions>,
    stale: BTreeSet<TopicIdPartition>,
    /// Partitions that are left out of requests until a write to their disk completes.
    held: BTreeSet<TopicIdPartition>,
    /// The directories that were full at the last update.
    full: BTreeSet<KafkaUuid>,
    /// Partitions that are fetched only while the quota is not exceeded.
    throttled: BTreeSet<TopicIdPartition>,
    pub pauses: PartitionBackoffs,
    pub session: FetchSessionHandler,
}

impl FetchPositions {
    pub(super) fn new(leader: BrokerId) -> FetchPositions {
        FetchPositions {
            leader,
            followed: Vec::new(),
            changes: ChangedPartitions::new(None),
            stale: BTreeSet::new(),
            held: BTreeSet::new(),
            full: BTreeSet::new(),
            throttled: BTreeSet::new(),
            pauses: PartitionBackoffs::default(),
            session: FetchSessionHandler::default(),
        }
    }

    /// Replaces the partitions.
    pub(super) fn assign(&mut self, partitions: &FetcherPartitions) {
        self.stale.extend(self.followed.iter().map(|followed| followed.partition.id()));
        self.stale.extend(partitions.keys());
        let follow = |(partition, epoch): &(Arc<Partition>, _)| FollowedPartition {
            partition: partition.clone(),
            epoch: *epoch,
            watch: None,
        };
        self.followed = partitions.values().map(follow).collect();
        self.changes = ChangedPartitions::new(None);
        self.pauses.keep(partitions);
    }

    /// Marks a partition to be examined by the next update.
    pub(super) fn mark_stale(&mut self, id: TopicIdPartition) {
        self.stale.insert(id);
    }

    /// True if a partition is left out of requests until a write completes.
    pub(super) fn waits_for_disk(&self) -> bool {
        !self.held.is_empty()
    }

    /// Brings the session up to date. Returns the number of partitions examined.
    pub(super) fn update(&mut self, writes: &FollowerWrites, is_quota_exceeded: bool, now: Instant) -> usize {
        let mut stale = std::mem::take(&mut self.stale);
        stale.extend(self.changes.take().into_iter().map(|index| self.followed[index as usize].partition.id()));
        stale.extend(self.pauses.take_expired(now));
        if is_quota_exceeded {
            stale.append(&mut self.throttled);
        }
        if !self.session.may_fetch_ahead() {
            stale.extend(writes.partitions());
        }
        if self.full != *writes.full() {
            stale.append(&mut self.held);
            // Idle partitions stay in the session until records arrive for them.
            let has_filled = |id: KafkaUuid| writes.full().contains(&id) && !self.full.contains(&id);
            let followed = self.followed.iter().map(|followed| &followed.partition);
            let behind = followed.filter(|one| one.directory().is_some_and(has_filled) && one.lag() > Some(0));
            stale.extend(behind.map(|partition| partition.id()));
            self.full.clone_from(writes.full());
        }
        for &id in &stale {
            self.held.remove(&id);
            self.throttled.remove(&id);
            let at = self.position(id, writes, now);
            self.session.set(id, at);
        }
        stale.len()
    }

    /// The position to fetch a partition from; `None` if it is left out of the request.
    fn position(&mut self, id: TopicIdPartition, writes: &FollowerWrites, now: Instant) -> Option<FetchPosition> {
        let write = writes.of(id);
        let index = self.followed.binary_search_by_key(&id, |followed| followed.partition.id()).ok()?;
        let FollowedPartition { partition, epoch, watch } = &mut self.followed[index];
        if self.pauses.is_paused(id, now) {
            return None;
        }
        if !watch.as_ref().is_some_and(|watch| watch.is_waiting()) {
            *watch = Some(partition.watch_for(&self.changes, index as u64, Isolation::ReadUncommitted));
        }
        let at = partition.position_ahead().filter(|at| (at.leader, at.epoch) == (self.leader, *epoch));
        let is_ahead = at.is_some_and(|at| at.is_ahead());
        let must_sync = is_ahead && write.is_some() && !self.session.may_fetch_ahead();
        if writes.is_full_for(partition) || must_sync || write == Some(WriteKind::Exclusive) {
            self.held.insert(id);
            return None;
        }
        // The partition's role is changing, or it is syncing records that this fetcher did not append.
        if at.is_none() || (is_ahead && write.is_none()) || partition.must_wait_for_quota() {
            self.pauses.pause_briefly(id, *epoch, now);
            return None;
        }
        if partition.is_throttled_and_behind() {
            self.throttled.insert(id);
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::fetcher::append;
    use crate::partition::following::FetchedRecords;
    use crate::test_cluster::{ID, TestCluster, data_dir};
    use ottla_base::error::ErrorCode;
    use ottla_storage::engine::MemoryDisk;

    /// Broker 2 follows many partitions, the even ones in one directory and the odd ones in another.
    struct Follower {
        cluster: TestCluster,
        assigned: FetcherPartitions,
        positions: FetchPositions,
        writes: FollowerWrites,
    }

    impl Follower {
        /// After the first response, of a leader that `supports_durable_ends` or not.
        async fn new(knows_durable_ends: bool) -> Follower {
            let mut cluster = TestCluster::new(1);
            cluster.elect(1, &[1, 2], &[1]);
            cluster.produce(1, 1).await.unwrap();
            let env = &cluster.env;
            let replication = &cluster.replicas[1].replication;
            let directories = [1, 2].map(|id| data_dir(env, &MemoryDisk::new(), KafkaUuid(id)));
            let host = |partition: i32| {
                let id = TopicIdPartition { partition, ..ID };
                let log = directories[partition as usize % 2].create_log(id, |_| {}).ok();
                let settings = cluster.partition(1).settings();
                let hosted = Arc::new(Partition::host(env, replication, (id, "t".into()), log, settings));
                hosted.apply_registration(&cluster.registration);
                (id, (hosted, 1))
            };
            let assigned = (0..1000).map(host).collect();
            let mut positions = FetchPositions::new(BrokerId(1));
            positions.assign(&assigned);
            let mut follower = Follower { cluster, assigned, positions, writes: FollowerWrites::default() };
            assert_eq!(follower.request().0, 1000);
            follower.positions.session.apply_response(ErrorCode::None, 77, knows_durable_ends);
            follower
        }

        /// The partitions that were looked at; fetch offset and durable end of those named; the number of forgotten.
        fn request(&mut self) -> (usize, Vec<(i64, i64)>, usize) {
            let looked_at = self.positions.update(&self.writes, false, self.cluster.env.now());
            let reference = self.positions.session.reference();
            self.positions.session.apply_response(ErrorCode::None, 77, false);
            let named = reference.named.iter().map(|(_, at)| (at.from, at.durable_end));
            (looked_at, named.collect(), reference.forgotten.len())
        }

        /// Partition 0 gets a record, which counts as `bytes`.
        async fn receive(&mut self, bytes: usize) {
            let sent = FetchedRecords { batches: self.cluster.bytes(1).await, high_watermark: 0, log_start: 0 };
            let at = self.positions.session.position(ID).unwrap();
            let mut write = append(&self.assigned[&ID].0, at, sent).unwrap().unwrap();
            write.bytes = bytes;
            self.writes.add(vec![write], self.cluster.env.now());
            self.positions.mark_stale(ID);
        }

        async fn sync(&mut self) {
            assert_eq!(self.writes.ended(|| self.cluster.env.now()).await.len(), 1);
            self.positions.mark_stale(ID);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_looks_only_at_what_has_changed_and_does_not_wait_for_the_disk() {
        let mut follower = Follower::new(true).await;
        assert_eq!(follower.request(), (0, vec![], 0));
        follower.receive(100).await;
        assert_eq!(follower.request(), (1, vec![(1, 0)], 0));
        follower.sync().await;
        assert_eq!(follower.request(), (1, vec![(1, 1)], 0));
        follower.assigned[&ID].0.take_offline();
        assert_eq!(follower.request(), (1, vec![], 1), "a partition has news of its own");
    }

    #[tokio::test(start_paused = true)]
    async fn an_older_leader_is_never_asked_for_more_than_is_synced() {
        let mut follower = Follower::new(false).await;
        follower.receive(100).await;
        assert_eq!(follower.request(), (1, vec![], 1));
        follower.sync().await;
        assert_eq!(follower.request(), (1, vec![(1, 1)], 0));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_busy_partitions_of_a_directory_with_too_much_to_sync_are_left_out() {
        let mut follower = Follower::new(true).await;
        let id = |partition| TopicIdPartition { partition, ..ID };
        for behind in [id(2), id(3)] {
            let sent = FetchedRecords { batches: bytes::Bytes::new(), high_watermark: 9, log_start: 0 };
            let at = follower.positions.session.position(behind).unwrap();
            assert!(append(&follower.assigned[&behind].0, at, sent).unwrap().is_none());
        }
        follower.receive(1 << 30).await;
        assert_eq!(follower.request(), (2, vec![], 2));
        // A response names a partition of each directory.
        follower.positions.mark_stale(id(4));
        follower.positions.mark_stale(id(5));
        assert_eq!(follower.request(), (2, vec![], 1));
        follower.sync().await;
        assert_eq!(follower.request(), (3, vec![(1, 1), (0, 0), (0, 0)], 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_a_fast_disk_only() {
        for (sync_time, waits) in [(Duration::from_micros(200), true), (Duration::from_millis(2), false)] {
            let mut follower = Follower::new(true).await;
            let partition = follower.assigned[&ID].0.clone();
            let now = follower.cluster.env.now();
            let at = follower.positions.session.position(ID).unwrap();
            for _ in 0..10 {
                let write = crate::fetcher::truncation(&partition, at, |_| async { Ok(()) });
                follower.writes.add(vec![write], now);
                follower.writes.ended(|| now + sync_time).await;
            }
            follower.receive(100).await;
            assert_eq!(follower.writes.wait_deadline(true).is_some(), waits);
        }
    }
}
