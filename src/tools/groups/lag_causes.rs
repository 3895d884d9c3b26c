//! Why a group has stalled or is falling behind: the partition, its consumer, and the record or the hot key.
//!
//! Invariant: more consumers are recommended only if every member has a partition, and the member that lags has
//! several.

use super::finding::{GroupFinding, GroupHealth, RecordPosition, behind, finding};
use super::report::{BacklogKeys, GroupReport, ReportedPartition};
use ottla_admin::groups::LagTrend;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::{counted, shell_quote};
use ottla_client::KafkaClient;
use ottla_client::diagnostics::{FrequentKey, percent, range_keys};

/// A key is considered the cause of a partition's lag if it has at least this share of the unread records.
const HOT_KEY_RATIO: f64 = 0.5;
/// The maximum number of stalled partitions that a finding lists besides the first.
const PARTITIONS_NAMED: usize = 5;

impl GroupReport {
    /// The partition whose keys may explain why the group is falling behind.
    pub fn partition_to_sample(&self) -> Option<&ReportedPartition> {
        // The members of a share group read the same partitions, so keys do not limit them.
        let is_relevant = self.overview.lag.trend == LagTrend::Growing && self.overview.group_type != "share";
        self.worst_partition(LagTrend::Growing).filter(|partition| is_relevant && !partition.readers.is_empty())
    }

    /// Samples [`GroupReport::partition_to_sample`] with the permissions of `client`.
    pub async fn sample_keys(&self, client: &KafkaClient) -> BacklogKeys {
        let Some(it) = self.partition_to_sample() else { return BacklogKeys::NoHotKey };
        let Some(position) = first_unread(it) else { return BacklogKeys::NoHotKey };
        match Box::pin(range_keys(client, &it.topic, it.partition, position.offset..it.end.unwrap_or(0))).await {
            Ok(found) => match (found.hottest().filter(|key| key.share >= HOT_KEY_RATIO), &found.incomplete) {
                (Some(key), _) => BacklogKeys::Hot(key.clone()),
                (None, Some(why)) => BacklogKeys::Failed(why.clone()),
                (None, None) => BacklogKeys::NoHotKey,
            },
            Err(error) if error.code() == ErrorCode::TopicAuthorizationFailed => BacklogKeys::Denied,
            Err(error) => BacklogKeys::Failed(error.into()),
        }
    }

    /// The finding for a group with members whose trend is [`LagTrend::Stalled`].
    pub(super) fn stalled(&self) -> GroupFinding {
        let whole = format!("The group is {} and has stalled", behind(&self.overview.lag));
        let Some((worst_partition, record)) =
            self.worst_partition(LagTrend::Stalled).and_then(|it| Some((it, first_unread(it)?)))
        else {
            return finding(GroupHealth::Troubled, &whole, "");
        };
        let with_trend =
            |trends: &'static [LagTrend]| self.partitions.iter().filter(|it| trends.contains(&it.lag.trend));
        let stalled = with_trend(&[LagTrend::Stalled]).count();
        let healthy = with_trend(&[LagTrend::CaughtUp, LagTrend::Shrinking, LagTrend::Steady]).count();
        let stuck = format!("{} is stuck at offset {}", worst_partition.name(), record.offset);
        let sentence = match self.partitions.len() + self.partitions_left_out {
            all if all == stalled => format!("{whole}: {stuck}"),
            all => format!("The group has stalled in {stalled} of {}: {stuck}", counted(all, "partition")),
        };
        let others = with_trend(&[LagTrend::Stalled]).filter(|it| !std::ptr::eq(*it, worst_partition));
        let others = Vec::from_iter(others.take(PARTITIONS_NAMED).map(ReportedPartition::name)).join(", ");
        let more = if stalled > PARTITIONS_NAMED + 1 { " and more" } else { "" };
        let advice = [
            format!("That partition is {}. {}", behind(&worst_partition.lag), self.assignee(worst_partition)),
            if others.is_empty() { String::new() } else { format!("Also stalled: {others}{more}.") },
            if healthy == 0 {
                String::new()
            } else {
                format!("The group keeps up in {}.", counted(healthy, "partition"))
            },
            self.stall_remedy(worst_partition).to_owned(),
        ];
        let RecordPosition { topic, partition, offset } = &record;
        let read = format!("ottla consume {} --partition {partition} --from {offset} -n 1", shell_quote(topic));
        GroupFinding {
            commands: vec![read],
            record: Some(record),
            ..finding(GroupHealth::Troubled, &sentence, &joined(advice))
        }
    }

