//! Reads the origin of a dead-letter record from its headers. Pure.
//!
//! | Written by | Headers begin with |
//! |---|---|
//! | share groups (KIP-1191) | `__dlq.errors.` |
//! | Kafka Connect (KIP-298) | `__connect.errors.` |
//! | Kafka Streams (KIP-1034) | `__streams.errors.` |
//! | Spring for Apache Kafka | `kafka_dlt-` |
//! | its retry topics (`@RetryableTopic`) | `kafka_original-`, `kafka_exception-`, `retry_topic-` |
//!
//! Invariant: a redriven record has the headers that it had before it failed, plus [`ATTEMPTS`].

use bytes::Bytes;

use ottla_base::ids::{Offset, PartitionIndex};
use ottla_records::record::Header;

/// The header that counts how often a record has been redriven, as decimal text.
pub const ATTEMPTS: &str = "ottla.redrive.attempts";

/// The maximum length of a topic name, and the length to which group names and errors are truncated.
pub const NAME_BYTES_MAX: usize = 249;

/// The header names that one kind of dead-letter writer uses.
struct DeadLetterFormat {
    /// The prefix of the `topic`, `partition` and `offset` headers.
    place: &'static str,
    /// The header that names the consumer that gave up on the record; None if the writer has no such header.
    reader: Option<&'static str>,
    error: &'static str,
}

const SHARE_GROUPS: &str = "__dlq.errors.";
const RETRY_TOPICS: &str = "kafka_original-";
const SPRING_GROUP: Option<&str> = Some("kafka_dlt-original-consumer-group");

const DEAD_LETTER_FORMATS: [DeadLetterFormat; 5] = [
    DeadLetterFormat { place: SHARE_GROUPS, reader: Some("__dlq.errors.group"), error: "__dlq.errors.message" },
    DeadLetterFormat {
        place: "__connect.errors.",
        reader: Some("__connect.errors.connector.name"),
        error: "__connect.errors.exception.message",
    },
    DeadLetterFormat { place: "__streams.errors.", reader: None, error: "__streams.errors.message" },
    DeadLetterFormat { place: "kafka_dlt-original-", reader: SPRING_GROUP, error: "kafka_dlt-exception-message" },
    DeadLetterFormat { place: RETRY_TOPICS, reader: SPRING_GROUP, error: "kafka_exception-message" },
];

/// The prefixes of the headers that these writers add. Retry topic headers count attempts, so a record that kept them
/// would not be retried again.
const ADDED_PREFIXES: [&str; 8] = [
    SHARE_GROUPS,
    "__connect.errors.",
    "__streams.errors.",
    "kafka_dlt-",
    RETRY_TOPICS,
    "kafka_exception-",
    "kafka_key-exception-",
    "retry_topic-",
];

/// Where a dead-letter record comes from, and why it failed.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DeadLetterOrigin {
    pub topic: String,
    pub partition: Option<PartitionIndex>,
    pub offset: Option<Offset>,
    /// The group or connector that gave up on the record; empty if no header names it.
    pub reader: String,
    pub error: String,
    /// How often the record has been redriven before.
    pub attempts: u32,
    /// True if the dead-letter record lacks the original record's headers, which share groups do not copy.
    pub lacks_headers: bool,
}

/// What dead-letter records that failed for the same reason have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LetterCause {
    pub topic: String,
    pub reader: String,
    /// The first line of the error, with `…` replacing each word that contains a digit, such as an ID.
    pub error: String,
}

impl LetterCause {
    /// A short identifier for use in links, the same on every node: the FNV-1a hash of the three fields.
    pub fn id(&self) -> u64 {
        let bytes = [&self.topic, &self.reader, &self.error].into_iter().flat_map(|text| text.bytes().chain([0xff]));
        bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
    }
}

impl DeadLetterOrigin {
    /// Reads the origin from a dead-letter record's headers. The topic is empty if they do not give one.
    pub fn read(headers: &[Header]) -> DeadLetterOrigin {
        let value = |name: &str| {
            let mut named = headers.iter().filter(|header| header.key == name.as_bytes());
            // Each retry topic that the record passes through may add its own name; the first is the application's
            // topic.
            let found = if name.starts_with(RETRY_TOPICS) { named.next() } else { named.next_back() };
            found.and_then(|header| header.value.clone())
        };
        let text = |name: &str| value(name).map(|value| String::from_utf8_lossy(&value).into_owned());
        let attempts = text(ATTEMPTS).and_then(|text| text.parse().ok()).unwrap_or(0);
        for writer in &DEAD_LETTER_FORMATS {
            let named = |rest: &str| format!("{}{rest}", writer.place);
            let Some(topic) = text(&named("topic")) else { continue };
            return DeadLetterOrigin {
                topic,
                partition: value(&named("partition")).and_then(|value| number(&value)?.try_into().ok()),
                offset: value(&named("offset")).and_then(|value| number(&value)),
                reader: writer.reader.and_then(text).unwrap_or_default(),
                error: text(writer.error).unwrap_or_default(),
                attempts,
                lacks_headers: writer.place == SHARE_GROUPS,
            };
        }
        DeadLetterOrigin { attempts, ..DeadLetterOrigin::default() }
    }

