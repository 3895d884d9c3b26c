//! Share partition tests: handwritten cases, and randomized runs that check the invariants.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::share::requests::LogBatch;

const LIMITS: DeliveryLimits =
    DeliveryLimits { deliveries_max: 5, locks_max: 20, lock_ms: 1000, renews: true, has_dead_letters: false };
/// Of a group with a dead-letter topic.
const BURYING: DeliveryLimits = DeliveryLimits { has_dead_letters: true, ..LIMITS };

/// First and last offset of the batches of a log; 10 and 41 hold nothing for the group, and 11 and 12 are compacted.
const LOG: [(Offset, Offset); 8] = [(0, 4), (5, 9), (10, 10), (13, 20), (21, 21), (22, 40), (41, 41), (42, 59)];

fn batches_from(offset: Offset) -> Vec<LogBatch> {
    let batch = |(first, last)| LogBatch { first, last, is_deliverable: first != 10 && first != 41 };
    LOG.into_iter().map(batch).filter(|batch| batch.last >= offset).take(3).collect()
}

fn new() -> SharePartition {
    SharePartition::load(0, &[], 0).unwrap()
}

fn fetch(
    partition: &mut SharePartition,
    member: &str,
    records_max: i64,
    is_strict: bool,
    now_ms: u64,
) -> Vec<AcquiredRange> {
    let Some(read) = partition.next_read(&LIMITS) else { return Vec::new() };
    let batches = batches_from(read.from);
    let requested = AcquireRequest { member: &Arc::from(member), read, batches: &batches, records_max, is_strict };
    partition.acquire(&requested, &LIMITS, now_ms).ranges
}

/// `0-9*1` for offsets that were delivered once.
fn text(ranges: &[AcquiredRange]) -> String {
    let ranges = ranges.iter().map(|range| format!("{}-{}*{}", range.first, range.last, range.count));
    ranges.collect::<Vec<_>>().join(" ")
}

fn say(first: Offset, last: Offset, says: AcknowledgeType) -> Acknowledgement {
    Acknowledgement { first, last, says }
}

fn write(partition: &mut SharePartition) -> DeliveryChanges {
    let changes = partition.begin_write().expect("something to write");
    partition.written(true, &LIMITS, 0);
    changes
}

#[test]
fn records_go_to_one_consumer_at_a_time() {
    let mut partition = new();
    assert_eq!(text(&fetch(&mut partition, "a", 3, false, 0)), "0-4*1", "a batch is delivered whole");
    assert_eq!(text(&fetch(&mut partition, "b", 3, true, 0)), "5-7*1", "unless records are counted strictly");
    assert_eq!(text(&fetch(&mut partition, "a", 9, false, 0)), "8-9*1 13-20*1");
    assert!(fetch(&mut partition, "b", 9, false, 0).is_empty(), "enough records are under way");
    let foreign = partition.acknowledge("b", &[say(4, 6, AcknowledgeType::Accept)], &LIMITS, 0);
    assert_eq!(foreign, Err(ErrorCode::InvalidRecordState));
    let beyond = partition.acknowledge("a", &[say(0, 99, AcknowledgeType::Accept)], &LIMITS, 0);
    assert_eq!(beyond, Err(ErrorCode::InvalidRequest));

    let said =
        [say(0, 1, AcknowledgeType::Accept), say(2, 2, AcknowledgeType::Release), say(3, 4, AcknowledgeType::Reject)];
    assert_eq!(partition.acknowledge("a", &said, &LIMITS, 0), Ok(Some(1)));
    assert_eq!(
        partition.acknowledge("a", &said, &LIMITS, 0),
        Err(ErrorCode::InvalidRecordState),
        "it is being written"
    );
    let changes = write(&mut partition);
    assert_eq!((changes.start, changes.complete_count), (2, 5), "3 to 4, and 10 to 12 which hold nothing");
    assert_eq!((partition.start(), changes.batches.len()), (2, 3));
    assert_eq!(text(&fetch(&mut partition, "b", 9, false, 0)), "2-2*2");
    assert_eq!(partition.acknowledge("a", &[say(0, 1, AcknowledgeType::Accept)], &LIMITS, 0), Ok(None), "done with");
}

