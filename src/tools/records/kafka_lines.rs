//! The properties that control how Kafka's console producer reads lines and how its console consumer prints them. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use regex::Regex;

use super::layout::{FieldDecoder, LineLayout, PrintedColumn};
use super::record::OutgoingRecord;
use crate::error::ToolError;
use ottla_records::Header;

/// The prefixes of reader and formatter properties. An unknown property with such a prefix is an error. Scripts also
/// pass properties that are meant for a client or another tool, and Kafka tolerates those.
const READER_PREFIXES: [&str; 5] = ["parse.", "key.sep", "headers.", "null.", "ignore."];
const FORMATTER_PREFIXES: [&str; 7] = ["print.", "key.sep", "key.des", "value.des", "headers.", "null.", "line."];

/// The properties that enable columns, in the order in which the columns are printed.
const COLUMNS: [(&str, PrintedColumn); 8] = [
    ("print.timestamp", PrintedColumn::TypedTimestamp),
    ("print.partition", PrintedColumn::NamedPartition),
    ("print.offset", PrintedColumn::NamedOffset),
    ("print.delivery", PrintedColumn::Text("Delivery:NOT_PRESENT")),
    ("print.epoch", PrintedColumn::Text("Epoch:NOT_PRESENT")),
    ("print.headers", PrintedColumn::Headers { between: ":", if_none: "NO_HEADERS" }),
    ("print.key", PrintedColumn::Key),
    ("print.value", PrintedColumn::Value),
];

/// Reads a line as headers, a key and a value, of which the first two are optional.
pub struct KafkaLineReader {
    /// The delimiters that end the headers and the key; `None` if lines do not have that part.
    headers_delimiter: Option<String>,
    key_end: Option<String>,
    headers_separator: Regex,
    header_key_separator: String,
    null_marker: Option<String>,
    ignores_errors: bool,
}

/// Properties that are removed as they are read, so that unrecognized ones can be reported.
struct UnreadProperties(BTreeMap<String, String>);

impl KafkaLineReader {
    /// Creates a reader from its properties. An error names the invalid property. `warn` is called for each property
    /// that is not meant for a reader.
    pub fn new(properties: BTreeMap<String, String>, warn: fn(&str)) -> Result<KafkaLineReader, ToolError> {
        let mut unread = UnreadProperties(properties);
        let names = ["key.separator", "headers.delimiter", "headers.separator", "headers.key.separator", "null.marker"];
        let defaults = [Some("\t"), Some("\t"), Some(","), Some(":"), None];
        let marks: [_; 5] = std::array::from_fn(|at| unread.0.remove(names[at]).or(defaults[at].map(String::from)));
        for (one, other) in [(1, 2), (1, 3), (2, 3), (4, 0), (4, 2), (4, 1), (4, 3)] {
            if marks[one] == marks[other] {
                return Err(format!("{} and {} may not be equal", names[one], names[other]).into());
            }
        }
        let [key_end, headers_delimiter, headers_separator, header_key_separator, null_marker] = marks;
        let headers_separator = Regex::new(&headers_separator.unwrap_or_default());
        let reader = KafkaLineReader {
            headers_delimiter: headers_delimiter.filter(|_| take_bool_property(&mut unread.0, "parse.headers", false)),
            key_end: key_end.filter(|_| take_bool_property(&mut unread.0, "parse.key", false)),
            headers_separator: headers_separator.map_err(|_| "headers.separator is not a valid regular expression")?,
            header_key_separator: header_key_separator.unwrap_or_default(),
            null_marker,
            ignores_errors: take_bool_property(&mut unread.0, "ignore.error", false),
        };
        Ok(unread.finish(&READER_PREFIXES, "reader", warn).map(|()| reader)?)
    }

