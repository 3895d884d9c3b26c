//! The content that a schema ID identifies: the schema text with its references, metadata and rules. Also subject
//! versions, each of which has an ID.

use std::sync::{Arc, OnceLock};

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use crate::annotations::{RuleSet, SchemaMetadata, number, or_default};
use crate::errors;
use ottla_base::ids::WallMillis;
use ottla_schemas::SchemaType;
use ottla_web::WebError;

/// Confluent's schema GUID: an MD5 digest, which is also sent in record headers.
pub(crate) type Guid = [u8; 16];

/// The version number that means "latest".
pub(crate) const LATEST: i32 = -1;

/// The memory overhead of a string in a tree, excluding its text.
pub(crate) const STRING_BYTES: usize = 80;
/// The memory that one version uses in the state's indexes.
pub(crate) const VERSION_BYTES: usize = 1536;
/// The memory needed to parse each name, value or statement of a schema.
const TOKEN_BYTES: usize = 400;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SchemaReference {
    #[serde(deserialize_with = "or_default")]
    pub name: String,
    /// A subject without a context is resolved in the context of the referencing schema.
    #[serde(deserialize_with = "or_default")]
    pub subject: String,
    #[serde(deserialize_with = "number")]
    pub version: i32,
}

/// A schema as it appears in requests and records.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SchemaContent {
    /// Empty for Avro. Another registry may have stored a type that this one does not know.
    #[serde(deserialize_with = "or_default")]
    pub schema_type: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaReference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Box<SchemaMetadata>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Box<RuleSet>>,
    #[serde(deserialize_with = "or_default")]
    pub schema: String,
    /// The MD5 of [`ottla_schemas::ParsedSchema::identity`], computed on first use; `None` if the text does not parse.
    #[serde(skip)]
    pub identity: OnceLock<Option<Guid>>,
}

/// One version of a subject.
#[derive(Clone, Debug)]
pub(crate) struct SchemaVersion {
    pub subject: Arc<str>,
    pub version: i32,
    pub id: i32,
    pub guid: Guid,
    /// Shared by the versions with this id.
    pub content: Arc<SchemaContent>,
    pub is_deleted: bool,
    /// The timestamp of its record.
    pub at_ms: WallMillis,
    /// Record fields that this registry does not recognize, preserved for when the record is rewritten.
    pub unknown: serde_json::Map<String, serde_json::Value>,
}

impl SchemaContent {
    pub(crate) fn type_name(&self) -> &str {
        if self.schema_type.is_empty() { SchemaType::Avro.name() } else { &self.schema_type }
    }

    pub(crate) fn known_type(&self) -> Result<SchemaType, WebError> {
        let name = self.type_name();
        let unknown = || errors::invalid_schema(format!("schemaType must be AVRO, JSON or PROTOBUF, not '{name}'"));
        SchemaType::named(name).ok_or_else(unknown)
    }

    pub(crate) fn guid(&self) -> Guid {
        let mut md5 = Md5::new_with_prefix(&self.schema);
        for SchemaReference { name, subject, version } in &self.references {
            md5 = md5.chain_update(name).chain_update(subject).chain_update(version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            md5.update([1]);
            metadata.hash(&mut md5);
        }
        if let Some(rules) = &self.rule_set {
            md5.update([1]);
            rules.hash(&mut md5);
        }
        md5.finalize().into()
    }

    /// True if both schemas may share an ID. Equal GUIDs are not enough: they do not cover the schema type, and MD5 has
    /// collisions.
    pub(crate) fn is_same(&self, other: &SchemaContent) -> bool {
        (self.type_name(), &self.schema, &self.references) == (other.type_name(), &other.schema, &other.references)
            && (&self.metadata, &self.rule_set) == (&other.metadata, &other.rule_set)
    }

    pub(crate) fn property(&self, key: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(key).map(String::as_str)
    }

    /// The size that counts against `ottla.registry.bytes.max`.
    pub(crate) fn bytes(&self) -> usize {
        let is_bare = self.references.is_empty() && self.metadata.is_none() && self.rule_set.is_none();
        self.schema.len() + if is_bare { 0 } else { json_bytes(&(&self.references, &self.metadata, &self.rule_set)) }
    }

    /// The memory used in addition to [`SchemaContent::bytes`].
    pub(crate) fn overhead_bytes(&self) -> usize {
        let annotations =
            self.metadata.iter().map(|it| it.string_count()).chain(self.rule_set.iter().map(|it| it.string_count()));
        STRING_BYTES * (4 * self.references.len() + annotations.sum::<usize>())
    }
}

/// Estimates the memory needed to parse and compare the schema in `text`.
pub(crate) fn schema_cost(text: &[u8]) -> usize {
    4 * text.len() + TOKEN_BYTES * text.iter().filter(|byte| b",{[;=".contains(byte)).count().min(1_000_000)
}

/// The size of a value as JSON.
pub(crate) fn json_bytes(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}
