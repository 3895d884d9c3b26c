//! Moving a partition to another data directory of this broker (KIP-113, KIP-858; Kafka's `ReplicaAlterLogDirsThread`
//! and `Partition.maybeReplaceCurrentWithFutureReplica`).
//!
//! Invariants: the log serves clients and followers until its copy, the future log, is complete and replaces it under
//! the partition's lock. Before that, the log records its destination on its own disk, so that a startup without the
//! other disk does not mistake the old log for the current one. The old log is deleted once the replacement is on disk
//! and the controller knows the new directory; until then, a crash may make it current again. Nothing is compacted
//! during a move, because the copy would miss the change.
//!
//! Each disk writes at its own speed, and startup sees whatever each of them has (`stored_logs`). So a step waits for
//! the preceding write wherever the combined state of the two disks could otherwise be misinterpreted. A log records
//! that it is leaving only when no log other than its copy can be mistaken for the current one, the log replaced by the
//! previous move has been deleted from its disk, and the controller knows where the log is.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::disk_write::DiskWrite;
use super::log_move::LogMove;
use super::log_work::LogWork;
use super::topic_settings::chunk_span;
use super::{Core, Partition};
use crate::replication::ReplicationContext;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, Offset, TopicName};
use ottla_config::TopicSettings;
use ottla_storage::dirs::DataDir;
use ottla_storage::engine::IoClass;
use ottla_storage::engine::StorageFailure;
use ottla_storage::log::{Copied, CopyRead, CopyStep, PartitionLog, TruncationPlan, next_step};
use ottla_storage::state::LogRole;

/// The copy of a log that moves to another directory, for DescribeLogDirs.
#[derive(Clone, Copy, Debug)]
pub struct FutureLog {
    pub directory: KafkaUuid,
    pub bytes: u64,
    /// The number of offsets that the copy is missing; negative if the log was truncated.
    pub lag: i64,
}

/// The result of one step of a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveProgress {
    /// There is nothing to move any more.
    Ended,
    /// This many bytes were copied.
    Copied(u64),
    /// The move has to wait for something else.
    Waiting,
    /// The future log has replaced the log, after copying this many more bytes.
    Finished(u64),
}

/// What a step does without the partition's lock.
enum MoveStep {
    Wait(DiskWrite),
    Truncate(TruncationPlan),
    /// Copies records: their first offset, and the log version at which they were read.
    Copy(CopyRead, Offset, u16),
    /// Waits until the future log is prepared for this log version.
    Prepare(DiskWrite, u16),
    Replace,
    Nothing(MoveProgress),
}

impl Partition {
    /// Starts or continues a move of the log to `target`. A move to a different directory is cancelled first. If the
    /// log is already in `target`, nothing else happens. `may_begin` holds the error to return if no new copy may be
    /// started now.
    pub fn move_to(&self, target: &DataDir, may_begin: Result<(), ErrorCode>) -> Result<(), ErrorCode> {
        let mut core = self.core.lock();
        let core = &mut *core;
        let log = core.log.as_mut().filter(|log| !log.is_offline()).ok_or(ErrorCode::KafkaStorageError)?;
        let from = log.directory();
        if core.moving.future.as_ref().is_some_and(|future| future.directory() == target.id) {
            return Ok(());
        }
        if target.id == from {
            self.cancel_move(core);
            return Ok(());
        }
        may_begin?;
        self.cancel_move(core);
        let future = target.create_future(self.id, from).map_err(|_| ErrorCode::KafkaStorageError)?;
        tracing::info!(
            partition = %self.name(), %from, to = %target.id,
            "replica move between log directories started"
        );
        core.moving.future = Some(Box::new(future));
        core.interrupt_work();
        self.replication.queues.moving.add(self.id);
        Ok(())
    }

    fn cancel_move(&self, core: &mut Core) {
        let Some(future) = core.moving.future.take() else { return };
        tracing::info!(
            partition = %self.name(), to = %future.directory(),
            "replica move between log directories cancelled"
        );
        // If the disk has failed, the next startup finds the copy and continues the move.
        let _ = future.destroy();
        if let Some(log) = core.log.as_mut().filter(|log| log.role() != LogRole::Settled) {
            let _ = log.settle(|_| {});
        }
    }

