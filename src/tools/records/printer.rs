//! Writes records to an output, and counts them.

use std::borrow::Cow;
use std::io::{self, ErrorKind, Write};
use std::ops::ControlFlow;

use super::csv::CsvLayout;
use super::decoding::{DecodingState, RecordView};
use super::filter::KeyOrValue;
use super::json_line::write_viewed_line;
use super::json_text::readable;
use super::layout::LineLayout;
use super::record::StoredRecordRef;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_schemas::{JsonStyle, SchemaRef};

/// The capacity of a pipe.
const BUFFER_BYTES: usize = 64 << 10;
/// An 8-byte value may be a 64-bit number, but if it starts with a schema ID up to this limit, it is more likely to be
/// serialized with a schema.
const LIKELY_SCHEMA_ID_MAX: i32 = 10_000;

/// How a record is printed.
pub enum PrintFormat {
    Json,
    /// The rows only. The caller writes the header.
    Csv(CsvLayout),
    Text(Box<LineLayout>),
}

/// A buffered output for records. Its methods block.
pub struct RecordPrinter {
    pub view: Option<RecordView>,
    /// In text output, the separator between a key or value and the schema ID that follows it.
    pub id_separator: Option<String>,
    /// Called with a hint on the first record that is printed undecoded although it has a schema ID.
    pub on_serialized: Option<fn(&str)>,
    /// The sorted positions of the only records to print, and how many of them have been seen.
    pub(super) selection: Option<(Vec<(PartitionIndex, Offset)>, usize)>,
    format: PrintFormat,
    output: Box<dyn Write + Send>,
    buffer: Vec<u8>,
    /// The counts of buffered and written records, including skipped ones.
    buffered: u64,
    written: u64,
    /// How many of the buffered and written records were filtered out.
    unmatched: u64,
    records_max: u64,
    on_undecodable: Option<fn(&str)>,
}

/// Why no more records are printed.
pub(super) enum PrintEnd {
    Enough,
    /// The process reading the output has closed it.
    Closed,
    Failed(String),
}

impl RecordPrinter {
    /// A printer of at most `records_max` records.
    pub fn new(format: PrintFormat, output: Box<dyn Write + Send>, records_max: Option<u64>) -> RecordPrinter {
        let records_max = records_max.unwrap_or(u64::MAX);
        RecordPrinter {
            view: None,
            id_separator: None,
            on_serialized: None,
            selection: None,
            unmatched: 0,
            format,
            output,
            buffer: Vec::new(),
            buffered: 0,
            written: 0,
            records_max,
            on_undecodable: None,
        }
    }

    /// From now on, a record that a deserializer cannot read is reported and skipped instead of causing a failure.
    pub fn skip_undecodable(&mut self, report: fn(&str)) {
        self.on_undecodable = Some(report);
    }

    pub(super) fn written(&self) -> u64 {
        self.written
    }

    pub(super) fn is_limit_reached(&self) -> bool {
        (self.written + self.buffered).saturating_sub(self.unmatched) >= self.records_max
    }

    /// Prints a record. It is not guaranteed to be written until [`RecordPrinter::flush`].
    pub(super) fn print(&mut self, record: &StoredRecordRef<'_>) -> ControlFlow<PrintEnd> {
        let before = self.buffer.len();
        let place = |why: String| format!("{}-{}, offset {}: {why}", record.topic, record.partition, record.offset);
        match self.accept(record) {
            Err(why) => return ControlFlow::Break(PrintEnd::Failed(place(why))),
            Ok(false) => self.unmatched += 1,
            Ok(true) => {
                if let Err(why) = self.write(record).map_err(place) {
                    self.buffer.truncate(before);
                    let Some(report) = self.on_undecodable else { return ControlFlow::Break(PrintEnd::Failed(why)) };
                    report(&why);
                }
            }
        }
        self.buffered += 1;
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        if self.is_limit_reached() { ControlFlow::Break(PrintEnd::Enough) } else { ControlFlow::Continue(()) }
    }

