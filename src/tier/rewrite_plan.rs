//! Which runs the keeper writes anew. Pure.
//!
//! Each function walks all runs, which takes some milliseconds for a million, and is called once in a round.

use std::collections::BTreeSet;

use ottla_base::ids::TopicId;
use ottla_metadata::tier::{Manifest, PackId, RemoteId, RemoteKind, Run};
use ottla_metadata::{ClusterImage, Order};
use ottla_packs::BLOCK_BYTES;

/// Runs below a block are merged once there are so many in a row: those of a day, if each took an hour.
const MERGED_RUNS_MIN: usize = 24;
const MERGED_BYTES_MAX: u64 = 16 << 20;

/// Consecutive runs of one log and epoch that become one.
pub type RunGroup = (RemoteId, Vec<Run>);

/// The packs that must be gone before an order is done: all that may hold what it removes, dead or alive.
pub fn packs_against(image: &ClusterImage, order: &Order) -> BTreeSet<PackId> {
    if !order.kind.erases() && !order.kind.retires() {
        return BTreeSet::new();
    }
    let hiding = image.tier.packs().filter(|(_, pack)| pack.order < order.id && pack.may_hide(order.topic));
    let mut packs: BTreeSet<PackId> = hiding.map(|(id, _)| id).collect();
    for kind in [RemoteKind::Tiered, RemoteKind::Copy, RemoteKind::Draft] {
        for ((_, id), log) in image.tier.of_topic(kind, order.topic) {
            let end = if order.kind.retires() { i64::MAX } else { order.erasure(id.partition).map_or(0, |it| it.end) };
            packs.extend(log.runs.iter().filter(|run| run.order < order.id && run.from < end).map(|run| run.pack));
        }
    }
    packs
}

/// The packs with plain runs of encrypted topics, and those whose dead bytes may be such runs.
pub fn plain_packs(manifest: &Manifest, mut is_encrypted: impl FnMut(TopicId) -> bool) -> BTreeSet<PackId> {
    let (mut packs, mut topics) = (BTreeSet::new(), BTreeSet::new());
    for ((_, id), log) in manifest.logs() {
        let mut plain = log.runs.iter().filter(|run| run.key == 0).peekable();
        if plain.peek().is_some() && is_encrypted(id.topic) {
            packs.extend(plain.map(|run| run.pack));
            topics.insert(id.topic);
        }
    }
    let hiding = manifest.packs().filter(|(_, pack)| topics.iter().any(|topic| pack.may_hide(*topic)));
    packs.into_iter().chain(hiding.map(|(id, _)| id)).collect()
}

/// The live runs of these packs, by pack, so that one pack after the other dies.
pub fn runs_of(manifest: &Manifest, packs: &BTreeSet<PackId>) -> Vec<RunGroup> {
    let logs = manifest.logs().filter(|_| !packs.is_empty());
    let runs = logs.flat_map(|(id, log)| log.runs.iter().map(move |run| (id, run)));
    let mut groups: Vec<RunGroup> =
        runs.filter(|(_, run)| packs.contains(&run.pack)).map(|(id, run)| (id, vec![*run])).collect();
    groups.sort_by_key(|(_, runs)| (runs[0].pack, runs[0].position));
    groups
}

/// The rows of small runs in tiered logs that are worth merging.
pub fn small_runs(manifest: &Manifest) -> Vec<RunGroup> {
    let is_small = |run: &Run| (run.length as usize) < BLOCK_BYTES;
    let mut groups = Vec::new();
    for (id, log) in manifest.logs().filter(|((kind, _), _)| *kind == RemoteKind::Tiered) {
        // A first run that is partly deleted will soon die, and must not keep its deleted records alive.
        let whole = &log.runs[log.runs.partition_point(|run| run.from < log.start)..];
        let rows =
            whole.chunk_by(|earlier, later| is_small(earlier) && is_small(later) && earlier.epoch == later.epoch);
        for row in rows.filter(|row| row.len() >= MERGED_RUNS_MIN) {
            // Retention deletes whole runs, so a run stays a small part of its log.
            let (bytes_max, mut bytes) = (MERGED_BYTES_MAX.min(log.bytes / 8), 0);
            let count = row.iter().take_while(|run| {
                bytes += u64::from(run.bytes);
                bytes <= bytes_max
            });
            groups.push((id, row[..count.count()].to_vec()));
        }
    }
    groups.retain(|(_, runs)| runs.len() > 1);
    groups
}
