//! A partition whose older records are in the tier: where it starts, and what may be deleted from the local disk.
//!
//! Invariants: `log start ≤ local start ≤ end of the tier`, where the log start is the one in the manifest. The leader
//! deletes local batches only below a tier end that it has read from the committed manifest, and followers delete only
//! what the leader has deleted. The log start advances in the manifest first. The tier never diverges: a leader whose
//! log does not reach the end of the tier restarts there with an empty log. Offsets that are in neither place are an
//! error, and are never skipped.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::{Core, Partition, TierState};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_base::sabotage;
use ottla_config::TopicSettings;
use ottla_metadata::tier::{IndexedSpan, MISSING_PACK, RemoteKind, RemoteLog, TierOwnershipState, indexes_of};
use ottla_metadata::{ClusterImage, LogChange, TierChange};
use ottla_storage::log::PartitionLog;
use ottla_storage::producers::Producers;
use ottla_storage::retention::{self, Chunk, RetentionSettings};

/// Where the records of a tiered partition are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionTierStats {
    pub log_start: Offset,
    pub local_start: Offset,
    /// The first offset that is not uploaded; the log start if there is no run.
    pub tier_end: Offset,
    pub tier_bytes: u64,
    pub runs: usize,
    /// The local bytes beyond the end of the tier, and their number of chunks; 0 while uploads are disabled.
    pub lag_bytes: u64,
    pub lag_chunks: usize,
    /// On the leader: since when an upload has been due.
    pub due_since_ms: Option<WallMillis>,
}

/// The offsets between the end of a leader's tier and the start of its log, if there are any.
pub fn missing_offsets(partition: &Partition) -> Option<Range<Offset>> {
    let core = partition.core.lock();
    core.missing_offsets().filter(|_| core.leading().is_ok() && !core.awaits_manifest())
}

impl Partition {
    /// Applies this partition's part of the manifest in `image`, unless a newer image was already applied.
    pub(crate) fn apply_manifest(self: &Arc<Self>, image: &ClusterImage) {
        let remote = image.tier.tiered(self.id);
        let version = image.index.next_offset;
        let is_tiered = remote.is_some() || self.settings.load().remote_storage_enable;
        let mut core = self.core.lock();
        if core.tier.as_ref().map_or(!is_tiered, |held| held.version > version) {
            return;
        }
        let start = core.remote().map(|remote| remote.start);
        let held = core.tier.take().filter(|_| is_tiered).unwrap_or_default();
        // Without a bucket, no manifest would ever arrive.
        let awaits_manifest = self.replication.tier().is_some() && TierOwnershipState::of(image).awaits_manifest();
        let state = TierState {
            version,
            partition: Arc::downgrade(self),
            remote: remote.cloned(),
            span: indexes_of(&image.tier).span(self.id).cloned(),
            awaits_manifest,
            has_awaited_manifest: held.has_awaited_manifest || awaits_manifest,
            ..*held
        };
        core.tier = is_tiered.then(|| Box::new(state));
        if start != remote.map(|remote| remote.start) {
            core.wake_fetches();
        }
    }

    /// `None` unless the partition is tiered.
    pub fn tier_figures(&self) -> Option<PartitionTierStats> {
        let core = self.core.lock();
        let state = core.tier.as_ref()?;
        let log = core.log.as_ref()?;
        let log_start = core.log_start();
        let tier_end = core.tier_end();
        let remote = state.remote.as_ref();
        let is_uploading = local_rules(&self.settings.load()).delete;
        let (lag_bytes, lag_chunks) = if is_uploading { pending(log, tier_end, log.log_end()) } else { (0, 0) };
        Some(PartitionTierStats {
            log_start,
            local_start: core.durable_start.max(log_start),
            tier_end,
            tier_bytes: remote.map_or(0, |remote| remote.bytes),
            runs: remote.map_or(0, |remote| remote.runs.len()) + core.span().map_or(0, |span| span.runs as usize),
            lag_bytes,
            lag_chunks,
            due_since_ms: state.due_since_ms.filter(|_| core.leading().is_ok()),
        })
    }

    /// The producer state as it was before `offset`, for a replica that starts there.
    pub fn producers_before(&self, offset: Offset) -> Option<Bytes> {
        Some(self.core.lock().log.as_ref()?.producers().encode_before(offset))
    }

    /// True if a new replica starts at the end of the tier, and not at the leader's local start.
    pub(crate) fn starts_at_tier_end(&self) -> bool {
        let is_wanted = self
            .replication
            .tier_access()
            .is_some_and(|access| access.config.load().broker().follower_fetch_last_tiered_offset_enable);
        is_wanted && !self.settings.load().ottla_tier_fetch_back
    }