    /// Hosts the logs that were found at startup: the partition's own, and the future log or the replaced log of a
    /// move.
    pub fn host_stored(
        env: &Env,
        replication: &Arc<ReplicationContext>,
        topic: TopicName,
        (mut log, future, replaced): (PartitionLog, Option<PartitionLog>, Option<PartitionLog>),
        settings: Arc<TopicSettings>,
    ) -> Partition {
        if future.is_none() && log.role() != LogRole::Settled {
            // A rejected write means that the disk has failed, which the engine has reported.
            let _ = log.settle(|_| {});
        }
        let partition = Partition::host(env, replication, (log.id(), topic), Some(log), settings);
        if let Some(future) = &future {
            tracing::info!(
                partition = %partition.name(), to = %future.directory(),
                "replica move between log directories resumed"
            );
            replication.queues.moving.add(partition.id);
        }
        let is_replacement_durable = replaced.is_some();
        let future = future.map(Box::new);
        let replaced = replaced.map(Box::new);
        partition.core.lock().moving = LogMove { future, replaced, is_replacement_durable, ..LogMove::default() };
        partition
    }

    /// The future log, if the partition is moving.
    pub fn future(&self) -> Option<FutureLog> {
        let core = self.core.lock();
        let log = core.log.as_ref()?;
        let future = core.moving.future.as_ref()?;
        let lag = log.log_end() - future.log_end();
        Some(FutureLog { directory: future.directory(), bytes: future.bytes(), lag })
    }

    /// The directory in which the controller last believed this replica to be.
    pub fn assigned_directory(&self) -> Option<KafkaUuid> {
        self.core.lock().moving.assigned()
    }

    /// Records the directory in which the controller believes this replica to be.
    pub fn set_assigned_directory(self: &Arc<Self>, directory: KafkaUuid) {
        let mut core = self.core.lock();
        core.moving.assign(directory);
        self.delete_replaced_log(&mut core);
    }

    /// Deletes the log that a move has replaced, once no crash can make it current again.
    fn delete_replaced_log(self: &Arc<Self>, core: &mut Core) {
        let here = core.log.as_ref().map(PartitionLog::directory);
        if !core.moving.is_replacement_durable || core.moving.assigned() != here {
            return;
        }
        let Some(replaced) = core.moving.replaced.take() else { return };
        let partition = self.clone();
        let deleted = move |outcome: Result<(), StorageFailure>| {
            partition.core.lock().moving.is_deletion_pending = outcome.is_err()
        };
        core.moving.is_deletion_pending = true;
        if let Err(failure) = replaced.destroy_and_tell(deleted) {
            tracing::warn!(
                partition = %self.name(), %failure,
                "cannot delete the source log of a replica move, keeping it until restart"
            );
        }
    }

    /// The log's directory, once that disk has the log as the partition's current one. Only then may it be reported to
    /// the controller.
    pub fn confirmed_directory(&self) -> Option<KafkaUuid> {
        let core = self.core.lock();
        let here = core.log.as_ref()?.directory();
        (!core.moving.is_replacing()).then_some(here)
    }

    /// True if the partition has a pending move that no task is executing yet. The caller must then execute it with
    /// [`Partition::continue_move`].
    pub fn claim_move(&self) -> bool {
        let moving = &mut self.core.lock().moving;
        let is_unclaimed = !moving.has_mover && moving.future.is_some();
        moving.has_mover |= is_unclaimed;
        is_unclaimed
    }

    /// Executes one step of the move. `replacing` is held while the future log replaces the log. After an error, a
    /// later step may succeed.
    pub async fn continue_move(self: &Arc<Self>, replacing: &Semaphore) -> Result<MoveProgress, String> {
        match self.next_move_step()? {
            MoveStep::Nothing(progress) => Ok(progress),
            MoveStep::Wait(write) => {
                // The next step notices a failed disk.
                write.succeeded().await;
                Ok(MoveProgress::Copied(0))
            }
            MoveStep::Truncate(plan) => self.truncate_future(plan).await,
            MoveStep::Copy(read, from, log_version) => self.copy_to_future(read, from, log_version).await,
            MoveStep::Prepare(write, log_version) => {
                if write.succeeded().await {
                    self.core.lock().moving.prepared = Some(log_version);
                }
                Ok(MoveProgress::Copied(0))
            }
            MoveStep::Replace => {
                // The semaphore is closed when the broker stops.
                let Ok(_permit) = replacing.acquire().await else { return Ok(MoveProgress::Ended) };
                self.replace_with_future().await
            }
        }
    }

