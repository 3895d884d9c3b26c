//! What a share group was given (KIP-932).
//!
//! Invariants checked: a record whose acknowledgement was confirmed is not delivered again; each delivery of a record
//! counts at least as many as were confirmed before it.

use std::collections::{BTreeMap, BTreeSet};

use super::{TopicPartition, Verdict, ensure};

/// Checks the deliveries of one share group.
#[derive(Default)]
pub struct Deliveries {
    done: BTreeSet<(TopicPartition, i64)>,
    released: BTreeMap<(TopicPartition, i64), i16>,
}

impl Deliveries {
    /// Records that are done with for certain, and the releases that count.
    pub fn certain(&self, tp: TopicPartition) -> (BTreeSet<i64>, BTreeMap<i64, i16>) {
        let done = self.done.iter().filter(|(of, _)| *of == tp).map(|(_, offset)| *offset);
        let released = self.released.iter().filter(|((of, _), _)| *of == tp);
        (done.collect(), released.map(|((_, offset), count)| (*offset, *count)).collect())
    }

    /// A record was delivered for the `count`th time, by a request that was sent when `certain` was certain.
    pub fn delivered(certain: &(BTreeSet<i64>, BTreeMap<i64, i16>), offset: i64, count: i16) -> Verdict {
        ensure(!certain.0.contains(&offset), || format!("{offset} is done with, and is delivered again"))?;
        let before = certain.1.get(&offset).copied().unwrap_or(0);
        ensure(count > before, || format!("{offset} was delivered {before} times, and this one counts as {count}"))
    }

    /// The broker has confirmed that a record is accepted or rejected.
    pub fn done(&mut self, tp: TopicPartition, offset: i64) {
        self.done.insert((tp, offset));
    }

    /// The broker has confirmed that a record is released after its `count`th delivery.
    pub fn released(&mut self, tp: TopicPartition, offset: i64, count: i16) {
        self.released.insert((tp, offset), count);
    }
}

#[test]
fn a_second_delivery_of_what_is_done_is_found() {
    let mut deliveries = Deliveries::default();
    let tp = ("orders", 0);
    deliveries.done(tp, 1);
    deliveries.released(tp, 2, 1);
    let certain = deliveries.certain(tp);
    assert!(Deliveries::delivered(&certain, 1, 2).is_err() && Deliveries::delivered(&certain, 2, 1).is_err());
    assert_eq!(Deliveries::delivered(&certain, 2, 2), Ok(()));
}
