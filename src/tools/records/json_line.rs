//! Writes and parses a record as one line of JSON. Pure.
//!
//! ```text
//! {"topic":"t","partition":0,"offset":7,"timestamp":1,"key":null,"value":"text","headers":[{"key":"a","value":"b"}]}
//! ```
//!
//! Bytes that are not UTF-8 are written to `key_base64` or `value_base64` instead, also in headers. In the line of a
//! deserialized record, a key or value is nested JSON, followed by `_schema_id` and `_message`, or by `_error`.
//!
//! Invariants: parsing a written line gives back the same record. No number in a key or value is converted to a float.
//! A written line contains no terminal control characters.

use std::io::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::de::IgnoredAny;

use super::decoding::{DecodedField, RecordView};
use super::filter::KeyOrValue;
use super::json_text::{is_json, tokens};
use super::record::{OutgoingRecord, StoredRecordRef};
use crate::quantities::parse_time;
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{is_unsafe_char, printable};
use ottla_records::{Header, NO_TIMESTAMP};
use ottla_schemas::SchemaRef;

const RECORD_FIELDS: [&str; 15] = [
    "topic",
    "partition",
    "offset",
    "timestamp",
    "key",
    "key_base64",
    "value",
    "value_base64",
    "headers",
    "key_schema_id",
    "key_message",
    "key_error",
    "value_schema_id",
    "value_message",
    "value_error",
];
/// An error message lists only the fields that users write by hand.
const LISTED_FIELDS: usize = 9;
const HEADER_FIELDS: [&str; 4] = ["key", "key_base64", "value", "value_base64"];
/// The maximum length of a field name that an error message quotes.
const QUOTED_CHARS_MAX: usize = 60;

/// What a line says about its key or its value, other than the bytes.
#[derive(Default)]
pub(super) struct PartEncodingHint {
    /// The part was a JSON string, and its quotes have been removed.
    pub is_string: bool,
    /// The part was Base64 or could not be deserialized, so it is already in its final form.
    pub is_binary: bool,
    pub schema: Option<SchemaRef>,
    pub message: Option<String>,
}

/// Appends the line of a record, with its line feed.
pub fn write_json_line(out: &mut Vec<u8>, record: &StoredRecordRef<'_>) {
    write_viewed_line(out, record, None);
}

/// Appends the line of `record`, which must be the current record of `view`.
pub(super) fn write_viewed_line(out: &mut Vec<u8>, record: &StoredRecordRef<'_>, view: Option<&RecordView>) {
    write_decoded_line(out, record, |part| view?.field(record, part));
}

/// As [`write_json_line`], with the key and the value that `decoded` returns instead of the stored ones.
pub fn write_decoded_line<'a>(
    out: &mut Vec<u8>,
    record: &StoredRecordRef<'_>,
    decoded: impl Fn(KeyOrValue) -> Option<DecodedField<'a>>,
) {
    let StoredRecordRef { partition, offset, timestamp_ms, .. } = record;
    out.extend_from_slice(b"{\"topic\":");
    write_string(out, record.topic);
    _ = write!(out, ",\"partition\":{partition},\"offset\":{offset},\"timestamp\":{timestamp_ms}");
    for (part, opening) in KeyOrValue::BOTH.into_iter().zip([&b",\"key"[..], b",\"value"]) {
        match decoded(part) {
            Some(field) => write_decoded(out, opening, field),
            None => write_field(out, opening, record.part(part)),
        }
    }
    out.extend_from_slice(b",\"headers\":[");
    for (place, header) in record.headers.iter().enumerate() {
        write_field(out, if place == 0 { b"{\"key" } else { b",{\"key" }, Some(&header.key));
        write_field(out, b",\"value", header.value.as_deref());
        out.push(b'}');
    }
    out.extend_from_slice(b"]}\n");
}

