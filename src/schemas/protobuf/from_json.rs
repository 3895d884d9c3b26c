//! Converts Protobuf's JSON mapping to a record's bytes. Equal JSON produces equal bytes, which record keys require:
//! fields are written in field number order, and map entries in their input order.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use prost_types::{Duration, Timestamp};

use super::codec::{CONFLUENT_DECIMAL, DURATION_SECONDS, MessageForm, MessageLayout, NULL_VALUE, RecordLayouts};
use super::layout::{FieldLayout, ProtoValueType};
use super::names::unknown_type;
use super::scalar::ProtoScalar;
use super::tree::nested_depth;
use super::wire::{WireKind, WireWriter};
use crate::budget::WorkBudget;
use crate::decimal::Decimal;
use crate::json::Json;
use crate::terms::{JsonStyle, SchemaError, TIMESTAMP_SECONDS};

struct ProtoEncoder<'a> {
    layouts: &'a RecordLayouts,
    budget: &'a mut WorkBudget,
    depth: usize,
    is_readable: bool,
    /// The path to the rejected value, innermost segment first.
    error_path: Vec<String>,
}

/// Encodes `value` as the message with this full name.
pub(super) fn encode(
    layouts: &RecordLayouts,
    style: JsonStyle,
    name: &str,
    value: &Json,
    budget: &mut WorkBudget,
) -> Result<Vec<u8>, SchemaError> {
    let message = layouts.message(name, budget)?;
    let is_readable = style == JsonStyle::Readable;
    let mut encoder = ProtoEncoder { layouts, budget, depth: 0, is_readable, error_path: Vec::new() };
    encoder.message(message, value).map_err(|error| {
        let path: String = encoder.error_path.iter().rev().map(|part| format!("/{part:.100}")).collect();
        if path.is_empty() || !is_readable { error } else { SchemaError(format!("at {path:.200}: {error}")) }
    })
}

