//! Converts a syntax tree to a serialized `FileDescriptorProto`, for `format=serialized`. The field numbers here are
//! those of `descriptor.proto`.
//!
//! Clients load the descriptor into runtimes that are stricter than the registry, so this module fixes what they would
//! reject: missing or unresolvable imports, duplicate field numbers or names, a proto3 enum without 0, duplicate enum
//! value names, and `-` in a name. Messages keep their positions, because those generated for groups and maps come
//! last.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::layout::ProtoValueType;
use super::names::{OWN_PATH, ProtoSymbolTable, unknown_type};
use super::options::ProtoOptions;
use super::scalar::ProtoScalar;
use super::tree::{
    FIELD_NUMBER_MAX, ProtoDeclarations, ProtoEnum, ProtoEnumValue, ProtoField, ProtoFieldType, ProtoFile, ProtoImport,
    ProtoLabel, ProtoMessage, ProtoOption, ProtoRange, ProtoService, ProtoValue, camel_case, flag, joined,
    standard_option,
};
use super::wire::WireWriter;
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The name that Confluent gives the file.
const FILE_NAME: &str = "default";
const TYPE_GROUP: i32 = 10;
const TYPE_MESSAGE: i32 = 11;
const TYPE_ENUM: i32 = 14;

struct DescriptorWriter<'a> {
    names: &'a ProtoSymbolTable,
    budget: &'a mut WorkBudget,
    is_proto3: bool,
    /// The files whose types have been referenced.
    used: BTreeSet<Arc<str>>,
}

pub(super) fn to_descriptor(
    file: &ProtoFile,
    names: &ProtoSymbolTable,
    budget: &mut WorkBudget,
) -> Result<Vec<u8>, SchemaError> {
    let mut writer = DescriptorWriter { names, budget, is_proto3: file.is_proto3(), used: BTreeSet::new() };
    let scope = &file.package;
    let mut body = WireWriter::default();
    writer.declared(&file.declared, scope, [4, 5, 7], &mut body)?;
    for service in &file.services {
        body.bytes(6, writer.service(service, scope)?);
    }
    writer.options(&file.options, "FileOptions", 8, scope, &mut body)?;
    let mut out = named(FILE_NAME);
    if !scope.is_empty() {
        out.bytes(2, sanitized_name(scope));
    }
    writer.imports(file, &mut out)?;
    out.0.extend(body.0);
    if let Some(syntax) = file.syntax {
        out.bytes(12, syntax);
    }
    Ok(out.0)
}

