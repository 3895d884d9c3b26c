//! Parses schemas together with everything that they reference, and caches the most recently used ones.
//!
//! Invariants: the cache is bounded by the size of its schema texts and by the steps spent building its trees and
//! codecs. Each job on a schema has its own budget, and all jobs of one request together may use [`BUDGETS_MAX`]
//! budgets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use md5::{Digest, Md5};
use parking_lot::Mutex;

use crate::content::{Guid, SchemaContent, SchemaVersion};
use crate::errors;
use crate::state::{RegistryState, Stored};
use crate::subject;
use ottla_schemas::{ParsedSchema, RecordCodec, ReferencedSchema, SchemaError, Strictness, WorkBudget};
use ottla_web::WebError;

/// The maximum number and total size of the schemas that one schema references, directly or indirectly.
const REFERENCED_MAX: usize = 1000;
const REFERENCED_BYTES_MAX: usize = 16 << 20;
const CACHED_WEIGHT_MAX: usize = 2 << 20;
/// This many entries stay in the cache regardless of their size: a key and a value schema, or an old and a new schema.
const CACHED_MIN: usize = 2;
const BUDGETS_MAX: u64 = 10;

/// A schema and the versions that it references, by reference name. Each version is listed after its dependencies.
#[derive(Clone, Debug)]
pub(crate) struct LinkedSchema {
    pub content: Arc<SchemaContent>,
    pub referenced: Vec<(String, Stored)>,
}

/// An LRU cache of parsed schemas.
#[derive(Default)]
pub(crate) struct ParsedSchemas {
    /// Keyed by [`LinkedSchema::key`]. Each entry has the time of its last use and its weight.
    entries: BTreeMap<Vec<usize>, (Arc<CachedSchema>, u64, usize)>,
    lru_order: BTreeMap<u64, Vec<usize>>,
    uses: u64,
    weight: usize,
}

pub(crate) struct CachedSchema {
    /// Prevents the addresses in the key from being reused.
    linked: LinkedSchema,
    pub parsed: ParsedSchema,
    codec: OnceLock<Result<RecordCodec, SchemaError>>,
}

/// Performs the schema work for one request.
pub struct SchemaWorker {
    cache: Arc<Mutex<ParsedSchemas>>,
    steps_max: u64,
    steps: u64,
    /// The maximum size of the text that one key or value may be converted to.
    pub(crate) text_bytes_max: usize,
}

impl LinkedSchema {
    /// Resolves the references of a schema in `subject`. If two references have the same name, the first wins.
    pub(crate) fn of(state: &RegistryState, subject: &str, content: &Arc<SchemaContent>) -> Result<Self, WebError> {
        let mut referenced = Vec::new();
        let mut names = BTreeSet::new();
        let mut bytes = 0;
        let mut path = vec![(subject, content.references.iter(), None)];
        while let Some((parent, references, _)) = path.last_mut() {
            let Some(reference) = references.find(|reference| names.insert(&reference.name)) else {
                referenced.extend(path.pop().and_then(|(.., finished)| finished));
                continue;
            };
            let name = &reference.name;
            let to = subject::beside(parent, &reference.subject);
            let version = reference.version;
            let found = state.version(&to, version, true).ok_or_else(|| errors::no_such_reference(&to, version))?;
            bytes += found.content.schema.len();
            if names.len() > REFERENCED_MAX || bytes > REFERENCED_BYTES_MAX {
                let why = format!(
                    "the schema references more than {REFERENCED_MAX} schemas, or more than 16 MiB of schemas in total"
                );
                return Err(errors::invalid_schema(why));
            }
            path.push((&found.subject, found.content.references.iter(), Some((name.clone(), Arc::clone(found)))));
        }
        Ok(LinkedSchema { content: Arc::clone(content), referenced })
    }

    /// A cache key made of addresses. Two live values have equal keys only if they share the same content allocations.
    pub(crate) fn key(&self) -> Vec<usize> {
        self.contents().map(|content| Arc::as_ptr(content).addr()).collect()
    }

    fn bytes(&self) -> usize {
        // Even the smallest schema has a tree and a table of names.
        self.contents().map(|content| content.schema.len() + 256).sum()
    }

    fn contents(&self) -> impl Iterator<Item = &Arc<SchemaContent>> {
        [&self.content].into_iter().chain(self.referenced.iter().map(|(_, one)| &one.content))
    }
}

impl ParsedSchemas {
    fn find(&mut self, key: &[usize]) -> Option<Arc<CachedSchema>> {
        let (found, used, _) = self.entries.get_mut(key)?;
        self.uses += 1;
        let key = self.lru_order.remove(&std::mem::replace(used, self.uses))?;
        self.lru_order.insert(self.uses, key);
        Some(Arc::clone(found))
    }

