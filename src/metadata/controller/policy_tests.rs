//! Topic policies as the controller enforces them, for the cases that are hard to reach with a real cluster.

use std::collections::BTreeMap;

use super::mirrors::{ChangeMirror, MirrorChange, MirrorOutcome, SourceTopic};
use super::partitions::MutationQuota;
use super::reassignments::{ReassignPartitions, Reassignment};
use super::round::{ControllerRequest, Round};
use super::rules::ControllerRules;
use super::settings::{AlterConfigs, Alteration, SettingAlteration, SettingChange};
use super::topics::{CreateTopics, DeleteTopics, NewTopic};
use crate::mirror_notes::{MirrorFailure, MirrorRemedy};
use ottla_admin::balancing::{BALANCE_ONCE, BALANCE_ONCE_FACTOR};
use ottla_admin::mirrors::{MirrorSource, TopicPatterns};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_config::topic_policies::TOPIC_POLICIES;
use ottla_image::brokers::Broker;
use ottla_image::{ClusterImage, MetadataRecord, ResourceKind};

/// Three brokers, without a feature gate.
struct GovernedCluster(ClusterImage);

impl GovernedCluster {
    fn new() -> GovernedCluster {
        let brokers = [1, 2, 3].map(|id| MetadataRecord::RegisterBroker(Broker::plain(id)));
        GovernedCluster(ClusterImage::default().replay(&brokers))
    }

    fn decide<R: ControllerRequest>(&mut self, request: R) -> R::Answer {
        let mut round = Round::new(self.0.clone(), ControllerRules::plain());
        let response = request.decide(&mut round);
        self.0.absorb(round.records());
        response
    }

    /// Sets dynamic settings of a broker, or of all brokers if `broker` is empty.
    fn set(&mut self, broker: &str, settings: &[(&str, &str)]) -> Result<(), ApiError> {
        let changes = settings.iter().map(|(key, value)| ((*key).to_owned(), SettingChange::Set((*value).to_owned())));
        let alteration = Alteration::Change(changes.collect());
        let alterations = vec![SettingAlteration { kind: ResourceKind::Broker, name: broker.into(), alteration }];
        self.decide(AlterConfigs { alterations, validate: false }).remove(0)
    }

