//! Checks that two clusters hold the same records at the same offsets, and the same group offsets, ACLs and users.
//!
//! Invariants: everything selected ends up in one of four sections of the report: equal, different, unreadable, or not
//! compared (with the reason). Records are read as by a `read_uncommitted` consumer, including markers, up to the high
//! watermarks at the start of the comparison. The target is queried first, so that a running mirror never appears to be
//! ahead.

mod acls;
mod compaction;
mod groups;
mod partition;
mod plan;
mod reading;
mod report;
#[cfg(test)]
mod tests;
mod users;

use std::collections::BTreeSet;

use super::inventory::{SAME_CLUSTER, TopicInventory};
use crate::error::ToolError;
use ottla_client::{ClientError, ConfigDescription, KafkaClient};
use partition::PartitionComparison;
use report::ComparedSide::{self, Source, Target};

pub use plan::{ComparisonPlan, MigrationStage};
pub use reading::ComparisonProgress;
pub use report::{ComparisonNote, ComparisonReport, Discrepancy, DiscrepancyKind};

/// Compares two clusters. Fails if either cannot list its topics, or if the plan is not valid for them.
pub async fn run(
    source: &KafkaClient,
    target: &KafkaClient,
    plan: &ComparisonPlan,
    progress: &mut dyn FnMut(ComparisonProgress),
) -> Result<ComparisonReport, ToolError> {
    let at = |side: ComparedSide| move |error: ClientError| format!("{side}: {}", String::from(error));
    let of_target = TopicInventory::read(target, &plan.topics).await.map_err(at(Target))?;
    let of_source = TopicInventory::read(source, &plan.topics).await.map_err(at(Source))?;
    if of_source.is_same_cluster(&of_target) {
        return Err(SAME_CLUSTER.into());
    }
    of_source.check_selection(&plan.topics)?;
    let clients = [source, target];
    let inventories = [&of_source, &of_target];
    let mut report = compare_topics(inventories, plan);
    let walks = plan_comparisons(clients, inventories, plan, &mut report).await;
    if let Some(patterns) = &plan.groups {
        let is_compared = |topic: &str| of_source.topic(topic).is_some() && of_target.topic(topic).is_some();
        report.add(groups::compare_groups(clients, patterns, is_compared, plan).await);
    } else {
        report.leave_out("consumer group offsets", "skipped because of --no-groups");
    }
    if plan.has_acls && !plan.scope.acls.is_empty() {
        report.add(Box::pin(acls::compare_acls(clients, plan)).await);
    }
    if plan.has_acls {
        report.add(Box::pin(users::compare_users(clients, plan)).await);
    }
    report.add(reading::run_comparisons(clients, walks, progress).await);
    report.differences.sort_by(|a, b| (&a.group, &a.topic, a.partition).cmp(&(&b.group, &b.topic, b.partition)));
    Ok(report)
}

/// Compares which topics and partitions exist on each side.
fn compare_topics(inventories @ [source, target]: [&TopicInventory; 2], plan: &ComparisonPlan) -> ComparisonReport {
    let mut report = ComparisonReport::default();
    for (side, inventory) in ComparedSide::BOTH.into_iter().zip(inventories) {
        for topic in inventory.hidden.iter().filter(|topic| side == Source || source.topic(topic).is_some()) {
            report.record_read_failure(topic, side, "not authorized to describe the topic");
        }
    }
    if source.topics.is_empty() && source.hidden.is_empty() {
        report.record_read_failure(
            "topics",
            Source,
            "there are no topics to compare, or this user is not authorized to describe any",
        );
    }
    source.excluded.iter().for_each(|topic| {
        report
            .leave_out(topic, "excluded by --exclude, or by topics.include or topics.exclude in the source's settings")
    });
    if let Err(error) = &source.sizes {
        let why = format!("cannot check whether ACLs hide any topics or groups: {}", String::from(error.clone()));
        report.leave_out("source topics and groups that you are not authorized to describe", why);
    }
    for topic in source.topics.iter().filter(|topic| !target.hidden.contains(&topic.name)) {
        let ours = topic.partitions.len();
        let (kind, detail) = match target.topic(&topic.name).map(|topic| topic.partitions.len()) {
            Some(theirs) if theirs == ours => continue,
            Some(theirs) if theirs > ours && plan.moment == MigrationStage::AfterStop => {
                report.leave_out(&topic.name, format_args!("partitions {ours} and above exist only on the target"));
                continue;
            }
            Some(theirs) => (DiscrepancyKind::Partitions, format!("{ours} on the source, {theirs} on the target")),
            None => (
                DiscrepancyKind::Topic,
                "the topic does not exist on the target, or this user is not authorized to describe it".into(),
            ),
        };
        let topic = topic.name.clone();
        report.record_difference(usize::MAX, || Discrepancy {
            kind,
            group: None,
            topic,
            partition: None,
            offset: None,
            detail,
        });
    }
    for topic in &target.topics {
        if source.topic(&topic.name).is_none() && !source.hidden.contains(&topic.name) {
            report.leave_out(&topic.name, "the topic exists on the target but was not found on the source");
        }
    }
    report
}

/// Creates a walk for each partition that both sides have, in name order.
async fn plan_comparisons(
    clients: [&KafkaClient; 2],
    [source, target]: [&TopicInventory; 2],
    plan: &ComparisonPlan,
    report: &mut ComparisonReport,
) -> Vec<PartitionComparison> {
    let mut compacted = compacted_topics(clients[0], source).await;
    compacted.extend(compacted_topics(clients[1], target).await);
    let mut of_target = target.extents(clients[1]).await;
    let mut walks = Vec::new();
    for (name, ours) in source.extents(clients[0]).await {
        match (ours, of_target.remove(&name)) {
            (_, None) => {}
            (Err(why), _) => report.record_read_failure(name, Source, why),
            (_, Some(Err(why))) => report.record_read_failure(name, Target, why),
            (Ok(ours), Some(Ok(theirs))) => {
                let is_compacted = compacted.contains(name.topic.as_str());
                walks.push(PartitionComparison::new(name, [ours, theirs], is_compacted, plan));
            }
        }
    }
    walks
}

/// A topic whose settings cannot be read counts as not compacted, which is the stricter comparison.
async fn compacted_topics<'a>(client: &KafkaClient, inventory: &'a TopicInventory) -> BTreeSet<&'a str> {
    let names = inventory.topics.iter().map(|topic| topic.name.as_str());
    let described = inventory.settings(client).await.unwrap_or_default();
    let compacts = |ConfigDescription { effective, .. }: &ConfigDescription| {
        effective.name == "cleanup.policy" && effective.value.as_ref().is_some_and(|value| value.contains("compact"))
    };
    let compacted = names.zip(described).filter(|(_, settings)| settings.iter().flatten().any(compacts));
    compacted.map(|(name, _)| name).collect()
}
