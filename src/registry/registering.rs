//! Operations on a schema that a client sends: lookup, compatibility check and registration. Pure.
//!
//! A registration is decided again whenever the log has advanced. [`SubmittedSchema`] caches the results of parsing and
//! comparison, so that a slow schema is not starved by fast ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::annotations::{RuleSet, SchemaMetadata, VERSION_PROPERTY, number};
use crate::call::{RegistryCall, RegistryDecision, json};
use crate::content::{Guid, LATEST, SchemaContent, SchemaVersion};
use crate::entry::SchemaEntry;
use crate::errors;
use crate::inline_tags;
use crate::reads::missing;
use crate::record::{RegistryKey, RegistryValue};
use crate::scope::{CompatibilityLevel, RegistryMode, ScopeConfig};
use crate::state::{RegistryState, Stored};
use crate::subject::{self, SubjectPermissions, context_of};
use crate::worker::{LinkedSchema, SchemaWorker};
use ottla_schemas::{ComparisonPolicy, ParsedSchema, Strictness};
use ottla_web::{Operation, WebError};

/// The body of a request.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SchemaRequest {
    #[serde(flatten)]
    pub content: SchemaContent,
    /// Set only for an import.
    #[serde(deserialize_with = "number")]
    pub id: Option<i32>,
    /// 0 if the client specifies no version; [`LATEST`] if the schema must become the latest version.
    #[serde(deserialize_with = "number")]
    pub version: i32,
    pub propagate_schema_tags: Option<bool>,
    /// This field and the next are read only so that they can be rejected.
    pub schema_tags_to_add: Option<Vec<IgnoredAny>>,
    pub schema_tags_to_remove: Option<Vec<IgnoredAny>>,
}

/// The schema in a request, with the cached results of the work done on it.
pub(crate) struct SubmittedSchema {
    request: SchemaRequest,
    permissions: SubjectPermissions,
    normalizes: bool,
    printed: Option<PrintedSchema>,
    /// The earlier schemas that `printed` is compatible with, keyed by the address of their content.
    passed: BTreeMap<(usize, CompatibilityLevel, ComparisonPolicy), Stored>,
}

/// A schema that has been parsed.
#[derive(Clone)]
struct PrintedSchema {
    /// The input and the options that it was parsed with.
    from: (LinkedSchema, Strictness, bool),
    parsed: ParsedSchema,
    identity: Guid,
    /// The schema as it would be stored, without metadata and rules.
    content: SchemaContent,
}

/// A view of one subject in one registry state.
pub(crate) struct SubjectView<'a> {
    state: &'a RegistryState,
    name: &'a str,
    config: ScopeConfig,
    mode: RegistryMode,
    latest: Option<&'a Stored>,
}

pub(crate) fn look_up(
    call: &RegistryCall,
    state: &RegistryState,
    worker: &mut SchemaWorker,
) -> Result<Vec<u8>, WebError> {
    let subject = call.target(state)?;
    let with_deleted = call.query.flag("deleted");
    let mut sent = SubmittedSchema::of(call)?;
    let is_candidate =
        |name: &String| state.has_subject(name, with_deleted) && call.permissions.allow(Operation::Read, name);
    for name in state.same_name_subjects(&subject).filter(is_candidate) {
        match sent.look_up(&SubjectView::new(state, &name), worker, with_deleted) {
            Ok(Some(one)) => return Ok(json(&SchemaEntry::requested(call, state, worker, &one)?)),
            Err(refused) if name == subject => return Err(refused),
            _ => {}
        }
    }
    Err(missing(state, &subject, with_deleted, errors::no_such_schema()))
}

