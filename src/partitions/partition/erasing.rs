//! Applies jobs to a partition: hides erased records immediately, and rewrites the log in steps (decision 31).
//!
//! Invariants: reads are filtered until the log has applied a job. A follower's appends are also filtered, until the
//! job is complete on all replicas. A log that is missing an archived job is neither read nor rewritten until that job
//! is loaded. [`super::log_work`] defines which other work a pass excludes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::disk_write::DiskWrite;
use super::log_work::LogWork;
use super::reading::Read;
use super::{Core, MirrorMode, Partition};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_metadata::jobs::{newest_archived, with_archived};
use ottla_metadata::{Job, JobState, Jobs};
use ottla_records::Erasures;
use ottla_storage::engine::IoClass;
use ottla_storage::log::PartitionLog;
use ottla_storage::log::repairing::bytes_to_store;
use ottla_storage::rewrite_progress::{RewriteProgress, RewriteTarget};

/// How a turn of [`Partition::rewrite`] ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RewriteOutcome {
    /// The log conforms to the jobs and the settings.
    Done,
    /// More work can be done immediately.
    More,
    /// The log is moving, being repaired or offline, or its disk hangs.
    Waiting,
}

impl Partition {
    /// Puts the topic's jobs into effect; called after its key is applied. Queues the log if it needs a pass or a
    /// purge. A mirror filters its appends forever, since its source keeps the records.
    pub(crate) fn apply_jobs(&self, jobs: &Jobs, is_mirror: bool) {
        let core = &mut *self.core.lock();
        let Some(log) = core.log.as_mut() else { return };
        let goal = rewrite_goal(log, jobs);
        // A rejected write means that the directory has failed, which the engine has reported.
        let _ = log.aim_at(goal);
        let progress = log.rewritten();
        let jobs = &self.with_loaded_jobs(jobs, progress.reached.order);
        let newest = newest_archived(jobs, self.id.topic);
        core.missing_job = if newest > progress.reached.order { newest } else { 0 };
        if core.missing_job > 0 {
            self.replication.archive.request(self.id.topic, progress.reached.order);
        }
        let is_needed =
            |state: &&JobState| is_mirror || state.completed_ms.is_none() || state.order.id > progress.reached.order;
        let needed = jobs.of_topic(self.id.topic).filter(is_needed);
        core.erasures = needed.filter_map(|state| state.order.erasure(self.id.partition)).collect();
        if !progress.has_reached(goal) || progress.is_wholly_encrypted != goal.is_encrypted {
            self.replication.queues.rewriting.add(self.id);
        }
    }

    /// `jobs` plus the archived jobs that have been loaded for a log that has reached the job `reached`.
    fn with_loaded_jobs(&self, jobs: &Jobs, reached: u32) -> Jobs {
        with_archived(jobs, &self.replication.archive.loaded(self.id.topic, reached))
    }

    /// Hides the records that archived jobs erase. `archived` holds all archived jobs that follow the job `after`.
    pub(crate) fn apply_archived_jobs(&self, after: u32, archived: &[Arc<Job>]) {
        let mut core = self.core.lock();
        let Some(reached) = core.log.as_ref().map(|log| log.rewritten().reached.order) else { return };
        if reached >= after && archived.iter().any(|job| job.id == core.missing_job) {
            let loaded = archived.iter().filter_map(|job| job.erasure(self.id.partition));
            let all = loaded.chain(core.erasures.iter().cloned()).map(|erasure| (erasure.order, erasure));
            core.erasures = BTreeMap::from_iter(all).into_values().collect();
            core.missing_job = 0;
            core.wake_fetches();
        } else if core.missing_job > 0 {
            self.replication.archive.request(self.id.topic, reached);
        }
    }

    /// The progress of the rewrite passes over the log; `None` without a log.
    pub fn rewritten(&self) -> Option<RewriteProgress> {
        self.core.lock().log.as_ref().map(|log| log.rewritten().clone())
    }

    /// Records that the data directories were purged since the last pass ended.
    pub fn note_purged(&self) {
        // The engine reports a failure.
        let _ = self.core.lock().log.as_mut().map(PartitionLog::note_purged);
    }

    /// On a leader: the log end offset and the epoch that separate the existing records from all later ones.
    pub fn end_for_order(&self) -> Option<(Offset, LeaderEpoch)> {
        let core = self.core.lock();
        let log = core.log.as_ref()?;
        let own = core.leading().ok()?;
        // The batches of a mirror have the epochs of its source.
        Some((log.log_end(), if core.mirror == MirrorMode::Off { own } else { log.epochs().latest().unwrap_or(-1) }))
    }

