//! Describes the health of a group as human-readable findings. Pure.

use super::deliveries;
use super::finding::{GroupFinding, GroupHealth, behind, finding};
use super::report::GroupReport;
use ottla_admin::group_pages::is_rebalancing;
use ottla_admin::groups::{GroupLag, GroupOverview, LagTrend, RECENT_REBALANCES_MS, Rebalance};
use ottla_base::ids::{DELAY_GROUP_PREFIX, WallMillis};
use ottla_base::phrases::{counted, format_duration};

/// A deletion by retention that is further in the future than this is not reported.
const NEAR_DELETION_MS: i64 = 86_400_000;
/// The maximum number of topics shown in one row of the group list.
const TOPICS_LISTED: usize = 3;

impl GroupReport {
    /// At least one finding, the most severe first. A group with a problem is not also reported as healthy.
    pub fn findings(&self, now_ms: WallMillis) -> Vec<GroupFinding> {
        if let Some(topic) = self.overview.group.strip_prefix(DELAY_GROUP_PREFIX) {
            let sentence = format!("This group stores the progress of the delay topic {topic}");
            let advice = "Its lag is not the number of waiting records; `ottla topics describe` shows that number. If \
                          you delete the group, the topic's records are delivered again.";
            return vec![finding(GroupHealth::Neutral, &sentence, advice)];
        }
        let retries = self.retries.as_ref();
        let mut findings = Vec::from_iter(retention(&self.overview.lag));
        findings.extend(retries.into_iter().flat_map(|it| deliveries::problems(&self.overview.group, it, now_ms)));
        findings.extend(self.fault(now_ms));
        findings.extend(retries.and_then(deliveries::waiting));
        let progress = self.progress();
        if findings.is_empty() || progress.health >= GroupHealth::Troubled {
            findings.push(progress);
        }
        findings.extend(retries.and_then(|retries| deliveries::redeliveries(retries, now_ms)));
        let has_counts = self.overview.group_type == "share" && self.counted_since_ms.is_some();
        if has_counts && !retries.is_some_and(|retries| retries.is_complete) {
            findings.push(deliveries::incomplete());
        }
        findings
    }

    /// The finding for the latest recent rebalance that was caused by a consumer fault.
    fn fault(&self, now_ms: WallMillis) -> Option<GroupFinding> {
        let fault = self.rebalances.iter().find(|rebalance| rebalance.is_fault)?;
        let age_ms = Some(now_ms.saturating_sub(fault.at_ms)).filter(|age_ms| *age_ms < RECENT_REBALANCES_MS)?;
        let count = self.overview.recent_rebalances;
        let advice = fault.advice.as_deref().unwrap_or_default();
        let age = format_duration(age_ms - age_ms % 1000);
        let count = counted(count, "rebalance");
        let advice = format!("This happened {age} ago; the group has had {count} in the last hour. {advice}");
        Some(finding(GroupHealth::Troubled, fault.sentence.trim_end_matches('.'), advice.trim_end()))
    }

    fn progress(&self) -> GroupFinding {
        use GroupHealth::{Neutral, Troubled};
        let GroupOverview { state, members, lag, protocol_type, .. } = &self.overview;
        let has_offsets = self.partitions.iter().any(|partition| partition.committed.is_some());
        let has = if *members == 0 { "no members".into() } else { counted(*members, "member") };
        // The coordinator reports a lag of 0 as unknown if some partitions have no committed offset.
        let mut committed = self.partitions.iter().filter(|partition| partition.committed.is_some());
        let is_level = has_offsets && lag.offsets.unwrap_or(0) == 0 && committed.all(|it| it.lag.offsets == Some(0));
        match lag.offsets.or(is_level.then_some(0)) {
            _ if state == "NotReady" => {
                let advice = "A topic in the Kafka Streams topology is missing or has the wrong number of partitions.";
                finding(Troubled, "The application is not ready and has no tasks", advice)
            }
            _ if is_rebalancing(state) => finding(Troubled, "The group is rebalancing", ""),
            _ if protocol_type == "connect" => {
                let advice = "Kafka Connect workers use this group to distribute connectors and tasks. Each sink \
                              connector consumes through a separate group.";
                finding(Neutral, &format!("This Kafka Connect cluster has {}", counted(*members, "worker")), advice)
            }
            None if has_offsets => finding(Troubled, "Lag is unknown because a partition leader is not responding", ""),
            None => finding(Neutral, &format!("The group has {has}. It has no committed offsets"), ""),
            Some(0) if *members == 0 && lag.offsets.is_none() => {
                let advice = "The group has no lag in the partitions that have committed offsets.";
                finding(
                    Neutral,
                    "The group has no members. Its lag is unknown for partitions without a committed offset",
                    advice,
                )
            }
            Some(0) if *members == 0 => finding(Neutral, "The group has no members and no lag", ""),
            Some(_) if *members == 0 => {
                let advice = "Start the group's consumers, or delete the group if it is no longer needed.";
                finding(Troubled, &format!("The group has no members and is {}", behind(lag)), advice)
            }
            Some(_) => match (self.pace(), self.unknown_lags()) {
                (_, 0) if lag.offsets.is_none() => {
                    finding(Neutral, "Lag is unknown for subscribed partitions without a committed offset", "")
                }
                (known, 0) => known,
                (known, _) if known.health >= Troubled => known,
                (_, unknown) => {
                    let others = if is_level { "has no lag".into() } else { format!("is {}", behind(lag)) };
                    let first = self.partitions.iter().find(|it| it.committed.is_none() && it.end != Some(0));
                    let first = first.map(|it| format!(" Check {}. {}", it.name(), self.assignee(it)));
                    let advice = format!(
                        "The group {others} in the partitions that have committed offsets. If a partition has no \
                         committed offset, its consumer may be failing on the first record.{}",
                        first.unwrap_or_default()
                    );
                    let sentence =
                        format!("Lag is unknown for {} without a committed offset", counted(unknown, "partition"));
                    finding(Neutral, &sentence, &advice)
                }
            },
        }
    }

