//! The state of one share partition, and how an update changes it. Pure.
//!
//! Invariant: updates with the same state epoch lead to the same state, even if they are reordered or repeated. The
//! start offset only increases. Of two states for a record, the one with the higher delivery count wins, and then the
//! later delivery state.

use super::record::{ShareSnapshot, ShareUpdate};
use ottla_base::delivery::{DeliveryBatch, DeliveryState};
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_base::spans::Spans;

/// The stored state of a share partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareState {
    pub snapshot_epoch: i32,
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// The highest leader epoch so far. Leaders with a lower epoch are fenced.
    pub fence: LeaderEpoch,
    pub start: Offset,
    /// The number of records from the start offset on whose delivery is complete; -1 if unknown.
    pub complete_count: i32,
    created_ms: WallMillis,
    /// When the last snapshot was written.
    pub written_ms: WallMillis,
    /// The offset of the last snapshot in the journal.
    pub snapshot_at: Offset,
    /// The number of updates since the last snapshot.
    pub updates: i32,
    /// The delivery count and delivery state of the records that were delivered.
    batches: Spans<(i16, DeliveryState)>,
}

impl ShareState {
    /// Restores the state from a snapshot. `fence` is the fencing epoch of the previous state.
    pub fn restore(snapshot: ShareSnapshot, at: Offset, fence: Option<LeaderEpoch>) -> ShareState {
        let mut state = ShareState {
            snapshot_epoch: snapshot.snapshot_epoch,
            state_epoch: snapshot.state_epoch,
            leader_epoch: snapshot.leader_epoch,
            fence: fence.unwrap_or(-1).max(snapshot.leader_epoch),
            start: snapshot.start,
            complete_count: snapshot.complete_count,
            created_ms: snapshot.created_ms,
            written_ms: snapshot.written_ms,
            snapshot_at: at,
            updates: 0,
            batches: Spans::default(),
        };
        state.merge(&snapshot.batches);
        state
    }

    /// The next snapshot.
    pub fn snapshot(&self, now: WallMillis) -> ShareSnapshot {
        ShareSnapshot {
            snapshot_epoch: self.snapshot_epoch.wrapping_add(1),
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start: self.start,
            created_ms: self.created_ms,
            written_ms: now,
            batches: self.batches(),
            complete_count: self.complete_count,
        }
    }

    pub fn apply(&mut self, update: &ShareUpdate) {
        self.leader_epoch = update.leader_epoch;
        self.fence = self.fence.max(update.leader_epoch);
        // The count in a write that was overtaken is relative to an earlier start offset.
        self.complete_count = match update.start.cmp(&self.start) {
            std::cmp::Ordering::Greater => update.complete_count,
            std::cmp::Ordering::Equal => self.complete_count.max(update.complete_count),
            std::cmp::Ordering::Less => self.complete_count,
        };
        self.start = self.start.max(update.start);
        self.merge(&update.batches);
        self.updates += 1;
    }

    fn merge(&mut self, batches: &[DeliveryBatch]) {
        for DeliveryBatch { first, last, state, count } in batches {
            self.batches.change(*first, *last, |known| known.copied().max(Some((*count, *state))));
        }
        self.batches.cut_before(self.start);
    }

    pub fn batches(&self) -> Vec<DeliveryBatch> {
        let batch = |(first, last, (count, state)): (Offset, Offset, &(i16, DeliveryState))| DeliveryBatch {
            first,
            last,
            state: *state,
            count: *count,
        };
        self.batches.iter().map(batch).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn new() -> ShareState {
        let snapshot = ShareSnapshot {
            snapshot_epoch: 0,
            state_epoch: 1,
            leader_epoch: 0,
            start: 0,
            created_ms: 0,
            written_ms: 0,
            batches: Vec::new(),
            complete_count: 0,
        };
        ShareState::restore(snapshot, 0, None)
    }

    fn update() -> impl Strategy<Value = ShareUpdate> {
        let batch = (0i64..30, 0i64..5, 0i8..5, 1i16..4).prop_map(|(first, length, state, count)| {
            DeliveryBatch::checked(first, first + length, state, count).unwrap()
        });
        (-1i64..20, 0i32..9, prop::collection::vec(batch, 0..4)).prop_map(|(start, complete_count, batches)| {
            ShareUpdate { snapshot_epoch: 0, leader_epoch: 0, start, batches, complete_count }
        })
    }

    proptest! {
        #[test]
        fn writes_may_overtake_each_other_and_repeat(
            updates in prop::collection::vec(update(), 1..6),
            turn in 0usize..6,
        ) {
            let mut state = new();
            let mut other = new();
            updates.iter().for_each(|update| state.apply(update));
            let turned = updates.iter().cycle().skip(turn).take(2 * updates.len());
            turned.for_each(|update| other.apply(update));
            let seen = |state: &ShareState| (state.start, state.complete_count, state.batches());
            prop_assert_eq!(seen(&state), seen(&other));
            prop_assert!(state.batches().iter().all(|batch| batch.first >= state.start));
            prop_assert_eq!(ShareState::restore(state.snapshot(0), 0, None).batches(), state.batches());
        }
    }
}
