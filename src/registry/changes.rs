//! Decides the requests that delete something, or that change a config or a mode. Pure.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::annotations::RuleSet;
use crate::call::{RegistryCall, RegistryDecision, json};
use crate::content::{SchemaVersion, json_bytes};
use crate::errors;
use crate::reads::missing;
use crate::record::{RawRecord, RegistryKey, RegistryValue};
use crate::scope::{CompatibilityLevel, RegistryMode, ScopeConfig};
use crate::state::{RegistryEntrySize, RegistryState, Stored};
use crate::subject::{self, GLOBAL_CONTEXT, RESERVED_NAME, context_of};
use ottla_web::{Operation, WebError};

type DecisionResult = Result<RegistryDecision<Vec<u8>>, WebError>;

/// The field name of the compatibility level in a request and in a record, respectively.
const LEVEL_NAMES: (&str, &str) = ("compatibility", "compatibilityLevel");

pub(crate) fn delete_version(call: &RegistryCall, state: &RegistryState) -> DecisionResult {
    let subject = call.target(state)?;
    let version = call.version()?;
    let is_permanent = call.query.flag("permanent");
    let one = state.version(&subject, version, true);
    let one = one.ok_or_else(|| missing(state, &subject, true, errors::version_not_found(version)))?;
    let what = format_args!("Subject '{subject}' Version {}", one.version);
    if one.is_deleted && !is_permanent {
        return Err(errors::soft_deleted(40406, what));
    }
    check_writable(state, &subject)?;
    check_unreferenced(state, one, |referrer| is_permanent || !referrer.is_deleted)?;
    let records = if !is_permanent {
        let deleted = RegistryValue::Schema(SchemaVersion { is_deleted: true, ..SchemaVersion::clone(one) });
        vec![RegistryKey::Schema(subject, one.version).with(&deleted)]
    } else if !one.is_deleted {
        return Err(errors::not_soft_deleted(40407, what));
    } else {
        let is_last = state.versions(&subject).nth(1).is_none();
        [erasure(state, &[one]), if is_last { settings_tombstones(state, &subject) } else { Vec::new() }].concat()
    };
    Ok(RegistryDecision { records, response: json(&one.version) })
}

pub(crate) fn delete_subject(call: &RegistryCall, state: &RegistryState) -> DecisionResult {
    let subject = call.target(state)?;
    let is_permanent = call.query.flag("permanent");
    let highest = state.versions(&subject).next_back().ok_or_else(|| errors::subject_not_found(&subject))?.version;
    let due: Vec<&Stored> = state.versions(&subject).filter(|one| is_permanent || !one.is_deleted).collect();
    if due.is_empty() {
        return Err(errors::soft_deleted(40404, format_args!("Subject '{subject}'")));
    }
    check_writable(state, &subject)?;
    for one in &due {
        check_unreferenced(state, one, |referrer| {
            referrer.subject != one.subject && (is_permanent || !referrer.is_deleted)
        })?;
        if is_permanent && !one.is_deleted {
            return Err(errors::not_soft_deleted(40405, format_args!("Subject '{subject}'")));
        }
    }
    let records = match is_permanent {
        true => [erasure(state, &due), settings_tombstones(state, &subject)].concat(),
        false => vec![
            RegistryKey::DeleteSubject(subject).with(&RegistryValue::DeleteSubject { version: highest, max_id: None }),
        ],
    };
    Ok(RegistryDecision { records, response: json(&due.iter().map(|one| one.version).collect::<Vec<_>>()) })
}

/// Updates the config fields that are present in the request. A `null` value removes the field.
pub(crate) fn put_config(call: &RegistryCall, state: &RegistryState) -> DecisionResult {
    let scope = &call.subject;
    let sent = call.json::<Map<String, Value>>()?;
    subject::check(scope, true)?;
    let mut fields = fields_of(&state.own_config(scope).cloned().unwrap_or_default());
    for (name, value) in sent.into_iter().filter(|(name, _)| name != LEVEL_NAMES.1) {
        let name = if name == LEVEL_NAMES.0 { LEVEL_NAMES.1.to_owned() } else { name };
        let value = checked_field(&name, value)?;
        let alone = serde_json::from_value::<ScopeConfig>(json!({ &name: value }));
        let alone = alone.map_err(|why| WebError::new(400, format!("Invalid value for field {name}: {why:.1000}")))?;
        alone.default_rule_set.iter().chain(&alone.override_rule_set).try_for_each(RuleSet::check)?;
        fields.insert(name, value);
    }
    check_writable(state, scope)?;
    let config: ScopeConfig = serde_json::from_value(fields.into()).expect("each field was read alone");
    let size = RegistryEntrySize { bytes: scope.len() + json_bytes(&config), overhead_bytes: config.overhead_bytes() };
    state.check_capacity(call.permissions.owner(), 0, size)?;
    let mut response = fields_of(&config);
    response.remove(LEVEL_NAMES.1).map(|level| response.insert(LEVEL_NAMES.0.into(), level));
    let record = RegistryKey::Config(scope.clone()).with(&RegistryValue::Config(config.into()));
    Ok(RegistryDecision { records: vec![record], response: json(&response) })
}

