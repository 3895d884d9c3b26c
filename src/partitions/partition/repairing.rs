//! The partition operations that a log repair uses: inspecting the log, replacing damaged batches, or emptying the log.
//!
//! Invariant: a step is applied only if the log has not been truncated, compacted or moved since the repair began.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::disk_write::DiskWrite;
use super::log_work::LogWork;
use super::running_work::WorkGuard;
use super::{Partition, Role};
use ottla_base::ids::{KafkaUuid, Offset};
use ottla_base::sabotage::{self, RepairSabotage};
use ottla_storage::keys::LogNumber;
use ottla_storage::log::repairing::{DamagedExtent, LogSnapshot, claim_space};
use ottla_storage::producers::Producers;

/// How long a background writer waits for free space, and how often it checks.
const SPACE_TIMEOUT: Duration = Duration::from_secs(30);
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(100);

const INTERRUPTED: &str = "the replica repair was interrupted because the partition log changed";

/// The repair of one log. Compaction and erasure wait while it exists.
pub(crate) struct LogRepair {
    pub partition: Arc<Partition>,
    log_version: u16,
    _work: WorkGuard,
}

impl Partition {
    /// Begins a repair; `None` if the log was deleted or is offline.
    pub(crate) fn begin_repair(self: &Arc<Self>) -> Option<LogRepair> {
        let mut core = self.core.lock();
        if core.log.as_ref().is_none_or(|log| log.is_offline()) || !core.may_run(LogWork::Repair) {
            return None;
        }
        let work = self.begin_work(&mut core, LogWork::Repair);
        Some(LogRepair { partition: self.clone(), log_version: core.log_version, _work: work })
    }

    /// The number of the log, if it is in `directory`.
    pub(crate) fn log_number_in(&self, directory: KafkaUuid) -> Option<LogNumber> {
        self.core.lock().log.as_ref().filter(|log| log.directory() == directory).map(|log| log.number())
    }

    /// Schedules these offsets for inspection, because background work could not read them.
    pub(super) fn mark_suspect(&self, offsets: Range<Offset>) {
        self.replication.health.mark_suspect(self.id, offsets);
    }

    /// Waits until `bytes` are reserved on the log's disk. Returns false if that takes too long, or if the log was
    /// deleted.
    pub(super) async fn claim_space(&self, bytes: u64) -> bool {
        let deadline = self.env.now() + SPACE_TIMEOUT;
        loop {
            match self.core.lock().log.as_ref().filter(|log| !log.is_offline()) {
                Some(log) if sabotage::on_in_repair(RepairSabotage::SpaceUnclaimed) || claim_space(log, bytes) => {
                    return true;
                }
                Some(_) if self.env.now() < deadline => {}
                _ => return false,
            }
            self.env.sleep(SPACE_POLL_INTERVAL).await;
        }
    }
}

impl LogRepair {
    /// True if the log was truncated or moved since the repair began.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.partition.core.lock().log_version != self.log_version
    }

    /// Runs `read` on a blocking thread, once everything in its snapshot is on disk.
    async fn with_snapshot<T: Send + 'static>(
        &self,
        read: impl FnOnce(&LogSnapshot) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (done, earlier_writes) = DiskWrite::new();
        let snapshot = {
            let mut core = self.partition.core.lock();
            let log = core.log_of_version(self.log_version).map_err(|_| INTERRUPTED)?;
            log.when_written(done).map_err(|failure| failure.0)?;
            LogSnapshot::of(log)
        };
        if !earlier_writes.succeeded().await {
            return Err("the data directory is offline".into());
        }
        self.partition.env.blocking(move || read(&snapshot)).await
    }

    /// The damaged extents among the `suspects`, each with the range of its offsets that are not deleted.
    pub(crate) async fn inspect(
        &self,
        suspects: Vec<Range<Offset>>,
    ) -> Result<Vec<(DamagedExtent, Range<Offset>)>, String> {
        self.with_snapshot(move |log| {
            let extents = log.inspect(suspects).map_err(|failure| failure.0)?;
            Ok(extents.into_iter().map(|extent| (extent.clone(), log.live_part(&extent))).collect())
        })
        .await
    }

    /// Replaces `extent` with the `batches` of another replica. Returns false if they do not match this log.
    pub(crate) async fn replace(&self, extent: &DamagedExtent, mut batches: Vec<Bytes>) -> Result<bool, String> {
        let extent = extent.clone();
        let is_compacted = self.partition.settings().cleanup_policy.compact;
        let erasures = self.partition.core.lock().erasures.clone();
        self.splice(move |log| {
            let is_usable = erasures.filter_all(&mut batches).is_ok() && log.accepts(&extent, &batches, is_compacted);
            Ok(is_usable.then_some((extent, batches)))
        })
        .await
    }

    /// Skips the records of `extent`, accepting their loss.
    pub(crate) async fn skip(&self, extent: &DamagedExtent) -> Result<(), String> {
        let extent = extent.clone();
        let now_ms = self.partition.env.wall_ms();
        self.splice(move |log| Ok(Some((extent.clone(), log.placeholders(&extent, now_ms)?)))).await.map(drop)
    }

    async fn splice(
        &self,
        choose: impl FnOnce(&LogSnapshot) -> Result<Option<(DamagedExtent, Vec<Bytes>)>, String> + Send + 'static,
    ) -> Result<bool, String> {
        let prepare =
            |log: &LogSnapshot| Ok(choose(log)?.map(|(extent, batches)| log.splice(&extent, &batches)).transpose()?);
        let Some(splice) = self.with_snapshot(prepare).await? else { return Ok(false) };
        let (done, write) = self.partition.replacement_write();
        {
            let mut core = self.partition.core.lock();
            splice.apply(core.log_of_version(self.log_version).map_err(|_| INTERRUPTED)?, done)?;
            core.record_replacement();
        }
        if write.succeeded().await { Ok(true) } else { Err("the data directory is offline".into()) }
    }

    /// Deletes the local records before `end` if this replica is the leader and the tier has them. Returns false
    /// otherwise.
    pub(crate) async fn leave_to_tier(&self, end: Offset) -> bool {
        let deleted = {
            let mut core = self.partition.core.lock();
            let is_uploaded = core.remote().is_some_and(|remote| remote.end.min(core.high_watermark) >= end);
            if !is_uploaded || !matches!(core.role, Role::Leading(_)) {
                return false;
            }
            self.partition.delete_before(&mut core, end)
        };
        let Ok(deleted) = deleted else { return false };
        deleted.await.is_ok()
    }

    /// Empties the log of a follower, which then fetches all of it again. It must be neither in the ISR nor in the ELR.
    pub(crate) async fn empty_log(&self) -> Result<(), String> {
        // A write that completed later would raise the durable end again.
        self.with_snapshot(|_| Ok(())).await?;
        let write = {
            let mut core = self.partition.core.lock();
            if !matches!(core.role, Role::Following(_)) || !core.is_suspended() || core.log_version != self.log_version
            {
                return Err(INTERRUPTED.into());
            }
            self.partition.restart_log(&mut core, 0, Producers::new()).map_err(|_| INTERRUPTED)?
        };
        if write.succeeded().await { Ok(()) } else { Err("the data directory is offline".into()) }
    }
}
