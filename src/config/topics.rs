//! Topic settings: per-topic overrides on top of the broker's defaults.
//!
//! Invariants: pure. An invalid override is treated as absent, so a value stored by another version is harmless. Error
//! messages match Kafka's (`LogConfig`).

use std::collections::BTreeMap;

use super::describe::{DescribedSetting, Synonym};
use super::foreign_topics;
use super::layers::{Config, SettingSource};
use super::queues::DelaySettings;
use super::schema_settings::SubjectStrategy;
use super::startup::{NO_ROOT_KEY, lag_conflict};
use super::table::{SettingRow, TOPIC_ROWS, TopicSettings, topic_row};
use super::value::{SettingType, Valid};
use ottla_base::ids::{JOB_ARCHIVE_TOPIC, internal_topics};

impl Config {
    /// Returns a topic's settings with `overrides` applied on top of the broker's defaults.
    pub fn topic(&self, overrides: &BTreeMap<String, String>) -> TopicSettings {
        let mut settings = TopicSettings::read(&|name: &str| self.override_or_inherited(topic_row(name)?, overrides));
        if let Some(bytes) = settings.internal_segment_bytes {
            settings.segment_bytes = bytes;
        }
        settings
    }

    /// True for the topics that the broker itself writes: the internal topics, the job archive and the schema
    /// registry's topic.
    pub fn is_own_topic(&self, name: &str) -> bool {
        internal_topics::is_internal(name) || name == JOB_ARCHIVE_TOPIC || name == self.broker().ottla_registry_topic
    }

    /// Validates the complete set of overrides that a topic will have. The error is Kafka's message for INVALID_CONFIG.
    pub fn check_topic(&self, overrides: &BTreeMap<String, String>) -> Result<(), String> {
        let topic = self.topic(overrides);
        for (name, value) in overrides.iter().filter(|(name, _)| topic_row(name).is_none()) {
            foreign_topics::check(name, value, &topic, self.broker().ottla_old_request_versions_enable)?;
        }
        for row in TOPIC_ROWS {
            if let Some(text) = overrides.get(row.name) {
                row.parse(row.name, text)?;
            }
        }
        let least_ms = topic.min_compaction_lag_ms;
        let most_ms = topic.max_compaction_lag_ms;
        if least_ms > most_ms {
            return Err(lag_conflict(least_ms, most_ms));
        }
        if topic.ottla_encrypt && self.broker().root_key_source().is_none() {
            return Err(NO_ROOT_KEY.into());
        }
        DelaySettings::of(self, overrides).map_or(Ok(()), |delay| delay.check(self, &topic))?;
        if topic.remote_storage_enable { self.check_tiered(&topic) } else { Ok(()) }
    }

    /// Describes every setting of a topic with these overrides, for DescribeConfigs.
    pub fn describe_topic(&self, overrides: &BTreeMap<String, String>) -> Vec<DescribedSetting> {
        let listed = TOPIC_ROWS.iter().filter(|row| !row.is_hidden || overrides.contains_key(row.name));
        let foreign = overrides.iter().filter(|(name, _)| foreign_topics::is_foreign(name)).map(|(name, value)| {
            let name = name.clone();
            let value = Some(value.clone());
            let source = SettingSource::Topic.code();
            let synonyms = vec![Synonym { name: name.clone(), value: value.clone(), source }];
            let kind = SettingType::String.code();
            let documentation = "Accepted for compatibility; has no effect.";
            DescribedSetting { name, value, read_only: false, source, sensitive: false, kind, documentation, synonyms }
        });
        listed.map(|row| self.describe_override(row, overrides, SettingSource::Topic)).chain(foreign).collect()
    }

    /// Describes one setting of a resource whose overrides have the source `of`.
    pub(super) fn describe_override(
        &self,
        row: &SettingRow,
        overrides: &BTreeMap<String, String>,
        of: SettingSource,
    ) -> DescribedSetting {
        let value = self.override_or_inherited(row, overrides).map(|text| row.printed(&text));
        let mut synonyms = Vec::new();
        if own(row, overrides).is_some() {
            synonyms.push(Synonym { name: row.name.to_owned(), value: value.clone(), source: of.code() });
        }
        if let Some((key, _)) = row.synonyms.first() {
            synonyms.extend(self.synonyms(key, row.sensitive()));
        }
        DescribedSetting {
            name: row.name.to_owned(),
            value,
            read_only: false,
            source: synonyms.first().map_or(SettingSource::Default.code(), |synonym| synonym.source),
            sensitive: row.sensitive(),
            kind: row.kind.code(),
            documentation: row.help,
            synonyms,
        }
    }