/// Parses a line into a record. The line may be written by hand: only the value is required, a key or value that is not
/// a string is taken as its exact text, the headers may be an object, and the timestamp may be an RFC 3339 time. Topic
/// and offset have no effect. Also returns what the line says about the schemas of its key and value. An error names
/// the field or the column.
pub(super) fn parse_line_with_hints(line: &[u8]) -> Result<(OutgoingRecord, [PartEncodingHint; 2]), String> {
    let line = str::from_utf8(line).map_err(|error| format!("invalid UTF-8 at byte {}", error.valid_up_to() + 1))?;
    if let Err(error) = serde_json::from_str::<IgnoredAny>(line) {
        let advice = if error.is_eof() { ". Convert pretty-printed JSON with `jq -c`" } else { "" };
        return Err(format!(
            "expected one JSON object per line: {} at column {}{advice}",
            cause(&error),
            error.column()
        ));
    }
    let [_, partition, _, timestamp, key, key_base64, value, value_base64, headers, of_schemas @ ..] =
        fields(line.trim_ascii(), RECORD_FIELDS)?;
    let notes =
        [note("key", [key, key_base64], &of_schemas[..3])?, note("value", [value, value_base64], &of_schemas[3..])?];
    let given = |json: &&str| *json != "null";
    let index = |json: &str| {
        json.parse().ok().filter(|index| *index >= 0).ok_or("\"partition\" must be a non-negative integer")
    };
    let mut record = OutgoingRecord {
        partition: partition.filter(given).map(index).transpose()?,
        timestamp_ms: timestamp.filter(given).map(timestamp_of).transpose()?,
        key: bytes_of("key", key, key_base64)?.flatten(),
        value: bytes_of("value", value, value_base64)?
            .ok_or("\"value\" is missing; for a tombstone, use \"value\":null")?,
        headers: headers
            .filter(given)
            .map_or(Ok(Vec::new()), headers_of)
            .map_err(|why| format!("\"headers\": {why}"))?,
    };
    // With a schema ID, null is a value of that schema rather than a tombstone.
    for (data, _) in
        [&mut record.key, &mut record.value].into_iter().zip(&notes).filter(|(_, note)| note.schema.is_some())
    {
        data.get_or_insert_with(|| "null".into());
    }
    Ok((record, notes))
}

/// Builds the note for a key or value. `of_schema` holds the schema ID, the message type and the error.
fn note(
    name: &str,
    [plain, encoded]: [Option<&str>; 2],
    of_schema: &[Option<&str>],
) -> Result<PartEncodingHint, String> {
    let given = |at: usize| of_schema[at].filter(|json| *json != "null");
    let id = |json: &str| {
        SchemaRef::parse(json.trim_matches('"'))
            .ok_or_else(|| format!("\"{name}_schema_id\" must be a number or a GUID"))
    };
    Ok(PartEncodingHint {
        is_string: plain.is_some_and(|json| json.starts_with('"')),
        is_binary: encoded.is_some() || given(2).is_some(),
        schema: given(0).map(id).transpose()?,
        message: given(1).map(string).transpose().map_err(|why| format!("\"{name}_message\": {why}"))?,
    })
}

/// Data without a schema is nested too if it is a JSON object or array.
fn write_decoded(out: &mut Vec<u8>, opening: &[u8], field: DecodedField<'_>) {
    let begin =
        |out: &mut Vec<u8>, suffix: &[u8]| [opening, suffix, b"\":"].iter().for_each(|it| out.extend_from_slice(it));
    match field {
        DecodedField::Json { json, schema, message } => {
            begin(out, b"");
            write_json(out, json);
            if let Some(schema) = schema {
                begin(out, b"_schema_id");
                _ = match schema {
                    SchemaRef::Id(id) => write!(out, "{id}"),
                    guid => write!(out, "\"{guid}\""),
                };
            }
            if let Some(message) = message {
                begin(out, b"_message");
                write_string(out, &message);
            }
        }
        DecodedField::Text(text) => write_field(out, opening, Some(text.as_bytes())),
        DecodedField::Failed(bytes, why) => {
            write_field(out, opening, bytes);
            begin(out, b"_error");
            write_string(out, why);
        }
        DecodedField::Plain(bytes) => match bytes.map(str::from_utf8) {
            Some(Ok(json)) if is_json(json) => {
                begin(out, b"");
                tokens(json).for_each(|token| write_json(out, token));
            }
            _ => write_field(out, opening, bytes),
        },
    }
}

