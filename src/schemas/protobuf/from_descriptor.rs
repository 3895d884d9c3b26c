//! Converts a serialized `FileDescriptorProto` to a syntax tree. The field numbers here are those of
//! `descriptor.proto`.
//!
//! As in Confluent, a map's entry type remains a nested message, because it is counted in a record's message indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::names::ProtoSymbolTable;
use super::options::ProtoOptions;
use super::scalar::ProtoScalar;
use super::scanner::unescape;
use super::tree::{
    ProtoDeclarations, ProtoEnum, ProtoEnumValue, ProtoExtend, ProtoField, ProtoFieldType, ProtoFile, ProtoImport,
    ProtoLabel, ProtoMessage, ProtoMethod, ProtoOneof, ProtoOption, ProtoRange, ProtoService, ProtoValue, is_word,
    nested_depth,
};
use super::wire::{WireKind, WireMessage, unpack_values, utf8};
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

const TYPE_GROUP: i32 = 10;

struct DescriptorReader<'a> {
    names: &'a ProtoSymbolTable,
    budget: &'a mut WorkBudget,
    as_confluent: bool,
    is_proto3: bool,
}

/// The messages of one scope. A group takes its body from them.
struct SiblingMessages {
    messages: Vec<Option<Arc<ProtoMessage>>>,
    places: BTreeMap<String, usize>,
}

/// Decodes a descriptor, looking up custom options in `names`. With `as_confluent`, it drops what Confluent drops:
/// custom options other than Confluent's own, weak imports, and the distinction between a group and a message.
pub(super) fn from_descriptor(
    bytes: &[u8],
    names: &ProtoSymbolTable,
    as_confluent: bool,
    budget: &mut WorkBudget,
) -> Result<ProtoFile, SchemaError> {
    budget.spend(bytes.len() / 16)?;
    let wire = WireMessage::read(bytes, budget)?;
    let written = wire.text(12)?;
    let syntax = ["proto2", "proto3"].into_iter().find(|known| *known == written);
    let mut reader = DescriptorReader { names, budget, as_confluent, is_proto3: written == "proto3" };
    let mut siblings = reader.messages(&wire, 4, 0)?;
    let extends = reader.extends(&wire, 7, &mut siblings)?;
    Ok(ProtoFile {
        syntax,
        package: if wire.text(2)?.is_empty() { String::new() } else { path(&wire, 2)? },
        imports: reader.imports(&wire)?,
        options: reader.options(&wire, 8, "FileOptions")?,
        declared: ProtoDeclarations { messages: siblings.rest(), enums: reader.enums(&wire, 5)?, extends },
        services: reader.each(&wire, 6, DescriptorReader::service)?,
    })
}

