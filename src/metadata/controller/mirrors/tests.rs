//! Tests a sequence of mirror changes on a synthetic cluster of two brokers.

use super::*;
use crate::controller::rules::ControllerRules;
use ottla_base::ids::BrokerId;
use ottla_base::version::{LATEST_LEVEL, LEVEL_EPOCH_JUMPS, OTTLA_VERSION};
use ottla_image::ClusterImage;
use ottla_image::brokers::Broker;

struct MirroringCluster(ClusterImage);

impl MirroringCluster {
    /// It has given out 1,000 producer ids, and mirrors `a` with two partitions and `b` with one.
    fn new() -> MirroringCluster {
        let mut cluster = MirroringCluster(ClusterImage::default());
        cluster.0.absorb(&[1, 2].map(|id| MetadataRecord::RegisterBroker(Broker::plain(id))));
        cluster.0.absorb(&[MetadataRecord::ProducerIds { next: 1000 }]);
        let define = MirrorChange::Define { source: MirrorSource::default(), cluster_id: "old".into(), is_new: true };
        for change in [define, MirrorChange::Start(TopicPatterns::default())] {
            cluster.change(change).unwrap();
        }
        assert_eq!(
            cluster.change(MirrorChange::Adopt(vec![source("a", 501, &[0, 30]), source("b", 502, &[4])])),
            Ok(vec![])
        );
        cluster
    }

    fn change(&mut self, change: MirrorChange) -> Result<MirrorOutcome, ApiError> {
        let mut round = Round::new(self.0.clone(), ControllerRules::plain());
        let response =
            ChangeMirror { mirror: "m".into(), change, fresh_id: KafkaUuid(9000), now_ms: 0 }.decide(&mut round);
        self.0.absorb(round.records());
        response
    }

    fn command_stop(&mut self, is_forced: bool) {
        self.change(MirrorChange::Order { topics: None, state: MirrorState::Stopping, is_forced }).unwrap();
    }

    fn promote(&mut self, ends: &[(&str, &[Offset])], is_forced: bool) -> bool {
        let ends = ends.iter().map(|(name, ends)| ((*name).to_owned(), ends.to_vec())).collect();
        self.change(MirrorChange::Promote { ends, is_forced }).is_ok()
    }

    fn fail(&mut self, topic: u128, cure: MirrorRemedy) {
        let failures = [(0, Some(MirrorFailure { cure, at: 7, why: String::new() }))].into();
        self.change(MirrorChange::Fail { topic, failures }).unwrap();
    }

    fn note(&self, topic: &str) -> MirroredTopic {
        MirroredTopic::named(&self.0, topic).unwrap()
    }

    fn epochs(&self, topic: &str) -> Vec<LeaderEpoch> {
        self.0.topics.by_name(topic).unwrap().partitions.iter().map(|it| it.leader_epoch).collect()
    }
}

fn source(name: &str, id: u128, epochs: &[LeaderEpoch]) -> SourceTopic {
    SourceTopic { name: name.into(), id, epochs: epochs.to_vec(), factor: 3, settings: BTreeMap::new() }
}

#[test]
fn a_copy_has_the_id_of_its_source_and_epochs_above_it() {
    let mut cluster = MirroringCluster::new();
    let topic = cluster.0.topics.by_name("a").unwrap();
    assert_eq!((topic.id.0, topic.partitions[0].replicas.len()), (501, 2));
    assert_eq!(cluster.epochs("a"), [10, 40]);
    for _ in 0..2 {
        cluster.change(MirrorChange::Adopt(vec![source("a", 501, &[0, 30, 2])])).unwrap();
        cluster.change(MirrorChange::RaiseEpochs(vec![("a".into(), 0, 25), ("a".into(), 1, 25)])).unwrap();
        assert_eq!(cluster.epochs("a"), [25, 40, 12]);
    }
}