    /// The finding for a group with members whose trend is [`LagTrend::Growing`].
    pub(super) fn growing_lag_finding(&self) -> GroupFinding {
        let sentence = format!("The group is {} and is falling further behind", behind(&self.overview.lag));
        let Some(worst_partition) = self.worst_partition(LagTrend::Growing) else {
            return finding(GroupHealth::Troubled, &sentence, "");
        };
        let place = format!(
            "Partition {} is {}. {}",
            worst_partition.name(),
            behind(&worst_partition.lag),
            self.assignee(worst_partition)
        );
        if self.overview.group_type == "share" {
            let advice = format!(
                "{place} If some consumers are idle while others hold many records, set ottla.share.max.poll.records. \
                 If all are busy, speed up processing or start more of them."
            );
            return finding(GroupHealth::Troubled, &sentence, &advice);
        }
        let keys = match &self.backlog_keys {
            BacklogKeys::NoHotKey => String::new(),
            BacklogKeys::Hot(FrequentKey { key, share, .. }) => {
                format!(
                    "The key \"{key}\" is hot: it accounts for about {} of the unread records there.",
                    percent(*share)
                )
            }
            BacklogKeys::Denied => "To check for a hot key, you need Read permission on the topic.".to_owned(),
            BacklogKeys::Failed(why) => format!("Could not check for a hot key: {}.", why.trim_end_matches('.')),
        };
        finding(GroupHealth::Troubled, &sentence, &joined([place, keys, self.capacity_remedy(worst_partition)]))
    }

    /// A sentence that says who consumes a partition.
    pub(super) fn assignee(&self, partition: &ReportedPartition) -> String {
        match partition.readers[..] {
            [] => "No member is assigned to it.".to_owned(),
            [place] => {
                let member = &self.assignments[place];
                format!("It is assigned to {} at {} (member {}).", member.name(), member.host, member.member_id)
            }
            _ => format!("It is assigned to {}.", counted(partition.readers.len(), "member")),
        }
    }

    /// The partition with this trend that has the most lag. Assigned partitions take priority, because the others may
    /// have only leftover offsets.
    fn worst_partition(&self, trend: LagTrend) -> Option<&ReportedPartition> {
        let candidates = self.partitions.iter().rev().filter(|partition| partition.lag.trend == trend);
        candidates.max_by_key(|partition| (!partition.readers.is_empty(), partition.lag.offsets))
    }

    fn stall_remedy(&self, partition: &ReportedPartition) -> &'static str {
        if partition.readers.is_empty() {
            "If the group no longer consumes the topic, remove its offsets with `ottla groups delete --topic`."
        } else if self.overview.group_type == "share" {
            "The record at that offset is still being processed, is waiting for a retry, or no consumer is polling."
        } else {
            "The consumer may be failing on that record or one soon after it, or waiting for an open transaction. To \
             skip a record, stop the consumers and run `ottla groups seek`."
        }
    }

    fn capacity_remedy(&self, partition: &ReportedPartition) -> String {
        let Some(place) = partition.readers.first() else { return "Speed up processing.".to_owned() };
        // These assignors keep the partitions with the same number together, so a new member cannot split them.
        let is_by_topic =
            ["range", "stream"].contains(&self.assignor.as_str()) || self.overview.group_type == "streams";
        let of_topic = self.partitions.iter().filter(|it| it.topic == partition.topic && it.readers.contains(place));
        let movable = if is_by_topic { of_topic.count() } else { self.assignments[*place].partition_count };
        let idle = self.assignments.iter().filter(|member| member.partition_count == 0).count();
        let consumers = match (idle, movable) {
            (0, 1) => {
                "More consumers will not help, because that member has only this partition of the topic.".to_owned()
            }
            (0, count) => format!("Add consumers: that member has {}.", counted(count, "partition")),
            _ => format!(
                "More consumers will not help: {idle} of {} {} idle, without a partition.",
                counted(self.assignments.len(), "member"),
                if idle == 1 { "is" } else { "are" }
            ),
        };
        let otherwise = match (&self.backlog_keys, movable) {
            (BacklogKeys::Hot(_), _) => {
                "Records with the same key go to one partition, however many there are. Speed up processing, or spread \
                 these records over several keys."
            }
            (_, 1) => "Speed up processing, or add partitions.",
            _ if idle > 0 => "Speed up processing, or use an assignor that spreads the partitions over all members.",
            _ => "You can also speed up processing.",
        };
        format!("{consumers} {otherwise}")
    }
}

