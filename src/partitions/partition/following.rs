//! A partition as follower: it appends what the leader has, and truncates what the leader does not have (KIP-101,
//! KIP-279, KIP-320; Kafka's `ReplicaFetcherThread` and `AbstractFetcherThread`).
//!
//! Invariants: fetched records are appended only if the partition is still in the epoch and at the offset for which
//! they were fetched. A fetch begins at the log end and acknowledges the durable end. The log is truncated only when
//! all of it is on disk, and only at an offset derived from the leader's epochs.

use std::sync::Arc;

use bytes::Bytes;

use super::disk_write::DiskWrite;
use super::leading::NewRole;
use super::log_work::LogWork;
use super::reading::Divergence;
use super::topic_settings::chunk_span;
use super::{Core, MirrorMode, Partition, Role};
use crate::replication_quota::is_throttled;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, internal_topics};
use ottla_base::sabotage;
use ottla_metadata::PartitionRegistration;
use ottla_records::BatchHeader;
use ottla_storage::engine::StorageFailure;
use ottla_storage::log::{FollowerAppendError, FollowerBatches, PartitionLog, TruncationPlan, mark_internal};
use ottla_storage::producers::Producers;

/// Where a follower fetches next, and what its fetch request reports about its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchPosition {
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
    pub from: Offset,
    /// Everything below is acknowledged. It is less than `from` while the follower syncs.
    pub durable_end: Offset,
    /// The newest epoch in its log; -1 if it has none.
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub high_watermark: Offset,
}

impl FetchPosition {
    /// True if the fetch begins beyond what it acknowledges.
    pub fn is_ahead(&self) -> bool {
        self.durable_end < self.from
    }
}

/// What a leader sent for a fetch position.
#[derive(Clone, Debug)]
pub struct FetchedRecords {
    pub batches: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
}

/// Why a leader's response was not applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FollowerError {
    /// The partition's role or position has changed in the meantime. Nothing is wrong.
    Outdated,
    /// The records are damaged or do not fit the log, for this reason. They are fetched again.
    Invalid(String),
    /// The disk rejects records.
    Storage(ErrorCode),
}

impl From<FollowerAppendError> for FollowerError {
    fn from(refused: FollowerAppendError) -> FollowerError {
        match refused {
            FollowerAppendError::Unsound(why) => FollowerError::Invalid(why),
            FollowerAppendError::Overlap { base, log_end } => {
                FollowerError::Invalid(format!("a batch starts at offset {base}, below the log end offset {log_end}"))
            }
            FollowerAppendError::Storage(code) => FollowerError::Storage(code),
        }
    }
}

const OFFLINE: FollowerError = FollowerError::Storage(ErrorCode::KafkaStorageError);

impl Partition {
    pub(super) fn follow(&self, core: &mut Core, registration: &PartitionRegistration) -> Option<NewRole> {
        core.role = Role::Following(registration.leader_epoch);
        core.replicas = None;
        core.leader = registration.leader;
        core.leader_high_watermark = core.high_watermark;
        core.tier.iter_mut().for_each(|state| state.leader_start = None);
        core.fail_waiters(ErrorCode::NotLeaderOrFollower);
        Some(NewRole::Following(registration.leader_epoch))
    }

    /// The leader that this partition follows, and its epoch. `None` if the partition leads, is offline, has
    /// withdrawn, or has no leader.
    pub fn following(&self) -> Option<(BrokerId, LeaderEpoch)> {
        let core = self.core.lock();
        match core.role {
            Role::Following(epoch) if !core.is_suspended() => Some((core.leader?, epoch)),
            _ => None,
        }
    }

    /// What to fetch next. `None` without a leader, and as long as an append or a truncation is not on disk.
    pub fn fetch_position(&self) -> Option<FetchPosition> {
        self.position_ahead().filter(|at| !at.is_ahead())
    }

