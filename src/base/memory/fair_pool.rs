//! A limited resource that principals share: bytes, threads or slots.
//!
//! Invariants: used = Σ permits. A principal gets at most four fifths of what the others leave, so none can take the
//! whole pool. The anonymous owner is exempt: without authentication, all clients are one principal.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A pool that principals share fairly. Cheap to clone: clones refer to the same pool.
#[derive(Clone)]
pub struct FairPool(Arc<Mutex<FairPoolState>>);

/// A part of a pool, which is returned on drop.
pub struct FairPermit {
    pool: FairPool,
    owner: Arc<str>,
    amount: usize,
}

#[derive(Default)]
struct FairPoolState {
    size: usize,
    used: usize,
    held: BTreeMap<Arc<str>, usize>,
    /// At most one entry for each request in progress, plus those abandoned since the last release.
    waiting: VecDeque<(Arc<str>, usize, oneshot::Sender<FairPermit>)>,
}

impl FairPool {
    /// A pool of `size` units.
    pub fn new(size: usize) -> FairPool {
        FairPool(Arc::new(Mutex::new(FairPoolState { size, ..FairPoolState::default() })))
    }

    /// An empty permit, which can grow later.
    pub fn empty_permit(&self, owner: &Arc<str>) -> FairPermit {
        FairPermit { pool: self.clone(), owner: Arc::clone(owner), amount: 0 }
    }

    /// Takes `amount` without waiting; `None` if the pool or the owner's share is exhausted.
    pub fn try_take(&self, owner: &Arc<str>, amount: usize) -> Option<FairPermit> {
        let mut permit = self.empty_permit(owner);
        permit.try_resize(amount).then_some(permit)
    }

    /// Waits until `amount` is available. An amount above [`FairPool::amount_max`] waits forever. Cancel safe.
    pub async fn take(&self, owner: &Arc<str>, amount: usize) -> FairPermit {
        let mut permit = self.empty_permit(owner);
        permit.resize(amount).await;
        permit
    }

    /// The most that `owner` can take from an unused pool.
    pub fn amount_max(&self, owner: &str) -> usize {
        share(owner, self.size())
    }

    /// The total amount that `owner` holds.
    pub fn held_by(&self, owner: &str) -> usize {
        self.0.lock().held_by(owner)
    }

    /// The size of the pool.
    pub fn size(&self) -> usize {
        self.0.lock().size
    }

    /// The total amount held by all permits.
    pub fn used(&self) -> usize {
        self.0.lock().used
    }

    pub(super) fn set_size(&self, size: usize) {
        self.0.lock().size = size;
    }

    /// Grants the waiting requests that fit, in arrival order.
    fn grant_waiters(&self) {
        let mut ledger = self.0.lock();
        for (owner, amount, grant) in std::mem::take(&mut ledger.waiting) {
            if !grant.is_closed() && !ledger.fits(&owner, amount) {
                ledger.waiting.push_back((owner, amount, grant));
                continue;
            }
            match grant.send(FairPermit { pool: self.clone(), owner: Arc::clone(&owner), amount }) {
                Ok(()) => ledger.change(&owner, 0, amount),
                // Its destructor would take the lock.
                Err(mut unwanted) => unwanted.amount = 0,
            }
        }
    }
}

impl FairPermit {
    /// The amount that this permit holds.
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Changes the amount. Returns false, and changes nothing, if a larger amount does not fit.
    pub fn try_resize(&mut self, amount: usize) -> bool {
        if amount <= self.amount {
            self.force(amount);
            return true;
        }
        let mut ledger = self.pool.0.lock();
        let fits = ledger.fits(&self.owner, amount - self.amount);
        if fits {
            ledger.change(&self.owner, std::mem::replace(&mut self.amount, amount), amount);
        }
        fits
    }

    /// Waits until the amount can be changed. Holders may wait for each other, so this needs a timeout unless the
    /// permit is empty. Safe to cancel.
    pub async fn resize(&mut self, amount: usize) {
        if self.try_resize(amount) {
            return;
        }
        let (grant, granted) = oneshot::channel();
        self.pool.0.lock().waiting.push_back((Arc::clone(&self.owner), amount - self.amount, grant));
        self.pool.grant_waiters();
        let mut more = granted.await.expect("the pool serves every waiter");
        self.amount += std::mem::take(&mut more.amount);
    }

    /// Changes the amount even if it does not fit, for memory that is already allocated.
    pub fn force(&mut self, amount: usize) {
        if amount == self.amount {
            return;
        }
        let before = std::mem::replace(&mut self.amount, amount);
        self.pool.0.lock().change(&self.owner, before, amount);
        if amount < before {
            self.pool.grant_waiters();
        }
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        self.force(0);
    }
}

impl FairPoolState {
    fn held_by(&self, owner: &str) -> usize {
        self.held.get(owner).copied().unwrap_or(0)
    }

    fn fits(&self, owner: &str, more: usize) -> bool {
        let own = self.held_by(owner);
        own.saturating_add(more) <= share(owner, self.size.saturating_sub(self.used - own))
    }

    fn change(&mut self, owner: &Arc<str>, from: usize, to: usize) {
        self.used = self.used - from + to;
        match self.held_by(owner) - from + to {
            0 => self.held.remove(owner),
            held => self.held.insert(Arc::clone(owner), held),
        };
    }
}

/// The part of `available` that one owner may hold.
fn share(owner: &str, available: usize) -> usize {
    if owner.is_empty() || available <= 1 { available } else { available - available.div_ceil(5) }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn fill(pool: &FairPool, owner: &str) -> Vec<FairPermit> {
        std::iter::from_fn(|| pool.try_take(&owner.into(), 1)).collect()
    }

    #[test]
    fn each_principal_leaves_a_part_to_the_next() {
        let pool = FairPool::new(100);
        let held = ["a", "b", "c", "d", "e"].map(|owner| fill(&pool, owner));
        assert_eq!(held.each_ref().map(Vec::len), [80, 16, 3, 1, 0]);
        drop(held);
        assert_eq!((pool.used(), fill(&pool, "").len()), (0, 100));
    }

    #[test]
    fn a_waiter_at_its_limit_holds_up_no_other() {
        let pool = FairPool::new(10);
        let greedy = "greedy".into();
        let modest = "modest".into();
        let _most = pool.try_take(&greedy, 8).unwrap();
        let rest = fill(&pool, "");
        let mut waiters = [&greedy, &modest, &modest].map(|owner| Some(Box::pin(pool.take(owner, 1))));
        assert!(waiters.iter_mut().flatten().all(|waiter| waiter.now_or_never().is_none()));
        waiters[1] = None;
        drop(rest);
        let granted = waiters.each_mut().map(|waiter| waiter.as_mut()?.now_or_never());
        assert_eq!((granted.each_ref().map(Option::is_some), pool.used()), ([false, false, true], 9));
    }
}
