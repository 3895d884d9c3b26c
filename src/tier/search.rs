//! Determines whether a pack holds anything that an open job removes, in either a live or a dead run.
//!
//! Invariants: a pack is considered clean only if its table shows that no job applies to it, or if every run to which a
//! job applies was read. A job also covers deleted topics that had the same name as its topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, stream};

use crate::tier_parts::TierContext;
use ottla_base::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use ottla_metadata::tier::{PackId, Run, topic_bit};
use ottla_metadata::{ClusterImage, Job, deleted_names, previous_ids};
use ottla_records::{Erasure, Erasures};
use ottla_tier_format::{TierError, read_with_retries};

/// Runs are read with one request if the gap between them is at most `GAP_BYTES_MAX`, up to a total of
/// `READ_BYTES_MAX`.
const GAP_BYTES_MAX: u32 = 256 << 10;
const READ_BYTES_MAX: u32 = 8 << 20;
const CONCURRENT_READS: usize = 4;
/// The name that an older release records for every deleted topic.
const UNKNOWN_NAME: &str = "deleted";

/// A run of a pack, and what is removed from it.
type CandidateRun = (TopicIdPartition, Run, Erasures);

/// The open jobs that remove records, as of one image.
pub struct PackSearch {
    /// The jobs, each with the ids of earlier topics that had the same name as its topic.
    jobs: Vec<(Arc<Job>, Vec<TopicId>)>,
    /// The topics whose names are known, deleted or not.
    named: BTreeSet<TopicId>,
    /// The id of the newest job. A pack without a match holds nothing that any job up to this one removes.
    pub latest: u32,
}

/// True if the job removes records, or their older copies, from the tier.
pub fn removes_records(job: &Job) -> bool {
    job.kind.erases() || job.kind.retires()
}

impl PackSearch {
    /// Returns `None` if no open job removes records.
    pub fn of(image: &ClusterImage) -> Option<PackSearch> {
        PackSearch::for_jobs(image, image.orders.open_in_tier().map(|state| &state.order))
    }

