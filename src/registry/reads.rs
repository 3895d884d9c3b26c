//! Builds the responses to read-only requests. Pure. Lists include only what the caller is authorized to see.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::json;

use crate::call::{RegistryCall, json};
use crate::content::Guid;
use crate::entry::SchemaEntry;
use crate::errors;
use crate::scope::RegistryMode;
use crate::state::{RegistryState, Stored};
use crate::subject::{self, ANY_CONTEXT, GLOBAL_CONTEXT, SubjectPermissions, context_name, context_of};
use crate::worker::SchemaWorker;
use ottla_web::{Operation, WebError};

type ReadResult = Result<Vec<u8>, WebError>;
pub(crate) type ResponseChunks = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// The maximum number of entries in a page of schemas or referrers.
const SCHEMAS_PER_PAGE: usize = 1000;
const PAGE_BYTES_MAX: usize = 64 << 20;

#[derive(Serialize)]
struct SubjectAndVersion<'a> {
    subject: &'a str,
    version: i32,
}

pub(crate) fn subjects(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let with_deleted = call.query.flag("deleted");
    let only_deleted = call.query.flag("deletedOnly");
    let prefix = subject::normalized(call.query.get("subjectPrefix").unwrap_or(ANY_CONTEXT));
    let mut is_live: BTreeMap<&str, bool> = BTreeMap::new();
    matching(state, &prefix).for_each(|one| *is_live.entry(&one.subject).or_default() |= !one.is_deleted);
    let listed =
        is_live.into_iter().filter(|(_, is_live)| if only_deleted { !is_live } else { *is_live || with_deleted });
    let listed = listed.map(|(name, _)| name).filter(|name| call.permissions.allow(Operation::Describe, name));
    Ok(json(&call.page(listed, usize::MAX)?))
}

pub(crate) fn versions(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let [with_deleted, only_deleted, negates] =
        ["deleted", "deletedOnly", "deletedAsNegative"].map(|name| call.query.flag(name));
    let subject = call.target(state)?;
    if !state.has_subject(&subject, with_deleted || only_deleted) {
        return Err(errors::subject_not_found(&subject));
    }
    let listed = state.versions(&subject).filter_map(|one| match one.is_deleted {
        true if negates => Some(one.version.wrapping_neg()),
        true => (with_deleted || only_deleted).then_some(one.version),
        false => (negates || !only_deleted).then_some(one.version),
    });
    Ok(json(&call.page(listed, usize::MAX)?))
}

pub(crate) fn version(call: &RegistryCall, state: &RegistryState, worker: &mut SchemaWorker) -> ReadResult {
    let one = version_in_path(call, state, call.query.flag("deleted"))?;
    Ok(json(&SchemaEntry::requested(call, state, worker, one)?))
}

pub(crate) fn version_text(call: &RegistryCall, state: &RegistryState, worker: &mut SchemaWorker) -> ReadResult {
    let one = version_in_path(call, state, call.query.flag("deleted"))?;
    Ok(SchemaEntry::requested(call, state, worker, one)?.schema.into_owned().into_bytes())
}

pub(crate) fn referrers(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let all = state.referrers(version_in_path(call, state, true)?);
    let shown = all.filter(|one| is_listed(call, one) && call.permissions.allow(Operation::Describe, &one.subject));
    Ok(json(&call.page(shown.map(|one| one.id).collect::<BTreeSet<_>>().into_iter(), SCHEMAS_PER_PAGE)?))
}

pub(crate) fn latest_with_metadata(
    call: &RegistryCall,
    state: &RegistryState,
    worker: &mut SchemaWorker,
) -> ReadResult {
    let subject = call.target(state)?;
    let wanted: BTreeMap<&str, &str> = call.query.all("key").zip(call.query.all("value")).collect();
    let has_all = |one: &Stored| wanted.iter().all(|(key, value)| one.content.property(key) == Some(value));
    let mut listed = state.versions(&subject).rev().filter(|one| is_listed(call, one));
    match listed.find(|one| one.content.metadata.is_some() && has_all(one)) {
        Some(one) => Ok(json(&SchemaEntry::requested(call, state, worker, one)?)),
        None => Err(missing(state, &subject, call.query.flag("deleted"), errors::no_such_schema())),
    }
}

pub(crate) fn schema(call: &RegistryCall, state: &RegistryState, worker: &mut SchemaWorker) -> ReadResult {
    let one = id_in_path(call, state)?;
    let max_id = call.query.flag("fetchMaxId").then(|| state.max_id(context_of(&one.subject)));
    let mut entry = SchemaEntry::requested(call, state, worker, one)?;
    entry.id = None;
    entry.max_id = max_id;
    Ok(json(&entry))
}

pub(crate) fn schema_text(call: &RegistryCall, state: &RegistryState, worker: &mut SchemaWorker) -> ReadResult {
    Ok(SchemaEntry::requested(call, state, worker, id_in_path(call, state)?)?.schema.into_owned().into_bytes())
}

pub(crate) fn subjects_of_id(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    Ok(json(&call.page(subjects_using_id(call, state)?.into_keys(), usize::MAX)?))
}

