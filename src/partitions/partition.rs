//! One hosted partition: its role, its log, its high watermark, and the requests that wait on them. The submodules
//! implement a partition's operations: append, read, lead, follow, mirror, delete, compact, move, repair.
//!
//! Invariants: `log_start ≤ last_stable ≤ high_watermark ≤ durable_end ≤ log_end`. Except with `ottla.ack.from.memory`,
//! the high watermark never passes what is on stable storage here, so no consumer sees a record that a power failure
//! could lose. It moves back only when an unclean election has truncated committed records. (While a log that has just
//! moved to another directory is being synced there, `durable_end` may be lower: the old log has the rest.) Each
//! partition has one mutex, which is held briefly and never across an await. Offsets are assigned and writes are queued
//! under it, so records are written in offset order.

pub(super) mod appending;
pub(super) mod cleaning;
mod compaction_gaps;
pub(super) mod delay_hold;
mod deleting;
mod disk_write;
pub(super) mod erasing;
pub(super) mod fetching_back;
pub(super) mod following;
pub(super) mod leading;
mod log_move;
mod log_work;
pub(super) mod mirroring;
pub(super) mod moving;
pub(super) mod producer_state;
pub(super) mod reading;
pub(super) mod repairing;
mod running_work;
#[cfg(test)]
mod tests;
mod tier_reads;
pub(super) mod tiered;
mod topic_settings;
pub(super) mod uploading;
pub(super) mod withdrawing;

use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;

use self::log_move::LogMove;
use self::log_work::RunningWork;
use super::active_producer::ActiveProducer;
use super::replicas::Replicas;
use super::replication::ReplicationContext;
use super::traffic::PartitionMeters;
use super::verifications::Verifications;
use super::waiters::Waiters;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{
    BrokerId, KafkaUuid, LeaderEpoch, Offset, PartitionIndex, ProducerIdentity, TopicId, TopicIdPartition, TopicName,
    WallMillis, internal_topics,
};
use ottla_base::sabotage;
use ottla_base::verified::TxnVerificationState;
use ottla_config::TopicSettings;
use ottla_metadata::tier::{IndexedSpan, RemoteLog};
use ottla_records::Erasures;
use ottla_storage::engine::StorageFailure;
use ottla_storage::log::PartitionLog;
use ottla_storage::producers::Producer;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    Leading(LeaderEpoch),
    /// Another broker leads in this epoch, or none does.
    Following(LeaderEpoch),
    /// Requests are rejected with this error.
    Offline(ErrorCode),
}

/// Whether the leader copies the partition from another cluster, and therefore rejects client writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MirrorMode {
    Off,
    Copying,
    /// Client writes will soon be accepted, so clients should retry.
    Stopping,
}

/// The state of a partition, under its mutex.
struct Core {
    role: Role,
    /// `None` once the partition is deleted, or if its directory was lost before startup.
    log: Option<PartitionLog>,
    /// Everything below is on stable storage.
    durable_end: Offset,
    /// The batches from this offset to the log end are acknowledged without a sync; the maximum offset if the last
    /// batch needs a sync.
    from_memory_since: Offset,
    /// The log start offset on stable storage. Clients see this one, since a crash cannot revert it. The log itself may
    /// start later while a write is in progress.
    durable_start: Offset,
    high_watermark: Offset,
    /// `None` until something waits, because most partitions are idle when there are very many.
    waiters: Option<Box<Waiters>>,
    /// The partition epoch of the newest registration that took effect.
    partition_epoch: i32,
    /// What a leader knows of its replicas; `None` for a follower.
    replicas: Option<Replicas>,
    /// The epoch since which this replica has been leader without interruption. What was in its log then is still
    /// there.
    leading_since: LeaderEpoch,
    /// The leader that a follower follows, and the high watermark that it last sent.
    leader: Option<BrokerId>,
    leader_high_watermark: Offset,
    /// Until when a follower may continue a copy that began with an empty log ([`compaction_gaps`]); 0 if there is no
    /// such copy.
    new_copy_until_ms: u64,
    /// Incremented by work that interrupts other work ([`log_work`]): anything read from the log earlier is out of
    /// date.
    log_version: u16,
    /// Truncations that are not on disk yet: a crash would bring the truncated records back.
    pending_truncations: u16,
    mirror: MirrorMode,
    moving: LogMove,
    /// The erasures that the log has not applied yet, or that are not complete on all replicas.
    erasures: Erasures,
    /// The newest job that the log has not applied and that has yet to be loaded from the archive; 0 if there is none.
    missing_job: u32,
    /// The number of producers that are accounted for in the memory budget.
    counted_producers: u32,
    work: RunningWork,
    /// The set of active [`withdrawing::WithdrawalCause`]s.
    withdrawals: u8,
    /// On a leader, the transactions that may begin here. `None` until a producer requests a verification.
    verifications: Option<Box<Verifications>>,
    /// `None` unless the partition is tiered. Its log and `durable_start` then are the local part.
    tier: Option<Box<TierState>>,
}

