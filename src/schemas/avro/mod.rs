//! Avro as its Java library (1.12.1) understands it, because that is what Confluent's registry and serializers call.
//! `compat-tests/services/avro` compares the two.

mod compatibility;
mod decoder;
mod defaults;
mod encoder;
mod example;
mod ignored_decimals;
mod logical;
mod parser;
mod printer;
mod readable;
#[cfg(test)]
mod readable_tests;
#[cfg(test)]
mod tests;
mod types;

use std::sync::Arc;

pub use ignored_decimals::ignored_decimals;

use encoder::AvroEncoder;
use logical::AvroLogical;
use printer::AvroForm;
use readable::AvroInput;
use types::{AvroKind, AvroTypes};

use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::{Incompatibility, JsonStyle, ReferencedSchema, SchemaError, Strictness};

/// An Avro schema, including the types of all the schemas that it references.
pub(crate) struct AvroSchema(AvroTypes);

/// Translates between JSON and Avro's binary encoding.
pub(crate) struct AvroCodec {
    schema: Arc<AvroSchema>,
    /// The logical type of each node.
    logical: Vec<Option<AvroLogical>>,
}

impl AvroSchema {
    pub(crate) fn parse(
        text: &str,
        references: &[ReferencedSchema<'_>],
        strictness: Strictness,
        budget: &mut WorkBudget,
    ) -> Result<Self, SchemaError> {
        parser::parse(text, references, strictness, budget).map(AvroSchema)
    }

    pub(crate) fn print(&self, normalize: bool, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        printer::print(&self.0, if normalize { AvroForm::Normalized } else { AvroForm::Stored }, budget)
    }

    pub(crate) fn formatted(&self, format: &str, budget: &mut WorkBudget) -> Result<Option<String>, SchemaError> {
        (format == "resolved").then(|| printer::print(&self.0, AvroForm::Resolved, budget)).transpose()
    }

    pub(crate) fn identity(&self, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        printer::print(&self.0, AvroForm::Identity, budget)
    }

    pub(crate) fn reads(&self, writer: &Self, budget: &mut WorkBudget) -> Result<Vec<Incompatibility>, SchemaError> {
        compatibility::compare(&self.0, &writer.0, budget)
    }

    pub(crate) fn record_name(&self, _indexes: &[i32]) -> Option<String> {
        let root = &self.0[self.0.root];
        matches!(root.kind, AvroKind::Record(_)).then(|| root.label().to_owned())
    }

    pub(crate) fn is_union(&self) -> bool {
        matches!(self.0[self.0.root].kind, AvroKind::Union(_))
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        matches!(&self.0[self.0.root].kind, AvroKind::Record(record) if record.places.contains_key(name))
    }
}

impl AvroCodec {
    pub(crate) fn new(schema: &Arc<AvroSchema>, _: &mut WorkBudget) -> Result<Self, SchemaError> {
        Ok(AvroCodec { schema: schema.clone(), logical: schema.0.nodes.iter().map(AvroLogical::of).collect() })
    }

    /// Appends the binary encoding of `value`. On error, `out` is left unchanged.
    pub(crate) fn encode(
        &self,
        style: JsonStyle,
        value: &Json,
        out: &mut Vec<u8>,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let start = out.len();
        let input = if style == JsonStyle::Readable { AvroInput::Readable(&self.logical) } else { AvroInput::Exact };
        AvroEncoder::new(&self.schema.0, input, out, budget).root(value).inspect_err(|_| out.truncate(start))
    }

    /// Appends `payload` as JSON. On error, `out` is left unchanged.
    pub(crate) fn decode(
        &self,
        style: JsonStyle,
        payload: &[u8],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let start = out.len();
        let logical = (style == JsonStyle::Readable).then_some(&*self.logical);
        decoder::decode(&self.schema.0, logical, payload, out, budget).inspect_err(|_| out.truncate(start))
    }

    pub(crate) fn example(
        &self,
        _indexes: &[i32],
        now_s: i64,
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let types = &self.schema.0;
        let mut payload = Vec::new();
        if !matches!(types[types.root].kind, AvroKind::Bytes) {
            let mut encoder = AvroEncoder::new(types, AvroInput::Readable(&self.logical), &mut payload, budget);
            encoder.example(types.root, now_s, &mut Vec::new())?;
        }
        self.decode(JsonStyle::Readable, &payload, out, budget)
    }
}
