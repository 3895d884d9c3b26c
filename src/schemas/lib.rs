//! Parsing, printing and compatibility checks for schemas, and record serialization, compatible with Confluent Schema
//! Registry.
//!
//! Main modules:
//! * `avro`, `json_schema` and `protobuf` implement the three formats.
//! * `parsed` provides one interface to all of them.
//! * `framing` reads and writes the schema ID of a record.
//! * `budget` limits the work that one request may cause.
//!
//! Invariants:
//! * All code is pure. Processing a schema never opens a file or a connection: every reference resolves to one of its
//!   [`ReferencedSchema`] texts or to a built-in schema.
//! * A [`WorkBudget`] limits steps and recursion depth, so the same input is rejected in every run.
//! * Functions that take a budget need a stack of [`STACK_BYTES`].
//!
//! Test suites in `compat-tests`: `registry`, `rest`, `avro`, `protobuf`.

mod avro;
mod budget;
mod decimal;
mod framing;
pub mod json;
mod json_schema;
mod parsed;
mod protobuf;
mod terms;

pub use avro::ignored_decimals;
pub use budget::{STACK_BYTES, WorkBudget};
pub use framing::{Framed, SchemaRef};
pub use parsed::{ParsedSchema, RecordCodec};
pub use terms::{ComparisonPolicy, Incompatibility, JsonStyle, ReferencedSchema, SchemaError, SchemaType, Strictness};
