//! Imports into the schema registry the schemas that were added to the bucket, so that adopted records can be decoded.
//!
//! Invariant: this completes before the cluster may replace the bucket's copy of the registry's topic.

use std::collections::BTreeMap;

use super::chain::FoundRuns;
use crate::tier_parts::TierContext;
use ottla_base::ids::TopicIdPartition;
use ottla_metadata::ClusterImage;
use ottla_metadata::jobs::erasures_in_tier;
use ottla_metadata::tier::RemoteKind;
use ottla_records::BatchHeader;
use ottla_tier_format::{TierError, read_with_retries};

/// Reads the copy that `newest` lists, and the runs that were uploaded after it.
pub async fn adopt(parts: &TierContext, newest: &ClusterImage, found: &FoundRuns) -> Result<(), TierError> {
    let Some(topic) = newest.topics.by_name(&parts.config.load().broker().ottla_registry_topic) else { return Ok(()) };
    let id = TopicIdPartition { topic: topic.id, partition: 0 };
    let copy = newest.tier.log((RemoteKind::Copy, id));
    let listed_end = copy.map_or(0, |log| log.end);
    let later = found.of_log(id).filter(|run| run.to > listed_end);
    let runs: Vec<_> = copy.iter().flat_map(|log| log.runs.iter()).chain(later).collect();
    let packs = parts.packs_for_scan();
    let mut in_order = BTreeMap::new();
    for run in runs {
        let mut batches = match read_with_retries(|| packs.whole(id, run)).await {
            Ok((_, blocks)) => blocks.concat(),
            Err(failure @ TierError::Unavailable(_)) => return Err(failure),
            Err(failure) => {
                tracing::error!(%failure, "cannot read the bucket's copy of the schema registry. Schemas that were \
                    registered after the backup was taken may be missing");
                continue;
            }
        };
        let erasures = erasures_in_tier(&newest.orders, id, run.order);
        erasures.filter_all(&mut batches).map_err(|error| TierError::Unreadable(error.to_string()))?;
        // The packs of an earlier history may hold other records at the same offsets.
        let place = |batch: &[u8]| BatchHeader::parse(batch).ok().map(|it| (it.leader_epoch, it.base_offset));
        in_order.extend(batches.into_iter().map(|batch| (place(&batch), batch)));
    }
    if in_order.is_empty() {
        return Ok(());
    }
    let failed = |why| TierError::Unavailable(format!("cannot restore the schemas from the bucket yet: {why}"));
    let versions = (parts.import_schemas)(in_order.into_values().collect()).await.map_err(failed)?;
    if versions > 0 {
        tracing::info!(versions, "restored schemas from the bucket");
    }
    Ok(())
}
