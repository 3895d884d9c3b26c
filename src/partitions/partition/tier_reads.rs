//! Reading the part of a partition that is only in the tier: records, and offsets by timestamp.
//!
//! Invariant: a bucket that is slow, away or damaged gives no records or a retriable error, and never an offset out of
//! range, at which a consumer would skip.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::Partition;
use super::reading::{Isolation, Read, ReadRequest, TimeTarget, later_in_time};
use crate::waiters::FetchWait;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, WallMillis};
use ottla_base::sabotage;
use ottla_metadata::tier::{RemoteLog, Run};
use ottla_packs::{Packs, TierError, TierRead, TierReading, TierWork};
use ottla_records::{BatchHeader, Erasures};
use ottla_storage::log::FoundRecord;

const RETRY_DELAY: Duration = Duration::from_millis(200);

impl Partition {
    /// Adds to `read` what the tier has in memory for `ask`, and gives the erasures that must still be applied to it.
    pub(super) fn read_tier(
        &self,
        read: Read,
        remote: &RemoteLog,
        ask: &ReadRequest,
    ) -> Result<(Read, Erasures), ErrorCode> {
        let access = self.replication.tier_access().ok_or(ErrorCode::KafkaStorageError)?;
        let (now_ms, quota) = (self.env.wall_ms() as u64, &access.fetch_quota);
        quota.set_rate(access.config.load().broker().remote_log_manager_fetch_max_bytes_per_second);
        if quota.is_exceeded(now_ms) || (ask.bytes_max == 0 && !ask.at_least_one) {
            return Ok((read, Erasures::default()));
        }
        let found = match self.ask_tier(remote, ask, read.offsets.bound(ask.isolation)) {
            TierRead::Ready(found) => found,
            TierRead::Pending if sabotage::on(sabotage::TierAwayIsOutOfRange) => {
                return Err(ErrorCode::OffsetOutOfRange);
            }
            TierRead::Pending => return Ok((read, Erasures::default())),
            TierRead::Unreadable => return Err(ErrorCode::KafkaStorageError),
        };
        let aborted = found.aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset));
        let read = Read { batches: found.batches, aborted: read.aborted.map(|_| aborted.collect()), ..read };
        quota.record(read.bytes() as u64, now_ms);
        let erasures = access.metadata.image().orders.erasures(self.id.topic, self.id.partition, found.order);
        Ok((read, if erasures.end() > ask.from { erasures } else { Erasures::default() }))
    }

    /// Waits until the batch with `from` has come from the bucket, for `remote.fetch.max.wait.ms` at most, unless the
    /// reader would wait so long anyway.
    pub(crate) async fn wait_for_tier(&self, from: Offset, waits_anyway: Duration) {
        let Some(access) = self.replication.tier_access() else { return };
        let wait_max = Duration::from_millis(access.config.load().broker().remote_fetch_max_wait_ms.max(0) as u64);
        if wait_max <= waits_anyway || !self.is_on_its_way(from) {
            return;
        }
        let wait = FetchWait::new();
        let arrived = async {
            loop {
                self.watch(&wait);
                if !self.is_on_its_way(from) {
                    return;
                }
                wait.news().await;
            }
        };
        self.env.timeout(wait_max, arrived).await;
    }

    /// As [`Partition::read`], but waits for the tier, as long as this broker leads and the bucket is away.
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

    /// Where the log on the disk starts; -1 on a broker without a tier, whose readers need not know.
    pub(super) fn local_start_if_tiered(&self) -> Offset {
        self.replication.tier().and_then(|_| Some(self.core.lock().log.as_ref()?.log_start())).unwrap_or(-1)
    }

    /// True if the record at `offset` is in the tier and not on the disk.
    pub fn is_only_in_tier(&self, offset: Offset) -> bool {
        self.replication.tier().is_some() && self.remote_with(offset).is_some()
    }

    fn is_on_its_way(&self, from: Offset) -> bool {
        let Some(remote) = self.remote_with(from) else { return false };
        let ask = ReadRequest {
            from,
            bytes_max: 0,
            at_least_one: false,
            isolation: Isolation::ReadUncommitted,
            leader_epoch: -1,
            last_fetched_epoch: -1,
            leader_only: false,
        };
        matches!(self.ask_tier(&remote, &ask, remote.end), TierRead::Pending)
    }

    /// The partition's part of the manifest, if `offset` is there and not on the disk.
    fn remote_with(&self, offset: Offset) -> Option<RemoteLog> {
        let core = self.core.lock();
        let local_start = core.local_start();
        core.remote().filter(|remote| (remote.start..remote.end.min(local_start)).contains(&offset)).cloned()
    }

    fn ask_tier(&self, log: &RemoteLog, ask: &ReadRequest, up_to: Offset) -> TierRead {
        let Some(access) = self.replication.tier_access() else { return TierRead::Unreadable };
        let partition = self.core.lock().tier.as_ref().map_or_else(Weak::new, |state| state.partition.clone());
        let wake = Arc::new(move || partition.upgrade().iter().for_each(|it| it.core.lock().wake_fetches()));
        let ReadRequest { from, bytes_max, at_least_one, .. } = *ask;
        access.tier.read(&TierReading { id: self.id, log, from, up_to, bytes_max, at_least_one, wake })
    }

    /// Looks a record up in the runs of `remote` that begin below `local_start`. It may find one behind that offset.
    /// For the largest timestamp it reads only the runs that can beat the `local` record.
    pub(super) async fn look_up_in_tier(
        &self,
        (remote, local_start): (&RemoteLog, Offset),
        target: TimeTarget,
        local: Option<FoundRecord>,
    ) -> Result<Option<FoundRecord>, ErrorCode> {
        let access = self.replication.tier_access().ok_or(ErrorCode::KafkaStorageError)?;
        let timeout_ms = access.config.load().broker().remote_list_offsets_request_timeout_ms.max(1) as u64;
        let mut runs: Vec<&Run> = remote.runs.iter().take_while(|run| run.from < local_start).collect();
        if target == TimeTarget::Largest {
            runs.sort_by_key(|run| (std::cmp::Reverse(run.max_timestamp), run.from));
        }
        let search = async {
            let mut best = local.filter(|_| target == TimeTarget::Largest);
            for run in runs {
                let least = match (target, best) {
                    (TimeTarget::AtOrAfter(_), Some(_)) => break,
                    (TimeTarget::AtOrAfter(time), None) => time,
                    (TimeTarget::Largest, _) => {
                        best.map_or(0, |it| it.timestamp.saturating_add(i64::from(it.offset < run.from)))
                    }
                };
                if run.max_timestamp < least {
                    continue;
                }
                loop {
                    let outcome = self.search_run(access.tier.packs(), run, remote.start, (target, least)).await;
                    let failure = outcome.as_ref().err().map(TierError::to_string);
                    access.tier.meters().note(TierWork::Fetch, self.env.wall_ms(), failure);
                    match outcome {
                        Ok(found) => {
                            best = later_in_time(best, found);
                            break;
                        }
                        Err(TierError::Unavailable(_)) => self.env.sleep(RETRY_DELAY).await,
                        Err(_) => return Err(ErrorCode::KafkaStorageError),
                    }
                }
            }
            Ok(best)
        };
        self.env.timeout(Duration::from_millis(timeout_ms), search).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    /// The wanted record of a run among those from `start` on, if its timestamp is at `least` this.
    async fn search_run(
        &self,
        packs: &Packs,
        run: &Run,
        start: Offset,
        (target, least): (TimeTarget, WallMillis),
    ) -> Result<Option<FoundRecord>, TierError> {
        let head = Arc::new(packs.head(self.id, run).await?);
        let mut blocks: Vec<_> = head.blocks.iter().enumerate().filter(|(_, block)| block.to > start).collect();
        if target == TimeTarget::Largest {
            blocks.sort_by_key(|(index, block)| (std::cmp::Reverse(block.max_timestamp), *index));
        }
        let mut best: Option<FoundRecord> = None;
        for (index, block) in blocks {
            let is_beaten = |it: FoundRecord| {
                target != TimeTarget::Largest || (it.timestamp, block.to) > (block.max_timestamp, it.offset)
            };
            if block.max_timestamp < least || best.is_some_and(is_beaten) {
                continue;
            }
            let batches = packs.block(self.id, run, &head, index).await?;
            best = later_in_time(best, self.env.blocking(move || search_batches(&batches, start, target)).await);
        }
        Ok(best)
    }
}

fn search_batches(batches: &[bytes::Bytes], start: Offset, target: TimeTarget) -> Option<FoundRecord> {
    let mut found = batches.iter().filter_map(|batch| {
        let header = BatchHeader::parse(batch).ok()?;
        let (offset, timestamp) = match target {
            TimeTarget::AtOrAfter(time) if header.max_timestamp < time => None,
            TimeTarget::AtOrAfter(time) => ottla_records::find_timestamp(batch, time, start).ok()?,
            TimeTarget::Largest => ottla_records::max_timestamp_record(batch, start).ok()?,
        }?;
        (timestamp >= 0).then_some(FoundRecord { offset, timestamp, epoch: header.leader_epoch })
    });
    match target {
        TimeTarget::AtOrAfter(_) => found.next(),
        TimeTarget::Largest => found.fold(None, |best, it| later_in_time(best, Some(it))),
    }
}
