//! Reading from a partition: records, offsets and timestamps, for leaders and followers alike.
//!
//! Invariant: a read returns whole batches as they are stored, below the bound of its isolation level. What is in
//! memory is returned immediately. A read from disk holds no lock, and is repeated if the log has moved in the
//! meantime. It stops at the durable end, so it skips nothing that the engine has yet to write.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::{Core, MirrorMode, Partition};
use crate::active_producer::ActiveProducer;
use crate::changes::{ChangeWatch, ChangedPartitions};
use crate::waiters::FetchWait;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, WallMillis};
use ottla_base::sabotage;
use ottla_records::{BatchHeader, Erasures};
use ottla_storage::aborted::AbortedTransaction;
use ottla_storage::engine::SummarizedRange;
use ottla_storage::log::{
    Batches, ColdRead, FoundRecord, ReadFailure, TimestampLookup, has_retired_key, read_verified, record_tail_read,
};

/// Which records a reader may see (KIP-98 and Fetch's replica id).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
    /// Up to the log end: followers and the debugging consumer.
    LogEnd,
}

/// The offsets of a log that responses contain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogOffsets {
    pub log_start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
}

impl LogOffsets {
    /// The first offset that a reader of this isolation may not see.
    pub fn bound(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted if sabotage::on(sabotage::LastStableIgnored) => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
            Isolation::LogEnd => self.log_end,
        }
    }
}

/// What to read.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub from: Offset,
    pub bytes_max: usize,
    /// Return the first batch whole even if it is larger than `bytes_max`.
    pub at_least_one: bool,
    pub isolation: Isolation,
    /// The leader epoch the reader knows, -1 to skip the check (KIP-320).
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the last record the reader has, -1 to skip the check (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    /// Only the leader may serve the read (KIP-392).
    pub leader_only: bool,
}

impl ReadRequest {
    /// The same request for offsets only.
    pub fn without_records(self) -> ReadRequest {
        ReadRequest { bytes_max: 0, at_least_one: false, ..self }
    }
}

/// Where a follower's log diverges from this one: the largest epoch up to the follower's last epoch, and its end offset
/// in this log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Divergence {
    pub epoch: LeaderEpoch,
    pub end_offset: Offset,
}

/// What was read.
#[derive(Debug)]
pub struct Read {
    pub batches: Batches,
    pub offsets: LogOffsets,
    /// Aborted transactions among the records, each with its first offset; `None` unless [`Isolation::ReadCommitted`]
    /// was requested.
    pub aborted: Option<Vec<(ProducerId, Offset)>>,
    pub diverging: Option<Divergence>,
    /// The replica that a consumer should read from instead (KIP-392).
    pub preferred_replica: Option<BrokerId>,
}

impl Read {
    /// Offsets without records.
    pub fn empty(offsets: LogOffsets) -> Read {
        Read { batches: Vec::new(), offsets, aborted: None, diverging: None, preferred_replica: None }
    }

    /// Bytes of the records.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }

    /// True if this result must be sent to the reader even if it has no records.
    pub fn is_special(&self) -> bool {
        self.diverging.is_some() || self.preferred_replica.is_some()
    }
}

/// The client or the task for which an offset is looked up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OffsetReader {
    pub isolation: Isolation,
    /// The leader epoch that it knows, -1 to skip the check (KIP-320).
    pub leader_epoch: LeaderEpoch,
    /// False for a reader that compares replicas, which followers also respond to.
    pub leader_only: bool,
}

/// The part of a read that happens under the partition's lock.
pub(super) enum PlannedRead {
    Done(Read),
    /// Everything except the batches, which are on disk.
    OnDisk(Read, ColdRead),
    /// Everything except the batches, which are only in the tier.
    InTier(Read),
}

/// The record that a timestamp lookup searches for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimestampLookupTarget {
    AtOrAfter(WallMillis),
    Largest,
}

impl Partition {
    /// Start, stable, committed and end offsets; an error if this broker does not lead.
    pub fn offsets(&self) -> Result<LogOffsets, ErrorCode> {
        let core = self.core.lock();
        core.leading()?;
        core.offsets()
    }

    /// The log's offsets regardless of this replica's role; `None` without a log.
    pub fn offsets_if_any(&self) -> Option<LogOffsets> {
        self.core.lock().offsets().ok()
    }