impl DescriptorWriter<'_> {
    fn imports(&mut self, file: &ProtoFile, out: &mut WireWriter) -> Result<(), SchemaError> {
        let mut seen = BTreeSet::from([OWN_PATH]);
        let mut imports: Vec<_> = file.imports.iter().map(|(kind, path)| (*kind, path.as_str())).collect();
        imports.retain(|(_, path)| self.names.file(path).is_some() && seen.insert(path));
        let mut waiting: Vec<_> = imports.iter().map(|(_, path)| *path).collect();
        while let Some(path) = waiting.pop() {
            for (kind, path) in self.names.file(path).iter().flat_map(|file| &file.imports) {
                self.budget.spend(1)?;
                if *kind == ProtoImport::Public && seen.insert(path) {
                    waiting.push(path);
                }
            }
        }
        imports.extend(
            self.used.iter().filter(|path| !seen.contains(&path[..])).map(|path| (ProtoImport::Plain, &path[..])),
        );
        for (at, (kind, path)) in (0_i64..).zip(imports) {
            out.bytes(3, path);
            match kind {
                ProtoImport::Plain => {}
                ProtoImport::Public => out.varint(10, at),
                ProtoImport::Weak => out.varint(11, at),
            }
        }
        Ok(())
    }

    /// Writes messages, enums and extensions. File and message descriptors store these under different field numbers.
    fn declared(
        &mut self,
        declared: &ProtoDeclarations,
        scope: &str,
        [messages, enums, extensions]: [i32; 3],
        out: &mut WireWriter,
    ) -> Result<(), SchemaError> {
        for message in declared.messages.iter().chain(declared.groups()) {
            out.bytes(messages, self.message(message, scope)?);
        }
        let mut taken = declared.messages.iter().map(|message| message.name.clone()).collect();
        for one in &declared.enums {
            out.bytes(enums, self.enumeration(one, scope, &mut taken)?);
        }
        for extend in &declared.extends {
            for field in &extend.fields {
                let mut written = self.field(field, scope)?;
                written.bytes(2, self.type_name(&extend.extendee, scope)?);
                out.bytes(extensions, written);
            }
        }
        Ok(())
    }

    fn message(&mut self, message: &ProtoMessage, scope: &str) -> Result<WireWriter, SchemaError> {
        let scope = &joined(scope, &message.name);
        let mut out = named(&message.name);
        self.declared(&message.declared, scope, [3, 4, 6], &mut out)?;
        self.fields(message, scope, &mut out)?;
        let is_set = flag(&message.options, "message_set_wire_format") == Some(true);
        let end_max = Some(if is_set { i32::MAX } else { FIELD_NUMBER_MAX + 1 });
        for (ranges, options) in &message.extension_ranges {
            for mut range in ranges.iter().filter_map(|range| numbers(range, end_max)) {
                self.options(options, "ExtensionRangeOptions", 3, scope, &mut range)?;
                out.bytes(5, range);
            }
        }
        self.options(&message.options, "MessageOptions", 7, scope, &mut out)?;
        reserved(&message.reserved, 9, end_max, &mut out);
        self.budget.spend(4 + (scope.len() + out.0.len()) / 16)?;
        Ok(out)
    }

    /// Writes the fields, with the oneofs and messages that they need.
    fn fields(&mut self, message: &ProtoMessage, scope: &str, out: &mut WireWriter) -> Result<(), SchemaError> {
        let mut numbers = BTreeSet::new();
        let mut names = BTreeSet::new();
        let mut fields: Vec<_> = message.all_fields().collect();
        fields.retain(|(_, field)| {
            (1..=FIELD_NUMBER_MAX).contains(&field.number)
                && numbers.insert(field.number)
                && names.insert(field.name.clone())
        });
        let mut oneofs: Vec<usize> = fields.iter().filter_map(|(oneof, _)| *oneof).collect();
        oneofs.dedup();
        for oneof in oneofs.iter().map(|at| &message.oneofs[*at]) {
            let mut written = named(&self.unused(oneof.name.clone(), "X", &mut names)?);
            self.options(&oneof.options, "OneofOptions", 2, scope, &mut written)?;
            out.bytes(8, written);
        }
        let mut oneof_count = oneofs.len() as i64;
        for (oneof, field) in fields {
            let mut written = self.field(field, scope)?;
            if let Some(oneof) = oneof {
                written.varint(9, oneofs.partition_point(|at| *at < oneof) as i64);
            } else if self.is_proto3_optional(field) {
                let name = format!("_{}", field.name.strip_prefix('_').unwrap_or(&field.name));
                out.bytes(8, named(&self.unused(name, "X", &mut names)?));
                written.varint(9, oneof_count);
                oneof_count += 1;
            }
            out.bytes(2, written);
            match &field.kind {
                ProtoFieldType::Named(_) => {}
                ProtoFieldType::Group(body) => out.bytes(3, self.message(body, scope)?),
                ProtoFieldType::Map(key, value) => out.bytes(3, self.map_entry(field, [key.name(), value], scope)?),
            }
        }
        Ok(())
    }

    fn map_entry(&mut self, map: &ProtoField, types: [&str; 2], scope: &str) -> Result<WireWriter, SchemaError> {
        let mut out = named(&entry_name(map));
        for (number, name, kind) in [(1, "key", types[0]), (2, "value", types[1])] {
            let kind = ProtoFieldType::Named(kind.into());
            let field = ProtoField { label: None, kind, name: name.into(), number, options: Vec::new() };
            out.bytes(2, self.field(&field, scope)?);
        }
        self.options(&[enabled_option("map_entry")], "MessageOptions", 7, scope, &mut out)?;
        Ok(out)
    }

    fn field(&mut self, field: &ProtoField, scope: &str) -> Result<WireWriter, SchemaError> {
        let mut out = named(&field.name);
        let mut label = field.label.unwrap_or(ProtoLabel::Optional);
        let (kind, type_name) = match &field.kind {
            ProtoFieldType::Group(body) => (TYPE_GROUP, Some(full_name(&joined(scope, &body.name)))),
            ProtoFieldType::Map(..) => {
                label = ProtoLabel::Repeated;
                (TYPE_MESSAGE, Some(full_name(&joined(scope, &entry_name(field)))))
            }
            ProtoFieldType::Named(name) => {
                let holds = ProtoValueType::named(name, scope, self.names, self.budget)?;
                if let Some(value) = standard_option(&field.options, "default")
                    && !self.is_proto3
                    && label != ProtoLabel::Repeated
                    && let Some(text) = self.default_text(value, &holds)?
                {
                    out.bytes(7, text);
                }
                match holds {
                    ProtoValueType::Scalar(scalar) => (scalar as i32, None),
                    ProtoValueType::Enum(..) => (TYPE_ENUM, Some(self.type_name(name, scope)?)),
                    ProtoValueType::Message(_) => (TYPE_MESSAGE, Some(self.type_name(name, scope)?)),
                    ProtoValueType::Unknown(name) => return Err(unknown_type(&name)),
                }
            }
        };
        out.varint(3, field.number);
        out.varint(4, label as i32);
        out.varint(5, kind);
        if let Some(type_name) = type_name {
            out.bytes(6, type_name);
        }
        self.options(&field.options, "FieldOptions", 8, scope, &mut out)?;
        if let Some(ProtoValue::Text(name)) = standard_option(&field.options, "json_name") {
            out.bytes(10, &*String::from_utf8_lossy(name));
        }
        if self.is_proto3_optional(field) {
            out.varint(17, 1);
        }
        self.budget.spend(4 + out.0.len() / 16)?;
        Ok(out)
    }

    fn is_proto3_optional(&self, field: &ProtoField) -> bool {
        self.is_proto3 && field.label == Some(ProtoLabel::Optional)
    }

    /// The text of a default value; `None` if the value does not match the type.
    fn default_text(&mut self, value: &ProtoValue, holds: &ProtoValueType) -> Result<Option<String>, SchemaError> {
        Ok(match (value, holds) {
            (ProtoValue::Text(text), ProtoValueType::Scalar(ProtoScalar::String)) => {
                String::from_utf8(text.clone()).ok()
            }
            (ProtoValue::Text(text), ProtoValueType::Scalar(ProtoScalar::Bytes)) => {
                let escaped = |byte: &u8| match byte {
                    b'\t' | b'\n' | b'\r' | b' '..=b'~' => byte.escape_ascii().to_string(),
                    _ => format!("\\{byte:03o}"),
                };
                Some(text.iter().map(escaped).collect())
            }
            (ProtoValue::Word(word), ProtoValueType::Scalar(scalar)) => {
                let text = scalar.bits_of(word).map(|bits| scalar.literal_of(bits));
                text.map(|text| text.strip_suffix(".0").unwrap_or(&text).to_owned())
            }
            (ProtoValue::Word(word), ProtoValueType::Enum(_, body)) => {
                self.budget.spend(body.values.len() / 4)?;
                body.values.iter().any(|value| value.name == *word).then(|| sanitized_name(word))
            }
            _ => None,
        })
    }

    /// Writes an enum. The values of all enums in a scope share one namespace, and `taken` holds the names already used
    /// in it.
    fn enumeration(
        &mut self,
        one: &ProtoEnum,
        scope: &str,
        taken: &mut BTreeSet<String>,
    ) -> Result<WireWriter, SchemaError> {
        let mut out = named(&one.name);
        let prefix = format!("{}_", one.name);
        let zero = ProtoEnumValue { name: format!("{prefix}UNSPECIFIED"), number: 0, options: Vec::new() };
        let mut values: Vec<_> = one.values.iter().collect();
        if self.is_proto3 || values.is_empty() {
            let first = values.iter().position(|value| value.number == 0).map_or(&zero, |at| values.remove(at));
            values.insert(0, first);
        }
        for value in &values {
            let mut written = named(&self.unused(value.name.clone(), &prefix, taken)?);
            written.varint(2, value.number);
            self.options(&value.options, "EnumValueOptions", 3, scope, &mut written)?;
            out.bytes(2, written);
        }
        let mut options = one.options.clone();
        let has_alias = values.iter().map(|value| value.number).collect::<BTreeSet<_>>().len() < values.len();
        if has_alias && flag(&options, "allow_alias") != Some(true) {
            options.push(enabled_option("allow_alias"));
        }
        self.options(&options, "EnumOptions", 3, scope, &mut out)?;
        reserved(&one.reserved, 4, None, &mut out);
        Ok(out)
    }

    fn service(&mut self, service: &ProtoService, scope: &str) -> Result<WireWriter, SchemaError> {
        let mut out = named(&service.name);
        for method in &service.methods {
            let mut written = named(&method.name);
            for (number, (is_stream, name)) in (2..).zip(&method.ends) {
                written.bytes(number, self.type_name(name, scope)?);
                if *is_stream {
                    written.varint(number + 3, 1);
                }
            }
            self.options(&method.options, "MethodOptions", 4, scope, &mut written)?;
            out.bytes(2, written);
        }
        self.options(&service.options, "ServiceOptions", 3, scope, &mut out)?;
        Ok(out)
    }

    fn type_name(&mut self, name: &str, scope: &str) -> Result<String, SchemaError> {
        let found = self.names.resolve(scope, name, self.budget)?;
        self.budget.spend(found.path.len() / 16)?;
        self.used.insert(found.path.clone());
        Ok(full_name(&found.name))
    }

    fn options(
        &mut self,
        options: &[ProtoOption],
        owner: &str,
        number: i32,
        scope: &str,
        out: &mut WireWriter,
    ) -> Result<(), SchemaError> {
        let written = ProtoOptions { names: self.names, budget: self.budget }.encode(options, owner, scope)?;
        if !written.0.is_empty() {
            out.bytes(number, written);
        }
        Ok(())
    }

    /// Prepends `prefix` to the name until it is unused, and then reserves it.
    fn unused(&mut self, mut name: String, prefix: &str, taken: &mut BTreeSet<String>) -> Result<String, SchemaError> {
        loop {
            self.budget.spend(4 + name.len() / 8)?;
            if taken.insert(name.clone()) {
                return Ok(name);
            }
            name.insert_str(0, prefix);
        }
    }
}

