//! The write queue of one data directory, from which its writers take group commits.
//!
//! Invariants: each write's callback is called once, in queue order. After a fatal error the queue has *failed* and
//! accepts no more writes.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use super::commit_delay::CommitDelay;
use super::full::{DiskFullState, FULL_DISK_BACKOFF};
use super::write::{Op, StorageFailure, Write};
use crate::keys::Family;
use ottla_base::env::notify_soon;
use ottla_metrics::TimeHistogram;

/// The maximum bytes that one group commit takes from the queue. This bounds the latency of the writes behind it.
const COMMIT_BYTES_MAX: usize = 8 << 20;
/// Commits are not split below this size.
const PART_BYTES_MIN: usize = 384 << 10;
/// With this many queued bytes the writer is woken at once, even if the connection has more requests to read.
const DEFERRED_BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
struct Queue {
    writes: VecDeque<Write>,
    closed: bool,
    /// The writer has drained the queue and stopped.
    has_ended: bool,
    /// The queue length at which the writer that takes the next commit wants to be woken. `None` while none waits.
    wanted: Option<usize>,
    /// The waker of a simulated disk's writer, which is a task, while it waits.
    task: Option<Waker>,
}

/// The state that producers share with the writer.
#[derive(Default)]
pub(super) struct WriteQueue {
    queue: Mutex<Queue>,
    filled: Arc<Condvar>,
    queued_bytes: AtomicUsize,
    /// Queued bytes above which [`WriteQueue::wait_for_capacity`] applies backpressure to producers.
    queue_bytes_max: usize,
    drained: Notify,
    failure: Mutex<Option<StorageFailure>>,
    failed: AtomicBool,
    /// The number of commits so far: one fsync each.
    commits: AtomicU64,
    /// The duration of each commit.
    pub(super) commit_times: TimeHistogram,
    disk_full: DiskFullState,
    /// The watchdog has found that writes hang.
    is_stalled: AtomicBool,
    /// Signalled when the queue is closed, and when it has ended.
    closing: Condvar,
}

impl WriteQueue {
    pub(super) fn new(queue_bytes_max: usize) -> WriteQueue {
        WriteQueue { queue_bytes_max, ..WriteQueue::default() }
    }

    fn take_commit(&self, queue: &mut Queue, bytes_max: usize) -> Vec<Write> {
        queue.wanted = None;
        let mut group = Vec::with_capacity(queue.writes.len().min(256));
        let mut bytes = 0;
        while let Some(write) = queue.writes.pop_front_if(|next| group.is_empty() || bytes + next.bytes <= bytes_max) {
            bytes += write.bytes;
            group.push(write);
        }
        group
    }

    /// Waits for the writes of the next commit; `None` once the engine is closed and the queue is empty. The first
    /// write waits for further writes for the time that `spacing` returns, or otherwise for the time that `delay`
    /// chooses. A spaced commit takes `1 / parts` of the uncommitted bytes, unless that would be too small.
    pub(super) fn next_commit_blocking(
        &self,
        delay: &mut CommitDelay,
        spacing: impl FnOnce() -> Option<Duration>,
        parts: usize,
    ) -> Option<Vec<Write>> {
        let mut queue = self.queue.lock();
        queue.wanted = Some(1);
        while queue.writes.is_empty() {
            if queue.closed {
                return None;
            }
            self.filled.wait(&mut queue);
        }
        if let Some(pause) = spacing() {
            queue.wanted = None;
            if !pause.is_zero() {
                self.filled.wait_while_for(&mut queue, |queue| !queue.closed, pause);
            }
            let bytes_max = (self.queued_bytes() / parts).clamp(PART_BYTES_MIN, COMMIT_BYTES_MAX);
            return Some(self.take_commit(&mut queue, bytes_max));
        }
        // No commit is in progress, so `queued_bytes` counts only writes that are still in the queue.
        let queued = queue.writes.len();
        let bytes = self.queued_bytes.load(Ordering::Acquire);
        if let Some((wanted, pause)) = delay.choose(queued, bytes)
            && !queue.closed
        {
            queue.wanted = Some(wanted);
            self.filled.wait_while_for(&mut queue, |queue| queue.writes.len() < wanted && !queue.closed, pause);
            delay.waited(wanted - queued, queue.writes.len() - queued);
        }
        Some(self.take_commit(&mut queue, COMMIT_BYTES_MAX))
    }

