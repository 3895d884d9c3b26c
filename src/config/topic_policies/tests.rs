//! Tests of which policy definitions are accepted, and which topic changes policies reject.

use super::*;
use crate::layers::Sources;
use crate::samples::{config, map};

/// One policy `p` for all topics, with these further fields.
fn policy(fields: &str) -> Result<TopicPolicies, String> {
    Ok(TopicPolicies::parse(&format!(r#"[{{"name": "p", "topics": [".*"], {fields}}}]"#))?)
}

/// A topic with three partitions and three replicas. `own` is `KEY=VALUE`, or empty.
fn topic(own: &str) -> TopicPolicyInput {
    let settings = map(own.split_once('=').as_slice());
    TopicPolicyInput { partitions: 3, replication_factor: 3, settings }.with_defaults(&config(&[]))
}

/// Whether a rule for `key` allows changing a topic's own setting. Without `before`, the topic is new.
fn allows(key: &str, rule: &str, before: Option<&str>, after: &str) -> bool {
    let policies = policy(&format!(r#""settings": {{"{key}": {rule}}}"#)).unwrap();
    policies.violations("t", before.map(topic).as_ref(), &topic(after)).is_empty()
}

#[test]
fn a_change_is_rejected_only_if_it_makes_a_value_worse() {
    for (before, after, expected) in [
        (None, "retention.ms=10", true),
        (None, "retention.ms=20", true),
        (None, "retention.ms=9", false),
        (None, "retention.ms=21", false),
        (None, "retention.ms=-1", false),
        (None, "", false),
        (Some("retention.ms=15"), "", false),
        (Some("retention.ms=-1"), "retention.ms=-1", true),
        (Some("retention.ms=-1"), "retention.ms=99", true),
        (Some("retention.ms=99"), "retention.ms=-1", false),
        (Some("retention.ms=99"), "retention.ms=5", false),
        (Some("retention.ms=5"), "retention.ms=6", true),
        (Some("retention.ms=5"), "retention.ms=4", false),
        (Some(""), "segment.ms=5", true),
    ] {
        assert_eq!(
            allows("retention.ms", r#"{"min": 10, "max": "20"}"#, before, after),
            expected,
            "{before:?} {after}"
        );
    }
}

#[test]
fn rules_see_the_value_that_takes_effect() {
    for (key, rule, own, expected) in [
        ("retention.ms", r#"{"min": -1}"#, "retention.ms=-1", true),
        ("retention.ms", r#"{"min": -1}"#, "", false),
        ("retention.bytes", r#"{"max": 100}"#, "retention.bytes=-7", false),
        ("local.retention.ms", r#"{"max": 100}"#, "retention.ms=100", true),
        ("local.retention.ms", r#"{"max": 100}"#, "retention.ms=-1", false),
        ("segment.bytes", r#"{"min": 2000000}"#, "internal.segment.bytes=50", false),
        ("compression.zstd.level", r#"{"max": 3}"#, "compression.zstd.level=-1", true),
        ("min.cleanable.dirty.ratio", r#"{"min": 0.1}"#, "min.cleanable.dirty.ratio=0.0001", false),
        ("unclean.leader.election.enable", r#"{"allowed": [true]}"#, "unclean.leader.election.enable= TRUE", true),
        ("ottla.encrypt", r#"{"allowed": [true]}"#, "", false),
        ("confluent.key.subject.name.strategy", r#"{"allowed": ["TopicNameStrategy"]}"#, "", false),
    ] {
        assert_eq!(allows(key, rule, None, own), expected, "{key} {rule} {own}");
    }
    let inherited = TopicPolicyInput::default().with_defaults(&config(&[("log.retention.hours", "1")]));
    assert_eq!(inherited.settings["retention.ms"], "3600000");
}

#[test]
fn lists_are_compared_as_sets() {
    for (before, after, expected) in [
        (None, "cleanup.policy=compact, delete,compact", true),
        (None, "cleanup.policy=compact", false),
        (None, "cleanup.policy=", false),
        (Some("cleanup.policy=delete"), "", true),
        (Some(""), "cleanup.policy=compact", false),
    ] {
        assert_eq!(allows("cleanup.policy", r#"{"allowed": ["delete,compact"]}"#, before, after), expected, "{after}");
    }
}

#[test]
fn every_matching_policy_applies() {
    let text = r#"[
        {"name": "all", "topics": [".*"], "exclude": ["tmp-.*"], "partitions": {"max": 2}},
        {"name": "prod", "topics": ["prod", "prod[.].*"], "replication_factor": {"min": 4, "max": 5},
         "settings": {"retention.ms": {"max": 3600000}}, "deletion_protection": true}
    ]"#;
    let policies = TopicPolicies::parse(text).unwrap();
    let found =
        |name: &str| Vec::from_iter(policies.violations(name, None, &topic("")).iter().map(|it| it.to_string()));
    let expected = [
        "policy all: partitions must be at most 2, not 3",
        "policy prod: replication_factor must be between 4 and 5, not 3",
        "policy prod: retention.ms must be at most 3600000 (1 h), not 604800000 (7 d)",
    ];
    assert_eq!(found("prod.orders"), expected);
    assert_eq!(found("production"), expected[..1]);
    assert!(found("tmp-1").is_empty());
    assert!(policies.protecting_policy("prod").is_some() && policies.protecting_policy("my-prod").is_none());
    assert_eq!(policies.replication_violation(2), None);
    assert_eq!(policies.replication_violation(5), None);
    assert_eq!(policies.replication_violation(6).unwrap().policy, "prod");
}

#[test]
fn errors_name_the_policy_and_the_field() {
    for (fields, expected) in [
        (r#""replicas": 3"#, "unknown field replicas"),
        (r#""exclude": "a""#, "exclude: expected an array"),
        (r#""exclude": ["(a"]"#, "exclude: invalid regular expression"),
        (r#""partitions": 3"#, "partitions: expected an object"),
        (r#""partitions": {}"#, "partitions: expected min, max or both"),
        (r#""partitions": {"most": 3}"#, "partitions: unknown field most"),
        (r#""partitions": {"max": 0}"#, "partitions: max: expected a positive integer"),
        (r#""partitions": {"min": 10, "max": 9}"#, "partitions: min is greater than max"),
        (r#""deletion_protection": "yes""#, "deletion_protection: expected true or false"),
        (r#""settings": {"retention": {"max": 1}}"#, "settings: unknown topic setting retention"),
        (r#""settings": {"retention.ms": {"max": "7d"}}"#, "settings: retention.ms: max: Not a number"),
        (r#""settings": {"retention.ms": {"max": -5}}"#, "settings: retention.ms: max: expected a finite number"),
        (r#""settings": {"retention.ms": {"min": -1, "max": 9}}"#, "settings: retention.ms: min is greater"),
        (r#""settings": {"retention.ms": {"min": 1, "allowed": [1]}}"#, "settings: retention.ms: the field allowed"),
        (r#""settings": {"local.retention.ms": {"max": -2}}"#, "settings: local.retention.ms: max: -2 stands for"),
        (r#""settings": {"cleanup.policy": {"max": 1}}"#, "settings: cleanup.policy: the setting is not a number"),
        (r#""settings": {"cleanup.policy": {"allowed": []}}"#, "settings: cleanup.policy: allowed: expected an"),
        (r#""settings": {"cleanup.policy": {"allowed": ["keep"]}}"#, "settings: cleanup.policy: allowed: Invalid"),
    ] {
        let why = policy(fields).unwrap_err();
        assert!(why.starts_with(&format!("Invalid value for {TOPIC_POLICIES}: policy p: {expected}")), "{why}");
    }
}

#[test]
fn the_list_is_validated_and_bounded() {
    let many = format!(r#"[{{"name": "p", "topics": [{}"a"]}}]"#, r#""a","#.repeat(200));
    let long = format!("[{}]", " ".repeat(32_000));
    for (text, expected) in [
        ("[", "invalid JSON"),
        ("{}", "expected a JSON array"),
        ("[3]", "policy number 1: name"),
        (r#"[{"name": "a b"}]"#, "policy number 1: name"),
        (r#"[{"name": "p"}]"#, "policy p: topics"),
        (r#"[{"name": "p", "topics": ["a"]}, {"name": "p", "topics": ["b"]}]"#, "the same name"),
        (many.as_str(), "more than 200 patterns"),
        (long.as_str(), "the limit is 32000"),
    ] {
        let why = TopicPolicies::parse(text).unwrap_err();
        assert!(why.0.contains(expected), "{why}");
    }
    assert!(["", " ", "[]"].iter().all(|text| TopicPolicies::parse(text).unwrap().all().is_empty()));
}

#[test]
fn startup_fails_with_an_invalid_value_or_with_a_policy_class() {
    for key in [TOPIC_POLICIES, "create.topic.policy.class.name", "alter.config.policy.class.name"] {
        let overrides = vec![(key.to_owned(), "com.example.Policy".to_owned())];
        let why = Config::load(Sources { overrides, ..Sources::default() }).unwrap_err().to_string();
        assert!(why.contains(TOPIC_POLICIES), "{why}");
    }
}

#[test]
fn a_value_for_one_broker_has_no_effect() {
    let values = map(&[(TOPIC_POLICIES, "[]")]);
    assert_eq!(config(&[]).with_dynamic(&map(&[]), &values).text(TOPIC_POLICIES), None);
    assert_eq!(config(&[]).with_dynamic(&values, &map(&[])).text(TOPIC_POLICIES), Some("[]"));
}
