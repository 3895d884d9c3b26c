//! Indents and searches JSON text token by token. Pure.
//!
//! Invariants: no token is changed, so numbers are never rounded, and keys keep their order and their duplicates. Stack
//! usage does not depend on how deeply the text is nested.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use ottla_base::phrases::is_unsafe_char;

/// A line feed and the indentation of the deepest level. Anything nested deeper stays on one line.
const INDENT: &str = "\n                                                                ";
const DEPTH_MAX: usize = INDENT.len() / 2;
const INDENTED_BYTES_MAX: usize = 4 << 20;

/// The kind of a piece of indented JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonFragmentKind {
    Name,
    Text,
    /// A number, `true`, `false` or `null`.
    Literal,
    /// Brackets, commas and white space.
    Frame,
}

/// A tokenizer that accepts any text. The tokens are meaningful only if the text is JSON.
#[derive(Clone)]
struct JsonTokens<'a> {
    rest: &'a str,
}

/// True for a valid JSON object or array.
pub fn is_json(text: &str) -> bool {
    text.trim_ascii_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// The indented text. `None` unless the text [`is_json`], or if the result would be too large.
pub fn indented(text: &str) -> Option<String> {
    let mut whole = is_json(text).then(String::new)?;
    indent(text, |_, piece| whole.push_str(if whole.len() > INDENTED_BYTES_MAX { "" } else { piece }));
    (whole.len() <= INDENTED_BYTES_MAX).then_some(whole)
}

/// Indents a text that [`is_json`], passing each piece to `put`.
pub fn indent<'a>(text: &'a str, mut put: impl FnMut(JsonFragmentKind, &'a str)) {
    let mut tokens = JsonTokens { rest: text }.peekable();
    let mut depth = 0usize;
    let mut before = "";
    while let Some(token) = tokens.next() {
        let has_opened = matches!(before, "{" | "[");
        let closes = matches!(token, "}" | "]");
        if (has_opened != closes || before == ",") && depth <= DEPTH_MAX {
            put(JsonFragmentKind::Frame, &INDENT[..=2 * depth.saturating_sub(usize::from(closes))]);
        }
        match token {
            ":" => put(JsonFragmentKind::Frame, ": "),
            "{" | "[" | "}" | "]" | "," => put(JsonFragmentKind::Frame, token),
            _ if tokens.peek() == Some(&":") => put(JsonFragmentKind::Name, token),
            _ if token.starts_with('"') => put(JsonFragmentKind::Text, token),
            _ => put(JsonFragmentKind::Literal, token),
        }
        depth = (depth + usize::from(matches!(token, "{" | "["))).saturating_sub(usize::from(closes));
        before = token;
    }
}

/// True if the text [`is_json`] and `is_hit` returns true for the text of a value at `path`. With duplicate keys, there
/// are several such values.
pub fn any_at(text: &str, path: &[String], is_hit: &dyn Fn(&str) -> bool) -> bool {
    JsonTokens { rest: text }.value_has(path, is_hit) && is_json(text)
}

/// The value inside `{"long": 7}` or `{"shop.Card": {…}}`, which is how the branch of an Avro union is named.
pub fn union_branch(json: &str) -> Option<&str> {
    let mut tokens = JsonTokens { rest: json };
    let name = (tokens.next()? == "{").then(|| tokens.next())??;
    let value = (is_branch_name(&unquoted(name)) && tokens.next()? == ":").then(|| tokens.value())?;
    (tokens.next()? == "}").then_some(value)
}

/// True for a union branch name. Only a type with a namespace can be distinguished from a field name in plain JSON.
fn is_branch_name(name: &str) -> bool {
    ["int", "long", "float", "double", "string", "bytes"].contains(&name)
        || name.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(|c: char| c.is_ascii_uppercase()))
}

/// The names and values of a valid JSON object, in their order. Any other JSON value has none.
pub fn members(json: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    let mut tokens = JsonTokens { rest: json.trim_ascii_start().strip_prefix('{').unwrap_or_default() };
    std::iter::from_fn(move || {
        let name = tokens.find(|token| token.starts_with('"'))?;
        tokens.next()?;
        Some((unquoted(name), tokens.value()))
    })
}

