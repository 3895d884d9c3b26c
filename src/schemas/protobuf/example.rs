//! Generates an example message in readable JSON. It includes every field, but only the first of each oneof.

use std::collections::BTreeSet;

use prost_types::Timestamp;

use super::codec::{CONFLUENT_DECIMAL, MessageForm, RecordLayouts};
use super::layout::ProtoValueType;
use super::scalar::ProtoScalar;
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::SchemaError;

/// Messages nested inside this many others are omitted.
const DEPTH_MAX: usize = 5;

pub(super) struct ProtoExample<'a> {
    pub layouts: &'a RecordLayouts,
    pub budget: &'a mut WorkBudget,
    pub now_s: i64,
    /// The messages that enclose the current one.
    pub outer: Vec<String>,
}

impl ProtoExample<'_> {
    pub fn message(&mut self, name: &str) -> Result<Json, SchemaError> {
        let message = self.layouts.message(name, self.budget)?;
        match message.form {
            MessageForm::Object if name == CONFLUENT_DECIMAL => return Ok(Json::Number("0.00".into())),
            MessageForm::Object => {}
            MessageForm::Timestamp => return Ok(Json::String(Timestamp { seconds: self.now_s, nanos: 0 }.to_string())),
            MessageForm::Duration => return Ok(Json::String("0s".into())),
            MessageForm::FieldMask | MessageForm::Value => return Ok(Json::String(String::new())),
            MessageForm::Any => return Ok(Json::Object(Vec::new())),
            MessageForm::Wrapper => {
                let field = message.field(1)?;
                return match &field.holds {
                    _ if field.key.is_some() => Ok(Json::Object(Vec::new())),
                    ProtoValueType::Scalar(scalar) if !field.is_repeated() => Ok(zero(*scalar)),
                    _ => Ok(Json::Array(Vec::new())),
                };
            }
        }
        self.outer.push(name.to_owned());
        let mut members = Vec::new();
        let mut oneofs = BTreeSet::new();
        for field in message.fields.values().filter(|field| field.oneof.is_none_or(|oneof| oneofs.insert(oneof))) {
            self.budget.spend_text(field.name.len())?;
            let Some(value) = self.value(&field.holds)? else { continue };
            let value = match field.key {
                Some(ProtoScalar::String) => Json::Object(vec![("key".into(), value)]),
                Some(key) => Json::Object(vec![(key.literal_of(0), value)]),
                None if field.is_repeated() => Json::Array(vec![value]),
                None => value,
            };
            members.push((field.name.clone(), value));
        }
        self.outer.pop();
        Ok(Json::Object(members))
    }

    fn value(&mut self, held: &ProtoValueType) -> Result<Option<Json>, SchemaError> {
        self.budget.spend(8)?;
        Ok(match held {
            ProtoValueType::Scalar(scalar) => Some(zero(*scalar)),
            ProtoValueType::Enum(_, body) => {
                let first = body.values.first().map(|value| value.name.clone());
                self.budget.spend_text(first.as_ref().map_or(0, String::len))?;
                first.map(Json::String)
            }
            ProtoValueType::Message(held) if self.outer.len() < DEPTH_MAX && !self.outer.contains(&held.name) => {
                Some(self.message(&held.name)?)
            }
            ProtoValueType::Message(_) | ProtoValueType::Unknown(_) => None,
        })
    }
}

fn zero(scalar: ProtoScalar) -> Json {
    match scalar {
        ProtoScalar::String | ProtoScalar::Bytes => Json::String(String::new()),
        ProtoScalar::Bool => Json::Bool(false),
        _ => Json::Number(scalar.literal_of(0)),
    }
}