/// The state of a tiered partition, in addition to its log.
#[derive(Default)]
struct TierState {
    /// The metadata log end offset of the image that `remote` came from.
    version: Offset,
    /// The partition to wake when a request to the bucket completes.
    partition: Weak<Partition>,
    /// `None` until something was uploaded or deleted.
    remote: Option<RemoteLog>,
    /// The runs that precede those of `remote`. They are listed by indexes in the bucket.
    span: Option<Arc<IndexedSpan>>,
    /// The bucket may hold records that `remote` lacks: see `TierOwnershipState::awaits_manifest`.
    awaits_manifest: bool,
    /// `awaits_manifest` has been true at some point since this replica last began an epoch as leader.
    has_awaited_manifest: bool,
    /// On the leader: since when records have been waiting for upload, and since when the upload has been due.
    waiting_since_ms: Option<WallMillis>,
    due_since_ms: Option<WallMillis>,
    /// On a follower: the leader's local log start offset.
    leader_start: Option<Offset>,
}

/// A partition that this broker hosts.
pub struct Partition {
    id: TopicIdPartition,
    topic: TopicName,
    pub(crate) env: Env,
    replication: Arc<ReplicationContext>,
    settings: ArcSwap<TopicSettings>,
    /// `None` unless the topic is a delay topic.
    delay: ArcSwapOption<delay_hold::DelayHold>,
    core: Mutex<Core>,
    pub meters: PartitionMeters,
}

impl Partition {
    /// Hosts a partition, which is offline until a registration gives it a role. If it has no log, because its
    /// directory is lost or no directory is available for it, every request is rejected.
    pub fn host(
        env: &Env,
        replication: &Arc<ReplicationContext>,
        (id, topic): (TopicIdPartition, TopicName),
        log: Option<PartitionLog>,
        settings: Arc<TopicSettings>,
    ) -> Partition {
        let mut core = log.map_or_else(|| Core::without_log(ErrorCode::KafkaStorageError), Core::with_log);
        core.count_producers(env);
        Partition {
            id,
            topic,
            env: env.clone(),
            replication: replication.clone(),
            settings: ArcSwap::new(settings),
            delay: ArcSwapOption::empty(),
            core: Mutex::new(core),
            meters: PartitionMeters::default(),
        }
    }

    pub fn id(&self) -> TopicIdPartition {
        self.id
    }

    pub fn topic_id(&self) -> TopicId {
        self.id.topic
    }

    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub fn index(&self) -> PartitionIndex {
        self.id.partition
    }

    /// The topic's current settings.
    pub fn settings(&self) -> Arc<TopicSettings> {
        self.settings.load_full()
    }

    /// Replaces the topic's settings.
    pub fn configure(&self, settings: Arc<TopicSettings>) {
        self.settings.store(settings);
    }

