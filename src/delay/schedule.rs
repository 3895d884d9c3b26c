//! The waiting records of one partition, and the next step of their delivery. Pure.
//!
//! The records that are due first are held in memory, up to a budget. For the others, each *chunk* of the log keeps
//! only their number and their smallest key, and is read again when that key approaches.
//!
//! Invariants:
//! * Every waiting record below `scanned` is in `late`, in `near`, or counted in its chunk's `far_count`.
//! * A chunk's records in `near` are exactly its waiting records with a key below its `far_min`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{ControlFlow, Range, RangeInclusive};

use bytes::Bytes;

use crate::cursor::{CursorSpan, DelayCursor, DueKey, KEY_MIN, SPANS_MAX};
use ottla_base::ids::{Offset, WallMillis};
use ottla_base::sabotage::{DelaySabotage, on_in_delay};
use ottla_records::due::due_ms;
use ottla_records::{BatchHeader, BatchRecordSelection, Codec, Record, visit_records};

const CHUNK_BYTES_MIN: usize = if cfg!(test) { 600 } else { 128 << 10 };
const CHUNK_BYTES_MAX: usize = 1 << 30;
/// The bounds of the chunk limit, which scales with the memory budget. Above the limit, adjacent chunks are merged.
const CHUNKS_MAX: RangeInclusive<usize> = if cfg!(test) { 8..=8 } else { 256..=8192 };
/// The cursor records any run of at least this many offsets without a waiting record, so that a new leader can skip it.
const GAP_OFFSETS_MIN: Offset = if cfg!(test) { 3 } else { 10_000 };
/// The memory overhead of the collections for each record, excluding the record itself.
const ENTRY_BYTES: usize = 128;

pub(crate) struct Schedule {
    /// The committed cursor, plus the spans started since that commit.
    cursor: DelayCursor,
    /// The next offset to read.
    scanned: Offset,
    /// Records that arrived with a key that the cursor has passed, by offset. Raising its `end` delivers them.
    late: VecDeque<(DueKey, Record)>,
    late_bytes: usize,
    near: BTreeMap<DueKey, Record>,
    near_bytes: usize,
    /// The chunks, keyed by first offset. Each contains at least one waiting record.
    chunks: BTreeMap<Offset, LogChunk>,
    chunk_bytes: usize,
    /// The `far_min` of every chunk that has one.
    far_mins: BTreeSet<DueKey>,
    far_count: usize,
    /// The limit for `near_bytes`; the limit for `late_bytes` is half of it. A single record may exceed either limit.
    pub budget_bytes: usize,
    /// The codec of the last batch that was read.
    pub codec: Codec,
}

#[derive(Default)]
struct LogChunk {
    end: Offset,
    bytes: usize,
    near_count: usize,
    far_count: usize,
    far_min: Option<DueKey>,
}

/// A chunk that is being read again. No step may be taken until [`Schedule::end_refill`].
pub(crate) struct Refill {
    pub offsets: Range<Offset>,
    from: DueKey,
}

/// The records of one transaction, and the cursor after it.
pub(crate) struct DeliveryStep {
    pub records: Vec<Record>,
    pub cursor: DelayCursor,
    late_count: usize,
}

impl Schedule {
    pub fn new(cursor: DelayCursor, budget_bytes: usize) -> Schedule {
        Schedule {
            scanned: cursor.lowest,
            cursor,
            late: VecDeque::new(),
            late_bytes: 0,
            near: BTreeMap::new(),
            near_bytes: 0,
            chunks: BTreeMap::new(),
            chunk_bytes: CHUNK_BYTES_MIN,
            far_mins: BTreeSet::new(),
            far_count: 0,
            budget_bytes,
            codec: Codec::None,
        }
    }

    pub fn cursor(&self) -> &DelayCursor {
        &self.cursor
    }

    pub fn scanned(&self) -> Offset {
        self.scanned
    }

    /// True until everything that the cursor covers has been read. Until then, nothing can be delivered.
    pub fn is_loading(&self) -> bool {
        self.scanned < self.cursor.end
    }

