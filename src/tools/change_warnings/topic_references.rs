//! Checks the topics that settings refer to: the targets of delay topics, and the dead-letter topics of share groups.
//!
//! Invariant: a reference is checked only if the change affects its source or its target, so an existing problem
//! elsewhere does not produce a warning.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster_state::{ClusterState, DEAD_LETTERS_ENABLE, PlannedTopic, is_true};
use super::warning::{ChangeWarning, WarningKind};
use crate::delay_routes::routes_involving;
use ottla_base::phrases::{counted, shell_quote};
use ottla_client::diagnostics::delay_overview;
use ottla_client::{ClientError, ConfigResource, KafkaClient};
use ottla_config::broker_row;
use ottla_config::queues::DELAY_TARGET;
use ottla_security::acl::Operation;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";

pub(super) async fn delay_warnings(cluster: &mut ClusterState) -> Vec<ChangeWarning> {
    let resized = cluster.plan.topics.iter().filter(|(_, changes)| changes_partitions(changes));
    let resized = BTreeSet::from_iter(resized.map(|(topic, _)| topic.clone()));
    let only_creates = resized.iter().all(|topic| cluster.plan.topics[topic].is_created);
    let mut warnings = Vec::new();
    let mut routes = routes_involving(&cluster.client, &resized, only_creates).await.unwrap_or_else(|error| {
        warnings.extend(failed_lookup("delay topics", &error));
        BTreeMap::new()
    });
    for (source, changes) in &cluster.plan.topics {
        match changes.settings.get(DELAY_TARGET) {
            _ if changes.is_deleted => drop(routes.remove(source)),
            Some(Some(target)) if !target.is_empty() => drop(routes.insert(source.clone(), target.clone())),
            Some(_) if !changes.is_created => {
                routes.remove(source);
                warnings.extend(undelivered_records(&cluster.client, source).await);
            }
            _ => {}
        }
    }
    let ends = BTreeSet::from_iter(routes.keys().chain(routes.values()).cloned());
    cluster.load_partitions(&ends).await;
    let has_default_size = |changes: &PlannedTopic| changes.is_created && changes.partitions.is_none();
    if ends.iter().any(|topic| cluster.plan.topics.get(topic).is_some_and(has_default_size)) {
        cluster.load_brokers().await;
    }
    warnings.extend(routes.iter().filter_map(|(source, target)| check_route(cluster, source, target)));
    warnings
}

