//! Avro, JSON Schema and Protobuf as Confluent's schema registry understands them: how a schema is parsed, printed and
//! compared, and how a record is encoded by it.
//!
//! Invariants: everything here is pure. A schema never opens a file or a connection: what it refers to is in its
//! [`Referenced`] texts, or built in. Work is counted by a [`WorkBudget`], in steps and in depth, so the same input is
//! refused in every run. What takes a budget needs a stack of [`STACK_BYTES`].

mod avro;
mod budget;
pub mod json;
mod json_schema;
mod parsed;
mod protobuf;
mod terms;

pub use budget::{STACK_BYTES, WorkBudget};
pub use parsed::{ParsedSchema, RecordCodec};
pub use terms::{ComparisonPolicy, Incompatibility, Referenced, SchemaError, SchemaType, Strictness};