/// Where a consumer continues: the committed offset, or the start of the log if retention has passed it.
fn first_unread(partition: &ReportedPartition) -> Option<RecordPosition> {
    let offset = partition.committed?.saturating_add(partition.lag.lost);
    Some(RecordPosition { topic: partition.topic.clone(), partition: partition.partition, offset })
}

fn joined(sentences: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(sentences.into_iter().filter(|sentence| !sentence.is_empty())).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::report::ReportedMember;
    use crate::groups::report::tests::report;

    /// The finding for three partitions, of which `t-1` has this trend and the others have no lag. Each number in
    /// `members` is the partition count of a member; the first member has `t-1`.
    fn diagnosis(trend: LagTrend, members: &[usize], keys: BacklogKeys) -> GroupFinding {
        lagging(trend, members, keys).findings(0).remove(0)
    }

    fn lagging(trend: LagTrend, members: &[usize], keys: BacklogKeys) -> GroupReport {
        let mut report = report(&[(10, Some(10)), (3, Some(10)), (10, Some(10))]);
        report.overview.lag.trend = trend;
        report.partitions[1].lag.trend = trend;
        report.backlog_keys = keys;
        report.assignor = "uniform".into();
        let member = |partition_count: &usize| ReportedMember {
            member_id: "m".into(),
            instance_id: None,
            client_id: "billing".into(),
            host: "h".into(),
            assignment: String::new(),
            partition_count: *partition_count,
        };
        report.assignments = members.iter().map(member).collect();
        report
    }

    #[test]
    fn the_range_assignor_cannot_split_a_member_with_one_partition_of_each_topic() {
        let mut report = lagging(LagTrend::Growing, &[2], BacklogKeys::NoHotKey);
        report.assignor = "range".into();
        assert!(report.findings(0)[0].advice.contains("Add consumers"));
        report.partitions[2].topic = "u".into();
        assert!(report.findings(0)[0].advice.contains("More consumers will not help"));
    }

    #[test]
    fn consumers_are_recommended_only_if_they_would_get_work() {
        let advice = |members: &[usize]| diagnosis(LagTrend::Growing, members, BacklogKeys::NoHotKey).advice;
        let place = "Partition t-1 is 7 offsets behind. It is assigned to billing at h (member m).";
        assert!(advice(&[2, 1]).starts_with(&format!("{place} Add consumers")));
        for members in [&[1, 1, 1][..], &[1, 2], &[1, 1, 1, 0], &[3, 0]] {
            assert!(advice(members).starts_with(&format!("{place} More consumers will not help")), "{members:?}");
        }
    }

    #[test]
    fn partitions_are_not_recommended_for_a_hot_key() {
        let key = FrequentKey { key: "acme".into(), share: 0.9, seen: 900, partitions: vec![1], is_hot: true };
        let advice = diagnosis(LagTrend::Growing, &[1, 1, 1, 0, 0], BacklogKeys::Hot(key)).advice;
        assert!(advice.contains("\"acme\" is hot") && advice.contains("2 of 5 members are idle"), "{advice}");
        assert!(!advice.contains("add partitions"), "{advice}");
    }

    #[test]
    fn one_stuck_partition_is_reported_as_that() {
        let found = diagnosis(LagTrend::Stalled, &[3], BacklogKeys::NoHotKey);
        assert_eq!(found.sentence, "The group has stalled in 1 of 3 partitions: t-1 is stuck at offset 3");
        assert!(found.advice.contains("The group keeps up in 2 partitions."), "{}", found.advice);
        assert_eq!(found.commands, ["ottla consume t --partition 1 --from 3 -n 1"]);
    }
}