    /// Continues the pass that `jobs` and the settings require, for at most `steps` steps of about a megabyte each.
    /// `pause` is called with the bytes of each step. The jobs must be in effect, and only one task may call this.
    pub async fn rewrite<F: Future<Output = ()>>(
        self: &Arc<Self>,
        jobs: &Jobs,
        steps: u32,
        pause: impl FnMut(u64) -> F,
    ) -> Result<RewriteOutcome, String> {
        let (done, earlier_writes) = DiskWrite::new();
        let directory = self.directory();
        let health = &self.replication.health;
        let is_blocked = health.is_blocked(directory);
        let (erasures, log_version, _work) = {
            let core = &mut *self.core.lock();
            let may_run = core.may_run(LogWork::Erasure) && !is_blocked && core.missing_job == 0;
            let Some(log) = core.log.as_mut().filter(|log| may_run && !log.is_offline()) else {
                return Ok(RewriteOutcome::Waiting);
            };
            let goal = rewrite_goal(log, jobs);
            if log.rewritten().has_reached(goal) {
                return Ok(RewriteOutcome::Done);
            }
            let reached = log.rewritten().reached.order;
            let loaded = self.with_loaded_jobs(jobs, reached);
            if newest_archived(&loaded, self.id.topic) > reached {
                self.replication.archive.request(self.id.topic, reached);
                return Ok(RewriteOutcome::Waiting);
            }
            log.begin_rewrite(goal, jobs.open().next().map_or(u32::MAX, |state| state.order.id));
            log.when_written(done).map_err(|failure| failure.0)?;
            let erasures = loaded.erasures(self.id.topic, self.id.partition, reached);
            let work = self.begin_work(core, LogWork::Erasure);
            (erasures, core.log_version, work)
        };
        let retired_below = jobs.retired_below(self.id.topic);
        let turn = async {
            match earlier_writes.succeeded().await {
                true => self.run_steps(erasures, retired_below, log_version, steps, pause).await,
                false => Ok(RewriteOutcome::Waiting),
            }
        };
        health.unless_blocked(directory, turn).await.unwrap_or(Ok(RewriteOutcome::Waiting))
    }

    async fn run_steps<F: Future<Output = ()>>(
        self: &Arc<Self>,
        erasures: Erasures,
        retired_below: u32,
        log_version: u16,
        steps: u32,
        mut pause: impl FnMut(u64) -> F,
    ) -> Result<RewriteOutcome, String> {
        for step in 0..steps {
            let (read, from) = {
                let mut core = self.core.lock();
                let Ok(log) = core.log_of_version(log_version) else { break };
                let Some(read) = log.plan_rewrite() else {
                    log.finish_rewrite().map_err(|failure| failure.0)?;
                    break;
                };
                (read, log.rewritten().pass.map_or(0, |pass| pass.next))
            };
            let erasures = erasures.clone();
            let run = self.env.blocking(move || IoClass::Reclaim.run(|| read.run(&erasures, retired_below))).await;
            match &run {
                Ok(run) if !self.claim_space(bytes_to_store(run)).await => return Err("the disk is full".into()),
                Ok(_) => {}
                Err(_) => self.mark_suspect(from..from + 1),
            }
            let (done, write) = self.replacement_write();
            let (bytes, is_queued) = {
                let mut core = self.core.lock();
                let Ok(log) = core.log_of_version(log_version) else { break };
                let run = run?;
                let stored = (run.bytes_moved(), log.store_rewritten(run, step, done)?);
                if stored.1 {
                    core.record_replacement();
                }
                stored
            };
            if is_queued && !write.succeeded().await {
                return Ok(RewriteOutcome::Waiting);
            }
            pause(bytes).await;
        }
        Ok(RewriteOutcome::More)
    }

    /// Removes erased records from the result of a read. Decompresses the batches.
    pub(super) fn filtered(&self, mut read: Read, erasures: &Erasures) -> Result<Read, ErrorCode> {
        erasures.filter_all(&mut read.batches).map_err(|error| {
            tracing::error!(partition = %self.name(), %error, "cannot remove erased records from a batch");
            ErrorCode::CorruptMessage
        })?;
        Ok(read)
    }
}

impl Core {
    /// The erasures that reads must apply, because the log may still contain the erased records.
    pub(super) fn hidden(&self) -> Erasures {
        let Some(newest) = self.erasures.iter().last() else { return Erasures::default() };
        let is_applied = self.log.as_ref().is_some_and(|log| log.rewritten().reached.order >= newest.order);
        if is_applied { Erasures::default() } else { self.erasures.clone() }
    }
}

fn rewrite_goal(log: &PartitionLog, jobs: &Jobs) -> RewriteTarget {
    let rewrites = |state: &&JobState| state.order.kind.erases() || state.order.kind.retires();
    let job = jobs.of_topic(log.id().topic).rfind(rewrites).map_or(0, |state| state.order.id);
    RewriteTarget { order: job, is_encrypted: log.writing_generation().is_some() }
}

#[cfg(test)]
mod tests;
