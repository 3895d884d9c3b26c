//! The authorizer that applies the cluster's ACLs (`StandardAuthorizer`), and its audit log.
//!
//! A deny ACL overrides every allow ACL, however narrow or wide the patterns are. Access to a resource without a
//! matching ACL is denied, unless `allow.everyone.if.no.acl.found` is set. Audit log lines use Kafka's format, because
//! people parse them, and their logger is `kafka.authorizer.logger`. They are rate limited.
//!
//! Invariant: every authorization decision is based on a single metadata image.

use std::collections::BTreeMap;
use std::fmt;

use crate::audit_limit::AuditLimit;
use crate::authorizer::{AuthorizationAction, Authorizer, Requester};
use crate::principal::Principal;
use ottla_base::env::Env;
use ottla_metadata::ClusterImage;
use ottla_metadata::{Acls, Metadata};
use ottla_security::acl::{
    Acl, AclRule, EVERYBODY, Operation, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD, covers,
    java_address,
};
use ottla_security::listeners::AuthorizerSettings;

/// A name that no ACL refers to: whatever is allowed on it is allowed everywhere
/// (`Authorizer.authorizeByResourceType`).
const ANY_NAME: &str = "hardcode";

/// Authorizes operations by ACLs.
pub struct AclAuthorizer {
    env: Env,
    metadata: Metadata,
    settings: AuthorizerSettings,
    /// The rate limit for log lines about denials, which any client can cause.
    limit: AuditLimit,
}

impl AclAuthorizer {
    pub fn new(env: &Env, metadata: Metadata, settings: AuthorizerSettings) -> AclAuthorizer {
        let limit = AuditLimit::new(settings.denials_per_second);
        AclAuthorizer { env: env.clone(), metadata, settings, limit }
    }

    fn log(&self, requester: &Requester, request: &AuthorizationAction<'_>, rule: &MatchingRule) {
        // A line is only formatted if its log level is enabled.
        match (request.is_explicit, rule.allows()) {
            (true, false) => {
                let Some(left_out) = self.limit.admit(self.env.now()) else { return };
                if left_out > 0 {
                    tracing::info!(
                        "{left_out} denied requests were not logged, because the log rate exceeded \
                         ottla.authorizer.log.rate.max"
                    );
                }
                tracing::info!("{}", line(requester, request, rule));
            }
            (true, true) => tracing::debug!("{}", line(requester, request, rule)),
            (false, _) => tracing::trace!("{}", line(requester, request, rule)),
        }
    }
}

/// Why something is allowed or denied.
#[derive(PartialEq, Eq, Debug)]
enum MatchingRule {
    SuperUser,
    /// No ACL matches.
    Default {
        allows: bool,
    },
    Acl(Acl),
    /// This node has no metadata yet, so it cannot know whether an ACL matches.
    NotLoaded,
}

impl MatchingRule {
    fn allows(&self) -> bool {
        match self {
            MatchingRule::SuperUser => true,
            MatchingRule::Default { allows } => *allows,
            MatchingRule::NotLoaded => false,
            MatchingRule::Acl(acl) => acl.rule.permission == Permission::Allow,
        }
    }
}

impl fmt::Display for MatchingRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MatchingRule::SuperUser => f.write_str("SuperUser"),
            MatchingRule::Default { allows: true } => f.write_str("DefaultAllow"),
            MatchingRule::Default { allows: false } => f.write_str("DefaultDeny"),
            MatchingRule::NotLoaded => f.write_str("OnlySuperUsersUntilAclsAreLoaded"),
            MatchingRule::Acl(acl) => write!(f, "MatchingAcl(acl={acl})"),
        }
    }
}

/// True if an ACL names this client, one of its groups or one of its roles.
fn applies_to(rule: &AclRule, requester: &Requester, acls: &Acls) -> bool {
    (rule.principal == EVERYBODY || requester.principal.is_named_by(&rule.principal, acls))
        && covers(&rule.host, requester.host)
}

fn decide(
    settings: &AuthorizerSettings,
    acls: &Acls,
    requester: &Requester,
    request: &AuthorizationAction<'_>,
) -> MatchingRule {
    if requester.principal.is_service() || settings.super_users.contains(&requester.principal.to_string()) {
        return MatchingRule::SuperUser;
    }
    let mut allowed = None;
    let mut is_closed = false;
    for (pattern, rule) in acls.applying_to(request.resource_type, request.name) {
        is_closed = true;
        let holds = match rule.permission {
            Permission::Allow => allowed.is_none() && rule.operation.implies(request.operation),
            Permission::Deny => [Operation::All, request.operation].contains(&rule.operation),
        };
        if holds && applies_to(rule, requester, acls) {
            let acl = Acl { pattern: pattern.clone(), rule: rule.clone() };
            if rule.permission == Permission::Deny {
                return MatchingRule::Acl(acl);
            }
            allowed = Some(acl);
        }
    }
    let default = MatchingRule::Default { allows: !is_closed && settings.allows_without_acl };
    allowed.map_or(default, MatchingRule::Acl)
}

