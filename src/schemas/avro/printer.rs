//! Prints an Avro schema as Java's `Schema.toString()` does.
//!
//! Invariant: text that is printed for storage parses back to the same types. Where Java's text would not, because a
//! type without a namespace shares its name with another type, the name is written in full or the schema is rejected.

use std::fmt::Write;

use super::defaults;
use super::types::{
    AvroAttributes, AvroField, AvroId, AvroKind, AvroNaming, AvroNode, AvroTypes, clipped, join_name, name_steps,
    split_name,
};
use crate::budget::WorkBudget;
use crate::json::{Json, java_order, write_string};
use crate::terms::SchemaError;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AvroForm {
    /// The top-level types of referenced schemas appear by name only.
    Stored,
    /// Like `Stored`, with Confluent's normalization applied.
    Normalized,
    /// Every type is defined.
    Resolved,
    /// Every type is defined, all names are full, and attributes and aliases are sorted.
    Identity,
}

pub(super) fn print(types: &AvroTypes, form: AvroForm, budget: &mut WorkBudget) -> Result<String, SchemaError> {
    let is_for_storing = matches!(form, AvroForm::Stored | AvroForm::Normalized);
    budget.spend(types.nodes.len() / 16)?;
    let mut marks = vec![AvroNamedTypeState::default(); types.nodes.len()];
    if is_for_storing {
        marks[..types.first_own].iter_mut().for_each(|mark| mark.is_defined = true);
        types.referenced.iter().for_each(|&id| marks[id].is_started = true);
    }
    let mut printer = AvroPrinter { types, form, marks, out: String::new(), charged_bytes: 0, budget };
    printer.any_type(types.root, "")?;
    let text = printer.out;
    // A type is defined where it is first used, so a flat list of types can become deeply nested text.
    if is_for_storing && text.matches(['{', '[']).count() > Json::DEPTH_MAX {
        budget.spend(text.len() / 4)?;
        Json::parse(&text).map_err(|error| {
            SchemaError(format!("the schema is too deeply nested after inlining each type at its first use: {error}"))
        })?;
    }
    Ok(text)
}

/// What a parser would know about a named type from the text printed so far.
#[derive(Clone, Copy, Default)]
struct AvroNamedTypeState {
    is_started: bool,
    is_defined: bool,
}

struct AvroPrinter<'a> {
    types: &'a AvroTypes,
    form: AvroForm,
    marks: Vec<AvroNamedTypeState>,
    out: String,
    charged_bytes: usize,
    budget: &'a mut WorkBudget,
}

