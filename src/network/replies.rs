//! The queue of replies between the reader and the writer of one connection.
//!
//! Reader and writer are two loops of one task, and neither wakes the other: a task that wakes itself goes to the back
//! of the runtime's queue and wakes another worker. Instead [`ReplyQueue::run`] polls the loop that can make progress.
//!
//! Invariant: at most [`REPLIES_MAX`] replies are queued, and the reader adds none while [`UNWRITTEN_BYTES_MAX`] of
//! finished responses wait.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::Poll;

use futures_util::FutureExt;
use parking_lot::Mutex;

use super::budget::MemoryCharge;
use ottla_base::env::BoxFuture;
use ottla_wire::reply::Response;

/// The maximum number of replies queued on one connection. Kafka has one request in flight per connection.
const REPLIES_MAX: usize = 32;
/// Bytes of finished responses on one connection above which no further request is read.
const UNWRITTEN_BYTES_MAX: usize = 1024 * 1024;

/// A reply in the queue. Its request's memory stays charged until the response has been written.
pub(super) struct PendingReply {
    pub response: PendingResponse,
    pub charge: MemoryCharge,
}

pub(super) enum PendingResponse {
    Now(Response),
    Later(BoxFuture<'static, Option<Response>>),
}

/// Replies that are not yet written. Only one task uses it; the lock and the atomics let that task change threads.
#[derive(Default)]
pub(super) struct ReplyQueue {
    queued: Mutex<VecDeque<PendingReply>>,
    /// Running counts of replies: `written ≤ taken ≤ pushed`.
    pushed: AtomicUsize,
    taken: AtomicUsize,
    written: AtomicUsize,
    /// Bytes of responses that were finished when they were queued.
    bytes: AtomicUsize,
    reader_waits: AtomicBool,
    writer_waits: AtomicBool,
    reader_ended: AtomicBool,
}

impl ReplyQueue {
    /// Runs both loops until one ends. If that is the reader, returns its result; the writer can then be awaited alone,
    /// and ends after the last reply.
    pub(super) async fn run<T>(
        &self,
        reader: impl Future<Output = T>,
        mut writer: Pin<&mut impl Future<Output = ()>>,
    ) -> Option<T> {
        let mut reader = pin!(reader);
        let both = poll_fn(|context| {
            let mut is_woken = true;
            loop {
                if writer.as_mut().poll(context).is_ready() {
                    return Poll::Ready(None);
                }
                if (is_woken || self.reader_waits.load(Relaxed))
                    && let Poll::Ready(end) = reader.as_mut().poll(context)
                {
                    self.reader_ended.store(true, Relaxed);
                    return Poll::Ready(Some(end));
                }
                if !self.writer_waits.load(Relaxed) || self.len() == 0 {
                    return Poll::Pending;
                }
                is_woken = false;
            }
        });
        both.await
    }

    /// Waits until the reader may take another request.
    pub(super) async fn wait_for_capacity(&self) {
        let has_capacity = || self.len() < REPLIES_MAX && self.bytes.load(Relaxed) < UNWRITTEN_BYTES_MAX;
        until(&self.reader_waits, has_capacity).await;
    }

    pub(super) fn push(&self, reply: PendingReply) {
        self.bytes.fetch_add(reply.response.finished_bytes(), Relaxed);
        self.pushed.fetch_add(1, Relaxed);
        self.queued.lock().push_back(reply);
    }

    /// Waits for the next reply; `None` once the reader has ended and all are taken.
    pub(super) async fn next(&self) -> Option<PendingReply> {
        until(&self.writer_waits, || self.len() > 0 || self.reader_ended.load(Relaxed)).await;
        self.take()
    }

    /// The next reply, if one is queued.
    pub(super) fn take(&self) -> Option<PendingReply> {
        if self.len() == 0 {
            return None;
        }
        self.taken.fetch_add(1, Relaxed);
        self.queued.lock().pop_front()
    }

    /// Notes that replies were written, with the sum of their [`PendingResponse::finished_bytes`].
    pub(super) fn record_written(&self, replies: usize, finished_bytes: usize) {
        self.written.fetch_add(replies, Relaxed);
        self.bytes.fetch_sub(finished_bytes, Relaxed);
    }

    /// True if a reply is not yet written.
    pub(super) fn is_busy(&self) -> bool {
        self.written.load(Relaxed) != self.pushed.load(Relaxed)
    }

    fn len(&self) -> usize {
        self.pushed.load(Relaxed).wrapping_sub(self.taken.load(Relaxed))
    }
}

impl PendingResponse {
    /// The size of a response that was complete when it was queued; 0 for any other.
    pub(super) fn finished_bytes(&self) -> usize {
        match self {
            PendingResponse::Now(response) => response.len(),
            PendingResponse::Later(_) => 0,
        }
    }

    /// The response if it is ready; otherwise `self` is returned as the error.
    pub(super) fn ready(self) -> Result<Option<Response>, PendingResponse> {
        match self {
            PendingResponse::Now(response) => Ok(Some(response)),
            PendingResponse::Later(mut response) => match response.as_mut().now_or_never() {
                Some(response) => Ok(response),
                None => Err(PendingResponse::Later(response)),
            },
        }
    }
}

/// Waits for a condition that only the other loop can make true; `waits` tells [`ReplyQueue::run`] to poll again.
fn until(waits: &AtomicBool, is_true: impl Fn() -> bool) -> impl Future<Output = ()> {
    poll_fn(move |_| {
        let is_true = is_true();
        waits.store(!is_true, Relaxed);
        if is_true { Poll::Ready(()) } else { Poll::Pending }
    })
}
