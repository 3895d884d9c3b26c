//! Roles, which are derived from a cluster's ACLs and modified through them.
//!
//! Invariants: a role exists as long as an ACL refers to it. A membership that is not in effect is never reported as
//! effective.

use std::collections::{BTreeMap, BTreeSet};

use super::acls::{ALL_ACLS, add_acls, remove_acls};
use super::error::AccessError;
use super::propagation::await_propagation;
use ottla_admin::roles::{RoleDetails, RolesRequest};
use ottla_base::phrases::counted;
use ottla_client::{Destination, KafkaClient};
use ottla_security::acl::Acl;
use ottla_security::groups_claim::GROUPS_CLAIM;
use ottla_security::roles::{GROUP, MEMBERS, RoleMembership, USER, role_of};

const NO_ROLES: &str =
    "Access control roles have no effect on this broker, because it runs Kafka or an earlier version of Ottla";

/// The ACLs of a cluster, and the roles that they define.
#[derive(Debug)]
pub struct ClusterAccess {
    pub acls: Vec<Acl>,
    pub roles: BTreeMap<String, RoleDescription>,
    /// `None` if the broker does not support roles.
    pub details: Option<RoleDetails>,
}

#[derive(Default, Debug)]
pub struct RoleDescription {
    pub name: String,
    /// Principals such as `User:alice`.
    pub members: Vec<String>,
    /// Members whose membership has no effect, because it was stored by a release without role support.
    pub dormant: Vec<String>,
    pub acls: Vec<Acl>,
}

/// Converts `alice` to `User:alice`. Text that contains a colon already has a principal type.
pub fn member_principal(text: &str) -> String {
    if text.contains(':') { text.to_owned() } else { format!("{USER}:{text}") }
}

impl ClusterAccess {
    /// Reads the ACLs and roles, and the role status of `principal` if one is given. Requires Describe on the cluster.
    pub async fn read(client: &KafkaClient, principal: Option<&str>) -> Result<ClusterAccess, AccessError> {
        let mut acls = client.describe_acls(&ALL_ACLS).await?;
        acls.sort_unstable();
        let details = match client.ask(Destination::Any, &RolesRequest { principal: principal.map(String::from) }).await
        {
            Err(error) if error.lacks_facts() => None,
            response => Some(response?),
        };
        Ok(ClusterAccess { roles: roles_in(&acls, details.as_ref()), acls, details })
    }

    pub fn role(&self, name: &str) -> Result<&RoleDescription, AccessError> {
        self.roles.get(name).ok_or_else(|| AccessError::NotFound(format!("Role '{name}' does not exist")))
    }

    /// Reasons why roles may not have their apparent effect, as sentences without a final period.
    pub fn warnings(&self) -> Vec<String> {
        let Some(details) = &self.details else { return vec![NO_ROLES.into()] };
        let is_group = |principal: &String| principal.split_once(':').is_some_and(|(kind, _)| kind == GROUP);
        let has_groups = self.roles.values().flat_map(|role| &role.members).any(is_group);
        let dormant = format!(
            "The cluster ignores {} stored by an earlier version of Ottla. Review each role's permissions, then assign \
             the role to its members again",
            counted(details.dormant_count, "membership")
        );
        let unread = format!(
            "Roles assigned to identity provider groups have no effect yet: clients have no groups until \
             {GROUPS_CLAIM} is set to the token claim that lists a client's groups"
        );
        let warnings = [(details.dormant_count > 0, dormant), (has_groups && !details.reads_groups, unread)];
        warnings.into_iter().filter(|(applies, _)| *applies).map(|(_, sentence)| sentence).collect()
    }

