//! The messages and enums of a schema, arranged for reading and writing records.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::layout::{FieldLayout, ProtoValueType};
use super::names::{ProtoBody, ProtoSymbolTable, ProtoType, unknown_type};
use super::tree::{FIELD_NUMBER_MAX, ProtoLabel};
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The valid range of seconds in a `Duration`: 10,000 years in either direction.
pub(super) const DURATION_SECONDS: std::ops::RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;
/// In readable JSON, this message is a number.
pub(super) const CONFLUENT_DECIMAL: &str = "confluent.type.Decimal";
pub(super) const NULL_VALUE: &str = "google.protobuf.NullValue";

/// The well-known types that have a special JSON form, by their name in `google.protobuf`.
const FORMS: [(&str, MessageForm); 16] = [
    ("Any", MessageForm::Any),
    ("Timestamp", MessageForm::Timestamp),
    ("Duration", MessageForm::Duration),
    ("FieldMask", MessageForm::FieldMask),
    ("Value", MessageForm::Value),
    ("Struct", MessageForm::Wrapper),
    ("ListValue", MessageForm::Wrapper),
    ("DoubleValue", MessageForm::Wrapper),
    ("FloatValue", MessageForm::Wrapper),
    ("Int64Value", MessageForm::Wrapper),
    ("UInt64Value", MessageForm::Wrapper),
    ("Int32Value", MessageForm::Wrapper),
    ("UInt32Value", MessageForm::Wrapper),
    ("BoolValue", MessageForm::Wrapper),
    ("StringValue", MessageForm::Wrapper),
    ("BytesValue", MessageForm::Wrapper),
];

/// The layouts of messages and enums, keyed by full name.
#[derive(Default)]
pub(super) struct RecordLayouts {
    messages: BTreeMap<String, MessageLayout>,
    enums: BTreeMap<String, EnumLayout>,
}

pub(super) struct MessageLayout {
    pub name: String,
    pub form: MessageForm,
    pub is_proto3: bool,
    /// The fields by number. If two fields have the same number, the first wins.
    pub fields: BTreeMap<i32, FieldLayout>,
    /// The number of each field by its name and by its JSON name.
    pub numbers: BTreeMap<String, i32>,
    pub required: Vec<i32>,
}

/// How a message is represented in JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MessageForm {
    Object,
    /// The value of its field 1.
    Wrapper,
    /// The value of the field that is set.
    Value,
    Any,
    Timestamp,
    Duration,
    FieldMask,
}

#[derive(Default)]
pub(super) struct EnumLayout {
    pub numbers: BTreeMap<String, i32>,
    /// The names by number. If two names have the same number, the first wins.
    pub names: BTreeMap<i32, String>,
    /// The value of a field that is not set.
    pub default: i32,
    /// True in proto3, where enums are open: a number need not have a name.
    pub is_open: bool,
}

impl RecordLayouts {
    /// Builds layouts for all types in the schema and its references, since an `Any` may hold any of them, and for the
    /// built-in types in use.
    pub fn new(names: &ProtoSymbolTable, budget: &mut WorkBudget) -> Result<RecordLayouts, SchemaError> {
        let mut layouts = RecordLayouts::default();
        let mut waiting: Vec<Arc<ProtoType>> = names.types().cloned().collect();
        while let Some(next) = waiting.pop() {
            budget.spend(4 + next.name.len() / 8)?;
            if layouts.messages.contains_key(&next.name) || layouts.enums.contains_key(&next.name) {
                continue;
            }
            match &next.body {
                ProtoBody::Message(message) => {
                    let layout = MessageLayout::new(&next, FieldLayout::all(message, &next.name, names, budget)?);
                    waiting.extend(layout.fields.values().filter_map(|field| match &field.holds {
                        ProtoValueType::Message(held) | ProtoValueType::Enum(held, _) => Some(held.clone()),
                        _ => None,
                    }));
                    if layout.form == MessageForm::Any {
                        let named = |(name, _): &(&str, _)| names.type_named(&format!("google.protobuf.{name}"));
                        waiting.extend(FORMS.iter().filter_map(named).cloned());
                    }
                    layouts.messages.insert(next.name.clone(), layout);
                }
                ProtoBody::Enum(body) => {
                    budget.spend(8 * body.values.len())?;
                    let values = &body.values;
                    let is_open = next.file.is_proto3();
                    let layout = EnumLayout {
                        numbers: values.iter().map(|value| (value.name.clone(), value.number)).collect(),
                        names: values.iter().rev().map(|value| (value.number, value.name.clone())).collect(),
                        default: values.first().filter(|_| !is_open).map_or(0, |value| value.number),
                        is_open,
                    };
                    layouts.enums.insert(next.name.clone(), layout);
                }
            }
        }
        Ok(layouts)
    }

    pub fn message(&self, name: &str, budget: &mut WorkBudget) -> Result<&MessageLayout, SchemaError> {
        budget.spend(2 + name.len() / 16)?;
        self.messages.get(name).ok_or_else(|| unknown_type(&format!("{name:.200}")))
    }

    /// The message that the `@type` of an `Any` names.
    pub fn resolve_type_url(&self, url: &str, budget: &mut WorkBudget) -> Result<&MessageLayout, SchemaError> {
        self.message(url.rsplit('/').next().unwrap_or_default(), budget)
    }

    pub fn enumeration(&self, name: &str, budget: &mut WorkBudget) -> Result<&EnumLayout, SchemaError> {
        budget.spend(1 + name.len() / 16)?;
        self.enums.get(name).ok_or_else(|| unknown_type(name))
    }
}

impl MessageLayout {
    fn new(of: &ProtoType, all: Vec<FieldLayout>) -> MessageLayout {
        let short_name = of.name.strip_prefix("google.protobuf.");
        let form = FORMS.iter().find(|row| Some(row.0) == short_name).map_or(MessageForm::Object, |row| row.1);
        let valid = all.into_iter().rev().filter(|field| (1..=FIELD_NUMBER_MAX).contains(&field.number));
        let fields: BTreeMap<_, _> = valid.map(|field| (field.number, field)).collect();
        let names = fields.values().map(|field| (field.name.clone(), field.number));
        let numbers = names.chain(fields.values().map(|field| (field.json_name.clone(), field.number))).collect();
        let required = fields.values().filter(|field| field.label == Some(ProtoLabel::Required));
        let required = required.map(|field| field.number).collect();
        MessageLayout { name: of.name.clone(), form, is_proto3: of.file.is_proto3(), fields, numbers, required }
    }

    /// Looks up a field that this message's JSON form requires. It can be missing if a reference has replaced the
    /// built-in type.
    pub fn field(&self, number: i32) -> Result<&FieldLayout, SchemaError> {
        self.fields.get(&number).ok_or_else(|| SchemaError(format!("{} has no field {number}", self.name)))
    }
}
