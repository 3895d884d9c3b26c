//! Protobuf schemas and their records.

#![no_main]

mod schemas;

libfuzzer_sys::fuzz_target!(|input: &[u8]| schemas::exercise(ottla_schemas::SchemaType::Protobuf, input));
