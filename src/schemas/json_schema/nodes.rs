//! The schema representation used for comparison: a graph of nodes that each have one kind, and hold only what the
//! rules examine.
//!
//! Invariants: equal subschemas in one graph share one node. A `$ref` never points to another `$ref`.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

pub(super) struct JsonGraph {
    pub nodes: Vec<JsonNode>,
    /// The target of each [`JsonKind::Reference`].
    pub targets: Vec<JsonNodeId>,
    pub root: JsonNodeId,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct JsonNodeId {
    pub index: usize,
    /// Equal for identically written subschemas, even across graphs. Used only to choose which pair to try first.
    pub fingerprint: u64,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct JsonNode {
    pub kind: JsonKind,
    pub has_default: bool,
    /// `"connect.type": "bytes"`.
    pub is_bytes: bool,
    /// A hash of the annotations, such as the title and description. They distinguish two members of a combination.
    pub notes: u64,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) enum JsonKind {
    Empty,
    False,
    Boolean,
    Null,
    String {
        limits: JsonLimits,
        pattern: Option<String>,
    },
    Number {
        limits: JsonLimits,
        multiple_of: Option<String>,
        is_integer: bool,
    },
    /// The value, normalised and printed.
    Const(String),
    Enum(BTreeSet<String>),
    Not(JsonNodeId),
    /// `if`, `then` and `else`.
    Conditional(Vec<Option<JsonNodeId>>),
    Object(Box<JsonObjectShape>),
    Array(Box<JsonArrayShape>),
    Combined(JsonCombination),
    /// The ID's index points into [`JsonGraph::targets`].
    Reference(JsonNodeId),
    /// A `$ref` in a stored schema whose target another registry fetched. It is compatible only with itself.
    Unresolved(String),
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct JsonObjectShape {
    pub properties: BTreeMap<String, JsonNodeId>,
    pub required: BTreeSet<String>,
    pub patterns: Vec<(String, JsonNodeId)>,
    pub dependent_names: BTreeMap<String, BTreeSet<String>>,
    pub dependent_schemas: BTreeMap<String, JsonNodeId>,
    pub property_names: Option<JsonNodeId>,
    pub rest: JsonUnlistedRules,
    pub limits: JsonLimits,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct JsonArrayShape {
    /// The schema of all items, if there is no tuple.
    pub items: Option<JsonNodeId>,
    pub tuple: Vec<JsonNodeId>,
    pub contains: Option<JsonNodeId>,
    pub is_unique: bool,
    pub rest: JsonUnlistedRules,
    pub limits: JsonLimits,
}

/// The constraints on properties or items that are not listed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct JsonUnlistedRules {
    pub additional: JsonAdditional,
    pub unevaluated: Option<JsonNodeId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum JsonAdditional {
    Allowed,
    Forbidden,
    Schema(JsonNodeId),
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct JsonCombination {
    pub criterion: JsonCriterion,
    /// The members, without duplicates.
    pub members: Vec<JsonNodeId>,
    /// True if the schema listed only one member.
    pub is_single: bool,
    /// True if the combination represents several kinds in one schema, rather than an explicit `allOf`.
    pub is_implied: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum JsonCriterion {
    All,
    Any,
    One,
}

/// Keywords such as `maxLength`, each with the bits of its value as an `f64`.
pub(super) type JsonLimits = Vec<(&'static str, u64)>;

impl JsonGraph {
    pub fn node(&self, id: JsonNodeId) -> &JsonNode {
        &self.nodes[id.index]
    }

    /// The node itself, or its target if it is a `$ref`.
    pub fn followed(&self, id: JsonNodeId) -> JsonNodeId {
        if let JsonKind::Reference(target) = self.node(id).kind { self.targets[target.index] } else { id }
    }
}

impl Hash for JsonNodeId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.fingerprint);
    }
}

impl From<JsonKind> for JsonNode {
    fn from(kind: JsonKind) -> JsonNode {
        JsonNode { kind, has_default: false, is_bytes: false, notes: 0 }
    }
}

impl JsonCombination {
    pub fn new(criterion: JsonCriterion, mut members: Vec<JsonNodeId>) -> JsonCombination {
        let is_single = members.len() == 1;
        let mut seen = BTreeSet::new();
        members.retain(|member| seen.insert(member.index));
        JsonCombination { criterion, members, is_single, is_implied: false }
    }
}
