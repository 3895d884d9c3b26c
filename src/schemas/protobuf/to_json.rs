//! Converts a record's bytes to Protobuf's JSON mapping. As in Confluent's proxy, an unset field shows its default,
//! unless it is a message, in a oneof, or `optional` in proto3. Unknown fields and extensions are omitted.
//!
//! Readable JSON uses the schema's field names, writes 64-bit integers as numbers, and omits unset proto2 fields.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_types::{Duration, Timestamp};

use super::codec::{CONFLUENT_DECIMAL, DURATION_SECONDS, MessageForm, MessageLayout, NULL_VALUE, RecordLayouts};
use super::layout::{FieldLayout, ProtoValueType};
use super::names::unknown_type;
use super::scalar::ProtoScalar;
use super::tree::{ProtoLabel, ProtoValue, camel_case, nested_depth};
use super::wire::{WireField, WireMessage, unpack_values, utf8};
use crate::budget::WorkBudget;
use crate::decimal::Decimal;
use crate::json::write_string;
use crate::terms::{JsonStyle, SchemaError, TIMESTAMP_SECONDS};

struct ProtoDecoder<'a> {
    layouts: &'a RecordLayouts,
    budget: &'a mut WorkBudget,
    out: &'a mut String,
    depth: usize,
    is_readable: bool,
}

/// What to decode into: JSON of this style, for the message with this full name.
#[derive(Clone, Copy)]
pub(super) struct DecodeTarget<'a> {
    pub style: JsonStyle,
    pub name: &'a str,
}

/// Appends the JSON of a message.
pub(super) fn decode(
    layouts: &RecordLayouts,
    DecodeTarget { style, name }: DecodeTarget<'_>,
    payload: &[u8],
    out: &mut String,
    budget: &mut WorkBudget,
) -> Result<(), SchemaError> {
    let message = layouts.message(name, budget)?;
    let wire = WireMessage::read(payload, budget)?;
    ProtoDecoder { layouts, budget, out, depth: 0, is_readable: style == JsonStyle::Readable }.message(message, &wire)
}

