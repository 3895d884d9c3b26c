//! Parses the text of an Avro schema.
//!
//! Invariants: a name's node is allocated when the name is first mentioned, and is filled in by its first complete
//! definition. The recursion follows the nesting of the JSON, never a name.

use std::collections::{BTreeMap, BTreeSet};

use super::defaults;
use super::types::{
    AvroAttributes, AvroEnum, AvroField, AvroId, AvroKind, AvroNaming, AvroNode, AvroRecord, AvroTypes, clipped,
    join_name, name_steps, split_name,
};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::{ReferencedSchema, SchemaError, Strictness};

/// Java keeps none of these keys as an attribute, whatever the kind of the type.
const TYPE_KEYS: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];
/// The maximum length of a JVM array.
const FIXED_BYTES_MAX: i64 = i32::MAX as i64 - 8;
/// The cost in steps of a type or field, mostly to account for its memory.
const NODE_STEPS: usize = 16;

pub(super) fn parse(
    text: &str,
    references: &[ReferencedSchema<'_>],
    strictness: Strictness,
    budget: &mut WorkBudget,
) -> Result<AvroTypes, SchemaError> {
    let mut parser = AvroParser { types: AvroTypes::default(), open: Vec::new(), is_new: false, budget };
    for ReferencedSchema { name, text } in references {
        let root = parser.text(text).map_err(|error| SchemaError(format!("in reference {name}: {error}")))?;
        parser.types.referenced.push(root);
    }
    // References may form a cycle, so their names need to be defined only once all of them are parsed.
    check_defined(&parser.types).map_err(|error| SchemaError(format!("in a reference: {error}")))?;
    parser.is_new = strictness == Strictness::New;
    parser.types.first_own = parser.types.nodes.len();
    parser.types.root = parser.text(text)?;
    let types = parser.types;
    check_defined(&types)?;
    if strictness == Strictness::New {
        defaults::check_all(&types, budget)?;
    }
    Ok(types)
}

struct AvroParser<'a> {
    types: AvroTypes,
    /// The named types whose definitions enclose the current parse position.
    open: Vec<AvroId>,
    is_new: bool,
    budget: &'a mut WorkBudget,
}

