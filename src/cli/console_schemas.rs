//! The properties of Confluent's `kafka-avro-console-*` tools and of their Protobuf and JSON Schema counterparts.
//!
//! Invariant: records use Confluent's JSON encoding, not the more readable JSON of `ottla produce` and `ottla consume`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde_json::Value;

use super::read_text;
use super::registry_access::{LOCAL_REGISTRY, is_registry_property, registry_of};
use super::streaming::warn;
use ottla_base::env::Env;
use ottla_schemas::{JsonStyle, SchemaRef, SchemaType};
use ottla_tools::records::{
    KeyOrValue, PartSchema, RecordEncoder, RecordView, SchemaLoadFailure, SchemaLoader, id_in, take_bool_property,
};
use ottla_tools::remote_registry::{DraftReference, SchemaDraft};

const STRING_SERIALIZER: &str = "org.apache.kafka.common.serialization.StringSerializer";

/// The properties of a line reader or a formatter. Schema properties are removed as they are read, leaving Kafka's own.
pub(super) struct SchemaProperties<'a>(pub &'a mut BTreeMap<String, String>);

impl SchemaProperties<'_> {
    /// Returns the consumer's record view and, if schema IDs are printed, the separator between an ID and its key or
    /// value.
    pub(super) fn view(&mut self, env: &Env) -> Result<(RecordView, Option<String>), String> {
        let mut view = RecordView::new(env, self.schemas(env)?, |_| ());
        if take_bool_property(self.0, "preserve.json.field.name", false) {
            warn("preserve.json.field.name is not supported: Protobuf fields are printed with their JSON names");
        }
        // Confluent's formatter ignores this property.
        self.0.remove("value.deserializer");
        let is_printed =
            |name: &str, default| self.0.get(name).map_or(default, |word| word.trim().eq_ignore_ascii_case("true"));
        view.decodes = KeyOrValue::BOTH.map(|part| {
            let name = part.name();
            is_printed(&format!("print.{name}"), part == KeyOrValue::Value)
                && !self.0.contains_key(&format!("{name}.deserializer"))
        });
        view.style = JsonStyle::Exact;
        let separator = self.0.remove("schema.id.separator").unwrap_or_else(|| "\t".into());
        Ok((view, take_bool_property(self.0, "print.schema.ids", false).then_some(separator)))
    }

    /// Returns the producer's record encoder. Registers the schemas, unless the properties disable that.
    pub(super) async fn encoder(
        &mut self,
        env: &Env,
        topic: &str,
        schema_type: SchemaType,
    ) -> Result<RecordEncoder, String> {
        let schemas = self.schemas(env)?;
        let mut encoder = RecordEncoder::new(schemas.clone(), topic, JsonStyle::Exact);
        let registers = take_bool_property(self.0, "auto.register", true)
            & take_bool_property(self.0, "auto.register.schemas", true);
        let uses_latest = take_bool_property(self.0, "use.latest.version", false);
        let normalize = take_bool_property(self.0, "normalize.schemas", false);
        let has_keys = self.0.get("parse.key").is_some_and(|word| word.trim().eq_ignore_ascii_case("true"));
        let has_plain_keys = match self.0.remove("key.serializer") {
            Some(class) if class.trim() != STRING_SERIALIZER => {
                return Err(format!(
                    "key.serializer={class} is not supported: use {STRING_SERIALIZER}, or set key.schema"
                ));
            }
            class => class.is_some(),
        };
        for part in KeyOrValue::BOTH {
            let name = part.name();
            let subject = part.subject(topic);
            let draft = self.draft(name, schema_type, normalize)?;
            let id = self.0.remove(&format!("{name}.schema.id"));
            let message = self
                .0
                .remove(&format!("{name}.schema.full.name"))
                .or(self.0.remove(&format!("{name}.message.full.name")));
            self.reject_unsupported(name)?;
            if part == KeyOrValue::Key && (!has_keys || has_plain_keys) {
                continue;
            }
            let registry = schemas.registry()?;
            let schema = match (id, draft) {
                (Some(id), _) => {
                    let id = SchemaRef::parse(id.trim())
                        .ok_or_else(|| format!("{name}.schema.id={id}: expected a number"))?;
                    if let (true, SchemaRef::Id(number)) = (registers, id) {
                        registry
                            .register_by_id(&subject, number.cast_unsigned())
                            .await
                            .map_err(SchemaLoadFailure::from)?;
                    }
                    schemas.named(id, &subject).await?
                }
                (None, draft) if uses_latest && (draft.is_none() || !registers) => schemas
                    .load_by_subject(&subject, None)
                    .await?
                    .ok_or_else(|| format!("subject {subject} does not exist"))?,
                (None, Some(draft)) => {
                    draft.warnings().iter().for_each(|warning| warn(warning));
                    let found = if registers {
                        registry.register(&subject, &draft).await
                    } else {
                        registry.look_up(&subject, &draft).await
                    };
                    schemas.named(id_in(&found.map_err(SchemaLoadFailure::from)?)?, &subject).await?
                }
                (None, None) => {
                    return Err(format!("set the property {name}.schema, {name}.schema.file or {name}.schema.id"));
                }
            };
            encoder.parts[part as usize] =
                Some(PartSchema { schema, message: message.map(|name| name.trim().to_owned()), is_chosen: true });
        }
        Ok(encoder)
    }

    /// Rejects properties that, if ignored, would cause the schema to be registered in another subject or without its
    /// rules.
    fn reject_unsupported(&mut self, part: &str) -> Result<(), String> {
        let key = format!("{part}.subject.name.strategy");
        if let Some(class) = self.0.remove(&key).filter(|class| !class.trim().ends_with(".TopicNameStrategy")) {
            return Err(format!(
                "{key}={class} is not supported: to use a different subject, run `ottla produce --subject`"
            ));
        }
        match self.0.keys().find(|key| key.starts_with(&format!("{part}.rule.set"))) {
            Some(key) => Err(format!("the property {key} is not supported: Ottla does not execute schema rules")),
            None => Ok(()),
        }
    }

    fn draft(&mut self, part: &str, schema_type: SchemaType, normalize: bool) -> Result<Option<SchemaDraft>, String> {
        let mut text_of = |key: String| {
            let text = self.0.remove(&key);
            let file = self.0.remove(&format!("{key}.file"));
            text.map(Ok).or_else(|| file.map(|path| read_text(Path::new(path.trim())))).transpose()
        };
        let text = text_of(format!("{part}.schema"))?;
        let references = text_of(format!("{part}.refs"))?;
        let invalid = || {
            format!("invalid property {part}.refs: expected a JSON array of schema references (name, subject, version)")
        };
        let references: Vec<Value> =
            serde_json::from_str(references.as_deref().unwrap_or("[]")).map_err(|_| invalid())?;
        let reference = |one: &Value| {
            let name = one["name"].as_str()?.to_owned();
            let subject = one["subject"].as_str()?.to_owned();
            Some(DraftReference { name, subject, version: one["version"].as_u64().and_then(|it| it.try_into().ok()) })
        };
        let references = references.iter().map(reference).collect::<Option<_>>().ok_or_else(invalid)?;
        Ok(text.map(|text| SchemaDraft { schema_type: schema_type.name(), text, references, normalize }))
    }

    fn schemas(&mut self, env: &Env) -> Result<SchemaLoader, String> {
        let properties: BTreeMap<_, _> = self.0.extract_if(.., |key, _| is_registry_property(key)).collect();
        let url = properties.get("schema.registry.url").map_or(LOCAL_REGISTRY, String::as_str);
        Ok(SchemaLoader(Ok(Arc::new(registry_of(env, url, &properties)?))))
    }
}
