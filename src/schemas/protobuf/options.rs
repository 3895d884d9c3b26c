//! Converts options between their text form and their encoding in a descriptor. An option that is not declared, or
//! whose value does not match its type, cannot be converted and is omitted.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use super::layout::{FieldLayout, ProtoValueType};
use super::names::{ProtoExtension, ProtoSymbolTable, unknown_type};
use super::parser::parse;
use super::scalar::ProtoScalar;
use super::tree::{FIELD_NUMBER_MAX, ProtoOption, ProtoValue, bracketed, nested_depth};
use super::wire::{WireField, WireKind, WireMessage, WireWriter, unpack_values};
use crate::budget::WorkBudget;
use crate::terms::{SchemaError, Strictness};

/// The standard options that Confluent does not read from a descriptor.
const UNKNOWN_TO_CONFLUENT: [&str; 6] = [
    "deprecated_legacy_json_field_conflicts",
    "lazy",
    "message_set_wire_format",
    "php_generic_services",
    "unverified_lazy",
    "weak",
];

static STANDARD: LazyLock<ProtoSymbolTable> = LazyLock::new(|| {
    let mut names = ProtoSymbolTable::default();
    let budget = &mut WorkBudget::default();
    let file = parse(include_str!("standard_options.proto"), Strictness::New, budget);
    file.and_then(|file| names.add("standard", &Arc::new(file), budget)).expect("the standard options are valid");
    names
});

/// Converts the options of one file. An `owner` is the name of an options message, such as `FieldOptions`.
pub(super) struct ProtoOptions<'a> {
    pub names: &'a ProtoSymbolTable,
    pub budget: &'a mut WorkBudget,
}

