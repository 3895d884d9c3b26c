//! The uploader. For the partitions that this broker leads, it applies retention to tiered data and uploads the records
//! that are due, in packs shared between partitions.
//!
//! Invariants: packs are committed in the order in which they were built. A pack that is not full is uploaded at most
//! once every two intervals. No partition gets more than a few packs per round. A round that takes too long is
//! interrupted, and the next one continues after the last partition served, so a backlog blocks neither other
//! partitions nor retention.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::copies::{CopiedLog, TierCopyStep};
use crate::ownership::BucketIdentityCheck;
use crate::pack_keys::PackKeys;
use crate::rewrite_plan::{lifetime_class, run_limits};
use crate::shipping::InFlightPack;
use crate::tier_parts::TierContext;
use crate::upload_turns::{UploadCursor, UploadSortKey};
use ottla_base::error::ErrorCode;
use ottla_base::ids::LeaderEpoch;
use ottla_base::pacing::time_at_rate;
use ottla_metadata::tier::{RemoteId, RemoteKind};
use ottla_metadata::{ClusterImage, LogChange, TierChange, Upload};
use ottla_partitions::{Partition, UploadRange};
use ottla_tier_format::{BLOCK_BYTES, PACK_BYTES, PackWriter, RunLimits, RunPlan, RunWriter, TierError, TierOperation};

const PARTITION_BYTES_PER_ROUND: u64 = 4 * PACK_BYTES as u64;
const CHANGES_PER_BATCH: usize = 5000;
const RUNS_PER_BATCH: usize = 1000;
/// A round starts no new pack after one interval, or after this time if that is longer.
const ROUND_MIN: Duration = Duration::from_secs(5);
/// The share of the memory limit that each concurrent PUT requires. At most four PUTs run at once.
const MEMORY_PER_PUT: usize = 1 << 30;

/// The records of one partition that are due for upload.
struct UploadJob {
    partition: Arc<Partition>,
    kind: RemoteKind,
    range: UploadRange,
    opens: bool,
    /// The bytes that the job may still upload in this round.
    bytes_left: u64,
}

/// An upload, with its partition if that has nothing more due.
type PackedUpload = (Upload, Option<Arc<Partition>>);

/// The uploader's state between rounds.
#[derive(Default)]
pub struct Uploader {
    keys: PackKeys,
    place: BucketIdentityCheck,
    /// When everything that was due was last uploaded, and when that last included the copies.
    drained: Option<Instant>,
    copied: Option<Instant>,
    /// The last failure to read a partition in this round, which does not stop the others.
    skipped: Option<TierError>,
    /// When the last pack was begun, and its size.
    sent: Option<(Instant, u32)>,
    turns: UploadCursor,
}

impl Uploader {
    /// Runs one upload round. Returns the pause before the next one.
    pub async fn round(&mut self, parts: &TierContext) -> Duration {
        let image = parts.metadata.image();
        parts.tier.free_idle();
        parts.packs().keys().forget_others(&image.tier);
        parts.tier.meters().keep_topics(|topic| image.topics.by_id(topic).is_some());
        let outcome = self.upload(parts).await;
        let has_more = outcome == Ok(true);
        parts.note(TierOperation::Copy, &outcome.and_then(|_| self.skipped.take().map_or(Ok(()), Err)));
        if has_more { Duration::ZERO } else { parts.interval() }
    }

