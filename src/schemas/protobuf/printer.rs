//! Prints a syntax tree as Confluent does. The text is part of the API, because schema IDs and GUIDs are derived from
//! it.
//!
//! The output differs only where Confluent's would change the schema's meaning: it preserves weak imports, the full
//! contents of groups and bytes that are not UTF-8, and it quotes the default of a `bytes` field.

use super::tree::{
    FIELD_NUMBER_MAX, ProtoDeclarations, ProtoEnum, ProtoEnumValue, ProtoExtend, ProtoField, ProtoFieldType, ProtoFile,
    ProtoImport, ProtoLabel, ProtoMessage, ProtoMethod, ProtoOneof, ProtoOption, ProtoRange, ProtoService, ProtoValue,
    bracketed,
};
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

struct ProtoPrinter<'a> {
    out: String,
    depth: usize,
    /// False for `format=ignore_extensions`, which also leaves out custom options other than Confluent's.
    has_extensions: bool,
    budget: &'a mut WorkBudget,
}

pub(super) fn print(file: &ProtoFile, has_extensions: bool, budget: &mut WorkBudget) -> Result<String, SchemaError> {
    let mut printer = ProtoPrinter { out: String::new(), depth: 0, has_extensions, budget };
    printer.file(file);
    printer.budget.spend(0)?;
    Ok(printer.out)
}

