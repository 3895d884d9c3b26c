//! Converts Avro's JSON encoding to its binary encoding, following Java's `JsonDecoder`: a union value names its
//! branch, and every field must be present, even one with a default. The rules that differ for readable JSON are in
//! `readable`.
//!
//! Invariant: the recursion follows the nesting of the value.

use std::collections::BTreeMap;

use super::defaults::NOT_FINITE;
use super::readable::AvroInput;
use super::types::{AvroId, AvroKind, AvroRecord, AvroTypes, clipped, excerpt, name_steps};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::SchemaError;

pub(super) struct AvroEncoder<'a> {
    pub types: &'a AvroTypes,
    pub input: AvroInput<'a>,
    pub out: &'a mut Vec<u8>,
    /// The path to the rejected value, innermost segment first.
    pub error_path: Vec<String>,
    pub budget: &'a mut WorkBudget,
}

impl<'a> AvroEncoder<'a> {
    pub fn new(types: &'a AvroTypes, input: AvroInput<'a>, out: &'a mut Vec<u8>, budget: &'a mut WorkBudget) -> Self {
        AvroEncoder { types, input, out, error_path: Vec::new(), budget }
    }

    /// Appends a whole record. The error names the path of the value that does not fit.
    pub fn root(mut self, value: &Json) -> Result<(), SchemaError> {
        let root = self.types.root;
        // When the whole schema is `bytes`, Confluent's serializers omit the length prefix.
        if matches!(self.types[root].kind, AvroKind::Bytes)
            && let Json::String(text) = self.underlying(root, value)?.as_ref().unwrap_or(value)
        {
            return self.code_points(text);
        }
        self.value(root, value).map_err(|error| {
            let path: String = self.error_path.iter().rev().map(|part| format!("/{part}")).collect();
            if path.is_empty() { error } else { SchemaError(format!("at {}: {error}", clipped(&path))) }
        })
    }

    pub fn value(&mut self, id: AvroId, value: &Json) -> Result<(), SchemaError> {
        self.budget.spend(1)?;
        let underlying = self.underlying(id, value)?;
        let value = underlying.as_ref().unwrap_or(value);
        let node = &self.types[id];
        let is_exact = matches!(self.input, AvroInput::Exact);
        let misfit = || SchemaError(format!("Expected {}. Got {}", clipped(node.label()), excerpt(value)));
        match (&node.kind, value) {
            (AvroKind::Null, Json::Null) => {}
            (AvroKind::Boolean, Json::Bool(flag)) => self.out.push(u8::from(*flag)),
            (AvroKind::Int, _) => self.long(integer(value).filter(|&n| i32::try_from(n).is_ok()).ok_or_else(misfit)?),
            (AvroKind::Long, _) => self.long(integer(value).ok_or_else(misfit)?),
            (AvroKind::Float, _) => self.out.extend(parse_floating::<f32>(value).ok_or_else(misfit)?.to_le_bytes()),
            (AvroKind::Double, _) => self.out.extend(parse_floating::<f64>(value).ok_or_else(misfit)?.to_le_bytes()),
            (AvroKind::String, Json::String(text)) => self.string(text)?,
            (AvroKind::Bytes, Json::String(text)) => {
                self.count(text.chars().count());
                self.code_points(text)?;
            }
            (AvroKind::Fixed(size), Json::String(text)) => match text.chars().count() {
                length if length == *size => self.code_points(text)?,
                length => return Err(SchemaError(format!("Expected fixed length {size}, but got {length}"))),
            },
            (AvroKind::Enum(symbols), Json::String(text)) => match symbols.places.get(text) {
                Some(&at) => self.count(at),
                None => return Err(SchemaError(format!("Unknown symbol in enum {}", clipped(text)))),
            },
            (AvroKind::Array(item), Json::Array(items)) => {
                self.begin_block(items.len());
                for (at, value) in items.iter().enumerate() {
                    self.value(*item, value).inspect_err(|_| self.error_path.push(at.to_string()))?;
                }
                self.count(0);
            }
            (AvroKind::Map(item), Json::Object(members)) => {
                self.begin_block(members.len());
                for (key, value) in members {
                    self.string(key)?;
                    self.member(key, *item, value)?;
                }
                self.count(0);
            }
            (AvroKind::Union(branches), _) if is_exact => self.union(branches, value)?,
            (AvroKind::Union(branches), _) => self.plain_union(branches, value)?,
            (AvroKind::Record(record), Json::Object(members)) if is_exact => self.record(record, members)?,
            (AvroKind::Record(record), Json::Object(members)) => self.record_with_defaults(record, members)?,
            _ => return Err(misfit()),
        }
        Ok(())
    }

