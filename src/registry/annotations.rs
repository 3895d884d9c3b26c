//! Metadata and rule sets, which are stored with a schema for clients to use. Clients execute the rules; the registry
//! only stores them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use ottla_web::WebError;

/// The property that pins a schema to its version.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SchemaMetadata {
    #[serde(skip_serializing_if = "PackedTags::is_empty")]
    tags: PackedTags,
    #[serde(deserialize_with = "texts", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub sensitive: BTreeSet<String>,
}

/// The tags of each path, as canonical JSON; `None` if there are no tags. A tree would take 25 times as much memory.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct PackedTags(Option<Arc<str>>);

type TagTree = BTreeMap<String, BTreeSet<String>>;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<SchemaRule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<SchemaRule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<SchemaRule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SchemaRule {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    #[serde(deserialize_with = "or_default")]
    kind: RuleKind,
    #[serde(deserialize_with = "or_default")]
    mode: RuleMode,
    #[serde(skip_serializing_if = "Option::is_none")]
    r#type: Option<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    tags: BTreeSet<String>,
    #[serde(deserialize_with = "texts", skip_serializing_if = "BTreeMap::is_empty")]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_failure: Option<String>,
    #[serde(deserialize_with = "or_default")]
    disabled: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleKind {
    #[default]
    Transform,
    Condition,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleMode {
    Upgrade,
    Downgrade,
    UpDown,
    Write,
    Read,
    #[default]
    WriteRead,
}

/// Reads `null` as if the field were absent.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// Deserializes a map of strings. Numbers and booleans are accepted as values too.
fn texts<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values: BTreeMap<String, serde_json::Value> = or_default(from)?;
    let text = |value: serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Ok(values.into_iter().filter(|(_, value)| !value.is_null()).map(|(key, value)| (key, text(value))).collect())
}

/// Deserializes an integer. As in Jackson, it may be given as a string. `null` is treated as an absent field.
pub(crate) fn number<'de, D: Deserializer<'de>, T: From<i32> + Default>(from: D) -> Result<T, D::Error> {
    let number = match serde_json::Value::deserialize(from)? {
        serde_json::Value::Null => return Ok(T::default()),
        serde_json::Value::String(text) => text.trim().parse().ok(),
        other => other.as_i64().and_then(|number| i32::try_from(number).ok()),
    };
    number.map(T::from).ok_or_else(|| serde::de::Error::custom("an ID or version must be a 32-bit integer"))
}

impl PackedTags {
    fn of(tags: &TagTree) -> PackedTags {
        PackedTags(serde_json::to_string(tags).ok().filter(|_| !tags.is_empty()).map(Arc::from))
    }

    /// Like [`PackedTags::tree`], but uses a fraction of the memory.
    fn lists(&self) -> BTreeMap<String, Vec<String>> {
        self.0.as_deref().map(|text| serde_json::from_str(text).expect("it was written as JSON")).unwrap_or_default()
    }

    fn tree(&self) -> TagTree {
        self.lists().into_iter().map(|(path, tags)| (path, tags.into_iter().collect())).collect()
    }

    fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

impl Serialize for PackedTags {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.lists().serialize(to)
    }
}

impl<'de> Deserialize<'de> for PackedTags {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<PackedTags, D::Error> {
        or_default(from).map(|tags| PackedTags::of(&tags))
    }
}

impl SchemaMetadata {
    /// The number of strings in the metadata. Each one costs an allocation and a tree entry.
    pub(crate) fn string_count(&self) -> usize {
        2 * self.properties.len() + self.sensitive.len()
    }

    /// Merges the layers, with later ones overriding earlier ones. Returns `None` if no layer is present.
    pub(crate) fn merged(layers: [Option<&SchemaMetadata>; 3]) -> Option<SchemaMetadata> {
        layers.into_iter().flatten().cloned().reduce(|mut below, above| {
            below.tags = PackedTags::of(&below.tags.tree().into_iter().chain(above.tags.tree()).collect());
            below.properties.extend(above.properties);
            below.sensitive.extend(above.sensitive);
            below
        })
    }

    /// True if both are equal except for [`VERSION_PROPERTY`]. Absent metadata is treated as empty.
    pub(crate) fn eq_ignoring_version(one: Option<&SchemaMetadata>, other: Option<&SchemaMetadata>) -> bool {
        let empty = SchemaMetadata::default();
        let [one, other] = [one, other].map(|metadata| metadata.unwrap_or(&empty));
        let [mine, its] = [one, other].map(|of| of.properties.iter().filter(|(key, _)| *key != VERSION_PROPERTY));
        (&one.tags, &one.sensitive) == (&other.tags, &other.sensitive) && mine.eq(its)
    }

    /// The fields that `validateFields` protects.
    pub(crate) fn reserved(&self) -> BTreeSet<&str> {
        let names = self.properties.get("confluent:reserved").into_iter().flat_map(|names| names.split(','));
        names.map(str::trim).filter(|name| !name.is_empty()).collect()
    }

    pub(crate) fn hash(&self, md5: &mut Md5) {
        let tags = self.tags.lists();
        let tags = tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(key, value)| [key, value]);
        tags.chain(properties).chain(&self.sensitive).for_each(|text| md5.update(text));
    }
}

