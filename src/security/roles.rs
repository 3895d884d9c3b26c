//! How roles and groups are encoded in ACLs: their principal types, and the ACL that grants role membership. Pure.
//!
//! A role has the ACLs of the principal `Role:name`. Its members are the resources of the ACLs of `Members:name`.
//!
//! Invariant: a membership takes effect only together with its marker ACL. No request can name a marker, so an ACL
//! stored by a release without roles never grants a role.

use crate::acl::{Acl, AclRule, Operation, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD};

pub const USER: &str = "User";
/// The principal type of an identity provider's group, as opposed to a consumer group.
pub const GROUP: &str = "Group";
pub const ROLE: &str = "Role";
/// Means the same as [`ROLE`], so that ACLs from Redpanda work.
pub const REDPANDA_ROLE: &str = "RedpandaRole";
pub const MEMBERS: &str = "Members";

/// The host of a marker ACL. CreateAcls treats it as a malformed address range, and it matches no address.
const MARKER_HOST: &str = "ottla/in-force";

/// The membership of a user or group in a role.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RoleMembership {
    pub role: String,
    /// `User:name` or `Group:name`.
    pub member: String,
}

impl RoleMembership {
    /// Validates the role and member names. The error says which of them is invalid.
    pub fn new(role: &str, member: &str) -> Result<RoleMembership, String> {
        check_role_name(role)?;
        match member.split_once(':') {
            Some((USER | GROUP, name)) if is_single(name) => {
                Ok(RoleMembership { role: role.into(), member: member.into() })
            }
            _ => Err(format!(
                "Invalid role member '{member}': expected a single user or group, as User:name or Group:name"
            )),
        }
    }

    /// The membership that an ACL describes, if it has the form of a membership ACL.
    pub fn of_acl(pattern: &ResourcePattern, rule: &AclRule) -> Option<RoleMembership> {
        RoleMembership::with_host(pattern, rule, WILDCARD)
    }

    /// The membership for which this ACL is the marker, if any.
    pub fn of_mark(pattern: &ResourcePattern, rule: &AclRule) -> Option<RoleMembership> {
        RoleMembership::with_host(pattern, rule, MARKER_HOST)
    }

    /// The ACL that clients create, list and delete.
    pub fn acl(&self) -> Acl {
        let resource_type = ResourceType::User;
        let pattern_type = PatternType::Literal;
        let principal = format!("{MEMBERS}:{}", self.role);
        let host = WILDCARD.to_owned();
        Acl {
            pattern: ResourcePattern { resource_type, pattern_type, name: self.member.clone() },
            rule: AclRule { principal, host, operation: Operation::All, permission: Permission::Allow },
        }
    }

    /// The marker ACL that the controller stores alongside the membership ACL. Because it is an ACL, an older release
    /// also preserves it in its snapshots.
    pub fn mark(&self) -> Acl {
        let mut mark = self.acl();
        mark.rule.host = MARKER_HOST.into();
        mark
    }

    fn with_host(pattern: &ResourcePattern, rule: &AclRule, host: &str) -> Option<RoleMembership> {
        let (MEMBERS, role) = rule.principal.split_once(':')? else { return None };
        let has_form = (pattern.resource_type, pattern.pattern_type) == (ResourceType::User, PatternType::Literal)
            && (rule.operation, rule.permission) == (Operation::All, Permission::Allow)
            && rule.host == host;
        RoleMembership::new(role, &pattern.name).ok().filter(|_| has_form)
    }
}

/// The name of the role that a principal such as `Role:analyst` stands for.
pub fn role_of(principal: &str) -> Option<&str> {
    principal.split_once(':').filter(|(kind, _)| [ROLE, REDPANDA_ROLE].contains(kind)).map(|(_, name)| name)
}

/// True for the principal of a role, of a role's members or of a group. Many clients share such a principal, and none
/// authenticates as it.
pub fn is_shared_principal(principal: &str) -> bool {
    matches!(principal.split_once(':'), Some((GROUP | ROLE | REDPANDA_ROLE | MEMBERS, _)))
}

/// Rejects an invalid role name.
pub fn check_role_name(name: &str) -> Result<(), String> {
    is_single(name).then_some(()).ok_or_else(|| format!("Invalid role name '{name}'"))
}

/// Rejects a role or group ACL that would not have the effect that it appears to have.
pub fn check_acl(Acl { pattern, rule }: &Acl) -> Result<(), String> {
    match rule.principal.split_once(':') {
        Some((MEMBERS, role)) if RoleMembership::of_acl(pattern, rule).is_none() => {
            if pattern.resource_type == ResourceType::User {
                RoleMembership::new(role, &pattern.name)?;
            }
            Err(format!(
                "{} is reserved for ACLs that list a role's members. Such an ACL must have permission ALLOW, operation \
                 ALL, host * and a literal User resource",
                rule.principal
            ))
        }
        Some((kind @ (GROUP | ROLE | REDPANDA_ROLE), name)) if !is_single(name) => {
            Err(format!("{kind}:{name} would match no client. Only User:* is supported as a wildcard"))
        }
        _ => Ok(()),
    }
}

fn is_single(name: &str) -> bool {
    !name.is_empty() && name != WILDCARD
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::is_host;

    #[test]
    fn only_one_form_of_acl_makes_a_member_and_the_others_are_refused() {
        let membership = RoleMembership::new("a:b", "Group:c:d").unwrap();
        let read = |acl: &Acl| (RoleMembership::of_acl(&acl.pattern, &acl.rule), check_acl(acl).is_ok());
        assert_eq!(read(&membership.acl()), (Some(membership.clone()), true));
        let changes: [fn(&mut Acl); 11] = [
            |acl| acl.pattern.resource_type = ResourceType::Topic,
            |acl| acl.pattern.pattern_type = PatternType::Prefixed,
            |acl| acl.pattern.name = "*".into(),
            |acl| acl.pattern.name = "User:*".into(),
            |acl| acl.pattern.name = "alice".into(),
            |acl| acl.pattern.name = "Role:other".into(),
            |acl| acl.rule.principal = "Members:*".into(),
            |acl| acl.rule.principal = "Group:*".into(),
            |acl| acl.rule.host = "10.0.0.1".into(),
            |acl| acl.rule.operation = Operation::CreateTokens,
            |acl| acl.rule.permission = Permission::Deny,
        ];
        for change in changes {
            let mut acl = membership.acl();
            change(&mut acl);
            assert_eq!(read(&acl), (None, false), "{acl}");
        }
    }

    #[test]
    fn no_request_can_create_a_mark() {
        let membership = RoleMembership::new("analyst", "User:alice").unwrap();
        let mark = membership.mark();
        assert!(!is_host(&mark.rule.host) && check_acl(&mark).is_err());
        assert_eq!(RoleMembership::of_mark(&mark.pattern, &mark.rule), Some(membership));
        assert_eq!(mark.rule.host, "ottla/in-force", "it is stored");
    }
}