    fn union(&mut self, branches: &[AvroId], value: &Json) -> Result<(), SchemaError> {
        let types = self.types;
        let labels = || branches.iter().map(|&id| types[id].label());
        let refusal = |cause: &str| {
            let labels = Vec::from_iter(labels().take(20).map(clipped)).join(", ");
            SchemaError(format!(
                "{cause}: a union value must be null or {{\"branch\": value}}, where branch is one of {labels}"
            ))
        };
        let (label, inner) = match (value, value.as_object()) {
            (Json::Null, _) => ("null", value),
            (_, Some([(label, inner)])) => (label.as_str(), inner),
            _ => return Err(refusal(&format!("Expected start-union. Got {}", excerpt(value)))),
        };
        let at = labels().position(|one| one == label);
        let at = at.ok_or_else(|| refusal(&format!("Unknown union branch {}", clipped(label))))?;
        self.budget.spend(at * name_steps(label) / 8)?;
        self.count(at);
        self.member(label, branches[at], inner)
    }

    fn record(&mut self, record: &AvroRecord, members: &[(String, Json)]) -> Result<(), SchemaError> {
        let in_order = record.fields.iter().zip(members).take_while(|(field, (key, _))| field.name == *key).count();
        for (field, (key, value)) in record.fields.iter().zip(&members[..in_order]) {
            self.member(key, field.type_id, value)?;
        }
        if in_order == record.fields.len() {
            return Ok(());
        }
        let members = &members[in_order..];
        self.budget.spend(2 * members.len())?;
        let mut unused: BTreeMap<_, _> = members.iter().map(|(key, _)| key).zip(0..).collect();
        let mut last = 0;
        for field in &record.fields[in_order..] {
            self.budget.spend(field.aliases.len())?;
            let at = [&field.name].into_iter().chain(&field.aliases).find_map(|name| unused.remove(name));
            let at =
                at.ok_or_else(|| SchemaError(format!("Expected field name not found: {}", clipped(&field.name))))?;
            self.member(&field.name, field.type_id, &members[at].1)?;
            last = last.max(at);
        }
        // Java ignores unknown keys after the last field, and rejects those before it.
        match unused.into_iter().find(|(_, at)| *at < last) {
            Some((key, _)) => Err(SchemaError(format!("Unknown field {}", clipped(key)))),
            None => Ok(()),
        }
    }

    pub fn member(&mut self, key: &str, id: AvroId, value: &Json) -> Result<(), SchemaError> {
        self.value(id, value).inspect_err(|_| self.error_path.push(clipped(key).into()))
    }

    pub fn string(&mut self, text: &str) -> Result<(), SchemaError> {
        self.budget.spend(text.len() / 16)?;
        self.count(text.len());
        self.out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    /// Appends each character as one byte. A character above U+00FF is rejected, whereas Java would write a question
    /// mark.
    fn code_points(&mut self, text: &str) -> Result<(), SchemaError> {
        self.budget.spend(text.len() / 16)?;
        for one in text.chars() {
            let refusal = |_| SchemaError(format!("Expected bytes, as the characters U+0000 to U+00FF. Got {one:?}"));
            self.out.push(u8::try_from(one).map_err(refusal)?);
        }
        Ok(())
    }

    /// Writes a block's item count, unless it is zero: an empty block marks the end of the array or map.
    fn begin_block(&mut self, count: usize) {
        if count > 0 {
            self.count(count);
        }
    }

    pub fn count(&mut self, count: usize) {
        self.long(count as i64);
    }

    pub fn long(&mut self, number: i64) {
        let mut zigzag = ((number << 1) ^ (number >> 63)) as u64;
        while zigzag >= 0x80 {
            self.out.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        self.out.push(zigzag as u8);
    }
}

/// Reads an integer. `1.0` and `1e3` are integers too, within the range in which a double distinguishes adjacent
/// integers.
fn integer(value: &Json) -> Option<i64> {
    let is_exact = |number: &f64| number.fract() == 0.0 && number.abs() <= (1u64 << 53) as f64;
    value.as_i64().or_else(|| value.as_f64().filter(is_exact).map(|number| number as i64))
}

/// Reads a float or double. Non-finite values are strings, as the decoder writes them.
fn parse_floating<F: std::str::FromStr>(value: &Json) -> Option<F> {
    match value {
        Json::Number(text) => text.parse().ok(),
        Json::String(text) if NOT_FINITE.contains(&text.as_str()) => text.parse().ok(),
        _ => None,
    }
}
