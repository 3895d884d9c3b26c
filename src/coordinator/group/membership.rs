//! The members of one classic group, with counts of how many have joined and how many support each protocol (pure).
//!
//! Invariants: the counts always match the members. Cloning is cheap, because each update of a group modifies its own
//! copy and a large group receives thousands of requests per rebalance.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;

use super::members::ClassicMember;
use super::requests::{MemberId, Protocol};
use super::subscriptions::count;

/// The members of a classic group.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct ClassicMembers {
    members: OrdMap<MemberId, Arc<ClassicMember>>,
    /// The number of members with a parked join.
    joining: usize,
    /// The number of members that support each protocol.
    offers: OrdMap<Arc<str>, usize>,
    /// The total size of the members' protocol names and metadata.
    protocol_bytes: usize,
}

impl ClassicMembers {
    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn get(&self, member_id: &str) -> Option<&ClassicMember> {
        self.members.get(member_id).map(|member| &**member)
    }

    /// The ids, in order.
    pub(super) fn ids(&self) -> impl Iterator<Item = &MemberId> {
        self.members.keys()
    }

    /// The members, in the order of their ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&MemberId, &ClassicMember)> {
        self.members.iter().map(|(member_id, member)| (member_id, &**member))
    }

    /// The number of members with a parked join.
    pub(super) fn joining_count(&self) -> usize {
        self.joining
    }

    /// The total size of the metadata that the members joined with.
    pub(super) fn protocol_bytes(&self) -> usize {
        self.protocol_bytes
    }

    /// True if every member offers the protocol.
    pub(super) fn all_support(&self, protocol: &str) -> bool {
        self.offers.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    pub(super) fn insert(&mut self, member_id: MemberId, member: ClassicMember) {
        self.count(&member, true);
        if let Some(before) = self.members.insert(member_id, Arc::new(member)) {
            self.count(&before, false);
        }
    }

    pub(super) fn remove(&mut self, member_id: &str) -> Option<(MemberId, ClassicMember)> {
        let (member_id, member) = self.members.remove_with_key(member_id)?;
        self.count(&member, false);
        Some((member_id, Arc::unwrap_or_clone(member)))
    }

    /// Changes a member; `None` if there is no such member.
    pub(super) fn change<T>(&mut self, member_id: &str, change: impl FnOnce(&mut ClassicMember) -> T) -> Option<T> {
        let member = Arc::make_mut(self.members.get_mut(member_id)?);
        let was_joining = member.joining.is_some();
        let offered = member.protocols.clone();
        let result = change(member);
        self.joining = self.joining + usize::from(member.joining.is_some()) - usize::from(was_joining);
        if !Arc::ptr_eq(&offered, &member.protocols) {
            let offers = member.protocols.clone();
            self.count_protocols(&offers, true);
            self.count_protocols(&offered, false);
        }
        Some(result)
    }

    fn count(&mut self, member: &ClassicMember, is_new: bool) {
        let joining = usize::from(member.joining.is_some());
        self.joining = if is_new { self.joining + joining } else { self.joining - joining };
        self.count_protocols(&member.protocols, is_new);
    }

    fn count_protocols(&mut self, protocols: &[Protocol], is_new: bool) {
        let bytes: usize = protocols.iter().map(|offered| offered.name.len() + offered.metadata.len()).sum();
        self.protocol_bytes = if is_new { self.protocol_bytes + bytes } else { self.protocol_bytes - bytes };
        // A client may name a protocol twice.
        let names: BTreeSet<&Arc<str>> = protocols.iter().map(|offered| &offered.name).collect();
        names.into_iter().for_each(|name| count(&mut self.offers, name, is_new));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_follow_every_change() {
        let mut members = ClassicMembers::default();
        assert!(members.all_support("any"), "a group without members accepts every protocol");
        members.insert("a".into(), ClassicMember { joining: Some(1), ..ClassicMember::offering(&["x", "x", "y"]) });
        members.insert("b".into(), ClassicMember::offering(&["y"]));
        assert!(members.all_support("y") && !members.all_support("x"));
        assert_eq!(members.joining_count(), 1);

        assert_eq!(members.change("b", |member| member.joining.replace(2)), Some(None));
        assert_eq!(members.change("a", |member| member.joining.take()), Some(Some(1)));
        assert_eq!(members.change("c", |_| ()), None);
        assert_eq!(members.joining_count(), 1);

        members.change("b", |member| member.protocols = ClassicMember::offering(&["x"]).protocols);
        assert!(members.all_support("x") && !members.all_support("y"));
        members.insert("b".into(), ClassicMember::offering(&["y"]));
        assert_eq!(members.joining_count(), 0);
        assert!(members.remove("b").is_some() && members.remove("b").is_none());
        assert!(members.all_support("x") && members.all_support("y"));
        members.remove("a");
        assert_eq!(members, ClassicMembers::default());
    }
}
