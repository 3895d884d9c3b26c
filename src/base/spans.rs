//! A map from offset ranges to values.
//!
//! Invariants: ranges do not overlap, and adjacent ranges with equal values are merged. Pure.

use std::collections::BTreeMap;

use crate::ids::Offset;

/// Offset ranges, each with a value. There may be gaps between them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Spans<V> {
    /// Maps the first offset of each range to its last offset and its value.
    spans: BTreeMap<Offset, (Offset, V)>,
}

impl<V> Default for Spans<V> {
    fn default() -> Spans<V> {
        Spans { spans: BTreeMap::new() }
    }
}

impl<V: Clone + PartialEq> Spans<V> {
    /// Every range with its value, in order: first offset, last offset, value.
    pub fn iter(&self) -> impl Iterator<Item = (Offset, Offset, &V)> {
        self.spans.iter().map(|(first, (last, value))| (*first, *last, value))
    }

    /// The ranges that overlap `first..=last`, clipped to it.
    pub fn within(&self, first: Offset, last: Offset) -> impl Iterator<Item = (Offset, Offset, &V)> {
        let from = self.spans.range(..=first).next_back().map_or(first, |(start, _)| *start);
        let touched = self.spans.range(from..).take_while(move |(start, _)| **start <= last);
        let cut = touched.map(move |(start, (end, value))| (first.max(*start), last.min(*end), value));
        cut.filter(|(start, end, _)| start <= end)
    }

    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// The number of ranges.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// The last offset that has a value.
    pub fn last_offset(&self) -> Option<Offset> {
        self.spans.values().next_back().map(|(last, _)| *last)
    }

    /// Updates the values of the offsets `first..=last`. `change` is called with each existing value, and with `None`
    /// for offsets without one, and returns the new value.
    pub fn change(&mut self, first: Offset, last: Offset, mut change: impl FnMut(Option<&V>) -> Option<V>) {
        if first > last {
            return;
        }
        self.split(first);
        if let Some(after) = last.checked_add(1) {
            self.split(after);
        }
        let before: Vec<_> = self.spans.extract_if(first..=last, |_, _| true).collect();
        let mut next = Some(first);
        for (start, (end, value)) in before {
            if let Some(hole) = next.filter(|hole| *hole < start) {
                self.put(hole, start - 1, change(None));
            }
            self.put(start, end, change(Some(&value)));
            next = end.checked_add(1);
        }
        if let Some(hole) = next.filter(|hole| *hole <= last) {
            self.put(hole, last, change(None));
        }
        self.join(last);
    }

    /// Gives the offsets `first..=last` this value.
    pub fn set(&mut self, first: Offset, last: Offset, value: &V) {
        self.change(first, last, |_| Some(value.clone()));
    }

    /// Forgets the values of all offsets before `start`.
    pub fn cut_before(&mut self, start: Offset) {
        if self.spans.first_key_value().is_some_and(|(first, _)| *first < start) {
            self.split(start);
            self.spans = self.spans.split_off(&start);
        }
    }

    /// Splits the range that contains `at`, if any, so that a range begins at `at`.
    fn split(&mut self, at: Offset) {
        let Some((_, (last, value))) = self.spans.range_mut(..at).next_back() else { return };
        if *last >= at {
            let rest = (*last, value.clone());
            *last = at - 1;
            self.spans.insert(at, rest);
        }
    }

    /// Inserts a range into a gap, and merges it with the preceding range if their values are equal.
    fn put(&mut self, first: Offset, last: Offset, value: Option<V>) {
        let Some(value) = value else { return };
        match self.spans.range_mut(..first).next_back() {
            Some((_, (end, before))) if *end == first - 1 && *before == value => *end = last,
            _ => drop(self.spans.insert(first, (last, value))),
        }
    }

    /// Merges the range that ends at `last` with the following range if their values are equal.
    fn join(&mut self, last: Offset) {
        let Some(after) = last.checked_add(1) else { return };
        let Some((end, value)) = self.spans.get(&after).cloned() else { return };
        if let Some((_, (before_end, before))) = self.spans.range_mut(..after).next_back()
            && *before_end == last
            && *before == value
        {
            *before_end = end;
            self.spans.remove(&after);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text(spans: &Spans<char>) -> String {
        let spans = spans.iter().map(|(first, last, value)| format!("{first}-{last}{value}"));
        spans.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ranges_are_split_and_joined() {
        let mut spans = Spans::default();
        spans.set(0, 9, &'a');
        spans.set(3, 4, &'b');
        assert_eq!(text(&spans), "0-2a 3-4b 5-9a");
        spans.set(12, 12, &'a');
        spans.change(8, 13, |value| Some(value.copied().unwrap_or('a')));
        assert_eq!(text(&spans), "0-2a 3-4b 5-13a");
        spans.set(3, 4, &'a');
        assert_eq!(text(&spans), "0-13a");
        spans.change(5, 5, |_| None);
        spans.cut_before(3);
        assert_eq!(text(&spans), "3-4a 6-13a");
        assert_eq!(spans.within(4, 7).map(|(first, last, _)| (first, last)).collect::<Vec<_>>(), [(4, 4), (6, 7)]);
        assert_eq!(spans.within(5, 5).count(), 0);
        assert_eq!(spans.last_offset(), Some(13));
    }

    proptest! {
        #[test]
        fn every_offset_has_the_value_of_its_last_change(
            changes in prop::collection::vec((0i64..20, 0i64..8, 0u8..4), 1..30),
        ) {
            let mut spans = Spans::default();
            let mut expected = [None; 32];
            for (first, length, value) in changes {
                let value = (value > 0).then_some(value);
                spans.change(first, first + length, |_| value);
                expected[first as usize..=(first + length) as usize].fill(value);
                let at = |offset: i64| spans.within(offset, offset).next().map(|(_, _, value)| *value);
                prop_assert!((0..32).all(|offset| at(offset) == expected[offset as usize]));
                let neighbours: Vec<_> = spans.iter().collect();
                prop_assert!(neighbours.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0 || pair[0].2 != pair[1].2));
            }
        }
    }
}
