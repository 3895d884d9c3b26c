//! Tracks which dead-letter records of a partition have been redriven, so that the next run does not send them again.
//! Pure.
//!
//! Progress is stored as a consumer group's offset commit: everything before the offset was sent, and the metadata
//! lists what was sent after it. Any Kafka broker can store that, and `kafka-consumer-groups` can show and reset it.
//!
//! Invariants: spans neither overlap nor touch, and begin after `start`. The metadata is at most [`TEXT_MAX`] bytes
//! long.

use std::collections::BTreeMap;

use ottla_base::ids::Offset;

/// The maximum size of commit metadata that a broker accepts, unless `offset.metadata.max.bytes` is changed.
pub const TEXT_MAX: usize = 4096;

/// The prefix of the commit metadata. Metadata without it was not written by a redrive.
const PREFIX: &str = "redrive:";

/// Each digit encodes five bits of a number. A digit from the second half means that more digits follow.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// The set of offsets that have been redriven.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct RedrivenOffsets {
    /// All offsets below this have been redriven.
    start: Offset,
    /// First offset and end of each span after the start.
    spans: BTreeMap<Offset, Offset>,
}

impl RedrivenOffsets {
    /// Parses the progress from a committed offset and its metadata. An error says what is wrong with the metadata.
    pub fn read(start: Offset, text: &str) -> Result<RedrivenOffsets, String> {
        let mut memory = RedrivenOffsets { start: start.max(0), spans: BTreeMap::new() };
        if text.is_empty() {
            return Ok(memory);
        }
        let wrong = || format!("the committed offset metadata was not written by `ottla redrive`: {text:.40}");
        let mut digits = text.strip_prefix(PREFIX).ok_or_else(wrong)?.bytes();
        let mut at = memory.start;
        while digits.len() > 0 {
            let gap = length(&mut digits).ok_or_else(wrong)?;
            let length = length(&mut digits).ok_or_else(wrong)?;
            let first = at.checked_add(gap).ok_or_else(wrong)?;
            at = first.checked_add(length).ok_or_else(wrong)?;
            memory.add(first, at);
        }
        Ok(memory)
    }

    pub fn start(&self) -> Offset {
        self.start
    }

    /// Encodes the spans as commit metadata; `None` if there are too many to fit.
    pub fn text(&self) -> Option<String> {
        let mut text = String::new();
        let mut at = self.start;
        for (first, end) in &self.spans {
            for mut length in [first - at, end - first] {
                while length > 31 {
                    text.push(char::from(DIGITS[32 + (length & 31) as usize]));
                    length >>= 5;
                }
                text.push(char::from(DIGITS[length as usize]));
            }
            at = *end;
            if text.len() + PREFIX.len() > TEXT_MAX {
                return None;
            }
        }
        Some(if text.is_empty() { text } else { format!("{PREFIX}{text}") })
    }

    /// True if the record at `offset` has been redriven.
    pub fn has(&self, offset: Offset) -> bool {
        offset < self.start || self.spans.range(..=offset).next_back().is_some_and(|(_, end)| offset < *end)
    }

    /// Adds the offsets from `first` up to, but not including, `end`.
    pub fn add(&mut self, first: Offset, end: Offset) {
        let mut first = first;
        let mut end = end;
        if first >= end || end <= self.start {
            return;
        }
        while let Some((&from, &until)) = self.spans.range(..=end).next_back() {
            if until < first {
                break;
            }
            self.spans.remove(&from);
            first = first.min(from);
            end = end.max(until);
        }
        if first <= self.start {
            self.start = end;
        } else {
            self.spans.insert(first, end);
        }
    }
}

/// Decodes the next number from the commit metadata.
fn length(digits: &mut impl Iterator<Item = u8>) -> Option<i64> {
    let mut length = 0i64;
    let mut shift = 0;
    loop {
        let digit = digits.next()?;
        let value = DIGITS.iter().position(|known| *known == digit)? as i64;
        length |= (value & 31).checked_shl(shift).filter(|_| shift < 60)?;
        shift += 5;
        if value < 32 {
            return Some(length);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_text_says_what_was_sent() {
        let mut memory = RedrivenOffsets::default();
        for (first, end) in [(0, 2), (5, 6), (100, 1200), (6, 7)] {
            memory.add(first, end);
        }
        assert_eq!((memory.start(), memory.text().as_deref()), (2, Some("redrive:DC9CsiB")));
        let error = RedrivenOffsets::read(0, &"x".repeat(1000)).unwrap_err();
        assert_eq!(error.rsplit(' ').next(), Some(&*"x".repeat(40)), "foreign metadata is quoted only in part");
        assert!(
            RedrivenOffsets::read(0, "redrive:D").is_err()
                && RedrivenOffsets::read(0, "redrive://////////////////").is_err()
        );
    }

    #[test]
    fn a_commit_has_room_for_thousands_of_scattered_records() {
        let mut memory = RedrivenOffsets::default();
        let sent = (1..).find(|nth| {
            memory.add(nth * 9, nth * 9 + 1);
            memory.text().is_none()
        });
        assert_eq!(sent, Some(2045));
    }

    proptest! {
        #[test]
        fn what_was_added_is_known(spans in prop::collection::vec((0i64..200, 0i64..40), 0..30), start in 0i64..20) {
            let mut memory = RedrivenOffsets::read(start, "").unwrap();
            let mut expected: Vec<bool> = (0..260).map(|offset| offset < start).collect();
            for (first, length) in spans {
                memory.add(first, first + length);
                expected[first as usize..(first + length) as usize].fill(true);
            }
            let again = RedrivenOffsets::read(memory.start(), &memory.text().unwrap()).unwrap();
            prop_assert_eq!(&again, &memory);
            let found: Vec<bool> = (0..260).map(|offset| memory.has(offset)).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
