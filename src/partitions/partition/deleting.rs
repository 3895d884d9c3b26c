//! Deletion of a log's oldest records: by retention, by DeleteRecords, or because the leader has deleted them.
//!
//! Invariant: a new log start offset is on stable storage before a client or another broker sees it, so no crash can
//! revert it.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::disk_write::DiskWrite;
use super::tiered::local_rules;
use super::topic_settings::chunk_span;
use super::{Core, Partition};
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, Offset};
use ottla_storage::engine::Lifetime;
use ottla_storage::keys::LogNumber;
use ottla_storage::log::PartitionLog;
use ottla_storage::retention::RetentionSettings;

impl Partition {
    /// Advances the log start offset (DeleteRecords); -1 means the high watermark. Returns the low watermark once every
    /// active replica has deleted the records below it.
    pub async fn delete_records(self: &Arc<Self>, before: Offset) -> Result<Offset, ErrorCode> {
        let may_delete = |core: &Core| core.leading().and_then(|_| core.check_not_mirrored());
        may_delete(&self.core.lock())?;
        let before = self.delete_from_tier(before).await?;
        let (done, reached, low_watermark) = {
            let mut core = self.core.lock();
            may_delete(&core)?;
            let high_watermark = core.high_watermark;
            let before = if before == -1 { high_watermark } else { before };
            if before < 0 || before > high_watermark {
                return Err(ErrorCode::OffsetOutOfRange);
            }
            if core.tier.is_some() && before > core.log_start() {
                // The partition has just become tiered, so its start offset must be advanced in the manifest first.
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            let done = self.delete_before(&mut core, before)?;
            let low_watermark = core.log.as_ref().map_or(before, PartitionLog::log_start);
            let log_start = core.remote().map_or(low_watermark, |remote| remote.start);
            let reached = core.waiters.get_or_insert_default().deletions.register(low_watermark);
            self.update_low_watermark(&mut core);
            (done, reached, log_start)
        };
        done.await?;
        reached.await?;
        Ok(low_watermark)
    }

    /// Completes the deletion requests that every active replica has applied.
    pub(super) fn update_low_watermark(&self, core: &mut Core) {
        let Some(deletions) = core.waiters.as_mut().map(|waiters| &mut waiters.deletions) else { return };
        let (false, Some(log), Some(replicas)) = (deletions.is_empty(), &core.log, &core.replicas) else { return };
        let low_watermark = replicas.low_watermark(log.log_start(), &self.replication.active());
        deletions.reached(low_watermark);
    }

    /// Applies retention by time and size, deletes the batches below the log start, and joins old chunks.
    pub async fn expire(self: &Arc<Self>) {
        self.apply_retention().await;
        let settings = self.settings();
        let (deleted, log_version) = {
            let core = &mut *self.core.lock();
            let Some(log) = core.log.as_mut() else { return };
            if !settings.cleanup_policy.compact {
                let limits = (u64::try_from(settings.segment_bytes).unwrap_or(0), chunk_span(&settings));
                // The engine reports a failure.
                let _ = log.join_chunks(limits, core.high_watermark);
            }
            // The batches are read from disk, so their deletion must already be on disk. So must a batch that spans the
            // log start offset; a new replica begins with such a batch.
            let is_on_disk = core.durable_start == log.log_start()
                && (core.durable_end > log.log_start() || core.durable_end == log.log_end());
            (log.deleted_part().filter(|_| is_on_disk), core.log_version)
        };
        let Some(deleted) = deleted else { return };
        // Readers of the log report a batch that cannot be read.
        let Ok(kept) = self.env.blocking(move || deleted.first_kept()).await else { return };
        let core = &mut *self.core.lock();
        let _ = core.log.as_mut().filter(|_| core.log_version == log_version).map(|log| log.erase_before(kept));
    }

    /// The log's number and the lifetime of its batches, if the log is in `directory`.
    pub(crate) fn lifetime_in(&self, directory: KafkaUuid) -> Option<(LogNumber, Lifetime)> {
        let number = self.core.lock().log.as_ref().filter(|log| log.directory() == directory)?.number();
        let settings = self.settings();
        let limit = |limit: i64| if settings.cleanup_policy.delete { limit } else { -1 };
        let (retention_ms, retention_bytes) = match local_rules(&settings) {
            local if local.delete => (local.retention_ms, local.retention_bytes),
            _ => (limit(settings.retention_ms), limit(settings.retention_bytes)),
        };
        let is_compacted = settings.cleanup_policy.compact;
        Some((number, Lifetime { topic: self.id().topic, retention_ms, retention_bytes, is_compacted }))
    }

    async fn apply_retention(self: &Arc<Self>) {
        let settings = self.settings();
        let rules = RetentionSettings {
            retention_ms: settings.retention_ms,
            retention_bytes: settings.retention_bytes,
            delete: settings.cleanup_policy.delete,
        };
        let held_from = self.held_from();
        let done = {
            let mut core = self.core.lock();
            let now_ms = self.env.wall_ms();
            let until = core.high_watermark.min(held_from);
            let start = if core.tier.is_some() {
                let Some(start) = core.local_retention_plan(&settings, now_ms) else { return };
                tracing::debug!(
                    partition = %self.name(), local_start = start,
                    "deleting the local copy of records that are in tiered storage"
                );
                start
            } else {
                let planned = core.log.as_ref().and_then(|log| log.retention_plan(&rules, now_ms, until));
                let Some(start) = planned else { return };
                tracing::info!(partition = %self.name(), log_start = start, "deleting records due to retention");
                start
            };
            self.delete_before(&mut core, start)
        };
        if let Ok(done) = done {
            // The engine reports a failure.
            let _ = done.await;
        }
    }

    /// Raises the log start. The future resolves when that is on disk; only then do readers see it.
    pub(super) fn delete_before(
        self: &Arc<Self>,
        core: &mut MutexGuard<'_, Core>,
        offset: Offset,
    ) -> Result<BoxFuture<'static, Result<(), ErrorCode>>, ErrorCode> {
        let log = core.log.as_mut().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let partition = self.clone();
        let (done, write) = DiskWrite::after(move |outcome| {
            if outcome.is_ok() {
                partition.on_deleted_before(offset);
            }
        });
        log.delete_before(offset, done).map_err(|_| ErrorCode::KafkaStorageError)?;
        Ok(Box::pin(async move { if write.succeeded().await { Ok(()) } else { Err(ErrorCode::KafkaStorageError) } }))
    }

    /// Called when the log starts at `offset`, or later, on stable storage.
    pub(super) fn on_deleted_before(&self, offset: Offset) {
        let mut core = self.core.lock();
        let started = core.log.as_ref().map_or(0, PartitionLog::log_start);
        core.durable_start = core.durable_start.max(offset.min(started));
        core.wake_fetches();
    }
}
