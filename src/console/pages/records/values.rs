//! Renders keys, values and headers: truncated to one line in a list, and in full on a record's page. Pure.
//!
//! Invariants: data that is not text is shown as hex. Invisible characters and those that change the text direction are
//! escaped. Other escape sequences in JSON are shown as the characters that they represent, except with the String
//! decoder.

use std::borrow::Cow;
use std::fmt::Write;

use maud::{Markup, html};
use regex::bytes::Regex;

use super::formats::PartFormat;
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{byte_size, printable};
use ottla_base::timestamps::timestamp_text;
use ottla_tools::records::json_text::{JsonFragmentKind, indent, indented, is_json, readable};

/// The maximum number of bytes that a page shows of text, and of binary data.
const TEXT_BYTES_MAX: usize = 1 << 20;
const HEX_BYTES_MAX: usize = 16 << 10;
/// Longer JSON is not syntax-highlighted, because highlighting needs an element for each token.
const HIGHLIGHT_BYTES_MAX: usize = 32 << 10;
/// The amount of context shown before a match that is far into a text.
const CONTEXT_BYTES: usize = 24;

/// Returns the bytes as text, unless they are more likely binary, such as a four-byte number.
pub(super) fn as_text(bytes: &[u8]) -> Option<&str> {
    let front = &bytes[..bytes.len().min(256)];
    let odd = front.iter().filter(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace()).count();
    str::from_utf8(bytes).ok().filter(|_| odd * 4 <= front.len() && !front.contains(&0))
}

/// Like `printable`, but keeps line feeds and tabs.
pub(in crate::pages) fn printable_lines(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for piece in text.split_inclusive(['\n', '\t']) {
        let (words, end) = piece.split_at(piece.trim_end_matches(['\n', '\t']).len());
        shown.extend([&*printable(words), end]);
    }
    shown
}

/// Formats a timestamp in UTC, such as `2026-02-05 19:14:42.000`. The script converts it if the URL requests local
/// time.
pub(super) fn clock(ms: WallMillis) -> Markup {
    if !(0..=253_402_300_799_999).contains(&ms) {
        return html! { span.muted { @if ms == -1 { "none" } @else { (ms) } } };
    }
    let exact = timestamp_text(ms);
    let (day, time) = exact.split_once('T').unwrap_or_default();
    html! {
        time.nowrap.clock datetime=(exact) {
            span.muted { (day) } " " (time.get(..8).unwrap_or(time)) span.muted { (format!(".{:03}", ms % 1000)) }
        }
    }
}

/// A one-line excerpt of about `bytes_max` bytes, from the start or from around the first match of `marker`.
pub(super) fn excerpt(bytes: &[u8], bytes_max: usize, marker: Option<&Regex>) -> Markup {
    excerpt_as(PartFormat::Auto, bytes, bytes_max, marker)
}

/// Like [`excerpt`], but for the output of a decoder.
pub(super) fn excerpt_as(format: PartFormat, bytes: &[u8], bytes_max: usize, marker: Option<&Regex>) -> Markup {
    let Some(text) = text_of(format, bytes).filter(|text| !text.is_empty()) else {
        let front = &bytes[..bytes.len().min(bytes_max / 3)];
        return html! {
            span.muted { @if bytes.is_empty() { "empty" } @else { "hex " } }
            (hex(front)) @if front.len() < bytes.len() { " …" }
        };
    };
    let text = &*text;
    let found = marker.and_then(|marker| marker.find(text.as_bytes())).filter(|found| !found.is_empty());
    let found =
        found.map_or(0..0, |found| text.floor_char_boundary(found.start())..text.ceil_char_boundary(found.end()));
    let start = if found.start > 2 * CONTEXT_BYTES { text.ceil_char_boundary(found.start - CONTEXT_BYTES) } else { 0 };
    let end = text.floor_char_boundary(found.start + bytes_max);
    let is_structured = text.starts_with(['{', '[']);
    let line = |piece: &str| match is_structured && piece.contains('\n') {
        true => printable(&piece.lines().map(str::trim_ascii).collect::<Vec<_>>().join(" ")).into_owned(),
        false => printable(piece).into_owned(),
    };
    html! {
        @if start > 0 { "…" }
        (line(&text[start..found.start]))
        @if !found.is_empty() { mark { (line(&text[found.start..found.end.min(end)])) } }
        (line(&text[found.end.min(end)..end]))
        @if end < text.len() { "…" }
    }
}

