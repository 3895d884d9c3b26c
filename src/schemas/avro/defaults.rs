//! The JSON values in an Avro schema, namely defaults and attributes: how Java reads them, which defaults are valid,
//! and how Confluent normalizes them.

use super::types::{AvroAttributes, AvroId, AvroKind, AvroNode, AvroRecord, AvroTypes, clipped, name_steps};
use crate::budget::WorkBudget;
use crate::json::{Json, java_double, java_order, write_string};
use crate::terms::SchemaError;

/// The attributes that take precedence over a logical type.
pub(super) const JAVA_CLASS_KEYS: [&str; 4] =
    ["avro.java.string", "java-class", "java-key-class", "java-element-class"];

/// Java's names for the non-finite numbers, which JSON cannot represent. Java writes them as strings.
pub(super) const NOT_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// Rewrites each number as Jackson would print it after parsing: a number with a fraction or an exponent becomes a
/// `double`.
pub(super) fn normalize_numbers(json: &mut Json) {
    match json {
        Json::Number(text) if text == "-0" => *text = "0".into(),
        Json::Number(text) if text.contains(['.', 'e', 'E']) => *json = double(text.parse().unwrap_or_default()),
        Json::Array(items) => items.iter_mut().for_each(normalize_numbers),
        Json::Object(members) => members.iter_mut().for_each(|(_, value)| normalize_numbers(value)),
        _ => {}
    }
}

/// Reads the default of a field of this kind. The default of a float or double may be written as a string.
pub(super) fn read_default(value: &Json, kind: &AvroKind) -> Json {
    let (Json::String(text), AvroKind::Float | AvroKind::Double) = (value, kind) else { return value.clone() };
    let text = text.trim_matches(|one| one <= ' ');
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let is_java =
        NOT_FINITE.contains(&unsigned) || unsigned.starts_with(|one: char| one.is_ascii_digit() || one == '.');
    let number = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text).parse().ok().filter(|_| is_java);
    number.map_or_else(|| value.clone(), double)
}

/// Rejects the first default that does not match its field's type. Referenced schemas are not checked.
pub(super) fn check_all(types: &AvroTypes, budget: &mut WorkBudget) -> Result<(), SchemaError> {
    for node in &types.nodes[types.first_own..] {
        let AvroKind::Record(record) = &node.kind else { continue };
        for field in &record.fields {
            let Some(default) = &field.default else { continue };
            if !fits(types, field.type_id, default, budget)? {
                let value = default.to_string();
                let wanted = types[field.type_id].label();
                let [name, value, wanted, record] = [&field.name, &value, wanted, node.label()].map(clipped);
                return Err(SchemaError(format!(
                    "Invalid default for field {name}: {value} not a {wanted} (in record type {record})"
                )));
            }
        }
    }
    Ok(())
}

/// Normalizes a default as Confluent does: a number is formatted according to its type, and keys are sorted. For a
/// union, only the first branch is considered, and a number or string of another type is dropped.
pub(super) fn normalized(types: &AvroTypes, id: AvroId, value: &Json) -> Option<Json> {
    let inner =
        |id: Option<AvroId>, value| id.and_then(|id| normalized(types, id, value)).unwrap_or_else(|| sorted(value));
    let is_fraction = |text: &str| text.contains('.') || NOT_FINITE.contains(&text);
    Some(match (&types[id].kind, value) {
        (AvroKind::Union(branches), _) => return normalized(types, *branches.first()?, value),
        (_, Json::Number(text)) if value.as_i64().is_none() && !is_fraction(text) => return None,
        (AvroKind::Int | AvroKind::Long, Json::Number(_)) => value.as_i64().map(|_| value.clone())?,
        (AvroKind::Double, Json::Number(_)) => double(value.as_f64()?),
        (AvroKind::Float, Json::Number(_)) => {
            let mut text = String::new();
            java_double(value.as_f64()? as f32, &mut text);
            double(text.parse().ok()?)
        }
        (AvroKind::Float | AvroKind::Double, Json::String(text)) if NOT_FINITE.contains(&text.as_str()) => {
            value.clone()
        }
        (AvroKind::String | AvroKind::Enum(_), Json::String(_)) => value.clone(),
        (AvroKind::Bytes | AvroKind::Fixed(_), Json::String(text)) => Json::String(text.replace(|one| one > 'ÿ', "?")),
        (_, Json::Number(_) | Json::String(_)) => return None,
        (AvroKind::Array(item), Json::Array(items)) => {
            Json::Array(items.iter().map(|value| inner(Some(*item), value)).collect())
        }
        (kind, Json::Object(members)) => {
            let type_of = |key: &str| match kind {
                AvroKind::Map(values) => Some(*values),
                AvroKind::Record(record) => record.places.get(key).map(|&at| record.fields[at].type_id),
                _ => None,
            };
            let mut members: Vec<_> =
                members.iter().map(|(key, value)| (key.clone(), inner(type_of(key), value))).collect();
            members.sort_by(|a, b| java_order(&a.0, &b.0));
            Json::Object(members)
        }
        _ => sorted(value),
    })
}

