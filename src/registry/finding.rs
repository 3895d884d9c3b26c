//! The registry's interface for the REST proxy: looks up schemas by ID, version or text, and encodes and decodes
//! records with them.

use std::sync::Arc;

use crate::call::RegistryDecision;
use crate::content::{LATEST, SchemaContent, schema_cost};
use crate::reads::{find_id, find_version, readable};
use crate::registering::{SchemaRequest, SubjectView, SubmittedSchema};
use crate::registry::{Freshness, SchemaRegistry};
use crate::schema_warnings::SchemaWarnings;
use crate::state::{RegistryState, Stored};
use crate::subject::{self, SubjectPermissions};
use crate::worker::{LinkedSchema, SchemaWorker};
use crate::{Framed, SchemaRef};
use ottla_schemas::json::Json;
use ottla_schemas::{JsonStyle, ParsedSchema, SchemaError, SchemaType, Strictness, WorkBudget};
use ottla_web::{Caller, Operation, WebError};

/// Limits the size of a generated example, because one of several megabytes is of no use to a person.
const EXAMPLE_STEPS_MAX: u64 = 200_000;

/// How a request identifies a schema.
#[derive(Clone, Copy, Debug)]
pub enum SchemaSelector<'a> {
    /// By ID. The subject only selects the context.
    Id {
        id: i32,
        subject: &'a str,
    },
    Guid([u8; 16]),
    /// By subject and version. `None` means the latest version.
    Version {
        subject: &'a str,
        version: Option<i32>,
    },
    /// By schema text. The schema is registered if it is new.
    Text {
        subject: &'a str,
        schema_type: SchemaType,
        text: &'a str,
    },
}

/// A version of a subject, with all that is needed to convert its records.
#[derive(Clone, Debug)]
pub struct FoundSchema {
    pub id: i32,
    pub subject: String,
    pub version: i32,
    pub schema_type: SchemaType,
    linked: Arc<LinkedSchema>,
}

impl SchemaRegistry {
    /// Finds a schema that the caller may read. Returns the same errors as the registry's routes.
    pub async fn find(&self, caller: &Caller, wanted: SchemaSelector<'_>) -> Result<FoundSchema, WebError> {
        let permissions = &SubjectPermissions(Some(caller.clone()));
        match wanted {
            SchemaSelector::Id { id, subject } => {
                let subject = subject::normalized(subject);
                let freshness = self.freshness_of_id(&subject, id);
                self.found(freshness, |state| find_id(permissions, state, &state.resolve_alias(&subject), id)).await
            }
            SchemaSelector::Guid(guid) => {
                self.found(Freshness::Any, |state| readable(permissions, state.with_guid(guid), SchemaRef::Guid(guid)))
                    .await
            }
            SchemaSelector::Version { subject, version } => {
                let subject = subject::normalized(subject);
                let version = version.unwrap_or(LATEST);
                permissions.authorize(Operation::Read, &subject)?;
                let freshness = if version == LATEST { Freshness::Needed } else { Freshness::Preferred };
                self.found(freshness, |state| {
                    find_version(permissions, state, &state.resolve_alias(&subject), version, false)
                })
                .await
            }
            SchemaSelector::Text { subject, schema_type, text } => {
                self.check_size(text.as_bytes())?;
                let registry = self.on_behalf_of(caller);
                let _room = caller.memory().reserve(schema_cost(text.as_bytes())).await?;
                Box::pin(registry.register(permissions.clone(), subject::normalized(subject), bare(schema_type, text)))
                    .await
            }
        }
    }

    /// Finds the version that has `id` in exactly this subject.
    pub async fn version_in(&self, caller: &Caller, subject: &str, id: i32) -> Result<FoundSchema, WebError> {
        let permissions = SubjectPermissions(Some(caller.clone()));
        let subject = subject::normalized(subject);
        permissions.authorize(Operation::Read, &subject)?;
        self.found(Freshness::Any, |state| {
            readable(&permissions, state.with_id_in(&state.resolve_alias(&subject), id).into_iter(), id)
        })
        .await
    }

    /// The name that RecordNameStrategy gives to a schema without references.
    pub async fn record_name(
        &self,
        caller: &Caller,
        schema_type: SchemaType,
        text: &str,
    ) -> Result<Option<String>, WebError> {
        self.check_size(text.as_bytes())?;
        let _room = caller.memory().reserve(schema_cost(text.as_bytes())).await?;
        let linked = LinkedSchema { content: Arc::new(bare(schema_type, text)), referenced: Vec::new() };
        self.work(move |worker| Ok(worker.parse(&linked, Strictness::Stored)?.record_name(&[]))).await
    }

