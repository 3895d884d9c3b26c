//! Tests that runs move into an index and later out of the manifest without a gap, and that snapshots preserve what
//! remains of them.

use super::*;
use crate::controller::rules::ControllerRules;
use ottla_base::ids::{KafkaUuid, Offset};
use ottla_image::fields::FieldWriter;
use ottla_image::tier::{RemoteId, Run};
use ottla_image::{PartitionRegistration, extended_records};

const PARTITION: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(7), partition: 0 };
const ID: RemoteId = (RemoteKind::Tiered, PARTITION);
const INDEX: PackId = KafkaUuid(100);

/// The run with the ten offsets before `10 * pack`, alone in its pack.
fn run(pack: u128) -> Run {
    let to = 10 * pack as Offset;
    Run { pack: KafkaUuid(pack), length: 10, bytes: 10, from: to - 10, to, ..Run::default() }
}

/// A log with the runs of the packs 1 to 3, and a begun pack for an index.
fn round() -> Round {
    let pack = |id, state| TierRecord::Pack { id, state, order: 0, topics: 1, bytes: 10 };
    let tier = (1..=3).map(|id| pack(KafkaUuid(id), PackState::Committed)).chain([
        pack(INDEX, PackState::Begun),
        TierRecord::Open { id: ID, start: 0, opened_ms: 0 },
        TierRecord::Append { id: ID, runs: (1..=3).map(run).collect() },
    ]);
    let mut records = vec![
        MetadataRecord::Topic { id: PARTITION.topic, name: "t".into() },
        MetadataRecord::Partition { topic: PARTITION.topic, index: 0, registration: PartitionRegistration::default() },
    ];
    records.extend(tier.map(MetadataRecord::Tier));
    Round::new(ClusterImage::default().replay(&records), ControllerRules::plain())
}

/// An index of the first two runs that takes the packs `taken` from the image.
fn first_index(taken: &[u128]) -> ManifestChange {
    let mut added = IndexedSpan::before(0, &run(1));
    [run(1), run(2)].iter().for_each(|run| added.push(run));
    let place = Run { pack: INDEX, length: 5, to: 1, ..Run::default() };
    let summary =
        IndexSummary { place, runs: 2, packs: 2, stored_bytes: 20, live_bytes: 20, topics: !0, ..Default::default() };
    ManifestChange::Index(Box::new(IndexCommit {
        after: Some(summary),
        taken: taken.iter().copied().map(KafkaUuid).collect(),
        spans: vec![SpanChange { id: PARTITION, had_span: false, bytes: 0, runs: 0, first: None, added: Some(added) }],
        ..IndexCommit::default()
    }))
}

#[test]
fn an_index_takes_runs_only_with_their_packs_and_only_once() {
    let round = &mut round();
    assert!(first_index(&[1]).decide(round).is_err(), "the second pack would count as dead");
    assert!(first_index(&[1, 2, 3]).decide(round).is_err(), "the third pack has a run in the image");
    first_index(&[1, 2]).decide(round).unwrap();
    let tier = &round.image().tier;
    let log = tier.tiered(PARTITION).unwrap();
    assert_eq!((log.start, log.end, log.bytes, &log.runs[..]), (0, 30, 30, &[run(3)][..]));
    assert_eq!(tier.packs().map(|(id, _)| id.0).collect::<Vec<_>>(), [3, 100]);
    assert_eq!((tier.stored_bytes(), tier.dead_bytes()), (35, 0));
    assert!(first_index(&[1, 2]).decide(round).is_err());
}

#[test]
fn a_span_survives_a_snapshot_and_ends_when_the_start_passes_it() {
    let round = &mut round();
    first_index(&[1, 2]).decide(round).unwrap();
    for (offset, has_span) in [(15, true), (20, false)] {
        round.accept(vec![MetadataRecord::Tier(TierRecord::Start { id: ID, offset })]);
        let image = round.image();
        let mut out = FieldWriter::new();
        let records: Vec<_> =
            image.records().into_iter().map(ClusterRecord::Base).chain(extended_records(image)).collect();
        out.list(records.iter(), |out, record| record.encode(out));
        let decoded = FieldReader::new(&out.into_bytes()).list(RECORD_BYTES_MIN, ClusterRecord::decode).unwrap();
        assert_eq!(replay_records(ClusterImage::default(), &decoded).unwrap().tier, image.tier);
        let indexes = indexes_of(&image.tier);
        assert_eq!(
            (indexes.span(PARTITION).is_some(), indexes.summary(0).unwrap().removals > 0),
            (has_span, !has_span)
        );
    }
}

#[test]
fn only_a_cluster_that_may_not_write_adopts_records() {
    let round = &mut round();
    let adopt = |record: MetadataRecord| {
        let mut out = FieldWriter::new();
        out.list([ClusterRecord::Base(record)].iter(), |out, record| record.encode(out));
        ManifestChange::Adopt(out.into_bytes())
    };
    let start = || MetadataRecord::Tier(TierRecord::Start { id: ID, offset: 10 });
    assert!(adopt(start()).decide(round).is_err());
    let before = TierOwner::default();
    let standing = TierOwnershipState::Recovered(5);
    let after = TierOwner { other: Some(1), ..before };
    ManifestChange::Standing { before, after, standing }.decide(round).unwrap();
    assert_eq!(TierOwnershipState::of(round.image()), standing);
    assert!(first_index(&[1, 2]).decide(round).is_err());
    assert!(adopt(MetadataRecord::Tier(TierRecord::Owner(before))).decide(round).is_err());
    adopt(start()).decide(round).unwrap();
    assert_eq!(round.image().tier.tiered(PARTITION).unwrap().start, 10);
}
