//! The tables of Ottla beside the facts of the Kafka release that it follows.
//!
//! `kafka.txt` is printed by `scripts/schemas/FactDump.java` from Kafka's own classes; its comment lines name the
//! columns. What differs on purpose is listed here with its reason, and a difference that is gone must leave the list.

use std::collections::{BTreeMap, BTreeSet};

use ottla_api::supported_features;
use ottla_api::table::{self, Scope};
use ottla_base::error::ErrorCode;
use ottla_config::{BROKER_ROWS, GROUP_ROWS, SUBSCRIPTION_ROWS, SettingRow, TOPIC_ROWS, Update};
use ottla_metadata::ResourceKind;
use ottla_metadata::gate::features::GatedFeature;
use ottla_offline::features::{FEATURES, LATEST_PRODUCTION, version_name};

const FACTS: &str = include_str!("kafka.txt");

/// The lines of one kind, each without it.
fn facts(kind: &str) -> impl Iterator<Item = Vec<&'static str>> {
    let lines = FACTS.lines().map(|line| line.split('\t').collect::<Vec<_>>());
    lines.filter(move |line| line[0] == kind).map(|line| line[1..].to_vec())
}

/// APIs that Kafka serves on more listeners: Fetch carries the metadata log there, which travels in an API of our own.
/// Nobody has SCRAM credentials yet.
const FEWER_LISTENERS: [i16; 2] = [1, 50];

#[test]
fn every_api_is_served_in_the_versions_of_kafka() {
    let mut known = BTreeSet::new();
    for fact in facts("api") {
        let key: i16 = fact[0].parse().unwrap();
        let name = fact[1];
        let Some(api) = table::find(key) else { continue };
        known.insert(key);
        assert_eq!(api.name, name);
        assert_eq!(format!("{}-{}", api.versions.start(), api.advertised_max(false)), fact[2], "{name}");
        let listeners = match api.scope {
            Scope::Brokers => "broker",
            Scope::Controllers => "controller",
            Scope::Both => "broker,controller",
        };
        assert_eq!(listeners != fact[3], FEWER_LISTENERS.contains(&key), "{name} on {listeners}");
    }
    assert_eq!(known.len(), table::APIS.len(), "every row is an API of Kafka");
}

#[test]
fn features_have_the_levels_of_kafka() {
    for fact in facts("metadata-version") {
        let level: i16 = fact[0].parse().unwrap();
        assert_eq!(version_name(level).as_deref(), Some(fact[1]));
        assert_eq!(level <= LATEST_PRODUCTION, fact[2] == "true", "{level}");
    }
    let ours = FEATURES.iter().flat_map(|feature| {
        feature.levels.iter().map(|level| {
            let needs: Vec<String> = level.depends_on.iter().map(|(name, needed)| format!("{name}={needed}")).collect();
            [
                feature.name.to_owned(),
                level.level.to_string(),
                level.since.to_string(),
                format!("{{{}}}", needs.join(", ")),
            ]
        })
    });
    let theirs = facts("feature").map(|fact| [fact[0], fact[1], fact[2], fact[3]].map(str::to_owned));
    assert_eq!(ours.collect::<Vec<_>>(), theirs.collect::<Vec<_>>());
    let metadata = supported_features().iter().find(|feature| feature.name == "metadata.version").unwrap();
    assert_eq!((metadata.max, metadata.initial), (LATEST_PRODUCTION, LATEST_PRODUCTION));
}

#[test]
fn error_codes_are_those_of_kafka() {
    let ours: Vec<_> = ErrorCode::ALL.iter().map(|code| (code.code().to_string(), code.name())).collect();
    assert_eq!(ours, facts("error").map(|fact| (fact[0].to_owned(), fact[1])).collect::<Vec<_>>());
}

/// The prefixes of settings that are not Kafka's.
/// `mirror.` is of KIP-1279, which no release of Kafka has yet.
const VENDORS: [&str; 4] = ["ottla.", "confluent.", "redpanda.", "mirror."];

#[test]
fn every_topic_setting_that_kafka_lacks_belongs_to_a_gated_feature() {
    for row in TOPIC_ROWS.iter().filter(|row| VENDORS.iter().any(|vendor| row.name.starts_with(vendor))) {
        let feature = GatedFeature::of_setting(ResourceKind::Topic, "", row.name, "true");
        assert!(feature.is_some(), "add {} to src/metadata/gate/features.rs", row.name);
    }
}