    /// Like `fetch_position`, but also available while appends are not yet on disk.
    pub(crate) fn position_ahead(&self) -> Option<FetchPosition> {
        self.core.lock().fetch_position()
    }

    /// What to copy from the replica on `source`, while the partition has no leader.
    pub(crate) fn position_without_leader(&self, source: BrokerId) -> Option<FetchPosition> {
        let core = self.core.lock();
        core.position_behind(source).filter(|_| core.leader.is_none())
    }

    /// Resolves when everything appended so far, as leader or follower, is on stable storage.
    pub async fn all_synced(&self) -> Result<(), ErrorCode> {
        let log_end = self.offsets_if_any().map_or(0, |offsets| offsets.log_end);
        self.synced(log_end).await
    }

    /// The number of committed records that this follower has not fetched; `None` if it is not a follower.
    pub fn lag(&self) -> Option<i64> {
        let core = self.core.lock();
        let log_end = core.log.as_ref()?.log_end();
        matches!(core.role, Role::Following(_)).then(|| (core.leader_high_watermark - log_end).max(0))
    }

    fn is_throttled(&self) -> bool {
        let named = &self.settings.load().follower_replication_throttled_replicas;
        is_throttled(named, self.id.partition, self.replication.node)
    }

    /// True if the quota for throttled replicas limits this replica's fetches.
    pub(crate) fn is_throttled_and_behind(&self) -> bool {
        self.is_throttled() && self.lag() != Some(0)
    }

    /// True if this replica is throttled and behind, and the quota is used up.
    pub fn must_wait_for_quota(&self) -> bool {
        self.is_throttled_and_behind() && self.replication.quotas.follower.is_exceeded(self.env.wall_ms() as u64)
    }

    /// Appends what the leader sent. Returns when it is on stable storage.
    pub async fn append_from_leader(
        self: &Arc<Self>,
        at: &FetchPosition,
        sent: FetchedRecords,
    ) -> Result<(), FollowerError> {
        self.queue_from_leader(at, sent)?.await
    }

    /// Appends what the leader sent. The future waits until it is on stable storage, and then follows the log start.
    pub(crate) fn queue_from_leader(
        self: &Arc<Self>,
        at: &FetchPosition,
        sent: FetchedRecords,
    ) -> Result<impl Future<Output = Result<(), FollowerError>> + use<>, FollowerError> {
        let is_plain =
            |batch: Result<(BatchHeader, Bytes), _>| batch.is_ok_and(|(header, _)| !header.is_transactional());
        let from_memory = self.acks_from_memory() && ottla_records::batches(sent.batches.clone()).all(is_plain);
        let erasures = self.core.lock().erasures.clone();
        let batches = FollowerBatches::check(sent.batches, at.epoch)?.without(&erasures)?;
        let batches = if internal_topics::is_internal(&self.topic) { mark_internal(batches) } else { batches };
        let bytes = batches.bytes();
        let is_empty = batches.is_empty();
        let synced = {
            let mut core = self.core.lock();
            core.check_append_position(at)?;
            (core.erasures == erasures).then_some(()).ok_or(FollowerError::Outdated)?;
            core.leader_high_watermark = sent.high_watermark;
            core.tier.iter_mut().for_each(|state| state.leader_start = Some(sent.log_start));
            core.follow_high_watermark();
            let is_new_copy = at.from < sent.high_watermark && self.is_new_copy(&core);
            let Some(log) = core.log.as_mut() else { return Err(FollowerError::Outdated) };
            let chunk_ms_max = chunk_span(&self.settings.load());
            let now_ms = self.env.wall_ms();
            let partition = self.clone();
            let end = batches.end().unwrap_or(at.from);
            let directory = log.directory();
            let done = move |outcome| partition.written(directory, Some(end), &outcome);
            log.append_follower(batches, (sent.high_watermark.max(0), now_ms, chunk_ms_max), done)?;
            if !is_empty {
                core.record_append(at.from, from_memory);
                core.count_producers(&self.env);
                core.follow_high_watermark();
                if is_new_copy {
                    self.continue_new_copy(&mut core);
                }
            }
            // The log start cannot pass the high watermark, which waits for the sync.
            let must_sync = !is_empty || core.durable_end < sent.log_start.min(end);
            must_sync.then(|| core.waiters.get_or_insert_default().syncs.register(end))
        };
        self.replication.figures.bytes_in.fetch_add(bytes, std::sync::atomic::Ordering::Relaxed);
        if !is_empty && self.is_throttled() {
            self.replication.quotas.follower.record(bytes, self.env.wall_ms() as u64);
        }
        let partition = self.clone();
        let log_start = sent.log_start;
        Ok(async move {
            if let Some(synced) = synced.filter(|_| !sabotage::on(sabotage::FollowerAcksUnsynced)) {
                synced.await.map_err(unsynced)?;
            }
            partition.follow_log_start(log_start).await
        })
    }