    /// The raw value of a resource's key: its override, otherwise the value of the first broker key in the synonym
    /// chain that has one, otherwise the default.
    pub(super) fn override_or_inherited(
        &self,
        row: &SettingRow,
        overrides: &BTreeMap<String, String>,
    ) -> Option<String> {
        let inherited = || {
            row.synonyms
                .iter()
                .find_map(|(key, unit_ms)| Some(to_topic_units(row, self.text_or_default(key)?, *unit_ms)))
        };
        own(row, overrides).cloned().or_else(inherited).or_else(|| row.default.map(str::to_owned))
    }
}

impl TopicSettings {
    /// The subject strategies with which keys and values are validated against the schema registry. `None` means no
    /// validation.
    pub fn schema_validation(&self) -> [Option<SubjectStrategy>; 2] {
        let key = self.redpanda_key_subject_name_strategy.or(self.confluent_key_subject_name_strategy);
        let value = self.redpanda_value_subject_name_strategy.or(self.confluent_value_subject_name_strategy);
        [
            (self.confluent_key_schema_validation || self.redpanda_key_schema_id_validation, key),
            (self.confluent_value_schema_validation || self.redpanda_value_schema_id_validation, value),
        ]
        .map(|(is_checked, strategy)| is_checked.then(|| strategy.unwrap_or_default()))
    }
}

fn own<'a>(row: &SettingRow, overrides: &'a BTreeMap<String, String>) -> Option<&'a String> {
    overrides.get(row.name).filter(|text| row.accepts(text))
}