impl ProtoEncoder<'_> {
    fn message(&mut self, message: &MessageLayout, value: &Json) -> Result<Vec<u8>, SchemaError> {
        self.depth = nested_depth(self.depth)?;
        let mut out = WireWriter::default();
        match (message.form, value) {
            (MessageForm::Object, Json::Number(_) | Json::String(_))
                if self.is_readable && message.name == CONFLUENT_DECIMAL =>
            {
                let decimal = Decimal::of_json(value)?;
                self.budget.spend(decimal.precision())?;
                out.bytes(1, decimal.bytes());
                out.varint(2, decimal.precision() as i64);
                if decimal.scale() != 0 {
                    out.varint(3, decimal.scale());
                }
            }
            // Without a time zone, the time would silently be taken as UTC.
            (MessageForm::Timestamp, Json::String(text))
                if self.is_readable && !text.get(10..).is_some_and(|time| time.contains(['Z', 'z', '+', '-'])) =>
            {
                return Err(type_mismatch(value, "a timestamp (add a time zone, as in \"2026-02-05T19:14:00Z\")"));
            }
            (MessageForm::Object, Json::Object(members)) => self.object(message, members.iter(), &mut out)?,
            (MessageForm::Any, Json::Object(members)) => self.any(value, members, &mut out)?,
            (MessageForm::Wrapper, _) => self.field(message.field(1)?, true, value, &mut out)?,
            (MessageForm::Value, _) => {
                let number = match value {
                    Json::Null => 1,
                    Json::Number(_) => 2,
                    Json::String(_) => 3,
                    Json::Bool(_) => 4,
                    Json::Object(_) => 5,
                    Json::Array(_) => 6,
                };
                self.field(message.field(number)?, true, value, &mut out)?;
            }
            (MessageForm::Timestamp | MessageForm::Duration, Json::String(text)) => {
                let parts = seconds_and_nanos(message.form, text).ok_or_else(|| type_mismatch(value, &message.name))?;
                (1..).zip(parts).filter(|part| part.1 != 0).for_each(|(number, part)| out.varint(number, part));
            }
            (MessageForm::FieldMask, Json::String(text)) => {
                self.budget.spend(text.len())?;
                text.split(',').filter(|path| !path.is_empty()).for_each(|path| out.bytes(1, snake_case(path)));
            }
            _ => return Err(type_mismatch(value, &message.name)),
        }
        self.depth -= 1;
        Ok(out.0)
    }

    fn object<'j>(
        &mut self,
        message: &MessageLayout,
        members: impl Iterator<Item = &'j (String, Json)>,
        out: &mut WireWriter,
    ) -> Result<(), SchemaError> {
        let mut given = BTreeMap::new();
        let mut oneofs = BTreeSet::new();
        let name = &message.name;
        for (key, value) in members {
            self.budget.spend(2 + key.len() / 16)?;
            let number = message.numbers.get(key);
            let field =
                message.field(*number.ok_or_else(|| SchemaError(format!("{name} has no field {key:.100}")))?)?;
            if *value == Json::Null && (field.is_repeated() || !accepts_null(field)) {
                continue;
            }
            if given.insert(field.number, (field, value)).is_some() {
                return Err(SchemaError(format!("field {key} of {name} is set twice")));
            }
            if field.oneof.is_some_and(|oneof| !oneofs.insert(oneof)) {
                return Err(SchemaError(format!("field {key} of {name} conflicts with another field in its oneof")));
            }
        }
        if let Some(number) = message.required.iter().find(|number| !given.contains_key(number)) {
            return Err(SchemaError(format!("required field {} of {name} is missing", message.field(*number)?.name)));
        }
        given.into_values().try_for_each(|(field, value)| {
            self.field(field, message.is_proto3, value, out).inspect_err(|_| self.error_path.push(field.name.clone()))
        })
    }

    fn any(&mut self, whole: &Json, members: &[(String, Json)], out: &mut WireWriter) -> Result<(), SchemaError> {
        if members.is_empty() {
            return Ok(());
        }
        let url = whole
            .get("@type")
            .and_then(Json::as_str)
            .ok_or_else(|| type_mismatch(whole, "an Any message, which requires an @type field"))?;
        let held = self.layouts.resolve_type_url(url, self.budget)?;
        let mut inner = WireWriter::default();
        if held.form == MessageForm::Object {
            self.object(held, members.iter().filter(|(key, _)| key != "@type"), &mut inner)?;
        } else {
            inner.0 = self.message(
                held,
                whole
                    .get("value")
                    .ok_or_else(|| type_mismatch(whole, "google.protobuf.Any (the value field is missing)"))?,
            )?;
        }
        out.bytes(1, url);
        if !inner.0.is_empty() {
            out.bytes(2, inner);
        }
        Ok(())
    }

    fn field(
        &mut self,
        field: &FieldLayout,
        is_proto3: bool,
        value: &Json,
        out: &mut WireWriter,
    ) -> Result<(), SchemaError> {
        let number = field.number;
        let kind = field.wire_type();
        if let Some(parts) = field.entry() {
            for (key, value) in
                value.as_object().ok_or_else(|| type_mismatch(value, &format!("map field {}", field.name)))?
            {
                let mut entry = WireWriter::default();
                self.field(&parts[0], false, &Json::String(key.clone()), &mut entry)?;
                self.field(&parts[1], false, value, &mut entry).inspect_err(|_| self.error_path.push(key.clone()))?;
                out.bytes(number, entry);
            }
        } else if field.is_repeated() {
            let is_packed = field.packed.unwrap_or(is_proto3) && !matches!(kind, WireKind::Bytes | WireKind::Group);
            let mut packed = WireWriter::default();
            let items =
                value.as_array().ok_or_else(|| type_mismatch(value, &format!("repeated field {}", field.name)))?;
            for (at, item) in items.iter().enumerate() {
                let (bits, bytes) = self.value(field, item).inspect_err(|_| self.error_path.push(at.to_string()))?;
                if is_packed { packed.bare(kind, bits) } else { out.field(number, kind, bits, &bytes) }
            }
            if !packed.0.is_empty() {
                out.bytes(number, packed);
            }
        } else {
            let (bits, bytes) = self.value(field, value)?;
            let is_plain = is_proto3 && field.label.is_none() && field.oneof.is_none();
            if !is_plain || matches!(field.holds, ProtoValueType::Message(_)) || bits != 0 || !bytes.is_empty() {
                out.field(number, kind, bits, &bytes);
            }
        }
        Ok(())
    }

    /// Encodes one value, as either numeric bits or bytes.
    fn value(&mut self, field: &FieldLayout, value: &Json) -> Result<(u64, Vec<u8>), SchemaError> {
        let unfit = |type_name: &str| type_mismatch(value, &format!("field {} of type {type_name}", field.name));
        let (bits, bytes) = match &field.holds {
            ProtoValueType::Scalar(scalar) => scalar_value(*scalar, value).ok_or_else(|| unfit(scalar.name()))?,
            ProtoValueType::Enum(held, _) if held.name == NULL_VALUE && *value == Json::Null => (0, Vec::new()),
            ProtoValueType::Enum(held, _) => {
                let layout = self.layouts.enumeration(&held.name, self.budget)?;
                let numbered = || {
                    let number = scalar_value(ProtoScalar::Int32, value)?.0 as i32;
                    (layout.is_open || layout.names.contains_key(&number)).then_some(number)
                };
                let number = value.as_str().and_then(|name| layout.numbers.get(name).copied()).or_else(numbered);
                (number.ok_or_else(|| unfit(&held.name))? as u64, Vec::new())
            }
            ProtoValueType::Message(held) => {
                let message = self.layouts.message(&held.name, self.budget)?;
                (0, self.message(message, value)?)
            }
            ProtoValueType::Unknown(name) => return Err(unknown_type(name)),
        };
        self.budget.spend(1 + bytes.len() / 16)?;
        Ok((bits, bytes))
    }
}

