//! The messages that describe incompatibilities. Clients match on this text, so it is the same as in Confluent's
//! registry.

use std::borrow::Cow;

use crate::terms::Incompatibility;

/// The changes that `compatibilityPolicy=LENIENT` allows. What makes a property "not covered" is still reported.
pub(super) const LENIENT_CHANGES: [&str; 9] = [
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
    "UNEVALUATED_PROPERTIES_NARROWED",
    "UNEVALUATED_PROPERTIES_REMOVED",
];

pub(super) fn finding(error_type: &'static str, path: &str) -> Incompatibility {
    let at = format!("at path '#/{}'", clipped(path));
    let reader = Incompatibility::READER;
    let writer = Incompatibility::WRITER;
    let in_reader = format!("in the {reader} schema");
    let in_writer = format!("in the {writer} schema");
    let uncovered = "and is not covered by its partially open content model";
    let has = |part| error_type.contains(part);
    let description = if has("_TO_OPEN_") {
        format!("The {reader} schema has an open content model and has a property or item {at} which is missing ")
            + &in_writer
    } else if has("_TO_UNOPEN_") {
        format!("The {reader} schema has an unopen content model and has a required property {at} which is missing ")
            + &in_writer
    } else if has("_FROM_CLOSED_") {
        format!("The {reader} has a closed content model and is missing a property or item present {at} {in_writer}")
    } else if has("_REMOVED_NOT_COVERED_") {
        format!("A property or item is missing {in_reader} but present {at} {in_writer} {uncovered}")
    } else if has("_ADDED_NOT_COVERED_") {
        format!("The {reader} schema has a property or item {at} which is missing {in_writer} {uncovered}")
    } else if error_type.starts_with("TYPE_") || has("COMBINED_") || has("ENUM_ARRAY_CHANGED") {
        format!("A type {at} is different between the {reader} schema and the {writer} schema")
    } else if has("_INCREASED") || has("_EXPANDED") {
        format!("The value {at} {in_reader} is more than its value {in_writer}")
    } else if has("_DECREASED") {
        format!("The value {at} {in_reader} is less than its value {in_writer}")
    } else if has("_CHANGED") {
        format!("The value {at} is different between the {reader} and {writer} schema")
    } else if has("_NARROWED") {
        format!("An array or combined type {at} has fewer elements {in_reader} than the {writer} schema")
    } else if has("_EXTENDED") {
        format!("An array or combined type {at} has more elements {in_reader} than the {writer} schema")
    } else {
        format!("The keyword {at} {in_reader} is not present {in_writer}")
    };
    Incompatibility { error_type, description, additional: None }
}

/// Shortens a long string for a message by removing its middle.
pub(super) fn clipped(text: &str) -> Cow<'_, str> {
    const END_BYTES: usize = 250;
    if text.len() <= 2 * END_BYTES {
        return text.into();
    }
    let head = text.floor_char_boundary(END_BYTES);
    let tail = text.floor_char_boundary(text.len() - END_BYTES);
    format!("{}…{}", &text[..head], &text[tail..]).into()
}