/// Returns a label for the type of a decoder's output, and as much of the output as fits on a page.
pub(super) fn whole(format: PartFormat, bytes: &[u8]) -> (&'static str, Markup) {
    let may_indent = format != PartFormat::String;
    let (kind, shown_bytes, shown) = match text_of(format, bytes).as_deref() {
        Some("") => return ("Empty", html! { p.muted { "Zero bytes (not null)." } }),
        Some(text) if may_indent && text.len() <= HIGHLIGHT_BYTES_MAX && is_json(text) => {
            ("JSON", bytes.len(), highlight(text))
        }
        Some(text) => match Some(text).filter(|text| may_indent && text.len() <= TEXT_BYTES_MAX).and_then(indented) {
            Some(json) => ("JSON", bytes.len(), html! { (printable_lines(&json)) }),
            None => {
                let front = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
                (
                    "Text",
                    if front.len() < text.len() { front.len() } else { bytes.len() },
                    html! { (printable_lines(front)) },
                )
            }
        },
        None => {
            let front = &bytes[..bytes.len().min(HEX_BYTES_MAX)];
            ("Binary", front.len(), html! { (hex_dump(front)) })
        }
    };
    let body = html! {
        pre.code.content.dump[kind == "Binary"] tabindex="0" { "\n" (shown) }
        @if shown_bytes < bytes.len() {
            p.muted { "Showing the first " (byte_size(shown_bytes as u64)) ". Download to get the full content." }
        }
    };
    (if format == PartFormat::Auto { kind } else { format.label() }, body)
}

fn text_of(format: PartFormat, bytes: &[u8]) -> Option<Cow<'_, str>> {
    let text = if format == PartFormat::Auto { as_text(bytes) } else { str::from_utf8(bytes).ok() }?;
    Some(if format == PartFormat::String { text.into() } else { readable(text) })
}

fn highlight(json: &str) -> Markup {
    let mut pieces = Vec::new();
    indent(json, |kind, piece| pieces.push((kind, piece)));
    html! {
        @for (kind, piece) in pieces {
            @match kind {
                JsonFragmentKind::Frame => (piece),
                JsonFragmentKind::Text => (printable(piece)),
                JsonFragmentKind::Name => span.json-name { (printable(piece)) },
                JsonFragmentKind::Literal => span.json-literal { (piece) },
            }
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}

fn hex_dump(bytes: &[u8]) -> String {
    let mut dump = String::new();
    for (line, bytes) in bytes.chunks(16).enumerate() {
        let letters: String =
            bytes.iter().map(|byte| if byte.is_ascii_graphic() { *byte as char } else { '.' }).collect();
        let _ = writeln!(dump, "{:04x}  {:47}  {letters}", line * 16, hex(bytes));
    }
    dump
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(bytes: &[u8], pattern: &str) -> String {
        excerpt(bytes, 30, Some(&Regex::new(pattern).unwrap())).into_string()
    }

    #[test]
    fn a_line_is_cut_escaped_and_shows_its_match() {
        assert_eq!(line("<b>\u{202e}a\n".as_bytes(), ""), r"&lt;b&gt;\u{202e}a\n");
        assert_eq!(line(b"[\r\n  1\n]", ""), "[ 1 ]");
        assert_eq!(line(&[0, 0, 0, 7], ""), r#"<span class="muted">hex </span>00 00 00 07"#);
        assert_eq!(line(br#"["M\u00fcller"]"#, "ü"), "[&quot;M<mark>ü</mark>ller&quot;]");
        let long = "é".repeat(100) + "needle" + &"é".repeat(100);
        assert_eq!(line(long.as_bytes(), "ne+dle"), format!("…{0}<mark>needle</mark>{0}…", "é".repeat(12)));
        assert_eq!(line(long.as_bytes(), "(?-u:\\xa9.*)"), format!("<mark>{}</mark>…", "é".repeat(15)));
    }

    #[test]
    fn a_whole_value_keeps_its_numbers_and_lines() {
        let (kind, json) = whole(PartFormat::Auto, br#"{"id":9223372036854775807}"#);
        assert!(kind == "JSON" && json.into_string().contains(">9223372036854775807<"));
        assert_eq!(printable_lines("a\tb\r\n\n\u{1b}c"), "a\tb\\r\n\n\\u{1b}c");
        let (kind, binary) = whole(PartFormat::Auto, &[0xff; 20_000]);
        assert!(kind == "Binary" && binary.into_string().contains("the first 16.0 KiB"));
    }
}