/// Checks compatibility against the version in the path, or else against the versions that the compatibility level
/// requires.
pub(crate) fn check(
    call: &RegistryCall,
    state: &RegistryState,
    worker: &mut SchemaWorker,
) -> Result<Vec<u8>, WebError> {
    let name = call.target(state)?;
    let is_verbose = call.query.flag("verbose");
    let earlier: Vec<&Stored> = match Some(call).filter(|call| !call.parameter.is_empty()).map(RegistryCall::version) {
        None => state.versions(&name).rev().filter(|one| !one.is_deleted).collect(),
        Some(version) => match version.map(|version| (version, state.version(&name, version, false)))? {
            (version, None) if version != LATEST => return Err(errors::version_not_found(version)),
            (_, found) => found.into_iter().collect(),
        },
    };
    let mut sent = SubmittedSchema::of(call)?;
    let subject = SubjectView::new(state, &name);
    let printed = match sent.request.content.schema.trim() {
        "" => Err(errors::empty_schema()),
        _ => sent.print(&subject, worker, subject.strictness()),
    };
    let findings = printed.and_then(|printed| {
        let content = sent.completed(&subject, &printed, None);
        sent.findings(&subject, worker, &printed.parsed, &content, earlier.into_iter())
    });
    let findings = match findings {
        Err(refused) if is_verbose && refused.code == errors::INVALID_SCHEMA => vec![refused.message],
        other => other?,
    };
    Ok(json(&match is_verbose {
        true => json!({ "is_compatible": findings.is_empty(), "messages": findings }),
        false => json!({ "is_compatible": findings.is_empty() }),
    }))
}

impl<'a> SubjectView<'a> {
    pub(crate) fn new(state: &'a RegistryState, name: &'a str) -> SubjectView<'a> {
        let latest = state.version(name, LATEST, false);
        SubjectView { state, name, config: state.config(name), mode: state.mode(name), latest }
    }

    fn strictness(&self) -> Strictness {
        let is_lenient = self.mode == RegistryMode::Import || self.config.validate_new_schemas == Some(false);
        if is_lenient { Strictness::Stored } else { Strictness::New }
    }

    /// Rejects a registration that the mode does not allow.
    fn check_mode(&self, has_id: bool) -> Result<(), WebError> {
        let why = match self.mode {
            RegistryMode::ReadOnly | RegistryMode::ReadOnlyOverride => "is in read-only mode",
            RegistryMode::ReadWrite if has_id => "is not in import mode",
            RegistryMode::Import if !has_id => "is not in read-write mode",
            _ => return Ok(()),
        };
        Err(errors::not_permitted(format!("Subject {} {why}", self.name)))
    }

    fn next_version(&self) -> Result<i32, WebError> {
        let highest = self.state.versions(self.name).next_back().map_or(0, |one| one.version.max(0));
        highest
            .checked_add(1)
            .ok_or_else(|| errors::not_permitted(format!("Subject {} has run out of version numbers", self.name)))
    }

    /// Chooses the ID for a new version. An imported ID must not already identify a different schema.
    fn id_for(&self, content: &SchemaContent, imported: Option<i32>) -> Result<i32, WebError> {
        let state = self.state;
        let context = context_of(self.name);
        let Some(id) = imported.or_else(|| state.id_of(context, content)) else {
            return state
                .next_id(context)
                .ok_or_else(|| errors::not_permitted("The schema context has run out of schema IDs"));
        };
        match state.with_id(context, id).next().is_none_or(|holder| holder.content.is_same(content)) {
            true => Ok(id),
            false => Err(errors::not_permitted(format!("Overwrite new schema with id {id} is not permitted."))),
        }
    }
}

impl SubmittedSchema {
    pub(crate) fn of(call: &RegistryCall) -> Result<SubmittedSchema, WebError> {
        let request: SchemaRequest = call.json()?;
        if request.schema_tags_to_add.iter().chain(&request.schema_tags_to_remove).any(|edits| !edits.is_empty()) {
            let why = "schemaTagsToAdd and schemaTagsToRemove are not supported: edit the tags in the schema";
            return Err(errors::invalid_schema(why));
        }
        Ok(SubmittedSchema::new(request, call.permissions.clone(), call.query.flag("normalize")))
    }

    pub(crate) fn new(
        mut request: SchemaRequest,
        permissions: SubjectPermissions,
        normalizes: bool,
    ) -> SubmittedSchema {
        request.id = request.id.filter(|id| *id >= 0);
        SubmittedSchema { request, permissions, normalizes, printed: None, passed: BTreeMap::new() }
    }

