//! Formats a record as one CSV row (RFC 4180) for spreadsheets. Pure.
//!
//! Invariants: no cell starts like a formula, even if the spreadsheet splits the file at semicolons or tabs, as it does
//! in many locales. It then ignores the quotes, so one of its cells can start inside one of ours. Numbers are written
//! unchanged.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::io::Write;

use super::filter::field_path;
use super::json_text::{any_at, is_json, readable, tokens, union_branch, unquoted};
use super::record::StoredRecordRef;
use ottla_base::phrases::{byte_size, is_unsafe_char};
use ottla_base::timestamps::timestamp_text;

/// An Excel cell holds 32,767 UTF-16 units, and longer text overflows into other cells.
const CELL_UNITS_MAX: usize = 32_000;
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
const FOREIGN_SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];

/// The columns of a file: topic, partition, offset, timestamp, key, the chosen fields, value and headers.
pub struct CsvLayout {
    /// The name and the path of each field.
    fields: Vec<(String, Vec<String>)>,
    is_terminal: bool,
}

impl CsvLayout {
    /// `fields` are names such as `customer.id`, or JSON pointers.
    pub fn new(fields: &[&str], is_terminal: bool) -> CsvLayout {
        let fields = fields.iter().filter_map(|name| Some(((*name).to_owned(), field_path(name)?))).collect();
        CsvLayout { fields, is_terminal }
    }

    /// The first row. Without a byte order mark, Excel would not read the file as UTF-8.
    pub fn header(&self) -> Vec<u8> {
        let mut out = Vec::from(if self.is_terminal { "" } else { "\u{feff}" });
        out.extend_from_slice(b"topic,partition,offset,timestamp,key,");
        for (name, _) in &self.fields {
            self.write_cell(&mut out, name);
            out.push(b',');
        }
        out.extend_from_slice(b"value,headers\r\n");
        out
    }

    /// Appends the row for a record whose key and value are already decoded. Null is an empty cell without quotes.
    pub fn write(&self, out: &mut Vec<u8>, record: &StoredRecordRef<'_>) {
        self.write_cell(out, record.topic);
        let time = if record.timestamp_ms < 0 { String::new() } else { timestamp_text(record.timestamp_ms) };
        _ = write!(out, ",{},{},{time}", record.partition, record.offset);
        let json = record.value.and_then(|value| str::from_utf8(value).ok()).unwrap_or_default();
        let fields = self.fields.iter().map(|(_, path)| field_text(json, path).map(Cow::Owned));
        let headers = record.headers.iter().map(|header| {
            format!("{}={}", cell_text(&header.key), header.value.as_deref().map(cell_text).unwrap_or_default())
        });
        let headers = (!record.headers.is_empty()).then(|| Cow::Owned(Vec::from_iter(headers).join(",")));
        let cells = [record.key.map(cell_text)].into_iter().chain(fields).chain([record.value.map(cell_text), headers]);
        for cell in cells {
            out.push(b',');
            if let Some(text) = cell {
                self.write_cell(out, &text);
            }
        }
        out.extend_from_slice(b"\r\n");
    }

    fn write_cell(&self, out: &mut Vec<u8>, text: &str) {
        if is_number(text) {
            return out.extend_from_slice(text.as_bytes());
        }
        let mut cell = String::new();
        let mut units = 0;
        // The position where a spreadsheet may have started a cell, as long as only characters that it may drop have
        // followed.
        let mut cell_start = Some(0);
        for c in text.chars() {
            if units >= CELL_UNITS_MAX {
                cell += &format!("… (truncated, {} in total)", byte_size(text.len() as u64));
                break;
            }
            let is_formula = FORMULA_STARTS.contains(&c) || cell.is_empty() && matches!(c, '\t' | '\r' | '\n');
            if let Some(at) = cell_start.take_if(|_| is_formula) {
                cell.insert(at, '\'');
                units += 1;
            }
            if is_unsafe_char(c) && (self.is_terminal || !FOREIGN_SEPARATORS.contains(&c)) {
                cell.extend(c.escape_default());
                units += c.escape_default().len();
            } else {
                cell.push(c);
                units += c.len_utf16();
            }
            if FOREIGN_SEPARATORS.contains(&c) {
                cell_start = Some(cell.len());
            } else if !c.is_whitespace() && c != '"' {
                cell_start = None;
            }
        }
        _ = write!(out, "\"{}\"", cell.replace('"', "\"\""));
    }
}

