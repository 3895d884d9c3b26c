//! Finds the topics whose retention a change makes stricter, through their own settings or the brokers' defaults.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster_state::{
    BrokerValues, ChangeSet, ClusterState, DELETE_ON_DISABLE, REMOTE_STORAGE, RETENTION_KEYS, is_true,
};
use super::deleted_records::{self, StricterLimits, lacks_unit, unit_hint};
use super::warning::{ChangeWarning, WarningKind};
use crate::retention_settings::{CLEANUP_POLICY, RETENTION_MS, has_policy};
use ottla_client::migration::stored_topics;
use ottla_client::{ConfigDescription, ConfigSource, KafkaClient};
use ottla_config::topic_row;
use ottla_security::acl::Operation;

/// The retention limits that follow from a topic's settings. `None` means no limit.
#[derive(Clone, Copy, PartialEq, Debug)]
struct RetentionLimits {
    ms: Option<i64>,
    bytes: Option<i64>,
    /// How long a compacted topic keeps replaced records, and tombstones.
    compaction_lag_ms: Option<i64>,
    tombstone_ms: Option<i64>,
}

/// The value that applies once a topic's override of `config` is removed, in the unit of the topic's setting. `None`
/// if that depends on broker settings that the client may not describe.
pub async fn inherited_value(client: &KafkaClient, config: &ConfigDescription) -> Option<String> {
    let key = &config.effective.name;
    match inherited(key, &BrokerValues::of_topic(std::slice::from_ref(config)), &ChangeSet::default()) {
        None => inherited(key, BrokerValues::load_all(client).await.first()?, &ChangeSet::default()),
        known => known,
    }
}

pub(super) async fn warnings(cluster: &mut ClusterState) -> Vec<ChangeWarning> {
    let mut warnings = Vec::new();
    let mut topics = BTreeSet::new();
    let mut inherits = false;
    for (name, changes) in cluster.plan.topics.iter().filter(|(_, it)| !it.is_created && !it.is_deleted) {
        for value in RETENTION_KEYS.iter().chain([&REMOTE_STORAGE]).filter_map(|key| changes.settings.get(*key)) {
            topics.insert(name.clone());
            inherits |= value.is_none();
        }
    }
    let named = topics.clone();
    if RETENTION_KEYS.iter().any(|key| changes_default(&cluster.plan, key)) {
        inherits = true;
        warnings.extend(add_all_topics(&cluster.client, &mut topics).await);
    }
    if inherits {
        cluster.load_brokers().await;
    }
    cluster.load_settings(&topics).await;

    let unread = Vec::from_iter(topics.iter().filter(|topic| !cluster.settings.contains_key(*topic)));
    let stricter = topics.iter().filter_map(|topic| Some((topic.clone(), stricter_limits(cluster, topic)?)));
    let stricter = BTreeMap::from_iter(stricter);
    let needed = BTreeSet::from_iter(stricter.keys().chain(unread.iter().copied()).cloned());
    cluster.load_partitions(&needed).await;
    for topic in unread.into_iter().filter(|topic| cluster.partitions.get(*topic) != Some(&0)) {
        let problem = format!("cannot check whether this change deletes records from topic {topic}");
        let remedy = "The check requires a reachable broker and the DescribeConfigs permission on the topic";
        warnings.push(ChangeWarning::new(WarningKind::Unchecked, topic, problem, remedy));
    }
    warnings.extend(topics.iter().filter_map(|topic| unknown_default(cluster, topic)));
    warnings.extend(deleted_records::warnings(cluster, &stricter, &named).await);
    let implausible = implausible_retentions(cluster, &warnings);
    warnings.extend(implausible);
    warnings
}

/// Metadata omits the topics that the client may not describe, but a new default applies to them too.
async fn add_all_topics(client: &KafkaClient, topics: &mut BTreeSet<String>) -> Option<ChangeWarning> {
    if let Ok(all) = client.metadata(None).await {
        topics.extend(all.topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())));
        if client.may_on_cluster(Operation::Describe).await == Ok(true)
            && let Ok(stored) = stored_topics(client).await
        {
            topics.extend(stored);
            return None;
        }
    }
    let problem = "cannot check whether the new default deletes records from topics that you may not describe".into();
    let remedy = "The check requires reachable brokers and the Describe permission on the cluster";
    Some(ChangeWarning::new(WarningKind::Unchecked, "", problem, remedy))
}

