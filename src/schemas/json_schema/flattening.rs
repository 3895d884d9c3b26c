//! Rewrites a schema and its references for the `jsonschema` crate as one draft 2020-12 document, in which each
//! subschema is a numbered definition.
//!
//! Invariants: the crate sees no `$id`, no `$schema`, and no `$ref` except to these definitions, so it resolves names
//! as the registry did and has nothing to fetch. Every definition that it enters charges a [`JsonSubschemaCost`] to the
//! budget. No definition leads back to itself without descending into the value.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::documents::{JsonDocuments, JsonDraft, JsonSchemaLocation};
use super::findings::clipped;
use super::pattern::SchemaPattern;
use super::probes::{JsonProbe, JsonSubschemaCost, PROBE_KEYWORD};
use super::survey::{DEFINITION_STEPS, JsonOutline, survey};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::SchemaError;

/// The formats that Confluent validates, each with the first draft in which it does so. After draft 7 it validates
/// none.
const FORMATS: [(&str, JsonDraft); 12] = [
    ("date-time", JsonDraft::V4),
    ("email", JsonDraft::V4),
    ("hostname", JsonDraft::V4),
    ("ipv4", JsonDraft::V4),
    ("ipv6", JsonDraft::V4),
    ("uri", JsonDraft::V4),
    ("json-pointer", JsonDraft::V6),
    ("uri-reference", JsonDraft::V6),
    ("uri-template", JsonDraft::V6),
    ("date", JsonDraft::V7),
    ("relative-json-pointer", JsonDraft::V7),
    ("time", JsonDraft::V7),
];

pub(super) struct FlatJsonSchema {
    pub document: Value,
    pub probes: Vec<JsonProbe>,
    /// The length of the longest chain of definitions that apply to the same value.
    pub chain_max: usize,
}

/// The subschema that is being rewritten.
#[derive(Default)]
struct JsonDefinition {
    keywords: Map<String, Value>,
    all_of: Vec<Value>,
    cost: JsonSubschemaCost,
    outline: JsonOutline,
}

struct JsonFlattener<'a, 'b> {
    documents: JsonDocuments<'a>,
    budget: &'b mut WorkBudget,
    /// The subschemas by number, including those that have yet to be rewritten.
    places: Vec<JsonSchemaLocation<'a>>,
    numbers_by_address: HashMap<usize, usize>,
    patterns: HashMap<&'a str, Arc<SchemaPattern>>,
    probes: Vec<JsonProbe>,
    definition: JsonDefinition,
}

pub(super) fn flatten(documents: JsonDocuments<'_>, budget: &mut WorkBudget) -> Result<FlatJsonSchema, SchemaError> {
    let mut flattener = JsonFlattener {
        documents,
        budget,
        places: Vec::new(),
        numbers_by_address: HashMap::new(),
        patterns: HashMap::new(),
        probes: Vec::new(),
        definition: JsonDefinition::default(),
    };
    let root = flattener.link(flattener.documents.root(), false)?;
    let mut definitions = Map::new();
    let mut outlines = Vec::new();
    while let Some(&place) = flattener.places.get(outlines.len()) {
        flattener.definition = JsonDefinition::default();
        flattener.rewrite(place)?;
        let JsonDefinition { mut keywords, all_of, cost, mut outline } = std::mem::take(&mut flattener.definition);
        keywords.extend((!all_of.is_empty()).then(|| ("allOf".to_owned(), all_of.into())));
        outline.has_unevaluated = keywords.keys().any(|keyword| keyword.starts_with("unevaluated"));
        outline.patterns = cost.patterns.len();
        let cost = flattener.probe(JsonProbe::Toll(cost));
        let definition = object([("if", cost), ("then", keywords.into()), ("else", false.into())]);
        definitions.insert(outlines.len().to_string(), definition);
        outlines.push(outline);
    }
    let chain_max = survey(&outlines, flattener.budget)?;
    let document = object([("allOf", vec![root].into()), ("$defs", definitions.into())]);
    Ok(FlatJsonSchema { document, probes: flattener.probes, chain_max })
}

/// Like `json!`, but does not copy the values.
fn object<const N: usize>(members: [(&str, Value); N]) -> Value {
    members.into_iter().collect()
}

