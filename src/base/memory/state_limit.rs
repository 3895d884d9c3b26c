//! The memory that one kind of client state uses on a broker, and its limit.
//!
//! Owners of the state report every change, even beyond the limit: state that is stored or replicated is never
//! rejected. Only requests that would create more state go through admission control.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::allowance::StateAllowance;

/// The usage and the limit of one kind of state, in bytes.
#[derive(Default, Debug)]
pub struct StateLimit {
    used: AtomicUsize,
    limit: AtomicUsize,
    allowance: StateAllowance,
}

impl StateLimit {
    pub(super) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Ordering::Relaxed);
    }

    pub fn limit(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Reports that a part of the state has changed in size from `before` to `after` bytes.
    pub fn change(&self, before: usize, after: usize) {
        if before == after {
            return;
        }
        self.used.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        if after < before && self.has_headroom() {
            self.allowance.forget();
        }
    }

    /// True while at most half of the limit is used. A request then need not find out whether it creates state.
    pub fn has_headroom(&self) -> bool {
        self.used() <= self.limit() / 2
    }

    /// True if the principal `owner` may add about `more` bytes; see [`StateAllowance`].
    pub fn admit(&self, owner: &str, more: usize) -> bool {
        self.allowance.admit(owner, more, (self.used(), self.limit()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_starts_anew_once_the_state_has_shrunk() {
        let state = StateLimit::default();
        state.set_limit(1000);
        state.change(0, 500);
        assert!(state.has_headroom() && state.admit("a", 300));
        state.change(500, 800);
        assert!(!state.has_headroom() && !state.admit("a", 1) && state.admit("b", 1));
        state.change(800, 100);
        state.change(100, 800);
        assert!(state.admit("a", 1));
        state.change(800, 5000);
        assert_eq!((state.used(), state.admit("", 1)), (5000, false));
    }
}