/// A warning if the topic is going to inherit a retention time that the client may not read.
fn unknown_default(cluster: &ClusterState, topic: &str) -> Option<ChangeWarning> {
    let configs = cluster.settings.get(topic).filter(|_| cluster.brokers.is_empty())?;
    let has_override =
        configs.iter().any(|it| it.effective.name == RETENTION_MS && it.effective.source == ConfigSource::Topic);
    let inherits_anew = match cluster.plan.topics.get(topic).and_then(|changes| changes.settings.get(RETENTION_MS)) {
        Some(value) => value.is_none() && has_override,
        None => !has_override && changes_default(&cluster.plan, RETENTION_MS),
    };
    if !inherits_anew || inherited(RETENTION_MS, &BrokerValues::of_topic(configs), &cluster.plan).is_some() {
        return None;
    }
    let problem = format!("cannot check whether the brokers' default retention deletes records from topic {topic}");
    let remedy = "Reading that default requires the DescribeConfigs permission on the cluster. To be safe, set \
                  retention.ms on the topic instead";
    Some(ChangeWarning::new(WarningKind::Unchecked, topic, problem, remedy))
}

/// The limits that become stricter on any broker. `None` if there are none, or the topic's settings are unknown.
fn stricter_limits(cluster: &ClusterState, topic: &str) -> Option<StricterLimits> {
    let configs = cluster.settings.get(topic)?;
    let own = [BrokerValues::of_topic(configs)];
    let brokers = if cluster.brokers.is_empty() { own.as_slice() } else { cluster.brokers.as_slice() };
    let unchanged = ChangeSet::default();
    let drops_tier = is_true(cluster.current(topic, REMOTE_STORAGE))
        && !is_true(cluster.planned(topic, REMOTE_STORAGE))
        && is_true(cluster.planned(topic, DELETE_ON_DISABLE));
    brokers.iter().find_map(|broker| {
        let limits = |plan: &ChangeSet| {
            RetentionLimits::of(|key| {
                let current = &configs.iter().find(|config| config.effective.name == key)?.effective;
                let follows_default = current.source != ConfigSource::Topic && changes_default(&cluster.plan, key);
                match plan.topics.get(topic).and_then(|changes| changes.settings.get(key)) {
                    Some(Some(value)) => Some(value.clone()),
                    None if !follows_default => current.value.clone(),
                    _ => inherited(key, broker, plan).or_else(|| current.value.clone()),
                }
            })
        };
        let stricter = StricterLimits { drops_tier, ..limits(&cluster.plan).stricter_than(limits(&unchanged)) };
        Some(stricter).filter(|stricter| *stricter != StricterLimits::default())
    })
}

/// Warns about retention times that probably lack a unit, also for new and empty topics. A topic that loses records is
/// skipped, because that warning has the same hint.
fn implausible_retentions(cluster: &ClusterState, others: &[ChangeWarning]) -> Vec<ChangeWarning> {
    let losing = others.iter().filter(|other| other.kind == WarningKind::DeletesRecords);
    let losing = BTreeSet::from_iter(losing.map(|other| other.topic.as_str()));
    let topics = cluster.plan.topics.iter().filter(|(topic, _)| !losing.contains(topic.as_str()));
    let topics = topics.filter_map(|(topic, changes)| {
        let deletes = cluster.planned(topic, CLEANUP_POLICY).is_none_or(|policies| has_policy(policies, "delete"));
        let value = changes.settings.get(RETENTION_MS).filter(|_| deletes)?;
        Some((topic.as_str(), format!("topic {topic}"), value))
    });
    let defaults = cluster.plan.brokers.values().filter(|_| losing.is_empty());
    let defaults = defaults.filter_map(|changes| changes.get("log.retention.ms"));
    let defaults = defaults.map(|value| ("", "every topic without its own retention.ms".to_owned(), value));
    let warnings = topics.chain(defaults).filter_map(|(topic, subject, value)| {
        let ms = value.as_ref()?.parse().ok().filter(|ms| *ms == 0 || lacks_unit(*ms))?;
        let problem = format!("{subject} will keep records for only {ms} ms");
        let remedy = if ms == 0 { "To keep records without a time limit, use -1".to_owned() } else { unit_hint(ms) };
        Some(ChangeWarning::new(WarningKind::ImplausibleRetention, topic, problem, remedy))
    });
    warnings.collect()
}

/// True if the plan changes a broker setting that the topic setting `key` inherits from.
fn changes_default(plan: &ChangeSet, key: &str) -> bool {
    topic_row(key).is_some_and(|row| row.synonyms.iter().any(|(name, _)| plan.changes_broker_setting(name)))
}