    /// Uploads what is due. Returns true if more is due immediately.
    async fn upload(&mut self, parts: &TierContext) -> Result<bool, TierError> {
        let has_passed = |since: Option<Instant>, time| since.is_none_or(|since| parts.env.now() >= since + time);
        let drains = has_passed(self.drained, 2 * parts.interval());
        let copies = drains && has_passed(self.copied, parts.restore_point_interval());
        let hosted = parts.partitions.all();
        let image = reconciled_image(parts).await;
        let tiered =
            |it: &Arc<Partition>| it.tier_change().map(|(epoch, to)| ((RemoteKind::Tiered, it.id()), epoch, to));
        // The settings of a cluster that was restored to an earlier state must not delete what was added to the bucket
        // since.
        let is_owner = image.tier.owner.other.is_none();
        let mut changes = hosted.iter().filter(|_| is_owner).filter_map(tiered).collect::<Vec<_>>();
        let mut jobs = Vec::new();
        // Tiered records cannot be decoded without their schemas, so schemas are copied without waiting for the next
        // restore point.
        let registry_topic = parts.config.load().broker().ottla_registry_topic.clone();
        for partition in hosted.iter().filter(|it| copies || (drains && **it.topic() == *registry_topic)) {
            plan_copy(parts, &image, partition, &mut changes, &mut jobs);
        }
        if !changes.is_empty() && is_owner {
            change_logs(parts, changes).await?;
        }
        let image = reconciled_image(parts).await;
        self.skipped = hosted.iter().find_map(|partition| missing_range(partition));
        jobs.extend(hosted.iter().filter_map(|partition| {
            let opens = image.tier.tiered(partition.id()).is_none();
            Some(UploadJob::new(partition, RemoteKind::Tiered, partition.due_for_tier()?, opens))
        }));
        if !jobs.is_empty() {
            let count = |_: &TierError| {
                jobs.iter()
                    .for_each(|job| parts.tier.meters().count(TierOperation::Copy, job.partition.topic_id(), None));
            };
            if !self.place.allows_writes(parts).await.inspect_err(count)? {
                return Ok(false);
            }
        }
        jobs.sort_by_cached_key(|job| self.turns.key(job.rank()));
        let has_backlog = jobs.iter().any(|job| job.range.bytes > job.bytes_left);
        let has_backlog_of_copies =
            jobs.iter().any(|job| job.kind != RemoteKind::Tiered && job.range.bytes > job.bytes_left);
        let mut jobs = VecDeque::from(jobs);
        let (packs, is_cut_short) = self.send(parts, &image, &mut jobs, drains).await?;
        if copies && !has_backlog_of_copies && jobs.iter().all(|job| job.kind == RemoteKind::Tiered) {
            self.copied = Some(parts.env.now());
        }
        if is_cut_short {
            return Ok(true);
        }
        self.turns = UploadCursor::default();
        if drains && packs > 0 {
            self.drained = Some(parts.env.now());
        }
        Ok(has_backlog && packs > 0)
    }

    /// Uploads full packs until the round ends, and also the remainder if `drains` is set. Returns the number of packs,
    /// and whether the end of the round interrupted the upload.
    async fn send(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        jobs: &mut VecDeque<UploadJob>,
        drains: bool,
    ) -> Result<(usize, bool), TierError> {
        let puts_max = (parts.env.memory().shares().limit_bytes / MEMORY_PER_PUT).clamp(1, 4);
        let mut under_way = VecDeque::new();
        let mut packs = 0;
        let mut outcome = self.keys.follow(parts, image).await;
        let round_end = parts.env.now() + parts.interval().max(ROUND_MIN);
        loop {
            let now = parts.env.now();
            let rate = copy_rate(parts);
            // Under a quota, a pack is limited to what the quota allows in one interval.
            let pack_bytes = ((rate * parts.interval().as_secs_f64().max(1.0)) as usize).min(PACK_BYTES);
            let allowed = self.sent.map_or(now, |(at, bytes)| at + time_at_rate(bytes.into(), rate));
            let left: u64 = jobs.iter().map(|job| job.range.bytes.min(job.bytes_left)).sum();
            let is_worth_it = !jobs.is_empty() && (drains || left >= pack_bytes as u64);
            let goes_on = outcome.is_ok() && is_worth_it && now < round_end;
            if goes_on && now >= allowed && under_way.len() < puts_max {
                let (writer, uploads) = self.fill(parts, image, jobs, pack_bytes).await;
                if !uploads.is_empty() {
                    self.sent = Some((now, writer.bytes()));
                    packs += 1;
                    let shipment = InFlightPack::begin(parts, image, writer, &self.keys).await;
                    outcome = shipment.map(|it| under_way.push_back((it, uploads)));
                }
            } else if let Some(next) = under_way.pop_front() {
                outcome = outcome.and(commit(parts, next).await);
            } else if goes_on {
                parts.env.sleep_until(allowed.min(round_end)).await;
            } else {
                return outcome.map(|()| (packs, is_worth_it));
            }
        }
    }

