//! The tokenizer for `.proto` text: reads words, strings and punctuation, and skips whitespace and comments.

use super::scalar::parse_integer;
use super::tree::{WORD_BYTES_MAX, is_word_byte};
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The cost in steps of a word or string, including the tree node that it becomes.
const TOKEN_STEPS: usize = 6;

pub(super) struct ProtoScanner<'a> {
    text: &'a str,
    at: usize,
    budget: &'a mut WorkBudget,
}

impl<'a> ProtoScanner<'a> {
    pub fn new(text: &'a str, budget: &'a mut WorkBudget) -> Result<Self, SchemaError> {
        budget.spend(text.len() / 16)?;
        Ok(ProtoScanner { text, at: 0, budget })
    }

    /// Returns the first byte of the next token. An unterminated comment is not skipped, so parsing fails on its `/`.
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            let rest = &self.text[self.at..];
            self.at += match rest.as_bytes() {
                [b' ' | b'\t'..=b'\r', ..] => 1,
                [b'/', b'/', ..] => rest.find(['\n', '\r']).unwrap_or(rest.len()),
                [b'/', b'*', ..] => match rest[2..].find("*/") {
                    Some(length) => length + 4,
                    None => return Some(b'/'),
                },
                other => return other.first().copied(),
            };
        }
    }

    /// Consumes this punctuation character if it comes next.
    pub fn take(&mut self, sign: u8) -> bool {
        let is_next = self.peek() == Some(sign);
        self.at += usize::from(is_next);
        is_next
    }

    pub fn expect(&mut self, sign: u8) -> Result<(), SchemaError> {
        if self.take(sign) { Ok(()) } else { Err(self.expected(&format!("'{}'", char::from(sign)))) }
    }

    /// Skips empty statements. At the end of a block, consumes the closing brace and returns false.
    pub fn has_statement(&mut self) -> bool {
        while self.take(b';') {}
        !self.take(b'}')
    }

    pub fn word(&mut self) -> Result<&'a str, SchemaError> {
        self.spend()?;
        self.peek();
        let rest = &self.text[self.at..];
        let length = rest.bytes().take_while(|byte| is_word_byte(*byte)).count();
        if length == 0 {
            return Err(self.expected("a word"));
        }
        self.check_length(length)?;
        self.at += length;
        Ok(&rest[..length])
    }

    /// Reads the name that begins with `first`. It may span several words, because formatters break long names at their
    /// dots.
    pub fn name_from(&mut self, first: &str) -> Result<String, SchemaError> {
        let mut name = first.to_owned();
        while name.ends_with('.') || self.peek() == Some(b'.') {
            name += self.word()?;
            self.check_length(name.len())?;
        }
        Ok(name)
    }

    pub fn name(&mut self) -> Result<String, SchemaError> {
        let first = self.word()?;
        self.name_from(first)
    }

    /// Reads a word that may be a number. The `+` of an exponent is dropped, because Java clients cannot parse it.
    pub fn literal(&mut self) -> Result<String, SchemaError> {
        let mut word = self.word()?.to_owned();
        if word == "-" && self.peek().is_some_and(is_word_byte) {
            word += self.word()?;
        }
        if word.ends_with(['e', 'E']) && self.take(b'+') {
            word += self.word()?;
        }
        self.check_length(word.len())?;
        Ok(word)
    }

    pub fn integer(&mut self) -> Result<i32, SchemaError> {
        let word = self.literal()?;
        let number = parse_integer(&word).and_then(|number| number.try_into().ok());
        number.ok_or_else(|| self.error(&format!("expected a 32-bit integer but found {word}")))
    }

    pub fn is_at_string(&mut self) -> bool {
        matches!(self.peek(), Some(b'"' | b'\''))
    }

    /// Reads one or more adjacent quoted strings, and concatenates them.
    pub fn string(&mut self) -> Result<Vec<u8>, SchemaError> {
        if !self.is_at_string() {
            return Err(self.expected("a string"));
        }
        let mut value = Vec::new();
        while self.is_at_string() {
            self.spend()?;
            let quote = self.text.as_bytes()[self.at];
            let rest = &self.text.as_bytes()[self.at + 1..];
            let mut length = 0;
            while *rest.get(length).ok_or_else(|| self.error("unterminated string"))? != quote {
                length += if rest[length] == b'\\' { 2 } else { 1 };
            }
            value.extend(unescape(&rest[..length]).ok_or_else(|| self.error("invalid escape sequence in string"))?);
            self.at += length + 2;
        }
        Ok(value)
    }

    /// A string that must be UTF-8.
    pub fn text(&mut self) -> Result<String, SchemaError> {
        String::from_utf8(self.string()?).map_err(|_| self.error("a string is not valid UTF-8"))
    }

    /// Charges the budget for a tree node that has no word of its own.
    pub fn spend(&mut self) -> Result<(), SchemaError> {
        self.budget.spend(TOKEN_STEPS)
    }

    pub fn expected(&mut self, what: &str) -> SchemaError {
        self.peek();
        let rest = &self.text[self.at..];
        self.error(&match rest.chars().next() {
            Some(_) if rest.starts_with("/*") => "unterminated comment".into(),
            Some(found) => format!("expected {what} but found {found:?}"),
            None => format!("expected {what} but found end of input"),
        })
    }

    pub fn error(&self, cause: &str) -> SchemaError {
        let before = &self.text[..self.at];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|letter| *letter != '\n').count() + 1;
        SchemaError(format!("syntax error at line {line}, column {column}: {cause}"))
    }

    fn check_length(&self, length: usize) -> Result<(), SchemaError> {
        if length > WORD_BYTES_MAX {
            return Err(self.error(&format!("a name is longer than {WORD_BYTES_MAX} bytes")));
        }
        Ok(())
    }
}