/// False while a new node cannot yet know that a resource has no ACLs. Nodes that are not super users must still be
/// able to form their quorum, so this is true if no super users are configured or if the requester is anonymous.
fn is_open_by_default(settings: &AuthorizerSettings, image: &ClusterImage, requester: &Requester) -> bool {
    let is_nameless = requester.principal.to_string() == Principal::anonymous().to_string();
    !image.cluster_id.is_none() || settings.super_users.is_empty() || is_nameless
}

/// True if the client may access some resource of this type: one that an ACL allows and no other ACL denies.
fn has_any(acls: &Acls, requester: &Requester, operation: Operation, resource_type: ResourceType) -> bool {
    let theirs = acls.iter().filter(|(pattern, rule)| {
        pattern.resource_type == resource_type
            && [Operation::All, operation].contains(&rule.operation)
            && applies_to(rule, requester, acls)
    });
    let mut denied: BTreeMap<PatternType, Vec<&str>> = BTreeMap::new();
    let mut allowed: Vec<&ResourcePattern> = Vec::new();
    for (pattern, rule) in theirs {
        match rule.permission {
            Permission::Deny => denied.entry(pattern.pattern_type).or_default().push(&pattern.name),
            Permission::Allow => allowed.push(pattern),
        }
    }
    let is_denied = |kind: PatternType, holds: &dyn Fn(&str) -> bool| {
        denied.get(&kind).is_some_and(|names| names.iter().any(|name| holds(name)))
    };
    !is_denied(PatternType::Literal, &|name| name == WILDCARD)
        && allowed.into_iter().any(|ResourcePattern { pattern_type, name, .. }| {
            let is_wide = *pattern_type == PatternType::Literal && name == WILDCARD;
            let by_prefix = || is_denied(PatternType::Prefixed, &|prefix| name.starts_with(prefix));
            let by_name =
                || *pattern_type == PatternType::Literal && is_denied(PatternType::Literal, &|other| other == name);
            is_wide || !by_prefix() && !by_name()
        })
}

impl Authorizer for AclAuthorizer {
    fn authorize(&self, requester: &Requester, request: AuthorizationAction<'_>) -> bool {
        let image = self.metadata.image();
        let rule = match decide(&self.settings, &image.acls, requester, &request) {
            MatchingRule::Default { allows: true } if !is_open_by_default(&self.settings, &image, requester) => {
                MatchingRule::NotLoaded
            }
            rule => rule,
        };
        self.log(requester, &request, &rule);
        rule.allows()
    }

    fn authorize_by_resource_type(
        &self,
        requester: &Requester,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        let anywhere = AuthorizationAction { operation, resource_type, name: ANY_NAME, is_explicit: false };
        self.authorize(requester, anywhere) || has_any(&self.metadata.image().acls, requester, operation, resource_type)
    }

    fn matching_acls(&self, requester: &Requester, request: AuthorizationAction<'_>) -> Vec<Acl> {
        let image = self.metadata.image();
        let holds = |rule: &AclRule| match rule.permission {
            Permission::Allow => rule.operation.implies(request.operation),
            Permission::Deny => [Operation::All, request.operation].contains(&rule.operation),
        };
        let applying = image.acls.applying_to(request.resource_type, request.name);
        let matching = applying.filter(|(_, rule)| holds(rule) && applies_to(rule, requester, &image.acls));
        matching.map(|(pattern, rule)| Acl { pattern: pattern.clone(), rule: rule.clone() }).collect()
    }
}

/// A line of the audit log.
fn line(requester: &Requester, query: &AuthorizationAction<'_>, rule: &MatchingRule) -> String {
    let AuthorizationAction { operation, resource_type, name, .. } = query;
    format!(
        "Principal = {} is {} operation = {} from host = {} on resource = {}:LITERAL:{name} for request = {} with \
         resourceRefCount = 1 based on rule {rule}",
        requester.principal,
        if rule.allows() { "Allowed" } else { "Denied" },
        operation.name(),
        java_address(requester.host),
        resource_type.logged(),
        requester.request,
    )
}

