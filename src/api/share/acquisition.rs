//! The records that a ShareFetch acquires, and the memory that its response holds for them.

use std::collections::BTreeMap;

use crate::context::Context;
use ottla_base::ids::TopicIdPartition;
use ottla_base::memory::{RecordMemory, Reservation};
use ottla_broker::share::{ShareFetch, ShareTarget, SharedReads, run_streamed};
use ottla_partitions::DeferredBatches;

#[derive(Default)]
pub(crate) struct AcquiredRecords {
    pub shared: SharedReads,
    /// The deferred batches, which are not included in `shared`.
    pub deferred: BTreeMap<TopicIdPartition, DeferredBatches>,
    pub memory: Option<Reservation>,
}

impl AcquiredRecords {
    /// The size of all batches.
    pub(crate) fn bytes(&self) -> usize {
        let held = self.shared.iter().filter_map(|(_, records)| records.as_ref().ok()).map(|records| records.bytes());
        held.chain(self.deferred.values().map(DeferredBatches::bytes)).sum()
    }
}

/// Acquires records. If the connection supports deferred records, the batches that do not fit in memory are deferred.
pub(crate) async fn acquire(ctx: &Context, fetch: &ShareFetch, targets: &[ShareTarget]) -> AcquiredRecords {
    let groups = &ctx.services.share_groups;
    if targets.is_empty() {
        return AcquiredRecords::default();
    }
    if !ctx.connection.sends_deferred_records {
        let (shared, memory) = fetch.run_reserved(groups, targets.to_vec()).await;
        return AcquiredRecords { shared, deferred: BTreeMap::new(), memory: Some(memory) };
    }
    let mut shared = run_streamed(fetch, groups, targets.to_vec()).await;
    let mut memory = RecordMemory::new(&ctx.services.env.memory().consumers);
    let mut deferred = BTreeMap::new();
    for (id, records) in &mut shared {
        if let Ok(records) = records
            && !memory.try_add(records.bytes())
            && let Some((_, Ok(hosted))) = targets.iter().find(|(target, _)| target == id)
            && let Some(batches) = DeferredBatches::of_subset(&hosted.partition, &records.batches)
        {
            deferred.insert(*id, batches);
            records.batches = Vec::new();
        }
    }
    AcquiredRecords { shared, deferred, memory: Some(memory.into_reservation()) }
}
