//! How a line of input becomes a record. Pure.

use bytes::Bytes;

use super::input_lines::LineRules;
use super::json_line::{PartEncodingHint, parse_line_with_hints};
use super::kafka_lines::KafkaLineReader;
use super::record::OutgoingRecord;
use ottla_base::env::Env;
use ottla_base::ids::PartitionIndex;
use ottla_base::phrases::printable;
use ottla_records::Header;
use ottla_records::due::DELIVER_AT;

/// The format of an input.
pub struct LineFormat {
    pub rules: LineRules,
    pub meaning: LineContent,
    /// The partition of every record.
    pub partition: Option<PartitionIndex>,
    /// Headers that are appended to every record, after its own.
    pub headers: Vec<Header>,
    /// The clock, and the delivery delay in milliseconds, measured from when a record's line is read.
    pub delay: Option<(Env, i64)>,
}

/// What a line holds.
pub enum LineContent {
    /// A value, which is produced with this fixed key.
    Value(Option<Bytes>),
    /// A key, the separator and a value. The separator is not empty.
    KeyAndValue {
        separator: String,
        empty_is_tombstone: bool,
    },
    /// The key of a tombstone.
    DeletedKey,
    Json {
        keeps_partition: bool,
    },
    Kafka(Box<KafkaLineReader>),
}

impl LineFormat {
    /// Parses a line into a record. An error says what is wrong with the line.
    pub(super) fn parse(&self, line: Bytes) -> Result<(OutgoingRecord, [PartEncodingHint; 2]), String> {
        let mut notes = Default::default();
        let plain = |key, value| OutgoingRecord { key, value, ..OutgoingRecord::default() };
        let mut record = match &self.meaning {
            LineContent::Value(key) => plain(key.clone(), Some(self.trimmed(line))),
            LineContent::KeyAndValue { separator, empty_is_tombstone } => {
                let at = line.windows(separator.len()).position(|bytes| bytes == separator.as_bytes());
                let at = at.ok_or_else(|| format!("key separator \"{}\" not found", printable(separator)))?;
                let value = self.trimmed(line.slice(at + separator.len()..));
                plain(Some(line.slice(..at)), Some(value).filter(|value| !(*empty_is_tombstone && value.is_empty())))
            }
            LineContent::DeletedKey => plain(Some(self.trimmed(line)), None),
            LineContent::Json { keeps_partition } => {
                let record;
                (record, notes) = parse_line_with_hints(&line)?;
                OutgoingRecord { partition: record.partition.filter(|_| *keeps_partition), ..record }
            }
            LineContent::Kafka(reader) => reader.parse(&String::from_utf8_lossy(&line))?,
        };
        record.partition = self.partition.or(record.partition);
        record.headers.extend_from_slice(&self.headers);
        if let Some((env, delay_ms)) = &self.delay {
            let due_ms = env.wall_ms().saturating_add(*delay_ms);
            record.headers.push(Header { key: DELIVER_AT.into(), value: Some(due_ms.to_string().into()) });
        }
        Ok((record, notes))
    }

    /// Removes the trailing whitespace that editors leave in text. Other data is left unchanged, because any byte in it
    /// may be significant.
    fn trimmed(&self, mut rest: Bytes) -> Bytes {
        let length = rest.trim_ascii_end().len();
        let is_text = |text: &str| !text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace());
        if self.rules == LineRules::Saved && length < rest.len() && str::from_utf8(&rest).is_ok_and(is_text) {
            rest.truncate(length);
        }
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rules: LineRules, line: &'static [u8]) -> Result<(Option<Bytes>, Option<Bytes>), String> {
        let meaning = LineContent::KeyAndValue { separator: "\t".into(), empty_is_tombstone: true };
        let format = LineFormat { rules, meaning, partition: None, headers: Vec::new(), delay: None };
        format.parse(line.into()).map(|(record, _)| (record.key, record.value))
    }

    #[test]
    fn only_a_text_loses_the_blanks_at_its_end() {
        let pair = |value: &'static [u8]| Ok((Some("k".into()), Some(value.into())));
        assert_eq!(parse(LineRules::Saved, b"k\t a\tb \t"), pair(b" a\tb"));
        assert_eq!(parse(LineRules::Saved, b"k\t\xff "), pair(b"\xff "));
        assert_eq!(parse(LineRules::Saved, b"k\t\0 "), pair(b"\0 "));
        assert_eq!(parse(LineRules::Exact, b"k\t "), pair(b" "));
        assert_eq!(parse(LineRules::Saved, b"k\t "), Ok((Some("k".into()), None)));
        assert_eq!(parse(LineRules::Saved, b"k v"), Err(r#"key separator "\t" not found"#.into()));
    }
}
