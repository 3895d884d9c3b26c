//! A schema of any format, and the codec of its records.

use std::sync::Arc;

use crate::avro::{AvroCodec, AvroSchema};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::json_schema::{JsonCodec, JsonSchema};
use crate::protobuf::{ProtobufCodec, ProtobufSchema};
use crate::terms::{
    ComparisonPolicy, Incompatibility, JsonStyle, ReferencedSchema, SchemaError, SchemaType, Strictness,
};

/// A parsed schema with everything that it references. Cheap to clone.
#[derive(Clone)]
pub struct ParsedSchema(AnySchema);

#[derive(Clone)]
enum AnySchema {
    Avro(Arc<AvroSchema>),
    Json(Arc<JsonSchema>),
    Protobuf(Arc<ProtobufSchema>),
}

/// Translates between JSON and the payload of a record.
pub struct RecordCodec(AnyCodec);

enum AnyCodec {
    Avro(AvroCodec),
    Json(JsonCodec),
    Protobuf(ProtobufCodec),
}

/// Evaluates the same expression for whichever format the value has.
macro_rules! each {
    ($kind:ident, $value:expr, $name:ident => $body:expr) => {
        match $value {
            $kind::Avro($name) => $body,
            $kind::Json($name) => $body,
            $kind::Protobuf($name) => $body,
        }
    };
}

impl ParsedSchema {
    /// Parses a schema, which may begin with a byte order mark. A Protobuf schema may also be a base64-encoded
    /// descriptor.
    pub fn parse(
        schema_type: SchemaType,
        text: &str,
        references: &[ReferencedSchema<'_>],
        strictness: Strictness,
        budget: &mut WorkBudget,
    ) -> Result<ParsedSchema, SchemaError> {
        let text = text.trim_start_matches('\u{feff}');
        Ok(ParsedSchema(match schema_type {
            SchemaType::Avro => AnySchema::Avro(AvroSchema::parse(text, references, strictness, budget)?.into()),
            SchemaType::Json => AnySchema::Json(JsonSchema::parse(text, references, strictness, budget)?.into()),
            SchemaType::Protobuf => {
                AnySchema::Protobuf(ProtobufSchema::parse(text, references, strictness, budget)?.into())
            }
        }))
    }

    /// Prints the text that the registry stores, optionally normalized.
    pub fn print(&self, normalize: bool, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        each!(AnySchema, &self.0, schema => schema.print(normalize, budget))
    }

    /// Prints the schema as the `format` query parameter requests; `None` if this schema type does not support that
    /// format.
    pub fn formatted(&self, format: &str, budget: &mut WorkBudget) -> Result<Option<String>, SchemaError> {
        each!(AnySchema, &self.0, schema => schema.formatted(format, budget))
    }

    /// A string that is equal for two schemas of one type if a lookup treats them as the same, however they are
    /// written.
    pub fn identity(&self, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        each!(AnySchema, &self.0, schema => schema.identity(budget))
    }

    /// Lists the reasons why this schema cannot read data written with `writer`. The list is empty if it can.
    pub fn reads(
        &self,
        writer: &ParsedSchema,
        policy: ComparisonPolicy,
        budget: &mut WorkBudget,
    ) -> Result<Vec<Incompatibility>, SchemaError> {
        match (&self.0, &writer.0) {
            (AnySchema::Avro(reader), AnySchema::Avro(writer)) => reader.reads(writer, budget),
            (AnySchema::Json(reader), AnySchema::Json(writer)) => reader.reads(writer, policy, budget),
            (AnySchema::Protobuf(reader), AnySchema::Protobuf(writer)) => reader.reads(writer, budget),
            _ => Err(SchemaError("schemas of different types cannot be compared".into())),
        }
    }

    /// The name that RecordNameStrategy uses: Avro's full name, the title of a JSON Schema, or the full name of the
    /// Protobuf message at `indexes`, where an empty list selects the first. Does not need a large stack.
    pub fn record_name(&self, indexes: &[i32]) -> Option<String> {
        each!(AnySchema, &self.0, schema => schema.record_name(indexes))
    }

    /// The full name and the indexes of each Protobuf message, outer ones first. The other formats have none.
    pub fn message_types(&self) -> Vec<(String, Vec<i32>)> {
        if let AnySchema::Protobuf(schema) = &self.0 { schema.message_types() } else { Vec::new() }
    }

    /// The indexes of the Protobuf message whose full name is `name`, or else of the only message whose full name ends
    /// with it.
    pub fn message_named(&self, name: &str) -> Result<Vec<i32>, SchemaError> {
        let all = self.message_types();
        let suffix = format!(".{name}");
        let short: Vec<_> = all.iter().filter(|(full, _)| full.ends_with(&suffix)).collect();
        let found = all.iter().find(|(full, _)| full == name).or(short.first().copied().filter(|_| short.len() == 1));
        found.map(|(_, indexes)| indexes.clone()).ok_or_else(|| {
            SchemaError(match Vec::from_iter(all.iter().take(20).map(|(full, _)| &**full)).join(", ") {
                names if names.is_empty() => "only a Protobuf schema has message types".into(),
                names => format!("\"{name:.200}\" does not identify a message type; the schema defines {names}"),
            })
        })
    }

    /// Interprets `text` as a string typed without quotes, for input that does not match the schema as JSON. Returns
    /// `None` for input that is treated as a mistake instead: text that begins like an object or an array, a quoted
    /// string, and JSON that does not select a branch of a union.
    pub fn unquoted_string(&self, text: &str) -> Option<Json> {
        let is_union = matches!(&self.0, AnySchema::Avro(schema) if schema.is_union());
        let is_mistake = text.trim_start().starts_with(['{', '['])
            || Json::parse(text).is_ok_and(|value| is_union || value.as_str().is_some());
        (!is_mistake).then(|| Json::String(text.to_owned()))
    }

    /// True if the top-level record or object, or any top-level message, has this field. Used for `validateFields`.
    pub fn has_field(&self, name: &str) -> bool {
        each!(AnySchema, &self.0, schema => schema.has_field(name))
    }

    /// Builds the codec for this schema's records. A schema that can be registered may still be unusable for records.
    pub fn codec(&self, budget: &mut WorkBudget) -> Result<RecordCodec, SchemaError> {
        Ok(RecordCodec(match &self.0 {
            AnySchema::Avro(schema) => AnyCodec::Avro(AvroCodec::new(schema, budget)?),
            AnySchema::Json(schema) => AnyCodec::Json(JsonCodec::new(schema, budget)?),
            AnySchema::Protobuf(schema) => AnyCodec::Protobuf(ProtobufCodec::new(schema, budget)?),
        }))
    }
}

impl RecordCodec {
    /// Appends the payload for `value`, without the schema ID and message indexes. For Protobuf, it uses the file's
    /// first message.
    pub fn encode(&self, value: &Json, out: &mut Vec<u8>, budget: &mut WorkBudget) -> Result<(), SchemaError> {
        self.encode_as(JsonStyle::Exact, value, &[], out, budget)
    }

