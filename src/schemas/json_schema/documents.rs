//! A schema's own document and those of its references, and `$ref` resolution within them.
//!
//! Invariants: a `$ref` resolves into these documents, into a draft's meta-schema, or not at all. A value is identified
//! by its address, which is used only for lookups.

use std::collections::HashMap;
use std::sync::LazyLock;

use serde_json::json;

use super::uris::{decode, join, split_fragment};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::SchemaError;

/// The base URI of a schema without `$id`.
const DEFAULT_BASE: &str = "mem://input/";
const META_BASE: &str = "https://json-schema.org/";

/// The meta-schemas that the crate `jsonschema` has built in, by name.
static META_SCHEMAS: LazyLock<Vec<(String, Json)>> = LazyLock::new(|| meta_schemas().unwrap_or_default());

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum JsonDraft {
    V4,
    V6,
    V7,
    /// Drafts 2019-09 and 2020-12. Each is given the keywords of both.
    Modern,
}

/// A value in one of the documents.
#[derive(Clone, Copy)]
pub(super) struct JsonSchemaLocation<'a> {
    pub json: &'a Json,
    /// The draft of its document.
    pub draft: JsonDraft,
    scope: usize,
}

/// A document, or a part of one that has an `$id`.
struct JsonScope<'a> {
    base: String,
    top: JsonSchemaLocation<'a>,
    /// The scope of the whole document.
    document: usize,
}

pub(super) struct JsonDocuments<'a> {
    /// The first is the schema's own document.
    scopes: Vec<JsonScope<'a>>,
    scopes_by_address: HashMap<usize, usize>,
    /// The references, indexed both by name as given and by URI.
    scopes_by_name: HashMap<String, usize>,
    scopes_by_id: HashMap<String, usize>,
    anchors: HashMap<(usize, String), JsonSchemaLocation<'a>>,
    /// A member index for each object that a JSON pointer has traversed, keyed by the object's address.
    members: HashMap<usize, HashMap<&'a str, &'a Json>>,
    has_meta_schemas: bool,
}

impl<'a> JsonSchemaLocation<'a> {
    pub fn address(self) -> usize {
        address(self.json)
    }

    pub fn get(self, keyword: &str) -> Option<&'a Json> {
        self.json.get(keyword)
    }
}

impl JsonDraft {
    /// The draft that `$schema` names, if it is a known one.
    fn of(document: &Json) -> Option<JsonDraft> {
        let uri = document.get("$schema")?.as_str()?;
        let path = uri.strip_prefix(META_BASE).or(uri.strip_prefix("http://json-schema.org/"))?;
        match split_fragment(path).0 {
            "schema" | "draft-04/schema" => Some(JsonDraft::V4),
            "draft-06/schema" => Some(JsonDraft::V6),
            "draft-07/schema" => Some(JsonDraft::V7),
            "draft/2019-09/schema" | "draft/2020-12/schema" => Some(JsonDraft::Modern),
            _ => None,
        }
    }

    pub fn id_keyword(self) -> &'static str {
        if self == JsonDraft::V4 { "id" } else { "$id" }
    }
}

impl<'a> JsonDocuments<'a> {
    pub fn new(root: &'a Json, references: &'a [(String, Json)], budget: &mut WorkBudget) -> Result<Self, SchemaError> {
        let mut documents = JsonDocuments {
            scopes: Vec::new(),
            scopes_by_address: HashMap::new(),
            scopes_by_name: HashMap::new(),
            scopes_by_id: HashMap::new(),
            anchors: HashMap::new(),
            members: HashMap::new(),
            has_meta_schemas: false,
        };
        documents.add_document(root, DEFAULT_BASE, JsonDraft::V7, budget)?;
        documents.add_references(references, budget)?;
        Ok(documents)
    }