    /// Deletes the records that the leader, or the source of a mirror, has deleted.
    pub async fn follow_log_start(self: &Arc<Self>, log_start: Offset) -> Result<(), FollowerError> {
        let of_mirror = |core: &Core| core.tier.as_ref().and_then(|_| core.mirror_position());
        let tiered = of_mirror(&self.core.lock());
        if let Some(at) = tiered {
            Box::pin(self.delete_from_tier(log_start.clamp(0, at.high_watermark)))
                .await
                .map_err(FollowerError::Storage)?;
        }
        let done = {
            let mut core = self.core.lock();
            let own = core.log.as_ref().map_or(0, PartitionLog::log_start);
            let to = log_start.min(core.high_watermark);
            if to <= own || !(matches!(core.role, Role::Following(_)) || core.mirror_position().is_some()) {
                return Ok(());
            }
            self.delete_before(&mut core, to).map_err(FollowerError::Storage)?
        };
        done.await.map_err(FollowerError::Storage)
    }

    /// Truncates the log to where it diverges from the leader's. `diverging` is the leader's response for the epoch of
    /// the last local record. May take several rounds, each with another fetch.
    pub async fn truncate_to_divergence(
        self: &Arc<Self>,
        at: &FetchPosition,
        diverging: Divergence,
    ) -> Result<(), FollowerError> {
        let to = {
            let core = self.core.lock();
            core.check_position(at)?;
            let Some(log) = &core.log else { return Err(FollowerError::Outdated) };
            let log_end = log.log_end();
            match log.epochs().end_offset_for(diverging.epoch, log_end) {
                (-1, _) => diverging.end_offset.min(log_end),
                (epoch, end) if epoch == diverging.epoch => end.min(diverging.end_offset).min(log_end),
                // This log does not have that epoch. The next fetch queries an older one.
                (_, end) => end.min(log_end),
            }
        };
        if sabotage::on(sabotage::CutTooFar) {
            return self.truncate_to(at, to.min(at.high_watermark - 1).max(0)).await;
        }
        self.truncate_to(at, to.max(0)).await
    }

