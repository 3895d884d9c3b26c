//! Produces the records in a request body, in the format given by its `Content-Type`.
//!
//! Invariant: if any record in the body cannot be encoded, nothing is stored. Otherwise each record has its own
//! outcome.

use std::sync::Arc;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use serde::Serialize;

use super::call::{self, V2Call, V2Response};
use super::fields::BodyFields;
use crate::format::EmbeddedFormat;
use crate::producing::StoredRecord;
use crate::proxy::compute;
use ottla_base::ids::check_topic_name;
use ottla_client::OutgoingRecord;
use ottla_registry::{FoundSchema, SchemaSelector};
use ottla_schemas::SchemaType;
use ottla_schemas::json::Json;
use ottla_web::{WebError, json_cost};

/// Limits the record count, because a three-byte record takes hundreds of bytes in memory and in the response.
const RECORDS_MAX: usize = 100_000;
const BODY_FIELDS: &[&str] = &["records", "key_schema", "key_schema_id", "value_schema", "value_schema_id"];
/// With or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

#[derive(Serialize)]
struct V2Produced {
    offsets: Vec<V2Offset>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Default, Serialize)]
struct V2Offset {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u32>,
    error: Option<String>,
}

/// The schemas of the keys and of the values.
type SchemaPair = [Option<FoundSchema>; 2];

pub(super) async fn produce(mut call: V2Call) -> V2Response {
    let format = format_of(call.request.content_type())?;
    let partition = call.partition()?;
    let proxy = &call.proxy;
    let topic = &call.parameters[0];
    check_topic_name(topic).map_err(|why| WebError::new(40002, format!("Topic name is invalid: {why}")))?;
    call.request.body.require_write(&call.request.caller, topic);
    let body = call.request.body.whole(json_cost).await?;
    let bytes = body.len();
    let (records, schemas) = match format {
        EmbeddedFormat::Schema(schema_type) => {
            let body = compute(&call.request.caller, bytes, move || call::parse(&body).and_then(with_records)).await?;
            encode_by_schemas(&call, schema_type, body, partition).await?
        }
        _ => {
            let work = move || records_of(&call::parse(&body)?, partition, |record, name| plain(format, record, name));
            (compute(&call.request.caller, bytes, work).await?, [None, None])
        }
    };
    let count = records.len();
    let outcomes = match proxy.producers.produce(&call.request.caller, topic, records).await {
        Err(denied) if denied.status == 403 => vec![Err(denied); count],
        outcomes => outcomes?,
    };
    let errors = || outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    if partition.is_some()
        && errors().filter(|error| error.code == 40402).count() == count
        && let Some(unknown) = errors().next()
    {
        return Err(unknown.clone());
    }
    let status = if errors().any(|error| error.status == 403) { 403 } else { 200 };
    let [key_schema_id, value_schema_id] = schemas.map(|schema| Some(schema?.id));
    let offsets = outcomes.into_iter().map(offset_of).collect();
    Ok(call.json(&V2Produced { offsets, key_schema_id, value_schema_id })?.with_status(status))
}

fn format_of(content_type: Option<String>) -> Result<EmbeddedFormat, WebError> {
    let Some(sent) = content_type else { return Ok(EmbeddedFormat::Binary) };
    EmbeddedFormat::ALL.into_iter().find(|format| format.media_type() == sent).ok_or_else(|| {
        let known = EmbeddedFormat::ALL.map(EmbeddedFormat::media_type).join(", ");
        WebError::new(415, format!("HTTP 415 Unsupported Media Type: Content-Type must be one of {known}"))
    })
}

/// Parses the records of a body. `encode` is called for each record with the name `key`, and then with `value`.
fn records_of(
    body: &Json,
    partition: Option<i32>,
    mut encode: impl FnMut(&BodyFields<'_>, &'static str) -> Result<Option<Bytes>, WebError>,
) -> Result<Vec<OutgoingRecord>, WebError> {
    let fields = BodyFields::of(body, BODY_FIELDS)?;
    match fields.list("records")?.map_or(0, <[Json]>::len) {
        0 => return Err(fields.wrong("records", "not be empty")),
        1..=RECORDS_MAX => {}
        _ => return Err(WebError::new(413, format!("records must not have more than {RECORDS_MAX} entries"))),
    }
    let records = fields.objects("records", &["key", "value", "partition"])?.unwrap_or_default();
    let records = records.iter().map(|record| {
        let partition = record.number("partition")?.or(partition);
        Ok(OutgoingRecord {
            partition,
            key: encode(record, "key")?,
            value: encode(record, "value")?,
            ..Default::default()
        })
    });
    records.collect()
}

