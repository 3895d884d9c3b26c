//! Records that wait in delay topics, and the retries and failed deliveries of share groups. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::AdminRequest;

/// How long expired locks and redeliveries are reported.
pub const RECENT_DELIVERIES_MS: i64 = 3_600_000;
/// How long discarded records and failed dead-letter writes are reported.
const RECENT_LOSSES_MS: i64 = 86_400_000;
/// The limit of [`ShareRetries::failed_ranges`].
pub const FAILED_RANGES_MAX: usize = 10;
/// Adjacent records are merged into one range if they fail within this time.
const FAILURE_MERGE_WINDOW_MS: u64 = 600_000;

/// Requests the state of the partitions of a delay topic that a broker leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DelaysRequest {
    pub topic: String,
}

impl AdminRequest for DelaysRequest {
    const NAME: &'static str = "delays";
    type Answer = Vec<DelayedPartition>;
}

/// Requests the delay topics whose records reach `target`, directly or through other delay topics. The direct ones come
/// first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DelaySourcesRequest {
    pub target: String,
}

impl AdminRequest for DelaySourcesRequest {
    const NAME: &'static str = "delay-sources";
    type Answer = Vec<String>;
}

/// The sources of `target` among `routes`, which are delay topics with their targets. The direct ones come first.
pub fn sources_among(mut routes: Vec<(String, String)>, target: &str) -> Vec<String> {
    let mut reached = vec![target.to_owned()];
    let mut next = 0;
    while let Some(topic) = reached.get(next).cloned() {
        reached.extend(routes.extract_if(.., |(_, to)| *to == topic).map(|(from, _)| from));
        next += 1;
    }
    reached.split_off(1)
}

/// The delivery status of one partition of a delay topic.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DelayedPartition {
    pub topic: String,
    pub partition: i32,
    pub target: String,
    /// The number of undelivered records plus the offsets that have not been read yet. `None` while the leader is
    /// loading.
    pub waiting: Option<i64>,
    /// In milliseconds since 1970.
    pub next_due_ms: Option<i64>,
    /// How long the next record has been due; 0 if it is not due yet. `None` while the leader loads.
    pub lateness_ms: Option<i64>,
    /// The number of records delivered since this broker began to deliver the partition.
    pub delivered: u64,
    /// Why records are not delivered, or not as configured.
    pub problem: Option<String>,
    /// Delivery is paused, and no delivery transaction is in progress.
    pub paused: bool,
    /// `None` until the leader has read its cursor, or if the leader runs an earlier version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<DeliveryProgress>,
}

/// Which records of a partition have been delivered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeliveryProgress {
    /// Every record before this offset is delivered.
    pub lowest: i64,
    /// No record from this offset on is delivered.
    pub end: i64,
    /// Sorted by offset. Each span extends to the next one, and the last to the end of the log.
    pub spans: Vec<DeliverySpan>,
}

/// Offsets whose records have the same `ottla.delay.ms`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct DeliverySpan {
    pub from: i64,
    /// `None` if all records are delivered, and the leader has dropped their delay.
    pub delay_ms: Option<i64>,
    /// The due time and the offset up to which records are delivered.
    pub delivered: (i64, i64),
}

impl DeliveryProgress {
    pub fn span_of(&self, offset: i64) -> Option<&DeliverySpan> {
        self.spans.iter().rfind(|span| span.from <= offset)
    }

    pub fn is_delivered(&self, offset: i64, due_ms: i64) -> bool {
        offset < self.lowest
            || offset < self.end && self.span_of(offset).is_some_and(|span| (due_ms, offset) <= span.delivered)
    }
}

/// Requests a broker's retry statistics for a share group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShareRetriesRequest {
    pub group: String,
}

impl AdminRequest for ShareRetriesRequest {
    const NAME: &'static str = "share-retries";
    type Answer = ShareRetries;
}

/// Requests the share groups with a recent [`ShareProblem`] on a broker, by group ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShareProblemsRequest {
    /// Only the problems in this topic.
    pub topic: Option<String>,
}

