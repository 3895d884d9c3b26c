//! A partition whose leader copies it from another cluster, and its first steps after the cutover (decision 28).
//!
//! Invariants: until the cutover, only the source adds offsets, so the logs of all replicas are copies of one log and
//! carry its leader epochs. The partition's own epoch is higher than these, and appears in no log. After the cutover,
//! every new leader aborts the transactions that the source left open, before a client can write.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::following::{FetchPosition, FollowerError};
use super::leading::NewRole;
use super::topic_settings::chunk_span;
use super::{Core, MirrorMode, Partition};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, ProducerId};
use ottla_base::sabotage;
use ottla_config::TopicSettings;
use ottla_metadata::{CutoverPoint, PartitionRegistration};
use ottla_records::EndMarker;
use ottla_storage::log::FollowerBatches;
use ottla_storage::producers::TransactionMarker;
use ottla_storage::retention::{RetentionSettings, forecast};

/// The state of a partition's mirror, according to the metadata.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PartitionMirrorStatus<'a> {
    Copying {
        is_stopping: bool,
    },
    /// `given` holds the producer ids that this cluster has allocated, which the source's producers may have too.
    Stopped {
        at: CutoverPoint,
        given: &'a [Range<ProducerId>],
    },
}

/// The offsets that retention would delete from a mirror if it had these `settings`, as it will after its cutover. Also
/// returns whether the age limit and the size limit each cause a deletion.
pub fn retention_forecast(partition: &Partition, settings: &TopicSettings) -> Option<(Range<Offset>, [bool; 2])> {
    let retention_ms = settings.retention_ms;
    let retention_bytes = settings.retention_bytes;
    let rules = RetentionSettings { retention_ms, retention_bytes, delete: settings.cleanup_policy.delete };
    let core = partition.core.lock();
    let log = core.log.as_ref()?;
    if core.tier.is_some() {
        let plan = |retention_ms, retention_bytes| {
            let settings = TopicSettings { retention_ms, retention_bytes, ..settings.clone() };
            core.total_retention_plan(&settings, partition.env.wall_ms())
        };
        let limits = [plan(retention_ms, -1).is_some(), plan(-1, retention_bytes).is_some()];
        return Some((core.log_start()..plan(retention_ms, retention_bytes)?, limits));
    }
    let (end, limits) = forecast(log.chunks_from(log.log_start()), log.bytes(), &rules, partition.env.wall_ms())?;
    Some((log.log_start()..end, limits))
}

/// On a leader: those of `replicas` that are not known to have the same log end offset as the leader.
pub fn replicas_not_at_end(partition: &Partition, replicas: &[BrokerId]) -> Vec<BrokerId> {
    let core = partition.core.lock();
    let known = core.replicas.as_ref().zip(core.log.as_ref());
    let is_at_log_end =
        |id: BrokerId| known.is_some_and(|(it, log)| it.leader() == id || it.is_at_log_end(id, log.log_end()));
    replicas.iter().copied().filter(|id| !is_at_log_end(*id)).collect()
}

impl Partition {
    /// Like [`Partition::apply_registration`], for a partition that is or was a mirror.
    pub(crate) fn apply_mirrored(
        self: &Arc<Self>,
        registration: &PartitionRegistration,
        standing: PartitionMirrorStatus<'_>,
    ) -> Option<NewRole> {
        let mut core = self.core.lock();
        core.mirror = match standing {
            PartitionMirrorStatus::Copying { is_stopping: false } => MirrorMode::Copying,
            PartitionMirrorStatus::Copying { is_stopping: true } => MirrorMode::Stopping,
            PartitionMirrorStatus::Stopped { .. } => MirrorMode::Off,
        };
        let role = self.register(&mut core, registration);
        if let (Some(NewRole::Leading(own)), PartitionMirrorStatus::Stopped { at, given }) = (role, standing)
            && let Err(code) = self.take_over(&mut core, at, own, given)
        {
            tracing::error!(partition = %self.name(), %code, "cannot abort the transactions that were open when \
                mirroring stopped");
        }
        role
    }

