//! Tests of Protobuf. The suite `protobuf` compares the printer and the descriptors with `protoc`.

mod compare;
mod limits;
mod records;
mod texts;

use super::ProtobufSchema;
use crate::budget::WorkBudget;
use crate::terms::{ReferencedSchema, SchemaError, Strictness};

fn parse_with(text: &str, references: &[(&str, &str)]) -> Result<ProtobufSchema, SchemaError> {
    let references: Vec<_> = references.iter().map(|(name, text)| ReferencedSchema { name, text }).collect();
    ProtobufSchema::parse(text, &references, Strictness::New, &mut WorkBudget::default())
}

fn parse(text: &str) -> ProtobufSchema {
    parse_with(text, &[]).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn proto3(text: &str) -> String {
    format!("syntax = \"proto3\";\n{text}")
}

fn serialized(schema: &ProtobufSchema) -> String {
    schema.formatted("serialized", &mut WorkBudget::default()).unwrap().unwrap()
}

#[track_caller]
fn assert_refused<T>(result: Result<T, SchemaError>, words: &str) {
    let error = result.err().unwrap_or_else(|| panic!("nothing said {words}"));
    assert!(error.0.contains(words), "{error}");
}
