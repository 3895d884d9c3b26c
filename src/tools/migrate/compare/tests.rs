//! Tests of partition walks over logs written as text, and of offset commit comparisons.
//!
//! A log is a space-separated list of batches: `3:a=1,b=2` has two records starting at offset 3, and `a=` is a
//! tombstone. A `t` before the offset makes the batch transactional; `5:commit` and `5:abort` are the transaction's
//! markers.

use std::ops::Range;

use bytes::Bytes;

use super::groups::compare_commits;
use super::partition::PartitionComparison;
use super::report::ComparedSide;
use super::{ComparisonPlan, ComparisonReport, MigrationStage, MigrationStage::*};
use crate::migrate::MigrationTopicFilter;
use ottla_client::{PartitionName, StoredCommit};
use ottla_records::{BatchBuilder, BatchHeader, Codec, EndMarker, Header, Timestamps, stamp};

fn plan(moment: MigrationStage) -> ComparisonPlan {
    ComparisonPlan {
        topics: MigrationTopicFilter::default(),
        groups: None,
        scope: Default::default(),
        has_acls: false,
        moment,
        listed_max: 3,
    }
}

fn log(text: &str) -> Vec<Bytes> {
    let batch = |text: &str| {
        let (offset, records) = text.split_once(':').unwrap();
        let batch = if ["commit", "abort"].contains(&records) {
            EndMarker { committed: records == "commit", coordinator_epoch: 0 }.batch(7, 0, 1000)
        } else {
            let plain = BatchBuilder::new(1000);
            let mut builder = if offset.starts_with('t') { plain.producer(7, 0, 0).transactional() } else { plain };
            for (key, value) in records.split(',').map(|record| record.split_once('=').unwrap()) {
                builder.push(1000, Some(key.as_bytes()), Some(value.as_bytes()).filter(|it| !it.is_empty()), &[]);
            }
            builder.build()
        };
        stamp(batch, offset.trim_start_matches('t').parse().unwrap(), 0, Timestamps::Keep)
    };
    text.split_whitespace().map(batch).collect()
}

fn next_offset(batch: &Bytes) -> i64 {
    BatchHeader::parse(batch).unwrap().next_offset()
}

/// Each fetch brings one batch.
fn walk(logs: [Vec<Bytes>; 2], starts: [i64; 2], is_compacted: bool, moment: MigrationStage) -> ComparisonReport {
    let extents: [Range<i64>; 2] = [0, 1].map(|side| starts[side]..logs[side].last().map_or(starts[side], next_offset));
    let mut walk = PartitionComparison::new(PartitionName::new("t", 0), extents, is_compacted, &plan(moment));
    while walk.offsets_left() > 0 {
        for side in ComparedSide::BOTH {
            if let Some(from) = walk.wanted(side) {
                let batch = logs[side as usize].iter().find(|batch| next_offset(batch) > from).unwrap();
                assert!(walk.take(side, batch.clone()));
            }
        }
        walk.advance();
    }
    walk.finish()
}

fn named(report: &ComparisonReport) -> String {
    let names = report.differences.iter().map(|it| format!("{} {}", it.kind.word(), it.offset.unwrap_or(-1)));
    names.collect::<Vec<_>>().join(", ")
}

fn check(source: &str, target: &str, is_compacted: bool, moment: MigrationStage) -> String {
    named(&walk([log(source), log(target)], [0, 0], is_compacted, moment))
}

#[test]
fn equal_records_are_equal_in_any_batches() {
    let report = walk([log("0:a=1,b=2 2:c=3,d=4 9:e=5"), log("0:a=1,b=2 2:c=3 3:d=4 9:e=5")], [0, 0], false, AtRest);
    assert!(report.is_equal() && report.not_compared.is_empty(), "{report}");
    assert_eq!((report.equal_records, report.equal_by_bytes, report.partitions), (5, 3, 1));
}

#[test]
fn a_difference_has_its_offset_and_kind() {
    for (source, target, expected) in [
        ("0:a=1,b=2,c=3", "0:a=1,b=9,c=3", "value 1"),
        ("0:a=1,b=2", "0:x=1 1:b=", "key 0, value 1"),
        ("0:a=1,b=2,c=3", "0:a=1 2:c=3", "missing 1"),
        ("0:a=1 2:c=3", "0:a=1,b=2,c=3", "extra 1"),
        ("0:a=1 5:b=2", "1:a=1 5:b=2", "missing 0, extra 1"),
        ("t0:a=1 1:commit", "t0:a=1 1:abort", "marker 1"),
        ("t0:a=1 1:commit", "0:a=1 1:b=2", "transaction 0, marker 1"),
        ("0:a=1,b=2", "0:a=1", "log-end 1"),
        ("", "0:a=1", "log-end 0"),
    ] {
        assert_eq!(check(source, target, false, AtRest), expected, "{source} | {target}");
    }
    let many = walk([log("0:a=1,a=1,a=1,a=1,a=1"), log("0:a=2,a=2,a=2,a=2,a=2")], [0, 0], false, AtRest);
    assert_eq!((many.difference_count, named(&many)), (5, "value 0, value 1, value 2".into()));
}

