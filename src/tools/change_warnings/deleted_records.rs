//! Counts the records that stricter retention limits would delete now.
//!
//! Invariants: counts are differences of offsets, so they are upper bounds: compaction and transaction markers leave
//! offsets without a record. A partition that cannot be read is reported as such, never as empty.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use super::cluster_state::{ClusterState, REMOTE_STORAGE, is_true};
use super::warning::{ChangeWarning, WarningKind};
use ottla_base::ids::Offset;
use ottla_base::phrases::{byte_size, counted, format_duration, grouped};
use ottla_client::{EARLIEST, IsolationLevel, KafkaClient, LATEST, PartitionName};
use ottla_config::queues::DELAY_TARGET;

/// The ListOffsets timestamp for the first offset on local disk (KIP-405).
const EARLIEST_LOCAL: i64 = -4;
const CONCURRENT_SIZE_REQUESTS: usize = 16;
const DAY_MS: i64 = 86_400_000;

/// The limits of a topic that become stricter.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(super) struct StricterLimits {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
    /// Compaction becomes enabled, or applies to more recent records.
    pub compacts: bool,
    pub tombstone_ms: Option<i64>,
    /// Tiering is disabled, and the tiered data is deleted.
    pub drops_tier: bool,
}

type PartitionOffsetMap = BTreeMap<PartitionName, Offset>;

/// The part of a topic that a limit deletes.
#[derive(Clone, Copy, Default)]
struct DeletionEstimate {
    deleted: u64,
    stored: u64,
    checked_partitions: usize,
}

/// One effect on one topic.
struct Effect {
    description: String,
    count: DeletionEstimate,
    remedy: String,
}

/// One warning for each stricter limit. `named` are the topics whose own settings change.
pub(super) async fn warnings(
    cluster: &ClusterState,
    topics: &BTreeMap<String, StricterLimits>,
    named: &BTreeSet<String>,
) -> Vec<ChangeWarning> {
    let now_ms = cluster.client.env().wall_ms();
    let starts = offsets(cluster, topics, |_| Some(EARLIEST)).await;
    let ends = offsets(cluster, topics, |_| Some(LATEST)).await;
    let unexpired = offsets(cluster, topics, |limits| Some(now_ms.saturating_sub(limits.ms?).max(0))).await;
    let tombstones = offsets(cluster, topics, |limits| Some(now_ms.saturating_sub(limits.tombstone_ms?).max(0))).await;
    let local = offsets(cluster, topics, |limits| limits.drops_tier.then_some(EARLIEST_LOCAL)).await;
    let mut estimate_excess = oversized_topics(&cluster.client, topics).await;
    let mut warnings = Vec::new();
    for (topic, limits) in topics {
        let count = |first_kept: &PartitionOffsetMap| {
            let mut count = DeletionEstimate::default();
            for name in partitions(cluster, topic) {
                let (Some(start), Some(end)) = (starts.get(&name), ends.get(&name)) else { continue };
                // Without a record at or after the time, the broker returns -1.
                let Some(kept) = first_kept.get(&name).map(|kept| if *kept < 0 { end } else { kept }) else { continue };
                count.deleted = count.deleted.saturating_add(start.abs_diff(*kept.max(start)));
                count.stored = count.stored.saturating_add(start.abs_diff(*end));
                count.checked_partitions += 1;
            }
            count
        };
        let mut effects = Vec::from_iter(limits.ms.map(|ms| expiry(topic, ms, count(&unexpired))));
        if let Some(mut effect) = estimate_excess.remove(topic) {
            let is_tiered = is_true(cluster.current(topic, REMOTE_STORAGE));
            let all = count(&ends);
            // Sizes are unknown on Kafka and for tiered data, but an empty topic loses nothing.
            if all.stored == 0 {
                effect.count = all;
            } else if is_tiered {
                effect.description.push_str(", plus any tiered data above the limit");
                effect.count = all;
            }
            effects.push(effect);
        }
        effects.extend(limits.compacts.then(|| Effect {
            description: format!("compaction will delete all but the latest record of each key from topic {topic}"),
            count: count(&ends),
            remedy: "To keep them, leave compact out of cleanup.policy, or use a longer min.compaction.lag.ms".into(),
        }));
        effects.extend(limits.tombstone_ms.map(|ms| Effect {
            description: format!("tombstones older than {} will be deleted from topic {topic}", format_duration(ms)),
            count: count(&tombstones),
            remedy: "To let slow consumers see them, use a longer delete.retention.ms".into(),
        }));
        effects.extend(limits.drops_tier.then(|| Effect {
            description: format!("the records of topic {topic} that are only in tiered storage will be deleted"),
            count: count(&local),
            remedy: "To keep them and only stop the uploads, set remote.log.copy.disable=true instead".into(),
        }));
        warnings.extend(effects.into_iter().map(|effect| effect.warning(cluster, topic, named.contains(topic))));
    }
    warnings
}

/// How to write the retention that a small number probably means.
pub(super) fn unit_hint(ms: i64) -> String {
    let example = match ms {
        ..1000 => format!("for {}, use {ms}d ({})", counted(ms, "day"), ms * DAY_MS),
        _ => format!("for {}, use {ms}s ({})", counted(ms, "second"), ms * 1000),
    };
    format!("A number without a unit is milliseconds: {example}")
}

