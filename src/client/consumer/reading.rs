//! A single consumer read: it takes records, possibly in several steps, and then either delivers or discards them.
//!
//! Invariant: positions advance only in [`ConsumerPoll::finish`]. If a read is dropped, the next one gets the same
//! records.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::fetching::ERROR_BACKOFF;
use super::state::{ConsumerCore, CursorPosition, GroupConsumerState};
use crate::client::client_blocking;
use crate::error::ClientError;
use crate::leaders::PartitionName;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, WallMillis};
use ottla_base::memory::http_record_bytes;
use ottla_records::{BatchError, BatchHeader, BatchRecordSelection, Codec, Header, crc_matches, visit_bounded};

/// The approximate memory limit for the records of one [`ConsumerPoll::take`].
const HELD_BYTES_MAX: usize = 4 << 20;
/// A record with more headers is an error. A two-byte header takes 64 bytes in memory.
const HEADERS_MAX: usize = 100_000;
/// How long a `take` waits for records that had been dropped for lack of memory.
const REFETCH_WAIT: Duration = Duration::from_millis(500);
/// Uncompressed batches up to this size are read on the async thread.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// A record as a consumer gets it.
#[derive(Clone, Debug)]
pub struct ConsumedRecord {
    pub source: Arc<PartitionName>,
    pub offset: Offset,
    pub timestamp_ms: WallMillis,
    /// True if the broker has set the timestamp.
    pub is_append_time: bool,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

/// A read in progress.
pub struct ConsumerPoll<'a> {
    core: &'a ConsumerCore,
    /// Bytes of the keys and values so far; `None` before the first record.
    taken_bytes: Option<usize>,
}

/// The buffer of one partition, while its records are read outside the lock.
struct BufferedRun {
    source: Arc<PartitionName>,
    batches: Arc<[(BatchHeader, Bytes)]>,
    from: Offset,
    end: Offset,
}

/// The records of one [`ConsumerPoll::take`].
#[derive(Default)]
struct TakenRecords {
    records: Vec<ConsumedRecord>,
    taken_bytes: Option<usize>,
    bytes_max: usize,
    record_bytes_max: usize,
    held_bytes: usize,
    /// Each run that was started, and the next offset to read in it.
    reached: Vec<(BufferedRun, Offset)>,
    failure: Option<ClientError>,
}

impl ConsumedRecord {
    /// The combined size of the key and the value.
    pub fn data_bytes(&self) -> usize {
        self.key.iter().chain(&self.value).map(Bytes::len).sum()
    }
}