#[test]
fn an_epoch_jumps_in_one_record_once_the_level_is_finalized() {
    let mut rules = ControllerRules::plain();
    rules.controller.features.insert(OTTLA_VERSION.into(), (0, LATEST_LEVEL));
    let raised = |level, wanted: &[LeaderEpoch]| {
        let mut image = MirroringCluster::new().0;
        let broker = |id| Broker { features: rules.controller.features.clone(), ..Broker::plain(id) };
        image.absorb(&[1, 2].map(|id| MetadataRecord::RegisterBroker(broker(id))));
        image.absorb(&[MetadataRecord::FeatureLevel { name: OTTLA_VERSION.into(), level }]);
        let change = MirrorChange::RaiseEpochs(wanted.iter().map(|epoch| ("b".into(), 0, *epoch)).collect());
        let leader = |image: &ClusterImage| -> Option<BrokerId> { image.topics.by_name("b")?.partitions[0].leader };
        let mut round = Round::new(image.clone(), rules.clone());
        let request = ChangeMirror { mirror: "m".into(), change, fresh_id: KafkaUuid(9000), now_ms: 0 };
        round.gated(|round| request.decide(round)).unwrap().unwrap();
        assert_eq!(leader(round.image()), leader(&image));
        (MirroringCluster(round.image().clone()).epochs("b")[0], round.record_count())
    };
    assert_eq!(raised(LEVEL_EPOCH_JUMPS - 1, &[31_000_000]), (10_014, 10_000));
    assert_eq!(raised(LEVEL_EPOCH_JUMPS, &[31_000_000]), (31_000_000, 1));
    assert_eq!(raised(LEVEL_EPOCH_JUMPS, &[14]), (14, 0));
    assert_eq!(raised(LEVEL_EPOCH_JUMPS, &[500, 20]), (501, 2), "an epoch never falls");
    assert_eq!(raised(LEVEL_EPOCH_JUMPS, &[LeaderEpoch::MAX]), (LeaderEpoch::MAX / 2 + 10, 1));
}

#[test]
fn producer_ids_stay_far_above_those_of_the_source() {
    let mut cluster = MirroringCluster::new();
    let first = 1000 + ProducerIdSpace::DISTANCE;
    cluster.change(MirrorChange::AvoidProducer(5_000_000)).unwrap();
    assert_eq!(cluster.0.producer_ids, first);
    // The source is a former mirror itself.
    cluster.0.absorb(&[MetadataRecord::ProducerIds { next: first + 1000 }]);
    cluster.change(MirrorChange::AvoidProducer(first + 5000)).unwrap();
    assert_eq!(cluster.0.producer_ids, first + 5000 + ProducerIdSpace::DISTANCE);
    assert_eq!(ProducerIdSpace::of(&cluster.0).given, [0..1000, first..first + 1000]);
}

#[test]
fn a_stop_takes_all_its_topics_or_none() {
    let mut cluster = MirroringCluster::new();
    let all: [(&str, &[Offset]); 2] = [("a", &[5, 6]), ("b", &[7])];
    assert!(!cluster.promote(&all, false), "no stop is ordered");
    cluster.command_stop(false);
    assert!(!cluster.promote(&all[..1], false), "a topic is missing");
    assert!(!cluster.promote(&[("a", &[5]), all[1]], false), "a partition is missing");
    assert!(cluster.change(MirrorChange::Delete).is_err());
    assert!(cluster.note("a").is_closed() && cluster.note("b").is_closed());

    assert!(cluster.promote(&all, false));
    assert_eq!((cluster.epochs("a"), cluster.epochs("b")), (vec![11, 41], vec![15]));
    cluster.change(MirrorChange::Order { topics: None, state: MirrorState::Mirroring, is_forced: false }).unwrap();
    cluster.change(MirrorChange::Delete).unwrap();
    assert!(!cluster.note("a").is_closed() && !cluster.note("b").is_closed());
    assert_eq!(cluster.note("b").stops, [CutoverPoint { offset: 7, epoch: 15 }]);
}

#[test]
fn only_force_stops_a_topic_that_has_failed() {
    let mut cluster = MirroringCluster::new();
    cluster.fail(502, MirrorRemedy::AcceptLoss);
    for is_forced in [false, true] {
        cluster.command_stop(is_forced);
        assert_eq!(cluster.promote(&[("a", &[5, 6]), ("b", &[7])], is_forced), is_forced);
    }
}

#[test]
fn a_recovery_accepts_the_loss_that_was_named_or_copies_anew_under_another_id() {
    let mut cluster = MirroringCluster::new();
    cluster.fail(501, MirrorRemedy::AcceptLoss);
    cluster.fail(502, MirrorRemedy::CopyAnew);
    let topics = Some(vec!["b".to_owned()]);
    cluster.change(MirrorChange::Order { topics, state: MirrorState::Stopping, is_forced: false }).unwrap();
    cluster.change(MirrorChange::Recover(None)).unwrap();
    assert_eq!((cluster.note("a").failures.len(), cluster.note("a").accepted), (0, [(0, 7)].into()));
    let restarted = cluster.note("b");
    assert_eq!(
        (restarted.id, restarted.source_id, restarted.state, restarted.failures.len()),
        (9001, 502, MirrorState::Stopping, 0)
    );
}