    pub fn for_jobs<'a>(image: &ClusterImage, jobs: impl Iterator<Item = &'a Arc<Job>>) -> Option<PackSearch> {
        let with_ids = |job: &Arc<Job>| (job.clone(), previous_ids(&image.topics, &job.topic_name, job.topic));
        let jobs: Vec<_> = jobs.filter(|job| removes_records(job)).map(with_ids).collect();
        (!jobs.is_empty()).then(|| {
            let deleted = deleted_names(&image.topics).filter(|(_, name)| *name != UNKNOWN_NAME).map(|(id, _)| id);
            let named = image.topics.iter().map(|topic| topic.id).chain(deleted).collect();
            PackSearch { jobs, named, latest: image.orders.latest() }
        })
    }

    /// True if a job is waiting for a pack or index that is clean up to `job`.
    pub fn waits_for(&self, job: u32) -> bool {
        self.jobs.last().is_some_and(|(newest, _)| job < newest.id)
    }

    /// False if a pack or index that is clean up to `job`, and holds the topics in `topics`, is known to be clean
    /// without reading it.
    pub fn needs_search(&self, job: u32, topics: u64, has_garbage: bool) -> bool {
        self.later(job).any(|(it, _)| has_garbage || topics & topic_bit(it.topic) != 0)
    }

    /// The ids of the jobs that are waiting for a pack that is clean up to `job`, and that name one of the topics in
    /// `topics`.
    pub fn jobs_for(&self, job: u32, topics: u64) -> impl Iterator<Item = u32> {
        self.later(job).filter(move |(it, _)| topics & topic_bit(it.topic) != 0).map(|(it, _)| it.id)
    }

    /// True if the pack, whose runs take `bytes`, must be deleted. A pack that cannot be read must be deleted too.
    pub async fn has_match(&self, parts: &TierContext, pack: PackId, job: u32, bytes: u32) -> Result<bool, TierError> {
        let search = || async { self.search(parts, parts.packs().table_after(pack, bytes).await?, job).await };
        match read_with_retries(search).await {
            Err(TierError::Missing(_) | TierError::Unreadable(_)) => Ok(true),
            outcome => outcome,
        }
    }

    /// True if a run in the `table` of a pack that is clean up to `job` holds something that a job removes.
    pub async fn search(
        &self,
        parts: &TierContext,
        table: Vec<(TopicIdPartition, Run)>,
        job: u32,
    ) -> Result<bool, TierError> {
        let mut suspects = Vec::new();
        for (id, run) in table {
            let Some(erasures) = self.erasures(id, &run, job.max(run.order)) else { return Ok(true) };
            suspects.extend((!erasures.is_empty()).then_some((id, run, erasures)));
        }
        let reads: Vec<_> = neighbours(&suspects, |(_, run, _)| run).map(|runs| search_runs(parts, runs)).collect();
        let mut outcomes = stream::iter(reads).buffered(CONCURRENT_READS);
        while let Some(outcome) = outcomes.next().await {
            if outcome? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn later(&self, job: u32) -> impl Iterator<Item = &(Arc<Job>, Vec<TopicId>)> {
        self.jobs.iter().filter(move |(it, _)| it.id > job)
    }

    /// What the jobs after `job` remove from a run; `None` if the whole run must be removed because its key is retired.
    fn erasures(&self, id: TopicIdPartition, run: &Run, job: u32) -> Option<Erasures> {
        let mut erasures = Vec::new();
        for (it, earlier) in self.later(job) {
            let is_named = it.topic == id.topic || earlier.contains(&id.topic);
            if is_named && it.kind.retires() {
                return None;
            }
            if it.topic == id.topic {
                // A copy that has diverged from its log may have records of earlier epochs beyond the erasure's end
                // offset.
                erasures.extend(it.erasure(id.partition).filter(|it| run.from < it.end || run.epoch < it.epoch));
            } else if it.kind.erases() && (is_named || !(id.topic.is_zero() || self.named.contains(&id.topic))) {
                let job = it.id;
                let salt = it.salt;
                let hashes = it.hashes.clone();
                erasures.push(Erasure { order: job, salt, hashes, end: Offset::MAX, epoch: LeaderEpoch::MAX });
            }
        }
        Some(erasures.into_iter().collect())
    }
}

/// Splits the runs of one pack into groups that are each read with one request. Only runs in ascending position are
/// grouped.
pub fn neighbours<T>(mut runs: &[T], run_of: fn(&T) -> &Run) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let start = run_of(runs.first()?).position;
        let joins = |pair: &&[T]| {
            let last = run_of(&pair[0]);
            let next = run_of(&pair[1]);
            next.position.checked_sub(last.position.saturating_add(last.length)).is_some_and(|gap| gap <= GAP_BYTES_MAX)
                && (next.position - start).saturating_add(next.length) <= READ_BYTES_MAX
        };
        let (together, rest) = runs.split_at(1 + runs.windows(2).take_while(joins).count());
        runs = rest;
        Some(together)
    })
}

async fn search_runs(parts: &TierContext, runs: &[CandidateRun]) -> Result<bool, TierError> {
    let first = &runs[0].1;
    let last = &runs[runs.len() - 1].1;
    let stored =
        parts.packs().get(first.pack, first.position.into()..u64::from(last.position) + u64::from(last.length)).await?;
    for (id, run, erasures) in runs {
        let at = (run.position - first.position) as usize;
        let blocks = match parts.packs().open(*id, run, stored.slice(at..at + run.length as usize)).await {
            // The run's key was destroyed.
            Err(TierError::Missing(_)) if parts.metadata.image().tier.key(run.key).is_none() => continue,
            opened => opened?.1,
        };
        let erasures = erasures.clone();
        let search = move || erasures.filter_all(&mut blocks.concat()).map(|removed| !removed.is_empty());
        if parts.env.blocking(search).await.map_err(|error| TierError::Unreadable(error.to_string()))? {
            return Ok(true);
        }
    }
    Ok(false)
}
