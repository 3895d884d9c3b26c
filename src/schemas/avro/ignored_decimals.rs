//! Finds the decimals of an Avro schema that readers and writers ignore.
//!
//! The specification requires an invalid logical type to be ignored, so such a schema is valid, and its values are
//! plain bytes. The search works on the JSON alone: it needs neither the referenced schemas nor a large stack.

use super::defaults::{JAVA_CLASS_KEYS, fixed_digits_max};
use super::types::{clipped, excerpt};
use crate::json::Json;

const WARNINGS_MAX: usize = 20;

/// A warning for each ignored decimal in the Avro schema `text`, at most 20. None if the text is not JSON.
pub fn ignored_decimals(text: &str) -> Vec<String> {
    let has_decimal = text.as_bytes().windows(7).any(|word| word.eq_ignore_ascii_case(b"decimal"));
    let Some(root) = has_decimal.then(|| Json::parse_commented(text).ok()).flatten() else { return Vec::new() };
    let mut warnings = Vec::new();
    let mut pending = vec![SchemaNode { json: &root, record: "", field: None, is_field: false }];
    while let Some(place) = pending.pop().filter(|_| warnings.len() < WARNINGS_MAX) {
        let SchemaNode { json, record, field, is_field } = place;
        if let Some(fault) = fault(json, is_field) {
            let owner = match field {
                Some(field) => format!("field {}.{}", clipped(record), clipped(field)),
                None => "the schema".to_owned(),
            };
            warnings
                .push(format!("the decimal type of {owner} is ignored, so values are not stored as numbers: {fault}"));
        }
        if is_field {
            pending.extend(json.get("type").map(|json| SchemaNode { json, is_field: false, ..place }));
            continue;
        }
        let branches = json.as_array().unwrap_or_default().iter().chain(json.get("items")).chain(json.get("values"));
        pending.extend(branches.rev().map(|json| SchemaNode { json, ..place }));
        let record = name_of(json).unwrap_or(record);
        let fields = json.get("fields").and_then(Json::as_array).unwrap_or_default();
        pending.extend(fields.iter().rev().map(|json| SchemaNode {
            json,
            record,
            field: name_of(json),
            is_field: true,
        }));
    }
    warnings
}

/// A type or a field, and the field that it belongs to.
#[derive(Clone, Copy)]
struct SchemaNode<'a> {
    json: &'a Json,
    record: &'a str,
    field: Option<&'a str>,
    is_field: bool,
}