impl<'a> JsonFlattener<'a, '_> {
    fn rewrite(&mut self, place: JsonSchemaLocation<'a>) -> Result<(), SchemaError> {
        let is_only_reference = place.draft < JsonDraft::Modern && place.get("$ref").is_some();
        self.definition.cost.steps = 2;
        for (keyword, json) in place.json.as_object().unwrap_or_default() {
            self.budget.spend(4)?;
            if keyword == "$ref" || !is_only_reference {
                self.assertion(place, keyword, json)?;
                self.applicator(place, keyword, json)?;
                self.applicator_in_place(place, keyword, json)?;
            }
        }
        Ok(())
    }

    /// Rewrites the keywords that have no subschemas.
    fn assertion(&mut self, place: JsonSchemaLocation<'a>, keyword: &str, json: &'a Json) -> Result<(), SchemaError> {
        let is_modern = place.draft == JsonDraft::Modern;
        let is_exclusive = |keyword| place.get(keyword) == Some(&Json::Bool(true));
        let keyword = match (keyword, json) {
            ("maximum", _) if is_exclusive("exclusiveMaximum") => "exclusiveMaximum",
            ("minimum", _) if is_exclusive("exclusiveMinimum") => "exclusiveMinimum",
            ("maximum" | "minimum" | "enum" | "type" | "required", _) => keyword,
            ("exclusiveMaximum" | "exclusiveMinimum" | "multipleOf", Json::Number(_)) => keyword,
            ("maxLength" | "minLength" | "maxItems" | "minItems" | "maxProperties" | "minProperties", _) => keyword,
            ("maxContains" | "minContains" | "dependentRequired", _) if is_modern => keyword,
            ("const", _) if place.draft > JsonDraft::V4 => keyword,
            ("uniqueItems", Json::Bool(true)) => return self.add_probe(JsonProbe::Unique),
            ("format", Json::String(format))
                if !is_modern && FORMATS.iter().any(|(known, since)| known == format && *since <= place.draft) =>
            {
                keyword
            }
            ("pattern", Json::String(pattern)) => {
                let pattern = self.pattern(pattern)?;
                return self.add_probe(JsonProbe::Pattern(pattern));
            }
            _ => return Ok(()),
        };
        self.definition.cost.steps += if matches!(keyword, "multipleOf" | "format") { 10 } else { 0 };
        let value = self.copy(json, matches!(keyword, "type" | "required"))?;
        self.set(keyword, value);
        Ok(())
    }

    /// Rewrites the keywords whose subschemas apply to properties and items.
    fn applicator(&mut self, place: JsonSchemaLocation<'a>, keyword: &str, json: &'a Json) -> Result<(), SchemaError> {
        let is_modern = place.draft == JsonDraft::Modern;
        let keyword = match (keyword, json) {
            ("properties", Json::Object(members)) => {
                let mut properties = Map::new();
                for (name, json) in members.iter().filter(|(_, json)| matches!(json, Json::Object(_) | Json::Bool(_))) {
                    self.definition.cost.steps += 1 + name.len() / 32;
                    properties.insert(name.clone(), self.child(place, json, false)?);
                }
                self.set(keyword, properties.into());
                return Ok(());
            }
            ("patternProperties", Json::Object(members)) => return self.pattern_properties(place, members),
            ("items" | "prefixItems", Json::Array(items)) if !items.is_empty() && (is_modern || keyword == "items") => {
                let tuple = self.children(place, items, false)?;
                self.set("prefixItems", tuple.into());
                return Ok(());
            }
            (_, Json::Array(_)) => return Ok(()),
            ("items" | "additionalProperties", _) => keyword,
            ("additionalItems", _) if matches!(place.get("items"), Some(Json::Array(_))) => "items",
            ("contains" | "propertyNames", _) if place.draft > JsonDraft::V4 => keyword,
            ("unevaluatedItems" | "unevaluatedProperties", _) if is_modern => keyword,
            _ => return Ok(()),
        };
        let link = self.child(place, json, false)?;
        self.set(keyword, link);
        Ok(())
    }

    /// Rewrites the keywords whose subschemas apply to the value itself.
    fn applicator_in_place(
        &mut self,
        place: JsonSchemaLocation<'a>,
        keyword: &str,
        json: &'a Json,
    ) -> Result<(), SchemaError> {
        let is_modern = place.draft == JsonDraft::Modern;
        match (keyword, json) {
            ("$ref" | "$dynamicRef" | "$recursiveRef", Json::String(reference)) if is_modern || keyword == "$ref" => {
                let link = self.reference(place, keyword, reference)?;
                self.definition.all_of.push(link);
            }
            ("allOf", Json::Array(members)) => {
                let links = self.children(place, members, true)?;
                self.definition.all_of.extend(links);
            }
            // The crate would explain such a failure with a copy of the value for each member.
            ("anyOf" | "oneOf", Json::Array(members)) => {
                let links = self.children(place, members, true)?;
                let test = if links.is_empty() { false.into() } else { object([(keyword, links.into())]) };
                let refusal = self.probe(JsonProbe::Refusal(match keyword {
                    "anyOf" => "the value matches none of the schemas in anyOf",
                    _ => "the value does not match exactly one of the schemas in oneOf",
                }));
                self.definition.all_of.push(object([("if", test), ("else", refusal)]));
            }
            ("not", _) => {
                let test = object([("not", self.child(place, json, true)?)]);
                let refusal = self.probe(JsonProbe::Refusal("the value matches a schema forbidden by \"not\""));
                self.definition.all_of.push(object([("if", test), ("else", refusal)]));
            }
            ("if" | "then" | "else", _) if place.draft >= JsonDraft::V7 && place.get("if").is_some() => {
                let link = self.child(place, json, true)?;
                self.set(keyword, link);
            }
            ("dependencies" | "dependentSchemas", Json::Object(members))
                if is_modern == (keyword != "dependencies") =>
            {
                for (name, json) in members {
                    let (keyword, value) = match json {
                        Json::Array(_) => ("dependentRequired", self.copy(json, true)?),
                        _ => ("dependentSchemas", self.child(place, json, true)?),
                    };
                    self.budget.spend(DEFINITION_STEPS / 4)?;
                    self.definition.cost.steps += 1 + name.len() / 32;
                    self.definition.all_of.push(object([(keyword, object([(name, value)]))]));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Resolves a reference. A dynamic reference resolves to the schema's own document if that has the anchor, and
    /// otherwise like `$ref`.
    fn reference(
        &mut self,
        place: JsonSchemaLocation<'a>,
        keyword: &str,
        reference: &str,
    ) -> Result<Value, SchemaError> {
        let Some(target) = self.documents.resolve(place, reference, self.budget)? else {
            return Err(SchemaError(format!(
                "cannot resolve {keyword} \"{}\": the target is not in the schema or its references",
                clipped(reference)
            )));
        };
        let outermost = match keyword {
            "$dynamicRef" => self.documents.outermost(target, "$dynamicAnchor", reference, self.budget)?,
            "$recursiveRef" => self.documents.outermost(target, "$recursiveAnchor", "#", self.budget)?,
            _ => None,
        };
        self.link(outermost.unwrap_or(target), true)
    }

    fn pattern_properties(
        &mut self,
        place: JsonSchemaLocation<'a>,
        members: &'a [(String, Json)],
    ) -> Result<(), SchemaError> {
        let mut by_pattern: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for (pattern, json) in members {
            let pattern = self.pattern(pattern)?;
            // The crate compiles it again.
            self.budget.spend(pattern.compile_steps())?;
            let link = self.child(place, json, false)?;
            by_pattern.entry(pattern.translated.text.clone()).or_default().push(link);
            self.definition.cost.patterns.push(pattern);
        }
        let patterns = by_pattern.into_iter().map(|(pattern, links)| (pattern, object([("allOf", links.into())])));
        self.set("patternProperties", patterns.collect());
        Ok(())
    }

    fn pattern(&mut self, text: &'a str) -> Result<Arc<SchemaPattern>, SchemaError> {
        if !self.patterns.contains_key(text) {
            self.patterns.insert(text, SchemaPattern::new(text, self.budget)?.into());
        }
        Ok(self.patterns[text].clone())
    }

    /// Copies a keyword's value. Lists of names are deduplicated, because Confluent accepts duplicates and the crate
    /// does not.
    fn copy(&mut self, json: &Json, holds_names: bool) -> Result<Value, SchemaError> {
        let bytes = json.to_string().len();
        self.budget.spend(bytes)?;
        self.definition.cost.steps += bytes / if holds_names { 8 } else { 64 };
        match json {
            Json::Array(names) if holds_names => {
                Ok(names.iter().filter_map(Json::as_str).collect::<BTreeSet<_>>().into_iter().collect())
            }
            _ => json.to_serde(),
        }
    }

    fn children(
        &mut self,
        place: JsonSchemaLocation<'a>,
        items: &'a [Json],
        is_applied: bool,
    ) -> Result<Vec<Value>, SchemaError> {
        self.definition.cost.steps += items.len();
        items.iter().map(|json| self.child(place, json, is_applied)).collect()
    }

    fn child(
        &mut self,
        parent: JsonSchemaLocation<'a>,
        json: &'a Json,
        is_applied: bool,
    ) -> Result<Value, SchemaError> {
        self.link(self.documents.child(parent, json), is_applied)
    }

    /// Returns the `$ref` or boolean that replaces a subschema. `is_applied` is true if the current definition applies
    /// the subschema to the same value.
    fn link(&mut self, place: JsonSchemaLocation<'a>, is_applied: bool) -> Result<Value, SchemaError> {
        if let Json::Bool(allows) = place.json {
            return self.budget.spend(DEFINITION_STEPS / 4).map(|()| (*allows).into());
        }
        let number = *self.numbers_by_address.entry(place.address()).or_insert(self.places.len());
        if number == self.places.len() {
            self.budget.spend(DEFINITION_STEPS)?;
            self.places.push(place);
        }
        self.definition.outline.links.push(number);
        self.definition.outline.applied.extend(is_applied.then_some(number));
        Ok(json!({"$ref": format!("#/$defs/{number}")}))
    }

    fn add_probe(&mut self, probe: JsonProbe) -> Result<(), SchemaError> {
        let probe = self.probe(probe);
        self.definition.all_of.push(probe);
        self.budget.spend(DEFINITION_STEPS / 4)
    }

    fn probe(&mut self, probe: JsonProbe) -> Value {
        self.probes.push(probe);
        json!({PROBE_KEYWORD: self.probes.len() - 1})
    }

    fn set(&mut self, keyword: &str, value: Value) {
        self.definition.keywords.insert(keyword.to_owned(), value);
    }
}
