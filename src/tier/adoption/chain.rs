//! Joins the runs of one log, as listed in the tables of packs, into a chain without gaps. Pure.
//!
//! Invariants: leader epochs never decrease along a chain. A range that the manifest covered but no object holds is
//! covered by a run in the nonexistent pack [`MISSING_PACK`], so that readers get an error there instead of skipping
//! records.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_base::ids::{LeaderEpoch, Offset, TopicIdPartition};
use ottla_metadata::tier::{MISSING_PACK, Pack, PackId, PackState, Run, topic_bit};

/// How many runs that start before an offset are examined to find one that extends beyond it.
const LOOKBACK_RUNS: usize = 2000;

/// The runs and packs found in the tables of the scanned packs.
#[derive(Default)]
pub struct FoundRuns {
    /// By log and first offset.
    runs: BTreeMap<(TopicIdPartition, Offset), Vec<Run>>,
    pub packs: BTreeMap<PackId, Pack>,
    pub newest_job: u32,
}

/// The runs that the manifest has for a log, and how they may be completed.
pub struct KnownRuns<'a> {
    pub id: TopicIdPartition,
    /// The runs that cover `covered`. May be empty.
    pub runs: &'a [Run],
    pub covered: Range<Offset>,
    /// A run that starts at or before this offset may become the first run of the chain.
    pub first_from_max: Option<Offset>,
    /// The epoch of the offset before `covered`, or -1.
    pub epoch_before: LeaderEpoch,
    /// The chain may extend beyond `covered` up to this offset.
    pub end_max: Offset,
    /// If false, a run is replaced only by a run with the same epoch.
    pub accepts_any_epoch: bool,
}

/// A placeholder run for offsets that no object holds.
pub fn missing_run(range: Range<Offset>, like: Option<&Run>) -> Run {
    let (epoch, max_timestamp) = like.map_or((-1, i64::MAX), |run| (run.epoch, run.max_timestamp));
    Run { pack: MISSING_PACK, length: 1, from: range.start, to: range.end, epoch, max_timestamp, ..Run::default() }
}

impl FoundRuns {
    /// Adds the table of one pack.
    pub fn add(&mut self, table: Vec<(TopicIdPartition, Run)>) {
        for (id, run) in table.into_iter().filter(|(_, run)| run.from < run.to && run.length > 0) {
            let empty = Pack { state: PackState::Committed, order: run.order, topics: 0, bytes: 0, live_bytes: 0 };
            let pack = self.packs.entry(run.pack).or_insert(empty);
            (pack.topics, pack.bytes) = (pack.topics | topic_bit(id.topic), pack.bytes.saturating_add(run.length));
            self.newest_job = self.newest_job.max(run.order);
            self.runs.entry((id, run.from)).or_default().push(run);
        }
    }

    /// The runs of a log, by their first offsets.
    pub fn of_log(&self, id: TopicIdPartition) -> impl Iterator<Item = &Run> {
        self.runs.range((id, 0)..=(id, Offset::MAX)).flat_map(|(_, runs)| runs)
    }

    /// The start offset of the last gapless sequence of runs in a log.
    pub fn start_of(&self, id: TopicIdPartition) -> Option<Offset> {
        let mut start = None;
        let mut end = Offset::MIN;
        for ((_, from), runs) in self.runs.range((id, 0)..=(id, Offset::MAX)) {
            start = if *from > end { Some(*from) } else { start };
            end = runs.iter().map(|run| run.to).fold(end, Offset::max);
        }
        start
    }

    /// Builds a log's chain from the known runs whose packs exist, and from found runs for the rest. The runs in
    /// `spare` are candidates too.
    pub fn chain(&self, known: &KnownRuns<'_>, spare: &[Run], exists: &dyn Fn(PackId) -> bool) -> Vec<Run> {
        let mut chain = Vec::<Run>::new();
        let mut at = known.covered.start;
        while at < known.end_max {
            let own = known.runs.get(known.runs.partition_point(|run| run.to <= at));
            let next = match own.filter(|own| own.from == at && exists(own.pack)) {
                Some(own) => Some(*own),
                None => self.best_at(at, known, &chain, own, spare.iter().filter(|run| exists(run.pack))),
            };
            let Some(next) = next.or_else(|| Some(self.gap_at(at, known.id, own?))) else { break };
            chain.truncate(chain.partition_point(|run| run.to <= next.from));
            at = next.to.min(known.end_max);
            chain.push(Run { to: at, ..next });
        }
        chain
    }

