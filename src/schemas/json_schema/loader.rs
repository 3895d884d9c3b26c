//! Builds the node graph from JSON: determines each schema's kind, and rejects invalid schemas.
//!
//! Invariants: each value is loaded once. Only nesting uses the stack, because `$ref` targets are queued in a list. Up
//! to draft 7, a definition that nothing references is not examined. In a stored schema, the parts that would be
//! rejected are omitted instead.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::documents::{JsonDocuments, JsonDraft, JsonSchemaLocation};
use super::findings::clipped;
use super::nodes::{
    JsonAdditional, JsonArrayShape, JsonCombination, JsonCriterion, JsonGraph, JsonKind, JsonLimits, JsonNode,
    JsonNodeId, JsonObjectShape, JsonUnlistedRules,
};
use super::pattern_syntax;
use crate::budget::WorkBudget;
use crate::json::{Json, java_number};
use crate::terms::{SchemaError, Strictness};

type JsonLoad<T> = Result<T, SchemaError>;

struct JsonLoader<'a, 'b> {
    documents: JsonDocuments<'a>,
    strictness: Strictness,
    budget: &'b mut WorkBudget,
    /// True if the schema's own document is newer than draft 7. Confluent then loads all documents by the newer rules,
    /// and otherwise none.
    is_modern: bool,
    nodes: Vec<JsonNode>,
    nodes_by_fingerprint: HashMap<u64, usize>,
    nodes_by_address: HashMap<usize, JsonNodeId>,
    /// Each target, with the first `$ref` that led to it.
    targets: Vec<(JsonSchemaLocation<'a>, &'a str)>,
    targets_by_address: HashMap<usize, usize>,
    /// The path to the current schema, for error messages.
    path: String,
}

pub(super) fn load(
    documents: JsonDocuments<'_>,
    strictness: Strictness,
    budget: &mut WorkBudget,
) -> JsonLoad<JsonGraph> {
    let root = documents.root();
    if !matches!(root.json, Json::Object(_) | Json::Bool(_)) {
        return Err(SchemaError("a JSON Schema must be an object or a boolean".into()));
    }
    let mut loader = JsonLoader {
        documents,
        strictness,
        budget,
        is_modern: root.draft == JsonDraft::Modern,
        nodes: Vec::new(),
        nodes_by_fingerprint: HashMap::new(),
        nodes_by_address: HashMap::new(),
        targets: Vec::new(),
        targets_by_address: HashMap::new(),
        path: "#".into(),
    };
    loader.read(root, "$schema", "a string", Json::as_str)?;
    if loader.is_modern {
        loader.schemas_by_name(root, "definitions")?;
    }
    let root = loader.schema(root)?;
    let mut targets = Vec::new();
    while let Some(&(place, reference)) = loader.targets.get(targets.len()) {
        loader.path = clipped(reference).into();
        targets.push(loader.schema(place)?);
    }
    let empty = loader.intern(JsonKind::Empty.into())?;
    loader.nodes.shrink_to_fit();
    let mut graph = JsonGraph { nodes: loader.nodes, targets, root };
    shorten_chains(&mut graph, empty);
    Ok(graph)
}

/// Points each `$ref` directly at the end of its chain. A circular chain places no constraint on a value.
fn shorten_chains(graph: &mut JsonGraph, empty: JsonNodeId) {
    for first in 0..graph.targets.len() {
        let mut chain = vec![first];
        let mut end = std::mem::replace(&mut graph.targets[first], empty);
        while let JsonKind::Reference(next) = graph.node(end).kind {
            chain.push(next.index);
            end = std::mem::replace(&mut graph.targets[next.index], empty);
        }
        chain.into_iter().for_each(|link| graph.targets[link] = end);
    }
}

