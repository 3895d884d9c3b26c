//! Confluent's rules for which changes to a JSON Schema are compatible. They compare keyword by keyword, and prove
//! nothing about the values that two schemas allow. "Old" is the writer and "new" is the reader.

use std::collections::BTreeSet;

use super::comparison::{JsonCheck, JsonComparison};
use super::matching::has_full_matching;
use super::nodes::{
    JsonAdditional, JsonArrayShape, JsonCombination, JsonCriterion, JsonGraph, JsonKind, JsonLimits, JsonNodeId,
    JsonObjectShape, JsonUnlistedRules,
};

/// Each limit keyword, with the names of the changes that add it and that tighten it.
const LIMITS: [(&str, &str, &str); 12] = [
    ("maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    ("minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    ("maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    ("minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    ("exclusiveMaximum", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    ("exclusiveMinimum", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    ("maxProperties", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
    ("minProperties", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
    ("maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    ("minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    ("maxContains", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"),
    ("minContains", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"),
];

/// The two keywords of a [`JsonUnlistedRules`], each with the names of the changes that set it to `false` and to a
/// schema.
type JsonUnlistedNames = [(&'static str, &'static str, &'static str); 2];

const REST_OF_OBJECT: JsonUnlistedNames = [
    ("additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"),
    ("unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"),
];
const REST_OF_ARRAY: JsonUnlistedNames = [
    ("additionalItems", "ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"),
    ("unevaluatedItems", "UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"),
];

/// What a schema says about a property or item that it does not list.
#[derive(Clone, Copy)]
enum JsonContentModel {
    Open,
    Closed,
    CoveredBy(JsonNodeId),
}

/// Compares two nodes, neither of which is a `$ref`.
pub(super) fn check(comparison: &mut JsonComparison<'_>, old_id: JsonNodeId, new_id: JsonNodeId) -> JsonCheck {
    let (old, new) = comparison.nodes(old_id, new_id);
    match (&old.kind, &new.kind) {
        (JsonKind::False, _) | (_, JsonKind::Empty) => Ok(()),
        (JsonKind::Boolean, JsonKind::Boolean) | (JsonKind::Null, JsonKind::Null) => Ok(()),
        (JsonKind::Conditional(_), JsonKind::Conditional(_)) => Ok(()),
        (JsonKind::Unresolved(old), JsonKind::Unresolved(new)) if is_same(comparison, old, new)? => Ok(()),
        (JsonKind::String { limits: old_limits, pattern: old }, JsonKind::String { limits, pattern: new }) => {
            check_limits(comparison, old_limits, limits)?;
            check_pattern(comparison, old.as_deref(), new.as_deref())
        }
        (
            JsonKind::Number { limits: old_limits, multiple_of: old, is_integer: was_integer },
            JsonKind::Number { limits, multiple_of: new, is_integer },
        ) => {
            check_limits(comparison, old_limits, limits)?;
            check_multiple(comparison, old.as_deref(), new.as_deref())?;
            if *is_integer && !was_integer { comparison.record_difference(&[], "TYPE_NARROWED") } else { Ok(()) }
        }
        (JsonKind::Const(old), JsonKind::Const(new)) => match is_same(comparison, old, new)? {
            true => Ok(()),
            false => comparison.record_difference(&["const"], "ENUM_ARRAY_CHANGED"),
        },
        (JsonKind::Enum(old), JsonKind::Enum(new)) => {
            check_subset(comparison, &["enum"], [old, new], ["ENUM_ARRAY_NARROWED", "ENUM_ARRAY_CHANGED"])
        }
        (JsonKind::Not(old), JsonKind::Not(new)) => match comparison.is_reverse_compatible(*old, *new)? {
            true => Ok(()),
            false => comparison.record_difference(&["not"], "NOT_TYPE_EXTENDED"),
        },
        (JsonKind::Object(old), JsonKind::Object(new)) => check_object(comparison, old, new),
        (JsonKind::Array(old), JsonKind::Array(new)) => check_array(comparison, old, new),
        (JsonKind::Combined(old), JsonKind::Combined(new)) => check_combination(comparison, old, new),
        // Kafka Connect's converter has written decimals both as strings and as numbers.
        _ if old.is_bytes && new.is_bytes => Ok(()),
        (_, JsonKind::Combined(new)) if new.is_single || new.criterion != JsonCriterion::All => {
            check_any(comparison, new.members.iter().map(|member| (old_id, *member)))
        }
        (JsonKind::Combined(old), _) if old.is_single || old.criterion == JsonCriterion::All => {
            check_any(comparison, old.members.iter().map(|member| (*member, new_id)))
        }
        _ => comparison.record_difference(&[], "TYPE_CHANGED"),
    }
}

fn check_any(comparison: &mut JsonComparison<'_>, pairs: impl Iterator<Item = (JsonNodeId, JsonNodeId)>) -> JsonCheck {
    for (old, new) in pairs {
        if comparison.fits(old, new)? {
            return Ok(());
        }
    }
    comparison.record_difference(&[], "TYPE_CHANGED")
}

fn check_combination(comparison: &mut JsonComparison<'_>, old: &JsonCombination, new: &JsonCombination) -> JsonCheck {
    let keeps_criterion = old.criterion == new.criterion
        || new.criterion == JsonCriterion::Any
        || (old.is_single && (new.is_single || new.criterion == JsonCriterion::One))
        || (new.is_single && old.criterion == JsonCriterion::All);
    if !keeps_criterion {
        return comparison.record_difference(&[], "COMBINED_TYPE_CHANGED");
    }
    if old.members.len() < new.members.len() && new.criterion == JsonCriterion::All {
        comparison.record_difference(&[], "PRODUCT_TYPE_EXTENDED")?;
    }
    if old.members.len() > new.members.len() && old.criterion != JsonCriterion::All {
        comparison.record_difference(&[], "SUM_TYPE_NARROWED")?;
    }
    if !has_full_matching(comparison, &old.members, &new.members)? {
        comparison.record_difference(&[], "COMBINED_TYPE_SUBSCHEMAS_CHANGED")?;
    }
    Ok(())
}

fn check_object<'a>(
    comparison: &mut JsonComparison<'a>,
    old: &'a JsonObjectShape,
    new: &'a JsonObjectShape,
) -> JsonCheck {
    for name in &new.required {
        spend_on(comparison, name)?;
        if let Some(&property) = new.properties.get(name)
            && old.properties.contains_key(name)
            && !old.required.contains(name)
            && !comparison.reader.node(property).has_default
        {
            comparison.record_difference(&["required", name], "REQUIRED_ATTRIBUTE_ADDED")?;
        }
    }
    for (name, &property) in &new.properties {
        spend_on(comparison, name)?;
        match old.properties.get(name) {
            Some(&old_property) => _ = comparison.descend(&["properties", name], old_property, property)?,
            None => check_added_property(comparison, old, name, property, new.required.contains(name))?,
        }
    }
    for (name, &property) in &old.properties {
        spend_on(comparison, name)?;
        if !new.properties.contains_key(name) {
            let model = model_for_name(comparison, comparison.reader, new, name)?;
            let changes = [
                "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            ];
            check_removed(comparison, &["properties", name], property, model, changes)?;
        }
    }
    check_dependencies(comparison, old, new)?;
    check_unlisted(comparison, old.rest, new.rest, REST_OF_OBJECT)?;
    check_limits(comparison, &old.limits, &new.limits)
}

fn check_added_property<'a>(
    comparison: &mut JsonComparison<'a>,
    old: &'a JsonObjectShape,
    name: &str,
    property: JsonNodeId,
    is_required: bool,
) -> JsonCheck {
    let at = &["properties", name];
    let node = comparison.reader.node(property);
    match model_for_name(comparison, comparison.writer, old, name)? {
        JsonContentModel::Open if node.kind == JsonKind::Empty => return Ok(()),
        JsonContentModel::Open => {
            let change = match (is_required, node.has_default) {
                (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            };
            return comparison.record_difference(at, change);
        }
        JsonContentModel::CoveredBy(cover) if !comparison.descend(at, cover, property)? => {
            comparison.record_difference(at, "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL")?;
        }
        JsonContentModel::CoveredBy(_) | JsonContentModel::Closed => {}
    }
    if is_required && !node.has_default {
        comparison.record_difference(at, "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL")?;
    }
    Ok(())
}

/// Checks a property or item that only the writer lists against the reader's content model.
fn check_removed(
    comparison: &mut JsonComparison<'_>,
    at: &[&str],
    old: JsonNodeId,
    model: JsonContentModel,
    [from_closed, not_covered]: [&'static str; 2],
) -> JsonCheck {
    match model {
        JsonContentModel::Closed if comparison.writer.node(old).kind != JsonKind::False => {
            comparison.record_difference(at, from_closed)
        }
        JsonContentModel::CoveredBy(cover) if !comparison.descend(at, old, cover)? => {
            comparison.record_difference(at, not_covered)
        }
        _ => Ok(()),
    }
}

fn check_dependencies(comparison: &mut JsonComparison<'_>, old: &JsonObjectShape, new: &JsonObjectShape) -> JsonCheck {
    for (name, names) in &new.dependent_names {
        spend_on(comparison, name)?;
        let at = &["dependencies", name];
        let changes = ["DEPENDENCY_ARRAY_EXTENDED", "DEPENDENCY_ARRAY_CHANGED"];
        match old.dependent_names.get(name) {
            Some(old_names) => check_subset(comparison, at, [names, old_names], changes)?,
            None => comparison.record_difference(at, "DEPENDENCY_ARRAY_ADDED")?,
        }
    }
    for (name, &schema) in &new.dependent_schemas {
        spend_on(comparison, name)?;
        match old.dependent_schemas.get(name) {
            Some(&old_schema) => _ = comparison.descend(&["dependencies", name], old_schema, schema)?,
            None => comparison.record_difference(&["dependencies", name], "DEPENDENCY_SCHEMA_ADDED")?,
        }
    }
    Ok(())
}

fn check_array(comparison: &mut JsonComparison<'_>, old: &JsonArrayShape, new: &JsonArrayShape) -> JsonCheck {
    match (old.items, new.items) {
        (Some(old), Some(new)) => _ = comparison.descend(&["items"], old, new)?,
        (None, Some(_)) => comparison.record_difference(&["items"], "SCHEMA_ADDED")?,
        (_, None) => {}
    }
    let old_model = model(comparison.writer, old.rest);
    let new_model = model(comparison.reader, new.rest);
    for position in 0..old.tuple.len().max(new.tuple.len()) {
        comparison.budget.spend(1)?;
        let at = &["items", &position.to_string()];
        match (old.tuple.get(position), new.tuple.get(position), old_model) {
            (Some(&old), Some(&new), _) => _ = comparison.descend(at, old, new)?,
            (Some(&old), None, _) => {
                let changes = [
                    "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                ];
                check_removed(comparison, at, old, new_model, changes)?;
            }
            (None, Some(&new), JsonContentModel::Open) if comparison.reader.node(new).kind != JsonKind::Empty => {
                comparison.record_difference(at, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL")?;
            }
            (None, Some(&new), JsonContentModel::CoveredBy(cover)) if !comparison.descend(at, cover, new)? => {
                comparison.record_difference(at, "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL")?;
            }
            (None, _, _) => {}
        }
    }
    check_unlisted(comparison, old.rest, new.rest, REST_OF_ARRAY)?;
    check_limits(comparison, &old.limits, &new.limits)?;
    if new.is_unique && !old.is_unique {
        comparison.record_difference(&["uniqueItems"], "UNIQUE_ITEMS_ADDED")
    } else {
        Ok(())
    }
}

fn check_unlisted(
    comparison: &mut JsonComparison<'_>,
    old: JsonUnlistedRules,
    new: JsonUnlistedRules,
    names: JsonUnlistedNames,
) -> JsonCheck {
    let unevaluated = match (unevaluated(comparison.writer, old), unevaluated(comparison.reader, new)) {
        // Adding an explicit `true` where the keyword was absent counts as narrowing.
        (_, JsonAdditional::Allowed) if old.unevaluated.is_none() => {
            (JsonAdditional::Allowed, new.unevaluated.map_or(JsonAdditional::Allowed, JsonAdditional::Schema))
        }
        pair => pair,
    };
    for (pair, (keyword, removed, narrowed)) in [(old.additional, new.additional), unevaluated].into_iter().zip(names) {
        match pair {
            (JsonAdditional::Forbidden, _) | (_, JsonAdditional::Allowed) => {}
            (_, JsonAdditional::Forbidden) => comparison.record_difference(&[keyword], removed)?,
            (JsonAdditional::Allowed, JsonAdditional::Schema(_)) => {
                comparison.record_difference(&[keyword], narrowed)?
            }
            (JsonAdditional::Schema(old), JsonAdditional::Schema(new)) => {
                _ = comparison.descend(&[keyword], old, new)?
            }
        }
    }
    Ok(())
}

fn unevaluated(graph: &JsonGraph, rest: JsonUnlistedRules) -> JsonAdditional {
    rest.unevaluated.map_or(JsonAdditional::Allowed, |id| match graph.node(id).kind {
        JsonKind::Empty => JsonAdditional::Allowed,
        JsonKind::False => JsonAdditional::Forbidden,
        _ => JsonAdditional::Schema(id),
    })
}

fn model(graph: &JsonGraph, rest: JsonUnlistedRules) -> JsonContentModel {
    match if rest.additional == JsonAdditional::Allowed { unevaluated(graph, rest) } else { rest.additional } {
        JsonAdditional::Allowed => JsonContentModel::Open,
        JsonAdditional::Forbidden => JsonContentModel::Closed,
        JsonAdditional::Schema(id) => JsonContentModel::CoveredBy(id),
    }
}

/// The content model for a property name. An object with `patternProperties` is never open, even for a name that no
/// pattern covers.
fn model_for_name<'a>(
    comparison: &mut JsonComparison<'a>,
    graph: &JsonGraph,
    object: &'a JsonObjectShape,
    name: &str,
) -> JsonCheck<JsonContentModel> {
    for (pattern, schema) in &object.patterns {
        if comparison.is_found(pattern, name)? {
            return Ok(JsonContentModel::CoveredBy(*schema));
        }
    }
    Ok(match model(graph, object.rest) {
        JsonContentModel::Open if !object.patterns.is_empty() => JsonContentModel::Closed,
        model => model,
    })
}

fn check_limits(comparison: &mut JsonComparison<'_>, old: &JsonLimits, new: &JsonLimits) -> JsonCheck {
    let value =
        |limits: &JsonLimits, keyword| limits.iter().find(|one| one.0 == keyword).map(|one| f64::from_bits(one.1));
    for (keyword, added, tightened) in LIMITS {
        match (value(old, keyword), value(new, keyword)) {
            (None, Some(_)) => comparison.record_difference(&[keyword], added)?,
            (Some(old), Some(new)) if old != new && (new < old) == tightened.ends_with("DECREASED") => {
                comparison.record_difference(&[keyword], tightened)?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn check_pattern(comparison: &mut JsonComparison<'_>, old: Option<&str>, new: Option<&str>) -> JsonCheck {
    match (old, new) {
        (None, Some(_)) => comparison.record_difference(&["pattern"], "PATTERN_ADDED"),
        (Some(old), Some(new)) if !is_same(comparison, old, new)? => {
            comparison.record_difference(&["pattern"], "PATTERN_CHANGED")
        }
        _ => Ok(()),
    }
}

fn check_multiple(comparison: &mut JsonComparison<'_>, old: Option<&str>, new: Option<&str>) -> JsonCheck {
    let Some(new) = new else { return Ok(()) };
    let Some(old) = old else { return comparison.record_difference(&["multipleOf"], "MULTIPLE_OF_ADDED") };
    comparison.budget.spend(old.len() + new.len())?;
    let change = match decimal(old).zip(decimal(new)) {
        _ if old == new => return Ok(()),
        Some((old, new)) if divides(new, old) => return Ok(()),
        Some((old, new)) if divides(old, new) => "MULTIPLE_OF_EXPANDED",
        _ => "MULTIPLE_OF_CHANGED",
    };
    comparison.record_difference(&["multipleOf"], change)
}

/// Splits the magnitude of a nonzero number into digits without trailing zeros and a power of ten. `None` if the digits
/// overflow.
fn decimal(number: &str) -> Option<(u128, i64)> {
    let (digits, power) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let digits = format!("{}{fraction}", whole.trim_start_matches('-'));
    let significant = digits.trim_end_matches('0');
    let shift = (digits.len() - significant.len()) as i64 - fraction.len() as i64;
    Some((significant.parse().ok()?, i64::from(power.parse::<i32>().ok()?) + shift))
}

fn divides((mut divisor, divisor_power): (u128, i64), (digits, power): (u128, i64)) -> bool {
    // Each power of ten between the two numbers removes a factor of 2 and of 5 from the divisor, which has fewer than
    // 128 such factors.
    for _ in 0..(power - divisor_power).min(128) {
        for factor in [2, 5] {
            divisor /= if divisor.is_multiple_of(factor) { factor } else { 1 };
        }
    }
    power >= divisor_power && digits.is_multiple_of(divisor)
}

/// Requires `part` to be a subset of `whole`. Otherwise reports `reversed` if `whole` is a subset of `part`, and
/// `changed` if not.
fn check_subset(
    comparison: &mut JsonComparison<'_>,
    at: &[&str],
    [part, whole]: [&BTreeSet<String>; 2],
    [reversed, changed]: [&'static str; 2],
) -> JsonCheck {
    if is_subset(comparison, part, whole)? {
        return Ok(());
    }
    let change = if is_subset(comparison, whole, part)? { reversed } else { changed };
    comparison.record_difference(at, change)
}

fn is_subset(
    comparison: &mut JsonComparison<'_>,
    part: &BTreeSet<String>,
    whole: &BTreeSet<String>,
) -> JsonCheck<bool> {
    for value in part {
        spend_on(comparison, value)?;
        if !whole.contains(value) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_same(comparison: &mut JsonComparison<'_>, old: &str, new: &str) -> JsonCheck<bool> {
    spend_on(comparison, old).map(|()| old == new)
}

fn spend_on(comparison: &mut JsonComparison<'_>, text: &str) -> JsonCheck {
    Ok(comparison.budget.spend(1 + text.len() / 32)?)
}
