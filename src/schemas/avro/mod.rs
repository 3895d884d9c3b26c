//! Avro as its Java library (1.12.1) understands it, because that is what Confluent's registry and serializers call.
//! `compat-tests/services/avro` compares the two.

mod compatibility;
mod decoder;
mod defaults;
mod encoder;
mod parser;
mod printer;
#[cfg(test)]
mod tests;
mod types;

use std::sync::Arc;

use printer::AvroForm;
use types::{AvroKind, AvroTypes};

use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::{Incompatibility, Referenced, SchemaError, Strictness};

/// An Avro schema with the types of all that it refers to.
pub(crate) struct AvroSchema(AvroTypes);

/// Translates between Avro's JSON encoding and its binary one.
pub(crate) struct AvroCodec(Arc<AvroSchema>);

impl AvroSchema {
    pub(crate) fn parse(
        text: &str,
        references: &[Referenced<'_>],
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

    pub(crate) fn has_field(&self, name: &str) -> bool {
        matches!(&self.0[self.0.root].kind, AvroKind::Record(record) if record.places.contains_key(name))
    }
}

impl AvroCodec {
    pub(crate) fn new(schema: &Arc<AvroSchema>, _: &mut WorkBudget) -> Result<Self, SchemaError> {
        Ok(AvroCodec(schema.clone()))
    }

    /// After an error, `out` is as it was.
    pub(crate) fn encode(&self, value: &Json, out: &mut Vec<u8>, budget: &mut WorkBudget) -> Result<(), SchemaError> {
        let start = out.len();
        encoder::encode(&self.0.0, value, out, budget).inspect_err(|_| out.truncate(start))
    }

    /// After an error, `out` is as it was.
    pub(crate) fn decode(
        &self,
        payload: &[u8],
        _indexes: &[i32],
        out: &mut String,
        budget: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        let start = out.len();
        decoder::decode(&self.0.0, payload, out, budget).inspect_err(|_| out.truncate(start))
    }
}
