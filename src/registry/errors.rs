//! The registry's errors, with Confluent's error codes. Clients branch on the codes, and people search for the
//! messages.

use std::fmt::Display;

use ottla_web::WebError;

/// The maximum number of bytes of client input that an error message quotes.
const QUOTED_BYTES_MAX: usize = 10 << 10;

pub(crate) fn subject_not_found(subject: &str) -> WebError {
    WebError::new(40401, format!("Subject '{subject}' not found."))
}

pub(crate) fn version_not_found(version: i32) -> WebError {
    WebError::new(40402, format!("Version {version} not found."))
}

pub(crate) fn schema_not_found(id: impl Display) -> WebError {
    WebError::new(40403, format!("Schema {id} not found"))
}

pub(crate) fn no_such_schema() -> WebError {
    WebError::new(40403, "Schema not found")
}

/// `what` is `Subject 'x'`, optionally followed by a version.
pub(crate) fn soft_deleted(code: u32, what: impl Display) -> WebError {
    WebError::new(code, format!("{what} was soft deleted.Set permanent=true to delete permanently"))
}

pub(crate) fn not_soft_deleted(code: u32, what: impl Display) -> WebError {
    WebError::new(code, format!("{what} was not deleted first before being permanently deleted"))
}

pub(crate) fn not_configured(code: u32, subject: &str, what: &str) -> WebError {
    WebError::new(code, format!("Subject '{subject}' does not have subject-level {what} configured"))
}

pub(crate) fn incompatible(subject: &str, findings: &[String]) -> WebError {
    let what = format!("Schema being registered is incompatible with an earlier schema for subject \"{subject}\"");
    WebError::new(40901, format!("{what}, details: [{}]", findings.join(", ")))
}

pub(crate) const INVALID_SCHEMA: u32 = 42201;

pub(crate) fn invalid_schema(why: impl Display) -> WebError {
    WebError::new(INVALID_SCHEMA, format!("Invalid schema: {}", truncated(&why.to_string())))
}

pub(crate) fn empty_schema() -> WebError {
    WebError::new(INVALID_SCHEMA, "Empty schema")
}

pub(crate) fn no_such_reference(subject: &str, version: i32) -> WebError {
    invalid_schema(format!("No schema reference found for subject \"{subject}\" and version {version}"))
}

pub(crate) fn invalid_version(version: &str) -> WebError {
    let allowed = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
    WebError::new(42202, format!("The specified version '{version}' is not a valid version id. {allowed}"))
}

pub(crate) fn not_permitted(why: impl Into<String>) -> WebError {
    WebError::new(42205, why)
}

pub(crate) fn reference_exists(subject: &str, version: i32) -> WebError {
    let key = format!("{{magic=1,keytype=SCHEMA,subject={subject},version={version}}}");
    WebError::new(42206, format!("One or more references exist to the schema {key}."))
}

pub(crate) fn invalid_subject(subject: &str, why: &str) -> WebError {
    WebError::new(42208, format!("The specified subject '{}' is not a valid: {why}.", truncated(subject)))
}

pub(crate) fn too_large(why: impl Display) -> WebError {
    WebError::new(42209, format!("Register operation failed because schema is too large: {why}"))
}

pub(crate) fn timed_out(why: impl Display) -> WebError {
    WebError::new(50002, format!("The operation timed out (ottla.registry.timeout.ms) but may still complete: {why}"))
}

pub(crate) fn no_leader(topic: &str, why: impl Display) -> WebError {
    WebError::new(
        50004,
        format!(
            "This node cannot read the latest schemas from {topic}-0: {why}. Check that the partition has a leader \
            and meets min.insync.replicas"
        ),
    )
}

/// Truncates a long text.
pub(crate) fn truncated(text: &str) -> String {
    match text.len() > QUOTED_BYTES_MAX {
        true => format!("{}...", &text[..text.floor_char_boundary(QUOTED_BYTES_MAX)]),
        false => text.to_owned(),
    }
}