/// Decodes a string with C-style escapes into bytes.
pub(super) fn unescape(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut value = Vec::with_capacity(rest.len());
    while let Some(&byte) = rest.split_off_first() {
        if byte != b'\\' {
            value.push(byte);
        } else if matches!(rest.first()?, b'0'..=b'7') {
            value.push(digits(&mut rest, 8, 3)? as u8);
        } else {
            match *rest.split_off_first()? {
                b'x' | b'X' => value.push(digits(&mut rest, 16, 2)? as u8),
                letter @ (b'u' | b'U') => match code_point(&mut rest, if letter == b'u' { 4 } else { 8 }) {
                    Some(point) => value.extend(point.encode_utf8(&mut [0; 4]).bytes()),
                    None => value.push(letter),
                },
                letter => {
                    value.push(b"abtnvfr".iter().position(|one| *one == letter).map_or(letter, |at| 7 + at as u8))
                }
            }
        }
    }
    Some(value)
}

/// Reads the hex digits of a Unicode escape. Consumes nothing unless they form a valid character or a surrogate pair.
fn code_point(rest: &mut &[u8], count: usize) -> Option<char> {
    let mut after = *rest;
    let mut point = digits(&mut after, 16, count).filter(|_| rest.len() - after.len() == count)?;
    if (0xd800..0xdc00).contains(&point) {
        after = after.strip_prefix(b"\\u")?;
        let low = digits(&mut after, 16, 4).filter(|low| (0xdc00..0xe000).contains(low))?;
        point = 0x10000 + ((point - 0xd800) << 10) + (low - 0xdc00);
    }
    char::from_u32(point).inspect(|_| *rest = after)
}

fn digits(rest: &mut &[u8], radix: u32, most: usize) -> Option<u32> {
    let count = rest.iter().take(most).take_while(|byte| char::from(**byte).is_digit(radix)).count();
    u32::from_str_radix(str::from_utf8(rest.split_off(..count)?).ok()?, radix).ok()
}
