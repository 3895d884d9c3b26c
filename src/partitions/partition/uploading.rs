//! The leader's side of uploads to the tier: when records are due for upload, and reading their batches.
//!
//! Invariant: only records that are stable and on disk are uploaded, so every transaction in a run is committed or
//! aborted.

use std::sync::Arc;

use super::tiered::{local_plan, local_rules, pending};
use super::{Core, Partition};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_config::TopicSettings;
use ottla_metadata::LogChange;
use ottla_records::Erasures;
use ottla_storage::engine::IoClass;
use ottla_storage::log::{Batches, PartitionLog};
use ottla_storage::retention::RetentionSettings;
use ottla_tier_format::AbortedRange;

/// A run is due for upload at this size or at this age, or at the segment size or age if that is smaller.
const RUN_BYTES: u64 = 8 << 20;
const RUN_MS: i64 = 3_600_000;

/// What a leader could upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UploadRange {
    pub leader_epoch: LeaderEpoch,
    pub from: Offset,
    pub to: Offset,
    /// Approximate.
    pub bytes: u64,
}

impl Partition {
    /// The manifest change that a tiered leader needs: a new log start offset due to retention, or the release of its
    /// runs once every replica has fetched them back.
    pub fn tier_change(&self) -> Option<(LeaderEpoch, LogChange)> {
        let settings = self.settings();
        let core = self.core.lock();
        let epoch = core.leading().ok().filter(|_| core.tier.is_some() && !core.awaits_manifest())?;
        if let Some(start) = core.total_retention_plan(&settings, self.env.wall_ms()) {
            tracing::info!(partition = %self.name(), log_start = start, "deleting records due to retention");
            return Some((epoch, LogChange::Start(start)));
        }
        let remote = core.remote().filter(|remote| settings.ottla_tier_fetch_back && remote.start < remote.end)?;
        let local_start = core.replicas.as_ref()?.latest_log_start()?.max(core.durable_start);
        (local_start <= remote.start).then_some((epoch, LogChange::Release(local_start)))
    }

    /// The records of a tiered leader that should be uploaded now. The uploader calls this in each round.
    pub fn due_for_tier(&self) -> Option<UploadRange> {
        let settings = self.settings();
        let now_ms = self.env.wall_ms();
        let mut core = self.core.lock();
        core.tier.as_ref()?;
        let range = core.uploadable(&settings, now_ms);
        let is_wanted = |range: UploadRange| {
            let log = core.log.as_ref();
            log.and_then(|log| local_plan(log, &local_rules(&settings), now_ms, range.to)) > Some(range.from)
        };
        let is_wanted = range.is_some_and(is_wanted);
        let state = core.tier.as_mut()?;
        state.waiting_since_ms = range.map(|_| state.waiting_since_ms.map_or(now_ms, |since| since.min(now_ms)));
        let is_old = state.waiting_since_ms.is_some_and(|since| now_ms - since >= RUN_MS.min(settings.segment_ms));
        let is_large = |range: &UploadRange| range.bytes >= RUN_BYTES.min(settings.tiered_segment_bytes());
        let due = range.filter(|range| is_wanted || is_old || is_large(range));
        state.due_since_ms = due.map(|_| state.due_since_ms.unwrap_or(now_ms));
        due
    }

    /// Records that everything that was due has been uploaded.
    pub fn note_uploaded(&self) {
        if let Some(state) = self.core.lock().tier.as_mut() {
            state.waiting_since_ms = None;
            state.due_since_ms = None;
        }
    }

    /// The whole range of a leader's log that could be copied.
    pub fn stable_range(&self) -> Option<UploadRange> {
        let core = self.core.lock();
        let leader_epoch = core.leading().ok()?;
        let log = core.log.as_ref()?;
        Some(UploadRange { leader_epoch, from: log.log_start(), to: core.stable_on_disk()?, bytes: log.bytes() })
    }

