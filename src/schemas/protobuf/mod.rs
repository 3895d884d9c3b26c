//! Protobuf schemas. A `.proto` text or a base64-encoded descriptor is parsed into a syntax tree, which can be printed,
//! compared, converted back to a descriptor, or used to encode and decode records.

mod built_in;
mod codec;
mod compare;
mod example;
mod from_descriptor;
mod from_json;
mod layout;
mod names;
mod normalize;
mod options;
mod parser;
mod printer;
mod scalar;
mod scanner;
#[cfg(test)]
mod tests;
mod to_descriptor;
mod to_json;
mod tree;
mod wire;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

use self::codec::RecordLayouts;
use self::example::ProtoExample;
use self::from_descriptor::from_descriptor;
use self::names::{OWN_PATH, ProtoSymbolTable};
use self::normalize::normalized;
use self::printer::print;
use self::tree::{ProtoFile, ProtoImport, joined};
use self::wire::{WireKind, WireMessage};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::{Incompatibility, JsonStyle, ReferencedSchema, SchemaError, Strictness};

/// The maximum number of message types listed for one file.
const MESSAGE_TYPES_MAX: usize = 10_000;

pub(crate) struct ProtobufSchema {
    file: Arc<ProtoFile>,
    /// The descriptor that the file was read from, if it was not parsed from text.
    descriptor: Option<Vec<u8>>,
    /// The file whose messages the records hold.
    record_file: Arc<ProtoFile>,
    names: ProtoSymbolTable,
}

pub(crate) struct ProtobufCodec {
    schema: Arc<ProtobufSchema>,
    layouts: RecordLayouts,
}

impl ProtobufSchema {
    pub(crate) fn parse(
        text: &str,
        references: &[ReferencedSchema<'_>],
        strictness: Strictness,
        budget: &mut WorkBudget,
    ) -> Result<Self, SchemaError> {
        let mut names = ProtoSymbolTable::beside(built_in::built_in);
        for ReferencedSchema { name, text } in references.iter().filter(|reference| reference.name != OWN_PATH) {
            add_file(name, text, Strictness::Stored, &mut names, budget)
                .map_err(|cause| SchemaError(format!("in reference {name}: {cause}")))?;
        }
        let (file, descriptor) = add_file(OWN_PATH, text, strictness, &mut names, budget)?;
        if strictness == Strictness::New {
            parser::check_unique(&file)?;
            normalized(&file, &names, budget)?;
        }
        let record_file = public_import_target(&file, &names).unwrap_or(&file).clone();
        Ok(ProtobufSchema { file, descriptor, record_file, names })
    }

    pub(crate) fn print(&self, normalize: bool, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        if normalize {
            return print(&normalized(&self.file, &self.names, budget)?, true, budget);
        }
        print(&self.file, true, budget)
    }

    pub(crate) fn formatted(&self, format: &str, budget: &mut WorkBudget) -> Result<Option<String>, SchemaError> {
        Ok(match format.to_ascii_lowercase().as_str() {
            "serialized" => Some(STANDARD.encode(to_descriptor::to_descriptor(&self.file, &self.names, budget)?)),
            "ignore_extensions" => Some(print(&self.file, false, budget)?),
            _ => None,
        })
    }

    /// The identity of a descriptor is that of the text that Confluent stored for it, without its custom options.
    pub(crate) fn identity(&self, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        match &self.descriptor {
            Some(bytes) => print(&from_descriptor(bytes, &self.names, true, budget)?, true, budget),
            None => self.print(false, budget),
        }
    }

    pub(crate) fn reads(&self, writer: &Self, budget: &mut WorkBudget) -> Result<Vec<Incompatibility>, SchemaError> {
        compare::compare([&self.file, &writer.file], [&self.names, &writer.names], budget)
    }

    pub(crate) fn record_name(&self, indexes: &[i32]) -> Option<String> {
        let mut name = self.record_file.package.clone();
        let mut declared = &self.record_file.declared;
        for index in if indexes.is_empty() { &[0] } else { indexes } {
            let message = declared.messages.get(usize::try_from(*index).ok()?)?;
            name = joined(&name, &message.name);
            declared = &message.declared;
        }
        Some(name)
    }

    pub(crate) fn message_types(&self) -> Vec<(String, Vec<i32>)> {
        let mut found = vec![(self.record_file.package.clone(), Vec::new(), &self.record_file.declared)];
        let mut next = 0;
        while let Some((scope, outer, declared)) = found.get(next).cloned() {
            let messages = declared.messages.iter().zip(0..).filter(|(message, _)| message.map_entry().is_none());
            found.extend(messages.take(MESSAGE_TYPES_MAX.saturating_sub(found.len())).map(|(message, index)| {
                (joined(&scope, &message.name), [&outer[..], &[index]].concat(), &message.declared)
            }));
            next += 1;
        }
        found.into_iter().skip(1).map(|(name, indexes, _)| (name, indexes)).collect()
    }

    /// As in Confluent, all top-level messages are searched.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        let messages = &self.record_file.declared.messages;
        messages.iter().flat_map(|message| message.all_fields()).any(|(_, field)| field.name == name)
    }
}