    fn next_move_step(&self) -> Result<MoveStep, String> {
        let mut core = self.core.lock();
        if !core.may_run(LogWork::Move) {
            return Ok(MoveStep::Nothing(MoveProgress::Waiting));
        }
        let Core { log, moving, durable_end, log_version, pending_truncations, .. } = &mut *core;
        let (Some(log), Some(future)) = (log.as_mut().filter(|log| !log.is_offline()), moving.future.as_mut()) else {
            moving.has_mover = false;
            return Ok(MoveStep::Nothing(MoveProgress::Ended));
        };
        if future.is_offline() {
            tracing::warn!(partition = %self.name(), "replica move aborted: the destination log directory is offline");
            moving.future = None;
            moving.has_mover = false;
            let _ = log.settle(|_| {});
            return Ok(MoveStep::Nothing(MoveProgress::Ended));
        }
        let (done, write) = DiskWrite::new();
        let from = match next_step(log.extent(), future.extent()) {
            CopyStep::Restart(at) => {
                return future.restart_at(at, done).map(|()| MoveStep::Wait(write)).map_err(|failure| failure.0);
            }
            CopyStep::Raise(to) => {
                return future.delete_before(to, done).map(|()| MoveStep::Wait(write)).map_err(|failure| failure.0);
            }
            CopyStep::Truncate(to) => return Ok(MoveStep::Truncate(future.plan_truncation(to))),
            CopyStep::Copy(from) => from,
            CopyStep::Level => log.log_end(),
        };
        if log.rest(from).is_none() {
            // What is not on disk yet is in memory, unless there is very much of it.
            let is_readable = *durable_end > from;
            let copy = || MoveStep::Copy(log.plan_copy(from, *durable_end), from, *log_version);
            return Ok(if is_readable { copy() } else { MoveStep::Nothing(MoveProgress::Waiting) });
        }
        let to = future.directory();
        if moving.prepared != Some(*log_version) {
            let adopted = future.adopt_producers(log, done);
            return adopted.map(|()| MoveStep::Prepare(write, *log_version)).map_err(|failure| failure.0);
        }
        if !moving.may_leave(log.directory()) || *pending_truncations > 0 {
            // The completion of a truncation is reported by the disk that the log is still on.
            return Ok(MoveStep::Nothing(MoveProgress::Waiting));
        }
        if log.role() == (LogRole::Leaving { to }) {
            return Ok(MoveStep::Replace);
        }
        log.leave(to, done).map(|()| MoveStep::Wait(write)).map_err(|failure| failure.0)
    }

    async fn truncate_future(&self, plan: TruncationPlan) -> Result<MoveProgress, String> {
        let to = plan.directory();
        let truncation = self.env.blocking(move || plan.prepare()).await.map_err(|failure| failure.0)?;
        let (done, write) = DiskWrite::new();
        let is_queued = {
            let mut core = self.core.lock();
            let Some(future) = core.moving.future.as_mut().filter(|future| future.directory() == to) else {
                return Ok(MoveProgress::Copied(0));
            };
            let queued = if truncation.to() <= future.log_start() {
                future.restart_at(truncation.to(), done).map(|()| true)
            } else {
                future.truncate(truncation, done).map(|end| end.is_some())
            };
            queued.map_err(|failure| failure.0)?
        };
        // If the future log has changed since the plan was made, the next step makes another one.
        if is_queued {
            write.succeeded().await;
        }
        Ok(MoveProgress::Copied(0))
    }

