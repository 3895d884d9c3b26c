//! Stores the records of a batch, or of one window of a stream: looks up their schemas, encodes them, and produces
//! them.
//!
//! Invariants: every record gets its own outcome, in order. A schema is looked up once for all of these records, and
//! again for the next window, so a stream picks up new versions and ACL changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;

use super::call::bad_request;
use super::record_input::{
    PartEncoding, PartType, RecordInput, RecordPart, SchemaChoice, SchemaSource, SubjectChoice, base64,
};
use crate::producing::StoredRecord;
use crate::proxy::{RestProxy, compute};
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_base::timestamps::timestamp_text;
use ottla_client::OutgoingRecord;
use ottla_registry::{FoundSchema, SchemaSelector, SchemaWorker};
use ottla_schemas::json::Json;
use ottla_web::{Caller, WebError};

/// The maximum length of a schema error message, which may be repeated for every record of a window.
const MESSAGE_CHARS_MAX: usize = 1000;

/// A topic, and who writes to it.
pub(super) struct ProduceTarget {
    pub proxy: Arc<RestProxy>,
    pub caller: Caller,
    pub topic: String,
}

/// The response entry for a stored record.
#[derive(Serialize)]
pub(super) struct RecordReceipt<'a> {
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: PartitionIndex,
    offset: Offset,
    timestamp: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<PartReceipt>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<PartReceipt>,
}

#[derive(Serialize)]
struct PartReceipt {
    #[serde(rename = "type")]
    part_type: &'static str,
    #[serde(flatten)]
    schema: Option<SchemaReceipt>,
    /// -1 for null.
    size: i64,
}

#[derive(Serialize)]
struct SchemaReceipt {
    subject: String,
    schema_id: i32,
    schema_version: i32,
}

type ChosenSchemas = BTreeMap<SchemaChoice, Result<FoundSchema, WebError>>;
type EncodedRecord = (OutgoingRecord, [Option<PartReceipt>; 2]);

impl ProduceTarget {
    /// Stores the records and returns the outcome of each. An input that is already an error keeps that error. `bytes`
    /// is the size of the records' text.
    pub async fn store(
        &self,
        inputs: Vec<Result<RecordInput, WebError>>,
        bytes: usize,
    ) -> Vec<Result<RecordReceipt<'_>, WebError>> {
        let schemas = self.choose_schemas(&inputs).await;
        let registry = self.proxy.registry.on_behalf_of(&self.caller);
        let encoded = match schemas.is_empty() {
            true => compute(&self.caller, bytes, move || encode_all(inputs, &schemas, None)).await,
            false => registry.work(move |worker| encode_all(inputs, &schemas, Some(worker))).await,
        };
        let mut records = Vec::new();
        let mut outcomes = Vec::new();
        for outcome in encoded {
            outcomes.push(outcome.map(|(record, parts)| {
                records.push(record);
                parts
            }));
        }
        let count = records.len();
        let stored = match count {
            0 => Ok(Vec::new()),
            _ => self.proxy.producers.produce(&self.caller, &self.topic, records).await,
        };
        let mut stored = stored.unwrap_or_else(|error| vec![Err(error); count]).into_iter();
        let receipt = |parts: Result<_, WebError>| {
            let parts = parts.map_err(record_error)?;
            Ok(self.receipt(stored.next().expect("every record has an outcome")?, parts))
        };
        outcomes.into_iter().map(receipt).collect()
    }

    /// Looks up the schemas in record order, which determines the versions of newly registered schemas.
    async fn choose_schemas(&self, inputs: &[Result<RecordInput, WebError>]) -> ChosenSchemas {
        let mut schemas = ChosenSchemas::new();
        for input in inputs {
            let Ok(RecordInput { parts, .. }) = input else { continue };
            for part in parts {
                if let Some(RecordPart { encoding: PartEncoding::BySchema(choice), .. }) = part
                    && !schemas.contains_key(choice)
                {
                    let found = self.find_schema(choice).await.map_err(|error| schema_error(choice, error));
                    schemas.insert(choice.clone(), found);
                }
            }
        }
        schemas
    }

    async fn find_schema(&self, choice: &SchemaChoice) -> Result<FoundSchema, WebError> {
        let registry = &self.proxy.registry;
        let caller = &self.caller;
        let topic = &self.topic;
        let subject = &match &choice.subject {
            SubjectChoice::Named(subject) => subject.clone(),
            SubjectChoice::TopicName(part) => format!("{topic}-{part}"),
            SubjectChoice::RecordName => self.record_name(&choice.schema).await?,
            SubjectChoice::TopicRecordName => format!("{topic}-{}", self.record_name(&choice.schema).await?),
        };
        match &choice.schema {
            SchemaSource::Id(id) => registry.version_in(caller, subject, *id).await,
            SchemaSource::Version(version) => {
                registry.find(caller, SchemaSelector::Version { subject, version: *version }).await
            }
            SchemaSource::Text(schema_type, text) => {
                registry.find(caller, SchemaSelector::Text { subject, schema_type: *schema_type, text }).await
            }
        }
    }

    async fn record_name(&self, schema: &SchemaSource) -> Result<String, WebError> {
        let registry = self.proxy.registry.on_behalf_of(&self.caller);
        let name = match schema {
            SchemaSource::Id(id) => {
                let found = registry.find(&self.caller, SchemaSelector::Id { id: *id, subject: "" }).await?;
                registry.record_name_of(&found).await?
            }
            SchemaSource::Text(schema_type, text) => registry.record_name(&self.caller, *schema_type, text).await?,
            SchemaSource::Version(_) => return Err(bad_request("subject_name_strategy requires schema_id or schema")),
        };
        name.ok_or_else(|| bad_request("subject_name_strategy requires a named schema"))
    }

    fn receipt(&self, stored: StoredRecord, [key, value]: [Option<PartReceipt>; 2]) -> RecordReceipt<'_> {
        let cluster_id = &self.proxy.cluster_id;
        let topic_name = &self.topic;
        let timestamp = timestamp_text(stored.timestamp_ms);
        RecordReceipt {
            cluster_id,
            topic_name,
            partition_id: stored.partition,
            offset: stored.offset,
            timestamp,
            key,
            value,
        }
    }
}

