//! Tests that the controller accepts runs only from the leader, at the end of the log, and in a pack that is still in
//! the begun state.

use super::*;
use crate::controller::manifest::ManifestChange;
use crate::controller::rules::ControllerRules;
use ottla_base::ids::KafkaUuid;
use ottla_image::PartitionRegistration;
use ottla_image::tier_notes::TierNote::PointMs;

const PARTITION: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(7), partition: 0 };
const ID: RemoteId = (RemoteKind::Tiered, PARTITION);
const EPOCH: LeaderEpoch = 3;

fn round() -> Round {
    let registration = PartitionRegistration { leader_epoch: EPOCH, ..PartitionRegistration::default() };
    let name = "t".to_owned();
    let key = TIERED.to_owned();
    let records = [
        MetadataRecord::Topic { id: PARTITION.topic, name: name.clone() },
        MetadataRecord::Partition { topic: PARTITION.topic, index: 0, registration },
        MetadataRecord::Config { kind: ResourceKind::Topic, name, key, value: Some("true".into()) },
    ];
    Round::new(ClusterImage::default().replay(&records), ControllerRules::plain())
}

fn send(round: &mut Round, change: TierChange) -> Result<Vec<bool>, ApiError> {
    ChangeTier { change, now_ms: 1 }.decide(round)
}

fn run(pack: u128, from: Offset, to: Offset) -> Run {
    Run { pack: KafkaUuid(pack), length: 10, from, to, ..Run::default() }
}

fn commit(run: Run, leader_epoch: LeaderEpoch) -> TierChange {
    let upload = Upload { id: ID, leader_epoch, runs: vec![run], opens: run.from == 0, completes: false };
    TierChange::Commit { pack: run.pack, bytes: 10, uploads: vec![upload], rewrites: Vec::new() }
}

fn begin(round: &mut Round, pack: u128) {
    send(round, TierChange::Begin { pack: KafkaUuid(pack), order: 0, keys: Vec::new() }).unwrap();
}

/// True if the run is taken.
fn uploads(round: &mut Round, run: Run, epoch: LeaderEpoch) -> bool {
    begin(round, run.pack.0);
    send(round, commit(run, epoch)) == Ok(vec![true])
}

#[test]
fn an_upload_from_before_tiering_was_disabled_is_rejected() {
    let round = &mut round();
    begin(round, 1);
    // The setting itself stays on, as if tiering had been enabled again.
    round.accept(on_topic_settings(round.image(), "t", &SettingMap::new()));
    assert_eq!(send(round, commit(run(1, 0, 10), EPOCH)), Ok(vec![false]));
    assert!(uploads(round, run(2, 0, 10), EPOCH + 1));
}

#[test]
fn the_time_of_the_newest_restore_point_never_goes_back() {
    let round = &mut round();
    for (time_ms, is_accepted) in [(20, true), (10, false), (20, true), (30, true), (29, false)] {
        assert_eq!(ManifestChange::Notes(vec![(PointMs, time_ms)]).decide(round).is_ok(), is_accepted, "{time_ms}");
    }
    assert_eq!(PointMs.get(round.image()), Some(30));
}

#[test]
fn only_the_leader_appends_and_only_at_the_end() {
    let round = &mut round();
    assert!(!uploads(round, run(1, 5, 10), EPOCH), "it continues a log that is not there");
    assert!(uploads(round, run(2, 0, 10), EPOCH));
    assert!(!uploads(round, run(3, 0, 10), EPOCH), "twice");
    assert!(!uploads(round, run(4, 11, 20), EPOCH), "a gap");
    assert!(!uploads(round, run(5, 10, 20), EPOCH - 1), "a deposed leader");
    assert!(!uploads(round, Run { key: 9, ..run(6, 10, 20) }, EPOCH), "an unknown key");
    assert!(uploads(round, run(7, 10, 20), EPOCH));
    let live = round.image().tier.packs().filter(|(_, pack)| !pack.is_dead());
    assert_eq!(live.map(|(id, _)| id.0).collect::<Vec<_>>(), [2, 7]);
}

