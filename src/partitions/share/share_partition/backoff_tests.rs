//! Tests of a share partition with back-off.

use super::*;
use crate::share::LogBatch;

const LIMITS: DeliveryLimits =
    DeliveryLimits { deliveries_max: 5, locks_max: 20, lock_ms: 30_000, renews: true, has_dead_letters: false };
const BACKOFF: ShareBackoff = ShareBackoff { first_ms: 1000, max_ms: 5000 };

fn load(batches: &[DeliveryBatch]) -> SharePartition {
    let mut partition = SharePartition::load(0, batches, 0).unwrap();
    BACKOFF.begin(&mut partition, 0);
    partition
}

/// Acquires from a log that has batches of one record up to `end`.
fn fetch(partition: &mut SharePartition, end: Offset, now_ms: u64) -> Vec<Offset> {
    partition.expire(&LIMITS, now_ms);
    let Some(read) = partition.next_read(&LIMITS) else { return Vec::new() };
    let batch = |first| LogBatch { first, last: first, is_deliverable: true };
    let batches = Vec::from_iter((read.from..end).take(10).map(batch));
    let requested =
        AcquireRequest { member: &Arc::from("a"), read, batches: &batches, records_max: 10, is_strict: true };
    partition.acquire(&requested, &LIMITS, now_ms).ranges.iter().flat_map(|range| range.first..=range.last).collect()
}

/// Releases the offsets that `fails` names, accepts the others, and returns how many ranges are written.
fn respond(partition: &mut SharePartition, offsets: &[Offset], fails: fn(Offset) -> bool, now_ms: u64) -> usize {
    let says = |offset| if fails(offset) { AcknowledgeType::Release } else { AcknowledgeType::Accept };
    let said = Vec::from_iter(offsets.iter().map(|&first| Acknowledgement { first, last: first, says: says(first) }));
    partition.acknowledge("a", &said, &LIMITS, now_ms).unwrap();
    let written = partition.begin_write().map_or(0, |changes| changes.batches.len());
    partition.written(true, &LIMITS, now_ms);
    written
}

#[test]
fn the_wait_doubles_up_to_its_limit() {
    let mut partition = load(&[]);
    let mut deliveries = Vec::new();
    for now_ms in (0..20_000).step_by(100) {
        let offsets = fetch(&mut partition, 1, now_ms);
        deliveries.extend(offsets.iter().map(|_| now_ms));
        respond(&mut partition, &offsets, |_| true, now_ms);
    }
    assert_eq!(deliveries, [0, 1000, 3000, 7000, 12_000]);
    assert_eq!((DeliveryEvents::take(&mut partition).discarded, ShareBackoff::waiting(&partition)), (1, 0));
}

#[test]
fn records_pass_one_that_waits_and_leave_no_state_behind() {
    let mut partition = load(&[]);
    for _ in 0..100 {
        let offsets = fetch(&mut partition, 1000, 0);
        assert!(offsets.len() == 10 && respond(&mut partition, &offsets, |offset| offset == 0, 0) <= 2);
    }
    assert_eq!((partition.start(), partition.records.len(), ShareBackoff::waiting(&partition)), (0, 2, 1));
    assert_eq!(fetch(&mut partition, 1000, 1000), [0]);
    respond(&mut partition, &[0], |_| false, 1000);
    assert_eq!(partition.start(), 1000);
}

#[test]
fn an_outage_stops_at_the_limit_of_waiting_records() {
    let mut partition = load(&[]);
    for _ in 0..WAITING_MAX / 10 + 5 {
        let offsets = fetch(&mut partition, Offset::MAX, 0);
        respond(&mut partition, &offsets, |_| true, 0);
    }
    assert_eq!((ShareBackoff::waiting(&partition), partition.end), (WAITING_MAX, WAITING_MAX));
}

#[test]
fn an_expired_lock_and_a_new_leader_wait_but_a_member_that_leaves_does_not() {
    let mut partition = load(&[DeliveryBatch { first: 0, last: 0, state: DeliveryState::Available, count: 2 }]);
    assert_eq!((fetch(&mut partition, 1, 1999), fetch(&mut partition, 1, 2000)), (vec![], vec![0]));
    assert_eq!((fetch(&mut partition, 1, 32_000), partition.deadline_ms()), (vec![], Some(36_000)));
    assert_eq!(fetch(&mut partition, 1, 36_000), [0]);
    partition.release("a", &LIMITS);
    assert_eq!(fetch(&mut partition, 1, 36_000), [0]);
}

#[test]
fn waits_end_at_the_same_time_after_the_same_leader_loads_them_again() {
    let stored = [DeliveryBatch { first: 0, last: 0, state: DeliveryState::Available, count: 1 }];
    let reload = |before: &SharePartition| {
        let mut partition = SharePartition::load(0, &stored, 0).unwrap();
        BACKOFF.resume(&mut partition, &ShareBackoff::waits(before).unwrap());
        partition
    };
    assert!(ShareBackoff::waits(&load(&[])).is_none());
    let mut partition = reload(&load(&stored));
    assert_eq!((fetch(&mut partition, 1, 999), partition.deadline_ms()), (vec![], Some(1000)));
    partition.expire(&LIMITS, 1000);
    assert_eq!(fetch(&mut reload(&partition), 1, 1000), [0], "a wait that has ended does not start again");
}
