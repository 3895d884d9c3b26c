//! The explanation of an ACL denial, and the commands that resolve it. Pure.
//!
//! A client without any ACL first fails when it looks up a leader or a coordinator, so the advice covers what it
//! intends to do next.
//!
//! Invariant: a command does no more than its stated purpose, whatever names the client has chosen. If that is not
//! certain, no command is suggested.

use crate::authorizer::Requester;
use ottla_admin::refusals::RefusalRemedy;
use ottla_base::phrases::shell_quote;
use ottla_security::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// The longest name that is not truncated. It exceeds the maximum length of a topic name.
pub const NAME_BYTES_MAX: usize = 256;
/// With more denying ACLs than this, no command is given.
const DENIALS_MAX: usize = 3;

/// An operation that the authorizer has denied.
pub struct AclDenial<'a> {
    pub requester: &'a Requester,
    pub client_id: &'a str,
    pub operation: Operation,
    pub resource_type: ResourceType,
    pub name: &'a str,
    /// The ACLs that match the requester and apply to an operation on this resource.
    pub matching: &'a dyn Fn(Operation) -> Vec<Acl>,
    /// With `allow.everyone.if.no.acl.found`: the total number of ACLs on this resource.
    pub closing_acls: Option<usize>,
}

impl AclDenial<'_> {
    pub fn reason(&self) -> String {
        let principal = clipped(&self.requester.principal.to_string(), NAME_BYTES_MAX);
        let operation = self.operation;
        let resource = resource_text(self.resource_type, PatternType::Literal, self.name);
        let Some(Acl { pattern, rule }) = self.denials(&[operation]).into_iter().next() else {
            let note = match operation {
                Operation::ClusterAction => ". Only brokers should have this permission",
                Operation::Create if self.requester.request == "Metadata" => {
                    ". The topic does not exist, and the client requested automatic topic creation"
                }
                _ if self.closing_acls.is_some_and(|count| count > 0) => {
                    ". The resource has other ACLs, so allow.everyone.if.no.acl.found does not apply"
                }
                _ => "",
            };
            return format!("No ACL grants {principal} {operation:?} permission on {resource}{note}");
        };
        let from = if rule.host == WILDCARD { String::new() } else { format!(" from {}", rule.host) };
        let covered = resource_text(pattern.resource_type, pattern.pattern_type, &pattern.name);
        format!(
            "An ACL denies {principal} {operation:?} permission on {resource}: DENY {:?} on {covered} for {}{from}",
            rule.operation, rule.principal
        )
    }

    pub fn remedies(&self) -> Vec<RefusalRemedy> {
        self.intents().into_iter().filter_map(|(purpose, wanted)| self.remedy(purpose, wanted)).collect()
    }

    /// The commands that allow the denied operation and `wanted`, which implies it.
    pub fn remedy(&self, purpose: &str, wanted: Operation) -> Option<RefusalRemedy> {
        let denials = self.denials(&[self.operation, wanted]);
        if denials.len() > DENIALS_MAX {
            return None;
        }
        let mut commands = denials.iter().map(removal).collect::<Option<Vec<_>>>()?;
        // Adding an allow ACL to a resource without ACLs would lock out all other clients.
        let opens = self.closing_acls == Some(denials.len());
        if !opens && !(self.matching)(wanted).iter().any(|acl| acl.rule.permission == Permission::Allow) {
            commands.push(self.addition(wanted)?);
        }
        (!commands.is_empty()).then(|| RefusalRemedy { purpose: purpose.into(), commands })
    }

    /// What the client may have intended. The default client IDs of the Java clients reveal their type.
    fn intents(&self) -> Vec<(&'static str, Operation)> {
        const PRODUCE: (&str, Operation) = ("To allow producing", Operation::Write);
        const CONSUME: (&str, Operation) = ("To allow consuming", Operation::Read);
        let is = |kind: &str| self.client_id.contains(kind);
        let only_looks = self.client_id.starts_with("adminclient-") || self.client_id == "ottla-console";
        match (self.requester.request, self.operation, self.resource_type) {
            (_, Operation::ClusterAction, _) => Vec::new(),
            ("Metadata", Operation::Describe, _) if !only_looks => match (is("producer"), is("consumer")) {
                (true, false) => vec![PRODUCE],
                (false, true) => vec![CONSUME],
                _ => vec![PRODUCE, CONSUME],
            },
            ("FindCoordinator", _, ResourceType::Group) if !only_looks => {
                vec![("To allow consuming in this group", Operation::Read)]
            }
            ("FindCoordinator", _, ResourceType::TransactionalId) if !only_looks => {
                vec![("To allow transactions", Operation::Write)]
            }
            _ => vec![("To allow this operation", self.operation)],
        }
    }

    fn denials(&self, operations: &[Operation]) -> Vec<Acl> {
        let mut acls: Vec<Acl> = operations.iter().flat_map(|operation| (self.matching)(*operation)).collect();
        acls.retain(|acl| acl.rule.permission == Permission::Deny);
        acls.sort();
        acls.dedup();
        acls
    }

    fn addition(&self, operation: Operation) -> Option<String> {
        // In an ACL, these names would be wildcards.
        if self.name == WILDCARD || *self.requester.principal.name == *WILDCARD {
            return None;
        }
        let principal = flag("--principal", &self.requester.principal.to_string())?;
        let resource = resource_flag(self.resource_type, self.name)?;
        Some(format!("ottla acls add {principal} --operation {} {resource}", operation_word(operation)))
    }
}