    /// The finding for the lag trend of a group that has members.
    fn pace(&self) -> GroupFinding {
        use GroupHealth::{Neutral, Well};
        let lag = &self.overview.lag;
        let (health, rest) = match (lag.trend, lag.catch_up_ms) {
            _ if lag.offsets == Some(0) => return finding(Well, "The group is caught up", ""),
            (LagTrend::Shrinking, Some(ms)) => (Well, format!(" and will catch up in about {}", format_duration(ms))),
            (LagTrend::Shrinking, None) => (Well, " and is catching up".into()),
            (LagTrend::Steady, _) => (Well, " and is keeping up with the producers".into()),
            (LagTrend::Growing, _) => return self.growing_lag_finding(),
            (LagTrend::Stalled, _) => return self.stalled(),
            (LagTrend::CaughtUp | LagTrend::Unknown, _) => (Neutral, String::new()),
        };
        finding(health, &format!("The group is {}{rest}", behind(lag)), "")
    }
}

/// Lists a group's topics, such as `orders, payments, refunds and 4 more`.
pub fn topic_list(group: &GroupOverview) -> String {
    let first = &group.topics[..group.topics.len().min(TOPICS_LISTED)];
    match group.topic_count.saturating_sub(first.len()) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// The details of a rebalance other than its cause, as complete sentences.
pub fn rebalance_details(rebalance: &Rebalance) -> Vec<String> {
    let reason = rebalance.reason.as_ref().filter(|reason| !rebalance.sentence.contains(*reason));
    let moved = rebalance.partitions_moved.map(|moved| format!(", moved {}", counted(moved, "partition")));
    let moved = moved.unwrap_or_default();
    let members = counted(rebalance.members, "member");
    let course = match rebalance.duration_ms {
        Some(ms) => format!("The rebalance took {}{moved} and ended with {members}.", format_duration(ms)),
        None => "The rebalance is still in progress.".to_owned(),
    };
    let slowest = rebalance.slowest.as_ref().zip(rebalance.slowest_ms).filter(|(_, ms)| *ms >= 1000);
    let details = [
        reason.map(|reason| format!("Reason reported by the client: \"{reason}\".")),
        rebalance.is_rebalance.then_some(course),
        slowest.map(|(member, ms)| format!("The group waited {} for {}.", format_duration(ms), member.client_id)),
        rebalance.advice.clone(),
    ];
    rebalance.also.iter().cloned().chain(details.into_iter().flatten()).collect()
}

fn retention(lag: &GroupLag) -> Option<GroupFinding> {
    if lag.lost > 0 {
        let sentence = format!(
            "The group missed {}: the records were deleted before it consumed them",
            counted(lag.lost, "offset")
        );
        let advice = "The group's consumers resume at the position that auto.offset.reset selects.";
        return Some(finding(GroupHealth::Losing, &sentence, advice));
    }
    // A group that keeps up despite a short retention is not at risk until its lag reaches half of that retention.
    let is_late = |ms: i64| lag.trend == LagTrend::Stalled || lag.time_ms.is_some_and(|behind_ms| ms <= behind_ms);
    let when = match lag.deletion_ms.filter(|ms| *ms < NEAR_DELETION_MS && is_late(*ms))? {
        0 => "at any moment".to_owned(),
        ms => format!("in {}", format_duration(ms)),
    };
    let setting = if lag.deletion_by_size { "retention.bytes" } else { "retention.ms" };
    let advice = format!("Increase the topic's {setting} until the group has caught up.");
    Some(finding(GroupHealth::Losing, &format!("Retention may delete unread records {when}"), &advice))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::report::tests::report;

    /// The sentences about a group that is 7 offsets and 5 seconds behind, after a change.
    fn check(change: fn(&mut GroupOverview), expected: &[&str]) {
        let mut report = report(&[(3, Some(10))]);
        // The assigned partitions without a committed offset are empty.
        report.partitions[1..].iter_mut().for_each(|partition| partition.end = Some(0));
        report.overview.lag.time_ms = Some(5000);
        change(&mut report.overview);
        assert_eq!(Vec::from_iter(report.findings(0).into_iter().map(|finding| finding.sentence)), expected);
    }

    #[test]
    fn the_gravest_comes_first() {
        let behind = "The group is 7 offsets (5 s) behind";
        let stalled = " and has stalled";
        check(|_| (), &[behind]);
        check(|group| group.lag.offsets = Some(0), &["The group is caught up"]);
        check(|group| group.lag.offsets = None, &["Lag is unknown because a partition leader is not responding"]);
        check(|group| group.members = 0, &["The group has no members and is 7 offsets (5 s) behind"]);
        check(|group| group.state = "Reconciling".into(), &["The group is rebalancing"]);
        check(
            |group| group.lag.lost = 2,
            &["The group missed 2 offsets: the records were deleted before it consumed them"],
        );
        check(|group| group.lag.deletion_ms = Some(60_000), &[behind]);
        check(|group| group.lag.deletion_ms = Some(0), &["Retention may delete unread records at any moment"]);
        check(
            |group| (group.lag.deletion_ms, group.lag.trend) = (Some(60_000), LagTrend::Stalled),
            &["Retention may delete unread records in 1 min", &format!("{behind}{stalled}")],
        );
    }
}