    /// The name that RecordNameStrategy gives to a schema that is registered.
    pub async fn record_name_of(&self, schema: &FoundSchema) -> Result<Option<String>, WebError> {
        let linked = Arc::clone(&schema.linked);
        self.work(move |worker| Ok(worker.cached(&linked)?.parsed.record_name(&[]))).await
    }

    async fn found(
        &self,
        freshness: Freshness,
        find: impl for<'a> Fn(&'a RegistryState) -> Result<&'a Stored, WebError>,
    ) -> Result<FoundSchema, WebError> {
        self.read(freshness, |state| std::future::ready(find(&state).and_then(|one| FoundSchema::of(&state, one))))
            .await
    }

    async fn register(
        &self,
        permissions: SubjectPermissions,
        subject: String,
        content: SchemaContent,
    ) -> Result<FoundSchema, WebError> {
        permissions.authorize(Operation::Write, &subject)?;
        let mut sent =
            SubmittedSchema::new(SchemaRequest { content, ..SchemaRequest::default() }, permissions.clone(), false);
        let mut warnings = SchemaWarnings::default();
        let decide = move |state: &RegistryState, worker: &mut SchemaWorker| {
            let target = state.resolve_alias(&subject);
            permissions.authorize(Operation::Write, &target)?;
            let decision = sent.register(&SubjectView::new(state, &target), worker)?;
            warnings.log(&decision);
            let RegistryDecision { records, response } = decision;
            Ok(RegistryDecision { records, response: FoundSchema::of(state, &response)? })
        };
        self.write_if_new(decide).await
    }
}

impl FoundSchema {
    pub(crate) fn of(state: &RegistryState, one: &Stored) -> Result<FoundSchema, WebError> {
        let linked = LinkedSchema::of(state, &one.subject, &one.content)?.into();
        let schema_type = one.content.known_type()?;
        Ok(FoundSchema { id: one.id, subject: one.subject.to_string(), version: one.version, schema_type, linked })
    }
}

impl SchemaWorker {
    /// Encodes a key or value, prefixed with its schema ID. Each record has its own work budget.
    pub fn encode(&mut self, schema: &FoundSchema, value: &Json) -> Result<Vec<u8>, SchemaError> {
        let mut framed = SchemaRef::Id(schema.id).prefix(schema.schema_type, &[]);
        self.convert(&schema.linked, |codec, budget| codec.encode(value, &mut framed, budget))?;
        Ok(framed)
    }

    /// Appends a key or a value as JSON.
    pub fn decode(&mut self, schema: &FoundSchema, framed: &Framed<'_>, out: &mut String) -> Result<(), SchemaError> {
        self.decode_as(JsonStyle::Exact, schema, framed, out).map(drop)
    }

    /// Encodes readable JSON and appends the payload to `out`. `indexes` select a Protobuf message.
    pub fn encode_readable(
        &mut self,
        schema: &FoundSchema,
        value: &Json,
        indexes: &[i32],
        out: &mut Vec<u8>,
    ) -> Result<(), SchemaError> {
        self.convert(&schema.linked, |codec, budget| codec.encode_as(JsonStyle::Readable, value, indexes, out, budget))
    }

    /// Appends a key or a value as JSON in either style, and returns the indexes of its Protobuf message.
    pub fn decode_as(
        &mut self,
        style: JsonStyle,
        schema: &FoundSchema,
        framed: &Framed<'_>,
        out: &mut String,
    ) -> Result<Vec<i32>, SchemaError> {
        let (indexes, payload) = framed.open(schema.schema_type)?;
        self.convert(&schema.linked, |codec, budget| codec.decode_as(style, payload, &indexes, out, budget))?;
        Ok(indexes)
    }

    /// Generates an example record in readable JSON, using `now_s` for its dates and times.
    pub fn example(&mut self, schema: &FoundSchema, indexes: &[i32], now_s: i64) -> Result<String, SchemaError> {
        let mut text = String::new();
        self.convert(&schema.linked, |codec, _| {
            codec.example(indexes, now_s, &mut text, &mut WorkBudget::new(EXAMPLE_STEPS_MAX))
        })?;
        Ok(text)
    }

    /// The parsed form of a schema, which knows the names of its Protobuf messages.
    pub fn parsed(&mut self, schema: &FoundSchema) -> Result<ParsedSchema, SchemaError> {
        self.cached(&schema.linked).map(|cached| cached.parsed.clone()).map_err(|why| SchemaError(why.message))
    }
}

fn bare(schema_type: SchemaType, text: &str) -> SchemaContent {
    SchemaContent { schema_type: schema_type.name().into(), schema: text.into(), ..SchemaContent::default() }
}