/// The type that a keyword applies to in this draft; `number` includes `integer`.
fn type_of_keyword(keyword: &str, draft: JsonDraft) -> Option<&'static str> {
    let is_modern = draft == JsonDraft::Modern;
    Some(match keyword {
        "items" | "minItems" | "maxItems" | "uniqueItems" => "array",
        "additionalItems" if !is_modern => "array",
        "contains" if draft > JsonDraft::V4 => "array",
        "prefixItems" | "unevaluatedItems" if is_modern => "array",
        "properties" | "patternProperties" | "additionalProperties" => "object",
        "required" | "minProperties" | "maxProperties" => "object",
        "dependencies" if !is_modern => "object",
        "propertyNames" if draft > JsonDraft::V4 => "object",
        "dependentRequired" | "dependentSchemas" | "unevaluatedProperties" if is_modern => "object",
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => "number",
        "minLength" | "maxLength" | "pattern" => "string",
        "format" if !is_modern => "string",
        _ => return None,
    })
}

/// True for annotation keywords, which do not contribute to a node's kind.
fn is_annotation(keyword: &str, draft: JsonDraft) -> bool {
    const OTHERS: [&str; 13] = [
        "type",
        "enum",
        "const",
        "allOf",
        "anyOf",
        "oneOf",
        "not",
        "if",
        "then",
        "else",
        "$ref",
        "$defs",
        "definitions",
    ];
    keyword == "format" || (type_of_keyword(keyword, draft).is_none() && !OTHERS.contains(&keyword))
}

fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn names(json: &Json) -> Option<BTreeSet<String>> {
    json.as_array()?.iter().map(|name| name.as_str().map(str::to_owned)).collect()
}

