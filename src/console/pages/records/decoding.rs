//! Decodes keys and values with the selected decoders, using only the schemas that the caller may read.
//!
//! Invariant: data that cannot be decoded is returned unchanged, together with the reason.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::formats::PartFormat;
use super::schema_choice::decoder_of;
use crate::kit::{Link, PageContext, PageFailure};
use ottla_records::Record;
use ottla_registry::{FoundSchema, Framed, RegistrySnapshot, SchemaRef, SchemaWorker};
use ottla_schemas::{JsonStyle, SchemaType, WorkBudget};
use ottla_tools::records::{BareProtoDecoder, KeyOrValue};
use ottla_web::WebError;

/// After this time, records are shown without their schemas instead of delaying the page.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(2);
const KNOWN_MAX: usize = 1000;

type SchemaLookup = Result<Arc<FoundSchema>, WebError>;

/// Decodes the records of one topic.
pub(super) struct PartDecoder {
    /// The formats of the key and the value.
    pub formats: [PartFormat; 2],
    /// For each part whose format is `Protobuf`: its decoder, or the reason that none is available.
    pub proto_decoders: [Option<Result<BareProtoDecoder, String>>; 2],
    text_bytes_max: usize,
    topic: String,
    /// `None` in a cluster without schemas.
    schemas: Result<Option<RegistrySnapshot>, String>,
    known: Mutex<BTreeMap<(KeyOrValue, SchemaRef), SchemaLookup>>,
}

/// The result of decoding a non-null key or value.
pub(super) struct DecodedPart {
    /// The decoded text, or else the stored bytes.
    pub bytes: Bytes,
    /// The decoder that produced the text; `Auto` for stored bytes.
    pub format: PartFormat,
    pub schema: Option<Arc<FoundSchema>>,
    /// The full name of its Protobuf message type.
    pub message: Option<String>,
    /// Why it could not be decoded.
    pub failure: Option<String>,
}

/// A key or a value as it is stored.
pub(super) fn stored_part(record: &Record, part: KeyOrValue) -> Option<&Bytes> {
    if part == KeyOrValue::Key { record.key.as_ref() } else { record.value.as_ref() }
}

pub(in crate::pages) fn subject_link(visit: &PageContext, subject: &str) -> Link {
    visit.link(&["schemas", "subject"]).with("name", subject)
}

/// The display name of a schema type.
pub(in crate::pages) fn type_name(in_api: &str) -> &str {
    match in_api {
        "AVRO" => "Avro",
        "PROTOBUF" => "Protobuf",
        "JSON" => "JSON Schema",
        other => other,
    }
}

impl DecodedPart {
    fn stored(bytes: &Bytes, failure: Option<String>) -> DecodedPart {
        DecodedPart { bytes: bytes.clone(), format: PartFormat::Auto, schema: None, message: None, failure }
    }
}

impl PartDecoder {
    /// Creates a decoder that knows the schemas of all records stored before this call.
    pub(super) async fn new(visit: &PageContext, topic: &str) -> Result<PartDecoder, PageFailure> {
        let formats = PartFormat::parse(|name| visit.text(name)).map_err(PageFailure::invalid)?;
        let registry = visit.registry();
        let schemas = match visit.state.env.timeout(REGISTRY_TIMEOUT, registry.snapshot(&visit.caller)).await {
            Some(taken) => taken.map_err(|why| why.message),
            None => {
                Err("the schema registry is still loading, or the topic that stores the schemas is unavailable".into())
            }
        };
        let mut proto_decoders = [None, None];
        for part in KeyOrValue::BOTH.into_iter().filter(|part| formats[*part as usize] == PartFormat::Protobuf) {
            proto_decoders[part as usize] = Some(Box::pin(decoder_of(visit, part)).await);
        }
        let text_bytes_max = visit.record_bytes_max();
        Ok(PartDecoder {
            formats,
            proto_decoders,
            text_bytes_max,
            topic: topic.to_owned(),
            schemas,
            known: Mutex::default(),
        })
    }

    /// Decodes the record's key or value. Returns `None` if it is null.
    pub(super) fn decode(&self, record: &Record, part: KeyOrValue, worker: &mut SchemaWorker) -> Option<DecodedPart> {
        self.decode_as(JsonStyle::Readable, record, part, worker)
    }

