//! JSON Schema, from draft 4 to 2020-12.
//!
//! `documents` resolves each `$ref`, `loader` builds the graph of `nodes`, and `comparison` applies the `rules` to two
//! graphs. Records are validated by the `jsonschema` crate, which sees only the output of `flattening`.

mod codec;
mod comparison;
mod documents;
mod example;
mod findings;
mod flattening;
mod loader;
mod matching;
mod nodes;
mod pattern;
mod pattern_syntax;
mod probes;
mod rules;
mod survey;
#[cfg(test)]
mod tests;
mod uris;

use std::collections::BTreeSet;

pub(crate) use codec::JsonCodec;

use crate::budget::WorkBudget;
use crate::json::{Json, java_number};
use crate::terms::{ComparisonPolicy, Incompatibility, ReferencedSchema, SchemaError, Strictness};
use documents::{JsonDocuments, parse_counted};
use nodes::JsonGraph;

/// A JSON Schema with everything that it references. Documents are stored as text, which is much smaller than their
/// parse trees.
pub(crate) struct JsonSchema {
    printed: String,
    /// The name and the text of each reference.
    references: Vec<(String, String)>,
    graph: JsonGraph,
    title: Option<String>,
    fields: BTreeSet<String>,
}

impl JsonSchema {
    pub(crate) fn parse(
        text: &str,
        references: &[ReferencedSchema<'_>],
        strictness: Strictness,
        budget: &mut WorkBudget,
    ) -> Result<Self, SchemaError> {
        let root = parse_counted(text, budget)?;
        let references: Vec<_> = references.iter().map(|one| (one.name.to_owned(), one.text.to_owned())).collect();
        let referenced = documents::parse_references(&references, budget)?;
        let graph = loader::load(JsonDocuments::new(&root, &referenced, budget)?, strictness, budget)?;
        let title = root.get("title").and_then(Json::as_str).map(str::to_owned);
        let properties = root.get("properties").and_then(Json::as_object).unwrap_or_default();
        let fields = properties.iter().map(|(name, _)| name.clone()).collect();
        Ok(JsonSchema { printed: printed(&root), references, graph, title, fields })
    }

    pub(crate) fn print(&self, normalize: bool, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        budget.spend(self.printed.len() / 16)?;
        if !normalize {
            return Ok(self.printed.clone());
        }
        let mut root = parse_counted(&self.printed, budget)?;
        root.sort_keys();
        Ok(printed(&root))
    }

    pub(crate) fn formatted(&self, _format: &str, _: &mut WorkBudget) -> Result<Option<String>, SchemaError> {
        Ok(None)
    }

    /// The printed text. As in Confluent's registry, key order is significant unless schemas are normalized.
    pub(crate) fn identity(&self, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        self.print(false, budget)
    }

    pub(crate) fn reads(
        &self,
        writer: &Self,
        policy: ComparisonPolicy,
        budget: &mut WorkBudget,
    ) -> Result<Vec<Incompatibility>, SchemaError> {
        comparison::compare(&writer.graph, &self.graph, policy, budget)
    }

    pub(crate) fn record_name(&self, _indexes: &[i32]) -> Option<String> {
        self.title.clone()
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.fields.contains(name)
    }
}

fn printed(json: &Json) -> String {
    let mut text = String::new();
    json.write_with(&mut text, &java_number);
    text.shrink_to_fit();
    text
}