impl<'a> JsonLoader<'a, '_> {
    fn schema(&mut self, place: JsonSchemaLocation<'a>) -> JsonLoad<JsonNodeId> {
        if let Some(id) = self.nodes_by_address.get(&place.address()) {
            return Ok(*id);
        }
        let node = match place.json {
            Json::Object(members) => self.node(place, members)?,
            Json::Bool(true) => JsonKind::Empty.into(),
            Json::Bool(false) => JsonKind::False.into(),
            _ => self.refuse("a schema must be an object or a boolean").map(|()| JsonKind::Empty.into())?,
        };
        let id = self.intern(node)?;
        self.nodes_by_address.insert(place.address(), id);
        Ok(id)
    }

    fn node(&mut self, place: JsonSchemaLocation<'a>, members: &'a [(String, Json)]) -> JsonLoad<JsonNode> {
        self.budget.spend(8 + 4 * members.len())?;
        self.check_annotations(place)?;
        let mut kinds = Vec::from_iter(self.reference(place, "$ref")?);
        if self.is_modern {
            kinds.extend(self.reference(place, "$dynamicRef")?);
            self.schemas_by_name(place, "$defs")?;
        }
        if self.is_modern || kinds.is_empty() {
            self.add_general_kinds(place, &mut kinds)?;
            self.add_types(place, members, &mut kinds)?;
        }
        let kind = if kinds.len() > 1 {
            let all = JsonCombination::new(JsonCriterion::All, self.intern_all(kinds)?);
            JsonKind::Combined(JsonCombination { is_implied: true, ..all })
        } else {
            kinds.pop().unwrap_or(JsonKind::Empty)
        };
        // Confluent ignores a default next to a `$ref`, and after draft 7 also a null default.
        let has_default = !matches!(kind, JsonKind::Reference(_))
            && place.get("default").is_some_and(|default| !self.is_modern || *default != Json::Null);
        let is_bytes = place.get("connect.type").and_then(Json::as_str) == Some("bytes");
        let draft = self.draft(place);
        let mut notes = 0;
        for (keyword, value) in members.iter().filter(|(keyword, _)| is_annotation(keyword, draft)) {
            let text = value.to_string();
            self.budget.spend((keyword.len() + text.len()) / 8)?;
            notes ^= hash_of((keyword, text));
        }
        Ok(JsonNode { kind, has_default, is_bytes, notes })
    }

    fn check_annotations(&self, place: JsonSchemaLocation<'a>) -> JsonLoad<()> {
        for keyword in [self.draft(place).id_keyword(), "title", "description"] {
            self.read(place, keyword, "a string", Json::as_str)?;
        }
        if self.draft(place) >= JsonDraft::V7 {
            self.read(place, "readOnly", "true or false", Json::as_bool)?;
            self.read(place, "writeOnly", "true or false", Json::as_bool)?;
        }
        Ok(())
    }

    fn reference(&mut self, place: JsonSchemaLocation<'a>, keyword: &str) -> JsonLoad<Option<JsonKind>> {
        let Some(reference) = self.read(place, keyword, "a string", Json::as_str)? else { return Ok(None) };
        let Some(target) = self.documents.resolve(place, reference, self.budget)? else {
            let name = clipped(reference);
            self.refuse(&format!("{keyword} \"{name}\" is not in the schema or its references; URLs are not fetched"))?;
            return Ok(Some(JsonKind::Unresolved(reference.to_owned())));
        };
        let index = *self.targets_by_address.entry(target.address()).or_insert(self.targets.len());
        if index == self.targets.len() {
            self.targets.push((target, reference));
        }
        Ok(Some(JsonKind::Reference(JsonNodeId { index, fingerprint: hash_of(reference) })))
    }

    /// Adds the kinds that are not specific to a type.
    fn add_general_kinds(&mut self, place: JsonSchemaLocation<'a>, kinds: &mut Vec<JsonKind>) -> JsonLoad<()> {
        if let Some(values) = self.read(place, "enum", "an array", Json::as_array)? {
            kinds.push(JsonKind::Enum(values.iter().map(|value| self.constant(value)).collect::<JsonLoad<_>>()?));
        }
        if let Some(value) = place.get("const").filter(|_| self.draft(place) > JsonDraft::V4) {
            kinds.push(JsonKind::Const(self.constant(value)?));
        }
        for (keyword, criterion) in
            [("allOf", JsonCriterion::All), ("anyOf", JsonCriterion::Any), ("oneOf", JsonCriterion::One)]
        {
            if let Some(written) = self.schema_list(place, keyword)? {
                let members = written.iter().flat_map(|member| self.members_for(member)).copied().collect();
                kinds.push(JsonKind::Combined(JsonCombination::new(criterion, members)));
            }
        }
        kinds.extend(self.subschema(place, "not")?.map(JsonKind::Not));
        let has = |keyword| place.get(keyword).is_some();
        if self.draft(place) >= JsonDraft::V7 && (has("if") || (!self.is_modern && (has("then") || has("else")))) {
            let branches = ["if", "then", "else"].into_iter().map(|keyword| self.subschema(place, keyword));
            kinds.push(JsonKind::Conditional(branches.collect::<JsonLoad<_>>()?));
        }
        Ok(())
    }

    /// After draft 7, Confluent treats each of a member's kinds as a separate member, in all of `allOf`, `anyOf` and
    /// `oneOf`.
    fn members_for<'s>(&'s self, member: &'s JsonNodeId) -> &'s [JsonNodeId] {
        match &self.nodes[member.index].kind {
            JsonKind::Combined(inner) if self.is_modern && inner.is_implied => &inner.members,
            _ => std::slice::from_ref(member),
        }
    }

    /// Adds the types that `type` names, and then every other type that has a keyword in this schema.
    fn add_types(
        &mut self,
        place: JsonSchemaLocation<'a>,
        members: &[(String, Json)],
        kinds: &mut Vec<JsonKind>,
    ) -> JsonLoad<()> {
        let one_or_more = |json: &Json| json.as_str().map(|name| [name.to_owned()].into()).or_else(|| names(json));
        let named: Option<BTreeSet<String>> =
            self.read(place, "type", "a string or an array of strings", one_or_more)?;
        let mut typed = Vec::new();
        for name in named.iter().flatten() {
            typed.extend(self.kind_of_type(place, name)?);
        }
        if named.is_some() && matches!(place.get("type"), Some(Json::Array(_))) {
            kinds.push(JsonKind::Combined(JsonCombination::new(JsonCriterion::Any, self.intern_all(typed)?)));
        } else {
            kinds.extend(typed);
        }
        let named = named.unwrap_or_default();
        let is_named = |name: &str| named.contains(name) || (name == "number" && named.contains("integer"));
        let is_idle = |(keyword, value): &&(String, Json)| {
            self.is_modern
                && matches!(&**keyword, "properties" | "patternProperties")
                && value.as_object().is_some_and(<[_]>::is_empty)
        };
        let keywords = members.iter().filter(|member| !is_idle(member));
        let implied: BTreeSet<_> =
            keywords.filter_map(|(keyword, _)| type_of_keyword(keyword, self.draft(place))).collect();
        for name in implied.into_iter().filter(|name| !is_named(name)) {
            kinds.extend(self.kind_of_type(place, name)?);
        }
        Ok(())
    }

    fn kind_of_type(&mut self, place: JsonSchemaLocation<'a>, name: &str) -> JsonLoad<Option<JsonKind>> {
        Ok(Some(match name {
            "null" => JsonKind::Null,
            "boolean" => JsonKind::Boolean,
            "string" => self.string(place)?,
            "number" | "integer" => self.number(place, name == "integer")?,
            "array" => JsonKind::Array(self.array(place)?.into()),
            "object" => JsonKind::Object(self.object(place)?.into()),
            _ => return self.refuse(&format!("unknown type \"{}\"", clipped(name))).map(|()| None),
        }))
    }

    fn string(&mut self, place: JsonSchemaLocation<'a>) -> JsonLoad<JsonKind> {
        self.read(place, "format", "a string", Json::as_str)?;
        let pattern = self.read(place, "pattern", "a string", Json::as_str)?;
        pattern.map(|pattern| self.check_pattern(pattern)).transpose()?;
        let limits = self.counts(place, &["maxLength", "minLength"])?;
        Ok(JsonKind::String { limits, pattern: pattern.map(str::to_owned) })
    }

    fn number(&mut self, place: JsonSchemaLocation<'a>, is_integer: bool) -> JsonLoad<JsonKind> {
        let mut limits = Vec::new();
        for keyword in ["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum"] {
            if place.draft == JsonDraft::V4 && keyword.starts_with("exclusive") {
                self.read(place, keyword, "a boolean in JSON Schema draft 4", Json::as_bool)?;
            } else if let Some(value) = self.read(place, keyword, "a number", Json::as_f64)? {
                limits.push((keyword, value.to_bits()));
            }
        }
        let not_zero = |json: &Json| json.as_f64().filter(|value| *value != 0.0).map(|_| json.to_string());
        let multiple_of = self.read(place, "multipleOf", "a number other than 0", not_zero)?;
        Ok(JsonKind::Number { limits, multiple_of, is_integer })
    }

    fn array(&mut self, place: JsonSchemaLocation<'a>) -> JsonLoad<JsonArrayShape> {
        let (mut items, tuple, mut additional);
        if matches!(place.get("items"), Some(Json::Array(_))) {
            tuple = self.schema_list(place, "items")?.unwrap_or_default();
            (items, additional) = (None, self.additional(place, "additionalItems")?);
        } else if self.is_modern {
            tuple = self.schema_list(place, "prefixItems")?.unwrap_or_default();
            (items, additional) = (None, self.additional(place, "items")?);
            if let (JsonAdditional::Schema(all), true) = (additional, tuple.is_empty()) {
                items = Some(all);
                additional = JsonAdditional::Allowed;
            }
        } else {
            tuple = Vec::new();
            (items, additional) = (self.subschema(place, "items")?, self.additional(place, "additionalItems")?);
            if items.is_some() && additional == JsonAdditional::Forbidden {
                additional = JsonAdditional::Allowed;
            }
        }
        let contains = self.subschema_if_known(place, "contains")?;
        let mut limits = self.counts(place, &["maxItems", "minItems"])?;
        if self.is_modern && contains.is_some() {
            limits.extend(self.counts(place, &["maxContains", "minContains"])?);
            limits.extend(place.get("minContains").is_none().then_some(("minContains", 1f64.to_bits())));
        }
        let is_unique = self.read(place, "uniqueItems", "true or false", Json::as_bool)?.unwrap_or(false);
        let rest = JsonUnlistedRules { additional, unevaluated: self.subschema_if_known(place, "unevaluatedItems")? };
        Ok(JsonArrayShape { items, tuple, contains, is_unique, rest, limits })
    }

    fn object(&mut self, place: JsonSchemaLocation<'a>) -> JsonLoad<JsonObjectShape> {
        let mut shape = JsonObjectShape {
            properties: self.schemas_by_name(place, "properties")?.into_iter().collect(),
            required: self.read(place, "required", "an array of strings", names)?.unwrap_or_default(),
            patterns: self.schemas_by_name(place, "patternProperties")?,
            dependent_names: BTreeMap::new(),
            dependent_schemas: BTreeMap::new(),
            property_names: self.subschema_if_known(place, "propertyNames")?,
            rest: JsonUnlistedRules {
                additional: self.additional(place, "additionalProperties")?,
                unevaluated: self.subschema_if_known(place, "unevaluatedProperties")?,
            },
            limits: self.counts(place, &["maxProperties", "minProperties"])?,
        };
        shape.patterns.iter().try_for_each(|(pattern, _)| self.check_pattern(pattern))?;
        for keyword in if self.is_modern { &["dependentRequired", "dependentSchemas"][..] } else { &["dependencies"] } {
            for (name, json) in self.read(place, keyword, "an object", Json::as_object)?.unwrap_or_default() {
                self.budget.spend(16)?;
                match (names(json), *keyword) {
                    (None, "dependentRequired") => self.refuse("dependentRequired must contain arrays of strings")?,
                    (None, _) | (_, "dependentSchemas") => {
                        shape.dependent_schemas.insert(name.clone(), self.child(place, &[keyword, name], json)?);
                    }
                    (Some(names), _) if names.is_empty() => {}
                    (Some(names), _) => _ = shape.dependent_names.insert(name.clone(), names),
                }
            }
        }
        Ok(shape)
    }

    fn additional(&mut self, place: JsonSchemaLocation<'a>, keyword: &str) -> JsonLoad<JsonAdditional> {
        Ok(match place.get(keyword) {
            None | Some(Json::Bool(true)) => JsonAdditional::Allowed,
            Some(Json::Bool(false)) => JsonAdditional::Forbidden,
            Some(json) => JsonAdditional::Schema(self.child(place, &[keyword], json)?),
        })
    }

    fn counts(&self, place: JsonSchemaLocation<'a>, keywords: &[&'static str]) -> JsonLoad<JsonLimits> {
        let whole = |json: &Json| json.as_f64().filter(|count| self.is_modern || count.fract() == 0.0);
        let mut limits = Vec::new();
        for keyword in keywords {
            limits.extend(self.read(place, keyword, "an integer", whole)?.map(|count| (*keyword, count.to_bits())));
        }
        Ok(limits)
    }

    fn constant(&mut self, value: &Json) -> JsonLoad<String> {
        let mut value = value.clone();
        let mut text = String::new();
        value.sort_keys();
        value.write_with(&mut text, &java_number);
        self.budget.spend(4 + text.len() / 4)?;
        Ok(text)
    }

    fn check_pattern(&mut self, pattern: &str) -> JsonLoad<()> {
        self.budget.spend(pattern.len())?;
        match pattern_syntax::translate(pattern) {
            Ok(_) => Ok(()),
            Err(why) => self.refuse(&format!("invalid pattern \"{}\": {why}", clipped(pattern))),
        }
    }

    fn schemas_by_name(&mut self, place: JsonSchemaLocation<'a>, keyword: &str) -> JsonLoad<Vec<(String, JsonNodeId)>> {
        let mut schemas = Vec::new();
        for (name, json) in self.read(place, keyword, "an object", Json::as_object)?.unwrap_or_default() {
            // Some generators put the schema's ID among its properties, and Confluent skips it.
            if name != place.draft.id_keyword() || matches!(json, Json::Object(_) | Json::Bool(_)) {
                schemas.push((name.clone(), self.child(place, &[keyword, name], json)?));
            }
        }
        Ok(schemas)
    }

    fn schema_list(&mut self, place: JsonSchemaLocation<'a>, keyword: &str) -> JsonLoad<Option<Vec<JsonNodeId>>> {
        let Some(items) = self.read(place, keyword, "an array", Json::as_array)? else { return Ok(None) };
        let schemas = items.iter().enumerate().map(|(at, json)| self.child(place, &[keyword, &at.to_string()], json));
        schemas.collect::<JsonLoad<_>>().map(Some)
    }

    fn subschema_if_known(&mut self, place: JsonSchemaLocation<'a>, keyword: &str) -> JsonLoad<Option<JsonNodeId>> {
        if type_of_keyword(keyword, self.draft(place)).is_some() { self.subschema(place, keyword) } else { Ok(None) }
    }

    fn subschema(&mut self, place: JsonSchemaLocation<'a>, keyword: &str) -> JsonLoad<Option<JsonNodeId>> {
        place.get(keyword).map(|json| self.child(place, &[keyword], json)).transpose()
    }

    fn child(&mut self, parent: JsonSchemaLocation<'a>, at: &[&str], json: &'a Json) -> JsonLoad<JsonNodeId> {
        let path_bytes = self.path.len();
        at.iter().for_each(|segment| self.path.extend(["/", &*clipped(segment)]));
        let id = self.schema(self.documents.child(parent, json));
        self.path.truncate(path_bytes);
        id
    }

    /// The value of a keyword, if it is present and has the expected type.
    fn read<T>(
        &self,
        place: JsonSchemaLocation<'a>,
        keyword: &str,
        wanted: &str,
        convert: impl Fn(&'a Json) -> Option<T>,
    ) -> JsonLoad<Option<T>> {
        match place.get(keyword).map(convert) {
            Some(None) => self.refuse(&format!("{keyword} must be {wanted}")).map(|()| None),
            value => Ok(value.flatten()),
        }
    }

    fn refuse(&self, why: &str) -> JsonLoad<()> {
        match self.strictness {
            Strictness::New => Err(SchemaError(format!("{}: {why}", clipped(&self.path)))),
            Strictness::Stored => Ok(()),
        }
    }

    fn draft(&self, place: JsonSchemaLocation<'a>) -> JsonDraft {
        if self.is_modern { JsonDraft::Modern } else { place.draft.min(JsonDraft::V7) }
    }

    fn intern_all(&mut self, kinds: Vec<JsonKind>) -> JsonLoad<Vec<JsonNodeId>> {
        kinds.into_iter().map(|kind| self.intern(kind.into())).collect()
    }

    fn intern(&mut self, node: JsonNode) -> JsonLoad<JsonNodeId> {
        self.budget.spend(12)?;
        let fingerprint = hash_of(&node);
        let known = self.nodes_by_fingerprint.get(&fingerprint).copied().filter(|index| self.nodes[*index] == node);
        let index = known.unwrap_or_else(|| {
            self.nodes_by_fingerprint.insert(fingerprint, self.nodes.len());
            self.nodes.push(node);
            self.nodes.len() - 1
        });
        Ok(JsonNodeId { index, fingerprint })
    }
}
