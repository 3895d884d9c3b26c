//! Serializes the keys and values of input lines with schemas.
//!
//! Invariant: a record that was printed by `consume --decode --json` gets its schema ID and message type back, unless
//! the command line names a schema.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::filter::KeyOrValue;
use super::json_line::PartEncodingHint;
use super::record::OutgoingRecord;
use super::schema_loader::{LoadedSchema, SchemaLoader};
use ottla_schemas::json::Json;
use ottla_schemas::{Framed, JsonStyle, SchemaRef};

const CACHED_SCHEMAS_MAX: usize = 1000;

/// Serializes the records of one topic.
pub struct RecordEncoder {
    schemas: SchemaLoader,
    topic: String,
    style: JsonStyle,
    /// The schemas of the key and the value. A part without a schema is stored unchanged, unless its line specifies
    /// one.
    pub parts: [Option<PartSchema>; 2],
    known: BTreeMap<(KeyOrValue, SchemaRef), Arc<LoadedSchema>>,
    /// For the key and the value: the schema and the message type of the previous record, and the type's indexes.
    messages: [Option<(SchemaRef, String, Vec<i32>)>; 2],
}

/// The schema of keys or of values.
#[derive(Clone)]
pub struct PartSchema {
    pub schema: Arc<LoadedSchema>,
    /// The Protobuf message type.
    pub message: Option<String>,
    /// True if the user specified the schema, so a schema ID in a line does not override it.
    pub is_chosen: bool,
}

impl RecordEncoder {
    pub fn new(schemas: SchemaLoader, topic: &str, style: JsonStyle) -> RecordEncoder {
        let topic = topic.to_owned();
        let known = BTreeMap::new();
        RecordEncoder { schemas, topic, style, parts: [None, None], known, messages: [None, None] }
    }

    /// Replaces the JSON of the key and the value by their serialized form. The error names the part and the field.
    pub(super) async fn encode(
        &mut self,
        record: &mut OutgoingRecord,
        notes: [PartEncodingHint; 2],
    ) -> Result<(), String> {
        let mut is_plain = true;
        for (part, note) in KeyOrValue::BOTH.into_iter().zip(notes) {
            let data = if part == KeyOrValue::Key { &mut record.key } else { &mut record.value };
            is_plain &= !note.is_binary;
            let Some(data) = data.as_mut().filter(|_| !note.is_binary) else { continue };
            let Some(PartSchema { schema, message, .. }) = self.schema_of(part, &note).await? else { continue };
            schema.rules.clone()?;
            let failed = |why| format!("the {} does not match schema {}: {why}", part.name(), schema.id);
            let indexes = message.map(|name| self.indexes(part, &schema, name)).transpose().map_err(failed)?;
            let (prefix, payload) = self.serialized(&schema, indexes.as_deref(), data, &note).map_err(failed)?;
            // A header that names the schema takes the place of the prefix.
            match record.headers.iter_mut().rfind(|header| header.key == Framed::HEADERS[part as usize]) {
                Some(header) => (header.value, *data) = (Some(prefix.into()), payload.into()),
                None => *data = [prefix, payload].concat().into(),
            }
            is_plain = false;
        }
        if is_plain && record.value.is_some() {
            let subject = KeyOrValue::Value.subject(&self.topic);
            return Err(format!("subject {subject} does not exist, and the line has no value_schema_id"));
        }
        Ok(())
    }

    async fn schema_of(&mut self, part: KeyOrValue, note: &PartEncodingHint) -> Result<Option<PartSchema>, String> {
        let given = self.parts[part as usize].clone();
        let message = given.as_ref().and_then(|given| given.message.clone()).or_else(|| note.message.clone());
        let Some(id) = note.schema.filter(|_| !given.as_ref().is_some_and(|given| given.is_chosen)) else {
            return Ok(given.map(|given| PartSchema { message, ..given }));
        };
        if !self.known.contains_key(&(part, id)) {
            let schema = self.schemas.named(id, &part.subject(&self.topic)).await?;
            if self.known.len() >= CACHED_SCHEMAS_MAX {
                self.known.clear();
            }
            self.known.insert((part, id), schema);
        }
        Ok(Some(PartSchema { schema: Arc::clone(&self.known[&(part, id)]), message, is_chosen: false }))
    }

    fn indexes(&mut self, part: KeyOrValue, schema: &LoadedSchema, message: String) -> Result<Vec<i32>, String> {
        match &mut self.messages[part as usize] {
            Some((id, name, indexes)) if *id == schema.id && *name == message => Ok(indexes.clone()),
            previous => {
                let indexes = schema.parsed.message_named(&message).map_err(|why| why.0)?;
                *previous = Some((schema.id, message, indexes.clone()));
                Ok(indexes)
            }
        }
    }

    /// Serializes a key or value, and returns the schema ID prefix and the payload.
    fn serialized(
        &self,
        schema: &LoadedSchema,
        message: Option<&[i32]>,
        data: &Bytes,
        note: &PartEncodingHint,
    ) -> Result<(Vec<u8>, Vec<u8>), String> {
        let text = str::from_utf8(data).map_err(|_| "the text is not valid UTF-8")?;
        let is_readable = self.style == JsonStyle::Readable;
        let encode = |value: &Json| {
            let indexes = message.unwrap_or_default();
            let mut payload = Vec::new();
            let outcome = schema.encode(self.style, value, indexes, &mut payload);
            let others = if message.is_none() && is_readable { schema.other_messages_for(value) } else { Vec::new() };
            match (outcome, others.join(", ")) {
                (Ok(()), others) if others.is_empty() => Ok((schema.id.prefix(schema.schema_type, indexes), payload)),
                (Err(why), others) if others.is_empty() => Err(why.0),
                (outcome, others) => {
                    let first = schema.parsed.record_name(&[]).filter(|_| outcome.is_ok());
                    let all = first.map_or_else(|| others.clone(), |first| format!("{first}, {others}"));
                    Err(format!(
                        "select the message type with --message or --key-message; the input is valid for these types: \
                         {all}"
                    ))
                }
            }
        };
        let as_json = || Json::parse(text).map_err(|why| why.to_string()).and_then(|value| encode(&value));
        let as_string = || encode(&Json::String(text.to_owned()));
        if note.is_string {
            as_string().or_else(|why| as_json().map_err(|_| why))
        } else {
            as_json().or_else(|why| {
                let string = schema.parsed.unquoted_string(text).filter(|_| is_readable);
                string.and_then(|string| encode(&string).ok()).ok_or(why)
            })
        }
    }
}
