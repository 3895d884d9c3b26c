//! A limit on state that clients create and that outlasts their requests, such as schemas.
//!
//! Stored state has no owner, so this remembers who has added how much since the limit was half used. The last fifth
//! is kept for principals that have added less than is still free. The unnamed owner may use all of it.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Principals beyond this number are counted as one.
const OWNERS_MAX: usize = 10_000;
const OTHERS: &str = "(others)";

/// Decides whether state may grow.
#[derive(Default, Debug)]
pub struct StateAllowance(Mutex<BTreeMap<String, usize>>);

impl StateAllowance {
    /// True if `owner` may add `more` to `used`, which is then counted for it.
    pub fn admit(&self, owner: &str, more: usize, (used, limit): (usize, usize)) -> bool {
        let (after, mut added) = (used.saturating_add(more), self.0.lock());
        if after <= limit / 2 {
            added.clear();
            return true;
        }
        let owner = if added.len() < OWNERS_MAX || added.contains_key(owner) { owner } else { OTHERS };
        let own = added.get(owner).copied().unwrap_or(0).saturating_add(more);
        let fits = after <= limit && (owner.is_empty() || after <= limit - limit / 5 || own <= limit - after);
        if fits {
            added.insert(owner.to_owned(), own);
        }
        fits
    }

    /// Forgets who has added how much.
    pub(super) fn forget(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_that_fills_the_limit_leaves_a_part_to_others() {
        let (allowance, mut used) = (StateAllowance::default(), 0);
        let reached = ["a", "b", "a", "c", ""].map(|owner| {
            while allowance.admit(owner, 1, (used, 1000)) {
                used += 1;
            }
            used
        });
        assert_eq!(reached, [800, 900, 900, 950, 1000]);
        assert!(allowance.admit("a", 1, (0, 1000)) && allowance.admit("a", 1, (900, 1000)));
    }
}