    /// The offsets of a leader and its producers with an open transaction; `None` if every offset is stable, or this
    /// broker does not lead.
    pub fn open_transactions(&self) -> Option<(LogOffsets, Vec<ActiveProducer>)> {
        let core = self.core.lock();
        let log = core.log.as_ref().filter(|log| core.leading().is_ok() && log.first_unstable().is_some())?;
        let open = log.producers().iter().filter(|(_, producer)| producer.txn_first_offset.is_some());
        Some((core.offsets().ok()?, open.map(|(id, producer)| ActiveProducer::new(id, producer)).collect()))
    }

    /// Reads whole batches below the isolation level's bound. Batches that have not arrived from the tier yet are left
    /// out; watchers are woken when they arrive.
    pub async fn read(self: &Arc<Self>, ask: ReadRequest) -> Result<Read, ErrorCode> {
        if let Some(read) = self.read_now(&ask) {
            return read;
        }
        let partition = self.clone();
        Box::pin(self.read_disk(move || partition.read_blocking(&ask))).await?
    }

    /// The read plan, and the erasures that the log has yet to apply.
    fn plan_read(&self, ask: &ReadRequest) -> Result<(PlannedRead, Erasures), ErrorCode> {
        let mut core = self.core.lock();
        core.check_epoch(ask.leader_epoch, ask.leader_only)?;
        if core.is_suspended() && !compares_replicas(ask) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if core.missing_job > 0 {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let may_miss_aborts = ask.isolation == Isolation::ReadCommitted && core.moving.is_replacing();
        let planned = match core.plan_read(ask)? {
            PlannedRead::OnDisk(read, _) if ask.from >= core.durable_end || may_miss_aborts => {
                core.waiters.get_or_insert_default().has_read_behind_disk = true;
                PlannedRead::Done(read)
            }
            // No batch would fit.
            PlannedRead::OnDisk(read, _) if ask.bytes_max < ottla_records::HEADER_BYTES && !ask.at_least_one => {
                PlannedRead::Done(read)
            }
            planned => planned,
        };
        Ok((planned, core.hidden()))
    }

    /// Reads from memory; `None` if the disk is needed, or if erased records have to be removed.
    pub fn read_now(&self, ask: &ReadRequest) -> Option<Result<Read, ErrorCode>> {
        let found = match self.plan_read(ask) {
            Ok((PlannedRead::OnDisk(..), _)) => return None,
            Ok((PlannedRead::InTier(read), _)) => self.read_tier(read, ask),
            Ok((PlannedRead::Done(read), hidden)) => Ok((read, hidden)),
            Err(code) => Err(code),
        };
        match found {
            Ok((read, hidden)) if read.batches.iter().any(|batch| hidden.may_change(batch)) => None,
            found => Some(found.map(|(read, _)| read)),
        }
    }

    /// Reads from memory or from disk. Blocking.
    pub fn read_blocking(&self, ask: &ReadRequest) -> Result<Read, ErrorCode> {
        let (read, hidden) = self.read_stored(ask)?;
        self.filtered(read, &hidden)
    }

    /// Finds batches that are on disk as ranges of files. `None` if they have to be read with
    /// [`Partition::read_blocking`]. Blocking.
    pub(crate) fn read_ranges(
        &self,
        ask: &ReadRequest,
        valid_for: Duration,
        is_memory_low: bool,
    ) -> Option<(Read, Vec<SummarizedRange>)> {
        let local_start = self.local_start_if_tiered();
        let (PlannedRead::OnDisk(read, work), hidden) = self.plan_read(ask).ok()? else { return None };
        let found = (hidden.is_empty() || hidden.end() <= ask.from)
            .then(|| read_verified(&work, valid_for, read.aborted.is_some(), is_memory_low))?
            .filter(|found| hidden.is_empty() || hidden.end() <= found.ranges[0].0.base_offset)?;
        // If the offset was deleted from the local disk in the meantime, the read may have skipped it.
        let has_left = self.local_start_if_tiered() > local_start.max(ask.from);
        let aborted = read.aborted.as_ref().map(|_| first_offsets(&found.aborted));
        (!has_left).then_some((Read { aborted, ..read }, found.ranges))
    }

    /// The batches as they are stored, and the erasures that must still be applied to them.
    fn read_stored(&self, ask: &ReadRequest) -> Result<(Read, Erasures), ErrorCode> {
        loop {
            let directory = self.directory();
            let local_start = self.local_start_if_tiered();
            let (planned, hidden) = self.plan_read(ask)?;
            match planned {
                PlannedRead::Done(read) => return Ok((read, hidden)),
                PlannedRead::InTier(read) => return self.read_tier(read, ask),
                PlannedRead::OnDisk(read, work) => {
                    let found = match read.aborted {
                        Some(_) => {
                            work.run_committed().map(|(batches, aborted)| (batches, Some(first_offsets(&aborted))))
                        }
                        None => work.run().map(|batches| (batches, None)),
                    };
                    let (batches, aborted) = found.map_err(|failure| {
                        let code = self.unreadable(&failure, ask.from..ask.from + 1);
                        if compares_replicas(ask) { failure.code() } else { code }
                    })?;
                    // An empty result may mean that the log has moved and was deleted from this directory. Also, if the
                    // offset was deleted from the local disk in the meantime, the read may have skipped it.
                    let has_left = self.local_start_if_tiered() > local_start.max(ask.from);
                    if (!batches.is_empty() || self.directory() == directory) && !has_left {
                        return Ok((Read { batches, aborted, ..read }, hidden));
                    }
                }
            }
        }
    }

    /// Reports a failed read of `offsets` and returns the error for the client: a retriable one while another replica
    /// may be able to repair them.
    pub(super) fn unreadable(&self, failure: &ReadFailure, offsets: Range<Offset>) -> ErrorCode {
        if matches!(failure, ReadFailure::Corrupt(_)) {
            self.meters.corrupt_reads.fetch_add(1, Ordering::Relaxed);
        }
        tracing::error!(partition = %self.name(), %failure, "cannot read partition log from disk");
        let may_be_repaired = !has_retired_key(failure) && self.replication.health.mark_suspect(self.id, offsets);
        if may_be_repaired && self.core.lock().has_other_replicas() {
            ErrorCode::NotLeaderOrFollower
        } else {
            failure.code()
        }
    }

    /// Bytes that a read would return now, at most `bytes_max`; 0 if it would fail.
    pub fn readable_bytes(&self, from: Offset, bytes_max: usize, isolation: Isolation) -> usize {
        let core = self.core.lock();
        match (core.offsets(), &core.log) {
            (Ok(offsets), Some(log)) => log.readable_bytes(from, offsets.bound(isolation), bytes_max),
            _ => 0,
        }
    }

    /// True if this replica serves readers: as leader, or as follower if that is allowed.
    pub fn serves(&self, leader_only: bool) -> bool {
        self.core.lock().check_epoch(-1, leader_only).is_ok()
    }

    /// Wakes `wait` once, when the high watermark, the log start or the role changes next.
    pub fn watch(&self, wait: &Arc<FetchWait>) {
        self.core.lock().waiters.get_or_insert_default().fetches.register(wait);
    }

    /// Like `watch`, but also wakes on the next append. For fetches that read up to the log end.
    pub fn watch_end(&self, wait: &Arc<FetchWait>) {
        self.core.lock().waiters.get_or_insert_default().end_fetches.register(wait);
    }

    /// Adds `number` to the list of a fetch session once, on the next change that matters at this isolation level: a
    /// change of the high watermark, the log start offset, the role or the ISR, or a truncation. For reads up to the
    /// log end, an append also counts.
    pub fn watch_for(&self, list: &Arc<ChangedPartitions>, number: u64, isolation: Isolation) -> Arc<ChangeWatch> {
        let mut core = self.core.lock();
        core.record_idle_fetches();
        let log_end = core.log.as_ref().map_or(Offset::MAX, |log| log.log_end());
        let waiters = core.waiters.get_or_insert_default();
        let watches = if isolation == Isolation::LogEnd { &mut waiters.end_sessions } else { &mut waiters.sessions };
        watches.add(list, number, log_end)
    }

    /// True if a follower that ends at `end` and knows these offsets has yet to learn of newer ones. A high watermark
    /// beyond its own end is of no use to it.
    pub fn has_news_for(&self, end: Offset, high_watermark: Offset, log_start: Offset) -> bool {
        let core = self.core.lock();
        let changes =
            |offsets: LogOffsets| offsets.high_watermark.min(end) > high_watermark || core.durable_start > log_start;
        core.offsets().is_ok_and(changes)
    }

    /// Start, stable, committed and end offsets, if this replica may serve them to `reader`.
    pub fn offsets_for(&self, reader: OffsetReader) -> Result<LogOffsets, ErrorCode> {
        let core = self.core.lock();
        core.check_epoch(reader.leader_epoch, reader.leader_only)?;
        if core.awaits_manifest() && reader.leader_only && reader.isolation != Isolation::LogEnd {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        core.offsets()
    }

    /// The first record with a timestamp of at least `target`, below the isolation's bound.
    pub async fn offset_for_timestamp(
        &self,
        target: WallMillis,
        reader: OffsetReader,
    ) -> Result<Option<FoundRecord>, ErrorCode> {
        self.look_up(reader, TimestampLookupTarget::AtOrAfter(target)).await
    }

    /// The first record with the largest timestamp (KIP-734).
    pub async fn offset_of_max_timestamp(&self, reader: OffsetReader) -> Result<Option<FoundRecord>, ErrorCode> {
        self.look_up(reader, TimestampLookupTarget::Largest).await
    }

    async fn look_up(
        &self,
        reader: OffsetReader,
        target: TimestampLookupTarget,
    ) -> Result<Option<FoundRecord>, ErrorCode> {
        loop {
            let directory = self.directory();
            let (lookup, up_to, local_start, needs_tier) = {
                let core = self.core.lock();
                core.check_epoch(reader.leader_epoch, reader.leader_only)?;
                let up_to = core.offsets()?.bound(reader.isolation);
                let log = core.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?;
                let local_start = core.local_start();
                if core.awaits_manifest() {
                    return Err(ErrorCode::OffsetNotAvailable);
                }
                (log.timestamps(up_to), up_to, local_start, core.remote().is_some_and(|it| it.start < local_start))
            };
            // The lookup reads the disk only.
            self.synced(up_to).await?;
            let look = move |lookup: TimestampLookup| match target {
                TimestampLookupTarget::AtOrAfter(time) => lookup.at_or_after(time),
                TimestampLookupTarget::Largest => lookup.largest(),
            };
            let found = self.read_disk(move || look(lookup)).await?;
            // If the log has moved meanwhile, it may have been deleted in the directory of this lookup.
            if self.directory() != directory || self.local_start_if_tiered() > local_start {
                continue;
            }
            let local = found.map_err(|failure| self.unreadable(&failure, 0..Offset::MAX))?;
            if !needs_tier {
                return Ok(local);
            }
            let tiered = Box::pin(self.look_up_in_tier(local_start, target, local)).await?;
            let tiered = tiered.filter(|it| it.offset < up_to);
            return Ok(if target == TimestampLookupTarget::Largest {
                max_by_timestamp(tiered, local)
            } else {
                tiered.or(local)
            });
        }
    }

    /// The leader epoch of an offset, as ListOffsets returns it; -1 if it is not known.
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let core = self.core.lock();
        let local = core.log.as_ref().and_then(|log| log.epochs().epoch_of(offset));
        local.or_else(|| core.epoch_in_tier(offset)).unwrap_or(-1)
    }

    /// The largest known epoch up to `epoch` and where it ends (OffsetForLeaderEpoch); (-1, -1) if unknown.
    pub fn offset_for_epoch(
        &self,
        epoch: LeaderEpoch,
        current: LeaderEpoch,
    ) -> Result<(LeaderEpoch, Offset), ErrorCode> {
        let core = self.core.lock();
        core.check_epoch(current, true)?;
        if core.awaits_manifest() {
            // A consumer would mistake the old log end offset for a truncation.
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let log = core.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        // A mirror's own epoch is in no log. Neither is an epoch of its source in which nothing has been written yet.
        let is_beyond = log.epochs().latest() < Some(epoch) && core.leading().is_ok_and(|own| epoch <= own);
        if core.mirror != MirrorMode::Off && epoch >= 0 && is_beyond {
            return Ok((epoch, log.log_end()));
        }
        Ok(core.end_of_epoch(log, epoch))
    }
}

/// True for the debugging consumer, and for the repair of another replica.
fn compares_replicas(ask: &ReadRequest) -> bool {
    ask.isolation == Isolation::LogEnd && !ask.leader_only
}

/// The producer and the first offset of each transaction.
fn first_offsets(aborted: &[AbortedTransaction]) -> Vec<(ProducerId, Offset)> {
    if sabotage::on(sabotage::AbortedUnlisted) {
        return Vec::new();
    }
    aborted.iter().map(|transaction| (transaction.producer_id, transaction.first_offset)).collect()
}

impl Core {
    pub(super) fn plan_read(&self, ask: &ReadRequest) -> Result<PlannedRead, ErrorCode> {
        let mut offsets = self.offsets()?;
        let log_start = offsets.log_start;
        // Any replica serves the debugging consumer.
        let is_follower = ask.isolation == Isolation::LogEnd && ask.leader_only;
        if is_follower {
            // Followers keep on their disks what the leader keeps on its own.
            offsets.log_start = self.durable_start;
        }
        let log = self.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let is_local = ask.from >= self.local_start() && ask.from <= offsets.log_end;
        if self.awaits_manifest() && !is_follower && !is_local {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let aborted = (ask.isolation == Isolation::ReadCommitted).then(Vec::new);
        let read = Read { aborted, ..Read::empty(offsets) };
        // The leader of a mirror begins no epoch, so it has none while its log is empty.
        let is_blank = self.mirror != MirrorMode::Off && log.epochs().latest().is_none() && ask.from == offsets.log_end;
        // Checked before the offset: a follower whose log is longer than this one must learn where they diverge.
        if ask.last_fetched_epoch >= 0 && !is_blank && !sabotage::on(sabotage::DivergenceIgnored) {
            // A follower may have led this topic in a later epoch than the log has, before it became a mirror.
            let newest = log.epochs().latest().filter(|_| is_follower && self.mirror != MirrorMode::Off);
            let known = newest.map_or(ask.last_fetched_epoch, |newest| newest.min(ask.last_fetched_epoch));
            let (epoch, end_offset) = self.end_of_epoch(log, known);
            if epoch < 0 || end_offset < 0 {
                return Err(ErrorCode::OffsetOutOfRange);
            }
            if epoch < ask.last_fetched_epoch || end_offset < ask.from {
                let diverging = Some(Divergence { epoch, end_offset });
                return Ok(PlannedRead::Done(Read { diverging, ..read }));
            }
        }
        if ask.from < log_start || ask.from > offsets.log_end {
            // A follower may learn of a new local log start offset before it learns of the upload.
            let may_be_tiered = self.tier.is_some() && self.remote().is_none() && self.leading().is_err();
            return Err(if may_be_tiered { ErrorCode::OffsetNotAvailable } else { ErrorCode::OffsetOutOfRange });
        }
        let from = ask.from.max(log.log_start());
        match self.remote() {
            None if ask.from < from => return Err(ErrorCode::OffsetNotAvailable), // A crash may still bring it back.
            Some(_) if is_follower && ask.from < self.local_start() => {
                return Err(ErrorCode::OffsetMovedToTieredStorage);
            }
            Some(remote) if (remote.start..remote.end.min(self.local_start())).contains(&ask.from) => {
                return Ok(PlannedRead::InTier(read));
            }
            Some(_) if ask.from < from && self.leading().is_err() => return Err(ErrorCode::OffsetNotAvailable),
            Some(remote) if (remote.end..from).contains(&ask.from) => return Err(ErrorCode::KafkaStorageError),
            _ => {}
        }
        let bound = offsets.bound(ask.isolation);
        let durable = self.durable_end;
        let read_to = |up_to| log.read(from, up_to, ask.bytes_max, ask.at_least_one);
        let passes_disk = from < durable && durable < bound;
        match read_to(bound).or_else(|work| if passes_disk { read_to(durable) } else { Err(work) }) {
            Ok(batches) => {
                if ask.isolation != Isolation::LogEnd && !batches.is_empty() {
                    record_tail_read(log, batches.iter().map(Bytes::len).sum());
                }
                let last =
                    batches.last().filter(|_| read.aborted.is_some()).and_then(|last| BatchHeader::parse(last).ok());
                let aborted = last.map(|last| first_offsets(&log.aborted(from, last.next_offset())));
                Ok(PlannedRead::Done(Read { batches, aborted: aborted.or(read.aborted), ..read }))
            }
            Err(work) => Ok(PlannedRead::OnDisk(read, work)),
        }
    }

    pub(super) fn offsets(&self) -> Result<LogOffsets, ErrorCode> {
        let log = self.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let high_watermark = self.high_watermark;
        let last_stable = log.first_unstable().map_or(high_watermark, |first| first.min(high_watermark));
        Ok(LogOffsets { log_start: self.log_start(), last_stable, high_watermark, log_end: log.log_end() })
    }
}

/// The record with the larger timestamp; on a tie, the one with the lower offset.
pub(super) fn max_by_timestamp(one: Option<FoundRecord>, other: Option<FoundRecord>) -> Option<FoundRecord> {
    one.into_iter().chain(other).max_by_key(|it| (it.timestamp, std::cmp::Reverse(it.offset)))
}
