//! Predicts which unread records the first retention check will delete after an import.
//!
//! Kafka deletes only whole segments, so a low-traffic topic there holds far more than its retention specifies.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use ottla_admin::mirrors::RetentionForecast;
use ottla_base::ids::{Offset, PartitionIndex, TopicName, WallMillis};
use ottla_base::phrases::counted;
use ottla_config::TopicSettings;
use ottla_coordinator::GroupRecord;
use ottla_records::{BatchRecordSelection, batches, visit_records};
use ottla_storage::log::PartitionLog;
use ottla_storage::retention::{RetentionSettings, forecast};

/// The committed offsets in one partition of `__consumer_offsets`, by topic, group and partition.
#[derive(Default)]
pub(super) struct ImportedCommits(BTreeMap<(TopicName, Arc<str>, PartitionIndex), Offset>);

/// The retention forecasts and committed offsets that an import has collected from all logs.
#[derive(Default)]
pub(super) struct ExpiringRecords {
    pub forecasts: BTreeMap<(TopicName, PartitionIndex), RetentionForecast>,
    pub commits: Vec<ImportedCommits>,
}

/// What retention would delete from a log now.
pub(super) fn forecast_of(
    log: &PartitionLog,
    settings: &TopicSettings,
    now_ms: WallMillis,
) -> Option<RetentionForecast> {
    let retention_ms = settings.retention_ms;
    let retention_bytes = settings.retention_bytes;
    let rules = RetentionSettings { retention_ms, retention_bytes, delete: settings.cleanup_policy.delete };
    let (end, [by_time, by_size]) = forecast(log.chunks_from(log.log_start()), log.bytes(), &rules, now_ms)?;
    Some(RetentionForecast { offsets: log.log_start()..end, by_time, by_size })
}

impl ImportedCommits {
    /// Replays batches. Commits of aborted transactions count too, which only makes a warning less exact.
    pub(super) fn replay(&mut self, log: &Bytes) {
        for (_, batch) in batches(log.clone()).map_while(Result::ok).filter(|(header, _)| !header.is_control()) {
            let _ = visit_records(&batch, &BatchRecordSelection::since(0), |record| {
                let decoded = GroupRecord::decode(record.key.as_deref().unwrap_or_default(), record.value.as_deref());
                if let Ok(Some(GroupRecord::Offset(key, value))) = decoded {
                    let key = (key.topic, key.group, key.partition);
                    match value.filter(|value| value.offset >= 0) {
                        Some(value) => self.0.insert(key, value.offset),
                        None => self.0.remove(&key),
                    };
                }
                ControlFlow::<()>::Continue(())
            });
        }
    }
}

impl ExpiringRecords {
    /// Returns a warning for each topic and group that would lose records.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut losses: BTreeMap<(&str, &str), (i64, RetentionForecast)> = BTreeMap::new();
        for ((topic, group, partition), offset) in self.commits.iter().flat_map(|commits| &commits.0) {
            let Some(forecast) = self.forecasts.get(&(topic.clone(), *partition)) else { continue };
            let (unread, limits) = losses.entry((topic, group)).or_default();
            *unread += forecast.unread(*offset);
            (limits.by_time, limits.by_size) = (limits.by_time | forecast.by_time, limits.by_size | forecast.by_size);
        }
        let sentence = |((topic, group), (unread, limits)): (_, (i64, RetentionForecast))| {
            format!(
                "WARNING: retention will delete {} in topic {topic} that group {group} has not consumed. To keep these \
                 records, set {} on the topic before the first retention check. To postpone that check by an hour, \
                 start the broker with --override log.initial.task.delay.ms=3600000",
                counted(unread, "record"),
                limits.remedy()
            )
        };
        losses.into_iter().filter(|(_, (unread, _))| *unread > 0).map(sentence).collect()
    }
}