    /// Registers the schema, unless the subject already has it. The response is the version.
    pub(crate) fn register(
        &mut self,
        subject: &SubjectView<'_>,
        worker: &mut SchemaWorker,
    ) -> Result<RegistryDecision<Stored>, WebError> {
        subject::check(subject.name, false)?;
        self.request.content.rule_set.as_deref().map_or(Ok(()), RuleSet::check)?;
        let state = subject.state;
        let is_import = subject.mode == RegistryMode::Import;
        let next = subject.next_version();
        // A schema that an earlier registry accepted must still be found, even if it would be rejected today.
        let strict = self.print(subject, worker, subject.strictness());
        let printed = strict.clone().or_else(|why| self.print(subject, worker, Strictness::Stored).map_err(|_| why))?;
        if let Some(known) = self.registered(subject, worker, &printed)? {
            let SchemaContent { schema, metadata, rule_set, .. } = &self.request.content;
            if schema.trim().is_empty() && metadata.is_none() && rule_set.is_none() {
                return Err(errors::empty_schema());
            }
            return Ok(RegistryDecision::only(known));
        }
        subject.check_mode(self.request.id.is_some())?;
        strict?;
        let version = if self.request.version > 0 { self.request.version } else { next.clone()? };
        let content =
            if is_import { self.as_sent(&printed) } else { self.completed(subject, &printed, Some(next.clone()?)) };
        if !is_import {
            self.check_new(subject, worker, &printed, &content)?;
            if version != next? {
                return Err(errors::invalid_schema("Version is not one more than previous version"));
            }
        }
        let id = subject.id_for(&content, self.request.id)?;
        if state.version(subject.name, version, true).is_some_and(|holder| holder.id != id) {
            return Err(errors::not_permitted(format!("Version {version} of {} has a different schema", subject.name)));
        }
        let guid = content.guid();
        let content = Arc::new(content);
        let unknown = serde_json::Map::new();
        let new = SchemaVersion {
            subject: subject.name.into(),
            version,
            id,
            guid,
            content,
            is_deleted: false,
            at_ms: 0,
            unknown,
        };
        state.check_capacity(self.permissions.owner(), 1, state.own_bytes(&new))?;
        Ok(RegistryDecision { records: records_of(state, &new), response: Arc::new(new) })
    }

    /// Finds the subject's version that has this schema.
    fn look_up(
        &mut self,
        subject: &SubjectView<'_>,
        worker: &mut SchemaWorker,
        with_deleted: bool,
    ) -> Result<Option<Stored>, WebError> {
        if self.request.content.schema.trim().is_empty() {
            return Ok(None);
        }
        let printed = self.print(subject, worker, Strictness::Stored)?;
        let is_wanted = |one: &Stored| with_deleted || !one.is_deleted;
        match printed.find(subject, worker, &self.as_sent(&printed), &is_wanted)? {
            None => printed.find(subject, worker, &self.completed(subject, &printed, None), &is_wanted),
            found => Ok(found),
        }
    }

    /// Finds a non-deleted version that makes this registration unnecessary.
    fn registered(
        &self,
        subject: &SubjectView<'_>,
        worker: &mut SchemaWorker,
        printed: &PrintedSchema,
    ) -> Result<Option<Stored>, WebError> {
        let SchemaRequest { id, version, content: sent, .. } = &self.request;
        if *version > 0 && id.is_none() {
            return Ok(None);
        }
        let version = if *version == LATEST { subject.latest.map_or(LATEST, |one| one.version) } else { *version };
        let is_wanted =
            |one: &Stored| !one.is_deleted && id.is_none_or(|id| id == one.id) && [0, one.version].contains(&version);
        let ScopeConfig { default_metadata, override_metadata, default_rule_set, override_rule_set, .. } =
            &subject.config;
        let adds = default_metadata.is_some()
            || override_metadata.is_some()
            || default_rule_set.is_some()
            || override_rule_set.is_some();
        let is_import = subject.mode == RegistryMode::Import;
        if (is_import || !adds && !sent.schema.trim().is_empty())
            && let Some(found) = printed.find(subject, worker, &self.as_sent(printed), &is_wanted)?
        {
            return Ok(Some(found));
        }
        if is_import || version != 0 {
            Ok(None)
        } else {
            printed.find(subject, worker, &self.completed(subject, printed, None), &is_wanted)
        }
    }