/// The text of a cell: plain text unchanged, JSON on one line without needless escapes, and binary data in hexadecimal.
fn cell_text(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) if text.contains('\n') && is_json(text) => {
            readable(&String::from_iter(tokens(text))).into_owned().into()
        }
        Ok(text) if !text.contains('\0') => readable(text),
        _ => {
            let digits = bytes.iter().take(CELL_UNITS_MAX).map(|byte| format!("{byte:02x}"));
            format!("0x{}", String::from_iter(digits)).into()
        }
    }
}

/// The first value at `path`; `None` if it is missing or null.
fn field_text(json: &str, path: &[String]) -> Option<String> {
    let first = OnceCell::new();
    let keep = |value: &str| {
        let value = union_branch(value).filter(|inner| !inner.starts_with(['{', '['])).unwrap_or(value);
        first.set((value != "null").then(|| cell_text(unquoted(value).as_bytes()).into_owned())).is_ok()
    };
    any_at(json, path, &keep).then(|| first.into_inner()).flatten().flatten()
}

/// True for a number in JSON syntax.
fn is_number(text: &str) -> bool {
    text.len() <= CELL_UNITS_MAX
        && text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && text.ends_with(|last: char| last.is_ascii_digit())
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use ottla_records::Header;

    fn cell(text: &str) -> String {
        let mut out = Vec::new();
        CsvLayout::new(&[], false).write_cell(&mut out, text);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn formulas_become_text_and_numbers_stay() {
        for (text, expected) in [
            ("-12.50", "-12.50"),
            ("-1e-3", "-1e-3"),
            ("-1+1", r#""'-1+1""#),
            ("+49 30", r#""'+49 30""#),
            (" \u{a0}=A1", "\"' \u{a0}=A1\""),
            ("\tx", "\"'\tx\""),
            ("a;=A1\n@B", "\"a;'=A1\n'@B\""),
            (r#"a;"=A1""#, r#""a;'""=A1""""#),
            ("a-b, c=d", r#""a-b, c=d""#),
            ("\u{200b}=A1", r#""\u{200b}=A1""#),
        ] {
            assert_eq!(cell(text), expected, "{text:?}");
        }
        assert!(cell(&"😀".repeat(20_000)).ends_with("😀… (truncated, 78.1 KiB in total)\""));
    }

    #[test]
    fn a_row_has_its_fields_and_keeps_the_value() {
        let layout = CsvLayout::new(&["n", "/who/0", "=x"], false);
        let headers = [Header { key: "h".into(), value: Some("1".into()) }];
        let value = Some(&br#"{"n":-1.10,"who":["M\u00fcller"]}"#[..]);
        let mut out = layout.header();
        layout.write(
            &mut out,
            &StoredRecordRef { topic: "t", key: Some(b"\xff"), value, headers: &headers, ..Default::default() },
        );
        let header = "\u{feff}topic,partition,offset,timestamp,key,\"n\",\"/who/0\",\"'=x\",value,headers";
        let row = r#""t",0,0,1970-01-01T00:00:00Z,"0xff",-1.10,"Müller",,"{""n"":-1.10,""who"":[""Müller""]}","h=1""#;
        assert_eq!(String::from_utf8(out).unwrap(), format!("{header}\r\n{row}\r\n"));
    }

    proptest! {
        #[test]
        fn no_separator_reveals_a_formula(text in "[-=+@;\t\r\n\" a1]{0,12}") {
            let cell = cell(&text);
            for piece in cell.split(FOREIGN_SEPARATORS).filter(|_| !is_number(&cell)) {
                prop_assert!(!piece.trim_start_matches([' ', '"']).starts_with(FORMULA_STARTS), "{:?}", cell);
            }
        }
    }
}