#[test]
fn timestamps_and_headers_count_and_codecs_and_epochs_do_not() {
    let one = |timestamp, headers: &[Header], codec, epoch| {
        let mut builder = BatchBuilder::new(timestamp);
        builder.push(timestamp, None, Some(b"v"), headers);
        vec![stamp(builder.build_compressed(codec).unwrap(), 0, epoch, Timestamps::Keep)]
    };
    let against = |other| named(&walk([one(5, &[], Codec::None, 0), other], [0, 0], false, AtRest));
    assert_eq!(against(one(6, &[], Codec::None, 0)), "timestamp 0");
    assert_eq!(against(one(5, &[Header { key: "h".into(), value: None }], Codec::None, 0)), "headers 0");
    assert_eq!(against(one(5, &[], Codec::Gzip, 9)), "");
}

#[test]
fn a_damaged_batch_is_unread_even_if_both_sides_have_it() {
    let mut damaged = log("0:a=1")[0].to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let damaged = vec![Bytes::from(damaged)];
    for source in [damaged.clone(), log("0:a=1")] {
        let report = walk([source, damaged.clone()], [0, 0], false, AtRest);
        assert!(!report.is_equal() && report.unread[0].why.contains("checksum"), "{report}");
        assert_eq!((report.partitions, report.equal_records), (0, 0));
    }
}

#[test]
fn the_moment_says_which_side_may_be_ahead() {
    let short = "0:a=1";
    let long = "0:a=1,b=2";
    for (moment, behind, ahead) in [(WhileMirroring, "", "log-end 1"), (AfterStop, "log-end 1", "")] {
        assert_eq!([check(long, short, false, moment), check(short, long, false, moment)], [behind, ahead]);
    }
    let report = walk([log(short), log(long)], [0, 0], false, AfterStop);
    assert_eq!(report.not_compared[0].to_string(), "t-0: only the target has offset 1");
}

#[test]
fn only_the_source_may_begin_later_before_the_stop() {
    let from = |starts, moment| walk([log("0:a=1,b=2,c=3"), log("0:a=9,b=2,c=3")], starts, false, moment);
    let later_source = from([1, 0], AtRest);
    assert!(later_source.is_equal() && later_source.equal_records == 2, "{later_source}");
    assert_eq!(later_source.not_compared[0].why, "offset 0: deleted on the source");
    assert_eq!(named(&from([0, 2], AtRest)), "log-start 0");
    assert_eq!(from([0, 2], AfterStop).not_compared[0].why, "offsets 0 to 1: deleted on the target");
}

#[test]
fn compaction_explains_only_what_it_can_remove() {
    for (source, target, expected) in [
        ("1:a=2 2:z=1", "0:a=1 1:a=2 2:z=1", ""),
        ("0:a=1 1:a=2 2:z=1", "1:a=2 2:z=1", ""),
        ("0:a=1 2:z=1", "2:z=1", "missing 0"),
        // The source has removed a tombstone that the target has, or that it has never seen.
        ("2:z=1", "0:a=1 1:a= 2:z=1", ""),
        ("2:z=1", "0:a=1 2:z=1", "extra 0"),
        ("0:a=1 1:a= 2:z=1", "0:a=1 2:z=1", "missing 1"),
        ("2:z=1", "t0:a=1 1:abort 2:z=1", ""),
        ("2:z=1", "t0:a=1 1:commit 2:z=1", "extra 0"),
        ("t0:a=1 1:commit 2:z=1", "t0:a=1 2:z=1", "missing 1"),
        ("0:a=1 1:a=2", "0:a=9 1:a=2", "value 0"),
    ] {
        assert_eq!(check(source, target, true, AtRest), expected, "{source} | {target}");
    }
    let report = walk([log("0:a=1 1:z=1"), log("1:z=1 2:a=2")], [0, 0], true, AfterStop);
    assert!(report.is_equal() && report.not_compared[0].why.contains("was not checked"), "{report}");
}

#[test]
fn a_group_may_be_ahead_only_where_the_moment_says() {
    let commits = |offset: Option<i64>, metadata: &str| {
        let commit = |offset| StoredCommit { offset, leader_epoch: None, metadata: metadata.into() };
        offset.map(|offset| (PartitionName::new("t", 0), commit(offset))).into_iter().collect()
    };
    let check = |offset, metadata| {
        [AtRest, WhileMirroring, AfterStop].map(|moment| {
            let report = compare_commits("g", &commits(Some(5), ""), &commits(offset, metadata), &plan(moment));
            let left_out = if report.not_compared.is_empty() { "equal" } else { "left out" };
            report.differences.first().map_or(left_out, |difference| difference.kind.word())
        })
    };
    assert_eq!(check(Some(5), ""), ["equal"; 3]);
    assert_eq!(check(Some(4), ""), ["group-offset", "left out", "group-offset"]);
    assert_eq!(check(None, ""), ["group-offset", "left out", "group-offset"]);
    assert_eq!(check(Some(6), ""), ["group-offset", "group-offset", "left out"]);
    assert_eq!(check(Some(5), "m"), ["group-metadata", "left out", "left out"]);
}