    /// Rejects a new version that references a deleted version or is incompatible.
    fn check_new(
        &mut self,
        subject: &SubjectView<'_>,
        worker: &mut SchemaWorker,
        printed: &PrintedSchema,
        content: &SchemaContent,
    ) -> Result<(), WebError> {
        if let Some((_, one)) = printed.from.0.referenced.iter().find(|(_, one)| one.is_deleted) {
            let why = format!("referenced version {} of subject \"{}\" is deleted", one.version, one.subject);
            return Err(errors::invalid_schema(why));
        }
        let earlier = subject.state.versions(subject.name).rev().filter(|one| !one.is_deleted);
        let findings = self.findings(subject, worker, &printed.parsed, content, earlier)?;
        if findings.is_empty() { Ok(()) } else { Err(errors::incompatible(subject.name, &findings)) }
    }

    /// Parses and prints the schema. An empty schema means that of the latest version.
    fn print(
        &mut self,
        subject: &SubjectView<'_>,
        worker: &mut SchemaWorker,
        strictness: Strictness,
    ) -> Result<PrintedSchema, WebError> {
        let normalizes =
            (self.normalizes || subject.config.normalize == Some(true)) && subject.mode != RegistryMode::Import;
        let linked = self.link(subject)?;
        if let Some(known) = self.printed.as_mut().filter(|known| known.is_from(&linked, strictness, normalizes)) {
            known.from.0 = linked;
            return Ok(known.clone());
        }
        let parsed = worker.parse(&linked, strictness)?;
        let mut content = SchemaContent {
            schema_type: linked.content.type_name().to_owned(),
            references: linked.content.references.clone(),
            schema: worker.run(|budget| parsed.print(normalizes, budget))?,
            ..SchemaContent::default()
        };
        if normalizes {
            content.references.sort();
            content.references.dedup();
        }
        let identity = worker.identity(&parsed)?;
        self.passed.clear();
        Ok(self
            .printed
            .insert(PrintedSchema { from: (linked, strictness, normalizes), parsed, identity, content })
            .clone())
    }

    /// Resolves the schema's references. The caller must be authorized to read all of them.
    fn link(&self, subject: &SubjectView<'_>) -> Result<LinkedSchema, WebError> {
        let mut content = match subject.latest {
            _ if !self.request.content.schema.trim().is_empty() => self.request.content.clone(),
            Some(latest) => SchemaContent::clone(&latest.content),
            None => return Err(errors::empty_schema()),
        };
        let propagates = self.request.propagate_schema_tags == Some(true) && subject.mode != RegistryMode::Import;
        if let Some(latest) = subject.latest.filter(|_| propagates)
            && let Some(tagged) = inline_tags::propagate_tags(&latest.content, &content)?
        {
            content.schema = tagged;
        }
        for reference in &mut content.references {
            if reference.name.is_empty() || reference.subject.is_empty() || reference.version == 0 {
                return Err(errors::invalid_schema("a reference requires a name, a subject and a version"));
            }
            let to = subject::beside(subject.name, &reference.subject);
            self.permissions.authorize(Operation::Read, &to)?;
            let found = subject.state.version(&to, reference.version, true);
            reference.version = found.ok_or_else(|| errors::no_such_reference(&to, reference.version))?.version;
        }
        let linked = LinkedSchema::of(subject.state, subject.name, &Arc::new(content))?;
        linked.referenced.iter().try_for_each(|(_, one)| self.permissions.authorize(Operation::Read, &one.subject))?;
        Ok(linked)
    }

