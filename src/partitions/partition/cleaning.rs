//! Incremental compaction of one partition, while the partition serves clients.
//!
//! Invariants: records are read and filtered without the partition's lock and off the async workers; the lock is held
//! while one rewritten chunk is queued. A step is on disk before the next one begins, so producers wait for at most one
//! chunk.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::disk_write::DiskWrite;
use super::log_work::LogWork;
use super::reading::Isolation;
use super::topic_settings::{chunk_span, segment_span};
use super::{Core, Partition};
use ottla_base::env::{Env, SupervisedProgress};
use ottla_base::ids::{Offset, WallMillis};
use ottla_base::pacing::{Pacer, time_at_rate};
use ottla_records::clean::Horizon;
use ottla_storage::compaction::{CleanableRange, CleanableRules, CleanerPass, Rewrite};
use ottla_storage::engine::IoClass;
use ottla_storage::key_offsets::OffsetMap;
use ottla_storage::log::{ColdRead, PartitionLog};
use ottla_storage::retention::Chunk;

/// Why a compaction ended early.
#[derive(Debug)]
pub enum CleaningError {
    /// The partition was deleted, its disk failed, or its policy changed. Nothing is wrong with the log.
    Aborted,
    /// The disk has no free space for the rewritten batches.
    NoSpace,
    /// The log cannot be compacted, for this reason.
    Uncleanable(String),
}

/// The part of a partition that could be compacted, and whether compaction is due.
#[derive(Clone, Copy, Debug)]
pub struct Dirty {
    pub dirt: CleanableRange,
    /// By how many milliseconds the age of the oldest dirty record exceeds `max.compaction.lag.ms`.
    pub overdue_ms: i64,
    /// The dirty ratio exceeds the topic's threshold, or compaction is overdue.
    pub due: bool,
}

/// What one compaction did.
#[derive(Clone, Copy, Default, Debug)]
pub struct PassFigures {
    pub bytes_read: u64,
    pub bytes_written: u64,
    /// Bytes on disk that the pass has made obsolete.
    pub bytes_freed: u64,
    /// The fraction of the key table that was in use, from 0 to 1.
    pub utilization: f64,
}

/// Limits how fast compactions read and write (`log.cleaner.io.max.bytes.per.second`; Kafka's `Throttler`).
pub struct CleanerThrottle {
    bytes_per_second: f64,
    pacer: Arc<Mutex<Pacer>>,
    progress: Option<SupervisedProgress>,
}

impl CleanerThrottle {
    pub fn new(_env: &Env, bytes_per_second: f64) -> CleanerThrottle {
        CleanerThrottle { bytes_per_second, pacer: Arc::default(), progress: None }
    }

    /// The same limit, for a compaction that reports each of its steps to `progress`.
    pub(crate) fn reporting_to(&self, progress: SupervisedProgress) -> CleanerThrottle {
        CleanerThrottle { pacer: self.pacer.clone(), progress: Some(progress), ..*self }
    }

    /// Counts `bytes` that were read or written, and waits for as long as they take at the limit.
    pub async fn wait(&self, env: &Env, bytes: u64) {
        self.progress.iter().for_each(SupervisedProgress::advance);
        let cost = time_at_rate(bytes, self.bytes_per_second).min(Duration::from_secs(3600));
        if cost <= Duration::from_micros(1) {
            return;
        }
        let until = self.pacer.lock().reserve(env.now(), cost).end;
        self.progress.iter().for_each(|progress| progress.pause_until(until));
        env.sleep_until(until).await;
    }
}

impl Partition {
    /// What could be compacted now; `None` if that is nothing, or the topic is not compacted.
    pub async fn dirty(&self) -> Option<Dirty> {
        let settings = self.settings();
        if !settings.cleanup_policy.compact {
            return None;
        }
        let now_ms = self.env.wall_ms();
        let (dirt, first) = {
            let core = self.core.lock();
            let (log, stable) = core.cleanable()?;
            let dirt = log.dirt(&self.dirty_rules(), stable, now_ms);
            if dirt.dirty_bytes == 0 {
                return None;
            }
            let lag_matters = settings.max_compaction_lag_ms < i64::MAX;
            (dirt, lag_matters.then(|| log.read(dirt.from, dirt.up_to, 0, true)))
        };
        let oldest_ms = match first {
            None => None,
            Some(Ok(batches)) => oldest_ms(&batches),
            Some(Err(cold)) => self.oldest_on_disk(cold).await,
        };
        let overdue_ms = oldest_ms.map_or(0, |oldest_ms| {
            now_ms.saturating_sub(settings.max_compaction_lag_ms).saturating_sub(oldest_ms).max(0)
        });
        let due = overdue_ms > 0 || dirt.ratio() > settings.min_cleanable_dirty_ratio;
        Some(Dirty { dirt, overdue_ms, due })
    }

    async fn oldest_on_disk(&self, cold: ColdRead) -> Option<WallMillis> {
        // The compaction will hit the same failure and report it.
        self.env.blocking(move || cold.run()).await.ok().and_then(|batches| oldest_ms(&batches))
    }

    fn dirty_rules(&self) -> CleanableRules {
        let settings = self.settings();
        CleanableRules {
            segment_bytes: u64::try_from(settings.segment_bytes).unwrap_or(0),
            segment_ms: segment_span(&settings),
            lag_ms_min: settings.min_compaction_lag_ms,
        }
    }