/// Starts a descriptor. Every descriptor begins with its name.
fn named(name: &str) -> WireWriter {
    let mut out = WireWriter::default();
    out.bytes(1, sanitized_name(name));
    out
}

fn sanitized_name(name: &str) -> String {
    name.replace('-', "_")
}

fn full_name(name: &str) -> String {
    format!(".{}", sanitized_name(name))
}

fn entry_name(map: &ProtoField) -> String {
    camel_case(&format!("_{}_entry", map.name))
}

fn enabled_option(name: &str) -> ProtoOption {
    ProtoOption::standard(name, ProtoValue::Word("true".into()))
}

/// Writes the reserved ranges to field `number`, and the reserved names to the next field.
fn reserved(statements: &[Vec<ProtoRange>], number: i32, end_max: Option<i32>, out: &mut WireWriter) {
    for range in statements.iter().flatten() {
        if let ProtoRange::Name(name) = range {
            out.bytes(number + 1, name);
        } else if let Some(numbers) = numbers(range, end_max) {
            out.bytes(number, numbers);
        }
    }
}

/// Encodes a range. The end is exclusive for a field range, which has an `end_max`, and inclusive for an enum value
/// range.
fn numbers(range: &ProtoRange, end_max: Option<i32>) -> Option<WireWriter> {
    let (first, last) = range.ends()?;
    let mut out = WireWriter::default();
    out.varint(1, first);
    out.varint(2, end_max.map_or(last, |end_max| last.saturating_add(1).min(end_max)));
    Some(out)
}