    pub(super) fn flush(&mut self) -> ControlFlow<PrintEnd> {
        let outcome = self.write_buffer();
        let count = std::mem::take(&mut self.buffered);
        self.buffer.clear();
        match outcome {
            Ok(()) => self.written += count,
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return ControlFlow::Break(PrintEnd::Closed),
            Err(error) => return ControlFlow::Break(PrintEnd::Failed(format!("cannot write the output: {error}"))),
        }
        ControlFlow::Continue(())
    }

    fn accept(&mut self, record: &StoredRecordRef<'_>) -> Result<bool, String> {
        if let Some((positions, seen)) = &mut self.selection {
            if positions.binary_search(&(record.partition, record.offset)).is_err() {
                return Ok(false);
            }
            *seen += 1;
        }
        self.view.as_mut().map_or(Ok(true), |view| view.accept(record))
    }

    fn write(&mut self, record: &StoredRecordRef<'_>) -> Result<(), String> {
        if let Some(hint) = self.on_serialized.take_if(|_| has_schema_id(record)) {
            hint("these records seem to be serialized with a schema; add --decode to print them as JSON");
        }
        let layout = match &self.format {
            PrintFormat::Text(layout) => layout,
            PrintFormat::Json => {
                write_viewed_line(&mut self.buffer, record, self.view.as_ref());
                return Ok(());
            }
            PrintFormat::Csv(layout) => {
                let decoded = |part| self.view.as_ref().map_or(record.part(part), |view| view.bytes(record, part));
                let [key, value] = KeyOrValue::BOTH.map(decoded);
                layout.write(&mut self.buffer, &StoredRecordRef { key, value, ..*record });
                return Ok(());
            }
        };
        let Some(view) = &mut self.view else { return layout.write(&mut self.buffer, record) };
        for part in
            KeyOrValue::BOTH.into_iter().filter(|part| view.decodes[*part as usize] && record.part(*part).is_some())
        {
            // Confluent's tools fail on what they cannot deserialize.
            let viewed = &mut view.parts[part as usize];
            let is_strict = view.style == JsonStyle::Exact;
            match (&viewed.state, &self.id_separator) {
                (DecodingState::Decoded(schema, _), Some(separator)) => {
                    viewed.json += &format!("{separator}{}", schema.id)
                }
                (DecodingState::Failed(why), _) if is_strict => return Err(why.clone()),
                (DecodingState::Plain, _) if is_strict => {
                    return Err(format!("Unknown magic byte! The {} has no schema ID", part.name()));
                }
                _ => {}
            }
        }
        // A null also gets a schema ID column.
        let null = self.id_separator.as_ref().map(|separator| format!("{0}{separator}{0}", layout.null));
        let is_for_people = layout.is_terminal && view.style == JsonStyle::Readable;
        let [key, value] = KeyOrValue::BOTH.map(|part| match view.decodes[part as usize] {
            true if is_for_people => view.bytes(record, part).map(without_escapes),
            true => view.bytes(record, part).or(null.as_deref().map(str::as_bytes)).map(Cow::Borrowed),
            false => record.part(part).map(Cow::Borrowed),
        });
        layout.write(&mut self.buffer, &StoredRecordRef { key: key.as_deref(), value: value.as_deref(), ..*record })
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        self.output.write_all(&self.buffer)?;
        self.output.flush()
    }
}

fn has_schema_id(record: &StoredRecordRef<'_>) -> bool {
    KeyOrValue::BOTH.into_iter().any(|part| {
        let framed = record.part(part).and_then(|data| part.framed(data, record.headers));
        let is_likely = |schema| part == KeyOrValue::Value && matches!(schema, SchemaRef::Id(1..=LIKELY_SCHEMA_ID_MAX));
        framed.is_some_and(|framed| framed.is_unambiguous() || is_likely(framed.schema))
    })
}

fn without_escapes(bytes: &[u8]) -> Cow<'_, [u8]> {
    match str::from_utf8(bytes).map(readable) {
        Ok(Cow::Owned(text)) => text.into_bytes().into(),
        _ => bytes.into(),
    }
}
