//! The delivery cursor, which records which of a partition's records have been delivered. It is stored as a committed
//! offset with metadata. Pure.
//!
//! Invariant: a record is delivered if and only if its offset is below `lowest`, or it is below `end` and the record's
//! [`DueKey`] is at most the `delivered` key of its span. The cursor therefore does not grow with the number of
//! records.

use std::fmt::Write;
use std::ops::Range;

use ottla_admin::delays::{DeliveryProgress, DeliverySpan};
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};

/// The due time and offset of a record. Records are delivered in the order of this key.
pub(crate) type DueKey = (WallMillis, Offset);

/// A key that sorts before the key of every record.
pub(crate) const KEY_MIN: DueKey = (-1, -1);
/// The maximum number of spans, chosen to fit into the default `offset.metadata.max.bytes`.
pub(crate) const SPANS_MAX: usize = 48;
const KEY_MAX: DueKey = (WallMillis::MAX, Offset::MAX);
const VERSION: &str = "1";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DelayCursor {
    /// No record before this offset is waiting.
    pub lowest: Offset,
    /// No record from this offset on has been delivered.
    pub end: Offset,
    /// The leader epoch of the last batch that was read, or -1. It reveals a truncation of the log.
    pub epoch: LeaderEpoch,
    /// The spans, sorted by offset. Each span extends to the start of the next one.
    pub spans: Vec<CursorSpan>,
}

/// A new span begins when `ottla.delay.ms` changes, or when the clock is behind the last delivery. Otherwise, the due
/// times of old records would change, or new records would count as delivered before they are due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CursorSpan {
    pub from: Offset,
    pub delay_ms: i64,
    pub delivered: DueKey,
}

impl DelayCursor {
    /// The cursor of a partition from which nothing has been delivered.
    pub fn at(start: Offset) -> DelayCursor {
        DelayCursor { lowest: start, end: start, epoch: -1, spans: Vec::new() }
    }

    /// Reads a committed offset and its metadata. `None` if they are not a cursor.
    ///
    /// A restore or a forced cutover lowers the offset to the end of the log, and leaves the metadata unchanged. Below
    /// the first span, every record was delivered, and the records that the spans describe are no longer in the log.
    pub fn parse(lowest: Offset, metadata: &str) -> Option<DelayCursor> {
        let mut parts = metadata.split(';');
        parts.next().filter(|version| *version == VERSION)?;
        let end = parts.next()?.parse().ok()?;
        let epoch = parts.next()?.parse().ok()?;
        let span = |text: &str| {
            let numbers: Vec<i64> = text.split(',').map(|number| number.parse().ok()).collect::<Option<_>>()?;
            let [from, delay_ms, due_ms, offset] = numbers[..] else { return None };
            Some(CursorSpan { from, delay_ms, delivered: (due_ms, offset) })
        };
        let spans: Vec<CursorSpan> = parts.map(span).collect::<Option<_>>()?;
        let is_covered = lowest >= end || spans.first().is_some_and(|first| first.from <= lowest);
        let is_sorted = spans.is_sorted_by_key(|span| span.from);
        is_sorted.then_some(if is_covered {
            DelayCursor { lowest, end, epoch, spans }
        } else {
            DelayCursor::at(lowest)
        })
    }

    pub fn metadata(&self) -> String {
        let mut text = format!("{VERSION};{};{}", self.end, self.epoch);
        for CursorSpan { from, delay_ms, delivered: (due_ms, offset) } in &self.spans {
            _ = write!(text, ";{from},{delay_ms},{due_ms},{offset}");
        }
        text
    }

    /// Converts the cursor into the progress reported to clients. Records from `scanned` on have not been read yet, and
    /// will be delayed by `delay_ms`.
    pub fn progress(&self, scanned: Offset, delay_ms: i64) -> DeliveryProgress {
        let unread = CursorSpan { from: scanned.max(self.end), delay_ms, delivered: KEY_MIN };
        let spans = self.spans.iter().chain([&unread]).map(|&CursorSpan { from, delay_ms, delivered }| DeliverySpan {
            from,
            delay_ms: (delivered != KEY_MAX).then_some(delay_ms),
            delivered,
        });
        DeliveryProgress { lowest: self.lowest, end: self.end, spans: spans.collect() }
    }

