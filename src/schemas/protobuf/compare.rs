//! Checks whether one schema can read data written with another, using Confluent's rules: messages are matched by name,
//! and fields by number.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::{FieldLayout, ProtoValueType};
use super::names::{OWN_PATH, ProtoSymbolTable, ProtoType};
use super::scalar::ProtoScalar;
use super::tree::{ProtoFile, ProtoLabel, ProtoMessage, joined};
use crate::budget::WorkBudget;
use crate::terms::{Incompatibility, SchemaError};

/// Confluent's `errorType` and its message template, in which `@` is the path, `<r>` the reader and `<w>` the writer.
type ProtoFinding = (&'static str, &'static str);

const PACKAGE_CHANGED: ProtoFinding =
    ("PACKAGE_CHANGED", "The package at '@' in the <r> schema does not match the package in the <w> schema");
const MESSAGE_REMOVED: ProtoFinding =
    ("MESSAGE_REMOVED", "The <r> schema is missing a MESSAGE type at path '@' in the <w> schema");
const KIND_CHANGED: ProtoFinding =
    ("FIELD_KIND_CHANGED", "The type of a field at path '@' in the <r> schema does not match the <w> schema");
const SCALAR_CHANGED: ProtoFinding = (
    "FIELD_SCALAR_KIND_CHANGED",
    "The kind of a SCALAR field at path '@' in the <r> schema does not match its kind in the <w> schema",
);
const TYPE_CHANGED: ProtoFinding = (
    "FIELD_NAMED_TYPE_CHANGED",
    "The type of a MESSAGE field at path '@' in the <r> schema does not match its type in the <w> schema",
);
const LABEL_CHANGED: ProtoFinding = (
    "FIELD_NUMERIC_LABEL_CHANGED",
    "The label for a NUMERIC field at path '@' in the <r> schema does not match its label in the <w> schema",
);
const REQUIRED_ADDED: ProtoFinding =
    ("REQUIRED_FIELD_ADDED", "A required field  at path '@' in the <r> schema is missing in the <w> schema");
const REQUIRED_REMOVED: ProtoFinding =
    ("REQUIRED_FIELD_REMOVED", "The <r> schema is missing a required field at path: '@' in the <w> schema");
const ONEOF_FIELD_REMOVED: ProtoFinding =
    ("ONEOF_FIELD_REMOVED", "The <r> schema is missing a oneof field at path '@' in the <w> schema");
const SEVERAL_MOVED: ProtoFinding = (
    "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
    "Multiple fields in the oneof at path '@' in the <r> schema are outside a oneof in the <w> schema",
);
const MOVED_TO_EXISTING: ProtoFinding = (
    "FIELD_MOVED_TO_EXISTING_ONEOF",
    "A field in the oneof at path '@' in the <r> schema is outside an existing oneof in the <w> schema",
);

/// The state of a comparison. In every pair, the reader comes first and the writer second.
struct ProtoComparison<'a> {
    names: [&'a ProtoSymbolTable; 2],
    budget: &'a mut WorkBudget,
    findings: Vec<Incompatibility>,
    /// The number of incompatibilities found. It keeps counting after `findings` is full.
    found: usize,
    /// The result for each pair of imported messages. A pair that is still being compared counts as compatible.
    verdicts: BTreeMap<[String; 2], bool>,
}

type NumberedFields<'a> = BTreeMap<i32, &'a FieldLayout>;

/// Compares two files. The reader comes first in each pair.
pub(super) fn compare(
    files: [&ProtoFile; 2],
    names: [&ProtoSymbolTable; 2],
    budget: &mut WorkBudget,
) -> Result<Vec<Incompatibility>, SchemaError> {
    let mut comparison = ProtoComparison { names, budget, findings: Vec::new(), found: 0, verdicts: BTreeMap::new() };
    if files[0].package != files[1].package {
        comparison.report(PACKAGE_CHANGED, "#/");
    }
    let outermost = files.map(|file| ProtoMessage { declared: file.declared.clone(), ..ProtoMessage::default() });
    comparison.nested(outermost.each_ref(), files.map(|file| file.package.as_str()), "#")?;
    Ok(comparison.findings)
}

