//! The record codec for JSON Schema. Records are compact JSON, and are validated when written but not when read.

use std::sync::Arc;

use jsonschema::{Draft, PatternOptions, PatternSyntax, ValidationError, Validator};

use super::JsonSchema;
use super::documents::{JsonDocuments, parse_counted, parse_references};
use super::example::JsonExample;
use super::findings::clipped;
use super::flattening::{FlatJsonSchema, flatten};
use super::pattern::{AUTOMATON_BYTES_MAX, BACKTRACK_LIMITS, CACHE_BYTES_MAX};
use super::probes::{PROBE_KEYWORD, metered};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::SchemaError;

pub(crate) struct JsonCodec {
    schema: Arc<JsonSchema>,
    /// The validator and the longest chain of subschemas that it applies to one value, or the reason why it could not
    /// be built. Records can be read without it.
    validator: Result<(Validator, usize), SchemaError>,
}

impl JsonCodec {
    pub(crate) fn new(schema: &Arc<JsonSchema>, budget: &mut WorkBudget) -> Result<Self, SchemaError> {
        let root = parse_counted(&schema.printed, budget)?;
        let references = parse_references(&schema.references, budget)?;
        let validator = flatten(JsonDocuments::new(&root, &references, budget)?, budget).and_then(compile);
        budget.spend(0)?;
        Ok(JsonCodec { schema: schema.clone(), validator })
    }

    pub(crate) fn encode(&self, value: &Json, out: &mut Vec<u8>, budget: &mut WorkBudget) -> Result<(), SchemaError> {
        let unfit = |why| SchemaError(format!("this schema cannot be used to validate records: {why}"));
        let (validator, chain_max) = self.validator.as_ref().map_err(unfit)?;
        let mut text = String::new();
        value.write(&mut text);
        budget.spend(1 + text.len() / 8)?;
        if (depth(value) + 1) * chain_max > WorkBudget::DEPTH_MAX {
            let most = WorkBudget::DEPTH_MAX;
            return Err(SchemaError(format!(
                "the value is too deeply nested to validate: its nesting combined with the schema's references is more \
                 than {most} levels deep"
            )));
        }
        let value = value.to_serde()?;
        metered(budget, || validator.validate(&value).map_err(|error| described(&error)))??;
        out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    pub(crate) fn decode(
        &self,
        payload: &[u8],
        _indexes: &[i32],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        budget.spend(1 + payload.len() / 8)?;
        let text =
            str::from_utf8(payload).map_err(|why| SchemaError(format!("the record is not valid UTF-8: {why}")))?;
        Json::parse(text)?.write(out);
        Ok(())
    }

    pub(crate) fn example(
        &self,
        _indexes: &[i32],
        now_s: i64,
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let root = parse_counted(&self.schema.printed, budget)?;
        JsonExample { root: &root, budget, now_s }.value(&root, 0)?.write(out);
        Ok(())
    }
}

fn compile(schema: FlatJsonSchema) -> Result<(Validator, usize), SchemaError> {
    let FlatJsonSchema { document, probes, chain_max } = schema;
    if chain_max > WorkBudget::DEPTH_MAX {
        return Err(SchemaError(format!("references are nested more than {} levels deep", WorkBudget::DEPTH_MAX)));
    }
    let patterns = PatternOptions::fancy_regex()
        .syntax(PatternSyntax::Engine)
        .backtrack_limit(BACKTRACK_LIMITS[BACKTRACK_LIMITS.len() - 1])
        .size_limit(AUTOMATON_BYTES_MAX)
        .dfa_size_limit(CACHE_BYTES_MAX);
    let validator = jsonschema::options()
        .offline()
        .with_draft(Draft::Draft202012)
        .should_validate_formats(true)
        .with_pattern_options(patterns)
        .with_keyword(PROBE_KEYWORD, move |_, index, _| {
            match index.as_u64().and_then(|index| probes.get(index as usize)) {
                Some(probe) => Ok(Box::new(probe.clone())),
                None => Err(ValidationError::custom("no such probe")),
            }
        })
        .build(&document);
    let refused = |error: ValidationError<'_>| {
        let keyword = error.instance_path().as_str().rsplit('/').next().unwrap_or_default();
        SchemaError(clipped(&format!("{keyword}: {error}")).into_owned())
    };
    Ok((validator.map_err(refused)?, chain_max))
}

/// Describes an error by its location and cause, omitting the value, which may be large.
fn described(error: &ValidationError<'_>) -> SchemaError {
    let cause = error.masked_with("the value").to_string();
    SchemaError(format!("#{}: {}", clipped(error.instance_path().as_str()), clipped(&cause)))
}

fn depth(value: &Json) -> usize {
    match value {
        Json::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Json::Object(members) => 1 + members.iter().map(|(_, value)| depth(value)).max().unwrap_or(0),
        _ => 0,
    }
}
