//! A schema of any format, and the codec of its records.

use std::sync::Arc;

use crate::avro::{AvroCodec, AvroSchema};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::json_schema::{JsonCodec, JsonSchema};
use crate::protobuf::{ProtobufCodec, ProtobufSchema};
use crate::terms::{ComparisonPolicy, Incompatibility, Referenced, SchemaError, SchemaType, Strictness};

/// A schema with all that it refers to. Cheap to clone.
#[derive(Clone)]
pub struct ParsedSchema(AnySchema);

#[derive(Clone)]
enum AnySchema {
    Avro(Arc<AvroSchema>),
    Json(Arc<JsonSchema>),
    Protobuf(Arc<ProtobufSchema>),
}

/// Translates between the JSON of the REST proxy and the payload of a record.
pub struct RecordCodec(AnyCodec);

enum AnyCodec {
    Avro(AvroCodec),
    Json(JsonCodec),
    Protobuf(ProtobufCodec),
}

/// The same expression for each format.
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
    /// Parses a text, which may begin with a byte order mark. Protobuf may also be a descriptor in base64.
    pub fn parse(
        schema_type: SchemaType,
        text: &str,
        references: &[Referenced<'_>],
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

    /// The text that the registry stores, normalised or not.
    pub fn print(&self, normalize: bool, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        each!(AnySchema, &self.0, schema => schema.print(normalize, budget))
    }

    /// The text for the parameter `format`; `None` if this type of schema does not know that one.
    pub fn formatted(&self, format: &str, budget: &mut WorkBudget) -> Result<Option<String>, SchemaError> {
        each!(AnySchema, &self.0, schema => schema.formatted(format, budget))
    }

    /// A text that is equal for two schemas of one type if a look-up takes them for the same, however they are spelt.
    pub fn identity(&self, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        each!(AnySchema, &self.0, schema => schema.identity(budget))
    }

    /// Why this schema cannot read what `writer` wrote; nothing if it can.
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

    /// The name that RecordNameStrategy takes: Avro's full name, the title of a JSON Schema, or the full name of the
    /// Protobuf message at `indexes`, where none stands for the first. It needs no large stack.
    pub fn record_name(&self, indexes: &[i32]) -> Option<String> {
        each!(AnySchema, &self.0, schema => schema.record_name(indexes))
    }

    /// True if the outermost record, object or first message has this field: for `validateFields`.
    pub fn has_field(&self, name: &str) -> bool {
        each!(AnySchema, &self.0, schema => schema.has_field(name))
    }

    /// The codec of this schema's records. A schema that can be registered may still be unfit for records.
    pub fn codec(&self, budget: &mut WorkBudget) -> Result<RecordCodec, SchemaError> {
        Ok(RecordCodec(match &self.0 {
            AnySchema::Avro(schema) => AnyCodec::Avro(AvroCodec::new(schema, budget)?),
            AnySchema::Json(schema) => AnyCodec::Json(JsonCodec::new(schema, budget)?),
            AnySchema::Protobuf(schema) => AnyCodec::Protobuf(ProtobufCodec::new(schema, budget)?),
        }))
    }
}

impl RecordCodec {
    /// Appends the payload for `value`, without id and message indexes. Protobuf takes the file's first message.
    pub fn encode(&self, value: &Json, out: &mut Vec<u8>, budget: &mut WorkBudget) -> Result<(), SchemaError> {
        each!(AnyCodec, &self.0, codec => codec.encode(value, out, budget))
    }

    /// Appends the JSON text of a payload. `indexes` name the Protobuf message; none stands for the first.
    pub fn decode(
        &self,
        payload: &[u8],
        indexes: &[i32],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        each!(AnyCodec, &self.0, codec => codec.decode(payload, indexes, out, budget))
    }
}
