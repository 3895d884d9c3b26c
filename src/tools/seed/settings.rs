//! The settings in the file of a topic or a group, and how they differ from those in a cluster. Pure.
//!
//! Invariant: a sensitive value is never printed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::change::PlanSummary;
use crate::quantities::setting_value;
use crate::retention_settings::CLEANUP_POLICY;
use ottla_base::error::ErrorCode;
use ottla_client::{ConfigChange, ConfigDescription, ConfigResource, Refusal};
use ottla_config::queues::DELAY_PAUSED;
use ottla_config::{PropertyEntry, group_row, parse_properties, topic_row};

pub(super) const PARTITIONS: &str = "partitions";
pub(super) const REPLICATION_FACTOR: &str = "replication.factor";
pub(super) const ENCRYPT: &str = "ottla.encrypt";
pub(super) const MESSAGE_BYTES_MAX: &str = "max.message.bytes";

/// A properties file.
pub(super) struct SettingsFile {
    pub file: PathBuf,
    /// The values, with units converted to plain numbers.
    pub values: BTreeMap<String, String>,
    pub lines: BTreeMap<String, usize>,
}

/// The changes needed to make a resource's settings match its file.
#[derive(Default)]
pub(super) struct SettingsDiff {
    pub changes: Vec<ConfigChange>,
    /// One description for each value that is set.
    pub details: Vec<String>,
    /// The resource's own settings that the file lacks, as `key=value`. They are among the changes if they are pruned.
    pub extra: Vec<String>,
}

impl SettingsFile {
    pub(super) fn empty(file: &Path) -> SettingsFile {
        SettingsFile { file: file.to_owned(), values: BTreeMap::new(), lines: BTreeMap::new() }
    }

    pub(super) fn parse(file: &Path, text: &str) -> Result<SettingsFile, String> {
        let mut settings = SettingsFile::empty(file);
        for (key, PropertyEntry { value, line }) in parse_properties(text)? {
            settings.values.insert(key.clone(), setting_value(&key, value.trim()));
            settings.lines.insert(key, line);
        }
        Ok(settings)
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// Puts the file and the line of `key` before a message.
    pub(super) fn blame(&self, key: &str, message: &str) -> String {
        let line = self.lines.get(key).map(|line| format!("line {line}: ")).unwrap_or_default();
        format!("{}: {line}{message}", self.file.display())
    }

    /// The error for a request that the cluster rejected. Only the broker's message identifies which setting is the
    /// cause.
    pub(super) fn rejection(&self, operation: &str, refusal: &Refusal) -> String {
        let named = self.lines.keys().filter(|key| refusal.message.contains(*key)).max_by_key(|key| key.len());
        let key = match refusal.code {
            ErrorCode::InvalidReplicationFactor => REPLICATION_FACTOR,
            ErrorCode::InvalidPartitions => PARTITIONS,
            _ => named.map_or("", String::as_str),
        };
        self.blame(key, &format!("cannot {operation} {refusal}"))
    }

    /// Compares the file with the live settings. `is_kept` selects settings that are not treated as extra even
    /// though the file lacks them.
    pub(super) fn diff(
        &self,
        of: &ConfigResource,
        live: &[ConfigDescription],
        prunes: bool,
        is_kept: impl Fn(&ConfigDescription) -> bool,
        summary: &mut PlanSummary,
    ) -> SettingsDiff {
        let mut diff = SettingsDiff::default();
        for (key, value) in &self.values {
            let current = live.iter().find(|it| it.effective.name == *key);
            let is_own = current.is_some_and(|it| it.effective.source == of.own_source());
            let is_sensitive = current.is_some_and(|it| it.is_sensitive);
            let old = current.and_then(|it| it.effective.value.as_deref());
            if is_own && is_sensitive {
                let message = format!("the cluster hides the value of {key}, so it is not compared or changed");
                summary.warnings.push(self.blame(key, &message));
            } else if !is_own || old.is_none_or(|old| canonical(key, old) != canonical(key, value)) {
                let origin = if is_own { "" } else { " (inherited)" };
                diff.details.push(match old {
                    _ if is_sensitive || looks_secret(key) => format!("{key}=(hidden)"),
                    Some(old) if !old.is_empty() => format!("{key}: {old}{origin} -> {value}"),
                    _ => assignment(key, value),
                });
                diff.changes.push(ConfigChange { name: key.clone(), value: Some(value.clone()) });
            }
        }
        for setting in own_settings(of, live).filter(|it| !self.values.contains_key(&it.effective.name) && !is_kept(it))
        {
            let name = &setting.effective.name;
            diff.extra.push(assignment(name, setting.effective.value.as_deref().unwrap_or("(hidden)")));
            diff.changes.extend(prunes.then(|| ConfigChange { name: name.clone(), value: None }));
        }
        diff
    }
}

/// The settings that are set on the resource itself, except those that a reassignment or a pause sets for a while.
pub(super) fn own_settings<'a>(
    of: &ConfigResource,
    live: &'a [ConfigDescription],
) -> impl Iterator<Item = &'a ConfigDescription> + use<'a> {
    let source = of.own_source();
    let is_temporary = |key: &str| key.ends_with(".replication.throttled.replicas") || key == DELAY_PAUSED;
    live.iter().filter(move |it| it.effective.source == source && !is_temporary(&it.effective.name))
}