    /// Takes jobs from the front of the queue until the pack is full or reaches `bytes_max`. The remainder of the last
    /// job may stay in the queue.
    async fn fill(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        jobs: &mut VecDeque<UploadJob>,
        bytes_max: usize,
    ) -> (PackWriter, Vec<PackedUpload>) {
        let mut pack = PackWriter::new(parts.env.random_uuid());
        let mut uploads = Vec::new();
        let room = |pack: &PackWriter| pack.room().min(bytes_max.saturating_sub(pack.bytes() as usize));
        // Copies are replaced within hours, so they share no pack with tiered runs.
        let is_tiered = jobs.front().is_some_and(|job| job.kind == RemoteKind::Tiered);
        while let Some(mut job) =
            jobs.pop_front_if(|job| room(&pack) > 0 && (job.kind == RemoteKind::Tiered) == is_tiered)
        {
            self.turns.record_served(job.rank());
            let id = job.partition.id();
            let leader_epoch = job.range.leader_epoch;
            let opens = job.opens;
            let key = match self.keys.of(parts, image, id.topic, false).await {
                Ok(key) => key,
                Err(failure) => {
                    if matches!(failure, TierError::Unavailable(_)) {
                        jobs.clear();
                    }
                    self.skipped = Some(failure);
                    continue;
                }
            };
            let from = job.range.from;
            let newest_job = image.orders.latest();
            let now_ms = parts.env.wall_ms();
            let plan = RunPlan { pack: pack.id(), id, from, job: newest_job, key, now_ms };
            let writer = RunWriter::new(plan).within(job.limits(image));
            match job.read(parts, image, writer, room(&pack)).await {
                Ok((writer, is_whole)) => {
                    let runs = pack.add(parts.env.blocking(move || writer.finish()).await);
                    if !runs.is_empty() {
                        let upload = Upload { id: (job.kind, id), leader_epoch, runs, opens, completes: is_whole };
                        uploads.push((upload, is_whole.then(|| job.partition.clone())));
                    }
                    if !is_whole && job.bytes_left > 0 {
                        jobs.push_front(UploadJob { opens: false, ..job });
                    }
                }
                Err(failure) => self.skipped = failure.or(self.skipped.take()),
            }
        }
        (pack, uploads)
    }
}

impl UploadJob {
    fn new(partition: &Arc<Partition>, kind: RemoteKind, range: UploadRange, opens: bool) -> UploadJob {
        UploadJob { partition: partition.clone(), kind, range, opens, bytes_left: PARTITION_BYTES_PER_ROUND }
    }

    fn rank(&self) -> UploadSortKey {
        (self.kind, lifetime_class(&self.partition.settings()), self.partition.id())
    }

    fn limits(&self, image: &ClusterImage) -> RunLimits {
        if self.kind != RemoteKind::Tiered {
            return RunLimits::NONE;
        }
        let tiered_bytes = image.tier.tiered(self.partition.id()).map_or(0, |log| log.bytes);
        run_limits(&self.partition.settings()).for_log(tiered_bytes + self.range.bytes)
    }

    /// Reads up to about `room` bytes into `writer`. The flag is true if the whole range was read. Fails with `None` if
    /// the partition has merely changed, for example through a leader election.
    async fn read(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        mut writer: RunWriter,
        room: usize,
    ) -> Result<(RunWriter, bool), Option<TierError>> {
        let partition = &self.partition;
        let id = self.partition.id();
        let unreadable = |why: &dyn std::fmt::Display| Some(TierError::Unreadable(format!("{partition:?}: {why}")));
        let mut is_whole = false;
        while !is_whole && writer.bytes() < room && writer.runs() < RUNS_PER_BATCH {
            let read =
                partition.read_for_upload(&self.range, writer.end(), BLOCK_BYTES.min(room - writer.bytes())).await;
            let (mut batches, aborted) = read.map_err(|code| match code {
                ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError => unreadable(&code.name()),
                _ => None,
            })?;
            let is_empty = batches.is_empty();
            let erasures = image.orders.erasures(id.topic, id.partition, 0);
            let push = move || {
                erasures.filter_all(&mut batches).map_err(|error| TierError::Unreadable(error.to_string()))?;
                writer.push(batches, &aborted).map(|()| writer)
            };
            writer = parts.env.blocking(push).await.map_err(|failure| unreadable(&failure))?;
            is_whole = is_empty || writer.end() >= self.range.to;
            if is_whole && self.kind != RemoteKind::Tiered {
                let to = partition.end_of_copy(self.range.to);
                is_whole = to == self.range.to;
                self.range.to = to;
            }
        }
        let bytes = writer.bytes() as u64;
        (self.range.from, self.range.bytes) = (writer.end(), self.range.bytes.saturating_sub(bytes));
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        Ok((writer, is_whole))
    }
}