pub(crate) fn versions_of_id(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let all =
        subjects_using_id(call, state)?.into_iter().map(|(subject, version)| SubjectAndVersion { subject, version });
    Ok(json(&call.page(all, usize::MAX)?))
}

pub(crate) fn schema_of_guid(call: &RegistryCall, state: &RegistryState, worker: &mut SchemaWorker) -> ReadResult {
    let one = readable(&call.permissions, state.with_guid(guid_in_path(call)?), &call.parameter)?;
    let mut entry = SchemaEntry::requested(call, state, worker, one)?;
    entry.subject = None;
    entry.version = None;
    entry.id = None;
    Ok(json(&entry))
}

pub(crate) fn ids_of_guid(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let guid = guid_in_path(call)?;
    readable(&call.permissions, state.with_guid(guid), &call.parameter)?;
    let shown = state.with_guid(guid).filter(|one| call.permissions.allow(Operation::Read, &one.subject));
    let ids: BTreeSet<_> = shown.map(|one| (context_name(context_of(&one.subject)), one.id)).collect();
    Ok(json(&call.page(ids.iter().map(|(context, id)| json!({ "context": context, "id": id })), usize::MAX)?))
}

pub(crate) fn schemas(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    Ok(schema_list(call, state)?.flatten().collect())
}

/// The response to `GET /schemas`, as chunks that are generated on demand.
pub(crate) fn schema_list(call: &RegistryCall, state: &RegistryState) -> Result<ResponseChunks, WebError> {
    let prefix = subject::normalized(call.query.get("subjectPrefix").unwrap_or_default());
    let mut aliases: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let shown = |alias: &&str| call.query.flag("aliases") && call.permissions.allow(Operation::Describe, alias);
    for alias in state.aliases().filter(shown).filter(|alias| has_prefix(alias, &prefix)) {
        aliases.entry(state.resolve_alias(alias)).or_default().push(alias);
    }
    let aliased =
        aliases.keys().filter(|target| !has_prefix(target, &prefix)).flat_map(|target| state.versions(target));
    let mut all = matching(state, &prefix).chain(aliased).filter(|one| is_listed(call, one)).peekable();
    let only_latest = call.query.flag("latestOnly");
    let listed = std::iter::from_fn(|| {
        let mut one = all.next()?;
        while let Some(later) = all.next_if(|next| only_latest && next.subject == one.subject) {
            one = later;
        }
        Some(one)
    });
    let rule_type = call.query.get("ruleType").filter(|name| !name.is_empty());
    let has_rule =
        |one: &Stored| rule_type.is_none_or(|name| one.content.rule_set.iter().any(|set| set.has_type(name)));
    let listed = listed.filter(|one| has_rule(one) && call.permissions.allow(Operation::Read, &one.subject));
    let page = call.page(listed, SCHEMAS_PER_PAGE)?;
    if page.iter().map(|one| one.content.bytes()).sum::<usize>() > PAGE_BYTES_MAX {
        return Err(WebError::new(
            422,
            "The response would exceed 64 MiB: use the limit and offset parameters to request fewer schemas",
        ));
    }
    let aliases_of =
        |one: &Stored| aliases.get(&*one.subject).into_iter().flatten().map(|it| (*it).to_owned()).collect();
    let page: Vec<(Stored, Vec<String>)> = page.into_iter().map(|one| (one.clone(), aliases_of(one))).collect();
    let entries = page.into_iter().enumerate().map(|(place, (one, aliases))| {
        let mut entry = SchemaEntry::of(&one);
        entry.aliases = aliases.iter().map(String::as_str).collect();
        [&b","[..place.min(1)], &json(&entry)].concat()
    });
    Ok(Box::new([b"[".to_vec()].into_iter().chain(entries).chain([b"]".to_vec()])))
}

pub(crate) fn config(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let scope = call.subject.as_str();
    let in_force = state.config(&call.subject);
    match state.own_config(scope).cloned() {
        Some(mut own) if !call.query.flag("defaultToGlobal") => {
            own.compatibility_level = in_force.compatibility_level;
            Ok(json(&own))
        }
        _ if is_inherited(call) => Ok(json(&in_force)),
        _ => Err(errors::not_configured(40408, scope, "compatibility")),
    }
}

pub(crate) fn mode(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let inherited = || is_inherited(call).then(|| state.mode(&call.subject));
    let mode: Option<RegistryMode> = state.own_mode(&call.subject).or_else(inherited);
    Ok(json(&json!({ "mode": mode.ok_or_else(|| errors::not_configured(40409, &call.subject, "mode"))? })))
}

pub(crate) fn contexts(call: &RegistryCall, state: &RegistryState, _: &mut SchemaWorker) -> ReadResult {
    let may_see = |subject: &str| call.permissions.allow(Operation::Describe, subject);
    let shown =
        state.contexts().filter(|context| may_see(context) || state.in_scope(context).any(|one| may_see(&one.subject)));
    let prefix = call.query.get("contextPrefix").unwrap_or_default();
    let names = [""].into_iter().chain(shown).map(context_name).filter(|name| name.starts_with(prefix));
    Ok(json(&call.page(names, usize::MAX)?))
}

