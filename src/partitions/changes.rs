//! Tracks which partitions of a fetch session have changed, so that a fetch round visits only those.
//!
//! A session registers a [`ChangeWatch`] with each of its partitions. On its next change, the partition adds the
//! watch's number to the session's [`ChangedPartitions`], and the watch ends. The session registers a new watch before
//! it reads again.
//!
//! Invariants: a watch is listed at most once, so a list is bounded by the number of partitions in its session. The
//! lock of a list is acquired while holding that of a partition, never the other way round.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::Notify;

use ottla_base::ids::{BrokerId, Offset};

/// The partitions of one fetch session that have changed.
pub struct ChangedPartitions {
    /// On a leader, the follower that owns the session.
    follower: Option<BrokerId>,
    numbers: Mutex<Vec<u64>>,
    added: Notify,
    /// When the last request of the session arrived, by the clock of `ReplicationContext::ms_at`.
    fetched_ms: AtomicU64,
}

impl ChangedPartitions {
    pub fn new(follower: Option<BrokerId>) -> Arc<ChangedPartitions> {
        Arc::new(ChangedPartitions {
            follower,
            numbers: Mutex::default(),
            added: Notify::new(),
            fetched_ms: AtomicU64::new(0),
        })
    }

    /// Records a request of the session. It counts as a fetch of every unchanged partition.
    pub fn note_fetch(&self, now_ms: u64) {
        self.fetched_ms.store(now_ms, Ordering::Relaxed);
    }

    /// Empties the list, and returns the numbers that the session gave to its watches.
    pub fn take(&self) -> Vec<u64> {
        std::mem::take(&mut self.numbers.lock())
    }

    /// Waits until the list is not empty.
    pub async fn wait(&self) {
        loop {
            let added = self.added.notified();
            if !self.numbers.lock().is_empty() {
                return;
            }
            added.await;
        }
    }
}

/// A fetch session's one-time subscription to the next change of one partition.
pub struct ChangeWatch {
    list: Arc<ChangedPartitions>,
    number: u64,
    /// The partition's log end when the watch began.
    log_end: Offset,
    /// Set when the watch ends, to the time of the session's latest request at that point.
    ended: OnceLock<u64>,
}

impl ChangeWatch {
    /// True until the partition has changed, or the session has ended the watch.
    pub fn is_waiting(&self) -> bool {
        self.ended.get().is_none()
    }

    /// Ends the watch: later requests of the session do not count as fetches of the partition.
    pub fn end(&self) {
        self.ended.get_or_init(|| self.list.fetched_ms.load(Ordering::Relaxed));
    }

    fn fetched_ms(&self) -> u64 {
        self.ended.get().copied().unwrap_or_else(|| self.list.fetched_ms.load(Ordering::Relaxed))
    }
}

/// The watches that sessions have registered with one partition.
#[derive(Default)]
pub struct ChangeWatches(Vec<Arc<ChangeWatch>>);

impl ChangeWatches {
    /// Registers a watch on a partition whose log ends at `log_end`.
    pub fn add(&mut self, list: &Arc<ChangedPartitions>, number: u64, log_end: Offset) -> Arc<ChangeWatch> {
        // Before the vector grows, drop the watches that no session holds any more. They pile up on an idle partition.
        if self.0.len() == self.0.capacity() {
            self.0.retain(|watch| Arc::strong_count(watch) > 1);
            self.0.reserve(self.0.len());
        }
        let watch = Arc::new(ChangeWatch { list: list.clone(), number, log_end, ended: OnceLock::new() });
        self.0.push(watch.clone());
        watch
    }

    /// For each watch of a follower: its id, a log end, and the time of its last request while the log ended there.
    pub fn followers(&self) -> impl Iterator<Item = (BrokerId, Offset, u64)> {
        self.0.iter().filter_map(|watch| Some((watch.list.follower?, watch.log_end, watch.fetched_ms())))
    }

    /// Puts the partition on the list of every session that watches it.
    pub fn wake(&mut self) {
        for watch in self.0.drain(..).filter(|watch| watch.is_waiting()) {
            watch.end();
            watch.list.numbers.lock().push(watch.number);
            watch.list.added.notify_waiters();
        }
    }
}