impl ProtoDecoder<'_> {
    fn message(&mut self, message: &MessageLayout, wire: &WireMessage<'_>) -> Result<(), SchemaError> {
        self.depth = nested_depth(self.depth)?;
        match message.form {
            MessageForm::Object
                if self.is_readable
                    && message.name == CONFLUENT_DECIMAL
                    && let Some(decimal) =
                        Decimal::of_bytes(wire.bytes(1).unwrap_or_default(), wire.int32(3).into()) =>
            {
                let before = self.out.len();
                decimal.write(self.out);
                self.budget.spend_text(self.out.len() - before)?;
            }
            MessageForm::Object => {
                self.out.push('{');
                self.members(message, wire)?;
                self.out.push('}');
            }
            MessageForm::Any => self.any(wire)?,
            MessageForm::Wrapper => self.field(message.field(1)?, wire.all(1))?,
            MessageForm::Value => {
                self.budget.spend(message.fields.len())?;
                match message.fields.values().filter_map(|field| Some((position(field, wire)?, field.number))).max() {
                    Some((_, number)) => self.field(message.field(number)?, wire.all(number))?,
                    None => *self.out += "null",
                }
            }
            MessageForm::Timestamp | MessageForm::Duration => {
                let text = time_text(message.form, wire.varint(1).unwrap_or(0), wire.int32(2));
                self.string(&text.ok_or_else(|| SchemaError(format!("a {} is out of range", message.name)))?)?;
            }
            MessageForm::FieldMask => {
                let paths: Result<Vec<_>, _> = wire.parts(1).map(|path| utf8(path).map(camel_case)).collect();
                self.string(&paths?.join(","))?;
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn members(&mut self, message: &MessageLayout, wire: &WireMessage<'_>) -> Result<(), SchemaError> {
        self.budget.spend(message.fields.len())?;
        let mut chosen = BTreeMap::new();
        for (oneof, field) in message.fields.values().filter_map(|field| Some((field.oneof?, field))) {
            let last = chosen.entry(oneof).or_insert(None);
            *last = position(field, wire).max(*last);
        }
        for field in message.fields.values() {
            let at = position(field, wire);
            let is_optional = (message.is_proto3 || self.is_readable) && field.label == Some(ProtoLabel::Optional);
            let has_default =
                !is_optional && matches!(field.holds, ProtoValueType::Scalar(_) | ProtoValueType::Enum(..));
            let is_shown = match field.oneof {
                Some(oneof) => at.is_some() && chosen.get(&oneof) == Some(&at),
                None => at.is_some() || has_default || field.is_repeated(),
            };
            if is_shown {
                self.key(if self.is_readable { &field.name } else { &field.json_name })?;
                self.field(field, wire.all(field.number))?;
            }
        }
        Ok(())
    }

    fn any(&mut self, wire: &WireMessage<'_>) -> Result<(), SchemaError> {
        let url = wire.text(1)?;
        let bytes = wire.bytes(2).unwrap_or_default();
        self.out.push('{');
        if !url.is_empty() || !bytes.is_empty() {
            let held = self.layouts.resolve_type_url(url, self.budget)?;
            let wire = WireMessage::read(bytes, self.budget)?;
            self.key("@type")?;
            self.string(url)?;
            if held.form == MessageForm::Object {
                self.members(held, &wire)?;
            } else {
                self.key("value")?;
                self.message(held, &wire)?;
            }
        }
        self.out.push('}');
        Ok(())
    }

    fn field(&mut self, field: &FieldLayout, found: &[WireField<'_>]) -> Result<(), SchemaError> {
        let kind = field.wire_type();
        if !field.is_repeated() {
            return self.value(field, &found.iter().filter(|one| one.kind == kind).copied().collect::<Vec<_>>());
        }
        let items = unpack_values(found, kind, self.budget)?;
        if let (Some(key), Some([_, value])) = (field.key, field.entry()) {
            return self.map(key, &value, &items);
        }
        self.out.push('[');
        for (at, item) in items.chunks(1).enumerate() {
            *self.out += if at > 0 { "," } else { "" };
            self.value(field, item)?;
        }
        self.out.push(']');
        Ok(())
    }

    /// Writes a map. A duplicate key keeps the position of its first entry and the value of its last.
    fn map(&mut self, key: ProtoScalar, value: &FieldLayout, items: &[WireField<'_>]) -> Result<(), SchemaError> {
        let mut entries = BTreeMap::new();
        for item in items {
            self.budget.spend(8)?;
            let entry = WireMessage::read(item.bytes, self.budget)?;
            let bits = entry.all(1).iter().rfind(|one| one.kind == key.wire_type()).map_or(0, |one| one.bits);
            let name = if key == ProtoScalar::String { entry.text(1)?.to_owned() } else { key.literal_of(bits) };
            self.budget.spend(name.len() / 16)?;
            entries.entry(name).or_insert((item.position, WireMessage::default())).1 = entry;
        }
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by_key(|(_, (place, _))| *place);
        self.out.push('{');
        for (name, (_, entry)) in entries {
            self.key(&name)?;
            self.field(value, entry.all(2))?;
        }
        self.out.push('}');
        Ok(())
    }

    /// Writes the single value that these occurrences of a field combine to, or the default if there are none.
    fn value(&mut self, field: &FieldLayout, parts: &[WireField<'_>]) -> Result<(), SchemaError> {
        self.budget.spend(2)?;
        let (word, text) = match &field.default {
            Some(ProtoValue::Word(word)) => (Some(word), &[][..]),
            Some(ProtoValue::Text(text)) => (None, &text[..]),
            _ => (None, &[][..]),
        };
        let (bits, bytes) = parts.last().map_or((None, text), |last| (Some(last.bits), last.bytes));
        match &field.holds {
            ProtoValueType::Scalar(ProtoScalar::String) => self.string(utf8(bytes)?),
            ProtoValueType::Scalar(ProtoScalar::Bytes) => self.string(&STANDARD.encode(bytes)),
            ProtoValueType::Scalar(scalar) => self.number(*scalar, bits.or_else(|| scalar.bits_of(word?)).unwrap_or(0)),
            ProtoValueType::Enum(held, _) if held.name == NULL_VALUE => {
                *self.out += "null";
                Ok(())
            }
            ProtoValueType::Enum(held, _) => {
                let layout = self.layouts.enumeration(&held.name, self.budget)?;
                let number = bits.map(|bits| bits as i32).or_else(|| layout.numbers.get(word?).copied());
                let number = number.unwrap_or(layout.default);
                match layout.names.get(&number) {
                    Some(name) => self.string(name),
                    None => self.number(ProtoScalar::Int32, number as u64),
                }
            }
            ProtoValueType::Message(held) => {
                let message = self.layouts.message(&held.name, self.budget)?;
                let wire = WireMessage::merged(parts.iter().map(|part| part.bytes), self.budget)?;
                self.message(message, &wire)
            }
            ProtoValueType::Unknown(name) => Err(unknown_type(name)),
        }
    }

    fn number(&mut self, scalar: ProtoScalar, bits: u64) -> Result<(), SchemaError> {
        match scalar.literal_of(bits).as_str() {
            "nan" => self.string("NaN"),
            "inf" => self.string("Infinity"),
            "-inf" => self.string("-Infinity"),
            digits if scalar.is_long() && !self.is_readable => self.string(digits),
            digits => {
                *self.out += digits;
                Ok(())
            }
        }
    }

    fn key(&mut self, name: &str) -> Result<(), SchemaError> {
        if !self.out.ends_with('{') {
            self.out.push(',');
        }
        self.string(name)?;
        self.out.push(':');
        Ok(())
    }

    fn string(&mut self, text: &str) -> Result<(), SchemaError> {
        let before = self.out.len();
        write_string(text, self.out);
        self.budget.spend_text(self.out.len() - before)
    }
}

/// The position of a field's last occurrence that has the expected wire type.
fn position(field: &FieldLayout, wire: &WireMessage<'_>) -> Option<usize> {
    wire.all(field.number).iter().rfind(|one| one.kind == field.wire_type()).map(|one| one.position)
}

fn time_text(form: MessageForm, seconds: i64, nanos: i32) -> Option<String> {
    if nanos.unsigned_abs() >= 1_000_000_000 {
        return None;
    }
    if form == MessageForm::Timestamp {
        return (TIMESTAMP_SECONDS.contains(&seconds) && nanos >= 0).then(|| Timestamp { seconds, nanos }.to_string());
    }
    let has_one_sign = seconds.signum() * i64::from(nanos.signum()) >= 0;
    (DURATION_SECONDS.contains(&seconds) && has_one_sign).then(|| Duration { seconds, nanos }.to_string())
}
