//! Tests the controller's feature gate and broker capability checks in mixed-version clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::acls::CreateAcls;
use super::balancing::planner::{MoveBlocker, MovePlan, plan};
use super::balancing::requests::{BalanceGoals, BalancePolicy};
use super::features::{FeatureUpdate, UpdateFeatures, UpgradeType};
use super::jobs::{ChangeJobs, JobRequest, NewJob};
use super::partitions::{CreatePartitions, MutationQuota, NewPartitionsSpec};
use super::reassignments::{ReassignPartitions, Reassignment};
use super::registrations::{JoinCluster, Registration, UnregisterBroker};
use super::round::{ControllerRequest, Round};
use super::rules::{ControllerRules, FeatureRanges};
use super::settings::{AlterConfigs, Alteration, SettingAlteration, SettingChange};
use super::tier::{ChangeTier, TierChange};
use super::topics::{CreateTopics, NewTopic};
use super::voter_levels::RecordVoterLevels;
use crate::gate::capabilities::Capability::{self, EncryptByDefault, RootKey, Tier};
use crate::gate::capabilities::{declarations, flag, replicas_of};
use crate::gate::features::{BALANCING, ENCRYPT, TIERED};
use crate::gate::levels::NodeLevels;
use ottla_admin::balancing::{BALANCE_ONCE, DRAIN_BROKERS};
use ottla_admin::jobs::JobAction;
use ottla_base::error::ApiError;
use ottla_base::ids::{BrokerId, KafkaUuid, internal_topics};
use ottla_base::version::{LATEST_LEVEL, OTTLA_VERSION};
use ottla_image::balancing::BalancerNote;
use ottla_image::brokers::BrokerChange;
use ottla_image::tier::TierOwner;
use ottla_image::{ClusterImage, MetadataRecord, ResourceKind};
use ottla_security::roles::RoleMembership;

type Outcome = Result<(), ApiError>;
/// The capabilities of a broker; `None` for one that declares nothing.
type Declared = Option<&'static [Capability]>;

const OLD: Declared = None;
const PLAIN: Declared = Some(&[]);
const CAPABLE: Declared = Some(&[RootKey, Tier]);
const ENCRYPTING: Declared = Some(&[RootKey, EncryptByDefault]);

/// One use of each gated feature that has a request of its own.
const USES: [fn(&mut Cluster) -> Outcome; 9] = [
    Cluster::rotate_root,
    Cluster::claim_tier,
    Cluster::grant_role,
    |cluster| cluster.create("encrypted", 1, &[ENCRYPT]),
    |cluster| cluster.create("tiered", 1, &[TIERED]),
    |cluster| cluster.create("fast", 1, &["ottla.ack.from.memory"]),
    |cluster| cluster.create("validated", 1, &["confluent.value.schema.validation"]),
    |cluster| cluster.set("", ENCRYPT, "true"),
    |cluster| cluster.set("", DRAIN_BROKERS, "2"),
];

#[derive(Default)]
struct Cluster {
    image: ClusterImage,
    voters: Vec<BrokerId>,
}

impl Cluster {
    fn of(brokers: &[Declared]) -> Cluster {
        let mut cluster = Cluster::default();
        (1..).zip(brokers).for_each(|(id, declared)| cluster.start(id, *declared).unwrap());
        cluster
    }

    fn decide<R: ControllerRequest>(&mut self, request: R) -> Result<R::Answer, ApiError> {
        let mut rules = ControllerRules::plain();
        rules.controller.features = features(PLAIN);
        let mut round = Round::new(self.image.clone(), rules).with_voters(self.voters.clone());
        let outcome = round.gated(|round| request.decide(round));
        self.image.absorb(round.records());
        assert_eq!(&self.image, round.image());
        outcome
    }

    fn fresh_id(&self) -> KafkaUuid {
        KafkaUuid(1000 + self.image.index.next_offset as u128)
    }