/// A flag with a client-chosen value; `None` if a shell or the command might not pass the value on unchanged.
pub fn flag(name: &str, value: &str) -> Option<String> {
    let is_safe = (1..=NAME_BYTES_MAX).contains(&value.len()) && value.trim() == value && !value.contains('\0');
    is_safe.then(|| format!("{name}{}{}", if value.starts_with('-') { '=' } else { ' ' }, shell_quote(value)))
}

/// The text, or its first `bytes_max` bytes and an ellipsis.
pub fn clipped(text: &str, bytes_max: usize) -> String {
    let end = (0..=bytes_max.min(text.len())).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
    [&text[..end], if end < text.len() { "…" } else { "" }].concat()
}

fn removal(Acl { pattern, rule }: &Acl) -> Option<String> {
    let principal = flag("--principal", &rule.principal)?;
    let operation = operation_word(rule.operation);
    let resource = resource_flag(pattern.resource_type, &pattern.name)?;
    let prefixed = if pattern.pattern_type == PatternType::Prefixed { " --prefixed" } else { "" };
    let host = if rule.host == WILDCARD { String::new() } else { format!(" {}", flag("--host", &rule.host)?) };
    Some(format!("ottla acls remove --deny {principal} --operation {operation} {resource}{prefixed}{host}"))
}

fn operation_word(operation: Operation) -> String {
    operation.name().to_lowercase().replace('_', "-")
}

fn resource_flag(resource_type: ResourceType, name: &str) -> Option<String> {
    match resource_type {
        ResourceType::Topic => flag("--topic", name),
        ResourceType::Group => flag("--group", name),
        ResourceType::TransactionalId => flag("--transactional-id", name),
        ResourceType::Cluster => Some("--cluster".into()),
        ResourceType::DelegationToken | ResourceType::User => None,
    }
}

fn resource_text(resource_type: ResourceType, pattern_type: PatternType, name: &str) -> String {
    let noun = resource_type.name().to_lowercase().replace('_', " ");
    let name = clipped(name, NAME_BYTES_MAX);
    match pattern_type {
        _ if resource_type == ResourceType::Cluster => "the cluster".into(),
        PatternType::Prefixed => format!("every {noun} with prefix {name}"),
        PatternType::Literal => format!("{noun} {name}"),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::principal::Principal;
    use ottla_security::acl::{AclRule, ResourcePattern};

    fn acl(permission: Permission, operation: Operation) -> Acl {
        let pattern = ResourcePattern {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Prefixed,
            name: "o".into(),
        };
        Acl { pattern, rule: AclRule { principal: "Role:r".into(), host: "10.0.0.0/8".into(), operation, permission } }
    }

    /// The reason and the commands for a client whose Metadata request is denied.
    fn advice((user, client_id): (&str, &str), name: &str, acls: &[Acl], closing_acls: Option<usize>) -> Vec<String> {
        let principal = Arc::new(Principal::user(user));
        let requester = &Requester { principal, host: [10, 0, 0, 1].into(), request: "Metadata" };
        let holds = |acl: &Acl, operation| [Operation::All, operation].contains(&acl.rule.operation);
        let matching = &|operation| acls.iter().filter(|acl| holds(acl, operation)).cloned().collect();
        let operation = Operation::Describe;
        let resource_type = ResourceType::Topic;
        let denial = AclDenial { requester, client_id, operation, resource_type, name, matching, closing_acls };
        let commands = denial.remedies().into_iter().flat_map(|remedy| remedy.commands);
        std::iter::once(denial.reason()).chain(commands).collect()
    }

    const ADD: &str = "ottla acls add --principal User:a --operation write --topic orders";
    const REMOVE: &str =
        "ottla acls remove --deny --principal Role:r --operation all --topic o --prefixed --host 10.0.0.0/8";

    #[test]
    fn the_advice_is_for_what_the_client_wants_next() {
        let reason = "No ACL grants User:a Describe permission on topic orders";
        assert_eq!(advice(("a", "producer-1"), "orders", &[], None), [reason, ADD]);
        assert_eq!(advice(("a", "rdkafka"), "orders", &[], None), [reason, ADD, &ADD.replace("write", "read")]);
        assert_eq!(advice(("a", "adminclient-1"), "orders", &[], None), [reason, &ADD.replace("write", "describe")]);
    }

    #[test]
    fn a_denial_is_removed_and_a_right_added_only_if_it_is_missing() {
        let deny = acl(Permission::Deny, Operation::All);
        let allow = acl(Permission::Allow, Operation::Write);
        let reason = "An ACL denies User:a Describe permission on topic orders: \
                      DENY All on every topic with prefix o for Role:r from 10.0.0.0/8";
        let producer = ("a", "producer-1");
        let both = [deny, allow];
        assert_eq!(advice(producer, "orders", &both, None), [reason, REMOVE]);
        assert_eq!(advice(producer, "orders", &both[..1], None), [reason, REMOVE, ADD]);
        assert_eq!(advice(producer, "orders", &both[..1], Some(1)), [reason, REMOVE], "the topic is open without it");
        assert_eq!(advice(producer, "orders", &both[..1], Some(2)), [reason, REMOVE, ADD]);
    }

    #[test]
    fn no_name_makes_a_command_do_more() {
        for (user, topic) in [("a", "*"), ("*", "t"), ("a", "*\0x"), ("a", " *"), ("a", ""), ("a", &"x".repeat(257))] {
            assert_eq!(advice((user, "producer"), topic, &[], None).len(), 1, "{user} {topic:?}");
        }
        let quoted = "ottla acls add --principal 'User:CN=a b' --operation write --topic='--cluster; $(x)'";
        assert_eq!(advice(("CN=a b", "producer"), "--cluster; $(x)", &[], None)[1], quoted);
    }
}
