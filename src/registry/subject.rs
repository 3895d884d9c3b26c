//! Subject and context names, and a caller's permissions on them.
//!
//! A subject is stored as `:.context:name`, or as its bare name in the default context.

use crate::errors;
use ottla_web::{CLUSTER_NAME, Caller, Operation, ResourceType, WebError};

/// The context whose config and mode all others inherit.
pub(crate) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
/// A name that no registry lets a client register.
pub(crate) const RESERVED_NAME: &str = "__EMPTY";
/// Placed before a subject prefix to match it in every context.
pub(crate) const ANY_CONTEXT: &str = ":*:";
const BYTES_MAX: usize = 1024;

/// Splits a subject into its context and the rest. The context includes its colons, and is empty for the default
/// context.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    subject.split_at(end.map_or(0, |end| end + 3))
}

pub(crate) fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// Converts a subject to the form in which it is stored.
pub(crate) fn normalized(subject: &str) -> String {
    let is_open_context = subject.starts_with(":.") && context_of(subject).is_empty();
    let whole = if is_open_context { format!("{subject}:") } else { subject.to_owned() };
    whole.strip_prefix(":.:").map_or_else(|| whole.clone(), str::to_owned)
}

/// Resolves `subject` relative to `parent`: a subject without a context inherits the parent's. The prefix `:.:` selects
/// the default context explicitly.
pub(crate) fn beside(parent: &str, subject: &str) -> String {
    if subject.starts_with(":.") { normalized(subject) } else { format!("{}{subject}", context_of(parent)) }
}

/// Parses a context name given as `.name`, `name` or `:.name:`, and returns it with its colons.
pub(crate) fn context_named(name: &str) -> Result<String, WebError> {
    let bare = name.trim_matches(':');
    match bare.contains(':') {
        true => Err(errors::invalid_subject(name, "a context name cannot contain a colon")),
        false => Ok(normalized(&format!(":.{}:", bare.strip_prefix('.').unwrap_or(bare)))),
    }
}

/// A context's name as it appears in responses and records: `.` or `.name`.
pub(crate) fn context_name(context: &str) -> &str {
    if context.is_empty() { "." } else { context.trim_matches(':') }
}

/// Rejects a name under which nothing may be stored. For a config or a mode, the name may also be a context.
pub(crate) fn check(subject: &str, is_scope: bool) -> Result<(), WebError> {
    let (context, name) = split(subject);
    let why = if subject.len() > BYTES_MAX {
        "it is longer than 1024 bytes"
    } else if subject.chars().any(char::is_control) {
        "the name contains a control character"
    } else if matches!(name, "__GLOBAL" | RESERVED_NAME) || !is_scope && context == GLOBAL_CONTEXT {
        "the name is reserved"
    } else if normalized(subject) != subject {
        "it has more than one context prefix"
    } else if !is_scope && name.is_empty() {
        "it is empty"
    } else {
        return Ok(());
    };
    Err(errors::invalid_subject(subject, why))
}

/// A caller's permissions on subjects. Without a caller, as when the broker validates records, everything is allowed.
#[derive(Clone)]
pub(crate) struct SubjectPermissions(pub Option<Caller>);

impl SubjectPermissions {
    /// The principal whose share of the registry's limits is used.
    pub(crate) fn owner(&self) -> &str {
        self.0.as_ref().map_or("", |caller| caller.owner())
    }

    /// True if a response may include this subject.
    pub(crate) fn allow(&self, operation: Operation, subject: &str) -> bool {
        let Some(caller) = &self.0 else { return true };
        let (resource_type, name) = resource(subject);
        // Write implies Read: a producer must be able to find its schema, and a rejected registration would reveal the
        // schema to it anyway.
        let allows = |operation| {
            caller.may_see(operation, resource_type, name) && denied_topic(caller, operation, subject).is_none()
        };
        allows(operation) || operation == Operation::Read && allows(Operation::Write)
    }