/// Explains why the decimal that `json` declares has no effect, and how to fix it. `None` if the decimal is valid, or
/// if none is declared.
fn fault(json: &Json, is_field: bool) -> Option<String> {
    let (key, name) = json.as_object()?.iter().find_map(|(key, value)| {
        let name = value.as_str().filter(|_| key.replace(['_', '-'], "").eq_ignore_ascii_case("logicalType"))?;
        ["decimal", "big-decimal"].iter().any(|it| it.eq_ignore_ascii_case(name)).then_some((key, name))
    })?;
    if is_field {
        let repeats_type = json.get("type").is_some_and(|it| it.to_string().contains("\"logicalType\""));
        let remedy =
            r#"logicalType is on the field. Move it into the type: "type": {"type": "bytes", "logicalType": …}"#;
        return (!repeats_type).then(|| remedy.to_owned());
    }
    if key != "logicalType" || name != name.to_lowercase() {
        return Some(format!(r#"the spelling must be "logicalType": "{}""#, name.to_lowercase()));
    }
    if let Some(key) = JAVA_CLASS_KEYS.iter().find(|key| json.get(key).and_then(Json::as_str).is_some()) {
        return Some(format!("{key} takes precedence. Remove it"));
    }
    match (name, json.get("type")?.as_str()?) {
        ("big-decimal", "bytes") => None,
        ("big-decimal", other) => Some(format!("big-decimal requires the type bytes, not {}", clipped(other))),
        (_, "bytes") => parameter_error(json, i32::MAX.into()),
        (_, "fixed") => parameter_error(json, fixed_digits_max(json.get("size")?.as_i64()?.try_into().ok()?)),
        (_, other) => Some(format!("decimal requires the type bytes or fixed, not {}", clipped(other))),
    }
}

fn parameter_error(json: &Json, digits_max: i64) -> Option<String> {
    let quoted = ["precision", "scale"].into_iter().filter_map(|key| {
        let number: i64 = json.get(key)?.as_str()?.trim().parse().ok()?;
        Some((key, format!(r#""{key}": {number}"#)))
    });
    let (keys, corrected): (Vec<_>, Vec<_>) = quoted.unzip();
    if !keys.is_empty() {
        return Some(format!("{} must not be quoted. Write {}", keys.join(" and "), corrected.join(", ")));
    }
    let Some(given) = json.get("precision") else {
        return Some("precision is missing. Add the total number of digits".to_owned());
    };
    let Some(precision) = given.as_i64().filter(|precision| (1..=digits_max).contains(precision)) else {
        return Some(format!("precision is {}, but must be an integer from 1 to {digits_max}", excerpt(given)));
    };
    let scale = json.get("scale").filter(|scale| !scale.as_i64().is_some_and(|it| (0..=precision).contains(&it)))?;
    Some(format!("scale is {}, but must be an integer from 0 to the precision, {precision}", excerpt(scale)))
}

fn name_of(json: &Json) -> Option<&str> {
    json.get("name")?.as_str()
}

#[cfg(test)]
mod tests {
    use super::super::AvroSchema;
    use super::super::logical::AvroLogical;
    use super::*;
    use crate::{Strictness, WorkBudget};

    /// `field` is a field without its name. A warning is expected exactly if the codec finds no decimal.
    fn check(field: &str, expected: Option<&str>) {
        let text = format!(r#"{{"type": "record", "name": "Order", "fields": [{{"name": "amount", {field}}}]}}"#);
        let budget = &mut WorkBudget::new(WorkBudget::STEPS_DEFAULT);
        let schema = AvroSchema::parse(&text, &[], Strictness::New, budget).unwrap();
        assert_eq!(schema.0.nodes.iter().any(|node| AvroLogical::of(node).is_some()), expected.is_none(), "{field}");
        let warnings = ignored_decimals(&text);
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{field}: {warnings:?}");
        for warning in warnings {
            assert!(warning.contains("field Order.amount") && warning.contains(expected.unwrap()), "{warning}");
        }
    }

    #[test]
    fn a_decimal_has_a_warning_exactly_if_it_is_ignored() {
        let bytes = |rest: &str| format!(r#""type": {{"type": "bytes", "logicalType": "decimal"{rest}}}"#);
        check(&bytes(r#", "precision": 4, "scale": 2"#), None);
        check(&bytes(r#", "precision": 4"#), None);
        check(&bytes(r#", "precision": 4, "connect.parameters": {"scale": "0"}"#), None);
        check(&bytes(r#", "precision": "4", "scale": "2""#), Some(r#"Write "precision": 4, "scale": 2"#));
        check(&bytes(r#", "precision": 4, "scale": "2""#), Some("scale must not be quoted"));
        check(&bytes(r#", "scale": 2"#), Some("precision is missing"));
        check(&bytes(r#", "precision": 4.0"#), Some("precision is 4.0"));
        check(&bytes(r#", "precision": 4, "scale": 5"#), Some("scale is 5"));
        check(&bytes(r#", "precision": 4, "java-class": "a.B""#), Some("java-class"));
        let fixed = r#""type": {"type": "fixed", "name": "M", "size": 2, "logicalType": "decimal", "precision": "#;
        check(&format!("{fixed}4}}"), None);
        check(&format!("{fixed}5}}"), Some("from 1 to 4"));
        check(r#""type": "bytes", "logicalType": "decimal", "precision": 4"#, Some("is on the field"));
        check(r#""type": {"type": "double", "logicalType": "decimal", "precision": 4}"#, Some("not double"));
        check(r#""type": {"type": "bytes", "logical_type": "Decimal", "precision": 4}"#, Some("spelling"));
        check(r#""type": {"type": "string", "logicalType": "big-decimal"}"#, Some("not string"));
        let nested = r#""type": ["null", {"type": "array", "items": {"type": "bytes", "logicalType": "decimal"}}]"#;
        check(nested, Some("precision is missing"));
    }

    #[test]
    fn a_text_that_is_not_a_schema_has_no_warning() {
        assert_eq!(ignored_decimals(r#"{"logicalType": "decimal""#), Vec::<String>::new());
    }
}
