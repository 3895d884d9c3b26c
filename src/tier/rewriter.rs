//! Writes runs anew, into new packs: without erased records, with the key that their topic has now, and merged.
//!
//! Invariant: a new run stands for exactly the offsets of those that it replaces.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};

use crate::pack_keys::PackKeys;
use crate::rewrite_plan::RunGroup;
use crate::shipping::Shipment;
use crate::tier_parts::TierParts;
use ottla_metadata::tier::{PackId, Run};
use ottla_metadata::{ClusterImage, RunRewrite};
use ottla_packs::{PACK_BYTES, PackWriter, RunPlan, RunWriter, TierError, WrittenRun};
use ottla_records::RemovedRecords;

const PACKS_PER_ROUND: usize = 8;
const GROUPS_PER_PACK: usize = 5000;
const GROUPS_AT_ONCE: usize = 16;

/// What the keeper remembers of its rewrites.
#[derive(Default)]
pub struct Rewriter {
    pub keys: PackKeys,
    /// By order, as far as this keeper has done it.
    pub removed: RemovedRecords,
    /// The runs that could not be read, by pack and position, and why. They are left out until this is emptied.
    pub unreadable: BTreeMap<(PackId, u32), TierError>,
}

impl Rewriter {
    /// Rewrites the first of `groups`, a few packs of them. Returns the packs that runs were taken out of.
    pub async fn rewrite(
        &mut self,
        parts: &TierParts,
        image: &ClusterImage,
        mut groups: Vec<RunGroup>,
    ) -> Result<BTreeSet<PackId>, TierError> {
        groups.retain(|(_, runs)| !self.unreadable.contains_key(&(runs[0].pack, runs[0].position)));
        let (mut rest, mut emptied) = (&groups[..], BTreeSet::new());
        for _ in 0..PACKS_PER_ROUND {
            let mut bytes = 0;
            let fits = rest.iter().take(GROUPS_PER_PACK).take_while(|(_, runs)| {
                bytes += runs.iter().map(|run| run.length as usize).sum::<usize>();
                bytes <= PACK_BYTES
            });
            let Some((some, later)) = rest.split_at_checked(fits.count().max(1)) else { break };
            emptied.extend(self.write_pack(parts, image, some).await?);
            rest = later;
        }
        Ok(emptied)
    }

    async fn write_pack(
        &mut self,
        parts: &TierParts,
        image: &ClusterImage,
        groups: &[RunGroup],
    ) -> Result<Vec<PackId>, TierError> {
        let (mut pack, mut reads) = (PackWriter::new(parts.env.random_uuid()), Vec::new());
        for ((_, id), runs) in groups {
            let key = self.keys.of(parts, image, id.topic, runs.iter().any(|run| run.key != 0)).await;
            if let Err(failure @ TierError::Unavailable(_)) = key {
                return Err(failure);
            }
            let (from, now_ms) = (runs[0].from, runs.iter().map(|run| run.max_timestamp).max().unwrap_or(0));
            let (pack, id, order) = (pack.id(), *id, image.orders.latest());
            reads.push(copy(parts, image, key.map(|key| RunPlan { pack, id, from, order, key, now_ms }), runs));
        }
        let (mut copies, mut rewrites, mut removals) =
            (stream::iter(reads).buffered(GROUPS_AT_ONCE), Vec::new(), Vec::new());
        for (id, runs) in groups {
            let sources: Vec<_> = runs.iter().map(|run| (run.pack, run.position)).collect();
            match copies.next().await {
                Some(Ok((written, removed))) => {
                    rewrites.extend(pack.add(vec![written]).pop().map(|run| RunRewrite { id: *id, sources, run }));
                    removals.push(removed);
                }
                Some(Err(failure @ TierError::Unavailable(_))) => return Err(failure),
                Some(Err(failure)) => drop(self.unreadable.insert(sources[0], failure)),
                None => break,
            }
        }
        if rewrites.is_empty() {
            return Ok(Vec::new());
        }
        let shipment = Shipment::begin(parts, image, pack, &self.keys).await?;
        let (taken, mut emptied) = (shipment.commit(parts, Vec::new(), rewrites.clone()).await?, Vec::new());
        for ((rewrite, removed), _) in rewrites.into_iter().zip(removals).zip(taken).filter(|(_, is_taken)| *is_taken) {
            emptied.extend(rewrite.sources.iter().map(|(pack, _)| *pack));
            removed.into_iter().for_each(|(order, count)| *self.removed.entry(order).or_default() += count);
        }
        Ok(emptied)
    }
}

/// Reads `runs` and writes them as one, unless there was no key to plan that with.
async fn copy(
    parts: &TierParts,
    image: &ClusterImage,
    plan: Result<RunPlan, TierError>,
    runs: &[Run],
) -> Result<(WrittenRun, RemovedRecords), TierError> {
    let plan = plan?;
    let (id, mut writer, mut removed) = (plan.id, RunWriter::new(plan), RemovedRecords::new());
    for run in runs {
        let (head, blocks) = parts.packs().whole(id, run).await?;
        let erasures = image.orders.erasures(id.topic, id.partition, run.order);
        let push = move || {
            for mut batches in blocks {
                let counts =
                    erasures.filter_all(&mut batches).map_err(|error| TierError::Unreadable(error.to_string()))?;
                counts.into_iter().for_each(|(order, count)| *removed.entry(order).or_default() += count);
                writer.push(batches, &head.aborted)?;
            }
            Ok::<_, TierError>((writer, removed))
        };
        (writer, removed) = parts.env.blocking(push).await?;
    }
    match <[WrittenRun; 1]>::try_from(parts.env.blocking(move || writer.finish()).await) {
        Ok([written]) => Ok((written, removed)),
        Err(_) => Err(TierError::Unreadable("runs of several leader epochs cannot be merged".to_owned())),
    }
}