impl ProtoPrinter<'_> {
    fn file(&mut self, file: &ProtoFile) {
        if let Some(syntax) = file.syntax {
            self.put(&["syntax = \"", syntax, "\";\n"]);
        }
        if !file.package.is_empty() {
            self.put(&["package ", &file.package, ";\n"]);
        }
        let mut imports: Vec<_> = file.imports.iter().collect();
        imports.sort_by_key(|(kind, _)| *kind);
        self.section(0, imports, |printer, (kind, path)| {
            let kind = match kind {
                ProtoImport::Plain => "",
                ProtoImport::Public => "public ",
                ProtoImport::Weak => "weak ",
            };
            printer.put(&["import ", kind, &quoted(path.as_bytes()), ";\n"]);
        });
        self.section(0, self.shown(&file.options), Self::option_statement);
        self.types(0, &file.declared);
        self.extends(0, &file.declared);
        self.section(0, &file.services, Self::service);
    }

    fn types(&mut self, indent: usize, declared: &ProtoDeclarations) {
        if !declared.messages.is_empty() || !declared.enums.is_empty() {
            self.put(&["\n"]);
        }
        self.each(indent, &declared.messages, |printer, message| {
            printer.put(&["message ", &message.name]);
            printer.body(message);
        });
        self.each(indent, &declared.enums, |printer, one| printer.enumeration(one));
    }

    fn extends(&mut self, indent: usize, declared: &ProtoDeclarations) {
        let extends = if self.has_extensions { &declared.extends[..] } else { &[] };
        self.section(indent, extends, |printer, ProtoExtend { extendee, fields }| {
            printer.put(&["extend ", extendee, " {"]);
            printer.section(1, fields, Self::field);
            printer.put(&["}\n"]);
        });
    }

    fn body(&mut self, message: &ProtoMessage) {
        self.put(&[" {"]);
        self.section(1, &message.reserved, |printer, ranges| printer.reserved(ranges, FIELD_NUMBER_MAX));
        self.section(1, self.shown(&message.options), Self::option_statement);
        self.fields(&message.fields, false);
        self.section(1, &message.oneofs, Self::oneof);
        self.fields(&message.fields, true);
        if self.has_extensions {
            self.section(1, &message.extension_ranges, |printer, (ranges, options)| {
                printer.ranges("extensions ", ranges, FIELD_NUMBER_MAX);
                printer.bracketed_options(options);
                printer.put(&[";\n"]);
            });
        }
        self.extends(1, &message.declared);
        self.types(1, &message.declared);
        self.put(&["}\n"]);
    }

    fn oneof(&mut self, oneof: &ProtoOneof) {
        self.put(&["oneof ", &oneof.name, " {"]);
        self.section(1, self.shown(&oneof.options), Self::option_statement);
        self.fields(&oneof.fields, false);
        self.fields(&oneof.fields, true);
        self.put(&["}\n"]);
    }

    fn fields(&mut self, fields: &[ProtoField], groups: bool) {
        self.section(1, fields.iter().filter(|field| field.group().is_some() == groups), Self::field);
    }

    fn field(&mut self, field: &ProtoField) {
        let label = match field.label {
            Some(ProtoLabel::Optional) => "optional ",
            Some(ProtoLabel::Required) => "required ",
            Some(ProtoLabel::Repeated) => "repeated ",
            None => "",
        };
        match &field.kind {
            ProtoFieldType::Named(kind) => self.put(&[label, kind, " ", &field.name]),
            ProtoFieldType::Map(key, value) => self.put(&["map<", key.name(), ", ", value, "> ", &field.name]),
            ProtoFieldType::Group(body) => self.put(&[label, "group ", &body.name]),
        }
        self.put(&[" = ", &field.number.to_string()]);
        self.bracketed_options(&field.options);
        match field.group() {
            Some(body) => self.body(body),
            None => self.put(&[";\n"]),
        }
    }

    fn reserved(&mut self, ranges: &[ProtoRange], max: i32) {
        self.ranges("reserved ", ranges, max);
        self.put(&[";\n"]);
    }

    fn ranges(&mut self, keyword: &str, ranges: &[ProtoRange], max: i32) {
        for (at, range) in ranges.iter().enumerate() {
            let text = match range {
                ProtoRange::One(number) => number.to_string(),
                ProtoRange::Span(first, last) if *last >= max => format!("{first} to max"),
                ProtoRange::Span(first, last) => format!("{first} to {last}"),
                ProtoRange::Name(name) => quoted(name.as_bytes()),
            };
            self.put(&[if at == 0 { keyword } else { ", " }, &text]);
        }
    }

    fn enumeration(&mut self, one: &ProtoEnum) {
        let is_empty = one.reserved.is_empty() && one.options.is_empty() && one.values.is_empty();
        self.put(&["enum ", &one.name, if is_empty { " {" } else { " {\n" }]);
        self.each(1, &one.reserved, |printer, ranges| printer.reserved(ranges, i32::MAX));
        self.each(1, self.shown(&one.options), Self::option_statement);
        self.each(1, &one.values, |printer, ProtoEnumValue { name, number, options }| {
            printer.put(&[name, " = ", &number.to_string()]);
            printer.bracketed_options(options);
            printer.put(&[";\n"]);
        });
        self.put(&["}\n"]);
    }

    fn service(&mut self, service: &ProtoService) {
        self.put(&["service ", &service.name, " {"]);
        self.section(1, self.shown(&service.options), Self::option_statement);
        self.section(1, &service.methods, Self::method);
        self.put(&["}\n"]);
    }

    fn method(&mut self, method: &ProtoMethod) {
        self.put(&["rpc ", &method.name]);
        for (before, (is_stream, name)) in [" (", " returns ("].into_iter().zip(&method.ends) {
            self.put(&[before, if *is_stream { "stream " } else { "" }, name, ")"]);
        }
        let options = self.shown(&method.options);
        if !options.is_empty() {
            self.put(&[" {"]);
            self.section(1, options, Self::option_statement);
            self.put(&["}"]);
        }
        self.put(&[";\n"]);
    }

    fn shown<'o>(&self, options: &'o [ProtoOption]) -> Vec<&'o ProtoOption> {
        let is_kept = |option: &ProtoOption| !option.is_custom || option.name.starts_with("confluent.");
        options.iter().filter(|option| self.has_extensions || is_kept(option)).collect()
    }

    fn option_statement(&mut self, option: &ProtoOption) {
        self.put(&["option "]);
        self.option(option);
        self.put(&[";\n"]);
    }

    fn bracketed_options(&mut self, options: &[ProtoOption]) {
        let options = self.shown(options);
        if !options.is_empty() {
            self.put(&[" "]);
            self.short_list(&options, |printer, option| printer.option(option));
        }
    }

    fn option(&mut self, option: &ProtoOption) {
        self.put(&if option.is_custom { ["(", &option.name, ")"] } else { ["", &option.name, ""] });
        for key in &option.path {
            self.put(&bracketed(key).map_or([".", key, ""], |extension| [".(", extension, ")"]));
        }
        self.put(&[" = "]);
        match &option.value {
            ProtoValue::List(items) => self.short_list(items, Self::value),
            value => self.value(value),
        }
    }

    fn value(&mut self, value: &ProtoValue) {
        match value {
            ProtoValue::Word(word) => self.put(&[word]),
            ProtoValue::Text(text) => self.put(&[&quoted(text)]),
            ProtoValue::List(items) => self.list(["[\n", "]"], items, Self::value),
            ProtoValue::Message(entries) => self.list(["{\n", "}"], entries, |printer, (key, value)| {
                printer.put(&[key, ": "]);
                printer.value(value);
            }),
        }
    }

    /// A list in square brackets; a single item stays on the line.
    fn short_list<T>(&mut self, items: &[T], print: impl Fn(&mut Self, &T)) {
        let [single] = items else { return self.list(["[\n", "]"], items, print) };
        self.put(&["["]);
        print(self, single);
        self.put(&["]"]);
    }

    fn list<T>(&mut self, [open, close]: [&str; 2], items: &[T], print: impl Fn(&mut Self, &T)) {
        self.put(&[open]);
        self.each(1, items.iter().enumerate(), |printer, (at, item)| {
            print(printer, item);
            printer.put(&[if at + 1 < items.len() { ",\n" } else { "\n" }]);
        });
        self.put(&[close]);
    }

    /// Prints items of one kind, preceded by a line break. The break either ends the line of an opening brace or adds
    /// an empty line.
    fn section<T>(&mut self, indent: usize, items: impl IntoIterator<Item = T>, print: impl Fn(&mut Self, T)) {
        let mut items = items.into_iter().peekable();
        if items.peek().is_some() {
            self.put(&["\n"]);
            self.each(indent, items, print);
        }
    }

    fn each<T>(&mut self, indent: usize, items: impl IntoIterator<Item = T>, print: impl Fn(&mut Self, T)) {
        self.depth += indent;
        items.into_iter().for_each(|item| print(self, item));
        self.depth -= indent;
    }

    /// Appends text, indenting empty lines too, as Confluent does. Once the budget is exhausted, nothing is appended
    /// and `print` fails.
    fn put(&mut self, parts: &[&str]) {
        let indent = if self.out.ends_with('\n') { 2 * self.depth } else { 0 };
        let bytes = indent + parts.iter().map(|part| part.len()).sum::<usize>();
        if self.budget.spend(1 + bytes / 4).is_ok() {
            self.out.extend(std::iter::repeat_n(' ', indent));
            self.out.extend(parts.iter().copied());
        }
    }
}

fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\0' => text += "\\000",
                '\x07'..='\r' => text.extend(['\\', char::from(b"abtnvfr"[letter as usize - 7])]),
                '\\' | '\'' | '"' => text.extend(['\\', letter]),
                _ => text.push(letter),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}