    fn start(&mut self, id: i32, declared: Declared) -> Outcome {
        let registration = Registration {
            id: BrokerId(id),
            incarnation: self.fresh_id(),
            rack: None,
            endpoints: Vec::new(),
            features: features(declared),
            log_dirs: vec![KafkaUuid(500 + id as u128)],
            previous_epoch: -1,
        };
        self.decide(JoinCluster { registration, clean: true })?.map(drop)
    }

    fn create_all(&mut self, topics: Vec<NewTopic>) -> Vec<Outcome> {
        let topics = topics.into_iter().zip((self.fresh_id().0..).map(KafkaUuid)).collect();
        let request = CreateTopics { topics, seed: 0, validate: false, quota: MutationQuota::default() };
        self.decide(request).unwrap().into_iter().map(|outcome| outcome.map(drop)).collect()
    }

    fn create(&mut self, name: &str, factor: i16, enabled: &[&str]) -> Outcome {
        self.create_all(vec![topic(name, factor, enabled)]).remove(0)
    }

    fn grow(&mut self, name: &str, assignments: Option<Vec<Vec<BrokerId>>>) -> Outcome {
        let count = 6 + assignments.as_ref().map_or(6, Vec::len) as i32;
        let additions = vec![NewPartitionsSpec { topic: name.into(), count, assignments }];
        self.decide(CreatePartitions { additions, seed: 0, validate: false, quota: MutationQuota::default() })?
            .remove(0)
    }

    /// Alters a topic, or the default of all brokers if `name` is empty.
    fn alter(&mut self, name: &str, alteration: Alteration) -> Outcome {
        let kind = if name.is_empty() { ResourceKind::Broker } else { ResourceKind::Topic };
        let alterations = vec![SettingAlteration { kind, name: name.into(), alteration }];
        self.decide(AlterConfigs { alterations, validate: false })?.remove(0)
    }

    fn set(&mut self, name: &str, key: &str, value: &str) -> Outcome {
        self.alter(name, Alteration::Change(vec![(key.into(), SettingChange::Set(value.into()))]))
    }

    fn move_to(&mut self, name: &str, broker: i32) -> Outcome {
        let reassignments = vec![Reassignment { topic: name.into(), index: 0, target: Some(vec![BrokerId(broker)]) }];
        self.decide(ReassignPartitions { reassignments, factor_may_change: true })?.remove(0)
    }

    fn rotate_root(&mut self) -> Outcome {
        let salt = self.fresh_id().0;
        let job = NewJob { action: JobAction::RotateRoot, salt, topic: 0, hashes: vec![], ends: vec![] };
        self.decide(ChangeJobs { request: JobRequest::Give(job), now_ms: 0 })?.map(drop)
    }

    fn claim_tier(&mut self) -> Outcome {
        let before = self.image.tier.owner;
        let after = TierOwner { generation: before.generation + 1, ..before };
        self.decide(ChangeTier { change: TierChange::Owner { before, after }, now_ms: 0 })?.map(drop)
    }

    fn grant_role(&mut self) -> Outcome {
        let acls = vec![RoleMembership::new("analyst", &format!("User:{}", self.fresh_id())).unwrap().acl()];
        self.decide(CreateAcls { acls })?.remove(0)
    }

    fn finalize(&mut self, level: i16, upgrade_type: UpgradeType) -> Outcome {
        let updates = vec![FeatureUpdate { name: OTTLA_VERSION.into(), level, upgrade_type }];
        self.decide(UpdateFeatures { updates, validate: false })?
    }

    fn plan(&self, is_continuous: bool) -> MovePlan {
        let policy = BalancePolicy {
            is_continuous,
            moves_max: 10,
            throttle_bytes_per_second: 1,
            disk_percent_max: 85,
            gone_after: Duration::MAX,
        };
        plan(&self.image, &BalanceGoals::of(&self.image, &policy, BTreeSet::new()), &Default::default())
    }

    fn hosts(&self, name: &str) -> BTreeSet<i32> {
        replicas_of(self.image.topics.by_name(name).unwrap()).map(|id| id.0).collect()
    }

    fn stored_encryption(&self, name: &str) -> Option<bool> {
        flag(&self.image.settings.of(ResourceKind::Topic, name), ENCRYPT)
    }
}