    /// Replaces the policies with one for all topics that has these further fields.
    fn require(&mut self, fields: &str) -> Result<(), ApiError> {
        let text = format!(r#"[{{"name": "p", "topics": [".*"], {fields}}}]"#);
        self.set("", &[(TOPIC_POLICIES, text.as_str())])
    }

    fn create(&mut self, name: &str, replication_factor: i16) -> Result<(), ApiError> {
        let topic = NewTopic { name: name.into(), partitions: 1, replication_factor, ..NewTopic::default() };
        let topics = vec![(topic, KafkaUuid(1000 + self.0.topics.len() as u128))];
        let request = CreateTopics { topics, seed: 0, validate: false, quota: MutationQuota::default() };
        self.decide(request).remove(0).map(drop)
    }

    fn delete(&mut self, name: &str) -> Result<(), ApiError> {
        let ids = vec![self.0.topics.by_name(name).unwrap().id];
        self.decide(DeleteTopics { ids, quota: MutationQuota::default() }).remove(0)
    }

    fn reassign(&mut self, name: &str, target: Option<&[i32]>) -> Result<(), ApiError> {
        let target = target.map(|ids| ids.iter().copied().map(BrokerId).collect());
        let reassignments = vec![Reassignment { topic: name.into(), index: 0, target }];
        self.decide(ReassignPartitions { reassignments, factor_may_change: true }).remove(0)
    }

    fn mirror(&mut self, change: MirrorChange) -> Result<MirrorOutcome, ApiError> {
        self.decide(ChangeMirror { mirror: "m".into(), change, fresh_id: KafkaUuid(9000), now_ms: 0 })
    }
}

#[track_caller]
fn assert_violation(outcome: Result<(), ApiError>, reason: &str) {
    let why = outcome.expect_err("the request is rejected");
    assert!(why.code == ErrorCode::PolicyViolation && why.message.contains(reason), "{why}");
}

#[test]
fn a_topic_inherits_the_current_defaults_of_the_cluster() {
    let mut cluster = GovernedCluster::new();
    cluster.require(r#""settings": {"retention.ms": {"max": 5}}"#).unwrap();
    assert_violation(cluster.create("t", 1), "Topic t would violate policy p: retention.ms must be at most 5, not");
    assert_eq!(cluster.create("t", 4).unwrap_err().code, ErrorCode::InvalidReplicationFactor);
    cluster.set("", &[("log.retention.ms", "5")]).unwrap();
    cluster.create("t", 1).unwrap();
}

#[test]
fn internal_topics_are_exempt() {
    let mut cluster = GovernedCluster::new();
    cluster.require(r#""replication_factor": {"min": 3}, "deletion_protection": true"#).unwrap();
    for name in ["__consumer_offsets", "_schemas"] {
        cluster.create(name, 1).unwrap();
    }
    assert_violation(cluster.delete("_schemas"), "deletion protection");
    assert_violation(cluster.create("__other", 1), "replication_factor");
}

#[test]
fn an_invalid_stored_value_rejects_changes_until_it_is_replaced() {
    let mut cluster = GovernedCluster::new();
    cluster.create("old", 1).unwrap();
    for (broker, text) in [("", "nonsense"), ("1", "[]")] {
        assert_eq!(cluster.set(broker, &[(TOPIC_POLICIES, text)]).unwrap_err().code, ErrorCode::InvalidConfig);
    }
    let key = TOPIC_POLICIES.to_owned();
    let value = Some("nonsense".to_owned());
    cluster.0.absorb(&[MetadataRecord::Config { kind: ResourceKind::Broker, name: String::new(), key, value }]);
    assert_violation(cluster.create("new", 1), "invalid JSON");
    assert_violation(cluster.delete("old"), "invalid JSON");
    cluster.create("__consumer_offsets", 1).unwrap();
    cluster.set("", &[(TOPIC_POLICIES, "[]")]).unwrap();
    cluster.create("new", 1).unwrap();
}

#[test]
fn a_reassignment_counts_from_its_target_and_can_be_cancelled() {
    let mut cluster = GovernedCluster::new();
    cluster.create("t", 1).unwrap();
    cluster.require(r#""replication_factor": {"min": 3}"#).unwrap();
    cluster.reassign("t", Some(&[1, 2, 3])).unwrap();
    assert_violation(cluster.reassign("t", Some(&[1, 2])), "at least 3, not 2");
    cluster.reassign("t", None).unwrap();
    cluster.reassign("t", Some(&[1, 2])).unwrap();
}

#[test]
fn a_balancing_run_and_the_policies_never_conflict() {
    let mut cluster = GovernedCluster::new();
    cluster.require(r#""replication_factor": {"max": 2}"#).unwrap();
    assert_violation(cluster.set("", &[(BALANCE_ONCE, "true"), (BALANCE_ONCE_FACTOR, "3")]), "at most 2, not 3");
    cluster.set("", &[(BALANCE_ONCE, "true"), (BALANCE_ONCE_FACTOR, "2")]).unwrap();
    assert_violation(cluster.require(r#""replication_factor": {"max": 1}"#), "Wait for the run");
}

#[test]
fn a_mirror_keeps_a_copy_that_it_must_not_replace() {
    let mut cluster = GovernedCluster::new();
    let define = MirrorChange::Define { source: MirrorSource::default(), cluster_id: "old".into(), is_new: true };
    let source = SourceTopic { name: "t".into(), id: 501, epochs: vec![0], factor: 1, settings: BTreeMap::new() };
    let failures = [(0, Some(MirrorFailure { cure: MirrorRemedy::CopyAnew, at: 7, why: String::new() }))].into();
    let start = MirrorChange::Start(TopicPatterns::default());
    let fail = MirrorChange::Fail { topic: 501, failures };
    for change in [define, start, MirrorChange::Adopt(vec![source]), fail] {
        cluster.mirror(change).unwrap();
    }
    for fields in [r#""deletion_protection": true"#, r#""partitions": {"min": 2}"#] {
        cluster.require(fields).unwrap();
        assert_violation(cluster.mirror(MirrorChange::Recover(None)).map(drop), "policy p");
        assert!(cluster.0.topics.by_id(KafkaUuid(501)).is_some());
    }
}
