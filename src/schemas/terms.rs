//! The input and output types shared by the three schema formats.

use std::fmt;

/// The years 1 to 9999, in seconds since 1970: the range of timestamps that have a text form.
pub(crate) const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// The format of a schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl SchemaType {
    pub const ALL: [SchemaType; 3] = [SchemaType::Json, SchemaType::Protobuf, SchemaType::Avro];

    /// The value of `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSON",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }

    /// The type with exactly this name.
    pub fn named(name: &str) -> Option<SchemaType> {
        SchemaType::ALL.into_iter().find(|one| one.name() == name)
    }
}

/// A schema that another one references, directly or indirectly. In a list of these, each name occurs once, and a
/// schema comes after those that it references, unless they form a cycle.
#[derive(Clone, Copy, Debug)]
pub struct ReferencedSchema<'a> {
    /// Avro's full name of a type, Protobuf's import path, or JSON Schema's `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

/// The JSON representation of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonStyle {
    /// The format of Confluent's REST proxy and console tools: Avro's JSON encoding, or Protobuf's JSON mapping.
    Exact,
    /// A human-readable format: decimals, dates and times in their usual notation, union values without their type, and
    /// the schema's field names. Input may omit fields that have a default.
    Readable,
}

/// How strictly a schema is validated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strictness {
    /// A schema that is being registered.
    New,
    /// A schema that some registry has already accepted. Anything that can be understood is accepted.
    Stored,
}

/// The `compatibilityPolicy` setting. It affects only JSON Schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum ComparisonPolicy {
    #[default]
    Strict,
    Lenient,
}

/// One reason why a reader cannot read what a writer wrote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Incompatibility {
    /// Confluent's `errorType`, such as `TYPE_MISMATCH`.
    pub error_type: &'static str,
    /// A sentence that includes the path. It contains the placeholders [`Incompatibility::READER`] and
    /// [`Incompatibility::WRITER`] instead of "new" or "old", because only the caller knows the direction.
    pub description: String,
    /// Avro's `additionalInfo`.
    pub additional: Option<String>,
}

impl Incompatibility {
    /// The maximum number of incompatibilities reported for one comparison.
    pub const COUNT_MAX: usize = 100;
    pub const READER: &str = "\u{1}r";
    pub const WRITER: &str = "\u{1}w";

    /// Formats this incompatibility as an entry of `messages`.
    pub fn message(&self, is_reader_new: bool) -> String {
        let (reader, writer) = if is_reader_new { ("new", "old") } else { ("old", "new") };
        let description = self.description.replace(Self::READER, reader).replace(Self::WRITER, writer);
        let error_type = self.error_type;
        match &self.additional {
            Some(more) => format!("{{errorType:'{error_type}', description:'{description}', additionalInfo:'{more}'}}"),
            None => format!("{{errorType:\"{error_type}\", description:\"{description}\"}}"),
        }
    }
}

/// Why a schema or a record is rejected: a sentence that gives the location and the cause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaError(pub String);

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