/// Returns the body if its records are well formed, so that a request rejected for malformed records registers no
/// schema.
fn with_records(body: Json) -> Result<Json, WebError> {
    records_of(&body, None, |_, _| Ok(None)).map(|_| body)
}

/// Encodes a key or a value in a format that has no schema.
fn plain(format: EmbeddedFormat, record: &BodyFields<'_>, name: &'static str) -> Result<Option<Bytes>, WebError> {
    let Some(data) = record.get(name) else { return Ok(None) };
    if format == EmbeddedFormat::Json {
        let mut text = String::new();
        data.write(&mut text);
        return Ok(Some(text.into()));
    }
    let decoded = data.as_str().and_then(|text| BASE64.decode(text).ok());
    let wrong = || WebError::new(400, format!("Bad Request: {} is not a valid base64 string.", record.path(name)));
    decoded.map(|bytes| Some(bytes.into())).ok_or_else(wrong)
}

async fn encode_by_schemas(
    call: &V2Call,
    schema_type: SchemaType,
    body: Json,
    partition: Option<i32>,
) -> Result<(Vec<OutgoingRecord>, SchemaPair), WebError> {
    let fields = BodyFields::of(&body, BODY_FIELDS)?;
    let key = schema_of(call, schema_type, &fields, "key").await?;
    let schemas = Arc::new([key, schema_of(call, schema_type, &fields, "value").await?]);
    let shared = Arc::clone(&schemas);
    let registry = call.proxy.registry.on_behalf_of(&call.request.caller);
    let records = registry.work(move |worker| {
        records_of(&body, partition, |record, name| {
            let data = record.get(name);
            let is_key = name == "key";
            let Some(schema) = &shared[usize::from(!is_key)] else {
                let message = || format!("Request includes {name}s but does not include {name} schema");
                return data.map_or(Ok(None), |_| Err(WebError::new(if is_key { 42201 } else { 42202 }, message())));
            };
            let encoded = worker.encode(schema, data.unwrap_or(&Json::Null)).map_err(|why| {
                let hint = if data.is_none() { "; to produce null, omit the schema" } else { "" };
                WebError::new(400, format!("Bad Request: {} does not match its schema: {why}{hint}", record.path(name)))
            })?;
            Ok(data.map(|_| encoded.into()))
        })
    });
    Ok((records.await?, SchemaPair::clone(&schemas)))
}

/// Resolves the schema that a body specifies for its keys or values. A schema that is sent as text is registered.
async fn schema_of(
    call: &V2Call,
    schema_type: SchemaType,
    fields: &BodyFields<'_>,
    part: &str,
) -> Result<Option<FoundSchema>, WebError> {
    let subject = &format!("{}-{part}", call.parameters[0]);
    let id_field = format!("{part}_schema_id");
    let text_field = format!("{part}_schema");
    let (field, wanted) = match (fields.number(&id_field)?, fields.text(&text_field)?) {
        (Some(id), _) => (&id_field, SchemaSelector::Id { id, subject }),
        (None, Some(text)) => (&text_field, SchemaSelector::Text { subject, schema_type, text }),
        (None, None) => return Ok(None),
    };
    let unusable = |why: &str| WebError::new(42207, format!("Error serializing message. {field}: {why}"));
    let found = call.proxy.registry.find(&call.request.caller, wanted).await.map_err(|error| match error.status {
        _ if error.code == 42201 => WebError::new(42205, format!("Invalid schema: {field}: {}", error.message)),
        404 | 409 | 422 => unusable(&error.to_string()),
        _ => error,
    })?;
    if found.schema_type != schema_type {
        return Err(unusable(&format!(
            "the schema type is {}, but the request's Content-Type requires {}",
            found.schema_type.name(),
            schema_type.name()
        )));
    }
    Ok(Some(found))
}

/// Version 2 distinguishes three errors for a record: denied, retriable, and all others.
fn offset_of(outcome: Result<StoredRecord, WebError>) -> V2Offset {
    match outcome {
        Ok(stored) => {
            V2Offset { partition: Some(stored.partition), offset: Some(stored.offset), ..V2Offset::default() }
        }
        Err(error) => {
            let code = match error.code {
                40301 => 40301,
                40403 | 42901 | 50003 | 50302 => 50003,
                _ => 50002,
            };
            V2Offset { error_code: Some(code), error: Some(error.message), ..V2Offset::default() }
        }
    }
}
