//! The memory budget of all requests in flight.
//!
//! A request is charged from the arrival of its bytes until its response is written, so a client that announces a large
//! frame and sends little is charged little. A Produce request is charged for its batches only until they are appended,
//! because it may then wait for another node. Small frames never wait: the number of connections bounds them. Larger
//! frames wait for budget before each chunk. Half-received frames could then hold the whole budget and deadlock, so one
//! frame at a time may exceed the limit; that frame must arrive within a timeout.
//!
//! Slow clients can hold all of that memory indefinitely. A waiting frame is therefore *lent* its memory once the whole
//! frame is in the socket buffer, because the remaining time then depends only on the broker. Loans have their own
//! limit.
//!
//! Invariants: used = Σ charges; used ≤ limit + small frames + one chunk or one loan per connection + one overdrawn
//! frame. A charge is released when it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use ottla_wire::frame::SMALL_FRAME_BYTES;

/// How long a client may hold memory for which other requests wait, without sending or receiving.
pub(super) const HOLDING_TIMEOUT: Duration = Duration::from_secs(30);
/// The loans of requests that are being handled may total `limit / LOAN_LIMIT_DIVISOR`.
const LOAN_LIMIT_DIVISOR: usize = 4;

/// The request memory of all connections (`queued.max.request.bytes`). Cheap to clone: clones share one budget.
#[derive(Clone, Debug)]
pub struct Budget(Arc<BudgetState>);

#[derive(Debug)]
struct BudgetState {
    limit: usize,
    used: AtomicUsize,
    /// A single permit, whose holder may exceed the limit.
    overdraft: Arc<Semaphore>,
    freed: Notify,
    /// Frames that wait for `freed`.
    waiting: AtomicUsize,
    lent: AtomicUsize,
    repaid: Notify,
}

/// Counts a frame as waiting until it is dropped.
struct WaitingFrame<'a>(&'a AtomicUsize);

/// Counts a loan against the limit on loans while its request is being handled.
pub(super) struct HandledLoan {
    budget: Budget,
    bytes: usize,
}

/// The bytes charged to the budget for one request.
pub struct MemoryCharge {
    budget: Budget,
    bytes: usize,
    overdraft: Option<OwnedSemaphorePermit>,
    /// The connection's loan token. Each connection has only one, so it has at most one loan.
    pub(super) loan: Option<Arc<()>>,
}

impl Budget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Budget {
        Budget(Arc::new(BudgetState {
            limit,
            used: AtomicUsize::new(0),
            overdraft: Arc::new(Semaphore::new(1)),
            freed: Notify::new(),
            waiting: AtomicUsize::new(0),
            lent: AtomicUsize::new(0),
            repaid: Notify::new(),
        }))
    }

    /// Waits until the total of all loans is within the limit on loans.
    pub(super) async fn may_lend(&self) {
        loop {
            let repaid = self.0.repaid.notified();
            if self.0.lent.load(Ordering::Acquire) <= self.0.limit / LOAN_LIMIT_DIVISOR {
                return;
            }
            repaid.await;
        }
    }

    /// The bytes currently charged.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Acquire)
    }

    /// The limit in bytes above which large frames wait.
    pub fn limit(&self) -> usize {
        self.0.limit
    }

    /// A charge of zero bytes.
    pub fn charge(&self) -> MemoryCharge {
        MemoryCharge { budget: self.clone(), bytes: 0, overdraft: None, loan: None }
    }
}

impl MemoryCharge {
    /// Raises the charge to `bytes` without waiting.
    pub fn raise_to(&mut self, bytes: usize) {
        let more = bytes.saturating_sub(self.bytes);
        self.budget.0.used.fetch_add(more, Ordering::AcqRel);
        self.bytes += more;
    }

    /// Raises the charge to `bytes` as soon as any budget is free, or at once if it holds the permit to exceed the
    /// limit.
    pub async fn grow_to(&mut self, bytes: usize) {
        let inner = Arc::clone(&self.budget.0);
        let more = bytes.saturating_sub(self.bytes);
        loop {
            // Created before the budget is read, so that a release in between is not missed.
            let freed = inner.freed.notified();
            if self.overdraft.is_some() {
                return self.raise_to(bytes);
            }
            let grown = inner
                .used
                .try_update(Ordering::AcqRel, Ordering::Acquire, |used| (used < inner.limit).then_some(used + more));
            if grown.is_ok() {
                self.bytes += more;
                return;
            }
            match Arc::clone(&inner.overdraft).try_acquire_owned() {
                Ok(permit) => self.overdraft = Some(permit),
                Err(_) => {
                    inner.waiting.fetch_add(1, Ordering::Relaxed);
                    let _waiting = WaitingFrame(&inner.waiting);
                    freed.await;
                }
            }
        }
    }

    /// Lowers the charge to `bytes`, and releases the permit to exceed the limit.
    pub(super) fn lower_to(&mut self, bytes: usize) {
        let inner = &self.budget.0;
        let less = self.bytes.saturating_sub(bytes);
        // The permit is released before the waiters are woken to compete for it.
        let was_overdrawn = self.overdraft.take().is_some();
        let before = inner.used.fetch_sub(less, Ordering::AcqRel);
        self.bytes -= less;
        self.loan.take_if(|_| self.bytes <= SMALL_FRAME_BYTES);
        // No frame waits while budget is free, so most charges end without a wake-up.
        if was_overdrawn || before >= inner.limit {
            inner.freed.notify_waiters();
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// True if this charge is large and other frames are waiting for the same budget.
    pub(super) fn delays_others(&self) -> bool {
        self.bytes > SMALL_FRAME_BYTES && self.budget.0.waiting.load(Ordering::Relaxed) > 0
    }

    /// Counts this charge's loan, if any, against the limit on loans. Call it when the frame is complete, and keep the
    /// result until the request has been dispatched.
    pub(super) fn handle_loan(&self) -> Option<HandledLoan> {
        self.loan.as_ref()?;
        self.budget.0.lent.fetch_add(self.bytes, Ordering::AcqRel);
        Some(HandledLoan { budget: self.budget.clone(), bytes: self.bytes })
    }

    /// True if it holds the one permit to exceed the limit.
    pub fn is_overdrawn(&self) -> bool {
        self.overdraft.is_some()
    }
}

impl Drop for WaitingFrame<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for HandledLoan {
    fn drop(&mut self) {
        self.budget.0.lent.fetch_sub(self.bytes, Ordering::AcqRel);
        self.budget.0.repaid.notify_waiters();
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.lower_to(0);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn one_overdraws_and_the_others_wait_for_it() {
        let budget = Budget::new(100);
        let mut first = budget.charge();
        let mut second = budget.charge();
        let mut third = budget.charge();
        assert!(first.grow_to(100).now_or_never().is_some());
        assert!(second.grow_to(50).now_or_never().is_some());
        assert!(second.is_overdrawn() && !first.is_overdrawn());
        assert!(third.grow_to(10).now_or_never().is_none());
        assert!(second.grow_to(80).now_or_never().is_some(), "it may go on");
        {
            let mut waiting = Box::pin(third.grow_to(10));
            assert!(waiting.as_mut().now_or_never().is_none());
            drop(second);
            assert!(waiting.as_mut().now_or_never().is_some());
        }
        assert!(third.is_overdrawn(), "the first still holds all of the room");
        assert_eq!(budget.used(), 110);
        drop((first, third));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn small_charges_never_wait() {
        let budget = Budget::new(10);
        let mut charge = budget.charge();
        charge.raise_to(25);
        charge.raise_to(5);
        assert_eq!(budget.used(), 25);
        assert!(!charge.is_overdrawn());
    }
}