#[test]
fn a_failed_write_leaves_the_locks() {
    let mut partition = new();
    fetch(&mut partition, "a", 5, false, 0);
    assert_eq!(partition.acknowledge("a", &[say(0, 4, AcknowledgeType::Accept)], &LIMITS, 0), Ok(Some(1)));
    assert!(partition.begin_write().is_some());
    assert_eq!(partition.begin_write(), None, "one at a time");
    assert!(!partition.expire(&LIMITS, 1000), "what is being written does not change");
    assert_eq!(partition.written(false, &LIMITS, 500), 1);
    assert_eq!(partition.acknowledge("a", &[say(0, 4, AcknowledgeType::Accept)], &LIMITS, 500), Ok(Some(2)));
    assert!(partition.begin_write().is_some());
    assert_eq!(partition.written(false, &LIMITS, 1500), 2);
    assert_eq!(text(&fetch(&mut partition, "b", 5, false, 1500)), "0-4*2", "the lock has ended meanwhile");
}

#[test]
fn locks_end_and_are_renewed() {
    let mut partition = new();
    fetch(&mut partition, "a", 5, false, 0);
    assert_eq!(partition.deadline_ms(), Some(1000));
    assert_eq!(partition.acknowledge("a", &[say(1, 2, AcknowledgeType::Renew)], &LIMITS, 600), Ok(None));
    let off = DeliveryLimits { renews: false, ..LIMITS };
    let refused = partition.acknowledge("a", &[say(1, 2, AcknowledgeType::Renew)], &off, 600);
    assert_eq!(refused, Err(ErrorCode::InvalidRecordState));
    assert!(partition.expire(&LIMITS, 1000));
    assert_eq!(partition.deadline_ms(), Some(1600));
    assert_eq!(text(&fetch(&mut partition, "b", 3, false, 1000)), "0-0*2 3-4*2");
    assert!(partition.release("b", &LIMITS) && !partition.release("b", &LIMITS));
    assert_eq!(text(&fetch(&mut partition, "c", 3, false, 1000)), "0-0*3 3-4*3");
    partition.release("c", &LIMITS);
    assert_eq!(
        text(&fetch(&mut partition, "b", 3, false, 1000)),
        "0-0*4 3-3*4",
        "half of those that were delivered together from here on"
    );
}

#[test]
fn figures_follow_the_deliveries() {
    let mut partition = new();
    fetch(&mut partition, "a", 5, true, 0);
    let said = [say(0, 0, AcknowledgeType::Accept), say(1, 2, AcknowledgeType::Reject)];
    partition.acknowledge("a", &said, &LIMITS, 0).unwrap();
    assert_eq!(
        partition.figures(),
        SharePartitionMetrics { under_way: 5, locked: 5, delivered: 5, given_up: 0, expired: 0 }
    );
    write(&mut partition);
    assert!(partition.expire(&LIMITS, 1000));
    fetch(&mut partition, "b", 1, true, 1000);
    assert_eq!(
        partition.figures(),
        SharePartitionMetrics { under_way: 2, locked: 1, delivered: 6, given_up: 2, expired: 2 }
    );
}

#[test]
fn suspicious_records_travel_in_ever_smaller_groups() {
    let groups = |limit: i16| {
        let limits = DeliveryLimits { deliveries_max: limit, ..LIMITS };
        (0..limit).map(|count| limits.suspects_max(count, 500).unwrap_or(500)).collect::<Vec<_>>()
    };
    assert_eq!(groups(5), [500, 500, 500, 250, 1]);
    assert_eq!(groups(10), [500, 500, 500, 500, 500, 250, 125, 62, 31, 1]);
    assert_eq!((groups(2), groups(3)), (vec![500, 500], vec![500, 500, 1]));
}

#[test]
fn the_size_of_the_first_delivery_counts() {
    let mut partition = new();
    let mut deliver = |records_max| {
        let ranges = fetch(&mut partition, "a", records_max, false, 0);
        partition.release("a", &LIMITS);
        text(&ranges)
    };
    assert_eq!(deliver(10), "0-9*1");
    assert_eq!([deliver(500), deliver(500)], ["0-9*2", "0-9*3"]);
    assert_eq!([deliver(500), deliver(500), deliver(500)], ["0-4*4", "0-0*5", "1-1*5"]);
}

#[test]
fn the_next_leader_delivers_again_what_had_no_answer() {
    let batch = |first, last, state| DeliveryBatch { first, last, state, count: 2 };
    let stored = [batch(5, 6, DeliveryState::Acknowledged), batch(9, 9, DeliveryState::Available)];
    let mut partition = SharePartition::load(3, &stored, 3).unwrap();
    assert_eq!(text(&fetch(&mut partition, "a", 4, true, 0)), "3-4*1 7-8*1");
    assert!(SharePartition::load(6, &stored, 6).is_none(), "a batch before the start");

    let done = SharePartition::load(5, &stored[..1], 5).unwrap();
    assert_eq!(done.start(), 7);
    partition.follow_log_start(8);
    assert_eq!(partition.acknowledge("a", &[say(3, 8, AcknowledgeType::Accept)], &LIMITS, 0), Ok(Some(1)));
    assert_eq!(write(&mut partition).start, 9);
}

