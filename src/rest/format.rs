//! How keys and values are embedded in the JSON of API v2, and the corresponding media types. Pure.

use ottla_schemas::SchemaType;

/// The media type of bodies without records.
pub(crate) const PLAIN: &str = "application/vnd.kafka.v2+json";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EmbeddedFormat {
    /// Any bytes, in base64.
    Binary,
    Json,
    /// JSON that is encoded with a schema from the registry.
    Schema(SchemaType),
}

impl EmbeddedFormat {
    pub const ALL: [EmbeddedFormat; 5] = [
        EmbeddedFormat::Binary,
        EmbeddedFormat::Json,
        EmbeddedFormat::Schema(SchemaType::Avro),
        EmbeddedFormat::Schema(SchemaType::Json),
        EmbeddedFormat::Schema(SchemaType::Protobuf),
    ];

    pub fn media_type(self) -> &'static str {
        match self {
            EmbeddedFormat::Binary => "application/vnd.kafka.binary.v2+json",
            EmbeddedFormat::Json => "application/vnd.kafka.json.v2+json",
            EmbeddedFormat::Schema(SchemaType::Avro) => "application/vnd.kafka.avro.v2+json",
            EmbeddedFormat::Schema(SchemaType::Json) => "application/vnd.kafka.jsonschema.v2+json",
            EmbeddedFormat::Schema(SchemaType::Protobuf) => "application/vnd.kafka.protobuf.v2+json",
        }
    }

    /// The value of a consumer's `format`.
    pub fn name(self) -> &'static str {
        self.media_type().trim_start_matches("application/vnd.kafka.").trim_end_matches(".v2+json")
    }
}
