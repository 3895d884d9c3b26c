//! Tests that the manifest accounts for live data, rejects inconsistent records, and can be rebuilt from its records.

use super::*;
use crate::fields::{FieldReader, FieldWriter};
use ottla_base::ids::KafkaUuid;

const PARTITION: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(7), partition: 0 };
const ID: RemoteId = (RemoteKind::Tiered, PARTITION);

fn run(pack: u128, from: Offset, to: Offset) -> Run {
    Run { pack: KafkaUuid(pack), length: 100, bytes: 90, from, to, ..Run::default() }
}

fn committed(pack: u128, bytes: u32) -> TierRecord {
    TierRecord::Pack { id: KafkaUuid(pack), state: PackState::Committed, order: 0, topics: 1 << 7, bytes }
}

/// Applies the records by way of their bytes, and compares the result with what its own records build.
fn check(manifest: &mut TierManifest, records: &[TierRecord]) -> Result<(), String> {
    for record in records {
        let mut out = FieldWriter::new();
        record.encode(&mut out);
        assert_eq!(TierRecord::decode(&mut FieldReader::new(&out.into_bytes())).as_ref(), Ok(record));
        manifest.apply(record)?;
    }
    let mut rebuilt = TierManifest::default();
    manifest.records().for_each(|record| rebuilt.apply(&record).unwrap());
    assert_eq!(&rebuilt, manifest);
    Ok(())
}

fn three_runs() -> TierManifest {
    let runs = vec![run(1, 5, 10), run(1, 10, 20), run(2, 20, 1 << 40)];
    let open = TierRecord::Open { id: ID, start: 5, opened_ms: 1 };
    let mut manifest = TierManifest::default();
    check(&mut manifest, &[committed(1, 200), committed(2, 100), open, TierRecord::Append { id: ID, runs }]).unwrap();
    manifest
}

fn dead(manifest: &TierManifest) -> Vec<u128> {
    manifest.packs().filter(|(_, pack)| pack.is_dead()).map(|(id, _)| id.0).collect()
}

#[test]
fn a_pack_dies_with_its_last_run() {
    let before = three_runs();
    let mut manifest = three_runs();
    check(&mut manifest, &[TierRecord::Start { id: ID, offset: 15 }]).unwrap();
    assert_eq!((dead(&manifest), manifest.dead_bytes()), (vec![], 100));
    assert_eq!(manifest.changed_since(&before), [PARTITION]);
    let hides = |pack, topic| manifest.pack(KafkaUuid(pack)).unwrap().may_hide(KafkaUuid(topic));
    assert_eq!([hides(1, 7), hides(1, 8), hides(2, 7)], [true, false, false]);
    check(&mut manifest, &[TierRecord::Start { id: ID, offset: 20 }, TierRecord::Start { id: ID, offset: 6 }]).unwrap();
    assert_eq!((dead(&manifest), manifest.log(ID).map(|log| (log.start, log.bytes))), (vec![1], Some((20, 90))));
    check(&mut manifest, &[TierRecord::Start { id: ID, offset: 1 << 41 }]).unwrap();
    assert_eq!((dead(&manifest), manifest.log(ID).map(|log| log.end)), (vec![1, 2], Some(1 << 41)));
}

#[test]
fn runs_are_replaced_whole_even_across_more_than_two_billion_offsets() {
    let mut manifest = three_runs();
    check(&mut manifest, &[committed(3, 100), TierRecord::Replace { id: ID, run: run(3, 10, 1 << 40) }]).unwrap();
    assert_eq!(manifest.log(ID).unwrap().runs[..], [run(1, 5, 10), run(3, 10, 1 << 40)]);
    assert_eq!(dead(&manifest), [2]);
}

#[test]
fn what_does_not_fit_is_refused() {
    for record in [
        TierRecord::Append { id: ID, runs: vec![run(1, 20, 30)] },
        TierRecord::Append { id: ID, runs: vec![run(9, 1 << 40, 1 << 41)] },
        TierRecord::Replace { id: ID, run: run(2, 10, 15) },
        TierRecord::Replace { id: ID, run: run(2, 12, 20) },
        TierRecord::Replace { id: ID, run: run(2, 20, 10) },
        TierRecord::RemovePack { id: KafkaUuid(1) },
        TierRecord::Adopt { id: PARTITION },
    ] {
        assert!(check(&mut three_runs(), std::slice::from_ref(&record)).is_err(), "{record:?}");
    }
}

#[test]
fn a_draft_replaces_the_copy_and_a_deleted_topic_takes_all() {
    let mut manifest = three_runs();
    for pack in [3, 4] {
        let id = (RemoteKind::Draft, PARTITION);
        let open = TierRecord::Open { id, start: 0, opened_ms: 2 };
        let append = TierRecord::Append { id, runs: vec![run(pack, 0, 9)] };
        check(&mut manifest, &[committed(pack, 100), open, append, TierRecord::Adopt { id: PARTITION }]).unwrap();
    }
    assert_eq!(dead(&manifest), [3]);
    manifest.remove_topic(PARTITION.topic);
    assert_eq!((dead(&manifest), manifest.logs().count()), (vec![1, 2, 3, 4], 0));
}

#[test]
fn a_run_has_the_length_that_bounds_lists() {
    let mut out = FieldWriter::new();
    run(1, 0, 1).encode(&mut out);
    assert_eq!(out.into_bytes().len(), RUN_BYTES);
}