impl DescriptorReader<'_> {
    fn imports(&mut self, file: &WireMessage<'_>) -> Result<Vec<(ProtoImport, String)>, SchemaError> {
        let mut positions = |number| -> Result<BTreeSet<u64>, SchemaError> {
            Ok(unpack_values(file.all(number), WireKind::Varint, self.budget)?.iter().map(|one| one.bits).collect())
        };
        let public = positions(10)?;
        let weak = positions(11)?;
        let mut imports = Vec::new();
        for (at, path) in (0..).zip(file.parts(3)) {
            let kind = match (public.contains(&at), weak.contains(&at)) {
                (true, _) => ProtoImport::Public,
                (false, true) if self.as_confluent => continue,
                (false, true) => ProtoImport::Weak,
                (false, false) => ProtoImport::Plain,
            };
            imports.push((kind, utf8(path)?.to_owned()));
        }
        Ok(imports)
    }

    fn messages(&mut self, wire: &WireMessage<'_>, number: i32, depth: usize) -> Result<SiblingMessages, SchemaError> {
        let messages = self.each(wire, number, |reader, wire| reader.message(wire, nested_depth(depth)?))?;
        let places = messages.iter().enumerate().map(|(at, message)| (message.name.clone(), at)).collect();
        Ok(SiblingMessages { messages: messages.into_iter().map(|one| Some(Arc::new(one))).collect(), places })
    }

    fn message(&mut self, wire: &WireMessage<'_>, depth: usize) -> Result<ProtoMessage, SchemaError> {
        let mut siblings = self.messages(wire, 3, depth)?;
        let mut oneofs = self.each(wire, 8, |reader, wire| {
            let options = reader.options(wire, 2, "OneofOptions")?;
            Ok(ProtoOneof { name: identifier(wire)?, options, fields: Vec::new() })
        })?;
        let mut fields = Vec::new();
        self.each(wire, 2, |reader, wire| {
            let field = reader.field(wire, &mut siblings)?;
            let Some(at) = wire.varint(9).filter(|_| wire.int32(17) == 0) else {
                fields.push(field);
                return Ok(());
            };
            let oneof = usize::try_from(at).ok().and_then(|at| oneofs.get_mut(at));
            let oneof = oneof.ok_or_else(|| SchemaError(format!("field {} refers to an unknown oneof", field.name)))?;
            oneof.fields.push(ProtoField { label: None, ..field });
            Ok(())
        })?;
        oneofs.retain(|oneof| !oneof.fields.is_empty());
        let extends = self.extends(wire, 6, &mut siblings)?;
        Ok(ProtoMessage {
            name: identifier(wire)?,
            reserved: self.reserved(wire, 9, 1)?,
            options: self.options(wire, 7, "MessageOptions")?,
            fields,
            oneofs,
            extension_ranges: self.each(wire, 5, |reader, wire| {
                Ok((range(wire, 1), reader.options(wire, 3, "ExtensionRangeOptions")?))
            })?,
            declared: ProtoDeclarations { messages: siblings.rest(), enums: self.enums(wire, 4)?, extends },
        })
    }

    fn field(&mut self, wire: &WireMessage<'_>, siblings: &mut SiblingMessages) -> Result<ProtoField, SchemaError> {
        let name = identifier(wire)?;
        let label = match wire.int32(4) {
            3 => Some(ProtoLabel::Repeated),
            _ if self.is_proto3 && wire.int32(17) == 0 => None,
            2 if !self.is_proto3 => Some(ProtoLabel::Required),
            _ => Some(ProtoLabel::Optional),
        };
        let type_name = match ProtoScalar::numbered(wire.int32(5)) {
            Some(scalar) if wire.text(6)?.is_empty() => scalar.name().to_owned(),
            _ => path(wire, 6)?,
        };
        let mut options = self.options(wire, 8, "FieldOptions")?;
        if let Some(default) = wire.bytes(7).filter(|_| !self.is_proto3) {
            let value = default_value(default, &type_name);
            let value =
                value.ok_or_else(|| SchemaError(format!("the default value of {name} does not match its type")))?;
            options.push(ProtoOption::standard("default", value));
        }
        options.extend(wire.bytes(10).map(|text| ProtoOption::standard("json_name", ProtoValue::Text(text.into()))));
        let is_group = wire.int32(5) == TYPE_GROUP && !self.as_confluent;
        let body = if is_group { siblings.take(&type_name, &name) } else { None };
        let kind = body.map_or(ProtoFieldType::Named(type_name), ProtoFieldType::Group);
        Ok(ProtoField { label, kind, name, number: wire.int32(3), options })
    }

    /// Reads the extensions, grouped into one `extend` per extended message.
    fn extends(
        &mut self,
        wire: &WireMessage<'_>,
        number: i32,
        siblings: &mut SiblingMessages,
    ) -> Result<Vec<ProtoExtend>, SchemaError> {
        let mut extends = Vec::<ProtoExtend>::new();
        let mut places = BTreeMap::new();
        let read = |reader: &mut Self, wire: &WireMessage<'_>| Ok((path(wire, 2)?, reader.field(wire, siblings)?));
        for (extendee, field) in self.each(wire, number, read)? {
            let place = *places.entry(extendee.clone()).or_insert(extends.len());
            match extends.get_mut(place) {
                Some(extend) => extend.fields.push(field),
                None => extends.push(ProtoExtend { extendee, fields: vec![field] }),
            }
        }
        Ok(extends)
    }

    fn enums(&mut self, wire: &WireMessage<'_>, number: i32) -> Result<Vec<Arc<ProtoEnum>>, SchemaError> {
        self.each(wire, number, |reader, wire| {
            let values = reader.each(wire, 2, |reader, wire| {
                let options = reader.options(wire, 3, "EnumValueOptions")?;
                Ok(ProtoEnumValue { name: identifier(wire)?, number: wire.int32(2), options })
            })?;
            let reserved = reader.reserved(wire, 4, 0)?;
            let options = reader.options(wire, 3, "EnumOptions")?;
            Ok(Arc::new(ProtoEnum { name: identifier(wire)?, reserved, options, values }))
        })
    }

    /// Reads the reserved ranges from field `number`, and the reserved names from the next field.
    fn reserved(
        &mut self,
        wire: &WireMessage<'_>,
        number: i32,
        past: i32,
    ) -> Result<Vec<Vec<ProtoRange>>, SchemaError> {
        let mut reserved = self.each(wire, number, |_, wire| Ok(range(wire, past)))?;
        for name in wire.parts(number + 1) {
            reserved.push(vec![ProtoRange::Name(utf8(name)?.into())]);
        }
        Ok(reserved)
    }

    fn service(&mut self, wire: &WireMessage<'_>) -> Result<ProtoService, SchemaError> {
        let methods = self.each(wire, 2, |reader, wire| {
            let ends = [(wire.int32(5) != 0, path(wire, 2)?), (wire.int32(6) != 0, path(wire, 3)?)];
            Ok(ProtoMethod { name: identifier(wire)?, ends, options: reader.options(wire, 4, "MethodOptions")? })
        })?;
        Ok(ProtoService { name: identifier(wire)?, options: self.options(wire, 3, "ServiceOptions")?, methods })
    }

    fn options(&mut self, wire: &WireMessage<'_>, number: i32, owner: &str) -> Result<Vec<ProtoOption>, SchemaError> {
        if wire.all(number).is_empty() {
            return Ok(Vec::new());
        }
        let options = WireMessage::merged(wire.parts(number), self.budget)?;
        ProtoOptions { names: self.names, budget: self.budget }.decode(&options, owner, self.as_confluent)
    }

    fn each<T>(
        &mut self,
        wire: &WireMessage<'_>,
        number: i32,
        mut read: impl FnMut(&mut Self, &WireMessage<'_>) -> Result<T, SchemaError>,
    ) -> Result<Vec<T>, SchemaError> {
        let one = |bytes| {
            self.budget.spend(16)?;
            let wire = WireMessage::read(bytes, self.budget)?;
            read(self, &wire)
        };
        wire.parts(number).map(one).collect()
    }
}