pub(crate) fn delete_config(call: &RegistryCall, state: &RegistryState) -> DecisionResult {
    let scope = call.subject.as_str();
    let own = state.own_config(&call.subject);
    let old = own.cloned().or_else(|| is_root_scope(scope).then(ScopeConfig::default));
    let mut old = old.ok_or_else(|| errors::subject_not_found(scope))?;
    old.compatibility_level = state.config(scope).compatibility_level;
    check_writable(state, scope)?;
    let records = own.map(|_| state.tombstones(RegistryKey::Config(scope.into()))).unwrap_or_default();
    Ok(RegistryDecision { records, response: json(&old) })
}

pub(crate) fn put_mode(call: &RegistryCall, state: &RegistryState) -> DecisionResult {
    let scope = &call.subject;
    let sent = call.json::<Map<String, Value>>()?;
    subject::check(scope, true)?;
    check_mode_mutability(state)?;
    if sent.get("mode") == Some(&Value::Null) {
        let records = state.own_mode(scope).map(|_| state.tombstones(RegistryKey::Mode(scope.clone())));
        return Ok(RegistryDecision { records: records.unwrap_or_default(), response: json(&json!({ "mode": null })) });
    }
    let name = sent.get("mode").and_then(Value::as_str).unwrap_or_default();
    let invalid = || WebError::new(42204, "Invalid mode. Valid values are READWRITE, READONLY, and IMPORT.");
    let mode = RegistryMode::named(name).ok_or_else(invalid)?;
    if mode == RegistryMode::Import {
        // An import chooses its own IDs, and all subjects in a context share one ID space.
        call.permissions.authorize(Operation::AlterConfigs, "")?;
    }
    let mut records = Vec::new();
    if mode == RegistryMode::Import && state.mode(scope) != mode && !call.query.flag("force") {
        let due: Vec<&Stored> = state.in_scope(if is_root_scope(scope) { "" } else { scope }).collect();
        if due.iter().any(|one| !one.is_deleted) {
            return Err(errors::not_permitted("Cannot import since found existing subjects"));
        }
        for one in &due {
            call.permissions.authorize(Operation::Delete, &one.subject)?;
            check_unreferenced(state, one, |_| true)?;
        }
        records = erasure(state, &due);
        records.push(RegistryKey::ClearSubject(scope.clone()).with(&RegistryValue::Present));
    }
    if state.own_mode(scope).is_none() && !is_root_scope(scope) {
        state.check_capacity(
            call.permissions.owner(),
            0,
            RegistryEntrySize { bytes: scope.len(), overhead_bytes: 0 },
        )?;
    }
    records.push(RegistryKey::Mode(scope.clone()).with(&RegistryValue::Mode(mode)));
    Ok(RegistryDecision { records, response: json(&json!({ "mode": name })) })
}

pub(crate) fn delete_mode(call: &RegistryCall, state: &RegistryState) -> DecisionResult {
    let scope = call.subject.as_str();
    let is_recursive = call.query.flag("recursive");
    let old = state.own_mode(scope).or(is_root_scope(scope).then_some(RegistryMode::ReadWrite));
    if old.is_none() && !is_recursive {
        return Err(errors::subject_not_found(scope));
    }
    check_mode_mutability(state)?;
    let below = state.with_mode_in(scope).take_while(|_| is_recursive && context_of(scope) == scope);
    let due: Vec<&str> = state.own_mode(scope).map(|_| scope).into_iter().chain(below).collect();
    due.iter().try_for_each(|scope| call.permissions.authorize(Operation::AlterConfigs, scope))?;
    let records = due.into_iter().flat_map(|scope| state.tombstones(RegistryKey::Mode(scope.into()))).collect();
    Ok(RegistryDecision { records, response: json(&old.map_or(json!({}), |mode| json!({ "mode": mode }))) })
}

