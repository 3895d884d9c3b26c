//! Downloads the tiered data of topics with `ottla.tier.fetch.back` to this broker's disks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use crate::tier_parts::TierContext;
use ottla_base::ids::{Offset, TopicIdPartition};
use ottla_metadata::jobs::erasures_in_tier;
use ottla_metadata::tier::{Run, indexes_of};
use ottla_partitions::{Partition, next_offset_to_fetch_back};
use ottla_records::BatchHeader;
use ottla_tier_format::{RunHeader, RunQuery, TierError, TierOperation};

const CONCURRENT_PARTITIONS: usize = 4;
const CONCURRENT_BLOCKS: usize = 4;
const RUNS_PER_ROUND: usize = 32;

/// Runs one download round. Returns the pause before the next one.
pub async fn round(parts: &TierContext) -> Duration {
    let wanted = parts.partitions.all().into_iter().filter(|partition| next_offset_to_fetch_back(partition).is_some());
    let fetches: Vec<_> = wanted.map(|partition| fetch_runs(parts, partition)).collect();
    let progress: Vec<bool> = stream::iter(fetches).buffered(CONCURRENT_PARTITIONS).collect().await;
    if progress.contains(&true) { Duration::ZERO } else { parts.interval() }
}

/// Downloads the next runs of a partition. Returns true if the local log start offset has moved.
async fn fetch_runs(parts: &TierContext, partition: Arc<Partition>) -> bool {
    for fetched in 0..RUNS_PER_ROUND {
        let Some(offset) = next_offset_to_fetch_back(&partition) else { return fetched > 0 };
        let outcome = fetch_run(parts, &partition, offset + 1).await;
        parts.note(TierOperation::Fetch, &outcome);
        if outcome != Ok(true) {
            return fetched > 0;
        }
    }
    true
}

/// Downloads the part of a run before `local_start`. Returns false if the partition cannot accept it now.
async fn fetch_run(parts: &TierContext, partition: &Arc<Partition>, local_start: Offset) -> Result<bool, TierError> {
    let id = partition.id();
    let packs = parts.packs();
    let image = parts.metadata.image();
    let indexed = parts.tier.indexes().locate(indexes_of(&image.tier), RunQuery::at(id, local_start - 1)).await?;
    let runs = indexed.map(|(_, runs)| runs).or_else(|| Some(image.tier.tiered(id)?.runs.clone())).unwrap_or_default();
    let Some(run) = runs.iter().find(|run| (run.from..run.to).contains(&(local_start - 1))) else { return Ok(false) };
    let head = Arc::new(packs.head(id, run).await?);
    let start = parts.metadata.image().tier.tiered(id).map_or(run.from, |log| log.start);
    let from_of = |index: usize| index.checked_sub(1).map_or(run.from, |before| head.blocks[before].to).max(start);
    let wanted = (0..head.blocks.len()).rev().filter(|index| from_of(*index) < local_start.min(head.blocks[*index].to));
    let reads: Vec<_> = wanted.map(|index| read_block(parts, id, run, &head, index)).collect();
    let mut blocks = stream::iter(reads).buffered(CONCURRENT_BLOCKS);
    let mut to = local_start;
    while let Some(block) = blocks.next().await {
        let (index, mut batches) = block?;
        let from = from_of(index);
        batches.retain(|it| BatchHeader::parse(it).is_ok_and(|it| it.next_offset() > from && it.base_offset < to));
        // The run and the jobs come from the same image. If there is a newer job, the partition rejects the block.
        let jobs = &image.orders;
        let erasures = erasures_in_tier(&image.orders, id, run.order);
        let filtered = parts.env.blocking(move || erasures.filter_all(&mut batches).map(|_| batches)).await;
        let batches = filtered.map_err(|error| TierError::Unreadable(error.to_string()))?;
        if partition.prepend((run, &head), (from, to), batches, jobs.latest()).await.is_err() {
            return Ok(false);
        }
        to = from;
    }
    Ok(to < local_start)
}

async fn read_block(
    parts: &TierContext,
    id: TopicIdPartition,
    run: &Run,
    head: &Arc<RunHeader>,
    index: usize,
) -> Result<(usize, Vec<Bytes>), TierError> {
    let read = parts.packs().block(id, run, head, index).await;
    parts.tier.meters().count(
        TierOperation::Fetch,
        id.topic,
        read.is_ok().then(|| u64::from(head.blocks[index].length)),
    );
    Ok((index, read?))
}