/// The error for a leader whose local log starts after the end of its tiered data.
fn missing_range(partition: &Partition) -> Option<TierError> {
    let missing = ottla_partitions::missing_offsets(partition)?;
    Some(TierError::Unreadable(format!(
        "offsets {} to {} of {partition:?} are missing from both tiered storage and the local log. This gap blocks \
         further uploads. Run `ottla tier rebuild` to search the bucket for the records, or use \
         kafka-delete-records.sh to advance the log start offset past the gap",
        missing.start,
        missing.end - 1
    )))
}

/// The upload quota, in bytes per second.
fn copy_rate(parts: &TierContext) -> f64 {
    parts.config.load().broker().remote_log_manager_copy_max_bytes_per_second.max(1) as f64
}

/// An image that the partitions have already applied, so that they know where their tiered data ends.
async fn reconciled_image(parts: &TierContext) -> Arc<ClusterImage> {
    let image = parts.metadata.image();
    parts.partitions.reconciled_to(image.index.next_offset).await;
    image
}

fn plan_copy(
    parts: &TierContext,
    image: &ClusterImage,
    partition: &Arc<Partition>,
    changes: &mut Vec<(RemoteId, LeaderEpoch, LogChange)>,
    jobs: &mut Vec<UploadJob>,
) {
    let (Some(stable), Ok(offsets)) = (partition.stable_range(), partition.offsets()) else { return };
    let id = partition.id();
    let settings = partition.settings();
    let [copy, draft] = [RemoteKind::Copy, RemoteKind::Draft].map(|kind| image.tier.log((kind, id)));
    let config = parts.config.load();
    let is_copied = config.is_own_topic(partition.topic())
        || (settings.cleanup_policy.compact && config.broker().ottla_tier_copy_compacted);
    let steps = if is_copied {
        let log_end = offsets.log_end;
        let tombstone_ms = settings.delete_retention_ms;
        let epoch_at = &|at| partition.epoch_at(at);
        let has_lost_records =
            copy.is_some_and(|it| it.bytes + partition.bytes_between(it.end, stable.to) > stable.bytes);
        let garbage_ms = if has_lost_records { parts.garbage_age_max().as_millis() as i64 } else { i64::MAX };
        CopiedLog { stable, log_end, epoch_at, tombstone_ms: tombstone_ms.min(garbage_ms), copy, draft }
            .next_steps(parts.env.wall_ms())
    } else {
        let held = [copy.map(|_| RemoteKind::Copy), draft.map(|_| RemoteKind::Draft)];
        held.into_iter().flatten().map(|kind| TierCopyStep::Change(kind, LogChange::Remove)).collect()
    };
    for step in steps {
        match step {
            TierCopyStep::Change(kind, change) => changes.push(((kind, id), stable.leader_epoch, change)),
            TierCopyStep::Upload(kind, from, opens) => {
                let bytes = if opens { stable.bytes } else { partition.bytes_between(from, stable.to) };
                jobs.push(UploadJob::new(partition, kind, UploadRange { from, bytes, ..stable }, opens));
            }
        }
    }
}

async fn change_logs(parts: &TierContext, changes: Vec<(RemoteId, LeaderEpoch, LogChange)>) -> Result<(), TierError> {
    for changes in changes.chunks(CHANGES_PER_BATCH) {
        let outcome = parts.change(TierChange::Logs(changes.to_vec())).await;
        for ((_, id), ..) in changes.iter().filter(|((kind, _), ..)| *kind == RemoteKind::Tiered) {
            parts.tier.meters().count(TierOperation::Delete, id.topic, outcome.is_ok().then_some(0));
        }
        outcome?;
    }
    Ok(())
}

async fn commit(parts: &TierContext, (shipment, uploads): (InFlightPack, Vec<PackedUpload>)) -> Result<(), TierError> {
    let outcome = shipment.commit(parts, uploads.iter().map(|(upload, _)| upload.clone()).collect(), Vec::new()).await;
    for (index, (upload, finished)) in uploads.iter().enumerate() {
        let bytes = upload.runs.iter().map(|run| u64::from(run.bytes)).sum();
        parts.tier.meters().count(TierOperation::Copy, upload.id.1.topic, outcome.is_ok().then_some(bytes));
        if let (Some(partition), Ok(Some(true))) = (finished, outcome.as_ref().map(|taken| taken.get(index))) {
            partition.note_uploaded();
        }
    }
    outcome.map(drop)
}