    /// What to fetch from the source; `None` unless this broker leads a mirror, and while it truncates.
    pub fn mirror_position(&self) -> Option<FetchPosition> {
        self.core.lock().mirror_position()
    }

    /// On a mirror's leader: its log end offset when it was elected, and the source's epoch at the end of the log.
    pub fn mirrored_epoch(&self) -> Option<(Offset, LeaderEpoch)> {
        let core = self.core.lock();
        let log = core.log.as_ref()?;
        let replicas = core.replicas.as_ref()?;
        let last = || log.epochs().epoch_of(core.high_watermark - 1).unwrap_or(-1);
        (core.mirror != MirrorMode::Off).then(|| (replicas.epoch_start(), last()))
    }

    /// Appends what the source sent for `at`, up to the first batch of an epoch that is not below this partition's.
    /// Returns the new log end.
    pub fn append_mirrored(self: &Arc<Self>, at: &FetchPosition, sent: Bytes) -> Result<Offset, FollowerError> {
        let newest = if sabotage::on(sabotage::MirrorEpochBehind) { LeaderEpoch::MAX } else { at.epoch - 1 };
        let erasures = self.core.lock().erasures.clone();
        let batches = FollowerBatches::check(sent, newest)?.without(&erasures)?;
        let (Some(end), bytes) = (batches.end(), batches.bytes()) else { return Ok(at.from) };
        let now_ms = self.env.wall_ms();
        let chunk_ms_max = chunk_span(&self.settings.load());
        let core = &mut *self.core.lock();
        let is_there = |now: FetchPosition| (now.epoch, now.from) == (at.epoch, at.from) && core.erasures == erasures;
        let log = core.mirror_position().is_some_and(is_there).then_some(core.log.as_mut()).flatten();
        let log = log.ok_or(FollowerError::Outdated)?;
        let partition = self.clone();
        let directory = log.directory();
        let done = move |outcome| partition.written(directory, Some(end), &outcome);
        log.append_follower(batches, (core.high_watermark, now_ms, chunk_ms_max), done)?;
        core.record_append(at.from, false);
        core.count_producers(&self.env);
        self.replication.traffic.note(self.id, &self.meters);
        self.meters.messages_in.fetch_add((end - at.from).unsigned_abs(), Ordering::Relaxed);
        self.meters.bytes_in.fetch_add(bytes, Ordering::Relaxed);
        Ok(end)
    }

    /// Aborts the transactions that were open at the cutover. Then discards the producer state from the source for ids
    /// that this cluster has also allocated, because new batches with those ids would be mistaken for duplicates.
    fn take_over(
        self: &Arc<Self>,
        core: &mut Core,
        noted: CutoverPoint,
        own: LeaderEpoch,
        given: &[Range<ProducerId>],
    ) -> Result<(), ErrorCode> {
        let now_ms = self.env.wall_ms();
        let chunk_ms_max = chunk_span(&self.settings.load());
        let Some(log) = core.log.as_mut() else { return Ok(()) };
        let log_end = log.log_end();
        // A forced cutover may have recorded a lower offset than the log had. The epoch history is more accurate, until
        // its start is deleted.
        let (_, begun) = log.epochs().end_offset_for(noted.epoch - 1, log_end);
        let stop = if begun > log.log_start() || own == noted.epoch { begun } else { begun.min(noted.offset) };
        let open = log.producers().iter().filter(|(_, it)| it.txn_first_offset.is_some_and(|first| first < stop));
        let aborts = open.map(|(producer_id, producer)| TransactionMarker {
            producer_id,
            producer_epoch: producer.epoch,
            end: EndMarker { committed: false, coordinator_epoch: producer.coordinator_epoch.max(0) },
            transaction_version: 0,
        });
        for abort in aborts.collect::<Vec<_>>() {
            let done = self.when_written(log, 1);
            log.append_marker(&abort, (own, now_ms, chunk_ms_max), core.high_watermark, done)?;
        }
        let is_own = |id: ProducerId| given.iter().any(|ids| ids.contains(&id));
        let forgotten = log.forget_producers_before(stop, is_own).map_err(|_| ErrorCode::KafkaStorageError);
        core.record_append(log_end, false);
        forgotten
    }
}
