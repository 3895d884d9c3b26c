//! Loads record schemas, with all their references, from any Confluent-compatible registry.
//!
//! Parsing and serializing need a stack of [`ottla_schemas::STACK_BYTES`]; deserializing does not.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;

use super::filter::KeyOrValue;
use crate::error::ToolError;
use crate::remote_registry::{RemoteRegistry, RemoteRegistryError};
use ottla_schemas::json::Json;
use ottla_schemas::{
    Framed, JsonStyle, ParsedSchema, RecordCodec, ReferencedSchema, SchemaError, SchemaRef, SchemaType, Strictness,
    WorkBudget,
};

/// The maximum number of schemas that one schema may reference, directly or indirectly.
const REFERENCED_MAX: usize = 1000;
/// A work budget that is many times what is needed for the largest record that a broker accepts by default.
pub(super) const STEPS_MAX: u64 = 10 * WorkBudget::STEPS_DEFAULT;

/// A registry, or the reason why none is available. That reason becomes an error only when a schema is needed.
#[derive(Clone)]
pub struct SchemaLoader(pub Result<Arc<RemoteRegistry>, String>);

/// A schema that is ready to encode and decode records.
pub struct LoadedSchema {
    pub id: SchemaRef,
    pub schema_type: SchemaType,
    pub parsed: ParsedSchema,
    /// The version in its subject, if it was looked up by subject.
    pub version: Option<u64>,
    /// The result of [`check_rules`].
    pub(super) rules: Result<(), ToolError>,
    codec: RecordCodec,
    /// The top-level Protobuf messages, with their indexes.
    messages: Vec<(String, Vec<i32>)>,
}

/// Why a schema could not be loaded.
#[derive(Clone, Debug)]
pub enum SchemaLoadFailure {
    /// The registry does not have it, or it is invalid. Other schemas may load.
    Unusable(String),
    /// The registry is unknown, is unavailable or denies access.
    Registry(String),
}

impl From<RemoteRegistryError> for SchemaLoadFailure {
    fn from(failure: RemoteRegistryError) -> SchemaLoadFailure {
        match failure.status {
            _ if failure.is_not_found() => SchemaLoadFailure::Unusable(failure.message),
            401 => SchemaLoadFailure::Registry(format!(
                "schema registry: {}; set basic.auth.user.info or bearer.auth.token in the client properties",
                failure.message
            )),
            _ => SchemaLoadFailure::Registry(format!("schema registry: {}", failure.message)),
        }
    }
}

impl From<SchemaLoadFailure> for String {
    fn from(failure: SchemaLoadFailure) -> String {
        let (SchemaLoadFailure::Unusable(why) | SchemaLoadFailure::Registry(why)) = failure;
        why
    }
}

impl SchemaLoader {
    pub fn registry(&self) -> Result<&RemoteRegistry, SchemaLoadFailure> {
        self.0.as_deref().map_err(|why| SchemaLoadFailure::Registry(why.clone()))
    }

    /// The schema that a record names. `subject` selects the schema context.
    pub async fn named(&self, id: SchemaRef, subject: &str) -> Result<Arc<LoadedSchema>, SchemaLoadFailure> {
        let registry = self.registry()?;
        let found = match id {
            SchemaRef::Guid(_) => registry.by_guid(&id.to_string()).await,
            SchemaRef::Id(number) => registry.by_id_for(number.cast_unsigned(), subject).await,
        };
        self.load(id, &found?).await
    }

