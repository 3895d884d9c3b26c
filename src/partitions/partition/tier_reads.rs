//! Reading the part of a partition that is only in the tier: records, and offsets by timestamp.
//!
//! Invariant: a bucket that is slow, unavailable or damaged yields no records or a retriable error. It never yields an
//! offset-out-of-range error, which would make a consumer skip records.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::Partition;
use super::reading::{Isolation, Read, ReadRequest, TimestampLookupTarget, max_by_timestamp};
use crate::waiters::FetchWait;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, WallMillis};
use ottla_base::sabotage;
use ottla_metadata::ClusterImage;
use ottla_metadata::jobs::erasures_in_tier;
use ottla_metadata::tier::{RemoteLog, Run, indexes_of};
use ottla_records::{BatchHeader, Erasures};
use ottla_storage::log::FoundRecord;
use ottla_tier_format::{Packs, RunQuery, Tier, TierError, TierOperation, TierRead, TierReadRequest};

const RETRY_DELAY: Duration = Duration::from_millis(200);

impl Partition {
    /// Adds to `read` what the tier has in memory for `ask`, and returns the erasures that must still be applied to it.
    pub(super) fn read_tier(&self, read: Read, ask: &ReadRequest) -> Result<(Read, Erasures), ErrorCode> {
        let access = self.replication.tier_access().ok_or(ErrorCode::KafkaStorageError)?;
        let now_ms = self.env.wall_ms() as u64;
        let quota = &access.fetch_quota;
        quota.set_rate(access.config.load().broker().remote_log_manager_fetch_max_bytes_per_second);
        if quota.is_exceeded(now_ms) || (ask.bytes_max == 0 && !ask.at_least_one) {
            return Ok((read, Erasures::default()));
        }
        let (read, erasures) = self.take_from_tier(read, ask)?;
        quota.record(read.bytes() as u64, now_ms);
        Ok((read, erasures))
    }

    /// Rereads batches that were already counted against the quota. Waits while the bucket is unavailable.
    pub(crate) async fn reread_tier(self: &Arc<Self>, ask: ReadRequest) -> Result<Read, ErrorCode> {
        loop {
            self.wait_for_tier(ask.from, Duration::ZERO).await;
            let offsets = self.offsets_if_any().ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let (read, erasures) = self.take_from_tier(Read::empty(offsets), &ask)?;
            if !read.batches.is_empty() || !self.is_only_in_tier(ask.from) {
                let partition = self.clone();
                return match erasures.is_empty() {
                    true => Ok(read),
                    false => self.env.blocking(move || partition.filtered(read, &erasures)).await,
                };
            }
            self.env.sleep(RETRY_DELAY).await;
        }
    }