fn features(declared: Declared) -> FeatureRanges {
    let mut features = FeatureRanges::from([("metadata.version".to_owned(), (7, 33))]);
    features.extend(declared.map(|_| (OTTLA_VERSION.to_owned(), (0, LATEST_LEVEL))));
    features.extend(declarations(declared.unwrap_or_default(), "registry"));
    features
}

fn topic(name: &str, replication_factor: i16, enabled: &[&str]) -> NewTopic {
    let configs = enabled.iter().map(|key| ((*key).to_owned(), Some("true".to_owned()))).collect();
    NewTopic { name: name.into(), partitions: 6, replication_factor, assignments: Vec::new(), configs }
}

#[track_caller]
fn assert_rejected(outcome: Outcome, reason: &str) {
    let message = outcome.expect_err("the request is rejected").message;
    assert!(message.contains(reason), "{message}");
}

#[test]
fn every_feature_waits_for_an_old_broker_even_if_it_is_down() {
    for use_feature in USES {
        let mut cluster = Cluster::of(&[CAPABLE, CAPABLE, OLD]);
        let epoch = cluster.image.brokers.by_id(BrokerId(3)).unwrap().epoch;
        let fence = BrokerChange { fenced: Some(true), ..BrokerChange::of(BrokerId(3), epoch) };
        cluster.image.absorb(&[MetadataRecord::BrokerChange(fence)]);
        let before = cluster.image.clone();
        assert_rejected(use_feature(&mut cluster), "requires ottla.version 1, but node 3 has not");
        assert_eq!(cluster.image, before);
        cluster.start(3, CAPABLE).unwrap();
        use_feature(&mut cluster).unwrap();
        assert_eq!(cluster.image.features.level(OTTLA_VERSION), 0, "version 0.1 can still register");
    }
}

#[test]
fn a_voter_counts_by_the_level_that_it_last_declared() {
    let mut cluster = Cluster { voters: vec![BrokerId(1), BrokerId(9)], ..Cluster::of(&[CAPABLE]) };
    assert_rejected(cluster.rotate_root(), "node 9");
    assert_rejected(cluster.finalize(LATEST_LEVEL, UpgradeType::Upgrade), "node 9");
    cluster.decide(RecordVoterLevels(BTreeMap::from([(BrokerId(9), LATEST_LEVEL)]))).unwrap();
    cluster.rotate_root().unwrap();
    cluster.decide(RecordVoterLevels(BTreeMap::new())).unwrap();
    assert_rejected(cluster.claim_tier(), "node 9");

    cluster.image.absorb(&[MetadataRecord::FeatureLevel { name: OTTLA_VERSION.into(), level: LATEST_LEVEL }]);
    cluster.grant_role().unwrap();
    cluster.decide(RecordVoterLevels(BTreeMap::from([(BrokerId(9), 0)]))).unwrap();
    assert_rejected(cluster.claim_tier(), "node 9");
}

#[test]
fn a_node_that_declares_nothing_supports_only_what_is_in_use() {
    let mut cluster = Cluster::of(&[CAPABLE, CAPABLE]);
    cluster.rotate_root().unwrap();
    cluster.grant_role().unwrap();
    cluster.create("first", 2, &[ENCRYPT]).unwrap();
    cluster.start(2, OLD).unwrap();
    cluster.rotate_root().unwrap();
    cluster.grant_role().unwrap();
    cluster.create("second", 2, &[ENCRYPT]).unwrap();
    cluster.set("second", TIERED, "false").unwrap();
    assert_rejected(cluster.claim_tier(), "node 2");
    cluster.decide(UnregisterBroker { id: BrokerId(2), returning: None }).unwrap().unwrap();
    cluster.claim_tier().unwrap();
}