    /// The best found run that contains offset `at` and can follow `chain` or replace its last runs.
    fn best_at<'a>(
        &'a self,
        at: Offset,
        known: &KnownRuns<'_>,
        chain: &[Run],
        own: Option<&Run>,
        spare: impl Iterator<Item = &'a Run>,
    ) -> Option<Run> {
        let last_epoch = chain.iter().rfind(|run| run.pack != MISSING_PACK).map_or(known.epoch_before, |run| run.epoch);
        let fits = |run: &&Run| {
            let joins = run.from == at
                || chain.binary_search_by_key(&run.from, |it| it.from).is_ok()
                || known.first_from_max.is_some_and(|start| run.from <= start);
            let is_same_history = known.accepts_any_epoch || own.is_some_and(|own| own.epoch == run.epoch);
            run.from <= at && at < run.to && joins && run.epoch >= last_epoch && is_same_history
        };
        let found =
            self.runs.range((known.id, 0)..=(known.id, at)).rev().take(LOOKBACK_RUNS).flat_map(|(_, runs)| runs);
        found.chain(spare).filter(fits).max_by_key(|run| (run.epoch, run.order, run.from == at, run.to)).copied()
    }

    /// The placeholder for the offsets from `at` on, which the known run `own` covers but no object holds.
    fn gap_at(&self, at: Offset, id: TopicIdPartition, own: &Run) -> Run {
        let next = self.runs.range((id, at + 1)..=(id, own.to)).next().map_or(own.to, |((_, from), _)| *from);
        // Keep the original run if possible, because its object may still be restored.
        if (own.from, own.to) == (at, next) { *own } else { missing_run(at..next, Some(own)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    const ID: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(7), partition: 0 };

    /// Runs as pack, first offset, end and epoch. Packs from 100 on do not exist.
    fn check(
        known: &[(u128, i64, i64, i32)],
        found: &[(u128, i64, i64, i32)],
        extends: bool,
        expected: &[(u128, i64, i64)],
    ) {
        let run =
            |&(pack, from, to, epoch)| Run { pack: KafkaUuid(pack), from, to, epoch, length: 1, ..Run::default() };
        let runs: Vec<Run> = known.iter().map(run).collect();
        let mut tables = FoundRuns::default();
        tables.add(found.iter().map(|it| (ID, run(it))).collect());
        let covered = 0..runs.last().map_or(0, |last| last.to);
        let end_max = if extends { Offset::MAX } else { covered.end };
        let accepts_any_epoch = extends;
        let known = KnownRuns {
            id: ID,
            runs: &runs,
            covered,
            first_from_max: Some(0),
            epoch_before: -1,
            end_max,
            accepts_any_epoch,
        };
        let chain = tables.chain(&known, &[], &|pack| (2..100).contains(&{ pack.0 }));
        assert_eq!(chain.iter().map(|run| (run.pack.0, run.from, run.to)).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_chain_goes_on_until_the_first_gap_or_an_older_epoch() {
        let found = [(3, 10, 20, 1), (4, 20, 25, 0), (5, 20, 30, 2), (6, 40, 50, 2)];
        check(&[(2, 0, 10, 1)], &found, true, &[(2, 0, 10), (3, 10, 20), (5, 20, 30)]);
        check(&[(2, 0, 10, 1)], &found, false, &[(2, 0, 10)]);
    }

    #[test]
    fn a_merged_run_replaces_those_that_were_deleted() {
        let known = [(2, 0, 10, 1), (100, 10, 20, 1)];
        check(&known, &[(3, 0, 30, 1)], true, &[(3, 0, 30)]);
        check(&known, &[(3, 0, 30, 1)], false, &[(3, 0, 20)]);
        check(&known, &[(3, 10, 30, 2)], false, &[(2, 0, 10), (100, 10, 20)]);
    }

    #[test]
    fn offsets_that_no_object_holds_stay_covered() {
        check(&[(100, 0, 30, 1)], &[(3, 10, 20, 1)], true, &[(1, 0, 10), (3, 10, 20), (1, 20, 30)]);
    }
}
