//! Compares the consumer group offsets of both clusters in the selected topics. For a share group, these are its start
//! offsets.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::plan::{ComparisonPlan, MigrationStage};
use super::report::ComparedSide::{Source, Target};
use super::report::{ComparedSide, ComparisonReport, Discrepancy, DiscrepancyKind};
use crate::migrate::inventory::{WholeNamePattern, is_included};
use ottla_base::phrases::counted;
use ottla_client::migration::share_positions;
use ottla_client::{
    ClientError, GroupListing, KafkaClient, ListedGroupType, PartitionName, StoredCommit, StoredCommits,
};

/// The number of groups whose offsets are held in memory at once.
const GROUPS_AT_ONCE: usize = 256;

/// Compares the groups that match `patterns`, in the topics for which `is_compared` returns true.
pub(super) async fn compare_groups(
    clients: [&KafkaClient; 2],
    patterns: &[WholeNamePattern],
    is_compared: impl Fn(&str) -> bool,
    plan: &ComparisonPlan,
) -> ComparisonReport {
    let mut report = ComparisonReport::default();
    let mut listed: [BTreeMap<String, GroupListing>; 2] = Default::default();
    for side in ComparedSide::BOTH {
        match clients[side as usize].list_groups().await {
            Ok(groups) => listed[side as usize].extend(groups.into_iter().map(|group| (group.id.clone(), group))),
            Err(error) => {
                report.record_read_failure("group list", side, String::from(error));
                return report;
            }
        }
    }
    for pattern in patterns.iter().filter(|pattern| !listed[0].keys().any(|id| pattern.matches(id))) {
        report.record_read_failure(
            format_args!("--groups {pattern}"),
            Source,
            "no matching group is visible to this user",
        );
    }
    let chosen = listed.iter().flat_map(BTreeMap::keys).filter(|id| is_included(patterns, id));
    let (ids, excluded): (BTreeSet<&String>, BTreeSet<&String>) = chosen.partition(|id| plan.scope.groups.has(id));
    for id in excluded {
        report.leave_out(format_args!("group {id}"), "excluded by groups.include or groups.exclude");
    }
    for ids in Vec::from_iter(ids).chunks(GROUPS_AT_ONCE) {
        // Read the target first, so that a running mirror never appears to be ahead.
        let of_target = commits(clients[1], &listed[1], ids).await;
        let of_source = commits(clients[0], &listed[0], ids).await;
        for ((id, source), target) in ids.iter().zip(of_source).zip(of_target) {
            match (source, target) {
                (Err(error), _) => report.record_read_failure(format_args!("group {id}"), Source, String::from(error)),
                (_, Err(error)) => report.record_read_failure(format_args!("group {id}"), Target, String::from(error)),
                (Ok(mut source), Ok(mut target)) => {
                    source.retain(|name, _| is_compared(&name.topic));
                    target.retain(|name, _| is_compared(&name.topic));
                    report.add(compare_commits(id, &source, &target, plan));
                    if let Some(group) = listed[0].get(*id).filter(|group| group.family == ListedGroupType::Share) {
                        let positions = share_positions(clients[0], group).await.unwrap_or_default();
                        let compared = positions.iter().filter(|(name, _)| is_compared(&name.topic));
                        if let repeats @ 1.. = compared.map(|(_, position)| position.repeats).sum::<i64>() {
                            let why = format!(
                                "the target may redeliver {} to this share group",
                                counted(repeats, "already processed record")
                            );
                            report.leave_out(format_args!("group {id}"), why);
                        }
                    }
                }
            }
        }
    }
    report
}

/// The committed offsets of each group in `ids`; empty for a group that is not `listed`.
async fn commits(
    client: &KafkaClient,
    listed: &BTreeMap<String, GroupListing>,
    ids: &[&String],
) -> Vec<Result<StoredCommits, ClientError>> {
    let groups: Vec<_> = ids.iter().filter_map(|id| listed.get(*id).cloned()).collect();
    let mut found = client.commits_of_groups(&groups, &BTreeSet::new()).await.into_iter();
    let of = |id: &&String| listed.get(*id).and_then(|_| found.next()).unwrap_or_else(|| Ok(StoredCommits::new()));
    ids.iter().map(of).collect()
}

/// Compares one group. Pure.
pub(super) fn compare_commits(
    group: &str,
    source: &StoredCommits,
    target: &StoredCommits,
    plan: &ComparisonPlan,
) -> ComparisonReport {
    let mut report = ComparisonReport::default();
    let mut moved_on = 0;
    if source.is_empty() && !target.is_empty() {
        report.leave_out(format_args!("group {group}"), "only the target has committed offsets for this group");
        return report;
    }
    for name in source.keys().chain(target.keys()).collect::<BTreeSet<&PartitionName>>() {
        let ours = source.get(name);
        let theirs = target.get(name);
        let offset = |commit: Option<&StoredCommit>| commit.map(|commit| commit.offset);
        let is_same_metadata = ours.map(|commit| &commit.metadata) == theirs.map(|commit| &commit.metadata);
        let (kind, detail) = match (offset(theirs).cmp(&offset(ours)), plan.moment) {
            (Ordering::Equal, _) if is_same_metadata => {
                report.equal_group_offsets += 1;
                continue;
            }
            (Ordering::Less | Ordering::Equal, MigrationStage::WhileMirroring)
            | (Ordering::Greater | Ordering::Equal, MigrationStage::AfterStop) => {
                moved_on += 1;
                continue;
            }
            (Ordering::Equal, _) => {
                (DiscrepancyKind::GroupMetadata, "the offsets match, but their metadata differs".into())
            }
            _ => {
                let [ours, theirs] = [ours, theirs].map(|it| offset(it).map_or("none".into(), |it| it.to_string()));
                (DiscrepancyKind::GroupOffset, format!("{ours} on the source, {theirs} on the target"))
            }
        };
        let group = Some(group.to_owned());
        let topic = name.topic.clone();
        let partition = Some(name.partition);
        report.record_difference(plan.listed_max, || Discrepancy {
            kind,
            group,
            topic,
            partition,
            offset: None,
            detail,
        });
    }
    if moved_on > 0 {
        let ahead = if plan.moment == MigrationStage::AfterStop { Target } else { Source };
        let why = format!(
            "{ahead} has more recent committed offsets than the other cluster in {}",
            counted(moved_on, "partition")
        );
        report.leave_out(format_args!("group {group}"), why);
    }
    report
}