    /// No record before this offset is waiting.
    pub fn lowest(&self) -> Offset {
        let waiting = self.chunks.keys().next().copied().into_iter().chain(self.late.front().map(|(key, _)| key.1));
        waiting.min().unwrap_or(self.scanned)
    }

    pub fn waiting(&self) -> usize {
        self.late.len() + self.near.len() + self.far_count
    }

    pub fn next_due_ms(&self) -> Option<WallMillis> {
        let firsts = [self.late.front().map(|(key, _)| key), self.near.keys().next(), self.far_mins.first()];
        firsts.into_iter().flatten().map(|key| key.0).min()
    }

    /// False if no further record can be read until some have been delivered.
    pub fn can_scan(&self, delay_ms: i64, now_ms: WallMillis) -> bool {
        match self.cursor.spans.last() {
            _ if self.is_loading() => true,
            Some(last) if last.delay_ms == delay_ms && last.delivered.0 <= now_ms => {
                self.late_bytes <= self.budget_bytes / 2
            }
            _ => self.late.is_empty() && !self.has_too_many_spans(),
        }
    }

    pub fn has_too_many_spans(&self) -> bool {
        self.cursor.spans.len() >= SPANS_MAX
    }

    /// Adds the batches of a fetch that starts at `scanned` and ends at `next`, as far as [`Schedule::can_scan`]
    /// allows.
    pub fn scan(
        &mut self,
        batches: &[(BatchHeader, Bytes)],
        next: Offset,
        delay_ms: i64,
        now_ms: WallMillis,
    ) -> Result<(), String> {
        for (header, batch) in batches {
            let mut is_first = true;
            let stopped = visit(header, batch, self.scanned..Offset::MAX, |offset, record| {
                self.scanned = offset;
                if !self.can_scan(delay_ms, now_ms) {
                    return ControlFlow::Break(());
                }
                if !self.is_loading() {
                    self.begin_span(delay_ms, now_ms);
                    self.cursor.epoch = header.leader_epoch;
                }
                self.add(header, record, &mut is_first);
                self.scanned = offset + 1;
                ControlFlow::Continue(())
            })?;
            self.codec = header.codec().unwrap_or(Codec::None);
            if stopped {
                return Ok(());
            }
        }
        self.scanned = self.cursor.skip_closed(self.scanned.max(next));
        Ok(())
    }

    fn begin_span(&mut self, delay_ms: i64, now_ms: WallMillis) {
        if self.cursor.spans.last().is_none_or(|last| last.delay_ms != delay_ms || last.delivered.0 > now_ms) {
            self.cursor.spans.push(CursorSpan { from: self.scanned, delay_ms, delivered: KEY_MIN });
        }
    }

    /// A chunk begins only with the first waiting record of a batch, so that no batch is decoded for two chunks.
    fn add(&mut self, header: &BatchHeader, record: Record, may_begin_chunk: &mut bool) {
        let (key, is_passed) = self.key_of(header, &record);
        let last = self.chunks.values_mut().next_back();
        let is_full = last.is_none_or(|last| {
            last.bytes += bytes_of(&record);
            (last.bytes > self.chunk_bytes || key.1 - last.end >= GAP_OFFSETS_MIN) && *may_begin_chunk
        });
        if is_passed && !self.is_loading() && !on_in_delay(DelaySabotage::LateRecordSkipped) {
            self.late_bytes += bytes_of(&record);
            self.late.push_back((key, record));
        } else if !is_passed {
            *may_begin_chunk = false;
            if is_full {
                self.merge_chunks();
                self.chunks.insert(key.1, LogChunk { bytes: bytes_of(&record), ..LogChunk::default() });
            }
            self.chunk_of(key).end = key.1 + 1;
            self.hold(key, record);
        }
    }

    /// The key of a record, and whether the cursor has passed it.
    fn key_of(&self, header: &BatchHeader, record: &Record) -> (DueKey, bool) {
        let offset = record.offset(header);
        let span = self.cursor.span_of(offset).expect("every record that is read lies in a span");
        let key = (due_ms(header, record, span.delay_ms), offset);
        (key, key <= span.delivered)
    }