impl ProtoComparison<'_> {
    /// Compares the messages nested in two messages. Groups and map entries are added and removed with their fields.
    fn nested(&mut self, outer: [&ProtoMessage; 2], scopes: [&str; 2], path: &str) -> Result<(), SchemaError> {
        let [reader, writer] = outer;
        self.budget.spend(reader.declared.messages.len())?;
        let read = reader.declared.messages.iter().chain(reader.groups());
        let read: BTreeMap<_, _> = read.map(|message| (&message.name, message)).collect();
        let declared = writer.declared.messages.iter().map(|message| (message, message.map_entry().is_none()));
        for (written, must_stay) in declared.chain(writer.groups().map(|group| (group, false))) {
            let path = format!("{path}/{}", written.name);
            self.budget.spend(4 + written.options.len() + (path.len() + scopes[0].len() + scopes[1].len()) / 16)?;
            if let Some(read) = read.get(&written.name) {
                let scopes = scopes.map(|scope| joined(scope, &written.name));
                self.messages([read, written], [&scopes[0], &scopes[1]], &path)?;
            } else if must_stay {
                self.report(MESSAGE_REMOVED, &path);
            }
        }
        Ok(())
    }

    fn messages(&mut self, pair: [&ProtoMessage; 2], scopes: [&str; 2], path: &str) -> Result<(), SchemaError> {
        self.budget.enter()?;
        let compared = self.members(pair, scopes, path).and_then(|()| self.nested(pair, scopes, path));
        self.budget.leave();
        compared
    }

    fn members(&mut self, pair: [&ProtoMessage; 2], scopes: [&str; 2], path: &str) -> Result<(), SchemaError> {
        let read = FieldLayout::all(pair[0], scopes[0], self.names[0], self.budget)?;
        let written = FieldLayout::all(pair[1], scopes[1], self.names[1], self.budget)?;
        let (read_plain, read_oneofs) = by_oneof(pair[0], &read);
        let (mut written_plain, written_oneofs) = by_oneof(pair[1], &written);
        let in_oneofs: BTreeSet<_> = written_oneofs.values().flat_map(BTreeMap::keys).collect();
        for (name, fields) in &read_oneofs {
            let path = format!("{path}/{name}");
            self.budget.spend(path.len() / 16)?;
            let newcomers = fields.keys().filter(|number| !in_oneofs.contains(number));
            match newcomers.filter(|number| written_plain.remove(number).is_some()).count() {
                2.. => self.report(SEVERAL_MOVED, &path),
                1 if fields.keys().any(|number| in_oneofs.contains(number)) => self.report(MOVED_TO_EXISTING, &path),
                _ => {}
            }
            if let Some(written) = written_oneofs.get(name) {
                self.fields([fields, written], &path)?;
            }
        }
        self.fields([&read_plain, &written_plain], path)
    }

    fn fields(&mut self, [read, written]: [&NumberedFields<'_>; 2], path: &str) -> Result<(), SchemaError> {
        let is_required = |field: &FieldLayout| field.label == Some(ProtoLabel::Required);
        for number in read.keys().chain(written.keys()).collect::<BTreeSet<_>>() {
            self.budget.spend(2 + path.len() / 16)?;
            let path = format!("{path}/{number}");
            match (read.get(number), written.get(number)) {
                (Some(read), Some(written)) => self.field([read, written], &path)?,
                (Some(added), None) if is_required(added) => self.report(REQUIRED_ADDED, &path),
                (None, Some(removed)) if is_required(removed) => self.report(REQUIRED_REMOVED, &path),
                (None, Some(removed)) if removed.oneof.is_some() => self.report(ONEOF_FIELD_REMOVED, &path),
                _ => {}
            }
        }
        Ok(())
    }

    fn field(&mut self, [read, written]: [&FieldLayout; 2], path: &str) -> Result<(), SchemaError> {
        let mut is_relabelled = read.label.zip(written.label).is_some_and(|(read, written)| read != written);
        match (read.key, written.key) {
            (None, None) => {}
            (Some(read), Some(written)) => {
                is_relabelled = false;
                if family(read) != family(written) {
                    self.report(SCALAR_CHANGED, path);
                }
            }
            _ => {
                self.report(KIND_CHANGED, path);
                return Ok(());
            }
        }
        match (family_of(&read.holds), family_of(&written.holds)) {
            (Some(read), Some(written)) if read != written => self.report(SCALAR_CHANGED, path),
            (Some(read), Some(_)) if is_relabelled && read != ProtoScalar::Bytes => self.report(LABEL_CHANGED, path),
            (Some(_), Some(_)) => {}
            (None, None) if self.is_same_message([&read.holds, &written.holds])? => {}
            (None, None) => self.report(TYPE_CHANGED, path),
            _ => self.report(KIND_CHANGED, path),
        }
        Ok(())
    }

    fn is_same_message(&mut self, pair: [&ProtoValueType; 2]) -> Result<bool, SchemaError> {
        match pair {
            [ProtoValueType::Message(read), ProtoValueType::Message(written)] => {
                // The messages of the two files themselves are compared where they are declared.
                let are_own = *read.path == *OWN_PATH && *written.path == *OWN_PATH;
                Ok(read.local_name() == written.local_name() && (are_own || self.imported([read, written])?))
            }
            [ProtoValueType::Unknown(read), ProtoValueType::Unknown(written)] => Ok(read == written),
            [ProtoValueType::Message(known), ProtoValueType::Unknown(name)]
            | [ProtoValueType::Unknown(name), ProtoValueType::Message(known)] => {
                Ok(name.trim_start_matches('.') == known.name || name == known.local_name())
            }
            _ => Ok(false),
        }
    }

    fn imported(&mut self, pair: [&ProtoType; 2]) -> Result<bool, SchemaError> {
        let key = pair.map(|one| one.name.clone());
        if let Some(verdict) = self.verdicts.get(&key) {
            return Ok(*verdict);
        }
        let [Some(read), Some(written)] = pair.map(ProtoType::message) else { return Ok(false) };
        self.verdicts.insert(key.clone(), true);
        let before = self.found;
        let path = format!("#/{}", pair[0].local_name().replace('.', "/"));
        self.messages([read, written], pair.map(|one| one.name.as_str()), &path)?;
        self.verdicts.insert(key, self.found == before);
        Ok(self.found == before)
    }

    fn report(&mut self, (error_type, sentence): ProtoFinding, path: &str) {
        self.found += 1;
        if self.findings.len() < Incompatibility::COUNT_MAX {
            let sentence = sentence.replace("<r>", Incompatibility::READER).replace("<w>", Incompatibility::WRITER);
            let description = sentence.replace('@', path);
            self.findings.push(Incompatibility { error_type, description, additional: None });
        }
    }
}

