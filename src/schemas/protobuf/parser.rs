//! Parses the text of a `.proto` file into a syntax tree. It accepts whatever Confluent or `protoc` accepts, except
//! editions, and checks only the syntax.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::scalar::ProtoScalar;
use super::scanner::ProtoScanner;
use super::tree::{
    ProtoDeclarations, ProtoEnum, ProtoEnumValue, ProtoExtend, ProtoField, ProtoFieldType, ProtoFile, ProtoImport,
    ProtoLabel, ProtoMessage, ProtoMethod, ProtoOneof, ProtoOption, ProtoRange, ProtoService, ProtoValue, is_word,
    nested_depth, standard_option,
};
use crate::budget::WorkBudget;
use crate::terms::{SchemaError, Strictness};

struct ProtoParser<'a> {
    scanner: ProtoScanner<'a>,
    is_new: bool,
    is_proto3: bool,
}

pub(super) fn parse(text: &str, strictness: Strictness, budget: &mut WorkBudget) -> Result<ProtoFile, SchemaError> {
    let scanner = ProtoScanner::new(text, budget)?;
    ProtoParser { scanner, is_new: strictness == Strictness::New, is_proto3: false }.file()
}

/// Rejects a file that declares the same top-level name twice, as Confluent does.
pub(super) fn check_unique(file: &ProtoFile) -> Result<(), SchemaError> {
    let messages = file.declared.messages.iter().map(|message| (false, &message.name));
    let enums = file.declared.enums.iter().map(|one| (false, &one.name));
    let services = file.services.iter().map(|service| (true, &service.name));
    let mut seen = BTreeSet::new();
    match messages.chain(enums).chain(services).find(|name| !seen.insert(*name)) {
        Some((_, name)) => Err(SchemaError(format!("{name} is already defined"))),
        None => Ok(()),
    }
}

