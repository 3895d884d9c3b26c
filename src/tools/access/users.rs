//! Users: their SCRAM credentials, their roles, and the ACLs that apply to them.
//!
//! A user that authenticates with another mechanism has no entry in the cluster, and is known only through its ACLs and
//! roles.

use std::collections::BTreeMap;

use serde::Serialize;

use super::acls::remove_acls;
use super::error::AccessError;
use super::propagation::await_propagation;
use super::roles::ClusterAccess;
use ottla_client::{ClientError, KafkaClient, UserChange};
use ottla_security::Secret;
use ottla_security::acl::{Acl, EVERYBODY, WILDCARD};
use ottla_security::roles::{RoleMembership, USER, role_of};
use ottla_security::scram::{ITERATIONS_MIN, ScramMechanism};

/// One row of the list of users.
#[derive(Default, Debug, Serialize)]
pub struct UserOverview {
    pub name: String,
    /// The SCRAM mechanisms for which the user has credentials.
    pub mechanisms: Vec<&'static str>,
    pub roles: Vec<String>,
    /// The number of ACLs that name the user directly.
    pub own_acls: usize,
}

/// The permissions of one user, excluding those from the groups that its token may list.
#[derive(Default, Debug)]
pub struct UserPermissions {
    pub user: UserOverview,
    pub has_authorizer: bool,
    pub is_super_user: bool,
    /// The user's own ACLs, those of its roles, and those of `User:*`.
    pub acls: Vec<Acl>,
    /// The user's own ACLs and its role membership ACLs, which a new user with the same name would inherit.
    pub inherited_acls: Vec<Acl>,
}

/// Lists every user that has a password, a role or an ACL, sorted by name. Requires Describe on the cluster.
pub async fn list_users(client: &KafkaClient) -> Result<Vec<UserOverview>, AccessError> {
    let mut users: BTreeMap<String, UserOverview> = BTreeMap::new();
    for user in client.describe_users(None).await? {
        let mechanisms = user.credentials.iter().map(|(mechanism, _)| mechanism.name()).collect();
        users.insert(user.name, UserOverview { mechanisms, ..UserOverview::default() });
    }
    if let Some(access) = access_if_any(client, None).await? {
        for name in access.acls.iter().filter_map(|acl| user_named_by(&acl.rule.principal)) {
            users.entry(name.to_owned()).or_default().own_acls += 1;
        }
        for role in access.roles.values() {
            for name in role.members.iter().filter_map(|member| user_named_by(member)) {
                users.entry(name.to_owned()).or_default().roles.push(role.name.clone());
            }
        }
    }
    Ok(users.into_iter().map(|(name, user)| UserOverview { name, ..user }).collect())
}

impl UserPermissions {
    /// Reads a user's permissions. Accepts any name, because a user may come from a certificate, a token or the
    /// configuration.
    pub async fn read(client: &KafkaClient, name: &str) -> Result<UserPermissions, AccessError> {
        let principal = format!("{USER}:{name}");
        let mechanisms = credentials(client, name).await?.iter().map(|(mechanism, _)| mechanism.name()).collect();
        let mut user = UserOverview { name: name.to_owned(), mechanisms, ..UserOverview::default() };
        let Some(access) = access_if_any(client, Some(&principal)).await? else {
            return Ok(UserPermissions { user, ..UserPermissions::default() });
        };
        let details = access.details.unwrap_or_default();
        let is_own = |acl: &&Acl| acl.rule.principal == principal;
        let applies = |acl: &&Acl| {
            let is_of_role =
                role_of(&acl.rule.principal).is_some_and(|role| details.roles.iter().any(|its| its == role));
            is_own(acl) || is_of_role || acl.rule.principal == EVERYBODY
        };
        let makes_member =
            |acl: &&Acl| RoleMembership::of_acl(&acl.pattern, &acl.rule).is_some_and(|it| it.member == principal);
        let acls = access.acls.iter().filter(applies).cloned().collect();
        let inherited_acls = access.acls.iter().filter(|acl| is_own(acl) || makes_member(acl)).cloned().collect();
        user.own_acls = access.acls.iter().filter(is_own).count();
        user.roles = details.roles;
        Ok(UserPermissions { user, has_authorizer: true, is_super_user: details.is_super_user, acls, inherited_acls })
    }
}

/// Sets a user's password, and returns true if it had none. A new user gets credentials for both SCRAM mechanisms. For
/// an existing user, all existing credentials are replaced, so that the old password stops working. With `must_be_new`,
/// a user that already has a password is rejected.
pub async fn set_password(
    client: &KafkaClient,
    name: &str,
    password: &Secret,
    must_be_new: bool,
) -> Result<bool, AccessError> {
    let invalid = |why: String| Err(AccessError::Invalid(why));
    if name.is_empty() || name == WILDCARD {
        return invalid(format!("Invalid user name '{name}'"));
    }
    if password.0.is_empty() {
        return invalid("The password is empty".into());
    }
    let mut wanted = credentials(client, name).await?;
    let is_new = wanted.is_empty();
    if is_new {
        if let Some(bare) = user_named_by(name) {
            return invalid(format!("'{name}' is a principal, not a user name. Use '{bare}'"));
        }
        wanted = vec![(ScramMechanism::Sha256, ITERATIONS_MIN), (ScramMechanism::Sha512, ITERATIONS_MIN)];
    } else if must_be_new {
        return invalid(format!("User '{name}' already exists"));
    }
    // A request may name a user only once.
    for &(mechanism, iterations) in &wanted {
        let user = name.to_owned();
        let password = password.clone();
        client.alter_users(&[UserChange::Set { user, mechanism, iterations, password }]).await?;
    }
    await_credentials(client, name, wanted.len()).await;
    Ok(is_new)
}

/// Deletes a user's SCRAM credentials, and then `acls`.
pub async fn delete_user(client: &KafkaClient, name: &str, acls: &[Acl]) -> Result<(), AccessError> {
    let credentials = credentials(client, name).await?;
    if credentials.is_empty() && acls.is_empty() {
        return Err(AccessError::NotFound(format!("SCRAM user '{name}' does not exist")));
    }
    for (mechanism, _) in credentials {
        client.alter_users(&[UserChange::Delete { user: name.to_owned(), mechanism }]).await?;
    }
    await_credentials(client, name, 0).await;
    if !acls.is_empty() {
        remove_acls(client, acls).await?;
    }
    Ok(())
}

async fn credentials(client: &KafkaClient, name: &str) -> Result<Vec<(ScramMechanism, i32)>, ClientError> {
    Ok(client.describe_users(Some(&[name])).await?.into_iter().flat_map(|user| user.credentials).collect())
}

async fn await_credentials(client: &KafkaClient, name: &str, count: usize) {
    await_propagation(client, || async { Ok(credentials(client, name).await?.len() == count) }).await;
}

async fn access_if_any(client: &KafkaClient, principal: Option<&str>) -> Result<Option<ClusterAccess>, AccessError> {
    match ClusterAccess::read(client, principal).await {
        Err(AccessError::NoAuthorizer) => Ok(None),
        read => read.map(Some),
    }
}

fn user_named_by(principal: &str) -> Option<&str> {
    principal.split_once(':').filter(|(kind, name)| *kind == USER && *name != WILDCARD).map(|(_, name)| name)
}