#[derive(Clone, Debug)]
enum Step {
    Fetch {
        member: usize,
        records_max: i64,
        is_strict: bool,
    },
    Acknowledge {
        member: usize,
        every: i64,
        says: i8,
    },
    Leave(usize),
    Wait(u64),
    Write,
    Written(bool),
    /// What is given up is copied.
    Bury,
    /// Another broker leads from now on.
    FailOver,
}

const MEMBERS: [&str; 3] = ["a", "b", "c"];

fn step() -> impl Strategy<Value = Step> {
    let member = 0..MEMBERS.len();
    prop_oneof![
        5 => (member.clone(), 1i64..30, any::<bool>())
            .prop_map(|(member, records_max, is_strict)| Step::Fetch { member, records_max, is_strict }),
        5 => (member.clone(), 1i64..4, 0i8..5)
            .prop_map(|(member, every, says)| Step::Acknowledge { member, every, says }),
        1 => member.prop_map(Step::Leave),
        1 => (0u64..1500).prop_map(Step::Wait),
        3 => Just(Step::Write),
        2 => Just(Step::Bury),
        3 => prop::bool::weighted(0.8).prop_map(Step::Written),
        1 => Just(Step::FailOver),
    ]
}

/// A share partition, what the share coordinator has, and what must never be delivered again.
struct Trial {
    partition: SharePartition,
    coordinator: (Offset, Spans<(i16, DeliveryState)>),
    changes: Option<DeliveryChanges>,
    done: BTreeSet<Offset>,
    now_ms: u64,
}

impl Trial {
    fn new() -> Trial {
        let coordinator = (0, Spans::default());
        Trial { partition: new(), coordinator, changes: None, done: BTreeSet::new(), now_ms: 0 }
    }

    fn fetch(&mut self, member: &str, records_max: i64, is_strict: bool) -> Vec<AcquiredRange> {
        let before = self.partition.clone();
        let ranges = fetch(&mut self.partition, member, records_max, is_strict, self.now_ms);
        for range in &ranges {
            assert!(range.count <= LIMITS.deliveries_max, "{range:?}");
            for offset in range.first..=range.last {
                let known = before.records.within(offset, offset).next().map(|(_, _, known)| known);
                assert!(known.map_or(offset >= before.end, InFlightRecordState::is_free), "{offset} is not free");
                assert_eq!(known.map_or(0, |known| known.count) + 1, range.count);
                assert!(!self.done.contains(&offset), "{offset} is delivered again");
            }
        }
        let records: i64 = ranges.iter().map(|range| range.last - range.first + 1).sum();
        assert!(!is_strict || records <= records_max);
        ranges
    }

    fn play(&mut self, step: &Step) {
        match step {
            Step::Fetch { member, records_max, is_strict } => {
                self.fetch(MEMBERS[*member], *records_max, *is_strict);
            }
            Step::Acknowledge { member, every, says } => {
                let member = MEMBERS[*member];
                let says = AcknowledgeType::from_code(*says).unwrap();
                let held = self.partition.ranges(|known| known.is_held_by(member)).into_iter();
                let some = held.flat_map(|(first, last)| first..=last).filter(|offset| offset % every == 0);
                let said: Vec<_> = some.map(|offset| say(offset, offset, says)).collect();
                self.partition.acknowledge(member, &said, &BURYING, self.now_ms).expect("it holds them");
            }
            Step::Leave(member) => _ = self.partition.release(MEMBERS[*member], &BURYING),
            Step::Wait(ms) => {
                self.now_ms += ms;
                self.partition.expire(&BURYING, self.now_ms);
            }
            Step::Write => self.changes = self.partition.begin_write().or(self.changes.take()),
            Step::Written(has_succeeded) => self.written(*has_succeeded),
            Step::Bury => {
                let letters = self.partition.dead_letters();
                for offset in letters.iter().flat_map(|letters| letters.first..=letters.last) {
                    let stored = self.coordinator.1.within(offset, offset).next().map(|(_, _, (_, state))| *state);
                    assert_eq!(stored, Some(DeliveryState::Archiving), "a new leader would deliver {offset} again");
                }
                self.partition.bury(&letters);
            }
            Step::FailOver => {
                let (start, batches) = &self.coordinator;
                let batch = |(first, last, (count, state)): (Offset, Offset, &(i16, DeliveryState))| DeliveryBatch {
                    first,
                    last,
                    state: *state,
                    count: *count,
                };
                let batches: Vec<_> = batches.iter().map(batch).collect();
                self.partition = SharePartition::load(*start, &batches, *start).unwrap();
                self.changes = None;
            }
        }
    }

