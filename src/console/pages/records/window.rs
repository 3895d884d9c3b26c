//! A cursor over the offsets of one partition, which moves forward or backward one fetch at a time. Pure.
//!
//! A fetch can only read forward. To move backward, a window estimates how many offsets fit into one fetch, and retries
//! with fewer if the response does not reach its current position.
//!
//! Invariants: an offset is removed from `left` only after a response has covered it. A step decompresses one batch, or
//! about a quarter of the maximum record size if that is more.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use ottla_base::ids::{Offset, PartitionIndex, WallMillis};
use ottla_client::FetchedBatches;
use ottla_records::{BatchHeader, BatchRecordSelection, Codec, Record, batches, visit_bounded};

/// A record with more headers is reported but not read.
pub(super) const HEADERS_MAX: usize = 10_000;
const FETCH_BYTES: i32 = 1 << 20;
/// The first fetch is small, because a page needs only a few records from most partitions.
const FIRST_FETCH_BYTES: i32 = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScanOrder {
    NewestFirst,
    OldestFirst,
}

/// A record and its position.
#[derive(Clone, Debug)]
pub(super) struct ScannedRecord {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp_ms: WallMillis,
    pub batch: BatchHeader,
    /// `None` if it is too large, or has too many headers.
    pub content: Option<Record>,
}

/// Decides whether a record matches. An error ends the scan of its partition.
pub(super) type RecordPredicate<'a> = &'a mut dyn FnMut(&ScannedRecord) -> Result<bool, String>;

/// The part of a partition that remains to be read.
#[derive(Clone, Debug)]
pub(super) struct ScanWindow {
    pub partition: PartitionIndex,
    pub left: Range<Offset>,
    /// The timestamp of the most recently scanned record.
    pub reached_ms: Option<WallMillis>,
    /// The decompressed size of the records scanned so far.
    pub bytes: usize,
    /// A larger record is reported but not read.
    pub record_bytes_max: usize,
    order: ScanOrder,
    /// The maximum number of records that a step returns. It doubles whenever a step reaches it.
    keep: usize,
    /// How many offsets the next fetch goes back.
    span: i64,
    fetch_bytes: i32,
}

impl ScannedRecord {
    fn held_bytes(&self) -> usize {
        self.content.as_ref().map_or(0, Record::held_bytes)
    }
}

impl ScanWindow {
    pub(super) fn new(partition: PartitionIndex, left: Range<Offset>, order: ScanOrder, keep: usize) -> ScanWindow {
        // In a topic with transactions every other offset may be a marker.
        let span = i64::try_from(keep).unwrap_or(i64::MAX).saturating_mul(2);
        let record_bytes_max = 32 << 20;
        let fetch_bytes = FIRST_FETCH_BYTES;
        ScanWindow { partition, left, reached_ms: None, bytes: 0, record_bytes_max, order, keep, span, fetch_bytes }
    }

    /// An upper bound on the record bytes that [`ScanWindow::take`] holds in memory.
    pub(super) fn held_bytes_max(&self, fetched: &FetchedBatches) -> usize {
        let mut headers = batches(fetched.records.clone()).map_while(Result::ok).map(|(header, _)| header);
        let is_compressed = headers.any(|header| header.codec() != Ok(Codec::None));
        let most = self.record_bytes_max + self.step_bytes();
        if is_compressed { most } else { most.min(2 * fetched.records.len()) }
    }

    fn step_bytes(&self) -> usize {
        self.record_bytes_max / 4
    }

    /// The offset and byte limit of the next fetch.
    pub(super) fn next_fetch(&self) -> (Offset, i32) {
        match self.order {
            ScanOrder::OldestFirst => (self.left.start, self.fetch_bytes),
            ScanOrder::NewestFirst => (self.left.end.saturating_sub(self.span).max(self.left.start), self.fetch_bytes),
        }
    }

    /// Processes the response to [`ScanWindow::next_fetch`]. Returns the matching records in scan order.
    pub(super) fn take(
        &mut self,
        fetched: FetchedBatches,
        picks: RecordPredicate<'_>,
    ) -> Result<Vec<ScannedRecord>, String> {
        let from = self.next_fetch().0;
        let stored = fetched.records.clone();
        let (mut data, next) = fetched.data(from)?;
        data.retain(|(header, _)| header.base_offset < self.left.end);
        self.fetch_bytes = FETCH_BYTES;
        let picked = match self.order {
            _ if next == from => Vec::new(),
            ScanOrder::OldestFirst => self.forward(&data, next, picks)?,
            ScanOrder::NewestFirst if next < self.left.end => {
                self.span = ((self.left.end - from) / 2).max(1);
                Vec::new()
            }
            ScanOrder::NewestFirst => {
                self.span = self.fitting_span(stored, from);
                self.backward(&data, from, picks)?
            }
        };
        if picked.len() >= self.keep {
            self.keep = self.keep.saturating_mul(2);
        }
        Ok(picked)
    }

