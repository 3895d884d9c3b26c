//! Renders consumed records as JSON. Pure.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::format::EmbeddedFormat;
use ottla_client::ConsumedRecord;
use ottla_registry::{FoundSchema, Framed, SchemaRef, SchemaWorker};
use ottla_schemas::json::{Json, write_string};
use ottla_web::WebError;

pub(super) const PARTS: [&str; 2] = ["key", "value"];
/// No more records are added once the text reaches this size, because a few bytes of Avro can expand enormously.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// The schemas of some records, by [`schema_key`].
pub(super) type RecordSchemas = BTreeMap<(Option<i32>, [u8; 16]), FoundSchema>;

/// The JSON of the leading records of a list.
#[derive(Default)]
pub(super) struct RenderedRecords {
    /// For each record, a comma followed by a JSON object.
    pub text: String,
    pub count: usize,
    /// The error that prevented rendering the next record. `None` if a size or time limit did.
    pub failure: Option<WebError>,
}

/// Renders records in a format that has no schema.
pub(super) fn plain(records: &[ConsumedRecord], format: EmbeddedFormat) -> RenderedRecords {
    render(
        records,
        || false,
        |record, part, out| {
            match data(record, part) {
                None => out.push_str("null"),
                Some(data) if format == EmbeddedFormat::Binary => {
                    out.push('"');
                    STANDARD.encode_string(data, out);
                    out.push('"');
                }
                Some(data) => {
                    let text = str::from_utf8(data).map_err(|why| undecodable(record, part, why))?;
                    Json::parse(text).map_err(|why| undecodable(record, part, why))?.write(out);
                }
            }
            Ok(())
        },
    )
}

/// Renders records whose schemas are all in `schemas`.
pub(super) fn render_with_schemas(
    records: &[ConsumedRecord],
    schemas: &RecordSchemas,
    worker: &mut SchemaWorker,
    is_late: impl Fn() -> bool,
) -> RenderedRecords {
    render(records, is_late, |record, part, out| {
        let Some(framed) = framed(record, part)? else {
            out.push_str("null");
            return Ok(());
        };
        worker.decode(&schemas[&schema_key(&framed.schema)], &framed, out).map_err(|why| undecodable(record, part, why))
    })
}

/// Returns the key or value with its schema reference, which is in a header or in a prefix of the data. `None` for
/// null.
pub(super) fn framed<'a>(record: &'a ConsumedRecord, part: &str) -> Result<Option<Framed<'a>>, WebError> {
    let name: &[u8] = if part == "key" { b"__key_schema_id" } else { b"__value_schema_id" };
    let header = record.headers.iter().rfind(|header| header.key == name).and_then(|header| header.value.as_deref());
    data(record, part).map(|data| Framed::parse(data, header).map_err(|why| undecodable(record, part, why))).transpose()
}

pub(super) fn schema_key(schema: &SchemaRef) -> (Option<i32>, [u8; 16]) {
    match schema {
        SchemaRef::Id(id) => (Some(*id), [0; 16]),
        SchemaRef::Guid(guid) => (None, *guid),
    }
}

pub(super) fn undecodable(record: &ConsumedRecord, part: &str, why: impl fmt::Display) -> WebError {
    let place = format!("partition {} at offset {}", record.source, record.offset);
    WebError::new(
        40801,
        format!("Error deserializing the {part} for {place}: {why}. Seek past the record to continue."),
    )
}

fn data<'a>(record: &'a ConsumedRecord, part: &str) -> Option<&'a [u8]> {
    if part == "key" { record.key.as_deref() } else { record.value.as_deref() }
}

/// `write` appends the JSON of the key or of the value.
fn render(
    records: &[ConsumedRecord],
    is_late: impl Fn() -> bool,
    mut write: impl FnMut(&ConsumedRecord, &str, &mut String) -> Result<(), WebError>,
) -> RenderedRecords {
    let RenderedRecords { mut text, mut count, mut failure } = RenderedRecords::default();
    while count < records.len() && text.len() < TEXT_BYTES_MAX && (count == 0 || !is_late()) {
        let record = &records[count];
        let start = text.len();
        text.push_str(",{\"topic\":");
        write_string(&record.source.topic, &mut text);
        let written = PARTS.into_iter().try_for_each(|part| {
            _ = write!(text, ",\"{part}\":");
            write(record, part, &mut text)
        });
        if let Err(error) = written {
            text.truncate(start);
            failure = Some(error);
            break;
        }
        _ = write!(text, ",\"partition\":{},\"offset\":{}}}", record.source.partition, record.offset);
        count += 1;
    }
    RenderedRecords { text, count, failure }
}