    async fn copy_to_future(&self, read: CopyRead, from: Offset, log_version: u16) -> Result<MoveProgress, String> {
        let copied = self.env.blocking(move || IoClass::Reclaim.run(|| read.run())).await;
        let copied =
            copied.inspect_err(|_| self.mark_suspect(from..from + 1)).map_err(|failure| failure.to_string())?;
        let bytes = copied.bytes();
        let span_ms_max = chunk_span(&self.settings.load());
        let (done, write) = DiskWrite::new();
        {
            let mut core = self.core.lock();
            let core = &mut *core;
            let (Some(log), Some(future)) = (&core.log, core.moving.future.as_mut()) else {
                return Ok(MoveProgress::Copied(0));
            };
            if core.log_version != log_version || !append_copied(future, log, copied, (span_ms_max, false), done)? {
                return Ok(MoveProgress::Copied(0));
            }
        }
        write.succeeded().await;
        Ok(MoveProgress::Copied(bytes))
    }

    /// Replaces the log with the future log, if that is complete.
    async fn replace_with_future(self: &Arc<Self>) -> Result<MoveProgress, String> {
        let span_ms_max = chunk_span(&self.settings.load());
        let (bytes, write) = {
            let mut core = self.core.lock();
            let core = &mut *core;
            let is_free = core.may_run(LogWork::Move);
            let may_leave = core.log.as_ref().is_some_and(|log| core.moving.may_leave(log.directory()));
            let (Some(log), Some(future)) = (&mut core.log, core.moving.future.as_mut()) else {
                return Ok(MoveProgress::Copied(0));
            };
            let to = future.directory();
            let is_ready = matches!(next_step(log.extent(), future.extent()), CopyStep::Copy(_) | CopyStep::Level)
                && log.role() == (LogRole::Leaving { to })
                && core.moving.prepared == Some(core.log_version)
                && may_leave
                && is_free
                && core.pending_truncations == 0;
            let Some(rest) = log.rest(future.log_end()).filter(|_| is_ready) else {
                return Ok(MoveProgress::Copied(0));
            };
            let bytes = rest.bytes();
            let durable_end = future.log_end();
            if !append_copied(future, log, rest, (span_ms_max, true), |_| {})? {
                return Ok(MoveProgress::Copied(0));
            }
            let partition = self.clone();
            let end = future.log_end();
            let (done, write) = DiskWrite::after(move |outcome| partition.on_replacement_written(to, end, outcome));
            future.take_place_of(log, core.high_watermark, done).map_err(|failure| failure.0)?;
            core.moving.replaced = core.moving.future.take();
            // Until this swap, `replaced` holds the copy.
            core.moving.replaced.iter_mut().for_each(|future| std::mem::swap(log, future));
            core.moving.is_replacement_durable = false;
            core.moving.has_mover = false;
            // From now on, only what is on the new disk counts as durable. Committed records stay committed, because
            // the old disk has them.
            core.durable_end = durable_end;
            core.interrupt_work();
            tracing::info!(partition = %self.name(), %to, end, "replica move between log directories completed");
            (bytes, write)
        };
        write.succeeded().await;
        // The old log is deleted after the controller has learnt of the new directory.
        self.replication.queues.misplaced.add(self.id);
        Ok(MoveProgress::Finished(bytes))
    }

    /// Called when the replacement log, which is in `directory` and ends at `end`, is on disk, or when writing it has
    /// failed.
    fn on_replacement_written(
        self: &Arc<Self>,
        directory: KafkaUuid,
        end: Offset,
        outcome: &Result<(), StorageFailure>,
    ) {
        if outcome.is_ok() {
            let mut core = self.core.lock();
            core.moving.is_replacement_durable = true;
            self.delete_replaced_log(&mut core);
        }
        // This wakes the readers that wait for the replacement.
        self.written(directory, Some(end), outcome);
    }
}

/// Appends copied records to the future log. Returns false if they do not continue from its end.
fn append_copied(
    future: &mut PartitionLog,
    log: &PartitionLog,
    copied: Copied,
    (span_ms_max, is_last): (i64, bool),
    done: impl FnOnce(Result<(), StorageFailure>) + Send + 'static,
) -> Result<bool, String> {
    let appended = future.append_copied(log, copied, (span_ms_max, is_last), done);
    appended.map_err(|code| {
        format!("cannot append the records to the replica in the destination log directory (error {code:?})")
    })
}

#[cfg(test)]
mod tests;
