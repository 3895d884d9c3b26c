//! A field with its type resolved: what its values are, and how they are encoded on the wire.

use std::sync::Arc;

use super::names::{ProtoBody, ProtoSymbolTable, ProtoType};
use super::scalar::ProtoScalar;
use super::tree::{
    ProtoEnum, ProtoField, ProtoFieldType, ProtoLabel, ProtoMessage, ProtoValue, camel_case, flag, standard_option,
};
use super::wire::WireKind;
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

#[derive(Clone)]
pub(super) struct FieldLayout {
    pub name: String,
    pub json_name: String,
    pub number: i32,
    /// The label, only if it is written explicitly.
    pub label: Option<ProtoLabel>,
    /// The key type of a map, whether the map is written as `map<…>` or with an entry message.
    pub key: Option<ProtoScalar>,
    pub holds: ProtoValueType,
    pub is_group: bool,
    pub packed: Option<bool>,
    pub default: Option<ProtoValue>,
    /// The position of its oneof in the message.
    pub oneof: Option<usize>,
}

/// The type of a field's values.
#[derive(Clone)]
pub(super) enum ProtoValueType {
    Scalar(ProtoScalar),
    Enum(Arc<ProtoType>, Arc<ProtoEnum>),
    Message(Arc<ProtoType>),
    /// Only a stored schema can name a type that does not exist.
    Unknown(String),
}

impl FieldLayout {
    pub fn of(
        field: &ProtoField,
        scope: &str,
        names: &ProtoSymbolTable,
        budget: &mut WorkBudget,
    ) -> Result<FieldLayout, SchemaError> {
        let (mut key, mut holds) = match &field.kind {
            ProtoFieldType::Named(name) => (None, ProtoValueType::named(name, scope, names, budget)?),
            ProtoFieldType::Map(key, value) => (Some(*key), ProtoValueType::named(value, scope, names, budget)?),
            ProtoFieldType::Group(body) => (None, ProtoValueType::named(&body.name, scope, names, budget)?),
        };
        if let (ProtoFieldType::Named(_), ProtoValueType::Message(entry)) = (&field.kind, holds.clone())
            && let Some(message) = entry.message()
        {
            budget.spend(message.options.len() / 8)?;
            if let Some((entry_key, value)) = message.map_entry() {
                (key, holds) = (Some(entry_key), ProtoValueType::named(value, &entry.name, names, budget)?);
            }
        }
        let json_name = match standard_option(&field.options, "json_name") {
            Some(ProtoValue::Text(text)) => String::from_utf8_lossy(text).into_owned(),
            _ => camel_case(&field.name),
        };
        let default = standard_option(&field.options, "default");
        let (default, default_bytes) = match default {
            Some(ProtoValue::Text(text)) => (default.cloned(), text.len()),
            Some(ProtoValue::Word(word)) => (default.cloned(), word.len()),
            _ => (None, 0),
        };
        budget.spend(12 + field.options.len() + (field.name.len() + json_name.len() + default_bytes) / 16)?;
        let name = field.name.clone();
        let number = field.number;
        let label = field.label;
        let is_group = field.group().is_some();
        let packed = flag(&field.options, "packed");
        Ok(FieldLayout { name, json_name, number, label, key, holds, is_group, packed, default, oneof: None })
    }

    /// The fields of the message with the full name `scope`, in the order in which they are printed.
    pub fn all(
        message: &ProtoMessage,
        scope: &str,
        names: &ProtoSymbolTable,
        budget: &mut WorkBudget,
    ) -> Result<Vec<FieldLayout>, SchemaError> {
        budget.spend(1 + message.oneofs.len())?;
        let layout = |(oneof, field)| Ok(FieldLayout { oneof, ..FieldLayout::of(field, scope, names, budget)? });
        message.all_fields().map(layout).collect()
    }

    /// The two fields of each entry, if this is a map.
    pub fn entry(&self) -> Option<[FieldLayout; 2]> {
        let part = |name: &str, number, holds| FieldLayout {
            name: name.into(),
            json_name: name.into(),
            number,
            label: Some(ProtoLabel::Optional),
            key: None,
            holds,
            is_group: false,
            packed: None,
            default: None,
            oneof: None,
        };
        Some([part("key", 1, ProtoValueType::Scalar(self.key?)), part("value", 2, self.holds.clone())])
    }

    pub fn is_repeated(&self) -> bool {
        self.key.is_some() || self.label == Some(ProtoLabel::Repeated)
    }

    /// The wire type of one value, or of one map entry.
    pub fn wire_type(&self) -> WireKind {
        match (&self.holds, self.key) {
            (ProtoValueType::Scalar(scalar), None) => scalar.wire_type(),
            (ProtoValueType::Enum(..), None) => WireKind::Varint,
            _ if self.is_group => WireKind::Group,
            _ => WireKind::Bytes,
        }
    }
}

impl ProtoValueType {
    pub fn named(
        name: &str,
        scope: &str,
        names: &ProtoSymbolTable,
        budget: &mut WorkBudget,
    ) -> Result<Self, SchemaError> {
        if let Some(scalar) = ProtoScalar::named(name) {
            return Ok(ProtoValueType::Scalar(scalar));
        }
        let Some(found) = names.find_type(scope, name, budget)? else {
            return Ok(ProtoValueType::Unknown(name.into()));
        };
        Ok(match &found.body {
            ProtoBody::Message(_) => ProtoValueType::Message(found.clone()),
            ProtoBody::Enum(body) => ProtoValueType::Enum(found.clone(), body.clone()),
        })
    }
}