    fn as_sent(&self, printed: &PrintedSchema) -> SchemaContent {
        let SchemaContent { metadata, rule_set, .. } = &self.request.content;
        SchemaContent { metadata: metadata.clone(), rule_set: rule_set.clone(), ..printed.content.clone() }
    }

    /// The schema merged with the metadata and rules from the config and the latest version. `version` is the version
    /// number if a new version is being registered.
    fn completed(&self, subject: &SubjectView<'_>, printed: &PrintedSchema, version: Option<i32>) -> SchemaContent {
        let config = &subject.config;
        let sent = &self.request.content;
        let latest = subject.latest.map(|one| &*one.content);
        let own = sent.metadata.as_deref().or_else(|| latest?.metadata.as_deref());
        let mut metadata =
            SchemaMetadata::merged([config.default_metadata.as_ref(), own, config.override_metadata.as_ref()]);
        let own = sent.rule_set.as_deref().or_else(|| latest?.rule_set.as_deref());
        let rules = RuleSet::merged([config.default_rule_set.as_ref(), own, config.override_rule_set.as_ref()]);
        let is_pinned =
            self.request.version != 0 || metadata.iter().any(|one| one.properties.contains_key(VERSION_PROPERTY));
        if let Some(version) = version.filter(|_| is_pinned) {
            metadata.get_or_insert_default().properties.insert(VERSION_PROPERTY.into(), version.to_string());
        }
        SchemaContent { metadata: metadata.map(Box::new), rule_set: rules.map(Box::new), ..printed.content.clone() }
    }

    /// Lists the reasons why a schema may not follow the `earlier` versions, which are ordered newest first.
    fn findings<'a>(
        &mut self,
        subject: &SubjectView<'_>,
        worker: &mut SchemaWorker,
        parsed: &ParsedSchema,
        content: &SchemaContent,
        earlier: impl Iterator<Item = &'a Stored>,
    ) -> Result<Vec<String>, WebError> {
        let config = &subject.config;
        let mut earlier = earlier.peekable();
        let level = config.level();
        let policy = config.policy();
        let checks_fields = config.validate_fields == Some(true);
        let mut findings =
            if checks_fields { reserved_fields(parsed, content, earlier.peek().copied()) } else { Vec::new() };
        let group = config.compatibility_group.as_deref();
        let comparable =
            earlier.filter(|one| group.is_none_or(|key| one.content.property(key) == content.property(key)));
        let count = if level.transitive { usize::MAX } else { usize::from(level.backward || level.forward) };
        for old in comparable.take(count) {
            let key = (Arc::as_ptr(&old.content).addr(), level, policy);
            let found = match self.passed.contains_key(&key) {
                true => continue,
                false if old.content.type_name() != content.type_name() => {
                    vec!["Incompatible because of different schema type".into()]
                }
                false => compare(subject, worker, parsed, old)?,
            };
            if !found.is_empty() {
                findings.extend(found);
                break;
            }
            self.passed.insert(key, Arc::clone(old));
        }
        if !findings.is_empty() {
            let level = config.compatibility_level.as_deref().unwrap_or_default();
            findings.push(format!("{{validateFields: '{checks_fields}', compatibility: '{level}'}}"));
        }
        Ok(findings)
    }
}

impl PrintedSchema {
    fn is_from(&self, linked: &LinkedSchema, strictness: Strictness, normalizes: bool) -> bool {
        let (known, known_strictness, known_normalizes) = &self.from;
        (*known_strictness, *known_normalizes) == (strictness, normalizes)
            && known.content.is_same(&linked.content)
            && known.key()[1..] == linked.key()[1..]
    }

    /// Finds the newest version with exactly this `content`, or else one that differs only in how it is written.
    fn find(
        &self,
        subject: &SubjectView<'_>,
        worker: &mut SchemaWorker,
        content: &SchemaContent,
        is_wanted: &dyn Fn(&Stored) -> bool,
    ) -> Result<Option<Stored>, WebError> {
        let state = subject.state;
        let mut by_guid = state.with_guid_in(subject.name, content.guid()).rev();
        if let Some(found) = by_guid.find(|one| is_wanted(one) && one.content.is_same(content)) {
            return Ok(Some(Arc::clone(found)));
        }
        for one in state.versions(subject.name).rev().filter(|one| is_wanted(one) && matches_except_text(content, one))
        {
            if worker.stored_identity(state, one)? == Some(self.identity) {
                return Ok(Some(Arc::clone(one)));
            }
        }
        Ok(None)
    }
}

