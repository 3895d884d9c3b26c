//! Assigns partitions to the brokers of a restored cluster.
//!
//! Invariants: a replica stays on its broker if that broker is restored. The result depends only on the old metadata
//! and the new brokers, so every node computes the same assignment. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::BrokerId;
use ottla_metadata::PartitionRegistration;

/// Assigns replicas, one partition at a time.
pub(super) struct RestorePlacer {
    /// Maps old brokers to new ones. A restored broker maps to itself, and each other broker maps to a new one while
    /// new ones remain.
    replacements: BTreeMap<BrokerId, BrokerId>,
    /// The number of replicas assigned to each broker.
    loads: BTreeMap<BrokerId, usize>,
}

impl RestorePlacer {
    pub(super) fn new(old: &BTreeSet<BrokerId>, new: &BTreeSet<BrokerId>) -> RestorePlacer {
        let stayed = old.intersection(new).map(|id| (*id, *id));
        let replaced = old.difference(new).copied().zip(new.difference(old).copied());
        RestorePlacer { replacements: stayed.chain(replaced).collect(), loads: new.iter().map(|id| (*id, 0)).collect() }
    }

    /// Assigns as many replicas as the partition had or was being reassigned to, limited by the number of brokers.
    pub(super) fn replicas(&mut self, before: &PartitionRegistration) -> Vec<BrokerId> {
        let wanted: Vec<_> = before.replicas.iter().filter(|id| !before.removing.contains(id)).collect();
        let mut replicas: Vec<BrokerId> = wanted.iter().filter_map(|id| self.replacements.get(id)).copied().collect();
        while replicas.len() < wanted.len().max(1) {
            let free = self.loads.iter().filter(|(id, _)| !replicas.contains(id));
            let Some((id, _)) = free.min_by_key(|(_, load)| **load) else { break };
            replicas.push(*id);
        }
        for id in &replicas {
            *self.loads.entry(*id).or_default() += 1;
        }
        replicas
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Places partitions of the brokers 1 to 3.
    fn check(new: &[i32], before: &[&[i32]], expected: &[&[i32]]) {
        let ids = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(BrokerId));
        let mut places = RestorePlacer::new(&BTreeSet::from_iter(ids(&[1, 2, 3])), &BTreeSet::from_iter(ids(new)));
        for (before, expected) in before.iter().zip(expected) {
            let partition = PartitionRegistration { replicas: ids(before), ..PartitionRegistration::default() };
            assert_eq!(places.replicas(&partition), ids(expected));
        }
    }

    #[test]
    fn replicas_stay_or_go_to_the_broker_with_the_fewest() {
        check(&[1, 2, 3], &[&[3, 1], &[2]], &[&[3, 1], &[2]]);
        check(&[2, 7, 8], &[&[3, 1, 2]], &[&[8, 7, 2]]);
        check(&[1, 2], &[&[3], &[3], &[3, 1], &[3, 2, 1]], &[&[1], &[2], &[1, 2], &[2, 1]]);
        check(&[9], &[&[2, 3, 1]], &[&[9]]);
    }
}