#[cfg(test)]
mod role_tests;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use ottla_metadata::MetadataRecord;

    /// `ALLOW alice READ foo`, `DENY * ALL f*` for a prefix, or `ALLOW alice READ *` for all.
    fn acl(text: &str) -> Acl {
        let words: Vec<&str> = text.split(' ').collect();
        let permission = if words[0] == "ALLOW" { Permission::Allow } else { Permission::Deny };
        let operation = Operation::ALL_VALUES.iter().find(|operation| operation.name() == words[2]).unwrap();
        let (pattern_type, name) = match words[3].strip_suffix('*') {
            Some(prefix) if !prefix.is_empty() => (PatternType::Prefixed, prefix),
            _ => (PatternType::Literal, words[3]),
        };
        Acl {
            pattern: ResourcePattern { resource_type: ResourceType::Topic, pattern_type, name: name.into() },
            rule: AclRule {
                principal: format!("User:{}", words[1]),
                host: words.get(4).unwrap_or(&"*").to_string(),
                operation: *operation,
                permission,
            },
        }
    }

    fn image(acls: &[&str]) -> ClusterImage {
        let record = |text: &&str| MetadataRecord::AccessControl { acl: acl(text), exists: true };
        ClusterImage::default().replay(&acls.iter().map(record).collect::<Vec<_>>())
    }

    #[test]
    fn a_node_without_metadata_does_not_take_the_lack_of_acls_for_a_permission() {
        let settings = AuthorizerSettings { super_users: ["User:node".to_owned()].into(), ..Default::default() };
        let id = ottla_base::ids::KafkaUuid(7).into();
        let empty = image(&[]);
        let loaded = image(&[]).replay(&[MetadataRecord::ClusterId { id }]);
        let is_open = |image, user| is_open_by_default(&settings, image, &requester(user));
        assert!(!is_open(&empty, "alice") && is_open(&loaded, "alice") && is_open(&empty, "ANONYMOUS"));
    }

    fn requester(user: &str) -> Requester {
        Requester { principal: Arc::new(Principal::user(user)), host: "10.0.0.1".parse().unwrap(), request: "Fetch" }
    }

    fn settings(allows_without_acl: bool) -> AuthorizerSettings {
        AuthorizerSettings { super_users: ["User:admin".to_owned()].into(), allows_without_acl, denials_per_second: 1 }
    }

    /// The rule for `alice READ foo`.
    fn rule(acls: &[&str], requested: &str, open: bool) -> MatchingRule {
        let Acl { pattern, rule } = acl(&format!("ALLOW {requested}"));
        let operation = rule.operation;
        let resource_type = pattern.resource_type;
        let request = AuthorizationAction { operation, resource_type, name: &pattern.name, is_explicit: true };
        let user = rule.principal.strip_prefix("User:").unwrap();
        decide(&settings(open), &image(acls).acls, &requester(user), &request)
    }

    #[track_caller]
    fn check(acls: &[&str], requested: &str, open: bool, expected: bool) {
        assert_eq!(rule(acls, requested, open).allows(), expected, "{requested} with {acls:?}");
    }

    #[test]
    fn questions_are_decided_as_kafka_decides_them() {
        check(&[], "alice READ foo", false, false);
        check(&[], "alice READ foo", true, true);
        check(&["ALLOW alice READ foo"], "alice READ foo", false, true);
        check(&["ALLOW alice READ foo", "DENY alice READ f*"], "alice READ foo", false, false);
        check(&["ALLOW alice READ foo"], "bob READ foo", true, false);
        check(&["ALLOW alice READ *"], "bob READ anything", true, false);
        check(&["ALLOW alice READ foo*"], "bob READ bar", true, true);
        check(&["DENY alice DESCRIBE foo", "ALLOW alice READ foo"], "alice READ foo", false, true);
        check(&["DENY alice DESCRIBE foo", "ALLOW alice READ foo"], "alice DESCRIBE foo", false, false);
        check(&["ALLOW alice READ foo"], "alice DESCRIBE foo", false, true);
        check(&["DENY alice READ foo"], "alice DESCRIBE foo", true, false);
        check(&["ALLOW * READ foo"], "ANONYMOUS READ foo", false, true);
        check(&["DENY * ALL *"], "admin READ foo", false, true);
        check(&["ALLOW alice READ foo 10.0.0.1"], "alice READ foo", false, true);
        check(&["ALLOW alice READ foo 10.0.0.2"], "alice READ foo", false, false);
        check(&["ALLOW alice READ foo 10.0.0.0/24"], "alice READ foo", false, true);
    }

    #[test]
    fn any_writable_topic_will_do() {
        let may =
            |acls: &[&str]| has_any(&image(acls).acls, &requester("alice"), Operation::Write, ResourceType::Topic);
        assert!(!may(&[]) && !may(&["ALLOW bob WRITE foo"]) && !may(&["ALLOW alice READ foo"]));
        assert!(may(&["ALLOW alice WRITE foo"]) && may(&["ALLOW * ALL f*"]) && may(&["ALLOW alice WRITE *"]));
        assert!(!may(&["ALLOW alice WRITE foo", "DENY alice ALL *"]));
        assert!(!may(&["ALLOW alice WRITE foo", "DENY alice WRITE foo"]));
        assert!(!may(&["ALLOW alice WRITE foo", "DENY alice WRITE f*"]));
        assert!(!may(&["ALLOW alice WRITE foo*", "DENY alice WRITE f*"]));
        assert!(may(&["ALLOW alice WRITE f*", "DENY alice WRITE foo*"]));
        assert!(may(&["ALLOW alice WRITE f*", "DENY alice WRITE f"]), "other names begin with it");
    }

    #[test]
    fn rules_read_as_in_kafkas_log() {
        assert_eq!(rule(&[], "admin READ foo", false).to_string(), "SuperUser");
        assert_eq!(rule(&[], "alice READ foo", false).to_string(), "DefaultDeny");
        assert_eq!(rule(&[], "alice READ foo", true).to_string(), "DefaultAllow");
        let matching = rule(&["DENY alice READ foo"], "alice READ foo", false).to_string();
        assert!(matching.starts_with("MatchingAcl(acl=StandardAcl[resourceType=TOPIC, resourceName=foo"), "{matching}");
    }
}
