//! Decodes Protobuf data without a schema ID as a message type that the user has chosen. Pure.
//!
//! Invariant: data that is clearly of another type is an error. Protobuf itself would show default values for it.

use ottla_schemas::json::Json;
use ottla_schemas::{
    JsonStyle, ParsedSchema, RecordCodec, ReferencedSchema, SchemaError, SchemaType, Strictness, WorkBudget,
};

/// One message type of a schema. Creating it needs a stack of [`ottla_schemas::STACK_BYTES`].
pub struct BareProtoDecoder {
    /// The full name of the message type.
    pub message: String,
    /// The full names of the schema's top-level message types.
    pub alternatives: Vec<String>,
    indexes: Vec<i32>,
    codec: RecordCodec,
}

/// True for data that may be Protobuf, and is unlikely to be text.
pub fn is_binary(data: &[u8]) -> bool {
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace() && *byte != 0x1b;
    // A message whose first field is a string begins with a line feed and the length of that string.
    let has_string = matches!(data, [b'\n', length, rest @ ..] if usize::from(*length) == rest.len());
    has_string || data.iter().take(256).any(is_control) || str::from_utf8(data).is_err()
}

impl BareProtoDecoder {
    /// Creates a decoder for `message`, or by default for the first message type in the schema.
    pub fn new(schema: &ParsedSchema, message: Option<&str>) -> Result<BareProtoDecoder, SchemaError> {
        let types = schema.message_types();
        let (_, first) = types.first().ok_or_else(|| SchemaError("it defines no Protobuf message type".into()))?;
        let indexes = message.map_or_else(|| Ok(first.clone()), |name| schema.message_named(name))?;
        Ok(BareProtoDecoder {
            message: schema.record_name(&indexes).unwrap_or_default(),
            alternatives: types.into_iter().filter(|(_, indexes)| indexes.len() == 1).map(|(name, _)| name).collect(),
            indexes,
            codec: schema.codec(&mut WorkBudget::new(WorkBudget::STEPS_DEFAULT))?,
        })
    }

    /// Creates a decoder from the text of a `.proto` file and the files that it imports.
    pub fn from_proto_file(
        text: &str,
        imports: &[ReferencedSchema<'_>],
        message: Option<&str>,
    ) -> Result<BareProtoDecoder, SchemaError> {
        let budget = &mut WorkBudget::new(WorkBudget::STEPS_DEFAULT);
        BareProtoDecoder::new(
            &ParsedSchema::parse(SchemaType::Protobuf, text, imports, Strictness::Stored, budget)?,
            message,
        )
    }

    /// Appends the JSON of `data`. The error is a sentence that names the message type.
    pub fn decode(
        &self,
        style: JsonStyle,
        data: &[u8],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let checked = self.codec.check_fields(data, &self.indexes, budget);
        let decoded = checked.and_then(|()| self.codec.decode_as(style, data, &self.indexes, out, budget));
        decoded.map_err(|why| SchemaError(format!("the data does not match message type {}: {why}", self.message)))
    }

    /// The bytes of a message that is given as JSON.
    pub fn encode(&self, json: &str) -> Result<Vec<u8>, SchemaError> {
        let mut data = Vec::new();
        let budget = &mut WorkBudget::new(WorkBudget::STEPS_DEFAULT);
        self.codec.encode_as(JsonStyle::Readable, &Json::parse(json)?, &self.indexes, &mut data, budget)?;
        Ok(data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"syntax = "proto3"; package shop;
        message Order { string id = 1; int32 count = 2; repeated int32 sizes = 3; } message Tick { int64 at = 1; }"#;

    fn decode(message: Option<&str>, data: &[u8]) -> Result<String, SchemaError> {
        let mut json = String::new();
        let decoder = BareProtoDecoder::from_proto_file(FILE, &[], message)?;
        decoder.decode(JsonStyle::Readable, data, &mut json, &mut WorkBudget::new(1000))?;
        Ok(json)
    }

    #[test]
    fn a_message_may_be_empty_packed_or_newer_than_its_schema() {
        assert_eq!(decode(Some("Tick"), b"").unwrap(), r#"{"at":0}"#);
        assert_eq!(decode(None, b"\n\x01a\x1a\x02\x01\x02\x48\x07").unwrap(), r#"{"id":"a","count":0,"sizes":[1,2]}"#);
    }

    #[test]
    fn data_of_another_type_is_not_shown_as_default_values() {
        for (message, data, expected) in [
            ("Tick", &b"\n\x01a"[..], "shop.Tick: field 1 (at) has a different type"),
            ("Order", b"hi", "none of its fields"),
            ("Order", br#"{"id":"a"}"#, "invalid Protobuf message"),
            ("Refund", b"", "the schema defines shop.Order, shop.Tick"),
        ] {
            let why = decode(Some(message), data).unwrap_err().0;
            assert!(why.contains(expected), "{why}");
        }
    }
}