    pub fn root(&self) -> JsonSchemaLocation<'a> {
        self.scopes[0].top
    }

    /// The location of a value directly inside `parent`, with no other schema between them.
    pub fn child(&self, parent: JsonSchemaLocation<'a>, json: &'a Json) -> JsonSchemaLocation<'a> {
        JsonSchemaLocation {
            json,
            scope: self.scopes_by_address.get(&address(json)).copied().unwrap_or(parent.scope),
            ..parent
        }
    }

    /// Resolves a `$ref` that appears at `from`.
    pub fn resolve(
        &mut self,
        from: JsonSchemaLocation<'a>,
        reference: &str,
        budget: &mut WorkBudget,
    ) -> Result<Option<JsonSchemaLocation<'a>>, SchemaError> {
        budget.spend(8 + reference.len() / 2)?;
        let (name, fragment) = split_fragment(reference);
        let own = Some(from.scope);
        let document = Some(self.scopes[from.scope].document);
        let scopes = if !name.is_empty() {
            // The name of a reference may have a fragment too.
            if let Some(&scope) = self.scopes_by_name.get(reference).filter(|_| !fragment.is_empty()) {
                return Ok(Some(self.scopes[scope].top));
            }
            let uri = self.absolute(from.scope, name, budget)?;
            if uri.starts_with(META_BASE) && !std::mem::replace(&mut self.has_meta_schemas, true) {
                self.add_references(&META_SCHEMAS, budget)?;
            }
            let by_given_name = self.scopes_by_name.get(name.trim_start_matches("./"));
            [self.scopes_by_name.get(&uri), self.scopes_by_id.get(&uri), by_given_name].map(|scope| scope.copied())
        } else if from.draft == JsonDraft::Modern {
            [own, document, None]
        } else {
            // Up to draft 7, Confluent resolves pointers from the document root, regardless of any `$id` in between.
            [document, own, None]
        };
        let fragment = decode(fragment);
        Ok(scopes.into_iter().flatten().find_map(|scope| self.find(scope, &fragment)))
    }

    /// The schema that overrides the target of a dynamic reference: the same anchor in the schema's own document.
    pub fn outermost(
        &mut self,
        target: JsonSchemaLocation<'a>,
        anchor_keyword: &str,
        reference: &str,
        budget: &mut WorkBudget,
    ) -> Result<Option<JsonSchemaLocation<'a>>, SchemaError> {
        let Some(outer) = self.find(0, split_fragment(reference).1) else { return Ok(None) };
        budget.spend([target, outer].iter().map(|place| place.json.as_object().map_or(0, <[_]>::len)).sum())?;
        let is_anchor = |place: JsonSchemaLocation<'_>| {
            matches!(place.get(anchor_keyword), Some(Json::Bool(true) | Json::String(_))) && !reference.contains("#/")
        };
        Ok((is_anchor(target) && is_anchor(outer)).then_some(outer))
    }

    fn add_references(&mut self, references: &'a [(String, Json)], budget: &mut WorkBudget) -> Result<(), SchemaError> {
        for (name, json) in references {
            let (document_name, fragment) = split_fragment(name);
            let uri = self.absolute(0, document_name, budget)?;
            let scope = self.add_document(json, &uri, self.root().draft, budget)?;
            self.scopes_by_name.entry(name.trim_start_matches("./").to_owned()).or_insert(scope);
            if fragment.is_empty() {
                self.scopes_by_name.entry(uri).or_insert(scope);
            }
        }
        Ok(())
    }

    fn add_document(
        &mut self,
        json: &'a Json,
        uri: &str,
        default_draft: JsonDraft,
        budget: &mut WorkBudget,
    ) -> Result<usize, SchemaError> {
        let scope = self.scopes.len();
        let top = JsonSchemaLocation { json, draft: JsonDraft::of(json).unwrap_or(default_draft), scope };
        self.scopes.push(JsonScope { base: uri.to_owned(), top, document: scope });
        self.index(top, budget)?;
        Ok(scope)
    }

    /// Indexes each `$id` and anchor at and below a value that may be a schema.
    fn index(&mut self, mut place: JsonSchemaLocation<'a>, budget: &mut WorkBudget) -> Result<(), SchemaError> {
        for json in place.json.as_array().unwrap_or_default() {
            self.index(JsonSchemaLocation { json, ..place }, budget)?;
        }
        let text = |keyword| place.json.get(keyword).and_then(Json::as_str).unwrap_or_default();
        let (id, fragment) = split_fragment(text(place.draft.id_keyword()));
        let anchors = [fragment, text("$anchor"), text("$dynamicAnchor")];
        if !id.is_empty() {
            place.scope = self.add_scope(place, id, budget)?;
        }
        for anchor in anchors.into_iter().filter(|anchor| !anchor.is_empty()) {
            budget.spend(16)?;
            self.anchors.entry((place.scope, decode(anchor))).or_insert(place);
        }
        for (keyword, json) in place.json.as_object().unwrap_or_default() {
            match keyword.as_str() {
                "const" | "default" | "enum" | "examples" => {}
                "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties" | "properties" => {
                    for (_, json) in json.as_object().unwrap_or_default() {
                        self.index(JsonSchemaLocation { json, ..place }, budget)?;
                    }
                }
                _ => self.index(JsonSchemaLocation { json, ..place }, budget)?,
            }
        }
        Ok(())
    }

    fn add_scope(
        &mut self,
        place: JsonSchemaLocation<'a>,
        id: &str,
        budget: &mut WorkBudget,
    ) -> Result<usize, SchemaError> {
        let base = self.absolute(place.scope, id, budget)?;
        let JsonScope { top, document, .. } = self.scopes[place.scope];
        let scope = if top.address() == place.address() { place.scope } else { self.scopes.len() };
        self.scopes_by_id.entry(base.clone()).or_insert(scope);
        self.scopes_by_address.insert(place.address(), scope);
        self.scopes.truncate(scope);
        self.scopes.push(JsonScope { base, top: JsonSchemaLocation { scope, ..place }, document });
        Ok(scope)
    }

    fn absolute(&self, scope: usize, name: &str, budget: &mut WorkBudget) -> Result<String, SchemaError> {
        let base = &self.scopes[scope].base;
        budget.spend(16 + (base.len() + name.len()) / 4)?;
        Ok(join(base, name))
    }

    /// Resolves a decoded URI fragment within a scope.
    fn find(&mut self, scope: usize, fragment: &str) -> Option<JsonSchemaLocation<'a>> {
        let top = self.scopes[scope].top;
        self.follow(top, fragment)
            .or_else(|| self.anchors.get(&(scope, fragment.to_owned())).copied())
            // Confluent accepts `$defs` in place of `definitions`, and ignores a trailing slash.
            .or_else(|| self.follow(top, &format!("/definitions/{}", fragment.strip_prefix("/$defs/")?)))
            .or_else(|| self.follow(top, fragment.strip_suffix('/')?))
    }

    fn follow(&mut self, mut place: JsonSchemaLocation<'a>, pointer: &str) -> Option<JsonSchemaLocation<'a>> {
        let mut tokens = pointer.split('/');
        tokens.next().filter(|first| first.is_empty())?;
        for token in tokens {
            let json = match place.json {
                Json::Array(items) => items.get(token.parse::<usize>().ok()?)?,
                Json::Object(members) => {
                    let by_key = || members.iter().map(|(key, value)| (key.as_str(), value)).collect();
                    let key = token.replace("~1", "/").replace("~0", "~");
                    *self.members.entry(place.address()).or_insert_with(by_key).get(key.as_str())?
                }
                _ => return None,
            };
            place = self.child(place, json);
        }
        Some(place)
    }
}

