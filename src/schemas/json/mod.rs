//! A JSON value type that preserves key order and the original text of numbers. `serde_json` does that only with Cargo
//! features that would affect the whole binary.

mod numbers;
mod reader;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::fmt::{self, Write};

pub use numbers::{java_double, java_number};

use crate::terms::SchemaError;

/// A JSON value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Json {
    Null,
    Bool(bool),
    /// The number's original text.
    Number(String),
    String(String),
    Array(Vec<Json>),
    /// Keys are unique. As in Jackson, a duplicate key keeps the position of its first occurrence and the value of its
    /// last.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// The maximum nesting depth of arrays and objects, as in Jackson. This depth fits on an ordinary 2 MiB stack.
    pub const DEPTH_MAX: usize = 1000;
    /// The maximum length of a number in characters, as in Jackson.
    pub const NUMBER_BYTES_MAX: usize = 1000;
    /// The maximum number of values in one document. A value can be as short as two bytes of text, but takes up to 80
    /// bytes in memory.
    pub const VALUES_MAX: usize = 4_000_000;

    /// Parses one value, allowing surrounding whitespace and a byte order mark. Errors include the line and column. An
    /// unpaired surrogate, which Jackson accepts but UTF-8 cannot represent, becomes U+FFFD.
    pub fn parse(text: &str) -> Result<Json, SchemaError> {
        reader::read(text, false)
    }

    /// Like [`Json::parse`], but allows `/* */` and `//` comments.
    pub fn parse_commented(text: &str) -> Result<Json, SchemaError> {
        reader::read(text, true)
    }

    /// The value of a key, if this is an object that has it. This is a linear search.
    pub fn get(&self, key: &str) -> Option<&Json> {
        self.as_object()?.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    pub fn as_bool(&self) -> Option<bool> {
        if let Json::Bool(value) = self { Some(*value) } else { None }
    }

    /// The number, if it is written as an integer and fits.
    pub fn as_i64(&self) -> Option<i64> {
        if let Json::Number(text) = self { text.parse().ok() } else { None }
    }

    /// The nearest `f64`, which is infinite for a number that is too large.
    pub fn as_f64(&self) -> Option<f64> {
        if let Json::Number(text) = self { text.parse().ok() } else { None }
    }

    pub fn as_array(&self) -> Option<&[Json]> {
        if let Json::Array(items) = self { Some(items) } else { None }
    }

    pub fn as_object(&self) -> Option<&[(String, Json)]> {
        if let Json::Object(members) = self { Some(members) } else { None }
    }

    /// Appends the value without white space, with numbers as they were written. `Display` gives the same.
    pub fn write(&self, out: &mut String) {
        self.write_with(out, &|text, out| out.push_str(text));
    }

    /// Like [`Json::write`], but calls `number` to write each number.
    pub fn write_with(&self, out: &mut String, number: &dyn Fn(&str, &mut String)) {
        match self {
            Json::Null => out.push_str("null"),
            Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(text) => number(text, out),
            Json::String(text) => write_string(text, out),
            Json::Array(items) => {
                out.push('[');
                for (at, item) in items.iter().enumerate() {
                    out.push_str(if at > 0 { "," } else { "" });
                    item.write_with(out, number);
                }
                out.push(']');
            }
            Json::Object(members) => {
                out.push('{');
                for (at, (key, value)) in members.iter().enumerate() {
                    out.push_str(if at > 0 { "," } else { "" });
                    write_string(key, out);
                    out.push(':');
                    value.write_with(out, number);
                }
                out.push('}');
            }
        }
    }

    /// Sorts the keys at every depth, in Java's string order.
    pub fn sort_keys(&mut self) {
        match self {
            Json::Array(items) => items.iter_mut().for_each(Json::sort_keys),
            Json::Object(members) => {
                members.sort_by(|a, b| java_order(&a.0, &b.0));
                members.iter_mut().for_each(|(_, value)| value.sort_keys());
            }
            _ => {}
        }
    }

    /// Converts the value for use with other libraries. Fails on a number that does not fit in an `f64`.
    pub fn to_serde(&self) -> Result<serde_json::Value, SchemaError> {
        match self {
            Json::Null => Ok(serde_json::Value::Null),
            Json::Bool(value) => Ok((*value).into()),
            Json::Number(text) => numbers::to_serde(text),
            Json::String(text) => Ok(text.as_str().into()),
            Json::Array(items) => {
                let mut values = Vec::with_capacity(items.len());
                for item in items {
                    values.push(item.to_serde()?);
                }
                Ok(values.into())
            }
            Json::Object(members) => {
                let mut values = serde_json::Map::new();
                for (key, value) in members {
                    values.insert(key.clone(), value.to_serde()?);
                }
                Ok(values.into())
            }
        }
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        self.write(&mut text);
        f.write_str(&text)
    }
}

/// Appends a string in quotes, escaped as Jackson does.
pub fn write_string(mut text: &str, out: &mut String) {
    out.reserve(text.len() + 2);
    out.push('"');
    loop {
        let (plain, rest) = text.split_at(plain_bytes(text.as_bytes()));
        out.push_str(plain);
        match rest.as_bytes().first() {
            None => return out.push('"'),
            Some(b'"') => out.push_str("\\\""),
            Some(b'\\') => out.push_str("\\\\"),
            Some(b'\n') => out.push_str("\\n"),
            Some(b'\r') => out.push_str("\\r"),
            Some(b'\t') => out.push_str("\\t"),
            Some(0x08) => out.push_str("\\b"),
            Some(0x0c) => out.push_str("\\f"),
            Some(control) => _ = write!(out, "\\u{control:04X}"),
        }
        text = &rest[1..];
    }
}

/// Compares strings as Java does, by UTF-16 code units.
pub fn java_order(a: &str, b: &str) -> Ordering {
    a.encode_utf16().cmp(b.encode_utf16())
}

/// How many bytes come before the first quote, backslash or control character.
fn plain_bytes(bytes: &[u8]) -> usize {
    let is_special = |byte: u8| (byte == b'"') | (byte == b'\\') | (byte < b' ');
    // There is no early exit inside a chunk, so that the compiler can test all its 16 bytes at once.
    let is_plain = |chunk: &&[u8; 16]| !chunk.iter().fold(false, |found, &byte| found | is_special(byte));
    let skipped = 16 * bytes.as_chunks::<16>().0.iter().take_while(is_plain).count();
    skipped + bytes[skipped..].iter().take_while(|&&byte| !is_special(byte)).count()
}