    /// The epoch in which this broker leads the partition.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        match self.core.lock().role {
            Role::Leading(epoch) => Some(epoch),
            Role::Following(_) | Role::Offline(_) => None,
        }
    }

    /// The leader epoch that this replica is in, as leader or follower; `None` if it is offline.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        match self.core.lock().role {
            Role::Leading(epoch) | Role::Following(epoch) => Some(epoch),
            Role::Offline(_) => None,
        }
    }

    /// Called after a write to `directory`: everything below `end` is on stable storage, or the directory has failed.
    fn written(&self, directory: KafkaUuid, end: Option<Offset>, outcome: &Result<(), StorageFailure>) {
        let mut core = self.core.lock();
        if core.log.as_ref().is_some_and(|log| log.directory() != directory) {
            // The log has since moved, along with these records. A write to its new directory reports them.
            return;
        }
        match (outcome, end) {
            (Ok(()), Some(end)) => self.advance_durable_end(&mut core, end),
            (Ok(()), None) => {}
            (Err(_), _) => core.go_offline(ErrorCode::KafkaStorageError),
        }
    }

    /// Notes that everything below `end` is on stable storage.
    fn advance_durable_end(&self, core: &mut Core, end: Offset) {
        let Some(log) = &core.log else { return };
        core.durable_end = core.durable_end.max(end.min(log.log_end()));
        let durable = core.durable_end;
        if let Some(waiters) = &mut core.waiters {
            waiters.syncs.reached(durable);
            if std::mem::take(&mut waiters.has_read_behind_disk) {
                core.wake_fetches();
            }
        }
        match core.role {
            Role::Leading(_) => self.update_high_watermark(core),
            Role::Following(_) => core.follow_high_watermark(),
            Role::Offline(_) => {}
        }
    }

    /// True if non-transactional batches are acknowledged as soon as they are appended (`ottla.ack.from.memory`). Never
    /// true for compacted topics, because compaction needs all committed records to be on disk.
    pub(crate) fn acks_from_memory(&self) -> bool {
        let settings = self.settings.load();
        settings.ottla_ack_from_memory && !settings.cleanup_policy.compact && !internal_topics::is_internal(&self.topic)
    }

    /// Everything below is on this replica's stable storage, whatever its role. For tests.
    pub fn durable_end(&self) -> Offset {
        self.core.lock().durable_end
    }

    /// Bytes and chunks of the log, for metrics and DescribeLogDirs.
    pub fn size(&self) -> (u64, usize) {
        self.core.lock().log.as_ref().map_or((0, 0), |log| (log.bytes(), log.chunks()))
    }

    /// The id of the log's data directory; `None` once the log is deleted, and if the directory is not known.
    pub fn directory(&self) -> Option<KafkaUuid> {
        self.core.lock().log.as_ref().map(PartitionLog::directory)
    }

    /// Every producer that the log knows, sorted by id.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        let core = self.core.lock();
        let producers = core.log.iter().flat_map(|log| log.producers().iter());
        producers.map(|(id, producer)| ActiveProducer::new(id, producer)).collect()
    }

    /// Checks whether a producer may write to this partition in its transaction. Returns [`TxnVerificationState::Open`]
    /// if it has already done so. Otherwise, the caller must verify with the coordinator before it appends the batch
    /// with the returned value. If `adds` is set, the coordinator adds the partition to the transaction if it is not
    /// yet part of it.
    pub fn begin_verification(
        &self,
        producer: ProducerIdentity,
        sequence: i32,
        adds: bool,
    ) -> Result<TxnVerificationState, ErrorCode> {
        let now_ms = self.env.wall_ms();
        let mut core = self.core.lock();
        let core = &mut *core;
        core.leading()?;
        let producers = core.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?.producers();
        if producers.by_id(producer.id).is_some_and(|known| known.epoch > producer.epoch) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if producers.has_open_txn(producer.id, producer.epoch) {
            return Ok(TxnVerificationState::Open);
        }
        core.verifications.get_or_insert_default().begin(producer, sequence, adds, now_ms).map(TxnVerificationState::By)
    }

    /// Active idempotent producers, for metrics.
    pub fn producer_count(&self) -> usize {
        self.core.lock().log.as_ref().map_or(0, |log| log.producers().len())
    }

    /// True if this broker leads the partition and a transaction has been open, without a new record, for longer than
    /// `idle_ms_max`.
    pub fn has_late_transaction(&self, idle_ms_max: i64) -> bool {
        let now_ms = self.env.wall_ms();
        let core = self.core.lock();
        let is_late = |producer: &Producer| {
            producer.txn_first_offset.is_some() && now_ms.saturating_sub(producer.last_seen_ms) > idle_ms_max
        };
        let log = core.log.as_ref().filter(|_| core.leading().is_ok());
        log.is_some_and(|log| log.first_unstable().is_some() && log.producers().iter().any(|(_, known)| is_late(known)))
    }

    /// Rejects every request from now on, because the disk failed.
    pub fn take_offline(&self) {
        self.core.lock().go_offline(ErrorCode::KafkaStorageError);
    }

    /// Redirects waiting requests to another broker, because the replica has moved.
    pub(super) fn reject_as_moved(&self) {
        self.core.lock().go_offline(ErrorCode::NotLeaderOrFollower);
    }

    /// Stops serving the partition and returns its logs: the current one, and those of a move.
    pub(super) fn release(&self) -> Vec<PartitionLog> {
        let mut core = self.core.lock();
        core.go_offline(ErrorCode::UnknownTopicOrPartition);
        core.log.take().into_iter().chain(core.moving.take_all()).collect()
    }

    /// Deletes the partition with its log.
    pub fn destroy(&self) {
        for failure in self.release().into_iter().filter_map(|log| log.destroy().err()) {
            tracing::warn!(
                partition = %self.name(), %failure,
                "cannot delete the log of a deleted partition, keeping it until restart"
            );
        }
    }

    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.id.partition)
    }

    fn now_ms(&self) -> u64 {
        self.replication.ms_at(self.env.now())
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic(), self.index())
    }
}