/// Converts a broker value to the form of the topic key: in milliseconds, and clamped to that key's minimum, because
/// every negative broker retention means unlimited.
fn to_topic_units(row: &SettingRow, text: &str, unit_ms: i64) -> String {
    let (SettingType::Long, Ok(number)) = (row.kind, text.trim().parse::<i64>()) else { return text.to_owned() };
    let number = number.saturating_mul(unit_ms);
    match row.valid {
        Valid::AtLeast(least) => number.max(least).to_string(),
        _ => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{config, map};
    use super::super::typed::{CleanupPolicy, CompressionType, TimestampType};
    use super::*;

    #[test]
    fn defaults_are_those_of_kafka() {
        let topic = config(&[]).topic(&map(&[]));
        assert_eq!(topic, TopicSettings::read(&|_| None));
        assert_eq!((topic.retention_ms, topic.segment_ms), (604_800_000, 604_800_000));
        assert_eq!((topic.max_message_bytes, topic.flush_ms), (1_048_588, i64::MAX));
        assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: true, compact: false });
    }

    #[test]
    fn a_topic_beats_its_broker() {
        let config = config(&[
            ("message.max.bytes", "1000"),
            ("log.message.timestamp.type", "LogAppendTime"),
            ("compression.type", "zstd"),
        ]);
        let topic = config.topic(&map(&[("max.message.bytes", " 2000 "), ("cleanup.policy", "compact,delete")]));
        assert_eq!(topic.max_message_bytes, 2000);
        assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: true, compact: true });
        assert_eq!(topic.message_timestamp_type, TimestampType::LogAppendTime);
        assert_eq!(topic.compression_type, CompressionType::Zstd);
    }

    #[test]
    fn times_come_from_the_finest_unit_that_is_set() {
        let retention = |overrides: &[(&str, &str)]| config(overrides).topic(&map(&[])).retention_ms;
        assert_eq!(retention(&[("log.retention.hours", "2")]), 7_200_000);
        assert_eq!(retention(&[("log.retention.hours", "2"), ("log.retention.minutes", "3")]), 180_000);
        assert_eq!(retention(&[("log.retention.minutes", "3"), ("log.retention.ms", "4")]), 4);
        assert_eq!(retention(&[("log.retention.hours", "-1")]), -1);
        assert_eq!(retention(&[("log.retention.ms", "-1")]), -1);
        let rolled = config(&[("log.roll.hours", "1"), ("log.roll.jitter.hours", "2")]).topic(&map(&[]));
        assert_eq!((rolled.segment_ms, rolled.segment_jitter_ms), (3_600_000, 7_200_000));
        let flushed = config(&[("log.flush.scheduler.interval.ms", "9")]).topic(&map(&[]));
        assert_eq!(flushed.flush_ms, 9);
        let cluster = map(&[("log.retention.ms", "5")]);
        let dynamic = config(&[("log.retention.hours", "2")]).with_dynamic(&cluster, &map(&[]));
        assert_eq!(dynamic.topic(&map(&[])).retention_ms, 5);
    }

    #[test]
    fn stored_nonsense_counts_as_absent() {
        let topic = config(&[]).topic(&map(&[("retention.ms", "soon"), ("segment.bytes", "14"), ("x", "y")]));
        assert_eq!((topic.retention_ms, topic.segment_bytes), (604_800_000, 1_073_741_824));
    }

    #[test]
    fn segments_of_any_size_for_tests() {
        let own = map(&[("internal.segment.bytes", "50"), ("segment.bytes", "2000000")]);
        assert_eq!(config(&[]).check_topic(&own), Ok(()));
        assert_eq!(config(&[]).topic(&own).segment_bytes, 50);
        let described = config(&[]).describe_topic(&own);
        let internal = described.iter().find(|one| one.name == "internal.segment.bytes").unwrap();
        assert_eq!((internal.value.as_deref(), internal.source, internal.synonyms.len()), (Some("50"), 1, 1));
    }

    #[track_caller]
    fn refused(overrides: &[(&str, &str)], why: &str) {
        assert_eq!(config(&[]).check_topic(&map(overrides)), Err(why.to_owned()));
    }

    #[test]
    fn topics_are_checked_in_the_words_of_kafka() {
        let good = map(&[("cleanup.policy", ""), ("retention.ms", "-1"), ("compression.gzip.level", "9")]);
        assert_eq!(config(&[]).check_topic(&good), Ok(()));
        refused(&[("message.format.version", "3.0")], "Unknown topic config name: message.format.version");
        refused(
            &[("cleanup.policy", "keep")],
            "Invalid value keep for configuration cleanup.policy: String must be one of: compact, delete",
        );
        refused(
            &[("segment.bytes", "100")],
            "Invalid value 100 for configuration segment.bytes: Value must be at least 1048576",
        );
        refused(
            &[("retention.ms", "week")],
            "Invalid value week for configuration retention.ms: Not a number of type LONG",
        );
        refused(
            &[("min.compaction.lag.ms", "2"), ("max.compaction.lag.ms", "1")],
            "conflict topic config setting min.compaction.lag.ms (2) > max.compaction.lag.ms (1)",
        );
        refused(
            &[("remote.storage.enable", "true")],
            "Tiered Storage functionality is disabled in the broker. \
             Topic cannot be configured with remote log storage.",
        );
    }

    #[test]
    fn every_key_is_described_with_its_source() {
        let config = config(&[("min.insync.replicas", "2"), ("log.retention.hours", "1")]);
        let all = config.describe_topic(&map(&[("cleanup.policy", "compact, delete")]));
        assert_eq!(all.len(), TOPIC_ROWS.len() - 19, "all but the hidden ones");
        let one = |name: &str| all.iter().find(|described| described.name == name).unwrap();
        let codes = |name: &str| one(name).synonyms.iter().map(|synonym| synonym.source).collect::<Vec<i8>>();
        assert_eq!(one("cleanup.policy").value.as_deref(), Some("compact,delete"));
        assert_eq!((one("cleanup.policy").source, one("cleanup.policy").kind), (1, 7));
        assert_eq!(codes("cleanup.policy"), [1, 5]);
        assert_eq!((one("min.insync.replicas").value.as_deref(), one("min.insync.replicas").source), (Some("2"), 4));
        assert_eq!(codes("min.insync.replicas"), [4, 5]);
        // As Kafka has it: the hours count, and are not named as the source of the milliseconds.
        assert_eq!((one("retention.ms").value.as_deref(), one("retention.ms").source), (Some("3600000"), 5));
        assert_eq!(one("min.cleanable.dirty.ratio").value.as_deref(), Some("0.5"));
        assert_eq!(one("follower.replication.throttled.replicas").value.as_deref(), Some(""));
        assert!(all.iter().all(|described| !described.read_only && !described.documentation.is_empty()));
    }
}
