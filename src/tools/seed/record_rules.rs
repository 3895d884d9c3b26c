//! Finds the records that a broker would reject, from the settings that their topic will have.
//!
//! Invariant: a setting whose value is unknown rejects no record.

use std::collections::BTreeMap;

use super::files::Seed;
use super::settings::{MESSAGE_BYTES_MAX, effective_value};
use super::target::ApplyTarget;
use super::topics::{DELAY_CHAIN_MAX, TopicSteps, read_topics};
use crate::records::OutgoingRecord;
use crate::retention_settings::{CLEANUP_POLICY, has_policy};
use ottla_base::ids::WallMillis;
use ottla_base::timestamps::timestamp_text;
use ottla_client::{ConfigDescription, ConfigResource, KafkaClient};
use ottla_config::queues::DELAY_TARGET;
use ottla_config::topic_row;
use ottla_records::due::{DueRules, check_due};
use ottla_records::{BatchBuilder, NO_TIMESTAMP};

const SEGMENT_BYTES: &str = "segment.bytes";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const BEFORE_MAX_MS: &str = "message.timestamp.before.max.ms";
const AFTER_MAX_MS: &str = "message.timestamp.after.max.ms";
const DELAY_MAX_MS: &str = "ottla.delay.max.ms";
/// The topic settings that restrict records.
pub(super) const RECORD_SETTINGS: [&str; 8] = [
    CLEANUP_POLICY,
    MESSAGE_BYTES_MAX,
    SEGMENT_BYTES,
    TIMESTAMP_TYPE,
    BEFORE_MAX_MS,
    AFTER_MAX_MS,
    DELAY_MAX_MS,
    DELAY_TARGET,
];

/// What one topic requires of a record.
pub(super) struct RecordRules {
    settings: PlannedSettings,
    now_ms: WallMillis,
    due: Option<DueRules>,
}

/// The known values of [`RECORD_SETTINGS`] after the plan is executed.
struct PlannedSettings(BTreeMap<&'static str, String>);

impl RecordRules {
    /// `broker` is the result of [`read_broker_settings`].
    pub(super) async fn read(
        name: &str,
        seed: &Seed,
        topics: &TopicSteps,
        broker: &[ConfigDescription],
        target: &ApplyTarget<'_>,
    ) -> RecordRules {
        let settings = PlannedSettings::read(name, seed, topics, broker, target).await;
        let mut chain: Vec<PlannedSettings> = Vec::new();
        while chain.len() <= DELAY_CHAIN_MAX
            && let Some(next) = chain.last().unwrap_or(&settings).text(DELAY_TARGET).map(str::to_owned)
        {
            chain.push(PlannedSettings::read(&next, seed, topics, broker, target).await);
        }
        let now_ms = target.client.env().wall_ms();
        let due = chain.iter().map(|it| it.limit(MESSAGE_BYTES_MAX)).min().map(|bytes| DueRules {
            now_ms,
            delay_ms_max: settings.limit(DELAY_MAX_MS),
            has_append_time: settings.has_append_time(),
            target_bytes_max: bytes.clamp(0, i32::MAX.into()) as usize,
            is_target_compacted: chain.iter().any(PlannedSettings::is_compacted),
        });
        RecordRules { settings, now_ms, due }
    }

    pub(super) fn check(&self, record: &OutgoingRecord) -> Result<(), String> {
        let RecordRules { settings, now_ms, due } = self;
        if record.key.is_none() && settings.is_compacted() {
            return Err("the record has no key, which a compacted topic requires".to_owned());
        }
        let timestamp_ms = record.timestamp_ms.unwrap_or(*now_ms);
        if timestamp_ms != NO_TIMESTAMP && !settings.has_append_time() {
            let ahead_ms = timestamp_ms.saturating_sub(*now_ms);
            let (key, side) = if ahead_ms > 0 { (AFTER_MAX_MS, "future") } else { (BEFORE_MAX_MS, "past") };
            let limit = settings.limit(key);
            if ahead_ms.saturating_abs() > limit {
                let time = timestamp_text(timestamp_ms);
                return Err(format!("the timestamp {time} is too far in the {side} for {key}={limit}"));
            }
        }
        let mut batch = BatchBuilder::new(timestamp_ms.max(0));
        batch.push(timestamp_ms, record.key.as_deref(), record.value.as_deref(), &record.headers);
        let is_exceeded = |key: &&str| batch.size_bytes() as i64 > settings.limit(key);
        if let Some(key) = [MESSAGE_BYTES_MAX, SEGMENT_BYTES].into_iter().find(is_exceeded) {
            return Err(format!("the record is too large for {key}={}", settings.limit(key)));
        }
        due.as_ref().map_or(Ok(()), |due| check_due(&batch.build(), due).map_err(|rejected| rejected.message))
    }
}

impl PlannedSettings {
    async fn read(
        name: &str,
        seed: &Seed,
        topics: &TopicSteps,
        broker: &[ConfigDescription],
        target: &ApplyTarget<'_>,
    ) -> PlannedSettings {
        let file = seed.topics.get(name).map(|topic| &topic.settings);
        let mut without_file = None;
        if file.is_none() {
            let found = read_topics(target, &[name], |_, key| RECORD_SETTINGS.contains(&key)).await;
            without_file = found.ok().and_then(|mut found| found.remove(name));
        }
        let live = topics.live.get(name).or(without_file.as_ref());
        let changes = topics.alter.iter().find(|(topic, _)| topic.name() == name).map(|(_, changes)| changes);
        let value = |key: &'static str| {
            let is_pruned = changes.into_iter().flatten().any(|it| it.name == key && it.value.is_none());
            let current = live.filter(|_| !is_pruned).and_then(|live| effective_value(&live.settings, key));
            let inherited = || {
                let row = topic_row(key)?;
                // A broker lists a setting of Ottla only if it is set.
                let default = row.default.filter(|_| key == DELAY_MAX_MS && !broker.is_empty());
                row.synonyms.iter().find_map(|(key, _)| effective_value(broker, key)).or(default)
            };
            let value = file.and_then(|file| file.value(key)).or(current).or_else(inherited)?;
            Some((key, value.to_owned()))
        };
        let is_known = file.is_some() || live.is_some();
        PlannedSettings(RECORD_SETTINGS.into_iter().filter(|_| is_known).filter_map(value).collect())
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn limit(&self, key: &str) -> i64 {
        self.text(key).and_then(|value| value.parse().ok()).unwrap_or(i64::MAX)
    }

    fn is_compacted(&self) -> bool {
        self.text(CLEANUP_POLICY).is_some_and(|policy| has_policy(policy, "compact"))
    }

    fn has_append_time(&self) -> bool {
        self.text(TIMESTAMP_TYPE) == Some("LogAppendTime")
    }
}

/// The settings that a new topic inherits. `None` if the client cannot read them.
pub(super) async fn read_broker_settings(client: &KafkaClient) -> Option<Vec<ConfigDescription>> {
    let broker = client.describe_cluster().await.ok()?.brokers.first()?.id;
    client.describe_configs(&ConfigResource::Broker(broker)).await.ok()?
}
