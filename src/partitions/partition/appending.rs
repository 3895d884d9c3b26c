//! Appending to a partition that this broker leads, and acknowledging the append to the producer.
//!
//! Invariants: a batch is validated without a lock. Then a single lock covers the leadership and ISR checks, offset
//! assignment and queuing the write, so none of them can change in between, and writes are in offset order. A rejected
//! batch is assigned no offset.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::topic_settings::{chunk_span, produce_rules};
use super::{Core, MirrorMode, Partition, Role};
use crate::verifications::Verifications;
use crate::waiters::OffsetWait;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_base::sabotage;
use ottla_base::verified::TxnVerificationState;
use ottla_config::{CompressionType, SubjectStrategy};
use ottla_records::compression::DECODED_BYTES_MAX;
use ottla_records::restored::RestoredBatch;
use ottla_records::{BatchHeader, Checked, Codec, ProduceRejected};
use ottla_storage::append_origin::AppendOrigin;
use ottla_storage::engine::StorageFailure;
use ottla_storage::log::{Appended, Incoming, PartitionLog};
use ottla_storage::producers::TransactionMarker;

/// The largest batch that an async worker recompresses itself.
const INLINE_COMPRESS_BYTES_MAX: usize = 64 * 1024;

/// The error message of the only policy that rejects a batch.
const MIRRORED: &str =
    "The topic is mirrored from another cluster and is read-only until `ottla cluster-mirrors --stop` is run.";

/// Where a batch comes from (Kafka's `AppendOrigin`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// A producer: every rule of Produce applies.
    Client,
    /// A coordinator on this broker, which writes to its internal topic as long as the partition is led in this epoch.
    Coordinator(LeaderEpoch),
}

/// Which replicas must have a batch before its producer gets a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acks {
    /// acks=0: there is no response.
    None,
    /// acks=1
    Leader,
    /// acks=all: every in-sync replica, and at least `min.insync.replicas`.
    All,
}

impl Acks {
    /// Parses the acks value of a request.
    pub fn parse(acks: i16) -> Option<Acks> {
        match acks {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }
}

/// Why an append was rejected. No offset was assigned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppendRejected {
    pub code: ErrorCode,
    pub message: String,
    /// The invalid records: the index of each in the batch, and what is wrong with it (KIP-467).
    pub records: Vec<(i32, Option<String>)>,
}

impl From<ErrorCode> for AppendRejected {
    fn from(code: ErrorCode) -> AppendRejected {
        let message = if code == ErrorCode::PolicyViolation { MIRRORED } else { "" };
        AppendRejected { code, message: message.to_owned(), records: Vec::new() }
    }
}

impl From<ProduceRejected> for AppendRejected {
    fn from(refused: ProduceRejected) -> AppendRejected {
        AppendRejected { code: refused.code, message: refused.message, records: refused.records }
    }
}

/// A producer's batch in the log, for which the producer expects a response.
pub struct ProducedBatch {
    partition: Arc<Partition>,
    appended: Appended,
    wait: AckWait,
}

/// What a producer waits for.
struct AckWait {
    reached: OffsetWait,
    acks: Acks,
    /// The log start offset or the error, set when the wait ends.
    outcome: Option<Result<Offset, ErrorCode>>,
}

impl AckWait {
    /// Waits until the response can be sent to the producer: with acks=all, until the in-sync replicas have its batch;
    /// otherwise, until the batch is on this leader's disk.
    async fn wait(&mut self, partition: &Partition) {
        if self.outcome.is_none() {
            self.outcome = Some((&mut self.reached).await.and_then(|()| self.acknowledge(partition)));
        }
    }

    /// The log start, if the batch is acknowledged by now.
    fn outcome(mut self, partition: &Partition) -> Result<Offset, ErrorCode> {
        self.outcome.unwrap_or_else(|| {
            self.reached.outcome().unwrap_or(Err(ErrorCode::RequestTimedOut))?;
            self.acknowledge(partition)
        })
    }