impl ProtobufCodec {
    pub(crate) fn new(schema: &Arc<ProtobufSchema>, budget: &mut WorkBudget) -> Result<Self, SchemaError> {
        Ok(ProtobufCodec { schema: schema.clone(), layouts: RecordLayouts::new(&schema.names, budget)? })
    }

    pub(crate) fn encode_as(
        &self,
        style: JsonStyle,
        value: &Json,
        indexes: &[i32],
        out: &mut Vec<u8>,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let name =
            self.schema.record_name(indexes).ok_or_else(|| SchemaError("the schema defines no message type".into()))?;
        out.extend(from_json::encode(&self.layouts, style, &name, value, budget)?);
        Ok(())
    }

    pub(crate) fn decode_as(
        &self,
        style: JsonStyle,
        payload: &[u8],
        indexes: &[i32],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let name = self.message_at(indexes)?;
        let before = out.len();
        let target = to_json::DecodeTarget { style, name: &name };
        to_json::decode(&self.layouts, target, payload, out, budget).inspect_err(|_| out.truncate(before))
    }

    pub(crate) fn check_fields(
        &self,
        payload: &[u8],
        indexes: &[i32],
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let message = self.layouts.message(&self.message_at(indexes)?, budget)?;
        let mut has_known_field = payload.is_empty();
        for found in WireMessage::read(payload, budget)?.by_number().flatten() {
            let Some(field) = message.fields.get(&found.number) else { continue };
            let may_be_packed = field.is_repeated() && found.kind == WireKind::Bytes;
            if found.kind != field.wire_type() && !may_be_packed {
                return Err(SchemaError(format!("field {} ({}) has a different type", field.number, field.name)));
            }
            has_known_field = true;
        }
        if has_known_field { Ok(()) } else { Err(SchemaError("none of its fields is in that message type".into())) }
    }

    pub(crate) fn example(
        &self,
        indexes: &[i32],
        now_s: i64,
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let mut example = ProtoExample { layouts: &self.layouts, budget, now_s, outer: Vec::new() };
        example.message(&self.message_at(indexes)?)?.write(out);
        Ok(())
    }

    fn message_at(&self, indexes: &[i32]) -> Result<String, SchemaError> {
        let name = self.schema.record_name(indexes);
        name.ok_or_else(|| {
            SchemaError(
                "the Protobuf message indexes in the record refer to a message type that is not in the schema".into(),
            )
        })
    }
}

/// Parses a text or a descriptor, and adds its declarations to `names`. Returns the file and, for a descriptor, its
/// bytes.
fn add_file(
    path: &str,
    text: &str,
    strictness: Strictness,
    names: &mut ProtoSymbolTable,
    budget: &mut WorkBudget,
) -> Result<(Arc<ProtoFile>, Option<Vec<u8>>), SchemaError> {
    let text = text.trim_start_matches('\u{feff}');
    let not_text = match parser::parse(text, strictness, budget) {
        Ok(file) => {
            let file = Arc::new(file);
            names.add(path, &file, budget)?;
            return Ok((file, None));
        }
        Err(cause) => cause,
    };
    let Ok(bytes) = STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')) else { return Err(not_text) };
    // The file may declare its own options, so it is read again once its declarations are known.
    let mut read = || {
        let file = from_descriptor(&bytes, names, false, budget)
            .map_err(|cause| SchemaError(format!("not a .proto file or a base64-encoded descriptor: {cause}")))?;
        let file = Arc::new(file);
        names.add(path, &file, budget).map(|()| file)
    };
    read()?;
    Ok((read()?, Some(bytes)))
}

/// If a file contains nothing but one `import public`, returns the imported file, which is used in its place.
fn public_import_target<'a>(file: &ProtoFile, names: &'a ProtoSymbolTable) -> Option<&'a Arc<ProtoFile>> {
    let [(ProtoImport::Public, path)] = &file.imports[..] else { return None };
    let declared = &file.declared;
    let has_types = !declared.messages.is_empty() || !declared.enums.is_empty();
    names.file(path).filter(|_| !has_types && declared.extends.is_empty() && file.services.is_empty())
}
