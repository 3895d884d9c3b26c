//! Predicts which of the source's records the target's first retention check would delete.
//!
//! Ottla's retention planner runs on estimated chunks: the source reports where the expired records end and how large
//! each log is. All records of a log are assumed to have the same size.

use std::collections::BTreeMap;
use std::ops::Range;

use super::logs::ReadableLogs;
use super::report::MigrationCheckReport;
use super::rules::{EXPIRING, EXPIRING_READ};
use super::settings::value_of;
use crate::migrate::inventory::TopicInventory;
use ottla_admin::mirrors::RetentionForecast;
use ottla_base::ids::{Offset, WallMillis};
use ottla_base::phrases::counted;
use ottla_client::{ConfigDescription, IsolationLevel, KafkaClient, PartitionName, StoredCommits};
use ottla_offline::{Chunk, RetentionSettings, forecast};

const CHUNK_BYTES: u64 = 1 << 20;

/// The forecasts of the partitions that would lose records.
#[derive(Default)]
pub(super) struct ExpiringLogs(BTreeMap<PartitionName, RetentionForecast>);

/// The retention of a topic with these settings.
pub(super) fn rules_of(settings: &[ConfigDescription]) -> RetentionSettings {
    let number = |name| value_of(settings, name).and_then(|value| value.trim().parse().ok()).unwrap_or(-1);
    let delete = value_of(settings, "cleanup.policy").is_none_or(|policy| policy.contains("delete"));
    RetentionSettings { retention_ms: number("retention.ms"), retention_bytes: number("retention.bytes"), delete }
}

impl ExpiringLogs {
    pub(super) async fn find(
        client: &KafkaClient,
        inventory: &TopicInventory,
        logs: &ReadableLogs,
        rules: &BTreeMap<String, RetentionSettings>,
        report: &mut MigrationCheckReport,
    ) -> ExpiringLogs {
        let now_ms = client.env().wall_ms();
        let limited = || logs.iter().filter_map(|(name, log)| Some((name, log, rules.get(&name.topic)?)));
        let by_time = limited().filter(|(_, log, rules)| rules.delete && !log.is_empty() && rules.retention_ms >= 0);
        let times = by_time.map(|(name, _, rules)| (name.clone(), now_ms.saturating_sub(rules.retention_ms).max(0)));
        let mut young = client.offsets_at(&times.collect(), IsolationLevel::Everything).await;
        let mut found = BTreeMap::new();
        for (name, log, rules) in limited() {
            let first_young = young.remove(name).and_then(|offset| report.ok_or_report("record timestamps", offset));
            // -1 means that no record is recent enough.
            let first_young = first_young.map_or(log.start, |offset| if offset < 0 { log.end } else { offset });
            let sizes = inventory.sizes.iter().flat_map(BTreeMap::values).filter_map(|sizes| sizes.get(name));
            let bytes = sizes.copied().max().unwrap_or(0);
            let planned = forecast(chunks(log, first_young, bytes, now_ms), bytes, rules, now_ms);
            let named = |(end, [by_time, by_size]): (Offset, [bool; 2])| RetentionForecast {
                offsets: log.start..end,
                by_time,
                by_size,
            };
            found.extend(planned.map(|planned| (name.clone(), named(planned))));
        }
        ExpiringLogs(found)
    }

    /// Reports the expiring records that a group has not consumed yet. A group whose offset is below the log start has
    /// already lost records.
    pub(super) fn check_group_expiry(&self, group: &str, commits: &StoredCommits, report: &mut MigrationCheckReport) {
        for (name, commit) in commits {
            let Some(forecast) = self.0.get(name).filter(|it| it.offsets.contains(&commit.offset)) else { continue };
            let unread = counted(forecast.unread(commit.offset), "record");
            let item = format!("set {} on {}", forecast.remedy(), name.topic);
            report.find_at(EXPIRING, item, format_args!("group {group} would lose {unread} in {name}"));
        }
    }

    /// Reports the expiring partitions of the topics that were not already reported as blockers because of a group.
    pub(super) fn finish(self, report: &mut MigrationCheckReport) {
        for (name, forecast) in self.0 {
            let item = format!("set {} on {}", forecast.remedy(), name.topic);
            if !report.findings.iter().any(|it| it.rule == EXPIRING && it.items.contains_key(&item)) {
                report.find_at(
                    EXPIRING_READ,
                    item,
                    format_args!("{} in {name}", counted(forecast.unread(0), "record")),
                );
            }
        }
    }
}

/// Estimates the chunks of a log of size `bytes`, in which the records before `first_young` have expired.
fn chunks(log: &Range<Offset>, first_young: Offset, bytes: u64, now_ms: WallMillis) -> impl Iterator<Item = Chunk> {
    let end = log.end;
    let per_offset = bytes as f64 / (log.end - log.start).max(1) as f64;
    let step = ((CHUNK_BYTES as f64 / per_offset).ceil() as Offset).max(1);
    let next = move |from: Offset| if from < first_young { first_young } else { from.saturating_add(step) }.min(end);
    let starts =
        std::iter::successors(Some(log.start), move |from| Some(next(*from))).take_while(move |from| *from < end);
    starts.map(move |from| Chunk {
        base_offset: from,
        next_offset: next(from),
        bytes: ((next(from) - from) as f64 * per_offset) as u64,
        max_timestamp: if from < first_young { 0 } else { now_ms },
    })
}