    fn acknowledge(&self, partition: &Partition) -> Result<Offset, ErrorCode> {
        let core = partition.core.lock();
        if self.acks == Acks::All {
            partition.check_committed_on_min_isr(&core)?;
        }
        Ok(core.log.as_ref().map_or(-1, |_| core.log_start()))
    }
}

impl ProducedBatch {
    /// Waits until the response can be sent to the producer. The caller sets the timeout, once for all batches of a
    /// request.
    pub fn wait(&mut self) -> impl Future<Output = ()> {
        self.wait.wait(&self.partition)
    }

    /// The position of the batch, and the log start offset. Returns `RequestTimedOut` if the batch is not acknowledged
    /// yet; it stays in the log.
    pub fn outcome(self) -> Result<(Appended, Offset), ErrorCode> {
        Ok((self.appended, self.wait.outcome(&self.partition)?))
    }
}

/// A batch that obeys the rules of its origin.
struct ValidBatch {
    batch: Bytes,
    checked: Checked,
    now_ms: WallMillis,
    chunk_ms_max: i64,
    /// The base offset of a restored batch. The batch is rejected if the log ends at a different offset.
    restored_at: Option<Offset>,
}

impl Partition {
    /// Appends one batch: either rejects it before an offset is assigned, or assigns offsets and queues the write.
    /// [`Partition::committed`] resolves when the in-sync replicas have it.
    pub fn append(self: &Arc<Self>, batch: Bytes, origin: Origin, acks: Acks) -> Result<Appended, AppendRejected> {
        self.append_verified(batch, origin, acks, TxnVerificationState::Unchecked)
    }

    /// Like [`Partition::append`]. A batch that begins a transaction on this partition must be verified by its
    /// coordinator.
    pub fn append_verified(
        self: &Arc<Self>,
        mut batch: Bytes,
        origin: Origin,
        acks: Acks,
        verified: TxnVerificationState,
    ) -> Result<Appended, AppendRejected> {
        self.append_validated(self.validate(&mut batch, origin, usize::MAX), origin, acks, verified)
    }

    fn append_validated(
        self: &Arc<Self>,
        validated: Result<ValidBatch, AppendRejected>,
        origin: Origin,
        acks: Acks,
        verified: TxnVerificationState,
    ) -> Result<Appended, AppendRejected> {
        match validated {
            Ok(batch) => self.write(batch, origin, acks, verified),
            // As in Kafka, only a broker that could append the batch rejects it as invalid.
            Err(refused) => {
                Err(self.check_append(&self.core.lock(), origin, acks).map_or_else(From::from, |_| refused))
            }
        }
    }

    /// Appends a producer's batch. Slow work runs on a blocking thread: recompressing large batches, and validating
    /// those that decode to more than [`DECODED_BYTES_MAX`].
    pub async fn append_produced(
        self: Arc<Self>,
        mut batch: Bytes,
        acks: Acks,
        verified: TxnVerificationState,
    ) -> Result<ProducedBatch, AppendRejected> {
        self.meters.produce_requests.fetch_add(1, Ordering::Relaxed);
        let appended = if let Some(validated) = self.validate_inline(&mut batch) {
            self.append_validated(validated, Origin::Client, acks, verified)
        } else {
            let partition = self.clone();
            let append = move || partition.append_verified(batch, Origin::Client, acks, verified);
            // Boxed, because otherwise the future of every produce request would be this large.
            Box::pin(self.env.blocking(append)).await
        };
        let appended = appended.inspect_err(|refused| {
            self.meters.failed_produce.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(
                partition = %self.name(), code = refused.code.name(), reason = refused.message,
                "produce batch rejected"
            );
        })?;
        // The wait begins here, in the order of the appends, so that it cannot miss the commit.
        let wait = self.begin_ack_wait(appended.epoch, appended.end_offset, acks);
        Ok(ProducedBatch { partition: self, appended, wait })
    }