    fn take_from_tier(&self, read: Read, ask: &ReadRequest) -> Result<(Read, Erasures), ErrorCode> {
        let access = self.replication.tier_access().ok_or(ErrorCode::KafkaStorageError)?;
        // The jobs that a run has yet to apply are determined by the image that lists the run.
        let image = access.metadata.image();
        let found = match self.query_tier(&image, ask, read.offsets.bound(ask.isolation)) {
            TierRead::Ready(found) => found,
            TierRead::Pending if sabotage::on(sabotage::TierAwayIsOutOfRange) => {
                return Err(ErrorCode::OffsetOutOfRange);
            }
            TierRead::Pending => return Ok((read, Erasures::default())),
            TierRead::Unreadable => return Err(ErrorCode::KafkaStorageError),
        };
        let aborted = found.aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset));
        let read = Read { batches: found.batches, aborted: read.aborted.map(|_| aborted.collect()), ..read };
        let erasures = erasures_in_tier(&image.orders, self.id, found.job);
        Ok((read, if erasures.end() > ask.from { erasures } else { Erasures::default() }))
    }

    /// Waits until the batch containing `from` has arrived from the bucket, for at most `remote.fetch.max.wait.ms`,
    /// unless the reader would wait that long anyway.
    pub(crate) async fn wait_for_tier(&self, from: Offset, waits_anyway: Duration) {
        let Some(access) = self.replication.tier_access() else { return };
        let wait_max = Duration::from_millis(access.config.load().broker().remote_fetch_max_wait_ms.max(0) as u64);
        if wait_max <= waits_anyway || !self.is_download_pending(from) {
            return;
        }
        let wait = FetchWait::new();
        let arrived = async {
            loop {
                self.watch(&wait);
                if !self.is_download_pending(from) {
                    return;
                }
                wait.news().await;
            }
        };
        self.env.timeout(wait_max, arrived).await;
    }

    /// Like [`Partition::read`], but waits for the tier as long as this broker is the leader and the bucket is
    /// unavailable.
    pub async fn read_from_either_tier(self: &Arc<Self>, ask: ReadRequest) -> Result<Read, ErrorCode> {
        loop {
            self.wait_for_tier(ask.from, Duration::ZERO).await;
            let read = self.read(ask).await;
            let has_records = read.as_ref().is_ok_and(|read| !read.batches.is_empty());
            if has_records || !self.is_only_in_tier(ask.from) || !self.serves(true) {
                return read;
            }
            self.env.sleep(RETRY_DELAY).await;
        }
    }

    /// The local log start offset; -1 on a broker without a tier, whose readers do not need it.
    pub(super) fn local_start_if_tiered(&self) -> Offset {
        self.replication.tier().and_then(|_| Some(self.core.lock().log.as_ref()?.log_start())).unwrap_or(-1)
    }

    /// True if the record at `offset` is in the tier and not on the disk.
    pub fn is_only_in_tier(&self, offset: Offset) -> bool {
        self.replication.tier().is_some() && {
            let core = self.core.lock();
            core.remote().is_some_and(|remote| (remote.start..remote.end.min(core.local_start())).contains(&offset))
        }
    }

    fn is_download_pending(&self, from: Offset) -> bool {
        let Some(access) = self.replication.tier_access().filter(|_| self.is_only_in_tier(from)) else { return false };
        let ask = ReadRequest {
            from,
            bytes_max: 0,
            at_least_one: false,
            isolation: Isolation::ReadUncommitted,
            leader_epoch: -1,
            last_fetched_epoch: -1,
            leader_only: false,
        };
        matches!(self.query_tier(&access.metadata.image(), &ask, Offset::MAX), TierRead::Pending)
    }

    fn query_tier(&self, image: &ClusterImage, ask: &ReadRequest, up_to: Offset) -> TierRead {
        let Some(access) = self.replication.tier_access() else { return TierRead::Unreadable };
        // The partition learns of a new log start offset a moment later, and then wakes its readers.
        let has_offset = |log: &&RemoteLog| (log.start..log.end).contains(&ask.from);
        let Some(log) = image.tier.tiered(self.id).filter(has_offset) else { return TierRead::Pending };
        let partition = self.core.lock().tier.as_ref().map_or_else(Weak::new, |state| state.partition.clone());
        let wake = Arc::new(move || partition.upgrade().iter().for_each(|it| it.core.lock().wake_fetches()));
        let ReadRequest { from, bytes_max, at_least_one, .. } = *ask;
        let indexes = indexes_of(&image.tier);
        let reading =
            TierReadRequest { id: self.id, log, from, up_to: up_to.min(log.end), bytes_max, at_least_one, wake };
        match indexes.span(self.id).filter(|span| from < span.to) {
            Some(_) => access.tier.read_indexed(indexes, &reading),
            None => access.tier.read(&reading),
        }
    }

    /// Looks up a record in the runs that begin below `local_start`. It may find one beyond that offset. When searching
    /// for the largest timestamp, it reads only the runs that can beat the `local` record.
    pub(super) async fn look_up_in_tier(
        &self,
        local_start: Offset,
        target: TimestampLookupTarget,
        local: Option<FoundRecord>,
    ) -> Result<Option<FoundRecord>, ErrorCode> {
        let access = self.replication.tier_access().ok_or(ErrorCode::KafkaStorageError)?;
        let timeout_ms = access.config.load().broker().remote_list_offsets_request_timeout_ms.max(1) as u64;
        let search = async {
            loop {
                let best = local.filter(|_| target == TimestampLookupTarget::Largest);
                let outcome = self.search_tier(&access.tier, &access.metadata.image(), local_start, target, best).await;
                let failure = outcome.as_ref().err().map(TierError::to_string);
                access.tier.meters().note(TierOperation::Fetch, self.env.wall_ms(), failure);
                match outcome {
                    Err(TierError::Unavailable(_)) => self.env.sleep(RETRY_DELAY).await,
                    outcome => return outcome.map_err(|_| ErrorCode::KafkaStorageError),
                }
            }
        };
        self.env.timeout(Duration::from_millis(timeout_ms), search).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    async fn search_tier(
        &self,
        tier: &Tier,
        image: &ClusterImage,
        local_start: Offset,
        target: TimestampLookupTarget,
        mut best: Option<FoundRecord>,
    ) -> Result<Option<FoundRecord>, TierError> {
        let Some(remote) = image.tier.tiered(self.id) else { return Ok(best) };
        let indexes = indexes_of(&image.tier);
        let listed = remote.runs.as_slice();
        if target == TimestampLookupTarget::Largest {
            best = self.search_runs(tier.packs(), listed, remote.start..local_start, target, best).await?;
        }
        let Some(span) = indexes.span(self.id) else {
            return match target {
                TimestampLookupTarget::Largest => Ok(best),
                _ => self.search_runs(tier.packs(), listed, remote.start..local_start, target, best).await,
            };
        };
        // The span's timestamp bound locates the largest timestamp directly, unless that record was deleted.
        for bound in [span.max_timestamp, 0].into_iter().skip(usize::from(target != TimestampLookupTarget::Largest)) {
            let mut offset = remote.start;
            while offset < span.to.min(local_start)
                && let Some(least) = min_timestamp(target, best, offset).filter(|it| *it <= span.max_timestamp)
                && let query = (RunQuery { id: self.id, offset, since_ms: least.max(bound) })
                && let Some((_, runs)) = tier.indexes().locate(indexes, query).await?
            {
                best = self.search_runs(tier.packs(), &runs, remote.start..local_start, target, best).await?;
                offset = runs.last().map_or(span.to, |run| run.to);
            }
            if target == TimestampLookupTarget::Largest && best.is_some_and(|it| it.timestamp >= bound) {
                return Ok(best);
            }
        }
        self.search_runs(tier.packs(), listed, remote.start..local_start, target, best).await
    }

    /// The better of `best` and the target record in those `runs` that overlap `offsets`.
    async fn search_runs(
        &self,
        packs: &Packs,
        runs: &[Run],
        offsets: Range<Offset>,
        target: TimestampLookupTarget,
        mut best: Option<FoundRecord>,
    ) -> Result<Option<FoundRecord>, TierError> {
        let mut runs: Vec<&Run> = runs.iter().filter(|run| run.from < offsets.end && run.to > offsets.start).collect();
        if target == TimestampLookupTarget::Largest {
            runs.sort_by_key(|run| (std::cmp::Reverse(run.max_timestamp), run.from));
        }
        for run in runs {
            if let Some(least) = min_timestamp(target, best, run.from).filter(|least| *least <= run.max_timestamp) {
                best = max_by_timestamp(best, self.search_run(packs, run, offsets.start, target, least).await?);
            }
        }
        Ok(best)
    }

    /// The target record of a run, searching from `start`, if its timestamp is at least `least`.
    async fn search_run(
        &self,
        packs: &Packs,
        run: &Run,
        start: Offset,
        target: TimestampLookupTarget,
        least: WallMillis,
    ) -> Result<Option<FoundRecord>, TierError> {
        let head = Arc::new(packs.head(self.id, run).await?);
        let mut blocks: Vec<_> = head.blocks.iter().enumerate().filter(|(_, block)| block.to > start).collect();
        if target == TimestampLookupTarget::Largest {
            blocks.sort_by_key(|(index, block)| (std::cmp::Reverse(block.max_timestamp), *index));
        }
        let mut best: Option<FoundRecord> = None;
        for (index, block) in blocks {
            let is_beaten = |it: FoundRecord| {
                target != TimestampLookupTarget::Largest || (it.timestamp, block.to) > (block.max_timestamp, it.offset)
            };
            if block.max_timestamp < least || best.is_some_and(is_beaten) {
                continue;
            }
            let batches = packs.block(self.id, run, &head, index).await?;
            best = max_by_timestamp(best, self.env.blocking(move || search_batches(&batches, start, target)).await);
        }
        Ok(best)
    }
}

