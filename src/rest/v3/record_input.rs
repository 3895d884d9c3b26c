//! One record as a request describes it, before any schema is looked up. Pure.

use base64::Engine;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;

use super::fields::ObjectFields;
use ottla_base::ids::{PartitionIndex, WallMillis};
use ottla_base::timestamps::parse_timestamp;
use ottla_records::Header;
use ottla_schemas::SchemaType;
use ottla_schemas::json::Json;
use ottla_web::WebError;

/// The fields of a batch entry. A record in a stream has the same fields except the first.
pub(super) const ENTRY_FIELDS: &[&str] = &["id", "partition_id", "headers", "key", "value", "timestamp"];
const PART_FIELDS: &[&str] =
    &["type", "subject", "subject_name_strategy", "schema_id", "schema_version", "schema", "data"];

/// A record that is well formed.
pub(super) struct RecordInput {
    pub partition: Option<PartitionIndex>,
    pub headers: Vec<Header>,
    pub timestamp_ms: Option<WallMillis>,
    /// The key and the value.
    pub parts: [Option<RecordPart>; 2],
}

/// A key or a value.
pub(super) struct RecordPart {
    /// `key` or `value`.
    pub name: &'static str,
    pub encoding: PartEncoding,
    pub data: Json,
}

/// How `data` is encoded to bytes.
pub(super) enum PartEncoding {
    Plain(PartType),
    BySchema(SchemaChoice),
}

/// The values of `type`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PartType {
    Binary,
    Json,
    String,
    Schema(SchemaType),
}

/// The schema that a key or a value requests.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SchemaChoice {
    pub subject: SubjectChoice,
    pub schema: SchemaSource,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum SubjectChoice {
    Named(String),
    /// The topic's name, with `-key` or `-value`.
    TopicName(&'static str),
    RecordName,
    TopicRecordName,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum SchemaSource {
    Id(i32),
    /// `None`: the latest.
    Version(Option<i32>),
    Text(SchemaType, String),
}

impl RecordInput {
    pub fn read(fields: &mut ObjectFields) -> Result<RecordInput, WebError> {
        let mut headers = Vec::new();
        for mut header in fields.objects("headers", &["name", "value"])?.unwrap_or_default() {
            let key = header.required("name", ObjectFields::text)?.into();
            headers.push(Header { key, value: header.read("value", "must be a base64 string", |it| base64(&it))? });
        }
        let rule = "must be an RFC 3339 timestamp between 1970 and 9999, such as 2026-02-05T19:14:42Z";
        let timestamp_ms = fields.read("timestamp", rule, |value| match value {
            Json::String(text) | Json::Number(text) => parse_timestamp(&text),
            _ => None,
        })?;
        let partition = fields.number("partition_id")?;
        let mut part = |name| fields.object(name, PART_FIELDS)?.map(|part| RecordPart::read(name, part)).transpose();
        Ok(RecordInput { partition, headers, timestamp_ms, parts: [part("key")?, part("value")?] })
    }
}

impl RecordPart {
    fn read(name: &'static str, mut fields: ObjectFields) -> Result<RecordPart, WebError> {
        let part_type = fields.choice("type", PartType::ALL, PartType::name)?;
        let data = fields.take("data").unwrap_or(Json::Null);
        let schema_type = match part_type {
            None => None,
            Some(PartType::Schema(schema_type)) => Some(schema_type),
            Some(plain) => {
                return match PART_FIELDS.iter().find(|other| fields.take(other).is_some()) {
                    Some(other) => {
                        Err(fields.invalid(other, format_args!("cannot be used with type={}", plain.name())))
                    }
                    None => Ok(RecordPart { name, encoding: PartEncoding::Plain(plain), data }),
                };
            }
        };
        let choice = SchemaChoice { subject: subject(name, &mut fields)?, schema: schema(schema_type, &mut fields)? };
        Ok(RecordPart { name, encoding: PartEncoding::BySchema(choice), data })
    }
}

impl PartType {
    const ALL: &[PartType] = &[
        PartType::Binary,
        PartType::Json,
        PartType::String,
        PartType::Schema(SchemaType::Avro),
        PartType::Schema(SchemaType::Json),
        PartType::Schema(SchemaType::Protobuf),
    ];

    pub fn name(self) -> &'static str {
        match self {
            PartType::Binary => "BINARY",
            PartType::Json => "JSON",
            PartType::String => "STRING",
            PartType::Schema(SchemaType::Json) => "JSONSCHEMA",
            PartType::Schema(other) => other.name(),
        }
    }
}

/// The bytes in a string of base64, with or without its padding.
pub(super) fn base64(value: &Json) -> Option<Bytes> {
    const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true);
    static ENGINE: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::STANDARD, LENIENT);
    ENGINE.decode(value.as_str()?).ok().map(Bytes::from)
}

fn subject(part: &'static str, fields: &mut ObjectFields) -> Result<SubjectChoice, WebError> {
    const STRATEGIES: &[&str] = &["TOPIC_NAME", "RECORD_NAME", "TOPIC_RECORD_NAME"];
    match (fields.text("subject")?, fields.choice("subject_name_strategy", STRATEGIES, |name| name)?) {
        (Some(_), Some(_)) => Err(fields.invalid("subject", "cannot be used with subject_name_strategy")),
        (Some(subject), None) => Ok(SubjectChoice::Named(subject)),
        (None, Some("RECORD_NAME")) => Ok(SubjectChoice::RecordName),
        (None, Some("TOPIC_RECORD_NAME")) => Ok(SubjectChoice::TopicRecordName),
        (None, _) => Ok(SubjectChoice::TopicName(part)),
    }
}

/// `type` and `schema` must be given together, because a registered schema already has a type.
fn schema(schema_type: Option<SchemaType>, fields: &mut ObjectFields) -> Result<SchemaSource, WebError> {
    let id = fields.number("schema_id")?;
    let version = fields.number("schema_version")?;
    match (schema_type, fields.long_text("schema")?, id, version) {
        (Some(schema_type), Some(text), None, None) => Ok(SchemaSource::Text(schema_type, text)),
        (None, None, Some(id), None) => Ok(SchemaSource::Id(id)),
        (None, None, None, version) => Ok(SchemaSource::Version(version.filter(|version| *version != -1))),
        (Some(_), None, _, _) => Err(fields.invalid(
            "type",
            "is only valid together with the schema field. Omit it to use a schema that is already registered",
        )),
        (None, Some(_), None, None) => Err(fields.invalid("schema", "requires type")),
        (_, _, Some(_), _) => Err(fields.invalid("schema_id", "cannot be used with schema_version or schema")),
        (_, Some(_), None, Some(_)) => Err(fields.invalid("schema_version", "cannot be used with schema")),
    }
}
