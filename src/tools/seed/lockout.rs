//! Checks whether an ACL change would revoke the permission to change ACLs, which only a super user could restore.
//! Pure.
//!
//! Invariant: anything unknown is treated as a risk.

use std::collections::BTreeSet;

use ottla_security::acl::{Acl, EVERYBODY, Operation, Permission, ResourceType, WILDCARD};
use ottla_security::roles::{RoleMembership, role_of};

/// What a broker reports about its authorizer.
#[derive(Default)]
pub(super) struct AuthorizerSummary {
    /// False if `allow.everyone.if.no.acl.found` is known to be false.
    pub may_allow_everyone: bool,
    /// Empty if the broker hides them, as Kafka does.
    pub super_users: Vec<String>,
}

/// A principal that the client may have, and that can manage ACLs under `before` but not under `after`.
pub(super) fn locked_out(
    principal: Option<&str>,
    authorizer: &AuthorizerSummary,
    before: &BTreeSet<Acl>,
    after: &BTreeSet<Acl>,
) -> Option<String> {
    let before = Vec::from_iter(before.iter().filter(|acl| governs_acls(acl)));
    let after = Vec::from_iter(after.iter().filter(|acl| governs_acls(acl)));
    let named = before.iter().chain(&after).map(|acl| match acl.pattern.resource_type {
        ResourceType::Cluster => acl.rule.principal.as_str(),
        _ => acl.pattern.name.as_str(),
    });
    let candidates = principal.map_or_else(|| BTreeSet::from_iter(named.chain([EVERYBODY])), |it| BTreeSet::from([it]));
    let loses = |principal: &&str| {
        // The client's address is unknown, so a rule for one host may or may not apply to it.
        let is_certain = |acl: &Acl| acl.rule.host == WILDCARD;
        let is_old = |acl: &Acl| before.contains(&acl);
        let had = can_manage(principal, authorizer, &before, |acl| is_allow(acl) || is_certain(acl));
        let counts = |acl: &Acl| is_certain(acl) || is_allow(acl) == is_old(acl);
        had && !can_manage(principal, authorizer, &after, counts)
            && !authorizer.super_users.iter().any(|user| user == principal)
    };
    candidates.into_iter().find(loses).map(str::to_owned)
}

/// A principal that loses ClusterAction, which a broker needs unless it is a super user.
pub(super) fn disabled_broker<'a>(
    authorizer: &AuthorizerSummary,
    deleted: &'a [Acl],
    after: &BTreeSet<Acl>,
) -> Option<&'a String> {
    let grants = |acl: &&Acl| {
        let is_of_cluster = acl.pattern.resource_type == ResourceType::Cluster;
        is_of_cluster && is_allow(acl) && acl.rule.operation.implies(Operation::ClusterAction)
    };
    let kept = BTreeSet::from_iter(after.iter().filter(grants).map(|acl| &acl.rule.principal));
    let mut principals = deleted.iter().filter(grants).map(|acl| &acl.rule.principal);
    principals.find(|principal| !kept.contains(principal) && !authorizer.super_users.contains(principal))
}

/// True for the ACLs of the cluster, and for role memberships.
pub(super) fn governs_acls(acl: &Acl) -> bool {
    acl.pattern.resource_type == ResourceType::Cluster || RoleMembership::of_acl(&acl.pattern, &acl.rule).is_some()
}

fn can_manage(principal: &str, authorizer: &AuthorizerSummary, acls: &[&Acl], counts: impl Fn(&Acl) -> bool) -> bool {
    let memberships = acls.iter().filter_map(|acl| RoleMembership::of_acl(&acl.pattern, &acl.rule));
    let roles = Vec::from_iter(memberships.filter(|it| it.member == principal).map(|it| it.role));
    let mut of_cluster = acls.iter().filter(|acl| acl.pattern.resource_type == ResourceType::Cluster).peekable();
    if of_cluster.peek().is_none() {
        return authorizer.may_allow_everyone;
    }
    let names = |text: &str| {
        [principal, EVERYBODY].contains(&text) || role_of(text).is_some_and(|role| roles.iter().any(|it| it == role))
    };
    let own = Vec::from_iter(of_cluster.filter(|acl| names(&acl.rule.principal) && counts(acl)));
    let needed = [Operation::All, Operation::Alter, Operation::Describe];
    own.iter().any(|acl| is_allow(acl) && acl.rule.operation.implies(Operation::Alter))
        && !own.iter().any(|acl| !is_allow(acl) && needed.contains(&acl.rule.operation))
}

fn is_allow(acl: &Acl) -> bool {
    acl.rule.permission == Permission::Allow
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{allow_acl, cluster_pattern};

    /// `+P` and `-P` allow and deny Alter on the cluster, `+P@HOST` for one host. `P>R` gives a principal a role.
    fn acls(text: &str) -> BTreeSet<Acl> {
        let acl = |word: &str| {
            if let Some((member, role)) = word.split_once('>') {
                return RoleMembership::new(role, member).unwrap().acl();
            }
            let (principal, host) = word[1..].split_once('@').unwrap_or((&word[1..], WILDCARD));
            let mut acl = allow_acl(principal, Operation::Alter, &cluster_pattern());
            acl.rule.host = host.into();
            acl.rule.permission = if word.starts_with('+') { Permission::Allow } else { Permission::Deny };
            acl
        };
        text.split_whitespace().map(acl).collect()
    }

    #[test]
    fn losing_alter_on_the_cluster_is_a_lockout() {
        let me = Some("User:me");
        for (principal, may_allow_everyone, before, after, expected) in [
            (me, false, "+User:me", "+User:other", me),
            (me, false, "+User:me +User:other", "+User:me", None),
            (me, false, "+User:me", "+User:me -User:*", me),
            (me, false, "+User:me", "+Role:ops User:me>ops", None),
            (me, false, "+Role:ops User:me>ops", "+Role:ops", me),
            (me, false, "+User:me", "+User:me@10.0.0.1", me),
            (me, false, "+User:me@10.0.0.1", "+User:me@10.0.0.1 +User:other", None),
            (me, true, "", "+User:other", me),
            // Without an ACL, this client can only be a super user.
            (me, false, "", "+User:other", None),
            (Some("User:root"), true, "", "+User:other", None),
            (None, false, "+User:a +User:b", "+User:a", Some("User:b")),
            (None, false, "+User:a", "+User:a +User:b", None),
        ] {
            let authorizer = AuthorizerSummary { may_allow_everyone, super_users: vec!["User:root".into()] };
            let found = locked_out(principal, &authorizer, &acls(before), &acls(after));
            assert_eq!(found.as_deref(), expected, "{before} => {after}");
        }
    }
}
