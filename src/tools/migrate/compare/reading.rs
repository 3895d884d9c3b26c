//! Drives the walks of many partitions by fetching from both sides in rounds.
//!
//! Invariants: at most [`PARTITIONS_AT_ONCE`] walks hold batches. They start in name order, which is also the order in
//! which a leader fills its response. A batch above the fetch limit therefore eventually comes first, and is sent
//! whole.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join;

use super::partition::PartitionComparison;
use super::report::{ComparedSide, ComparisonReport};
use crate::migrate::inventory::extents;
use ottla_client::{ClientError, FetchedBatches, IsolationLevel, KafkaClient, PartitionName, RetryPolicy};

const PARTITIONS_AT_ONCE: usize = 32;
/// The bytes requested from one side per round, across all partitions.
const ROUND_BYTES: i32 = 32 << 20;
const PARTITION_BYTES_MAX: i32 = 8 << 20;
/// After this many rounds in which a broker timed out, no more partitions are started.
const TIMEOUTS_MAX: usize = 3;

type FetchOutcomes = BTreeMap<PartitionName, Result<Option<FetchedBatches>, ClientError>>;

/// The progress of a record comparison.
#[derive(Clone, Copy, Debug)]
pub struct ComparisonProgress {
    pub offsets: u64,
    pub offsets_left: u64,
    pub partitions_left: usize,
}

/// Runs all `walks`, which must be sorted by name, to completion.
pub(super) async fn run_comparisons(
    clients: [&KafkaClient; 2],
    walks: Vec<PartitionComparison>,
    progress: &mut dyn FnMut(ComparisonProgress),
) -> ComparisonReport {
    let offsets = walks.iter().map(PartitionComparison::offsets_left).fold(0, u64::saturating_add);
    let mut waiting = walks.into_iter();
    let mut waiting_offsets = offsets;
    let mut report = ComparisonReport::default();
    let mut active = Vec::new();
    let mut timeouts = Vec::new();
    let mut backoff = RetryPolicy::DEFAULT.begin(clients[0].env());
    while waiting.len() + active.len() > 0 {
        for mut walk in waiting.by_ref().take(PARTITIONS_AT_ONCE - active.len()) {
            waiting_offsets = waiting_offsets.saturating_sub(walk.offsets_left());
            if let Some(side) = timeouts.get(TIMEOUTS_MAX - 1).filter(|_| walk.offsets_left() > 0) {
                walk.fail(*side, "not attempted because brokers stopped responding");
            }
            active.push(walk);
        }
        if round(clients, &mut active, &mut timeouts).await {
            backoff = RetryPolicy::DEFAULT.begin(clients[0].env());
        } else if !backoff.wait().await {
            active.iter_mut().for_each(give_up);
        }
        active.extract_if(.., |walk| walk.offsets_left() == 0).for_each(|walk| report.add(walk.finish()));
        let offsets_left =
            active.iter().map(PartitionComparison::offsets_left).fold(waiting_offsets, u64::saturating_add);
        progress(ComparisonProgress { offsets, offsets_left, partitions_left: waiting.len() + active.len() });
    }
    report
}

/// Fetches the data that the walks need, and advances them. Returns false if none made progress.
async fn round(
    clients: [&KafkaClient; 2],
    walks: &mut [PartitionComparison],
    timeouts: &mut Vec<ComparedSide>,
) -> bool {
    let [of_source, of_target] = ComparedSide::BOTH.map(|side| fetch(clients[side as usize], side, walks));
    let (of_source, of_target) = join(of_source, of_target).await;
    let mut has_batches = false;
    let mut out_of_range = BTreeMap::new();
    for (side, mut outcomes) in ComparedSide::BOTH.into_iter().zip([of_source, of_target]) {
        if outcomes.values().any(|outcome| matches!(outcome, Err(ClientError::TimedOut { .. }))) {
            timeouts.push(side);
        }
        for walk in walks.iter_mut() {
            match outcomes.remove(&walk.name) {
                // A slice would keep the whole response in memory.
                Some(Ok(Some(fetched))) => has_batches |= walk.take(side, Bytes::copy_from_slice(&fetched.records)),
                Some(Ok(None)) => drop(out_of_range.insert(walk.name.clone(), side)),
                Some(Err(error)) => walk.fail(side, &String::from(error)),
                None => {}
            }
        }
    }
    let has_skipped = !out_of_range.is_empty() && skip_deleted(clients, walks, &out_of_range).await;
    walks.iter_mut().for_each(PartitionComparison::advance);
    has_batches || has_skipped || walks.iter().any(|walk| walk.offsets_left() == 0)
}

async fn fetch(client: &KafkaClient, side: ComparedSide, walks: &[PartitionComparison]) -> FetchOutcomes {
    let bytes = (ROUND_BYTES / walks.len().max(1) as i32).min(PARTITION_BYTES_MAX);
    let wanted = walks.iter().filter_map(|walk| Some((walk.name.clone(), (walk.wanted(side)?, bytes))));
    client.fetch_many(&wanted.collect(), IsolationLevel::Everything, ROUND_BYTES).await
}

/// Moves the walks whose offset is out of range to the new log start offset. Returns false if none could continue.
async fn skip_deleted(
    clients: [&KafkaClient; 2],
    walks: &mut [PartitionComparison],
    out_of_range: &BTreeMap<PartitionName, ComparedSide>,
) -> bool {
    let names: Vec<_> = out_of_range.keys().cloned().collect();
    // Read the target first, because a mirror deletes records later than its source.
    let of_target = extents(clients[1], &names).await;
    let of_source = extents(clients[0], &names).await;
    let mut has_skipped = false;
    for walk in walks {
        let Some(side) = out_of_range.get(&walk.name) else { continue };
        match (of_source.get(&walk.name), of_target.get(&walk.name)) {
            (Some(Ok(source)), Some(Ok(target))) if walk.skip_to([source.start, target.start]) => has_skipped = true,
            _ => walk.fail(*side, "the offsets are now out of range: the log was truncated or recreated"),
        }
    }
    has_skipped
}

fn give_up(walk: &mut PartitionComparison) {
    if let Some(side) = ComparedSide::BOTH.into_iter().find(|side| walk.wanted(*side).is_some()) {
        walk.fail(side, "the leader returned no records, although the end of its log had not been reached");
    }
}