/// True if `null` is a value of this field. For other fields, `null` means that the field is not set.
fn accepts_null(field: &FieldLayout) -> bool {
    match &field.holds {
        ProtoValueType::Enum(held, _) => held.name == NULL_VALUE,
        ProtoValueType::Message(held) => held.name == "google.protobuf.Value",
        _ => false,
    }
}

/// Encodes a scalar. Numbers and booleans may be quoted. As in Java, they are also accepted for a string field.
fn scalar_value(scalar: ProtoScalar, value: &Json) -> Option<(u64, Vec<u8>)> {
    let text = match value {
        Json::String(text) | Json::Number(text) => text,
        Json::Bool(true) => "true",
        Json::Bool(false) => "false",
        _ => return None,
    };
    let bits = match scalar {
        ProtoScalar::String => return Some((0, text.into())),
        ProtoScalar::Bytes => {
            let digits = value.as_str()?.trim_end_matches('=');
            return Some((0, STANDARD_NO_PAD.decode(digits).or_else(|_| URL_SAFE_NO_PAD.decode(digits)).ok()?));
        }
        ProtoScalar::Bool => text.parse::<bool>().ok()?.into(),
        ProtoScalar::Float | ProtoScalar::Double => {
            let number: f64 = text.parse().ok()?;
            let fits = if scalar == ProtoScalar::Float { (number as f32).is_finite() } else { number.is_finite() };
            (fits || matches!(text, "NaN" | "Infinity" | "-Infinity")).then(|| scalar.float_bits(number))?
        }
        _ => scalar.integer_bits(parse_exact_integer(text)?)?,
    };
    Some((bits, Vec::new()))
}

/// Parses an integer, which may be written as `1.0` or `1e3`, without losing any digit.
fn parse_exact_integer(text: &str) -> Option<i128> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction = fraction.trim_end_matches('0');
    let number: i128 = [whole, fraction].concat().parse().ok()?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
    if exponent >= 0 { number.checked_mul(scale) } else { (number % scale == 0).then(|| number / scale) }
}

fn seconds_and_nanos(form: MessageForm, text: &str) -> Option<[i64; 2]> {
    // The library's parsers handle only short ASCII strings.
    let text = Some(text).filter(|text| text.is_ascii() && text.len() <= 40)?;
    let (seconds, nanos, range) = if form == MessageForm::Timestamp {
        let has_short_year = text.as_bytes().get(4) == Some(&b'-') && text.as_bytes()[0].is_ascii_digit();
        let time: Timestamp = has_short_year.then(|| text.parse().ok())??;
        (time.seconds, time.nanos, TIMESTAMP_SECONDS)
    } else {
        let span: Duration = text.parse().ok()?;
        (span.seconds, span.nanos, DURATION_SECONDS)
    };
    range.contains(&seconds).then_some([seconds, nanos.into()])
}

fn snake_case(path: &str) -> String {
    let marked = path.chars().flat_map(|letter| letter.is_ascii_uppercase().then_some('_').into_iter().chain([letter]));
    marked.map(|letter| letter.to_ascii_lowercase()).collect()
}

fn type_mismatch(value: &Json, wanted: &str) -> SchemaError {
    let shown = match value {
        Json::Array(_) => "an array".into(),
        Json::Object(_) => "an object".into(),
        other => format!("{:.100}", other.to_string()),
    };
    SchemaError(format!("{shown} is not valid for {wanted}"))
}