    /// The topic's strategies for validating keys and values against the schema registry; `None` if neither is
    /// validated.
    pub fn schema_validation(&self) -> Option<[Option<SubjectStrategy>; 2]> {
        Some(self.settings.load().schema_validation()).filter(|strategies| *strategies != [None; 2])
    }

    /// Rejects a producer's batch if an append would reject it for its format or size. Appends nothing.
    pub async fn check_format(self: &Arc<Self>, batch: &Bytes) -> Result<(), ProduceRejected> {
        let partition = self.clone();
        let batch = batch.clone();
        let is_quick = BatchHeader::parse(&batch).is_ok_and(|header| header.codec() == Ok(Codec::None));
        let check = move || {
            let now_ms = partition.env.wall_ms();
            let settings = partition.settings();
            let rules = produce_rules((partition.topic(), partition.index()), &settings, now_ms);
            ottla_records::check_produced(&batch, &rules).map(drop)
        };
        if is_quick { check() } else { self.env.blocking(check).await }
    }

    /// Appends batches from a backup. Each must begin where the log ends, or it fails with `OffsetOutOfRange`. The
    /// producer gets the response for the last batch.
    pub async fn append_restored(self: Arc<Self>, batches: Bytes, acks: Acks) -> Result<ProducedBatch, AppendRejected> {
        let partition = self.clone();
        let append = move || {
            let now_ms = partition.env.wall_ms();
            let settings = partition.settings();
            let rules = produce_rules((partition.topic(), partition.index()), &settings, now_ms);
            let mut last = Err(ErrorCode::InvalidRecord.into());
            for restored in RestoredBatch::check(batches, rules.max_decoded_bytes).map_err(ProduceRejected::from)? {
                let checked = Checked::as_is(restored.header);
                let restored_at = Some(restored.header.base_offset);
                let chunk_ms_max = chunk_span(&settings);
                let valid = ValidBatch { batch: restored.bytes, checked, now_ms, chunk_ms_max, restored_at };
                last = Ok(partition.write(valid, Origin::Client, acks, TxnVerificationState::Unchecked)?);
            }
            last
        };
        let appended: Result<Appended, AppendRejected> = self.env.blocking(append).await;
        let appended = appended?;
        let wait = self.begin_ack_wait(appended.epoch, appended.end_offset, acks);
        Ok(ProducedBatch { partition: self, appended, wait })
    }

    /// Validates a producer's batch, unless that would take too long for an async worker, in which case `batch` is left
    /// unchanged.
    fn validate_inline(&self, batch: &mut Bytes) -> Option<Result<ValidBatch, AppendRejected>> {
        let keeps_codec = || self.settings.load().compression_type == CompressionType::Producer;
        if batch.len() > INLINE_COMPRESS_BYTES_MAX && !keeps_codec() {
            return None;
        }
        match self.validate(batch, Origin::Client, DECODED_BYTES_MAX) {
            // Only decoding reveals the size, and the topic may allow more than the limit that was tried.
            Err(refused) if refused.code == ErrorCode::MessageTooLarge && !batch.is_empty() => None,
            validated => Some(validated),
        }
    }

    /// Validates a batch by the rules of its origin, decoding at most `decoded_bytes_max`. A valid batch is moved out
    /// of `batch`, and recompressed if the topic requires it. Takes no lock.
    fn validate(
        &self,
        batch: &mut Bytes,
        origin: Origin,
        decoded_bytes_max: usize,
    ) -> Result<ValidBatch, AppendRejected> {
        let now_ms = self.env.wall_ms();
        let settings = self.settings.load();
        let (batch, checked) = match origin {
            Origin::Client => {
                let mut rules = produce_rules((self.topic(), self.index()), &settings, now_ms);
                rules.max_decoded_bytes = rules.max_decoded_bytes.min(decoded_bytes_max);
                let checked = ottla_records::check_produced(batch, &rules)?;
                ottla_records::normalize_batch(mem::take(batch), checked, &rules)?
            }
            Origin::Coordinator(_) => {
                let header = BatchHeader::parse(batch).map_err(|_| ErrorCode::CorruptMessage)?;
                (mem::take(batch), Checked::as_is(header))
            }
        };
        Ok(ValidBatch { batch, checked, now_ms, chunk_ms_max: chunk_span(&settings), restored_at: None })
    }

