//! Group settings (resource GROUP, KIP-848, KIP-932, KIP-1071): per-group overrides on top of the broker's defaults.
//!
//! Invariants: pure. A group need not exist to have settings. A value that is no longer within the broker's bounds is
//! clamped to the nearest bound, as in Kafka (`GroupConfig.evaluate`). Error messages match Kafka's (`GroupConfig`).

use std::collections::BTreeMap;

use super::describe::{DescribedSetting, Synonym};
use super::layers::{Config, SettingSource};
use super::rules::duration_ms;
use super::table::{BrokerSettings, GROUP_ROWS, GroupSettings, SettingRow, group_row};

/// Reads a limit from the broker's settings.
type Limit = fn(&BrokerSettings) -> i32;

/// A numeric group setting with bounds set by the broker.
struct Bound {
    key: &'static str,
    value: fn(&mut GroupSettings) -> &mut i32,
    least: Option<Limit>,
    most: Option<Limit>,
}

macro_rules! bound {
    ($key:literal $field:ident, $least:ident, $most:ident) => {
        Bound {
            key: $key,
            value: |group| &mut group.$field,
            least: Some(|broker| broker.$least),
            most: Some(|broker| broker.$most),
        }
    };
}

/// In the order of Kafka's checks.
static BOUNDS: &[Bound] = &[
    bound!("consumer.heartbeat.interval.ms" consumer_heartbeat_interval_ms,
        group_consumer_min_heartbeat_interval_ms, group_consumer_max_heartbeat_interval_ms),
    bound!("consumer.session.timeout.ms" consumer_session_timeout_ms,
        group_consumer_min_session_timeout_ms, group_consumer_max_session_timeout_ms),
    bound!("consumer.assignment.interval.ms" consumer_assignment_interval_ms,
        group_consumer_min_assignment_interval_ms, group_consumer_max_assignment_interval_ms),
    bound!("share.heartbeat.interval.ms" share_heartbeat_interval_ms,
        group_share_min_heartbeat_interval_ms, group_share_max_heartbeat_interval_ms),
    bound!("share.session.timeout.ms" share_session_timeout_ms,
        group_share_min_session_timeout_ms, group_share_max_session_timeout_ms),
    bound!("share.record.lock.duration.ms" share_record_lock_duration_ms,
        group_share_min_record_lock_duration_ms, group_share_max_record_lock_duration_ms),
    bound!("share.delivery.count.limit" share_delivery_count_limit,
        group_share_min_delivery_count_limit, group_share_max_delivery_count_limit),
    bound!("share.partition.max.record.locks" share_partition_max_record_locks,
        group_share_min_partition_max_record_locks, group_share_max_partition_max_record_locks),
    bound!("share.assignment.interval.ms" share_assignment_interval_ms,
        group_share_min_assignment_interval_ms, group_share_max_assignment_interval_ms),
    bound!("streams.heartbeat.interval.ms" streams_heartbeat_interval_ms,
        group_streams_min_heartbeat_interval_ms, group_streams_max_heartbeat_interval_ms),
    bound!("streams.session.timeout.ms" streams_session_timeout_ms,
        group_streams_min_session_timeout_ms, group_streams_max_session_timeout_ms),
    Bound {
        key: "streams.num.standby.replicas",
        value: |group| &mut group.streams_num_standby_replicas,
        least: None,
        most: Some(|broker| broker.group_streams_max_standby_replicas),
    },
    bound!("streams.assignment.interval.ms" streams_assignment_interval_ms,
        group_streams_min_assignment_interval_ms, group_streams_max_assignment_interval_ms),
    Bound {
        key: "streams.task.offset.interval.ms",
        value: |group| &mut group.streams_task_offset_interval_ms,
        least: Some(|broker| broker.group_streams_min_task_offset_interval_ms),
        most: None,
    },
    Bound {
        key: "streams.num.warmup.replicas",
        value: |group| &mut group.streams_num_warmup_replicas,
        least: None,
        most: Some(|broker| broker.group_streams_max_warmup_replicas),
    },
];

/// Where a share group begins to read a partition (`share.auto.offset.reset`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record younger than this duration.
    Ago {
        ms: i64,
    },
}

impl GroupSettings {
    pub fn share_offset_reset(&self) -> OffsetReset {
        let text = self.share_auto_offset_reset.as_str();
        match text.strip_prefix("by_duration:").and_then(duration_ms) {
            Some(ms) => OffsetReset::Ago { ms },
            None if text == "earliest" => OffsetReset::Earliest,
            None => OffsetReset::Latest,
        }
    }
}