    /// Denies the request unless the caller has this permission. The check is reported to the audit log.
    pub(crate) fn authorize(&self, operation: Operation, subject: &str) -> Result<(), WebError> {
        let Some(caller) = &self.0 else { return Ok(()) };
        if self.allow(operation, subject) {
            // Repeat the check for the audit log, which can also record allowed operations.
            let (resource_type, name) = resource(subject);
            _ = caller.may_see(operation, resource_type, name) && caller.may(operation, resource_type, name);
            return Ok(());
        }
        let (resource_type, name) = denying_resource(caller, operation, subject);
        caller.may(operation, resource_type, name);
        let on = if resource_type == ResourceType::Cluster { "the cluster".into() } else { format!("topic '{name}'") };
        Err(WebError::new(40301, format!("{} is not authorized: requires {operation:?} on {on}", caller.name())))
    }

    /// Audits a denial on a subject that the caller did not name, and whose name must not be revealed to it.
    pub(crate) fn audit_hidden(&self, operation: Operation, subject: &str) {
        if let Some(caller) = &self.0 {
            caller.audit_hidden_denial(operation, denying_resource(caller, operation, subject).1);
        }
    }
}

fn denying_resource<'a>(caller: &Caller, operation: Operation, subject: &'a str) -> (ResourceType, &'a str) {
    denied_topic(caller, operation, subject).map_or_else(|| resource(subject), |topic| (ResourceType::Topic, topic))
}

/// The subject's topic, if an ACL denies the operation on it. The denial applies in every context, and under
/// `TopicRecordNameStrategy`.
fn denied_topic<'a>(caller: &Caller, operation: Operation, subject: &'a str) -> Option<&'a str> {
    let name = split(subject).1;
    let is_record_name = |it: &str| (it.contains('.') || it.starts_with(char::is_uppercase)) && !it.ends_with(".proto");
    let parts = name.rsplit_once('-').filter(|(_, last)| matches!(*last, "key" | "value") || is_record_name(last));
    let topic = parts.map_or(name, |(topic, _)| topic);
    (!topic.is_empty() && topic != resource(subject).1 && caller.is_denied(operation, topic)).then_some(topic)
}

/// The resource whose ACLs apply to a subject: its topic, or the cluster for a context and for the whole registry.
fn resource(subject: &str) -> (ResourceType, &str) {
    match split(subject) {
        (_, "") => (ResourceType::Cluster, CLUSTER_NAME),
        _ => (ResourceType::Topic, subject.strip_suffix("-value").or(subject.strip_suffix("-key")).unwrap_or(subject)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_has_one_spelling() {
        let spellings = [":.:a", "a", ":.c:a:b", ":.c", ":.", ":x:a"];
        assert_eq!(spellings.map(normalized), ["a", "a", ":.c:a:b", ":.c:", "", ":x:a"]);
        assert_eq!([split(":.c:a:b"), split(":x:a")], [(":.c:", "a:b"), ("", ":x:a")]);
        assert_eq!(["b", ":.:b", ":.d:b"].map(|subject| beside(":.c:a", subject)), [":.c:b", "b", ":.d:b"]);
        assert_eq!(["c", ".c", ":.c:", "."].map(|name| context_named(name).unwrap()), [":.c:", ":.c:", ":.c:", ""]);
    }

    #[test]
    fn a_name_that_replay_would_read_as_another_is_refused() {
        for sent in [":.::.:x", ":.::.__GLOBAL", ":.::."] {
            assert_eq!(check(&normalized(sent), true).unwrap_err().code, 42208, "{sent}");
        }
    }

    #[test]
    fn a_subject_has_the_rights_of_its_topic() {
        let names = ["t-key", "t-key-value", "a/b.proto", ":.c:t-value", ":.c:", ""].map(|one| resource(one).1);
        assert_eq!(names, ["t", "t-key", "a/b.proto", ":.c:t", CLUSTER_NAME, CLUSTER_NAME]);
    }
}
