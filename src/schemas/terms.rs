//! What the three formats take and give.

use std::fmt;

/// The years 1 to 9999, in seconds since 1970: the times that have a text.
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

/// A schema that another one refers to, directly or not. In a list of them each name occurs once, and a schema comes
/// after those that it refers to, unless they form a cycle.
#[derive(Clone, Copy, Debug)]
pub struct Referenced<'a> {
    /// Avro's full name of a type, Protobuf's import path, or JSON Schema's `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

/// The JSON that stands for a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonStyle {
    /// That of Confluent's REST proxy and console tools: Avro's JSON encoding, or Protobuf's JSON mapping.
    Exact,
    /// For people: decimals, dates and times as they are written, unions without their type, and the field names of the
    /// schema. Input may omit fields that have a default.
    Readable,
}

/// How closely a schema is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strictness {
    /// A schema that is being registered.
    New,
    /// A schema that some registry has accepted: whatever can be understood is.
    Stored,
}

/// `compatibilityPolicy`; only JSON Schema knows the difference.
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
    /// A sentence with the path. It has [`Incompatibility::READER`] and [`Incompatibility::WRITER`] where "new" or
    /// "old" belongs, because only the caller knows the direction.
    pub description: String,
    /// Avro's `additionalInfo`.
    pub additional: Option<String>,
}

impl Incompatibility {
    /// Most findings of one comparison.
    pub const COUNT_MAX: usize = 100;
    pub const READER: &str = "\u{1}r";
    pub const WRITER: &str = "\u{1}w";

    /// The entry of `messages`.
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

/// Why a schema or a record is refused: a sentence that names the place and the cause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaError(pub String);

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
