//! Tracks the replication progress of other nodes: the pulls of nodes outside the quorum, and when members were last
//! caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::quorum::types::VoterId;
use ottla_base::ids::WallMillis;

/// An observer is forgotten when it has not pulled for this long (`QuorumController`'s observers).
const OBSERVER_EXPIRY: Duration = Duration::from_secs(300);

/// The maximum number of observers that are remembered.
const OBSERVERS_MAX: usize = 4096;

/// The progress of a node outside the quorum, as seen from its pulls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ObserverProgress {
    /// The first entry that it does not have.
    pub next_entry: u64,
    pub pulled_ms: WallMillis,
    /// When it last had all entries that existed at the time of its request; -1 if never.
    pub caught_up_ms: WallMillis,
    /// The end of the log at the time of its last pull.
    end: u64,
}

/// The nodes outside the quorum that pull from this one.
#[derive(Default)]
pub struct Observers(Mutex<BTreeMap<VoterId, ObserverProgress>>);

impl Observers {
    /// Notes a pull of the entries from `next_entry` on, while the log ends before `end`.
    pub fn record_pull(&self, from: VoterId, next_entry: u64, end: u64, now_ms: WallMillis) {
        let mut observers = self.0.lock();
        let caught_up_ms = match observers.get(&from) {
            _ if next_entry >= end => now_ms,
            // Same rule as Kafka's leader (`LeaderState.ReplicaState`): a constant stream of new entries does not make
            // the observer count as lagging.
            Some(known) if next_entry >= known.end => known.pulled_ms,
            Some(known) => known.caught_up_ms,
            None => -1,
        };
        observers.retain(|id, known| is_recent(known, now_ms) && (id.node != from.node || *id == from));
        if observers.len() < OBSERVERS_MAX || observers.contains_key(&from) {
            observers.insert(from, ObserverProgress { next_entry, pulled_ms: now_ms, caught_up_ms, end });
        }
    }

    /// The nodes that pulled within the last minutes.
    pub fn recent(&self, now_ms: WallMillis) -> Vec<(VoterId, ObserverProgress)> {
        let observers = self.0.lock();
        observers.iter().filter(|(_, known)| is_recent(known, now_ms)).map(|(id, known)| (*id, *known)).collect()
    }
}

fn is_recent(known: &ObserverProgress, now_ms: WallMillis) -> bool {
    known.pulled_ms >= now_ms - OBSERVER_EXPIRY.as_millis() as i64
}

/// When other members were last caught up, as observed by this node while it was the leader.
#[derive(Default)]
pub struct CaughtUpTimes(Mutex<BTreeMap<VoterId, WallMillis>>);

impl CaughtUpTimes {
    /// Records that a member was caught up at `at_ms`, and returns the latest such time.
    pub fn note(&self, id: VoterId, at_ms: WallMillis) -> WallMillis {
        let mut known = self.0.lock();
        let newest = known.entry(id).or_insert(at_ms);
        *newest = (*newest).max(at_ms);
        *newest
    }

    /// When a member was last caught up; -1 if never.
    pub fn of(&self, id: VoterId) -> WallMillis {
        self.0.lock().get(&id).copied().unwrap_or(-1)
    }
}