    /// Truncates the log so that it ends at `to`, or at the start of the batch that contains `to`.
    pub async fn truncate_to(self: &Arc<Self>, at: &FetchPosition, mut to: Offset) -> Result<(), FollowerError> {
        let is_compacted = self.settings().cleanup_policy.compact;
        loop {
            let truncation = {
                let mut core = self.core.lock();
                core.check_position(at)?;
                // An interrupted compaction pass leaves no record of its progress, but it used only committed records.
                let may_be_compacted = is_compacted && core.mirror == MirrorMode::Off && to < core.high_watermark;
                let Some(log) = core.log.as_mut() else { return Err(FollowerError::Outdated) };
                if to < log.log_end() && (may_be_compacted || ottla_storage::log::is_compacted_beyond(log, to)) {
                    // The remaining log would lack the earlier values of the truncated keys, which its source still
                    // has.
                    to = 0;
                }
                if to >= log.log_end() {
                    let (done, write) = DiskWrite::new();
                    log.drop_unused_epochs(done).map_err(|_| OFFLINE)?;
                    Truncation::EpochsOnly(write)
                } else if to > log.log_start() {
                    Truncation::Batches(log.plan_truncation(to))
                } else {
                    Truncation::Everything
                }
            };
            let plan = match truncation {
                Truncation::Batches(plan) => plan,
                Truncation::EpochsOnly(write) => return on_disk(write).await,
                Truncation::Everything => return self.restart_at(at, to).await,
            };
            let truncation = self.env.blocking(move || plan.prepare()).await.map_err(|failure| {
                tracing::error!(
                    partition = %self.name(), %failure,
                    "log truncation failed: cannot read the batch at the truncation offset"
                );
                self.mark_suspect(0..Offset::MAX);
                OFFLINE
            })?;
            if truncation.to() <= self.core.lock().durable_start {
                return self.restart_at(at, truncation.to()).await;
            }
            let partition = self.clone();
            let (done, write) = DiskWrite::after(move |outcome| partition.on_truncation_written(outcome));
            let end = {
                let mut core = self.core.lock();
                core.check_position(at)?;
                let Some(log) = core.log.as_mut() else { return Err(FollowerError::Outdated) };
                let end = log.truncate(truncation, done).map_err(|_| OFFLINE)?;
                end.inspect(|end| self.record_truncation(&mut core, *end))
            };
            // Without an end, compaction or retention has changed the log since the plan was made.
            if end.is_some() {
                return on_disk(write).await;
            }
        }
    }

    /// Deletes the whole log and restarts it at `offset`, because the leader no longer has the next record.
    pub async fn restart_at(self: &Arc<Self>, at: &FetchPosition, offset: Offset) -> Result<(), FollowerError> {
        self.restart_with(at, offset, None).await
    }

    /// Like `restart_at`. If `producers` is given, the records before `offset` are in the tier, and these producers
    /// wrote them.
    pub(crate) async fn restart_with(
        self: &Arc<Self>,
        at: &FetchPosition,
        offset: Offset,
        producers: Option<Producers>,
    ) -> Result<(), FollowerError> {
        let write = {
            let mut core = self.core.lock();
            core.check_position(at)?;
            if producers.is_some() {
                tracing::info!(
                    partition = %self.name(), at.from, offset,
                    "resetting the local log to start after the last tiered offset"
                );
            } else if at.from > 0 {
                tracing::warn!(
                    partition = %self.name(), at.from, offset,
                    "truncating the log fully and starting at the leader's log start offset"
                );
            }
            self.restart_log(&mut core, offset, producers.unwrap_or_default())?
        };
        on_disk(write).await
    }

    pub(super) fn restart_log(
        self: &Arc<Self>,
        core: &mut Core,
        offset: Offset,
        producers: Producers,
    ) -> Result<DiskWrite, FollowerError> {
        let partition = self.clone();
        let (done, write) = DiskWrite::after(move |outcome| {
            if outcome.is_ok() {
                partition.on_deleted_before(offset);
            }
            partition.on_truncation_written(outcome);
        });
        let Some(log) = core.log.as_mut() else { return Err(FollowerError::Outdated) };
        log.restart_with(offset, producers, done).map_err(|_| OFFLINE)?;
        core.replicas.iter_mut().for_each(|replicas| replicas.reset_followers(offset, self.now_ms()));
        core.durable_start = core.durable_start.min(offset);
        core.durable_end = offset;
        core.from_memory_since = Offset::MAX;
        core.high_watermark = offset;
        core.interrupt_work();
        core.pending_truncations += 1;
        core.wake_fetches();
        Ok(write)
    }

