//! Tests that compare the schedule with a reference model, under low memory, restarts, delay changes and clock jumps.

use proptest::prelude::*;

use super::*;
use ottla_records::due::DELIVER_AT;
use ottla_records::{BatchBuilder, Header, Timestamps, stamp};

#[derive(Clone, Debug)]
enum Action {
    /// For each record, the distance of its header from now, or no header.
    Produce(Vec<Option<i64>>),
    Scan(usize),
    Deliver(usize),
    Clock(i64),
    Delay(i64),
    Restart,
}

struct Model {
    log: Vec<(BatchHeader, Bytes)>,
    /// By offset: the earliest time at which the record may be delivered, and how often it was.
    records: Vec<(WallMillis, usize)>,
    stored: DelayCursor,
    schedule: Schedule,
    now_ms: WallMillis,
    delay_ms: i64,
}

impl Model {
    fn new(budget_bytes: usize) -> Model {
        let stored = DelayCursor::at(0);
        let schedule = Schedule::new(DelayCursor::at(0), budget_bytes);
        Model { log: Vec::new(), records: Vec::new(), stored, schedule, now_ms: 1_000_000, delay_ms: 50 }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Produce(distances) => self.produce(&distances),
            Action::Scan(count) => self.scan(count),
            Action::Deliver(records_max) => self.deliver(records_max),
            Action::Clock(by_ms) => self.now_ms += by_ms,
            Action::Delay(delay_ms) => self.delay_ms = delay_ms,
            Action::Restart => {
                let cursor = DelayCursor::parse(self.stored.lowest, &self.stored.metadata()).unwrap();
                self.schedule = Schedule::new(cursor.within(0, Offset::MAX), self.schedule.budget_bytes);
            }
        }
    }

    /// Each batch is followed by an offset without a record, like that of a transaction marker.
    fn produce(&mut self, distances: &[Option<i64>]) {
        let base_offset = self.records.len() as Offset;
        let mut batch = BatchBuilder::new(self.now_ms);
        for distance in distances {
            let at_ms = distance.map(|distance| self.now_ms + distance);
            let header = at_ms.map(|it| Header { key: DELIVER_AT.into(), value: Some(it.to_string().into()) });
            batch.push(self.now_ms, None, Some(self.records.len().to_string().as_bytes()), header.as_slice());
            // Every delay of the model is at least 20.
            self.records.push((at_ms.unwrap_or(self.now_ms + 20), 0));
        }
        self.records.push((0, 1));
        let batch = stamp(batch.build(), base_offset, 0, Timestamps::Keep);
        self.log.push((BatchHeader::parse(&batch).unwrap(), batch));
    }

    fn batches_from(&self, offset: Offset, count: usize) -> Vec<(BatchHeader, Bytes)> {
        self.log.iter().filter(|(header, _)| header.next_offset() > offset).take(count).cloned().collect()
    }

    fn scan(&mut self, count: usize) {
        let batches = self.batches_from(self.schedule.scanned(), count);
        let next = batches.last().map_or(self.records.len() as Offset, |(header, _)| header.next_offset() + 1);
        self.schedule.scan(&batches, next, self.delay_ms, self.now_ms).unwrap();
    }

    fn deliver(&mut self, records_max: usize) {
        if let Some(refill) = self.schedule.begin_refill() {
            let batches = self.batches_from(refill.offsets.start, usize::MAX);
            self.schedule.refill(&refill, refill.offsets.start, &batches).unwrap();
            self.schedule.end_refill(&refill);
        }
        if self.schedule.is_loading() {
            return;
        }
        let step = self.schedule.step(self.now_ms, records_max, usize::MAX);
        for record in &step.records {
            let offset: usize = str::from_utf8(record.value.as_ref().unwrap()).unwrap().parse().unwrap();
            let (due_ms, count) = &mut self.records[offset];
            *count += 1;
            assert!(*due_ms <= self.now_ms && *count == 1, "offset {offset} is early or repeated");
        }
        self.stored = step.cursor.clone();
        self.schedule.commit(step);
        let waiting = |end: Offset| self.records[..end as usize].iter().filter(|(_, count)| *count == 0).count();
        assert_eq!((waiting(self.stored.lowest), waiting(self.schedule.scanned())), (0, self.schedule.waiting()));
        assert!(
            self.schedule.near_bytes <= self.schedule.budget_bytes + 500
                && self.schedule.chunks.len() <= *CHUNKS_MAX.end()
        );
    }

    /// Scans and delivers until nothing that is due can be left.
    fn settle(&mut self) {
        for _ in 0..3 * self.records.len() + 3 {
            self.scan(3);
            self.deliver(usize::MAX);
        }
    }
}

fn action() -> impl Strategy<Value = Action> {
    let distance = prop::option::weighted(0.7, prop_oneof![4 => -50i64..200, 1 => 5000i64..9000]);
    prop_oneof![
        4 => prop::collection::vec(distance, 1..8).prop_map(Action::Produce),
        4 => (1usize..4).prop_map(Action::Scan),
        4 => (1usize..12).prop_map(Action::Deliver),
        3 => prop_oneof![6 => 0i64..60, 1 => -3000i64..3000].prop_map(Action::Clock),
        1 => (20i64..23).prop_map(Action::Delay),
        1 => Just(Action::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn every_record_is_delivered_once_and_never_early(
        budget_bytes in prop_oneof![Just(1), 300usize..5000],
        actions in prop::collection::vec(action(), 1..120),
    ) {
        let mut model = Model::new(budget_bytes);
        actions.into_iter().for_each(|action| model.act(action));
        model.now_ms += 1_000_000;
        model.settle();
        prop_assert!(model.records.iter().all(|(_, count)| *count == 1));
        prop_assert_eq!(model.stored.lowest, model.records.len() as Offset);
        prop_assert!(model.stored.spans.len() <= 1);
    }
}

#[test]
fn a_distant_record_and_a_clock_that_was_ahead_hold_up_nothing() {
    let mut model = Model::new(1000);
    model.produce(&[Some(604_800_000), Some(10), Some(86_400_000)]);
    model.now_ms += 100_000_000;
    model.settle();
    model.now_ms -= 100_000_000;
    model.produce(&[Some(5000), Some(10), None]);
    model.now_ms += 50;
    model.settle();
    assert_eq!(Vec::from_iter(model.records.iter().map(|(_, count)| *count)), [0, 1, 1, 1, 0, 1, 1, 1]);
}

#[test]
fn a_new_leader_skips_the_delivered_records_behind_a_distant_one() {
    let mut model = Model::new(1000);
    model.produce(&[Some(604_800_000)]);
    model.scan(1);
    for _ in 0..50 {
        model.produce(&[Some(10), Some(20)]);
        model.scan(1);
        model.now_ms += 50;
        model.deliver(usize::MAX);
    }
    model.deliver(usize::MAX);
    model.act(Action::Restart);
    (0..5).for_each(|_| model.scan(1));
    assert!(!model.schedule.is_loading() && model.schedule.waiting() == 1, "{:?}", model.stored);
}

#[test]
fn a_new_delay_applies_only_to_later_records() {
    let mut model = Model::new(1000);
    model.produce(&[None]);
    model.settle();
    model.delay_ms = 500;
    model.produce(&[None]);
    model.act(Action::Restart);
    model.now_ms += 50;
    model.settle();
    assert_eq!((model.records[0].1, model.records[2].1), (1, 0));
}
