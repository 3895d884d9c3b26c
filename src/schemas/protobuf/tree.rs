//! The syntax tree of a `.proto` file as written, without its comments. A descriptor is not enough, because Confluent
//! prints numbers in their original notation, and `reserved` and `extend` in their original grouping.
//!
//! Invariant: every name is a word ([`is_word`]), so whatever is printed from a tree can be parsed again.

use std::sync::Arc;

use super::scalar::ProtoScalar;
use crate::terms::SchemaError;

/// The maximum nesting depth of messages in a file, in an option's value, or in a record.
pub(super) const NESTING_MAX: usize = 100;
/// The maximum length of a name. Every type's full name repeats the names of its package and enclosing messages.
pub(super) const WORD_BYTES_MAX: usize = 1024;
pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

#[derive(Clone, Default)]
pub(super) struct ProtoFile {
    pub syntax: Option<&'static str>,
    /// Empty if there is none.
    pub package: String,
    pub imports: Vec<(ProtoImport, String)>,
    pub options: Vec<ProtoOption>,
    pub declared: ProtoDeclarations,
    pub services: Vec<ProtoService>,
}

/// The kinds of import, in the order in which they are printed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProtoImport {
    Plain,
    Public,
    Weak,
}

/// What both a file and a message may declare.
#[derive(Clone, Default)]
pub(super) struct ProtoDeclarations {
    pub messages: Vec<Arc<ProtoMessage>>,
    pub enums: Vec<Arc<ProtoEnum>>,
    pub extends: Vec<ProtoExtend>,
}

#[derive(Clone, Default)]
pub(super) struct ProtoMessage {
    pub name: String,
    pub reserved: Vec<Vec<ProtoRange>>,
    pub options: Vec<ProtoOption>,
    /// The fields outside any oneof.
    pub fields: Vec<ProtoField>,
    pub oneofs: Vec<ProtoOneof>,
    pub extension_ranges: Vec<(Vec<ProtoRange>, Vec<ProtoOption>)>,
    pub declared: ProtoDeclarations,
}

#[derive(Clone)]
pub(super) struct ProtoField {
    /// The label, only if it is written explicitly.
    pub label: Option<ProtoLabel>,
    pub kind: ProtoFieldType,
    pub name: String,
    pub number: i32,
    /// The field's options, including `default` and `json_name`.
    pub options: Vec<ProtoOption>,
}

/// A field label. The discriminants are the label numbers used in descriptors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProtoLabel {
    Optional = 1,
    Required = 2,
    Repeated = 3,
}

#[derive(Clone)]
pub(super) enum ProtoFieldType {
    /// A scalar, a message or an enum.
    Named(String),
    Map(ProtoScalar, String),
    Group(Arc<ProtoMessage>),
}

#[derive(Clone, Default)]
pub(super) struct ProtoOneof {
    pub name: String,
    pub options: Vec<ProtoOption>,
    pub fields: Vec<ProtoField>,
}

#[derive(Clone)]
pub(super) struct ProtoExtend {
    pub extendee: String,
    pub fields: Vec<ProtoField>,
}

/// One item of `reserved` or `extensions`.
#[derive(Clone)]
pub(super) enum ProtoRange {
    One(i32),
    /// An inclusive range. `max` is stored as `i32::MAX`.
    Span(i32, i32),
    Name(String),
}

#[derive(Clone, Default)]
pub(super) struct ProtoEnum {
    pub name: String,
    pub reserved: Vec<Vec<ProtoRange>>,
    pub options: Vec<ProtoOption>,
    pub values: Vec<ProtoEnumValue>,
}

#[derive(Clone)]
pub(super) struct ProtoEnumValue {
    pub name: String,
    pub number: i32,
    pub options: Vec<ProtoOption>,
}

#[derive(Clone, Default)]
pub(super) struct ProtoService {
    pub name: String,
    pub options: Vec<ProtoOption>,
    pub methods: Vec<ProtoMethod>,
}

#[derive(Clone)]
pub(super) struct ProtoMethod {
    pub name: String,
    /// The request and the response, each as a streaming flag and a type name.
    pub ends: [(bool, String); 2],
    pub options: Vec<ProtoOption>,
}

/// `(name).path.path = value`.
#[derive(Clone)]
pub(super) struct ProtoOption {
    pub name: String,
    /// Whether the name is in parentheses.
    pub is_custom: bool,
    /// Keys as in [`ProtoValue::Message`].
    pub path: Vec<String>,
    pub value: ProtoValue,
}

#[derive(Clone)]
pub(super) enum ProtoValue {
    /// A number, a boolean or the name of an enum value.
    Word(String),
    Text(Vec<u8>),
    /// Keys are unique. The key of an extension is in square brackets.
    Message(Vec<(String, ProtoValue)>),
    /// A list never directly contains another list.
    List(Vec<ProtoValue>),
}

