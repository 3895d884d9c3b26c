//! Formats a record as one line of text. Pure.

use std::io::Write;

use super::record::StoredRecordRef;
use ottla_base::phrases::{counted, is_unsafe_char};
use ottla_base::timestamps::timestamp_text;
use ottla_schemas::json::java_double;

/// The last millisecond of the year 9999.
const TIME_MAX_MS: i64 = 253_402_300_799_999;

/// The columns of a line, and the separators between them.
pub struct LineLayout {
    pub separator: String,
    pub(super) columns: Vec<PrintedColumn>,
    pub(super) line_end: String,
    pub(super) headers_separator: String,
    pub(super) null: String,
    pub(super) key_decoder: FieldDecoder,
    pub(super) value_decoder: FieldDecoder,
    pub(super) header_decoder: FieldDecoder,
    /// If true, control characters and invalid UTF-8 are escaped.
    pub(super) is_terminal: bool,
    /// If true, tabs and line feeds are exempt from escaping.
    pub(super) keeps_line_breaks: bool,
}

/// One part of a line.
#[derive(Clone, Copy, Debug)]
pub enum PrintedColumn {
    /// `2026-02-05T19:14:42.500Z`
    Time,
    /// `CreateTime:1770318882500`
    TypedTimestamp,
    /// `2:17`, for partition 2 and offset 17.
    Place,
    /// `Partition:2`
    NamedPartition,
    /// `Offset:17`
    NamedOffset,
    Text(&'static str),
    Headers {
        between: &'static str,
        if_none: &'static str,
    },
    Key,
    Value,
}

/// How the bytes of a key or value are interpreted: unchanged, or as by one of Kafka's deserializers.
#[derive(Clone, Copy, Debug)]
pub(super) enum FieldDecoder {
    Raw,
    String,
    /// An integer of this many bytes.
    Integer(usize),
    Double,
    Float,
}

impl LineLayout {
    /// Creates a layout with tab-separated columns.
    pub fn new(columns: Vec<PrintedColumn>, is_terminal: bool) -> LineLayout {
        LineLayout {
            separator: "\t".into(),
            columns,
            line_end: "\n".into(),
            headers_separator: ",".into(),
            null: "null".into(),
            key_decoder: FieldDecoder::Raw,
            value_decoder: FieldDecoder::Raw,
            header_decoder: FieldDecoder::Raw,
            is_terminal,
            keeps_line_breaks: false,
        }
    }

    /// Appends the line for a record. If a decoder fails, part of the line has already been appended.
    pub(super) fn write(&self, out: &mut Vec<u8>, record: &StoredRecordRef<'_>) -> Result<(), String> {
        let StoredRecordRef { partition, offset, timestamp_ms, .. } = *record;
        for (place, column) in self.columns.iter().enumerate() {
            match column {
                PrintedColumn::Time if (0..=TIME_MAX_MS).contains(&timestamp_ms) => {
                    out.extend_from_slice(timestamp_text(timestamp_ms).as_bytes());
                }
                PrintedColumn::Time => _ = write!(out, "{timestamp_ms}"),
                PrintedColumn::TypedTimestamp if record.is_append_time => {
                    _ = write!(out, "LogAppendTime:{timestamp_ms}");
                }
                PrintedColumn::TypedTimestamp => _ = write!(out, "CreateTime:{timestamp_ms}"),
                PrintedColumn::Place => _ = write!(out, "{partition}:{offset}"),
                PrintedColumn::NamedPartition => _ = write!(out, "Partition:{partition}"),
                PrintedColumn::NamedOffset => _ = write!(out, "Offset:{offset}"),
                PrintedColumn::Text(text) => out.extend_from_slice(text.as_bytes()),
                PrintedColumn::Headers { if_none, .. } if record.headers.is_empty() => {
                    out.extend_from_slice(if_none.as_bytes());
                }
                PrintedColumn::Headers { between, .. } => self.write_headers(out, record, between)?,
                PrintedColumn::Key => self.write_field(out, record.key, self.key_decoder)?,
                PrintedColumn::Value => self.write_field(out, record.value, self.value_decoder)?,
            }
            let next = if place + 1 < self.columns.len() { &self.separator } else { &self.line_end };
            out.extend_from_slice(next.as_bytes());
        }
        Ok(())
    }

    fn write_headers(&self, out: &mut Vec<u8>, record: &StoredRecordRef<'_>, between: &str) -> Result<(), String> {
        for (place, header) in record.headers.iter().enumerate() {
            if place > 0 {
                out.extend_from_slice(self.headers_separator.as_bytes());
            }
            self.write_bytes(out, &header.key);
            out.extend_from_slice(between.as_bytes());
            self.write_field(out, header.value.as_deref(), self.header_decoder)?;
        }
        Ok(())
    }

    fn write_field(&self, out: &mut Vec<u8>, field: Option<&[u8]>, decoder: FieldDecoder) -> Result<(), String> {
        let Some(bytes) = field else {
            out.extend_from_slice(self.null.as_bytes());
            return Ok(());
        };
        let wrong_size =
            |size| format!("the deserializer expected {size} bytes but got {}", counted(bytes.len(), "byte"));
        let mut number = String::new();
        match decoder {
            FieldDecoder::Raw => self.write_bytes(out, bytes),
            FieldDecoder::String => self.write_bytes(out, String::from_utf8_lossy(bytes).as_bytes()),
            FieldDecoder::Integer(size) if bytes.len() != size => return Err(wrong_size(size)),
            FieldDecoder::Integer(_) => {
                let sign = if bytes[0] < 0x80 { 0 } else { -1 };
                _ = write!(out, "{}", bytes.iter().fold(sign, |sum: i64, byte| sum << 8 | i64::from(*byte)));
            }
            FieldDecoder::Double => {
                java_double(f64::from_be_bytes(bytes.try_into().map_err(|_| wrong_size(8))?), &mut number);
            }
            FieldDecoder::Float => {
                java_double(f32::from_be_bytes(bytes.try_into().map_err(|_| wrong_size(4))?), &mut number);
            }
        }
        out.extend_from_slice(number.as_bytes());
        Ok(())
    }

    fn write_bytes(&self, out: &mut Vec<u8>, bytes: &[u8]) {
        if !self.is_terminal {
            return out.extend_from_slice(bytes);
        }
        for chunk in bytes.utf8_chunks() {
            for c in chunk.valid().chars() {
                let is_kept = !is_unsafe_char(c) || (self.keeps_line_breaks && matches!(c, '\n' | '\t'));
                _ = if is_kept { write!(out, "{c}") } else { write!(out, "{}", c.escape_default()) };
            }
            _ = write!(out, "{}", chunk.invalid().escape_ascii());
        }
    }
}

impl FieldDecoder {
    pub(super) fn from_class_name(class: &str) -> Option<FieldDecoder> {
        match class.strip_prefix("org.apache.kafka.common.serialization.")?.strip_suffix("Deserializer")? {
            "String" => Some(FieldDecoder::String),
            "Long" => Some(FieldDecoder::Integer(8)),
            "Integer" => Some(FieldDecoder::Integer(4)),
            "Short" => Some(FieldDecoder::Integer(2)),
            "Double" => Some(FieldDecoder::Double),
            "Float" => Some(FieldDecoder::Float),
            _ => None,
        }
    }
}