pub(super) async fn dead_letter_warnings(cluster: &mut ClusterState) -> Vec<ChangeWarning> {
    let may_not_serve = |changes: &PlannedTopic| match changes.settings.get(DEAD_LETTERS_ENABLE) {
        Some(value) => changes.is_deleted || !is_true(value.as_deref()),
        None => changes.is_deleted || changes.is_created,
    };
    let suspects = cluster.plan.topics.iter().filter(|(_, changes)| may_not_serve(changes));
    let suspects = BTreeSet::from_iter(suspects.map(|(topic, _)| topic.clone()));
    let changes_all = cluster.plan.changes_broker_setting(PREFIX) || cluster.plan.changes_broker_setting(AUTO_CREATE);
    let mut warnings = Vec::new();
    let mut topics_of_groups = BTreeMap::new();
    if changes_all || !suspects.is_empty() {
        let usual_prefix = broker_row(PREFIX).and_then(|row| row.default).unwrap_or_default();
        let is_likely = changes_all || suspects.iter().any(|topic| topic.starts_with(usual_prefix));
        match dead_letter_topics(&cluster.client, is_likely).await {
            Ok(named) => topics_of_groups = named,
            Err(error) => warnings.extend(failed_lookup("groups", &error)),
        }
        topics_of_groups.retain(|_, topic| changes_all || suspects.contains(&*topic));
    }
    for (group, changes) in &cluster.plan.groups {
        match changes.get(DEAD_LETTER_TOPIC) {
            Some(Some(topic)) if !topic.is_empty() => drop(topics_of_groups.insert(group.clone(), topic.clone())),
            Some(_) => drop(topics_of_groups.remove(group)),
            None => {}
        }
    }
    if topics_of_groups.is_empty() {
        return warnings;
    }
    let topics = BTreeSet::from_iter(topics_of_groups.values().cloned());
    cluster.load_brokers().await;
    cluster.load_partitions(&topics).await;
    cluster.load_settings(&topics).await;
    warnings
        .extend(topics_of_groups.iter().filter_map(|(group, topic)| check_dead_letter_topic(cluster, group, topic)));
    warnings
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
                format!("Correct {DELAY_TARGET}, or run `ottla topics create {}{size}`", shell_quote(target)),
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
                format!("Run `ottla topics alter {} --partitions {}`", shell_quote(smaller), of_source.max(of_target)),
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
    let word = shell_quote(topic);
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

/// Warns if a delay topic has undelivered records, which become subject to retention once it has no target.
async fn undelivered_records(client: &KafkaClient, topic: &str) -> Option<ChangeWarning> {
    let partitions = client.topic(topic).await.ok().flatten().map_or(0, |found| found.partitions.len());
    let waiting = match delay_overview(client, topic, partitions).await {
        Ok(overview) => overview?.waiting,
        Err(error) if error.lacks_facts() => return None,
        Err(_) => None,
    };
    let amount = match waiting {
        Some(..=0) => return None,
        Some(count) => format!("has {}", counted(count, "undelivered record")),
        None => "may have undelivered records".to_owned(),
    };
    let problem = format!(
        "topic {topic} {amount}. Retention can now delete such records, unless retention.ms and retention.bytes are -1"
    );
    let remedy = "To pause a delivery instead of ending it, use `ottla topics pause-delivery`";
    let warning = ChangeWarning::new(WarningKind::DeletesRecords, topic, problem, remedy);
    Some(ChangeWarning { records: waiting.map(i64::unsigned_abs), ..warning })
}

/// The dead-letter topic of each group. Without the permission to list the groups that have settings, all groups must
/// be listed, which is done only if a match `is_likely`, and misses the groups that no member has joined yet.
async fn dead_letter_topics(client: &KafkaClient, is_likely: bool) -> Result<BTreeMap<String, String>, ClientError> {
    let mut topics = BTreeMap::new();
    if client.may_on_cluster(Operation::DescribeConfigs).await? {
        let names = client.list_config_resources(&ConfigResource::Group(String::new())).await?;
        let groups = Vec::from_iter(names.into_iter().map(ConfigResource::Group));
        let described = client.describe_many_configs(&groups).await?;
        for (group, configs) in groups.iter().zip(described) {
            let setting = configs.unwrap_or_default().into_iter().find(|it| it.effective.name == DEAD_LETTER_TOPIC);
            let topic = setting.and_then(|it| it.effective.value).filter(|topic| !topic.is_empty());
            topics.extend(topic.map(|topic| (group.name(), topic)));
        }
    } else if is_likely {
        for (topic, groups) in client.dead_letter_topics().await? {
            topics.extend(groups.into_iter().map(|group| (group, topic.clone())));
        }
    }
    Ok(topics)
}

/// The warning for a failed lookup. `None` if the broker does not support the request, because it then lacks the
/// feature too.
fn failed_lookup(what: &str, error: &ClientError) -> Option<ChangeWarning> {
    if error.lacks_facts() || matches!(error, ClientError::NoCommonVersion { .. }) {
        return None;
    }
    let problem = format!("cannot check which {what} depend on the changed topics: {error}");
    Some(unchecked_reference("", problem, "Run `ottla status` afterwards"))
}

/// The partition count after the changes; 0 if the topic will not exist, and `None` if that is unknown.
fn planned_partitions(cluster: &ClusterState, topic: &str) -> Option<usize> {
    match cluster.plan.topics.get(topic) {
        Some(PlannedTopic { is_deleted: true, .. }) => Some(0),
        Some(PlannedTopic { partitions: Some(count), .. }) => Some(*count),
        Some(PlannedTopic { is_created: true, .. }) => cluster.planned_for_brokers("num.partitions")?.parse().ok(),
        _ => cluster.partitions.get(topic).copied(),
    }
}

fn changes_partitions(changes: &PlannedTopic) -> bool {
    changes.is_created || changes.is_deleted || changes.partitions.is_some()
}

fn unchecked(topic: &str, role: &str) -> ChangeWarning {
    let remedy = "The check requires the Describe and DescribeConfigs permissions on that topic";
    unchecked_reference(topic, format!("cannot check topic {topic}, {role}"), remedy)
}

/// A warning that needs no confirmation: no stored record is at risk, so a user who lacks a permission is not prompted
/// every time.
fn unchecked_reference(topic: &str, problem: String, remedy: &str) -> ChangeWarning {
    ChangeWarning { needs_confirmation: false, ..ChangeWarning::new(WarningKind::Unchecked, topic, problem, remedy) }
}
