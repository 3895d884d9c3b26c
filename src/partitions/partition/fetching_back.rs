//! Fetches tiered records back onto the disk of a replica (`ottla.tier.fetch.back`), from the newest block to the
//! oldest.
//!
//! Invariants: a block is added only immediately before the local log start offset, in one write. A follower goes no
//! further back than its leader, whose local log start offset it follows.

use std::sync::Arc;

use super::disk_write::DiskWrite;
use super::log_work::LogWork;
use super::{Partition, Role};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_metadata::tier::Run;
use ottla_records::BatchHeader;
use ottla_storage::aborted::AbortedTransaction;
use ottla_storage::engine::StorageFailure;
use ottla_storage::log::prepending::EarlierBatches;
use ottla_storage::log::{Batches, PartitionLog};
use ottla_tier_format::{AbortedRange, RunHeader};

/// The offset immediately before the local log start offset, if it should be fetched back.
pub fn next_offset_to_fetch_back(partition: &Partition) -> Option<Offset> {
    let core = partition.settings.load().ottla_tier_fetch_back.then(|| partition.core.lock())?;
    let remote = core.remote()?;
    let local_start = core.log.as_ref()?.log_start();
    let floor = match core.role {
        Role::Leading(_) => remote.start,
        Role::Following(_) => core.tier.as_ref()?.leader_start?.max(remote.start),
        Role::Offline(_) => return None,
    };
    Some(local_start - 1).filter(|offset| (floor..remote.end).contains(offset))
}

impl Partition {
    /// The run that holds the next records to fetch back (unless it is listed in an index), and the local log start
    /// offset.
    pub fn next_to_fetch_back(&self) -> Option<(Run, Offset)> {
        let offset = next_offset_to_fetch_back(self)?;
        let core = self.core.lock();
        let remote = core.remote()?;
        Some((*remote.runs.get(remote.index_of(offset)).filter(|run| run.from <= offset)?, offset + 1))
    }

    /// Prepends `batches` of `run`, which cover `from..to`, to the local log, which starts at `to`. The jobs up to
    /// `job` have been applied to them.
    pub async fn prepend(
        self: &Arc<Self>,
        (run, head): (&Run, &RunHeader),
        (from, to): (Offset, Offset),
        mut batches: Batches,
        job: u32,
    ) -> Result<(), ErrorCode> {
        let mut aborted = aborted_of(run, head, from..to);
        let (plan, version) = {
            let core = self.core.lock();
            let log = core.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?;
            let may_come = log.log_end()..if core.leading().is_ok() { 0 } else { core.leader_high_watermark };
            if aborted.iter().any(|it| may_come.contains(&it.last_offset)) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            (log.plan_prepending(), core.log_version)
        };
        self.all_synced().await?;
        let later: Vec<_> = aborted.extract_if(.., |it| it.last_offset >= to).collect();
        let measure = move || Ok::<_, StorageFailure>((plan.split_by_marker(later)?, plan.measure()?));
        let ((ended, torn), measured) = self.env.blocking(measure).await.map_err(|_| ErrorCode::KafkaStorageError)?;
        // A restore or an unclean election has lost the markers of these transactions. Without a marker, consumers
        // would also skip what the producer has committed since, so these aborted records are not fetched back.
        let is_torn = |header: BatchHeader| {
            torn.iter().any(|it| it.producer_id == header.producer_id && it.first_offset < header.next_offset())
        };
        batches.retain(|batch| !BatchHeader::parse(batch).is_ok_and(is_torn));
        aborted.extend(ended);
        let earlier = EarlierBatches { from, to, epoch: run.epoch, batches, aborted, now_ms: run.max_timestamp };
        let (done, write) = DiskWrite::new();
        {
            let mut core = self.core.lock();
            // The pass of a newer job may have completed by now.
            let is_clean = self.replication.tier_access().is_some_and(|it| it.metadata.image().orders.latest() == job);
            let is_still = is_clean
                && core.log_version == version
                && core.durable_start == to
                && core.may_run(LogWork::TierFetchBack);
            let log = core.log.as_mut().filter(|_| is_still).ok_or(ErrorCode::OffsetNotAvailable)?;
            log.prepend(measured, earlier, done)?;
            core.interrupt_work();
        }
        if !write.succeeded().await {
            return Err(ErrorCode::KafkaStorageError);
        }
        let mut core = self.core.lock();
        core.durable_start = core.log.as_ref().map_or(to, PartitionLog::log_start).min(core.durable_start);
        core.wake_fetches();
        Ok(())
    }
}

/// The aborted transactions of a run that overlap `range`, as rows of a log.
fn aborted_of(run: &Run, head: &RunHeader, range: std::ops::Range<Offset>) -> Vec<AbortedTransaction> {
    let overlapping = head.aborted.iter().filter(|it| it.first_offset < range.end && it.last_offset >= range.start);
    let row = |it: &AbortedRange| {
        // The list is sorted by first offset, and does not include transactions that begin after the run.
        let still_open = head.aborted.iter().find(|other| other.last_offset > it.last_offset);
        let stable = still_open.map_or(run.to, |other| other.first_offset).min(it.last_offset + 1);
        AbortedTransaction {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
            last_offset: it.last_offset,
            last_stable_offset: stable,
        }
    };
    overlapping.map(row).collect()
}