    /// The first line of the error, truncated if it is long.
    pub fn error_line(&self) -> &str {
        cut(self.error.trim_start(), NAME_BYTES_MAX).lines().next().unwrap_or_default()
    }

    /// The cause that the dead-letter record is grouped by.
    pub fn cause(&self) -> LetterCause {
        let is_border = |c: char| !c.is_alphanumeric() && c != '-';
        let mut error = String::new();
        for piece in self.error_line().split_inclusive(is_border) {
            let (word, border) = piece.split_at(piece.trim_end_matches(is_border).len());
            error.extend([if word.contains(|c: char| c.is_ascii_digit()) { "…" } else { word }, border]);
        }
        let [topic, reader] = [&self.topic, &self.reader].map(|name| cut(name, NAME_BYTES_MAX).to_owned());
        LetterCause { topic, reader, error }
    }

    /// The headers for the redriven record.
    pub fn headers(&self, headers: &[Header]) -> Vec<Header> {
        let own = |header: &&Header| {
            header.key != ATTEMPTS && !ADDED_PREFIXES.iter().any(|prefix| header.key.starts_with(prefix.as_bytes()))
        };
        let attempts = self.attempts.saturating_add(1).to_string();
        let counter = Header { key: Bytes::from_static(ATTEMPTS.as_bytes()), value: Some(attempts.into()) };
        headers.iter().filter(own).cloned().chain([counter]).collect()
    }
}

/// Truncates text to at most `bytes_max` bytes.
pub fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// A number as decimal text, or big endian in four or eight bytes, as Spring writes it.
fn number(value: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
    text.or_else(|| match value.len() {
        4 => Some(i64::from(i32::from_be_bytes(value.try_into().ok()?))),
        8 => Some(i64::from_be_bytes(value.try_into().ok()?)),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(key: &'static str, value: &'static [u8]) -> Header {
        Header { key: Bytes::from_static(key.as_bytes()), value: Some(Bytes::from_static(value)) }
    }

    #[test]
    fn errors_that_differ_in_ids_have_one_cause() {
        let cause = |error: &str| DeadLetterOrigin { error: error.into(), ..DeadLetterOrigin::default() }.cause();
        let first = cause("No customer 17 (order 5f3a-beef-77)\n\tat Billing.java:12");
        assert_eq!(first.error, "No customer … (order …)");
        assert_eq!(first.id(), cause("No customer 4711 (order 1b)").id());
        assert_ne!(first.id(), cause("No product 17 (order 1b)").id());
        assert_eq!(cause(&"é".repeat(500)).error.len(), 248);
    }

    #[test]
    fn every_writer_is_understood() {
        let share = [
            header("trace", b"1"),
            header("__dlq.errors.topic", b"orders"),
            header("__dlq.errors.partition", b"3"),
            header("__dlq.errors.offset", b"17"),
            header("__dlq.errors.group", b"billing"),
            header("__dlq.errors.message", b"Record was rejected"),
            header(ATTEMPTS, b"2"),
        ];
        let origin = DeadLetterOrigin::read(&share);
        assert_eq!((&*origin.topic, origin.partition, origin.offset), ("orders", Some(3), Some(17)));
        assert_eq!((&*origin.reader, &*origin.error, origin.attempts), ("billing", "Record was rejected", 2));
        assert_eq!(origin.headers(&share), [header("trace", b"1"), header(ATTEMPTS, b"3")]);

        let spring = [
            header("kafka_dlt-original-topic", b"orders"),
            header("kafka_dlt-original-partition", &[0, 0, 0, 3]),
            header("kafka_dlt-original-offset", &[0, 0, 0, 0, 0, 0, 1, 0]),
        ];
        let origin = DeadLetterOrigin::read(&spring);
        assert_eq!((&*origin.topic, origin.partition, origin.offset), ("orders", Some(3), Some(256)));
        assert_eq!(origin.headers(&spring), [header(ATTEMPTS, b"1")]);
        assert_eq!(DeadLetterOrigin::read(&[header("trace", b"1")]), DeadLetterOrigin::default());
    }
}