    pub(super) async fn next_commit(&self) -> Option<Vec<Write>> {
        let next = poll_fn(|context| {
            let mut queue = self.queue.lock();
            if queue.writes.is_empty() && !queue.closed {
                queue.task = Some(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready((!queue.writes.is_empty()).then(|| self.take_commit(&mut queue, COMMIT_BYTES_MAX)))
        });
        next.await
    }

    /// Completes a commit: calls the callback of every write in `group` with `outcome`.
    pub(super) fn finish(&self, group: Vec<Write>, outcome: Result<(), StorageFailure>) {
        if let Err(failure) = &outcome {
            self.fail_with(failure.clone());
        }
        self.disk_full.passed();
        self.commits.fetch_add(1, Ordering::Relaxed);
        let mut bytes = 0;
        for write in group {
            bytes += write.bytes;
            if let Some(done) = write.done {
                done(outcome.clone());
            }
        }
        let before = self.queued_bytes.fetch_sub(bytes, Ordering::AcqRel);
        if before > self.queue_bytes_max && before - bytes <= self.queue_bytes_max {
            self.drained.notify_waiters();
        }
    }

    /// Records that the disk is full. Returns false if the engine is closed and the write should not be retried.
    pub(super) fn record_disk_full(&self, why: &str) -> bool {
        self.disk_full.begin(why);
        // Producers must not wait for disk space, which may take a long time, so they are woken and their requests are
        // rejected.
        self.drained.notify_waiters();
        !self.is_closed()
    }

    /// Pauses before a retry on a full disk; false if the engine is closed. Blocking.
    pub(super) fn wait_for_disk_space(&self, why: &str) -> bool {
        self.record_disk_full(why) && self.sleep_unless_closed(FULL_DISK_BACKOFF)
    }

    /// True while writes are blocked on a full disk.
    pub(super) fn is_full(&self) -> bool {
        self.disk_full.is_full()
    }

    /// The error with which the write queue has failed, if any.
    pub(super) fn failure(&self) -> Option<StorageFailure> {
        self.failed.load(Ordering::Acquire).then(|| self.failure.lock().clone()).flatten()
    }

    /// Marks the write queue as failed, so that it accepts no more writes.
    pub(super) fn fail_with(&self, failure: StorageFailure) {
        let mut slot = self.failure.lock();
        if slot.is_none() {
            tracing::error!(reason = %failure, "log directory failed and is offline");
            *slot = Some(failure);
            self.failed.store(true, Ordering::Release);
        }
    }

    /// Queues `write`. Returns an error, without calling `done`, if the queue has failed or is closed.
    pub(super) fn submit(&self, write: Write) -> Result<(), StorageFailure> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let (is_wanted, task) = {
            let mut queue = self.queue.lock();
            if queue.closed {
                return Err(StorageFailure("closed".into()));
            }
            self.queued_bytes.fetch_add(write.bytes, Ordering::AcqRel);
            queue.writes.push_back(write);
            (queue.wanted.is_some_and(|wanted| queue.writes.len() >= wanted), queue.task.take())
        };
        if is_wanted {
            match self.queued_bytes() < DEFERRED_BYTES_MAX {
                true => notify_soon(&self.filled),
                false => _ = self.filled.notify_one(),
            }
        }
        task.into_iter().for_each(Waker::wake);
        Ok(())
    }

    /// Submits `write` and waits until it is on stable storage.
    pub(super) async fn write(&self, write: Write) -> Result<(), StorageFailure> {
        let (told, outcome) = tokio::sync::oneshot::channel();
        self.submit(write.when_done(move |fate| drop(told.send(fate))))?;
        outcome.await.unwrap_or_else(|_| Err(StorageFailure("closed".into())))
    }

    pub(super) fn set_stalled(&self, is_stalled: bool) {
        if self.is_stalled.swap(is_stalled, Ordering::AcqRel) != is_stalled {
            // Waiting producers hold request memory that producers for other directories need, so they are woken and
            // their requests are rejected.
            self.drained.notify_waiters();
        }
    }

    /// True if writes are stalled and the queue exceeds its limit.
    pub(super) fn is_overloaded(&self) -> bool {
        self.is_stalled.load(Ordering::Acquire) && self.queued_bytes() > self.queue_bytes_max
    }

    /// True if a write that deletes batches waits for a commit.
    pub(super) fn has_queued_deletion(&self) -> bool {
        let queue = self.queue.lock();
        queue.writes.iter().flat_map(|write| &write.ops).any(|op| matches!(op, Op::DeleteRange(Family::Batches, ..)))
    }

    /// Waits until the queue is within its bound. Returns at once if the disk is full or stalled.
    pub(super) async fn wait_for_capacity(&self) {
        loop {
            let drained = self.drained.notified();
            if self.queued_bytes() <= self.queue_bytes_max || self.is_full() || self.is_overloaded() {
                return;
            }
            drained.await;
        }
    }

    /// The number of writes that wait for a commit.
    pub(super) fn queued_writes(&self) -> usize {
        self.queue.lock().writes.len()
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Acquire)
    }

    /// The number of commits so far.
    pub(super) fn commits(&self) -> u64 {
        self.commits.load(Ordering::Relaxed)
    }

    /// True if the write queue accepts no more writes.
    pub(super) fn is_closed(&self) -> bool {
        self.queue.lock().closed
    }

    /// Stops accepting writes. Queued writes are still committed.
    pub(super) fn close(&self) {
        self.queue.lock().closed = true;
        self.closing.notify_all();
        self.filled.notify_all();
        let task = self.queue.lock().task.take();
        task.into_iter().for_each(Waker::wake);
    }

    /// Sleeps for `pause`. Returns false as soon as the write queue is closed. Blocking.
    pub(super) fn sleep_unless_closed(&self, pause: Duration) -> bool {
        let mut queue = self.queue.lock();
        self.closing.wait_while_for(&mut queue, |queue| !queue.closed, pause);
        !queue.closed
    }

    /// Signals that the writer has drained the queue and stopped.
    pub(super) fn end(&self) {
        self.queue.lock().has_ended = true;
        self.closing.notify_all();
    }

    /// Waits until the writer has stopped. Blocking.
    pub(super) fn wait_for_end(&self) {
        self.closing.wait_while(&mut self.queue.lock(), |queue| !queue.has_ended);
    }
}