#[test]
fn an_abandoned_pack_is_never_committed_and_a_live_one_never_removed() {
    let round = &mut round();
    assert!(uploads(round, run(1, 0, 10), EPOCH));
    begin(round, 2);
    let both = vec![KafkaUuid(1), KafkaUuid(2)];
    send(round, TierChange::Abandon(both.clone())).unwrap();
    assert!(send(round, commit(run(2, 10, 20), EPOCH)).is_err());
    send(round, TierChange::Deleted { packs: both, keys: Vec::new() }).unwrap();
    assert!(send(round, commit(run(2, 10, 20), EPOCH)).is_err());
    assert_eq!(round.image().tier.packs().map(|(id, _)| id.0).collect::<Vec<_>>(), [1]);
}

#[test]
fn a_rewrite_needs_its_sources_and_a_release_all_records() {
    let round = &mut round();
    assert!(uploads(round, run(1, 0, 10), EPOCH) && uploads(round, run(2, 10, 20), EPOCH));
    for (pack, is_taken) in [(3, true), (4, false)] {
        begin(round, pack);
        let sources = vec![(KafkaUuid(1), 0), (KafkaUuid(2), 0)];
        let rewrites = vec![RunRewrite { id: ID, sources, run: run(pack, 0, 20) }];
        let change = TierChange::Commit { pack: KafkaUuid(pack), bytes: 10, uploads: Vec::new(), rewrites };
        assert_eq!(send(round, change), Ok(vec![is_taken]));
    }
    let changes = [LogChange::Start(5), LogChange::Release(6), LogChange::Remove, LogChange::Release(5)];
    let taken = send(round, TierChange::Logs(changes.map(|change| (ID, EPOCH, change)).to_vec()));
    assert_eq!(taken, Ok(vec![true, false, false, false]));
    let name = "t".to_owned();
    let key = FETCH_BACK.to_owned();
    let value = Some("true".to_owned());
    round.accept(vec![MetadataRecord::Config { kind: ResourceKind::Topic, name, key, value }]);
    let taken = send(round, TierChange::Logs(changes.map(|change| (ID, EPOCH, change)).to_vec()));
    assert_eq!(taken, Ok(vec![true, false, false, true]));
    assert!(!round.image().tier.has_runs(PARTITION.topic));
}

#[test]
fn a_cluster_that_has_lost_the_bucket_begins_no_pack() {
    let round = &mut round();
    let before = TierOwner::default();
    let after = TierOwner { other: Some(4), ..TierOwner::default() };
    send(round, TierChange::Owner { before, after }).unwrap();
    assert!(send(round, TierChange::Owner { before, after: before }).is_err());
    assert!(send(round, TierChange::Begin { pack: KafkaUuid(1), order: 0, keys: Vec::new() }).is_err());
}

#[test]
fn the_claim_of_an_empty_place_forgets_the_copies_but_no_tiered_run() {
    let round = &mut round();
    assert!(uploads(round, run(1, 0, 10), EPOCH));
    let copy = (RemoteKind::Copy, PARTITION);
    let key = Some(TierKey { topic: KafkaUuid(8), generation: 0 });
    let records = [TierRecord::Open { id: copy, start: 0, opened_ms: 0 }, TierRecord::Key { id: 5, key }];
    round.accept(records.map(MetadataRecord::Tier).to_vec());
    for (generation, previous, logs, keys) in [(1, 9, 2, 1), (2, 0, 1, 0)] {
        let before = round.image().tier.owner;
        let after = TierOwner { generation, token: KafkaUuid(3), previous: KafkaUuid(previous), other: None };
        send(round, TierChange::Owner { before, after }).unwrap();
        assert_eq!((round.image().tier.logs().count(), round.image().tier.keys().count()), (logs, keys));
    }
}