    pub(super) fn parse(&self, line: &str) -> Result<OutgoingRecord, String> {
        let (headers, rest) = self.front(line, self.headers_delimiter.as_deref(), "headers delimiter")?;
        let (key, value) = self.front(rest, self.key_end.as_deref(), "key separator")?;
        let headers = headers.filter(|headers| self.null_marker.as_deref() != Some(headers));
        Ok(OutgoingRecord {
            key: key.and_then(|key| self.nullable(key)),
            value: self.nullable(value),
            headers: headers.map_or(Ok(Vec::new()), |headers| self.headers(headers))?,
            ..OutgoingRecord::default()
        })
    }

    /// The part before `end`, and the rest.
    fn front<'a>(&self, text: &'a str, end: Option<&str>, name: &str) -> Result<(Option<&'a str>, &'a str), String> {
        match end.map(|end| text.split_once(end)) {
            Some(Some((front, rest))) => Ok((Some(front), rest)),
            Some(None) if !self.ignores_errors => Err(format!("No {name} found")),
            _ => Ok((None, text)),
        }
    }

    fn headers(&self, text: &str) -> Result<Vec<Header>, String> {
        let mut pairs: Vec<&str> = self.headers_separator.split(text).collect();
        // Java drops empty parts at the end.
        while !text.is_empty() && pairs.pop_if(|pair| pair.is_empty()).is_some() {}
        let header = |pair: &str| match self.front(pair, Some(&self.header_key_separator), "header key separator")? {
            (Some(key), value) => {
                let key = self.nullable(key).ok_or("a header key cannot be the null marker")?;
                Ok(Header { key, value: self.nullable(value) })
            }
            (None, key) => Ok(Header { key: key.to_owned().into(), value: None }),
        };
        pairs.into_iter().map(header).collect()
    }

    fn nullable(&self, text: &str) -> Option<Bytes> {
        (self.null_marker.as_deref() != Some(text)).then(|| text.to_owned().into())
    }
}

/// The layout of Kafka's default formatter. An error names the invalid property. `warn` is called for each property
/// that is not meant for a formatter.
pub fn kafka_layout(
    properties: BTreeMap<String, String>,
    is_terminal: bool,
    warn: fn(&str),
) -> Result<LineLayout, ToolError> {
    let mut unread = UnreadProperties(properties);
    let shown = COLUMNS.into_iter().filter(|(name, _)| take_bool_property(&mut unread.0, name, *name == "print.value"));
    let mut layout = LineLayout::new(shown.map(|(_, column)| column).collect(), is_terminal);
    layout.keeps_line_breaks = true;
    for (name, text) in [
        ("key.separator", &mut layout.separator),
        ("line.separator", &mut layout.line_end),
        ("headers.separator", &mut layout.headers_separator),
        ("null.literal", &mut layout.null),
    ] {
        if let Some(given) = unread.0.remove(name) {
            *text = given;
        }
    }
    for (name, decoder) in [
        ("key.deserializer", &mut layout.key_decoder),
        ("value.deserializer", &mut layout.value_decoder),
        ("headers.deserializer", &mut layout.header_decoder),
    ] {
        let Some(class) = unread.0.remove(name) else { continue };
        *decoder = FieldDecoder::from_class_name(class.trim()).ok_or_else(|| {
            format!(
                "{name}={class} is not supported: use Kafka's String, Long, Integer, Short, Double or Float \
                 deserializer"
            )
        })?;
    }
    Ok(unread.finish(&FORMATTER_PREFIXES, "formatter", warn).map(|()| layout)?)
}

/// Removes a boolean property and returns its value. As in Kafka, any value other than true is false.
pub fn take_bool_property(properties: &mut BTreeMap<String, String>, name: &str, default: bool) -> bool {
    properties.remove(name).map_or(default, |word| word.trim().eq_ignore_ascii_case("true"))
}

impl UnreadProperties {
    fn finish(self, own: &[&str], owner: &str, warn: fn(&str)) -> Result<(), String> {
        for name in self.0.into_keys() {
            if own.iter().any(|beginning| name.starts_with(beginning)) {
                return Err(format!("the {owner} property {name} is not supported"));
            }
            warn(&format!("the message {owner} has no property {name}, so the property has no effect"));
        }
        Ok(())
    }
}