    pub(super) fn decode_as(
        &self,
        style: JsonStyle,
        record: &Record,
        part: KeyOrValue,
        worker: &mut SchemaWorker,
    ) -> Option<DecodedPart> {
        let stored = stored_part(record, part)?;
        let format = self.formats[part as usize];
        if !matches!(format, PartFormat::Auto | PartFormat::Schema | PartFormat::Protobuf) {
            return Some(match format.text(stored) {
                Ok(bytes) => DecodedPart { bytes, format, schema: None, message: None, failure: None },
                Err(why) => DecodedPart::stored(stored, Some(why)),
            });
        }
        let mut decoded = self.detect(style, record, part, worker)?;
        if format == PartFormat::Schema && decoded.schema.is_none() {
            decoded.failure.get_or_insert_with(|| "the data does not carry the ID of a registered schema".into());
        }
        match &self.proto_decoders[part as usize] {
            Some(decoder) if decoded.schema.is_none() && decoded.failure.is_none() => {
                let decoder = decoder.as_ref().map_err(String::clone);
                let read = decoder.and_then(|decoder| self.decode_protobuf(style, decoder, stored));
                Some(read.unwrap_or_else(|why| DecodedPart::stored(stored, Some(why))))
            }
            _ => Some(decoded),
        }
    }

    fn decode_protobuf(
        &self,
        style: JsonStyle,
        decoder: &BareProtoDecoder,
        data: &[u8],
    ) -> Result<DecodedPart, String> {
        let mut json = String::new();
        let mut budget = WorkBudget::new(WorkBudget::STEPS_DEFAULT);
        budget.limit_text(self.text_bytes_max);
        decoder.decode(style, data, &mut json, &mut budget).map_err(|why| format!("{:.500}", why.0))?;
        let message = Some(decoder.message.clone());
        Ok(DecodedPart { bytes: json.into(), format: PartFormat::Protobuf, schema: None, message, failure: None })
    }

    /// Decodes with the schema that the data references, regardless of the selected decoder.
    pub(super) fn detect(
        &self,
        style: JsonStyle,
        record: &Record,
        part: KeyOrValue,
        worker: &mut SchemaWorker,
    ) -> Option<DecodedPart> {
        let stored = stored_part(record, part)?;
        let plain = |failure| Some(DecodedPart::stored(stored, failure));
        let Some(framed) = part.framed(stored, &record.headers) else { return plain(None) };
        let is_meant = framed.is_unambiguous();
        let schema = match &self.schemas {
            Ok(Some(schemas)) => self.find(schemas, part, framed.schema),
            Ok(None) => return plain(None),
            Err(why) => return plain(is_meant.then(|| why.clone())),
        };
        let mut json = String::new();
        match schema.map(|schema| (worker.decode_as(style, &schema, &framed, &mut json), schema)) {
            // A 64-bit number can look like the ID of another topic's schema.
            Ok((decoded, schema))
                if !is_meant
                    && schema.subject != part.subject(&self.topic)
                    && (decoded.is_err() || has_unread_bytes(stored, &schema, worker)) =>
            {
                plain(None)
            }
            Ok((Ok(indexes), schema)) => {
                let parsed = (schema.schema_type == SchemaType::Protobuf).then(|| worker.parsed(&schema).ok());
                let message = parsed.flatten().and_then(|parsed| parsed.record_name(&indexes));
                let format = PartFormat::Schema;
                Some(DecodedPart { bytes: json.into(), format, schema: Some(schema), message, failure: None })
            }
            Ok((Err(why), schema)) => {
                plain(Some(format!("the data does not match schema {}: {:.500}", schema.id, why.0)))
            }
            Err(why) => plain((is_meant || why.status != 404).then_some(why.message)),
        }
    }

    fn find(&self, schemas: &RegistrySnapshot, part: KeyOrValue, named: SchemaRef) -> SchemaLookup {
        let mut known = self.known.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        let look_up = || schemas.schema(named, &part.subject(&self.topic)).map(Arc::new);
        known.entry((part, named)).or_insert_with(look_up).clone()
    }
}

/// True if the data is still a valid Avro value without its last byte. A reader ignores trailing bytes after a value.
fn has_unread_bytes(stored: &[u8], schema: &FoundSchema, worker: &mut SchemaWorker) -> bool {
    let shorter = stored.split_last().and_then(|(_, rest)| Framed::parse(rest, None).ok());
    schema.schema_type == SchemaType::Avro
        && shorter.is_some_and(|framed| worker.decode(schema, &framed, &mut String::new()).is_ok())
}