impl<'a> ConsumerPoll<'a> {
    pub(super) fn begin(core: &'a ConsumerCore) -> ConsumerPoll<'a> {
        core.change(|state| {
            state.is_processing = false;
            state.revoked.clear();
            state.cursors.values_mut().for_each(|cursor| cursor.processed_offset = cursor.known_position());
        });
        ConsumerPoll { core, taken_bytes: None }
    }

    /// Waits until there is something to [`take`](ConsumerPoll::take), holding no memory beyond the shared budget in
    /// the meantime. Returns false if the read should end, at the deadline or because of a rebalance. Fails only if the
    /// read has no records yet.
    pub async fn wait(&mut self, deadline: Instant) -> Result<bool, ClientError> {
        let core = self.core;
        let has_records = self.taken_bytes.is_some();
        let look = |state: &mut GroupConsumerState| {
            if !state.is_paused() && (state.is_starved || state.cursors.values().any(|it| it.buffer.is_some())) {
                return Some(Ok(true));
            }
            if has_records && (state.is_paused() || state.failure.is_some()) {
                return Some(Ok(false));
            }
            core.fetch_needed.notify_one();
            state.failure.take().map(Err)
        };
        loop {
            // The end of a partition's backoff does not change the state, so it triggers no wakeup.
            match core.wait(deadline.min(core.env().now() + ERROR_BACKOFF / 2), look).await {
                Some(found) => return found,
                None if core.env().now() >= deadline => return Ok(false),
                None => {}
            }
        }
    }

    /// Returns the next records, in offset order within each partition. The result may be empty. Returns `None` if the
    /// read should end, because its keys and values would exceed `bytes_max` or a record cannot be read. The read's
    /// first record may exceed the limit, and only a read without records fails. The caller must account for about 4
    /// MiB of memory, plus 2 MiB per leader.
    pub async fn take(&mut self, bytes_max: usize) -> Result<Option<Vec<ConsumedRecord>>, ClientError> {
        self.take_up_to(bytes_max, http_record_bytes(self.core.env().memory().shares().limit_bytes)).await
    }

    async fn take_up_to(
        &mut self,
        bytes_max: usize,
        record_bytes_max: usize,
    ) -> Result<Option<Vec<ConsumedRecord>>, ClientError> {
        let runs = self.buffered().await;
        let mut taken =
            TakenRecords { taken_bytes: self.taken_bytes, bytes_max, record_bytes_max, ..TakenRecords::default() };
        let cost = |(header, batch): &(BatchHeader, Bytes)| match header.codec() {
            Ok(Codec::None) => batch.len(),
            _ => INLINE_BYTES_MAX + 1,
        };
        let is_small = runs.iter().flat_map(|run| run.batches.iter()).map(cost).sum::<usize>() <= INLINE_BYTES_MAX;
        let work = move || {
            let is_cut = runs.into_iter().try_for_each(|run| taken.read_run(run)).is_break();
            (taken, is_cut)
        };
        let (taken, is_cut) = if is_small { work() } else { client_blocking(self.core.env(), work).await };
        self.taken_bytes = taken.taken_bytes;
        self.core.change(|state| {
            state.has_taken = self.taken_bytes.is_some();
            taken.reached.iter().for_each(|(run, next)| advance(state, run, *next));
            end_take(state);
        });
        match taken.failure {
            Some(error) if self.taken_bytes.is_none() => Err(error),
            _ => Ok(Some(taken.records).filter(|records| !(is_cut && records.is_empty()))),
        }
    }

    /// Puts back the most recently taken records, so that a later read gets them again.
    pub fn put_back(&mut self, records: &[ConsumedRecord]) {
        let mut state = self.core.state.lock();
        for record in records {
            if let Some(cursor) = state.cursors.get_mut(&record.source).filter(|it| it.taken_to > record.offset) {
                cursor.taken_to = record.offset;
                cursor.buffer = None;
            }
        }
    }

    /// Ends the read, marking the records that it has taken as delivered.
    pub fn finish(self) {
        let mut state = self.core.state.lock();
        state.is_processing = state.has_taken;
        for cursor in state.cursors.values_mut() {
            if let CursorPosition::At(position) = &mut cursor.position {
                *position = cursor.taken_to;
            }
        }
    }

    /// Returns the buffered data. Data that was dropped for lack of memory is fetched again first.
    async fn buffered(&self) -> Vec<BufferedRun> {
        let core = self.core;
        let was_starved = core.change(|state| {
            state.is_taking = true;
            std::mem::take(&mut state.is_starved)
        });
        let look = |state: &mut GroupConsumerState| {
            let runs = if state.is_paused() { Vec::new() } else { runs_of(state) };
            state.has_taken |= !runs.is_empty();
            if runs.is_empty() && was_starved && !state.is_paused() {
                core.fetch_needed.notify_one();
                return None;
            }
            Some(runs)
        };
        core.wait(core.env().now() + REFETCH_WAIT, look).await.unwrap_or_default()
    }
}

/// As [`ConsumerPoll::take`], for a caller that has the memory for a record of `record_bytes_max`.
pub async fn take_within(
    reading: &mut ConsumerPoll<'_>,
    bytes_max: usize,
    record_bytes_max: usize,
) -> Result<Option<Vec<ConsumedRecord>>, ClientError> {
    reading.take_up_to(bytes_max, record_bytes_max).await
}

impl Drop for ConsumerPoll<'_> {
    fn drop(&mut self) {
        self.core.change(|state| {
            state.has_taken = false;
            end_take(state);
            for cursor in state.cursors.values_mut() {
                if let Some(position) = cursor.known_position().filter(|position| *position != cursor.taken_to) {
                    cursor.taken_to = position;
                    cursor.buffer = None;
                }
            }
        });
    }
}