    fn chunk_of(&mut self, key: DueKey) -> &mut LogChunk {
        self.chunks.range_mut(..=key.1).next_back().expect("every waiting record lies in a chunk").1
    }

    fn hold(&mut self, key: DueKey, record: Record) {
        let is_last = self.near_bytes >= self.budget_bytes && self.near.last_key_value().is_some_and(|it| *it.0 < key);
        let chunk = self.chunk_of(key);
        if is_last || chunk.far_min.is_some_and(|far_min| far_min < key) {
            return self.count_as_far(key);
        }
        chunk.near_count += 1;
        self.near_bytes += bytes_of(&record);
        self.near.insert(key, record);
        while let Some(last) = self.near.last_entry()
            && self.near_bytes - bytes_of(last.get()) >= self.budget_bytes.max(1)
        {
            let (key, record) = last.remove_entry();
            self.near_bytes -= bytes_of(&record);
            self.chunk_of(key).near_count -= 1;
            self.count_as_far(key);
        }
    }

    fn count_as_far(&mut self, key: DueKey) {
        self.far_count += 1;
        let chunk = self.chunk_of(key);
        chunk.far_count += 1;
        if chunk.far_min.is_none_or(|far_min| key < far_min) {
            if let Some(before) = chunk.far_min.replace(key) {
                self.far_mins.remove(&before);
            }
            self.far_mins.insert(key);
        }
    }

    /// Merges the closest adjacent chunks if there are too many chunks. A refill then also reads the offsets between
    /// them.
    fn merge_chunks(&mut self) {
        if self.chunks.len() < (self.budget_bytes / (4 * ENTRY_BYTES)).clamp(*CHUNKS_MAX.start(), *CHUNKS_MAX.end()) {
            return;
        }
        self.chunk_bytes = self.chunk_bytes.saturating_mul(2).min(CHUNK_BYTES_MAX);
        let mut gaps = Vec::from_iter(self.gaps(self.scanned).map(|gap| gap.end - gap.start));
        let gap_max = *gaps.select_nth_unstable(self.chunks.len() * 3 / 4).1;
        let mut chunks = std::mem::take(&mut self.chunks).into_iter().peekable();
        while let Some((start, mut chunk)) = chunks.next() {
            if let Some((_, next)) = chunks.next_if(|(next_start, _)| next_start - chunk.end <= gap_max) {
                chunk = LogChunk {
                    end: next.end,
                    bytes: chunk.bytes + next.bytes,
                    near_count: chunk.near_count + next.near_count,
                    far_count: chunk.far_count + next.far_count,
                    far_min: chunk.far_min.into_iter().chain(next.far_min).min(),
                };
            }
            self.chunks.insert(start, chunk);
        }
        self.far_mins = self.chunks.values().filter_map(|chunk| chunk.far_min).collect();
        for key in Vec::from_iter(self.near.keys().copied()) {
            if self.chunk_of(key).far_min.is_some_and(|far_min| far_min < key) {
                self.take_near(key);
                self.count_as_far(key);
            }
        }
    }

    /// For each chunk, the offsets between it and the next one, as far as they are below `end`.
    fn gaps(&self, end: Offset) -> impl Iterator<Item = Range<Offset>> {
        let starts = self.chunks.keys().skip(1).copied().chain([end]);
        self.chunks.values().zip(starts).map(move |(chunk, next_start)| chunk.end..next_start.min(end))
    }

    fn take_near(&mut self, key: DueKey) {
        self.near_bytes -= self.near.remove(&key).as_ref().map_or(0, bytes_of);
        self.chunk_of(key).near_count -= 1;
    }

    /// Returns the next chunk to re-read, if the records that can be delivered without it fill less than half of the
    /// budget.
    pub fn begin_refill(&mut self) -> Option<Refill> {
        let from = *self.far_mins.first().filter(|_| !self.is_loading())?;
        let mut ready_bytes = 0;
        for record in self.near.range(..from).map(|(_, record)| record) {
            ready_bytes += bytes_of(record);
            if ready_bytes >= self.budget_bytes / 2 {
                return None;
            }
        }
        self.far_mins.remove(&from);
        let (start, chunk) = self.chunks.range_mut(..=from.1).next_back()?;
        self.far_count -= std::mem::take(&mut chunk.far_count);
        chunk.far_min = None;
        Some(Refill { offsets: *start..chunk.end, from })
    }

