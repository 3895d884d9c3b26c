//! Copies one Kafka log into a data directory, as a follower would.
//!
//! The append rebuilds leader epochs, producer state and aborted transactions from the batches, so Kafka's indexes are
//! not read. Only Kafka's producer snapshot is read, because it includes producers whose batches were deleted and omits
//! those that expired.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::batches::{empty_batch, put};
use super::expiry::{ImportedCommits, forecast_of};
use super::log_dir::KafkaLog;
use super::segments::{SegmentReader, from_offset, segments_in};
use super::transfer::{TransferProgress, at};
use ottla_admin::mirrors::RetentionForecast;
use ottla_base::ids::internal_topics::CONSUMER_OFFSETS;
use ottla_base::ids::{LeaderEpoch, Offset, ProducerId, TopicIdPartition, WallMillis};
use ottla_config::TopicSettings;
use ottla_records::{layout, old_formats};
use ottla_storage::dirs::DataDir;
use ottla_storage::engine::StorageFailure;
use ottla_storage::log::{FollowerAppendError, FollowerBatches, PartitionLog};

/// How many expired producers may accumulate before they are removed.
const EXPIRED_PRODUCERS_MAX: usize = 10_000;

/// Why a log was not copied.
pub(super) enum LogImportError {
    /// The source is at fault, so another replica may work.
    Source(String),
    Target(String),
}

/// The inputs for copying one log.
pub(super) struct LogImport<'a> {
    pub source: &'a KafkaLog<'a>,
    pub target: &'a DataDir,
    pub progress: &'a TransferProgress,
    pub now_ms: WallMillis,
    pub settings: &'a TopicSettings,
}

/// What is known of a log after its batches were copied.
#[derive(Default)]
pub(super) struct ImportedLog {
    pub epoch: LeaderEpoch,
    /// Greater than every producer ID in the log.
    pub next_producer_id: ProducerId,
    pub bytes: u64,
    pub torn_bytes: u64,
    pub has_gaps: bool,
    pub expiring: Option<RetentionForecast>,
    pub commits: ImportedCommits,
    /// The producers that Kafka would know: those of the snapshot, and those that wrote after it.
    producers: BTreeSet<ProducerId>,
    snapshot_offset: Offset,
}

impl From<String> for LogImportError {
    fn from(why: String) -> LogImportError {
        LogImportError::Source(why)
    }
}

impl From<StorageFailure> for LogImportError {
    fn from(failure: StorageFailure) -> LogImportError {
        LogImportError::Target(failure.0)
    }
}