/// The attributes that Confluent's normalization puts first: those of a logical type that Java considers valid.
pub(super) fn logical_keys(node: &AvroNode) -> &'static [&'static str] {
    let get = |key: &str| node.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value);
    let is_text = |key| get(key).is_some_and(|value| value.as_str().is_some());
    if JAVA_CLASS_KEYS.into_iter().any(is_text) {
        return &[];
    }
    let name = get("logicalType").and_then(Json::as_str).unwrap_or_default();
    let digits_max = match (name, &node.kind) {
        ("decimal", AvroKind::Bytes) => i64::from(i32::MAX),
        ("decimal", AvroKind::Fixed(size)) => fixed_digits_max(*size),
        ("uuid", AvroKind::String | AvroKind::Fixed(16))
        | ("duration", AvroKind::Fixed(12))
        | ("big-decimal", AvroKind::Bytes)
        | ("date" | "time-millis", AvroKind::Int)
        | ("time-micros" | "timestamp-millis" | "timestamp-micros" | "timestamp-nanos", AvroKind::Long)
        | ("local-timestamp-millis" | "local-timestamp-micros" | "local-timestamp-nanos", AvroKind::Long) => {
            return &["logicalType"];
        }
        _ => return &[],
    };
    match (get("precision").and_then(Json::as_i64), get("scale").map_or(Some(0), Json::as_i64)) {
        (Some(precision), Some(scale)) if (1..=digits_max).contains(&precision) && (0..=precision).contains(&scale) => {
            if scale == 0 {
                &["logicalType", "precision"]
            } else {
                &["logicalType", "precision", "scale"]
            }
        }
        _ => &[],
    }
}

/// The highest precision of a decimal in a fixed type of this size.
pub(super) fn fixed_digits_max(size: usize) -> i64 {
    (std::f64::consts::LOG10_2 * (8.0 * size as f64 - 1.0)) as i64
}

/// Appends a value as Java writes it.
pub(super) fn write_value(value: &Json, out: &mut String) {
    value.write_with(out, &|text, out| match NOT_FINITE.contains(&text) {
        true => write_string(text, out),
        false => out.push_str(text),
    });
}

/// A string that is equal for values that print identically except for the order of their keys.
pub(super) fn identity(value: &Json) -> String {
    let mut text = String::new();
    write_value(&sorted(value), &mut text);
    text
}

/// Whether two lists have the same attributes, in any order.
pub(super) fn are_equal(a: &AvroAttributes, b: &AvroAttributes) -> bool {
    a == b || identity(&Json::Object(a.clone())) == identity(&Json::Object(b.clone()))
}

fn sorted(value: &Json) -> Json {
    let mut value = value.clone();
    value.sort_keys();
    value
}

fn double(value: f64) -> Json {
    let mut text = String::new();
    java_double(value, &mut text);
    Json::Number(text)
}

/// True if a default matches its type. Java's check is lenient: any string is a valid enum symbol or fixed value, and a
/// record may have extra keys.
fn fits(types: &AvroTypes, id: AvroId, value: &Json, budget: &mut WorkBudget) -> Result<bool, SchemaError> {
    budget.enter()?;
    let mut fit = |id, value| fits(types, id, value, budget);
    let verdict = match (&types[id].kind, value) {
        (AvroKind::Null, Json::Null)
        | (AvroKind::Boolean, Json::Bool(_))
        | (AvroKind::Float | AvroKind::Double, Json::Number(_))
        | (AvroKind::String | AvroKind::Bytes | AvroKind::Enum(_) | AvroKind::Fixed(_), Json::String(_)) => Ok(true),
        (AvroKind::Int, _) => Ok(value.as_i64().is_some_and(|number| i32::try_from(number).is_ok())),
        (AvroKind::Long, _) => Ok(value.as_i64().is_some()),
        (AvroKind::Array(item), Json::Array(items)) => all(items.iter().map(|value| fit(*item, value))),
        (AvroKind::Map(item), Json::Object(members)) => all(members.iter().map(|(_, value)| fit(*item, value))),
        (AvroKind::Union(branches), _) => {
            branches.iter().map(|&id| fit(id, value)).find(|verdict| *verdict != Ok(false)).unwrap_or(Ok(false))
        }
        (AvroKind::Record(record), Json::Object(members)) => fits_record(types, record, members, budget),
        _ => Ok(false),
    };
    budget.leave();
    verdict
}

fn fits_record(
    types: &AvroTypes,
    record: &AvroRecord,
    members: &[(String, Json)],
    budget: &mut WorkBudget,
) -> Result<bool, SchemaError> {
    budget.spend(record.fields.len())?;
    let mut values: Vec<_> = record.fields.iter().map(|field| field.default.as_ref()).collect();
    for (key, value) in members {
        budget.spend(name_steps(key))?;
        if let Some(&at) = record.places.get(key) {
            values[at] = Some(value);
        }
    }
    let pairs = record.fields.iter().zip(values);
    all(pairs.map(|(field, value)| value.map_or(Ok(false), |value| fits(types, field.type_id, value, budget))))
}

fn all(mut verdicts: impl Iterator<Item = Result<bool, SchemaError>>) -> Result<bool, SchemaError> {
    verdicts.find(|verdict| *verdict != Ok(true)).unwrap_or(Ok(true))
}
