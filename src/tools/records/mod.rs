//! Reading and writing records for users: the logic behind `ottla produce`, `ottla consume`, Kafka's two console tools,
//! and the web console's record pages.
//!
//! ```text
//!  producing   input_lines ─> line_format, kafka_lines, json_line ─> encoding, input_checks ─> producer
//!  consuming   ranges, latest, lookup ─> the client's readers ─> printer ─> decoding, filter ─> layout, json_line
//!  tables      csv
//!  comparing   filter ─> operand ─> scalar
//!  schemas     schema_loader loads them for encoding and decoding; proto_decoder reads Protobuf without a schema ID
//! ```

mod consuming;
mod csv;
mod decoding;
mod encoding;
mod filter;
mod input_checks;
mod input_lines;
mod json_line;
pub mod json_text;
mod kafka_lines;
mod key_forms;
mod key_sample;
mod latest;
mod layout;
mod line_format;
mod lookup;
mod operand;
mod partitioner;
mod position;
pub(crate) mod preflight;
mod printer;
mod producer;
mod producing;
mod proto_decoder;
mod ranges;
mod record;
mod scalar;
mod schema_loader;
mod stop;

pub use consuming::{ConsumeEnd, ConsumeSession};
pub use csv::CsvLayout;
pub use decoding::{DecodedField, RecordView};
pub use encoding::{PartSchema, RecordEncoder};
pub use filter::{FilterPredicate, KeyOrValue, RecordCondition, field_path};
pub use input_checks::InputChecks;
pub use input_lines::{InputLines, LineRules};
pub use json_line::{write_decoded_line, write_json_line};
pub use kafka_lines::{KafkaLineReader, kafka_layout, take_bool_property};
pub use key_forms::serialized_keys;
pub use key_sample::KeySample;
pub use layout::{LineLayout, PrintedColumn};
pub use line_format::{LineContent, LineFormat};
pub use lookup::{JsonKeys, KeyForms, KeyLookup};
pub use operand::{Operand, TypeMismatch};
pub use partitioner::Partitioner;
pub use position::LogPosition;
pub use printer::{PrintFormat, RecordPrinter};
pub use producer::{ProduceFailure, RefusalCallback, TopicProducer, fetch_or_create_topic};
pub use producing::{LinePipeline, produce_lines};
pub use proto_decoder::{BareProtoDecoder, is_binary};
pub use ranges::{RangePlan, RangeStart};
pub use record::{OutgoingRecord, StoredRecordRef};
pub use schema_loader::{LoadedSchema, SchemaLoadFailure, SchemaLoader, check_rules, id_in};
pub use stop::StopRequest;
