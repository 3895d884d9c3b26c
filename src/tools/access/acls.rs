//! Parses, formats, creates and deletes ACLs.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::error::AccessError;
use super::propagation::await_propagation;
use crate::error::ToolError;
use ottla_client::{ClientError, KafkaClient};
use ottla_security::acl::{
    Acl, AclFilter, AclRule, CLUSTER_NAME, NameMatch, Operation, PatternType, Permission, ResourcePattern,
    ResourceType, WILDCARD, is_host, java_address,
};
use ottla_security::roles::{GROUP, MEMBERS, REDPANDA_ROLE, ROLE, USER, check_acl};

/// A filter that matches every ACL.
pub const ALL_ACLS: AclFilter = AclFilter::ALL;

/// ACLs that differ only in their operation, shown as one table row.
#[derive(Clone, Debug)]
pub struct AclGrant {
    pub principal: String,
    pub pattern: ResourcePattern,
    pub permission: Permission,
    pub host: String,
    pub operations: Vec<Operation>,
}

/// An ACL in JSON, with Kafka's names for its values.
#[derive(Debug, Serialize)]
pub struct AclRecord<'a> {
    principal: &'a str,
    permission: &'static str,
    operation: &'static str,
    resource_type: &'static str,
    pattern_type: &'static str,
    name: &'a str,
    host: &'a str,
}

impl AclGrant {
    /// The operations as a list, such as `read, describe`.
    pub fn operations_text(&self) -> String {
        self.operations.iter().map(|operation| operation_word(*operation)).collect::<Vec<_>>().join(", ")
    }
}

impl<'a> From<&'a Acl> for AclRecord<'a> {
    fn from(Acl { pattern, rule }: &'a Acl) -> AclRecord<'a> {
        AclRecord {
            principal: &rule.principal,
            permission: rule.permission.name(),
            operation: rule.operation.name(),
            resource_type: pattern.resource_type.name(),
            pattern_type: pattern.pattern_type.name(),
            name: &pattern.name,
            host: &rule.host,
        }
    }
}

/// Creates ACLs; an existing ACL is not an error. Returns once a broker lists them.
pub async fn add_acls(client: &KafkaClient, acls: &[Acl]) -> Result<(), AccessError> {
    client.create_acls(acls).await?;
    await_propagation(client, || are_listed(client, acls, true)).await;
    Ok(())
}

/// Deletes exactly these ACLs, and returns those that existed, once a broker no longer lists them.
pub async fn remove_acls(client: &KafkaClient, acls: &[Acl]) -> Result<Vec<Acl>, AccessError> {
    let removed = client.delete_acls_of(&acls.iter().map(exact_filter).collect::<Vec<_>>()).await?;
    await_propagation(client, || are_listed(client, &removed, false)).await;
    Ok(removed)
}

async fn are_listed(client: &KafkaClient, acls: &[Acl], expected: bool) -> Result<bool, ClientError> {
    let listed: BTreeSet<Acl> = client.describe_acls(&ALL_ACLS).await?.into_iter().collect();
    Ok(acls.iter().all(|acl| listed.contains(acl) == expected))
}

/// A filter that matches the ACLs of one resource pattern.
pub fn pattern_filter(pattern: &ResourcePattern) -> AclFilter {
    let resource_type = Some(pattern.resource_type);
    let name = Some(pattern.name.clone());
    AclFilter { resource_type, name, name_match: NameMatch::Exactly(pattern.pattern_type), ..ALL_ACLS }
}

/// A filter that matches only this ACL.
pub fn exact_filter(acl: &Acl) -> AclFilter {
    AclFilter::exactly(acl)
}

pub fn cluster_pattern() -> ResourcePattern {
    let resource_type = ResourceType::Cluster;
    let pattern_type = PatternType::Literal;
    ResourcePattern { resource_type, pattern_type, name: CLUSTER_NAME.into() }
}

/// The ACL that allows an operation from every host.
pub fn allow_acl(principal: &str, operation: Operation, pattern: &ResourcePattern) -> Acl {
    let rule = AclRule { principal: principal.into(), host: WILDCARD.into(), operation, permission: Permission::Allow };
    Acl { pattern: pattern.clone(), rule }
}

/// Groups ACLs by principal and resource, with denials first.
pub fn grants_of<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Vec<AclGrant> {
    let mut rows: BTreeMap<_, BTreeSet<Operation>> = BTreeMap::new();
    for Acl { pattern, rule } in acls {
        rows.entry((&rule.principal, rule.permission, pattern, &rule.host)).or_default().insert(rule.operation);
    }
    let grants = rows.into_iter().map(|((principal, permission, pattern, host), operations)| AclGrant {
        principal: principal.clone(),
        pattern: pattern.clone(),
        permission,
        host: host.clone(),
        operations: operations.into_iter().collect(),
    });
    grants.collect()
}