    /// One version of a subject, by default the latest. Returns `None` if there is no such subject.
    pub async fn load_by_subject(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<Option<Arc<LoadedSchema>>, SchemaLoadFailure> {
        let found = match self.registry()?.version(subject, version, version.is_some()).await {
            Err(failure) if failure.lacks_subject() => return Ok(None),
            found => found?,
        };
        self.load(id_in(&found)?, &found).await.map(Some)
    }

    /// Every version of a topic's key subject, including deleted ones. Old records may use any of them.
    pub async fn of_keys(&self, topic: &str) -> Result<Vec<Arc<LoadedSchema>>, SchemaLoadFailure> {
        let subject = KeyOrValue::Key.subject(topic);
        let versions = match self.registry()?.versions(&subject, true).await {
            Err(failure) if failure.lacks_subject() => return Ok(Vec::new()),
            versions => versions?,
        };
        let mut schemas = Vec::new();
        for version in versions.as_array().into_iter().flatten().filter_map(|number| number.as_u64()?.try_into().ok()) {
            schemas.extend(self.load_by_subject(&subject, Some(version)).await?);
        }
        Ok(schemas)
    }

    async fn load(&self, id: SchemaRef, found: &Value) -> Result<Arc<LoadedSchema>, SchemaLoadFailure> {
        let unusable = |why: SchemaError| SchemaLoadFailure::Unusable(format!("schema {id} cannot be used: {why}"));
        let schema_type = found["schemaType"].as_str().map_or(Some(SchemaType::Avro), SchemaType::named);
        let schema_type = schema_type.ok_or_else(|| unusable(SchemaError("unknown schema type".into())))?;
        let texts = self.referenced(found).await?;
        let referenced: Vec<_> = texts.iter().map(|(name, text)| ReferencedSchema { name, text }).collect();
        let text = found["schema"].as_str().unwrap_or_default();
        let budget = &mut WorkBudget::new(STEPS_MAX);
        let parsed =
            ParsedSchema::parse(schema_type, text, &referenced, Strictness::Stored, budget).map_err(unusable)?;
        let codec = parsed.codec(budget).map_err(unusable)?;
        let messages = parsed.message_types().into_iter().filter(|(_, indexes)| indexes.len() == 1).collect();
        let version = found["version"].as_u64();
        let rules = check_rules(found);
        Ok(Arc::new(LoadedSchema { id, schema_type, parsed, version, rules, codec, messages }))
    }

    /// The names and texts of the schemas that `root` refers to, each after those that it needs.
    async fn referenced(&self, root: &Value) -> Result<Vec<(String, String)>, SchemaLoadFailure> {
        let references = |schema: &Value| schema["references"].as_array().cloned().unwrap_or_default().into_iter();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut done = Vec::new();
        let mut names = BTreeSet::new();
        let mut path = vec![(references(root), None)];
        while let Some((waiting, _)) = path.last_mut() {
            let Some(next) = waiting.find(|reference| names.insert(text(&reference["name"]))) else {
                done.extend(path.pop().and_then(|(_, finished)| finished));
                continue;
            };
            if names.len() > REFERENCED_MAX {
                return Err(SchemaLoadFailure::Unusable(format!(
                    "the schema has more than {REFERENCED_MAX} direct or indirect schema references"
                )));
            }
            let version = next["version"].as_u64().and_then(|number| number.try_into().ok());
            let found = self.registry()?.version(&text(&next["subject"]), version, true).await?;
            path.push((references(&found), Some((text(&next["name"]), text(&found["schema"])))));
        }
        Ok(done)
    }
}

/// The schema ID in a response of the registry.
pub fn id_in(response: &Value) -> Result<SchemaRef, SchemaLoadFailure> {
    let id = response["id"].as_i64().and_then(|id| i32::try_from(id).ok());
    id.map(SchemaRef::Id).ok_or_else(|| SchemaLoadFailure::Registry("the registry's response has no schema ID".into()))
}

/// Fails if the schema in a registry's response has a rule that transforms records when they are written. Without an
/// `ENCRYPT` rule, for example, sensitive fields would be stored in clear text.
pub fn check_rules(response: &Value) -> Result<(), ToolError> {
    let lists = ["domainRules", "encodingRules"].into_iter().filter_map(|list| response["ruleSet"][list].as_array());
    let is_write = |rule: &Value| rule["mode"].as_str().is_none_or(|mode| mode.starts_with("WRITE"));
    match lists.flatten().find(|rule| rule["kind"] != "CONDITION" && rule["disabled"] != true && is_write(rule)) {
        None => Ok(()),
        Some(rule) => Err(format!(
            "the schema has the rule {} of type {}, which Ottla cannot apply. Use a client that executes rules",
            rule["name"], rule["type"]
        )
        .into()),
    }
}

impl LoadedSchema {
    /// A schema that is about to be registered, for checking records. Its ID is 0.
    pub(crate) fn unregistered(schema_type: SchemaType, parsed: ParsedSchema) -> Result<LoadedSchema, SchemaError> {
        let codec = parsed.codec(&mut WorkBudget::new(STEPS_MAX))?;
        let messages = parsed.message_types().into_iter().filter(|(_, indexes)| indexes.len() == 1).collect();
        Ok(LoadedSchema { id: SchemaRef::Id(0), schema_type, parsed, version: None, rules: Ok(()), codec, messages })
    }