/// True if a version matches `content` in everything except possibly the schema text. Java's serializers send
/// references inlined, and a client need not know the version that a schema was pinned to.
fn matches_except_text(content: &SchemaContent, one: &SchemaVersion) -> bool {
    let stored = &*one.content;
    let sent = content.metadata.as_deref();
    let has = stored.metadata.as_deref();
    let has_metadata = || match (content.property(VERSION_PROPERTY), stored.property(VERSION_PROPERTY)) {
        (Some(pinned), None) => pinned == one.version.to_string() && SchemaMetadata::eq_ignoring_version(sent, has),
        (None, Some(_)) => SchemaMetadata::eq_ignoring_version(sent, has),
        _ => sent == has,
    };
    content.type_name() == stored.type_name()
        && (content.references.is_empty() || content.references == stored.references)
        && content.rule_set == stored.rule_set
        && has_metadata()
}

fn compare(
    subject: &SubjectView<'_>,
    worker: &mut SchemaWorker,
    new: &ParsedSchema,
    old: &Stored,
) -> Result<Vec<String>, WebError> {
    let level = subject.config.level();
    let policy = subject.config.policy();
    let parsed = worker.stored(subject.state, old)?;
    let mut findings = Vec::new();
    for (is_demanded, reader, writer, is_new) in
        [(level.forward, &parsed, new, false), (level.backward, new, &parsed, true)]
    {
        if is_demanded {
            let found = worker.run(|budget| reader.reads(writer, policy, budget))?;
            findings.extend(found.iter().map(|one| errors::truncated(&one.message(is_new))));
        }
    }
    if !findings.is_empty() {
        findings.push(format!("{{oldSchemaVersion: {}}}", old.version));
        findings.push(format!("{{oldSchema: '{}'}}", errors::truncated(&old.content.schema)));
    }
    Ok(findings)
}

/// The violations that `validateFields` reports.
fn reserved_fields(parsed: &ParsedSchema, content: &SchemaContent, latest: Option<&Stored>) -> Vec<String> {
    let reserved = content.metadata.as_deref().map(SchemaMetadata::reserved).unwrap_or_default();
    let before =
        latest.and_then(|one| one.content.metadata.as_deref()).map(SchemaMetadata::reserved).unwrap_or_default();
    let from = "from its metadata which is present in the old schema's metadata";
    let removed =
        before.difference(&reserved).map(|field| format!("The new schema has reserved field {field} removed {from}."));
    let used = reserved.iter().filter(|field| parsed.has_field(field));
    let used = used.map(|field| format!("The new schema has field that conflicts with the reserved field {field}."));
    removed.chain(used).take(ottla_schemas::Incompatibility::COUNT_MAX).collect()
}

/// Builds the records for a new version. It replaces the soft-deleted versions with the same ID, unless a schema
/// references them.
fn records_of(state: &RegistryState, new: &SchemaVersion) -> Vec<crate::record::RawRecord> {
    let context = context_of(&new.subject);
    let key = |version| RegistryKey::Schema(new.subject.to_string(), version);
    let announced =
        (!state.has_context(context)).then(|| RegistryKey::Context(context.into()).with(&RegistryValue::Present));
    let replaced = state.with_guid_in(&new.subject, new.guid).filter(|old| {
        old.is_deleted && old.id == new.id && old.version < new.version && state.referrers(old).next().is_none()
    });
    let replaced = replaced.flat_map(|old| state.tombstones(key(old.version)));
    announced.into_iter().chain(replaced).chain([key(new.version).with(&RegistryValue::Schema(new.clone()))]).collect()
}