impl AvroParser<'_> {
    fn text(&mut self, text: &str) -> Result<AvroId, SchemaError> {
        self.budget.spend(text.len() / 4)?;
        let mut json = Json::parse_commented(text)?;
        defaults::normalize_numbers(&mut json);
        self.any_type(&json, "")
    }

    fn any_type(&mut self, json: &Json, namespace: &str) -> Result<AvroId, SchemaError> {
        self.budget.spend(NODE_STEPS)?;
        let name = match json {
            Json::String(name) => name,
            Json::Object(_) => text_of(json, "type").ok_or_else(|| refusal_of("No type", json))?,
            Json::Array(branches) => return self.union(branches, namespace),
            _ => return Err(refusal_of("A type must be a string, an object or an array", json)),
        };
        let part = |key, lack| json.get(key).ok_or_else(|| refusal_of(lack, json));
        let kind = match (name, AvroKind::primitive(name)) {
            (_, Some(primitive)) => primitive,
            _ if json.as_str().is_some() => return self.type_reference(name, namespace),
            ("array", _) => AvroKind::Array(self.any_type(part("items", "Array has no items type")?, namespace)?),
            ("map", _) => AvroKind::Map(self.any_type(part("values", "Map has no values type")?, namespace)?),
            ("record" | "error" | "enum" | "fixed", _) => return self.definition(name, json, namespace),
            _ => return self.type_reference(name, namespace),
        };
        Ok(self.add(AvroNode { kind, naming: None, attributes: attributes(json, &TYPE_KEYS) }))
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<AvroId, SchemaError> {
        let mut ids = Vec::with_capacity(branches.len());
        for branch in branches {
            if branch.as_array().is_some() {
                return Err(refusal_of("Nested union", branch));
            }
            ids.push(self.any_type(branch, namespace)?);
        }
        let mut labels = BTreeSet::new();
        if let Some(label) = ids.iter().map(|&id| self.types[id].label()).find(|label| !labels.insert(*label)) {
            return Err(refusal("Duplicate in union", label));
        }
        Ok(self.add(AvroNode { kind: AvroKind::Union(ids), ..AvroNode::default() }))
    }

    /// Resolves a type name: to a type in the namespace, else to one without a namespace, else to one that is yet to be
    /// defined.
    fn type_reference(&mut self, name: &str, namespace: &str) -> Result<AvroId, SchemaError> {
        let full_name = if name.contains('.') { name.to_owned() } else { join_name(namespace, name) };
        self.budget.spend(name_steps(&full_name))?;
        let candidates = [full_name.as_str(), name].map(|name| self.types.named.get(name).copied());
        let mut candidates = candidates.into_iter().flatten();
        let defined = candidates.clone().find(|&id| is_defined(&self.types[id]));
        // Before Avro 1.12, an enclosing record without a namespace was found too.
        match defined.or_else(|| candidates.find(|id| !self.is_new && self.open.contains(id))) {
            Some(id) => Ok(id),
            None => self.node_of(&full_name),
        }
    }

    fn node_of(&mut self, full_name: &str) -> Result<AvroId, SchemaError> {
        self.budget.spend(4 * name_steps(full_name))?;
        if let Some(&id) = self.types.named.get(full_name) {
            return Ok(id);
        }
        let naming = AvroNaming { full_name: full_name.to_owned(), doc: None, aliases: Vec::new() };
        let id = self.add(AvroNode { naming: Some(naming.into()), ..AvroNode::default() });
        self.types.named.insert(full_name.to_owned(), id);
        Ok(id)
    }

    fn definition(&mut self, kind: &str, json: &Json, namespace: &str) -> Result<AvroId, SchemaError> {
        let naming = self.naming(json, namespace)?;
        let id = self.node_of(&naming.full_name)?;
        let mut attributes = attributes(json, &TYPE_KEYS);
        self.open.push(id);
        let kind = match kind {
            "enum" => {
                attributes.retain(|(key, _)| key != "default");
                self.enumeration(json)?
            }
            "fixed" => match json.get("size").and_then(Json::as_i64) {
                Some(size @ 0..=FIXED_BYTES_MAX) => AvroKind::Fixed(size as usize),
                _ => return Err(refusal_of("Invalid or no size", json)),
            },
            _ => self.record(json, kind == "error", &naming.full_name)?,
        };
        self.open.pop();
        let node = AvroNode { kind, naming: Some(naming.into()), attributes };
        if !is_defined(&self.types[id]) {
            self.types.nodes[id] = node;
        } else if !self.is_same_definition(&self.types[id], &node) {
            return Err(refusal("Can't redefine", node.label()));
        }
        Ok(id)
    }

    fn naming(&mut self, json: &Json, enclosing: &str) -> Result<AvroNaming, SchemaError> {
        let written = text_of(json, "name").ok_or_else(|| refusal_of("No name in schema", json))?;
        let (namespace, name) =
            written.rsplit_once('.').unwrap_or((text_of(json, "namespace").unwrap_or(enclosing), written));
        let full_name = join_name(namespace, name);
        for part in full_name.split('.') {
            self.check_name(part, "the name", &full_name)?;
        }
        if AvroKind::primitive(&full_name).is_some() {
            return Err(refusal("Schemas may not be named after primitives", name));
        }
        let mut aliases = Vec::new();
        for alias in aliases_of(json)? {
            let (space, name) = split_name(alias);
            self.check_name(name, "the alias", alias)?;
            self.budget.spend(4 * name_steps(namespace))?;
            // Java prints `.Name` without its dot, so in the stored text the alias refers to the type's own namespace.
            aliases.push(join_name(if space.is_empty() { namespace } else { space }, name));
        }
        Ok(AvroNaming { full_name, doc: text_of(json, "doc").map(str::to_owned), aliases: distinct(&aliases) })
    }

    fn record(&mut self, json: &Json, is_error: bool, full_name: &str) -> Result<AvroKind, SchemaError> {
        let listed = json.get("fields").and_then(Json::as_array);
        let listed = listed.ok_or_else(|| refusal_of("Record has no fields", json))?;
        let mut record = AvroRecord { is_error, fields: Vec::with_capacity(listed.len()), places: BTreeMap::new() };
        let namespace = split_name(full_name).0;
        for json in listed {
            let field = self.field(json, namespace)?;
            if record.places.insert(field.name.clone(), record.fields.len()).is_some() {
                return Err(refusal(&format!("Duplicate field in record {}", clipped(full_name)), &field.name));
            }
            record.fields.push(field);
        }
        Ok(AvroKind::Record(record.into()))
    }

    fn field(&mut self, json: &Json, namespace: &str) -> Result<AvroField, SchemaError> {
        self.budget.spend(NODE_STEPS)?;
        let name = text_of(json, "name").ok_or_else(|| refusal_of("No field name", json))?;
        self.check_name(name, "the field", name)?;
        let type_id = self.any_type(json.get("type").ok_or_else(|| refusal_of("No field type", json))?, namespace)?;
        let order = match json.get("order").map(|order| order.as_str().unwrap_or("").to_lowercase()).as_deref() {
            None | Some("ascending") => None,
            Some("descending") => Some("descending"),
            Some("ignore") => Some("ignore"),
            Some(_) => return Err(refusal_of("The order must be ascending, descending or ignore", json)),
        };
        Ok(AvroField {
            name: name.to_owned(),
            type_id,
            doc: text_of(json, "doc").map(str::to_owned),
            default: json.get("default").map(|value| defaults::read_default(value, &self.types[type_id].kind)),
            order,
            aliases: distinct(&aliases_of(json)?),
            attributes: attributes(json, &FIELD_KEYS),
        })
    }

    fn enumeration(&mut self, json: &Json) -> Result<AvroKind, SchemaError> {
        let listed = json.get("symbols").and_then(Json::as_array);
        let listed = listed.ok_or_else(|| refusal_of("Enum has no symbols", json))?;
        self.budget.spend(4 * listed.len())?;
        let mut symbols = Vec::with_capacity(listed.len());
        let mut places = BTreeMap::new();
        for symbol in listed {
            let symbol = symbol.as_str().ok_or_else(|| refusal_of("A symbol must be a string", symbol))?;
            self.check_name(symbol, "the symbol", symbol)?;
            if places.insert(symbol.to_owned(), symbols.len()).is_some() {
                return Err(refusal("Duplicate enum symbol", symbol));
            }
            symbols.push(symbol.to_owned());
        }
        match text_of(json, "default") {
            Some(symbol) if !places.contains_key(symbol) => {
                Err(refusal("The enum default is not one of its symbols", symbol))
            }
            default => Ok(AvroKind::Enum(AvroEnum { symbols, places, default: default.map(str::to_owned) }.into())),
        }
    }

    /// Whether a second definition of a name is identical to the first, except for docs and aliases. The named types in
    /// it have already been compared with their own first definitions.
    fn is_same_definition(&self, first: &AvroNode, second: &AvroNode) -> bool {
        let is_same = |a: &AvroId, b: &AvroId| {
            let first = &self.types[*a];
            let second = &self.types[*b];
            a == b || (first.naming.is_none() && second.naming.is_none() && self.is_same_definition(first, second))
        };
        // A normalized schema repeats a referenced type with its defaults formatted differently.
        let is_same_field = |a: &AvroField, b: &AvroField| {
            (&a.name, a.order) == (&b.name, b.order)
                && is_same(&a.type_id, &b.type_id)
                && defaults::are_equal(&a.attributes, &b.attributes)
                && (!self.is_new
                    || a.default.as_ref().map(defaults::identity) == b.default.as_ref().map(defaults::identity))
        };
        defaults::are_equal(&first.attributes, &second.attributes)
            && match (&first.kind, &second.kind) {
                (AvroKind::Array(a), AvroKind::Array(b)) | (AvroKind::Map(a), AvroKind::Map(b)) => is_same(a, b),
                (AvroKind::Union(a), AvroKind::Union(b)) => all_pairs_match(a, b, is_same),
                (AvroKind::Record(a), AvroKind::Record(b)) => all_pairs_match(&a.fields, &b.fields, is_same_field),
                (AvroKind::Enum(a), AvroKind::Enum(b)) => a.symbols == b.symbols,
                (AvroKind::Fixed(a), AvroKind::Fixed(b)) => a == b,
                (a, b) => a.name() == b.name(),
            }
    }

    fn check_name(&self, name: &str, role: &str, whole: &str) -> Result<(), SchemaError> {
        let cause = match name.chars().position(|one| !one.is_ascii_alphanumeric() && one != '_') {
            _ if !self.is_new => return Ok(()),
            _ if name.is_empty() => "Empty name",
            _ if name.starts_with(|one: char| one.is_ascii_digit()) => "Illegal initial character",
            Some(0) => "Illegal initial character",
            Some(_) => "Illegal character in",
            None => return Ok(()),
        };
        let name = clipped(name);
        let whole = clipped(whole);
        Err(SchemaError(format!(
            "{cause}: {name} (part of {role} \"{whole}\"). Names must match [A-Za-z_][A-Za-z0-9_]*"
        )))
    }

    fn add(&mut self, node: AvroNode) -> AvroId {
        self.types.nodes.push(node);
        self.types.nodes.len() - 1
    }
}