/// Appends compact JSON, escaping any terminal control characters that its strings still contain.
fn write_json(out: &mut Vec<u8>, json: &str) {
    if json.is_ascii() && !json.as_bytes().contains(&0x7f) {
        return out.extend_from_slice(json.as_bytes());
    }
    for c in json.chars() {
        match is_unsafe_char(c) {
            true => _ = write!(out, "\\u{:04x}", u32::from(c)),
            false => out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

/// Appends a field. `opening` ends inside the field name, because the name's suffix depends on how the bytes are
/// encoded.
fn write_field(out: &mut Vec<u8>, opening: &[u8], bytes: Option<&[u8]>) {
    out.extend_from_slice(opening);
    let Some(bytes) = bytes else { return out.extend_from_slice(b"\":null") };
    if let Ok(text) = str::from_utf8(bytes) {
        out.extend_from_slice(b"\":");
        return write_string(out, text);
    }
    out.extend_from_slice(b"_base64\":\"");
    // The encoder writes its last bytes when it is dropped.
    _ = base64::write::EncoderWriter::new(&mut *out, &BASE64_STANDARD).write_all(bytes);
    out.push(b'"');
}

fn write_string(out: &mut Vec<u8>, mut text: &str) {
    out.push(b'"');
    // Only these bytes can start a character that must be escaped.
    let is_suspect = |byte: u8| matches!(byte, ..0x20 | b'"' | b'\\' | 0x7f | 0xc2 | 0xd8 | 0xe2 | 0xef);
    while let Some(at) = text.bytes().position(is_suspect) {
        out.extend_from_slice(&text.as_bytes()[..at]);
        let mut rest = text[at..].chars();
        match rest.next().unwrap_or_default() {
            c @ ('"' | '\\') => out.extend_from_slice(&[b'\\', c as u8]),
            '\n' => out.extend_from_slice(b"\\n"),
            '\t' => out.extend_from_slice(b"\\t"),
            c if is_unsafe_char(c) => _ = write!(out, "\\u{:04x}", u32::from(c)),
            c => out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
        text = rest.as_str();
    }
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

/// The JSON text of each of the named fields of an object.
fn fields<'a, const N: usize>(json: &'a str, names: [&str; N]) -> Result<[Option<&'a str>; N], String> {
    if !json.starts_with('{') {
        return Err("expected an object such as {\"key\":\"a\",\"value\":\"b\"}".into());
    }
    let mut found = [None; N];
    let mut parts = parts(json);
    while let (Some(name), Some(value)) = (parts.next(), parts.next()) {
        let name = string(name)?;
        let Some(place) = names.iter().position(|known| *known == name) else {
            let name: String = name.chars().take(QUOTED_CHARS_MAX).collect();
            return Err(format!(
                "unknown field \"{}\"; expected one of {}",
                printable(&name),
                names[..N.min(LISTED_FIELDS)].join(", ")
            ));
        };
        if found[place].replace(value).is_some() {
            return Err(format!("duplicate field \"{name}\""));
        }
    }
    Ok(found)
}

/// The texts of the elements of a valid array, or of the names and values of a valid object in turn.
fn parts(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json;
    std::iter::from_fn(move || {
        rest = rest.trim_ascii_start().strip_prefix(['{', '[', ',', ':'])?.trim_ascii_start();
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let part;
        (part, rest) = rest.split_at_checked(values.byte_offset())?;
        Some(part)
    })
}

fn string(json: &str) -> Result<String, String> {
    serde_json::from_str(json).map_err(|error| cause(&error))
}

/// The message of a JSON error, without its line and column.
fn cause(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(&*text, |(cause, _)| cause).to_owned()
}

/// The bytes of a field or of its Base64 counterpart; `None` if neither is present.
fn bytes_of(name: &str, plain: Option<&str>, encoded: Option<&str>) -> Result<Option<Option<Bytes>>, String> {
    match (plain, encoded) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(format!("\"{name}\" and \"{name}_base64\" are mutually exclusive")),
        (Some(json), None) => plain_bytes(json).map(Some).map_err(|why| format!("\"{name}\": {why}")),
        (None, Some("null")) => Ok(Some(None)),
        (None, Some(json)) => match string(json).ok().and_then(|text| BASE64_STANDARD.decode(text).ok()) {
            Some(bytes) => Ok(Some(Some(bytes.into()))),
            None => Err(format!("\"{name}_base64\" must be a padded Base64 string")),
        },
    }
}

fn plain_bytes(json: &str) -> Result<Option<Bytes>, String> {
    match json {
        "null" => Ok(None),
        _ if json.starts_with('"') => Ok(Some(string(json)?.into())),
        _ => Ok(Some(Bytes::copy_from_slice(json.as_bytes()))),
    }
}

fn timestamp_of(json: &str) -> Result<WallMillis, &'static str> {
    let time = || parse_time(&string(json).ok().filter(|text| text.contains(':'))?);
    let ms = json.parse().ok().filter(|ms| *ms >= NO_TIMESTAMP).or_else(time);
    ms.ok_or("\"timestamp\" must be milliseconds since the epoch, or a time such as \"2026-02-05T19:14:42Z\"")
}

fn headers_of(json: &str) -> Result<Vec<Header>, String> {
    let mut headers = Vec::new();
    let mut parts = parts(json);
    if json.starts_with('{') {
        while let (Some(name), Some(value)) = (parts.next(), parts.next()) {
            headers.push(Header { key: string(name)?.into(), value: plain_bytes(value)? });
        }
    } else if json.starts_with('[') {
        for header in parts {
            let [key, key_base64, value, value_base64] = fields(header, HEADER_FIELDS)?;
            let key = bytes_of("key", key, key_base64)?.flatten().ok_or("each header requires a \"key\"")?;
            headers.push(Header { key, value: bytes_of("value", value, value_base64)?.flatten() });
        }
    } else {
        return Err("expected an object or an array".into());
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_json_line(line: &[u8]) -> Result<OutgoingRecord, String> {
        parse_line_with_hints(line).map(|(record, _)| record)
    }

    fn bytes() -> impl Strategy<Value = Bytes> {
        let texts = ["(?s).{0,12}", "[\\x00-\\xa0\u{61c}\u{200b}-\u{2070}\u{feff}]{0,12}"];
        let [any_text, deceptive] = texts.map(|pattern| pattern.prop_map(Bytes::from));
        prop_oneof![any::<Vec<u8>>().prop_map(Bytes::from), any_text, deceptive]
    }

    proptest! {
        #[test]
        fn a_line_loses_nothing(
            key in prop::option::of(bytes()),
            value in prop::option::of(bytes()),
            headers in prop::collection::vec((bytes(), prop::option::of(bytes())), 0..4),
            timestamp_ms in -1..=i64::MAX,
        ) {
            let headers: Vec<_> = headers.into_iter().map(|(key, value)| Header { key, value }).collect();
            let placed =
                StoredRecordRef { topic: "t", partition: 3, offset: i64::MAX, timestamp_ms, ..Default::default() };
            let shown = StoredRecordRef { key: key.as_deref(), value: value.as_deref(), headers: &headers, ..placed };
            let mut line = Vec::new();
            write_json_line(&mut line, &shown);
            prop_assert!(!str::from_utf8(&line).unwrap().strip_suffix('\n').unwrap().contains(is_unsafe_char));
            let record = OutgoingRecord { partition: Some(3), timestamp_ms: Some(timestamp_ms), key, value, headers };
            prop_assert_eq!(parse_json_line(&line), Ok(record));
        }
    }

    #[test]
    fn what_is_no_string_is_stored_as_its_exact_text() {
        let value = r#"{"id": 9223372036854775807, "id": [1.10, 1e999, "}"]}"#;
        let rest = r#""headers":{"a":"b","a":null,"n":1.0},"timestamp":"1970-01-01T00:00:01Z""#;
        let record =
            parse_json_line(format!(r#" {{ "key" : 18446744073709551617, "value":{value} ,{rest}}}"#).as_bytes());
        let headers = [("a", Some("b")), ("a", None), ("n", Some("1.0"))];
        let headers = headers.map(|(key, value)| Header { key: key.into(), value: value.map(Bytes::from) }).to_vec();
        let key = Some("18446744073709551617".into());
        let value = Some(value.into());
        assert_eq!(record, Ok(OutgoingRecord { partition: None, timestamp_ms: Some(1000), key, value, headers }));
    }

    #[test]
    fn an_error_names_the_field() {
        for (line, expected) in [
            (r#"{"value":1,"vaule":2}"#, "unknown field \"vaule\""),
            (r#"{"value":1,"value":2}"#, "duplicate field \"value\""),
            (r#"{"key":"a"}"#, "\"value\" is missing"),
            (r#"{"value":1,"value_base64":"AA=="}"#, "are mutually exclusive"),
            (r#"{"value_base64":"?"}"#, "\"value_base64\" must be"),
            (r#"{"value":"\ud800"}"#, "\"value\": "),
            (r#"{"value":1,"partition":-1}"#, "\"partition\" must be"),
            (r#"{"value":1,"timestamp":"17"}"#, "\"timestamp\" must be"),
            (r#"{"value":1,"headers":[{"name":"a"}]}"#, "\"headers\": unknown field \"name\""),
            (r#"{"value":1,"headers":3}"#, "\"headers\": expected"),
            (r#"{"value":1} {"value":2}"#, "column 13"),
            ("[1]", "expected an object"),
        ] {
            let why = parse_json_line(line.as_bytes()).unwrap_err();
            assert!(why.contains(expected), "{line}: {why}");
        }
    }
}