/// Finds a version of a subject, falling back to a subject with the same name in another context.
pub(crate) fn find_version<'a>(
    permissions: &SubjectPermissions,
    state: &'a RegistryState,
    subject: &str,
    version: i32,
    with_deleted: bool,
) -> Result<&'a Stored, WebError> {
    let mut found = state.same_name_subjects(subject).filter_map(|name| state.version(&name, version, with_deleted));
    let found = found.find(|one| permissions.allow(Operation::Read, &one.subject));
    found.ok_or_else(|| missing(state, subject, with_deleted, errors::version_not_found(version)))
}

/// Finds a version with this ID: in `subject`, in a subject with the same name in another context, or else in any
/// subject of its context.
pub(crate) fn find_id<'a>(
    permissions: &SubjectPermissions,
    state: &'a RegistryState,
    subject: &str,
    id: i32,
) -> Result<&'a Stored, WebError> {
    let (context, name) = subject::split(subject);
    let named =
        state.same_name_subjects(subject).take_while(|_| !name.is_empty()).find_map(|one| state.with_id_in(&one, id));
    let context = named.map_or(context, |one| context_of(&one.subject));
    readable(permissions, named.into_iter().chain(state.with_id(context, id)), id)
}

/// True if no record that has yet to be replayed can change the result of [`find_id`], other than by deleting it.
pub(crate) fn is_id_final(state: &RegistryState, subject: &str, id: i32) -> bool {
    let (context, name) = subject::split(subject);
    !context.is_empty() || name.is_empty() || state.with_id_in(subject, id).is_some()
}

/// The first of `subjects_using_id`, which are versions with the same schema, that the caller may read.
pub(crate) fn readable<'a>(
    permissions: &SubjectPermissions,
    mut subjects_using_id: impl Iterator<Item = &'a Stored>,
    id: impl std::fmt::Display,
) -> Result<&'a Stored, WebError> {
    let first = subjects_using_id.next().ok_or_else(|| errors::schema_not_found(&id))?;
    let found =
        [first].into_iter().chain(subjects_using_id).find(|one| permissions.allow(Operation::Read, &one.subject));
    found.ok_or_else(|| {
        permissions.audit_hidden(Operation::Read, &first.subject);
        WebError::new(
            40301,
            format!(
                "Access to schema {id} denied: you need Read permission on a topic that has this schema registered \
                under one of its subjects"
            ),
        )
    })
}

/// Returns "subject not found" if the subject itself is missing, and `otherwise` if it exists.
pub(crate) fn missing(state: &RegistryState, subject: &str, with_deleted: bool, otherwise: WebError) -> WebError {
    if state.has_subject(subject, with_deleted) { otherwise } else { errors::subject_not_found(subject) }
}

fn version_in_path<'a>(
    call: &RegistryCall,
    state: &'a RegistryState,
    with_deleted: bool,
) -> Result<&'a Stored, WebError> {
    find_version(&call.permissions, state, &call.target(state)?, call.version()?, with_deleted)
}

fn id_in_path<'a>(call: &RegistryCall, state: &'a RegistryState) -> Result<&'a Stored, WebError> {
    let id = call.parameter.parse().map_err(|_| WebError::new(404, "HTTP 404 Not Found"))?;
    find_id(&call.permissions, state, &state.resolve_alias(&call.queried_subject()), id)
}

fn guid_in_path(call: &RegistryCall) -> Result<Guid, WebError> {
    uuid::Uuid::try_parse(&call.parameter)
        .map(uuid::Uuid::into_bytes)
        .map_err(|_| errors::schema_not_found(&call.parameter))
}

/// The subjects that use the schema ID in the request path, each with its newest version that has this ID.
fn subjects_using_id<'a>(call: &RegistryCall, state: &'a RegistryState) -> Result<BTreeMap<&'a str, i32>, WebError> {
    let found = id_in_path(call, state)?;
    let all = state.with_id(context_of(&found.subject), found.id);
    let mut newest = BTreeMap::new();
    for one in all.filter(|one| is_listed(call, one) && call.permissions.allow(Operation::Describe, &one.subject)) {
        let version = newest.entry(&*one.subject).or_insert(one.version);
        *version = one.version.max(*version);
    }
    Ok(newest)
}

fn is_listed(call: &RegistryCall, one: &Stored) -> bool {
    !one.is_deleted || call.query.flag("deleted")
}

/// True if a scope without its own config or mode reports the effective one instead.
fn is_inherited(call: &RegistryCall) -> bool {
    matches!(call.subject.as_str(), "" | GLOBAL_CONTEXT) || call.query.flag("defaultToGlobal")
}

fn matching<'a>(state: &'a RegistryState, prefix: &'a str) -> impl Iterator<Item = &'a Stored> {
    let front = if prefix.starts_with(ANY_CONTEXT) { "" } else { prefix };
    state.with_prefix(front).filter(move |one| has_prefix(&one.subject, prefix))
}

fn has_prefix(subject: &str, prefix: &str) -> bool {
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(front) => subject::split(subject).1.starts_with(front),
        None => subject.starts_with(prefix) && context_of(subject) == context_of(prefix),
    }
}
