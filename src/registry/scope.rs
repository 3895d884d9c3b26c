//! The config and the mode of a scope: a subject, a context, or the whole registry, whose name is empty.

use serde::{Deserialize, Serialize};

use crate::annotations::{RuleSet, SchemaMetadata};
use crate::content::{STRING_BYTES, VERSION_BYTES};
use ottla_base::memory::{StateAllowance, schema_bytes};
use ottla_config::BrokerSettings;
use ottla_schemas::ComparisonPolicy;

/// The broker settings that configure the registry.
#[derive(Debug)]
pub(crate) struct RegistrySettings {
    pub level: String,
    pub mode_mutability: bool,
    pub versions_max: usize,
    pub bytes_max: usize,
    /// The registry's share of `ottla.memory.bytes`.
    pub memory_bytes_max: usize,
    /// The per-principal allowances for the three limits above.
    pub allowances: [StateAllowance; 3],
}

macro_rules! scope_config {
    ($($field:ident: $kind:ty,)*) => {
        /// The config of a scope; a field that is `None` is inherited.
        #[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(crate) struct ScopeConfig {
            $(#[serde(skip_serializing_if = "Option::is_none")] pub $field: Option<$kind>,)*
        }

        impl ScopeConfig {
            /// Merges two configs. Fields that this config does not set are taken from `below`.
            pub(crate) fn over(self, below: &ScopeConfig) -> ScopeConfig {
                ScopeConfig { $($field: self.$field.or_else(|| below.$field.clone()),)* }
            }
        }
    };
}

scope_config! {
    alias: String,
    normalize: bool,
    validate_fields: bool,
    validate_new_schemas: bool,
    validate_rules: bool,
    compatibility_level: String,
    compatibility_policy: String,
    compatibility_group: String,
    default_metadata: SchemaMetadata,
    override_metadata: SchemaMetadata,
    default_rule_set: RuleSet,
    override_rule_set: RuleSet,
}

/// The compatibility required between a new schema and earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CompatibilityLevel {
    /// The new schema can read data written with earlier ones.
    pub backward: bool,
    /// Earlier schemas can read data written with the new one.
    pub forward: bool,
    /// The check covers all earlier schemas, not only the latest.
    pub transitive: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum RegistryMode {
    ReadWrite,
    ReadOnly,
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    Import,
}

impl RegistrySettings {
    pub(crate) fn of(broker: &BrokerSettings, memory_limit_bytes: usize) -> RegistrySettings {
        RegistrySettings {
            level: broker.ottla_registry_compatibility_level.to_uppercase(),
            mode_mutability: broker.ottla_registry_mode_mutability,
            versions_max: usize::try_from(broker.ottla_registry_versions_max).unwrap_or(usize::MAX),
            bytes_max: usize::try_from(broker.ottla_registry_bytes_max).unwrap_or(usize::MAX),
            memory_bytes_max: schema_bytes(memory_limit_bytes),
            allowances: Default::default(),
        }
    }
}

impl ScopeConfig {
    /// The compatibility level. An unknown level stored by another registry is treated as the strictest.
    pub(crate) fn level(&self) -> CompatibilityLevel {
        let strictest = CompatibilityLevel { backward: true, forward: true, transitive: true };
        self.compatibility_level.as_deref().and_then(CompatibilityLevel::named).unwrap_or(strictest)
    }

    /// The memory that the config uses in addition to its size as JSON.
    pub(crate) fn overhead_bytes(&self) -> usize {
        let metadata = self.default_metadata.iter().chain(&self.override_metadata).map(SchemaMetadata::string_count);
        let rules = self.default_rule_set.iter().chain(&self.override_rule_set).map(RuleSet::string_count);
        VERSION_BYTES + STRING_BYTES * metadata.chain(rules).sum::<usize>()
    }

    pub(crate) fn policy(&self) -> ComparisonPolicy {
        let is_lenient = self.compatibility_policy.as_ref().is_some_and(|name| name.eq_ignore_ascii_case("LENIENT"));
        if is_lenient { ComparisonPolicy::Lenient } else { ComparisonPolicy::Strict }
    }
}

impl CompatibilityLevel {
    pub(crate) fn named(name: &str) -> Option<CompatibilityLevel> {
        let name = name.to_uppercase();
        let direction = name.strip_suffix("_TRANSITIVE");
        let (backward, forward) = match direction.unwrap_or(&name) {
            "NONE" if direction.is_none() => (false, false),
            "BACKWARD" => (true, false),
            "FORWARD" => (false, true),
            "FULL" => (true, true),
            _ => return None,
        };
        Some(CompatibilityLevel { backward, forward, transitive: direction.is_some() })
    }
}

impl RegistryMode {
    pub(crate) fn named(name: &str) -> Option<RegistryMode> {
        serde_json::from_value(name.to_uppercase().into()).ok()
    }

    pub(crate) fn is_read_only(self) -> bool {
        matches!(self, RegistryMode::ReadOnly | RegistryMode::ReadOnlyOverride)
    }
}