/// The fields outside any oneof, and those of each oneof by its name.
fn by_oneof<'a>(
    message: &'a ProtoMessage,
    fields: &'a [FieldLayout],
) -> (NumberedFields<'a>, BTreeMap<&'a str, NumberedFields<'a>>) {
    let mut plain = NumberedFields::new();
    let mut oneofs: BTreeMap<_, _> = message.oneofs.iter().map(|one| (&one.name[..], NumberedFields::new())).collect();
    for field in fields {
        let oneof = field.oneof.and_then(|at| oneofs.get_mut(&message.oneofs[at].name[..]));
        oneof.unwrap_or(&mut plain).insert(field.number, field);
    }
    (plain, oneofs)
}

/// The compatibility family of a field's type; `None` for a message.
fn family_of(holds: &ProtoValueType) -> Option<ProtoScalar> {
    match holds {
        ProtoValueType::Scalar(scalar) => Some(family(*scalar)),
        ProtoValueType::Enum(..) => Some(ProtoScalar::Int64),
        ProtoValueType::Message(_) | ProtoValueType::Unknown(_) => None,
    }
}

/// Maps a scalar type to one representative of all the types that can read each other's values.
fn family(scalar: ProtoScalar) -> ProtoScalar {
    match scalar {
        ProtoScalar::Int32 | ProtoScalar::Uint32 | ProtoScalar::Uint64 | ProtoScalar::Bool => ProtoScalar::Int64,
        ProtoScalar::Sint32 => ProtoScalar::Sint64,
        ProtoScalar::String => ProtoScalar::Bytes,
        ProtoScalar::Sfixed32 => ProtoScalar::Fixed32,
        ProtoScalar::Sfixed64 => ProtoScalar::Fixed64,
        other => other,
    }
}