/// Deletes an empty context. The response has no body.
pub(crate) fn delete_context(call: &RegistryCall, state: &RegistryState) -> DecisionResult {
    let context = subject::context_named(&call.parameter)?;
    if state.in_scope(&context).any(|one| context_of(&one.subject) == context) {
        return Err(WebError::new(42211, format!("The specified context '{}' is not empty.", call.parameter)));
    }
    let is_listed = !context.is_empty() && state.has_context(&context);
    let records = if is_listed { state.tombstones(RegistryKey::Context(context)) } else { Vec::new() };
    Ok(RegistryDecision { records, response: Vec::new() })
}

/// Builds the record that makes a context's IDs continue above `id`.
pub(crate) fn max_id_record(context: &str, id: i32) -> RawRecord {
    let value = RegistryValue::DeleteSubject { version: 0, max_id: Some(id) };
    RegistryKey::DeleteSubject(format!("{context}{RESERVED_NAME}")).with(&value)
}

/// Builds the records that permanently delete versions while preserving the highest ID of each context.
fn erasure(state: &RegistryState, versions: &[&Stored]) -> Vec<RawRecord> {
    let highest = versions.iter().map(|one| (context_of(&one.subject), one.id));
    let highest: BTreeSet<_> = highest.filter(|(context, id)| state.max_id(context) == *id).collect();
    let kept = highest.into_iter().map(|(context, id)| max_id_record(context, id));
    let keys = versions.iter().rev().map(|one| RegistryKey::Schema(one.subject.to_string(), one.version));
    kept.chain(keys.flat_map(|key| state.tombstones(key))).collect()
}

/// The records that delete the mode and the config of a subject.
fn settings_tombstones(state: &RegistryState, subject: &str) -> Vec<RawRecord> {
    let mode = state.own_mode(subject).map(|_| RegistryKey::Mode(subject.into()));
    let config = state.own_config(subject).map(|_| RegistryKey::Config(subject.into()));
    mode.into_iter().chain(config).flat_map(|key| state.tombstones(key)).collect()
}

/// Validates a config field and converts it to its stored form.
fn checked_field(name: &str, value: Value) -> Result<Value, WebError> {
    let text = value.as_str().unwrap_or_default().to_uppercase();
    let why = match name {
        _ if value.is_null() => return Ok(value),
        "aliasForDeks" => {
            return Err(WebError::new(422, "aliasForDeks is not supported: there is no DEK registry"));
        }
        "compatibilityLevel" if CompatibilityLevel::named(&text).is_none() => {
            "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, \
             forward_transitive, and full_transitive"
        }
        "compatibilityPolicy" if !matches!(text.as_str(), "STRICT" | "LENIENT") => {
            "Invalid compatibility policy. Valid values are strict and lenient"
        }
        "compatibilityLevel" | "compatibilityPolicy" => return Ok(text.into()),
        "normalize" | "validateFields" | "validateNewSchemas" | "validateRules"
            if matches!(&*text, "TRUE" | "FALSE") =>
        {
            return Ok((text == "TRUE").into());
        }
        _ => return Ok(value),
    };
    Err(WebError::new(42203, why))
}

fn fields_of(config: &ScopeConfig) -> Map<String, Value> {
    json!(config).as_object().cloned().unwrap_or_default()
}

/// True for the scopes that always have a config and a mode.
fn is_root_scope(scope: &str) -> bool {
    matches!(scope, "" | GLOBAL_CONTEXT)
}

fn check_writable(state: &RegistryState, scope: &str) -> Result<(), WebError> {
    let what = if scope.is_empty() { "The registry".to_owned() } else { format!("Subject {scope}") };
    if state.mode(scope).is_read_only() {
        Err(errors::not_permitted(format!("{what} is in read-only mode")))
    } else {
        Ok(())
    }
}

fn check_mode_mutability(state: &RegistryState) -> Result<(), WebError> {
    let why = "Mode changes are not allowed (ottla.registry.mode.mutability)";
    if state.settings.mode_mutability { Ok(()) } else { Err(errors::not_permitted(why)) }
}

fn check_unreferenced(state: &RegistryState, one: &Stored, counts: impl Fn(&Stored) -> bool) -> Result<(), WebError> {
    if state.referrers(one).any(counts) { Err(errors::reference_exists(&one.subject, one.version)) } else { Ok(()) }
}