impl Core {
    fn with_log(log: PartitionLog) -> Core {
        let high_watermark = log.stored_high_watermark().max(log.log_start());
        Core {
            durable_start: log.log_start(),
            durable_end: log.log_end(),
            high_watermark,
            leader_high_watermark: high_watermark,
            log: Some(log),
            ..Core::without_log(ErrorCode::NotLeaderOrFollower)
        }
    }

    fn without_log(code: ErrorCode) -> Core {
        Core {
            role: Role::Offline(code),
            log: None,
            durable_end: 0,
            from_memory_since: Offset::MAX,
            durable_start: 0,
            high_watermark: 0,
            waiters: None,
            partition_epoch: -1,
            replicas: None,
            leading_since: -1,
            leader: None,
            leader_high_watermark: 0,
            new_copy_until_ms: 0,
            log_version: 0,
            pending_truncations: 0,
            mirror: MirrorMode::Off,
            moving: LogMove::default(),
            erasures: Erasures::default(),
            work: RunningWork::default(),
            withdrawals: 0,
            verifications: None,
            tier: None,
            missing_job: 0,
            counted_producers: 0,
        }
    }

    /// The epoch in which this replica leads, or the error for a request to a leader.
    fn leading(&self) -> Result<LeaderEpoch, ErrorCode> {
        match self.role {
            Role::Leading(epoch) if !self.is_suspended() => Ok(epoch),
            Role::Leading(_) | Role::Following(_) => Err(ErrorCode::NotLeaderOrFollower),
            Role::Offline(code) => Err(code),
        }
    }

