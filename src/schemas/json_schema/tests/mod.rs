//! Shared helpers for the JSON Schema tests. Test inputs use `'` in place of `"`.

mod limits;
mod parsing;
mod records;
mod recursion;
mod rules;

use std::sync::Arc;

use super::{JsonCodec, JsonSchema};
use crate::budget::{STACK_BYTES, WorkBudget};
use crate::json::Json;
use crate::terms::{ComparisonPolicy, ReferencedSchema, Strictness};

fn parse_as(strictness: Strictness, text: &str, references: &[(&str, &str)]) -> Result<JsonSchema, String> {
    let texts: Vec<_> = references.iter().map(|(_, text)| text.replace('\'', "\"")).collect();
    let references: Vec<_> =
        references.iter().zip(&texts).map(|((name, _), text)| ReferencedSchema { name, text }).collect();
    JsonSchema::parse(&text.replace('\'', "\""), &references, strictness, &mut WorkBudget::default())
        .map_err(|why| why.0)
}

fn parse(text: &str) -> Result<JsonSchema, String> {
    parse_as(Strictness::New, text, &[])
}

#[track_caller]
fn schema(text: &str) -> JsonSchema {
    parse(text).unwrap_or_else(|why| panic!("{text:.500}: {why}"))
}

/// The same members as a schema of draft 2020-12.
fn modern(text: &str) -> String {
    with_draft("https://json-schema.org/draft/2020-12/schema", text)
}

fn draft4(text: &str) -> String {
    with_draft("http://json-schema.org/draft-04/schema#", text)
}

fn with_draft(uri: &str, text: &str) -> String {
    match text.strip_prefix('{') {
        None | Some("}") => text.to_owned(),
        Some(members) => format!("{{'$schema':'{uri}',{members}"),
    }
}

/// The types of the findings, with spaces between them, or the error.
fn changes_under(policy: ComparisonPolicy, old: &JsonSchema, new: &JsonSchema) -> String {
    match new.reads(old, policy, &mut WorkBudget::default()) {
        Ok(findings) => findings.iter().map(|finding| finding.error_type).collect::<Vec<_>>().join(" "),
        Err(why) => why.0,
    }
}

fn changes(old: &JsonSchema, new: &JsonSchema) -> String {
    changes_under(ComparisonPolicy::Strict, old, new)
}

fn codec(schema: JsonSchema) -> JsonCodec {
    JsonCodec::new(&Arc::new(schema), &mut WorkBudget::default()).unwrap()
}

/// The payload, or the error.
fn encode(codec: &JsonCodec, value: &str) -> Result<String, String> {
    let value = Json::parse(&value.replace('\'', "\"")).unwrap();
    let mut payload = Vec::new();
    codec.encode(&value, &mut payload, &mut WorkBudget::new(1_000_000)).map_err(|why| why.0)?;
    Ok(String::from_utf8(payload).unwrap())
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, String>, cause: &str) {
    let why = outcome.err().unwrap_or_else(|| panic!("it passed in spite of: {cause}"));
    assert!(why.contains(cause), "{why}");
}

fn on_large_stack<T: Send + 'static>(test: impl FnOnce() -> T + Send + 'static) -> T {
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(test).unwrap().join().unwrap()
}