    /// The warning to show before creating a role, if new ACLs can revoke other clients' access.
    pub fn lockout_warning(&self) -> Option<&'static str> {
        self.details.as_ref()?.allows_without_acl.then_some(
            "allow.everyone.if.no.acl.found is set, so resources without ACLs are open to all clients. Creating this \
             role adds ACLs. Once a resource has an ACL, clients without a matching ACL lose access to it",
        )
    }

    /// Creates the ACLs of a role. Rejects a role that already exists with different ACLs, unless it is to be
    /// `extended`.
    pub async fn create_role(
        &self,
        client: &KafkaClient,
        name: &str,
        acls: &BTreeSet<Acl>,
        is_extended: bool,
    ) -> Result<(), AccessError> {
        self.check_support()?;
        if !is_extended && self.roles.get(name).is_some_and(|role| !role.acls.iter().eq(acls)) {
            let why = format!(
                "Role '{name}' already exists with different permissions or members. Extend it or choose another name"
            );
            return Err(AccessError::Invalid(why));
        }
        add_acls(client, &Vec::from_iter(acls.iter().cloned())).await
    }

    /// Deletes a role's permissions and memberships together. Returns the deleted ACLs.
    pub async fn delete_role(&self, client: &KafkaClient, name: &str) -> Result<Vec<Acl>, AccessError> {
        self.role(name)?;
        let its = self.acls.iter().filter(|acl| role_named_by(&acl.rule.principal) == Some(name));
        remove_acls(client, &Vec::from_iter(its.cloned())).await
    }

    /// Adds members to an existing role. Returns once a broker reports that the memberships are in effect.
    pub async fn assign(&self, client: &KafkaClient, role: &str, members: &[String]) -> Result<(), AccessError> {
        self.check_support()?;
        self.role(role)?;
        client.create_acls(&membership_acls(role, members)?).await?;
        for member in members {
            let request = RolesRequest { principal: Some(member.clone()) };
            let counts =
                || async { Ok(client.ask(Destination::Any, &request).await?.roles.iter().any(|it| it == role)) };
            if !await_propagation(client, counts).await {
                return Err(AccessError::Invalid(format!(
                    "The role was assigned to {member}, but the assignment has not taken effect yet. If the active \
                     controller runs an earlier version of Ottla, upgrade the controller and assign the role again"
                )));
            }
        }
        Ok(())
    }

    /// Removes members from a role. If any of them is not a member, nothing changes.
    pub async fn unassign(&self, client: &KafkaClient, role: &str, members: &[String]) -> Result<(), AccessError> {
        let described = self.role(role)?;
        if let Some(stranger) = members.iter().find(|member| !described.lists(member)) {
            return Err(AccessError::NotFound(format!("{stranger} is not a member of role '{role}'")));
        }
        remove_acls(client, &membership_acls(role, members)?).await.map(drop)
    }

    fn check_support(&self) -> Result<(), AccessError> {
        self.details.as_ref().map(drop).ok_or_else(|| AccessError::Invalid(NO_ROLES.into()))
    }
}

impl RoleDescription {
    /// True if `member` is listed in the role, whether or not the membership is in effect.
    pub fn lists(&self, member: &str) -> bool {
        self.members.iter().chain(&self.dormant).any(|listed| listed == member)
    }
}

fn membership_acls(role: &str, members: &[String]) -> Result<Vec<Acl>, AccessError> {
    let acls = members.iter().map(|member| RoleMembership::new(role, member).map(|membership| membership.acl()));
    acls.collect::<Result<_, _>>().map_err(AccessError::Invalid)
}

/// The role whose permissions or memberships are stored in ACLs with this principal.
fn role_named_by(principal: &str) -> Option<&str> {
    role_of(principal).or_else(|| principal.strip_prefix(MEMBERS)?.strip_prefix(':'))
}

fn roles_in(acls: &[Acl], details: Option<&RoleDetails>) -> BTreeMap<String, RoleDescription> {
    let dormant: BTreeSet<&(String, String)> = details.iter().flat_map(|details| &details.dormant).collect();
    let mut roles = BTreeMap::new();
    for acl in acls {
        let Some(name) = role_named_by(&acl.rule.principal) else { continue };
        let new = || RoleDescription { name: name.to_owned(), ..RoleDescription::default() };
        let role = roles.entry(name.to_owned()).or_insert_with(new);
        if let Some(RoleMembership { role: name, member }) = RoleMembership::of_acl(&acl.pattern, &acl.rule) {
            let counts = details.is_some() && !dormant.contains(&(name, member.clone()));
            if counts { role.members.push(member) } else { role.dormant.push(member) }
        } else if role_of(&acl.rule.principal).is_some() {
            role.acls.push(acl.clone());
        }
    }
    roles
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{allow_acl, cluster_pattern};
    use ottla_security::acl::Operation;

    #[test]
    fn members_that_do_not_count_are_told_apart() {
        let right = |principal| allow_acl(principal, Operation::Describe, &cluster_pattern());
        let mut acls = membership_acls("a", &["User:new".into(), "Group:old".into()]).unwrap();
        acls.extend([right("Role:a"), right("RedpandaRole:a"), right("Members:a"), right("User:a")]);
        let details =
            RoleDetails { dormant: vec![("a".into(), "Group:old".into())], dormant_count: 1, ..Default::default() };
        let access =
            ClusterAccess { roles: roles_in(&acls, Some(&details)), acls: acls.clone(), details: Some(details) };
        let role = access.role("a").unwrap();
        assert_eq!((role.members.join(" "), role.dormant.join(" ")), ("User:new".into(), "Group:old".into()));
        assert_eq!((access.roles.len(), role.acls.len()), (1, 2));
        assert!(matches!(&access.warnings()[..], [only] if only.contains("1 membership stored by an earlier")));
        assert_eq!(roles_in(&acls, None)["a"].dormant.len(), 2, "in Kafka none counts");
    }
}