    /// Where a copy that was read up to `to` must end so that it misses no key. In the meantime, compaction may have
    /// removed records that later ones supersede.
    pub fn end_of_copy(&self, to: Offset) -> Offset {
        let core = self.core.lock();
        let is_overtaken = core.log.as_ref().is_some_and(|log| log.compaction_reach() > to);
        core.stable_on_disk().filter(|_| is_overtaken).map_or(to, |stable| stable.max(to))
    }

    /// Approximately how many bytes the log has in `from..to`.
    pub fn bytes_between(&self, from: Offset, to: Offset) -> u64 {
        self.core.lock().log.as_ref().map_or(0, |log| pending(log, from, to).0)
    }

    /// Reads about `bytes_max` bytes of the batches in `range`, starting at `from`, and the aborted transactions among
    /// them. Only the erasure jobs that the log has yet to apply are applied to them.
    pub async fn read_for_upload(
        self: &Arc<Self>,
        range: &UploadRange,
        from: Offset,
        bytes_max: usize,
    ) -> Result<(Batches, Vec<AbortedRange>), ErrorCode> {
        let version = |core: &Core| {
            core.check_epoch(range.leader_epoch, true)?;
            Ok::<_, ErrorCode>((core.log_version, core.log.as_ref().map_or(0, PartitionLog::log_start).max(from)))
        };
        let (before, work, hidden) = {
            let core = self.core.lock();
            let before = version(&core)?;
            let log = core.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let would_skip = core.missing_offsets().is_some_and(|missing| from < missing.end);
            if core.moving.is_replacing() || core.missing_job > 0 || would_skip {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            // These records were deleted meanwhile.
            if before.1 >= range.to {
                return Ok(Default::default());
            }
            // Uploads lag by one segment for every partition, and caching that much is not worth the memory.
            (before, log.read_aside(before.1, range.to, bytes_max), core.hidden())
        };
        let read = self.env.blocking(move || IoClass::Reclaim.run(|| work.run_committed())).await;
        let (batches, aborted) = read.map_err(|failure| self.unreadable(&failure, before.1..before.1 + 1))?;
        if version(&self.core.lock())? != before {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        // The uploader filters by the image, which lacks the jobs that this log has loaded from the archive.
        let batches = match batches.iter().any(|batch| hidden.may_change(batch)) {
            true => self.env.blocking(move || without(batches, &hidden)).await?,
            false => batches,
        };
        let aborted = aborted.into_iter().map(|it| AbortedRange {
            first_offset: it.first_offset,
            last_offset: it.last_offset,
            producer_id: it.producer_id,
        });
        Ok((batches, aborted.collect()))
    }
}

impl Core {
    /// The last stable offset, once the markers that make it so are on the disk.
    fn stable_on_disk(&self) -> Option<Offset> {
        Some(self.offsets().ok()?.last_stable.min(self.durable_end))
    }

    /// What is not in the tier yet, and is not held back by a setting.
    fn uploadable(&self, settings: &TopicSettings, now_ms: WallMillis) -> Option<UploadRange> {
        let leader_epoch = self.leading().ok().filter(|_| local_rules(settings).delete)?;
        let log = self.log.as_ref()?;
        let from = self.tier_end();
        let stable = self.stable_on_disk().filter(|_| self.missing_offsets().is_none())?;
        let to = match settings.copy_lag() {
            (0, _) | (_, 0) | (..0, ..0) => stable,
            (retention_ms, retention_bytes) => {
                local_plan(log, &RetentionSettings { retention_ms, retention_bytes, delete: true }, now_ms, stable)?
            }
        };
        let bytes = pending(log, from, to).0;
        (from < to && bytes > 0).then_some(UploadRange { leader_epoch, from, to, bytes })
    }
}

fn without(mut batches: Batches, erasures: &Erasures) -> Result<Batches, ErrorCode> {
    erasures.filter_all(&mut batches).map(|_| batches).map_err(|_| ErrorCode::CorruptMessage)
}
