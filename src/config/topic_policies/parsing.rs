//! Parses the JSON of `ottla.topic.policies`. Pure.
//!
//! Invariant: a field that is unknown or has the wrong type is an error, because ignoring it would weaken a policy.

use serde_json::{Map, Value};

use super::TopicPolicy;
use super::rules::{PARTITIONS, PolicyRule, REPLICATION_FACTOR, amount, canonical, fallback_key};
use crate::java_pattern::{JavaPattern, java_pattern_within};
use crate::table::{SettingRow, topic_row};
use crate::value::{SettingType, trim};

/// Below the 32,767 bytes that a string can have in the older versions of Kafka's requests.
const TEXT_BYTES_MAX: usize = 32_000;
/// The limit across all policies. Each pattern is compiled once, and may be evaluated for every change to a topic.
const PATTERNS_MAX: usize = 200;
const PATTERN_MEMORY_BYTES_MAX: usize = 256 << 10;
const NAME_BYTES_MAX: usize = 64;

const FIELDS: [&str; 7] =
    ["name", "topics", "exclude", PARTITIONS, REPLICATION_FACTOR, "settings", "deletion_protection"];

type PolicyFields = Map<String, Value>;

pub(super) fn policies(text: &str) -> Result<Vec<TopicPolicy>, String> {
    let text = trim(text);
    if text.is_empty() {
        return Ok(Vec::new());
    }
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the value has {} bytes, but the limit is {TEXT_BYTES_MAX}", text.len()));
    }
    let json: Value = serde_json::from_str(text).map_err(|why| format!("invalid JSON: {why}"))?;
    let items = json.as_array().ok_or("expected a JSON array of policies")?;
    let lists = items.iter().flat_map(|item| [&item["topics"], &item["exclude"]]);
    if lists.filter_map(Value::as_array).map(Vec::len).sum::<usize>() > PATTERNS_MAX {
        return Err(format!("the policies have more than {PATTERNS_MAX} patterns; combine patterns with |"));
    }
    let mut policies: Vec<TopicPolicy> = Vec::new();
    for (index, item) in items.iter().enumerate() {
        let name = name(item).map_err(|why| format!("policy number {}: {why}", index + 1))?;
        if policies.iter().any(|policy| policy.name == name) {
            return Err(format!("policy {name}: name: another policy has the same name"));
        }
        policies.push(policy(name, item).map_err(|why| format!("policy {name}: {why}"))?);
    }
    Ok(policies)
}

fn name(item: &Value) -> Result<&str, String> {
    let is_legal = |name: &&str| {
        (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    let expected = || format!("name: expected 1 to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' or '-'");
    item["name"].as_str().filter(is_legal).ok_or_else(expected)
}

fn policy(name: &str, item: &Value) -> Result<TopicPolicy, String> {
    let fields = object(item, &FIELDS)?;
    let topics = patterns(fields.get("topics")).map_err(|why| format!("topics: {why}"))?;
    if topics.is_empty() {
        return Err("topics: expected at least one regular expression, such as \".*\"".to_owned());
    }
    let exclude = patterns(fields.get("exclude")).map_err(|why| format!("exclude: {why}"))?;
    let mut rules = Vec::new();
    for subject in [PARTITIONS, REPLICATION_FACTOR] {
        if let Some(bounds) = fields.get(subject) {
            rules.push(count_rule(subject, bounds).map_err(|why| format!("{subject}: {why}"))?);
        }
    }
    if let Some(settings) = fields.get("settings") {
        for (key, rule) in settings.as_object().ok_or("settings: expected an object with topic settings as keys")? {
            let row = topic_row(key).ok_or_else(|| format!("settings: unknown topic setting {key}"))?;
            rules.push(setting_rule(row, rule).map_err(|why| format!("settings: {key}: {why}"))?);
        }
    }
    let protection = fields.get("deletion_protection").map_or(Some(false), Value::as_bool);
    let has_deletion_protection = protection.ok_or("deletion_protection: expected true or false")?;
    let name = name.to_owned();
    let definition = fields.clone();
    Ok(TopicPolicy { name, has_deletion_protection, definition, topics, exclude, rules })
}

fn object<'a>(value: &'a Value, known: &[&str]) -> Result<&'a PolicyFields, String> {
    let fields = value.as_object().ok_or_else(|| format!("expected an object with {}", known.join(", ")))?;
    match fields.keys().find(|key| !known.contains(&key.as_str())) {
        Some(key) => Err(format!("unknown field {key}: expected one of {}", known.join(", "))),
        None => Ok(fields),
    }
}