    /// Advances the log start offset in the manifest, if the partition is tiered and its records may be deleted that
    /// far. Returns `before`, or the high watermark for -1.
    pub(super) async fn delete_from_tier(self: &Arc<Self>, before: Offset) -> Result<Offset, ErrorCode> {
        let (epoch, before) = {
            let core = self.core.lock();
            let offset = if before == -1 { core.high_watermark } else { before };
            if core.tier.is_none() {
                return Ok(before);
            } else if core.awaits_manifest() {
                return Err(ErrorCode::LeaderNotAvailable);
            } else if offset > core.high_watermark || offset <= core.log_start() {
                return Ok(offset);
            }
            (core.leading()?, offset)
        };
        let metadata = &self.replication.tier_access().ok_or(ErrorCode::KafkaStorageError)?.metadata;
        let change = TierChange::Logs(vec![((RemoteKind::Tiered, self.id), epoch, LogChange::Start(before))]);
        let taken = metadata.change_tier(change).await.map_err(|_| ErrorCode::RequestTimedOut)?;
        self.apply_manifest(&metadata.image());
        if taken == [true] { Ok(before) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Empties the log of a replica that is about to become leader, if the log ends before the tier does. After an
    /// unclean election or the adoption of a newer manifest, it also does so if the log's records differ from the
    /// tier's.
    pub(super) fn rejoin_tier(self: &Arc<Self>, core: &mut Core, is_unclean: bool) {
        let Some(state) = core.tier.as_mut() else { return };
        let has_adopted = std::mem::replace(&mut state.has_awaited_manifest, state.awaits_manifest);
        let (Some(remote), Some(log)) = (core.remote(), &core.log) else { return };
        let end = remote.end;
        let own = log.epochs().epoch_of(remote.end - 1);
        let differs = own.zip(core.epoch_in_tier(end - 1)).is_some_and(|(own, tiered)| own != tiered);
        if log.log_end() < end || ((is_unclean || has_adopted) && differs) {
            let log_end = log.log_end();
            tracing::warn!(
                partition = %self.name(), log_end, end,
                "resetting the leader's local log to start after the last tiered offset, because the local log is \
                 behind tiered storage or has diverged from it"
            );
            if self.restart_log(core, end, Producers::new()).is_err() {
                core.go_offline(ErrorCode::KafkaStorageError);
            }
        }
        // What is in the tier was committed.
        core.advance_high_watermark(end.min(core.acknowledged_end()));
    }
}

impl Core {
    pub(super) fn remote(&self) -> Option<&RemoteLog> {
        self.tier.as_ref()?.remote.as_ref()
    }

    pub(super) fn span(&self) -> Option<&IndexedSpan> {
        self.tier.as_ref()?.span.as_deref()
    }

    /// True while neither the start nor the end of the partition is known.
    pub(super) fn awaits_manifest(&self) -> bool {
        self.tier.as_ref().is_some_and(|state| state.awaits_manifest)
    }

    pub(super) fn missing_offsets(&self) -> Option<Range<Offset>> {
        Some(self.remote()?.end..self.log.as_ref()?.log_start()).filter(|missing| !missing.is_empty())
    }

    pub(super) fn epoch_in_tier(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.remote()?.epoch_of(offset).or_else(|| self.span()?.epoch_of(offset))
    }

    /// The first offset that consumers can read, locally or from the tier.
    pub(super) fn log_start(&self) -> Offset {
        self.remote().map_or(self.durable_start, |remote| remote.start.min(self.high_watermark))
    }

    /// The first offset on the disk. Records that were fetched back count only once they are durable.
    pub(super) fn local_start(&self) -> Offset {
        self.log.as_ref().map_or(0, |log| log.log_start().max(self.durable_start))
    }

    /// The largest epoch up to `epoch`, and its end offset. For an epoch that precedes the local log, only the tier has
    /// this information. Without it, a follower would keep uncommitted records below the local start, and serve them.
    pub(super) fn end_of_epoch(&self, log: &PartitionLog, epoch: LeaderEpoch) -> (LeaderEpoch, Offset) {
        let local = log.epochs().end_offset_for(epoch, log.log_end());
        let is_earlier = || epoch >= 0 && log.epochs().entries().first().is_some_and(|first| first.epoch > epoch);
        let Some(remote) = self.remote().filter(|_| is_earlier()) else { return local };
        let (earlier, later) = remote.runs.split_at(remote.runs.partition_point(|run| run.epoch <= epoch));
        let indexed = self.span().map_or(&[][..], |span| &span.epochs);
        let (earlier_indexed, later_indexed) = indexed.split_at(indexed.partition_point(|(it, _)| *it <= epoch));
        let next = later_indexed.first().map(|(_, from)| *from).or(later.first().map(|run| run.from));
        let largest = earlier.last().map(|run| run.epoch).or(earlier_indexed.last().map(|(it, _)| *it));
        (largest.unwrap_or(epoch), next.map_or(local.1, |from| from.max(remote.start)))
    }

    /// Where the next upload begins.
    pub(super) fn tier_end(&self) -> Offset {
        self.remote().map_or_else(|| self.log.as_ref().map_or(0, PartitionLog::log_start), |remote| remote.end)
    }

    /// The new local start offset of a tiered leader, if local retention or the log start offset advances it.
    pub(super) fn local_retention_plan(&self, settings: &TopicSettings, now_ms: WallMillis) -> Option<Offset> {
        let log = self.log.as_ref().filter(|_| self.leading().is_ok() && !self.awaits_manifest())?;
        let remote = self.remote()?;
        let on_disk = remote.runs.iter().rev().take_while(|run| run.to > log.log_start());
        let uploaded = on_disk.filter(|run| run.pack == MISSING_PACK).last().map_or(remote.end, |run| run.from);
        let limit = if sabotage::on(sabotage::LocalDroppedEarly) { Offset::MAX } else { uploaded };
        let planned = local_plan(log, &local_rules(settings), now_ms, limit.min(self.high_watermark));
        planned.max(Some(remote.start.min(self.high_watermark))).filter(|start| *start > log.log_start())
    }

    /// The new log start offset of a tiered leader, if retention over both tiers advances it. Each offset is counted at
    /// most once.
    pub(super) fn total_retention_plan(&self, settings: &TopicSettings, now_ms: WallMillis) -> Option<Offset> {
        let log = self.log.as_ref().filter(|_| !self.awaits_manifest())?;
        let end = self.tier_end();
        // The tier maintainer applies retention within the span.
        let span = self.span().map(|span| Chunk {
            base_offset: span.first.from,
            next_offset: span.to,
            bytes: span.bytes,
            max_timestamp: span.max_timestamp,
        });
        let runs = self.remote().into_iter().flat_map(|remote| remote.runs.iter()).map(|run| Chunk {
            base_offset: run.from,
            next_offset: run.to,
            bytes: u64::from(run.bytes),
            max_timestamp: run.max_timestamp,
        });
        // How much of a chunk lies beyond the end of the tier is unknown, and an overestimate would delete records too
        // early.
        let local =
            log.chunks_from(end).map(|it| Chunk { bytes: if it.base_offset < end { 0 } else { it.bytes }, ..it });
        let retention_ms = settings.retention_ms;
        let retention_bytes = settings.retention_bytes;
        let rules = RetentionSettings { retention_ms, retention_bytes, delete: settings.cleanup_policy.delete };
        let chunks: Vec<Chunk> = span.into_iter().chain(runs).chain(local).collect();
        retention::plan(&chunks, &rules, now_ms, self.high_watermark, self.log_start())
    }
}

/// The local retention settings. Local retention is suspended while uploads are disabled, and while the tier is being
/// fetched back.
pub(super) fn local_rules(settings: &TopicSettings) -> RetentionSettings {
    let (retention_ms, retention_bytes) = settings.local_retention();
    let delete = settings.remote_storage_enable && !settings.remote_log_copy_disable && !settings.ottla_tier_fetch_back;
    RetentionSettings { retention_ms, retention_bytes, delete }
}

/// The log start offset that `rules` would produce, at most `limit`. A timestamp in the future is treated as being
/// equally far in the past; otherwise it would keep all later records on disk.
pub(super) fn local_plan(
    log: &PartitionLog,
    rules: &RetentionSettings,
    now_ms: WallMillis,
    limit: Offset,
) -> Option<Offset> {
    let mirrored = |time: WallMillis| time.min(now_ms.saturating_mul(2).saturating_sub(time).max(0));
    let chunks = log.chunks_from(log.log_start()).map(|it| Chunk { max_timestamp: mirrored(it.max_timestamp), ..it });
    retention::plan(&chunks.collect::<Vec<_>>(), rules, now_ms, limit, log.log_start())
}

/// Approximately how many bytes a log has in `from..to`, and in how many chunks.
pub(super) fn pending(log: &PartitionLog, from: Offset, to: Offset) -> (u64, usize) {
    let share = |chunk: Chunk| {
        let inside = (chunk.next_offset.min(to) - chunk.base_offset.max(from)).max(0) as u128;
        (u128::from(chunk.bytes) * inside).div_ceil((chunk.next_offset - chunk.base_offset).max(1) as u128) as u64
    };
    let shares = log.chunks_from(from).take_while(|chunk| chunk.base_offset < to).map(share);
    shares.fold((0, 0), |(bytes, count), share| (bytes + share, count + 1))
}