#[test]
fn a_rejected_topic_does_not_affect_the_others_of_its_request() {
    let mut cluster = Cluster::of(&[CAPABLE, OLD]);
    let outcomes = cluster.create_all(vec![topic("a", 2, &[]), topic("b", 2, &[ENCRYPT]), topic("c", 2, &[])]);
    assert_eq!(outcomes.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(cluster.image.topics.len(), 2);
}

#[test]
fn finalizing_needs_every_node_and_ends_rollbacks() {
    let mut cluster = Cluster::of(&[CAPABLE, OLD]);
    assert_rejected(cluster.finalize(LATEST_LEVEL, UpgradeType::Upgrade), "node 2");
    cluster.start(2, CAPABLE).unwrap();
    assert_rejected(cluster.finalize(1, UpgradeType::Upgrade), "lowest level");
    assert_rejected(cluster.finalize(LATEST_LEVEL + 1, UpgradeType::Upgrade), "the highest is");
    cluster.finalize(LATEST_LEVEL, UpgradeType::Upgrade).unwrap();
    assert_rejected(cluster.finalize(0, UpgradeType::UnsafeDowngrade), "cannot be rolled back");
    assert_rejected(cluster.start(2, OLD), "does not support finalized version");

    cluster.start(3, OLD).unwrap();
    assert_rejected(cluster.rotate_root(), "node 3");
    cluster.start(3, PLAIN).unwrap();
    cluster.rotate_root().unwrap();
    assert_rejected(cluster.start(4, OLD), "does not support finalized version");
}

#[test]
fn a_level_above_version_0_1_must_be_finalized() {
    let nodes = |finalized, level| NodeLevels { finalized, nodes: BTreeMap::from([(BrokerId(1), level)]) };
    assert!(nodes(2, Some(3)).check(3, || true).unwrap_err().contains("ottla upgrade finalize"));
    assert!(nodes(3, None).check(3, || true).unwrap_err().contains("node 1"));
    assert_eq!(nodes(3, Some(3)).check(3, || false), Ok(()));
}

#[test]
fn no_request_places_a_replica_on_a_broker_that_cannot_hold_it() {
    for (key, capability) in [(ENCRYPT, RootKey), (TIERED, Tier)] {
        let reason = format!("requires {}, which is not set on broker 3", capability.setting());
        let mut cluster = Cluster::of(&[CAPABLE, CAPABLE, PLAIN]);
        assert_rejected(cluster.create("t", 3, &[key]), &reason);
        let assigned = NewTopic { partitions: -1, assignments: vec![(0, vec![BrokerId(3)])], ..topic("t", -1, &[key]) };
        assert_rejected(cluster.create_all(vec![assigned]).remove(0), &reason);
        cluster.create("t", 2, &[key]).unwrap();
        assert_rejected(cluster.grow("t", Some(vec![vec![BrokerId(1), BrokerId(3)]])), &reason);
        cluster.grow("t", None).unwrap();
        assert_rejected(cluster.move_to("t", 3), &reason);
        assert_eq!(cluster.hosts("t"), [1, 2].into());
        assert!(cluster.plan(true).moves.iter().all(|planned| planned.copies() == 0));

        cluster.create("plain", 2, &[]).unwrap();
        assert_rejected(cluster.set("plain", key, "true"), &reason);
        cluster.set("", DRAIN_BROKERS, "1").unwrap();
        let hindrance = (MoveBlocker::Capability(BrokerId(3), capability), Some(BrokerId(1)));
        assert_eq!(cluster.plan(false).blocked_moves.into_keys().collect::<Vec<_>>(), [hindrance]);
        cluster.start(3, CAPABLE).unwrap();
        assert!(cluster.plan(false).blocked_moves.is_empty());
    }
}

#[test]
fn internal_topics_stay_on_brokers_with_a_root_key_where_they_can() {
    let mut cluster = Cluster::of(&[ENCRYPTING, ENCRYPTING, PLAIN]);
    cluster.create(internal_topics::CONSUMER_OFFSETS, 2, &[]).unwrap();
    assert_eq!(cluster.hosts(internal_topics::CONSUMER_OFFSETS), [1, 2].into());
    assert_rejected(cluster.move_to(internal_topics::CONSUMER_OFFSETS, 3), "which is not set on broker 3");
    cluster.create(internal_topics::TRANSACTION_STATE, 3, &[]).unwrap();
    assert_rejected(cluster.set("", ENCRYPT, "true"), "which is not set on broker 3");
}

#[test]
fn a_default_is_stored_on_topics_and_outlasts_the_brokers_that_had_it() {
    let mut cluster = Cluster::of(&[CAPABLE]);
    cluster.create("existing", 1, &[]).unwrap();
    cluster.create("exempt", 1, &[]).unwrap();
    cluster.set("exempt", ENCRYPT, "false").unwrap();
    cluster.start(1, ENCRYPTING).unwrap();
    cluster.create("new", 1, &[]).unwrap();
    let delete = Alteration::Change(vec![(ENCRYPT.into(), SettingChange::Delete)]);
    cluster.alter("new", delete.clone()).unwrap();
    cluster.start(1, CAPABLE).unwrap();
    cluster.alter("existing", Alteration::Replace(BTreeMap::new())).unwrap();
    let stored = ["existing", "new", "exempt"].map(|name| cluster.stored_encryption(name));
    assert_eq!(stored, [Some(true), Some(true), Some(false)]);

    cluster.alter("new", delete).unwrap();
    assert_eq!(cluster.stored_encryption("new"), None);
    cluster.set("", ENCRYPT, "true").unwrap();
    assert_eq!(cluster.stored_encryption("new"), Some(true));
}

#[test]
fn until_a_default_can_be_stored_no_move_decrypts_a_topic() {
    let mut cluster = Cluster::of(&[ENCRYPTING, OLD]);
    cluster.create("t", 2, &[]).unwrap();
    cluster.grow("t", None).unwrap();
    cluster.start(3, CAPABLE).unwrap();
    assert_eq!(cluster.stored_encryption("t"), None);
    assert_rejected(cluster.move_to("t", 3), "requires ottla.encrypt=true, which is not set on broker 3");
    cluster.start(2, ENCRYPTING).unwrap();
    assert_eq!(cluster.stored_encryption("t"), Some(true));
    cluster.move_to("t", 3).unwrap();
}

#[test]
fn the_registry_topic_is_known_by_its_configured_name() {
    let mut cluster = Cluster::of(&[CAPABLE, PLAIN]);
    cluster.create("registry", 1, &[]).unwrap();
    assert_rejected(cluster.move_to("registry", 2), "which is not set on broker 2");
    cluster.start(1, ENCRYPTING).unwrap();
    cluster.create("_schemas", 1, &[]).unwrap();
    assert_eq!(cluster.stored_encryption("_schemas"), Some(true));
}

#[test]
fn a_topic_that_moved_to_an_encrypting_broker_stays_encrypted() {
    let mut cluster = Cluster::of(&[CAPABLE]);
    cluster.create("t", 1, &[]).unwrap();
    cluster.start(2, ENCRYPTING).unwrap();
    assert_eq!(cluster.stored_encryption("t"), None);
    cluster.move_to("t", 2).unwrap();
    cluster.start(2, CAPABLE).unwrap();
    assert_eq!(cluster.stored_encryption("t"), Some(true));
}

#[test]
fn a_dynamic_default_protects_the_replicas_of_an_old_broker() {
    let mut cluster = Cluster::of(&[OLD]);
    cluster.create("t", 1, &[]).unwrap();
    let value = Some("true".to_owned());
    let default = MetadataRecord::Config { kind: ResourceKind::Broker, name: "1".into(), key: ENCRYPT.into(), value };
    cluster.image.absorb(&[default]);
    cluster.start(2, CAPABLE).unwrap();
    assert_rejected(cluster.move_to("t", 2), "which is not set on broker 2");
}

#[test]
fn a_balancing_run_that_was_accepted_can_complete() {
    let mut cluster = Cluster::of(&[PLAIN, OLD]);
    let of_earlier_run = BalancerNote::Members.change(&cluster.image, Some("1,2".into())).unwrap();
    cluster.image.absorb(&[of_earlier_run]);
    cluster.set("", BALANCE_ONCE, "true").unwrap();
    assert_eq!(BalancerNote::Members.of(&cluster.image), None);
    assert!(BALANCING.is_used(&cluster.image));
}