    /// Adds the records of the chunk from the offset `from` on.
    pub fn refill(&mut self, refill: &Refill, from: Offset, batches: &[(BatchHeader, Bytes)]) -> Result<(), String> {
        for (header, batch) in batches.iter().filter(|(header, _)| header.base_offset < refill.offsets.end) {
            visit(header, batch, from..refill.offsets.end, |_, record| {
                let (key, is_passed) = self.key_of(header, &record);
                if key >= refill.from && !is_passed {
                    self.hold(key, record);
                }
                ControlFlow::Continue(())
            })?;
        }
        Ok(())
    }

    pub fn end_refill(&mut self, refill: &Refill) {
        self.drop_chunk_if_empty(refill.offsets.start);
    }

    fn drop_chunk_if_empty(&mut self, offset: Offset) {
        let chunk = self.chunks.range(..=offset).next_back();
        if let Some((&start, _)) = chunk.filter(|(_, chunk)| chunk.near_count + chunk.far_count == 0) {
            self.chunks.remove(&start);
        }
        if self.chunks.is_empty() {
            self.chunk_bytes = CHUNK_BYTES_MIN;
        }
    }

    /// Chooses what to deliver now: at most `records_max` records, and about `bytes_max` bytes. The schedule must not
    /// be loading.
    pub fn step(&self, now_ms: WallMillis, records_max: usize, bytes_max: usize) -> DeliveryStep {
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut take = |record: &Record| {
            let fits = records.len() < records_max && bytes < bytes_max;
            if fits {
                bytes += bytes_of(record);
                records.push(record.clone());
            }
            fits
        };
        let late_count = self.late.iter().take_while(|(key, record)| key.0 <= now_ms && take(record)).count();
        let end = self.late.get(late_count).map_or(self.scanned, |(key, _)| key.1);
        let mut cursor = DelayCursor { lowest: self.lowest().min(end), end, ..self.cursor.clone() };
        if late_count == self.late.len() {
            let horizon = self.far_mins.first().copied().unwrap_or((WallMillis::MAX, Offset::MAX));
            let due = self.near.range(..horizon).take_while(|(key, record)| key.0 <= now_ms && take(record));
            due.last().into_iter().for_each(|(key, _)| cursor.deliver_up_to(*key));
        }
        self.gaps(end).filter(|gap| gap.end - gap.start >= GAP_OFFSETS_MIN).for_each(|gap| cursor.close(gap));
        cursor.compact_spans(|from, until| {
            self.chunks.range(..until).next_back().is_some_and(|(_, chunk)| chunk.end > from)
        });
        DeliveryStep { records, cursor, late_count }
    }

    /// Removes the records of a committed step from the schedule.
    pub fn commit(&mut self, step: DeliveryStep) {
        self.late_bytes -= self.late.drain(..step.late_count).map(|(_, record)| bytes_of(&record)).sum::<usize>();
        for key in Vec::from_iter(self.near.keys().take(step.records.len() - step.late_count).copied()) {
            self.take_near(key);
            self.drop_chunk_if_empty(key.1);
        }
        self.cursor = step.cursor;
    }
}

/// Calls `each` for the batch's records in `offsets`. Returns true if `each` stopped the iteration early.
fn visit(
    header: &BatchHeader,
    batch: &[u8],
    offsets: Range<Offset>,
    mut each: impl FnMut(Offset, Record) -> ControlFlow<()>,
) -> Result<bool, String> {
    let choice = BatchRecordSelection { offsets: offsets.start..=offsets.end - 1, record_bytes_max: usize::MAX };
    let stopped = visit_records(batch, &choice, |record| each(record.offset(header), record));
    stopped.map(|it| it.is_some()).map_err(|why| format!("cannot read offset {}: {why}", header.base_offset))
}

fn bytes_of(record: &Record) -> usize {
    record.held_bytes() + ENTRY_BYTES
}

#[cfg(test)]
mod tests;