/// Parses a document, charging enough steps to also cover one traversal of it.
pub(super) fn parse_counted(text: &str, budget: &mut WorkBudget) -> Result<Json, SchemaError> {
    budget.spend(1 + text.len() / 4)?;
    Json::parse(text)
}

pub(super) fn parse_references(
    references: &[(String, String)],
    budget: &mut WorkBudget,
) -> Result<Vec<(String, Json)>, SchemaError> {
    let parse = |(name, text): &(String, String)| match parse_counted(text, budget) {
        Ok(json) => Ok((name.clone(), json)),
        Err(why) => Err(SchemaError(format!("in reference {name}: {why}"))),
    };
    references.iter().map(parse).collect()
}

fn address(json: &Json) -> usize {
    std::ptr::from_ref(json).addr()
}

fn meta_schemas() -> Option<Vec<(String, Json)>> {
    const VOCABULARIES: [&str; 5] = ["applicator", "content", "core", "meta-data", "validation"];
    let mut uris = Vec::from(["04", "06", "07"].map(|draft| format!("http://json-schema.org/draft-{draft}/schema")));
    for (draft, more) in [("2019-09", &["format"][..]), ("2020-12", &["format-annotation", "unevaluated"])] {
        uris.push(format!("{META_BASE}draft/{draft}/schema"));
        uris.extend(VOCABULARIES.iter().chain(more).map(|name| format!("{META_BASE}draft/{draft}/meta/{name}")));
    }
    // The crate exposes only those of its meta-schemas that a document references.
    let referrer = json!({"anyOf": uris.iter().map(|uri| json!({"$ref": uri})).collect::<Vec<_>>()});
    let registry = jsonschema::Registry::new().add(DEFAULT_BASE, &referrer).ok()?.prepare().ok()?;
    let resolver = registry.resolver(jsonschema::uri::from_str(DEFAULT_BASE).ok()?);
    let document = |uri: String| {
        let text = resolver.lookup(&uri).ok()?.contents().to_string();
        Some((uri, Json::parse(&text).ok()?))
    };
    uris.into_iter().map(document).collect()
}
