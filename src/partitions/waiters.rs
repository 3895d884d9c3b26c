//! The requests that wait on a partition (Kafka's purgatories): produce requests wait for the high watermark or the
//! leader's disk, deletions for the low watermark, and fetches for changes.
//!
//! Invariants: a wait for an offset is completed exactly once, when the offset is reached or the partition changes its
//! role. A fetch is woken at most once per registration, and then checks its partitions itself. The lists are bounded
//! by the requests in flight, which the network layer limits, and by the fetch sessions.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Notify, oneshot};

use super::changes::ChangeWatches;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;

/// The outcome of a wait for an offset.
pub type Commit = Result<(), ErrorCode>;

/// The outcome of a wait whose partition was dropped.
const PARTITION_GONE: Commit = Err(ErrorCode::NotLeaderOrFollower);

/// A fetch that waits for any of its partitions.
#[derive(Default)]
pub struct FetchWait {
    changed: Notify,
}

impl FetchWait {
    pub fn new() -> Arc<FetchWait> {
        Arc::default()
    }

    /// Waits for the next change, or returns immediately if there was one since the last call.
    pub async fn news(&self) {
        self.changed.notified().await;
    }
}

/// One wait for an offset.
pub enum OffsetWait {
    Over(Commit),
    Registered(oneshot::Receiver<Commit>),
}

impl OffsetWait {
    /// The outcome, if it is already known. Like a poll that returns ready, this ends the wait.
    pub fn outcome(&mut self) -> Option<Commit> {
        match self {
            OffsetWait::Over(outcome) => Some(*outcome),
            OffsetWait::Registered(outcome) => match outcome.try_recv() {
                Err(TryRecvError::Empty) => None,
                outcome => Some(outcome.unwrap_or(PARTITION_GONE)),
            },
        }
    }
}

impl Future for OffsetWait {
    type Output = Commit;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Commit> {
        match self.get_mut() {
            OffsetWait::Over(outcome) => Poll::Ready(*outcome),
            OffsetWait::Registered(outcome) => {
                Pin::new(outcome).poll(context).map(|outcome| outcome.unwrap_or(PARTITION_GONE))
            }
        }
    }
}

/// Requests that wait for one kind of offset to be reached.
#[derive(Default)]
pub struct OffsetWaits {
    /// Sorted by offset. Waits for the same offset are in the order in which they began.
    waits: VecDeque<(Offset, oneshot::Sender<Commit>)>,
}

impl OffsetWaits {
    /// Begins a wait, which resolves when the offset is `end` or higher.
    pub fn register(&mut self, end: Offset) -> OffsetWait {
        let (sender, outcome) = oneshot::channel();
        // Requests wait for the end of the log, so a new one usually belongs after all others.
        let behind = self.waits.iter().rev().take_while(|(offset, _)| *offset > end).count();
        self.waits.insert(self.waits.len() - behind, (end, sender));
        OffsetWait::Registered(outcome)
    }

    pub fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    /// Completes the waits up to `offset`.
    pub fn reached(&mut self, offset: Offset) {
        while let Some((_, sender)) = self.waits.pop_front_if(|(end, _)| *end <= offset) {
            // The request may have timed out.
            let _ = sender.send(Ok(()));
        }
    }

    fn fail(&mut self, code: ErrorCode) {
        for (_, sender) in std::mem::take(&mut self.waits) {
            let _ = sender.send(Err(code));
        }
    }
}

/// Fetches that wait for changes.
#[derive(Default)]
pub struct FetchWaits(Vec<Arc<FetchWait>>);

impl FetchWaits {
    /// Wakes `wait` once, on the next change.
    pub fn register(&mut self, wait: &Arc<FetchWait>) {
        // A finished fetch is referenced only by these lists. Drop such fetches before the list grows.
        if self.0.len() >= 16 && self.0.len().is_power_of_two() {
            self.0.retain(|fetch| Arc::strong_count(fetch) > 1);
        }
        self.0.push(wait.clone());
    }

    pub fn wake(&mut self) {
        self.0.iter().for_each(|fetch| fetch.changed.notify_one());
        self.0.clear();
    }
}

/// The requests that wait for one partition.
#[derive(Default)]
pub struct Waiters {
    /// Waits for the high watermark.
    pub commits: OffsetWaits,
    /// Waits for this replica's stable storage.
    pub syncs: OffsetWaits,
    /// Waits for the low watermark.
    pub deletions: OffsetWaits,
    pub fetches: FetchWaits,
    /// Fetches that read up to the log end, which appends also wake.
    pub end_fetches: FetchWaits,
    /// Fetch sessions, and those of them that read up to the log end.
    pub sessions: ChangeWatches,
    pub end_sessions: ChangeWatches,
    /// A read found its records neither in the tail cache nor on disk yet, so the next sync must wake the fetches.
    pub has_read_behind_disk: bool,
}

impl Waiters {
    /// Fails every wait with `code`, because the partition's role is changing.
    pub fn fail(&mut self, code: ErrorCode) {
        for waits in [&mut self.commits, &mut self.syncs, &mut self.deletions] {
            waits.fail(code);
        }
        self.wake_fetches();
    }

    /// Wakes every fetch.
    pub fn wake_fetches(&mut self) {
        self.fetches.wake();
        self.sessions.wake();
        self.wake_end_fetches();
    }

    /// Wakes the fetches that read up to the log end.
    pub fn wake_end_fetches(&mut self) {
        self.end_fetches.wake();
        self.end_sessions.wake();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn commits_are_answered_in_order_of_offsets() {
        let mut waiters = Waiters::default();
        let mut late = Box::pin(waiters.commits.register(10));
        let early = waiters.commits.register(5);
        waiters.commits.reached(7);
        assert_eq!(early.now_or_never(), Some(Ok(())));
        assert_eq!(late.as_mut().now_or_never(), None);
        waiters.fail(ErrorCode::NotLeaderOrFollower);
        assert_eq!(late.now_or_never(), Some(Err(ErrorCode::NotLeaderOrFollower)));
    }

    #[tokio::test]
    async fn a_fetch_does_not_miss_earlier_news() {
        let mut waiters = Waiters::default();
        let wait = FetchWait::new();
        waiters.fetches.register(&wait);
        waiters.wake_fetches();
        wait.news().await;
    }
}
