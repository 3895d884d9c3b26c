//! Restored batches on the wire, and a topic that starts at a trillion. Clusters are in the suite `backups`.

use bytes::Bytes;
use ottla::records::BatchHeader;
use ottla::records::restored::{CLIENT_ID, RestoredBatch};

use super::broker::{Broker, run, text};
use crate::asks::{self, code};
use crate::batch::{Batch, base_offset, batches};

/// A batch for the offsets from `base_offset` to `until`, after `change` to its header.
fn restored(base_offset: i64, until: i64, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let batch = Batch::of(&["a", "b"]).bytes();
    let mut header = BatchHeader { base_offset, ..BatchHeader::parse(&batch).unwrap() };
    change(&mut header);
    RestoredBatch::of(&header, &batch, until).bytes
}

#[test]
fn a_restored_batch_is_stored_only_where_the_log_ends_and_only_as_one() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let mut ordinary = broker.client();
    let mut restoring = broker.client().called(Some(CLIENT_ID));
    let topic = ordinary.topic("t", 1, &[]);
    assert_eq!(ordinary.produce(&topic, 0, restored(0, 2, |_| {})).error_code, code::INVALID_RECORD);
    let mut flipped = restored(0, 2, |_| {}).to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    for (wrong, batch) in [
        ("nothing", Bytes::new()),
        ("an ordinary batch", Batch::of(&["a"]).bytes()),
        ("its checksum", flipped.into()),
        ("more records than offsets", restored(0, 1, |header| header.last_offset_delta = 0)),
        ("its count", restored(0, 9, |header| header.records_count = 3)),
        ("its offset", restored(i64::MAX - 1, i64::MAX, |_| {})),
    ] {
        assert_eq!(restoring.produce(&topic, 0, batch).error_code, code::INVALID_RECORD, "{wrong}");
    }
    assert_eq!(restoring.produce(&topic, 0, restored(1, 3, |_| {})).error_code, code::OFFSET_OUT_OF_RANGE);
    assert_eq!(restoring.append(&topic, 0, restored(0, 10, |_| {})), 0);
    assert_eq!(restoring.produce(&topic, 0, restored(0, 10, |_| {})).error_code, code::OFFSET_OUT_OF_RANGE);
    assert_eq!(ordinary.append(&topic, 0, Batch::of(&["on"]).bytes()), 10);
}

#[test]
fn a_topic_that_starts_at_a_trillion_is_restored() {
    const START: i64 = 1_000_000_000_000;
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name).to_str().unwrap().to_owned();
    let broker = Broker::start(at("data").as_ref());
    let mut client = broker.client();
    let topic = client.topic("t", 1, &[("retention.ms", "-1")]);
    let mut gaps = Vec::new();
    let mut end = 0;
    while end < START {
        let gap = RestoredBatch::empty(end, START);
        gaps.extend_from_slice(&gap.bytes);
        end = gap.header.next_offset();
    }
    broker.client().called(Some(CLIENT_ID)).append(&topic, 0, gaps.into());
    assert_eq!(client.append(&topic, 0, Batch::at(1000, &["a", "b"]).bytes()), START);
    client.call(2, &asks::delete_records(&topic, 0, START));
    assert!(run(&["backup", "--data-dir", &at("data"), &at("backup")]).status.success());
    let address = broker.address().to_string();
    let done = run(&["restore-topic", &at("backup"), "--topic", "t", "--as", "u", "--bootstrap-server", &address]);
    assert_eq!(text(&done.stdout), "restored u: 1 partitions, 2 records, offsets of 0 groups\n", "{done:?}");
    let copy = client.known("u");
    let offsets = [-2, -1, 0].map(|timestamp| client.offset_at(&copy, 0, timestamp).1);
    assert_eq!(offsets, [START, START + 2, START]);
    let stored = batches(&client.fetch(&copy, 0, START).records.unwrap());
    assert_eq!(stored.iter().map(|batch| base_offset(batch)).collect::<Vec<_>>(), [START]);
    broker.stop();
    assert!(run(&["verify", &at("data")]).status.success());
}