impl ProtoOptions<'_> {
    pub fn encode(&mut self, options: &[ProtoOption], owner: &str, scope: &str) -> Result<WireWriter, SchemaError> {
        let mut out = WireWriter::default();
        for option in options {
            let mut one = WireWriter::default();
            match self.encode_one(option, owner, scope, &mut one) {
                Ok(()) => out.0.extend(one.0),
                Err(_) => self.budget.spend(0)?,
            }
        }
        Ok(out)
    }

    /// Decodes options: the standard ones first, then Confluent's, then the other custom ones.
    pub fn decode(
        &mut self,
        wire: &WireMessage<'_>,
        owner: &str,
        as_confluent: bool,
    ) -> Result<Vec<ProtoOption>, SchemaError> {
        let mut options = Vec::new();
        for field in standard_fields(owner, |name, number| {
            !(wire.all(number).is_empty() || as_confluent && UNKNOWN_TO_CONFLUENT.contains(&name))
        })? {
            let mut standard = ProtoOptions { names: &STANDARD, budget: self.budget };
            let values = standard.values(&field, wire.all(field.number), 0)?;
            options.extend(values.into_iter().map(|value| ProtoOption::standard(&field.name, value)));
        }
        let extendee = format!("google.protobuf.{owner}");
        let mut others = Vec::new();
        for found in wire.by_number().filter(|found| found[0].number >= 1000) {
            let Some(extension) = self.names.extension_by_number(&extendee, found[0].number) else { continue };
            let is_meta = extension.name.starts_with("confluent.");
            if as_confluent && !is_meta {
                continue;
            }
            let values = self.layout_of(extension).and_then(|field| self.values(&field, found, 0));
            self.budget.spend(found.len() * extension.name.len() / 16)?;
            for mut value in values.unwrap_or_default() {
                if !is_meta || arrange_meta(&mut value) {
                    let option = ProtoOption { name: extension.name.clone(), is_custom: true, path: Vec::new(), value };
                    if is_meta { &mut options } else { &mut others }.push(option);
                }
            }
        }
        options.extend(others);
        Ok(options)
    }

    fn encode_one(
        &mut self,
        option: &ProtoOption,
        owner: &str,
        scope: &str,
        out: &mut WireWriter,
    ) -> Result<(), SchemaError> {
        let nest = |value, key: &String| ProtoValue::Message(vec![(key.clone(), value)]);
        let value = option.path.iter().rfold(option.value.clone(), nest);
        if option.is_custom {
            let field = self.extension_of(&format!("google.protobuf.{owner}"), &option.name, scope)?;
            return self.write(&field, &value, scope, out);
        }
        self.budget.spend(16)?;
        let field = standard_fields(owner, |name, _| name == option.name)?.pop().ok_or_else(invalid_option_value)?;
        ProtoOptions { names: &STANDARD, budget: self.budget }.write(&field, &value, scope, out)
    }

    fn write(
        &mut self,
        field: &FieldLayout,
        value: &ProtoValue,
        scope: &str,
        out: &mut WireWriter,
    ) -> Result<(), SchemaError> {
        if !(1..=FIELD_NUMBER_MAX).contains(&field.number) {
            return Err(invalid_option_value());
        }
        let kind = field.wire_type();
        for item in value.items() {
            let before = out.0.len();
            match (item, &field.holds) {
                (ProtoValue::Message(entries), _) => {
                    let inner = self.write_entries(field, entries, scope)?;
                    out.field(field.number, kind, 0, &inner.0);
                }
                _ if field.key.is_some() => return Err(invalid_option_value()),
                (ProtoValue::Text(text), ProtoValueType::Scalar(scalar))
                    if *scalar == ProtoScalar::Bytes || *scalar == ProtoScalar::String && is_utf8(text) =>
                {
                    out.bytes(field.number, text);
                }
                (ProtoValue::Word(word), ProtoValueType::Scalar(scalar)) => {
                    out.bits(field.number, kind, scalar.bits_of(word).ok_or_else(invalid_option_value)?);
                }
                (ProtoValue::Word(word), ProtoValueType::Enum(_, body)) => {
                    self.budget.spend(body.values.len() / 4)?;
                    let named = body.values.iter().find(|value| value.name == *word).map(|value| value.number as u64);
                    out.bits(
                        field.number,
                        kind,
                        named.or_else(|| ProtoScalar::Int32.bits_of(word)).ok_or_else(invalid_option_value)?,
                    );
                }
                _ => return Err(invalid_option_value()),
            }
            self.budget.spend(1 + (out.0.len() - before) / 16)?;
        }
        Ok(())
    }

    fn write_entries(
        &mut self,
        field: &FieldLayout,
        entries: &[(String, ProtoValue)],
        scope: &str,
    ) -> Result<WireWriter, SchemaError> {
        let (name, fields) = self.nested_fields(field)?;
        let mut out = WireWriter::default();
        for (key, value) in entries {
            self.budget.spend(fields.len() / 4)?;
            if let Some(extension) = bracketed(key) {
                let field = self.extension_of(&name, extension, scope)?;
                self.write(&field, value, scope, &mut out)?;
            } else {
                let is_meant = |field: &&FieldLayout| field.name == *key || key_of(field) == key;
                self.write(fields.iter().find(is_meant).ok_or_else(invalid_option_value)?, value, scope, &mut out)?;
            }
        }
        Ok(out)
    }

    /// The values of a field: at most one, unless it is repeated.
    fn values(
        &mut self,
        field: &FieldLayout,
        found: &[WireField<'_>],
        depth: usize,
    ) -> Result<Vec<ProtoValue>, SchemaError> {
        let found = unpack_values(found, field.wire_type(), self.budget)?;
        let mut values = Vec::new();
        for parts in found.chunks(if field.is_repeated() { 1 } else { usize::MAX }) {
            let last = parts[parts.len() - 1];
            self.budget.spend(8 + last.bytes.len() / 16)?;
            values.push(match (&field.holds, field.key) {
                (ProtoValueType::Scalar(_), None) if last.kind == WireKind::Bytes => {
                    ProtoValue::Text(last.bytes.into())
                }
                (ProtoValueType::Scalar(scalar), None) => ProtoValue::Word(scalar.literal_of(last.bits)),
                (ProtoValueType::Enum(_, body), None) => {
                    let named = body.values.iter().find(|value| value.number == last.bits as i32);
                    let word = named.map_or_else(|| (last.bits as i32).to_string(), |value| value.name.clone());
                    self.budget.spend(body.values.len() / 16 + word.len() / 16)?;
                    ProtoValue::Word(word)
                }
                _ => {
                    let wire = WireMessage::merged(parts.iter().map(|part| part.bytes), self.budget)?;
                    self.entries(field, &wire, nested_depth(depth)?)?
                }
            });
        }
        Ok(values)
    }

    fn entries(
        &mut self,
        field: &FieldLayout,
        wire: &WireMessage<'_>,
        depth: usize,
    ) -> Result<ProtoValue, SchemaError> {
        let (name, fields) = self.nested_fields(field)?;
        let mut entries = Vec::new();
        let mut keys = BTreeSet::new();
        for found in wire.by_number() {
            self.budget.spend(fields.len() / 16 + name.len() / 16)?;
            let number = found[0].number;
            let (key, field) = match fields.iter().find(|field| field.number == number) {
                Some(field) => (key_of(field).to_owned(), field.clone()),
                None => match self.names.extension_by_number(&name, number) {
                    Some(extension) => (format!("[{}]", extension.name), self.layout_of(extension)?),
                    None => continue,
                },
            };
            self.budget.spend(key.len() / 16)?;
            let mut values = self.values(&field, found, depth)?;
            let value = if field.is_repeated() { Some(ProtoValue::List(values)) } else { values.pop() };
            entries.extend(value.filter(|_| keys.insert(key.clone())).map(|value| (key, value)));
        }
        Ok(ProtoValue::Message(entries))
    }

    /// The full name and the fields of the message that a field holds.
    fn nested_fields(&mut self, field: &FieldLayout) -> Result<(String, Vec<FieldLayout>), SchemaError> {
        match (field.entry(), &field.holds) {
            (Some(entry), _) => Ok((String::new(), entry.into())),
            (None, ProtoValueType::Message(held)) => {
                self.budget.spend(held.name.len() / 16)?;
                let message = held.message().ok_or_else(invalid_option_value)?;
                Ok((held.name.clone(), FieldLayout::all(message, &held.name, self.names, self.budget)?))
            }
            _ => Err(invalid_option_value()),
        }
    }

    fn extension_of(&mut self, extendee: &str, name: &str, scope: &str) -> Result<FieldLayout, SchemaError> {
        let extension = self.names.find_extension(scope, name, self.budget)?.ok_or_else(invalid_option_value)?;
        let numbered = self.names.extension_by_number(extendee, extension.field.number);
        numbered.ok_or_else(invalid_option_value).and_then(|_| self.layout_of(extension))
    }

    fn layout_of(&mut self, extension: &ProtoExtension) -> Result<FieldLayout, SchemaError> {
        FieldLayout::of(&extension.field, &extension.scope, self.names, self.budget)
    }
}