impl ProtoFile {
    pub fn is_proto3(&self) -> bool {
        self.syntax == Some("proto3")
    }
}

impl ProtoDeclarations {
    /// The bodies of the groups among the extensions.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<ProtoMessage>> {
        self.extends.iter().flat_map(|extend| &extend.fields).filter_map(ProtoField::group)
    }
}

impl ProtoMessage {
    /// Each field, with the position of its oneof.
    pub fn all_fields(&self) -> impl Iterator<Item = (Option<usize>, &ProtoField)> {
        let oneofs = self.oneofs.iter().enumerate();
        let inside = oneofs.flat_map(|(at, oneof)| oneof.fields.iter().map(move |field| (Some(at), field)));
        self.fields.iter().map(|field| (None, field)).chain(inside)
    }

    /// The bodies of the groups among the fields.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<ProtoMessage>> {
        self.all_fields().filter_map(|(_, field)| field.group())
    }

    /// The key and value types, if this is the entry message that represents a map in a descriptor.
    pub fn map_entry(&self) -> Option<(ProtoScalar, &str)> {
        let [first, second] = &self.fields[..] else { return None };
        let type_of = |name: &str| match &[first, second].into_iter().find(|field| field.name == name)?.kind {
            ProtoFieldType::Named(kind) => Some(kind.as_str()),
            _ => None,
        };
        let key = ProtoScalar::named(type_of("key")?).filter(|key| key.is_key())?;
        flag(&self.options, "map_entry")?.then_some((key, type_of("value")?))
    }
}

impl ProtoField {
    pub fn group(&self) -> Option<&Arc<ProtoMessage>> {
        match &self.kind {
            ProtoFieldType::Group(body) => Some(body),
            _ => None,
        }
    }
}

impl ProtoRange {
    /// The first and the last number.
    pub fn ends(&self) -> Option<(i32, i32)> {
        match *self {
            ProtoRange::One(number) => Some((number, number)),
            ProtoRange::Span(first, last) => Some((first, last)),
            ProtoRange::Name(_) => None,
        }
    }
}

impl ProtoOption {
    /// An option that Protobuf itself defines.
    pub fn standard(name: &str, value: ProtoValue) -> ProtoOption {
        ProtoOption { name: name.into(), is_custom: false, path: Vec::new(), value }
    }
}

impl ProtoValue {
    /// The items of a list; any other value is its own single item.
    pub fn items(&self) -> &[ProtoValue] {
        match self {
            ProtoValue::List(items) => items,
            one => std::slice::from_ref(one),
        }
    }

    /// Turns this value into a list and appends `more`, because a key that occurs twice denotes a repeated field.
    pub fn append(&mut self, more: ProtoValue) {
        let into_items = |value| match value {
            ProtoValue::List(items) => items,
            one => vec![one],
        };
        let mut items = into_items(std::mem::replace(self, ProtoValue::List(Vec::new())));
        items.extend(into_items(more));
        *self = ProtoValue::List(items);
    }
}

/// The value of a standard option.
pub(super) fn standard_option<'a>(options: &'a [ProtoOption], name: &str) -> Option<&'a ProtoValue> {
    options.iter().rfind(|option| !option.is_custom && option.name == name).map(|option| &option.value)
}

/// The value of a standard option that is a boolean.
pub(super) fn flag(options: &[ProtoOption], name: &str) -> Option<bool> {
    standard_option(options, name).map(|value| matches!(value, ProtoValue::Word(word) if word == "true"))
}

/// The name of the extension, if the key of a [`ProtoValue::Message`] names one.
pub(super) fn bracketed(key: &str) -> Option<&str> {
    key.strip_prefix('[')?.strip_suffix(']')
}

/// True for a byte that may appear in a word. Confluent accepts `-` and `.` in any name.
pub(super) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.')
}

pub(super) fn is_word(text: &str) -> bool {
    (1..=WORD_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_word_byte)
}

/// The full name of what is declared in `scope`.
pub(super) fn joined(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.into() } else { [scope, ".", name].concat() }
}

/// Converts `foo_bar` to `fooBar`.
pub(super) fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |mut whole, part| {
        let mut letters = part.chars();
        whole.extend(letters.next().map(|letter| letter.to_ascii_uppercase()));
        whole + letters.as_str()
    })
}

/// The depth of a message inside one at `depth`.
pub(super) fn nested_depth(depth: usize) -> Result<usize, SchemaError> {
    if depth >= NESTING_MAX {
        return Err(SchemaError(format!("messages are nested more than {NESTING_MAX} levels deep")));
    }
    Ok(depth + 1)
}
