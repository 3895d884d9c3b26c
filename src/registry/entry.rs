//! A schema version as it appears in responses. Routes differ in which of its identifiers they omit.

use std::borrow::Cow;

use serde::Serialize;

use crate::annotations::{RuleSet, SchemaMetadata};
use crate::call::RegistryCall;
use crate::content::{SchemaReference, SchemaVersion};
use crate::state::RegistryState;
use crate::subject;
use crate::worker::{LinkedSchema, SchemaWorker};
use ottla_base::ids::WallMillis;
use ottla_web::{Operation, WebError};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaEntry<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    guid: String,
    schema_type: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: Cow<'a, [SchemaReference]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a SchemaMetadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a RuleSet>,
    pub schema: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ts: Option<WallMillis>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<&'a str>,
}

impl<'a> SchemaEntry<'a> {
    /// Builds an entry with the schema text as stored.
    pub(crate) fn of(one: &'a SchemaVersion) -> SchemaEntry<'a> {
        let content = &*one.content;
        SchemaEntry {
            subject: Some(&one.subject),
            version: Some(one.version),
            id: Some(one.id),
            guid: uuid::Uuid::from_bytes(one.guid).to_string(),
            schema_type: content.type_name(),
            references: Cow::Borrowed(&content.references),
            metadata: content.metadata.as_deref(),
            rule_set: content.rule_set.as_deref(),
            schema: Cow::Borrowed(&content.schema),
            max_id: None,
            ts: Some(one.at_ms),
            deleted: Some(one.is_deleted),
            aliases: Vec::new(),
        }
    }

    /// Builds an entry formatted according to the `format` and `referenceFormat` query parameters.
    pub(crate) fn requested(
        call: &RegistryCall,
        state: &RegistryState,
        worker: &mut SchemaWorker,
        one: &'a SchemaVersion,
    ) -> Result<SchemaEntry<'a>, WebError> {
        let mut entry = SchemaEntry::of(one);
        if call.query.get("referenceFormat") == Some("qualified") {
            entry.references.to_mut().iter_mut().for_each(|to| to.subject = subject::beside(&one.subject, &to.subject));
        }
        let Some(format) = call.format().filter(|format| is_format_of(format, one.content.type_name())) else {
            return Ok(entry);
        };
        if format == "resolved" {
            let linked = LinkedSchema::of(state, &one.subject, &one.content)?;
            linked
                .referenced
                .iter()
                .try_for_each(|(_, to)| call.permissions.authorize(Operation::Read, &to.subject))?;
        }
        let parsed = worker.stored(state, one)?;
        if let Some(text) = worker.run(|budget| parsed.formatted(format, budget))? {
            entry.schema = text.into();
        }
        Ok(entry)
    }
}

/// True if `format` applies to the schema type. Clients request `serialized` for every type, and a stored schema can be
/// served unchanged even if it does not parse.
fn is_format_of(format: &str, type_name: &str) -> bool {
    matches!((type_name, format), ("AVRO", "resolved") | ("PROTOBUF", "serialized" | "ignore_extensions"))
}