    /// Compacts the part of the log that is dirty now, using `keys` as the key table.
    pub async fn clean(
        self: &Arc<Self>,
        keys: OffsetMap,
        throttle: &CleanerThrottle,
    ) -> Result<PassFigures, CleaningError> {
        self.split_large_chunks().await?;
        let settings = self.settings();
        let horizon = Horizon { now_ms: self.env.wall_ms(), delete_retention_ms: settings.delete_retention_ms };
        let (mut pass, log_version) = {
            let core = self.core.lock();
            let (log, stable) = core.cleanable().ok_or(CleaningError::Aborted)?;
            let dirt = log.dirt(&self.dirty_rules(), stable, horizon.now_ms);
            // Retention may have deleted it since.
            if dirt.dirty_bytes == 0 {
                return Err(CleaningError::Aborted);
            }
            (log.pass(dirt, horizon, keys), core.log_version)
        };
        let mut figures = PassFigures::default();
        for chunk in pass.dirty_chunks() {
            let (held, learnt) = self.step(pass, chunk, CleanerPass::learn).await?;
            pass = held;
            figures.bytes_read += chunk.bytes;
            throttle.wait(&self.env, chunk.bytes).await;
            if !learnt {
                break;
            }
        }
        figures.utilization = pass.utilization();
        if pass.end() <= pass.begin() {
            return Err(CleaningError::Uncleanable(
                "log.cleaner.dedupe.buffer.size is too small to hold the keys of a single batch; increase this \
                 setting"
                    .into(),
            ));
        }
        for chunk in pass.chunks() {
            let (held, rewrite) = self.step(pass, chunk, CleanerPass::rewrite).await?;
            pass = held;
            let written = rewrite.bytes_written();
            figures.bytes_read += chunk.bytes;
            figures.bytes_written += written;
            figures.bytes_freed += chunk.bytes.saturating_sub(rewrite.bytes) + written;
            self.replace(rewrite, log_version).await?;
            throttle.wait(&self.env, chunk.bytes + written).await;
        }
        self.finish_pass(pass.end(), log_version).await?;
        Ok(figures)
    }

    /// Splits the chunks that were joined before compaction was enabled for the topic.
    async fn split_large_chunks(&self) -> Result<(), CleaningError> {
        let (chunks, log_version) = {
            let core = self.core.lock();
            let (log, stable) = core.cleanable().ok_or(CleaningError::Aborted)?;
            (log.large_chunks(stable), core.log_version)
        };
        for chunk in chunks {
            let split = self.env.blocking(move || IoClass::Reclaim.run(|| chunk.split())).await;
            let split = split.inspect_err(|_| self.mark_suspect(0..Offset::MAX));
            let split = split.map_err(|failure| CleaningError::Uncleanable(failure.0))?;
            self.core.lock().log_of_version(log_version)?.split_chunk(split).map_err(|_| CleaningError::Aborted)?;
        }
        Ok(())
    }

    /// Runs a step of a pass on a blocking thread.
    async fn step<T: Send + 'static>(
        &self,
        mut pass: CleanerPass,
        chunk: Chunk,
        work: fn(&mut CleanerPass, &Chunk) -> Result<T, String>,
    ) -> Result<(CleanerPass, T), CleaningError> {
        if !self.settings().cleanup_policy.compact {
            return Err(CleaningError::Aborted);
        }
        let (pass, outcome) = self
            .env
            .blocking(move || {
                let outcome = IoClass::Reclaim.run(|| work(&mut pass, &chunk));
                (pass, outcome)
            })
            .await;
        match outcome {
            Ok(outcome) => Ok((pass, outcome)),
            // Records of a deleted partition or on a failed disk cannot be read: nothing is wrong with the log.
            Err(_) if self.core.lock().cleanable().is_none() => Err(CleaningError::Aborted),
            Err(reason) => {
                self.mark_suspect(chunk.base_offset..chunk.next_offset);
                Err(CleaningError::Uncleanable(reason))
            }
        }
    }

    async fn replace(&self, rewrite: Rewrite, log_version: u16) -> Result<(), CleaningError> {
        let settings = self.settings();
        let span_ms_max = if settings.cleanup_policy.delete { chunk_span(&settings) } else { i64::MAX };
        if !self.claim_space(rewrite.bytes_written()).await {
            return Err(CleaningError::NoSpace);
        }
        let (done, write) = DiskWrite::new();
        let is_queued = {
            let mut core = self.core.lock();
            let log = core.log_of_version(log_version)?;
            log.replace(rewrite, span_ms_max, done).map_err(|_| CleaningError::Aborted)?
        };
        if !is_queued || write.succeeded().await { Ok(()) } else { Err(CleaningError::Aborted) }
    }

    async fn finish_pass(&self, cleaned_to: Offset, log_version: u16) -> Result<(), CleaningError> {
        let (done, write) = DiskWrite::new();
        let finished = self.core.lock().log_of_version(log_version)?.finish_pass(cleaned_to, done);
        if finished.is_ok() && write.succeeded().await { Ok(()) } else { Err(CleaningError::Aborted) }
    }
}

fn oldest_ms(batches: &[bytes::Bytes]) -> Option<WallMillis> {
    let header = ottla_records::BatchHeader::parse(batches.first()?).ok()?;
    Some(header.max_timestamp).filter(|&timestamp| timestamp >= 0)
}

impl Core {
    /// The log, if it still has this version: otherwise what a pass has read may be out of date.
    pub(super) fn log_of_version(&mut self, log_version: u16) -> Result<&mut PartitionLog, CleaningError> {
        self.log.as_mut().filter(|_| self.log_version == log_version).ok_or(CleaningError::Aborted)
    }

    /// The log and its last stable offset; `None` if the partition was deleted, its disk failed, or compaction has to
    /// wait for other work.
    fn cleanable(&self) -> Option<(&PartitionLog, Offset)> {
        let log = self.log.as_ref().filter(|log| !log.is_offline() && self.may_run(LogWork::Compaction))?;
        Some((log, self.offsets().ok()?.bound(Isolation::ReadCommitted)))
    }
}