fn check_defined(types: &AvroTypes) -> Result<(), SchemaError> {
    let lacking = types.named.iter().find(|(_, id)| !is_defined(&types[**id]));
    lacking.map_or(Ok(()), |(name, _)| Err(refusal("Undefined schema", name)))
}

/// Whether a name's node has been filled in. A placeholder has the null kind, which no named type has.
fn is_defined(node: &AvroNode) -> bool {
    !matches!(node.kind, AvroKind::Null)
}

fn all_pairs_match<T>(a: &[T], b: &[T], is_same: impl Fn(&T, &T) -> bool) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
}

/// The string under `key`. As in Java, a value of another JSON type is treated as absent.
fn text_of<'a>(json: &'a Json, key: &str) -> Option<&'a str> {
    json.get(key)?.as_str()
}

fn aliases_of(json: &Json) -> Result<Vec<&str>, SchemaError> {
    let Some(aliases) = json.get("aliases") else { return Ok(Vec::new()) };
    let names = aliases.as_array().and_then(|aliases| aliases.iter().map(Json::as_str).collect());
    names.ok_or_else(|| refusal_of("The aliases must be an array of strings", aliases))
}

fn distinct(names: &[impl AsRef<str>]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.iter().map(AsRef::as_ref).filter(|name| seen.insert(*name)).map(str::to_owned).collect()
}

fn attributes(json: &Json, known: &[&str]) -> AvroAttributes {
    json.as_object().unwrap_or_default().iter().filter(|(key, _)| !known.contains(&key.as_str())).cloned().collect()
}

fn refusal(cause: &str, what: &str) -> SchemaError {
    SchemaError(format!("{cause}: {}", clipped(what)))
}

fn refusal_of(cause: &str, json: &Json) -> SchemaError {
    refusal(cause, &json.to_string())
}