impl TakenRecords {
    /// Reads one run. Returns `Break` when no more records should be taken.
    fn read_run(&mut self, run: BufferedRun) -> ControlFlow<()> {
        let mut next = run.end;
        let mut stopped = ControlFlow::Continue(());
        for (header, batch) in run.batches.iter().filter(|(header, _)| header.next_offset() > run.from) {
            let before = (self.records.len(), self.taken_bytes);
            match self.read_batch(&run, header, batch) {
                Ok(None) => continue,
                Ok(Some(offset)) => next = offset,
                Err(error) => {
                    self.records.truncate(before.0);
                    self.taken_bytes = before.1;
                    next = header.base_offset.max(run.from);
                    let why = format!("{}, offset {next}: {error}", run.source);
                    self.failure = Some(ClientError::Unavailable { code: ErrorCode::CorruptMessage, why });
                }
            }
            stopped = ControlFlow::Break(());
            break;
        }
        self.reached.push((run, next));
        stopped
    }

    /// Returns the offset of the first record that was not taken.
    fn read_batch(
        &mut self,
        run: &BufferedRun,
        header: &BatchHeader,
        batch: &Bytes,
    ) -> Result<Option<Offset>, BatchError> {
        if !crc_matches(batch) {
            return Err(BatchError::Record("batch checksum mismatch"));
        }
        let choice =
            BatchRecordSelection { record_bytes_max: self.record_bytes_max, ..BatchRecordSelection::since(run.from) };
        visit_bounded(batch, &choice, HEADERS_MAX, |record| {
            let record = match record {
                Ok(record) => record,
                Err(offset) => {
                    let most =
                        format!("{} bytes (see ottla.memory.bytes) or {HEADERS_MAX} headers", choice.record_bytes_max);
                    let why = format!("{}, offset {offset}: the record exceeds the limit of {most}", run.source);
                    self.failure = Some(ClientError::Unavailable { code: ErrorCode::MessageTooLarge, why });
                    return ControlFlow::Break(offset);
                }
            };
            let offset = record.offset(header);
            let timestamp_ms = record.timestamp(header);
            let held_bytes = record.held_bytes();
            let source = Arc::clone(&run.source);
            let key = record.key;
            let value = record.value;
            let headers = record.headers;
            let is_append_time = header.timestamp_type_is_append();
            let record = ConsumedRecord { source, offset, timestamp_ms, is_append_time, key, value, headers };
            let bytes = self.taken_bytes.unwrap_or(0) + record.data_bytes();
            if self.held_bytes >= HELD_BYTES_MAX || (self.taken_bytes.is_some() && bytes > self.bytes_max) {
                return ControlFlow::Break(offset);
            }
            self.taken_bytes = Some(bytes);
            self.held_bytes += held_bytes;
            self.records.push(record);
            ControlFlow::Continue(())
        })
    }
}

fn runs_of(state: &GroupConsumerState) -> Vec<BufferedRun> {
    let runs = state.cursors.iter().filter_map(|(name, cursor)| {
        let buffer = cursor.buffer.as_ref()?;
        let source = Arc::new(name.clone());
        let batches = Arc::clone(&buffer.batches);
        Some(BufferedRun { source, batches, from: cursor.taken_to, end: buffer.end })
    });
    runs.collect()
}

/// Notes that the records of a run are taken up to `next`.
fn advance(state: &mut GroupConsumerState, run: &BufferedRun, next: Offset) {
    if let Some(cursor) = state.cursors.get_mut(&run.source).filter(|it| it.taken_to == run.from) {
        cursor.taken_to = next;
        cursor.buffer.take_if(|buffer| buffer.end <= next);
    }
}

/// Drops the buffers that do not fit in the shared memory budget.
fn end_take(state: &mut GroupConsumerState) {
    state.is_taking = false;
    state.cursors.values_mut().for_each(|cursor| drop(cursor.buffer.take_if(|buffer| buffer.room.is_none())));
}
