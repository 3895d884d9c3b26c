//! Computes the effective limits of a tiered topic, and checks its settings for conflicts.
//!
//! Invariants: pure. The order and the messages of the checks match Kafka's (`LogConfig`).

use super::layers::Config;
use super::table::TopicSettings;
use super::value::invalid;

/// The local retention value that means "use the overall retention of both tiers".
const USE_RETENTION: i64 = -2;
/// The copy lag value that means "use the local retention".
const USE_LOCAL_RETENTION: i64 = -1;
const UNLIMITED: i64 = -1;
/// The size of an entry in Kafka's time index. A batch has at most one entry.
const TIME_ENTRY_BYTES: i64 = 12;
const BATCH_BYTES_MIN: i64 = 61;

impl Config {
    /// True if `ottla.tier.url` names a bucket.
    pub fn has_tier(&self) -> bool {
        !self.broker().ottla_tier_url.is_empty()
    }

    /// Checks a topic that has `remote.storage.enable`.
    pub(super) fn check_tiered(&self, topic: &TopicSettings) -> Result<(), String> {
        if !self.has_tier() {
            return Err("Tiered Storage functionality is disabled in the broker. \
                        Topic cannot be configured with remote log storage."
                .into());
        }
        if topic.cleanup_policy.compact {
            return Err("Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being \
                        an empty list."
                .into());
        }
        let limits = TierLimits::of(topic);
        limits.iter().try_for_each(|limits| limits.check_retention(""))?;
        limits.iter().try_for_each(TierLimits::check_lag)?;
        limits.iter().filter(|_| topic.remote_log_copy_disable).try_for_each(TierLimits::check_without_copies)
    }

    /// Checks the defaults that this broker gives to tiered topics.
    pub(super) fn check_tier_defaults(&self) -> Result<(), String> {
        if !self.has_tier() {
            return Ok(());
        }
        TierLimits::of(&self.topic(&Default::default())).iter().try_for_each(|limits| limits.check_retention("log."))
    }
}

impl TopicSettings {
    /// The age in milliseconds and the size above which uploaded records are removed from a broker; negative for no
    /// limit.
    pub fn local_retention(&self) -> (i64, i64) {
        let [bytes, ms] = TierLimits::of(self);
        (ms.local(), bytes.local())
    }

    /// The age in milliseconds, and the number of newer bytes, at which a record is uploaded; 0 for no delay, negative
    /// for no limit.
    pub fn copy_lag(&self) -> (i64, i64) {
        let [bytes, ms] = TierLimits::of(self);
        (ms.lag(), bytes.lag())
    }

    /// The size at which Kafka would roll and upload a segment: `segment.bytes`, unless its index fills up first.
    pub fn tiered_segment_bytes(&self) -> u64 {
        let entries = i64::from(self.segment_index_bytes) / TIME_ENTRY_BYTES;
        let indexed = entries * i64::from(self.index_interval_bytes).max(BATCH_BYTES_MIN);
        indexed.min(self.segment_bytes.into()).max(1).unsigned_abs()
    }
}

/// The limits of a topic in one unit, as they are set.
struct TierLimits {
    /// The suffix of their keys.
    unit: &'static str,
    retention: i64,
    local: i64,
    lag: i64,
}

impl TierLimits {
    fn of(topic: &TopicSettings) -> [TierLimits; 2] {
        [
            ("bytes", topic.retention_bytes, topic.local_retention_bytes, topic.remote_copy_lag_bytes),
            ("ms", topic.retention_ms, topic.local_retention_ms, topic.remote_copy_lag_ms),
        ]
        .map(|(unit, retention, local, lag)| TierLimits { unit, retention, local, lag })
    }

    fn local(&self) -> i64 {
        if self.local == USE_RETENTION { self.retention } else { self.local }
    }

    fn lag(&self) -> i64 {
        if self.lag == USE_LOCAL_RETENTION { self.local() } else { self.lag }
    }

    /// `prefix` turns a topic key into the corresponding broker key.
    fn check_retention(&self, prefix: &str) -> Result<(), String> {
        let TierLimits { unit, retention, local, .. } = *self;
        let why = match local {
            _ if retention < 0 => return Ok(()),
            UNLIMITED => format!("Value must not be -1 as {prefix}retention.{unit} value is set as {retention}."),
            _ if local > retention => {
                format!("Value must not be more than {prefix}retention.{unit} property value: {retention}")
            }
            _ => return Ok(()),
        };
        Err(invalid(&format!("{prefix}local.retention.{unit}"), &local, &why))
    }

