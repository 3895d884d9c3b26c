//! Checks the topics that settings name: the targets of delay topics, and the dead-letter topics of share groups.
//!
//! Invariant: a reference is checked only if the change touches one of its ends, so an existing fault elsewhere does
//! not produce a warning.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster_state::{ClusterState, DEAD_LETTERS_ENABLE, TopicChanges, is_true};
use super::{ChangeWarning, WarningKind};
use crate::delay_routes::routes_involving;
use ottla_base::phrases::{counted, shell_word};
use ottla_client::facts::delay_overview;
use ottla_config::broker_row;
use ottla_config::queues::DELAY_TARGET;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";

pub(super) async fn delay_warnings(cluster: &mut ClusterState) -> Vec<ChangeWarning> {
    let resized = cluster.plan.topics.iter().filter(|(_, changes)| changes_partitions(changes));
    let resized = BTreeSet::from_iter(resized.map(|(topic, _)| topic.clone()));
    let mut routes = routes_involving(&cluster.client, &resized).await.unwrap_or_default();
    let mut warnings = Vec::new();
    for (source, changes) in &cluster.plan.topics {
        match changes.settings.get(DELAY_TARGET) {
            _ if changes.is_deleted => drop(routes.remove(source)),
            Some(Some(target)) if !target.is_empty() => drop(routes.insert(source.clone(), target.clone())),
            Some(_) if !changes.is_created => {
                routes.remove(source);
                warnings.extend(undelivered_records(cluster, source).await);
            }
            _ => {}
        }
    }
    let ends = BTreeSet::from_iter(routes.keys().chain(routes.values()).cloned());
    cluster.load_partitions(&ends).await;
    let has_default_size = |changes: &TopicChanges| changes.is_created && changes.partitions.is_none();
    if ends.iter().any(|topic| cluster.plan.topics.get(topic).is_some_and(has_default_size)) {
        cluster.load_brokers().await;
    }
    warnings.extend(routes.iter().filter_map(|(source, target)| check_route(cluster, source, target)));
    warnings
}

pub(super) async fn dead_letter_warnings(cluster: &mut ClusterState) -> Vec<ChangeWarning> {
    let may_stop_serving = |changes: &TopicChanges| {
        let disables = changes.settings.get(DEAD_LETTERS_ENABLE).is_some_and(|value| !is_true(value.as_deref()));
        changes.is_deleted || disables
    };
    let changes_all = cluster.plan.changes_broker_setting(PREFIX) || cluster.plan.changes_broker_setting(AUTO_CREATE);
    let mut topics_of_groups = BTreeMap::new();
    if changes_all || cluster.plan.topics.values().any(may_stop_serving) {
        for (topic, groups) in cluster.client.dead_letter_topics().await.unwrap_or_default() {
            if changes_all || cluster.plan.topics.get(&topic).is_some_and(may_stop_serving) {
                topics_of_groups.extend(groups.into_iter().map(|group| (group, topic.clone())));
            }
        }
    }
    for (group, changes) in &cluster.plan.groups {
        match changes.get(DEAD_LETTER_TOPIC) {
            Some(Some(topic)) if !topic.is_empty() => drop(topics_of_groups.insert(group.clone(), topic.clone())),
            Some(_) => drop(topics_of_groups.remove(group)),
            None => {}
        }
    }
    if topics_of_groups.is_empty() {
        return Vec::new();
    }
    let topics = BTreeSet::from_iter(topics_of_groups.values().cloned());
    cluster.load_brokers().await;
    cluster.load_partitions(&topics).await;
    cluster.load_settings(&topics).await;
    topics_of_groups.iter().filter_map(|(group, topic)| check_dead_letter_topic(cluster, group, topic)).collect()
}

fn check_route(cluster: &ClusterState, source: &str, target: &str) -> Option<ChangeWarning> {
    let unusable = |problem, remedy| Some(ChangeWarning::new(WarningKind::UnusableTopic, target, problem, remedy));
    let changes = cluster.plan.topics.get(target);
    match (planned_partitions(cluster, source), planned_partitions(cluster, target)) {
        (_, Some(0)) if changes.is_some_and(|changes| changes.is_deleted) => unusable(
            format!(
                "topic {target} is the target of delay topic {source}. Without it, no record is delivered, and the \
                 cluster is reported as unhealthy"
            ),
            format!("Change {DELAY_TARGET} of {source}, or delete that topic too"),
        ),
        (count, Some(0)) => {
            let size = count.map(|count| format!(" --partitions {count}")).unwrap_or_default();
            unusable(
                format!(
                    "topic {target}, the target of delay topic {source}, does not exist. Until it does, no record is \
                     delivered, and the cluster is reported as unhealthy"
                ),
                format!("Correct {DELAY_TARGET}, or run `ottla topics create {}{size}`", shell_word(target)),
            )
        }
        (Some(of_source @ 1..), Some(of_target)) if of_source != of_target => {
            let smaller = if of_source < of_target { source } else { target };
            unusable(
                format!(
                    "delay topic {source} will have {}, but its target {target} will have {of_target}. Until the \
                     counts are equal, keys are not delivered to their partitions, and the cluster is reported as \
                     unhealthy",
                    counted(of_source, "partition")
                ),
                format!("Run `ottla topics alter {} --partitions {}`", shell_word(smaller), of_source.max(of_target)),
            )
        }
        (_, None) if changes.is_none() => Some(unchecked(target, &format!("the target of delay topic {source}"))),
        _ => None,
    }
}