/// The tokens of a text that [`is_json`], which together are the text without its white space.
pub(super) fn tokens(text: &str) -> impl Iterator<Item = &str> {
    JsonTokens { rest: text }
}

/// The content of a JSON string; any other value is returned unchanged.
pub fn unquoted(value: &str) -> Cow<'_, str> {
    match value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) if inner.contains('\\') => serde_json::from_str(value).map_or(Cow::Borrowed(inner), Cow::Owned),
        inner => Cow::Borrowed(inner.unwrap_or(value)),
    }
}

/// JSON with `\u00fc` written as `ü` and `\/` as `/`, which is still the same JSON. The escapes of quotes, backslashes
/// and invisible characters stay. Any other text is returned unchanged.
pub fn readable(text: &str) -> Cow<'_, str> {
    let has_escapes = may_have_escapes(text) && (text.contains("\\u") || text.contains("\\/"));
    if !has_escapes || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return text.into();
    }
    replace_escapes(text, |c| !is_unsafe_char(c) && c != '"' && c != '\\').into()
}

/// True if `is_hit` returns true for the bytes, for their [`readable`] form, or for the text with all escapes resolved.
pub(super) fn any_variant_matches(bytes: &[u8], is_hit: impl Fn(&[u8]) -> bool) -> bool {
    let escaped = || Some(bytes).filter(|bytes| bytes.contains(&b'\\')).and_then(|bytes| str::from_utf8(bytes).ok());
    is_hit(bytes)
        || escaped()
            .filter(|text| may_have_escapes(text))
            .is_some_and(|text| is_hit(replace_escapes(text, |_| true).as_bytes()) || is_hit(readable(text).as_bytes()))
}

fn may_have_escapes(text: &str) -> bool {
    text.trim_ascii_start().starts_with(['{', '[', '"'])
}

fn replace_escapes(mut rest: &str, is_replaced: impl Fn(char) -> bool) -> String {
    let mut text = String::with_capacity(rest.len());
    while let Some(at) = rest.find('\\') {
        text.push_str(&rest[..at]);
        let escape = leading_escape(&rest[at..]);
        let end = at + escape.map_or(1, |(_, length)| length);
        match escape {
            Some((c, _)) if is_replaced(c) => text.push(c),
            _ => text.push_str(&rest[at..end]),
        }
        rest = &rest[end..];
    }
    text + rest
}

/// The character and the length of the escape that begins `text`. Half a surrogate pair has none.
fn leading_escape(text: &str) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix("\\u").filter(|digits| !digits.starts_with('+'))?;
        u16::from_str_radix(digits, 16).ok()
    };
    let c = match text.as_bytes().get(1)? {
        b'u' => {
            let c = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?.ok()?;
            return Some((c, 6 * c.len_utf16()));
        }
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        sign @ (b'"' | b'\\' | b'/') => char::from(*sign),
        _ => return None,
    };
    Some((c, 2))
}

impl<'a> JsonTokens<'a> {
    /// Searches the next value, and skips over it unless it contains a match.
    fn value_has(&mut self, path: &[String], is_hit: &dyn Fn(&str) -> bool) -> bool {
        let Some((wanted, below)) = path.split_first() else { return is_hit(self.value()) };
        if let Some(inner) = union_branch(self.rest).filter(|inner| union_branch(inner).is_none())
            && self.clone().nth(1).is_some_and(|name| unquoted(name) != wanted.as_str())
            && (JsonTokens { rest: inner }).value_has(path, is_hit)
        {
            return true;
        }
        let Some(opening @ ("{" | "[")) = self.next() else { return false };
        if matches!(self.clone().next(), Some("}" | "]")) {
            self.next();
            return false;
        }
        for index in 0usize.. {
            let is_wanted = match opening {
                "{" => self.next().zip(self.next()).is_some_and(|(name, _)| unquoted(name) == wanted.as_str()),
                _ => wanted.parse() == Ok(index),
            };
            if !is_wanted {
                self.value();
            } else if self.value_has(below, is_hit) {
                return true;
            }
            if self.next() != Some(",") {
                break;
            }
        }
        false
    }

