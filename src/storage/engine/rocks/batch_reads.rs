//! Reading batches: rows are looked up ahead, so that the batches they point to are read together.

use bytes::Bytes;

use super::{Store, io_failed};
use crate::engine::chunk_cache::WANTED_SHARE;
use crate::engine::pending::StoredBatch;
use crate::engine::read_ahead::{RUN_ROWS_MAX, RowRun};
use crate::engine::value_format::ValuePlace;
use crate::engine::write::StorageFailure;
use crate::keys::{Family, Key};

/// Bytes of batches that a scan reads in its first step, and at most in one step.
const SCAN_BYTES_MIN: usize = 64 << 10;
const SCAN_BYTES_MAX: usize = 4 << 20;
/// The maximum distance on disk between the batches of one fetch, if they are read through the block cache. It keeps
/// consumers of interleaved partitions close together, so that each finds the blocks that the others have read.
const READ_SPAN_MAX: u64 = 8 << 20;
/// The minimum that such a fetch returns. The first batch may end before the requested offset, hence two.
const SPAN_ROWS_MIN: usize = 2;
const SPAN_BYTES_MIN: usize = 64 << 10;
/// Row read-ahead, as a multiple of the rows that the current read wanted.
const LOOK_AHEAD: usize = 4;

impl Store {
    pub(in crate::engine) fn scan(
        &self,
        family: Family,
        range: (Key, Key),
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<(), StorageFailure> {
        match family {
            Family::State => {
                self.visit_rows(family, range, None, &mut |key, row| visit(key, Bytes::copy_from_slice(row)))
            }
            Family::Batches => self.visit_batches(range, None, (SCAN_BYTES_MIN, u64::MAX), visit).map(drop),
        }
    }

    pub(in crate::engine) fn batches_from_floor(
        &self,
        range: (Key, Key),
        at: Key,
        bytes: usize,
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<Option<u64>, StorageFailure> {
        let first = self.visit_batches(range, Some(at), (bytes.clamp(1, SCAN_BYTES_MAX), READ_SPAN_MAX), visit)?;
        Ok(first.map(|first| self.0.values.written_since(first)))
    }

    /// Collects rows for `bytes_max` bytes of batches, reads those batches together and passes them to `visit`; then
    /// repeats with twice as many bytes. Returns the place of the first batch.
    fn visit_batches(
        &self,
        range: (Key, Key),
        floor_of: Option<Key>,
        (bytes_max, span_max): (usize, u64),
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> Result<Option<ValuePlace>, StorageFailure> {
        let outcome = Ok(true);
        let (rows, begin, seen, left) = (Vec::new(), None, (0, 0), Some(RowRun::new()));
        let mut ahead =
            BatchReader { store: self, rows, bytes: 0, bytes_max, span_max, begin, seen, visit, outcome, left };
        let generation = self.0.read_ahead.generation();
        let mut known = floor_of.and_then(|at| self.0.read_ahead.take(&at)).unwrap_or_default();
        ahead.rows.reserve(known.len());
        let mut last = None;
        while let Some(&(key, place)) = known.front().filter(|(key, _)| *key < range.1)
            && ahead.goes_on()
        {
            known.pop_front();
            last = Some(key);
            ahead.row(key, StoredBatch::At(place));
        }
        let is_all = ahead.goes_on() && !known.is_empty();
        last = known.back().map(|(key, _)| *key).or(last);
        if let Some(left) = &mut ahead.left {
            left.append(&mut known);
        }
        if (ahead.goes_on() && !is_all) || (last.is_some() && ahead.runs_low()) {
            let range = (last.unwrap_or(range.0), range.1);
            let floor_of = if last.is_none() { floor_of } else { None };
            self.visit_rows(Family::Batches, range, floor_of, &mut |key, row| {
                if last.is_none_or(|last| last.as_slice() != key) {
                    ahead.encoded_row(key, row);
                }
                ahead.goes_on() || ahead.looks_on()
            })?;
        }
        ahead.show();
        if let (Some(_), Some(left)) = (floor_of, ahead.left.take()) {
            self.0.values.read_ahead(&mut left.iter().map(|(_, place)| *place));
            self.0.read_ahead.keep(generation, left);
        }
        ahead.outcome.map(|_| ahead.begin)
    }
}

/// Buffers batch rows for `visit`, so that their values are read together.
struct BatchReader<'a> {
    store: &'a Store,
    rows: Vec<(Key, StoredBatch)>,
    bytes: usize,
    bytes_max: usize,
    /// The maximum distance from `begin`, once [`SPAN_ROWS_MIN`] and [`SPAN_BYTES_MIN`] are reached.
    span_max: u64,
    begin: Option<ValuePlace>,
    /// The total of rows and bytes so far.
    seen: (usize, usize),
    visit: &'a mut dyn FnMut(&[u8], Bytes) -> bool,
    /// Whether to continue.
    outcome: Result<bool, StorageFailure>,
    /// The consecutive rows after the wanted ones; `None` once one of them holds an inline batch.
    left: Option<RowRun>,
}

impl BatchReader<'_> {
    fn encoded_row(&mut self, key: &[u8], row: &[u8]) {
        match (Key::from_slice(key), StoredBatch::of(row)) {
            (Some(key), Ok(held)) => self.row(key, held),
            (None, _) => self.outcome = Err(StorageFailure("malformed key of a batch".into())),
            (_, Err(failure)) => self.outcome = Err(failure),
        }
    }

    fn row(&mut self, key: Key, held: StoredBatch) {
        if self.goes_on() && self.is_too_far(&held) {
            self.show();
            self.outcome = self.outcome.clone().map(|_| false);
        }
        if !self.goes_on() {
            return self.leave(key, &held);
        }
        self.bytes += held.bytes();
        self.seen = (self.seen.0 + 1, self.seen.1 + held.bytes());
        self.rows.push((key, held));
        if self.bytes >= self.bytes_max {
            self.show();
            self.bytes_max = (self.bytes_max * 2).min(SCAN_BYTES_MAX);
        }
    }

    fn goes_on(&self) -> bool {
        self.outcome == Ok(true)
    }

    /// True if more rows should be read ahead: a consumer that reads much usually continues.
    fn looks_on(&self) -> bool {
        let left = self.left.as_ref().filter(|_| self.span_max < u64::MAX && self.outcome.is_ok());
        left.is_some_and(|left| left.len() < RUN_ROWS_MAX.min(LOOK_AHEAD * self.seen.0))
    }

    /// True if too few rows were read ahead for another read of this size.
    fn runs_low(&self) -> bool {
        self.looks_on() && self.left.as_ref().is_some_and(|left| left.len() < self.seen.0)
    }

    fn leave(&mut self, key: Key, held: &StoredBatch) {
        match (held, &mut self.left) {
            (StoredBatch::At(place), Some(left)) => left.push_back((key, *place)),
            (StoredBatch::Inline(_), left) => *left = None,
            (_, None) => {}
        }
    }

    fn is_too_far(&mut self, held: &StoredBatch) -> bool {
        let StoredBatch::At(place) = held else { return false };
        let begin = *self.begin.get_or_insert(*place);
        let span = self.store.0.values.distance((begin.file, begin.at), (place.file, place.at));
        let is_scattered = self.seen.1 as u64 * WANTED_SHARE as u64 <= span;
        let has_enough = self.seen.0 >= SPAN_ROWS_MIN && self.seen.1 >= SPAN_BYTES_MIN;
        let may_end = self.span_max < u64::MAX && span > self.span_max && has_enough && !is_scattered;
        may_end && !self.store.0.values.is_arranged(place.file)
    }

    fn show(&mut self) {
        if self.outcome == Ok(true) {
            self.outcome = self.try_show();
        }
        self.rows.clear();
        self.bytes = 0;
    }

    fn try_show(&mut self) -> Result<bool, StorageFailure> {
        let placed = self.rows.iter().filter_map(|(_, held)| match held {
            StoredBatch::At(place) => Some(*place),
            StoredBatch::Inline(_) => None,
        });
        let mut places = Vec::with_capacity(self.rows.len());
        places.extend(placed);
        let mut read = self.store.0.values.read(&places).map_err(io_failed("read a batch"))?.into_iter();
        let mut rows = std::mem::take(&mut self.rows).into_iter();
        while let Some((key, held)) = rows.next() {
            let value = match held.clone() {
                StoredBatch::Inline(batch) => Some(batch),
                // The file was deleted after the row was read, so the batch was moved or deleted.
                StoredBatch::At(_) => match read.next().flatten() {
                    Some(value) => Some(value),
                    None => self.store.value(Family::Batches, &key)?,
                },
            };
            if let Some(value) = value
                && !(self.visit)(key.as_slice(), value)
            {
                std::iter::once((key, held)).chain(rows).for_each(|(key, held)| self.leave(key, &held));
                return Ok(false);
            }
        }
        Ok(true)
    }
}