    /// Estimates how many offsets would fill most of a fetch, based on the density of the offsets from `from` onwards.
    fn fitting_span(&self, stored: Bytes, from: Offset) -> i64 {
        let headers = batches(stored).map_while(Result::ok).map(|(header, _)| header);
        let within = headers.take_while(|header| header.base_offset < self.left.end);
        let (first, bytes) = within.fold((from, 0), |(first, bytes), header| {
            (first.min(header.base_offset), bytes + header.size_bytes() as i64)
        });
        let offsets = self.left.end.saturating_sub(first);
        let fitting = offsets.saturating_mul(i64::from(FETCH_BYTES) / 8 * 7).checked_div(bytes);
        fitting.unwrap_or(offsets.saturating_mul(4)).max(1)
    }

    fn forward(
        &mut self,
        data: &[(BatchHeader, Bytes)],
        next: Offset,
        picks: RecordPredicate<'_>,
    ) -> Result<Vec<ScannedRecord>, String> {
        let mut picked = Vec::new();
        let keep = self.keep;
        let bytes_max = self.bytes + self.step_bytes();
        for batch in data {
            let mut reached = None;
            let is_full = self.visit(batch, |record, bytes| {
                reached = Some((record.offset, record.timestamp_ms));
                picked.extend(picks(&record)?.then_some(record));
                Ok(picked.len() >= keep || bytes >= bytes_max)
            })?;
            if let Some((offset, timestamp_ms)) = reached {
                self.left.start = offset + 1;
                self.reached_ms = Some(timestamp_ms);
            }
            if is_full {
                return Ok(picked);
            }
        }
        self.left.start = next.min(self.left.end);
        Ok(picked)
    }

    fn backward(
        &mut self,
        data: &[(BatchHeader, Bytes)],
        from: Offset,
        picks: RecordPredicate<'_>,
    ) -> Result<Vec<ScannedRecord>, String> {
        let mut picked = Vec::new();
        let bytes_max = self.bytes + self.step_bytes();
        for batch in data.iter().rev() {
            let room = self.keep - picked.len();
            let mut last = VecDeque::new();
            let mut held_bytes = 0;
            let mut first_ms = None;
            let mut has_more = false;
            let step_bytes = self.step_bytes();
            self.visit(batch, |record, _| {
                first_ms.get_or_insert(record.timestamp_ms);
                if picks(&record)? {
                    held_bytes += record.held_bytes();
                    last.push_back(record);
                }
                while last.len() > room || last.len() > 1 && held_bytes > step_bytes {
                    held_bytes -= last.pop_front().map_or(0, |dropped| dropped.held_bytes());
                    has_more = true;
                }
                Ok(false)
            })?;
            (self.left.end, self.reached_ms) = match last.front().filter(|_| has_more) {
                Some(oldest) => (oldest.offset, Some(oldest.timestamp_ms)),
                None => (batch.0.base_offset.max(self.left.start), first_ms.or(self.reached_ms)),
            };
            picked.extend(last.into_iter().rev());
            if has_more || picked.len() >= self.keep || self.bytes >= bytes_max {
                return Ok(picked);
            }
        }
        self.left.end = self.left.end.min(from);
        Ok(picked)
    }

    /// Calls `take` with each remaining record of a batch and the current value of `bytes`, until it returns true.
    /// Returns whether it did.
    fn visit(
        &mut self,
        (header, batch): &(BatchHeader, Bytes),
        mut take: impl FnMut(ScannedRecord, usize) -> Result<bool, String>,
    ) -> Result<bool, String> {
        let choice = BatchRecordSelection {
            offsets: self.left.start..=self.left.end - 1,
            record_bytes_max: self.record_bytes_max,
        };
        let ended = visit_bounded(batch, &choice, HEADERS_MAX, |found| {
            let (offset, timestamp_ms) = match &found {
                Ok(record) => (record.offset(header), record.timestamp(header)),
                Err(offset) => (*offset, header.max_timestamp),
            };
            self.bytes += found.as_ref().map_or(self.step_bytes(), Record::held_bytes);
            let partition = self.partition;
            let content = found.ok();
            match take(ScannedRecord { partition, offset, timestamp_ms, batch: *header, content }, self.bytes) {
                Ok(false) => ControlFlow::Continue(()),
                ended => ControlFlow::Break(ended),
            }
        });
        ended.map_err(|why| format!("offset {}: {why}", header.base_offset))?.unwrap_or(Ok(false))
    }
}