    /// Caches a schema, and adds `steps` to its weight.
    fn keep(&mut self, new: &Arc<CachedSchema>, steps: u64) {
        let key = new.linked.key();
        let mut added = usize::try_from(steps).unwrap_or(usize::MAX).min(CACHED_WEIGHT_MAX);
        if self.find(&key).is_none() {
            self.uses += 1;
            self.lru_order.insert(self.uses, key.clone());
            added += new.linked.bytes();
        }
        self.entries.entry(key).or_insert_with(|| (Arc::clone(new), self.uses, 0)).2 += added;
        self.weight += added;
        while self.weight > CACHED_WEIGHT_MAX && self.entries.len() > CACHED_MIN {
            let oldest = self.lru_order.pop_first().and_then(|(_, key)| self.entries.remove(&key));
            self.weight -= oldest.map_or(0, |(.., weight)| weight);
        }
    }
}

impl SchemaWorker {
    pub(crate) fn new(cache: &Arc<Mutex<ParsedSchemas>>, steps_max: u64) -> SchemaWorker {
        SchemaWorker { cache: Arc::clone(cache), steps_max, steps: 0, text_bytes_max: usize::MAX }
    }

    /// Runs one job within its budget.
    pub(crate) fn run<T>(
        &mut self,
        job: impl FnOnce(&mut WorkBudget) -> Result<T, SchemaError>,
    ) -> Result<T, WebError> {
        self.check_steps()?;
        let mut budget = WorkBudget::new(self.steps_max);
        let done = job(&mut budget);
        self.steps = self.steps.saturating_add(budget.spent());
        done.map_err(errors::invalid_schema)
    }

    pub(crate) fn parse(&mut self, linked: &LinkedSchema, strictness: Strictness) -> Result<ParsedSchema, WebError> {
        let schema_type = linked.content.known_type()?;
        let text = &linked.content.schema;
        let referenced =
            linked.referenced.iter().map(|(name, one)| ReferencedSchema { name, text: &one.content.schema });
        let referenced: Vec<ReferencedSchema<'_>> = referenced.collect();
        self.run(|budget| ParsedSchema::parse(schema_type, text, &referenced, strictness, budget))
    }

    /// Parses a stored schema, or returns it from the cache.
    pub(crate) fn cached(&mut self, linked: &LinkedSchema) -> Result<Arc<CachedSchema>, WebError> {
        if let Some(found) = self.cache.lock().find(&linked.key()) {
            return Ok(found);
        }
        let steps_before = self.steps;
        let parsed = self.parse(linked, Strictness::Stored)?;
        let new = Arc::new(CachedSchema { linked: linked.clone(), parsed, codec: OnceLock::new() });
        self.cache.lock().keep(&new, self.steps - steps_before);
        Ok(new)
    }

    /// Converts one record with a stored schema's codec. Each record has its own budget.
    pub(crate) fn convert(
        &mut self,
        linked: &LinkedSchema,
        convert: impl FnOnce(&RecordCodec, &mut WorkBudget) -> Result<(), SchemaError>,
    ) -> Result<(), SchemaError> {
        let cached = self.check_steps().and_then(|()| self.cached(linked)).map_err(|why| SchemaError(why.message))?;
        let codec = cached.codec.get_or_init(|| {
            let mut budget = WorkBudget::new(self.steps_max);
            let codec = cached.parsed.codec(&mut budget);
            self.cache.lock().keep(&cached, budget.spent());
            codec
        });
        let mut budget = WorkBudget::new(self.steps_max);
        budget.limit_text(self.text_bytes_max);
        let converted = convert(codec.as_ref().map_err(SchemaError::clone)?, &mut budget);
        self.steps = self.steps.saturating_add(budget.spent());
        converted
    }

    pub(crate) fn stored(&mut self, state: &RegistryState, one: &SchemaVersion) -> Result<ParsedSchema, WebError> {
        let cached = LinkedSchema::of(state, &one.subject, &one.content).and_then(|linked| self.cached(&linked));
        let about =
            |why: &str| format!("Stored version {} of subject '{}' cannot be used: {why}", one.version, one.subject);
        cached.map(|cached| cached.parsed.clone()).map_err(|why| WebError { message: about(&why.message), ..why })
    }

    /// The MD5 of a schema's identity.
    pub(crate) fn identity(&mut self, parsed: &ParsedSchema) -> Result<Guid, WebError> {
        Ok(Md5::digest(self.run(|budget| parsed.identity(budget))?).into())
    }

    /// Like [`SchemaWorker::identity`], but computed only once per content; `None` if the schema does not parse.
    pub(crate) fn stored_identity(&mut self, state: &RegistryState, one: &Stored) -> Result<Option<Guid>, WebError> {
        if let Some(known) = one.content.identity.get() {
            return Ok(*known);
        }
        // During an import, the referenced schemas may arrive later.
        let Ok(linked) = LinkedSchema::of(state, &one.subject, &one.content) else { return Ok(None) };
        let identity = self.parse(&linked, Strictness::Stored).and_then(|parsed| self.identity(&parsed)).ok();
        self.check_steps()?;
        Ok(*one.content.identity.get_or_init(|| identity))
    }

    fn check_steps(&self) -> Result<(), WebError> {
        let why = "this request has too many schema versions or records to process. To allow more, raise \
            ottla.registry.work.steps.max";
        if self.steps / BUDGETS_MAX > self.steps_max { Err(errors::invalid_schema(why)) } else { Ok(()) }
    }
}
