//! Name resolution for types and extensions. As in Confluent, a file can use those of all its references and of all
//! built-in files, whether it imports them or not.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tree::{ProtoDeclarations, ProtoEnum, ProtoField, ProtoFile, ProtoMessage, joined};
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The path of the schema's own file.
pub(super) const OWN_PATH: &str = "";

/// A symbol table. If two declarations have the same name, the later one wins.
#[derive(Default)]
pub(super) struct ProtoSymbolTable {
    files: BTreeMap<String, Arc<ProtoFile>>,
    types: BTreeMap<String, Arc<ProtoType>>,
    extensions: BTreeMap<String, Arc<ProtoExtension>>,
    /// Extensions keyed by the message that they extend and their field number.
    numbered: BTreeMap<(String, i32), Arc<ProtoExtension>>,
    /// Loads the built-in files. It is called only for a name that could be built in, so most schemas never load them.
    built_in: Option<fn() -> &'static ProtoSymbolTable>,
}

pub(super) struct ProtoType {
    /// The full name, without a leading dot.
    pub name: String,
    pub path: Arc<str>,
    pub file: Arc<ProtoFile>,
    pub body: ProtoBody,
}

pub(super) enum ProtoBody {
    Message(Arc<ProtoMessage>),
    Enum(Arc<ProtoEnum>),
}

pub(super) struct ProtoExtension {
    /// The full name, without a leading dot.
    pub name: String,
    /// The package or message in which it is declared.
    pub scope: String,
    pub field: ProtoField,
    path: Arc<str>,
}

/// A file whose declarations are being added.
struct AddedProtoFile<'a> {
    path: Arc<str>,
    file: &'a Arc<ProtoFile>,
    /// Each extension with the name of the message that it extends, which can be resolved only once all types are
    /// known.
    extensions: Vec<(&'a str, Arc<ProtoExtension>)>,
}

impl ProtoSymbolTable {
    pub fn beside(built_in: fn() -> &'static ProtoSymbolTable) -> ProtoSymbolTable {
        ProtoSymbolTable { built_in: Some(built_in), ..ProtoSymbolTable::default() }
    }

    pub fn add(&mut self, path: &str, file: &Arc<ProtoFile>, budget: &mut WorkBudget) -> Result<(), SchemaError> {
        self.files.insert(path.into(), file.clone());
        let mut added = AddedProtoFile { path: path.into(), file, extensions: Vec::new() };
        self.add_declared(&file.package, &file.declared, &mut added, budget)?;
        for (extendee, extension) in added.extensions {
            if let Some(extendee) = self.find_type(&extension.scope, extendee, budget)? {
                budget.spend(extendee.name.len() / 16)?;
                let key = (extendee.name.clone(), extension.field.number);
                self.numbered.insert(key, extension.clone());
            }
            self.extensions.insert(extension.name.clone(), extension);
        }
        Ok(())
    }

    pub fn file(&self, path: &str) -> Option<&Arc<ProtoFile>> {
        let own = self.files.get(path).filter(|_| path != OWN_PATH);
        own.or_else(|| self.built_in_for(path)?.files.get(path))
    }

    /// All types but the built-in ones.
    pub fn types(&self) -> impl Iterator<Item = &Arc<ProtoType>> {
        self.types.values()
    }

    pub fn type_named(&self, full_name: &str) -> Option<&Arc<ProtoType>> {
        let built_in = || self.built_in_for(full_name)?.types.get(full_name);
        self.types.get(full_name).or_else(|| built_in().filter(|found| !self.files.contains_key(&*found.path)))
    }

    /// Resolves the type name `name` within `scope`.
    pub fn find_type(
        &self,
        scope: &str,
        name: &str,
        budget: &mut WorkBudget,
    ) -> Result<Option<&Arc<ProtoType>>, SchemaError> {
        search(scope, name, budget, |full_name| self.type_named(full_name))
    }

