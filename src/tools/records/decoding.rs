//! Deserializes and filters consumed records before they are printed.
//!
//! Invariants: data that cannot be deserialized is left unchanged, with the reason attached. An unavailable registry
//! ends the run instead, because no record could be deserialized or matched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::filter::{KeyOrValue, RecordCondition, field_path};
use super::json_text::any_at;
use super::proto_decoder::{BareProtoDecoder, is_binary};
use super::record::StoredRecordRef;
use super::schema_loader::{LoadedSchema, STEPS_MAX, SchemaLoadFailure, SchemaLoader};
use ottla_base::env::Env;
use ottla_base::phrases::counted;
use ottla_schemas::{Framed, JsonStyle, SchemaRef, SchemaType, WorkBudget};

/// The limits on cached schemas and on distinct warnings.
const CACHED_SCHEMAS_MAX: usize = 1000;
const WARNINGS_MAX: usize = 10;
/// Each 64-bit number may look like a different schema ID. After this many wrong guesses, such data is left undecoded.
const FALSE_IDS_MAX: usize = 20;
/// A field that is missing from this many records, and was never seen, is reported without waiting for the end.
const FIELD_MISSES_MAX: usize = 10_000;

type SchemaOutcome = Result<Arc<LoadedSchema>, SchemaLoadFailure>;
type SchemaQuery = (SchemaRef, String, oneshot::Sender<SchemaOutcome>);

/// Deserializes and filters records. Its methods block while a schema is being loaded.
pub struct RecordView {
    /// Whether the key and the value are printed deserialized. A condition deserializes what it needs regardless.
    pub decodes: [bool; 2],
    pub style: JsonStyle,
    /// For keys and values without a schema ID.
    pub proto_decoders: [Option<BareProtoDecoder>; 2],
    /// A record must match all of these conditions.
    conditions: Vec<RecordCondition>,
    /// For each condition, the number of records that lacked its field; `None` once the field was seen or reported.
    field_misses: Vec<Option<usize>>,
    unseen_columns: Vec<UnseenColumn>,
    /// The conditions for which a type mismatch has already been reported.
    mismatched: BTreeSet<usize>,
    pub(super) parts: [ViewedPart; 2],
    has_registry: bool,
    queries: mpsc::Sender<SchemaQuery>,
    known: BTreeMap<(KeyOrValue, SchemaRef), SchemaOutcome>,
    false_id_counts: [usize; 2],
    warn: fn(&str),
    /// The parts and schemas already warned about. `None` stands for data without a schema ID.
    warned: BTreeSet<(KeyOrValue, Option<SchemaRef>)>,
}

/// A field of the value that is printed as a column, and that no accepted record has had.
struct UnseenColumn {
    name: String,
    path: Vec<String>,
    misses: usize,
}