    /// Adjusts the cursor to a log that now starts at `start` and holds different records from `diverges_at` on.
    pub fn within(mut self, start: Offset, diverges_at: Offset) -> DelayCursor {
        self.end = self.end.min(diverges_at).max(start);
        self.lowest = self.lowest.clamp(start, self.end);
        self.spans.retain(|span| span.from < self.end);
        self
    }

    pub fn span_of(&self, offset: Offset) -> Option<&CursorSpan> {
        self.spans.iter().rfind(|span| span.from <= offset)
    }

    /// Marks every record below `end` whose key is at most `key` as delivered.
    pub fn deliver_up_to(&mut self, key: DueKey) {
        self.spans.iter_mut().for_each(|span| span.delivered = span.delivered.max(key));
    }

    /// Records that no record is waiting in this range, which lies below `end`. Does nothing if that needs too many
    /// spans.
    pub fn close(&mut self, range: Range<Offset>) {
        let Some(&next) = self.span_of(range.end) else { return };
        let place = |offset| self.spans.partition_point(|span| span.from < offset);
        let replaced = place(range.start)..place(range.end + 1);
        if replaced.len() >= 2 || self.spans.len() < SPANS_MAX / 2 {
            let closed = CursorSpan { from: range.start, delay_ms: 0, delivered: KEY_MAX };
            self.spans.splice(replaced, [closed, CursorSpan { from: range.end, ..next }]);
        }
    }

    /// The first offset from `offset` on that is not known to be delivered without reading it.
    pub fn skip_closed(&self, offset: Offset) -> Offset {
        match self.span_of(offset).filter(|span| offset < self.end && span.delivered == KEY_MAX) {
            Some(_) => self.spans.iter().find(|next| next.from > offset).map_or(self.end, |it| it.from.min(self.end)),
            None => offset,
        }
    }

    /// Drops and merges unnecessary spans. `has_waiting` returns whether an offset range may still have waiting
    /// records.
    pub fn compact_spans(&mut self, has_waiting: impl Fn(Offset, Offset) -> bool) {
        for at in 1..self.spans.len() {
            let from = self.spans[at - 1].from;
            let next = self.spans[at].from;
            if next <= self.end && !has_waiting(from, next) {
                self.spans[at - 1] = CursorSpan { from, delay_ms: 0, delivered: KEY_MAX };
            }
        }
        self.spans.dedup_by_key(|span| (span.delay_ms, span.delivered));
        let passed = self.spans.iter().skip(1).take_while(|span| span.from <= self.lowest).count();
        self.spans.drain(..passed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable() {
        let cursor = DelayCursor::parse(5, "1;20;3;0,1000,1700000000000,7;12,0,-1,-1").unwrap();
        assert_eq!((cursor.lowest, cursor.end, cursor.epoch), (5, 20, 3));
        assert_eq!(
            cursor.span_of(11),
            Some(&CursorSpan { from: 0, delay_ms: 1000, delivered: (1_700_000_000_000, 7) })
        );
        assert_eq!(cursor.span_of(12).unwrap().delivered, KEY_MIN);
        assert_eq!(cursor.metadata(), "1;20;3;0,1000,1700000000000,7;12,0,-1,-1");
        assert_eq!(DelayCursor::at(5).metadata(), ottla_config::queues::cursor_metadata_at(5));
        assert_eq!(cursor.within(0, 10).metadata(), "1;10;3;0,1000,1700000000000,7");
    }

    #[test]
    fn other_metadata_is_not_a_cursor() {
        for text in ["", "2;20;3;0,0,0,0", "1;20;3;0,0,0", "1;20;3;4,0,0,0;0,0,0,0"] {
            assert_eq!(DelayCursor::parse(5, text), None, "{text}");
        }
    }

    #[test]
    fn an_offset_that_was_lowered_below_the_spans_has_nothing_delivered_after_it() {
        for text in ["1;20;3", "1;20;3;6,0,0,0"] {
            assert_eq!(DelayCursor::parse(5, text), Some(DelayCursor::at(5)), "{text}");
        }
    }

    #[test]
    fn the_largest_cursor_fits_the_default_limit() {
        let span = CursorSpan { from: Offset::MAX, delay_ms: i64::MAX, delivered: KEY_MAX };
        assert!(DelayCursor { spans: vec![span; SPANS_MAX], ..DelayCursor::at(Offset::MAX) }.metadata().len() <= 4096);
    }
}