impl ProtoParser<'_> {
    fn file(&mut self) -> Result<ProtoFile, SchemaError> {
        let mut file = ProtoFile::default();
        let mut is_first = true;
        while self.scanner.peek().is_some() {
            if self.scanner.take(b';') {
                continue;
            }
            match self.scanner.word()? {
                "syntax" if is_first || !self.is_new => file.syntax = Some(self.syntax()?),
                "syntax" => return Err(self.scanner.error("'syntax' must be the first statement")),
                "edition" => return Err(self.scanner.error("editions are not supported: use proto2 or proto3")),
                "package" => {
                    file.package = self.scanner.name()?;
                    self.scanner.expect(b';')?;
                }
                "import" => file.imports.push(self.import()?),
                "option" => file.options.push(self.option_statement()?),
                "service" => file.services.push(self.service()?),
                word if self.declaration(word, &mut file.declared, 0)? => {}
                word => return Err(self.scanner.error(&format!("unexpected word {word}"))),
            }
            is_first = false;
        }
        Ok(file)
    }

    fn syntax(&mut self) -> Result<&'static str, SchemaError> {
        self.scanner.expect(b'=')?;
        let written = self.scanner.text()?;
        let syntax = ["proto2", "proto3"].into_iter().find(|known| *known == written);
        let syntax = syntax.ok_or_else(|| self.scanner.error("the syntax must be proto2 or proto3"))?;
        self.is_proto3 = syntax == "proto3";
        self.scanner.expect(b';')?;
        Ok(syntax)
    }

    fn import(&mut self) -> Result<(ProtoImport, String), SchemaError> {
        let import = if self.scanner.is_at_string() {
            (ProtoImport::Plain, self.scanner.text()?)
        } else {
            match self.scanner.word()? {
                "public" => (ProtoImport::Public, self.scanner.text()?),
                "weak" => (ProtoImport::Weak, self.scanner.text()?),
                bare => (ProtoImport::Plain, bare.into()),
            }
        };
        self.scanner.expect(b';')?;
        Ok(import)
    }

    /// Parses a message, enum or `extend`. Returns false if `word` begins none of these.
    fn declaration(&mut self, word: &str, into: &mut ProtoDeclarations, depth: usize) -> Result<bool, SchemaError> {
        match word {
            "message" => {
                let name = self.scanner.word()?;
                into.messages.push(self.message(name, depth)?);
            }
            "enum" => into.enums.push(Arc::new(self.enumeration()?)),
            "extend" => {
                let mut extend = ProtoExtend { extendee: self.scanner.name()?, fields: Vec::new() };
                self.scanner.expect(b'{')?;
                while self.scanner.has_statement() {
                    let word = self.scanner.word()?;
                    extend.fields.push(self.labelled_field(word, depth)?);
                }
                into.extends.push(extend);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn message(&mut self, name: &str, depth: usize) -> Result<Arc<ProtoMessage>, SchemaError> {
        let depth = nested_depth(depth)?;
        let mut message = ProtoMessage { name: name.into(), ..ProtoMessage::default() };
        self.scanner.expect(b'{')?;
        while self.scanner.has_statement() {
            match self.scanner.word()? {
                "option" => message.options.push(self.option_statement()?),
                "reserved" => message.reserved.push(self.reserved()?),
                "extensions" => {
                    message.extension_ranges.push((self.ranges(false)?, self.bracketed_options()?));
                    self.scanner.expect(b';')?;
                }
                "oneof" => message.oneofs.push(self.oneof(depth)?),
                word if self.declaration(word, &mut message.declared, depth)? => {}
                word => message.fields.push(self.labelled_field(word, depth)?),
            }
        }
        Ok(Arc::new(message))
    }

    fn oneof(&mut self, depth: usize) -> Result<ProtoOneof, SchemaError> {
        let mut oneof = ProtoOneof { name: self.scanner.word()?.into(), ..ProtoOneof::default() };
        self.scanner.expect(b'{')?;
        while self.scanner.has_statement() {
            match self.scanner.word()? {
                "option" => oneof.options.push(self.option_statement()?),
                word => oneof.fields.push(self.field(None, word, depth)?),
            }
        }
        Ok(oneof)
    }

    fn labelled_field(&mut self, word: &str, depth: usize) -> Result<ProtoField, SchemaError> {
        let label = match word {
            "required" if self.is_proto3 && self.is_new => {
                return Err(self.scanner.error("required fields are not allowed in proto3"));
            }
            "required" => ProtoLabel::Required,
            "optional" => ProtoLabel::Optional,
            "repeated" => ProtoLabel::Repeated,
            _ if self.is_proto3 || !self.is_new || self.scanner.peek() == Some(b'<') => {
                return self.field(None, word, depth);
            }
            _ => {
                return Err(self
                    .scanner
                    .error(&format!("expected optional, required or repeated before {word} (proto2)")));
            }
        };
        let word = self.scanner.word()?;
        self.field(Some(label), word, depth)
    }

    /// Parses a field whose type begins with `word`.
    fn field(&mut self, label: Option<ProtoLabel>, word: &str, depth: usize) -> Result<ProtoField, SchemaError> {
        let kind = if word == "map" && self.scanner.take(b'<') {
            self.map_type(label)?
        } else {
            ProtoFieldType::Named(self.scanner.name_from(word)?)
        };
        let name = self.scanner.word()?;
        let number = self.number_of(name)?;
        let options = with_specials_last(self.bracketed_options()?, &kind);
        if word == "group" && self.scanner.peek() == Some(b'{') {
            let kind = ProtoFieldType::Group(self.message(name, depth)?);
            return Ok(ProtoField { label, kind, name: name.to_lowercase(), number, options });
        }
        self.scanner.expect(b';')?;
        Ok(ProtoField { label, kind, name: name.into(), number, options })
    }

    fn map_type(&mut self, label: Option<ProtoLabel>) -> Result<ProtoFieldType, SchemaError> {
        if label.is_some() {
            return Err(self.scanner.error("map fields cannot have a label"));
        }
        let key = ProtoScalar::named(self.scanner.word()?).filter(|key| key.is_key());
        let key = key.ok_or_else(|| self.scanner.error("a map key must be an integer, bool or string"))?;
        self.scanner.expect(b',')?;
        let value = self.scanner.name()?;
        self.scanner.expect(b'>')?;
        Ok(ProtoFieldType::Map(key, value))
    }

    /// Parses the `= number` that follows the name of a field or enum value.
    fn number_of(&mut self, name: &str) -> Result<i32, SchemaError> {
        if name.starts_with(|first: char| first.is_ascii_digit()) {
            return Err(self.scanner.error(&format!("the name {name} cannot start with a digit")));
        }
        self.scanner.expect(b'=')?;
        self.scanner.integer()
    }

    fn reserved(&mut self) -> Result<Vec<ProtoRange>, SchemaError> {
        let ranges = self.ranges(true)?;
        self.scanner.expect(b';')?;
        Ok(ranges)
    }

    fn ranges(&mut self, takes_names: bool) -> Result<Vec<ProtoRange>, SchemaError> {
        let mut ranges = Vec::new();
        while ranges.is_empty() || self.scanner.take(b',') {
            if takes_names && self.scanner.is_at_string() {
                ranges.push(ProtoRange::Name(self.scanner.text()?));
                continue;
            }
            let first = self.scanner.integer()?;
            ranges.push(if self.scanner.peek() != Some(b't') {
                ProtoRange::One(first)
            } else {
                self.keyword("to")?;
                let is_open = self.scanner.peek() == Some(b'm');
                let last = if is_open { self.keyword("max").map(|()| i32::MAX) } else { self.scanner.integer() };
                ProtoRange::Span(first, last?)
            });
        }
        Ok(ranges)
    }

    fn keyword(&mut self, wanted: &str) -> Result<(), SchemaError> {
        match self.scanner.word()? {
            word if word == wanted => Ok(()),
            word => Err(self.scanner.error(&format!("expected {wanted} but found {word}"))),
        }
    }

    fn enumeration(&mut self) -> Result<ProtoEnum, SchemaError> {
        let mut made = ProtoEnum { name: self.scanner.word()?.into(), ..ProtoEnum::default() };
        self.scanner.expect(b'{')?;
        while self.scanner.has_statement() {
            match (self.scanner.word()?, self.scanner.peek() == Some(b'=')) {
                ("option", false) => made.options.push(self.option_statement()?),
                ("reserved", false) => made.reserved.push(self.reserved()?),
                (name, _) => {
                    let number = self.number_of(name)?;
                    made.values.push(ProtoEnumValue { name: name.into(), number, options: self.bracketed_options()? });
                    self.scanner.expect(b';')?;
                }
            }
        }
        Ok(made)
    }

    fn service(&mut self) -> Result<ProtoService, SchemaError> {
        let mut service = ProtoService { name: self.scanner.word()?.into(), ..ProtoService::default() };
        self.scanner.expect(b'{')?;
        while self.scanner.has_statement() {
            match self.scanner.word()? {
                "option" => service.options.push(self.option_statement()?),
                "rpc" => service.methods.push(self.method()?),
                word => return Err(self.scanner.error(&format!("expected 'rpc' or 'option' but found {word}"))),
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Result<ProtoMethod, SchemaError> {
        let name = self.scanner.word()?.into();
        let request = self.method_end()?;
        self.keyword("returns")?;
        let mut method = ProtoMethod { name, ends: [request, self.method_end()?], options: Vec::new() };
        if !self.scanner.take(b';') {
            self.scanner.expect(b'{')?;
            while self.scanner.has_statement() {
                self.keyword("option")?;
                method.options.push(self.option_statement()?);
            }
        }
        Ok(method)
    }

    fn method_end(&mut self) -> Result<(bool, String), SchemaError> {
        self.scanner.expect(b'(')?;
        let word = self.scanner.word()?;
        let is_stream = word == "stream" && self.scanner.peek() != Some(b')');
        let name = if is_stream { self.scanner.name()? } else { self.scanner.name_from(word)? };
        self.scanner.expect(b')')?;
        Ok((is_stream, name))
    }

    fn option_statement(&mut self) -> Result<ProtoOption, SchemaError> {
        let option = self.option()?;
        self.scanner.expect(b';')?;
        Ok(option)
    }

    fn bracketed_options(&mut self) -> Result<Vec<ProtoOption>, SchemaError> {
        let mut options = Vec::new();
        if self.scanner.take(b'[') {
            while options.is_empty() || self.scanner.take(b',') {
                options.push(self.option()?);
            }
            self.scanner.expect(b']')?;
        }
        Ok(options)
    }

    fn option(&mut self) -> Result<ProtoOption, SchemaError> {
        let is_custom = self.scanner.take(b'(');
        let name = self.scanner.name()?;
        if is_custom {
            self.scanner.expect(b')')?;
        }
        let mut path = Vec::new();
        let mut depth = 0;
        while !self.scanner.take(b'=') {
            if is_custom && self.scanner.take(b'(') {
                path.push(format!("[{}]", self.scanner.name()?));
                self.scanner.expect(b')')?;
            } else if self.scanner.peek() == Some(b'.') || !path.is_empty() {
                path.extend(self.scanner.word()?.split('.').filter(|part| !part.is_empty()).map(String::from));
            } else {
                return Err(self.scanner.expected("'='"));
            }
            // Normalization turns each part of the path into a nested message.
            depth = path.len().checked_sub(1).map_or(Ok(0), nested_depth)?;
        }
        Ok(ProtoOption { name, is_custom, path, value: self.value(depth)? })
    }

    fn value(&mut self, depth: usize) -> Result<ProtoValue, SchemaError> {
        if !self.scanner.take(b'[') {
            return self.single_value(depth);
        }
        let mut items = Vec::new();
        while !self.scanner.take(b']') {
            items.push(self.single_value(depth)?);
            if !self.scanner.take(b',') && self.scanner.peek() != Some(b']') {
                return Err(self.scanner.expected("',' or ']'"));
            }
        }
        Ok(ProtoValue::List(items))
    }

    fn single_value(&mut self, depth: usize) -> Result<ProtoValue, SchemaError> {
        if self.scanner.take(b'{') {
            self.entries(b'}', nested_depth(depth)?)
        } else if self.scanner.take(b'<') {
            self.entries(b'>', nested_depth(depth)?)
        } else if self.scanner.is_at_string() {
            self.scanner.string().map(ProtoValue::Text)
        } else {
            self.scanner.literal().map(ProtoValue::Word)
        }
    }

    /// Parses a message in Protobuf's text format, up to `end`.
    fn entries(&mut self, end: u8, depth: usize) -> Result<ProtoValue, SchemaError> {
        self.scanner.spend()?;
        let mut entries = Vec::<(String, ProtoValue)>::new();
        let mut places = BTreeMap::new();
        while !self.scanner.take(end) {
            let key = self.key()?;
            if !matches!(self.scanner.peek(), Some(b'{' | b'<' | b'[')) {
                self.scanner.expect(b':')?;
            }
            let value = self.value(depth)?;
            let place = *places.entry(key.clone()).or_insert(entries.len());
            match entries.get_mut(place) {
                Some((_, earlier)) => earlier.append(value),
                None => entries.push((key, value)),
            }
            let _ = self.scanner.take(b',') || self.scanner.take(b';');
        }
        Ok(ProtoValue::Message(entries))
    }

    /// Parses a key: a field name or, in brackets, an extension name or the type URL of an `Any`.
    fn key(&mut self) -> Result<String, SchemaError> {
        if !self.scanner.take(b'[') {
            return Ok(self.scanner.word()?.into());
        }
        let mut name = self.scanner.name()?;
        if self.scanner.take(b'/') {
            name = format!("{name}/{}", self.scanner.name()?);
        }
        self.scanner.expect(b']')?;
        Ok(format!("[{name}]"))
    }
}

/// Moves `default` and `json_name` after the other options, and quotes them or not according to the field's type,
/// because Confluent prints them that way.
fn with_specials_last(mut options: Vec<ProtoOption>, kind: &ProtoFieldType) -> Vec<ProtoOption> {
    let holds_text = matches!(kind, ProtoFieldType::Named(name) if name == "string" || name == "bytes");
    for (name, is_text) in [("default", holds_text), ("json_name", true)] {
        let value = match standard_option(&options, name).cloned() {
            Some(ProtoValue::Word(word)) if is_text => ProtoValue::Text(word.into()),
            Some(ProtoValue::Text(text)) if !is_text => match str::from_utf8(&text) {
                Ok(word) if is_word(word) => ProtoValue::Word(word.into()),
                _ => ProtoValue::Text(text),
            },
            Some(value) => value,
            None => continue,
        };
        options.retain(|option| option.is_custom || option.name != name);
        options.push(ProtoOption::standard(name, value));
    }
    options
}