/// A key or a value as it is written into the JSON line of a deserialized record.
pub enum DecodedField<'a> {
    /// Null, or data without a schema.
    Plain(Option<&'a [u8]>),
    /// A string, even if it holds JSON.
    Text(&'a str),
    /// Compact JSON, with its schema and its Protobuf message type if it has them.
    Json { json: &'a str, schema: Option<SchemaRef>, message: Option<String> },
    /// Data that could not be deserialized, and the reason.
    Failed(Option<&'a [u8]>, &'a str),
}

/// The key or the value of the current record.
#[derive(Default)]
pub(super) struct ViewedPart {
    pub state: DecodingState,
    /// Valid if the state is `Decoded`.
    pub json: String,
}

#[derive(Default)]
pub(super) enum DecodingState {
    #[default]
    Unread,
    /// The data is null, or has no schema ID.
    Plain,
    /// Decoded with this schema and these Protobuf message indexes.
    Decoded(Arc<LoadedSchema>, Vec<i32>),
    /// Decoded as the Protobuf message type that the user selected.
    DecodedWithoutId,
    Failed(String),
}

impl RecordView {
    /// Creates a view that accepts every record and prints it unchanged. `warn` is called once for each schema whose
    /// records fail to decode.
    pub fn new(env: &Env, schemas: SchemaLoader, warn: fn(&str)) -> RecordView {
        let (queries, mut requested) = mpsc::channel::<SchemaQuery>(1);
        let has_registry = schemas.0.is_ok();
        env.spawn(async move {
            while let Some((id, subject, response)) = requested.recv().await {
                _ = response.send(schemas.named(id, &subject).await);
            }
        });
        RecordView {
            decodes: [false; 2],
            style: JsonStyle::Readable,
            proto_decoders: [None, None],
            mismatched: BTreeSet::new(),
            conditions: Vec::new(),
            field_misses: Vec::new(),
            unseen_columns: Vec::new(),
            parts: Default::default(),
            has_registry,
            queries,
            known: BTreeMap::new(),
            false_id_counts: [0; 2],
            warn,
            warned: BTreeSet::new(),
        }
    }

    /// From now on, only records that match all `conditions` are accepted.
    pub fn filter_by(&mut self, conditions: &[RecordCondition]) {
        self.conditions = conditions.to_vec();
        self.field_misses = conditions.iter().map(|condition| condition.field_name().map(|_| 0)).collect();
    }

    /// From now on, these fields of the value are reported if no accepted record has them.
    pub fn expect_columns(&mut self, names: &[String]) {
        let column = |name: &String| Some(UnseenColumn { name: name.clone(), path: field_path(name)?, misses: 0 });
        self.unseen_columns = names.iter().filter_map(column).collect();
    }

    /// Warns once about each field that no record has had, after `records_min` records. Its name may be misspelled.
    pub(super) fn warn_of_missing_fields(&mut self, records_min: usize) {
        for (condition, misses) in self.conditions.iter().zip(&mut self.field_misses) {
            if let Some(count) = misses.take_if(|count| *count >= records_min) {
                let field = condition.field_name().unwrap_or_default();
                let records = counted(count, "record");
                (self.warn)(&format!("--where: no record has {field} (checked {records}). Check the spelling"));
            }
        }
        for column in self.unseen_columns.extract_if(.., |column| column.misses >= records_min) {
            let records = counted(column.misses, "record");
            (self.warn)(&format!(
                "--columns: no printed record has the field {} in its value (checked {records}). Check the spelling",
                column.name
            ));
        }
    }

    fn check_columns(&mut self, record: &StoredRecordRef<'_>) {
        let mut columns = std::mem::take(&mut self.unseen_columns);
        let json = self.bytes(record, KeyOrValue::Value).and_then(|bytes| str::from_utf8(bytes).ok());
        columns.retain_mut(|column| {
            column.misses += 1;
            !json.is_some_and(|json| any_at(json, &column.path, &|_| true))
        });
        self.unseen_columns = columns;
        self.warn_of_missing_fields(FIELD_MISSES_MAX);
    }

    /// Makes `record` the current record, and returns whether it matches. If it does, the parts to be printed are
    /// decoded.
    pub(super) fn accept(&mut self, record: &StoredRecordRef<'_>) -> Result<bool, String> {
        self.parts.iter_mut().for_each(|part| part.state = DecodingState::Unread);
        for at in 0..self.conditions.len() {
            let bytes = match self.conditions[at].part() {
                Some(part) => self.read(record, part).map(|()| self.bytes(record, part))?,
                None => None,
            };
            let outcome = self.conditions[at].holds(bytes, record.headers);
            if let Some(misses) = self.field_misses[at] {
                let is_found = self.conditions[at].finds_field(bytes, record.headers);
                self.field_misses[at] = (!is_found).then_some(misses + 1);
                self.warn_of_missing_fields(FIELD_MISSES_MAX);
            }
            if let Err(mismatch) = &outcome
                && self.mismatched.insert(at)
            {
                let StoredRecordRef { topic, partition, offset, .. } = record;
                (self.warn)(&format!(
                    "--where: {mismatch}. Such records are skipped; the first is at {topic}-{partition}, offset \
                     {offset}"
                ));
            }
            if outcome != Ok(true) {
                return Ok(false);
            }
        }
        for part in KeyOrValue::BOTH {
            if self.decodes[part as usize] {
                self.read(record, part)?;
            }
        }
        if !self.unseen_columns.is_empty() {
            self.check_columns(record);
        }
        Ok(true)
    }

    /// The JSON of a part of the current record that was deserialized, or else its bytes.
    pub(super) fn bytes<'a>(&'a self, record: &StoredRecordRef<'a>, part: KeyOrValue) -> Option<&'a [u8]> {
        match &self.parts[part as usize] {
            ViewedPart { state: DecodingState::Decoded(..) | DecodingState::DecodedWithoutId, json } => {
                Some(json.as_bytes())
            }
            _ => record.part(part),
        }
    }

    /// A part of the current record; `None` if it is printed as it is stored.
    pub(super) fn field<'a>(&'a self, record: &StoredRecordRef<'a>, part: KeyOrValue) -> Option<DecodedField<'a>> {
        let ViewedPart { state, json } = &self.parts[part as usize];
        self.decodes[part as usize].then(|| match state {
            DecodingState::Decoded(schema, indexes) => {
                let is_protobuf = schema.schema_type == SchemaType::Protobuf;
                let message = is_protobuf.then(|| schema.parsed.record_name(indexes).unwrap_or_default());
                DecodedField::Json { json, schema: Some(schema.id), message }
            }
            DecodingState::DecodedWithoutId => {
                let message = self.proto_decoders[part as usize].as_ref().map(|decoder| decoder.message.clone());
                DecodedField::Json { json, schema: None, message }
            }
            DecodingState::Failed(why) => DecodedField::Failed(record.part(part), why),
            DecodingState::Unread | DecodingState::Plain => DecodedField::Plain(record.part(part)),
        })
    }

    fn read(&mut self, record: &StoredRecordRef<'_>, part: KeyOrValue) -> Result<(), String> {
        if !matches!(self.parts[part as usize].state, DecodingState::Unread) {
            return Ok(());
        }
        let framed = record.part(part).and_then(|data| part.framed(data, record.headers));
        let is_new_guess =
            |framed: &Framed<'_>| !framed.is_unambiguous() && !self.known.contains_key(&(part, framed.schema));
        let is_plausible = |framed: &Framed<'_>| {
            !(matches!(framed.schema, SchemaRef::Id(..=0))
                || self.false_id_counts[part as usize] >= FALSE_IDS_MAX && is_new_guess(framed))
        };
        let Some(framed) = framed.filter(is_plausible) else {
            self.read_without_id(record, part);
            return Ok(());
        };
        let is_guess = is_new_guess(&framed);
        let schema = self.schema(record.topic, part, framed.schema);
        let json = &mut self.parts[part as usize].json;
        json.clear();
        let is_unambiguous = framed.is_unambiguous();
        let state = match schema.map(|schema| (schema.decode(self.style, &framed, json), schema)) {
            Ok((Ok(indexes), schema)) if is_unambiguous || schema.is_whole(self.style, &framed, json) => {
                DecodingState::Decoded(schema, indexes)
            }
            Err(SchemaLoadFailure::Registry(why)) if is_unambiguous || self.has_registry => return Err(why),
            Ok((Err(why), schema)) if is_unambiguous => {
                DecodingState::Failed(format!("the data does not match schema {}: {why}", schema.id))
            }
            Err(SchemaLoadFailure::Unusable(why)) if is_unambiguous => DecodingState::Failed(why),
            _ => DecodingState::Plain,
        };
        self.false_id_counts[part as usize] += usize::from(is_guess && matches!(state, DecodingState::Plain));
        if let DecodingState::Failed(why) = &state {
            self.warn_once(record, part, Some(framed.schema), why);
        }
        match state {
            DecodingState::Plain => self.read_without_id(record, part),
            state => self.parts[part as usize].state = state,
        }
        Ok(())
    }

    fn read_without_id(&mut self, record: &StoredRecordRef<'_>, part: KeyOrValue) {
        let viewed = &mut self.parts[part as usize];
        viewed.state = DecodingState::Plain;
        let Some(data) = record.part(part) else { return };
        if let Some(decoder) = &self.proto_decoders[part as usize] {
            viewed.json.clear();
            match decoder.decode(self.style, data, &mut viewed.json, &mut WorkBudget::new(STEPS_MAX)) {
                Ok(()) => viewed.state = DecodingState::DecodedWithoutId,
                Err(why) => {
                    viewed.state = DecodingState::Failed(why.0.clone());
                    self.warn_once(record, part, None, &why.0);
                }
            }
            return;
        }
        // Integers and UUIDs are common as keys, and have no schema.
        let is_scalar_key = part == KeyOrValue::Key && matches!(data.len(), 4 | 8 | 16);
        if !is_scalar_key && !self.warned.contains(&(part, None)) && is_binary(data) {
            let flag = if part == KeyOrValue::Key { "--key-" } else { "--" };
            let subject = part.subject(record.topic);
            let why = format!(
                "it is binary data without a schema ID. If it is Protobuf, add {flag}subject {subject} or \
                 {flag}proto FILE"
            );
            self.warn_once(record, part, None, &why);
        }
    }

    fn warn_once(&mut self, record: &StoredRecordRef<'_>, part: KeyOrValue, schema: Option<SchemaRef>, why: &str) {
        if self.warned.len() < WARNINGS_MAX && self.warned.insert((part, schema)) {
            let StoredRecordRef { topic, partition, offset, .. } = record;
            let name = part.name();
            (self.warn)(&format!("cannot deserialize the {name} at {topic}-{partition}, offset {offset}: {why}"));
        }
    }

    fn schema(&mut self, topic: &str, part: KeyOrValue, id: SchemaRef) -> SchemaOutcome {
        if self.known.len() >= CACHED_SCHEMAS_MAX {
            self.known.clear();
        }
        let load = || {
            let (sender, receiver) = oneshot::channel();
            _ = self.queries.blocking_send((id, part.subject(topic), sender));
            receiver.blocking_recv().unwrap_or_else(|_| Err(SchemaLoadFailure::Registry("interrupted".into())))
        };
        self.known.entry((part, id)).or_insert_with(load).clone()
    }
}
