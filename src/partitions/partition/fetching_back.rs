//! Fetching the tier back onto the disk of a replica (`ottla.tier.fetch.back`), from the newest block to the oldest.
//!
//! Invariants: a block is added only right before the local start, in one write. A follower goes no further back than
//! its leader, whose local start it follows.

use std::sync::Arc;

use super::disk_write::DiskWrite;
use super::{Partition, Role};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_metadata::tier::Run;
use ottla_packs::RunHead;
use ottla_storage::aborted::AbortedTransaction;
use ottla_storage::log::{Batches, EarlierBatches};

impl Partition {
    /// The run with the next records to fetch back, and the local start, before which they go.
    pub fn next_to_fetch_back(&self) -> Option<(Run, Offset)> {
        let core = self.settings.load().ottla_tier_fetch_back.then(|| self.core.lock())?;
        let (remote, local_start) = (core.remote()?, core.log.as_ref()?.log_start());
        let floor = match core.role {
            Role::Leading(_) => remote.start,
            Role::Following(_) => core.tier.as_ref()?.leader_start?.max(remote.start),
            Role::Offline(_) => return None,
        };
        let run = remote.runs.get(remote.index_of(local_start - 1)).filter(|_| local_start > floor)?;
        Some((*run, local_start))
    }

    /// Puts `batches` of `run`, which stand for `from..to`, before the local log, which starts at `to`. The orders
    /// up to `order` were applied to them.
    pub async fn prepend(
        self: &Arc<Self>,
        (run, head): (&Run, &RunHead),
        (from, to): (Offset, Offset),
        batches: Batches,
        order: u32,
    ) -> Result<(), ErrorCode> {
        let (plan, version) = {
            let core = self.core.lock();
            (core.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?.plan_prepending(), core.log_version)
        };
        self.all_synced().await?;
        let measured = self.env.blocking(move || plan.measure()).await.map_err(|_| ErrorCode::KafkaStorageError)?;
        let earlier =
            EarlierBatches { from, to, batches, aborted: aborted_of(run, head, from..to), now_ms: run.max_timestamp };
        let (done, write) = DiskWrite::new();
        {
            let mut core = self.core.lock();
            // The pass of a newer order may be over by now.
            let is_clean =
                self.replication.tier_access().is_some_and(|it| it.metadata.image().orders.latest() == order);
            let is_still = is_clean && core.log_version == version && core.durable_start == to && core.moving.is_over();
            let log = core.log.as_mut().filter(|_| is_still).ok_or(ErrorCode::OffsetNotAvailable)?;
            log.prepend(measured, earlier, done)?;
            core.log_version += 1;
        }
        if !write.succeeded().await {
            return Err(ErrorCode::KafkaStorageError);
        }
        let mut core = self.core.lock();
        if core.log.as_ref().is_some_and(|log| log.log_start() == from) {
            core.durable_start = from;
            core.wake_fetches();
        }
        Ok(())
    }
}

/// The aborted transactions of a run that overlap `range`, as rows of a log.
fn aborted_of(run: &Run, head: &RunHead, range: std::ops::Range<Offset>) -> Vec<AbortedTransaction> {
    let overlapping = head.aborted.iter().filter(|it| it.first_offset < range.end && it.last_offset >= range.start);
    let row = |it: &ottla_packs::AbortedRange| {
        // The list is sorted by first offset, and knows nothing of transactions that begin behind the run.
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