pub(super) fn effective_value<'a>(live: &'a [ConfigDescription], key: &str) -> Option<&'a str> {
    live.iter().find(|it| it.effective.name == key)?.effective.value.as_deref()
}

pub(super) fn is_enabled(live: &[ConfigDescription], key: &str) -> bool {
    effective_value(live, key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// `key=value`, for a plan.
pub(super) fn assignment(key: &str, value: &str) -> String {
    format!("{key}={}", if looks_secret(key) { "(hidden)" } else { value })
}

/// Normalizes a value, so that equivalent values such as `TRUE` and `true`, or `0.50` and `0.5`, compare equal.
fn canonical(key: &str, value: &str) -> String {
    let printed = topic_row(key).or_else(|| group_row(key)).map_or_else(|| value.to_owned(), |row| row.printed(value));
    if key != CLEANUP_POLICY {
        return printed;
    }
    let mut policies = Vec::from_iter(printed.split(','));
    policies.sort_unstable();
    policies.join(",")
}

/// Guesses from its key whether a setting is sensitive, because the cluster cannot report that for a new topic.
fn looks_secret(key: &str) -> bool {
    ["password", "secret", "jaas"].iter().any(|word| key.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::{ConfigSource, ConfigValue};

    /// A setting without a value is sensitive.
    fn live(text: &str) -> Vec<ConfigDescription> {
        let setting = |text: &str| {
            let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value.into())));
            let effective = ConfigValue { name: name.into(), value, source: ConfigSource::Topic };
            let is_sensitive = effective.value.is_none();
            ConfigDescription { effective, is_read_only: false, is_sensitive, synonyms: Vec::new() }
        };
        text.split_whitespace().map(setting).collect()
    }

    #[test]
    fn only_a_different_meaning_is_a_change() {
        for (file, cluster, expected) in [
            ("retention.ms = 1d", "retention.ms=86400000", ""),
            ("cleanup.policy=delete, compact", "cleanup.policy=compact,delete", ""),
            ("min.cleanable.dirty.ratio=.50\npreallocate=TRUE", "min.cleanable.dirty.ratio=0.5 preallocate=true", ""),
            ("vendor.key=1", "vendor.key leader.replication.throttled.replicas=*", ""),
            ("vendor.password=1", "", "vendor.password=(hidden)"),
            ("retention.ms=2", "retention.ms=1 segment.ms=5", "retention.ms: 1 -> 2, segment.ms=5"),
        ] {
            let file = SettingsFile::parse(Path::new("t"), file).unwrap();
            let topic = ConfigResource::Topic("t".into());
            let diff = file.diff(&topic, &live(cluster), false, |_| false, &mut PlanSummary::default());
            assert_eq!(diff.changes.len(), diff.details.len());
            assert_eq!([diff.details, diff.extra].concat().join(", "), expected);
        }
    }
}
