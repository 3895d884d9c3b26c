//! The JSON parser.
//!
//! Invariants: the position is always on a character boundary, and parsing takes at most `n log n` time.

use std::mem;

use super::{Json, plain_bytes};
use crate::terms::SchemaError;

pub(super) fn read(text: &str, has_comments: bool) -> Result<Json, SchemaError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut reader = JsonReader { text, has_comments, ..JsonReader::default() };
    let value = reader.value(0)?;
    match reader.next_token()? {
        None => Ok(value),
        Some(_) => Err(reader.expected("end of input")),
    }
}

#[derive(Default)]
struct JsonReader<'a> {
    text: &'a str,
    at: usize,
    has_comments: bool,
    values: usize,
    /// The elements of the arrays and objects that are still open. When one closes, it is allocated with exactly the
    /// capacity that it needs.
    items: Vec<Json>,
    members: Vec<(String, Json)>,
}

impl JsonReader<'_> {
    fn value(&mut self, depth: usize) -> Result<Json, SchemaError> {
        self.values += 1;
        match self.next_token()? {
            _ if self.values > Json::VALUES_MAX => Err(self.limit_error(Json::VALUES_MAX, "values")),
            Some(b'[' | b'{') if depth == Json::DEPTH_MAX => {
                Err(self.limit_error(Json::DEPTH_MAX, "levels of nested arrays and objects"))
            }
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.take("null") => Ok(Json::Null),
            _ if self.take("true") => Ok(Json::Bool(true)),
            _ if self.take("false") => Ok(Json::Bool(false)),
            _ => Err(self.expected("a value")),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json, SchemaError> {
        let start = self.items.len();
        self.at += 1;
        while self.has_more(self.items.len() == start, b']')? {
            let item = self.value(depth)?;
            self.items.push(item);
        }
        Ok(Json::Array(self.items.drain(start..).collect()))
    }

    fn object(&mut self, depth: usize) -> Result<Json, SchemaError> {
        let start = self.members.len();
        self.at += 1;
        while self.has_more(self.members.len() == start, b'}')? {
            let member = (self.key()?, self.value(depth)?);
            self.members.push(member);
        }
        Ok(Json::Object(without_duplicate_keys(self.members.drain(start..).collect())))
    }

    /// Consumes the comma before an item, or the closing bracket. Returns true if an item follows.
    fn has_more(&mut self, is_first: bool, closing: u8) -> Result<bool, SchemaError> {
        if self.next_token()? == Some(closing) {
            self.at += 1;
            return Ok(false);
        }
        if is_first || self.take(",") {
            return Ok(true);
        }
        Err(self.expected(&format!("',' or '{}'", closing as char)))
    }

    fn key(&mut self) -> Result<String, SchemaError> {
        if self.next_token()? != Some(b'"') {
            return Err(self.expected("a key in double quotes"));
        }
        let key = self.string()?;
        self.next_token()?;
        if self.take(":") { Ok(key) } else { Err(self.expected("':'")) }
    }

    fn string(&mut self) -> Result<String, SchemaError> {
        self.at += 1;
        let mut string = self.plain().to_owned();
        while !self.take("\"") {
            if !self.take("\\") {
                return Err(self.expected("a closing quote (control characters must be escaped)"));
            }
            string.push(self.escaped()?);
            string.push_str(self.plain());
        }
        Ok(string)
    }

    /// Consumes the part of a string that needs no unescaping.
    fn plain(&mut self) -> &str {
        let start = self.at;
        self.at += plain_bytes(self.rest());
        &self.text[start..self.at]
    }

    /// Consumes the escape sequence after a backslash.
    fn escaped(&mut self) -> Result<char, SchemaError> {
        let meant = match self.rest().first() {
            Some(&byte @ (b'"' | b'\\' | b'/')) => byte as char,
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            _ => return self.code_point(),
        };
        self.at += 1;
        Ok(meant)
    }

    fn code_point(&mut self) -> Result<char, SchemaError> {
        let mut code = code_unit(self.rest()).ok_or_else(|| self.expected("an escape such as \\n or \\u00E9"))?;
        self.at += 5;
        if (0xd800..0xdc00).contains(&code)
            && let Some(low @ 0xdc00..0xe000) = self.rest().strip_prefix(b"\\").and_then(code_unit)
        {
            self.at += 6;
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        Ok(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn number(&mut self) -> Result<Json, SchemaError> {
        let start = self.at;
        self.take("-");
        if !self.take("0") {
            self.digits()?;
        }
        if self.take(".") {
            self.digits()?;
        }
        if self.take("e") || self.take("E") {
            _ = self.take("+") || self.take("-");
            self.digits()?;
        }
        if self.at - start > Json::NUMBER_BYTES_MAX {
            return Err(self.limit_error(Json::NUMBER_BYTES_MAX, "characters in a number"));
        }
        Ok(Json::Number(self.text[start..self.at].to_owned()))
    }

    fn digits(&mut self) -> Result<(), SchemaError> {
        let count = self.rest().iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count == 0 { Err(self.expected("a digit")) } else { Ok(()) }
    }

    /// Skips whitespace and comments, and returns the next byte.
    fn next_token(&mut self) -> Result<Option<u8>, SchemaError> {
        loop {
            match self.rest() {
                [b' ' | b'\n' | b'\r' | b'\t', ..] => self.at += 1,
                [b'/', b'/', ..] if self.has_comments => {
                    self.at += self.rest().iter().take_while(|byte| !matches!(byte, b'\n' | b'\r')).count();
                }
                [b'/', b'*', ..] if self.has_comments => {
                    let length = self.text[self.at + 2..].find("*/");
                    self.at += 4 + length.ok_or_else(|| self.error("unterminated comment"))?;
                }
                rest => return Ok(rest.first().copied()),
            }
        }
    }

    fn rest(&self) -> &[u8] {
        &self.text.as_bytes()[self.at..]
    }

    /// Consumes `word` if it comes next.
    #[inline]
    fn take(&mut self, word: &str) -> bool {
        let is_next = self.rest().starts_with(word.as_bytes());
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    fn expected(&self, what: &str) -> SchemaError {
        match self.text[self.at..].chars().next() {
            Some(found) => self.error(&format!("expected {what}, found {found:?}")),
            None => self.error(&format!("expected {what}, found end of input")),
        }
    }

    fn limit_error(&self, limit: usize, what: &str) -> SchemaError {
        self.error(&format!("there are more than {limit} {what}"))
    }

    fn error(&self, cause: &str) -> SchemaError {
        let before = &self.text[..self.at];
        let line = 1 + before.matches('\n').count();
        let column = 1 + before.chars().rev().take_while(|&one| one != '\n').count();
        SchemaError(format!("invalid JSON at line {line}, column {column}: {cause}"))
    }
}

/// The value of a `u` and four hexadecimal digits.
fn code_unit(bytes: &[u8]) -> Option<u32> {
    let digits = bytes.strip_prefix(b"u")?.get(..4)?;
    digits.iter().try_fold(0, |code, &digit| Some(code * 16 + (digit as char).to_digit(16)?))
}

fn without_duplicate_keys(mut members: Vec<(String, Json)>) -> Vec<(String, Json)> {
    let is_new = |at: usize| members[..at].iter().all(|(key, _)| *key != members[at].0);
    if members.len() <= 16 && (1..members.len()).all(is_new) {
        return members;
    }
    let mut places: Vec<usize> = (0..members.len()).collect();
    places.sort_by_key(|&at| &members[at].0);
    let mut is_kept = vec![true; members.len()];
    // Iterate backwards, so that a key's last value moves through all its occurrences to the first one.
    for pair in places.windows(2).rev() {
        if members[pair[0]].0 == members[pair[1]].0 {
            members[pair[0]].1 = mem::replace(&mut members[pair[1]].1, Json::Null);
            is_kept[pair[1]] = false;
        }
    }
    let mut is_kept = is_kept.into_iter();
    members.retain(|_| is_kept.next() == Some(true));
    members
}
