//! Skipping the records that no replica can read, at an operator's request.

use std::ops::Range;

use bytes::Bytes;

use super::copies::RepairPeers;
use super::job::{RepairJob, describe_offsets};
use crate::disk_health::SkipOutcome;
use crate::partition::repairing::LogRepair;
use ottla_base::ids::{BrokerId, Offset};
use ottla_records::BatchHeader;
use ottla_storage::log::repairing::DamagedExtent;

/// Skips what is left of every damaged extent. Only a leader does this; its followers then repair themselves from it.
pub(super) async fn skip_all(job: &mut RepairJob, brokers: &[BrokerId], others: &RepairPeers) -> SkipOutcome {
    let partition = job.repair.partition.clone();
    if partition.leader_epoch().is_none() && !job.unreadable().is_empty() {
        return Err("this broker is no longer the partition leader. Run the command again".into());
    }
    for part in &mut job.extents {
        for &broker in brokers {
            repair_extent_ends(&job.repair, part, broker, others).await?;
        }
    }
    let skipped = job.unreadable();
    while let Some((extent, live)) = job.extents.last() {
        job.repair.skip(extent).await?;
        let offsets = describe_offsets(std::slice::from_ref(live));
        tracing::warn!(
            ?partition,
            offsets,
            "skipped unreadable records as requested; these records are permanently lost"
        );
        job.extents.pop();
    }
    Ok(skipped)
}

/// Repairs the end and the beginning of an extent, as far as `broker` can read them. The damage on that broker may be
/// narrower.
async fn repair_extent_ends(
    repair: &LogRepair,
    (extent, live): &mut (DamagedExtent, Range<Offset>),
    broker: BrokerId,
    others: &RepairPeers,
) -> Result<(), String> {
    for is_end in [true, false] {
        // A binary search for the longest readable part. It begins with one offset, which usually fails.
        let mut readable = 0;
        let mut unreadable = live.end - live.start;
        let mut count = 1;
        let mut batches = Vec::new();
        while count < unreadable && count > readable {
            let part = if is_end { live.end - count..live.end } else { live.start..live.start + count };
            match others.copy(broker, repair.partition.id(), part).await {
                Ok(copy) => (readable, batches) = (count, copy),
                Err(_) => unreadable = count,
            }
            count = readable.midpoint(unreadable);
        }
        let header = |batch: Option<&Bytes>| BatchHeader::parse(batch?).ok();
        let cut = if is_end {
            header(batches.first()).map(|it| it.base_offset)
        } else {
            header(batches.last()).map(|it| it.next_offset())
        };
        let Some(cut) = cut.filter(|cut| (live.start + 1..live.end).contains(cut)) else { continue };
        let (front, back) = extent.split_at(cut);
        let (rescued, rest) = if is_end { (back, front) } else { (front, back) };
        if repair.replace(&rescued, batches).await? {
            *live = rest.offsets.start.max(live.start)..rest.offsets.end;
            *extent = rest;
        }
    }
    Ok(())
}