impl AdminRequest for ShareProblemsRequest {
    const NAME: &'static str = "share-problems";
    type Answer = BTreeMap<String, ShareProblem>;
}

/// A reason why a share group without lag may still be unhealthy. The most severe one sorts last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShareProblem {
    LocksExpiring,
    DiscardingRecords,
    DeadLettersFailing,
    /// Reported by a later version.
    #[serde(other)]
    Other,
}

/// Totals over the topics that the client may describe. Counters start when the broker starts, and times are in
/// milliseconds since 1970.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ShareRetries {
    /// Records that wait for the end of their back-off.
    pub waiting: i64,
    /// Records that reached `share.delivery.count.limit`.
    pub discarded: i64,
    pub last_discarded_ms: Option<i64>,
    /// Records whose lock expired before their consumer acknowledged them.
    pub expired_locks: i64,
    pub last_expired_ms: Option<i64>,
    /// Deliveries after the first one of a record: after a release, an expired lock or a consumer's exit.
    pub redeliveries: i64,
    pub last_redelivery_ms: Option<i64>,
    /// Rejected or discarded records that could not be written to the group's dead-letter topic.
    pub failed_dead_letters: i64,
    pub last_dead_letter_failure: Option<DeadLetterFailure>,
    /// The last [`FAILED_RANGES_MAX`] ranges of those records, newest first. The broker's log has all of them.
    pub failed_ranges: Vec<RecordRange>,
    /// When a dead-letter record was last written.
    pub last_dead_letter_ms: Option<i64>,
    /// The response includes the counts of expired locks, redeliveries and dead-letter records, which earlier versions
    /// do not track. An aggregate includes them only if every broker reported them.
    pub is_complete: bool,
}

/// A failed write to a dead-letter topic.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DeadLetterFailure {
    pub at_ms: i64,
    /// The dead-letter topic.
    pub topic: String,
    pub cause: DeadLetterCause,
    /// The cause as a phrase, with the error if there was one.
    pub message: String,
}

/// Why dead-letter records could not be written.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeadLetterCause {
    MissingTopic,
    /// The topic lacks `errors.deadletterqueue.group.enable=true`.
    NotEnabled,
    WrongPrefix,
    /// `share.version` is below 2.
    FeatureDisabled,
    /// The broker's principal may not write to the topic.
    Denied,
    /// The topic's leader did not accept the records in time.
    Unavailable,
    /// Any other error, such as a record that the topic's settings do not allow.
    #[default]
    #[serde(other)]
    Rejected,
}

/// Consecutive records of a partition whose dead-letter records were not written.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordRange {
    pub topic: String,
    pub partition: i32,
    pub first: i64,
    pub last: i64,
    /// When the write of the last record failed.
    pub at_ms: i64,
}

impl ShareProblem {
    /// The label shown in tables.
    pub const fn name(self) -> &'static str {
        match self {
            ShareProblem::LocksExpiring => "locks expiring",
            ShareProblem::DiscardingRecords => "discarding records",
            ShareProblem::DeadLettersFailing => "dead letters failing",
            ShareProblem::Other => "needs attention",
        }
    }
}

impl ShareRetries {
    /// Adds the counts of another partition, broker or moment. `is_complete` is unchanged.
    pub fn add(&mut self, other: ShareRetries) {
        self.waiting = self.waiting.saturating_add(other.waiting);
        self.discarded = self.discarded.saturating_add(other.discarded);
        self.expired_locks = self.expired_locks.saturating_add(other.expired_locks);
        self.redeliveries = self.redeliveries.saturating_add(other.redeliveries);
        self.failed_dead_letters = self.failed_dead_letters.saturating_add(other.failed_dead_letters);
        self.last_discarded_ms = self.last_discarded_ms.max(other.last_discarded_ms);
        self.last_expired_ms = self.last_expired_ms.max(other.last_expired_ms);
        self.last_redelivery_ms = self.last_redelivery_ms.max(other.last_redelivery_ms);
        self.last_dead_letter_ms = self.last_dead_letter_ms.max(other.last_dead_letter_ms);
        if other.last_failure_ms() >= self.last_failure_ms() {
            self.last_dead_letter_failure = other.last_dead_letter_failure;
        }
        other.failed_ranges.into_iter().for_each(|range| self.add_range(range));
    }

