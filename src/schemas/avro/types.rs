//! The types of an Avro schema, stored in one flat list.
//!
//! Invariants: a named type is one node no matter how often it is used, so the list grows in proportion to the text.
//! Nodes refer to each other by index, so a chain of any length is dropped without recursion. Numbers in attributes and
//! defaults are formatted as Java prints them, which may be `NaN` or `Infinity`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Index;

use crate::json::Json;

/// The position of a node in [`AvroTypes::nodes`].
pub(super) type AvroId = usize;
/// Custom attributes, which Avro does not define, in their original order.
pub(super) type AvroAttributes = Vec<(String, Json)>;

#[derive(Default)]
pub(super) struct AvroTypes {
    pub nodes: Vec<AvroNode>,
    pub root: AvroId,
    /// The named types, by full name.
    pub named: BTreeMap<String, AvroId>,
    /// The outermost type of each referenced schema.
    pub referenced: Vec<AvroId>,
    /// The nodes before this one come from referenced schemas.
    pub first_own: AvroId,
}

#[derive(Default)]
pub(super) struct AvroNode {
    pub kind: AvroKind,
    /// Present for records, enums and fixed types.
    pub naming: Option<Box<AvroNaming>>,
    pub attributes: AvroAttributes,
}

#[derive(Default)]
pub(super) enum AvroKind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(AvroId),
    Map(AvroId),
    /// No branch is a union, and no two have the same label.
    Union(Vec<AvroId>),
    Record(Box<AvroRecord>),
    Enum(Box<AvroEnum>),
    Fixed(usize),
}

pub(super) struct AvroNaming {
    pub full_name: String,
    pub doc: Option<String>,
    /// Full names, without duplicates.
    pub aliases: Vec<String>,
}

pub(super) struct AvroRecord {
    pub is_error: bool,
    pub fields: Vec<AvroField>,
    /// The position of each field, by name.
    pub places: BTreeMap<String, usize>,
}

pub(super) struct AvroField {
    pub name: String,
    pub type_id: AvroId,
    pub doc: Option<String>,
    pub default: Option<Json>,
    /// The sort order: `descending` or `ignore`. `None` means ascending.
    pub order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub attributes: AvroAttributes,
}

pub(super) struct AvroEnum {
    pub symbols: Vec<String>,
    /// The position of each symbol.
    pub places: BTreeMap<String, usize>,
    pub default: Option<String>,
}

impl Index<AvroId> for AvroTypes {
    type Output = AvroNode;

    fn index(&self, id: AvroId) -> &AvroNode {
        &self.nodes[id]
    }
}

impl AvroNode {
    /// The name of this type as a union branch: its full name, or else its kind.
    pub fn label(&self) -> &str {
        self.naming.as_ref().map_or(self.kind.name(), |naming| &naming.full_name)
    }
}

impl AvroKind {
    pub fn primitive(name: &str) -> Option<AvroKind> {
        use AvroKind::*;
        [Null, Boolean, Int, Long, Float, Double, Bytes, String].into_iter().find(|kind| kind.name() == name)
    }

    pub fn name(&self) -> &'static str {
        match self {
            AvroKind::Null => "null",
            AvroKind::Boolean => "boolean",
            AvroKind::Int => "int",
            AvroKind::Long => "long",
            AvroKind::Float => "float",
            AvroKind::Double => "double",
            AvroKind::Bytes => "bytes",
            AvroKind::String => "string",
            AvroKind::Array(_) => "array",
            AvroKind::Map(_) => "map",
            AvroKind::Union(_) => "union",
            AvroKind::Record(_) => "record",
            AvroKind::Enum(_) => "enum",
            AvroKind::Fixed(_) => "fixed",
        }
    }
}

/// Splits a full name into the namespace, which may be empty, and the simple name.
pub(super) fn split_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

pub(super) fn join_name(namespace: &str, name: &str) -> String {
    if namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

/// The steps that it takes to compare or copy a name.
pub(super) fn name_steps(name: &str) -> usize {
    1 + name.len() / 16
}

/// Shortens a value for quoting in an error message. The cost does not depend on the size of the value.
pub(super) fn excerpt(value: &Json) -> String {
    fn shortened(value: &Json, values_left: &mut usize) -> Option<Json> {
        *values_left = values_left.checked_sub(1)?;
        Some(match value {
            Json::String(text) => Json::String(clipped(text).into()),
            Json::Array(items) => Json::Array(items.iter().map_while(|item| shortened(item, values_left)).collect()),
            Json::Object(members) => {
                let member = |(key, item): &(String, Json)| Some((clipped(key).into(), shortened(item, values_left)?));
                Json::Object(members.iter().map_while(member).collect())
            }
            other => other.clone(),
        })
    }
    // This many values always take more than the 200 characters that are shown.
    clipped(&shortened(value, &mut 110).unwrap_or(Json::Null).to_string()).into()
}

/// Shortens a string for quoting in an error message.
pub(super) fn clipped(text: &str) -> Cow<'_, str> {
    text.char_indices().nth(200).map_or(text.into(), |(end, _)| format!("{}...", &text[..end]).into())
}