    /// Checks leadership and ISR and appends the batch, under one lock.
    fn write(
        self: &Arc<Self>,
        valid: ValidBatch,
        origin: Origin,
        acks: Acks,
        verified: TxnVerificationState,
    ) -> Result<Appended, AppendRejected> {
        let ValidBatch { batch, checked, now_ms, chunk_ms_max, restored_at } = valid;
        let count = u64::try_from(checked.header.records_count).unwrap_or(0);
        let bytes = batch.len() as u64;
        let mut core = self.core.lock();
        let core = &mut *core;
        let epoch = self.check_append(core, origin, acks)?;
        let high_watermark = core.high_watermark;
        let log = core.log.as_mut().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if restored_at.is_some_and(|base_offset| base_offset != log.log_end())
            && !sabotage::on(sabotage::SchemasWrittenBlindly)
        {
            return Err(ErrorCode::OffsetOutOfRange.into());
        }
        let done = self.when_written(log, i64::from(checked.header.last_offset_delta) + 1);
        let origin = match origin {
            Origin::Client => AppendOrigin::Client,
            Origin::Coordinator(_) => AppendOrigin::Coordinator,
        };
        let header = checked.header;
        if header.is_transactional() {
            let none = Verifications::default();
            core.verifications.as_deref().unwrap_or(&none).admit(log.producers(), &header, origin, verified)?;
        }
        let incoming = Incoming { batch, checked, now_ms, epoch, chunk_ms_max, origin };
        let appended = log.append_leader(incoming, high_watermark, done)?;
        if !appended.duplicate {
            core.verifications.iter_mut().for_each(|it| it.used(&header));
            self.replication.traffic.note(self.id, &self.meters);
            self.meters.messages_in.fetch_add(count, Ordering::Relaxed);
            self.meters.bytes_in.fetch_add(bytes, Ordering::Relaxed);
            let from_memory = !header.is_transactional() && restored_at.is_none() && self.acks_from_memory();
            core.record_append(appended.base_offset, from_memory);
            core.count_producers(&self.env);
            if from_memory {
                self.update_high_watermark(core);
            }
        }
        if sabotage::on(sabotage::HighWatermarkAhead) {
            core.advance_high_watermark(appended.end_offset);
        }
        Ok(appended)
    }

    /// Appends the marker that ends a producer's transaction, as with acks=all. A marker that is in the log already is
    /// not repeated.
    pub fn append_marker(self: &Arc<Self>, marker: &TransactionMarker, origin: Origin) -> Result<Appended, ErrorCode> {
        let now_ms = self.env.wall_ms();
        let chunk_ms_max = chunk_span(&self.settings.load());
        let mut core = self.core.lock();
        let core = &mut *core;
        let is_open = |log: &PartitionLog| log.producers().has_open_txn(marker.producer_id, marker.producer_epoch);
        if core.mirror != MirrorMode::Off && !core.log.as_ref().is_some_and(is_open) {
            // A transaction that added this partition could not write to it, but must still be able to end.
            let end = core.high_watermark;
            let append_time_ms = ottla_records::NO_TIMESTAMP;
            let epoch = core.leading()?;
            return Ok(Appended { base_offset: end, end_offset: end, append_time_ms, duplicate: true, epoch });
        }
        let epoch = self.check_append(core, origin, Acks::All)?;
        let high_watermark = core.high_watermark;
        let log = core.log.as_mut().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let done = self.when_written(log, 1);
        let appended = log.append_marker(marker, (epoch, now_ms, chunk_ms_max), high_watermark, done)?;
        core.verifications.iter_mut().for_each(|it| it.ended(marker));
        core.record_append(appended.base_offset, false);
        core.count_producers(&self.env);
        Ok(appended)
    }

