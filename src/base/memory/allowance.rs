//! A limit on state that clients create and that outlasts their requests, such as schemas.
//!
//! Stored state has no owner, so this tracks how much each principal has added since usage passed half of the limit.
//! The last fifth is reserved for principals that have added less than is still free. The anonymous owner may use the
//! whole limit. When state expires or is deleted, all principals are credited proportionally.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Principals beyond this number are counted as one.
const OWNERS_MAX: usize = 10_000;
const OTHERS: &str = "(others)";

/// Decides whether state may grow.
#[derive(Default, Debug)]
pub struct StateAllowance(Mutex<AddedState>);

#[derive(Default, Debug)]
struct AddedState {
    by_owner: BTreeMap<String, usize>,
    total: usize,
}

impl StateAllowance {
    /// True if `owner` may add `more` to `used`. If so, the amount is charged to `owner`.
    pub fn admit(&self, owner: &str, more: usize, (used, limit): (usize, usize)) -> bool {
        let after = used.saturating_add(more);
        let mut added = self.0.lock();
        if after <= limit / 2 {
            *added = AddedState::default();
            return true;
        }
        added.shrink_to(after - limit / 2);
        let is_listed = added.by_owner.len() < OWNERS_MAX || added.by_owner.contains_key(owner);
        let owner = if is_listed { owner } else { OTHERS };
        let own = added.by_owner.get(owner).copied().unwrap_or(0).saturating_add(more);
        let fits = after <= limit && (owner.is_empty() || after <= limit - limit / 5 || own <= limit - after);
        if fits {
            added.by_owner.insert(owner.to_owned(), own);
            added.total += more;
        }
        fits
    }

    /// Resets the per-principal accounting.
    pub(super) fn forget(&self) {
        *self.0.lock() = AddedState::default();
    }
}

impl AddedState {
    /// Scales all amounts down once their total is a quarter above what is `left` of them.
    fn shrink_to(&mut self, left: usize) {
        if self.total > left + left / 4 {
            let total = self.total as u128;
            self.by_owner.values_mut().for_each(|own| *own = (*own as u128 * left as u128 / total) as usize);
            self.by_owner.retain(|_, own| *own > 0);
            self.total = self.by_owner.values().sum();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_that_fills_the_limit_leaves_a_part_to_others() {
        let allowance = StateAllowance::default();
        let mut used = 0;
        let reached = ["a", "b", "a", "c", ""].map(|owner| {
            while allowance.admit(owner, 1, (used, 1000)) {
                used += 1;
            }
            used
        });
        assert_eq!(reached, [800, 900, 900, 950, 1000]);
        assert!(allowance.admit("a", 1, (0, 1000)) && allowance.admit("a", 1, (900, 1000)));
    }

    #[test]
    fn state_that_has_expired_is_not_held_against_its_owner() {
        let allowance = StateAllowance::default();
        assert!((0..10_000).all(|_| allowance.admit("steady", 1, (550, 1000))));
        let filled = (550..).find(|used| !allowance.admit("greedy", 1, (*used, 1000)));
        assert_eq!(filled, Some(800));
        assert!(allowance.admit("steady", 1, (800, 1000)));
    }
}
