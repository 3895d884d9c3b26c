//! Parses the JSON files of a seed. Each is an array. ACLs, quotas and policies have the form that `ottla acls list`,
//! `ottla configs --quotas` and `ottla policies list` print with `--json`. Pure.
//!
//! Invariants: an error names the line. An unknown field is an error, because ignoring it could widen an ACL.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::{check_new_acl, parse_host, parse_operation};
use crate::quantities::setting_value;
use ottla_client::{ClientQuotaEntity, QuotaEntityType};
use ottla_config::topic_policies::TopicPolicies;
use ottla_security::acl::{
    Acl, AclRule, CLUSTER_NAME, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD, is_host,
};
use ottla_security::roles::check_acl;

const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

/// The limit and the line of each quota, by its owner and key.
pub(super) type SeedQuotas = BTreeMap<(ClientQuotaEntity, String), (f64, usize)>;

/// The properties of a subject that its schema file cannot express.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubjectEntry {
    pub subject: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<ReferenceEntry>,
    #[serde(skip)]
    pub line: usize,
}

/// A reference to the latest version of a subject.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReferenceEntry {
    pub name: String,
    pub subject: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AclEntry {
    principal: String,
    permission: Option<String>,
    /// One operation, or a list.
    operation: Value,
    resource_type: String,
    pattern_type: Option<String>,
    name: Option<String>,
    host: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QuotaEntry {
    entity: BTreeMap<String, Option<String>>,
    key: String,
    value: Value,
}

/// The ACLs, and warnings about those that a broker would store although they match nothing.
pub(super) fn parse_acls(text: &str) -> Result<(BTreeSet<Acl>, Vec<String>), String> {
    let mut acls = BTreeSet::new();
    let mut warnings = Vec::new();
    for_each_entry(text, |entry: AclEntry, line| {
        let parsed = entry.acls()?;
        let doubt = |acl: &Acl| check_new_acl(acl).and_then(|()| parse_host(&acl.rule.host)).err();
        warnings.extend(parsed.iter().find_map(doubt).map(|why| format!("line {line}: {why}")));
        acls.extend(parsed);
        Ok(())
    })?;
    Ok((acls, warnings))
}

pub(super) fn parse_quotas(text: &str) -> Result<SeedQuotas, String> {
    let mut quotas = SeedQuotas::new();
    for_each_entry(text, |QuotaEntry { entity, key, value }, line| {
        let kinds = QuotaEntityType::ALL.map(|kind| (kind.name(), kind));
        let part = |(kind, name): (String, Option<String>)| Ok((one_of("entity", &kind, kinds)?, name));
        let owner = ClientQuotaEntity(entity.into_iter().map(part).collect::<Result<_, String>>()?);
        if owner.0.is_empty() {
            return Err("\"entity\" is empty: expected user, client-id or ip".into());
        }
        if !owner.keys().contains(&key.as_str()) {
            return Err(format!("{key} is not a valid quota for {owner}: expected one of {}", owner.keys().join(", ")));
        }
        let limit = value.as_f64().or_else(|| setting_value(&key, value.as_str()?).trim().parse().ok());
        let limit = limit.filter(|limit| limit.is_finite() && *limit > 0.0);
        let limit = limit.ok_or_else(|| format!("invalid value {value} for {key}: expected a positive number"))?;
        match quotas.insert((owner, key), (limit, line)) {
            Some((other, first)) if other != limit => Err(format!("line {first} sets the same quota")),
            _ => Ok(()),
        }
    })?;
    Ok(quotas)
}

pub(super) fn parse_policies(text: &str) -> Result<TopicPolicies, String> {
    let mut definitions: Vec<Value> = Vec::new();
    for_each_entry(text, |definition: Value, _| {
        let name = &definition["name"];
        TopicPolicies::parse(&json!([definition]).to_string())?;
        if definitions.iter().any(|other| other["name"] == *name) {
            return Err(format!("another policy has the name {name}"));
        }
        definitions.push(definition);
        Ok(())
    })?;
    Ok(TopicPolicies::parse(&json!(definitions).to_string())?)
}

pub(super) fn parse_subjects(text: &str) -> Result<BTreeMap<String, SubjectEntry>, String> {
    let mut subjects = BTreeMap::new();
    for_each_entry(text, |entry: SubjectEntry, line| {
        let level = |text: &str| one_of("compatibility", text, LEVELS.map(|level| (level, level))).map(str::to_owned);
        let entry =
            SubjectEntry { compatibility: entry.compatibility.as_deref().map(level).transpose()?, line, ..entry };
        match subjects.insert(entry.subject.clone(), entry) {
            Some(first) => Err(format!("line {} has the same subject", first.line)),
            None => Ok(()),
        }
    })?;
    Ok(subjects)
}

impl AclEntry {
    fn acls(&self) -> Result<Vec<Acl>, String> {
        let principal = self.principal.trim();
        if principal.split_once(':').is_none_or(|(kind, name)| kind.is_empty() || name.is_empty()) {
            return Err(format!("invalid value \"{principal}\" for principal: expected User:NAME or Role:NAME"));
        }
        let permissions = Permission::ALL_VALUES.iter().map(|it| (it.name(), *it));
        let permission = one_of("permission", self.permission.as_deref().unwrap_or("ALLOW"), permissions)?;
        let host = self.host.as_deref().unwrap_or(WILDCARD).trim();
        let host = parse_host(host).or_else(|why| if is_host(host) { Ok(host.to_owned()) } else { Err(why) })?;
        let operations = self.operation.as_array().map_or(std::slice::from_ref(&self.operation), Vec::as_slice);
        if operations.is_empty() {
            return Err("\"operation\" is empty".into());
        }
        let pattern = self.pattern()?;
        let acl = |value: &Value| {
            let operation = parse_operation(value.as_str().unwrap_or_default());
            let operation = operation.map_err(|why| format!("invalid value {value} for operation: {why}"))?;
            let rule = AclRule { principal: principal.to_owned(), host: host.clone(), operation, permission };
            let acl = Acl { pattern: pattern.clone(), rule };
            check_acl(&acl).map(|()| acl)
        };
        operations.iter().map(acl).collect()
    }

    fn pattern(&self) -> Result<ResourcePattern, String> {
        let resource_types = ResourceType::ALL_VALUES.iter().map(|it| (it.name(), *it));
        let resource_type = one_of("resource_type", &self.resource_type, resource_types)?;
        let pattern_types = PatternType::ALL_VALUES.iter().map(|it| (it.name(), *it));
        let pattern_type = one_of("pattern_type", self.pattern_type.as_deref().unwrap_or("LITERAL"), pattern_types)?;
        let name = match (resource_type, self.name.as_deref()) {
            (ResourceType::Cluster, None | Some(CLUSTER_NAME)) => CLUSTER_NAME,
            (ResourceType::Cluster, _) => return Err(format!("the name of the cluster must be {CLUSTER_NAME}")),
            (_, None | Some("")) => return Err("\"name\" is missing. Use * to match all names".into()),
            (_, Some(name)) => name,
        };
        Ok(ResourcePattern { resource_type, pattern_type, name: name.to_owned() })
    }
}

/// Calls `read` with each entry of a JSON array, and the line on which the entry starts.
fn for_each_entry<T: DeserializeOwned>(
    text: &str,
    mut read: impl FnMut(T, usize) -> Result<(), String>,
) -> Result<(), String> {
    const BLANKS: [char; 4] = [' ', '\t', '\n', '\r'];
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if !text.trim_start_matches(BLANKS).starts_with('[') {
        let line = text.lines().position(|line| !line.trim().is_empty()).unwrap_or(0) + 1;
        return Err(format!("line {line}: expected a JSON array, such as [] for no entries"));
    }
    let entries: Vec<IgnoredAny> = serde_json::from_str(&text).map_err(|error| located(&error, 1))?;
    let mut rest = &text[..];
    let mut line = 1;
    for _ in entries {
        // The array is valid, so one bracket or comma precedes each entry.
        let start = rest.trim_start_matches(BLANKS)[1..].trim_start_matches(BLANKS);
        line += rest[..rest.len() - start.len()].matches('\n').count();
        if !start.starts_with('{') {
            return Err(format!("line {line}: expected a JSON object"));
        }
        let mut stream = serde_json::Deserializer::from_str(start).into_iter::<T>();
        if let Some(entry) = stream.next().transpose().map_err(|error| located(&error, line))? {
            read(entry, line).map_err(|why| format!("line {line}: {why}"))?;
        }
        let (entry, after) = start.split_at(stream.byte_offset());
        line += entry.matches('\n').count();
        rest = after;
    }
    Ok(())
}

/// The error of a text that starts on `first_line` of its file.
fn located(error: &serde_json::Error, first_line: usize) -> String {
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    format!("line {}: {}", first_line + error.line().max(1) - 1, message.trim_end_matches(&position))
}

/// The value whose name is `text`, in any case and with or without separators.
fn one_of<T>(field: &str, text: &str, values: impl IntoIterator<Item = (&'static str, T)>) -> Result<T, String> {
    let letters = |text: &str| text.replace(['-', '_', ' '], "").to_ascii_uppercase();
    let mut names = Vec::new();
    for (name, value) in values {
        if letters(name) == letters(text) {
            return Ok(value);
        }
        names.push(name);
    }
    Err(format!("invalid value \"{text}\" for {field}: expected one of {}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: &str = r#"{"principal": "User:a", "operation": "read", "resource_type": "topic", "name": "t"}"#;

    #[test]
    fn an_acl_is_the_same_in_every_spelling() {
        let listed = r#"[{"principal":"User:a","permission":"ALLOW","operation":["READ"],"resource_type":"TOPIC",
            "pattern_type":"LITERAL","name":"t","host":"*"}]"#;
        assert_eq!(parse_acls(listed).unwrap().0.len(), 1);
        assert_eq!(parse_acls(&format!("\r\n[ {READ} ,\r\n{READ}]")), parse_acls(listed));
    }

    #[test]
    fn an_error_names_its_line() {
        for (second, expected) in [
            (READ.replace("read", "reed"), "line 4: invalid value \"reed\" for operation"),
            (READ.replace("\"name\"", "\n\"prefix\""), "line 5: unknown field `prefix`"),
            (READ.replace("User:", ""), "line 4: invalid value \"a\" for principal"),
            (format!("{READ},"), "line 5: trailing comma"),
            ("[]".to_owned(), "line 4: expected a JSON object"),
        ] {
            let error = parse_acls(&format!("[\n{READ},\n\n{second}\n]")).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
        assert!(parse_acls("").unwrap_err().starts_with("line 1: expected a JSON array"));
    }

    #[test]
    fn a_quota_may_have_a_unit() {
        let quota = |value| format!(r#"{{"entity": {{"user": null}}, "key": "producer_byte_rate", "value": {value}}}"#);
        let parse = |second| parse_quotas(&format!("[{},\n{}]", quota("2000000"), quota(second)));
        assert_eq!(Vec::from_iter(parse("\"2MB/s\"").unwrap().into_values()), [(2e6, 2)]);
        assert_eq!(parse("1").unwrap_err(), "line 2: line 1 sets the same quota");
    }
}