impl SiblingMessages {
    fn take(&mut self, type_name: &str, field_name: &str) -> Option<Arc<ProtoMessage>> {
        let name = type_name.rsplit('.').next().filter(|name| name.to_lowercase() == field_name)?;
        self.messages[*self.places.get(name)?].take()
    }

    fn rest(self) -> Vec<Arc<ProtoMessage>> {
        self.messages.into_iter().flatten().collect()
    }
}

/// Reads a range. `past` is how far the stored end lies beyond the last number: 1 for a message, 0 for an enum.
fn range(wire: &WireMessage<'_>, past: i32) -> Vec<ProtoRange> {
    let first = wire.int32(1);
    let last = wire.int32(2).saturating_sub(past);
    vec![if first == last { ProtoRange::One(first) } else { ProtoRange::Span(first, last) }]
}

fn default_value(written: &[u8], type_name: &str) -> Option<ProtoValue> {
    match type_name {
        "string" => Some(ProtoValue::Text(written.into())),
        "bytes" => unescape(written).map(ProtoValue::Text),
        _ => {
            let word = str::from_utf8(written).ok()?.replace('+', "");
            is_word(&word).then_some(ProtoValue::Word(word))
        }
    }
}

/// Reads a descriptor's name.
fn identifier(wire: &WireMessage<'_>) -> Result<String, SchemaError> {
    checked(wire.text(1)?, is_identifier)
}

/// Reads a dotted name.
fn path(wire: &WireMessage<'_>, number: i32) -> Result<String, SchemaError> {
    let is_path = |name: &str| is_word(name) && name.strip_prefix('.').unwrap_or(name).split('.').all(is_identifier);
    checked(wire.text(number)?, is_path)
}

fn is_identifier(name: &str) -> bool {
    is_word(name) && !name.contains('.') && !name.starts_with(|first: char| first.is_ascii_digit())
}

fn checked(name: &str, is_valid: impl Fn(&str) -> bool) -> Result<String, SchemaError> {
    if is_valid(name) { Ok(name.into()) } else { Err(SchemaError(format!("\"{name:.100}\" is not a valid name"))) }
}