    fn add_range(&mut self, mut range: RecordRange) {
        // Records that failed long ago may have been produced again, so they are not merged with new ones.
        let precedes = |known: &RecordRange| {
            known.topic == range.topic
                && known.partition == range.partition
                && known.last.checked_add(1) == Some(range.first)
                && known.at_ms.abs_diff(range.at_ms) < FAILURE_MERGE_WINDOW_MS
        };
        if let Some(place) = self.failed_ranges.iter().position(precedes) {
            range.first = self.failed_ranges.remove(place).first;
        }
        let place = self.failed_ranges.partition_point(|known| known.at_ms > range.at_ms);
        self.failed_ranges.insert(place, range);
        self.failed_ranges.truncate(FAILED_RANGES_MAX);
    }

    /// When a dead-letter write last failed.
    pub fn last_failure_ms(&self) -> Option<i64> {
        self.last_dead_letter_failure.as_ref().map(|failure| failure.at_ms)
    }

    /// The time since `problem` last occurred, while it is still reported.
    pub fn age_ms(&self, problem: ShareProblem, now_ms: i64) -> Option<i64> {
        let (at_ms, reported_ms) = match problem {
            ShareProblem::LocksExpiring => (self.last_expired_ms?, RECENT_DELIVERIES_MS),
            ShareProblem::DiscardingRecords => (self.last_discarded_ms?, RECENT_LOSSES_MS),
            ShareProblem::DeadLettersFailing => (self.last_failure_ms()?, RECENT_LOSSES_MS),
            ShareProblem::Other => return None,
        };
        Some(now_ms.saturating_sub(at_ms).max(0)).filter(|age_ms| *age_ms < reported_ms)
    }

    /// The most severe recent problem.
    pub fn problem(&self, now_ms: i64) -> Option<ShareProblem> {
        let all = [ShareProblem::DeadLettersFailing, ShareProblem::DiscardingRecords, ShareProblem::LocksExpiring];
        all.into_iter().find(|problem| self.age_ms(*problem, now_ms).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(at_ms: i64, first: i64) -> ShareRetries {
        ShareRetries {
            failed_dead_letters: 1,
            last_dead_letter_failure: Some(DeadLetterFailure { at_ms, ..DeadLetterFailure::default() }),
            failed_ranges: vec![RecordRange { topic: "jobs".into(), partition: 0, first, last: first, at_ms }],
            ..ShareRetries::default()
        }
    }

    #[test]
    fn a_sum_keeps_the_latest_failure_and_a_bounded_list_of_ranges() {
        let mut sum = failed(7, 0);
        sum.add(failed(5, 1));
        sum.add(ShareRetries { last_expired_ms: Some(9), ..ShareRetries::default() });
        assert_eq!(Vec::from_iter(sum.failed_ranges.iter().map(|range| range.first..=range.last)), [0..=1]);
        (1..50).for_each(|index| sum.add(failed(6, index * 10)));
        assert_eq!((sum.failed_dead_letters, sum.last_failure_ms()), (51, Some(7)));
        assert_eq!((sum.failed_ranges.len(), sum.failed_ranges[0].last), (FAILED_RANGES_MAX, 490));
        assert_eq!(sum.problem(10), Some(ShareProblem::DeadLettersFailing));
        assert_eq!(sum.problem(7 + RECENT_LOSSES_MS), None);
        sum.add(failed(RECENT_LOSSES_MS, 491));
        assert_eq!(sum.failed_ranges[0].first, 491, "an old range is not extended");
    }
}
