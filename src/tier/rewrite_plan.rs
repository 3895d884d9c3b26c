//! Selects the runs in the image that should be rewritten. Pure.
//!
//! Each function iterates over all runs, and is called once per round.

use std::collections::BTreeSet;

use crate::tier_parts::has_indexes;
use ottla_base::ids::TopicId;
use ottla_config::TopicSettings;
use ottla_metadata::ClusterImage;
use ottla_metadata::tier::{MISSING_PACK, PackId, RemoteId, RemoteKind, Run, TierManifest};
use ottla_tier_format::{BLOCK_BYTES, RunLimits};

/// Runs smaller than a block are merged once there are this many in a row: a day's worth, at one run per hour.
const MERGED_RUNS_MIN: usize = 24;
const MERGED_BYTES_MAX: u64 = 16 << 20;

/// Consecutive runs of one log and epoch that are rewritten as a single run.
pub type RunGroup = (RemoteId, Vec<Run>);

/// True if a run has records that are not encrypted.
pub fn is_plaintext(run: &Run) -> bool {
    run.key == 0 && run.pack != MISSING_PACK
}

/// The packs with plaintext runs of encrypted topics and, while there are any, the packs whose dead bytes may be such
/// runs.
pub fn plaintext_packs(manifest: &TierManifest, mut is_encrypted: impl FnMut(TopicId) -> bool) -> BTreeSet<PackId> {
    let mut packs = BTreeSet::new();
    let mut topics = BTreeSet::new();
    for ((_, id), log) in manifest.logs() {
        let mut plain = log.runs.iter().filter(|run| is_plaintext(run)).peekable();
        if plain.peek().is_some() && is_encrypted(id.topic) {
            packs.extend(plain.map(|run| run.pack));
            topics.insert(id.topic);
        }
    }
    let hiding = manifest.packs().filter(|(_, pack)| topics.iter().any(|topic| pack.may_hide(*topic)));
    packs.into_iter().chain(hiding.map(|(id, _)| id)).collect()
}

/// The live packs that hold deleted records, either in a dead run or, if trimming is supported, at the start of a live
/// run.
pub fn packs_with_garbage(image: &ClusterImage) -> BTreeSet<PackId> {
    let partly_dead = image.tier.packs().filter(|(_, pack)| (1..pack.bytes).contains(&pack.live_bytes));
    let firsts = image.tier.logs().filter_map(|(_, log)| log.runs.first().filter(|first| first.from < log.start));
    partly_dead.map(|(id, _)| id).chain(firsts.filter(|_| has_indexes(image)).map(|first| first.pack)).collect()
}

/// The lifetime class of a topic. The retention times of runs in the same class are within a factor of two of each
/// other.
pub fn lifetime_class(settings: &TopicSettings) -> u32 {
    u64::try_from(settings.retention_ms).map_or(64, u64::leading_zeros)
}

/// The live runs of these packs.
pub fn runs_of(manifest: &TierManifest, packs: &BTreeSet<PackId>) -> Vec<RunGroup> {
    let logs = manifest.logs().filter(|_| !packs.is_empty());
    let runs = logs.flat_map(|(id, log)| log.runs.iter().map(move |run| (id, run)));
    runs.filter(|(_, run)| packs.contains(&run.pack)).map(|(id, run)| (id, vec![*run])).collect()
}

/// The limits for a topic's runs. Retention deletes whole runs, so a run is at most one segment, and at most an eighth
/// of what the topic retains.
pub fn run_limits(settings: &TopicSettings) -> RunLimits {
    let by_retention = u64::try_from(settings.retention_bytes).map_or(u64::MAX, |bytes| (bytes / 8).max(1 << 20));
    let span_ms = if settings.retention_ms < 0 { i64::MAX } else { (settings.retention_ms / 8).max(1000) };
    RunLimits { bytes: by_retention.min(settings.tiered_segment_bytes()), span_ms }
}