/// Rejects an ACL that a broker would store, but that would not have the effect it appears to have.
pub fn check_new_acl(acl: &Acl) -> Result<(), ToolError> {
    let Acl { pattern, rule: AclRule { principal, operation, .. } } = acl;
    let Some((kind, _)) = principal.split_once(':').filter(|(kind, name)| !kind.is_empty() && !name.is_empty()) else {
        return Err(format!("Invalid principal '{principal}': expected User:name, Role:name or Group:name").into());
    };
    let known = [USER, GROUP, ROLE, REDPANDA_ROLE, MEMBERS].into_iter().find(|known| known.eq_ignore_ascii_case(kind));
    if let Some(known) = known.filter(|known| *known != kind) {
        return Err(format!(
            "Principal '{principal}' would not match any client: the type is case-sensitive and must be {known}"
        )
        .into());
    }
    let word = resource_type_name(pattern.resource_type);
    let possible = pattern.resource_type.operations();
    if *operation != Operation::All && !possible.contains(operation) {
        let possible: Vec<String> = possible.iter().map(|operation| operation_word(*operation)).collect();
        let operation = operation_word(*operation);
        return Err(format!(
            "Operation {operation} does not apply to a {word}: expected {} or all",
            possible.join(", ")
        )
        .into());
    }
    let is_every = pattern.pattern_type == PatternType::Literal && pattern.name == WILDCARD;
    match pattern.name.as_str() {
        "" => Err(format!("The {word} name is empty. Use * to match all names").into()),
        name if name.ends_with(WILDCARD) && !is_every => Err(format!(
            "The * in '{name}' would be matched literally. Specify a prefix without *, or use * alone to match all \
             names"
        )
        .into()),
        _ => Ok(check_acl(acl)?),
    }
}

/// Normalizes an ACL's host to the form that a broker compares: `*`, an address in Java's format, or a CIDR range.
pub fn parse_host(text: &str) -> Result<String, ToolError> {
    match text.parse() {
        Ok(address) => Ok(java_address(address)),
        Err(_) if text == WILDCARD || text.contains('/') && is_host(text) => Ok(text.to_owned()),
        Err(_) => {
            Err(format!("Invalid host '{text}': expected an IP address, a CIDR range such as 10.0.0.0/8, or *").into())
        }
    }
}

/// Parses an operation written as `describe-configs`, `DescribeConfigs` or `DESCRIBE_CONFIGS`.
pub fn parse_operation(text: &str) -> Result<Operation, ToolError> {
    let letters = |text: &str| text.trim().replace(['-', '_'], "").to_ascii_uppercase();
    let mut all = Operation::ALL_VALUES.iter().copied();
    let words: Vec<String> = all.clone().map(operation_word).collect();
    Ok(all
        .find(|operation| letters(operation.name()) == letters(text))
        .ok_or_else(|| format!("unknown operation: expected one of {}", words.join(", ")))?)
}

/// The display name of an operation, such as `describe-configs`.
pub fn operation_word(operation: Operation) -> String {
    operation.name().to_ascii_lowercase().replace('_', "-")
}

/// The display name of a resource type, such as `transactional id`.
pub fn resource_type_name(resource_type: ResourceType) -> String {
    resource_type.name().to_ascii_lowercase().replace('_', " ")
}

/// Describes a resource pattern: `topic orders`, `topics with prefix sales-`, `all topics` or `the cluster`.
pub fn describe_resource(ResourcePattern { resource_type, pattern_type, name }: &ResourcePattern) -> String {
    let word = resource_type_name(*resource_type);
    match pattern_type {
        _ if *resource_type == ResourceType::Cluster => "the cluster".into(),
        PatternType::Literal if name == WILDCARD => format!("all {word}s"),
        PatternType::Literal => format!("{word} {name}"),
        PatternType::Prefixed => format!("{word}s with prefix {name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acl_that_would_match_nothing_is_refused() {
        let why = |principal, operation, pattern_type, name: &str| {
            let pattern = ResourcePattern { resource_type: ResourceType::Topic, pattern_type, name: name.into() };
            check_new_acl(&allow_acl(principal, operation, &pattern)).err().map(String::from).unwrap_or_default()
        };
        let read = Operation::Read;
        let literal = PatternType::Literal;
        let prefixed = PatternType::Prefixed;
        assert_eq!(why("User:CN=a,O=b", read, literal, "*") + &why("Robot:a", Operation::All, prefixed, "a"), "");
        assert!(why("alice", read, literal, "a").contains("Invalid principal"));
        assert!(why("user:alice", read, literal, "a").contains("must be User"));
        assert!(why("Group:*", read, literal, "a").contains("Only User:*"));
        assert!(why("User:a", Operation::CreateTokens, literal, "a").contains("create-tokens does not apply"));
        assert!(why("User:a", read, literal, "a*").contains("literally"));
        assert!(why("User:a", read, prefixed, "*").contains("literally"));
    }

    #[test]
    fn hosts_and_operations_are_read_in_every_spelling() {
        let hosts = ["::1", "10.0.0.0/8", "*", "localhost", "10.0.0.0/99"].map(|host| parse_host(host).ok());
        assert_eq!(
            hosts.each_ref().map(Option::as_deref),
            [Some("0:0:0:0:0:0:0:1"), Some("10.0.0.0/8"), Some("*"), None, None]
        );
        for text in ["describe-configs", "DescribeConfigs", " DESCRIBE_CONFIGS"] {
            assert_eq!(parse_operation(text), Ok(Operation::DescribeConfigs));
        }
        assert!(parse_operation("any").is_err());
    }
}
