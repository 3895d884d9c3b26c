//! Role membership: an index of the ACLs that define the members of roles. Pure.
//!
//! Invariant: a role without members is absent.

use imbl::{OrdMap, OrdSet};

use ottla_security::roles::{RoleMembership, USER};

/// The effective role memberships.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct RoleMembers {
    /// The member names of each role, without their principal type.
    users: OrdMap<String, OrdSet<String>>,
    groups: OrdMap<String, OrdSet<String>>,
}

impl RoleMembers {
    pub fn has_user(&self, role: &str, user: &str) -> bool {
        self.users.get(role).is_some_and(|users| users.contains(user))
    }

    /// True if one of `groups`, which are sorted, is a member. It walks the shorter of the two lists.
    pub fn has_group(&self, role: &str, groups: &[String]) -> bool {
        self.groups.get(role).is_some_and(|members| match members.len() < groups.len() {
            true => members.iter().any(|member| groups.binary_search(member).is_ok()),
            false => groups.iter().any(|group| members.contains(group)),
        })
    }

    pub(super) fn set(&mut self, membership: &RoleMembership, counts: bool) {
        let RoleMembership { role, member } = membership;
        let Some((kind, name)) = member.split_once(':') else { return };
        let by_role = if kind == USER { &mut self.users } else { &mut self.groups };
        let mut members = by_role.remove(role).unwrap_or_default();
        match counts {
            true => members.insert(name.to_owned()),
            false => members.remove(name),
        };
        if !members.is_empty() {
            by_role.insert(role.clone(), members);
        }
    }
}