/// The sequences of small runs in tiered logs that are worth merging.
pub fn small_runs(manifest: &TierManifest, mut limits_of: impl FnMut(TopicId) -> RunLimits) -> Vec<RunGroup> {
    let is_small = |run: &Run| (run.length as usize) < BLOCK_BYTES;
    let mut groups: Vec<RunGroup> = Vec::new();
    for (id, log) in manifest.logs().filter(|((kind, _), _)| *kind == RemoteKind::Tiered) {
        // A partly deleted first run will soon be dead, and merging it would keep its deleted records alive.
        let whole = &log.runs[log.runs.partition_point(|run| run.from < log.start)..];
        let rows =
            whole.chunk_by(|earlier, later| is_small(earlier) && is_small(later) && earlier.epoch == later.epoch);
        for row in rows.filter(|row| row.len() >= MERGED_RUNS_MIN) {
            let limits = limits_of(id.1.topic).for_log(log.bytes);
            let bytes_max = MERGED_BYTES_MAX.min(log.bytes / 8).min(limits.bytes);
            let mut bytes = u64::MAX;
            // A run stores only its newest timestamp, so a group's time range starts at the timestamp of the preceding
            // run.
            let time_before =
                |run: &Run| log.runs[..log.index_of(run.from)].last().map_or(i64::MIN, |it| it.max_timestamp);
            for run in row {
                bytes = bytes.saturating_add(u64::from(run.bytes));
                let is_near = |first: &Run| run.max_timestamp.saturating_sub(time_before(first)) <= limits.span_ms;
                match groups.last_mut().filter(|(_, runs)| bytes <= bytes_max && is_near(&runs[0])) {
                    Some((_, runs)) => runs.push(*run),
                    None => {
                        bytes = u64::from(run.bytes);
                        groups.push((id, vec![*run]));
                    }
                }
            }
        }
    }
    groups.retain(|(_, runs)| runs.len() > 1);
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::{KafkaUuid, TopicIdPartition};
    use ottla_metadata::MetadataRecord;
    use ottla_metadata::tier::{PackState, TierRecord};

    /// The lengths of the groups of a log whose runs have these epochs and bytes.
    fn merged(runs: impl Iterator<Item = (i32, u32)>, limits: RunLimits) -> Vec<usize> {
        let pack = KafkaUuid(1);
        let id = (RemoteKind::Tiered, TopicIdPartition { topic: KafkaUuid(7), partition: 0 });
        let run = |(from, (epoch, bytes))| Run {
            pack,
            from,
            to: from + 1,
            epoch,
            bytes,
            length: bytes,
            max_timestamp: from,
            ..Run::default()
        };
        let records = [
            TierRecord::Pack { id: pack, state: PackState::Committed, order: 0, topics: 0, bytes: u32::MAX },
            TierRecord::Open { id, start: 0, opened_ms: 0 },
            TierRecord::Append { id, runs: (0..).zip(runs).map(run).collect() },
        ];
        let image = ClusterImage::default().replay(&records.map(MetadataRecord::Tier));
        small_runs(&image.tier, |_| limits).iter().map(|(_, runs)| runs.len()).collect()
    }

    #[test]
    fn a_row_of_small_runs_is_merged_whole_in_eighths_of_its_log() {
        let small = |count, epoch| std::iter::repeat_n((epoch, 1000), count);
        assert_eq!(merged(small(23, 0), RunLimits::NONE), [0; 0]);
        assert_eq!(merged(small(160, 0), RunLimits::NONE), [20; 8]);
        assert_eq!(merged(small(160, 0), RunLimits { span_ms: 3, ..RunLimits::NONE }), [3; 53]);
        assert_eq!(merged(small(160, 0), RunLimits { bytes: 1999, ..RunLimits::NONE }), [0; 0]);
        let broken = small(30, 0).chain([(0, 8 << 20)]).chain(small(24, 0)).chain(small(23, 1));
        assert_eq!(merged(broken, RunLimits::NONE), [30, 24]);
    }
}
