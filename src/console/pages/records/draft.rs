//! The initial content of the produce form: an example generated from the topic's schemas, or a copy of a stored
//! record.
//!
//! Invariant: a copy keeps the stored bytes of each key, value and header whose text was not edited.

use std::sync::Arc;

use bytes::Bytes;

use super::decoding::stored_part;
use super::record::requested_record;
use super::values::as_text;
use crate::kit::{PageContext, PageFailure};
use ottla_base::phrases::{byte_size, is_unsafe_char, printable};
use ottla_records::Header;
use ottla_registry::{FoundSchema, Framed, SchemaSelector};
use ottla_schemas::JsonStyle;
use ottla_tools::records::KeyOrValue;
use ottla_tools::records::json_text::indented;

const SHOWN_BYTES_MAX: usize = 1 << 20;
const MESSAGES_OFFERED_MAX: usize = 200;

/// The initial values of the form.
#[derive(Default)]
pub(super) struct RecordDraft {
    pub parts: [DraftPart; 2],
    /// The partition of the original record, if this is a copy.
    pub partition: String,
    /// Each header with its line in the form. Headers that reference a schema have no line.
    pub headers: Vec<(Header, Option<String>)>,
    pub is_tombstone: bool,
}

/// A key or a value.
#[derive(Default)]
pub(super) struct DraftPart {
    /// Empty if the stored bytes cannot be shown.
    pub text: String,
    pub schema: Option<Arc<FoundSchema>>,
    pub message: String,
    /// The original bytes, if this is a copy.
    pub stored: Option<Bytes>,
}

impl RecordDraft {
    /// Creates a draft from the record that the `copy` parameter identifies. Returns `None` without that parameter.
    pub(super) async fn from_copy(visit: &PageContext) -> Result<Option<RecordDraft>, PageFailure> {
        let Some((partition, offset)) = visit.text("copy").split_once('.') else { return Ok(None) };
        let _turn = visit.acquire_record_permit().await;
        let (record, content, sieve) = requested_record(visit, partition, offset).await?;
        let registry = visit.registry();
        let draft = registry.work(move |worker| {
            let parts = KeyOrValue::BOTH.map(|part| {
                let Some(decoded) = sieve.decoder.detect(JsonStyle::Readable, &content, part, worker) else {
                    return DraftPart::default();
                };
                let text = editable(&decoded.bytes).unwrap_or_default();
                let is_indented = decoded.schema.is_some() && part == KeyOrValue::Value;
                DraftPart {
                    text: is_indented.then(|| indented(text)).flatten().unwrap_or_else(|| text.to_owned()),
                    schema: decoded.schema,
                    message: decoded.message.unwrap_or_default(),
                    stored: stored_part(&content, part).cloned(),
                }
            });
            let names_schema = |header: &Header| {
                Framed::HEADERS.iter().zip(&parts).any(|(name, part)| header.key == *name && part.schema.is_some())
            };
            let headers =
                content.headers.iter().map(|header| (header.clone(), (!names_schema(header)).then(|| line_of(header))));
            RecordDraft {
                headers: headers.collect(),
                partition: record.partition.to_string(),
                is_tombstone: content.value.is_none(),
                parts,
            }
        });
        Ok(Some(draft.await))
    }

    /// Creates a draft with examples of the schemas that the request selects, or else of the topic's own schemas.
    pub(super) async fn from_examples(visit: &PageContext, subjects: &[String]) -> RecordDraft {
        let mut draft = RecordDraft::default();
        let registry = visit.registry();
        let now_s = visit.now_ms() / 1000;
        for part in KeyOrValue::BOTH {
            let own = part.subject(&visit.parameters[0]);
            let subject = visit.exact(&format!("{}-subject", part.name())).unwrap_or(&own);
            if !subjects.iter().any(|known| known == subject) {
                continue;
            }
            let Ok(schema) = registry.find(&visit.caller, SchemaSelector::Version { subject, version: None }).await
            else {
                continue;
            };
            let wanted = visit.text(&format!("{}-message", part.name())).to_owned();
            let example = registry.work(move |worker| {
                let types = worker.parsed(&schema).map(|parsed| parsed.message_types()).unwrap_or_default();
                let (message, indexes) =
                    types.iter().find(|(name, _)| *name == wanted).or(types.first()).cloned().unwrap_or_default();
                let text = worker
                    .example(&schema, &indexes, now_s)
                    .ok()
                    .filter(|text| text.len() <= SHOWN_BYTES_MAX)
                    .unwrap_or_default();
                let text = indented(&text).filter(|_| part == KeyOrValue::Value).unwrap_or(text);
                DraftPart { text, schema: Some(Arc::new(schema)), message, stored: None }
            });
            draft.parts[part as usize] = example.await;
        }
        draft
    }

    /// The IDs of the schemas with which the key and the value are shown.
    pub(super) fn schema_ids(&self) -> String {
        self.parts.each_ref().map(|part| part.schema.as_ref().map_or(0, |schema| schema.id).to_string()).join(",")
    }

    pub(super) fn header_lines(&self) -> String {
        self.headers.iter().filter_map(|(_, line)| Some(format!("{}\n", line.as_ref()?))).collect()
    }
}

impl DraftPart {
    pub(super) fn subject(&self) -> &str {
        self.schema.as_ref().map_or("", |schema| &schema.subject)
    }

    /// The placeholder text that explains what an empty field means in a copy.
    pub(super) fn placeholder(&self) -> Option<String> {
        let stored = self.stored.as_ref().filter(|_| self.text.is_empty())?;
        Some(format!("Leave this field empty to reuse the original content ({})", byte_size(stored.len() as u64)))
    }

    /// The Protobuf message types of its schema.
    pub(super) async fn messages(&self, visit: &PageContext) -> Vec<String> {
        let Some(schema) = self.schema.clone().filter(|_| !self.message.is_empty()) else { return Vec::new() };
        let parsed =
            visit.registry().work(move |worker| worker.parsed(&schema).map(|parsed| parsed.message_types())).await;
        let names = parsed.unwrap_or_default().into_iter().map(|(name, _)| name).enumerate();
        names.filter(|(at, name)| *at < MESSAGES_OFFERED_MAX || *name == self.message).map(|(_, name)| name).collect()
    }
}

/// Returns the bytes as text, if a browser would submit that text unchanged.
fn editable(bytes: &[u8]) -> Option<&str> {
    let is_kept = |text: &&str| !text.contains(|c| is_unsafe_char(c) && c != '\n' && c != '\t');
    as_text(bytes).filter(|text| text.len() <= SHOWN_BYTES_MAX).filter(is_kept)
}

fn line_of(header: &Header) -> String {
    let value = match header.value.as_deref().map(|value| (editable(value), value.len())) {
        Some((Some(text), _)) if !text.contains('\n') => text.to_owned(),
        Some((_, bytes)) => format!("(original {})", byte_size(bytes as u64)),
        None => "(null)".to_owned(),
    };
    format!("{}: {value}", printable(&String::from_utf8_lossy(&header.key)))
}