impl Config {
    /// Returns a group's settings with `overrides` applied and clamped to the broker's bounds.
    pub fn group(&self, overrides: &BTreeMap<String, String>) -> GroupSettings {
        let mut group = self.unbounded_group(overrides);
        for bound in BOUNDS.iter().filter(|bound| overrides.contains_key(bound.key)) {
            let value = (bound.value)(&mut group);
            if let Some(least) = bound.least {
                *value = (*value).max(least(self.broker()));
            }
            if let Some(most) = bound.most {
                *value = (*value).min(most(self.broker()));
            }
        }
        group
    }

    fn unbounded_group(&self, overrides: &BTreeMap<String, String>) -> GroupSettings {
        GroupSettings::read(&|name: &str| self.override_or_inherited(group_row(name)?, overrides))
    }

    /// Validates the complete set of overrides that a group will have. The error is Kafka's message for INVALID_CONFIG.
    pub fn check_group(&self, overrides: &BTreeMap<String, String>) -> Result<(), String> {
        if let Some(name) = overrides.keys().find(|name| group_row(name).is_none()) {
            return Err(format!("Unknown group config name: {name}"));
        }
        for row in GROUP_ROWS {
            if let Some(text) = overrides.get(row.name) {
                row.parse(row.name, text)?;
            }
        }
        let mut group = self.unbounded_group(overrides);
        for bound in BOUNDS.iter().filter(|bound| overrides.contains_key(bound.key)) {
            let key = bound.key;
            let value = *(bound.value)(&mut group);
            let of_broker = |limit: Option<Limit>| limit.map(|limit| limit(self.broker()));
            match (of_broker(bound.least), of_broker(bound.most)) {
                (Some(least), Some(most)) if !(least..=most).contains(&value) => {
                    return Err(format!("{key} must be in the range {least} to {most} inclusive."));
                }
                (None, Some(most)) if value > most => {
                    return Err(format!("{key} must be less than or equal to {most}"));
                }
                (Some(least), None) if value < least => {
                    return Err(format!("{key} must be greater than or equal to {least}"));
                }
                _ => {}
            }
        }
        self.check_assignor(overrides)?;
        for (kind, session_ms, heartbeat_ms) in [
            ("consumer", group.consumer_session_timeout_ms, group.consumer_heartbeat_interval_ms),
            ("share", group.share_session_timeout_ms, group.share_heartbeat_interval_ms),
            ("streams", group.streams_session_timeout_ms, group.streams_heartbeat_interval_ms),
        ] {
            let session = format!("{kind}.session.timeout.ms");
            let heartbeat = format!("{kind}.heartbeat.interval.ms");
            let is_set = overrides.contains_key(&session) || overrides.contains_key(&heartbeat);
            if is_set && session_ms <= heartbeat_ms {
                return Err(format!("{session} must be greater than {heartbeat}"));
            }
        }
        if group.errors_deadletterqueue_topic_name.starts_with("__") {
            return Err("errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'".into());
        }
        Ok(())
    }

    fn check_assignor(&self, overrides: &BTreeMap<String, String>) -> Result<(), String> {
        let known = &self.broker().group_streams_assignors;
        match overrides.get("streams.assignor.name").map(|name| name.trim()) {
            Some(name) if !known.iter().any(|assignor| assignor == name) => Err(format!(
                "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors are: [{}].",
                known.join(", ")
            )),
            _ => Ok(()),
        }
    }

    /// Describes every setting of a group with these overrides, for DescribeConfigs.
    pub fn describe_group(&self, overrides: &BTreeMap<String, String>) -> Vec<DescribedSetting> {
        let describe = |row: &'static SettingRow| {
            let mut described = self.describe_override(row, overrides, SettingSource::Group);
            if row.synonyms.is_empty() {
                let value = row.default.map(|text| row.printed(text));
                let source = SettingSource::Default.code();
                described.synonyms.push(Synonym { name: row.name.to_owned(), value, source });
            }
            described
        };
        let listed = |row: &&SettingRow| !row.is_hidden || overrides.contains_key(row.name);
        GROUP_ROWS.iter().filter(listed).map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{config, map};
    use super::*;

    #[track_caller]
    fn check(overrides: &[(&str, &str)], expected: Result<(), &str>) {
        assert_eq!(config(&[]).check_group(&map(overrides)), expected.map_err(str::to_owned));
    }