/// The standard options of `owner` that `is_wanted` selects by name and number.
fn standard_fields(owner: &str, is_wanted: impl Fn(&str, i32) -> bool) -> Result<Vec<FieldLayout>, SchemaError> {
    let message = STANDARD.type_named(owner).and_then(|found| found.message()).ok_or_else(|| unknown_type(owner))?;
    let wanted = message.fields.iter().filter(|field| is_wanted(&field.name, field.number));
    wanted.map(|field| FieldLayout::of(field, owner, &STANDARD, &mut WorkBudget::default())).collect()
}

/// A field's key in the text format, which identifies a group by its type name.
fn key_of(field: &FieldLayout) -> &str {
    match &field.holds {
        ProtoValueType::Message(held) if field.is_group => held.name.rsplit('.').next().unwrap_or_default(),
        _ => &field.name,
    }
}

/// For the parameters `precision` and `scale`, puts the value before the key, as Confluent does. Returns false if the
/// option is empty.
fn arrange_meta(meta: &mut ProtoValue) -> bool {
    let ProtoValue::Message(entries) = meta else { return true };
    if let Some((_, ProtoValue::List(params))) = entries.iter_mut().find(|(key, _)| key == "params") {
        for param in params {
            if let ProtoValue::Message(pair) = param
                && matches!(pair.first(), Some((_, ProtoValue::Text(key))) if key == b"precision" || key == b"scale")
            {
                pair.reverse();
            }
        }
    }
    !entries.is_empty()
}

fn is_utf8(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok()
}

fn invalid_option_value() -> SchemaError {
    SchemaError("a Protobuf option is unknown or has a value of the wrong type".into())
}