fn check_dead_letter_topic(cluster: &ClusterState, group: &str, topic: &str) -> Option<ChangeWarning> {
    let role = format!("the dead-letter topic of group {group}");
    let unusable = |fault: &str, remedy: String| {
        let assumed = if cluster.brokers.is_empty() { " (assuming default broker settings)" } else { "" };
        let problem = format!("topic {topic}, {role}, {fault}, so the group's rejected records will be lost{assumed}");
        Some(ChangeWarning::new(WarningKind::UnusableTopic, topic, problem, remedy))
    };
    let of_brokers = |key: &str| cluster.planned_for_brokers(key).or_else(|| broker_row(key)?.default);
    let prefix = of_brokers(PREFIX).unwrap_or_default();
    let changes = cluster.plan.topics.get(topic);
    let is_created = changes.is_some_and(|changes| changes.is_created);
    let word = shell_word(topic);
    if !topic.starts_with(prefix) {
        let remedy = format!("Use a name that starts with {prefix:?}, or change the broker setting {PREFIX}");
        return unusable(&format!("does not start with {prefix:?}"), remedy);
    }
    match planned_partitions(cluster, topic) {
        Some(0) if is_true(of_brokers(AUTO_CREATE)) => None,
        Some(0) if changes.is_some_and(|changes| changes.is_deleted) => {
            unusable("will no longer exist", format!("First change {DEAD_LETTER_TOPIC} of the group"))
        }
        Some(0) => unusable(
            "does not exist",
            format!("Correct the name, or run `ottla topics create {word} --config {DEAD_LETTERS_ENABLE}=true`"),
        ),
        _ if is_true(cluster.planned(topic, DEAD_LETTERS_ENABLE)) => None,
        _ if is_created || cluster.settings.contains_key(topic) => unusable(
            &format!("lacks {DEAD_LETTERS_ENABLE}=true"),
            format!("Run `ottla topics alter {word} --config {DEAD_LETTERS_ENABLE}=true`"),
        ),
        _ => Some(unchecked(topic, &role)),
    }
}

/// Without a target, the waiting records of a delay topic are subject to retention.
async fn undelivered_records(cluster: &ClusterState, topic: &str) -> Option<ChangeWarning> {
    let waiting = delay_overview(&cluster.client, topic, 0).await.ok()??.waiting.filter(|count| *count > 0)?;
    let problem = format!(
        "topic {topic} has {}. Retention can now delete such records, unless retention.ms and retention.bytes are -1",
        counted(waiting, "undelivered record")
    );
    let remedy = "To pause a delivery instead of ending it, use `ottla topics pause-delivery`";
    let warning = ChangeWarning::new(WarningKind::DeletesRecords, topic, problem, remedy);
    Some(ChangeWarning { records: Some(waiting.unsigned_abs()), ..warning })
}

/// The partition count after the changes; 0 if the topic will not exist, and `None` if that is unknown.
fn planned_partitions(cluster: &ClusterState, topic: &str) -> Option<usize> {
    match cluster.plan.topics.get(topic) {
        Some(TopicChanges { is_deleted: true, .. }) => Some(0),
        Some(TopicChanges { partitions: Some(count), .. }) => Some(*count),
        Some(TopicChanges { is_created: true, .. }) => cluster.planned_for_brokers("num.partitions")?.parse().ok(),
        _ => cluster.partitions.get(topic).copied(),
    }
}

fn changes_partitions(changes: &TopicChanges) -> bool {
    changes.is_created || changes.is_deleted || changes.partitions.is_some()
}

fn unchecked(topic: &str, role: &str) -> ChangeWarning {
    let remedy = "The check requires the Describe and DescribeConfigs permissions on that topic";
    ChangeWarning::new(WarningKind::Unchecked, topic, format!("cannot check topic {topic}, {role}"), remedy)
}