/// Keys of plugins, and quotas that Kafka's table does not have although it knows them.
const NOT_IN_THE_TABLE: [&str; 6] = [
    "sasl.oauthbearer.header.urlencode",
    "allow.everyone.if.no.acl.found",
    "super.users",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Defaults of our own, which let a broker run without a file.
const OWN_DEFAULTS: [&str; 6] =
    ["broker.id", "controller.listener.names", "log.dir", "log.dirs", "node.id", "process.roles"];

/// Keys whose rule Kafka describes in other words, or checks only when it uses the value.
const OWN_WORDS: [&str; 17] = [
    "authorizer.class.name",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "follower.replication.throttled.replicas",
    "group.consumer.migration.policy",
    "group.coordinator.rebalance.protocols",
    "leader.replication.throttled.replicas",
    "max.connections.per.ip.overrides",
    "offsets.topic.compression.codec",
    "remote.log.metadata.manager.class.name",
    "remote.log.metadata.manager.impl.prefix",
    "remote.log.metadata.manager.listener.name",
    "remote.log.storage.manager.class.name",
    "remote.log.storage.manager.impl.prefix",
    "sasl.oauthbearer.assertion.algorithm",
    "share.auto.offset.reset",
    "share.coordinator.state.topic.compression.codec",
];

#[test]
fn every_public_setting_has_a_row_that_agrees() {
    let of: BTreeMap<&str, &[SettingRow]> = BTreeMap::from([
        ("broker", BROKER_ROWS),
        ("topic", TOPIC_ROWS),
        ("group", GROUP_ROWS),
        ("client-metrics", SUBSCRIPTION_ROWS),
    ]);
    let mut wrong = Vec::new();
    let mut known = BTreeSet::new();
    let mut defaults = BTreeSet::new();
    let mut words = BTreeSet::new();
    for fact in facts("setting") {
        let [kind, name, value_type, default, valid, public, update] = fact[..] else { panic!("{fact:?}") };
        known.insert((kind, name));
        let Some(row) = of[kind].iter().find(|row| row.name == name) else {
            if public == "true" {
                wrong.push(format!("{kind} {name}: no row"));
            }
            continue;
        };
        if kind == "broker" && public == "false" && !row.is_hidden {
            wrong.push(format!("{name}: described, but internal"));
        }
        if row.kind.name() != value_type {
            wrong.push(format!("{kind} {name}: {}, not {value_type}", row.kind.name()));
        }
        if row.default.unwrap_or("null") != default {
            defaults.insert(name);
        }
        let allowed = row.valid.allowed().replace("not empty", "");
        if allowed.replace(' ', "") != valid.replace(' ', "") {
            words.insert(name);
        }
        let ours = match row.update {
            Update::PerBroker => "per-broker",
            Update::ClusterWide => "cluster-wide",
            _ => "read-only",
        };
        if ours != update {
            wrong.push(format!("{kind} {name}: {ours}, not {update}"));
        }
    }
    for (kind, rows) in &of {
        let extra = rows.iter().map(|row| row.name).filter(|name| !VENDORS.iter().any(|own| name.starts_with(own)));
        let extra = extra.filter(|name| !known.contains(&(*kind, *name)) && !NOT_IN_THE_TABLE.contains(name));
        wrong.extend(extra.map(|name| format!("{kind} {name}: not a setting of Kafka")));
    }
    assert_eq!(wrong, Vec::<String>::new());
    assert!(defaults.iter().eq(&OWN_DEFAULTS), "{defaults:?}");
    assert!(words.iter().eq(&OWN_WORDS), "{words:?}");
}

#[test]
fn settings_of_topics_and_groups_come_from_the_keys_that_kafka_takes() {
    let theirs: BTreeMap<&str, &str> = facts("synonym").map(|fact| (fact[0], fact[1])).collect();
    for row in TOPIC_ROWS.iter().chain(GROUP_ROWS).filter(|row| !row.name.starts_with("ottla.")) {
        let ours: Vec<&str> = row.synonyms.iter().map(|(key, _)| *key).collect();
        assert_eq!(ours.join(","), theirs.get(row.name).copied().unwrap_or(""), "{}", row.name);
    }
}