    fn record_truncation(&self, core: &mut Core, end: Offset) {
        if end < core.high_watermark {
            let high_watermark = core.high_watermark;
            tracing::warn!(
                partition = %self.name(), end, high_watermark,
                "truncating below the high watermark after an unclean leader election"
            );
            core.high_watermark = end;
        } else {
            tracing::info!(partition = %self.name(), end, "truncating the log where it diverges from the leader");
        }
        core.replicas.iter_mut().for_each(|replicas| replicas.reset_followers(end, self.now_ms()));
        core.durable_end = core.durable_end.min(end);
        core.from_memory_since = Offset::MAX;
        core.interrupt_work();
        core.pending_truncations += 1;
        core.wake_fetches();
    }

    /// Called when a truncation is on disk, or has failed.
    fn on_truncation_written(&self, outcome: &Result<(), StorageFailure>) {
        let mut core = self.core.lock();
        core.pending_truncations -= 1;
        if outcome.is_err() {
            core.go_offline(ErrorCode::KafkaStorageError);
        }
    }
}

/// What a truncation has to remove.
enum Truncation {
    /// No batches, only epochs in which nothing was written.
    EpochsOnly(DiskWrite),
    Batches(TruncationPlan),
    Everything,
}

async fn on_disk(write: DiskWrite) -> Result<(), FollowerError> {
    if write.succeeded().await { Ok(()) } else { Err(OFFLINE) }
}

/// The error when a wait for the disk ends early: the role changed, or the disk failed.
fn unsynced(code: ErrorCode) -> FollowerError {
    if code == ErrorCode::KafkaStorageError { OFFLINE } else { FollowerError::Outdated }
}

impl Core {
    fn fetch_position(&self) -> Option<FetchPosition> {
        self.position_behind(self.leader?)
    }

    fn position_behind(&self, leader: BrokerId) -> Option<FetchPosition> {
        let log = self.log.as_ref().filter(|_| !self.is_suspended())?;
        let Role::Following(epoch) = self.role else { return None };
        let from = log.log_end();
        let skips_sync = sabotage::on(sabotage::FollowerAcksUnsynced);
        let durable_end = if skips_sync { from } else { self.acknowledged_end().min(from) };
        // The high watermark catches up with the leader's after the sync, so the leader need not send its own again.
        let heard = if durable_end < from { self.leader_high_watermark.min(from) } else { 0 };
        (self.pending_truncations == 0 || skips_sync).then(|| FetchPosition {
            leader,
            epoch,
            from,
            durable_end,
            last_epoch: log.epochs().latest().unwrap_or(-1),
            log_start: self.durable_start,
            high_watermark: self.high_watermark.max(heard),
        })
    }

    /// The fetch position for the leader of a mirror, which follows its source.
    pub(super) fn mirror_position(&self) -> Option<FetchPosition> {
        let log = self.log.as_ref()?;
        let replicas = self.replicas.as_ref()?;
        let epoch = self.leading().ok()?;
        (self.mirror != MirrorMode::Off && self.pending_truncations == 0).then(|| FetchPosition {
            leader: replicas.leader(),
            epoch,
            from: log.log_end(),
            durable_end: self.durable_end,
            last_epoch: log.epochs().latest().unwrap_or(-1),
            log_start: self.remote().map_or(log.log_start(), |remote| remote.start),
            high_watermark: self.high_watermark,
        })
    }

    /// Fails unless the log is where it was at the fetch `at`.
    fn check_append_position(&self, at: &FetchPosition) -> Result<(), FollowerError> {
        let now = self.position_behind(at.leader).or_else(|| self.mirror_position());
        let is_there =
            now.is_some_and(|now| (now.epoch, now.from, now.last_epoch) == (at.epoch, at.from, at.last_epoch));
        if is_there { Ok(()) } else { Err(FollowerError::Outdated) }
    }

    /// Like `check_append_position`, for a truncation, which also requires the whole log to be on disk.
    fn check_position(&self, at: &FetchPosition) -> Result<(), FollowerError> {
        self.check_append_position(at)?;
        if self.durable_end >= at.from && self.may_run(LogWork::Truncation) {
            Ok(())
        } else {
            Err(FollowerError::Outdated)
        }
    }
}
