//! Who owns which partition or task in a group whose coordinator assigns (KIP-848, KIP-1071), as its members see it.
//!
//! Invariant checked: a partition has one owner at a time. It has one until the member that has it gives it back, or
//! may have been removed: a session timeout after it sent the last heartbeat that was answered.

use std::collections::BTreeMap;

use super::{TopicPartition, Verdict, ensure};

#[derive(Clone, Debug)]
struct Owner {
    member: String,
    until_ms: u64,
}

/// Checks that no two members own one partition.
#[derive(Default)]
pub struct Owners {
    owners: BTreeMap<TopicPartition, Owner>,
}

impl Owners {
    /// A heartbeat was answered: what the member has is its own until then.
    pub fn alive(&mut self, member: &str, until_ms: u64) {
        for owner in self.owners.values_mut().filter(|owner| owner.member == member) {
            owner.until_ms = owner.until_ms.max(until_ms);
        }
    }

    /// A member was given a partition.
    pub fn take(&mut self, tp: TopicPartition, member: &str, (now_ms, until_ms): (u64, u64)) -> Verdict {
        let new = Owner { member: member.to_owned(), until_ms };
        let before = self.owners.insert(tp, new).filter(|before| before.member != member);
        let is_free = before.as_ref().is_none_or(|before| before.until_ms <= now_ms);
        ensure(is_free, || format!("{tp:?} was given to {member}, while {before:?} has it"))
    }

    /// A member gives a partition back, or is no more.
    pub fn give_back(&mut self, tp: TopicPartition, member: &str) {
        if self.owners.get(&tp).is_some_and(|owner| owner.member == member) {
            self.owners.remove(&tp);
        }
    }
}

#[test]
fn two_owners_are_found() {
    let mut owners = Owners::default();
    let tp = ("orders", 0);
    assert_eq!(owners.take(tp, "a", (0, 10)), Ok(()));
    assert!(owners.take(tp, "b", (9, 19)).is_err(), "a may still have it");
    owners.alive("b", 30);
    assert!(owners.take(tp, "a", (29, 39)).is_err(), "b was heard of");
    owners.give_back(tp, "a");
    assert_eq!(owners.take(tp, "b", (30, 40)), Ok(()));
}