    fn check_lag(&self) -> Result<(), String> {
        let unit = self.unit;
        let local = self.local();
        if local < 0 || self.lag <= local {
            return Ok(());
        }
        let why = format!("Value must not exceed local.retention.{unit} (effective value: {local})");
        Err(invalid(&format!("remote.copy.lag.{unit}"), &self.lag, &why))
    }

    fn check_without_copies(&self) -> Result<(), String> {
        if self.local() == self.retention {
            return Ok(());
        }
        Err(format!(
            "When `remote.log.copy.disable` is set to true, the `local.retention.{0}` and `retention.{0}` must be set \
             to the identical value because there will be no more logs copied to the remote storage.",
            self.unit
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::dynamic::DynamicScope;
    use super::super::samples::{config, map};

    const URL: (&str, &str) = ("ottla.tier.url", "file:///tier");

    fn tiered(settings: &str) -> BTreeMap<String, String> {
        let own = settings.split_whitespace().filter_map(|setting| setting.split_once('='));
        map(&own.chain([("remote.storage.enable", "true")]).collect::<Vec<_>>())
    }

    #[track_caller]
    fn check(settings: &str, refusal: &str) {
        let said = config(&[URL]).check_topic(&tiered(settings)).err().unwrap_or_default();
        assert!(said.contains(refusal) && said.is_empty() == refusal.is_empty(), "{said}");
    }

    #[test]
    fn tiered_topics_are_checked_in_the_words_of_kafka() {
        check("cleanup.policy=", "");
        check("cleanup.policy=compact,delete", "only supports topics with cleanup.policy=delete");
        check("retention.ms=5 local.retention.ms=5 local.retention.bytes=-1 remote.copy.lag.ms=5", "");
        check("retention.ms=-1 local.retention.ms=-1 remote.copy.lag.ms=9", "");
        check(
            "retention.ms=5 local.retention.ms=6",
            "Invalid value 6 for configuration local.retention.ms: Value must not be more than retention.ms property \
             value: 5",
        );
        check("retention.bytes=0 local.retention.bytes=-1", "must not be -1 as retention.bytes value is set as 0.");
        check("retention.ms=5 remote.copy.lag.ms=6", "must not exceed local.retention.ms (effective value: 5)");
        check("local.retention.bytes=1 remote.copy.lag.bytes=2", "configuration remote.copy.lag.bytes: Value must not");
        check("remote.log.copy.disable=true retention.ms=5 local.retention.ms=5", "");
        check("remote.log.copy.disable=true local.retention.ms=5", "`local.retention.ms` and `retention.ms` must be");
        assert_eq!(config(&[URL]).check_topic(&map(&[("local.retention.ms", "-1")])), Ok(()), "it is not tiered");
    }

    #[test]
    fn special_values_follow_the_next_limit() {
        let topic = |settings| config(&[URL]).topic(&tiered(settings));
        assert_eq!((topic("").local_retention(), topic("").copy_lag()), ((604_800_000, -1), (0, -1)));
        let limited = topic("local.retention.ms=5 retention.bytes=7 remote.copy.lag.ms=-1");
        assert_eq!((limited.local_retention(), limited.copy_lag()), ((5, 7), (5, 7)));
    }

    #[test]
    fn a_segment_ends_at_its_size_or_with_its_index() {
        let bytes = |settings| config(&[URL]).topic(&tiered(settings)).tiered_segment_bytes();
        let settings = ["", "internal.segment.bytes=500", "segment.index.bytes=24 index.interval.bytes=1"];
        assert_eq!(settings.map(bytes), [1 << 30, 500, 122]);
    }

    #[test]
    fn the_defaults_of_brokers_are_checked_only_with_a_tier() {
        let values = map(&[("log.local.retention.ms", "-1")]);
        assert_eq!(config(&[]).check_broker_dynamic(DynamicScope::Cluster, &values), Ok(()));
        let said = config(&[URL]).check_broker_dynamic(DynamicScope::Cluster, &values).unwrap_err();
        assert!(said.contains("Value must not be -1 as log.retention.ms value is set as 604800000."), "{said}");
    }

    #[test]
    fn a_tier_is_described_as_kafka_has_it() {
        let described = |settings: &[(&str, &str)]| {
            let all = config(settings).describe_to_clients();
            all.into_iter()
                .find(|one| one.name == "remote.log.storage.system.enable")
                .map(|one| (one.value, one.source))
        };
        assert_eq!(described(&[]), Some((Some("false".into()), 5)));
        assert_eq!(described(&[URL]), Some((Some("true".into()), 4)));
    }
}
