//! Normalizes a syntax tree for `normalize=true`: names are fully qualified, maps are written as `map<…>`, and
//! everything whose order is insignificant is sorted. Messages keep their order, because records identify them by
//! position.
//!
//! The result differs from Confluent's where `protoc` would reject that or read it differently: numbers are never
//! rounded, `(a).b.c` and `(a).b.d` are merged into one `b` instead of a list, and an enum that begins with 0 still
//! does.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::layout::{FieldLayout, ProtoValueType};
use super::names::{ProtoSymbolTable, unknown_type};
use super::scalar::{parse_float, parse_integer};
use super::tree::{
    ProtoDeclarations, ProtoEnum, ProtoExtend, ProtoField, ProtoFieldType, ProtoFile, ProtoLabel, ProtoMessage,
    ProtoOption, ProtoRange, ProtoValue, bracketed, joined,
};
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

struct ProtoNormalizer<'a> {
    names: &'a ProtoSymbolTable,
    budget: &'a mut WorkBudget,
}

/// Fails if the file names a type that does not exist.
pub(super) fn normalized(
    file: &ProtoFile,
    names: &ProtoSymbolTable,
    budget: &mut WorkBudget,
) -> Result<ProtoFile, SchemaError> {
    let scope = &file.package;
    let mut file = file.clone();
    let mut normalizer = ProtoNormalizer { names, budget };
    file.syntax = file.syntax.filter(|syntax| *syntax == "proto3");
    file.imports.sort();
    file.imports.dedup();
    normalizer.options(&mut file.options, scope)?;
    normalizer.declared(&mut file.declared, scope)?;
    for service in &mut file.services {
        normalizer.options(&mut service.options, scope)?;
        for method in &mut service.methods {
            normalizer.options(&mut method.options, scope)?;
            for (_, name) in &mut method.ends {
                *name = normalizer.full_name(name, scope)?;
            }
        }
    }
    Ok(file)
}