    /// Rejects a client's change to a log that only its mirror may change.
    fn check_not_mirrored(&self) -> Result<(), ErrorCode> {
        match self.mirror {
            MirrorMode::Copying if !sabotage::on(sabotage::MirrorWritable) => Err(ErrorCode::PolicyViolation),
            MirrorMode::Stopping => Err(ErrorCode::NotEnoughReplicas),
            MirrorMode::Copying | MirrorMode::Off => Ok(()),
        }
    }

    /// Fails unless this replica is the leader and has been without interruption since `epoch`.
    fn leading_since(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        self.leading()?;
        if self.leading_since <= epoch { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Checks the leader epoch that a reader knows against this replica's (`Partition.checkCurrentLeaderEpoch`).
    fn check_epoch(&self, known: LeaderEpoch, leader_only: bool) -> Result<(), ErrorCode> {
        let epoch = match self.role {
            Role::Leading(epoch) | Role::Following(epoch) => epoch,
            Role::Offline(code) => return Err(code),
        };
        match known {
            _ if sabotage::on(sabotage::EpochNotFenced) => Ok(()),
            -1 => Ok(()),
            older if older < epoch => Err(ErrorCode::FencedLeaderEpoch),
            newer if newer > epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }?;
        if leader_only { self.leading().map(drop) } else { Ok(()) }
    }

    /// Records an append at `base`. It is acknowledged immediately if `from_memory` is set, and otherwise once it is
    /// synced.
    fn record_append(&mut self, base: Offset, from_memory: bool) {
        self.from_memory_since = if from_memory { self.from_memory_since.min(base) } else { Offset::MAX };
        self.wake_end_fetches();
    }

    /// The offset below which this replica acknowledges everything: the durable end, or the log end if no batch in
    /// between needs a sync.
    fn acknowledged_end(&self) -> Offset {
        match &self.log {
            Some(log) if self.durable_end >= self.from_memory_since => log.log_end(),
            _ => self.durable_end,
        }
    }

    /// Raises a follower's high watermark towards that of its leader.
    fn follow_high_watermark(&mut self) {
        self.advance_high_watermark(self.leader_high_watermark.min(self.acknowledged_end()));
    }

    /// Raises the high watermark and completes the requests that were waiting for it.
    fn advance_high_watermark(&mut self, to: Offset) {
        if to > self.high_watermark {
            self.high_watermark = to;
            if let Some(log) = &mut self.log {
                log.note_high_watermark(to);
            }
            if let Some(waiters) = &mut self.waiters {
                waiters.commits.reached(to);
            }
            self.wake_fetches();
        }
    }

    fn go_offline(&mut self, code: ErrorCode) {
        self.role = Role::Offline(code);
        self.replicas = None;
        self.fail_waiters(code);
    }

    /// Fails every waiter with `code`, because the partition's role is changing.
    fn fail_waiters(&mut self, code: ErrorCode) {
        if let Some(mut waiters) = self.waiters.take() {
            waiters.fail(code);
        }
    }

    /// Wakes the fetches that read up to the log end, after an append.
    fn wake_end_fetches(&mut self) {
        self.record_idle_fetches();
        if let Some(waiters) = &mut self.waiters {
            waiters.wake_end_fetches();
        }
    }

    /// Wakes every fetch.
    fn wake_fetches(&mut self) {
        self.record_idle_fetches();
        if let Some(waiters) = &mut self.waiters {
            waiters.wake_fetches();
        }
    }

    /// Accounts for the requests of follower sessions that skipped this partition because it had not changed. Called
    /// before watches are dropped.
    fn record_idle_fetches(&mut self) {
        let (Some(waiters), Some(replicas)) = (&self.waiters, &mut self.replicas) else { return };
        for (follower, log_end, fetched_ms) in waiters.end_sessions.followers() {
            replicas.record_idle_fetch(follower, log_end, fetched_ms);
        }
    }
}