impl LogImport<'_> {
    /// Creates the log of partition `id`. If the source is at fault, the partial log is removed.
    pub(super) async fn run(&self, id: TopicIdPartition) -> Result<ImportedLog, LogImportError> {
        let mut log = self.target.create_log(id, |_| {})?;
        let copied = self.copy(&mut log).await;
        if let Err(LogImportError::Source(_)) = copied {
            log.destroy()?;
        }
        copied
    }

    async fn copy(&self, log: &mut PartitionLog) -> Result<ImportedLog, LogImportError> {
        let source = self.source;
        let segments = segments_in(&source.folder)?;
        let start = source.start(&segments);
        if start > 0 {
            log.restart_at(start, |_| {})?;
        }
        // A later snapshot may fall within a torn tail, which has not been detected yet.
        let (snapshot_offset, snapshot) = source.producers(start..=source.synced_to())?.unwrap_or_default();
        let producers = snapshot.iter().map(|producer| producer.id).collect();
        let mut imported = ImportedLog { producers, snapshot_offset, ..ImportedLog::default() };
        let mut reader = SegmentReader::new(from_offset(&segments, start), source.synced_to());
        while let Some(entries) = reader.read()? {
            self.progress.add(entries.len());
            self.append(log, entries, &mut imported)?;
            self.target.engine().wait_for_capacity().await;
        }
        let SegmentReader { end, torn_bytes, .. } = reader;
        if source.dir.is_clean && end < source.recovery_point() {
            let folder = source.folder.display();
            let synced = source.recovery_point();
            return Err(format!(
                "records are missing from {folder}: the log ends at offset {end}, but its recovery point is {synced}"
            )
            .into());
        }
        if end > log.log_end() {
            // Compaction has removed the last batches. Consumers and followers need a batch to advance to the end
            // offset.
            self.append(log, empty_batch(end - 1, imported.epoch), &mut imported)?;
        }
        if let Some((_, snapshot)) = source.producers(start..=log.log_end())? {
            log.add_snapshot_producers(&snapshot, self.now_ms)?;
            imported.producers.extend(snapshot.iter().map(|producer| producer.id));
        }
        log.keep_only_producers(|id| imported.producers.contains(&id))?;
        if let Some(cleaner_offset) = source.cleaner_offset().or(imported.has_gaps.then_some(0)) {
            log.finish_pass(cleaner_offset.min(log.log_end()), |_| {})?;
        }
        self.target.engine().wait_for_capacity().await;
        Ok(ImportedLog {
            torn_bytes,
            bytes: log.bytes(),
            expiring: forecast_of(log, self.settings, self.now_ms),
            ..imported
        })
    }

    fn append(&self, log: &mut PartitionLog, entries: Bytes, imported: &mut ImportedLog) -> Result<(), LogImportError> {
        let folder = &self.source.folder;
        let batches = old_formats::upgrade(entries, imported.epoch).map_err(at(folder))?;
        let batches = imported.note(batches, log).map_err(at(folder))?;
        if batches.is_empty() {
            return Ok(());
        }
        if self.source.topic == CONSUMER_OFFSETS {
            imported.commits.replay(&batches);
        }
        let appended = FollowerBatches::check(batches, LeaderEpoch::MAX).and_then(|batches| {
            log.append_follower(batches, (Offset::MAX, self.now_ms, self.settings.segment_ms), |_| {})
        });
        let end = appended.map_err(|refused| match refused {
            FollowerAppendError::Unsound(why) => LogImportError::Source(at(folder)(why)),
            FollowerAppendError::Overlap { base, .. } => {
                LogImportError::Source(at(folder)(format!("duplicate offset {base}")))
            }
            FollowerAppendError::Storage(_) => {
                LogImportError::Target(self.target.engine().failure().map_or("the disk is full".into(), |it| it.0))
            }
        })?;
        log.note_high_watermark(end);
        if log.producers().len() > 2 * imported.producers.len() + EXPIRED_PRODUCERS_MAX {
            log.keep_only_producers(|id| imported.producers.contains(&id))?;
        }
        Ok(())
    }
}

impl ImportedLog {
    /// Tracks the next batches, and returns those that extend past the log start. Old releases wrote some batches with
    /// a missing or decreasing leader epoch. Such a batch gets the previous epoch; the CRC does not cover that field.
    fn note(&mut self, batches: Bytes, log: &PartitionLog) -> Result<Bytes, ottla_records::BatchError> {
        let mut position = 0;
        let mut deleted_bytes = 0;
        let mut end = log.log_end();
        let mut corrected = None;
        for batch in ottla_records::batches(batches.clone()) {
            let (header, _) = batch?;
            if header.leader_epoch < self.epoch {
                let corrected = corrected.get_or_insert_with(|| batches.to_vec());
                put(corrected, position + layout::LEADER_EPOCH, &self.epoch.to_be_bytes());
            }
            position += header.size_bytes();
            if header.next_offset() <= log.log_start() {
                deleted_bytes = position;
            }
            if header.has_producer() && header.next_offset() > self.snapshot_offset {
                self.producers.insert(header.producer_id);
            }
            self.next_producer_id = self.next_producer_id.max(header.producer_id.saturating_add(1));
            self.epoch = self.epoch.max(header.leader_epoch);
            self.has_gaps |= header.base_offset > end;
            end = end.max(header.next_offset());
        }
        Ok(corrected.map_or(batches, Bytes::from).slice(deleted_bytes..))
    }
}