    #[test]
    fn groups_are_checked_in_the_words_of_kafka() {
        check(&[], Ok(()));
        check(&[("consumer.session.timeout.ms", "46000"), ("share.isolation.level", "read_committed")], Ok(()));
        check(&[("consumer.nope", "1")], Err("Unknown group config name: consumer.nope"));
        let low = "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.";
        check(&[("consumer.session.timeout.ms", "1")], Err(low));
        let high = "streams.num.standby.replicas must be less than or equal to 2";
        check(&[("streams.num.standby.replicas", "3")], Err(high));
        check(&[("streams.num.warmup.replicas", "5")], Ok(()));
        let high = "streams.num.warmup.replicas must be less than or equal to 20";
        check(&[("streams.num.warmup.replicas", "25")], Err(high));
        let low = "streams.task.offset.interval.ms must be greater than or equal to 15000";
        check(&[("streams.task.offset.interval.ms", "1")], Err(low));
        let assignor =
            "streams.assignor.name 'x' is not a registered task assignor. Registered assignors are: [sticky].";
        check(&[("streams.assignor.name", "x")], Err(assignor));
        check(&[("streams.assignor.name", "sticky")], Ok(()));
        let internal = "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'";
        check(&[("errors.deadletterqueue.topic.name", "__dlq")], Err(internal));
        let word = "Invalid value maybe for configuration share.isolation.level: String must be one of: \
                    read_committed, read_uncommitted";
        check(&[("share.isolation.level", "maybe")], Err(word));
    }

    #[test]
    fn a_session_is_longer_than_its_heartbeat() {
        let narrow = config(&[
            ("group.consumer.min.session.timeout.ms", "1000"),
            ("group.consumer.max.heartbeat.interval.ms", "60000"),
        ]);
        let both = map(&[("consumer.session.timeout.ms", "6000"), ("consumer.heartbeat.interval.ms", "6000")]);
        let why = "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms";
        assert_eq!(narrow.check_group(&both), Err(why.to_owned()));
    }

    #[test]
    fn a_share_group_begins_where_it_says() {
        let reset = |text: &str| config(&[]).group(&map(&[("share.auto.offset.reset", text)])).share_offset_reset();
        assert_eq!((reset("earliest"), reset("latest")), (OffsetReset::Earliest, OffsetReset::Latest));
        assert_eq!(reset("by_duration:P1DT2H3M4.5S"), OffsetReset::Ago { ms: 93_784_500 });
        assert_eq!(config(&[]).group(&map(&[])).share_offset_reset(), OffsetReset::Latest);
    }

    #[test]
    fn what_the_broker_no_longer_allows_is_bounded() {
        let stored = map(&[("consumer.session.timeout.ms", "1"), ("share.delivery.count.limit", "100")]);
        let group = config(&[]).group(&stored);
        assert_eq!((group.consumer_session_timeout_ms, group.share_delivery_count_limit), (45_000, 10));
        let wide = config(&[("group.consumer.heartbeat.interval.ms", "7000")]).group(&map(&[]));
        assert_eq!(wide.consumer_heartbeat_interval_ms, 7000);
    }

    #[test]
    fn every_key_is_described_with_its_source() {
        let all = config(&[("group.share.session.timeout.ms", "50000")])
            .describe_group(&map(&[("consumer.session.timeout.ms", "46000")]));
        assert_eq!(all.len(), GROUP_ROWS.len() - 6, "all but the hidden ones");
        let own = config(&[]).describe_group(&map(&[("streams.num.warmup.replicas", "5")]));
        assert!(own.iter().any(|described| described.name == "streams.num.warmup.replicas"));
        let one = |name: &str| all.iter().find(|described| described.name == name).unwrap();
        let synonyms = |name: &str| {
            let found = one(name).synonyms.iter();
            found.map(|synonym| (synonym.name.as_str(), synonym.source)).collect::<Vec<_>>()
        };
        let session = one("consumer.session.timeout.ms");
        assert_eq!((session.value.as_deref(), session.source), (Some("46000"), 8));
        let expected = [("consumer.session.timeout.ms", 8), ("group.consumer.session.timeout.ms", 5)];
        assert_eq!(synonyms("consumer.session.timeout.ms"), expected);
        assert_eq!(synonyms("share.auto.offset.reset"), [("share.auto.offset.reset", 5)]);
        assert_eq!(
            (one("share.session.timeout.ms").value.as_deref(), one("share.session.timeout.ms").source),
            (Some("50000"), 4)
        );
        assert_eq!(one("share.renew.acknowledge.enable").source, 5);
    }
}