    /// The callback that the engine invokes when the next `records` records of `log` are on disk.
    pub(super) fn when_written(
        self: &Arc<Self>,
        log: &PartitionLog,
        records: i64,
    ) -> impl FnOnce(Result<(), StorageFailure>) + Send + use<> {
        let partition = self.clone();
        let directory = log.directory();
        let end = log.log_end() + records;
        move |outcome| partition.written(directory, Some(end), &outcome)
    }

    /// Returns the epoch to append in. Fails if this broker does not lead, or if the ISR is too small for `acks`.
    fn check_append(&self, core: &Core, origin: Origin, acks: Acks) -> Result<LeaderEpoch, ErrorCode> {
        let epoch = core.leading()?;
        core.check_not_mirrored()?;
        match origin {
            // The tier may already have other records at these offsets.
            _ if core.awaits_manifest() => Err(ErrorCode::NotEnoughReplicas),
            Origin::Coordinator(since) if since != epoch => Err(ErrorCode::NotLeaderOrFollower),
            _ if acks == Acks::All && !self.isr_meets_minimum(core) => Err(ErrorCode::NotEnoughReplicas),
            _ => Ok(epoch),
        }
    }

    /// Resolves when the high watermark is at least `end`, an offset that the log had in `epoch`. Fails if this replica
    /// loses leadership first, or has not been leader without interruption since `epoch`: the log may now have other
    /// records there.
    pub fn committed(&self, epoch: LeaderEpoch, end: Offset) -> OffsetWait {
        let mut core = self.core.lock();
        match core.leading_since(epoch) {
            _ if sabotage::on(sabotage::AckBeforeWrite) => OffsetWait::Over(Ok(())),
            Ok(()) if core.high_watermark < end => core.waiters.get_or_insert_default().commits.register(end),
            outcome => OffsetWait::Over(outcome),
        }
    }

    /// Resolves when everything below `end` is on this leader's stable storage.
    pub fn synced(&self, end: Offset) -> OffsetWait {
        let mut core = self.core.lock();
        match core.role {
            _ if core.durable_end >= end => OffsetWait::Over(Ok(())),
            Role::Offline(code) => OffsetWait::Over(Err(code)),
            Role::Leading(_) | Role::Following(_) => core.waiters.get_or_insert_default().syncs.register(end),
        }
    }

    /// Begins the wait of a producer whose batch ended at `end` in `epoch`.
    fn begin_ack_wait(&self, epoch: LeaderEpoch, end: Offset, acks: Acks) -> AckWait {
        let reached = match acks {
            Acks::None => OffsetWait::Over(Ok(())),
            Acks::All if !sabotage::on(sabotage::AcksAllOfOne) => self.committed(epoch, end),
            Acks::Leader if self.acks_from_memory() && self.core.lock().acknowledged_end() >= end => {
                OffsetWait::Over(Ok(()))
            }
            Acks::Leader | Acks::All => self.synced(end),
        };
        AckWait { reached, acks, outcome: None }
    }

    /// The wait of a producer, for a batch that a test has appended itself.
    #[cfg(test)]
    pub fn acknowledged(
        self: &Arc<Self>,
        end: (LeaderEpoch, Offset),
        acks: Acks,
        timeout: std::time::Duration,
    ) -> ottla_base::env::BoxFuture<'static, Result<(), ErrorCode>> {
        let partition = self.clone();
        let (epoch, end) = end;
        let mut wait = self.begin_ack_wait(epoch, end, acks);
        Box::pin(async move {
            partition.env.timeout(timeout, wait.wait(&partition)).await;
            wait.outcome(&partition).map(drop)
        })
    }
}