impl RuleSet {
    /// Merges the layers, with later ones overriding earlier ones rule by rule. Returns `None` if no layer is present.
    pub(crate) fn merged(layers: [Option<&RuleSet>; 3]) -> Option<RuleSet> {
        let merge = |mut below: Vec<SchemaRule>, above: Vec<SchemaRule>| {
            let names: BTreeSet<&str> = above.iter().map(|rule| rule.name.as_str()).collect();
            below.retain(|rule| !names.contains(rule.name.as_str()));
            [below, above].concat()
        };
        layers.into_iter().flatten().cloned().reduce(|below, above| RuleSet {
            migration_rules: merge(below.migration_rules, above.migration_rules),
            domain_rules: merge(below.domain_rules, above.domain_rules),
            encoding_rules: merge(below.encoding_rules, above.encoding_rules),
            enable_at: above.enable_at.or(below.enable_at),
        })
    }

    pub(crate) fn check(&self) -> Result<(), WebError> {
        let mut names = BTreeSet::new();
        for (index, rule) in self.rules().enumerate() {
            let is_migration = matches!(rule.mode, RuleMode::Upgrade | RuleMode::Downgrade | RuleMode::UpDown);
            let why = match index < self.migration_rules.len() {
                _ if !rule.has_legal_name() => {
                    "Rule names must be 1 to 64 letters, digits, _ or -, and start with a letter or _"
                }
                _ if !names.insert(&rule.name) => "Found rule with duplicate name",
                _ if rule.r#type.is_none() => "Missing rule type",
                true if !is_migration => "Migration rules can only be UPGRADE, DOWNGRADE, UPDOWN",
                false if is_migration => "Domain and encoding rules can only be WRITE, READ, WRITEREAD",
                _ if !rule.has_legal_actions() => {
                    "A rule can have only one action, or two if its mode is WRITEREAD or UPDOWN"
                }
                _ => continue,
            };
            return Err(WebError::new(42210, format!("Invalid ruleSet: rule '{:.64}': {why}", rule.name)));
        }
        Ok(())
    }

    /// Like [`SchemaMetadata::string_count`]. Each rule itself counts as sixteen strings.
    pub(crate) fn string_count(&self) -> usize {
        self.rules().map(|rule| 16 + rule.tags.len() + 2 * rule.params.len()).sum()
    }

    pub(crate) fn has_type(&self, rule_type: &str) -> bool {
        self.rules().any(|rule| rule.r#type.as_deref() == Some(rule_type))
    }

    pub(crate) fn hash(&self, md5: &mut Md5) {
        for rule in self.rules() {
            let kind_and_mode = Some(format!("{:?}{:?}", rule.kind, rule.mode).to_uppercase());
            let front = [&rule.name].into_iter().chain(&rule.doc).chain(&kind_and_mode).chain(&rule.r#type);
            let params = rule.params.iter().flat_map(|(key, value)| [key, value]);
            let back = rule.expr.iter().chain(&rule.on_success).chain(&rule.on_failure);
            front.chain(&rule.tags).chain(params).chain(back).for_each(|text| md5.update(text));
            if rule.disabled {
                md5.update([1]);
            }
        }
        self.enable_at.iter().for_each(|text| md5.update(text));
    }

    fn rules(&self) -> impl Iterator<Item = &SchemaRule> {
        self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules)
    }
}

impl SchemaRule {
    fn has_legal_name(&self) -> bool {
        self.name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && self.name.chars().count() <= 64
            && self.name.chars().all(|one| one.is_alphanumeric() || matches!(one, '_' | '-'))
    }

    fn has_legal_actions(&self) -> bool {
        let most = if matches!(self.mode, RuleMode::WriteRead | RuleMode::UpDown) { 2 } else { 1 };
        self.on_success.iter().chain(&self.on_failure).all(|actions| actions.split(',').count() <= most)
    }
}