impl ProtoNormalizer<'_> {
    fn declared(&mut self, declared: &mut ProtoDeclarations, scope: &str) -> Result<(), SchemaError> {
        declared.messages.retain(|message| message.map_entry().is_none());
        for message in &mut declared.messages {
            self.message(Arc::make_mut(message), scope)?;
        }
        for one in &mut declared.enums {
            self.enumeration(Arc::make_mut(one), scope)?;
        }
        let mut places = BTreeMap::new();
        for ProtoExtend { extendee, fields } in std::mem::take(&mut declared.extends) {
            if fields.is_empty() {
                continue;
            }
            let extendee = self.full_name(&extendee, scope)?;
            let place = *places.entry(extendee.clone()).or_insert(declared.extends.len());
            match declared.extends.get_mut(place) {
                Some(earlier) => earlier.fields.extend(fields),
                None => declared.extends.push(ProtoExtend { extendee, fields }),
            }
        }
        declared.extends.iter_mut().try_for_each(|extend| self.fields(&mut extend.fields, scope))
    }

    fn message(&mut self, message: &mut ProtoMessage, scope: &str) -> Result<(), SchemaError> {
        let scope = &joined(scope, &message.name);
        self.budget.spend(16 + scope.len() / 16)?;
        message.reserved = split_ranges(&message.reserved);
        self.options(&mut message.options, scope)?;
        self.fields(&mut message.fields, scope)?;
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        for oneof in &mut message.oneofs {
            self.options(&mut oneof.options, scope)?;
            self.fields(&mut oneof.fields, scope)?;
        }
        message.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));
        for (ranges, options) in std::mem::take(&mut message.extension_ranges) {
            for range in split_ranges(&[ranges]) {
                let mut options = options.clone();
                self.options(&mut options, scope)?;
                message.extension_ranges.push((range, options));
            }
        }
        message.extension_ranges.sort_by_key(|(range, _)| range.first().and_then(ProtoRange::ends));
        self.declared(&mut message.declared, scope)
    }

    fn fields(&mut self, fields: &mut [ProtoField], scope: &str) -> Result<(), SchemaError> {
        fields.sort_by_key(|field| field.number);
        for field in fields {
            self.options(&mut field.options, scope)?;
            if let ProtoFieldType::Group(body) = &mut field.kind {
                self.message(Arc::make_mut(body), scope)?;
                continue;
            }
            let layout = FieldLayout::of(field, scope, self.names, self.budget)?;
            let name = match &layout.holds {
                ProtoValueType::Scalar(scalar) => scalar.name().into(),
                ProtoValueType::Enum(held, _) | ProtoValueType::Message(held) => format!(".{}", held.name),
                ProtoValueType::Unknown(name) => return Err(unknown_type(name)),
            };
            (field.label, field.kind) = match layout.key {
                Some(key) => (None, ProtoFieldType::Map(key, name)),
                None => (field.label, ProtoFieldType::Named(name)),
            };
        }
        Ok(())
    }

    fn enumeration(&mut self, one: &mut ProtoEnum, scope: &str) -> Result<(), SchemaError> {
        one.reserved = split_ranges(&one.reserved);
        let begins_with_zero = one.values.first().is_some_and(|value| value.number == 0);
        let rank = |number: i32| (!(begins_with_zero && number == 0), number);
        one.values.sort_by(|a, b| (rank(a.number), &a.name).cmp(&(rank(b.number), &b.name)));
        self.options(&mut one.options, scope)?;
        one.values.iter_mut().try_for_each(|value| self.options(&mut value.options, scope))
    }

    fn full_name(&mut self, name: &str, scope: &str) -> Result<String, SchemaError> {
        Ok(format!(".{}", self.names.resolve(scope, name, self.budget)?.name))
    }

    /// Normalizes options. A declared option gets its full name, and occurs only once unless it is repeated.
    fn options(&mut self, options: &mut Vec<ProtoOption>, scope: &str) -> Result<(), SchemaError> {
        let mut places = BTreeMap::new();
        for mut option in std::mem::take(options) {
            self.budget.spend(6 + option.name.len() / 16 + option.path.iter().map(String::len).sum::<usize>())?;
            let name = Some(&option.name).filter(|_| option.is_custom);
            let declared = name.map(|name| self.names.find_extension(scope, name, self.budget)).transpose()?;
            let Some(extension) = declared.flatten() else {
                options.push(option);
                continue;
            };
            let mut place = options.len();
            if extension.field.label != Some(ProtoLabel::Repeated) {
                place = *places.entry(&extension.name).or_insert(place);
            }
            let path = std::mem::take(&mut option.path);
            let value = std::mem::replace(&mut option.value, ProtoValue::Message(Vec::new()));
            if place == options.len() {
                options.push(ProtoOption { name: extension.name.clone(), ..option });
            }
            self.merge(&mut options[place].value, &path, value)?;
        }
        options.sort_by(|a, b| a.name.cmp(&b.name));
        options.iter_mut().try_for_each(|option| self.value(&mut option.value, scope))
    }

    /// Sets the field at `path` in the message `into`. If the path is empty, sets each field that `value` has.
    fn merge(&mut self, into: &mut ProtoValue, path: &[String], value: ProtoValue) -> Result<(), SchemaError> {
        match (into, path, value) {
            (ProtoValue::Message(entries), [key, rest @ ..], value) => {
                self.budget.spend(1 + entries.len() * (1 + key.len() / 64))?;
                match entries.iter_mut().find(|entry| entry.0 == *key) {
                    Some((_, earlier)) if rest.is_empty() => earlier.append(value),
                    Some((_, earlier)) => self.merge(earlier, rest, value)?,
                    None => entries.push((key.clone(), nested(rest, value))),
                }
            }
            (into @ ProtoValue::Message(_), [], ProtoValue::Message(entries)) => {
                entries.into_iter().try_for_each(|(key, value)| self.merge(into, &[key], value))?;
            }
            (into, path, value) => *into = nested(path, value),
        }
        Ok(())
    }

    fn value(&mut self, value: &mut ProtoValue, scope: &str) -> Result<(), SchemaError> {
        self.budget.spend(4)?;
        match value {
            ProtoValue::Word(word) => *word = plain_number(word).unwrap_or_else(|| word.clone()),
            ProtoValue::Text(_) => {}
            ProtoValue::List(items) => items.iter_mut().try_for_each(|item| self.value(item, scope))?,
            ProtoValue::Message(entries) => {
                for (key, value) in entries.iter_mut() {
                    self.budget.spend(key.len() / 16)?;
                    if let Some(name) = bracketed(key)
                        && let Some(extension) = self.names.find_extension(scope, name, self.budget)?
                    {
                        *key = format!("[{}]", extension.name);
                    }
                    if let ProtoValue::List(items) = value
                        && items.len() == 1
                    {
                        *value = items.remove(0);
                    }
                    self.value(value, scope)?;
                }
                entries.retain(|(_, value)| !value.items().is_empty());
                entries.sort_by(|a, b| a.0.cmp(&b.0));
                entries.dedup_by(|later, earlier| later.0 == earlier.0);
            }
        }
        // The options of `extensions 1, 2, …` are copied for each range.
        self.budget.spend(match value {
            ProtoValue::Word(word) => word.len() / 16,
            ProtoValue::Text(text) => text.len() / 16,
            _ => 0,
        })
    }
}

fn nested(path: &[String], value: ProtoValue) -> ProtoValue {
    path.iter().rfold(value, |value, key| ProtoValue::Message(vec![(key.clone(), value)]))
}

/// Splits the statements into one per range, with numbers sorted before names.
fn split_ranges(statements: &[Vec<ProtoRange>]) -> Vec<Vec<ProtoRange>> {
    let mut ranges: Vec<_> = statements.iter().flatten().collect();
    ranges.sort_by_key(|range| match range {
        ProtoRange::Name(name) => (Some(name), None),
        numbers => (None, numbers.ends()),
    });
    let shortest = |range: &ProtoRange| match *range {
        ProtoRange::Span(first, last) if first == last => ProtoRange::One(first),
        _ => range.clone(),
    };
    ranges.into_iter().map(|range| vec![shortest(range)]).collect()
}

/// Rewrites a number in decimal without an exponent, unless that would take very many digits.
fn plain_number(word: &str) -> Option<String> {
    if !word.starts_with(|first: char| first.is_ascii_digit() || first == '-') {
        return None;
    }
    let is_short = |number: &f64| *number == 0.0 || (1e-18..1e18).contains(&number.abs());
    let whole = parse_integer(word).filter(|number| *number != 0).map(|number| number.to_string());
    whole.or_else(|| parse_float(word).filter(is_short).map(|number| number.to_string()))
}