/// True for a retention that was probably meant in a larger unit. Whole seconds may have been typed as `30s`.
pub(super) fn lacks_unit(ms: i64) -> bool {
    (1..60_000).contains(&ms) && ms % 1000 != 0
}

impl Effect {
    fn warning(self, cluster: &ClusterState, topic: &str, is_named: bool) -> ChangeWarning {
        let DeletionEstimate { deleted, stored, checked_partitions } = self.count;
        let unchecked = cluster.partitions.get(topic).map_or(1, |all| all.saturating_sub(checked_partitions));
        let mut problem = self.description;
        problem.push_str(&match (checked_partitions, deleted) {
            (0, _) => {
                ". The records could not be counted: their partitions are unavailable, do not report their size, \
                       or require the Describe permission"
                    .to_owned()
            }
            (_, 0) => format!(". This currently affects 0 of {}", counted(stored, "record")),
            _ => format!(". This currently affects up to {} of {}", grouped(deleted), counted(stored, "record")),
        });
        if unchecked > 0 && checked_partitions > 0 {
            problem.push_str(&format!(", excluding {} that could not be checked", counted(unchecked, "partition")));
        }
        if cluster.planned(topic, DELAY_TARGET).is_some_and(|target| !target.is_empty()) {
            problem.push_str(". Records that wait for delivery are kept");
        }
        let mut remedy = self.remedy;
        if !is_named {
            remedy.push_str(". To exempt the topic from the new default, first give it a setting of its own");
        }
        let kind =
            if deleted + unchecked as u64 > 0 { WarningKind::DeletesRecords } else { WarningKind::ShortensRetention };
        ChangeWarning {
            records: (unchecked == 0).then_some(deleted),
            ..ChangeWarning::new(kind, topic, problem, remedy)
        }
    }
}

fn expiry(topic: &str, ms: i64, count: DeletionEstimate) -> Effect {
    let mut remedy = "To keep them, use a longer retention time".to_owned();
    if lacks_unit(ms) {
        remedy = format!("{remedy}. {}", unit_hint(ms));
    }
    let description = format!("records older than {} will be deleted from topic {topic}", format_duration(ms));
    Effect { description, count, remedy }
}

async fn oversized_topics(client: &KafkaClient, topics: &BTreeMap<String, StricterLimits>) -> BTreeMap<String, Effect> {
    let limited = Vec::from_iter(topics.iter().filter_map(|(topic, limits)| Some((topic, limits.bytes?))));
    let mut effects = BTreeMap::new();
    for chunk in limited.chunks(CONCURRENT_SIZE_REQUESTS) {
        let mut requests = Vec::new();
        for (topic, limit) in chunk {
            requests.push(estimate_excess(client, topic, *limit));
        }
        effects.extend(join_all(requests).await);
    }
    effects
}

/// Estimates the number of records above the size limit from the average record size.
async fn estimate_excess(client: &KafkaClient, topic: &str, limit: u64) -> (String, Effect) {
    let loads = client.partition_loads(topic).await.unwrap_or_default().partitions;
    let mut count = DeletionEstimate { checked_partitions: loads.len(), ..DeletionEstimate::default() };
    let mut excesses = Vec::new();
    for load in loads.values() {
        let stored = load.start.abs_diff(load.end);
        count.stored = count.stored.saturating_add(stored);
        if load.bytes > limit {
            let deleted = (u128::from(stored) * u128::from(load.bytes - limit)).div_ceil(load.bytes.into());
            count.deleted = count.deleted.saturating_add(deleted.try_into().unwrap_or(stored));
            excesses.push(load.bytes - limit);
        }
    }
    let mut description =
        format!("when a partition exceeds {}, its oldest records will be deleted from topic {topic}", byte_size(limit));
    if !excesses.is_empty() {
        let excess = byte_size(excesses.iter().sum());
        description.push_str(&format!(": now about {excess} from {}", counted(excesses.len(), "partition")));
    }
    let remedy = "To keep them, use a larger retention size, which applies to each partition".into();
    (topic.to_owned(), Effect { description, count, remedy })
}

/// The offsets at the time that `time` returns for a topic, without those that cannot be read.
async fn offsets(
    cluster: &ClusterState,
    topics: &BTreeMap<String, StricterLimits>,
    time: impl Fn(&StricterLimits) -> Option<i64>,
) -> PartitionOffsetMap {
    let mut times = BTreeMap::new();
    for (topic, limits) in topics {
        if let Some(time) = time(limits) {
            times.extend(partitions(cluster, topic).into_iter().map(|name| (name, time)));
        }
    }
    if times.is_empty() {
        return PartitionOffsetMap::new();
    }
    let listed = cluster.client.offsets_at(&times, IsolationLevel::Everything).await;
    listed.into_iter().filter_map(|(name, offset)| Some((name, offset.ok()?))).collect()
}

fn partitions(cluster: &ClusterState, topic: &str) -> Vec<PartitionName> {
    let count = cluster.partitions.get(topic).copied().unwrap_or(0);
    (0..).take(count).map(|index| PartitionName::new(topic, index)).collect()
}