    /// Appends the JSON of a key or a value, and returns the indexes of its Protobuf message.
    pub fn decode(&self, style: JsonStyle, framed: &Framed<'_>, out: &mut String) -> Result<Vec<i32>, SchemaError> {
        let (indexes, payload) = framed.open(self.schema_type)?;
        self.codec.decode_as(style, payload, &indexes, out, &mut WorkBudget::new(STEPS_MAX))?;
        Ok(indexes)
    }

    /// Appends the payload for `value`, without the schema ID.
    pub fn encode(
        &self,
        style: JsonStyle,
        value: &Json,
        indexes: &[i32],
        out: &mut Vec<u8>,
    ) -> Result<(), SchemaError> {
        self.codec.encode_as(style, value, indexes, out, &mut WorkBudget::new(STEPS_MAX))
    }

    /// The names of the top-level Protobuf messages, other than the first, that `value` fits.
    pub fn other_messages_for(&self, value: &Json) -> Vec<&str> {
        let fits = |indexes: &[i32]| self.encode(JsonStyle::Readable, value, indexes, &mut Vec::new()).is_ok();
        self.messages.iter().skip(1).filter(|(_, indexes)| fits(indexes)).map(|(name, _)| &**name).collect()
    }

    /// Serializes the first of `values` that fits this schema, both with the schema ID and as the bare payload that is
    /// used with an ID in a header. Returns `None` if none fits, and fails if they fit several message types.
    pub(super) fn key_forms(&self, values: &[Json]) -> Result<Option<[Vec<u8>; 2]>, String> {
        let first = [(String::new(), Vec::new())];
        let messages = if self.messages.is_empty() { &first[..] } else { &self.messages };
        let form = |indexes: &[i32], value: &Json| {
            let mut payload = Vec::new();
            self.encode(JsonStyle::Readable, value, indexes, &mut payload).ok()?;
            Some([[&self.id.prefix(self.schema_type, indexes)[..], &payload].concat(), payload])
        };
        let mut forms = messages.iter().filter_map(|(_, indexes)| values.iter().find_map(|value| form(indexes, value)));
        match (forms.next(), forms.next()) {
            (only, None) => Ok(only),
            _ => Err(format!(
                "a key fits several message types of schema {}; specify the key's bytes with --hex",
                self.id
            )),
        }
    }

    /// True if `json` accounts for the whole Avro payload. An Avro reader ignores trailing bytes after a value.
    pub(super) fn is_whole(&self, style: JsonStyle, framed: &Framed<'_>, json: &str) -> bool {
        let mut again = Vec::new();
        self.schema_type != SchemaType::Avro
            || Json::parse(json).and_then(|value| self.encode(style, &value, &[], &mut again)).is_ok()
                && framed.open(self.schema_type).is_ok_and(|(_, payload)| payload.len() == again.len())
    }
}