    /// Consumes the next value, and returns its text.
    fn value(&mut self) -> &'a str {
        let whole = self.rest;
        let mut depth = 0isize;
        for token in self.by_ref() {
            depth += isize::from(matches!(token, "{" | "[")) - isize::from(matches!(token, "}" | "]"));
            if depth <= 0 {
                break;
            }
        }
        whole[..whole.len() - self.rest.len()].trim_ascii_start()
    }
}

impl<'a> Iterator for JsonTokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let rest = self.rest.trim_ascii_start();
        let is_sign = |byte: u8| matches!(byte, b'{' | b'}' | b'[' | b']' | b':' | b',');
        let mut is_escaped = true;
        let length = match *rest.as_bytes().first()? {
            b'"' => rest
                .bytes()
                .position(|byte| {
                    let was_escaped = is_escaped;
                    is_escaped = !was_escaped && byte == b'\\';
                    !was_escaped && byte == b'"'
                })
                .map(|closing| closing + 1),
            byte if is_sign(byte) => Some(1),
            _ => rest.bytes().position(|byte| is_sign(byte) || byte.is_ascii_whitespace()),
        };
        let token;
        (token, self.rest) = rest.split_at(length.unwrap_or(rest.len()));
        Some(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_changes_no_token() {
        let text = r#" {"z":9223372036854775807,"z":[1.10,1e999, {} ,[]],"a\"é\\":{"b":"}, \\","c":null}} "#;
        let expected = r#"{
  "z": 9223372036854775807,
  "z": [
    1.10,
    1e999,
    {},
    []
  ],
  "a\"é\\": {
    "b": "}, \\",
    "c": null
  }
}"#;
        assert_eq!(indented(text).as_deref(), Some(expected));
        assert_eq!(["7", "{", "[1,]", "{} {}", "{'a':1}", ""].map(indented), [const { None }; 6]);
    }

    #[test]
    fn only_needless_escapes_are_replaced() {
        assert_eq!(readable(r#"{"M\u00FCller":"\ud83d\ude00 a\/b"}"#), r#"{"Müller":"😀 a/b"}"#);
        for kept in [r#"["\\u00fc \u0022 \u005c \u202e \u000a \n \ud83d"]"#, r"[INFO] \u00fc", r"C:\u00fc"] {
            assert_eq!(readable(kept), kept);
        }
    }

    #[test]
    fn depth_and_size_are_bounded() {
        let deep = "[".repeat(200_000) + &"]".repeat(200_000);
        let shown = indented(&deep).unwrap();
        assert_eq!((shown.lines().count(), shown.replace([' ', '\n'], "")), (2 * DEPTH_MAX + 1, deep.clone()));
        assert!(!any_at(&deep, &["1".into()], &|_| true));
        let wide = "[".repeat(30) + &"1,".repeat(100_000) + "1" + &"]".repeat(30);
        assert_eq!(indented(&wide), None);
    }

    #[test]
    fn a_pointer_finds_every_value_at_its_place() {
        let text = r#"{"e":{},"a":{"x":1},"a":[],"a":7,"\u0061":{"b":[5, {"c": "d"}],"x":2}}"#;
        let has = |path: &str, value: &str| {
            any_at(text, &path.split('/').map(String::from).collect::<Vec<_>>(), &|found| found == value)
        };
        assert!(has("a/x", "1") && has("a/x", "2") && has("a/b/0", "5") && has("a/b/1", r#"{"c": "d"}"#));
        assert!(has("a/b/1/c", "\"d\"") && has("e", "{}") && has("a", "7"));
        assert!(!has("x", "1") && !has("a/b/2", "5") && !has("e/a", "7"));
        assert!(!any_at(r#"{"a":1"#, &["a".into()], &|_| true));
    }
}