/// The timestamp that a record from `offset` on needs to be better than `best`; `None` if none can be.
fn min_timestamp(target: TimestampLookupTarget, best: Option<FoundRecord>, offset: Offset) -> Option<WallMillis> {
    match target {
        TimestampLookupTarget::AtOrAfter(time) => best.is_none().then_some(time),
        TimestampLookupTarget::Largest => {
            Some(best.map_or(0, |it| it.timestamp.saturating_add(i64::from(it.offset < offset))))
        }
    }
}

fn search_batches(batches: &[bytes::Bytes], start: Offset, target: TimestampLookupTarget) -> Option<FoundRecord> {
    let mut found = batches.iter().filter_map(|batch| {
        let header = BatchHeader::parse(batch).ok()?;
        let (offset, timestamp) = match target {
            TimestampLookupTarget::AtOrAfter(time) if header.max_timestamp < time => None,
            TimestampLookupTarget::AtOrAfter(time) => ottla_records::find_timestamp(batch, time, start).ok()?,
            TimestampLookupTarget::Largest => ottla_records::max_timestamp_record(batch, start).ok()?,
        }?;
        (timestamp >= 0).then_some(FoundRecord { offset, timestamp, epoch: header.leader_epoch })
    });
    match target {
        TimestampLookupTarget::AtOrAfter(_) => found.next(),
        TimestampLookupTarget::Largest => found.fold(None, |best, it| max_by_timestamp(best, Some(it))),
    }
}