impl AvroPrinter<'_> {
    fn any_type(&mut self, id: AvroId, namespace: &str) -> Result<(), SchemaError> {
        let node = &self.types[id];
        self.budget.enter()?;
        let result = match &node.naming {
            None => self.unnamed(node, namespace),
            Some(naming) if self.marks[id].is_started => self.type_reference(id, &naming.full_name, namespace),
            Some(naming) => self.definition(id, naming, namespace),
        };
        self.budget.leave();
        result?;
        let steps = (self.out.len() - self.charged_bytes) / 4;
        self.charged_bytes += 4 * steps;
        self.budget.spend(steps)
    }

    fn unnamed(&mut self, node: &AvroNode, namespace: &str) -> Result<(), SchemaError> {
        let inner = match &node.kind {
            AvroKind::Union(branches) => return self.list(branches, |this, &id| this.any_type(id, namespace)),
            AvroKind::Array(items) => Some(("items", *items)),
            AvroKind::Map(values) => Some(("values", *values)),
            kind if node.attributes.is_empty() => {
                write_string(kind.name(), &mut self.out);
                return Ok(());
            }
            _ => None,
        };
        self.open("type", node.kind.name());
        if let Some((key, id)) = inner {
            self.key(key);
            self.any_type(id, namespace)?;
        }
        self.attributes(&node.attributes, defaults::logical_keys(node));
        self.out.push('}');
        Ok(())
    }

    fn type_reference(&mut self, id: AvroId, full_name: &str, namespace: &str) -> Result<(), SchemaError> {
        self.budget.spend(name_steps(namespace) + name_steps(full_name))?;
        let mark = |name: &str| self.types.named.get(name).map(|&id| self.marks[id]).unwrap_or_default();
        let mut name = relative_name(full_name, namespace);
        if self.form == AvroForm::Identity || (!self.marks[id].is_defined && mark(name).is_defined) {
            name = full_name;
        }
        if !full_name.contains('.') && !namespace.is_empty() && self.form != AvroForm::Identity {
            let rival = mark(&join_name(namespace, name));
            if rival.is_defined || (rival.is_started && !self.marks[id].is_defined) {
                let name = clipped(name);
                let namespace = clipped(namespace);
                return Err(SchemaError(format!(
                    "type name {name} is ambiguous: it could also refer to {namespace}.{name}. Give the type a \
                     namespace"
                )));
            }
        }
        write_string(name, &mut self.out);
        Ok(())
    }

    fn definition(&mut self, id: AvroId, naming: &AvroNaming, enclosing: &str) -> Result<(), SchemaError> {
        let node = &self.types[id];
        let (namespace, name) = split_name(&naming.full_name);
        self.marks[id].is_started = true;
        let is_error = matches!(&node.kind, AvroKind::Record(record) if record.is_error) && !self.is_sorted();
        self.open("type", if is_error { "error" } else { node.kind.name() });
        self.text("name", Some(name));
        self.text("namespace", Some(namespace).filter(|&namespace| namespace != enclosing));
        self.text("doc", naming.doc.as_deref().filter(|doc| !doc.is_empty() || self.form != AvroForm::Normalized));
        match &node.kind {
            AvroKind::Record(record) => {
                self.key("fields");
                self.list(&record.fields, |this, field| this.field(field, namespace))?;
            }
            AvroKind::Enum(symbols) => {
                self.names("symbols", symbols.symbols.iter().map(String::as_str));
                self.text("default", symbols.default.as_deref());
            }
            AvroKind::Fixed(size) => _ = write!(self.out, ",\"size\":{size}"),
            _ => {}
        }
        self.attributes(&node.attributes, defaults::logical_keys(node));
        self.aliases(&naming.aliases, namespace);
        self.out.push('}');
        self.marks[id].is_defined = true;
        Ok(())
    }

    fn field(&mut self, field: &AvroField, namespace: &str) -> Result<(), SchemaError> {
        self.open("name", &field.name);
        self.key("type");
        self.any_type(field.type_id, namespace)?;
        self.text("doc", field.doc.as_deref());
        let default = field.default.as_ref().and_then(|value| match self.form {
            AvroForm::Normalized => defaults::normalized(self.types, field.type_id, value),
            _ => Some(value.clone()),
        });
        if let Some(value) = default {
            self.value("default", &value);
        }
        self.text("order", field.order);
        self.aliases(&field.aliases, "");
        self.attributes(&field.attributes, &[]);
        self.out.push('}');
        Ok(())
    }

    fn attributes(&mut self, attributes: &AvroAttributes, first: &[&str]) {
        let mut attributes: Vec<_> = attributes.iter().collect();
        if self.is_sorted() {
            attributes.sort_by(|a, b| java_order(&a.0, &b.0));
            attributes.sort_by_key(|(key, _)| !first.contains(&key.as_str()));
        }
        for (key, value) in attributes {
            self.value(key, value);
        }
    }

    fn aliases(&mut self, aliases: &[String], namespace: &str) {
        let mut aliases: Vec<_> = aliases.iter().collect();
        if self.is_sorted() {
            aliases.sort_by(|a, b| java_order(a, b));
        }
        if !aliases.is_empty() {
            self.names("aliases", aliases.iter().map(|alias| relative_name(alias, namespace)));
        }
    }

    fn is_sorted(&self) -> bool {
        matches!(self.form, AvroForm::Normalized | AvroForm::Identity)
    }

    fn list<T>(
        &mut self,
        items: &[T],
        print: impl Fn(&mut Self, &T) -> Result<(), SchemaError>,
    ) -> Result<(), SchemaError> {
        self.out.push('[');
        for (at, item) in items.iter().enumerate() {
            self.out.push_str(if at > 0 { "," } else { "" });
            print(self, item)?;
        }
        self.out.push(']');
        Ok(())
    }

    fn names<'n>(&mut self, key: &str, names: impl Iterator<Item = &'n str>) {
        self.value(key, &Json::Array(names.map(|name| Json::String(name.to_owned())).collect()));
    }

    fn value(&mut self, key: &str, value: &Json) {
        self.key(key);
        match self.is_sorted() {
            true => self.out.push_str(&defaults::identity(value)),
            false => defaults::write_value(value, &mut self.out),
        }
    }

    fn text(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.key(key);
            write_string(text, &mut self.out);
        }
    }

    /// Begins an object with its first member.
    fn open(&mut self, key: &str, text: &str) {
        self.out.extend(["{\"", key, "\":"]);
        write_string(text, &mut self.out);
    }

    /// Begins another member of the current object.
    fn key(&mut self, key: &str) {
        self.out.push(',');
        write_string(key, &mut self.out);
        self.out.push(':');
    }
}

/// Omits the namespace of a name within its own namespace, unless the short name is also an Avro type name such as
/// `int` or `record`.
fn relative_name<'a>(full_name: &'a str, namespace: &str) -> &'a str {
    let (own, name) = split_name(full_name);
    let is_kind =
        AvroKind::primitive(name).is_some() || ["record", "enum", "array", "map", "union", "fixed"].contains(&name);
    if !own.is_empty() && own == namespace && !is_kind { name } else { full_name }
}