    /// Like [`RecordCodec::encode`], but for either style and any Protobuf message. On error, `out` is left unchanged.
    pub fn encode_as(
        &self,
        style: JsonStyle,
        value: &Json,
        indexes: &[i32],
        out: &mut Vec<u8>,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        match &self.0 {
            AnyCodec::Avro(codec) => codec.encode(style, value, out, budget),
            AnyCodec::Json(codec) => codec.encode(value, out, budget),
            AnyCodec::Protobuf(codec) => codec.encode_as(style, value, indexes, out, budget),
        }
    }

    /// Appends the JSON text of a payload. `indexes` select the Protobuf message; an empty list selects the first.
    pub fn decode(
        &self,
        payload: &[u8],
        indexes: &[i32],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        self.decode_as(JsonStyle::Exact, payload, indexes, out, budget)
    }

    /// Like [`RecordCodec::decode`], but for either style.
    pub fn decode_as(
        &self,
        style: JsonStyle,
        payload: &[u8],
        indexes: &[i32],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        match &self.0 {
            AnyCodec::Avro(codec) => codec.decode(style, payload, out, budget),
            AnyCodec::Json(codec) => codec.decode(payload, indexes, out, budget),
            AnyCodec::Protobuf(codec) => codec.decode_as(style, payload, indexes, out, budget),
        }
    }

    /// Fails if the top-level fields of a Protobuf payload show that it is not the message at `indexes`.
    pub fn check_fields(&self, payload: &[u8], indexes: &[i32], budget: &mut WorkBudget) -> Result<(), SchemaError> {
        if let AnyCodec::Protobuf(codec) = &self.0 { codec.check_fields(payload, indexes, budget) } else { Ok(()) }
    }

    /// Appends an example record in readable JSON, whose dates and times are `now_s` seconds after the epoch.
    pub fn example(
        &self,
        indexes: &[i32],
        now_s: i64,
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        each!(AnyCodec, &self.0, codec => codec.example(indexes, now_s, out, budget))
    }
}