/// Encodes all records. `worker` must be set if `schemas` is not empty.
fn encode_all(
    inputs: Vec<Result<RecordInput, WebError>>,
    schemas: &ChosenSchemas,
    mut worker: Option<&mut SchemaWorker>,
) -> Vec<Result<EncodedRecord, WebError>> {
    let mut encode = |part: Option<RecordPart>| -> Result<_, WebError> {
        let Some(part) = part else { return Ok((None, None)) };
        let (bytes, receipt) = encode_part(part, schemas, worker.as_deref_mut())?;
        Ok((bytes, Some(receipt)))
    };
    let record = |input: Result<RecordInput, WebError>| {
        let RecordInput { partition, headers, timestamp_ms, parts: [key, value] } = input?;
        let (key, of_key) = encode(key)?;
        let (value, of_value) = encode(value)?;
        Ok((OutgoingRecord { partition, key, value, headers, timestamp_ms }, [of_key, of_value]))
    };
    inputs.into_iter().map(record).collect()
}

fn encode_part(
    RecordPart { name, encoding, data }: RecordPart,
    schemas: &ChosenSchemas,
    worker: Option<&mut SchemaWorker>,
) -> Result<(Option<Bytes>, PartReceipt), WebError> {
    let (bytes, part_type, schema) = match encoding {
        PartEncoding::Plain(part_type) => (plain_bytes(name, part_type, data)?, part_type, None),
        PartEncoding::BySchema(choice) => {
            let of_part = |error: &WebError| WebError { message: format!("{} ({name})", error.message), ..*error };
            let found = schemas[&choice].as_ref().map_err(of_part)?;
            let bytes = worker.expect("a schema has a worker").encode(found, &data);
            let bytes =
                bytes.map_err(|why| bad_request(format_args!("{name}.data does not match its schema: {why}")))?;
            let schema =
                SchemaReceipt { subject: found.subject.clone(), schema_id: found.id, schema_version: found.version };
            // Null must match the schema, but is still stored as null so that it can be a tombstone.
            ((data != Json::Null).then(|| bytes.into()), PartType::Schema(found.schema_type), Some(schema))
        }
    };
    let size = bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
    Ok((bytes, PartReceipt { part_type: part_type.name(), schema, size }))
}

fn plain_bytes(name: &str, part_type: PartType, data: Json) -> Result<Option<Bytes>, WebError> {
    let refused = |wanted| bad_request(format_args!("{name}.data is not {wanted}."));
    match (part_type, data) {
        (_, Json::Null) => Ok(None),
        (PartType::Binary, data) => base64(&data).map(Some).ok_or_else(|| refused("a base64 string")),
        (PartType::String, Json::String(text)) => Ok(Some(text.into())),
        (PartType::String, _) => Err(refused("a string")),
        (_, data) => Ok(Some(data.to_string().into())),
    }
}

/// The registry's error with the code that Confluent's proxy gives it.
fn schema_error(choice: &SchemaChoice, error: WebError) -> WebError {
    let why = format!("{:.MESSAGE_CHARS_MAX$}", error.message);
    match (&choice.schema, error.status) {
        (_, 400 | 403 | 429 | 500..) => WebError { message: why, ..error },
        (SchemaSource::Version(Some(_)), _) => bad_request(format_args!("schema_version does not exist: {why}")),
        (SchemaSource::Text(..), _) if error.code == 42201 => WebError::new(42205, format!("Invalid schema: {why}")),
        _ => WebError::new(42207, format!("Error serializing message. {why}")),
    }
}

/// In the error for a single record, Confluent's proxy moves the codes of status 422 into the message.
fn record_error(error: WebError) -> WebError {
    match error.status {
        422 => WebError::new(422, format!("Error: {} : {}", error.code, error.message)),
        _ => error,
    }
}
