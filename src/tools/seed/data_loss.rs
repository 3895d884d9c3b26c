//! Finds the changes that delete records, and those that leave a setting pointing at an unusable topic.
//!
//! Invariant: deleting a topic, or making its retention stricter, is a conflict unless the options name the topic. That
//! does not depend on the topic's records, which may change between a dry run and the real one.

use std::collections::BTreeMap;

use super::batches::PendingSettings;
use super::change::PlanSummary;
use super::settings::effective_value;
use super::target::{ApplyError, ApplyTarget};
use super::topics::{TopicSteps, offset_sums};
use crate::change_warnings::{PlannedChange, WarningKind, change_warnings};
use ottla_base::phrases::counted;
use ottla_config::queues::DELAY_TARGET;

pub(super) async fn check_effects(
    topics: &TopicSteps,
    groups: &[PendingSettings],
    target: &ApplyTarget<'_>,
    summary: &mut PlanSummary,
) -> Result<(), ApplyError> {
    let mut losses = direct_losses(topics, target).await?;
    for warning in change_warnings(&target.client, &planned(topics, groups)).await {
        let is_loss = match warning.kind {
            WarningKind::DeletesRecords | WarningKind::ShortensRetention => true,
            WarningKind::Unchecked => topics.alter.iter().any(|(topic, _)| topic.name() == warning.topic),
            WarningKind::UnusableTopic | WarningKind::ImplausibleRetention => false,
        };
        if is_loss {
            losses.entry(warning.topic).or_default().push(warning.problem);
        } else {
            summary.warnings.push(warning.to_string());
        }
    }
    let unnamed = Vec::from_iter(losses.keys().filter(|it| !target.options.delete_records.contains(it)).cloned());
    for change in summary.changes.iter_mut().filter(|change| change.kind.starts_with("topic")) {
        if let Some(effects) = losses.remove(&change.name) {
            change.deletes_records = true;
            change.details.extend(effects.into_iter().map(|effect| format!("DELETES RECORDS: {effect}")));
        }
    }
    if !unnamed.is_empty() {
        summary.conflicts.push(format!(
            "the plan deletes records of {}. To allow this, run `ottla apply` with --delete-records={}",
            counted(unnamed.len(), "topic"),
            unnamed.join(",")
        ));
    }
    Ok(())
}

/// The effects on the topics that are deleted, or that stop being delay topics.
async fn direct_losses(
    topics: &TopicSteps,
    target: &ApplyTarget<'_>,
) -> Result<BTreeMap<String, Vec<String>>, ApplyError> {
    let mut losses = BTreeMap::new();
    for (topic, changes) in &topics.alter {
        let is_target = |value: Option<&str>| value.is_some_and(|target| !target.is_empty());
        let had_target = is_target(effective_value(&topics.live[&topic.name()].settings, DELAY_TARGET));
        if had_target && changes.iter().any(|it| it.name == DELAY_TARGET && !is_target(it.value.as_deref())) {
            losses.insert(topic.name(), vec!["retention can delete the records that wait for delivery".to_owned()]);
        }
    }
    if topics.delete.is_empty() {
        return Ok(losses);
    }
    let names = Vec::from_iter(topics.delete.iter().map(String::as_str));
    let deleted = target.client.describe_topics(Some(&names), false).await?;
    let deleted = Vec::from_iter(deleted.iter().map(|topic| (topic.name.as_str(), topic.partitions.len() as i32)));
    for (topic, offsets) in offset_sums(&target.client, &deleted).await {
        let effect = match offsets {
            Ok(offsets) => format!("the topic has up to {}", counted(offsets.end - offsets.start, "record")),
            Err(why) => format!("its records could not be counted: {why}"),
        };
        losses.insert(topic, vec![effect]);
    }
    Ok(losses)
}

fn planned(topics: &TopicSteps, groups: &[PendingSettings]) -> Vec<PlannedChange> {
    let mut changes = Vec::from_iter(topics.create.iter().cloned().map(PlannedChange::CreateTopic));
    changes.extend(topics.grow.iter().cloned().map(|(topic, total)| PlannedChange::AddPartitions { topic, total }));
    let settings = topics.alter.iter().chain(groups).cloned();
    changes.extend(settings.map(|(resource, changes)| PlannedChange::AlterConfigs(resource, changes)));
    changes.extend(topics.delete.iter().cloned().map(PlannedChange::DeleteTopic));
    changes
}