/// The value that a topic inherits for `key`. `None` if `broker` has only a topic's synonyms, which omit
/// `log.retention.hours` and `log.retention.minutes`.
fn inherited(key: &str, broker: &BrokerValues, plan: &ChangeSet) -> Option<String> {
    let row = topic_row(key)?;
    let of_broker = row.synonyms.iter().find_map(|(name, unit_ms)| match (broker.value(name, plan)?, *unit_ms) {
        (text, 1) => Some(text.to_owned()),
        (text, unit_ms) => Some(text.trim().parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1).to_string()),
    });
    let is_complete = broker.id.is_some() || row.synonyms.len() <= 1;
    of_broker.or_else(|| is_complete.then(|| row.default.unwrap_or_default().to_owned()))
}

impl RetentionLimits {
    fn of(value: impl Fn(&str) -> Option<String>) -> RetentionLimits {
        let policies = value(CLEANUP_POLICY).unwrap_or_default();
        let has = |policy: &str| has_policy(&policies, policy);
        let limit =
            |key: &str, policy: &str| value(key)?.trim().parse::<i64>().ok().filter(|limit| *limit >= 0 && has(policy));
        RetentionLimits {
            ms: limit(RETENTION_MS, "delete"),
            bytes: limit("retention.bytes", "delete"),
            compaction_lag_ms: limit("min.compaction.lag.ms", "compact"),
            tombstone_ms: limit("delete.retention.ms", "compact"),
        }
    }

    fn stricter_than(self, before: RetentionLimits) -> StricterLimits {
        let lower = |new: Option<i64>, old: Option<i64>| new.filter(|new| *new < old.unwrap_or(i64::MAX));
        StricterLimits {
            ms: lower(self.ms, before.ms),
            bytes: lower(self.bytes, before.bytes).map(i64::unsigned_abs),
            compacts: lower(self.compaction_lag_ms, before.compaction_lag_ms).is_some(),
            tombstone_ms: before.tombstone_ms.and(lower(self.tombstone_ms, before.tombstone_ms)),
            drops_tier: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change_warnings::PlannedChange;
    use ottla_base::ids::BrokerId;
    use ottla_client::{ConfigChange, ConfigResource, ConfigValue};

    fn limits(policy: &str, ms: &str) -> RetentionLimits {
        RetentionLimits::of(|key| match key {
            "cleanup.policy" => Some(policy.to_owned()),
            "retention.ms" => Some(ms.to_owned()),
            "retention.bytes" => Some("-1".to_owned()),
            _ => Some("0".to_owned()),
        })
    }

    #[test]
    fn only_limits_that_apply_and_shrink_are_stricter() {
        let none = StricterLimits::default();
        assert_eq!(limits("delete", "5").stricter_than(limits("delete", "-1")), StricterLimits { ms: Some(5), ..none });
        assert_eq!(limits("delete", "9").stricter_than(limits("delete", "5")), none);
        assert_eq!(limits("compact", "5").stricter_than(limits("compact", "9")), none);
        assert_eq!(limits("delete", "9").stricter_than(limits("compact", "9")), StricterLimits { ms: Some(9), ..none });
        let both = limits("compact, delete", "9");
        assert_eq!(both.stricter_than(limits("delete", "9")), StricterLimits { compacts: true, ..none });
    }

    #[test]
    fn a_default_comes_from_the_strongest_source_after_the_change() {
        let value =
            |name: &str, text: &str, source| ConfigValue { name: name.into(), value: Some(text.into()), source };
        let values = vec![
            value("log.retention.ms", "9000", ConfigSource::BrokerDefaults),
            value("log.retention.hours", "2", ConfigSource::Static),
            value("log.retention.hours", "168", ConfigSource::Default),
        ];
        let broker = BrokerValues { id: Some(BrokerId(1)), values };
        let after = |resource, text: Option<&str>| {
            let mut plan = ChangeSet::default();
            let change = ConfigChange { name: "log.retention.ms".into(), value: text.map(str::to_owned) };
            plan.add(&PlannedChange::AlterConfigs(resource, vec![change]));
            inherited("retention.ms", &broker, &plan).unwrap()
        };
        assert_eq!(after(ConfigResource::BrokerDefaults, None), "7200000");
        assert_eq!(after(ConfigResource::BrokerDefaults, Some("5")), "5");
        assert_eq!(after(ConfigResource::Broker(BrokerId(1)), Some("6")), "6");
        assert_eq!(after(ConfigResource::Broker(BrokerId(2)), Some("6")), "9000");
    }
}