fn patterns(list: Option<&Value>) -> Result<Vec<(String, JavaPattern)>, String> {
    const EXPECTED: &str = "expected an array of regular expressions";
    let Some(list) = list else { return Ok(Vec::new()) };
    let mut patterns = Vec::new();
    for item in list.as_array().ok_or(EXPECTED)? {
        let text = item.as_str().filter(|text| !text.is_empty()).ok_or(EXPECTED)?;
        let pattern = java_pattern_within(text, PATTERN_MEMORY_BYTES_MAX);
        patterns.push((text.to_owned(), pattern.map_err(|why| format!("invalid regular expression: {why}"))?));
    }
    Ok(patterns)
}

fn count_rule(subject: &'static str, rule: &Value) -> Result<PolicyRule, String> {
    range(subject, object(rule, &["min", "max"])?, &|text: &str| match text.parse::<i32>() {
        Ok(count @ 1..) => Ok(count.to_string()),
        _ => Err("expected a positive integer".to_owned()),
    })
}

fn setting_rule(row: &SettingRow, rule: &Value) -> Result<PolicyRule, String> {
    let fields = object(rule, &["min", "max", "allowed"])?;
    let is_number = matches!(row.kind, SettingType::Int | SettingType::Short | SettingType::Long | SettingType::Double);
    match fields.get("allowed") {
        Some(_) if fields.len() > 1 => Err("the field allowed cannot be combined with min or max".to_owned()),
        Some(list) => one_of(row, list).map_err(|why| format!("allowed: {why}")),
        None if is_number => range(row.name, fields, &|text: &str| bound(row, text)),
        None => Err("the setting is not a number, so it needs a list of allowed values".to_owned()),
    }
}

fn one_of(row: &SettingRow, list: &Value) -> Result<PolicyRule, String> {
    let items = list.as_array().filter(|items| !items.is_empty()).ok_or("expected an array with at least one value")?;
    let mut values = Vec::new();
    for item in items {
        let text = scalar(item)?;
        row.parse(row.name, &text)?;
        values.push(own_value(row, &text)?);
    }
    Ok(PolicyRule::OneOf { subject: row.name, values })
}

/// `parse` validates a bound, and returns its canonical form.
fn range(
    subject: &'static str,
    fields: &PolicyFields,
    parse: &dyn Fn(&str) -> Result<String, String>,
) -> Result<PolicyRule, String> {
    let read = |field: &str| match fields.get(field) {
        Some(value) => scalar(value).and_then(|text| parse(&text)).map(Some).map_err(|why| format!("{field}: {why}")),
        None => Ok(None),
    };
    let min = read("min")?;
    let max = read("max")?;
    match (&min, &max) {
        (None, None) => Err("expected min, max or both".to_owned()),
        (Some(min), Some(max)) if amount(subject, min) > amount(subject, max) => {
            Err("min is greater than max".to_owned())
        }
        _ => Ok(PolicyRule::Range { subject, min, max }),
    }
}

/// A bound need not be a valid value of the setting, but it has the setting's type.
fn bound(row: &SettingRow, text: &str) -> Result<String, String> {
    row.kind.parse(text)?;
    let value = own_value(row, text)?;
    match amount(row.name, &value) {
        Some(number) if number.is_finite() || value == "-1" => Ok(value),
        _ => Err("expected a finite number, or -1 if the setting uses -1 for unlimited".to_owned()),
    }
}

/// Rejects a value that refers to another setting: rules see the value of that setting, so it would never match.
fn own_value(row: &SettingRow, text: &str) -> Result<String, String> {
    let value = canonical(row.name, text);
    match fallback_key(row.name, &value) {
        Some(other) => Err(format!("{value} stands for the value of {other}; specify an actual value")),
        None => Ok(value),
    }
}

/// Kafka's tools write every value as a string, so a number or a boolean may be quoted.
fn scalar(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err("expected a string, a number or a boolean".to_owned()),
    }
}