    /// Like [`ProtoSymbolTable::find_type`], but fails if the type does not exist.
    pub fn resolve(&self, scope: &str, name: &str, budget: &mut WorkBudget) -> Result<&Arc<ProtoType>, SchemaError> {
        self.find_type(scope, name, budget)?.ok_or_else(|| unknown_type(name))
    }

    /// Resolves the extension name `name` within `scope`.
    pub fn find_extension(
        &self,
        scope: &str,
        name: &str,
        budget: &mut WorkBudget,
    ) -> Result<Option<&Arc<ProtoExtension>>, SchemaError> {
        search(scope, name, budget, |full_name| {
            let built_in = || self.built_in_for(full_name)?.extensions.get(full_name);
            self.extensions.get(full_name).or_else(|| built_in().filter(|found| !self.files.contains_key(&*found.path)))
        })
    }

    pub fn extension_by_number(&self, extendee: &str, number: i32) -> Option<&Arc<ProtoExtension>> {
        let key = (extendee.to_owned(), number);
        self.numbered.get(&key).or_else(|| self.built_in_for(extendee)?.numbered.get(&key))
    }

    fn built_in_for(&self, name: &str) -> Option<&'static ProtoSymbolTable> {
        self.built_in.filter(|_| name.starts_with("google") || name.starts_with("confluent")).map(|load| load())
    }

    fn add_declared<'a>(
        &mut self,
        scope: &str,
        declared: &'a ProtoDeclarations,
        added: &mut AddedProtoFile<'a>,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        for message in declared.messages.iter().chain(declared.groups()) {
            self.add_message(scope, message, added, budget)?;
        }
        for one in &declared.enums {
            self.add_type(joined(scope, &one.name), ProtoBody::Enum(one.clone()), added, budget)?;
        }
        for extend in &declared.extends {
            for field in &extend.fields {
                budget.spend(16 + scope.len() / 4)?;
                let name = joined(scope, &field.name);
                let path = added.path.clone();
                let extension = ProtoExtension { name, scope: scope.into(), field: field.clone(), path };
                added.extensions.push((&extend.extendee, Arc::new(extension)));
            }
        }
        Ok(())
    }

    fn add_message<'a>(
        &mut self,
        scope: &str,
        message: &'a Arc<ProtoMessage>,
        added: &mut AddedProtoFile<'a>,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let name = joined(scope, &message.name);
        for group in message.groups() {
            self.add_message(&name, group, added, budget)?;
        }
        self.add_declared(&name, &message.declared, added, budget)?;
        self.add_type(name, ProtoBody::Message(message.clone()), added, budget)
    }

    fn add_type(
        &mut self,
        name: String,
        body: ProtoBody,
        added: &AddedProtoFile<'_>,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        budget.spend(24 + name.len() / 4)?;
        let made = ProtoType { name: name.clone(), path: added.path.clone(), file: added.file.clone(), body };
        self.types.insert(name, Arc::new(made));
        Ok(())
    }
}

impl ProtoType {
    pub fn message(&self) -> Option<&Arc<ProtoMessage>> {
        match &self.body {
            ProtoBody::Message(message) => Some(message),
            ProtoBody::Enum(_) => None,
        }
    }

    /// The name without the package.
    pub fn local_name(&self) -> &str {
        self.name[self.file.package.len()..].trim_start_matches('.')
    }
}

pub(super) fn unknown_type(name: &str) -> SchemaError {
    SchemaError(format!("Could not resolve type: {name}"))
}

/// Looks up the name in `scope`, and then in each enclosing scope.
fn search<T>(
    mut scope: &str,
    name: &str,
    budget: &mut WorkBudget,
    find: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, SchemaError> {
    let name = name.strip_prefix('.').inspect(|_| scope = "").unwrap_or(name);
    loop {
        budget.spend(2 + (scope.len() + name.len()) / 8)?;
        let found = find(&joined(scope, name));
        if found.is_some() || scope.is_empty() {
            return Ok(found);
        }
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
}