    fn written(&mut self, has_succeeded: bool) {
        let Some(changes) = self.changes.take() else { return };
        if has_succeeded {
            let accepted = self.partition.ranges(|known| known.next.is_some_and(|(_, next)| next.is_final()));
            let written = accepted.into_iter().flat_map(|(first, last)| first..=last).filter(|offset| {
                let holds =
                    |batch: &DeliveryBatch| (batch.first..=batch.last).contains(offset) && batch.state.is_final();
                *offset < changes.start || changes.batches.iter().any(holds)
            });
            self.done.extend(written);
            let (start, batches) = &mut self.coordinator;
            *start = changes.start.max(*start);
            for batch in &changes.batches {
                batches.change(batch.first, batch.last, |known| known.copied().max(Some((batch.count, batch.state))));
            }
            batches.cut_before(*start);
            let complete = batches.iter().filter(|(_, _, (_, state))| state.is_final());
            let complete: i64 = complete.map(|(first, last, _)| last - first + 1).sum();
            assert_eq!(i64::from(changes.complete_count), complete, "{changes:?}");
        }
        self.partition.written(has_succeeded, &BURYING, self.now_ms);
    }

    fn check(&self, start_before: Offset) {
        let partition = &self.partition;
        assert!(partition.start >= start_before, "the start moved back");
        let mut next = partition.start;
        for (first, last, known) in partition.records.iter() {
            assert_eq!(first, next, "an offset without a state");
            assert_eq!(known.state == DeliveryState::Acquired, known.lock.is_some(), "{known:?}");
            assert!(known.next.is_none() || known.lock.is_some(), "{known:?}");
            next = last + 1;
        }
        assert_eq!(next, partition.end);
        assert!(partition.end - partition.start < LIMITS.locks_max + 19, "too many records are under way");
    }
}

#[test]
fn what_is_given_up_is_copied_once_it_is_written() {
    let mut partition = new();
    fetch(&mut partition, "a", 5, false, 0);
    partition.acknowledge("a", &[say(1, 2, AcknowledgeType::Reject)], &BURYING, 0).unwrap();
    assert!(partition.dead_letters().is_empty(), "a new leader would deliver them again");
    assert_eq!(write(&mut partition).batches[0].state, DeliveryState::Archiving);
    let letters = partition.dead_letters();
    let rejected = DeadLetterRange { first: 1, last: 2, count: 1, reason: Some(ShareDiscardReason::Rejected) };
    assert_eq!(letters, [rejected]);
    partition.acknowledge("a", &[say(0, 0, AcknowledgeType::Accept)], &BURYING, 0).unwrap();
    write(&mut partition);
    assert_eq!(partition.start(), 1, "they are under way until they are copied");
    partition.bury(&letters);
    assert_eq!((partition.start(), partition.dead_letters().len()), (3, 0));
    let loaded = DeliveryBatch { first: 0, last: 3, state: DeliveryState::Archiving, count: 5 };
    let again = SharePartition::load(0, &[loaded], 0).unwrap().dead_letters();
    assert_eq!(again, [DeadLetterRange { first: 0, last: 3, count: 5, reason: None }]);
}

proptest! {
    #[test]
    fn every_record_is_delivered_until_it_is_done_with(steps in prop::collection::vec(step(), 1..80)) {
        let mut trial = Trial::new();
        for step in &steps {
            let start = if matches!(step, Step::FailOver) { 0 } else { trial.partition.start };
            trial.play(step);
            trial.check(start);
        }
        // One consumer remains, and accepts everything.
        for _ in 0..500 {
            trial.play(&Step::Wait(1000));
            trial.fetch("d", 500, false);
            let held = trial.partition.ranges(|known| known.is_held_by("d")).into_iter();
            let said: Vec<_> = held.map(|(first, last)| say(first, last, AcknowledgeType::Accept)).collect();
            trial.partition.acknowledge("d", &said, &BURYING, trial.now_ms).unwrap();
            trial.play(&Step::Write);
            trial.written(true);
            trial.play(&Step::Bury);
            if trial.partition.start >= 60 {
                break;
            }
        }
        prop_assert_eq!(trial.partition.start, 60);
    }
}
